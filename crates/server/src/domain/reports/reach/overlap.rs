//! Finds the other definitions of the changed keys among the configs that one process holds.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use quorate_core::key::GroupKey;
use quorate_core::store::State;

use super::notes::OtherDefinition;
use super::subject::{ChangeSummary, MAX_DEFINITION_BYTES, definition_bytes};
use crate::domain::clients::model::survey::HoldingGap;
use crate::domain::config::masking::definitions::KeyDefinition;
use crate::domain::operation::page_timer::PageTimer;
use crate::domain::reports::held_version;
use crate::domain::reports::holdings::{HolderGroup, HoldingMode, VersionId};

/// Parses each held version once, however many applications hold it.
pub(super) struct KeyOverlaps<'a> {
    state: &'a State,
    change: &'a ChangeSummary,
    changed_ids: HashSet<&'a str>,
    /// Each version's definitions of the keys in `changed_ids`.
    parsed: HashMap<(&'a GroupKey, VersionId), Result<Vec<KeyDefinition>, HoldingGap>>,
    bytes: usize,
    timer: &'a PageTimer<'a>,
}

impl<'a> KeyOverlaps<'a> {
    pub(super) fn new(
        state: &'a State,
        change: &'a ChangeSummary,
        timer: &'a PageTimer<'a>,
    ) -> Self {
        let ids = change.configs.values().flat_map(|it| it.keys.keys());
        let changed_ids = ids.map(String::as_str).collect();
        Self { state, change, changed_ids, parsed: HashMap::new(), bytes: 0, timer }
    }

    /// Returns the notes for one application, sorted by key. Blocking.
    pub(super) fn find(
        &mut self,
        groups: &'a [HolderGroup],
        gaps: &mut BTreeSet<HoldingGap>,
    ) -> Vec<OtherDefinition> {
        let change = self.change;
        let mut found = BTreeMap::new();
        for group in groups {
            let mut changed = HashMap::<_, Vec<_>>::new();
            for own in group.configs.keys().filter_map(|it| change.configs.get(it)) {
                for (id, definition) in &own.keys {
                    changed.entry(id).or_default().push(definition);
                }
            }
            for (config, holding) in group.configs.iter().filter(|_| !changed.is_empty()) {
                let edited = change.configs.get(config);
                // A definition is another one if the change keeps it, or if it is in another config
                // to which the change does not give the same value.
                let mut add = |other: &KeyDefinition, is_kept: bool| {
                    let mut sources = changed.get(&other.id).into_iter().flatten();
                    let new = edited.and_then(|it| it.keys.get(&other.id));
                    let differs =
                        |own: &KeyDefinition| new.is_none_or(|it| it.digest != own.digest);
                    if let Some(own) = sources.find(|own| is_kept || differs(own)) {
                        let note = note(config, own, other);
                        found.insert((note.key.clone(), config, note.profile.clone()), note);
                    }
                };
                match edited.filter(|_| holding.mode == HoldingMode::Listens) {
                    Some(own) => own.after.iter().for_each(|(it, is_kept)| add(it, *is_kept)),
                    None => match self.parse(config, holding.version) {
                        Ok(all) => all.iter().for_each(|it| add(it, false)),
                        Err(gap) => gaps.extend([*gap]),
                    },
                }
            }
        }
        found.into_values().collect()
    }

    /// Returns the configs so far whose keys are unknown.
    pub(super) fn uncompared(&self) -> BTreeSet<&GroupKey> {
        let changed = self.change.configs.iter().filter(|(_, it)| it.has_unknown_keys);
        let held = self.parsed.iter().filter(|(_, it)| matches!(it, Err(HoldingGap::UnknownKeys)));
        changed.map(|(key, _)| key).chain(held.map(|((key, _), _)| *key)).collect()
    }

    fn parse(
        &mut self,
        key: &'a GroupKey,
        version: VersionId,
    ) -> &Result<Vec<KeyDefinition>, HoldingGap> {
        self.parsed.entry((key, version)).or_insert_with(|| {
            if version == VersionId::ABSENT {
                return Ok(Vec::new());
            }
            if self.bytes > MAX_DEFINITION_BYTES || self.timer.is_over() {
                return Err(HoldingGap::Limit);
            }
            let held = held_version::find(self.state, key, version);
            let all = held.and_then(|it| self.change.definitions(self.state, key, &it.content));
            let mut all = all.ok_or(HoldingGap::UnknownKeys)?;
            all.retain(|it| self.changed_ids.contains(&*it.id));
            all.shrink_to_fit();
            self.bytes += all.iter().map(definition_bytes).sum::<usize>();
            Ok(all)
        })
    }
}

/// Describes a definition. A name that one config masks is not shown from the other.
fn note(config: &GroupKey, changed: &KeyDefinition, other: &KeyDefinition) -> OtherDefinition {
    let masked = [other, changed].into_iter().find(|it| it.is_name_masked);
    OtherDefinition {
        config: config.into(),
        key: masked.unwrap_or(changed).name.clone(),
        name: masked.unwrap_or(other).name.clone(),
        profile: other.profile.clone(),
    }
}
