//! Checks the data directory of a stopped node, without modifying its data. Opening the on-disk
//! store would write to it, so a copy of the store is checked instead.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use quorate_core::encryption::{DecryptFailure, EncryptionError, Keys};
use quorate_core::file_io::at_path;
use quorate_core::store::disk::{DiskOptions, DiskStore, LoadResult, directory};
use quorate_core::store::snapshot::{self, SnapshotFileError};

use crate::integrity::fence::read_divergence;
use crate::log::damage::describe_loss;
use crate::log::watermark::{WATERMARK_FILE, WatermarkRecord};
use crate::log::{self, LogError};
use crate::node::identity::{Identity, IdentityError, has_interrupted_restore};
use crate::snapshot::SnapshotDir;
use crate::snapshot::failure::describe_unreadable;
use crate::types::{LogId, NodeId, describe_position as position, log_id};

/// The results of a check, as one line per finding.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Findings {
    /// Descriptions of the intact data: the node identity, snapshots, Raft log and on-disk store.
    pub intact: Vec<String>,
    /// Problems that the next start repairs automatically.
    pub repairable: Vec<String>,
    /// Problems that prevent the node from starting, or that lose acknowledged writes.
    pub errors: Vec<String>,
    /// Encrypted data that was not fully checked, because its key was not given.
    pub unchecked: Vec<String>,
}

/// A failure to run the check.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    /// A running node holds the directory's lock.
    #[error("{0} is in use by a running node: stop it first")]
    InUse(PathBuf),
    /// The directory cannot be read.
    #[error("{}: {source}", path.display())]
    Io {
        /// The affected path.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}

/// Returns whether decryption failed only because the key was not given.
fn is_key_missing(error: &EncryptionError) -> bool {
    matches!(error.failure, DecryptFailure::MissingKey(_))
}

/// Checks a data directory. Of files whose key is not in `keys`, checks only the checksums.
/// Blocking.
///
/// # Errors
/// [`VerifyError`] if the directory is in use or unreadable.
pub fn verify(data_dir: &Path, keys: &Keys) -> Result<Findings, VerifyError> {
    let _lock = lock(data_dir)?;
    let mut findings = Findings::default();
    let node = identity(data_dir, &mut findings);
    let watermark = node.and_then(|node| watermark(data_dir, node, &mut findings));
    match read_divergence(data_dir) {
        Ok(None) => {}
        Ok(Some(reason)) => {
            findings.errors.push(format!("state: this node has diverged: {reason}"))
        }
        Err(error) => findings.errors.push(format!("state: {error}")),
    }
    let newest = snapshots(&data_dir.join("snapshot"), keys, &mut findings);
    let earlier_errors = findings.errors.len();
    let last = raft_log(&data_dir.join("raft"), newest, watermark, keys, &mut findings);
    let is_log_intact = findings.errors.len() == earlier_errors;
    let applied = store(&directory::store_dir(&data_dir.join("sled")), keys, &mut findings);
    if applied > newest.max(last) {
        // With other voters, a power loss can cause this too. Only a watermark can rule out damage.
        if watermark.is_some_and(|it| it.has_peers) && is_log_intact {
            findings.repairable.push("store: ahead of the Raft log; it will be rebuilt".to_owned());
        } else {
            findings.errors.push("store: has entries that are missing from the log".to_owned());
        }
    }
    Ok(findings)
}

fn lock(data_dir: &Path) -> Result<Option<fs::File>, VerifyError> {
    let path = data_dir.join("LOCK");
    let io = |path: &Path| {
        let path = path.to_owned();
        move |source| VerifyError::Io { path, source }
    };
    fs::read_dir(data_dir).map_err(io(data_dir))?;
    let file = match fs::File::open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file.map_err(io(&path))?,
    };
    match file.try_lock_shared() {
        Ok(()) => Ok(Some(file)),
        Err(fs::TryLockError::WouldBlock) => Err(VerifyError::InUse(data_dir.to_owned())),
        Err(fs::TryLockError::Error(error)) => Err(io(&path)(error)),
    }
}

