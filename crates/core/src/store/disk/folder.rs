//! Management of the sled directory: swapping in a rebuild, moving corrupt copies aside, syncing,
//! and crash cleanup.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::crash;
use crate::files::{LOST_AND_FOUND, patiently};
use crate::removal::{discard, is_discarded};

/// Number of corrupt directories kept for diagnosis.
const KEPT_BAD: usize = 2;
/// Number of incomplete open attempts after which the directory is considered unusable.
const MAX_DEATHS: usize = 3;

/// Bytes freed per step, so that other disk I/O is not stalled.
pub(super) const FREED_BYTES: u64 = 32 * 1024 * 1024;

/// Returns the sibling path formed by appending `suffix` to `dir`.
pub(super) fn sibling(dir: &Path, suffix: &str) -> PathBuf {
    let mut name = dir.file_name().unwrap_or_default().to_os_string();
    name.push(suffix);
    dir.with_file_name(name)
}

/// Name of the store's subdirectory within its parent.
const STORE: &str = "store";
/// Staging directory for migrating the files that earlier releases wrote directly into the parent.
const MOVING: &str = "store.moving";
/// Name of sled's log file. Its presence identifies a store.
const LOG: &str = "db";

/// Returns the store's directory. The parent may be a mount point or a symlink, so the store uses a
/// subdirectory that can be renamed within it.
pub(super) fn place(folder: &Path) -> PathBuf {
    let (store, log) = (folder.join(STORE), folder.join(LOG));
    if log.exists() { folder.to_path_buf() } else { store }
}

/// Creates the parent directory, and moves an earlier release's files into the store's
/// subdirectory.
pub(super) fn settle(folder: &Path) -> io::Result<PathBuf> {
    fs::create_dir_all(folder)?;
    for beside in [fresh(folder), retired(folder), deaths_file(folder)] {
        discard(&beside)?;
    }
    let (store, moving, log) = (folder.join(STORE), folder.join(MOVING), folder.join(LOG));
    if log.exists() {
        fs::create_dir_all(&moving)?;
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            let name = path.file_name().unwrap_or_default();
            let is_ours = name.as_encoded_bytes().starts_with(STORE.as_bytes());
            if !is_ours && name != LOST_AND_FOUND && path != log {
                fs::rename(&path, moving.join(name))?;
            }
        }
        // Move the log last: until it is moved, a restart repeats the migration.
        fs::rename(&log, moving.join(LOG))?;
    }
    if moving.exists() {
        discard(&store)?;
        fs::rename(&moving, &store)?;
    }
    Ok(store)
}

/// Records the store's owner. Discards a store that has another owner, because it could be mistaken
/// for this node's state. Earlier releases record no owner.
pub(super) fn claim(dir: &Path, owner: &str) -> io::Result<()> {
    let note = sibling(dir, ".owner");
    let said = match fs::read_to_string(&note) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        said => Some(said?),
    };
    if said.as_deref() == Some(owner) {
        return Ok(());
    }
    if said.is_some() {
        discard(dir)?;
    }
    fs::write(&note, owner)
}

/// Moves the parent directory to `target`. For a symlink or a mount point, discards the contents
/// instead, since they can be rebuilt.
pub(super) fn move_away(folder: &Path, target: &Path) -> io::Result<()> {
    if !folder.is_symlink() {
        match fs::rename(folder, target) {
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::ResourceBusy | io::ErrorKind::CrossesDevices
                ) => {}
            moved => return moved,
        }
    }
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_name() != LOST_AND_FOUND && !is_discarded(&entry.path()) {
            discard(&entry.path())?;
        }
    }
    Ok(())
}

/// Returns the directory that a rebuild writes to.
pub(super) fn fresh(dir: &Path) -> PathBuf {
    sibling(dir, ".new")
}

fn retired(dir: &Path) -> PathBuf {
    sibling(dir, ".old")
}

/// Replaces `dir` with the complete and synced [`fresh`] directory.
pub(super) fn swap_in(dir: &Path) -> io::Result<()> {
    remove(&retired(dir))?;
    if dir.exists() {
        fs::rename(dir, retired(dir))?;
    }
    crash::point("store-rebuild-old-moved");
    fs::rename(fresh(dir), dir)?;
    crash::point("store-rebuild-named");
    sync_parent(dir)?;
    remove(&retired(dir))
}

