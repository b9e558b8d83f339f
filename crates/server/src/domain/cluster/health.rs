//! The cluster's quorum, alarms and replication lag, as this node sees them.

use std::time::Duration;

use quorate_raft::node::Node;
use quorate_raft::node::alarms::AlarmKind;
use quorate_raft::node::status::Status;
use quorate_raft::types::NodeId;
use serde::{Deserialize, Serialize};

use super::disk_space::{self, DiskSpace};
use crate::auth::{Action, Area, Caller};
use crate::domain::operation::peer_query::{PeerMethod, PeerQuery};

/// Returns a node's alarms.
pub(crate) const ALARMS: PeerMethod<(), NodeAlarms> =
    PeerMethod::new(|()| PeerQuery::Alarms, Duration::from_secs(1));

/// Returns a node's position in the Raft log, and its disk space.
pub(crate) const PROGRESS: PeerMethod<(), NodeProgress> =
    PeerMethod::new(|()| PeerQuery::Progress, Duration::from_secs(1));

/// The state of the quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Quorum {
    voters: usize,
    reachable_voters: usize,
    has_quorum: bool,
    has_leader: bool,
    /// Number of further voter failures that leave a quorum.
    fault_tolerance: usize,
    /// Whether this node's data may be behind the cluster's.
    pub(crate) is_stale: bool,
}

impl Quorum {
    pub(crate) fn new(status: &Status) -> Self {
        let all = status.members.iter().filter(|member| member.is_voter);
        let voters = all.clone().count();
        let reachable_voters = all.filter(|member| member.is_reachable).count();
        let spare = reachable_voters.checked_sub(voters / 2 + 1);
        Self {
            voters,
            reachable_voters,
            has_quorum: spare.is_some(),
            has_leader: status.leader.is_some(),
            fault_tolerance: spare.unwrap_or_default(),
            is_stale: spare.is_none() || status.leader.is_none() || !status.is_ready,
        }
    }
}

/// The machine-readable identifier of an alarm, which does not change between releases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) enum AlarmCode {
    QuorumLost,
    MemberUnreachable,
    NoLeader,
    DiskFailing,
    LogDamaged,
    DataDiverged,
    BrokenLink,
    StoreFailing,
    DataQuota,
    SnapshotFailing,
    Encryption,
    HighLatency,
    BootstrapBlocked,
    ClusterConflict,
    SecretMismatch,
    MemberRejected,
    LearnerWaiting,
    MembershipChangeFailing,
    ConnectionLimit,
    BackupOverdue,
    WebhookFailing,
    RolloutStalled,
    RestoreUnfinished,
    TaskFailing,
    SharedCapacity,
    StoreKept,
    // Only the list of problems has this code, as a string.
    #[cfg_attr(test, schemars(skip))]
    SharedConnection,
}

impl AlarmCode {
    /// Returns the code of a Raft alarm. Returns `None` for an unreachable member or a lost quorum:
    /// [`health`] derives those from the members' reachability instead, which every node can do
    /// without waiting for Raft to raise an alarm.
    const fn new(kind: &AlarmKind, quorum: Quorum) -> Option<Self> {
        Some(match kind {
            AlarmKind::Leader if quorum.has_quorum => Self::NoLeader,
            AlarmKind::Leader | AlarmKind::MemberUnreachable(_) => return None,
            AlarmKind::Disk | AlarmKind::LogMissing => Self::DiskFailing,
            AlarmKind::LogDamaged | AlarmKind::SegmentLost => Self::LogDamaged,
            AlarmKind::Diverged(_) => Self::DataDiverged,
            AlarmKind::BrokenLink(_) | AlarmKind::InstanceTransfer(_) => Self::BrokenLink,
            AlarmKind::Store => Self::StoreFailing,
            AlarmKind::KeptStore => Self::StoreKept,
            AlarmKind::DataQuota => Self::DataQuota,
            AlarmKind::Capacity(_) => Self::SharedCapacity,
            AlarmKind::Snapshot => Self::SnapshotFailing,
            AlarmKind::Encryption => Self::Encryption,
            AlarmKind::Latency => Self::HighLatency,
            AlarmKind::Bootstrap => Self::BootstrapBlocked,
            AlarmKind::UnresolvedConflict | AlarmKind::ClusterConflict => Self::ClusterConflict,
            AlarmKind::SecretMismatch(_) => Self::SecretMismatch,
            AlarmKind::MemberRejected(_) => Self::MemberRejected,
            AlarmKind::Learner(_) => Self::LearnerWaiting,
            AlarmKind::MembershipChange => Self::MembershipChangeFailing,
            AlarmKind::Connections => Self::ConnectionLimit,
            AlarmKind::Backup => Self::BackupOverdue,
            AlarmKind::Webhook => Self::WebhookFailing,
            AlarmKind::Rollout => Self::RolloutStalled,
            AlarmKind::Restore => Self::RestoreUnfinished,
            AlarmKind::Task(_) => Self::TaskFailing,
        })
    }
}

