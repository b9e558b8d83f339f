//! The ring of rollout, policy and service events: KV entries named after their revision. The leader
//! removes the oldest of the largest namespace, and records the highest removed revision as that
//! namespace's floor. A state stored below feature level 11 has only the floor that all share.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::failpoint;
use quorate_core::key::GroupKey;
use quorate_core::model::history::MAX_NAMESPACE_FLOORS;
use quorate_core::model::kv::{KvEntry, KvKey, KvOp, Mutation, Precondition, Table};
use quorate_core::naming::ServiceKey;
use quorate_core::store::State;
use quorate_core::time::Revision;
use serde::{Deserialize, Serialize};

use super::event::{EventService, SERVICE_DOWN, SERVICE_RECOVERED};
use crate::domain::events::retention::{self, RetainedRecords};
use crate::domain::operation::kv::put;
use crate::platform::clock;

/// Maximum length of an event's reason, in characters.
const MAX_REASON_CHARS: usize = 256;
/// Maximum number of events that one transaction removes.
const TRIM_BATCH: usize = 1000;
/// A trim frees this fraction of the limits, because it scans the whole ring.
const SLACK_DIVISOR: usize = 100;

/// The size to which the ring is trimmed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RingLimits {
    pub(crate) events: usize,
    pub(crate) bytes: usize,
}

/// The limits of a running cluster.
pub(crate) const RING_LIMITS: RingLimits = RingLimits { events: 50_000, bytes: 64 << 20 };

/// A rollout or policy event to append to the ring.
#[derive(Debug, Clone, Default)]
pub(crate) struct NewEvent {
    /// The event type, such as `rollout.step`.
    pub(crate) kind: String,
    /// The user name, or empty if the server acted by itself.
    pub(crate) actor: String,
    pub(crate) namespace: String,
    /// The rollout's ID. A rollout event without one belongs to the rollout that its own
    /// transaction creates.
    pub(crate) rollout: Option<u64>,
    /// The affected configs. Reading the event requires permission on them.
    pub(crate) keys: Vec<GroupKey>,
    pub(crate) step: Option<u32>,
    pub(crate) reason: Option<String>,
}

/// The stored form of an event.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct StoredEvent {
    #[serde(rename = "type")]
    pub(super) kind: String,
    pub(super) time_ms: u64,
    pub(super) actor: String,
    pub(super) namespace: String,
    pub(super) rollout: Option<u64>,
    /// The keys in the form of [`GroupKey::as_str`].
    pub(super) keys: Vec<String>,
    pub(super) step: Option<u32>,
    pub(super) reason: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) service: Option<EventService>,
}

/// Returns the operation that appends an event. It has no precondition, because apply names the
/// entry after the revision of its transaction. A transaction can therefore have only one event.
pub(crate) fn append(event: NewEvent) -> KvOp {
    let NewEvent { kind, actor, namespace, rollout, keys, step, reason } = event;
    append_stored(&StoredEvent {
        kind,
        time_ms: clock::unix_ms(),
        actor,
        namespace,
        rollout,
        keys: keys.iter().map(|key| key.as_str().to_owned()).collect(),
        step,
        reason: reason.map(|reason| reason.chars().take(MAX_REASON_CHARS).collect()),
        service: None,
    })
}

/// Like [`append`], for the beginning or the end of an outage. `change` is the config that may have
/// caused it, with an explanation.
pub(crate) fn append_service(service: EventService, change: Option<(&GroupKey, String)>) -> KvOp {
    let is_down = service.recovered_ms.is_none();
    let (key, explanation) = change.unzip();
    let cause = service.cause.filter(|_| is_down).map(|cause| cause.to_string());
    append_stored(&StoredEvent {
        kind: if is_down { SERVICE_DOWN } else { SERVICE_RECOVERED }.to_owned(),
        time_ms: clock::unix_ms(),
        namespace: service.namespace.clone(),
        keys: key.iter().map(|key| key.as_str().to_owned()).collect(),
        reason: cause
            .into_iter()
            .chain(explanation)
            .reduce(|cause, more| format!("{cause}; {more}")),
        service: Some(service),
        ..StoredEvent::default()
    })
}

fn event_at(state: &State, revision: Revision, kind: &str) -> Option<StoredEvent> {
    let entry = state.events_after(Revision(revision.0.checked_sub(1)?)).next()?;
    let event: StoredEvent = serde_json::from_slice(&entry.value).ok()?;
    (entry.create_revision == revision && event.kind == kind).then_some(event)
}

/// Returns the rollout that completed at a revision.
pub(crate) fn completed_rollout(state: &State, revision: Revision) -> Option<u64> {
    event_at(state, revision, "rollout.completed")?.rollout
}

/// Returns the configs of the rollout that was rolled back at a revision, which the history lacks.
pub(crate) fn rolled_back_keys(state: &State, revision: Revision) -> Vec<GroupKey> {
    let keys = event_at(state, revision, "rollout.rolled_back").unwrap_or_default().keys;
    keys.iter().filter_map(|key| GroupKey::from_record(key).ok()).collect()
}

