//! The readers of configurations, unused configurations, and the callers of services.

use std::time::Instant;

use hickory_proto::rr::RecordType;
use serde_json::{Value, json};

use super::Cli;
use crate::auth::fixture::{AuthCluster, admin_ok, config_path};
use crate::harness::{Client, Cluster, GrpcClient, Key, Options, payload, wait_until_eq};
use crate::naming::dns::{dns_address, encode_query, query_udp};

/// Returns some fields of each row, separated by spaces and sorted.
fn columns(rows: &Value, fields: &[&str]) -> Vec<String> {
    let line = |row: &Value| {
        let cells: Vec<_> = fields.iter().map(|it| row[it].to_string().replace('"', "")).collect();
        cells.join(" ")
    };
    let mut lines: Vec<_> = rows.as_array().expect("rows").iter().map(line).collect();
    lines.sort();
    lines
}

fn key(data_id: &str) -> Key {
    Key { group: "DEFAULT_GROUP".to_owned(), ..Key::new(data_id) }
}

async fn get_as(client: &Client, application: &str, path: &str) {
    let response = client.get_with(path, &[("Client-AppName", application)]).await.unwrap();
    assert_eq!(response.status, 200, "{path}: {}", response.text());
}

impl Cli {
    async fn unused(&self, period: &str) -> Vec<String> {
        columns(&self.json(&format!("config list --unused {period} --force")).await, &["dataId"])
    }
}

#[tokio::test]
async fn unused_list_omits_read_listened_new_and_internal_configs() {
    let cluster = Cluster::start(1).await;
    let (cli, client) = (Cli::new(&cluster), cluster.client(0));
    for name in ["v1", "v3", "grpc", "listened", "idle", "QUORATE/notes"] {
        cli.publish(name, "x").await;
    }
    get_as(client, "billing", "/nacos/v1/cs/configs?dataId=v1&group=DEFAULT_GROUP").await;
    get_as(client, "cron", "/nacos/v3/client/cs/config?dataId=v3&groupName=DEFAULT_GROUP").await;
    let mut grpc = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    grpc.query(&key("grpc")).await.unwrap().expect("content");
    grpc.listen(&[(&key("listened"), "x")]).await.unwrap();
    cli.ok("config get idle").await;
    cli.ok("config export ~/all.zip").await;

    assert_eq!(cli.unused("30d").await, ["idle"]);
    let text = cli.ok("config list --unused 30d --force").await;
    assert!(text.contains("observation began at 20") && text.contains("incomplete"), "{text}");
    wait_until_eq("idle v1 v3".to_owned(), async || cli.unused("2s").await.join(" ")).await;
    let started = Instant::now();
    drop(grpc);
    client.publish(&key("new"), "x").await.acknowledged();
    wait_until_eq(6, async || {
        let unused = cli.unused("2s").await;
        assert!(unused.len() <= 4 || started.elapsed().as_secs() >= 2, "too early: {unused:?}");
        unused.len()
    })
    .await;
    let rows = cli.json("config list --unused 2s").await;
    assert_eq!(rows[0]["unused"]["isConclusive"], true);
    Cli::check(&cli.run("config list --unused 30", "").await, 2, "such as 30d");
    cli.fails("config readers typo", "not found").await;
}

#[tokio::test]
async fn delete_prints_listeners_last_read_and_working_undo_command() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    cli.publish("a", "x").await;
    cli.publish("b", "y").await;
    get_as(cluster.client(0), "billing", "/nacos/v1/cs/configs?dataId=a&group=DEFAULT_GROUP").await;
    let mut grpc = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    grpc.listen(&[(&key("a"), "x")]).await.unwrap();
    let deleted = cli.run("config delete a b --yes", "").await;
    for text in ["a: 1 listener; last read at", "by billing 127.", "b: 0 listeners; no read"] {
        Cli::check(&deleted, 0, text);
    }
    cli.ok(deleted.stderr.split_once("run: quorate ").expect("a command").1.trim()).await;
    assert_eq!(cli.ok("config get b").await, "y");
}

