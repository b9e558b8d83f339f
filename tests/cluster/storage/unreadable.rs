//! Files that a starting node cannot read, write or find, and the advice that it gives.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use super::corruption::end_of_log;
use super::recover::{recover, wait_for_alarm};
use super::scheduled_backup::json_output;
use super::stopped_node::{
    contents, copy_dir, failed_start, last_output, snapshots, start_with_all_data, stopped_node,
    wait_until_deleted,
};
use crate::auth::fixture::admin_command;
use crate::harness::{
    Cluster, Key, Options, QUORATE, READY_TIMEOUT, clear_quorate_env, cluster_command,
    quorate_with, wait_until,
};

/// C source of a shim that fails reads of the inodes in `FAILING_INODES`, a list like `,1,2,`.
const SHIM: &str = r#"
#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>
static int fails(int fd) {
  struct stat file;
  char inode[32];
  if (fstat(fd, &file) || !(S_ISREG(file.st_mode) || S_ISDIR(file.st_mode))) return 0;
  snprintf(inode, sizeof inode, ",%llu,", (unsigned long long)file.st_ino);
  if (!strstr(getenv("FAILING_INODES"), inode)) return 0;
  errno = EIO;
  return 1;
}
ssize_t read(int fd, void *to, size_t n) { return fails(fd) ? -1 : syscall(SYS_read, fd, to, n); }
ssize_t pread64(int fd, void *to, size_t n, off64_t at) {
  return fails(fd) ? -1 : syscall(SYS_pread64, fd, to, n, at);
}
DIR *opendir(const char *path) {
  DIR *dir = ((DIR *(*)(const char *))dlsym(RTLD_NEXT, "opendir"))(path);
  if (!dir || !fails(dirfd(dir))) return dir;
  closedir(dir);
  errno = EIO;
  return 0;
}
"#;

/// A way to make files inaccessible.
enum Fault {
    /// The files have this mode.
    Mode(u32),
    /// Reads fail with `EIO`. The directory has the compiled shim.
    Io(tempfile::TempDir),
}

/// Returns a command prefix under which file modes apply, even to root.
fn subject_to_modes() -> Vec<String> {
    let drop = ["setpriv", "--inh-caps=-all", "--bounding-set=-dac_override,-dac_read_search"];
    let prefix = if rustix::process::geteuid().is_root() { &drop[..] } else { &["env"] };
    prefix.iter().map(ToString::to_string).collect()
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

/// Makes everything below `path` accessible again.
fn restore_modes(path: &Path) {
    assert!(Command::new("chmod").args(["-R", "u+rwX"]).arg(path).status().unwrap().success());
}

impl Fault {
    fn io() -> Self {
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        fs::write(dir.path().join("shim.c"), SHIM).unwrap();
        let mut cc = Command::new("cc");
        cc.args(["-shared", "-fPIC", "-o", "shim.so", "shim.c", "-ldl"]).current_dir(&dir);
        assert!(cc.status().expect("a C compiler").success(), "{cc:?}");
        Self::Io(dir)
    }

    const fn cause(&self) -> &'static str {
        match self {
            Self::Mode(_) => "Permission denied",
            Self::Io(_) => "Input/output error",
        }
    }

    /// Applies the fault to `paths` for the node's next start.
    fn apply(&self, cluster: &mut Cluster, paths: &[PathBuf]) {
        let wrapper = match self {
            Self::Mode(mode) => {
                paths.iter().for_each(|path| set_mode(path, *mode));
                subject_to_modes()
            }
            Self::Io(dir) => {
                let mut inodes = "FAILING_INODES=,".to_owned();
                for path in paths {
                    let inode = path.metadata().unwrap().ino().to_string();
                    // A second link keeps the inode from being reused for a new file.
                    if path.is_file() && !dir.path().join(&inode).exists() {
                        fs::hard_link(path, dir.path().join(&inode)).unwrap();
                    }
                    inodes += &format!("{inode},");
                }
                let preload = format!("LD_PRELOAD={}", dir.path().join("shim.so").display());
                vec!["env".to_owned(), preload, inodes]
            }
        };
        cluster.node(0).set_wrapper(wrapper);
    }

    /// Asserts that the node exits, names one of `paths` with the cause, and changes no file.
    async fn assert_stops_start(&self, cluster: &mut Cluster, paths: &[PathBuf]) {
        let data = cluster.nodes()[0].data_dir();
        let before = contents(&data);
        self.apply(cluster, paths);
        let error = failed_start(cluster).await;
        restore_modes(&data);
        cluster.node(0).set_wrapper(Vec::new());
        assert!(paths.iter().any(|path| error.contains(path.to_str().unwrap())), "{error}");
        assert!(error.contains(self.cause()) || error.contains("cannot write to"), "{error}");
        assert!(!error.contains("lost") && !error.contains("empty"), "{error}");
        assert!(contents(&data) == before, "files changed after: {error}");
    }

    /// Asserts that the node starts with all data, and names one of `paths` in a warning.
    async fn assert_is_tolerated(&self, cluster: &mut Cluster, paths: &[PathBuf]) {
        let data = cluster.nodes()[0].data_dir();
        let original = cluster.nodes()[0].copy_data_dir("original");
        self.apply(cluster, paths);
        let output = start_with_all_data(cluster).await;
        let is_named = |line: &str| paths.iter().any(|path| line.contains(path.to_str().unwrap()));
        let is_warning = |line: &str| line.contains("WARN") && line.contains(self.cause());
        assert!(
            output.lines().any(|line| is_warning(line) && is_named(line)),
            "{paths:?}: {output}"
        );
        cluster.client(0).publish(&Key::new("afterward"), "x").await.acknowledged();
        cluster.node(0).kill();
        restore_modes(&data);
        cluster.node(0).restore(&original);
    }
}

