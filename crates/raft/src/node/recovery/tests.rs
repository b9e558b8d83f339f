//! Tests of opening a data directory.

use std::time::Duration;

use openraft::EntryPayload;
use openraft::storage::{IOFlushed, RaftLogStorage};
use prometheus_client::registry::Registry;
use quorate_core::command::{Command, Proposal, ProposalId};
use quorate_core::store::Store;
use quorate_core::time::{Revision, Timestamp, WallClock};

use super::sources::store_inconsistency;
use super::*;
use crate::host::Host;
use crate::membership::format;
use crate::node::Node;
use crate::node::connection_limit::ConnectionLimiter;
use crate::node::version::FEATURE_LEVEL;
use crate::peer::gate::AuthEnforcement;
use crate::snapshot::file_name;
use crate::types::{Entry, Member, StoredMembership};

pub(crate) fn settings(data_dir: &Path) -> NodeSettings {
    NodeSettings {
        data_dir: data_dir.to_owned(),
        local_member: Member::default(),
        peers: Vec::new(),
        join_only: false,
        ready_without_leader: false,
        command: "quorate cluster".to_owned(),
        hold_feature_level: false,
        auto_replace: false,
        history: crate::node::history_retention::HistoryRetention::default(),
        auto_replace_after: Duration::ZERO,
        secrets: Vec::new(),
        read_enforcement: |_, _| AuthEnforcement::Off,
        certificates: None,
        keyring: Arc::default(),
        heartbeat: Duration::ZERO,
        election_min: Duration::ZERO,
        election_max: Duration::ZERO,
        snapshot_threshold_bytes: 0,
        snapshot_interval: Duration::ZERO,
        log_keep_bytes: 0,
        segment_bytes: 65_536,
        wall_clock: WallClock::new(|| 0),
        orphan_protect_percent: 50,
        data_limits: Default::default(),
        host: Host::default(),
    }
}

/// Returns a data directory as left by a release with this feature level.
fn data_dir_at_level(level: u32) -> tempfile::TempDir {
    let temp_dir = tempfile::tempdir().unwrap();
    Identity::open(temp_dir.path()).unwrap();
    let store = Store::default();
    {
        let mut apply = store.apply();
        let id = ProposalId { origin: 1, nonce: 1, sequence: 1, floor: 0 };
        let command = Command::RaiseLevel { level };
        apply.proposal(Revision(2), &Proposal { id, time: Timestamp::at(1), command });
        let members = format::encode_stored(&StoredMembership::default());
        apply.set_membership(members.into());
        apply.set_applied(1, 1, Revision(2));
    }
    let dir = temp_dir.path().join("snapshot");
    std::fs::create_dir_all(&dir).unwrap();
    let path = dir.join(file_name(&log_id(1, 1)));
    quorate_core::store::snapshot::write(&store.snapshot(), 1, &path, |_| Ok(())).unwrap();
    temp_dir
}

#[test]
fn store_consistency_compares_complete_log_ids() {
    let id = |term, index| Some(log_id(term, index));
    for (applied, snapshot, last, is_consistent) in [
        (id(1, 5), None, id(1, 5), true),
        (id(1, 5), None, id(1, 9), true),
        (id(1, 9), None, id(1, 5), false),
        (id(1, 9), None, id(2, 5), true),
        (id(2, 5), None, id(1, 9), false),
        (id(1, 9), id(2, 5), id(2, 5), false),
        (id(2, 5), id(1, 9), id(2, 5), true),
        (id(2, 5), id(2, 5), None, true),
        (None, id(1, 1), None, false),
        (None, None, None, true),
    ] {
        let reason = store_inconsistency(applied, snapshot, last);
        assert_eq!(
            reason.is_none(),
            is_consistent,
            "{applied:?} {snapshot:?} {last:?}: {reason:?}"
        );
    }
}

#[tokio::test]
async fn start_truncates_log_tail_conflicting_with_snapshot() {
    // A snapshot of term 1 was installed, and a power loss undid the preceding truncation.
    let temp_dir = data_dir_at_level(FEATURE_LEVEL);
    let raft = temp_dir.path().join("raft");
    let (mut log, handle) = LogStore::open(&raft, LogOptions::default()).unwrap();
    let entry = |index| Entry { log_id: log_id(0, index), payload: EntryPayload::Blank };
    log.append((0..5).map(entry), IOFlushed::noop()).await.unwrap();
    handle.shutdown();
    let settings = NodeSettings {
        heartbeat: Duration::from_millis(100),
        election_min: Duration::from_millis(500),
        election_max: Duration::from_secs(1),
        snapshot_interval: Duration::from_hours(1),
        ..settings(temp_dir.path())
    };
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let limiter = ConnectionLimiter::new(16, 16);
    let node = Node::start(settings, listener, limiter, &mut Registry::default()).await.unwrap();
    // Wait for Raft's metrics, which it publishes shortly after it is created.
    let has_applied = |metrics: &openraft::RaftMetrics<_>| metrics.last_applied.is_some();
    let wait = node.inner.context.raft.wait(Some(Duration::from_secs(10)));
    wait.metrics(has_applied, "an entry is applied").await.unwrap();
    let status = node.status();
    assert_eq!((status.applied_index, status.last_index), (Some(1), Some(1)));
    node.stop().await;
}

#[test]
fn open_rejects_data_of_newer_release() {
    // Simulate a newer release's row types by corrupting the snapshot after its file header.
    let corrupt = |temp_dir: &Path| {
        let path = temp_dir.join("snapshot").join(file_name(&log_id(1, 1)));
        let mut bytes = std::fs::read(&path).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        std::fs::write(path, bytes).unwrap();
    };
    let opened = |level, change: &dyn Fn(&Path)| {
        let temp_dir = data_dir_at_level(level);
        change(temp_dir.path());
        open(&settings(temp_dir.path())).map(drop).map_err(|error| error.to_string())
    };
    let changes: [&dyn Fn(&Path); 2] = [&|_| (), &corrupt];
    for change in changes {
        let message = opened(FEATURE_LEVEL + 1, change).unwrap_err();
        assert!(message.contains("run the release that the other members run"), "{message}");
    }
    assert_eq!(opened(FEATURE_LEVEL, &|_| ()), Ok(()));
}
