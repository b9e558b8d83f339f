//! Applications that share an address and a user, and send no name on their naming connections.

use serde_json::Value;

use super::fixture::SdkConnection;
use crate::auth::fixture::{AuthCluster, admin_ok, config_path};
use crate::harness::{Cluster, Key, READY_TIMEOUT, wait_until};

/// Returns the config and naming connections of an application.
async fn start(auth: &AuthCluster, name: &str, config: &str, service: &str) -> [SdkConnection; 2] {
    let (node, token) = (&auth.cluster.nodes()[0], auth.token("nacos"));
    let mut configs = SdkConnection::open(node, "127.0.3.9", name, token).await;
    configs.listen(&[config]).await;
    let mut naming = SdkConnection::open(node, "127.0.3.9", "", token).await;
    assert!(naming.register(service).await.is_success());
    [configs, naming]
}

#[tokio::test]
async fn pairing_does_not_depend_on_viewer() {
    let auth = AuthCluster::start(1).await;
    let _shop = start(&auth, "shop", "prod/orders/other", "prod/g/orders").await;
    let _billing = start(&auth, "billing", "prod/orders/app.yml", "prod/g/billing").await;
    admin_ok(&auth.cluster, &["role", "grant", "reader", "prod:g:naming/orders", "r"]).await;
    for (name, readable) in [("shop", "orders"), ("billing", "app.yml")] {
        let path = format!("/quorate/v1/clients?client={name}");
        let show = async |viewer: &str| {
            let (_, text) = auth.request_as(viewer, "GET", &path).await;
            serde_json::from_str::<Value>(&text).unwrap()["clients"][0].clone()
        };
        let (full, limited) = (show("nacos").await, show("one").await);
        assert_eq!(limited["id"], full["id"]);
        assert_eq!(limited["totalItems"], 1);
        assert_eq!(limited["items"][0]["name"], readable);
    }
}

#[tokio::test]
async fn crash_is_not_blamed_on_change_of_neighbor() {
    for names in [["shop", "invoices"], ["unknown", "unknown"]] {
        let auth = AuthCluster::start(1).await;
        for data_id in ["other", "app.yml"] {
            let path = format!("{}&content=new", config_path("prod", data_id));
            assert_eq!(auth.request_as("nacos", "POST", &path).await.0, 200);
        }
        let _neighbor = start(&auth, names[0], "prod/orders/other", "prod/g/orders").await;
        drop(start(&auth, names[1], "prod/orders/app.yml", "prod/g/billing").await);
        let text = wait_until("the removal", READY_TIMEOUT, async || {
            let text = admin_ok(&auth.cluster, &["service", "events", "prod/g/billing"]).await;
            text.contains("connection closed").then_some(text)
        })
        .await;
        assert!(text.contains("app.yml") && !text.contains("orders/other"), "{text}");
        assert!(!text.contains("ambiguous"), "{text}");
    }
}

#[tokio::test]
async fn application_without_listeners_keeps_its_service() {
    let auth = AuthCluster::start(1).await;
    let open = async |name: &str| {
        SdkConnection::open(&auth.cluster.nodes()[0], "127.0.3.9", name, auth.token("nacos")).await
    };
    let (mut neighbor, _idle, mut naming) = (open("job").await, open("pay").await, open("").await);
    neighbor.listen(&["prod/orders/other"]).await;
    naming.register("prod/g/pay").await;
    let (_, text) = auth.request_as("nacos", "GET", "/quorate/v1/clients?client=pay").await;
    assert!(text.contains("registers") && text.contains(r#""user":"nacos""#), "{text}");
}

/// An address with many clients, and one without any.
const CROWDED: &str = "127.0.3.9";
const QUIET: &str = "127.0.3.7";

/// Runs a client of `fatal` at an address, and waits until its crash is in the timeline's file.
async fn crash(cluster: &Cluster, address: &str, service: &str) {
    let earlier = count_saved(cluster, service, "removed");
    let mut client = SdkConnection::open(&cluster.nodes()[0], address, service, "").await;
    client.listen(&[&format!("public/{}/fatal", Key::new("").group)]).await;
    assert!(client.register(&format!("public/g/{service}")).await.is_success());
    drop(client);
    wait_until("the removal", READY_TIMEOUT, async || {
        (count_saved(cluster, service, "removed") > earlier).then_some(())
    })
    .await;
}

/// Counts the events of a service in the timeline's file.
fn count_saved(cluster: &Cluster, service: &str, kind: &str) -> usize {
    let path = cluster.nodes()[0].data_dir().join("timeline.jsonl");
    let file = std::fs::read_to_string(path).unwrap_or_default();
    file.lines().filter(|line| line.contains(service) && line.contains(kind)).count()
}

/// Starts a pause with a lookup at the crowded address. A lookup has one second, which an unoptimized
/// build on a busy machine can exceed. It then finds nothing and starts no pause.
async fn start_pause(cluster: &Cluster, service: &str) {
    wait_until("a complete lookup", READY_TIMEOUT, async || {
        crash(cluster, CROWDED, service).await;
        (count_saved(cluster, service, "config_received") > 0).then_some(())
    })
    .await;
}

#[tokio::test]
async fn receipts_at_crowded_address_wait_for_query_or_shutdown() {
    let mut cluster = Cluster::start(1).await;
    for content in ["v1", "v2"] {
        cluster.client(0).publish(&Key::new("fatal"), content).await.acknowledged();
    }
    // A service that keeps an instance gives the outage monitor no reason to query its timeline.
    let mut survivor = SdkConnection::open(&cluster.nodes()[0], "127.0.3.8", "", "").await;
    for service in ["first", "second", "third", "fourth"] {
        assert!(
            survivor.register_at(&format!("public/g/{service}"), "127.0.3.8").await.is_success()
        );
    }
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn(survivor.stay_connected());
    for _ in 0..2000 {
        SdkConnection::open(&cluster.nodes()[0], CROWDED, "job", "")
            .await
            .read("public/g/job")
            .await;
    }

    start_pause(&cluster, "first").await;
    crash(&cluster, QUIET, "second").await;
    assert_eq!(count_saved(&cluster, "second", "config_received"), 0);
    let path = "/quorate/v1/services/events?group=g&service=second";
    let events = cluster.client(0).get_path(path).await.unwrap();
    assert!(events.text().contains("config_received"), "{}", events.text());

    start_pause(&cluster, "third").await;
    crash(&cluster, QUIET, "fourth").await;
    assert_eq!(count_saved(&cluster, "fourth", "config_received"), 0);
    cluster.node(0).stop().await;
    assert_eq!(count_saved(&cluster, "fourth", "config_received"), 1);
}