/// Completes a swap that a crash interrupted, and discards any unfinished rebuild.
pub(super) fn finish_swap(dir: &Path) -> io::Result<()> {
    let retired = retired(dir);
    // The old directory is moved away only after the new one is complete.
    if !dir.exists() && retired.exists() {
        let next = if fresh(dir).exists() { fresh(dir) } else { retired.clone() };
        fs::rename(next, dir)?;
        sync_parent(dir)?;
    }
    discard(&fresh(dir))?;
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

/// Removes a directory, truncating sled's log by [`FREED_BYTES`] at a time with a pause, because a
/// disk may block while it discards freed blocks. History files may still have readers, so they are
/// only unlinked.
pub(super) fn remove_slowly(dir: &Path, pause: Duration) -> io::Result<()> {
    if let Ok(log) = File::options().write(true).open(dir.join("db")) {
        let mut left = log.metadata()?.len();
        while left > FREED_BYTES {
            left -= FREED_BYTES;
            log.set_len(left)?;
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
pub(super) fn set_aside(dir: &Path) -> io::Result<PathBuf> {
    let mut bad = bad_copies(dir)?;
    let next = bad.last().map_or(1, |(number, _)| number.saturating_add(1));
    let target = sibling(dir, &format!(".bad.{next}"));
    fs::rename(dir, &target)?;
    bad.push((next, target.clone()));
    let surplus = bad.len().saturating_sub(KEPT_BAD);
    for (_, path) in bad.iter().take(surplus) {
        discard(path)?;
    }
    clear_deaths(dir)?;
    sync_parent(dir)?;
    Ok(target)
}

fn bad_copies(dir: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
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

/// Syncs a directory and all its contents, recursively.
pub(super) fn sync_tree(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            sync_tree(&path)?;
        } else {
            match patiently(|| File::open(&path)) {
                Ok(file) => file.sync_all()?,
                // sled can delete its old snapshots at any time.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
    }
    sync_dir(dir)
}

/// Makes the creations, renames and removals in a directory durable.
pub(in crate::store) fn sync_dir(dir: &Path) -> io::Result<()> {
    patiently(|| File::open(dir))?.sync_all()
}

/// Syncs the directory that contains `path`.
pub(in crate::store) fn sync_parent(path: &Path) -> io::Result<()> {
    sync_dir(parent(path))
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn deaths_file(dir: &Path) -> PathBuf {
    sibling(dir, ".opening")
}

/// Records the start of an open attempt. Returns false if too many earlier attempts never finished.
/// A corrupt directory can make sled exhaust memory or loop forever, and neither can be caught.
pub(super) fn begin_opening(dir: &Path) -> io::Result<bool> {
    let file = deaths_file(dir);
    let deaths = match fs::read(&file) {
        Ok(marks) => marks.len(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
        Err(error) => return Err(error),
    };
    if deaths >= MAX_DEATHS {
        return Ok(false);
    }
    fs::write(&file, vec![b'.'; deaths + 1])?;
    Ok(true)
}

/// Records that the open attempt finished, successfully or not.
pub(super) fn clear_deaths(dir: &Path) -> io::Result<()> {
    remove_file(&deaths_file(dir))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::removal::tests::names;

    #[test]
    fn what_an_earlier_release_left_in_the_folder_itself_is_moved() {
        let home = tempfile::tempdir().unwrap();
        let folder = home.path().join("sled");
        assert_eq!(place(&folder), settle(&folder).unwrap());
        // Simulate a crash during the migration, before the log was moved.
        for name in ["store.moving", "lost+found", "blobs"] {
            fs::create_dir(folder.join(name)).unwrap();
        }
        for name in ["db", "history", "store.moving/conf"] {
            fs::write(folder.join(name), name).unwrap();
        }
        fs::write(home.path().join("sled.opening"), ".").unwrap();
        assert_eq!(place(&folder), folder);
        for _ in 0..2 {
            let store = settle(&folder).unwrap();
            assert_eq!(
                (place(&folder), names(&store)),
                (store, ["blobs", "conf", "db", "history"].map(str::to_owned).to_vec())
            );
            assert_eq!(names(&folder), ["lost+found", "store"]);
        }
        assert_eq!(names(home.path()), ["sled", "sled.opening.0.removed"]);
    }

    #[test]
    fn the_store_of_another_node_is_given_up() {
        let home = tempfile::tempdir().unwrap();
        let store = settle(&home.path().join("sled")).unwrap();
        let is_there = |owner| {
            fs::create_dir_all(&store).unwrap();
            claim(&store, owner).unwrap();
            store.exists()
        };
        assert_eq!(["a", "a", "b", "b", "a"].map(is_there), [true, true, false, true, false]);
    }

    #[test]
    fn a_link_to_another_disk_stays_when_the_data_are_given_up() {
        let home = tempfile::tempdir().unwrap();
        let (disk, link, target) =
            (home.path().join("disk"), home.path().join("sled"), home.path().join("aside"));
        fs::create_dir_all(disk.join("lost+found")).unwrap();
        std::os::unix::fs::symlink(&disk, &link).unwrap();
        fs::create_dir(settle(&link).unwrap()).unwrap();
        move_away(&link, &target).unwrap();
        assert!(link.is_symlink() && !target.exists());
        assert_eq!(names(&disk), ["lost+found", "store.0.removed"]);
        fs::remove_file(&link).unwrap();
        move_away(&disk, &target).unwrap();
        assert!(!disk.exists() && target.exists());
    }
}
