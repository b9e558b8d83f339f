//! Keeps a node with a full or stalled disk, or one that no peer can call, from leading.
//!
//! A full or stalled disk must affect only its own node. Members report their disk space in every
//! append response. A leader transfers leadership to a voter with more space, and an ineligible
//! node starts an election only if no other node does. A write is rejected for lack of space only
//! when a majority has none, and then immediately.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::current_leader::Leadership;
use super::handshake::state::Handshakes;
use super::transfer::LeaderTransfer;
use super::voter_health::Voters;
use crate::integrity::fence::Fence;
use crate::log::{ExhaustedResource, LogHandle, SpaceLevel};
use crate::node::alarms::{Alarm, AlarmKind, Alarms};
use crate::node::base_parts::NodeContext;
use crate::node::state_machine::Raft;
use crate::node::tasks::NodeTasks;
use crate::peer::pool::PeerPool;

/// Interval of the eligibility check. A stalled disk raises no event, so it must be polled.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The disk counts as stalled once one write or fsync has taken this long. A disk that is merely busy
/// takes up to a second.
const DISK_STALL_THRESHOLD: Duration = Duration::from_secs(2);
/// Checks without a call from any peer after which a leader counts as unreachable (6 s). Peers
/// normally call every second. Counting checks keeps a pause of this process from using up the time.
const UNREACHABLE_CHECKS: u32 = 30;

fn missing_log_alarm(segment: &Path) -> Alarm {
    let condition = format!(
        "Raft log missing: {} was deleted, moved or replaced, so this node stores no more writes. \
         Do not restart it, because its memory may hold the only copy of the data",
        segment.display()
    );
    let remedy = "if the directory was moved, move it back. Otherwise, save the data with `quorate \
         backup --stale FILE --server URL`. Then replace this node if a majority of the voters is \
         intact, or else restore the newest backup";
    Alarm::new(condition, remedy)
}

/// The task that decides whether this node is fit to lead.
pub(crate) struct EligibilityMonitor {
    raft: Raft,
    fence: Arc<Fence>,
    log: LogHandle,
    peers: Arc<PeerPool>,
    handshakes: Arc<Handshakes>,
    leadership: Arc<Leadership>,
    alarms: Arc<Alarms>,
    tasks: Arc<NodeTasks>,
    voters: Arc<Voters>,
    transfer: Arc<LeaderTransfer>,
}

impl EligibilityMonitor {
    pub(crate) fn new(
        context: &NodeContext,
        voters: &Arc<Voters>,
        transfer: &Arc<LeaderTransfer>,
    ) -> Self {
        Self {
            raft: context.raft.clone(),
            fence: Arc::clone(&context.fence),
            log: context.log.clone(),
            peers: Arc::clone(&context.peers),
            handshakes: Arc::clone(&context.handshakes),
            leadership: Arc::clone(&context.leadership),
            alarms: Arc::clone(&context.alarms),
            tasks: Arc::clone(&context.tasks),
            voters: Arc::clone(voters),
            transfer: Arc::clone(transfer),
        }
    }

    /// Returns the alarm for a log that is stalled or out of resources.
    fn disk_alarm(&self, is_stalled: bool) -> Alarm {
        if is_stalled {
            let condition = format!(
                "disk unresponsive: a write or fsync of the Raft log has taken {} ms so far, so this \
                 node falls behind",
                self.log.busy_for().as_millis()
            );
            return Alarm::new(condition, "check the disk, or stop this node");
        }
        let (condition, remedy) = match self.log.exhausted_resource() {
            ExhaustedResource::DiskSpace => (
                "disk full: no space for the next Raft log segment, so this node rejects writes \
                 once the current segment is full",
                "free space on the disk of the data directory",
            ),
            ExhaustedResource::FileDescriptors => (
                "too many open files: cannot create the next Raft log segment, so this node \
                 rejects writes once the current segment is full",
                "raise the open file limit of the process (ulimit -n) or of the host",
            ),
        };
        Alarm::new(condition, remedy)
    }

    /// Transfers leadership to an eligible voter while this node is ineligible, and keeps this node
    /// from starting elections. Runs until the node stops.
    pub(crate) async fn run(self) {
        // An ineligible node starts an election only after this long without a leader, which gives
        // the eligible nodes time to elect one of themselves first.
        let election_delay = self.peers.timing().election_max * 3;
        let mut ineligible_since = None;
        let mut silent_checks = 0;
        while self.tasks.sleep(CHECK_INTERVAL).await {
            // A firewall that blocks only inbound connections lets a leader replicate, so Raft
            // elects no other. But no follower can forward a write to it.
            let is_silent = !self.handshakes.take_was_called() && self.voters.have_own_quorum();
            silent_checks = if is_silent { silent_checks + 1 } else { 0 };
            if silent_checks >= UNREACHABLE_CHECKS {
                tracing::warn!("transferring leadership because no peer can connect to this node");
                self.transfer.run(None).await;
                silent_checks = 0;
            }
            let space = self.log.space();
            // A writer that is waiting for free space also looks busy. Report that as a full disk,
            // not as a stall.
            let missing = self.log.missing_segment();
            let is_stalled = missing.is_some()
                || space != SpaceLevel::Exhausted && self.log.busy_for() >= DISK_STALL_THRESHOLD;
            let space = if is_stalled { SpaceLevel::Exhausted } else { space };
            let is_eligible = space == SpaceLevel::Enough;
            let alarm = missing.as_deref().map(missing_log_alarm);
            self.alarms.set(AlarmKind::LogMissing, alarm, Duration::ZERO);
            let alarm = (!is_eligible && missing.is_none()).then(|| self.disk_alarm(is_stalled));
            self.alarms.set(AlarmKind::Disk, alarm, Duration::ZERO);
            let is_due = is_eligible || self.leadership.contact().elapsed() > election_delay;
            let may_campaign = self.fence.may_campaign() && self.handshakes.has_first_round_ended();
            self.raft.runtime_config().elect(is_due && !is_stalled && may_campaign);
            if is_eligible || !self.leadership.is_leader() {
                ineligible_since = None;
                continue;
            }
            let since = *ineligible_since.get_or_insert_with(Instant::now);
            if since.elapsed() < self.voters.report_window() {
                // Disks of equal size fill up together. Wait for the other voters to report their
                // space, so that leadership does not go to a node that is just as full.
                continue;
            }
            if let Some(to) = self.voters.successor(space) {
                tracing::info!(
                    to = format!("{to:016x}"),
                    "transferring leadership because this node's disk is full or unresponsive"
                );
                self.transfer.run(Some(to)).await;
            } else {
                // Either no voter has more space, or this node has not completed a handshake with
                // the voter that has. Request a round of handshakes in case it is the latter.
                self.handshakes.request_hellos();
            }
        }
    }
}
