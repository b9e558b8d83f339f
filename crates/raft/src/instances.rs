//! Keeps this node's copies of the other nodes' ephemeral instances up. Each other node is asked for
//! what came after the version that is here, and answers when there is something; the questions
//! carry the beats that came here for its clients. Who does not answer is silent, and its clients
//! belong to whom they turn to next. None of this waits for a majority.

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

/// How often the list of members and the ages of instances are looked at.
const EVERY: Duration = Duration::from_secs(1);
/// The same while this node does not know the other nodes' instances yet.
const AT_FIRST: Duration = Duration::from_millis(50);
/// How long a node without news lets others wait: also how long a beat may be under way.
const HELD: Duration = Duration::from_secs(1);
/// For an answer beyond that.
const SLACK: Duration = Duration::from_secs(2);
/// Between questions to a node that has news all the time: one costs both nodes as much as several
/// registrations do, and subscribers are told of such services every 100 ms.
const PACE: Duration = Duration::from_millis(50);
/// Between questions to a node that does not answer.
const AGAIN: Duration = Duration::from_millis(250);
/// Without an answer a node counts as silent after this.
const SILENT: Duration = Duration::from_secs(1);
/// For what other nodes have that is not here yet.
const CATCH_UP: Duration = Duration::from_secs(1);
/// When a look at instances is so late, this process was stopped.
const STOPPED: Duration = Duration::from_secs(2);
/// Clients whose requests waited meanwhile give them up until then.
const LATE: Duration = Duration::from_secs(5);
/// How long a node that has a leader waits for the others to say what they know,
const SETTLE: Duration = Duration::from_secs(3);
/// and one that has none, before it believes what it knows itself.
const ALONE: Duration = Duration::from_secs(10);
/// Instances of a silent node go after this, unless their clients were heard elsewhere. nacos-sdk-python
/// registers anew only every 30 s, and passes one turn over when it is not connected again by then.
const GRACE: Duration = Duration::from_secs(45);
/// Those that are held back go after this, as all do in the reference.
const LONGEST: Duration = Duration::from_secs(180);

/// What is asked of the node that keeps a set, or knows one.
#[derive(Debug, Serialize, Deserialize)]
enum Question {
    /// What came after this version of its own set: a [`Delta`]. With the beats for its clients that
    /// came to who asks, by the versions of their records.
    News { known: Written, beats: Vec<u64> },
    /// The same at once, also when there is nothing new.
    Now { known: Written },
    /// The sets that nobody keeps up any more: [`Silent`]. Those that who asks had before its start
    /// are among them, even if nobody has missed it yet.
    Silent { own: SetId },
    /// A part of any set: a [`Delta`], or no bytes.
    Part { set: SetId, since: u64 },
}

/// The sets of a node that nobody keeps up any more.
#[derive(Debug, Serialize, Deserialize)]
struct Silent {
    /// The set that it keeps itself.
    own: SetId,
    /// Whether the node knows what there is: one that has just started does not.
    is_settled: bool,
    /// And for how many milliseconds.
    sets: Vec<(SetId, u64)>,
}

/// Keeps the copies, and knows how good they are.
pub(crate) struct Instances {
    peers: Arc<Peers>,
    registry: Arc<Registry>,
    clock: Arc<Clock>,
    tasks: TaskTracker,
    stop: CancellationToken,
    /// Where the known instances are written.
    directory: PathBuf,
    held_back_percent: usize,
    /// Whether this node has heard what the others know, or has waited long enough.
    settled: watch::Sender<bool>,
    /// Whether it has heard that, or was in touch with them for long enough.
    is_informed: AtomicBool,
    /// Whether a node that kept running has told this one what there is.
    has_learnt: AtomicBool,
    held_back: AtomicUsize,
    /// When instances were looked at last, and all that the others knew was here.
    looked: watch::Sender<Instant>,
    /// The last time that this process was stopped.
    stopped: Mutex<Option<Stop>>,
}

/// A time during which this process did nothing.
#[derive(Debug, Clone, Copy)]
struct Stop {
    /// When it was last seen to run,
    began: Instant,
    /// and when it was found to run again.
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

    /// Whether this node knows the others' instances.
    pub(crate) fn is_settled(&self) -> bool {
        *self.settled.borrow()
    }

    /// Whether it does, and not only for want of others to ask.
    pub(crate) fn is_informed(&self) -> bool {
        self.is_informed.load(Ordering::Relaxed) && self.is_current()
    }

    /// See [`crate::node::Node::grace`].
    pub(crate) fn grace(&self) -> Duration {
        let since = self.stopped_since();
        since.map_or(Duration::ZERO, |since| GRACE.saturating_sub(since.elapsed()))
    }

