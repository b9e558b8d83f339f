//! Finds a value in a text, and replaces it in place.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::error::UnreadableContent;
use super::findings::added_failures;
use super::flat::FlatContent;
use super::format::{DocumentFormat, quote};
use super::keys::{document_profiles, exact_path};
use super::lookup::{LookupError, literal};
use super::profiles::ProfileKey;
use super::readers::{self, MAX_TREE_CONTENT_BYTES};
use super::text::{BOM, blank, line_end, slice};
use super::yaml::scalar::is_respelled;
use crate::codec::escapes::{contains_encoded, find_unescaped};

/// The way in which a value contains the searched text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OccurrenceForm {
    Whole,
    /// Once, and without a [word character](is_word_character) next to it.
    Delimited,
    /// Once, but possibly as a part of a longer word.
    InWord,
    Repeated,
    /// With escape sequences, and possibly also without them.
    Encoded,
}

impl OccurrenceForm {
    pub(crate) fn find(value: &str, text: &str) -> Option<Self> {
        // A search first prepares the text, which can be far longer than the value.
        if value.len() <= text.len() {
            return (value == text).then_some(Self::Whole);
        }
        if contains_encoded(value, text) {
            return Some(Self::Encoded);
        }
        let (before, after) = value.split_once(text)?;
        Some(if value.rfind(text) != Some(before.len()) {
            Self::Repeated
        } else if before.ends_with(is_word_character) || after.starts_with(is_word_character) {
            Self::InWord
        } else {
            Self::Delimited
        })
    }
}

/// Returns whether a character needs no escaping in a URL, a DSN or a placeholder.
pub(crate) const fn is_word_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '.' | '_' | '-')
}

/// A scalar that contains the searched text.
pub(crate) struct ValueOccurrence {
    /// The index in [`FlatContent::values`].
    pub(crate) index: usize,
    pub(crate) key: ProfileKey,
    pub(crate) form: OccurrenceForm,
}

/// Returns the scalars that contain `value`, including those that a later definition overrides.
pub(crate) fn find(
    flat: &FlatContent<'_>,
    value: &str,
) -> Result<Vec<ValueOccurrence>, UnreadableContent> {
    let scalars =
        flat.values.iter().enumerate().filter(|(_, it)| flat.tree.scalar(it.node).is_some());
    let mut found = scalars
        .filter_map(|(index, it)| Some((index, it, OccurrenceForm::find(&it.scalar.value, value)?)))
        .peekable();
    let profiles = if found.peek().is_some() { document_profiles(flat)? } else { Vec::new() };
    let all = found.map(|(index, it, form)| ValueOccurrence {
        index,
        key: ProfileKey {
            profile: profiles.get(it.document).cloned().unwrap_or_default(),
            path: exact_path(flat, it, it.path.len()),
        },
        form,
    });
    Ok(all.collect())
}

/// The ways to write a changed scalar, from the smallest edit to the largest.
#[derive(Clone, Copy, PartialEq, Eq)]
enum EditStyle {
    /// Keeps the source around the old text, with its quotes, escape sequences and line breaks.
    InPlace,
    Literal,
    /// Between brackets, more values need quotes.
    Quoted,
}

