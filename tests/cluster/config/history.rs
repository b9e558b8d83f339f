//! Config history and rollback. History is identical on all nodes and survives kills, snapshots and
//! the loss of the store.

use serde_json::{Value, json};

use crate::harness::{
    Cluster, Key, Options, READY_TIMEOUT, TestResponse, wait_until, wait_until_eq,
};
use crate::raft::snapshot_catch_up::write_until_purged;

/// Returns a key's history records from one node, newest first.
async fn history(cluster: &Cluster, at: usize, key: &Key) -> Vec<Value> {
    let path = format!(
        "/nacos/v3/admin/cs/history/list?dataId={}&groupName={}&pageSize=500",
        key.data_id, key.group
    );
    let response = cluster.client(at).get_path(&path).await.unwrap();
    let body: Value = serde_json::from_str(response.text()).unwrap();
    body["data"]["pageItems"].as_array().expect("a page").clone()
}

/// Kills a follower, makes it catch up from a snapshot, and returns its index.
async fn catch_up_follower_from_snapshot(cluster: &mut Cluster) -> usize {
    let lagging = cluster.followers().await[0];
    let last_applied = cluster.client(lagging).state().await.unwrap().applied_index.unwrap();
    cluster.node(lagging).kill();
    write_until_purged(cluster.client((lagging + 1) % 3), last_applied).await;
    cluster.node(lagging).start();
    cluster.wait_ready().await;
    cluster.wait_converged().await;
    lagging
}

#[tokio::test]
async fn history_is_replicated_and_durable() {
    let mut cluster = Cluster::start_with(3, &Options::small_log()).await;
    cluster.wait_for_feature_level().await;
    let key = Key::new("past");
    for (at, content) in [(0, "one"), (1, "two"), (2, "three")] {
        cluster.client(at).publish(&key, content).await.acknowledged();
    }
    cluster.client(1).remove(&key).await.acknowledged();
    cluster.wait_converged().await;
    let want = history(&cluster, 0, &key).await;
    let op_types: Vec<_> = want.iter().map(|it| it["opType"].as_str().unwrap()).collect();
    assert_eq!(op_types, ["D", "U", "U", "I"]);

    cluster.kill_all();
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.wait_converged().await;
    for at in 0..3 {
        assert_eq!(history(&cluster, at, &key).await, want, "node {at} after a kill of all");
    }
    // History survives snapshot installation, and a rebuild from only the snapshot and log.
    let lagging = catch_up_follower_from_snapshot(&mut cluster).await;
    assert_eq!(history(&cluster, lagging, &key).await, want, "after a snapshot");
    cluster.node(lagging).kill();
    // Match by prefix: a store that is being rebuilt after a snapshot has a temporary name until it
    // is complete.
    for copy in std::fs::read_dir(cluster.nodes()[lagging].data_dir()).unwrap() {
        let copy = copy.unwrap();
        if copy.file_name().as_encoded_bytes().starts_with(b"sled") {
            std::fs::remove_dir_all(copy.path()).unwrap();
        }
    }
    cluster.node(lagging).start();
    cluster.wait_ready().await;
    cluster.wait_converged().await;
    assert_eq!(history(&cluster, lagging, &key).await, want, "without its copy of the store");
}

#[tokio::test]
async fn batch_change_is_rolled_back_through_other_node() {
    let cluster = Cluster::start(3).await;
    cluster.wait_for_feature_level().await;
    let (old, new) = (Key::new("old"), Key::new("new"));
    cluster.client(0).publish(&old, "before").await.acknowledged();
    let part = |key: &Key, content: &str| json!({"publish": {"dataId": key.data_id, "group": key.group, "content": content}});
    let body = json!({"changes": [part(&old, "after"), part(&new, "made")]}).to_string();
    let created = cluster.client(1).post_json("/quorate/v1/changes", &body).await.unwrap();
    assert_eq!(created.status, 200, "{created:?}");
    let revision = serde_json::from_str::<Value>(created.text()).unwrap()["revision"].clone();
    assert_eq!(cluster.client(1).read(&new).await.as_deref(), Some("made"));
    cluster.wait_converged().await;
    let body = json!({"revision": revision}).to_string();
    let undone = cluster.client(2).post_json("/quorate/v1/changes/rollback", &body).await.unwrap();
    assert_eq!(undone.status, 200, "{undone:?}");
    cluster.wait_converged().await;
    for at in 0..3 {
        assert_eq!(cluster.client(at).read(&old).await.as_deref(), Some("before"));
        assert_eq!(cluster.client(at).read(&new).await, None);
    }
    // The keys have changed since that revision, so a second rollback conflicts.
    let again = cluster.client(2).post_json("/quorate/v1/changes/rollback", &body).await.unwrap();
    assert_eq!(again.status, 409, "{again:?}");
}

