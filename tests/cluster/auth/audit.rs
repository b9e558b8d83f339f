//! The audit log: what it records, and tamper detection.

mod changes;
mod dry_runs;

use std::fs;
use std::path::PathBuf;

use serde_json::{Value, json};

use super::fixture::{AuthCluster, PASSWORD, admin_command, admin_ok, config_path, log_in};
use crate::harness::{READY_TIMEOUT, wait_until};

/// Returns the user, action, resource and outcome of each audit record.
async fn audit_records(auth_cluster: &AuthCluster, args: &[&str]) -> Vec<[String; 4]> {
    let text = admin_ok(&auth_cluster.cluster, &[&["audit", "--json"], args].concat()).await;
    let found: Value = serde_json::from_str(&text).expect("JSON");
    assert_eq!((&found["silentNodes"], &found["isCut"]), (&0.into(), &false.into()), "{found}");
    let text = |record: &Value, key: &str| record[key].as_str().expect("a text").to_owned();
    let row = |record| ["user", "action", "resource", "outcome"].map(|key| text(record, key));
    found["records"].as_array().expect("records").iter().map(row).collect()
}

#[tokio::test]
async fn audit_lists_actions_from_all_nodes() {
    let auth_cluster = AuthCluster::start_with_cli(3).await;
    let cluster = &auth_cluster.cluster;
    auth_cluster
        .assert_denied("dev", "GET", &config_path("prod", "app.yml"), "authorization failed")
        .await;
    assert_eq!(log_in(cluster.client(0), "dev", "wrong").await, None);
    // Retry, because node 1 may not have applied the administrator's permissions yet.
    let create_path = "/nacos/v1/console/namespaces?customNamespaceId=n1&namespaceName=n";
    let header = [("accessToken", auth_cluster.token("nacos"))];
    wait_until("a namespace created through another node", READY_TIMEOUT, async || {
        let response = cluster.client(1).call_with("POST", create_path, &header).await.unwrap();
        (response.text() == "true").then_some(())
    })
    .await;
    let records = audit_records(&auth_cluster, &[]).await;
    for (user, action, resource, outcome) in [
        ("operator", "user add", "dev", "done"),
        ("operator", "role grant", "developer: dev:*:* rw", "done"),
        ("dev", "login", "dev", "done"),
        ("", "login", "dev", "refused"),
        ("dev", "read", "prod:orders:config/app.yml", "refused"),
        ("nacos", "publish", "prod:orders:config/app.yml", "done"),
        ("nacos", "namespace create", "namespace n1", "done"),
        ("", "start", env!("CARGO_PKG_VERSION"), "done"),
    ] {
        let row = [user, action, resource, outcome].map(str::to_owned);
        assert!(records.contains(&row), "{row:?} in {records:#?}");
    }
    let starts = records.iter().filter(|[_, action, ..]| action == "start").count();
    assert_eq!(starts, 3, "expected one start record per node");
    let denied = audit_records(&auth_cluster, &["--refused"]).await;
    assert!(denied.len() >= 2 && denied.iter().all(|row| row[3] == "refused"), "{denied:?}");
    let dev_records = audit_records(&auth_cluster, &["--user", "dev", "--since", "1h"]).await;
    assert!(
        dev_records.len() >= 2 && dev_records.iter().all(|row| row[0] == "dev"),
        "{dev_records:?}"
    );
    let since_time = audit_records(&auth_cluster, &["--user", "dev", "--since", "1h30m ago"]).await;
    assert_eq!(since_time, dev_records);
    let future =
        crate::harness::quorate_with(&["audit", "--since", "2999-01-01T00:00:00Z"], &[], "").await;
    assert!(future.expect_failure().contains("the time is in the future"));
    let table = admin_ok(cluster, &["audit"]).await;
    assert!(table.contains("user add") && !table.contains(PASSWORD), "{table}");
    assert!(!table.contains(auth_cluster.token("nacos")));
    // Reading the audit log requires permission.
    auth_cluster.assert_denied("dev", "GET", "/quorate/v1/audit", "authorization failed").await;
}

