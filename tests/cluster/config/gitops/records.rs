//! A plain `apply` compares with the cluster's records. Each job runs in a fresh checkout.

use serde_json::{Value, json};

use super::fixture::{HELD, Workspace, assert_contains};
use crate::cli::recording_proxy::{ProxyAction, RecordingProxy};
use crate::harness::quorate_with;

const APP: &str = "prod/G/app.yaml";
const DB: &str = "prod/G/db.yaml";
const ADDED: &str = "prod/G/added.yaml";
const FIRST: &[(&str, &str)] = &[(APP, "a: 1\n"), (DB, "pool: 1\n")];
const SECOND: &[(&str, &str)] = &[(APP, "a: 2\n"), (DB, "pool: 1\n")];
const THIRD: &[(&str, &str)] = &[(APP, "a: 3\n"), (DB, "pool: 1\n")];
const CONFLICT: &str = "matches neither the files nor the last apply";
const FIRST_RUN: &str = "apply the last deployed commit first, or pass --force once";

async fn start() -> Workspace {
    let workspace = Workspace::start().await;
    assert_contains(&workspace.ok(&workspace.job(FIRST, "")).await, "made 2 changes");
    workspace
}

#[tokio::test]
async fn change_on_server_survives_jobs_and_restart_until_forced() {
    let mut workspace = start().await;
    assert_eq!(workspace.ok(&workspace.job(FIRST, "")).await, "no changes\n");
    workspace.publish(DB, "pool: 64\n").await;
    workspace.restart().await;
    for flags in ["", "--dry-run", "--json", "--request-approval", "--abort-rollouts"] {
        let error = workspace.fails(&workspace.job(SECOND, flags)).await;
        assert_contains(&error, &format!("{CONFLICT}:\n  {DB}: changed by ada at 2"));
        assert!(["pool", APP, FIRST_RUN].iter().all(|it| !error.contains(it)), "{error}");
    }
    assert_contains(&workspace.ok(&workspace.job(SECOND, "--force")).await, "made 2 changes");
    workspace.assert_content(DB, Some("pool: 1\n")).await;
    assert_contains(&workspace.ok(&workspace.job(THIRD, "")).await, "made 1 change");
}

#[tokio::test]
async fn first_run_over_existing_configs_needs_last_deployed_commit() {
    let workspace = Workspace::start().await;
    workspace.publish(APP, "a: 1\r\n").await;
    workspace.publish(DB, "pool: 1\n").await;
    // Neither a dry run, an import nor a file outside a tree records anything.
    let tree = workspace.check_out(FIRST);
    workspace.ok(&format!("apply -f {tree} --dry-run")).await;
    workspace.ok(&format!("config import {tree} --overwrite")).await;
    workspace.write("app.yaml", "a: 1\n");
    workspace.ok("apply -f ~/app.yaml -n prod -g G").await;
    let error = workspace.fails(&workspace.job(SECOND, "")).await;
    assert_contains(&error, "it has no apply record");
    assert_contains(&error, FIRST_RUN);

    // Recording is no change, so a freeze does not block it.
    workspace.ok("namespace freeze prod --for 1h").await;
    let revision = workspace.revision().await;
    let output = workspace.ok(&format!("apply -f {tree}")).await;
    assert_eq!((output.as_str(), workspace.revision().await), ("no changes\n", revision));
    let error = workspace.fails(&workspace.job(SECOND, "")).await;
    assert!(error.contains("frozen") && !error.contains(CONFLICT), "{error}");
    workspace.ok("namespace unfreeze prod").await;
    workspace.ok(&workspace.job(SECOND, "")).await;
    workspace.assert_content(APP, Some("a: 2\r\n")).await;
}

