//! The two-person rule, for configs and for the policy itself.

use serde_json::{Value, json};

use super::caller::{Caller, GROUP, assert_error, body, ok, start_auth_cluster};
use crate::auth::fixture::{AuthCluster, admin_command, admin_ok};
use crate::auth::oidc_tokens::{MockIssuer, Signer, with_claim};
use crate::harness::Options;

const POLICY: &str = r#"{"rules": [{"group": "dubbo"}, {"group": "G", "approvals": 2}]}"#;

/// The users of the test. All but `writer` may review.
struct Users {
    admin: Caller,
    author: Caller,
    reviewers: [Caller; 2],
    writer: Caller,
}

impl Users {
    async fn request(&self, data_id: &str, content: &str) -> u64 {
        self.author.request(&json!({"changes": self.author.changes(GROUP, data_id, content)})).await
    }

    async fn approve_twice(&self, id: u64) {
        for reviewer in &self.reviewers {
            ok(&reviewer.act(id, "approve").await);
        }
    }
}

#[tokio::test]
async fn change_needs_approval_by_other_users() {
    let auth = start_auth_cluster().await;
    let admin = Caller::new(auth.cluster.client(0), "dev").with_token(auth.token("nacos"));
    let users = Users {
        author: admin.new_user(&auth, "ada", "rwv").await,
        reviewers: [
            admin.new_user(&auth, "bob", "rv").await,
            admin.new_user(&auth, "eve", "mv").await,
        ],
        writer: admin.new_user(&auth, "wes", "rwa").await,
        admin,
    };
    ok(&users.admin.publish("app", "initial").await);
    ok(&users.admin.publish_policy(POLICY).await);
    check_grants(&auth, &users).await;
    check_each_reviewer_counts_once(&auth, &users).await;
    check_oidc_author(&auth, &users).await;
    check_conflict_and_rejection(&users).await;
    check_policy_changes(&auth, &users).await;
}

#[tokio::test]
async fn reviewer_skips_steps_of_config_without_listeners() {
    let options = Options::default().with("--rollout-check-interval", "200ms");
    let auth = AuthCluster::start_with(1, options).await;
    let admin = Caller::new(auth.cluster.client(0), "dev").with_token(auth.token("nacos"));
    let reviewer = admin.new_user(&auth, "eve", "mv").await;
    ok(&admin.publish("app", "initial").await);
    // With this strategy, a rollout that waits for listeners is rolled back.
    let strategy = json!({"steps": [{"percent": 100, "bake": "1h"}], "onUnknown": "rollback"});
    let rules = json!([{"approvals": 1, "strategy": "strict"}]);
    let policy = json!({"rules": rules, "strategies": {"strict": strategy}});
    ok(&admin.publish_policy(&policy.to_string()).await);
    let id = admin.request(&json!({"changes": admin.changes(GROUP, "app", "fixed")})).await;
    let resumed = admin.post(&format!("rollouts/{id}/resume"), &json!({"skipSteps": true})).await;
    assert_error(&resumed, 400, "invalid_request", "only to an approval");
    let approved = reviewer.cli(&["rollout", "approve", &id.to_string(), "--skip-steps"], "").await;
    let text = approved.expect_success();
    assert!(text.starts_with("approved; ") && !text.contains("leader"), "{text}");
    admin.wait_for_state(id, "completed").await;
    assert_eq!(admin.read(GROUP, "app").await.as_deref(), Some("fixed"));
}

async fn check_grants(auth: &AuthCluster, users: &Users) {
    for (caller, actions) in [(&users.author, "rwv"), (&users.writer, "rwa"), (&users.admin, "rwa")]
    {
        let me = ok(&caller.get("/quorate/v1/me").await);
        assert_eq!(me["permissions"]["dev"]["configs"], actions);
    }
    let grant = ["role", "grant", "wes", "cluster/integrations"];
    admin_ok(&auth.cluster, &[&grant[..], &["r"]].concat()).await;
    assert_eq!(ok(&users.writer.get("/quorate/v1/me").await)["areas"]["integrations"], "r");
    let rejected = admin_command(&auth.cluster, &[&grant[..], &["v"]].concat()).await;
    assert!(rejected.expect_failure().contains("apply only to configs"));
    let report = "/quorate/v1/policy?namespace=dev&group=G&dataId=app";
    for (caller, can_bypass) in [(&users.reviewers[1], false), (&users.writer, true)] {
        assert_eq!(
            ok(&caller.get(report).await)["key"],
            json!({"rule": 1, "approvals": 2, "strategy": null, "freezeApplies": false,
                "freeze": null, "isDirectWriteAllowed": false, "canBypass": can_bypass})
        );
    }
    assert_eq!(users.admin.with_token(auth.token("one")).get(report).await.status, 403);
}

