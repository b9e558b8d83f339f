//! Validates real requests and responses against `docs/openapi.json`. `tests/openapi/run` does that
//! for the requests of all tests.

use serde_json::{Value, json};

use crate::auth::fixture::{AuthCluster, PASSWORD, config_path};
use crate::auth::oidc_login::MockProvider;
use crate::harness::{Client, Cluster, Key, Options, READY_TIMEOUT, quorate, wait_until};

const DOCUMENT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/openapi.json");
const PREFIX: &str = "/quorate/v1/";
/// The value of the path parameter `{name}`.
const NAME: &str = "chat";

/// A client that panics if a body does not match its schema.
struct CheckedClient<'a> {
    client: &'a Client,
    headers: Vec<(&'a str, &'a str)>,
    document: Value,
}

/// Makes undocumented fields an error. The document allows them, because later releases add fields.
fn close_objects(schema: &mut Value) {
    if let Some(object) = schema.as_object_mut() {
        object.values_mut().for_each(close_objects);
        if object.contains_key("properties") {
            object.entry("additionalProperties").or_insert(json!(false));
        }
    } else if let Some(items) = schema.as_array_mut() {
        items.iter_mut().for_each(close_objects);
    }
}

impl<'a> CheckedClient<'a> {
    fn new(client: &'a Client, headers: &[(&'a str, &'a str)]) -> Self {
        let mut document = serde_json::from_slice(&std::fs::read(DOCUMENT).unwrap()).unwrap();
        close_objects(&mut document);
        Self { client, headers: headers.to_vec(), document }
    }

    fn resolve<'v>(&'v self, item: &'v Value) -> &'v Value {
        let pointer = item["$ref"].as_str().map(|target| target.trim_start_matches('#'));
        pointer.map_or(item, |pointer| self.document.pointer(pointer).unwrap())
    }

    fn validate(&self, path: &str, description: &Value, body: &Value) {
        let mut schema = self.resolve(description)["content"]["application/json"]["schema"].clone();
        assert!(schema.is_object(), "{path}: no schema for {body}");
        schema["components"] = self.document["components"].clone();
        let validator = jsonschema::validator_for(&schema).unwrap();
        let errors: Vec<_> = validator.iter_errors(body).map(|error| error.to_string()).collect();
        assert!(errors.is_empty(), "{path}: {errors:#?} in {body}");
    }

    /// Sends a request, without a body if `body` is null, and returns the status and the response.
    async fn call(&self, method: &str, route: &str, body: Value) -> (u16, Value) {
        let path = format!("{PREFIX}{route}");
        let operation =
            &self.document["paths"][path.split('?').next().unwrap()][method.to_lowercase()];
        let path = path.replace("{name}", NAME);
        let mut text = String::new();
        if !body.is_null() {
            self.validate(&path, &operation["requestBody"], &body);
            text = body.to_string();
        }
        let response =
            self.client.send_bytes(method, &path, &self.headers, text.into()).await.unwrap();
        let body = serde_json::from_str(response.text()).expect(&path);
        let responses = &operation["responses"];
        let description =
            responses.get(response.status.to_string()).unwrap_or(&responses["default"]);
        self.validate(&path, description, &body);
        (response.status, body)
    }

    async fn get(&self, route: &str) -> Value {
        let (status, body) = self.call("GET", route, Value::Null).await;
        assert_eq!(status, 200, "{route}: {body}");
        body
    }

    async fn post(&self, route: &str, body: Value, expected: u16) -> Value {
        let (status, body) = self.call("POST", route, body).await;
        assert_eq!(status, expected, "{route}: {body}");
        body
    }
}

#[tokio::test]
async fn access_and_login_routes_match_openapi() {
    let auth = AuthCluster::start(1).await;
    let (client, provider) = (auth.cluster.client(0), MockProvider::start(false).await);
    let api = CheckedClient::new(client, &[("accessToken", auth.token("nacos"))]);
    let permission = json!({"role": "r", "resource": "unknown:*:*", "action": "r"});
    for change in [
        json!({"mode": {"mode": "enforce", "anyway": true}}),
        json!({"addUser": {"name": "u", "isAdmin": false}}),
        json!({"setPassword": {"name": "u", "password": PASSWORD, "overlapSeconds": 60}}),
        json!({"grant": permission}),
        json!({"bind": {"role": "r", "name": "u"}}),
        json!({"addToken": {"name": "u", "roles": ["r"], "seconds": 3600}}),
        json!({"addIssuer": {"name": "sso", "url": provider.url, "audience": "console",
            "claims": [["groups", "shop"]], "roles": ["r"], "isForLogin": true,
            "scopes": ["email"], "authParams": [["prompt", "login"]]}}),
        json!({"import": {"users": [{"name": "i", "roles": ["s"]}], "dryRun": true,
            "roles": [{"name": "s", "permissions": [{"resource": "dev:*:*", "action": "r"}]}]}}),
    ] {
        api.post("access", change, 200).await;
    }
    api.post("access", json!({"addUser": {"name": "u"}}), 409).await;
    let token = api.get("access?uses=true").await["tokens"][0]["id"].take();

    let origin = format!("http://{}", client.address());
    let headers = [("Origin", origin.as_str()), ("Quorate-Console", "prefix=")];
    for (headers, field) in [(&headers[..1], "accessToken"), (&headers[..], "user")] {
        let browser = CheckedClient::new(client, headers);
        assert_eq!(browser.get("login").await["issuers"], json!(["sso"]));
        let kept = browser.post("login/begin", json!({"issuer": "sso"}), 200).await["kept"].take();
        let end = json!({"kept": kept, "code": kept["nonce"], "state": kept["state"]});
        assert!(browser.post("login/end", end, 200).await[field].is_string());
        assert_eq!(browser.call("GET", "access", Value::Null).await.0, 403);
    }
    assert_eq!(auth.request_as("dev", "GET", &config_path("prod", "a")).await.0, 403);
    assert!(api.get("access/refusals").await["refusals"][0].is_object());
    assert_eq!(auth.request_as("dev", "GET", &config_path("dev", "a.yml")).await.0, 404);
    assert_eq!(api.get("clients?client=dev").await["clients"][0]["problems"], 2);
    assert!(api.get("suggestion?namespace=dev&group=g&dataId=A").await["suggestion"].is_object());
    assert_eq!(api.get("access/clients?user=dev").await["isPartial"], false);
    let removal = json!({"removeUser": {"name": "dev"}});
    assert_eq!(api.post("access/preview", removal, 200).await["hidden"], 0);
    api.post("access/preview", json!({"removeUser": {"name": "nacos"}}), 409).await;
    assert!(api.get("audit/check").await["nodes"][0].is_object());
    for change in [
        json!({"revokeToken": {"id": token}}),
        json!({"removeIssuer": {"name": "sso"}}),
        json!({"revoke": permission}),
        json!({"unbind": {"role": "r"}}),
        json!({"setDisabled": {"name": "u", "isDisabled": true}}),
        json!({"removeUser": {"name": "u"}}),
        json!("rotateKeys"),
    ] {
        api.post("access", change, 200).await;
    }
}

