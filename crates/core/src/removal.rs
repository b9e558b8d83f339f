//! Incremental deletion of large files. A disk may block while it discards (trims) freed blocks, so
//! freeing gigabytes at once would stall Raft log syncs for seconds.
//!
//! [`discard`] renames a file, which deletes it logically. [`clear`] then truncates it in steps,
//! either right away or after the next start.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Extension of discarded files, which are named `NAME.NUMBER.removed`.
const SUFFIX: &str = "removed";
/// Bytes freed per step.
pub const PART_BYTES: u64 = 16 << 20;

/// Returns whether `path` names a discarded file or directory.
#[must_use]
pub fn is_discarded(path: &Path) -> bool {
    path.extension().is_some_and(|suffix| suffix == SUFFIX)
}

/// Renames a file or directory for later deletion, if it exists. Concurrent readers must have
/// opened it with [`open`].
///
/// # Errors
/// Returns any I/O error. The file then keeps its name.
pub fn discard(path: &Path) -> io::Result<()> {
    let mut number = 0_u32;
    let mut target = numbered(path, number);
    while fs::symlink_metadata(&target).is_ok() {
        number += 1;
        target = numbered(path, number);
    }
    match fs::rename(path, target) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        renamed => renamed,
    }
}

fn numbered(path: &Path, number: u32) -> PathBuf {
    let mut name = path.file_name().unwrap_or_default().to_os_string();
    name.push(format!(".{number}.{SUFFIX}"));
    path.with_file_name(name)
}

/// Opens a file that may be discarded concurrently. The file stays intact until the handle is
/// closed.
///
/// # Errors
/// Returns `NotFound` if the file is being deleted, or any other I/O error.
pub fn open(path: &Path) -> io::Result<File> {
    let file = File::open(path)?;
    // Other errors mean that the file system does not support locks. See `cut_off`.
    let is_going = matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock));
    if is_going || file.metadata()?.nlink() == 0 {
        return Err(io::ErrorKind::NotFound.into());
    }
    Ok(file)
}

/// Deletes the discarded files in `dir` one by one, except those still being read. Calls `pace`
/// after each step; an `Interrupted` error from it stops the work. Blocks.
///
/// # Errors
/// Returns any I/O error or error from `pace`.
pub fn clear(dir: &Path, pace: &mut dyn FnMut() -> io::Result<()>) -> io::Result<()> {
    let mut found = Vec::new();
    match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => {
            for entry in entries? {
                found.push(entry?.path());
            }
        }
    }
    found.retain(|path| is_discarded(path));
    if found.is_empty() {
        return Ok(());
    }
    // Sync the renames first. Otherwise a power loss could restore the old name of a truncated
    // file.
    File::open(dir)?.sync_all()?;
    // A failure to delete one file must not block the others.
    let mut cleared = Ok(());
    for path in &found {
        match remove(path, pace) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Err(error),
            Err(error) => {
                tracing::debug!(%error, path = %path.display(), "failed to delete a discarded file");
                cleared = Err(error);
            }
            Ok(_) => {}
        }
    }
    cleared
}

/// Deletes a file or directory. Returns false if it is still being read.
fn remove(path: &Path, pace: &mut dyn FnMut() -> io::Result<()>) -> io::Result<bool> {
    let metadata = fs::symlink_metadata(path)?;
    if metadata.is_dir() {
        let mut is_empty = true;
        for entry in fs::read_dir(path)? {
            is_empty &= remove(&entry?.path(), pace)?;
        }
        if is_empty {
            fs::remove_dir(path)?;
        }
        return Ok(is_empty);
    }
    // A file with another hard link is still in use, and unlinking it frees nothing.
    let is_large = metadata.is_file() && metadata.nlink() == 1 && metadata.len() > PART_BYTES;
    // Hold the lock until the file is unlinked, so that no reader opens the truncated file.
    let mut locked = None;
    if is_large {
        locked = cut_off(path, metadata.len(), pace)?;
        if locked.is_none() {
            return Ok(false);
        }
    }
    fs::remove_file(path)?;
    drop(locked);
    pace()?;
    Ok(true)
}

