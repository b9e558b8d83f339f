//! The bodies of `/quorate/v1/cluster` and `/quorate/v1/backup`.

use std::fmt;

use quorate_raft::types::NodeId;
use serde::{Deserialize, Serialize};

use crate::codec::excerpt::excerpt;

/// A node ID in JSON, written as 16 hexadecimal digits because JSON numbers cannot safely hold 64
/// bits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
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
        id.map(Self).map_err(|_| {
            serde::de::Error::custom(format!(
                "invalid node ID {text:?}: expected up to 16 hexadecimal digits",
                text = excerpt(&text)
            ))
        })
    }
}

impl Serialize for HexId {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// The request body of a membership change.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum MembersChange {
    #[serde(rename_all = "camelCase")]
    Add {
        address: String,
        #[serde(default)]
        stays_learner: bool,
    },
    Remove(Vec<HexId>),
    Replace {
        old: HexId,
        new: HexId,
    },
    Transfer {
        to: Option<HexId>,
    },
}

/// A request for this node to join another cluster.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Join {
    /// The Raft peer address of a member of the cluster to join.
    pub address: String,
    /// Whether this node may join even though it has data of its own, which is then set aside.
    #[serde(default)]
    pub give_up_data: bool,
}

/// The result of a membership change.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ChangeBody {
    pub done: String,
    /// The cluster that this node is joining.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<HexId>,
}

/// The response of `POST /quorate/v1/cluster/snapshot`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Snapshot {
    pub index: u64,
}

/// The response of `GET /quorate/v1/cluster`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ClusterStatus {
    pub cluster_id: Option<HexId>,
    pub node_id: HexId,
    pub role: String,
    pub term: u64,
    pub leader: Option<HexId>,
    pub leader_http: Option<String>,
    pub is_ready: bool,
    pub feature_level: u32,
    /// The feature level that all members support, if it is higher than the cluster's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pending_feature_level: Option<u32>,
    /// The peer addresses of the members that have `hold_feature_level` set.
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
    /// The address at which other nodes reach this node for Raft.
    pub peer: String,
    pub release: String,
    pub waits_for: Vec<String>,
    pub problems: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct MemberBody {
    pub id: HexId,
    pub peer: String,
    pub http: String,
    pub grpc: String,
    pub role: String,
    pub is_voter: bool,
    pub is_reachable: bool,
    /// The round-trip time from the responding node to this member, in milliseconds.
    pub round_trip_ms: Option<f64>,
    pub matching_index: Option<u64>,
    pub waits: Option<String>,
    pub release: Option<String>,
    pub feature_level: Option<u32>,
}

/// The response of `POST /quorate/v1/cluster/check`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ClusterCheck {
    pub revision: u64,
    pub healthy: bool,
    pub problems: Vec<String>,
    pub members: Vec<CheckedMember>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct CheckedMember {
    pub id: HexId,
    pub peer: String,
    pub state_hash: Option<String>,
    pub problem: Option<String>,
}

/// The response of `POST /quorate/v1/backup`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct BackupInfo {
    pub name: String,
    pub size_bytes: u64,
    pub(crate) index: u64,
    /// Present only for `stale=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stale: Option<BackupStaleness>,
}

/// The age of a backup that was taken without a leader. Times are Unix times in milliseconds.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct BackupStaleness {
    /// `None` if the node has had no contact with a leader since it started.
    pub last_leader_contact_at: Option<u64>,
    /// The time of the last log entry that the node had applied.
    pub last_entry_at: u64,
}
