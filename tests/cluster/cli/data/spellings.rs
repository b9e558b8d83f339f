//! The spellings of commands and times have the same effect.

use serde_json::Value;

use super::Cli;
use crate::harness::{Cluster, Key, quorate_with};

#[tokio::test]
async fn revert_and_undo_have_the_same_effect() {
    let cluster = Cluster::start(1).await;
    let (cli, client) = (Cli::new(&cluster), cluster.client(0));
    for verb in ["revert", "undo"] {
        let key = Key::new(verb);
        client.publish(&key, "1").await.acknowledged();
        let second = client.publish(&key, "2").await.acknowledged();
        for (arguments, code, content) in [
            (format!("--revision {second}"), 0, "1"),
            (format!("--revision {second}"), 1, "1"),
            (format!("G/{verb} --revision {second}"), 2, "1"),
            (format!("G/{verb} --to-revision {second}"), 0, "2"),
            (format!("G/{verb}"), 0, "1"),
        ] {
            let line = format!("config {verb} {arguments}");
            let printed = cli.run(&line, "").await;
            assert_eq!(printed.code, Some(code), "{line}: {printed:#?}");
            assert_eq!(client.read(&key).await.as_deref(), Some(content), "{line}");
        }
    }
}

#[tokio::test]
async fn freeze_stores_times_as_rfc3339() {
    let cluster = Cluster::start(1).await;
    cluster.wait_for_feature_level().await;
    let cli = Cli::new(&cluster);
    let (from, until) = ("2099-03-01T00:00:00+00:00", "2099-03-02 14:30 +08:00");
    let words = ["namespace", "freeze", "public", "--from", from, "--until", until];
    quorate_with(&words, &cli.variables(), "").await.expect_success();
    let policy: Value =
        serde_json::from_str(&cli.ok("config get QUORATE/policy.json").await).unwrap();
    assert_eq!(policy["freezes"][0]["from"], from);
    assert_eq!(policy["freezes"][0]["until"], "2099-03-02T14:30:00+08:00");

    let body = r#"{"namespace": "public", "until": "2099-03-02 14:30 +08:00"}"#;
    let response = cluster.client(0).post_json("/quorate/v1/freezes", body).await.unwrap();
    assert!(response.text().contains("until: expected an RFC 3339 time"), "{response:?}");
}
