//! `quorate apply` and related commands under a policy, while rollouts are open.

use futures_util::future::join_all;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::caller::{Caller, GROUP, assert_error, body, ok};
use crate::auth::fixture::AuthCluster;
use crate::harness::{CommandOutput, Options};

/// The manual step holds each rollout until the test promotes or aborts it.
const POLICY: &str = r#"{
    "rules": [{"group": "G", "approvals": 1, "strategy": "held"}],
    "strategies": {"held": {"steps": [{"percent": 100, "bake": "1h", "manual": true}]}}
}"#;
const INITIAL: [Option<&str>; 3] = [None, Some("v1"), Some("v1")];
/// A commit that adds, edits and deletes a file.
const MIXED: [Option<&str>; 3] = [Some("v2"), Some("v2"), None];
const NAMES: [&str; 3] = ["added", "edited", "deleted"];

/// A protected namespace with masking, and the directory from which it is deployed.
struct Pipeline {
    auth: AuthCluster,
    admin: Caller,
    deployer: Caller,
    directory: TempDir,
    /// A revision at which the configs are as in [`INITIAL`].
    revision: String,
}

impl Pipeline {
    async fn start() -> Self {
        let options = Options::default().long_write_deadline();
        let options = options.with("--rollout-check-interval", "100ms");
        let auth = AuthCluster::start_with(1, options).await;
        let admin = Caller::new(auth.cluster.client(0), "dev").with_token(auth.token("nacos"));
        let deployer = admin.with_token(auth.token("dev"));
        let secrets = admin.changes("QUORATE", "secrets.json", "{}");
        ok(&admin.post("changes", &json!({"changes": secrets})).await);
        let directory = tempfile::tempdir().unwrap();
        let mut this = Self { auth, admin, deployer, directory, revision: String::new() };
        this.check_out(INITIAL);
        this.apply(&[]).await.expect_success();
        this.revision = ok(&this.admin.publish_policy(POLICY).await)["revision"].to_string();
        this
    }

    fn check_out(&self, contents: [Option<&str>; 3]) {
        for (name, content) in NAMES.iter().zip(contents) {
            let path = self.directory.path().join(name);
            match content {
                Some(content) => std::fs::write(path, content).unwrap(),
                None if path.exists() => std::fs::remove_file(path).unwrap(),
                None => {}
            }
        }
    }

    async fn apply_as(&self, caller: &Caller, flags: &[&str]) -> CommandOutput {
        let path = self.directory.path().to_str().unwrap();
        caller.cli(&[&["apply", "-g", GROUP, "--prune", "-f", path], flags].concat(), "").await
    }

    async fn apply(&self, flags: &[&str]) -> CommandOutput {
        self.apply_as(&self.deployer, flags).await
    }

    /// Applies the directory as a rollout, and returns its ID.
    async fn submit(&self, flags: &[&str]) -> u64 {
        let output = self.apply(&[&["--rollout", "--json"], flags].concat()).await.expect_success();
        serde_json::from_str::<Value>(&output).unwrap()["id"].as_u64().unwrap()
    }

    async fn approve(&self, id: u64) {
        ok(&self.admin.act(id, "approve").await);
        self.admin.wait_for_state(id, "paused").await;
    }

    async fn assert_contents(&self, expected: [Option<&str>; 3]) {
        for (name, content) in NAMES.iter().zip(expected) {
            assert_eq!(self.admin.read(GROUP, name).await.as_deref(), content, "{name}");
        }
    }
}

#[track_caller]
fn assert_fails_with(output: CommandOutput, text: &str) {
    let error = output.expect_failure();
    assert!(error.contains(text), "{text:?} is not in: {error}");
}

