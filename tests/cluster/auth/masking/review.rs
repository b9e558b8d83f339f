//! What a reviewer sees: built-in rules next to a namespace's own, exact diffs, incomplete searches
//! and MCP servers.

use serde_json::{Value, json};

use super::{MARKER, MaskedCluster, content, encoded, nacos_path};

#[tokio::test]
async fn added_rule_keeps_built_in_rules() {
    let masked = MaskedCluster::start().await;
    assert_eq!(masked.publish_rules("nacos", r#"{"configs": ["*/*.pem"]}"#).await.text(), "true");
    let stored = "url: db://h?a=1&b=2\npwd: root\nroot: 0755\nargs: [--api-key, @@]\n";
    masked.publish("dev", &nacos_path("app.yaml"), &content(stored, "")).await;
    let view = masked.cli("viewer", "config view dev/g/app.yaml").await.expect_success();
    assert_eq!(
        view.replace("<quorate:masked>", "*"),
        "url = db://h?a=1&b=2\npwd = *\nroot = 0755\nargs[0] = --api-key\nargs[1] = *\n"
    );
}

#[tokio::test]
async fn rollout_shows_or_names_every_change() {
    let masked = MaskedCluster::start().await;
    let policy = "/nacos/v1/cs/configs?tenant=dev&group=QUORATE&dataId=policy.json";
    let mut changes = Vec::new();
    for (data_id, before, after) in [
        ("id.yaml", "id: 12345678901234567890123", "id: 12345678901234567890999"),
        ("note.yaml", "a: 1", "a: 1 # note"),
        ("a.xml", "<a/>", "<b/>"),
    ] {
        masked.publish("dev", &nacos_path(data_id), before).await;
        let part = json!({"namespace": "dev", "group": "g", "dataId": data_id, "content": after});
        changes.push(json!({"publish": part}));
    }
    let rules = r#"{"rules": [{"group": "*", "approvals": 1}]}"#;
    assert_eq!(masked.publish("nacos", policy, rules).await.text(), "true");
    let body = json!({"changes": changes}).to_string();
    let created = masked.post("dev", "/quorate/v1/rollouts", &body).await;
    let id = &serde_json::from_str::<Value>(created.text()).unwrap()["id"];
    for (user, remark) in [("viewer", "only comments"), ("editor", "comments (not compared)")] {
        let shown = masked.cli(user, &format!("rollout show {id}")).await.expect_success();
        for expected in ["+id = 12345678901234567890999", remark, "cannot be parsed"] {
            assert!(shown.contains(expected), "{expected}: {shown}");
        }
    }
}

#[tokio::test]
async fn search_counts_hidden_configs() {
    let masked = MaskedCluster::start().await;
    for (user, options, count) in [
        ("dev", "", 5),
        ("dev", "&reveal=true", 0),
        ("viewer", "&reveal=true", 5),
        ("dev", "&group=other", 0),
        ("one", "", 0),
    ] {
        let found = masked.get(user, &format!("search?namespace=dev&text=old-db{options}")).await;
        assert_eq!(found["unsearched"].as_u64().unwrap_or_default(), count, "{user} {options}");
    }
    for (line, expected) in [
        ("config search old-db -n dev", "5 configurations not searched"),
        ("config search old-db -n dev --json", "--reveal"),
        ("config view dev/g/broken.yaml", "cannot be parsed"),
    ] {
        let output = masked.cli("dev", line).await;
        assert!(output.code == Some(0) && output.stderr.contains(expected), "{output:#?}");
    }
}

#[tokio::test]
async fn mcp_credentials_are_masked_until_revealed() {
    let masked = MaskedCluster::start().await;
    assert_eq!(masked.publish_rules("nacos", "{}").await.text(), "true");
    let secret = |number: u8| format!("{MARKER}{number}");
    let variable = json!({"name": "A", "isSecret": true, "default": secret(1)});
    let server = json!({
        "name": "s", "protocol": "stdio", "version": "1",
        "localServerConfig": {"env": {"API_KEY": secret(2), "REGION": "west"}},
        "packages": [{"identifier": "p", "environmentVariables": [variable]}],
    });
    let template = json!({"requestTemplate": {"headers": [{"key": "X-A", "value": secret(3)}]}});
    let tools = json!({
        "tools": [{"name": "t", "inputSchema": {"type": "object"}}],
        "toolsMeta": {"t": {"templates": {"json-go-template": template}}},
        "securitySchemes": [{"id": "a", "defaultCredential": secret(4)}],
    });
    let release = async |server: &Value| {
        let [server, tools] = [server, &tools].map(|it| encoded(&it.to_string()));
        let form = format!("serverSpecification={server}&toolSpecification={tools}");
        masked.post("nacos", "/nacos/v3/admin/ai/mcp?namespaceId=dev", &form).await
    };
    assert_eq!(release(&server).await.status, 200);
    assert_eq!(masked.get("viewer", &format!("search?text={MARKER}")).await["matches"], json!([]));
    for line in ["mcp get s -n dev", "mcp get s -n dev --json", "mcp tools s -n dev --json"] {
        let shown = masked.cli("nacos", line).await.expect_success();
        assert!(
            !shown.contains(MARKER) && (shown.contains("west") || shown.contains("X-A")),
            "{shown}"
        );
        let shown = masked.cli("nacos", &format!("{line} --reveal")).await.expect_success();
        assert!(shown.contains(MARKER), "{shown}");
    }
    assert!(masked.reveals().await[0].starts_with("nacos dev:mcp-server:config/"));

    // The server accepts the placeholder in a namespace without rules, so the CLI must reject it.
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, masked.cli("nacos", "mcp get s -n dev --json").await.stdout).unwrap();
    let output = masked.cli("nacos", &format!("mcp publish {}", file.path().display())).await;
    assert!(output.code != Some(0) && output.stderr.contains("hidden secret"), "{output:#?}");

    let mut copy = server.clone();
    (copy["name"], copy["localServerConfig"]["env"]["API_KEY"]) =
        (json!("copy"), json!("<quorate:masked>"));
    let response = release(&copy).await;
    assert!(response.status == 400 && response.text().contains("hidden secret"), "{response:?}");
}

#[tokio::test]
async fn diffs_apply_the_rules_that_come_with_the_content() {
    let masked = MaskedCluster::start().await;
    let home = tempfile::tempdir().unwrap();
    let (tree, backup) = (home.path().join("tree"), home.path().join("backup"));
    for (path, text) in
        [("new/QUORATE/secrets.json", r#"{"keys": ["vendor"]}"#), ("new/A/a.yaml", "vendor: @@")]
    {
        std::fs::create_dir_all(tree.join(path).parent().unwrap()).unwrap();
        std::fs::write(tree.join(path), content(text, "")).unwrap();
    }
    let run = async |line: &str| masked.cli("nacos", line).await.expect_success();
    let check =
        |shown: String| assert!(shown.contains("vendor = <") && !shown.contains(MARKER), "{shown}");
    let policy = "/nacos/v1/cs/configs?tenant=new&group=QUORATE&dataId=policy.json";
    let apply = format!("apply -f {}", tree.display());
    check(run(&apply).await);
    run(&format!("backup {}", backup.display())).await;
    run("config delete new/A/a.yaml new/QUORATE/secrets.json").await;
    check(run(&format!("config restore -n new --from {} --dry-run", backup.display())).await);
    masked.publish("nacos", policy, r#"{"rules": [{"group": "*", "approvals": 1}]}"#).await;
    check(run(&format!("{apply} --force --rollout none")).await);
    let id = &masked.get("viewer", "rollouts?namespace=new").await["rollouts"][0]["id"];
    check(masked.cli("viewer", &format!("rollout show {id}")).await.expect_success());
}

#[tokio::test]
async fn tool_diffs_and_agent_cards_are_masked_until_revealed() {
    let masked = MaskedCluster::start().await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let run = async |line: &str| masked.cli("nacos", line).await.expect_success();
    for version in ["1", "2"] {
        let schema = json!({"properties": {"token": {"default": content("@@", version)}}});
        let tools = json!({"tools": [{"name": "t", "inputSchema": schema}]});
        let server =
            json!({"name": "s", "protocol": "stdio", "version": version, "toolSpec": tools});
        std::fs::write(&file, server.to_string()).unwrap();
        run(&format!("mcp publish {} -n dev", file.path().display())).await;
    }
    let card =
        json!({"name": "a", "version": "1", "url": content("http://127.0.0.1/?token=@@", "")});
    std::fs::write(&file, card.to_string()).unwrap();
    run(&format!("agent-card publish {} -n dev", file.path().display())).await;
    for line in ["mcp diff s --from 1 --to 2 -n dev", "agent-card get a -n dev"] {
        assert!(!run(line).await.contains(MARKER), "{line}");
        assert!(run(&format!("{line} --reveal")).await.contains(MARKER), "{line}");
    }
}
