//! Full, slow, hung and failing disks.
//!
//! A full disk is a small tmpfs, which only root can mount. The other faults are injected by an
//! `LD_PRELOAD` shim around fsync, which needs a C compiler.

mod all_full;

use std::cell::Cell;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use super::backup::{backup, restore};
use crate::harness::{
    Client, Cluster, Key, Node, Options, READY_TIMEOUT, ReadConsistency, TestResponse, Writers,
    assert_holds, timed, wait_until,
};

/// A small tmpfs mounted over a node's data directory.
pub(crate) struct SmallDisk(PathBuf);

impl SmallDisk {
    pub(crate) fn mount(data: PathBuf) -> Self {
        fs::create_dir_all(&data).unwrap();
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", "size=32m", "tmpfs"]).arg(&data);
        let output = mount.output().expect("mount runs");
        assert!(output.status.success(), "mounting a tmpfs needs root: {output:?}");
        Self(data)
    }

    /// Fills the remaining space, using smaller and smaller blocks.
    pub(crate) fn fill(&self) {
        let mut file = File::options().create(true).append(true).open(self.filler_path()).unwrap();
        for size in [1 << 20, 1 << 12, 1] {
            let block = vec![0x5a; size];
            while file.write_all(&block).is_ok() {}
        }
    }

    pub(crate) fn free(&self) {
        fs::remove_file(self.filler_path()).unwrap();
    }

    fn filler_path(&self) -> PathBuf {
        self.0.join("ballast")
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        drop(Command::new("umount").arg("-l").arg(&self.0).status());
    }
}

/// Starts three nodes on small disks.
async fn on_small_disks(options: &Options) -> (Vec<SmallDisk>, Cluster) {
    let mut cluster = Cluster::prepare(3, options).await;
    let disks = cluster.nodes().iter().map(|node| SmallDisk::mount(node.data_dir())).collect();
    cluster.start_all();
    cluster.wait_ready().await;
    (disks, cluster)
}

/// A content size at which three entries fit in one segment.
const LARGE_BYTES: usize = 64 << 10;

/// Writes more than ten times the amount that the log retains.
async fn write_past_log_retention(client: &Client) {
    for number in 0..40 {
        let key = Key::new(format!("much-{}", number % 4));
        let content = format!("{number}").repeat(LARGE_BYTES / 2);
        client.publish(&key, &content).await.acknowledged();
    }
}

/// Waits until the files of a node's log total at most `MAX_BYTES`. That size allows for the
/// retained entries, the writes until the next snapshot, and the active and preallocated segments.
async fn wait_for_log_purge(cluster: &Cluster, at: usize) {
    const MAX_BYTES: u64 = 5 * 262_144;
    let before = Cell::new(0);
    wait_until("a purged log", READY_TIMEOUT, async || {
        let files = fs::read_dir(cluster.nodes()[at].data_dir().join("raft")).unwrap();
        let sizes = files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len()));
        let bytes: u64 = sizes.sum();
        if before.replace(bytes) != bytes {
            println!("the log has {bytes} bytes");
        }
        (bytes <= MAX_BYTES).then_some(())
    })
    .await;
}

/// Returns the time of day of each log line that contains `text`.
fn log_timestamps(node: &Node, text: &str) -> Vec<Duration> {
    let log = node.log();
    let lines = log.lines().filter(|line| line.contains(text));
    let times = lines.filter_map(|line| line.split_once('T')?.1.split_once('Z'));
    let seconds = times.map(|(time, _)| {
        time.split(':').fold(0.0, |sum, part| sum * 60.0 + part.parse::<f64>().expect("a number"))
    });
    seconds.map(Duration::from_secs_f64).collect()
}

/// Asserts that a write fails with `disk full` long before its deadline.
async fn assert_disk_full_immediately(client: &Client, content: &str) -> TestResponse {
    let key = Key::new("filler");
    let (rejected, took, scheduling_delay) = timed(client.try_publish(&key, content)).await;
    assert!(
        took < Duration::from_secs(2) + scheduling_delay,
        "refused after {took:?}, {scheduling_delay:?} late"
    );
    let rejected = rejected.unwrap();
    assert!(rejected.text().starts_with("caused: disk full"), "{rejected:?}");
    rejected
}

