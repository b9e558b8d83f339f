//! Sends expensive input, eight requests at a time, to a node with a memory cap.

mod large_responses;
mod shapes;

use std::io::{Cursor, Write};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use futures_util::future::join_all;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use serde_json::json;

use self::shapes::{dotted_toml, nested_arrays, repeat};
use crate::auth::fixture::{AuthCluster, PASSWORD, log_in};
use crate::harness::{Client, GrpcClient, Node, Options, payload, wait_until};

/// The Helm chart's default limit. It applies to address space here, which exceeds resident memory.
const MEMORY_CAP: u64 = 2 << 30;
/// The 256 MiB of the work queue, and as much for requests and for pages that were just freed.
const MAX_GROWTH: u64 = 512 << 20;
/// The 256 MiB of the work queue, and 64 MiB for requests.
const MAX_LIVE_GROWTH: u64 = 320 << 20;
const RETRY_TIMEOUT: Duration = Duration::from_secs(300);
const CHECK: &str = "/quorate/v1/configs/check";
const CONFIGS: &str = "/nacos/v1/cs/configs";

/// A node that enforces access control, and has validation and masking rules.
struct CappedNode {
    fixture: AuthCluster,
    initial_peak: u64,
    max_growth: u64,
}

fn form(pairs: &[(&str, &str)]) -> String {
    const ESCAPED: &AsciiSet = &CONTROLS.add(b'&').add(b'%').add(b'+');
    pairs.iter().map(|(name, it)| format!("{name}={}&", utf8_percent_encode(it, ESCAPED))).collect()
}

fn config(group: &str, data_id: &str, kind: &str, content: &str) -> String {
    form(&[("group", group), ("dataId", data_id), ("type", kind), ("content", content)])
}

fn draft(kind: &str, content: &str) -> String {
    json!({"type": kind, "content": content}).to_string()
}

fn peak_bytes(node: &Node) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.id())).expect("a status");
    let peak = status.lines().find_map(|it| it.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB"));
    peak.and_then(|kib| kib.parse::<u64>().ok()).expect("a running node") << 10
}

impl CappedNode {
    async fn start() -> Self {
        Self::start_with(Options::default(), MAX_GROWTH).await
    }

