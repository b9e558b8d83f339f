//! The audit log tells a dry run from a write, whichever check rejects it.

use serde_json::{Value, json};

use crate::auth::fixture::{AuthCluster, admin_ok, config_path};
use crate::harness::quorate_with;

#[tokio::test]
async fn only_dry_runs_are_marked_when_they_fail_or_are_denied() {
    let auth = AuthCluster::start(1).await;
    let headers = [("accessToken", auth.token("dev")), ("Content-Type", "application/json")];
    let post = async |route: &str, body: Value| {
        let path = format!("/quorate/v1/{route}");
        let sent =
            auth.cluster.client(0).send_bytes("POST", &path, &headers, body.to_string().into());
        sent.await.unwrap().status
    };
    for (is_dry_run, name) in [(true, "dry"), (false, "real")] {
        let changes = |namespace: &str| json!([{"publish": {"namespace": namespace, "group": "orders", "dataId": name, "content": "1"}}]);
        let invalid =
            json!({"changes": changes("dev"), "strategy": "unknown", "dryRun": is_dry_run});
        assert_eq!(post("rollouts", invalid).await, 400);
        assert_eq!(post("rollouts/7/revert", json!({"dryRun": is_dry_run})).await, 404);
        assert_eq!(
            post("changes", json!({"changes": changes("prod"), "dryRun": is_dry_run})).await,
            403
        );
        let v2 = format!("/nacos/v2/cs/config?namespaceId=prod&group=v2&dataId={name}");
        for path in [config_path("test", name), v2] {
            let path = format!("{path}&content=1&dry-run={is_dry_run}");
            assert_eq!(auth.request_as("dev", "POST", &path).await.0, 403);
        }
    }
    let text = admin_ok(&auth.cluster, &["audit", "--json", "--user", "dev"]).await;
    let found: Value = serde_json::from_str(&text).unwrap();
    let failures = found["records"].as_array().unwrap().iter().filter(|it| it["outcome"] != "done");
    let describe = |record: &Value| {
        let fields = ["action", "resource", "details"].map(|name| record[name].as_str());
        fields.into_iter().flatten().collect::<Vec<_>>().join(" ")
    };
    let mut records: Vec<_> = failures.map(describe).collect();
    records.sort();
    let expected = [
        "rollout create rollout (unnamed)",
        "rollout create rollout (unnamed) dryRun=true",
        "rollout revert rollout 7",
        "rollout revert rollout 7 dryRun=true",
        "write prod:orders:config/dry dryRun=true",
        "write prod:orders:config/real",
        "write prod:v2:config/dry dryRun=true",
        "write prod:v2:config/real",
        "write test:g:config/dry dryRun=true",
        "write test:g:config/real",
    ];
    assert_eq!(records, expected);
}