#[tokio::test]
#[ignore = "system: needs root to mount a file system"]
async fn writes_continue_with_one_full_disk() {
    let (disks, cluster) = on_small_disks(&Options::small_log()).await;
    let leader = cluster.leader().await;
    for at in [(leader + 1) % 3, leader] {
        disks[at].fill();
        let others: Vec<_> =
            (0..3).filter(|it| *it != at).map(|it| cluster.client(it).clone()).collect();
        let writers = Writers::start(&others, 4);
        writers.progress(300, READY_TIMEOUT * 2).await;
        disks[at].free();
        cluster.wait_ready().await;
        let history = writers.stop().await;
        cluster.wait_converged().await;
        for client in cluster.clients() {
            history.check(&client).await;
        }
    }
    drop((cluster, disks));
}

#[tokio::test]
#[ignore = "system: needs root to mount a file system"]
async fn leader_with_full_disk_transfers_leadership_and_does_not_campaign() {
    // A node with a full disk campaigns only after three maximum election timeouts without a
    // leader, long after the others.
    let options = Options::small_log().stable_leader();
    let (disks, mut cluster) = on_small_disks(&options).await;
    let full = cluster.leader().await;
    let others: Vec<_> = (0..3).filter(|at| *at != full).collect();
    let client = cluster.client(others[0]).clone();
    let content = "x".repeat(LARGE_BYTES);
    let handed_over = wait_until("another leader", READY_TIMEOUT, async || {
        disks[full].fill();
        client.publish(&Key::new("filler"), &content).await.acknowledged();
        let leader = client.state().await.unwrap().leader;
        leader.is_some_and(|leader| leader != cluster.nodes()[full].peer()).then_some(())
    });
    let ((), _, scheduling_delay) = timed(handed_over).await;
    let leader = cluster.leader().await;
    // Use the nodes' log timestamps, because this test's own writes and polls add delay.
    let full_at = log_timestamps(&cluster.nodes()[full], "no space for")[0];
    let leads_at =
        *log_timestamps(&cluster.nodes()[leader], "became leader").last().expect("it leads");
    let took = leads_at.saturating_sub(full_at);
    assert!(
        took < Duration::from_secs(2) + scheduling_delay,
        "handed over after {took:?}, {scheduling_delay:?} late"
    );
    write_past_log_retention(&client).await;

    for _ in 0..3 {
        let leader = cluster.leader().await;
        let other = others.iter().copied().find(|at| *at != leader).unwrap();
        cluster.node(leader).kill();
        wait_until("the node with free space to become leader", READY_TIMEOUT, async || {
            let state = cluster.client(other).state().await.unwrap();
            assert_ne!(
                state.leader,
                Some(cluster.nodes()[full].peer()),
                "a node with a full disk became leader"
            );
            (state.leader == Some(cluster.nodes()[other].peer())).then_some(())
        })
        .await;
        cluster.node(leader).start();
        cluster.nodes()[leader].wait_ready().await;
    }
    disks[full].free();
    cluster.wait_ready().await;
    cluster.wait_converged().await;
    cluster.client(full).publish(&Key::new("filler"), "fits").await.acknowledged();
    drop((cluster, disks));
}

#[tokio::test]
#[ignore = "system: needs root to mount a file system"]
async fn leader_purges_log_when_follower_disk_is_full() {
    let (disks, cluster) = on_small_disks(&Options::small_log()).await;
    let leader = cluster.leader().await;
    let full = (leader + 1) % 3;
    disks[full].fill();
    write_past_log_retention(cluster.client(leader)).await;
    wait_for_log_purge(&cluster, leader).await;
    // The follower cannot catch up, so it also rejects writes immediately.
    wait_until("the node to become unready", READY_TIMEOUT, async || {
        (!cluster.client(full).is_ready().await).then_some(())
    })
    .await;
    assert_disk_full_immediately(cluster.client(full), "small").await;
    disks[full].free();
    cluster.wait_ready().await;
    cluster.wait_converged().await;
    drop((cluster, disks));
}

/// Asserts that `sled/` contains the store and `lost+found`, and that no `sled.*` sibling exists.
async fn assert_store_layout(cluster: &Cluster) {
    let data = cluster.nodes()[0].data_dir();
    wait_until("the store in its directory", READY_TIMEOUT, async || {
        data.join("sled/store/db").exists().then_some(())
    })
    .await;
    assert!(data.join("sled/lost+found").exists());
    let mut siblings = fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().file_name());
    assert!(siblings.all(|name| !name.to_string_lossy().starts_with("sled.")), "{data:?}");
}

