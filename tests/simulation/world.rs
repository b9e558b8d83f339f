//! State of one simulation run: nodes, network, clocks and the checkers' records.

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::key::{DataId, Group, GroupKey, NamespaceId};
use quorate_core::poll::Capacity;
use quorate_core::time::WallClock;
use quorate_raft::config::NodeConfig;
use quorate_raft::host::{Host, Simulation};
use quorate_raft::log;
use quorate_raft::node::Node;
use quorate_raft::start::{PeerCalls, StartError};
use quorate_raft::trim::HistoryBounds;
use quorate_raft::types::Member;
use tempfile::TempDir;
use tokio::sync::oneshot;

use crate::disk::Loss;
use crate::gate::Gate;
use crate::history::History;
use crate::instances::Instances;
use crate::invariant::held::Held;
use crate::invariant::replicas::Replicas;
use crate::network::Network;
use crate::plan::Plan;
use crate::random::Random;
use crate::station::Station;
use crate::trace::{Trace, trace};

/// Initial time of every wall clock: 2026-01-01.
const EPOCH_MS: u64 = 1_767_225_600_000;
/// Small, so that segments roll and snapshots are taken and sent many times in a run.
const SEGMENT_BYTES: u32 = 16 << 10;
const SNAPSHOT_EVERY_BYTES: u64 = 12 << 10;
const LOG_KEEP_BYTES: u64 = 6 << 10;

pub(crate) struct World {
    pub(crate) seed: u64,
    pub(crate) plan: Plan,
    pub(crate) trace: Trace,
    pub(crate) network: Network,
    pub(crate) keys: Vec<GroupKey>,
    pub(crate) history: Mutex<History>,
    pub(crate) replicas: Mutex<Replicas>,
    pub(crate) held: Mutex<Held>,
    pub(crate) instances: Mutex<Instances>,
    /// The safety phase has ended: clients and faults stop.
    pub(crate) is_over: AtomicBool,
    /// Whether a disk is lost and the replacement node is not yet a voter. No second disk may be
    /// lost meanwhile.
    pub(crate) is_replacing: AtomicBool,
    /// A term, and a channel that receives the first vote cast in a later term.
    pub(crate) ballot: Mutex<Option<(u64, oneshot::Sender<Ballot>)>>,
    slots: Vec<Slot>,
    gate: Arc<Gate>,
    failure: Mutex<Option<String>>,
    _dir: TempDir,
}

struct Slot {
    data_dir: PathBuf,
    station: Arc<Station>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    running: Option<Running>,
    /// Incremented at each start.
    incarnation: u64,
    clock_offset_ms: i64,
    /// Whether the node may stop on its own because a disk fault was injected.
    may_fail: bool,
    is_stopping: bool,
}

/// A vote that a node has granted.
#[derive(Debug)]
pub(crate) struct Ballot {
    pub(crate) voter: usize,
    pub(crate) term: u64,
    voted_for: Option<u64>,
}

#[derive(Clone)]
pub(crate) struct Running {
    pub(crate) node: Node,
    pub(crate) incarnation: u64,
    calls: PeerCalls,
}

impl World {
    pub(crate) fn new(seed: u64) -> Arc<Self> {
        let plan = Plan::new(seed);
        let dir = tempfile::tempdir().expect("a directory");
        let keys = (0..plan.keys).map(key).collect();
        let gate = Gate::open();
        Arc::new_cyclic(|world: &Weak<Self>| {
            let slots = (0..plan.nodes)
                .map(|index| {
                    let grave = dir.path().join(format!("grave{index}"));
                    let gate = Arc::clone(&gate);
                    let station = Station::new(world.clone(), gate, index, seed, &grave);
                    Slot {
                        data_dir: dir.path().join(format!("n{index}")),
                        station: Arc::new(station),
                        state: Mutex::default(),
                    }
                })
                .collect();
            Self {
                seed,
                trace: Trace::new(),
                network: Network::new(plan.nodes, seed),
                keys,
                history: Mutex::default(),
                replicas: Mutex::default(),
                held: Mutex::default(),
                instances: Mutex::default(),
                is_over: AtomicBool::new(false),
                is_replacing: AtomicBool::new(false),
                ballot: Mutex::new(None),
                slots,
                gate,
                failure: Mutex::new(None),
                _dir: dir,
                plan,
            }
        })
    }

    pub(crate) fn nodes(&self) -> usize {
        self.slots.len()
    }

    pub(crate) fn random(&self, part: &str) -> Random {
        Random::new(self.seed, part)
    }

