//! One simulation run: bootstraps the cluster, runs clients and faults, heals, and checks the
//! invariants.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_raft::node::alarms::AlarmKind;
use tokio::time::{sleep, timeout};

use crate::disk::CrashMode;
use crate::invariant::{
    self, acknowledged, at_most_once, converged, linearizable, no_missed_change, phantom,
};
use crate::locks::{self, Locks};
use crate::rollouts::RolloutWorkload;
use crate::trace::trace;
use crate::world::World;
use crate::{client, discovery, encryption, instances, listener, nemesis};

/// Interval between invariant checks during a run.
const CHECK_INTERVAL: Duration = Duration::from_millis(40);
/// Time limit for clients to finish their last operation.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(20);
/// Time allowed for listeners to be notified of the last change.
const NOTIFY_GRACE: Duration = Duration::from_secs(2);

thread_local! {
    /// The messages of the panics on this thread, which runs one simulation at a time.
    static PANICS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

/// The result of a run.
#[derive(Debug)]
pub(crate) struct Report {
    pub(crate) seed: u64,
    pub(crate) hash: (u64, u64),
    pub(crate) simulated: Duration,
    pub(crate) operations: usize,
    pub(crate) acknowledged: usize,
    pub(crate) compared: u64,
    /// How often each documented exception has excused the loss of a running instance.
    pub(crate) exceptions: BTreeMap<String, usize>,
    /// The first invariant violation.
    pub(crate) failure: Option<String>,
    pub(crate) tail: String,
}

/// Installs a hook that records panics. A panic in a detached task would otherwise go unnoticed.
pub(crate) fn record_panics() {
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        PANICS.with_borrow_mut(|panics| panics.push(panic.to_string()));
        before(panic);
    }));
}

/// Returns a runtime on this thread whose clock advances only while all tasks are idle.
pub(crate) fn paused_runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("a runtime")
}

/// Runs one seed on this thread.
pub(crate) fn run(seed: u64) -> Report {
    PANICS.with_borrow_mut(Vec::clear);
    let runtime = paused_runtime();
    let world = runtime.block_on(async { World::new(seed) });
    let result = std::panic::catch_unwind(AssertUnwindSafe(|| {
        let world = Arc::clone(&world);
        // Spawn the scenario so that the deterministic scheduler orders it too.
        let result =
            runtime.block_on(async { world.spawn(run_scenario(Arc::clone(&world))).await });
        result.expect("the scenario does not panic");
    }));
    if result.is_err() {
        world.report_violation("the simulation panicked".to_owned());
    }
    for panic in PANICS.with_borrow_mut(std::mem::take) {
        world.report_violation(format!("panic: {panic}"));
    }
    let simulated = runtime.block_on(async { world.trace.elapsed() });
    world.trace.write();
    let history = world.history.lock();
    let acknowledged = history.operations.iter().filter(|it| it.outcome.revision().is_some());
    let report = Report {
        seed,
        hash: world.trace.hash(),
        simulated,
        operations: history.operations.len(),
        acknowledged: acknowledged.count(),
        compared: world.replicas.lock().compared,
        exceptions: world.exceptions.lock().clone(),
        failure: world.failure(),
        tail: world.trace.tail(),
    };
    drop(history);
    // Drop the runtime and its tasks before `world`, because the tasks use it.
    drop(runtime);
    report
}

