//! Monitors the members for alarm conditions: no leader, an unreachable member, a cluster secret
//! mismatch or a nearly full data quota. [`crate::node::alarms`] raises and logs the alarms.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::current_leader::Leadership;
use super::handshake::state::{Handshakes, LocalNode};
use super::handshake_results::PeerStatuses;
use crate::integrity::advice::RECOVERY_ADVICE;
use crate::integrity::fence::{AppliedByPeer, Fence};
use crate::log::LogHandle;
use crate::node::alarms::{Alarm, AlarmKind, Alarms, join_names};
use crate::node::base_parts::NodeContext;
use crate::node::state_machine::Replica;
use crate::peer::latency_monitor::latency_alarm;
use crate::peer::pool::{ClusterMember, PeerPool};
use crate::types::{NodeId, describe_position};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Time without a leader before an alarm is raised. It is longer than a normal election, and than
/// the two-second interval of the handshakes that show which voters are unreachable.
const NO_LEADER_ALARM_DELAY: Duration = Duration::from_secs(5);
/// Time for which the round trip to a quorum must exceed what the election timeouts allow before an
/// alarm is raised.
const LATENCY_ALARM_DELAY: Duration = Duration::from_secs(3);
/// Time for which a member must be unreachable before an alarm is raised. It is long enough that a
/// normal restart of the member raises none.
const UNREACHABLE_ALARM_DELAY: Duration = Duration::from_secs(15);
/// Time for which a learner may wait to replace the lost voter at its address before an alarm is
/// raised. By default, automatic replacement happens after half this time, if it is possible.
const REPLACEMENT_ALARM_DELAY: Duration = Duration::from_secs(60);
/// Time for which a cluster secret mismatch must last before an alarm is raised. A brief mismatch
/// can occur while the secret is rotated one node at a time.
const SECRET_ALARM_DELAY: Duration = Duration::from_secs(1);

/// Returns the alarm for a missing leader. `voters` is the total number of voters, and
/// `unreachable` has the addresses of the unreachable ones. `reused` is the subset of those
/// addresses at which a node with a different ID responds. `missing` is an entry that this node
/// lacks.
fn no_leader_alarm(
    unreachable: &[String],
    reused: &[String],
    voters: usize,
    fsync: Duration,
    missing: Option<AppliedByPeer>,
) -> Alarm {
    if voters - unreachable.len() <= voters / 2 {
        let condition = format!(
            "quorum lost: {} of {voters} voters are unreachable ({}). Writes fail until a \
             majority is reachable",
            unreachable.len(),
            unreachable.join(", ")
        );
        let restart = if reused.is_empty() {
            "start those nodes, or repair the network".to_owned()
        } else {
            format!(
                "start those nodes with their original data directories; different nodes now \
                 respond at {}",
                join_names(reused)
            )
        };
        let remedy = format!("{restart}. If their data is lost for good, {RECOVERY_ADVICE}");
        return Alarm::new(condition, remedy);
    }
    let condition = format!(
        "no leader, although a majority of the {voters} voters is reachable. Writes on this node \
         fail until it has one. Its last fsync took {} ms",
        fsync.as_millis()
    );
    let remedy = "wait if the disks are slow, because an election takes nine fsyncs in a row. \
                  Otherwise, check the other nodes for unresponsive or full disks and damaged logs";
    let Some(AppliedByPeer { entry, address }) = missing else {
        return Alarm::new(condition, remedy);
    };
    let entry = describe_position(Some(entry));
    Alarm::new(
        format!(
            "{condition}. {address} has applied {entry}, which this node lacks and requires of any \
             leader"
        ),
        format!(
            "{remedy}. If all running voters lack that entry, one has an outdated data directory: \
             start a voter that has the entry. Otherwise, {RECOVERY_ADVICE}. To give up the newer \
             writes instead, stop {address} and restart the voters"
        ),
    )
}

