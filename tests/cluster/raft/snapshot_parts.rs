//! The history parts of incremental snapshots, on running and stopped nodes.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use quorate_core::model::history::MAX_VERSIONS;
use quorate_core::store::snapshot::{self, is_part_name};

use super::upgrade::old_binary;
use crate::auth::fixture::admin_ok;
use crate::harness::{Cluster, Key, Options, cluster_command, quorate, wait_until_eq};
use crate::storage::backup::backup;
use crate::storage::corruption::files_under;
use crate::storage::recover::wait_for_alarm;
use crate::storage::stopped_node::{
    contents, failed_start, snapshots, start_with_all_data, stopped_node,
};

fn parts(data: &Path) -> BTreeSet<PathBuf> {
    let files = files_under(&data.join("snapshot")).into_iter();
    files.filter(|path| path.file_name().is_some_and(is_part_name)).collect()
}

async fn publish_and_snapshot(cluster: &Cluster, contents: &[&str]) {
    for content in contents {
        cluster.client(0).publish(&Key::new("a"), content).await.acknowledged();
    }
    cluster_command(cluster.client(0), &["snapshot"]).await.expect_success();
}

fn flip_byte(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(path, bytes).unwrap();
}

fn history_count(snapshot: &Path) -> Option<usize> {
    snapshot::read(snapshot).ok().map(|(state, _)| state.history_count())
}

#[tokio::test]
async fn parts_survive_a_restart_and_are_written_again_when_lost() {
    let mut cluster = Cluster::start_standalone(&Options::default()).await;
    cluster.wait_for_feature_level().await;
    let data = cluster.nodes()[0].data_dir();
    publish_and_snapshot(&cluster, &["1", "2"]).await;
    let first = parts(&data);
    cluster.node(0).kill();
    cluster.start_all();
    cluster.wait_ready().await;
    publish_and_snapshot(&cluster, &["3"]).await;
    publish_and_snapshot(&cluster, &["4"]).await;
    assert!(first.len() == 1 && parts(&data).len() == 3 && parts(&data).is_superset(&first));
    let newest = || snapshots(&data).pop().unwrap();
    assert_eq!(history_count(&newest()), Some(4));

    // The next build notices damage.
    flip_byte(first.first().unwrap());
    publish_and_snapshot(&cluster, &["5"]).await;
    assert!(cluster.nodes()[0].log().contains("snapshot part is damaged"));
    assert_eq!(history_count(&newest()), Some(5));

    // An idle node notices a deletion.
    parts(&data).iter().for_each(|part| fs::remove_file(part).unwrap());
    wait_until_eq(Some(5), async || history_count(&newest())).await;
}

#[tokio::test]
async fn store_and_parts_restore_each_other() {
    let mut cluster = stopped_node().await;
    let data = cluster.nodes()[0].data_dir();
    let check = async || quorate(&["check", data.to_str().unwrap()]).await;
    let newest = || snapshots(&data).pop().unwrap();
    let expected = history_count(&newest());
    // Both snapshots list the largest part.
    let part = parts(&data).into_iter().max_by_key(|it| it.metadata().unwrap().len()).unwrap();
    flip_byte(&part);
    let findings = format!("{:?}", check().await);
    assert!(findings.contains(&format!("{} is corrupt", part.display())), "{findings}");
    start_with_all_data(&mut cluster).await;
    wait_until_eq(true, async || history_count(&newest()) >= expected).await;

    cluster.node(0).stop().await;
    fs::remove_dir_all(data.join("sled")).unwrap();
    start_with_all_data(&mut cluster).await;

    cluster.node(0).stop().await;
    fs::remove_dir_all(data.join("sled")).unwrap();
    parts(&data).iter().for_each(|part| fs::remove_file(part).unwrap());
    let findings = format!("{:?}", check().await);
    assert!(findings.contains("history part") && findings.contains("is missing"), "{findings}");
    let error = failed_start(&mut cluster).await;
    assert!(error.contains("no valid snapshot covers the earlier entries"), "{error}");
    let recover = ["cluster", "recover", "--dry-run", "--data-dir", data.to_str().unwrap()];
    let error = quorate(&recover).await.expect_failure();
    assert!(error.contains("no readable data") && error.contains(".part is missing"), "{error}");
}