fn identity(data_dir: &Path, findings: &mut Findings) -> Option<NodeId> {
    match Identity::read(data_dir) {
        Ok(Some(identity)) => {
            let cluster = identity.cluster_id();
            let cluster = cluster.map_or("none".to_owned(), |id| format!("{id:016x}"));
            let node = identity.node_id();
            let starts = identity.starts();
            findings.intact.push(format!(
                "identity: node {node:016x} of cluster {cluster}, started {starts} times"
            ));
            return Some(node);
        }
        Ok(None) if has_interrupted_restore(data_dir) => {
            let error = IdentityError::InterruptedRestore(data_dir.to_owned());
            findings.errors.push(format!("identity: {error}"));
        }
        Ok(None) => findings.errors.push("identity: node.json is missing".to_owned()),
        Err(error) => findings.errors.push(format!("identity: {error}")),
    }
    None
}

/// Reads the log's watermark, and reports an unfinished repair.
fn watermark(data_dir: &Path, node: NodeId, findings: &mut Findings) -> Option<WatermarkRecord> {
    let record = WatermarkRecord::read(data_dir, node)
        .inspect_err(|error| findings.errors.push(format!("log watermark: {error}")))
        .ok()?;
    if record.is_none() && data_dir.join(WATERMARK_FILE).exists() {
        findings.repairable.push(
            "log watermark: corrupt or outdated, so entries that are missing from the end of the \
             log may go undetected; it will be replaced"
                .to_owned(),
        );
    }
    let record = record?;
    findings.errors.extend(record.floor.map(|floor| {
        let last = position(floor.last);
        format!("log: entries are missing, and their repair has not finished (last known: {last})")
    }));
    Some(record)
}

/// Verifies each snapshot, and returns the log ID of the newest valid one.
fn snapshots(dir: &Path, keys: &Keys, findings: &mut Findings) -> Option<LogId> {
    let files = match SnapshotDir::open_read_only(dir, Arc::new(OnceLock::new())).files() {
        Ok(files) => files,
        Err(error) => {
            findings.errors.push(format!("snapshots: {error}"));
            return None;
        }
    };
    let mut newest = None;
    for (id, path) in files {
        match snapshot::read_with_keys(&path, keys) {
            Ok((state, info)) => {
                newest = newest.max(Some(id));
                findings.intact.push(format!(
                    "snapshot {}: {}, {} configurations, {} bytes",
                    path.display(),
                    position(Some(id)),
                    state.config_count(),
                    info.bytes
                ));
            }
            Err(SnapshotFileError::Encryption(error)) if is_key_missing(&error) => {
                match snapshot::verify_checksums(&path) {
                    Ok(_) => {
                        newest = newest.max(Some(id));
                        findings.unchecked.push(format!("snapshot: checksums are valid; {error}"));
                    }
                    Err(error) => findings.errors.push(format!("snapshot: {error}")),
                }
            }
            Err(error) => {
                let error = describe_unreadable(&error).unwrap_or_else(|| error.to_string());
                findings.errors.push(format!("snapshot: {error}"));
            }
        }
    }
    newest
}

fn raft_log(
    dir: &Path,
    snapshot: Option<LogId>,
    watermark: Option<WatermarkRecord>,
    keys: &Keys,
    findings: &mut Findings,
) -> Option<LogId> {
    let verified = match log::verify_with_keys(dir, keys) {
        Err(LogError::Encryption(error)) if is_key_missing(&error) => log::verify(dir)
            .inspect(|_| findings.unchecked.push(format!("log: checksums are valid; {error}"))),
        verified => verified,
    };
    match verified {
        Ok(summary) if summary.segments == 0 => {
            findings.errors.push(format!("log: no segments in {}", dir.display()));
            None
        }
        Ok(summary) => {
            findings.intact.push(format!(
                "log: {} entries in {} segments, last entry: {}, last purged entry: {}",
                summary.entries,
                summary.segments,
                position(summary.last_log_id),
                position(summary.purged)
            ));
            let loss =
                watermark.and_then(|it| describe_loss(&it, summary.last_log_id, summary.vote));
            if let Some(loss) = loss {
                findings.errors.push(format!("log: {loss}"));
            } else if let Some((path, offset)) = &summary.torn_at {
                findings.repairable.push(format!(
                    "log: {} ends with an incomplete record at byte {offset}; an interrupted write \
                     leaves such a record, and it will be truncated",
                    path.display()
                ));
            }
            if summary.purged > snapshot {
                findings.errors.push(format!(
                    "log: starts after {}, and no valid snapshot covers the earlier entries; the \
                     node can start only if the on-disk store covers them",
                    position(summary.purged)
                ));
            }
            summary.last_log_id.max(summary.purged)
        }
        Err(LogError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
            findings.errors.push(format!("log: not found in {}", dir.display()));
            None
        }
        Err(LogError::Io { path, source, .. }) => {
            findings.errors.push(format!("log: {}: {source}", path.display()));
            None
        }
        Err(error) => {
            findings.errors.push(format!("log: {error}"));
            None
        }
    }
}

