//! Full, slow, hung and failing disks.
//!
//! A full disk is a small tmpfs, which only root can mount. The other faults are injected by an
//! `LD_PRELOAD` shim around fsync, which needs a C compiler. A test prints SKIP if its prerequisite
//! is missing.

mod all_full;

use std::cell::Cell;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use crate::backup::{backup, restore};
use crate::harness::{
    Answer, Client, Cluster, Key, Node, Options, READY, Read, Writers, stays, timed, wait_until,
};

/// A small tmpfs mounted over a node's data directory.
pub(crate) struct SmallDisk(PathBuf);

impl SmallDisk {
    pub(crate) fn mount(data: PathBuf) -> Option<Self> {
        fs::create_dir_all(&data).unwrap();
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", "size=32m", "tmpfs"]).arg(&data);
        let mounted = mount.output().is_ok_and(|output| output.status.success());
        mounted.then_some(Self(data))
    }

    /// Fills the remaining space, using smaller and smaller blocks.
    pub(crate) fn fill(&self) {
        let mut file = File::options().create(true).append(true).open(self.ballast()).unwrap();
        for size in [1 << 20, 1 << 12, 1] {
            let block = vec![0x5a; size];
            while file.write_all(&block).is_ok() {}
        }
    }

    pub(crate) fn free(&self) {
        fs::remove_file(self.ballast()).unwrap();
    }

    fn ballast(&self) -> PathBuf {
        self.0.join("ballast")
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        drop(Command::new("umount").arg("-l").arg(&self.0).status());
    }
}

/// Starts three nodes on small disks.
async fn on_small_disks(options: &Options) -> Option<(Vec<SmallDisk>, Cluster)> {
    let mut all = Cluster::prepare(3, options).await;
    let mut disks = Vec::new();
    for node in all.nodes() {
        let Some(disk) = SmallDisk::mount(node.data()) else {
            println!("SKIP full disks: no small file system can be mounted here");
            return None;
        };
        disks.push(disk);
    }
    all.start_all();
    all.ready().await;
    Some((disks, all))
}

/// A content size at which three entries fit in one segment.
const LARGE_BYTES: usize = 64 << 10;

/// Writes more than ten times the amount that the log retains.
async fn write_much(client: &Client) {
    for number in 0..40 {
        let key = Key::new(format!("much-{}", number % 4));
        let content = format!("{number}").repeat(LARGE_BYTES / 2);
        client.publish(&key, &content).await.acknowledged();
    }
}

/// Waits until a node's log is purged. The bound covers the retained entries, writes until the next
/// snapshot, and the active and preallocated segments.
async fn log_gets_small(all: &Cluster, at: usize) {
    const MOST_BYTES: u64 = 5 * 262_144;
    let before = Cell::new(0);
    wait_until("a purged log", READY, async || {
        let files = fs::read_dir(all.nodes()[at].data().join("raft")).unwrap();
        let sizes = files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len()));
        let bytes: u64 = sizes.sum();
        if before.replace(bytes) != bytes {
            println!("the log has {bytes} bytes");
        }
        (bytes <= MOST_BYTES).then_some(())
    })
    .await;
}

/// Returns the time of day of each log line that contains `text`.
fn logged(node: &Node, text: &str) -> Vec<Duration> {
    let log = node.log();
    let lines = log.lines().filter(|line| line.contains(text));
    let times = lines.filter_map(|line| line.split_once('T')?.1.split_once('Z'));
    let seconds = times.map(|(time, _)| {
        time.split(':').fold(0.0, |sum, part| sum * 60.0 + part.parse::<f64>().expect("a number"))
    });
    seconds.map(Duration::from_secs_f64).collect()
}

/// Asserts that a write fails with `disk full` long before its deadline.
async fn refused_at_once(client: &Client, content: &str) -> Answer {
    let key = Key::new("filler");
    let (refused, took, late) = timed(client.try_publish(&key, content)).await;
    assert!(took < Duration::from_secs(2) + late, "refused after {took:?}, {late:?} late");
    let refused = refused.unwrap();
    assert!(refused.text().starts_with("caused: disk full"), "{refused:?}");
    refused
}

