//! Config history and rollback. History is identical on all nodes and survives kills, snapshots and
//! the loss of the store.

use serde_json::{Value, json};

use crate::away::outrun;
use crate::harness::{Answer, Cluster, Key, Options, READY, wait_until};

/// Returns a key's history records from one node, newest first.
async fn history(all: &Cluster, at: usize, key: &Key) -> Vec<Value> {
    let path = format!(
        "/nacos/v3/admin/cs/history/list?dataId={}&groupName={}&pageSize=500",
        key.data_id, key.group
    );
    let answer = all.client(at).get_path(&path).await.unwrap();
    let body: Value = serde_json::from_str(answer.text()).unwrap();
    body["data"]["pageItems"].as_array().expect("a page").clone()
}

/// Kills a follower, makes it catch up from a snapshot, and returns its index.
async fn one_catches_up_by_a_snapshot(all: &mut Cluster) -> usize {
    let away = all.followers().await[0];
    let left_at = all.client(away).state().await.unwrap().applied_index.unwrap();
    all.node(away).kill();
    outrun(all.client((away + 1) % 3), left_at, 0).await;
    all.node(away).start();
    all.ready().await;
    all.agree().await;
    away
}

#[tokio::test]
async fn history_is_the_same_everywhere_and_survives() {
    let mut all = Cluster::start_with(3, &Options::small_log()).await;
    all.own_level().await;
    let key = Key::new("past");
    for (at, content) in [(0, "one"), (1, "two"), (2, "three")] {
        all.client(at).publish(&key, content).await.acknowledged();
    }
    all.client(1).remove(&key).await.acknowledged();
    all.agree().await;
    let want = history(&all, 0, &key).await;
    let letters: Vec<_> = want.iter().map(|it| it["opType"].as_str().unwrap()).collect();
    assert_eq!(letters, ["D", "U", "U", "I"]);

    all.kill_all();
    all.start_all();
    all.ready().await;
    all.agree().await;
    for at in 0..3 {
        assert_eq!(history(&all, at, &key).await, want, "node {at} after a kill of all");
    }
    // History survives snapshot installation, and a rebuild from only the snapshot and log.
    let away = one_catches_up_by_a_snapshot(&mut all).await;
    assert_eq!(history(&all, away, &key).await, want, "after a snapshot");
    all.node(away).kill();
    // The store is rebuilt after a snapshot, and has a temporary name until it is complete.
    for copy in std::fs::read_dir(all.nodes()[away].data()).unwrap() {
        let copy = copy.unwrap();
        if copy.file_name().as_encoded_bytes().starts_with(b"sled") {
            std::fs::remove_dir_all(copy.path()).unwrap();
        }
    }
    all.node(away).start();
    all.ready().await;
    all.agree().await;
    assert_eq!(history(&all, away, &key).await, want, "without its copy of the store");
}

#[tokio::test]
async fn a_change_of_several_keys_is_undone_at_another_node() {
    let all = Cluster::start(3).await;
    all.own_level().await;
    let (old, new) = (Key::new("old"), Key::new("new"));
    all.client(0).publish(&old, "before").await.acknowledged();
    let part = |key: &Key, content: &str| json!({"publish": {"dataId": key.data_id, "group": key.group, "content": content}});
    let body = json!({"changes": [part(&old, "after"), part(&new, "made")]}).to_string();
    let made = all.client(1).post_json("/quorate/v1/changes", &body).await.unwrap();
    assert_eq!(made.status, 200, "{made:?}");
    let revision = serde_json::from_str::<Value>(made.text()).unwrap()["revision"].clone();
    assert_eq!(all.client(1).read(&new).await.as_deref(), Some("made"));
    all.agree().await;
    let body = json!({"revision": revision}).to_string();
    let undone = all.client(2).post_json("/quorate/v1/changes/rollback", &body).await.unwrap();
    assert_eq!(undone.status, 200, "{undone:?}");
    all.agree().await;
    for at in 0..3 {
        assert_eq!(all.client(at).read(&old).await.as_deref(), Some("before"));
        assert_eq!(all.client(at).read(&new).await, None);
    }
    // The keys have changed since that revision, so a second rollback conflicts.
    let again = all.client(2).post_json("/quorate/v1/changes/rollback", &body).await.unwrap();
    assert_eq!(again.status, 409, "{again:?}");
}

/// Posts a change or rollback request, and returns the status and body.
async fn change(all: &Cluster, path: &str, body: &Value) -> (u16, Value) {
    let answer = all.client(0).post_json(path, &body.to_string()).await.unwrap();
    (answer.status, serde_json::from_str(answer.text()).unwrap())
}

const CHANGES: &str = "/quorate/v1/changes";
const ROLLBACK: &str = "/quorate/v1/changes/rollback";

