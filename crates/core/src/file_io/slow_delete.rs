//! Incremental deletion of large files. A disk may block while it discards (trims) freed blocks, so
//! freeing gigabytes at once would stall Raft log syncs for seconds.
//!
//! [`discard`] renames a file, which deletes it logically. [`delete_discarded`] then truncates it
//! in steps, either right away or after the next start.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Extension of discarded files, which are named `NAME.NUMBER.removed`.
const SUFFIX: &str = "removed";
/// Bytes cut from the end of a large file in each truncation step.
pub const TRUNCATE_STEP_BYTES: u64 = 16 << 20;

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
    // A file that is being truncated is locked exclusively, which gives `WouldBlock`. Ignore other
    // lock errors: on a file system without locks, `lock_and_truncate` does not truncate.
    let is_being_deleted = matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock));
    if is_being_deleted || file.metadata()?.nlink() == 0 {
        return Err(io::ErrorKind::NotFound.into());
    }
    Ok(file)
}

/// Deletes the discarded files in `dir` one by one, except those still being read. Calls `throttle`
/// after each step; an `Interrupted` error from it stops the work. Blocks.
///
/// # Errors
/// Returns any I/O error or error from `throttle`.
pub fn delete_discarded(
    dir: &Path,
    throttle: &mut dyn FnMut() -> io::Result<()>,
) -> io::Result<()> {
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
        match remove(path, throttle) {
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
fn remove(path: &Path, throttle: &mut dyn FnMut() -> io::Result<()>) -> io::Result<bool> {
    let metadata = fs::symlink_metadata(path)?;
    if metadata.is_dir() {
        let mut is_empty = true;
        for entry in fs::read_dir(path)? {
            is_empty &= remove(&entry?.path(), throttle)?;
        }
        if is_empty {
            fs::remove_dir(path)?;
        }
        return Ok(is_empty);
    }
    // Truncate only a file without other hard links, because they share its data.
    let is_large =
        metadata.is_file() && metadata.nlink() == 1 && metadata.len() > TRUNCATE_STEP_BYTES;
    // Hold the lock until the file is unlinked, so that no reader opens the truncated file.
    let mut locked = None;
    match is_large.then(|| File::options().write(true).open(path)) {
        None => {}
        // Another user's file cannot be truncated, but it can be unlinked.
        Some(Err(error)) if error.kind() == io::ErrorKind::PermissionDenied => {}
        Some(file) => {
            locked = lock_and_truncate(file?, metadata.len(), throttle)?;
            if locked.is_none() {
                return Ok(false);
            }
        }
    }
    fs::remove_file(path)?;
    drop(locked);
    throttle()?;
    Ok(true)
}

/// Locks a file and truncates it to at most `TRUNCATE_STEP_BYTES`. Returns the locked file, or
/// `None` if it is being read.
fn lock_and_truncate(
    file: File,
    bytes: u64,
    throttle: &mut dyn FnMut() -> io::Result<()>,
) -> io::Result<Option<File>> {
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => return Ok(None),
        // Without locks, readers cannot be detected. Skip truncation: the file is freed at once
        // when its last reader closes it.
        Err(TryLockError::Error(_)) => return Ok(Some(file)),
    }
    truncate_in_steps(&file, bytes, throttle)?;
    Ok(Some(file))
}

/// Truncates a file of `bytes` bytes in steps, until at most `TRUNCATE_STEP_BYTES` remain. The file
/// must have no readers. The rest is freed once the file is unlinked and closed. Blocks.
///
/// # Errors
/// Returns any error from `throttle`.
pub fn truncate_in_steps(
    file: &File,
    mut bytes: u64,
    throttle: &mut dyn FnMut() -> io::Result<()>,
) -> io::Result<()> {
    while bytes > TRUNCATE_STEP_BYTES {
        // Truncate at a block boundary. Otherwise some file systems allocate a new block, and the
        // disk may be full.
        bytes = (bytes.div_ceil(TRUNCATE_STEP_BYTES) - 1) * TRUNCATE_STEP_BYTES;
        // The file system discards freed blocks at its next journal commit, so force one with a
        // sync after each step.
        if file.set_len(bytes).and_then(|()| file.sync_all()).is_err() {
            return Ok(());
        }
        throttle()?;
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

    /// Creates a sparse file of `parts` times `TRUNCATE_STEP_BYTES`.
    fn create_sparse(path: &Path, parts: u64) {
        File::create(path).unwrap().set_len(parts * TRUNCATE_STEP_BYTES).unwrap();
    }

    #[test]
    fn large_files_are_deleted_in_steps() {
        let temp_dir = tempfile::tempdir().unwrap();
        let dir = temp_dir.path();
        let subdir = dir.join("folder");
        fs::create_dir(&subdir).unwrap();
        create_sparse(&subdir.join("a"), 3);
        for _ in 0..2 {
            create_sparse(&dir.join("b"), 2);
            discard(&dir.join("b")).unwrap();
        }
        discard(&subdir).unwrap();
        discard(&dir.join("absent")).unwrap();
        create_sparse(&dir.join("kept"), 2);
        assert_eq!(names(dir), ["b.0.removed", "b.1.removed", "folder.0.removed", "kept"]);

        let mut freed = 0;
        let stopped = delete_discarded(dir, &mut || {
            freed += 1;
            if freed == 4 { Err(io::ErrorKind::Interrupted.into()) } else { Ok(()) }
        });
        assert_eq!(stopped.unwrap_err().kind(), io::ErrorKind::Interrupted);
        // Resume the interrupted deletion, as a node does after a restart.
        let mut count = || {
            freed += 1;
            Ok(())
        };
        delete_discarded(dir, &mut count).unwrap();
        assert_eq!((freed, names(dir)), (7, vec!["kept".to_owned()]));
        delete_discarded(&dir.join("absent"), &mut || Ok(())).unwrap();
    }

    #[test]
    fn open_or_hard_linked_file_is_not_truncated() {
        let temp_dir = tempfile::tempdir().unwrap();
        let dir = temp_dir.path();
        let read = dir.join("read");
        let linked = dir.join("linked");
        create_sparse(&read, 2);
        create_sparse(&linked, 2);
        fs::hard_link(&linked, dir.join("backup")).unwrap();
        let reader = open(&read).unwrap();
        discard(&read).unwrap();
        discard(&linked).unwrap();
        delete_discarded(dir, &mut || Ok(())).unwrap();
        assert_eq!(names(dir), ["backup", "read.0.removed"]);
        let size = |file: &File| file.metadata().unwrap().len();
        assert_eq!(size(&reader), 2 * TRUNCATE_STEP_BYTES);
        assert_eq!(size(&File::open(dir.join("backup")).unwrap()), 2 * TRUNCATE_STEP_BYTES);
        drop(reader);
        delete_discarded(dir, &mut || Ok(())).unwrap();
        assert_eq!(names(dir), ["backup"]);
    }
}
