//! Tests of the wait for the peers' instances, in steps of one second.

use super::*;

const FIRST: NodeId = 1;
const SECOND: NodeId = 2;
const SET: SetTransfer = SetTransfer::Own(SetId { node: FIRST, epoch: 1 });

/// A node with two peers.
struct WaitingNode {
    wait: InstanceWait,
    sample: WaitSample,
}

impl WaitingNode {
    /// Returns a ready node that has just started, and whose peers respond and are ready.
    fn starting() -> Self {
        let sample = WaitSample {
            elapsed: Duration::from_secs(1),
            peers: [(FIRST, true), (SECOND, true)].into(),
            is_member: true,
            is_ready: true,
            has_caught_up: true,
            has_ready_peer: true,
        };
        Self { wait: InstanceWait::default(), sample }
    }

    fn synced() -> Self {
        let node = Self::starting();
        node.deliver(FIRST);
        node.deliver(SECOND);
        assert!(node.run(1).is_idle);
        node
    }

    fn run(&self, seconds: u32) -> WaitStatus {
        for _ in 0..seconds {
            if self.wait.check(&self.sample) {
                self.wait.mark_settled();
            }
        }
        self.wait.status()
    }

    fn deliver(&self, id: NodeId) {
        self.wait.record_delivery(id, Delivery::Complete);
    }

    fn receive(&self, transfer: SetTransfer, since: u64, bytes: u64) {
        self.wait.record_bytes(FIRST, transfer, TransferPosition { since, bytes });
    }

    fn silence(&mut self, id: NodeId) {
        self.sample.peers.insert(id, false);
        self.wait.record_delivery(id, Delivery::Incomplete);
    }

    /// Returns the seconds until the node serves its lists, while `each_second` drives the first peer.
    fn seconds_until_served(&self, mut each_second: impl FnMut(u64)) -> Option<u64> {
        (1..100).find(|second| {
            each_second(*second);
            self.run(1).has_lists
        })
    }
}

#[test]
fn advancing_transfer_has_no_time_limit() {
    let positions: [fn(u64) -> (u64, u64); 2] = [|second| (second, 9), |second| (0, second)];
    for position in positions {
        let node = WaitingNode::starting();
        node.deliver(SECOND);
        let advance = |second| node.receive(SET, position(second).0, position(second).1);
        assert_eq!(node.seconds_until_served(advance), None);
        assert!(!node.wait.status().is_settled, "the cache fallback must not interrupt it");
        node.deliver(FIRST);
        assert!(node.run(1).has_lists && !node.wait.is_stalled(FIRST));
    }
}

#[test]
fn retries_end_wait_with_alarm_until_delivery() {
    let node = WaitingNode::starting();
    node.deliver(SECOND);
    let retry = |second| node.receive(SET, 0, 1000 + second % 2);
    assert_eq!(node.seconds_until_served(retry), Some(6));
    assert!(node.wait.is_stalled(FIRST) && !node.wait.is_stalled(SECOND));
    node.receive(SET, 7, 1);
    assert!(node.run(1).has_lists, "a node waits only once for a peer");
    node.deliver(FIRST);
    assert!(!node.wait.is_stalled(FIRST));
}

#[test]
fn full_sync_counts_as_progress_only_once() {
    let node = WaitingNode::starting();
    node.deliver(SECOND);
    let repeat_full_sync = |second| node.receive(SET, (second - 1) % 10, 1);
    assert_eq!(node.seconds_until_served(repeat_full_sync), Some(25));
}

#[test]
fn crash_loop_of_starting_peer_ends_wait_without_alarm() {
    let node = WaitingNode::starting();
    node.deliver(SECOND);
    let restart = |epoch| {
        node.wait.record_delivery(FIRST, Delivery::Incomplete);
        node.receive(SetTransfer::Own(SetId { node: FIRST, epoch }), 0, 1);
        node.wait.record_delivery(FIRST, Delivery::WithoutCache);
    };
    assert_eq!(node.seconds_until_served(restart), Some(6));
    assert!(!node.wait.is_stalled(FIRST));
}

#[test]
fn silent_peer_ends_wait_without_alarm() {
    let mut node = WaitingNode::starting();
    node.deliver(SECOND);
    node.silence(FIRST);
    assert_eq!(node.seconds_until_served(|_| {}), Some(3));
    assert!(!node.wait.is_stalled(FIRST));
}

#[test]
fn running_node_waits_for_no_returning_or_new_peer() {
    let mut node = WaitingNode::synced();
    node.silence(FIRST);
    node.run(20);
    node.sample.peers.extend([(FIRST, true), (3, true)]);
    node.receive(SET, 0, 1);
    let status = node.run(1);
    assert!(status.has_lists && status.is_idle);
}

#[test]
fn isolated_node_serves_until_peer_responds() {
    let mut node = WaitingNode::synced();
    node.silence(FIRST);
    node.silence(SECOND);
    node.sample.is_ready = false;
    node.run(4);
    node.wait.record_isolation();
    assert!(node.run(60).has_lists);
    node.receive(SET, 0, 1);
    assert!(!node.wait.status().has_lists);
    node.deliver(FIRST);
    assert!(node.wait.status().has_lists, "a dead peer must not stop the reads");
    node.sample.is_ready = true;
    assert!(node.run(3).is_idle);
}

#[test]
fn node_without_leader_serves_cache_until_peer_starts() {
    let mut node = WaitingNode::starting();
    node.silence(FIRST);
    node.silence(SECOND);
    node.sample.is_ready = false;
    assert_eq!(node.seconds_until_served(|_| {}), Some(11));
    assert!(node.run(600).has_lists);
    node.wait.record_delivery(FIRST, Delivery::WithoutCache);
    node.sample.peers.insert(FIRST, true);
    assert!(node.run(1).has_lists);
    node.receive(SetTransfer::Copy { set: SetId::default(), has_cache: true }, 0, 1);
    assert!(!node.wait.status().has_lists);
    node.deliver(FIRST);
    assert!(node.wait.status().has_lists);
}

#[test]
fn waiting_node_is_needed_only_without_ready_peer() {
    let mut node = WaitingNode::starting();
    for (second, has_ready_peer) in [(0, true), (1, false), (2, true)] {
        node.sample.has_ready_peer = has_ready_peer;
        node.receive(SET, second, 1);
        assert_eq!(node.run(3).is_needed, !has_ready_peer);
    }
}
