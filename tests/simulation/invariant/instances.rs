//! Every node always lists the long-lived instances, deregistered instances do not reappear, and
//! all nodes end with the same instance lists.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_raft::node::Node;
use tokio::time::{Instant, sleep};

use crate::instances::{churn_services, service};
use crate::world::World;

/// Time allowed for a registration to be replicated and persisted on all nodes, even if they
/// restart or are unreachable in turn. It is longer than a random fault lasts.
pub(crate) const PROPAGATION_TIME: Duration = Duration::from_secs(15);
/// Time limit, after the last fault, for the instances of lost connections to expire.
const EXPIRY_TIMEOUT: Duration = Duration::from_secs(70);

/// Returns the number of churn instances that a node still lists.
fn left(world: &World, node: &Node) -> usize {
    let services = churn_services(world);
    services.iter().map(|service| node.naming().view(service).instances.len()).sum()
}

fn ports(node: &Node, name: &str) -> BTreeSet<u16> {
    node.naming().view(&service(name)).instances.iter().map(|it| it.port).collect()
}

/// Checks that every ready node that serves instance lists has all long-lived instances.
pub(crate) fn check(world: &World) {
    for index in 0..world.nodes() {
        let node = world.running(index).map(|running| running.node);
        if node.is_some_and(|node| node.is_ready() && node.has_instance_lists()) {
            check_node(world, index);
        }
    }
}

/// Checks that a running node lists all long-lived instances.
pub(crate) fn check_node(world: &World, index: usize) {
    let long_lived: Vec<u16> = {
        let instances = world.instances.lock();
        let old =
            instances.long_lived.iter().filter(|(_, since)| since.elapsed() > PROPAGATION_TIME);
        old.map(|(port, _)| *port).collect()
    };
    let running = world.running(index).expect("a running node");
    let listed = ports(&running.node, "lasting");
    if let Some(port) = long_lived.iter().find(|port| !listed.contains(port)) {
        world.report_violation(format!("n{index} has lost instance {port} and lists {listed:?}"));
    }
}

/// Waits until all nodes list the long-lived instances and no deregistered ones.
pub(crate) async fn converge(world: &Arc<World>) {
    let started = Instant::now();
    loop {
        let lists: Vec<_> = (0..world.nodes())
            .filter_map(|index| world.running(index))
            .map(|running| (ports(&running.node, "lasting"), ports(&running.node, "passing")))
            .collect();
        let (long_lived, deregistered): (BTreeSet<u16>, BTreeSet<u16>) = {
            let instances = world.instances.lock();
            (
                instances.long_lived.keys().copied().collect(),
                instances.deregistered.keys().copied().collect(),
            )
        };
        let churn_counts: Vec<usize> = (0..world.nodes())
            .filter_map(|index| world.running(index))
            .map(|running| left(world, &running.node))
            .collect();
        let is_churn_removed = churn_counts.iter().all(|left| *left == 0);
        let is_expected = |(listed, short_lived): &(BTreeSet<u16>, BTreeSet<u16>)| {
            *listed == long_lived && short_lived.is_disjoint(&deregistered)
        };
        if is_churn_removed && lists.len() == world.nodes() && lists.iter().all(is_expected) {
            return;
        }
        if started.elapsed() > EXPIRY_TIMEOUT && !is_churn_removed {
            world.report_violation(format!(
                "deregistered instances are still listed: {churn_counts:?}"
            ));
            return;
        }
        if started.elapsed() > EXPIRY_TIMEOUT {
            let registries: Vec<_> = (0..world.nodes())
                .filter_map(|index| world.running(index))
                .map(|running| (running.node.id(), running.node.naming().published(None)))
                .collect();
            world.report_violation(format!(
                "instance lists differ: {lists:?}; deregistered: {deregistered:?}; registries: {registries:#?}"
            ));
            return;
        }
        sleep(Duration::from_millis(200)).await;
    }
}
