//! Tests of `quorate config gray`, which manages gray releases.

use serde_json::json;

use super::Cli;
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
    assert_eq!(cli.ok("config gray get a --tag blue --context-path /other").await, "blue");
    cli.ok("config gray promote a --tag blue").await;
    assert_eq!(cli.ok("config get a").await, "blue");
    assert_eq!(cli.json("config gray list a").await, json!([]));
}