#[tokio::test]
async fn one_full_disk_stops_nobody() {
    let Some((disks, all)) = on_small_disks(&Options::small_log()).await else { return };
    let leader = all.leader().await;
    for at in [(leader + 1) % 3, leader] {
        disks[at].fill();
        let others: Vec<_> =
            (0..3).filter(|it| *it != at).map(|it| all.client(it).clone()).collect();
        let writers = Writers::start(&others, 4);
        writers.progress(300, READY * 2).await;
        disks[at].free();
        all.ready().await;
        let history = writers.stop().await;
        all.agree().await;
        for client in all.clients() {
            history.check(&client).await;
        }
    }
    drop((all, disks));
}

#[tokio::test]
async fn a_full_leader_hands_over_and_does_not_stand() {
    // A node with a full disk campaigns only after three maximum election timeouts without a
    // leader, long after the others.
    let options = Options::small_log().steady();
    let Some((disks, mut all)) = on_small_disks(&options).await else { return };
    let full = all.leader().await;
    let others: Vec<_> = (0..3).filter(|at| *at != full).collect();
    let client = all.client(others[0]).clone();
    let content = "x".repeat(LARGE_BYTES);
    let handed_over = wait_until("another leader", READY, async || {
        disks[full].fill();
        client.publish(&Key::new("filler"), &content).await.acknowledged();
        let leader = client.state().await.unwrap().leader;
        leader.is_some_and(|leader| leader != all.nodes()[full].peer()).then_some(())
    });
    let ((), _, late) = timed(handed_over).await;
    let leader = all.leader().await;
    // Use the nodes' log timestamps, because this test's own writes and polls add delay.
    let full_at = logged(&all.nodes()[full], "no space for")[0];
    let leads_at = *logged(&all.nodes()[leader], "became leader").last().expect("it leads");
    let took = leads_at.saturating_sub(full_at);
    assert!(took < Duration::from_secs(2) + late, "handed over after {took:?}, {late:?} late");
    write_much(&client).await;

    for _ in 0..3 {
        let leader = all.leader().await;
        let other = others.iter().copied().find(|at| *at != leader).unwrap();
        all.node(leader).kill();
        wait_until("the node with free space to become leader", READY, async || {
            let state = all.client(other).state().await.unwrap();
            assert_ne!(
                state.leader,
                Some(all.nodes()[full].peer()),
                "a node with a full disk became leader"
            );
            (state.leader == Some(all.nodes()[other].peer())).then_some(())
        })
        .await;
        all.node(leader).start();
        all.nodes()[leader].ready().await;
    }
    disks[full].free();
    all.ready().await;
    all.agree().await;
    all.client(full).publish(&Key::new("filler"), "fits").await.acknowledged();
    drop((all, disks));
}

#[tokio::test]
async fn a_full_follower_costs_the_leader_no_space() {
    let Some((disks, all)) = on_small_disks(&Options::small_log()).await else { return };
    let leader = all.leader().await;
    let full = (leader + 1) % 3;
    disks[full].fill();
    write_much(all.client(leader)).await;
    log_gets_small(&all, leader).await;
    // The follower cannot catch up, so it also rejects writes immediately.
    wait_until("the node to become unready", READY, async || {
        (!all.client(full).is_ready().await).then_some(())
    })
    .await;
    refused_at_once(all.client(full), "small").await;
    disks[full].free();
    all.ready().await;
    all.agree().await;
    drop((all, disks));
}

/// Asserts that `sled/` contains the store and `lost+found`, and that no `sled.*` sibling exists.
async fn has_its_store(all: &Cluster) {
    let data = all.nodes()[0].data();
    wait_until("the store in its directory", READY, async || {
        data.join("sled/store/db").exists().then_some(())
    })
    .await;
    assert!(data.join("sled/lost+found").exists());
    let mut beside = fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().file_name());
    assert!(beside.all(|name| !name.to_string_lossy().starts_with("sled.")), "{data:?}");
}

