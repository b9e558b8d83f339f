//! State of one simulation run: nodes, network, clocks and the checkers' records.

mod settings;

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::key::{DataId, Group, GroupKey, NamespaceId};
use quorate_raft::host::{Host, Simulation};
use quorate_raft::log::{self, LogError};
use quorate_raft::node::Node;
use quorate_raft::node::startup::{PeerCalls, StartError};
use tempfile::TempDir;
use tokio::sync::oneshot;

use crate::disk::CrashMode;
use crate::history::History;
use crate::host::SimulatedHost;
use crate::instances::Instances;
use crate::invariant::no_missed_change::ListenerStates;
use crate::invariant::replicas::Replicas;
use crate::network::Network;
use crate::plan::Plan;
use crate::random::Random;
use crate::scheduler::Scheduler;
use crate::trace::{Trace, trace};

/// Initial time of every wall clock: 2026-01-01.
const EPOCH_MS: u64 = 1_767_225_600_000;

pub(crate) struct World {
    pub(crate) seed: u64,
    pub(crate) plan: Plan,
    pub(crate) trace: Trace,
    pub(crate) network: Network,
    pub(crate) keys: Vec<GroupKey>,
    pub(crate) history: Mutex<History>,
    pub(crate) replicas: Mutex<Replicas>,
    pub(crate) listeners: Mutex<ListenerStates>,
    pub(crate) instances: Mutex<Instances>,
    /// How often each documented exception has excused the loss of a running instance.
    pub(crate) exceptions: Mutex<BTreeMap<String, usize>>,
    /// Whether fault injection has ended. The clients then stop too.
    pub(crate) is_over: AtomicBool,
    /// Whether a disk is lost or damaged, and its node is not yet replaced or repaired. No second
    /// disk may fail meanwhile.
    pub(crate) is_replacing: AtomicBool,
    /// A term, and a channel that receives the first vote cast in a later term. The `VoterCrash`
    /// fault waits on it.
    pub(crate) vote_waiter: Mutex<Option<(u64, oneshot::Sender<GrantedVote>)>>,
    slots: Vec<NodeSlot>,
    scheduler: Arc<Scheduler>,
    failure: Mutex<Option<String>>,
    pub(crate) dir: TempDir,
}

struct NodeSlot {
    data_dir: PathBuf,
    simulated_host: Arc<SimulatedHost>,
    state: Mutex<SlotState>,
}

#[derive(Default)]
struct SlotState {
    running: Option<RunningNode>,
    /// Number of times that the node has started.
    incarnation: u64,
    clock_offset_ms: i64,
    /// Whether the node may stop on its own because a disk fault was injected.
    may_fail: bool,
    is_stopping: bool,
    /// Whether a fault has damaged the node's log at any time in this run.
    has_log_damage: bool,
}

/// A vote that a node has granted.
#[derive(Debug)]
pub(crate) struct GrantedVote {
    pub(crate) voter: usize,
    pub(crate) term: u64,
    voted_for: Option<u64>,
}

#[derive(Clone)]
pub(crate) struct RunningNode {
    pub(crate) node: Node,
    pub(crate) incarnation: u64,
    calls: PeerCalls,
}

