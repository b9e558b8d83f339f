//! Every route that writes a config obeys the namespace's policy. The routes come from the route
//! table, so a new write route fails this test until it is listed here.

use bytes::Bytes;
use serde_json::{Value, json};

use super::caller::{Caller, GROUP, assert_error, ok};
use crate::auth::route_coverage::{routes, with_query};
use crate::harness::{Cluster, GrpcClient, Options, TestResponse, quorate};

const DATA_ID: &str = "app";
const PROTECTING: &str = r#"{"rules": [{"group": "G", "approvals": 1}]}"#;
const EXEMPTING: &str = r#"{"rules": [{"group": "G"}, {"approvals": 1, "freeze": true}]}"#;

/// Returns whether a write route changes something other than configs, or is one of the ways to
/// change a protected config that the other policy tests cover. tests/cluster/ai/policy.rs covers
/// the AI registry.
fn is_exempt(method: &str, path: &str) -> bool {
    let prefixes = ["locks/", "services/", "rollouts", "freezes", "mcp/"];
    path.contains("/ns/")
        || path.contains("/ai/")
        || prefixes.iter().any(|prefix| path.starts_with(&format!("/quorate/v1/{prefix}")))
        || path.contains("/namespace") && method == "PUT"
}

/// A namespace with the config `G/app`, which has two versions and a beta release.
struct Target {
    caller: Caller,
    config_id: String,
    /// The revisions of the two versions.
    revisions: [u64; 2],
    /// An export of the config.
    archive: Bytes,
}

impl Target {
    async fn create(cluster: &Cluster, namespace: &'static str) -> Self {
        let caller = Caller::new(cluster.client(0), namespace);
        let path = "/nacos/v1/console/namespaces?namespaceDesc=d";
        let path = format!("{path}&customNamespaceId={namespace}&namespaceName={namespace}");
        assert_eq!(caller.send("POST", &path, &Value::Null).await.text(), "true");
        let mut target =
            Self { caller, config_id: String::new(), revisions: [0; 2], archive: Bytes::new() };
        target.reset().await;
        target
    }

    async fn reset(&mut self) {
        let caller = &self.caller;
        for (revision, content) in self.revisions.iter_mut().zip(["first", "second"]) {
            *revision = ok(&caller.publish(DATA_ID, content).await)["revision"].as_u64().unwrap();
        }
        let path = caller.config_path(GROUP, DATA_ID);
        let id = &ok(&caller.get(&format!("{path}&show=all")).await)["id"];
        self.config_id = id.to_string().replace('"', "");
        let (beta, headers) = (format!("{path}&content=beta"), [("betaIps", "127.9.9.9")]);
        assert_eq!(caller.client.post_with(&beta, &headers).await.unwrap().text(), "true");
        let export = format!(
            "/nacos/v3/admin/cs/config/export?namespaceId={}&ids={}",
            caller.namespace, self.config_id
        );
        self.archive = caller.get(&export).await.body;
    }

    /// Sends a valid request that changes the config through a route. `extra` is appended to the
    /// query.
    async fn write(&self, method: &str, path: &str, extra: &str) -> TestResponse {
        let Self { caller, config_id: id, revisions: [first, second], archive } = self;
        let namespace = caller.namespace;
        let query = format!(
            "tenant={namespace}&namespace={namespace}&namespaceId={namespace}\
             &targetNamespaceId={namespace}&group=G&groupName=G&dataId=app&content=third&desc=d\
             &ids={id}&policy=OVERWRITE&name=beta{extra}"
        );
        let body = match path {
            "/quorate/v1/changes" => json!({"changes": caller.changes(GROUP, DATA_ID, "third")}),
            "/quorate/v1/changes/rollback" => json!({"revision": second}),
            "/quorate/v1/gray/release" if method == "PUT" => {
                json!({"labels": "zone=a", "content": "third"})
            }
            "/quorate/v1/restore" => json!({"revision": first, "changes": [{"namespace": namespace,
                "group": GROUP, "dataId": DATA_ID, "expectedRevision": second}]}),
            _ if path.contains("clone") => json!([{"id": id}]),
            _ if path.contains("import") => {
                let head = "--B\r\nContent-Disposition: form-data; name=\"file\"; \
                            filename=\"a.zip\"\r\n\r\n";
                let body = [head.as_bytes(), archive, b"\r\n--B--\r\n"].concat();
                let headers = [("Content-Type", "multipart/form-data; boundary=B")];
                let path = with_query(path, &query);
                return caller
                    .client
                    .send_bytes(method, &path, &headers, body.into())
                    .await
                    .unwrap();
            }
            _ => Value::Null,
        };
        caller.send(method, &with_query(path, &query), &body).await
    }

    /// Returns the newest history entry of the namespace.
    async fn newest_change(&self) -> Value {
        let path = format!("/quorate/v1/history?namespace={}&limit=1", self.caller.namespace);
        ok(&self.caller.get(&path).await)
    }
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
    plain: Target,
    exempt: Target,
    protected: Target,
}

impl Targets {
    async fn reset(&mut self) {
        self.plain.reset().await;
        self.exempt.reset().await;
    }

