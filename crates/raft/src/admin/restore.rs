//! Restores a backup as a single-node cluster. The cluster ID and node ID are always new, so that
//! the result is never mistaken for the original cluster. The revision is raised
//! ([`RevisionBump`]), because the original cluster may have issued higher ones as fencing tokens
//! after the backup.
//!
//! The restore writes directly into the data directory instead of preparing another directory and
//! renaming it. The data directory may be a mount point, which cannot be renamed or replaced, and
//! its parent may be read-only or on another file system. The identity (`node.json`) is written
//! last. Until it exists, no node starts in the directory, and another restore starts over.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use openraft::storage::RaftLogStorage;
use openraft::vote::RaftLeaderId;
use quorate_core::command::{Command, Proposal, ProposalId};
use quorate_core::encryption::{KeyFingerprint, Keys};
use quorate_core::failpoint;
use quorate_core::file_io::{LOST_AND_FOUND, is_empty_dir};
use quorate_core::model::kv::Precondition;
use quorate_core::store::snapshot::{self, SnapshotFileError};
use quorate_core::store::{State, Store, activate_key};
use quorate_core::time::Timestamp;

use crate::blocking::spawn_blocking;
use crate::host::Host;
use crate::log::{LogOptions, LogStore};
use crate::membership::format;
use crate::node::data_dir_layout::data_files;
use crate::node::identity::{Identity, RESTORE_MARKER, has_interrupted_restore};
use crate::node::recovery;
use crate::node::start_error::{StartError, io_error};
use crate::node::state_machine::position;
use crate::snapshot::file_name;
use crate::types::{LogId, Member, Membership, StoredMembership, Vote, log_id, revision_of};

/// Highest revision at which a restored cluster may start. It leaves room for 10^15 writes before
/// the revision reaches 2^53, above which many JSON parsers round integers.
const MAX_RAISED_REVISION: u64 = 8_000_000_000_000_000;
/// 2025-01-01 in microseconds since 1970. A clock that shows an earlier time has not been set.
const MIN_CLOCK_MICROS: u64 = 1_735_689_600_000_000;
/// The amount added to the backup's revision if the wall clock is unusable. etcd's recovery guide
/// suggests this amount.
const FALLBACK_BUMP: u64 = 1_000_000_000;

/// The method by which a restore raises the revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RevisionBump {
    /// Raises the revision to this time, in microseconds since 1970. A cluster commits fewer than a
    /// million entries per second, so the result exceeds every revision issued so far, even by
    /// another cluster that was restored from the same backup. Adding a fixed amount would repeat
    /// that cluster's revisions.
    ToTime(SystemTime),
    /// Adds this amount to the backup's revision, as etcd's `--bump-revision` does.
    By(u64),
}

impl RevisionBump {
    /// Returns the amount to add to a backup's revision, or `None` if the time is implausible or not
    /// above the revision.
    fn amount(self, revision: u64) -> Option<u64> {
        match self {
            Self::By(amount) => Some(amount),
            Self::ToTime(time) => {
                let micros = time.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_micros();
                let micros = u64::try_from(micros).ok()?;
                let usable = MIN_CLOCK_MICROS.max(revision.saturating_add(1))..=MAX_RAISED_REVISION;
                usable.contains(&micros).then(|| micros - revision)
            }
        }
    }
}

/// The options for creating a cluster from a backup or a surviving node.
#[derive(Debug, Clone)]
pub struct RestoreOptions {
    /// The method by which the revision is raised.
    pub bump: RevisionBump,
    /// The keys with which the data is read and written. If the data has no active key, their write
    /// key becomes the active one, as in any new cluster that has a key file.
    pub keys: Keys,
    /// Returns a command that the new cluster must have applied before it serves any request.
    pub first_command: fn(&State) -> io::Result<Option<Command>>,
}

