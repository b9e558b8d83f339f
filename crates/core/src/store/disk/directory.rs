//! Management of the sled directory: swapping in a rebuild, moving corrupt copies aside, syncing,
//! and crash cleanup.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::failpoint;
use crate::file_io::slow_delete::{discard, is_discarded};
use crate::file_io::{LOST_AND_FOUND, retry_on_fd_exhaustion};

/// Number of corrupt directories kept for diagnosis.
const MAX_QUARANTINED: usize = 2;
/// The directory is considered unusable after this many attempts to open it that never returned.
const MAX_OPEN_ATTEMPTS: usize = 3;

/// Bytes cut from a deleted file per truncation step. Freeing more at once could stall other disk
/// I/O.
pub(super) const TRUNCATE_STEP_BYTES: u64 = 32 * 1024 * 1024;

/// Returns the sibling path formed by appending `suffix` to `dir`.
pub(super) fn sibling(dir: &Path, suffix: &str) -> PathBuf {
    let mut name = dir.file_name().unwrap_or_default().to_os_string();
    name.push(suffix);
    dir.with_file_name(name)
}

/// Name of the store's subdirectory within its parent.
const STORE_DIR: &str = "store";
/// Staging directory for migrating the files that earlier releases wrote directly into the parent.
const MIGRATION_DIR: &str = "store.moving";
/// Name of sled's main data file, its log. A directory that has this file contains a store.
const SLED_LOG: &str = "db";

/// Returns the store's directory: a subdirectory of `root`, which can be renamed even if `root` is
/// a mount point or a symlink. Returns `root` itself while it still has the layout of an earlier
/// release.
pub(super) fn store_dir(root: &Path) -> PathBuf {
    let (store, log) = (root.join(STORE_DIR), root.join(SLED_LOG));
    if log.exists() { root.to_path_buf() } else { store }
}

/// Creates the parent directory, and moves an earlier release's files into the store's
/// subdirectory.
pub(super) fn prepare_dir(root: &Path) -> io::Result<PathBuf> {
    fs::create_dir_all(root)?;
    for leftover in [rebuild_dir(root), retired(root), open_attempts_file(root)] {
        discard(&leftover)?;
    }
    let (store, moving, log) =
        (root.join(STORE_DIR), root.join(MIGRATION_DIR), root.join(SLED_LOG));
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
        discard(&store)?;
        fs::rename(&moving, &store)?;
    }
    Ok(store)
}

/// Records which node the store belongs to. Discards another node's store, because it could be
/// mistaken for this node's state. Keeps a store without a recorded owner, as earlier releases
/// wrote it.
pub(super) fn claim_ownership(dir: &Path, owner: &str) -> io::Result<()> {
    let owner_file = sibling(dir, ".owner");
    let recorded_owner = match fs::read_to_string(&owner_file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        recorded_owner => Some(recorded_owner?),
    };
    if recorded_owner.as_deref() == Some(owner) {
        return Ok(());
    }
    if recorded_owner.is_some() {
        discard(dir)?;
    }
    fs::write(&owner_file, owner)
}

/// Moves the parent directory to `target`. For a symlink or a mount point, discards the contents
/// instead, since they can be rebuilt.
pub(super) fn move_away(root: &Path, target: &Path) -> io::Result<()> {
    if !root.is_symlink() {
        match fs::rename(root, target) {
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::ResourceBusy | io::ErrorKind::CrossesDevices
                ) => {}
            moved => return moved,
        }
    }
    for entry in fs::read_dir(root)? {
        let entry = entry?;
        if entry.file_name() != LOST_AND_FOUND && !is_discarded(&entry.path()) {
            discard(&entry.path())?;
        }
    }
    Ok(())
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
    let retired = retired(dir);
    // A crash occurred between the two renames of the swap. The old directory is moved away only
    // after the new one is complete, so the new one can be used.
    if !dir.exists() && retired.exists() {
        let next = if rebuild_dir(dir).exists() { rebuild_dir(dir) } else { retired.clone() };
        fs::rename(next, dir)?;
        sync_parent(dir)?;
    }
    discard(&rebuild_dir(dir))?;
    discard(&retired)
}

