//! The plan of a ZIP import equals its result, and the import is conditional on that plan.

use std::collections::BTreeMap;
use std::io::{Cursor, Write as _};

use serde_json::{Value, json};
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

use crate::auth::fixture::AuthCluster;
use crate::harness::TestResponse;

const PLAN: &str = "/quorate/v1/import/plan";
const IMPORT: &str = "/quorate/v1/import";
const POLICY: &str = r#"{"rules": [{"group": "locked", "approvals": 1}]}"#;
const RULES: &str = r#"{"schemas": [{"dataId": "strict.json", "schema": {"required": ["port"]}}]}"#;

/// The configs that a namespace starts with.
const STORED: [(&str, &str, &str); 5] = [
    ("G/same.yaml", "yaml", "a: 1"),
    ("G/other.yaml", "yaml", "a: 1"),
    ("locked/app.yaml", "yaml", "a: 1"),
    ("QUORATE/validation.json", "json", RULES),
    ("QUORATE/policy.json", "json", POLICY),
];

fn archive<N: AsRef<str>>(files: &[(N, &str)]) -> Vec<u8> {
    let mut zip = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, content) in files {
        zip.start_file(name.as_ref(), SimpleFileOptions::default()).unwrap();
        zip.write_all(content.as_bytes()).unwrap();
    }
    zip.finish().unwrap().into_inner()
}

fn name_of(config: &Value) -> String {
    format!("{}/{}", config["group"].as_str().unwrap(), config["dataId"].as_str().unwrap())
}

fn names(configs: &Value) -> Vec<String> {
    configs.as_array().into_iter().flatten().map(name_of).collect()
}

fn success(response: &TestResponse) -> Value {
    assert_eq!(response.status, 200, "{}", response.text());
    serde_json::from_str(response.text()).unwrap()
}

/// A namespace, and the user who works in it.
struct Importer<'a> {
    auth: &'a AuthCluster,
    namespace: String,
    token: String,
}

impl<'a> Importer<'a> {
    /// Creates the namespace with the configs in [`STORED`]. The user is the administrator.
    async fn create(auth: &'a AuthCluster, namespace: &str) -> Self {
        let path = format!(
            "/nacos/v1/console/namespaces?customNamespaceId={namespace}&namespaceName={namespace}"
        );
        assert_eq!(auth.request_as("nacos", "POST", &path).await.1, "true");
        let token = auth.token("nacos").to_owned();
        let this = Self { auth, namespace: namespace.to_owned(), token };
        for (name, kind, content) in STORED {
            this.publish(name, kind, content).await;
        }
        this
    }

    fn with_token(&self, token: &str) -> Self {
        Self { auth: self.auth, namespace: self.namespace.clone(), token: token.to_owned() }
    }

    async fn send(&self, method: &str, path: &str, media_type: &str, body: &[u8]) -> TestResponse {
        let headers = [("accessToken", self.token.as_str()), ("Content-Type", media_type)];
        let client = self.auth.cluster.client(0);
        client.send_bytes(method, path, &headers, body.to_vec().into()).await.unwrap()
    }

    async fn change(&self, action: &str, name: &str, mut fields: Value) {
        let (group, data_id) = name.split_once('/').unwrap();
        fields["group"] = json!(group);
        fields["dataId"] = json!(data_id);
        let body = json!({"changes": [{action: fields}]}).to_string();
        let path = format!("/quorate/v1/changes?namespace={}", self.namespace);
        success(&self.send("POST", &path, "application/json", body.as_bytes()).await);
    }

    async fn publish(&self, name: &str, kind: &str, content: &str) {
        self.change("publish", name, json!({"type": kind, "content": content})).await;
    }

    async fn upload(&self, route: &str, query: &str, zip: &[u8]) -> TestResponse {
        let path = format!("{route}?namespace={}&{query}", self.namespace);
        self.send("POST", &path, "application/zip", zip).await
    }

    async fn plan(&self, policy: &str, zip: &[u8]) -> Value {
        success(&self.upload(PLAN, &format!("onConflict={policy}"), zip).await)
    }

    async fn import(&self, policy: &str, zip: &[u8], plan: &Value) -> TestResponse {
        let fingerprint = plan["fingerprint"].as_str().unwrap();
        self.upload(IMPORT, &format!("onConflict={policy}&fingerprint={fingerprint}"), zip).await
    }

