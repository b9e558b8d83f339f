//! Splits a key's path into segments, and defines which of their spellings are equal.

use std::borrow::Cow;

use super::format::{DocumentFormat, list_name};

/// Iterates over the names and list indexes in a path, with their brackets or quotes.
pub(super) fn segments(format: DocumentFormat, path: &str) -> impl Iterator<Item = &str> {
    let mut rest = path;
    std::iter::from_fn(move || {
        let length = match rest.as_bytes().first()? {
            b'[' => bracket_length(rest),
            b'"' if !format.has_spring_keys() => quoted_length(rest),
            _ => rest.find(['.', '[']),
        };
        let (segment, tail) = rest.split_at(length.unwrap_or(rest.len()));
        rest = tail.strip_prefix('.').unwrap_or(tail);
        Some(segment)
    })
}

fn bracket_length(text: &str) -> Option<usize> {
    let mut depth = 0;
    let end = text.bytes().position(|it| {
        depth += i32::from(it == b'[') - i32::from(it == b']');
        depth == 0
    });
    Some(end? + 1)
}

fn quoted_length(text: &str) -> Option<usize> {
    let mut is_escaped = true;
    let end = text.bytes().position(|it| {
        let is_end = it == b'"' && !is_escaped;
        is_escaped = it == b'\\' && !is_escaped;
        is_end
    });
    Some(end? + 1)
}

/// Decodes the quoted names in a path of JSON or TOML.
pub(super) fn unquoted(path: &str) -> String {
    let names = segments(DocumentFormat::Json, path)
        .map(|it| serde_json::from_str(it).unwrap_or_else(|_| it.to_owned()));
    Vec::<String>::from_iter(names).join(".")
}

pub(super) fn between_brackets(segment: &str) -> Option<&str> {
    segment.strip_prefix('[')?.strip_suffix(']')
}

pub(super) fn is_number(text: &str) -> bool {
    text.bytes().all(|it| it.is_ascii_digit())
}

pub(super) fn is_index(segment: &str) -> bool {
    between_brackets(segment).is_some_and(is_number)
}

/// Iterates over the names in brackets. Spring takes them literally.
pub(crate) fn literal_names(path: &str) -> impl Iterator<Item = &str> {
    segments(DocumentFormat::Yaml, path).filter_map(between_brackets).filter(|it| !is_number(it))
}

/// Returns `maxSize` for `max-size` and `max_size`. A name in brackets or with a slash is literal.
pub(super) fn camel_case_name(segment: &str) -> Cow<'_, str> {
    if segment.starts_with('[') || segment.contains('/') || !segment.contains(['-', '_']) {
        return segment.into();
    }
    let mut name = String::new();
    let mut rest = segment.chars().peekable();
    while let Some(next) = rest.next() {
        let ends_word = matches!(next, '-' | '_') && name.ends_with(char::is_alphanumeric);
        let initial = rest.next_if(|it| ends_word && it.is_ascii_lowercase());
        name.push(initial.map_or(next, |it| it.to_ascii_uppercase()));
    }
    name.into()
}

/// Applies [`camel_case_name`] to each segment, and keeps the dots.
pub(super) fn camel_case(path: &str) -> String {
    let mut result = String::new();
    let mut end = 0;
    for segment in segments(DocumentFormat::Yaml, path) {
        let start = offset_in(path, segment);
        result.extend([if start > end { "." } else { "" }, &camel_case_name(segment)]);
        end = start + segment.len();
    }
    result + if path.len() > end { "." } else { "" }
}

pub(super) fn offset_in(path: &str, segment: &str) -> usize {
    segment.as_ptr().addr() - path.as_ptr().addr()
}

/// Iterates over the parts of a path between dots, brackets and quotes, whatever their nesting.
pub(super) fn words(path: &str) -> impl DoubleEndedIterator<Item = &str> {
    path.split(['.', '[', ']', '"']).filter(|it| !it.is_empty())
}

/// Returns a word in lowercase and without `-` and `_`.
pub(super) fn letters(word: &str) -> Cow<'_, str> {
    if word.bytes().any(|it| it.is_ascii_uppercase() || matches!(it, b'-' | b'_')) {
        let kept = word.chars().filter(|it| !matches!(it, '-' | '_'));
        kept.map(|it| it.to_ascii_lowercase()).collect()
    } else {
        word.into()
    }
}

/// Returns the [`letters`] of each word, with dots between them.
pub(crate) fn loose(path: &str) -> String {
    Vec::from_iter(words(path).map(letters)).join(".")
}

/// Returns a path in a form that is equal for the spellings that Spring binds to one entry of a map,
/// such as `m[a.b]` and `m.a.b`.
pub(crate) fn map_entry(path: &str) -> String {
    Vec::from_iter(words(path)).join(".")
}

/// Like [`loose`], but in any alphabet, and with the `:` and `__` that .NET puts between levels.
pub(super) fn without_separators(path: &str) -> String {
    loose(&path.replace("__", ".").replace(':', ".")).to_lowercase()
}

fn relaxed_name(segment: &str) -> Cow<'_, str> {
    match between_brackets(segment) {
        Some(name) if name.contains('.') || letters(name) != name => segment.into(),
        name => letters(name.unwrap_or(segment)),
    }
}

/// Returns a path in a form that is equal for all spellings, formats and items of a list.
pub(crate) fn without_indexes(path: &str) -> String {
    let path = unquoted(path);
    let names = segments(DocumentFormat::Yaml, &path).map(relaxed_name);
    Vec::from_iter(names.filter(|it| !is_number(it))).join(".")
}

impl DocumentFormat {
    /// Returns a path in a form that is equal for all spellings that Spring binds to one property.
    pub(crate) fn relaxed(self, path: &str) -> String {
        if !self.has_spring_keys() {
            return path.to_owned();
        }
        Vec::from_iter(segments(self, path).map(relaxed_name)).join(".")
    }

    /// Like [`Self::relaxed`], but an item has the name of its list.
    pub(crate) fn bound_name(self, path: &str) -> String {
        self.relaxed(list_name(path).unwrap_or(path))
    }
}
