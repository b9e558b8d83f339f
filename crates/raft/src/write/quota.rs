//! The data quota, which keeps the replicated data within every voter's memory.
//!
//! Each node reports its own limits in the handshake, and the lowest among the voters apply. The
//! leader checks every proposal before it enters the log, and reserves its growth until it is
//! applied. See `docs/decisions/data-quota.md`.

mod admission;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_core::command::Command;
use quorate_core::store::{DataGrowth, State};

use self::admission::QuotaAdmission;
use super::pending::AttemptError;
use crate::error::{ProposeError, QuotaUsage};
use crate::node::alarms::Alarm;
use crate::peer::generated;
use crate::types::NodeId;

/// Locks, accounts and operators' settings can each use this fraction of the quota when it is full.
const ALLOWANCE_DIVISOR: u64 = 32;

/// Limits on the memory that the replicated state uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DataLimits {
    /// The data size above which writes that add data are rejected.
    pub quota_bytes: u64,
    /// The size of the in-memory history index above which its oldest entries are removed.
    pub history_index_bytes: u64,
    /// The size of the ephemeral instances that all namespaces share.
    pub instance_bytes: u64,
}

impl Default for DataLimits {
    /// Returns limits that are never reached.
    fn default() -> Self {
        Self { quota_bytes: u64::MAX, history_index_bytes: u64::MAX, instance_bytes: u64::MAX }
    }
}

#[derive(Debug)]
struct KnownLimits {
    /// The last limits of each member, including this node and members that are down.
    by_node: BTreeMap<NodeId, DataLimits>,
    /// The lowest limits among the voters.
    lowest: DataLimits,
    /// The HTTP address of each voter.
    voters: BTreeMap<NodeId, String>,
}

/// The members' data limits, and the growth of the proposals in flight.
#[derive(Debug)]
pub(crate) struct DataQuota {
    id: NodeId,
    known: Mutex<KnownLimits>,
    admission: Arc<Mutex<QuotaAdmission>>,
}

/// Room in the quota for one proposal. Drop it after the proposal is applied or discarded.
#[derive(Debug)]
pub(crate) struct QuotaReservation {
    admission: Arc<Mutex<QuotaAdmission>>,
    growth: Vec<DataGrowth>,
}

impl Drop for QuotaReservation {
    fn drop(&mut self) {
        self.admission.lock().release(&self.growth);
    }
}

impl DataQuota {
    pub(crate) fn new(id: NodeId, own: DataLimits) -> Self {
        let known =
            KnownLimits { by_node: [(id, own)].into(), lowest: own, voters: BTreeMap::new() };
        Self { id, known: Mutex::new(known), admission: Arc::default() }
    }

    /// Returns a clause that names the voter with the lowest value of a limit, starting with a
    /// comma. It is empty if all voters have the same value.
    pub(crate) fn limit_source(&self, limit: fn(&DataLimits) -> u64) -> String {
        let KnownLimits { by_node, voters, .. } = &*self.known.lock();
        let all = voters.iter().filter_map(|(id, http)| Some((limit(by_node.get(id)?), id, http)));
        match all.clone().min().zip(all.max()) {
            Some(((lowest, id, http), (highest, ..))) if lowest < highest => {
                format!(", limited by voter {id:016x} at {http}")
            }
            _ => String::new(),
        }
    }

    /// Returns the lowest limits among the voters.
    pub(crate) fn limits(&self) -> DataLimits {
        self.known.lock().lowest
    }

    pub(crate) fn usage(&self, state: &State) -> QuotaUsage {
        QuotaUsage {
            used_bytes: state.data_usage().total(),
            quota_bytes: self.limits().quota_bytes,
        }
    }

    /// Returns the limits of all members, for a hello response. A restarted node thus learns the
    /// limits of a voter that is down.
    pub(crate) fn report(&self) -> Vec<generated::NodeLimits> {
        let to_wire = |(id, limits): (&NodeId, &DataLimits)| generated::NodeLimits {
            node_id: *id,
            quota_bytes: limits.quota_bytes,
            history_index_bytes: limits.history_index_bytes,
            instance_bytes: limits.instance_bytes,
        };
        self.known.lock().by_node.iter().map(to_wire).collect()
    }

