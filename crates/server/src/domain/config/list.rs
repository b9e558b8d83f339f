//! Lists configs with filtering, sorting and cursor pagination. The functions block.
//!
//! A request that sorts by key (namespace, group, data ID) and has a cursor stops as soon as its
//! page is full. Any other request scans all keys in its ranges ([`KeyRanges`]).

use std::cmp::Ordering;
use std::sync::Arc;

use quorate_core::content::ContentType;
use quorate_core::key::{GroupKey, KeyBounds};
use quorate_core::model::config::{ConfigEntry, StoredMetadata};
use quorate_core::store::State;
use quorate_core::time::{LogTime, Revision};

use super::masking::ContentDigest;
use super::search::{ConfigFilter, matches_name};
use crate::auth::Caller;
use crate::domain::clients::usage::unused::UnusedFilter;
use crate::domain::operation::config_kind::ConfigKind;
use crate::domain::operation::key_ranges::KeyRanges;
use crate::domain::operation::query_snapshot::QuerySnapshot;
use crate::domain::operation::scan_cancellation::Cancellation;

/// The sort order. Ties are ordered by key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sort {
    /// Namespace, group and data ID.
    Name,
    /// Data ID, across groups.
    DataId,
    /// Modification time.
    Time,
    /// Last author.
    User,
}

/// The value by which a config is sorted, before ties are ordered by key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SortValue {
    None,
    /// Unix time in milliseconds.
    Time(u64),
    Text(String),
}

/// A position in the sorted config list. It stays valid if the config that it names is deleted.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CatalogCursor {
    pub(crate) value: SortValue,
    pub(crate) key: GroupKey,
}

/// The request for one page.
#[derive(Debug, Clone)]
pub(crate) struct CatalogFilter {
    pub(crate) filter: ConfigFilter,
    /// A lowercase substring or glob that the data ID or group must match ([`matches_name`]).
    pub(crate) name: String,
    /// The kinds to list. Empty means all.
    pub(crate) kinds: Vec<ConfigKind>,
    /// The configs to list. Empty means all.
    pub(crate) keys: Vec<GroupKey>,
    pub(crate) unused: Option<Arc<UnusedFilter>>,
    pub(crate) sort: Sort,
    pub(crate) is_descending: bool,
    /// The end of the previous page. If it is `None`, the response also has the total number of
    /// matches.
    pub(crate) after: Option<CatalogCursor>,
    /// Number of rows to skip.
    pub(crate) skip: usize,
    pub(crate) limit: usize,
}

/// A config in the list.
#[derive(Debug, Clone)]
pub(crate) struct CatalogRow {
    pub(crate) key: GroupKey,
    pub(crate) kind: ConfigKind,
    pub(crate) content_type: ContentType,
    /// `None` if the caller may see only the masked view.
    pub(crate) digest: Option<ContentDigest>,
    pub(crate) revision: Revision,
    pub(crate) modified: LogTime,
    pub(crate) detail: StoredMetadata,
    /// Whether the config has an active gray release.
    pub(crate) has_gray: bool,
    pub(crate) may_write: bool,
}

/// One page of the list.
#[derive(Debug)]
pub(crate) struct CatalogPage {
    /// Total number of matches. Set only for a request without a cursor.
    pub(crate) total: Option<usize>,
    pub(crate) rows: Vec<CatalogRow>,
    /// The cursor for the next page, or `None` at the end.
    pub(crate) next: Option<CatalogCursor>,
}

type StoredConfig<'a> = (&'a GroupKey, &'a ConfigEntry);

impl CatalogFilter {
    fn matches(&self, (key, entry): StoredConfig<'_>) -> bool {
        matches_name(&self.name, key)
            && self.filter.matches(key, entry)
            && (self.kinds.is_empty()
                || self.kinds.contains(&ConfigKind::of(key, &entry.content())))
    }

    fn value(&self, (key, entry): StoredConfig<'_>) -> SortValue {
        match self.sort {
            Sort::Name => SortValue::None,
            Sort::DataId => SortValue::Text(key.data_id().to_owned()),
            Sort::Time => SortValue::Time(entry.modified().0),
            Sort::User => SortValue::Text(entry.detail().source.user),
        }
    }

    fn compare(&self, one: (&SortValue, &GroupKey), other: (&SortValue, &GroupKey)) -> Ordering {
        let ordering = one.cmp(&other);
        if self.is_descending { ordering.reverse() } else { ordering }
    }
}