/// An alarm with a stable code, from which a client can build a message in its own language.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct CodedAlarm {
    code: AlarmCode,
    /// HTTP addresses of the members concerned. Empty unless the caller may read cluster/members.
    nodes: Vec<String>,
    /// Condition and remedy in English. Null for quorum_lost and member_unreachable, and unless the
    /// caller may read cluster/members.
    message: Option<String>,
}

/// The quorum and the active alarms.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Status"))]
pub(crate) struct ClusterHealth {
    #[serde(flatten)]
    quorum: Quorum,
    alarms: Vec<CodedAlarm>,
}

/// The level of alarm detail that a caller may see.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AlarmDetail {
    Codes,
    Addresses,
    AddressesAndMessages,
}

impl AlarmDetail {
    /// Returns the detail for a caller. While access control is not enforced, anyone may see the
    /// members' addresses, but only a trusted caller sees the alarm texts.
    pub(crate) fn new(caller: &Caller, is_trusted: bool) -> Self {
        if !caller.can_in_area(Area::Members, Action::Read) {
            Self::Codes
        } else if is_trusted {
            Self::AddressesAndMessages
        } else {
            Self::Addresses
        }
    }
}

/// Returns the alarm for the members that this node cannot reach, with their HTTP addresses.
pub(crate) fn unreachable_members(status: &Status) -> Option<(AlarmCode, Vec<String>)> {
    // A voter with an unsupported release has its own alarm. It may be serving newer data, so the advice
    // for a lost quorum could lose writes.
    let is_mixed = status.members.iter().any(|it| it.is_voter && it.is_unsupported());
    let is_lost = !Quorum::new(status).has_quorum && !is_mixed;
    let code = if is_lost { AlarmCode::QuorumLost } else { AlarmCode::MemberUnreachable };
    let members = status.members.iter().filter(|it| it.is_missing() && (it.is_voter || !is_lost));
    let nodes: Vec<String> = members.map(|it| it.member.http.clone()).collect();
    (!nodes.is_empty()).then_some((code, nodes))
}

/// Returns the quorum and the alarms, without contacting another node.
pub(crate) fn health(node: &Node, detail: AlarmDetail) -> ClusterHealth {
    let status = node.status();
    let quorum = Quorum::new(&status);
    let visible = status.members.iter().filter(|_| detail != AlarmDetail::Codes);
    let mut alarms = Vec::new();
    if let Some((code, nodes)) = unreachable_members(&status) {
        let nodes = if detail == AlarmDetail::Codes { Vec::new() } else { nodes };
        alarms.push(CodedAlarm { code, nodes, message: None });
    }
    for (kind, alarm) in node.alarms_by_kind() {
        let Some(code) = AlarmCode::new(&kind, quorum) else { continue };
        let subject = visible.clone().filter(|it| {
            use AlarmKind::{BrokenLink, Diverged, InstanceTransfer, Learner, MemberRejected};
            let kinds = [MemberRejected, Learner, Diverged, BrokenLink, InstanceTransfer];
            kinds.iter().any(|for_member| for_member(it.id) == kind)
        });
        let nodes = subject.map(|it| it.member.http.clone()).collect();
        let message = (detail == AlarmDetail::AddressesAndMessages).then(|| alarm.to_string());
        alarms.push(CodedAlarm { code, nodes, message });
    }
    ClusterHealth { quorum, alarms }
}

