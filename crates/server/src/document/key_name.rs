//! Parses a key's name as a user types it, and matches it against the paths in a config.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::format::DocumentFormat;
use super::key_path::{self, camel_case_name, is_number, letters, offset_in, segments, words};
use super::profiles::{self, ProfileKey};

/// The spellings that a name matches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MatchMode {
    /// For commands that read or write one key. Only YAML and properties have a second spelling:
    /// `maxSize` for `max-size`.
    Exact(DocumentFormat),
    /// For searches and the history. Ignores nesting, case, `-` and `_`, and accepts an ending.
    Loose,
}

impl MatchMode {
    fn segments(self, path: &str) -> impl Iterator<Item = &str> {
        let (exact, loose) = match self {
            Self::Exact(format) => (Some(segments(format, path)), None),
            Self::Loose => (None, Some(words(path))),
        };
        exact.into_iter().flatten().chain(loose.into_iter().flatten())
    }

    fn spelling(self, segment: &str) -> Cow<'_, str> {
        match self {
            Self::Exact(format) if format.has_spring_keys() => camel_case_name(segment),
            Self::Exact(_) => segment.into(),
            Self::Loose => letters(segment),
        }
    }

    /// Returns whether a path's segment has a name's `spelling`. Spring names YAML's key `404` `[404]`.
    fn is_same(self, spelling: &str, segment: &str) -> bool {
        let is_numeric_key = self == Self::Exact(DocumentFormat::Yaml) && is_number(segment);
        self.spelling(segment) == spelling
            || is_numeric_key && key_path::between_brackets(spelling) == Some(segment)
    }

    fn is_index(self, segment: &str) -> bool {
        if self == Self::Loose { is_number(segment) } else { key_path::is_index(segment) }
    }
}

/// `PATH` or `PATH@PROFILE`.
#[derive(Debug, Clone)]
pub(crate) struct KeyName {
    text: String,
}

impl KeyName {
    pub(crate) fn new(text: &str) -> Self {
        Self { text: text.to_owned() }
    }

    /// Like [`Self::new`], but trims the text, and returns `None` if it has no name.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        words(text.trim()).next().map(|_| Self::new(text.trim()))
    }

    /// Splits the name at its last `@` outside brackets and quotes.
    pub(crate) fn key(&self) -> ProfileKey {
        let parts = self.text.rsplit_once('@');
        let parts = parts.filter(|(path, rest)| !path.is_empty() && !rest.contains([']', '"']));
        let (path, profile) = parts.unwrap_or((&self.text, ""));
        ProfileKey { profile: profiles::join(profile.split(',')), path: path.to_owned() }
    }

    /// Returns the matcher for a config. If one of its `paths` has the `@`, it starts no profile.
    pub(crate) fn matcher<'a>(
        &self,
        mode: MatchMode,
        mut paths: impl Iterator<Item = &'a str>,
    ) -> KeyMatcher {
        let whole = ProfileKey { profile: String::new(), path: self.text.clone() };
        let whole = KeyMatcher::new(mode, whole);
        let key = self.key();
        let is_path = key == whole.key
            || matches!(mode, MatchMode::Exact(format) if !format.has_spring_keys())
            || paths.any(|it| whole.end_in(it).is_some());
        if is_path { whole } else { KeyMatcher::new(mode, key) }
    }

    /// Returns the [`letters`] of the words that every definition of this key contains.
    pub(crate) fn words(&self) -> Vec<String> {
        let mut all = KeyMatcher::new(MatchMode::Loose, self.key()).segments;
        all.retain(|it| !is_number(it));
        all
    }
}

/// What a name is to a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyRelation {
    Same,
    /// The name is that of a mapping or list that contains the path.
    Parent,
    /// Like the above, but the name leaves out a list index.
    EveryItem,
    /// The name continues the path, so it names a part of its value.
    Child,
    /// The name is the end of the path or of a parent. Only in [`MatchMode::Loose`].
    Ending,
}

/// Matches one name in time that is linear in the path.
pub(crate) struct KeyMatcher {
    pub(crate) key: ProfileKey,
    mode: MatchMode,
    segments: Vec<String>,
    /// For each spelling, bit `n` is set if segment `n` has it. No search text or readable path has
    /// more segments than there are bits.
    positions: BTreeMap<String, u128>,
    /// Bit `n` is set if the name may leave out list indexes after segment `n`.
    gaps: u128,
}

impl KeyMatcher {
    pub(super) fn new(mode: MatchMode, key: ProfileKey) -> Self {
        // The paths that are matched loosely have no escape sequences.
        let path = match mode {
            MatchMode::Exact(_) => key.path.clone(),
            MatchMode::Loose => key_path::unquoted(&key.path),
        };
        let mut matcher =
            Self { key, mode, segments: Vec::new(), positions: BTreeMap::new(), gaps: 0 };
        let mut bit = 1_u128;
        for segment in mode.segments(&path) {
            let spelling = mode.spelling(segment).into_owned();
            *matcher.positions.entry(spelling.clone()).or_default() |= bit;
            matcher.gaps |= if mode.is_index(segment) { 0 } else { bit >> 1 };
            matcher.segments.push(spelling);
            bit <<= 1;
        }
        matcher
    }

