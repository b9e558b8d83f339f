//! Tests of the `--note` flag, which attaches a note to a change, and of the notes in `quorate
//! config history`.

use super::Cli;
use crate::harness::{Cluster, quorate_with};

/// Returns the notes of the history, oldest first.
async fn notes(cli: &Cli) -> Vec<String> {
    let history = cli.json("config history").await;
    let entries = history.as_array().unwrap().iter().rev();
    entries.map(|entry| entry["note"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn note_is_recorded_by_every_command_that_changes_configs() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    cli.save("a", "1");
    cli.save("b.properties", "b=2");
    cli.ok("config create a ~/a --note create").await;
    cli.publish("a --note publish", "2").await;
    cli.ok("config revert a --note rollback").await;
    cli.save("a", "3");
    cli.ok("apply -f ~/a --note apply").await;
    cli.ok("config import ~/b.properties --note import").await;
    let mut variables = cli.variables();
    variables.push(("VISUAL", "echo 4 >"));
    let edit = ["config", "edit", "a", "--yes", "--note", "edit"];
    quorate_with(&edit, &variables, "").await.expect_success();
    cli.ok("config delete b --note delete").await;
    cli.publish("a", "5").await;
    assert_eq!(
        notes(&cli).await,
        ["create", "publish", "rollback", "apply", "import", "edit", "delete", ""]
    );
}

#[tokio::test]
async fn note_is_recorded_for_gray_releases() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    cli.run("config gray start a --ips 127.0.0.2 --note a&b=测", "1").await.expect_success();
    cli.ok("config gray stop a --note stop").await;
    cli.run("config gray start a --tag blue --note tag", "2").await.expect_success();
    // The gray release is listed although the config has no formal version.
    assert_eq!(cli.json("config gray list").await[0]["tag"], "blue");
    cli.ok("config gray promote a --tag blue --note promote").await;
    assert_eq!(notes(&cli).await, ["a&b=测", "stop", "tag", "promote", "promote"]);
}

#[tokio::test]
async fn history_shows_revision_address_and_note() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    let revision = cli.publish("a --note ticket-42", "1").await.to_string();
    let too_long = format!("config delete a --note {}", "x".repeat(257));
    cli.fails(&too_long, "256").await;
    let table = cli.ok("config history a").await;
    let rows: Vec<Vec<_>> = table.lines().map(|line| line.split_whitespace().collect()).collect();
    let [header, entry] = &rows[..] else { panic!("{table}") };
    assert_eq!(*header, ["ID", "REVISION", "TIME", "BY", "ADDRESS", "CHANGE", "NAME", "NOTE"]);
    assert_eq!(entry[1], revision);
    assert_eq!(entry[4..], ["127.0.0.1", "create", "public/DEFAULT_GROUP/a", "ticket-42"]);
}