/// Locks a file and truncates it down to its first part. Returns the locked file, or `None` if it
/// is being read.
fn cut_off(
    path: &Path,
    bytes: u64,
    pace: &mut dyn FnMut() -> io::Result<()>,
) -> io::Result<Option<File>> {
    let file = File::options().write(true).open(path)?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => return Ok(None),
        // Without locks, readers cannot be detected. Skip truncation: the file is freed at once
        // when its last reader closes it.
        Err(TryLockError::Error(_)) => return Ok(Some(file)),
    }
    free(&file, bytes, pace)?;
    Ok(Some(file))
}

/// Truncates a file that has no readers down to its first part, in steps. The remainder is freed
/// with the file's last name and handle. Blocks.
///
/// # Errors
/// Returns any error from `pace`.
pub fn free(
    file: &File,
    mut bytes: u64,
    pace: &mut dyn FnMut() -> io::Result<()>,
) -> io::Result<()> {
    while bytes > PART_BYTES {
        // Truncate at a block boundary. Otherwise some file systems allocate a new block, and the
        // disk may be full.
        bytes = (bytes.div_ceil(PART_BYTES) - 1) * PART_BYTES;
        // Freed blocks are discarded at the next journal commit, so force a commit after each step.
        if file.set_len(bytes).and_then(|()| file.sync_all()).is_err() {
            return Ok(());
        }
        pace()?;
    }
    Ok(())
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Returns the sorted file names in `dir`.
    pub(crate) fn names(dir: &Path) -> Vec<String> {
        let entries = fs::read_dir(dir).unwrap();
        let mut names: Vec<_> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    /// Creates a sparse file of `parts` times `PART_BYTES`.
    fn make(path: &Path, parts: u64) {
        File::create(path).unwrap().set_len(parts * PART_BYTES).unwrap();
    }

    #[test]
    fn large_files_go_in_parts() {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path();
        let folder = dir.join("folder");
        fs::create_dir(&folder).unwrap();
        make(&folder.join("a"), 3);
        for _ in 0..2 {
            make(&dir.join("b"), 2);
            discard(&dir.join("b")).unwrap();
        }
        discard(&folder).unwrap();
        discard(&dir.join("absent")).unwrap();
        make(&dir.join("kept"), 2);
        assert_eq!(names(dir), ["b.0.removed", "b.1.removed", "folder.0.removed", "kept"]);

        let mut freed = 0;
        let stopped = clear(dir, &mut || {
            freed += 1;
            if freed == 4 { Err(io::ErrorKind::Interrupted.into()) } else { Ok(()) }
        });
        assert_eq!(stopped.unwrap_err().kind(), io::ErrorKind::Interrupted);
        // Resume, as after a restart.
        let mut count = || {
            freed += 1;
            Ok(())
        };
        clear(dir, &mut count).unwrap();
        assert_eq!((freed, names(dir)), (7, vec!["kept".to_owned()]));
        clear(&dir.join("absent"), &mut || Ok(())).unwrap();
    }

    #[test]
    fn what_somebody_has_stays_whole() {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path();
        let (read, linked) = (dir.join("read"), dir.join("linked"));
        make(&read, 2);
        make(&linked, 2);
        fs::hard_link(&linked, dir.join("backup")).unwrap();
        let reader = open(&read).unwrap();
        discard(&read).unwrap();
        discard(&linked).unwrap();
        clear(dir, &mut || Ok(())).unwrap();
        assert_eq!(names(dir), ["backup", "read.0.removed"]);
        let size = |file: &File| file.metadata().unwrap().len();
        assert_eq!(size(&reader), 2 * PART_BYTES);
        assert_eq!(size(&File::open(dir.join("backup")).unwrap()), 2 * PART_BYTES);
        drop(reader);
        clear(dir, &mut || Ok(())).unwrap();
        assert_eq!(names(dir), ["backup"]);
    }
}
