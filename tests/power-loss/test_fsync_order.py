"""Checks the order of fsyncs, and that each check fails when the shim suppresses its fsync."""

import secrets
import unittest

import fsync_order as order
from fsync_order import HISTORY, ROWS, SLED
from fsync_trace import marker
from nodes import SMALL_LOG, cluster, start_all


def restart(nodes):
    for _ in range(2):
        nodes[0].kill()
        start_all(nodes)


def build_snapshot(nodes):
    start_all(nodes)
    nodes[0].publish("key", "value")
    nodes[0].take_snapshot()


def receive_snapshot(nodes):
    lagging, other, _ = nodes
    # Only the received snapshot appears in the trace.
    lagging.settings["snapshot_every_bytes"] = "1GiB"
    start_all(nodes)
    revision = lagging.state()["revision"]
    lagging.kill()

    def is_purged():
        other.write("key", secrets.token_hex(10_000))
        return all(node.purged_index() > revision + 10 for node in nodes[1:])

    other.wait_until("a purge of the log", is_purged)
    lagging.trace_file.unlink()
    start_all(nodes)
    lagging.wait_until("a rebuilt store", lambda: lagging.trace().find("rename", "sled/store"))
    wait_for_store(lagging)


def fill_row_file(nodes):
    node = nodes[0]
    start_all(nodes)
    # sled writes within 500 ms, so it would overtake an fsync that the node did not wait for.
    node.add_faults(f"700 */{ROWS}", "1400 */sled/store")
    # The ninth row closes the first file, and the tenth starts the second.
    for number in range(10):
        node.publish(f"{number}-{marker(number)}", "x" * 1_000_000 + marker(number))
        node.wait_until("sled's reference", lambda: node.trace().find("write", SLED, marker(number)))
    assert len({write.path for write in node.trace().find("write", ROWS)}) == 2


def compact_rows(nodes):
    overwrite_until_deletion(nodes, ROWS, keys=3, content_bytes=1_000_000)


def compact_history(nodes):
    overwrite_until_deletion(nodes, HISTORY, keys=1, content_bytes=100_000)


def overwrite_until_deletion(nodes, pattern, keys, content_bytes):
    node = nodes[0]
    start_all(nodes)
    # Compaction must copy this row and its history entry.
    node.publish("lasting", "x" * 1000)

    def is_deleted():
        for number in range(3_000_000 // content_bytes):
            node.publish(f"key-{number % keys}", secrets.token_hex(8) + "x" * content_bytes)
        return node.trace().find("unlink", pattern)

    node.wait_until("a deleted file", is_deleted)
    wait_for_store(node)


def wait_for_store(node):
    """Waits until the store's thread has finished its current step."""
    node.wait_until("a publish", lambda: node.write("last", "x" * 1000 + marker(999)).status == 200)
    node.wait_until("another row", lambda: node.trace().find("write", ROWS, marker(999)))


class FsyncOrderTest(unittest.TestCase):
    def check(self, scenario, rules_by_path, count=1, settings=None):
        """Checks that all rules hold, and that each fails without the fsyncs of its path."""

        def record(faults):
            with cluster(count, settings) as nodes:
                nodes[0].add_faults(*faults)
                scenario(nodes)
                return nodes[0].trace()

        complete = record([])
        for path, rules in rules_by_path.items():
            suppressed = record([f"SKIP */{path}"])
            for rule in rules:
                with self.subTest(rule.__name__):
                    self.assertEqual(set(rule(complete)), {True})
                with self.subTest(rule.__name__, suppressed=path):
                    self.assertEqual(set(rule(suppressed)), {False})

    def test_identity(self):
        rules = {"node.tmp": [order.identity_is_synced_before_rename], "data": [order.identity_name_is_synced]}
        self.check(restart, rules)

    def test_built_snapshot(self):
        rules = {
            "snapshot/*": [order.snapshot_is_synced_before_rename, order.part_is_synced_before_rename],
            "snapshot": [order.snapshot_name_is_synced, order.part_name_is_synced],
        }
        self.check(build_snapshot, rules)

    def test_received_snapshot_and_rebuilt_store(self):
        rules = {
            "snapshot/*": [order.snapshot_is_synced_before_rename],
            "snapshot": [order.snapshot_name_is_synced],
            "sled/store.new/history*": [order.rebuilt_history_is_synced_before_rename],
            "sled": [order.rebuilt_store_name_is_synced],
        }
        self.check(receive_snapshot, rules, count=3, settings=SMALL_LOG)

    def test_rows(self):
        rules = {
            ROWS: [order.row_is_synced_before_sled_refers_to_it],
            "sled/store": [order.row_file_name_is_synced_before_sled_refers_to_it],
        }
        self.check(fill_row_file, rules)

    def test_row_compaction(self):
        self.check(compact_rows, {SLED: [order.sled_is_synced_before_deletion]})

    def test_history_rotation_and_compaction(self):
        rules = {
            HISTORY: [order.history_is_synced_before_next_file, order.history_is_synced_before_deletion],
            "sled/store": [order.history_names_are_synced],
            SLED: [order.sled_is_synced_before_deletion],
        }
        self.check(compact_history, rules)
