//! The status of a node and its cluster, for probes, operators and tests.

use std::time::Duration;

use quorate_core::store::Fingerprint;

use super::alarms::Alarm;
use super::version::is_supported_release;
use crate::types::{LogIndex, Member, NodeId};

/// A node's Raft role.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// The leader of the current term.
    Leader,
    /// A voter that replicates the leader's log.
    Follower,
    /// A voter that is requesting votes.
    Candidate,
    /// A member that replicates the log and does not vote.
    Learner,
}

/// This node's view of one member.
#[derive(Debug, Clone)]
pub struct MemberStatus {
    /// The member's node ID.
    pub id: NodeId,
    /// The member's addresses.
    pub member: Member,
    /// Whether the member is a voter.
    pub is_voter: bool,
    /// Whether the member responded to this node recently. True for this node itself.
    pub is_reachable: bool,
    /// The round-trip time from this node; `None` for this node and for an unreachable member.
    pub round_trip: Option<Duration>,
    /// The last index known to be in the member's log. Only the leader knows it for other members.
    pub matching_index: Option<LogIndex>,
    /// The reason that a learner is not a voter yet, and the recommended action.
    pub learner_reason: Option<String>,
    /// The member's release, if it has reported one.
    pub release: Option<String>,
    /// The highest feature level that the member supports, if known.
    pub feature_level: Option<u32>,
}

impl MemberStatus {
    /// Returns whether the member responds, but runs a release that this node rejects.
    #[must_use]
    pub fn is_unsupported(&self) -> bool {
        self.release.as_deref().is_some_and(|release| !is_supported_release(release))
    }

    /// Returns whether the member does not respond.
    #[must_use]
    pub fn is_missing(&self) -> bool {
        !self.is_reachable && !self.is_unsupported()
    }
}

/// A point-in-time view of one node and its cluster.
#[derive(Debug, Clone)]
pub struct Status {
    /// This node's ID.
    pub id: NodeId,
    /// This node's addresses.
    pub local_member: Member,
    /// The cluster ID, or `None` before bootstrapping or joining.
    pub cluster_id: Option<u64>,
    /// This node's role.
    pub role: Role,
    /// This node's current term.
    pub term: u64,
    /// The node that this node voted for in the current term.
    pub voted_for: Option<NodeId>,
    /// The current leader, if known.
    pub leader: Option<NodeId>,
    /// All members, voters and learners.
    pub members: Vec<MemberStatus>,
    /// Index of the last entry in the log.
    pub last_index: Option<LogIndex>,
    /// Index of the last entry known to be committed.
    pub commit_index: Option<LogIndex>,
    /// Index of the last applied entry.
    pub applied_index: Option<LogIndex>,
    /// Index of the last entry in the newest snapshot.
    pub snapshot_index: Option<LogIndex>,
    /// Index of the last purged entry.
    pub purged_index: Option<LogIndex>,
    /// The hash of the state, with its revision.
    pub fingerprint: Fingerprint,
    /// The cluster's feature level, which limits the commands that are proposed. At least 1.
    pub feature_level: u32,
    /// Whether this node passes readiness probes.
    pub is_ready: bool,
    /// The peer addresses that must respond before the cluster can bootstrap.
    pub awaited_peers: Vec<String>,
    /// The active alarms.
    pub alarms: Vec<Alarm>,
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::sync::mpsc::channel;
    use std::time::Duration;

    use prometheus_client::registry::Registry;

    use crate::host::Host;
    use crate::node::Node;
    use crate::node::connection_limit::ConnectionLimiter;
    use quorate_core::time::WallClock;

    use crate::node::history_retention::HistoryRetention;
    use crate::node::settings::NodeSettings;
    use crate::peer::gate::AuthEnforcement;
    use crate::types::Member;

    /// Regression test: `status` deadlocked when it borrowed the leader twice with a leader change
    /// waiting in between.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn status_does_not_deadlock_during_leader_change() {
        let temp_dir = tempfile::tempdir().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let peer = listener.local_addr().unwrap().to_string();
        let config = NodeSettings {
            data_dir: temp_dir.path().to_owned(),
            local_member: Member { peer, ..Member::default() },
            peers: Vec::new(),
            join_only: false,
            ready_without_leader: false,
            command: "quorate cluster".to_owned(),
            hold_feature_level: false,
            auto_replace: false,
            auto_replace_after: Duration::from_secs(30),
            history: HistoryRetention::default(),
            secrets: Vec::new(),
            read_enforcement: |_, _| AuthEnforcement::Off,
            certificates: None,
            keyring: std::sync::Arc::default(),
            heartbeat: Duration::from_millis(100),
            election_min: Duration::from_millis(500),
            election_max: Duration::from_millis(1000),
            snapshot_threshold_bytes: u64::MAX,
            snapshot_interval: Duration::from_hours(1),
            log_keep_bytes: 0,
            segment_bytes: 65_536,
            wall_clock: WallClock::new(|| 1),
            orphan_protect_percent: 50,
            data_limits: Default::default(),
            host: Host::default(),
        };
        let limiter = ConnectionLimiter::new(16, 16);
        let node = Node::start(config, listener, limiter, &mut Registry::default()).await.unwrap();
        let (done, ended) = channel();
        let reader = node.clone();
        let changing = node.clone();
        std::thread::spawn(move || {
            for _ in 0..20_000 {
                drop(reader.status());
            }
            done.send(()).unwrap();
        });
        std::thread::spawn(move || {
            for _ in 0..2_000_000 {
                changing.inner.context.leadership.simulate_change();
            }
        });
        if ended.recv_timeout(Duration::from_secs(30)).is_err() {
            // Abort instead of panicking, because unwinding would wait for the deadlocked node.
            eprintln!("no status within 30 s: the node hangs");
            std::process::abort();
        }
        node.stop().await;
    }
}
