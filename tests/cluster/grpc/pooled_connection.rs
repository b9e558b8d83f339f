//! A node reports a proxy that sends several clients over one gRPC connection.

use serde_json::Value;

use crate::auth::fixture::admin_command;
use crate::harness::{Cluster, GrpcClient, READY_TIMEOUT, payload, wait_until_eq, within};

async fn set_up(client: &mut GrpcClient) {
    client.open_stream(payload("HealthCheckResponse", "{}")).await.unwrap();
    for _ in 0..2 {
        client.send(payload("ConnectionSetupRequest", r#"{"abilityTable":{}}"#)).await.unwrap();
        let push = within("the setup", READY_TIMEOUT, client.next()).await.unwrap();
        assert_eq!(push.unwrap().kind, "SetupAckRequest");
    }
}

#[tokio::test]
async fn second_client_causes_warning_but_repeated_setup_does_not() {
    let cluster = Cluster::start(1).await;
    let node = &cluster.nodes()[0];
    let warnings = async || node.log().matches("share one gRPC connection").count();
    let mut client = GrpcClient::connect(node.grpc()).await.unwrap();
    set_up(&mut client).await;
    client.half_close();
    while within("the end of the stream", READY_TIMEOUT, client.next()).await.unwrap().is_some() {}
    set_up(&mut client).await;
    assert_eq!(warnings().await, 0);
    set_up(&mut client.share_connection()).await;
    wait_until_eq(1, warnings).await;
}

async fn count_problems(cluster: &Cluster) -> usize {
    let doctor = admin_command(cluster, &["doctor", "--json"]).await;
    let report: Value = serde_json::from_str(&doctor.stdout).unwrap();
    let all = report["problems"].as_array().unwrap().iter();
    all.filter(|it| it["code"] == "shared_connection").count()
}

#[tokio::test]
async fn shared_connection_is_a_problem_but_replaced_stream_is_not() {
    let cluster = Cluster::start(1).await;
    let mut old = GrpcClient::connect(cluster.nodes()[0].grpc()).await.unwrap();
    set_up(&mut old).await;
    let mut replacement = old.share_connection();
    set_up(&mut replacement).await;
    assert_eq!(count_problems(&cluster).await, 0);
    old.half_close();
    while within("the end of the stream", READY_TIMEOUT, old.next()).await.unwrap().is_some() {}

    let mut other = replacement.share_connection();
    set_up(&mut other).await;
    wait_until_eq(1, || count_problems(&cluster)).await;
    other.half_close();
    // The replacement is older than the other stream, so it would keep the problem if it counted.
    wait_until_eq(0, || count_problems(&cluster)).await;
}
