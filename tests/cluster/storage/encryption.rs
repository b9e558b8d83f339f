//! Encryption at rest: no content on disk in plaintext, and clear errors for missing keys.
//! [`rotation`] covers enabling and rotating.

mod first_key;
mod fixtures;
mod recovery;
mod rotation;

use std::fs;
use std::time::Duration;

use serde_json::{Value, json};

use self::fixtures::{
    KeyFiles, MARKER, file_contents, files_with_marker, publish_markers, rotate, status,
    wait_until_complete,
};
use super::backup::backup;
use crate::harness::{Cluster, Key, Options, READY_TIMEOUT, cluster_command, quorate, wait_until};

#[tokio::test]
#[ignore = "faults: fills and scans every kind of file"]
async fn encrypted_cluster_writes_no_plaintext_to_any_file() {
    let mut cluster = Cluster::prepare(3, &Options::small_log().stable_leader()).await;
    let keys = KeyFiles::assign(&mut cluster, &[1, 2]);
    cluster.start_all();
    cluster.wait_ready().await;
    wait_until_complete(&cluster, "k1").await;
    publish_markers(cluster.client(0)).await;
    let file = keys.dir().join("backup");
    let output = backup(&cluster, 1, &file).await.expect_success();
    assert!(output.contains("key k1") && output.contains("Only the checksums"), "{output}");

    // A node without the active key is rejected, whether it requests to join or is added.
    let joining = cluster.add_node(&Options::small_log());
    cluster.node(joining).start();
    let rejection = "the joining node does not have encryption key \"k1\"";
    wait_until("the rejection", READY_TIMEOUT, async || {
        cluster.nodes()[joining].log().contains("does not have encryption key").then_some(())
    })
    .await;
    let peer = cluster.nodes()[joining].peer();
    let added = cluster_command(cluster.client(0), &["add", &peer]).await.expect_failure();
    assert!(added.contains(rejection), "{added}");
    cluster.node(joining).kill();
    keys.set(&mut cluster, joining, &[1]);
    cluster.node(joining).start();
    cluster.wait_ready().await;
    cluster.wait_converged().await;
    assert_eq!(files_with_marker(&cluster), [""; 0]);

    // Without its store, a node loads the snapshot, and keeps its history in an unnamed file.
    cluster.node(1).stop().await;
    fs::remove_dir_all(cluster.nodes()[1].data_dir().join("sled")).unwrap();
    cluster.node(1).start();
    wait_until("readiness", READY_TIMEOUT, async || {
        assert_eq!(files_with_marker(&cluster), [""; 0]);
        cluster.client(1).is_ready().await.then_some(())
    })
    .await;
    wait_until_complete(&cluster, "k1").await;
    fixtures::assert_history_is_readable(cluster.client(1)).await;
    assert_eq!(files_with_marker(&cluster), [""; 0]);
    assert!(!fixtures::may_contain_marker(&fs::read(&file).unwrap()));
    assert!(cluster.nodes().iter().all(|node| !node.log().contains(MARKER)));

    let mut restored = cluster.prepare_second(&Options::small_log());
    let (data_dir, key_file) = (restored.nodes()[0].data_dir(), keys.path(0));
    let (file, data_dir) = (file.to_str().unwrap(), data_dir.to_str().unwrap());
    let restore = ["restore", "--from", file, "--data-dir", data_dir];
    for command in [&restore[..], &["backup", "verify", file]] {
        let error = quorate(command).await.expect_failure();
        assert!(error.contains("encryption key \"k1\" is missing"), "{error}");
        let text = quorate(&[command, &["--encryption-key-file", &key_file]].concat())
            .await
            .expect_success();
        assert_eq!(text.contains("key k1. If you replaced it"), command == restore, "{text}");
    }
    restored.node(0).set_flag("--encryption-key-file", &key_file);
    restored.start_all();
    restored.wait_ready().await;
    assert_eq!(restored.client(0).read(&Key::new("formal")).await.as_deref(), Some(MARKER));
    wait_until_complete(&restored, "k1").await;
    assert_eq!(files_with_marker(&restored), [""; 0]);
}

