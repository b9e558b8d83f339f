//! The `clients` gate judges each application, while pods come and go.

use serde_json::{Value, json};

use super::apps::{TIMEOUT, connect, create, fast_node, listen, wait_for_listeners};
use super::pods::{FATAL, Pod, messages, wait_until_settled};
use crate::harness::{Cluster, Key, StagedChange, wait_until};

/// Rolls out `content` to the clients of `first` for an hour, and then to all.
async fn roll_out(cluster: &Cluster, key: &Key, content: &str, mut first: Value) -> StagedChange {
    first["bake"] = "1h".into();
    let mut steps = vec![first, json!({"percent": 100, "bake": "1h"})];
    steps.dedup();
    StagedChange::start(cluster.client(0), key, content, &json!({"steps": steps})).await
}

fn updated(pods: &[Pod], content: &str) -> usize {
    pods.iter().filter(|pod| pod.has(content)).count()
}

fn is_healthy(rollout: &Value) -> bool {
    let gates = rollout["gates"].as_array().unwrap();
    gates.len() == 2 && gates.iter().all(|gate| gate["verdict"] == "pass")
}

#[tokio::test]
async fn harm_to_one_application_is_stopped() {
    let cluster = fast_node().await;
    tokio::join!(
        check_small_service(&cluster),
        check_slow_crash(&cluster),
        check_failed_starts(&cluster),
        check_shared_address(&cluster),
        check_created_config(&cluster),
    );
}

