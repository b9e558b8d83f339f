//! Pending rollouts whose author or reviewer loses access, and the commands that name them first.

use serde_json::{Value, json};

use super::caller::{Caller, GROUP, assert_error, body, ok};
use crate::auth::fixture::{AuthCluster, admin_command, admin_ok};
use crate::auth::oidc_tokens::{MockIssuer, Signer};
use crate::harness::{Options, on_terminal};

/// The namespace `dev` on one node. Its freeze holds rollouts until a test makes them due.
pub(super) struct FrozenNamespace {
    pub(super) auth: AuthCluster,
    pub(super) admin: Caller,
}

impl FrozenNamespace {
    pub(super) async fn start(policy: &str) -> Self {
        let options = Options::default().long_write_deadline();
        let options = options.with("--rollout-check-interval", "100ms");
        let auth = AuthCluster::start_with(1, options).await;
        let admin = Caller::new(auth.cluster.client(0), "dev").with_token(auth.token("nacos"));
        ok(&admin.publish_policy(policy).await);
        ok(&admin.post("freezes", &json!({"namespace": "dev", "durationMs": 3_600_000})).await);
        Self { auth, admin }
    }

    pub(super) async fn user(&self, name: &str, actions: &str) -> Caller {
        self.admin.new_user(&self.auth, name, actions).await
    }

    /// Runs a command with the operator key, and returns the lines of its warnings about rollouts.
    pub(super) async fn run(&self, line: &str) -> Vec<String> {
        let output = admin_command(&self.auth.cluster, &line.split(' ').collect::<Vec<_>>()).await;
        assert!(output.success, "{line}: {output:?}");
        rollout_lines(&output.stderr)
    }

    pub(super) async fn unfreeze(&self) {
        self.run("namespace unfreeze dev --emergency test").await;
    }
}

pub(super) const FREEZE_ONLY: &str = r#"{"rules": [{"freeze": true}]}"#;
pub(super) const ONE_APPROVAL: &str = r#"{"rules": [{"approvals": 1, "freeze": true}]}"#;

fn rollout_lines(text: &str) -> Vec<String> {
    text.lines().filter(|line| line.contains("rollout")).map(str::to_owned).collect()
}

pub(super) async fn submit(author: &Caller, data_id: &str) -> u64 {
    author.request(&json!({"changes": author.changes(GROUP, data_id, "new")})).await
}

pub(super) fn approvers(rollout: &Value) -> Vec<&str> {
    rollout["approvals"].as_array().unwrap().iter().map(|it| it["user"].as_str().unwrap()).collect()
}

#[tokio::test]
async fn rollout_conflicts_if_its_author_lost_access() {
    let dev = FrozenNamespace::start(FREEZE_ONLY).await;
    let cases = [
        ("removed", "user remove removed"),
        ("disabled", "user disable disabled"),
        ("unbound", "role unbind unbound unbound"),
        ("demoted", "user revoke-role demoted demoted"),
        ("revoked", "role revoke revoked dev:*:* w"),
        ("roleless", "role remove roleless"),
        ("namesake", "user remove namesake"),
    ];
    let unaffected = submit(&dev.admin, "unaffected").await;
    let mut ids = Vec::new();
    for (user, _) in cases {
        ids.push(submit(&dev.user(user, "rw").await, user).await);
    }
    for ((user, line), id) in cases.into_iter().zip(&ids) {
        let expected = format!(
            "quorate: warning: rollout {id} in namespace \"dev\" will not start, because its \
             author \"{user}\" loses access"
        );
        assert_eq!(dev.run(line).await, [expected]);
        let waiting = dev.admin.rollout(*id).await["waiting"].take();
        assert!(waiting["message"].to_string().contains("will not start"), "{waiting}");
    }
    // The new account has none of the roles of the old one.
    dev.run("user add namesake --generate").await;
    dev.unfreeze().await;
    for ((user, _), id) in cases.into_iter().zip(ids) {
        let cause = dev.admin.wait_for_state(id, "conflicted").await["cause"].take();
        assert_eq!(cause["code"], "policy_changed");
        assert!(cause["message"].as_str().unwrap().contains(&format!("author \"{user}\"")));
        assert_eq!(dev.admin.read(GROUP, user).await, None);
    }
    dev.admin.wait_for_state(unaffected, "completed").await;
}

