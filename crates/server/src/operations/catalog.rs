//! The config list with filtering, sorting and cursor pagination. Blocking.
//!
//! Continuing in key order reads only as far as the page reaches. Any other order scans all
//! matches.

use std::cmp::Ordering;

use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::kind::config::ConfigDatum;
use quorate_core::store::State;
use quorate_raft::node::Node;

use super::search::{Filter, Within};
use super::waited::IsWaited;
use crate::access::Caller;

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

/// A row's sort value.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Value {
    None,
    /// Unix time in milliseconds.
    Time(u64),
    Text(String),
}

/// A position in the list. It stays valid if its row is deleted.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CatalogCursor {
    pub(crate) value: Value,
    pub(crate) key: GroupKey,
}

/// The request for one page.
#[derive(Debug, Clone)]
pub(crate) struct CatalogFilter {
    pub(crate) filter: Filter,
    /// A lowercase substring of the group or data ID. Empty matches anything.
    pub(crate) name: String,
    pub(crate) sort: Sort,
    pub(crate) is_descending: bool,
    /// The end of the previous page. If it is `None`, all matches are counted.
    pub(crate) after: Option<CatalogCursor>,
    /// Number of rows to skip.
    pub(crate) skip: usize,
    pub(crate) most: usize,
}

/// A config in the list.
#[derive(Debug, Clone)]
pub(crate) struct CatalogRow {
    pub(crate) key: GroupKey,
    pub(crate) datum: ConfigDatum,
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

type StoredConfig<'a> = (&'a GroupKey, &'a ConfigDatum);

impl CatalogFilter {
    fn within(&self) -> Option<&NamespaceId> {
        match &self.filter.within {
            Within::One(namespace) => Some(namespace),
            Within::Matching(_) => None,
        }
    }

    fn covers(&self, (key, datum): StoredConfig<'_>) -> bool {
        let has_name = |text: &str| text.to_lowercase().contains(&self.name);
        let is_named = self.name.is_empty() || has_name(key.data_id()) || has_name(key.group());
        is_named && self.filter.covers(key, datum)
    }

    fn value(&self, (key, datum): StoredConfig<'_>) -> Value {
        match self.sort {
            Sort::Name => Value::None,
            Sort::DataId => Value::Text(key.data_id().to_owned()),
            Sort::Time => Value::Time(datum.modified().0),
            Sort::User => Value::Text(datum.detail().writer.user),
        }
    }

    fn compare(&self, one: (&Value, &GroupKey), other: (&Value, &GroupKey)) -> Ordering {
        let ordering = one.cmp(&other);
        if self.is_descending { ordering.reverse() } else { ordering }
    }
}

/// Returns one page of the matching configs that the caller may read.
pub(crate) fn step(
    node: &Node,
    caller: &Caller,
    wanted: &CatalogFilter,
    is_waited: &IsWaited,
) -> CatalogPage {
    step_in(&node.store().freeze(), caller, wanted, is_waited)
}

fn step_in(
    state: &State,
    caller: &Caller,
    wanted: &CatalogFilter,
    is_waited: &IsWaited,
) -> CatalogPage {
    let covers = |held: &StoredConfig<'_>| wanted.covers(*held) && caller.sees(held.0);
    let covers = (covers, is_waited);
    let (mut held, total) = if wanted.sort == Sort::Name {
        by_name(state, wanted, covers)
    } else {
        by_value(state, wanted, covers)
    };
    let has_more = held.len() > wanted.most;
    held.truncate(wanted.most);
    let last = held.last().filter(|_| has_more);
    let next = last.map(|held| CatalogCursor { value: wanted.value(*held), key: held.0.clone() });
    let row = |(key, datum): StoredConfig<'_>| CatalogRow {
        key: key.clone(),
        datum: datum.clone(),
        has_gray: state.releases(key).is_some_and(|all| all.iter().any(|it| it.is_in_force())),
        may_write: caller.may_write(key),
    };
    CatalogPage { total, rows: held.into_iter().map(row).collect(), next }
}

/// A page's rows plus one more if it exists, and the total number of matches.
type Rows<'a> = (Vec<StoredConfig<'a>>, Option<usize>);

