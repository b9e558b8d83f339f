//! Finds the lines of one config that contain a text, or define the key that it names.

use std::ops::Range;

use bytes::Bytes;
use regex::bytes::{Regex, RegexBuilder};

use crate::codec::escapes::{find_in_unescaped, unescape};
use crate::codec::line_column::{self, count_line_endings, is_line_ending};
use crate::document::format::DocumentFormat;
use crate::document::key_name::{KeyName, MatchMode};
use crate::document::text::{line_end, slice};
use crate::document::{locate, profiles, readers};
use crate::domain::config::masking::ContentVersion;
use crate::domain::config::masking::view::MaskedView;

/// Maximum number of context characters before and after a match.
const CONTEXT_CHARS: (usize, usize) = (60, 200);

/// Maximum number of a key's words that are looked for before a config is parsed.
const MAX_WORDS: usize = 8;

/// A case-insensitive search string.
#[derive(Debug, Clone)]
pub(crate) struct Needle {
    text: Regex,
    /// Also matches the text as YAML can write it: across lines, and with doubled apostrophes.
    folded: Regex,
    key: Option<SearchedKey>,
}

/// The key that a text can name.
#[derive(Debug, Clone)]
struct SearchedKey {
    name: KeyName,
    /// Patterns that the source of every config with this key matches. The last word is first.
    words: Vec<Regex>,
}

impl SearchedKey {
    fn new(text: &str) -> Option<Self> {
        let name = KeyName::parse(text)?;
        let spellings = |word: &str| source_pattern(word, "[-_]*");
        let mut words =
            Vec::from_iter(name.words().iter().rev().take(MAX_WORDS).map(|it| spellings(it)));
        // A search for a number or an IP address would parse nearly every config.
        if words.is_empty() && !text.trim().starts_with('[') {
            return None;
        }
        let profile = name.key().profile.replace(['-', '_'], "");
        let profiles = Vec::from_iter(profiles::names(&profile).map(spellings));
        words.extend((!profiles.is_empty()).then(|| profiles.join("|")));
        Some(Self { name, words: words.iter().map(|it| compile(it)).collect::<Option<_>>()? })
    }
}

fn compile(pattern: &str) -> Option<Regex> {
    RegexBuilder::new(pattern).case_insensitive(true).build().ok()
}

/// Returns a pattern for a text as YAML can write it, with `gap` between its characters.
fn source_pattern(text: &str, gap: &str) -> String {
    let mut characters = Vec::from_iter(text.chars().map(|it| if it == '\t' { ' ' } else { it }));
    characters.dedup_by(|a, b| a == b && matches!(a, ' ' | '\''));
    let parts = Vec::from_iter(characters.into_iter().map(|it| match it {
        ' ' => format!(r"(?-u:\s{gap})+"),
        '\'' => format!("(?:'{gap})+"),
        _ => regex::escape(&it.to_string()),
    }));
    parts.join(gap)
}

/// A config's text, and the same with its backslash escapes decoded.
struct SearchedText<'a> {
    source: &'a str,
    unescaped: Option<String>,
    /// Whether the text has an escape sequence whose meaning depends on the format.
    needs_parser: bool,
}

impl<'a> SearchedText<'a> {
    fn new(source: &'a str) -> Self {
        let mut escapes = source.split(r"\\").flat_map(|it| it.split('\\').skip(1));
        let is_decoded = source.len() <= readers::MAX_TREE_CONTENT_BYTES && source.contains('\\');
        let unescaped = is_decoded.then(|| unescape(source)).flatten();
        let needs_parser = unescaped.is_some()
            && escapes.any(|it| it.starts_with(|it| "xU0abevNLP_ \t".contains(it)));
        Self { source, unescaped, needs_parser }
    }

    /// Returns whether a key or a value may match the pattern once it is decoded.
    fn may_match_decoded(&self, pattern: &Regex) -> bool {
        self.needs_parser
            || self.unescaped.as_ref().is_some_and(|it| pattern.is_match(it.as_bytes()))
    }
}

impl Needle {
    /// Maximum length in characters.
    pub(crate) const MAX_CHARS: usize = 256;

    /// Returns `None` if the string is empty, too long or contains a line break.
    pub(crate) fn new(text: &str) -> Option<Self> {
        let fits = (1..=Self::MAX_CHARS).contains(&text.chars().count());
        if !fits || text.contains(['\r', '\n']) {
            return None;
        }
        Some(Self {
            text: compile(&regex::escape(text))?,
            folded: compile(&source_pattern(text, ""))?,
            key: SearchedKey::new(text),
        })
    }

    /// Returns whether the pattern may match a key or a value that the text search misses.
    fn may_miss(&self, text: &SearchedText<'_>, pattern: &Regex) -> bool {
        text.may_match_decoded(pattern)
            || pattern
                .find_iter(text.source.as_bytes())
                .any(|it| !self.text.is_match(it.as_bytes()))
    }

