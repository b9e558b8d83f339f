//! The messages with which nodes exchange ephemeral instances.

use quorate_core::codec::RecordError;
use quorate_core::naming::registry::RecordVersion;
use quorate_core::naming::registry::node_records::SetId;
use serde::{Deserialize, Serialize};

use crate::error::PeerQueryError;
use crate::types::NodeId;

/// A sync request. Each process records the registrations that it receives in a record set that
/// only it modifies, its "own set". A request goes to a set's owner or to a node that has a copy.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum SyncRequest {
    /// Waits until the receiver's own set has changes after version `known`, and returns them as a
    /// `Delta`. `beats` forwards the heartbeats that the sender received for the receiver's
    /// clients, each identified by the version of the client's record.
    #[serde(rename = "News")]
    Changes {
        known: RecordVersion,
        beats: Vec<u64>,
        /// The sender, if it is a learner that forwards heartbeats.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        learner: Option<NodeId>,
    },
    /// Like `Changes`, but returns immediately even without changes.
    Now { known: RecordVersion },
    /// Only forwards heartbeats for the receiver's `set`, while the sender waits for a long response.
    /// The response is empty.
    Heartbeats { set: SetId, beats: Vec<u64>, learner: Option<NodeId> },
    /// Requests the receiver's copies of orphaned sets, whose owner is unreachable or has
    /// restarted, as [`OrphanedSets`]. `own` is the sender's current set. It informs the receiver
    /// that the sender's earlier sets are orphaned, even if the receiver did not notice the
    /// restart.
    #[serde(rename = "Silent")]
    Orphans { own: SetId },
    /// Returns the records of `set` after version `since` as a `Delta`, or an empty response if
    /// the receiver does not have that set.
    Part { set: SetId, since: u64 },
    /// Asks the receiver to send an encoded request to member `to`, which the sender cannot reach,
    /// and to return the response.
    Relay { to: NodeId, request: String },
}

/// The response to [`SyncRequest::Orphans`]: the orphaned record sets that a node has copies of.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct OrphanedSets {
    /// The set in which the responding node records its own clients' registrations.
    pub(super) own: SetId,
    /// Whether the responding node has finished its initial sync.
    pub(super) is_settled: bool,
    /// Each orphaned set, with the milliseconds since its owner became unreachable.
    pub(super) sets: Vec<(SetId, u64)>,
    /// The sets whose owner the responding node still counts as reachable.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) live: Vec<SetId>,
    /// The versions of the responding node's sets, by which the sender skips those that it has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) versions: Vec<(SetId, u64)>,
    /// The milliseconds since the end of an outage, or 0 during it, if the responding node still
    /// keeps the instances that the outage has separated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) outage_age_ms: Option<u64>,
    /// Whether the responding node has just resumed from a pause.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) was_paused: bool,
    /// The milliseconds since the responding node was last part of a working cluster, or the highest
    /// value if it never was.
    pub(super) current_age_ms: u64,
    /// The milliseconds since all nodes restarted, if the responding node knows of that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) restart_age_ms: Option<u64>,
}

/// A failed exchange of instance records.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InstanceSyncError {
    #[error(transparent)]
    Query(#[from] PeerQueryError),
    #[error(transparent)]
    MalformedJson(#[from] serde_json::Error),
    #[error(transparent)]
    MalformedDelta(#[from] RecordError),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_keep_released_json() {
        let set = serde_json::json!({"node": 1, "epoch": 2});
        let known = serde_json::json!({"set": set, "version": 3});
        for request in [
            serde_json::json!({"News": {"known": known, "beats": [4]}}),
            serde_json::json!({"Now": {"known": known}}),
            serde_json::json!({"Silent": {"own": set}}),
            serde_json::json!({"Part": {"set": set, "since": 4}}),
        ] {
            let parsed: SyncRequest = serde_json::from_value(request.clone()).unwrap();
            assert_eq!(serde_json::to_value(parsed).unwrap(), request);
        }
        let response = serde_json::json!({
            "own": set, "is_settled": true, "sets": [[set, 4]], "current_age_ms": 5
        });
        let parsed: OrphanedSets = serde_json::from_value(response.clone()).unwrap();
        assert_eq!(serde_json::to_value(parsed).unwrap(), response);
    }
}
