//! The cases in which the guarantees do not keep a running instance, and the end of each. They are
//! the limits of docs/reference/client-failover.md.
//!
//! An exception ends a few seconds after its cause is over and a node of the majority has accepted a
//! heartbeat or a registration. For a gRPC client, it also ends when that registration is overdue.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::client_network::Address;
use super::facts::{Facts, RESYNC};
use super::provider::{ClientEvent, Provider, Sdk};

/// The time after which a request counts as hanging, and within which the peers notice the cause.
const HANG_TIME: Duration = Duration::from_secs(6);
/// The time that a Service needs to route to a node that has become ready.
const ROUTING_DELAY: Duration = Duration::from_secs(7);
/// The 30 s for which a node without a majority must have received every heartbeat, less one.
const STEADY_TIME: Duration = Duration::from_secs(25);
/// A longer gap between two heartbeats means that a node has missed one.
const MAX_GAP: Duration = Duration::from_secs(9);
/// The 25 s of the liveness check, less the time since an idle client's last health check.
const EARLIEST_TIMEOUT: Duration = Duration::from_secs(14);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Exception {
    /// A heartbeat hangs on a node, and the other nodes cannot see that.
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
    /// A gRPC client has failed the liveness check of a node that it cannot reach.
    UnreachableNode,
    /// The Python SDK has closed a working connection.
    PythonReconnectedTwice,
    /// A node has rejected a registration or a heartbeat for rate or capacity.
    Rejected,
}

impl Exception {
    /// Returns whether the exception also explains a removal during an outage.
    const fn removes_in_outage(self) -> bool {
        !matches!(
            self,
            Self::ServedByMinority | Self::ReadyWithoutMajority | Self::KeptByCutOffLearner
        )
    }
}

/// Returns the time from a reconnect or a rejection to the next registration, as the manual states it.
const fn registration_delay(sdk: Sdk) -> Option<Duration> {
    match sdk {
        Sdk::Java1 => None,
        Sdk::Go => Some(Duration::from_secs(1)),
        Sdk::Java2 => Some(Duration::from_secs(3)),
        Sdk::Python => Some(Duration::from_secs(30)),
    }
}

/// A node, and the time of an event there.
type NodeEvent = (usize, Instant);

/// The client's use of one node.
#[derive(Debug, Clone, Default)]
struct NodeUse {
    has_handled_http: bool,
    has_acknowledged: bool,
    /// The first and last of the heartbeats that the node has received in a row without a majority.
    steady: Option<(Instant, Instant)>,
    /// Whether that run has been long enough, and the node has not rejoined a majority since.
    relies_on_heartbeats: bool,
}

/// The exceptions that apply to one running provider.
#[derive(Debug)]
pub(super) struct Exceptions {
    uses_load_balancer: bool,
    registration_delay: Option<Duration>,
    nodes: Vec<NodeUse>,
    /// The HTTP request that the client is waiting for.
    waiting: Option<NodeEvent>,
    /// Whether a request has hung since the last acknowledgment.
    has_hung: bool,
    /// The node on which the client has last registered over gRPC.
    registered_on: Option<usize>,
    /// Whether the client still uses the connection of that registration.
    keeps_connection: bool,
    /// The last reconnect or rejection that no registration has followed.
    unregistered: Option<NodeEvent>,
    /// Each exception, with the acknowledgment that has followed its cause.
    active: BTreeMap<Exception, Option<NodeEvent>>,
}

impl Exceptions {
    pub(super) fn new(provider: &Provider, nodes: usize) -> Self {
        Self {
            uses_load_balancer: provider.servers.contains(&Address::Service),
            registration_delay: registration_delay(provider.sdk),
            nodes: vec![NodeUse::default(); nodes],
            waiting: None,
            has_hung: false,
            registered_on: None,
            keeps_connection: false,
            unregistered: None,
            active: BTreeMap::new(),
        }
    }

    fn begin(&mut self, exception: Exception) {
        self.active.insert(exception, None);
    }

    fn recover(&mut self, acknowledgment: NodeEvent) {
        for recovery in self.active.values_mut() {
            recovery.get_or_insert(acknowledgment);
        }
    }

    fn stop_waiting(&mut self, time: Instant) {
        self.has_hung |= self.waiting.take().is_some_and(|(_, since)| time >= since + HANG_TIME);
    }

