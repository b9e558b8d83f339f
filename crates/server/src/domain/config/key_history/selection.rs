//! Selects the definitions of one version that the history compares. Only what the view shows
//! decides, so that no result confirms a guess of a hidden name or profile.

use std::collections::HashMap;

use crate::document::key_name::{KeyName, KeyRelation, MatchMode};
use crate::document::keys::KeyedValue;
use crate::document::profiles::ProfileKey;
use crate::domain::config::masking::definitions::{KeyDefinition, VisibleKeys, key_id};
use crate::domain::config::masking::view::PLACEHOLDER;

pub(super) struct SelectedKey {
    pub(super) shown: KeyDefinition,
    /// The name with the quotes that tell `"a.b"` from `b` inside `a` in JSON and TOML.
    pub(super) path: String,
    /// Whether `get --key` may read this definition with the requested name.
    pub(super) applies: bool,
    /// Whether the requested name is only the end of the path.
    pub(super) is_ending: bool,
}

#[derive(Default)]
pub(super) struct ComparedKeys {
    pub(super) keys: Vec<SelectedKey>,
    /// Whether the requested name has a profile.
    pub(super) has_profile: bool,
}

impl SelectedKey {
    fn new(shown: KeyDefinition, path: String) -> Self {
        let path = if shown.is_secret { shown.name.clone() } else { path };
        Self { shown, path, applies: false, is_ending: false }
    }

    /// Returns whether the view hides what this definition overrides.
    pub(super) fn is_opaque(&self) -> bool {
        self.shown.value == PLACEHOLDER || self.shown.profile == PLACEHOLDER
    }
}

fn whole(keys: &VisibleKeys, key: &ProfileKey, value: &KeyedValue) -> Option<SelectedKey> {
    Some(SelectedKey::new(keys.describe(key, value)?, key.path.clone()))
}

fn items(keys: &VisibleKeys, key: &ProfileKey, value: &KeyedValue) -> Vec<SelectedKey> {
    let all = value.parts.iter().filter_map(|part| {
        Some(SelectedKey::new(keys.describe_item(key, part)?, [&key.path, part.item()].concat()))
    });
    all.collect()
}

/// Returns all keys. A list is one value, unless it is the whole content.
pub(super) fn all(keys: &VisibleKeys) -> ComparedKeys {
    let values = keys.keyed.in_order().into_iter().filter(|(key, _)| !key.is_activation());
    let all = values.flat_map(|(key, value)| {
        if key.path.is_empty() {
            items(keys, key, value)
        } else {
            Vec::from_iter(whole(keys, key, value))
        }
    });
    ComparedKeys { keys: all.collect(), has_profile: false }
}

/// Returns the keys, and the items of lists, that a name matches in any profile.
pub(super) fn named(keys: &VisibleKeys, name: &KeyName) -> ComparedKeys {
    let values = keys.keyed.in_order().into_iter();
    let values = values.filter_map(|(key, value)| Some((key, value, whole(keys, key, value)?)));
    let values = Vec::from_iter(values);
    // A value that is not a secret has its own path in the view.
    let paths = values.iter().flat_map(|(_, value, it)| {
        let parts = value.parts.iter().filter(|_| !it.shown.is_secret);
        parts.map(|part| &*part.path).chain([&*it.shown.name])
    });
    let matcher = name.matcher(MatchMode::Loose, paths);
    let active = keys.keyed.active_documents(&matcher.key.profile);
    let is_active = |value: &KeyedValue, it: &SelectedKey| {
        it.shown.profile == PLACEHOLDER || active.contains(&value.document)
    };
    // As in `get --key`, the last active document that has a key wins.
    let overriding = values.iter().filter(|(_, value, it)| is_active(value, it) && !it.is_opaque());
    let id = |it: &SelectedKey| key_id(&it.shown.name);
    let last: HashMap<_, _> = overriding.map(|(_, value, it)| (id(it), value.document)).collect();
    let relation = |it: &SelectedKey| {
        let relation = matcher.relation(it.shown.name.trim_end_matches(PLACEHOLDER))?;
        // The view does not show whether a secret is a collection.
        let may_have_parts = it.shown.value == PLACEHOLDER;
        (relation != KeyRelation::Child || may_have_parts).then_some(relation)
    };
    let mut selected = Vec::new();
    for (key, value, whole) in values {
        let applies = is_active(value, &whole)
            && (whole.is_opaque() || last.get(&id(&whole)) == Some(&value.document));
        let is_split = whole.shown.is_list && relation(&whole).is_none();
        let candidates = if is_split { items(keys, key, value) } else { vec![whole] };
        selected.extend(candidates.into_iter().filter_map(|it| {
            let is_ending = relation(&it)? == KeyRelation::Ending;
            Some(SelectedKey { applies, is_ending, ..it })
        }));
    }
    ComparedKeys { keys: selected, has_profile: !matcher.key.profile.is_empty() }
}
