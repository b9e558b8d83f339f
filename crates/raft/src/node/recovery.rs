//! Opens and reconciles the identity, log, on-disk store and snapshots of a data directory.
//!
//! Crash recovery uses the on-disk store if it is at or after the newest snapshot and not ahead of
//! the log. Otherwise, the state comes from the snapshot and the store is rebuilt. Raft replays the
//! rest from the log.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use quorate_core::encryption::{EncryptionError, KeyFingerprint};
use quorate_core::file_io::slow_delete;
use quorate_core::store::State;
use quorate_core::store::disk::{DiskOptions, DiskStore, LoadResult};

use super::data_dir_layout::SecretSource;
use super::identity::{Identity, IdentityError};
use super::settings::NodeSettings;
use super::state_machine::position;
use super::version::FEATURE_LEVEL;
use crate::encryption::inventory::Inventory;
use crate::integrity::fence::Fence;
use crate::log::damage::{CheckedLog, LogOwner, open_checked};
use crate::log::watermark::{RepairFloor, Watermark, WatermarkOwner};
use crate::log::{LogError, LogHandle, LogOptions, LogStore};
use crate::snapshot::SnapshotDir;
use crate::types::{LogId, log_id};

/// A failure to start a node.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Another process holds the data directory's lock.
    #[error("the data directory {0} is in use by another process")]
    Locked(PathBuf),
    /// The identity cannot be read or written.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The log cannot be read.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The log is corrupt, and the node knows no peer that could repair it.
    #[error(
        "{0}; if the cluster has other voters, list them in `peers` so that they repair the log. \
         Otherwise, restore a backup, or run `quorate cluster recover` if its --dry-run shows a \
         higher revision"
    )]
    Unrepairable(LogError),
    /// A file's encryption key is missing or wrong, or the file was modified.
    #[error(transparent)]
    Encryption(#[from] EncryptionError),
    /// A file or socket operation failed.
    #[error("cannot {operation}")]
    Io {
        /// The failed operation.
        operation: &'static str,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// Neither the on-disk store nor a valid snapshot covers the entries that were purged from the
    /// log.
    #[error(
        "this node's data is lost: the Raft log starts after index {purged}, and no valid \
         snapshot covers the earlier entries; move {data_dir} aside and start the node with an \
         empty data directory, so that it rejoins with a new ID"
    )]
    StateLost {
        /// The index of the last purged entry.
        purged: u64,
        /// The data directory.
        data_dir: PathBuf,
    },
    /// The data has this feature level, which only a newer release supports.
    #[error(
        "the cluster is at feature level {0}, but this release supports levels up to \
         {FEATURE_LEVEL}: run the release that the other members run"
    )]
    NewerFeatureLevel(u32),
    /// The system's random number generator failed.
    #[error("cannot generate a random number: {0}")]
    Random(io::Error),
    /// TLS keys cannot be derived from the cluster secret.
    #[error("cannot set up TLS between nodes: {0}")]
    Secret(rustls::Error),
    /// openraft rejected the settings or failed to start.
    #[error("cannot start Raft: {0}")]
    Raft(Box<dyn std::error::Error + Send + Sync>),
}

pub(crate) fn io_error(operation: &'static str) -> impl FnOnce(io::Error) -> StartError {
    move |source| StartError::Io { operation, source }
}

/// The opened contents of a data directory.
pub(super) struct Opened {
    pub(super) lock: std::fs::File,
    pub(super) identity: Identity,
    pub(super) cluster: Arc<OnceLock<u64>>,
    pub(super) log: LogStore,
    pub(super) handle: LogHandle,
    pub(super) fence: Arc<Fence>,
    pub(super) snapshots: Arc<SnapshotDir>,
    pub(super) state: State,
    pub(super) disk: DiskStore,
    /// Whether the on-disk store differs from `state` and must be rewritten.
    pub(super) rebuild: bool,
}

