//! A node warns about a proxy that sends several clients over one gRPC connection.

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
