//! Searches, plans and histories when a proxy or a busy node responds.

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::Full;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::harness::{CommandOutput, quorate};

/// A response, with the value of its `Quorate-Error` header.
struct ScriptedResponse {
    status: u16,
    code: Option<&'static str>,
    body: Value,
}

fn ok(body: Value) -> ScriptedResponse {
    ScriptedResponse { status: 200, code: None, body }
}

/// Returns the error page that both Quorate and a Spring gateway send.
fn error_page(status: u16) -> ScriptedResponse {
    let message = "Request method 'POST' is not supported";
    let body = json!({"status": status, "message": message, "path": "/quorate/v1/search"});
    ScriptedResponse { status, code: None, body }
}

/// Runs a command against a current server that passes `METHOD URL` to `respond`. Returns all such
/// lines, except that of the release check.
async fn run(
    command: &str,
    respond: impl Fn(&str) -> ScriptedResponse + Copy + Send + 'static,
) -> (CommandOutput, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let command = format!("{command} --server http://{}", listener.local_addr().unwrap());
    let requests = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&requests);
    let service = service_fn(move |request: Request<hyper::body::Incoming>| {
        let line = format!("{} {}", request.method(), request.uri());
        let is_release_check = line.starts_with("OPTIONS");
        let ScriptedResponse { status, code, body } = respond(&line);
        seen.lock().extend((!is_release_check).then_some(line));
        let mut response = Response::builder().status(status).header("Allow", "POST, OPTIONS");
        if let Some(code) = code {
            response = response.header("Quorate-Error", code);
        }
        ready(Ok::<_, Infallible>(response.body(Full::new(Bytes::from(body.to_string()))).unwrap()))
    });
    let mut server = JoinSet::new();
    server.spawn(async move {
        let mut connections = JoinSet::new();
        while let Ok((stream, _)) = listener.accept().await {
            let io = TokioIo::new(stream);
            connections.spawn(http1::Builder::new().serve_connection(io, service.clone()));
        }
    });
    let output = quorate(&Vec::from_iter(command.split(' '))).await;
    (output, requests.lock().join("\n"))
}

#[tokio::test]
async fn search_text_is_never_in_a_url() {
    for status in [404, 405] {
        let respond = move |line: &str| {
            if line.starts_with("POST") { error_page(status) } else { ok(json!({})) }
        };
        let (output, requests) = run("config search Hunter2", respond).await;
        assert!(!requests.contains("Hunter2"), "{status}: {requests}");
        assert!(output.expect_failure().contains("a proxy must allow POST /quorate/v1/search"));
    }
}

#[tokio::test]
async fn diff_is_not_unmasked_by_a_proxy_that_blocks_the_masking_rules() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("a.properties");
    std::fs::write(&file, "password=new\n").unwrap();
    let respond = |line: &str| {
        if line.contains("/quorate/v1/") {
            return error_page(404);
        }
        ok(json!({"code": 0, "data": {"content": "password=Hunter2\n", "type": "properties"}}))
    };
    for flags in ["", " --reveal"] {
        let command = format!("config diff a.properties -f {}{flags}", file.display());
        let (output, requests) = run(&command, respond).await;
        assert!(requests.contains("/quorate/v1/configs/"), "{requests}");
        assert!(output.code == Some(2) && !output.stdout.contains("Hunter2"), "{output:#?}");
    }
}

#[tokio::test]
async fn plan_without_its_last_page_is_not_published() {
    let respond = |line: &str| {
        if line.contains("after=") {
            return ScriptedResponse { status: 503, code: Some("overloaded"), body: json!("busy") };
        }
        let config = json!({"group": "G", "dataId": "a.yaml", "content": "a: new"});
        ok(json!({"configs": [config], "next": "public~G~a.yaml~gray~beta"}))
    };
    let (output, requests) = run("config replace old new --yes", respond).await;
    assert!(!output.success && output.stderr.contains("busy"), "{output:#?}");
    let mut writes = requests.lines().filter(|it| it.starts_with("POST"));
    assert!(writes.all(|it| it.contains("/configs/replacement?")), "{requests}");
}

#[tokio::test]
async fn history_of_a_busy_node_lists_changes_and_warns() {
    for (is_busy, flags) in [(true, ""), (true, " --key port"), (false, "")] {
        let respond = move |_: &str| {
            let record = json!({"revision": 4711, "touched": {"unknown": "unavailable"}});
            ok(json!({"records": [record], "oldest": {"isCreation": true}, "isBusy": is_busy}))
        };
        let (output, _) = run(&format!("config history a.yaml{flags}"), respond).await;
        assert!(output.success && output.stdout.contains("4711"), "{output:#?}");
        let is_warned = output.stderr.contains("too busy to compare the keys of 1 change");
        assert_eq!(is_warned, is_busy, "{output:#?}");
    }
}
