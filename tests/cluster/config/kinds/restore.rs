//! What a point-in-time restore reports, its dry run, and its choice of backups.

use super::fixture::{DataKind, KindsNode, SECOND};
use crate::auth::fixture::{AuthCluster, admin_ok};
use crate::harness::{Cluster, Options, quorate, quorate_with, wait_until_eq};
use crate::storage::scheduled_backup::wait_for_backup;

#[tokio::test]
async fn restore_reports_namespace_stopped_gray_and_moved_endpoint() {
    let node = KindsNode::start().await;
    for kind in [DataKind::OldMcp, DataKind::Ordinary, DataKind::Gray] {
        node.create(kind).await;
    }
    let (target, backup) = (node.revision().await, node.path("backup"));
    node.ok(&format!("backup --out {backup}")).await;
    node.ok("config delete plain/G/app.json").await;
    node.ok("namespace delete plain").await;
    node.ok("config gray stop tagged/G/app.json --tag blue").await;
    node.move_old_endpoint(SECOND).await;
    for source in [format!("--from {backup} --dry-run"), format!("--to {target}")] {
        let output = node.ok(&format!("config restore --all {source}")).await;
        for expected in ["namespace create plain", "\"tag_blue\" was active", "notes::1, which"] {
            assert!(output.contains(expected), "{expected}: {output}");
        }
    }
}

#[tokio::test]
async fn restore_reports_gray_release_that_a_deletion_ends() {
    let node = KindsNode::start().await;
    node.publish("public/G/first", "1").await;
    let before = node.revision().await;
    node.create(DataKind::Gray).await;
    let during = node.revision().await;
    for (target, expected) in [(before, "\"tag_blue\" ends"), (during, "is not started again")] {
        let output = node.ok(&format!("config restore -n tagged --to {target} --prune")).await;
        assert!(output.contains(expected), "{output}");
        assert_eq!(node.observe(DataKind::Gray, "tagged").await, None);
    }
}

#[tokio::test]
async fn reader_gets_preview_without_names_of_unreadable_configs() {
    let auth = AuthCluster::start(1).await;
    let home = tempfile::tempdir().unwrap();
    let backup = home.path().join("backup").display().to_string();
    admin_ok(&auth.cluster, &["backup", "--out", &backup]).await;
    let (_, history) = auth.request_as("nacos", "GET", "/quorate/v1/history").await;
    let history: serde_json::Value = serde_json::from_str(&history).unwrap();
    let target = history["records"][0]["revision"].to_string();
    for name in [
        "orders&dataId=app.yml",
        "orders&dataId=app.yml&tag=visible",
        "orders&dataId=other&tag=hidden",
        "QUORATE&dataId=hidden",
    ] {
        let path = format!("/nacos/v1/cs/configs?tenant=prod&content=y&group={name}");
        assert_eq!(auth.request_as("nacos", "POST", &path).await.0, 200);
    }
    let server = format!("http://{}", auth.cluster.client(0).address());
    let variables = [("QUORATE_SERVER", server.as_str()), ("QUORATE_TOKEN", auth.token("one"))];
    for (flag, value) in [("--to", &target), ("--from", &backup)] {
        let args = ["config", "restore", "-n", "prod", "--dry-run", flag, value];
        let output = quorate_with(&args, &variables, "").await;
        let warnings = &output.stderr;
        assert!(output.success && warnings.contains("lack the permission"), "{output:#?}");
        assert!(warnings.contains("tag_visible") && !warnings.contains("hidden"), "{warnings}");
    }
}

