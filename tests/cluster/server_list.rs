//! The address-server list, `/nacos/serverlist`.

use crate::harness::{Cluster, Options, cluster, until_is};

const PATH: &str = "/nacos/serverlist?namespace=dev";

fn expected(all: &Cluster, nodes: &[usize]) -> (u16, String) {
    let mut lines: Vec<_> =
        nodes.iter().map(|at| format!("{}\n", all.client(*at).address())).collect();
    lines.sort();
    (200, lines.concat())
}

async fn listed(all: &Cluster, at: usize) -> (u16, String) {
    let response = all.client(at).get_path(PATH).await.unwrap();
    (response.status, response.text().to_owned())
}

#[tokio::test]
async fn server_list_keeps_unreachable_members_until_they_are_removed() {
    let mut all = Cluster::start(3).await;
    for at in 0..3 {
        assert_eq!(listed(&all, at).await, expected(&all, &[0, 1, 2]));
    }
    all.node(2).kill();
    all.leader().await;
    assert_eq!(listed(&all, 0).await, expected(&all, &[0, 1, 2]));
    cluster(all.client(0), &["remove", &all.nodes()[2].peer()]).await.done();
    until_is(expected(&all, &[0, 1]), || listed(&all, 0)).await;
}

#[tokio::test]
async fn server_list_is_unavailable_before_the_node_joins_a_cluster() {
    let mut all = Cluster::prepare(3, &Options::default()).await;
    all.node(0).start();
    all.nodes()[0].answering().await;
    assert_eq!(listed(&all, 0).await.0, 503);
}

#[tokio::test]
async fn server_list_needs_no_credentials_and_ignores_the_context_path() {
    let options = Options::default().with("--auth", "enforce").with("--context-path", "/other");
    let mut all = Cluster::prepare_alone(&options).await;
    all.start_all();
    for path in ["/nacos/serverlist", "/other/serverlist"] {
        until_is(Some(expected(&all, &[0]).1), async || {
            Some(all.client(0).get_path(path).await.ok()?.text().to_owned())
        })
        .await;
    }
}
