"""The write workload, and the check that no acknowledged write is lost.

Each key holds a counter. The writer reads it linearizably and increases it by compare-and-set, so a
write with an unknown outcome cannot overwrite a later one, and a lower value is always older.
"""

import bisect
import hashlib
import random
import threading
from collections import defaultdict

from cluster import Cluster, Node

# Seconds between the writes of each key. `slow` changes less often than the listeners' deadline,
# so the next change cannot hide a missed notification.
INTERVALS = {"fast": 2, "slow": 40}
# About 100 KiB/s of filler make the log, the snapshots and the history reach their limits.
FILLER_BYTES = 64 << 10
FILLER_SECONDS = 0.6
# Longer than an election plus two requests that time out on a faulty node.
MAX_GAP_SECONDS = 20


class Writer:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.timeline = cluster.timeline
        self.count = 0
        self.last_acknowledged = self.timeline.now()
        # Hold this lock to suspend the background writes.
        self.lock = threading.RLock()
        # For each key, the acknowledged values and their times, in order.
        self._acknowledged: dict[str, list[tuple[int, float]]] = defaultdict(list)
        self._failed: Node | None = None
        self._due = dict.fromkeys(INTERVALS, 0.0)
        for key in INTERVALS:
            self.write(key)
        self.timeline.repeat(FILLER_SECONDS, self._step)

    def value(self, key: str) -> int:
        """Returns the last acknowledged value. 0 stands for a config that does not exist."""
        return self._acknowledged[key][-1][0] if self._acknowledged[key] else 0

    def superseded_at(self, key: str, value: int) -> float | None:
        """Returns when the first higher value was acknowledged."""
        writes = self._acknowledged[key]
        at = bisect.bisect_right(writes, value, key=lambda write: write[0])
        return writes[at][1] if at < len(writes) else None

    def create(self) -> str:
        """Writes a new key, which no client can have cached, and returns it."""
        key = f"created-{len(self._acknowledged)}"
        self.write(key)
        return key

    def write(self, key: str) -> None:
        with self.lock:
            self.timeline.expect(
                "write-gap", key, MAX_GAP_SECONDS, lambda: not self._increase(self._pick(), key) and "not written"
            )

    def verify(self, node: Node) -> list[str]:
        """Checks every key on a node, and returns the first one that cannot be read."""
        return next(([key] for key in list(self._acknowledged) if self._read(node, key) is None), [])

    def _pick(self) -> Node:
        """Returns a random ready node. Like an SDK, it tries another node after a failure."""
        nodes = [node for node in self.cluster.nodes if node is not self._failed]
        return random.choice([node for node in nodes if node.was_ready] or nodes)

    def _read(self, node: Node, key: str) -> int | None:
        expected = self.value(key)
        response = node.read(key, consistency="linearizable")
        if response.status not in (200, 404):
            return None
        found = int(response.text) if response.status == 200 else 0
        if found < expected:
            self.timeline.violation("lost-write", key, f"{expected} was acknowledged, but {node} has {found}")
        return found

    def _increase(self, node: Node, key: str) -> bool:
        self._failed = node
        found = self._read(node, key)
        if found is None:
            return False
        value = max(found, self.value(key)) + 1
        if not node.publish(key, str(value), hashlib.md5(str(found).encode()).hexdigest() if found else ""):
            return False
        self._failed = None
        self.count += 1
        self.last_acknowledged = self.timeline.now()
        self._acknowledged[key].append((value, self.last_acknowledged))
        return True

    def _step(self) -> None:
        with self.lock:
            node = self._pick()
            for key, interval in INTERVALS.items():
                if self.timeline.now() < self._due[key]:
                    continue
                if not self._increase(node, key):
                    if self.timeline.healthy_seconds(self.last_acknowledged) > MAX_GAP_SECONDS:
                        self.timeline.violation("write-gap", "cluster", f"no write for {MAX_GAP_SECONDS} s")
                    return
                self._due[key] = self.timeline.now() + interval
            if node.publish("filler", random.randbytes(FILLER_BYTES // 2).hex()):
                self.count += 1
            else:
                self._failed = node
