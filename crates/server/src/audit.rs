//! The audit log. Logins, denials and operator actions are written to files on the node that
//! handled the request. Access control changes are written to the replicated state, in the same
//! transaction as the change ([`replicated`]). Every node writes the config [`changes`] to a second
//! set of files. All are hash chains ([`chain`]), and each node replicates checkpoints of its own.
//!
//! [`writer`] appends to the node's [`files`], and [`reader`] reads them in [`blocks`]. A query
//! keeps the [`newest`] records, and parses only the lines that pass its [`prefilter`].

mod blocks;
pub mod chain;
pub(crate) mod changes;
mod files;
mod newest;
pub(crate) mod paging;
pub(crate) mod prefilter;
pub(crate) mod reader;
pub(crate) mod replicated;
mod writer;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::SyncSender;

use prometheus_client::metrics::counter::Counter;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

use self::chain::ChainHead;
use self::changes::recorder::{ChangeRecorder, RecorderTask};
use self::files::RotatingLog;
use self::writer::{AuditWriter, WriterTask};
use crate::codec::name_filter;
use crate::platform::clock;

/// Capacity of the event queue. Further events are dropped and counted.
const QUEUE_CAPACITY: usize = 4096;
/// Maximum stored length of a client-supplied string, in characters.
pub(crate) const MAX_FIELD_CHARS: usize = 300;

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
    /// What was attempted, such as publish or rollout approve.
    pub action: String,
    pub resource: String,
    /// Further parameters of the request, as name=value pairs.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub details: String,
    /// The method and path of an administrative request.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub route: String,
    pub outcome: Outcome,
}

impl AuditEvent {
    /// Truncates the client-supplied strings.
    pub(crate) fn truncated(mut self) -> Self {
        let Self {
            actor: Actor { user, credential: _, address, client },
            action,
            resource,
            details,
            route,
            outcome: _,
        } = &mut self;
        for text in [user, address, client, action, resource, details, route] {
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
    /// The latest record time to return, in Unix milliseconds, inclusive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) until_ms: Option<u64>,
    /// A lowercase [`name_filter`] pattern that the record's action or route must match.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) action: String,
    /// A lowercase [`name_filter`] pattern that the record's resource or details must match.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) resource: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) outcome: Option<Outcome>,
    /// Whether a node also searches its config changes. Release 0.8.0 neither sends nor
    /// understands this, and lists config changes only from its history.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) with_changes: bool,
    /// The number of newest matches that fill the page. A source may omit the records that are older
    /// than all of those. Release 0.8.0 omits none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) enough: Option<usize>,
}

impl AuditFilter {
    pub(crate) fn matches(&self, record: &AuditRecord) -> bool {
        self.user.as_ref().is_none_or(|user| *user == record.event.actor.user)
            && self.matches_ignoring_user(record)
    }

    /// Returns false if the outcome or the action rules out every config change.
    pub(crate) fn may_match_changes(&self) -> bool {
        !self.is_refused
            && self.outcome.is_none_or(|outcome| outcome == Outcome::Done)
            && changes::ACTIONS.iter().any(|action| name_filter::matches(&self.action, action))
    }

    pub(crate) fn matches_ignoring_user(&self, record: &AuditRecord) -> bool {
        let AuditEvent { action, resource, details, route, outcome, actor: _ } = &record.event;
        let matches = |filter: &str, text: &str, other: &str| {
            name_filter::matches(filter, text)
                || (!other.is_empty() && name_filter::matches(filter, other))
        };
        (self.since_ms..=self.until_ms.unwrap_or(u64::MAX)).contains(&record.time_ms)
            && (!self.is_refused || matches!(outcome, Outcome::Refused | Outcome::Observed))
            && self.outcome.is_none_or(|requested| requested == *outcome)
            && matches(&self.action, action, route)
            && matches(&self.resource, resource, details)
    }
}

/// Retention limits of each [`FileChain`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct AuditRetention {
    /// Maximum number of files. 0 disables the log.
    pub(crate) files: usize,
    /// Maximum size of each file.
    pub(crate) bytes: u64,
}

/// One of a node's two sets of files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FileChain {
    /// Logins, denials and operator actions.
    Events,
    ConfigChanges,
}

