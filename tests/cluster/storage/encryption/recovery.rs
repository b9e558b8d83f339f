//! Encryption at rest together with scheduled backups, joining and recovery.

use std::fs;

use super::fixtures::{KeyFiles, MARKER, files_with_marker, key_line, rotate};
use crate::harness::{Cluster, Key, Options, READY_TIMEOUT, quorate, wait_until, wait_until_eq};
use crate::storage::recover::recover;
use crate::storage::scheduled_backup::{text, wait_for_backup};

#[tokio::test]
async fn first_backup_is_encrypted_and_rotation_takes_another() {
    let root = tempfile::tempdir().unwrap();
    let url = format!("file://{}", root.path().display());
    let mut cluster = Cluster::prepare(3, &Options::default().with("--backup-url", url)).await;
    let keys = KeyFiles::assign(&mut cluster, &[1, 2]);
    cluster.start_all();
    cluster.wait_ready().await;
    let key_id = async || wait_for_backup(cluster.client(0), 0).await["keyId"].to_string();
    assert_eq!(key_id().await, "\"k1\"");
    let old_backup = wait_for_backup(cluster.client(0), 0).await;
    rotate(&cluster, "k2").await.expect_success();
    wait_until_eq("\"k2\"".to_owned(), key_id).await;
    let new_backup = wait_for_backup(cluster.client(0), 0).await;
    let directory = fs::read_dir(root.path()).unwrap().next().unwrap().unwrap().path();
    for entry in fs::read_dir(directory).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        assert!(name.contains("-k"), "{name} is not encrypted");
    }

    // Each key opens only the backups that were taken while it was active.
    let key_file = keys.dir().join("one-key");
    let flags = ["--encryption-key-file", key_file.to_str().unwrap()];
    for (number, readable, unreadable) in
        [(1, &old_backup, &new_backup), (2, &new_backup, &old_backup)]
    {
        fs::write(&key_file, key_line(number)).unwrap();
        let verify =
            async |url: &str| quorate(&[&["backup", "verify", url], &flags[..]].concat()).await;
        verify(text(readable, "url")).await.expect_success();
        let error = verify(text(unreadable, "url")).await.expect_failure();
        assert!(error.contains("is missing"), "{error}");
    }
}

#[tokio::test]
async fn recovery_needs_key_and_writes_no_plaintext() {
    let (mut cluster, key) = (Cluster::prepare(1, &Options::default()).await, Key::new("k"));
    let keys = KeyFiles::assign(&mut cluster, &[1]);
    cluster.start_all();
    cluster.wait_ready().await;
    rotate(&cluster, "k1").await.expect_success();
    cluster.client(0).publish(&key, MARKER).await.acknowledged();
    cluster.kill_all();
    let error = recover(&cluster.nodes()[0], &[]).await.expect_failure();
    assert!(error.contains("\"k1\" is missing"), "{error}");
    recover(&cluster.nodes()[0], &["--encryption-key-file", &keys.path(0)]).await.expect_success();
    cluster.start_all();
    cluster.wait_ready().await;
    assert_eq!(cluster.client(0).read(&key).await.as_deref(), Some(MARKER));
    assert_eq!(files_with_marker(&cluster), Vec::<String>::new());
}

#[tokio::test]
#[ignore = "faults: waits for delayed alarms"]
async fn node_without_cluster_raises_no_encryption_alarm() {
    let mut cluster = Cluster::prepare_standalone(&Options::default().switch("--join-only")).await;
    let _keys = KeyFiles::assign(&mut cluster, &[1]);
    cluster.start_all();
    // This alarm has a longer delay than those about encryption.
    let log = wait_until("the alarm of a waiting node", READY_TIMEOUT, async || {
        Some(cluster.nodes()[0].log()).filter(|log| log.contains("it is waiting to join"))
    })
    .await;
    assert!(!log.contains("no active encryption key"), "{log}");
}
