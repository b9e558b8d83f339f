"""Cuts the power under load, and checks that every acknowledged write survives."""

import itertools
import random
import secrets
import shutil
import tempfile
import threading
import unittest
from contextlib import ExitStack, contextmanager

from loop_disk import LoopDisk
from nodes import SMALL_LOG, NodeExited, cluster, start_all, wait_until

ROUNDS = 4
WRITERS = 4
WRITES_PER_KEY = 5
# A row in sled, and one in a row file.
CONTENT_BYTES = (100, 20_000)
DAMAGED_SNAPSHOT = "snapshot verification failed"


class DataLost(AssertionError):
    """A node has started without an acknowledged write, or with a damaged snapshot."""


class Writers:
    """Threads that publish and delete, and the values that each key may have as a result."""

    def __init__(self, nodes):
        self.nodes = nodes
        self.allowed = {}
        self.acknowledged = []
        self.key_numbers = itertools.count()

    @contextmanager
    def running(self):
        stopped = threading.Event()
        threads = [threading.Thread(target=self.write_until, args=(stopped,)) for _ in range(WRITERS)]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            stopped.set()
            for thread in threads:
                thread.join()

    def write_until(self, stopped):
        while not stopped.is_set():
            key = f"key-{next(self.key_numbers)}"
            self.allowed[key] = {None}
            for _ in range(WRITES_PER_KEY):
                content = None if random.random() < 0.1 else secrets.token_hex(random.choice(CONTENT_BYTES) // 2)
                if random.choice(self.nodes).write(key, content).status != 200:
                    # The write may still take effect, so this key is not written again.
                    self.allowed[key].add(content)
                    stopped.wait(0.1)
                    break
                self.allowed[key] = {content}
                self.acknowledged.append(key)

    def wait_for_writes(self, count):
        goal = len(self.acknowledged) + count
        wait_until("more writes", lambda: len(self.acknowledged) >= goal)

    def lost_keys(self, node):
        return [key for key, allowed in self.allowed.items() if node.read(key) not in allowed]


def cut_power(nodes, disks):
    # The nodes are paused first, so that none can react to the errors of its disk.
    for node in nodes:
        node.pause()
    try:
        for node in nodes:
            disks[node].cut_power()
    finally:
        for node in nodes:
            node.kill()
    for node in nodes:
        disks[node].restore_power()


def leader_only(nodes):
    """Returns the leader, or any node during an election."""
    return [max(nodes, key=lambda node: node.state()["role"] == "LEADER")]


class PowerCutTest(unittest.TestCase):
    @contextmanager
    def on_loop_disks(self, count, **settings):
        with cluster(count, SMALL_LOG | settings) as nodes, ExitStack() as cleanup:
            disks = {}
            for node in nodes:
                disks[node] = LoopDisk(node.disk)
                cleanup.callback(disks[node].close)
                cleanup.callback(node.kill)
            yield disks

    def cut_repeatedly(self, disks, choose_victims=list):
        nodes = list(disks)
        writers = Writers(nodes)
        start_all(nodes)
        for number in range(ROUNDS):
            revision = max(node.state()["revision"] for node in nodes)
            with writers.running():
                for node in nodes:
                    node.wait_until("a snapshot and a purge", lambda: node.purged_index() > revision)
                writers.wait_for_writes(random.randrange(40))
                victims = choose_victims(nodes)
                cut_power(victims, disks)
            if number % 2 == 1:
                # An intact store would hide a lost snapshot.
                for node in victims:
                    shutil.rmtree(node.data / "sled")
            start_all(nodes)
            for node in nodes:
                if lost_keys := writers.lost_keys(node):
                    raise DataLost(f"{node.ip} lost {lost_keys} in cut {number}")
                if DAMAGED_SNAPSHOT in node.log.read_text():
                    raise DataLost(f"{node.ip} lost a snapshot in cut {number}")
            wait_until("equal states", lambda: len({node.state()["stateHash"] for node in nodes}) == 1)

    def test_single_node_keeps_acknowledged_writes(self):
        with self.on_loop_disks(1) as disks:
            self.cut_repeatedly(disks)

    def test_encrypted_node_keeps_acknowledged_writes(self):
        keys = self.enterContext(tempfile.NamedTemporaryFile("w"))
        print(f"test {'A' * 43}=", file=keys, flush=True)
        with self.on_loop_disks(1, encryption_key_file=keys.name) as disks:
            self.cut_repeatedly(disks)

    def test_cluster_keeps_acknowledged_writes_when_leader_loses_power(self):
        with self.on_loop_disks(3) as disks:
            self.cut_repeatedly(disks, leader_only)

    def test_cluster_keeps_acknowledged_writes_when_all_nodes_lose_power(self):
        with self.on_loop_disks(3) as disks:
            self.cut_repeatedly(disks)

    def test_new_node_keeps_its_first_write(self):
        with self.on_loop_disks(1) as disks:
            (node,) = disks
            start_all([node])
            node.publish("first", "value")
            cut_power([node], disks)
            start_all([node])
            self.assertEqual(node.read("first"), "value")

    def test_cuts_are_detected_without_the_snapshot_fsync(self):
        with self.on_loop_disks(1) as disks:
            (node,) = disks
            node.add_faults("SKIP */snapshot/*")
            with self.assertRaises((NodeExited, DataLost)):
                self.cut_repeatedly(disks)
            self.assertIn(DAMAGED_SNAPSHOT, node.log.read_text())

    def test_cuts_are_detected_without_the_log_fsync(self):
        with self.on_loop_disks(1) as disks:
            (node,) = disks
            node.add_faults("SKIP */raft/*")
            with self.assertRaises((NodeExited, DataLost)):
                self.cut_repeatedly(disks)
