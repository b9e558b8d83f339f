//! Every node always lists the long-lived instances, deregistered instances do not reappear, and
//! all nodes end with the same instance lists.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_raft::node::Node;
use tokio::time::{Instant, sleep};

use crate::instances::{crowded, service};
use crate::world::World;

/// Time for a registration to be replicated and persisted on all nodes, even if they restart or are
/// unreachable in turn. Longer than any fault.
const SPREAD: Duration = Duration::from_secs(15);
/// Time limit, after the last fault, for the instances of lost connections to expire.
const LIMIT: Duration = Duration::from_secs(70);

/// Returns the number of churn instances that a node still lists.
fn left(world: &World, node: &Node) -> usize {
    let services = crowded(world);
    services.iter().map(|service| node.naming().seen(service).instances.len()).sum()
}

fn ports(node: &Node, name: &str) -> BTreeSet<u16> {
    node.naming().seen(&service(name)).instances.iter().map(|it| it.port).collect()
}

/// Checks that every ready node lists all long-lived instances.
pub(crate) fn check(world: &World) {
    let lasting: Vec<u16> = {
        let instances = world.instances.lock();
        let old = instances.lasting.iter().filter(|(_, since)| since.elapsed() > SPREAD);
        old.map(|(port, _)| *port).collect()
    };
    for index in 0..world.nodes() {
        let Some(running) = world.running(index) else { continue };
        if !running.node.is_ready() {
            continue;
        }
        let seen = ports(&running.node, "lasting");
        if let Some(port) = lasting.iter().find(|port| !seen.contains(port)) {
            world.broken(format!("n{index} has lost instance {port} and lists {seen:?}"));
        }
    }
}

/// Waits until all nodes list the long-lived instances and no deregistered ones.
pub(crate) async fn converge(world: &Arc<World>) {
    let begun = Instant::now();
    loop {
        let lists: Vec<_> = (0..world.nodes())
            .filter_map(|index| world.running(index))
            .map(|running| (ports(&running.node, "lasting"), ports(&running.node, "passing")))
            .collect();
        let (lasting, gone): (BTreeSet<u16>, BTreeSet<u16>) = {
            let instances = world.instances.lock();
            (instances.lasting.keys().copied().collect(), instances.gone.keys().copied().collect())
        };
        let crowd: Vec<usize> = (0..world.nodes())
            .filter_map(|index| world.running(index))
            .map(|running| left(world, &running.node))
            .collect();
        let has_gone = crowd.iter().all(|left| *left == 0);
        let is_fine = |(there, passing): &(BTreeSet<u16>, BTreeSet<u16>)| {
            *there == lasting && passing.is_disjoint(&gone)
        };
        if has_gone && lists.len() == world.nodes() && lists.iter().all(is_fine) {
            return;
        }
        if begun.elapsed() > LIMIT && !has_gone {
            world.broken(format!("deregistered instances are still listed: {crowd:?}"));
            return;
        }
        if begun.elapsed() > LIMIT {
            let held: Vec<_> = (0..world.nodes())
                .filter_map(|index| world.running(index))
                .map(|running| (running.node.id(), running.node.naming().published(None)))
                .collect();
            world.broken(format!(
                "instance lists differ: {lists:?}; deregistered: {gone:?}; registries: {held:#?}"
            ));
            return;
        }
        sleep(Duration::from_millis(200)).await;
    }
}
