//! Tests of the snapshot sender and receiver over a slow, unreliable link.

use std::fs::File;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use openraft::vote::RaftLeaderId;
use parking_lot::Mutex;
use quorate_core::command::{
    Cause, Command, ConfigMetadata, Presence, Proposal, ProposalId, Publish, WriteSource,
};
use quorate_core::content::{ContentType, Md5};
use quorate_core::file_io::slow_delete;
use quorate_core::key::{DataId, Group, GroupKey, NamespaceId};
use quorate_core::store::Store;
use quorate_core::time::{LogTime, Revision, Timestamp};
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

use super::receiver::{ReceiveAction, SnapshotChunk, SnapshotReceiver};
use super::transfers::SnapshotTransfers;
use super::*;
use crate::host::Host;
use crate::snapshot::SnapshotDir;
use crate::types::log_id;

fn vote() -> Vote {
    Vote { leader_id: RaftLeaderId::new(3, 1), committed: true }
}

/// Returns incompressible bytes.
fn noise(mut seed: u64, count: usize) -> Bytes {
    let next = || {
        seed ^= seed << 13;
        seed ^= seed >> 7;
        seed ^= seed << 17;
        seed.to_le_bytes()
    };
    std::iter::repeat_with(next).flatten().take(count).collect()
}

/// Builds a snapshot of about 1 MiB at this index.
fn snapshot(dir: &SnapshotDir, index: u64) -> RaftSnapshot {
    let store = Store::default();
    for number in 0..4_u64 {
        let content = noise(index * 10 + number + 1, 256 << 10);
        let data_id = DataId::parse(&number.to_string()).unwrap();
        let command = Command::Publish(Publish {
            key: GroupKey::new(&NamespaceId::public(), &Group::parse("g").unwrap(), &data_id),
            md5: Md5::compute(&content),
            content,
            content_type: ContentType::Text,
            metadata: ConfigMetadata::default(),
            source: WriteSource::default(),
            expected: None,
            presence: Presence::Any,
            cause: Cause::Publish,
        });
        let proposal = Proposal { id: ProposalId::default(), time: Timestamp::at(1), command };
        store.apply().proposal(Revision(number + 1), &proposal);
    }
    store.apply().set_applied(1, index, Revision(index + 1));
    let last_log_id = Some(log_id(1, index));
    let meta = SnapshotMeta { last_log_id, last_membership: Default::default() };
    dir.build(&Host::default(), store.snapshot(), meta, LogTime(0)).unwrap()
}

fn directory() -> (TempDir, Arc<SnapshotDir>) {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = SnapshotDir::open(temp_dir.path(), Arc::new(OnceLock::from(7))).unwrap();
    (temp_dir, Arc::new(dir))
}

/// A node that receives snapshots over an unreliable link.
struct Peer {
    temp_dir: TempDir,
    dir: Arc<SnapshotDir>,
    receiver: Mutex<Arc<SnapshotReceiver>>,
    calls: AtomicU64,
    carried: AtomicU64,
    /// The duration of each call.
    latency: Duration,
}

impl Peer {
    fn new(latency: Duration) -> Arc<Self> {
        let (temp_dir, dir) = directory();
        let receiver = Mutex::new(Arc::new(SnapshotReceiver::new(&dir)));
        let calls = AtomicU64::new(0);
        let carried = AtomicU64::new(0);
        Arc::new(Self { temp_dir, dir, receiver, calls, carried, latency })
    }

    fn restart(&self) {
        *self.receiver.lock() = Arc::new(SnapshotReceiver::new(&self.dir));
    }

