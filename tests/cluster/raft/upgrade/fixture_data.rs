//! Assertions on the data that `tests/fixtures/make.sh` writes at each feature level.

use std::time::{Duration, UNIX_EPOCH};

use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::auth::fixture::{PASSWORD, log_in};
use crate::harness::{Client, GrpcClient, Key, Node, READY_TIMEOUT, quorate, within};

/// Returns the final content of a fixture config.
fn expected(number: usize, level: u32) -> Option<String> {
    match number {
        3 => Some("changed".to_owned()),
        7 => None,
        8 | 9 if level >= 3 => None,
        10..59 if level >= 9 => Some(format!("value {number} x")),
        _ => Some(format!("value {number} {}", "x".repeat(number * 40 + 1))),
    }
}

pub(super) async fn json(client: &Client, path: &str) -> Value {
    let response = client.get_path(path).await.unwrap();
    assert_eq!(response.status, 200, "{path}: {response:?}");
    serde_json::from_slice(&response.body).unwrap()
}

/// Asserts that a node has every kind of data of `level`. Call it soon after the first start.
pub(super) async fn assert_all_data(node: &Node, level: u32) {
    assert_expiring_data(node.client(), level).await;
    assert_lasting_data(node, level).await;
}

/// Asserts that a rollout's cohort and an instance's hold are present. Both end after about a minute
/// of cluster time, which resumes where the recording ended.
pub(super) async fn assert_expiring_data(client: &Client, level: u32) {
    if level >= 10 {
        for (ip, content) in [([127, 0, 0, 1], "after"), ([127, 0, 0, 2], "before")] {
            let key = Key { data_id: "staged".to_owned(), group: "old".to_owned() };
            assert_eq!(client.with_source_ip(ip.into()).read(&key).await.as_deref(), Some(content));
        }
    }
    if level >= 11 {
        let register = "/nacos/v1/ns/instance?groupName=old&serviceName=held&ip=127.0.0.1&port=85";
        assert_eq!(client.call("POST", register).await.unwrap().text(), "ok");
        assert_disabled_instance(client, "held", 1.0).await;
    }
}

async fn assert_disabled_instance(client: &Client, service: &str, weight: f64) {
    let catalog = "/nacos/v1/ns/catalog/instances?clusterName=DEFAULT&pageNo=1&pageSize=1";
    let page = json(client, &format!("{catalog}&serviceName=old@@{service}")).await;
    assert_eq!(page["list"][0]["enabled"], false, "{page}");
    assert_eq!(page["list"][0]["weight"], weight, "{page}");
}

/// Asserts that a node has the data of `level` that outlasts a test.
pub(super) async fn assert_lasting_data(node: &Node, level: u32) {
    let client = node.client();
    for number in 0..60 {
        let key = Key { data_id: format!("key-{number}"), group: "old".to_owned() };
        assert_eq!(client.read(&key).await, expected(number, level), "{number}");
    }
    let path = "/nacos/v1/cs/configs?dataId=unicode&group=old&tenant=space";
    let response = client.get_path(path).await.unwrap();
    assert_eq!(response.content(), Some("配置 ✓"));
    assert_eq!(response.header("Config-Type"), Some("properties"));
    if level >= 3 {
        assert_level_3_data(client, level).await;
    }
    if level >= 4 {
        assert_level_4_data(client).await;
    }
    if level >= 7 {
        assert_level_7_data(node).await;
    }
    if level >= 9 {
        assert_level_9_data(client).await;
    }
    if level >= 10 {
        assert_level_10_data(client).await;
        assert_level_10_integrations(node).await;
    }
    if level >= 11 {
        assert_level_11_data(client).await;
    }
    if level == 11 {
        assert_namespace_floors(client).await;
    }
    if level >= 12 {
        assert_level_12_data(node).await;
        assert_level_12_rollouts(node).await;
    }
}

/// Asserts that an apply record, a policy that exempts Dubbo, a token's creator, an override with a
/// copied weight and the history of a later snapshot part are present.
///
/// The API shows an ended period of a weekly freeze only while it is current, so a unit test in
/// `ended_periods.rs` checks that record's format.
async fn assert_level_12_data(node: &Node) {
    let client = node.client();
    let applied = &json(client, "/quorate/v1/applied?namespace=applied").await["records"][0];
    assert_eq!(applied["content"], "e0ccdaf42c593022e15b18cc0e96d201", "{applied}");
    assert_eq!(applied["metadata"]["desc"], "a2ff927a35d635f95250874d24d9ec6f", "{applied}");

    let policy = json(client, "/quorate/v1/policy?namespace=reviewed").await;
    assert_eq!(policy["freezeScope"]["exemptsDubbo"], true, "{policy}");

    let tokens = run_as_operator(node, &["token", "list", "--creator", "old-admin"]).await;
    assert!(tokens.contains("old-author"), "{tokens}");

    assert_disabled_instance(client, "offline", 3.0).await;

    let history = json(client, "/quorate/v1/history?group=old&dataId=parts").await;
    assert_eq!(history["records"][0]["operation"], "create", "{history}");
}

