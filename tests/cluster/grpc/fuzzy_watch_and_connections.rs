//! gRPC fuzzy watch, client metrics, connection rebalancing and connection limits.

use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::config::long_poll::NOTIFY_TIMEOUT;
use crate::harness::{
    Cluster, GrpcClient, GrpcMessage, Key, Options, READY_TIMEOUT, payload, wait_until,
    wait_until_eq, within,
};

const SYNC: &str = "ConfigFuzzyWatchSyncRequest";
const CHANGE: &str = "ConfigFuzzyWatchChangeNotifyRequest";

async fn client(cluster: &Cluster, at: usize) -> GrpcClient {
    GrpcClient::set_up(cluster.nodes()[at].grpc()).await.expect("a set up connection")
}

async fn watch(
    client: &mut GrpcClient,
    pattern: &str,
    first: bool,
    known: &[String],
) -> GrpcMessage {
    let body = json!({"groupKeyPattern": pattern, "watchType": "WATCH", "initializing": first,
        "receivedGroupKeys": known});
    client.request("ConfigFuzzyWatchRequest", &body).await.expect("an answer")
}

/// Receives a fuzzy watch sync batch. Returns its type, the total and current batch numbers, and
/// each key with its change type.
async fn next_sync_batch(client: &mut GrpcClient) -> (String, Value, Value, Vec<String>) {
    let push =
        within("a batch", NOTIFY_TIMEOUT, client.next_push(SYNC)).await.expect("a batch").body;
    let contexts = push["contexts"].as_array().expect("contexts").iter();
    let keys = contexts.map(|it| {
        let text = |name: &str| it[name].as_str().expect("a text").to_owned();
        format!("{} {}", text("changedType"), text("groupKey"))
    });
    let kind = push["syncType"].as_str().expect("a type").to_owned();
    (kind, push["totalBatch"].clone(), push["currentBatch"].clone(), keys.collect())
}

async fn next_change(client: &mut GrpcClient) -> (Value, Value) {
    let push =
        within("a change", NOTIFY_TIMEOUT, client.next_push(CHANGE)).await.expect("a change").body;
    (push["groupKey"].clone(), push["changeType"].clone())
}

