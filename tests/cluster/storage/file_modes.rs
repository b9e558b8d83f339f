//! File modes of data directories and backups under umask 022, and the warning about wider modes.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::Path;
use std::process::Command;

use crate::harness::{Cluster, Key, Options, QUORATE, clear_quorate_env};

const WARNING: &str = "data directory permissions allow access by other users";
const UMASK_022: [&str; 4] = ["sh", "-c", r#"umask 022 && exec "$@""#, "sh"];

fn run_with_umask_022(arguments: &[&str]) {
    let mut command = Command::new(UMASK_022[0]);
    clear_quorate_env(&mut command).args(&UMASK_022[1..]).arg(QUORATE).args(arguments);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

fn shell(script: &str) {
    assert!(Command::new("sh").args(["-c", script]).status().unwrap().success(), "{script}");
}

fn mode(path: &Path) -> u32 {
    path.metadata().unwrap().mode() & 0o7777
}

fn assert_private(path: &Path) {
    let expected = if path.is_dir() { 0o700 } else { 0o600 };
    assert!(mode(path) == expected, "{} has mode {:o}", path.display(), mode(path));
    if path.is_dir() {
        fs::read_dir(path).unwrap().for_each(|entry| assert_private(&entry.unwrap().path()));
    }
}

/// Starts and stops the node, and returns the command in its permissions warning, if it logs one.
async fn suggested_fix(cluster: &mut Cluster) -> Option<String> {
    let earlier = cluster.nodes()[0].log().len();
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.node(0).stop().await;
    let log = cluster.nodes()[0].log().split_off(earlier);
    let line = log.lines().find(|line| line.contains(WARNING))?;
    Some(line.split('"').find(|part| part.starts_with("chmod")).expect(line).to_owned())
}

#[tokio::test]
async fn data_and_backups_are_private_under_umask_022() {
    let mut cluster =
        Cluster::prepare_standalone(&Options::small_log().long_write_deadline()).await;
    cluster.node(0).set_wrapper(UMASK_022.map(str::to_owned).to_vec());
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.client(0).publish(&Key::new("key"), "password").await.acknowledged();
    let home = tempfile::tempdir().unwrap();
    let [file, absent, empty] = ["backup", "absent", "empty"].map(|name| home.path().join(name));
    shell(&format!("umask 022 && touch {}.part && mkdir {}", file.display(), empty.display()));
    let server = format!("http://{}", cluster.client(0).address());
    let backup = file.to_str().unwrap();
    run_with_umask_022(&["backup", "--server", &server, "--out", backup]);
    cluster.node(0).stop().await;
    let data = cluster.nodes()[0].data_dir();
    for name in ["raft/LOCK", "snapshot", "backup", "sled/store/db", "node.json"] {
        assert!(data.join(name).exists(), "{name}");
    }
    assert_private(&data);
    assert!(!cluster.nodes()[0].log().contains(WARNING));
    assert_private(&file);
    for dir in [absent, empty] {
        run_with_umask_022(&["restore", "--from", backup, "--data-dir", dir.to_str().unwrap()]);
        assert_private(&dir);
    }
}

#[tokio::test]
async fn startup_warning_gives_command_that_fixes_wide_modes() {
    let mut cluster = Cluster::prepare_standalone(&Options::small_log()).await;
    let data = cluster.nodes()[0].data_dir();
    // Create an empty directory with mode 755, like a new Docker volume.
    shell(&format!("mkdir -m 755 {}", data.display()));
    assert_eq!(suggested_fix(&mut cluster).await, None);
    assert_private(&data);

    let operator_file = data.join("ca.pem");
    fs::write(&operator_file, "").unwrap();
    for exposed in [data.join("raft/LOCK"), data.clone()] {
        shell(&format!("chmod -R go+rX {} {}", exposed.display(), operator_file.display()));
        let fix = suggested_fix(&mut cluster).await.expect("a warning");
        shell(&fix);
        assert_private(&data.join("raft"));
        assert_eq!(suggested_fix(&mut cluster).await, None, "after {fix}");
    }
    assert_eq!((mode(&data), mode(&operator_file) & 0o044), (0o700, 0o044));
}

#[tokio::test]
#[ignore = "system: needs root to change the owner"]
async fn startup_warning_accepts_group_access_on_fs_group_volume() {
    let mut cluster = Cluster::prepare_standalone(&Options::small_log()).await;
    let data = cluster.nodes()[0].data_dir();
    fs::create_dir(&data).unwrap();
    // As in a pod, the volume belongs to a user other than the node's.
    chown(&data, Some(65_533), None).expect("changing the owner needs root");
    fs::set_permissions(&data, Permissions::from_mode(0o2775)).unwrap();
    assert_eq!(suggested_fix(&mut cluster).await, None);
    shell(&format!("chmod -R g+rwX {}", data.display()));
    assert_eq!(suggested_fix(&mut cluster).await, None);
    shell(&format!("chmod o+r {}/raft/LOCK", data.display()));
    let expected = format!("chmod -R o-rwx {}/raft", data.display());
    assert_eq!(suggested_fix(&mut cluster).await, Some(expected));
    assert_eq!(mode(&data), 0o2775);
}