#[tokio::test]
async fn readers_survive_restart_and_every_loss_is_reported() {
    let mut cluster = Cluster::start(3).await;
    let cli = Cli::new(&cluster);
    let revision = cli.publish("a", "x").await;
    let path = format!("/nacos/v1/cs/configs?dataId=a&group=DEFAULT_GROUP&min-revision={revision}");
    for (at, application) in [(1, "moving"), (2, "moving"), (2, "cron")] {
        get_as(cluster.client(at), application, &path).await;
    }
    let before = cli.json("config readers a").await;
    assert_eq!(columns(&before["configs"][0]["readers"], &["application"]), ["cron", "moving"]);
    let restart = async |cluster: &mut Cluster| {
        cluster.node(2).start();
        cluster.wait_ready().await;
        let silent = async || cli.json("config readers a").await["silentNodes"].clone();
        wait_until_eq(json!(0), silent).await;
        cli.json("config readers a").await
    };

    cluster.node(2).stop().await;
    cli.fails("config list --unused 1s", "1 node did not respond").await;
    assert_eq!(restart(&mut cluster).await, before);

    cluster.node(2).kill();
    let crashed = restart(&mut cluster).await;
    assert_eq!(crashed["configs"], before["configs"]);
    cli.fails("config list --unused 1h", "a node crashed or was down").await;
    assert_eq!(crashed["gaps"].as_array().map(Vec::len), Some(1));

    cluster.node(2).stop().await;
    std::fs::write(cluster.node(2).data_dir().join("usage.json"), "{").unwrap();
    let damaged = restart(&mut cluster).await;
    assert!(damaged["observedSince"].as_u64() > before["configs"][0]["lastRead"].as_u64());

    cli.ok(&format!("cluster remove {}", cluster.node(2).peer())).await;
    let since = async || cli.json("config readers a").await["observedSince"].as_u64();
    let has_restarted = async || since().await > damaged["observedSince"].as_u64();
    wait_until_eq(true, has_restarted).await;
}

#[tokio::test]
async fn callers_include_every_protocol_and_outlive_their_connection() {
    let options = Options::default().with("--dns-listen", "127.0.0.1:0");
    let cluster = Cluster::start_standalone(&options).await;
    let (cli, node) = (Cli::new(&cluster), &cluster.nodes()[0]);
    cli.ok("service register g/orders 127.0.0.8:80 --ephemeral").await;
    cli.ok("service register g/cart 127.0.0.9:80 --ephemeral").await;
    let mut web = GrpcClient::set_up_with_version(node.grpc(), "web-sdk").await.unwrap();
    let mut job = GrpcClient::set_up_with_version(node.grpc(), "job-sdk").await.unwrap();
    let body = |service| {
        json!({"namespace": "public", "groupName": "g", "serviceName": service, "subscribe": true,
            "type": "registerInstance", "instance": {"ip": "127.0.0.7", "port": 80}})
    };
    assert!(web.request("InstanceRequest", &body("web")).await.unwrap().is_success());
    for service in ["orders", "ledger", "Dubbo-Nacos-Test"] {
        assert!(web.request("SubscribeServiceRequest", &body(service)).await.unwrap().is_success());
    }
    for service in ["orders", "cart"] {
        assert!(job.request("ServiceQueryRequest", &body(service)).await.unwrap().is_success());
    }
    let list = "/nacos/v1/ns/instance/list?serviceName=g@@orders";
    get_as(node.client(), "unknown", &format!("{list}&clientIP=127.0.0.9")).await;
    let query = encode_query("orders.g.public.quorate.", RecordType::A, None);
    query_udp(dns_address(node).await, &query).await;

    let callers = async || {
        let report = cli.json("service callers g/orders").await;
        columns(&report["callers"], &["protocol", "application", "isSubscribed"]).join(", ")
    };
    let dependencies = async |name: &str| {
        let report = cli.json(&format!("service subscribers g/{name}")).await;
        columns(&report["dependencies"], &["name", "status"])
    };
    let expected = "dns  false, grpc test false, grpc test true, http cart false";
    assert_eq!(callers().await, expected);
    assert_eq!(dependencies("cart").await, ["orders ok"]);
    drop(web);
    wait_until_eq(expected.replace("true", "false"), callers).await;
    assert_eq!(dependencies("web").await, ["ledger null", "orders ok"]);

    get_as(node.client(), "unknown", &format!("{list}&app=a%1B%5B2J")).await;
    let text = cli.ok("service subscribers g/orders").await;
    assert!(text.contains("cart (inferred)") && text.contains("a\\u{1b}[2J"), "{text}");
    cli.fails("service subscribers g/typo", "not found").await;
}

