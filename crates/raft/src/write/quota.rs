//! The data quota, which keeps the replicated data within every voter's memory.
//!
//! Each node reports its own limits in the handshake, and the lowest among the voters apply. The
//! leader checks every proposal before it enters the log, and reserves its growth until it is
//! applied. See `docs/decisions/data-quota.md`.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_core::command::{ChangeItem, Command};
use quorate_core::store::{DataGrowth, State};

use super::pending::AttemptError;
use crate::error::QuotaUsage;
use crate::node::alarms::Alarm;
use crate::peer::generated;
use crate::types::NodeId;

/// Share of the quota, in percent, from which the alarm is raised.
const ALARM_PERCENT: u64 = 80;
/// Locks, accounts and operators' settings can each use this fraction of the quota when it is full.
const ALLOWANCE_DIVISOR: u64 = 32;

/// Limits on the memory that the replicated state uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DataLimits {
    /// The data size above which writes that add data are rejected.
    pub quota_bytes: u64,
    /// The size of the in-memory history index above which its oldest entries are removed.
    pub history_index_bytes: u64,
}

impl Default for DataLimits {
    /// Returns limits that are never reached.
    fn default() -> Self {
        Self { quota_bytes: u64::MAX, history_index_bytes: u64::MAX }
    }
}

#[derive(Debug)]
struct KnownLimits {
    /// The last limits of each member, including this node and members that are down.
    by_node: BTreeMap<NodeId, DataLimits>,
    /// The lowest limits among the voters.
    lowest: DataLimits,
}

/// The members' data limits, and the growth of the proposals in flight.
#[derive(Debug)]
pub(crate) struct DataQuota {
    id: NodeId,
    known: Mutex<KnownLimits>,
    reserved: Arc<Mutex<u64>>,
}

/// Room in the quota for one proposal. Drop it after the proposal is applied or discarded.
#[derive(Debug)]
pub(crate) struct QuotaReservation {
    reserved: Arc<Mutex<u64>>,
    bytes: u64,
}

impl Drop for QuotaReservation {
    fn drop(&mut self) {
        *self.reserved.lock() -= self.bytes;
    }
}

/// Checks that a write fits after the writes in flight have added `reserved` bytes.
///
/// The bytes that it frees are offset against those writes too. Otherwise, concurrent writes could
/// each pay for a new config by deleting the same old one.
fn check_room(usage: QuotaUsage, reserved: u64, growth: DataGrowth) -> Result<(), QuotaUsage> {
    let needed = (reserved + growth.added).saturating_sub(growth.freed);
    if growth.added == 0 || needed <= usage.quota_bytes.saturating_sub(usage.used_bytes) {
        return Ok(());
    }
    Err(QuotaUsage { used_bytes: usage.used_bytes + reserved, ..usage })
}

/// Admits a write that does not fit if it promotes a gray release.
///
/// Clients promote in two writes: they publish the release's content, and then stop the release,
/// which frees more than the publish added. The allowance bounds the excess if they never stop it.
fn admit_promotion(state: &State, command: &Command, usage: QuotaUsage) -> Result<(), QuotaUsage> {
    let publish = if let Command::Publish(publish) = command {
        publish
    } else if let Command::Changes(items) = command
        && let [ChangeItem::Publish(publish)] = items.as_slice()
    {
        publish
    } else if let Command::Transaction(transaction) = command
        && transaction.grays.is_empty()
        && let [ChangeItem::Publish(publish)] = transaction.changes.as_slice()
    {
        publish
    } else {
        return Err(usage);
    };
    let is_promotion = state
        .gray_releases(&publish.key)
        .is_some_and(|all| all.iter().any(|gray| gray.is_active() && gray.md5 == publish.md5));
    let excess = usage.used_bytes.saturating_sub(usage.quota_bytes);
    if is_promotion && excess <= usage.quota_bytes / ALLOWANCE_DIVISOR {
        Ok(())
    } else {
        Err(usage)
    }
}

impl DataQuota {
    pub(crate) fn new(id: NodeId, own: DataLimits) -> Self {
        let known = KnownLimits { by_node: [(id, own)].into(), lowest: own };
        Self { id, known: Mutex::new(known), reserved: Arc::default() }
    }

