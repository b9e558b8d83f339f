//! `POST /changes/rollback` with `plan=true`, its selectors, and `expected`.

use serde_json::{Value, json};

use super::conditions::Condition;
use super::fixture::{ACL, APP, Case, Contents, INITIAL, NEW, NEW_ACL, OLD, Site, write};
use crate::harness::TestResponse;
use crate::policy::caller::{assert_error, body, ok};

async fn roll_back(case: &Case<'_>, token: &str, request: &Value) -> TestResponse {
    case.admin.with_token(token).post("changes/rollback", request).await
}

async fn plan(case: &Case<'_>, token: &str, request: &Value) -> TestResponse {
    let request = with(request, "dryRun", &true.into());
    let before = case.state().await;
    let response = case.admin.with_token(token).post("changes/rollback?plan=true", &request).await;
    assert_eq!(case.state().await, before, "a plan must change nothing");
    response
}

fn with(request: &Value, field: &str, value: &Value) -> Value {
    let mut request = request.clone();
    request[field] = value.clone();
    request
}

fn column(rows: &Value, field: &str) -> Value {
    rows.as_array().unwrap().iter().map(|row| row[field].clone()).collect()
}

fn codes(result: &Value) -> Value {
    column(&result["plan"]["refusals"], "code")
}

fn by_name(case: &Case<'_>) -> Value {
    json!({"config": {"namespace": case.namespace(), "group": "G", "dataId": APP}})
}

async fn assert_contents(case: &Case<'_>, expected: Contents<'_>) {
    assert_eq!(case.admin.read("G", ACL).await.as_deref(), expected.acl);
    assert_eq!(case.admin.read("G", APP).await.as_deref(), expected.app);
}

#[tokio::test]
async fn plan_shows_each_caller_only_what_it_may_see() {
    let site = Site::start().await;
    let case = site.case().await;
    let own = format!("{}:*:*", case.namespace());
    let writer = site.auth.add_user("will", &own, "w").await;
    let editor = site.auth.add_user("emma", &own, "mw").await;
    let stranger = site.auth.add_user("sam", "staging:*:*", "rw").await;
    let [first, second] = ["password: Zx9first\npool: 1\n", "password: Zx9second\npool: 2\n"];
    let first_revision = write(&case.admin, "G", &[(APP, first)]).await;
    let undo = json!({"revision": write(&case.admin, "G", &[(APP, second)]).await});

    let result = ok(&plan(&case, &site.reader, &undo).await);
    assert_eq!(result["plan"]["changes"][0]["diff"]["after"], first, "{result}");
    assert_eq!(codes(&result), json!(["permission_denied"]));
    assert_eq!(roll_back(&case, &site.reader, &undo).await.status, 403);

    let result = ok(&plan(&case, &editor, &undo).await);
    let after = result["plan"]["changes"][0]["diff"]["after"].as_str().unwrap();
    assert!(after.contains("pool") && !result.to_string().contains("Zx9"), "{result}");
    assert_eq!(codes(&result), json!([]));

    let result = ok(&plan(&case, &writer, &undo).await);
    assert!(result["plan"]["hidden"] == 1 && !result.to_string().contains(APP), "{result}");
    assert_eq!(codes(&result), json!([]));

    // The second team cannot find out where the revision made its change.
    let denial = body(&plan(&case, &stranger, &undo).await)["message"].take();
    assert!(denial.as_str().unwrap().contains("one of the affected configs"), "{denial}");
    for namespace in [case.namespace(), "staging", "other"] {
        let response = plan(&case, &stranger, &with(&undo, "namespace", &namespace.into())).await;
        assert_eq!((response.status, &body(&response)["message"]), (403, &denial));
    }
    assert_eq!(plan(&case, &stranger, &by_name(&case)).await.status, 403);

    // Only a reader learns that the current content equals an earlier one.
    ok(&roll_back(&case, &writer, &undo).await);
    assert_eq!(case.admin.read("G", APP).await.as_deref(), Some(first));
    let version = with(&by_name(&case), "toRevision", &first_revision.into());
    for (token, actions) in [(&site.developer, json!([])), (&editor, json!(["update"]))] {
        let result = ok(&plan(&case, token, &version).await);
        assert_eq!(column(&result["plan"]["changes"], "action"), actions, "{result}");
    }
}

#[tokio::test]
async fn plan_lists_conflicts_and_write_requires_its_versions() {
    let site = Site::start().await;
    let case = site.case().await;
    let user = &site.developer;
    let undo = json!({"revision": case.initial_revision});
    write(&case.admin, "G", &[(APP, "pool: 2\n")]).await;
    let result = ok(&plan(&case, user, &undo).await);
    assert_eq!(column(&result["plan"]["changes"], "isConflict"), json!([false, true]));
    assert_eq!(codes(&result), json!(["conflict"]));
    assert_eq!(result["plan"]["refusals"][0]["change"], 2);

    let forced = with(&undo, "force", &true.into());
    let result = ok(&plan(&case, user, &forced).await);
    assert_eq!(column(&result["plan"]["changes"], "isConflict"), json!([false, true]));
    assert_eq!(codes(&result), json!([]));

    write(&case.admin, "G", &[(APP, "pool: 3\n")]).await;
    let stale = with(&forced, "expected", &result["plan"]["expected"]);
    for request in [&stale, &with(&stale, "requestApproval", &true.into())] {
        let response = roll_back(&case, user, request).await;
        assert_error(&response, 409, "conflict", "since the plan was made");
        assert_eq!(body(&response)["change"], 2);
    }
    assert_contents(&case, Contents { app: Some("pool: 3\n"), ..INITIAL }).await;

    let result = ok(&plan(&case, user, &forced).await);
    ok(&roll_back(&case, user, &with(&forced, "expected", &result["plan"]["expected"])).await);
    assert_contents(&case, Contents { acl: Some(NEW_ACL), added: None, app: Some(NEW) }).await;
}

