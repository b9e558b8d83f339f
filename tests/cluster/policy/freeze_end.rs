//! A freeze ends only by an explicit action, and commands report what a policy does not cover.

use serde_json::{Value, json};

use super::caller::{Caller, GROUP, assert_error, ok};
use super::freezes::PolicyEvents;
use crate::auth::fixture::AuthCluster;
use crate::harness::Options;

const POLICY: &str = r#"{"rules": [{"dataId": "db*", "strategy": "standard"}, {"freeze": true}]}"#;
const HOUR_MS: u64 = 3_600_000;

async fn start() -> (AuthCluster, Caller) {
    let options = Options::default().long_write_deadline();
    let auth = AuthCluster::start_with(1, options.with("--rollout-check-interval", "100ms")).await;
    let admin = Caller::new(auth.cluster.client(0), "dev").with_token(auth.token("nacos"));
    ok(&admin.publish("app", "old").await);
    (auth, admin)
}

#[tokio::test]
async fn outdated_policy_does_not_end_freeze() {
    let (auth, admin) = start().await;
    let publish = ["config", "publish", "QUORATE/policy.json"];
    let output = admin.cli(&publish, POLICY).await;
    let warning = r#"rules[0] (group "*", dataId "db*") matches no existing config"#;
    assert!(output.success && output.stderr.contains(warning), "{output:?}");
    ok(&admin.publish("pool", "old").await);
    let draft = json!({"namespace": "dev", "content": POLICY.replace("db*", "po*")});
    assert_eq!(ok(&admin.post("policy/check", &draft).await)["warnings"], json!([]));

    let frozen = admin.cli(&["namespace", "freeze", "dev", "--for", "3d"], "").await;
    let frozen = frozen.expect_success();
    let exemptions: Vec<_> = frozen.lines().filter(|it| it.starts_with("not frozen")).collect();
    assert_eq!(exemptions, [r#"not frozen: rules[0] (group "*", dataId "db*")"#]);

    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("policy.json");
    std::fs::write(&file, POLICY).unwrap();
    let apply = ["apply", "-g", "QUORATE", "-f", file.to_str().unwrap()];
    for flags in [&[][..], &["--emergency", "INC-1"], &["--rollout"]] {
        let error = admin.cli(&[&publish[..], flags].concat(), POLICY).await.expect_failure();
        assert!(error.contains("quorate namespace unfreeze dev"), "{flags:?}: {error}");
    }
    let team = admin.with_token(auth.token("dev"));
    assert_eq!(team.cli(&apply, "").await.expect_success(), "no changes\n");
    std::fs::write(&file, POLICY.replace("[{", r#"[{"group": "new"}, {"#)).unwrap();
    team.cli(&apply, "").await.expect_failure();
    let changed = admin.cli(&apply, "").await;
    assert!(changed.success && changed.stderr.contains("keeps its freeze"), "{changed:?}");
    let stored = admin.read("QUORATE", "policy.json").await.unwrap();
    let narrowed = admin.publish_policy(&stored.replace("db*", "app")).await;
    assert_error(&narrowed, 409, "frozen", "would end a freeze");
    let path = admin.config_path("QUORATE", "policy.json");
    assert_error(&admin.send("DELETE", &path, &Value::Null).await, 409, "frozen", "would end");
    ok(&admin.publish_policy(&stored.replace("db*", "cache*")).await);
    assert_error(&admin.publish("app", "new").await, 409, "frozen", "is frozen until");
    check_schedule(&admin).await;

    let mut events = PolicyEvents::open(&admin).await;
    let unfreeze = ["namespace", "unfreeze", "dev", "--note", "sale is over"];
    admin.with_token(auth.token("dev")).cli(&unfreeze, "").await.expect_failure();
    admin.cli(&unfreeze, "").await.expect_success();
    events.expect(r#""type":"policy.unfrozen""#).await;
    events.expect(r#""reason":"sale is over""#).await;
    ok(&admin.publish("app", "new").await);
    admin.cli(&apply, "").await.expect_success();
    let expired = r#"{"freezes": [{"until": "2020-01-01T00:00:00Z"}], "rules""#;
    ok(&admin.publish_policy(&POLICY.replace(r#"{"rules""#, expired)).await);
    std::fs::write(&file, POLICY).unwrap();
    assert_eq!(team.cli(&apply, "").await.expect_success(), "no changes\n");
}

/// Schedules changes in a freeze of three days.
async fn check_schedule(admin: &Caller) {
    let start = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() * 1000 + HOUR_MS;
    let at = chrono::DateTime::from_timestamp_millis(start.cast_signed()).unwrap().to_rfc3339();
    let error = admin.cli(&["config", "publish", "G/app", "--at", &at], "new").await;
    assert!(error.expect_failure().contains("frozen at that time"));
    let request = json!({"changes": admin.changes(GROUP, "app", "new"), "dryRun": true,
        "notBefore": start, "notAfter": start + 100 * HOUR_MS});
    let delayed = ok(&admin.post("rollouts", &request).await);
    assert!(delayed["warnings"].to_string().contains("is in a freeze"), "{delayed}");
}

#[tokio::test]
async fn unfreeze_needs_approvals_of_policy() {
    let (auth, admin) = start().await;
    let reviewer = admin.new_user(&auth, "bob", "rv").await;
    ok(&admin.publish_policy(r#"{"rules": [{"approvals": 1, "freeze": true}]}"#).await);
    ok(&admin.post("freezes", &json!({"namespace": "dev", "durationMs": HOUR_MS})).await);
    let mut events = PolicyEvents::open(&admin).await;
    let output = admin.cli(&["namespace", "unfreeze", "dev"], "").await.expect_success();
    assert!(output.contains("stays frozen until rollout 1 is approved"), "{output}");
    assert_error(&admin.publish("app", "new").await, 409, "frozen", "is frozen until");
    ok(&reviewer.act(1, "approve").await);
    events.expect(r#""type":"policy.unfrozen""#).await;
    assert_error(&admin.publish("app", "new").await, 409, "approval_required", "1 approval");
}
