//! Rollout workload. Every node runs the server's decision logic on simulated gate results, while
//! users create and control rollouts through any node, based on that node's possibly outdated state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate::testing::rollout::{
    CohortSelection, DecisionContext, OnUnknown, PauseReason, RolloutContents, RolloutProgress,
    RolloutState, RolloutTiming, SampleHistory, SampleSummary, SampleVerdict, StartConditions,
    StartDecision, StepDecision, Transition, decide_start, decide_step,
};
use quorate_core::command::{Command, Outcome, Transaction};
use quorate_core::model::kv::Precondition;
use quorate_raft::membership::FEATURE_LEVEL;
use quorate_raft::node::Node;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout_at};

use crate::invariant::rollouts::{
    ADDRESSES, BAKE, RolloutLedger, SimulatedRollout, changes, keys, record_write, steps,
};
use crate::random::Random;
use crate::trace::trace;
use crate::world::World;

const TIMING: RolloutTiming = RolloutTiming { interval: Duration::from_millis(40) };
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Time limit for all rollouts to end after the faults have stopped.
const END_TIMEOUT: Duration = Duration::from_secs(20);
/// The ID of the rollout that runs after the faults. Its gates pass, and no user acts on it.
const UNDISTURBED: u64 = 1000;
/// The first ID of the rollouts for which an abort and a completion are proposed at once.
const CONTESTED: u64 = 2000;

/// The rollouts of one run.
pub(crate) struct RolloutWorkload {
    world: Arc<World>,
    ledger: Mutex<RolloutLedger>,
}

impl RolloutWorkload {
    /// Starts the workload. The task ends with the faults; the controllers keep running.
    pub(crate) fn start(world: &Arc<World>) -> (Arc<Self>, JoinHandle<()>) {
        let workload = Arc::new(Self { world: Arc::clone(world), ledger: Mutex::default() });
        for index in 0..world.nodes() {
            drop(world.spawn(Arc::clone(&workload).run_controller(index)));
        }
        (Arc::clone(&workload), world.spawn(workload.run_users()))
    }

    /// Proposes a transaction through a node. Returns whether it is known to have been applied.
    async fn propose(&self, index: usize, transaction: Transaction) -> bool {
        let Some(node) = self.world.running(index).map(|it| it.node) else { return false };
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let request = async move {
            node.wait_for_level(FEATURE_LEVEL, deadline).await
                && (node.propose(Command::Transaction(Box::new(transaction)), deadline).await)
                    .is_ok_and(|reply| reply.outcome == Outcome::Done)
        };
        let mut request = self.world.host(index).run(request).expect("a simulated host");
        let response = timeout_at(deadline + REQUEST_TIMEOUT, &mut request).await;
        request.abort();
        matches!(response, Ok(Ok(true)))
    }

    async fn create(&self, index: usize, id: u64) -> bool {
        let record = record_write(id, &RolloutProgress::default(), Precondition::Absent);
        let changes = changes(id, &Bytes::from_static(b"old"));
        self.propose(index, Transaction { changes, kv: vec![record], ..Transaction::default() })
            .await
    }

    /// Proposes a transition that is based on `rollout`. Returns whether it was applied.
    async fn transit(
        &self,
        index: usize,
        rollout: SimulatedRollout,
        transition: Transition,
    ) -> bool {
        let (SimulatedRollout { id, revision, progress }, steps) = (rollout, steps());
        let Some(after) = progress.after(transition, steps.len()) else { return false };
        let (keys, items) = (keys(id), changes(id, &Bytes::from_static(b"new")));
        let mut transaction =
            RolloutContents { id, steps: &steps, keys: &keys, selected: [&[]; 2], items: &items }
                .transaction(&progress, &after);
        transaction.kv.push(record_write(id, &after, Precondition::Written(revision)));
        let is_applied = self.propose(index, transaction).await;
        if is_applied {
            trace!(self.world, "rollout {id} at n{index}: {transition:?}");
            if let Some(violation) = self.ledger.lock().acknowledge(id, revision) {
                self.world.report_violation(violation);
            }
        }
        is_applied
    }

