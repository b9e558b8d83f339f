//! Finds the config changes that a client received shortly before its instance failed. An SDK reads
//! configs over a separate connection, often to another node, so all nodes are queried.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use quorate_core::ip;
use quorate_core::key::GroupKey;
use quorate_core::naming::change::JournalEntry;
use quorate_core::naming::{ChangeCause, ChangeEffect, ServiceKey};
use quorate_core::store::State;
use quorate_raft::blocking::spawn_blocking;
use quorate_raft::node::Node;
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
/// The number of waiting incidents that ends a pause, so that one lookup can handle their receipts.
const MAX_WAITING: usize = MAX_RECEIPTS / MAX_RECEIPTS_PER_INCIDENT;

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
/// so a gray release or a recent edit counts too. Edits after `incident_ms` do not.
fn is_change(
    state: &State,
    key: &GroupKey,
    held: HeldVersion,
    read_ms: u64,
    incident_ms: u64,
) -> bool {
    held.is_update
        || state.config(key).is_some_and(|entry| {
            let current = (entry.modify_revision(), entry.modified());
            let edits = state.config_history(key).filter(|it| it.gray_name().is_none());
            let mut versions = [current].into_iter().chain(edits.map(|it| (it.revision, it.time)));
            let (revision, modified) =
                versions.find(|(_, time)| time.0 <= incident_ms).unwrap_or(current);
            let is_recent = read_ms.saturating_sub(modified.0) <= WINDOW_MS;
            held.revision > entry.create_revision().0 && (is_recent || held.revision != revision.0)
        })
}

/// The result of [`ReceiptQueue::find`].
#[derive(Default)]
pub(super) struct ReceiptLookup {
    /// An event for each change that preceded an incident.
    pub(super) events: Vec<(ServiceKey, ServiceEvent)>,
    /// Whether no majority of the nodes responded.
    pub(super) is_isolated: bool,
}

/// The incidents that wait for the end of the pause after a large lookup.
#[derive(Default)]
pub(super) struct ReceiptQueue {
    waiting: Vec<Incident>,
    paused_until: Option<Instant>,
}

impl ReceiptQueue {
    /// Adds incidents, and looks up all that wait. During a pause, it does so only if `is_awaited`
    /// selects the service of one.
    pub(super) async fn find(
        &mut self,
        node: &Node,
        incidents: Vec<Incident>,
        is_awaited: impl Fn(&ServiceKey) -> bool,
    ) -> ReceiptLookup {
        let has_new = !incidents.is_empty();
        self.waiting.extend(incidents);
        if self.is_due(Instant::now(), is_awaited) {
            let (lookup, pause) = look_up(node, std::mem::take(&mut self.waiting)).await;
            self.paused_until = Some(Instant::now() + pause);
            return lookup;
        }
        ReceiptLookup { events: Vec::new(), is_isolated: has_new && is_isolated(node).await }
    }

    fn is_due(&self, now: Instant, is_awaited: impl Fn(&ServiceKey) -> bool) -> bool {
        let has_resumed = self.paused_until.is_none_or(|until| now >= until);
        self.waiting.len() >= MAX_WAITING
            || self.waiting.iter().any(|it| has_resumed || is_awaited(&it.service))
    }
}

/// Returns whether no majority of the nodes responds to an empty query.
async fn is_isolated(node: &Node) -> bool {
    let scope = ClientScope::Channels(BTreeSet::new());
    let (responses, silent_nodes) = reports(node, scope, Some(Instant::now() + PEER_TIMEOUT)).await;
    silent_nodes >= responses.len()
}

/// Queries all nodes for the changes that preceded the incidents. Also returns the pause.
async fn look_up(node: &Node, incidents: Vec<Incident>) -> (ReceiptLookup, Duration) {
    sleep(CLOSE_DELAY).await;
    let scope = ClientScope::Channels(incidents.iter().filter_map(|it| it.channel).collect());
    let senders = reports(node, scope, None).await.0.into_iter().flat_map(|it| it.addresses);
    let addresses = senders.chain(incidents.iter().map(|it| it.ip.clone())).collect();
    let with_persistent = incidents.iter().any(|it| it.channel.is_none());
    let method = ProcessSearch::Indexed { with_persistent };
    let survey = search(node, addresses, method, Instant::now() + PEER_TIMEOUT).await;
    let is_isolated = survey.silent_nodes >= survey.responding_nodes;
    let pause = survey.pause();
    let state = node.store().snapshot();
    let events = spawn_blocking(move || match_receipts(&state, &incidents, &survey.processes));
    (ReceiptLookup { events: events.await.unwrap_or_default(), is_isolated }, pause)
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
            let key = item
                .config_key()
                .filter(|key| is_change(state, key, used.held, read_ms, *time_ms))?;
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

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use quorate_core::command::{Cause, Command, Presence, Proposal, ProposalId, Publish};
    use quorate_core::content::{ContentType, Md5};
    use quorate_core::model::history;
    use quorate_core::store::Store;
    use quorate_core::time::{Revision, Timestamp};

    use super::*;

    #[test]
    fn edit_after_incident_does_not_turn_old_content_into_change() {
        let key = GroupKey::parse("public", "G", "a").unwrap();
        let store = Store::default();
        let apply = |revision, time_ms, command| {
            let proposal =
                Proposal { id: ProposalId::default(), time: Timestamp::at(time_ms), command };
            store.apply().proposal(Revision(revision), &proposal);
        };
        apply(1, 0, Command::RaiseLevel { level: history::LEVEL });
        let edit_ms = 10 * WINDOW_MS;
        for (revision, time_ms) in [(2, 1000), (3, 2000), (4, edit_ms)] {
            let content = Bytes::from(revision.to_string());
            let command = Command::Publish(Publish {
                key: key.clone(),
                md5: Md5::compute(&content),
                content,
                content_type: ContentType::Text,
                metadata: Default::default(),
                source: Default::default(),
                expected: None,
                presence: Presence::Any,
                cause: Cause::Restore,
            });
            apply(revision, time_ms, command);
        }
        let state = store.snapshot();
        let judge = |revision, read_ms, incident_ms| {
            let held = HeldVersion { revision, ..HeldVersion::default() };
            is_change(&state, &key, held, read_ms, incident_ms)
        };
        assert!(!judge(3, edit_ms - 2000, edit_ms - 1000));
        assert!(judge(3, 3000, 4000));
        assert!(judge(4, edit_ms + 1000, edit_ms + 2000));
    }

    #[test]
    fn pause_ends_early_only_for_awaited_service_or_full_queue() {
        let service = |name| ServiceKey::new("public", "G", name).unwrap();
        let incident =
            || Incident { service: service("a"), time_ms: 0, ip: String::new(), channel: None };
        let now = Instant::now();
        let later = now + Duration::from_secs(1);
        let mut queue = ReceiptQueue::default();
        assert!(!queue.is_due(now, |_| true));
        queue.waiting.push(incident());
        assert!(queue.is_due(now, |_| false));
        queue.paused_until = Some(later);
        assert!(!queue.is_due(now, |it| *it == service("b")));
        assert!(queue.is_due(now, |it| *it == service("a")));
        assert!(queue.is_due(later, |_| false));
        queue.waiting.resize_with(MAX_WAITING, incident);
        assert!(queue.is_due(now, |_| false));
    }
}
