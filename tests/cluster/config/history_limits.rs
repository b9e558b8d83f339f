//! The limits of the history, the ended rollouts and the event ring in a cluster of several teams.

use serde_json::{Value, json};

use crate::auth::fixture::{AuthCluster, config_path};
use crate::events::watch::EventStream;
use crate::harness::{Cluster, Options, READY_TIMEOUT, cluster_status, wait_until, wait_until_eq};

const HISTORY_BYTES: &str = "quorate_history_bytes";

fn options() -> Options {
    Options::default().stable_leader().long_write_deadline()
}

async fn post(auth: &AuthCluster, user: &str, route: &str, body: Value) -> Value {
    let headers = [("accessToken", auth.token(user)), ("Content-Type", "application/json")];
    let (client, path) = (auth.cluster.client(0), format!("/quorate/v1/{route}"));
    let response =
        client.send_bytes("POST", &path, &headers, body.to_string().into()).await.unwrap();
    assert!(matches!(response.status, 200 | 201), "{route}: {response:?}");
    serde_json::from_slice(&response.body).unwrap()
}

async fn get(auth: &AuthCluster, route: &str) -> (u16, String) {
    auth.request_as("nacos", "GET", &format!("/quorate/v1/{route}")).await
}

fn publish(namespace: &str, data_id: &str, content: &str) -> Value {
    json!({"publish": {"namespace": namespace, "group": "orders", "dataId": data_id, "content": content}})
}

/// Completes a rollout, and returns its route.
async fn roll_out(auth: &AuthCluster, user: &str, change: Value) -> String {
    let rollout = post(auth, user, "rollouts", json!({"changes": [change]})).await;
    let route = format!("rollouts/{}", rollout["id"]);
    wait_until_eq(true, async || get(auth, &route).await.1.contains(r#""state":"completed""#))
        .await;
    route
}

#[tokio::test]
async fn publish_loop_leaves_other_team_its_history_rollouts_and_events() {
    let home = tempfile::tempdir().unwrap();
    let options = options().with("--rollout-check-interval", "100ms");
    let mut cluster = Cluster::prepare_standalone(&AuthCluster::options(&home, options)).await;
    let bounds = "QUORATE_TEST_BOUNDS=history-bytes=200000,ended-rollouts=2,events=10";
    cluster.node(0).set_wrapper(["env", bounds].map(str::to_owned).into());
    cluster.start_all();
    cluster.wait_ready().await;
    let mut auth = AuthCluster::from_cluster(cluster, home).await;
    let first = json!({"changes": [publish("prod", "app.yml", "good")]});
    let start = post(&auth, "nacos", "changes", first).await["revision"].clone();
    let bad = roll_out(&auth, "nacos", publish("prod", "app.yml", "bad")).await;
    assert!(!get(&auth, "cluster").await.1.contains("history is full"));

    let oldest = roll_out(&auth, "dev", publish("dev", "r", "first")).await;
    for round in 0..10 {
        roll_out(&auth, "dev", publish("dev", "r", &round.to_string())).await;
        let changes: Value =
            (0..100).map(|it| publish("dev", &format!("{round}-{it}"), "x")).collect();
        post(&auth, "dev", "changes", json!({"changes": changes})).await;
    }
    let alarm = r#"grows rapidly, mostly in namespace \"dev\""#;
    wait_until_eq(true, async || get(&auth, "cluster").await.1.contains(alarm)).await;
    wait_until_eq(404, async || get(&auth, &oldest).await.0).await;
    let client = auth.cluster.client(0).clone();
    wait_until_eq(true, async || client.metric(HISTORY_BYTES).await.unwrap() <= 200_000.0).await;
    auth.cluster.kill_all();
    auth.cluster.start_all();
    auth.cluster.wait_ready().await;

    let after = format!("after={start}");
    assert_eq!(auth.request_as("dev", "GET", &format!("/quorate/v1/watch?{after}")).await.0, 410);
    let mut watch = EventStream::open(&client, &after, &[("accessToken", auth.token("one"))]).await;
    for (namespace, is_complete) in [("prod", true), ("dev", false)] {
        let request = json!({"namespace": namespace, "revision": start});
        let plan = post(&auth, "nacos", "restore/plan", request).await;
        assert_eq!(
            (&plan["isComplete"], plan["unknown"] == json!([])),
            (&json!(is_complete), is_complete)
        );
    }
    post(&auth, "nacos", &format!("{bad}/revert"), json!({})).await;
    assert_eq!(auth.request_as("one", "GET", &config_path("prod", "app.yml")).await.1, "good");
    for expected in ["rollout.pending", "rollout.completed", "rollout.reverted"] {
        assert_eq!(watch.next().await.unwrap()["type"], expected);
    }
}

#[tokio::test]
#[ignore = "long-faults: writes 50,000 history entries"]
async fn mistaken_memory_limit_deletes_no_history() {
    for nodes in [3, 1] {
        let mut cluster = Cluster::start_with(nodes, &options()).await;
        cluster.wait_for_feature_level().await;
        let client = cluster.client(0).clone();
        let changes: Value =
            (0..1000).map(|it| publish("pay", &format!("{it:0250}"), "x")).collect();
        let body = json!({"changes": changes}).to_string();
        let write = async |rounds| {
            for _ in 0..rounds {
                let response = client.post_json("/quorate/v1/changes", &body).await.unwrap();
                assert_eq!(response.status, 200, "{response:?}");
            }
        };
        write(50).await;
        let before = client.metric(HISTORY_BYTES).await.unwrap();
        let small = cluster.node(nodes - 1);
        small.stop().await;
        small.set_wrapper(vec!["prlimit".to_owned(), format!("--data={}", 512 << 20)]);
        small.start();
        let voter = format!("memory limit of voter {}", small.peer());
        cluster.wait_ready().await;
        let leader = cluster.client(cluster.leader().await);
        // The check that reports a size in the alarm is also the one that would evict.
        let wait_for_alarm = async |mib: u32| {
            let alarm = format!("uses {mib} MiB, but the {voter}");
            let is_raised =
                async || cluster_status(leader).await.to_string().contains(&alarm).then_some(());
            wait_until("the alarm", READY_TIMEOUT, is_raised).await;
        };
        wait_for_alarm(24).await;
        // Only a node without a larger majority stops the growth.
        let (rounds, mib) = if nodes == 1 { (1, 25) } else { (10, 29) };
        write(rounds).await;
        wait_for_alarm(mib).await;
        assert!(
            client.metric(HISTORY_BYTES).await.unwrap() >= before / 50.0 * f64::from(50 + rounds)
        );
    }
}