#[tokio::test]
#[ignore = "system: needs root to mount a file system"]
async fn store_works_on_separate_volume() {
    let mut cluster = Cluster::prepare_standalone(&Options::small_log()).await;
    let data = cluster.nodes()[0].data_dir();
    let disk = SmallDisk::mount(data.join("sled"));
    fs::create_dir(data.join("sled/lost+found")).unwrap();
    cluster.start_all();
    cluster.wait_ready().await;
    assert_store_layout(&cluster).await;
    // A full disk under `sled/` does not block writes.
    let key = Key::new("kept");
    disk.fill();
    write_past_log_retention(cluster.client(0)).await;
    cluster.client(0).publish(&key, "written").await.acknowledged();
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("backup");
    backup(&cluster, 0, &file).await.expect_success();
    disk.free();
    for scenario in ["as it is", "damaged"] {
        cluster.node(0).kill();
        if scenario == "damaged" {
            fs::write(data.join("sled/store/db"), "no store").unwrap();
        }
        cluster.start_all();
        cluster.wait_ready().await;
        assert_eq!(cluster.client(0).read(&key).await.as_deref(), Some("written"), "{scenario}");
        assert_store_layout(&cluster).await;
    }
    assert!(!data.join("sled/store.bad.1").exists());

    // The store directory can also be a symlink, populated by a restore.
    let mut new = cluster.prepare_second(&Options::default());
    let (data, elsewhere) = (new.nodes()[0].data_dir(), home.path().join("elsewhere"));
    fs::create_dir_all(elsewhere.join("lost+found")).unwrap();
    fs::create_dir_all(&data).unwrap();
    std::os::unix::fs::symlink(&elsewhere, data.join("sled")).unwrap();
    restore(&file, &data).await.expect_success();
    for _ in 0..2 {
        new.start_all();
        new.wait_ready().await;
        assert_store_layout(&new).await;
        assert!(elsewhere.join("store/db").exists());
        assert_eq!(new.client(0).read(&key).await.as_deref(), Some("written"));
        new.node(0).kill();
    }
    drop((new, cluster, disk));
}

/// C source of the fsync shim, which describes its control file.
const SHIM: &str = include_str!("../../harness/fsync_shim.c");

/// Starts three nodes with the fsync shim. Returns each node's control file and the cluster.
pub(crate) async fn with_shim(dir: &Path, options: &Options) -> (Vec<PathBuf>, Cluster) {
    let (source, library) = (dir.join("shim.c"), dir.join("shim.so"));
    fs::write(&source, SHIM).unwrap();
    let mut cc = Command::new("cc");
    cc.args(["-shared", "-fPIC", "-o"]).arg(&library).arg(&source);
    assert!(cc.status().expect("a C compiler").success(), "{cc:?}");
    let mut cluster = Cluster::prepare(3, options).await;
    let control_files: Vec<_> = (0..3).map(|at| dir.join(format!("fsync-{at}"))).collect();
    for (at, control_files) in control_files.iter().enumerate() {
        let preload = format!("LD_PRELOAD={}", library.display());
        let control_files = format!("QUORATE_FSYNC={}", control_files.display());
        cluster.node(at).set_wrapper(vec!["env".to_owned(), preload, control_files]);
    }
    cluster.start_all();
    cluster.wait_ready().await;
    (control_files, cluster)
}