#[tokio::test]
async fn creation_and_deletion_on_server_conflict_until_committed() {
    let workspace = start().await;
    workspace.publish(ADDED, "b: 1\n").await;
    let error = workspace.fails(&workspace.job(FIRST, "")).await;
    assert_contains(&error, &format!("{ADDED}: created by ada"));
    workspace.ok(&format!("config delete {ADDED} {DB}")).await;
    assert_contains(&workspace.fails(&workspace.job(FIRST, "")).await, &format!("{DB}: deleted"));

    // Only a run that would have pruned the configuration forgets it.
    let without_db = workspace.check_out(&[(APP, "a: 1\n"), ("prod/H/.gitkeep", "")]);
    for flags in ["", "--prune --dry-run", "--prune -g H"] {
        workspace.ok(&format!("apply -f {without_db} {flags}")).await;
        workspace.fails(&workspace.job(FIRST, "")).await;
    }
    // The record ends with the deletion of the file, whoever has deleted the configuration.
    for summary in ["no changes", "made 1 change"] {
        assert_contains(&workspace.ok(&format!("apply -f {without_db} --prune")).await, summary);
        assert_contains(&workspace.ok(&workspace.job(FIRST, "")).await, &format!("+ {DB}"));
    }
}

#[tokio::test]
async fn emergency_undo_stays_until_commit_is_reverted() {
    let workspace = start().await;
    let mistake = [(APP, "a: 2\n"), (ADDED, "b: 1\n")];
    let output = workspace.ok(&workspace.job(&mistake, "")).await;
    workspace.ok(output.trim().rsplit_once("to undo, run: quorate ").unwrap().1).await;
    assert_contains(&workspace.fails(&workspace.job(&mistake, "")).await, "3 configurations");
    assert_eq!(workspace.ok(&workspace.job(FIRST, "")).await, "no changes\n");
    assert_contains(&workspace.ok(&workspace.job(&mistake, "")).await, "made 3 changes");
}

#[tokio::test]
async fn rollout_updates_records_only_when_it_completes() {
    let workspace = start().await;
    let commit = [(APP, "a: 2\n"), (ADDED, "b: 1\n")];
    let held = format!("--rollout {HELD}");
    for (id, action) in [(1, "abort"), (2, "abort"), (3, "promote")] {
        // The job is interrupted and rerun while its rollout is open.
        workspace.ok(&workspace.job(&commit, &held)).await;
        workspace.wait_for_start(id).await;
        let rerun = workspace.ok(&workspace.job(&commit, &held)).await;
        assert_contains(&rerun, &format!("attached to rollout {id}"));
        workspace.ok(&format!("rollout {action} {id}")).await;
        if id == 2 {
            assert_eq!(workspace.ok(&workspace.job(FIRST, &held)).await, "no changes\n");
        }
    }
    // No job has seen the completion, and the next commit changes all three configurations again.
    let next = [(APP, "a: 3\n"), (ADDED, "b: 2\n"), (DB, "pool: 2\n")];
    assert_contains(&workspace.ok(&workspace.job(&next, "")).await, "made 3 changes");
}

#[tokio::test]
async fn newer_commit_replaces_open_rollout_only_with_abort() {
    let workspace = start().await;
    let commit = |content| [(APP, "a: 2\n"), (DB, "pool: 1\n"), (ADDED, content)];
    workspace.ok(&workspace.job(&commit("b: 1\n"), &format!("--rollout {HELD}"))).await;
    workspace.wait_for_start(1).await;
    let error = workspace.fails(&workspace.job(&commit("b: 2\n"), "")).await;
    assert_contains(&error, "created by rollout 1");
    workspace.ok(&workspace.job(&commit("b: 2\n"), "--abort-rollouts")).await;
    assert_contains(&workspace.ok(&workspace.job(THIRD, "")).await, "made 2 changes");
}

#[tokio::test]
async fn environments_follow_one_repository_at_their_own_pace() {
    let workspace = Workspace::start().await;
    let commit = |content| [(APP, content), ("public/G/app.yaml", content)];
    for (namespace, content) in
        [("public", "a: 1"), ("prod", "a: 1"), ("public", "a: 2"), ("public", "a: 3")]
    {
        workspace.ok(&workspace.job(&commit(content), &format!("-n {namespace}"))).await;
    }
    workspace.publish("public/G/app.yaml", "a: 4").await;
    workspace.ok(&workspace.job(&commit("a: 3"), "-n prod")).await;
    workspace.assert_content(APP, Some("a: 3")).await;
    assert_contains(&workspace.fails(&workspace.job(&commit("a: 3"), "-n public")).await, CONFLICT);
}

