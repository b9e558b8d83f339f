//! Config changes in the audit log: each is listed once, whatever the history retains.

use std::fs;

use quorate::codec::date::iso8601;
use serde_json::{Value, json};

use super::audit_records;
use crate::auth::fixture::{AuthCluster, admin_command, admin_ok, config_path};
use crate::harness::{Client, GrpcClient, Options, READY_TIMEOUT, wait_until};

/// More publishes than the history keeps for one config.
const OVER_HISTORY_LIMIT: usize = 105;

async fn post(client: &Client, token: &str, path: &str, body: &Value) -> Value {
    let path = format!("/quorate/v1/{path}?accessToken={token}");
    let response = client.post_json(&path, &body.to_string()).await.unwrap();
    assert!(response.status < 300, "{response:?}");
    serde_json::from_str(response.text()).unwrap()
}

fn publishes(data_ids: impl IntoIterator<Item = String>, content: &str) -> Value {
    let publish = |id| json!({"publish": {"namespace": "dev", "group": "g", "dataId": id, "content": content}});
    json!({"changes": data_ids.into_iter().map(publish).collect::<Vec<_>>()})
}

/// Publishes `dev:g:config/a` as the administrator, through all nodes in turn.
async fn displace_history(auth: &AuthCluster) {
    let clients = auth.cluster.clients();
    for (number, client) in (0..OVER_HISTORY_LIMIT).zip(clients.iter().cycle()) {
        let body = publishes(["a".to_owned()], &number.to_string());
        post(client, auth.token("nacos"), "changes", &body).await;
    }
}

/// Returns the user and the action of each change of `dev:g:config/a`, oldest first.
async fn changes_of_a(auth: &AuthCluster) -> Vec<String> {
    let records = audit_records(auth, &["--resource", "dev:g:config/a"]).await.into_iter();
    let changes = records.filter(|[_, _, resource, _]| resource == "dev:g:config/a");
    changes.map(|[user, action, ..]| format!("{user} {action}")).collect()
}

