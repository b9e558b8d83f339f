//! A key file that is given to unencrypted data.

use std::time::Duration;

use super::fixtures::{KeyFiles, MARKER, files_with_marker, rotate, status, wait_until_complete};
use crate::harness::{Cluster, Key, Options, assert_holds, quorate, wait_until_eq};
use crate::storage::backup::{backup, restore};
use crate::storage::recover::{alarms, recover, wait_for_alarm};

const ALARM: &str = "no active encryption key";
/// Longer than the delay of that alarm and the interval of its check together.
const ALARM_TIME: Duration = Duration::from_secs(13);

/// Starts a restored cluster, and asserts that it has the marker and this active key.
async fn assert_starts_with_key(cluster: &mut Cluster, key: Option<&str>) {
    cluster.start_all();
    cluster.wait_ready().await;
    assert_eq!(cluster.client(0).read(&Key::new("k")).await.as_deref(), Some(MARKER));
    assert_eq!(status(cluster.client(0)).await.unwrap()["activeKey"].as_str(), key);
}

#[tokio::test]
async fn restore_and_recovery_with_key_file_encrypt_new_cluster() {
    let mut original = Cluster::start_standalone(&Options::default()).await;
    original.client(0).publish(&Key::new("k"), MARKER).await.acknowledged();
    let home = tempfile::tempdir().unwrap();
    let [plain, encrypted] = ["plain", "encrypted"].map(|name| home.path().join(name));
    backup(&original, 0, &plain).await.expect_success();
    original.node(0).stop().await;

    let mut without_keys = original.prepare_second(&Options::default());
    restore(&plain, &without_keys.nodes()[0].data_dir()).await.expect_success();
    assert_starts_with_key(&mut without_keys, None).await;
    drop(without_keys);

    // The second round restores a backup of the first, which keeps its key.
    for (from, order) in [(&plain, [1, 2]), (&encrypted, [2, 1])] {
        let mut new = original.prepare_second(&Options::default());
        let keys = KeyFiles::assign(&mut new, &order);
        let data_dir = new.nodes()[0].data_dir();
        let command = ["restore", "--from", from.to_str().unwrap(), "--data-dir"];
        let key_file = keys.path(0);
        let rest = [data_dir.to_str().unwrap(), "--encryption-key-file", key_file.as_str()];
        let output = quorate(&[&command[..], &rest[..]].concat()).await.expect_success();
        assert!(output.contains("Encrypted with key k1"), "{output}");
        assert_eq!(files_with_marker(&new), [""; 0]);
        assert_starts_with_key(&mut new, Some("k1")).await;
        wait_until_complete(&new, "k1").await;
        if !encrypted.exists() {
            backup(&new, 0, &encrypted).await.expect_success();
        }
    }

    let keys = KeyFiles::assign(&mut original, &[2]);
    let key_file = keys.path(0);
    recover(&original.nodes()[0], &["--encryption-key-file", &key_file]).await.expect_success();
    assert_starts_with_key(&mut original, Some("k2")).await;
}

#[tokio::test]
#[ignore = "faults: waits for delayed alarms"]
async fn key_files_on_all_members_raise_alarm_until_rotation() {
    let mut cluster = Cluster::start_with(2, &Options::default().long_write_deadline()).await;
    cluster.wait_for_feature_level().await;
    let _keys = KeyFiles::assign(&mut cluster, &[1]);
    let client = cluster.client(0).clone();
    for at in 0..2 {
        cluster.node(at).stop().await;
        cluster.node(at).start();
        cluster.wait_ready().await;
        if at == 0 {
            let is_quiet = || std::future::ready(!cluster.nodes()[0].log().contains(ALARM));
            assert_holds("no alarm during the rolling restart", ALARM_TIME, is_quiet).await;
        }
    }
    let alarm = wait_for_alarm(&client, ALARM).await;
    assert!(alarm.contains("quorate encryption rotate k1"), "{alarm}");
    rotate(&cluster, "k1").await.expect_success();
    wait_until_eq(false, async || alarms(&client).await.contains(ALARM)).await;
}
