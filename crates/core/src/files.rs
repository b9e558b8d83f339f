//! Opening files while there are none left. The process and the system have a limit of open files, and
//! what is over it passes as a full disk does: it is no reason to end a node or to give a file up.
//! And what a new file system has in it, and reading a file in parts.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use bytes::Bytes;

/// Between two tries.
const PAUSE: Duration = Duration::from_millis(100);
/// Ten minutes, then the error counts.
const TRIES: u32 = 6000;

/// What some file systems have in their root, for their own use.
pub const LOST_AND_FOUND: &str = "lost+found";

/// Whether a folder has nothing but what a new file system has.
///
/// # Errors
/// The file system's.
pub fn is_bare(folder: &Path) -> io::Result<bool> {
    for entry in fs::read_dir(folder)? {
        if entry?.file_name() != LOST_AND_FOUND {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether a call failed because this process or the system has too many open files.
#[must_use]
pub fn are_used_up(error: &io::Error) -> bool {
    // The same numbers on Linux, macOS and the BSDs.
    const ENFILE: i32 = 23;
    const EMFILE: i32 = 24;
    matches!(error.raw_os_error(), Some(ENFILE | EMFILE))
}

/// Opens a file, and waits while there is none left. Blocks.
///
/// # Errors
/// Any other error at once; that one after ten minutes.
pub fn patiently<T>(mut open: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    for tried in 0..TRIES {
        match open() {
            Err(error) if are_used_up(&error) => {
                if tried == 0 {
                    tracing::warn!(%error, "cannot open a file: too many open files; retrying");
                }
                // The system tells nobody when a file is free again.
                sleep(PAUSE);
            }
            opened => return opened,
        }
    }
    open()
}

/// A part of a file: fewer bytes than asked for at its end only. Blocking.
///
/// # Errors
/// The file system's.
pub fn read_part(file: &File, offset: u64, length: usize) -> io::Result<Bytes> {
    let mut part = vec![0; length];
    let read = read_into(file, &mut part, offset)?;
    part.truncate(read);
    Ok(part.into())
}

/// Fills a buffer from a place in a file. How many bytes there were: fewer at its end only. Blocking.
///
/// # Errors
/// The file system's.
pub fn read_into(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    let mut read = 0;
    while let Some(rest) = buffer.get_mut(read..)
        && !rest.is_empty()
    {
        match file.read_at(rest, offset + read as u64) {
            Ok(0) => break,
            Ok(more) => read += more,
            // As the standard library's own loops do.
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
    fn too_many_files_are_waited_out_and_nothing_else() {
        let answer = |numbers: &[i32]| {
            let mut numbers = numbers.iter().rev().copied().collect::<Vec<_>>();
            let opened = patiently(|| match numbers.pop() {
                Some(number) => Err(io::Error::from_raw_os_error(number)),
                None => Ok("open"),
            });
            (opened.map_err(|error| error.raw_os_error()), numbers.len())
        };
        assert_eq!(answer(&[24, 23]), (Ok("open"), 0));
        let no_entry = 2;
        assert_eq!(answer(&[24, no_entry, 24]), (Err(Some(no_entry)), 1));
    }
}
