//! Secret masking: views, diffs, search, reveals and writes, for users with and without `r`.

mod by_key;
mod cli;
mod partial_views;
mod placeholder;
mod promotion;
mod replace;
mod review;
mod terminal;
mod validation_errors;
mod without_rules;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use quorate_core::content::Md5;
use serde_json::{Value, json};

use super::fixture::{AuthCluster, admin_ok};
use crate::harness::{GrpcClient, TestResponse};

/// The text that every secret contains.
const MARKER: &str = "Zx9marker";
pub(super) const RULES: &str =
    r#"{"keys": ["*password*", "*secret*", "*key"], "configs": ["*/*.pem"]}"#;

/// The data ID and the content of each config. `@@` stands for a secret.
pub(super) const CONFIGS: [(&str, &str); 10] = [
    ("app.yaml", "port: 80\ndb:\n  password: @@\n"),
    ("block.yaml", "tls:\n  key: |\n    first\n    @@\n"),
    ("alias.yaml", "shared: &x @@\npassword: *x\n"),
    ("comment.properties", "# was @@\nport=80\n"),
    ("jdbc.properties", "a=jdbc:mysql://h/d?password=@@\nb=jdbc:postgresql://u:@@@h/d\n"),
    ("nested.json", "{\"secrets\": [{\"a\": \"@@\"}]}"),
    ("broken.yaml", "password: [@@\n"),
    ("notes.txt", "use @@"),
    ("server.pem", "a=@@"),
    ("cipher-AES-a.properties", "a=@@"),
];

pub(super) fn content(template: &str, version: &str) -> String {
    template.replace("@@", &format!("{MARKER}{version}"))
}

