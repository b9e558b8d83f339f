//! Rollouts across leader changes and full restarts.

use std::time::Duration;

use serde_json::{Value, json};

use super::fixture::{
    act, config, create, events, get, now_ms, request, start_listeners, wait_for, wait_for_state,
    with_interval,
};
use crate::harness::{Cluster, Key, READY_TIMEOUT, wait_until};

const BAKE_MS: u64 = 4000;

/// Kills a node, waits until the others have a leader, and starts it again.
async fn replace(cluster: &mut Cluster, at: usize) {
    cluster.node(at).kill();
    cluster.leader().await;
    cluster.node(at).start();
    cluster.wait_ready().await;
}

async fn replace_leader(cluster: &mut Cluster) {
    let leader = cluster.leader().await;
    replace(cluster, leader).await;
}

fn time_of(rollout: &Value, index: usize) -> u64 {
    rollout["timeline"][index]["time"].as_u64().unwrap()
}

#[tokio::test]
#[ignore = "faults: kills nodes during a rollout"]
async fn rollout_survives_node_failures_without_repeating_or_shortening_steps() {
    let mut cluster = Cluster::start_with(3, &with_interval("400ms")).await;
    cluster.wait_for_feature_level().await;
    let client = cluster.client(0).clone();
    let (key, scheduled) = (config(&client, "staged").await, config(&client, "scheduled").await);
    cluster.wait_converged().await;
    let _listeners = start_listeners(&cluster, &[&key], 6).await;
    let bake = format!("{BAKE_MS}ms");
    let steps = json!([
        {"count": 1, "bake": bake},
        {"percent": 50, "bake": bake, "manual": true},
        {"percent": 100, "bake": bake},
    ]);
    let not_before = now_ms() + 1500;
    let staged = json!({"strategy": {"steps": steps}, "notBefore": not_before});
    let id = create(&client, &request(&[&key], staged)).await;
    let once = create(&client, &request(&[&scheduled], json!({"notBefore": not_before}))).await;

    // Pending.
    replace_leader(&mut cluster).await;
    let published = wait_for_state(&client, once, "completed").await;
    assert!((not_before..not_before + 10_000).contains(&time_of(&published, 1)), "{published}");
    // Running.
    wait_for(&client, id, |it| it["bakeEnds"].is_u64()).await;
    replace_leader(&mut cluster).await;
    // Paused.
    wait_for_state(&client, id, "paused").await;
    replace_leader(&mut cluster).await;
    act(&client, id, "resume").await;
    wait_for(&client, id, |it| it["bakeEnds"].is_u64()).await;
    let follower = cluster.followers().await[0];
    replace(&mut cluster, follower).await;
    wait_for(&client, id, |it| it["step"] == 3 && it["bakeEnds"].is_u64()).await;
    let (expiring, outage) = restart_all_past_deadline(&mut cluster, &scheduled).await;

    let rollout = wait_for_state(&client, id, "completed").await;
    let expected = ["pending", "running", "step", "paused", "resumed", "step", "completed"];
    assert_eq!(events(&rollout), expected);
    let between = |start, end| time_of(&rollout, end) - time_of(&rollout, start);
    assert!(between(1, 2) >= BAKE_MS && between(4, 5) >= BAKE_MS, "{rollout:#}");
    assert!(between(5, 6) >= BAKE_MS + outage, "an outage of {outage} ms baked: {rollout:#}");
    wait_for_state(&client, expiring, "expired").await;
    let history = client.get_path("/quorate/v1/history?group=G&dataId=scheduled").await.unwrap();
    assert_eq!(history.text().matches(r#""operation":"update""#).count(), 1);
    assert_eq!(get(&client, "?state=open").await["rollouts"], json!([]));
    cluster.wait_converged().await;
}

/// Schedules a publish and keeps all nodes down until it is too late. Returns the rollout's ID and
/// the length of the outage in milliseconds.
async fn restart_all_past_deadline(cluster: &mut Cluster, key: &Key) -> (u64, u64) {
    let not_after = now_ms() + 4000;
    let schedule = json!({"notBefore": not_after - 500, "notAfter": not_after});
    let id = create(cluster.client(0), &request(&[key], schedule)).await;
    cluster.kill_all();
    let killed = now_ms();
    let timeout = READY_TIMEOUT + Duration::from_secs(4);
    wait_until("notAfter", timeout, async || (now_ms() > not_after).then_some(())).await;
    let outage = now_ms() - killed;
    cluster.start_all();
    cluster.wait_ready().await;
    (id, outage)
}
