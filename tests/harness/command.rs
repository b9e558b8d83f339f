//! Runs the `quorate` CLI as a child process.

use std::process::Stdio;

use tokio::io::AsyncWriteExt;

use super::client::Client;
use super::node::{QUORATE, without_settings};

/// The output and exit status of a command.
#[derive(Debug)]
pub(crate) struct Printed {
    pub(crate) success: bool,
    pub(crate) code: Option<i32>,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl Printed {
    /// Asserts that the command succeeded, and returns its standard output.
    pub(crate) fn done(self) -> String {
        assert!(self.success, "{self:#?}");
        self.out
    }

    /// Asserts that the command failed, and returns its standard error.
    pub(crate) fn refused(self) -> String {
        assert!(!self.success, "{self:#?}");
        self.err
    }
}

/// Runs `quorate` with these arguments.
pub(crate) async fn quorate(words: &[&str]) -> Printed {
    quorate_with(words, &[], "").await
}

/// Runs `quorate` with environment variables and standard input. Unless `variables` sets
/// `XDG_CONFIG_HOME`, profiles and saved logins are in an empty temporary directory.
pub(crate) async fn quorate_with(
    words: &[&str],
    variables: &[(&str, &str)],
    input: &str,
) -> Printed {
    let mut command = tokio::process::Command::new(QUORATE);
    without_settings(command.as_std_mut());
    let home = tempfile::tempdir().expect("a temporary directory");
    command.env("XDG_CONFIG_HOME", home.path());
    command.args(words).envs(variables.iter().copied()).kill_on_drop(true);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the binary starts");
    let mut pipe = child.stdin.take().expect("piped");
    // A command that reads no input may already have exited.
    drop(pipe.write_all(input.as_bytes()).await);
    drop(pipe);
    let output = child.wait_with_output().await.expect("the command exits");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    Printed {
        success: output.status.success(),
        code: output.status.code(),
        out: text(&output.stdout),
        err: text(&output.stderr),
    }
}

/// Runs `quorate cluster` against one node.
pub(crate) async fn cluster(client: &Client, words: &[&str]) -> Printed {
    let server = format!("http://{}", client.address());
    quorate(&[&["cluster", "--server", &server], words].concat()).await
}

/// Returns the output of `quorate cluster status --json`.
pub(crate) async fn cluster_status(client: &Client) -> serde_json::Value {
    let printed = cluster(client, &["--json", "status"]).await;
    serde_json::from_str(&printed.done()).expect("JSON")
}
