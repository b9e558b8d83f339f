//! The restrictions on outbound requests, and the secrecy of endpoint and webhook secrets. Every
//! target is a server that the test starts on loopback.

use std::net::{Ipv4Addr, SocketAddr};

use serde_json::json;

use super::get;
use crate::auth::fixture::{admin_command, admin_ok};
use crate::harness::{
    Cluster, Key, Options, RECEIVER_BODY, ReceiverMode, WebhookReceiver, wait_until_eq,
};

const TOKEN: &str = "private-endpoint-token";

/// Points the endpoint `hook` at a URL, and returns the output of a test delivery, which must fail.
async fn failed_test(cluster: &Cluster, url: &str) -> String {
    set_endpoint(cluster, url, "*").await;
    let output = admin_command(cluster, &["webhook", "test", "hook"]).await;
    assert_eq!(output.code, Some(1), "{output:?}");
    output.stdout
}

async fn set_endpoint(cluster: &Cluster, url: &str, namespaces: &str) -> String {
    let body =
        json!({"url": url, "namespaces": namespaces, "authorization": format!("Bearer {TOKEN}")});
    let response =
        cluster.client(0).put_json("/quorate/v1/endpoints/hook", &body.to_string()).await;
    let response = response.unwrap();
    assert_eq!(response.status, 200, "{response:?}");
    response.text().to_owned()
}

#[tokio::test]
async fn outbound_requests_reach_only_allowed_networks_and_reveal_no_secret() {
    let (allowed, proxy) = (WebhookReceiver::start().await, WebhookReceiver::start().await);
    let outside = WebhookReceiver::start_at(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).await;
    let mut cluster = Cluster::prepare_standalone(&Options::default().with("--log", "debug")).await;
    let own = cluster.client(0).address();
    let networks = [allowed.address, proxy.address, own].map(|it| format!("{}/32", it.ip()));
    cluster.node(0).set_flag("--outbound-networks", &networks.join(","));
    let variables = ["HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "http_proxy"];
    let variables = variables.map(|name| format!("{name}=http://{}", proxy.address));
    cluster.node(0).set_wrapper([&["env".to_owned()], &variables[..]].concat());
    cluster.start_all();
    cluster.wait_ready().await;
    let client = cluster.client(0);
    let secret = allowed.subscribe(client, "hook").await;

    let mut shown = Vec::new();
    let by_name = format!("http://localhost:{}/", outside.address.port());
    for url in [outside.url(), by_name, format!("http://{own}/quorate/v1/changes")] {
        let output = failed_test(&cluster, &url).await;
        assert!(output.contains("not allowed by outbound_networks"), "{url}: {output}");
        shown.push(output);
    }
    allowed.set_mode(ReceiverMode::Redirect(outside.url()));
    shown.push(failed_test(&cluster, &allowed.url()).await);
    // The leader's deliveries have the same restrictions as a test delivery.
    client.publish(&Key::new("a"), "x").await.acknowledged();
    let last_error = async || get(client, "webhooks/hook").await["lastError"].clone();
    wait_until_eq(json!("the receiver responded with status 307"), last_error).await;
    let cause = json!({"code": "status", "response": "307"});
    assert_eq!(get(client, "webhooks/hook").await["lastErrorCause"], cause);
    shown.push(set_endpoint(&cluster, &outside.url(), "*").await);
    wait_until_eq(true, async || last_error().await.to_string().contains("outbound_networks"))
        .await;
    assert_eq!((outside.connections(), proxy.connections()), (0, 0));

    // The endpoint's namespace pattern limits what its webhooks receive.
    allowed.set_mode(ReceiverMode::Status(200));
    set_endpoint(&cluster, &allowed.url(), "prod-*").await;
    let path = "/nacos/v1/cs/configs?dataId=a&group=G&tenant=prod-1&content=x";
    let request = allowed.wait_accepted(client.call("POST", path).await.unwrap().revision()).await;
    assert_eq!(request.headers["authorization"], format!("Bearer {TOKEN}"));
    assert_eq!(allowed.requests().iter().filter(|it| it.is_accepted).count(), 1);

    for args in [&["webhook", "ls", "--json"][..], &["endpoint", "ls", "--json"], &["audit"]] {
        shown.push(admin_ok(&cluster, args).await);
    }
    shown.extend([request.body, cluster.nodes()[0].log()]);
    let key = secret.trim_start_matches("whsec_");
    for (text, hidden) in
        shown.iter().flat_map(|text| [TOKEN, key, RECEIVER_BODY].map(|it| (text, it)))
    {
        assert!(!text.contains(hidden), "{hidden} in {text}");
    }
}
