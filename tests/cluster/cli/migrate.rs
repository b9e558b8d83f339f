//! Tests of `quorate migrate`. A Quorate node stands in for Nacos 3.x. Behind a proxy that passes
//! only API v1, it stands in for Nacos 2.x.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;

use bytes::Bytes;
use serde_json::{Value, json};

use super::migrate_fixture::{
    MigrationFixture, call, start_follow, start_mock_server, stop_follow,
};
use crate::harness::{Client, Key, READY_TIMEOUT, quorate_with, wait_until};

/// The query string of a persistent instance.
const PERSISTENT_INSTANCE: &str = "serviceName=db&groupName=G&ip=127.0.0.1&port=9&ephemeral=false";

/// Creates a namespace, configs with metadata, history and a beta release, and services.
async fn populate(old: &Client) {
    call(
        old,
        "POST",
        "/v3/console/core/namespace?customNamespaceId=dev&namespaceName=Dev&namespaceDesc=x",
    )
    .await;
    for path in [
        "dataId=a.yaml&group=G&content=a:%201&type=yaml&desc=first&config_tags=x,y",
        "dataId=a.yaml&group=G&content=a:%202%0D%0A&type=yaml&desc=second&config_tags=x,y",
        "dataId=b&group=G&tenant=dev&content=%E6%B5%8B",
    ] {
        assert_eq!(call(old, "POST", &format!("/nacos/v1/cs/configs?{path}")).await, "true");
    }
    let beta = "/nacos/v1/cs/configs?dataId=a.yaml&group=G&content=beta";
    assert_eq!(old.post_with(beta, &[("betaIps", "127.0.0.9")]).await.unwrap().text(), "true");
    for path in [
        "service?serviceName=G@@kept&protectThreshold=0.5&metadata=%7B%22a%22%3A%22b%22%7D",
        "instance?serviceName=G@@db&ip=127.0.0.1&port=1&ephemeral=false&weight=2&clusterName=c",
        "instance?serviceName=G@@web&ip=127.0.0.1&port=2",
    ] {
        call(old, "POST", &format!("/nacos/v1/ns/{path}")).await;
    }
    call(old, "PUT", "/nacos/v1/ns/operator/switches?entry=healthCheckTimes&value=5").await;
}

/// Starts a proxy that makes `upstream` look like Nacos 2.x by passing only API v1, and returns its
/// URL.
async fn start_v2_proxy(upstream: &Client) -> String {
    let address = upstream.address();
    start_mock_server(move |method, path| async move {
        if path.contains("/v3/") || path.contains("/v2/") {
            return (404, Bytes::new());
        }
        let response = Client::new(address).call(&method, &path).await.unwrap();
        (response.status, response.body)
    })
    .await
}

/// Replays responses recorded from real Nacos servers. Each file maps a request's method and path
/// to `[status, body]`.
#[tokio::test]
async fn copy_reads_recorded_nacos_versions() {
    let releases = [
        include_str!("../recorded/nacos-1.4.8.json"),
        include_str!("../recorded/nacos-2.5.1.json"),
        include_str!("../recorded/nacos-3.0.3.json"),
    ];
    let mut migration = MigrationFixture::new().await;
    for (number, recorded) in (0..).zip(releases) {
        let answers: BTreeMap<String, (u16, String)> = serde_json::from_str(recorded).unwrap();
        let answers = Arc::new(answers);
        migration.from = start_mock_server(move |method, path| {
            let answer = answers.get(&format!("{method} {path}")).cloned();
            let (status, body) = answer.unwrap_or((500, "not recorded".to_owned()));
            ready((status, body.into()))
        })
        .await;
        // All versions have the same data, so only the first copy writes it. Each has a new address.
        let (same, copied) = if number == 0 { (0, 1) } else { (1, 0) };
        let counts = |count: u64| json!([count, count * same, count * copied, 0, 0]);
        let want = json!({"namespaces": counts(1), "configurations": counts(2), "releases": counts(1),
            "services": counts(2), "switches": [8, 8, 0, 0, 0]});
        let line = "copy FROM --user nacos --password-file /dev/null --history 5 --force";
        assert_eq!(migration.counts(line).await, want, "{number}");
    }
    let new = migration.new.client(0);
    let path = "/nacos/v1/cs/configs?show=all&dataId=app.yaml&group=orders";
    let shown: Value = serde_json::from_str(&call(new, "GET", path).await).unwrap();
    for (key, want) in [
        ("content", "pool: 10\n"),
        ("desc", "the shop"),
        ("configTags", "eu,db"),
        ("appName", "shop"),
    ] {
        assert_eq!(shown[key], want, "{key}");
    }
    let instances = "/nacos/v1/ns/instance/list?serviceName=orders@@db&namespaceId=dev";
    assert!(call(new, "GET", instances).await.contains("\"zone\":\"a\""));
}

