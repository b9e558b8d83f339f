//! The config changes in the audit log. They have their own files, so that a busy publisher cannot
//! displace logins and denials.
//!
//! Every node records every change that it applies, wherever the request arrived. A query merges
//! the copies with the config history by [`ChangePosition`]. A line holds all changes of a moment,
//! because a hash and a write for each would slow publishes down.
//!
//! [`recorder`] appends to the files, and [`search`] reads them.

pub(super) mod recorder;
pub(crate) mod search;
#[cfg(test)]
mod tests;

use std::borrow::Cow;

use quorate_core::model::history::Operation;
use quorate_core::store::{ChangeSummary, HistoryEntry};
use serde::{Deserialize, Serialize, Serializer};

use super::{Actor, AuditEvent, AuditRecord};

/// The subdirectory of the audit directory that has the files.
pub(crate) const DIRECTORY: &str = "changes";
const PUBLISH: &str = "publish";
const REMOVE: &str = "remove";
pub(super) const ACTIONS: [&str; 2] = [PUBLISH, REMOVE];

/// The identity of a change, which is the same on all nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) struct ChangePosition {
    time_ms: u64,
    revision: u64,
    /// The history entry's ID. A restore from a backup reuses IDs, but not revisions.
    id: u64,
}

impl From<&HistoryEntry> for ChangePosition {
    fn from(entry: &HistoryEntry) -> Self {
        Self { time_ms: entry.time.0, revision: entry.revision.0, id: entry.id }
    }
}

impl ChangePosition {
    /// Returns whether this change was applied after `other`. A clock can go back, and a new cluster
    /// in an old directory starts at a lower revision, so either order suffices.
    fn follows(self, other: Self) -> bool {
        (self.revision, self.id) > (other.revision, other.id) || self.time_ms > other.time_ms
    }
}

/// A config change. It is stored as an array of its fields, in this order.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct AuditedChange<'a> {
    time_ms: u64,
    revision: u64,
    id: u64,
    user: Cow<'a, str>,
    address: Cow<'a, str>,
    action: Cow<'a, str>,
    namespace: Cow<'a, str>,
    group: Cow<'a, str>,
    data_id: Cow<'a, str>,
    /// Empty for formal content.
    gray_name: Cow<'a, str>,
}

impl Serialize for AuditedChange<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { time_ms, revision, id, user, address, action, namespace, group, .. } = self;
        let Self { data_id, gray_name, .. } = self;
        (time_ms, revision, id, user, address, action, namespace, group, data_id, gray_name)
            .serialize(serializer)
    }
}

impl<'a> From<ChangeSummary<'a>> for AuditedChange<'a> {
    fn from(change: ChangeSummary<'a>) -> Self {
        let ChangeSummary { id, revision, time, operation, key, gray_name, user, address } = change;
        let [namespace, group, data_id] = key;
        let action = match operation {
            Operation::Insert | Operation::Update => PUBLISH,
            Operation::Delete => REMOVE,
        };
        Self {
            time_ms: time.0,
            revision: revision.0,
            id,
            user: user.into(),
            address: address.into(),
            action: action.into(),
            namespace: namespace.into(),
            group: group.into(),
            data_id: data_id.into(),
            gray_name: gray_name.into(),
        }
    }
}

impl<'a> AuditedChange<'a> {
    /// Describes a history entry without its author, which would need a read from disk.
    pub(crate) fn without_author(entry: &'a HistoryEntry) -> Self {
        Self::from(ChangeSummary {
            id: entry.id,
            revision: entry.revision,
            time: entry.time,
            operation: entry.operation,
            key: entry.key.parts(),
            gray_name: entry.gray_name().unwrap_or_default(),
            user: "",
            address: "",
        })
    }

    pub(crate) const fn position(&self) -> ChangePosition {
        ChangePosition { time_ms: self.time_ms, revision: self.revision, id: self.id }
    }

    pub(crate) fn to_record(&self) -> AuditRecord {
        let Self { user, address, action, namespace, group, data_id, gray_name, .. } = self;
        let actor =
            Actor { user: user.to_string(), address: address.to_string(), ..Actor::default() };
        let resource = format!("{namespace}:{group}:config/{data_id}");
        AuditRecord {
            time_ms: self.time_ms,
            node: String::new(),
            event: AuditEvent {
                actor,
                action: action.to_string(),
                resource,
                ..AuditEvent::default()
            },
            count: 1,
            gray_name: (!gray_name.is_empty()).then(|| gray_name.to_string()),
        }
    }
}

/// The content of a line, apart from its link in the hash chain.
#[derive(Default, Serialize, Deserialize)]
struct ChangeLine<'a> {
    /// Oldest first.
    changes: Vec<AuditedChange<'a>>,
}