#[tokio::test]
async fn audit_names_action_and_resource_and_filters_by_route() {
    let auth = AuthCluster::start(1).await;
    let cluster = &auth.cluster;
    let send = async |method: &str, path: &str, body: Value| {
        let headers = [("accessToken", auth.token("nacos")), ("Content-Type", "application/json")];
        let response =
            cluster.client(0).send_bytes(method, path, &headers, body.to_string().into());
        let response = response.await.unwrap();
        assert!(response.status < 300, "{path}: {response:?}");
        serde_json::from_slice::<Value>(&response.body).unwrap_or_default()
    };
    let instance = "/nacos/v1/ns/instance?serviceName=g@@web&namespaceId=dev&ip=127.0.0.1&port=9";
    send("POST", instance, Value::Null).await;
    send("PUT", &format!("{instance}&weight=3"), Value::Null).await;
    let publish = json!({"namespace": "dev", "group": "g", "dataId": "a", "content": "2"});
    let rollout = json!({"changes": [{"publish": publish}]});
    let id = send("POST", "/quorate/v1/rollouts", rollout).await["id"].clone();
    send("POST", "/quorate/v1/freezes", json!({"namespace": "qa", "durationMs": 60_000})).await;
    send("GET", "/nacos/v1/cs/configs?export=true&tenant=prod", Value::Null).await;
    let source =
        send("GET", &format!("{}&show=all", config_path("prod", "other")), Value::Null).await;
    let clone = "/nacos/v1/cs/configs?clone=true&tenant=public";
    send("POST", clone, json!([{"cfgId": source["id"]}])).await;
    // Nacos reports this failure with status 200.
    send("POST", clone, json!([])).await;
    send("POST", "/quorate/v1/access", json!({"addToken": {"name": "dev", "seconds": 60}})).await;
    let access = send("GET", "/quorate/v1/access", Value::Null).await;
    let token = access["tokens"][0]["id"].as_str().unwrap_or_else(|| panic!("{access}"));
    send("POST", "/quorate/v1/access", json!({"revokeToken": {"id": token}})).await;
    let home = tempfile::tempdir().unwrap();
    let server = format!("http://{}", cluster.client(0).address());
    let export =
        ["config", "export", home.path().to_str().unwrap(), "-n", "dev", "--server", &server];
    let login = [("QUORATE_TOKEN", auth.token("dev"))];
    crate::harness::quorate_with(&export, &login, "").await.expect_success();
    send("GET", "/quorate/v1/configs", Value::Null).await;

    let records = audit_records(&auth, &[]).await;
    for row in [
        ["nacos", "instance update", "dev:g:naming/web", "done"],
        ["nacos", "rollout create", &format!("rollout {id}: dev:g:config/a"), "done"],
        ["nacos", "policy freeze", "namespace qa", "done"],
        ["nacos", "config export", "prod:orders:config/app.yml, prod:orders:config/other", "done"],
        ["dev", "config export", "dev:*:config/*", "done"],
        ["nacos", "config clone", "public:orders:config/other", "done"],
        ["nacos", "config clone", "public:*:config/*", "failed"],
        ["nacos", "token revoke", &format!("{token} of dev"), "done"],
    ] {
        assert!(records.contains(&row.map(str::to_owned)), "{row:?} in {records:#?}");
    }
    assert_eq!(audit_records(&auth, &["--action", "config export"]).await.len(), 2);
    let by_route = admin_ok(cluster, &["audit", "--action", "PUT /nacos/v1/ns/instance"]).await;
    assert!(by_route.contains("dev:g:naming/web (ip=127.0.0.1 port=9 weight=3)"), "{by_route}");
    assert_eq!(by_route.lines().count(), 2, "{by_route}");
    let by_source = audit_records(&auth, &["--action", "clone", "--resource", "prod:orders"]).await;
    assert_eq!(by_source.len(), 1, "{by_source:?}");
}