#[tokio::test]
async fn copy_is_repeatable_and_overwrites_only_with_replace() {
    let mut migration = MigrationFixture::new().await;
    populate(migration.old.client(0)).await;
    let new = migration.new.client(0).clone();
    let first = json!({"namespaces": [1, 0, 1, 0, 0], "configurations": [2, 0, 2, 0, 0],
        "releases": [1, 0, 1, 0, 0], "services": [2, 0, 2, 0, 0], "switches": [8, 7, 1, 0, 0]});
    let again = json!({"namespaces": [1, 1, 0, 0, 0], "configurations": [2, 2, 0, 0, 0],
        "releases": [1, 1, 0, 0, 0], "services": [2, 2, 0, 0, 0], "switches": [8, 8, 0, 0, 0]});
    assert_eq!(migration.counts("plan FROM").await, first);
    let key = Key::new("a.yaml");
    let key = Key { group: "G".to_owned(), ..key };
    assert_eq!(new.read(&key).await, None, "nothing was written");

    assert_eq!(migration.counts("copy FROM --history 5").await, first);
    assert_eq!(new.read(&key).await.as_deref(), Some("a: 2\r\n"));
    let shown = call(&new, "GET", "/nacos/v1/cs/configs?show=all&dataId=a.yaml&group=G").await;
    let shown: Value = serde_json::from_str(&shown).unwrap();
    assert_eq!(
        (&shown["desc"], &shown["configTags"], &shown["type"]),
        (&"second".into(), &"x,y".into(), &"yaml".into())
    );
    let history =
        call(&new, "GET", "/quorate/v1/history?namespace=public&group=G&dataId=a.yaml").await;
    assert_eq!(
        history.matches("\"revision\"").count(),
        3,
        "both contents, and a release: {history}"
    );
    let beta = call(&new, "GET", "/nacos/v1/cs/configs?beta=true&dataId=a.yaml&group=G").await;
    assert!(beta.contains("127.0.0.9"), "{beta}");
    let instances = "/nacos/v1/ns/instance/list?serviceName=G@@db";
    let instances = call(&new, "GET", instances).await;
    assert!(instances.contains("\"weight\":2.0") && instances.contains("\"clusterName\":\"c\""));
    assert_eq!(migration.counts("copy FROM").await, again);

    // API v1 yields the same data. An empty ephemeral service is not copied as a persistent one.
    let idle = "/nacos/v1/ns/instance?serviceName=idle&ip=127.0.0.1&port=2";
    call(migration.old.client(0), "POST", idle).await;
    call(migration.old.client(0), "DELETE", idle).await;
    migration.from = start_v2_proxy(migration.old.client(0)).await;
    assert_eq!(migration.counts("copy FROM --force").await, again);

    assert!(new.publish(&key, "mine").await.is_acknowledged());
    let done = migration.run("copy FROM").await.expect_success();
    assert!(
        done.contains("DIFFERENT configurations") && done.contains("public/G/a.yaml"),
        "{done}"
    );
    assert_eq!(new.read(&key).await.as_deref(), Some("mine"));
    migration.run("copy FROM --replace").await.expect_success();
    assert_eq!(new.read(&key).await.as_deref(), Some("a: 2\r\n"));
    let differs = migration.run("verify FROM").await;
    assert!(!differs.success && differs.stdout.contains("public/G/web"), "{differs:?}");
}

