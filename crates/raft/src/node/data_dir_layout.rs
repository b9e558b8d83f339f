//! Lists the files and subdirectories that a node owns in its data directory, and moves them aside
//! when the node joins another cluster. Anything else belongs to the operator and is never moved.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use quorate_core::file_io::LOST_AND_FOUND;
use quorate_core::file_io::slow_delete::is_discarded;
use quorate_core::store::snapshot::is_part_name;
use rustix::fs::{Access, access};

use crate::log::watermark::WATERMARK_FILE;

/// Name prefix of the subdirectory that keeps a node's old data after it joins another cluster. The
/// former node ID follows it.
pub(crate) const SET_ASIDE_PREFIX: &str = "given-up.";
/// The file that marks a node's data as diverged. It contains the reason.
pub(crate) const DIVERGED_FILE: &str = "diverged";
/// The file that exists from the start of an empty node until it has caught up for the first time.
pub(crate) const CATCH_UP_MARKER: &str = "catching-up";
/// The store's directory. Its content can be rebuilt from the snapshots and the log.
const STORE: &str = "sled";
/// The directory with the audit log's config changes.
const AUDIT_CHANGES: &str = "audit/changes";
/// The file with the token signing secret that a node without a cluster secret generates.
const SECRET: &str = "secret";
/// The files and subdirectories that hold a cluster's data, and are moved aside when the node joins
/// another cluster.
const CLUSTER_DATA: [&str; 12] = [
    "raft",
    "snapshot",
    STORE,
    "audit",
    "instances.known",
    "instances.tmp",
    "timeline.jsonl",
    "timeline.tmp",
    "usage.json",
    "usage.tmp",
    WATERMARK_FILE,
    DIVERGED_FILE,
];
/// The files and subdirectories that are not moved aside, because every start reuses, replaces or
/// removes them.
const PROCESS_FILES: [&str; 10] = [
    "node.json",
    "node.tmp",
    "LOCK",
    "ports.json",
    "ports.tmp",
    "operator.key",
    "auth-setting",
    "auth-setting.tmp",
    "backup",
    CATCH_UP_MARKER,
];

/// The origin of a node's secret, which determines whether the file `secret` is moved aside with
/// the cluster's data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SecretSource {
    /// The node generates the file `secret`, which is moved aside.
    Generated,
    /// The operator provides the secret. A file named `secret` may be the operator's, and stays.
    Configured,
}

/// Returns whether a file or subdirectory with this name in the data directory belongs to the node.
#[must_use]
pub fn is_node_entry(name: &OsStr) -> bool {
    let mut names = CLUSTER_DATA.iter().chain(&PROCESS_FILES).chain(&[SECRET]);
    names.any(|own| name == *own) || is_set_aside_dir(name)
}

fn is_set_aside_dir(name: &OsStr) -> bool {
    name.as_encoded_bytes().starts_with(SET_ASIDE_PREFIX.as_bytes())
}

/// A failure to move one file or subdirectory of the data directory aside.
#[derive(Debug)]
pub(crate) struct MoveError {
    pub(crate) path: PathBuf,
    pub(crate) source: io::Error,
}

/// Checks that [`set_aside`] can write to each directory that it has to move or empty.
pub(crate) fn check_movable(data_dir: &Path) -> Result<(), MoveError> {
    let mut dirs = CLUSTER_DATA.iter().map(|name| data_dir.join(name)).filter(|path| path.is_dir());
    dirs.try_for_each(|path| {
        access(&path, Access::WRITE_OK).map_err(|errno| MoveError { path, source: errno.into() })
    })
}

/// Moves the cluster's data into `aside`, a subdirectory of `data_dir`. After a crash, calling it
/// again completes the move. The caller syncs both directories.
pub(crate) fn set_aside(
    data_dir: &Path,
    aside: &Path,
    secret: SecretSource,
) -> Result<(), MoveError> {
    fs::create_dir_all(aside).map_err(|source| MoveError { path: aside.to_owned(), source })?;
    let secret = (secret == SecretSource::Generated).then_some(SECRET);
    for name in CLUSTER_DATA.into_iter().chain(secret) {
        let path = data_dir.join(name);
        let moved = match path.try_exists() {
            Ok(true) => move_entry(&path, aside, name),
            absent_or_error => absent_or_error.map(drop),
        };
        moved.map_err(|source| MoveError { path, source })?;
    }
    Ok(())
}

/// Moves one entry of the data directory into `aside`. If the entry is a mount point or a symlink
/// to a directory, only its contents move, so that the node keeps using that disk.
fn move_entry(path: &Path, aside: &Path, name: &str) -> io::Result<()> {
    use io::ErrorKind::{CrossesDevices, ResourceBusy};
    // A symlink in `aside` means that an earlier attempt found a mount point here and was
    // interrupted.
    if path.is_dir() && (path.is_symlink() || aside.join(name).is_symlink()) {
        return move_contents(path, aside, name);
    }
    match fs::rename(path, aside.join(name)) {
        Err(error) if matches!(error.kind(), ResourceBusy | CrossesDevices) => {
            move_contents(path, aside, name)
        }
        moved => moved,
    }
}

/// Returns whether a node writes a file with this name in `raft/`, `snapshot/` or `audit/`.
fn is_data_file(name: &OsStr) -> bool {
    let Some((stem, extension)) = name.to_str().and_then(|name| name.rsplit_once('.')) else {
        return name == "LOCK";
    };
    let numbers = stem.strip_prefix("incoming").unwrap_or(stem);
    let is_numbered = numbers.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-');
    is_numbered && matches!(extension, "seg" | "snap" | "part" | "tmp" | "jsonl")
        || is_part_name(name)
}

