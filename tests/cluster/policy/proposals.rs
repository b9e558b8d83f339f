//! A user with only `rw` proposes changes to the group `QUORATE`, and a reviewer with `a` decides.

use serde_json::{Value, json};

use super::caller::{Caller, GROUP, assert_error, body, ok};
use super::withdrawn_access::{FrozenNamespace, approvers};
use crate::auth::fixture::{AuthCluster, admin_ok};
use crate::auth::oidc_tokens::{MockIssuer, Signer};
use crate::harness::{READY_TIMEOUT, wait_until};
use crate::raft::upgrade::fixture::{cluster_options, prepare_stopped_cluster};

const RULES: &str = "QUORATE";
const NOTICE: &str = "a reviewer who has the administer permission";
/// The group `FREE` needs no approval. The freeze holds every config of `QUORATE` but the policy.
const POLICY: &str = r#"{"rules": [{"group": "FREE"}, {"approvals": 1, "freeze": true}]}"#;

async fn propose(author: &Caller, data_id: &str) -> u64 {
    author.request(&json!({"changes": author.changes(RULES, data_id, "{}")})).await
}

fn remove_policy() -> Value {
    json!([{"remove": {"namespace": "dev", "group": RULES, "dataId": "policy.json"}}])
}

/// Asserts that the controller leaves the rollouts pending. It checks rollouts in the order of their
/// IDs, so it has seen them once a later one has completed.
async fn assert_waiting(admin: &Caller, ids: &[u64]) {
    let later = admin.request(&json!({"changes": admin.changes("FREE", "later", "x")})).await;
    admin.wait_for_state(later, "completed").await;
    for id in ids {
        let rollout = admin.rollout(*id).await;
        assert_eq!(rollout["waiting"]["code"], "approvals", "{rollout}");
        assert!(rollout["waiting"]["message"].to_string().contains(NOTICE), "{rollout}");
    }
}

#[tokio::test]
async fn writer_cannot_change_rules_without_rollout() {
    let dev = FrozenNamespace::start(POLICY).await;
    let ci = dev.user("ci", "rw").await;
    let policy = dev.admin.read(RULES, "policy.json").await;
    for (route, request) in [
        ("changes", json!({"changes": remove_policy()})),
        ("changes", json!({"changes": remove_policy(), "dryRun": true})),
        ("changes", json!({"changes": remove_policy(), "emergency": "x", "endFreeze": true})),
        ("freezes/end", json!({"namespace": "dev"})),
    ] {
        assert_error(&ci.post(route, &request).await, 403, "permission_denied", "administer");
    }
    for flags in [&[][..], &["--request-approval"], &["--emergency", "x"]] {
        let revert = [&["config", "revert", "dev/QUORATE/policy.json", "--yes"], flags].concat();
        let error = ci.cli(&revert, "").await.expect_failure();
        assert!(error.contains("(403)"), "{error}");
    }
    assert_eq!(dev.admin.read(RULES, "policy.json").await, policy);

    // Both `r` and `w` are needed, and a freeze ends only on request.
    let request = json!({"changes": remove_policy(), "endFreeze": true});
    for actions in ["w", "mw", "rv"] {
        assert_eq!(dev.user(actions, actions).await.post("rollouts", &request).await.status, 403);
    }
    assert_eq!(ci.post("rollouts", &json!({"changes": remove_policy()})).await.status, 409);
    let id = ci.request(&request).await;
    ok(&dev.user("bob", "rv").await.act(id, "approve").await);
    assert_waiting(&dev.admin, &[id]).await;
    assert_eq!(ci.rollout(id).await["actions"], json!(["abort"]));
    for action in ["approve", "resume", "promote"] {
        assert_eq!(ci.act(id, action).await.status, 403, "{action}");
    }
    ok(&dev.user("eve", "rva").await.act(id, "approve").await);
    dev.admin.wait_for_state(id, "completed").await;
    assert_eq!(dev.admin.read(RULES, "policy.json").await, None);
}