#[tokio::test]
async fn rollout_starts_if_its_author_could_still_submit_it() {
    let dev = FrozenNamespace::start(FREEZE_ONLY).await;
    let cluster = &dev.auth.cluster;
    let mut ids = Vec::new();
    for user in ["enabled", "rotated", "spare", "writer"] {
        ids.push(submit(&dev.user(user, "rw").await, user).await);
    }
    assert_eq!(dev.run("user disable enabled").await.len(), 1);

    let token = admin_ok(cluster, &["token", "add", "dev"]).await;
    ids.push(submit(&dev.admin.with_token(&token), "token").await);
    let tokens = ok(&dev.admin.get("/quorate/v1/access").await)["tokens"].take();
    let revoke_token = format!("token revoke {}", tokens[0]["id"].as_str().unwrap());

    let key = std::fs::read_to_string(cluster.nodes()[0].data_dir().join("operator.key")).unwrap();
    ids.push(submit(&dev.admin.with_token(&key), "operator").await);

    let signer = Signer::ec("key");
    let issuer = MockIssuer::start(None, &[&signer]).await;
    let claims = issuer.claims();
    dev.run("role grant pipeline dev:*:* rw").await;
    dev.run(&format!(
        "issuer add ci --url {} --audience {} --claim repository=acme/orders --role pipeline",
        issuer.url,
        claims["aud"].as_str().unwrap()
    ))
    .await;
    ids.push(submit(&dev.admin.with_token(&signer.sign(&claims)), "oidc").await);

    for line in [
        "user enable enabled",
        "user password rotated --generate",
        "role bind developer spare",
        "role unbind spare spare",
        "role revoke writer dev:*:* r",
        &revoke_token,
        "role remove pipeline",
        "issuer remove ci",
        "user remove one",
    ] {
        assert_eq!(dev.run(line).await, [""; 0], "{line}");
    }
    dev.unfreeze().await;
    for id in ids {
        dev.admin.wait_for_state(id, "completed").await;
    }
}

#[tokio::test]
async fn withdrawal_stops_nothing_in_observe_mode() {
    let dev = FrozenNamespace::start(ONE_APPROVAL).await;
    let id = submit(&dev.user("ada", "rw").await, "app").await;
    ok(&dev.user("bob", "rv").await.act(id, "approve").await);
    for line in ["auth observe", "user remove ada", "user remove bob"] {
        assert_eq!(dev.run(line).await, [""; 0], "{line}");
    }
    dev.unfreeze().await;
    assert_eq!(approvers(&dev.admin.wait_for_state(id, "completed").await), ["bob"]);
}

#[tokio::test]
async fn withdrawal_does_not_stop_rollout_that_has_started() {
    let dev = FrozenNamespace::start(ONE_APPROVAL).await;
    dev.unfreeze().await;
    let initial = dev.admin.changes(GROUP, "app", "old");
    ok(&dev.admin.post("changes", &json!({"changes": initial, "emergency": "test"})).await);
    let author = dev.user("ada", "rw").await;
    let strategy = json!({"steps": [{"percent": 100, "bake": "1h", "manual": true}]});
    let changes = author.changes(GROUP, "app", "new");
    let id = author.request(&json!({"changes": changes, "strategy": strategy})).await;
    ok(&dev.user("bob", "rv").await.act(id, "approve").await);
    dev.admin.wait_for_state(id, "paused").await;
    for line in ["user remove ada", "user remove bob"] {
        assert_eq!(dev.run(line).await, [""; 0], "{line}");
    }
    let promoted = ok(&dev.admin.act(id, "promote").await);
    assert_eq!(promoted["state"], "completed");
    assert_eq!(approvers(&promoted), ["bob"]);
}

