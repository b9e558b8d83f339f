"""The rules for the order of fsyncs. Each returns one verdict for every operation that it governs."""

from pathlib import Path

from fsync_trace import Event, Trace

SLED = "sled/store/db"
ROWS = "sled/store/rows.*"
HISTORY = "sled/store/history*"


def identity_writes(trace: Trace) -> list[Event]:
    """Returns the writes of a new `node.json`, without those that only create the spare file."""
    spares = [
        next((event for event in trace.later_in_thread(rename) if event.matches("write", "node.tmp")), None)
        for rename in trace.find("rename", "node.json")
    ]
    return [write for write in trace.find("write", "node.tmp") if write not in spares]


def identity_is_synced_before_rename(trace: Trace) -> list[bool]:
    # The shim cannot see an exchange of two files, but an fsync after it would show the new name.
    return [is_followed_by_sync(trace, write, "node.tmp") for write in identity_writes(trace)]


def identity_name_is_synced(trace: Trace) -> list[bool]:
    verdicts = []
    for write in identity_writes(trace):
        later = [event for event in trace.later_in_thread(write) if event.inode != write.inode]
        verdicts.append(bool(later) and later[0].syncs_name("node.json", write.inode))
    return verdicts


def snapshot_is_synced_before_rename(trace: Trace, pattern: str = "snapshot/*.snap") -> list[bool]:
    verdicts = []
    for rename in trace.find("rename", pattern):
        writes = [write for write in trace.find("write", "snapshot/*") if write.inode == rename.inode]
        verdicts.append(trace.is_durable(writes[-1], rename))
    return verdicts


def snapshot_name_is_synced(trace: Trace) -> list[bool]:
    return [is_followed_by_sync(trace, rename, "snapshot") for rename in trace.find("rename", "snapshot/*.snap")]


def part_is_synced_before_rename(trace: Trace) -> list[bool]:
    return snapshot_is_synced_before_rename(trace, "snapshot/*.part")


def part_name_is_synced(trace: Trace) -> list[bool]:
    return [is_followed_by_sync(trace, rename, "snapshot") for rename in trace.find("rename", "snapshot/*.part")]


def rebuilt_history_is_synced_before_rename(trace: Trace) -> list[bool]:
    renames = trace.find("rename", "sled/store")
    return [trace.are_files_durable("sled/store.new/history*", rename) for rename in renames]


def rebuilt_store_name_is_synced(trace: Trace) -> list[bool]:
    return [is_followed_by_sync(trace, rename, "sled") for rename in trace.find("rename", "sled/store")]


def first_references(trace: Trace) -> dict[str, Event]:
    """Returns the first write to sled that contains each marker."""
    return {marker: write for write in reversed(trace.find("write", SLED)) for marker in write.details}


def row_is_synced_before_sled_refers_to_it(trace: Trace) -> list[bool]:
    references = first_references(trace).items()
    return [trace.is_durable(trace.find("write", ROWS, marker)[-1], reference) for marker, reference in references]


def row_file_name_is_synced_before_sled_refers_to_it(trace: Trace) -> list[bool]:
    verdicts = []
    for marker, reference in first_references(trace).items():
        row = trace.find("write", ROWS, marker)[-1]
        verdicts.append(any(sync.syncs_name(row.path, row.inode) and sync.precedes(reference) for sync in trace.events))
    return verdicts


def sled_is_synced_before_deletion(trace: Trace) -> list[bool]:
    # sled also syncs itself periodically, so only an fsync by the deleting thread counts.
    verdicts = []
    for unlink in trace.find("unlink", ROWS) + trace.find("unlink", HISTORY):
        earlier = trace.earlier_in_thread(unlink)
        verdicts.append(bool(earlier) and earlier[-1].matches("sync", SLED))
    return verdicts


def history_is_synced_before_next_file(trace: Trace) -> list[bool]:
    first_writes = {write.path: write for write in reversed(trace.find("write", "sled/store/history.*"))}
    return [trace.are_files_durable(HISTORY, write) for write in first_writes.values()]


def history_is_synced_before_deletion(trace: Trace) -> list[bool]:
    return [trace.are_files_durable(HISTORY, unlink) for unlink in trace.find("unlink", HISTORY)]


def history_names_are_synced(trace: Trace) -> list[bool]:
    first_writes = {write.path: write for write in reversed(trace.find("write", "sled/store/history.*"))}
    changes = [*first_writes.values(), *trace.find("unlink", HISTORY)]
    return [is_followed_by_sync(trace, change, str(Path(change.path).parent)) for change in changes]


def is_followed_by_sync(trace: Trace, event: Event, path: str) -> bool:
    """Returns whether the thread's next operation is an fsync of `path`."""
    later = trace.later_in_thread(event)
    return bool(later) and later[0].matches("sync", path)
