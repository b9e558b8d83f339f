//! Rebalancing moves gRPC clients that ignore a reset request, and keeps their instances listed.

use std::time::Duration;

use super::application::{Application, keeping_instances};
use crate::harness::{
    Cluster, GrpcClient, READY_TIMEOUT, assert_holds, wait_until, wait_until_eq, within,
};

fn counts(apps: &[Application]) -> [usize; 3] {
    [0, 1, 2].map(|node| apps.iter().filter(|app| app.observed().node == Some(node)).count())
}

#[tokio::test]
async fn reload_moves_clients_that_ignore_reset() {
    let cluster = Cluster::start(3).await;
    let apps: Vec<_> = (1..=6).map(|port| Application::grpc(&cluster, &[0, 1, 2], port)).collect();
    let call = async |path| {
        let path = format!("/nacos/v2/core/loader/{path}");
        cluster.client(0).get_path(&path).await.unwrap().text().to_owned()
    };
    keeping_instances(&cluster, apps.len(), async {
        assert_eq!(call("reloadCurrent?count=2").await, "success");
        wait_until_eq([2, 4, 0], async || counts(&apps)).await;
        wait_until_eq("Ok".to_owned(), || call("smartReloadCluster")).await;
        wait_until_eq([2, 2, 2], async || counts(&apps)).await;
    })
    .await;
}

#[tokio::test]
#[ignore = "long-faults: rebalancing is gradual"]
async fn connections_even_out_after_rolling_restart() {
    let mut cluster = Cluster::start(3).await;
    let apps: Vec<_> = (1..=15).map(|port| Application::grpc(&cluster, &[0, 1, 2], port)).collect();
    for node in 0..3 {
        wait_until_eq(apps.len(), async || counts(&apps)[node]).await;
        cluster.node(node).stop().await;
        cluster.node(node).start();
        cluster.wait_ready().await;
    }
    keeping_instances(&cluster, apps.len(), async {
        let even = wait_until("even counts", 4 * READY_TIMEOUT, async || {
            let counts = counts(&apps);
            let difference = counts.iter().max()? - counts.iter().min()?;
            (counts.iter().sum::<usize>() == apps.len() && difference < 4).then_some(counts)
        })
        .await;
        assert_holds("stable counts", Duration::from_secs(20), async || counts(&apps) == even)
            .await;
    })
    .await;
}

#[tokio::test]
#[ignore = "long-faults: rebalancing is gradual"]
async fn rebalancing_skips_python_sdk() {
    let mut cluster = Cluster::start(3).await;
    let (address, mut resets) = (cluster.nodes()[0].grpc(), tokio::task::JoinSet::new());
    for version in ["Nacos-Python-Client:v3.2.0"; 20].into_iter().chain(["Test:v1"; 2]) {
        let mut client = GrpcClient::set_up_with_version(address, version).await.unwrap();
        resets.spawn(async move { client.next_push("ConnectResetRequest").await.map(|_| version) });
    }
    cluster.node(1).stop().await;
    cluster.node(1).start();
    for _ in 0..2 {
        let reset = within("a reset request", 4 * READY_TIMEOUT, resets.join_next()).await;
        assert_eq!(reset.unwrap().unwrap().unwrap(), "Test:v1");
    }
}
