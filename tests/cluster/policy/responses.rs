//! A policy leaves the responses of other writes alone, and dry runs and commands report its reason.
//! `auth::access_table` checks that every route obeys it.

use serde_json::{Value, json};

use super::caller::{Caller, GROUP, ok};
use crate::harness::{Cluster, Options, TestResponse, quorate};

const DATA_ID: &str = "app";
const PROTECTING: &str = r#"{"rules": [{"group": "G", "approvals": 1}]}"#;
const EXEMPTING: &str = r#"{"rules": [{"group": "G"}, {"approvals": 1, "freeze": true}]}"#;

/// Creates a namespace with the config `G/app`, which has two versions and a beta release.
async fn create_target(cluster: &Cluster, namespace: &'static str) -> Caller {
    let caller = Caller::new(cluster.client(0), namespace);
    let path = "/nacos/v1/console/namespaces?namespaceDesc=d";
    let path = format!("{path}&customNamespaceId={namespace}&namespaceName={namespace}");
    assert_eq!(caller.send("POST", &path, &Value::Null).await.text(), "true");
    for content in ["first", "second"] {
        ok(&caller.publish(DATA_ID, content).await);
    }
    let beta = format!("{}&content=beta", caller.config_path(GROUP, DATA_ID));
    let published = caller.client.post_with(&beta, &[("betaIps", "127.9.9.9")]).await;
    assert_eq!(published.unwrap().text(), "true");
    caller
}

/// Returns the parts of a response that must not depend on whether a policy exists.
fn comparable(response: &TestResponse) -> (u16, Option<&str>, String) {
    let mut text = response.text().to_owned();
    if let Ok(Value::Object(mut body)) = serde_json::from_str(&text) {
        body.remove("revision");
        text = Value::Object(body).to_string();
    }
    (response.status, response.header("quorate-error"), text)
}

/// The same config without a policy, exempt from one, and protected by one.
struct Targets {
    plain: Caller,
    exempt: Caller,
    protected: Caller,
}

#[tokio::test]
async fn policy_is_reported_only_where_it_applies() {
    let cluster = Cluster::start_standalone(&Options::default().long_write_deadline()).await;
    let targets = Targets {
        plain: create_target(&cluster, "plain").await,
        exempt: create_target(&cluster, "exempt").await,
        protected: create_target(&cluster, "protected").await,
    };
    ok(&targets.exempt.publish_policy(EXEMPTING).await);
    ok(&targets.protected.publish_policy(PROTECTING).await);
    check_failed_writes_keep_their_responses(&targets).await;
    check_dry_run(&targets).await;
    check_commands(&cluster, &targets).await;
}

async fn check_failed_writes_keep_their_responses(targets: &Targets) {
    let stale = ("casMd5", "00000000000000000000000000000000");
    for (method, data_id, headers) in [
        ("POST", DATA_ID, &[stale][..]),
        ("POST", DATA_ID, &[stale, ("betaIps", "127.9.9.9")]),
        ("POST", "absent-with-cas", &[stale]),
        ("DELETE", "absent", &[]),
    ] {
        for api in ["v1/cs/configs", "v3/admin/cs/config"] {
            let mut responses = Vec::new();
            for caller in [&targets.plain, &targets.exempt] {
                let path = format!(
                    "/nacos/{api}?tenant={0}&namespaceId={0}&group=G&groupName=G&dataId={data_id}\
                     &content=x",
                    caller.namespace
                );
                responses.push(caller.client.call_with(method, &path, headers).await.unwrap());
            }
            assert_eq!(comparable(&responses[0]), comparable(&responses[1]), "{method} {api}");
        }
    }
}

async fn check_dry_run(targets: &Targets) {
    let dry_run = async |caller: &Caller| {
        let path = format!("{}&content=third&dry-run=true", caller.config_path(GROUP, DATA_ID));
        ok(&caller.send("POST", &path, &Value::Null).await)
    };
    assert_eq!(dry_run(&targets.exempt).await, dry_run(&targets.plain).await);
    let report = dry_run(&targets.protected).await;
    assert_eq!(
        (&report["outcome"], &report["isBlockedByPolicy"]),
        (&json!("refuse"), &json!(true))
    );
}

/// Checks that the CLI reports the policy's reason, and that a migration copies the other configs.
async fn check_commands(cluster: &Cluster, targets: &Targets) {
    let caller = &targets.protected;
    let rollback = caller.cli(&["config", "revert", "G/app"], "").await.expect_failure();
    assert!(rollback.contains("need 1 approval"), "{rollback}");
    let delete = caller.cli(&["namespace", "delete", "protected", "--force"], "").await;
    assert!(delete.expect_failure().contains("has a policy"));

    let mut second = cluster.prepare_second(&Options::default().long_write_deadline());
    second.start_all();
    second.wait_ready().await;
    let copy = Caller::new(second.client(0), "exempt");
    ok(&copy.publish_policy(PROTECTING).await);
    let from = format!("http://{}", cluster.client(0).address());
    let server = format!("http://{}", second.client(0).address());
    let args = ["migrate", "copy", "--from", &from, "--server", &server];
    let output = quorate(&args).await;
    assert!(
        !output.success && output.stdout.contains("exempt/G/app need 1 approval"),
        "{output:#?}"
    );
    assert_eq!(ok(&copy.get("/quorate/v1/gray?namespace=exempt").await)["total"], 0);
    assert_eq!(copy.read(GROUP, DATA_ID).await, None);
    let copy = Caller::new(second.client(0), "protected");
    assert_eq!(copy.read(GROUP, DATA_ID).await.as_deref(), Some("second"), "{output:#?}");
}