    pub(super) fn record(&mut self, time: Instant, event: ClientEvent, facts: &Facts) {
        match event {
            ClientEvent::Sent { node } => {
                self.stop_waiting(time);
                self.waiting = Some((node, time));
            }
            ClientEvent::Handled { node } => {
                let usage = &mut self.nodes[node];
                let is_http = self.waiting.is_some();
                usage.has_handled_http |= is_http;
                let run = usage.steady.filter(|(_, last)| time < *last + MAX_GAP);
                let first = run.map_or(time, |(first, _)| first);
                let is_minority = facts.nodes[node].in_majority_since.is_none();
                usage.steady = is_minority.then_some((first, time));
                usage.relies_on_heartbeats |= is_http && is_minority && time >= first + STEADY_TIME;
            }
            ClientEvent::Registered { node } | ClientEvent::Renewed { node } => {
                self.registered_on = self.waiting.take().is_none().then_some(node);
                self.keeps_connection = true;
                self.unregistered = None;
                self.has_hung = false;
                self.nodes[node].has_acknowledged = true;
                if facts.nodes[node].in_majority_since.is_some() {
                    self.recover((node, time));
                }
            }
            ClientEvent::Failed => {
                self.stop_waiting(time);
                let has_endpoints = facts.last_outage.is_none_or(|it| time >= it + ROUTING_DELAY);
                if self.uses_load_balancer && has_endpoints {
                    self.begin(Exception::NoRoute);
                }
            }
            ClientEvent::Disconnected => {
                self.keeps_connection = false;
                self.unregistered = None;
            }
            ClientEvent::Connected { node } => {
                self.keeps_connection = false;
                self.unregistered = Some((node, time));
            }
            ClientEvent::Rejected { node } => {
                self.unregistered = Some((node, time));
                self.begin(Exception::Rejected);
            }
            ClientEvent::ReconnectedTwice => self.begin(Exception::PythonReconnectedTwice),
            ClientEvent::SentAway
            | ClientEvent::Stopping
            | ClientEvent::Deregistered { .. }
            | ClientEvent::Exited => {}
        }
    }

    /// Begins the exceptions whose cause is present, and ends those whose bound has passed.
    pub(super) fn update(&mut self, facts: &Facts) {
        if let Some(index) = self.registered_on.filter(|_| self.keeps_connection) {
            self.recover((index, facts.time));
        }
        self.update_heartbeats(facts);
        self.update_connection(facts);
        self.active.retain(|_, recovery| {
            // A node that fails meanwhile may not have replicated the acknowledged request.
            recovery.take_if(|(node, _)| facts.nodes[*node].in_majority_since.is_none());
            recovery.is_none_or(|(_, time)| time.elapsed() < RESYNC)
        });
        if let Some(delay) = self.registration_delay
            && let Some((index, since)) = &mut self.unregistered
        {
            let node = &facts.nodes[*index];
            if node.lost_since.is_some() || node.has_vanished() || node.is_stale {
                *since = facts.time;
            } else if since.elapsed() >= delay + RESYNC {
                self.active.clear();
            }
        }
    }

    fn update_heartbeats(&mut self, facts: &Facts) {
        let is_owner_lost = facts.nodes.iter().any(|it| !it.is_learner && it.lost_since.is_some());
        for (index, node) in facts.nodes.iter().enumerate() {
            let usage = &mut self.nodes[index];
            // The next owner of the instance does not know which learner the client has used.
            usage.has_acknowledged &= !(node.is_learner && is_owner_lost);
            let is_alone = node.in_majority_since.is_none();
            usage.relies_on_heartbeats &= is_alone && node.incarnation.is_some();
            if usage.relies_on_heartbeats {
                self.begin(Exception::ServedByMinority);
            } else if usage.has_handled_http && node.is_learner && is_alone {
                self.begin(Exception::ReadyWithoutMajority);
            }
        }
        let Some((index, since)) = self.waiting else { return };
        let node = &facts.nodes[index];
        if !node.is_paused && !node.has_vanished() {
            return;
        }
        if (node.is_cut_off || !node.is_paused) && since.elapsed() < HANG_TIME {
            self.begin(Exception::HiddenHang);
        } else if self.has_hung && facts.has_majority {
            self.begin(Exception::SecondHang);
        } else if node.is_learner && !self.nodes[index].has_acknowledged {
            self.begin(Exception::UnknownLearner);
        }
    }

    fn update_connection(&mut self, facts: &Facts) {
        let Some(node) = self.registered_on.map(|it| &facts.nodes[it]) else { return };
        if node.is_stale || node.incarnation.is_none() {
            return;
        }
        if node.vanished_since.is_some_and(|it| it.elapsed() >= EARLIEST_TIMEOUT) {
            self.begin(Exception::UnreachableNode);
        } else if node.has_just_reappeared() && !self.keeps_connection {
            self.begin(Exception::BriefDisconnect);
        } else if node.is_learner && node.is_ready && node.is_cut_off && node.list.is_some() {
            self.begin(Exception::KeptByCutOffLearner);
        }
    }

    /// Returns the exception that explains why the instance is unhealthy on a node or, unless
    /// `is_listed`, missing there.
    pub(super) fn find(&self, node: usize, is_listed: bool, facts: &Facts) -> Option<Exception> {
        let is_own_node = self.keeps_connection && self.registered_on == Some(node);
        self.active.keys().copied().find(|it| {
            (is_listed || !facts.is_outage || it.removes_in_outage())
                && !(is_own_node && *it == Exception::KeptByCutOffLearner)
        })
    }
}
