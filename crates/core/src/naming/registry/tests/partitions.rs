//! Tests of a node that cannot reach several other nodes.

use super::*;

/// Returns three nodes with one connected instance each. Node 0 reaches neither of the others.
fn isolated_node() -> TestCluster {
    let cluster = TestCluster::new(3);
    for (node, port) in cluster.nodes.iter().zip(1..) {
        let client = ClientId::for_connection(&format!("connection {port}"));
        node.register(&service("s"), &client, [instance(port)].into(), cluster.now);
    }
    cluster.register(0, "http", 80);
    cluster.register(1, "http", 81);
    cluster.pull_all();
    (2..=3).for_each(|node| cluster.nodes[0].mark_unreachable(node, cluster.now));
    cluster
}

#[tokio::test]
async fn protection_counts_all_unreachable_nodes_together() {
    let mut cluster = isolated_node();
    cluster.advance(60);
    assert_eq!(cluster.nodes[0].sweep_orphans(cluster.now, &ORPHAN_POLICY, &NoFaults), 2);
    assert_eq!(cluster.visible_ports(0, "s"), [1, 2, 3]);
}

#[tokio::test]
async fn newer_copy_from_old_cache_file_keeps_grace_period() {
    let cluster = TestCluster::new(2);
    let [owner, restarted] = &cluster.nodes[..] else { unreachable!() };
    let saved = cluster.now;
    let restart = cluster.now + ORPHAN_POLICY.grace * 2;
    for (port, since) in [(80, restart), (81, saved)] {
        cluster.register(0, "s", port);
        restarted.restore_orphaned(owner.delta_since(owner.local_set(), 0).unwrap(), since);
    }
    let end = restart + ORPHAN_POLICY.grace;
    let second = Duration::from_secs(1);
    restarted.sweep_orphans(end - second, &ORPHAN_POLICY, &NoFaults);
    assert_eq!(cluster.visible_ports(1, "s"), [80, 81]);
    restarted.sweep_orphans(end + second, &ORPHAN_POLICY, &NoFaults);
    assert!(cluster.visible_ports(1, "s").is_empty());
}