/// The result of a restore.
#[derive(Debug, Clone)]
pub struct Restored {
    /// The ID of the new cluster.
    pub cluster_id: u64,
    /// The ID of its only node.
    pub node_id: u64,
    /// Revision of the last write in the backup.
    pub revision: u64,
    /// Revision at which the new cluster starts.
    pub raised_revision: u64,
    /// Whether a fixed amount was added because the time of [`RevisionBump::ToTime`] was unusable.
    pub is_clock_unusable: bool,
    /// The state that the original cluster had at `revision`.
    pub state: State,
    /// The members that the original cluster had.
    pub former_members: Vec<Member>,
    /// The active encryption key of the new cluster.
    pub active_key: Option<KeyFingerprint>,
}

/// A failed restore. The data directory keeps its previous content.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The backup cannot be read or is corrupt.
    #[error(transparent)]
    Backup(#[from] SnapshotFileError),
    /// The data directory is not empty.
    #[error("{} is not empty (it contains {found:?}): restore into an empty data directory",
        data_dir.display())]
    NotEmpty {
        /// The data directory.
        data_dir: PathBuf,
        /// The name of one file or subdirectory that was found in it.
        found: OsString,
    },
    /// The backup was taken before its node had applied any log entry.
    #[error("the backup is empty: its node had not applied any log entry")]
    EmptyBackup,
    /// The directory to recover has no readable state.
    #[error("{} has no readable data of a cluster: use another node's data directory, or restore a \
             backup", .0.display())]
    NoData(PathBuf),
    /// The directory to recover has data, but all of it is damaged.
    #[error("{} has no readable data of a cluster ({}): use another node's data directory, or \
             restore a backup", dir.display(), damage.join("; "))]
    AllDamaged {
        /// The data directory.
        dir: PathBuf,
        /// A description of each damaged or missing file.
        damage: Vec<String>,
    },
    /// The raised revision would be too high.
    #[error(
        "cannot raise revision {revision} by {amount}: the limit is {MAX_RAISED_REVISION}, so that \
         JSON clients read revisions exactly; use a smaller --bump-revision"
    )]
    RevisionTooHigh {
        /// The backup's revision.
        revision: u64,
        /// The amount to add.
        amount: u64,
    },
    /// The data directory cannot be created, locked or written.
    #[error(transparent)]
    Directory(#[from] StartError),
}

/// Reads and verifies a complete backup. Blocking.
///
/// # Errors
/// [`RestoreError::Backup`] if the file is unreadable, corrupt or cannot be decrypted.
pub fn read(backup: &Path, keys: &Keys) -> Result<State, RestoreError> {
    Ok(snapshot::read_with_keys(backup, keys)?.0)
}

/// Names that a data directory may contain and still count as empty: the file system's
/// `lost+found`, and the lock file of an earlier node or restore.
const IGNORED_ENTRIES: [&str; 2] = [LOST_AND_FOUND, "LOCK"];
/// The subdirectories that a restore creates before it writes `node.json`.
pub(super) const RESTORED_DIRS: [&str; 2] = ["raft", "snapshot"];

/// Creates a data directory from a backup. A node can start on it only if the restore completed.
///
/// # Errors
/// [`RestoreError`] if the backup is invalid, or the directory is not empty or cannot be written.
pub async fn restore(
    backup: &Path,
    data_dir: &Path,
    options: &RestoreOptions,
) -> Result<Restored, RestoreError> {
    check_empty(data_dir)?;
    let plan = RestorePlan::new(read(backup, &options.keys)?, options)?;
    let is_new = !data_dir.exists();
    let _lock = recovery::lock(data_dir)?;
    // Check again under the lock, because a node may have used the directory while the backup was
    // being read.
    check_empty(data_dir)?;
    let restored = plan.write(data_dir).await;
    if restored.is_err() && has_interrupted_restore(data_dir) {
        // If the cleanup fails, the restore marker file remains, so the leftovers are still
        // recognized as an interrupted restore.
        let cleared = clear(data_dir);
        drop(cleared.and_then(|()| if is_new { fs::remove_dir_all(data_dir) } else { Ok(()) }));
    } else if is_new {
        sync_parent(data_dir).map_err(io_error("sync the parent of the data directory"))?;
    }
    restored
}

