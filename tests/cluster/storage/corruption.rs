//! Recovery from files that were truncated, corrupted or deleted while the node was down.

use std::fs;
use std::path::{Path, PathBuf};

use crate::harness::{Cluster, Key, Options, READY_TIMEOUT, ReadConsistency, TestRng};

/// Lists all files under `directory` recursively, sorted by path. A missing directory has none.
pub(crate) fn files_under(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten() {
        let path = entry.expect("a directory entry").path();
        if path.is_dir() {
            files.extend(files_under(&path));
        } else {
            files.push(path);
        }
    }
    files.sort();
    files
}

/// Starts a single node, publishes `count` configs, and kills it.
async fn killed_node(options: &Options, count: usize) -> (Cluster, Vec<(Key, String)>) {
    let mut cluster = Cluster::start_standalone(options).await;
    let mut configs = Vec::new();
    for number in 0..count {
        let config =
            (Key::new(format!("datum-{number}")), format!("needle-{number}. {number:0900}"));
        cluster.client(0).publish(&config.0, &config.1).await.acknowledged();
        configs.push(config);
    }
    cluster.node(0).kill();
    (cluster, configs)
}

/// Restarts the node, and asserts that it has every config and accepts writes.
async fn assert_restarts_with(cluster: &mut Cluster, configs: &[(Key, String)]) {
    cluster.node(0).start();
    cluster.wait_ready().await;
    for (key, content) in configs {
        assert_eq!(cluster.client(0).read(key).await.as_ref(), Some(content), "{key:?}");
    }
    let key = Key::new("afterwards");
    cluster.client(0).publish(&key, "x").await.acknowledged();
    let response = cluster.client(0).get(&key, ReadConsistency::Linearizable).await.unwrap();
    assert_eq!(response.content(), Some("x"));
}

#[tokio::test]
#[ignore = "faults: corrupts files and restarts nodes"]
async fn corrupt_store_is_rebuilt() {
    let mut seed = TestRng::new("damaged store");
    // Once with snapshots and a purged log, and once with neither.
    for (options, count) in [(Options::small_log(), 1200), (Options::default(), 100)] {
        let (mut cluster, configs) = killed_node(&options, count).await;
        for round in 0..3 {
            let files = files_under(&cluster.nodes()[0].data_dir().join("sled"));
            assert!(!files.is_empty(), "the store has no files");
            for path in &files {
                let mut bytes = fs::read(path).unwrap();
                for _ in 0..(bytes.len() / 64).min(2000) {
                    let at = seed.below(bytes.len());
                    bytes[at] = bytes[at].wrapping_add(u8::try_from(1 + seed.below(255)).unwrap());
                }
                fs::write(path, bytes).unwrap();
            }
            println!("round {round}: damaged {files:?}");
            assert_restarts_with(&mut cluster, &configs).await;
            cluster.node(0).kill();
        }
        fs::remove_dir_all(cluster.nodes()[0].data_dir().join("sled")).unwrap();
        assert_restarts_with(&mut cluster, &configs).await;
    }
}

#[tokio::test]
#[ignore = "faults: corrupts files and restarts nodes"]
async fn follower_converges_after_store_corruption() {
    let mut cluster = Cluster::start(3).await;
    for number in 0..100 {
        let key = Key::new(format!("datum-{number}"));
        cluster.client(number % 3).publish(&key, &format!("{number}")).await.acknowledged();
    }
    cluster.wait_converged().await;
    let damaged = cluster.followers().await[0];
    cluster.node(damaged).kill();
    for path in files_under(&cluster.nodes()[damaged].data_dir().join("sled")) {
        let bytes = fs::read(&path).unwrap();
        fs::write(&path, bytes.iter().map(|byte| !byte).collect::<Vec<u8>>()).unwrap();
    }
    cluster.node(damaged).start();
    cluster.wait_ready().await;
    cluster.wait_converged().await;
    for number in 0..100 {
        let key = Key::new(format!("datum-{number}"));
        assert_eq!(cluster.client(damaged).read(&key).await, Some(format!("{number}")));
    }
}

/// Returns the path and bytes of the newest segment with records, and the offset of its last
/// nonzero byte.
pub(super) fn end_of_log(data: &Path) -> (PathBuf, Vec<u8>, usize) {
    let segments = files_under(&data.join("raft"));
    let last = |bytes: &[u8]| bytes.iter().rposition(|byte| *byte != 0);
    segments
        .into_iter()
        .rev()
        .find_map(|path| {
            let bytes = fs::read(&path).unwrap();
            // Skip a preallocated segment, which contains at most its file header.
            let end = last(&bytes).filter(|end| *end > 512)?;
            Some((path, bytes, end))
        })
        .expect("a segment with records")
}

