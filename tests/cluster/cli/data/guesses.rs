//! Commands that users guess either work or name the right command.

use super::Cli;
use crate::auth::fixture::{AuthCluster, admin_command};
use crate::harness::{Cluster, Options, quorate};

#[tokio::test]
async fn tips_name_only_related_and_harmless_commands() {
    for (line, tip) in [
        ("rollout start app.yml", Some("quorate config publish NAME FILE --rollout")),
        ("instance delete orders", Some("quorate service instances")),
        ("agent-card promote a 1", Some("--overwrite --latest")),
        ("promote db.yml", Some("quorate config promote NAME")),
        ("copy db.yml", Some("quorate config copy NAME")),
        ("config compare db.yml", Some("quorate config diff NAME")),
        ("confgi list", Some("'config'")),
        ("config pubish", Some("'publish'")),
        ("config list --limt 1", Some("'--limit'")),
        ("mcp rename", None),
        ("service restart", None),
        ("rollout retry", None),
        ("config delte", None),
        ("auth enforce --format", None),
    ] {
        let printed = quorate(&line.split(' ').collect::<Vec<_>>()).await;
        Cli::check(&printed, 2, tip.unwrap_or_default());
        assert_eq!(printed.stderr.contains("tip:"), tip.is_some(), "{line}: {printed:#?}");
    }
}

#[tokio::test]
async fn guessed_commands_work() {
    let auth_cluster = AuthCluster::start(1).await;
    let cli = Cli::logged_in(&auth_cluster, "nacos");
    let address = auth_cluster.cluster.client(0).address();
    cli.ok(&format!("service register orders {address}")).await;
    for line in ["instance list", "instances ls orders", "instance list --service orders"] {
        assert_eq!(cli.json(line).await[0]["port"], address.port(), "{line}");
    }

    cli.publish("app", "1").await;
    cli.run("config publish app --rollout", "2").await.expect_success();
    let id = cli.json("rollout status").await[0]["id"].clone();
    assert_eq!(cli.json(&format!("rollout status {id}")).await["id"], id);

    let create = "webhook create bot --url http://127.0.0.1:1/events -n unused";
    cli.fails(&format!("{create} --types nonsense"), "nonsense").await;
    assert_eq!(cli.json(create).await["endpoint"], "bot");
    assert_eq!(cli.json("endpoint list").await[0]["namespaces"], "unused");
    cli.fails(create, "pass `--endpoint bot`").await;

    cli.fails("token create pipeline", "`quorate user add pipeline --generate`").await;
    cli.ok("user add pipeline --generate").await;
    cli.ok("token create pipeline --expires 1h30m").await;

    cli.save("notes.json", r#"{"name": "notes", "protocol": "stdio"}"#);
    cli.ok("mcp publish ~/notes.json --version 1.0.0").await;
    cli.ok("mcp publish ~/notes.json --version 2.0.0").await;
    cli.ok("mcp promote notes 2.0.0").await;
    assert_eq!(cli.json("mcp get notes").await["versionDetail"]["version"], "2.0.0");

    cli.ok("namespace create live").await;
    Cli::check(&cli.run("config publish live/a", "1").await, 1, "live/DEFAULT_GROUP/a");
    for name in ["public/live/a", "live/b", "other/a", "live/DEFAULT_GROUP/a"] {
        assert_eq!(cli.run(&format!("config publish {name}"), "1").await.stderr, "", "{name}");
    }
}

#[tokio::test]
async fn wrong_namespace_id_is_never_a_silent_success() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let cli = Cli::new(&cluster);
    cli.fails("namespace rename public Other", "cannot be renamed").await;
    for args in [&["namespace", "freeze", "", "--for", "1h"][..], &["namespace", "unfreeze", " "]] {
        let error = admin_command(&cluster, args).await.expect_failure();
        assert!(error.contains("is blank"), "{error}");
    }
    cli.ok("namespace create pay --name Payments").await;
    for (id, is_wrong) in [("Payments", true), ("pay", false)] {
        let stderr = cli.run(&format!("client list -n {id}"), "").await.stderr;
        assert_eq!(stderr.contains("is a display name"), is_wrong, "{stderr}");
    }
}

#[tokio::test]
async fn truncated_instance_list_says_so_with_json() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let cli = Cli::new(&cluster);
    for port in [1, 2] {
        cli.ok(&format!("service register orders 127.0.0.1:{port} --ephemeral")).await;
    }
    for (limit, is_truncated) in [(1, true), (2, false)] {
        let output = cli.run(&format!("service instances --json --limit {limit}"), "").await;
        assert!(output.success, "{output:?}");
        assert_eq!(output.stderr.contains("truncated"), is_truncated, "{output:?}");
    }
}
