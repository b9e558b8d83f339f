//! `apply` and `restore --prune` keep what Dubbo publishes, and nothing else.

use serde_json::Value;

use super::fixture::{HELD, Workspace, assert_contains};

const PUBLISHED: [&str; 4] = [
    "prod/mapping/com.acme.Orders",
    "prod/dubbo/com.acme.Orders:::provider:shop",
    "prod/dubbo/com.acme.Orders:1.0:eu:consumer:edge-router",
    "prod/0123456789abcdef0123456789abcdef/shop",
];

const MANAGED: [&str; 8] = [
    "prod/mapping/routes.yaml",
    "prod/dubbo/dubbo.properties",
    "prod/dubbo/com.acme.Orders::.configurators",
    "prod/dubbo/com.acme.Orders:provider:eu.condition-router",
    "prod/dubbo/shop.tag-router",
    "prod/G/com.acme.Orders",
    "prod/123456789abcdef0123456789abcdef/shop",
    "prod/00123456789abcdef0123456789abcdef/shop",
];

async fn publish_all(workspace: &Workspace, content: &str) {
    for name in PUBLISHED.iter().chain(&MANAGED) {
        workspace.publish(name, content).await;
    }
}

async fn assert_contents(workspace: &Workspace, published: Option<&str>, managed: Option<&str>) {
    for name in PUBLISHED {
        workspace.assert_content(name, published).await;
    }
    for name in MANAGED {
        workspace.assert_content(name, managed).await;
    }
}

#[tokio::test]
async fn apply_creates_but_neither_overwrites_nor_prunes() {
    let workspace = Workspace::start().await;
    for name in PUBLISHED.iter().chain(&MANAGED) {
        workspace.write(&format!("tree/{name}"), "a: git");
    }
    assert!(!workspace.ok("apply -f ~/tree").await.contains("Dubbo"));
    assert_contents(&workspace, Some("a: git"), Some("a: git")).await;

    publish_all(&workspace, "a: live").await;
    let output = workspace.ok("apply -f ~/tree").await;
    assert_contains(&output, "! kept 4 configurations that Dubbo publishes\n");
    assert_contents(&workspace, Some("a: live"), Some("a: git")).await;

    workspace.write("other/prod/G/app", "1");
    let output = workspace.ok("apply -f ~/other --prune").await;
    assert_eq!(output.matches("Dubbo").count(), 1, "{output}");
    assert_contents(&workspace, Some("a: live"), None).await;
    let json = workspace.run("apply -f ~/other --prune --json").await.expect_success();
    assert_eq!(serde_json::from_str::<Value>(&json).unwrap()["dubbo"].as_array().unwrap().len(), 4);
}

#[tokio::test]
async fn export_and_import_copy_everything() {
    let workspace = Workspace::start().await;
    publish_all(&workspace, "a: old").await;
    assert_contains(&workspace.ok("config export ~/tree").await, "exported 12 configurations");
    publish_all(&workspace, "a: new").await;
    workspace.ok("config import ~/tree --overwrite").await;
    assert_contents(&workspace, Some("a: old"), Some("a: old")).await;
}

#[tokio::test]
async fn restore_with_prune_keeps_later_ones() {
    let workspace = Workspace::start().await;
    workspace.publish("prod/G/app", "1").await;
    let target = workspace.revision().await;
    workspace.ok("backup --out ~/backup").await;
    for source in [format!("--to {target}"), "--from ~/backup".to_owned()] {
        publish_all(&workspace, "a: live").await;
        let output = workspace.ok(&format!("config restore -n prod --prune {source}")).await;
        assert_contains(&output, "! kept 4 configurations that Dubbo publishes\n");
        assert!(!output.contains("pass --prune"), "{output}");
        assert_contents(&workspace, Some("a: live"), None).await;
    }
    // The console uses the server's plan as it is.
    let plan = workspace.plan_restore(target).await;
    assert_eq!(plan["changes"], Value::Array(Vec::new()), "{plan}");
}

#[tokio::test]
async fn open_rollout_of_mapping_neither_blocks_nor_is_aborted() {
    let workspace = Workspace::start().await;
    let mapping = PUBLISHED[0];
    workspace.write("tree/prod/G/app", "1");
    workspace.ok("apply -f ~/tree").await;
    let target = workspace.revision().await;
    workspace.publish(mapping, "shop").await;
    workspace.write("next", "shop,cart");
    workspace.ok(&format!("config publish {mapping} -f ~/next --rollout {HELD}")).await;
    workspace.wait_for_start(1).await;
    for flags in ["", "--abort-rollouts"] {
        workspace.ok(&format!("apply -f ~/tree --prune {flags}")).await;
        workspace.ok(&format!("config restore -n prod --prune --to {target} {flags}")).await;
    }
    workspace.write(&format!("tree/{mapping}"), "old");
    workspace.ok("apply -f ~/tree --abort-rollouts").await;
    assert!(workspace.is_open(1).await);
}
