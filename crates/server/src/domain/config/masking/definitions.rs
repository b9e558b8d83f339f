//! The keys that a config defines, with their names and values as its view shows them.

use std::collections::BTreeMap;

use quorate_core::content::Md5;

use super::view::{HiddenReason, MaskedView, PLACEHOLDER};
use super::{ConfigMasking, ContentVersion};
use crate::document::error::UnreadableContent;
use crate::document::flat::FlatContent;
use crate::document::format::DocumentFormat;
use crate::document::keys::{KeyedText, KeyedValue, ValuePart};
use crate::document::profiles::{ProfileKey, is_activation};
use crate::document::readers;

/// The definition of one leaf key. A list is one value.
#[derive(Clone)]
pub(crate) struct KeyDefinition {
    /// The name in a form that is equal for all spellings and formats. It is not masked, so use it
    /// only to compare, and only for a caller with read permission. The same goes for `digest`.
    pub(crate) id: String,
    /// A hash of the value and the profile.
    pub(crate) digest: Md5,
    pub(crate) name: String,
    /// Whether masking has hidden a part of `name`.
    pub(crate) is_name_masked: bool,
    /// The condition that activates the key's document, or "".
    pub(crate) profile: String,
    pub(crate) value: String,
    /// Whether masking has hidden a part of the name, the profile or the value.
    pub(crate) is_secret: bool,
    /// Whether `value` shows the items of a list.
    pub(crate) is_list: bool,
}

/// Returns a name in the form of [`KeyDefinition::id`]. Spring also flattens JSON into properties.
pub(crate) fn key_id(name: &str) -> String {
    DocumentFormat::Yaml.bound_name(name)
}

/// Returns the definitions in the order of the text, without the conditions of documents, or `None`
/// for content that is not a mapping of keys. Runs the parser on the calling thread.
///
/// # Errors
/// The reason that no key can be shown.
pub(crate) fn definitions(
    data_id: &str,
    version: &ContentVersion,
    masking: Option<&ConfigMasking>,
) -> Result<Option<Vec<KeyDefinition>>, HiddenReason> {
    let keys = VisibleKeys::read(data_id, version, masking)?.filter(|it| !it.keyed.is_list());
    Ok(keys.map(|keys| {
        let all = keys.keyed.in_order().into_iter().filter(|(key, _)| !key.is_activation());
        all.filter_map(|(key, value)| keys.describe(key, value)).collect()
    }))
}

/// A parsed version, and what its view shows.
pub(crate) struct VisibleKeys {
    /// Not masked.
    pub(crate) keyed: KeyedText,
    view: Option<MaskedView>,
    /// The source of each scalar, if there is no view.
    written: Vec<String>,
    has_secret_profile: bool,
}

impl VisibleKeys {
    /// Returns `None` for a format without keys. Runs the parser on the calling thread.
    ///
    /// # Errors
    /// The reason that no key can be shown.
    pub(crate) fn read(
        data_id: &str,
        version: &ContentVersion,
        masking: Option<&ConfigMasking>,
    ) -> Result<Option<Self>, HiddenReason> {
        let format = DocumentFormat::of(data_id, version.content_type);
        if !format.is_some_and(DocumentFormat::has_keys) {
            return Ok(None);
        }
        let view = masking.map(|it| it.view(data_id, version));
        if let Some(reason) = view.as_ref().and_then(MaskedView::hidden) {
            return Err(reason);
        }
        let keys = readers::tree(format, &version.content).and_then(|tree| {
            let flat = FlatContent::new(&tree)?;
            let unmasked = flat.values.iter().filter(|_| view.is_none());
            Ok(Some(Self {
                keyed: KeyedText::with_list(&flat, &version.text())?,
                written: unmasked.map(|it| it.scalar.written.to_string()).collect(),
                has_secret_profile: view.as_ref().is_some_and(|it| has_secret_profile(&flat, it)),
                view,
            }))
        });
        keys.map_err(|error| match error {
            UnreadableContent::Malformed => HiddenReason::Unparsable,
            UnreadableContent::TooLarge => HiddenReason::TooLarge,
        })
    }

    pub(crate) fn describe(&self, key: &ProfileKey, value: &KeyedValue) -> Option<KeyDefinition> {
        self.describe_parts(key, &value.parts, value.parts.first()?.key_bytes)
    }

