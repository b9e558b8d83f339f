//! Revisions and lock fencing tokens after `quorate restore`.

use std::path::Path;

use serde_json::{Value, json};

use super::backup::{backup, restore, restore_with_bump};
use crate::harness::{Cluster, Key, Options};

async fn lock_request(cluster: &Cluster, operation: &str, body: &Value) -> Value {
    let path = format!("/quorate/v1/locks/{operation}");
    let response = cluster.client(0).post_json(&path, &body.to_string()).await.unwrap();
    assert_eq!(response.status, 200, "{response:?}");
    serde_json::from_str(response.text()).unwrap()
}

async fn acquire(cluster: &Cluster, name: &str) -> u64 {
    let body = json!({"name": name, "owner": "test", "ttlMs": 600_000});
    lock_request(cluster, "acquire", &body).await["token"].as_u64().unwrap()
}

/// Acquires and releases one lock 20 times, and returns the first and the last fencing token.
async fn issue_tokens(cluster: &Cluster) -> (u64, u64) {
    let mut tokens = Vec::new();
    for _ in 0..20 {
        let token = acquire(cluster, "job").await;
        lock_request(cluster, "release", &json!({"name": "job", "token": token})).await;
        tokens.push(token);
    }
    (tokens[0], tokens[19])
}

async fn start_restored(original: &Cluster, file: &Path) -> Cluster {
    let mut cluster = original.prepare_second(&Options::default().long_write_deadline());
    restore(file, &cluster.nodes()[0].data_dir()).await.expect_success();
    cluster.start_all();
    cluster.wait_ready().await;
    cluster
}

#[tokio::test]
async fn fencing_tokens_increase_across_repeated_restores() {
    let original = Cluster::start_standalone(&Options::default().long_write_deadline()).await;
    let held = acquire(&original, "held").await;
    let home = tempfile::tempdir().unwrap();
    let (first, second) = (home.path().join("first"), home.path().join("second"));
    backup(&original, 0, &first).await.expect_success();
    let (_, mut highest) = issue_tokens(&original).await;
    // Restore the same backup twice, and then a backup of a restored cluster twice. Each time, new
    // fencing tokens must exceed all earlier ones.
    for (round, file) in [&first, &first, &second, &second].into_iter().enumerate() {
        let restored = start_restored(&original, file).await;
        if round == 1 {
            backup(&restored, 0, &second).await.expect_success();
        }
        let (lowest, last) = issue_tokens(&restored).await;
        assert!(lowest > highest, "restore {round}: token {lowest} follows token {highest}");
        assert!(last < 1 << 53, "JSON clients would round token {last}");
        highest = last;
        let renewal = json!({"name": "held", "token": held, "ttlMs": 600_000});
        lock_request(&restored, "renew", &renewal).await;
    }
}

#[tokio::test]
async fn bump_revision_flag_adds_given_amount() {
    let original = Cluster::start_standalone(&Options::default().long_write_deadline()).await;
    let key = Key::new("key");
    let before = original.client(0).publish(&key, "before").await.acknowledged();
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("backup");
    backup(&original, 0, &file).await.expect_success();
    let mut restored = original.prepare_second(&Options::default().long_write_deadline());
    let data = restored.nodes()[0].data_dir();
    let error = restore_with_bump(&file, &data, &(1_u64 << 53).to_string()).await.expect_failure();
    assert!(error.contains("use a smaller --bump-revision"), "{error}");
    restore_with_bump(&file, &data, "5000").await.expect_success();
    restored.start_all();
    restored.wait_ready().await;
    let after = restored.client(0).publish(&key, "after").await.acknowledged();
    assert!((5001..5100).contains(&(after - before)), "revision {before}, then {after}");
}