/// Returns the `text` of `flat` with `new` instead of `old` in the scalars at these indexes, which
/// contain it once.
///
/// # Errors
/// The result would be too large, would not have exactly these changes, or could not be loaded.
pub(crate) fn replace(
    flat: &FlatContent<'_>,
    text: &str,
    indexes: &BTreeSet<usize>,
    old: &str,
    new: &str,
) -> Result<String, LookupError> {
    let format = flat.tree.format;
    // An alias has the node of its anchor, which is edited once.
    let scalars = indexes.iter().filter_map(|index| {
        let value = flat.values.get(*index)?;
        let span = &flat.tree.nodes.get(value.node)?.1.span;
        Some((span.start, (span.end, &*value.scalar.value)))
    });
    let spans: BTreeMap<_, _> = scalars.collect();
    if spans.len().saturating_mul(new.len()) > MAX_TREE_CONTENT_BYTES {
        return Err(UnreadableContent::TooLarge.into());
    }
    let body = text.trim_start_matches(BOM);
    let code = blank(body, flat.tree.comments.iter().cloned());
    let splice = |style: EditStyle| {
        let mut result = slice(text, ..text.len() - body.len()).to_owned();
        let mut at = 0;
        for (&start, &(end, current)) in &spans {
            let source = slice(body, start..end);
            let value = current.replacen(old, new, 1);
            // A whole value, or one that YAML would read as a number, may need other quotes.
            let is_in_place = style == EditStyle::InPlace
                && current != old
                && !(format == DocumentFormat::Yaml && is_respelled(&value));
            if is_in_place && let Some(part) = locate(format, source, old) {
                result.extend([slice(body, at..start + part.start), new]);
                at = start + part.end;
                continue;
            }
            let is_quoted = style == EditStyle::Quoted;
            let written = if is_quoted { quote(&value) } else { literal(format, &value, source) };
            let header = block_header(slice(&code, ..start))
                .filter(|_| format == DocumentFormat::Yaml && written != value);
            // A block scalar would keep the quotes, so the value takes the place of its header.
            let comment =
                header.as_ref().map_or("", |it| slice(body, it.end..line_end(body, it.end)));
            let before = slice(body, at..header.map_or(start, |it| it.start));
            result.extend([before, &written, comment]);
            at = end;
        }
        result += slice(body, at..);
        verify(flat, &result, indexes, old, new).map(|()| result)
    };
    splice(EditStyle::InPlace)
        .or_else(|_| splice(EditStyle::Literal))
        .or_else(|_| splice(EditStyle::Quoted))
}

/// Returns the part of a scalar's source that spells the text.
fn locate(format: DocumentFormat, source: &str, text: &str) -> Option<Range<usize>> {
    if format == DocumentFormat::Properties {
        return find_unescaped(source, text);
    }
    match source.strip_prefix('"') {
        Some(escaped) => find_unescaped(escaped, text).map(|it| it.start + 1..it.end + 1),
        None => source.find(text).map(|start| start..start + text.len()),
    }
}

/// Returns the header of a YAML block scalar, such as `|-`, if the code ends with one.
fn block_header(code: &str) -> Option<Range<usize>> {
    let code = code.trim_end();
    let indicator = code.trim_end_matches(|it| matches!(it, '+' | '-' | '1'..='9'));
    Some(indicator.strip_suffix(['|', '>'])?.len()..code.len())
}

fn verify(
    before: &FlatContent<'_>,
    text: &str,
    indexes: &BTreeSet<usize>,
    old: &str,
    new: &str,
) -> Result<(), LookupError> {
    let tree = readers::tree(Some(before.tree.format), text.as_bytes())?;
    let after = FlatContent::new(&tree)?;
    let expected = before.values.iter().enumerate().map(|(index, it)| {
        let value = &*it.scalar.value;
        let is_changed = indexes.contains(&index);
        let value = if is_changed { value.replacen(old, new, 1).into() } else { Cow::from(value) };
        (it.document, &it.path, value)
    });
    let actual =
        after.values.iter().map(|it| (it.document, &it.path, Cow::from(&*it.scalar.value)));
    let mut failures = added_failures(tree.format, &before.tree.pitfalls, &tree.pitfalls);
    (actual.eq(expected) && failures.next().is_none()).then_some(()).ok_or(LookupError::Unwritable)
}

/// Replaces every occurrence of one form, for the fuzz target and the tests.
pub(super) fn replace_all(
    format: DocumentFormat,
    text: &str,
    form: OccurrenceForm,
    old: &str,
    new: &str,
) -> Result<String, LookupError> {
    let tree = readers::tree(Some(format), text.as_bytes())?;
    let flat = FlatContent::new(&tree)?;
    let selected = find(&flat, old)?.into_iter().filter(|it| it.form == form);
    replace(&flat, text, &selected.map(|it| it.index).collect(), old, new)
}

