//! Cluster-wide audit log operations: listing, verification and checkpoints.
//!
//! [`list_local`] and [`check_local`] are blocking.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::command::Command;
use quorate_core::store::{ChangeSummary, HistoryEntry, State};
use quorate_raft::blocking::spawn_blocking;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::task::JoinError;
use tokio::time::{Instant, interval};

use crate::audit::chain::ChainCheck;
use crate::audit::changes::search::{self, FoundChanges};
use crate::audit::changes::{self, AuditedChange, ChangePosition};
use crate::audit::paging::{AuditPaging, MAX_RECORDS, ScanBudget};
use crate::audit::prefilter::AuditPrefilter;
use crate::audit::{AuditEvent, AuditFilter, AuditLog, AuditRecord, FileChain, reader, replicated};
use crate::auth::Resource as _;
use crate::domain::operation::error::{OperationError, Subject};
use crate::domain::operation::peer_query::{PeerMethod, PeerQuery, PeerResponses};
use crate::domain::operation::propose::propose;
use crate::platform::clock;

/// Maximum number and total size in bytes of the config history entries read for one response. The
/// size needs a limit because each entry includes a config's content.
const HISTORY_LIMITS: (usize, usize) = (2000, 64 << 20);
/// Timeout for replicating a checkpoint of the audit log.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for replicating the audit record of an operator's action. It is short because the action
/// may have removed this node from the cluster, and then the write cannot succeed.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(2);
const MINUTE: Duration = Duration::from_mins(1);
/// Interval between checkpoints, in minutes.
const CHECKPOINT_MINUTES: u32 = 10;

/// The matching audit records, oldest first.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Audit"))]
pub struct AuditPage {
    /// The newest matching records, oldest first.
    pub records: Vec<AuditRecord>,
    /// Whether older records were omitted, or some could not be read.
    pub is_cut: bool,
    /// Number of nodes that did not respond.
    pub silent_nodes: usize,
    /// Cursor of the next, older page. Present only with limit or after.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) next: Option<String>,
}

/// The matching records in one node's files: the events, whether there are more, and the config
/// changes if [`AuditFilter::with_changes`] asked for them.
#[derive(Serialize, Deserialize)]
pub(crate) struct NodeAuditRecords(
    Vec<AuditRecord>,
    bool,
    #[serde(default, skip_serializing_if = "Option::is_none")] Option<FoundChanges>,
);

/// Returns the matching records in a node's files.
pub(crate) const AUDIT_RECORDS: PeerMethod<AuditFilter, NodeAuditRecords> =
    PeerMethod::new(PeerQuery::Audit, Duration::from_secs(10));

/// Returns the matching records in this node's files.
pub(crate) fn list_local(audit: &AuditLog, filter: &AuditFilter) -> io::Result<NodeAuditRecords> {
    let directory = audit.directory(FileChain::Events);
    let (events, is_truncated) = reader::newest(&directory, filter, MAX_RECORDS)?;
    let search = || search::newest(&audit.directory(FileChain::ConfigChanges), filter);
    Ok(NodeAuditRecords(events, is_truncated, filter.with_changes.then(search).transpose()?))
}

/// Returns the audit records that match `filter`, merged from three sources: each node's audit
/// files, the replicated log of access control changes, and the config history.
pub(crate) async fn list(
    node: &Node,
    mut filter: AuditFilter,
    paging: Option<AuditPaging>,
) -> AuditPage {
    let cursor_time = paging.and_then(|paging| paging.after).map(|cursor| cursor.time_ms);
    filter.until_ms = filter.until_ms.into_iter().chain(cursor_time).min();
    filter.enough = paging.map(AuditPaging::needed_records);
    let state = node.store().snapshot();
    let local_filter = filter.clone();
    let replicated = spawn_blocking(move || {
        let records = replicated::records(&state, &local_filter);
        let mut found = FoundRecords { records, ..FoundRecords::default() };
        add_history(&state, &local_filter, &mut found);
        found
    });
    let FoundRecords { mut records, mut changes, mut horizons, mut is_cut } =
        replicated.await.unwrap_or_else(|error| {
            tracing::error!(%error, "cannot read replicated audit records; the response is incomplete");
            FoundRecords { is_cut: true, ..FoundRecords::default() }
        });
    // The page ends where the history stopped, so the nodes need not read beyond that.
    let page_end = horizons.first().filter(|it| paging.is_some() && Some(**it) != cursor_time);
    let since_ms = page_end.copied().unwrap_or(filter.since_ms);
    let query = AuditFilter { since_ms, with_changes: true, ..filter.clone() };
    let PeerResponses { responses, silent_nodes } = AUDIT_RECORDS.query_all(node, query).await;
    for NodeAuditRecords(events, is_node_cut, found) in responses {
        horizons.extend(events.first().filter(|_| is_node_cut).map(|it| it.time_ms));
        // A 0.8.0 node applies only part of the filter, so filter again.
        records.extend(events.into_iter().filter(|record| filter.matches(record)));
        let FoundChanges { changes: copies, horizon_ms } = found.unwrap_or_default();
        for change in copies {
            changes.entry(change.position()).or_insert_with(|| change.to_record());
        }
        horizons.extend(horizon_ms);
        is_cut |= is_node_cut || horizon_ms.is_some();
    }
    records.extend(changes.into_values());
    let next = paging.and_then(|paging| paging.select(&mut records, &horizons));
    records.sort_by_key(|record| record.time_ms);
    let excess = records.drain(..records.len().saturating_sub(MAX_RECORDS)).count();
    AuditPage {
        records,
        is_cut: is_cut || excess > 0 || next.is_some(),
        silent_nodes,
        next: next.map(|cursor| cursor.to_string()),
    }
}