    async fn import_through_nacos(&self, policy: &str, zip: &[u8]) -> TestResponse {
        let path = format!(
            "/nacos/v3/admin/cs/config/import?namespaceId={}&policy={}",
            self.namespace,
            policy.to_uppercase()
        );
        let head =
            "--B\r\nContent-Disposition: form-data; name=\"file\"; filename=\"a.zip\"\r\n\r\n";
        let form = [head.as_bytes(), zip, b"\r\n--B--\r\n"].concat();
        self.send("POST", &path, "multipart/form-data; boundary=B", &form).await
    }

    /// Returns the MD5, type and description of the first 1,000 configs, by name.
    async fn configs(&self) -> BTreeMap<String, [Value; 3]> {
        let path = format!("/quorate/v1/configs?namespace={}&limit=1000", self.namespace);
        let list: Value =
            serde_json::from_str(&self.auth.request_as("nacos", "GET", &path).await.1).unwrap();
        let version = |row: &Value| ["md5", "type", "description"].map(|it| row[it].clone());
        list["configs"].as_array().unwrap().iter().map(|row| (name_of(row), version(row))).collect()
    }
}

/// The error code of an import under abort, skip and overwrite.
type ErrorCodes = [Option<&'static str>; 3];

fn archives() -> Vec<(&'static str, Vec<u8>, ErrorCodes)> {
    let metadata = "metadata:\n- {group: G, dataId: new.yaml, type: yaml}\n\
        - {group: G, dataId: same.yaml, type: yaml, desc: changed}\n\
        - {group: G, dataId: other.yaml, type: text}\n- {group: G, dataId: lost, type: text}\n";
    let mixed = [
        ("G/new.yaml", "a: 2"),
        ("G/same.yaml", "a: 1"),
        ("G/other.yaml", "a: 2"),
        ("G/last.yaml", "a: 2"),
    ];
    let repacked = [("nacos_config_export_1\\G\\new.yaml", "a: 2"), ("__MACOSX/._export", "x")];
    let protected = [("G/new.yaml", "a: 2"), ("locked/app.yaml", "a: 2")];
    let invalid = [("G/same.yaml", "a: 1"), ("G/strict.json", "{}")];
    vec![
        ("plain", archive(&mixed), [None; 3]),
        ("listed", archive(&[&mixed[..], &[(".metadata.yml", metadata)]].concat()), [None; 3]),
        ("misplaced", archive(&[("G/new.yaml", "a: 2"), ("G/deep/a.yaml", "a: 2")]), [None; 3]),
        ("repacked", archive(&repacked), [None; 3]),
        ("mistakes", archive(&[("G/new.yaml", "a: ["), ("G/other.yaml", "a: [")]), [None; 3]),
        ("protected", archive(&protected), [None, None, Some("approval_required")]),
        ("invalid", archive(&invalid), [None, Some("invalid_content"), Some("invalid_content")]),
    ]
}

#[tokio::test]
async fn plan_equals_the_result_of_both_apis() {
    let auth = AuthCluster::start(1).await;
    let team = auth.add_user("team", "team-*:*:*", "rwa").await;
    for (label, zip, codes) in archives() {
        for (policy, code) in ["abort", "skip", "overwrite"].into_iter().zip(codes) {
            let case = format!("team-{label}-{policy}");
            let native = Importer::create(&auth, &case).await.with_token(&team);
            let nacos = Importer::create(&auth, &format!("{case}-nacos")).await.with_token(&team);
            let before = native.configs().await;
            let plan = native.plan(policy, &zip).await;
            assert_eq!(native.configs().await, before, "{case}");
            let response = native.import(policy, &zip, &plan).await;
            let nacos_response = nacos.import_through_nacos(policy, &zip).await;
            let after = native.configs().await;
            assert_eq!(nacos.configs().await, after, "{case}");
            let refusal = &plan["plan"]["refusals"][0];
            assert_eq!(refusal["code"].as_str(), code, "{case}: {plan}");
            assert_eq!(response.header("quorate-error"), code, "{case}");
            assert_eq!(nacos_response.header("quorate-error"), code, "{case}");
            if code.is_some() {
                let error: Value = serde_json::from_str(response.text()).unwrap();
                assert_eq!(refusal["status"], response.status, "{case}");
                assert_eq!(refusal["change"], error["change"], "{case}");
                assert_eq!(after, before, "{case}");
                continue;
            }
            let result = success(&response);
            assert_eq!(result, plan["result"], "{case}");
            assert_actions(&plan, &before, &after, &case);
            let counts = &success(&nacos_response)["data"];
            assert_eq!(counts["succCount"], result["imported"], "{case}");
            assert_eq!(names(&counts["skipData"]), names(&result["skipped"]), "{case}");
            assert_eq!(names(&counts["failData"]), names(&result["conflicting"]), "{case}");
            let unrecognized = counts["unrecognizedCount"].as_u64().unwrap_or_default();
            assert_eq!(json!(result["unrecognized"].as_array().unwrap().len()), unrecognized);
        }
    }
}

/// Asserts that exactly the planned configs were created or updated.
fn assert_actions(
    plan: &Value,
    before: &BTreeMap<String, [Value; 3]>,
    after: &BTreeMap<String, [Value; 3]>,
    case: &str,
) {
    let changes = plan["plan"]["changes"].as_array().unwrap();
    assert_eq!(plan["result"]["imported"], changes.len(), "{case}");
    for (name, version) in after {
        let actual = match before.get(name) {
            None => "create",
            Some(old) if old == version => "unchanged",
            Some(_) => "update",
        };
        let planned = changes.iter().find(|it| name_of(it) == *name);
        let planned = planned.map_or("unchanged", |it| it["action"].as_str().unwrap());
        assert_eq!(planned, actual, "{case}: {name}");
    }
    assert!(changes.iter().all(|it| after.contains_key(&name_of(it))), "{case}");
}

#[tokio::test]
async fn plan_names_unrecognized_files_and_mistakes() {
    let auth = AuthCluster::start(1).await;
    let shop = Importer::create(&auth, "shop").await;
    let metadata = "metadata:\n- {group: G, dataId: new.yaml, type: yaml}\n\
        - {group: G, dataId: other.yaml, type: yaml}\n- {group: G, dataId: lost, type: text}\n";
    let zip = archive(&[
        ("G/new.yaml", "a: ["),
        ("G/other.yaml", "a: ["),
        ("G/added.yaml", "a: 1"),
        (".metadata.yml", metadata),
    ]);
    let plan = shop.plan("overwrite", &zip).await;
    let unrecognized = json!([
        {"name": "G/lost", "reason": "missing"},
        {"name": "G/added.yaml", "reason": "unlisted"},
    ]);
    assert_eq!(plan["result"]["unrecognized"], unrecognized);
    for (at, is_mistake) in [(0, false), (1, true)] {
        let change = &plan["plan"]["changes"][at];
        assert_eq!(change["findings"][0]["code"], "syntax_error", "{change}");
        assert_eq!(change["findings"][0]["isMistake"], is_mistake, "{change}");
        assert!(change["diff"].is_null(), "{change}");
    }
    let query = "onConflict=overwrite&group=G&dataId=other.yaml";
    let one = success(&shop.upload(PLAN, query, &zip).await);
    assert_eq!(names(&one["plan"]["changes"]), ["G/other.yaml"]);
    let diff = &one["plan"]["changes"][0]["diff"];
    assert_eq!([&diff["before"], &diff["after"]], ["a: 1", "a: ["]);
}

#[tokio::test]
async fn archive_without_metadata_keeps_the_stored_type() {
    let auth = AuthCluster::start(1).await;
    let shop = Importer::create(&auth, "shop").await;
    shop.publish("G/h.conf", "yaml", "a: 1").await;
    let zip = archive(&[("G/h.conf", "a: 1"), ("G/new.json", "{}")]);
    let plan = shop.plan("overwrite", &zip).await;
    assert_eq!(plan["plan"]["changes"][0]["action"], "unchanged");
    success(&shop.import("overwrite", &zip, &plan).await);
    let configs = shop.configs().await;
    assert_eq!([&configs["G/h.conf"][1], &configs["G/new.json"][1]], ["yaml", "json"]);
}

#[tokio::test]
async fn import_fails_only_if_a_change_affects_its_plan() {
    let auth = AuthCluster::start(1).await;
    let zip = archive(&[("G/new.yaml", "a: 2"), ("G/other.yaml", "a: 2")]);
    let cases = [
        ("overwrite", "publish", "G/other.yaml", 409),
        ("overwrite", "publish", "G/new.yaml", 409),
        ("overwrite", "remove", "G/other.yaml", 409),
        ("overwrite", "publish", "G/same.yaml", 200),
        ("skip", "publish", "G/new.yaml", 409),
        ("skip", "remove", "G/other.yaml", 409),
        ("skip", "publish", "G/other.yaml", 200),
        ("abort", "remove", "G/other.yaml", 409),
    ];
    for (number, (policy, action, name, status)) in cases.into_iter().enumerate() {
        let shop = Importer::create(&auth, &format!("shop-{number}")).await;
        let plan = shop.plan(policy, &zip).await;
        let fields = if action == "publish" { json!({"content": "a: 3"}) } else { json!({}) };
        shop.change(action, name, fields).await;
        let before = shop.configs().await;
        let response = shop.import(policy, &zip, &plan).await;
        assert_eq!(response.status, status, "{policy}, {action} {name}: {}", response.text());
        assert_eq!(shop.configs().await == before, status == 409, "{policy}, {action} {name}");
    }
}

#[tokio::test]
async fn plan_covers_all_batches() {
    let auth = AuthCluster::start(1).await;
    let shop = Importer::create(&auth, "shop").await;
    let mut files: Vec<_> = (0..1001).map(|number| (format!("bulk/{number}"), "x")).collect();
    files.push(("locked/app.yaml".to_owned(), "a: 2"));
    let zip = archive(&files);
    let plan = shop.plan("overwrite", &zip).await;
    assert_eq!(plan["plan"]["refusals"][0]["change"], 1002, "{}", plan["plan"]["refusals"]);
    assert_eq!(plan["plan"]["policy"]["reason"]["change"], 1002);
    assert_eq!(shop.import("overwrite", &zip, &plan).await.status, 409);
    assert_eq!(shop.configs().await.len(), STORED.len());

    let plan = shop.plan("skip", &zip).await;
    assert_eq!(plan["plan"]["refusals"], json!([]));
    assert_eq!(success(&shop.import("skip", &zip, &plan).await)["imported"], 1001);
    assert_eq!(names(&shop.plan("skip", &zip).await["result"]["skipped"]).len(), 1002);
}

#[tokio::test]
async fn plan_reveals_nothing_without_read_permission() {
    let auth = AuthCluster::start(1).await;
    let shop = Importer::create(&auth, "shop").await;
    let right = archive(&[("G/same.yaml", "a: 1")]);
    let wrong = archive(&[("G/same.yaml", "a: 2")]);
    for query in ["onConflict=overwrite", "onConflict=overwrite&group=G&dataId=same.yaml"] {
        assert_ne!(
            success(&shop.upload(PLAN, query, &right).await),
            success(&shop.upload(PLAN, query, &wrong).await)
        );
    }
    for actions in ["w", "mw"] {
        let writer = shop.with_token(&auth.add_user(actions, "shop:*:*", actions).await);
        for query in ["onConflict=overwrite", "onConflict=overwrite&group=G&dataId=same.yaml"] {
            let plan = success(&writer.upload(PLAN, query, &right).await);
            assert_eq!(plan, success(&writer.upload(PLAN, query, &wrong).await), "{actions}");
            assert_eq!(plan["plan"]["changes"][0]["action"], "update", "{actions}");
        }
    }
    let other_team = shop.with_token(auth.token("dev"));
    let other_group = shop.with_token(&auth.add_user("web", "shop:web:*", "rw").await);
    for route in [PLAN, IMPORT] {
        assert_eq!(other_team.upload(route, "onConflict=skip", &right).await.status, 404);
        assert_eq!(other_group.upload(route, "onConflict=skip", &right).await.status, 403);
    }
}

#[tokio::test]
async fn invalid_upload_is_rejected_by_plan_and_import() {
    let auth = AuthCluster::start(1).await;
    let shop = Importer::create(&auth, "shop").await;
    let valid = archive(&[("G/a", "1")]);
    for (query, zip, code, reason) in [
        ("", b"text".to_vec(), "invalid_archive", "not a ZIP archive"),
        ("", archive(&[("a.txt", "1")]), "invalid_archive", "a.txt: expected an entry named"),
        ("", archive(&[("G/a", "1"), ("G/a b", "1")]), "invalid_archive", "G/a b: "),
        ("onConflict=merge", valid.clone(), "invalid_request", "onConflict must be one of"),
        ("note=a%0Ab", valid.clone(), "invalid_request", "invalid note"),
    ] {
        for route in [PLAN, IMPORT] {
            let response = shop.upload(route, query, &zip).await;
            assert_eq!((response.status, response.header("quorate-error")), (400, Some(code)));
            assert!(response.text().contains(reason), "{}", response.text());
        }
    }
    assert_eq!(shop.upload(IMPORT, "dry-run=true", &valid).await.status, 400);
    assert_eq!(shop.configs().await.len(), STORED.len());
}