/// Locks the data directory. Must precede any access to its contents.
pub(crate) fn lock(data_dir: &Path) -> Result<std::fs::File, StartError> {
    std::fs::create_dir_all(data_dir).map_err(io_error("create the data directory"))?;
    let parent = data_dir.parent().filter(|parent| !parent.as_os_str().is_empty());
    let parent = std::fs::File::open(parent.unwrap_or(Path::new(".")));
    if let Err(error) = parent.and_then(|parent| parent.sync_all()) {
        // Continue anyway: the parent may be unreadable, for example above the root of a volume.
        tracing::debug!(%error, "failed to sync the parent of the data directory");
    }
    let file = std::fs::File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(data_dir.join("LOCK"))
        .map_err(io_error("open the LOCK file in the data directory"))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(std::fs::TryLockError::WouldBlock) => Err(StartError::Locked(data_dir.to_owned())),
        Err(std::fs::TryLockError::Error(error)) => Err(io_error("lock the data directory")(error)),
    }
}

/// Opens the data directory and recovers the state. Blocking.
pub(super) fn open(settings: &NodeSettings) -> Result<Opened, StartError> {
    let lock = lock(&settings.data_dir)?;
    // Check the keys first, because every later step writes. Those steps also report any file that
    // the scan could not read.
    let inventory = Inventory::scan(&settings.data_dir);
    inventory.check_keys(&settings.keyring)?;
    let secret = if settings.secrets.is_empty() {
        SecretSource::Generated
    } else {
        SecretSource::Configured
    };
    let identity = Identity::open_on(&settings.host, &settings.data_dir, secret)?;
    let cluster = Arc::new(OnceLock::new());
    if let Some(id) = identity.cluster_id() {
        cluster.get_or_init(|| id);
    }
    // Given a key file, a new log is encrypted from the start.
    let is_new = identity.cluster_id().is_none() || !inventory.has_log();
    let first_key = settings.keyring.first_key().filter(|_| is_new);
    let starts_encrypted = first_key.is_some();
    set_write_key(settings, first_key.or_else(|| inventory.log_key()))?;
    let keys = settings.keyring.keys();
    let log_options = LogOptions {
        segment_bytes: settings.segment_bytes,
        keys: keys.clone(),
        ..LogOptions::default()
    };
    // Limit the entry cache to the segment size. With small segments, a larger cache gains little.
    let segment_bytes = usize::try_from(settings.segment_bytes).unwrap_or(usize::MAX);
    let cache_bytes = log_options.cache_bytes.min(segment_bytes);
    let log_options = LogOptions { cache_bytes, ..log_options };
    let owner = log_owner(settings, &identity);
    let checked = open_checked(&settings.host, &settings.data_dir, owner, &log_options);
    let checked = checked.map_err(|error| {
        let is_corrupt = matches!(error, LogError::Corrupt { .. });
        if is_corrupt { StartError::Unrepairable(error) } else { error.into() }
    })?;
    let snapshot_dir = settings.data_dir.join("snapshot");
    let snapshots = SnapshotDir::open(&snapshot_dir, Arc::clone(&cluster))
        .map_err(io_error("open the snapshot directory"))?
        .with_keys(keys.clone());
    // Fsync the directories, because a killed process may have renamed a snapshot without doing so,
    // and the log will be purged up to that snapshot.
    for dir in [&snapshot_dir, &settings.data_dir] {
        settings.host.sync_dir(dir).map_err(io_error("fsync the snapshot directory"))?;
    }
    crate::admin::backup::discard_leftovers(&settings.data_dir.join("backup"))
        .map_err(io_error("delete leftover backup files"))?;
    let sled_root = settings.data_dir.join("sled");
    // Only warn about failures here. The on-disk store is a rebuildable copy, possibly on a
    // separate disk that is full, broken or unmounted, and the node can start without it.
    let sled = DiskStore::prepare_dir(&sled_root).unwrap_or_else(|error| {
        tracing::warn!(%error, "failed to prepare the sled/ directory; using its current layout");
        DiskStore::store_dir(&sled_root)
    });
    if let Err(error) = DiskStore::claim_ownership(&sled, &format!("{:016x}", identity.node_id())) {
        tracing::warn!(%error, "failed to record this node as the owner of the on-disk store");
    }
    let options = DiskOptions { keys, ..DiskOptions::default() };
    let (state, rebuild) = load_state(settings, &checked, &snapshots, &sled, &options, &inventory)?;
    let CheckedLog { store: log, handle, watermark, permanent_loss } = checked;
    let fence = Fence::open(&settings.data_dir, handle.clone(), watermark, permanent_loss)
        .map_err(io_error("read the divergence marker"))?;
    let rebuild = rebuild || starts_encrypted;
    if let Some(key) = state.active_key() {
        set_write_key(settings, Some(key))?;
    }
    if state.header().cluster.feature_level > FEATURE_LEVEL {
        return Err(StartError::NewerFeatureLevel(state.header().cluster.feature_level));
    }
    snapshots.adopt_newest(handle.purged()).map_err(io_error("read the newest snapshot"))?;
    let disk = if settings.host.is_simulated() {
        // A simulation runs without the on-disk store, whose thread and files it cannot control.
        // The store is only a copy, so nothing depends on it.
        DiskStore::disabled()
    } else {
        DiskStore::open(&sled, &options, &state)
            .map_err(io_error("start the on-disk store thread"))?
    };
    Ok(Opened {
        lock,
        identity,
        cluster,
        log,
        handle,
        fence: Arc::new(fence),
        snapshots: Arc::new(snapshots),
        state,
        disk,
        rebuild,
    })
}

