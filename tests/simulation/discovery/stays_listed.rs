//! A running instance stays listed and healthy in every list that a subscriber can receive. The only
//! exceptions are those of docs/reference/guarantees.md, which [`Exception`] lists.

use std::time::Duration;

use tokio::time::Instant;

use super::facts::{Facts, NodeFacts, RESYNC};
use super::provider::ClientEvent;

/// The time for which a node must have listed an instance to have it in its cache file.
const SAVE_TIME: Duration = Duration::from_secs(3);
/// The time after which a request counts as hanging, and within which the peers notice the cause.
const HANG_TIME: Duration = Duration::from_secs(6);
/// The time that a Service needs to route to a node that has become ready.
const ROUTING_DELAY: Duration = Duration::from_secs(7);
/// The 30 s for which a node without a majority must have received every heartbeat, less one.
const STEADY_TIME: Duration = Duration::from_secs(25);
/// A longer gap between two heartbeats means that a node has missed one.
const MAX_GAP: Duration = Duration::from_secs(9);

/// A case in which the guarantees do not keep a running instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Exception {
    /// A heartbeat hangs on a node that the other nodes cannot reach.
    HiddenHang,
    /// A heartbeat hangs twice in a row.
    SecondHang,
    /// A heartbeat hangs on a learner, and the owner of the instance does not know that the client
    /// uses the learner.
    UnknownLearner,
    /// A load balancer has sent all attempts of a heartbeat to failed nodes.
    NoRoute,
    /// A node without a majority has received every heartbeat for 30 s, and relies on the next.
    ServedByMinority,
    /// A learner with `ready_without_leader` is cut off, and its client also uses other nodes.
    ReadyWithoutMajority,
    /// A learner with `ready_without_leader` is cut off and keeps its gRPC client, whose instance the
    /// other nodes remove.
    KeptByCutOffLearner,
    /// A gRPC client has given up its connection to a vanished host, which returns before it has sent
    /// its clients away.
    BriefDisconnect,
    /// The Python SDK has closed a working connection.
    PythonReconnectedTwice,
}

#[derive(Debug, Clone, Default)]
struct NodeHistory {
    listed_since: Option<Instant>,
    /// Whether the node has known the instance for long enough to keep it on its own.
    has_known: bool,
    has_handled_http: bool,
    has_acknowledged: bool,
    /// The first and last of the heartbeats that the node has received in a row without a majority.
    steady: Option<(Instant, Instant)>,
}

/// The checker of one running provider.
#[derive(Debug)]
pub(super) struct StaysListed {
    nodes: Vec<NodeHistory>,
    /// Whether a majority has listed the instance, which the guarantees assume.
    is_established: bool,
    /// The node and the start of the HTTP request that the client is waiting for.
    waiting: Option<(usize, Instant)>,
    /// The node on which the client has last registered over gRPC.
    connected_to: Option<usize>,
    /// Whether a request has hung since the last acknowledgment.
    has_hung: bool,
    exception: Option<Exception>,
    /// The time at which the client has recovered from `exception`.
    recovered: Option<Instant>,
}

impl StaysListed {
    pub(super) fn new(nodes: usize) -> Self {
        Self {
            nodes: vec![NodeHistory::default(); nodes],
            is_established: false,
            waiting: None,
            connected_to: None,
            has_hung: false,
            exception: None,
            recovered: None,
        }
    }

    fn except(&mut self, exception: Exception) {
        self.exception = Some(exception);
        self.recovered = None;
    }

    pub(super) fn record(&mut self, time: Instant, event: ClientEvent, facts: &Facts) {
        match event {
            ClientEvent::Sent { node } => {
                let previous = self.waiting.replace((node, time));
                self.has_hung |= previous.is_some_and(|(_, since)| time >= since + HANG_TIME);
            }
            ClientEvent::Handled { node } => {
                let history = &mut self.nodes[node];
                history.has_handled_http |= self.waiting.is_some();
                let run = history.steady.filter(|(_, last)| time < *last + MAX_GAP);
                let first = run.map_or(time, |(first, _)| first);
                let is_minority = facts.nodes[node].in_majority_since.is_none();
                history.steady = is_minority.then_some((first, time));
                if is_minority && time >= first + STEADY_TIME && self.waiting.is_some() {
                    self.except(Exception::ServedByMinority);
                }
            }
            ClientEvent::Registered { node } | ClientEvent::Renewed { node } => {
                self.connected_to = self.waiting.take().is_none().then_some(node);
                self.has_hung = false;
                self.nodes[node].has_acknowledged = true;
                if facts.nodes[node].in_majority_since.is_some() {
                    self.recovered.get_or_insert(time);
                }
            }
            ClientEvent::Failed => {
                let previous = self.waiting.take();
                self.has_hung |= previous.is_some_and(|(_, since)| time >= since + HANG_TIME);
                if facts.last_outage.is_none_or(|it| time >= it + ROUTING_DELAY) {
                    self.except(Exception::NoRoute);
                }
            }
            ClientEvent::ReconnectedTwice => self.except(Exception::PythonReconnectedTwice),
            ClientEvent::Exited => {}
        }
    }

