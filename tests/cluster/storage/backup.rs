//! `quorate backup`, `quorate restore` and `quorate check`.

use std::fs::OpenOptions;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use super::disk_faults::SmallDisk;
use crate::harness::{
    Cluster, CommandOutput, Key, Options, QUORATE, READY_TIMEOUT, TestRng, Writers, quorate,
};
use crate::raft::snapshot_catch_up::random_text;

pub(crate) async fn backup(cluster: &Cluster, at: usize, out: &Path) -> CommandOutput {
    let server = format!("http://{}", cluster.client(at).address());
    quorate(&["backup", "--server", &server, "--out", out.to_str().unwrap()]).await
}

pub(crate) async fn restore(from: &Path, to: &Path) -> CommandOutput {
    let (from, to) = (from.to_str().unwrap(), to.to_str().unwrap());
    quorate(&["restore", "--from", from, "--data-dir", to]).await
}

pub(crate) async fn restore_with_bump(from: &Path, to: &Path, bump: &str) -> CommandOutput {
    let (from, to) = (from.to_str().unwrap(), to.to_str().unwrap());
    quorate(&["restore", "--from", from, "--data-dir", to, "--bump-revision", bump]).await
}

fn corrupt_byte(path: &Path, offset: u64) {
    let file = OpenOptions::new().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset).unwrap();
    file.write_all_at(&[byte[0] ^ 0x40], offset).unwrap();
}

fn first_file(dir: &Path, suffix: &str) -> PathBuf {
    let files = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let mut files: Vec<_> =
        files.filter(|path| path.extension().is_some_and(|it| it == suffix)).collect();
    files.sort();
    files.swap_remove(0)
}

#[tokio::test]
#[ignore = "faults: takes backups under load"]
async fn restore_reproduces_state_at_backup_revision() {
    let cluster = Cluster::start_with(3, &Options::small_log().stable_leader()).await;
    let key = |number: usize| Key::new(format!("key-{number}"));
    for number in 0..300 {
        let content = format!("{number} {}", "x".repeat(number * 20));
        cluster.client(number % 3).publish(&key(number), &content).await.acknowledged();
    }
    cluster.client(0).remove(&key(7)).await.acknowledged();
    cluster.wait_for_feature_level().await;
    let before = cluster.wait_converged().await;
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("backup");
    let output = backup(&cluster, 1, &file).await.expect_success();
    assert!(output.contains(&format!("revision {},", before.revision)), "{output} {before:?}");
    assert!(output.contains(&before.state_hash), "{output} {before:?}");

    let mut new = cluster.prepare_second(&Options::small_log());
    let data = new.nodes()[0].data_dir();
    let output = restore(&file, &data).await.expect_success();
    assert!(output.contains(&before.state_hash), "{output} {before:?}");
    let again = restore(&file, &data).await.expect_failure();
    assert!(again.contains("is not empty"), "{again}");
    new.start_all();
    new.wait_ready().await;
    let after = new.client(0).state().await.unwrap();
    assert_ne!(after.cluster_id, before.cluster_id);
    assert_ne!(after.node_id, before.node_id);
    assert!(after.revision >= before.revision, "{after:?} {before:?}");
    for number in 0..300 {
        let key = key(number);
        let old = cluster.client(0).read(&key).await;
        assert_eq!(new.client(0).read(&key).await, old, "{number}");
    }
    let revision = new.client(0).publish(&key(7), "again").await.acknowledged();
    assert!(revision > before.revision);
    // The restored cluster can grow. The new node needs a snapshot, because the log starts after
    // the backup.
    let at = new.add_node(&Options::small_log());
    new.node(at).start();
    new.wait_ready().await;
    new.wait_converged().await;
    assert_eq!(new.client(at).read(&key(7)).await.as_deref(), Some("again"));
}