#[tokio::test]
async fn repeated_login_is_listed_before_later_removal_of_user() {
    let auth = AuthCluster::start(1).await;
    log_in(auth.cluster.client(0), "dev", PASSWORD).await.unwrap();
    admin_ok(&auth.cluster, &["user", "remove", "dev"]).await;
    let records = audit_records(&auth, &["--resource", "dev"]).await;
    let actions = records.iter().filter(|it| it[2] == "dev").map(|it| it[1].as_str());
    assert_eq!(actions.collect::<Vec<_>>(), ["login", "login", "user remove"]);
}

/// Check 59 in tests/cluster/README.md.
#[tokio::test]
async fn audit_verify_detects_modified_or_deleted_line() {
    let auth_cluster = AuthCluster::start_with_cli(1).await;
    let assert_intact = async |count: usize| {
        let report = admin_ok(&auth_cluster.cluster, &["audit", "verify"]).await;
        let shared = format!("replicated log: intact, {count} records");
        assert!(report.contains(&shared), "{report}");
    };
    assert_intact(8).await;
    // Administrative changes to replicated state are recorded on every node.
    for (method, path) in [
        ("POST", "/nacos/v1/console/namespaces?customNamespaceId=n&namespaceName=n"),
        ("PUT", "/nacos/v1/ns/operator/switches?entry=pushCacheMillis&value=20000"),
        ("POST", "/nacos/v1/cs/capacity?tenant=n&quota=9"),
    ] {
        assert_eq!(auth_cluster.request_as("nacos", method, path).await.0, 200, "{path}");
    }
    assert_intact(11).await;
    let directory = auth_cluster.cluster.nodes()[0].data_dir().join("audit");
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let files: Vec<PathBuf> = paths.filter(|path| path.is_file()).collect();
    let [path] = &files[..] else { panic!("one file: {files:?}") };
    let before = fs::read_to_string(path).unwrap();
    let lines: Vec<&str> = before.lines().collect();
    assert!(lines.len() > 3, "{before}");
    let changed = lines[1].replace("login", "logout");
    let without = [&lines[..1], &lines[2..]].concat();
    for (after, line) in [([&lines[..1], &[&*changed], &lines[2..]].concat(), 2), (without, 2)] {
        fs::write(path, after.join("\n") + "\n").unwrap();
        let broken =
            admin_command(&auth_cluster.cluster, &["audit", "verify"]).await.expect_failure();
        assert!(
            broken.contains(&format!(", line {line}: ")) && broken.contains("BROKEN"),
            "{broken}"
        );
    }
}

#[tokio::test]
async fn audit_continues_and_verify_reports_gap_after_file_cleanup() {
    let mut auth_cluster = AuthCluster::start_with_cli(1).await;
    let directory = auth_cluster.cluster.nodes()[0].data_dir().join("audit");
    let first = directory.join("0000000000000001.jsonl");
    admin_ok(&auth_cluster.cluster, &["audit", "verify"]).await;
    let content = fs::read_to_string(&first).unwrap();
    // Publishes have their own files.
    assert!(content.contains(r#""login""#) && !content.contains(r#""publish""#), "{content}");
    fs::remove_file(&first).unwrap();

    assert_eq!(log_in(auth_cluster.cluster.client(0), "one", "wrong").await, None);
    auth_cluster.cluster.node(0).stop().await;
    auth_cluster.cluster.start_all();
    auth_cluster.cluster.wait_ready().await;
    let row = ["", "login", "one", "refused"].map(str::to_owned);
    assert_eq!(audit_records(&auth_cluster, &["--refused"]).await, [row]);
    let report = admin_command(&auth_cluster.cluster, &["audit", "verify"]).await.expect_failure();
    let gap = format!("records 1 to {} are missing", content.lines().count());
    assert!(report.contains(&gap), "{report}");
    fs::remove_file(&first).unwrap();
    admin_ok(&auth_cluster.cluster, &["audit", "verify"]).await;
}
