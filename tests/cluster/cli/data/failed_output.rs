//! Commands whose standard output cannot be written.

use std::fs::File;
use std::process::Stdio;

use tokio::process::Command;

use super::Cli;
use crate::harness::{Cluster, Options, QUORATE, READY_TIMEOUT, clear_quorate_env, within};

/// Returns the exit code and the standard error of a command.
async fn run(cli: &Cli, line: &str, stdout: Stdio) -> (Option<i32>, String) {
    let mut command = Command::new(QUORATE);
    clear_quorate_env(command.as_std_mut());
    command.args(line.split(' ')).envs(cli.variables()).kill_on_drop(true);
    let child = command.stdin(Stdio::null()).stdout(stdout).stderr(Stdio::piped()).spawn().unwrap();
    let output = within(line, READY_TIMEOUT, child.wait_with_output()).await.unwrap();
    (output.status.code(), String::from_utf8(output.stderr).unwrap())
}

#[tokio::test]
async fn full_disk_fails_but_closed_pipe_does_not() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let cli = Cli::new(&cluster);
    cli.publish("a", "1").await;
    for line in ["config get a", "config list --json", "service watch orders"] {
        let full = File::options().write(true).open("/dev/full").unwrap();
        let (code, error) = run(&cli, line, full.into()).await;
        assert!(code == Some(1) && error.contains("could not be written"), "{line}: {error}");
    }
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    assert_eq!(run(&cli, "config get a", writer.into()).await, (Some(0), String::new()));
}