/// With these settings, one backup chunk is larger than the entire memory budget for responses. The
/// node must send it anyway.
#[tokio::test]
async fn backup_is_exempt_from_response_budget() {
    let options = Options::default()
        .with("--form-body-max-bytes", "2MiB")
        .with("--body-in-flight-max-bytes", "4MiB");
    let cluster = Cluster::start_standalone(&options).await;
    let mut seed = TestRng::new("contents");
    for number in 0..6 {
        let content = random_text(&mut seed, 1 << 20);
        cluster.client(0).publish(&Key::new(format!("{number}")), &content).await.acknowledged();
    }
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("backup");
    backup(&cluster, 0, &file).await.expect_success();
    assert!(file.metadata().unwrap().len() > 4 << 20, "{file:?}");
}

/// Returns the events after the cursor in `after`, or the initial cursor for `None`.
async fn events(cluster: &Cluster, after: Option<&Value>) -> Value {
    let after =
        after.and_then(|previous| previous["next"].as_str()).map(|next| format!("?after={next}"));
    let path = format!("/quorate/v1/events{}", after.unwrap_or_default());
    let response = cluster.client(0).get_with(&path, &[]).await.unwrap();
    assert_eq!(response.status, 200, "{path}: {}", response.text());
    serde_json::from_str(response.text()).unwrap()
}

/// The restored cluster's revision is lower than the client's event cursor, so the event feed must
/// tell the client to reload.
#[tokio::test]
async fn event_feed_requests_reload_after_restore() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let key = Key::new("k");
    cluster.client(0).publish(&key, "in the backup").await.acknowledged();
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("backup");
    backup(&cluster, 0, &file).await.expect_success();
    for number in 0..50 {
        cluster.client(0).publish(&key, &format!("later {number}")).await.acknowledged();
    }
    let cursor = events(&cluster, None).await;
    let mut new = cluster.prepare_second(&Options::default());
    restore_with_bump(&file, &new.nodes()[0].data_dir(), "0").await.expect_success();
    new.start_all();
    new.wait_ready().await;
    let response = events(&new, Some(&cursor)).await;
    assert!(response["again"].as_array().unwrap().contains(&"configs".into()), "{response}");
    new.client(0).publish(&key, "newer").await.acknowledged();
    let response = events(&new, Some(&response)).await;
    assert_eq!(response["configs"][0]["dataId"], "k", "{response}");
}

#[tokio::test]
#[ignore = "faults: takes backups under load"]
async fn backup_includes_acknowledged_writes_under_load() {
    let cluster = Cluster::start_with(3, &Options::small_log().long_write_deadline()).await;
    let writers = Writers::start(&cluster.clients(), 4);
    let home = tempfile::tempdir().unwrap();
    for number in 0..3 {
        writers.progress(100, READY_TIMEOUT).await;
        let key = Key::new(format!("before-{number}"));
        cluster.client(number).publish(&key, "acknowledged").await.acknowledged();
        // Take the backup from a different node than the one that received the write.
        let file = home.path().join(format!("{number}"));
        backup(&cluster, (number + 1) % 3, &file).await.expect_success();
        let mut new = cluster.prepare_second(&Options::default());
        restore(&file, &new.nodes()[0].data_dir()).await.expect_success();
        new.start_all();
        new.wait_ready().await;
        assert_eq!(new.client(0).read(&key).await.as_deref(), Some("acknowledged"));
    }
    let history = writers.stop().await;
    assert_eq!((history.rejected, history.unknown), (0, 0));
}

#[tokio::test]
async fn restore_rejects_corrupt_backup_without_leaving_files() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    cluster.client(0).publish(&Key::new("k"), &"x".repeat(10_000)).await.acknowledged();
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("backup");
    backup(&cluster, 0, &file).await.expect_success();
    corrupt_byte(&file, 60);
    let data = home.path().join("data");
    let error = restore(&file, &data).await.expect_failure();
    assert!(error.contains("is corrupt near byte"), "{error}");
    assert!(!data.exists());
    let missing = restore(&home.path().join("absent"), &data).await.expect_failure();
    assert!(missing.contains("absent"), "{missing}");
}

