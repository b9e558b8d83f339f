//! A node in which a background task panics.

use crate::harness::{Cluster, Key, Options, READY_TIMEOUT, quorate, wait_until, within};

#[tokio::test]
async fn panic_of_essential_task_stops_node() {
    for task in ["heartbeats", "notifications", "gRPC listener"] {
        let mut cluster = Cluster::prepare_standalone(&Options::default()).await;
        cluster.node(0).crash_at(Some(task));
        cluster.start_all();
        assert_eq!(cluster.node(0).wait_exit(READY_TIMEOUT).await.code(), Some(1));
        let log = cluster.node(0).log();
        assert!(log.contains("panicked at") && log.contains("the configured crash point"), "{log}");
        assert!(log.ends_with(&format!("fatal error: task {task:?} panicked\n")), "{log}");
    }
}

#[tokio::test]
async fn other_task_restarts_and_raises_alarm() {
    let mut cluster = Cluster::prepare_standalone(&Options::default()).await;
    cluster.node(0).crash_at(Some("health checks"));
    cluster.start_all();
    cluster.wait_ready().await;
    let client = cluster.client(0);
    client.publish(&Key::new("a"), "x").await.acknowledged();
    // The alarm follows the panic message, whose backtrace can take longer than the node's startup.
    let is_raised =
        async || cluster.nodes()[0].log().contains("panicked and restarts").then_some(());
    wait_until("the alarm", READY_TIMEOUT, is_raised).await;
    let server = format!("http://{}", client.address());
    let report = quorate(&["doctor", "--server", &server, "--json"]).await.stdout;
    assert!(report.contains("task_failing") && report.contains("health checks"), "{report}");

    let target = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = target.local_addr().unwrap().port();
    let path =
        format!("/nacos/v1/ns/instance?serviceName=a&ip=127.0.0.1&port={port}&ephemeral=false");
    let register = async || client.call("POST", &path).await.ok().filter(|it| it.status == 200);
    wait_until("a registration", READY_TIMEOUT, register).await;
    within("a health check", READY_TIMEOUT, target.accept()).await.unwrap();
    cluster.node(0).stop().await;
}