#[tokio::test]
async fn half_a_change_and_an_overtaken_removal_are_not_undone() {
    let all = Cluster::alone(&Options::default()).await;
    all.own_level().await;
    let (one, other) = (Key::new("one"), Key::new("other"));
    let part =
        |key: &Key| json!({"publish": {"dataId": key.data_id, "group": key.group, "content": "x"}});
    let (status, made) =
        change(&all, CHANGES, &json!({"changes": [part(&one), part(&other)]})).await;
    assert_eq!(status, 200, "{made}");
    all.client(0).publish(&one, "0").await.acknowledged();
    let (status, why) = change(&all, ROLLBACK, &json!({"revision": made["revision"]})).await;
    assert_eq!((status, &why["change"]), (409, &json!(1)), "{why}");
    // Evict the record with 100 newer ones.
    for number in 1..100 {
        all.client(0).publish(&one, &number.to_string()).await.acknowledged();
    }
    let whole = json!({"revision": made["revision"], "force": true});
    assert_eq!(change(&all, ROLLBACK, &whole).await.0, 404);
    assert_eq!(all.client(0).read(&other).await.as_deref(), Some("x"));

    all.client(0).remove(&other).await.acknowledged();
    let removal = history(&all, 0, &other).await[0]["id"].as_str().unwrap().parse::<u64>().unwrap();
    all.client(0).publish(&other, "newer").await.acknowledged();
    all.client(0).remove(&other).await.acknowledged();
    assert_eq!(change(&all, ROLLBACK, &json!({"history": removal})).await.0, 409);
    assert_eq!(all.client(0).read(&other).await, None);
    let forced = json!({"history": removal, "force": true});
    assert_eq!(change(&all, ROLLBACK, &forced).await.0, 200);
    assert_eq!(all.client(0).read(&other).await.as_deref(), Some("x"));
}

/// The history record of a creation holds the created content.
#[tokio::test]
async fn a_configuration_gets_what_a_record_shows() {
    let all = Cluster::alone(&Options::default()).await;
    all.own_level().await;
    let key = Key::new("k");
    for content in ["first", "second", "third"] {
        all.client(0).publish(&key, content).await.acknowledged();
    }
    let records = history(&all, 0, &key).await;
    let number = |at: usize| records[at]["id"].as_str().unwrap().parse::<u64>().unwrap();
    let (status, why) = change(&all, ROLLBACK, &json!({"history": number(2)})).await;
    assert_eq!(status, 409, "{why}");
    assert!(
        why["error"].as_str().unwrap().contains("force"),
        "the error must mention force: {why}"
    );
    for (at, shown) in [(2, "first"), (0, "second"), (1, "first")] {
        let forced = json!({"history": number(at), "force": true});
        assert_eq!(change(&all, ROLLBACK, &forced).await.0, 200);
        assert_eq!(all.client(0).read(&key).await.as_deref(), Some(shown), "{}", records[at]);
    }
    // The creation can still be reverted, regardless of later changes.
    let path = format!("/nacos/v3/admin/cs/history?dataId=k&groupName=G&nid={}", number(2));
    let record = all.client(0).get_path(&path).await.unwrap();
    let record: Value = serde_json::from_str(record.text()).unwrap();
    let more: Value = serde_json::from_str(record["data"]["extInfo"].as_str().unwrap()).unwrap();
    let revision = more["revision"].as_u64().or_else(|| more["revision"].as_str()?.parse().ok());
    let undo = json!({"revision": revision.unwrap(), "force": true});
    assert_eq!(change(&all, ROLLBACK, &undo).await.0, 200);
    assert_eq!(all.client(0).read(&key).await, None);
}

/// A log entry too large for a Raft message would block replication permanently.
#[tokio::test]
async fn a_change_larger_than_a_message_is_refused_and_nothing_stops() {
    const COUNT: usize = 8;
    let all = Cluster::alone(&Options::default()).await;
    all.own_level().await;
    let keys: Vec<Key> = (0..COUNT).map(|number| Key::new(format!("large-{number}"))).collect();
    for key in &keys {
        all.client(0).publish(key, &version(1, 9 * 1024)).await.acknowledged();
    }
    let remove = |key: &Key| json!({"remove": {"dataId": key.data_id, "group": key.group}});
    let removals: Vec<Value> = keys.iter().map(remove).collect();
    let long = json!({"changes": removals, "user": "u".repeat(129)});
    assert_eq!(change(&all, CHANGES, &long).await.0, 400);
    let (status, made) = change(&all, CHANGES, &json!({"changes": removals})).await;
    assert_eq!(status, 200, "{made}");
    let (status, why) = change(&all, ROLLBACK, &json!({"revision": made["revision"]})).await;
    assert_eq!(status, 413, "{why}");
    all.client(0).publish(&keys[0], "small").await.acknowledged();
}

/// Returns the content of version `number`, `kib` KiB long.
fn version(number: usize, kib: usize) -> String {
    format!("{number:04}").repeat(kib * 256)
}

async fn record(all: &Cluster, at: usize, key: &Key, record: &Value) -> Answer {
    let id = record["id"].as_str().unwrap();
    let path = format!(
        "/nacos/v3/admin/cs/history?dataId={}&groupName={}&nid={id}",
        key.data_id, key.group
    );
    all.client(at).get_path(&path).await.unwrap()
}

