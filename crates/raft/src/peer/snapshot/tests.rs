//! Tests of the snapshot sender and receiver over a slow, unreliable link.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use openraft::vote::RaftLeaderId;
use parking_lot::Mutex;
use quorate_core::command::{
    Cause, Command, Describe, Presence, Proposal, ProposalId, Publish, Writer,
};
use quorate_core::content::{ContentType, Md5};
use quorate_core::key::{DataId, Group, GroupKey, NamespaceId};
use quorate_core::store::Store;
use quorate_core::time::{Revision, Stamp};
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

use super::receiver::{Next, Receiver, SentPart};
use super::underway::Underway;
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
            md5: Md5::of(&content),
            content,
            content_type: ContentType::Text,
            describe: Describe::default(),
            writer: Writer::default(),
            expected: None,
            presence: Presence::Any,
            cause: Cause::Publish,
        });
        let proposal = Proposal { id: ProposalId::default(), time: Stamp::at(1), command };
        store.apply().proposal(Revision(number + 1), &proposal);
    }
    store.apply().mark(1, index, Revision(index + 1));
    let last_log_id = Some(log_id(1, index));
    let meta = SnapshotMeta { last_log_id, last_membership: Default::default() };
    dir.build(&Host::default(), &store.freeze(), meta).unwrap()
}

fn directory() -> (TempDir, Arc<SnapshotDir>) {
    let home = tempfile::tempdir().unwrap();
    let dir = SnapshotDir::open(home.path(), Arc::new(OnceLock::from(7))).unwrap();
    (home, Arc::new(dir))
}

/// A node that receives snapshots over an unreliable link.
struct Peer {
    home: TempDir,
    dir: Arc<SnapshotDir>,
    receiver: Mutex<Arc<Receiver>>,
    calls: AtomicU64,
    carried: AtomicU64,
    /// The duration of each call.
    takes: Duration,
}

impl Peer {
    fn new(takes: Duration) -> Arc<Self> {
        let (home, dir) = directory();
        let receiver = Mutex::new(Arc::new(Receiver::new(&dir)));
        let (calls, carried) = (AtomicU64::new(0), AtomicU64::new(0));
        Arc::new(Self { home, dir, receiver, calls, carried, takes })
    }

    fn restart(&self) {
        *self.receiver.lock() = Arc::new(Receiver::new(&self.dir));
    }

    /// Handles one call. `breaks` returns whether the request and the response are lost.
    async fn answer(
        self: Arc<Self>,
        message: wire::SnapshotPut,
        breaks: fn(u64) -> [bool; 2],
    ) -> Result<wire::SnapshotHeld, Status> {
        sleep(self.takes).await;
        self.carried.fetch_add(message.bytes.len() as u64, Ordering::Relaxed);
        let [is_lost, is_unanswered] = breaks(self.calls.fetch_add(1, Ordering::Relaxed));
        let lost = || Status::unavailable("connection lost");
        if is_lost {
            return Err(lost());
        }
        let position = message.head.as_ref().and_then(|head| head.last_log_id).map(id_in);
        let next = self.receiver.lock().take(&message.try_into()?)?;
        if is_unanswered {
            return Err(lost());
        }
        let (held, vote) = match next {
            Next::Held(held) => (held, None),
            Next::Install(..) => {
                let received = self.dir.received(position);
                let received = received.map_err(|error| Status::data_loss(error.to_string()))?;
                self.dir.install(
                    &SnapshotMeta { last_log_id: position, ..Default::default() },
                    &received,
                )?;
                self.restart();
                (Prefix::default(), Some(vote_out(&vote())))
            }
            Next::Await(_) => {
                return Err(Status::unavailable("unexpected wait for an installation"));
            }
        };
        Ok(wire::SnapshotHeld { bytes: held.bytes, checksum: held.checksum, vote })
    }

    async fn get(
        self: &Arc<Self>,
        snapshot: &RaftSnapshot,
        breaks: fn(u64) -> [bool; 2],
    ) -> Result<Vote, Status> {
        let host = Host::default();
        let file = Arc::new(File::open(snapshot.snapshot.path()).unwrap());
        let head = head_out(&vote(), snapshot);
        let hold = Underway::default().begin(2, 1, 1);
        let mut sender = Sender::new(&host, file, head, &hold);
        sender.run(|message| Arc::clone(self).answer(message, breaks).boxed()).await
    }

    /// Returns the bytes received since the last call.
    fn carried(&self) -> u64 {
        self.carried.swap(0, Ordering::Relaxed)
    }

