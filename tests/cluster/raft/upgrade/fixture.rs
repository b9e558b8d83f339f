//! Puts the files that `tests/fixtures/make.sh` generated on test nodes.

use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_raft::membership::FLOOR_LEVEL;
use tempfile::TempDir;

use super::{data, feature_level, unpack};
use crate::auth::fixture::AuthCluster;
use crate::harness::{
    Cluster, Options, READY_TIMEOUT, quorate, quorate_with, wait_until, wait_until_eq,
};
use crate::raft::node_identity::members;

/// The variable that dates a restore before every backup, so that the recorded tokens never expire.
pub(super) const EARLY_RESTORE_DATE: (&str, &str) = ("QUORATE_TEST_BOUNDS", "restore-date=0");

/// The feature levels that have fixtures.
const LEVELS: [u32; 11] = [1, 2, 3, 4, 5, 6, 7, 9, 10, 11, 12];

/// A data directory or a backup of a single node.
#[derive(Debug)]
pub(super) struct Fixture {
    pub(super) path: PathBuf,
    pub(super) level: u32,
}

/// Returns the fixtures in `directory` whose names end with `end`. Asserts that each level from
/// `first_level` on has one.
fn fixtures(directory: &Path, end: &str, first_level: u32) -> Vec<Fixture> {
    let paths = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let mut all: Vec<_> = paths
        .filter_map(|path| {
            let name = path.file_name()?.to_str()?.strip_suffix(end)?;
            let level = name.strip_prefix("level-").map_or(1, |it| it.parse().expect("a level"));
            Some(Fixture { path, level })
        })
        .collect();
    all.sort_by_key(|it| it.level);
    let expected = LEVELS.into_iter().filter(|level| *level >= first_level);
    assert!(all.iter().map(|it| it.level).eq(expected), "{all:?}");
    all
}

pub(super) fn data_directories() -> impl Iterator<Item = Fixture> {
    ["-log.tar.gz", "-snapshot.tar.gz"].into_iter().flat_map(|end| fixtures(&data(), end, 1))
}

/// Returns the backups, which exist from level 2.
pub(super) fn backups() -> Vec<Fixture> {
    fixtures(&data(), ".backup", 2)
}

/// Returns the encrypted data directories and backups, which exist from level 9.
pub(super) fn encrypted() -> impl Iterator<Item = Fixture> {
    let ends = ["-log.tar.gz", "-snapshot.tar.gz", ".backup"];
    ends.into_iter().flat_map(|end| fixtures(&data().join("encrypted"), end, 9))
}

/// Copies the keys of the encrypted fixtures, because a checkout does not preserve their private mode.
pub(super) fn key_file() -> tempfile::NamedTempFile {
    let keys = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&keys, std::fs::read(data().join("encrypted/keys")).unwrap()).unwrap();
    keys
}

/// Adds the flag that keeps a node from deleting a fixture's history as it ages.
pub(crate) fn keep_history(options: Options) -> Options {
    options.with("--history-keep", "87600h")
}

/// Returns the options of a node in a three-node cluster, whose secret is written into `home`. They
/// include `--auth enforce`, which applies only to new clusters and must have no effect on a fixture.
pub(crate) fn cluster_options(home: &TempDir) -> Options {
    AuthCluster::options(home, keep_history(Options::small_log().long_write_deadline()))
}

/// Restores a backup or extracts an archive into the first node's data directory, and checks the
/// result. `flags` are passed to both commands.
pub(crate) async fn install(cluster: &Cluster, source: &Path, flags: &[&str]) {
    println!("{}", source.display());
    let data_dir = cluster.nodes()[0].data_dir();
    let directory = data_dir.to_str().unwrap();
    if source.extension().is_some_and(|it| it == "backup") {
        let restore = ["backup", "restore", source.to_str().unwrap(), "--data-dir", directory];
        quorate_with(&[&restore, flags].concat(), &[EARLY_RESTORE_DATE], "").await.expect_success();
    } else {
        unpack(source, &data_dir);
    }
    quorate(&[&["check", directory], flags].concat()).await.expect_success();
}

/// Starts a single node together with two empty ones, and waits until they are voters with its data.
pub(crate) async fn grow_to_three_nodes(cluster: &mut Cluster, options: &Options) {
    for _ in 0..2 {
        cluster.add_node(options);
    }
    cluster.start_all();
    cluster.wait_ready().await;
    wait_for_three_voters(cluster).await;
    wait_for_floor(cluster, &[0, 1, 2]).await;
    cluster.wait_converged().await;
}

/// Waits until the three nodes are voters under their current addresses.
pub(super) async fn wait_for_three_voters(cluster: &Cluster) {
    let mut expected: Vec<_> = cluster.nodes().iter().map(|node| (node.peer(), true)).collect();
    expected.sort();
    wait_until_eq(expected, async || {
        let members = members(cluster, 0).await.into_iter();
        let mut found: Vec<_> = members.map(|(_, peer, is_voter)| (peer, is_voter)).collect();
        found.sort();
        found
    })
    .await;
}

/// Creates three nodes with the data directories in `cluster/NAME.tar.gz`, and does not start them.
/// Node 2 lacks the last write. The nodes get new addresses, and find each other through `--peers`.
pub(crate) async fn prepare_stopped_cluster(name: &str, options: &Options) -> Cluster {
    let cluster = Cluster::prepare(3, options).await;
    let archive = data().join(format!("cluster/{name}.tar.gz"));
    for (at, node) in cluster.nodes().iter().enumerate() {
        std::fs::create_dir_all(node.data_dir()).unwrap();
        let mut tar = Command::new("tar");
        tar.args(["--strip-components=1", "-xzf"]).arg(&archive).arg("-C").arg(node.data_dir());
        assert!(tar.arg(format!("node-{at}")).status().expect("tar runs").success(), "{tar:?}");
    }
    cluster
}

/// Waits until each of these nodes has reached the lowest feature level that this build supports.
pub(crate) async fn wait_for_floor(cluster: &Cluster, nodes: &[usize]) {
    for &at in nodes {
        wait_until(&format!("the floor level on node {at}"), READY_TIMEOUT, async || {
            (feature_level(cluster, at).await >= u64::from(FLOOR_LEVEL)).then_some(())
        })
        .await;
    }
}
