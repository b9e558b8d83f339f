//! Replicates the other nodes' ephemeral instances to this node, without Raft or a quorum.
//!
//! This node long-polls each peer for the changes after the version that it has. The requests also
//! carry the heartbeats that this node received for the peer's clients. A peer that does not
//! respond is marked unreachable, and its clients move to the node that they contact next.

mod known;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use parking_lot::Mutex;
use quorate_core::naming::Registry;
use quorate_core::naming::registry::Written;
use quorate_core::naming::registry::set::{Delta, SetId};
use quorate_core::naming::registry::silent::Patience;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::clock::Clock;
use crate::host::Host;
use crate::machine::Replica;
use crate::peers::Peers;
use crate::types::{Member, NodeId};

/// Interval at which the member list and instance expiry are checked.
const EVERY: Duration = Duration::from_secs(1);
/// The shorter check interval until this node has synced the other nodes' instances.
const AT_FIRST: Duration = Duration::from_millis(50);
/// Time for which a node without changes holds a sync request. It also bounds the delay of a
/// forwarded heartbeat.
const HELD: Duration = Duration::from_secs(1);
/// Additional time allowed for a response.
const SLACK: Duration = Duration::from_secs(2);
/// Minimum interval between requests to a peer that changes constantly. One request costs both
/// nodes as much as several registrations, and subscribers of such services are notified every 100
/// ms.
const PACE: Duration = Duration::from_millis(50);
/// Retry delay for a peer that does not respond.
const AGAIN: Duration = Duration::from_millis(250);
/// Time without a response after which a peer is marked unreachable.
const SILENT: Duration = Duration::from_secs(1);
/// Timeout for fetching the peers' latest changes on demand.
const CATCH_UP: Duration = Duration::from_secs(1);
/// A check that is overdue by this much means that the process was paused.
const STOPPED: Duration = Duration::from_secs(2);
/// Time after a pause within which clients abandon the requests that stalled during it.
const LATE: Duration = Duration::from_secs(5);
/// Time for which a node with a leader waits for its peers' instances at startup.
const SETTLE: Duration = Duration::from_secs(3);
/// Time after which a node without a leader falls back to its cached instances.
const ALONE: Duration = Duration::from_secs(10);
/// Time after which an unreachable node's instances are removed, unless their clients appear on
/// another node. nacos-sdk-python registers again only every 30 s, and skips a turn if it has not
/// reconnected by then.
const GRACE: Duration = Duration::from_secs(45);
/// Time after which retained orphan instances are removed too. Nacos removes all instances after
/// this time.
const LONGEST: Duration = Duration::from_secs(180);

/// A sync request to the node that owns an instance set or has a copy of it.
#[derive(Debug, Serialize, Deserialize)]
enum Question {
    /// Waits for changes to the node's own set after `known`, and returns a [`Delta`]. `beats`
    /// lists the record versions of the node's clients whose heartbeats the sender received.
    News { known: Written, beats: Vec<u64> },
    /// Like `News`, but returns immediately even without changes.
    Now { known: Written },
    /// Lists the sets that have lost their owner, as [`Silent`]. These include the sender's sets
    /// from before its restart, even if its absence went unnoticed.
    Silent { own: SetId },
    /// Returns part of any set as a [`Delta`], or an empty response.
    Part { set: SetId, since: u64 },
}

/// The sets on a node that have lost their owner.
#[derive(Debug, Serialize, Deserialize)]
struct Silent {
    /// The responding node's own set.
    own: SetId,
    /// Whether the node has finished its initial sync.
    is_settled: bool,
    /// Each orphaned set, with the milliseconds since its owner became unreachable.
    sets: Vec<(SetId, u64)>,
}

/// The replicator of ephemeral instances, and its sync status.
pub(crate) struct Instances {
    peers: Arc<Peers>,
    registry: Arc<Registry>,
    clock: Arc<Clock>,
    tasks: TaskTracker,
    stop: CancellationToken,
    /// The directory of the instance cache file.
    directory: PathBuf,
    held_back_percent: usize,
    /// Whether the initial sync has finished or timed out.
    settled: watch::Sender<bool>,
    /// Whether this node has synced with all peers, or has been ready for `SETTLE`.
    is_informed: AtomicBool,
    /// Whether this node has received the sets of a peer that kept running.
    has_learnt: AtomicBool,
    held_back: AtomicUsize,
    /// The time of the last check at which this node was up to date with its peers.
    looked: watch::Sender<Instant>,
    /// The last pause of this process.
    stopped: Mutex<Option<Stop>>,
}