#[tokio::test]
#[ignore = "faults: injects fsync faults"]
async fn slow_follower_disk_causes_no_election() {
    let dir = tempfile::tempdir().unwrap();
    let (control_files, cluster) =
        with_shim(dir.path(), &Options::default().long_write_deadline()).await;
    let slow = cluster.followers().await[0];
    let others: Vec<_> = (0..3).filter(|it| *it != slow).collect();
    let slow_peer = cluster.nodes()[slow].peer();
    fs::write(&control_files[slow], "500").unwrap();
    let clients: Vec<_> = others.iter().map(|at| cluster.client(*at).clone()).collect();
    let writers = Writers::start(&clients, 4);
    // Check the votes rather than the term: on a busy machine, another node may start an election.
    assert_holds("the slow node does not campaign", Duration::from_secs(8), async || {
        let states = cluster.states().await.unwrap_or_default();
        let mut votes =
            states.iter().flat_map(|it| &it.peers).filter_map(|it| it.vote_for.as_ref());
        states.len() == 3 && votes.all(|candidate| *candidate != slow_peer)
    })
    .await;
    // If commits waited for the slow disk, ten consecutive writes would always take at least 5 s.
    wait_until("writes that the slow node does not delay", READY_TIMEOUT * 2, async || {
        let started = Instant::now();
        for number in 0..10 {
            clients[0].publish(&Key::new("probe"), &number.to_string()).await.acknowledged();
        }
        (started.elapsed() < Duration::from_secs(2)).then_some(())
    })
    .await;
    let history = writers.stop().await;
    assert_eq!((history.rejected, history.unknown), (0, 0));
    fs::remove_file(&control_files[slow]).unwrap();
    cluster.wait_converged().await;
    history.check(cluster.client(slow)).await;
}

#[tokio::test]
#[ignore = "faults: injects fsync faults"]
async fn leader_transfers_leadership_when_disk_hangs() {
    let dir = tempfile::tempdir().unwrap();
    let (control_files, cluster) = with_shim(dir.path(), &Options::default()).await;
    let hanging = cluster.leader().await;
    let others: Vec<_> =
        (0..3).filter(|at| *at != hanging).map(|at| cluster.client(at).clone()).collect();
    let writers = Writers::start(&others, 4);
    fs::write(&control_files[hanging], "HANG").unwrap();
    let writes_resume = async {
        wait_until("another leader", READY_TIMEOUT, async || {
            let leader = others[0].state().await.unwrap().leader;
            leader.is_some_and(|leader| leader != cluster.nodes()[hanging].peer()).then_some(())
        })
        .await;
        writers.progress(200, READY_TIMEOUT).await;
    };
    let ((), _, scheduling_delay) = timed(writes_resume).await;
    wait_until("the node to become unready", READY_TIMEOUT, async || {
        (!cluster.client(hanging).is_ready().await).then_some(())
    })
    .await;
    fs::remove_file(&control_files[hanging]).unwrap();
    cluster.wait_ready().await;
    let history = writers.stop().await;
    let gap = history.longest_gap;
    assert!(gap < Duration::from_secs(4) + scheduling_delay, "{gap:?}, {scheduling_delay:?} late");
    cluster.wait_converged().await;
    history.check(cluster.client(hanging)).await;
}

#[tokio::test]
#[ignore = "faults: injects fsync faults"]
async fn leader_purges_log_when_follower_disk_hangs() {
    let dir = tempfile::tempdir().unwrap();
    let (control_files, cluster) = with_shim(dir.path(), &Options::small_log()).await;
    let leader = cluster.leader().await;
    let hanging = (leader + 1) % 3;
    fs::write(&control_files[hanging], "HANG").unwrap();
    write_past_log_retention(cluster.client(leader)).await;
    wait_for_log_purge(&cluster, leader).await;
    fs::remove_file(&control_files[hanging]).unwrap();
    cluster.wait_ready().await;
    cluster.wait_converged().await;
}

#[tokio::test]
#[ignore = "faults: injects fsync faults"]
async fn node_exits_without_data_loss_when_fsync_fails() {
    let dir = tempfile::tempdir().unwrap();
    let (control_files, mut cluster) = with_shim(dir.path(), &Options::default()).await;
    let broken = cluster.leader().await;
    let writers = Writers::start(&cluster.clients(), 4);
    writers.progress(50, READY_TIMEOUT).await;
    fs::write(&control_files[broken], "EIO").unwrap();
    assert!(!cluster.node(broken).wait_exit(READY_TIMEOUT).await.success());
    assert!(cluster.nodes()[broken].log().contains("fsync"), "{}", cluster.nodes()[broken].log());
    writers.progress(50, READY_TIMEOUT).await;
    fs::remove_file(&control_files[broken]).unwrap();
    cluster.node(broken).start();
    cluster.wait_ready().await;
    let history = writers.stop().await;
    cluster.wait_converged().await;
    for client in cluster.clients() {
        history.check(&client).await;
    }
    let state =
        cluster.client(broken).get(&Key::new("none"), ReadConsistency::Linearizable).await.unwrap();
    assert_eq!(state.status, 404);
}
