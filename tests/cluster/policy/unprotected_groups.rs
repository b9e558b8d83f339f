//! `quorate doctor` names the groups that a policy with approvals leaves out.

use serde_json::{Value, json};

use super::caller::{Caller, ok};
use crate::auth::fixture::AuthCluster;

async fn publish(admin: &Caller, group: &str, data_id: &str, content: &str) {
    let changes = admin.changes(group, data_id, content);
    ok(&admin.post("changes", &json!({"changes": changes, "emergency": "test"})).await);
}

async fn groups(caller: &Caller, query: &str) -> Vec<Value> {
    let report = ok(&caller.get(&format!("/quorate/v1/problems{query}")).await);
    let problems = report["problems"].as_array().unwrap().iter();
    let found = problems.filter(|it| it["code"] == "group_unprotected");
    found.map(|it| it["subject"]["group"].clone()).collect()
}

#[tokio::test]
async fn doctor_names_only_visible_groups_that_match_no_rule() {
    let auth = AuthCluster::start(1).await;
    let admin = Caller::new(auth.cluster.client(0), "shop").with_token(auth.token("nacos"));
    for (group, data_id, content) in [
        ("covered", "app.yaml", "a: 1"),
        ("open", "app.yaml", "a: 1"),
        ("partly", "a.txt", "x"),
        ("partly", "b.yaml", "a: 1"),
        ("forgotten", "app.yaml", "a: 1"),
        ("mapping", "com.acme.Orders", "orders"),
        // This name could be one of Dubbo's, but not with this content.
        ("2024", "orders", "a: 1"),
    ] {
        publish(&admin, group, data_id, content).await;
    }
    let recorded = include_str!("../../fixtures/dubbo/published.txt").lines();
    for line in recorded.filter(|it| !it.starts_with('#')) {
        let (name, content) = line.split_once(' ').unwrap();
        let (group, data_id) = name.split_once('/').unwrap();
        publish(&admin, group, data_id, content).await;
    }
    let policy = |approvals: u32| {
        let rules = json!([{"group": "covered", "approvals": approvals, "freeze": true},
            {"group": "open"}, {"group": "partly", "dataId": "*.yaml"}]);
        json!({"rules": rules}).to_string()
    };
    publish(&admin, "QUORATE", "policy.json", &policy(0)).await;
    assert_eq!(groups(&admin, "").await, [""; 0]);

    publish(&admin, "QUORATE", "policy.json", &policy(1)).await;
    assert_eq!(groups(&admin, "").await, ["2024", "forgotten"]);
    assert_eq!(groups(&admin, "?namespace=dev").await, [""; 0]);
    let team = admin.with_token(&auth.add_user("team", "shop:forgotten:*", "m").await);
    assert_eq!(groups(&team, "").await, ["forgotten"]);
    let other_team = admin.with_token(&auth.add_user("other", "shop:covered:*", "rw").await);
    other_team.cli(&["doctor"], "").await.expect_success();

    let doctor = team.cli(&["doctor"], "").await;
    assert!(!doctor.success && doctor.stdout.contains("covers group shop/forgotten"), "{doctor:?}");
    let suggested = doctor.stdout.lines().find_map(|it| it.strip_prefix("  see     quorate "));
    let words: Vec<_> = suggested.unwrap().split(' ').take_while(|it| *it != "--server").collect();
    assert!(team.cli(&words, "").await.expect_success().contains("app.yaml"));

    publish(&admin, "QUORATE", "policy.json", r#"{"rules": [{"approvals": 1}]}"#).await;
    assert_eq!(groups(&admin, "").await, [""; 0]);
}
