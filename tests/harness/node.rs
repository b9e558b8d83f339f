//! A test node: a child process whose directory and addresses persist across restarts.

use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use super::client::Client;
use super::wait::{READY_TIMEOUT, wait_until};

/// The binary under test.
pub(crate) const QUORATE: &str = env!("CARGO_BIN_EXE_quorate");

const LOG_LINES_SHOWN: usize = 80;

/// The size of a log segment unless a test sets one. A node fills each segment with zeros, so at the
/// default of 64 MiB, starting nodes delay the fsyncs of all other tests.
const SEGMENT_BYTES: u32 = 1 << 20;

/// The environment of `quorate serve`, and its flags other than the addresses and the data directory.
#[derive(Debug, Clone, Default)]
pub(crate) struct Options {
    flags: Vec<String>,
    environment: Vec<(String, String)>,
}

impl Options {
    #[must_use]
    pub(crate) fn with(mut self, flag: &str, value: impl Into<String>) -> Self {
        self.flags.extend([flag.to_owned(), value.into()]);
        self
    }

    /// Adds a flag that has no value or is written as `--flag=value`.
    #[must_use]
    pub(crate) fn switch(mut self, flag: &str) -> Self {
        self.flags.push(flag.to_owned());
        self
    }

    /// Sets an environment variable.
    #[must_use]
    pub(crate) fn env(mut self, name: &str, value: &str) -> Self {
        self.environment.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Lengthens the election timeout, so that a late heartbeat on a busy machine does not change
    /// the leader.
    #[must_use]
    pub(crate) fn stable_leader(self) -> Self {
        self.with("--raft-election-min", "2s").with("--raft-election-max", "4s")
    }

    /// Lengthens the write deadline, for tests in which no write may fail. On a busy machine a
    /// write can take more than the default 5 s. Clients time out after 10 s.
    #[must_use]
    pub(crate) fn long_write_deadline(self) -> Self {
        self.with("--proposal-deadline", "9s")
    }

    /// Uses log segments of the size that the server uses by default.
    #[must_use]
    pub(crate) fn full_size_segments(self) -> Self {
        self.with("--raft-segment-bytes", "64MiB")
    }

    /// Returns options that take a snapshot every 256 KiB and retain little of the log.
    #[must_use]
    pub(crate) fn small_log() -> Self {
        Self::default()
            .with("--snapshot-every-bytes", "262144")
            .with("--raft-log-keep-bytes", "131072")
            .with("--raft-segment-bytes", "262144")
    }
}

/// Sends a signal to several running nodes at the same moment.
pub(crate) fn signal<'a>(name: &str, nodes: impl IntoIterator<Item = &'a Node>) {
    let signal = match name {
        "STOP" => Signal::STOP,
        "CONT" => Signal::CONT,
        "TERM" => Signal::TERM,
        "HUP" => Signal::HUP,
        _ => panic!("unknown signal {name}"),
    };
    for node in nodes {
        let child = node.child.as_ref().expect("a running node");
        kill_process(Pid::from_child(child), signal).expect("a child of this process");
    }
}

/// The key file of all nodes and commands if `QUORATE_TEST_ENCRYPTION` is set. Every new cluster
/// is then encrypted at rest.
pub(crate) static DEFAULT_KEY_FILE: LazyLock<Option<PathBuf>> = LazyLock::new(|| {
    std::env::var_os("QUORATE_TEST_ENCRYPTION")?;
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let mut file = tempfile::NamedTempFile::new_in(dir).expect("a temporary file");
    writeln!(file, "test {}=", "A".repeat(43)).expect("a key file");
    file.persist(dir.join("encryption-keys")).expect("a rename");
    Some(dir.join("encryption-keys"))
});

/// Removes inherited `QUORATE_*` environment variables from `command`.
pub(crate) fn clear_quorate_env(command: &mut Command) -> &mut Command {
    for (name, _) in std::env::vars_os() {
        if name.as_encoded_bytes().starts_with(b"QUORATE_") {
            command.env_remove(name);
        }
    }
    command.envs(DEFAULT_KEY_FILE.iter().map(|path| ("QUORATE_ENCRYPTION_KEY_FILE", path)));
    // The profiles and saved logins of the user who runs the tests must not apply.
    command.env("XDG_CONFIG_HOME", "/nonexistent")
}

/// A node that may be running or stopped.
#[derive(Debug)]
pub(crate) struct Node {
    root: TempDir,
    binary: PathBuf,
    /// Command prefix that runs the binary. Empty to run it directly.
    wrapper: Vec<String>,
    crash_at: Option<String>,
    flags: Vec<String>,
    environment: Vec<(String, String)>,
    peer: SocketAddr,
    grpc: SocketAddr,
    client: Client,
    child: Option<Child>,
}