#[tokio::test]
async fn dry_run_fails_like_the_restore() {
    let node = KindsNode::start().await;
    node.publish(DataKind::Rollout.name(), "{").await;
    let restore = format!("config restore -n staged --to {}", node.revision().await);
    node.create(DataKind::Rollout).await;
    let both_fail = async |flags: &str, reason: &str| {
        for mode in ["--dry-run", "--yes"] {
            let error = node.run(&format!("{restore} {flags} {mode}")).await.expect_failure();
            assert!(error.lines().last().unwrap().contains(reason), "{flags} {mode}: {error}");
        }
    };
    both_fail("", "rollout").await;
    both_fail("--request-approval", "rollout").await;
    let error = node.run("config revert staged/G/app.json --dry-run").await.expect_failure();
    assert!(error.contains("rollout"), "{error}");
    node.ok(&format!("{restore} --abort-rollouts --request-approval --dry-run")).await;
    node.publish("staged/QUORATE/validation.json", r#"{"wellFormed": ["json"]}"#).await;
    both_fail("--abort-rollouts", "line 1").await;
    node.publish("staged/QUORATE/validation.json", "{}").await;
    node.ok("namespace freeze staged --for 1h --reason sale").await;
    both_fail("--abort-rollouts", "sale").await;

    let forced = format!("{restore} --abort-rollouts --emergency outage");
    node.ok(&format!("{forced} --dry-run")).await;
    assert!(node.active_rollout("staged").await.is_some());
    assert!(node.ok(&forced).await.contains("made 1 change"));
}

/// Takes a scheduled backup and returns its URL.
async fn back_up(node: &KindsNode) -> String {
    let server = format!("http://{}", node.client().address());
    quorate(&["backup", "--server", &server, "now"]).await.expect_success();
    wait_for_backup(node.client(), node.revision().await).await["url"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn trimmed_version_comes_from_earlier_backup_of_own_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let destination = format!("file://{}", directory.path().display());
    let options = Options::default().long_write_deadline().with("--backup-url", &destination);
    let node = KindsNode::new(Cluster::start_standalone(&options).await).await;
    let other = node.second(&options, None).await;
    other.publish("public/G/foreign", "1").await;
    let foreign = back_up(&other).await;
    node.publish("public/G/busy", "good").await;
    let earlier = back_up(&node).await;
    node.publish("public/G/quiet", "after the backup").await;
    let now = || i64::try_from(std::time::UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap();
    let (revision, time) = (node.revision().await.to_string(), now());
    wait_until_eq(true, || async { now() > time }).await;
    let time = chrono::DateTime::from_timestamp_millis(time).unwrap().to_rfc3339();
    for number in 0..110 {
        node.publish("public/G/busy", &number.to_string()).await;
    }
    node.publish("public/G/quiet", "bad").await;

    let restore = async |flags: String| node.ok(&format!("config restore -n public {flags}")).await;
    let check = async |from: &str| {
        for target in [&time, &revision] {
            let output = restore(format!("--to {target} --from {from} --dry-run")).await;
            for expected in
                ["+good", "+after the backup", &format!("earlier backup {earlier}, as of")]
            {
                assert!(output.contains(expected), "{expected}: {output}");
            }
            assert!(!output.contains("another cluster"), "{output}");
        }
    };
    check(&earlier).await;
    check(&destination).await;
    back_up(&node).await;
    check(&destination).await;
    let flags = format!("--to {time} --from {destination}");
    assert!(restore(format!("{flags} --skip-unknown --dry-run")).await.contains("+good"));
    assert!(restore(flags).await.contains("made 2 changes"));
    assert_eq!(node.ok("config get G/busy").await, "good");

    let from_foreign = format!("config restore -n public --from {foreign} --prune");
    let error = node.run(&from_foreign).await.expect_failure();
    assert!(error.contains("another cluster"), "{error}");
    node.run(&format!("{from_foreign} --cluster-id 0000000000000001")).await.expect_failure();
    assert_eq!(node.ok("config get G/busy").await, "good");
    let origin = error.split_whitespace().last().unwrap();
    node.ok(&format!("{from_foreign} --cluster-id {origin}")).await;
    assert_eq!(node.ok("config get G/foreign").await, "1");
}