#[tokio::test]
async fn operator_files_among_the_parts_survive_a_start_and_are_listed() {
    let mut cluster = Cluster::start_standalone(&Options::default()).await;
    cluster.wait_for_feature_level().await;
    let data = cluster.nodes()[0].data_dir();
    publish_and_snapshot(&cluster, &["1", "2"]).await;
    let saved = ["pre.backup", "before-upgrade.snap"].map(|name| data.join("snapshot").join(name));
    for file in &saved {
        backup(&cluster, 0, file).await.expect_success();
    }
    cluster.node(0).stop().await;
    cluster.start_all();
    cluster.wait_ready().await;
    let verify = async |file: &Path| quorate(&["backup", "verify", file.to_str().unwrap()]).await;
    for file in &saved {
        verify(file).await.expect_success();
    }
    // The node's own snapshot is no backup, although its parts are next to it.
    let own = snapshots(&data).into_iter().find(|path| !saved.contains(path)).unwrap();
    let error = verify(&own).await.expect_failure();
    assert!(error.contains("is a node's snapshot, not a backup"), "{error}");

    // A key rotation does not wait for files that the node would never rewrite.
    let keys = data.with_file_name("keys");
    fs::write(&keys, format!("k1 {}=\n", "A".repeat(43))).unwrap();
    fs::set_permissions(&keys, fs::Permissions::from_mode(0o600)).unwrap();
    cluster.node(0).stop().await;
    let variable = format!("QUORATE_ENCRYPTION_KEY_FILE={}", keys.display());
    cluster.node(0).set_wrapper(vec!["env".to_owned(), variable]);
    cluster.start_all();
    cluster.wait_ready().await;
    let report = admin_ok(&cluster, &["encryption", "rotate", "k1", "--wait"]).await;
    for file in &saved {
        assert!(report.contains(&format!("{} is never rewritten", file.display())), "{report}");
    }
}

#[tokio::test]
async fn parts_are_written_while_the_store_is_suspended() {
    let mut cluster = Cluster::prepare_standalone(&Options::default()).await;
    let data = cluster.nodes()[0].data_dir();
    fs::create_dir(&data).unwrap();
    symlink(data.with_file_name("unmounted"), data.join("sled")).unwrap();
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.wait_for_feature_level().await;
    wait_for_alarm(cluster.client(0), "on-disk store suspended").await;
    publish_and_snapshot(&cluster, &["1", "2"]).await;
    publish_and_snapshot(&cluster, &["3"]).await;
    assert_eq!(parts(&data).len(), 2);
    assert_eq!(history_count(&snapshots(&data).pop().unwrap()), Some(3));
}

#[tokio::test]
async fn removed_entry_leaves_backups_at_once_and_the_parts_of_an_idle_node_later() {
    // Compression leaves the first occurrence of a short, random text as it is.
    const SECRET: &str = "q7Zp-Lw3x.Kd9_Vr";
    let has_secret = |path: &Path| {
        let bytes = fs::read(path).unwrap_or_default();
        bytes.windows(SECRET.len()).any(|it| it == SECRET.as_bytes())
    };
    let mut cluster = Cluster::start_standalone(&Options::default()).await;
    cluster.wait_for_feature_level().await;
    let data = cluster.nodes()[0].data_dir();
    publish_and_snapshot(&cluster, &[SECRET, "second", "third"]).await;
    let part = parts(&data).pop_first().unwrap();
    // The limit of versions removes the first two entries.
    let contents: Vec<_> = (1..MAX_VERSIONS).map(|number| number.to_string()).collect();
    publish_and_snapshot(&cluster, &contents.iter().map(String::as_str).collect::<Vec<_>>()).await;
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("backup");
    backup(&cluster, 0, &file).await.expect_success();
    assert!(has_secret(&part), "a young part was rewritten");
    let (state, _) = snapshot::read(&file).unwrap();
    let mut records = state.all_history().map(|entry| entry.read().unwrap());
    assert!(records.all(|record| record.payload.content()[..] != *SECRET.as_bytes()));

    cluster.node(0).stop().await;
    let bounds = "QUORATE_TEST_BOUNDS=part-age-ms=1,part-check-ms=100";
    cluster.node(0).set_wrapper(["env", bounds].map(str::to_owned).into());
    cluster.start_all();
    let any_file = async || files_under(&data.join("snapshot")).iter().any(|it| has_secret(it));
    wait_until_eq(false, any_file).await;
    assert_eq!(history_count(&snapshots(&data).pop().unwrap()), Some(MAX_VERSIONS));
}

#[tokio::test]
#[ignore = "upgrade: needs the last release's binary"]
async fn last_release_refuses_parts_without_changing_a_file() {
    let mut cluster = stopped_node().await;
    let data = cluster.nodes()[0].data_dir();
    assert!(!parts(&data).is_empty());
    cluster.node(0).set_binary(&old_binary());
    for has_store in [true, false] {
        if !has_store {
            fs::remove_dir_all(data.join("sled")).unwrap();
            fs::create_dir(data.join("sled")).unwrap();
        }
        let before = contents(&data);
        let error = failed_start(&mut cluster).await;
        assert!(error.contains("feature level 12"), "{error}");
        assert!(contents(&data) == before, "the last release changed a file");
    }
}
