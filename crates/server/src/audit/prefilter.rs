//! Rules out stored lines by searching their text, which is much faster than parsing them. A line that
//! passes may still not match, so [`AuditFilter::matches`] decides.

use std::sync::LazyLock;

use memchr::memmem::Finder;

use super::AuditFilter;

/// Maximum number of words of a pattern that are searched for.
const MAX_WORDS: usize = 4;

// No string can contain these, because its quotes are escaped.
static RECORD_TIME: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(r#""timeMs":"#));
static CHANGE_TIME: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(r#""changes":[["#));

/// Returns the time of the record in a line.
pub(super) fn record_time(line: &[u8]) -> Option<u64> {
    number_after(&RECORD_TIME, line)
}

/// Returns the time of the oldest config change in a line.
pub(super) fn change_time(line: &[u8]) -> Option<u64> {
    number_after(&CHANGE_TIME, line)
}

fn number_after(prefix: &Finder<'_>, line: &[u8]) -> Option<u64> {
    let rest = line.get(prefix.find(line)? + prefix.needle().len()..)?;
    let digits = rest.split(|byte| !byte.is_ascii_digit()).next()?;
    str::from_utf8(digits).ok()?.parse().ok()
}

/// The words that every match of a name filter contains, in any letter case.
struct PatternWords(Vec<Finder<'static>>);

impl PatternWords {
    fn new(pattern: &str) -> Self {
        // JSON escapes none of these characters. A config change stores the parts of its resource
        // separately, and without the word `config`.
        let words = pattern.split(|it: char| !it.is_ascii_alphanumeric() && !"._-".contains(it));
        let words = words.filter(|word| !"config".contains(word)).take(MAX_WORDS);
        Self(words.map(|word| Finder::new(word).into_owned()).collect())
    }

    fn may_be_in(&self, text: &[u8]) -> bool {
        // The lowercase form of a few other letters is ASCII.
        if self.0.is_empty() || !text.is_ascii() {
            return true;
        }
        let text = text.to_ascii_lowercase();
        self.0.iter().all(|word| word.find(&text).is_some())
    }
}

/// The texts that a line must contain to match a filter.
pub(crate) struct AuditPrefilter {
    /// The user's name as a JSON string.
    user: Option<Finder<'static>>,
    /// A line must contain one of these outcomes, unless there are none.
    outcomes: Vec<Finder<'static>>,
    action: PatternWords,
    resource: PatternWords,
}

impl AuditPrefilter {
    pub(crate) fn new(filter: &AuditFilter) -> Self {
        let user = filter.user.as_ref().and_then(|user| serde_json::to_vec(user).ok());
        let outcomes = [r#""refused""#, r#""observed""#].into_iter().filter(|_| filter.is_refused);
        Self {
            user: user.map(|json| Finder::new(&json).into_owned()),
            outcomes: outcomes.map(Finder::new).collect(),
            action: PatternWords::new(&filter.action),
            resource: PatternWords::new(&filter.resource),
        }
    }

    /// Returns false if no record in these lines matches.
    pub(super) fn may_match(&self, lines: &[u8]) -> bool {
        let is_found = |finder: &Finder<'_>| finder.find(lines).is_some();
        self.user.as_ref().is_none_or(is_found)
            && (self.outcomes.is_empty() || self.outcomes.iter().any(is_found))
            && self.resource.may_be_in(lines)
            && self.action.may_be_in(lines)
    }

    /// Returns false if no change of the config with this stored key matches.
    pub(crate) fn may_match_key(&self, key: &str) -> bool {
        self.resource.may_be_in(key.as_bytes())
    }
}