const STORE_FILES: [&str; 4] =
    ["sled/store/db", "sled/store/rows.00000000", "sled/store/history", "sled/store"];

async fn assert_each_file_is_handled(fault: &Fault) {
    let mut cluster = stopped_node().await;
    let data = cluster.nodes()[0].data_dir();
    let segment = end_of_log(&data).0;
    for name in ["node.json", "log.watermark", "raft", "snapshot"] {
        fault.assert_stops_start(&mut cluster, &[data.join(name)]).await;
    }
    fault.assert_stops_start(&mut cluster, &[segment]).await;
    let snapshots = snapshots(&data);
    fault.assert_is_tolerated(&mut cluster, &snapshots).await;
    fault
        .assert_is_tolerated(&mut cluster, &[snapshots[1].clone(), data.join(STORE_FILES[0])])
        .await;
    for name in STORE_FILES {
        fault.assert_is_tolerated(&mut cluster, &[data.join(name)]).await;
        fault
            .assert_stops_start(&mut cluster, &[&snapshots[..], &[data.join(name)]].concat())
            .await;
    }
    cluster.node(0).set_wrapper(Vec::new());
    start_with_all_data(&mut cluster).await;
}

#[tokio::test]
#[ignore = "faults: restarts a node for each file"]
async fn start_handles_each_file_without_permission() {
    assert_each_file_is_handled(&Fault::Mode(0)).await;
}

#[tokio::test]
#[ignore = "faults: restarts a node for each file"]
async fn start_handles_each_file_with_read_error() {
    assert_each_file_is_handled(&Fault::io()).await;
}

#[tokio::test]
#[ignore = "faults: restarts a node for each file"]
async fn start_handles_each_read_only_file() {
    let mut cluster = stopped_node().await;
    let data = cluster.nodes()[0].data_dir();
    let fault = Fault::Mode(0o500);
    for name in ["LOCK", "log.watermark", "raft/LOCK", "raft", "snapshot", "sled"] {
        fault.assert_stops_start(&mut cluster, &[data.join(name)]).await;
    }
    fault.assert_stops_start(&mut cluster, &[end_of_log(&data).0]).await;
    for name in &STORE_FILES[..3] {
        fault.assert_is_tolerated(&mut cluster, &[data.join(name)]).await;
    }
    // These files are replaced, never overwritten.
    let replaced = [snapshots(&data), vec![data.join("node.json"), data.join("node.tmp")]];
    fault.apply(&mut cluster, &replaced.concat());
    for _ in 0..2 {
        start_with_all_data(&mut cluster).await;
        cluster.node(0).stop().await;
    }
}

