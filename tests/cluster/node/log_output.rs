//! A node whose standard output and standard error stall or fail.

use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, Mode, OFlags, mkfifoat};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::unix::pipe;

use crate::harness::{Cluster, Key, Options, READY_TIMEOUT, wait_until, within};

const DROPPED: &str = "quorate_log_lines_dropped_total";

/// Creates a named pipe, whose users block until its other end is open.
pub(super) fn make_fifo(path: &Path) {
    mkfifoat(CWD, path, Mode::RUSR | Mode::WUSR).expect("a FIFO");
}

/// A named pipe that nothing reads. Writes to it fail after this value is dropped.
pub(super) struct UnreadPipe(File);

impl UnreadPipe {
    pub(super) fn create(path: &Path) -> Self {
        make_fifo(path);
        let flags = OFlags::NONBLOCK.bits().cast_signed();
        Self(File::options().read(true).write(true).custom_flags(flags).open(path).expect("a FIFO"))
    }

    /// Fills the pipe, so that the next write blocks.
    pub(super) fn fill(&mut self) {
        while self.0.write(b"\n").is_ok() {}
    }
}

/// Returns a wrapper that applies shell redirections, in which `$0` is `path`.
pub(super) fn redirect(redirections: &str, path: &Path) -> Vec<String> {
    let script = format!("exec \"$@\" {redirections}");
    ["sh", "-c", &script, path.to_str().expect("a text")].map(str::to_owned).into()
}

async fn prepare_with_pipe(redirections: &str) -> (Cluster, PathBuf, UnreadPipe) {
    let mut cluster = Cluster::prepare_standalone(&Options::default()).await;
    let path = cluster.node(0).data_dir().with_file_name("output");
    cluster.node(0).set_wrapper(redirect(redirections, &path));
    let pipe = UnreadPipe::create(&path);
    (cluster, path, pipe)
}

#[tokio::test]
async fn node_serves_when_no_line_can_be_written() {
    let mut cluster = Cluster::prepare_standalone(&Options::default()).await;
    cluster.node(0).set_wrapper(redirect(">\"$0\" 2>&1", Path::new("/dev/full")));
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.client(0).publish(&Key::new("a"), "x").await.acknowledged();
    assert!(cluster.client(0).metric(DROPPED).await.unwrap() > 0.0);
    cluster.node(0).stop().await;
}

#[tokio::test]
async fn dropped_lines_are_reported_when_output_recovers() {
    let (mut cluster, path, pipe) = prepare_with_pipe(">\"$0\" 2>&1").await;
    cluster.start_all();
    cluster.wait_ready().await;
    drop(pipe);
    cluster.node(0).signal("HUP");
    let dropped = async || cluster.client(0).metric(DROPPED).await.ok().filter(|it| *it > 0.0);
    wait_until("a dropped line", READY_TIMEOUT, dropped).await;

    let mut lines = BufReader::new(pipe::OpenOptions::new().open_receiver(path).unwrap()).lines();
    cluster.nodes()[0].signal("HUP");
    let report = within("the report", READY_TIMEOUT, async {
        loop {
            let line = lines.next_line().await.unwrap().expect("a running node");
            if line.contains("log lines dropped") {
                return line;
            }
        }
    });
    let report = report.await;
    assert!(report.ends_with(&format!("lines={}", dropped().await.unwrap())), "{report}");
}

#[tokio::test]
async fn healthy_output_gets_every_line_including_last() {
    let mut cluster = Cluster::start_standalone(&Options::default()).await;
    cluster.node(0).signal("HUP");
    let is_logged = async || cluster.nodes()[0].log().contains("SIGHUP; ignoring").then_some(());
    wait_until("the signal", READY_TIMEOUT, is_logged).await;
    assert_eq!(cluster.client(0).metric(DROPPED).await.unwrap(), 0.0);
    cluster.node(0).stop().await;
    let log = cluster.node(0).log();
    assert!(log.contains("stopping HTTP listener") && !log.contains("timed out"), "{log}");
}

#[tokio::test]
async fn startup_error_ends_process_despite_stalled_output() {
    for (redirections, is_error_visible) in [(">\"$0\"", true), (">\"$0\" 2>&1", false)] {
        let (mut cluster, _, mut pipe) = prepare_with_pipe(redirections).await;
        pipe.fill();
        let _taken = std::net::TcpListener::bind(cluster.client(0).address()).unwrap();
        cluster.start_all();
        assert_eq!(cluster.node(0).wait_exit(READY_TIMEOUT).await.code(), Some(1));
        let log = cluster.node(0).log();
        assert_eq!(log.contains("is in use by another process"), is_error_visible, "{log}");
        assert_eq!(log.contains("log lines dropped"), is_error_visible, "{log}");
    }
}
