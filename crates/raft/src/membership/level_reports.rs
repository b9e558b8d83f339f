//! Records the feature level that each peer supports, and whether it holds the cluster's level.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::peer::generated::HelloReply;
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

impl From<&HelloReply> for LevelReport {
    fn from(reply: &HelloReply) -> Self {
        Self { supported: reply.feature_level.max(1), holds: reply.holds_level }
    }
}

/// The report in each peer's last hello response. Both values come from one message, so a node's
/// new level is never known without its hold.
#[derive(Debug, Default)]
pub(crate) struct LevelReports(Mutex<BTreeMap<NodeId, LevelReport>>);

impl LevelReports {
    pub(crate) fn record(&self, reply: &HelloReply, is_member: impl Fn(&NodeId) -> bool) {
        let mut reports = self.0.lock();
        if reports.len() >= MAX_REPORTS {
            reports.retain(|id, _| is_member(id));
        }
        reports.insert(reply.node_id, reply.into());
    }

    pub(crate) fn get(&self, id: NodeId) -> Option<LevelReport> {
        self.0.lock().get(&id).copied()
    }
}