#[tokio::test]
async fn plan_names_policy_lock_and_reverting_rollout() {
    let site = Site::start().await;
    let case = site.case().await;
    let user = &site.developer;
    ok(&case.admin.publish_policy(r#"{"rules": [{"approvals": 1}]}"#).await);
    let result = ok(&plan(&case, user, &by_name(&case)).await);
    assert_eq!(codes(&result), json!(["approval_required"]));
    assert_eq!(result["plan"]["policy"]["requiredApprovals"], 1, "{result}");

    let changes = [ACL, APP].map(|data_id| case.change(data_id, "pool: 2\n"));
    let id = case.admin.with_token(user).request(&json!({"changes": changes})).await;
    ok(&case.admin.with_token(&site.reviewer).act(id, "approve").await);
    let rollout = case.admin.wait_for_state(id, "completed").await;
    let result = ok(&plan(&case, user, &by_name(&case)).await);
    assert_eq!(result["plan"]["policy"]["revertRollout"], id, "{result}");

    let undo = json!({"revision": rollout["completedRevision"]});
    let mut expected = Value::Null;
    for (token, refusals) in [(&site.reader, 2), (user, 0)] {
        let mut result = ok(&plan(&case, token, &undo).await);
        assert!(result["revertedRollout"] == id && result["plan"]["policy"].is_null(), "{result}");
        assert_eq!(codes(&result), json!(vec!["permission_denied"; refusals]));
        expected = result["plan"]["expected"].take();
    }
    let result = ok(&roll_back(&case, user, &with(&undo, "expected", &expected)).await);
    assert_eq!(result["revertedRollout"], id);
    assert_contents(&case, INITIAL).await;

    let case = site.case().await;
    Condition::RolloutLock.impose(&case).await;
    Condition::Validation.impose(&case).await;
    let result = ok(&plan(&case, user, &by_name(&case)).await);
    assert_eq!(codes(&result), json!(["in_rollout", "invalid_content"]));
    assert_eq!(result["plan"]["changes"][0]["rollouts"][0]["state"], "paused");
}

#[tokio::test]
async fn selectors_undo_one_config_or_part_of_revision() {
    let site = Site::start().await;
    let case = site.case().await;
    let user = &site.auth.add_user("gina", &format!("{}:G:*", case.namespace()), "rw").await;
    // No mistake stops an undo.
    let broken = "<<<<<<< HEAD\npool: 1\n=======\npool: 2\n>>>>>>> main\n";
    write(&case.admin, "G", &[(APP, broken)]).await;
    let mut changes = vec![case.change(APP, NEW)];
    changes.push(case.admin.changes("OTHER", "confidential", "new")[0].take());
    let revision = ok(&case.admin.post("changes", &json!({"changes": changes})).await);
    let whole = json!({"revision": revision["revision"]});
    assert_eq!(plan(&case, user, &whole).await.status, 403);
    let part = with(&whole, "group", &"G".into());
    let result = ok(&plan(&case, user, &part).await);
    assert!(result["plan"]["skipped"] == 1 && !result.to_string().contains("confidential"));
    assert_eq!(column(&result["plan"]["changes"][0]["findings"], "isMistake"), json!([false]));
    assert_eq!(ok(&roll_back(&case, user, &part).await)["skipped"], 1);
    assert_eq!(case.admin.read("G", APP).await.as_deref(), Some(broken));
    assert_eq!(case.admin.read("OTHER", "confidential").await.as_deref(), Some("new"));
    assert_eq!(case.history().await[0]["cause"], "rollback");

    ok(&roll_back(&case, user, &by_name(&case)).await);
    assert_eq!(case.admin.read("G", APP).await.as_deref(), Some(NEW));
    let version = with(&by_name(&case), "toRevision", &case.initial_revision.into());
    for changes in [1, 0] {
        assert_eq!(ok(&roll_back(&case, user, &version).await)["changes"], changes);
        assert_eq!(case.admin.read("G", APP).await.as_deref(), Some(OLD));
    }
    for (request, text) in [
        (with(&whole, "toRevision", &1.into()), "requires config"),
        (with(&version, "group", &"G".into()), "require revision or history"),
        (with(&version, "revision", &1.into()), "exactly one"),
        (with(&version, "toRevision", &u64::MAX.into()), "the latest revision is"),
    ] {
        assert_error(&roll_back(&case, user, &request).await, 400, "invalid_request", text);
    }
}
