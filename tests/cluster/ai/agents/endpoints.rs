//! Live endpoints in the cards of both protocol versions, on three nodes.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::fixture::{
    A2A, AgentAdmin, AgentConnection, STORED_URL, card, column, data, endpoint, with,
};
use crate::harness::{Cluster, Options, wait_until_eq};

const BOT: &str = "Bot 1";
const BOT_SERVICE: &str = "____:Bot_032_049::1.0";
const FIRST: &str = "http://127.0.0.1:8001";
const SECOND: &str = "https://127.0.0.1:8002/a2a?x=1";

/// Waits until every node lists these URLs in the latest card.
async fn await_urls(cluster: &Cluster, name: &str, expected: &[&str]) {
    for node in 0..3 {
        let admin = AgentAdmin::new(cluster, node);
        let urls = || async {
            let response = admin.get(name, "").await;
            let card = (response.status == 200).then(|| data(&response))?;
            Some(BTreeSet::from_iter(column(&card["supportedInterfaces"], "url")))
        };
        wait_until_eq(Some(expected.iter().map(|it| (*it).to_owned()).collect()), urls).await;
    }
}

#[tokio::test]
async fn agent_cards_show_live_endpoints_on_every_node() {
    let cluster = Cluster::start_with(3, &Options::default().long_write_deadline()).await;
    let [mut first, second] = start_replicas(&cluster).await;
    check_results_are_stable(&cluster).await;
    check_unavailable_endpoints_are_left_out(&cluster).await;

    let address = endpoint(8001, "1.0");
    assert!(first.change_endpoint("deregisterEndpoint", BOT, &address).await.is_success());
    await_urls(&cluster, BOT, &[SECOND]).await;
    drop(second);
    await_urls(&cluster, BOT, &[STORED_URL]).await;

    check_new_card_with_batch(&cluster).await;
}

/// Two replicas release one card at the same time. One registers its endpoint before the card exists.
async fn start_replicas(cluster: &Cluster) -> [AgentConnection; 2] {
    let mut first = AgentConnection::open(cluster, 0).await;
    let mut second = AgentConnection::open(cluster, 1).await;
    first.register(BOT, &endpoint(8001, "1.0")).await;
    let card = card(BOT, "1.0");
    tokio::join!(first.release(&card, false), second.release(&card, false));
    let secure = json!({"supportTls": true, "path": "a2a", "query": "x=1"});
    second.register(BOT, &with(endpoint(8002, "1.0"), &secure)).await;
    await_urls(cluster, BOT, &[FIRST, SECOND]).await;

    let admin = AgentAdmin::new(cluster, 2);
    assert_eq!(column(&admin.versions(BOT).await, "version"), ["1.0"]);
    let stored = [("agentName", BOT), ("registrationType", "URL")];
    let stored = data(&admin.send("GET", A2A, &stored).await);
    assert_eq!((&stored["url"], &stored["registrationType"]), (&card["url"], &json!("SERVICE")));
    let live = admin.send("GET", "/quorate/v1/agent-cards/endpoints", &[("name", BOT)]).await;
    let live: Value = serde_json::from_str(live.text()).unwrap();
    assert_eq!(column(&live["endpoints"], "url"), [FIRST, SECOND]);

    let service = [("groupName", "agent-endpoints"), ("serviceName", BOT_SERVICE)];
    let instances = data(&admin.send("GET", "/nacos/v3/admin/ns/instance/list", &service).await);
    assert_eq!(instances[1]["metadata"]["__nacos.agent.endpoint.path__"], "a2a");
    [first, second]
}

/// Subscribers poll, and report any difference between two responses as a change.
async fn check_results_are_stable(cluster: &Cluster) {
    let mut preferred = BTreeSet::new();
    // All of 40 connections prefer the same endpoint with a probability of 2^-39.
    for number in 0..40 {
        let mut subscriber = AgentConnection::open(cluster, number % 3).await;
        let first = subscriber.query(BOT, &json!({})).await;
        for _ in 0..5 {
            assert_eq!(subscriber.query(BOT, &json!({})).await.text, first.text);
        }
        let card = &first.body["agentCardDetailInfo"];
        assert_eq!(column(&card["additionalInterfaces"], "url"), [FIRST, SECOND]);
        assert_eq!(card["supportedInterfaces"][0]["url"], card["url"]);
        preferred.insert(card["url"].to_string());
    }
    assert_eq!(preferred.len(), 2);
}