    /// Returns the rollouts that have not ended, as a node sees them, after checking its state.
    fn open_rollouts(&self, node: &Node) -> Vec<SimulatedRollout> {
        let state = node.store().snapshot();
        let mut rollouts = SimulatedRollout::all(&state);
        for rollout in &rollouts {
            if let Some(violation) = self.ledger.lock().observe(&state, rollout) {
                self.world.report_violation(violation);
            }
        }
        rollouts.retain(|rollout| !rollout.progress.state.has_ended());
        rollouts
    }

    async fn run_users(self: Arc<Self>) {
        let (mut random, mut id) = (self.world.random("rollout users"), 0);
        while !self.world.is_over.load(Ordering::Relaxed) {
            sleep(random.millis(100..500)).await;
            let index = random.below(self.world.nodes());
            let Some(running) = self.world.running(index) else { continue };
            let open = self.open_rollouts(&running.node);
            drop(running);
            if open.len() < 3 {
                id += 1;
                self.create(index, id).await;
                continue;
            }
            let transition = *random.pick(&[
                Transition::Pause(PauseReason::User),
                Transition::Resume { cluster: 0 },
                Transition::Resume { cluster: 0 },
                Transition::Resume { cluster: 0 },
                Transition::End(RolloutState::RolledBack),
                Transition::End(RolloutState::Completed),
                Transition::End(RolloutState::Cancelled),
            ]);
            self.transit(index, *random.pick(&open), transition).await;
        }
    }

    async fn run_controller(self: Arc<Self>, index: usize) {
        let mut random = self.world.random(&format!("rollout controller {index}"));
        let mut samples: BTreeMap<u64, SampleHistory> = BTreeMap::new();
        loop {
            sleep(TIMING.interval).await;
            let is_paused = self.world.simulated_host(index).is_paused();
            let Some(running) = self.world.running(index).filter(|_| !is_paused) else { continue };
            let open = self.open_rollouts(&running.node);
            if !running.node.is_leader() {
                samples.clear();
                continue;
            }
            let context = DecisionContext {
                date: running.node.date().0,
                now: running.node.monotonic_time(),
                cluster: 0,
                is_frozen: false,
                timing: TIMING,
            };
            drop(running);
            let decided: Vec<_> = open
                .into_iter()
                .filter(|rollout| rollout.id < CONTESTED)
                .map(|rollout| {
                    let samples = samples.entry(rollout.id).or_default();
                    (rollout, self.decide(&rollout, samples, &context, &mut random))
                })
                .collect();
            for (rollout, transition) in decided {
                let transition = match transition {
                    Some(Transition::StartBake(_)) => self.start_bake(index, rollout.id).await,
                    other => other,
                };
                if let Some(transition) = transition {
                    self.transit(index, rollout, transition).await;
                }
            }
        }
    }

    /// Commits the start of a bake time, as the server does.
    async fn start_bake(&self, index: usize, id: u64) -> Option<Transition> {
        let (node, decided_at) = (self.world.running(index)?.node, Instant::now());
        let deadline = decided_at + REQUEST_TIMEOUT;
        let request = async move { node.commit_time(deadline).await };
        let mut request = self.world.host(index).run(request).expect("a simulated host");
        let response = timeout_at(deadline + REQUEST_TIMEOUT, &mut request).await;
        request.abort();
        let since = response.ok()?.ok()?.ok()?;
        self.ledger.lock().start_bake(id, since, decided_at);
        Some(Transition::StartBake(since))
    }

