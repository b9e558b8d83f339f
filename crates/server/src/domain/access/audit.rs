//! Cluster-wide audit log operations: listing, verification and checkpoints.
//!
//! [`list_local`] and [`check_local`] are blocking.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::command::Command;
use quorate_core::model::history::Operation;
use quorate_core::model::kv::AUTH_LEVEL;
use quorate_core::store::State;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::task::JoinError;
use tokio::time::{Instant, interval};

use crate::audit::chain::ChainCheck;
use crate::audit::paging::AuditPaging;
use crate::audit::{
    Actor, AuditEvent, AuditFilter, AuditLog, AuditRecord, Outcome, reader, replicated,
};
use crate::auth::Resource as _;
use crate::domain::operation::error::{OperationError, Subject};
use crate::domain::operation::peer_query::{PeerMethod, PeerQuery, PeerResponses};
use crate::domain::operation::propose::propose;
use crate::platform::clock;

/// Maximum number of records in a response.
pub(crate) const MAX_RECORDS: usize = 10_000;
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

/// Returns the matching records in a node's files, and whether there are more.
pub(crate) const AUDIT_RECORDS: PeerMethod<AuditFilter, (Vec<AuditRecord>, bool)> =
    PeerMethod::new(PeerQuery::Audit, Duration::from_secs(10));

/// Returns the matching records in this node's files, and whether there are more.
pub(crate) fn list_local(
    audit: &AuditLog,
    filter: &AuditFilter,
) -> io::Result<(Vec<AuditRecord>, bool)> {
    let (found, is_truncated) = reader::newest(&audit.directory, filter, MAX_RECORDS)?;
    Ok((found.into(), is_truncated))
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
    let query = AUDIT_RECORDS.query_all(node, filter.clone());
    let state = node.store().snapshot();
    let local_filter = filter.clone();
    let replicated = tokio::task::spawn_blocking(move || {
        let changes = replicated::records(&state).filter(|record| local_filter.matches(record));
        let mut found = FoundRecords { records: changes.collect(), ..FoundRecords::default() };
        add_history(&state, &local_filter, &mut found);
        found
    });
    let (PeerResponses { responses, silent_nodes }, replicated) = tokio::join!(query, replicated);
    let FoundRecords { mut records, mut horizons, mut is_cut } =
        replicated.unwrap_or_else(|error| {
            tracing::error!(%error, "cannot read replicated audit records; the response is incomplete");
            FoundRecords { is_cut: true, ..FoundRecords::default() }
        });
    for (node_records, is_node_cut) in responses {
        horizons.extend(node_records.first().filter(|_| is_node_cut).map(|it| it.time_ms));
        // A node with an older release applies only part of the filter, so filter again.
        records.extend(node_records.into_iter().filter(|record| filter.matches(record)));
        is_cut |= is_node_cut;
    }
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
    /// For each source of records that hit its limit, the time in Unix milliseconds at which it
    /// stopped reading. Older records of that source are missing.
    horizons: Vec<u64>,
    is_cut: bool,
}

/// Appends an event to the replicated audit log. Returns false if it may not have been written.
pub(crate) async fn replicate(node: &Node, audit: &AuditLog, event: &AuditEvent) -> bool {
    // Members that run an older release cannot apply these records, so do not propose them until
    // the cluster has reached the feature level.
    if node.store().feature_level() < AUTH_LEVEL {
        return false;
    }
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

/// Adds an audit record to `found` for each matching config change in the config history.
fn add_history(state: &State, filter: &AuditFilter, found: &mut FoundRecords) {
    if filter.is_refused {
        return;
    }
    let (mut left, mut bytes_left) = HISTORY_LIMITS;
    for entry in state.all_history().rev().take_while(|entry| entry.time.0 >= filter.since_ms) {
        let action = match entry.operation {
            Operation::Insert | Operation::Update => "publish",
            Operation::Delete => "remove",
        };
        let action = action.to_owned();
        let resource = entry.key.resource_path().to_string();
        let event =
            AuditEvent { actor: Actor::default(), action, resource, outcome: Outcome::Done };
        let gray_name = entry.gray_name().map(str::to_owned);
        let mut record =
            AuditRecord { time_ms: entry.time.0, node: String::new(), event, count: 1, gray_name };
        // Filter on everything but the user first, because the author is known only after the entry
        // is read from disk.
        if !filter.matches_ignoring_user(&record) {
            continue;
        }
        if left == 0 || entry.bytes() > bytes_left {
            found.horizons.push(record.time_ms);
            found.is_cut = true;
            return;
        }
        left -= 1;
        bytes_left -= entry.bytes();
        let history = match entry.read() {
            Ok(history) => history,
            Err(error) => {
                tracing::error!(%error, key = %entry.key.resource_path(), "cannot read a history entry for the audit log");
                found.is_cut = true;
                continue;
            }
        };
        record.event.actor.user.clone_from(&history.source.user);
        record.event.actor.address.clone_from(&history.source.ip);
        if filter.matches(&record) {
            found.records.push(record);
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
    let checkpoint = node.store().with_state(|state| replicated::checkpoint(state, &audit.node));
    let checked = reader::check(&audit.directory, checkpoint.as_ref())?;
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
    let changes = tokio::task::spawn_blocking(move || replicated::check(&state)).await;
    let failed = |error: JoinError| ChainCheck { records: 0, fault: Some(error.to_string()) };
    let changes = changes.unwrap_or_else(failed);
    let is_whole = changes.fault.is_none() && nodes.iter().all(|it| it.checked.fault.is_none());
    ClusterAuditCheck { is_whole: is_whole && silent_nodes == 0, changes, nodes, silent_nodes }
}

async fn verify_local_log(node: &Node, audit: &Arc<AuditLog>) -> bool {
    let node = node.clone();
    let audit = Arc::clone(audit);
    let checked = tokio::task::spawn_blocking(move || check_local(&node, &audit)).await;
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
    let mut last_checkpoint = None;
    for minute in (1..CHECKPOINT_MINUTES).chain([0]).cycle() {
        minutes.tick().await;
        audit.end_window().await;
        if minute > 0 {
            continue;
        }
        let end = audit.flush().await.filter(|end| end.number > 0);
        let Some(end) = end.filter(|end| last_checkpoint.as_ref() != Some(end)) else { continue };
        // The audit files may have been rewritten while the process was down, so verify them
        // against the stored checkpoint before this process first replaces it.
        if last_checkpoint.is_none() && !verify_local_log(&node, &audit).await {
            continue;
        }
        let write = Command::KvTransaction(vec![replicated::store_checkpoint(&audit.node, &end)]);
        match propose(&node, Subject::Access, write, Instant::now() + CHECKPOINT_TIMEOUT).await {
            Ok(_) => last_checkpoint = Some(end),
            Err(error) => {
                tracing::debug!(%error, "cannot replicate the audit log checkpoint; will retry")
            }
        }
    }
}