/// A period during which this process was paused.
#[derive(Debug, Clone, Copy)]
struct Stop {
    /// The last time that the process was seen running.
    began: Instant,
    /// The time at which the process was found running again.
    ended: Instant,
}

impl Instances {
    pub(crate) fn new(
        peers: Arc<Peers>,
        applied: &Replica,
        (tasks, stop): (&TaskTracker, &CancellationToken),
        (directory, held_back_percent): (PathBuf, usize),
    ) -> Self {
        Self {
            peers,
            registry: Arc::clone(&applied.naming),
            clock: Arc::clone(&applied.clock),
            tasks: tasks.clone(),
            stop: stop.clone(),
            directory,
            held_back_percent,
            settled: watch::Sender::new(false),
            is_informed: AtomicBool::new(false),
            has_learnt: AtomicBool::new(false),
            held_back: AtomicUsize::new(0),
            looked: watch::Sender::new(Instant::now()),
            stopped: Mutex::new(None),
        }
    }

    fn host(&self) -> &Host {
        &self.peers.myself.credentials.host
    }

    /// Returns whether the initial sync has finished or timed out.
    pub(crate) fn is_settled(&self) -> bool {
        *self.settled.borrow()
    }

    /// Returns whether this node is in sync with its peers, rather than relying on its cache for
    /// lack of peers.
    pub(crate) fn is_informed(&self) -> bool {
        self.is_informed.load(Ordering::Relaxed) && self.is_current()
    }

    /// Returns the grace period of disconnected clients. See [`crate::node::Node::grace`].
    pub(crate) fn grace(&self) -> Duration {
        let since = self.stopped_since();
        since.map_or(Duration::ZERO, |since| GRACE.saturating_sub(since.elapsed()))
    }

    /// Waits until the initial sync, and the catch-up after a pause, have finished, or until the
    /// deadline.
    pub(crate) async fn settled(&self, deadline: Instant) {
        let mut settled = self.settled.subscribe();
        drop(timeout_at(deadline, settled.wait_for(|settled| *settled)).await);
        let mut looked = self.looked.subscribe();
        drop(timeout_at(deadline, looked.wait_for(is_recent)).await);
    }

    /// Returns the number of instances that outlive their unreachable node because they are too
    /// large a share of their service.
    pub(crate) fn held_back(&self) -> usize {
        self.held_back.load(Ordering::Relaxed)
    }

    pub(crate) fn duties(&self) -> Duties {
        Duties::new(self.peers.id, self.live())
    }

    /// Returns whether this process has run without a pause, or has caught up since the last one.
    pub(crate) fn is_current(&self) -> bool {
        is_recent(&self.looked.borrow())
    }

    /// Returns the start of the last pause, if the process has only just resumed.
    fn stopped_since(&self) -> Option<Instant> {
        let looked = *self.looked.borrow();
        if !is_recent(&looked) {
            return Some(looked);
        }
        let stopped = *self.stopped.lock();
        stopped.filter(|stop| stop.ended.elapsed() < LATE).map(|stop| stop.began)
    }
}

/// Returns whether the check after the one at `looked` is not yet overdue.
fn is_recent(looked: &Instant) -> bool {
    looked.elapsed() <= EVERY + STOPPED
}

impl Instances {
    fn live(&self) -> Vec<NodeId> {
        let members = self.peers.members().into_iter().map(|(id, ..)| id);
        members.filter(|id| self.registry.is_kept(*id)).collect()
    }