/// Asserts that a rejected rollout's content, its repetition, two proposals and a request to end a
/// weekly freeze are present.
async fn assert_level_12_rollouts(node: &Node) {
    let client = node.client();
    let output = run_as_operator(node, &["rollout", "show", "2", "--json"]).await;
    let rejected: Value = serde_json::from_str(&output).unwrap();
    assert_eq!(rejected["changes"][0]["diff"]["after"], "rejected", "{rejected}");

    let unfreeze = json(client, "/quorate/v1/rollouts/6").await;
    assert_eq!(unfreeze["namespace"], "reviewed-weekly", "{unfreeze}");

    let repeated = json(client, "/quorate/v1/rollouts/3").await;
    let proposal = json(client, "/quorate/v1/rollouts/4").await;
    let approved = json(client, "/quorate/v1/rollouts/5").await;
    assert_eq!(approved["approvals"][0]["user"], "old-admin", "{approved}");

    // The other fields show only in a pending rollout, and none stays pending for more than a year.
    let start = Duration::from_millis(approved["notBefore"].as_u64().expect("a time"));
    if UNIX_EPOCH.elapsed().unwrap() + Duration::from_hours(1) < start {
        let warnings = repeated["warnings"].to_string();
        assert!(warnings.contains("rollout 2 had the same change"), "{repeated}");
        // After a restore, every rollout waits for an operator instead.
        if proposal["waiting"]["code"] != "restored" {
            let message = proposal["waiting"]["message"].to_string();
            assert!(message.contains("administer permission"), "{proposal}");
            assert_eq!(approved["waiting"]["code"], "schedule", "{approved}");
        }
    }
}

/// Asserts that a yielding override, a user's lock, a strategy without steps and a resubmitted
/// rollout are present.
async fn assert_level_11_data(client: &Client) {
    assert_disabled_instance(client, "drained", 5.0).await;

    // The stored value also has the user's name, which is not part of the owner.
    let locks = json(client, "/quorate/v1/locks?name=counted").await;
    assert_eq!(locks["locks"][0]["owner"], "old", "{locks}");

    let publish = "/nacos/v1/cs/configs?tenant=stepless&group=old&dataId=a&content=x";
    let blocked = client.call("POST", publish).await.unwrap();
    assert_eq!(blocked.header("Quorate-Error"), Some("rollout_required"), "{blocked:?}");

    let retried = &json(client, "/quorate/v1/rollouts?namespace=retried").await["rollouts"];
    assert!(retried[0]["rolledBackBefore"].is_u64(), "{retried}");
}

/// Asserts that an early cursor has expired only in the namespaces that lost history or events.
async fn assert_namespace_floors(client: &Client) {
    for (namespace, status) in [("many-configs", "410"), ("many-events", "410"), ("space", "200")] {
        let mut watch = TcpStream::connect(client.address()).await.unwrap();
        let request =
            format!("GET /quorate/v1/watch?after=3&namespace={namespace} HTTP/1.0\r\n\r\n");
        watch.write_all(request.as_bytes()).await.unwrap();
        let mut lines = BufReader::new(watch).lines();
        let first = within("the status line", READY_TIMEOUT, lines.next_line()).await.unwrap();
        assert_eq!(first.expect("a response").split(' ').nth(1), Some(status), "{namespace}");
    }
}

