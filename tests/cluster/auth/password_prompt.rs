//! The password prompt on a pseudo-terminal.

use std::fs::File;
use std::io::Write;
use std::process::Stdio;

use rustix::fs::{Mode, OFlags};
use rustix::io::FdFlags;
use rustix::pty::{self, OpenptFlags};
use rustix::termios::{LocalModes, tcgetattr};
use tokio::io::AsyncReadExt;
use tokio::process::{Child, Command};

use super::fixture::{admin_ok, log_in};
use crate::harness::{
    Cluster, Options, QUORATE, READY_TIMEOUT, clear_quorate_env, wait_until, within,
};

/// A running `quorate user add`, whose standard input is a terminal.
struct Prompt {
    keyboard: File,
    terminal: File,
    child: Child,
    stderr: Vec<u8>,
}

impl Prompt {
    /// Starts the command in a new session. `setsid_flags` can give it a controlling terminal.
    fn start(cluster: &Cluster, user: &str, setsid_flags: &[&str]) -> Self {
        let keyboard = pty::openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
        rustix::io::fcntl_setfd(&keyboard, FdFlags::CLOEXEC).unwrap();
        pty::grantpt(&keyboard).unwrap();
        pty::unlockpt(&keyboard).unwrap();
        let path = pty::ptsname(&keyboard, Vec::new()).unwrap();
        let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
        let terminal = File::from(rustix::fs::open(path, flags, Mode::empty()).unwrap());
        let mut command = Command::new("setsid");
        clear_quorate_env(command.as_std_mut());
        command.args(setsid_flags).args([QUORATE, "user", "add", user]);
        command.args(["--server", &cluster.client(0).address().to_string()]);
        command.arg("--data-dir").arg(cluster.nodes()[0].data_dir()).kill_on_drop(true);
        command.stdin(terminal.try_clone().unwrap()).stdout(Stdio::null()).stderr(Stdio::piped());
        let child = command.spawn().expect("setsid from util-linux is installed");
        Self { keyboard: keyboard.into(), terminal, child, stderr: Vec::new() }
    }

    fn has_echo(&self) -> bool {
        tcgetattr(&self.terminal).unwrap().local_modes.contains(LocalModes::ECHO)
    }

    /// Waits for the prompt and for echo to be off, and then types `keys`.
    async fn reply(&mut self, prompt: &str, keys: &[u8]) {
        while !self.stderr.ends_with(prompt.as_bytes()) {
            let read = self.child.stderr.as_mut().unwrap().read_buf(&mut self.stderr);
            let count = within(prompt, READY_TIMEOUT, read).await.unwrap();
            assert!(count > 0, "{}", String::from_utf8_lossy(&self.stderr));
        }
        wait_until("no echo", READY_TIMEOUT, async || (!self.has_echo()).then_some(())).await;
        self.keyboard.write_all(keys).unwrap();
    }

    /// Asserts that the command ends with echo on. Returns whether it succeeded, and its stderr.
    async fn finish(mut self) -> (bool, String) {
        let status = within("the command", READY_TIMEOUT, self.child.wait()).await.unwrap();
        self.child.stderr.as_mut().unwrap().read_to_end(&mut self.stderr).await.unwrap();
        assert!(self.has_echo(), "the command left echo off");
        (status.success(), String::from_utf8(self.stderr).unwrap())
    }
}

#[tokio::test]
#[ignore = "system: needs setsid from util-linux"]
async fn typed_password_is_set_with_or_without_a_controlling_terminal() {
    let cluster = Cluster::start_standalone(&Options::default().long_write_deadline()).await;
    for (user, setsid_flags) in [("attached", &["--ctty"][..]), ("detached", &[])] {
        let mut prompt = Prompt::start(&cluster, user, setsid_flags);
        // 0x7f is the backspace key.
        prompt.reply("Password: ", "Blue Harbor 港湾\x7f42\r".as_bytes()).await;
        prompt.reply("Confirm password: ", "Blue Harbor 港42\r".as_bytes()).await;
        assert_eq!(prompt.finish().await, (true, "Password: \nConfirm password: \n".to_owned()));
        assert!(log_in(cluster.client(0), user, "Blue%20Harbor%20%E6%B8%AF42").await.is_some());
    }
}

#[tokio::test]
#[ignore = "system: needs setsid from util-linux"]
async fn aborted_prompt_restores_echo_and_creates_no_user() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    for (name, keys, error) in [
        ("Ctrl-C", &b"Blue\x03"[..], ""),
        ("Ctrl-D", b"\x04", "no password was given"),
        ("GBK", b"Blue Harbor \xb8\xdb42\r", "set the terminal's encoding to UTF-8"),
    ] {
        let mut prompt = Prompt::start(&cluster, "aborted", &["--ctty"]);
        prompt.reply("Password: ", keys).await;
        let (is_success, stderr) = prompt.finish().await;
        assert!(!is_success && stderr.contains(error), "{name}: {stderr}");
    }
    assert!(!admin_ok(&cluster, &["user", "list"]).await.contains("aborted"));
}
