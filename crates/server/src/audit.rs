//! The audit log: who did what. Logins, refusals and what operators do stand in files of the node that was
//! asked; changes of the rights in the state that the cluster agrees upon, in the same write as the change
//! ([`trail`]). Both are chains ([`chain`]), and the cluster remembers how far that of each node has come.

pub(crate) mod chain;
pub(crate) mod files;
pub(crate) mod trail;
mod writer;

use std::path::PathBuf;

use prometheus_client::metrics::counter::Counter;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

use self::chain::Link;
use self::writer::{Writer, WriterTask};
use crate::clock;

/// Events that may wait to be written; more are lost, and counted.
const WAITING: usize = 4096;
/// Characters that are kept of a text that clients choose.
const LONGEST_TEXT: usize = 300;

/// Who did something.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Actor {
    /// Empty: nobody who is known.
    pub(crate) user: String,
    /// Id of the credential or API token that proved it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) credential: String,
    pub(crate) address: String,
    /// What the client calls itself.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) client: String,
}

/// How it ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Outcome {
    #[default]
    Done,
    Refused,
    /// It was done, and will be refused when rights count.
    Observed,
    Failed,
    /// Nobody waited for its end: it may have been done.
    Unfinished,
}

/// Something that was done, or was to be. Never a content, password, token or query.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct AuditEvent {
    #[serde(flatten)]
    pub(crate) actor: Actor,
    pub(crate) action: String,
    pub(crate) resource: String,
    pub(crate) outcome: Outcome,
}

impl AuditEvent {
    /// Cuts what clients choose.
    pub(crate) fn short(mut self) -> Self {
        let Self {
            actor: Actor { user, credential: _, address, client }, action, resource, ..
        } = &mut self;
        for text in [user, address, client, action, resource] {
            if let Some((end, _)) = text.char_indices().nth(LONGEST_TEXT) {
                text.truncate(end);
            }
        }
        self
    }
}

/// An event in the log.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Record {
    /// In milliseconds since 1970.
    pub(crate) time_ms: u64,
    /// Id of the node that was asked.
    pub(crate) node: String,
    #[serde(flatten)]
    pub(crate) event: AuditEvent,
    /// How many equal ones within a minute it stands for.
    pub(crate) count: u64,
}

/// What is looked for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AuditFilter {
    pub(crate) since_ms: u64,
    pub(crate) user: Option<String>,
    /// What was refused, or will be.
    pub(crate) is_refused: bool,
}

impl AuditFilter {
    pub(crate) fn covers(&self, record: &Record) -> bool {
        let is_refused = matches!(record.event.outcome, Outcome::Refused | Outcome::Observed);
        record.time_ms >= self.since_ms
            && self.user.as_ref().is_none_or(|user| *user == record.event.actor.user)
            && (is_refused || !self.is_refused)
    }
}

/// How much is kept.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Bounds {
    /// 0: no log is written.
    pub(crate) files: usize,
    /// Of each.
    pub(crate) bytes: u64,
}

/// This node's files.
#[derive(Debug, Default)]
pub(crate) struct Audit {
    /// `None`: there are none.
    writer: Option<mpsc::Sender<WriterTask>>,
    lost: Counter,
    pub(crate) directory: PathBuf,
    /// Of this node.
    pub(crate) node: String,
}

impl Audit {
    /// Begins to write; `lost` counts what was not written.
    pub(crate) fn open(directory: PathBuf, bounds: Bounds, node: u64, lost: Counter) -> Self {
        let node = format!("{node:016x}");
        let mut audit = Self { writer: None, lost: lost.clone(), directory, node };
        if bounds.files == 0 {
            return audit;
        }
        let (sender, inbox) = mpsc::channel(WAITING);
        let writer = Writer::new((audit.directory.clone(), bounds), audit.node.clone(), lost);
        let thread = std::thread::Builder::new().name("audit".to_owned());
        match thread.spawn(move || writer.run(inbox)) {
            Ok(_) => audit.writer = Some(sender),
            Err(error) => {
                tracing::error!(%error, "cannot start the audit log writer; audit events will not be recorded")
            }
        }
        audit
    }

    /// Notes an event. Waits for nothing.
    pub(crate) fn note(&self, event: AuditEvent) {
        let Some(writer) = &self.writer else { return };
        if writer.try_send(WriterTask::Event(clock::unix_ms(), event.short())).is_err() {
            self.lost.inc();
        }
    }

    /// Waits until all that was noted is durable. How far the chain has come; `None`: there is none, or it
    /// cannot be written.
    pub(crate) async fn written(&self) -> Option<Link> {
        let (answer, written) = oneshot::channel();
        self.writer.as_ref()?.send(WriterTask::Sync(answer)).await.ok()?;
        written.await.ok().flatten()
    }

    /// A minute is over: equal events are records of their own again.
    pub(crate) async fn minute(&self) {
        if let Some(writer) = &self.writer {
            drop(writer.send(WriterTask::Minute).await);
        }
    }
}