/// The task that raises alarms about the leader and the members.
#[derive(Clone)]
pub(crate) struct MemberMonitor {
    id: NodeId,
    local: Arc<LocalNode>,
    fence: Arc<Fence>,
    log: LogHandle,
    replica: Arc<Replica>,
    peers: Arc<PeerPool>,
    peer_statuses: Arc<PeerStatuses>,
    handshakes: Arc<Handshakes>,
    leadership: Arc<Leadership>,
    alarms: Arc<Alarms>,
}

impl MemberMonitor {
    pub(crate) fn new(context: &NodeContext) -> Self {
        Self {
            id: context.peers.id,
            fence: Arc::clone(&context.fence),
            log: context.log.clone(),
            local: Arc::clone(&context.peers.local),
            replica: Arc::clone(&context.replica),
            peers: Arc::clone(&context.peers),
            peer_statuses: Arc::clone(&context.peer_statuses),
            handshakes: Arc::clone(&context.handshakes),
            leadership: Arc::clone(&context.leadership),
            alarms: Arc::clone(&context.alarms),
        }
    }

    /// Checks the alarm conditions periodically, until the node stops.
    pub(crate) async fn run(self) {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            self.check_leader();
            self.check_secrets();
            self.check_quota();
        }
    }

    fn check_leader(&self) {
        let members = self.peers.members();
        let reachable = self.handshakes.reachable();
        let others = members.iter().filter(|it| it.id != self.id);
        let unreachable = others.filter(|it| !reachable.contains(&it.id));
        let has_leader = self.leadership.current().as_ref().is_some_and(|it| it.id != self.id);
        let is_leader = self.leadership.is_leader();
        let is_leaderless = !members.is_empty() && !has_leader && !is_leader;
        if !is_leaderless {
            self.replica.clock.expire_wall_clocks();
        }
        let latency = latency_alarm(&self.peers);
        let is_unsupported = |it: &ClusterMember| self.peer_statuses.unsupported(it.id).is_some();
        let has_unsupported_voter = members.iter().any(|it| it.is_voter && is_unsupported(it));
        // If high latency, divergence or a voter's release explains the missing leader, raise only
        // the alarm that names the cause.
        let is_unexplained = is_leaderless
            && latency.is_none()
            && self.fence.divergence().is_none()
            && !has_unsupported_voter;
        self.alarms.set(AlarmKind::Latency, latency, LATENCY_ALARM_DELAY);
        let alarm = is_unexplained.then(|| {
            let mut addresses = Vec::new();
            let mut reused = Vec::new();
            for ClusterMember { id, member, .. } in unreachable.clone().filter(|it| it.is_voter) {
                let address = self.peers.address_of(*id, &member.peer);
                let status = self.peer_statuses.get(&address);
                if status.is_reachable
                    && status.peer_info.is_some_and(|responder| responder.id != *id)
                {
                    reused.push(address.clone());
                }
                addresses.push(address);
            }
            let voters = members.iter().filter(|it| it.is_voter).count();
            let fsync = self.log.last_fsync();
            let missing = self.fence.missing_entry();
            let mut alarm = no_leader_alarm(&addresses, &reused, voters, fsync, missing);
            alarm.condition += &self.peer_statuses.describe_errors(&addresses);
            alarm
        });
        self.alarms.set(AlarmKind::Leader, alarm, NO_LEADER_ALARM_DELAY);
        let is_member_alarm = |kind: &AlarmKind| {
            matches!(kind, AlarmKind::MemberUnreachable(_) | AlarmKind::Learner(_))
        };
        if !is_leader {
            // Only the leader raises alarms about members. A missing leader has its own alarm.
            self.alarms.drop_matching(is_member_alarm);
            return;
        }
        self.check_learners(&members);
        // Skip a member if a different node or an unsupported release responds at its address. Other
        // alarms cover those cases.
        let unreachable: BTreeMap<_, _> = unreachable
            .filter(|it| !is_unsupported(it))
            .map(|it| (it.id, self.peers.address_of(it.id, &it.member.peer)))
            .filter(|(_, address)| !self.peer_statuses.get(address).is_reachable)
            .collect();
        self.alarms.clear_matching(
            |it| matches!(it, AlarmKind::MemberUnreachable(id) if !unreachable.contains_key(id)),
        );
        for (id, address) in unreachable {
            let remedy = "start that node, or repair the network; if it lost its disk, start it \
                          with an empty data directory";
            let error = self.peer_statuses.describe_errors(std::slice::from_ref(&address));
            let alarm = Alarm::new(
                format!("member {address} is unreachable and receives no updates{error}"),
                remedy,
            );
            self.alarms.set(AlarmKind::MemberUnreachable(id), Some(alarm), UNREACHABLE_ALARM_DELAY);
        }
    }

    /// Raises an alarm for each learner that has the same peer address as a voter. That voter has
    /// probably lost its disk, and the learner is its replacement.
    fn check_learners(&self, members: &[ClusterMember]) {
        let mut waiting = BTreeMap::new();
        for ClusterMember { id, member, .. } in members.iter().filter(|it| !it.is_voter) {
            let same_address =
                members.iter().find(|it| it.is_voter && it.member.peer == member.peer);
            if let Some(ClusterMember { id: old, .. }) = same_address {
                let condition = format!(
                    "replacement node {id:016x} at {member} is not a voter, because voter \
                     {old:016x} with the same address is still a member"
                );
                let replace = self.local.command(&format!("replace {old:016x} {id:016x}"));
                waiting.insert(
                    *id,
                    Alarm::new(
                        condition,
                        format!("if the old node lost its disk, run `{replace}`"),
                    ),
                );
            }
        }
        self.alarms
            .clear_matching(|it| matches!(it, AlarmKind::Learner(id) if !waiting.contains_key(id)));
        for (id, alarm) in waiting {
            self.alarms.set(AlarmKind::Learner(id), Some(alarm), REPLACEMENT_ALARM_DELAY);
        }
    }

    fn check_quota(&self) {
        self.peers.update_quota();
        let alarm = self.replica.store.with_state(|state| self.local.quota.alarm(state));
        self.alarms.set(AlarmKind::DataQuota, alarm, Duration::ZERO);
    }

    fn check_secrets(&self) {
        let mismatches = self.peer_statuses.secret_mismatches();
        self.alarms.clear_matching(
            |it| matches!(it, AlarmKind::SecretMismatch(name) if !mismatches.contains(name)),
        );
        for address in mismatches {
            let condition = if !self.local.credentials.secrets.is_empty() {
                format!(
                    "cluster secret mismatch: {address} has a different cluster secret or none, \
                     so the nodes cannot communicate"
                )
            } else {
                format!(
                    "cluster secret mismatch: {address} has a cluster secret and this node has \
                     none, so the nodes cannot communicate"
                )
            };
            let remedy = if self.local.credentials.has_certificates() {
                "use the same cluster_secret_file on all nodes, and certificates signed by the \
                 CA in peer_ca_file"
            } else {
                "use the same cluster_secret_file on all nodes"
            };
            let alarm = Alarm::new(condition, remedy);
            self.alarms.set(AlarmKind::SecretMismatch(address), Some(alarm), SECRET_ALARM_DELAY);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quorum_alarm_names_unreachable_voters() {
        let unreachable = ["b:1".to_owned(), "c:1".to_owned()];
        let text = no_leader_alarm(&unreachable, &[], 3, Duration::ZERO, None).to_string();
        assert!(text.contains("quorum lost: 2 of 3 voters are unreachable (b:1, c:1)"), "{text}");
        for (unreachable, voters, has_majority) in [
            (&unreachable[..1], 3, true),
            (&unreachable[..1], 2, false),
            (&unreachable, 4, false),
            (&unreachable, 5, true),
        ] {
            let condition =
                no_leader_alarm(unreachable, &[], voters, Duration::ZERO, None).condition;
            assert_eq!(condition.starts_with("no leader, although"), has_majority, "{condition}");
        }
    }
}
