"""Reads the file operations that tests/harness/fsync_shim.c has traced."""

from dataclasses import dataclass
from fnmatch import fnmatch
from pathlib import Path


@dataclass(frozen=True)
class Event:
    # `write`, `sync`, `rename` or `unlink`.
    operation: str
    # The trace's length in bytes when the operation began, and when it ended.
    started: int
    ended: int
    thread: int
    inode: int
    # The path within the data directory. For a rename, the new one.
    path: str
    # The markers in a write, or the entries of a synced directory as NAME=INODE.
    details: list[str]

    def matches(self, operation: str, pattern: str) -> bool:
        return self.operation == operation and fnmatch(self.path, pattern)

    def precedes(self, other: "Event") -> bool:
        return self.ended < other.started

    def syncs_name(self, path: str, inode: int) -> bool:
        """Returns whether this is an fsync of the directory in which `path` named `inode`."""
        return self.matches("sync", str(Path(path).parent)) and f"{Path(path).name}={inode}" in self.details


@dataclass
class Trace:
    events: list[Event]

    def find(self, operation: str, pattern: str, marker: str = "") -> list[Event]:
        found = (event for event in self.events if event.matches(operation, pattern))
        return [event for event in found if not marker or marker in event.details]

    def earlier_in_thread(self, event: Event) -> list[Event]:
        return [other for other in self.events if other.thread == event.thread and other.ended < event.ended]

    def later_in_thread(self, event: Event) -> list[Event]:
        return [other for other in self.events if other.thread == event.thread and other.ended > event.ended]

    def is_durable(self, write: Event, before: Event) -> bool:
        """Returns whether an fsync of the file began after `write`, and ended before `before` began."""
        syncs = (event for event in self.events if event.operation == "sync" and event.inode == write.inode)
        return any(write.precedes(sync) and sync.precedes(before) for sync in syncs)

    def are_files_durable(self, pattern: str, before: Event) -> bool:
        """Returns whether matching files were written, and were all durable when `before` began."""
        last_writes = {write.inode: write for write in self.find("write", pattern) if write.precedes(before)}
        return bool(last_writes) and all(self.is_durable(write, before) for write in last_writes.values())


def marker(number: int) -> str:
    """Returns a text that the shim reports when it is written to a file."""
    return f"TRACED{number:03}"


def read(file: Path, data_dir: Path) -> Trace:
    events = []
    position = 0
    # The text after the last line break is still being written.
    for line in file.read_text().split("\n")[:-1]:
        operation, started, thread, inode, path, details = line.split("\t")
        relative = str(Path(path).relative_to(data_dir))
        events.append(Event(operation, int(started), position, int(thread), int(inode), relative, details.split()))
        position += len(line.encode()) + 1
    return Trace(events)
