//! `quorate migrate` with service settings, naming switches and large instance metadata.

use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};

use super::migrate_fixture::{
    MigrationFixture, call, follow_command, start_follow, start_mock_server, stop_follow,
};
use crate::harness::{Client, Key, READY_TIMEOUT, wait_until};

const NAMING: &str = "/nacos/v1/ns";

fn persistent(service: &str) -> String {
    format!("serviceName=G@@{service}&ip=127.0.0.1&port=1&ephemeral=false")
}

async fn register_unchecked(client: &Client, service: &str, is_healthy: bool) {
    let query = persistent(service);
    call(client, "POST", &format!("{NAMING}/instance?{query}")).await;
    let checker = "clusterName=DEFAULT&checkPort=80&useInstancePort4Check=true\
        &healthChecker=%7B%22type%22:%22NONE%22%7D";
    call(client, "PUT", &format!("{NAMING}/cluster?serviceName=G@@{service}&{checker}")).await;
    set_health(client, service, is_healthy).await;
}

async fn set_health(client: &Client, service: &str, is_healthy: bool) {
    let query = persistent(service);
    call(client, "PUT", &format!("{NAMING}/health/instance?{query}&healthy={is_healthy}")).await;
}

async fn wait_for_text(client: &Client, path: &str, text: &str) {
    wait_until(&format!("{text} in {path}"), READY_TIMEOUT, async || {
        let response = client.get_path(&format!("{NAMING}/{path}")).await.unwrap();
        response.text().contains(text).then_some(())
    })
    .await;
}

async fn wait_for_health(client: &Client, service: &str, is_healthy: bool) {
    let path = format!("instance?{}", persistent(service));
    wait_for_text(client, &path, &format!("\"healthy\":{is_healthy}")).await;
}

