//! Changes that wait for listeners, also while a gray release selects some of them.

use futures_util::future::join_all;
use quorate_core::content::Md5;
use serde_json::{Value, json};

use crate::harness::{Client, Cluster, GrpcClient, Key, TestResponse, quorate_with, wait_until_eq};

const CONFIG: &str = "/nacos/v1/cs/configs?group=G&dataId=a";
const WAIT: &str = "wait-for-listeners=all&wait-timeout-ms=50";
/// The address that a [`GrpcClient`] reports.
const LISTENER: &str = "192.0.2.10";

async fn publish(client: &Client, beta_ips: &str, query: &str) -> TestResponse {
    let path = format!("{CONFIG}&{query}");
    let response = client.post_with(&path, &[("betaIps", beta_ips)]).await.unwrap();
    assert_eq!(response.status, 200, "{response:?}");
    response
}

/// Returns the numbers of awaited, reached and held back listeners.
fn counts(response: &TestResponse) -> [u32; 3] {
    ["Quorate-Listeners", "Quorate-Listeners-Reached", "Quorate-Listeners-Held-Back"]
        .map(|name| response.header(name).map_or(0, |it| it.parse().unwrap()))
}

/// Connects a client that has `content`, and that never reads a later version.
async fn listen(cluster: &Cluster, node: usize, content: &str) -> GrpcClient {
    let key = Key::new("a");
    let mut client = GrpcClient::set_up(cluster.nodes()[node].grpc()).await.unwrap();
    assert_eq!(client.query(&key).await.unwrap().unwrap(), content);
    client.listen(&[(&key, &Md5::compute(content.as_bytes()).to_string())]).await.unwrap();
    client
}

#[tokio::test]
async fn wait_fails_after_write_if_listener_misses_change() {
    let cluster = Cluster::start(1).await;
    let directory = tempfile::tempdir().unwrap();
    let mut listener = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let md5 = Md5::compute(b"1").to_string();
    for name in ["a", "b", "c", "d"] {
        let key = Key::new(name);
        cluster.client(0).publish(&key, "1").await.acknowledged();
        listener.listen(&[(&key, &md5)]).await.unwrap();
        std::fs::write(directory.path().join(name), "2").unwrap();
    }
    let server = format!("http://{}", cluster.client(0).address());
    let run = async |line: &str| {
        let line = format!("{line} --wait").replace('~', directory.path().to_str().unwrap());
        let arguments: Vec<_> = line.split(' ').collect();
        quorate_with(&arguments, &[("QUORATE_SERVER", &server)], "").await
    };
    let cases = [
        ("config publish G/a ~/a", "received by 0 of 1 clients"),
        ("config delete G/b", "received by 0 of 1 clients"),
        ("apply -f ~/c -g G", "received by 0 of 1 clients"),
        ("apply -f ~/d -g G --json", r#""reached": 0"#),
    ];
    // Each command waits for its whole timeout.
    let outputs = join_all(cases.map(|(line, _)| run(line))).await;
    for ((line, result), output) in cases.into_iter().zip(outputs) {
        assert!(output.code == Some(1) && output.stdout.contains(result), "{line}: {output:#?}");
        assert!(output.stderr.contains("was written at revision"), "{line}: {output:#?}");
    }
    assert_eq!(cluster.client(0).read(&Key::new("a")).await.as_deref(), Some("2"));
    run("config publish G/unheard ~/a").await.expect_success();
}

#[tokio::test]
async fn wait_fails_without_write_if_listener_is_outdated() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(0);
    publish(client, "", "content=1").await;
    let outdated = listen(&cluster, 0, "1").await;
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("a"), "2").unwrap();
    std::fs::write(directory.path().join("new"), "1").unwrap();
    let server = format!("http://{}", client.address());
    let run = async |line: &str| {
        let line = line.replace('~', directory.path().to_str().unwrap());
        let arguments: Vec<_> = line.split(' ').collect();
        quorate_with(&arguments, &[("QUORATE_SERVER", &server)], "").await
    };
    let repeated = "config publish G/a ~/a --wait";
    publish(client, "", "content=2").await;
    run("config publish G/a ~/a").await.expect_success();
    run(&format!("{repeated} --dry-run")).await.expect_success();

    // The last command also writes another configuration.
    let lines = [repeated, "apply -f ~/a -g G --wait", "apply -f ~ -g G --wait"];
    let outputs = join_all(lines.iter().map(|line| run(line))).await;
    for output in &outputs {
        let has_reason = output.stderr.contains("G/a is unchanged, but not all of its listeners");
        assert!(output.code == Some(1) && has_reason, "{output:#?}");
    }
    assert!(outputs[2].stdout.contains("made 1 change"), "{outputs:#?}");

    drop(outdated);
    let _current = listen(&cluster, 0, "2").await;
    run(repeated).await.expect_success();
}