#[cfg(test)]
mod tests {
    use super::DocumentFormat::{Json, Properties, Toml, Yaml};
    use super::OccurrenceForm::{Delimited, Encoded, InWord, Repeated, Whole};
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
            let result = replace_all(format, &template.replace("@@", "old"), Whole, "old", "new");
            assert_eq!(result.unwrap(), template.replace("@@", "new"));
        }
    }

    #[test]
    fn form_depends_on_count_neighbors_and_encoding() {
        for (value, text, expected) in [
            ("pw", "pw", Some(Whole)),
            ("u:pw@h", "pw", Some(Delimited)),
            ("pw@h", "pw", Some(Delimited)),
            ("密pw", "pw", Some(Delimited)),
            ("u:pw@h?a=%20", "pw", Some(Delimited)),
            ("pw:pw@h", "pw", Some(Repeated)),
            ("u:pw@pwhost", "pw", Some(Repeated)),
            ("a:a:a", "a:a", Some(Repeated)),
            ("u:p%40w@h", "p@w", Some(Encoded)),
            ("u:p%40w@h?p=p@w", "p@w", Some(Encoded)),
            ("u:PW@h", "pw", None),
        ] {
            assert_eq!(OccurrenceForm::find(value, text), expected, "{value}");
        }
        for neighbor in "aZ0._-".chars() {
            for value in [format!("u:{neighbor}pw@h"), format!("u:pw{neighbor}@h")] {
                assert_eq!(OccurrenceForm::find(&value, "pw"), Some(InWord), "{value}");
            }
        }
    }

    #[test]
    fn replacement_inside_keeps_every_other_byte() {
        for (format, template) in [
            (
                Yaml,
                "\u{feff}a: jdbc:h?p=@@&s=1 # old\r\nb: ['u:@@/''', \"\\u00e9:@@\", u/@@/h]\r\n",
            ),
            (Yaml, "a: &x ${A:@@}\nb: *x\nc: |  # old\n  x\n  p=@@\nd: >-\n  x\n  @@\n\n  y\n"),
            (Yaml, "a: x\n  =@@\n  y\nb: !!str u:@@\n---\nc: older\nd: old old\ne: old\n"),
            (Properties, "a = jdbc\\:h\\://\\u5bc6\\:@@@h \r\nb=x,\\\n   p=@@\nc:${A:@@}"),
            (Json, r#"{"old": "h:\/\/u:@@@h", /* old */ "b": ["{\"p\": \"@@\"}"]}"#),
            (Toml, "a = 'u:@@@tcp(h)\\d'\nb = [\"u:@@\\t\"]\nc = \"\"\"\nx\n@@\n\"\"\" # old\n"),
        ] {
            let text = template.replace("@@", "old");
            for new in ["N-e_w.1", "0123", "no", "-"] {
                let result = replace_all(format, &text, Delimited, "old", new);
                assert_eq!(result.unwrap(), template.replace("@@", new));
            }
        }
    }

    #[test]
    fn replacement_inside_handles_escapes_and_adds_needed_quotes() {
        for (format, text, old, new, expected) in [
            (Properties, r"a=h\://u\:p\!w@h", "p!w", "new", r"a=h\://u\:new@h"),
            (Json, r#"{"a": "\/u:p\"\u0077@h"}"#, "p\"w", "new", r#"{"a": "\/u:new@h"}"#),
            (Toml, r#"a = "u:p\\w@h""#, r"p\w", "new", r#"a = "u:new@h""#),
            (Yaml, "a: 'u:p''w@h'", "p'w", "new", "a: 'u:new@h'"),
            (Yaml, r#"a: "u:p\x21w@h""#, "p!w", "new", r#"a: "u:new@h""#),
            (Yaml, "a: 12:old", "old", "30", r#"a: "12:30""#),
            (Yaml, "a: old x", "old", "-", r#"a: "- x""#),
        ] {
            assert_eq!(replace_all(format, text, Delimited, old, new).unwrap(), expected);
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
                let first = replace_all(format, text, Whole, "old", value).unwrap();
                let second = replace_all(format, &first, Whole, value, "new").unwrap();
                for key in ["a", "b[0]"] {
                    assert_eq!(lookup::get(format, &first, key).unwrap(), value);
                    assert_eq!(lookup::get(format, &second, key).unwrap(), "new");
                }
            }
        }
    }
}
