//! The audit log. Logins, denials and operator actions are written to files on the node that
//! handled the request. Access control changes are written to the replicated state, in the same
//! transaction as the change ([`replicated`]). Both logs are hash chains ([`chain`]), and each node
//! replicates a checkpoint of its chain.
//!
//! [`writer`] appends to the node's [`files`], and [`reader`] reads them.

pub mod chain;
mod files;
pub(crate) mod paging;
pub(crate) mod reader;
pub(crate) mod replicated;
mod writer;

use std::path::PathBuf;

use prometheus_client::metrics::counter::Counter;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

use self::chain::ChainHead;
use self::files::RotatingLog;
use self::writer::{AuditWriter, WriterTask};
use crate::codec::name_filter;
use crate::platform::clock;

/// Capacity of the event queue. Further events are dropped and counted.
const QUEUE_CAPACITY: usize = 4096;
/// Maximum stored length of a client-supplied string, in characters.
const MAX_FIELD_CHARS: usize = 300;

/// The user and client that caused an audit event.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Actor {
    /// Empty for an unauthenticated caller.
    pub user: String,
    /// ID of the password or API token that was used.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) credential: String,
    pub address: String,
    /// The client's self-reported name.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) client: String,
}

/// The result of an audited action.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "AuditOutcome"))]
pub enum Outcome {
    #[default]
    Done,
    Refused,
    /// Observe mode allowed the action, but enforce mode would deny it.
    Observed,
    Failed,
    /// The request was canceled, so the outcome is unknown.
    Unfinished,
}

/// An attempted action. It never contains config content, a password, a token or a query string.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AuditEvent {
    #[serde(flatten)]
    pub actor: Actor,
    pub action: String,
    pub resource: String,
    pub outcome: Outcome,
}

impl AuditEvent {
    /// Truncates the client-supplied strings.
    pub(crate) fn truncated(mut self) -> Self {
        let Self {
            actor: Actor { user, credential: _, address, client }, action, resource, ..
        } = &mut self;
        for text in [user, address, client, action, resource] {
            if let Some((end, _)) = text.char_indices().nth(MAX_FIELD_CHARS) {
                text.truncate(end);
            }
        }
        self
    }
}

/// A stored event.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AuditRecord {
    /// Unix time in milliseconds.
    pub time_ms: u64,
    /// ID of the node that handled the request.
    pub(crate) node: String,
    #[serde(flatten)]
    pub event: AuditEvent,
    /// Number of identical events within a minute.
    pub count: u64,
    /// Set if a configuration change applied only to this gray release.
    // It is taken from the config history and is never stored in the audit log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gray_name: Option<String>,
}

/// The criteria of an audit log query.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct AuditFilter {
    pub(crate) since_ms: u64,
    pub(crate) user: Option<String>,
    /// Whether to return only requests that were or would be denied.
    pub(crate) is_refused: bool,
    /// The latest record time to return, in Unix milliseconds, inclusive. Older Quorate releases
    /// ignore this field and the following ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) until_ms: Option<u64>,
    /// A lowercase [`name_filter`] pattern that the record's action must match.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) action: String,
    /// A lowercase [`name_filter`] pattern that the record's resource must match.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) resource: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) outcome: Option<Outcome>,
}

impl AuditFilter {
    pub(crate) fn matches(&self, record: &AuditRecord) -> bool {
        self.user.as_ref().is_none_or(|user| *user == record.event.actor.user)
            && self.matches_ignoring_user(record)
    }

    pub(crate) fn matches_ignoring_user(&self, record: &AuditRecord) -> bool {
        let AuditEvent { action, resource, outcome, .. } = &record.event;
        (self.since_ms..=self.until_ms.unwrap_or(u64::MAX)).contains(&record.time_ms)
            && (!self.is_refused || matches!(outcome, Outcome::Refused | Outcome::Observed))
            && self.outcome.is_none_or(|requested| requested == *outcome)
            && name_filter::matches(&self.action, action)
            && name_filter::matches(&self.resource, resource)
    }
}

/// Retention limits of the audit files.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AuditRetention {
    /// Maximum number of files. 0 disables the log.
    pub(crate) files: usize,
    /// Maximum size of each file.
    pub(crate) bytes: u64,
}

/// Handle to this node's audit files.
#[derive(Debug, Default)]
pub(crate) struct AuditLog {
    /// `None` if the log is disabled.
    writer: Option<mpsc::Sender<WriterTask>>,
    dropped: Counter,
    pub(crate) directory: PathBuf,
    /// This node's ID, in hexadecimal.
    pub(crate) node: String,
}

impl AuditLog {
    /// Starts the writer thread. `dropped` counts the dropped events.
    pub(crate) fn open(
        directory: PathBuf,
        retention: AuditRetention,
        node: &Node,
        dropped: Counter,
    ) -> Self {
        let id = format!("{:016x}", node.id());
        let checkpoint = node.store().with_state(|state| replicated::checkpoint(state, &id));
        let mut audit = Self { writer: None, dropped: dropped.clone(), directory, node: id };
        if retention.files == 0 {
            return audit;
        }
        let (sender, inbox) = mpsc::channel(QUEUE_CAPACITY);
        let log =
            RotatingLog::new(audit.directory.clone(), retention, checkpoint.unwrap_or_default());
        let writer = AuditWriter::new(log, audit.node.clone(), dropped);
        let thread = std::thread::Builder::new().name("audit".to_owned());
        match thread.spawn(move || writer.run(inbox)) {
            Ok(_) => audit.writer = Some(sender),
            Err(error) => {
                tracing::error!(%error, "cannot start the audit log writer; audit events will not be recorded")
            }
        }
        audit
    }

    /// Queues an event without blocking.
    pub(crate) fn record(&self, event: AuditEvent) {
        let Some(writer) = &self.writer else { return };
        if writer.try_send(WriterTask::Event(clock::unix_ms(), event.truncated())).is_err() {
            self.dropped.inc();
        }
    }

    /// Waits until all queued events are durable, and returns the head of the chain. Returns `None`
    /// if the log is disabled or cannot be synced.
    pub(crate) async fn flush(&self) -> Option<ChainHead> {
        let (response, flush) = oneshot::channel();
        self.writer.as_ref()?.send(WriterTask::Sync(response)).await.ok()?;
        flush.await.ok().flatten()
    }

    /// Ends the current one-minute window in which identical events are aggregated.
    pub(crate) async fn end_window(&self) {
        if let Some(writer) = &self.writer {
            drop(writer.send(WriterTask::EndWindow).await);
        }
    }
}
