//! Concurrent releases of MCP servers, and releases while the leader is killed.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use futures_util::future::join_all;
use serde_json::{Value, json};

use super::fixture::{
    McpAdmin, McpConnection, RELEASE, column, direct, release_body, start_cluster, version_key,
};
use crate::harness::{Cluster, GrpcMessage, Options, READY_TIMEOUT, wait_until};

const MAX_ATTEMPTS: usize = 6;

/// Sends the releases at the same time, spread over the nodes. The writes of one name commit in
/// turn, so on a slow machine some wait past their deadline. Those are sent again, as their error
/// advises.
async fn release_concurrently(cluster: &Cluster, bodies: Vec<Value>) -> Vec<GrpcMessage> {
    let connections = join_all((0..bodies.len()).map(|at| McpConnection::open(cluster, at % 3)));
    let release = |(mut connection, body): (McpConnection, Value)| async move {
        for _ in 1..MAX_ATTEMPTS {
            let response = connection.request(RELEASE, &body).await;
            if !response.text.contains("nothing was written, try again") {
                return response;
            }
        }
        connection.request(RELEASE, &body).await
    };
    join_all(connections.await.into_iter().zip(bodies).map(release)).await
}

fn versions(detail: &Value) -> BTreeSet<String> {
    serde_json::from_value(column(&detail["allVersions"], "version")).unwrap()
}

#[tokio::test]
async fn concurrent_releases_have_one_winner_and_lose_no_version() {
    let cluster = start_cluster().await;
    let admin = McpAdmin::new(&cluster, 0);
    for name in ["a", "b", "c"] {
        let contender = |port: u16| {
            let mut body = release_body(name, "1", "mcp-sse", false);
            body["serverSpecification"]["description"] = port.to_string().into();
            body["endpointSpecification"] = direct(port);
            body
        };
        let responses = release_concurrently(&cluster, (7000..7009).map(contender).collect()).await;
        let winner = 7000 + responses.iter().position(GrpcMessage::is_success).unwrap();
        assert_eq!(
            responses.iter().filter(|it| it.error_code() == 409).count(),
            8,
            "{responses:?}"
        );
        assert_eq!(admin.get(&format!("?mcpName={name}")).await["description"], winner.to_string());
        assert_eq!(admin.ports(name, "1").await, json!([winner]), "a loser leaves no endpoint");
    }

    let expected: BTreeSet<_> = (0..30).map(|version| version.to_string()).collect();
    let bodies = expected.iter().map(|version| release_body("many", version, "stdio", true));
    let responses = release_concurrently(&cluster, bodies.collect()).await;
    assert!(responses.iter().all(GrpcMessage::is_success), "{responses:?}");
    let detail = admin.get("?mcpName=many").await;
    assert!(responses.iter().all(|response| response.body["mcpId"] == detail["id"]));
    assert_eq!(versions(&detail), expected);
    let page = admin.get("/list?pageNo=1").await;
    assert_eq!((&page["totalCount"], page.get("ignored")), (&json!(4), None));
}

/// The results of the releases of all writers.
#[derive(Default)]
struct ReleaseLog {
    acknowledged: RefCell<BTreeSet<String>>,
    /// The releases whose error does not leave the outcome open.
    failed: RefCell<BTreeSet<String>>,
    next_version: Cell<usize>,
    is_stopped: Cell<bool>,
}

impl ReleaseLog {
    /// Releases versions until it is stopped or its node is killed.
    async fn write(&self, mut connection: McpConnection) {
        while !self.is_stopped.get() {
            let version = self.next_version.replace(self.next_version.get() + 1).to_string();
            let mut body = release_body("weather", &version, "mcp-sse", true);
            body["endpointSpecification"] = direct(7001);
            let Ok(response) = connection.0.request(RELEASE, &body).await else { return };
            assert_ne!(response.error_code(), 409, "a retry met its own write: {response:?}");
            let is_open = ["outcome unknown", "failed to notify majority"]
                .iter()
                .any(|phrase| response.text.contains(phrase));
            if response.is_success() {
                self.acknowledged.borrow_mut().insert(version);
            } else if !is_open {
                self.failed.borrow_mut().insert(version);
            }
        }
    }

    async fn progress(&self, releases: usize) {
        let count = || self.acknowledged.borrow().len();
        let target = count() + releases;
        wait_until("more releases", READY_TIMEOUT, || async { (count() >= target).then_some(()) })
            .await;
    }
}

#[tokio::test]
async fn leader_kill_never_leaves_partial_version() {
    let mut cluster = Cluster::start_with(3, &Options::default().long_write_deadline()).await;
    cluster.wait_for_feature_level().await;
    let log = ReleaseLog::default();
    for _ in 0..2 {
        let leader = cluster.leader().await;
        let connections = join_all((0..6).map(|at| McpConnection::open(&cluster, at % 3))).await;
        log.is_stopped.set(false);
        let writers = join_all(connections.into_iter().map(|connection| log.write(connection)));
        let fault = async {
            log.progress(8).await;
            cluster.node(leader).kill();
            log.progress(8).await;
            log.is_stopped.set(true);
        };
        tokio::join!(writers, fault);
        cluster.node(leader).start();
        cluster.wait_ready().await;
    }
    cluster.wait_converged().await;
    let detail = McpAdmin::new(&cluster, 0).get("?mcpName=weather").await;
    let (listed, id) = (versions(&detail), detail["id"].as_str().unwrap());
    assert!(log.acknowledged.borrow().is_subset(&listed), "{listed:?}");
    assert!(log.failed.borrow().is_disjoint(&listed), "{:?}", log.failed);
    let mut reader = McpConnection::open(&cluster, 1).await;
    for version in (0..log.next_version.get()).map(|version| version.to_string()) {
        if listed.contains(&version) {
            let detail = reader.query("weather", &version).await.unwrap();
            assert_eq!(detail["toolSpec"]["tools"][0]["name"], format!("tool-{version}"));
            assert_eq!(column(&detail["backendEndpoints"], "port"), json!([7001]));
        } else {
            assert_eq!(
                reader.0.query(&version_key("mcp-tools", id, &version)).await.unwrap(),
                None
            );
        }
    }
}