#[tokio::test]
async fn copy_completes_partial_data() {
    let migration = MigrationFixture::new().await;
    let (old, new) = (migration.old.client(0).clone(), migration.new.client(0).clone());
    // Clients can write to a namespace that was never created.
    let ghost = "/nacos/v1/cs/configs?dataId=a&group=DEFAULT_GROUP&tenant=ghost";
    call(&old, "POST", &format!("{ghost}&content=1")).await;
    let found = migration.counts("copy FROM --namespaces ghost").await;
    assert_eq!(found["configurations"], json!([1, 0, 1, 0, 0]));
    assert_eq!(call(&new, "GET", ghost).await, "1");
    let mistyped = migration.run("copy FROM --namespaces gohst").await;
    assert!(!mistyped.success && mistyped.stderr.contains("there is no namespace gohst"));

    // An interrupted copy created the service but not its instance.
    call(&old, "POST", &format!("/nacos/v1/ns/instance?{PERSISTENT_INSTANCE}&weight=2")).await;
    call(&new, "POST", "/nacos/v1/ns/service?serviceName=db&groupName=G").await;
    let found = migration.counts("copy FROM").await;
    assert_eq!(found["services"], json!([1, 0, 1, 0, 0]));
    assert!(migration.run("verify FROM").await.success);
    call(&new, "PUT", &format!("/nacos/v1/ns/instance?{PERSISTENT_INSTANCE}&weight=3")).await;
    let differs = migration.run("verify FROM").await;
    assert!(!differs.success && differs.stdout.contains("public/G/db"), "{differs:?}");

    // A tag release from a database dump.
    let folder = migration.new.nodes()[0].data_dir();
    let (configs, grays) = (folder.join("configs.tsv"), folder.join("grays.tsv"));
    let head = "data_id\tgroup_id\ttenant_id\tcontent\ttype\tapp_name\tc_desc";
    std::fs::write(&configs, format!("{head}\na\tDEFAULT_GROUP\t\tall\ttext\t\t\n")).unwrap();
    let rule = r#"{"type":"tag","version":"1.0.0","expr":"blue","priority":1}"#;
    let gray = format!(
        "data_id\tgroup_id\ttenant_id\tcontent\tgray_rule\na\tDEFAULT_GROUP\t\tsome\t{rule}\n"
    );
    std::fs::write(&grays, gray).unwrap();
    let line = format!("copy --tables {} {}", configs.display(), grays.display());
    assert_eq!(migration.counts(&line).await["releases"], json!([1, 0, 1, 0, 0]));
    assert_eq!(migration.counts(&line).await["releases"], json!([1, 1, 0, 0, 0]));
    let tagged = "/nacos/v1/cs/configs?dataId=a&group=DEFAULT_GROUP&tag=blue";
    assert_eq!(call(&new, "GET", tagged).await, "some");
    let formal = "/nacos/v1/cs/configs?dataId=a&group=DEFAULT_GROUP";
    assert_eq!(call(&new, "GET", formal).await, "all");
}

