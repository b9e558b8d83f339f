//! Searches configs by key, metadata and content. A search reads a snapshot, so it does not block
//! writes. Callers run it on a blocking thread.

use std::collections::BTreeSet;

use quorate_core::content::Md5;
use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::kind::config::ConfigDatum;
use quorate_raft::node::Node;

use super::Page;
use super::waited::IsWaited;
use crate::access::Caller;
use crate::text::pattern::covers;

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

    pub(crate) fn matches(&self, text: &str) -> bool {
        match self {
            Self::Any => true,
            Self::Exact(wanted) => wanted == text,
            Self::Like(pattern) => covers(pattern, text),
        }
    }
}

/// The namespaces to search.
#[derive(Debug, Clone)]
pub(crate) enum Within {
    One(NamespaceId),
    /// All namespaces whose ID matches.
    Matching(TextMatcher),
}

/// The criteria of a search.
#[derive(Debug, Clone)]
pub(crate) struct Filter {
    pub(crate) within: Within,
    pub(crate) data_id: TextMatcher,
    pub(crate) group: TextMatcher,
    pub(crate) app: TextMatcher,
    pub(crate) content: TextMatcher,
    /// At least one tag must match. An empty list matches any config.
    pub(crate) tags: Vec<TextMatcher>,
    /// The allowed content types. An empty list allows all.
    pub(crate) types: Vec<String>,
}

impl Filter {
    pub(super) fn covers(&self, key: &GroupKey, datum: &ConfigDatum) -> bool {
        let Self { within: _, data_id, group, app, content, tags, types } = self;
        if !data_id.matches(key.data_id()) || !group.matches(key.group()) {
            return false;
        }
        if !types.is_empty() && !types.iter().any(|kind| kind == datum.content_type().as_str()) {
            return false;
        }
        if *content != TextMatcher::Any
            && !content.matches(&String::from_utf8_lossy(&datum.content()))
        {
            return false;
        }
        if *app == TextMatcher::Any && tags.is_empty() {
            return true;
        }
        let detail = datum.detail();
        let has = |wanted: &TextMatcher| detail.tags.split(',').any(|tag| wanted.matches(tag));
        app.matches(&detail.app) && (tags.is_empty() || tags.iter().any(has))
    }
}

/// A matching config.
pub(crate) type SearchHit = (GroupKey, ConfigDatum);

/// Returns one page of the matching configs that the caller may read, ordered by namespace, group
/// and data ID. Page numbers start at 1.
pub(crate) fn search(
    node: &Node,
    caller: &Caller,
    filter: &Filter,
    (number, size): (usize, usize),
    is_waited: &IsWaited,
) -> Page<SearchHit> {
    let state = node.store().freeze();
    let mut page = Page { total: 0, number, size, items: Vec::new() };
    let first = number.saturating_sub(1).saturating_mul(size);
    let mut look_at = |(key, datum): (&GroupKey, &ConfigDatum)| {
        if filter.covers(key, datum) && caller.sees(key) {
            if page.total >= first && page.items.len() < size {
                page.items.push((key.clone(), datum.clone()));
            }
            page.total += 1;
        }
    };
    match &filter.within {
        Within::One(namespace) => {
            is_waited.during(state.configs_in(namespace)).for_each(look_at);
        }
        Within::Matching(pattern) => {
            let is_within = |key: &GroupKey| pattern.matches(key.namespace());
            let all = is_waited.during(state.configs());
            all.filter(|(key, _)| is_within(key)).for_each(&mut look_at);
        }
    }
    page
}

/// Returns the configs of a namespace that the caller may read.
pub(crate) fn of_namespace(
    node: &Node,
    caller: &Caller,
    namespace: &NamespaceId,
    is_waited: &IsWaited,
) -> Vec<SearchHit> {
    let state = node.store().freeze();
    let all = is_waited.during(state.configs_in(namespace)).filter(|(key, _)| caller.sees(*key));
    all.map(|(key, datum)| (key.clone(), datum.clone())).collect()
}

/// Returns the first `most` keys of a namespace that pass `is_wanted`, ordered by group and data
/// ID. The predicate is responsible for authorization.
pub(crate) fn keys(
    node: &Node,
    namespace: &NamespaceId,
    most: usize,
    is_wanted: impl Fn(&GroupKey) -> bool,
) -> Vec<GroupKey> {
    let state = node.store().freeze();
    let keys = state.configs_in(namespace).map(|(key, _)| key);
    keys.filter(|key| is_wanted(key)).take(most).cloned().collect()
}

/// Returns the number that stands in for Nacos's database row ID. It is derived from the key, so it
/// is stable and the same on all nodes.
pub(crate) fn id_of(key: &GroupKey) -> u64 {
    let Md5(digest) = Md5::of(key.as_str().as_bytes());
    let first = digest.first_chunk().copied().unwrap_or_default();
    // Clients parse it as a signed integer, so keep it positive.
    u64::from_be_bytes(first) >> 1
}

/// Returns the configs with these IDs that the caller may read, optionally within one namespace.
pub(crate) fn by_ids(
    node: &Node,
    caller: &Caller,
    (ids, within): (&BTreeSet<u64>, Option<&NamespaceId>),
    is_waited: &IsWaited,
) -> Vec<SearchHit> {
    let state = node.store().freeze();
    let is_within = |key: &GroupKey| within.is_none_or(|it| it.as_str() == key.namespace());
    let is_wanted = |key: &GroupKey| is_within(key) && ids.contains(&id_of(key));
    let all = is_waited.during(state.configs());
    let wanted = all.filter(|(key, _)| is_wanted(key) && caller.sees(*key));
    wanted.map(|(key, datum)| (key.clone(), datum.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_blank_matches_anything() {
        assert_eq!(
            (TextMatcher::like(" "), TextMatcher::exact("")),
            (TextMatcher::Any, TextMatcher::Any)
        );
    }
}
