//! The names of the history files in a store directory.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::super::StorageError;
use super::record::HistoryFile;
use crate::encryption::Keys;
use crate::file_io::{at_path, retry_on_fd_exhaustion};

pub(super) const FILE_NAME: &str = "history";

/// Returns the path of a history file. File 0 keeps the name that earlier releases used for their
/// single file.
pub(super) fn file_path(dir: &Path, number: u32) -> PathBuf {
    match number {
        0 => dir.join(FILE_NAME),
        number => dir.join(format!("{FILE_NAME}.{number:08}")),
    }
}

/// Lists the history files in a directory, oldest first.
pub(super) fn files(dir: &Path) -> io::Result<Vec<(u32, PathBuf)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str()?.strip_prefix(FILE_NAME));
        let number = match name {
            Some("") => Some(0),
            Some(rest) => rest.strip_prefix('.').and_then(|number| number.parse().ok()),
            None => None,
        };
        files.extend(number.map(|number| (number, path)));
    }
    files.sort_unstable();
    Ok(files)
}

pub(super) fn open_file(
    path: &Path,
    number: u32,
    keys: &Keys,
) -> Result<Arc<HistoryFile>, StorageError> {
    let file = retry_on_fd_exhaustion(|| File::options().read(true).write(true).open(path))
        .map_err(at_path(path))?;
    Ok(Arc::new(HistoryFile::open(file, number, path, keys)?))
}
