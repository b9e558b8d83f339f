//! Upgrades: data directories and backups from earlier releases, and mixed-version clusters.

use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_raft::membership::FEATURE_LEVEL;
use serde_json::Value;

use crate::harness::{
    Client, Cluster, GrpcClient, Key, Options, READY, Writers, cluster, cluster_status, quorate,
    wait_until,
};
use crate::rights::{PASSWORD, log_in, run};
use crate::secret::secret_file;

/// Environment variable with the path of an earlier release's binary (`tests/upgrade/run` builds
/// one).
const OLD_BINARY: &str = "QUORATE_OLD_BIN";
/// The feature levels that have fixtures.
const LEVELS: [u32; 7] = [1, 2, 3, 4, 5, 6, 7];

/// Returns the path of an earlier release's binary. If none is set, prints SKIP and returns `None`.
pub(crate) fn old_binary() -> Option<String> {
    let named = std::env::var(OLD_BINARY).ok();
    if named.is_none() {
        println!("SKIP: {OLD_BINARY} names no binary (tests/upgrade/run builds one)");
    }
    named
}

fn data() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/data")
}

/// Returns the fixtures from `tests/fixtures/make.sh` whose names end with `end`, with their
/// feature levels.
fn fixtures(end: &str) -> Vec<(PathBuf, u32)> {
    let all = std::fs::read_dir(data()).unwrap().map(|entry| entry.unwrap().path());
    let mut all: Vec<_> = all
        .filter_map(|path| {
            let name = path.file_name()?.to_str()?.strip_suffix(end)?;
            let level = name
                .strip_prefix("level-")
                .map_or(1, |rest| rest.split('-').next().unwrap().parse().expect("a level"));
            Some((path, level))
        })
        .collect();
    all.sort_by_key(|(_, level)| *level);
    all
}

/// Returns the final content of a fixture config.
fn expected(number: usize, level: u32) -> Option<String> {
    match number {
        3 => Some("changed".to_owned()),
        7 => None,
        8 | 9 if level >= 3 => None,
        _ => Some(format!("value {number} {}", "x".repeat(number * 40 + 1))),
    }
}

async fn json(client: &Client, path: &str) -> Value {
    let answer = client.get_path(path).await.unwrap();
    assert_eq!(answer.status, 200, "{path}: {answer:?}");
    serde_json::from_slice(&answer.body).unwrap()
}

/// Asserts that every kind of data supported at `level` is present.
async fn has_all(client: &Client, level: u32) {
    for number in 0..60 {
        let key = Key { data_id: format!("key-{number}"), group: "old".to_owned() };
        assert_eq!(client.read(&key).await, expected(number, level), "{number}");
    }
    let path = "/nacos/v1/cs/configs?dataId=unicode&group=old&tenant=space";
    let answer = client.get_path(path).await.unwrap();
    assert_eq!(answer.content(), Some("配置 ✓"));
    assert_eq!(answer.header("Config-Type"), Some("properties"));
    if level >= 3 {
        has_level_3(client, level).await;
    }
    if level >= 4 {
        has_level_4(client).await;
    }
}

/// Asserts that history, gray releases, namespaces and batch changes are present.
async fn has_level_3(client: &Client, level: u32) {
    let configs = "/nacos/v1/cs/configs?group=old&dataId=";
    let history = "/nacos/v1/cs/history?search=accurate&group=old&dataId=";
    let past = json(client, &format!("{history}key-3")).await;
    assert_eq!(past["totalCount"], 3, "{past}");
    let newest = past["pageItems"][0]["id"].as_str().expect("an id").to_owned();
    let one = format!("/nacos/v1/cs/history?group=old&dataId=key-3&nid={newest}");
    let whole = json(client, &one).await;
    assert_eq!(whole["content"], format!("value 3 {}", "x".repeat(121)), "{whole}");
    let tagged = async |key: &str| {
        let headers = [("Vipserver-Tag", "canary")];
        let answer = client.get_with(&format!("{configs}{key}"), &headers).await.unwrap();
        answer.content().map(str::to_owned)
    };
    assert_eq!(tagged("key-1").await.as_deref(), Some("for a tag"));
    assert_eq!(tagged("key-8").await.as_deref(), (level < 5).then_some("alone"));
    let spaces = json(client, "/nacos/v1/console/namespaces").await;
    let space = spaces["data"].as_array().unwrap().iter().find(|it| it["namespace"] == "space");
    assert_eq!(space.expect("the namespace exists")["namespaceShowName"], "Space");
    let both = Key { data_id: "both".to_owned(), group: "old".to_owned() };
    assert_eq!(client.read(&both).await.as_deref(), Some("at once"));
}