fn log_owner(settings: &NodeSettings, identity: &Identity) -> LogOwner {
    let (node, starts) = (identity.node_id(), identity.starts());
    let is_other = |peer: &String| *peer != settings.local_member.peer;
    LogOwner {
        process: WatermarkOwner { node, starts, boot: settings.host.boot_id() },
        is_member: identity.cluster_id().is_some(),
        has_peers: settings.join_only || settings.peers.iter().any(is_other),
    }
}

/// Starts a repair up to the position of a store that is ahead of the log. That position is
/// committed, so a majority still reaches it after an ordinary power loss.
fn repair_up_to(store: &State, watermark: &Watermark) -> io::Result<()> {
    let (last, members) = position(store)?;
    if members.membership().voter_ids().count() < 2 {
        return Ok(());
    }
    watermark.update(|record| record.raise_floor(RepairFloor { last, is_exact: true }))?;
    watermark.sync()
}

fn set_write_key(
    settings: &NodeSettings,
    key: Option<KeyFingerprint>,
) -> Result<(), EncryptionError> {
    let error = |failure| EncryptionError { path: settings.data_dir.clone(), failure };
    settings.keyring.set_write_key(key).map_err(error)
}

/// Returns why a store at `applied` is inconsistent with the snapshot and the log, if it is.
/// Compares complete log IDs, because a shorter log of a later term is ahead of a longer one of an
/// earlier term.
fn store_inconsistency(
    applied: Option<LogId>,
    snapshot: Option<LogId>,
    last: Option<LogId>,
) -> Option<&'static str> {
    if applied < snapshot {
        Some("the store is behind the newest snapshot")
    } else if applied > last.max(snapshot) {
        Some("the store is ahead of the Raft log")
    } else {
        None
    }
}