/// A validated restore that has not written anything yet.
pub(super) struct RestorePlan<'a> {
    original: State,
    /// The state with which the new cluster starts.
    initial: State,
    /// The position after which the new log starts.
    last: LogId,
    is_clock_unusable: bool,
    former_members: Vec<Member>,
    keys: &'a Keys,
}

impl<'a> RestorePlan<'a> {
    pub(super) fn new(original: State, options: &'a RestoreOptions) -> Result<Self, RestoreError> {
        let header = original.header();
        let (term, index) = header.applied.ok_or(RestoreError::EmptyBackup)?;
        let revision = header.revision.0;
        let requested = options.bump.amount(revision);
        let amount = requested.unwrap_or(FALLBACK_BUMP);
        if amount > MAX_RAISED_REVISION.saturating_sub(revision) {
            return Err(RestoreError::RevisionTooHigh { revision, amount });
        }
        // Revisions are derived from log indexes, so raising the revision means starting the new log
        // `amount` entries later.
        let last = log_id(term, index + amount);
        let mut initial = original.clone();
        let command = (options.first_command)(&original).map_err(io_error("prepare the state"))?;
        let first_key = options.keys.write_key().filter(|_| original.active_key().is_none());
        let activation = first_key.map(|key| activate_key(&key, Precondition::Any));
        for command in command.into_iter().chain(activation) {
            let time = Timestamp { wall: header.time, monotonic: header.monotonic };
            let proposal = Proposal { id: ProposalId::default(), time, command };
            initial.apply(revision_of(last.index), &proposal);
        }
        let (_, members) = position(&original).map_err(io_error("read the membership"))?;
        let former_members = members.membership().nodes().map(|(_, it)| it.clone()).collect();
        let is_clock_unusable = requested.is_none();
        Ok(Self { original, initial, last, is_clock_unusable, former_members, keys: &options.keys })
    }

    /// Writes the new cluster into a locked directory.
    pub(super) async fn write(self, data_dir: &Path) -> Result<Restored, RestoreError> {
        let active_key = self.initial.active_key();
        let (node_id, cluster_id) = build(self.initial, self.last, data_dir, self.keys).await?;
        Ok(Restored {
            cluster_id,
            node_id,
            revision: self.original.header().revision.0,
            raised_revision: revision_of(self.last.index).0,
            is_clock_unusable: self.is_clock_unusable,
            state: self.original,
            former_members: self.former_members,
            active_key,
        })
    }
}

/// Rejects a directory that contains anything not known to be disposable.
fn check_empty(data_dir: &Path) -> Result<(), RestoreError> {
    let entries = match fs::read_dir(data_dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(source) => {
            return Err(io_error("read the data directory")(source).into());
        }
    };
    let mut disposable = IGNORED_ENTRIES.to_vec();
    if has_interrupted_restore(data_dir) {
        disposable.extend(RESTORED_DIRS.iter().chain([&RESTORE_MARKER]));
    }
    for entry in entries {
        let entry = entry.map_err(io_error("read the data directory"))?;
        let found = entry.file_name();
        // Accept an empty `sled/`, which may be the mount point of a separate volume.
        let is_empty_store = || found == "sled" && is_empty_dir(&entry.path()).unwrap_or(false);
        if !disposable.iter().any(|name| found == **name) && !is_empty_store() {
            return Err(RestoreError::NotEmpty { data_dir: data_dir.to_owned(), found });
        }
    }
    Ok(())
}

/// Deletes the files of an incomplete restore, and then the file that marks it as in progress.
fn clear(data_dir: &Path) -> io::Result<()> {
    for dir in RESTORED_DIRS.iter().map(|name| data_dir.join(name)).filter(|dir| dir.exists()) {
        fs::remove_dir_all(dir)?;
    }
    fs::remove_file(data_dir.join(RESTORE_MARKER))
}

/// Deletes only the files that a restore writes. In a recovery, the directories can be mount points
/// that also hold the old data.
fn remove_restored_files(data_dir: &Path) -> io::Result<()> {
    let mut dirs = RESTORED_DIRS.iter().map(|name| data_dir.join(name)).filter(|dir| dir.exists());
    dirs.try_for_each(|dir| data_files(&dir)?.iter().try_for_each(fs::remove_file))
}

