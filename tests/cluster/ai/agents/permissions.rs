//! A permission on one agent name reaches no other agent's documents or endpoints, and no config.

use serde_json::json;

use super::fixture::{
    A2A, AgentAdmin, AgentConnection, STORED_URL, assert_grpc_error, assert_http_error, card,
    column, data, endpoint,
};
use crate::auth::fixture::{AuthCluster, admin_ok};
use crate::harness::{Options, wait_until_eq};

#[tokio::test]
async fn agent_permission_covers_only_its_own_name() {
    let auth = AuthCluster::start_with(1, Options::default().long_write_deadline()).await;
    let cluster = &auth.cluster;
    for (name, actions) in
        [("a", "rw"), ("readable", "r"), ("settings", "rw"), ("____:b_049", "rw")]
    {
        let resource = format!("public:DEFAULT_GROUP:ai/{name}");
        admin_ok(cluster, &["role", "grant", "reader", &resource, actions]).await;
    }
    let admin = AgentAdmin::new(cluster, 0).with_token(auth.token("nacos"));
    let user = AgentAdmin::new(cluster, 0).with_token(auth.token("one"));
    for (name, version) in [("a-b", "c"), ("readable", "1"), ("b1", "1")] {
        data(&admin.create(&card(name, version)).await);
    }
    let mut grpc = AgentConnection::open(cluster, 0).await.with_token(auth.token("one"));
    grpc.release(&card("a", "1"), false).await;

    check_denials(&user, &mut grpc).await;
    check_shared_data_id(&admin, &user, &mut grpc).await;
    check_unrelated_config(&admin, &user).await;

    // In Nacos, the encoded form of `b1` is another name for it.
    assert_http_error(&user.get("____:b_049", "").await, 404, 50100, "not found");
    data(&user.delete("____:b_049", "").await);
    data(&admin.get("b1", "1").await);

    grpc.register("a", &endpoint(8001, "1")).await;
    let url = || async { data(&admin.get("a", "").await)["url"].clone() };
    assert_eq!(url().await, "http://127.0.0.1:8001");
    admin_ok(cluster, &["role", "revoke", "reader", "public:DEFAULT_GROUP:ai/a", "w"]).await;
    wait_until_eq(json!(STORED_URL), url).await;

    let audit = admin_ok(cluster, &["audit", "--json"]).await;
    assert!(audit.contains(&format!("POST {A2A}")) && audit.contains("ai/a-b"), "{audit}");
}

async fn check_denials(user: &AgentAdmin, grpc: &mut AgentConnection) {
    let page = user.list(&[]).await;
    assert_eq!(column(&page["pageItems"], "name"), ["a", "readable"]);
    assert_eq!(page["totalCount"], 2);
    assert_eq!(user.list(&[("agentName", "a-b")]).await["totalCount"], 0);
    assert_eq!(grpc.latest("readable").await["name"], "readable");
    for name in ["a-b", "absent"] {
        assert_eq!(grpc.query(name, &json!({})).await.error_code(), 403);
        for path in [A2A, &format!("{A2A}/version/list"), "/quorate/v1/agent-cards/endpoints"] {
            let response = user.send("GET", path, &[("agentName", name), ("name", name)]).await;
            assert_eq!(response.status, 403, "{path}");
        }
    }
    // The name in the card is the one that is written.
    let other = card("readable", "2");
    let release = json!({"agentName": "a", "agentCard": other});
    assert_eq!(grpc.send("ReleaseAgentCardRequest", &release).await.error_code(), 403);
    assert_eq!(user.update(&other, &[("agentName", "a")]).await.status, 403);
    assert_eq!(user.delete("readable", "").await.status, 403);
    let address = endpoint(8001, "1");
    let registered = grpc.change_endpoint("registerEndpoint", "readable", &address).await;
    assert_eq!(registered.error_code(), 403);
    assert_eq!(grpc.register_batch("readable", &json!([address])).await.error_code(), 403);
}

/// Version `b-c` of `a` has the data ID of version `c` of `a-b`.
async fn check_shared_data_id(admin: &AgentAdmin, user: &AgentAdmin, grpc: &mut AgentConnection) {
    let before = admin.config("agent-version", "a-b-c").await;
    let (colliding, text) = (card("a", "b-c"), "does not belong to this agent");
    assert_grpc_error(&grpc.try_release(&colliding, false).await, 409, text);
    assert_http_error(&user.update(&colliding, &[]).await, 409, 20005, text);
    assert_http_error(&user.get("a", "b-c").await, 404, 50101, "not found");

    // Nacos lets both indexes list the data ID, and a migration copies them.
    let index = json!({"name": "a", "versionDetails": [{"version": "b-c"}, {"version": "1"}]});
    admin.write_config("agent", "a", &index.to_string()).await;
    assert_http_error(&user.get("a", "b-c").await, 404, 50101, "not found");
    assert_http_error(&user.update(&colliding, &[]).await, 409, 20005, text);
    data(&user.delete("a", "b-c").await);
    assert_eq!(column(&user.versions("a").await, "version"), ["1"]);
    assert_eq!(admin.config("agent-version", "a-b-c").await, before);
}

async fn check_unrelated_config(admin: &AgentAdmin, user: &AgentAdmin) {
    let content = r#"{"name": "settings", "versionDetails": "whispered"}"#;
    admin.write_config("agent", "settings", content).await;
    for response in [
        user.get("settings", "").await,
        user.create(&card("settings", "1")).await,
        user.delete("settings", "").await,
    ] {
        assert!(response.status == 500 && !response.text().contains("whispered"), "{response:?}");
    }
    assert_eq!(admin.config("agent", "settings").await.unwrap()["content"], content);
}