fn encoded(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

fn native_key(data_id: &str) -> String {
    format!("namespace=dev&group=g&dataId={data_id}")
}

fn nacos_path(data_id: &str) -> String {
    format!("/nacos/v1/cs/configs?tenant=dev&group=g&dataId={data_id}")
}

/// A cluster whose namespace `dev` has masking rules, and each of [`CONFIGS`] with an old, a current
/// and a gray version. The user `dev` has `rw` there. `viewer` has `m` everywhere, `editor` `mw`, and `writer` `w`.
struct MaskedCluster {
    auth: AuthCluster,
    viewer: String,
    editor: String,
    writer: String,
}

impl MaskedCluster {
    async fn start() -> Self {
        let auth = AuthCluster::start(1).await;
        let viewer = auth.add_user("viewer", "*:*:*", "m").await;
        let editor = auth.add_user("editor", "*:*:*", "mw").await;
        let writer = auth.add_user("writer", "*:*:*", "w").await;
        let this = Self { auth, viewer, editor, writer };
        assert_eq!(this.publish_rules("nacos", RULES).await.text(), "true");
        for (data_id, template) in CONFIGS {
            for (version, extra) in [("old", ""), ("new", ""), ("gray", "&tag=t")] {
                let path = format!("{}{extra}", nacos_path(data_id));
                let response = this.publish("dev", &path, &content(template, version)).await;
                assert_eq!(response.text(), "true", "{data_id}");
            }
        }
        this
    }

    fn token(&self, user: &str) -> &str {
        match user {
            "viewer" => &self.viewer,
            "editor" => &self.editor,
            "writer" => &self.writer,
            _ => self.auth.token(user),
        }
    }

    async fn call(&self, user: &str, method: &str, path: &str) -> TestResponse {
        let headers = [("accessToken", self.token(user))];
        self.auth.cluster.client(0).call_with(method, path, &headers).await.unwrap()
    }

    async fn post(&self, user: &str, path: &str, body: &str) -> TestResponse {
        let headers = [("accessToken", self.token(user))];
        self.auth.cluster.client(0).post_form(path, &headers, body).await.unwrap()
    }

    async fn publish(&self, user: &str, path: &str, content: &str) -> TestResponse {
        self.post(user, path, &format!("content={}", encoded(content))).await
    }

    async fn publish_rules(&self, user: &str, rules: &str) -> TestResponse {
        let path = "/nacos/v1/cs/configs?tenant=dev&group=QUORATE&dataId=secrets.json";
        self.publish(user, path, rules).await
    }

    /// Returns the JSON of a successful request to a native route.
    async fn get(&self, user: &str, route: &str) -> Value {
        let response = self.call(user, "GET", &format!("/quorate/v1/{route}")).await;
        assert_eq!(response.status, 200, "{user} {route}: {response:?}");
        serde_json::from_str(response.text()).unwrap()
    }

    /// Returns the ID of the history entry that stores the old version.
    async fn old_version_id(&self, data_id: &str) -> u64 {
        let history = self.get("viewer", &format!("history?{}", native_key(data_id))).await;
        let mut records = history["records"].as_array().unwrap().iter();
        records.find(|it| it["operation"] == "update").unwrap()["id"].as_u64().unwrap()
    }

    /// Returns the user and the resource of each audited reveal.
    async fn reveals(&self) -> Vec<String> {
        let audit = admin_ok(&self.auth.cluster, &["audit", "--json"]).await;
        assert!(!audit.contains(MARKER), "{audit}");
        let audit: Value = serde_json::from_str(&audit).unwrap();
        let records = audit["records"].as_array().unwrap().iter();
        let reveals = records.filter(|it| it["action"] == "config reveal");
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let mut reveals: Vec<_> =
            reveals.map(|it| text(&it["user"]) + " " + &text(&it["resource"])).collect();
        reveals.sort();
        reveals.dedup();
        reveals
    }
}

#[tokio::test]
async fn masking_protects_views_and_writes_but_not_client_reads() {
    let masked = MaskedCluster::start().await;
    check_client_reads_are_unchanged(&masked).await;
    check_views_and_diffs_are_masked_until_revealed(&masked).await;
    check_masked_view_cannot_be_published(&masked).await;
    check_writer_cannot_test_guesses(&masked).await;
    check_type_change_does_not_unmask_gray_release(&masked).await;
    check_namespace_without_rules(&masked).await;
    check_write_only_user_keeps_compare_and_set_without_rules(&masked).await;
    check_rules_are_validated(&masked).await;
    check_cipher_config_keeps_its_data_key(&masked).await;
}

async fn check_client_reads_are_unchanged(masked: &MaskedCluster) {
    let mut grpc = GrpcClient::set_up(masked.auth.cluster.nodes()[0].grpc()).await.unwrap();
    for (data_id, template) in CONFIGS {
        let expected = content(template, "new");
        assert_eq!(masked.call("dev", "GET", &nacos_path(data_id)).await.text(), expected);
        let query = json!({"tenant": "dev", "group": "g", "dataId": data_id});
        let response = grpc.request_as(masked.token("dev"), "ConfigQueryRequest", &query).await;
        assert_eq!(response.unwrap().body["content"], expected);
    }
}

async fn check_views_and_diffs_are_masked_until_revealed(masked: &MaskedCluster) {
    let (key, old) = (native_key("app.yaml"), masked.old_version_id("app.yaml").await);
    for (user, may_reveal) in [("dev", true), ("viewer", false)] {
        let view = masked.get(user, &format!("configs/view?{key}")).await;
        assert_eq!(view["content"], "port = 80\ndb.password = <quorate:masked>\n");
        assert_eq!((&view["mayReveal"], view["md5"].is_string()), (&json!(may_reveal), may_reveal));
        let diff = masked.get(user, &format!("configs/diff?{key}&from=history:{old}")).await;
        assert_eq!(diff["after"], "port = 80\ndb.password = <quorate:masked> (changed)\n");
        let found = masked.get(user, &format!("search?text={MARKER}")).await;
        assert_eq!(found["matches"], json!([]));
        let found = masked.get(user, "search?text=db.password").await;
        assert_eq!(
            (&found["matches"][0]["line"], &found["matches"][0]["isMasked"]),
            (&json!(2), &json!(true))
        );
    }
    // A history ID is valid only for its own config.
    let path = format!("/quorate/v1/configs/view?{}&version=history:{old}", native_key("a"));
    assert_eq!(masked.call("dev", "GET", &path).await.status, 404);
    assert_eq!(masked.reveals().await, [""; 0]);

    let view =
        masked.get("dev", &format!("configs/view?{key}&version=gray:tag_t&reveal=true")).await;
    assert_eq!(view["content"], content(CONFIGS[0].1, "gray"));
    let diff = masked
        .get("dev", &format!("configs/diff?{}&from=absent&reveal=true", native_key("notes.txt")))
        .await;
    assert_eq!(diff["after"], content("use @@", "new"));
    let found = masked.get("dev", &format!("search?text=was+{MARKER}&reveal=true")).await;
    assert_eq!(found["matches"][0]["dataId"], "comment.properties");
    let names = ["app.yaml", "comment.properties", "notes.txt"];
    assert_eq!(masked.reveals().await, names.map(|name| format!("dev dev:g:config/{name}")));
}

async fn check_masked_view_cannot_be_published(masked: &MaskedCluster) {
    let view = masked.get("dev", &format!("configs/view?{}", native_key("app.yaml"))).await;
    let view = view["content"].as_str().unwrap();
    let (v3, form) = (
        "namespaceId=dev&groupName=g&group=g&dataId=app.yaml",
        format!("content={}", encoded(view)),
    );
    let mut part = json!({"namespace": "dev", "group": "g", "dataId": "app.yaml", "content": view});
    let changes = json!({"changes": [{"publish": part}]}).to_string();
    let current = masked.get("dev", &format!("configs/view?{}", native_key("app.yaml"))).await;
    part.as_object_mut().unwrap().remove("content");
    part["version"] = json!({"content": view, "type": "yaml"});
    part["expectedRevision"] = current["revision"].clone();
    for (path, body) in [
        (nacos_path("app.yaml"), &form),
        (format!("{}&tag=u", nacos_path("app.yaml")), &form),
        (format!("/nacos/v2/cs/config?{v3}"), &form),
        (format!("/nacos/v3/admin/cs/config?{v3}"), &form),
        (format!("/v3/console/cs/config?{v3}"), &form),
        ("/quorate/v1/changes".to_owned(), &changes),
        ("/quorate/v1/rollouts".to_owned(), &changes),
        ("/quorate/v1/restore".to_owned(), &json!({"revision": 1, "changes": [part]}).to_string()),
    ] {
        let response = masked.post("dev", &path, body).await;
        let is_rejected = response.status == 400 && response.text().contains("hidden secret");
        assert!(is_rejected, "{path}: {response:?}");
    }
    let mut grpc = GrpcClient::set_up(masked.auth.cluster.nodes()[0].grpc()).await.unwrap();
    let publish = json!({"tenant": "dev", "group": "g", "dataId": "app.yaml", "content": view});
    let response =
        grpc.request_as(masked.token("dev"), "ConfigPublishRequest", &publish).await.unwrap();
    assert!(!response.is_success() && response.text.contains("hidden secret"), "{response:?}");
    let stored = masked.call("dev", "GET", &nacos_path("app.yaml")).await;
    assert_eq!(stored.text(), content(CONFIGS[0].1, "new"));
}

async fn check_writer_cannot_test_guesses(masked: &MaskedCluster) {
    let (path, md5) = (nacos_path("app.yaml"), "0".repeat(32));
    let v3 = "/v3/console/cs/config?namespaceId=dev&groupName=g&dataId=app.yaml";
    for path in [format!("{path}&dry-run=true"), format!("{v3}&dry-run=true")] {
        assert_eq!(masked.publish("editor", &path, "a: 1").await.status, 403, "{path}");
        assert_eq!(masked.publish("dev", &path, "a: 1").await.status, 200, "{path}");
    }
    let client = masked.auth.cluster.client(0);
    let headers = [("accessToken", masked.token("editor")), ("casMd5", &md5)];
    for path in [&*path, v3] {
        assert_eq!(client.post_form(path, &headers, "content=a").await.unwrap().status, 403);
        let form = format!("content=a&casMd5={md5}");
        assert_eq!(masked.post("editor", path, &form).await.status, 403);
    }
    let remove =
        json!({"namespace": "dev", "group": "g", "dataId": "app.yaml", "expectedMd5": md5});
    let changes = json!({"changes": [{"remove": remove}]}).to_string();
    for path in ["/quorate/v1/changes", "/quorate/v1/rollouts"] {
        assert_eq!(masked.post("editor", path, &changes).await.status, 403, "{path}");
    }
    let mut grpc = GrpcClient::set_up(masked.auth.cluster.nodes()[0].grpc()).await.unwrap();
    let publish =
        json!({"tenant": "dev", "group": "g", "dataId": "app.yaml", "content": "a", "casMd5": md5});
    let response = grpc.request_as(masked.token("editor"), "ConfigPublishRequest", &publish).await;
    assert_eq!(response.unwrap().error_code(), 403);

    // A right and a wrong guess look the same, in a gray release and in another config.
    let (key, mut diffs) = (native_key("app.yaml"), Vec::new());
    for guess in ["new", "wrong"].map(|version| content(CONFIGS[0].1, version)) {
        for path in [format!("{path}&tag=guess"), nacos_path("guess.yaml")] {
            assert_eq!(masked.publish("editor", &path, &guess).await.text(), "true");
        }
        diffs.push(masked.get("editor", &format!("configs/diff?{key}&to=gray:tag_guess")).await);
        diffs.push(masked.get("viewer", &format!("configs/diff?{key}&toDataId=guess.yaml")).await);
    }
    assert!(diffs.iter().all(|diff| *diff == diffs[0]), "{diffs:#?}");
    assert!(diffs[0]["after"].as_str().unwrap().contains("(not compared)"), "{diffs:#?}");
}

async fn check_type_change_does_not_unmask_gray_release(masked: &MaskedCluster) {
    let publish = async |user: &str, options: &str, content: &str| {
        let path = format!("{}&{options}", nacos_path("no-extension"));
        assert_eq!(masked.publish(user, &path, content).await.text(), "true", "{options}");
    };
    let route = format!("configs/view?{}&version=gray:tag_t", native_key("no-extension"));
    publish("dev", "type=yaml", "a: 1").await;
    publish("dev", "tag=t", &content("secrets:\n  db: @@\n", "gray")).await;
    assert_eq!(masked.get("editor", &route).await["content"], "secrets = <quorate:masked>\n");
    publish("editor", "type=properties", "a=1").await;
    assert_eq!(masked.get("editor", &route).await["content"], "<quorate:masked>\n");
}

async fn check_namespace_without_rules(masked: &MaskedCluster) {
    let path = |data_id| format!("/nacos/v1/cs/configs?group=g&dataId={data_id}");
    let stored = content("# note\npassword: @@\n", "");
    assert_eq!(masked.publish("nacos", &path("open.yaml"), &stored).await.text(), "true");
    let route = "configs/view?group=g&dataId=open.yaml";
    assert_eq!(masked.get("nacos", route).await["content"], stored);
    let found = masked.get("nacos", &format!("search?namespace=&text={MARKER}")).await;
    assert_eq!(
        (&found["matches"][0]["line"], found["matches"][0].get("isMasked")),
        (&json!(2), None)
    );
    // `m` never shows stored content, and its view cannot replace that content either.
    let view = masked.get("editor", route).await;
    assert_eq!(view["content"], "password = <quorate:masked>\n");
    let view = view["content"].as_str().unwrap();
    assert_eq!(masked.publish("editor", &path("open.yaml"), view).await.status, 400);
    assert_eq!(masked.publish("nacos", &path("manual.txt"), view).await.text(), "true");
}

async fn check_write_only_user_keeps_compare_and_set_without_rules(masked: &MaskedCluster) {
    let md5 = Md5::compute(b"a").to_string();
    let headers = [("accessToken", masked.token("writer")), ("casMd5", &md5)];
    for (namespace, status) in [("public", 200), ("dev", 403)] {
        let path = format!("/nacos/v1/cs/configs?tenant={namespace}&group=g&dataId=cipher-b");
        assert_eq!(masked.publish("writer", &path, "a").await.text(), "true");
        let dry_run = masked.publish("writer", &format!("{path}&dry-run=true"), "b").await;
        let swap = masked.auth.cluster.client(0).post_form(&path, &headers, "content=b").await;
        assert_eq!([dry_run.status, swap.unwrap().status], [status; 2], "{namespace}");
    }
}

async fn check_rules_are_validated(masked: &MaskedCluster) {
    assert_eq!(masked.publish_rules("dev", "{}").await.status, 403);
    let response = masked.publish_rules("nacos", r#"{"keys": ["a", 1]}"#).await;
    assert!(response.status == 400 && response.text().contains("keys[1]"), "{response:?}");
    let rules = masked.get("viewer", "configs/masking?namespace=dev").await;
    assert_eq!(rules["rules"], serde_json::from_str::<Value>(RULES).unwrap());
    let response = masked.call("one", "GET", "/quorate/v1/configs/masking?namespace=dev").await;
    assert_eq!(response.status, 403);
}

async fn check_cipher_config_keeps_its_data_key(masked: &MaskedCluster) {
    let rules = "/nacos/v1/cs/configs?tenant=safe&group=QUORATE&dataId=validation.json";
    assert_eq!(masked.publish("nacos", rules, r#"{"wellFormed": ["json"]}"#).await.text(), "true");
    let path = |data_id, key| {
        format!(
            "/nacos/v1/cs/configs?tenant=safe&group=g&dataId={data_id}&type=json&encryptedDataKey={key}"
        )
    };
    // Only ciphertext is exempt from validation.
    assert_eq!(masked.publish("nacos", &path("a", "k1"), "Y2lwaGVy").await.status, 400);
    assert_eq!(masked.publish("nacos", &path("cipher-a", ""), "Y2lwaGVy").await.status, 400);
    let revision = masked.publish("nacos", &path("cipher-a", "k1"), "Y2lwaGVy").await.revision();
    let later = masked.publish("nacos", &path("cipher-a", "k2"), "bGF0ZXI=").await.revision();
    let view = masked.get("nacos", "configs/view?namespace=safe&group=g&dataId=cipher-a").await;
    assert_eq!((&view["hidden"], &view["hasEncryptedDataKey"]), (&json!("cipher"), &json!(true)));

    let part =
        json!({"namespace": "safe", "group": "g", "dataId": "cipher-a", "expectedRevision": later});
    let body = json!({"revision": revision, "changes": [part]}).to_string();
    assert_eq!(masked.post("nacos", "/quorate/v1/restore", &body).await.status, 200);
    let read = masked
        .call("nacos", "GET", "/nacos/v1/cs/configs?tenant=safe&group=g&dataId=cipher-a")
        .await;
    assert_eq!((read.text(), read.header("encrypted-data-key")), ("Y2lwaGVy", Some("k1")));
    let id =
        &masked.get("nacos", "history?namespace=safe&dataId=cipher-a").await["records"][0]["id"];
    let path =
        format!("/v3/console/cs/history?namespaceId=safe&groupName=g&dataId=cipher-a&nid={id}");
    let entry: Value =
        serde_json::from_str(masked.call("nacos", "GET", &path).await.text()).unwrap();
    assert_eq!(
        (&entry["data"]["content"], &entry["data"]["encryptedDataKey"]),
        (&json!("bGF0ZXI="), &json!("k2"))
    );

    assert!(masked.auth.cluster.nodes()[0].log().contains("is stored unencrypted"));

    let home = tempfile::tempdir().unwrap();
    masked
        .cli("nacos", &format!("config export {} -n safe", home.path().display()))
        .await
        .expect_success();
    let read = |name| std::fs::read_to_string(home.path().join(name)).unwrap();
    assert_eq!(read("safe/g/cipher-a"), "Y2lwaGVy");
    assert!(read("about.toml").contains("\"k1\""), "{}", read("about.toml"));
}
