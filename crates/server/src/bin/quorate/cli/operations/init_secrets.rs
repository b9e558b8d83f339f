//! `quorate init-secrets`: generates the secret files of a new cluster. `deploy/compose.yaml` runs
//! it before the nodes start, because the image has no shell.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::Args;
use quorate::auth::credentials::tokens::random_string;

use crate::terminal::exit_code::exit_with_error;
use crate::terminal::output;

/// The name of each file, and the number of characters in its generated secret.
const SECRET_FILES: [(&str, usize); 2] = [("cluster-secret", 43), ("first-password", 24)];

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
        let write = |directory: &Path, name: &str, secret: &[u8]| {
            write_private(directory, name, secret)
                .with_context(|| format!("cannot write {name} in {}", directory.display()))
        };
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
                write(&self.directory, name, &secret)?;
                (action, secret)
            };
            output::print(&format!("{action} {}\n", path.display()));
            if let Some(directory) = &self.copy_to {
                write(directory, name, &secret)?;
            }
        }
        Ok(())
    }
}

/// Reads a file. Returns `None` if it is missing or blank.
fn read(path: &Path) -> Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Ok(secret) => Ok((!secret.trim_ascii().is_empty()).then_some(secret)),
        // A dangling link is an error: its target may exist outside the container.
        Err(error) if error.kind() == io::ErrorKind::NotFound && !path.is_symlink() => Ok(None),
        Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
    }
}

/// Atomically writes a file with mode 0600. Root gives the file to the directory's owner.
fn write_private(directory: &Path, name: &str, content: &[u8]) -> io::Result<()> {
    let owner = directory.metadata()?;
    let new = directory.join(name).with_extension("new");
    drop(fs::remove_file(&new));
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&new)?;
    if rustix::process::geteuid().is_root() && file.metadata()?.uid() != owner.uid() {
        fchown(&file, Some(owner.uid()), Some(owner.gid()))?;
    }
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&new, directory.join(name))?;
    File::open(directory)?.sync_all()
}