#[tokio::test]
async fn corrupt_row_file_is_named_when_no_snapshot_can_replace_it() {
    let mut cluster = stopped_node().await;
    let data = cluster.nodes()[0].data_dir();
    snapshots(&data).iter().for_each(|path| fs::remove_file(path).unwrap());
    let rows = data.join(STORE_FILES[1]);
    let inverted: Vec<u8> = fs::read(&rows).unwrap().iter().map(|byte| !byte).collect();
    fs::write(&rows, inverted).unwrap();
    let error = failed_start(&mut cluster).await;
    assert!(error.contains("is incomplete") && error.contains("rows.00000000"), "{error}");
}

#[tokio::test]
async fn files_of_another_user_are_not_reported_as_lost() {
    let mut cluster = stopped_node().await;
    let data = cluster.nodes()[0].data_dir();
    let paths = [snapshots(&data), vec![data.join("sled/store/rows.00000000")]].concat();
    let fault = Fault::Mode(0);
    fault.assert_stops_start(&mut cluster, &paths).await;

    // A recovery must not continue without them either.
    fault.apply(&mut cluster, &paths);
    let prefix = subject_to_modes();
    let mut command = Command::new(&prefix[0]);
    clear_quorate_env(&mut command).args(&prefix[1..]).args([QUORATE, "cluster", "recover"]);
    let output = command.arg("--data-dir").arg(&data).output().unwrap();
    let error = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success() && error.contains("00: Permission denied"), "{error}");
    restore_modes(&data);
    let output = start_with_all_data(&mut cluster).await;
    assert!(!output.contains("rebuilding"), "{output}");
}

#[tokio::test]
async fn store_behind_unreadable_snapshot_is_continued_by_log() {
    let mut cluster = stopped_node().await;
    let data = cluster.nodes()[0].data_dir();
    let older = cluster.nodes()[0].copy_data_dir("older");
    start_with_all_data(&mut cluster).await;
    cluster.client(0).publish(&Key::new("newer"), "x").await.acknowledged();
    cluster_command(cluster.client(0), &["snapshot"]).await.expect_success();
    cluster.node(0).stop().await;
    fs::remove_dir_all(data.join("sled")).unwrap();
    copy_dir(&older.join("sled"), &data.join("sled"));
    Fault::Mode(0).apply(&mut cluster, &snapshots(&data));
    start_with_all_data(&mut cluster).await;
    assert_eq!(cluster.client(0).read(&Key::new("newer")).await.as_deref(), Some("x"));
}

#[tokio::test]
async fn unreadable_store_stops_start_if_log_is_short() {
    let mut cluster = stopped_node().await;
    let data = cluster.nodes()[0].data_dir();
    let (segment, mut bytes, end) = end_of_log(&data);
    bytes[end - 1024..].fill(0);
    fs::write(segment, bytes).unwrap();
    Fault::Mode(0).assert_stops_start(&mut cluster, &[data.join("sled/store/db")]).await;
}

#[tokio::test]
async fn unreadable_store_is_kept_until_it_can_be_checked() {
    let mut cluster = stopped_node().await;
    let data = cluster.nodes()[0].data_dir();
    let store = contents(&data.join("sled/store"));
    // The store cannot be moved while its parent cannot be listed.
    set_mode(&data.join("sled"), 0o300);
    Fault::Mode(0).apply(&mut cluster, &[data.join("sled/store/db")]);
    start_with_all_data(&mut cluster).await;
    wait_for_alarm(cluster.client(0), "on-disk store suspended").await;
    cluster.node(0).stop().await;
    restore_modes(&data);
    assert!(contents(&data.join("sled/store")) == store);

    Fault::Mode(0).apply(&mut cluster, &[data.join("sled/store/db")]);
    start_with_all_data(&mut cluster).await;
    wait_for_alarm(cluster.client(0), "store.bad.1/db: Permission denied").await;
    cluster.node(0).stop().await;
    restore_modes(&data);
    start_with_all_data(&mut cluster).await;
    wait_until_deleted(&data.join("sled/store.bad.1")).await;
}