#[tokio::test]
async fn follow_syncs_both_ways_until_finish() {
    let migration = MigrationFixture::new().await;
    let (old, new) = (migration.old.client(0), migration.new.client(0));
    let key = Key::new("a");
    assert!(old.publish(&key, "1").await.is_acknowledged());
    // The test sends no heartbeats, and can outlast the default timeouts on a busy machine.
    let register = async |client: &Client, instance: &str| {
        let timeouts = "preserved.heart.beat.timeout=600000,preserved.ip.delete.timeout=600000";
        let path = format!("/nacos/v1/ns/instance?serviceName=web&{instance}&metadata={timeouts}");
        call(client, "POST", &path).await;
    };
    register(old, "ip=10.0.0.1&port=1&weight=3").await;
    register(new, "ip=10.0.0.2&port=1").await;

    let mut following = start_follow(&migration);
    let has = async |client: &Client, key: &Key, content: Option<&str>| {
        wait_until("the synced content", READY_TIMEOUT, async || {
            (client.read(key).await.as_deref() == content).then_some(())
        })
        .await;
    };
    has(new, &key, Some("1")).await;
    assert!(new.publish(&key, "2").await.is_acknowledged());
    has(old, &key, Some("2")).await;
    assert!(old.publish(&key, "3").await.is_acknowledged());
    has(new, &key, Some("3")).await;
    let other = Key::new("b");
    assert!(new.publish(&other, "b").await.is_acknowledged());
    has(old, &other, Some("b")).await;
    assert!(old.remove(&other).await.is_acknowledged());
    has(new, &other, None).await;
    // A second `migrate follow` process takes over, and the first one exits with code 1.
    let mut first = std::mem::replace(&mut following, start_follow(&migration));
    assert_eq!(first.wait().await.unwrap().code(), Some(1));
    let itself =
        migration.run(&format!("plan --from http://{}", new.address())).await.expect_failure();
    assert!(itself.contains("is a node of the target Quorate cluster"), "{itself}");

    let list = "/nacos/v1/ns/instance/list?serviceName=web";
    let sees = async |client: &Client, wanted: &[&str]| {
        wait_until("the same instances", READY_TIMEOUT, async || {
            let seen: Value = serde_json::from_str(&call(client, "GET", list).await).unwrap();
            let hosts = seen["hosts"].as_array().unwrap();
            let mut ips: Vec<_> = hosts.iter().map(|it| it["ip"].as_str().unwrap()).collect();
            ips.sort_unstable();
            (ips == wanted).then_some(())
        })
        .await;
    };
    for client in [old, new] {
        sees(client, &["10.0.0.1", "10.0.0.2"]).await;
    }
    call(old, "DELETE", "/nacos/v1/ns/instance?serviceName=web&ip=10.0.0.1&port=1").await;
    sees(new, &["10.0.0.2"]).await;

    register(old, "ip=10.0.0.3&port=1").await;
    sees(new, &["10.0.0.2", "10.0.0.3"]).await;
    let refused = migration.run("finish FROM").await;
    assert!(!refused.success && refused.stdout.contains("10.0.0.3:1"), "{refused:?}");
    call(old, "DELETE", "/nacos/v1/ns/instance?serviceName=web&ip=10.0.0.3&port=1").await;
    sees(new, &["10.0.0.2"]).await;
    migration.run("finish FROM").await.expect_success();
    assert!(following.wait().await.unwrap().success());
    sees(old, &[]).await;
    sees(new, &["10.0.0.2"]).await;
}

#[tokio::test]
async fn follow_syncs_metadata_betas_and_persistent_instances() {
    const KEY: &str = "/nacos/v1/cs/configs?dataId=a&group=G";
    const PERSISTENT_INSTANCE: &str =
        "/nacos/v1/ns/instance?serviceName=db&ip=127.0.0.1&port=1&ephemeral=false";
    let (shown, beta) = (format!("{KEY}&show=all"), format!("{KEY}&beta=true"));
    let list = "/nacos/v1/ns/instance/list?serviceName=db";
    let migration = MigrationFixture::new().await;
    let (old, new) = (migration.old.client(0), migration.new.client(0));
    let contains = async |client: &Client, path: &str, has: bool, what: &str| {
        wait_until(&format!("{path} with {what}: {has}"), READY_TIMEOUT, async || {
            (call(client, "GET", path).await.contains(what) == has).then_some(())
        })
        .await;
    };
    call(old, "POST", &format!("{KEY}&content=1&desc=first&config_tags=x")).await;
    call(old, "POST", &format!("{PERSISTENT_INSTANCE}&healthy=false")).await;
    let following = start_follow(&migration);
    contains(new, &shown, true, "first").await;
    contains(new, list, true, "127.0.0.1").await;
    assert!(
        call(new, "GET", PERSISTENT_INSTANCE).await.contains("\"healthy\":false"),
        "health is copied"
    );

    call(new, "POST", &format!("{KEY}&content=1&desc=second&config_tags=")).await;
    contains(old, &shown, true, "second").await;
    contains(old, &shown, false, "\"configTags\":\"x\"").await;
    let release = format!("{KEY}&content=2");
    let released = old.post_with(&release, &[("betaIps", "10.0.0.9")]).await.unwrap();
    assert_eq!(released.text(), "true");
    contains(new, &beta, true, "10.0.0.9").await;
    call(new, "DELETE", &beta).await;
    contains(old, &beta, false, "10.0.0.9").await;

    call(new, "PUT", &format!("{PERSISTENT_INSTANCE}&weight=3")).await;
    contains(old, list, true, "\"weight\":3.0").await;
    call(old, "DELETE", PERSISTENT_INSTANCE).await;
    contains(new, list, false, "127.0.0.1").await;
    stop_follow(following).await;
}

