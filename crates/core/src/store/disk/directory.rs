//! Management of the sled directory: swapping in a rebuild, moving unusable copies aside, syncing,
//! and crash cleanup.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::failpoint;
use crate::file_io::slow_delete::discard;
use crate::file_io::{LOST_AND_FOUND, at_path, retry_on_fd_exhaustion};

/// The directory is considered unusable after this many attempts to open it that never returned.
const MAX_OPEN_ATTEMPTS: usize = 3;

/// Bytes cut from a deleted file per truncation step. Freeing more at once could stall other disk
/// I/O.
pub(super) const TRUNCATE_STEP_BYTES: u64 = 32 * 1024 * 1024;

/// Returns the sibling path formed by appending `suffix` to `dir`.
pub(in crate::store) fn sibling(dir: &Path, suffix: &str) -> PathBuf {
    let mut name = dir.file_name().unwrap_or_default().to_os_string();
    name.push(suffix);
    dir.with_file_name(name)
}

/// Name of the store's subdirectory within its parent.
const STORE_DIR: &str = "store";
/// Staging directory for migrating the files that earlier releases wrote directly into the parent.
const MIGRATION_DIR: &str = "store.moving";
/// Name of sled's main data file, its log. A directory that has this file contains a store.
pub(super) const SLED_LOG: &str = "db";

/// Returns the store's directory: a subdirectory of `root`, which can be renamed even if `root` is
/// a mount point or a symlink. Returns `root` itself while it still has the layout of an earlier
/// release.
#[must_use]
pub fn store_dir(root: &Path) -> PathBuf {
    let store = root.join(STORE_DIR);
    let log = root.join(SLED_LOG);
    if log.exists() { root.to_path_buf() } else { store }
}

/// Moves an earlier release's files into the store's subdirectory of `root`, and returns that
/// subdirectory. `root` may be a mount point or a symlink to another disk. Blocks.
///
/// # Errors
/// Returns any I/O error.
pub fn migrate_layout(root: &Path) -> io::Result<PathBuf> {
    for leftover in [rebuild_dir(root), retired(root), open_attempts_file(root)] {
        discard(&leftover)?;
    }
    let store = root.join(STORE_DIR);
    let moving = root.join(MIGRATION_DIR);
    let log = root.join(SLED_LOG);
    if log.exists() {
        fs::create_dir_all(&moving)?;
        for entry in fs::read_dir(root)? {
            let path = entry?.path();
            let name = path.file_name().unwrap_or_default();
            let is_ours = name.as_encoded_bytes().starts_with(STORE_DIR.as_bytes());
            if !is_ours && name != LOST_AND_FOUND && path != log {
                fs::rename(&path, moving.join(name))?;
            }
        }
        // Move sled's log file last. While it is still in the parent directory, a restart repeats
        // the migration.
        fs::rename(&log, moving.join(SLED_LOG))?;
    }
    if moving.exists() {
        if store.exists() {
            quarantine(&store)?;
        }
        fs::rename(&moving, &store)?;
    }
    Ok(store)
}