/// Restore must work although a mount point cannot be renamed or replaced, and a new volume
/// contains `lost+found`.
#[tokio::test]
#[ignore = "system: needs root to mount a file system"]
async fn restore_works_on_mounted_volume() {
    let cluster = Cluster::start_standalone(&Options::small_log()).await;
    cluster.client(0).publish(&Key::new("k"), "kept").await.acknowledged();
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("backup");
    backup(&cluster, 0, &file).await.expect_success();
    let mut new = cluster.prepare_second(&Options::small_log());
    let data = new.nodes()[0].data_dir();
    let volume = SmallDisk::mount(data.clone());
    std::fs::create_dir(data.join("lost+found")).unwrap();
    restore(&file, &data).await.expect_success();
    new.start_all();
    new.wait_ready().await;
    assert_eq!(new.client(0).read(&Key::new("k")).await.as_deref(), Some("kept"));
    new.node(0).stop().await;
    let error = restore(&file, &data).await.expect_failure();
    assert!(error.contains("is not empty"), "{error}");
    quorate(&["check", data.to_str().unwrap()]).await.expect_success();
    drop((new, volume));
}

#[tokio::test]
async fn interrupted_restore_blocks_startup_and_can_be_repeated() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    cluster.client(0).publish(&Key::new("k"), "kept").await.acknowledged();
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("backup");
    backup(&cluster, 0, &file).await.expect_success();
    for (point, is_complete) in
        [("restore-begun", false), ("restore-built", false), ("restore-ended", true)]
    {
        let mut new = cluster.prepare_second(&Options::default());
        let data = new.nodes()[0].data_dir();
        let mut interrupted = Command::new(QUORATE);
        interrupted.env("QUORATE_CRASH_AT", point).args(["restore", "--from"]).arg(&file);
        let ended = interrupted.arg("--data-dir").arg(&data).output().unwrap();
        assert!(!ended.status.success(), "{point}: {ended:?}");
        if !is_complete {
            new.node(0).start();
            assert!(
                !new.node(0).wait_exit(READY_TIMEOUT).await.success(),
                "{point}: the node started on an incomplete restore"
            );
            let log_text = new.nodes()[0].log();
            assert!(log_text.contains("contains an interrupted restore"), "{point}: {log_text}");
            restore(&file, &data).await.expect_success();
        }
        new.start_all();
        new.wait_ready().await;
        assert_eq!(new.client(0).read(&Key::new("k")).await.as_deref(), Some("kept"));
    }
}

#[tokio::test]
async fn check_verifies_data_directory() {
    let mut cluster = Cluster::start_standalone(&Options::small_log()).await;
    for number in 0..50 {
        let key = Key::new(format!("k{number}"));
        cluster.client(0).publish(&key, &"x".repeat(5000)).await.acknowledged();
    }
    let data = cluster.nodes()[0].data_dir();
    let path = data.to_str().unwrap().to_owned();
    let busy = quorate(&["check", &path]).await.expect_failure();
    assert!(busy.contains("in use by a running node"), "{busy}");
    cluster.node(0).stop().await;
    let output = quorate(&["check", &path]).await.expect_success();
    for part in ["identity: node", "log: 5", "store: index"] {
        assert!(output.contains(part), "{part}: {output}");
    }
    assert!(!data.join("sled/store.checking").exists());
    let segment = first_file(&data.join("raft"), "seg");
    corrupt_byte(&segment, 3000);
    let found = quorate(&["check", &path]).await;
    assert!(!found.success && found.stdout.contains("ERROR       log:"), "{found:?}");
    assert!(found.stdout.contains(segment.to_str().unwrap()), "{found:?}");
    corrupt_byte(&segment, 3000);
    quorate(&["check", &path]).await.expect_success();
    let absent = quorate(&["check", &format!("{path}/absent")]).await.expect_failure();
    assert!(absent.contains("absent"), "{absent}");
}
