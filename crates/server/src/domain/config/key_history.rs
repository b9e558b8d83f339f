//! Compares the versions around a history entry by key. The functions block.

mod selection;

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::key::GroupKey;
use quorate_core::model::history::Operation;
use quorate_core::store::HistoryEntry;
use serde::{Deserialize, Serialize};

use self::selection::{ComparedKeys, SelectedKey};
use super::masking::definitions::{KeyDefinition, VisibleKeys};
use super::masking::versions::{self, VersionSelector};
use super::masking::view::{HiddenReason, SecretComparison};
use super::masking::{
    ConfigMasking, ContentVersion, DefaultMasking, NamespaceSecrets, RevealAuditor,
};
use crate::auth::{Action, Allowed, Caller, Masked};
use crate::codec::excerpt::{around_difference, excerpt};
use crate::document::format::DocumentFormat;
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

/// A leaf key, masked as in the config's view. A list is one value, unless it is the whole content
/// or the key parameter names a part of it.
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

/// The changes that a page for one key leaves out without comparing them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SkippedChanges {
    /// Number of changes with a version that is not YAML, properties, JSON or TOML.
    pub without_keys: usize,
    /// Number of changes of gray releases.
    pub gray: usize,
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

/// Selects the keys to list for each entry of a page.
pub(crate) struct TouchQuery<'a> {
    caller: &'a Caller,
    /// The only key to list. Its values are then included.
    pub(crate) only: Option<&'a KeyName>,
    /// Reveals the configs that the caller may read.
    auditor: Option<&'a RevealAuditor<'a>>,
    default: DefaultMasking,
    pub(crate) skipped: SkippedChanges,
    /// Whether a version so far has `only` as a full path.
    has_full_path: bool,
    /// The entries whose keys just end with `only`, and their config.
    endings: BTreeSet<u64>,
    config: Option<GroupKey>,
}

impl<'a> TouchQuery<'a> {
    pub(crate) fn new(
        caller: &'a Caller,
        only: Option<&'a KeyName>,
        auditor: Option<&'a RevealAuditor<'a>>,
        default: DefaultMasking,
    ) -> Self {
        let skipped = SkippedChanges::default();
        Self {
            caller,
            only,
            auditor,
            default,
            skipped,
            has_full_path: false,
            endings: BTreeSet::new(),
            config: None,
        }
    }

    /// Returns `None` for a gray release, a format without keys, or a config that the caller may not
    /// see.
    pub(crate) fn compare(
        &mut self,
        snapshot: &QuerySnapshot,
        entry: &HistoryEntry,
    ) -> Option<TouchedKeys> {
        let key = Some(&entry.key).filter(|it| self.caller.can_list_masked(it))?;
        if entry.gray_name().is_some() {
            self.skipped.gray += 1;
            return None;
        }
        let unknown = |it| Some(TouchedKeys { unknown: Some(it), ..TouchedKeys::default() });
        let Some(versions) = versions::around(&snapshot.state, entry) else {
            return unknown(UnknownKeys::Unavailable);
        };
        let count = versions.iter().flatten().count();
        let masking = self.masking(snapshot, key, versions.iter().flatten());
        let parsed =
            versions.map(|it| it.map_or(Ok(None), |it| self.select(key, &it, masking.as_ref())));
        let sides = match parsed {
            [Ok(before), Ok(after)] => [before, after],
            [Err(reason), _] | [_, Err(reason)] => {
                return unknown(match reason {
                    HiddenReason::Unparsable | HiddenReason::TooLarge => UnknownKeys::Unparsed,
                    HiddenReason::Cipher | HiddenReason::Rule | HiddenReason::InvalidRules => {
                        UnknownKeys::Hidden
                    }
                });
            }
        };
        self.skipped.without_keys += usize::from(sides.iter().flatten().count() < count);
        sides.iter().flatten().next()?;
        let mut sides = sides.map(Option::unwrap_or_default);
        for side in &mut sides {
            side.keys.retain(|it| !it.is_ending || !self.has_full_path);
        }
        let touched = self.differences(&sides, SecretComparison::of(self.caller, key, key));
        if touched.total > 0 && !self.has_full_path && self.only.is_some() {
            self.endings.insert(entry.id);
            self.config = Some(key.clone());
        }
        if let Some(auditor) = self.auditor_for(key).filter(|_| touched.total > 0) {
            auditor.record(&snapshot.state, key);
        }
        Some(touched)
    }

    /// Returns the entries that the page must drop, because their keys just end with the name, while
    /// a version on the page or the current one has it as a full path.
    pub(crate) fn superseded(mut self, snapshot: &QuerySnapshot) -> BTreeSet<u64> {
        if let Some(key) = self.config.take().filter(|_| !self.has_full_path)
            && let Ok(Some(current)) =
                versions::content(&snapshot.state, &key, &VersionSelector::Current)
        {
            let masking = self.masking(snapshot, &key, [&current]);
            drop(self.select(&key, &current, masking.as_ref()));
        }
        if self.has_full_path { self.endings } else { BTreeSet::new() }
    }