#[tokio::test]
async fn subscriber_is_named_by_its_header_or_else_its_config_connection() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let (cli, node) = (Cli::new(&cluster), &cluster.nodes()[0]);
    cli.ok("service register g/orders 127.0.0.8:80 --ephemeral").await;
    let mut config = GrpcClient::set_up(node.grpc()).await.unwrap();
    config.query(&Key::new("app.yml")).await.unwrap();
    let setup = json!({"clientVersion": "Test:v1", "abilityTable": {},
        "labels": {"source": "sdk", "module": "naming"}});
    let body = json!({"namespace": "public", "groupName": "g", "serviceName": "orders",
        "subscribe": true});
    let mut connections = Vec::new();
    for name in ["", "watcher"] {
        let mut naming = GrpcClient::connect(node.grpc()).await.unwrap();
        naming.open_stream(payload("ConnectionSetupRequest", setup.to_string())).await.unwrap();
        naming.next().await.unwrap();
        let headers = [("app", name)];
        let response = naming.request_with("SubscribeServiceRequest", &headers, &body).await;
        assert!(response.unwrap().is_success());
        connections.push(naming);
    }
    wait_until_eq("test true, watcher true".to_owned(), async || {
        let report = cli.json("service callers g/orders").await;
        columns(&report["callers"], &["application", "isSubscribed"]).join(", ")
    })
    .await;
    drop(connections);
}

#[tokio::test]
async fn usage_hides_what_viewer_may_not_read() {
    let auth = AuthCluster::start(1).await;
    let [admin, dev] = ["nacos", "dev"].map(|user| Cli::logged_in(&auth, user));
    admin.ok("service register dev/g/web 127.0.0.8:80 --ephemeral").await;
    admin.ok("service register prod/g/hidden 127.0.0.9:80 --ephemeral").await;
    for query in [
        "web&namespaceId=dev&clientIP=127.0.0.9",
        "hidden&namespaceId=prod&clientIP=127.0.0.8",
        // An address alone does not assign a client to a service in another namespace.
        "web&namespaceId=dev&clientIP=127.0.0.8",
        "db&namespaceId=prod&clientIP=127.0.0.9",
    ] {
        let path = format!("/nacos/v1/ns/instance/list?serviceName=g@@{query}");
        assert_eq!(auth.request_as("nacos", "GET", &path).await.0, 200);
    }
    assert_eq!(admin.ok("service callers dev/g/web").await.matches("hidden").count(), 2);
    assert!(!dev.ok("service callers dev/g/web --json").await.contains("hidden"));
    dev.fails("service callers prod/g/hidden", "permission denied").await;

    assert_eq!(auth.request_as("one", "GET", &config_path("prod", "app.yml")).await.0, 200);
    assert_eq!(auth.request_as("one", "GET", &config_path("prod", "other")).await.0, 403);
    let report = admin.json("config readers prod/orders/app.yml").await;
    assert_eq!(columns(&report["configs"][0]["readers"], &["user"]), ["one"]);
    assert_eq!(admin.unused("1d").await, ["a", "other"]);
    admin_ok(&auth.cluster, &["role", "grant", "developer", "prod:*:*", "m"]).await;
    assert_eq!(dev.unused("1d").await, ["a"]);
    dev.fails("config readers prod/orders/app.yml", "permission denied").await;
}