    fn decide(
        &self,
        rollout: &SimulatedRollout,
        samples: &mut SampleHistory,
        context: &DecisionContext,
        random: &mut Random,
    ) -> Option<Transition> {
        let (SimulatedRollout { id, progress, .. }, steps) = (*rollout, steps());
        // Some clients are disconnected at each selection, which must not shrink the cohort.
        let listeners: Vec<_> = ADDRESSES.into_iter().filter(|_| random.per_mille(700)).collect();
        let select = |step: usize| CohortSelection {
            threshold: steps[step].selector.threshold(id, None, listeners.iter().copied()),
            clients: 1,
        };
        if progress.state == RolloutState::Pending {
            let conditions = StartConditions {
                not_before: None,
                not_after: u64::MAX,
                is_approved: true,
                is_staged: true,
                active: 0,
            };
            let is_ready = decide_start(&progress, &conditions, context) == StartDecision::Start;
            return is_ready.then(|| Transition::Step(select(0)));
        }
        let verdict = match id % 4 {
            1 if progress.step == 2 => SampleVerdict::Fail,
            2 if random.per_mille(100) => SampleVerdict::Unknown,
            _ => SampleVerdict::Pass,
        };
        let is_delivered = verdict == SampleVerdict::Pass;
        let sample = SampleSummary { verdict, is_delivered, has_listeners: true };
        samples.record(&progress, sample, context.now);
        let decision = decide_step(&progress, &steps, OnUnknown::Pause, samples, context);
        if matches!(decision, StepDecision::Advance | StepDecision::Complete) {
            let baked = self.ledger.lock().baking_time(rollout);
            if baked + crate::locks::CLOCK_TOLERANCE < BAKE {
                self.world.report_violation(format!("{rollout:?} baked for only {baked:?}"));
            }
        }
        Some(match decision {
            StepDecision::Wait => return None,
            StepDecision::Reselect => Transition::Reselect(select(progress.step - 1)),
            StepDecision::StartBake => Transition::StartBake(context.now),
            StepDecision::Advance => Transition::Step(select(progress.step)),
            StepDecision::Complete => Transition::End(RolloutState::Completed),
            StepDecision::Pause(reason) => Transition::Pause(reason),
            StepDecision::Resume => Transition::Resume { cluster: 0 },
            StepDecision::RollBack => Transition::End(RolloutState::RolledBack),
        })
    }

    /// Ends all rollouts and checks the result. Call it after the nodes have converged.
    pub(crate) async fn finish(&self) {
        let node = self.world.running(0).expect("a running node").node;
        assert!(self.create(0, UNDISTURBED).await);
        for id in CONTESTED..CONTESTED + 4 {
            self.race_abort_and_completion(&node, id).await;
        }
        let deadline = Instant::now() + END_TIMEOUT;
        while let Some(open) = self.open_rollouts(&node).first() {
            assert!(Instant::now() < deadline, "{open:?} did not end");
            self.transit(0, *open, Transition::Resume { cluster: 0 }).await;
            sleep(TIMING.interval).await;
        }
        let state = node.store().snapshot();
        assert_eq!(state.all_gray_releases().count(), 0, "a rollout's gray release is left over");
        let all = SimulatedRollout::all(&state);
        let undisturbed = all.iter().find(|it| it.id == UNDISTURBED).expect("the rollout").progress;
        assert_eq!((undisturbed.state, undisturbed.step), (RolloutState::Completed, steps().len()));
        let started = all.iter().filter(|it| it.id < UNDISTURBED && it.progress.step > 0).count();
        assert!(started > 0, "no rollout started during the faults");
        self.ledger.lock().check().into_iter().for_each(|it| self.world.report_violation(it));
    }

    async fn race_abort_and_completion(&self, node: &Node, id: u64) {
        let find = || *self.open_rollouts(node).iter().find(|it| it.id == id).expect("the rollout");
        assert!(self.create(0, id).await);
        assert!(self.transit(0, find(), Transition::Step(CohortSelection::default())).await);
        let (rollout, first) = (find(), usize::from(id.is_multiple_of(2)));
        let (is_aborted, is_completed) = tokio::join!(
            biased;
            self.transit(first, rollout, Transition::End(RolloutState::RolledBack)),
            self.transit(1 - first, rollout, Transition::End(RolloutState::Completed)),
        );
        assert_ne!(is_aborted, is_completed, "exactly one must end rollout {id}");
    }
}
