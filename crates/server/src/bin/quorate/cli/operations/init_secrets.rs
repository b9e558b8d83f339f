//! `quorate init-secrets`: generates the secret files of a new cluster. `deploy/compose.yaml` runs
//! it before the nodes start, because the image has no shell.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::Args;
use quorate::auth::credentials::tokens::random_string;

use super::secret_files::{PRIVATE, SECRET_FILES, read, write};
use crate::terminal::exit_code::exit_with_error;
use crate::terminal::output;

#[derive(Debug, Args)]
pub(crate) struct InitSecretsArgs {
    /// Existing directory for the files cluster-secret and first-password
    directory: PathBuf,
    /// Existing directory that receives a copy of both files; a missing file is restored from its copy
    #[arg(long, value_name = "DIRECTORY")]
    copy_to: Option<PathBuf>,
}

impl InitSecretsArgs {
    pub(in crate::cli) fn run(&self) -> ExitCode {
        match self.write_files() {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => exit_with_error(&format!("{error:#}")),
        }
    }

    /// Restores or generates the missing files, and copies both files.
    ///
    /// # Errors
    /// A file cannot be read or written.
    fn write_files(&self) -> Result<()> {
        for (name, length) in SECRET_FILES {
            let path = self.directory.join(name);
            let (action, secret) = if let Some(secret) = read(&path)? {
                ("kept", secret)
            } else {
                // A cluster may already use the copy, and a new secret could not decrypt its data.
                let copy = self.copy_to.as_ref().map(|directory| read(&directory.join(name)));
                let (action, secret) = match copy.transpose()?.flatten() {
                    Some(secret) => ("restored", secret),
                    None => ("generated", random_string(length)?.into_bytes()),
                };
                write(&self.directory, name, &secret, PRIVATE)?;
                (action, secret)
            };
            output::print(&format!("{action} {}\n", path.display()));
            if let Some(directory) = &self.copy_to {
                write(directory, name, &secret, PRIVATE)?;
            }
        }
        Ok(())
    }
}
