//! Reduces a file to the digests that an apply record stores, and compares them with the server's
//! version. A file of `--base` takes the same path.
//!
//! **The digests are a stored format.** A change to them turns existing records into conflicts. Each
//! is an MD5 in lowercase hexadecimal digits:
//!
//! | Digest | Input |
//! |---|---|
//! | `content` | The content with LF line endings. For a policy that is valid JSON: its compact form with sorted keys, in which `freezes` has only those without `until`, sorted by their own compact form. |
//! | `metadata`, by the name in [`FileMetadata::fields`] | The value of each field that the file sets. An empty type counts as not set. |
//! | `metadata`, by [`FREEZE_FIELDS`] | The compact form of each of a policy's last eight freezes with `until`, starting with the last. |
//!
//! Dated freezes are separate because `namespace freeze` adds them, and drops the expired ones.

use std::collections::{BTreeMap, BTreeSet};

use quorate::api::native_types::applied::AppliedDigests;
use quorate::document::padding::is_padded;
use quorate::domain::policy::fields::parse_json;
use quorate_core::content::Md5;
use serde_json::Value;

use super::content::{has_expired, is_policy, stored_format};
use super::input::InputConfig;
use crate::client::config_metadata::FileMetadata;
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::ResourceName;
use crate::terminal::text_file;

/// A record has room for 16 fields, of which the metadata needs eight.
const FREEZE_FIELDS: [&str; 8] = [
    "freeze_a", "freeze_b", "freeze_c", "freeze_d", "freeze_e", "freeze_f", "freeze_g", "freeze_h",
];

/// Maximum number of redeliveries that are recognized. Each costs one digest of the content.
const MAX_REDELIVERIES: usize = 100;

/// A content without its incidental differences.
struct NormalizedContent {
    text: String,
    dated_freezes: Vec<Value>,
}

impl NormalizedContent {
    fn of(name: &ResourceName, content: &str) -> Self {
        let policy = is_policy(name).then(|| Self::of_policy(content)).flatten();
        policy.unwrap_or_else(|| Self {
            text: text_file::match_line_endings(content, None),
            dated_freezes: Vec::new(),
        })
    }

    fn of_policy(content: &str) -> Option<Self> {
        let mut policy = parse_json(content.as_bytes()).ok()?;
        policy.sort_all_objects();
        let fields = policy.as_object_mut()?;
        let freezes =
            fields.remove("freezes").map_or(Some(Vec::new()), |it| it.as_array().cloned())?;
        let (dated_freezes, mut others): (Vec<_>, Vec<_>) =
            freezes.into_iter().partition(|it| it.get("until").is_some());
        others.sort_by_cached_key(Value::to_string);
        fields.insert("freezes".to_owned(), others.into());
        policy.sort_all_objects();
        Some(Self { text: policy.to_string(), dated_freezes })
    }

    /// Returns the digests of the dated freezes that have not ended.
    fn open_freezes(&self) -> BTreeSet<String> {
        let open = self.dated_freezes.iter().filter(|it| !has_expired(it));
        open.map(|it| digest(&it.to_string())).collect()
    }
}

fn digest(text: &str) -> String {
    Md5::compute(text.as_bytes()).to_string()
}

/// Returns the digests of a file.
pub(super) fn digests_of(name: &ResourceName, file: &InputConfig) -> AppliedDigests {
    let content = NormalizedContent::of(name, &file.content);
    let mut set = file.metadata.clone();
    set.content_type.take_if(|it| it.is_empty());
    let mut metadata = BTreeMap::new();
    for (field, value) in set.fields() {
        metadata.extend(value.map(|value| (field.to_owned(), digest(value))));
    }
    for (field, freeze) in FREEZE_FIELDS.iter().zip(content.dated_freezes.iter().rev()) {
        metadata.insert((*field).to_owned(), digest(&freeze.to_string()));
    }
    AppliedDigests { content: digest(&content.text), metadata }
}

/// Compares the server's version of a configuration with the file that was last applied.
pub(super) struct DigestComparison<'a> {
    pub(super) name: &'a ResourceName,
    pub(super) applied: &'a AppliedDigests,
    pub(super) live: &'a CurrentConfig,
}

