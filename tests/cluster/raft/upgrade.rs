//! Upgrades: data directories and backups from earlier releases, and mixed-version clusters.

use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_core::command::NOTE_LEVEL;
use quorate_raft::membership::FEATURE_LEVEL;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use super::cluster_secret::secret_file;
use crate::auth::fixture::{PASSWORD, admin_ok, log_in};
use crate::harness::{
    Client, Cluster, GrpcClient, Key, Options, READY_TIMEOUT, Writers, cluster_command,
    cluster_status, quorate, wait_until, within,
};

/// The feature levels that have fixtures.
const LEVELS: [u32; 10] = [1, 2, 3, 4, 5, 6, 7, 9, 10, 11];

/// Returns the path of an earlier release's binary.
pub(crate) fn old_binary() -> String {
    std::env::var("QUORATE_OLD_BIN").expect("QUORATE_OLD_BIN, which tests/upgrade/run sets")
}

pub(super) fn data() -> PathBuf {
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

/// Extracts an archived data directory.
pub(super) fn unpack(archive: &Path, data_dir: &Path) {
    std::fs::create_dir_all(data_dir).unwrap();
    let mut tar = Command::new("tar");
    tar.args(["--strip-components=1", "-xzf"]).arg(archive).arg("-C").arg(data_dir);
    assert!(tar.status().expect("tar runs").success(), "{tar:?}");
}

/// Returns the final content of a fixture config.
fn expected(number: usize, level: u32) -> Option<String> {
    match number {
        3 => Some("changed".to_owned()),
        7 => None,
        8 | 9 if level >= 3 => None,
        10..59 if level >= 9 => Some(format!("value {number} x")),
        _ => Some(format!("value {number} {}", "x".repeat(number * 40 + 1))),
    }
}

async fn json(client: &Client, path: &str) -> Value {
    let response = client.get_path(path).await.unwrap();
    assert_eq!(response.status, 200, "{path}: {response:?}");
    serde_json::from_slice(&response.body).unwrap()
}

/// Asserts that every kind of data supported at `level` is present.
async fn assert_fixture_data(client: &Client, level: u32) {
    for number in 0..60 {
        let key = Key { data_id: format!("key-{number}"), group: "old".to_owned() };
        assert_eq!(client.read(&key).await, expected(number, level), "{number}");
    }
    let path = "/nacos/v1/cs/configs?dataId=unicode&group=old&tenant=space";
    let response = client.get_path(path).await.unwrap();
    assert_eq!(response.content(), Some("配置 ✓"));
    assert_eq!(response.header("Config-Type"), Some("properties"));
    if level >= 3 {
        assert_level_3_data(client, level).await;
    }
    if level >= 4 {
        assert_level_4_data(client).await;
    }
    if level >= 9 {
        assert_level_9_data(client).await;
    }
    if level >= 10 {
        assert_level_10_data(client).await;
    }
    if level >= 11 {
        assert_level_11_data(client).await;
    }
    if level == 11 {
        assert_namespace_floors(client).await;
    }
}

/// Asserts that a hold, a yielding override, a user's lock, a strategy without steps and a
/// resubmitted rollout are present.
async fn assert_level_11_data(client: &Client) {
    // The hold and the lock expire in cluster time, which resumes where the recording ended.
    let register = "/nacos/v1/ns/instance?groupName=old&serviceName=held&ip=127.0.0.1&port=85";
    assert_eq!(client.call("POST", register).await.unwrap().text(), "ok");
    let catalog = "/nacos/v1/ns/catalog/instances?clusterName=DEFAULT&pageNo=1&pageSize=1";
    for (service, weight) in [("held", 1.0), ("drained", 5.0)] {
        let page = json(client, &format!("{catalog}&serviceName=old@@{service}")).await;
        assert_eq!(page["list"][0]["enabled"], false, "{page}");
        assert_eq!(page["list"][0]["weight"], weight, "{page}");
    }

    // The stored value also has the user's name, which is not part of the owner.
    let locks = json(client, "/quorate/v1/locks?name=counted").await;
    assert_eq!(locks["locks"][0]["owner"], "old", "{locks}");

    let publish = "/nacos/v1/cs/configs?tenant=stepless&group=old&dataId=a&content=x";
    let blocked = client.call("POST", publish).await.unwrap();
    assert_eq!(blocked.header("Quorate-Error"), Some("rollout_required"), "{blocked:?}");

    let retried = &json(client, "/quorate/v1/rollouts?namespace=retried").await["rollouts"];
    assert!(retried[0]["rolledBackBefore"].is_u64(), "{retried}");
}

/// Asserts that an early cursor has expired only in the namespaces that lost history or events.
async fn assert_namespace_floors(client: &Client) {
    for (namespace, status) in [("many-configs", "410"), ("many-events", "410"), ("space", "200")] {
        let mut watch = TcpStream::connect(client.address()).await.unwrap();
        let request =
            format!("GET /quorate/v1/watch?after=3&namespace={namespace} HTTP/1.0\r\n\r\n");
        watch.write_all(request.as_bytes()).await.unwrap();
        let mut lines = BufReader::new(watch).lines();
        let first = within("the status line", READY_TIMEOUT, lines.next_line()).await.unwrap();
        assert_eq!(first.expect("a response").split(' ').nth(1), Some(status), "{namespace}");
    }
}

/// Asserts that a probe gate, a cohort, strict validation, a health check timeout and an outage are
/// present.
async fn assert_level_10_data(client: &Client) {
    let probed = &json(client, "/quorate/v1/rollouts?namespace=probed").await["rollouts"][0];
    assert_eq!(probed["strategy"]["gates"][0]["path"], "/old", "{probed}");
    assert_eq!(probed["changes"][1]["operation"], "create", "{probed}");
    for (ip, content) in [([127, 0, 0, 1], "after"), ([127, 0, 0, 2], "before")] {
        let key = Key { data_id: "staged".to_owned(), group: "old".to_owned() };
        assert_eq!(client.with_source_ip(ip.into()).read(&key).await.as_deref(), Some(content));
    }

    let publish = "/nacos/v1/cs/configs?tenant=strict&group=old&dataId=a&type=json&content=%7B";
    let rejected = client.call("POST", publish).await.unwrap();
    assert_eq!(rejected.header("Quorate-Error"), Some("invalid_content"), "{rejected:?}");

    // A service shows only the clusters that have an instance. A node never checks its own port.
    let (service, node) = ("groupName=old&serviceName=timed", client.address());
    let (ip, port) = (node.ip(), node.port());
    let register = format!("/nacos/v1/ns/instance?{service}&ip={ip}&port={port}&ephemeral=false");
    assert_eq!(client.call("POST", &register).await.unwrap().text(), "ok");
    let timed = json(client, &format!("/nacos/v1/ns/service?{service}")).await;
    assert_eq!(timed["clusters"][0]["healthChecker"]["timeoutMs"], 1234, "{timed}");
    assert_eq!(client.call("DELETE", &register).await.unwrap().text(), "ok");

    // The outage record expires an hour after the recording, but its event remains.
    let mut watch = TcpStream::connect(node).await.unwrap();
    let request = "GET /quorate/v1/watch?after=100&types=service.down HTTP/1.0\r\n\r\n";
    watch.write_all(request.as_bytes()).await.unwrap();
    let mut lines = BufReader::new(watch).lines();
    within("the event of the outage", READY_TIMEOUT, async {
        while !lines.next_line().await.unwrap().expect("an event").contains(r#""name":"lost""#) {}
    })
    .await;
}

/// Asserts that a chat webhook and the headers of its endpoint are present.
async fn assert_level_10_integrations(cluster: &Cluster) {
    for (command, part) in [("webhook", r#""slack""#), ("endpoint", r#""x-team""#)] {
        let output = admin_ok(cluster, &[command, "list", "--json"]).await;
        assert!(output.contains(part), "{command}: {output}");
    }
}

/// Asserts that a note, a policy and a rollout are present.
async fn assert_level_9_data(client: &Client) {
    let history = json(client, "/quorate/v1/history?group=old&dataId=noted").await;
    assert!(history.to_string().contains("a reason"), "{history}");
    let rollouts = json(client, "/quorate/v1/rollouts?namespace=space").await.to_string();
    assert!(rollouts.contains("guarded"), "{rollouts}");
    let publish = "/nacos/v1/cs/configs?tenant=space&group=guarded&dataId=b&content=x";
    let blocked = client.call("POST", publish).await.unwrap();
    assert_eq!(blocked.header("Quorate-Error"), Some("rollout_required"), "{blocked:?}");
}

/// Asserts that history, gray releases, namespaces and batch changes are present.
async fn assert_level_3_data(client: &Client, level: u32) {
    let configs = "/nacos/v1/cs/configs?group=old&dataId=";
    let history = "/nacos/v1/cs/history?search=accurate&group=old&dataId=";
    let page = json(client, &format!("{history}key-3")).await;
    assert_eq!(page["totalCount"], 3, "{page}");
    let newest = page["pageItems"][0]["id"].as_str().expect("an id").to_owned();
    let one = format!("/nacos/v1/cs/history?group=old&dataId=key-3&nid={newest}");
    let full = json(client, &one).await;
    assert_eq!(full["content"], format!("value 3 {}", "x".repeat(121)), "{full}");
    let tagged = async |key: &str| {
        let headers = [("Vipserver-Tag", "canary")];
        let response = client.get_with(&format!("{configs}{key}"), &headers).await.unwrap();
        response.content().map(str::to_owned)
    };
    assert_eq!(tagged("key-1").await.as_deref(), Some("for a tag"));
    assert_eq!(tagged("key-8").await.as_deref(), (level < 5).then_some("alone"));
    let namespaces = json(client, "/nacos/v1/console/namespaces").await;
    let space = namespaces["data"].as_array().unwrap().iter().find(|it| it["namespace"] == "space");
    assert_eq!(space.expect("the namespace exists")["namespaceShowName"], "Space");
    let both = Key { data_id: "both".to_owned(), group: "old".to_owned() };
    assert_eq!(client.read(&both).await.as_deref(), Some("at once"));
}

/// Asserts that the KV entries are present: a service, a persistent instance and switches.
async fn assert_level_4_data(client: &Client) {
    let service = json(client, "/nacos/v1/ns/service?groupName=old&serviceName=kept").await;
    assert_eq!(service["metadata"]["k"], "v", "{service}");
    let list = "/nacos/v1/ns/instance/list?groupName=old&serviceName=";
    let kept = json(client, &format!("{list}kept")).await;
    assert_eq!(kept["hosts"][0]["port"], 81, "{kept}");
    let switches = json(client, "/nacos/v1/ns/operator/switches").await;
    assert_eq!(switches["defaultPushCacheMillis"], 20_000, "{switches}");
}

/// Asserts that the data of `level` that only administrators may read is present.
async fn assert_admin_data(cluster: &Cluster, level: u32) {
    if level >= 7 {
        assert_level_7_data(cluster).await;
    }
    if level >= 10 {
        assert_level_10_integrations(cluster).await;
    }
}

/// Asserts that users, roles, a token and the auth mode are present.
async fn assert_level_7_data(cluster: &Cluster) {
    assert!(log_in(cluster.client(0), "old-reader", PASSWORD).await.is_some());
    for (args, part) in [
        (["user", "list"], "old-admin"),
        (["role", "list"], "space:*:*"),
        (["token", "list"], "old-role"),
        (["auth", "status"], "observe"),
    ] {
        let output = admin_ok(cluster, &args).await;
        assert!(output.contains(part), "{args:?}: {output}");
    }
}

#[tokio::test]
#[ignore = "faults: starts a node three times for each fixture"]
async fn data_directories_from_earlier_releases_load() {
    let archives = fixtures(".tar.gz");
    let levels: Vec<_> = archives.iter().map(|(_, level)| *level).collect();
    assert_eq!(levels, LEVELS.map(|level| [level; 2]).concat(), "{archives:?}");
    for (archive, level) in archives {
        println!("{}", archive.display());
        // `--auth` applies only to new clusters, so it must have no effect here.
        let options =
            Options::small_log().with("--auth", "enforce").with("--history-keep", "87600h");
        let mut cluster = Cluster::prepare_standalone(&options).await;
        let data = cluster.nodes()[0].data_dir();
        unpack(&archive, &data);
        quorate(&["check", data.to_str().unwrap()]).await.expect_success();
        // Start three times: with the archive's own store, with the writes of the first start
        // added, and with the store deleted, so that only the snapshot and log remain.
        for number in 0..3 {
            if number == 2 {
                std::fs::remove_dir_all(data.join("sled")).unwrap();
            }
            cluster.start_all();
            cluster.wait_ready().await;
            assert_fixture_data(cluster.client(0), level).await;
            assert_admin_data(&cluster, level).await;
            if number == 0 && level < 7 {
                // Clients without credentials keep working until an operator changes the
                // mode.
                // Check 50 in tests/cluster/README.md.
                assert_anonymous_access(&cluster).await;
                assert_eq!(cluster.client(0).metric("quorate_auth_enabled").await.unwrap(), 0.0);
            }
            if number == 0 && level >= 4 {
                // The node restores the ephemeral instances that were in its cache file when the
                // fixture's node was killed.
                let path = "/nacos/v1/ns/instance/list?groupName=old&serviceName=lively";
                let ephemeral = json(cluster.client(0), path).await;
                assert_eq!(ephemeral["hosts"][0]["weight"], 7.0, "{ephemeral}");
            }
            cluster.client(0).publish(&Key::new("new"), "written since").await.acknowledged();
            cluster.node(0).kill();
        }
    }
}

#[tokio::test]
async fn encrypted_data_of_earlier_release_loads() {
    let fixture = |name: &str| data().join("encrypted").join(name);
    // A checkout does not preserve the private mode of a key file.
    let keys = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&keys, std::fs::read(fixture("keys")).unwrap()).unwrap();
    let (flag, keys) = ("--encryption-key-file", keys.path().to_str().unwrap());
    let options = Options::small_log().with(flag, keys).with("--history-keep", "87600h");
    // Encryption at rest exists from level 9.
    let levels = LEVELS.into_iter().filter(|level| *level >= 9);
    let ends = ["-log.tar.gz", "-snapshot.tar.gz", ".backup"];
    for (level, end) in levels.flat_map(|level| ends.map(|end| (level, end))) {
        let name = format!("level-{level}{end}");
        println!("{name}");
        let mut cluster = Cluster::prepare_standalone(&options).await;
        let (source, data) = (fixture(&name), cluster.nodes()[0].data_dir());
        let (from, dir) = (source.to_str().unwrap(), data.to_str().unwrap());
        if name.ends_with(".backup") {
            quorate(&["restore", "--from", from, "--data-dir", dir, flag, keys])
                .await
                .expect_success();
        } else {
            unpack(&source, &data);
        }
        quorate(&["check", dir, flag, keys]).await.expect_success();
        // The second start rebuilds the store from the snapshot and the log.
        for _ in 0..2 {
            cluster.start_all();
            cluster.wait_ready().await;
            assert_fixture_data(cluster.client(0), level).await;
            assert_admin_data(&cluster, level).await;
            assert_eq!(cluster.client(0).metric("quorate_encryption_enabled").await.unwrap(), 1.0);
            cluster.client(0).publish(&Key::new("new"), "written since").await.acknowledged();
            cluster.node(0).kill();
            std::fs::remove_dir_all(data.join("sled")).unwrap();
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
        let options = Options::default().with("--history-keep", "87600h");
        let mut cluster = Cluster::prepare_standalone(&options).await;
        let data = cluster.nodes()[0].data_dir();
        let args = ["restore", "--from", backup.to_str().unwrap(), "--data-dir"];
        let output =
            quorate(&[&args[..], &[data.to_str().unwrap()]].concat()).await.expect_success();
        // The state hash must match the one that the earlier release computed.
        let recorded = std::fs::read_to_string(backup.with_extension("txt")).unwrap();
        let hash = recorded.trim().rsplit(' ').next().unwrap();
        assert!(hash.len() == 32 && output.contains(hash), "{output} {recorded}");
        cluster.start_all();
        cluster.wait_ready().await;
        assert_fixture_data(cluster.client(0), level).await;
        assert_admin_data(&cluster, level).await;
    }
}

pub(crate) async fn feature_level(cluster: &Cluster, at: usize) -> u64 {
    cluster_status(cluster.client(at)).await["featureLevel"].as_u64().expect("a number")
}

/// Asserts that every node serves clients without credentials, even in a mixed-version cluster.
async fn assert_anonymous_access(cluster: &Cluster) {
    for (at, client) in cluster.clients().into_iter().enumerate() {
        let key = Key::new("open");
        client.publish(&key, "x").await.acknowledged();
        assert_eq!(client.read(&key).await.as_deref(), Some("x"));
        let login = "/nacos/v1/auth/users/login?username=nacos&password=nacos";
        let login = client.call("POST", login).await.unwrap();
        assert_eq!(login.status, 200, "{login:?}");
        let mut grpc = GrpcClient::set_up(cluster.nodes()[at].grpc()).await.unwrap();
        assert_eq!(grpc.query(&key).await.unwrap().as_deref(), Some("x"));
    }
}

pub(super) const PUBLISH_WITH_NOTE: &str =
    "/nacos/v1/cs/configs?group=kinds&dataId=noted&content=x&note=n";

/// Replaces an earlier release with this one, a node at a time, while clients keep writing.
/// Check 50 in tests/cluster/README.md.
#[tokio::test]
#[ignore = "upgrade: needs an earlier release's binary"]
async fn rolling_upgrade_works_under_load() {
    let old = old_binary();
    let home = tempfile::tempdir().unwrap();
    // With a cluster secret, nodes of this release use TLS, which older nodes do not support.
    let options = Options::small_log().with("--cluster-secret-file", secret_file(&home, "right"));
    let mut cluster = Cluster::prepare(3, &options).await;
    for at in 0..3 {
        cluster.node(at).set_binary(&old);
    }
    cluster.start_all();
    cluster.wait_ready().await;
    let writers = Writers::start(&cluster.clients(), 4);
    writers.progress(200, READY_TIMEOUT).await;
    // Release 0.1 does not report a feature level.
    let status = cluster_command(cluster.client(0), &["--json", "status"]).await;
    let old_level = if status.success { feature_level(&cluster, 0).await } else { 1 };
    println!("from feature level {old_level}");
    // Upgrade the leader first, so that a new node follows an old leader and later leads old nodes.
    let mut old: Vec<usize> = (0..3).collect();
    while !old.is_empty() {
        let leader = cluster.leader().await;
        let at = old.iter().position(|at| *at == leader).unwrap_or(0);
        let at = old.remove(at);
        cluster.node(at).stop().await;
        cluster.node(at).use_current_binary();
        cluster.node(at).start();
        cluster.wait_ready().await;
        writers.progress(200, READY_TIMEOUT).await;
        if old_level >= 3 {
            assert_anonymous_access(&cluster).await;
        }
        // Earlier feature levels do not support all of these writes.
        if old_level >= 4 {
            write_all_kinds(&cluster).await;
            // Old and new nodes must derive the same state from the same log.
            cluster_command(cluster.client(at), &["check"]).await.expect_success();
        }
        if !old.is_empty() {
            assert_eq!(feature_level(&cluster, at).await, old_level);
            // An old node would store the history without the change note and diverge, so the write
            // is rejected until the cluster's feature level supports notes.
            let response = cluster.client(at).call("POST", PUBLISH_WITH_NOTE).await.unwrap();
            let expected = if old_level < u64::from(NOTE_LEVEL) { 503 } else { 200 };
            assert_eq!(response.status, expected, "{response:?}");
            if old_level < 9 {
                crate::events::assert_rejected_below_level_9(cluster.client(at)).await;
            }
            if old_level < 10 {
                crate::events::assert_chat_and_headers_rejected(cluster.client(at)).await;
            }
        }
        if old_level == 1 && old.contains(&cluster.leader().await) {
            let error =
                cluster_command(cluster.client(at), &["transfer-leader"]).await.expect_failure();
            assert!(
                error.contains("runs release 0.1, which cannot change the membership"),
                "{error}"
            );
        }
    }
    wait_until("the feature level of this release", READY_TIMEOUT, async || {
        (feature_level(&cluster, 0).await == u64::from(FEATURE_LEVEL)).then_some(())
    })
    .await;
    assert_anonymous_access(&cluster).await;
    assert_eq!(cluster.client(0).call("POST", PUBLISH_WITH_NOTE).await.unwrap().text(), "true");
    let history = writers.stop().await;
    cluster.wait_converged().await;
    for at in 0..3 {
        history.check(cluster.client(at)).await;
    }
}

/// Makes the kinds of writes that the background writers do not: long contents that keep their
/// metadata, gray releases, batches and naming switches. Writes through every node, so that the
/// leader handles forwarded writes from each release.
pub(super) async fn write_all_kinds(cluster: &Cluster) {
    for (at, client) in cluster.clients().into_iter().enumerate() {
        let key = format!("group=kinds&dataId=long-{at}");
        for (fields, byte) in [("&appName=app&config_tags=a,b", "x"), ("", "y"), ("&tag=t", "z")] {
            let content = byte.repeat(9000);
            let path = format!("/nacos/v1/cs/configs?{key}{fields}&content={content}");
            assert_eq!(client.post_with(&path, &[]).await.unwrap().text(), "true", "{fields}");
        }
        let removed = client.call("DELETE", &format!("/nacos/v1/cs/configs?{key}")).await.unwrap();
        assert_eq!(removed.text(), "true");
        let both = format!(
            r#"{{"changes": [{{"publish": {{"group": "kinds", "dataId": "at-once", "content": "{at}"}}}},
                {{"remove": {{"group": "kinds", "dataId": "long-{at}"}}}}]}}"#
        );
        let created = client.post_json("/quorate/v1/changes", &both).await.unwrap();
        assert_eq!(created.status, 200, "{created:?}");
        let service =
            format!("/nacos/v1/ns/operator/switches?entry=pushCacheMillis&value=2{at}000");
        assert_eq!(client.call("PUT", &service).await.unwrap().status, 200);
    }
}
