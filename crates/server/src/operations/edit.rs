//! Writes an access control change and its audit record in one optimistic transaction.

use quorate_core::kind::cell::{CellKey, CellWrite, Expected, Fate};
use quorate_core::store::State;
use quorate_core::time::Revision;
use quorate_raft::node::Node;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::rewrite::rewrite;
use crate::access::records;
use crate::access::{Access, Busy};
use crate::audit::{Actor, AuditEvent, Outcome, Record, trail};
use crate::clock;
use crate::failure::{Failure, Subject};

/// The reason an access control change failed.
#[derive(Debug)]
pub(crate) enum EditError {
    /// The change is invalid. The message is Nacos's where Nacos has one.
    Refused(String),
    Busy,
    Failed(Failure),
}

impl From<Failure> for EditError {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl From<Busy> for EditError {
    fn from(Busy: Busy) -> Self {
        Self::Busy
    }
}

pub(super) fn refused<T>(text: impl Into<String>) -> Result<T, EditError> {
    Err(EditError::Refused(text.into()))
}

/// Reads a record with its modification revision, for a later compare-and-set.
pub(super) fn held<T: DeserializeOwned>(state: &State, key: &CellKey) -> Option<(T, Revision)> {
    Some((records::read(state, key)?, state.cell(key)?.modify_revision))
}

pub(super) fn removed(key: CellKey, at: Revision) -> CellWrite {
    CellWrite { key, expected: Expected::Written(at), fate: Fate::Removed }
}

/// The context of an access control change.
#[derive(Clone, Copy)]
pub(crate) struct Edit<'a> {
    pub(crate) node: &'a Node,
    pub(crate) access: &'a Access,
    pub(crate) actor: &'a Actor,
    pub(crate) deadline: Instant,
}

impl Edit<'_> {
    /// Commits the writes from `decide` atomically with an audit record. Retries on a conflict.
    pub(super) async fn make<T>(
        self,
        (action, resource): (&str, &str),
        decide: impl Fn(&State) -> Result<(Vec<CellWrite>, T), EditError>,
    ) -> Result<T, EditError> {
        let Self { node, actor, deadline, access: _ } = self;
        // The records may have just changed through another node.
        node.read_barrier(deadline).await.map_err(Failure::Read)?;
        let with_record = move |state: &State| {
            let (mut writes, done) = decide(state)?;
            if !writes.is_empty() {
                writes.extend(trail::writes(state, &self.record(actor, action, resource)));
            }
            Ok((writes, done))
        };
        rewrite(node, Subject::Access, deadline, with_record).await.map(|(done, _)| done)
    }

    fn record(&self, actor: &Actor, action: &str, resource: &str) -> Record {
        let (action, resource) = (action.to_owned(), resource.to_owned());
        let event = AuditEvent { actor: actor.clone(), action, resource, outcome: Outcome::Done };
        let event = event.short();
        let node = format!("{:016x}", self.node.id());
        Record { time_ms: clock::unix_ms(), node, event, count: 1 }
    }
}