impl World {
    pub(crate) fn new(seed: u64) -> Arc<Self> {
        let plan = Plan::new(seed);
        let dir = tempfile::tempdir().expect("a directory");
        let keys = (0..plan.keys).map(key).collect();
        let scheduler = Scheduler::start();
        Arc::new_cyclic(|world: &Weak<Self>| {
            let machines = &plan.environment.machines;
            let slots = (0..machines.len())
                .map(|index| {
                    let trash_dir = dir.path().join(format!("grave{index}"));
                    let scheduler = Arc::clone(&scheduler);
                    let simulated_host = SimulatedHost::new(
                        world.clone(),
                        scheduler,
                        index,
                        seed,
                        machines[index],
                        &trash_dir,
                    );
                    NodeSlot {
                        data_dir: dir.path().join(format!("n{index}")),
                        simulated_host: Arc::new(simulated_host),
                        state: Mutex::default(),
                    }
                })
                .collect();
            Self {
                seed,
                trace: Trace::new(),
                network: Network::new(machines.len(), plan.environment.link_latency, seed),
                keys,
                history: Mutex::default(),
                replicas: Mutex::default(),
                listeners: Mutex::default(),
                instances: Mutex::default(),
                exceptions: Mutex::default(),
                is_over: AtomicBool::new(false),
                is_replacing: AtomicBool::new(false),
                vote_waiter: Mutex::new(None),
                slots,
                scheduler,
                failure: Mutex::new(None),
                dir,
                plan,
            }
        })
    }

    pub(crate) fn nodes(&self) -> usize {
        self.slots.len()
    }

    pub(crate) fn random(&self, component: &str) -> Random {
        Random::new(self.seed, component)
    }