async fn check_unavailable_endpoints_are_left_out(cluster: &Cluster) {
    let admin = AgentAdmin::new(cluster, 0);
    let send = async |method, path, more: &[(&str, &str)]| {
        let service = [("groupName", "agent-endpoints"), ("ip", "127.0.0.1")];
        data(&admin.send(method, path, &[&service, more].concat()).await);
    };
    let path = "/nacos/v3/admin/ns/instance";
    let first = [("serviceName", BOT_SERVICE), ("port", "8001")];
    for change in [("enabled", "false"), ("weight", "0")] {
        send("PUT", path, &[first[0], first[1], change]).await;
        await_urls(cluster, BOT, &[SECOND]).await;
        send("PUT", path, &[first[0], first[1], ("enabled", "true"), ("weight", "1")]).await;
        await_urls(cluster, BOT, &[FIRST, SECOND]).await;
    }

    // Persistent instances without health checks keep the health that an operator sets.
    let service = ("serviceName", "fixed::1");
    let fixed = [("agentCard", &*card("fixed", "1").to_string()), ("registrationType", "SERVICE")];
    data(&admin.send("POST", A2A, &fixed).await);
    send("POST", "/nacos/v3/admin/ns/service", &[service, ("ephemeral", "false")]).await;
    let no_check = [
        service,
        ("clusterName", "DEFAULT"),
        ("checkPort", "80"),
        ("useInstancePort4Check", "true"),
        ("healthChecker", r#"{"type":"NONE"}"#),
    ];
    send("PUT", "/nacos/v3/admin/ns/cluster", &no_check).await;
    for (port, healthy) in [("1", "true"), ("2", "false")] {
        let instance = [service, ("ephemeral", "false"), ("port", port), ("healthy", healthy)];
        send("POST", path, &instance).await;
    }
    await_urls(cluster, "fixed", &["http://127.0.0.1:1"]).await;
}

/// Java releases an A2A 1.0 card and a batch of endpoints, and Python reads the card.
async fn check_new_card_with_batch(cluster: &Cluster) {
    let mut java = AgentConnection::open(cluster, 0).await;
    let interface = json!({"url": STORED_URL, "protocolBinding": "GRPC", "protocolVersion": "1.0"});
    let card = json!({"name": "modern", "version": "1", "supportedInterfaces": [interface]});
    java.release(&card, false).await;
    java.release(&with(card, &json!({"version": "2"})), false).await;
    let batch = json!([
        with(endpoint(9001, "1"), &json!({"path": "/rpc", "protocolVersion": "0.3"})),
        with(endpoint(9001, "1"), &json!({"path": "/rest", "transport": "HTTP+JSON"})),
        with(endpoint(9002, "1"), &json!({"protocol": "grpc", "transport": "GRPC", "tenant": "t"})),
    ]);
    assert_eq!(java.register_batch("modern", &batch).await.body["type"], "batchRegisterEndpoint");
    let urls = ["grpc://127.0.0.1:9002", "http://127.0.0.1:9001/rest", "http://127.0.0.1:9001/rpc"];
    await_urls(cluster, "modern", &urls).await;
    cluster.wait_converged().await;

    let mut python = AgentConnection::open(cluster, 1).await;
    let live = python.latest("modern").await;
    assert_eq!(
        live["supportedInterfaces"][0],
        json!({"url": urls[0], "transport": "GRPC", "protocolBinding": "GRPC",
            "protocolVersion": "1.0", "tenant": "t"})
    );
    assert_eq!(column(&live["additionalInterfaces"], "protocolVersion"), ["1.0", "1.0", "0.3"]);
    assert_eq!(live["url"], urls[2]);
    for field in
        ["description", "capabilities", "skills", "defaultInputModes", "defaultOutputModes"]
    {
        assert!(!live[field].is_null(), "Python requires {field}");
    }
    // Python 3.2.0 swaps the two fields.
    for (version, kind, expected) in [
        (json!("2"), json!(null), ["2", STORED_URL]),
        (json!("1"), json!("URL"), ["1", STORED_URL]),
        (json!(null), json!("2"), ["2", STORED_URL]),
        (json!("URL"), json!(null), ["1", STORED_URL]),
        (json!("SERVICE"), json!("1"), ["1", urls[2]]),
        (json!(""), json!(""), ["1", urls[2]]),
    ] {
        let query = json!({"version": version, "registrationType": kind});
        let card = &python.query("modern", &query).await.body["agentCardDetailInfo"];
        assert_eq!([&card["version"], &card["url"]], expected, "{query}");
    }

    // A deregistration removes every transport at its address and port, and no other endpoint.
    for port in [9003, 9001, 9001] {
        let address = endpoint(port, "1");
        assert!(java.change_endpoint("deregisterEndpoint", "modern", &address).await.is_success());
    }
    await_urls(cluster, "modern", &urls[..1]).await;
    assert!(java.change_endpoint("deregisterEndpoint", "modern", &batch[2]).await.is_success());
    await_urls(cluster, "modern", &[STORED_URL]).await;

    assert!(java.register_batch("modern", &json!([batch[0]])).await.is_success());
    await_urls(cluster, "modern", &urls[2..]).await;
}
