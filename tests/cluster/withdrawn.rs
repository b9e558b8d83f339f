//! Revoking and restoring roles and credentials.

use std::time::Duration;

use serde_json::json;

use crate::harness::{Client, Cluster, GrpcClient, Options, READY, wait_until, within};
use crate::rights::{Guarded, PASSWORD, config, log_in, operate, run};

/// Waits until the server closes the connection.
async fn ended(client: &mut GrpcClient) {
    let over = async { while let Ok(Some(_)) = client.next().await {} };
    within("the end of the connection", READY, over).await;
}

/// Clients register only once per connection. When a role is restored, the server closes the
/// connection so that the client registers again.
#[tokio::test]
async fn who_gets_a_role_back_registers_anew() {
    let guarded = Guarded::start(1).await;
    let cluster = &guarded.cluster;
    let mut client = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let instance = json!({"namespace": "dev", "serviceName": "s", "type": "registerInstance",
        "instance": {"ip": "127.0.0.1", "port": 80}});
    let told = client.ask_as(guarded.token("dev"), "InstanceRequest", &instance).await.unwrap();
    assert!(told.is_success(), "{:?}", told.body);
    run(cluster, &["role", "unbind", "developer", "dev"]).await;
    let list = "/nacos/v1/ns/instance/list?serviceName=s&namespaceId=dev";
    wait_until("the instance to be deregistered", READY, async || {
        (!guarded.ask("nacos", "GET", list).await.1.contains("127.0.0.1")).then_some(())
    })
    .await;
    // A change to another user's permissions does not affect the connection.
    run(cluster, &["role", "grant", "reader", "prod:x:*", "r"]).await;
    assert!(client.ask("HealthCheckRequest", &json!({})).await.unwrap().is_success());
    run(cluster, &["role", "bind", "developer", "dev"]).await;
    ended(&mut client).await;
}

#[tokio::test]
async fn tokens_of_who_was_disabled_stay_ended() {
    let guarded = Guarded::start(1).await;
    let cluster = &guarded.cluster;
    let read = async || guarded.ask("dev", "GET", &config("dev", "a")).await.0;
    assert_eq!(read().await, 200);
    run(cluster, &["user", "disable", "dev"]).await;
    assert_eq!(read().await, 403);
    run(cluster, &["user", "enable", "dev"]).await;
    assert_eq!(read().await, 403);
    assert!(log_in(cluster.client(0), "dev", PASSWORD).await.is_some());
}

#[tokio::test]
async fn what_was_taken_from_anybody_does_not_come_back_with_the_mode() {
    let guarded = Guarded::start(1).await;
    let metrics = async || guarded.ask("", "GET", "/metrics").await.0;
    assert_eq!(metrics().await, 200);
    run(&guarded.cluster, &["role", "remove", "anonymous"]).await;
    assert_eq!(metrics().await, 403);
    for mode in [&["auth", "observe"][..], &["auth", "enforce", "--anyway"]] {
        run(&guarded.cluster, mode).await;
    }
    assert_eq!(metrics().await, 403);
}

/// An old password stays valid during the overlap, and so do the connections that it authenticated.
#[tokio::test]
async fn a_connection_ends_with_what_opened_it() {
    let guarded = Guarded::start(1).await;
    let cluster = &guarded.cluster;
    let mut client = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let key = json!({"dataId": "a", "group": "g", "tenant": "dev"});
    let told = client.ask_as(guarded.token("dev"), "ConfigQueryRequest", &key).await.unwrap();
    assert!(told.is_success(), "{:?}", told.body);
    run(cluster, &["user", "password", "dev", "--generate", "--overlap", "2s"]).await;
    assert_eq!(
        guarded.ask("dev", "GET", &config("dev", "a")).await.0,
        200,
        "the token is valid during the overlap"
    );
    ended(&mut client).await;
    assert_eq!(guarded.ask("dev", "GET", &config("dev", "a")).await.0, 403);
}

async fn read(client: &Client, agent: &str) {
    let agent = [("User-Agent", agent)];
    client.get_with(&config("prod", "app.yml"), &agent).await.unwrap();
}

/// Denials are retained for a day, including across restarts.
#[tokio::test]
async fn refusals_outlive_a_restart_and_are_of_their_client() {
    let options = Options::default().with("--auth", "observe");
    let mut cluster = Cluster::alone(&options).await;
    let made = "/nacos/v3/auth/user/admin?password=x";
    assert_eq!(cluster.client(0).call("POST", made).await.unwrap().status, 200);
    for agent in ["curl/8", "orders/1.0", "orders/1.0"] {
        read(cluster.client(0), agent).await;
    }
    cluster.node(0).stop().await;
    cluster.node(0).start();
    cluster.ready().await;
    let refusals = run(&cluster, &["auth", "refusals", "--json"]).await;
    let refusals: serde_json::Value = serde_json::from_str(&refusals).unwrap();
    let rows = refusals["refusals"].as_array().unwrap();
    let mut counts: Vec<_> =
        rows.iter().map(|row| (row["client"].as_str().unwrap(), &row["count"])).collect();
    counts.sort_unstable_by_key(|(client, _)| *client);
    assert_eq!(counts, [("curl/8", &json!(1)), ("orders/1.0", &json!(2))]);
    let refused = operate(&cluster, &["auth", "enforce"]).await.refused();
    assert!(refused.contains("orders/1.0: r prod:orders, last at "), "{refused}");
    // A list from which enforcement would filter rows also counts as a denial.
    run(&cluster, &["role", "grant", "anonymous", "dev:*:*", "r"]).await;
    let published = format!("{}&content=x", config("prod", "app.yml"));
    assert_eq!(cluster.client(0).call("POST", &published).await.unwrap().status, 200);
    let list =
        "/nacos/v3/admin/cs/config/list?pageNo=1&pageSize=9&namespaceId=prod&dataId=&groupName=";
    let agent = [("User-Agent", "lists/1")];
    assert_eq!(cluster.client(0).get_with(list, &agent).await.unwrap().status, 200);
    wait_until("a denial for the filtered list", Duration::from_secs(5), async || {
        let refusals = run(&cluster, &["auth", "refusals"]).await;
        refusals
            .lines()
            .any(|line| line.contains("lists/1") && line.contains("prod:orders"))
            .then_some(())
    })
    .await;
}

/// Callers share connections behind a proxy. Each sends two requests, so that the second hits the
/// connection's auth cache.
#[tokio::test]
async fn callers_that_share_a_connection_have_their_own_rights() {
    let guarded = Guarded::start(1).await;
    let cluster = &guarded.cluster;
    let mut grpc = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let http = Client::new(cluster.client(0).address());
    let mut check = async |token: &str, may: bool| {
        let query = json!({"tenant": "dev", "group": "g", "dataId": "absent"});
        let path = "/nacos/v1/cs/configs?tenant=dev&group=g&dataId=absent";
        for _ in 0..2 {
            let status = http.get_with(path, &[("accessToken", token)]).await.unwrap().status;
            let told = grpc.ask_as(token, "ConfigQueryRequest", &query).await.unwrap();
            let want = if may { (404, Some(300)) } else { (403, Some(403)) };
            assert_eq!((status, told.body["errorCode"].as_u64()), want, "{token}");
        }
    };
    let dev = guarded.token("dev");
    for other in [guarded.token("one"), &dev.replacen('e', "f", 1), ""] {
        check(dev, true).await;
        check(other, false).await;
    }
    for (verb, may) in [("unbind", false), ("bind", true), ("unbind", false)] {
        check(dev, !may).await;
        run(cluster, &["role", verb, "developer", "dev"]).await;
        check(dev, may).await;
    }
}
