//! Cluster-wide audit log operations: listing, verification and checkpoints.
//!
//! [`here`] and [`checked_here`] are blocking.

use std::sync::Arc;
use std::time::Duration;

use quorate_core::command::Command;
use quorate_core::kind::cell::ACCESS_LEVEL;
use quorate_core::kind::history::Operation;
use quorate_core::store::State;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::task::JoinError;
use tokio::time::{Instant, interval};

use super::config::propose;
use crate::access::Resource as _;
use crate::ask::{Question, ask_and_count};
use crate::audit::chain::ChainCheck;
use crate::audit::{Actor, Audit, AuditEvent, AuditFilter, Outcome, Record, files, trail};
use crate::clock;
use crate::failure::{Failure, Subject};

/// Maximum number of records in a response.
const MOST: usize = 10_000;
/// Maximum number and total size of the history entries read for one response. Each includes
/// content.
const HISTORY: (usize, usize) = (2000, 64 << 20);
/// Timeout for the responses of peers.
const PATIENCE: Duration = Duration::from_secs(10);
/// Timeout for replicating the record of an operator's action, which may have removed this node
/// from the cluster.
const SHARED_WITHIN: Duration = Duration::from_secs(2);
const MINUTE: Duration = Duration::from_mins(1);
/// Interval between checkpoints, in minutes.
const REMEMBER_EVERY: u32 = 10;

/// The matching audit records, oldest first.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct AuditPage {
    records: Vec<Record>,
    /// Whether older records were omitted.
    is_cut: bool,
    /// Number of nodes that did not respond.
    silent_nodes: usize,
}

/// Returns the matching records in this node's files, and whether there are more.
pub(crate) fn here(audit: &Audit, wanted: &AuditFilter) -> Result<(Vec<Record>, bool), String> {
    let (found, is_cut) =
        files::newest(&audit.directory, wanted, MOST).map_err(|error| error.to_string())?;
    Ok((found.into(), is_cut))
}

/// Merges the events of all nodes, the access control changes and the config history.
pub(crate) async fn list(node: &Node, wanted: AuditFilter) -> AuditPage {
    let until = Some(Instant::now() + PATIENCE);
    let asked = ask_and_count(node, Question::Audit(wanted.clone()), until);
    let state = node.store().freeze();
    let agreed = tokio::task::spawn_blocking(move || {
        let changes = trail::records(&state).filter(|record| wanted.covers(record));
        let mut all: Vec<Record> = changes.collect();
        let is_cut = of_history(&state, &wanted, &mut all);
        (all, is_cut)
    });
    let ((answers, silent_nodes), agreed) = tokio::join!(asked, agreed);
    let answers: Vec<(Vec<Record>, bool)> = answers;
    let (mut records, mut is_cut) = agreed.unwrap_or_else(|error| {
        tracing::error!(%error, "cannot read replicated audit records; the response is incomplete");
        (Vec::new(), true)
    });
    for (of_node, is_node_cut) in answers {
        records.extend(of_node);
        is_cut |= is_node_cut;
    }
    records.sort_by_key(|record| record.time_ms);
    if let Some(more) = records.len().checked_sub(MOST).filter(|more| *more > 0) {
        records.drain(..more);
        is_cut = true;
    }
    AuditPage { records, is_cut, silent_nodes }
}

/// Appends an event to the replicated audit log. Returns false if it may not have been written.
pub(crate) async fn share(node: &Node, audit: &Audit, event: &AuditEvent) -> bool {
    // Members that run an older release cannot apply these records.
    if node.store().feature_level() < ACCESS_LEVEL {
        return false;
    }
    let until = Instant::now() + SHARED_WITHIN;
    let (event, node_id) = (event.clone().short(), audit.node.clone());
    let record = Record { time_ms: clock::unix_ms(), node: node_id, event, count: 1 };
    loop {
        let writes = trail::writes(&node.store().freeze(), &record);
        match propose(node, Subject::Access, Command::WriteCells(writes), until).await {
            Ok(_) => return true,
            // Another record was appended first. This node has applied it, so retry.
            Err(Failure::CasMismatch { .. } | Failure::Exists { .. } | Failure::Absent { .. })
                if Instant::now() < until => {}
            Err(_) => return false,
        }
    }
}