/// Writes the state as a snapshot at position `last`, with an empty log and a new identity. Returns
/// the node ID and the cluster ID.
async fn build(
    state: State,
    last: LogId,
    dir: &Path,
    keys: &Keys,
) -> Result<(u64, u64), RestoreError> {
    Identity::begin_restoring(dir).map_err(StartError::Identity)?;
    failpoint::point("restore-begun");
    remove_restored_files(dir).map_err(io_error("delete the files of an interrupted restore"))?;
    // Never use the ID 0, which means "none" in JSON and in the peer protocol.
    let random_id =
        || Host::default().random().map(|id| id.max(1)).map_err(io_error("generate a random ID"));
    let node_id = random_id()?;
    let cluster_id = random_id()?;
    // Leave the member's addresses empty. The node gets them from its settings at startup.
    let nodes = BTreeMap::from([(node_id, Member::default())]);
    let membership = Membership::new(vec![BTreeSet::from([node_id])], nodes)
        .map_err(|error| io_error("create the single-node membership")(io::Error::other(error)))?;
    let stored = StoredMembership::new(Some(last), membership);
    let store = Store::new(state.with_membership(format::encode_stored(&stored).into()));
    store.apply().set_applied(last.leader_id.term, last.index, revision_of(last.index));
    let state = store.snapshot();

    let snapshots = dir.join("snapshot");
    fs::create_dir_all(&snapshots).map_err(io_error("create the snapshot directory"))?;
    let path = snapshots.join(file_name(&last));
    let tmp = path.with_extension("tmp");
    snapshot::write_with_keys(&state, cluster_id, &tmp, keys, |_| Ok(()))?;
    snapshot::finish_rename(&tmp, &path)?;

    let keys = keys.with_write_key(state.active_key());
    let options = LogOptions { keys, ..LogOptions::default() };
    let (mut log, handle) = LogStore::open(&dir.join("raft"), options).map_err(StartError::Log)?;
    let vote =
        Vote { leader_id: RaftLeaderId::new(last.leader_id.term, node_id), committed: false };
    log.save_vote(&vote).await.map_err(io_error("write the vote"))?;
    log.purge(last).await.map_err(io_error("initialize the Raft log"))?;
    drop(log);
    spawn_blocking(move || handle.shutdown())
        .await
        .map_err(|error| io_error("close the Raft log")(io::Error::other(error)))?;
    // Make all other directory entries durable before writing the identity, because a node can
    // start here as soon as the identity exists.
    sync(dir).map_err(io_error("sync the data directory"))?;
    failpoint::point("restore-built");
    Identity::end_restoring(dir, node_id, cluster_id).map_err(StartError::Identity)?;
    failpoint::point("restore-ended");
    Ok((node_id, cluster_id))
}

fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    sync(parent.unwrap_or(Path::new(".")))
}

