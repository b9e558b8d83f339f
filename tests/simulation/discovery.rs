//! Runs with real SDKs as providers of one service, under faults that last seconds or minutes.
//!
//! - [`scenario`], `faults`: the cluster and its faults.
//! - `fleet`, `provider`, `heartbeat_client`, `grpc_client`: the applications and their SDKs.
//! - `client_network`, `frontend`: the way from a client to the production code of a node.
//! - `checker`, `facts`, `stays_listed`, `exceptions`, `stays_gone`: the guarantees.

mod checker;
mod client_network;
mod exceptions;
mod facts;
mod faults;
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
use tokio::time::{Instant, sleep};

use self::checker::Checker;
use self::client_network::ClientNetwork;
use self::faults::Cluster;
use self::fleet::Fleet;
use self::provider::EventLog;
use self::scenario::Scenario;
use crate::client;
use crate::history::Action;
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

/// Runs a scenario on a cluster that has converged.
pub(crate) async fn run(world: &Arc<World>, scenario: &Scenario) {
    let start = Instant::now() + WARM_UP;
    let network = Arc::new(ClientNetwork::new(world));
    let events = EventLog::default();
    let checker =
        Checker::new(Arc::clone(&network), Arc::clone(&events), scenario.held_back_percent);
    let checker = Arc::new(Mutex::new(checker));
    let kills = Arc::new(Mutex::new(vec![0; world.nodes()]));
    let cluster = Cluster { network, checker, events: Arc::clone(&events), kills };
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