#[tokio::test]
async fn the_store_may_have_a_disk_of_its_own() {
    let mut all = Cluster::prepare_alone(&Options::small_log()).await;
    let data = all.nodes()[0].data();
    let Some(disk) = SmallDisk::mount(data.join("sled")) else {
        println!("SKIP a disk for the store: no file system can be mounted here");
        return;
    };
    fs::create_dir(data.join("sled/lost+found")).unwrap();
    all.start_all();
    all.ready().await;
    has_its_store(&all).await;
    // A full store disk does not block writes.
    let key = Key::new("kept");
    disk.fill();
    write_much(all.client(0)).await;
    all.client(0).publish(&key, "written").await.acknowledged();
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("backup");
    backup(&all, 0, &file).await.done();
    disk.free();
    for way in ["as it is", "damaged"] {
        all.node(0).kill();
        if way == "damaged" {
            fs::write(data.join("sled/store/db"), "no store").unwrap();
        }
        all.start_all();
        all.ready().await;
        assert_eq!(all.client(0).read(&key).await.as_deref(), Some("written"), "{way}");
        has_its_store(&all).await;
    }
    assert!(data.join("sled/store.bad.1").exists());

    // The store directory can also be a symlink, populated by a restore.
    let mut new = all.beside(&Options::default());
    let (data, elsewhere) = (new.nodes()[0].data(), home.path().join("elsewhere"));
    fs::create_dir_all(elsewhere.join("lost+found")).unwrap();
    fs::create_dir_all(&data).unwrap();
    std::os::unix::fs::symlink(&elsewhere, data.join("sled")).unwrap();
    restore(&file, &data).await.done();
    for _ in 0..2 {
        new.start_all();
        new.ready().await;
        has_its_store(&new).await;
        assert!(elsewhere.join("store/db").exists());
        assert_eq!(new.client(0).read(&key).await.as_deref(), Some("written"));
        new.node(0).kill();
    }
    drop((new, all, disk));
}

/// C source of an fsync shim. The file named by `QUORATE_FSYNC` controls it: a delay in
/// milliseconds, `EIO` to fail, or `HANG` to block until the file changes.
const SHIM: &str = r#"
#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>
static int fault(void) {
  char text[16];
  const char *path = getenv("QUORATE_FSYNC");
  do {
    FILE *file = path ? fopen(path, "r") : 0;
    if (!file) return 0;
    if (!fgets(text, sizeof text, file)) text[0] = 0;
    fclose(file);
  } while (!strncmp(text, "HANG", 4) && !usleep(20000));
  if (!strncmp(text, "EIO", 3)) { errno = EIO; return -1; }
  usleep(atoi(text) * 1000);
  return 0;
}
int fdatasync(int fd) { return fault() ? -1 : (int)syscall(SYS_fdatasync, fd); }
int fsync(int fd) { return fault() ? -1 : (int)syscall(SYS_fsync, fd); }
"#;

/// Starts three nodes with the fsync shim. Returns each node's control file and the cluster.
pub(crate) async fn with_shim(dir: &Path, options: &Options) -> Option<(Vec<PathBuf>, Cluster)> {
    let (source, library) = (dir.join("shim.c"), dir.join("shim.so"));
    fs::write(&source, SHIM).unwrap();
    let mut cc = Command::new("cc");
    cc.args(["-shared", "-fPIC", "-o"]).arg(&library).arg(&source);
    if !cc.status().is_ok_and(|status| status.success()) {
        println!("SKIP slow and broken disks: no C compiler");
        return None;
    }
    let mut all = Cluster::prepare(3, options).await;
    let told: Vec<_> = (0..3).map(|at| dir.join(format!("fsync-{at}"))).collect();
    for (at, told) in told.iter().enumerate() {
        let preload = format!("LD_PRELOAD={}", library.display());
        let told = format!("QUORATE_FSYNC={}", told.display());
        all.node(at).set_wrapper(vec!["env".to_owned(), preload, told]);
    }
    all.start_all();
    all.ready().await;
    Some((told, all))
}