    /// Handles one snapshot RPC. Given the call's number, `faults` returns whether the request is
    /// lost and whether the response is lost.
    async fn handle(
        self: Arc<Self>,
        message: generated::SnapshotPut,
        faults: fn(u64) -> [bool; 2],
    ) -> Result<generated::SnapshotHeld, Status> {
        sleep(self.latency).await;
        self.carried.fetch_add(message.bytes.len() as u64, Ordering::Relaxed);
        let [is_lost, is_response_lost] = faults(self.calls.fetch_add(1, Ordering::Relaxed));
        let lost = || Status::unavailable("connection lost");
        if is_lost {
            return Err(lost());
        }
        let position =
            message.head.as_ref().and_then(|header| header.last_log_id).map(log_id_from_wire);
        let next = self.receiver.lock().receive_chunk(&message.try_into()?)?;
        if is_response_lost {
            return Err(lost());
        }
        let (received_prefix, vote) = match next {
            ReceiveAction::Acknowledge(received_prefix) => (received_prefix, None),
            // `Await` follows if the response to the last call was lost.
            ReceiveAction::Install(..) | ReceiveAction::Await(_) => {
                let received = self.dir.received(position);
                let received = received.map_err(|error| Status::data_loss(error.to_string()))?;
                self.dir.install(
                    &SnapshotMeta { last_log_id: position, ..Default::default() },
                    &received,
                )?;
                self.restart();
                (Prefix::default(), Some(vote_to_wire(&vote())))
            }
        };
        Ok(generated::SnapshotHeld {
            bytes: received_prefix.bytes,
            checksum: received_prefix.checksum,
            vote,
        })
    }

    async fn get(
        self: &Arc<Self>,
        snapshot: &RaftSnapshot,
        faults: fn(u64) -> [bool; 2],
    ) -> Result<Vote, Status> {
        let host = Host::default();
        let file = Arc::new(snapshot.snapshot.open().unwrap());
        let header = header_to_wire(&vote(), snapshot);
        let hold = SnapshotTransfers::default().begin(2, 1, 1);
        let mut sender = SnapshotSender::new(&host, file, header, &hold);
        sender.run(|message| Arc::clone(self).handle(message, faults).boxed()).await
    }

    /// Returns the number of snapshot bytes sent to this peer, and resets the count.
    fn carried(&self) -> u64 {
        self.carried.swap(0, Ordering::Relaxed)
    }