impl FileChain {
    pub(crate) const ALL: [Self; 2] = [Self::Events, Self::ConfigChanges];
}

/// Handle to this node's audit files.
#[derive(Debug, Default)]
pub(crate) struct AuditLog {
    /// `None` if the log is disabled, like `recorder`.
    writer: Option<mpsc::Sender<WriterTask>>,
    recorder: Option<SyncSender<RecorderTask>>,
    dropped: Counter,
    directory: PathBuf,
    /// This node's ID, in hexadecimal.
    pub(crate) node: String,
}

fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let spawned = std::thread::Builder::new().name(name.to_owned()).spawn(run);
    spawned.map(drop).inspect_err(|error| {
        tracing::error!(%error, "cannot start the audit log writer; audit events will not be recorded")
    })
}

impl AuditLog {
    /// Starts the threads that write the files. `dropped` counts the dropped events.
    pub(crate) fn open(
        directory: PathBuf,
        retention: AuditRetention,
        node: &Node,
        dropped: Counter,
    ) -> Self {
        let id = format!("{:016x}", node.id());
        let audit = Self { dropped: dropped.clone(), directory, node: id, ..Self::default() };
        let store = node.store();
        if retention.files == 0 {
            store.change_feed().close();
            return audit;
        }
        let [events, changes] = FileChain::ALL.map(|chain| {
            let checkpoint = store.with_state(|it| replicated::checkpoint(it, &audit.node, chain));
            RotatingLog::new(audit.directory(chain), retention, checkpoint.unwrap_or_default())
        });
        let (events_sender, inbox) = mpsc::channel(QUEUE_CAPACITY);
        let writer = AuditWriter::new(events, audit.node.clone(), dropped.clone());
        let (recorder, changes_sender) = ChangeRecorder::new(changes, Arc::clone(store), dropped);
        Self {
            writer: spawn("audit", || writer.run(inbox)).ok().map(|()| events_sender),
            recorder: spawn("audit-changes", || recorder.run()).ok().map(|()| changes_sender),
            ..audit
        }
    }

    pub(crate) fn directory(&self, chain: FileChain) -> PathBuf {
        match chain {
            FileChain::Events => self.directory.clone(),
            FileChain::ConfigChanges => self.directory.join(changes::DIRECTORY),
        }
    }

    /// Queues an event without blocking.
    pub(crate) fn record(&self, event: AuditEvent) {
        let Some(writer) = &self.writer else { return };
        if writer.try_send(WriterTask::Event(clock::unix_ms(), event.truncated())).is_err() {
            self.dropped.inc();
        }
    }

    /// Waits until all queued events and changes are durable, and returns the head of each chain
    /// that is enabled and could be synced.
    pub(crate) async fn flush(&self) -> Vec<(FileChain, ChainHead)> {
        let events = async {
            let (response, head) = oneshot::channel();
            self.writer.as_ref()?.send(WriterTask::Sync(response)).await.ok()?;
            Some((FileChain::Events, head.await.ok()??))
        };
        let changes = async {
            let (response, head) = oneshot::channel();
            self.recorder.as_ref()?.try_send(RecorderTask::Sync(response)).ok()?;
            Some((FileChain::ConfigChanges, head.await.ok()??))
        };
        let (events, changes) = tokio::join!(events, changes);
        events.into_iter().chain(changes).collect()
    }

    /// Ends the current one-minute window in which identical events are aggregated.
    pub(crate) async fn end_window(&self) {
        if let Some(writer) = &self.writer {
            drop(writer.send(WriterTask::EndWindow).await);
        }
    }
}