fn by_name<'a>(
    state: &'a State,
    wanted: &CatalogFilter,
    (covers, is_waited): (impl Fn(&StoredConfig<'a>) -> bool, &IsWaited),
) -> Rows<'a> {
    let after = wanted.after.as_ref().map(|place| &place.key);
    let between = if wanted.is_descending { (None, after) } else { (after, None) };
    let all = state.configs_between(between, wanted.within());
    let all: Box<dyn Iterator<Item = StoredConfig<'a>>> =
        if wanted.is_descending { Box::new(all.rev()) } else { Box::new(all) };
    let all = is_waited.during(all).filter(covers);
    if after.is_some() {
        return (all.skip(wanted.skip).take(wanted.most + 1).collect(), None);
    }
    let (mut held, mut total) = (Vec::new(), 0);
    for row in all {
        if total >= wanted.skip && held.len() <= wanted.most {
            held.push(row);
        }
        total += 1;
    }
    (held, Some(total))
}

fn by_value<'a>(
    state: &'a State,
    wanted: &CatalogFilter,
    (covers, is_waited): (impl Fn(&StoredConfig<'a>) -> bool, &IsWaited),
) -> Rows<'a> {
    let is_behind = |value: &Value, key: &GroupKey| {
        let after = wanted.after.as_ref();
        after.is_none_or(|after| {
            wanted.compare((value, key), (&after.value, &after.key)) == Ordering::Greater
        })
    };
    let all = state.configs_between((None, None), wanted.within());
    let all = is_waited.during(all).filter(covers);
    let valued = all.map(|held| (wanted.value(held), held));
    let mut valued: Vec<_> = valued.filter(|(value, held)| is_behind(value, held.0)).collect();
    let total = wanted.after.is_none().then_some(valued.len());
    let compare = |one: &(Value, StoredConfig<'a>), other: &(Value, StoredConfig<'a>)| {
        wanted.compare((&one.0, one.1.0), (&other.0, other.1.0))
    };
    // Move the needed rows to the front and sort only those.
    let end = wanted.skip.saturating_add(wanted.most + 1);
    if end < valued.len() {
        valued.select_nth_unstable_by(end, compare);
        valued.truncate(end);
    }
    valued.sort_unstable_by(compare);
    (valued.into_iter().skip(wanted.skip).map(|(_, held)| held).collect(), total)
}

#[cfg(test)]
mod tests {
    use quorate_core::command::{
        Cause, Command, Describe, Presence, Proposal, ProposalId, Publish, Writer,
    };
    use quorate_core::content::{ContentType, Md5};
    use quorate_core::time::{Revision, Stamp};

    use super::super::search::TextMatcher;
    use super::super::waited::Waited;
    use super::*;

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
            let writer = Writer { user: user.to_owned(), ip: String::new() };
            let command = Command::Publish(Publish {
                key,
                content: "content".into(),
                md5: Md5::of(b"content"),
                content_type: ContentType::Text,
                describe: Describe::default(),
                writer,
                expected: None,
                presence: Presence::Any,
                cause: Cause::Publish,
            });
            // Pairs of configs share a timestamp.
            let time = Stamp::at(1000 + at / 2);
            state.apply(Revision(at), &Proposal { id: ProposalId::default(), time, command });
        }
        state
    }

    #[test]
    fn steps_lead_through_all_rows_once_in_every_order() {
        let (state, waited) = (state(), Waited::default());
        let is_waited = waited.watch();
        for (sort, is_descending, name, within, want) in [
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
                Some(id) => Within::One(NamespaceId::parse(id).unwrap()),
                None => Within::Matching(TextMatcher::Any),
            };
            let filter = Filter {
                within,
                data_id: TextMatcher::Any,
                group: TextMatcher::Any,
                app: TextMatcher::Any,
                content: TextMatcher::Any,
                tags: Vec::new(),
                types: Vec::new(),
            };
            let (name, after) = (name.to_owned(), None);
            let mut wanted =
                CatalogFilter { filter, name, sort, is_descending, after, skip: 0, most: 2 };
            let mut seen = Vec::new();
            loop {
                let step = step_in(&state, &Caller::anybody(), &wanted, &is_waited);
                let count = want.split(' ').count();
                assert_eq!(step.total, wanted.after.is_none().then_some(count));
                seen.extend(step.rows.iter().map(|row| row.key.as_str().replace('\u{2}', "/")));
                wanted.after = step.next;
                if wanted.after.is_none() {
                    break;
                }
            }
            assert_eq!(seen.join(" "), want, "{sort:?} {is_descending} {name}", name = wanted.name);
            let passed = CatalogFilter { skip: 2, most: 1, after: None, ..wanted };
            let step = step_in(&state, &Caller::anybody(), &passed, &is_waited);
            let third = want.split(' ').nth(2);
            let got = step.rows.first().map(|row| row.key.as_str().replace('\u{2}', "/"));
            assert_eq!(got.as_deref(), third);
        }
    }
}
