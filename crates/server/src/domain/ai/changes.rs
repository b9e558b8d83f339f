//! The writes of one AI registry operation, and the command that applies all of them or none.

use bytes::Bytes;
use quorate_core::command::{
    Cause, ChangeItem, Command, ConfigMetadata, ExpectedMd5, ExpectedRevision, Presence, Publish,
    Remove, Transaction, WriteSource,
};
use quorate_core::content::{ContentType, Md5};
use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;
use quorate_core::model::kv::KvOp;
use quorate_core::store::State;
use quorate_raft::node::Node;
use tokio::time::Instant;

use crate::auth::{AiName, Allowed, Write};
use crate::domain::config::{atomic_changes, check_fields, stored_metadata};
use crate::domain::error::{OperationError, Subject};
use crate::domain::policy::enforce::propose_config_write;

/// The name that an operation writes, its author and its deadline.
#[derive(Clone, Copy)]
pub(crate) struct AiWrite<'a> {
    pub(crate) name: &'a Allowed<Write, AiName>,
    pub(crate) source: &'a WriteSource,
    pub(crate) deadline: Instant,
}

struct DocumentPut {
    key: GroupKey,
    content: Bytes,
    tags: String,
}

/// The documents and naming records that one operation writes.
#[derive(Default)]
pub(crate) struct DocumentChanges {
    puts: Vec<DocumentPut>,
    removals: Vec<GroupKey>,
    /// Writes of persistent instances and service settings.
    pub(super) naming: Vec<KvOp>,
}

impl DocumentChanges {
    /// Creates or replaces a document. `tags` are the config's tags if it is new.
    pub(crate) fn put(&mut self, key: GroupKey, content: Bytes, tags: &str) {
        self.puts.push(DocumentPut { key, content, tags: tags.to_owned() });
    }

    /// Deletes a document, if it exists.
    pub(crate) fn remove(&mut self, key: GroupKey) {
        self.removals.push(key);
    }

    /// Makes each change conditional on the document as it is in `state`.
    pub(super) fn prepare(self, state: &State, write: AiWrite<'_>) -> ConditionalChanges {
        let Self { puts, removals, naming } = self;
        let digest = |entry: &ConfigEntry| ExpectedMd5::Digest(entry.md5());
        let publish = |DocumentPut { key, content, tags }| {
            let before = state.config(&key);
            let initial = || ConfigMetadata { tags: Some(tags), ..ConfigMetadata::default() };
            let metadata = before.map_or_else(initial, stored_metadata);
            ChangeItem::Publish(Publish {
                md5: Md5::compute(&content),
                content,
                content_type: ContentType::Json,
                metadata: ConfigMetadata { app: Some(write.name.name().to_owned()), ..metadata },
                source: write.source.clone(),
                expected: before.map(digest),
                presence: before.map_or(Presence::MustNotExist, |_| Presence::MustExist),
                cause: Cause::Publish,
                key,
            })
        };
        let remove = |key: GroupKey| {
            let expected = Some(digest(state.config(&key)?));
            let remove = Remove::new(key, write.source.clone());
            Some(ChangeItem::Remove(Remove { expected, presence: Presence::MustExist, ..remove }))
        };
        let removals = removals.into_iter().filter_map(remove);
        let items: Vec<_> = puts.into_iter().map(publish).chain(removals).collect();
        let revision = |item: &ChangeItem| ExpectedRevision {
            key: item.key().clone(),
            revision: state.config(item.key()).map(ConfigEntry::modify_revision),
        };
        ConditionalChanges { expected: items.iter().map(revision).collect(), items, naming }
    }
}

/// Changes that commit only if their documents are unchanged since they were read.
pub(super) struct ConditionalChanges {
    items: Vec<ChangeItem>,
    expected: Vec<ExpectedRevision>,
    naming: Vec<KvOp>,
}

impl ConditionalChanges {
    /// Checks the changes like any config write, and proposes them as one command.
    pub(super) async fn commit(self, node: &Node, deadline: Instant) -> Result<(), OperationError> {
        let Self { items, expected, naming } = self;
        if items.is_empty() {
            return Ok(());
        }
        for item in &items {
            match item {
                ChangeItem::Publish(it) => check_fields(&it.metadata, &it.source)?,
                ChangeItem::Remove(it) => check_fields(&ConfigMetadata::default(), &it.source)?,
            }
        }
        let started = Instant::now();
        atomic_changes::check(node, &items).await?;
        // The deadline is meant for consensus, not for the wait in the work queue.
        let deadline = deadline + started.elapsed();
        let subject = Subject::Changes(items.len());
        // A plain atomic change also works while some members are too old for transactions. With
        // naming records, the MD5s are not enough: a new endpoint can leave the documents as they
        // were.
        let command = if naming.is_empty() {
            Command::Changes(items)
        } else {
            let transaction =
                Transaction { expected, changes: items, kv: naming, ..Transaction::default() };
            Command::Transaction(Box::new(transaction))
        };
        propose_config_write(node, subject, command, deadline).await.map(drop)
    }
}