    /// Describes one scalar in a list as if it were a key.
    pub(crate) fn describe_item(
        &self,
        key: &ProfileKey,
        part: &ValuePart,
    ) -> Option<KeyDefinition> {
        self.describe_parts(key, std::slice::from_ref(part), part.path.len())
    }

    fn describe_parts(
        &self,
        ProfileKey { profile, .. }: &ProfileKey,
        parts: &[ValuePart],
        key_bytes: usize,
    ) -> Option<KeyDefinition> {
        let view = self.view.as_ref();
        let key = parts.first()?.path.get(..key_bytes)?;
        let mut name = key;
        let mut items = Vec::new();
        let mut is_list = false;
        for part in parts {
            let (path, shown) = match view {
                Some(view) => view.line(part.index).map(|line| (line.path, line.shown))?,
                None => (&*part.path, &**self.written.get(part.index)?),
            };
            let position = path.strip_prefix(key).unwrap_or_else(|| {
                name = path;
                ""
            });
            is_list |= !position.is_empty();
            items.push(if position.is_empty() {
                shown.to_owned()
            } else {
                format!("{position} = {shown}")
            });
        }
        // A secret collection is shown once.
        items.dedup();
        let scalars: BTreeMap<_, _> = parts.iter().map(|it| (it.item(), &it.text)).collect();
        let hides_profile = self.has_secret_profile && !profile.is_empty();
        let mut lines = parts.iter().filter_map(|it| view?.line(it.index));
        Some(KeyDefinition {
            id: key_id(key),
            digest: Md5::compute(format!("{:?}", (profile, scalars)).as_bytes()),
            name: name.to_owned(),
            is_name_masked: name != key,
            profile: if hides_profile { PLACEHOLDER } else { profile }.to_owned(),
            value: items.join(", "),
            is_secret: hides_profile || lines.any(|it| it.is_secret),
            is_list,
        })
    }
}

/// Returns whether the view masks a profile, which is a value too.
pub(crate) fn has_secret_profile(flat: &FlatContent<'_>, view: &MaskedView) -> bool {
    let mut profiles = flat.values.iter().enumerate().filter(|(_, it)| is_activation(&it.path));
    profiles.any(|(index, _)| view.line(index).is_none_or(|it| it.is_secret))
}

#[cfg(test)]
mod tests {
    use quorate_core::content::ContentType;

    use super::*;

    fn parse(data_id: &str, text: &str, masking: Option<&ConfigMasking>) -> Vec<KeyDefinition> {
        let content = text.to_owned().into();
        let version = ContentVersion { content, content_type: ContentType::Text };
        definitions(data_id, &version, masking).unwrap().unwrap()
    }

    #[test]
    fn key_has_one_id_in_every_spelling_and_format() {
        for (data_id, text) in [
            ("a.yaml", "\u{feff}db:\r\n    pool:\r\n        max-size: 5\r\n"),
            ("a.yml", "db.pool: {maxSize: [5, 6]}"),
            ("a.properties", "db.pool.max_size[0]=5\ndb.pool.max_size[1]=6"),
            ("a.json", r#"{"db.pool": {"MaxSize": 5}}"#),
            ("a.toml", "[db.pool]\nmax-size = 5"),
        ] {
            let ids: Vec<_> = parse(data_id, text, None).into_iter().map(|it| it.id).collect();
            assert_eq!(ids, ["db.pool.maxsize"], "{data_id}");
        }
    }

    #[test]
    fn masked_definitions_show_only_what_the_view_shows() {
        let text = "password: {Zq7: 1, b: Zq7}\nusers: [{name: a, token: Zq7}]\nurl: mysql://u:Zq7@h\n\
                    ---\nspring.config.activate.on-profile: prod\nport: 1\n";
        let all = parse("a.yaml", text, Some(&ConfigMasking::built_in()));
        let lines = all.iter().map(|it| format!("{}@{}: {}", it.name, it.profile, it.value));
        assert_eq!(
            lines.map(|it| it.replace(PLACEHOLDER, "*")).collect::<Vec<_>>(),
            [
                "password@: *",
                "password@: *",
                "users@: [0].name = a, [0].token = *",
                "url@: mysql://*@h",
                "port@prod: 1"
            ]
        );
    }
}
