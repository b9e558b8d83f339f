//! `quorate backup`, `quorate restore` and `quorate check`.

use std::fs::OpenOptions;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use crate::away::noise;
use crate::disk::SmallDisk;
use crate::harness::{Cluster, Key, Options, Printed, QUORATE, READY, Seed, Writers, quorate};

pub(crate) async fn backup(all: &Cluster, at: usize, out: &Path) -> Printed {
    let server = format!("http://{}", all.client(at).address());
    quorate(&["backup", "--server", &server, "--out", out.to_str().unwrap()]).await
}

pub(crate) async fn restore(from: &Path, to: &Path) -> Printed {
    let (from, to) = (from.to_str().unwrap(), to.to_str().unwrap());
    quorate(&["restore", "--from", from, "--data-dir", to]).await
}

pub(crate) async fn restore_with_bump(from: &Path, to: &Path, bump: &str) -> Printed {
    let (from, to) = (from.to_str().unwrap(), to.to_str().unwrap());
    quorate(&["restore", "--from", from, "--data-dir", to, "--bump-revision", bump]).await
}

fn flip_a_byte(path: &Path, offset: u64) {
    let file = OpenOptions::new().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset).unwrap();
    file.write_all_at(&[byte[0] ^ 0x40], offset).unwrap();
}

fn only_file(dir: &Path, suffix: &str) -> PathBuf {
    let files = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let mut files: Vec<_> =
        files.filter(|path| path.extension().is_some_and(|it| it == suffix)).collect();
    files.sort();
    files.swap_remove(0)
}

#[tokio::test]
async fn a_backup_restored_is_the_state_at_its_revision() {
    let all = Cluster::start_with(3, &Options::small_log().steady()).await;
    let key = |number: usize| Key::new(format!("key-{number}"));
    for number in 0..300 {
        let content = format!("{number} {}", "x".repeat(number * 20));
        all.client(number % 3).publish(&key(number), &content).await.acknowledged();
    }
    all.client(0).remove(&key(7)).await.acknowledged();
    all.own_level().await;
    let before = all.agree().await;
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("backup");
    let said = backup(&all, 1, &file).await.done();
    assert!(said.contains(&format!("revision {},", before.revision)), "{said} {before:?}");
    assert!(said.contains(&before.state_hash), "{said} {before:?}");

    let mut new = all.beside(&Options::small_log());
    let data = new.nodes()[0].data();
    let said = restore(&file, &data).await.done();
    assert!(said.contains(&before.state_hash), "{said} {before:?}");
    let again = restore(&file, &data).await.refused();
    assert!(again.contains("is not empty"), "{again}");
    new.start_all();
    new.ready().await;
    let after = new.client(0).state().await.unwrap();
    assert_ne!(after.cluster_id, before.cluster_id);
    assert_ne!(after.node_id, before.node_id);
    assert!(after.revision >= before.revision, "{after:?} {before:?}");
    for number in 0..300 {
        let key = key(number);
        let old = all.client(0).read(&key).await;
        assert_eq!(new.client(0).read(&key).await, old, "{number}");
    }
    let revision = new.client(0).publish(&key(7), "again").await.acknowledged();
    assert!(revision > before.revision);
    // The restored cluster can grow. The new node needs a snapshot, because the log starts after
    // the backup.
    let at = new.grow(&Options::small_log());
    new.node(at).start();
    new.ready().await;
    new.agree().await;
    assert_eq!(new.client(at).read(&key(7)).await.as_deref(), Some("again"));
}

/// A backup chunk is larger than the entire memory budget for responses.
#[tokio::test]
async fn a_backup_needs_no_room_among_answers() {
    let options = Options::default()
        .with("--form-body-max-bytes", "2MiB")
        .with("--body-in-flight-max-bytes", "4MiB");
    let all = Cluster::alone(&options).await;
    let mut seed = Seed::new("contents");
    for number in 0..6 {
        let content = noise(&mut seed, 1 << 20);
        all.client(0).publish(&Key::new(format!("{number}")), &content).await.acknowledged();
    }
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("backup");
    backup(&all, 0, &file).await.done();
    assert!(file.metadata().unwrap().len() > 4 << 20, "{file:?}");
}

/// Returns the events after the cursor in `after`, or the initial cursor for `None`.
async fn news(all: &Cluster, after: Option<&Value>) -> Value {
    let after = after.and_then(|news| news["next"].as_str()).map(|next| format!("?after={next}"));
    let path = format!("/quorate/v1/events{}", after.unwrap_or_default());
    let answer = all.client(0).get_with(&path, &[]).await.unwrap();
    assert_eq!(answer.status, 200, "{path}: {}", answer.text());
    serde_json::from_str(answer.text()).unwrap()
}

/// The restored cluster's revision is lower than the client's event cursor.
#[tokio::test]
async fn an_open_page_hears_that_a_backup_was_restored() {
    let all = Cluster::alone(&Options::default()).await;
    let key = Key::new("k");
    all.client(0).publish(&key, "in the backup").await.acknowledged();
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("backup");
    backup(&all, 0, &file).await.done();
    for number in 0..50 {
        all.client(0).publish(&key, &format!("later {number}")).await.acknowledged();
    }
    let heard = news(&all, None).await;
    let mut new = all.beside(&Options::default());
    restore_with_bump(&file, &new.nodes()[0].data(), "0").await.done();
    new.start_all();
    new.ready().await;
    let told = news(&new, Some(&heard)).await;
    assert!(told["again"].as_array().unwrap().contains(&"configs".into()), "{told}");
    new.client(0).publish(&key, "newer").await.acknowledged();
    let told = news(&new, Some(&told)).await;
    assert_eq!(told["configs"][0]["dataId"], "k", "{told}");
}

