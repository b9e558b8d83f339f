//! `dryRun` in `POST /changes` and `POST /changes/rollback`, and the report of `apply --dry-run`.

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::conditions::{
    Condition, EMERGENCY, FROZEN, INVALID, NEEDS_APPROVAL, TOO_LARGE, freeze, limit,
};
use super::fixture::{ACL, APP, Case, NEW, NEW_ACL, OLD, Site, check_all, pairs, write};
use crate::harness::{READY_TIMEOUT, TestResponse, wait_until, within};
use crate::policy::caller::ok;

/// A request that changes [`APP`] from [`OLD`] to [`NEW`].
#[derive(Clone, Copy, Debug)]
enum Request {
    Changes,
    RollbackRevision,
    RollbackEntry,
}

const REQUESTS: [Request; 3] =
    [Request::Changes, Request::RollbackRevision, Request::RollbackEntry];

/// Returns the status and the error code of both the dry run and the real request.
fn expected(condition: Condition) -> (u16, Option<&'static str>) {
    match condition {
        Condition::Unprotected | Condition::CountQuota | Condition::AdminEmergency => (200, None),
        Condition::ReadOnly | Condition::PartialWrite | Condition::DeveloperEmergency => {
            (403, Some("permission_denied"))
        }
        Condition::Approval | Condition::ApprovalAndStrategy => (409, Some("approval_required")),
        Condition::Strategy => (409, Some("rollout_required")),
        Condition::Freeze => (409, Some("frozen")),
        Condition::RolloutLock => (409, Some("in_rollout")),
        Condition::Validation => (400, Some("invalid_content")),
        Condition::SizeQuota => (429, Some("quota_exceeded")),
    }
}

#[derive(Debug)]
enum Scenario {
    Agreement(Condition, Request),
    /// The precondition of the request does not hold.
    Conflict(Request),
    /// A user has these actions. The status is that of a dry run.
    ReadPermission {
        actions: &'static str,
        has_masking: bool,
        status: u16,
    },
    RefusedFiles,
}

#[tokio::test]
async fn dry_run_request_has_result_of_real_request_and_writes_nothing() {
    let site = Site::start().await;
    let cells = pairs(&Condition::ALL, &REQUESTS).into_iter();
    let mut scenarios: Vec<_> =
        cells.map(|(it, request)| Scenario::Agreement(it, request)).collect();
    scenarios.extend(REQUESTS.map(Scenario::Conflict));
    scenarios.extend([
        Scenario::ReadPermission { actions: "w", has_masking: false, status: 200 },
        Scenario::ReadPermission { actions: "w", has_masking: true, status: 403 },
        Scenario::ReadPermission { actions: "mw", has_masking: false, status: 403 },
        Scenario::ReadPermission { actions: "mw", has_masking: true, status: 403 },
        Scenario::ReadPermission { actions: "rw", has_masking: true, status: 200 },
        Scenario::RefusedFiles,
    ]);
    check_all(scenarios, async |scenario| {
        let case = site.case().await;
        match scenario {
            Scenario::Agreement(condition, request) => {
                let (route, body) = build(&case, request, condition).await;
                condition.impose(&case).await;
                check_agreement(&case, condition.user(&site), route, body, expected(condition))
                    .await;
            }
            Scenario::Conflict(request) => {
                let (route, body) = build(&case, request, Condition::Unprotected).await;
                write(&case.admin, case.group, &[(APP, "pool: 2")]).await;
                check_agreement(&case, &site.developer, route, body, (409, Some("conflict"))).await;
            }
            Scenario::ReadPermission { actions, has_masking, status } => {
                check_read_permission(&case, actions, has_masking, status).await;
            }
            Scenario::RefusedFiles => check_refused_files(&case).await,
        }
    })
    .await;

    // The revision is that of the whole cluster, so these cases run alone.
    for (condition, request) in
        pairs(&[Condition::Unprotected, Condition::AdminEmergency], &REQUESTS)
    {
        check_no_trace(&site.case().await, condition, request).await;
    }
}

/// Returns the route and the body of a request.
async fn build(case: &Case<'_>, request: Request, condition: Condition) -> (&'static str, Value) {
    let (route, mut body) = match request {
        Request::Changes => {
            let mut change = case.change(APP, NEW);
            let md5 = quorate_core::content::Md5::compute(OLD.as_bytes());
            change["publish"]["expectedMd5"] = md5.to_string().into();
            ("changes", json!({"changes": [case.change(ACL, NEW_ACL), change]}))
        }
        Request::RollbackRevision => {
            ("changes/rollback", json!({"revision": case.initial_revision}))
        }
        Request::RollbackEntry => {
            let history = case.history().await;
            let entry = history.iter().find(|entry| entry["dataId"] == APP).unwrap();
            ("changes/rollback", json!({"history": entry["id"]}))
        }
    };
    if condition.is_emergency() {
        body["emergency"] = EMERGENCY.into();
    }
    (route, body)
}

#[track_caller]
fn assert_result(response: &TestResponse, expected: (u16, Option<&str>), what: &str) {
    let actual = (response.status, response.header("quorate-error"));
    assert_eq!(actual, expected, "{what}: {}", response.text());
}

