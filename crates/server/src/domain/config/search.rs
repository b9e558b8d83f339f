//! Searches configs by key, metadata and content. A search reads a snapshot, so it does not block
//! writes. Callers run it on a blocking thread.

use std::collections::BTreeSet;

use quorate_core::content::Md5;
use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::model::config::ConfigEntry;
use quorate_raft::node::Node;

use crate::auth::Caller;
use crate::codec::glob::matches;
use crate::codec::name_filter;
use crate::domain::operation::key_ranges::{ANY, KeyRanges};
use crate::domain::operation::paging::Page;
use crate::domain::operation::scan_cancellation::Cancellation;

/// A filter on one string field.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) enum TextMatcher {
    /// Matches any string.
    #[default]
    Any,
    /// Matches exactly this string.
    Exact(String),
    /// A glob in which `*` matches any characters.
    Like(String),
}

impl TextMatcher {
    /// Creates an exact matcher. A blank string matches anything.
    pub(crate) fn exact(text: &str) -> Self {
        if text.trim().is_empty() { Self::Any } else { Self::Exact(text.to_owned()) }
    }

    /// Creates a glob matcher. A blank string matches anything.
    pub(crate) fn like(text: &str) -> Self {
        if text.trim().is_empty() { Self::Any } else { Self::Like(text.to_owned()) }
    }

    /// Returns a glob that matches at least the same strings.
    pub(super) fn pattern(&self) -> &str {
        match self {
            Self::Any => ANY,
            Self::Exact(text) | Self::Like(text) => text,
        }
    }

    pub(crate) fn matches(&self, text: &str) -> bool {
        match self {
            Self::Any => true,
            Self::Exact(requested) => requested == text,
            Self::Like(pattern) => matches(pattern, text),
        }
    }
}

/// Returns whether the data ID or the group matches a lowercase [`name_filter`].
pub(super) fn matches_name(filter: &str, key: &GroupKey) -> bool {
    filter.is_empty()
        || name_filter::matches(filter, key.data_id())
        || name_filter::matches(filter, key.group())
}

/// The namespaces to search.
#[derive(Debug, Clone)]
pub(crate) enum NamespaceScope {
    One(NamespaceId),
    /// All namespaces whose ID matches.
    Matching(TextMatcher),
}

/// The criteria of a search.
#[derive(Debug, Clone)]
pub(crate) struct ConfigFilter {
    pub(crate) scope: NamespaceScope,
    pub(crate) data_id: TextMatcher,
    pub(crate) group: TextMatcher,
    pub(crate) app: TextMatcher,
    pub(crate) content: TextMatcher,
    /// Tag filters, at least one of which must match one of the config's tags. An empty list
    /// matches any config.
    pub(crate) tags: Vec<TextMatcher>,
    /// The allowed content types. An empty list allows all.
    pub(crate) types: Vec<String>,
}

impl ConfigFilter {
    /// Returns the keys that a search for this caller has to visit.
    pub(super) fn ranges(&self, caller: &Caller) -> KeyRanges {
        let namespace = match &self.scope {
            NamespaceScope::One(namespace) => Some(namespace),
            NamespaceScope::Matching(_) => None,
        };
        KeyRanges::new(caller, namespace, [self.group.pattern(), self.data_id.pattern()])
    }

    /// Returns whether a config in [`Self::ranges`] matches.
    pub(super) fn matches(&self, key: &GroupKey, entry: &ConfigEntry) -> bool {
        let Self { scope, data_id, group, app, content, tags, types } = self;
        let [key_namespace, key_group, key_data_id] = key.parts();
        if matches!(scope, NamespaceScope::Matching(pattern) if !pattern.matches(key_namespace))
            || !data_id.matches(key_data_id)
            || !group.matches(key_group)
        {
            return false;
        }
        if !types.is_empty() && !types.iter().any(|kind| kind == entry.content_type().as_str()) {
            return false;
        }
        if *content != TextMatcher::Any
            && !content.matches(&String::from_utf8_lossy(&entry.content()))
        {
            return false;
        }
        if *app == TextMatcher::Any && tags.is_empty() {
            return true;
        }
        let detail = entry.detail();
        // A list such as "core, db" is stored as it was sent.
        let stored = || detail.tags.split(',').flat_map(|tag| [tag, tag.trim()]);
        let has = |requested: &TextMatcher| stored().any(|tag| requested.matches(tag));
        app.matches(&detail.app) && (tags.is_empty() || tags.iter().any(has))
    }
}