/// Returns one page of the matching configs whose masked view the caller may see.
pub(crate) fn list_page(
    QuerySnapshot { state }: &QuerySnapshot,
    caller: &Caller,
    query: &CatalogFilter,
    cancellation: &Cancellation,
) -> CatalogPage {
    let matches = |configs: &StoredConfig<'_>| {
        query.matches(*configs)
            && caller.can_list_masked(configs.0)
            && query.unused.as_ref().is_none_or(|it| it.matches(caller, configs.0, configs.1))
    };
    let ranges = query.filter.ranges(caller).only(&query.keys);
    let (mut configs, total) = if query.sort == Sort::Name {
        by_name(state, ranges, query, matches, cancellation)
    } else {
        by_value(state, ranges, query, matches, cancellation)
    };
    let has_more = configs.len() > query.limit;
    configs.truncate(query.limit);
    let last = configs.last().filter(|_| has_more);
    let next =
        last.map(|configs| CatalogCursor { value: query.value(*configs), key: configs.0.clone() });
    let row = |(key, entry): StoredConfig<'_>| CatalogRow {
        key: key.clone(),
        kind: ConfigKind::of(key, &entry.content()),
        content_type: entry.content_type(),
        digest: ContentDigest { md5: entry.md5(), bytes: entry.content_bytes() }
            .if_readable(caller, key),
        revision: entry.modify_revision(),
        modified: entry.modified(),
        detail: entry.detail(),
        has_gray: state
            .gray_releases(key)
            .is_some_and(|all| all.iter().any(|it| super::gray_list::is_listed(it))),
        may_write: caller.can_write(key),
    };
    CatalogPage { total, rows: configs.into_iter().map(row).collect(), next }
}

/// A page's rows, and the total number of matches if they were counted. One extra row at the end
/// shows that there is a next page.
type Rows<'a> = (Vec<StoredConfig<'a>>, Option<usize>);

fn by_name<'a>(
    state: &'a State,
    ranges: KeyRanges,
    query: &CatalogFilter,
    matches: impl Fn(&StoredConfig<'a>) -> bool,
    cancellation: &Cancellation,
) -> Rows<'a> {
    let after = query.after.as_ref().map(|cursor| &cursor.key);
    let between = if query.is_descending {
        KeyBounds { after: None, before: after }
    } else {
        KeyBounds { after, before: None }
    };
    let all = ranges.between(between).configs(state);
    let all: Box<dyn Iterator<Item = StoredConfig<'a>>> =
        if query.is_descending { Box::new(all.rev()) } else { Box::new(all) };
    let all = cancellation.until_canceled(all).filter(matches);
    if after.is_some() {
        return (all.skip(query.skip).take(query.limit + 1).collect(), None);
    }
    let mut configs = Vec::new();
    let mut total = 0;
    for row in all {
        if total >= query.skip && configs.len() <= query.limit {
            configs.push(row);
        }
        total += 1;
    }
    (configs, Some(total))
}

fn by_value<'a>(
    state: &'a State,
    ranges: KeyRanges,
    query: &CatalogFilter,
    matches: impl Fn(&StoredConfig<'a>) -> bool,
    cancellation: &Cancellation,
) -> Rows<'a> {
    let is_after_cursor = |value: &SortValue, key: &GroupKey| {
        let after = query.after.as_ref();
        after.is_none_or(|after| {
            query.compare((value, key), (&after.value, &after.key)) == Ordering::Greater
        })
    };
    let all = cancellation.until_canceled(ranges.configs(state)).filter(matches);
    let valued = all.map(|configs| (query.value(configs), configs));
    let mut valued: Vec<_> =
        valued.filter(|(value, configs)| is_after_cursor(value, configs.0)).collect();
    let total = query.after.is_none().then_some(valued.len());
    let compare = |one: &(SortValue, StoredConfig<'a>), other: &(SortValue, StoredConfig<'a>)| {
        query.compare((&one.0, one.1.0), (&other.0, other.1.0))
    };
    // Move the needed rows to the front and sort only those.
    let end = query.skip.saturating_add(query.limit + 1);
    if end < valued.len() {
        valued.select_nth_unstable_by(end, compare);
        valued.truncate(end);
    }
    valued.sort_unstable_by(compare);
    (valued.into_iter().skip(query.skip).map(|(_, configs)| configs).collect(), total)
}

#[cfg(test)]
mod tests {
    use quorate_core::command::{
        Cause, Command, ConfigMetadata, Presence, Proposal, ProposalId, Publish, WriteSource,
    };
    use quorate_core::content::{ContentType, Md5};
    use quorate_core::key::NamespaceId;
    use quorate_core::time::{Revision, Timestamp};

