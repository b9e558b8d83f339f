//! Deregistering an instance of the client's previous connection.

use super::*;
use crate::naming::ChangeCause::Deregistered;
use crate::naming::ChangeEffect::Removed;
use crate::naming::RegistryTime;

impl TestCluster {
    /// Deregisters port 80 on a new connection to node 1.
    fn deregister_previous(&self, connected_at: RegistryTime) {
        let client = ClientId::for_connection("new");
        let address = instance(80).instance_address();
        self.nodes[1].deregister_previous(&service("s"), &client, &address, connected_at, self.now);
        self.pull_all();
    }

    fn lose_first_node(&self) {
        self.nodes[1..].iter().for_each(|node| node.mark_unreachable(1, self.now));
    }
}

#[tokio::test]
async fn instance_goes_when_its_node_becomes_unreachable() {
    let cluster = TestCluster::new(3);
    cluster.connect(0, "old", &[80]);
    cluster.changes();
    cluster.deregister_previous(cluster.nodes[1].time());
    assert_eq!(cluster.visible_ports(1, "s"), [80], "the connection may still be open");
    assert_eq!(cluster.changes(), []);
    cluster.lose_first_node();
    assert!((1..3).all(|node| cluster.visible_ports(node, "s").is_empty()));
    assert_eq!(cluster.changes(), [(80, Removed, Deregistered)]);
}

#[tokio::test]
async fn moved_client_is_superseded_and_reported_as_deregistered() {
    let cluster = TestCluster::new(2);
    let old = cluster.connect(0, "old", &[80]);
    cluster.deregister_previous(cluster.nodes[1].time());
    cluster.connect(1, "new", &[81]);
    cluster.changes();
    assert!(cluster.nodes[0].superseded_clients(&service("s")).contains(&old));
    cluster.nodes[0].remove(&service("s"), &old, None, None, cluster.now);
    assert_eq!(cluster.changes(), [(80, Removed, Deregistered)]);
}

#[tokio::test]
async fn registration_after_connection_opened_is_spared() {
    let cluster = TestCluster::new(2);
    cluster.connect(0, "old", &[80]);
    let connected_at = cluster.nodes[1].time();
    cluster.pull_all();
    let later = cluster.connect(0, "later", &[80]);
    cluster.deregister_previous(connected_at);
    assert!(!cluster.nodes[0].superseded_clients(&service("s")).contains(&later));
    cluster.changes();
    cluster.lose_first_node();
    assert_eq!(cluster.visible_ports(1, "s"), [80]);
    assert_eq!(cluster.changes(), []);
}

#[tokio::test]
async fn batch_of_failed_node_survives_deregistration_of_one_member() {
    let cluster = TestCluster::new(2);
    cluster.connect(0, "old", &[80, 81]);
    cluster.deregister_previous(cluster.nodes[1].time());
    cluster.lose_first_node();
    let over_http = ClientId::for_address("1.1.1.1", 80);
    let address = instance(80).instance_address();
    cluster.nodes[1].deregister(&service("s"), &over_http, Some(&address), cluster.now);
    assert_eq!(cluster.visible_ports(1, "s"), [80, 81]);
}

#[tokio::test]
async fn members_removed_from_renewed_batch_supersede_previous_batch() {
    let cluster = TestCluster::new(2);
    let old = cluster.connect(0, "old", &[80, 81, 82]);
    let new = cluster.connect(1, "new", &[80, 81, 82]);
    for port in [80, 81] {
        let address = instance(port).instance_address();
        cluster.nodes[1].deregister_from_batch(&service("s"), &new, &address, cluster.now);
        cluster.pull_all();
        assert!(cluster.nodes[0].superseded_clients(&service("s")).contains(&old), "{port}");
    }
}

#[tokio::test]
async fn unknown_address_leaves_no_record() {
    let cluster = TestCluster::new(2);
    cluster.pull_all();
    cluster.deregister_previous(cluster.nodes[1].time());
    assert_eq!(cluster.nodes[1].counts().records, 0);
}