#[tokio::test]
async fn unchecked_health_is_copied_synced_and_verified() {
    let migration = MigrationFixture::new().await;
    let (old, new) = (migration.old.client(0), migration.new.client(0));
    register_unchecked(old, "frozen", true).await;
    register_unchecked(new, "frozen", false).await;
    assert_eq!(migration.run("verify FROM").await.code, Some(1));
    call(old, "POST", &format!("{NAMING}/instance?{}&healthy=false", persistent("late"))).await;
    migration.run("copy FROM --replace").await.expect_success();
    wait_for_health(new, "frozen", true).await;

    set_health(new, "frozen", false).await;
    for (client, service) in [(old, "a"), (new, "b"), (new, "late")] {
        register_unchecked(client, service, true).await;
    }
    let following = start_follow(&migration);
    wait_for_health(old, "frozen", false).await;
    for (client, service) in [(new, "a"), (old, "b"), (old, "late")] {
        wait_for_health(client, service, true).await;
        let path = format!("catalog/service?serviceName=G@@{service}");
        wait_for_text(client, &path, r#""type":"NONE""#).await;
    }
    stop_follow(following).await;
    migration.run("verify FROM").await.expect_success();
}

#[tokio::test]
async fn copied_update_does_not_hide_later_registration() {
    let migration = MigrationFixture::new().await;
    let (old, new) = (migration.old.client(0), migration.new.client(0));
    let path = format!("{NAMING}/instance?{}", persistent("db"));
    // The last copy has to replace an operator's override.
    for (server, method, weight, key) in [
        (old, "POST", 1.0, "a"),
        (old, "POST", 2.0, "b"),
        (new, "POST", 3.0, "c"),
        (new, "PUT", 4.0, "c"),
        (old, "POST", 5.0, "d"),
    ] {
        call(server, method, &format!("{path}&weight={weight}&metadata={key}%3D1")).await;
        if server.address() == old.address() {
            migration.run("copy FROM --replace").await.expect_success();
        }
        let shown: Value = serde_json::from_str(&call(new, "GET", &path).await).unwrap();
        assert_eq!([&shown["weight"], &shown["metadata"]], [&json!(weight), &json!({key: "1"})]);
    }
}

#[tokio::test]
async fn follow_keeps_deletion_with_baseline_of_previous_release() {
    let migration = MigrationFixture::new().await;
    let (old, new) = (migration.old.client(0), migration.new.client(0));
    register_unchecked(old, "db", true).await;
    // Release 0.3.0 recorded this after it copied the instance, which Quorate no longer has.
    let state = r#"{"version":1,"items":[[["instance","public","G","db","127.0.0.1","1","DEFAULT"],":a659207da6e9"]]}"#;
    let key = Key { group: "QUORATE".to_owned(), ..Key::new("migration.json") };
    new.publish(&key, state).await.acknowledged();
    let following = start_follow(&migration);
    wait_for_text(old, "instance/list?serviceName=G@@db", r#""hosts":[]"#).await;
    stop_follow(following).await;
}

#[tokio::test]
async fn large_metadata_is_mirrored_or_named() {
    let migration = MigrationFixture::new().await;
    let (old, new) = (migration.old.client(0), migration.new.client(0));
    let mirrored = [(old, "a", 16_384, new), (new, "b", 987, old), (new, "c", 1022, old)];
    let rejected = [(new, "d", 1024, old), (new, "e", 2000, old)];
    for (source, service, length, _) in mirrored.into_iter().chain(rejected) {
        let path = format!(
            "{NAMING}/instance?serviceName=G@@{service}&ip=127.0.0.1&port=1&metadata=k%3D{}",
            "x".repeat(length - 1)
        );
        let response = source.post_with(&path, &[("quorate-migration", "true")]).await.unwrap();
        assert_eq!(response.text(), "ok");
    }
    let plan = migration.run("plan FROM").await.expect_success();
    for (service, is_named) in [("a", true), ("c", false), ("d", true), ("e", true)] {
        assert_eq!(plan.contains(&format!("G/{service} cannot be mirrored")), is_named, "{plan}");
    }
    let mut following =
        follow_command(&migration).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    for (_, service, length, target) in mirrored {
        let path = format!("instance/list?serviceName=G@@{service}");
        wait_for_text(target, &path, &"x".repeat(length - 1)).await;
    }
    let mut log = BufReader::new(following.stderr.take().unwrap()).lines();
    for (_, service, ..) in rejected {
        let line = tokio::time::timeout(READY_TIMEOUT, log.next_line()).await;
        let line = line.unwrap().unwrap().unwrap();
        assert!(line.contains(&format!("service=public/G/{service}")), "{line}");
    }
    let verified = migration.run("verify FROM --json").await;
    let verified: Value = serde_json::from_str(&verified.stdout).unwrap();
    assert_eq!(verified["instancesThere"], json!(["public/G/a 127.0.0.1:1"]));
    stop_follow(following).await;
}

#[tokio::test]
async fn settings_are_copied_and_verified_or_listed() {
    let migration = MigrationFixture::new().await;
    let old = migration.old.client(0);
    let service = format!("{NAMING}/service?serviceName=G@@near&protectThreshold=0");
    call(old, "POST", &format!("{service}&metadata=a%3Db")).await;
    migration.run("copy FROM").await.expect_success();
    let selector = "%7B%22type%22:%22label%22,\
        %22expression%22:%22CONSUMER.label.a%3DPROVIDER.label.a%22%7D";
    call(old, "PUT", &format!("{service}&selector={selector}")).await;
    for switch in [
        "httpHealthParams&value=%7B%22max%22:9000,%22min%22:900,%22factor%22:0.5%7D",
        "pushVersion&value=java:1.2.3",
        "limitedUrlMap&value=/blocked:403",
    ] {
        call(old, "PUT", &format!("{NAMING}/operator/switches?entry={switch}")).await;
    }
    let plan = migration.run("plan FROM").await.expect_success();
    for text in ["limitedUrlMap", "label selector", "capacity limits"] {
        assert!(plan.contains(text), "{text}: {plan}");
    }
    let verified = migration.run("verify FROM").await;
    for text in ["httpHealthParams", "pushVersionOfJava", "DIFFERENT SERVICES\n  public/G/near"] {
        assert!(!verified.success && verified.stdout.contains(text), "{text}: {verified:?}");
    }
    migration.run("copy FROM --replace").await.expect_success();
    migration.run("verify FROM").await.expect_success();
}

#[tokio::test]
async fn mirror_stays_when_nacos_restarts_without_its_instances() {
    let mut migration = MigrationFixture::new().await;
    let (old, new) = (migration.old.client(0), migration.new.client(0));
    let (address, is_down) = (old.address(), Arc::<AtomicBool>::default());
    let shared = Arc::clone(&is_down);
    migration.from = start_mock_server(move |method, path| {
        let is_down = shared.load(Ordering::Relaxed);
        async move {
            if is_down {
                return (500, "restarting".into());
            }
            let response = Client::new(address).call(&method, &path).await.unwrap();
            (response.status, response.body)
        }
    })
    .await;
    let instance = |port| format!("{NAMING}/instance?serviceName=G@@a&ip=127.0.0.1&port={port}");
    let list = "instance/list?serviceName=G@@a";
    call(old, "POST", &instance(1)).await;
    let mut following =
        follow_command(&migration).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    wait_for_text(new, list, r#""port":1"#).await;

    is_down.store(true, Ordering::Relaxed);
    let mut log = BufReader::new(following.stderr.take().unwrap()).lines();
    let failed_pass =
        async { while !log.next_line().await.unwrap().unwrap().contains("/namespace/list") {} };
    tokio::time::timeout(READY_TIMEOUT, failed_pass).await.unwrap();
    call(old, "DELETE", &instance(1)).await;
    is_down.store(false, Ordering::Relaxed);
    // The second new mirror shows that a whole pass has run.
    for port in [2, 3] {
        call(old, "POST", &instance(port)).await;
        wait_for_text(new, list, &format!(r#""port":{port}"#)).await;
    }
    let listed = call(new, "GET", &format!("{NAMING}/{list}")).await;
    assert!(listed.contains(r#""port":1"#), "{listed}");
    stop_follow(following).await;
}