fn sync(dir: &Path) -> io::Result<()> {
    fs::File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::time::Duration;

    use quorate_core::time::Revision;

    use super::*;
    use crate::node::identity::IdentityError;

    fn backup(temp_dir: &Path) -> PathBuf {
        let store = Store::default();
        store.apply().set_applied(3, 7, Revision(8));
        let path = temp_dir.join("backup");
        snapshot::write(&store.snapshot(), 1, &path, |_| Ok(())).unwrap();
        path
    }

    fn options(bump: RevisionBump) -> RestoreOptions {
        RestoreOptions { bump, keys: Keys::default(), first_command: |_| Ok(None) }
    }

    fn names(dir: &Path) -> BTreeSet<OsString> {
        fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name()).collect()
    }

    #[tokio::test]
    async fn restore_requires_directory_without_data() {
        let temp_dir = tempfile::tempdir().unwrap();
        let backup = backup(temp_dir.path());
        for (number, (existing, is_accepted)) in [
            (&[][..], true),
            (&["lost+found/", "LOCK"], true),
            (&["restoring", "raft/", "snapshot/"], true),
            (&["sled/", "sled/lost+found/"], true),
            (&["sled/", "sled/store/"], false),
            (&["raft/", "snapshot/"], false),
            (&["lost+found/", "raft/"], false),
            (&["restoring", "raft/", "notes"], false),
            (&["node.json"], false),
        ]
        .into_iter()
        .enumerate()
        {
            let dir = temp_dir.path().join(number.to_string());
            fs::create_dir(&dir).unwrap();
            for name in existing {
                let created = match name.strip_suffix('/') {
                    Some(name) => fs::create_dir(dir.join(name)),
                    None => fs::write(dir.join(name), ""),
                };
                created.unwrap();
            }
            let before = names(&dir);
            let restored = restore(&backup, &dir, &options(RevisionBump::By(0))).await;
            assert_eq!(restored.is_ok(), is_accepted, "{existing:?}: {restored:?}");
            if is_accepted {
                let identity = Identity::read(&dir).unwrap().unwrap();
                let Restored { cluster_id, node_id, revision, .. } = restored.unwrap();
                assert_eq!(
                    (identity.node_id(), identity.cluster_id()),
                    (node_id, Some(cluster_id))
                );
                assert_eq!((identity.starts(), revision), (1, 8));
                assert!(!names(&dir).contains(OsStr::new(RESTORE_MARKER)));
            } else {
                assert_eq!(names(&dir), before);
            }
        }
    }

    #[tokio::test]
    async fn restore_raises_revision_by_clock_amount_or_fallback() {
        let temp_dir = tempfile::tempdir().unwrap();
        let backup = backup(temp_dir.path());
        let at =
            |micros| RevisionBump::ToTime(SystemTime::UNIX_EPOCH + Duration::from_micros(micros));
        let now = 1_800_000_000_000_000;
        assert_eq!(at(now).amount(now), None, "the clock is behind the backup");
        for (bump, revision, is_clock_unusable) in [
            (RevisionBump::By(0), 8, false),
            (RevisionBump::By(100), 108, false),
            (RevisionBump::By(MAX_RAISED_REVISION - 8), MAX_RAISED_REVISION, false),
            (at(now), now, false),
            (at(60_000_000), 8 + FALLBACK_BUMP, true),
            (at(1 << 53), 8 + FALLBACK_BUMP, true),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let restored = restore(&backup, dir.path(), &options(bump)).await.unwrap();
            assert_eq!(restored.raised_revision, revision, "{bump:?}");
            assert_eq!(restored.is_clock_unusable, is_clock_unusable, "{bump:?}");
            let snapshot = dir.path().join("snapshot").join(file_name(&log_id(3, revision - 1)));
            assert_eq!(
                read(&snapshot, &Keys::default()).unwrap().header().revision,
                Revision(revision)
            );
        }
    }

    #[tokio::test]
    async fn restore_rejects_bump_beyond_exact_json_integers() {
        let temp_dir = tempfile::tempdir().unwrap();
        let backup = backup(temp_dir.path());
        let dir = temp_dir.path().join("data");
        for amount in [MAX_RAISED_REVISION - 7, u64::MAX] {
            let rejected = restore(&backup, &dir, &options(RevisionBump::By(amount))).await;
            assert!(matches!(rejected, Err(RestoreError::RevisionTooHigh { .. })), "{rejected:?}");
            assert!(!dir.exists());
        }
    }

    #[tokio::test]
    async fn interrupted_restore_blocks_start_until_repeated() {
        let temp_dir = tempfile::tempdir().unwrap();
        let backup = backup(temp_dir.path());
        let dir = temp_dir.path().join("data");
        fs::create_dir(&dir).unwrap();
        Identity::begin_restoring(&dir).unwrap();
        let result = Identity::open(&dir);
        assert!(matches!(result, Err(IdentityError::InterruptedRestore(_))), "{result:?}");
        restore(&backup, &dir, &options(RevisionBump::By(0))).await.unwrap();
        assert_eq!(Identity::open(&dir).unwrap().starts(), 2);
    }
}
