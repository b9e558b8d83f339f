//! Queries that skip most records return what a filter on the complete list would.

use serde_json::{Value, json};

use super::column;
use crate::auth::fixture::{AuthCluster, admin_ok};
use crate::cli::recording_proxy::RecordingProxy;
use crate::harness::{Cluster, quorate_with};

/// Keeps an instance healthy without heartbeats.
const NO_EXPIRY: &str =
    "metadata=preserved.heart.beat.timeout%3D600000,preserved.ip.delete.timeout%3D600000";

/// Returns a cluster in which the user `one` also owns the namespace `pay`.
async fn two_teams() -> AuthCluster {
    let auth_cluster = AuthCluster::start(1).await;
    admin_ok(&auth_cluster.cluster, &["role", "grant", "reader", "pay:*:*", "rw"]).await;
    auth_cluster
}

fn rows_where(list: &Value, rows: &str, is_kept: impl Fn(&Value) -> bool) -> Vec<Value> {
    list[rows].as_array().unwrap().iter().filter(|it| is_kept(it)).cloned().collect()
}

#[tokio::test]
async fn service_filters_counts_and_problems_agree_with_complete_list() {
    let auth_cluster = two_teams().await;
    for namespace in ["dev", "pay"] {
        let path =
            format!("/nacos/v1/ns/instance?namespaceId={namespace}&groupName=g&ip=127.0.0.1");
        for (method, name, port, fields) in [
            ("POST", "fine", 1, ""),
            ("POST", "fine", 2, ""),
            ("POST", "overridden", 1, ""),
            ("POST", "overridden", 2, ""),
            ("PUT", "overridden", 2, "enabled=false"),
            ("POST", "ailing", 1, ""),
            ("POST", "ailing", 2, "healthy=false"),
            ("POST", "ailing", 3, "healthy=false"),
            ("POST", "ailing", 4, "healthy=false"),
            ("POST", "ailing", 5, "healthy=false"),
        ] {
            let path = format!("{path}&serviceName={name}&port={port}&{NO_EXPIRY}&{fields}");
            auth_cluster.expect_ok(method, &path).await;
        }
    }
    for (user, namespaces) in [("nacos", &["dev", "pay"][..]), ("dev", &["dev"]), ("one", &["pay"])]
    {
        let get = async |path: &str| auth_cluster.get_json(user, 0, path).await;
        let all = get("services").await;
        let with_status = |status: &str| rows_where(&all, "services", |it| it["status"] == status);
        let [degraded, ok] = ["degraded", "ok"].map(with_status);
        assert_eq!([degraded.len(), ok.len()], [2 * namespaces.len(), namespaces.len()], "{all}");
        assert_eq!(get("services?status=ok").await["services"], json!(ok));
        assert_eq!(get("services?status=down,degraded").await["services"], json!(degraded));
        assert_eq!(get("services?sort=health").await["services"], json!([degraded, ok].concat()));

        let counts = get("counts").await;
        let expected = [9 * namespaces.len(), 5 * namespaces.len()];
        assert_eq!(json!([counts["instances"], counts["healthyInstances"]]), json!(expected));

        let problems = get("problems").await;
        let mut summaries = column(&problems, "problems", "summary");
        summaries.retain(|it| it.starts_with("Service "));
        let summary = |it| format!("Service {it}/g/ailing has lost most of its instances");
        assert_eq!(summaries, Vec::from_iter(namespaces.iter().map(summary)), "{user}");
    }
}

