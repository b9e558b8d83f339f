//! Notifications to systemd, and the package's restart on upgrade.

use std::os::unix::fs::PermissionsExt;

use tokio::net::UnixDatagram;
use tokio::process::Command;

use crate::harness::{Cluster, Options, READY_TIMEOUT, cluster_command, within};

/// Returns the notifications up to and including `last`.
async fn notifications_until(socket: &UnixDatagram, last: &str) -> Vec<String> {
    let (mut lines, mut buffer) = (Vec::new(), [0; 1000]);
    while !lines.iter().any(|line| line == last) {
        let length = within(last, READY_TIMEOUT, socket.recv(&mut buffer)).await.unwrap();
        lines.extend(String::from_utf8_lossy(&buffer[..length]).lines().map(str::to_owned));
    }
    lines
}

#[tokio::test]
async fn join_does_not_notify_stopping() {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    let target = Cluster::start(1).await;
    let mut joining = target.prepare_second(&Options::default());
    joining
        .node(0)
        .set_wrapper(vec!["env".to_owned(), format!("NOTIFY_SOCKET={}", path.display())]);
    joining.start_all();
    notifications_until(&socket, "READY=1").await;

    cluster_command(joining.client(0), &["join", &target.nodes()[0].peer(), "--discard-data"])
        .await
        .expect_success();
    let lines = notifications_until(&socket, "READY=1").await;
    assert!(!lines.iter().any(|line| line == "STOPPING=1"), "{lines:?}");
    joining.node(0).stop().await;
    notifications_until(&socket, "STOPPING=1").await;
}

/// Runs the package's `postinst` script with a mock `systemctl`. `deploy/packages/systemd.sh` runs
/// it under a real systemd.
#[tokio::test]
async fn postinst_bounds_wait_for_restart() {
    let home = tempfile::tempdir().unwrap();
    let directory = home.path().to_str().unwrap();
    let script =
        include_str!("../../../deploy/packages/postinst").replace("/run/systemd/system", directory);
    for (restart, wait, code, warns) in
        [("exec sleep 60", 1, 0, true), ("true", 60, 0, false), ("exit 5", 60, 5, false)]
    {
        let systemctl = format!("[ \"$1\" = daemon-reload ] || {restart}");
        for (name, body) in [("systemctl", systemctl.as_str()), ("getent", "true")] {
            // Let a child process write the script. A descriptor that this process has open for
            // writing could leak into a concurrent fork, and running the script would then fail
            // with ETXTBSY.
            let path = home.path().join(name);
            let mut write = Command::new("sh");
            write.args(["-c", "printf '#!/bin/sh\\n%s\\n' \"$1\" >\"$2\"", "sh", body]).arg(&path);
            assert!(write.status().await.unwrap().success());
            std::fs::set_permissions(&path, PermissionsExt::from_mode(0o755)).unwrap();
        }
        let script = script.replace("wait_seconds=60", &format!("wait_seconds={wait}"));
        let mut command = Command::new("sh");
        command.args(["-c", &script, "postinst", "configure", "0.1.0"]).kill_on_drop(true);
        command.env("PATH", format!("{directory}:/usr/bin:/bin"));
        let output = within("the end of postinst", READY_TIMEOUT, command.output()).await.unwrap();
        let is_warned = String::from_utf8_lossy(&output.stderr).contains("not ready");
        assert_eq!((output.status.code(), is_warned), (Some(code), warns), "{restart}: {output:?}");
    }
}
