//! A node's state for the AI registry, and the read-modify-write loop of all its writes.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use quorate_core::key::GroupKey;
use quorate_core::store::State;
use quorate_raft::node::Node;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep, timeout_at};

use super::changes::{AiWrite, AiWritten, ConditionalChanges, DocumentChanges};
use super::documents::{JsonMap, encode, parsed_bytes};
use super::error::AiError;
use super::name_index::McpNameIndex;
use crate::auth::{Action, AiName};
use crate::domain::clients::model::rejected_writes::RejectedWrites;
use crate::domain::config::masking::rejection::without_details;
use crate::domain::operation::error::OperationError;
use crate::domain::operation::propose::is_conflict;
use crate::platform::memory_budget::{Budget, BudgetPermit};

/// Number of write queues. Each name belongs to one.
const WRITE_QUEUES: usize = 256;
/// Maximum pause before a retry. It is short, because each node has only one writer per name.
const MAX_BACKOFF_MS: u64 = 32;
/// Minimum time that a proposal may take, so that a write that has queued for most of its timeout
/// does not end with an unknown outcome.
const MIN_COMMIT_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum memory for the parsed servers and cards of all pending writes.
const PENDING_MEMORY: usize = 64 << 20;

/// The AI registry of one node.
pub(crate) struct AiRegistry {
    pub(crate) node: Node,
    pub(super) mcp_names: McpNameIndex,
    /// Each queue admits one write at a time. Concurrent writes of one name conflict, so only one
    /// of them could commit in each round.
    write_queues: Box<[Semaphore]>,
    hasher: RandomState,
    pub(crate) pending: Budget,
    rejected_writes: Arc<RejectedWrites>,
}

impl AiRegistry {
    pub(crate) fn new(node: Node, rejected_writes: Arc<RejectedWrites>) -> Self {
        let write_queues = (0..WRITE_QUEUES).map(|_| Semaphore::new(1)).collect();
        Self {
            node,
            mcp_names: McpNameIndex::default(),
            write_queues,
            hasher: RandomState::new(),
            pending: Budget::new("pending AI registry writes", PENDING_MEMORY),
            rejected_writes,
        }
    }

    /// Reserves memory for a parsed document that a write holds until it is committed.
    pub(super) fn reserve(&self, document: &JsonMap) -> Result<BudgetPermit, AiError> {
        let mut permit = BudgetPermit::default();
        let is_reserved = self.pending.try_reserve(&mut permit, parsed_bytes(&encode(document)));
        if is_reserved { Ok(permit) } else { Err(OperationError::BodiesInFlight.into()) }
    }

    /// Atomically commits the changes that `decide` derives from the state, which includes every
    /// write acknowledged before this call. If another write changes one of the same documents
    /// first, `decide` runs again.
    ///
    /// # Errors
    /// Those of `decide`, [`AiError::Contended`] at the deadline, and [`AiError::Failed`], which
    /// indicates whether the write may have been applied.
    pub(crate) async fn write<T>(
        &self,
        write: AiWrite<'_>,
        mut decide: impl FnMut(&State) -> Result<(DocumentChanges, T), AiError>,
    ) -> Result<AiWritten<T>, AiError> {
        let mut attempt = || {
            let state = self.node.store().snapshot();
            let (changes, output) = decide(&state)?;
            Ok((changes.prepare(&state, write), output))
        };
        self.write_conditional(write, || std::future::ready(attempt())).await
    }

    /// Like [`Self::write`], for an operation that reads the state itself.
    pub(super) async fn write_conditional<
        T,
        F: Future<Output = Result<(ConditionalChanges, T), AiError>>,
    >(
        &self,
        write: AiWrite<'_>,
        mut attempt: impl FnMut() -> F,
    ) -> Result<AiWritten<T>, AiError> {
        let AiWrite { name, caller, deadline, .. } = write;
        let contended = || AiError::Contended(name.name().to_owned());
        self.node.read_barrier(deadline).await.map_err(OperationError::Read)?;
        let _turn = self.wait_for_turn(name, deadline).await.ok_or_else(contended)?;
        let mut backoff_ms = 1;
        loop {
            let (changes, output) = attempt().await?;
            let commit_by = deadline.max(Instant::now() + MIN_COMMIT_TIMEOUT);
            let key = changes.representative_key();
            let result = changes.commit(&self.node, AiWrite { deadline: commit_by, ..write }).await;
            if let (Err(error), Some(key)) = (&result, &key) {
                self.record_failure(write, key, error);
            }
            match result {
                Ok(rollout) => return Ok(AiWritten { output, rollout }),
                // A rejection is reported after this node has applied it, so the next attempt sees
                // the conflicting write.
                Err(AiError::Failed(failure)) if is_conflict(&failure) => {}
                // The documents combine the request with stored content.
                Err(AiError::Failed(failure)) if !caller.can(&**name, Action::Read) => {
                    return Err(without_details(failure).into());
                }
                Err(error) => return Err(error),
            }
            if Instant::now() >= deadline {
                return Err(contended());
            }
            let jitter_ms = self.hasher.hash_one(Instant::now()) % backoff_ms;
            sleep(Duration::from_millis(jitter_ms)).await;
            backoff_ms = (backoff_ms * 2).min(MAX_BACKOFF_MS);
        }
    }

    /// Remembers a failed write for the diagnosis of its client, until the document `key` changes.
    fn record_failure(&self, write: AiWrite<'_>, key: &GroupKey, error: &AiError) {
        if let (Some(writer), Some(failure)) = (write.writer, error.operation_failure()) {
            let name: &AiName = write.name;
            self.rejected_writes.record(&self.node, writer.clone(), name, key, failure);
        }
    }

    async fn wait_for_turn(&self, name: &AiName, deadline: Instant) -> Option<SemaphorePermit<'_>> {
        let hash = self.hasher.hash_one((name.namespace(), name.name()));
        let queue = self.write_queues.get(usize::try_from(hash % WRITE_QUEUES as u64).ok()?)?;
        timeout_at(deadline, queue.acquire()).await.ok()?.ok()
    }
}
