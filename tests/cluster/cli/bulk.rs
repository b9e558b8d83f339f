//! Bulk commands read in batches, wait for a rate limit, and check their limits first.

use std::fs;
use std::path::Path;
use std::time::Instant;

use serde_json::{Value, json};

use super::recording_proxy::{ProxyAction, RecordingProxy};
use crate::auth::fixture::AuthCluster;
use crate::harness::{Client, Cluster, CommandOutput, Key, quorate_with};

const READ: &str = "/quorate/v1/configs/read";
const RATE_LIMITED: &[(&str, &str)] = &[("Quorate-Error", "rate_limited"), ("Retry-After", "1")];
const WAITING: &str = "note: waiting for the server's request rate limit";

async fn run(server: &str, token: &str, line: &str) -> CommandOutput {
    let words: Vec<_> = line.split(' ').collect();
    let variables = [("QUORATE_SERVER", server), ("QUORATE_TOKEN", token)];
    let count = if token.is_empty() { 1 } else { 2 };
    quorate_with(&words, &variables[..count], "password").await
}

fn url(node: &Client) -> String {
    format!("http://{}", node.address())
}

/// Writes the files `PREFIX0.yaml` and so on into the group `G` of a new tree, and returns its path.
fn write_tree(root: &Path, namespace: &str, prefix: &str, files: usize, port: u16) -> String {
    let tree = root.join(format!("{namespace}-{prefix}-{port}"));
    let group = tree.join(namespace).join("G");
    fs::create_dir_all(&group).unwrap();
    for number in 0..files {
        let content = format!("port: {port}\npassword: Hunter{port}\n");
        fs::write(group.join(format!("{prefix}{number}.yaml")), content).unwrap();
    }
    tree.display().to_string()
}

/// Runs each bulk command on `files` files in new namespaces, and returns its requests.
async fn bulk_requests(auth: &AuthCluster, viewer: &str, files: usize) -> Vec<Vec<String>> {
    let proxy = RecordingProxy::to(auth.cluster.client(0)).await;
    let admin = auth.token("nacos");
    let home = tempfile::tempdir().unwrap();
    let [from, to] = ["from", "to"].map(|it| format!("{it}{files}"));
    let tree = |namespace, prefix, port| write_tree(home.path(), namespace, prefix, files, port);
    let [first, second, third] = [1, 2, 3].map(|port| tree(&from, "a", port));
    let [renamed, unicode] = [tree(&from, "b", 4), tree(&from, "配置", 5)];
    let target = tree(&to, "a", 6);
    let output = home.path().join("output").display().to_string();
    let names: Vec<_> = (0..files).map(|number| format!("{to}/G/a{number}.yaml")).collect();
    let diff = format!("config diff --from {from} --to {to}");
    let last = format!("a{}.yaml", files - 1);
    let exported = format!("exported {files} configurations");
    let mut requests = Vec::new();
    for (token, line, code, text) in [
        (admin, format!("config import {first}"), 0, &*last),
        (admin, format!("config import {target}"), 0, &last),
        (admin, format!("config import {second} --overwrite"), 0, &last),
        (admin, format!("config import {unicode}"), 1, &format!("found {files} problems")),
        (admin, format!("apply -f {third} --base {first}"), 1, "matches neither the files"),
        (admin, format!("apply -f {third} --base {second}"), 0, &last),
        (admin, format!("config export {output} -n {from}"), 0, &exported),
        (admin, format!("config export {output}.zip -n {from}"), 0, &exported),
        (admin, diff.clone(), 1, &format!("diff {from}/G/{last} {to}/G/{last}")),
        (viewer, diff.clone(), 1, &format!("diff {from}/G/{last} {to}/G/{last}")),
        (admin, format!("apply -f {renamed} --prune"), 0, &format!("- {from}/G/{last}")),
        (admin, format!("config delete {}", names.join(" ")), 0, &last),
    ] {
        let started = Instant::now();
        let output = run(&proxy.url, token, &line).await;
        let printed = format!("{}{}", output.stdout, output.stderr);
        assert!(output.code == Some(code) && printed.contains(text), "{line}: {output:#?}");
        assert!(!printed.contains("Hunter"), "{line}: {printed}");
        let mut sent = proxy.take_requests();
        // On a slow machine, the server ends a batch of diffs after two seconds.
        let is_diff = |it: &String| it.contains("/configs/diffs");
        let batches = sent.iter().filter(|it| is_diff(it)).count() as u64;
        assert!(batches <= 1 + started.elapsed().as_secs() / 2, "{line}: {sent:#?}");
        sent.retain(|it| !is_diff(it));
        requests.push(sent);
    }
    requests
}

