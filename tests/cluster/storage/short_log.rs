//! A single node whose log ends before its on-disk store refuses to start.

use std::fs;
use std::path::Path;

use super::stopped_node::{contents, copy_dir, failed_start};
use crate::cli::quoting::run_suggested_command;
use crate::harness::{Cluster, Key, Options, quorate};

async fn start(cluster: &mut Cluster) {
    cluster.start_all();
    cluster.wait_ready().await;
}

/// Replaces some entries of the data directory with those of `source`.
fn replace(data: &Path, source: &Path, names: &[&str]) {
    for name in names {
        let path = data.join(name);
        if path.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) }.unwrap();
        copy_dir(&source.join(name), &path);
    }
}

async fn assert_refuses_and_recovers(options: &Options) {
    let mut cluster = Cluster::start_standalone(options).await;
    let data = cluster.nodes()[0].data_dir();
    let [changed, added] = ["changed", "added"].map(Key::new);
    cluster.client(0).publish(&changed, "old").await.acknowledged();
    cluster.node(0).stop().await;
    let earlier = cluster.nodes()[0].copy_data_dir("earlier");
    start(&mut cluster).await;
    cluster.client(0).publish(&changed, "new").await.acknowledged();
    let revision = cluster.client(0).publish(&added, "new").await.acknowledged();
    cluster.node(0).stop().await;

    // Each step removes more evidence of the loss. The last leaves only the store itself.
    let steps: [&dyn Fn(); 3] = [
        &|| replace(&data, &earlier, &["raft"]),
        &|| replace(&data, &earlier, &["log.watermark", "node.json"]),
        &|| {
            fs::remove_file(data.join("log.watermark")).unwrap();
            fs::remove_file(data.join("sled/store/applied")).unwrap();
        },
    ];
    let mut error = String::new();
    for step in steps {
        step();
        let before = contents(&data);
        error = failed_start(&mut cluster).await;
        assert!(error.contains(&format!("the on-disk store has revision {revision},")), "{error}");
        assert!(contents(&data) == before, "files changed after: {error}");
        let report = quorate(&["check", data.to_str().unwrap()]).await.stdout;
        assert!(!report.contains("will be rebuilt"), "{report}");
    }

    run_suggested_command(&error, &data).await;
    for _ in 0..2 {
        start(&mut cluster).await;
        for key in [&changed, &added] {
            assert_eq!(cluster.client(0).read(key).await.as_deref(), Some("new"));
        }
        cluster.node(0).kill();
    }
}

#[tokio::test]
async fn refusal_changes_no_file_and_its_command_recovers_store() {
    assert_refuses_and_recovers(&Options::default()).await;
}

#[tokio::test]
async fn refusal_without_log_names_command_that_recovers_store() {
    let mut cluster = Cluster::start_standalone(&Options::default()).await;
    let data = cluster.nodes()[0].data_dir();
    let key = Key::new("kept");
    cluster.client(0).publish(&key, "new").await.acknowledged();
    cluster.node(0).stop().await;
    fs::remove_dir_all(data.join("raft")).unwrap();
    let error = failed_start(&mut cluster).await;
    let (_, advice) = error.split_once("For this node, the recovery command is").expect(&error);
    run_suggested_command(advice, &data).await;
    start(&mut cluster).await;
    assert_eq!(cluster.client(0).read(&key).await.as_deref(), Some("new"));
}

#[tokio::test]
async fn command_recovers_encrypted_store() {
    let home = tempfile::tempdir().unwrap();
    let keys = home.path().join("Dana's $(keys)");
    let keys = keys.to_str().unwrap();
    quorate(&["encryption", "keygen", "first", "--out", keys]).await.expect_success();
    assert_refuses_and_recovers(&Options::default().with("--encryption-key-file", keys)).await;
}

#[tokio::test]
async fn node_starts_if_log_has_all_entries_of_store() {
    let mut cluster = Cluster::start_standalone(&Options::default()).await;
    let data = cluster.nodes()[0].data_dir();
    let key = Key::new("kept");
    cluster.client(0).publish(&key, "x").await.acknowledged();
    cluster.node(0).stop().await;
    // Neither a hint that is too high nor the lack of any record proves a loss.
    fs::write(data.join("sled/store/applied"), u64::MAX.to_le_bytes()).unwrap();
    start(&mut cluster).await;
    cluster.node(0).kill();
    for name in ["log.watermark", "sled/store/applied"] {
        fs::remove_file(data.join(name)).unwrap();
    }
    start(&mut cluster).await;
    assert_eq!(cluster.client(0).read(&key).await.as_deref(), Some("x"));
    assert!(!data.join("sled/store.checking").exists());
}