/// Returns the node's files in `raft/`, `snapshot/` or `audit/`, and the directory `audit/changes/`.
pub(crate) fn data_files(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(dir)?.collect::<io::Result<Vec<_>>>()?;
    let is_own = |path: &PathBuf| {
        path.file_name().is_some_and(is_data_file) || path.ends_with(AUDIT_CHANGES)
    };
    Ok(entries.iter().map(fs::DirEntry::path).filter(is_own).collect())
}

/// Returns the entries of `sled/`, which has no files of the operator.
fn store_entries(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut entries = fs::read_dir(dir)?.collect::<io::Result<Vec<_>>>()?;
    entries.retain(|it| it.file_name() != LOST_AND_FOUND && !is_set_aside_dir(&it.file_name()));
    Ok(entries.iter().map(fs::DirEntry::path).filter(|path| !is_discarded(path)).collect())
}

/// Moves the node's files in `dir` into a subdirectory of `dir`. Staying on the same file system
/// avoids a copy, which would need free space. A symlink in `aside` points to the subdirectory, so
/// that `aside` is still a complete data directory.
fn move_contents(dir: &Path, aside: &Path, name: &str) -> io::Result<()> {
    let aside_name = aside.file_name().ok_or(io::ErrorKind::InvalidInput)?;
    let target = dir.join(aside_name);
    fs::create_dir_all(&target)?;
    for path in if name == STORE { store_entries(dir)? } else { data_files(dir)? } {
        fs::rename(&path, target.join(path.file_name().unwrap_or_default()))?;
    }
    File::open(&target)?.sync_all()?;
    File::open(dir)?.sync_all()?;
    let link = aside.join(name);
    if !link.is_symlink() {
        std::os::unix::fs::symlink(Path::new("..").join(name).join(aside_name), link)?;
    }
    tracing::info!(dir = %target.display(), "moved data aside on its own volume; delete this directory separately");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn set_aside_resumes_on_mount_point_and_leaves_operator_files() {
        let temp_dir = tempfile::tempdir().unwrap();
        let audit = temp_dir.path().join("audit");
        let aside = temp_dir.path().join("given-up.1");
        fs::create_dir_all(audit.join("given-up.1")).unwrap();
        fs::create_dir(&aside).unwrap();
        std::os::unix::fs::symlink("../audit/given-up.1", aside.join("audit")).unwrap();
        let part = "0123456789abcdef0123456789abcdef.part";
        let own = [
            "0001.jsonl",
            "0001.seg",
            "01-02.snap",
            part,
            "incoming.part",
            "incoming-1.tmp",
            "LOCK",
        ];
        let foreign = ["server.log", "face.part", "archive.jsonl", "cluster-secret"];
        for name in own.iter().chain(&foreign) {
            fs::write(audit.join(name), "").unwrap();
        }
        fs::create_dir(temp_dir.path().join(AUDIT_CHANGES)).unwrap();
        set_aside(temp_dir.path(), &aside, SecretSource::Generated).unwrap();
        assert!(aside.join(AUDIT_CHANGES).is_dir());
        assert!(own.iter().all(|name| aside.join("audit").join(name).exists()));
        assert!(foreign.iter().all(|name| audit.join(name).exists()));
    }

    #[test]
    fn set_aside_keeps_stores_on_linked_disk() {
        let temp_dir = tempfile::tempdir().unwrap();
        let data = temp_dir.path().join("data");
        let disk = temp_dir.path().join("disk");
        fs::create_dir(&data).unwrap();
        for name in ["store", "store.bad.1", LOST_AND_FOUND] {
            fs::create_dir_all(disk.join(name)).unwrap();
        }
        std::os::unix::fs::symlink(&disk, data.join(STORE)).unwrap();
        let aside = data.join("given-up.1");
        for _ in 0..2 {
            set_aside(&data, &aside, SecretSource::Generated).unwrap();
        }
        assert!(aside.join("sled/store").exists() && aside.join("sled/store.bad.1").exists());
        assert!(data.join("sled").join(LOST_AND_FOUND).exists() && !disk.join("store").exists());
    }

    #[test]
    fn set_aside_moves_secret_only_when_generated() {
        for (source, stays) in [(SecretSource::Generated, false), (SecretSource::Configured, true)]
        {
            let temp_dir = tempfile::tempdir().unwrap();
            let aside = temp_dir.path().join("given-up.1");
            fs::write(temp_dir.path().join(SECRET), "secret").unwrap();
            set_aside(temp_dir.path(), &aside, source).unwrap();
            let found = (temp_dir.path().join(SECRET).exists(), aside.join(SECRET).exists());
            assert_eq!(found, (stays, !stays), "{source:?}");
        }
    }

    #[test]
    fn set_aside_keeps_linked_directory_when_repeated() {
        let temp_dir = tempfile::tempdir().unwrap();
        let data = temp_dir.path().join("data");
        let disk = temp_dir.path().join("disk");
        fs::create_dir(&data).unwrap();
        fs::create_dir_all(disk.join(LOST_AND_FOUND)).unwrap();
        std::os::unix::fs::symlink("../disk", data.join("raft")).unwrap();
        for node in ["given-up.1", "given-up.2"] {
            fs::write(disk.join("1.seg"), node).unwrap();
            // The second call simulates a restart after a crash, which repeats the move.
            for _ in 0..2 {
                set_aside(&data, &data.join(node), SecretSource::Generated).unwrap();
            }
        }
        assert!(data.join("raft").join(LOST_AND_FOUND).exists() && !disk.join("1.seg").exists());
        for node in ["given-up.1", "given-up.2"] {
            assert_eq!(fs::read_to_string(data.join(node).join("raft/1.seg")).unwrap(), node);
        }
    }
}
