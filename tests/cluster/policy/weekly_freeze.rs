//! `namespace unfreeze` ends only the current period of a weekly freeze, from feature level 12.

use chrono::{DateTime, Datelike as _};
use quorate_raft::membership::{FEATURE_LEVEL, FLOOR_LEVEL};
use serde_json::{Value, json};

use super::caller::{Caller, GROUP, assert_error, ok, start_auth_cluster};
use super::freezes::PolicyEvents;
use crate::auth::fixture::{AuthCluster, admin_command, admin_ok};
use crate::harness::{Cluster, Options, READY_TIMEOUT, wait_until};
use crate::raft::upgrade::fixture::{cluster_options, prepare_stopped_cluster};
use crate::raft::upgrade::old_binary;

const DAY_MS: u64 = 86_400_000;
const UNFREEZE: [&str; 3] = ["namespace", "unfreeze", "dev"];

/// A weekly freeze from the start of yesterday to the end of tomorrow.
struct WeeklyFreeze {
    text: String,
    /// The bounds of the current period, in Unix milliseconds.
    from: u64,
    until: u64,
}

impl WeeklyFreeze {
    fn around_now() -> Self {
        let today = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() / 86_400;
        let [from, until] = [today - 1, today + 2].map(|day| day * DAY_MS);
        let day = |ms: u64| DateTime::from_timestamp_millis(ms.cast_signed()).unwrap().weekday();
        Self { text: format!("{} 00:00-{} 00:00", day(from), day(until)), from, until }
    }

    /// Returns a policy with this freeze, in a layout that the server would not produce.
    fn policy(&self, approvals: u32) -> String {
        let freeze = json!({"weekly": self.text, "utcOffset": "+00:00"});
        format!(
            r#"{{"rules":  [{{"approvals": {approvals}, "freeze": true}}], "freezes": [{freeze}]}}"#
        )
    }

    fn periods(&self) -> Value {
        json!([{"from": self.from, "until": self.until}])
    }
}

fn caller(auth: &AuthCluster, at: usize, user: &str) -> Caller {
    Caller::new(auth.cluster.client(at), "dev").with_token(auth.token(user))
}

async fn status(caller: &Caller) -> Value {
    let namespace = caller.namespace;
    let path = format!("/quorate/v1/policy?namespace={namespace}&consistency=linearizable");
    ok(&caller.get(&path).await)
}

async fn assert_frozen(caller: &Caller) {
    assert_eq!(status(caller).await["endedPeriods"], Value::Null);
    assert_error(&caller.publish("app", "new").await, 409, "frozen", "is frozen until");
}

/// Asserts that every node accepts a write now, and none for the same time next week.
async fn assert_only_period_ended(auth: &AuthCluster, weekly: &WeeklyFreeze) {
    for at in 0..auth.cluster.nodes().len() {
        let team = caller(auth, at, "dev");
        assert_eq!(status(&team).await["endedPeriods"], weekly.periods());
        ok(&team.publish("app", &format!("through {at}")).await);
        let next_week = json!({"changes": team.changes(GROUP, "app", "later"),
            "notBefore": weekly.from + 8 * DAY_MS, "dryRun": true});
        let response = team.post("rollouts", &next_week).await;
        assert_error(&response, 400, "invalid_request", "frozen at that time");
    }
}

async fn restart(auth: &mut AuthCluster) {
    auth.cluster.kill_all();
    auth.cluster.start_all();
    auth.cluster.wait_ready().await;
    auth.wait_applied().await;
}

pub(super) async fn wait_for_level(caller: &Caller, level: u32) -> Value {
    wait_until(&format!("feature level {level}"), READY_TIMEOUT, async || {
        let status = ok(&caller.get("/quorate/v1/cluster").await);
        (status["featureLevel"] == level).then_some(status)
    })
    .await
}

/// Runs `apply` on a policy file, and returns its output.
async fn apply(caller: &Caller, policy: &str) -> String {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("policy.json");
    std::fs::write(&file, policy).unwrap();
    caller.cli(&["apply", "-g", "QUORATE", "-f", file.to_str().unwrap()], "").await.expect_success()
}

