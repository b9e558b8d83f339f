//! Preallocation of the Raft log's next segment.

use std::fs;
use std::os::unix::fs::MetadataExt as _;

use crate::harness::{Cluster, Key, Node, Options, READY_TIMEOUT, wait_until};

const MIB: u64 = 1 << 20;

fn written_bytes(node: &Node) -> u64 {
    let counters = fs::read_to_string(format!("/proc/{}/io", node.id())).unwrap();
    counters.lines().find_map(|line| line.strip_prefix("wchar: ")).unwrap().parse().unwrap()
}

#[tokio::test]
async fn next_segment_is_reserved_at_startup_and_written_when_log_grows() {
    let mut cluster = Cluster::prepare_standalone(&Options::default().full_size_segments()).await;
    cluster.start_all();
    cluster.wait_ready().await;
    let node = &*cluster.node(0);
    let next = node.data_dir().join("raft/00000002.tmp");
    wait_until("the space of the next segment", READY_TIMEOUT, async || {
        (fs::metadata(&next).ok()?.blocks() * 512 >= 64 * MIB).then_some(())
    })
    .await;
    assert!(written_bytes(node) < 8 * MIB, "{} bytes", written_bytes(node));

    node.client().publish(&Key::new("large"), &"x".repeat(1536 << 10)).await.acknowledged();
    wait_until("the zeros of the next segment", READY_TIMEOUT, async || {
        (written_bytes(node) > 24 * MIB).then_some(())
    })
    .await;
}