/// Posts a change or rollback request, and returns the status and body.
async fn change(cluster: &Cluster, path: &str, body: &Value) -> (u16, Value) {
    let response = cluster.client(0).post_json(path, &body.to_string()).await.unwrap();
    (response.status, serde_json::from_str(response.text()).unwrap())
}

const CHANGES: &str = "/quorate/v1/changes";
const ROLLBACK: &str = "/quorate/v1/changes/rollback";

#[tokio::test]
async fn rollback_rejects_partial_history_and_superseded_delete() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    cluster.wait_for_feature_level().await;
    let (one, other) = (Key::new("one"), Key::new("other"));
    let part =
        |key: &Key| json!({"publish": {"dataId": key.data_id, "group": key.group, "content": "x"}});
    let (status, created) =
        change(&cluster, CHANGES, &json!({"changes": [part(&one), part(&other)]})).await;
    assert_eq!(status, 200, "{created}");
    cluster.client(0).publish(&one, "0").await.acknowledged();
    let (status, error) =
        change(&cluster, ROLLBACK, &json!({"revision": created["revision"]})).await;
    assert_eq!((status, &error["change"]), (409, &json!(1)), "{error}");
    // A key retains 100 history records, so these writes evict the record of its creation.
    for number in 1..100 {
        cluster.client(0).publish(&one, &number.to_string()).await.acknowledged();
    }
    let whole = json!({"revision": created["revision"], "force": true});
    assert_eq!(change(&cluster, ROLLBACK, &whole).await.0, 404);
    assert_eq!(cluster.client(0).read(&other).await.as_deref(), Some("x"));

    cluster.client(0).remove(&other).await.acknowledged();
    let removal =
        history(&cluster, 0, &other).await[0]["id"].as_str().unwrap().parse::<u64>().unwrap();
    cluster.client(0).publish(&other, "newer").await.acknowledged();
    cluster.client(0).remove(&other).await.acknowledged();
    assert_eq!(change(&cluster, ROLLBACK, &json!({"history": removal})).await.0, 409);
    assert_eq!(cluster.client(0).read(&other).await, None);
    let forced = json!({"history": removal, "force": true});
    assert_eq!(change(&cluster, ROLLBACK, &forced).await.0, 200);
    assert_eq!(cluster.client(0).read(&other).await.as_deref(), Some("x"));
}

/// The history record of a creation holds the created content, while that of an update holds the
/// previous content.
#[tokio::test]
async fn rollback_restores_history_record_content() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    cluster.wait_for_feature_level().await;
    let key = Key::new("k");
    for content in ["first", "second", "third"] {
        cluster.client(0).publish(&key, content).await.acknowledged();
    }
    let records = history(&cluster, 0, &key).await;
    let number = |at: usize| records[at]["id"].as_str().unwrap().parse::<u64>().unwrap();
    let (status, error) = change(&cluster, ROLLBACK, &json!({"history": number(2)})).await;
    assert_eq!(status, 409, "{error}");
    assert!(
        error["error"].as_str().unwrap().contains("force"),
        "the error must mention force: {error}"
    );
    for (at, shown) in [(2, "first"), (0, "second"), (1, "first")] {
        let forced = json!({"history": number(at), "force": true});
        assert_eq!(change(&cluster, ROLLBACK, &forced).await.0, 200);
        assert_eq!(cluster.client(0).read(&key).await.as_deref(), Some(shown), "{}", records[at]);
    }
    // A forced rollback of the creation's revision deletes the config, regardless of later changes.
    let path = format!("/nacos/v3/admin/cs/history?dataId=k&groupName=G&nid={}", number(2));
    let record = cluster.client(0).get_path(&path).await.unwrap();
    let record: Value = serde_json::from_str(record.text()).unwrap();
    let ext_info: Value =
        serde_json::from_str(record["data"]["extInfo"].as_str().unwrap()).unwrap();
    let revision =
        ext_info["revision"].as_u64().or_else(|| ext_info["revision"].as_str()?.parse().ok());
    let undo = json!({"revision": revision.unwrap(), "force": true});
    assert_eq!(change(&cluster, ROLLBACK, &undo).await.0, 200);
    assert_eq!(cluster.client(0).read(&key).await, None);
}

