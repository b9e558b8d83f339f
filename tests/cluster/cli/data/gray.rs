//! Tests of `quorate config gray`, which manages gray releases.

use quorate_core::model::history::MAX_VERSIONS;
use serde_json::json;

use super::Cli;
use crate::auth::fixture::AuthCluster;
use crate::harness::{Cluster, Key};

#[tokio::test]
async fn beta_release_is_started_promoted_and_stopped() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    let (client, key) = (cluster.client(0), Key::new("a.yaml"));
    let selected = client.with_source_ip([127, 0, 0, 2].into());
    cli.publish("G/a.yaml --description kept", "a: 1").await;
    let start = "config gray start a.yaml -g G --ips 127.0.0.3,127.0.0.2";
    cli.run(start, "a: 2 & 3").await.expect_success();
    assert_eq!(selected.read(&key).await.unwrap(), "a: 2 & 3");
    assert_eq!(client.read(&key).await.unwrap(), "a: 1");
    let listed = cli.json("config gray list").await;
    assert_eq!(listed[0]["ips"], json!(["127.0.0.3", "127.0.0.2"]));
    assert_eq!(cli.ok("config gray get G/a.yaml").await, "a: 2 & 3");

    assert!(cli.ok("config gray promote G/a.yaml --dry-run").await.contains("+a: 2 & 3"));
    assert_eq!(client.read(&key).await.unwrap(), "a: 1");
    cli.ok("config gray promote G/a.yaml").await;
    assert_eq!(client.read(&key).await.unwrap(), "a: 2 & 3");
    assert_eq!(cli.json("config get G/a.yaml").await["desc"], "kept");
    assert_eq!(cli.json("config gray ls G/a.yaml").await, json!([]));

    cli.run(start, "a: 4").await.expect_success();
    cli.ok("config gray stop G/a.yaml").await;
    assert_eq!(selected.read(&key).await.unwrap(), "a: 2 & 3");
    cli.fails("config gray stop G/a.yaml", r#"beta release of "a.yaml" not found"#).await;
}

#[tokio::test]
async fn tag_release_is_never_confused_with_other_versions() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    cli.publish("a", "regular").await;
    for line in ["stop a --tag=", "start a --tag=", "start a --ips=", "start a"] {
        assert_eq!(cli.run(&format!("config gray {line}"), "x").await.code, Some(2), "{line}");
    }
    for (tag, content) in [("blue", "old"), ("blue", "blue"), ("green", "green")] {
        cli.run(&format!("config gray start a --tag {tag}"), content).await.expect_success();
    }
    // This beta release targets 127.0.0.1, so it also applies to the CLI's own reads.
    cli.run("config gray start a --ips 127.0.0.1", "beta").await.expect_success();
    let listed = cli.json("config gray list").await;
    let names = [0, 1, 2].map(|at| listed[at]["release"].as_str().unwrap());
    assert_eq!(names, ["beta", "tag_blue", "tag_green"]);
    assert_eq!(cli.ok("config gray get a --tag blue").await, "blue");
    cli.fails("config gray stop a --tag red", "not found").await;
    cli.ok("config gray stop a --tag green").await;
    cli.ok("config gray stop a").await;
    assert_eq!(cli.ok("config get a").await, "regular");

    cli.fails("config gray get a --tag green", "not found").await;
    assert_eq!(cli.ok("config gray get a --tag blue").await, "blue");
    cli.ok("config gray promote a --tag blue").await;
    assert_eq!(cli.ok("config get a").await, "blue");
    assert_eq!(cli.json("config gray list a").await, json!([]));
}

