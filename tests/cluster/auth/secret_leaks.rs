//! Secrets never appear in peer traffic, logs, responses, backups or data files.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::json;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::fixture::{
    AuthCluster, FORBIDDEN, PASSWORD, SECRET, admin_command, admin_ok, config_path, log_in,
};
use super::route_coverage::{routes, with_query};
use crate::harness::{Cluster, GrpcClient, Options, READY_TIMEOUT, quorate, wait_until};
use crate::raft::cluster_secret::secret_file;

/// Marker strings to search for: a wrong password, a new password and a config's content.
const WRONG_PASSWORD: &str = "Wr0ng!marked";
const NEW_PASSWORD: &str = "N3w!marked";
const CONTENT: &str = "C0ntent-marked";

/// Captured peer traffic, with one buffer per direction of each connection.
type CapturedTraffic = Arc<Mutex<Vec<Vec<u8>>>>;

/// Starts a proxy to `to` that records all traffic.
async fn start_recording_proxy(
    to: SocketAddr,
    captured: CapturedTraffic,
    tasks: &mut JoinSet<()>,
) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tasks.spawn(async move {
        let mut lines = JoinSet::new();
        loop {
            let (from, _) = listener.accept().await.unwrap();
            let captured = Arc::clone(&captured);
            lines.spawn(async move {
                // Drop the connection if the target node has not started yet.
                let Ok(to) = TcpStream::connect(to).await else { return };
                let (from, to) = (from.into_split(), to.into_split());
                tokio::select! {
                    () = relay(from.0, to.1, &captured) => {}
                    () = relay(to.0, from.1, &captured) => {}
                }
            });
        }
    });
    address
}

async fn relay(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    captured: &CapturedTraffic,
) {
    let line = {
        let mut captured = captured.lock();
        captured.push(Vec::new());
        captured.len() - 1
    };
    let mut bytes = vec![0; 16 * 1024];
    while let Ok(length @ 1..) = from.read(&mut bytes).await {
        captured.lock()[line].extend_from_slice(&bytes[..length]);
        if to.write_all(&bytes[..length]).await.is_err() {
            break;
        }
    }
}

/// Starts three nodes with verbose logging that reach each other through recording proxies.
async fn start(captured: &CapturedTraffic, tasks: &mut JoinSet<()>) -> AuthCluster {
    let log = "debug,config-client-request=info,config-trace=info";
    let home = tempfile::tempdir().unwrap();
    let options = AuthCluster::options(&home, Options::small_log().with("--log", log));
    let mut cluster = Cluster::prepare(3, &options).await;
    let mut peers = Vec::new();
    for node in cluster.nodes() {
        peers.push(
            start_recording_proxy(node.peer_address(), Arc::clone(captured), tasks)
                .await
                .to_string(),
        );
    }
    for (at, own) in peers.iter().enumerate() {
        cluster.node(at).set_flag("--peers", &peers.join(","));
        cluster.node(at).set_flag("--advertise", own);
    }
    cluster.start_all();
    cluster.wait_ready().await;
    AuthCluster::from_cluster_with_cli(cluster, home).await
}

/// Returns the first marker that `text` contains.
fn find_marker<'a>(text: &str, markers: &[&'a str]) -> Option<&'a str> {
    markers.iter().copied().find(|mark| text.contains(mark))
}

/// Reads all files under `directory` recursively.
fn read_files(directory: &Path, into: &mut Vec<(String, String)>) {
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            read_files(&path, into);
        } else if let Ok(bytes) = std::fs::read(&path) {
            let text = String::from_utf8_lossy(&bytes).into_owned();
            into.push((path.display().to_string(), text));
        }
    }
}

