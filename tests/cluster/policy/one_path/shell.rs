//! A user's shell, which runs command lines as they are typed or pasted.

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::process::Stdio;

use rustix::fs::{Mode, OFlags};
use rustix::io::{Errno, FdFlags};
use rustix::pty::{self, OpenptFlags};

use crate::harness::{CommandOutput, QUORATE, clear_quorate_env};

pub(super) const UNDO_PREFIX: &str = "to undo, run: ";

/// A working directory and exported variables. Profiles are in `quorate/profiles.toml` there.
pub(crate) struct Shell<'a> {
    pub(crate) directory: &'a Path,
    pub(crate) variables: Vec<(&'static str, String)>,
}

/// A command line and its output.
pub(crate) struct Run {
    pub(super) line: String,
    pub(crate) output: CommandOutput,
}

impl Shell<'_> {
    /// Runs a line in `sh`, with the binary under test in `PATH`.
    pub(crate) async fn run(&self, line: &str) -> Run {
        self.run_with_stderr(line, Stdio::piped()).await
    }

    async fn run_with_stderr(&self, line: &str, stderr: Stdio) -> Run {
        let binaries = Path::new(QUORATE).parent().unwrap().display();
        let mut command = tokio::process::Command::new("sh");
        clear_quorate_env(command.as_std_mut());
        command.env("PATH", format!("{binaries}:{}", std::env::var("PATH").unwrap()));
        command.env("XDG_CONFIG_HOME", self.directory).env_remove("VISUAL");
        command.envs(self.variables.iter().cloned()).current_dir(self.directory);
        command.args(["-c", line]).stdin(Stdio::null()).kill_on_drop(true);
        let child = command.stdout(Stdio::piped()).stderr(stderr).spawn().expect("sh starts");
        let output = child.wait_with_output().await.unwrap();
        let output = CommandOutput {
            success: output.status.success(),
            code: output.status.code(),
            stdout: String::from_utf8(output.stdout).unwrap(),
            stderr: String::from_utf8(output.stderr).unwrap(),
        };
        Run { line: line.to_owned(), output }
    }

    /// Runs a line whose standard error is a terminal. The standard input is not, so the command
    /// asks for no confirmation.
    pub(crate) async fn run_on_terminal(&self, line: &str) -> Run {
        let (master, terminal) = open_terminal();
        let screen = tokio::task::spawn_blocking(move || read_until_hangup(master));
        let mut run = self.run_with_stderr(line, terminal.into()).await;
        run.output.stderr = screen.await.unwrap().replace("\r\n", "\n");
        run
    }
}

/// Opens a pseudo-terminal. Returns its master, and the terminal for a command.
fn open_terminal() -> (File, File) {
    let master = pty::openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
    rustix::io::fcntl_setfd(&master, FdFlags::CLOEXEC).unwrap();
    pty::grantpt(&master).unwrap();
    pty::unlockpt(&master).unwrap();
    let path = pty::ptsname(&master, Vec::new()).unwrap();
    let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
    let terminal = rustix::fs::open(path, flags, Mode::empty()).unwrap();
    (master.into(), terminal.into())
}

fn read_until_hangup(mut master: File) -> String {
    let mut bytes = Vec::new();
    if let Err(error) = master.read_to_end(&mut bytes) {
        // Linux reports a closed terminal as an I/O error.
        assert_eq!(Errno::from_io_error(&error), Some(Errno::IO), "{error}");
    }
    String::from_utf8(bytes).unwrap()
}

impl Run {
    /// Returns the standard output, followed by the standard error.
    pub(super) fn text(&self) -> String {
        format!("{}{}", self.output.stdout, self.output.stderr)
    }

    #[track_caller]
    pub(super) fn assert_succeeds(&self) -> &Self {
        assert_eq!(self.output.code, Some(0), "expected success\n{self}");
        self
    }

    /// Asserts the exit code 1, and that the output names the cause and offers no undo.
    #[track_caller]
    pub(super) fn assert_fails_with(&self, cause: &str) -> &Self {
        assert_eq!(self.output.code, Some(1), "expected a failure with {cause:?}\n{self}");
        self.assert_prints(cause).assert_omits(UNDO_PREFIX)
    }

    #[track_caller]
    pub(super) fn assert_prints(&self, text: &str) -> &Self {
        assert!(self.text().contains(text), "expected {text:?}\n{self}");
        self
    }

    #[track_caller]
    pub(super) fn assert_omits(&self, text: &str) -> &Self {
        assert!(!self.text().contains(text), "expected no {text:?}\n{self}");
        self
    }

    /// Asserts that a dry run succeeded with a warning about the missing write permission.
    #[track_caller]
    pub(super) fn assert_is_read_only_preview(&self) -> &Self {
        self.assert_succeeds();
        let is_warning = |line: &str| line.contains("warning") && line.contains("write permission");
        assert!(self.output.stderr.lines().any(is_warning), "expected a warning\n{self}");
        self
    }

    /// Returns the printed undo command, which extends to the end of its line.
    #[track_caller]
    pub(super) fn undo(&self) -> String {
        let text = self.assert_succeeds().text();
        let commands: Vec<_> = text.lines().filter_map(|it| it.split_once(UNDO_PREFIX)).collect();
        let [(_, command)] = commands[..] else { panic!("expected one undo command\n{self}") };
        assert!(command.starts_with("quorate config revert --revision "), "{self}");
        command.to_owned()
    }
}

impl std::fmt::Display for Run {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let CommandOutput { code, stdout, stderr, .. } = &self.output;
        write!(formatter, "$ {}\nexit code: {code:?}\n", self.line)?;
        write!(formatter, "stdout:\n{stdout}stderr:\n{stderr}")
    }
}