/// Asserts that the KV entries are present: a service, a persistent instance and switches.
async fn has_level_4(client: &Client) {
    let service = json(client, "/nacos/v1/ns/service?groupName=old&serviceName=kept").await;
    assert_eq!(service["metadata"]["k"], "v", "{service}");
    let list = "/nacos/v1/ns/instance/list?groupName=old&serviceName=";
    let kept = json(client, &format!("{list}kept")).await;
    assert_eq!(kept["hosts"][0]["port"], 81, "{kept}");
    let switches = json(client, "/nacos/v1/ns/operator/switches").await;
    assert_eq!(switches["defaultPushCacheMillis"], 20_000, "{switches}");
}

/// Asserts that users, roles, a token and the auth mode are present.
async fn has_level_7(all: &Cluster) {
    assert!(log_in(all.client(0), "old-reader", PASSWORD).await.is_some());
    for (words, part) in [
        (["user", "list"], "old-admin"),
        (["role", "list"], "space:*:*"),
        (["token", "list"], "old-role"),
        (["auth", "status"], "observe"),
    ] {
        let said = run(all, &words).await;
        assert!(said.contains(part), "{words:?}: {said}");
    }
}

#[tokio::test]
async fn data_directories_of_earlier_releases_are_read() {
    let archives = fixtures(".tar.gz");
    let levels: Vec<_> = archives.iter().map(|(_, level)| *level).collect();
    assert_eq!(levels, LEVELS.map(|level| [level; 2]).concat(), "{archives:?}");
    for (archive, level) in archives {
        println!("{}", archive.display());
        // `--auth` applies only to new clusters, so it must have no effect here.
        let options = Options::small_log().with("--auth", "enforce");
        let mut all = Cluster::prepare_alone(&options).await;
        let data = all.nodes()[0].data();
        std::fs::create_dir_all(&data).unwrap();
        let mut unpack = Command::new("tar");
        unpack.args(["--strip-components=1", "-xzf"]).arg(&archive).arg("-C").arg(&data);
        assert!(unpack.status().expect("tar runs").success(), "{unpack:?}");
        quorate(&["check", data.to_str().unwrap()]).await.done();
        // Start with the original store, then with the writes of the first start, then from only
        // the snapshot and log.
        for number in 0..3 {
            if number == 2 {
                std::fs::remove_dir_all(data.join("sled")).unwrap();
            }
            all.start_all();
            all.ready().await;
            has_all(all.client(0), level).await;
            if level >= 7 {
                has_level_7(&all).await;
            }
            if number == 0 && level < 7 {
                // Check 50. Clients without credentials keep working until an operator changes the
                // mode.
                nobody_is_refused(&all).await;
                assert_eq!(all.client(0).metric("quorate_auth_enabled").await.unwrap(), 0.0);
            }
            if number == 0 && level >= 4 {
                // The ephemeral instances that were cached when the node was killed.
                let path = "/nacos/v1/ns/instance/list?groupName=old&serviceName=lively";
                let lively = json(all.client(0), path).await;
                assert_eq!(lively["hosts"][0]["weight"], 7.0, "{lively}");
            }
            all.client(0).publish(&Key::new("new"), "written since").await.acknowledged();
            all.node(0).kill();
        }
    }
}

#[tokio::test]
async fn backups_of_earlier_releases_are_restored() {
    let backups = fixtures(".backup");
    let levels: Vec<_> = backups.iter().map(|(_, level)| *level).collect();
    // Release 0.1 had no backups.
    assert_eq!(levels, LEVELS[1..], "{backups:?}");
    for (backup, level) in backups {
        println!("{}", backup.display());
        let mut all = Cluster::prepare_alone(&Options::default()).await;
        let data = all.nodes()[0].data();
        let words = ["restore", "--from", backup.to_str().unwrap(), "--data-dir"];
        let said = quorate(&[&words[..], &[data.to_str().unwrap()]].concat()).await.done();
        // The state hash must match the one that the earlier release computed.
        let then = std::fs::read_to_string(backup.with_extension("txt")).unwrap();
        let hash = then.trim().rsplit(' ').next().unwrap();
        assert!(hash.len() == 32 && said.contains(hash), "{said} {then}");
        all.start_all();
        all.ready().await;
        has_all(all.client(0), level).await;
        if level >= 7 {
            has_level_7(&all).await;
        }
    }
}

async fn feature_level(all: &Cluster, at: usize) -> u64 {
    cluster_status(all.client(at)).await["featureLevel"].as_u64().expect("a number")
}

