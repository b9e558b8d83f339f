//! File I/O helpers: retrying opens, detecting an empty volume or a missing file, and positional reads.
//!
//! File descriptor exhaustion is temporary, like a full disk. It must not stop a node or cause a
//! file to be discarded.

pub mod slow_delete;

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use bytes::Bytes;

/// Delay between attempts to open a file while file descriptors are exhausted.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Maximum number of retries to open a file. At `RETRY_DELAY` each, they take ten minutes.
const MAX_ATTEMPTS: u32 = 6000;

/// The directory that some file systems create in their root.
pub const LOST_AND_FOUND: &str = "lost+found";

/// Returns whether a directory is empty, ignoring `lost+found`.
///
/// # Errors
/// Returns an error if the directory cannot be read.
pub fn is_empty_dir(dir: &Path) -> io::Result<bool> {
    for entry in fs::read_dir(dir)? {
        if entry?.file_name() != LOST_AND_FOUND {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns whether `path` still names the open `file`, or `None` if an error leaves that unknown.
#[must_use]
pub fn is_at_path(file: &File, path: &Path) -> Option<bool> {
    match (fs::metadata(path), file.metadata()) {
        (Ok(named), Ok(open)) => Some(named.dev() == open.dev() && named.ino() == open.ino()),
        (Err(error), _) if error.kind() == io::ErrorKind::NotFound => Some(false),
        (Err(_), Ok(open)) if open.nlink() == 0 => Some(false),
        (Err(_), _) | (_, Err(_)) => None,
    }
}

/// Creates a directory unless it exists. Fails if its parent is missing, so that a running node does
/// not recreate a data directory that was deleted or moved.
///
/// # Errors
/// Returns any other I/O error.
pub fn create_subdir(dir: &Path) -> io::Result<()> {
    match fs::create_dir(dir) {
        Err(_) if dir.is_dir() => Ok(()),
        created => created,
    }
}

/// Returns whether `error` means that the process or the system has too many open files.
#[must_use]
pub fn is_fd_exhausted(error: &io::Error) -> bool {
    // These `errno` values are the same on Linux, macOS and the BSDs.
    const ENFILE: i32 = 23;
    const EMFILE: i32 = 24;
    matches!(error.raw_os_error(), Some(ENFILE | EMFILE))
}

/// Returns a function that adds `path` to the message of an error, and keeps its kind.
pub fn at_path(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// Returns whether `error` prevented access to a file whose content may be intact, as a missing
/// permission or a failing disk does. A missing file is not inaccessible, and neither is one whose
/// corrupt content led to an invalid request.
#[must_use]
pub fn is_inaccessible(error: &io::Error) -> bool {
    use io::ErrorKind as Kind;
    // List the other cases, because `EIO` has no kind.
    !matches!(
        error.kind(),
        Kind::NotFound
            | Kind::UnexpectedEof
            | Kind::InvalidData
            | Kind::InvalidInput
            | Kind::FileTooLarge
            | Kind::OutOfMemory
            | Kind::Other
    )
}

/// Calls `open`, and retries while file descriptors are exhausted. Blocks.
///
/// # Errors
/// Returns "too many open files" after ten minutes, and any other error immediately.
pub fn retry_on_fd_exhaustion<T>(mut open: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    for attempt in 0..MAX_ATTEMPTS {
        match open() {
            Err(error) if is_fd_exhausted(&error) => {
                if attempt == 0 {
                    tracing::warn!(%error, "cannot open a file: too many open files; retrying");
                }
                // There is no notification when a descriptor becomes free, so poll.
                sleep(RETRY_DELAY);
            }
            opened => return opened,
        }
    }
    open()
}

/// Reads `length` bytes at `offset`. Returns fewer only at the end of the file. Blocks.
///
/// # Errors
/// Returns any I/O error.
pub fn read_range(file: &File, offset: u64, length: usize) -> io::Result<Bytes> {
    let mut part = vec![0; length];
    let read = read_into(file, &mut part, offset)?;
    part.truncate(read);
    Ok(part.into())
}

/// Fills `buffer` from `offset` and returns the number of bytes read, which is less than the
/// buffer's length only at the end of the file. Blocks.
///
/// # Errors
/// Returns any I/O error.
pub fn read_into(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    let mut read = 0;
    while let Some(rest) = buffer.get_mut(read..)
        && !rest.is_empty()
    {
        match file.read_at(rest, offset + read as u64) {
            Ok(0) => break,
            Ok(more) => read += more,
            // A signal interrupted the read. Retry it, as `read_exact` does.
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(read)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_is_missing_only_if_deleted_moved_or_replaced() {
        let temp_dir = tempfile::tempdir().unwrap();
        let dir = temp_dir.path().join("dir");
        let moved = temp_dir.path().join("moved");
        let path = dir.join("file");
        fs::create_dir(&dir).unwrap();
        let file = File::create(&path).unwrap();
        assert_eq!(is_at_path(&file, &path), Some(true));
        fs::rename(&dir, &moved).unwrap();
        assert_eq!(is_at_path(&file, &path), Some(false));
        // A link to itself gives `ELOOP`, which root gets too, unlike `EACCES`.
        std::os::unix::fs::symlink(&dir, &dir).unwrap();
        assert_eq!(is_at_path(&file, &path), None);
        fs::remove_file(&dir).unwrap();
        std::os::unix::fs::symlink(&moved, &dir).unwrap();
        assert_eq!(is_at_path(&file, &path), Some(true));
        fs::remove_file(&path).unwrap();
        fs::write(&path, "").unwrap();
        assert_eq!(is_at_path(&file, &path), Some(false));
        fs::remove_file(&dir).unwrap();
        fs::write(&dir, "").unwrap();
        assert_eq!(is_at_path(&file, &path), Some(false));
    }

    #[test]
    fn open_retries_only_on_fd_exhaustion() {
        let open_with_errors = |numbers: &[i32]| {
            let mut numbers = numbers.iter().rev().copied().collect::<Vec<_>>();
            let opened = retry_on_fd_exhaustion(|| match numbers.pop() {
                Some(number) => Err(io::Error::from_raw_os_error(number)),
                None => Ok("open"),
            });
            (opened.map_err(|error| error.raw_os_error()), numbers.len())
        };
        assert_eq!(open_with_errors(&[24, 23]), (Ok("open"), 0));
        let no_entry = 2;
        assert_eq!(open_with_errors(&[24, no_entry, 24]), (Err(Some(no_entry)), 1));
    }
}
