//! Decides which feature level the members allow, and waits for the cluster to reach a level.
//! [`super::level_raiser`] raises the level.

use std::time::Duration;

use futures_util::future::join_all;
use quorate_core::time::Revision;
use tokio::time::{Instant, timeout_at};

use super::handshake::Handshaker;
use super::level_reports::LevelReport;
use crate::error::{ProposeError, ReadError};
use crate::node::state_machine::Replica;
use crate::node::version::{FEATURE_LEVEL, FLOOR_LEVEL};
use crate::peer::pool::PeerPool;
use crate::peer::release_check::UnsupportedPeer;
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
            // The pool does not record the new address of a node that this one rejects.
            address: match peers.local.credentials.releases.check(it.id) {
                Ok(()) => peers.address_of(it.id, &it.member.peer),
                Err(UnsupportedPeer(peer)) => peer.address,
            },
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
                let report = LevelReport::from_hello(&handshaker.hello(&member.address).await);
                member.report = report.filter(|(id, _)| *id == member.id).map(|(_, it)| it);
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

    /// Returns the highest level that all members support. A member without a report counts as
    /// supporting the floor, so it holds back every level but that one.
    fn common(&self) -> u32 {
        let supported = self.0.iter().map(|it| it.report.map_or(FLOOR_LEVEL, |it| it.supported));
        supported.min().unwrap_or(0)
    }

    /// Returns the level to which a cluster at level `current` rises without an operator. A hold does
    /// not apply to the floor.
    pub(super) fn automatic_level(&self, current: u32) -> Option<u32> {
        let level = if self.is_held() { self.common().min(FLOOR_LEVEL) } else { self.common() };
        (level >= FLOOR_LEVEL && level > current).then_some(level)
    }

    fn is_held(&self) -> bool {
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
        let is_held = required > FLOOR_LEVEL && levels.is_held() && !replica.store.is_new_cluster();
        is_held || levels.lowest_reported() < required
    };
    wait_until(replica, deadline, || replica.feature_level() >= required || is_blocked()).await;
    replica.feature_level() >= required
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

#[cfg(test)]
mod tests {
    use super::*;

    const NEXT: u32 = FLOOR_LEVEL + 1;
    const SILENT: Option<LevelReport> = None;

    const fn supports(level: u32) -> Option<LevelReport> {
        Some(LevelReport { supported: level, holds: false })
    }

    const fn holds(level: u32) -> Option<LevelReport> {
        Some(LevelReport { supported: level, holds: true })
    }

    fn members(reports: [Option<LevelReport>; 3]) -> MemberLevels {
        let member = |(id, report)| MemberLevel { id, address: format!("n{id}"), report };
        MemberLevels((1..).zip(reports).map(member).collect())
    }

    #[test]
    fn level_rises_to_floor_unless_a_member_reports_a_lower_one() {
        for (third, expected) in [
            (supports(FLOOR_LEVEL), Some(FLOOR_LEVEL)),
            (holds(NEXT), Some(FLOOR_LEVEL)),
            (SILENT, Some(FLOOR_LEVEL)),
            (supports(NEXT), Some(NEXT)),
            (supports(FLOOR_LEVEL - 1), None),
            (supports(0), None),
        ] {
            let levels = members([supports(NEXT), supports(NEXT), third]);
            assert_eq!(levels.automatic_level(7), expected, "{third:?}");
        }
    }

    #[test]
    fn level_above_floor_needs_every_member_and_no_hold() {
        for (third, expected) in [
            (supports(NEXT), Some(NEXT)),
            (holds(NEXT), None),
            (SILENT, None),
            (supports(FLOOR_LEVEL), None),
        ] {
            let levels = members([supports(NEXT), supports(NEXT), third]);
            assert_eq!(levels.automatic_level(FLOOR_LEVEL), expected, "{third:?}");
        }
    }

    #[test]
    fn finishing_overrides_a_hold_but_needs_every_member() {
        let held = |third| members([holds(NEXT), supports(NEXT), third]);
        let status = held(supports(NEXT)).status(FLOOR_LEVEL);
        assert_eq!((status.pending_level, status.held_by), (Some(NEXT), vec!["n1".to_owned()]));
        assert_eq!(held(supports(NEXT)).final_level(FLOOR_LEVEL).unwrap(), Some(NEXT));
        assert_eq!(held(SILENT).final_level(NEXT).unwrap(), None);
        let silent = held(SILENT).final_level(FLOOR_LEVEL);
        assert!(matches!(&silent, Err(UpgradeError::Unreachable(it)) if it == "n3"), "{silent:?}");
        let behind = held(supports(FLOOR_LEVEL)).final_level(FLOOR_LEVEL);
        assert!(matches!(&behind, Err(UpgradeError::NotUpgraded(it)) if it == "n3"), "{behind:?}");
    }
}