    pub(crate) fn relation(&self, path: &str) -> Option<KeyRelation> {
        let from_start = self.match_start(path).map(|(relation, _)| relation);
        from_start.or_else(|| self.end_in(path).map(|_| KeyRelation::Ending))
    }

    /// Returns whether a write to this name includes a definition. It includes every profile, or the
    /// documents with exactly the named condition, so that it changes no other profile.
    pub(crate) fn covers(&self, key: &ProfileKey) -> bool {
        (self.key.profile.is_empty() || profiles::is_same(&self.key.profile, &key.profile))
            && self.end_in(&key.path).is_some()
    }

    /// Returns the offset at which the name first ends in a path.
    pub(crate) fn end_in(&self, path: &str) -> Option<usize> {
        if self.mode != MatchMode::Loose {
            return self.match_start(path).filter(|it| it.0 != KeyRelation::Child).map(|it| it.1);
        }
        let last = 1_u128.checked_shl(self.segments.len().checked_sub(1)?.try_into().ok()?)?;
        // Bit `n` is set if the segments so far end with the name's segments up to `n`.
        let mut matched = 0_u128;
        let found = words(path).find(|word| {
            let positions = self.positions.get(&*letters(word)).copied().unwrap_or_default();
            let waiting = if is_number(word) { matched & self.gaps } else { 0 };
            matched = (((matched << 1) | 1) & positions) | waiting;
            matched & last != 0
        })?;
        Some(offset_in(path, found) + found.len())
    }

    /// Returns the offset at which a loose match starts, given the path up to its end.
    pub(crate) fn start_in(&self, path: &str) -> usize {
        let names = self.segments.iter().filter(|it| !is_number(it)).count();
        let first = words(path).rev().filter(|it| !is_number(it)).take(names).last();
        first.map_or(0, |it| offset_in(path, it))
    }

    /// Matches the start of a path, and returns the offset up to which it has matched.
    fn match_start(&self, path: &str) -> Option<(KeyRelation, usize)> {
        self.segments.first()?;
        let mut rest = self.mode.segments(path);
        let mut skips_index = false;
        let mut end = 0;
        for own in &self.segments {
            let segment = rest.find(|it| {
                let is_skipped = self.mode.is_index(it) && !self.mode.is_index(own);
                skips_index |= is_skipped;
                !is_skipped
            });
            let Some(segment) = segment else { return Some((KeyRelation::Child, end)) };
            if !self.mode.is_same(own, segment) {
                return None;
            }
            end = offset_in(path, segment) + segment.len();
        }
        let relation = match rest.next() {
            _ if skips_index => KeyRelation::EveryItem,
            Some(_) => KeyRelation::Parent,
            None => KeyRelation::Same,
        };
        Some((relation, end))
    }
}

#[cfg(test)]
mod tests {
    use super::DocumentFormat::{Json, Yaml};
    use super::KeyRelation::{Child, Ending, EveryItem, Parent, Same};
    use super::MatchMode::{Exact, Loose};
    use super::*;

    #[test]
    fn relation_depends_on_mode_and_format() {
        for (name, path, expected) in [
            ("db.max-size", "db.maxSize", [Some(Same), None, Some(Same)]),
            ("db.a1", "db.a-1", [None, None, Some(Same)]),
            ("db.url", "db.URL", [None, None, Some(Same)]),
            ("m[t1]", "m.[t1]", [Some(Same); 3]),
            ("m[t-a]", "m.[tA]", [None, None, Some(Same)]),
            ("my-m[/a.b].x-y", "myM.[/a.b].xY", [Some(Same), None, Some(Same)]),
            ("m[a", "m[a.b]", [None, None, Some(Parent)]),
            (r#"a."b.c""#, "a.b.c", [None, None, Some(Same)]),
            (r#""a\"b""#, "a\"b", [None, None, Some(Same)]),
            ("db", "db.hosts[0]", [Some(Parent); 3]),
            ("db.hosts[0]", "db.hosts", [Some(Child); 3]),
            ("routes.uri", "routes[1].uri", [Some(EveryItem); 3]),
            ("ports.name", "ports.80.name", [None, None, Some(EveryItem)]),
            ("routes[0].uri", "routes[1].uri", [None; 3]),
            ("a[1]", "x.a[0][1]", [None; 3]),
            ("a.a.b", "a.a.a[0].b.c", [None, None, Some(Ending)]),
            ("db", "dbs", [None; 3]),
        ] {
            let relation = |mode| KeyName::new(name).matcher(mode, [].into_iter()).relation(path);
            assert_eq!([Exact(Yaml), Exact(Json), Loose].map(relation), expected, "{name}");
        }
    }

    #[test]
    fn write_covers_only_documents_with_named_condition() {
        for (name, path, profile, expected) in [
            ("db", "db.url", "prod", true),
            ("db.url@prod, eu", "db.url", "eu,prod", true),
            ("db.url@eu|us", "db.url", "eu | us", true),
            ("db.url@prod", "db.url", "eu,prod", false),
            ("db.url@prod", "db.url", "", false),
            ("users.a@b", "users.a@b", "", true),
            ("users[a@b]@prod", "users[a@b]", "prod", true),
        ] {
            let matcher = KeyName::new(name).matcher(Exact(Yaml), [path].into_iter());
            let key = ProfileKey { profile: profile.to_owned(), path: path.to_owned() };
            assert_eq!(matcher.covers(&key), expected, "{name}");
        }
    }
}
