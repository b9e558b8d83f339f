//! Finds the config changes that a client received shortly before its instance failed. An SDK reads
//! configs over a separate connection, often to another node, so the client is matched by identity.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::key::GroupKey;
use quorate_core::naming::change::JournalEntry;
use quorate_core::naming::instance::strip_brackets;
use quorate_core::naming::{ChangeCause, ChangeEffect, ClientId, ServiceKey};
use quorate_core::store::State;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::event::{ServiceEvent, ServiceEventKind};
use crate::domain::client_identity::ClientIdentity;
use crate::domain::events::event::EventKey;
use crate::domain::peer_query::{PeerQuery, TimelineQuery, query_all};
use crate::domain::usage::{ClientRead, ReadProtocol, Usage};
use crate::platform::clock;

/// The time before a failure in which a received change is shown.
const WINDOW_MS: u64 = 5 * 60_000;
const PEER_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of receipts that one lookup handles.
const MAX_RECEIPTS: usize = 2000;
const MAX_RECEIPTS_PER_ADDRESS: usize = 100;
const MAX_RECEIPTS_PER_INCIDENT: usize = 5;
/// Maximum number of clients in each of the two generations of [`Registrants`].
const GENERATION_SIZE: usize = 15_000;
/// Maximum number of identities that are noted per journal, which caps their cost.
const MAX_NOTES: usize = 1000;

/// The identities of the clients that recently registered or left.
#[derive(Default)]
pub(crate) struct Registrants {
    /// The newer generation comes first.
    generations: Mutex<[HashMap<ClientId, ClientIdentity>; 2]>,
    notes: AtomicUsize,
}

impl Registrants {
    /// Notes a client's identity. Without it, only the instance's address is matched.
    pub(crate) fn note(&self, client: &ClientId, identity: impl FnOnce() -> ClientIdentity) {
        if self.notes.fetch_add(1, Ordering::Relaxed) >= MAX_NOTES {
            return;
        }
        let identity = identity();
        let [newer, older] = &mut *self.generations.lock();
        if newer.len() >= GENERATION_SIZE {
            *older = std::mem::take(newer);
        }
        newer.insert(client.clone(), identity);
    }

    pub(super) fn renew_budget(&self) {
        self.notes.store(0, Ordering::Relaxed);
    }

    /// Returns the incident of a change that a config could have caused.
    pub(super) fn incident(&self, service: &ServiceKey, entry: &JournalEntry) -> Option<Incident> {
        let is_failure = matches!(entry.effect, ChangeEffect::Removed | ChangeEffect::Unhealthy);
        let is_external = matches!(
            entry.cause,
            ChangeCause::Operator | ChangeCause::NodeLost | ChangeCause::PermissionRevoked
        );
        let client = entry.client.as_ref();
        let identity =
            |id: &ClientId| self.generations.lock().iter().find_map(|it| it.get(id).cloned());
        (is_failure && !is_external).then(|| Incident {
            service: service.clone(),
            time_ms: entry.time_ms,
            ip: strip_brackets(&entry.address.ip).to_owned(),
            registrant: client.and_then(identity).unwrap_or_default(),
            is_grpc: client.is_some_and(|it| !it.uses_heartbeats()),
        })
    }
}

/// The failure of an instance.
pub(super) struct Incident {
    service: ServiceKey,
    time_ms: u64,
    ip: String,
    registrant: ClientIdentity,
    is_grpc: bool,
}

impl Incident {
    /// Returns whether a receipt precedes the failure, and nothing shows that another process at
    /// the same address received it.
    fn follows(&self, receipt: &ConfigReceipt) -> bool {
        let (own, other) = (&self.registrant, &receipt.client);
        let agree = |a: &str, b: &str| a == b || a.is_empty() || b.is_empty();
        receipt.time_ms <= self.time_ms
            && agree(&own.application, &other.application)
            && agree(&own.user, &other.user)
            // HTTP clients send their version with only some requests.
            && (agree(&own.sdk, &other.sdk) || !self.is_grpc || !receipt.is_grpc)
    }
}

