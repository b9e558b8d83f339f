//! A cluster whose nodes run with only the files that `quorate init` has written.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use super::address::free_addresses;
use super::command::{CommandOutput, quorate, quorate_with};
use super::node::{QUORATE, clear_quorate_env};
use super::wait::{READY_TIMEOUT, wait_until};

pub(crate) struct InitCluster {
    root: TempDir,
    /// The HTTP addresses of the three initial nodes, and of a fourth one. They share an IP address.
    pub(crate) addresses: Vec<SocketAddr>,
    /// The process of each node that has been started, in the order of `addresses`.
    children: Vec<Child>,
}

impl InitCluster {
    /// Initializes and starts three nodes, and logs in as the administrator.
    pub(crate) async fn start() -> Self {
        let root = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
        let mut cluster = Self { root, addresses: free_addresses(4), children: Vec::new() };
        let nodes: Vec<_> = cluster.addresses[..3].iter().map(ToString::to_string).collect();
        cluster.init(&[nodes[0].as_str(), nodes[1].as_str(), nodes[2].as_str()]).await;
        for _ in &nodes {
            cluster.start_next();
        }
        let password = fs::read_to_string(cluster.directory().join("first-password"));
        let password = password.expect("a password");
        for index in 0..nodes.len() {
            cluster.wait_voter(index).await;
        }
        wait_until("the first administrator", READY_TIMEOUT, async || {
            cluster.cli_with_input(&["login", "nacos"], &password).await.success.then_some(())
        })
        .await;
        cluster
    }

    /// Returns the directory that `quorate init` writes to.
    pub(crate) fn directory(&self) -> PathBuf {
        self.root.path().join("cluster files")
    }

    pub(crate) fn node_directory(&self, index: usize) -> PathBuf {
        self.directory().join(self.addresses[index].to_string().replace(':', "_"))
    }

    pub(crate) fn url(&self, index: usize) -> String {
        format!("https://{}", self.addresses[index])
    }

    /// Runs `quorate init`, and returns its output.
    pub(crate) async fn init(&self, args: &[&str]) -> String {
        let directory = self.directory().display().to_string();
        quorate(&[&["init", "--dir", &directory], args].concat()).await.expect_success()
    }

    /// Starts the first node that has not been started.
    pub(crate) fn start_next(&mut self) {
        let index = self.children.len();
        let log = File::create(self.log_path(index)).expect("a log file");
        let mut command = Command::new(QUORATE);
        clear_quorate_env(&mut command).args(["serve", "--config"]);
        command.arg(self.node_directory(index).join("quorate.toml"));
        command.stdin(Stdio::null()).stdout(log.try_clone().expect("a second handle")).stderr(log);
        self.children.push(command.spawn().expect("the binary starts"));
    }

    pub(crate) async fn wait_voter(&self, index: usize) {
        let url = self.url(index);
        wait_until("a ready voter", READY_TIMEOUT, async || {
            self.cli(&["health", "--voter", "--server", &url]).await.success.then_some(())
        })
        .await;
    }

    pub(crate) fn kill(&mut self, index: usize) {
        // The process may have exited already.
        drop(self.children[index].kill());
        drop(self.children[index].wait());
    }

    /// Runs a command as the administrator, with the variables that `quorate init` prints.
    pub(crate) async fn cli(&self, args: &[&str]) -> CommandOutput {
        self.cli_with_input(args, "").await
    }

    pub(crate) async fn cli_with_input(&self, args: &[&str], input: &str) -> CommandOutput {
        let servers = [0, 1, 2].map(|index| self.url(index)).join(",");
        let ca = self.directory().join("ca.pem").display().to_string();
        let home = self.root.path().display().to_string();
        let variables = [
            ("QUORATE_SERVER", servers.as_str()),
            ("QUORATE_CA_FILE", ca.as_str()),
            ("XDG_CONFIG_HOME", home.as_str()),
        ];
        quorate_with(args, &variables, input).await
    }

    fn log_path(&self, index: usize) -> PathBuf {
        self.root.path().join(format!("node-{index}.log"))
    }
}

impl Drop for InitCluster {
    fn drop(&mut self) {
        for index in 0..self.children.len() {
            self.kill(index);
            if std::thread::panicking() {
                let log = fs::read_to_string(self.log_path(index)).unwrap_or_default();
                println!("---- {}:\n{log}", self.addresses[index]);
            }
        }
    }
}