#[tokio::test]
async fn promote_refuses_to_revert_later_publish() {
    let auth = AuthCluster::start(1).await;
    let admin = Cli::logged_in(&auth, "nacos");
    admin.publish("dev/QUORATE/secrets.json", "{}").await;
    let cli = Cli::logged_in(&auth, "dev");
    let gray = "pool: 2\npassword: first\n";
    let rotated = "pool: 1\npassword: second\n";
    for (name, clients, selector) in [
        ("dev/G/beta.yaml", "--ips 127.0.0.2", ""),
        ("dev/G/tag.yaml", "--tag t", " --tag t"),
        ("dev/G/labels.yaml", "--labels a=b", " --labels a=b"),
    ] {
        let start = format!("config gray start {name} {clients}");
        let promote = format!("config gray promote {name}{selector}");
        cli.publish(name, "pool: 1\npassword: first\n").await;
        cli.run(&start, "pool: 3\npassword: first\n").await.expect_success();
        let revision = cli.publish(name, rotated).await;
        // Replacing the release does not move its start.
        cli.run(&start, gray).await.expect_success();

        let refused = cli.run(&promote, "").await;
        Cli::check(&refused, 1, &format!("changed at revision {revision}"));
        let diff = &refused.stdout;
        assert!(diff.contains("(changed)") && !diff.contains("second"), "{diff}");
        let dry_run = cli.run(&format!("{promote} --dry-run --json"), "").await;
        assert!(dry_run.code == Some(1) && dry_run.stdout.contains("refusal"), "{dry_run:#?}");
        assert_eq!(cli.ok(&format!("config get {name}")).await, rotated);

        cli.ok(&format!("{promote} --force")).await;
        assert_eq!(cli.ok(&format!("config get {name}")).await, gray);
    }

    cli.run("config gray start dev/G/new --tag t", "gray").await.expect_success();
    cli.publish("dev/G/new", "created later").await;
    cli.fails("config gray promote dev/G/new --tag t", "--force").await;
}

#[tokio::test]
async fn promote_proceeds_if_no_content_is_lost() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    for (name, publishes) in [
        ("metadata", &[(" --description new", "base")][..]),
        ("undone", &[("", "other"), ("", "base")]),
        ("same", &[("", "gray")]),
    ] {
        // A stopped gray release with the same name does not count.
        let start = format!("config gray start {name} --tag t");
        cli.run(&start, "earlier").await.expect_success();
        cli.publish(name, "base").await;
        cli.ok(&format!("config gray stop {name} --tag t")).await;
        cli.run(&start, "gray").await.expect_success();
        for (flags, content) in publishes {
            cli.publish(&format!("{name}{flags}"), content).await;
        }
        let promoted = cli.run(&format!("config gray promote {name} --tag t"), "").await;
        assert!(promoted.success && promoted.stderr.is_empty(), "{promoted:#?}");
        assert_eq!(cli.ok(&format!("config get {name}")).await, "gray");
    }
}

#[tokio::test]
async fn promote_ignores_release_that_deletion_withdrew() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    let start = "config gray start a --ips 127.0.0.9";
    cli.publish("a", "first").await;
    cli.run(start, "withdrawn").await.expect_success();
    cli.ok("config delete a").await;
    cli.publish("a", "second").await;
    cli.run(start, "gray").await.expect_success();
    cli.ok("config gray promote a --dry-run").await;

    cli.publish("a", "third").await;
    cli.fails("config gray promote a", "--force").await;
}

#[tokio::test]
async fn promote_refuses_after_undone_deletion_and_later_publish() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    let start = "config gray start a --tag t";
    cli.publish("a", "first").await;
    cli.run(start, "gray").await.expect_success();
    cli.ok("config delete a").await;
    cli.ok("config revert a --yes").await;
    cli.ok("config gray promote a --tag t --dry-run").await;

    cli.publish("a", "second").await;
    cli.run(start, "edited").await.expect_success();
    cli.fails("config gray promote a --tag t", "would replace that change").await;
}

#[tokio::test]
async fn promote_needs_no_history_if_regular_version_is_unchanged() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    cli.publish("G/a", "regular").await;
    cli.run("config gray start G/a --tag t", "gray").await.expect_success();
    for version in 0..MAX_VERSIONS {
        let path = format!("/nacos/v1/cs/configs?group=G&dataId=a&tag=other&content={version}");
        assert_eq!(cluster.client(0).call_with("POST", &path, &[]).await.unwrap().text(), "true");
    }
    let promoted = cli.run("config gray promote G/a --tag t", "").await;
    assert!(promoted.success && !promoted.stderr.contains("history"), "{promoted:#?}");
    assert_eq!(cli.ok("config get G/a").await, "gray");
}
