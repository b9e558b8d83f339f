//! A suggested command can be pasted into a shell, whatever its arguments contain.

use std::fs;
use std::path::Path;

use crate::auth::fixture::admin_command;
use crate::harness::{Cluster, Options, QUORATE, clear_quorate_env, quorate};

const NAME: &str = "r$(false);it's";

/// Returns the only `quorate` command in a message.
fn suggested_command(message: &str) -> &str {
    let mut commands = message.split('`').filter(|it| it.starts_with("quorate "));
    let command = commands.next().unwrap_or_else(|| panic!("no command in: {message}"));
    assert_eq!(commands.next(), None, "{message}");
    command
}

async fn shell(script: &str, dir: &Path) -> String {
    let mut shell = tokio::process::Command::new("sh");
    clear_quorate_env(shell.as_std_mut()).env("PROGRAM", QUORATE).current_dir(dir);
    let output = shell.args(["-c", script]).output().await.unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Pastes the command that a message suggests into a shell, and asserts that it succeeds.
pub(crate) async fn run_suggested_command(message: &str, dir: &Path) {
    shell(&suggested_command(message).replacen("quorate", "\"$PROGRAM\"", 1), dir).await;
}

/// Asserts that a shell passes `argument` unchanged to the suggested command.
async fn assert_has_argument(message: &str, argument: &str, dir: &Path) {
    let words = shell(&format!("printf '%s\\n' {}", suggested_command(message)), dir).await;
    assert!(words.lines().any(|word| word == argument), "{message}");
}

#[tokio::test]
async fn suggested_commands_quote_names_and_paths() {
    let mut cluster = Cluster::start_standalone(&Options::default()).await;
    // The data directory is moved here, so both must be on one file system.
    let home = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let dir = home.path();
    let path = |extension| format!("{}/my {NAME}.{extension}", dir.display());
    let server = format!("http://{}", cluster.client(0).address());

    admin_command(&cluster, &["user", "add", "dana", "--generate"]).await.expect_success();
    let bound = admin_command(&cluster, &["role", "bind", NAME, "dana"]).await;
    assert_has_argument(&bound.stderr, NAME, dir).await;

    let import = ["config", "import"];
    for ([first, second], extension) in
        [(["apply", "--folder"], "zip"), (import, "sql"), (import, "bin")]
    {
        let file = path(extension);
        fs::write(&file, "some text").unwrap();
        let output = quorate(&[first, second, &file, "--server", &server]).await;
        assert_has_argument(&output.expect_failure(), &file, dir).await;
    }

    cluster.node(0).stop().await;
    let data = path("data");
    fs::rename(cluster.nodes()[0].data_dir(), &data).unwrap();
    let output = quorate(&["backup", "restore", &path("bin"), "--data-dir", &data]).await;
    assert_has_argument(&output.expect_failure(), &data, dir).await;
}