#[tokio::test]
async fn cluster_restored_from_older_backup_accepts_newer_commits() {
    let workspace = start().await;
    workspace.ok("backup --out ~/backup").await;
    let latest = [(APP, "a: 3\n"), (ADDED, "b: 1\n")];
    workspace.ok(&workspace.job(SECOND, "")).await;
    workspace.ok(&workspace.job(&latest, "")).await;

    let restored = workspace.restore("backup").await;
    restored.assert_content(APP, Some("a: 1\n")).await;
    assert_contains(&restored.ok(&restored.job(&latest, "")).await, "made 3 changes");

    // A restore of configurations into a running cluster is a change like any other.
    workspace.ok("config restore -n prod --prune --from ~/backup").await;
    assert_contains(&workspace.fails(&workspace.job(&latest, "")).await, CONFLICT);
}

#[tokio::test]
async fn exported_version_may_be_replaced_until_server_changes() {
    let workspace = Workspace::start().await;
    let unused = "prod/G/unused";
    for name in [APP, DB, unused] {
        workspace.publish(name, "a: 0\n").await;
    }
    workspace.ok("config export ~/tree -n prod").await;
    workspace.delete(&format!("tree/{unused}"));
    for (content, input) in [("a: 1\n", "tree/prod/G -n prod -g G"), ("a: 2\n", "tree")] {
        workspace.write(&format!("tree/{APP}"), content);
        workspace.ok(&format!("apply --prune -f ~/{input}")).await;
        workspace.assert_content(APP, Some(content)).await;
    }
    workspace.assert_content(unused, None).await;

    workspace.publish(DB, "a: 5\n").await;
    workspace.ok("config export ~/tree -n prod").await;
    workspace.write(&format!("tree/{DB}"), "a: 6\n");
    workspace.ok("apply -f ~/tree --dry-run").await;
    let empty = workspace.check_out(&[("README.md", "")]);
    assert_contains(&workspace.fails(&format!("apply -f ~/tree --base {empty}")).await, DB);
    // The content is the exported one again, but the revision is not.
    workspace.publish(DB, "a: 7\n").await;
    workspace.publish(DB, "a: 5\n").await;
    assert_contains(&workspace.fails("apply -f ~/tree").await, CONFLICT);
    let file = format!("apply -f ~/tree/{DB} -n prod -g G");
    assert_contains(&workspace.fails(&file).await, CONFLICT);
    workspace.ok("config export ~/tree -n prod --force").await;
    workspace.write(&format!("tree/{DB}"), "a: 8\n");
    workspace.ok(&file).await;
    workspace.assert_content(DB, Some("a: 8\n")).await;
}

#[tokio::test]
async fn single_file_of_tree_keeps_server_change() {
    let workspace = start().await;
    let apply = |files: &[(&str, &str)]| {
        format!("apply -f {}/{APP} -n prod -g G", workspace.check_out(files))
    };
    workspace.ok(&apply(SECOND)).await;
    // The file was recorded, so the tree can follow.
    workspace.ok(&workspace.job(FIRST, "")).await;

    workspace.publish(APP, "a: rotated\n").await;
    assert_contains(&workspace.fails(&apply(THIRD)).await, CONFLICT);
    workspace.ok(&format!("{} --force", apply(THIRD))).await;

    workspace.publish(APP, "a: rotated\n").await;
    workspace.write("app.yaml", "a: loose\n");
    workspace.ok("apply -f ~/app.yaml -n prod -g G").await;
    workspace.assert_content(APP, Some("a: loose\n")).await;
}

#[tokio::test]
async fn base_decides_alone_and_creates_records() {
    let workspace = Workspace::start().await;
    let base = workspace.check_out(FIRST);
    workspace.ok(&format!("config import {base}")).await;
    workspace.ok(&workspace.job(SECOND, &format!("--base {base}"))).await;
    for flags in ["", "--force"] {
        let job = workspace.job(THIRD, &format!("--base {base} {flags}"));
        assert_contains(&workspace.fails(&job).await, "nor --base");
    }
    let next = [(APP, "a: 3\n"), (DB, "pool: 2\n")];
    assert_contains(&workspace.ok(&workspace.job(&next, "")).await, "made 2 changes");
}