    /// Returns the key, unless the text cannot define it, or the text search finds every such line.
    fn key_for(&self, text: &SearchedText<'_>) -> Option<&KeyName> {
        let SearchedKey { name, words } = self.key.as_ref()?;
        let occurs = |it: &Regex| it.is_match(text.source.as_bytes()) || text.may_match_decoded(it);
        let is_possible = words.first().is_none_or(|last| self.may_miss(text, last));
        (is_possible && words.iter().skip(1).all(occurs)).then_some(name)
    }

    /// Returns the first match at or after the offset `from`.
    pub(super) fn find(&self, text: &[u8], from: usize) -> Option<Range<usize>> {
        self.text.find_at(text, from).map(|found| found.range())
    }

    /// Returns at most `max` lines of a config, from its view if there is one.
    pub(super) fn search(
        &self,
        data_id: &str,
        version: &ContentVersion,
        view: Option<&MaskedView>,
        max: usize,
    ) -> MatchedLines {
        let (content, decoded) = match view {
            Some(view) => self.read_view(view),
            None => (version.content.clone(), self.read_stored(data_id, version)),
        };
        let DecodedMatches { mut ranges, is_unparsed } = decoded;
        ranges.sort_by_key(|it| it.start);
        let name = data_id.as_bytes();
        let named = self.find(name, 0).map(|found| MatchedLine::new(None, name, found));
        let text = named.into_iter().chain(lines(&content, |from| self.find(&content, from)));
        // The limit drops a definition before a match of the text.
        let mut all: Vec<_> = text.take(max).collect();
        let mut ranges = ranges.into_iter();
        for line in lines(&content, |from| ranges.find(|it| it.start >= from)).take(max) {
            if all.len() < max && all.iter().all(|it| it.number != line.number) {
                all.push(line);
            }
        }
        all.sort_by_key(|it| it.number);
        MatchedLines { lines: all, is_unparsed }
    }

    /// Returns the text of a view, and its matches. They depend only on what the view shows.
    fn read_view(&self, view: &MaskedView) -> (Bytes, DecodedMatches) {
        let text = view.text();
        let mut ranges = Vec::new();
        let searched = SearchedText::new(&text);
        if let Some(name) = self.key_for(&searched) {
            ranges.extend(definitions_in_view(&text, name));
        }
        for (at, line) in line_column::lines(&text).filter(|_| searched.unescaped.is_some()) {
            let found = find_in_unescaped(line, |it| self.find(it.as_bytes(), 0));
            ranges.extend(found.map(|it| at + it.start..at + it.end));
        }
        (text.into(), DecodedMatches { ranges, is_unparsed: false })
    }

    /// Parses stored content, if it may define the key or have the text in another form.
    fn read_stored(&self, data_id: &str, version: &ContentVersion) -> DecodedMatches {
        let format = DocumentFormat::of(data_id, version.content_type).filter(|it| it.has_keys());
        let Some(source) = format.map(|_| String::from_utf8_lossy(&version.content)) else {
            return DecodedMatches::default();
        };
        let text = SearchedText::new(&source);
        let name = self.key_for(&text);
        let may_have_value = self.may_miss(&text, &self.folded);
        if name.is_none() && !may_have_value {
            return DecodedMatches::default();
        }
        let found = readers::bare_tree(format, &version.content).and_then(|tree| {
            let mut ranges =
                name.map_or(Ok(Vec::new()), |name| locate::definitions(&tree, &source, name))?;
            if may_have_value {
                let scalars = locate::decoded_scalars(&tree, &source);
                let scalars = scalars.filter(|(value, _)| self.text.is_match(value.as_bytes()));
                ranges.extend(scalars.map(|(_, span)| self.find_in_scalar(&source, span)));
            }
            Ok(ranges)
        });
        let is_unparsed = found.is_err() && name.is_some();
        DecodedMatches { ranges: found.unwrap_or_default(), is_unparsed }
    }

    /// Returns the first line of the part of a scalar that spells the text, or else of the scalar.
    fn find_in_scalar(&self, text: &str, span: Range<usize>) -> Range<usize> {
        let source = slice(text, span.clone());
        let find = |it: &str| self.folded.find(it.as_bytes()).map(|it| it.range());
        let found = find(source).or_else(|| find_in_unescaped(source, find));
        let found = found.unwrap_or(0..source.len());
        span.start + found.start..span.start + found.end.min(line_end(source, found.start))
    }
}

/// Returns where the `path = value` lines of a view have a key, in any document.
fn definitions_in_view(text: &str, name: &KeyName) -> Vec<Range<usize>> {
    let entries =
        || line_column::lines(text).filter_map(|(at, line)| Some((at, line.split_once(" = ")?)));
    let matcher = name.matcher(MatchMode::Loose, entries().map(|(_, (path, _))| path));
    let profile = &matcher.key.profile;
    let has_profile =
        |(_, (path, value))| profiles::is_activation(path) && profiles::mentions(value, profile);
    if !profile.is_empty() && !entries().any(has_profile) {
        return Vec::new();
    }
    let found = entries().filter_map(|(at, (path, _))| {
        let end = matcher.end_in(path)?;
        Some(at + matcher.start_in(slice(path, ..end))..at + end)
    });
    found.collect()
}

