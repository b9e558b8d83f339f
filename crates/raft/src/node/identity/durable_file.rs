//! Replaces a file in the data directory atomically.

use std::fs::{self, File};
use std::io::{self, BufWriter, Seek as _, Write as _};
use std::path::Path;

use quorate_core::file_io::retry_on_fd_exhaustion;
use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::sync_directory_of;

/// Maximum size of a file for which a spare copy reserves disk space.
const SMALL_BYTES: u64 = 4096;
const BUFFER_BYTES: usize = 64 << 10;

type WriteContent<'a> = &'a mut dyn FnMut(&mut BufWriter<&File>) -> io::Result<()>;

/// Replaces a file atomically: writes a temporary file, fsyncs it, renames it and fsyncs the
/// directory.
///
/// A small file is swapped with the old file, whose blocks the next write reuses. That write needs
/// no free space, so a node can start on a full disk, serve reads and possibly free space.
///
/// # Errors
/// Returns the file system's error.
pub fn write_durably(path: &Path, bytes: &[u8]) -> io::Result<()> {
    stream_durably(path, &mut |file| file.write_all(bytes))
}

/// Like [`write_durably`], for content that `write` produces piece by piece.
///
/// # Errors
/// Returns the file system's error, or that of `write`.
pub fn stream_durably(path: &Path, write: WriteContent<'_>) -> io::Result<()> {
    let temp_path = path.with_extension("tmp");
    let length = match overwrite_in_place(&temp_path, write) {
        // Replace a spare file that another user has left.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied && temp_path.exists() => {
            fs::remove_file(&temp_path)?;
            overwrite_in_place(&temp_path, write)?
        }
        written => written?,
    };
    let is_small = length <= SMALL_BYTES;
    let is_exchanged =
        is_small && renameat_with(CWD, &temp_path, CWD, path, RenameFlags::EXCHANGE).is_ok();
    if !is_exchanged {
        fs::rename(&temp_path, path)?;
    }
    sync_directory_of(path)?;
    if is_small && !is_exchanged {
        // Create the spare file: this is the first write, or the file system cannot exchange files.
        // Ignore a failure, because only a start on a full disk needs the spare.
        drop(fs::read(path).and_then(|bytes| fs::write(temp_path, bytes)));
    }
    Ok(())
}

/// Overwrites a file in place, reusing its blocks. Returns its new length.
pub(super) fn overwrite_in_place(path: &Path, write: WriteContent<'_>) -> io::Result<u64> {
    let mut options = File::options();
    options.create(true).write(true).truncate(false);
    let file = retry_on_fd_exhaustion(|| options.open(path))?;
    let mut writer = BufWriter::with_capacity(BUFFER_BYTES, &file);
    write(&mut writer)?;
    writer.flush()?;
    let length = writer.stream_position()?;
    file.set_len(length)?;
    file.sync_all()?;
    Ok(length)
}
