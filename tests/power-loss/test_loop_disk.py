"""Checks the power cut itself: that it drops unsynced writes, and only those of the test's own disk."""

import os
import tempfile
import unittest
from pathlib import Path
from unittest.mock import Mock

from loop_disk import ForeignFileSystem, LoopDisk, shut_down
from nodes import wait_until


class LoopDiskTest(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def new_disk(self, name):
        disk = LoopDisk(self.directory / name)
        self.addCleanup(disk.close)
        return disk

    def test_cut_drops_only_unsynced_data_and_names(self):
        disk = self.new_disk("disk")
        with (disk.directory / "file").open("wb", buffering=0) as file:
            file.write(b"synced")
            os.fsync(file.fileno())
            file.write(b" and unsynced")
        (disk.directory / "file").rename(disk.directory / "renamed")
        (disk.directory / "created").write_text("unsynced")
        disk.cut_power()
        disk.restore_power()
        self.assertEqual(sorted(os.listdir(disk.directory)), ["file", "lost+found"])
        self.assertEqual((disk.directory / "file").read_bytes(), b"synced")

    def test_shutdown_refuses_every_other_file_system(self):
        # All of these file systems belong to the test, and a mock replaces the ioctl.
        own = self.new_disk("own")
        other = self.new_disk("other")
        ioctl = Mock()
        with self.assertRaisesRegex(ForeignFileSystem, "another device"):
            shut_down(self.directory, own.device, own.image, ioctl)
        with self.assertRaisesRegex(ForeignFileSystem, "another device"):
            shut_down(other.directory, own.device, own.image, ioctl)
        with self.assertRaisesRegex(ForeignFileSystem, "not on a loop device"):
            shut_down(self.directory, self.directory.stat().st_dev, own.image, ioctl)
        with self.assertRaisesRegex(ForeignFileSystem, "another image"):
            shut_down(other.directory, other.device, own.image, ioctl)
        ioctl.assert_not_called()
        shut_down(own.directory, own.device, own.image, ioctl)
        ioctl.assert_called_once()

    def test_close_detaches_the_device(self):
        disk = LoopDisk(self.directory / "disk")
        self.assertTrue(disk.attached_device())
        disk.close()
        wait_until("the device to be detached", lambda: not disk.attached_device())
