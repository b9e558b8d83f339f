//! Finds the config changes that a client received shortly before its instance failed. An SDK reads
//! configs over a separate connection, often to another node, so all nodes are queried.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use quorate_core::ip;
use quorate_core::key::GroupKey;
use quorate_core::naming::change::JournalEntry;
use quorate_core::naming::{ChangeCause, ChangeEffect, ServiceKey};
use quorate_core::store::State;
use quorate_raft::node::Node;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::event::{ServiceEvent, ServiceEventKind};
use crate::domain::clients::model::facts::registrant_id;
use crate::domain::clients::model::process::{ClientProcess, ReportedChannel};
use crate::domain::clients::model::report::HeldVersion;
use crate::domain::clients::model::{ProcessSearch, reports, search};
use crate::domain::operation::peer_query::ClientScope;
use crate::domain::operation::turns::in_turns;

/// The time before a failure in which a received change is shown.
const WINDOW_MS: u64 = 5 * 60_000;
const PEER_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for the other connections of a crashed process to close.
const CLOSE_DELAY: Duration = Duration::from_millis(100);
/// Maximum number of receipts that one lookup handles.
const MAX_RECEIPTS: usize = 2000;
const MAX_RECEIPTS_PER_INCIDENT: usize = 5;

/// The failure of an instance.
pub(super) struct Incident {
    service: ServiceKey,
    time_ms: u64,
    ip: String,
    /// The ID of the channel that registered it. A persistent instance has none.
    channel: Option<u64>,
}

/// Returns the incident of a change that a config could have caused.
pub(super) fn incident(service: &ServiceKey, entry: &JournalEntry) -> Option<Incident> {
    let is_failure = matches!(entry.effect, ChangeEffect::Removed | ChangeEffect::Unhealthy);
    let is_external = matches!(
        entry.cause,
        ChangeCause::Operator | ChangeCause::NodeLost | ChangeCause::PermissionRevoked
    );
    (is_failure && !is_external).then(|| Incident {
        service: service.clone(),
        time_ms: entry.time_ms,
        ip: ip::canonical(&entry.address.ip).into_owned(),
        channel: entry.client.as_ref().map(|client| registrant_id(client, service)),
    })
}

/// Returns whether a read delivered a change. A client that has just started has no earlier read,
/// so a gray release or a recent edit counts too.
fn is_change(state: &State, key: &GroupKey, held: HeldVersion, read_ms: u64) -> bool {
    held.is_update
        || state.config(key).is_some_and(|entry| {
            let is_recent = read_ms.saturating_sub(entry.modified().0) <= WINDOW_MS;
            held.revision > entry.create_revision().0
                && (is_recent || held.revision != entry.modify_revision().0)
        })
}

/// The result of [`find`].
#[derive(Default)]
pub(super) struct ReceiptLookup {
    /// An event for each change that preceded an incident.
    pub(super) events: Vec<(ServiceKey, ServiceEvent)>,
    /// Whether no majority of the nodes responded.
    pub(super) is_isolated: bool,
}

/// Queries all nodes for the changes that preceded the incidents.
pub(super) async fn find(node: &Node, incidents: Vec<Incident>) -> ReceiptLookup {
    if incidents.is_empty() {
        return ReceiptLookup::default();
    }
    sleep(CLOSE_DELAY).await;
    let scope = ClientScope::Channels(incidents.iter().filter_map(|it| it.channel).collect());
    let senders = reports(node, scope, None, None).await.0.into_iter().flat_map(|it| it.addresses);
    let addresses = senders.chain(incidents.iter().map(|it| it.ip.clone())).collect();
    let with_persistent = incidents.iter().any(|it| it.channel.is_none());
    let method = ProcessSearch::Indexed { with_persistent };
    let survey = search(node, addresses, method, Instant::now() + PEER_TIMEOUT).await;
    let is_isolated = survey.silent_nodes >= survey.responding_nodes;
    let state = node.store().snapshot();
    let events = spawn_blocking(move || match_receipts(&state, &incidents, &survey.processes));
    ReceiptLookup { events: events.await.unwrap_or_default(), is_isolated }
}

fn match_receipts(
    state: &State,
    incidents: &[Incident],
    processes: &[ClientProcess],
) -> Vec<(ServiceKey, ServiceEvent)> {
    let by_channel: HashMap<_, _> =
        processes.iter().flat_map(|it| it.channels.iter().map(move |own| (own.id, it))).collect();
    let mut found = BTreeMap::new();
    for Incident { service, time_ms, ip, channel } in incidents {
        let process = match channel {
            Some(id) => by_channel.get(id).copied(),
            None => processes
                .iter()
                .rfind(|it| it.identity.address == *ip && it.services().contains(service)),
        };
        let Some(process) = process else { continue };
        let uses = process.channels.iter().flat_map(ReportedChannel::allowed);
        let receipts = uses.filter_map(|(item, used, read_ms)| {
            let read_ms = read_ms.filter(|ms| (*ms..=ms + WINDOW_MS).contains(time_ms))?;
            let key = item.config_key().filter(|key| is_change(state, key, used.held, read_ms))?;
            Some(((Reverse(read_ms), key), used.held.revision))
        });
        for ((Reverse(read_ms), key), revision) in
            receipts.collect::<BTreeMap<_, _>>().into_iter().take(MAX_RECEIPTS_PER_INCIDENT)
        {
            let event = ServiceEvent {
                ip: Some(process.identity.address.clone()),
                config: Some((&key).into()),
                revision: (revision > 0).then_some(revision),
                is_ambiguous: process.is_ambiguous,
                ..ServiceEvent::new(ServiceEventKind::ConfigReceived, read_ms)
            };
            found.insert(
                (Reverse(read_ms), &process.identity, key, service),
                (service.clone(), event),
            );
        }
    }
    let events: Vec<_> = found.into_values().collect();
    in_turns(events, |(service, _)| service.namespace().to_owned()).take(MAX_RECEIPTS).collect()
}