/// Returns the number of history records, and the version numbers in the oldest and the newest.
async fn ends(all: &Cluster, at: usize, key: &Key, kib: usize) -> (usize, [usize; 2]) {
    let records = history(all, at, key).await;
    let mut found = [0; 2];
    for (found, listed) in found.iter_mut().zip([records.last(), records.first()]) {
        let answer = record(all, at, key, listed.expect("a record")).await;
        let body: Value = serde_json::from_str(answer.text()).unwrap();
        let content = body["data"]["content"].as_str().expect("a content");
        *found = content.get(..4).unwrap().parse().unwrap();
        assert!(content == version(*found, kib), "the content differs from version {found}");
    }
    (records.len(), found)
}

/// Returns snapshot and log retention options suited to large contents.
fn short_log() -> Options {
    Options::default()
        .with("--snapshot-every-bytes", "8388608")
        .with("--log-keep-bytes", "1048576")
        .with("--segment-bytes", "4194304")
}

#[tokio::test]
async fn memory_does_not_grow_with_old_contents() {
    const KIB: usize = 2048;
    const MOST_BYTES: u64 = 100 * 1024 * 1024;
    let mut all = Cluster::alone(&short_log()).await;
    all.own_level().await;
    let key = Key::new("large");
    for number in 0..120 {
        all.client(0).publish(&key, &version(number, KIB)).await.acknowledged();
    }
    for how in ["written", "loaded", "from the snapshot"] {
        assert_eq!(ends(&all, 0, &key, KIB).await, (100, [19, 118]), "{how}");
        let counted = all.client(0).metric("quorate_history_bytes").await.unwrap();
        assert!(counted > 200.0 * 1024.0 * 1024.0, "{counted} bytes of history");
        // The allocator releases temporary memory after a short delay.
        wait_until("memory use below half the history size", READY, async || {
            (all.nodes()[0].resident_bytes() < MOST_BYTES).then_some(())
        })
        .await;
        all.node(0).kill();
        if how == "loaded" {
            std::fs::remove_dir_all(all.nodes()[0].data().join("sled")).unwrap();
        }
        all.node(0).start();
        all.ready().await;
    }
}

#[tokio::test]
async fn old_contents_are_served_after_a_trim_a_restart_and_a_snapshot() {
    const KIB: usize = 256;
    let mut all = Cluster::start_with(3, &short_log()).await;
    all.own_level().await;
    let key = Key::new("large");
    // Records beyond 100 evict the oldest, which also causes the history file to be compacted.
    for number in 0..230 {
        all.client(number % 3).publish(&key, &version(number, KIB)).await.acknowledged();
    }
    all.agree().await;
    // The record of an update holds the previous content.
    let want = (100, [129, 228]);
    for at in 0..3 {
        assert_eq!(ends(&all, at, &key, KIB).await, want, "node {at}");
    }
    all.kill_all();
    all.start_all();
    all.ready().await;
    all.agree().await;
    let away = one_catches_up_by_a_snapshot(&mut all).await;
    for at in 0..3 {
        assert_eq!(ends(&all, at, &key, KIB).await, want, "node {at}, of which {away} was away");
    }
}

#[tokio::test]
async fn a_damaged_old_content_is_told_and_comes_back_with_a_restart() {
    const OLD: &[u8] = b"what was there before";
    let mut all = Cluster::alone(&Options::default()).await;
    all.own_level().await;
    let key = Key::new("past");
    for content in [std::str::from_utf8(OLD).unwrap(), "new", "newer"] {
        all.client(0).publish(&key, content).await.acknowledged();
    }
    let file = all.nodes()[0].data().join("sled/store/history");
    let (mut bytes, at) = wait_until("the records on disk", READY, async || {
        let bytes = std::fs::read(&file).ok()?;
        let at = bytes.windows(OLD.len()).rposition(|window| window == OLD)?;
        bytes.windows(3).skip(at).any(|window| window == b"new").then_some((bytes, at))
    })
    .await;
    bytes[at] ^= 1;
    std::fs::write(&file, bytes).unwrap();
    // There are three records: the creation and two updates.
    let list = "/nacos/v3/admin/cs/history/list?dataId=past&groupName=G";
    let answer = all.client(0).get_path(list).await.unwrap();
    assert_eq!(answer.status, 500, "{answer:?}");
    assert!(answer.text().contains("try another node"), "{answer:?}");
    assert!(all.nodes()[0].log().contains("history entry 2 is corrupt"));

    all.node(0).kill();
    all.node(0).start();
    all.ready().await;
    let records = history(&all, 0, &key).await;
    let answer = record(&all, 0, &key, &records[1]).await;
    let body: Value = serde_json::from_str(answer.text()).unwrap();
    assert_eq!(body["data"]["content"].as_str().unwrap().as_bytes(), OLD);
}
