//! The change that the notes are about: a draft, stored revisions or a rollout.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_core::content::{ContentType, Md5};
use quorate_core::key::GroupKey;
use quorate_core::store::{HistoryEntry, State};
use quorate_core::time::Revision;

use crate::auth::{Action, Caller};
use crate::domain::clients::model::survey::HoldingGap;
use crate::domain::config::masking::definitions::{KeyDefinition, definitions};
use crate::domain::config::masking::versions::{self, VersionSelector};
use crate::domain::config::masking::{ContentVersion, NamespaceSecrets, is_rules_key};
use crate::domain::operation::page_timer::PageTimer;
use crate::domain::operation::query_snapshot::QuerySnapshot;
use crate::domain::reports::holdings::HolderGroup;
use crate::domain::rollout::query;
use crate::domain::rollout::storage::StoredRollout;

/// Maximum memory for the definitions of one change, and again for those of the other configs.
pub(super) const MAX_DEFINITION_BYTES: usize = 8 << 20;

pub(crate) enum ReachSubject {
    /// Configs without a change, for which only the clients that do not listen are reported.
    Configs(Vec<GroupKey>),
    Drafts(Vec<(GroupKey, DraftContent)>),
    Revisions(BTreeSet<u64>),
    /// A rollout that the caller may see.
    Rollout(u64),
}

/// The content that a change would give a config.
pub(crate) enum DraftContent {
    /// Without a type, the config keeps its own.
    Text(Bytes, Option<ContentType>),
    Stored(VersionSelector),
}

/// The versions before and after a change. `None` means that the config does not exist.
type ChangeSides = [Option<ContentVersion>; 2];

/// What a change does to the readable configs that a process holds.
pub(super) struct ChangeSummary {
    pub(super) configs: BTreeMap<GroupKey, ChangedConfig>,
    /// The masking rules that a rollout will publish.
    pub(super) incoming: NamespaceSecrets,
}

#[derive(Default)]
pub(super) struct ChangedConfig {
    /// Whether the versions could not be compared.
    pub(super) has_unknown_keys: bool,
    /// The MD5 after the change.
    pub(super) md5: Option<[u8; 16]>,
    /// The added, changed and removed keys, by ID.
    pub(super) keys: BTreeMap<String, KeyDefinition>,
    /// The definitions after the change, each with whether the change leaves it as it was.
    pub(super) after: Vec<(KeyDefinition, bool)>,
}

impl ReachSubject {
    /// Returns the changed configs whose clients the caller may see.
    pub(crate) fn keys(&self, snapshot: &QuerySnapshot, caller: &Caller) -> Vec<GroupKey> {
        let mut keys = self.all_keys(&snapshot.state);
        keys.retain(|key| caller.can(key, Action::Read));
        keys
    }

    fn all_keys(&self, state: &State) -> Vec<GroupKey> {
        match self {
            Self::Configs(keys) => keys.clone(),
            Self::Drafts(drafts) => drafts.iter().map(|(key, _)| key.clone()).collect(),
            Self::Revisions(all) => writes(state, all).map(|it| it.key.clone()).collect(),
            Self::Rollout(id) => {
                StoredRollout::find(state, *id).map(|it| it.rollout.keys()).unwrap_or_default()
            }
        }
    }

    /// Compares the versions of each config that one of the groups holds. Blocking.
    pub(super) fn summarize(
        &self,
        state: &State,
        caller: &Caller,
        groups: &[HolderGroup],
        gaps: &mut BTreeSet<HoldingGap>,
        timer: &PageTimer<'_>,
    ) -> ChangeSummary {
        let keys = self.all_keys(state);
        if keys.iter().any(|key| !caller.can(key, Action::Read) && caller.can_list_masked(key)) {
            gaps.insert(HoldingGap::NotPermitted);
        }
        let held: BTreeSet<_> = groups.iter().flat_map(|it| it.configs.keys()).collect();
        let mut summary =
            ChangeSummary { configs: BTreeMap::new(), incoming: NamespaceSecrets::None };
        summary.configs.extend(keys.iter().map(|key| (key.clone(), ChangedConfig::default())));
        let rollout = match self {
            Self::Rollout(id) => StoredRollout::find(state, *id),
            Self::Configs(_) | Self::Drafts(_) | Self::Revisions(_) => None,
        };
        if let Some((stored, index)) =
            rollout.as_ref().zip(keys.iter().position(|it| is_rules_key(it.parts())))
            && let Some(rules) =
                query::versions(state, stored).nth(index).flatten().and_then(|it| it.after)
        {
            summary.incoming = NamespaceSecrets::parse(&rules.version.content);
        }
        let mut bytes = 0;
        for (key, sides) in self.sides(state, rollout.as_ref(), &held) {
            if bytes > MAX_DEFINITION_BYTES || timer.is_over() {
                gaps.insert(HoldingGap::Limit);
                break;
            }
            let compared = sides.as_ref().and_then(|it| summary.compare(state, &key, it));
            gaps.extend(compared.is_none().then_some(HoldingGap::UnknownKeys));
            let mut changed = compared
                .unwrap_or(ChangedConfig { has_unknown_keys: true, ..ChangedConfig::default() });
            changed.md5 = sides.and_then(|[_, after]| Some(Md5::compute(&after?.content).0));
            let after = changed.after.iter().map(|it| &it.0);
            bytes += changed.keys.values().chain(after).map(definition_bytes).sum::<usize>();
            summary.configs.insert(key, changed);
        }
        summary
    }

