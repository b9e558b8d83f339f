//! General operations on parts of an MCP server or an agent, and on the migration state.

use serde_json::json;

use super::fixture::{DataKind, FIRST, KindsNode, MCP_ID};
use super::operations::clone;
use crate::harness::{GrpcClient, Key};

const REJECTION: &str = "invalid AI registry document";

fn tools_name() -> String {
    format!("mcp/mcp-tools/{MCP_ID}-1-mcp-tools.json")
}

#[tokio::test]
async fn invalid_document_cannot_replace_valid_one() {
    let node = KindsNode::start().await;
    let kinds = [DataKind::Mcp, DataKind::Agent];
    for kind in kinds {
        node.create(kind).await;
    }
    let (tools, index) =
        (tools_name(), format!("mcp/mcp-server-versions/{MCP_ID}-mcp-versions.json"));
    let addresses = |address| json!({"name": "n", "remoteServerConfig": {"serviceRef": {"addresses": [address]}}});
    for (name, invalid, field) in [
        (&*tools, json!({"tools": [{}]}), "$.tools[0].name"),
        (&index, json!({"name": "notes", "versionDetails": []}), "$.versionDetails"),
        (DataKind::Mcp.name(), json!({"name": "n", "remoteServerConfig": 1}), "remoteServerConfig"),
        (DataKind::Mcp.name(), addresses(json!({"address": "127.0.0.1", "port": 65536})), "port"),
        (DataKind::Mcp.name(), addresses(json!({"address": "a/b", "port": 1})), "address`"),
        ("mcp/mcp-resources/new-1-mcp-resources.json", json!({"resources": 1}), "$.resources"),
        ("bots/agent/____:Bot_049", json!({"name": "Bot1"}), "$.versionDetails"),
        (DataKind::Agent.name(), json!({"name": "Other", "version": "1"}), "$.name"),
    ] {
        for (content, reason) in [(&*invalid.to_string(), field), ("{", "line 1"), ("null", "`$`")]
        {
            let error = node.try_publish(name, content).await.unwrap_or_default();
            assert!(
                error.contains(REJECTION) && error.contains(reason),
                "{name} {content}: {error}"
            );
        }
    }
    let (file, tree) = (node.file(&format!("tree/{tools}"), r#"{"tools": ["#), node.path("tree"));
    for command in [
        format!("config publish {tools} -f {file} --type text"),
        format!("config publish {tools} -f {file} --type text --rollout none"),
        format!("config gray start {tools} -f {file} --tag blue"),
        format!("apply -f {tree}"),
        format!("config import {tree} --overwrite"),
    ] {
        let error = node.run(&command).await.expect_failure();
        assert!(error.contains(REJECTION), "{command}: {error}");
    }
    for kind in kinds {
        assert_eq!(node.observe(kind, kind.namespace()).await, Some(FIRST));
    }

    let key = Key { group: "mcp-tools".to_owned(), data_id: "a-1-mcp-tools.json".to_owned() };
    node.client().publish(&key, "{}").await.acknowledged();
    let path = format!("/nacos/v1/cs/configs?group=mcp-tools&dataId={}&content=x", key.data_id);
    assert!(node.client().call("POST", &path).await.unwrap().text().contains(REJECTION));
    let mut grpc = GrpcClient::set_up(node.cluster.nodes()[0].grpc()).await.unwrap();
    let request = json!({"group": key.group, "dataId": key.data_id, "content": "x"});
    let response = grpc.request("ConfigPublishRequest", &request).await.unwrap();
    assert!(response.body.to_string().contains(REJECTION), "{response:?}");
    for name in ["bots/agent/settings.yaml", "bots/agent/settings.yaml", "mcp/mcp-tools/notes.txt"]
    {
        node.publish(name, "not: json").await;
    }
}

#[tokio::test]
async fn earlier_invalid_document_is_not_brought_back() {
    let node = KindsNode::start().await;
    node.publish("public/agent/bot", "{").await;
    node.publish("public/G/app", "1").await;
    let target = node.revision().await;
    node.publish("public/agent/bot", r#"{"name": "bot", "versionDetails": [{"version": "1"}]}"#)
        .await;
    node.publish("public/G/app", "2").await;
    assert!(node.run("config revert agent/bot").await.expect_failure().contains(REJECTION));
    let output = node.ok(&format!("config restore -n public --to {target}")).await;
    assert!(output.contains(REJECTION) && output.contains("made 1 change"), "{output}");
}

#[tokio::test]
async fn prune_deletes_only_versions_that_the_tree_unlists() {
    let node = KindsNode::start().await;
    node.create(DataKind::Mcp).await;
    let tree = node.path("tree");
    node.ok(&format!("config export {tree}")).await;
    for name in ["notes", "other"] {
        let server = json!({"name": name, "protocol": "stdio", "version": "2+b"}).to_string();
        node.ok(&format!("mcp publish {} -n mcp", node.file("server.json", &server))).await;
    }
    std::fs::remove_file(format!("{tree}/about.toml")).unwrap();
    std::fs::remove_file(format!("{tree}/{}", tools_name())).unwrap();
    let output =
        node.run(&format!("apply -f {tree} --prune --force --json")).await.expect_success();
    let output: serde_json::Value = serde_json::from_str(&output).unwrap();
    assert_eq!(
        output["removed"],
        json!([format!("mcp/mcp-server/{MCP_ID}-2_043b-mcp-server.json")])
    );
    assert_eq!(output["omissions"].as_array().unwrap().len(), 4, "{output}");
    assert!(output["omissions"].to_string().contains("stops serving"), "{output}");
    node.ok("mcp get other -n mcp").await;
    assert!(node.ok("mcp tools notes -n mcp").await.contains("add"));
}

#[tokio::test]
async fn partial_copy_names_what_is_missing() {
    let node = KindsNode::start().await;
    for kind in [DataKind::Mcp, DataKind::OldMcp, DataKind::Agent] {
        node.create(kind).await;
    }
    for (at, (query, expected)) in [
        ("namespace=mcp&group=mcp-server*", "mcp-tools.json: this AI registry document is missing"),
        ("namespace=mcp&group=mcp-tools", "no version index lists"),
        ("namespace=mcp", "still names namespace mcp"),
        ("group=agent", "Bot_049-1: this AI registry document is missing"),
        ("namespace=bots", "null"),
    ]
    .into_iter()
    .enumerate()
    {
        let report = clone(&node, query, &format!("copy{at}")).await;
        assert!(report.contains(expected), "{query}: {report}");
    }
    let archive = node.path("old.zip");
    node.ok(&format!("config export {archive} -n old")).await;
    let output = node.ok(&format!("config import {archive} -n public")).await;
    assert!(output.contains("notes::1, which has none") && output.contains("--url"), "{output}");
}

#[tokio::test]
async fn server_with_taken_name_is_rejected_or_reported() {
    const CLASH: &str = "has the same name";
    let node = KindsNode::start().await;
    node.create(DataKind::Mcp).await;
    node.publish("mcp/G/app", "1").await;
    let (target, archive, backup) =
        (node.revision().await, node.path("a.zip"), node.path("backup"));
    node.ok(&format!("config export {archive} -n mcp")).await;
    node.ok(&format!("backup --out {backup}")).await;
    let server = node.file("s.json", r#"{"name": "notes", "protocol": "stdio", "version": "9"}"#);
    node.ok(&format!("mcp publish {server} -n copy")).await;
    let import = format!("config import {archive} -n copy");
    for flag in ["", "--dry-run", "--overwrite"] {
        assert!(node.run(&format!("{import} {flag}")).await.expect_failure().contains(CLASH));
    }
    assert!(node.ok(&format!("{import} --skip-invalid")).await.contains("made 1 change"));
    node.create_namespace("copy").await;
    let zip = std::fs::read(&archive).unwrap();
    let head = b"--b\r\nContent-Disposition: form-data; name=\"file\"; filename=\"a.zip\"\r\n\r\n";
    let upload = async |namespace: &str, policy: &str| {
        let path =
            format!("/nacos/v1/cs/configs?import=true&namespace={namespace}&policy={policy}");
        let body = [&head[..], &zip, b"\r\n--b--\r\n"].concat();
        node.client()
            .send_bytes(
                "POST",
                &path,
                &[("Content-Type", "multipart/form-data; boundary=b")],
                body.into(),
            )
            .await
            .unwrap()
    };
    let rows = node.get("/quorate/v1/configs?namespace=mcp&kind=mcp").await;
    let items = json!(
        rows["configs"]
            .as_array()
            .unwrap()
            .iter()
            .map(|it| json!({"cfgId": it["number"]}))
            .collect::<Vec<_>>()
    );
    let before = node.revision().await;
    for response in [
        upload("copy", "SKIP").await,
        upload("copy", "OVERWRITE").await,
        node.client()
            .post_json("/nacos/v1/cs/configs?clone=true&tenant=copy", &items.to_string())
            .await
            .unwrap(),
    ] {
        assert!(response.status == 400 && response.text().contains(CLASH), "{response:?}");
    }
    assert_eq!(node.revision().await, before);
    // Only a direct write can add the duplicate. An import that keeps its name is then accepted.
    let index = format!("mcp-server-versions/{MCP_ID}-mcp-versions.json");
    node.publish(&format!("copy/{index}"), &node.ok(&format!("config get mcp/{index}")).await)
        .await;
    assert!(upload("copy", "OVERWRITE").await.text().contains("succCount"));
    // This archive has both servers, whether or not the target has one of them.
    let both = node.path("both.zip");
    node.ok(&format!("config export {both} -n copy")).await;
    for namespace in ["public", "mcp"] {
        let output = node.run(&format!("config import {both} -n {namespace} --dry-run")).await;
        assert!(output.expect_failure().contains(CLASH), "{namespace}");
    }

    node.ok("mcp delete notes -n mcp --yes").await;
    node.ok(&format!("mcp publish {server} -n mcp")).await;
    for source in [format!("--to {target}"), format!("--from {backup}")] {
        let restore = format!("config restore -n mcp --dry-run {source}");
        assert!(node.ok(&restore).await.contains(CLASH), "{source}");
        assert!(!node.ok(&format!("{restore} --prune")).await.contains(CLASH), "{source}");
    }
}

#[tokio::test]
async fn filtered_export_dry_run_and_deletion_warn() {
    let node = KindsNode::start().await;
    node.create(DataKind::Mcp).await;
    node.publish("mcp/QUORATE/secrets.json", r#"{"keys": ["vendor"]}"#).await;
    let archive = node.path("a.zip");
    for (command, expected) in [
        (format!("config export {archive} -n mcp -g mcp-server"), "secrets.json: not exported"),
        (format!("config import {archive} --dry-run"), "still names namespace mcp"),
        (format!("config import {archive} --dry-run"), "no version index lists"),
        (format!("config delete {}", DataKind::Mcp.name()), "registry document is missing"),
    ] {
        let output = node.ok(&command).await;
        assert!(output.contains(expected), "{command}: {output}");
    }
}

#[tokio::test]
async fn nacos_routes_do_not_copy_migration_state() {
    let node = KindsNode::start().await;
    for (kind, omitted) in
        [(DataKind::MigrationState, "skipped=1"), (DataKind::Gray, "grayRelease=1")]
    {
        node.create(kind).await;
        let path = format!("/v3/console/cs/config/export2?namespaceId={}", kind.namespace());
        let response = node.client().get_path(&path).await.unwrap();
        assert_eq!(response.headers["quorate-omitted"], omitted);
        assert!(!String::from_utf8_lossy(&response.body).contains("migration.json"));
    }
    let rows = node.get("/quorate/v1/configs?kind=ordinary").await;
    let item = json!([{"cfgId": rows["configs"][0]["number"], "group": "QUORATE",
        "dataId": "migration.json"}]);
    let result = node.post("/nacos/v1/cs/configs?clone=true&tenant=&policy=OVERWRITE", &item).await;
    assert_eq!(result["data"]["skipData"][0]["dataId"], "migration.json", "{result}");
    assert_eq!(node.observe(DataKind::MigrationState, "public").await, Some(FIRST));
}
