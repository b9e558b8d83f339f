//! The data quota: which writes it rejects, which continue, and where its value comes from.

use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio_util::task::TaskTracker;

use crate::auth::fixture::{AuthCluster, PASSWORD, admin_ok, log_in};
use crate::harness::{
    Client, Cluster, GrpcClient, Key, ListenEntry, Options, READY_TIMEOUT, StagedChange,
    TestResponse, cluster_status, quorate_with, wait_until_eq,
};

pub(super) const MIB: u64 = 1 << 20;
pub(super) const USED: &str = "quorate_data_bytes";
pub(super) const QUOTA: &str = "quorate_data_quota_bytes";
const FLAG: &str = "--data-quota-bytes";
const MESSAGE: &str = "data quota exceeded";
const INSTANCE: &str = "serviceName=s&ip=127.0.0.1&ephemeral=false";

fn options() -> Options {
    Options::default().stable_leader().long_write_deadline()
}

pub(super) async fn gauge(client: &Client, name: &str) -> u64 {
    client.metric(name).await.unwrap().to_string().parse().unwrap()
}

/// Returns the wrapper that gives a node a memory limit of `bytes`. The kernel limits mapped
/// memory, of which a node plans to use half.
pub(super) fn memory_cap(bytes: u64) -> Vec<String> {
    vec!["prlimit".to_owned(), format!("--data={}", 2 * bytes)]
}

pub(super) fn publish(data_id: &str, content: &str) -> Value {
    json!({"publish": {"group": "G", "dataId": data_id, "content": content}})
}

fn remove(data_id: &str) -> Value {
    json!({"remove": {"group": "G", "dataId": data_id}})
}

async fn post(client: &Client, route: &str, body: Value) -> TestResponse {
    client.post_json(&format!("/quorate/v1/{route}"), &body.to_string()).await.unwrap()
}

#[track_caller]
fn assert_rejected(response: &TestResponse) {
    assert!(response.status == 429 && response.text().contains(MESSAGE), "{response:?}");
    assert_eq!(response.header("Quorate-Error"), Some("quota_exceeded"), "{response:?}");
}

#[track_caller]
fn assert_ok(response: &TestResponse) {
    assert!(matches!(response.status, 200 | 201), "{response:?}");
}

async fn has_alarm(client: &Client) -> bool {
    cluster_status(client).await.to_string().contains("data quota is")
}

/// Stores the 2 MiB config `large`, and restarts a single node with a quota of 1 MiB.
async fn exceed_quota(cluster: &mut Cluster, headers: &[(&str, &str)]) {
    let form = format!("group=G&dataId=large&content={}", "x".repeat(2 << 20));
    assert_ok(&cluster.client(0).post_form("/nacos/v1/cs/configs", headers, &form).await.unwrap());
    cluster.node(0).stop().await;
    cluster.node(0).set_flag(FLAG, "1MiB");
    cluster.start_all();
    cluster.wait_ready().await;
}

#[tokio::test]
async fn concurrent_writers_on_all_nodes_stop_at_quota() {
    let cluster = Cluster::start_with(3, &options().with(FLAG, "1MiB")).await;
    let (clients, content) = (cluster.clients(), "x".repeat(100_000));
    let write = async |number: usize| {
        let key = Key::new(format!("k{number}"));
        let response = clients[number % 3].try_publish(&key, &content).await.unwrap();
        if response.status != 200 {
            assert_rejected(&response);
        }
        (response.status == 200).then_some(key)
    };
    let mut stored: Vec<_> = join_all((0..45).map(write)).await.into_iter().flatten().collect();
    // A write briefly counts twice while it is applied, so the burst can leave some room.
    for number in 45..55 {
        stored.extend(write(number).await);
    }
    assert_eq!(stored.len(), 10);

    // Only one of these changes can pay for its new config with the removal.
    let swaps = (0..9).map(|number| {
        let changes = [remove(&stored[0].data_id), publish(&format!("s{number}"), &content)];
        post(&clients[number % 3], "changes", json!({"changes": changes}))
    });
    assert_eq!(join_all(swaps).await.iter().filter(|it| it.status == 200).count(), 1);
    cluster.wait_converged().await;
    for client in &clients {
        assert!((1_000_000..=MIB).contains(&gauge(client, USED).await));
        wait_until_eq(true, || has_alarm(client)).await;
    }
    for key in &stored[1..4] {
        clients[0].remove(key).await.acknowledged();
    }
    assert!(write(100).await.is_some());
    wait_until_eq(false, || has_alarm(&clients[2])).await;
}

#[tokio::test]
async fn tiny_configs_count_with_their_overhead() {
    let mut cluster = Cluster::start_standalone(&options().with(FLAG, "1MiB")).await;
    let client = cluster.client(0).clone();
    for (batch, status) in [200, 200, 200, 429].into_iter().enumerate() {
        let changes: Vec<_> =
            (0..1000).map(|at| publish(&format!("batch-{batch}-{at}"), "x")).collect();
        assert_eq!(post(&client, "changes", json!({"changes": changes})).await.status, status);
    }
    let used = gauge(&client, USED).await;
    cluster.node(0).stop().await;
    cluster.start_all();
    cluster.wait_ready().await;
    // The node may have added audit records.
    assert!(gauge(&client, USED).await.abs_diff(used) < 4096);
}

