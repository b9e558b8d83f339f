//! Secrets never appear in peer traffic, logs, responses, backups or data files.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::json;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::harness::{Cluster, GrpcClient, Options, READY, quorate, wait_until};
use crate::rights::{FORBIDDEN, Guarded, PASSWORD, SECRET, config, log_in, operate, run};
use crate::routes::{routes, with_query};
use crate::secret::secret_file;

/// Marker strings to search for: a wrong password, a new password and a config's content.
const WRONG: &str = "Wr0ng!marked";
const NEW: &str = "N3w!marked";
const CONTENT: &str = "C0ntent-marked";

/// Captured peer traffic, with one buffer per direction of each connection.
type Heard = Arc<Mutex<Vec<Vec<u8>>>>;

/// Starts a proxy to `to` that records all traffic.
async fn overhear(to: SocketAddr, heard: Heard, tasks: &mut JoinSet<()>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tasks.spawn(async move {
        let mut lines = JoinSet::new();
        loop {
            let (from, _) = listener.accept().await.unwrap();
            let heard = Arc::clone(&heard);
            lines.spawn(async move {
                // The node may not have started yet.
                let Ok(to) = TcpStream::connect(to).await else { return };
                let (from, to) = (from.into_split(), to.into_split());
                tokio::select! {
                    () = hand_on(from.0, to.1, &heard) => {}
                    () = hand_on(to.0, from.1, &heard) => {}
                }
            });
        }
    });
    address
}

async fn hand_on(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin, heard: &Heard) {
    let line = {
        let mut heard = heard.lock();
        heard.push(Vec::new());
        heard.len() - 1
    };
    let mut bytes = vec![0; 16 * 1024];
    while let Ok(length @ 1..) = from.read(&mut bytes).await {
        heard.lock()[line].extend_from_slice(&bytes[..length]);
        if to.write_all(&bytes[..length]).await.is_err() {
            break;
        }
    }
}

/// Starts three nodes with verbose logging that reach each other through recording proxies.
async fn start(heard: &Heard, tasks: &mut JoinSet<()>) -> Guarded {
    let log = "debug,config-client-request=info,config-trace=info";
    let home = tempfile::tempdir().unwrap();
    let options = Guarded::options(&home, Options::small_log().with("--log", log));
    let mut cluster = Cluster::prepare(3, &options).await;
    let mut peers = Vec::new();
    for node in cluster.nodes() {
        peers.push(overhear(node.peer_address(), Arc::clone(heard), tasks).await.to_string());
    }
    for (at, own) in peers.iter().enumerate() {
        cluster.node(at).set_flag("--peers", &peers.join(","));
        cluster.node(at).set_flag("--advertise", own);
    }
    cluster.start_all();
    cluster.ready().await;
    Guarded::of(cluster, home).await
}

/// Returns the first marker that `text` contains.
fn found<'a>(text: &str, marks: &[&'a str]) -> Option<&'a str> {
    marks.iter().copied().find(|mark| text.contains(mark))
}

/// Reads all files under `directory` recursively.
fn files(directory: &Path, into: &mut Vec<(String, String)>) {
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files(&path, into);
        } else if let Ok(bytes) = std::fs::read(&path) {
            let text = String::from_utf8_lossy(&bytes).into_owned();
            into.push((path.display().to_string(), text));
        }
    }
}

/// Checks 30, 33 and 38, and 45 for reads.
#[tokio::test]
async fn what_is_secret_is_found_nowhere() {
    let (heard, mut tasks) = (Heard::default(), JoinSet::new());
    let mut guarded = start(&heard, &mut tasks).await;
    let token = run(&guarded.cluster, &["token", "add", "dev", "--expires", "1h"]).await;
    // Earlier releases sent the secret in hexadecimal.
    let in_digits: String = SECRET.bytes().map(|byte| format!("{byte:02x}")).collect();
    let mut secrets = vec![SECRET, &in_digits, WRONG, NEW, PASSWORD, token.trim()];
    secrets.extend(["nacos", "dev", "one"].map(|user| guarded.token(user)));
    let mut answers = use_all(&guarded, token.trim()).await;
    answers.extend(told_to_operators(&guarded).await);
    let marks = [&secrets[..], &[CONTENT]].concat();
    for (what, text) in &answers {
        assert_eq!(found(text, &marks), None, "{what}: {text}");
    }
    let lines = heard.lock().clone();
    let bytes: usize = lines.iter().map(Vec::len).sum();
    assert!(bytes > 100_000, "only {bytes} bytes captured: peer traffic bypasses the proxies");
    for line in lines {
        assert_eq!(found(&String::from_utf8_lossy(&line), &marks), None, "found in peer traffic");
    }
    let mut is_stored = false;
    for node in guarded.cluster.nodes() {
        let log = node.log();
        assert!(log.contains(" DEBUG "), "debug logging is not enabled");
        for line in log.lines() {
            assert_eq!(found(line, &marks), None, "{line}");
        }
        let mut kept = Vec::new();
        files(&node.data(), &mut kept);
        for (path, text) in &kept {
            is_stored |= text.contains(CONTENT);
            let marks = if path.contains("/audit/") { &marks } else { &secrets };
            assert_eq!(found(text, marks), None, "in {path}");
        }
    }
    assert!(is_stored, "the content was not found on disk, so the search cannot detect leaks");
    backups_are_no_keys(&guarded).await;
    a_node_that_starts_refuses_nobody(&mut guarded).await;
}