    /// Records a peer's [`Self::report`]. Its values for other nodes may be outdated, so they only
    /// fill gaps.
    pub(crate) fn observe(&self, peer: NodeId, report: &[generated::NodeLimits]) {
        let by_node = &mut self.known.lock().by_node;
        for &limits in report {
            let generated::NodeLimits { node_id, quota_bytes, history_index_bytes, instance_bytes } =
                limits;
            if (node_id == peer && peer != self.id) || !by_node.contains_key(&node_id) {
                let limits = DataLimits { quota_bytes, history_index_bytes, instance_bytes };
                by_node.insert(node_id, limits);
            }
        }
    }

    /// Recomputes the limits, and forgets former members. `voters` has their HTTP addresses.
    pub(crate) fn set_members(&self, members: &[NodeId], voters: BTreeMap<NodeId, String>) {
        let known = &mut *self.known.lock();
        known.voters = voters;
        let KnownLimits { by_node, lowest, voters } = known;
        // A node that is still joining knows no members yet.
        by_node.retain(|id, _| *id == self.id || members.is_empty() || members.contains(id));
        let voters = by_node.iter().filter(|(id, _)| voters.contains_key(id));
        let lower = |one: DataLimits, other: DataLimits| DataLimits {
            quota_bytes: one.quota_bytes.min(other.quota_bytes),
            history_index_bytes: one.history_index_bytes.min(other.history_index_bytes),
            instance_bytes: one.instance_bytes.min(other.instance_bytes),
        };
        *lowest = voters.map(|(_, limits)| *limits).reduce(lower).unwrap_or(*lowest);
    }

    pub(crate) fn error(&self, usage: QuotaUsage) -> ProposeError {
        ProposeError::OverQuota { usage, limit_source: self.limit_source(|it| it.quota_bytes) }
    }

    /// Checks whether a command would fit, without reserving room for it.
    pub(crate) fn check(&self, state: &State, command: &Command) -> Result<(), QuotaUsage> {
        let quota = self.limits().quota_bytes;
        let mut trial = self.admission.lock().without_reservations();
        trial.reserve(state, quota, command, &state.growth(command, quota / ALLOWANCE_DIVISOR))
    }

    /// Reserves room for a command on the leader of `term`. Call it under the store's lock, so that
    /// every earlier proposal is either in `state` or still reserved.
    pub(crate) fn reserve(
        &self,
        state: &State,
        term: u64,
        command: &Command,
    ) -> Result<Option<QuotaReservation>, AttemptError> {
        let quota = self.limits().quota_bytes;
        let growth = state.growth(command, quota / ALLOWANCE_DIVISOR);
        if growth.iter().all(|it| it.added == 0) || quota == u64::MAX {
            return Ok(None);
        }
        // Make the proposer retry until the entries that earlier leaders admitted are applied.
        if state.header().applied.is_none_or(|(applied, _)| applied < term) {
            return Err(AttemptError::NotLeader);
        }
        let admission = Arc::clone(&self.admission);
        admission
            .lock()
            .reserve(state, quota, command, &growth)
            .map_err(AttemptError::OverQuota)?;
        Ok(Some(QuotaReservation { admission, growth }))
    }

    /// Returns the command with which the leader replicates the tenants' levels, if they changed.
    pub(crate) fn level_update(&self, state: &State) -> Option<Command> {
        let quota = self.limits().quota_bytes;
        self.admission.lock().level_update(state, quota)
    }

    /// Returns the alarm for a nearly full quota.
    pub(crate) fn alarm(&self, state: &State) -> Option<Alarm> {
        let usage = self.usage(state);
        let report = self.admission.lock().observe(state, usage.quota_bytes)?;
        let source = self.limit_source(|it| it.quota_bytes);
        let tenants = report.describe_tenants();
        Some(Alarm::new(
            format!("data quota is {}% full ({usage}{source}). {tenants}", report.percent),
            "delete unused data, or raise the memory limit (or data_quota_bytes, if set) on every \
             voter",
        ))
    }
}