#[tokio::test]
async fn fuzzy_watch_syncs_in_batches_then_pushes_changes() {
    let cluster = Cluster::start(3).await;
    let key = |number: usize| Key::new(format!("fz{number:02}"));
    let group_key = |number: usize| format!("fz{number:02}+G+public");
    for number in 0..45 {
        cluster.client(0).publish(&key(number), "x").await.acknowledged();
    }
    cluster.client(0).publish(&Key::new("other"), "x").await.acknowledged();
    cluster.wait_converged().await;
    let mut grpc = client(&cluster, 1).await;
    let pattern = "public>>G>>fz*";
    // The client knows one existing key and one deleted key.
    let known = [group_key(0), "fz99+G+public".to_owned()];
    assert!(watch(&mut grpc, pattern, true, &known).await.is_success());
    let mut all = Vec::new();
    for batch in 1..=3 {
        let (kind, total, current, keys) = next_sync_batch(&mut grpc).await;
        assert_eq!(
            (kind.as_str(), total, current),
            ("FUZZY_WATCH_INIT_NOTIFY", json!(3), json!(batch))
        );
        all.extend(keys);
    }
    let mut want: Vec<String> =
        (1..45).map(|number| format!("ADD_CONFIG {}", group_key(number))).collect();
    want.push("DELETE_CONFIG fz99+G+public".to_owned());
    assert_eq!(all, want);
    let finish = next_sync_batch(&mut grpc).await;
    assert_eq!(finish, ("FINISH_FUZZY_WATCH_INIT_NOTIFY".to_owned(), json!(0), json!(0), vec![]));

    // Creations and deletions through other nodes are pushed. Content changes of keys that the
    // client knows are not.
    cluster.client(0).publish(&key(3), "changed").await.acknowledged();
    cluster.client(2).publish(&Key::new("other2"), "x").await.acknowledged();
    cluster.client(2).publish(&key(60), "new").await.acknowledged();
    assert_eq!(next_change(&mut grpc).await, (json!(group_key(60)), json!("CONFIG_CHANGED")));
    cluster.client(0).remove(&key(3)).await.acknowledged();
    assert_eq!(next_change(&mut grpc).await, (json!(group_key(3)), json!("DELETE_CONFIG")));

    // A client that reconnects with its known keys receives the changes that it missed.
    drop(grpc);
    cluster.client(0).remove(&key(4)).await.acknowledged();
    cluster.client(0).publish(&key(61), "new").await.acknowledged();
    cluster.wait_converged().await;
    let mut grpc = client(&cluster, 2).await;
    let known: Vec<String> = (0..45).filter(|it| *it != 3).chain([60]).map(group_key).collect();
    assert!(watch(&mut grpc, pattern, false, &known).await.is_success());
    let keys =
        vec![format!("ADD_CONFIG {}", group_key(61)), format!("DELETE_CONFIG {}", group_key(4))];
    let missed = ("FUZZY_WATCH_DIFF_SYNC_NOTIFY".to_owned(), json!(1), json!(1), keys);
    assert_eq!(next_sync_batch(&mut grpc).await, missed);

    // Cancel the watch. The next push must be for the pattern that is watched afterwards.
    let body = json!({"groupKeyPattern": pattern, "watchType": "CANCEL_WATCH"});
    assert!(grpc.request("ConfigFuzzyWatchRequest", &body).await.unwrap().is_success());
    assert!(watch(&mut grpc, "public>>*>>*end", false, &[]).await.is_success());
    cluster.client(0).publish(&key(62), "new").await.acknowledged();
    cluster.client(0).publish(&Key::new("the-end"), "new").await.acknowledged();
    assert_eq!(next_change(&mut grpc).await.0, json!("the-end+G+public"));
}

#[tokio::test]
async fn fuzzy_watch_patterns_are_limited_and_validated() {
    let cluster = Cluster::start(1).await;
    let mut grpc = client(&cluster, 0).await;
    for number in 0..25 {
        let response = watch(&mut grpc, &format!("public>>G>>p{number}*"), true, &[]).await;
        assert!(response.is_success(), "{response:?}");
    }
    let response = watch(&mut grpc, "public>>G>>one-more", true, &[]).await;
    assert_eq!(response.error_code(), 50310);
    assert_eq!(response.body["message"], "fuzzy watch pattern over limit");
    // Closing a connection releases its patterns.
    drop(grpc);
    let mut grpc = client(&cluster, 0).await;
    let watch_succeeds = async {
        while !watch(&mut grpc, "public>>G>>one-more", false, &[]).await.is_success() {
            tokio::task::yield_now().await;
        }
    };
    within("capacity for a pattern", NOTIFY_TIMEOUT, watch_succeeds).await;
    for pattern in ["", "public", "public>>G", "public>>G>>d>>e", "a b>>G>>d"] {
        assert_eq!(watch(&mut grpc, pattern, true, &[]).await.error_code(), 400, "{pattern}");
    }
    let body = json!({"groupKeyPattern": "public>>G>>d", "watchType": "PEEP"});
    assert_eq!(grpc.request("ConfigFuzzyWatchRequest", &body).await.unwrap().error_code(), 400);
    // With more matches than the limit, the client gets keys up to the limit and an error code.
    let publish = |number: usize| json!({"publish": {"group": "G", "dataId": format!("many{number}"), "content": "x"}});
    let changes = json!({"changes": (0..501).map(publish).collect::<Vec<_>>()});
    let created = cluster.client(0).post_json("/quorate/v1/changes", &changes.to_string()).await;
    assert_eq!(created.unwrap().status, 200);
    let response = watch(&mut grpc, "public>>G>>many*", false, &[]).await;
    assert_eq!(response.error_code(), 50311);
    let (_, total, current, keys) = next_sync_batch(&mut grpc).await;
    assert_eq!((total, current, keys.len()), (json!(25), json!(1), 20));
}

