//! Simulated disk. Files are real, but unsynced sectors and directory entries are tracked so that a
//! power loss can roll some of them back. After a process kill, unsynced data stays readable and is
//! still not durable.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use crate::random::Random;

const SECTOR: u64 = 512;

/// The effect of a crash on unsynced data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CrashMode {
    /// Power loss that discards all unsynced data.
    PowerLoss,
    /// Power loss after an arbitrary subset of the sectors reached the disk.
    TornPowerLoss,
    /// Process kill. Unsynced data stays readable, but a later power loss can still discard it.
    ProcessKill,
}

#[derive(Debug)]
enum DirectoryChange {
    Created(PathBuf),
    Renamed { from: PathBuf, to: PathBuf },
    Removed { path: PathBuf, trash_path: PathBuf },
}

/// A file that is or was open.
#[derive(Debug)]
struct TrackedFile {
    inode: u64,
    file: File,
    /// Durable content of each sector that was written since the last sync.
    durable: BTreeMap<u64, Vec<u8>>,
    /// The end offset of the written data at each of the last two syncs that extended the file,
    /// older first.
    ends: [u64; 2],
    written_end: u64,
}

/// The disk of one node.
#[derive(Debug)]
pub(crate) struct Disk {
    /// Directory that holds removed files until the removal is durable.
    trash_dir: PathBuf,
    trashed_files: u64,
    files: Vec<TrackedFile>,
    directory_changes: Vec<DirectoryChange>,
    pub(crate) faults: DiskFaults,
    pub(crate) syncs: u64,
    pub(crate) power_losses: u64,
}

/// Disk faults that are active while the node runs.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct DiskFaults {
    /// Every write to a file returns ENOSPC.
    pub(crate) is_full: bool,
    /// Preallocation (a write of zeros) returns ENOSPC.
    pub(crate) is_nearly_full: bool,
    /// The next sync returns EIO.
    pub(crate) sync_fails: bool,
    /// Minimum and maximum duration of a sync, in milliseconds.
    pub(crate) sync_millis: Option<(u64, u64)>,
    /// The time before which no sync returns.
    pub(crate) stalled_until: Option<tokio::time::Instant>,
}

impl Disk {
    pub(crate) fn new(trash_dir: PathBuf) -> Self {
        fs::create_dir_all(&trash_dir).expect("a directory for removed files");
        let (files, directory_changes) = (Vec::new(), Vec::new());
        Self {
            trash_dir,
            trashed_files: 0,
            files,
            directory_changes,
            faults: DiskFaults::default(),
            syncs: 0,
            power_losses: 0,
        }
    }

    fn tracked(&mut self, file: &File) -> io::Result<&mut TrackedFile> {
        let inode = file.metadata()?.ino();
        let at = match self.files.iter().position(|tracked| tracked.inode == inode) {
            Some(at) => at,
            None => {
                // Keeping the file open prevents reuse of its inode number.
                let file = file.try_clone()?;
                let (durable, ends) = (BTreeMap::new(), [0; 2]);
                self.files.push(TrackedFile { inode, file, durable, ends, written_end: 0 });
                self.files.len() - 1
            }
        };
        Ok(&mut self.files[at])
    }

    pub(crate) fn write_at(&mut self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        let is_preallocation = bytes.iter().all(|byte| *byte == 0);
        if self.faults.is_full || (self.faults.is_nearly_full && is_preallocation) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let end = offset + bytes.len() as u64;
        let tracked = self.tracked(file)?;
        for sector in offset / SECTOR..end.div_ceil(SECTOR) {
            if let Entry::Vacant(vacant) = tracked.durable.entry(sector) {
                vacant.insert(read_sector(file, sector)?);
            }
        }
        if !is_preallocation {
            tracked.written_end = tracked.written_end.max(end);
        }
        file.write_all_at(bytes, offset)
    }

    pub(crate) fn sync(&mut self, file: &File) -> io::Result<()> {
        if std::mem::take(&mut self.faults.sync_fails) {
            return Err(io::Error::other("injected EIO"));
        }
        self.syncs += 1;
        let tracked = self.tracked(file)?;
        tracked.durable.clear();
        if tracked.written_end > tracked.ends[1] {
            tracked.ends = [tracked.ends[1], tracked.written_end];
        }
        Ok(())
    }

    pub(crate) fn created(&mut self, path: &Path) {
        self.directory_changes.push(DirectoryChange::Created(path.to_owned()));
    }