/// An alarm as one node reports it to another.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct RaisedAlarm {
    pub(crate) code: AlarmCode,
    pub(crate) condition: String,
    pub(crate) remedy: String,
}

/// The alarms of one node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct NodeAlarms {
    pub(crate) node: NodeId,
    /// The node's HTTP address.
    pub(crate) address: String,
    alarms: Vec<RaisedAlarm>,
    /// Release 0.8.0 sends [`AlarmCode::StoreKept`] here, and reads it from either list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    newer: Vec<RaisedAlarm>,
    /// Not in a list, because release 0.8.0 would reject the whole response for the unknown code.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    shared_connection: Option<RaisedAlarm>,
}

impl NodeAlarms {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &RaisedAlarm> {
        self.alarms.iter().chain(&self.newer).chain(&self.shared_connection)
    }
}

/// Returns this node's alarms, except those that [`unreachable_members`] covers. The gRPC server
/// provides `shared_connection`.
pub(crate) fn local_alarms(node: &Node, shared_connection: Option<RaisedAlarm>) -> NodeAlarms {
    let status = node.status();
    let quorum = Quorum::new(&status);
    let alarms = node.alarms_by_kind().into_iter().filter_map(|(kind, alarm)| {
        let code = AlarmCode::new(&kind, quorum)?;
        Some(RaisedAlarm { code, condition: alarm.condition, remedy: alarm.remedy })
    });
    let alarms = alarms.collect();
    NodeAlarms {
        node: status.id,
        address: status.local_member.http,
        alarms,
        newer: Vec::new(),
        shared_connection,
    }
}

/// Returns the alarms of every node that responds.
pub(crate) async fn alarms_of_all_nodes(node: &Node) -> Vec<NodeAlarms> {
    ALARMS.query_all(node, ()).await.responses
}

/// A node's position in the Raft log, and its disk space.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct NodeProgress {
    node: NodeId,
    commit_index: u64,
    applied_index: u64,
    /// Release 0.8.0 does not send it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    disk: Option<DiskSpace>,
}

/// Returns this node's position in the Raft log, and its disk space.
pub(crate) async fn local_progress(node: &Node) -> NodeProgress {
    let disk = disk_space::measure(node).await;
    let status = node.status();
    NodeProgress {
        node: status.id,
        commit_index: status.commit_index.unwrap_or_default(),
        applied_index: status.applied_index.unwrap_or_default(),
        disk,
    }
}

/// Returns the time of the last log entry that this node has applied, in Unix milliseconds.
pub(crate) fn last_entry_time(node: &Node) -> u64 {
    node.store().with_state(|state| state.header().time.0)
}

/// A member's replication lag. The numbers are null if the member did not respond.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct MemberLag {
    /// Node ID in hexadecimal.
    id: String,
    applied_index: Option<u64>,
    /// Committed entries that the member has not applied. Null if it did not respond within 1
    /// second.
    lag: Option<u64>,
    /// Absent if the member did not report it.
    #[serde(skip_serializing_if = "Option::is_none")]
    disk: Option<DiskSpace>,
}

/// Returns each member's replication lag. It queries every member for its progress, so that it
/// works on a follower as well as on the leader.
pub(crate) async fn replication_lag(node: &Node) -> Vec<MemberLag> {
    let responses = PROGRESS.query_all(node, ()).await.responses;
    let committed = responses.iter().map(|it| it.commit_index).max().unwrap_or_default();
    let lags = node.members().into_iter().map(|(id, _)| {
        let progress = responses.iter().find(|it| it.node == id);
        let applied_index = progress.map(|it| it.applied_index);
        let lag = applied_index.map(|applied| committed.saturating_sub(applied));
        MemberLag {
            id: format!("{id:016x}"),
            applied_index,
            lag,
            disk: progress.and_then(|it| it.disk),
        }
    });
    lags.collect()
}
