//! The server predicts what follows an approval, and names the configs that a freeze blocks.

use serde_json::{Value, json};

use super::caller::{Caller, ok};
use super::withdrawn_access::{FrozenNamespace, ONE_APPROVAL, submit};

async fn waiting(caller: &Caller, id: u64, field: &str) -> Value {
    caller.rollout(id).await["waiting"][field].take()
}

#[tokio::test]
async fn pending_rollout_reports_what_follows_an_approval() {
    let dev = FrozenNamespace::start(r#"{"rules": [{"approvals": 2, "freeze": true}]}"#).await;
    let author = dev.user("ada", "rwv").await;
    let id = submit(&author, "app").await;
    // Both reviewers are newer than the rollout.
    let first = dev.user("bob", "rv").await;
    let second = dev.user("eve", "rv").await;
    assert_eq!(waiting(&author, id, "afterApproval").await, Value::Null);
    assert_eq!(waiting(&first, id, "afterApproval").await, "approvals");
    ok(&first.act(id, "approve").await);
    assert_eq!(waiting(&first, id, "afterApproval").await, Value::Null);
    assert_eq!(waiting(&second, id, "afterApproval").await, "freeze");
    assert!(waiting(&second, id, "frozenUntil").await.is_u64());

    dev.unfreeze().await;
    assert_eq!(waiting(&second, id, "afterApproval").await, "starting");
    assert_eq!(waiting(&second, id, "frozenUntil").await, Value::Null);
    assert_eq!(second.rollout(id).await["state"], "pending");
}

#[tokio::test]
async fn pending_rollout_reports_its_obstacle() {
    let dev = FrozenNamespace::start(ONE_APPROVAL).await;
    dev.unfreeze().await;
    let author = dev.user("ada", "rw").await;
    let first = submit(&author, "app").await;
    let second = submit(&author, "app").await;
    let other = submit(&author, "other").await;
    assert_eq!(waiting(&dev.admin, second, "obstacle").await, Value::Null);
    ok(&dev.admin.act(first, "approve").await);
    dev.admin.wait_for_state(first, "completed").await;
    for (line, expected) in [
        ("user disable ada", json!("author_denied")),
        ("user enable ada", Value::Null),
        ("user remove ada", json!("author_removed")),
    ] {
        dev.run(line).await;
        assert_eq!(waiting(&dev.admin, other, "obstacle").await, expected, "{line}");
        assert_eq!(waiting(&dev.admin, second, "obstacle").await, "key_changed", "{line}");
    }
}

#[tokio::test]
async fn freeze_scope_follows_first_matching_rule() {
    let rules = json!([
        {"group": "flags"},
        {"group": "flags", "dataId": "shadowed", "freeze": true},
        {"group": "pay", "freeze": true},
        {"dataId": "*.json", "freeze": true},
    ]);
    let dev = FrozenNamespace::start(&json!({"rules": rules}).to_string()).await;
    let names = |group: &str, data_id: &str| json!({"group": group, "dataId": data_id});
    let pay = json!({"matching": names("pay", "*"), "except": []});
    let rest = json!({"matching": names("*", "*.json"), "except": [names("flags", "*")]});
    let team = dev.admin.with_token(&dev.auth.add_user("team", "dev:pay:*", "rw").await);
    for (caller, frozen) in [(&dev.admin, json!([pay, rest])), (&team, json!([pay]))] {
        let report = ok(&caller.get("/quorate/v1/policy?namespace=dev").await);
        assert_eq!(report["freezeScope"], json!({"frozen": frozen, "exemptsDubbo": false}));
    }
}