#[tokio::test]
async fn growth_over_quota_is_rejected_on_every_protocol() {
    let mut cluster = Cluster::start_standalone(&options()).await;
    exceed_quota(&mut cluster, &[]).await;
    let client = cluster.client(0);
    let server = json!({"name": "m", "protocol": "stdio", "versionDetail": {"version": "1"}});
    for (path, form) in [
        ("v1/cs/configs", "group=G&dataId=a&content=x"),
        ("v1/cs/configs", "group=G&dataId=large&content=x&tag=gray"),
        ("v2/cs/config", "group=G&dataId=a&content=x"),
        ("v3/admin/cs/config", "groupName=G&dataId=a&content=x"),
        ("v1/console/namespaces", "customNamespaceId=n&namespaceName=n"),
        ("v1/ns/service", "serviceName=s"),
        ("v1/ns/instance", &format!("{INSTANCE}&port=1")),
        ("v3/admin/ns/instance", &format!("{INSTANCE}&port=1")),
        ("v3/admin/ai/mcp", &format!("serverSpecification={server}")),
    ] {
        println!("{path}");
        assert_rejected(&client.post_form(&format!("/nacos/{path}"), &[], form).await.unwrap());
    }
    for route in ["changes", "rollouts"] {
        assert_rejected(&post(client, route, json!({"changes": [publish("a", "x")]})).await);
    }

    let mut grpc = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let reply = grpc.publish(&Key::new("a"), "x").await.unwrap();
    assert!(reply.error_code() == 5031 && reply.text.contains(MESSAGE), "{reply:?}");
    let instance = json!({"type": "registerInstance", "namespace": "public", "groupName": "G",
        "serviceName": "s", "instance": {"ip": "127.0.0.1", "port": 1, "ephemeral": false}});
    for (kind, body) in [
        ("PersistentInstanceRequest", instance),
        ("ReleaseMcpServerRequest", json!({"serverSpecification": server})),
    ] {
        let reply = grpc.request(kind, &body).await.unwrap();
        assert!(!reply.is_success() && reply.text.contains(MESSAGE), "{reply:?}");
    }

    let (url, home) = (format!("http://{}", client.address()), tempfile::tempdir().unwrap());
    let config = async |args: &[&str]| {
        quorate_with(&[&["config", "--server", &url], args].concat(), &[], "x").await
    };
    let export = home.path().join("export").display().to_string();
    config(&["export", &export]).await.expect_success();
    client.remove(&Key::new("large")).await.acknowledged();
    let output = config(&["import", &export]).await;
    assert!(format!("{output:?}").contains(MESSAGE), "{output:?}");
    output.expect_failure();
    let file = home.path().join("file").display().to_string();
    std::fs::write(&file, "x".repeat(1_100_000)).unwrap();
    assert!(config(&["publish", "G/a", &file]).await.expect_failure().contains(MESSAGE));
    let output = config(&["publish", "G/a", &file, "--dry-run"]).await;
    assert!(format!("{output:?}").contains(MESSAGE), "{output:?}");
}

#[tokio::test]
async fn operations_without_growth_continue_over_quota() {
    let mut cluster = Cluster::start_standalone(&options()).await;
    let client = &cluster.client(0).clone();
    let naming = async |method, query: &str| {
        assert_ok(&client.call(method, &format!("/nacos/v1/ns/instance?{query}")).await.unwrap());
    };
    let (key, staged, instance) = (Key::new("a"), Key::new("b"), format!("{INSTANCE}&port=1"));
    client.publish(&key, "one").await.acknowledged();
    client.publish(&staged, "one").await.acknowledged();
    naming("POST", &instance).await;
    let strategy = json!({"steps": [{"percent": 100, "bake": "1h"}]});
    let rollout = StagedChange::start(client, &staged, "longer", &strategy).await;
    exceed_quota(&mut cluster, &[]).await;

    assert_eq!(client.read(&Key::new("large")).await.unwrap().len(), 2 << 20);
    assert_rejected(&client.try_publish(&key, &"x".repeat(40_000)).await.unwrap());
    let poll =
        TaskTracker::new().spawn(client.poll(&[ListenEntry::new(&key, "one")], READY_TIMEOUT));
    wait_until_eq(1, || client.held_polls()).await;
    let longer_address = client.with_source_ip([127, 100, 100, 100].into());
    longer_address.publish(&key, "two").await.acknowledged();
    assert!(poll.await.unwrap().unwrap().text().contains(&key.change_line()));
    client.publish(&key, "3").await.acknowledged();

    naming("POST", "serviceName=ephemeral&ip=127.0.0.1&port=1").await;
    naming("POST", &instance).await;
    naming("PUT", &format!("{instance}&enabled=false")).await;
    naming("DELETE", &instance).await;

    rollout.act("abort").await;
    assert_ok(&post(client, "rollouts", json!({"changes": [remove("b")]})).await);
    wait_until_eq(None, || client.read(&staged)).await;

    // Locks work until they have used their allowance of 32 KiB.
    let acquire = |name: usize| {
        let body = json!({"name": name.to_string(), "owner": "o".repeat(500), "ttlMs": 600_000});
        post(client, "locks/acquire", body)
    };
    let first: Value = serde_json::from_slice(&acquire(0).await.body).unwrap();
    join_all((1..50).map(acquire)).await;
    assert_rejected(&acquire(50).await);
    let token = &first["token"];
    assert_ok(
        &post(client, "locks/renew", json!({"name": "0", "token": token, "ttlMs": 600_000})).await,
    );
    assert_ok(&post(client, "locks/release", json!({"name": "0", "token": token})).await);

    client.remove(&Key::new("large")).await.acknowledged();
    client.publish(&key, "grows again").await.acknowledged();
}