    /// Runs a sync task for each peer and expires instances, until the node stops.
    pub(crate) async fn keep(
        self: Arc<Self>,
        runtime: tokio::runtime::Handle,
        is_ready: impl Fn() -> bool,
    ) {
        let (started, mut ready_since) = (Instant::now(), None);
        let mut asked: BTreeMap<NodeId, CancellationToken> = BTreeMap::new();
        loop {
            let is_informed = self.is_informed.load(Ordering::Relaxed);
            let pause = if is_informed { EVERY } else { AT_FIRST };
            if self.stop.run_until_cancelled(sleep(pause)).await.is_none() {
                return;
            }
            let (now, registry) = (Instant::now(), &self.registry);
            let members: BTreeMap<NodeId, Member> =
                self.peers.members().into_iter().map(|(id, member, _)| (id, member)).collect();
            asked.retain(|id, asking| {
                let is_member = members.contains_key(id);
                if !is_member {
                    asking.cancel();
                    registry.fell_silent(*id, now);
                }
                is_member
            });
            for id in members.keys().copied().filter(|id| *id != self.peers.id) {
                asked.entry(id).or_insert_with(|| {
                    let stop = self.stop.child_token();
                    let follow = Arc::clone(&self).follow(id);
                    let until = stop.clone();
                    self.host().spawn(&self.tasks, &runtime, async move {
                        until.run_until_cancelled_owned(follow).await;
                    });
                    stop
                });
            }
            let all: Vec<NodeId> = members.keys().copied().collect();
            registry.keep_only(&all, now);
            if !self.is_current() {
                // During the pause, heartbeats and clients went to other nodes.
                let began = *self.looked.borrow();
                self.stopped.lock().replace(Stop { began, ended: now });
                self.catch_up_after_stop(&all).await;
                let stopped = self.looked.borrow().elapsed();
                registry.excuse(stopped, Instant::now());
            }
            self.tend(now);
            self.looked.send_replace(Instant::now());
            if self.is_informed.load(Ordering::Relaxed) {
                continue;
            }
            ready_since = if is_ready() { ready_since.or(Some(now)) } else { None };
            // A node that has just started does not know the members yet.
            let has_all = all.contains(&self.peers.id) && registry.has_all(&all);
            let is_informed = has_all || ready_since.is_some_and(|since| now >= since + SETTLE);
            if is_informed || now >= started + ALONE {
                self.settle().await;
            }
            self.is_informed.store(is_informed, Ordering::Relaxed);
        }
    }

    async fn settle(&self) {
        if *self.settled.borrow() {
            return;
        }
        // If peers kept running, the age of the cache file counts toward expiry.
        let has_learnt = self.has_learnt.load(Ordering::SeqCst);
        self.load(has_learnt.then_some(LONGEST)).await;
        self.settled.send_replace(true);
    }

    /// Expires instances, including those of unreachable nodes.
    fn tend(&self, now: Instant) {
        let registry = &self.registry;
        registry.look(now);
        let patience =
            Patience { grace: GRACE, held_back_percent: self.held_back_percent, longest: LONGEST };
        let held_back = registry.tend_silent(now, &patience);
        self.held_back.store(held_back, Ordering::Relaxed);
    }

    /// Fetches the peers' latest changes. Skips peers that do not respond.
    pub(crate) async fn catch_up(&self) {
        let others = self.live().into_iter().filter(|id| *id != self.peers.id);
        let all = join_all(others.map(|id| self.catch_up_with(id)));
        drop(timeout(CATCH_UP, all).await);
    }

    /// Catches up after a pause. Retries failed peers, because the pause may have broken the
    /// connections.
    async fn catch_up_after_stop(&self, nodes: &[NodeId]) {
        let others = nodes.iter().copied().filter(|id| *id != self.peers.id);
        let all = join_all(others.map(async |id| {
            while !self.catch_up_with(id).await {
                sleep(AT_FIRST).await;
            }
        }));
        drop(timeout(CATCH_UP, all).await);
    }

    /// Fetches a peer's latest changes. Returns whether the local copy is now complete.
    async fn catch_up_with(&self, id: NodeId) -> bool {
        let registry = &self.registry;
        let question = Question::Now { known: registry.known_of(id) };
        let part = self.ask(id, &question).await.ok();
        let part = part.and_then(|part| Delta::decode(&part).ok());
        part.is_some_and(|part| registry.take(part, Instant::now()))
    }

    /// Syncs with one peer for as long as it is a member.
    async fn follow(self: Arc<Self>, id: NodeId) {
        let registry = &self.registry;
        let mut heard = Instant::now();
        let mut learnt = None;
        loop {
            let known = registry.known_of(id);
            // A restarted peer may have sets in its cache file that this node missed.
            if learnt.is_none_or(|learnt| learnt < known.set) {
                learnt = self.learn(id).await.ok().flatten();
            }
            let question = Question::News { known, beats: registry.beats_for(known.set) };
            let asked = Instant::now();
            let news = self.ask(id, &question).await;
            match news.and_then(|news| Delta::decode(&news).map_err(|error| error.to_string())) {
                Ok(delta) => {
                    heard = Instant::now();
                    let is_complete = registry.take(delta, heard);
                    if is_complete {
                        // If the peer had no changes, it has already held the request for longer.
                        sleep_until(asked + PACE).await;
                    }
                }
                Err(why) => {
                    if heard.elapsed() > SILENT {
                        tracing::debug!(
                            node = format!("{id:016x}"),
                            why,
                            "cannot sync ephemeral instances from peer"
                        );
                        // This process may have been paused itself, so limit how far the outage is
                        // backdated.
                        let now = Instant::now();
                        let least = now.checked_sub(HELD + SLACK + SILENT).unwrap_or(now);
                        registry.fell_silent(id, heard.max(least));
                    }
                    sleep(AGAIN).await;
                }
            }
        }
    }