/// Returns whether a rollout of a config was rolled back after a revision, and by `until_ms`.
pub(crate) fn has_rollback(state: &State, key: &GroupKey, after: Revision, until_ms: u64) -> bool {
    const KIND: &str = "rollout.rolled_back";
    let finder = memchr::memmem::Finder::new(KIND);
    state
        .events_after(after)
        .filter(|entry| finder.find(&entry.value).is_some())
        .filter_map(|entry| serde_json::from_slice::<StoredEvent>(&entry.value).ok())
        .filter(|event| event.kind == KIND && event.time_ms <= until_ms)
        .any(|event| event.keys.iter().any(|it| it == key.as_str()))
}

/// Returns the events of one service, oldest first. Blocks, because it scans the ring.
pub(crate) fn service_events(state: &State, service: &ServiceKey) -> Vec<EventService> {
    // Searching for the name is much faster than parsing every event.
    let name = serde_json::to_vec(service.name()).unwrap_or_default();
    let finder = memchr::memmem::Finder::new(&name);
    state
        .kv_entries_with_prefix(Table::Event, "")
        .filter(|(_, entry)| finder.find(&entry.value).is_some())
        .filter_map(|(_, entry)| serde_json::from_slice::<StoredEvent>(&entry.value).ok()?.service)
        .filter(|event| event.key().as_ref() == Some(service))
        .collect()
}

fn append_stored(stored: &StoredEvent) -> KvOp {
    // Serializing strings and numbers cannot fail.
    let value = serde_json::to_vec(stored).map(Bytes::from).unwrap_or_default();
    KvOp {
        key: KvKey::new(Table::Event, ""),
        precondition: Precondition::Any,
        mutation: Mutation::Put { value, ttl_ms: None },
    }
}

fn floor_key() -> KvKey {
    KvKey::new(Table::Operations, "event-floor")
}

fn namespace_floors_key() -> KvKey {
    KvKey::new(Table::Operations, "event-floors")
}

/// Returns the revision of the newest removed event of each namespace. The result is empty if no
/// event was removed after `since`.
pub(super) fn namespace_floors(state: &State, since: Revision) -> BTreeMap<String, u64> {
    let entry = state.kv_entry(&namespace_floors_key()).filter(|it| it.modify_revision > since);
    entry.and_then(|entry| serde_json::from_slice(&entry.value).ok()).unwrap_or_default()
}

/// Returns the revision of the newest removed event that can belong to any namespace.
pub(super) fn floor(state: &State) -> Revision {
    let entry = state.kv_entry(&floor_key());
    Revision(entry.and_then(|entry| serde_json::from_slice(&entry.value).ok()).unwrap_or_default())
}

/// Returns the writes that remove one batch of the events over the limits, and raise the floors.
pub(crate) fn trim_writes(state: &State, limits: RingLimits) -> Vec<KvOp> {
    let entries = || state.kv_entries_with_prefix(Table::Event, "");
    let max_events = failpoint::bound("events", limits.events);
    let bytes: usize = entries().map(|(_, entry)| entry.value.len()).sum();
    if entries().count() <= max_events && bytes <= limits.bytes {
        return Vec::new();
    }
    let namespace_of = |entry: &KvEntry| {
        if state.has_namespace_floors() {
            retention::namespace_of(&entry.value)
        } else {
            String::new()
        }
    };
    let mut records = RetainedRecords::new();
    for (key, entry) in entries() {
        records.entry(namespace_of(entry)).or_default().push(((key, entry), entry.value.len()));
    }
    let [events, bytes] = [max_events, limits.bytes].map(|limit| limit - limit / SLACK_DIVISOR);
    let mut writes = Vec::new();
    let mut floors = namespace_floors(state, Revision(0));
    for (key, entry) in retention::excess(records, events, bytes).into_iter().take(TRIM_BATCH) {
        // An emergency change can have keys in several namespaces.
        let stored: StoredEvent = serde_json::from_slice(&entry.value).unwrap_or_default();
        let keys = stored.keys.iter().filter_map(|key| GroupKey::from_record(key).ok());
        for namespace in keys.map(|key| key.namespace().to_owned()).chain([namespace_of(entry)]) {
            let floor = floors.entry(namespace).or_default();
            *floor = entry.create_revision.0.max(*floor);
        }
        let key = key.clone();
        writes.push(KvOp { key, precondition: Precondition::Any, mutation: Mutation::Delete });
    }
    let unnamed = floors.remove("");
    let mut revisions: Vec<u64> = floors.values().copied().collect();
    revisions.sort_unstable();
    let overflow = revisions.into_iter().nth_back(MAX_NAMESPACE_FLOORS);
    let shared = floor(state).0.max(unnamed.max(overflow).unwrap_or_default());
    floors.retain(|_, revision| *revision > shared);
    let written = |key| state.kv_entry(&key).map(|entry| entry.modify_revision);
    writes.push(put(floor_key(), &shared, written(floor_key())));
    if state.has_namespace_floors() {
        writes.push(put(namespace_floors_key(), &floors, written(namespace_floors_key())));
    }
    writes
}
