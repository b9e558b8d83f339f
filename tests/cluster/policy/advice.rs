//! What the CLI tells authors and reviewers under a policy.

use serde_json::json;

use super::caller::{Caller, GROUP, assert_error, ok};
use crate::auth::fixture::AuthCluster;
use crate::harness::Options;

const APPROVAL: &str = r#"{"rules": [{"approvals": 1, "freeze": true}]}"#;
/// The manual step holds each rollout until the test promotes or aborts it.
const HELD: &str = r#"{
    "rules": [{"approvals": 1, "strategy": "held"}],
    "strategies": {"held": {"steps": [{"percent": 100, "bake": "1h", "manual": true}]}}
}"#;
const REQUEST: &str = "config publish G/app --request-approval";

/// A namespace with a policy, and the config `G/app` with the content `old`.
struct Team {
    auth: AuthCluster,
    admin: Caller,
    author: Caller,
}

impl Team {
    async fn start(policy: &str) -> Self {
        let options = Options::default().long_write_deadline();
        let options = options.with("--rollout-check-interval", "100ms");
        let auth = AuthCluster::start_with(1, options).await;
        let admin = Caller::new(auth.cluster.client(0), "dev").with_token(auth.token("nacos"));
        let author = admin.with_token(auth.token("dev"));
        ok(&admin.publish("app", "older").await);
        ok(&admin.publish("app", "old").await);
        ok(&admin.publish_policy(policy).await);
        Self { auth, admin, author }
    }
}

/// Runs a command with the input `new`, checks its exit code, and returns both of its outputs.
async fn run(caller: &Caller, line: &str, code: i32) -> String {
    let output = caller.cli(&line.split(' ').collect::<Vec<_>>(), "new").await;
    assert_eq!(output.code, Some(code), "{line}: {output:#?}");
    output.stderr + &output.stdout
}

#[track_caller]
fn assert_contains(output: &str, expected: &str) {
    assert!(output.contains(expected), "{expected:?} is not in:\n{output}");
}

#[tokio::test]
async fn printed_undo_reverts_creations_of_staged_rollout_too() {
    let Team { admin, author, auth: _auth } = Team::start(HELD).await;
    let directory = tempfile::tempdir().unwrap();
    for name in ["app", "added"] {
        std::fs::write(directory.path().join(name), "new").unwrap();
    }
    let apply = format!("apply -g G -f {} --force --request-approval", directory.path().display());
    let undo = "config revert --rollout-id 1";
    assert_contains(&run(&author, &apply, 0).await, &format!("afterward, run: quorate {undo}"));
    ok(&admin.act(1, "approve").await);
    admin.wait_for_state(1, "paused").await;
    for line in ["config revert G/app", undo] {
        for flag in ["", " --dry-run"] {
            let error = run(&author, &format!("{line}{flag}"), 1).await;
            assert_contains(&error, "`quorate rollout abort 1");
            assert!(!error.contains("older") && !error.contains("approval"), "{error}");
        }
    }
    assert_contains(
        &run(&author, "config revert --rollout-id 1", 1).await,
        "`quorate rollout abort 1",
    );

    ok(&admin.act(1, "promote").await);
    let preview = run(&author, &format!("{undo} --dry-run"), 0).await;
    let words = preview.split_whitespace().collect::<Vec<_>>().join(" ");
    for expected in ["delete dev/G/added", "restore dev/G/app", "2 configurations would change"] {
        assert_contains(&words, expected);
    }
    assert_eq!(admin.read(GROUP, "app").await.as_deref(), Some("new"));
    assert_contains(&run(&author, &format!("{undo} --note INC-1"), 0).await, "INC-1");
    assert_eq!(admin.read(GROUP, "app").await.as_deref(), Some("old"));
    assert_eq!(admin.read(GROUP, "added").await, None);
    assert_contains(&run(&author, &format!("{undo} --dry-run"), 1).await, "already been reverted");
}

#[tokio::test]
async fn request_whose_config_has_changed_cannot_be_approved() {
    let Team { admin, author, auth: _auth } = Team::start(APPROVAL).await;
    run(&author, REQUEST, 0).await;
    let changes = admin.changes(GROUP, "app", "fixed");
    ok(&admin.post("changes", &json!({"changes": changes, "emergency": "INC-1"})).await);
    let reason = "config dev/G/app changed after the rollout was created";
    assert_contains(&run(&admin, "rollout show 1", 0).await, &format!("Cannot start: {reason}"));
    assert_error(&admin.act(1, "approve").await, 409, "rollout_state", reason);
    assert_eq!(ok(&admin.act(1, "reject").await)["approvals"], json!([]));
}

#[tokio::test]
async fn reviewer_sees_lock_of_another_rollout() {
    let Team { admin, author, auth: _auth } = Team::start(HELD).await;
    for content in ["one", "two"] {
        author.request(&json!({"changes": author.changes(GROUP, "app", content)})).await;
    }
    ok(&admin.act(1, "approve").await);
    admin.wait_for_state(1, "paused").await;
    assert_contains(&run(&admin, "rollout show 2", 0).await, "is locked by rollout 1");
}

#[tokio::test]
async fn repeated_approval_succeeds_and_reports_no_change() {
    let Team { admin, author, auth: _auth } = Team::start(APPROVAL).await;
    run(&author, REQUEST, 0).await;
    assert!(run(&admin, "rollout approve 1", 0).await.starts_with("approved; "));
    admin.wait_for_state(1, "completed").await;
    let repeated = run(&admin, "rollout approve 1", 0).await;
    assert!(repeated.starts_with("no change: ") && !repeated.contains("approved"), "{repeated}");
}

#[tokio::test]
async fn request_in_freeze_says_that_it_waits() {
    let Team { admin, author, auth: _auth } = Team::start(APPROVAL).await;
    let dry_run = format!("{REQUEST} --dry-run");
    assert!(!run(&author, &dry_run, 0).await.contains("frozen"));
    run(&admin, "namespace freeze dev --for 1h", 0).await;
    let warning = "the namespace is frozen, so the rollout waits until 2";
    for line in [&dry_run, "config revert G/app --request-approval --dry-run", REQUEST] {
        let output = run(&author, line, 0).await;
        assert!(output.contains(warning) && !output.contains("expires"), "{line}: {output}");
    }
    run(&admin, "namespace freeze dev --for 30d", 0).await;
    assert_contains(&run(&author, &dry_run, 0).await, "and expires at 2");
}
