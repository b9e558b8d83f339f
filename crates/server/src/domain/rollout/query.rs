//! Finds and lists rollouts, and reads the versions before and after their changes.

use memchr::memmem::Finder;
use quorate_core::command::{ChangeItem, ConfigMetadata, Publish};
use quorate_core::content::{ContentType, Md5};
use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::model::config::ConfigEntry;
use quorate_core::model::history::HistoryPayload;
use quorate_core::model::kv::KvEntry;
use quorate_core::store::State;
use quorate_core::time::Revision;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::error::RolloutError;
use super::progress::RolloutState;
use super::record::{PlannedOperation, Rollout};
use super::storage::{self, RolloutPhase, StoredRollout};
use crate::auth::{Action, Caller};
use crate::domain::config::masking::ContentVersion;
use crate::domain::config::{history, stored_metadata};
use crate::domain::events::retention::namespace_of;
use crate::domain::operation::error::OperationError;

/// Returns a rollout if the caller may see all of its configs.
///
/// # Errors
/// [`RolloutError`].
pub(crate) async fn find_visible(
    node: &Node,
    caller: &Caller,
    id: u64,
    deadline: Instant,
) -> Result<Rollout, RolloutError> {
    let find = || StoredRollout::find(&node.store().snapshot(), id);
    let mut found = find();
    if found.is_none() {
        // The rollout may have just been created through another node.
        node.read_barrier(deadline).await.map_err(OperationError::Read)?;
        found = find();
    }
    let rollout = found.ok_or(RolloutError::NotFound(id))?.rollout;
    if rollout.is_granted_by_name(caller, Action::Read) {
        return Ok(rollout);
    }
    for key in rollout.keys() {
        caller.authorize_masked(key)?;
    }
    Ok(rollout)
}

/// Selects one page of the rollouts.
#[derive(Debug, Default)]
pub(crate) struct RolloutFilter {
    pub(crate) namespace: Option<NamespaceId>,
    pub(crate) states: Vec<RolloutState>,
    pub(crate) group: Option<String>,
    pub(crate) data_id: Option<String>,
    /// The ID at which the previous page ended.
    pub(crate) after: Option<u64>,
}

impl RolloutFilter {
    fn matches(&self, rollout: &Rollout) -> bool {
        self.states.contains(&rollout.progress.state)
            && self.namespace.as_ref().is_none_or(|it| it.as_str() == rollout.namespace)
            && rollout.changes.iter().any(|change| {
                self.group.as_ref().is_none_or(|group| *group == change.group)
                    && self.data_id.as_ref().is_none_or(|data_id| *data_id == change.data_id)
            })
    }
}

/// Returns false if a rollout's record is outside `namespace`, or in a namespace that the caller cannot
/// access. This does not decode the record.
pub(crate) fn may_be_listed(entry: &KvEntry, caller: &Caller, namespace: Option<&str>) -> bool {
    let own = namespace_of(&entry.value);
    namespace.is_none_or(|it| it == own) && caller.can_access_namespace(&own)
}

/// Returns up to `limit` rollouts whose configs the caller may all see, newest first. Blocking.
pub(crate) fn list(
    state: &State,
    caller: &Caller,
    filter: &RolloutFilter,
    limit: usize,
) -> Vec<StoredRollout> {
    let is_requested = |phase: &RolloutPhase| {
        filter.states.iter().any(|it| RolloutPhase::from_state(*it) == *phase)
    };
    let phases = RolloutPhase::ALL.into_iter().filter(is_requested);
    let mut entries: Vec<_> = phases.flat_map(|phase| phase.entries(state)).collect();
    entries.sort_unstable_by_key(|(id, _)| std::cmp::Reverse(*id));
    // Searching a record is much faster than decoding it.
    let names = [&filter.group, &filter.data_id].into_iter().flatten();
    let names = Vec::from_iter(names.map(Finder::new));
    let namespace = filter.namespace.as_ref().map(NamespaceId::as_str);
    entries
        .into_iter()
        .filter(|(id, _)| filter.after.is_none_or(|after| *id < after))
        .filter(|(_, entry)| may_be_listed(entry, caller, namespace))
        .filter(|(_, entry)| names.iter().all(|name| name.find(&entry.value).is_some()))
        .filter_map(|(_, entry)| StoredRollout::decode(entry))
        .filter(|stored| filter.matches(&stored.rollout))
        .filter(|stored| stored.rollout.is_listed_for(caller))
        .take(limit)
        .collect()
}

/// Iterates over the contents that an open rollout will publish.
pub(crate) fn open_contents(
    state: &State,
    stored: &StoredRollout,
) -> impl Iterator<Item = (GroupKey, ContentVersion)> {
    storage::contents(state, stored.rollout.id).into_iter().flatten().filter_map(
        |item| match item {
            ChangeItem::Publish(Publish { key, content, content_type, .. }) => {
                Some((key, ContentVersion { content, content_type }))
            }
            ChangeItem::Remove(_) => None,
        },
    )
}

/// The content and metadata on one side of a change.
#[derive(Debug)]
pub(crate) struct ChangeSide {
    pub(crate) version: ContentVersion,
    metadata: ConfigMetadata,
}