#[tokio::test]
async fn migration_works_with_other_context_paths() {
    for context in ["/", "/registry"] {
        let mut migration = MigrationFixture::with_context_path(context).await;
        populate(migration.old.client(0)).await;
        call(
            migration.old.client(0),
            "DELETE",
            "/nacos/v1/ns/instance?serviceName=G@@web&ip=127.0.0.1&port=2",
        )
        .await;
        let address = migration.old.client(0).address();
        let proxy = start_mock_server(move |method, path| async move {
            let Some(path) = path.strip_prefix("/old/api") else { return (404, Bytes::new()) };
            let answer =
                Client::new(address).call(&method, &format!("/nacos{path}")).await.unwrap();
            (answer.status, answer.body)
        });
        migration.from = format!("{}/old/api", proxy.await);
        assert_eq!(migration.counts("plan FROM").await["configurations"], json!([2, 0, 2, 0, 0]));
        assert_eq!(migration.counts("copy FROM").await["services"], json!([2, 0, 2, 0, 0]));
        migration.run("finish FROM").await.expect_success();
    }
}

#[tokio::test]
async fn verify_fails_until_hidden_data_is_copied() {
    let migration = MigrationFixture::new().await;
    let (old, new) = (migration.old.client(0), migration.new.client(0));
    let config = "/nacos/v1/cs/configs?group=G&dataId=cipher-a";
    let publish_beta = async |client: &Client, query: &str| {
        let path = format!("{config}&content=beta{query}");
        assert_eq!(
            client.post_with(&path, &[("betaIps", "127.0.0.9")]).await.unwrap().text(),
            "true"
        );
    };
    for client in [old, new] {
        call(client, "POST", &format!("{config}&content=all&encryptedDataKey=k1")).await;
    }
    publish_beta(old, "&encryptedDataKey=k2").await;
    publish_beta(new, "").await;
    call(old, "POST", "/nacos/v1/cs/configs?group=G&dataId=b&tenant=ghost&content=1").await;
    call(old, "POST", "/nacos/v1/cs/configs?group=G&dataId=b&tenant=ghost&content=2&tag=blue")
        .await;
    let instance = format!("/nacos/v1/ns/instance?{PERSISTENT_INSTANCE}&namespaceId=services-only");
    call(old, "POST", &instance).await;

    let verified = migration.run("verify FROM").await;
    assert_eq!(verified.code, Some(1), "{verified:?}");
    for missing in [
        "cipher-a (data key of the beta release)",
        "ghost/G/b\n",
        "ghost/G/b (tag blue)",
        "services-only/G/db",
    ] {
        assert!(verified.stdout.contains(missing), "{missing}: {}", verified.stdout);
    }
    let copied = migration.run("copy FROM --replace").await.expect_success();
    assert!(!copied.contains("NOT COPIED"), "{copied}");
    assert!(call(new, "GET", &format!("{config}&beta=true")).await.contains("\"k2\""));
    migration.run("verify FROM").await.expect_success();

    // A gray release of a config without a formal version can be found only in a database dump.
    let dump = migration.new.nodes()[0].data_dir().join("beta.tsv");
    let rows = "data_id\tgroup_id\ttenant_id\tcontent\tbeta_ips\nalone\tG\t\tx\t127.0.0.9\n";
    std::fs::write(&dump, rows).unwrap();
    let verified = migration.run(&format!("verify --tables {}", dump.display())).await;
    assert!(
        verified.code == Some(1) && verified.stdout.contains("public/G/alone (beta)"),
        "{verified:?}"
    );
    migration.run(&format!("copy --tables {}", dump.display())).await.expect_success();
    migration.run(&format!("verify --tables {}", dump.display())).await.expect_success();
}