impl Node {
    /// Creates a node without starting it. Without peers, it bootstraps a single-node cluster.
    pub(crate) fn new(
        [peer, http, grpc]: [SocketAddr; 3],
        peers: &[SocketAddr],
        options: &Options,
    ) -> Self {
        let root = tempfile::Builder::new()
            .prefix("node-")
            .tempdir_in(env!("CARGO_TARGET_TMPDIR"))
            .expect("a directory for the node");
        let mut flags = vec![
            "--peer-listen".to_owned(),
            peer.to_string(),
            "--http-listen".to_owned(),
            http.to_string(),
            "--grpc-listen".to_owned(),
            grpc.to_string(),
        ];
        if !peers.is_empty() {
            let peers: Vec<String> = peers.iter().map(ToString::to_string).collect();
            flags.extend(["--peers".to_owned(), peers.join(",")]);
        }
        flags.extend(options.flags.iter().cloned());
        if !flags.iter().any(|flag| flag.contains("segment-bytes")) {
            flags.extend(["--raft-segment-bytes".to_owned(), SEGMENT_BYTES.to_string()]);
        }
        // `.ci/full arm64` sets this variable to a script that runs the server in an emulator.
        let binary = std::env::var_os("QUORATE_TEST_SERVER")
            .map_or_else(|| PathBuf::from(QUORATE), PathBuf::from);
        let client = Client::new(http);
        Self {
            root,
            binary,
            wrapper: Vec::new(),
            crash_at: None,
            flags,
            environment: options.environment.clone(),
            peer,
            grpc,
            client,
            child: None,
        }
    }

    pub(crate) const fn client(&self) -> &Client {
        &self.client
    }

    /// Returns the peer address as it appears in the membership.
    pub(crate) fn peer(&self) -> String {
        self.peer.to_string()
    }

    /// Returns the gRPC address.
    pub(crate) const fn grpc(&self) -> SocketAddr {
        self.grpc
    }

    pub(crate) const fn peer_address(&self) -> SocketAddr {
        self.peer
    }

    pub(crate) fn data_dir(&self) -> PathBuf {
        self.root.path().join("data")
    }

    /// Returns the combined output of all of this node's processes so far.
    pub(crate) fn log(&self) -> String {
        // A thread writes the log, so a line can follow the response that a test has received.
        let started = Instant::now();
        while self.is_writing_log() && started.elapsed() < Duration::from_secs(1) {
            std::thread::yield_now();
        }
        fs::read_to_string(self.log_path()).unwrap_or_default()
    }

    /// Returns whether a log thread is runnable or waits for the disk.
    fn is_writing_log(&self) -> bool {
        let threads =
            self.child.iter().flat_map(|it| fs::read_dir(format!("/proc/{}/task", it.id())));
        let mut states =
            threads.flatten().flatten().flat_map(|it| fs::read_to_string(it.path().join("stat")));
        states.any(|state| state.contains("(log) R") || state.contains("(log) D"))
    }

    pub(crate) const fn is_running(&self) -> bool {
        self.child.is_some()
    }

    /// Sets or replaces a flag for future starts.
    pub(crate) fn set_flag(&mut self, flag: &str, value: &str) {
        if let Some(at) = self.flags.iter().position(|existing| existing == flag) {
            self.flags.splice(at..at + 2, [flag.to_owned(), value.to_owned()]);
        } else {
            self.flags.extend([flag.to_owned(), value.to_owned()]);
        }
    }

    /// Omits a flag and its value from future starts.
    pub(crate) fn remove_flag(&mut self, flag: &str) {
        let at = self.flags.iter().position(|existing| existing == flag).expect("the flag is set");
        self.flags.drain(at..at + 2);
    }

    /// Uses another binary for future starts.
    pub(crate) fn set_binary(&mut self, path: &str) {
        self.binary = PathBuf::from(path);
    }

    /// Uses the binary under test for future starts.
    pub(crate) fn use_current_binary(&mut self) {
        self.set_binary(QUORATE);
    }

    /// Sets a command prefix for future starts. The wrapper must `exec` the binary rather than fork
    /// it.
    pub(crate) fn set_wrapper(&mut self, wrapper: Vec<String>) {
        self.wrapper = wrapper;
    }

    /// Sets the failpoint (see `quorate_core::failpoint`) at which the node crashes after future
    /// starts.
    pub(crate) fn crash_at(&mut self, point: Option<&str>) {
        self.crash_at = point.map(str::to_owned);
    }

    /// Starts a process on the existing data directory.
    pub(crate) fn start(&mut self) {
        assert!(self.child.is_none(), "started twice");
        // Remove the previous process's ports file, so that no test reads stale ports from it.
        drop(fs::remove_file(self.data_dir().join("ports.json")));
        let mut log = self.open_log();
        writeln!(log, "---- start {}", self.flags.join(" ")).expect("a log line");
        let mut command = match self.wrapper.split_first() {
            None => Command::new(&self.binary),
            Some((first, rest)) => {
                let mut command = Command::new(first);
                command.args(rest).arg(&self.binary);
                command
            }
        };
        let child = clear_quorate_env(&mut command)
            .envs(self.environment.iter().cloned())
            .envs(self.crash_at.as_ref().map(|point| ("QUORATE_CRASH_AT", point)))
            .arg("serve")
            .arg("--data-dir")
            .arg(self.data_dir())
            .args(&self.flags)
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a second handle"))
            .stderr(log)
            .spawn()
            .expect("the binary starts");
        self.child = Some(child);
    }

