//! Raft metrics for `/metrics`, collected at scrape time.

use std::sync::{Arc, Weak};

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

use super::assembly::NodeState;
use crate::peer::pool::ClusterMember;

/// A collector that reads a node's state on each scrape.
#[derive(Debug)]
pub(super) struct NodeMetrics(Weak<NodeState>);

impl NodeMetrics {
    /// Registers the metrics of the node, its log and its rejected peer calls.
    pub(super) fn register(inner: &Arc<NodeState>, registry: &mut Registry) {
        inner.context.log.metrics().register(registry);
        registry.register(
            "quorate_peer_calls_refused",
            "Peer connections and requests rejected for a wrong cluster secret or a missing \
             certificate",
            inner.context.peer_statuses.rejected_calls.clone(),
        );
        registry.register_collector(Box::new(Self(Arc::downgrade(inner))));
    }
}

impl Collector for NodeMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), std::fmt::Error> {
        let Some(inner) = self.0.upgrade() else { return Ok(()) };
        let integrity = integrity_gauge_values(&inner);
        let encryption = encryption_gauge_values(&inner);
        for (name, help, value) in
            gauge_values(&inner).into_iter().chain(encryption).chain(integrity)
        {
            let gauge = ConstGauge::new(value);
            let metric = encoder.encode_descriptor(name, help, None, gauge.metric_type())?;
            gauge.encode(metric)?;
        }
        let age = ConstGauge::new(inner.context.leadership.contact_age().as_secs_f64());
        age.encode(encoder.encode_descriptor(
            "quorate_leader_contact_age_seconds",
            "Time since the last contact with the leader or, on the leader, with a majority",
            None,
            MetricType::Gauge,
        )?)?;
        let mut family = encoder.encode_descriptor(
            "quorate_peer_round_trip_seconds",
            "Round-trip time to each peer that responds",
            None,
            MetricType::Gauge,
        )?;
        for ClusterMember { id, member, .. } in inner.context.peers.others() {
            let Some(round_trip) = inner.context.peers.round_trips.get(id) else { continue };
            let peer = inner.context.peers.address_of(id, &member.peer);
            let labels = [("id", format!("{id:016x}")), ("peer", peer)];
            ConstGauge::new(round_trip.as_secs_f64()).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }
}

fn gauge_values(inner: &NodeState) -> Vec<(&'static str, &'static str, i64)> {
    let context = &inner.context;
    let metrics = context.raft.metrics().borrow_watched().clone();
    let int = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    let index = |id: &Option<crate::types::LogId>| id.as_ref().map_or(-1, |id| int(id.index));
    let commit = index(&metrics.local_committed);
    let applied = index(&metrics.last_applied);
    let last = metrics.last_log_index.map_or(-1, int);
    let lag = context.replica.disk.backlog();
    let members = context.peers.members();
    // Copy the ID to end the borrow. Readiness below borrows the leader again, and two borrows on
    // one thread can deadlock.
    let leader = context.leadership.current().as_ref().map(|leader| leader.id);
    let has_majority = context.leadership.has_majority();
    let has_leader = leader.is_some_and(|leader| leader != context.peers.id || has_majority);
    let is_leader = metrics.state == ServerState::Leader && has_majority;
    let usage = context.replica.store.with_state(|state| context.peers.local.quota.usage(state));
    vec![
        ("quorate_data_bytes", "Data size that counts against the quota", int(usage.used_bytes)),
        ("quorate_data_quota_bytes", "Lowest data quota among the voters", int(usage.quota_bytes)),
        (
            "quorate_raft_is_leader",
            "1 if this node is the leader, otherwise 0",
            i64::from(is_leader),
        ),
        (
            "quorate_raft_has_leader",
            "1 if this node knows the current leader, otherwise 0",
            i64::from(has_leader),
        ),
        ("quorate_raft_term", "Current Raft term", int(metrics.current_term)),
        ("quorate_raft_last_index", "Index of the last log entry, or -1 if the log is empty", last),
        (
            "quorate_raft_commit_index",
            "Index of the last entry known to be committed, or -1",
            commit,
        ),
        ("quorate_raft_applied_index", "Index of the last applied entry, or -1", applied),
        (
            "quorate_raft_log_lag_entries",
            "Log entries that this node has not applied yet",
            last - applied,
        ),
        (
            "quorate_raft_snapshot_index",
            "Index of the last entry in the newest snapshot, or -1",
            index(&metrics.snapshot),
        ),
        (
            "quorate_raft_purged_index",
            "Index of the last purged log entry, or -1",
            index(&metrics.purged),
        ),
        (
            "quorate_raft_voters",
            "Number of voting members",
            int(members.iter().filter(|it| it.is_voter).count() as u64),
        ),
        (
            "quorate_proposals_open",
            "Write proposals in flight on this node",
            int(context.replica.pending.len() as u64),
        ),
        (
            "quorate_store_configs",
            "Number of stored configurations",
            int(context.replica.store.snapshot().config_count() as u64),
        ),
        (
            "quorate_history_bytes",
            "Size of the configuration history in bytes",
            int(context.replica.store.snapshot().history_bytes()),
        ),
        (
            "quorate_store_revision",
            "Last applied revision",
            int(context.replica.store.revision().0),
        ),
        (
            "quorate_disk_lag_entries",
            "Applied changes not yet written to the on-disk store",
            int(lag.entries),
        ),
        (
            "quorate_disk_lag_bytes",
            "Bytes of applied changes not yet written to the on-disk store",
            int(lag.bytes),
        ),
        (
            "quorate_disk_suspended",
            "1 if the on-disk store has failed and is waiting to be rebuilt, otherwise 0",
            i64::from(context.replica.disk.is_suspended()),
        ),
        (
            "quorate_ready",
            "1 if this node is ready to serve requests, otherwise 0",
            i64::from(inner.readiness.is_ready_for_clients()),
        ),
        ("quorate_problems", "Number of active alarms", int(context.alarms.active().len() as u64)),
    ]
}

fn integrity_gauge_values(inner: &NodeState) -> [(&'static str, &'static str, i64); 2] {
    [
        (
            "quorate_log_repairing",
            "1 if this node's Raft log is damaged and awaits repair by a leader, otherwise 0",
            i64::from(inner.context.fence.watermark.is_repairing()),
        ),
        (
            "quorate_state_diverged",
            "1 if this node's state differs from that of the majority or the leader, otherwise 0",
            i64::from(inner.context.fence.has_mismatch()),
        ),
    ]
}

fn encryption_gauge_values(inner: &NodeState) -> [(&'static str, &'static str, i64); 2] {
    [
        (
            "quorate_encryption_enabled",
            "1 if the cluster has an active key for encryption at rest, otherwise 0",
            i64::from(inner.rotator.active_key().is_some()),
        ),
        (
            "quorate_encryption_files_pending",
            "Files on this node that do not use the active encryption key yet",
            i64::from(inner.context.replica.keyring.report().progress.pending_files),
        ),
    ]
}