/// The records that a query has collected.
#[derive(Default)]
struct FoundRecords {
    records: Vec<AuditRecord>,
    /// The config changes. The history and every node can have a copy of each.
    changes: BTreeMap<ChangePosition, AuditRecord>,
    /// For each source of records that hit its limit, the time in Unix milliseconds at which it
    /// stopped reading. Older records of that source are missing.
    horizons: Vec<u64>,
    is_cut: bool,
}

/// Appends an event to the replicated audit log. Returns false if it may not have been written.
pub(crate) async fn replicate(node: &Node, audit: &AuditLog, event: &AuditEvent) -> bool {
    let until = Instant::now() + REPLICATION_TIMEOUT;
    let event = event.clone().truncated();
    let node_id = audit.node.clone();
    let record =
        AuditRecord { time_ms: clock::unix_ms(), node: node_id, event, count: 1, gray_name: None };
    loop {
        let writes = replicated::writes(&node.store().snapshot(), &record);
        match propose(node, Subject::Access, Command::KvTransaction(writes), until).await {
            Ok(_) => return true,
            // Another audit record was appended first. This node has already applied that record,
            // so a retry builds on it.
            Err(
                OperationError::CasMismatch { .. }
                | OperationError::Exists { .. }
                | OperationError::NotFound { .. },
            ) if Instant::now() < until => {}
            Err(error) => {
                tracing::debug!(%error, "cannot replicate an audit record");
                return false;
            }
        }
    }
}

/// Adds the matching config changes in the history to `found`. The files may be disabled, rotated
/// or on a node that does not respond.
fn add_history(state: &State, filter: &AuditFilter, found: &mut FoundRecords) {
    if !filter.may_match_changes() {
        return;
    }
    let (max_entries, max_bytes) = HISTORY_LIMITS;
    let mut budget = ScanBudget::new(filter, max_entries, max_bytes);
    let until_ms = filter.until_ms.unwrap_or(u64::MAX);
    let prefilter = AuditPrefilter::new(filter);
    let may_be_by_user = filter.user.as_deref().map(HistoryEntry::may_be_by);
    for entry in state.all_history().rev().filter(|entry| entry.time.0 <= until_ms) {
        if entry.time.0 < budget.since_ms {
            return;
        }
        // Rule out entries by the index first. It has only a fingerprint of the author, so the name
        // is compared after the entry is read from disk.
        if may_be_by_user.as_ref().is_some_and(|may_be_by_user| !may_be_by_user(entry.as_ref()))
            || !prefilter.may_match_key(entry.key.as_str())
            || !filter.matches_ignoring_user(&AuditedChange::without_author(entry).to_record())
        {
            continue;
        }
        if !budget.spend(entry.time.0, 1, entry.bytes()) {
            found.horizons.push(entry.time.0);
            found.is_cut = true;
            return;
        }
        let history = match entry.read() {
            Ok(history) => history,
            Err(error) => {
                tracing::error!(%error, key = %entry.key.resource_path(), "cannot read a history entry for the audit log");
                found.is_cut = true;
                continue;
            }
        };
        let change = AuditedChange::from(ChangeSummary::from(&*history));
        let record = change.to_record();
        if filter.matches(&record) {
            budget.count_match(entry.time.0);
            found.changes.insert(change.position(), record);
        }
    }
}

