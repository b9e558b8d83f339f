//! The part of a policy that a user sees without permission to read it.

use serde_json::json;

use super::caller::{Caller, ok};
use crate::auth::fixture::{AuthCluster, admin_ok};
use crate::harness::Options;

#[tokio::test]
async fn limited_user_sees_only_applicable_rules() {
    let auth = AuthCluster::start_with(1, Options::default()).await;
    let admin = Caller::new(auth.cluster.client(0), "dev").with_token(auth.token("nacos"));
    let user = Caller::new(&admin.client, "other").new_user(&auth, "ada", "r").await;
    let rule = |group: &str, data_id: &str, freeze: bool| json!({"group": group, "dataId": data_id, "approvals": 1, "freeze": freeze});
    let (database, vets) = (rule("*", "db.*", false), rule("vets", "*", false));
    let rest = rule("*", "*", true);
    let freezes = json!([{"weekly": "Fri 18:00-Mon 08:00", "utcOffset": "+08:00"}]);
    let rules = json!([rule("payments", "*", true), database, vets, rest]);
    ok(&admin.publish_policy(&json!({"rules": rules, "freezes": freezes}).to_string()).await);
    for (resource, expected) in [
        ("dev:*:naming/*", json!({"rules": [], "freezes": []})),
        ("dev:vets:config/app.yml", json!({"rules": [vets], "freezes": []})),
        ("d*:vets:config/*.yml", json!({"rules": [database, vets], "freezes": []})),
        ("dev:*:ai/*", json!({"rules": [database, vets, rest], "freezes": freezes})),
    ] {
        admin_ok(&auth.cluster, &["role", "grant", "ada", resource, "rw"]).await;
        let report = ok(&user.get("/quorate/v1/policy?namespace=dev").await);
        assert_eq!(report["applicable"], expected, "{resource}");
    }
}