impl DigestComparison<'_> {
    /// Returns whether the server has the applied content, without further newlines.
    pub(super) fn has_content(&self) -> bool {
        let stored = self.live.content().map(|it| NormalizedContent::of(self.name, it));
        stored.is_some_and(|it| digest(&it.text) == self.applied.content)
    }

    /// Returns whether the server has the applied file, perhaps after redeliveries.
    pub(super) fn is_unchanged(&self) -> bool {
        let has_field = |(field, value): (&str, Option<&str>)| {
            let applied = self.applied.metadata.get(field);
            applied.is_none_or(|it| *it == digest(value.unwrap_or_default()))
        };
        (self.has_content() || self.has_padded_content())
            && self.live.metadata().fields().into_iter().all(has_field)
    }

    fn has_padded_content(&self) -> bool {
        let Some(format) = stored_format(self.name, self.live) else { return false };
        let stored = text_file::match_line_endings(self.live.content().unwrap_or_default(), None);
        let shortened = std::iter::successors(Some(stored.as_str()), |it| it.strip_suffix('\n'));
        shortened.skip(1).take(MAX_REDELIVERIES).any(|content| {
            digest(content) == self.applied.content && is_padded(format, content, &stored)
        })
    }

    /// Returns whether `new` replaces metadata that only the server has, because the applied file
    /// omits the field.
    pub(super) fn replaces_unknown_field(&self, new: &FileMetadata) -> bool {
        let mut stored = self.live.explicit_metadata(self.name);
        // A publish without a type stores one of these.
        stored.content_type.take_if(|it| matches!(it.as_str(), "text" | "unset"));
        new.fields().into_iter().zip(stored.fields()).any(|((field, new), (_, stored))| {
            !self.applied.metadata.contains_key(field)
                && new.zip(stored).is_some_and(|(new, stored)| new != stored)
        })
    }

    /// Returns whether publishing `content` would restore a dated freeze that was ended on the server,
    /// or end one that was added there.
    pub(super) fn undoes_freeze_change(&self, content: &str) -> bool {
        let Some(stored) = self.live.content().filter(|_| is_policy(self.name)) else {
            return false;
        };
        let [stored, new] =
            [stored, content].map(|it| NormalizedContent::of(self.name, it).open_freezes());
        let applied: BTreeSet<_> =
            FREEZE_FIELDS.iter().filter_map(|it| self.applied.metadata.get(*it)).collect();
        stored.symmetric_difference(&new).any(|it| applied.contains(it) != stored.contains(it))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn digests(group: &str, data_id: &str, content: &str, metadata: &str) -> Value {
        let metadata = toml::from_str(metadata).unwrap();
        let file = InputConfig { content: content.to_owned(), metadata, source: String::new() };
        json!(digests_of(&ResourceName::new("prod", group, data_id), &file))
    }

    /// The values are those of `md5sum`. Clusters store them, so they must never change.
    #[test]
    fn digests_keep_stored_format() {
        let metadata = "type = 'yaml'\ndescription = 'd'\ntags = ['a', 'b']\napp = ''\nuse = 'u'\n\
                        effect = 'e'\nschema = 's'\nencryptedDataKey = 'k'";
        assert_eq!(
            digests("G", "a.yaml", "a: 1\r\nb: 2\r", metadata),
            json!({"content": "3bcde6d55b49cfbe526f991dbc7d53d9", "metadata": {
                "type": "6eedc03a68a69933c763e674f2d7c42f",
                "desc": "8277e0910d750195b448797616e091ad",
                "configTags": "b345e1dc09f20fdefdea469f09167892",
                "appName": "d41d8cd98f00b204e9800998ecf8427e",
                "use": "7b774effe4a349c6dd82ad4f4f21d34c",
                "effect": "e1671797c52e15f763380b45e841ec32",
                "schema": "03c7c0ace395d80182db07ae2c30f034",
                "encryptedDataKey": "8ce4b16b22b58894aa86c421e8759df3",
            }})
        );
        assert_eq!(
            digests("G", "policy.json", "{ }", "type = ''"),
            json!({"content": "67c1890df55a3fda9bfa59ed880bdd0c"})
        );
        let policy = r#"{"rules": [{"group": "A", "approvals": 1}], "freezes": [
            {"until": "1", "reason": "x"}, {"weekly": "b"}, {"until": "2"}, {"weekly": "a"}]}"#;
        assert_eq!(
            digests("QUORATE", "policy.json", policy, ""),
            json!({"content": "3510632bb24111239cc34fa60a1d27f5", "metadata": {
                "freeze_a": "45b4f005e4626cefb2e45af96781b746",
                "freeze_b": "ea70db2a44689cb0d2e121216bdd4f35",
            }})
        );
    }
}
