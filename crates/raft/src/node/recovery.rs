//! Opens and reconciles the identity, log, on-disk store and snapshots of a data directory.
//!
//! Startup first reads the files, and fails before it moves or deletes any if they do not give a
//! state (`sources`), or an older one than the store has (`short_log`). Only then does it
//! count the start, repair the log and retire an unusable store.

mod short_log;
mod sources;
#[cfg(test)]
pub(crate) mod tests;

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use quorate_core::encryption::{EncryptionError, KeyFingerprint};
use quorate_core::file_io::at_path;
use quorate_core::store::State;
use quorate_core::store::disk::{DiskOptions, DiskStore, directory};

use self::short_log::ShortLogCheck;
use self::sources::{RecoveredState, StateSources, StoreUse, delete_discarded};
use super::data_dir_layout::SecretSource;
use super::identity::{Identity, IdentityError, has_interrupted_restore};
use super::settings::NodeSettings;
use super::start_error::{StartError, io_error};
use crate::encryption::inventory::Inventory;
use crate::integrity::fence::{Fence, read_divergence};
use crate::integrity::store_retention::{StoreOrigin, StoreRetention};
use crate::log::damage::{CheckedLog, LogOwner, LogRange, ScannedLog, open_checked};
use crate::log::watermark::WatermarkOwner;
use crate::log::{LogError, LogHandle, LogOptions, LogStore};
use crate::snapshot::SnapshotDir;
use crate::types::{NodeId, log_id};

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
    pub(super) retention: StoreRetention,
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
    let path = data_dir.join("LOCK");
    let file = std::fs::File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&path)
        .map_err(at_path(&path))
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
    let opened = read(settings).and_then(|found| activate(settings, found, lock));
    opened.map_err(|error| error.with_advice(&settings.data_dir))
}

/// The contents of a data directory from which a node can start.
struct FoundData {
    identity: Identity,
    /// Whether `identity` was created by this start, which it then already counts.
    is_new_identity: bool,
    cluster: Arc<OnceLock<u64>>,
    log: ScannedLog,
    snapshots: Arc<SnapshotDir>,
    store_dir: PathBuf,
    origin: StoreOrigin,
    sources: StateSources,
    starts_encrypted: bool,
}

/// Reads the data directory, and checks that it gives a state.
fn read(settings: &NodeSettings) -> Result<FoundData, StartError> {
    let data_dir = &settings.data_dir;
    let inventory = Inventory::scan(data_dir);
    inventory.check_keys(&settings.keyring)?;
    let existing = Identity::read(data_dir)?;
    if existing.is_none() {
        check_no_orphaned_store(settings)?;
    }
    // A node that leaves its cluster gets a new identity.
    let existing = existing.filter(|it| it.cluster_id().is_none() || it.target().is_none());
    let is_new_identity = existing.is_none();
    let identity = existing.map_or_else(|| count_start(settings), Ok)?;
    let cluster = Arc::new(identity.cluster_id().map_or_else(OnceLock::new, OnceLock::from));
    // Given a key file, a new log is encrypted from the start.
    let is_new = identity.cluster_id().is_none() || !inventory.has_log();
    let first_key = settings.keyring.first_key().filter(|_| is_new);
    let starts_encrypted = first_key.is_some();
    set_write_key(settings, first_key.or_else(|| inventory.log_key()))?;
    let owner = LogOwner {
        node: identity.node_id(),
        is_member: identity.cluster_id().is_some(),
        has_peers: names_peers(settings),
    };
    let log = ScannedLog::read(data_dir, owner, &log_options(settings)).map_err(|error| {
        let is_corrupt = matches!(error, LogError::Corrupt { .. });
        if is_corrupt { StartError::Unrepairable(error) } else { error.into() }
    })?;
    read_divergence(data_dir).map_err(io_error("read the divergence marker"))?;
    let snapshots = SnapshotDir::open_read_only(&data_dir.join("snapshot"), Arc::clone(&cluster));
    let snapshots = Arc::new(snapshots.with_keys(settings.keyring.keys()));
    let short_log = ShortLogCheck { node: identity.node_id(), watermark: log.watermark };
    let found_dir = directory::store_dir(&data_dir.join("sled"));
    let is_foreign = |dir| is_new_identity || has_other_owner(dir, identity.node_id());
    if !is_foreign(&found_dir) {
        let newest = snapshots.newest_position().map_err(io_error("list the snapshots"))?;
        short_log.check_copy(&found_dir, &settings.keyring.keys(), log.range().last.max(newest))?;
    }
    let store_dir = store_dir(data_dir);
    let origin = if is_foreign(&store_dir) {
        StoreOrigin::Foreign
    } else if log.watermark.is_some() {
        StoreOrigin::OwnWithWatermark
    } else {
        StoreOrigin::OwnWithoutWatermark
    };
    let own_store = Some(store_dir.as_path()).filter(|_| origin != StoreOrigin::Foreign);
    let mut sources =
        StateSources::read(data_dir, own_store, disk_options(settings), &snapshots, short_log)?;
    sources.check(log.range())?;
    if let Some(error) = inventory.error {
        tracing::warn!(%error, "starting without an unreadable file; the others have all data");
    }
    Ok(FoundData {
        identity,
        is_new_identity,
        cluster,
        log,
        snapshots,
        store_dir,
        origin,
        sources,
        starts_encrypted,
    })
}