async fn run_scenario(world: Arc<World>) {
    trace!(world, "seed {} {:?}", world.seed, world.plan);
    let starts: Vec<_> = (0..world.nodes())
        .map(|index| {
            let world = Arc::clone(&world);
            world.clone().spawn(async move { world.restart(index).await })
        })
        .collect();
    for start in starts {
        start.await.expect("a start");
    }
    nemesis::members::add_learners(&world).await;
    if !converged::wait_for_convergence(&world).await {
        return;
    }
    if let Some(scenario) = &world.plan.discovery {
        return discovery::run(&world, scenario).await;
    }
    let check_periodically = world.spawn(check_periodically(Arc::clone(&world)));
    for number in 0..world.plan.listeners {
        drop(world.spawn(listener::listen(Arc::clone(&world), number)));
    }
    for port in 1..4 {
        drop(world.spawn(instances::run_heartbeat_instance(Arc::clone(&world), port)));
        drop(world.spawn(instances::run_connected_instance(Arc::clone(&world), 10 + port)));
    }
    let mut clients = Vec::new();
    clients.push(world.spawn(instances::run_short_lived_instances(Arc::clone(&world), 0)));
    clients.push(world.spawn(instances::run_short_lived_instances(Arc::clone(&world), 1)));
    clients.push(world.spawn(instances::run_churn(Arc::clone(&world))));
    let locks = Arc::new(Locks::default());
    for number in 0..2 {
        clients.push(world.spawn(locks::run_lock_client(
            Arc::clone(&world),
            Arc::clone(&locks),
            number,
        )));
    }
    for number in 0..world.plan.writers {
        clients.push(world.spawn(client::write(Arc::clone(&world), number)));
    }
    for number in 0..world.plan.readers {
        clients.push(world.spawn(client::read(Arc::clone(&world), 100 + number)));
    }
    if world.plan.is_encrypted {
        clients.push(world.spawn(encryption::rotate_keys(Arc::clone(&world))));
    }
    let rollouts = world.plan.has_rollouts.then(|| RolloutWorkload::start(&world));
    let (rollouts, users) = rollouts.unzip();
    clients.extend(users);
    let faults = world.spawn(nemesis::run(Arc::clone(&world)));
    sleep(world.plan.safety_phase).await;
    world.is_over.store(true, Ordering::Relaxed);
    if let Err(error) = faults.await {
        world.report_violation(format!("nemesis: {error}"));
    }
    for client in clients {
        match timeout(world.plan.environment.for_failover(CLIENT_TIMEOUT), client).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => world.report_violation(format!("client task failed: {error}")),
            Err(_) => world.report_violation("a client did not finish in time".to_owned()),
        }
    }
    nemesis::heal(&world).await;
    if world.plan.has_outage && converged::wait_for_convergence(&world).await {
        nemesis::outages::run(&world).await;
        nemesis::heal(&world).await;
    }
    if let Some(rollouts) = rollouts
        && converged::wait_for_convergence(&world).await
    {
        rollouts.finish().await;
    }
    finish(&world).await;
    check_periodically.abort();
}

async fn finish(world: &Arc<World>) {
    if !converged::wait_for_convergence(world).await {
        return;
    }
    converged::check_availability(world).await;
    locks::check_expiry(world).await;
    // Let the last change reach all nodes.
    sleep(NOTIFY_GRACE).await;
    instances::deregister_churn(world).await;
    invariant::instances::converge(world).await;
    if world.plan.is_encrypted {
        encryption::check_rewritten(world).await;
    }
    // Acknowledged writes must be durable: cut all power and discard unsynced data.
    for index in 0..world.nodes() {
        world.crash(index, CrashMode::PowerLoss).await;
    }
    for index in 0..world.nodes() {
        world.restart(index).await;
    }
    if !converged::wait_for_convergence(world).await {
        return;
    }
    sleep(NOTIFY_GRACE).await;
    no_missed_change::check_final(world);
    acknowledged::check(world);
    at_most_once::check(world);
    let history = world.history.lock();
    let mut violations = phantom::check(&history);
    violations.extend(linearizable::check(&history, world.keys.len()));
    drop(history);
    violations.into_iter().for_each(|violation| world.report_violation(violation));
    trace!(world, "checked");
}

async fn check_periodically(world: Arc<World>) {
    let mut reads = invariant::reads::RejectedReads::default();
    loop {
        sleep(CHECK_INTERVAL).await;
        for index in 0..world.nodes() {
            if let Some(running) = world.running(index) {
                world.observe(index, running.node.store().fingerprint());
                let alarms = running.node.alarms_by_kind();
                if alarms.keys().any(|kind| matches!(kind, AlarmKind::Diverged(_))) {
                    world.report_violation(format!("n{index} reports divergence: {alarms:?}"));
                }
            }
        }
        reads.check(&world);
        no_missed_change::check(&world);
        invariant::instances::check(&world);
    }
}