/// Returns the path and bytes of the first segment, and an offset inside the record of config
/// `number` of [`killed_node`]. Finds the record by its size, because it may be encrypted.
fn find_in_log(data: &Path, number: usize) -> (PathBuf, Vec<u8>, usize) {
    const RECORD_HEADER_BYTES: usize = 29;
    let path = data.join("raft/00000001.seg");
    let bytes = fs::read(&path).unwrap();
    let length = |at: usize| u32::from_le_bytes(bytes[at..at + 4].try_into().unwrap()) as usize;
    // A segment of format version 2 has an encryption header.
    let first = if bytes[8] == 2 { 128 } else { 44 };
    let records = std::iter::successors(Some(first), |at| {
        (length(*at) > 0).then(|| at + RECORD_HEADER_BYTES + length(*at))
    });
    let record = records.filter(|at| length(*at) > 900).nth(number).expect("the config's record");
    (path, bytes, record + 200)
}

#[tokio::test]
#[ignore = "faults: corrupts files and restarts nodes"]
async fn torn_last_record_is_truncated() {
    let (mut cluster, configs) = killed_node(&Options::default(), 20).await;
    // Simulate a torn last write: the second half of the record never reached the disk.
    let (path, mut bytes, at) = find_in_log(&cluster.nodes()[0].data_dir(), 19);
    bytes[at + 40..].fill(0);
    fs::write(&path, bytes).unwrap();
    // Such a write is never applied, so the store must not have it.
    fs::remove_dir_all(cluster.nodes()[0].data_dir().join("sled")).unwrap();
    assert_restarts_with(&mut cluster, &configs[..19]).await;
    assert_eq!(cluster.client(0).read(&configs[19].0).await, None);
    // The truncation persists across another restart.
    cluster.node(0).kill();
    assert_restarts_with(&mut cluster, &configs[..19]).await;
}

#[tokio::test]
#[ignore = "faults: corrupts files and restarts nodes"]
async fn partial_trailing_record_is_truncated() {
    let (mut cluster, configs) = killed_node(&Options::default(), 20).await;
    let (path, mut bytes, end) = end_of_log(&cluster.nodes()[0].data_dir());
    // A length prefix followed by garbage.
    let partial_record = [0x40, 0x01, 0x00, 0x00, 0xde, 0xad, 0xbe, 0xef, 1, 2, 3, 4, 5, 6, 7, 8];
    // The last record's checksum or length may end in zero bytes, so leave a gap after the last
    // nonzero byte to keep that record intact.
    bytes[end + 16..end + 16 + partial_record.len()].copy_from_slice(&partial_record);
    fs::write(&path, bytes).unwrap();
    assert_restarts_with(&mut cluster, &configs).await;
}

#[tokio::test]
#[ignore = "faults: corrupts files and restarts nodes"]
async fn startup_fails_on_corruption_in_middle_of_log() {
    let (mut cluster, configs) = killed_node(&Options::default(), 50).await;
    let data = cluster.nodes()[0].data_dir();
    let (path, intact, at) = find_in_log(&data, 20);
    let mut bytes = intact.clone();
    bytes[at + 3] ^= 0x10;
    fs::write(&path, bytes).unwrap();

    cluster.node(0).start();
    let status = cluster.node(0).wait_exit(READY_TIMEOUT).await;
    assert!(!status.success(), "the node started on a corrupt log");
    let log = cluster.nodes()[0].log();
    let output = log.rsplit_once("---- start").expect("a start").1;
    let name = path.file_name().unwrap().to_str().unwrap();
    let line = output.lines().find(|line| line.contains(name));
    let line = line.unwrap_or_else(|| panic!("{name} is not named in:\n{output}"));
    // The reported offset is the start of the record, whose header and key precede the content.
    let offsets = line.split(|c: char| !c.is_ascii_digit()).filter_map(|run| run.parse().ok());
    let near = offsets.into_iter().any(|offset: usize| offset <= at && at - offset < 1024);
    assert!(near, "no offset near {at} in: {line}");

    // The node discarded nothing: it starts normally once the byte is restored.
    fs::write(&path, intact).unwrap();
    assert_restarts_with(&mut cluster, &configs).await;
}