/// Responds to every client metrics request, and stores the keys of the last one in `keys`.
async fn respond_to_metric_requests(client: &mut GrpcClient, metrics: Value, keys: &mut Value) {
    loop {
        let response = client.next().await.unwrap().expect("a push");
        if response.kind == "ClientConfigMetricRequest" {
            keys.clone_from(&response.body["metricsKeys"]);
            let body = json!({"resultCode": 200, "requestId": response.body["requestId"],
                "metrics": metrics});
            client.send(payload("ClientConfigMetricResponse", body.to_string())).await.unwrap();
            continue;
        }
        client.acknowledge(&response).await.unwrap();
    }
}

#[tokio::test]
async fn client_metrics_are_collected_from_all_nodes() {
    let cluster = Cluster::start(3).await;
    let (mut one, mut other) = (client(&cluster, 1).await, client(&cluster, 2).await);
    let mut unresponsive = client(&cluster, 2).await;
    let v3 = "/nacos/v3/admin/cs/metrics/cluster?ip=192.0.2.10&dataId=d&groupName=G";
    let text = async |at: usize, path: &str| {
        cluster.client(at).get_path(path).await.unwrap().text().to_owned()
    };
    let mut keys = [Value::Null, Value::Null];
    let [first_keys, second_keys] = &mut keys;
    // A client that does not respond within a second is omitted.
    let expected_metrics = json!({"one": "{\"a\":1}", "other": "{}"});
    tokio::select! {
        () = wait_until_eq(expected_metrics, async || {
            let mut body: Value = serde_json::from_str(&text(0, v3).await).unwrap();
            body["data"].take()
        }) => {}
        () = respond_to_metric_requests(&mut one, json!({"one": "{\"a\":1}"}), first_keys) => {}
        () = respond_to_metric_requests(&mut other, json!({"other": "{}"}), second_keys) => {}
    }
    let key = |kind: &str| json!({"type": kind, "key": "d+G+public"});
    let want = json!([key("cacheData"), key("snapshotData")]);
    assert_eq!(keys, [want.clone(), want]);
    // The v1 route covers only the clients of the queried node.
    let path = "/nacos/v1/cs/metrics/current?ip=192.0.2.10";
    tokio::select! {
        () = wait_until_eq("{\"one\":\"1\"}".to_owned(), || text(1, path)) => {}
        () = respond_to_metric_requests(&mut one, json!({"one": "1"}), &mut keys[0]) => {}
    }
    assert_eq!(text(0, path).await, "{}");
    assert!(unresponsive.request("HealthCheckRequest", &json!({})).await.unwrap().is_success());
}