    use super::super::search::{NamespaceScope, TextMatcher};
    use super::*;
    use crate::domain::operation::scan_cancellation::CancelGuard;

    /// Returns a state with five configs, published in the listed order.
    fn state() -> State {
        let mut state = State::default();
        for (at, (key, user)) in (1..).zip([
            ("b/G/x", "eve"),
            ("a/G/y", ""),
            ("a/G/x", "bob"),
            ("a/H/z", "bob"),
            ("c/G/Ax", ""),
        ]) {
            let key = GroupKey::from_record(&key.replace('/', "\u{2}")).unwrap();
            let write_source = WriteSource::new(user.to_owned(), String::new());
            let command = Command::Publish(Publish {
                key,
                content: "content".into(),
                md5: Md5::compute(b"content"),
                content_type: ContentType::Text,
                metadata: ConfigMetadata::default(),
                source: write_source,
                expected: None,
                presence: Presence::Any,
                cause: Cause::Publish,
            });
            // Pairs of configs share a timestamp.
            let time = Timestamp::at(1000 + at / 2);
            state.apply(Revision(at), &Proposal { id: ProposalId::default(), time, command });
        }
        state
    }

    #[test]
    fn pages_cover_all_rows_once_in_every_order() {
        let state = state();
        let guard = CancelGuard::default();
        let cancellation = guard.cancellation();
        for (sort, is_descending, name, within, expected) in [
            (Sort::Name, false, "", None, "a/G/x a/G/y a/H/z b/G/x c/G/Ax"),
            (Sort::Name, true, "", None, "c/G/Ax b/G/x a/H/z a/G/y a/G/x"),
            (Sort::DataId, false, "", None, "c/G/Ax a/G/x b/G/x a/G/y a/H/z"),
            (Sort::DataId, true, "", None, "a/H/z a/G/y b/G/x a/G/x c/G/Ax"),
            (Sort::Time, false, "", None, "b/G/x a/G/x a/G/y a/H/z c/G/Ax"),
            (Sort::Time, true, "", None, "c/G/Ax a/H/z a/G/y a/G/x b/G/x"),
            (Sort::User, false, "", None, "a/G/y c/G/Ax a/G/x a/H/z b/G/x"),
            (Sort::Name, false, "x", None, "a/G/x b/G/x c/G/Ax"),
            (Sort::Name, false, "h", None, "a/H/z"),
            (Sort::Time, true, "", Some("a"), "a/H/z a/G/y a/G/x"),
            (Sort::Name, true, "", Some("a"), "a/H/z a/G/y a/G/x"),
        ] {
            let within = match within {
                Some(id) => NamespaceScope::One(NamespaceId::parse(id).unwrap()),
                None => NamespaceScope::Matching(TextMatcher::Any),
            };
            let filter = ConfigFilter {
                scope: within,
                data_id: TextMatcher::Any,
                group: TextMatcher::Any,
                app: TextMatcher::Any,
                content: TextMatcher::Any,
                tags: Vec::new(),
                types: Vec::new(),
            };
            let name = name.to_owned();
            let after = None;
            let mut query = CatalogFilter {
                filter,
                name,
                kinds: Vec::new(),
                keys: Vec::new(),
                unused: None,
                sort,
                is_descending,
                after,
                skip: 0,
                limit: 2,
            };
            let mut seen = Vec::new();
            loop {
                let page = list_page(
                    &QuerySnapshot { state: state.clone() },
                    &Caller::unrestricted(),
                    &query,
                    &cancellation,
                );
                let count = expected.split(' ').count();
                assert_eq!(page.total, query.after.is_none().then_some(count));
                seen.extend(page.rows.iter().map(|row| row.key.as_str().replace('\u{2}', "/")));
                query.after = page.next;
                if query.after.is_none() {
                    break;
                }
            }
            assert_eq!(
                seen.join(" "),
                expected,
                "{sort:?} {is_descending} {name}",
                name = query.name
            );
            let passed = CatalogFilter { skip: 2, limit: 1, after: None, ..query };
            let page = list_page(
                &QuerySnapshot { state: state.clone() },
                &Caller::unrestricted(),
                &passed,
                &cancellation,
            );
            let third = expected.split(' ').nth(2);
            let actual = page.rows.first().map(|row| row.key.as_str().replace('\u{2}', "/"));
            assert_eq!(actual.as_deref(), third);
        }
    }
}