async fn check_agreement(
    case: &Case<'_>,
    token: &str,
    route: &str,
    mut body: Value,
    expected: (u16, Option<&str>),
) {
    let caller = case.admin.with_token(token);
    let before = case.state().await;
    body["dryRun"] = true.into();
    assert_result(&caller.post(route, &body).await, expected, "the dry run");
    assert_eq!(case.state().await, before, "the dry run has written");

    body["dryRun"] = false.into();
    let response = caller.post(route, &body).await;
    assert_result(&response, expected, "the real request");
    if response.status == 200 {
        assert_eq!(case.admin.read(case.group, APP).await.as_deref(), Some(NEW));
    } else {
        assert_eq!(case.state().await, before, "the rejected request has written");
    }
}

/// A dry run needs `r` on both routes or on neither, because it can confirm a guess of a secret.
async fn check_read_permission(case: &Case<'_>, actions: &str, has_masking: bool, status: u16) {
    if has_masking {
        write(&case.admin, "QUORATE", &[("secrets.json", "{}")]).await;
    }
    let user = case.admin.new_user(&case.site.auth, case.namespace(), actions).await;
    let expected = (status, (status == 403).then_some("permission_denied"));
    let nacos = user.config_path(case.group, APP) + "&content=guess&dry-run=true";
    assert_result(&user.send("POST", &nacos, &Value::Null).await, expected, "the Nacos route");
    let mut body = json!({"changes": [case.change(APP, NEW)], "dryRun": true});
    assert_result(&user.post("changes", &body).await, expected, "the dry run");
    body["dryRun"] = false.into();
    assert_result(&user.post("changes", &body).await, (200, None), "the real request");
}

/// The server rejects a change for its first fault, but the report names each file with its own.
async fn check_refused_files(case: &Case<'_>) {
    let rules = r#"{"wellFormed": ["yaml"]}"#;
    write(&case.admin, "QUORATE", &[("validation.json", rules)]).await;
    let rules =
        json!([{"dataId": "approved*", "approvals": 1}, {"dataId": "frozen*", "freeze": true}]);
    ok(&case.admin.publish_policy(&json!({"rules": rules}).to_string()).await);
    freeze(case).await;
    limit(case, "maxSize", 100).await;
    let large = format!("pool: {}", "x".repeat(100));
    let refused = [
        ("approved.yaml", "pool: 1", NEEDS_APPROVAL),
        ("frozen.yaml", "pool: 1", FROZEN),
        ("invalid-1.yaml", "pool: [", INVALID),
        ("invalid-2.yaml", "pool: {", INVALID),
        ("large.yaml", large.as_str(), TOO_LARGE),
    ];
    for (data_id, content, _) in refused {
        case.write_file(&format!("my configs/{data_id}"), content);
    }

    let line = "quorate apply -f 'my configs' -n $NS -g G --json";
    let run = case.dry_run(&case.site.developer, line).await;
    assert_eq!(run.output.code, Some(1), "{run}");
    let report: Value = serde_json::from_str(&run.output.stdout).unwrap_or_default();
    let entries = report["refused"].as_array().unwrap_or_else(|| panic!("no list\n{run}"));
    assert_eq!(entries.len(), refused.len(), "{run}");
    for (data_id, _, cause) in refused {
        let name = format!("{}/G/{data_id}: ", case.namespace());
        let mut entries = entries.iter().filter_map(Value::as_str);
        assert!(entries.any(|it| it.starts_with(&name) && it.contains(cause)), "{data_id}\n{run}");
    }
}

/// Checks that a successful dry run takes no revision, and leaves no event or audit record.
async fn check_no_trace(case: &Case<'_>, condition: Condition, request: Request) {
    let caller = case.admin.with_token(condition.user(case.site));
    let (route, mut body) = build(case, request, condition).await;
    condition.impose(case).await;
    let mut watch = open_watch(case).await;

    // The node's own background writes take revisions too, but not during every attempt.
    let revision = async || case.admin.get("/quorate/v1/status").await.revision();
    body["dryRun"] = true.into();
    wait_until("a dry run that takes no revision", READY_TIMEOUT, async || {
        let before = revision().await;
        ok(&caller.post(route, &body).await);
        (revision().await == before).then_some(())
    })
    .await;
    assert_eq!(case.count_audited("nacos", "policy emergency").await, 0);

    body["dryRun"] = false.into();
    ok(&caller.post(route, &body).await);
    let emergencies = usize::from(condition.is_emergency());
    assert_eq!(case.count_audited("nacos", "policy emergency").await, emergencies);
    // Events arrive in order, so all earlier ones precede that of this write.
    write(&case.admin, "last", &[(ACL, NEW_ACL)]).await;
    let events = read_until(&mut watch, r#""group":"last""#).await;
    assert_eq!(events.matches("\ndata: ").count(), 2, "{events}");
    assert_eq!(events.matches(r#""type":"policy.emergency""#).count(), emergencies, "{events}");
}

async fn open_watch(case: &Case<'_>) -> TcpStream {
    let address = case.admin.client.address();
    let after = case.admin.get("/quorate/v1/status").await.revision();
    let request = format!(
        "GET /quorate/v1/watch?namespace={}&after={after} HTTP/1.1\r\nHost: {address}\r\n\
         accessToken: {}\r\n\r\n",
        case.namespace(),
        case.admin.token
    );
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    read_until(&mut stream, "text/event-stream").await;
    stream
}

async fn read_until(stream: &mut TcpStream, text: &str) -> String {
    let mut bytes = Vec::new();
    let read = async {
        while !String::from_utf8_lossy(&bytes).contains(text) {
            assert_ne!(stream.read_buf(&mut bytes).await.unwrap(), 0, "the watch has ended");
        }
    };
    within(text, READY_TIMEOUT, read).await;
    String::from_utf8(bytes).unwrap()
}
