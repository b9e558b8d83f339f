//! The CLI rejects a server that is too old for a command, and no other server.
//!
//! A proxy in front of a current node plays the old server. `tests/upgrade` has the real 0.8.0.

use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;

use super::migrate_fixture::start_mock_server;
use crate::auth::fixture::AuthCluster;
use crate::harness::{Client, Cluster, CommandOutput, Key, quorate_with};

const MARKER: &str = "/quorate/v1/access/preview";
const CURRENT_MARKER: &str = "/quorate/v1/configs/read";
const SETTINGS: &str = "/quorate/v1/services/settings";
const DOCUMENT: &str = "/quorate/v1/openapi.json";
const UNSUPPORTED: &str = "needs 0.8.0 or later. Upgrade the cluster to 0.8.0 node by node first";

/// The behavior of a [`ScriptedNode`].
#[derive(Clone, Copy, Default)]
struct NodeScript {
    /// The routes that neither the node nor its OpenAPI document has.
    lacks: &'static [&'static str],
    /// The status with which a proxy responds to each of these routes.
    blocks: &'static [(&'static str, u16)],
    /// `None` for a user who may not read the members.
    release: Option<&'static str>,
}

const OLD: NodeScript =
    NodeScript { lacks: &[MARKER, CURRENT_MARKER, SETTINGS], blocks: &[], release: Some("0.7.0") };

/// A proxy that forwards requests without their headers and bodies, and responses without their headers.
struct ScriptedNode {
    url: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl ScriptedNode {
    async fn start(node: &Client, script: NodeScript) -> Self {
        let requests = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&requests);
        let node = node.clone();
        let url = start_mock_server(move |method, path| {
            let route = path.split('?').next().unwrap().to_owned();
            seen.lock().push(format!("{method} {route}"));
            let node = node.clone();
            async move {
                if let Some((_, status)) = script.blocks.iter().find(|it| it.0 == route) {
                    return (*status, r#"{"message":"blocked by the proxy"}"#.into());
                }
                if script.lacks.contains(&route.as_str()) {
                    return (404, r#"{"message":"No static resource"}"#.into());
                }
                let response = node.call(&method, &path).await.unwrap();
                let mut body: Value = serde_json::from_str(response.text()).unwrap_or_default();
                match (route.as_str(), script.release) {
                    (DOCUMENT, _) => {
                        let paths = body["paths"].as_object_mut().unwrap();
                        paths.retain(|route, _| !script.lacks.contains(&route.as_str()));
                    }
                    ("/quorate/v1/cluster", Some(release)) => body["release"] = json!(release),
                    ("/quorate/v1/cluster", None) => return (403, "{}".into()),
                    _ => {}
                }
                (response.status, body.to_string().into())
            }
        })
        .await;
        Self { url, requests }
    }

    /// Returns the requests since the last call.
    fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut self.requests.lock())
    }
}

async fn run(servers: &str, line: &str) -> CommandOutput {
    let words: Vec<_> = line.split(' ').collect();
    quorate_with(&words, &[("QUORATE_SERVER", servers)], "a: 2").await
}

async fn cluster_with_config() -> Cluster {
    let cluster = Cluster::start(1).await;
    cluster.client(0).publish(&Key::new("a"), "a: 1").await.acknowledged();
    cluster
}

#[tokio::test]
async fn unsupported_server_receives_no_request_of_the_command() {
    let cluster = cluster_with_config().await;
    let source = format!("http://{}", cluster.client(0).address());
    let migrate = format!("migrate copy --from {source}");
    for (release, named) in [(Some("0.7.0"), "release 0.7.0"), (None, "an earlier release")] {
        let old = ScriptedNode::start(cluster.client(0), NodeScript { release, ..OLD }).await;
        for line in [
            "config publish G/a",
            "config delete G/a --dry-run",
            "config get G/a",
            "config search a",
            "service create s",
            "user list",
            "doctor",
            "watch",
            &migrate,
        ] {
            let error = run(&old.url, line).await.expect_failure();
            assert!(error.contains(&format!("the server runs {named}, but this CLI (")), "{error}");
            assert!(error.contains(UNSUPPORTED) && error.lines().count() == 1, "{line}: {error}");
            assert!(!error.contains("cannot reach"), "{line}: {error}");
            let expected = [
                format!("OPTIONS {CURRENT_MARKER}"),
                format!("GET {DOCUMENT}"),
                "GET /quorate/v1/cluster".to_owned(),
            ];
            assert_eq!(old.take_requests(), expected, "{line}");
        }
    }
}

#[tokio::test]
async fn unsupported_server_is_rejected_after_failover() {
    let cluster = cluster_with_config().await;
    let old = ScriptedNode::start(cluster.client(0), OLD).await;
    // The first node passes the check, and then fails.
    let blocks = &[("/quorate/v1/configs", 503)];
    let failing = NodeScript { blocks, ..NodeScript::default() };
    let failing = ScriptedNode::start(cluster.client(0), failing).await;
    let error = run(&format!("{},{}", failing.url, old.url), "config list").await.expect_failure();
    let address = old.url.trim_start_matches("http://");
    assert!(error.contains(&format!("{address}: the server runs release 0.7.0")), "{error}");
    let list = "GET /quorate/v1/configs".to_owned();
    assert!(failing.take_requests().contains(&list) && !old.take_requests().contains(&list));
}

