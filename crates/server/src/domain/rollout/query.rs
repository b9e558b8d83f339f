//! Lists rollouts, and reads the contents before and after their changes. The functions block.

use quorate_core::command::ChangeItem;
use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::model::config::ConfigEntry;
use quorate_core::model::history::HistoryPayload;
use quorate_core::store::State;
use quorate_core::time::Revision;

use super::progress::RolloutState;
use super::record::{PlannedOperation, Rollout};
use super::storage::{self, RolloutPhase, StoredRollout};
use crate::auth::Caller;
use crate::domain::config::history;
use crate::domain::config::masking::ContentVersion;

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

/// Returns up to `limit` rollouts whose configs the caller may all see, newest first.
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
    entries
        .into_iter()
        .filter(|(id, _)| filter.after.is_none_or(|after| *id < after))
        .filter_map(|(_, entry)| StoredRollout::decode(entry))
        .filter(|stored| filter.matches(&stored.rollout))
        .filter(|stored| stored.rollout.keys().iter().all(|key| caller.can_list_masked(key)))
        .take(limit)
        .collect()
}

/// The two sides of one change. `None` means that the config does not exist on that side.
#[derive(Debug)]
pub(crate) struct ChangeVersions {
    pub(crate) before: Option<ContentVersion>,
    pub(crate) after: Option<ContentVersion>,
}

/// Iterates over the versions of each change of a rollout. An item is `None` if a version is no
/// longer stored. The calling code must authorize the keys before it shows a version.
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
        } else if let Some(ChangeItem::Publish(it)) = items.get(index) {
            Some(ContentVersion { content: it.content.clone(), content_type: it.content_type })
        } else {
            Some(version_at(state, &base.key, stored.completed_revision()?)?)
        };
        Some(ChangeVersions { before, after })
    })
}

/// Returns the version of a config that was written at `revision`, if it is still stored.
fn version_at(state: &State, key: &GroupKey, revision: Revision) -> Option<ContentVersion> {
    let version = |entry: &ConfigEntry| {
        (entry.modify_revision() == revision).then(|| ContentVersion {
            content: entry.content(),
            content_type: entry.content_type(),
        })
    };
    state.config(key).and_then(version).or_else(|| {
        // A history entry stores the version that its write replaced.
        let mut oldest_first = state.config_history(key).rev();
        let next = oldest_first.find(|it| it.gray_name.is_none() && it.revision > revision)?;
        match &history::read(next).ok()?.payload {
            HistoryPayload::Formal(entry) => version(entry),
            HistoryPayload::Gray(_) => None,
        }
    })
}