    fn update_exception(&mut self, facts: &Facts) {
        for (history, node) in self.nodes.iter_mut().zip(&facts.nodes) {
            // The next owner of the instance does not know which learner the client has used.
            let is_owner_lost =
                facts.nodes.iter().any(|it| !it.is_learner && it.lost_since.is_some());
            history.has_acknowledged &= !(node.is_learner && is_owner_lost);
        }
        if let Some((index, since)) = self.waiting {
            let node = &facts.nodes[index];
            let is_stuck = node.is_paused || node.has_vanished;
            if is_stuck && node.is_cut_off && since.elapsed() < HANG_TIME {
                self.except(Exception::HiddenHang);
            } else if is_stuck && self.has_hung && facts.has_majority {
                self.except(Exception::SecondHang);
            } else if is_stuck && node.is_learner && !self.nodes[index].has_acknowledged {
                self.except(Exception::UnknownLearner);
            }
        }
        if let Some(node) =
            self.connected_to.map(|it| &facts.nodes[it]).filter(|it| it.has_vanished)
        {
            if node.is_stale {
                self.exception.take_if(|it| *it == Exception::BriefDisconnect);
            } else {
                self.except(Exception::BriefDisconnect);
            }
        }
        let is_ready_alone = |it: &NodeFacts| it.is_learner && it.in_majority_since.is_none();
        let mut used = self.nodes.iter().zip(&facts.nodes).filter(|(it, _)| it.has_handled_http);
        if self.exception.is_none_or(|it| it == Exception::ReadyWithoutMajority)
            && used.any(|(_, node)| is_ready_alone(node))
        {
            self.except(Exception::ReadyWithoutMajority);
        }
        if self.recovered.is_some_and(|it| it.elapsed() >= RESYNC) {
            self.exception = None;
        }
    }

    /// Returns the exception for a missing instance on node `index`, if the client is connected to
    /// another node that is a ready learner behind a partition.
    fn kept_by_learner(&self, index: usize, facts: &Facts) -> Option<Exception> {
        let owner = &facts.nodes[self.connected_to.filter(|it| *it != index)?];
        let is_serving = owner.is_learner && owner.is_ready && owner.list.is_some();
        (is_serving && owner.is_cut_off).then_some(Exception::KeptByCutOffLearner)
    }

    /// Checks the current lists. Returns the exception that excuses a missing or unhealthy instance.
    pub(super) fn check(&mut self, port: u16, facts: &Facts) -> Result<Option<Exception>, String> {
        self.update_exception(facts);
        let mut failure = None;
        for (index, (history, node)) in self.nodes.iter_mut().zip(&facts.nodes).enumerate() {
            let Some(list) = &node.list else { continue };
            if list.get(&port) == Some(&true) {
                let since = *history.listed_since.get_or_insert(facts.time);
                history.has_known |= self.is_established && since.elapsed() >= SAVE_TIME;
                continue;
            }
            history.listed_since = None;
            // A node that was away has yet to learn of newer registrations.
            let is_resyncing = node.in_majority_since.is_some() && !node.is_in_sync();
            let is_expected = history.has_known || node.is_ready && node.is_in_sync();
            if self.is_established && is_expected && !is_resyncing {
                failure = Some((index, list.contains_key(&port)));
            }
        }
        let Some((index, is_listed)) = failure else {
            let mut majority = self.nodes.iter().zip(&facts.nodes).filter(|it| it.1.is_in_sync());
            self.is_established |= facts.nodes.iter().any(|it| it.is_in_sync())
                && majority
                    .all(|(it, _)| it.listed_since.is_some_and(|it| it.elapsed() >= SAVE_TIME));
            return Ok(None);
        };
        // A node without a majority removes no instance.
        let is_excused = |it: &Exception| match it {
            Exception::ServedByMinority
            | Exception::ReadyWithoutMajority
            | Exception::KeptByCutOffLearner => is_listed || !facts.is_outage,
            Exception::HiddenHang
            | Exception::SecondHang
            | Exception::UnknownLearner
            | Exception::NoRoute
            | Exception::BriefDisconnect
            | Exception::PythonReconnectedTwice => true,
        };
        let exception = self.exception.or_else(|| self.kept_by_learner(index, facts));
        let Some(exception) = exception.filter(is_excused) else {
            let state = if is_listed { "unhealthy" } else { "missing" };
            return Err(format!("is running, but {state} on n{index}"));
        };
        self.is_established = false;
        self.nodes.iter_mut().for_each(|it| it.has_known = false);
        Ok(Some(exception))
    }
}