async fn check_each_reviewer_counts_once(auth: &AuthCluster, users: &Users) {
    let with_api_token = async |caller: &Caller, user| {
        caller.with_token(&admin_ok(&auth.cluster, &["token", "add", user]).await)
    };
    for caller in [&users.author, &users.admin] {
        assert_error(
            &caller.publish("app", "direct").await,
            409,
            "approval_required",
            "2 approvals",
        );
    }
    let id = users.request("app", "approved").await;
    for author in [users.author.clone(), with_api_token(&users.author, "ada").await] {
        let response = author.act(id, "approve").await;
        assert!(
            response.status == 403 && response.text().contains("is the author"),
            "{response:?}"
        );
    }
    assert_error(&users.writer.act(id, "approve").await, 403, "permission_denied", "");
    let operator = admin_command(&auth.cluster, &["rollout", "approve", &id.to_string()]).await;
    assert!(operator.expect_failure().contains("user account"));
    let [first, second] = &users.reviewers;
    ok(&first.act(id, "approve").await);
    first.act(id, "approve").await;
    with_api_token(first, "bob").await.act(id, "approve").await;
    let rollout = first.rollout(id).await;
    assert_eq!(rollout["approvals"].as_array().map(Vec::len), Some(1), "{rollout}");
    assert_eq!(rollout["state"], "pending");
    assert_eq!(first.read(GROUP, "app").await.as_deref(), Some("initial"));
    ok(&second.act(id, "approve").await);
    first.wait_for_state(id, "completed").await;
    assert_eq!(first.read(GROUP, "app").await.as_deref(), Some("approved"));
}

/// An OIDC user's name depends on the role mapping that matched, but the identity does not.
async fn check_oidc_author(auth: &AuthCluster, users: &Users) {
    let signer = Signer::ec("key");
    let issuer = MockIssuer::start(None, &[&signer]).await;
    for audience in ["console", "pipeline"] {
        let add = ["issuer", "add", audience, "--url", &issuer.url, "--audience", audience];
        let mapping = ["--claim", "repository=acme/orders", "--role", "ada"];
        admin_ok(&auth.cluster, &[&add[..], &mapping].concat()).await;
    }
    let caller = |audience: &str, subject: &str| {
        let claims = with_claim(&with_claim(&issuer.claims(), "aud", audience), "sub", subject);
        users.author.with_token(&signer.sign(&claims))
    };
    let author = caller("pipeline", "7");
    let id = author.request(&json!({"changes": author.changes(GROUP, "oidc", "x")})).await;
    let response = caller("console", "7").act(id, "approve").await;
    assert!(response.status == 403 && response.text().contains("is the author"), "{response:?}");
    ok(&caller("console", "8").act(id, "approve").await);
}

async fn check_conflict_and_rejection(users: &Users) {
    let [first, second] = &users.reviewers;
    let id = users.request("app", "outdated").await;
    ok(&first.act(id, "approve").await);
    let other = users.request("app", "newer").await;
    users.approve_twice(other).await;
    first.wait_for_state(other, "completed").await;
    assert_error(&second.act(id, "approve").await, 409, "rollout_state", "changed after");
    ok(&users.author.act(id, "abort").await);

    let id = users.request("app", "rejected").await;
    ok(&first.act(id, "approve").await);
    assert_eq!(ok(&second.act(id, "reject").await)["state"], "rejected");
    assert_eq!(first.read(GROUP, "app").await.as_deref(), Some("newer"));
}

async fn check_policy_changes(auth: &AuthCluster, users: &Users) {
    let (admin, weaker) = (&users.admin, POLICY.replace('2', "1"));
    let path = admin.config_path("QUORATE", "policy.json");
    for response in [
        admin.publish_policy(&weaker).await,
        admin.publish_policy("{}").await,
        admin.send("DELETE", &path, &Value::Null).await,
    ] {
        assert_error(&response, 409, "approval_required", "policy.json need 2 approvals");
    }
    let draft = admin.post("policy/check", &json!({"namespace": "dev", "content": weaker})).await;
    // The OIDC user's rollout has one approval.
    let released = "after this policy change, rollout 2 needs 1 approval instead of 2, and can start \
                    at once";
    let expected = json!({"valid": true, "error": null, "approvals": 2, "warnings": [],
        "rolloutWarnings": [released]});
    assert_eq!(ok(&draft), expected);
    let weaken = json!({"changes": admin.changes("QUORATE", "policy.json", &weaker)});
    assert_eq!(users.author.post("changes", &weaken).await.status, 403, "needs administer");

    let id = admin.request(&weaken).await;
    assert_eq!(admin.act(id, "approve").await.status, 403);
    assert_eq!(admin.rollout(id).await["requiredApprovals"], 2);
    users.approve_twice(id).await;
    admin.wait_for_state(id, "completed").await;
    assert_eq!(admin.read("QUORATE", "policy.json").await, Some(weaker));

    let remove =
        json!({"remove": {"namespace": "dev", "group": "QUORATE", "dataId": "policy.json"}});
    let id = admin.request(&json!({"changes": [remove]})).await;
    admin_ok(&auth.cluster, &["auth", "observe"]).await;
    let unverified = users.reviewers[0].act(id, "approve").await;
    assert!(body(&unverified)["error"].to_string().contains("enforce"), "{unverified:?}");
    admin_ok(&auth.cluster, &["auth", "enforce", "--force"]).await;
    assert_eq!(admin.rollout(id).await["state"], "pending");
    ok(&users.reviewers[0].act(id, "approve").await);
    admin.wait_for_state(id, "completed").await;
    ok(&users.author.publish("app", "unprotected").await);
}