/// Checks 30, 33, 38 and 45 in tests/cluster/README.md.
// The proxies need another thread, because the nodes would lose their leader while this one searches.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn secrets_never_leak() {
    let (captured, mut tasks) = (CapturedTraffic::default(), JoinSet::new());
    let mut auth_cluster = start(&captured, &mut tasks).await;
    let token = admin_ok(&auth_cluster.cluster, &["token", "add", "dev", "--expires", "1h"]).await;
    // Also search for the cluster secret in hexadecimal, the form that it would have in a header.
    let hex_secret: String = SECRET.bytes().map(|byte| format!("{byte:02x}")).collect();
    let mut secrets =
        vec![SECRET, &hex_secret, WRONG_PASSWORD, NEW_PASSWORD, PASSWORD, token.trim()];
    secrets.extend(["nacos", "dev", "one"].map(|user| auth_cluster.token(user)));
    let mut responses = exercise_all_routes(&auth_cluster, token.trim()).await;
    responses.extend(operator_outputs(&auth_cluster).await);
    let markers = [&secrets[..], &[CONTENT]].concat();
    for (what, text) in &responses {
        assert_eq!(find_marker(text, &markers), None, "{what}: {text}");
    }
    let lines = captured.lock().clone();
    let bytes: usize = lines.iter().map(Vec::len).sum();
    assert!(bytes > 100_000, "only {bytes} bytes captured: peer traffic bypasses the proxies");
    for line in lines {
        assert_eq!(
            find_marker(&String::from_utf8_lossy(&line), &markers),
            None,
            "found in peer traffic"
        );
    }
    let mut is_stored = false;
    for node in auth_cluster.cluster.nodes() {
        let log = node.log();
        assert!(log.contains(" DEBUG "), "debug logging is not enabled");
        for line in log.lines() {
            assert_eq!(find_marker(line, &markers), None, "{line}");
        }
        let mut stored_files = Vec::new();
        read_files(&node.data_dir(), &mut stored_files);
        for (path, text) in &stored_files {
            is_stored |= text.contains(CONTENT);
            let markers = if path.contains("/audit/") { &markers } else { &secrets };
            assert_eq!(find_marker(text, markers), None, "in {path}");
        }
    }
    assert!(is_stored, "the content was not found on disk, so the search cannot detect leaks");
    check_backup_cannot_sign_tokens(&auth_cluster).await;
    check_starting_node_never_returns_403(&mut auth_cluster).await;
}

/// Sends valid and invalid passwords, tokens and content to every route, and returns the responses.
async fn exercise_all_routes(auth_cluster: &AuthCluster, token: &str) -> Vec<(String, String)> {
    let cluster = &auth_cluster.cluster;
    let mut responses = Vec::new();
    for name in ["dev", "nobody"] {
        assert_eq!(log_in(cluster.client(0), name, WRONG_PASSWORD).await, None);
    }
    let user = format!("/nacos/v3/auth/user?username=eve&password={NEW_PASSWORD}");
    responses.push((user.clone(), auth_cluster.request_as("nacos", "POST", &user).await.1));
    let user = format!("/nacos/v1/auth/users?username=eve&newPassword={NEW_PASSWORD}2");
    responses.push((user.clone(), auth_cluster.request_as("nacos", "PUT", &user).await.1));
    let secrets =
        format!("accessToken={token}&username=dev&password={WRONG_PASSWORD}&content={CONTENT}");
    let mut requests: Vec<_> =
        routes().into_iter().map(|(method, path, _)| (method, path)).collect();
    for path in ["/nacos/none", "/nacos/v1/ns/none", "/nacos/v1/cs/configs/none", "/none"] {
        requests.push(("GET".to_owned(), path.to_owned()));
        requests.push(("PATCH".to_owned(), path.to_owned()));
    }
    let client = cluster.client(1);
    for (method, path) in requests {
        if path.contains("login") || path.ends_with("/admin") {
            continue;
        }
        for extra in
            ["", "&dataId=a&group=g&groupName=g&tenant=dev&namespaceId=dev&serviceName=s&%zz"]
        {
            let query = with_query(&path, &format!("{secrets}{extra}"));
            let response = client.call(&method, &query).await.unwrap();
            responses.push((
                format!("{method} {path}?{extra}"),
                String::from_utf8_lossy(&response.body).into_owned(),
            ));
            if method == "POST" {
                let response = client.post_json(&path, &format!("{secrets}{extra}")).await.unwrap();
                responses.push((
                    format!("{method} {path} {extra}"),
                    String::from_utf8_lossy(&response.body).into_owned(),
                ));
            }
        }
    }
    let mut grpc = GrpcClient::set_up(cluster.nodes()[2].grpc()).await.unwrap();
    let key = json!({"dataId": "b", "group": "g", "tenant": "dev", "content": CONTENT});
    let reply = grpc.request_as(token, "ConfigPublishRequest", &key).await.unwrap();
    assert!(reply.is_success(), "{reply:?}");
    responses.push((
        "gRPC".to_owned(),
        grpc.request_as(WRONG_PASSWORD, "ConfigPublishRequest", &key).await.unwrap().text,
    ));
    responses
}

