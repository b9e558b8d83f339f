//! Writes an access control change and its audit record in one optimistic transaction.

use quorate_core::model::kv::{KvKey, KvOp, Mutation, Precondition};
use quorate_core::store::State;
use quorate_core::time::Revision;
use quorate_raft::error::ProposeError;
use quorate_raft::node::Node;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, timeout_at};

use crate::audit::{Actor, AuditEvent, AuditRecord, replicated};
use crate::auth::credentials::tokens::RandomError;
use crate::auth::{Auth, AuthUnavailable, records};
use crate::domain::operation::error::{OperationError, Subject};
use crate::domain::operation::propose::update_kv;
use crate::platform::clock;

/// The reason an access control change failed.
#[derive(Debug)]
pub enum AccessChangeError {
    /// The change is invalid. The message is Nacos's error text, if Nacos has one for this case.
    Invalid(String),
    Record(RecordError),
    Busy,
    Failed(OperationError),
}

impl From<OperationError> for AccessChangeError {
    fn from(failure: OperationError) -> Self {
        Self::Failed(failure)
    }
}

/// The error for creating a record that already exists, or changing one that does not.
#[derive(Debug)]
pub struct RecordError {
    pub(crate) exists: bool,
    /// The kind of record: `user`, `role_binding` or `issuer`.
    pub(crate) kind: &'static str,
    pub(crate) name: String,
    /// The message for the client. It is Nacos's error text, if Nacos has one for this case.
    pub(crate) message: String,
}

impl AccessChangeError {
    pub(super) fn exists(kind: &'static str, name: &str, message: String) -> Self {
        Self::Record(RecordError { exists: true, kind, name: name.to_owned(), message })
    }

    pub(super) fn user_not_found(name: &str, message: String) -> Self {
        Self::Record(RecordError { exists: false, kind: "user", name: name.to_owned(), message })
    }
}

impl From<RandomError> for AccessChangeError {
    fn from(error: RandomError) -> Self {
        Self::Invalid(error.to_string())
    }
}

impl From<AuthUnavailable> for AccessChangeError {
    fn from(AuthUnavailable: AuthUnavailable) -> Self {
        Self::Busy
    }
}

pub(super) fn invalid<T>(text: impl Into<String>) -> Result<T, AccessChangeError> {
    Err(AccessChangeError::Invalid(text.into()))
}

/// Reads a record with its modification revision, for a later compare-and-set.
pub(super) fn read_versioned<T: DeserializeOwned>(
    state: &State,
    key: &KvKey,
) -> Option<(T, Revision)> {
    Some((records::read(state, key)?, state.kv_entry(key)?.modify_revision))
}

pub(super) fn delete_op(key: KvKey, revision: Revision) -> KvOp {
    KvOp { key, precondition: Precondition::Written(revision), mutation: Mutation::Delete }
}

/// The context of an access control change.
#[derive(Clone, Copy)]
pub(crate) struct AccessTransaction<'a> {
    pub(crate) node: &'a Node,
    pub(crate) access: &'a Auth,
    pub(crate) actor: &'a Actor,
    pub(crate) deadline: Instant,
}

impl AccessTransaction<'_> {
    /// Calls `decide` with the current state, and commits the writes that it returns atomically
    /// with an audit record. On a conflict, calls `decide` again with the newer state.
    pub(super) async fn commit<T>(
        self,
        action: &str,
        resource: &str,
        decide: impl Fn(&State) -> Result<(Vec<KvOp>, T), AccessChangeError>,
    ) -> Result<T, AccessChangeError> {
        self.commit_itemized(action, resource, |_| Vec::new(), decide).await
    }

    /// Like [`Self::commit`], with a further audit record for each resource that `itemize` finds in
    /// the writes.
    pub(super) async fn commit_itemized<T>(
        self,
        action: &str,
        resource: &str,
        itemize: fn(&[KvOp]) -> Vec<String>,
        decide: impl Fn(&State) -> Result<(Vec<KvOp>, T), AccessChangeError>,
    ) -> Result<T, AccessChangeError> {
        let Self { node, actor, deadline, access } = self;
        // Catch up with the leader first, because the records may have just changed through another
        // node.
        node.read_barrier(deadline).await.map_err(OperationError::Read)?;
        // Concurrent changes would each retry for every other one, until some miss their deadline.
        let cause = ProposeError::Overloaded { limit: 1 };
        let overloaded = |_| OperationError::Propose { subject: Subject::Access, cause };
        let _turn = timeout_at(deadline, access.change_turn.acquire()).await.map_err(overloaded)?;
        let with_record = move |state: &State| {
            let (mut writes, done) = decide(state)?;
            if !writes.is_empty() {
                let mut records = vec![self.record(actor, action, resource)];
                records.extend(itemize(&writes).iter().map(|it| self.record(actor, action, it)));
                writes.extend(replicated::writes_of_all(state, &records));
            }
            Ok((writes, done))
        };
        update_kv(node, Subject::Access, deadline, with_record).await.map(|(done, _)| done)
    }

    /// Like [`Self::commit`], and returns whether there was anything to write.
    pub(super) async fn commit_if_any(
        self,
        action: &str,
        resource: &str,
        decide: impl Fn(&State) -> Result<Vec<KvOp>, AccessChangeError>,
    ) -> Result<bool, AccessChangeError> {
        let with_result = |state: &State| {
            let writes = decide(state)?;
            let has_writes = !writes.is_empty();
            Ok((writes, has_writes))
        };
        self.commit(action, resource, with_result).await
    }

    fn record(&self, actor: &Actor, action: &str, resource: &str) -> AuditRecord {
        let action = action.to_owned();
        let resource = resource.to_owned();
        let event = AuditEvent { actor: actor.clone(), action, resource, ..AuditEvent::default() };
        let event = event.truncated();
        let node = format!("{:016x}", self.node.id());
        AuditRecord { time_ms: clock::unix_ms(), node, event, count: 1, gray_name: None }
    }
}
