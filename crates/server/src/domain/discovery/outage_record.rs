//! The replicated record of a service that is down.

use quorate_core::model::kv::{KvKey, Table};
use quorate_core::naming::{ChangeCause, ServiceKey};
use quorate_core::store::State;
use serde::{Deserialize, Serialize};

use crate::domain::events::event::EventService;
use crate::domain::service_records::{self, Versioned};

const PREFIX: &str = "outage\u{2}";

/// A period in which a service has no serving instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Outage {
    pub since_ms: u64,
    /// The cause of the last change, unless the node that recorded it did not respond.
    #[cfg_attr(test, schemars(with = "Option<crate::codec::json_schema::CauseSchema>"))]
    pub cause: Option<ChangeCause>,
    /// The number of subscribers and polling callers when the outage began.
    pub(crate) subscribers: usize,
    /// Whether the announcement named a change on which starts fail.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_failed_starts: bool,
}

impl Outage {
    pub(super) fn to_event(self, service: &ServiceKey) -> EventService {
        EventService {
            namespace: service.namespace().to_owned(),
            group: service.group().to_owned(),
            name: service.name().to_owned(),
            down_since_ms: self.since_ms,
            recovered_ms: None,
            cause: self.cause,
            subscribers: self.subscribers,
        }
    }
}

pub(super) fn key(service: &ServiceKey) -> KvKey {
    KvKey::new(Table::Operations, &format!("{PREFIX}{}", service.as_str()))
}

pub(super) fn get(state: &State, service: &ServiceKey) -> Option<Versioned<Outage>> {
    state.kv_entry(&key(service)).and_then(|entry| service_records::read(entry))
}

/// Returns the services that have a record.
pub(super) fn services(state: &State) -> impl Iterator<Item = ServiceKey> {
    let entries = state.kv_entries_with_prefix(Table::Operations, PREFIX);
    entries.filter_map(|(key, _)| ServiceKey::from_record(key.name.strip_prefix(PREFIX)?).ok())
}