#[tokio::test]
async fn cluster_routes_match_openapi() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    cluster.wait_for_feature_level().await;
    let api = CheckedClient::new(cluster.client(0), &[]);
    let id = api.get("cluster").await["nodeId"].take();
    for route in ["cluster/check", "cluster/snapshot", "cluster/finish-upgrade"] {
        api.post(route, Value::Null, 200).await;
    }
    api.post("cluster/change", json!({"transfer": {"to": id}}), 200).await;
    api.post("cluster/change", json!({"remove": [id]}), 409).await;
    api.post("cluster/change", json!({"replace": {"old": id, "new": "1"}}), 409).await;

    let mut second = cluster.prepare_second(&Options::default());
    second.start_all();
    second.wait_ready().await;
    second.client(0).publish(&Key::new("a"), "1").await.acknowledged();
    let add = json!({"add": {"address": second.nodes()[0].peer(), "staysLearner": true}});
    api.post("cluster/change", add, 409).await;
    let joining = CheckedClient::new(second.client(0), &[]);
    joining.post("cluster/keep", Value::Null, 200).await;
    let address = cluster.nodes()[0].peer();
    joining.post("cluster/join", json!({"address": address}), 409).await;
    joining.post("cluster/join", json!({"address": address, "giveUpData": true}), 200).await;
    wait_until("a second member", READY_TIMEOUT, async || {
        api.get("cluster").await["members"][1].is_object().then_some(())
    })
    .await;
}

#[tokio::test]
async fn backup_encryption_and_webhook_routes_match_openapi() {
    let home = tempfile::tempdir().unwrap();
    let folder = home.path().to_str().unwrap();
    let keys = format!("{folder}/keys");
    quorate(&["encryption", "keygen", "first", "--out", &keys]).await.expect_success();
    let options = Options::default().with("--encryption-key-file", keys);
    let auth =
        AuthCluster::start_with(1, options.with("--backup-url", format!("file://{folder}"))).await;
    let api = CheckedClient::new(auth.cluster.client(0), &[("accessToken", auth.token("nacos"))]);
    api.post("encryption/rotate", json!({"keyId": "first"}), 200).await;
    api.post("encryption/rotate", json!({"keyId": "missing"}), 409).await;
    api.post("backups", json!({}), 200).await;
    let name = api.post("backup?stale=true", Value::Null, 200).await["name"].take();
    let download = format!("{PREFIX}backup?offset=0&length=4&name={}", name.as_str().unwrap());
    assert_eq!(api.client.get_with(&download, &api.headers).await.unwrap().body.len(), 4);

    let url = format!("http://{}/missing", api.client.address());
    let endpoint = json!({"url": url, "namespaces": "*"});
    assert_eq!(api.call("PUT", "endpoints/{name}", endpoint).await.0, 200);
    assert_eq!(api.call("PUT", "webhooks/{name}", json!({"endpoint": NAME})).await.0, 200);
    let publish = json!({"group": "G", "dataId": "a", "content": "1"});
    api.post("changes", json!({"changes": [{"publish": publish}]}), 200).await;
    for action in ["test", "rotate", "skip", "resume"] {
        api.post(&format!("webhooks/{{name}}/{action}"), json!({}), 200).await;
    }
    for (kind, status) in [("endpoints", 409), ("webhooks", 200), ("endpoints", 200)] {
        assert_eq!(api.call("DELETE", &format!("{kind}/{{name}}"), Value::Null).await.0, status);
    }
}

#[tokio::test]
async fn reads_without_parameters_match_openapi() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    cluster.wait_for_feature_level().await;
    cluster.client(0).publish(&Key::new("a"), "1").await.acknowledged();
    let api = CheckedClient::new(cluster.client(0), &[]);
    let mut count = 0;
    for (path, item) in api.document["paths"].as_object().unwrap() {
        let mut parameters = item["get"]["parameters"].as_array().into_iter().flatten();
        let is_json = item["get"]["responses"]["200"]["content"]["application/json"].is_object();
        if is_json && parameters.all(|it| api.resolve(it)["required"] != true) {
            api.get(path.strip_prefix(PREFIX).unwrap()).await;
            count += 1;
        }
    }
    assert!(count >= 20, "checked only {count} routes");
}
