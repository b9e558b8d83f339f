//! The audit log: what it records, and tamper detection.

use std::fs;
use std::path::PathBuf;

use serde_json::Value;

use crate::harness::{READY, wait_until};
use crate::rights::{Guarded, PASSWORD, config, log_in, operate, run};

/// Returns the user, action, resource and outcome of each audit record.
async fn audit(guarded: &Guarded, words: &[&str]) -> Vec<[String; 4]> {
    let text = run(&guarded.cluster, &[&["audit", "--json"], words].concat()).await;
    let found: Value = serde_json::from_str(&text).expect("JSON");
    assert_eq!((&found["silentNodes"], &found["isCut"]), (&0.into(), &false.into()), "{found}");
    let text = |record: &Value, key: &str| record[key].as_str().expect("a text").to_owned();
    let row = |record| ["user", "action", "resource", "outcome"].map(|key| text(record, key));
    found["records"].as_array().expect("records").iter().map(row).collect()
}

#[tokio::test]
async fn what_was_done_at_any_node_is_listed() {
    let guarded = Guarded::start(3).await;
    let cluster = &guarded.cluster;
    guarded.is_refused("dev", "GET", &config("prod", "app.yml"), "authorization failed").await;
    assert_eq!(log_in(cluster.client(0), "dev", "wrong").await, None);
    // Permissions reach the other node a moment later.
    let made = "/nacos/v1/console/namespaces?customNamespaceId=n1&namespaceName=n";
    let header = [("accessToken", guarded.token("nacos"))];
    wait_until("a namespace created through another node", READY, async || {
        let answer = cluster.client(1).call_with("POST", made, &header).await.unwrap();
        (answer.text() == "true").then_some(())
    })
    .await;
    let all = audit(&guarded, &[]).await;
    for (user, action, resource, outcome) in [
        ("operator", "user add", "dev", "done"),
        ("operator", "role grant", "developer: dev:*:* rw", "done"),
        ("dev", "login", "dev", "done"),
        ("", "login", "dev", "refused"),
        ("dev", "read", "prod:orders", "refused"),
        ("nacos", "publish", "prod:orders:config/app.yml", "done"),
        ("nacos", "POST /nacos/v1/console/namespaces", "customNamespaceId=n1", "done"),
        ("", "start", env!("CARGO_PKG_VERSION"), "done"),
    ] {
        let row = [user, action, resource, outcome].map(str::to_owned);
        assert!(all.contains(&row), "{row:?} in {all:#?}");
    }
    let starts = all.iter().filter(|[_, action, ..]| action == "start").count();
    assert_eq!(starts, 3, "expected one start record per node");
    let refused = audit(&guarded, &["--refused"]).await;
    assert!(refused.len() >= 2 && refused.iter().all(|row| row[3] == "refused"), "{refused:?}");
    let of_dev = audit(&guarded, &["--user", "dev", "--since", "1h"]).await;
    assert!(of_dev.len() >= 2 && of_dev.iter().all(|row| row[0] == "dev"), "{of_dev:?}");
    let table = run(cluster, &["audit"]).await;
    assert!(table.contains("user add") && !table.contains(PASSWORD), "{table}");
    assert!(!table.contains(guarded.token("nacos")));
    // Reading the audit log requires permission.
    guarded.is_refused("dev", "GET", "/quorate/v1/audit", "authorization failed").await;
}

/// Check 59.
#[tokio::test]
async fn whoever_changes_it_is_found() {
    let guarded = Guarded::start(1).await;
    let is_whole = async |count: usize| {
        let told = run(&guarded.cluster, &["audit", "verify"]).await;
        let shared = format!("replicated log: intact, {count} records");
        assert!(told.contains(&shared), "{told}");
    };
    is_whole(8).await;
    // Administrative changes to replicated state are recorded on every node.
    for (method, path) in [
        ("POST", "/nacos/v1/console/namespaces?customNamespaceId=n&namespaceName=n"),
        ("PUT", "/nacos/v1/ns/operator/switches?entry=pushCacheMillis&value=20000"),
        ("POST", "/nacos/v1/cs/capacity?tenant=n&quota=9"),
    ] {
        assert_eq!(guarded.ask("nacos", method, path).await.0, 200, "{path}");
    }
    is_whole(11).await;
    let directory = guarded.cluster.nodes()[0].data().join("audit");
    let files: Vec<PathBuf> =
        fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    let [path] = &files[..] else { panic!("one file: {files:?}") };
    let before = fs::read_to_string(path).unwrap();
    let lines: Vec<&str> = before.lines().collect();
    assert!(lines.len() > 3, "{before}");
    let changed = lines[1].replace("login", "logout");
    let without = [&lines[..1], &lines[2..]].concat();
    for (after, line) in [([&lines[..1], &[&*changed], &lines[2..]].concat(), 2), (without, 2)] {
        fs::write(path, after.join("\n") + "\n").unwrap();
        let broken = operate(&guarded.cluster, &["audit", "verify"]).await.refused();
        assert!(
            broken.contains(&format!(", line {line}: ")) && broken.contains("BROKEN"),
            "{broken}"
        );
    }
}