/// Returns whether the directory is missing or empty.
pub(super) fn is_absent(dir: &Path) -> io::Result<bool> {
    match fs::read_dir(dir) {
        Ok(mut entries) => Ok(entries.next().is_none()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
        Err(error) => Err(error),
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
        result => result,
    }
}

/// Moves a corrupt directory to the next `.bad.<n>` name, and discards the oldest such copies.
pub(super) fn quarantine(dir: &Path) -> io::Result<PathBuf> {
    let mut bad = quarantined_dirs(dir)?;
    let next = bad.last().map_or(1, |(number, _)| number.saturating_add(1));
    let target = sibling(dir, &format!(".bad.{next}"));
    fs::rename(dir, &target)?;
    bad.push((next, target.clone()));
    let surplus = bad.len().saturating_sub(MAX_QUARANTINED);
    for (_, path) in bad.iter().take(surplus) {
        discard(path)?;
    }
    clear_open_attempts(dir)?;
    sync_parent(dir)?;
    Ok(target)
}

fn quarantined_dirs(dir: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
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
        Err(error) => return Err(error),
    };
    if attempts >= MAX_OPEN_ATTEMPTS {
        return Ok(false);
    }
    fs::write(&file, vec![b'.'; attempts + 1])?;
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
    fn prepare_dir_migrates_layout_of_earlier_release() {
        let temp_dir = tempfile::tempdir().unwrap();
        let root = temp_dir.path().join("sled");
        assert_eq!(store_dir(&root), prepare_dir(&root).unwrap());
        // Simulate a crash during the migration, before sled's log file was moved.
        for name in ["store.moving", "lost+found", "blobs"] {
            fs::create_dir(root.join(name)).unwrap();
        }
        for name in ["db", "history", "store.moving/conf"] {
            fs::write(root.join(name), name).unwrap();
        }
        fs::write(temp_dir.path().join("sled.opening"), ".").unwrap();
        assert_eq!(store_dir(&root), root);
        for _ in 0..2 {
            let store = prepare_dir(&root).unwrap();
            assert_eq!(
                (store_dir(&root), names(&store)),
                (store, ["blobs", "conf", "db", "history"].map(str::to_owned).to_vec())
            );
            assert_eq!(names(&root), ["lost+found", "store"]);
        }
        assert_eq!(names(temp_dir.path()), ["sled", "sled.opening.0.removed"]);
    }

    #[test]
    fn claim_discards_store_of_another_node() {
        let temp_dir = tempfile::tempdir().unwrap();
        let store = prepare_dir(&temp_dir.path().join("sled")).unwrap();
        let survives_claim = |owner| {
            fs::create_dir_all(&store).unwrap();
            claim_ownership(&store, owner).unwrap();
            store.exists()
        };
        assert_eq!(["a", "a", "b", "b", "a"].map(survives_claim), [true, true, false, true, false]);
    }

    #[test]
    fn move_away_keeps_symlink_and_discards_contents() {
        let temp_dir = tempfile::tempdir().unwrap();
        let (disk, link, target) = (
            temp_dir.path().join("disk"),
            temp_dir.path().join("sled"),
            temp_dir.path().join("aside"),
        );
        fs::create_dir_all(disk.join("lost+found")).unwrap();
        std::os::unix::fs::symlink(&disk, &link).unwrap();
        fs::create_dir(prepare_dir(&link).unwrap()).unwrap();
        move_away(&link, &target).unwrap();
        assert!(link.is_symlink() && !target.exists());
        assert_eq!(names(&disk), ["lost+found", "store.0.removed"]);
        fs::remove_file(&link).unwrap();
        move_away(&disk, &target).unwrap();
        assert!(!disk.exists() && target.exists());
    }
}
