//! Line-by-line search for a text in data IDs and config contents, and for the key that it names.
//!
//! Each call scans a bounded number of bytes of a snapshot on a blocking thread, and returns a
//! cursor. Masked configs are searched in their masked view, so a search cannot guess a secret.

use std::ops::Range;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_core::content::ContentType;
use quorate_core::key::{GroupKey, KeyBounds, NamespaceId};
use regex::bytes::{Regex, RegexBuilder};

use super::masking::view::MaskedView;
use super::masking::{ConfigMasking, ContentVersion, NamespaceSecrets, RevealAuditor};
use crate::auth::{Action, Caller};
use crate::codec::line_column::{self, count_line_endings, is_line_ending};
use crate::document::format::DocumentFormat;
use crate::document::key_name::KeyName;
use crate::domain::operation::query_snapshot::QuerySnapshot;
use crate::domain::operation::scan_cancellation::Cancellation;

/// Maximum bytes scanned per call, which takes tens of milliseconds.
const MAX_SCAN_BYTES: usize = 64 << 20;
/// Maximum time per call. Aliases and long paths make some views far costlier than their content.
const MAX_SCAN_TIME: Duration = Duration::from_secs(2);
/// The bytes that each config counts toward [`MAX_SCAN_BYTES`] in addition to its content, for the
/// work of matching its key and checking permissions.
const KEY_BYTES: usize = 256;
/// The factor by which masked content counts toward [`MAX_SCAN_BYTES`].
const PARSE_WEIGHT: usize = 64;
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
}

/// The parameters of one search call.
#[derive(Debug, Clone)]
pub(crate) struct LineQuery {
    pub(crate) needle: Needle,
    pub(crate) within: Option<NamespaceId>,
    pub(crate) group: Option<String>,
    /// The config key after which the search continues, as returned by the previous call.
    pub(crate) after: Option<GroupKey>,
    /// The number of matches at which the search stops, after finishing the current config.
    pub(crate) matches: usize,
    /// Maximum number of matches per config.
    pub(crate) lines: usize,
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

/// A matching line and its config.
#[derive(Debug, Clone)]
pub(crate) struct LineMatch {
    pub(crate) key: GroupKey,
    pub(crate) content_type: ContentType,
    pub(crate) line: MatchedLine,
    /// Whether the masked view was searched, rather than the stored content.
    pub(crate) is_masked: bool,
}

/// The result of one search call.
#[derive(Debug, Default)]
pub(crate) struct LineMatches {
    pub(crate) matches: Vec<LineMatch>,
    /// The number of configs whose view hides all of their content.
    pub(crate) unsearched: usize,
    /// The number of other configs whose view leaves out a secret or a comment.
    pub(crate) masked: usize,
    /// The number of configs that may define the key, but could not be parsed.
    pub(crate) unparsed: usize,
    /// The cursor for the next call, or `None` if the search is complete.
    pub(crate) next: Option<GroupKey>,
}

impl LineMatches {
    /// Searches one config.
    fn add(
        &mut self,
        query: &LineQuery,
        key: &GroupKey,
        version: &ContentVersion,
        masking: Option<&ConfigMasking>,
    ) {
        let LineQuery { needle, lines: max, .. } = query;
        let (content, definitions) = match masking {
            Some(masking) => self.read_view(needle, &masking.view(key.data_id(), version)),
            None => (version.content.clone(), self.locate(needle, key, version)),
        };
        let name = key.data_id().as_bytes();
        let named = needle.find(name, 0).map(|found| MatchedLine::new(None, name, found));
        let text = named.into_iter().chain(lines(&content, |from| needle.find(&content, from)));
        // The limit drops a definition before a match of the text.
        let mut all: Vec<_> = text.take(*max).collect();
        let mut definitions = definitions.into_iter();
        for line in lines(&content, |from| definitions.find(|it| it.start >= from)).take(*max) {
            if all.len() < *max && all.iter().all(|it| it.number != line.number) {
                all.push(line);
            }
        }
        all.sort_by_key(|it| it.number);
        self.matches.extend(all.into_iter().map(|line| LineMatch {
            key: key.clone(),
            content_type: version.content_type,
            line,
            is_masked: masking.is_some(),
        }));
    }

    /// Returns the text of a view, and where its `path = value` lines have the key.
    fn read_view(&mut self, needle: &Needle, view: &MaskedView) -> (Bytes, Vec<Range<usize>>) {
        self.unsearched += usize::from(view.hidden().is_some());
        self.masked += usize::from(view.hidden().is_none() && view.is_partial());
        let text = view.text();
        let name = needle.key_for(text.as_bytes());
        let definitions = line_column::lines(&text).filter_map(|(at, line)| {
            let found = name?.find_in(line.split_once(" = ")?.0)?;
            Some(at + found.start..at + found.end)
        });
        let definitions = definitions.collect();
        (text.into(), definitions)
    }

