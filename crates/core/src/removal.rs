//! Removing large files a part at a time. A disk may discard what a file system frees, and does nothing
//! else meanwhile: after gigabytes at one go the next syncs of the log would wait for seconds.
//!
//! What is to go gets another name and counts as gone. Whoever clears the folder, now or after the next
//! start, cuts it off from its end.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Names of what is to go end so, and before that have a number.
const SUFFIX: &str = "removed";
/// Freed at a time.
pub const PART_BYTES: u64 = 16 << 20;

/// Whether a name is that of something that is to go.
#[must_use]
pub fn is_discarded(path: &Path) -> bool {
    path.extension().is_some_and(|suffix| suffix == SUFFIX)
}

/// Gives a file or a folder the name of something that is to go, if it is there. Nobody may read it under
/// its old name but through [`open`].
///
/// # Errors
/// The file system's: it has its old name then.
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

/// Opens a file that may be discarded meanwhile: it stays whole until this handle is closed.
///
/// # Errors
/// The file system's; `NotFound` when the file is on its way out.
pub fn open(path: &Path) -> io::Result<File> {
    let file = File::open(path)?;
    // An error: a file system without locks, see `cut_off`.
    let is_going = matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock));
    if is_going || file.metadata()?.nlink() == 0 {
        return Err(io::ErrorKind::NotFound.into());
    }
    Ok(file)
}

/// Removes what was discarded in a folder, one after the other, but for what is still being read. `pace` is
/// called after each part that was freed; an error of it ends the work. Blocks.
///
/// # Errors
/// The file system's, and that of `pace`.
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
    // Else a loss of power could give a file that was cut off its old name back.
    File::open(dir)?.sync_all()?;
    // One that cannot be removed keeps no other.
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

/// Whether it is gone: else it is being read.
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
    // With a second name it is somebody else's as well, and nothing is freed.
    let is_large = metadata.is_file() && metadata.nlink() == 1 && metadata.len() > PART_BYTES;
    // Its lock is held until it has no name: nobody may take what is left for all of it.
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

/// Frees all but the beginning of a file, and gives it, locked. `None`: it is being read.
fn cut_off(
    path: &Path,
    bytes: u64,
    pace: &mut dyn FnMut() -> io::Result<()>,
) -> io::Result<Option<File>> {
    let file = File::options().write(true).open(path)?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => return Ok(None),
        // Whether it is being read cannot be told: at one go, when its last reader is done.
        Err(TryLockError::Error(_)) => return Ok(Some(file)),
    }
    free(&file, bytes, pace)?;
    Ok(Some(file))
}

/// Frees all but the beginning of a file that nobody reads. What the file system does not free so goes with the
/// last name and handle. Blocks.
///
/// # Errors
/// That of `pace`.
pub fn free(
    file: &File,
    mut bytes: u64,
    pace: &mut dyn FnMut() -> io::Result<()>,
) -> io::Result<()> {
    while bytes > PART_BYTES {
        // Never inside a block: some file systems need a new one for that, and the disk may be full.
        bytes = (bytes.div_ceil(PART_BYTES) - 1) * PART_BYTES;
        // What is freed is discarded when the file system next writes its journal: not all at once.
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

    /// Of what is in a folder, sorted.
    pub(crate) fn names(dir: &Path) -> Vec<String> {
        let entries = fs::read_dir(dir).unwrap();
        let mut names: Vec<_> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    /// A file of so many parts that takes no space.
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
        // As after the next start.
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