    /// Returns the names of all files.
    fn files(&self) -> Vec<String> {
        removal::clear(self.home.path(), &mut || Ok(())).unwrap();
        let entries = std::fs::read_dir(self.home.path()).unwrap();
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_transfer_that_breaks_off_again_and_again_goes_on_where_it_was() {
    let (_home, leader) = directory();
    let snapshot = snapshot(&leader, 5);
    let peer = Peer::new(Duration::from_secs(20));
    let begun = Instant::now();
    let sent = peer.get(&snapshot, |call| [call % 7 == 3, call % 5 == 4]).await;
    assert_eq!(sent.unwrap(), vote());
    assert!(begun.elapsed() > Duration::from_mins(20), "{:?}", begun.elapsed());
    let (carried, size) = (peer.carried(), snapshot.snapshot.size_bytes());
    assert!(carried < size * 3 / 2, "{carried} bytes for {size}");
    assert_eq!(peer.dir.current().unwrap().meta.last_log_id, snapshot.meta.last_log_id);
    assert_eq!(peer.files().len(), 1, "{:?}", peer.files());
}

#[tokio::test(start_paused = true)]
async fn what_came_outlives_the_process_and_is_used_for_the_same_file_alone() {
    let (_home, leader) = directory();
    let (first, second) = (snapshot(&leader, 5), snapshot(&leader, 6));
    let size = first.snapshot.size_bytes();
    let peer = Peer::new(Duration::ZERO);
    // The link breaks after chunks of 128, 256 and 512 KiB.
    let is_cut = |call| [call > 3, false];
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
async fn a_file_that_is_not_whole_is_never_installed_and_does_not_stay() {
    let (_home, leader) = directory();
    let snapshot = snapshot(&leader, 5);
    let peer = Peer::new(Duration::ZERO);
    peer.get(&snapshot, |call| [call > 2, false]).await.unwrap_err();
    // Flip a bit in the data that was already received and written.
    let path = peer.dir.partial();
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[1000] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    let refused = peer.get(&snapshot, |_| [false; 2]).await.unwrap_err();
    assert_eq!((refused.code(), peer.dir.current().is_none()), (Code::DataLoss, true));
    assert_eq!(peer.files(), Vec::<String>::new());
    peer.restart();
    assert_eq!(peer.get(&snapshot, |_| [false; 2]).await.unwrap(), vote());
}

#[tokio::test(start_paused = true)]
async fn a_beginning_that_nobody_goes_on_with_is_removed() {
    let (_home, leader) = directory();
    let snapshot = snapshot(&leader, 5);
    let peer = Peer::new(Duration::ZERO);
    peer.get(&snapshot, |call| [call > 2, false]).await.unwrap_err();
    peer.restart();
    let receiver = Arc::clone(&peer.receiver.lock());
    tokio::time::advance(Duration::from_mins(50)).await;
    assert!(!receiver.is_left());
    receiver.sweep();
    assert_eq!(peer.files(), ["incoming.part"]);
    tokio::time::advance(Duration::from_mins(11)).await;
    assert!(receiver.is_left());
    receiver.sweep();
    assert_eq!(peer.files(), Vec::<String>::new());
    assert!(!receiver.is_left());
}

fn part(head: &wire::SnapshotHead, offset: Option<u64>, bytes: Bytes) -> SentPart {
    wire::SnapshotPut { head: Some(head.clone()), offset, bytes }.try_into().unwrap()
}

#[tokio::test]
async fn receiver_does_not_share_install_outcome_with_later_term() {
    let (_leader_home, leader) = directory();
    let snapshot = snapshot(&leader, 5);
    let (_home, dir) = directory();
    let receiver = Receiver::new(&dir);
    let head = head_out(&vote(), &snapshot);
    let bytes = std::fs::read(snapshot.snapshot.path()).unwrap();
    receiver.take(&part(&head, Some(0), bytes.into())).unwrap();
    let end = receiver.take(&part(&head, Some(head.size_bytes), Bytes::new())).unwrap();
    let Next::Install(outcome, _) = end else { panic!("{end:?}") };
    dir.received(snapshot.meta.last_log_id).unwrap();
    assert!(matches!(receiver.take(&part(&head, None, Bytes::new())), Ok(Next::Await(_))));

    // The same node is re-elected. Raft rejects the old vote by responding with the new one, which
    // the new leader would read as success.
    let reelected = Vote { leader_id: RaftLeaderId::new(4, 1), committed: true };
    let query = part(&head_out(&reelected, &snapshot), None, Bytes::new());
    assert_eq!(receiver.take(&query).unwrap_err().code(), Code::Unavailable);
    outcome.send_replace(Some(Ok(reelected)));
    let next = receiver.take(&query).unwrap();
    assert!(matches!(next, Next::Held(Prefix { bytes: 0, .. })), "{next:?}");
}

#[tokio::test]
async fn receiver_rejects_first_part_when_snapshot_cannot_fit() {
    let (_leader_home, leader) = directory();
    let head = head_out(&vote(), &snapshot(&leader, 5));
    let head = wire::SnapshotHead { size_bytes: u64::MAX, ..head };
    let (_home, dir) = directory();
    let rejected = Receiver::new(&dir).take(&part(&head, Some(0), noise(1, 1000))).unwrap_err();
    assert_eq!(rejected.code(), Code::ResourceExhausted);
    assert_eq!(dir.partial().metadata().unwrap().len(), 0);
}

#[tokio::test(start_paused = true)]
async fn sender_resumes_within_a_second_after_disk_is_freed() {
    let (_home, leader) = directory();
    let snapshot = snapshot(&leader, 5);
    let peer = Peer::new(Duration::ZERO);
    let (host, hold) = (Host::default(), Underway::default().begin(2, 1, 1));
    let file = Arc::new(File::open(snapshot.snapshot.path()).unwrap());
    let mut sender = Sender::new(&host, file, head_out(&vote(), &snapshot), &hold);
    let freed = Instant::now() + Duration::from_secs(8);
    let sent = sender.run(|message| {
        if Instant::now() < freed && !message.bytes.is_empty() {
            return std::future::ready(Err(Status::resource_exhausted("disk full"))).boxed();
        }
        Arc::clone(&peer).answer(message, |_| [false; 2]).boxed()
    });
    assert_eq!(sent.await.unwrap(), vote());
    assert!(freed.elapsed() < Duration::from_secs(1), "{:?}", freed.elapsed());
}
