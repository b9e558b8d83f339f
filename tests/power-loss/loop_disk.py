"""An ext4 file system on a loop device, whose power can be cut."""

import fcntl
import os
import struct
import subprocess
from collections.abc import Callable
from pathlib import Path

IMAGE_BYTES = 256 << 20
# From the kernel's include/uapi/linux/ext4.h.
EXT4_IOC_SHUTDOWN = 0x8004587D
EXT4_GOING_FLAGS_NOLOGFLUSH = 2
# Keeps ext4 from saving unsynced data on its own, at a rename or every five seconds.
MOUNT_OPTIONS = "noauto_da_alloc,commit=600"


class ForeignFileSystem(Exception):
    """The directory is not on the test's own loop device."""


def shut_down(
    directory: Path, device: int, image: Path, ioctl: Callable[[int, int, bytes], object] = fcntl.ioctl
) -> None:
    """Drops all unsynced writes of a file system, and makes it fail until it is mounted again.

    On any other file system, that would destroy the machine's work. The directory must therefore be
    on the loop device with the number `device`, and that device must be attached to `image`.
    """
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        if os.fstat(descriptor).st_dev != device:
            raise ForeignFileSystem(f"{directory} is on another device")
        backing_file = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/loop/backing_file")
        if not backing_file.exists():
            raise ForeignFileSystem(f"{directory} is not on a loop device")
        if not image.samefile(backing_file.read_text().removesuffix("\n")):
            raise ForeignFileSystem(f"{directory} is on another image")
        ioctl(descriptor, EXT4_IOC_SHUTDOWN, struct.pack("I", EXT4_GOING_FLAGS_NOLOGFLUSH))
    finally:
        os.close(descriptor)


def run(*command: str | Path) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


class LoopDisk:
    """A new file system, mounted at `directory` until `close`."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.image = directory.with_suffix(".image")
        directory.mkdir()
        with self.image.open("xb") as image:
            image.truncate(IMAGE_BYTES)
        run("mkfs.ext4", "-q", "-b", "4096", "-E", "lazy_itable_init=0", self.image)
        self.device = self.mount()

    def mount(self) -> int:
        """Attaches and mounts the image, and returns the number of its loop device."""
        # The kernel detaches a device that `mount` attached when the mount ends, even after SIGKILL.
        run("mount", "-t", "ext4", "-o", f"loop,{MOUNT_OPTIONS}", self.image, self.directory)
        return os.stat(self.attached_device()).st_rdev

    def attached_device(self) -> str:
        """Returns the path of the image's loop device, or an empty string."""
        return run("losetup", "--noheadings", "--output", "NAME", "--associated", self.image)

    def cut_power(self) -> None:
        shut_down(self.directory, self.device, self.image)

    def restore_power(self) -> None:
        """Mounts the file system again, which replays its journal. No file may be open."""
        run("umount", self.directory)
        self.device = self.mount()

    def close(self) -> None:
        run("umount", self.directory)