#[tokio::test]
async fn wait_ends_when_rollout_cannot_start_and_next_commit_proceeds() {
    let pipeline = Pipeline::start().await;
    let Pipeline { admin, deployer, .. } = &pipeline;
    pipeline.check_out(MIXED);
    assert_eq!(pipeline.submit(&[]).await, 1);
    let started = std::time::Instant::now();
    let waiting = deployer.cli(&["rollout", "wait", "1", "--timeout", "1s"], "").await;
    assert!(started.elapsed().as_secs() >= 1, "an approval is worth the wait: {waiting:?}");

    let changes = admin.changes(GROUP, "edited", "hotfix");
    ok(&admin.post("changes", &json!({"changes": changes, "emergency": "INC-1"})).await);
    let stopped = deployer.cli(&["rollout", "wait", "1", "--timeout", "20s"], "").await;
    assert_eq!(stopped.code, Some(1), "{stopped:?}");
    for text in ["submit the change again", "rollout abort 1"] {
        assert!(stopped.stdout.contains(text), "{stopped:?}");
    }

    let corrected = [Some("v3"), Some("hotfix"), None];
    pipeline.check_out(corrected);
    assert_eq!(pipeline.submit(&[]).await, 2);
    ok(&admin.act(2, "approve").await);
    admin.wait_for_state(2, "completed").await;
    pipeline.assert_contents(corrected).await;
}

#[tokio::test]
async fn one_approval_deploys_commit_that_adds_edits_and_deletes() {
    let pipeline = Pipeline::start().await;
    let Pipeline { admin, deployer, .. } = &pipeline;
    pipeline.check_out(MIXED);
    let ids = join_all((0..4).map(|_| pipeline.submit(&[]))).await;
    assert_eq!(ids, [1; 4], "concurrent runs attach to one rollout");
    let again = pipeline.apply(&["--rollout"]).await;
    assert!(again.stderr.contains("no client listens to dev/G/edited"), "{again:?}");
    assert!(again.expect_success().contains("attached to rollout 1"));
    pipeline.assert_contents(INITIAL).await;

    pipeline.approve(1).await;
    for (name, content) in [("added", "v2"), ("deleted", "v1")] {
        assert_eq!(admin.read(GROUP, name).await.as_deref(), Some(content));
        let write = json!({"changes": admin.changes(GROUP, name, "x"), "emergency": "INC-1"});
        assert_error(&admin.post("changes", &write).await, 409, "in_rollout", "rollout 1");
    }
    assert_eq!(pipeline.submit(&["--abort-rollouts"]).await, 1);
    let promote = deployer.cli(&["rollout", "promote", "1"], "").await;
    assert_fails_with(promote, "does not have administer permission");
    ok(&admin.act(1, "promote").await);
    pipeline.assert_contents(MIXED).await;
    assert!(pipeline.apply(&["--rollout"]).await.expect_success().contains("no changes"));
    let shown = ok(&admin.get("/quorate/v1/rollouts/1?diff=true").await);
    assert!(
        shown["changes"].as_array().unwrap().iter().all(|it| it["diff"].is_object()),
        "{shown}"
    );

    ok(&deployer.act(1, "revert").await);
    pipeline.assert_contents(INITIAL).await;
    pipeline.check_out(INITIAL);
    assert!(pipeline.apply(&["--rollout"]).await.expect_success().contains("no changes"));

    // The same command deploys a commit that has nothing to stage.
    let added = [Some("v3"), Some("v1"), Some("v1")];
    pipeline.check_out(added);
    let id = pipeline.submit(&[]).await;
    ok(&admin.act(id, "approve").await);
    admin.wait_for_state(id, "completed").await;
    pipeline.assert_contents(added).await;
}

