//! Validation of the setting for encryption at rest.

use std::path::{Path, absolute};

use super::reader::SettingsReader;
use crate::platform::key_file::KeyFile;

const KEY_FILE: &str = "encryption_key_file";

impl SettingsReader {
    /// Reads the key file, which must not be stolen together with the data that it protects.
    pub(super) fn key_file(&mut self, data_dir: &Path) -> Option<KeyFile> {
        let (key_file, is_inside) = self.value(KEY_FILE, |text| {
            let path = Path::new(text);
            KeyFile::load(path).map(|key_file| (key_file, is_inside(path, data_dir)))
        })?;
        if is_inside {
            self.reject(KEY_FILE, "must be outside the data directory, on another volume");
        }
        Some(key_file)
    }
}

/// Returns whether `file` is stored below `dir`, after resolving symlinks.
fn is_inside(file: &Path, dir: &Path) -> bool {
    let resolve = |path: &Path| path.canonicalize().or_else(|_| absolute(path)).ok();
    resolve(file).zip(resolve(dir)).is_some_and(|(file, dir)| file.starts_with(dir))
}