#[tokio::test]
async fn incidental_differences_are_no_conflict() {
    let workspace = start().await;
    let commit = |about, content| [("about.toml", about), (APP, content), (DB, "pool: 1\n")];
    let about = "['prod/G/app.yaml']\ntags = 'b, a'\napp = ' '\ntype = ''";
    workspace.ok(&workspace.job(&commit(about, "a: 2\n"), "")).await;
    workspace.ok(&workspace.job(&commit(about, "a: 3\n"), "")).await;
    workspace.ok(&format!("config revert {APP}")).await;
    workspace.ok(&format!("config revert --redeliver {}", workspace.revision().await)).await;
    assert_eq!(workspace.ok(&workspace.job(&commit("", "a: 2\n"), "")).await, "no changes\n");
    workspace.assert_content(APP, Some("a: 2\n\n")).await;
    workspace.ok(&workspace.job(&commit("", "a: 4\n"), "")).await;

    // Metadata that the files omit is kept, and protected from replacement.
    workspace.write("same", "a: 4\r\n");
    workspace.ok(&format!("config publish {APP} -f ~/same --description mine")).await;
    workspace.ok(&workspace.job(&commit("", "a: 5\n"), "")).await;
    let about = "['prod/G/app.yaml']\ndescription = 'theirs'";
    assert_contains(&workspace.fails(&workspace.job(&commit(about, "a: 5\n"), "")).await, CONFLICT);
}

#[tokio::test]
async fn added_freeze_is_no_conflict_but_ended_one_is() {
    let workspace = Workspace::start().await;
    let job = |group: &str, freezes: Value| {
        let policy = json!({"rules": [{"group": group, "freeze": true}], "freezes": freezes});
        let policy = policy.to_string();
        workspace.job(&[("prod/QUORATE/policy.json", policy.as_str())], "--emergency test")
    };
    workspace.ok(&job("A", json!([]))).await;
    workspace.ok("namespace freeze prod --for 1h --reason sale").await;
    assert_contains(&workspace.ok(&job("B", json!([]))).await, "keeps its freeze");

    let stored = workspace.read("prod/QUORATE/policy.json").await.unwrap();
    let freezes = serde_json::from_str::<Value>(&stored).unwrap()["freezes"].take();
    workspace.ok(&job("C", freezes.clone())).await;
    workspace.ok("namespace unfreeze prod").await;
    assert_contains(&workspace.fails(&job("C", freezes)).await, CONFLICT);
    workspace.ok(&job("D", json!([]))).await;
}

#[tokio::test]
async fn stored_content_decides_what_belongs_to_dubbo() {
    let workspace = Workspace::start().await;
    let mapping = "prod/mapping/com.acme.Orders";
    let lookalike = "prod/G/kafka:1:eu:consumer:orders.yaml";
    let first = [(mapping, "shop"), (lookalike, "threads: 1\n")];
    workspace.ok(&workspace.job(&first, "")).await;
    workspace.publish(mapping, "shop,cart").await;
    assert!(!workspace.ok(&workspace.job(&first, "")).await.contains(mapping));

    let edited = [(mapping, "other"), (lookalike, "threads: 8\n")];
    let base = format!("--base {} --dry-run", workspace.check_out(&first));
    for flags in [base.as_str(), "", "--force"] {
        let output = workspace.ok(&workspace.job(&edited, flags)).await;
        assert_contains(&output, &format!("! skipped {mapping}: Dubbo publishes it"));
    }
    workspace.assert_content(lookalike, Some("threads: 8\n")).await;
    workspace.ok(&workspace.job(FIRST, "")).await;
    workspace.assert_content(lookalike, None).await;
    workspace.assert_content(mapping, Some("shop,cart")).await;

    workspace.ok(&format!("config delete {mapping}")).await;
    workspace.ok(&workspace.job(&first, "")).await;
    workspace.assert_content(mapping, Some("shop")).await;
}