    async fn start_with(options: Options, max_growth: u64) -> Self {
        let fixture = AuthCluster::start_with(1, options.long_write_deadline()).await;
        let node = &fixture.cluster.nodes()[0];
        let pid = Pid::from_raw(node.id().try_into().expect("a process ID")).expect("not zero");
        let cap = Rlimit { current: Some(MEMORY_CAP), maximum: Some(MEMORY_CAP) };
        prlimit(Some(pid), Resource::Data, cap).expect("a child of this process");
        let this = Self { initial_peak: peak_bytes(node), max_growth, fixture };
        let route = json!({"required": ["id"], "properties": {"uri": {"pattern": "^lb://[a-z]+"}}});
        let routes = json!({"properties": {"routes": {"items": route, "uniqueItems": true}}});
        let rules = json!({"wellFormed": ["xml", "properties"], "schemas": [
            {"dataId": "expression", "schema": shapes::expression_schema()},
            {"dataId": "strings", "schema": {"items": {"type": "string"}}},
            {"dataId": "routes*", "schema": routes},
        ]});
        this.publish("QUORATE", "validation.json", "json", &rules.to_string()).await;
        this.publish("QUORATE", "secrets.json", "json", r#"{"keys": ["*password*"]}"#).await;
        this
    }

    fn client(&self) -> &Client {
        self.fixture.cluster.client(0)
    }

    fn as_admin(&self, path: &str) -> String {
        let separator = if path.contains('?') { '&' } else { '?' };
        format!("{path}{separator}accessToken={}", self.fixture.token("nacos"))
    }

    /// Sends a POST request, or a GET request if there is no body.
    async fn send(&self, path: &str, body: &str) -> (u16, String) {
        let method = if body.is_empty() { "GET" } else { "POST" };
        let response = self.client().send_queued(method, path, &[], body.to_owned().into()).await;
        let response = response.expect("a response");
        (response.status, response.text().to_owned())
    }

    async fn publish(&self, group: &str, data_id: &str, kind: &str, content: &str) {
        let sent = self.send(&self.as_admin(CONFIGS), &config(group, data_id, kind, content)).await;
        assert_eq!(sent, (200, "true".to_owned()), "{data_id} {kind}");
    }

    /// Runs eight requests, each until it is not refused as overload. Meanwhile, the node must stay
    /// ready and accept validated publishes.
    async fn expect_eight(&self, send: impl AsyncFn() -> (u16, String), status: u16, text: &str) {
        let requests = join_all((0..8).map(|_| {
            wait_until("a slot", RETRY_TIMEOUT, async || {
                Some(send().await).filter(|it| it.0 != 503)
            })
        }));
        let ordinary = async {
            let mut pace = tokio::time::interval(Duration::from_millis(100));
            loop {
                pace.tick().await;
                self.publish("G", "strings", "yaml", "[a]").await;
                assert!(self.client().is_ready().await);
            }
        };
        let responses = tokio::select! { all = requests => all, never = ordinary => never };
        for (actual, body) in responses {
            assert!(actual == status && body.contains(text), "{text}: {actual} {body:.500}");
            assert!(!body.contains("hunter2"), "{body:.500}");
        }
        let growth = peak_bytes(&self.fixture.cluster.nodes()[0]).saturating_sub(self.initial_peak);
        assert!(growth < self.max_growth, "{text}: the node grew by {} MiB", growth >> 20);
    }

    async fn expect(&self, path: &str, body: &str, status: u16, text: &str) {
        let path = self.as_admin(path);
        self.expect_eight(async || self.send(&path, body).await, status, text).await;
    }
}

/// Stack frames are largest in an unoptimized build, which the README starts.
#[tokio::test]
async fn nesting_limits_prevent_stack_overflows() {
    let node = CappedNode::start().await;
    for (kind, nested, deepest) in shapes::NESTED {
        // Masking accepts YAML and JSON up to a depth of 254.
        for depth in [64, 65, 254, 256, 257, 10_000] {
            let content = nested(depth);
            let (status, result) = node.send(&node.as_admin(CHECK), &draft(kind, &content)).await;
            assert_eq!(status, 200, "{kind} {depth}: {result:.500}");
            let is_valid = result.contains(r#""mistake":null"#);
            assert_eq!(is_valid, depth <= deepest, "{kind} {depth}: {result:.500}");
            node.publish("G", &format!("deep.{kind}"), "text", &content).await;
            let view = format!("/quorate/v1/configs/view?group=G&dataId=deep.{kind}");
            let (status, view) = node.send(&node.as_admin(&view), "").await;
            assert!(status == 200 && !view.contains("hunter2"), "{kind} {depth}: {view:.500}");
        }
    }
}

#[tokio::test]
#[ignore = "load: parses large documents"]
async fn costly_drafts_of_user_without_role_are_refused() {
    let node = CappedNode::start().await;
    let user = form(&[("username", "guest"), ("password", PASSWORD)]);
    assert_eq!(node.send(&node.as_admin("/nacos/v1/auth/users"), &user).await.0, 200);
    let token = log_in(node.client(), "guest", PASSWORD).await.unwrap();
    let path = format!("{CHECK}?accessToken={token}");
    for (kind, content, limit) in shapes::drafts() {
        let body = draft(kind, &content);
        node.expect_eight(async || node.send(&path, &body).await, 200, limit).await;
    }
}

#[tokio::test]
#[ignore = "load: parses large documents"]
async fn costly_publishes_are_refused() {
    let node = CappedNode::start().await;
    node.publish("G", "expression", "json", &shapes::expression(40, "\"a\"")).await;
    let zeros = format!("[{}0]", "0,".repeat(200_000));
    let long_alias = format!("[&a {}, {}]", "x".repeat(100_000), "*a,".repeat(5000));
    for (group, data_id, kind, content, text) in [
        ("G", "expression", "json", shapes::expression(14, "1"), "does not match the schema"),
        ("G", "strings", "json", zeros, "/0: value is not of type"),
        ("G", "strings", "json", nested_arrays(40_000), "192 MiB"),
        ("G", "strings", "yaml", long_alias, "192 MiB"),
        ("QUORATE", "validation.json", "json", nested_arrays(10_000), "32 MiB"),
        ("QUORATE", "secrets.json", "json", nested_arrays(5000), "16 MiB"),
        ("QUORATE", "policy.json", "json", nested_arrays(5000), "16 MiB"),
    ] {
        node.expect(CONFIGS, &config(group, data_id, kind, &content), 400, text).await;
    }
}

#[tokio::test]
#[ignore = "load: parses large documents"]
async fn costly_content_is_hidden_in_views_diffs_and_searches() {
    let node = CappedNode::start().await;
    let long_paths = json!({"password": "hunter2", "\u{1}".repeat(1000): vec![0; 5000]});
    for (kind, content) in [
        ("toml", format!("password = 'hunter2'\n{}", dotted_toml(2000))),
        ("yaml", format!("password: hunter2\n{}", shapes::yaml_aliases())),
        ("json", long_paths.to_string()),
    ] {
        node.publish("G", kind, kind, &content).await;
        let path = |route| format!("/quorate/v1/configs/{route}?group=G&dataId={kind}");
        node.expect(&path("view"), "", 200, "tooLarge").await;
        node.expect(&(path("diff") + "&from=absent"), "", 200, r#""after":"<quorate:masked>\n""#)
            .await;
    }
    node.expect("/quorate/v1/search?text=hunter", "", 200, r#""matches":[]"#).await;
}

#[tokio::test]
#[ignore = "load: parses large documents"]
async fn costly_request_bodies_are_refused() {
    let node = CappedNode::start().await;
    let tree = format!(r#"{{"alg":"RS256","a":{}}}"#, nested_arrays(40_000));
    for route in ["changes", "rollouts", "services/instances", "configs/check"] {
        node.expect(&format!("/quorate/v1/{route}"), &tree, 413, "16 MiB").await;
    }
    let instance = "/nacos/v1/ns/instance?serviceName=s&ip=127.0.0.1&port=1";
    node.expect(instance, &form(&[("metadata", &tree)]), 400, "16 MiB").await;
    let server = r#"{"name": "s", "protocol": "stdio", "version": "1"}"#;
    let release = form(&[("serverSpecification", server), ("toolSpecification", &tree)]);
    node.expect("/nacos/v3/admin/ai/mcp", &release, 400, "64 MiB").await;
    node.publish("agent", "planted", "json", &tree).await;
    node.expect("/nacos/v3/admin/ai/a2a?agentName=planted", "", 500, "planted").await;
    let token = format!("accessToken={}.e30.e30", BASE64_URL_SAFE_NO_PAD.encode(&tree));
    node.expect_eight(async || node.send(CONFIGS, &token).await, 403, "").await;
}

#[tokio::test]
#[ignore = "load: parses large documents"]
async fn costly_archive_metadata_is_refused() {
    let node = CappedNode::start().await;
    let mut zip = zip::ZipWriter::new(Cursor::new(Vec::new()));
    zip.start_file(".metadata.yml", zip::write::SimpleFileOptions::default()).unwrap();
    zip.write_all(shapes::copied_yaml(|_| "{? ".to_owned(), ": 0}", 50_000).as_bytes()).unwrap();
    let head =
        b"--cut\r\nContent-Disposition: form-data; name=\"file\"; filename=\"a.zip\"\r\n\r\n";
    let body = [&head[..], &zip.finish().unwrap().into_inner(), b"\r\n--cut--\r\n"].concat();
    let path = node.as_admin(&format!("{CONFIGS}?import=true"));
    let import = async || {
        let headers = [("Content-Type", "multipart/form-data; boundary=cut")];
        let sent = node.client().send_queued("POST", &path, &headers, body.clone().into()).await;
        sent.map(|response| (response.status, response.text().to_owned())).unwrap()
    };
    node.expect_eight(import, 200, "64 MiB").await;
}

#[tokio::test]
#[ignore = "load: parses large documents"]
async fn costly_grpc_payloads_are_refused() {
    let node = CappedNode::start().await;
    let connect =
        async || GrpcClient::set_up(node.fixture.cluster.nodes()[0].grpc()).await.unwrap();
    let fields = format!("{{{}\"\":0}}", "\"\":0,".repeat(200_000));
    let request = async || {
        let response = connect().await.request_bytes("HealthCheckRequest", fields.as_bytes()).await;
        response.map(|it| (it.error_code().try_into().unwrap(), it.text)).unwrap()
    };
    node.expect_eight(request, 400, "limit of 1000 members").await;
    let mut headers = payload("HealthCheckRequest", "{}");
    headers
        .metadata
        .as_mut()
        .unwrap()
        .headers
        .extend((0..20_000).map(|n| (n.to_string(), String::new())));
    let (_, error) = connect().await.call("/Request/request", headers).await.unwrap_err();
    assert!(error.contains("limit of 10000 headers"), "{error}");
}

#[tokio::test]
#[ignore = "load: parses large documents"]
async fn realistic_documents_are_accepted_and_masked() {
    let node = CappedNode::start().await;
    let defaults = repeat(50, |n| format!("  option{n}: {n}\n"));
    let merged = repeat(500, |n| format!("route-{n}:\n  <<: *defaults\n"));
    let merged = ("yaml", format!("defaults: &defaults\n{defaults}{merged}"));
    let documents = ["json", "yaml", "toml", "properties"].map(|it| (it, shapes::routes(it, 5000)));
    for (kind, content) in documents.into_iter().chain([merged]) {
        let data_id = if kind == "properties" { "plain" } else { "routes" };
        node.publish("G", data_id, kind, &content).await;
        let path = node.as_admin(&format!("/quorate/v1/configs/view?group=G&dataId={data_id}"));
        let (_, view) = node.send(&path, "").await;
        assert!(view.contains("route-499"), "{view:.500}");
    }
}

#[tokio::test]
#[ignore = "memory: parses documents of 10 MB in a debug build"]
async fn largest_realistic_documents_are_accepted() {
    let node = CappedNode::start().await;
    for kind in ["json", "yaml", "toml", "xml", "properties"] {
        let data_id = if matches!(kind, "xml" | "properties") { "plain" } else { "routes" };
        let count = if kind == "toml" { 60_000 } else { 105_000 };
        node.publish("G", data_id, kind, &shapes::routes(kind, count)).await;
    }
}

/// The allocator keeps freed pages for a second, and a faster CPU finishes more jobs in that time.
/// Keeping them for ten seconds has the effect of a release build or a fast machine. The peak then
/// stays within [`MAX_GROWTH`] only if each job reuses the pages of the previous ones.
#[tokio::test]
#[ignore = "memory: fills the large slot eight times for each format"]
async fn documents_just_within_limits_fit_in_memory() {
    let options = Options::default().env("_RJEM_MALLOC_CONF", "dirty_decay_ms:10000");
    fill_large_slot(&CappedNode::start_with(options, MAX_GROWTH).await).await;
}

/// When the allocator returns freed pages at once, the peak is the memory that was in use.
#[tokio::test]
#[ignore = "memory: fills the large slot eight times for each format"]
async fn documents_just_within_limits_fit_in_work_queue() {
    let options = Options::default().env("_RJEM_MALLOC_CONF", "dirty_decay_ms:0");
    fill_large_slot(&CappedNode::start_with(options, MAX_LIVE_GROWTH).await).await;
}

async fn fill_large_slot(node: &CappedNode) {
    node.expect(CHECK, &draft("toml", &dotted_toml(40_000)), 200, "192 MiB").await;
    for (kind, content) in [
        ("toml", dotted_toml(3500)),
        ("json", nested_arrays(32_000)),
        ("yaml", nested_arrays(30_000)),
        ("yaml", shapes::copied_yaml(|_| "{<<: ".to_owned(), "}", 9000)),
    ] {
        node.expect(CONFIGS, &config("G", "routes", kind, &content), 200, "true").await;
    }
}