/// A log entry that is too large for a Raft message would block replication permanently, so such a
/// rollback must be rejected.
#[tokio::test]
#[ignore = "load: writes a large history"]
async fn oversized_rollback_is_rejected_without_blocking_log() {
    const COUNT: usize = 8;
    let cluster = Cluster::start_standalone(&Options::default()).await;
    cluster.wait_for_feature_level().await;
    let keys: Vec<Key> = (0..COUNT).map(|number| Key::new(format!("large-{number}"))).collect();
    for key in &keys {
        cluster.client(0).publish(key, &version(1, 9 * 1024)).await.acknowledged();
    }
    let remove = |key: &Key| json!({"remove": {"dataId": key.data_id, "group": key.group}});
    let removals: Vec<Value> = keys.iter().map(remove).collect();
    let long = json!({"changes": removals, "user": "u".repeat(129)});
    assert_eq!(change(&cluster, CHANGES, &long).await.0, 400);
    let (status, created) = change(&cluster, CHANGES, &json!({"changes": removals})).await;
    assert_eq!(status, 200, "{created}");
    let (status, error) =
        change(&cluster, ROLLBACK, &json!({"revision": created["revision"]})).await;
    assert_eq!(status, 413, "{error}");
    cluster.client(0).publish(&keys[0], "small").await.acknowledged();
}

/// Returns the content of version `number`, `kib` KiB long.
fn version(number: usize, kib: usize) -> String {
    format!("{number:04}").repeat(kib * 256)
}

async fn record(cluster: &Cluster, at: usize, key: &Key, record: &Value) -> TestResponse {
    let id = record["id"].as_str().unwrap();
    let path = format!(
        "/nacos/v3/admin/cs/history?dataId={}&groupName={}&nid={id}",
        key.data_id, key.group
    );
    cluster.client(at).get_path(&path).await.unwrap()
}

