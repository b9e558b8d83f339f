//! File modes of data directories and backups, which contain configs, password hashes and keys.

use std::fs::{self, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use quorate_core::file_io::{LOST_AND_FOUND, is_empty_dir};
use quorate_raft::node::data_dir_layout::is_node_entry;
use rustix::fs::Mode;
use rustix::process::{geteuid, umask};

use crate::codec::shell;

const GROUP_AND_OTHERS: u32 = 0o077;
const OTHERS: u32 = 0o007;
const SETGID: u32 = 0o2000;
const STICKY: u32 = 0o1000;

/// Makes this process create directories with mode 0700 and files with mode 0600. It sets the umask
/// because sled has no option for the mode of its files.
pub fn restrict_new_files() {
    umask(Mode::RWXG | Mode::RWXO);
}

/// Sets mode 0700 on an empty directory that this user owns, such as a new Docker volume. A directory
/// with the setgid or sticky bit is shared on purpose and keeps its mode.
pub fn restrict_if_empty(dir: &Path) {
    let is_unshared =
        |metadata: Metadata| is_own(&metadata) && metadata.mode() & (SETGID | STICKY) == 0;
    if fs::metadata(dir).is_ok_and(is_unshared)
        && is_empty_dir(dir).unwrap_or(false)
        && let Err(error) = fs::set_permissions(dir, Permissions::from_mode(0o700))
    {
        // Not fatal: `warn_if_exposed` warns at startup if the mode is still too permissive.
        tracing::debug!(%error, "cannot restrict the mode of the data directory");
    }
}

/// Logs one warning, with the commands that fix it, if other users can access the node's data.
pub(super) fn warn_if_exposed(data_dir: &Path) {
    let dir = std::path::absolute(data_dir).unwrap_or_else(|_| data_dir.to_owned());
    match fix_commands(&dir) {
        Ok(commands) if commands.is_empty() => {}
        Ok(commands) => tracing::warn!(
            dir = %dir.display(),
            fix = commands.join(" && "),
            "data directory permissions allow access by other users"
        ),
        Err(error) => {
            tracing::warn!(dir = %dir.display(), %error, "cannot check data directory permissions");
        }
    }
}

fn is_own(metadata: &Metadata) -> bool {
    metadata.uid() == geteuid().as_raw()
}

/// Returns the shell commands that make the node's data private. They do not touch files that the
/// operator has put in the directory.
fn fix_commands(dir: &Path) -> io::Result<Vec<String>> {
    let root = fs::metadata(dir)?;
    // On a Kubernetes fsGroup volume (owned by root, with the setgid bit), check only the
    // permissions of others. The kubelet may add group permissions to every file at each mount.
    let is_group_volume = !is_own(&root) && root.mode() & SETGID != 0;
    let (mask, change) =
        if is_group_volume { (OTHERS, "o-rwx") } else { (GROUP_AND_OTHERS, "go-rwx") };
    let mut commands = Vec::new();
    // Suggest restricting the directory only if this user owns it. Otherwise this process may need
    // the group or other permissions to access it.
    if is_own(&root) && root.mode() & mask != 0 {
        commands.push(format!("chmod {change} {}", shell_quote(dir)));
    }
    let mut exposed: Vec<PathBuf> = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        // `exists` follows symbolic links, so an entry that links to another disk is checked and a
        // dangling link is skipped.
        if path.file_name().is_some_and(is_node_entry) && path.exists() && is_exposed(&path, mask)?
        {
            exposed.push(path);
        }
    }
    if !exposed.is_empty() {
        exposed.sort();
        let paths: Vec<_> = exposed.iter().map(|path| shell_quote(path)).collect();
        commands.push(format!("chmod -R {change} {}", paths.join(" ")));
    }
    Ok(commands)
}

/// Returns whether this user owns anything at or below `path` that has a permission in `mask`. Like
/// `chmod -R`, it follows no links below `path`.
fn is_exposed(path: &Path, mask: u32) -> io::Result<bool> {
    let metadata = fs::metadata(path)?;
    if is_own(&metadata) && metadata.mode() & mask != 0 {
        return Ok(true);
    }
    if metadata.is_dir() {
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            let is_skipped = entry.file_name() == LOST_AND_FOUND || entry.file_type()?.is_symlink();
            if !is_skipped && is_exposed(&entry.path(), mask)? {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

fn shell_quote(path: &Path) -> String {
    shell::quote(&path.to_string_lossy())
}
