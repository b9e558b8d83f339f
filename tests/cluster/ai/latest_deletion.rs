//! The CLI does not promote an unreviewed version by deleting the latest one.

use super::fixture::start_standalone;
use super::samples::{card, server};
use crate::harness::quorate_with;

#[tokio::test]
async fn delete_of_latest_version_needs_a_chosen_successor() {
    let cluster = start_standalone().await;
    let address = cluster.client(0).address().to_string();
    for command in ["mcp", "agent-card"] {
        let run = async |words: &[&str], input: &str| {
            let args = [&[command, "--server", address.as_str()][..], words].concat();
            quorate_with(&args, &[], input).await
        };
        let publish = async |version: &str, flags: &[&str]| {
            let file = match command {
                "mcp" => server("notes", version, "stdio"),
                _ => card("notes", version),
            };
            run(&[&["publish"][..], flags].concat(), &file.to_string()).await.expect_success();
        };
        let delete =
            async |version: &str| run(&["delete", "notes", "--version", version], "").await;

        publish("1", &[]).await;
        publish("2", &[]).await;
        let error = delete("1").await.expect_failure();
        assert!(error.contains("would give clients version 2"), "{command}: {error}");
        publish("3", &["--latest"]).await;
        let error = delete("3").await.expect_failure();
        assert!(error.contains("would give clients version 2"), "{command}: {error}");

        delete("1").await.expect_success();
        let error = delete("3").await.expect_failure();
        assert!(error.contains("would give clients version 2"), "{command}: {error}");

        // Another version, and then the only one.
        for version in ["2", "3"] {
            delete(version).await.expect_success();
        }
    }
}