/// The verification result for one node's files.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NodeAuditCheck {
    pub node: String,
    #[serde(flatten)]
    pub checked: ChainCheck,
}

/// Verifies this node's audit files.
pub(crate) fn check_local(node: &Node, audit: &AuditLog) -> io::Result<NodeAuditCheck> {
    let [events, configs] = FileChain::ALL.map(|chain| {
        let stored = node.store().with_state(|it| replicated::checkpoint(it, &audit.node, chain));
        reader::check(&audit.directory(chain), stored.as_ref())
    });
    let mut checked = events?;
    let ChainCheck { records, fault } = configs?;
    if checked.fault.is_none() {
        checked.records += records;
        checked.fault = fault.map(|fault| format!("in {}/: {fault}", changes::DIRECTORY));
    }
    Ok(NodeAuditCheck { node: audit.node.clone(), checked })
}

/// The verification result for the whole cluster.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "AuditCheck"))]
pub struct ClusterAuditCheck {
    /// True if all nodes responded and every hash chain is intact.
    pub is_whole: bool,
    /// The replicated log.
    pub changes: ChainCheck,
    /// The result for each node's files.
    pub nodes: Vec<NodeAuditCheck>,
    /// Number of nodes that did not respond.
    pub silent_nodes: usize,
}

/// Verifies a node's audit files.
pub(crate) const CHECK_AUDIT: PeerMethod<(), NodeAuditCheck> =
    PeerMethod::new(|()| PeerQuery::CheckAudit, Duration::from_secs(10));

/// Verifies the replicated log and the files of all nodes.
pub(crate) async fn check(node: &Node) -> ClusterAuditCheck {
    let PeerResponses { responses: nodes, silent_nodes } = CHECK_AUDIT.query_all(node, ()).await;
    let state = node.store().snapshot();
    let changes = spawn_blocking(move || replicated::check(&state)).await;
    let failed = |error: JoinError| ChainCheck { records: 0, fault: Some(error.to_string()) };
    let changes = changes.unwrap_or_else(failed);
    let is_whole = changes.fault.is_none() && nodes.iter().all(|it| it.checked.fault.is_none());
    ClusterAuditCheck { is_whole: is_whole && silent_nodes == 0, changes, nodes, silent_nodes }
}

async fn verify_local_log(node: &Node, audit: &Arc<AuditLog>) -> bool {
    let node = node.clone();
    let audit = Arc::clone(audit);
    let checked = spawn_blocking(move || check_local(&node, &audit)).await;
    let cause = match checked {
        Ok(Ok(node_check)) => node_check.checked.fault,
        Ok(Err(error)) => Some(error.to_string()),
        Err(error) => Some(error.to_string()),
    };
    if let Some(cause) = &cause {
        tracing::error!(error = cause, "audit log integrity check failed on this node");
    }
    cause.is_none()
}

/// Every minute, ends the window in which the audit log aggregates repeated events. Every
/// [`CHECKPOINT_MINUTES`], also replicates a checkpoint: the current end of this node's audit
/// files, against which they are verified later.
pub(crate) async fn run_checkpoints(node: Node, audit: Arc<AuditLog>) {
    let mut minutes = interval(MINUTE);
    // The first tick completes immediately.
    minutes.tick().await;
    let mut last_checkpoint = Vec::new();
    for minute in (1..CHECKPOINT_MINUTES).chain([0]).cycle() {
        minutes.tick().await;
        audit.end_window().await;
        if minute > 0 {
            continue;
        }
        let mut ends = audit.flush().await;
        ends.retain(|(_, end)| end.number > 0);
        if ends.is_empty() || ends == last_checkpoint {
            continue;
        }
        // The audit files may have been rewritten while the process was down, so verify them
        // against the stored checkpoint before this process first replaces it.
        if last_checkpoint.is_empty() && !verify_local_log(&node, &audit).await {
            continue;
        }
        let writes =
            ends.iter().map(|(chain, end)| replicated::store_checkpoint(&audit.node, *chain, end));
        let write = Command::KvTransaction(writes.collect());
        match propose(&node, Subject::Access, write, Instant::now() + CHECKPOINT_TIMEOUT).await {
            Ok(_) => last_checkpoint = ends,
            Err(error) => {
                tracing::debug!(%error, "cannot replicate the audit log checkpoint; will retry")
            }
        }
    }
}
