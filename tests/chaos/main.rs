//! Checks the simulation's invariants against real processes. Nodes in separate network namespaces
//! are killed, paused, partitioned and starved of disk space while clients write, read and listen.
//! See README.md in this directory.
//!
//! `QUORATE_CHAOS_SECONDS=600` sets the duration, and `QUORATE_SEED=7` repeats a fault sequence.

#![cfg(test)]

mod client;
mod damage;
mod faults;
mod gaps;
#[path = "../harness/harness.rs"]
mod harness;
#[path = "../simulation/history.rs"]
mod history;
#[path = "../simulation/invariant/linearizable.rs"]
mod linearizable;
mod listener;
mod net;
#[path = "../simulation/invariant/phantom.rs"]
mod phantom;
mod services;
mod verify;
mod world;

use std::process::Command;
use std::time::Duration;

/// Environment variable that marks the child process that runs inside the new Linux namespaces.
const INSIDE: &str = "QUORATE_CHAOS_INSIDE";

/// Runs this test binary again in new Linux namespaces, so that everything it creates is removed
/// when it exits.
#[test]
#[ignore = "chaos: a minute of faults"]
fn invariants_hold_with_real_processes() {
    if std::env::var_os(INSIDE).is_some() {
        return world::run(seconds());
    }
    if let Some(reason) = net::unsupported_reason() {
        panic!("cannot run the chaos test: {reason}");
    }
    let executable = std::env::current_exe().expect("this test");
    let status = Command::new("unshare")
        .args(["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "--"])
        .arg(executable)
        .args([
            "--nocapture",
            "--include-ignored",
            "--exact",
            "invariants_hold_with_real_processes",
        ])
        .env(INSIDE, "1")
        .status()
        .expect("run unshare");
    assert!(status.success(), "the test failed inside the namespaces: {status}");
}

/// Returns the duration of the fault phase.
fn seconds() -> Duration {
    let fault_duration = std::env::var("QUORATE_CHAOS_SECONDS").ok();
    Duration::from_secs(
        fault_duration.map_or(60, |text| text.parse().expect("a number of seconds")),
    )
}
