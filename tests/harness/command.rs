//! Runs the `quorate` CLI as a child process.

use std::process::Stdio;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::client::Client;
use super::node::{QUORATE, clear_quorate_env};

/// The output and exit status of a command.
#[derive(Debug)]
pub(crate) struct CommandOutput {
    pub(crate) success: bool,
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl CommandOutput {
    /// Asserts that the command succeeded, and returns its standard output.
    pub(crate) fn expect_success(self) -> String {
        assert!(self.success, "{self:#?}");
        self.stdout
    }

    /// Asserts that the command failed, and returns its standard error.
    pub(crate) fn expect_failure(self) -> String {
        assert!(!self.success, "{self:#?}");
        self.stderr
    }
}

/// Runs `quorate` with these arguments.
pub(crate) async fn quorate(args: &[&str]) -> CommandOutput {
    quorate_with(args, &[], "").await
}

/// Runs `quorate` with environment variables and standard input. Unless `env_vars` sets
/// `XDG_CONFIG_HOME`, profiles and saved logins are in an empty temporary directory.
pub(crate) async fn quorate_with(
    args: &[&str],
    env_vars: &[(&str, &str)],
    input: &str,
) -> CommandOutput {
    let mut command = tokio::process::Command::new(QUORATE);
    clear_quorate_env(command.as_std_mut());
    let home = tempfile::tempdir().expect("a temporary directory");
    command.env("XDG_CONFIG_HOME", home.path());
    command.args(args).envs(env_vars.iter().copied()).kill_on_drop(true);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the binary starts");
    let mut pipe = child.stdin.take().expect("piped");
    // Ignore write errors, because a command that reads no input may already have exited.
    drop(pipe.write_all(input.as_bytes()).await);
    drop(pipe);
    let output = child.wait_with_output().await.expect("the command exits");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    CommandOutput {
        success: output.status.success(),
        code: output.status.code(),
        stdout: text(&output.stdout),
        stderr: text(&output.stderr),
    }
}

/// Runs `quorate` with a shell command line on a pseudo-terminal. At the prompt, awaits `meanwhile`
/// and then types `reply`. Returns whether the command succeeded, and its output.
pub(crate) async fn on_terminal(
    line: &str,
    env_vars: &[(&str, &str)],
    meanwhile: impl Future,
    reply: &str,
) -> (bool, String) {
    let mut command = tokio::process::Command::new("script");
    clear_quorate_env(command.as_std_mut());
    let home = tempfile::tempdir().expect("a temporary directory");
    command.env("XDG_CONFIG_HOME", home.path()).envs(env_vars.iter().copied());
    command.args(["-qec", &format!("'{QUORATE}' {line}"), "/dev/null"]);
    command.env("SHELL", "/bin/sh").stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().expect("script from util-linux is installed");
    let mut stdin = child.stdin.take().expect("piped");
    let mut stdout = child.stdout.take().expect("piped");
    let mut output = Vec::new();
    while stdout.read_buf(&mut output).await.expect("output") > 0 {
        if output.ends_with(b"[y/N] ") {
            meanwhile.await;
            stdin.write_all(reply.as_bytes()).await.expect("a command that reads");
            stdout.read_to_end(&mut output).await.expect("output");
            break;
        }
    }
    let status = child.wait().await.expect("the command exits");
    (status.success(), String::from_utf8(output).expect("text"))
}

/// Runs `quorate cluster` against one node.
pub(crate) async fn cluster_command(client: &Client, args: &[&str]) -> CommandOutput {
    let server = format!("http://{}", client.address());
    quorate(&[&["cluster", "--server", &server], args].concat()).await
}

/// Returns the output of `quorate cluster status --json`.
pub(crate) async fn cluster_status(client: &Client) -> serde_json::Value {
    let printed = cluster_command(client, &["--json", "status"]).await;
    serde_json::from_str(&printed.expect_success()).expect("JSON")
}
