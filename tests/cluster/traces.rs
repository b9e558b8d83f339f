//! What is secret leaves no traces: on the lines between nodes, in logs and answers, in backups and on disk.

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

/// Passwords that somebody tries, sets, and has.
const WRONG: &str = "Wr0ng!marked";
const NEW: &str = "N3w!marked";
const CONTENT: &str = "C0ntent-marked";

/// What went over the lines between nodes, each way of each connection by itself.
type Heard = Arc<Mutex<Vec<Vec<u8>>>>;

/// Stands before a node, and keeps what goes through.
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

/// Three nodes that say all they can in their logs, and reach each other through somebody who listens.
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

/// The first of these that a text has.
fn found<'a>(text: &str, marks: &[&'a str]) -> Option<&'a str> {
    marks.iter().copied().find(|mark| text.contains(mark))
}

/// All files below a directory.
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

/// Checks 30, 33 and 38; and 45 for reads.
#[tokio::test]
async fn what_is_secret_is_found_nowhere() {
    let (heard, mut tasks) = (Heard::default(), JoinSet::new());
    let mut guarded = start(&heard, &mut tasks).await;
    let token = run(&guarded.cluster, &["token", "add", "dev", "--expires", "1h"]).await;
    // As nodes of earlier releases sent it.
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
    assert!(bytes > 100_000, "only {bytes} bytes: do they talk there?");
    for line in lines {
        assert_eq!(found(&String::from_utf8_lossy(&line), &marks), None, "went over a line");
    }
    let mut is_stored = false;
    for node in guarded.cluster.nodes() {
        let log = node.log();
        assert!(log.contains(" DEBUG "), "it does not say all");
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
    assert!(is_stored, "the content is nowhere: are files read as they are written?");
    backups_are_no_keys(&guarded).await;
    a_node_that_starts_refuses_nobody(&mut guarded).await;
}

/// Sends passwords, tokens and contents wherever they can stand, right and wrong. What was answered.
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

/// Figures, lists and logs that operators look at.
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

/// Who steals one can make no tokens: what signs them is not in it.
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
    assert!(log_in(client, "nacos", PASSWORD).await.is_some(), "its users are there");
}

/// 403 would have clients give up what they have.
async fn a_node_that_starts_refuses_nobody(guarded: &mut Guarded) {
    guarded.cluster.kill_all();
    guarded.cluster.node(0).start();
    let client = guarded.cluster.client(0);
    wait_until("a listener", READY, async || {
        client.get_path("/nacos/v1/console/health/liveness").await.ok()
    })
    .await;
    // Who is known, and may, reads on.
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