    async fn check_route(&mut self, method: &str, path: &str, extra: &str) {
        self.reset().await;
        let mut responses = Vec::new();
        for target in [&self.plain, &self.exempt] {
            let before = target.newest_change().await;
            let response = target.write(method, path, extra).await;
            assert_ne!(
                target.newest_change().await,
                before,
                "{method} {path} changed no config; add a valid request to `Target::write`, or \
                 list the route in `is_exempt`: {response:?}"
            );
            responses.push(response);
        }
        assert_eq!(comparable(&responses[0]), comparable(&responses[1]), "{method} {path}");
        let before = self.protected.newest_change().await;
        let blocked = self.protected.write(method, path, extra).await;
        // Name the route in the output of a failed assertion.
        println!("{method} {path}{extra}");
        assert_error(&blocked, 409, "approval_required", "protected/G/app need 1 approval");
        assert_eq!(self.protected.newest_change().await, before, "{method} {path}");
    }
}

#[tokio::test]
async fn every_config_write_obeys_policy() {
    let cluster = Cluster::start_standalone(&Options::default().long_write_deadline()).await;
    let mut targets = Targets {
        plain: Target::create(&cluster, "plain").await,
        exempt: Target::create(&cluster, "exempt").await,
        protected: Target::create(&cluster, "protected").await,
    };
    ok(&targets.exempt.caller.publish_policy(EXEMPTING).await);
    ok(&targets.protected.caller.publish_policy(PROTECTING).await);
    let mut checked = 0;
    for (method, path, access) in routes() {
        if matches!(&*access, "write" | "administer" | "review") && !is_exempt(&method, &path) {
            targets.check_route(&method, &path, "").await;
            checked += 1;
        } else if access == "namespaces write" && method == "DELETE" {
            let response = targets.protected.write(&method, &path, "&force=true").await;
            assert_error(&response, 409, "conflict", "has a policy");
        }
    }
    assert!(checked >= 23, "only {checked} routes were found");
    targets.check_route("POST", "/nacos/v1/cs/configs", "&tag=canary").await;
    targets.check_route("DELETE", "/nacos/v1/cs/configs", "&tag=beta").await;
    check_failed_writes_keep_their_responses(&mut targets).await;
    check_dry_run(&targets).await;
    check_grpc(&cluster, &mut targets).await;
    targets.reset().await;
    check_commands(&cluster, &targets).await;
}

async fn check_failed_writes_keep_their_responses(targets: &mut Targets) {
    targets.reset().await;
    let stale = ("casMd5", "00000000000000000000000000000000");
    for (method, data_id, headers) in [
        ("POST", DATA_ID, &[stale][..]),
        ("POST", DATA_ID, &[stale, ("betaIps", "127.9.9.9")]),
        ("POST", "absent-with-cas", &[stale]),
        ("DELETE", "absent", &[]),
    ] {
        for api in ["v1/cs/configs", "v3/admin/cs/config"] {
            let mut responses = Vec::new();
            for Target { caller, .. } in [&targets.plain, &targets.exempt] {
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
    let dry_run = async |target: &Target| {
        ok(&target.write("POST", "/nacos/v1/cs/configs", "&dry-run=true").await)
    };
    assert_eq!(dry_run(&targets.exempt).await, dry_run(&targets.plain).await);
    let report = dry_run(&targets.protected).await;
    assert_eq!(
        (&report["outcome"], &report["isBlockedByPolicy"]),
        (&json!("refuse"), &json!(true))
    );
}

async fn check_grpc(cluster: &Cluster, targets: &mut Targets) {
    let mut client = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    for (kind, extra) in [
        ("ConfigPublishRequest", json!({"content": "third"})),
        ("ConfigPublishRequest", json!({"content": "x", "additionMap": {"betaIps": "127.9.9.8"}})),
        ("ConfigPublishRequest", json!({"content": "x", "additionMap": {"tag": "canary"}})),
        ("ConfigRemoveRequest", json!({"tag": "beta"})),
        ("ConfigRemoveRequest", json!({})),
    ] {
        targets.reset().await;
        for (target, is_allowed) in [(&targets.exempt, true), (&targets.protected, false)] {
            let mut request = extra.clone();
            request["tenant"] = target.caller.namespace.into();
            (request["group"], request["dataId"]) = (GROUP.into(), DATA_ID.into());
            let before = target.newest_change().await;
            let response = client.request(kind, &request).await.unwrap();
            let is_changed = target.newest_change().await != before;
            assert_eq!((response.is_success(), is_changed), (is_allowed, is_allowed), "{request}");
            if !is_allowed {
                assert_eq!(response.kind, kind.replace("Request", "Response"));
                assert_eq!(response.error_code(), 409, "{request}");
                assert!(response.body["message"].to_string().contains("need 1 approval"));
            }
        }
    }
}

/// Checks that the CLI reports the policy's reason, and that a migration copies the other configs.
async fn check_commands(cluster: &Cluster, targets: &Targets) {
    let caller = &targets.protected.caller;
    let rollback = caller.cli(&["config", "rollback", "G/app"], "").await.expect_failure();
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
