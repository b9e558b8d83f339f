//! A key's name as a user types it, which matches every nesting and spelling of that key.

use std::ops::Range;

use super::error::UnreadableContent;
use super::flat::FlatContent;
use super::format::DocumentFormat;
use super::readers;
use super::text::{BOM, LINE_BREAKS, slice};

#[derive(Debug, Clone)]
pub(crate) struct KeyName {
    /// The names between dots and brackets, in lowercase and without separators. Not empty.
    segments: Vec<String>,
    /// The other reading of a name with `@`: a path and a profile.
    in_profile: Option<(Box<Self>, String)>,
}

/// Iterates over the names and list indexes in a path.
fn segments(path: &str) -> impl Iterator<Item = &str> + Clone {
    path.split(['.', '[', ']', '"']).filter(|it| !it.is_empty())
}

fn letters(segment: &str) -> impl Iterator<Item = char> {
    segment.chars().filter(|it| !matches!(it, '-' | '_')).map(|it| it.to_ascii_lowercase())
}

fn is_index(segment: &str) -> bool {
    segment.bytes().all(|it| it.is_ascii_digit())
}

/// Returns a path in a form that is equal for all spellings, and for all items of a list.
pub(crate) fn without_indexes(path: &str) -> String {
    let names = segments(path).filter(|it| !is_index(it));
    names.map(|it| letters(it).collect()).collect::<Vec<String>>().join(".")
}

impl KeyName {
    /// Parses `PATH` or `PATH@PROFILE`. Returns `None` if the text has no name.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let in_profile = text.trim().rsplit_once('@').and_then(|(path, profile)| {
            Some((Box::new(Self::from_path(path)?), profile.to_owned()))
        });
        Some(Self { in_profile, ..Self::from_path(text.trim())? })
    }

    fn from_path(path: &str) -> Option<Self> {
        let segments: Vec<_> = segments(path).map(|it| letters(it).collect()).collect();
        (!segments.is_empty()).then_some(Self { segments, in_profile: None })
    }

    /// Returns the last segment that is not an index, which every text with this key contains.
    pub(crate) fn last_word(&self) -> Option<&str> {
        self.segments.iter().map(String::as_str).rfind(|it| !is_index(it))
    }

    /// Returns the segment at which this name ends, if the segments start with it. A name without
    /// an index matches every item of a list.
    fn end_in<'a>(&self, mut rest: impl Iterator<Item = &'a str>) -> Option<&'a str> {
        let mut own = self.segments.iter();
        own.try_fold("", |_, own| {
            rest.find(|it| is_index(own) || !is_index(it)).filter(|it| letters(it).eq(own.chars()))
        })
    }

    /// Returns whether this names the path, or a mapping or list that contains it.
    pub(crate) fn covers(&self, path: &str, profile: &str) -> bool {
        self.readings(profile).any(|it| it.end_in(segments(path)).is_some())
    }

    /// Returns whether this names a part of the value at the path.
    pub(crate) fn is_inside(&self, path: &str, profile: &str) -> bool {
        let Some(outer) = Self::from_path(path) else { return false };
        self.readings(profile).any(|it| it.segments.starts_with(&outer.segments))
    }

    fn readings(&self, profile: &str) -> impl Iterator<Item = &Self> {
        let has = |wanted: &str| profile.split(',').any(|it| it == wanted.trim());
        let limited = self.in_profile.as_ref().filter(|(_, all)| all.split(',').all(has));
        std::iter::once(self).chain(limited.map(|(name, _)| &**name))
    }

    /// Returns the first run of a path's segments that spells this name.
    pub(crate) fn find_in(&self, path: &str) -> Option<Range<usize>> {
        let offset = |segment: &str| segment.as_ptr().addr() - path.as_ptr().addr();
        let mut rest = segments(path);
        loop {
            let run = rest.clone();
            let first = rest.next()?;
            if letters(first).eq(self.segments.first()?.chars())
                && let Some(last) = self.end_in(run)
            {
                return Some(offset(first)..offset(last) + last.len());
            }
        }
    }

    /// Returns where content defines this key or one that ends with it, in the order of the text.
    /// Each range is the innermost name. Definitions that a later one overrides are included.
    pub(crate) fn locate(
        &self,
        format: DocumentFormat,
        content: &[u8],
    ) -> Result<Vec<Range<usize>>, UnreadableContent> {
        let tree = readers::tree(Some(format), content)?;
        let flat = FlatContent::new(&tree)?;
        let text = str::from_utf8(content).unwrap_or_default().trim_start_matches(BOM);
        let found = flat.values.iter().filter_map(|value| {
            let end = self.find_in(&value.path)?.end;
            let last = flat.keys.get(value.key?);
            let mut keys = std::iter::successors(last, |it| flat.keys.get(it.parent?));
            let span = &tree.nodes.get(keys.find(|it| it.offset < end)?.node)?.1.span;
            let name = slice(text, span.clone()).split(LINE_BREAKS).next()?;
            let start = content.len() - text.len() + span.start;
            Some(start..start + name.trim_end_matches([':', '=', ' ', '\t']).len())
        });
        let mut found: Vec<_> = found.collect();
        found.sort_by_key(|it| it.start);
        found.dedup();
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::DocumentFormat::{Json, Properties, Toml, Yaml};
    use super::*;

    #[test]
    fn definitions_are_located_in_every_nesting_and_spelling() {
        let name = KeyName::parse("db.pool.max-size").unwrap();
        for (format, text, expected) in [
            (Yaml, "\u{feff}db:\r\n    pool:\r\n        maxSize: 5\r\n", &["maxSize"][..]),
            (
                Yaml,
                "db: {pool.max_size: [1, 2]}\n---\ndb.pool: {MaxSize: 2}",
                &["pool.max_size", "MaxSize"],
            ),
            (Properties, "# é\napp.db.pool.maxSize = 5", &["app.db.pool.maxSize"]),
            (Json, r#"[{"db": {"pool": {"maxSize" : 5}}}]"#, &["\"maxSize\""]),
            (Toml, "[db.pool]\nmax_size = 5", &["max_size"]),
            (Yaml, "mydb.pool.max-size: 1\ndb.max-size: 1\ndb.pool.max-sizes: 1", &[]),
        ] {
            let found = name.locate(format, text.as_bytes()).unwrap();
            assert_eq!(Vec::from_iter(found.into_iter().map(|it| slice(text, it))), expected);
        }
    }

    #[test]
    fn name_covers_its_children_in_the_named_profile() {
        for (name, path, profile, expected) in [
            ("db", "db.hosts[0]", "prod", true),
            ("db.userName@prod", "db.user-name", "eu,prod", true),
            ("users.a@b", "users.a@b", "", true),
            ("db.url@prod", "db.url", "", false),
            ("routes.uri", "routes[1].uri", "", true),
            ("routes[0].uri", "routes[1].uri", "", false),
            ("url", "db.url", "", false),
            ("db", "dbs", "", false),
        ] {
            assert_eq!(KeyName::parse(name).unwrap().covers(path, profile), expected, "{name}");
        }
    }
}