#[tokio::test]
async fn every_change_is_listed_once_after_trimming_and_restarts() {
    // The test counts its writes, so none may fail or be retried.
    let options = Options::default().stable_leader().long_write_deadline();
    let mut auth = AuthCluster::start_with(3, options).await;
    auth.wait_applied().await;
    let token = auth.token("dev").to_owned();
    let path = config_path("dev", "a");
    assert_eq!(auth.request_as("dev", "POST", &format!("{path}&content=http")).await.0, 200);
    assert_eq!(auth.request_as("dev", "DELETE", &path).await.0, 200);
    let mut grpc = GrpcClient::set_up(auth.cluster.nodes()[1].grpc()).await.unwrap();
    let body = json!({"tenant": "dev", "group": "g", "dataId": "a", "content": "grpc"});
    let response =
        grpc.request_with("ConfigPublishRequest", &[("accessToken", &token)], &body).await;
    assert!(response.unwrap().is_success());
    let client = auth.cluster.client(2);
    post(client, &token, "changes", &publishes(["a", "b"].map(str::to_owned), "batch")).await;
    // The leader publishes the content of a rollout.
    let rollout = post(client, &token, "rollouts", &publishes(["a".to_owned()], "rollout")).await;
    wait_until("the end of the rollout", READY_TIMEOUT, async || {
        let path = format!("/quorate/v1/rollouts/{}", rollout["id"]);
        let (_, rollout) = auth.request_as("dev", "GET", &path).await;
        rollout.contains(r#""state":"completed""#).then_some(())
    })
    .await;
    let mut expected = vec!["nacos publish", "dev publish", "dev remove"];
    expected.extend(["dev publish"; 3]);
    assert_eq!(changes_of_a(&auth).await, expected);

    displace_history(&auth).await;
    expected.extend(["nacos publish"; OVER_HISTORY_LIMIT]);
    let (_, history) = auth.request_as("nacos", "GET", "/quorate/v1/history?limit=200").await;
    assert_eq!(history.matches(r#""dataId":"a""#).count(), 100, "{history}");
    assert_eq!(changes_of_a(&auth).await, expected);

    // The queried node has lost its own copy, and the others apply their logs again.
    auth.cluster.kill_all();
    fs::remove_dir_all(auth.cluster.nodes()[0].data_dir().join("audit/changes")).unwrap();
    auth.cluster.start_all();
    auth.cluster.wait_ready().await;
    assert_eq!(changes_of_a(&auth).await, expected);
    admin_ok(&auth.cluster, &["audit", "verify"]).await;
}

#[tokio::test]
async fn history_from_before_the_files_is_listed_and_survives_trimming() {
    let mut auth = AuthCluster::start_with(1, Options::default().with("--audit-files", "0")).await;
    let path = format!("{}&content=old", config_path("dev", "a"));
    assert_eq!(auth.request_as("dev", "POST", &path).await.0, 200);
    let mut expected = vec!["nacos publish", "dev publish"];
    assert_eq!(changes_of_a(&auth).await, expected);
    let node = auth.cluster.node(0);
    node.stop().await;
    assert!(!node.data_dir().join("audit").exists());
    node.remove_flag("--audit-files");
    node.start();
    auth.cluster.wait_ready().await;
    assert_eq!(changes_of_a(&auth).await, expected);
    displace_history(&auth).await;
    expected.extend(["nacos publish"; OVER_HISTORY_LIMIT]);
    assert_eq!(changes_of_a(&auth).await, expected);
}

#[tokio::test]
async fn flood_of_changes_hides_neither_earlier_change_nor_login() {
    let options = Options::default().with("--audit-files", "2").with("--audit-file-bytes", "64KiB");
    let auth = AuthCluster::start_with(1, options).await;
    let client = auth.cluster.client(0);
    post(client, auth.token("dev"), "changes", &publishes(["mine".to_owned()], "x")).await;
    for batch in 0..3 {
        let body = publishes((0..1000).map(|number| format!("bulk-{batch}-{number}")), "x");
        post(client, auth.token("nacos"), "changes", &body).await;
    }
    let expected =
        [["dev", "login", "dev", "done"], ["dev", "publish", "dev:g:config/mine", "done"]];
    assert_eq!(audit_records(&auth, &["--user", "dev"]).await, expected);
    let mut bulk = audit_records(&auth, &["--resource", "config/bulk-"]).await;
    assert_eq!(bulk.len(), 3000);
    bulk.sort();
    bulk.dedup();
    assert_eq!(bulk.len(), 3000);
    let limited = admin_ok(&auth.cluster, &["audit", "--limit", "2"]).await;
    assert!(limited.contains("bulk-2-999") && limited.contains("raise --limit"), "{limited}");
    assert_eq!(limited.lines().count(), 4, "{limited}");

    let directory = auth.cluster.nodes()[0].data_dir().join("audit/changes");
    let files: Vec<_> = fs::read_dir(directory).unwrap().map(|it| it.unwrap().path()).collect();
    assert_eq!(files.len(), 2);
    admin_ok(&auth.cluster, &["audit", "verify"]).await;
    let content = fs::read_to_string(&files[0]).unwrap();
    fs::write(&files[0], content.replacen(r#""nacos""#, r#""other""#, 1)).unwrap();
    let broken = admin_command(&auth.cluster, &["audit", "verify"]).await.expect_failure();
    assert!(broken.contains("in changes/: ") && broken.contains("was modified"), "{broken}");
}

#[tokio::test]
async fn user_query_skips_history_of_other_authors() {
    let auth = AuthCluster::start_with(1, Options::default().with("--audit-files", "0")).await;
    let client = auth.cluster.client(0);
    post(client, auth.token("dev"), "changes", &publishes(["mine".to_owned()], "x")).await;
    // These are more entries than one page reads from disk.
    for batch in 0..3 {
        let body = publishes((0..1000).map(|number| format!("bulk-{batch}-{number}")), "x");
        post(client, auth.token("nacos"), "changes", &body).await;
    }
    let (_, page) = auth.request_as("nacos", "GET", "/quorate/v1/audit?user=dev&limit=9").await;
    assert!(page.contains("dev:g:config/mine") && page.contains(r#""isCut":false"#), "{page}");
}

#[tokio::test]
async fn since_time_is_exact_to_the_millisecond() {
    let auth = AuthCluster::start_with(1, Options::default()).await;
    let client = auth.cluster.client(0);
    post(client, auth.token("dev"), "changes", &publishes(["x1", "x2"].map(str::to_owned), "x"))
        .await;
    let page = admin_ok(&auth.cluster, &["audit", "--json", "--resource", "config/x"]).await;
    let page: Value = serde_json::from_str(&page).unwrap();
    let time_ms = page["records"][0]["timeMs"].as_u64().unwrap();
    // With a limit of 1, the page of surplus records has a cursor.
    for (since_ms, limit, expected) in
        [(time_ms, "9", 2), (time_ms + 1, "9", 0), (time_ms + 1, "1", 0)]
    {
        let since = iso8601(since_ms);
        let args = ["--resource", "config/x", "--since", since.as_str(), "--limit", limit];
        assert_eq!(audit_records(&auth, &args).await.len(), expected, "{args:?}");
    }
}