#[tokio::test]
async fn unsupported_server_can_be_inspected_for_its_upgrade() {
    let cluster = Cluster::start(1).await;
    let old = ScriptedNode::start(cluster.client(0), OLD).await;
    let version = run(&old.url, &format!("version --server {}", old.url)).await.expect_success();
    assert!(version.contains("server 0.7.0"), "{version}");
    for line in ["cluster status", "backup ls"] {
        run(&old.url, line).await.expect_success();
    }
}

#[tokio::test]
async fn supported_server_is_rejected_only_for_a_route_that_it_lacks() {
    let cluster = Cluster::start(1).await;
    let direct = format!("http://{}", cluster.client(0).address());
    let script =
        NodeScript { lacks: &[CURRENT_MARKER, SETTINGS], blocks: &[], release: Some("0.8.0") };
    let node = ScriptedNode::start(cluster.client(0), script).await;
    run(&direct, "service create s").await.expect_success();
    run(&node.url, "service list").await.expect_success();

    let update = "service update s --protect-threshold 0.5";
    let error = run(&node.url, update).await.expect_failure();
    let expected = format!(
        "the server (0.8.0) is too old for this command, because it lacks POST {SETTINGS}. Upgrade"
    );
    assert!(error.contains(&expected), "{error}");
    assert!(node.take_requests().iter().all(|it| !it.contains(SETTINGS)));
    run(&format!("{},{direct}", node.url), update).await.expect_success();
    assert!(node.take_requests().iter().all(|it| !it.contains(SETTINGS)));
    for line in ["config get missing", "service update missing --protect-threshold 0.5"] {
        let error = run(&direct, line).await.expect_failure();
        assert!(error.contains("not found") && !error.contains("Upgrade"), "{error}");
    }
}

#[tokio::test]
async fn proxy_that_blocks_a_route_is_no_old_server_and_no_missing_resource() {
    let cluster = cluster_with_config().await;
    let direct = format!("http://{}", cluster.client(0).address());
    run(&direct, "service create s").await.expect_success();
    let blocks = &[
        (CURRENT_MARKER, 404),
        (DOCUMENT, 404),
        (SETTINGS, 404),
        ("/quorate/v1/gray/release", 404),
        ("/quorate/v1/services/instances", 404),
    ];
    for blocks in [&blocks[..], &blocks[2..]] {
        let script = NodeScript { blocks, ..NodeScript::default() };
        let proxy = ScriptedNode::start(cluster.client(0), script).await;
        assert_eq!(run(&proxy.url, "config get G/a").await.expect_success(), "a: 1");
        for line in [
            "service update s --protect-threshold 0.5",
            "service get s",
            "config gray get G/a --tag blue",
        ] {
            let error = run(&proxy.url, line).await.expect_failure();
            assert_eq!(error, "quorate: blocked by the proxy (404)\n", "{line}");
        }
    }
}

#[tokio::test]
async fn node_that_cannot_be_checked_is_skipped() {
    let cluster = cluster_with_config().await;
    let script = NodeScript { blocks: &[(DOCUMENT, 503)], ..OLD };
    let busy = ScriptedNode::start(cluster.client(0), script).await;
    let error = run(&busy.url, "service create s").await.expect_failure();
    assert!(error.contains("(503)") && !error.contains("outcome is unknown"), "{error}");
    let servers = format!("{},http://{}", busy.url, cluster.client(0).address());
    run(&servers, "service create s").await.expect_success();
    assert!(
        busy.take_requests()
            .iter()
            .all(|it| it.ends_with(CURRENT_MARKER) || it.ends_with(DOCUMENT))
    );
}

#[tokio::test]
async fn skipped_node_does_not_hide_an_unknown_outcome() {
    let cluster = Cluster::start(1).await;
    let script = NodeScript { blocks: &[(DOCUMENT, 503)], ..OLD };
    let busy = ScriptedNode::start(cluster.client(0), script).await;
    let old = ScriptedNode::start(cluster.client(0), OLD).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let servers = format!("{},{},http://{}", busy.url, old.url, listener.local_addr().unwrap());
    // The last node passes the check, and closes the connection of the write.
    let serve = async {
        let mut stream = BufReader::new(listener.accept().await.unwrap().0);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert!(stream.read_line(&mut head).await.unwrap() > 0, "{head}");
        }
        let confirmation = "HTTP/1.1 200 OK\r\nallow: POST, OPTIONS\r\nconnection: close\r\n\r\n";
        stream.write_all(confirmation.as_bytes()).await.unwrap();
        drop(stream);
        let mut stream = BufReader::new(listener.accept().await.unwrap().0);
        stream.read_line(&mut head).await.unwrap();
    };
    let (output, ()) = tokio::join!(run(&servers, "service create s"), serve);
    let error = output.expect_failure();
    assert!(error.contains("the outcome is unknown"), "{error}");
}

/// The CLI downloads the OpenAPI document unless it receives exactly this response.
#[tokio::test]
async fn current_node_confirms_its_release_without_credentials() {
    let guarded = AuthCluster::start(1).await;
    let response = guarded.cluster.client(0).call("OPTIONS", CURRENT_MARKER).await.unwrap();
    assert_eq!((response.status, response.header("allow")), (200, Some("POST, OPTIONS")));
}