/// A client's first read of a changed config.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ConfigReceipt {
    time_ms: u64,
    client: ClientIdentity,
    is_grpc: bool,
    config: EventKey,
    revision: Option<u64>,
}

impl From<&ConfigReceipt> for ServiceEvent {
    fn from(receipt: &ConfigReceipt) -> Self {
        Self {
            ip: Some(receipt.client.address.clone()),
            config: Some(receipt.config.clone()),
            revision: receipt.revision,
            ..Self::new(ServiceEventKind::ConfigReceived, receipt.time_ms)
        }
    }
}

/// Returns whether a read delivered a change. A client that has just started or moved has no
/// earlier read on this node, so a gray release or a recent edit counts too.
fn is_change(state: &State, key: &GroupKey, read: &ClientRead) -> bool {
    let is_recent_edit = |revision| {
        state.config(key).is_some_and(|entry| {
            let is_recent = read.first_ms.saturating_sub(entry.modified().0) <= WINDOW_MS;
            revision > entry.create_revision().0
                && (is_recent || revision != entry.modify_revision().0)
        })
    };
    read.is_update || read.revision.is_some_and(is_recent_edit)
}

/// Returns this node's recent receipts of the clients at these addresses, newest first. Blocks.
pub(crate) fn local_receipts(
    node: &Node,
    usage: &Usage,
    addresses: &BTreeSet<String>,
) -> Vec<ConfigReceipt> {
    let (state, since_ms) = (node.store().snapshot(), clock::unix_ms().saturating_sub(WINDOW_MS));
    let mut receipts = Vec::new();
    usage.configs.visit(since_ms, |key: &GroupKey, read: &ClientRead| {
        if read.first_ms >= since_ms
            && addresses.contains(&read.client.address)
            && is_change(&state, key, read)
        {
            receipts.push(ConfigReceipt {
                time_ms: read.first_ms,
                client: ClientIdentity::clone(&read.client),
                is_grpc: read.protocol == ReadProtocol::Grpc,
                config: key.into(),
                revision: read.revision,
            });
        }
    });
    receipts.sort_by_key(|it| Reverse(it.time_ms));
    receipts.truncate(MAX_RECEIPTS);
    receipts
}

/// Queries all nodes, and returns an event for each change that preceded an incident.
pub(super) async fn find(node: &Node, incidents: &[Incident]) -> Vec<(ServiceKey, ServiceEvent)> {
    if incidents.is_empty() {
        return Vec::new();
    }
    let addresses = incidents.iter().flat_map(|it| [&it.ip, &it.registrant.address]);
    let query = PeerQuery::Timeline(TimelineQuery::ConfigReceipts(addresses.cloned().collect()));
    let responses: Vec<Vec<ConfigReceipt>> =
        query_all(node, query, Some(Instant::now() + PEER_TIMEOUT)).await;
    let mut receipts: Vec<_> = responses.into_iter().flatten().collect();
    receipts.sort_by_key(|it| Reverse(it.time_ms));
    let mut by_address: BTreeMap<&String, Vec<_>> = BTreeMap::new();
    for (index, receipt) in receipts.iter().enumerate() {
        by_address.entry(&receipt.client.address).or_default().push((index, receipt));
    }
    let mut found = BTreeMap::new();
    for incident in incidents {
        let addresses = BTreeSet::from([&incident.ip, &incident.registrant.address]);
        let candidates = addresses.iter().filter_map(|address| by_address.get(address));
        let candidates = candidates.flat_map(|all| all.iter().take(MAX_RECEIPTS_PER_ADDRESS));
        let matching = candidates.filter(|(_, receipt)| incident.follows(receipt));
        for &(index, receipt) in matching.take(MAX_RECEIPTS_PER_INCIDENT) {
            found.insert((index, &incident.service), receipt);
        }
    }
    let newest = found.into_iter().take(MAX_RECEIPTS);
    newest.map(|((_, service), receipt)| (service.clone(), receipt.into())).collect()
}