#[tokio::test]
async fn rollout_filters_agree_with_complete_list() {
    let auth_cluster = two_teams().await;
    for (namespace, group, data_id) in
        [("dev", "g", "a"), ("pay", "a", "g"), ("prod", "orders", "app.yml"), ("prod", "g", "a")]
    {
        let publish =
            json!({"namespace": namespace, "group": group, "dataId": data_id, "content": "dev"});
        let rollout = json!({"strategy": "none", "changes": [{"publish": publish}]});
        let (status, body) = auth_cluster.post_json("nacos", "rollouts", rollout).await;
        assert!(status < 300, "{body}");
    }
    for (user, query, expected) in [
        ("nacos", "", &["prod", "prod", "pay", "dev"][..]),
        ("nacos", "namespace=dev", &["dev"]),
        ("nacos", "group=g&dataId=a", &["prod", "dev"]),
        ("dev", "limit=1", &["dev"]),
        ("dev", "namespace=pay", &[]),
        ("one", "", &["prod", "pay"]),
    ] {
        let list = auth_cluster.get_json(user, 0, &format!("rollouts?{query}")).await;
        assert_eq!(column(&list, "rollouts", "namespace"), expected, "{user} {query}");
    }
}

#[tokio::test]
async fn one_user_role_or_token_agrees_with_complete_list() {
    let auth_cluster = AuthCluster::start(1).await;
    // The token of `ci` names the administrator as its creator.
    for user in ["ci", "c\"i"] {
        let add = json!({"addUser": {"name": user}});
        assert_eq!(auth_cluster.post_json("nacos", "access", add).await.0, 200);
    }
    let get = async |query: &str| {
        let list = auth_cluster.get_json("nacos", 0, &format!("access?{query}")).await;
        json!([list["users"], list["roles"], list["tokens"]])
    };
    let all = auth_cluster.get_json("nacos", 0, "access").await;
    let named = |rows, name: &str| rows_where(&all, rows, |it| it["name"] == name);
    for user in ["ci", "c\"i", "nacos", "missing"] {
        let found = get(&format!("user={}", user.replace('"', "%22"))).await;
        assert_eq!(found, json!([named("users", user), [], named("tokens", user)]));
    }
    assert_eq!(get("role=reader").await, json!([[], named("roles", "reader"), []]));
    let token = &all["tokens"][1];
    let query = format!("token={}", token["id"].as_str().unwrap());
    assert_eq!(get(&query).await, json!([[], [], [token]]));
    for (user, query, status) in [("nacos", "user=ci&role=reader", 400), ("dev", "user=dev", 403)] {
        let path = format!("/quorate/v1/access?{query}");
        assert_eq!(auth_cluster.request_as(user, "GET", &path).await.0, status);
    }
}

#[tokio::test]
async fn service_commands_request_few_pages() {
    let cluster = Cluster::start(1).await;
    for number in 0..1010 {
        let weight = u8::from(number != 1005);
        let path = format!(
            "/nacos/v1/ns/instance?serviceName=s{number:04}&ip=127.0.0.1&port=1&weight={weight}&{NO_EXPIRY}"
        );
        assert_eq!(cluster.client(0).call("POST", &path).await.unwrap().status, 200);
    }
    let proxy = RecordingProxy::to(cluster.client(0)).await;
    let run = async |command: &str| {
        let args = Vec::from_iter(command.split(' ').chain(["--json", "-s", &proxy.url]));
        let output = quorate_with(&args, &[], "").await.expect_success();
        let mut pages = proxy.take_requests();
        pages.retain(|it| it.contains("/v1/services?"));
        (serde_json::from_str::<Vec<Value>>(&output).unwrap(), pages)
    };
    let (by_server, pages) = run("service list --unhealthy-first").await;
    assert_eq!((by_server.len(), pages.len()), (1000, 1));
    assert_eq!(by_server[0]["name"], "s1005");
    let (by_cli, pages) = run("service list --unhealthy-first --limit 1001").await;
    assert_eq!((by_cli.len(), pages.len()), (1001, 2));
    assert!(pages.iter().all(|it| !it.contains("sort=")), "{pages:?}");
    // The outage of the service that is down is noticed in the meantime.
    for (one, other) in by_cli.iter().zip(&by_server) {
        assert_eq!([&one["name"], &one["status"]], [&other["name"], &other["status"]]);
    }
    let (instances, pages) = run("service instances --limit 3").await;
    assert_eq!((instances.len(), pages.len()), (3, 1));
    let (other_group, pages) = run("service list -g other").await;
    assert_eq!((other_group.len(), pages.len()), (0, 1));
}