    /// Returns where stored content defines the key.
    fn locate(
        &mut self,
        needle: &Needle,
        key: &GroupKey,
        version: &ContentVersion,
    ) -> Vec<Range<usize>> {
        let format =
            DocumentFormat::of(key.data_id(), version.content_type).filter(|it| it.has_keys());
        let found = format
            .and_then(|it| Some(needle.key_for(&version.content)?.locate(it, &version.content)));
        self.unparsed += usize::from(matches!(found, Some(Err(_))));
        found.and_then(Result::ok).unwrap_or_default()
    }
}

/// Searches the configs that the caller may see, in key order. With an auditor, searches the stored
/// content of configs that the caller may read, and audits each masked match. Blocking.
pub(crate) fn find(
    QuerySnapshot { state }: &QuerySnapshot,
    caller: &Caller,
    query: &LineQuery,
    auditor: Option<&RevealAuditor<'_>>,
    cancellation: &Cancellation,
) -> LineMatches {
    let LineQuery { within, group, after, matches: max, .. } = query;
    let (mut found, mut bytes) = (LineMatches::default(), 0);
    let (started, mut is_late) = (Instant::now(), false);
    let bounds = KeyBounds { after: after.as_ref(), before: None };
    let mut all = state.configs_between(bounds, within.as_ref()).peekable();
    let (mut namespace, mut secrets) = ("", NamespaceSecrets::None);
    while let Some((key, entry)) = all.next() {
        bytes += KEY_BYTES;
        let is_visible =
            group.as_ref().is_none_or(|it| it == key.group()) && caller.can_list_masked(key);
        if is_visible {
            if key.namespace() != namespace {
                namespace = key.namespace();
                secrets = NamespaceSecrets::load(state, namespace);
            }
            let auditor = auditor.filter(|_| caller.can(key, Action::Read));
            let masking = secrets.masking_for(caller, key).filter(|_| auditor.is_none());
            let version =
                ContentVersion { content: entry.content(), content_type: entry.content_type() };
            bytes += version.content.len() * if masking.is_some() { 1 + PARSE_WEIGHT } else { 1 };
            let earlier = found.matches.len();
            found.add(query, key, &version, masking.as_ref());
            is_late = started.elapsed() > MAX_SCAN_TIME;
            if let Some(auditor) = auditor.filter(|_| found.matches.len() > earlier) {
                auditor.record(state, key);
            }
        }
        // The cursor is a config key and is sent to the caller, so end the page only at a config
        // that the caller may read.
        let is_enough = is_visible && (found.matches.len() >= *max || bytes >= MAX_SCAN_BYTES);
        if is_enough || is_late || !cancellation.is_active() {
            found.next = all.peek().map(|_| key.clone());
            break;
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use quorate_core::command::{
        Cause, Command, ConfigMetadata, Presence, Proposal, ProposalId, Publish, WriteSource,
    };
    use quorate_core::content::Md5;
    use quorate_core::store::State;
    use quorate_core::time::{Revision, Timestamp};

    use super::*;
    use crate::domain::operation::scan_cancellation::CancelGuard;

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
    fn search_stops_at_byte_limit_and_on_cancellation() {
        let mut state = State::default();
        let content = Bytes::from("key\n".repeat(MAX_SCAN_BYTES / 8));
        for (revision, name) in (1..).zip(["a", "b", "c"]) {
            let command = Command::Publish(Publish {
                key: GroupKey::from_record(&format!("public\u{2}G\u{2}{name}")).unwrap(),
                content: content.clone(),
                md5: Md5::compute(b"not looked at"),
                content_type: ContentType::Text,
                metadata: ConfigMetadata::default(),
                source: WriteSource::default(),
                expected: None,
                presence: Presence::Any,
                cause: Cause::Publish,
            });
            let (id, time) = (ProposalId::default(), Timestamp::at(1));
            state.apply(Revision(revision), &Proposal { id, time, command });
        }
        let needle = Needle::new("KEY").unwrap();
        let mut query =
            LineQuery { needle, within: None, group: None, after: None, matches: 100, lines: 2 };
        let guard = CancelGuard::default();
        let mut find = |cancellation: &Cancellation, after: Option<GroupKey>| {
            query.after = after;
            let found = find(
                &QuerySnapshot { state: state.clone() },
                &Caller::unrestricted(),
                &query,
                None,
                cancellation,
            );
            let names = found.matches.iter().map(|it| it.key.data_id().to_owned());
            (names.collect::<String>(), found.next)
        };
        let cancellation = guard.cancellation();
        let (names, next) = find(&cancellation, None);
        assert_eq!((names.as_str(), next.as_ref().map(GroupKey::data_id)), ("aabb", Some("b")));
        assert_eq!(find(&cancellation, next), ("cc".to_owned(), None));
        drop(guard);
        assert_eq!(find(&cancellation, None).0, "aa");
    }

    #[test]
    fn needle_rejects_empty_long_and_multiline_text() {
        for text in ["", "a\nb", "\r", &"x".repeat(257)] {
            assert!(Needle::new(text).is_none(), "{text:?}");
        }
        assert!(Needle::new(&"测".repeat(256)).is_some());
    }
}