#[tokio::test]
async fn doctor_reports_suspended_store_after_first_failed_rebuild() {
    let mut cluster = Cluster::prepare_standalone(&Options::default()).await;
    let data = cluster.nodes()[0].data_dir();
    fs::create_dir(&data).unwrap();
    symlink(data.with_file_name("unmounted"), data.join("sled")).unwrap();
    cluster.start_all();
    cluster.wait_ready().await;
    wait_for_alarm(cluster.client(0), "Its rebuild failed").await;
    let report = admin_command(&cluster, &["doctor"]).await;
    assert!(report.stdout.contains("on-disk store suspended"), "{report:?}");
}

/// Damages the snapshots, and deletes the store.
fn lose_state(data: &Path) {
    snapshots(data).iter().for_each(|path| fs::write(path, "damaged").unwrap());
    fs::remove_dir_all(data.join("sled")).unwrap();
}

#[tokio::test]
async fn advice_for_lost_data_depends_on_membership() {
    let mut cluster = stopped_node().await;
    let data = cluster.nodes()[0].data_dir();
    let original = cluster.nodes()[0].copy_data_dir("original");
    lose_state(&data);
    let before = contents(&data);
    let error = failed_start(&mut cluster).await;
    assert!(error.contains("the node is the only voter, so keep"), "{error}");
    assert!(!error.contains("empty") && contents(&data) == before, "{error}");
    fs::remove_file(data.join("log.watermark")).unwrap();
    let error = failed_start(&mut cluster).await;
    assert!(error.contains("if the node is the only voter, keep"), "{error}");
    assert!(error.contains("If there are other voters"), "{error}");

    cluster.node(0).restore(&original);
    start_with_all_data(&mut cluster).await;
    let second = cluster.add_node(&Options::small_log());
    cluster.node(second).start();
    wait_until("a second voter", READY_TIMEOUT, async || {
        // The fourth word after the magic number records whether there is another voter.
        (fs::read(data.join("log.watermark")).unwrap()[32] == 1).then_some(())
    })
    .await;
    cluster.kill_all();
    lose_state(&data);
    let error = failed_start(&mut cluster).await;
    assert!(error.contains("empty one") && !error.contains("only voter"), "{error}");
}

#[tokio::test]
async fn data_without_identity_is_kept_and_recovered() {
    let mut cluster = stopped_node().await;
    let data = cluster.nodes()[0].data_dir();
    let planned = json_output(recover(&cluster.nodes()[0], &["--dry-run", "--json"]).await);
    let all_but_store = ["node.json", "node.tmp", "log.watermark", "raft", "snapshot"];
    for missing in [&all_but_store[..1], &all_but_store] {
        let original = cluster.nodes()[0].copy_data_dir("original");
        for path in missing.iter().map(|name| data.join(name)) {
            fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)).unwrap();
        }
        let before = contents(&data);
        let error = failed_start(&mut cluster).await;
        assert!(error.contains("no node.json") && error.contains("cluster recover"), "{error}");
        assert_eq!(error.contains("empty"), missing.contains(&"log.watermark"), "{error}");
        assert!(contents(&data) == before, "{}", last_output(&cluster));

        let args = ["--data-dir", data.to_str().unwrap(), "cluster", "recover"];
        let crash = [("QUORATE_CRASH_AT", "recover-set-aside")];
        assert!(!quorate_with(&args, &crash, "").await.success);
        let done = json_output(recover(&cluster.nodes()[0], &["--json"]).await);
        assert_eq!(done["stateHash"], planned["stateHash"]);
        assert_eq!(done["oldClusterId"] == planned["oldClusterId"], missing.len() == 1, "{done}");
        start_with_all_data(&mut cluster).await;
        cluster.node(0).kill();
        cluster.node(0).restore(&original);
    }
}
