//! Ordered history of client operations and their outcomes. Shared with `tests/chaos`.

#![allow(dead_code, reason = "the simulation and the chaos test each use only a part")]

use std::collections::BTreeMap;

use quorate_core::time::Revision;

/// Sequence number of a write. It identifies the written content within a run.
pub(crate) type Value = u32;

/// The operation that a client requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Publish(Value),
    /// Publishes if the config has the expected content or does not exist.
    CompareAndSet {
        expected: Value,
        value: Value,
    },
    Remove,
    /// A linearizable read.
    Read,
}

impl Action {
    /// Returns the value that this action writes, if any.
    pub(crate) const fn value(self) -> Option<Value> {
        match self {
            Self::Publish(value) | Self::CompareAndSet { value, .. } => Some(value),
            Self::Remove | Self::Read => None,
        }
    }
}

/// The result that the client received.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// No response, or "outcome unknown". The operation may have been applied, or may be applied
    /// later.
    Unknown,
    /// The write was rejected and will never be applied.
    Rejected,
    /// The publish or removal was applied.
    Done(Revision),
    /// The config was removed or did not exist. The HTTP API does not distinguish the two.
    RemovedOrAbsent(Revision),
    /// Compare-and-set found different content.
    Mismatch(Revision),
    /// Compare-and-set found different content at an unknown revision, because the HTTP API reports
    /// only the node's current revision.
    MismatchAtUnknownRevision,
    /// The config to remove did not exist.
    Absent(Revision),
    /// The result of a read.
    Value(Option<Value>),
}

impl Outcome {
    /// Returns the revision at which the write was applied.
    pub(crate) const fn revision(self) -> Option<Revision> {
        match self {
            Self::Done(revision)
            | Self::RemovedOrAbsent(revision)
            | Self::Mismatch(revision)
            | Self::Absent(revision) => Some(revision),
            Self::Unknown | Self::Rejected | Self::MismatchAtUnknownRevision | Self::Value(_) => {
                None
            }
        }
    }
}

/// One operation of one client on one key.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Operation {
    pub(crate) client: usize,
    pub(crate) key: usize,
    pub(crate) action: Action,
    /// Logical time of the invocation. No two events share a timestamp.
    pub(crate) invoked: u64,
    pub(crate) returned: Option<u64>,
    pub(crate) outcome: Outcome,
}

#[derive(Debug, Default)]
pub(crate) struct History {
    pub(crate) operations: Vec<Operation>,
    /// For each key and content, the logical time at which a client first read it.
    pub(crate) observed: BTreeMap<(usize, String), u64>,
    logical_time: u64,
    last_value: Value,
}

impl History {
    fn now(&mut self) -> u64 {
        self.logical_time += 1;
        self.logical_time
    }

    /// Returns a value that has not been written yet.
    pub(crate) fn next_value(&mut self) -> Value {
        self.last_value += 1;
        self.last_value
    }

    /// Records an invocation and returns the operation's index.
    pub(crate) fn invoke(&mut self, client: usize, key: usize, action: Action) -> usize {
        let invoked = self.now();
        let (returned, outcome) = (None, Outcome::Unknown);
        self.operations.push(Operation { client, key, action, invoked, returned, outcome });
        self.operations.len() - 1
    }

    pub(crate) fn complete(&mut self, operation: usize, outcome: Outcome) {
        let returned = Some(self.now());
        let operation = &mut self.operations[operation];
        (operation.returned, operation.outcome) = (returned, outcome);
    }

    /// Records that content was read, and returns its value.
    pub(crate) fn observe(&mut self, key: usize, content: &[u8]) -> Option<Value> {
        let now = self.now();
        let text = String::from_utf8_lossy(content).into_owned();
        let value = parse_value(&text);
        self.observed.entry((key, text)).or_insert(now);
        value
    }

    /// Returns the latest acknowledged write of any client.
    pub(crate) fn last_acknowledged(&self) -> Option<&Operation> {
        let written = |it: &&Operation| matches!(it.outcome, Outcome::Done(_));
        self.operations.iter().rev().take(50).find(written)
    }
}

/// Returns the content for a value, padded so that logs and snapshots grow.
pub(crate) fn content(value: Value) -> String {
    format!("v{value} {}", "x".repeat(40 + value as usize % 120))
}

pub(crate) fn parse_value(text: &str) -> Option<Value> {
    text.strip_prefix('v')?.split(' ').next()?.parse().ok()
}
