//! Stored content cannot control a terminal, and a pipe gets its exact bytes.

use super::{MaskedCluster, nacos_path};
use crate::policy::one_path::shell::Shell;

/// Clears the screen, with both forms of the sequence, and reverses the text.
const CONTROLS: &str = "\u{1b}[2J\u{9b}2J\u{202e}";

#[tokio::test]
async fn content_is_escaped_only_on_terminal() {
    let masked = MaskedCluster::start().await;
    let content = |version: &str| format!("banner={version}{CONTROLS}\r\n");
    for (version, extra) in [("old", ""), ("new", ""), ("gray", "&tag=t")] {
        let path = format!("{}{extra}", nacos_path("a.properties"));
        assert_eq!(masked.publish("dev", &path, &content(version)).await.text(), "true");
    }
    let id = masked.old_version_id("a.properties").await;
    let home = tempfile::tempdir().unwrap();
    let variables = vec![
        ("QUORATE_SERVER", format!("http://{}", masked.auth.cluster.client(0).address())),
        ("QUORATE_TOKEN", masked.token("dev").to_owned()),
        ("QUORATE_NAMESPACE", "dev".to_owned()),
        ("NO_COLOR", String::new()),
    ];
    let shell = Shell { directory: home.path(), variables };
    for command in [
        "get g/a.properties",
        "get g/a.properties --json",
        "view g/a.properties",
        "view g/a.properties --json",
        "view g/a.properties --reveal",
        &format!("view g/a.properties --id {id} --reveal"),
        "search banner --reveal",
        "diff g/a.properties --reveal",
        "revert g/a.properties --dry-run --reveal",
        "gray promote g/a.properties --tag t --dry-run --reveal",
        "set g/a.properties banner=x --dry-run --reveal",
    ] {
        let run = shell.run_on_terminal(&format!("quorate config {command} >&2")).await;
        let screen = &run.output.stderr;
        let is_raw = screen.contains("\u{1b}[2J") || screen.contains(['\u{9b}', '\u{202e}', '\r']);
        assert!(!is_raw && screen.contains("202e"), "{command}: {screen:?}");
        let is_diff = screen.contains("+++ ");
        assert_eq!(screen.contains("\u{1b}[31m-banner"), is_diff, "{command}: {screen:?}");
    }
    for command in ["get g/a.properties", "view g/a.properties --reveal"] {
        let piped = shell.run(&format!("quorate config {command}")).await;
        assert_eq!(piped.output.stdout, content("new"), "{command}");
    }
    let piped = shell.run("quorate config diff g/a.properties --reveal").await.output.stdout;
    assert!(piped.ends_with(&format!("-{}+{}", content("old"), content("new"))), "{piped:?}");
}
