//! Rollouts in a cluster that was restored from a backup, and during an upgrade.

use std::time::Duration;

use serde_json::json;

use super::fixture::{
    act, config, create, get, now_ms, request, start_listeners, start_standalone, updated,
    wait_for, wait_for_state, with_interval,
};
use crate::harness::{Cluster, assert_holds};
use crate::raft::upgrade::old_binary;
use crate::storage::backup::{backup, restore};

#[tokio::test]
async fn restored_cluster_advances_no_rollout_until_resumed() {
    let mut original = start_standalone("100ms").await;
    let client = original.client(0);
    let (key, scheduled) = (config(client, "staged").await, config(client, "scheduled").await);
    let listeners = start_listeners(&original, &[&key], 3).await;
    let steps = json!([{"count": 1, "bake": "4s"}, {"percent": 100, "bake": "600ms"}]);
    let id = create(client, &request(&[&key], json!({"strategy": {"steps": steps}}))).await;
    wait_for(client, id, |it| it["bakeEnds"].is_u64()).await;
    let due = now_ms() + 4000;
    let pending = create(client, &request(&[&scheduled], json!({"notBefore": due}))).await;
    let cohort = updated(client, &key, 3).await;
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("backup");
    backup(&original, 0, &file).await.expect_success();
    original.kill_all();
    drop(listeners);

    let mut restored = original.prepare_second(&with_interval("100ms"));
    restore(&file, &restored.nodes()[0].data_dir()).await.expect_success();
    restored.start_all();
    restored.wait_ready().await;
    let client = restored.client(0);
    assert_eq!(wait_for_state(client, id, "paused").await["cause"]["code"], "restored");
    // Neither the missing clients nor the passing schedule may have an effect.
    let is_held = async || {
        get(client, &format!("/{id}")).await["state"] == "paused"
            && get(client, &format!("/{pending}")).await["waiting"]["code"] == "restored"
    };
    let duration = Duration::from_millis(due.saturating_sub(now_ms()) + 1000);
    assert_holds("the rollouts wait", duration, is_held).await;
    assert_eq!(updated(client, &key, 3).await, cohort);

    let _listeners = start_listeners(&restored, &[&key], 3).await;
    for rollout in [id, pending] {
        act(client, rollout, "resume").await;
        wait_for_state(client, rollout, "completed").await;
    }
}

#[tokio::test]
async fn restored_cluster_reuses_no_rollout_id() {
    let mut cluster = start_standalone("100ms").await;
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("backup");
    let schedule = async |cluster: &Cluster, name: &str| {
        let key = config(cluster.client(0), name).await;
        let later = json!({"notBefore": now_ms() + 3_600_000});
        create(cluster.client(0), &request(&[&key], later)).await
    };
    // The first backup has no rollout, and the second is of a restored cluster.
    for (lost, next) in [(1, 100_001), (100_002, 200_001)] {
        backup(&cluster, 0, &file).await.expect_success();
        assert_eq!(schedule(&cluster, &format!("app-{lost}")).await, lost);
        cluster.kill_all();
        cluster.node(0).wipe();
        restore(&file, &cluster.nodes()[0].data_dir()).await.expect_success();
        cluster.start_all();
        cluster.wait_ready().await;
        cluster.client(0).close_idle_connections();
        assert_eq!(schedule(&cluster, &format!("app-{next}")).await, next);
    }
}

#[tokio::test]
#[ignore = "upgrade: needs the last release's binary"]
async fn running_rollout_completes_across_an_upgrade() {
    let mut cluster = Cluster::prepare(3, &with_interval("400ms")).await;
    (0..3).for_each(|at| cluster.node(at).set_binary(&old_binary()));
    cluster.start_all();
    cluster.wait_ready().await;
    let client = cluster.client(0).clone();
    let key = config(&client, "app").await;
    cluster.wait_converged().await;
    let _listeners = start_listeners(&cluster, &[&key], 6).await;
    let step = |percent: u8| json!({"percent": percent, "bake": "3s", "manual": percent < 100});
    let strategy = json!({"steps": [step(10), step(30), step(50), step(100)]});
    let id = create(&client, &request(&[&key], json!({"strategy": strategy}))).await;
    // Each node is upgraded in another step.
    for at in 0..3 {
        wait_for(&client, id, |it| it["state"] == "paused" && it["step"] == at + 1).await;
        let cohort = updated(&client, &key, 6).await;
        assert_eq!(cohort.len(), at + 1);
        cluster.node(at).stop().await;
        cluster.node(at).use_current_binary();
        cluster.node(at).start();
        cluster.wait_ready().await;
        cluster.wait_converged().await;
        assert_eq!(updated(&client, &key, 6).await, cohort);
        act(&client, id, "resume").await;
    }
    wait_for_state(&client, id, "completed").await;
    cluster.wait_converged().await;
}
