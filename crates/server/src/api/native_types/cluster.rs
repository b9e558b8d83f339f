//! The bodies of `/quorate/v1/cluster` and `/quorate/v1/backup`.

use std::fmt;

use quorate_raft::types::NodeId;
use serde::{Deserialize, Serialize};

/// A node or cluster ID, written as 16 hexadecimal digits because JSON numbers cannot safely hold
/// 64 bits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(with = "String", extend("pattern" = "^[0-9a-fA-F]{1,16}$")))]
pub struct HexId(pub NodeId);

impl fmt::Display for HexId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl<'de> Deserialize<'de> for HexId {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let id = u64::from_str_radix(&text, 16);
        id.map(Self).map_err(|_| serde::de::Error::custom("expected up to 16 hexadecimal digits"))
    }
}

impl Serialize for HexId {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Exactly one change. An empty `remove` beside another change is ignored.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "MembershipChange"))]
#[cfg_attr(test, schemars(transform = crate::codec::json_schema::merge_variants))]
pub enum MembersChange {
    #[serde(rename_all = "camelCase")]
    Add {
        /// Peer address.
        address: String,
        #[serde(default)]
        stays_learner: bool,
    },
    /// Node IDs.
    Remove(Vec<HexId>),
    Replace {
        old: HexId,
        new: HexId,
    },
    /// Transfer leadership.
    Transfer {
        /// By default, the leader chooses a voter.
        to: Option<HexId>,
    },
}

/// A request for this node to join another cluster.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "JoinRequest"))]
pub struct Join {
    /// Peer address of a member of that cluster.
    pub address: String,
    /// Move this node's data to a given-up.* directory.
    #[serde(default)]
    pub give_up_data: bool,
}

/// The result of a membership change.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ClusterChanged"))]
pub struct ChangeBody {
    /// Description of the result.
    pub done: String,
    /// Cluster that the node is joining.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<HexId>,
}

/// The response of `POST /quorate/v1/cluster/snapshot`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "SnapshotTaken"))]
pub struct Snapshot {
    /// Last log index in the snapshot.
    pub index: u64,
}

/// The response of `GET /quorate/v1/cluster`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Cluster"))]
pub struct ClusterStatus {
    pub cluster_id: Option<HexId>,
    pub node_id: HexId,
    #[cfg_attr(test, schemars(extend("enum" = ["LEADER", "FOLLOWER", "CANDIDATE", "LEARNER"])))]
    pub role: String,
    pub term: u64,
    pub leader: Option<HexId>,
    pub leader_http: Option<String>,
    pub is_ready: bool,
    pub feature_level: u32,
    /// Higher level that all members support, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pending_feature_level: Option<u32>,
    /// Peer addresses of the members with hold_feature_level.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub feature_level_held_by: Vec<String>,
    pub last_index: Option<u64>,
    pub commit_index: Option<u64>,
    pub applied_index: Option<u64>,
    pub snapshot_index: Option<u64>,
    pub purged_index: Option<u64>,
    pub revision: u64,
    pub configs: usize,
    pub members: Vec<MemberBody>,
    /// Peer address of this node.
    pub peer: String,
    pub release: String,
    /// Peers that this node is waiting for.
    pub waits_for: Vec<String>,
    /// Active alarms.
    pub problems: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ClusterMember"))]
pub struct MemberBody {
    pub id: HexId,
    pub peer: String,
    pub http: String,
    pub grpc: String,
    #[cfg_attr(test, schemars(extend("enum" = ["leader", "follower", "learner"])))]
    pub role: String,
    pub is_voter: bool,
    pub is_reachable: bool,
    /// The round-trip time from the responding node to this member, in milliseconds.
    pub round_trip_ms: Option<f64>,
    pub matching_index: Option<u64>,
    /// Reason why a learner is not promoted.
    pub waits: Option<String>,
    pub release: Option<String>,
    pub feature_level: Option<u32>,
}

/// The response of `POST /quorate/v1/cluster/check`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ClusterCheck {
    pub revision: u64,
    pub healthy: bool,
    pub problems: Vec<String>,
    pub members: Vec<CheckedMember>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct CheckedMember {
    pub id: HexId,
    pub peer: String,
    pub state_hash: Option<String>,
    pub problem: Option<String>,
}

/// The response of `POST /quorate/v1/backup`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BackupInfo {
    pub name: String,
    pub size_bytes: u64,
    pub(crate) index: u64,
    /// Present with stale=true.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stale: Option<BackupStaleness>,
}

/// The age of a backup that was taken without a leader. Times are Unix times in milliseconds.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BackupStaleness {
    /// Unix time in milliseconds; null if there was no contact since the node started.
    pub last_leader_contact_at: Option<u64>,
    /// Unix time in milliseconds of the last log entry that the node had applied.
    pub last_entry_at: u64,
}