#[tokio::test]
async fn approval_counts_only_while_its_reviewer_could_give_it() {
    let dev = FrozenNamespace::start(ONE_APPROVAL).await;
    let id = submit(&dev.user("ada", "rw").await, "app").await;
    ok(&dev.user("bob", "mv").await.act(id, "approve").await);
    for (withdraw, restore) in [
        ("role revoke bob dev:*:* v", "role grant bob dev:*:* v"),
        ("role revoke bob dev:*:* m", "role grant bob dev:*:* m"),
        ("user disable bob", "user enable bob"),
    ] {
        let expected = format!(
            "quorate: warning: rollout {id} in namespace \"dev\" loses the approval of \"bob\""
        );
        assert_eq!(dev.run(withdraw).await, [expected]);
        let rollout = dev.admin.rollout(id).await;
        assert_eq!(rollout["approvals"], json!([]), "{withdraw}");
        assert_eq!(rollout["waiting"]["message"], "Waiting for approval: 0 of 1 given.");
        let list = dev.admin.cli(&["rollout", "ls"], "").await.expect_success();
        assert!(list.contains("0/1"), "{list}");
        dev.run(restore).await;
        assert_eq!(dev.admin.rollout(id).await["waiting"]["code"], "freeze", "{restore}");
    }
    dev.run("user disable bob").await;
    dev.unfreeze().await;
    // The leader checks rollouts in the order of their IDs, so it has passed over the first one.
    let eve = dev.user("eve", "rv").await;
    let later = submit(&dev.admin, "later").await;
    ok(&eve.act(later, "approve").await);
    dev.admin.wait_for_state(later, "completed").await;
    assert_eq!(dev.admin.rollout(id).await["state"], "pending");

    ok(&eve.act(id, "approve").await);
    dev.admin.wait_for_state(id, "completed").await;
    dev.run("user enable bob").await;
    dev.run("user remove eve").await;
    let completed = dev.admin.rollout(id).await;
    assert_eq!(approvers(&completed), ["eve"]);
    let timeline = completed["timeline"].as_array().unwrap();
    assert!(timeline.iter().any(|it| it["event"] == "approved" && it["user"] == "bob"));
    let shown = dev.admin.cli(&["rollout", "show", &id.to_string()], "").await.expect_success();
    assert!(shown.contains("approved (bob), no longer counts"), "{shown}");
    assert_eq!(shown.matches("no longer counts").count(), 1, "{shown}");
}

#[tokio::test]
async fn preview_changes_nothing_and_needs_an_administrator() {
    let dev = FrozenNamespace::start(FREEZE_ONLY).await;
    let admin = &dev.admin;
    let author = dev.user("ada", "rw").await;
    let id = submit(&author, "app").await;
    let removal = json!({"removeUser": {"name": "ada"}});
    let row = json!({"id": id, "namespace": "dev", "author": "ada", "isStopped": true,
        "lostApprovals": []});
    let preview = ok(&admin.post("access/preview", &removal).await);
    assert_eq!(preview, json!({"rollouts": [row], "hidden": 0}));
    assert_eq!(author.rollout(id).await["state"], "pending");
    assert_eq!(author.post("access/preview", &removal).await.status, 403);
    for invalid in [json!({"addUser": {"name": "new"}}), json!({"removeUser": "ada"})] {
        let response = admin.post("access/preview", &invalid).await;
        assert_error(&response, 400, "invalid_request", "removeUser");
        assert!(response.text().contains("\"timestamp\""), "the error format of the access routes");
    }
    let last_admin = json!({"removeUser": {"name": "nacos"}});
    assert_eq!(admin.post("access/preview", &last_admin).await.status, 409);

    assert_eq!(dev.run("user disable ada").await.len(), 1);
    assert_eq!(dev.run("user remove ada").await, [""; 0], "the rollout is already stopped");
}

#[cfg(target_os = "linux")]
#[tokio::test]
#[ignore = "system: needs script from util-linux"]
async fn terminal_prompt_follows_the_affected_rollouts() {
    let dev = FrozenNamespace::start(FREEZE_ONLY).await;
    let author = dev.user("ada", "rw").await;
    let id = submit(&author, "app").await;
    let server = format!("http://{}", dev.admin.client.address());
    let variables = [("QUORATE_SERVER", &*server), ("QUORATE_TOKEN", &*dev.admin.token)];
    let (is_success, output) = on_terminal("user remove ada", &variables, async {}, "n\n").await;
    let before_prompt = output.split_once("[y/N]").unwrap().0;
    assert!(!is_success && before_prompt.contains(&format!("rollout {id} ")), "{output}");
    assert_eq!(author.rollout(id).await["state"], "pending");
}