/// Asserts that a probe gate, strict validation, a health check timeout and an outage are present.
async fn assert_level_10_data(client: &Client) {
    let probed = &json(client, "/quorate/v1/rollouts?namespace=probed").await["rollouts"][0];
    assert_eq!(probed["strategy"]["gates"][0]["path"], "/old", "{probed}");
    assert_eq!(probed["changes"][1]["operation"], "create", "{probed}");

    let publish = "/nacos/v1/cs/configs?tenant=strict&group=old&dataId=a&type=json&content=%7B";
    let rejected = client.call("POST", publish).await.unwrap();
    assert_eq!(rejected.header("Quorate-Error"), Some("invalid_content"), "{rejected:?}");

    // A service shows only the clusters that have an instance. A node never checks its own port.
    let (service, node) = ("groupName=old&serviceName=timed", client.address());
    let (ip, port) = (node.ip(), node.port());
    let register = format!("/nacos/v1/ns/instance?{service}&ip={ip}&port={port}&ephemeral=false");
    assert_eq!(client.call("POST", &register).await.unwrap().text(), "ok");
    let timed = json(client, &format!("/nacos/v1/ns/service?{service}")).await;
    assert_eq!(timed["clusters"][0]["healthChecker"]["timeoutMs"], 1234, "{timed}");
    assert_eq!(client.call("DELETE", &register).await.unwrap().text(), "ok");

    // The outage record expires an hour after the recording, but its event remains.
    let mut watch = TcpStream::connect(node).await.unwrap();
    let request = "GET /quorate/v1/watch?after=100&types=service.down HTTP/1.0\r\n\r\n";
    watch.write_all(request.as_bytes()).await.unwrap();
    let mut lines = BufReader::new(watch).lines();
    within("the event of the outage", READY_TIMEOUT, async {
        while !lines.next_line().await.unwrap().expect("an event").contains(r#""name":"lost""#) {}
    })
    .await;
}

/// Asserts that a chat webhook and the headers of its endpoint are present.
async fn assert_level_10_integrations(node: &Node) {
    for (command, part) in [("webhook", r#""slack""#), ("endpoint", r#""x-team""#)] {
        let output = run_as_operator(node, &[command, "list", "--json"]).await;
        assert!(output.contains(part), "{command}: {output}");
    }
}

/// Asserts that a note, a policy and a rollout are present.
async fn assert_level_9_data(client: &Client) {
    let history = json(client, "/quorate/v1/history?group=old&dataId=noted").await;
    assert!(history.to_string().contains("a reason"), "{history}");
    let rollouts = json(client, "/quorate/v1/rollouts?namespace=space").await.to_string();
    assert!(rollouts.contains("guarded"), "{rollouts}");
    let publish = "/nacos/v1/cs/configs?tenant=space&group=guarded&dataId=b&content=x";
    let blocked = client.call("POST", publish).await.unwrap();
    assert_eq!(blocked.header("Quorate-Error"), Some("rollout_required"), "{blocked:?}");
}

/// Asserts that history, gray releases, namespaces and batch changes are present.
async fn assert_level_3_data(client: &Client, level: u32) {
    let configs = "/nacos/v1/cs/configs?group=old&dataId=";
    let history = "/nacos/v1/cs/history?search=accurate&group=old&dataId=";
    let page = json(client, &format!("{history}key-3")).await;
    assert_eq!(page["totalCount"], 3, "{page}");
    let newest = page["pageItems"][0]["id"].as_str().expect("an id").to_owned();
    let one = format!("/nacos/v1/cs/history?group=old&dataId=key-3&nid={newest}");
    let full = json(client, &one).await;
    assert_eq!(full["content"], format!("value 3 {}", "x".repeat(121)), "{full}");
    let tagged = async |key: &str| {
        let headers = [("Vipserver-Tag", "canary")];
        let response = client.get_with(&format!("{configs}{key}"), &headers).await.unwrap();
        response.content().map(str::to_owned)
    };
    assert_eq!(tagged("key-1").await.as_deref(), Some("for a tag"));
    assert_eq!(tagged("key-8").await.as_deref(), (level < 5).then_some("alone"));
    let namespaces = json(client, "/nacos/v1/console/namespaces").await;
    let space = namespaces["data"].as_array().unwrap().iter().find(|it| it["namespace"] == "space");
    assert_eq!(space.expect("the namespace exists")["namespaceShowName"], "Space");
    let both = Key { data_id: "both".to_owned(), group: "old".to_owned() };
    assert_eq!(client.read(&both).await.as_deref(), Some("at once"));
}

/// Asserts that the KV entries are present: a service, a persistent instance and switches.
async fn assert_level_4_data(client: &Client) {
    let service = json(client, "/nacos/v1/ns/service?groupName=old&serviceName=kept").await;
    assert_eq!(service["metadata"]["k"], "v", "{service}");
    let list = "/nacos/v1/ns/instance/list?groupName=old&serviceName=";
    let kept = json(client, &format!("{list}kept")).await;
    assert_eq!(kept["hosts"][0]["port"], 81, "{kept}");
    let switches = json(client, "/nacos/v1/ns/operator/switches").await;
    assert_eq!(switches["defaultPushCacheMillis"], 20_000, "{switches}");
}

/// Asserts that users, roles, a token and the auth mode are present.
async fn assert_level_7_data(node: &Node) {
    assert!(log_in(node.client(), "old-reader", PASSWORD).await.is_some());
    for (args, part) in [
        (["user", "list"], "old-admin"),
        (["role", "list"], "space:*:*"),
        (["token", "list"], "old-role"),
        (["auth", "status"], "observe"),
    ] {
        let output = run_as_operator(node, &args).await;
        assert!(output.contains(part), "{args:?}: {output}");
    }
}

/// Runs a CLI command as the operator of a node, and returns its output.
pub(super) async fn run_as_operator(node: &Node, args: &[&str]) -> String {
    let server = format!("http://{}", node.client().address());
    let data_dir = node.data_dir();
    let connection = ["--server", &server, "--data-dir", data_dir.to_str().unwrap()];
    quorate(&[args, &connection].concat()).await.expect_success()
}

/// Asserts that a node serves clients that have no credentials, or ones that it does not know.
/// Check 50 in tests/cluster/README.md.
pub(super) async fn assert_anonymous_access(node: &Node) {
    let client = node.client();
    let key = Key::new("open");
    client.publish(&key, "x").await.acknowledged();
    assert_eq!(client.read(&key).await.as_deref(), Some("x"));
    let login = "/nacos/v1/auth/users/login?username=nacos&password=nacos";
    let login = client.call("POST", login).await.unwrap();
    assert_eq!(login.status, 200, "{login:?}");
    let mut grpc = GrpcClient::set_up(node.grpc()).await.unwrap();
    assert_eq!(grpc.query(&key).await.unwrap().as_deref(), Some("x"));
    assert_eq!(client.metric("quorate_auth_enabled").await.unwrap(), 0.0);
}
