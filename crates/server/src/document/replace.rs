//! Finds a value in a text, and replaces it in place.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::error::UnreadableContent;
use super::flat::FlatContent;
use super::format::{DocumentFormat, quote};
use super::keys::document_profiles;
use super::lookup::{LookupError, literal};
use super::profiles::ProfileKey;
use super::readers::{self, MAX_TREE_CONTENT_BYTES};
use super::text::{BOM, blank, line_end, slice};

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
    let code = blank(body, flat.tree.comments.iter().cloned());
    let splice = |is_quoted: bool| {
        let mut result = slice(text, ..text.len() - body.len()).to_owned();
        let mut at = 0;
        for (&start, &end) in &spans {
            let new = if is_quoted {
                quote(value)
            } else {
                literal(format, value, slice(body, start..end))
            };
            let header = block_header(slice(&code, ..start))
                .filter(|_| format == DocumentFormat::Yaml && new != value);
            // A block scalar would keep the quotes, so the value takes the place of its header.
            let comment =
                header.as_ref().map_or("", |it| slice(body, it.end..line_end(body, it.end)));
            result.extend([slice(body, at..header.map_or(start, |it| it.start)), &new, comment]);
            at = end;
        }
        result += slice(body, at..);
        verify(flat, &result, indexes, value).map(|()| result)
    };
    // Between brackets, more values need quotes.
    splice(false).or_else(|_| splice(true))
}

/// Returns the header of a YAML block scalar, such as `|-`, if the code ends with one.
fn block_header(code: &str) -> Option<Range<usize>> {
    let code = code.trim_end();
    let indicator = code.trim_end_matches(|it| matches!(it, '+' | '-' | '1'..='9'));
    Some(indicator.strip_suffix(['|', '>'])?.len()..code.len())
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
            (Yaml, "a: |- # note\r\n  old\r\nb:\r\n- >-\r\n  old\r\n"),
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