/// Adds config changes from the history. Returns true if the result is incomplete.
fn of_history(state: &State, wanted: &AuditFilter, into: &mut Vec<Record>) -> bool {
    if wanted.is_refused {
        return false;
    }
    let (mut left, mut bytes_left) = HISTORY;
    let mut is_cut = false;
    for stub in state.all_history().rev().take_while(|stub| stub.time.0 >= wanted.since_ms) {
        if left == 0 || stub.bytes() > bytes_left {
            return true;
        }
        (left, bytes_left) = (left - 1, bytes_left - stub.bytes());
        let history = match stub.read() {
            Ok(history) => history,
            Err(error) => {
                tracing::error!(%error, key = %stub.key.place(), "cannot read a history entry for the audit log");
                is_cut = true;
                continue;
            }
        };
        let action = match history.operation {
            Operation::Insert | Operation::Update => "publish",
            Operation::Delete => "remove",
        };
        let actor = Actor {
            user: history.writer.user.clone(),
            address: history.writer.ip.clone(),
            ..Actor::default()
        };
        let (action, resource) = (action.to_owned(), stub.key.place().to_string());
        let event = AuditEvent { actor, action, resource, outcome: Outcome::Done };
        let record = Record { time_ms: stub.time.0, node: String::new(), event, count: 1 };
        if wanted.covers(&record) {
            into.push(record);
        }
    }
    is_cut
}

/// The verification result for one node's files.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct OfNode {
    pub(crate) node: String,
    #[serde(flatten)]
    pub(crate) checked: ChainCheck,
}

/// Verifies this node's audit files.
pub(crate) fn checked_here(node: &Node, audit: &Audit) -> Result<OfNode, String> {
    let remembered = node.store().look(|state| trail::remembered(state, &audit.node));
    let checked = files::check(&audit.directory, remembered.as_ref());
    let checked = checked.map_err(|error| error.to_string())?;
    Ok(OfNode { node: audit.node.clone(), checked })
}

/// The verification result for the whole cluster.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct AllChecked {
    is_whole: bool,
    /// The result for the replicated log.
    changes: ChainCheck,
    /// The result for each node's files.
    nodes: Vec<OfNode>,
    silent_nodes: usize,
}

/// Verifies the replicated log and the files of all nodes.
pub(crate) async fn check(node: &Node) -> AllChecked {
    let until = Some(Instant::now() + PATIENCE);
    let (nodes, silent_nodes) = ask_and_count(node, Question::CheckAudit, until).await;
    let nodes: Vec<OfNode> = nodes;
    let state = node.store().freeze();
    let changes = tokio::task::spawn_blocking(move || trail::check(&state)).await;
    let failed = |error: JoinError| ChainCheck { records: 0, fault: Some(error.to_string()) };
    let changes = changes.unwrap_or_else(failed);
    let is_whole = changes.fault.is_none() && nodes.iter().all(|it| it.checked.fault.is_none());
    AllChecked { is_whole: is_whole && silent_nodes == 0, changes, nodes, silent_nodes }
}

async fn is_whole(node: &Node, audit: &Arc<Audit>) -> bool {
    let (node, audit) = (node.clone(), Arc::clone(audit));
    let checked = tokio::task::spawn_blocking(move || checked_here(&node, &audit)).await;
    let fault = match checked {
        Ok(Ok(of_node)) => of_node.checked.fault,
        Ok(Err(why)) => Some(why),
        Err(error) => Some(error.to_string()),
    };
    if let Some(fault) = &fault {
        tracing::error!(error = fault, "audit log integrity check failed on this node");
    }
    fault.is_none()
}

/// Ends the aggregation window every minute, and periodically replicates a checkpoint.
pub(crate) async fn tend(node: Node, audit: Arc<Audit>) {
    let mut minutes = interval(MINUTE);
    // The first tick completes immediately.
    minutes.tick().await;
    let mut told = None;
    for minute in (1..REMEMBER_EVERY).chain([0]).cycle() {
        minutes.tick().await;
        audit.minute().await;
        if minute > 0 {
            continue;
        }
        let end = audit.written().await.filter(|end| end.number > 0);
        let Some(end) = end.filter(|end| told.as_ref() != Some(end)) else { continue };
        // The files may have been rewritten while the process was down, so verify before the first
        // checkpoint.
        if told.is_none() && !is_whole(&node, &audit).await {
            continue;
        }
        let write = Command::WriteCells(vec![trail::remember(&audit.node, &end)]);
        match propose(&node, Subject::Access, write, Instant::now() + PATIENCE).await {
            Ok(_) => told = Some(end),
            Err(error) => {
                tracing::debug!(%error, "cannot replicate the audit log checkpoint; will retry")
            }
        }
    }
}
