//! A Java client that finds the cluster through `endpoint` and `/nacos/serverlist`.

use std::net::SocketAddr;
use std::process::Stdio;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::clients::{java, java_client};
use crate::harness::{
    Cluster, Options, READY_TIMEOUT, cluster_command, cluster_status, wait_until, within,
};
use crate::{JVM_START_TIMEOUT, RUN_TIMEOUT};

/// Forwards each connection to the first node that accepts it, as a load balancer would.
async fn balance(listener: TcpListener, nodes: [SocketAddr; 2]) {
    let mut connections = JoinSet::new();
    while let Ok((mut client, _)) = listener.accept().await {
        connections.spawn(async move {
            if let Ok(mut node) = TcpStream::connect(&nodes[..]).await {
                // Either side may close first.
                drop(tokio::io::copy_bidirectional(&mut client, &mut node).await);
            }
        });
    }
}

/// Replaces the only node that the client knows. The load balancer has no gRPC port, so the client
/// can reach the new node only by reading the server list again.
#[tokio::test]
#[ignore = "all-clients: the client refreshes the list every 30 s"]
async fn java_client_follows_a_membership_change_through_the_endpoint() {
    let class_path = java_client("2.5.1").await;
    let mut all = Cluster::start(1).await;
    let new = all.add_node(&Options::default());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = listener.local_addr().unwrap();
    let mut tasks = JoinSet::new();
    tasks.spawn(balance(listener, [all.client(0).address(), all.client(new).address()]));

    let home = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let mut command = java(&class_path);
    command.arg("EndpointClient").arg(endpoint.to_string()).current_dir(home.path());
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().unwrap();
    let mut input = child.stdin.take().unwrap();
    let mut output = BufReader::new(child.stdout.take().unwrap()).lines();
    let line = within("the first publish", JVM_START_TIMEOUT, output.next_line()).await.unwrap();
    assert_eq!(line.as_deref(), Some("ok   before the change"));

    all.node(new).start();
    wait_until("two voters", READY_TIMEOUT, async || {
        let status = cluster_status(all.client(0)).await;
        let voters = status["members"].as_array()?.iter().filter(|it| it["isVoter"] == true);
        (voters.count() == 2).then_some(())
    })
    .await;
    cluster_command(all.client(new), &["transfer-leader", &all.nodes()[new].peer()])
        .await
        .expect_success();
    cluster_command(all.client(new), &["remove", &all.nodes()[0].peer()]).await.expect_success();
    all.node(0).wait_exit(READY_TIMEOUT).await;

    input.write_all(b"\n").await.unwrap();
    let line = within("a publish to the new node", RUN_TIMEOUT, output.next_line()).await.unwrap();
    assert_eq!(line.as_deref(), Some("ok   after the change"));
}
