//! Decides which occurrences of the old text in one config are replaced, and edits the config.

use std::collections::BTreeSet;

use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;

use super::plan::{ReplacedConfig, ReplacedKey};
use super::{ReplacementPage, ValueReplacement};
use crate::codec::shell;
use crate::document::error::UnreadableContent;
use crate::document::flat::FlatContent;
use crate::document::format::DocumentFormat;
use crate::document::key_name::{KeyMatcher, KeyName, MatchMode};
use crate::document::key_path::without_indexes;
use crate::document::keys::exact_path;
use crate::document::lookup::LookupError;
use crate::document::profiles::ProfileKey;
use crate::document::readers;
use crate::document::replace::{self, OccurrenceForm, ValueOccurrence};
use crate::document::text::slice;
use crate::domain::config::masking::definitions::has_secret_profile;
use crate::domain::config::masking::detection::is_distinctive;
use crate::domain::config::masking::view::PLACEHOLDER;
use crate::domain::config::masking::{ContentVersion, NamespaceSecrets};

/// The keys of a request, as they match in one config.
struct SelectedKeys {
    whole: Option<KeyMatcher>,
    inside: Vec<KeyMatcher>,
}

/// The meaning of the old text in a place that stays unchanged.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum KeptText {
    OldValue,
    /// It is a part of a longer word or number, or the request's key excludes it.
    Unrelated,
}

impl KeptText {
    fn of(value: &str, text: &str, form: OccurrenceForm) -> Self {
        let is_joined = |left: &str, right: &str| {
            left.ends_with(|it: char| it.is_ascii_alphanumeric())
                && right.starts_with(|it: char| it.is_ascii_alphanumeric())
        };
        let stands_alone = |(at, _): (usize, &str)| {
            // A password can follow an option directly, as in `mysql -pPASSWORD`.
            (is_distinctive(text) || !is_joined(slice(value, ..at), text))
                && !is_joined(text, slice(value, at + text.len()..))
        };
        if form == OccurrenceForm::Encoded || value.match_indices(text).any(stands_alone) {
            Self::OldValue
        } else {
            Self::Unrelated
        }
    }
}

impl ValueReplacement {
    fn selected_keys(&self, flat: &FlatContent<'_>) -> SelectedKeys {
        let mode = MatchMode::Exact(flat.tree.format);
        let matcher = |name: &KeyName| name.matcher(mode, flat.values.iter().map(|it| &*it.path));
        SelectedKeys {
            whole: self.key.as_ref().map(matcher),
            inside: self.inside.iter().map(matcher).collect(),
        }
    }

    fn classify(
        &self,
        keys: &SelectedKeys,
        flat: &FlatContent<'_>,
        occurrence: &ValueOccurrence,
    ) -> KeptText {
        let covers = |it: &KeyMatcher| it.covers(&occurrence.key);
        let is_selected = keys.whole.as_ref().is_none_or(covers) || keys.inside.iter().any(covers);
        match flat.values.get(occurrence.index).filter(|_| is_selected) {
            Some(value) => KeptText::of(&value.scalar.value, &self.old, occurrence.form),
            None => KeptText::Unrelated,
        }
    }

    /// Returns the words for the old text if a value of the content has it. Content without keys is
    /// one value.
    pub(super) fn describe_text_in(
        &self,
        key: &GroupKey,
        version: &ContentVersion,
    ) -> Option<(&'static str, KeptText)> {
        let format = DocumentFormat::of(key.data_id(), version.content_type);
        let found = readers::tree(format, &version.content).and_then(|tree| {
            let flat = FlatContent::new(&tree)?;
            let found = replace::find(&flat, &self.old)?;
            if found.is_empty() {
                return Ok(Vec::new());
            }
            let keys = self.selected_keys(&flat);
            Ok(found.iter().map(|it| (it.form, self.classify(&keys, &flat, it))).collect())
        });
        let places: Vec<(OccurrenceForm, KeptText)> = if let Ok(found) = found {
            found
        } else {
            let text = String::from_utf8_lossy(&version.content);
            let form = OccurrenceForm::find(&text, &self.old)?;
            // A file that cannot be parsed may have the requested key.
            let is_selected = self.key.is_none() || format.is_some_and(DocumentFormat::has_keys);
            let kept = if is_selected {
                KeptText::of(&text, &self.old, form)
            } else {
                KeptText::Unrelated
            };
            vec![(form, kept)]
        };
        let has_old_value = places.iter().any(|(_, kept)| *kept == KeptText::OldValue);
        let kept = if has_old_value { KeptText::OldValue } else { KeptText::Unrelated };
        if places.iter().any(|(form, _)| *form == OccurrenceForm::Encoded) {
            return Some(("the old text in an encoded form", kept));
        }
        (!places.is_empty()).then_some(("the old text", kept))
    }

