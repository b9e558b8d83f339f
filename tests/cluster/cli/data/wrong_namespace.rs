//! Commands without a plan fail for a mistyped namespace, but not for one that is only uncreated.

use super::Cli;
use crate::harness::{Cluster, Options};

const CARD: &str = r#"{"name": "bot", "version": "1", "url": "http://127.0.0.1:1",
    "protocolVersion": "0.3.0", "preferredTransport": "JSONRPC"}"#;

#[tokio::test]
async fn write_to_display_name_fails_unless_it_has_data() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    cluster.wait_for_feature_level().await;
    let cli = Cli::new(&cluster);
    cli.ok("namespace create prod --name Production").await;
    cli.publish("a -n PROD --force", "1").await;
    cli.save("server.json", r#"{"name": "notes", "protocol": "stdio", "version": "1.0.0"}"#);
    cli.save("card.json", CARD);
    for line in [
        "service create orders",
        "service register web 127.0.0.1:1 --ephemeral",
        "mcp publish ~/server.json",
        "agent-card publish ~/card.json",
    ] {
        let output = cli.run(&format!("{line} -n Production"), "").await;
        Cli::check(&output, 1, r#"use the ID "prod""#);
        assert!(!output.stderr.contains("warning"), "{output:?}");
        for namespace in ["prod", "PROD", "uncreated"] {
            cli.ok(&format!("{line} -n {namespace}")).await;
        }
    }
}

#[tokio::test]
async fn empty_result_fails_only_for_unknown_namespace() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    cluster.wait_for_feature_level().await;
    let cli = Cli::new(&cluster);
    cli.ok("namespace create empty").await;
    cli.ok("service create orders -n services").await;
    let revision = cli.publish("a -n configs", "1").await;
    let restore = format!("config restore --to {revision}");
    for line in [restore.as_str(), "config export ~/tree", "doctor"] {
        cli.fails(&format!("{line} -n emtpy"), "has not been created").await;
        for namespace in ["empty", "services", "configs"] {
            cli.ok(&format!("{line} -n {namespace}")).await;
        }
    }

    cli.ok("config delete a -n configs").await;
    assert!(cli.ok("config export ~/tree -n configs").await.contains("removed"));
    assert!(cli.ok(&format!("{restore} -n configs")).await.contains("made 1 change"));
}
