//! The bodies of `/quorate/v1/cluster` and `/quorate/v1/backup`.

use std::fmt;

use quorate_raft::types::NodeId;
use serde::{Deserialize, Serialize};

use crate::codec::excerpt::excerpt;

/// A node ID in JSON, written as 16 hexadecimal digits because JSON numbers cannot safely hold 64
/// bits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HexId(pub(crate) NodeId);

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
pub(crate) enum MembersChange {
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
pub(crate) struct Join {
    /// The Raft peer address of a member of the cluster to join.
    pub(crate) address: String,
    /// Whether this node may join even though it has data of its own, which is then set aside.
    #[serde(default)]
    pub(crate) give_up_data: bool,
}

/// The result of a membership change.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ChangeBody {
    pub(crate) done: String,
    /// The cluster that this node is joining.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cluster_id: Option<HexId>,
}

/// The response of `POST /quorate/v1/cluster/snapshot`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Snapshot {
    pub(crate) index: u64,
}

/// The response of `GET /quorate/v1/cluster`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ClusterStatus {
    pub(crate) cluster_id: Option<HexId>,
    pub(crate) node_id: HexId,
    pub(crate) role: String,
    pub(crate) term: u64,
    pub(crate) leader: Option<HexId>,
    pub(crate) leader_http: Option<String>,
    pub(crate) is_ready: bool,
    pub(crate) feature_level: u32,
    /// The feature level that all members support, if it is higher than the cluster's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) pending_feature_level: Option<u32>,
    /// The peer addresses of the members that have `hold_feature_level` set.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) feature_level_held_by: Vec<String>,
    pub(crate) last_index: Option<u64>,
    pub(crate) commit_index: Option<u64>,
    pub(crate) applied_index: Option<u64>,
    pub(crate) snapshot_index: Option<u64>,
    pub(crate) purged_index: Option<u64>,
    pub(crate) revision: u64,
    pub(crate) configs: usize,
    pub(crate) members: Vec<MemberBody>,
    /// The address at which other nodes reach this node for Raft.
    pub(crate) peer: String,
    pub(crate) release: String,
    pub(crate) waits_for: Vec<String>,
    pub(crate) problems: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct MemberBody {
    pub(crate) id: HexId,
    pub(crate) peer: String,
    pub(crate) http: String,
    pub(crate) grpc: String,
    pub(crate) role: String,
    pub(crate) is_voter: bool,
    pub(crate) is_reachable: bool,
    /// The round-trip time from the responding node to this member, in milliseconds.
    pub(crate) round_trip_ms: Option<f64>,
    pub(crate) matching_index: Option<u64>,
    pub(crate) waits: Option<String>,
    pub(crate) release: Option<String>,
    pub(crate) feature_level: Option<u32>,
}

/// The response of `POST /quorate/v1/cluster/check`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ClusterCheck {
    pub(crate) revision: u64,
    pub(crate) healthy: bool,
    pub(crate) problems: Vec<String>,
    pub(crate) members: Vec<CheckedMember>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct CheckedMember {
    pub(crate) id: HexId,
    pub(crate) peer: String,
    pub(crate) state_hash: Option<String>,
    pub(crate) problem: Option<String>,
}

/// The response of `POST /quorate/v1/backup`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct BackupInfo {
    pub(crate) name: String,
    pub(crate) size_bytes: u64,
    pub(crate) index: u64,
    /// Present only for `stale=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) stale: Option<BackupStaleness>,
}

/// The age of a backup that was taken without a leader. Times are Unix times in milliseconds.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct BackupStaleness {
    /// `None` if the node has had no contact with a leader since it started.
    pub(crate) last_leader_contact_at: Option<u64>,
    /// The time of the last log entry that the node had applied.
    pub(crate) last_entry_at: u64,
}
