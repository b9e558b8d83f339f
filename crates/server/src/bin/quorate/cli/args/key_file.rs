//! The flag that gives encryption keys to the commands that read a backup or a data directory.

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::Args;
use quorate::platform::key_file::KeyFile;
use quorate_core::encryption::Keys;

#[derive(Debug, Clone, Default, Args)]
pub(crate) struct KeyFileArgs {
    /// Key file for data that is encrypted at rest [env: QUORATE_ENCRYPTION_KEY_FILE]
    #[arg(long, value_name = "FILE", global = true)]
    encryption_key_file: Option<PathBuf>,
}

impl KeyFileArgs {
    /// Reads the key file. Returns no keys if none is given.
    pub(in crate::cli) fn load(&self) -> Result<Keys> {
        let variable = || std::env::var_os("QUORATE_ENCRYPTION_KEY_FILE").map(PathBuf::from);
        let path = self.encryption_key_file.clone().or_else(variable);
        let Some(path) = path.filter(|path| !path.as_os_str().is_empty()) else {
            return Ok(Keys::default());
        };
        Ok(KeyFile::load(&path).context("cannot read the encryption key file")?.keyring.keys())
    }
}
