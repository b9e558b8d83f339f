//! Checks the registrations, subscriptions and deregistrations of real SDKs that have just reconnected.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use rustix::process::Signal;
use serde_json::Value;

use crate::JVM_START_TIMEOUT;
use crate::clients::Client;
use crate::driven_app::{self, DrivenApp, View};
use crate::harness::{self, Cluster, Options, READY_TIMEOUT, wait_until, wait_until_eq};

const JAVA: Client = Client::Java("2.5.1");
/// The requests per second that a node accepts from the applications' address.
const RATE_LIMIT: &str = "10";
const REPLICAS: u16 = 25;
const SUBSCRIPTIONS: u16 = 50;

async fn start_cluster() -> Cluster {
    Cluster::start_with(3, &Options::default().stable_leader()).await
}

async fn get_json(client: &harness::Client, path: &str) -> Value {
    let response = client.get_path(path).await.unwrap();
    assert_eq!(response.status, 200, "{response:?}");
    serde_json::from_str(response.text()).unwrap()
}

/// Returns the IDs of the connections that have an instance of `app`.
async fn publishers(client: &harness::Client) -> BTreeSet<String> {
    let list = get_json(client, "/nacos/v2/ns/client/service/publisher/list?serviceName=app").await;
    let rows = list["data"].as_array().unwrap();
    rows.iter().map(|row| row["clientId"].as_str().unwrap().to_owned()).collect()
}

/// Returns the IDs of a node's gRPC connections.
async fn connections(client: &harness::Client) -> BTreeSet<String> {
    let all = get_json(client, "/nacos/v2/core/loader/current").await;
    all.as_object().unwrap().keys().cloned().collect()
}

/// Restarts the first node with the rate limit, which would otherwise slow down the test's setup.
/// Returns when the node has rejected a request of `apps`.
async fn restart_with_rate_limit(cluster: &mut Cluster, apps: &[DrivenApp]) {
    cluster.node(0).stop().await;
    // On a busy machine, the applications' retries would drift too far apart to exceed the limit.
    for app in apps {
        app.signal(Signal::STOP);
    }
    cluster.node(0).set_flag("--max-requests-per-address", RATE_LIMIT);
    cluster.node(0).start();
    cluster.wait_ready().await;
    for app in apps {
        app.signal(Signal::CONT);
    }
    let client = cluster.client(0).with_source_ip(Ipv4Addr::new(127, 0, 0, 77));
    wait_until("a request over the rate limit", READY_TIMEOUT, async || {
        client.metric("quorate_requests_over_rate_total").await.ok().filter(|count| *count > 0.0)
    })
    .await;
}

#[tokio::test]
#[ignore = "all-clients: runs 25 Go applications"]
async fn go_replicas_register_again_despite_rate_limit() {
    let mut cluster = start_cluster().await;
    let mut replicas = Vec::new();
    for port in 1..=REPLICAS {
        let mut replica = DrivenApp::start(Client::Go, &[cluster.client(0).address()]).await;
        replica.execute(&format!("REGISTER app 127.0.0.1 {port}")).await;
        replicas.push(replica);
    }
    wait_until_eq(replicas.len(), async || publishers(cluster.client(1)).await.len()).await;
    // The instances of these connections outlast the restart, and would hide a loss for 3 minutes.
    let closed = publishers(cluster.client(1)).await;

    restart_with_rate_limit(&mut cluster, &replicas).await;
    let registered = async || publishers(cluster.client(1)).await.difference(&closed).count();
    wait_until_eq(replicas.len(), registered).await;
}

#[tokio::test]
#[ignore = "all-clients: downloads the client"]
async fn go_client_renews_more_subscriptions_than_rate_limit() {
    let mut cluster = start_cluster().await;
    let mut app = DrivenApp::start(Client::Go, &[cluster.client(0).address()]).await;
    let mut provider = DrivenApp::start(Client::Go, &[cluster.client(1).address()]).await;
    let services: Vec<_> = (0..SUBSCRIPTIONS).map(|number| format!("app-{number}")).collect();
    for service in &services {
        app.execute(&format!("SUBSCRIBE {service}")).await;
    }

    restart_with_rate_limit(&mut cluster, std::slice::from_ref(&app)).await;
    for service in &services {
        provider.execute(&format!("REGISTER {service} 127.0.0.1 1")).await;
    }
    let is_notified = |service: &&String| app.view(service) == Some(View::from([1]));
    wait_until_eq(services.len(), async || services.iter().filter(is_notified).count()).await;
}

/// The event that makes a client reconnect.
#[derive(Debug, Clone, Copy)]
enum Cause {
    StoppedNode,
    ReloadClient,
}

/// Deregisters an instance on a connection that has not registered it. Only the Java SDK leaves time
/// for that: the Go SDK registers again as soon as it connects.
async fn check_deregistration(cause: Cause) {
    let mut cluster = start_cluster().await;
    let servers = [0, 1].map(|index| cluster.client(index).address());
    let mut subscriber = DrivenApp::start(Client::Go, &[cluster.client(2).address()]).await;
    subscriber.execute("SUBSCRIBE app").await;
    subscriber.execute("REGISTER app 127.0.0.1 1").await;
    let mut command = driven_app::command(JAVA).await;
    // The SDK would otherwise register again within 3 s of the reconnect.
    command.env("JAVA_TOOL_OPTIONS", "-DredoDelayTime=3600000");
    let mut provider = DrivenApp::spawn(JAVA, command, &servers, ["", ""]);
    provider.execute("REGISTER app 127.0.0.1 2").await;
    wait_until_eq(Some(View::from([1, 2])), async || subscriber.view("app")).await;
    let registered = publishers(cluster.client(2)).await;

    let old = usize::from(connections(cluster.client(0)).await.is_disjoint(&registered));
    match cause {
        Cause::StoppedNode => cluster.node(old).signal("TERM"),
        Cause::ReloadClient => {
            let open = connections(cluster.client(old)).await;
            let id = open.intersection(&registered).next().unwrap();
            let path = format!("/nacos/v2/core/loader/reloadClient?connectionId={id}");
            assert_eq!(cluster.client(old).get_path(&path).await.unwrap().text(), "success");
            wait_until_eq(false, async || connections(cluster.client(old)).await.contains(id))
                .await;
        }
    }
    wait_until("the new connection", JVM_START_TIMEOUT, async || {
        connections(cluster.client(1 - old)).await.pop_first()
    })
    .await;
    assert_eq!(publishers(cluster.client(1 - old)).await, registered, "registered again");

    provider.execute("DEREGISTER app 127.0.0.1 2").await;
    // This wait ends before the shortest grace period of the old connection, which is 45 s.
    wait_until_eq(Some(View::from([1])), async || subscriber.view("app")).await;
}

#[tokio::test]
#[ignore = "all-clients: downloads the clients"]
async fn java_deregistration_removes_instance_of_stopping_node() {
    check_deregistration(Cause::StoppedNode).await;
}

#[tokio::test]
#[ignore = "all-clients: downloads the clients"]
async fn java_deregistration_removes_instance_of_moved_connection() {
    check_deregistration(Cause::ReloadClient).await;
}