#[tokio::test]
async fn proposal_is_denied_unless_policy_requires_approval_for_it() {
    let policy = r#"{"rules": [{"group": "G", "approvals": 1, "freeze": true}]}"#;
    let dev = FrozenNamespace::start(policy).await;
    let ci = dev.admin.with_token(&dev.auth.add_user("ci", "*:*:*", "rw").await);
    let public = Caller { namespace: "public", ..ci.clone() };
    let protect_all = r#"{"rules": [{"approvals": 1}]}"#;
    ok(&Caller { namespace: "public", ..dev.admin.clone() }.publish_policy(protect_all).await);
    let without_policy = Caller { namespace: "prod", ..ci.clone() };
    // The approval that another config of the rollout needs does not count.
    let mixed = [ci.changes(GROUP, "app", "x"), ci.changes(RULES, "secrets.json", "{}")];
    for changes in [
        ci.changes(RULES, "secrets.json", "{}"),
        json!(mixed.map(|it| it[0].clone())),
        without_policy.changes(RULES, "policy.json", protect_all),
        public.changes(RULES, "migration.json", "{}"),
    ] {
        let response = ci.post("rollouts", &json!({"changes": changes})).await;
        assert_error(&response, 403, "permission_denied", "administer permission");
    }
    propose(&public, "secrets.json").await;
}

