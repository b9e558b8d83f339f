//! The ranges of config keys that a query visits, so that its cost depends on what was asked and on
//! what the caller may see, and not on the size of the cluster.
//!
//! The ranges can include other keys. A query still applies its filters and checks the permissions.

use std::ops::Range;

use quorate_core::key::{GroupKey, KeyBounds, NamespaceId};
use quorate_core::model::config::ConfigEntry;
use quorate_core::store::State;

use crate::auth::Caller;

/// The pattern that matches every group or data ID.
pub(crate) const ANY: &str = "*";

/// Sorted ranges of stored keys ([`GroupKey::as_str`]) that are not empty and do not overlap.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct KeyRanges(Vec<Range<String>>);

impl KeyRanges {
    /// Covers the keys that match the patterns of a group and a data ID, and on which the caller has
    /// any permission. Without a namespace, it covers all of them.
    pub(crate) fn new(
        caller: &Caller,
        namespace: Option<&NamespaceId>,
        [group, data_id]: [&str; 2],
    ) -> Self {
        let namespaces = match namespace {
            Some(id) => vec![id.as_str()],
            None => caller.namespace_patterns(),
        };
        let mut ranges = Vec::new();
        for namespace in namespaces {
            let requested = matching([namespace, group, data_id]);
            if namespace.contains('*') {
                ranges.push(requested);
                continue;
            }
            let patterns = caller.config_patterns(namespace).into_iter();
            let granted = patterns.map(|[group, data_id]| matching([namespace, group, data_id]));
            ranges.extend(granted.map(|granted| overlap(&granted, &requested)));
        }
        Self::merge(ranges)
    }

    /// Keeps exactly these keys. If there are none, it keeps all.
    pub(crate) fn only(self, keys: &[GroupKey]) -> Self {
        if keys.is_empty() {
            return self;
        }
        let covered = keys.iter().map(GroupKey::as_str).filter(|key| self.contains(key));
        Self::merge(covered.map(|key| key.to_owned()..successor(key)).collect())
    }

    /// Keeps the keys strictly between two others.
    pub(crate) fn between(self, KeyBounds { after, before }: KeyBounds<'_>) -> Self {
        let start = after.map(|key| successor(key.as_str())).unwrap_or_default();
        let end = before.map_or_else(|| char::MAX.to_string(), |key| key.as_str().to_owned());
        let bounds = start..end;
        Self::merge(self.0.iter().map(|range| overlap(range, &bounds)).collect())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Range<String>> {
        self.0.iter()
    }

    /// Iterates over the configs in the ranges, sorted by key.
    pub(crate) fn configs(
        self,
        state: &State,
    ) -> impl DoubleEndedIterator<Item = (&GroupKey, &ConfigEntry)> {
        self.0.into_iter().flat_map(move |range| state.configs_in_range(&range))
    }

    fn contains(&self, key: &str) -> bool {
        let index = self.0.partition_point(|range| range.end.as_str() <= key);
        self.0.get(index).is_some_and(|range| range.start.as_str() <= key)
    }

    fn merge(mut ranges: Vec<Range<String>>) -> Self {
        ranges.retain(|range| !range.is_empty());
        ranges.sort_unstable_by(|one, other| one.start.cmp(&other.start));
        ranges.dedup_by(|next, previous| {
            let overlaps = next.start <= previous.end;
            if overlaps && next.end > previous.end {
                std::mem::swap(&mut next.end, &mut previous.end);
            }
            overlaps
        });
        Self(ranges)
    }
}

/// Returns the range of the keys that start with the text before the first `*` of the patterns for a
/// namespace, a group and a data ID.
fn matching(patterns: [&str; 3]) -> Range<String> {
    let pattern = patterns.join("\u{2}");
    match pattern.split_once('*') {
        // No key contains the highest character.
        Some((prefix, _)) => prefix.to_owned()..format!("{prefix}{}", char::MAX),
        None => pattern.clone()..successor(&pattern),
    }
}

/// Returns the first text that sorts after `text`.
fn successor(text: &str) -> String {
    format!("{text}\0")
}

fn overlap(one: &Range<String>, other: &Range<String>) -> Range<String> {
    let start = one.start.as_str().max(other.start.as_str());
    let end = one.end.as_str().min(other.end.as_str());
    start.to_owned()..end.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::glob::matches;

    /// Returns keys whose parts are prefixes of each other.
    fn keys() -> Vec<GroupKey> {
        let mut keys = Vec::new();
        for namespace in ["dev", "dev-2", "prod", "public"] {
            for group in ["G", "G2", "QUORATE", "组"] {
                let names = ["a", "a.yaml", "b", "migration.json"];
                keys.extend(names.map(|name| GroupKey::parse(namespace, group, name).unwrap()));
            }
        }
        keys
    }

    fn covered(ranges: &KeyRanges) -> String {
        let keys = keys().into_iter().filter(|key| ranges.contains(key.as_str()));
        keys.map(|key| key.parts().join("/")).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn ranges_cover_every_key_that_matches_and_may_be_listed() {
        let dev = NamespaceId::parse("dev").unwrap();
        for (resources, actions) in [
            ("*", "r"),
            ("dev:*:*", "m"),
            ("dev*:G:* dev:G2:config/a", "r"),
            ("dev:G*:config/a* dev:G:* prod:组:*", "r"),
            ("*-2:*:config/*.yaml :QUORATE:*", "ra"),
            ("dev:*:naming/*", "r"),
        ] {
            for is_enforced in [true, false] {
                let caller = Caller::granted(resources, actions, is_enforced);
                let patterns = [[ANY, ANY], ["G", "a"], ["G*", "b"], ["*2", "a*"], ["组", "*l"]];
                for (patterns, namespace) in
                    patterns.into_iter().flat_map(|it| [(it, None), (it, Some(&dev))])
                {
                    let ranges = KeyRanges::new(&caller, namespace, patterns);
                    assert!(ranges.0.windows(2).all(|it| it[0].end < it[1].start));
                    for key in keys() {
                        let is_listed = namespace.is_none_or(|it| it.as_str() == key.namespace())
                            && matches(patterns[0], key.group())
                            && matches(patterns[1], key.data_id())
                            && caller.can_list_masked(&key);
                        assert!(!is_listed || ranges.contains(key.as_str()), "{resources} {key}");
                    }
                }
            }
        }
    }

    #[test]
    fn ranges_skip_other_namespaces_groups_and_names() {
        let dev = NamespaceId::parse("dev").unwrap();
        let everyone = Caller::unrestricted();
        assert_eq!(covered(&KeyRanges::new(&everyone, Some(&dev), ["G", "a"])), "dev/G/a");
        let team = Caller::granted("dev:G:config/a* prod:G2:config/b public:*:naming/*", "r", true);
        let all = || KeyRanges::new(&team, None, [ANY, ANY]);
        assert_eq!(covered(&all()), "dev/G/a dev/G/a.yaml prod/G2/b");
        assert_eq!(covered(&KeyRanges::new(&team, None, ["G2", ANY])), "prod/G2/b");
        let first = GroupKey::parse("dev", "G", "a").unwrap();
        let last = GroupKey::parse("prod", "G2", "b").unwrap();
        let bounds = KeyBounds { after: Some(&first), before: Some(&last) };
        assert_eq!(covered(&all().between(bounds)), "dev/G/a.yaml");
        let hidden = GroupKey::parse("dev", "G", "b").unwrap();
        assert_eq!(covered(&all().only(&[last, hidden, first])), "dev/G/a prod/G2/b");
    }
}