    /// Returns the lowest limits among the voters.
    pub(crate) fn limits(&self) -> DataLimits {
        self.known.lock().lowest
    }

    pub(crate) fn usage(&self, state: &State) -> QuotaUsage {
        QuotaUsage { used_bytes: state.data_bytes(), quota_bytes: self.limits().quota_bytes }
    }

    /// Returns the limits of all members, for a hello response. A restarted node thus learns the
    /// limits of a voter that is down.
    pub(crate) fn report(&self) -> Vec<generated::NodeLimits> {
        let to_wire = |(id, limits): (&NodeId, &DataLimits)| generated::NodeLimits {
            node_id: *id,
            quota_bytes: limits.quota_bytes,
            history_index_bytes: limits.history_index_bytes,
        };
        self.known.lock().by_node.iter().map(to_wire).collect()
    }

    /// Records a peer's [`Self::report`], which is empty if it runs an earlier release. Its values
    /// for other nodes may be outdated, so they only fill gaps.
    pub(crate) fn observe(&self, peer: NodeId, report: &[generated::NodeLimits]) {
        let by_node = &mut self.known.lock().by_node;
        for &generated::NodeLimits { node_id, quota_bytes, history_index_bytes } in report {
            if (node_id == peer && peer != self.id) || !by_node.contains_key(&node_id) {
                by_node.insert(node_id, DataLimits { quota_bytes, history_index_bytes });
            }
        }
    }

    /// Recomputes the limits, and forgets former members. `is_voter` has an entry for each member.
    pub(crate) fn set_members(&self, is_voter: &BTreeMap<NodeId, bool>) {
        let KnownLimits { by_node, lowest } = &mut *self.known.lock();
        // A node that is still joining knows no members yet.
        by_node.retain(|id, _| *id == self.id || is_voter.is_empty() || is_voter.contains_key(id));
        let voters = by_node.iter().filter(|(id, _)| is_voter.get(id) == Some(&true));
        let lower = |one: DataLimits, other: DataLimits| DataLimits {
            quota_bytes: one.quota_bytes.min(other.quota_bytes),
            history_index_bytes: one.history_index_bytes.min(other.history_index_bytes),
        };
        *lowest = voters.map(|(_, limits)| *limits).reduce(lower).unwrap_or(*lowest);
    }

    /// Checks whether a command would fit, without reserving room for it.
    pub(crate) fn check(&self, state: &State, command: &Command) -> Result<(), QuotaUsage> {
        let usage = self.usage(state);
        check_room(usage, 0, state.growth(command, usage.quota_bytes / ALLOWANCE_DIVISOR))
            .or_else(|usage| admit_promotion(state, command, usage))
    }

    /// Reserves room for a command on the leader of `term`. Call it under the store's lock, so that
    /// every earlier proposal is either in `state` or still reserved.
    pub(crate) fn reserve(
        &self,
        state: &State,
        term: u64,
        command: &Command,
    ) -> Result<Option<QuotaReservation>, AttemptError> {
        let usage = self.usage(state);
        let growth = state.growth(command, usage.quota_bytes / ALLOWANCE_DIVISOR);
        if growth.added == 0 || usage.quota_bytes == u64::MAX {
            return Ok(None);
        }
        // Make the proposer retry until the entries that earlier leaders admitted are applied.
        if state.header().applied.is_none_or(|(applied, _)| applied < term) {
            return Err(AttemptError::NotLeader);
        }
        let mut reserved = self.reserved.lock();
        check_room(usage, *reserved, growth)
            .or_else(|usage| admit_promotion(state, command, usage))
            .map_err(AttemptError::OverQuota)?;
        *reserved += growth.added;
        Ok(Some(QuotaReservation { reserved: Arc::clone(&self.reserved), bytes: growth.added }))
    }

    /// Returns the alarm for a nearly full quota.
    pub(crate) fn alarm(&self, state: &State) -> Option<Alarm> {
        let usage = self.usage(state);
        let percent = usage.used_bytes.saturating_mul(100) / usage.quota_bytes.max(1);
        (percent >= ALARM_PERCENT).then(|| {
            Alarm::new(
                format!("data quota is {percent}% full ({usage}). Writes that exceed it fail"),
                "delete unused data, or raise the memory limit (or data_quota_bytes, if set) on \
                 every voter",
            )
        })
    }
}