#[tokio::test]
async fn wait_omits_clients_that_gray_release_holds_back() {
    let cluster = Cluster::start(3).await;
    let client = cluster.client(0);
    publish(client, "", "content=1").await;
    publish(client, "", "content=unused&tag=t").await;
    publish(client, LISTENER, "content=beta").await;
    cluster.wait_converged().await;
    let _listener = listen(&cluster, 1, "beta").await;
    let query = format!("content=2&{WAIT}");
    wait_until_eq([0, 0, 1], async || counts(&publish(client, "", &query).await)).await;

    let server = format!("http://{}", cluster.client(1).address());
    let run = async |line: &str, input: &str| {
        let arguments: Vec<_> = line.split(' ').collect();
        quorate_with(&arguments, &[("QUORATE_SERVER", &server)], input).await
    };
    let dry_run = run("config publish G/a --dry-run", "3").await.expect_success();
    assert!(dry_run.contains("0 clients would be notified"), "{dry_run}");
    let held_back = "1 client held back by gray release beta\n";
    let published = run("config publish G/a --wait", "3").await.expect_success();
    assert!(published.ends_with(&format!("0 of 0 clients; {held_back}")), "{published}");
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("a"), "4").unwrap();
    let applied = run(&format!("apply -f {}/a -g G --wait", directory.path().display()), "").await;
    assert!(applied.success && applied.stderr.contains(held_back), "{applied:#?}");
    run("config publish G/a --wait", "4").await.expect_success();

    // A deletion withdraws the release, so it is meant for its clients too.
    let changes = json!({"changes": [{"remove": {"group": "G", "dataId": "a"}}],
        "waitForListeners": "all", "waitTimeoutMs": 50});
    let removed = cluster.client(1).post_json("/quorate/v1/changes", &changes.to_string()).await;
    let removed: Value = serde_json::from_slice(&removed.unwrap().body).unwrap();
    assert!(removed["listeners"]["total"] == 1 && removed["listeners"]["heldBack"].is_null());
}

#[tokio::test]
async fn gray_release_waits_only_for_its_clients_also_under_policy() {
    let cluster = Cluster::start(1).await;
    cluster.wait_for_feature_level().await;
    let client = cluster.client(0);
    publish(client, "", "content=1").await;
    let path = "/nacos/v1/cs/configs?group=QUORATE&dataId=policy.json";
    let policy = r#"content={"rules": [{"group": "OTHER", "approvals": 1}]}"#;
    assert_eq!(client.post_form(path, &[], policy).await.unwrap().status, 200);
    let _listener = listen(&cluster, 0, "1").await;

    let dry_run = publish(client, "", "content=2&dry-run=true").await;
    assert!(dry_run.text().contains(r#""told":1"#), "{dry_run:?}");
    for (beta_ips, content, expected) in [
        ("127.0.0.9", "beta", [0, 0, 0]),
        // The release selects another address, so the formal version is meant for the listener.
        ("", "1", [1, 1, 0]),
        (LISTENER, "beta", [1, 0, 0]),
    ] {
        let response = publish(client, beta_ips, &format!("content={content}&{WAIT}")).await;
        assert_eq!(counts(&response), expected, "{beta_ips} {content}");
    }
}

#[tokio::test]
async fn rollback_of_deletion_restarts_gray_release_unless_kept_withdrawn() {
    let cluster = Cluster::start(1).await;
    cluster.wait_for_feature_level().await;
    let client = cluster.client(0);
    let post = async |path: &str, body: Value| {
        let path = format!("/quorate/v1/changes{path}");
        let response = client.post_json(&path, &body.to_string()).await.unwrap();
        assert_eq!(response.status, 200, "{response:?}");
        serde_json::from_slice::<Value>(&response.body).unwrap()
    };
    publish(client, "", "content=formal").await;
    publish(client, "127.0.0.1", "content=gray").await;
    for (keeps, served) in [(false, "gray"), (true, "formal")] {
        let removal = json!({"changes": [{"remove": {"group": "G", "dataId": "a"}}]});
        let revision = post("", removal).await["revision"].clone();
        let dry_run = json!({"revision": revision, "dryRun": true});
        let planned = post("/rollback?plan=true", dry_run).await;
        assert_eq!(planned["plan"]["changes"][0]["withdrawnGrayReleases"], json!(["beta"]));
        post("/rollback", json!({"revision": revision, "keepGrayWithdrawn": keeps})).await;
        assert_eq!(client.get_path(CONFIG).await.unwrap().text(), served);
    }
}
