//! The secret files of a new cluster, which `quorate init` and `quorate init-secrets` write.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::Path;

use anyhow::{Context, Result};

pub(super) const CLUSTER_SECRET: &str = "cluster-secret";
pub(super) const FIRST_PASSWORD: &str = "first-password";
/// The name of each file, and the number of characters in its generated secret.
pub(super) const SECRET_FILES: [(&str, usize); 2] = [(CLUSTER_SECRET, 43), (FIRST_PASSWORD, 24)];
/// The mode of a file that only its owner can read.
pub(super) const PRIVATE: u32 = 0o600;
/// The extension of a file while it is being written.
pub(super) const UNFINISHED: &str = "new";

/// Reads a file. Returns `None` if it is missing or blank.
///
/// # Errors
/// The file exists and cannot be read.
pub(super) fn read(path: &Path) -> Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Ok(secret) => Ok((!secret.trim_ascii().is_empty()).then_some(secret)),
        // A dangling link is an error: its target may exist outside the container.
        Err(error) if error.kind() == io::ErrorKind::NotFound && !path.is_symlink() => Ok(None),
        Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
    }
}

/// Atomically writes a file. Root gives the file to the directory's owner.
///
/// # Errors
/// The directory is missing or not writable.
pub(super) fn write(directory: &Path, name: &str, content: &[u8], mode: u32) -> Result<()> {
    replace(directory, name, content, mode)
        .with_context(|| format!("cannot write {name} in {}", directory.display()))
}

fn replace(directory: &Path, name: &str, content: &[u8], mode: u32) -> io::Result<()> {
    let new = directory.join(name).with_extension(UNFINISHED);
    drop(fs::remove_file(&new));
    let mut file = File::options().write(true).create_new(true).mode(mode).open(&new)?;
    inherit_owner(&file, directory)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&new, directory.join(name))?;
    File::open(directory)?.sync_all()
}

/// Gives a new file to the owner of its directory, if this process runs as root.
///
/// # Errors
/// The owner cannot be read or changed.
pub(super) fn inherit_owner(file: &File, directory: &Path) -> io::Result<()> {
    let owner = directory.metadata()?;
    if rustix::process::geteuid().is_root() && file.metadata()?.uid() != owner.uid() {
        fchown(file, Some(owner.uid()), Some(owner.gid()))?;
    }
    Ok(())
}
