//! `apply` and restores keep what Dubbo publishes, and nothing else.

use serde_json::Value;

use super::fixture::{HELD, Workspace, assert_contains};
use crate::policy::dubbo::recorded;

const MAPPING: &str = "prod/mapping/com.acme.Payments";

/// Files that people write, most with a name that Dubbo could have chosen.
const MANAGED: [&str; 7] = [
    "prod/mapping/routes.yaml",
    "prod/mapping/com.acme.Routes",
    "prod/dubbo/dubbo.properties",
    "prod/dubbo/com.acme.Orders:::consumer:eu.condition-router",
    "prod/G/kafka:consumer:orders.yaml",
    "prod/G/redis:6379",
    "prod/0123456789abcdef0123456789abcdef/shop",
];

/// Returns every config with its content in a version.
fn configs(version: usize) -> impl Iterator<Item = (String, String)> {
    let published = recorded().map(move |(name, content)| {
        let content = match content.strip_prefix('{') {
            Some(rest) => format!("{{{}{rest}", " ".repeat(version)),
            None => format!("{content},app-{version}"),
        };
        (format!("prod/{name}"), content)
    });
    published.chain(MANAGED.map(|name| (name.to_owned(), format!("a: {version}"))))
}

async fn publish_all(workspace: &Workspace, version: usize) {
    for (name, content) in configs(version) {
        workspace.publish(&name, &content).await;
    }
}

async fn assert_versions(workspace: &Workspace, published: usize, managed: Option<usize>) {
    for (name, content) in configs(published).take(recorded().count()) {
        workspace.assert_content(&name, Some(&content)).await;
    }
    for name in MANAGED {
        workspace.assert_content(name, managed.map(|it| format!("a: {it}")).as_deref()).await;
    }
}

fn kept_line() -> String {
    format!("! kept {} configurations that Dubbo publishes\n", recorded().count())
}

fn listed_count(json: &str, pointer: &str) -> usize {
    serde_json::from_str::<Value>(json).unwrap().pointer(pointer).unwrap().as_array().unwrap().len()
}

#[tokio::test]
async fn apply_creates_but_neither_overwrites_nor_prunes() {
    let workspace = Workspace::start().await;
    let write_all = |version| {
        configs(version).for_each(|(name, text)| workspace.write(&format!("tree/{name}"), text));
    };
    write_all(1);
    assert!(!workspace.ok("apply -f ~/tree").await.contains("Dubbo"));
    assert_versions(&workspace, 1, Some(1)).await;

    write_all(2);
    assert_contains(&workspace.ok("apply -f ~/tree").await, &kept_line());
    assert_versions(&workspace, 1, Some(2)).await;

    for (name, content) in configs(3).take(recorded().count()) {
        workspace.publish(&name, &content).await;
    }
    workspace.write("other/prod/G/app", "1");
    assert_contains(&workspace.ok("apply -f ~/other --prune").await, &kept_line());
    assert_versions(&workspace, 3, None).await;
    let json = workspace.run("apply -f ~/other --prune --json").await.expect_success();
    assert_eq!(listed_count(&json, "/dubbo"), recorded().count());
}

#[tokio::test]
async fn export_and_import_copy_everything() {
    let workspace = Workspace::start().await;
    publish_all(&workspace, 1).await;
    workspace.ok("config export ~/tree").await;
    publish_all(&workspace, 2).await;
    workspace.ok("config import ~/tree --overwrite").await;
    assert_versions(&workspace, 1, Some(1)).await;
}

#[tokio::test]
async fn restore_keeps_later_versions_and_creates_missing_ones() {
    let workspace = Workspace::start().await;
    workspace.publish(MAPPING, "shop").await;
    publish_all(&workspace, 1).await;
    let target = workspace.revision().await;
    workspace.ok("backup --out ~/backup").await;
    for source in [format!("--to {target}"), "--from ~/backup".to_owned()] {
        let restore = format!("config restore -n prod {source}");
        publish_all(&workspace, 2).await;
        workspace.ok(&format!("config delete {MAPPING} --yes")).await;
        assert_contains(&workspace.ok(&restore).await, &kept_line());
        assert_versions(&workspace, 2, Some(1)).await;
        workspace.assert_content(MAPPING, Some("shop")).await;

        workspace.publish(MAPPING, "overwritten: by mistake").await;
        let json = workspace.run(&format!("{restore} --json")).await.expect_success();
        assert_eq!(listed_count(&json, "/plan/dubbo"), recorded().count());
        workspace.assert_content(MAPPING, Some("shop")).await;
    }
}

#[tokio::test]
async fn restore_with_prune_keeps_later_ones() {
    let workspace = Workspace::start().await;
    workspace.publish("prod/G/app", "1").await;
    let target = workspace.revision().await;
    workspace.ok("backup --out ~/backup").await;
    for source in [format!("--to {target}"), "--from ~/backup".to_owned()] {
        publish_all(&workspace, 1).await;
        let output = workspace.ok(&format!("config restore -n prod {source}")).await;
        assert_eq!(output.matches("pass --prune").count(), MANAGED.len(), "{output}");
        let output = workspace.ok(&format!("config restore -n prod --prune {source}")).await;
        assert_contains(&output, &kept_line());
        assert!(!output.contains("pass --prune"), "{output}");
        assert_versions(&workspace, 1, None).await;
    }
    // The console uses the server's plan as it is.
    let plan = workspace.plan_restore(target).await;
    assert_eq!(plan["changes"], Value::Array(Vec::new()), "{plan}");
}

#[tokio::test]
async fn open_rollout_of_mapping_neither_blocks_nor_is_aborted() {
    let workspace = Workspace::start().await;
    workspace.write("tree/prod/G/app", "1");
    workspace.ok("apply -f ~/tree").await;
    let target = workspace.revision().await;
    workspace.publish(MAPPING, "shop").await;
    workspace.write("next", "shop,cart");
    workspace.ok(&format!("config publish {MAPPING} -f ~/next --rollout {HELD}")).await;
    workspace.wait_for_start(1).await;
    for flags in ["", "--abort-rollouts"] {
        workspace.ok(&format!("apply -f ~/tree --prune {flags}")).await;
        workspace.ok(&format!("config restore -n prod --prune --to {target} {flags}")).await;
    }
    workspace.write(&format!("tree/{MAPPING}"), "old");
    workspace.ok("apply -f ~/tree --abort-rollouts").await;
    assert!(workspace.is_open(1).await);
}
