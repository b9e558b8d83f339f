//! Schedules the handshakes with the other members, and publishes their results.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use super::conflict::ConflictDetector;
use super::conflict::state::ConflictState;
use super::handshake::state::{Handshakes, LocalNode};
use super::handshake::{Handshaker, HelloOutcome};
use super::handshake_results::PeerStatuses;
use crate::node::alarms::{AlarmKind, Alarms};
use crate::node::base_parts::NodeContext;
use crate::node::state_machine::Replica;
use crate::node::tasks::NodeTasks;
use crate::peer::pool::PeerPool;
use crate::types::StoredMembership;

/// Interval between handshakes with each member.
const HELLO_INTERVAL: Duration = Duration::from_secs(2);
/// Replaces `HELLO_INTERVAL` while this node rejects clients because of a possible cluster ID
/// conflict.
const CONFLICT_HELLO_INTERVAL: Duration = Duration::from_millis(200);
/// Delay between a request for an early round of handshakes and the start of that round.
const EARLY_HELLO_DELAY: Duration = Duration::from_millis(50);

/// The task that performs the periodic handshakes with the other members.
pub(crate) struct MemberProber {
    local: Arc<LocalNode>,
    replica: Arc<Replica>,
    peers: Arc<PeerPool>,
    peer_statuses: Arc<PeerStatuses>,
    handshakes: Arc<Handshakes>,
    conflict: Arc<ConflictState>,
    alarms: Arc<Alarms>,
    tasks: Arc<NodeTasks>,
    handshaker: Arc<Handshaker>,
}

impl MemberProber {
    pub(crate) fn new(context: &NodeContext, handshaker: &Arc<Handshaker>) -> Self {
        Self {
            local: Arc::clone(&context.peers.local),
            replica: Arc::clone(&context.replica),
            peers: Arc::clone(&context.peers),
            peer_statuses: Arc::clone(&context.peer_statuses),
            handshakes: Arc::clone(&context.handshakes),
            conflict: Arc::clone(&context.conflict),
            alarms: Arc::clone(&context.alarms),
            tasks: Arc::clone(&context.tasks),
            handshaker: Arc::clone(handshaker),
        }
    }

    /// Performs a handshake with every other member periodically and on demand, until the node
    /// stops. Each response takes effect at once, so an address that times out delays no other
    /// handshake.
    pub(crate) async fn run(self, mut conflicts: ConflictDetector) {
        // A conflict check can wait for a write to `node.json`. The handshakes must continue
        // meanwhile, because they tell a node with a stalled disk that it is behind.
        let check_due = Notify::new();
        let check_conflicts = async {
            while self.tasks.run_until_stopped(check_due.notified()).await.is_some() {
                conflicts.check().await;
            }
        };
        // A peer that does not respond delays the first election by at most one election timeout.
        let limit_first_round = async {
            self.tasks.sleep(self.peers.timing().election_min).await;
            self.handshakes.end_first_round();
        };
        tokio::join!(biased; self.probe_members(&check_due), check_conflicts, limit_first_round);
    }

    async fn probe_members(&self, check_due: &Notify) {
        // Wait until Raft has loaded the membership, so that the first round includes every member.
        self.tasks.run_until_stopped(self.peers.is_initialized()).await;
        let mut in_flight = FuturesUnordered::new();
        let mut pending = BTreeSet::<String>::new();
        let mut results = BTreeMap::new();
        let mut last_round = Instant::now();
        let mut requested = Some(last_round);
        let mut probed = self.peers.stored_membership();
        loop {
            let pause =
                if self.conflict.may_serve() { HELLO_INTERVAL } else { CONFLICT_HELLO_INTERVAL };
            let next_round = requested.unwrap_or(last_round + pause);
            tokio::select! {
                biased;
                () = self.tasks.stopped() => return,
                Some((address, result)) = in_flight.next() => {
                    pending.remove::<String>(&address);
                    results.insert(address, result);
                    self.publish_probes(&results);
                    if pending.is_empty() {
                        self.handshakes.end_first_round();
                        check_due.notify_one();
                    }
                }
                () = self.hello_requested(&probed), if requested.is_none() => {
                    requested = Some(Instant::now() + EARLY_HELLO_DELAY);
                }
                () = sleep_until(next_round) => {
                    last_round = Instant::now();
                    requested = None;
                    probed = self.peers.stored_membership();
                    let addresses = self.start_probe_round();
                    results.retain(|address, _| addresses.contains::<String>(address));
                    self.publish_probes(&results);
                    // Check for cluster ID conflicts now if there is no address to probe, or if
                    // handshakes of the previous round are still pending. Otherwise, the check runs
                    // after this round's last response.
                    if addresses.is_empty() || !pending.is_empty() {
                        check_due.notify_one();
                    }
                    if addresses.is_empty() {
                        self.handshakes.end_first_round();
                    }
                    let idle = addresses.into_iter().filter(|it| pending.insert(it.clone()));
                    in_flight.extend(idle.map(|address| self.handshaker.probe(address)));
                }
            }
        }
    }

    /// Resolves when a round of handshakes is needed ahead of schedule: on request, to read the
    /// peers' clocks after monotonic cluster time was set back, or for a member that `probed` lacks,
    /// which counts as unreachable until its first handshake.
    async fn hello_requested(&self, probed: &StoredMembership) {
        tokio::select! {
            biased;
            () = self.handshakes.hello_needed() => {}
            () = self.replica.clock.was_set_back() => {}
            () = self.peers.member_added(probed) => {}
        }
    }

    /// Returns the addresses for the next round of handshakes, and drops the recorded state of
    /// other addresses and of former members.
    fn start_probe_round(&self) -> BTreeSet<String> {
        let members = self.peers.members();
        let mut addresses: BTreeSet<String> =
            members.iter().map(|it| self.peers.address_of(it.id, &it.member.peer)).collect();
        // Also probe the `peers` setting. If every member has changed its address, the addresses in
        // the membership are all outdated.
        addresses.extend(self.local.peers.iter().cloned());
        addresses.append(&mut self.handshakes.take_callers());
        addresses.remove(&self.local.member.peer);
        if self.peers.cluster.get().is_none() {
            return BTreeSet::new();
        }
        self.peer_statuses.retain(&addresses);
        self.peers.incarnations.retain(|id| members.iter().any(|it| it.id == id));
        addresses
    }

    /// Updates the set of reachable members and the alarms about rejected members, from the last
    /// handshake result of each address.
    fn publish_probes(&self, results: &BTreeMap<String, HelloOutcome>) {
        let mut reachable = BTreeSet::new();
        let mut rejected = BTreeMap::new();
        for result in results.values() {
            match result {
                HelloOutcome::Admitted(id) => {
                    reachable.insert(*id);
                }
                HelloOutcome::Rejected(id, alarm) => {
                    rejected.insert(*id, alarm.clone());
                }
                HelloOutcome::Absent => {}
            }
        }
        // One node ID can be both reachable and rejected: a copy of its data directory is rejected
        // while the original is admitted. Clear an alarm only when the rejection ends.
        self.alarms.clear_matching(
            |it| matches!(it, AlarmKind::MemberRejected(id) if !rejected.contains_key(id)),
        );
        for (id, alarm) in rejected {
            self.alarms.set(AlarmKind::MemberRejected(id), Some(alarm), Duration::ZERO);
        }
        self.handshakes.set_reachable(reachable);
    }
}
