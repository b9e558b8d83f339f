//! The `clients` and `http` gates roll back bad changes.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::apps::{
    TIMEOUT, connect, create, fast_cluster, fast_node, listen, next_content, poll_until,
    wait_for_listeners,
};
use crate::cli::doctor::wait_for_problems;
use crate::harness::{Cluster, GrpcClient, Key, StagedChange, quorate, wait_until_eq};

#[tokio::test]
async fn gates_roll_back_bad_changes() {
    let cluster = fast_cluster().await;
    tokio::join!(
        check_exit_before_confirming(&cluster),
        check_crash_loop(&cluster),
        check_deregistration(&cluster, "127.0.3.1", "127.0.3.2"),
        check_deregistration(&cluster, "127.0.3.3", "127.0.3.3"),
        check_http_gate(&cluster),
    );
}

#[tokio::test]
async fn abort_names_http_client_that_has_not_polled_since_the_change() {
    let cluster = fast_node().await;
    let (key, client) = (create(&cluster, "app").await, cluster.client(0));
    let mut apps = JoinSet::new();
    let app = apps.spawn(poll_until(client, Ipv4Addr::new(127, 0, 1, 1), &key, "bad"));
    wait_for_listeners(client, &key, 1).await;
    let strategy = json!({
        "steps": [{"percent": 100, "bake": "1h"}],
        "gates": [{"type": "clients", "enabled": false}],
    });
    let rollout = StagedChange::start(client, &key, "bad", &strategy).await;
    rollout.wait(TIMEOUT, |it| app.is_finished() && it["clients"]["total"] == 0).await;
    rollout.act("abort").await;
    assert_eq!(rollout.get().await["cause"]["restartAddresses"], json!(["127.0.1.1"]));
}

#[tokio::test]
#[ignore = "faults: kills a node during a rollout"]
async fn stopped_node_does_not_widen_a_fatal_change() {
    let mut cluster = fast_cluster().await;
    let (key, stopped) = (create(&cluster, "app").await, cluster.followers().await[0]);
    let (client, mut apps) = (cluster.client(cluster.leader().await).clone(), JoinSet::new());
    for number in 1..=4 {
        apps.spawn(poll_until(&client, Ipv4Addr::new(127, 0, 1, number), &key, "bad"));
    }
    wait_for_listeners(&client, &key, 4).await;
    let steps = json!([{"count": 1, "bake": "1h"}, {"percent": 100, "bake": "1h"}]);
    let rollout = StagedChange::start(&client, &key, "bad", &json!({"steps": steps})).await;
    apps.join_next().await;
    cluster.node(stopped).kill();
    rollout.wait_for_rollback("clients", TIMEOUT).await;
    assert!(apps.try_join_next().is_none(), "a second client received the change");
}

#[tokio::test]
async fn doctor_lists_rollback_until_config_changes() {
    let cluster = fast_node().await;
    let (key, mut apps) = (create(&cluster, "app").await, JoinSet::new());
    for number in 1..=3 {
        apps.spawn(poll_until(cluster.client(0), Ipv4Addr::new(127, 0, 1, number), &key, "bad"));
    }
    wait_for_listeners(cluster.client(0), &key, 3).await;
    roll_out(&cluster, &key, json!([])).await.wait_for_rollback("clients", TIMEOUT).await;
    let text = wait_for_problems(&cluster.nodes()[0], &["rollout_rolled_back"]).await;
    assert!(text.contains("public/G/app") && text.contains("The clients gate failed"), "{text}");
    cluster.client(0).publish(&key, "fixed").await.acknowledged();
    wait_for_problems(&cluster.nodes()[0], &[]).await;
}

#[tokio::test]
async fn wait_names_crashed_canary_instead_of_counting_no_client() {
    let cluster = fast_node().await;
    let key = create(&cluster, "app").await;
    let mut apps = JoinSet::new();
    for number in 1..=5 {
        let ip = Ipv4Addr::new(127, 0, 1, number);
        let app = poll_until(cluster.client(0), ip, &key, "bad");
        apps.spawn(async move {
            app.await;
            ip
        });
    }
    wait_for_listeners(cluster.client(0), &key, 5).await;
    let id = roll_out(&cluster, &key, json!([])).await.get().await["id"].to_string();
    let server = format!("http://{}", cluster.client(0).address());
    let text = quorate(&["rollout", "wait", &id, "--server", &server]).await.stdout;
    let canary = apps.try_join_next().unwrap().unwrap();
    assert!(text.ends_with(&format!("Lost: {canary}.\n")), "{text}");
    assert!(text.contains("  running: Step 1/2") && !text.contains("0 of 4 clients"), "{text}");
}

/// Rolls out `bad`, beginning with one client.
async fn roll_out(cluster: &Cluster, key: &Key, gates: Value) -> StagedChange {
    let steps = json!([{"count": 1, "bake": "1h"}, {"percent": 100, "bake": "1h"}]);
    StagedChange::start(cluster.client(0), key, "bad", &json!({"steps": steps, "gates": gates}))
        .await
}