#[tokio::test]
async fn reverted_commit_fails_until_its_rollout_is_aborted() {
    let pipeline = Pipeline::start().await;
    let Pipeline { admin, deployer, revision, .. } = &pipeline;
    let restore = ["config", "restore", "-g", GROUP, "--to", revision];
    pipeline.check_out(MIXED);
    let id = pipeline.submit(&[]).await;
    pipeline.check_out(INITIAL);
    for state in ["pending", "paused"] {
        if state == "paused" {
            pipeline.approve(id).await;
        }
        for output in [
            pipeline.apply(&["--rollout"]).await,
            pipeline.apply(&["--rollout", "--dry-run"]).await,
            pipeline.apply_as(admin, &["--emergency", "INC-1"]).await,
            deployer.cli(&["config", "publish", "G/edited"], "v1").await,
            deployer.cli(&["config", "publish", "G/edited", "--rollout"], "v3").await,
            deployer.cli(&restore, "").await,
        ] {
            assert!(!output.success, "{state}: {output:?}");
            let text = format!("{}{}", output.stdout, output.stderr);
            assert!(text.contains("quorate rollout abort 1"), "{state}: {text}");
        }
    }
    pipeline.apply(&["--rollout", "--abort-rollouts", "--dry-run"]).await.expect_success();
    assert_eq!(admin.rollout(id).await["state"], "paused");
    let aborted = pipeline.apply(&["--rollout", "--abort-rollouts"]).await.expect_success();
    assert!(aborted.contains("no changes"), "{aborted}");
    assert_eq!(admin.rollout(id).await["state"], "rolled_back");
    pipeline.assert_contents(INITIAL).await;

    // A newer commit replaces the rollout of an older one, and a restore cancels that.
    pipeline.check_out(MIXED);
    let older = pipeline.submit(&[]).await;
    pipeline.check_out([Some("v2"), Some("v3"), None]);
    assert_fails_with(pipeline.apply(&["--abort-rollouts"]).await, "no rollout was aborted");
    let strategies = tempfile::tempdir().unwrap();
    let null = strategies.path().join("strategy.json");
    std::fs::write(&null, "\u{feff}null\n").unwrap();
    assert_fails_with(pipeline.apply(&["--rollout", null.to_str().unwrap()]).await, "is null");
    assert_eq!(admin.rollout(older).await["state"], "pending");
    let newer = pipeline.submit(&["--abort-rollouts"]).await;
    assert_eq!(admin.rollout(older).await["state"], "cancelled");
    assert_eq!(admin.rollout(newer).await["state"], "pending");
    deployer.cli(&[&restore[..], &["--abort-rollouts"]].concat(), "").await.expect_success();
    assert_eq!(admin.rollout(newer).await["state"], "cancelled");
}

#[tokio::test]
async fn open_rollouts_reveal_no_content() {
    let pipeline = Pipeline::start().await;
    let Pipeline { auth, admin, deployer, .. } = &pipeline;
    let request =
        |content| json!({"changes": admin.changes(GROUP, "edited", content), "attach": true});
    let id = deployer.request(&request("secret")).await;
    assert_eq!(ok(&deployer.post("rollouts", &request("secret")).await)["id"], id);

    let masked = admin.new_user(auth, "mia", "wm").await;
    let right = masked.post("rollouts", &request("secret")).await;
    assert_error(&right, 409, "conflict", "rollout 1");
    assert_eq!(body(&right), body(&masked.post("rollouts", &request("wrong")).await));

    let path = "/quorate/v1/configs/rollouts";
    let row = json!({"namespace": "dev", "group": "G", "dataId": "edited", "operation": "update",
        "rollout": id, "state": "pending", "mayAbort": true});
    assert_eq!(ok(&masked.get(path).await), json!({"changes": [row]}));
    let outsider = admin.with_token(auth.token("one"));
    assert_eq!(ok(&outsider.get(path).await), json!({"changes": []}));

    // After a direct write, the pending rollout can no longer start, so it blocks nothing.
    let publish = ["config", "publish", "G/edited", "--emergency", "INC-1"];
    admin.cli(&publish, "fixed").await.expect_success();
    assert!(admin.cli(&publish, "fixed").await.expect_success().contains("is unchanged"));
}

#[tokio::test]
async fn approved_change_without_listeners_completes_by_itself() {
    let pipeline = Pipeline::start().await;
    pipeline.check_out(MIXED);
    let id = pipeline.submit(&[]).await;
    pipeline.approve(id).await;
    ok(&pipeline.deployer.act(id, "resume").await);
    pipeline.deployer.wait_for_state(id, "completed").await;
    pipeline.assert_contents(MIXED).await;
}
