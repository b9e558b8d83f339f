//! Records the feature level that each peer supports, and whether it holds the cluster's level.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tonic::Status;

use crate::peer::generated::HelloReply;
use crate::peer::release_check::UnsupportedPeer;
use crate::types::NodeId;

/// Number of reports at which those of non-members are dropped. They are not dropped at once,
/// because the first leader needs the reports that it received before it had a membership.
const MAX_REPORTS: usize = 64;

/// A node's support for feature levels.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LevelReport {
    /// The highest level that the node supports.
    pub(crate) supported: u32,
    /// The node's `hold_feature_level` setting.
    pub(crate) holds: bool,
}

impl LevelReport {
    /// Returns the report in the result of a hello RPC, with the ID of the node that responded. A node
    /// whose release is unsupported has a report too.
    pub(crate) fn from_hello(result: &Result<HelloReply, Status>) -> Option<(NodeId, Self)> {
        let (id, level, holds) = match result {
            Ok(reply) => (reply.node_id, reply.feature_level, reply.holds_level),
            Err(status) => {
                let UnsupportedPeer(peer) = UnsupportedPeer::from_status(status)?;
                (peer.id, peer.feature_level, false)
            }
        };
        Some((id, Self { supported: level, holds }))
    }
}

/// The report in each peer's last hello response. Both values come from one message, so a node's
/// new level is never known without its hold.
#[derive(Debug, Default)]
pub(crate) struct LevelReports(Mutex<BTreeMap<NodeId, LevelReport>>);

impl LevelReports {
    pub(crate) fn record(
        &self,
        id: NodeId,
        report: LevelReport,
        is_member: impl Fn(&NodeId) -> bool,
    ) {
        let mut reports = self.0.lock();
        if reports.len() >= MAX_REPORTS {
            reports.retain(|id, _| is_member(id));
        }
        reports.insert(id, report);
    }

    pub(crate) fn get(&self, id: NodeId) -> Option<LevelReport> {
        self.0.lock().get(&id).copied()
    }
}