    /// Returns why an occurrence is not replaced, or `None` if it is. `name` is its key as shown.
    fn reason_to_keep(
        &self,
        keys: &SelectedKeys,
        occurrence: &ValueOccurrence,
        name: &str,
    ) -> Option<String> {
        const PART: &str = "has the text as only a part of its value";
        let covers = |it: &KeyMatcher| it.covers(&occurrence.key);
        Some(match occurrence.form {
            OccurrenceForm::Whole if keys.whole.as_ref().is_none_or(covers) => return None,
            OccurrenceForm::Whole => "has the value, but is outside the selected key".to_owned(),
            OccurrenceForm::Encoded => "has the text in an encoded form".to_owned(),
            OccurrenceForm::Repeated => format!("{PART}, more than once"),
            OccurrenceForm::InWord => format!("{PART}, next to a character in A-Za-z0-9._-"),
            OccurrenceForm::Delimited if !self.is_embeddable() => {
                format!("{PART}; --inside needs a new value with only A-Za-z0-9._-")
            }
            OccurrenceForm::Delimited if keys.inside.iter().any(covers) => return None,
            OccurrenceForm::Delimited if name.contains(PLACEHOLDER) => {
                format!("{PART}; to see the key for --inside, add --reveal")
            }
            OccurrenceForm::Delimited if name.contains(char::is_control) => PART.to_owned(),
            // The flag repeats only the shown name, so it reveals nothing that masking hides.
            OccurrenceForm::Delimited => {
                format!("{PART}; to replace it, add {}", shell::option("--inside", name))
            }
        })
    }
}

impl ReplacementPage<'_> {
    pub(super) fn edit(
        &mut self,
        key: &GroupKey,
        entry: &ConfigEntry,
        format: Option<DocumentFormat>,
        version: &ContentVersion,
    ) -> Result<(), UnreadableContent> {
        let ValueReplacement { old, new, .. } = self.request;
        let tree = readers::tree(format, &version.content)?;
        let flat = FlatContent::new(&tree)?;
        let found = replace::find(&flat, old)?;
        if found.is_empty() {
            return Ok(());
        }
        self.auditor.record(self.state, key);
        let selected = self.request.selected_keys(&flat);
        let mut keys = Vec::new();
        let mut indexes = BTreeSet::new();
        for (it, name) in found.iter().zip(self.names(key, version, &flat, &found)) {
            if let Some(reason) = self.request.reason_to_keep(&selected, it, &name) {
                let kept = self.request.classify(&selected, &flat, it);
                self.add_unchanged(key, &format!("{name} {reason}"), kept);
                continue;
            }
            let is_inside = it.form != OccurrenceForm::Whole;
            let used = selected
                .inside
                .iter()
                .enumerate()
                .filter(|(_, name)| is_inside && name.covers(&it.key));
            self.plan.used_inside.extend(used.map(|(index, _)| index));
            self.bytes += name.len() + it.key.path.len();
            indexes.insert(it.index);
            keys.push(ReplacedKey { key: name, id: without_indexes(&it.key.path), is_inside });
        }
        if !keys.is_empty() {
            let text = String::from_utf8_lossy(&version.content);
            match replace::replace(&flat, &text, &indexes, old, new) {
                Ok(content) => self.add_config(key, entry, content, keys),
                Err(error) => self.add_obstacle(key, &error),
            }
        }
        Ok(())
    }

    fn add_config(
        &mut self,
        key: &GroupKey,
        entry: &ConfigEntry,
        content: String,
        keys: Vec<ReplacedKey>,
    ) {
        self.bytes += content.len();
        self.plan.configs.push(ReplacedConfig {
            group: key.group().to_owned(),
            data_id: key.data_id().to_owned(),
            md5: entry.md5().to_string(),
            revision: entry.modify_revision().0,
            content,
            keys,
        });
    }

    fn add_obstacle(&mut self, key: &GroupKey, error: &LookupError) {
        let reason = if matches!(error, LookupError::Unreadable(UnreadableContent::TooLarge)) {
            "the result would be too large to check"
        } else {
            "the value cannot be replaced in place, for example because a YAML anchor shares it with \
             a key that is not selected"
        };
        self.plan.obstacles.push(format!("{}: {reason}", key.parts().join("/")));
    }

    /// Returns the name of each occurrence, as the config's view shows it.
    fn names(
        &self,
        key: &GroupKey,
        version: &ContentVersion,
        flat: &FlatContent<'_>,
        found: &[ValueOccurrence],
    ) -> Vec<String> {
        let masking =
            NamespaceSecrets::load(self.state, key.namespace()).masking(key.group(), key.data_id());
        let Some(masking) = masking.filter(|_| !self.request.is_revealed) else {
            return found.iter().map(|it| it.key.to_string()).collect();
        };
        let view = masking.view(key.data_id(), version);
        let hides_profile = has_secret_profile(flat, &view);
        let name = |it: &ValueOccurrence| {
            let line = view.line(it.index).filter(|_| view.hidden().is_none())?;
            let is_hidden = hides_profile && !it.key.profile.is_empty();
            let profile = if is_hidden { PLACEHOLDER } else { &it.key.profile };
            let value = flat.values.get(it.index)?;
            let path = if value.path.starts_with(line.path) {
                exact_path(flat, value, line.path.len())
            } else {
                line.path.to_owned()
            };
            Some(ProfileKey { profile: profile.to_owned(), path }.to_string())
        };
        found.iter().map(|it| name(it).unwrap_or_else(|| PLACEHOLDER.to_owned())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_after_an_option_is_the_old_value_but_a_longer_word_is_not() {
        let is_old =
            |value, text| KeptText::of(value, text, OccurrenceForm::InWord) == KeptText::OldValue;
        assert!(is_old("mysql -pHunter2! shop", "Hunter2!"));
        assert!(!is_old("15s", "5s"));
        assert!(!is_old("orders-v10", "orders-v1"));
    }
}