#[tokio::test]
async fn connections_are_listed_and_rebalanced() {
    let cluster = Cluster::start(3).await;
    let mut clients = Vec::new();
    for _ in 0..3 {
        clients.push(client(&cluster, 1).await);
    }
    let body = async |at: usize, path: &str| -> Value {
        let response = cluster.client(at).get_path(path).await.unwrap();
        serde_json::from_str(response.text()).unwrap_or_else(|_| json!(response.text()))
    };
    let rows = body(1, "/nacos/v3/admin/core/loader/current").await["data"].clone();
    let rows = rows.as_object().unwrap();
    assert_eq!(rows.len(), 3);
    let (id, row) = rows.iter().next().unwrap();
    let info = &row["metaInfo"];
    assert_eq!((&info["connectionId"], &info["clientIp"]), (&json!(id), &json!("192.0.2.10")));
    assert_eq!((&info["appName"], &info["version"]), (&json!("test"), &json!("Test:v1")));
    assert_eq!(body(0, "/nacos/v2/core/loader/current").await, json!({}));
    // The result includes only nodes that respond within a second.
    let loads = wait_until("a response that covers all nodes", READY_TIMEOUT, async || {
        let loads = body(0, "/nacos/v3/admin/core/loader/cluster").await["data"].take();
        (loads["completed"] == true).then_some(loads)
    })
    .await;
    for (name, want) in [("total", 3), ("max", 3), ("min", 0), ("memberCount", 3), ("avg", 1)] {
        assert_eq!(loads[name], want, "{loads}");
    }
    assert_eq!(loads["threshold"], "1.1");

    let path = "/nacos/v2/core/loader";
    let one = format!("{path}/reloadClient?connectionId={id}&redirectAddress=10.0.0.1:9848");
    assert_eq!(body(1, &one).await, json!("success"));
    // `reloadCurrent` resets one of the three clients. `smartReloadCluster` resets the two that
    // exceed the per-node average of one.
    assert_eq!(body(1, &format!("{path}/reloadCurrent?count=2")).await, json!("success"));
    // Retry, because the request fails without effect if a node does not respond.
    let smart = format!("{path}/smartReloadCluster");
    wait_until_eq(json!("Ok"), || body(0, &smart)).await;
    let (sender, mut reply) = mpsc::channel(16);
    let mut listening = JoinSet::new();
    for mut client in clients {
        let sender = sender.clone();
        listening.spawn(async move {
            while let Ok(reset) = client.next_push("ConnectResetRequest").await {
                sender.send(reset.body).await.expect("the receiver is open");
            }
        });
    }
    let mut redirects = Vec::new();
    for _ in 0..4 {
        let reset = within("a reset", NOTIFY_TIMEOUT, reply.recv()).await.expect("a reset");
        if reset.get("serverIp").is_some() {
            let text = |name: &str| reset[name].as_str().expect("a text").to_owned();
            redirects.push([text("serverIp"), text("serverPort"), text("connectionId")]);
        }
    }
    assert_eq!(redirects, [["10.0.0.1", "9848", id.as_str()]]);
    assert!(reply.try_recv().is_err(), "four resets and no more");
    let bad = cluster.client(1).get_path("/nacos/v2/core/loader/reloadCurrent?count=x").await;
    assert_eq!(bad.unwrap().status, 400);
    for method in ["GET", "HEAD"] {
        let path = format!("{path}/reloadCurrent?count=0");
        let reply = cluster.client(1).call_with_host("page.example", method, &path).await.unwrap();
        assert_eq!(
            reply.status, 403,
            "{method}: a cross-site page must not be able to reset clients"
        );
    }
}

#[tokio::test]
async fn connections_are_closed_when_over_limit() {
    let options = Options::default()
        .with("--max-grpc-connections", "1")
        .with("--max-grpc-connections-per-ip", "2");
    let cluster = Cluster::start_standalone(&options).await;
    let address = cluster.nodes()[0].grpc();
    let (first, mut second) = (client(&cluster, 0).await, client(&cluster, 0).await);
    // The third connection from one address is closed during setup.
    assert!(GrpcClient::set_up(address).await.is_err());
    let rejected_connections =
        async || cluster.client(0).metric("quorate_grpc_connections_refused_total").await;
    assert_eq!(rejected_connections().await.unwrap(), 1.0);
    drop(first);
    let third = wait_until("a free connection slot", NOTIFY_TIMEOUT, async || {
        GrpcClient::set_up(address).await.ok()
    });
    let mut third = third.await;
    // A connection counts toward the total limit from its first request.
    assert!(second.publish(&Key::new("k"), "1").await.unwrap().is_success());
    assert_eq!(third.publish(&Key::new("k"), "2").await.unwrap().error_code(), 503);
    assert!(!matches!(third.next().await, Ok(Some(_))), "expected a closed connection");
    assert_eq!(second.query(&Key::new("k")).await.unwrap().as_deref(), Some("1"));
}