    /// Returns the ID of the running process.
    pub(crate) fn id(&self) -> u32 {
        self.child.as_ref().expect("a running node").id()
    }

    /// Returns the process's resident memory in bytes, without the pages of its large debug binary.
    pub(crate) fn resident_bytes(&self) -> u64 {
        let id = self.id();
        let status =
            fs::read_to_string(format!("/proc/{id}/status")).expect("the process's status");
        let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
        let pages = line.and_then(|line| line.trim().strip_suffix(" kB"));
        pages.and_then(|kib| kib.parse::<u64>().ok()).expect("its resident size") * 1024
    }

    /// Returns the CPU time that the process has used, in steps of 10 ms.
    pub(crate) fn cpu_time(&self) -> Duration {
        let stat =
            fs::read_to_string(format!("/proc/{}/stat", self.id())).expect("the process's state");
        let (_, fields) = stat.rsplit_once(") ").expect("the fields after the name");
        let user_and_system = fields.split(' ').skip(11).take(2);
        let ticks = user_and_system.map(|it| it.parse::<u64>().expect("a number"));
        Duration::from_millis(10 * ticks.sum::<u64>())
    }

    /// Waits until the node knows a leader and has caught up.
    pub(crate) async fn wait_ready(&self) {
        wait_until("readiness", READY_TIMEOUT, async || {
            self.assert_alive();
            self.client.is_ready().await.then_some(())
        })
        .await;
    }

    /// Waits until the node responds over HTTP. It may not know a leader yet.
    pub(crate) async fn wait_responding(&self) {
        wait_until("an HTTP response", READY_TIMEOUT, async || {
            self.assert_alive();
            self.client.state().await.ok().map(drop)
        })
        .await;
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub(crate) fn kill(&mut self) {
        let Some(mut child) = self.child.take() else { return };
        drop(child.kill());
        drop(child.wait());
        self.client.close_idle_connections();
    }

    /// Sends a signal by its short name: `STOP`, `CONT`, `TERM`, `HUP`.
    pub(crate) fn signal(&self, name: &str) {
        signal(name, [self]);
    }

    /// Returns whether the started process has exited. [`Self::wait_exit`] returns its status.
    pub(crate) fn has_exited(&mut self) -> bool {
        let child = self.child.as_mut().expect("a started node");
        child.try_wait().expect("a child of this process").is_some()
    }

    /// Waits for the process to exit on its own.
    pub(crate) async fn wait_exit(&mut self, deadline: Duration) -> ExitStatus {
        let mut child = self.child.take().expect("a running node");
        let ended = wait_until("the process to exit", deadline, || {
            std::future::ready(child.try_wait().expect("a child of this process"))
        });
        let status = ended.await;
        self.client.close_idle_connections();
        status
    }

    /// Sends SIGTERM and asserts the documented shutdown: exit code 0 within 10 s.
    pub(crate) async fn stop(&mut self) {
        self.signal("TERM");
        let status = self.wait_exit(Duration::from_secs(10)).await;
        assert!(status.success(), "SIGTERM ended with {status}");
    }

    /// Changes the addresses for future starts.
    pub(crate) fn move_to(&mut self, [peer, http, grpc]: [SocketAddr; 3]) {
        self.set_flag("--peer-listen", &peer.to_string());
        self.set_flag("--http-listen", &http.to_string());
        self.set_flag("--grpc-listen", &grpc.to_string());
        self.peer = peer;
        self.grpc = grpc;
        self.client = Client::new(http);
    }

    /// Copies the data directory, for later use with [`Node::restore`].
    pub(crate) fn copy_data_dir(&self, name: &str) -> PathBuf {
        let target = self.root.path().join(name);
        let copied = Command::new("cp").arg("-a").arg(self.data_dir()).arg(&target).status();
        assert!(copied.expect("cp runs").success());
        target
    }

    /// Replaces the data directory with a copy.
    pub(crate) fn restore(&mut self, source: &Path) {
        self.wipe();
        fs::rename(source, self.data_dir()).expect("a rename");
    }

    /// Deletes the data directory.
    pub(crate) fn wipe(&mut self) {
        assert!(self.child.is_none(), "cannot wipe a running node");
        fs::remove_dir_all(self.data_dir()).expect("its data directory");
    }

    fn assert_alive(&self) {
        // Check the process state, because a child that has exited stays in `/proc` as a zombie
        // until it is reaped.
        let pid = self.id();
        let status = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        let state = status.rsplit_once(") ").map_or("gone", |(_, rest)| rest);
        assert!(!state.starts_with(['Z', 'X', 'g']), "the node exited:\n{}", self.log_tail());
    }

    fn log_path(&self) -> PathBuf {
        self.root.path().join("log")
    }

    fn open_log(&self) -> File {
        OpenOptions::new().create(true).append(true).open(self.log_path()).expect("a log file")
    }

    fn log_tail(&self) -> String {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..].join("\n")
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            self.root.disable_cleanup(true);
            let path: &Path = self.root.path();
            println!("---- {} in {}:\n{}", self.peer, path.display(), self.log_tail());
        }
    }
}