/// Asserts that every node serves clients without credentials, even in a mixed-version cluster.
async fn nobody_is_refused(all: &Cluster) {
    for (at, client) in all.clients().into_iter().enumerate() {
        let key = Key::new("open");
        client.publish(&key, "x").await.acknowledged();
        assert_eq!(client.read(&key).await.as_deref(), Some("x"));
        let login = "/nacos/v1/auth/users/login?username=nacos&password=nacos";
        let login = client.call("POST", login).await.unwrap();
        assert_eq!(login.status, 200, "{login:?}");
        let mut grpc = GrpcClient::set_up(all.nodes()[at].grpc()).await.unwrap();
        assert_eq!(grpc.query(&key).await.unwrap().as_deref(), Some("x"));
    }
}

/// Check 50. The upgrade runs under load.
#[tokio::test]
async fn a_cluster_is_upgraded_node_by_node_under_load() {
    let Some(old) = old_binary() else { return };
    let home = tempfile::tempdir().unwrap();
    // With a cluster secret, nodes of this release use TLS, which older nodes do not support.
    let options = Options::small_log().with("--cluster-secret-file", secret_file(&home, "right"));
    let mut all = Cluster::prepare(3, &options).await;
    for at in 0..3 {
        all.node(at).set_binary(&old);
    }
    all.start_all();
    all.ready().await;
    let writers = Writers::start(&all.clients(), 4);
    writers.progress(200, READY).await;
    // Release 0.1 does not report a feature level.
    let status = cluster(all.client(0), &["--json", "status"]).await;
    let old_level = if status.success { feature_level(&all, 0).await } else { 1 };
    println!("from feature level {old_level}");
    // Upgrade the leader first, so that a new node follows an old leader and later leads old nodes.
    let mut old: Vec<usize> = (0..3).collect();
    while !old.is_empty() {
        let leader = all.leader().await;
        let at = old.iter().position(|at| *at == leader).unwrap_or(0);
        let at = old.remove(at);
        all.node(at).stop().await;
        all.node(at).set_new_binary();
        all.node(at).start();
        all.ready().await;
        writers.progress(200, READY).await;
        if old_level >= 3 {
            nobody_is_refused(&all).await;
        }
        // Earlier feature levels do not support all of these writes.
        if old_level >= 4 {
            write_all_kinds(&all).await;
            // Old and new nodes must derive the same state from the same log.
            cluster(all.client(at), &["check"]).await.done();
        }
        if !old.is_empty() {
            assert_eq!(feature_level(&all, at).await, old_level);
        }
        if old_level == 1 && old.contains(&all.leader().await) {
            let refused = cluster(all.client(at), &["transfer-leader"]).await.refused();
            assert!(refused.contains("runs release 0.1, which cannot change the membership"), "{refused}");
        }
    }
    wait_until("the feature level of this release", READY, async || {
        (feature_level(&all, 0).await == u64::from(FEATURE_LEVEL)).then_some(())
    })
    .await;
    nobody_is_refused(&all).await;
    let history = writers.stop().await;
    all.agree().await;
    for at in 0..3 {
        history.check(all.client(at)).await;
    }
}

/// Makes the kinds of writes that the background writers do not: long contents that keep their
/// metadata, gray releases, batches and naming switches. Writes through every node, so that the
/// leader handles forwarded writes from each release.
async fn write_all_kinds(all: &Cluster) {
    for (at, client) in all.clients().into_iter().enumerate() {
        let key = format!("group=kinds&dataId=long-{at}");
        for (fields, byte) in [("&appName=app&config_tags=a,b", "x"), ("", "y"), ("&tag=t", "z")] {
            let content = byte.repeat(9000);
            let path = format!("/nacos/v1/cs/configs?{key}{fields}&content={content}");
            assert_eq!(client.post_with(&path, &[]).await.unwrap().text(), "true", "{fields}");
        }
        let gone = client.call("DELETE", &format!("/nacos/v1/cs/configs?{key}")).await.unwrap();
        assert_eq!(gone.text(), "true");
        let both = format!(
            r#"{{"changes": [{{"publish": {{"group": "kinds", "dataId": "at-once", "content": "{at}"}}}},
                {{"remove": {{"group": "kinds", "dataId": "long-{at}"}}}}]}}"#
        );
        let made = client.post_json("/quorate/v1/changes", &both).await.unwrap();
        assert_eq!(made.status, 200, "{made:?}");
        let service =
            format!("/nacos/v1/ns/operator/switches?entry=pushCacheMillis&value=2{at}000");
        assert_eq!(client.call("PUT", &service).await.unwrap().status, 200);
    }
}
