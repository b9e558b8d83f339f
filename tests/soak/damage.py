"""Kinds of damage to the Raft log of a stopped node. Each takes the data directory."""

import os
import shutil
from collections.abc import Callable
from pathlib import Path

# Covers the last few small records.
TAIL_BYTES = 1024


def newest_segment(data: Path) -> Path:
    return max((data / "raft").rglob("*.seg"))


def _tail(segment: Path) -> range:
    """Returns the position of the last records. The rest of a segment is preallocated with zeros."""
    end = len(segment.read_bytes().rstrip(b"\0"))
    return range(max(end - TAIL_BYTES, end // 2), end)


def _delete_log(data: Path) -> None:
    shutil.rmtree(data / "raft")


def _delete_segment(data: Path) -> None:
    newest_segment(data).unlink()


def _truncate(data: Path) -> None:
    segment = newest_segment(data)
    os.truncate(segment, _tail(segment).start)


def _rewrite_tail(data: Path, step: int, change: Callable[[int], int]) -> None:
    segment = newest_segment(data)
    content = bytearray(segment.read_bytes())
    for position in _tail(segment)[::step]:
        content[position] = change(content[position])
    segment.write_bytes(content)


DAMAGE: dict[str, Callable[[Path], None]] = {
    "delete-log": _delete_log,
    "delete-segment": _delete_segment,
    "truncate-segment": _truncate,
    "zero-records": lambda data: _rewrite_tail(data, 1, lambda _: 0),
    "flip-records": lambda data: _rewrite_tail(data, TAIL_BYTES // 2, lambda byte: byte ^ 1),
}
