//! Keeps the usage records current, and saves them in the data directory.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use std::{fs, io};

use parking_lot::Mutex;
use quorate_core::key::GroupKey;
use quorate_core::naming::ServiceKey;
use quorate_raft::node::Node;
use quorate_raft::node::identity::stream_durably;
use serde::ser::SerializeMap as _;
use serde::{Deserialize, Serialize, Serializer};

use super::Usage;
use super::attribution;
use super::observation::{Observation, ObservationGap};
use super::record::UsageRecord;
use super::table::UsageTable;
use crate::domain::clients::signature::{NameBits, UsageKey};
use crate::platform::blocking;
use crate::platform::clock;

/// The released log target, which operators' filters name.
const LOG_TARGET: &str = "quorate::domain::usage::maintenance";
/// Time after its first read in which a client is expected to register.
const STARTUP_MS: u64 = 5 * 60_000;
const FILE_NAME: &str = "usage.json";
const MIN_INTERVAL: Duration = Duration::from_secs(10);
const MAX_INTERVAL: Duration = Duration::from_mins(4);
/// The interval as a multiple of the time that preparing a save takes, which limits the use of CPU
/// and disk by large tables.
const INTERVAL_FACTOR: u32 = 1000;
/// Maximum downtime that is not a gap. A node that was away for longer may have served clients
/// while it was unable to write the file.
const MAX_DOWNTIME_MS: u64 = 15 * 60_000;

/// The content of the file. It has names and times, but no config content and no hashes of it.
#[derive(Debug, Deserialize)]
struct SavedUsage {
    saved_ms: u64,
    /// Whether the node had stopped serving.
    is_final: bool,
    observation: Observation,
    removed_members: usize,
    configs: Vec<(String, UsageRecord)>,
    services: Vec<(ServiceKey, UsageRecord)>,
}

/// Serializes a table as a list of keys and records. It copies one shard at a time, because a copy
/// of the whole table would double its memory.
struct SavedTable<'a, K>(&'a UsageTable<K>, fn(&K) -> &str);

impl<K: UsageKey> Serialize for SavedTable<'_, K> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(table, key_text) = self;
        serializer
            .collect_seq(table.read_all_existing(|key, it| (key_text(key).to_owned(), it.clone())))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SaveState {
    Saved,
    Failing,
    Closed,
}

/// The connections that subscribe to each service.
pub(crate) type SubscribedConnections = HashMap<ServiceKey, HashSet<String>>;

/// The file of a node's usage records.
pub(crate) struct UsageFile {
    path: PathBuf,
    node: Node,
    subscribers: Box<dyn Fn() -> SubscribedConnections + Send + Sync>,
    usage: Arc<Usage>,
    /// Locked during a save.
    state: Mutex<SaveState>,
}

impl UsageFile {
    /// Loads the saved records into `usage`. Without them, observation begins now.
    pub(crate) fn open(
        data_dir: &Path,
        node: &Node,
        usage: &Arc<Usage>,
        subscribers: impl Fn() -> SubscribedConnections + Send + Sync + 'static,
    ) -> Arc<Self> {
        let path = data_dir.join(FILE_NAME);
        if let Err(error) = load(&path, usage) {
            usage.observation.lock().restart_at(clock::unix_ms());
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(
                    target: LOG_TARGET, %error, path = %path.display(),
                    "cannot load usage records; observation restarts"
                );
            }
        }
        Arc::new(Self {
            path,
            node: node.clone(),
            subscribers: Box::new(subscribers),
            usage: Arc::clone(usage),
            state: Mutex::new(SaveState::Saved),
        })
    }

    /// Saves periodically. The first save is immediate, so that any later crash leaves a gap.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut pause = Duration::ZERO;
        loop {
            let file = Arc::clone(&self);
            let work = blocking::run(move || file.save(SaveState::Saved)).await;
            let interval = pause.max(work * INTERVAL_FACTOR);
            tokio::time::sleep(interval.clamp(MIN_INTERVAL, MAX_INTERVAL)).await;
            self.usage.latest_unused.expire();
            let since_ms = clock::unix_ms().saturating_sub(STARTUP_MS);
            pause = attribution::update(&self.node, &self.usage, since_ms).await;
        }
    }

    /// Saves for the last time, after the node has stopped serving.
    pub(crate) async fn close(self: Arc<Self>) {
        blocking::run(move || self.save(SaveState::Closed)).await;
    }

    /// Updates and saves the records. Returns the time that it took, without the wait for the disk.
    fn save(&self, next: SaveState) -> Duration {
        let mut state = self.state.lock();
        let started = Instant::now();
        if *state == SaveState::Closed {
            return Duration::ZERO;
        }
        self.refresh();
        let mut work = started.elapsed();
        let saved = stream_durably(&self.path, &mut |file| {
            let written = self.write(&mut serde_json::Serializer::new(file), next);
            work = started.elapsed();
            Ok(written?)
        });
        match saved {
            Ok(()) => *state = next,
            Err(error) => {
                // A partial file must not take the last free space from the Raft log.
                drop(fs::remove_file(self.path.with_extension("tmp")));
                if std::mem::replace(&mut *state, SaveState::Failing) != SaveState::Failing {
                    tracing::warn!(
                        target: LOG_TARGET, %error, path = %self.path.display(),
                        "cannot save usage records"
                    );
                }
            }
        }
        work
    }

    /// Writes the fields of [`SavedUsage`].
    fn write<S: Serializer>(&self, serializer: S, next: SaveState) -> Result<S::Ok, S::Error> {
        let usage = &self.usage;
        let mut fields = serializer.serialize_map(None)?;
        fields.serialize_entry("saved_ms", &clock::unix_ms())?;
        fields.serialize_entry("is_final", &(next == SaveState::Closed))?;
        fields.serialize_entry("configs", &SavedTable(&usage.configs, GroupKey::as_str))?;
        fields.serialize_entry("services", &SavedTable(&usage.services, ServiceKey::as_str))?;
        // The observation comes last, so that it accounts for the records evicted during the save.
        fields.serialize_entry("observation", &usage.observation(&self.node))?;
        fields
            .serialize_entry("removed_members", &usage.removed_members.load(Ordering::Relaxed))?;
        fields.end()
    }

    /// Records what is lost when a client leaves: its listeners and subscriptions.
    fn refresh(&self) {
        let now_ms = clock::unix_ms();
        self.usage.refresh_listeners(&self.node);
        let subscribed = (self.subscribers)();
        let is_subscribed = |service: &ServiceKey, _: &NameBits| subscribed.contains_key(service);
        self.usage.services.visit_mut(0, is_subscribed, |service, read| {
            if subscribed.get(service).is_some_and(|clients| clients.contains(&read.connection)) {
                read.last_ms = now_ms;
            }
        });
    }
}

fn load(path: &Path, usage: &Usage) -> io::Result<()> {
    let SavedUsage { saved_ms, is_final, mut observation, removed_members, configs, services } =
        serde_json::from_slice(&fs::read(path)?)?;
    for (key, record) in configs {
        usage.configs.restore(&GroupKey::from_record(&key).map_err(io::Error::other)?, record);
    }
    for (key, record) in services {
        usage.services.restore(&key, record);
    }
    let now_ms = clock::unix_ms();
    if !is_final || now_ms.saturating_sub(saved_ms) > MAX_DOWNTIME_MS {
        observation.add_gap(ObservationGap { from: saved_ms.min(now_ms), to: now_ms });
    }
    *usage.observation.lock() = observation;
    usage.removed_members.store(removed_members, Ordering::Relaxed);
    Ok(())
}