/// The two sides of one change. `None` means that the config does not exist on that side.
#[derive(Debug)]
pub(crate) struct ChangeVersions {
    pub(crate) before: Option<ChangeSide>,
    pub(crate) after: Option<ChangeSide>,
}

/// A metadata field that a change sets to another value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct MetadataChange {
    pub field: String,
    pub before: String,
    pub after: String,
}

impl ChangeVersions {
    /// Returns the metadata that the change alters, which a reviewer approves with the content.
    pub(crate) fn metadata_changes(&self) -> Vec<MetadataChange> {
        let Some(after) = &self.after else { return Vec::new() };
        let before = self.before.as_ref().map(|it| (it.version.content_type, &it.metadata));
        metadata_changes(before, (after.version.content_type, &after.metadata))
    }
}

/// Compares the type and metadata of a publish with those of the version that it replaces.
pub(crate) fn metadata_changes(
    before: Option<(ContentType, &ConfigMetadata)>,
    (new_type, new): (ContentType, &ConfigMetadata),
) -> Vec<MetadataChange> {
    let empty = ConfigMetadata::default();
    let old = before.map_or(&empty, |(_, metadata)| metadata);
    let old_type = before.map(|(content_type, _)| content_type.as_str());
    let change = |field: &str, before: &str, after: &str| {
        (before != after).then(|| MetadataChange {
            field: field.to_owned(),
            before: before.to_owned(),
            after: after.to_owned(),
        })
    };
    // A publish without these fields keeps their values.
    let optional = |field, before: &Option<String>, after: &Option<String>| {
        change(field, before.as_deref().unwrap_or_default(), after.as_deref()?)
    };
    let hide = |key: &str, label: &'static str| if key.is_empty() { "" } else { label };
    let old_key = &old.encrypted_data_key;
    let new_key = &new.encrypted_data_key;
    let changes = [
        change("type", old_type.unwrap_or_default(), new_type.as_str()),
        change("description", &old.description, &new.description),
        optional("tags", &old.tags, &new.tags),
        optional("app", &old.app, &new.app),
        change("use", &old.used_for, &new.used_for),
        change("effect", &old.effect, &new.effect),
        change("schema", &old.schema, &new.schema),
        change("encryptedDataKey", hide(old_key, "(old key)"), hide(new_key, "(new key)"))
            .filter(|_| old_key != new_key),
    ];
    changes.into_iter().flatten().collect()
}

/// Iterates over the versions of each change of a rollout. An item is `None` if a version is no
/// longer stored. The calling code must authorize the keys before it shows a version. Blocking.
pub(crate) fn versions<'a>(
    state: &'a State,
    stored: &'a StoredRollout,
) -> impl Iterator<Item = Option<ChangeVersions>> + 'a {
    let rollout = &stored.rollout;
    let items = storage::contents(state, rollout.id).unwrap_or_default();
    let changes = rollout.base_revisions().into_iter().zip(&rollout.changes).enumerate();
    changes.map(move |(index, (base, change))| {
        let before = match base.revision {
            Some(revision) => Some(version_at(state, &base.key, revision)?),
            None => None,
        };
        let after = if change.operation == PlannedOperation::Remove {
            None
        } else if let Some(ChangeItem::Publish(publish)) = items.get(index) {
            let Publish { content, content_type, metadata, .. } = publish.clone();
            Some(ChangeSide { version: ContentVersion { content, content_type }, metadata })
        } else {
            Some(version_at(state, &base.key, stored.published_revision(change)?)?)
        };
        Some(ChangeVersions { before, after })
    })
}

/// Returns the content with this MD5 that a rollout gave a config before it was rolled back. The
/// calling code must authorize the key. Blocking.
pub(crate) fn rolled_back_content(
    state: &State,
    key: &GroupKey,
    md5: Md5,
) -> Option<ContentVersion> {
    // Searching a record is much faster than decoding it.
    let finder = Finder::new(key.data_id());
    let ended = RolloutPhase::Ended.entries(state).filter(|it| finder.find(&it.1.value).is_some());
    let contents = ended.filter_map(|(id, entry)| {
        let items = storage::contents(state, id)?;
        let end = StoredRollout::decode(entry)?.rollout.progress.state;
        (end == RolloutState::RolledBack).then_some(items)
    });
    contents.flatten().find_map(|item| {
        let ChangeItem::Publish(publish) = item else { return None };
        let version =
            ContentVersion { content: publish.content, content_type: publish.content_type };
        (publish.key == *key && publish.md5 == md5).then_some(version)
    })
}

/// Returns the version of a config that was written at `revision`, if it is still stored.
fn version_at(state: &State, key: &GroupKey, revision: Revision) -> Option<ChangeSide> {
    let side = |entry: &ConfigEntry| {
        (entry.modify_revision() == revision).then(|| ChangeSide {
            version: ContentVersion {
                content: entry.content(),
                content_type: entry.content_type(),
            },
            metadata: stored_metadata(entry),
        })
    };
    state.config(key).and_then(side).or_else(|| {
        // A history entry stores the version that its write replaced.
        let mut oldest_first = state.config_history(key).rev();
        let next = oldest_first.find(|it| it.gray_name().is_none() && it.revision > revision)?;
        match &history::read(next).ok()?.payload {
            HistoryPayload::Formal(entry) => side(entry),
            HistoryPayload::Gray(_) => None,
        }
    })
}