/// The page of the results to return.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PageRequest {
    /// The page number, starting at 1.
    pub(crate) number: usize,
    pub(crate) size: usize,
}

/// A matching config.
pub(crate) type SearchHit = (GroupKey, ConfigEntry);

/// Returns one page of the matching configs that the caller may read, ordered by namespace, group
/// and data ID.
pub(crate) fn search(
    node: &Node,
    caller: &Caller,
    filter: &ConfigFilter,
    PageRequest { number, size }: PageRequest,
    cancellation: &Cancellation,
) -> Page<SearchHit> {
    let state = node.store().snapshot();
    let mut page = Page { total: 0, number, size, items: Vec::new() };
    let first = number.saturating_sub(1).saturating_mul(size);
    for (key, entry) in cancellation.until_canceled(filter.ranges(caller).configs(&state)) {
        if filter.matches(key, entry) && caller.can_list(key) {
            if page.total >= first && page.items.len() < size {
                page.items.push((key.clone(), entry.clone()));
            }
            page.total += 1;
        }
    }
    page
}

/// Returns the configs of a namespace that the caller may read.
pub(crate) fn in_namespace(
    node: &Node,
    caller: &Caller,
    namespace: &NamespaceId,
    cancellation: &Cancellation,
) -> Vec<SearchHit> {
    let state = node.store().snapshot();
    let all = cancellation
        .until_canceled(state.configs_in(namespace))
        .filter(|(key, _)| caller.can_list(*key));
    all.map(|(key, entry)| (key.clone(), entry.clone())).collect()
}

/// Returns the first `max` keys of a namespace that pass `predicate`, ordered by group and data
/// ID. The predicate is responsible for authorization.
pub(crate) fn keys(
    node: &Node,
    namespace: &NamespaceId,
    max: usize,
    predicate: impl Fn(&GroupKey) -> bool,
) -> Vec<GroupKey> {
    let state = node.store().snapshot();
    let keys = state.configs_in(namespace).map(|(key, _)| key);
    keys.filter(|key| predicate(key)).take(max).cloned().collect()
}

/// Returns the number that stands in for Nacos's database row ID. It is derived from the key, so it
/// is stable and the same on all nodes.
pub(crate) fn config_id(key: &GroupKey) -> u64 {
    let Md5(digest) = Md5::compute(key.as_str().as_bytes());
    let first = digest.first_chunk().copied().unwrap_or_default();
    // Clients parse the ID as a signed 64-bit integer, so clear the top bit.
    u64::from_be_bytes(first) >> 1
}

/// Returns the configs with these IDs that the caller may read, optionally within one namespace.
pub(crate) fn by_ids(
    node: &Node,
    caller: &Caller,
    ids: &BTreeSet<u64>,
    within: Option<&NamespaceId>,
    cancellation: &Cancellation,
) -> Vec<SearchHit> {
    let state = node.store().snapshot();
    let all =
        cancellation.until_canceled(KeyRanges::new(caller, within, [ANY, ANY]).configs(&state));
    let requested = all.filter(|(key, _)| ids.contains(&config_id(key)) && caller.can_list(*key));
    requested.map(|(key, entry)| (key.clone(), entry.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blank_matcher_matches_anything() {
        assert_eq!(
            (TextMatcher::like(" "), TextMatcher::exact("")),
            (TextMatcher::Any, TextMatcher::Any)
        );
    }
}
