//! Follows the repair of a damaged log, and fsyncs the watermark. Ordinary replication restores the
//! entries. This task finds out how many are needed when the watermark cannot tell.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use openraft::storage::RaftLogStorage;
use tokio::time::{Instant, timeout};

use super::fence::Fence;
use crate::log::damage::delete_damaged_segments;
use crate::log::watermark::{RepairFloor, WatermarkRecord};
use crate::log::{LogHandle, LogStore};
use crate::node::alarms::{Alarm, AlarmKind, Alarms};
use crate::node::base_parts::NodeContext;
use crate::node::tasks::NodeTasks;
use crate::peer::codec::{log_id_from_wire, vote_probe, vote_request_to_wire};
use crate::peer::generated::VoteReply;
use crate::peer::pool::{ClusterMember, PeerPool};
use crate::types::{LogId, Vote, describe_position, term_of};

const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// Interval between fsyncs of the watermark. It bounds the entries whose loss can go unnoticed
/// after a power loss.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);

/// Restores the vote that a damaged log has lost, so that the node neither votes twice in a term
/// nor follows a deposed leader.
pub(crate) async fn restore_vote(
    store: &mut LogStore,
    log: &LogHandle,
    record: WatermarkRecord,
    applied: Option<LogId>,
) -> io::Result<()> {
    // Even without a recorded vote, the node needs one: it would otherwise bootstrap or join.
    let substitute = record.floor.map(|floor| {
        Vote::new(floor.last.max(applied).map_or(1, |id| term_of(&id).max(1)), record.owner.node)
    });
    for vote in [record.vote, substitute].into_iter().flatten() {
        if log.vote() < Some(vote) {
            store.save_vote(&vote).await?;
        }
    }
    Ok(())
}

/// The task that maintains the watermark and reports on a repair.
pub(crate) struct LogRepair {
    fence: Arc<Fence>,
    log: LogHandle,
    peers: Arc<PeerPool>,
    alarms: Arc<Alarms>,
    tasks: Arc<NodeTasks>,
}

impl LogRepair {
    pub(crate) fn new(context: &NodeContext) -> Self {
        Self {
            fence: Arc::clone(&context.fence),
            log: context.log.clone(),
            peers: Arc::clone(&context.peers),
            alarms: Arc::clone(&context.alarms),
            tasks: Arc::clone(&context.tasks),
        }
    }

    /// Runs until the node stops.
    pub(crate) async fn run(self) {
        if self.tasks.run_until_stopped(self.await_repair()).await.is_none() {
            return;
        }
        let alarm = self.fence.permanent_loss.as_ref().map(|loss| {
            Alarm::new(
                format!("Raft log damaged, and no other voter has a copy: {loss}"),
                "repeat the latest writes or restore a backup; a restart clears this alarm",
            )
        });
        self.alarms.set(AlarmKind::LogDamaged, alarm, Duration::ZERO);
        self.on_disk(|fence| delete_damaged_segments(&fence.data_dir)).await;
        let mut synced_at = Instant::now();
        while self.tasks.sleep(CHECK_INTERVAL).await {
            let members = self.peers.members();
            let has_peers = members.iter().any(|it| it.is_voter && it.id != self.peers.id);
            if !members.is_empty() && has_peers != self.fence.watermark.record().has_peers {
                self.on_disk(move |fence| fence.watermark.update(|it| it.has_peers = has_peers))
                    .await;
            }
            if self.fence.watermark.is_dirty() && synced_at.elapsed() >= SYNC_INTERVAL {
                synced_at = Instant::now();
                self.on_disk(|fence| fence.watermark.sync()).await;
            }
        }
    }

    async fn on_disk(&self, work: impl FnOnce(&Fence) -> io::Result<()> + Send + 'static) {
        let fence = Arc::clone(&self.fence);
        if let Err(error) = self.tasks.host().run_blocking(move || work(&fence)).await.flatten() {
            tracing::warn!(%error, "failed to update the repair state of the Raft log");
        }
    }

    async fn await_repair(&self) {
        while let Some(floor) = self.fence.watermark.record().floor {
            let condition = format!(
                "Raft log damaged: this node lost entries (last known: {}). Until a leader \
                 replaces them, it serves no clients and votes for no node that may lack them",
                describe_position(floor.last)
            );
            let remedy = "start all other members, and check this node's disk";
            let alarm = Alarm::new(condition, remedy);
            self.alarms.set(AlarmKind::LogDamaged, Some(alarm), Duration::ZERO);
            tokio::time::sleep(CHECK_INTERVAL).await;
            if let Some(exact) = self.survey(floor).await.filter(|exact| *exact != floor) {
                let change = move |record: &mut WatermarkRecord| {
                    // The repair may have ended during the survey.
                    record.floor = record.floor.and(Some(exact));
                    record.advance(record.last, None);
                };
                self.on_disk(move |fence| fence.watermark.update(change)).await;
            }
        }
    }

    /// Derives an exact floor from the logs of the other voters, if their responses allow it.
    async fn survey(&self, floor: RepairFloor) -> Option<RepairFloor> {
        let membership = *self.peers.stored_membership().log_id();
        let voters: Vec<_> = self.peers.others().into_iter().filter(|it| it.is_voter).collect();
        let replies = join_all(voters.iter().map(|voter| self.probe(voter))).await;
        let last = |reply: &VoteReply| reply.last_log_id.map(log_id_from_wire);
        let term = self.log.vote().map_or(0, |vote| vote.leader_id.term);
        let leader = voters.iter().zip(&replies).find_map(|(voter, reply)| {
            let vote = reply.as_ref()?.vote?;
            reply.filter(|_| vote.committed && vote.node_id == voter.id && vote.term >= term)
        });
        let sufficient = match leader {
            // The leader has every committed entry, and every entry that it sent to this node.
            Some(reply) => last(&reply),
            None => {
                // Each committed entry is on another voter too. This node may have lost a
                // membership change, so the others must confirm that they are all the voters.
                let agrees = |it: &VoteReply| it.membership.map(log_id_from_wire) == membership;
                let all: Vec<_> =
                    replies.into_iter().map(|it| it.filter(agrees)).collect::<Option<_>>()?;
                let longest = all.iter().map(last).max()?;
                if all.iter().any(|it| it.is_fenced) { longest.max(floor.last) } else { longest }
            }
        };
        // Never raise an exact floor, or a busy leader would stay ahead of this node.
        let last = if floor.is_exact { sufficient.min(floor.last) } else { sufficient };
        Some(RepairFloor { last, is_exact: true })
    }

    async fn probe(&self, voter: &ClusterMember) -> Option<VoteReply> {
        let mut client = self.peers.client_for(voter.id, &voter.member).ok()?;
        let reply = client.vote(vote_request_to_wire(&vote_probe(self.peers.id), true));
        Some(timeout(self.peers.timing().hello_timeout(), reply).await.ok()?.ok()?.into_inner())
    }
}
