"""Checks, without measuring time, that the store's fsyncs do not hold up publishes."""

import unittest

from fsync_order import HISTORY, ROWS, SLED
from fsync_trace import marker
from nodes import cluster, start_all
from test_fsync_order import compact_rows

# More than the size at which the store writes its merged changes.
CONTENT = "x" * 1_100_000
# Each publish queues a row and a history entry, so this many fit in the store's queue.
QUEUED_PUBLISHES = 7


def publish_many(node, count):
    for number in range(count):
        node.publish(f"{number}-{marker(number)}", CONTENT)


class SlowFsyncTest(unittest.TestCase):
    def setUp(self):
        self.nodes = self.enterContext(cluster(1))
        self.node = self.nodes[0]
        start_all(self.nodes)
        self.node.wait_until("a store", lambda: self.node.trace().find("write", SLED))

    def test_queued_rows_share_one_fsync(self):
        node = self.node
        node.add_faults(f"HANG */{ROWS}")
        publish_many(node, QUEUED_PUBLISHES)
        node.clear_faults()
        node.wait_until("the last row", lambda: node.trace().find("write", SLED, marker(QUEUED_PUBLISHES - 1)))
        # The fsync that hung, that of the queue, and one for a last row that was queued late.
        self.assertIn(len(node.trace().find("sync", ROWS)), (1, 2, 3))

    def test_publishes_continue_while_history_fsync_hangs(self):
        self.node.add_faults(f"HANG */{HISTORY}")
        publish_many(self.node, 3 * QUEUED_PUBLISHES)

    def test_publishes_continue_while_store_sync_before_snapshot_hangs(self):
        self.node.publish("key", "value")
        self.node.add_faults("HANG */sled/store/conf")
        self.node.take_snapshot()
        publish_many(self.node, 2 * QUEUED_PUBLISHES)

    def test_store_thread_does_not_sync_sled_or_directory_for_row_files(self):
        compact_rows(self.nodes)
        trace = self.node.trace()
        later = trace.later_in_thread(trace.find("write", ROWS)[0])
        synced = [event.path for event in later if event.operation == "sync"]
        self.assertEqual(synced.count(SLED), 0)
        # The thread does sync the directory for each new history file.
        history_files = {write.path for write in trace.find("write", "sled/store/history.*")}
        self.assertEqual(synced.count("sled/store"), len(history_files))