fn load_state(
    settings: &NodeSettings,
    CheckedLog { handle: log, watermark, .. }: &CheckedLog,
    snapshots: &SnapshotDir,
    sled: &Path,
    options: &DiskOptions,
    inventory: &Inventory,
) -> Result<(State, bool), StartError> {
    // Check the feature level first. Data from a newer release may look corrupt, and must not be
    // moved aside as if it were.
    let level = snapshots.newest_level().map_err(io_error("list the snapshots"))?;
    if level > FEATURE_LEVEL {
        return Err(StartError::NewerFeatureLevel(level));
    }
    let snapshot = snapshots.newest_position().map_err(io_error("list the snapshots"))?;
    let last = log.last_log_id().max(log.purged());
    let mut loaded = DiskStore::load(sled, options);
    if matches!(loaded, LoadResult::Unusable { is_resource_exhausted: true, .. }) {
        // Discarded files may be filling the disk. Delete them unthrottled, since the log is not
        // syncing yet.
        for dir_name in ["", "snapshot", "sled"] {
            if let Err(error) =
                slow_delete::delete_discarded(&settings.data_dir.join(dir_name), &mut || Ok(()))
            {
                tracing::warn!(%error, "failed to delete discarded files");
            }
        }
        loaded = DiskStore::load(sled, options);
    }
    let is_corrupt = !matches!(loaded, LoadResult::Unusable { is_resource_exhausted: true, .. });
    let is_expected = matches!(loaded, LoadResult::Unusable { is_unclean_shutdown: true, .. });
    let reason = match loaded {
        LoadResult::Valid(state) => {
            let applied = state.header().applied.map(|(term, index)| log_id(term, index));
            if applied > last.max(snapshot) {
                repair_up_to(&state, watermark).map_err(io_error("write the log watermark"))?;
            }
            match store_inconsistency(applied, snapshot, last) {
                Some(reason) => Some(reason.to_owned()),
                None => return Ok((state, false)),
            }
        }
        LoadResult::Empty => None,
        LoadResult::Undecryptable(error) => return Err(error.into()),
        LoadResult::Unusable { reason, .. } => Some(reason),
    };
    if let Some(reason) = reason {
        let action = "rebuilding the on-disk store from the snapshot and the Raft log";
        if is_expected {
            tracing::warn!(why = %reason, "{action}");
        } else {
            tracing::error!(why = %reason, "{action}");
        }
        if sled.exists() {
            // Keep a corrupt store for diagnosis, but discard one that only ran out of space, or
            // that would keep data in plaintext or under a retired key.
            let is_current = options.keys.write_key().is_none_or(|key| inventory.store_uses(&key));
            let moved = if is_corrupt && is_current {
                DiskStore::quarantine(sled).map(drop)
            } else {
                slow_delete::discard(sled)
            };
            if let Err(error) = moved {
                // Start anyway. The on-disk store stays suspended until it can be rebuilt.
                tracing::warn!(%error, "failed to move the unusable on-disk store aside");
            }
        }
    }
    let state = snapshots.load_newest().map_err(io_error("read the snapshots"))?;
    let state = state.unwrap_or_default();
    let applied = state.header().applied.map(|(_, index)| index);
    match log.purged() {
        Some(purged) if applied < Some(purged.index) => {
            Err(StartError::StateLost { purged: purged.index, data_dir: settings.data_dir.clone() })
        }
        _ => Ok((state, true)),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use openraft::EntryPayload;
    use openraft::storage::{IOFlushed, RaftLogStorage};
    use prometheus_client::registry::Registry;
    use quorate_core::command::{Command, Proposal, ProposalId};
    use quorate_core::store::Store;
    use quorate_core::time::{Revision, Timestamp, WallClock};

    use super::*;
    use crate::host::Host;
    use crate::membership::format;
    use crate::node::Node;
    use crate::node::connection_limit::ConnectionLimiter;
    use crate::snapshot::file_name;
    use crate::types::{Entry, Member, StoredMembership};

    fn settings(data_dir: &Path) -> NodeSettings {
        NodeSettings {
            data_dir: data_dir.to_owned(),
            local_member: Member::default(),
            peers: Vec::new(),
            join_only: false,
            ready_without_leader: false,
            command: "quorate cluster".to_owned(),
            hold_feature_level: false,
            auto_replace: false,
            history: crate::node::history_retention::HistoryRetention::default(),
            auto_replace_after: Duration::ZERO,
            secrets: Vec::new(),
            certificates: None,
            keyring: Arc::default(),
            heartbeat: Duration::ZERO,
            election_min: Duration::ZERO,
            election_max: Duration::ZERO,
            snapshot_threshold_bytes: 0,
            snapshot_interval: Duration::ZERO,
            log_keep_bytes: 0,
            segment_bytes: 65_536,
            wall_clock: WallClock::new(|| 0),
            orphan_protect_percent: 50,
            data_limits: Default::default(),
            host: Host::default(),
        }
    }

    /// Returns a data directory as left by a release with this feature level.
    fn data_dir_at_level(level: u32) -> tempfile::TempDir {
        let temp_dir = tempfile::tempdir().unwrap();
        Identity::open(temp_dir.path()).unwrap();
        let store = Store::default();
        {
            let mut apply = store.apply();
            let id = ProposalId { origin: 1, nonce: 1, sequence: 1, floor: 0 };
            let command = Command::RaiseLevel { level };
            apply.proposal(Revision(2), &Proposal { id, time: Timestamp::at(1), command });
            let members = format::encode_stored(&StoredMembership::default());
            apply.set_membership(members.into());
            apply.set_applied(1, 1, Revision(2));
        }
        let dir = temp_dir.path().join("snapshot");
        std::fs::create_dir_all(&dir).unwrap();
        let path = dir.join(file_name(&log_id(1, 1)));
        quorate_core::store::snapshot::write(&store.snapshot(), 1, &path, |_| Ok(())).unwrap();
        temp_dir
    }

    #[test]
    fn store_consistency_compares_complete_log_ids() {
        let id = |term, index| Some(log_id(term, index));
        for (applied, snapshot, last, is_consistent) in [
            (id(1, 5), None, id(1, 5), true),
            (id(1, 5), None, id(1, 9), true),
            (id(1, 9), None, id(1, 5), false),
            (id(1, 9), None, id(2, 5), true),
            (id(2, 5), None, id(1, 9), false),
            (id(1, 9), id(2, 5), id(2, 5), false),
            (id(2, 5), id(1, 9), id(2, 5), true),
            (id(2, 5), id(2, 5), None, true),
            (None, id(1, 1), None, false),
            (None, None, None, true),
        ] {
            let reason = store_inconsistency(applied, snapshot, last);
            assert_eq!(
                reason.is_none(),
                is_consistent,
                "{applied:?} {snapshot:?} {last:?}: {reason:?}"
            );
        }
    }

    #[tokio::test]
    async fn start_truncates_log_tail_conflicting_with_snapshot() {
        // A snapshot of term 1 was installed, and a power loss undid the preceding truncation.
        let temp_dir = data_dir_at_level(FEATURE_LEVEL);
        let raft = temp_dir.path().join("raft");
        let (mut log, handle) = LogStore::open(&raft, LogOptions::default()).unwrap();
        let entry = |index| Entry { log_id: log_id(0, index), payload: EntryPayload::Blank };
        log.append((0..5).map(entry), IOFlushed::noop()).await.unwrap();
        handle.shutdown();
        let settings = NodeSettings {
            heartbeat: Duration::from_millis(100),
            election_min: Duration::from_millis(500),
            election_max: Duration::from_secs(1),
            snapshot_interval: Duration::from_hours(1),
            ..settings(temp_dir.path())
        };
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let limiter = ConnectionLimiter::new(16, 16);
        let node =
            Node::start(settings, listener, limiter, &mut Registry::default()).await.unwrap();
        // Wait for Raft's metrics, which it publishes shortly after it is created.
        let has_applied = |metrics: &openraft::RaftMetrics<_>| metrics.last_applied.is_some();
        let wait = node.inner.context.raft.wait(Some(Duration::from_secs(10)));
        wait.metrics(has_applied, "an entry is applied").await.unwrap();
        let status = node.status();
        assert_eq!((status.applied_index, status.last_index), (Some(1), Some(1)));
        node.stop().await;
    }

    #[test]
    fn open_rejects_data_of_newer_release() {
        // Simulate a newer release's row types by corrupting the snapshot after its file header.
        let corrupt = |temp_dir: &Path| {
            let path = temp_dir.join("snapshot").join(file_name(&log_id(1, 1)));
            let mut bytes = std::fs::read(&path).unwrap();
            *bytes.last_mut().unwrap() ^= 1;
            std::fs::write(path, bytes).unwrap();
        };
        let opened = |level, change: &dyn Fn(&Path)| {
            let temp_dir = data_dir_at_level(level);
            change(temp_dir.path());
            open(&settings(temp_dir.path())).map(drop).map_err(|error| error.to_string())
        };
        let changes: [&dyn Fn(&Path); 2] = [&|_| (), &corrupt];
        for change in changes {
            let message = opened(FEATURE_LEVEL + 1, change).unwrap_err();
            assert!(message.contains("run the release that the other members run"), "{message}");
        }
        assert_eq!(opened(FEATURE_LEVEL, &|_| ()), Ok(()));
    }
}