    /// Fetches a peer's orphaned sets, such as this node's own from before its restart. Returns the
    /// peer's own set once the peer has finished its initial sync.
    async fn learn(&self, id: NodeId) -> Result<Option<SetId>, String> {
        let question = Question::Silent { own: self.registry.me() };
        let silent = self.ask(id, &question).await?;
        let silent = serde_json::from_slice(&silent).map_err(|error| error.to_string())?;
        let Silent { own, is_settled, sets } = silent;
        for (set, silent_ms) in sets {
            let since = Instant::now().checked_sub(Duration::from_millis(silent_ms));
            let mut from = Some(0);
            while let Some(since_version) = from {
                let question = Question::Part { set, since: since_version };
                let part = self.ask(id, &question).await?;
                if part.is_empty() {
                    break;
                }
                let part = Delta::decode(&part).map_err(|error| error.to_string())?;
                from = part.upto();
                self.registry.remember(part, since.unwrap_or_else(Instant::now));
            }
        }
        if is_settled {
            self.has_learnt.store(true, Ordering::SeqCst);
        }
        Ok(is_settled.then_some(own))
    }

    async fn ask(&self, id: NodeId, question: &Question) -> Result<Bytes, String> {
        let question =
            serde_json::to_vec(question).map(Bytes::from).map_err(|it| it.to_string())?;
        let deadline = Instant::now() + HELD + SLACK;
        let answer =
            timeout_at(deadline, self.peers.ask_member(id, question, true, deadline)).await;
        answer.map_err(|_| "request timed out".to_owned())?
    }

    /// Handles a peer's sync request.
    pub(crate) async fn answer(&self, question: &[u8]) -> Result<Bytes, String> {
        let question = serde_json::from_slice(question).map_err(|error| error.to_string())?;
        let registry = &self.registry;
        let delta = match question {
            Question::News { known, beats } => {
                registry.take_beats(known.set, &beats, Instant::now());
                registry.news_for(known, HELD).await
            }
            Question::Now { known } => registry.news_for(known, Duration::ZERO).await,
            Question::Silent { own } => {
                registry.meet(own, Instant::now());
                let ago = |since: Instant| since.elapsed().as_millis();
                let ago = |since| u64::try_from(ago(since)).unwrap_or(u64::MAX);
                let known = registry.known_sets().into_iter();
                let sets = known.filter_map(|(set, since)| Some((set, ago(since?)))).collect();
                let is_settled = *self.settled.borrow();
                let silent = serde_json::to_vec(&Silent { own: registry.me(), is_settled, sets });
                return silent.map(Bytes::from).map_err(|error| error.to_string());
            }
            Question::Part { set, since } => registry.part_of(set, since),
        };
        Ok(delta.map(|delta| delta.encode().into()).unwrap_or_default())
    }
}

/// This node's share of the work that the live nodes divide among themselves. Equal values describe
/// the same share.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Duties {
    nodes: Vec<NodeId>,
    this: NodeId,
}

impl Duties {
    /// Creates the share of node `this`, given the live `nodes`.
    #[must_use]
    pub const fn new(this: NodeId, nodes: Vec<NodeId>) -> Self {
        Self { nodes, this }
    }

    /// Returns whether the work item with this name is assigned to this node.
    #[must_use]
    pub fn include(&self, name: &str) -> bool {
        owner(name, &self.nodes) == Some(self.this)
    }
}

/// Assigns a work item to a node by rendezvous hashing. Nodes with the same list agree, and when a
/// node joins or leaves, only its own items move.
fn owner(name: &str, nodes: &[NodeId]) -> Option<NodeId> {
    let weight = |node: &NodeId| {
        let mut hash = 0xcbf2_9ce4_8422_2325 ^ node;
        for byte in name.bytes() {
            hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }
        hash = (hash ^ (hash >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
        (hash ^ (hash >> 33), *node)
    };
    nodes.iter().copied().max_by_key(weight)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_a_lost_nodes_changes_hands() {
        let mut counts = BTreeMap::new();
        for number in 0..3000 {
            let name = format!("10.0.{}.{}:80#true", number / 250, number % 250);
            let of_three = owner(&name, &[1, 2, 3]).unwrap();
            let of_two = owner(&name, &[3, 1]).unwrap();
            assert!(of_three == of_two || of_three == 2, "{name}");
            *counts.entry(of_three).or_insert(0) += 1;
        }
        assert!(counts.values().all(|count| (800..1200).contains(count)), "{counts:?}");
        assert_eq!(owner("a", &[]), None);
    }
}