    /// Spawns a task that belongs to no node.
    pub(crate) fn spawn<F>(&self, task: F) -> tokio::task::JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        self.scheduler.spawn(task)
    }

    /// Traces an invariant violation. The first one becomes the run's failure.
    pub(crate) fn report_violation(&self, message: String) {
        trace!(self, "VIOLATION {message}");
        self.failure.lock().get_or_insert(message);
    }

    pub(crate) fn failure(&self) -> Option<String> {
        self.failure.lock().clone()
    }

    pub(crate) fn simulated_host(&self, index: usize) -> &Arc<SimulatedHost> {
        &self.slots[index].simulated_host
    }

    pub(crate) fn host(&self, index: usize) -> Host {
        let simulated_host: Arc<dyn Simulation> =
            Arc::clone(&self.slots[index].simulated_host) as _;
        Host::simulated(simulated_host)
    }

    pub(crate) fn index_of(&self, address: &str) -> Option<usize> {
        (0..self.nodes())
            .find(|index| address == self::address(*index) || address == http_address(*index))
    }

    /// Returns the node if it is up.
    pub(crate) fn running(&self, index: usize) -> Option<RunningNode> {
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

    /// Records that a fault has damaged the node's log on purpose.
    pub(crate) fn allow_log_damage(&self, index: usize) {
        self.slots[index].state.lock().has_log_damage = true;
    }

    /// Checks that a stopped node has not corrupted its own log. The repair at startup would hide
    /// such a bug from the other checkers.
    fn check_log_intact(&self, index: usize) {
        if !self.slots[index].state.lock().has_log_damage
            && let Err(error @ LogError::Corrupt { .. }) = log::verify(&self.log_dir(index))
        {
            self.report_violation(format!("n{index} corrupted its log: {}", error_chain(&error)));
        }
    }

    fn now_ms(&self, index: usize) -> u64 {
        self.true_ms().saturating_add_signed(self.slots[index].state.lock().clock_offset_ms)
    }

    fn true_ms(&self) -> u64 {
        EPOCH_MS + u64::try_from(self.trace.elapsed().as_millis()).unwrap_or_default()
    }

    /// Returns the true time if a majority of the clocks are correct.
    pub(crate) fn majority_time_ms(&self) -> Option<u64> {
        let is_correct = |slot: &&NodeSlot| slot.state.lock().clock_offset_ms == 0;
        let correct = self.slots.iter().filter(is_correct).count();
        (correct * 2 > self.nodes()).then(|| self.true_ms())
    }

    /// Starts a node that is down.
    pub(crate) async fn start(self: &Arc<Self>, index: usize) -> Result<(), Option<StartError>> {
        assert!(
            !self.is_up(index) && self.simulated_host(index).is_idle(),
            "n{index} is up already"
        );
        self.check_log_intact(index);
        let incarnation = {
            let mut state = self.slots[index].state.lock();
            state.incarnation += 1;
            (state.may_fail, state.is_stopping) = (false, false);
            state.incarnation
        };
        trace!(self, "n{index} starts ({incarnation})");
        *self.simulated_host(index).resolved_at.lock() =
            tokio::time::Instant::now() + self.plan.environment.lookup_delay;
        let starting = Node::start_simulated(self.config(index));
        let starting = self.host(index).run(starting).expect("a simulated host");
        let node = match starting.await {
            Ok(Ok(node)) => node,
            Ok(Err(error)) => {
                trace!(self, "n{index} did not start");
                self.simulated_host(index).kill().await;
                return Err(Some(error));
            }
            // The node was killed during startup.
            Err(_) => return Err(None),
        };
        let calls = node.peer_calls();
        let fingerprint = node.store().fingerprint();
        self.observe(index, fingerprint);
        trace!(self, "n{index} is up at revision {}", fingerprint.revision);
        let running = RunningNode { node: node.clone(), incarnation, calls };
        self.slots[index].state.lock().running = Some(running);
        let world = Arc::downgrade(self);
        let watch = async move {
            let reason = node.failed().await;
            if let Some(world) = world.upgrade() {
                world.on_node_exit(index, &reason);
            }
        };
        drop(self.host(index).run(watch));
        Ok(())
    }

    /// Handles a node that stopped on its own, which is allowed only after a disk fault.
    fn on_node_exit(self: &Arc<Self>, index: usize, reason: &str) {
        let (is_stopping, may_fail) = {
            let state = self.slots[index].state.lock();
            (state.is_stopping, state.may_fail)
        };
        trace!(self, "n{index} ended, stopping: {is_stopping}");
        if is_stopping {
            return;
        }
        if !may_fail {
            self.report_violation(format!("n{index} stopped unexpectedly: {reason}"));
        }
        let world = Arc::clone(self);
        self.spawn(async move {
            // Simulate the process exit by killing the remaining tasks.
            world.crash(index, CrashMode::TornPowerLoss).await;
            tokio::time::sleep(Duration::from_millis(300)).await;
            world.restart(index).await;
        });
    }

    /// Kills a node. Returns whether it was up.
    pub(crate) async fn crash(self: &Arc<Self>, index: usize, mode: CrashMode) -> bool {
        let was_up = self.slots[index].state.lock().running.take().is_some();
        let has_registry =
            |index| self.running(index).is_some_and(|it| it.node.is_initial_sync_done());
        self.instances.lock().on_node_killed(index);
        if was_up && !(0..self.nodes()).any(has_registry) {
            self.instances.lock().on_all_nodes_lost();
        }
        let simulated_host = self.simulated_host(index);
        simulated_host.set_paused(false);
        self.sync_paused_nodes();
        simulated_host.kill().await;
        let mut random =
            Random::new(self.seed, &format!("crash {index} {:?}", self.trace.elapsed()));
        let (sectors, names) = simulated_host.disk.lock().crash(mode, &mut random);
        trace!(
            self,
            "n{index} crashed: {mode:?} lost {sectors} sectors, {names} directory changes"
        );
        was_up
    }

    /// Kills a node and wipes its disk, so that it restarts with a new identity.
    pub(crate) async fn lose_disk(self: &Arc<Self>, index: usize) {
        self.crash(index, CrashMode::PowerLoss).await;
        std::fs::remove_dir_all(&self.slots[index].data_dir).expect("remove a data directory");
        trace!(self, "n{index} lost its disk");
    }

    pub(crate) fn data_dir(&self, index: usize) -> &Path {
        &self.slots[index].data_dir
    }

    /// Restarts a node after a crash, retrying while a disk fault prevents it.
    pub(crate) async fn restart(self: &Arc<Self>, index: usize) {
        for _ in 0..200 {
            if self.is_up(index) || !self.simulated_host(index).is_idle() {
                return;
            }
            match self.start(index).await {
                Ok(()) => return,
                Err(None) => return,
                Err(Some(error)) => {
                    let reason = error_chain(&error);
                    let is_fault =
                        reason.contains("injected") || reason.contains("no storage space");
                    if !is_fault {
                        self.report_violation(format!("n{index} failed to start: {reason}"));
                        return;
                    }
                    tokio::time::sleep(Duration::from_millis(250)).await;
                }
            }
        }
    }

    /// Updates the network with the set of paused nodes.
    pub(crate) fn sync_paused_nodes(&self) {
        self.network.change(|index| self.simulated_host(index).is_paused(), |_, _, _| {});
    }

    /// Marks a node as shutting down, so that its exit does not fail the run.
    pub(crate) fn mark_stopping(&self, index: usize) {
        self.slots[index].state.lock().is_stopping = true;
    }

    /// Reports a node's vote to the `VoterCrash` fault, if one is waiting for it. Called after the
    /// node has handled a vote request.
    pub(crate) fn on_vote(&self, voter: usize) {
        let Some(running) = self.running(voter) else { return };
        let status = running.node.status();
        if status.voted_for.is_none() {
            return;
        }
        let vote_waiter = GrantedVote { voter, term: status.term, voted_for: status.voted_for };
        let waiting = self.vote_waiter.lock().take_if(|(term, _)| vote_waiter.term > *term);
        if let Some((_, sender)) = waiting {
            drop(sender.send(vote_waiter));
        }
    }

    /// Checks that a crashed node persisted the vote that it granted.
    pub(crate) fn check_vote_persisted(&self, vote_waiter: &GrantedVote) {
        let stored = log::verify(&self.log_dir(vote_waiter.voter));
        let vote = stored.as_ref().ok().and_then(|log| log.vote);
        let is_persisted = vote.map(|vote| vote.leader_id).is_some_and(|stored| {
            stored.term > vote_waiter.term
                || stored.term == vote_waiter.term
                    && Some(stored.voted_for) == vote_waiter.voted_for
        });
        if !is_persisted {
            self.report_violation(format!(
                "n{} forgot its vote: {vote_waiter:?}, {stored:?}",
                vote_waiter.voter
            ));
        }
    }

    pub(crate) fn log_dir(&self, index: usize) -> PathBuf {
        self.slots[index].data_dir.join("raft")
    }

    /// Returns whether a node sends its clients away, and another node would keep them.
    pub(crate) fn must_leave(&self, index: usize) -> bool {
        let is_ready = |other| self.running(other).is_some_and(|it| it.node.is_ready());
        self.running(index).is_some_and(|it| it.node.staleness().is_some())
            && (0..self.nodes()).any(is_ready)
    }

    /// Returns whether the inode belongs to the node's Raft log.
    pub(crate) fn has_log_file(&self, index: usize, inode: u64) -> bool {
        let files = std::fs::read_dir(self.log_dir(index));
        let inodes = files.into_iter().flatten().flatten().filter_map(|it| it.metadata().ok());
        inodes.into_iter().any(|it| it.ino() == inode)
    }

    /// Records a replica's fingerprint and compares it with the others.
    pub(crate) fn observe(&self, index: usize, fingerprint: quorate_core::store::Fingerprint) {
        let violation = self.replicas.lock().observe(index, fingerprint);
        if let Some(violation) = violation {
            self.report_violation(violation);
        }
    }
}

pub(crate) fn address(index: usize) -> String {
    format!("n{index}:7848")
}

fn http_address(index: usize) -> String {
    format!("n{index}:8848")
}

/// Returns the config key with this index. Clients write only the first few.
pub(crate) fn key(index: usize) -> GroupKey {
    let data_id = DataId::parse(&format!("key{index}")).expect("a data id");
    GroupKey::new(&NamespaceId::public(), &Group::parse("g").expect("a group"), &data_id)
}

/// Formats an error with its chain of sources.
pub(crate) fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text = format!("{text}: {error}");
        cause = error.source();
    }
    text
}
