//! Decides which feature level the members allow, and waits for the cluster to reach a level.
//! [`super::reconcile`] raises the level, unless a member holds it.

use std::time::Duration;

use futures_util::future::join_all;
use quorate_core::model::history;
use quorate_core::time::Revision;
use tokio::time::{Instant, timeout_at};

use super::handshake::Handshaker;
use super::level_reports::LevelReport;
use crate::error::{ProposeError, ReadError};
use crate::node::state_machine::Replica;
use crate::node::version::FEATURE_LEVEL;
use crate::peer::pool::PeerPool;
use crate::types::NodeId;

/// Interval at which a waiting request looks for new reports while no entry is applied.
const RECHECK_INTERVAL: Duration = Duration::from_millis(250);

/// One node's view of an upgrade.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpgradeStatus {
    /// The feature level that all members support, if it is higher than the cluster's.
    pub pending_level: Option<u32>,
    /// The peer addresses of the members that have `hold_feature_level` set.
    pub held_by: Vec<String>,
}

/// The reason why an upgrade was not finished.
#[derive(Debug, thiserror::Error)]
pub enum UpgradeError {
    /// The member at this peer address did not report its release. Nothing was changed.
    #[error("cannot finish the upgrade: member {0} is unreachable; start or remove it")]
    Unreachable(String),
    /// The member at this peer address supports a lower level than another. Nothing was changed.
    #[error("cannot finish the upgrade: member {0} runs an older release; upgrade it first")]
    NotUpgraded(String),
    /// This node could not confirm the membership. Nothing was changed.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The write failed, or its outcome is unknown. It is safe to retry.
    #[error(transparent)]
    Write(#[from] ProposeError),
}

#[derive(Debug)]
struct MemberLevel {
    id: NodeId,
    address: String,
    report: Option<LevelReport>,
}

/// The reports of all members, including learners and this node.
#[derive(Debug)]
pub(crate) struct MemberLevels(Vec<MemberLevel>);

impl MemberLevels {
    /// Lists the members with only this node's report.
    pub(crate) fn unknown(peers: &PeerPool) -> Self {
        let own = LevelReport { supported: FEATURE_LEVEL, holds: peers.local.holds_level };
        let members = peers.members().into_iter().map(|it| MemberLevel {
            id: it.id,
            address: peers.address_of(it.id, &it.member.peer),
            report: (it.id == peers.id).then_some(own),
        });
        Self(members.collect())
    }

    /// Lists the members with their last reports to this process.
    pub(crate) fn last_reported(peers: &PeerPool) -> Self {
        let mut levels = Self::unknown(peers);
        for member in &mut levels.0 {
            member.report = member.report.or_else(|| peers.levels.get(member.id));
        }
        levels
    }

    /// Asks each member without a report for one. An unreachable member remains without.
    pub(crate) async fn query_missing(&mut self, handshaker: &Handshaker) {
        let mut queries = Vec::new();
        for member in self.0.iter_mut().filter(|it| it.report.is_none()) {
            queries.push(async move {
                let reply = handshaker.hello(&member.address).await.ok();
                member.report = reply.filter(|it| it.node_id == member.id).as_ref().map(Into::into);
            });
        }
        join_all(queries).await;
    }

    fn reports(&self) -> impl Iterator<Item = LevelReport> {
        self.0.iter().filter_map(|it| it.report)
    }

    /// Returns the highest level that all members with a report support.
    pub(super) fn lowest_reported(&self) -> u32 {
        self.reports().map(|it| it.supported).fold(FEATURE_LEVEL, u32::min)
    }

    /// Returns the highest level that all members support. One without a report counts as level 1.
    pub(super) fn common(&self) -> u32 {
        self.0.iter().map(|it| it.report.map_or(1, |it| it.supported)).min().unwrap_or(1)
    }

    pub(super) fn is_held(&self) -> bool {
        self.reports().any(|it| it.holds)
    }

    pub(crate) fn status(self, current: u32) -> UpgradeStatus {
        let pending_level = Some(self.common()).filter(|level| *level > current);
        let holders = self.0.into_iter().filter(|it| it.report.is_some_and(|it| it.holds));
        UpgradeStatus { pending_level, held_by: holders.map(|it| it.address).collect() }
    }

    /// Returns the level that finishes an upgrade, or `None` if no member reports one above
    /// `current`.
    pub(crate) fn final_level(self, current: u32) -> Result<Option<u32>, UpgradeError> {
        let highest = self.reports().map(|it| it.supported).fold(current, u32::max);
        if highest == current {
            return Ok(None);
        }
        for MemberLevel { address, report, .. } in self.0 {
            let Some(report) = report else { return Err(UpgradeError::Unreachable(address)) };
            if report.supported < highest {
                return Err(UpgradeError::NotUpgraded(address));
            }
        }
        Ok(Some(highest))
    }
}

/// Waits until the cluster has committed feature level `required`, and returns whether it did by
/// the deadline. Returns false early if a member is known to hold the level or not to support it.
pub(crate) async fn wait_for_level(
    peers: &PeerPool,
    replica: &Replica,
    required: u32,
    deadline: Instant,
) -> bool {
    let is_blocked = || {
        let levels = MemberLevels::last_reported(peers);
        levels.lowest_reported() < required || levels.is_held() && !replica.store.is_new_cluster()
    };
    wait_until(replica, deadline, || replica.feature_level() >= required || is_blocked()).await;
    replica.feature_level() >= required
}

/// Waits until a new cluster has its first level, so that writes are recorded in the history, or
/// until a member turns out to run a release without history. Returns false at the deadline.
pub(crate) async fn wait_for_history(
    peers: &PeerPool,
    replica: &Replica,
    deadline: Instant,
) -> bool {
    let is_unsupported = || MemberLevels::last_reported(peers).lowest_reported() < history::LEVEL;
    wait_until(replica, deadline, || !replica.store.is_new_cluster() || is_unsupported()).await;
    // A write that is sent after its deadline would have an unknown outcome.
    Instant::now() < deadline
}

/// Waits until a condition on the applied state or the reports holds, or until the deadline.
pub(super) async fn wait_until(replica: &Replica, deadline: Instant, is_done: impl Fn() -> bool) {
    while !is_done() && Instant::now() < deadline {
        let next = Revision(replica.progress.applied().0 + 1);
        // Check again, because the awaited entry may have been applied just before `next` was read.
        if !is_done() {
            let recheck = deadline.min(Instant::now() + RECHECK_INTERVAL);
            let _elapsed = timeout_at(recheck, replica.progress.wait_for(next)).await;
        }
    }
}