    /// Iterates over the held configs, with their sides if both are still stored.
    fn sides<'a>(
        &'a self,
        state: &'a State,
        rollout: Option<&'a StoredRollout>,
        held: &'a BTreeSet<&GroupKey>,
    ) -> Box<dyn Iterator<Item = (GroupKey, Option<ChangeSides>)> + 'a> {
        match (self, rollout) {
            (Self::Drafts(drafts), _) => {
                let drafts = drafts.iter().filter(|(key, _)| held.contains(key));
                Box::new(drafts.map(|(key, draft)| (key.clone(), draft.sides(state, key))))
            }
            (Self::Revisions(all), _) => {
                let writes = writes(state, all).filter(|it| held.contains(&it.key));
                Box::new(writes.map(|it| (it.key.clone(), versions::around(state, it))))
            }
            (Self::Rollout(_), Some(stored)) => {
                let sides = query::versions(state, stored).map(|versions| {
                    let query::ChangeVersions { before, after } = versions?;
                    let is_reverted = stored.rollout.reverted.is_some();
                    let sides = if is_reverted { [after, before] } else { [before, after] };
                    Some(sides.map(|side| Some(side?.version)))
                });
                Box::new(
                    stored.rollout.keys().into_iter().zip(sides).filter(|it| held.contains(&it.0)),
                )
            }
            (Self::Configs(_) | Self::Rollout(_), _) => Box::new(std::iter::empty()),
        }
    }
}

/// Iterates over the history entries of some revisions, without those of gray releases.
fn writes<'a>(state: &'a State, all: &'a BTreeSet<u64>) -> impl Iterator<Item = &'a HistoryEntry> {
    let entries = all.iter().flat_map(|revision| {
        let later = state.history_after(Revision(revision.saturating_sub(1)));
        later.take_while(|it| it.revision.0 == *revision)
    });
    entries.filter(|it| it.gray_name().is_none()).map(|it| &**it)
}

impl DraftContent {
    fn sides(&self, state: &State, key: &GroupKey) -> Option<ChangeSides> {
        let before = versions::content(state, key, &VersionSelector::Current).ok()?;
        let after = match self {
            Self::Stored(selector) => versions::content(state, key, selector).ok()?,
            Self::Text(content, kind) => {
                let content_type = kind.or(before.as_ref().map(|it| it.content_type));
                Some(ContentVersion {
                    content: content.clone(),
                    content_type: content_type.unwrap_or_default(),
                })
            }
        };
        Some([before, after])
    }
}

pub(super) const fn definition_bytes(it: &KeyDefinition) -> usize {
    size_of::<KeyDefinition>() + it.id.len() + it.name.len() + it.profile.len()
}

impl ChangeSummary {
    /// Returns the masked definitions without their values, or `None` if they are unknown.
    pub(super) fn definitions(
        &self,
        state: &State,
        key: &GroupKey,
        version: &ContentVersion,
    ) -> Option<Vec<KeyDefinition>> {
        let secrets = NamespaceSecrets::load(state, key.namespace()).and(&self.incoming);
        let masking = secrets.masking(key.group(), key.data_id());
        let all = definitions(key.data_id(), version, masking.as_ref()).ok()?.into_iter().flatten();
        Some(all.map(|it| KeyDefinition { value: String::new(), ..it }).collect())
    }

    fn compare(&self, state: &State, key: &GroupKey, sides: &ChangeSides) -> Option<ChangedConfig> {
        let parse = |side: &Option<_>| match side {
            Some(version) => self.definitions(state, key, version),
            None => Some(Vec::new()),
        };
        let [before, after] = sides.each_ref().map(parse);
        let before = before?;
        let after = after?;
        let [old, new] = [&before, &after]
            .map(|all| all.iter().map(|it| (&it.id, it.digest)).collect::<BTreeSet<_>>());
        let removed = before.iter().filter(|it| !new.contains(&(&it.id, it.digest)));
        let is_kept = |it: &KeyDefinition| old.contains(&(&it.id, it.digest));
        let changed = removed.chain(after.iter().filter(|it| !is_kept(it)));
        Some(ChangedConfig {
            has_unknown_keys: false,
            md5: None,
            keys: changed.map(|it| (it.id.clone(), it.clone())).collect(),
            after: after.iter().map(|it| (it.clone(), is_kept(it))).collect(),
        })
    }
}