#[tokio::test]
async fn a_backup_is_taken_while_everyone_writes() {
    let all = Cluster::start_with(3, &Options::small_log().patient()).await;
    let writers = Writers::start(&all.clients(), 4);
    let home = tempfile::tempdir().unwrap();
    for number in 0..3 {
        writers.progress(100, READY).await;
        let key = Key::new(format!("before-{number}"));
        all.client(number).publish(&key, "acknowledged").await.acknowledged();
        // Take the backup from a different node than the one that received the write.
        let file = home.path().join(format!("{number}"));
        backup(&all, (number + 1) % 3, &file).await.done();
        let mut new = all.beside(&Options::default());
        restore(&file, &new.nodes()[0].data()).await.done();
        new.start_all();
        new.ready().await;
        assert_eq!(new.client(0).read(&key).await.as_deref(), Some("acknowledged"));
    }
    let history = writers.stop().await;
    assert_eq!((history.refused, history.unknown), (0, 0));
}

#[tokio::test]
async fn a_damaged_backup_is_refused_and_leaves_nothing() {
    let all = Cluster::alone(&Options::default()).await;
    all.client(0).publish(&Key::new("k"), &"x".repeat(10_000)).await.acknowledged();
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("backup");
    backup(&all, 0, &file).await.done();
    flip_a_byte(&file, 60);
    let data = home.path().join("data");
    let refused = restore(&file, &data).await.refused();
    assert!(refused.contains("is corrupt near byte"), "{refused}");
    assert!(!data.exists());
    let missing = restore(&home.path().join("absent"), &data).await.refused();
    assert!(missing.contains("absent"), "{missing}");
}

/// A mount point cannot be renamed or replaced, and a new volume contains `lost+found`.
#[tokio::test]
async fn a_backup_is_restored_into_a_mounted_volume() {
    let all = Cluster::alone(&Options::small_log()).await;
    all.client(0).publish(&Key::new("k"), "kept").await.acknowledged();
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("backup");
    backup(&all, 0, &file).await.done();
    let mut new = all.beside(&Options::small_log());
    let data = new.nodes()[0].data();
    let Some(volume) = SmallDisk::mount(data.clone()) else {
        println!("SKIP mounted volumes: no small file system can be mounted here");
        return;
    };
    std::fs::create_dir(data.join("lost+found")).unwrap();
    restore(&file, &data).await.done();
    new.start_all();
    new.ready().await;
    assert_eq!(new.client(0).read(&Key::new("k")).await.as_deref(), Some("kept"));
    new.node(0).stop().await;
    let refused = restore(&file, &data).await.refused();
    assert!(refused.contains("is not empty"), "{refused}");
    quorate(&["check", data.to_str().unwrap()]).await.done();
    drop((new, volume));
}

#[tokio::test]
async fn a_restore_that_was_cut_off_is_no_node_and_is_begun_anew() {
    let all = Cluster::alone(&Options::default()).await;
    all.client(0).publish(&Key::new("k"), "kept").await.acknowledged();
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("backup");
    backup(&all, 0, &file).await.done();
    for (point, is_whole) in
        [("restore-begun", false), ("restore-built", false), ("restore-ended", true)]
    {
        let mut new = all.beside(&Options::default());
        let data = new.nodes()[0].data();
        let mut cut_off = Command::new(QUORATE);
        cut_off.env("QUORATE_CRASH_AT", point).args(["restore", "--from"]).arg(&file);
        let ended = cut_off.arg("--data-dir").arg(&data).output().unwrap();
        assert!(!ended.status.success(), "{point}: {ended:?}");
        if !is_whole {
            new.node(0).start();
            assert!(
                !new.node(0).exit(READY).await.success(),
                "{point}: the node started on an incomplete restore"
            );
            let said = new.nodes()[0].log();
            assert!(said.contains("contains an interrupted restore"), "{point}: {said}");
            restore(&file, &data).await.done();
        }
        new.start_all();
        new.ready().await;
        assert_eq!(new.client(0).read(&Key::new("k")).await.as_deref(), Some("kept"));
    }
}

#[tokio::test]
async fn a_data_directory_is_looked_over() {
    let mut all = Cluster::alone(&Options::small_log()).await;
    for number in 0..50 {
        let key = Key::new(format!("k{number}"));
        all.client(0).publish(&key, &"x".repeat(5000)).await.acknowledged();
    }
    let data = all.nodes()[0].data();
    let path = data.to_str().unwrap().to_owned();
    let busy = quorate(&["check", &path]).await.refused();
    assert!(busy.contains("in use by a running node"), "{busy}");
    all.node(0).stop().await;
    let said = quorate(&["check", &path]).await.done();
    for part in ["identity: node", "log: 5", "store: index"] {
        assert!(said.contains(part), "{part}: {said}");
    }
    assert!(!data.join("sled/store.checking").exists());
    let segment = only_file(&data.join("raft"), "seg");
    flip_a_byte(&segment, 3000);
    let found = quorate(&["check", &path]).await;
    assert!(!found.success && found.out.contains("ERROR       log:"), "{found:?}");
    assert!(found.out.contains(segment.to_str().unwrap()), "{found:?}");
    flip_a_byte(&segment, 3000);
    quorate(&["check", &path]).await.done();
    let absent = quorate(&["check", &format!("{path}/absent")]).await.refused();
    assert!(absent.contains("absent"), "{absent}");
}