#[tokio::test]
async fn plan_warns_about_cipher_configs() {
    let migration = MigrationFixture::new().await;
    for data_id in ["cipher-aes-db", "not-cipher-db"] {
        migration.old.client(0).publish(&Key::new(data_id), "x").await.acknowledged();
    }
    let text = migration.run("plan FROM").await.expect_success();
    assert!(text.contains("  public/G/cipher-aes-db may be encrypted"), "{text}");
    let report = migration.run("plan FROM --json").await.expect_success();
    let warnings = serde_json::from_str::<Value>(&report).unwrap()["warnings"].to_string();
    assert!(warnings.contains("cipher-aes-db") && !warnings.contains("not-cipher"), "{warnings}");
}

#[tokio::test]
async fn plan_lists_names_that_quorate_rejects() {
    let migration = MigrationFixture::new().await;
    let dump = migration.new.nodes()[0].data_dir().join("configs.tsv");
    let rows = "data_id\tgroup_id\ttenant_id\tcontent\tc_desc\na b\tG\t\tx\t\nok\tG\t\tx\t\n";
    std::fs::write(&dump, rows).unwrap();
    for step in ["plan", "copy"] {
        let printed = migration.run(&format!("{step} --tables {}", dump.display())).await;
        let expected = "REJECTED configurations\n  public/G/a b: ";
        assert!(!printed.success && printed.stdout.contains(expected), "{printed:?}");
    }
    assert_eq!(
        call(migration.new.client(0), "GET", "/nacos/v1/cs/configs?group=G&dataId=ok").await,
        "x"
    );
}

#[tokio::test]
async fn plan_recommends_api_port_for_console_address() {
    let mut migration = MigrationFixture::new().await;
    migration.from = start_mock_server(|_, path| {
        ready(match path.as_str() {
            "/v3/auth/user/login" => (200, Bytes::from(r#"{"accessToken":"t"}"#)),
            _ => (500, Bytes::from(format!("No static resource {path}."))),
        })
    })
    .await;
    for line in ["plan FROM", "plan FROM --user nacos --password-file /dev/null"] {
        let error = migration.run(line).await.expect_failure();
        assert!(error.contains("8848 by default"), "{error}");
    }
}

#[tokio::test]
async fn follow_uses_new_operator_key_after_restart_in_observe_mode() {
    let mut migration = MigrationFixture::new().await;
    let (old, new) = (migration.old.client(0).clone(), migration.new.client(0).clone());
    let (server, data) = (new.address().to_string(), migration.new.nodes()[0].data_dir());
    let variables = [("QUORATE_SERVER", &*server), ("QUORATE_DATA_DIR", data.to_str().unwrap())];
    quorate_with(&["auth", "observe"], &variables, "").await.expect_success();
    let following = start_follow(&migration);
    let sync = async |name: &str| {
        let key = Key::new(name);
        old.publish(&key, "1").await.acknowledged();
        wait_until("the synced config", READY_TIMEOUT, async || new.read(&key).await).await;
    };
    sync("before").await;
    migration.new.node(0).stop().await;
    migration.new.node(0).start();
    migration.new.wait_ready().await;
    new.close_idle_connections();
    sync("after").await;
    stop_follow(following).await;
    let denials = quorate_with(&["auth", "denials"], &variables, "").await.expect_success();
    // The test's own reads are anonymous. Requests sent while the node starts can have the old key.
    let lines: Vec<_> = denials.lines().filter(|line| line.contains("config/after")).collect();
    assert!(matches!(lines[..], [line] if !line.contains("quorate/")), "{denials}");
}
