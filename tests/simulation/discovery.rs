//! Runs with real SDKs as providers of one service, under faults that last seconds or minutes.
//!
//! - [`scenario`]: the cluster and its faults.
//! - `fleet`, `provider`, `heartbeat_client`, `grpc_client`: the applications and their SDKs.
//! - `client_network`, `frontend`: the way from a client to the production code of a node.
//! - `checker`, `facts`, `stays_listed`, `stays_gone`: the guarantees.

mod checker;
mod client_network;
mod facts;
mod fleet;
mod frontend;
mod grpc_client;
mod heartbeat_client;
mod provider;
pub(crate) mod scenario;
mod seeds;
mod stays_gone;
mod stays_listed;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

use self::checker::Checker;
use self::client_network::ClientNetwork;
use self::fleet::Fleet;
use self::frontend::Frontend;
use self::provider::EventLog;
use self::scenario::{Episode, FaultKind, Scenario};
use crate::client;
use crate::disk::CrashMode;
use crate::history::Action;
use crate::nemesis::set_blocks;
use crate::trace::trace;
use crate::world::World;

/// The time before the first fault. It outlasts the grace period of the cluster's start.
const WARM_UP: Duration = Duration::from_secs(50);
/// The interval of checks, in addition to one after each change of a list.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The time after the last fault in which the last providers start and exit.
const COOL_DOWN: Duration = Duration::from_secs(55);
/// Time limit for all nodes to list exactly the running providers, after the last fault.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(250);
/// The interval of writes, without which a stalled disk would have no effect.
const WRITE_INTERVAL: Duration = Duration::from_secs(2);
const THREE_DAYS_MS: i64 = 3 * 86_400_000;

/// The nodes, as the faults of a run see them.
#[derive(Clone)]
struct Cluster {
    network: Arc<ClientNetwork>,
    checker: Arc<Mutex<Checker>>,
    /// The number of faults that keep each node down.
    kills: Arc<Mutex<Vec<u32>>>,
}

/// Runs a scenario on a cluster that has converged.
pub(crate) async fn run(world: &Arc<World>, scenario: &Scenario) {
    let start = Instant::now() + WARM_UP;
    let network = Arc::new(ClientNetwork::new(world));
    let events = EventLog::default();
    let checker =
        Checker::new(Arc::clone(&network), Arc::clone(&events), scenario.held_back_percent);
    let checker = Arc::new(Mutex::new(checker));
    let kills = Arc::new(Mutex::new(vec![0; world.nodes()]));
    let cluster = Cluster { network, checker, kills };
    (0..world.nodes()).for_each(|node| cluster.serve(node));
    for node in 0..scenario.voters {
        drop(world.spawn(Arc::clone(&cluster.network).probe_readiness(node)));
    }
    Fleet::start(&cluster.network, events, &cluster.checker, scenario, start);
    drop(world.spawn(write_periodically(Arc::clone(world))));
    for episode in &scenario.episodes {
        drop(world.spawn(cluster.clone().inject(episode.clone(), start)));
    }
    let mut days_pass_at = scenario.days_pass_at;
    let end = start + scenario.end();
    while world.failure().is_none() {
        sleep(CHECK_INTERVAL).await;
        let now = Instant::now();
        if days_pass_at.take_if(|at| now >= start + *at).is_some() {
            trace!(world, "three days pass");
            (0..world.nodes()).for_each(|node| world.jump_clock(node, THREE_DAYS_MS));
        }
        let mut checker = cluster.checker.lock();
        checker.check();
        if now >= end + COOL_DOWN && checker.has_converged() {
            break;
        }
        if now >= end + CONVERGENCE_TIMEOUT {
            world
                .report_violation("the nodes do not list exactly the running providers".to_owned());
        }
    }
}

async fn write_periodically(world: Arc<World>) {
    let mut random = world.random("writer");
    loop {
        sleep(WRITE_INTERVAL).await;
        let node = random.below(world.nodes());
        let Some(running) = world.running(node) else { continue };
        let action = Action::Publish(world.history.lock().next_value());
        client::write_once(&world, 0, node, running, 0, action, WRITE_INTERVAL).await;
    }
}

impl Cluster {
    /// Starts the client-facing tasks of a node that has started.
    fn serve(&self, index: usize) {
        let world = &self.network.world;
        let Some(running) = world.running(index) else { return };
        let node = running.node;
        let host = world.host(index);
        let frontend = Arc::new(Frontend::new(index, running.incarnation));
        drop(host.run(Arc::clone(&frontend.http).run(node.clone())));
        drop(host.run(Arc::clone(&frontend).send_clients_away(node.clone())));
        self.network.listen(frontend);
        // The server pushes the first change of a service at once, so every list can be received.
        let checker = Arc::clone(&self.checker);
        drop(host.run(async move {
            loop {
                node.naming().changed().await;
                checker.lock().check();
            }
        }));
    }

    async fn inject(self, Episode { kind, node, period }: Episode, start: Instant) {
        let world = &self.network.world;
        let end = start + period.end;
        sleep_until(start + period.start).await;
        trace!(world, "fault {kind:?} n{node} begins");
        match kind {
            FaultKind::Kill => self.kill(node, end).await,
            FaultKind::Pause => self.pause(node, end).await,
            FaultKind::StalledDisk => {
                let disk = &world.simulated_host(node).disk;
                let stalled_until = disk.lock().faults.stalled_until.max(Some(end));
                disk.lock().faults.stalled_until = stalled_until;
                sleep_until(end).await;
            }
            FaultKind::Partition | FaultKind::Vanish => {
                let set = |by| {
                    set_blocks(world, |from, to| (from == node) != (to == node), by);
                    self.network.add_vanished(node, if kind == FaultKind::Vanish { by } else { 0 });
                    self.checker.lock().check();
                };
                set(1);
                sleep_until(end).await;
                set(-1);
            }
        }
        trace!(world, "fault {kind:?} n{node} is over");
    }

    async fn kill(&self, node: usize, end: Instant) {
        let world = &self.network.world;
        self.kills.lock()[node] += 1;
        world.crash(node, CrashMode::ProcessKill).await;
        self.checker.lock().check();
        sleep_until(end).await;
        self.kills.lock()[node] -= 1;
        if self.kills.lock()[node] == 0 {
            world.restart(node).await;
            self.serve(node);
        }
    }

    async fn pause(&self, node: usize, end: Instant) {
        let world = &self.network.world;
        let set = |is_paused| {
            world.simulated_host(node).set_paused(is_paused);
            world.sync_paused_nodes();
            self.checker.lock().check();
        };
        if world.is_up(node) {
            set(true);
            sleep_until(end).await;
            set(false);
        }
    }
}