#[tokio::test]
async fn exit_code_tells_drift_from_errors() {
    let workspace = start().await;
    let drift = async |files| workspace.run(&workspace.job(files, "--dry-run --exit-code")).await;
    assert_eq!(drift(FIRST).await.code, Some(0));
    assert_eq!(drift(SECOND).await.code, Some(1));
    assert_eq!(drift(&[(APP, "")]).await.code, Some(2));
    workspace.publish(DB, "pool: 64\n").await;
    let output = drift(FIRST).await;
    assert_eq!(output.code, Some(1), "{output:#?}");
    assert_contains(&output.stdout, "-pool: 64\n+pool: 1\n");
    assert_contains(&output.stdout, &format!("! {DB}: changed by ada"));
    assert_eq!(workspace.run(&workspace.job(SECOND, "--exit-code")).await.code, Some(2));
    workspace.assert_content(APP, Some("a: 1\n")).await;
}

/// Runs a command through a proxy that passes each request's line and body to `decide`.
async fn run_through(
    line: &str,
    decide: impl Fn(&str, &str) -> ProxyAction + Send + Sync + 'static,
) -> (Option<i32>, String) {
    let proxy = RecordingProxy::start(decide).await;
    let words: Vec<_> = line.split_whitespace().collect();
    let output = quorate_with(&words, &[("QUORATE_SERVER", &proxy.url)], "").await;
    (output.code, output.stderr + &output.stdout)
}

#[tokio::test]
async fn failure_to_record_fails_only_run_without_changes() {
    let workspace = Workspace::start().await;
    workspace.publish(APP, "a: 1\n").await;
    for (files, expected) in [(&FIRST[..1], 1), (FIRST, 0)] {
        let node = workspace.client().clone();
        let decide = move |line: &str, _: &str| match line {
            "POST /quorate/v1/applied" => {
                ProxyAction::Respond { status: 507, headers: &[], body: json!({"message": "full"}) }
            }
            _ => ProxyAction::Forward(node.clone()),
        };
        let (code, output) = run_through(&workspace.job(files, ""), decide).await;
        assert_eq!(code, Some(expected), "{output}");
        assert_contains(&output, "cannot update the apply records");
    }
    workspace.assert_content(DB, Some("pool: 1\n")).await;
}

#[tokio::test]
async fn denied_records_permit_only_creations() {
    let workspace = start().await;
    workspace.publish(DB, "pool: 64\n").await;
    for (file, expected) in [((DB, "pool: 1\n"), 1), ((ADDED, "b: 1\n"), 0)] {
        let node = workspace.client().clone();
        let decide = move |line: &str, _: &str| {
            if line.contains("/quorate/v1/applied") {
                ProxyAction::Respond { status: 403, headers: &[], body: json!({}) }
            } else {
                ProxyAction::Forward(node.clone())
            }
        };
        let line = format!("apply -f {}", workspace.check_out(&[file]));
        let (code, output) = run_through(&line, decide).await;
        assert_eq!(code, Some(expected), "{output}");
        assert_contains(&output, "access to the apply records was denied");
    }
    workspace.assert_content(DB, Some("pool: 64\n")).await;
    workspace.assert_content(ADDED, Some("b: 1\n")).await;
}

#[tokio::test]
async fn metadata_change_after_comparison_is_not_overwritten() {
    let workspace = start().await;
    let names = json!({"configs": [{"namespace": "prod", "group": "G", "dataId": "app.yaml"}]});
    let node = workspace.client().clone();
    let before = node.post_json("/quorate/v1/configs/read", &names.to_string()).await.unwrap();
    let before: Value = serde_json::from_slice(&before.body).unwrap();
    workspace.write("same", "a: 1\n");
    workspace.ok(&format!("config publish {APP} -f ~/same --description mine")).await;

    // The command reads the version from just before that change.
    let decide = move |line: &str, _: &str| {
        if line.starts_with("POST /quorate/v1/configs/read") {
            ProxyAction::Respond { status: 200, headers: &[], body: before.clone() }
        } else {
            ProxyAction::Forward(node.clone())
        }
    };
    let (code, output) = run_through(&workspace.job(SECOND, ""), decide).await;
    assert_eq!(code, Some(1), "{output}");
    assert_contains(&output, "app.yaml");
    workspace.assert_content(APP, Some("a: 1\n")).await;
}