#[tokio::test]
async fn ended_period_outlasts_apply_and_restart() {
    let mut auth = start_auth_cluster().await;
    let admin = caller(&auth, 0, "nacos");
    let team = caller(&auth, 0, "dev");
    let weekly = WeeklyFreeze::around_now();
    let policy = weekly.policy(0);
    admin.cli(&["namespace", "create", "dev"], "").await.expect_success();
    apply(&admin, &policy).await;
    let other = Caller { namespace: "other", ..admin.clone() };
    ok(&other.publish_policy(&policy).await);
    let waiting = team.request(&json!({"changes": team.changes(GROUP, "waiting", "new")})).await;
    team.cli(&UNFREEZE, "").await.expect_failure();
    assert_frozen(&team).await;
    let get = ["namespace", "get", "dev"];
    assert!(admin.cli(&get, "").await.expect_success().contains("frozen until 2"));

    let mut events = PolicyEvents::open(&admin).await;
    let output = admin.cli(&[&UNFREEZE[..], &["--note", "hotfix"]].concat(), "").await;
    assert!(output.stderr.contains("no longer waits for a freeze"), "{output:?}");
    assert!(output.expect_success().contains("later weeks stay frozen"));
    events.expect(r#""type":"policy.unfrozen""#).await;
    events.expect(r#""reason":"hotfix""#).await;
    team.wait_for_state(waiting, "completed").await;
    assert_eq!(admin.read("QUORATE", "policy.json").await.as_ref(), Some(&policy));
    assert_frozen(&other).await;
    assert!(admin.cli(&get, "").await.expect_success().contains("was ended early"));
    assert!(admin.cli(&UNFREEZE, "").await.expect_failure().contains("no freeze in effect"));

    assert_eq!(apply(&team, &policy).await, "no changes\n");
    apply(&admin, &policy.replacen("[{", r#"[{"group": "dubbo"}, {"#, 1)).await;
    assert_only_period_ended(&auth, &weekly).await;
    restart(&mut auth).await;
    assert_only_period_ended(&auth, &weekly).await;
}

#[tokio::test]
async fn new_freeze_applies_in_ended_period() {
    let auth = AuthCluster::start_with(1, Options::default().long_write_deadline()).await;
    let admin = caller(&auth, 0, "nacos");
    let weekly = WeeklyFreeze::around_now();
    ok(&admin.publish_policy(&weekly.policy(0)).await);
    let unprotected = r#"{"rules": [{"freeze": true}]}"#;
    assert_error(&admin.publish_policy(unprotected).await, 409, "frozen", "would end a freeze");
    admin.cli(&UNFREEZE, "").await.expect_success();

    admin.cli(&["namespace", "freeze", "dev", "--for", "1h"], "").await.expect_success();
    assert_error(&admin.publish("app", "new").await, 409, "frozen", "is frozen until");
    // The weekly freeze would cover that hour, but it no longer stands in for the dated one.
    let response = admin.publish_policy(&weekly.policy(0)).await;
    assert_error(&response, 409, "frozen", "would end a freeze");
    assert!(!admin.cli(&UNFREEZE, "").await.expect_success().contains("weekly"));
    assert_only_period_ended(&auth, &weekly).await;

    let again = json!({"namespace": "dev", "weekly": weekly.text, "utcOffset": "+00:00"});
    ok(&admin.post("freezes", &again).await);
    assert_frozen(&admin).await;
    ok(&admin.post("freezes", &json!({"namespace": "dev", "durationMs": DAY_MS})).await);
    let both = ok(&admin.post("freezes/end", &json!({"namespace": "dev"})).await);
    assert_eq!(both["removed"].as_array().unwrap().len(), 1, "{both}");
    assert_only_period_ended(&auth, &weekly).await;

    ok(&admin.publish_policy(unprotected).await);
    assert_eq!(status(&admin).await["endedPeriods"], Value::Null);
}

#[tokio::test]
async fn period_ends_only_with_approval_or_emergency() {
    let mut auth = start_auth_cluster().await;
    let admin = caller(&auth, 0, "nacos");
    let reviewer = admin.new_user(&auth, "bob", "rv").await;
    let weekly = WeeklyFreeze::around_now();
    let policy = weekly.policy(1);
    apply(&admin, &policy).await;
    for _ in 0..2 {
        let output = admin.cli(&UNFREEZE, "").await.expect_success();
        assert!(output.contains("stays frozen until rollout 1 is approved"), "{output}");
    }
    restart(&mut auth).await;
    assert_frozen(&admin).await;
    assert_eq!(apply(&admin, &policy).await, "no changes\n");
    let request = reviewer.rollout(1).await;
    assert!(request["warnings"].to_string().contains("ends the period"), "{request}");
    assert_eq!(request["notAfter"], weekly.until);
    ok(&reviewer.act(1, "reject").await);
    assert_frozen(&admin).await;

    let output = admin.cli(&[&UNFREEZE[..], &["--json"]].concat(), "").await.expect_success();
    let second: Value = serde_json::from_str(&output).unwrap();
    assert!(second["id"] == 2 && second["state"] == "pending", "{second}");
    let mut events = PolicyEvents::open(&admin).await;
    ok(&reviewer.act(2, "approve").await);
    events.expect(r#""type":"policy.unfrozen""#).await;
    assert_eq!(status(&admin).await["endedPeriods"], weekly.periods());
    assert_error(&admin.publish("app", "new").await, 409, "approval_required", "1 approval");
    assert_eq!(apply(&admin, &policy).await, "no changes\n");

    let other = Caller { namespace: "other", ..admin };
    ok(&other.publish_policy(&policy).await);
    let emergency = ["namespace", "unfreeze", "other", "--emergency", "INC-1"];
    other.cli(&emergency, "").await.expect_success();
    assert_eq!(status(&other).await["endedPeriods"], weekly.periods());
}

#[tokio::test]
async fn held_cluster_keeps_weekly_freeze_until_upgrade_is_finished() {
    let home = tempfile::tempdir().unwrap();
    let options = cluster_options(&home).stable_leader().switch("--hold-feature-level");
    let mut cluster = prepare_stopped_cluster("level-11", &options).await;
    cluster.start_all();
    cluster.wait_ready().await;
    let mut auth = AuthCluster::from_cluster(cluster, home).await;
    admin_ok(&auth.cluster, &["auth", "enforce", "--force"]).await;
    let admin = caller(&auth, 0, "nacos");
    ok(&admin.post("freezes", &json!({"namespace": "dev", "durationMs": DAY_MS})).await);
    admin.cli(&UNFREEZE, "").await.expect_success();
    let weekly = WeeklyFreeze::around_now();
    ok(&admin.publish_policy(&weekly.policy(0)).await);
    ok(&admin.post("freezes", &json!({"namespace": "dev", "durationMs": DAY_MS})).await);
    let policy = admin.read("QUORATE", "policy.json").await;

    restart(&mut auth).await;
    for at in 0..3 {
        let admin = caller(&auth, at, "nacos");
        let error = admin.cli(&UNFREEZE, "").await.expect_failure();
        let advice = ["stays frozen", "--emergency", "quorate cluster finish-upgrade"];
        assert!(advice.iter().all(|it| error.contains(it)), "{error}");
        assert_eq!(admin.read("QUORATE", "policy.json").await, policy);
        assert_frozen(&admin).await;
    }
    let urgent = json!({"changes": admin.changes(GROUP, "app", "urgent"), "emergency": "INC-1"});
    ok(&admin.post("changes", &urgent).await);

    auth.cluster.node(2).stop().await;
    let finish = ["cluster", "finish-upgrade"];
    assert!(admin_command(&auth.cluster, &finish).await.expect_failure().contains("unreachable"));
    auth.cluster.node(2).start();
    auth.cluster.wait_ready().await;
    caller(&auth, 0, "dev").cli(&finish, "").await.expect_failure();
    assert_eq!(wait_for_level(&admin, FLOOR_LEVEL).await["pendingFeatureLevel"], FEATURE_LEVEL);

    admin.cli(&finish, "").await.expect_success();
    caller(&auth, 2, "nacos").cli(&UNFREEZE, "").await.expect_success();
    assert_only_period_ended(&auth, &weekly).await;
    // The nodes still have the setting, which must not undo the upgrade.
    restart(&mut auth).await;
    wait_for_level(&admin, FEATURE_LEVEL).await;
    assert_only_period_ended(&auth, &weekly).await;
    admin_ok(&auth.cluster, &["cluster", "check"]).await;
}

#[tokio::test]
#[ignore = "upgrade: needs the last release's binary"]
async fn period_ends_only_after_last_node_is_upgraded() {
    let mut cluster = Cluster::prepare(3, &Options::default().long_write_deadline()).await;
    (0..3).for_each(|at| cluster.node(at).set_binary(&old_binary()));
    cluster.start_all();
    cluster.wait_ready().await;
    let admin = Caller::new(cluster.client(0), "dev");
    ok(&admin.publish_policy(&WeeklyFreeze::around_now().policy(0)).await);
    for at in 0..3 {
        cluster.node(at).stop().await;
        cluster.node(at).use_current_binary();
        cluster.node(at).start();
        cluster.wait_ready().await;
        cluster.wait_converged().await;
        if at < 2 {
            let response = admin.post("freezes/end", &json!({"namespace": "dev"})).await;
            assert_error(&response, 503, "feature_level", "upgrade all members first");
            assert_frozen(&Caller::new(cluster.client(2), "dev")).await;
        }
    }
    cluster.wait_for_feature_level().await;
    admin.cli(&UNFREEZE, "").await.expect_success();
    ok(&Caller::new(cluster.client(2), "dev").publish("app", "new").await);
}