#[tokio::test]
async fn logins_and_access_changes_continue_over_quota() {
    let mut auth = AuthCluster::start_with(1, options()).await;
    let token = auth.token("nacos").to_owned();
    exceed_quota(&mut auth.cluster, &[("accessToken", &token)]).await;
    assert!(log_in(auth.cluster.client(0), "dev", PASSWORD).await.is_some());
    admin_ok(&auth.cluster, &["role", "grant", "cleaner", "public:*:*", "rw"]).await;
    admin_ok(&auth.cluster, &["role", "bind", "cleaner", "dev"]).await;
    let path = "/nacos/v1/cs/configs?group=G&dataId=";
    assert_eq!(auth.request_as("dev", "POST", &format!("{path}a&content=x")).await.0, 429);
    assert_eq!(auth.request_as("dev", "DELETE", &format!("{path}large")).await.0, 200);
    assert_eq!(auth.request_as("dev", "POST", &format!("{path}a&content=x")).await.0, 200);
}

#[tokio::test]
#[ignore = "system: needs prlimit"]
async fn default_quota_follows_smallest_voter_even_while_it_is_down() {
    let mut cluster = Cluster::prepare(3, &Options::default().with(FLAG, "1GiB")).await;
    cluster.node(2).set_flag(FLAG, "auto");
    cluster.node(2).set_wrapper(memory_cap(2048 * MIB));
    let clients = cluster.clients();
    let wait_for_quota = async |nodes: usize, mib: u64| {
        for client in &clients[..nodes] {
            wait_until_eq(mib * MIB, || gauge(client, QUOTA)).await;
        }
    };
    cluster.start_all();
    cluster.wait_ready().await;
    wait_for_quota(3, 384).await;

    cluster.node(2).kill();
    cluster.node(0).kill();
    cluster.node(0).start();
    cluster.wait_ready().await;
    wait_for_quota(2, 384).await;

    cluster.node(2).set_flag(FLAG, "500MiB");
    cluster.node(2).start();
    cluster.wait_ready().await;
    wait_for_quota(3, 500).await;
}

#[tokio::test]
async fn gray_release_is_promoted_at_full_quota() {
    let cluster = Cluster::start_standalone(&options().with(FLAG, "1MiB")).await;
    let (client, content) = (cluster.client(0), "x".repeat(330_000));
    let [a, b, c] = ["a", "b", "c"].map(Key::new);
    for key in [&a, &b, &c] {
        client.publish(key, "old").await.acknowledged();
        let form = format!("group=G&dataId={}&tag=t&content={content}", key.data_id);
        assert_ok(&client.post_form("/nacos/v1/cs/configs", &[], &form).await.unwrap());
    }
    assert_rejected(&client.try_publish(&a, &content.to_uppercase()).await.unwrap());
    let url = format!("http://{}", client.address());
    let promote = ["config", "--server", &url, "gray", "promote", "G/a", "--tag", "t"];
    quorate_with(&promote, &[], "").await.expect_success();
    assert!(client.read(&a).await.unwrap() == content && gauge(client, USED).await < MIB);

    // Promotions that never stop their releases cannot keep adding data.
    client.publish(&b, &content).await.acknowledged();
    assert_rejected(&client.try_publish(&c, &content).await.unwrap());
}

#[tokio::test]
async fn pending_rollouts_stop_at_their_allowance() {
    let mut cluster = Cluster::start_standalone(&options()).await;
    exceed_quota(&mut cluster, &[]).await;
    let later_ms = (std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() + 3600) * 1000;
    let schedule = |change: Value| {
        post(cluster.client(0), "rollouts", json!({"changes": [change], "notBefore": later_ms}))
    };
    let smaller = publish("large", &"x".repeat(60_000));
    assert_ok(&schedule(smaller.clone()).await);
    assert_rejected(&schedule(smaller).await);
    assert_ok(&schedule(remove("large")).await);
}