/// Returns the metrics, lists and audit records that operators can see.
async fn operator_outputs(auth_cluster: &AuthCluster) -> Vec<(String, String)> {
    let mut outputs = Vec::new();
    for args in [
        &["audit", "--json"][..],
        &["auth", "denials"],
        &["auth", "status"],
        &["user", "--json", "list"],
        &["role", "--json", "list"],
        &["token", "--json", "list"],
    ] {
        outputs.push((args.join(" "), admin_ok(&auth_cluster.cluster, args).await));
    }
    for client in auth_cluster.cluster.clients() {
        let metrics = client.get_path("/metrics").await.unwrap();
        outputs.push(("metrics".to_owned(), metrics.text().to_owned()));
    }
    outputs
}

/// A stolen backup cannot be used to forge tokens, because it does not contain the signing key.
async fn check_backup_cannot_sign_tokens(auth_cluster: &AuthCluster) {
    let cluster = &auth_cluster.cluster;
    admin_ok(cluster, &["role", "grant", "developer", "cluster/state", "r"]).await;
    for method in ["POST", "GET"] {
        auth_cluster.assert_denied("dev", method, "/quorate/v1/backup", FORBIDDEN).await;
    }
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("backup");
    let out = file.to_str().unwrap();
    admin_command(cluster, &["backup", "--out", out]).await.expect_success();
    let options = Options::default()
        .with("--auth", "enforce")
        .with("--cluster-secret-file", secret_file(&home, "another"));
    let mut thief = cluster.prepare_second(&options);
    let data = thief.nodes()[0].data_dir();
    quorate(&["restore", "--from", out, "--data-dir", data.to_str().unwrap()])
        .await
        .expect_success();
    thief.start_all();
    thief.wait_ready().await;
    let client = thief.client(0);
    let header = [("accessToken", auth_cluster.token("nacos"))];
    let response = client.get_with(&config_path("dev", "a"), &header).await.unwrap();
    assert!(
        response.status == 403 && response.text().contains("Invalid signature"),
        "{response:?}"
    );
    assert!(log_in(client, "nacos", PASSWORD).await.is_some(), "the backup contains the users");
}

/// Checks that a starting node returns 503 instead of 403, which would make clients discard their
/// cached data.
async fn check_starting_node_never_returns_403(auth_cluster: &mut AuthCluster) {
    auth_cluster.cluster.kill_all();
    auth_cluster.cluster.node(0).start();
    let client = auth_cluster.cluster.client(0);
    wait_until("a listener", READY_TIMEOUT, async || {
        client.get_path("/nacos/v1/console/health/liveness").await.ok()
    })
    .await;
    // Even a caller with permission waits, because the node may have missed writes.
    for user in ["", "one", "dev"] {
        let token = auth_cluster.token(user);
        let header = [("accessToken", token)];
        let response = client.get_with(&config_path("dev", "a"), &header).await.unwrap();
        assert_eq!(response.status, 503, "{user}: {response:?}");
        let mut grpc = GrpcClient::connect(auth_cluster.cluster.nodes()[0].grpc()).await.unwrap();
        let key = json!({"dataId": "a", "group": "g", "tenant": "dev"});
        let reply = grpc.request_as(token, "ConfigQueryRequest", &key).await.unwrap();
        assert_eq!(reply.error_code(), 300, "{user}: {reply:?}");
    }
    for (name, password, status) in
        [("dev", PASSWORD, 200), ("dev", WRONG_PASSWORD, 503), ("ghost", "x", 503)]
    {
        let path = format!("/nacos/v1/auth/users/login?username={name}&password={password}");
        let response = client.call("POST", &path).await.unwrap();
        assert_eq!(response.status, status, "{name}: {response:?}");
    }
}
