//! The address-server list, `/nacos/serverlist`.

use crate::harness::{Cluster, Options, cluster_command, wait_until_eq};

const PATH: &str = "/nacos/serverlist?namespace=dev";

fn expected(cluster: &Cluster, nodes: &[usize]) -> (u16, String) {
    let mut lines: Vec<_> =
        nodes.iter().map(|at| format!("{}\n", cluster.client(*at).address())).collect();
    lines.sort();
    (200, lines.concat())
}

async fn listed(cluster: &Cluster, at: usize) -> (u16, String) {
    let response = cluster.client(at).get_path(PATH).await.unwrap();
    (response.status, response.text().to_owned())
}

#[tokio::test]
async fn server_list_keeps_unreachable_members_until_they_are_removed() {
    let mut cluster = Cluster::start(3).await;
    for at in 0..3 {
        assert_eq!(listed(&cluster, at).await, expected(&cluster, &[0, 1, 2]));
    }
    cluster.node(2).kill();
    cluster.leader().await;
    assert_eq!(listed(&cluster, 0).await, expected(&cluster, &[0, 1, 2]));
    cluster_command(cluster.client(0), &["remove", &cluster.nodes()[2].peer()])
        .await
        .expect_success();
    wait_until_eq(expected(&cluster, &[0, 1]), || listed(&cluster, 0)).await;
}

#[tokio::test]
async fn server_list_is_unavailable_before_the_node_joins_a_cluster() {
    let mut cluster = Cluster::prepare(3, &Options::default()).await;
    cluster.node(0).start();
    cluster.nodes()[0].wait_responding().await;
    assert_eq!(listed(&cluster, 0).await.0, 503);
}

#[tokio::test]
async fn server_list_needs_no_credentials_and_ignores_the_context_path() {
    let options = Options::default().with("--auth", "enforce").with("--context-path", "/other");
    let mut cluster = Cluster::prepare_standalone(&options).await;
    cluster.start_all();
    for path in ["/nacos/serverlist", "/other/serverlist"] {
        wait_until_eq(Some(expected(&cluster, &[0]).1), async || {
            Some(cluster.client(0).get_path(path).await.ok()?.text().to_owned())
        })
        .await;
    }
}