#[tokio::test]
async fn proposal_waits_for_administrator_after_policy_is_loosened_or_removed() {
    let mut dev = FrozenNamespace::start(POLICY).await;
    let ci = dev.user("ci", "rw").await;
    dev.unfreeze().await;
    let plain = propose(&ci, "plain").await;
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() * 1000;
    let changes = ci.changes(RULES, "scheduled", "{}");
    let scheduled = ci.request(&json!({"changes": changes, "notBefore": now})).await;
    let mixed = [ci.changes(GROUP, "app", "x"), ci.changes(RULES, "mixed", "{}")];
    let mixed = ci.request(&json!({"changes": mixed.map(|it| it[0].clone())})).await;
    ok(&dev.user("bob", "rv").await.act(mixed, "approve").await);
    // An author with `a` needs no such reviewer.
    let by_administrator = propose(&dev.user("ada", "rwa").await, "own").await;
    dev.run("role grant ci dev:*:* a").await;

    let loosen = dev.admin.changes(RULES, "policy.json", r#"{"rules": [{"group": "X"}]}"#);
    let loosened =
        ok(&dev.admin.post("changes", &json!({"changes": loosen, "emergency": "x"})).await);
    let released = format!(
        "after this policy change, rollout {by_administrator} no longer needs approval, and can start \
         at once"
    );
    assert_eq!(loosened["warnings"], json!([released]));
    dev.admin.wait_for_state(by_administrator, "completed").await;
    let proposals = [plain, scheduled, mixed];
    assert_waiting(&dev.admin, &proposals).await;
    for action in ["resume", "promote"] {
        assert_eq!(ci.act(plain, action).await.status, 409, "{action}");
    }

    ok(&dev.admin.post("changes", &json!({"changes": remove_policy()})).await);
    let cluster = &mut dev.auth.cluster;
    cluster.kill_all();
    cluster.start_all();
    cluster.wait_ready().await;
    dev.admin.client.close_idle_connections();
    dev.run("auth observe").await;
    assert_waiting(&dev.admin, &proposals).await;
    dev.run("auth enforce --force").await;
    assert_eq!(dev.admin.rollout(mixed).await["requiredApprovals"], 2);
    for id in proposals {
        ok(&dev.admin.act(id, "approve").await);
        dev.admin.wait_for_state(id, "completed").await;
    }
}

#[tokio::test]
async fn approval_counts_only_if_reviewer_had_and_keeps_administer_permission() {
    let dev = FrozenNamespace::start(POLICY).await;
    let ci = dev.user("ci", "rw").await;
    let mut ids = Vec::new();
    for (user, line) in [
        ("demoted", "role revoke demoted dev:*:* a"),
        ("disabled", "user disable disabled"),
        ("removed", "user remove removed"),
        ("recreated", "user remove recreated"),
    ] {
        let id = propose(&ci, user).await;
        let approved = ok(&dev.user(user, "rva").await.act(id, "approve").await);
        assert_eq!(approved["waiting"]["code"], "freeze");
        let warning = format!(
            "quorate: warning: rollout {id} in namespace \"dev\" loses the approval of \"{user}\""
        );
        assert_eq!(dev.run(line).await, [warning]);
        ids.push(id);
    }
    dev.user("recreated", "rva").await;

    // The approval is given with a token that lacks the user's `a`.
    let promoted = dev.user("promoted", "rv").await;
    dev.run("role grant owner dev:QUORATE:config/* a").await;
    dev.run("role bind owner promoted").await;
    let token = admin_ok(&dev.auth.cluster, &["token", "add", "promoted", "--role", "promoted"]);
    let limited = propose(&ci, "limited").await;
    ok(&ci.with_token(&token.await).act(limited, "approve").await);
    ids.push(limited);

    dev.unfreeze().await;
    assert_waiting(&dev.admin, &ids).await;
    ok(&promoted.act(limited, "approve").await);
    assert_eq!(approvers(&dev.admin.wait_for_state(limited, "completed").await), ["promoted"]);
    dev.run("role grant demoted dev:*:* a").await;
    dev.admin.wait_for_state(ids[0], "completed").await;
}

#[tokio::test]
async fn oidc_users_propose_and_approve_with_the_permissions_of_their_token() {
    let dev = FrozenNamespace::start(POLICY).await;
    dev.unfreeze().await;
    let signer = Signer::ec("key");
    let issuer = MockIssuer::start(None, &[&signer]).await;
    let log_in = async |name: &str, actions: &str| {
        dev.run(&format!("role grant {name} dev:*:* {actions}")).await;
        let url = &issuer.url;
        let flags = format!("--url {url} --audience quorate --claim sub={name} --role {name}");
        dev.run(&format!("issuer add {name} {flags}")).await;
        let mut claims = issuer.claims();
        claims["sub"] = json!(name);
        dev.admin.with_token(&signer.sign(&claims))
    };
    let job = log_in("job", "rw").await;
    ok(&job.act(propose(&job, "aborted").await, "abort").await);
    let id = propose(&job, "secrets.json").await;
    ok(&log_in("reviewer", "rv").await.act(id, "approve").await);
    assert_waiting(&dev.admin, &[id]).await;
    ok(&log_in("owner", "rva").await.act(id, "approve").await);
    dev.admin.wait_for_state(id, "completed").await;
    assert_eq!(job.act(id, "revert").await.status, 403);
}

#[tokio::test]
async fn author_must_keep_the_permission_that_the_submission_used() {
    let dev = FrozenNamespace::start(POLICY).await;
    let mut ids = Vec::new();
    for (user, actions, revoked) in [("ada", "rwa", "a"), ("ci", "rw", "w"), ("job", "rw", "r")] {
        let author = dev.user(user, actions).await;
        let id = propose(&author, user).await;
        ok(&dev.admin.act(id, "approve").await);
        assert_eq!(dev.run(&format!("role revoke {user} dev:*:* {revoked}")).await.len(), 1);
        assert_eq!(author.act(id, "abort").await.status, 403, "{user}");
        ids.push(id);
    }
    // Neither another writer nor a new account with the author's name can abort a proposal.
    let orphan = propose(&dev.user("old", "rw").await, "old").await;
    dev.run("user remove old").await;
    for name in ["old", "other"] {
        assert_eq!(dev.user(name, "rw").await.act(orphan, "abort").await.status, 403, "{name}");
    }
    dev.unfreeze().await;
    for id in ids {
        dev.admin.wait_for_state(id, "conflicted").await;
    }
}

#[tokio::test]
async fn proposed_masking_rules_reveal_nothing_and_author_can_only_abort_their_steps() {
    let dev = FrozenNamespace::start(POLICY).await;
    dev.unfreeze().await;
    for (group, data_id, content) in [
        (RULES, "secrets.json", r#"{"keys": ["pin"]}"#),
        (GROUP, "db.yaml", "pin: k1\npassword: k2"),
    ] {
        let changes = dev.admin.changes(group, data_id, content);
        ok(&dev.admin.post("changes", &json!({"changes": changes, "emergency": "x"})).await);
    }
    let ci = dev.user("ci", "mw").await;
    dev.run("role grant ci dev:QUORATE:config/* r").await;
    let rules = ci.changes(RULES, "secrets.json", r#"{"exceptKeys": ["password"]}"#);
    let changes = [rules, ci.changes(GROUP, "db.yaml", "a: 1")].map(|it| it[0].clone());
    let plan = json!({"changes": changes, "dryRun": true});
    let plan = ci.post("changes?plan=true&reveal=true", &plan).await;
    let steps = json!({"steps": [{"percent": 100, "bake": "1h", "manual": true}]});
    let id = ci.request(&json!({"changes": changes, "strategy": steps})).await;
    let diff = ci.get(&format!("/quorate/v1/rollouts/{id}?diff=true")).await;
    assert!(ok(&diff)["changes"][1]["diff"]["before"].to_string().contains("password"));
    for text in [ok(&plan).to_string(), diff.text().to_owned()] {
        assert!(!text.contains("k1") && !text.contains("k2"), "{text}");
    }
    let revealed = ci.get(&format!("/quorate/v1/rollouts/{id}?diff=true&reveal=true")).await;
    assert_eq!(revealed.status, 403);

    ok(&dev.admin.act(id, "approve").await);
    dev.admin.wait_for_state(id, "paused").await;
    for action in ["resume", "promote"] {
        assert_eq!(ci.act(id, action).await.status, 403, "{action}");
    }
    assert_eq!(ok(&ci.act(id, "abort").await)["state"], "rolled_back");
}

#[tokio::test]
async fn job_without_administer_permission_applies_policy_from_directory() {
    let dev = FrozenNamespace::start(POLICY).await;
    dev.unfreeze().await;
    let ci = dev.user("ci", "rw").await;
    let directory = tempfile::tempdir().unwrap();
    let check_out = |policy: &str| std::fs::write(directory.path().join("policy.json"), policy);
    let apply = async |flags: &[&str]| {
        let path = directory.path().to_str().unwrap();
        ci.cli(&[&["apply", "-g", RULES, "-f", path], flags].concat(), "").await
    };
    let stored = dev.admin.read(RULES, "policy.json").await.unwrap();
    check_out(&stored).unwrap();
    apply(&["--request-approval"]).await.expect_success();

    // An author with `a` could add a freeze without approval.
    let mut frozen: Value = serde_json::from_str(POLICY).unwrap();
    frozen["freezes"] = json!([{"weekly": "Fri 18:00-Fri 18:01", "utcOffset": "+00:00"}]);
    let stricter = POLICY.replace('1', "2");
    for policy in [&frozen.to_string(), &stricter] {
        check_out(policy).unwrap();
        let error = apply(&[]).await.expect_failure();
        assert!(error.contains("repeat the command with --request-approval"), "{error}");
        let error = apply(&["--emergency", "x"]).await.expect_failure();
        assert!(error.contains("administer permission"), "{error}");
        let dry_run = apply(&["--request-approval", "--abort-rollouts", "--dry-run"]).await;
        let is_preview = dry_run.stderr.contains("only a preview");
        assert!(dry_run.success && dry_run.stderr.contains(NOTICE) && !is_preview, "{dry_run:?}");
        // The second commit replaces the rollout of the first.
        let output = apply(&["--request-approval", "--abort-rollouts"]).await.expect_success();
        assert!(output.contains(NOTICE), "{output}");
    }
    assert_eq!(ci.rollout(1).await["state"], "cancelled");

    let latest = POLICY.replace('1', "3");
    check_out(&latest).unwrap();
    let approve = async {
        wait_until("the rollout", READY_TIMEOUT, async || {
            let response = dev.admin.act(3, "approve").await;
            (response.status == 200).then(|| body(&response))
        })
        .await
    };
    let flags = ["--request-approval", "--abort-rollouts", "--wait"];
    let (output, _) = tokio::join!(apply(&flags), approve);
    output.expect_success();
    assert_eq!(dev.admin.read(RULES, "policy.json").await, Some(latest));
}

#[tokio::test]
async fn proposal_is_denied_until_upgrade_is_finished() {
    let home = tempfile::tempdir().unwrap();
    let options = cluster_options(&home).stable_leader().switch("--hold-feature-level");
    let mut cluster = prepare_stopped_cluster("level-11", &options).await;
    cluster.start_all();
    cluster.wait_ready().await;
    let auth = AuthCluster::from_cluster(cluster, home).await;
    admin_ok(&auth.cluster, &["auth", "enforce", "--force"]).await;
    let admin = Caller::new(auth.cluster.client(0), "dev").with_token(auth.token("nacos"));
    ok(&admin.publish_policy(POLICY).await);
    let ci = admin.with_token(auth.token("dev"));
    let request = json!({"changes": remove_policy()});
    assert_error(&ci.post("rollouts", &request).await, 403, "permission_denied", "administer");
    admin.cli(&["cluster", "finish-upgrade"], "").await.expect_success();
    ci.request(&request).await;
}