async fn check_exit_before_confirming(cluster: &Cluster) {
    let (key, mut apps) = (create(cluster, "exit").await, JoinSet::new());
    for number in 1..=6 {
        let ip = Ipv4Addr::new(127, 0, 1, number);
        let app = poll_until(cluster.client(usize::from(number % 3)), ip, &key, "bad");
        apps.spawn(async move {
            app.await;
            ip.to_string()
        });
    }
    wait_for_listeners(cluster.client(0), &key, 6).await;
    let gate = roll_out(cluster, &key, json!([])).await.wait_for_rollback("clients", TIMEOUT).await;
    assert_eq!(gate["lostAddresses"], json!([apps.try_join_next().unwrap().unwrap()]));
    wait_for_listeners(cluster.client(0), &key, 5).await;
    assert!(apps.try_join_next().is_none(), "a second client received the change");
    assert_eq!(cluster.client(0).read(&key).await.as_deref(), Some("v1"));
}

/// Each process listens before the previous one exits, so no sample finds the address empty.
async fn check_crash_loop(cluster: &Cluster) {
    let (key, node) = (create(cluster, "crash").await, cluster.nodes()[1].grpc());
    let mut process = connect(node, "127.0.2.1", json!({})).await;
    listen(&mut process, &key).await;
    let rollout = roll_out(cluster, &key, json!([])).await;
    assert_eq!(next_content(&mut process, &key).await, "bad");
    let crash_loop = async {
        let mut lifetimes = tokio::time::interval(std::time::Duration::from_millis(600));
        loop {
            lifetimes.tick().await;
            let mut next = connect(node, "127.0.2.1", json!({})).await;
            listen(&mut next, &key).await;
            drop(std::mem::replace(&mut process, next));
        }
    };
    tokio::select! {
        gate = rollout.wait_for_rollback("clients", TIMEOUT) => {
            assert_eq!(gate["lostAddresses"], json!(["127.0.2.1"]));
        }
        () = crash_loop => {}
    }
}

async fn change_instance(naming: &mut GrpcClient, action: &str, ip: &str) {
    let instance = json!({"ip": ip, "port": 80, "weight": 1, "healthy": true, "enabled": true, "ephemeral": true});
    let body = json!({"type": action, "namespace": "public", "groupName": "G", "serviceName": ip, "instance": instance});
    let response = naming.request("InstanceRequest", &body).await.unwrap();
    assert!(response.is_success(), "{response:?}");
}

/// As in the Java SDK, configuration and naming use separate connections, here to different nodes.
async fn check_deregistration(cluster: &Cluster, address: &str, instance_ip: &str) {
    let key = create(cluster, address).await;
    let mut config = connect(cluster.nodes()[1].grpc(), address, json!({})).await;
    let mut naming = connect(cluster.nodes()[2].grpc(), address, json!({})).await;
    change_instance(&mut naming, "registerInstance", instance_ip).await;
    let path = format!("/nacos/v1/ns/instance/list?groupName=G&serviceName={instance_ip}");
    for client in cluster.clients() {
        let is_listed = async || client.get_path(&path).await.unwrap().text().contains("\"port\"");
        wait_until_eq(true, is_listed).await;
    }
    listen(&mut config, &key).await;
    let rollout = roll_out(cluster, &key, json!([])).await;
    assert_eq!(next_content(&mut config, &key).await, "bad");
    change_instance(&mut naming, "deregisterInstance", instance_ip).await;
    let gate = rollout.wait_for_rollback("clients", TIMEOUT).await;
    assert_eq!(gate["lostAddresses"], json!([address]));
    assert_eq!(next_content(&mut config, &key).await, "v1");
}

/// Responds to `GET /health` with the current status.
pub(crate) async fn serve_health(listener: TcpListener, status: Arc<AtomicU16>) {
    while let Ok((mut stream, _)) = listener.accept().await {
        let (mut lines, mut code) = (BufReader::new(&mut stream).lines(), 404);
        while let Some(line) = lines.next_line().await.ok().flatten().filter(|it| !it.is_empty()) {
            if line.starts_with("GET /health ") {
                code = status.load(Ordering::Relaxed);
            }
        }
        let response = format!("HTTP/1.1 {code} X\r\nConnection: close\r\n\r\nprivate");
        drop(stream.write_all(response.as_bytes()).await);
    }
}

async fn check_http_gate(cluster: &Cluster) {
    let (key, client) = (create(cluster, "http").await, cluster.client(0));
    let (listener, status) =
        (TcpListener::bind("127.0.0.1:0").await.unwrap(), Arc::new(AtomicU16::new(503)));
    let endpoint =
        json!({"url": format!("http://{}", listener.local_addr().unwrap()), "namespaces": "*"});
    let mut tasks = JoinSet::new();
    tasks.spawn(serve_health(listener, Arc::clone(&status)));
    let saved =
        client.put_json("/quorate/v1/endpoints/smoke", &endpoint.to_string()).await.unwrap();
    assert!(saved.status < 300, "{}", saved.text());
    let mut app = connect(cluster.nodes()[0].grpc(), "127.0.4.1", json!({})).await;
    listen(&mut app, &key).await;

    let gates = json!([{"type": "http", "endpoint": "smoke", "path": "/health"}]);
    let rollout = roll_out(cluster, &key, gates).await;
    let waiting = rollout.wait(TIMEOUT, |it| it["gates"][0]["verdict"] == "fail").await;
    assert_eq!(waiting["state"], "pending", "the gate must pass before any client has the change");
    status.store(200, Ordering::Relaxed);
    assert_eq!(next_content(&mut app, &key).await, "bad");
    rollout.act("pause").await;
    status.store(500, Ordering::Relaxed);
    let gate = rollout.wait_for_rollback("http", TIMEOUT).await;
    assert_eq!(gate["message"], "The endpoint returned status 500. This is failure 3 of 3.");
    assert_eq!(next_content(&mut app, &key).await, "v1");
}
