//! The `probe`, `http` and `prometheus` gates, against servers that the test runs.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::apps::{TIMEOUT, connect, create, fast_node, listen, next_content};
use super::pods::{Pod, messages, wait_until_settled};
use crate::harness::{Cluster, Key, StagedChange, within};

/// Responds with the status that `status` returns for the request line and body, and a value of 0.
async fn serve(listener: TcpListener, status: impl Fn(&str) -> u16) {
    while let Ok((stream, _)) = listener.accept().await {
        let (mut stream, mut request) = (BufReader::new(stream), String::new());
        while stream.read_line(&mut request).await.is_ok_and(|length| length > 2) {}
        let length = request.lines().find_map(|it| it.strip_prefix("content-length: "));
        let mut body = (&mut stream).take(length.map_or(0, |it| it.parse().unwrap()));
        drop(body.read_to_string(&mut request).await);
        let body = json!({"data": {"resultType": "scalar", "result": [1, "0"]}});
        let response =
            format!("HTTP/1.1 {} X\r\nConnection: close\r\n\r\n{body}", status(&request));
        drop(stream.write_all(response.as_bytes()).await);
    }
}

/// Starts a server and defines the endpoint `name` for it.
async fn endpoint(
    cluster: &Cluster,
    name: &str,
    status: impl Fn(&str) -> u16 + Send + 'static,
) -> JoinSet<()> {
    let (listener, mut server) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), JoinSet::new());
    let body =
        json!({"url": format!("http://{}", listener.local_addr().unwrap()), "namespaces": "*"});
    server.spawn(serve(listener, status));
    let path = format!("/quorate/v1/endpoints/{name}");
    assert!(cluster.client(0).put_json(&path, &body.to_string()).await.unwrap().status < 300);
    server
}

async fn roll_out(cluster: &Cluster, key: &Key, content: &str, gate: Value) -> StagedChange {
    let steps = json!([{"count": 1, "bake": "1h"}, {"percent": 100, "bake": "1h"}]);
    let strategy = json!({"steps": steps, "gates": [gate]});
    StagedChange::start(cluster.client(0), key, content, &strategy).await
}

#[tokio::test]
async fn external_gates_judge_the_current_cohort_over_the_whole_step() {
    let cluster = fast_node().await;
    tokio::join!(
        check_probe(&cluster),
        check_probe_of_own_port(&cluster),
        check_flapping(&cluster),
        check_probe_of_starting_pod(&cluster),
        check_waiver(&cluster),
        check_placeholder(&cluster),
    );
}

async fn check_probe(cluster: &Cluster) {
    let (key, mut servers, mut pods) =
        (create(cluster, "probe.yaml").await, JoinSet::new(), Vec::new());
    for number in 1..=3 {
        let listener =
            TcpListener::bind(SocketAddr::from(([127, 0, 30, number], 0))).await.unwrap();
        let pod = Pod::start(cluster, &key, "web", listener.local_addr().unwrap()).await;
        let content = pod.content.clone();
        servers.spawn(serve(listener, move |request| {
            let is_healthy = request.starts_with("GET /health ") && *content.borrow() != "max: 0";
            if is_healthy { 200 } else { 503 }
        }));
        pods.push(pod);
    }
    let gate = json!({"type": "probe", "path": "/health"});
    let good = roll_out(cluster, &key, "max: 9", gate.clone()).await;
    let healthy = "1 of 1 instances in the cohort are healthy.";
    good.wait(TIMEOUT, |it| it["gates"][2]["message"] == healthy).await;
    let canary = pods.iter().find(|pod| pod.has("max: 9")).unwrap();
    good.act("abort").await;
    assert_eq!(good.get().await["cause"]["restartAddresses"], json!([canary.ip]));
    canary.wait_for("v1").await;

    let bad = roll_out(cluster, &key, "max: 0", gate).await;
    let gate = bad.wait_for_rollback("probe", TIMEOUT).await;
    assert!(gate["message"].as_str().unwrap().contains("returned status 503"), "{gate}");
    let cause = bad.get().await["cause"].take();
    assert!(cause["message"].as_str().unwrap().contains("removes 1 key."), "{cause}");
    assert_eq!(cause["restartAddresses"].as_array().unwrap().len(), 1);
}

async fn check_probe_of_own_port(cluster: &Cluster) {
    let key = create(cluster, "own").await;
    let _pod = Pod::start(cluster, &key, "web", cluster.client(0).address()).await;
    let rollout = roll_out(cluster, &key, "v2", json!({"type": "probe", "path": "/health"})).await;
    let denied = rollout.wait(TIMEOUT, |it| it["gates"][0]["code"] == "request_failed").await;
    assert!(denied["gates"][0]["message"].as_str().unwrap().contains("was not probed"), "{denied}");
    assert_eq!(denied["state"], "pending");
}