    fn auditor_for(&self, key: &GroupKey) -> Option<&RevealAuditor<'a>> {
        self.auditor.filter(|_| self.caller.can(key, Action::Read))
    }

    /// Returns one masking for all the versions, so that their keys are comparable.
    fn masking<'v>(
        &self,
        QuerySnapshot { state }: &QuerySnapshot,
        key: &GroupKey,
        versions: impl IntoIterator<Item = &'v ContentVersion>,
    ) -> Option<ConfigMasking> {
        if self.auditor_for(key).is_some() {
            return None;
        }
        let masking = NamespaceSecrets::load(state, key.namespace()).masking_for(self.caller, key);
        masking.or_else(|| self.default.of(key.data_id(), versions))
    }

    /// Parses a version, and records whether it has the full path.
    fn select(
        &mut self,
        key: &GroupKey,
        version: &ContentVersion,
        masking: Option<&ConfigMasking>,
    ) -> Result<Option<ComparedKeys>, HiddenReason> {
        let Some(keys) = VisibleKeys::read(key.data_id(), version, masking)? else {
            return Ok(None);
        };
        let selected =
            self.only.map_or_else(|| selection::all(&keys), |name| selection::named(&keys, name));
        self.has_full_path |= selected.keys.iter().any(|it| !it.is_ending);
        Ok(Some(selected))
    }

    /// Compares the definitions in each document, unless the name has a profile, and then the values
    /// that apply. Those can also change with the order of the documents.
    fn differences(&self, sides: &[ComparedKeys; 2], comparison: SecretComparison) -> TouchedKeys {
        let compare = |is_effective| {
            let pairs = pairs(sides, is_effective).into_iter();
            pairs.filter_map(|(name, [old, new])| {
                Some((name, self.describe(&old, &new, comparison)?))
            })
        };
        let has_profile = sides.iter().any(|it| it.has_profile);
        let mut keys = if has_profile { Vec::new() } else { compare(false).collect() };
        let listed: BTreeSet<_> = keys.iter().map(|(name, _)| name.clone()).collect();
        keys.extend(compare(true).filter(|(name, _)| !listed.contains(name)));
        let mut keys = Vec::from_iter(keys.into_iter().map(|(_, it)| it));
        keys.sort_by_key(|it| it.change == TouchKind::NotCompared);
        let total = keys.len();
        keys.truncate(MAX_KEYS);
        keys.shrink_to_fit();
        TouchedKeys { keys, total, unknown: None }
    }

    fn describe(
        &self,
        old: &[&SelectedKey],
        new: &[&SelectedKey],
        comparison: SecretComparison,
    ) -> Option<TouchedKey> {
        let contents = |all: &[&SelectedKey]| {
            let mut all =
                Vec::from_iter(all.iter().map(|it| (it.shown.id.clone(), it.shown.digest)));
            all.sort_by(|a, b| a.0.cmp(&b.0));
            all
        };
        let is_secret = old.iter().chain(new).any(|it| it.shown.is_secret);
        let change = match (old.last(), new.last()) {
            (None, _) => TouchKind::Added,
            (_, None) => TouchKind::Removed,
            _ if is_secret && comparison == SecretComparison::Denied => TouchKind::NotCompared,
            (Some(a), Some(b)) if a.path == b.path && contents(old) == contents(new) => {
                return None;
            }
            (Some(_), Some(_)) => TouchKind::Changed,
        };
        let values = [old, new].map(|all| {
            let mut values = Vec::from_iter(all.iter().map(|it| &*it.shown.value));
            values.dedup();
            (self.only.is_some() && !all.is_empty()).then(|| values.join(", "))
        });
        let [before, after] = around_difference(&values, MAX_VALUE_CHARS);
        let KeyDefinition { name, profile, .. } = &new.last().or(old.last())?.shown;
        let mark = if profile.is_empty() { "" } else { "@" };
        Some(TouchedKey { key: format!("{}{mark}{profile}", excerpt(name)), change, before, after })
    }
}

/// The definitions of one key before and after a change.
type KeyPair<'a> = [Vec<&'a SelectedKey>; 2];

/// Pairs the definitions by their masked names, in any spelling, and by their profiles. With
/// `is_effective`, pairs only those that apply, across profiles.
fn pairs(sides: &[ComparedKeys; 2], is_effective: bool) -> Vec<(String, KeyPair<'_>)> {
    let selected = sides
        .each_ref()
        .map(|side| Vec::from_iter(side.keys.iter().filter(|it| it.applies || !is_effective)));
    let groups = group(selected, |it| {
        let profile = if is_effective && !it.is_opaque() { "" } else { &it.shown.profile };
        (DocumentFormat::Yaml.relaxed(&it.shown.name), profile)
    });
    let all = groups.into_iter().flat_map(|((name, _), pair)| {
        // Two spellings in one version are two keys.
        let is_split = pair
            .iter()
            .any(|all| all.windows(2).any(|it| matches!(it, [a, b] if a.path != b.path)));
        let pairs = group(pair, |it| is_split.then_some(&it.path));
        pairs.into_values().map(move |pair| (name.clone(), pair))
    });
    all.collect()
}

fn group<'a, K: Ord>(
    [before, after]: KeyPair<'a>,
    key: impl Fn(&'a SelectedKey) -> K,
) -> BTreeMap<K, KeyPair<'a>> {
    let mut groups = BTreeMap::<_, KeyPair<'_>>::new();
    before.into_iter().for_each(|it| groups.entry(key(it)).or_default()[0].push(it));
    after.into_iter().for_each(|it| groups.entry(key(it)).or_default()[1].push(it));
    groups
}