    /// Spawns a task that belongs to no node.
    pub(crate) fn spawn<F>(&self, task: F) -> tokio::task::JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        self.gate.spawn(task)
    }

    /// Traces an invariant violation. The first one becomes the run's failure.
    pub(crate) fn broken(&self, what: String) {
        trace!(self, "VIOLATION {what}");
        self.failure.lock().get_or_insert(what);
    }

    pub(crate) fn failure(&self) -> Option<String> {
        self.failure.lock().clone()
    }

    pub(crate) fn station(&self, index: usize) -> &Arc<Station> {
        &self.slots[index].station
    }

    pub(crate) fn host(&self, index: usize) -> Host {
        let station: Arc<dyn Simulation> = Arc::clone(&self.slots[index].station) as _;
        Host::simulated(station)
    }

    pub(crate) fn index_of(&self, address: &str) -> Option<usize> {
        (0..self.nodes()).find(|index| address == self::address(*index))
    }

    /// Returns the node if it is up.
    pub(crate) fn running(&self, index: usize) -> Option<Running> {
        self.slots[index].state.lock().running.clone()
    }

    pub(crate) fn calls(&self, index: usize) -> Option<PeerCalls> {
        self.slots[index].state.lock().running.as_ref().map(|running| running.calls.clone())
    }

    pub(crate) fn is_up(&self, index: usize) -> bool {
        self.slots[index].state.lock().running.is_some()
    }

    pub(crate) fn jump_clock(&self, index: usize, by_ms: i64) {
        self.slots[index].state.lock().clock_offset_ms += by_ms;
    }

    /// Sets whether the node may stop on its own without failing the run.
    pub(crate) fn allow_failure(&self, index: usize, may_fail: bool) {
        self.slots[index].state.lock().may_fail = may_fail;
    }

    fn now_ms(&self, index: usize) -> u64 {
        self.true_ms().saturating_add_signed(self.slots[index].state.lock().clock_offset_ms)
    }

    fn true_ms(&self) -> u64 {
        EPOCH_MS + u64::try_from(self.trace.elapsed().as_millis()).unwrap_or_default()
    }

    /// Returns the true time if a majority of the clocks are correct.
    pub(crate) fn date_ms(&self) -> Option<u64> {
        let is_right = |slot: &&Slot| slot.state.lock().clock_offset_ms == 0;
        let right = self.slots.iter().filter(is_right).count();
        (right * 2 > self.nodes()).then(|| self.true_ms())
    }

    fn config(self: &Arc<Self>, index: usize) -> NodeConfig {
        let world = Arc::downgrade(self);
        let now = move || world.upgrade().map_or(EPOCH_MS, |world| world.now_ms(index));
        NodeConfig {
            data_dir: self.slots[index].data_dir.clone(),
            me: Member { peer: address(index), ..Member::default() },
            peers: (0..self.nodes()).map(address).collect(),
            join_only: false,
            command: "quorate cluster".to_owned(),
            auto_replace: false,
            auto_replace_after: Duration::from_secs(30),
            history: HistoryBounds::default(),
            secrets: vec!["secret".to_owned()],
            certificates: None,
            heartbeat: Duration::from_millis(100),
            election_min: Duration::from_millis(400),
            election_max: Duration::from_millis(800),
            snapshot_every_bytes: SNAPSHOT_EVERY_BYTES,
            snapshot_every: Duration::from_secs(3600),
            log_keep_bytes: LOG_KEEP_BYTES,
            segment_bytes: SEGMENT_BYTES,
            capacity: Capacity { polls: 1000, keys: 10_000 },
            now_ms: WallClock::new(now),
            held_back_percent: 50,
            host: self.host(index),
        }
    }

    /// Starts a node that is down.
    pub(crate) async fn start(self: &Arc<Self>, index: usize) -> Result<(), Option<StartError>> {
        assert!(!self.is_up(index) && self.station(index).is_idle(), "n{index} is up already");
        let incarnation = {
            let mut state = self.slots[index].state.lock();
            state.incarnation += 1;
            (state.may_fail, state.is_stopping) = (false, false);
            state.incarnation
        };
        trace!(self, "n{index} starts ({incarnation})");
        let starting = Node::start_simulated(self.config(index));
        let starting = self.host(index).run(starting).expect("a simulated host");
        let node = match starting.await {
            Ok(Ok(node)) => node,
            Ok(Err(error)) => {
                trace!(self, "n{index} did not start");
                self.station(index).kill().await;
                return Err(Some(error));
            }
            // The node was killed during startup.
            Err(_) => return Err(None),
        };
        let calls = node.peer_calls();
        let mark = node.store().fingerprint();
        self.observe(index, mark);
        trace!(self, "n{index} is up at revision {}", mark.revision);
        let running = Running { node: node.clone(), incarnation, calls };
        self.slots[index].state.lock().running = Some(running);
        let world = Arc::downgrade(self);
        let watch = async move {
            let why = node.failed().await;
            if let Some(world) = world.upgrade() {
                world.ended(index, &why);
            }
        };
        drop(self.host(index).run(watch));
        Ok(())
    }

    /// Handles a node that stopped on its own, which is allowed only after a disk fault.
    fn ended(self: &Arc<Self>, index: usize, why: &str) {
        let (is_stopping, may_fail) = {
            let state = self.slots[index].state.lock();
            (state.is_stopping, state.may_fail)
        };
        trace!(self, "n{index} ended, stopping: {is_stopping}");
        if is_stopping {
            return;
        }
        if !may_fail {
            self.broken(format!("n{index} stopped unexpectedly: {why}"));
        }
        let world = Arc::clone(self);
        self.spawn(async move {
            // Simulate the process exit by killing the remaining tasks.
            world.crash(index, Loss::Torn).await;
            tokio::time::sleep(Duration::from_millis(300)).await;
            world.restart(index).await;
        });
    }

    /// Kills a node. Returns whether it was up.
    pub(crate) async fn crash(self: &Arc<Self>, index: usize, loss: Loss) -> bool {
        let was_up = self.slots[index].state.lock().running.take().is_some();
        let knows = |index| self.running(index).is_some_and(|it| it.node.is_settled());
        self.instances.lock().forgot(index);
        if was_up && !(0..self.nodes()).any(knows) {
            self.instances.lock().all_forgot();
        }
        let station = self.station(index);
        station.set_paused(false);
        self.refresh();
        station.kill().await;
        let mut random =
            Random::new(self.seed, &format!("crash {index} {:?}", self.trace.elapsed()));
        let (sectors, names) = station.disk.lock().crash(loss, &mut random);
        trace!(
            self,
            "n{index} crashed: {loss:?} lost {sectors} sectors, {names} directory changes"
        );
        was_up
    }

    /// Kills a node and wipes its disk, so that it restarts with a new identity.
    pub(crate) async fn lose_disk(self: &Arc<Self>, index: usize) {
        self.crash(index, Loss::All).await;
        std::fs::remove_dir_all(&self.slots[index].data_dir).expect("remove a data directory");
        trace!(self, "n{index} lost its disk");
    }

    /// Restarts a node after a crash, retrying while a disk fault prevents it.
    pub(crate) async fn restart(self: &Arc<Self>, index: usize) {
        for _ in 0..200 {
            if self.is_up(index) || !self.station(index).is_idle() {
                return;
            }
            match self.start(index).await {
                Ok(()) => return,
                Err(None) => return,
                Err(Some(error)) => {
                    let why = chain(&error);
                    let is_fault = why.contains("injected") || why.contains("no storage space");
                    if !is_fault {
                        self.broken(format!("n{index} failed to start: {why}"));
                        return;
                    }
                    tokio::time::sleep(Duration::from_millis(250)).await;
                }
            }
        }
    }

    /// Updates the network with the set of paused nodes.
    pub(crate) fn refresh(&self) {
        self.network.change(|index| self.station(index).is_paused(), |_, _, _| {});
    }

    /// Marks a node as shutting down, so that its exit does not fail the run.
    pub(crate) fn stopping(&self, index: usize) {
        self.slots[index].state.lock().is_stopping = true;
    }

    /// Reports a node's vote to a waiting fault, after the node has handled a vote request.
    pub(crate) fn has_voted(&self, voter: usize) {
        let Some(running) = self.running(voter) else { return };
        let status = running.node.status();
        if status.voted_for.is_none() {
            return;
        }
        let ballot = Ballot { voter, term: status.term, voted_for: status.voted_for };
        let waiting = self.ballot.lock().take_if(|(term, _)| ballot.term > *term);
        if let Some((_, tell)) = waiting {
            drop(tell.send(ballot));
        }
    }

    /// Checks that a crashed node persisted the vote that it granted.
    pub(crate) fn check_ballot(&self, ballot: &Ballot) {
        let kept = log::verify(&self.slots[ballot.voter].data_dir.join("raft"));
        let vote = kept.as_ref().ok().and_then(|log| log.vote);
        let is_kept = vote.map(|vote| vote.leader_id).is_some_and(|kept| {
            kept.term > ballot.term
                || kept.term == ballot.term && Some(kept.voted_for) == ballot.voted_for
        });
        if !is_kept {
            self.broken(format!("n{} forgot its vote: {ballot:?}, {kept:?}", ballot.voter));
        }
    }

    /// Returns whether the inode belongs to the node's Raft log.
    pub(crate) fn has_log_file(&self, index: usize, inode: u64) -> bool {
        let files = std::fs::read_dir(self.slots[index].data_dir.join("raft"));
        let inodes = files.into_iter().flatten().flatten().filter_map(|it| it.metadata().ok());
        inodes.into_iter().any(|it| it.ino() == inode)
    }

    /// Records a replica's fingerprint and compares it with the others.
    pub(crate) fn observe(&self, index: usize, mark: quorate_core::store::Fingerprint) {
        let odd = self.replicas.lock().observe(index, mark);
        if let Some(odd) = odd {
            self.broken(odd);
        }
    }
}

pub(crate) fn address(index: usize) -> String {
    format!("n{index}:7848")
}

/// Returns the config key with this index. Clients write only the first few.
pub(crate) fn key(index: usize) -> GroupKey {
    let data_id = DataId::parse(&format!("key{index}")).expect("a data id");
    GroupKey::new(&NamespaceId::public(), &Group::parse("g").expect("a group"), &data_id)
}

/// Formats an error with its chain of sources.
pub(crate) fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text = format!("{text}: {error}");
        cause = error.source();
    }
    text
}
