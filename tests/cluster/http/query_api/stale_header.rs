//! The `Quorate-Stale` header of every read in the route table, on a node without a quorum.

use futures_util::future::join_all;
use serde_json::{Value, json};

use crate::auth::route_coverage::routes;
use crate::harness::{Client, Cluster, Key, READY_TIMEOUT, wait_until};

const PREFIX: &str = "/quorate/v1";

/// The reads that fail with 503 without a quorum. Their error has the header too.
const NEED_QUORUM: [&str; 4] = ["/configs/rollouts", "/restore/plan", "/rollouts/{id}", "/watch"];

/// The parameters that reads require. A resource that does not exist is enough, because its absence
/// may be stale too.
const QUERY: &str = "group=G&dataId=a&service=orders&name=orders&text=a&address=127.0.0.1&user=dev\
    &offset=0&length=1&client=a";

/// A read of `/quorate/v1`.
struct NativeRead {
    method: String,
    /// The path pattern, without [`PREFIX`].
    path: String,
}

/// Returns every `GET` route, and every `POST` route that is not a login and needs no permission to
/// change anything. A unit test keeps the list that [`routes`] parses equal to the route table.
fn native_reads() -> Vec<NativeRead> {
    let mut reads = Vec::new();
    for (method, target, access) in routes() {
        let path = target.split('?').next().unwrap();
        let Some(path) = path.strip_prefix(PREFIX) else { continue };
        let is_read_access = ["known", "rows", "masked-rows", "masked"].contains(&access.as_str())
            || access.ends_with("read");
        if method == "GET" || is_read_access {
            reads.push(NativeRead { method, path: path.to_owned() });
        }
    }
    assert!(reads.len() > 50, "only {} reads were parsed", reads.len());
    reads
}

impl NativeRead {
    fn target(&self) -> String {
        let path = self.path.replace("{id}", "1").replace("{name}", "orders");
        let version = if path == "/mcp/diff" { "&from=1" } else { "" };
        format!("{PREFIX}{path}?{QUERY}{version}")
    }

    fn body(&self) -> String {
        let config = json!({"namespace": "public", "group": "G", "dataId": "a"});
        let body = match (self.method.as_str(), self.path.as_str()) {
            ("GET", _) => return String::new(),
            (_, "/configs/check") => json!({"type": "text", "content": "a"}),
            (_, "/configs/merge") => json!({
                "dataId": "a", "type": "text", "base": "", "mine": "", "theirs": "", "byLine": "",
            }),
            (_, "/configs/promotion") => json!({"source": config, "target": config}),
            (_, "/configs/diffs") => json!({"pairs": [{"from": config, "to": config}]}),
            (_, "/configs/read" | "/configs/readers" | "/changes/reach") => {
                json!({"configs": [config]})
            }
            (_, "/configs/replacement") => json!({"old": "a", "new": "b"}),
            (_, "/mcp/diff") => json!({"name": "orders", "version": "2"}),
            (_, "/search") => json!({"text": "a"}),
            (_, "/policy/check") => json!({"content": "{}"}),
            (_, "/restore/plan") => json!({"all": true, "revision": 1}),
            (method, path) => panic!("add a request body for {method} {path}"),
        };
        body.to_string()
    }

    /// Sends the read to a node without a quorum, and describes what is wrong with the response.
    async fn find_problem(&self, client: &Client) -> Option<String> {
        let Self { method, path } = self;
        let headers = [("Content-Type", "application/json"), ("Quorate-Console", "prefix=")];
        let response =
            client.send_bytes(method, &self.target(), &headers, self.body().into()).await;
        let response = response.unwrap();
        let expected: &[u16] =
            if NEED_QUORUM.contains(&path.as_str()) { &[503] } else { &[200, 404] };
        if !expected.contains(&response.status) {
            return Some(format!("{method} {path}: expected {expected:?}, got {response:?}"));
        }
        let is_marked = response.header("quorate-stale") == Some("true");
        (!is_marked).then(|| format!("{method} {path}: no Quorate-Stale header"))
    }
}

#[tokio::test]
async fn every_native_read_is_marked_stale_without_quorum() {
    let mut cluster = Cluster::start(3).await;
    cluster.wait_for_feature_level().await;
    cluster.client(0).publish(&Key::new("a"), "1").await.acknowledged();
    cluster.wait_converged().await;
    wait_until("a read that is not stale", READY_TIMEOUT, async || {
        let response = cluster.client(0).get_path("/quorate/v1/webhooks").await.unwrap();
        (response.status == 200 && response.header("quorate-stale").is_none()).then_some(())
    })
    .await;

    cluster.node(1).kill();
    cluster.node(2).kill();
    let survivor = cluster.client(0);
    wait_until("the loss of the quorum and the leader", READY_TIMEOUT, async || {
        let response = survivor.get_path("/quorate/v1/status").await.unwrap();
        let status: Value = serde_json::from_str(response.text()).unwrap();
        (status["hasQuorum"] == false && status["hasLeader"] == false).then_some(())
    })
    .await;

    // The reads that need a quorum wait for it until their deadline, so send them together.
    let (slow, fast): (Vec<_>, Vec<_>) =
        native_reads().into_iter().partition(|read| NEED_QUORUM.contains(&read.path.as_str()));
    assert_eq!(slow.len(), NEED_QUORUM.len(), "NEED_QUORUM lists a route that does not exist");
    let mut problems = join_all(slow.iter().map(|read| read.find_problem(survivor))).await;
    for read in &fast {
        problems.push(read.find_problem(survivor).await);
    }
    let problems: Vec<_> = problems.into_iter().flatten().collect();
    assert!(problems.is_empty(), "{problems:#?}");
}

#[test]
fn openapi_names_every_read_that_needs_quorum() {
    let openapi: Value =
        serde_json::from_str(include_str!("../../../../docs/openapi.json")).unwrap();
    let description = openapi["info"]["description"].as_str().unwrap();
    for path in NEED_QUORUM {
        assert!(description.contains(&format!("{PREFIX}{path}")), "openapi.json lacks {path}");
    }
}
