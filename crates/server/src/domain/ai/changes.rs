//! The writes of one AI registry operation, and the command that applies all of them or none.

use bytes::Bytes;
use quorate_core::command::{
    Cause, ChangeItem, Command, ConfigMetadata, ExpectedMd5, ExpectedRevision, Presence, Publish,
    Remove, Transaction, WriteSource,
};
use quorate_core::content::{ContentType, Md5};
use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;
use quorate_core::model::kv::{KvOp, Precondition};
use quorate_core::store::State;
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::error::AiError;
use crate::audit::Actor;
use crate::auth::{Administer, AiName, Allowed, Caller, Write};
use crate::domain::clients::model::rejected_writes::ConfigWriter;
use crate::domain::config::propose::propose_or_bypass;
use crate::domain::config::{atomic_changes, check_fields, stored_metadata};
use crate::domain::operation::error::Subject;
use crate::domain::policy::emergency::Emergency;
use crate::domain::policy::enforce::PolicyOverride;
use crate::domain::rollout::create::{self, NewRollout, StrategyChoice};

/// The name that an operation writes, its author and its deadline.
#[derive(Clone, Copy)]
pub(crate) struct AiWrite<'a> {
    pub(crate) name: &'a Allowed<Write, AiName>,
    pub(crate) caller: &'a Caller,
    pub(crate) source: &'a WriteSource,
    /// The client for which a rejection is reported. `None` on a route that no SDK uses.
    pub(crate) writer: Option<&'a ConfigWriter>,
    pub(crate) path: &'a PolicyPath,
    pub(crate) deadline: Instant,
}

/// The way in which a write meets the namespace's policy.
pub(crate) enum PolicyPath {
    /// The write takes effect now, unless the policy blocks it.
    Direct,
    /// The write becomes one rollout, which waits for the required approvals.
    Approval(Caller),
    /// The write bypasses the policy, and is audited.
    Emergency { reason: String, actor: Actor },
}

impl PolicyPath {
    /// Authorizes the `requestApproval` and `emergency` fields of a request.
    ///
    /// # Errors
    /// Both are set, or the caller of an emergency may not administer the name.
    pub(crate) fn authorize(
        caller: &Caller,
        actor: Actor,
        name: &AiName,
        requests_approval: bool,
        emergency: Option<String>,
    ) -> Result<Self, AiError> {
        match (requests_approval, emergency) {
            (false, None) => Ok(Self::Direct),
            (true, None) => Ok(Self::Approval(caller.clone())),
            (false, Some(reason)) => {
                caller.authorize::<Administer, _>(name.clone())?;
                Ok(Self::Emergency { reason, actor })
            }
            (true, Some(_)) => {
                Err(AiError::Invalid("pass either `requestApproval` or `emergency`".to_owned()))
            }
        }
    }
}

/// The result of a write.
pub(crate) struct AiWritten<T> {
    pub(crate) output: T,
    /// The rollout that will make the write, if approval was requested.
    pub(crate) rollout: Option<u64>,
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
    /// Returns a document whose next change shows that the name was written. Operations put the version
    /// index last, unless they delete it.
    pub(super) fn representative_key(&self) -> Option<GroupKey> {
        let last_put = self.items.iter().rfind(|item| matches!(item, ChangeItem::Publish(_)));
        last_put.or_else(|| self.items.last()).map(|item| item.key().clone())
    }

    /// Checks the changes like any config write, and proposes them as one command or one rollout.
    /// Returns the rollout's ID.
    pub(super) async fn commit(
        self,
        node: &Node,
        write: AiWrite<'_>,
    ) -> Result<Option<u64>, AiError> {
        let Self { items, expected, mut naming } = self;
        if items.is_empty() {
            return Ok(None);
        }
        for item in &items {
            match item {
                ChangeItem::Publish(it) => check_fields(&it.metadata, &it.source)?,
                ChangeItem::Remove(it) => check_fields(&ConfigMetadata::default(), &it.source)?,
            }
        }
        let emergency = match write.path {
            PolicyPath::Direct => None,
            PolicyPath::Approval(caller) => {
                // The leader derives the naming records once the documents are published.
                let request = approval_request(caller, write, items, expected);
                let created = Box::pin(create::create(node, caller, request, write.deadline));
                return Ok(Some(created.await?.rollout.id));
            }
            PolicyPath::Emergency { reason, actor } => {
                // An emergency takes a conflict on any record for one on the audit log, and would
                // repeat the same command.
                naming.iter_mut().for_each(|it| it.precondition = Precondition::Any);
                let keys = items.iter().map(|item| item.key().clone()).collect();
                let emergency = Emergency::new(reason, actor.clone(), Allowed::unchecked(keys));
                Some(emergency.map_err(|error| AiError::Invalid(error.to_string()))?)
            }
        };
        let started = Instant::now();
        atomic_changes::check(node, &items).await?;
        // The deadline is meant for consensus, not for the wait in the work queue.
        let deadline = write.deadline + started.elapsed();
        let subject = Subject::Changes(items.len());
        // Without naming records, the MD5s of an atomic change detect every conflict. With them, a
        // new endpoint can leave the documents as they were.
        let command = if naming.is_empty() {
            Command::Changes(items)
        } else {
            let transaction =
                Transaction { expected, changes: items, kv: naming, ..Transaction::default() };
            Command::Transaction(Box::new(transaction))
        };
        let exceptions =
            PolicyOverride { emergency: emergency.as_ref(), ..PolicyOverride::default() };
        let result = propose_or_bypass(node, subject, command, exceptions, deadline).await;
        result.map(|_| None).map_err(|failure| AiError::from_write(write.name, failure))
    }
}

fn approval_request(
    caller: &Caller,
    write: AiWrite<'_>,
    items: Vec<ChangeItem>,
    expected: Vec<ExpectedRevision>,
) -> NewRollout {
    NewRollout {
        items: Allowed::unchecked(items),
        registry_name: Some(write.name.name().to_owned()),
        expected,
        applied: Vec::new(),
        strategy: StrategyChoice::Unspecified,
        not_before: None,
        not_after: None,
        author: write.source.clone(),
        person: caller.person(),
        is_auth_enforced: caller.is_enforced(),
        request_id: None,
        // Of two requests for the same documents, only one could be published.
        attaches: true,
        ends_freeze: false,
        is_dry_run: false,
    }
}
