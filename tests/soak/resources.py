"""Samples each node's memory, file descriptors and disk use, and checks that they level off."""

import os
import re
import statistics
from collections import defaultdict
from collections.abc import Iterable, Sequence
from pathlib import Path

from cluster import Node
from fleet import Fleet

MIB = 1 << 20
SAMPLE_SECONDS = 5
MIN_SAMPLES = 20
# Growth between the last two thirds of a run that counts as noise: a share plus an amount.
NOISE_SHARE = 0.1
# A node has about 10 descriptors fewer while its peers are down.
NOISE = {"memory_mib": 4.0, "descriptors": 8.0, "disk_mib": 6.0}
# The history files and row files form slow sawtooths, so they are compared with bounds instead.
# Compaction starts at twice the sum of the live data and one file. The history has 7 MiB here, and
# files of 32 MiB. The large rows have less, and files of 8 MiB.
MAX_HISTORY_MIB = 100
MAX_ROWS_MIB = 32
# A node keeps this many of the stores that it has replaced after damage.
MAX_OLD_STORES = 2
COLUMNS = "node,seconds,pid,memory_mib,descriptors,client_connections,disk_mib,history_mib,rows_mib,set_aside_mib"


def disk_bytes(files: Iterable[Path]) -> int:
    return sum(file.stat().st_blocks * 512 for file in files)


def limit(resource: str, earlier: Sequence[float]) -> float:
    """Returns the highest later median that does not count as growth.

    A constant leak fails, but a sawtooth passes whatever its phase:

    >>> leak = [40 + minute * 0.8 for minute in range(54)]
    >>> statistics.median(leak[36:]) > limit("memory_mib", leak[18:36])
    True
    >>> sawtooth = [40 + minute % 7 * 5 for minute in range(54)]
    >>> statistics.median(sawtooth[36:]) > limit("memory_mib", sawtooth[18:36])
    False
    """
    return statistics.median(earlier) * (1 + NOISE_SHARE) + NOISE[resource]


class Resources:
    def __init__(self, fleet: Fleet, directory: Path) -> None:
        self.fleet, self.timeline = fleet, fleet.timeline
        self._samples: dict[Node, list[dict[str, float]]] = defaultdict(list)
        self._file = (directory / "resources.csv").open("w", buffering=1)
        print(COLUMNS, file=self._file)
        self.timeline.repeat(SAMPLE_SECONDS, self._sample)

    def _sample(self) -> None:
        connections = self.fleet.connections()
        for node in self.fleet.cluster.nodes:
            process = node.process
            if process is None or (node.data / "ballast").exists():
                continue
            try:
                memory = re.findall(r"(?:RssAnon|VmSwap):\s+(\d+)", Path(f"/proc/{process.pid}/status").read_text())
                descriptors = len(os.listdir(f"/proc/{process.pid}/fd"))
                history = disk_bytes(node.data.glob("sled/store/history*"))
                rows = disk_bytes(node.data.glob("sled/store/rows.*"))
                old_stores = list(node.data.glob("sled/store.bad.*"))
                set_aside = sum(disk_bytes(store.rglob("*")) for store in old_stores)
            except OSError:  # The process has exited, or it has deleted a file meanwhile.
                continue
            if not memory:
                continue
            # Counted at the clients, so a connection that only the node still holds is a leak.
            clients = sum(count for (ip, _), count in connections.items() if ip == node.ip)
            sample = {
                "seconds": self.timeline.elapsed(),
                "pid": process.pid,
                "memory_mib": sum(map(int, memory)) / 1024,
                "descriptors": descriptors - clients,
                "client_connections": clients,
                "disk_mib": (node.disk_bytes() - history - rows - set_aside) / MIB,
                "history_mib": history / MIB,
                "rows_mib": rows / MIB,
                "set_aside_mib": set_aside / MIB,
            }
            self._samples[node].append(sample)
            print(node, *(round(value, 1) for value in sample.values()), sep=",", file=self._file)
            if sample["history_mib"] > MAX_HISTORY_MIB:
                self.timeline.violation("growth", f"{node} history", f"{history / MIB:.0f} MiB")
            if sample["rows_mib"] > MAX_ROWS_MIB:
                self.timeline.violation("growth", f"{node} rows", f"{rows / MIB:.0f} MiB")
            if node.was_ready and len(old_stores) > MAX_OLD_STORES:
                self.timeline.violation("growth", f"{node} stores", f"keeps {[store.name for store in old_stores]}")

    def __str__(self) -> str:
        text = "{} {memory_mib:.0f} MiB, {descriptors} fds, disk {disk_mib:.0f}+{history_mib:.0f} MiB"
        return "; ".join(text.format(node, **samples[-1]) for node, samples in list(self._samples.items()))

    def check(self, steady: Node, since: float) -> None:
        """Compares the last two thirds of the time since the steady node's last restart."""
        third = (self.timeline.elapsed() - since) / 3
        nodes = self.fleet.cluster.nodes

        def window(node: Node, resource: str, number: int) -> list[float]:
            return [row[resource] for row in self._samples[node] if (row["seconds"] - since) // third == number]

        if any(len(window(node, "pid", number)) < MIN_SAMPLES for node in nodes for number in range(3)):
            self.timeline.violation("growth", "cluster", "too few samples: the run is too short")
            return
        if len({pid for number in range(3) for pid in window(steady, "pid", number)}) > 1:
            self.timeline.violation("growth", steady, "the node restarted, which would hide a leak")
        for resource in NOISE:
            for node in nodes:
                medians = [round(statistics.median(window(node, resource, number)), 1) for number in range(3)]
                allowed = limit(resource, window(steady, resource, 1))
                if node is not steady:
                    # Restarts and snapshots reset its use at random times, so medians vary widely.
                    peak = max(window(node, resource, 0) + window(node, resource, 1))
                    allowed = max(allowed, limit(resource, [peak]))
                detail = f"medians by third {medians}, limit {allowed:.1f}"
                self.timeline.log(f"{node} {resource}: {detail}")
                if medians[2] > allowed:
                    self.timeline.violation("growth", f"{node} {resource}", detail)
