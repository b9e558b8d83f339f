//! The controller, which runs on every node and acts only on the leader. Once per interval it
//! samples the gates of each running or paused rollout and commits the next transition.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use quorate_core::store::State;
use quorate_core::time::Revision;
use quorate_raft::node::Node;
use tokio::time::{MissedTickBehavior, interval};

use super::decision_context::decision_context;
use super::driver::{RolloutDriver, sample_scope};
use super::error::RolloutError;
use super::gates::report::GateReport;
use super::gates::runner::GateRunner;
use super::record::Rollout;
use super::status::{LiveGates, RolloutStatus};
use super::storage::{self, RolloutPhase, StoredRollout};
use super::update::{DecidedTransition, MAX_REACHED};
use super::watch::{StepWatch, WatchAction};
use super::{recovery, starter};
use crate::domain::integrations::Integrations;
use crate::domain::policy::strategy::timing::RolloutTiming;

/// A watch, and the revision of the stored baseline from which it was created.
struct BaselineWatch {
    baseline: Option<Revision>,
    watch: StepWatch,
}

/// Runs the controller.
pub(crate) async fn run(node: Node, integrations: Arc<Integrations>, status: Arc<RolloutStatus>) {
    let probes = Arc::clone(&integrations);
    let runner = GateRunner::new(node.clone(), integrations, RolloutTiming::current().interval);
    let driver = RolloutDriver { node, runner, status };
    // Separate loops, so that starting many rollouts never delays a rollback.
    tokio::join!(starter::run(&driver), run_steps(&driver), recovery::run(&driver, &probes));
}

async fn run_steps(driver: &RolloutDriver) {
    let mut ticks = interval(RolloutTiming::current().interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut watches: BTreeMap<u64, BaselineWatch> = BTreeMap::new();
    loop {
        ticks.tick().await;
        let state = driver.node.store().snapshot();
        driver.status.refresh(&driver.node, &state);
        if !driver.is_leading() {
            watches.clear();
            continue;
        }
        let checks: Vec<_> = RolloutPhase::Active
            .rollouts(&state)
            .map(|stored| (watches.remove(&stored.rollout.id), stored))
            .collect();
        let checks = checks.into_iter().map(|(watch, stored)| check(driver, &state, stored, watch));
        watches = join_all(checks).await.into_iter().collect();
        driver.evict(&state).await;
    }
}

/// Checks one rollout, and returns its ID and its measurements for the next check.
async fn check(
    driver: &RolloutDriver,
    state: &State,
    stored: StoredRollout,
    previous: Option<BaselineWatch>,
) -> (u64, BaselineWatch) {
    let rollout = &stored.rollout;
    let id = stored.rollout.id;
    let baseline = state.kv_entry(&storage::baseline_key(id)).map(|entry| entry.modify_revision);
    let mut watch = match previous {
        Some(previous) if previous.baseline == baseline => previous.watch,
        earlier => {
            StepWatch::new(rollout, storage::baseline(state, id), earlier.map(|it| it.watch))
        }
    };
    let decided = decide(driver, state, rollout, &mut watch).await;
    driver.commit(state, &stored, decided).await;
    (id, BaselineWatch { baseline, watch })
}

/// Samples a rollout's gates. Returns their results, and the first addresses in the cohort.
async fn observe(
    driver: &RolloutDriver,
    state: &State,
    rollout: &Rollout,
    watch: &mut StepWatch,
) -> Result<(GateReport, Vec<String>), RolloutError> {
    let rule = rollout.rule();
    let sample = driver.runner.sample(&sample_scope(state, rollout, &rule)?).await;
    // A single sample lacks the HTTP clients whose long polls the step has just completed.
    let is_first_sample = watch.monitor.listening.configs.is_empty();
    let mut report = watch.record(rollout, &rule, sample, driver.node.date().0);
    driver.runner.measure(&mut watch.monitor, &rule).await;
    watch.monitor.add_external(&mut report);
    let cohort = watch.cohort(&rule).into_iter().take(MAX_REACHED);
    let cohort: Vec<_> = cohort.map(str::to_owned).collect();
    let live = LiveGates {
        step: rollout.progress.step,
        gates: report.gates.clone(),
        clients: Some(report.clients),
        cohort: if is_first_sample { Vec::new() } else { cohort.clone() },
    };
    driver.status.set_gates(rollout.id, live);
    Ok((report, cohort))
}

async fn decide(
    driver: &RolloutDriver,
    state: &State,
    rollout: &Rollout,
    watch: &mut StepWatch,
) -> Result<Option<DecidedTransition>, RolloutError> {
    // A restored cluster must not call the endpoints of the original's rollouts.
    let is_own = driver.node.cluster_id() == Some(rollout.progress.cluster);
    let observed = if is_own { Some(observe(driver, state, rollout, watch).await?) } else { None };
    let (report, reached) = observed.unzip();
    let context = decision_context(&driver.node, state, rollout);
    let decided = match watch.decide(rollout, report.as_ref(), &context) {
        WatchAction::Wait => None,
        WatchAction::Select(step) => {
            DecidedTransition::select(rollout, step, driver.select(state, rollout, step).await?.0)
        }
        WatchAction::StartBake => {
            Some(DecidedTransition::new(driver.start_bake(rollout).await?, None))
        }
        WatchAction::Commit(decided) => Some(*decided),
    };
    let notes = watch.monitor.take_notes();
    let reached = reached.unwrap_or_default();
    let decided = decided.or_else(|| (!notes.is_empty()).then(DecidedTransition::default));
    Ok(decided.map(|decided| DecidedTransition { notes, reached, ..decided }))
}