/// Returns the ID of the node that the store belongs to. Earlier releases recorded none, and a
/// power loss can leave the record empty. Blocks.
///
/// # Errors
/// Returns any I/O error.
pub fn owner(dir: &Path) -> io::Result<Option<u64>> {
    let path = sibling(dir, ".owner");
    match fs::read(&path) {
        Ok(text) => Ok(u64::from_str_radix(&String::from_utf8_lossy(&text), 16).ok()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(at_path(&path)(error)),
    }
}

/// Records that the store belongs to `node`, so that no other node mistakes it for its own when the
/// disk is reused. Blocks.
///
/// # Errors
/// Returns any I/O error.
pub fn set_owner(dir: &Path, node: u64) -> io::Result<()> {
    let before = owner(dir)?;
    if before == Some(node) {
        return Ok(());
    }
    fs::create_dir_all(parent(dir))?;
    let path = sibling(dir, ".owner");
    fs::write(&path, format!("{node:016x}"))?;
    // A power loss must not restore the previous owner.
    if before.is_some() { File::open(path)?.sync_all() } else { Ok(()) }
}

/// Returns the directory that a rebuild writes to.
pub(super) fn rebuild_dir(dir: &Path) -> PathBuf {
    sibling(dir, ".new")
}

fn retired(dir: &Path) -> PathBuf {
    sibling(dir, ".old")
}

/// Replaces `dir` with the complete and synced [`rebuild_dir`] directory.
pub(super) fn swap_in(dir: &Path) -> io::Result<()> {
    remove(&retired(dir))?;
    if dir.exists() {
        fs::rename(dir, retired(dir))?;
    }
    failpoint::point("store-rebuild-old-moved");
    fs::rename(rebuild_dir(dir), dir)?;
    failpoint::point("store-rebuild-named");
    sync_parent(dir)?;
    remove(&retired(dir))
}

/// Completes a `swap_in` that a crash interrupted, and discards any unfinished rebuild.
pub(super) fn finish_swap(dir: &Path) -> io::Result<()> {
    resume_swap(dir)?;
    discard(&rebuild_dir(dir))?;
    discard(&retired(dir))
}

/// Gives the directory its name if a crash interrupted [`swap_in`]. Deletes nothing.
pub(super) fn resume_swap(dir: &Path) -> io::Result<()> {
    let retired = retired(dir);
    // A crash occurred between the two renames of the swap. The old directory is moved away only
    // after the new one is complete, so the new one can be used.
    if !dir.exists() && retired.exists() {
        let next = if rebuild_dir(dir).exists() { rebuild_dir(dir) } else { retired.clone() };
        fs::rename(next, dir)?;
        sync_parent(dir)?;
    }
    Ok(())
}

/// Returns whether the directory is missing or empty. Blocks.
///
/// # Errors
/// Returns any other I/O error.
pub fn is_absent(dir: &Path) -> io::Result<bool> {
    match fs::read_dir(dir) {
        Ok(mut entries) => Ok(entries.next().is_none()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
        Err(error) => Err(at_path(dir)(error)),
    }
}

/// Removes a directory recursively, if it exists.
pub(super) fn remove(dir: &Path) -> io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Removes a directory. Truncates sled's log first, by [`TRUNCATE_STEP_BYTES`] at a time with a
/// pause, because a disk may block while it discards freed blocks. History files may still have
/// readers, so they are only unlinked.
pub(super) fn remove_slowly(dir: &Path, pause: Duration) -> io::Result<()> {
    if let Ok(log) = File::options().write(true).open(dir.join("db")) {
        let mut remaining = log.metadata()?.len();
        while remaining > TRUNCATE_STEP_BYTES {
            remaining -= TRUNCATE_STEP_BYTES;
            log.set_len(remaining)?;
            std::thread::sleep(pause);
        }
    }
    remove(dir)
}

/// Removes a file, if it exists.
pub(super) fn remove_file(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result.map_err(at_path(path)),
    }
}

/// Renames a store for later deletion. Blocks.
///
/// # Errors
/// Returns any I/O error.
pub fn discard_store(dir: &Path) -> io::Result<()> {
    discard(dir)?;
    clear_open_attempts(dir)
}

/// Moves an unusable store to the next `<dir>.bad.<n>` name, and returns that name. Blocks.
///
/// # Errors
/// Returns any I/O error.
pub fn quarantine(dir: &Path) -> io::Result<PathBuf> {
    let bad = numbered_copies(dir)?;
    let next = bad.last().map_or(1, |(number, _)| number.saturating_add(1));
    let target = sibling(dir, &format!(".bad.{next}"));
    fs::rename(dir, &target)?;
    // The count of failed attempts follows the store, which could crash its next reader too.
    clear_open_attempts(&target)?;
    match fs::rename(open_attempts_file(dir), open_attempts_file(&target)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        moved => moved?,
    }
    sync_parent(dir)?;
    Ok(target)
}

/// Lists the stores that were moved aside from `dir`, oldest first. Blocks.
///
/// # Errors
/// Returns any I/O error.
pub fn quarantined(dir: &Path) -> io::Result<Vec<PathBuf>> {
    match numbered_copies(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        copies => Ok(copies?.into_iter().map(|(_, path)| path).collect()),
    }
}

fn numbered_copies(dir: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    let prefix = sibling(dir, ".bad.");
    let prefix = prefix.file_name().and_then(|name| name.to_str()).unwrap_or_default().to_owned();
    let mut found = Vec::new();
    for entry in fs::read_dir(parent(dir))? {
        let entry = entry?;
        let name = entry.file_name();
        let number = name.to_str().and_then(|name| name.strip_prefix(&prefix));
        if let Some(number) = number.and_then(|number| number.parse().ok()) {
            found.push((number, entry.path()));
        }
    }
    found.sort();
    Ok(found)
}

/// Removes partial sled snapshots left by an interrupted open. sled 0.34 mistakes such a file for
/// its newest snapshot and then always fails to open.
pub(super) fn remove_generating(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if name.starts_with("snap.") && name.ends_with(".generating") {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// Syncs a directory and its contents, recursively, except the files that are already `durable`.
pub(super) fn sync_tree(dir: &Path, durable: &BTreeSet<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            sync_tree(&path, durable)?;
        } else if !durable.contains(&path) {
            match retry_on_fd_exhaustion(|| File::open(&path)) {
                Ok(file) => file.sync_all()?,
                // Skip a file that has vanished: sled can delete its old snapshots at any time.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
    }
    sync_dir(dir)
}

/// Makes the creations, renames and removals in a directory durable.
pub(in crate::store) fn sync_dir(dir: &Path) -> io::Result<()> {
    retry_on_fd_exhaustion(|| File::open(dir))?.sync_all()
}

/// Syncs the directory that contains `path`.
pub(in crate::store) fn sync_parent(path: &Path) -> io::Result<()> {
    sync_dir(parent(path))
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn open_attempts_file(dir: &Path) -> PathBuf {
    sibling(dir, ".opening")
}

/// Counts an attempt to open the store in a marker file. Returns false if too many earlier attempts
/// never finished, in which case the store must not be opened: a corrupt directory can make sled
/// exhaust memory or loop forever, and neither can be caught.
pub(super) fn record_open_attempt(dir: &Path) -> io::Result<bool> {
    let file = open_attempts_file(dir);
    let attempts = match fs::read(&file) {
        Ok(marks) => marks.len(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
        Err(error) => return Err(at_path(&file)(error)),
    };
    if attempts >= MAX_OPEN_ATTEMPTS {
        return Ok(false);
    }
    fs::write(&file, vec![b'.'; attempts + 1]).map_err(at_path(&file))?;
    Ok(true)
}

/// Resets the count of open attempts after one has finished, successfully or not.
pub(super) fn clear_open_attempts(dir: &Path) -> io::Result<()> {
    remove_file(&open_attempts_file(dir))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file_io::slow_delete::tests::names;

    #[test]
    fn layout_of_earlier_release_is_migrated() {
        let temp_dir = tempfile::tempdir().unwrap();
        let root = temp_dir.path().join("sled");
        assert_eq!(store_dir(&root), migrate_layout(&root).unwrap());
        // Simulate a crash during the migration, before sled's log file was moved.
        for name in ["store", "store.moving", "lost+found", "blobs"] {
            fs::create_dir_all(root.join(name)).unwrap();
        }
        for name in ["db", "history", "store.moving/conf"] {
            fs::write(root.join(name), name).unwrap();
        }
        fs::write(temp_dir.path().join("sled.opening"), ".").unwrap();
        assert_eq!(store_dir(&root), root);
        for _ in 0..2 {
            let store = migrate_layout(&root).unwrap();
            assert_eq!(
                (store_dir(&root), names(&store)),
                (store, ["blobs", "conf", "db", "history"].map(str::to_owned).to_vec())
            );
            assert_eq!(names(&root), ["lost+found", "store", "store.bad.1"]);
        }
        assert_eq!(names(temp_dir.path()), ["sled", "sled.opening.0.removed"]);
    }

    #[test]
    fn owner_is_unknown_after_lost_write() {
        let temp_dir = tempfile::tempdir().unwrap();
        let store = temp_dir.path().join("sled/store");
        assert_eq!(owner(&store).unwrap(), None);
        for node in [7, 7, u64::MAX] {
            set_owner(&store, node).unwrap();
            assert_eq!(owner(&store).unwrap(), Some(node));
        }
        for lost in [&[][..], &[0; 16]] {
            fs::write(sibling(&store, ".owner"), lost).unwrap();
            assert_eq!(owner(&store).unwrap(), None);
        }
    }
}
