//! Deregistering one instance of a connection's batch.

use super::*;

fn register_batch(cluster: &TestCluster, node: usize, connection: &str, instances: &[Instance]) {
    let client = ClientId::for_connection(connection);
    cluster.nodes[node].register(&service("s"), &client, instances.into(), cluster.now);
    cluster.pull_all();
}

/// Deregisters a port, and returns whether the connection still has instances.
fn deregister(cluster: &TestCluster, node: usize, connection: &str, port: u16) -> bool {
    let client = ClientId::for_connection(connection);
    let address = instance(port).instance_address();
    cluster.nodes[node].deregister_from_batch(&service("s"), &client, &address, cluster.now)
}

#[tokio::test]
async fn deregistration_matches_address_and_port_in_any_cluster() {
    let cluster = TestCluster::new(2);
    let other_cluster = Instance { cluster: Some("eu".into()), ..instance(80) };
    let other_host = Instance { ip: "2.2.2.2".into(), ..instance(80) };
    register_batch(&cluster, 0, "a", &[instance(80), other_cluster, instance(81), other_host]);
    let change = cluster.nodes[0].change();
    assert!(deregister(&cluster, 0, "a", 99));
    assert_eq!(cluster.nodes[0].change(), change, "no match must notify no subscriber");
    assert!(deregister(&cluster, 0, "a", 80));
    cluster.pull_all();
    assert_eq!(cluster.visible_ports(1, "s"), [81, 80]);
}

#[tokio::test]
async fn rest_of_batch_does_not_displace_newer_registration() {
    let cluster = TestCluster::new(2);
    register_batch(&cluster, 0, "old", &[instance(80), instance(81)]);
    register_batch(&cluster, 1, "new", &[Instance { healthy: false, ..instance(81) }]);
    assert!(deregister(&cluster, 0, "old", 80));
    assert_eq!(cluster.visible_ports(0, "s"), [-81]);
}

#[tokio::test]
async fn deregistration_overrides_batch_left_on_failed_node() {
    let cluster = TestCluster::new(2);
    register_batch(&cluster, 0, "old", &[instance(80), instance(81)]);
    register_batch(&cluster, 0, "other", &[instance(82)]);
    register_batch(&cluster, 1, "new", &[instance(80), instance(81)]);
    cluster.nodes[1].mark_unreachable(1, cluster.now);
    assert!(deregister(&cluster, 1, "new", 80));
    assert_eq!(cluster.visible_ports(1, "s"), [81, 82]);
    assert!(!deregister(&cluster, 1, "new", 81));
    assert_eq!(cluster.visible_ports(1, "s"), [82]);
}