    /// Waits until this node knows the others' instances, or until the deadline.
    pub(crate) async fn settled(&self, deadline: Instant) {
        let mut settled = self.settled.subscribe();
        drop(timeout_at(deadline, settled.wait_for(|settled| *settled)).await);
        let mut looked = self.looked.subscribe();
        drop(timeout_at(deadline, looked.wait_for(is_recent)).await);
    }

    /// Instances that are kept although their node is long lost, because they are so many.
    pub(crate) fn held_back(&self) -> usize {
        self.held_back.load(Ordering::Relaxed)
    }

    pub(crate) fn duties(&self) -> Duties {
        Duties::new(self.peers.id, self.live())
    }

    /// Whether this process went on all the time, or has caught up since.
    pub(crate) fn is_current(&self) -> bool {
        is_recent(&self.looked.borrow())
    }

    /// Since when this process had been stopped, if it has only just gone on.
    fn stopped_since(&self) -> Option<Instant> {
        let looked = *self.looked.borrow();
        if !is_recent(&looked) {
            return Some(looked);
        }
        let stopped = *self.stopped.lock();
        stopped.filter(|stop| stop.ended.elapsed() < LATE).map(|stop| stop.began)
    }
}

/// Whether no look at instances is overdue since this one.
fn is_recent(looked: &Instant) -> bool {
    looked.elapsed() <= EVERY + STOPPED
}

impl Instances {
    fn live(&self) -> Vec<NodeId> {
        let members = self.peers.members().into_iter().map(|(id, ..)| id);
        members.filter(|id| self.registry.is_kept(*id)).collect()
    }

    /// Runs until the node stops.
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
                // Beats came elsewhere meanwhile, and clients went there.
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
            // A node that has just started does not know of the members yet.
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
        // When others kept running, what is here is as old as it is.
        let has_learnt = self.has_learnt.load(Ordering::SeqCst);
        self.load(has_learnt.then_some(LONGEST)).await;
        self.settled.send_replace(true);
    }

    /// What time does to instances.
    fn tend(&self, now: Instant) {
        let registry = &self.registry;
        registry.look(now);
        let patience =
            Patience { grace: GRACE, held_back_percent: self.held_back_percent, longest: LONGEST };
        let held_back = registry.tend_silent(now, &patience);
        self.held_back.store(held_back, Ordering::Relaxed);
    }

    /// Fetches what the others have at this moment. Those that do not answer are left out.
    pub(crate) async fn catch_up(&self) {
        let others = self.live().into_iter().filter(|id| *id != self.peers.id);
        let all = join_all(others.map(|id| self.catch_up_with(id)));
        drop(timeout(CATCH_UP, all).await);
    }

    /// The stop may have ended the connections to the others: who does not answer is asked again.
    async fn catch_up_after_stop(&self, nodes: &[NodeId]) {
        let others = nodes.iter().copied().filter(|id| *id != self.peers.id);
        let all = join_all(others.map(async |id| {
            while !self.catch_up_with(id).await {
                sleep(AT_FIRST).await;
            }
        }));
        drop(timeout(CATCH_UP, all).await);
    }

    /// True when nothing is left to ask for.
    async fn catch_up_with(&self, id: NodeId) -> bool {
        let registry = &self.registry;
        let question = Question::Now { known: registry.known_of(id) };
        let part = self.ask(id, &question).await.ok();
        let part = part.and_then(|part| Delta::decode(&part).ok());
        part.is_some_and(|part| registry.take(part, Instant::now()))
    }

    /// Keeps up with one node for as long as it is a member.
    async fn follow(self: Arc<Self>, id: NodeId) {
        let registry = &self.registry;
        let mut heard = Instant::now();
        let mut learnt = None;
        loop {
            let known = registry.known_of(id);
            // Whoever has started knows from its file what others may have missed.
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
                        // A node without news has let this one wait already.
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
                        // This process may have been stopped itself.
                        let now = Instant::now();
                        let least = now.checked_sub(HELD + SLACK + SILENT).unwrap_or(now);
                        registry.fell_silent(id, heard.max(least));
                    }
                    sleep(AGAIN).await;
                }
            }
        }
    }

    /// Asks a node what it knows of sets that nobody keeps up any more, such as this node's own of
    /// before its start. Gives the set that it keeps itself once it has all that it can know.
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

    /// Answers what another node asks of instances.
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

/// What this node takes care of: each that answers does a part of what is to be done by one. Equal ones are
/// the same part.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Duties {
    nodes: Vec<NodeId>,
    this: NodeId,
}

impl Duties {
    /// Those of one node, where these answer.
    #[must_use]
    pub const fn new(this: NodeId, nodes: Vec<NodeId>) -> Self {
        Self { nodes, this }
    }

    /// Whether something by this name is among them.
    #[must_use]
    pub fn include(&self, name: &str) -> bool {
        owner(name, &self.nodes) == Some(self.this)
    }
}

/// Which of the nodes takes care of something: all that know of the same nodes say the same, and when
/// one comes or goes, only what was its changes hands (rendezvous hashing).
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