    /// Deletes the discarded files, and returns the names of the files left in the snapshot directory.
    fn files(&self) -> Vec<String> {
        slow_delete::delete_discarded(self.temp_dir.path(), &mut || Ok(())).unwrap();
        let entries = std::fs::read_dir(self.temp_dir.path()).unwrap();
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn transfer_resumes_after_repeated_failures_on_slow_link() {
    let (_temp_dir, leader) = directory();
    let snapshot = snapshot(&leader, 5);
    let peer = Peer::new(Duration::from_secs(20));
    let started = Instant::now();
    let sent = peer.get(&snapshot, |call| [call % 7 == 3, call % 5 == 4]).await;
    assert_eq!(sent.unwrap(), vote());
    assert!(started.elapsed() > Duration::from_mins(20), "{:?}", started.elapsed());
    let carried = peer.carried();
    let size = snapshot.snapshot.size_bytes();
    assert!(carried < size * 3 / 2, "{carried} bytes for {size}");
    assert_eq!(peer.dir.current().unwrap().meta.last_log_id, snapshot.meta.last_log_id);
    assert_eq!(peer.files().len(), 1, "{:?}", peer.files());
}

#[tokio::test(start_paused = true)]
async fn partial_file_survives_restart_and_resumes_only_same_snapshot() {
    let (_temp_dir, leader) = directory();
    let first = snapshot(&leader, 5);
    let second = snapshot(&leader, 6);
    let size = first.snapshot.size_bytes();
    let peer = Peer::new(Duration::ZERO);
    // The link breaks after six chunks, of 16 to 512 KiB.
    let is_cut = |call| [call > 6, false];
    peer.get(&first, is_cut).await.unwrap_err();
    let carried = peer.carried();
    assert!(carried > size / 2, "{carried} of {size} bytes");
    peer.restart();
    peer.calls.store(0, Ordering::Relaxed);
    assert_eq!(peer.get(&first, |_| [false; 2]).await.unwrap(), vote());
    assert!(peer.carried() < size / 2);

    peer.calls.store(0, Ordering::Relaxed);
    peer.get(&first, is_cut).await.unwrap_err();
    peer.carried();
    assert_eq!(peer.get(&second, |_| [false; 2]).await.unwrap(), vote());
    assert_eq!(
        peer.carried(),
        second.snapshot.size_bytes(),
        "a different snapshot is sent in full"
    );
    assert_eq!(peer.dir.current().unwrap().meta.last_log_id, second.meta.last_log_id);
}

#[tokio::test(start_paused = true)]
async fn corrupt_file_is_discarded_without_install() {
    let (_temp_dir, leader) = directory();
    let snapshot = snapshot(&leader, 5);
    let peer = Peer::new(Duration::ZERO);
    peer.get(&snapshot, |call| [call > 2, false]).await.unwrap_err();
    // Flip a bit in the data that was already received and written.
    let path = peer.dir.partial();
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[1000] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    let error = peer.get(&snapshot, |_| [false; 2]).await.unwrap_err();
    assert_eq!((error.code(), peer.dir.current().is_none()), (Code::DataLoss, true));
    assert_eq!(peer.files(), Vec::<String>::new());
    peer.restart();
    assert_eq!(peer.get(&snapshot, |_| [false; 2]).await.unwrap(), vote());
}

#[tokio::test(start_paused = true)]
async fn transfer_fails_at_once_when_sent_file_is_truncated() {
    let (_temp_dir, leader) = directory();
    let snapshot = snapshot(&leader, 5);
    let size = snapshot.snapshot.size_bytes();
    let file = File::options().write(true).open(snapshot.snapshot.path()).unwrap();
    let peer = Peer::new(Duration::ZERO);
    let started = Instant::now();
    // The peer retains its partial file, so later attempts also cover a resumed transfer.
    for truncated in [size - 1, size / 2, 100, 0] {
        file.set_len(truncated).unwrap();
        let error = peer.get(&snapshot, |_| [false; 2]).await.unwrap_err();
        assert!(error.message().contains("truncated"), "{truncated}: {error}");
    }
    assert_eq!(started.elapsed(), Duration::ZERO, "the sender retried");
}

#[tokio::test(start_paused = true)]
async fn abandoned_partial_file_is_deleted() {
    let (_temp_dir, leader) = directory();
    let snapshot = snapshot(&leader, 5);
    let peer = Peer::new(Duration::ZERO);
    peer.get(&snapshot, |call| [call > 2, false]).await.unwrap_err();
    peer.restart();
    let receiver = Arc::clone(&peer.receiver.lock());
    tokio::time::advance(Duration::from_mins(50)).await;
    assert!(!receiver.is_abandoned());
    receiver.delete_abandoned();
    assert_eq!(peer.files(), ["incoming.part"]);
    tokio::time::advance(Duration::from_mins(11)).await;
    assert!(receiver.is_abandoned());
    receiver.delete_abandoned();
    assert_eq!(peer.files(), Vec::<String>::new());
    assert!(!receiver.is_abandoned());
}

fn chunk(header: &generated::SnapshotHead, offset: Option<u64>, bytes: Bytes) -> SnapshotChunk {
    generated::SnapshotPut { head: Some(header.clone()), offset, bytes }.try_into().unwrap()
}

#[tokio::test]
async fn receiver_does_not_share_install_outcome_with_later_term() {
    let (_leader_dir, leader) = directory();
    let snapshot = snapshot(&leader, 5);
    let (_temp_dir, dir) = directory();
    let receiver = SnapshotReceiver::new(&dir);
    let header = header_to_wire(&vote(), &snapshot);
    let bytes = std::fs::read(snapshot.snapshot.path()).unwrap();
    receiver.receive_chunk(&chunk(&header, Some(0), bytes.into())).unwrap();
    let end =
        receiver.receive_chunk(&chunk(&header, Some(header.size_bytes), Bytes::new())).unwrap();
    let ReceiveAction::Install(outcome, _) = end else { panic!("{end:?}") };
    dir.received(snapshot.meta.last_log_id).unwrap();
    assert!(matches!(
        receiver.receive_chunk(&chunk(&header, None, Bytes::new())),
        Ok(ReceiveAction::Await(_))
    ));

    // The same node is re-elected while its snapshot is being installed. Raft rejects the old vote
    // by responding with the new one. The new term's transfer must not get that result, which it
    // would read as success.
    let reelected = Vote { leader_id: RaftLeaderId::new(4, 1), committed: true };
    let query = chunk(&header_to_wire(&reelected, &snapshot), None, Bytes::new());
    assert_eq!(receiver.receive_chunk(&query).unwrap_err().code(), Code::Unavailable);
    outcome.send_replace(Some(Ok(reelected)));
    let next = receiver.receive_chunk(&query).unwrap();
    assert!(matches!(next, ReceiveAction::Acknowledge(Prefix { bytes: 0, .. })), "{next:?}");
}

#[tokio::test]
async fn receiver_rejects_first_part_when_snapshot_cannot_fit() {
    let (_leader_dir, leader) = directory();
    let header = header_to_wire(&vote(), &snapshot(&leader, 5));
    let header = generated::SnapshotHead { size_bytes: u64::MAX, ..header };
    let (_temp_dir, dir) = directory();
    let rejected = SnapshotReceiver::new(&dir)
        .receive_chunk(&chunk(&header, Some(0), noise(1, 1000)))
        .unwrap_err();
    assert_eq!(rejected.code(), Code::ResourceExhausted);
    assert_eq!(dir.partial().metadata().unwrap().len(), 0);
}

#[tokio::test(start_paused = true)]
async fn sender_resumes_within_a_second_after_disk_is_freed() {
    let (_temp_dir, leader) = directory();
    let snapshot = snapshot(&leader, 5);
    let peer = Peer::new(Duration::ZERO);
    let host = Host::default();
    let hold = SnapshotTransfers::default().begin(2, 1, 1);
    let file = Arc::new(snapshot.snapshot.open().unwrap());
    let mut sender = SnapshotSender::new(&host, file, header_to_wire(&vote(), &snapshot), &hold);
    let freed = Instant::now() + Duration::from_secs(8);
    let sent = sender.run(|message| {
        if Instant::now() < freed && !message.bytes.is_empty() {
            return std::future::ready(Err(Status::resource_exhausted("disk full"))).boxed();
        }
        Arc::clone(&peer).handle(message, |_| [false; 2]).boxed()
    });
    assert_eq!(sent.await.unwrap(), vote());
    assert!(freed.elapsed() < Duration::from_secs(1), "{:?}", freed.elapsed());
}

/// Transfers a snapshot, and returns the size of each chunk. `latency` is the round trip plus the fsync.
async fn chunk_sizes(latency: Duration, bytes_per_second: u32) -> Vec<u32> {
    let (_temp_dir, leader) = directory();
    let snapshot = snapshot(&leader, 5);
    let peer = Peer::new(latency);
    let host = Host::default();
    let file = Arc::new(snapshot.snapshot.open().unwrap());
    let hold = SnapshotTransfers::default().begin(2, 1, 1);
    let mut sizes = Vec::new();
    let mut sender = SnapshotSender::new(&host, file, header_to_wire(&vote(), &snapshot), &hold);
    let put = |message: generated::SnapshotPut| {
        let size = u32::try_from(message.bytes.len()).unwrap();
        sizes.push(size);
        let response = Arc::clone(&peer).handle(message, |_| [false; 2]);
        sleep(Duration::from_secs(size.into()) / bytes_per_second).then(|()| response).boxed()
    };
    sender.run(put).await.unwrap();
    sizes
}

#[tokio::test(start_paused = true)]
async fn chunks_grow_regardless_of_latency() {
    let expected = chunk_sizes(Duration::ZERO, 100 << 20).await;
    assert!(expected.contains(&(512 << 10)), "{expected:?}");
    for latency in [200, 250, 600, 1250, 5000].map(Duration::from_millis) {
        assert_eq!(chunk_sizes(latency, 100 << 20).await, expected, "{latency:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn chunks_stay_small_on_slow_link() {
    for (bytes_per_second, largest_kib) in [(1000, 16), (16_000, 32), (128_000, 64)] {
        let sizes = chunk_sizes(Duration::from_millis(50), bytes_per_second).await;
        assert_eq!(sizes.into_iter().max(), Some(largest_kib << 10), "{bytes_per_second}");
    }
}