#[tokio::test]
async fn dry_runs_of_user_without_write_permission_are_marked() {
    let auth = AuthCluster::start(1).await;
    let token = auth.add_user("viewer", "dev:*:*", "r").await;
    let deny = async |path: &str, content_type: &str, body: String| {
        let headers = [("accessToken", token.as_str()), ("Content-Type", content_type)];
        let sent = auth.cluster.client(0).send_bytes("POST", path, &headers, body.into());
        assert_eq!(sent.await.unwrap().status, 403, "{path}");
    };
    let form = "application/x-www-form-urlencoded";
    let large = "x".repeat(17 << 10);
    for (is_dry_run, name) in [(true, "dry"), (false, "real")] {
        let flag = format!("dry-run={is_dry_run}");
        deny(&config_path("dev", name), form, format!("content=1&{flag}")).await;
        let v2 = format!("/nacos/v2/cs/config?namespaceId=dev&group=v2&dataId={name}&{flag}");
        deny(&v2, form, format!("content={large}")).await;
        // The query names the denied resource, which tells the records apart.
        let native = format!("/quorate/v1/rollouts?tenant=dev&group=json&dataId={name}");
        deny(&native, "application/json", json!({"dryRun": is_dry_run}).to_string()).await;
    }
    let unread = json!({"dryRun": true, "note": large}).to_string();
    deny("/quorate/v1/rollouts?tenant=dev&group=json&dataId=large", "application/json", unread)
        .await;
    let unsupported = "/nacos/v1/ns/instance?tenant=dev&groupName=g&serviceName=s&dry-run=true";
    deny(unsupported, form, String::new()).await;

    let text = admin_ok(&auth.cluster, &["audit", "--json", "--user", "viewer"]).await;
    let found: Value = serde_json::from_str(&text).unwrap();
    let writes = found["records"].as_array().unwrap().iter().filter(|it| it["action"] == "write");
    let describe = |record: &Value| {
        let fields = ["resource", "details"].map(|name| record[name].as_str());
        fields.into_iter().flatten().collect::<Vec<_>>().join(" ")
    };
    let mut records: Vec<_> = writes.map(describe).collect();
    records.sort();
    let expected = [
        "dev:g:config/dry dryRun=true",
        "dev:g:config/real",
        "dev:g:naming/s",
        "dev:json:config/dry dryRun=true",
        "dev:json:config/large",
        "dev:json:config/real",
        "dev:v2:config/dry dryRun=true",
        "dev:v2:config/real",
    ];
    assert_eq!(records, expected);
}

#[tokio::test]
async fn denied_command_is_marked_only_with_dry_run_flag() {
    let auth = AuthCluster::start(1).await;
    let server = format!("http://{}", auth.cluster.client(0).address());
    // The denial follows the plan, and the command's read, with and without any write permission.
    for (user, resource, actions) in
        [("viewer", "prod:*:*", "r"), ("outsider", "dev:*:*", "rw"), ("neighbor", "dev:*:*", "r")]
    {
        let token = auth.add_user(user, resource, actions).await;
        let variables = [("QUORATE_SERVER", server.as_str()), ("QUORATE_TOKEN", token.as_str())];
        quorate_with(&["config", "publish", "prod/g/real"], &variables, "1").await.expect_failure();
        quorate_with(&["config", "publish", "prod/g/dry", "--dry-run"], &variables, "1").await;

        let text = admin_ok(&auth.cluster, &["audit", "--json", "--user", user]).await;
        let found: Value = serde_json::from_str(&text).unwrap();
        let records = found["records"].as_array().unwrap();
        let writes: Vec<_> = records.iter().filter(|it| it["action"] == "write").collect();
        assert!(!writes.is_empty(), "{text}");
        for record in writes {
            let is_dry_run = record["resource"] == "prod:g:config/dry";
            assert_eq!(record["details"] == "dryRun=true", is_dry_run, "{text}");
        }
    }
}

#[tokio::test]
async fn precheck_header_hides_only_a_dry_run_that_passes() {
    let auth = AuthCluster::start(1).await;
    let headers = [
        ("accessToken", auth.token("dev")),
        ("Content-Type", "application/json"),
        ("Quorate-Precheck", "true"),
    ];
    let change = json!({"namespace": "dev", "group": "orders", "dataId": "a", "content": "1"});
    for (is_dry_run, status) in [(true, 200), (false, 201)] {
        let body = json!({"changes": [{"publish": change}], "dryRun": is_dry_run}).to_string();
        let client = auth.cluster.client(0);
        let sent = client.send_bytes("POST", "/quorate/v1/rollouts", &headers, body.into());
        assert_eq!(sent.await.unwrap().status, status);
    }
    let text = admin_ok(&auth.cluster, &["audit", "--json", "--user", "dev"]).await;
    let found: Value = serde_json::from_str(&text).unwrap();
    let records = found["records"].as_array().unwrap();
    let created: Vec<_> = records.iter().filter(|it| it["action"] == "rollout create").collect();
    assert_eq!(created.len(), 1, "{text}");
    assert!(created[0]["resource"].as_str().unwrap().starts_with("rollout 1"), "{text}");
}