#[tokio::test]
async fn a_slow_disk_costs_the_others_no_election() {
    let dir = tempfile::tempdir().unwrap();
    let Some((told, all)) = with_shim(dir.path(), &Options::default().patient()).await else {
        return;
    };
    let slow = all.followers().await[0];
    let others: Vec<_> = (0..3).filter(|it| *it != slow).collect();
    let slow_peer = all.nodes()[slow].peer();
    fs::write(&told[slow], "500").unwrap();
    let clients: Vec<_> = others.iter().map(|at| all.client(*at).clone()).collect();
    let writers = Writers::start(&clients, 4);
    // Check the votes rather than the term: on a busy machine, another node may start an election.
    stays("the slow node does not campaign", Duration::from_secs(8), async || {
        let states = all.states().await.unwrap_or_default();
        let mut votes =
            states.iter().flat_map(|it| &it.peers).filter_map(|it| it.vote_for.as_ref());
        states.len() == 3 && votes.all(|stood| *stood != slow_peer)
    })
    .await;
    let written = writers.acknowledged();
    let history = writers.stop().await;
    assert_eq!((history.refused, history.unknown), (0, 0));
    assert!(written > 200, "only {written} writes: the slow node delays the cluster");
    fs::remove_file(&told[slow]).unwrap();
    all.agree().await;
    history.check(all.client(slow)).await;
}

#[tokio::test]
async fn a_leader_whose_disk_hangs_hands_over() {
    let dir = tempfile::tempdir().unwrap();
    let Some((told, all)) = with_shim(dir.path(), &Options::default()).await else { return };
    let hanging = all.leader().await;
    let others: Vec<_> =
        (0..3).filter(|at| *at != hanging).map(|at| all.client(at).clone()).collect();
    let writers = Writers::start(&others, 4);
    fs::write(&told[hanging], "HANG").unwrap();
    let writes_go_on = async {
        wait_until("another leader", READY, async || {
            let leader = others[0].state().await.unwrap().leader;
            leader.is_some_and(|leader| leader != all.nodes()[hanging].peer()).then_some(())
        })
        .await;
        writers.progress(200, READY).await;
    };
    let ((), _, late) = timed(writes_go_on).await;
    wait_until("the node to become unready", READY, async || {
        (!all.client(hanging).is_ready().await).then_some(())
    })
    .await;
    fs::remove_file(&told[hanging]).unwrap();
    all.ready().await;
    let history = writers.stop().await;
    let gap = history.longest_gap;
    assert!(gap < Duration::from_secs(4) + late, "{gap:?}, {late:?} late");
    all.agree().await;
    history.check(all.client(hanging)).await;
}

#[tokio::test]
async fn a_follower_whose_disk_hangs_costs_the_leader_no_space() {
    let dir = tempfile::tempdir().unwrap();
    let Some((told, all)) = with_shim(dir.path(), &Options::small_log()).await else { return };
    let leader = all.leader().await;
    let hanging = (leader + 1) % 3;
    fs::write(&told[hanging], "HANG").unwrap();
    write_much(all.client(leader)).await;
    log_gets_small(&all, leader).await;
    fs::remove_file(&told[hanging]).unwrap();
    all.ready().await;
    all.agree().await;
}

#[tokio::test]
async fn a_failed_fsync_ends_the_node_and_nothing_is_lost() {
    let dir = tempfile::tempdir().unwrap();
    let Some((told, mut all)) = with_shim(dir.path(), &Options::default()).await else { return };
    let broken = all.leader().await;
    let writers = Writers::start(&all.clients(), 4);
    writers.progress(50, READY).await;
    fs::write(&told[broken], "EIO").unwrap();
    assert!(!all.node(broken).exit(READY).await.success());
    assert!(all.nodes()[broken].log().contains("fsync"), "{}", all.nodes()[broken].log());
    writers.progress(50, READY).await;
    fs::remove_file(&told[broken]).unwrap();
    all.node(broken).start();
    all.ready().await;
    let history = writers.stop().await;
    all.agree().await;
    for client in all.clients() {
        history.check(&client).await;
    }
    let state = all.client(broken).get(&Key::new("none"), Read::Linearizable).await.unwrap();
    assert_eq!(state.status, 404);
}