#[tokio::test]
async fn start_with_missing_or_wrong_key_fails_without_changing_files() {
    let mut cluster = Cluster::prepare_standalone(&Options::small_log()).await;
    let keys = KeyFiles::assign(&mut cluster, &[1]);
    cluster.start_all();
    cluster.wait_ready().await;
    wait_until_complete(&cluster, "k1").await;
    publish_markers(cluster.client(0)).await;
    cluster_command(cluster.client(0), &["snapshot"]).await.expect_success();
    cluster.node(0).kill();
    let data_dir = cluster.nodes()[0].data_dir();
    fs::remove_file(data_dir.join("ports.json")).unwrap();
    let before = file_contents(&data_dir);

    let (key_file, directory) = (keys.path(0), data_dir.to_str().unwrap());
    let original = fs::read_to_string(&key_file).unwrap();
    let wrong = fixtures::key_line(2).replace("k2 ", "k1 ");
    for (text, expected) in [
        (fixtures::key_line(2), "00000001.seg: encryption key \"k1\" is missing"),
        (wrong, "00000001.seg: encryption key \"k1\" in the key file is wrong"),
        ("k1 c2hvcnQ=\n".to_owned(), "line 1: key \"k1\" has 5 bytes"),
    ] {
        fs::write(&key_file, text).unwrap();
        let earlier = cluster.nodes()[0].log().len();
        cluster.node(0).start();
        assert!(!cluster.node(0).wait_exit(READY_TIMEOUT).await.success());
        let log = cluster.nodes()[0].log().split_off(earlier);
        assert!(log.contains(expected), "{log}");
        assert!(file_contents(&data_dir) == before, "{expected}");
    }
    let listen = ["--http-listen", "--grpc-listen", "--peer-listen"].map(|it| [it, "127.0.0.1:0"]);
    let serve = [&["serve", "--data-dir", directory], listen.as_flattened()].concat();
    let error = quorate(&serve).await.expect_failure();
    assert!(error.contains("encryption key \"k1\" is missing"), "{error}");
    assert!(file_contents(&data_dir) == before);

    let output = quorate(&["check", directory]).await.expect_success();
    assert_eq!(output.matches("unchecked ").count(), 3, "{output}");
    fs::write(&key_file, original).unwrap();
    let checked = quorate(&["check", directory, "--encryption-key-file", &key_file]).await;
    let output = checked.expect_success();
    assert!(!output.contains("unchecked"), "{output}");

    let inside = data_dir.join("keys");
    fs::copy(&key_file, &inside).unwrap();
    let flag = ["--encryption-key-file", inside.to_str().unwrap()];
    let error = quorate(&[&serve[..], &flag].concat()).await.expect_failure();
    assert!(error.contains("must be outside the data directory"), "{error}");

    cluster.start_all();
    cluster.wait_ready().await;
    assert_eq!(cluster.client(0).read(&Key::new("formal")).await.as_deref(), Some(MARKER));
}

#[tokio::test]
async fn rotation_is_rejected_until_every_member_has_the_key() {
    let mut cluster = Cluster::prepare(2, &Options::small_log().stable_leader()).await;
    let keys = KeyFiles::assign(&mut cluster, &[1]);
    cluster.start_all();
    cluster.wait_ready().await;
    wait_until_complete(&cluster, "k1").await;
    let third = cluster.add_node(&Options::small_log());
    keys.set(&mut cluster, third, &[1]);
    cluster.node(third).start();
    cluster.wait_ready().await;
    wait_until_complete(&cluster, "k1").await;

    let generated = quorate(&["encryption", "keygen", "new", "--out", &keys.path(0)]).await;
    assert!(generated.stderr.contains("losing the key file loses the data"), "{generated:?}");
    let again = quorate(&["encryption", "keygen", "new", "--out", &keys.path(0)]).await;
    assert!(again.expect_failure().contains("already has a key"));
    fs::copy(keys.path(0), keys.path(1)).unwrap();
    let error = rotate(&cluster, "new").await.expect_failure();
    let address = cluster.client(third).address();
    assert!(error.contains(&format!("{address} does not have encryption key \"new\"")), "{error}");
    quorate(&["encryption", "keygen", "new", "--out", &keys.path(third)]).await.expect_success();
    let error = rotate(&cluster, "new").await.expect_failure();
    assert!(error.contains("has a different encryption key"), "{error}");
    cluster.node(third).kill();
    let error = rotate(&cluster, "new").await.expect_failure();
    assert!(error.contains("is unreachable"), "{error}");
    for body in ["{}", r#"{"keyId":"../x"}"#, r#"{"keyId":"new","force":true}"#] {
        let response = cluster.client(0).post_json("/quorate/v1/encryption/rotate", body).await;
        assert_eq!(response.unwrap().status, 400, "{body}");
    }
    let report = status(cluster.client(0)).await.unwrap();
    assert_eq!((&report["activeKey"], &report["isComplete"]), (&json!("k1"), &json!(false)));

    // A directory that the node never rewrites is reported with its keys.
    let set_aside = cluster.nodes()[third].data_dir().join("given-up.0a");
    fs::rename(cluster.nodes()[third].copy_data_dir("copy"), &set_aside).unwrap();
    fs::copy(keys.path(0), keys.path(third)).unwrap();
    cluster.node(third).start();
    cluster.wait_ready().await;
    let server = format!("http://{}", cluster.client(1).address());
    let command =
        ["encryption", "rotate", "new", "--wait", "--timeout", "60s", "--server", &server];
    let text = quorate(&command).await.expect_success();
    assert!(text.contains("given-up.0a is never rewritten"), "{text}");
    let text = quorate(&["encryption", "status", "--server", &server]).await.expect_success();
    assert!(text.contains("Active key: new. All files"), "{text}");
    assert!(text.contains("given-up.0a is never rewritten, and uses k1"), "{text}");
    assert!(!text.contains("No node or scheduled backup needs"), "{text}");
    assert_eq!(cluster.client(0).metric("quorate_encryption_enabled").await.unwrap(), 1.0);
    assert_eq!(cluster.client(0).metric("quorate_encryption_files_pending").await.unwrap(), 0.0);

    // Removing the active key from a running node's file is reported, and writes continue.
    keys.set(&mut cluster, 0, &[1]);
    wait_until("the error", Duration::from_secs(30), async || {
        let report = status(cluster.client(0)).await?;
        let errors = report["nodes"].as_array()?.iter().map(|node| &node["error"]);
        let mut errors = errors.filter_map(Value::as_str);
        errors.any(|error| error.contains("does not have encryption key \"new\"")).then_some(())
    })
    .await;
    cluster.client(0).publish(&Key::new("after"), "1").await.acknowledged();
}
