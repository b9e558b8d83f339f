//! Installs and runs the AI registry clients: the scripts in `tests/interop/ai` and the programs in
//! `tests/interop/java-ai`.
//!
//! A program prints one line per case. To request an action, such as a node restart, it prints the
//! action's name and waits for a line on its standard input.

use std::process::Stdio;

use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use crate::RUN_TIMEOUT;
use crate::clients::{compile, install_once, java, run, sources};
use crate::harness::Cluster;

/// Installed without its vector database, which is large. It declares Python 3.12, but the client
/// under test also runs on 3.11.
const ROUTER: &str = "nacos-mcp-router==0.2.2";

/// Returns the command for a Python script.
pub(super) async fn python_script(name: &str) -> Command {
    let installed = install_once("python-ai", async |directory| {
        let python = directory.join("bin/python");
        run(Command::new("python3").args(["-m", "venv"]).arg(&directory)).await?;
        let pip = || {
            let mut pip = Command::new(&python);
            pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check"]);
            pip
        };
        run(pip().arg("--requirement").arg(sources().join("ai/requirements.txt"))).await?;
        run(pip().args(["--no-deps", "--ignore-requires-python", ROUTER])).await?;
        Ok(python)
    });
    let python = installed.await;
    let mut command = Command::new(python);
    command.arg(sources().join("ai").join(name));
    command.env("PYTHONPATH", sources()).env("PYTHONDONTWRITEBYTECODE", "1");
    command
}

/// Returns the command for a Java class.
pub(super) async fn java_class(name: &str) -> Command {
    let class_path = compile("java-ai", "java-ai", &[]).await;
    let mut command = java(&class_path);
    command.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", name]);
    command
}

/// A running client program. Dropping it kills the process.
pub(super) struct Program {
    child: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
    _home: TempDir,
}

impl Program {
    /// Starts a program with the addresses of all nodes.
    pub(super) fn start(mut command: Command, cluster: &Cluster) -> Self {
        let home = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        // Clients store caches and logs in these directories.
        command.env("HOME", home.path()).current_dir(home.path());
        command.args(cluster.clients().iter().map(|client| client.address().to_string()));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut child = command.kill_on_drop(true).spawn().expect("the client starts");
        let input = child.stdin.take().expect("piped");
        let output = BufReader::new(child.stdout.take().expect("piped")).lines();
        Self { child, input, output, _home: home }
    }

    /// Waits until the program requests `action`.
    pub(super) async fn wait_for_request(&mut self, action: &str) {
        while self.next_line().await.unwrap_or_else(|| panic!("no request for {action}")) != action
        {
        }
    }

    /// Notifies the program that the requested action has completed.
    pub(super) async fn resume(&mut self) {
        self.input.write_all(b"\n").await.expect("a client that reads");
    }

    /// Waits until the program exits, and asserts that all its cases passed.
    pub(super) async fn finish(mut self) {
        while self.next_line().await.is_some() {}
        let status = self.child.wait().await.expect("a child");
        assert!(status.success(), "the client failed with {status}; see its output");
    }

    async fn next_line(&mut self) -> Option<String> {
        let line = tokio::time::timeout(RUN_TIMEOUT, self.output.next_line()).await;
        line.expect("the client makes progress").expect("text").inspect(|line| println!("{line}"))
    }
}