/// Makes the changes that a start needs, and opens the files for writing.
fn activate(
    settings: &NodeSettings,
    found: FoundData,
    lock: std::fs::File,
) -> Result<Opened, StartError> {
    let NodeSettings { host, data_dir, .. } = settings;
    let FoundData { cluster, snapshots, store_dir, origin, .. } = found;
    let identity = if found.is_new_identity { found.identity } else { count_start(settings)? };
    let node = identity.node_id();
    let process = WatermarkOwner { node, starts: identity.starts(), boot: host.boot_id() };
    let CheckedLog { store: log, handle, watermark, permanent_loss } =
        open_checked(host, data_dir, found.log, process, &log_options(settings))?;
    snapshots.discard_incomplete().map_err(io_error("open the snapshot directory"))?;
    // Fsync the directories, because a killed process may have renamed a snapshot without doing so,
    // and the log will be purged up to that snapshot.
    for dir in [&data_dir.join("snapshot"), data_dir] {
        host.sync_dir(dir).map_err(io_error("fsync the snapshot directory"))?;
    }
    crate::admin::backup::discard_leftovers(&data_dir.join("backup"))
        .map_err(io_error("delete leftover backup files"))?;
    let RecoveredState { state, store } =
        found.sources.finish(LogRange::of(&handle), &watermark)?;
    let fence = Fence::open(data_dir, handle.clone(), watermark, permanent_loss)
        .map_err(io_error("read the divergence marker"))?;
    let fence = Arc::new(fence);
    if let Some(key) = state.active_key() {
        set_write_key(settings, Some(key))?;
    }
    let applied = state.header().applied.map(|(term, index)| log_id(term, index));
    snapshots
        .adopt_newest(handle.purged(), applied)
        .map_err(io_error("read the newest snapshot"))?;
    let retention = StoreRetention::new(
        store_dir.clone(),
        node,
        handle.clone(),
        Arc::clone(&fence),
        Arc::clone(&snapshots),
    );
    if store == StoreUse::Rebuild && retention.has_store() {
        retention.retire(origin);
        // The rebuild needs the old store's space.
        delete_discarded(&data_dir.join("sled"));
    }
    retention.claim();
    let disk = if host.is_simulated() {
        // A simulation runs without the on-disk store, whose thread and files it cannot control.
        // The store is only a copy, so nothing depends on it.
        Ok(DiskStore::disabled())
    } else if retention.is_occupied() {
        DiskStore::suspended(&store_dir, &disk_options(settings))
    } else {
        DiskStore::open(&store_dir, &disk_options(settings), &state)
    };
    let disk = disk.map_err(io_error("start the on-disk store thread"))?;
    let rebuild = store == StoreUse::Rebuild || found.starts_encrypted && applied.is_none();
    Ok(Opened {
        lock,
        identity,
        cluster,
        log,
        handle,
        fence,
        snapshots,
        state,
        disk,
        retention,
        rebuild,
    })
}

/// Increments the start counter, after creating the identity if necessary.
fn count_start(settings: &NodeSettings) -> Result<Identity, IdentityError> {
    let secret = if settings.secrets.is_empty() {
        SecretSource::Generated
    } else {
        SecretSource::Configured
    };
    Identity::open_on(&settings.host, &settings.data_dir, secret)
}

/// Refuses to bootstrap an empty cluster next to a store whose identity is missing. With peers, such
/// a store is normal: it was on a separate disk when the node's main disk was replaced.
fn check_no_orphaned_store(settings: &NodeSettings) -> Result<(), IdentityError> {
    let data_dir = &settings.data_dir;
    let store = directory::store_dir(&data_dir.join("sled"));
    let is_absent = directory::is_absent(&store).unwrap_or(false);
    if is_absent || names_peers(settings) || has_interrupted_restore(data_dir) {
        return Ok(());
    }
    Err(IdentityError::MissingIdentity(data_dir.clone()))
}

fn names_peers(settings: &NodeSettings) -> bool {
    settings.join_only || settings.peers.iter().any(|peer| *peer != settings.local_member.peer)
}

/// Returns the store's directory. Only warns about a failure, because the store may be on a separate
/// disk that is full, broken or unmounted, and the node can start without it.
fn store_dir(data_dir: &Path) -> PathBuf {
    let root = data_dir.join("sled");
    directory::migrate_layout(&root).unwrap_or_else(|error| {
        tracing::warn!(%error, "failed to prepare the sled/ directory; using its current layout");
        directory::store_dir(&root)
    })
}

fn has_other_owner(store: &Path, node: NodeId) -> bool {
    let owner = directory::owner(store).unwrap_or_else(|error| {
        tracing::warn!(%error, "failed to read the owner of the on-disk store");
        None
    });
    owner.is_some_and(|owner| owner != node)
}

fn log_options(settings: &NodeSettings) -> LogOptions {
    let defaults = LogOptions::default();
    // Limit the entry cache to the segment size. With small segments, a larger cache gains little.
    let segment_bytes = usize::try_from(settings.segment_bytes).unwrap_or(usize::MAX);
    LogOptions {
        segment_bytes: settings.segment_bytes,
        cache_bytes: defaults.cache_bytes.min(segment_bytes),
        keys: settings.keyring.keys(),
        ..defaults
    }
}

fn disk_options(settings: &NodeSettings) -> DiskOptions {
    DiskOptions { keys: settings.keyring.keys(), ..DiskOptions::default() }
}

fn set_write_key(
    settings: &NodeSettings,
    key: Option<KeyFingerprint>,
) -> Result<(), EncryptionError> {
    let error = |failure| EncryptionError { path: settings.data_dir.clone(), failure };
    settings.keyring.set_write_key(key).map_err(error)
}