/// Checks a copy of the on-disk store, because opening it writes. A corrupt store is not an error,
/// since the node rebuilds it. Returns the last entry of a valid store.
fn store(dir: &Path, keys: &Keys, findings: &mut Findings) -> Option<LogId> {
    if !dir.exists() {
        findings.repairable.push("store: missing; it will be rebuilt".to_owned());
        return None;
    }
    match load_copy(dir, keys, findings) {
        Err(error) => findings.repairable.push(format!(
            "store: not checked, because it cannot be copied ({error}); it will be rebuilt if it \
             is corrupt"
        )),
        Ok(LoadResult::Empty) => {
            findings.repairable.push("store: empty; it will be rebuilt".to_owned())
        }
        Ok(LoadResult::Unusable { reason, .. }) => {
            findings
                .repairable
                .push(format!("store {}: {reason}; it will be rebuilt", dir.display()));
        }
        Ok(LoadResult::Undecryptable(error)) => {
            // Name the store instead of its temporary copy.
            let error = EncryptionError { path: dir.to_owned(), ..error };
            let list =
                if is_key_missing(&error) { &mut findings.unchecked } else { &mut findings.errors };
            list.push(format!("store: {error}"));
        }
        Ok(LoadResult::Valid(state)) => {
            let applied = state.header().applied.map(|(term, index)| log_id(term, index));
            let text = format!(
                "store: {}, {} configurations, revision {}",
                position(applied),
                state.config_count(),
                state.header().revision.0
            );
            findings.intact.push(text);
            return applied;
        }
    }
    None
}

/// Loads a temporary copy of the store, because loading changes sled's files. Blocking.
pub(crate) fn load_copy(
    dir: &Path,
    keys: &Keys,
    findings: &mut Findings,
) -> io::Result<LoadResult> {
    // Copy the store next to the original. If that volume is full or read-only, use the system's
    // temporary directory.
    let temp_name = format!("quorate-{}.checking", std::process::id());
    let copy_dir = dir.with_extension("checking");
    let loaded = load_copy_at(&copy_dir, dir, keys, findings);
    loaded.or_else(|_| load_copy_at(&std::env::temp_dir().join(temp_name), dir, keys, findings))
}

fn load_copy_at(
    copy_dir: &Path,
    dir: &Path,
    keys: &Keys,
    findings: &mut Findings,
) -> io::Result<LoadResult> {
    let options = DiskOptions { keys: keys.clone(), ..DiskOptions::default() };
    // An interrupted check leaves its copy behind.
    drop(fs::remove_dir_all(copy_dir));
    let loaded = copy(dir, copy_dir).map(|()| DiskStore::load(copy_dir, &options));
    if copy_dir.exists()
        && let Err(error) = fs::remove_dir_all(copy_dir)
    {
        findings.repairable.push(format!(
            "store: cannot delete the temporary copy {}: {error}",
            copy_dir.display()
        ));
    }
    loaded
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let entries = fs::read_dir(from).map_err(at_path(from))?;
    fs::create_dir_all(to)?;
    for entry in entries {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target).map_err(at_path(&entry.path()))?;
        }
    }
    Ok(())
}
