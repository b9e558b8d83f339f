//! Compares the versions around a history entry by key. The functions block.

use std::collections::BTreeMap;

use quorate_core::key::GroupKey;
use quorate_core::model::history::Operation;
use quorate_core::store::HistoryEntry;
use serde::{Deserialize, Serialize};

use super::masking::definitions::{KeyDefinition, definitions, key_id};
use super::masking::view::{HiddenReason, PLACEHOLDER, SecretComparison};
use super::masking::{NamespaceSecrets, RevealAuditor, versions};
use crate::auth::{Action, Allowed, Caller, Masked};
use crate::codec::excerpt::{around_difference, excerpt};
use crate::document::key_name::KeyName;
use crate::domain::operation::query_snapshot::QuerySnapshot;

/// Maximum number of keys that one entry lists.
const MAX_KEYS: usize = 20;
const MAX_VALUE_CHARS: usize = 1024;

/// The keys that one change touched.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TouchedKeys {
    /// The first 20 keys by name. Those that were not compared come last.
    pub keys: Vec<TouchedKey>,
    pub total: usize,
    /// The reason that the versions could not be compared, or null.
    pub unknown: Option<UnknownKeys>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum UnknownKeys {
    /// A version is malformed or too large.
    Unparsed,
    /// Masking hides the whole content.
    Hidden,
    /// A version cannot be read from the history.
    Unavailable,
}

/// A leaf key, masked as in the config's view. A list is one value.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TouchedKey {
    /// PATH, or PATH@PROFILE.
    pub key: String,
    pub change: TouchKind,
    /// The previous value, shortened if it is long. Present only with the key parameter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<String>,
    /// The new value, likewise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum TouchKind {
    Added,
    Changed,
    Removed,
    /// The value is masked, and the caller may not learn whether it changed.
    NotCompared,
}

/// The oldest retained change of a config, without those of its gray releases.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct OldestChange {
    pub revision: u64,
    /// Unix time in milliseconds.
    pub time: u64,
    /// Whether it created the config. Otherwise, earlier changes are no longer stored.
    pub is_creation: bool,
}

pub(crate) fn oldest_change(
    QuerySnapshot { state }: &QuerySnapshot,
    key: &Allowed<Masked, GroupKey>,
) -> Option<OldestChange> {
    let entry = state.config_history(key).rfind(|it| it.gray_name().is_none())?;
    let is_creation = entry.operation == Operation::Insert;
    Some(OldestChange { revision: entry.revision.0, time: entry.time.0, is_creation })
}

/// Selects the keys to list for each entry.
pub(crate) struct TouchQuery<'a> {
    pub(crate) caller: &'a Caller,
    /// The only key to list. Its values are then included.
    pub(crate) only: Option<&'a KeyName>,
    /// Reveals the configs that the caller may read.
    pub(crate) auditor: Option<&'a RevealAuditor<'a>>,
}

impl TouchQuery<'_> {
    /// Returns `None` for a gray release, a format without keys, or a config that the caller may not
    /// see.
    pub(crate) fn compare(
        &self,
        QuerySnapshot { state }: &QuerySnapshot,
        entry: &HistoryEntry,
    ) -> Option<TouchedKeys> {
        let key = &entry.key;
        if entry.gray_name().is_some() || !self.caller.can_list_masked(key) {
            return None;
        }
        let unknown = |it| Some(TouchedKeys { unknown: Some(it), ..TouchedKeys::default() });
        let Some(sides) = versions::around(state, entry) else {
            return unknown(UnknownKeys::Unavailable);
        };
        let auditor = self.auditor.filter(|_| self.caller.can(key, Action::Read));
        let masking = NamespaceSecrets::load(state, key.namespace()).masking_for(self.caller, key);
        let masking = masking.filter(|_| auditor.is_none());
        let parsed = sides.map(|side| {
            side.map_or(Ok(None), |it| definitions(key.data_id(), &it, masking.as_ref()))
        });
        match parsed {
            [Ok(None), Ok(None)] => None,
            [Ok(before), Ok(after)] => {
                let sides = [before, after].map(Option::unwrap_or_default);
                let touched = self.differences(&sides, SecretComparison::of(self.caller, key, key));
                if let Some(auditor) = auditor.filter(|_| touched.total > 0) {
                    auditor.record(state, key);
                }
                Some(touched)
            }
            [Err(reason), _] | [_, Err(reason)] => unknown(match reason {
                HiddenReason::Unparsable | HiddenReason::TooLarge => UnknownKeys::Unparsed,
                HiddenReason::Cipher | HiddenReason::Rule | HiddenReason::InvalidRules => {
                    UnknownKeys::Hidden
                }
            }),
        }
    }

    /// Selects and pairs the definitions by their masked names, so that no hidden name decides.
    fn differences(
        &self,
        [before, after]: &[Vec<KeyDefinition>; 2],
        comparison: SecretComparison,
    ) -> TouchedKeys {
        let mut pairs = BTreeMap::<_, (Vec<_>, Vec<_>)>::new();
        for it in before.iter().filter(|it| self.selects(it)) {
            pairs.entry((key_id(&it.name), &it.profile)).or_default().0.push(it);
        }
        for it in after.iter().filter(|it| self.selects(it)) {
            pairs.entry((key_id(&it.name), &it.profile)).or_default().1.push(it);
        }
        let all = pairs.values().filter_map(|(old, new)| self.describe(old, new, comparison));
        let mut keys: Vec<_> = all.collect();
        keys.sort_by_key(|it| it.change == TouchKind::NotCompared);
        let total = keys.len();
        keys.truncate(MAX_KEYS);
        keys.shrink_to_fit();
        TouchedKeys { keys, total, unknown: None }
    }

    fn selects(&self, it: &KeyDefinition) -> bool {
        // The view does not show whether a secret is a collection.
        let is_collection = it.is_secret || it.is_list;
        let name = it.name.trim_end_matches(PLACEHOLDER);
        self.only.is_none_or(|only| {
            only.covers(name, &it.profile) || is_collection && only.is_inside(name, &it.profile)
        })
    }

    fn describe(
        &self,
        old: &[&KeyDefinition],
        new: &[&KeyDefinition],
        comparison: SecretComparison,
    ) -> Option<TouchedKey> {
        let contents = |all: &[&KeyDefinition]| {
            let mut all = Vec::from_iter(all.iter().map(|it| (it.id.clone(), it.digest)));
            all.sort_by(|a, b| a.0.cmp(&b.0));
            all
        };
        let is_secret = old.iter().chain(new).any(|it| it.is_secret);
        let change = match (old.last(), new.last()) {
            (None, _) => TouchKind::Added,
            (_, None) => TouchKind::Removed,
            _ if is_secret && comparison == SecretComparison::Denied => TouchKind::NotCompared,
            (Some(a), Some(b)) if a.name == b.name && contents(old) == contents(new) => {
                return None;
            }
            (Some(_), Some(_)) => TouchKind::Changed,
        };
        let values = [old, new].map(|all| {
            let mut values = Vec::from_iter(all.iter().map(|it| &*it.value));
            values.dedup();
            (self.only.is_some() && !all.is_empty()).then(|| values.join(", "))
        });
        let [before, after] = around_difference(&values, MAX_VALUE_CHARS);
        let KeyDefinition { name, profile, .. } = new.last().or(old.last())?;
        let mark = if profile.is_empty() { "" } else { "@" };
        Some(TouchedKey { key: format!("{}{mark}{profile}", excerpt(name)), change, before, after })
    }
}