#[tokio::test]
async fn requests_do_not_grow_with_the_number_of_files() {
    let auth = AuthCluster::start(1).await;
    let viewer = auth.add_user("viewer", "*:*:*", "m").await;
    let few = bulk_requests(&auth, &viewer, 11).await;
    let many = bulk_requests(&auth, &viewer, 110).await;
    for (few, many) in few.iter().zip(&many) {
        assert!(many.len() <= few.len(), "{few:#?} became {many:#?}");
        assert!(many.iter().all(|it| !it.contains("openapi.json")), "{many:#?}");
    }
}

#[tokio::test]
async fn bulk_commands_finish_under_a_rate_limit() {
    let mut auth = AuthCluster::start(1).await;
    auth.cluster.node(0).stop().await;
    auth.cluster.node(0).set_flag("--max-requests-per-user", "2");
    auth.cluster.node(0).start();
    auth.cluster.wait_ready().await;
    let server = url(auth.cluster.client(0));
    let home = tempfile::tempdir().unwrap();
    let first = write_tree(home.path(), "first", "a", 100, 1);
    let second = write_tree(home.path(), "second", "a", 100, 2);
    let exported = home.path().join("exported");
    let mut notes = Vec::new();
    for (line, code, text) in [
        (format!("apply -f {first}"), 0, "first/G/a99.yaml"),
        (format!("config import {second}"), 0, "second/G/a99.yaml"),
        (format!("config export {} -n first", exported.display()), 0, "exported 100"),
        ("config diff --from first --to second".to_owned(), 1, "diff first/G/a99.yaml"),
    ] {
        let output = run(&server, auth.token("nacos"), &line).await;
        assert!(output.code == Some(code) && output.stdout.contains(text), "{line}: {output:#?}");
        notes.push(output.stderr.matches(WAITING).count());
    }
    assert_eq!(notes.iter().max(), Some(&1), "{notes:?}");
    assert_eq!(fs::read_dir(exported.join("first/G")).unwrap().count(), 100);
}

#[tokio::test]
async fn login_quota_and_long_wait_are_not_retried() {
    const LONG_WAIT: &[(&str, &str)] = &[("Quorate-Error", "rate_limited"), ("Retry-After", "61")];
    const QUOTA: &[(&str, &str)] = &[("Quorate-Error", "quota_exceeded"), ("Retry-After", "1")];
    for (line, route, headers) in [
        ("login alice --password-stdin", "/v3/auth/user/login", RATE_LIMITED),
        ("config list", "/quorate/v1/configs?", LONG_WAIT),
        ("config list", "/quorate/v1/configs?", QUOTA),
    ] {
        let proxy = RecordingProxy::start(move |request, _| {
            let status = if request.contains(route) { 429 } else { 404 };
            ProxyAction::Respond { status, headers, body: json!({"error": "slow down"}) }
        })
        .await;
        let error = run(&proxy.url, "", line).await.expect_failure();
        assert!(error.contains("slow down") && !error.contains(WAITING), "{line}: {error}");
        assert_eq!(proxy.take_requests().iter().filter(|it| it.contains(route)).count(), 1);
    }
}

