//! `apply --base` refuses to overwrite what has changed on the server, and nothing else.

use std::fs;

use super::fixture::{HELD, Workspace, assert_contains};

const APPLY: &str = "apply -f ~/new --base ~/old --prune";
const APP: &str = "prod/G/app.yaml";
const DB: &str = "prod/G/db.yaml";

/// Applies a tree, and prepares a commit that edits only [`APP`].
async fn start() -> Workspace {
    let workspace = Workspace::start().await;
    write_both(&workspace, DB, "password: leaked\n");
    workspace.write(&format!("old/{APP}"), "a: 1\n");
    workspace.write(&format!("new/{APP}"), "a: 2\n");
    workspace.ok("apply -f ~/old").await;
    workspace
}

fn write_both(workspace: &Workspace, name: &str, content: impl AsRef<[u8]>) {
    for tree in ["old", "new"] {
        workspace.write(&format!("{tree}/{name}"), &content);
    }
}

#[tokio::test]
async fn changed_password_stays_changed() {
    let workspace = start().await;
    workspace.publish(DB, "password: rotated\n").await;
    for command in [
        APPLY,
        &format!("{APPLY} --dry-run"),
        &format!("{APPLY} --json -n prod"),
        &format!("{APPLY} --request-approval"),
        "apply -n prod -g G -f ~/new/prod/G --base ~/old/prod/G",
        "apply -n prod -g G -f ~/new/prod/G --base ~/old",
        "apply -n prod -g G -f ~/new/prod/G/db.yaml --base ~/old/prod/G/db.yaml",
    ] {
        let error = workspace.fails(command).await;
        assert_contains(&error, &format!("{DB}: changed by ada at 2"));
        assert_contains(&error, "with the note \"INC-7\"");
        assert!(["leaked", "rotated", APP].iter().all(|it| !error.contains(it)), "{error}");
    }
    // A command that does not cover the configuration succeeds.
    workspace.write("app.orig", "a: 1\n");
    workspace.ok("apply -n prod -g G -f ~/new/prod/G/app.yaml --base ~/app.orig --dry-run").await;

    workspace.write(&format!("new/{DB}"), "password: rotated\n");
    assert_contains(&workspace.ok(APPLY).await, "made 1 change");
    assert_contains(&workspace.ok(APPLY).await, "no changes");
}

#[tokio::test]
async fn creation_deletion_and_metadata_change_on_server_conflict() {
    let workspace = start().await;
    workspace.publish("prod/G/console", "1").await;
    assert_contains(&workspace.fails(APPLY).await, "prod/G/console: created by ada");
    workspace.ok("apply -f ~/new --base ~/old --dry-run").await;
    workspace.write("new/prod/G/console", "2");
    assert_contains(&workspace.fails(APPLY).await, "prod/G/console: created by ada");
    workspace.write("new/prod/G/console", "1");

    workspace.write("old/about.toml", format!("['{DB}']\ndescription = 'old'"));
    workspace.write("new/about.toml", format!("['{DB}']\ndescription = 'new'"));
    assert_contains(&workspace.fails(APPLY).await, DB);
    workspace.ok("apply -f ~/old").await;
    workspace.ok(&format!("{APPLY} --dry-run")).await;
    // The server now has a description. A base that omits it protects it only from replacement.
    workspace.delete("old/about.toml");
    assert_contains(&workspace.fails(APPLY).await, DB);
    workspace.write("new/about.toml", format!("['{DB}']\napp = 'shop'\ntype = 'yaml'"));
    assert_contains(&workspace.ok(&format!("{APPLY} --dry-run")).await, &format!("~ {DB}"));
    workspace.delete("new/about.toml");

    // The commit deletes a file that has changed, and then keeps one that was deleted.
    workspace.delete(&format!("new/{DB}"));
    assert_contains(&workspace.ok(&format!("{APPLY} --dry-run")).await, &format!("- {DB}"));
    workspace.publish(DB, "password: rotated\n").await;
    assert_contains(&workspace.fails(APPLY).await, &format!("{DB}: changed"));
    workspace.ok(&format!("config delete {DB}")).await;
    workspace.ok(&format!("{APPLY} --dry-run")).await;
    workspace.write(&format!("new/{DB}"), "password: leaked\n");
    assert_contains(&workspace.fails(APPLY).await, &format!("{DB}: deleted"));
    workspace.ok("apply -f ~/new --prune --force").await;
}

#[tokio::test]
async fn first_run_needs_empty_base() {
    let workspace = Workspace::start().await;
    workspace.write(&format!("new/{APP}"), "a: 1\n");
    assert_contains(&workspace.fails(APPLY).await, "pass an empty directory");
    fs::create_dir(workspace.path("old")).unwrap();
    assert_contains(&workspace.ok(APPLY).await, "made 1 change");
    workspace.write("old/public/G/other", "1");
    assert_contains(&workspace.ok(&format!("{APPLY} -n prod")).await, "no changes");
    workspace.write(&format!("new/{APP}"), "a: 2\n");
    assert_contains(&workspace.fails(&format!("{APPLY} -n prod")).await, APP);
    workspace.write("old/prod/misplaced.yaml", "a: 1");
    assert_contains(&workspace.fails(APPLY).await, "1 problem in --base");
}