/// The places that define the key, or that have the text once they are decoded.
#[derive(Default)]
struct DecodedMatches {
    ranges: Vec<Range<usize>>,
    is_unparsed: bool,
}

/// The matches in one config.
pub(super) struct MatchedLines {
    pub(super) lines: Vec<MatchedLine>,
    /// Whether the config may define the key, but could not be parsed.
    pub(super) is_unparsed: bool,
}

/// A matching line, split around the match so that clients need no offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MatchedLine {
    /// The line number, starting at 1, or `None` for a match in the data ID or an unknown line.
    pub(crate) number: Option<usize>,
    /// The column of the match in UTF-16 code units, starting at 1.
    pub(crate) column: usize,
    pub(crate) before: String,
    pub(crate) found: String,
    pub(crate) after: String,
    /// Whether `after` is truncated.
    pub(crate) is_truncated: bool,
}

impl MatchedLine {
    pub(super) fn new(number: Option<usize>, line: &[u8], found: Range<usize>) -> Self {
        let part = |range: Range<usize>| String::from_utf8_lossy(line.get(range).unwrap_or(&[]));
        let before = part(0..found.start);
        let rest = part(found.end..line.len());
        let shown = before.char_indices().rev().nth(CONTEXT_CHARS.0 - 1).map_or(0, |(at, _)| at);
        let end = rest.char_indices().nth(CONTEXT_CHARS.1).map(|(at, _)| at);
        Self {
            number,
            column: before.encode_utf16().count() + 1,
            before: before.get(shown..).unwrap_or_default().to_owned(),
            found: part(found).into_owned(),
            after: rest.get(..end.unwrap_or(rest.len())).unwrap_or_default().to_owned(),
            is_truncated: end.is_some(),
        }
    }
}

/// Returns the first match in each line. `find` returns the next match at or after an offset.
fn lines(
    text: &[u8],
    mut find: impl FnMut(usize) -> Option<Range<usize>>,
) -> impl Iterator<Item = MatchedLine> {
    // The offset up to which lines have been counted, and the line number there.
    let mut counted = 0;
    let mut number = 1;
    let mut from = 0;
    std::iter::from_fn(move || {
        let found = find(from)?;
        let head = text.get(..found.start)?;
        let start = head.iter().rposition(is_line_ending).map_or(0, |at| at + 1);
        number += count_line_endings(text.get(counted..start)?);
        counted = start;
        let length = text.get(found.end..)?.iter().position(is_line_ending);
        let end = length.map_or(text.len(), |length| found.end + length);
        from = end;
        let span = found.start - start..found.end - start;
        Some(MatchedLine::new(Some(number), text.get(start..end)?, span))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Formats each match as `line:column before[match]after`, with `+` if the line is truncated.
    fn shown(needle: &str, text: &str) -> Vec<String> {
        let needle = Needle::new(needle).unwrap();
        let show = |line: MatchedLine| {
            let MatchedLine { number, column, before, found, after, is_truncated } = line;
            let cut = if is_truncated { "+" } else { "" };
            format!("{}:{column} {before}[{found}]{after}{cut}", number.unwrap_or_default())
        };
        lines(text.as_bytes(), |from| needle.find(text.as_bytes(), from)).map(show).collect()
    }

    #[test]
    fn line_numbers_handle_all_line_endings() {
        for (needle, text, expected) in [
            ("b", "a\nb\r\nab\rb", &["2:1 [b]", "3:2 a[b]", "4:1 [b]"][..]),
            ("b", "\r\n\r\n\n\r\rb\r\n", &["6:1 [b]"]),
            ("a", "aaa\na", &["1:1 [a]aa", "2:1 [a]"]),
            ("JDBC", "x: jdbc:Y", &["1:4 x: [jdbc]:Y"]),
            ("straße", "STRAẞE", &["1:1 [STRAẞE]"]),
            // The emoji takes two UTF-16 code units and four bytes.
            ("测", "\u{1f600}é测试", &["1:4 \u{1f600}é[测]试"]),
            (".*", "a.b\n.*", &["2:1 [.*]"]),
            ("x", "", &[]),
        ] {
            assert_eq!(shown(needle, text), expected, "{needle} in {text:?}");
        }
    }

    #[test]
    fn long_lines_are_truncated_around_match() {
        let text = format!("{}é-key-{}", "测".repeat(100), "ß".repeat(300));
        let expected = format!("1:103 {}é-[key]-{}+", "测".repeat(58), "ß".repeat(199));
        assert_eq!(shown("key", &text), [expected]);
    }

    #[test]
    fn needle_rejects_empty_long_and_multiline_text() {
        for text in ["", "a\nb", "\r", &"x".repeat(257)] {
            assert!(Needle::new(text).is_none(), "{text:?}");
        }
        assert!(Needle::new(&"测".repeat(256)).is_some());
    }
}