async fn check_probe_of_starting_pod(cluster: &Cluster) {
    let (key, mut server) = (create(cluster, "starting").await, JoinSet::new());
    let listener = TcpListener::bind("127.0.35.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    server.spawn(serve(listener, |_| 200));
    let _ready = Pod::start(cluster, &key, "web", address).await;
    let mut starting = connect(cluster.nodes()[0].grpc(), "127.0.35.2", json!({})).await;
    listen(&mut starting, &key).await;
    let gate = json!({"type": "probe", "path": "/health", "port": address.port()});
    let rollout = roll_out(cluster, &key, "v2", gate).await;
    assert_eq!(next_content(&mut starting, &key).await, "v2");
    let healthy = "1 of 1 instances in the cohort are healthy. 1 clients have no instance and were not probed.";
    rollout.wait(TIMEOUT, |it| it["gates"][2]["message"] == healthy).await;
}

async fn check_flapping(cluster: &Cluster) {
    let (key, requests) = (create(cluster, "flapping").await, Arc::new(AtomicUsize::new(0)));
    let status =
        move |_: &str| if requests.fetch_add(1, Ordering::Relaxed) % 3 == 0 { 200 } else { 500 };
    let _server = endpoint(cluster, "flapping", status).await;
    let _pods = Pod::start_all(cluster, &key, "web", 31, 1).await;
    let rollout =
        roll_out(cluster, &key, "v2", json!({"type": "http", "endpoint": "flapping"})).await;
    rollout.wait_for_rollback("http", TIMEOUT).await;
    let rollout = rollout.get().await;
    let notes = messages(&rollout, "measurement");
    assert!(
        notes.len() == 2 && notes[1].ends_with("status 500. This is failure 2 of 3."),
        "{notes:?}"
    );
}

async fn check_waiver(cluster: &Cluster) {
    let key = create(cluster, "fix").await;
    let pod = Pod::start_all(cluster, &key, "web", 32, 1).await.remove(0);
    let content = pod.content.clone();
    let _server =
        endpoint(cluster, "fix", move |_| if *content.borrow() == "v2" { 200 } else { 500 }).await;
    let rollout = roll_out(cluster, &key, "v2", json!({"type": "http", "endpoint": "fix"})).await;
    let pending = rollout.wait(TIMEOUT, |it| it["gates"][0]["code"] == "bad_status").await;
    assert!(pending["actions"].as_array().unwrap().contains(&json!("resume")), "{pending}");
    rollout.act("resume").await;
    rollout.wait(TIMEOUT, |it| it["gates"][2]["verdict"] == "pass").await;
}

async fn check_placeholder(cluster: &Cluster) {
    let (key, (sender, mut request)) =
        (create(cluster, "query").await, watch::channel(String::new()));
    let record = move |request: &str| {
        sender.send_replace(request.replace("%5B.%5D", "."));
        200
    };
    let _server = endpoint(cluster, "prom", record).await;
    let old = Pod::start_all(cluster, &key, "web", 33, 1).await;
    let gate = json!({"type": "prometheus", "endpoint": "prom", "query": "${cohort}", "max": 1});
    wait_until_settled(&roll_out(cluster, &key, "v2", gate).await).await;
    assert!(request.borrow().contains("127.0.33.1"), "{:?}", request.borrow());
    let typo =
        json!({"type": "prometheus", "endpoint": "prom", "query": "up{i=~'$cohort'}", "max": 1});
    let (status, error) = dry_run(cluster, typo).await;
    let expected = "strategy.gates[0].query: has $cohort, which matches no client";
    assert!(status == 400 && error.contains(expected), "{status} {error}");
    let _new = Pod::start_all(cluster, &key, "web", 34, 1).await;
    drop(old);
    let is_current = |it: &String| it.contains("127.0.34.1") && !it.contains("127.0.33.1");
    within("a query for the new pod", TIMEOUT, request.wait_for(is_current)).await.unwrap();
}

async fn dry_run(cluster: &Cluster, gate: Value) -> (u16, String) {
    let key = create(cluster, "warned").await;
    let publish = json!({"group": key.group, "dataId": key.data_id, "content": "v2"});
    let strategy = json!({"steps": [{"percent": 100, "bake": "1h"}], "gates": [gate]});
    let body = json!({"changes": [{"publish": publish}], "strategy": strategy, "dryRun": true});
    let response = cluster.client(0).post_json("/quorate/v1/rollouts", &body.to_string()).await;
    let response = response.unwrap();
    (response.status, response.text().to_owned())
}