#[tokio::test]
async fn incidental_and_foreign_differences_are_no_conflict() {
    let workspace = start().await;
    workspace.publish(APP, "a: 1\r\n").await;
    workspace.publish("prod/G/gbk", "测试\n").await;
    workspace.write("old/prod/G/gbk", b"\xb2\xe2\xca\xd4\r\n");
    workspace.write("new/prod/G/gbk", "changed\n");

    workspace.write("new/about.toml", "[unmanaged]\npatterns = ['*/*/db.yaml']");
    workspace.publish(DB, "password: rotated\n").await;
    write_both(&workspace, "prod/mapping/a.Changed", "shop");
    write_both(&workspace, "prod/mapping/a.Deleted", "shop");
    workspace.publish("prod/mapping/a.Changed", "shop,cart").await;
    workspace.publish("prod/mapping/a.Created", "cart").await;
    assert_contains(&workspace.ok(&format!("{APPLY} --encoding gbk")).await, "made 3 changes");
}

#[tokio::test]
async fn freeze_on_server_is_no_conflict_but_other_policy_change_is() {
    let workspace = Workspace::start().await;
    let policy = "prod/QUORATE/policy.json";
    workspace.write(&format!("old/{policy}"), r#"{"rules": [{"group": "A", "freeze": true}]}"#);
    workspace.write(&format!("new/{policy}"), r#"{"rules": [{"group": "B", "freeze": true}]}"#);
    workspace.ok("apply -f ~/old").await;
    workspace.ok("namespace freeze prod --for 1h --reason sale").await;
    let output = workspace.ok(&format!("{APPLY} --dry-run --emergency test")).await;
    assert_eq!(output.matches("keeps its freeze").count(), 1, "{output}");
    workspace.write(&format!("old/{policy}"), r#"{"rules": [{"group": "C", "freeze": true}]}"#);
    assert_contains(
        &workspace.fails(&format!("{APPLY} --emergency test")).await,
        "matches neither",
    );
}

#[tokio::test]
async fn creation_by_open_rollout_is_no_conflict_if_it_is_aborted() {
    let workspace = start().await;
    let added = "prod/G/added";
    let roll_out = format!("{APPLY} --rollout {HELD}");
    workspace.write(&format!("new/{added}"), "1");
    workspace.ok(&roll_out).await;
    workspace.wait_for_start(1).await;
    workspace.assert_content(added, Some("1")).await;
    assert_contains(&workspace.ok(&roll_out).await, "attached to rollout 1");

    workspace.write(&format!("new/{added}"), "2");
    assert_contains(&workspace.fails(&roll_out).await, "created by rollout 1");
    workspace.ok(&format!("{roll_out} --abort-rollouts")).await;
    workspace.wait_for_start(2).await;
    workspace.assert_content(added, Some("2")).await;

    // The commits are reverted, but a real conflict stops the command before the abort.
    workspace.delete(&format!("new/{added}"));
    workspace.write(&format!("new/{APP}"), "a: 1\n");
    workspace.publish(DB, "password: rotated\n").await;
    let error = workspace.fails(&format!("{APPLY} --abort-rollouts")).await;
    assert!(error.contains(DB) && !error.contains(added), "{error}");
    assert!(workspace.is_open(2).await);
    workspace.write(&format!("new/{DB}"), "password: rotated\n");
    workspace.ok(&format!("{APPLY} --abort-rollouts --dry-run")).await;
    assert_contains(&workspace.ok(&format!("{APPLY} --abort-rollouts")).await, "no changes");
    workspace.assert_content(added, None).await;
}

#[tokio::test]
async fn redelivery_is_no_change_on_server() {
    let workspace = start().await;
    workspace.ok(APPLY).await;
    workspace.ok(&format!("config revert {APP}")).await;
    workspace.ok(&format!("config revert --redeliver {}", workspace.revision().await)).await;
    let apply = async |old: &str, new: &str| {
        workspace.write(&format!("old/{APP}"), old);
        workspace.write(&format!("new/{APP}"), new);
        workspace.ok(APPLY).await
    };
    // The revert of the commit, and a later commit of another file.
    assert_contains(&apply("a: 2\n", "a: 1\n").await, "no changes");
    assert_contains(&apply("a: 1\r\n", "a: 1\r\n").await, "no changes");
    workspace.assert_content(APP, Some("a: 1\n\n")).await;
    assert_contains(&apply("a: 1\n", "a: 3\n\n").await, "made 1 change");
    // A commit can still remove a newline.
    assert_contains(&apply("a: 3\n\n", "a: 3\n").await, "made 1 change");

    // Here, the newline is a part of the value.
    write_both(&workspace, APP, "a: |+\n  x\n");
    workspace.publish(APP, "a: |+\n  x\n\n").await;
    assert_contains(&workspace.fails(APPLY).await, &format!("{APP}: changed by ada"));
}

#[tokio::test]
async fn conflict_names_rollout_of_interrupted_job() {
    let workspace = start().await;
    let job = format!("{APPLY} --request-approval --wait");
    workspace.ok(&job).await;
    workspace.write(&format!("new/{APP}"), "a: 3\n");
    assert_contains(&workspace.fails(&job).await, "in rollout 1. If an interrupted job");
    workspace.write(&format!("new/{APP}"), "a: 2\n");
    assert_contains(&workspace.ok(&job).await, "no changes");
}