    pub(crate) fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)?;
        self.directory_changes
            .push(DirectoryChange::Renamed { from: from.to_owned(), to: to.to_owned() });
        Ok(())
    }

    pub(crate) fn remove(&mut self, path: &Path) -> io::Result<()> {
        let trash_path = self.trash_dir.join(self.trashed_files.to_string());
        self.trashed_files += 1;
        fs::rename(path, &trash_path)?;
        self.directory_changes.push(DirectoryChange::Removed { path: path.to_owned(), trash_path });
        Ok(())
    }

    pub(crate) fn sync_dir(&mut self, dir: &Path) -> io::Result<()> {
        let is_in = |path: &PathBuf| path.parent() == Some(dir);
        for change in std::mem::take(&mut self.directory_changes) {
            match change {
                DirectoryChange::Created(path) if is_in(&path) => {}
                DirectoryChange::Renamed { to, .. } if is_in(&to) => {}
                DirectoryChange::Removed { path, trash_path: kept } if is_in(&path) => {
                    fs::remove_file(kept)?
                }
                other @ (DirectoryChange::Created(_)
                | DirectoryChange::Renamed { .. }
                | DirectoryChange::Removed { .. }) => self.directory_changes.push(other),
            }
        }
        // Stop tracking unlinked files.
        self.files.retain(|tracked| tracked.file.metadata().is_ok_and(|it| it.nlink() > 0));
        Ok(())
    }

    /// Makes all file contents and the names in `dir` durable, so that a later power loss does not
    /// undo deliberate damage.
    pub(crate) fn flush(&mut self, dir: &Path) {
        self.files.clear();
        self.sync_dir(dir).expect("sync a directory");
    }

    /// Returns whether a rename is not yet durable.
    pub(crate) fn has_unsynced_rename(&self) -> bool {
        self.directory_changes
            .iter()
            .any(|change| matches!(change, DirectoryChange::Renamed { .. }))
    }

    /// Simulates a crash. Returns the numbers of lost sectors and lost directory changes.
    pub(crate) fn crash(&mut self, mode: CrashMode, random: &mut Random) -> (usize, usize) {
        if mode == CrashMode::ProcessKill {
            return (0, 0);
        }
        self.power_losses += 1;
        let is_all = mode == CrashMode::PowerLoss;
        let mut sectors = 0;
        for tracked in self.files.drain(..) {
            for (sector, before) in tracked.durable {
                if is_all || random.per_mille(500) {
                    sectors += 1;
                    tracked.file.write_all_at(&before, sector * SECTOR).expect("restore a sector");
                }
            }
        }
        // Directory changes become durable in order, so a crash keeps only a prefix of them.
        let kept = if is_all { 0 } else { random.below(self.directory_changes.len() + 1) };
        let lost = self.directory_changes.split_off(kept);
        let lost_changes = lost.len();
        for change in lost.into_iter().rev() {
            match change {
                DirectoryChange::Created(path) => drop(fs::remove_file(path)),
                DirectoryChange::Renamed { from, to } => {
                    fs::rename(to, from).expect("undo a rename")
                }
                DirectoryChange::Removed { path, trash_path: kept } => {
                    fs::rename(kept, path).expect("undo a removal")
                }
            }
        }
        self.directory_changes.clear();
        (sectors, lost_changes)
    }

    /// Picks a file offset where corruption must be detected: the byte is durable, and a later
    /// record was written after it became durable.
    pub(crate) fn corruptible_offset(&self, random: &mut Random) -> Option<(File, u64)> {
        let candidates: Vec<_> = self
            .files
            .iter()
            .filter(|tracked| tracked.ends[0] > 0 && tracked.durable.is_empty())
            // An earlier repair may have deleted or truncated the file.
            .filter(|tracked| {
                tracked
                    .file
                    .metadata()
                    .is_ok_and(|it| it.nlink() > 0 && it.len() >= tracked.ends[0])
            })
            .collect();
        let tracked = candidates.last()?;
        let at = random.within(0..tracked.ends[0]);
        Some((tracked.file.try_clone().ok()?, at))
    }
}

/// Reads a sector. The result is shorter at the end of the file.
fn read_sector(file: &File, sector: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(SECTOR).unwrap_or(512)];
    let mut read = 0;
    while read < bytes.len() {
        match file.read_at(&mut bytes[read..], sector * SECTOR + read as u64)? {
            0 => break,
            more => read += more,
        }
    }
    bytes.truncate(read);
    Ok(bytes)
}

/// Flips one bit.
pub(crate) fn flip_bit(file: &File, at: u64, bit: u32) -> io::Result<()> {
    let mut byte = [0];
    file.read_exact_at(&mut byte, at)?;
    byte[0] ^= 1 << (bit % 8);
    file.write_all_at(&byte, at)
}