/// Returns the number of history records, and the version numbers in the oldest and the newest.
async fn history_bounds(
    cluster: &Cluster,
    at: usize,
    key: &Key,
    kib: usize,
) -> (usize, [usize; 2]) {
    let records = history(cluster, at, key).await;
    let mut found = [0; 2];
    for (found, listed) in found.iter_mut().zip([records.last(), records.first()]) {
        let response = record(cluster, at, key, listed.expect("a record")).await;
        let body: Value = serde_json::from_str(response.text()).unwrap();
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
        .with("--raft-log-keep-bytes", "1048576")
        .with("--raft-segment-bytes", "4194304")
}

#[tokio::test]
#[ignore = "load: writes a large history"]
async fn memory_does_not_grow_with_history() {
    const KIB: usize = 2048;
    /// A debug build grows by 6 to 13 MiB for 200 MiB of history.
    const MAX_GROWTH_BYTES: u64 = 30 * 1024 * 1024;
    let mut cluster = Cluster::start_standalone(&short_log()).await;
    cluster.wait_for_feature_level().await;
    let (key, empty) = (Key::new("large"), cluster.nodes()[0].resident_bytes());
    for number in 0..120 {
        cluster.client(0).publish(&key, &version(number, KIB)).await.acknowledged();
    }
    for stage in ["written", "loaded", "from the snapshot"] {
        assert_eq!(history_bounds(&cluster, 0, &key, KIB).await, (100, [19, 118]), "{stage}");
        let counted = cluster.client(0).metric("quorate_history_bytes").await.unwrap();
        assert!(counted > 200.0 * 1024.0 * 1024.0, "{counted} bytes of history");
        // The allocator releases temporary memory after a short delay.
        wait_until_eq(None, async || {
            let growth = cluster.nodes()[0].resident_bytes().saturating_sub(empty);
            (growth >= MAX_GROWTH_BYTES).then(|| format!("{stage}: grew by {} MiB", growth >> 20))
        })
        .await;
        cluster.node(0).kill();
        if stage == "loaded" {
            std::fs::remove_dir_all(cluster.nodes()[0].data_dir().join("sled")).unwrap();
        }
        cluster.node(0).start();
        cluster.wait_ready().await;
    }
}

#[tokio::test]
#[ignore = "faults: writes a large history"]
async fn history_survives_trim_restart_and_snapshot() {
    const KIB: usize = 256;
    let mut cluster = Cluster::start_with(3, &short_log()).await;
    cluster.wait_for_feature_level().await;
    let key = Key::new("large");
    // A key retains 100 history records. Evicting the older ones also causes the history file to be
    // compacted.
    for number in 0..230 {
        cluster.client(number % 3).publish(&key, &version(number, KIB)).await.acknowledged();
    }
    cluster.wait_converged().await;
    // Expect 100 records, for versions 129 to 228. Version 229 is not among them, because the
    // record of an update holds the previous content.
    let want = (100, [129, 228]);
    for at in 0..3 {
        assert_eq!(history_bounds(&cluster, at, &key, KIB).await, want, "node {at}");
    }
    cluster.kill_all();
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.wait_converged().await;
    let lagging = catch_up_follower_from_snapshot(&mut cluster).await;
    for at in 0..3 {
        assert_eq!(
            history_bounds(&cluster, at, &key, KIB).await,
            want,
            "node {at}, of which {lagging} was away"
        );
    }
}

#[tokio::test]
async fn corrupt_history_record_is_reported_and_repaired_on_restart() {
    const OLD: &[u8] = b"what was there before";
    let mut cluster = Cluster::start_standalone(&Options::default()).await;
    cluster.wait_for_feature_level().await;
    let key = Key::new("past");
    for content in [std::str::from_utf8(OLD).unwrap(), "new", "newer"] {
        cluster.client(0).publish(&key, content).await.acknowledged();
    }
    let file = cluster.nodes()[0].data_dir().join("sled/store/history");
    let (mut bytes, at) = wait_until("the records on disk", READY_TIMEOUT, async || {
        let bytes = std::fs::read(&file).ok()?;
        let at = bytes.windows(OLD.len()).rposition(|window| window == OLD)?;
        bytes.windows(3).skip(at).any(|window| window == b"new").then_some((bytes, at))
    })
    .await;
    bytes[at] ^= 1;
    std::fs::write(&file, bytes).unwrap();
    // The corrupt record is the second of three: the creation and two updates.
    let list = "/nacos/v3/admin/cs/history/list?dataId=past&groupName=G";
    let response = cluster.client(0).get_path(list).await.unwrap();
    assert_eq!(response.status, 500, "{response:?}");
    assert!(response.text().contains("try another node"), "{response:?}");
    assert!(cluster.nodes()[0].log().contains("history entry 2 is corrupt"));

    cluster.node(0).kill();
    cluster.node(0).start();
    cluster.wait_ready().await;
    let records = history(&cluster, 0, &key).await;
    let response = record(&cluster, 0, &key, &records[1]).await;
    let body: Value = serde_json::from_str(response.text()).unwrap();
    assert_eq!(body["data"]["content"].as_str().unwrap().as_bytes(), OLD);
}

/// Nacos also erases these fields. The history keeps them.
#[tokio::test]
async fn overwriting_clone_erases_metadata_until_rolled_back() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    cluster.wait_for_feature_level().await;
    let client = cluster.client(0);
    let path = |name: &str| format!("/nacos/v1/cs/configs?group=G&dataId={name}");
    let shown = async |name: &str| -> Value {
        let response = client.get_path(&format!("{}&show=all", path(name))).await.unwrap();
        serde_json::from_str(response.text()).unwrap()
    };
    for name in ["source", "target"] {
        let fields = ["content", "config_tags", "use", "effect", "schema"];
        let query = fields.map(|field| format!("&{field}={name}")).concat();
        assert_eq!(client.call("POST", &(path(name) + &query)).await.unwrap().text(), "true");
    }
    let target = async || {
        let target = shown("target").await;
        ["content", "configTags", "use", "effect", "schema"]
            .map(|field| target[field].as_str().unwrap_or_default().to_owned())
    };
    let clone = "/v3/console/cs/config/clone?targetNamespaceId=public&policy=OVERWRITE";
    let items = json!([{"cfgId": shown("source").await["id"], "dataId": "target"}]);
    assert_eq!(change(&cluster, clone, &items).await.1["data"]["succCount"], 1);
    assert_eq!(target().await, ["source", "target", "", "", ""]);

    let records = history(&cluster, 0, &Key::new("target")).await;
    let id: u64 = records[0]["id"].as_str().unwrap().parse().unwrap();
    assert_eq!(change(&cluster, ROLLBACK, &json!({"history": id})).await.0, 200);
    assert_eq!(target().await, ["target"; 5]);
}
