//! The clients that use an old password or an expiring API token.

use serde_json::{Value, json};

use super::revocation::{get, start_orders, wait_for_output};
use crate::auth::fixture::{AuthCluster, admin_command, admin_ok, log_in};
use crate::harness::{READY_TIMEOUT, wait_until, wait_until_eq};

const CODE: &str = "client_credential_expiring";

async fn run(auth: &AuthCluster, line: &str) -> String {
    admin_ok(&auth.cluster, &line.split(' ').collect::<Vec<_>>()).await.trim().to_owned()
}

async fn get_as(auth: &AuthCluster, token: &str, path: &str) -> Value {
    let path = format!("/quorate/v1/{path}");
    let response = auth.cluster.client(0).call_with("GET", &path, &[("accessToken", token)]).await;
    serde_json::from_str(response.unwrap().text()).unwrap()
}

/// Returns the addresses for which a viewer sees an expiring credential.
async fn marked(auth: &AuthCluster, token: &str) -> Vec<String> {
    let page = get_as(auth, token, "clients").await;
    let clients = page["clients"].as_array().unwrap();
    assert!(!clients.is_empty());
    let marked = clients.iter().filter(|it| it["expiringCredentials"].is_array());
    let mut addresses: Vec<_> =
        marked.map(|it| it["address"].as_str().unwrap().to_owned()).collect();
    addresses.sort();
    addresses
}

/// Returns the number of clients in each warning that a viewer gets.
async fn warnings(auth: &AuthCluster, token: &str, query: &str) -> Value {
    let report = get_as(auth, token, &format!("problems?{query}")).await;
    let all = report["problems"].as_array().unwrap().iter();
    all.filter(|it| it["code"] == CODE).map(|it| it["subject"]["clients"].clone()).collect()
}

#[tokio::test]
async fn list_marks_old_passwords_and_tokens_for_permitted_viewers() {
    let auth = AuthCluster::start(1).await;
    let other_team = auth.add_user("dev2", "dev:*:*", "rw").await;
    run(&auth, "role grant dev2 cluster/clients r").await;
    let replaced = run(&auth, "user password dev --generate --overlap 1h").await;
    let current = run(&auth, "user password dev --generate --overlap 1h").await;
    let token = run(&auth, "token add dev --expires 2h").await;
    let login = log_in(auth.cluster.client(0), "dev", &token).await.unwrap();
    let mut apps = Vec::new();
    for (host, token) in (1..).zip([auth.token("dev"), &replaced, &login, &current, &other_team]) {
        apps.push(start_orders(&auth, 0, &format!("127.0.5.{host}"), token).await);
    }
    let all = ["127.0.5.1", "127.0.5.2", "127.0.5.3"];
    assert_eq!(marked(&auth, auth.token("nacos")).await, all);
    assert_eq!(marked(&auth, &token).await, all);
    assert_eq!(marked(&auth, &current).await, all[..2]);
    let hidden = get_as(&auth, &other_team, "clients?summary=true").await;
    assert!(hidden["total"] == 5 && !hidden.to_string().contains("expir"), "{hidden}");
    assert_eq!(hidden["applications"][0]["withOldPassword"], 0);

    let page = get(&auth, "clients?summary=true").await;
    assert_eq!(page["applications"][0]["withOldPassword"], 2);
    assert_eq!(page["withProblems"], 0);
    for client in &page["clients"].as_array().unwrap()[..2] {
        let expires_ms = client["expiringCredentials"][0]["expiresMs"].as_u64().unwrap();
        let remaining_ms = expires_ms - client["lastSeenMs"].as_u64().unwrap();
        assert!(remaining_ms.abs_diff(3_600_000) < 120_000, "{client}");
    }
    let list = run(&auth, "client list").await;
    assert_eq!(list.matches("connected; old password expires at").count(), 2, "{list}");
    let shown = run(&auth, "client show 127.0.5.3").await;
    assert!(shown.contains("API token ") && !shown.contains(&token), "{shown}");
    assert_eq!(warnings(&auth, auth.token("nacos"), "").await, json!([]));

    // The first process restarts with the new password.
    apps[0] = start_orders(&auth, 0, all[0], &current).await;
    wait_until_eq(2, async || marked(&auth, auth.token("nacos")).await.len()).await;
    run(&auth, "auth observe").await;
    assert!(marked(&auth, "").await.is_empty());
}

#[tokio::test]
async fn list_marks_http_clients_with_old_password() {
    let auth = AuthCluster::start(1).await;
    run(&auth, "user password dev --generate --overlap 1h").await;
    let register = "/nacos/v1/ns/instance?namespaceId=dev&serviceName=old&ip=127.0.5.4&port=80";
    let headers = [("accessToken", auth.token("dev")), ("User-Agent", "Nacos-Java-Client:v1.4.8")];
    assert_eq!(auth.cluster.client(0).post_with(register, &headers).await.unwrap().text(), "ok");
    assert_eq!(marked(&auth, auth.token("nacos")).await, ["127.0.5.4"]);
}

#[tokio::test]
#[ignore = "long-faults: waits for the last quarter of an overlap"]
async fn doctor_warns_once_per_used_credential_after_restart() {
    let mut auth = AuthCluster::start(3).await;
    let other_team = auth.add_user("dev2", "dev:*:*", "rw").await;
    run(&auth, "user password one --generate --overlap 60s").await;
    let current = run(&auth, "user password dev --generate --overlap 60s").await;
    let token = run(&auth, "token add dev --expires 60s").await;
    for at in 0..3 {
        auth.cluster.node(at).stop().await;
        auth.cluster.node(at).start();
        auth.cluster.wait_ready().await;
    }
    let mut apps = Vec::new();
    for (at, token) in [auth.token("dev"), auth.token("dev"), &token].into_iter().enumerate() {
        apps.push(start_orders(&auth, at, &format!("127.0.5.{}", at + 1), token).await);
    }
    let _updated = start_orders(&auth, 1, "127.0.5.9", &current).await;
    let admin = auth.token("nacos");
    assert_eq!(warnings(&auth, admin, "").await, json!([]));
    let timeout = std::time::Duration::from_mins(1) + READY_TIMEOUT;
    wait_until("both warnings", timeout, async || {
        let counts = warnings(&auth, admin, "").await;
        (counts == json!([2, 1]) || counts == json!([1, 2])).then_some(())
    })
    .await;

    let doctor = admin_command(&auth.cluster, &["doctor"]).await;
    assert!(!doctor.success && doctor.stdout.contains("old password of user dev"), "{doctor:?}");
    assert_eq!(get(&auth, "clients?problems=true").await["total"], 3);
    assert_eq!(warnings(&auth, &current, "namespace=dev").await, json!([2]));
    assert_eq!(warnings(&auth, admin, "namespace=prod").await, json!([]));
    assert_eq!(warnings(&auth, &other_team, "").await, json!([]));
    assert_eq!(get_as(&auth, &other_team, "clients").await["withProblems"], 0);

    apps.truncate(1);
    wait_until_eq(json!([1]), async || warnings(&auth, admin, "").await).await;
    let doctor = wait_for_output(&auth, &["doctor"], "was revoked or has expired").await;
    assert!(!doctor.contains(CODE), "{doctor}");
}