#[tokio::test]
async fn exceeded_limit_is_reported_before_any_content_is_read() {
    let cluster = Cluster::start(1).await;
    let node = cluster.client(0).clone();
    let proxy = RecordingProxy::start(move |request, _| {
        if !request.contains("export=true") {
            return ProxyAction::Forward(node.clone());
        }
        let row = json!({"namespace": "public", "group": "G", "dataId": "a", "md5": "0",
            "bytes": 600 << 20});
        ProxyAction::Respond { status: 200, headers: &[], body: json!({"configs": [row]}) }
    })
    .await;
    let home = tempfile::tempdir().unwrap();
    let names: Vec<_> = (0..1001).map(|number| format!("a{number}")).collect();
    for (line, expected) in [
        (format!("config export {}/a.zip", home.path().display()), "selection has 1 and 600 MiB"),
        (format!("config delete {}", names.join(" ")), "cannot delete 1001 configurations"),
    ] {
        let error = run(&proxy.url, "", &line).await.expect_failure();
        assert!(error.contains(expected), "{error}");
        assert!(!proxy.take_requests().contains(&format!("POST {READ}")));
    }
    let allowed = format!("config delete {}", names[..1000].join(" "));
    assert!(run(&proxy.url, "", &allowed).await.expect_failure().contains("not found"));
}

#[tokio::test]
async fn large_contents_are_read_in_several_responses() {
    let cluster = Cluster::start(1).await;
    let sizes = [("a", 3 << 20), ("b", 5 << 20), ("c", 1), ("d", 1)];
    for (name, bytes) in sizes {
        let key = Key { group: "G".to_owned(), data_id: name.to_owned() };
        cluster.client(0).publish(&key, &name.repeat(bytes)).await.acknowledged();
    }
    let proxy = RecordingProxy::to(cluster.client(0)).await;
    let home = tempfile::tempdir().unwrap();
    run(&proxy.url, "", &format!("config export {}", home.path().display())).await.expect_success();
    for (name, bytes) in sizes {
        let content = fs::read_to_string(home.path().join("public/G").join(name)).unwrap();
        assert!(content == name.repeat(bytes), "{name}");
    }
    let requests = proxy.take_requests();
    assert_eq!(requests.iter().filter(|it| **it == format!("POST {READ}")).count(), 3);
}

#[tokio::test]
async fn batch_read_returns_metadata_and_needs_permission_for_every_config() {
    let auth = AuthCluster::start(1).await;
    let post = async |user: &str, path: &str, body: Value| {
        let headers = [("accessToken", auth.token(user))];
        let node = auth.cluster.client(0);
        let response = node.send_bytes("POST", path, &headers, body.to_string().into()).await;
        let response = response.unwrap();
        (response.status, serde_json::from_slice(&response.body).unwrap_or(Value::Null))
    };
    let name = |namespace: &str, data_id: &str| json!({"namespace": namespace, "group": "g", "dataId": data_id});
    let fields = json!({"content": "b: 1", "type": "yaml", "description": "d", "tags": "t,u",
        "app": "shop", "use": "u", "effect": "e", "schema": "s", "encryptedDataKey": "k"});
    let mut publish = name("dev", "b");
    publish.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    let changes = json!({"changes": [{"publish": publish}]});
    assert_eq!(post("dev", "/quorate/v1/changes", changes).await.0, 200);

    let path = format!("{READ}?consistency=linearizable");
    let (status, body) =
        post("dev", &path, json!({"configs": [name("dev", "missing"), name("dev", "b")]})).await;
    assert_eq!(status, 200, "{body}");
    assert!(body["configs"][0]["dataId"] == "missing" && body["configs"][0]["current"].is_null());
    for (field, value) in fields.as_object().unwrap() {
        assert_eq!(&body["configs"][1]["current"][field], value, "{field}");
    }
    for (configs, expected) in [
        (vec![name("dev", "b"), name("prod", "missing")], 403),
        (vec![name("dev", "a b")], 400),
        (vec![], 400),
        (vec![name("dev", "b"); 1001], 400),
        (vec![name("dev", "b"); 1000], 200),
    ] {
        let count = configs.len();
        assert_eq!(post("dev", READ, json!({"configs": configs})).await.0, expected, "{count}");
    }
}
