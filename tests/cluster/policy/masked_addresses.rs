//! The client addresses in a rollout, which only a user with `r` sees.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use quorate_core::content::Md5;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::caller::{Caller, GROUP, ok};
use crate::auth::fixture::{AuthCluster, admin_ok};
use crate::events::watch::EventStream;
use crate::gates::apps::{TIMEOUT, connect};
use crate::gates::rollback::serve_health;
use crate::harness::{GrpcClient, Options, wait_until};

const MASKED: &str = "<quorate:masked>";

/// A node with the config `app`, and users with `r` and with `m`.
struct Readers {
    auth: AuthCluster,
    admin: Caller,
    plain: Caller,
    masked: Caller,
    /// The revision before any rollout.
    start: u64,
}

impl Readers {
    async fn start() -> Self {
        let options = Options::default().with("--rollout-check-interval", "100ms");
        let auth = AuthCluster::start_with(1, options).await;
        let admin = Caller::new(auth.cluster.client(0), "dev").with_token(auth.token("nacos"));
        let start = admin.publish("app", "old").await.revision();
        let plain = admin.new_user(&auth, "plain", "r").await;
        let masked = admin.new_user(&auth, "masked", "mv").await;
        Self { auth, admin, plain, masked, start }
    }

    async fn start_client(&self, address: &str) -> GrpcClient {
        let mut client = connect(self.auth.cluster.nodes()[0].grpc(), address, json!({})).await;
        self.read_and_listen(&mut client).await;
        client
    }

    async fn read_and_listen(&self, client: &mut GrpcClient) {
        let token = &self.plain.token;
        let mut key = json!({"tenant": "dev", "group": GROUP, "dataId": "app"});
        let read = client.request_as(token, "ConfigQueryRequest", &key).await.unwrap();
        let content = read.body["content"].as_str().unwrap();
        key["md5"] = Md5::compute(content.as_bytes()).to_string().into();
        let body = json!({"listen": true, "configListenContexts": [key]});
        let response = client.request_as(token, "ConfigBatchListenRequest", &body).await.unwrap();
        assert!(response.is_success(), "{response:?}");
    }

    async fn roll_out(&self, mut first: Value, gates: Value) -> u64 {
        first["bake"] = "1h".into();
        let strategy = json!({"steps": [first, {"percent": 100, "bake": "1h"}], "gates": gates});
        let changes = self.admin.changes(GROUP, "app", "new");
        self.admin.request(&json!({"changes": changes, "strategy": strategy})).await
    }

    async fn wait_for(&self, id: u64, condition: impl Fn(&Value) -> bool) {
        let check = async || Some(self.plain.rollout(id).await).filter(&condition);
        wait_until("the rollout", TIMEOUT, check).await;
    }

    /// Returns all events that a caller receives. A change that both readers see ends them.
    async fn events(&self, caller: &Caller) -> String {
        admin_ok(&self.auth.cluster, &["role", "grant", "masked", "dev:*:config/end", "r"]).await;
        let end = self.admin.publish("end", &caller.token).await.revision();
        let headers = [("accessToken", &*caller.token)];
        let query = format!("after={}", self.start);
        let mut watch = EventStream::open(&caller.client, &query, &headers).await;
        let mut events = String::new();
        while let Some(event) = watch.next().await.filter(|it| it["revision"] != end) {
            events += &event.to_string();
        }
        events
    }

    /// Asserts that the routes and commands show `address` to the user with `r` alone.
    async fn assert_masked(&self, number: u64, address: &str) {
        let id = number.to_string();
        for (caller, is_shown) in [(&self.plain, true), (&self.masked, false)] {
            let mut outputs = Vec::new();
            for route in [&*format!("rollouts/{id}?diff=true"), "rollouts", "problems"] {
                outputs.push(ok(&caller.get(&format!("/quorate/v1/{route}")).await).to_string());
            }
            outputs.push(caller.cli(&["rollout", "show", &id], "").await.expect_success());
            for text in outputs {
                let found = (text.contains(address), text.contains(MASKED));
                assert_eq!(found, (is_shown, !is_shown), "{text}");
            }
        }
        let reach = self.masked.post("changes/reach", &json!({"rollout": number})).await;
        assert!(!ok(&reach).to_string().contains(address), "{reach:?}");
        for route in ["history", "gray", "configs/rollouts"] {
            let text = ok(&self.masked.get(&format!("/quorate/v1/{route}")).await).to_string();
            assert!(!text.contains(address), "{route}: {text}");
        }
    }
}

#[tokio::test]
async fn masked_reader_sees_no_address_after_rollback() {
    const ADDRESS: &str = "127.0.41.7";
    let readers = Readers::start().await;
    let listener = TcpListener::bind((ADDRESS, 0)).await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let status = Arc::new(AtomicU16::new(200));
    let mut server = JoinSet::new();
    server.spawn(serve_health(listener, Arc::clone(&status)));
    let mut client = readers.start_client(ADDRESS).await;
    let gates = json!([{"type": "probe", "path": "/health", "port": port}]);
    let id = readers.roll_out(json!({"addresses": [ADDRESS, "127.0.41.70"]}), gates).await;
    client.next_push("ConfigChangeNotifyRequest").await.unwrap();
    readers.read_and_listen(&mut client).await;
    status.store(503, Ordering::Relaxed);
    readers.wait_for(id, |it| it["unrecovered"] == json!([ADDRESS])).await;

    readers.assert_masked(id, ADDRESS).await;
    assert!(readers.events(&readers.plain).await.contains(ADDRESS));
    assert!(!readers.events(&readers.masked).await.contains(ADDRESS));
    let rollout = readers.masked.rollout(id).await;
    assert_eq!(rollout["unrecovered"], json!([MASKED]), "an empty list means recovered");
    assert_eq!(rollout["strategy"]["steps"][0]["addresses"], json!([MASKED, MASKED]));
    assert!(rollout["cause"]["message"].to_string().contains("returned status 503"), "{rollout}");
}

#[tokio::test]
async fn masked_reader_sees_no_host_name_in_paused_rollout() {
    const ADDRESS: &str = "node-7.shop";
    let readers = Readers::start().await;
    let _clients = [readers.start_client(ADDRESS).await, readers.start_client(ADDRESS).await];
    let id = readers.roll_out(json!({"count": 1}), json!([])).await;
    let has_live_gate = |it: &Value| it["gates"].to_string().contains(ADDRESS);
    readers.wait_for(id, |it| it["state"] == "paused" && has_live_gate(it)).await;
    readers.assert_masked(id, ADDRESS).await;

    let writer = readers.admin.new_user(&readers.auth, "writer", "mw").await;
    let aborted = ok(&writer.act(id, "abort").await).to_string();
    assert!(aborted.contains(MASKED) && !aborted.contains(ADDRESS), "{aborted}");
}