/// Sends valid and invalid passwords, tokens and content to every route, and returns the responses.
async fn use_all(guarded: &Guarded, token: &str) -> Vec<(String, String)> {
    let cluster = &guarded.cluster;
    let mut answers = Vec::new();
    for name in ["dev", "nobody"] {
        assert_eq!(log_in(cluster.client(0), name, WRONG).await, None);
    }
    let user = format!("/nacos/v3/auth/user?username=eve&password={NEW}");
    answers.push((user.clone(), guarded.ask("nacos", "POST", &user).await.1));
    let user = format!("/nacos/v1/auth/users?username=eve&newPassword={NEW}2");
    answers.push((user.clone(), guarded.ask("nacos", "PUT", &user).await.1));
    let secrets = format!("accessToken={token}&username=dev&password={WRONG}&content={CONTENT}");
    let mut asked: Vec<_> = routes().into_iter().map(|(method, path, _)| (method, path)).collect();
    for path in ["/nacos/none", "/nacos/v1/ns/none", "/nacos/v1/cs/configs/none", "/none"] {
        asked.push(("GET".to_owned(), path.to_owned()));
        asked.push(("PATCH".to_owned(), path.to_owned()));
    }
    let client = cluster.client(1);
    for (method, path) in asked {
        if path.contains("login") || path.ends_with("/admin") {
            continue;
        }
        for more in
            ["", "&dataId=a&group=g&groupName=g&tenant=dev&namespaceId=dev&serviceName=s&%zz"]
        {
            let query = with_query(&path, &format!("{secrets}{more}"));
            let answer = client.call(&method, &query).await.unwrap();
            answers.push((
                format!("{method} {path}?{more}"),
                String::from_utf8_lossy(&answer.body).into_owned(),
            ));
            if method == "POST" {
                let answer = client.post_json(&path, &format!("{secrets}{more}")).await.unwrap();
                answers.push((
                    format!("{method} {path} {more}"),
                    String::from_utf8_lossy(&answer.body).into_owned(),
                ));
            }
        }
    }
    let mut grpc = GrpcClient::set_up(cluster.nodes()[2].grpc()).await.unwrap();
    let key = json!({"dataId": "b", "group": "g", "tenant": "dev", "content": CONTENT});
    let told = grpc.ask_as(token, "ConfigPublishRequest", &key).await.unwrap();
    assert!(told.is_success(), "{told:?}");
    answers.push((
        "gRPC".to_owned(),
        grpc.ask_as(WRONG, "ConfigPublishRequest", &key).await.unwrap().text,
    ));
    answers
}

/// Returns the metrics, lists and audit records that operators can see.
async fn told_to_operators(guarded: &Guarded) -> Vec<(String, String)> {
    let mut told = Vec::new();
    for words in [
        &["audit", "--json"][..],
        &["auth", "refusals"],
        &["auth", "status"],
        &["user", "--json", "list"],
        &["role", "--json", "list"],
        &["token", "--json", "list"],
    ] {
        told.push((words.join(" "), run(&guarded.cluster, words).await));
    }
    for client in guarded.cluster.clients() {
        let figures = client.get_path("/metrics").await.unwrap();
        told.push(("metrics".to_owned(), figures.text().to_owned()));
    }
    told
}

/// A stolen backup cannot be used to forge tokens, because it does not contain the signing key.
async fn backups_are_no_keys(guarded: &Guarded) {
    let cluster = &guarded.cluster;
    run(cluster, &["role", "grant", "developer", "cluster/state", "r"]).await;
    for method in ["POST", "GET"] {
        guarded.is_refused("dev", method, "/quorate/v1/backup", FORBIDDEN).await;
    }
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("backup");
    let out = file.to_str().unwrap();
    operate(cluster, &["backup", "--out", out]).await.done();
    let options = Options::default()
        .with("--auth", "enforce")
        .with("--cluster-secret-file", secret_file(&home, "another"));
    let mut thief = cluster.beside(&options);
    let data = thief.nodes()[0].data();
    quorate(&["restore", "--from", out, "--data-dir", data.to_str().unwrap()]).await.done();
    thief.start_all();
    thief.ready().await;
    let client = thief.client(0);
    let header = [("accessToken", guarded.token("nacos"))];
    let answer = client.get_with(&config("dev", "a"), &header).await.unwrap();
    assert!(answer.status == 403 && answer.text().contains("Invalid signature"), "{answer:?}");
    assert!(log_in(client, "nacos", PASSWORD).await.is_some(), "the backup contains the users");
}

/// A 403 response would make clients discard their cached data.
async fn a_node_that_starts_refuses_nobody(guarded: &mut Guarded) {
    guarded.cluster.kill_all();
    guarded.cluster.node(0).start();
    let client = guarded.cluster.client(0);
    wait_until("a listener", READY, async || {
        client.get_path("/nacos/v1/console/health/liveness").await.ok()
    })
    .await;
    // An authenticated caller with permission can still read.
    for (user, status) in [("", 503), ("one", 503), ("dev", 200)] {
        let token = guarded.token(user);
        let header = [("accessToken", token)];
        let answer = client.get_with(&config("dev", "a"), &header).await.unwrap();
        assert_eq!(answer.status, status, "{user}: {answer:?}");
        let mut grpc = GrpcClient::connect(guarded.cluster.nodes()[0].grpc()).await.unwrap();
        let key = json!({"dataId": "a", "group": "g", "tenant": "dev"});
        let told = grpc.ask_as(token, "ConfigQueryRequest", &key).await.unwrap();
        assert_eq!(told.error_code(), 300, "{user}: {told:?}");
    }
    for (name, password, status) in
        [("dev", PASSWORD, 200), ("dev", WRONG, 503), ("ghost", "x", 503)]
    {
        let path = format!("/nacos/v1/auth/users/login?username={name}&password={password}");
        let answer = client.call("POST", &path).await.unwrap();
        assert_eq!(answer.status, status, "{name}: {answer:?}");
    }
}
