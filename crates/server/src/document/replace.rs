//! Finds a value in a text, and replaces it in place.

use std::collections::{BTreeMap, BTreeSet};

use super::error::UnreadableContent;
use super::flat::FlatContent;
use super::format::{DocumentFormat, quote};
use super::keys::document_profiles;
use super::lookup::{LookupError, literal};
use super::profiles::ProfileKey;
use super::readers::{self, MAX_TREE_CONTENT_BYTES};
use super::text::{BOM, slice};

/// A scalar that contains the searched text.
pub(crate) struct ValueOccurrence {
    /// The index in [`FlatContent::values`].
    pub(crate) index: usize,
    pub(crate) key: ProfileKey,
    pub(crate) is_whole: bool,
}

/// Returns the scalars that contain `value`, including those that a later definition overrides.
pub(crate) fn find(
    flat: &FlatContent<'_>,
    value: &str,
) -> Result<Vec<ValueOccurrence>, UnreadableContent> {
    let scalars =
        flat.values.iter().enumerate().filter(|(_, it)| flat.tree.scalar(it.node).is_some());
    let mut found = scalars.filter(|(_, it)| it.scalar.value.contains(value)).peekable();
    let profiles = if found.peek().is_some() { document_profiles(flat)? } else { Vec::new() };
    let all = found.map(|(index, it)| ValueOccurrence {
        index,
        key: ProfileKey {
            profile: profiles.get(it.document).cloned().unwrap_or_default(),
            path: it.path.clone(),
        },
        is_whole: it.scalar.value == value,
    });
    Ok(all.collect())
}

/// Returns the `text` of `flat` with a new value for the scalars at these indexes.
///
/// # Errors
/// The result would be too large, or would not have exactly these changes.
pub(crate) fn replace(
    flat: &FlatContent<'_>,
    text: &str,
    indexes: &BTreeSet<usize>,
    value: &str,
) -> Result<String, LookupError> {
    let format = flat.tree.format;
    // An alias has the node of its anchor, which is edited once.
    let nodes = indexes.iter().filter_map(|it| flat.tree.nodes.get(flat.values.get(*it)?.node));
    let spans: BTreeMap<_, _> = nodes.map(|(_, it)| (it.span.start, it.span.end)).collect();
    if spans.len().saturating_mul(value.len()) > MAX_TREE_CONTENT_BYTES {
        return Err(UnreadableContent::TooLarge.into());
    }
    let body = text.trim_start_matches(BOM);
    let splice = |write: &dyn Fn(&str) -> String| {
        let mut result = slice(text, ..text.len() - body.len()).to_owned();
        let mut at = 0;
        for (&start, &end) in &spans {
            result.extend([slice(body, at..start), &write(slice(body, start..end))]);
            at = end;
        }
        result += slice(body, at..);
        verify(flat, &result, indexes, value).map(|()| result)
    };
    // Between brackets, more values need quotes.
    splice(&|old| literal(format, value, old)).or_else(|_| splice(&|_| quote(value)))
}

fn verify(
    old: &FlatContent<'_>,
    text: &str,
    indexes: &BTreeSet<usize>,
    value: &str,
) -> Result<(), LookupError> {
    let tree = readers::tree(Some(old.tree.format), text.as_bytes())?;
    let new = FlatContent::new(&tree)?;
    let expected = old.values.iter().enumerate().map(|(index, it)| {
        (it.document, &it.path, if indexes.contains(&index) { value } else { &*it.scalar.value })
    });
    let actual = new.values.iter().map(|it| (it.document, &it.path, &*it.scalar.value));
    actual.eq(expected).then_some(()).ok_or(LookupError::Unwritable)
}

/// Replaces every whole occurrence, for the fuzz target and the tests.
pub(super) fn replace_all(
    format: DocumentFormat,
    text: &str,
    old: &str,
    new: &str,
) -> Result<String, LookupError> {
    let tree = readers::tree(Some(format), text.as_bytes())?;
    let flat = FlatContent::new(&tree)?;
    let whole = find(&flat, old)?.into_iter().filter(|it| it.is_whole);
    replace(&flat, text, &whole.map(|it| it.index).collect(), new)
}

#[cfg(test)]
mod tests {
    use super::DocumentFormat::{Json, Properties, Toml, Yaml};
    use super::*;
    use crate::document::lookup;

    #[test]
    fn only_whole_values_change() {
        for (format, template) in [
            (
                Yaml,
                "\u{feff}# old\r\nold:\r\n    a:   @@  # é\r\n    b: ['@@', \"@@\", older]\r\n    c: @@",
            ),
            (Yaml, "a: &x @@\nb: *x\nc: !!str @@\nd: |-\n  @@\n---\na: ${A:old}\nb: @@\n"),
            (Properties, "\u{feff}a = @@\r\n#a=old\r\na:@@\r\nb[0] @@\r\nc=old \r\nd=Old"),
            (Json, "[\n\t{\"old\" : \"@@\"}, // old\n\t\"@@\"]"),
            (Toml, "[a.b]\nx = '@@'\n[c]\nx = [\"@@\"] # old\n[a]\ny = {z = \"@@\"}\n"),
        ] {
            let result = replace_all(format, &template.replace("@@", "old"), "old", "new");
            assert_eq!(result.unwrap(), template.replace("@@", "new"));
        }
    }

    #[test]
    fn special_characters_survive_two_replacements() {
        for (format, text) in [
            (Yaml, "a: old\nb: [old]\n"),
            (Properties, "a=old\nb[0]=ol\\\n  d\n"),
            (Json, r#"{"a": "old", "b": ["\u006fld"]}"#),
            (Toml, "a = '''old'''\nb = ['old']\n"),
        ] {
            for value in ["x,y]", "it's \"#\" \\", " a: b ", "0123", "*密码", "a\nb", "no"] {
                let first = replace_all(format, text, "old", value).unwrap();
                let second = replace_all(format, &first, value, "new").unwrap();
                for key in ["a", "b[0]"] {
                    assert_eq!(lookup::get(format, &first, key).unwrap(), value);
                    assert_eq!(lookup::get(format, &second, key).unwrap(), "new");
                }
            }
        }
    }
}