async fn check_small_service(cluster: &Cluster) {
    let key = create(cluster, "shared").await;
    let web = Pod::start_all(cluster, &key, "web", 10, 20).await;
    let pay = Pod::start_all(cluster, &key, "pay", 11, 2).await;
    let rollout = roll_out(cluster, &key, FATAL, json!({"count": 1})).await;
    let gate = rollout.wait_for_rollback("clients", TIMEOUT).await;
    assert_eq!(gate["application"], r#"service "pay""#);
    let lost: Vec<_> = pay.iter().filter(|pod| pod.has(FATAL)).map(|pod| &pod.ip).collect();
    assert_eq!((lost.len(), &gate["lostAddresses"]), (1, &json!(lost)));
    assert_eq!(messages(&rollout.get().await, "running"), ["Client addresses in the cohort: 2."]);
    for pod in &web {
        pod.wait_for("v1").await;
    }
}

async fn check_created_config(cluster: &Cluster) {
    let (client, edited, added) =
        (cluster.client(0), create(cluster, "edited").await, Key::new("added"));
    let _web = Pod::start_all(cluster, &edited, "web", 16, 2).await;
    let _pay = Pod::start_all(cluster, &added, "pay", 17, 2).await;
    let publish = |key: &Key| json!({"publish": {"group": key.group, "dataId": key.data_id, "content": FATAL}});
    let body = json!({"changes": [publish(&added), publish(&edited)], "strategy": "standard"});
    let gate =
        StagedChange::submit(client, &body).await.wait_for_rollback("clients", TIMEOUT).await;
    // The gate can decide between the exits of the two pods.
    let (one, other) = ("127.0.17.1", "127.0.17.2");
    let possible = [json!([one]), json!([other]), json!([one, other])];
    assert!(possible.contains(&gate["lostAddresses"]), "{gate}");
    assert_eq!(client.read(&added).await, None);
}

/// The crashes are in different steps, and each comes long after the change.
async fn check_slow_crash(cluster: &Cluster) {
    let key = create(cluster, "leak").await;
    let mut pod = Pod::start_all(cluster, &key, "web", 12, 1).await;
    let steps = json!([{"count": 1, "bake": "8s"}, {"percent": 100, "bake": "1h"}]);
    let rollout =
        StagedChange::start(cluster.client(0), &key, "v2", &json!({"steps": steps})).await;
    for crashes in 1..=2 {
        rollout.wait(TIMEOUT, |it| it["step"] == crashes).await;
        wait_until_settled(&rollout).await;
        drop(pod);
        rollout.wait(TIMEOUT, |it| messages(it, "reselected").len() == crashes).await;
        pod = Pod::start_all(cluster, &key, "web", 12, 1).await;
    }
    drop(pod);
    let gate = rollout.wait_for_rollback("clients", TIMEOUT).await;
    assert!(gate["message"].as_str().unwrap().contains("crashed 3 times"), "{gate}");
    assert!(messages(&rollout.get().await, "reselected")[0].ends_with("restarted: 127.0.12.1."));
}

/// Runs a process that reads and listens, and waits until the node has seen it end.
async fn run_job(cluster: &Cluster, key: &Key, ip: &str, others: usize) {
    listen(&mut connect(cluster.nodes()[0].grpc(), ip, json!({})).await, key).await;
    wait_for_listeners(cluster.client(0), key, others).await;
}

async fn check_autoscaling_and_jobs(cluster: &Cluster) {
    let key = create(cluster, "elastic").await;
    let mut pods = Pod::start_all(cluster, &key, "web", 28, 3).await;
    for _ in 0..3 {
        run_job(cluster, &key, "127.0.28.9", 3).await;
    }
    let rollout = roll_out(cluster, &key, "v2", json!({"percent": 100})).await;
    wait_until_settled(&rollout).await;
    pods.extend(Pod::start_all(cluster, &key, "web", 29, 4).await);
    rollout.wait(TIMEOUT, |it| it["clients"]["updated"] == 7).await;
    for pod in pods.split_off(2) {
        pod.shut_down().await;
    }
    for _ in 0..3 {
        run_job(cluster, &key, "127.0.28.9", 2).await;
    }
    rollout.wait(TIMEOUT, |it| it["clients"]["total"] == 2).await;
    wait_until_settled(&rollout).await;
}

/// A pod that fails at startup never registers, and its replacement has another address.
async fn check_failed_starts(cluster: &Cluster) {
    let key = create(cluster, "startup").await;
    let _old = Pod::start_all(cluster, &key, "web", 14, 2).await;
    let rollout = roll_out(cluster, &key, "v2", json!({"percent": 100})).await;
    rollout.wait(TIMEOUT, is_healthy).await;
    let addresses = ["127.0.14.7", "127.0.14.8", "127.0.14.9"];
    for ip in addresses {
        run_job(cluster, &key, ip, 2).await;
    }
    let gate = &rollout.wait_for_state("paused", TIMEOUT).await["cause"]["gate"];
    assert_eq!((&gate["hold"], &gate["lostAddresses"]), (&json!(true), &json!(addresses)));
    rollout.act("resume").await;
    wait_until_settled(&rollout).await;
}

async fn check_shared_address(cluster: &Cluster) {
    let (key, mut pods) = (create(cluster, "host").await, Vec::new());
    for port in 1..=5 {
        pods.push(Pod::start(cluster, &key, "web", ([127, 0, 15, 1], port).into()).await);
    }
    let rollout = roll_out(cluster, &key, "v2", json!({"count": 1})).await;
    let paused = rollout.wait_for_state("paused", TIMEOUT).await;
    let message = paused["cause"]["message"].as_str().unwrap();
    assert!(message.contains(r#"All 5 clients share the address "127.0.15.1""#), "{message}");
    assert_eq!(updated(&pods, "v2"), 0);
    rollout.act("resume").await;
    for pod in &pods {
        pod.wait_for("v2").await;
    }
}

#[tokio::test]
async fn replaced_pods_do_not_stop_a_good_change() {
    let cluster = fast_node().await;
    tokio::join!(
        check_replacement(&cluster),
        check_lost_canary(&cluster),
        check_surge(&cluster),
        check_autoscaling_and_jobs(&cluster),
        check_resume_after_scale_down(&cluster),
    );
}

async fn check_replacement(cluster: &Cluster) {
    let key = create(cluster, "replaced").await;
    let old = Pod::start_all(cluster, &key, "web", 20, 3).await;
    let rollout = roll_out(cluster, &key, "v2", json!({"percent": 100})).await;
    wait_until_settled(&rollout).await;
    drop(old);
    rollout.wait(TIMEOUT, |it| it["gates"][1]["lostAddresses"][2].is_string()).await;
    let new = Pod::start_all(cluster, &key, "web", 21, 2).await;
    let _other = Pod::start_all(cluster, &key, "web", 25, 1).await;
    wait_until_settled(&rollout).await;

    drop(new);
    let cause = rollout.wait_for_state("paused", TIMEOUT).await["cause"].take();
    assert!(
        cause["message"].as_str().unwrap().contains("2 of 3 clients in the cohort are lost"),
        "{cause}"
    );
}

async fn check_surge(cluster: &Cluster) {
    let key = create(cluster, "surge").await;
    let mut old = Pod::start_all(cluster, &key, "web", 26, 4).await;
    let steps = json!([{"count": 1, "bake": "4s"}, {"percent": 100, "bake": "1h"}]);
    let rollout =
        StagedChange::start(cluster.client(0), &key, "v2", &json!({"steps": steps})).await;
    rollout.wait_for_state("running", TIMEOUT).await;
    let _new = Pod::start_all(cluster, &key, "web", 27, 1).await;
    rollout.wait(TIMEOUT, |it| it["step"] == 2).await;
    old.pop();
    rollout.wait(TIMEOUT, |it| it["clients"]["total"] == 4).await;
    wait_until_settled(&rollout).await;
}

async fn check_lost_canary(cluster: &Cluster) {
    let key = create(cluster, "canary").await;
    let mut old = Pod::start_all(cluster, &key, "web", 22, 4).await;
    let rollout = roll_out(cluster, &key, "v2", json!({"percent": 25})).await;
    wait_until_settled(&rollout).await;
    let new = Pod::start_all(cluster, &key, "web", 23, 4).await;
    assert_eq!((updated(&old, "v2"), updated(&new, "v2")), (1, 0));
    old.sort_by_key(|pod| pod.has("v2"));
    for pod in old {
        pod.shut_down().await;
    }
    wait_until("a new canary", TIMEOUT, async || (updated(&new, "v2") > 0).then_some(())).await;
    wait_until_settled(&rollout).await;
    assert_eq!(updated(&new, "v2"), 1);
    assert_eq!(messages(&rollout.get().await, "reselected").len(), 1);
}

async fn check_resume_after_scale_down(cluster: &Cluster) {
    let key = create(cluster, "scaled").await;
    let mut pods = Pod::start_all(cluster, &key, "web", 24, 3).await;
    let rollout = roll_out(cluster, &key, "v2", json!({"percent": 100})).await;
    wait_until_settled(&rollout).await;
    pods.pop();
    rollout.wait(TIMEOUT, |it| it["gates"][1]["lostAddresses"] == json!(["127.0.24.3"])).await;
    rollout.act("pause").await;
    rollout.act("resume").await;
    wait_until_settled(&rollout).await;
}