#[tokio::test]
async fn looser_policy_names_the_rollouts_that_it_releases() {
    let rules = |approvals: u32| json!([{"dataId": "free"}, {"dataId": "held", "freeze": true}, {"approvals": approvals}]);
    let dev = FrozenNamespace::start(&json!({"rules": rules(2)}).to_string()).await;
    let author = dev.user("ada", "rw").await;
    let waiting = submit(&author, "app").await;
    let held = submit(&author, "held").await;
    let in_an_hour = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() * 1000 + 3_600_000;
    let free = json!({"changes": author.changes(GROUP, "free", "new"), "notBefore": in_an_hour});
    author.request(&free).await;
    let stored = dev.admin.read("QUORATE", "policy.json").await.unwrap();
    let draft = |approvals| {
        let mut policy: Value = serde_json::from_str(&stored).unwrap();
        policy["rules"] = rules(approvals);
        policy.to_string()
    };
    let check = async |caller: &Caller, approvals| {
        let request = json!({"namespace": "dev", "content": draft(approvals)});
        ok(&caller.post("policy/check", &request).await)["rolloutWarnings"].take()
    };
    let warning =
        |id: u64, effect: &str| format!("after this policy change, rollout {id} {effect}");
    let fewer = json!([warning(waiting, "needs 1 approval instead of 2")]);
    let released = warning(waiting, "no longer needs approval, and can start at once");
    let unfrozen = warning(held, "no longer waits for a freeze, and can start at once");
    assert_eq!(check(&dev.admin, 1).await, fewer);
    assert_eq!(check(&dev.admin, 0).await, json!([released]));
    for approvals in [2, 3] {
        assert_eq!(check(&dev.admin, approvals).await, Value::Null);
    }
    assert_eq!(check(&author, 0).await, Value::Null);
    let owner = dev.admin.with_token(&dev.auth.add_user("owner", "dev:QUORATE:*", "ra").await);
    let counted = json!(["this policy change affects 1 rollout that you cannot see"]);
    assert_eq!(check(&owner, 0).await, counted);

    let loosen = json!({"changes": dev.admin.changes("QUORATE", "policy.json", &draft(1))});
    let remove = json!({"endFreeze": true, "changes": [
        {"remove": {"namespace": "dev", "group": "QUORATE", "dataId": "policy.json"}}]});
    for (request, expected) in [(loosen, fewer), (remove, json!([released, unfrozen]))] {
        let created = body(&dev.admin.post("rollouts", &request).await);
        assert_eq!(created["warnings"], expected, "{created}");
        let stored = dev.admin.rollout(created["id"].as_u64().unwrap()).await;
        // The warnings depend on the caller, so the record must not store them.
        assert_eq!(stored["warnings"], expected, "{stored}");
        assert!(!stored["timeline"].to_string().contains("after this policy change"), "{stored}");
    }
    let lines = dev.run("namespace unfreeze dev --emergency test").await;
    assert_eq!(lines, [format!("quorate: warning: {unfrozen}")]);
    dev.admin.wait_for_state(held, "completed").await;
}

#[tokio::test]
async fn waiver_of_steps_lapses_with_an_approval() {
    // Without listeners, a rollout that needs no approval pauses unless its steps are waived.
    let dev = FrozenNamespace::start(FREEZE_ONLY).await;
    let author = dev.user("ada", "rw").await;
    let strategy = json!({"steps": [{"percent": 100, "bake": "1h"}]});
    let mut ids = Vec::new();
    for name in ["removed", "kept"] {
        let initial = dev.admin.changes(GROUP, name, "old");
        ok(&dev.admin.post("changes", &json!({"changes": initial, "emergency": "test"})).await);
        let changes = author.changes(GROUP, name, "new");
        let id = author.request(&json!({"changes": changes, "strategy": strategy})).await;
        let reviewer = dev.user(name, "rv").await;
        ok(&reviewer.post(&format!("rollouts/{id}/approve"), &json!({"skipSteps": true})).await);
        ok(&dev.admin.act(id, "approve").await);
        ids.push(id);
    }
    dev.run("user remove removed").await;
    dev.unfreeze().await;
    dev.admin.wait_for_state(ids[0], "paused").await;
    dev.admin.wait_for_state(ids[1], "completed").await;
}

#[tokio::test]
async fn policy_removal_names_rollouts_to_its_author_and_reviewer() {
    let dev = FrozenNamespace::start(ONE_APPROVAL).await;
    dev.unfreeze().await;
    let pending = submit(&dev.user("ada", "rw").await, "app").await;
    let expected = format!("rollout {pending} no longer needs approval");
    let is_named = |lines: Vec<String>| lines.iter().any(|line| line.contains(&expected));
    let removal = "config delete dev/QUORATE/policy.json --emergency test --force";
    assert!(is_named(dev.run(&format!("{removal} --dry-run")).await));

    let change =
        json!({"remove": {"namespace": "dev", "group": "QUORATE", "dataId": "policy.json"}});
    let id = dev.admin.request(&json!({"changes": [change]})).await;
    assert!(dev.admin.rollout(id).await["warnings"].to_string().contains(&expected));
    assert_eq!(dev.admin.rollout(pending).await["warnings"], Value::Null);
    assert!(is_named(dev.run(removal).await));
}
