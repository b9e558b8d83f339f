//! Finds the lines of one config that contain a text, or define the key that it names.

use std::ops::Range;

use bytes::Bytes;
use regex::bytes::{Regex, RegexBuilder};

use crate::codec::line_column::{self, count_line_endings, is_line_ending};
use crate::document::format::DocumentFormat;
use crate::document::key_name::KeyName;
use crate::domain::config::masking::ContentVersion;
use crate::domain::config::masking::view::MaskedView;

/// Maximum number of context characters before and after a match.
const CONTEXT_CHARS: (usize, usize) = (60, 200);

/// A case-insensitive search string.
#[derive(Debug, Clone)]
pub(crate) struct Needle {
    text: Regex,
    /// The key that the text can name, and a pattern for all spellings of its last word.
    key: Option<(KeyName, Regex)>,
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
        let compile =
            |pattern: &str| RegexBuilder::new(pattern).case_insensitive(true).build().ok();
        let is_name = text.trim().chars().all(|it| it.is_alphanumeric() || "._-[]".contains(it));
        let key = KeyName::parse(text).filter(|_| is_name).and_then(|name| {
            let letters = Vec::from_iter(name.last_word()?.chars().map(String::from));
            Some((name, compile(&letters.join("[-_]*"))?))
        });
        Some(Self { text: compile(&regex::escape(text))?, key })
    }

    /// Returns the key, unless the text search finds every line that could define it.
    fn key_for(&self, content: &[u8]) -> Option<&KeyName> {
        let (name, word) = self.key.as_ref()?;
        word.find_iter(content).any(|it| !self.text.is_match(it.as_bytes())).then_some(name)
    }

    /// Returns the first match at or after the offset `from`.
    fn find(&self, text: &[u8], from: usize) -> Option<Range<usize>> {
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
        let (content, definitions) = match view {
            Some(view) => self.read_view(view),
            None => (version.content.clone(), self.locate(data_id, version)),
        };
        let name = data_id.as_bytes();
        let named = self.find(name, 0).map(|found| MatchedLine::new(None, name, found));
        let text = named.into_iter().chain(lines(&content, |from| self.find(&content, from)));
        // The limit drops a definition before a match of the text.
        let mut all: Vec<_> = text.take(max).collect();
        let is_unparsed = definitions.is_none();
        let mut definitions = definitions.into_iter().flatten();
        for line in lines(&content, |from| definitions.find(|it| it.start >= from)).take(max) {
            if all.len() < max && all.iter().all(|it| it.number != line.number) {
                all.push(line);
            }
        }
        all.sort_by_key(|it| it.number);
        MatchedLines { lines: all, is_unparsed }
    }

    /// Returns the text of a view, and where its `path = value` lines have the key.
    fn read_view(&self, view: &MaskedView) -> (Bytes, Option<Vec<Range<usize>>>) {
        let text = view.text();
        let name = self.key_for(text.as_bytes());
        let definitions = line_column::lines(&text).filter_map(|(at, line)| {
            let found = name?.find_in(line.split_once(" = ")?.0)?;
            Some(at + found.start..at + found.end)
        });
        let definitions = definitions.collect();
        (text.into(), Some(definitions))
    }

    /// Returns where stored content defines the key, or `None` if the content cannot be parsed.
    fn locate(&self, data_id: &str, version: &ContentVersion) -> Option<Vec<Range<usize>>> {
        let format = DocumentFormat::of(data_id, version.content_type).filter(|it| it.has_keys());
        let found = format
            .and_then(|it| Some(self.key_for(&version.content)?.locate(it, &version.content)));
        found.map_or(Some(Vec::new()), Result::ok)
    }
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
    /// The line number, starting at 1, or `None` for a match in the data ID.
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
    fn new(number: Option<usize>, line: &[u8], found: Range<usize>) -> Self {
        let part = |range: Range<usize>| String::from_utf8_lossy(line.get(range).unwrap_or(&[]));
        let (before, rest) = (part(0..found.start), part(found.end..line.len()));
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
    let (mut counted, mut number) = (0, 1);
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
