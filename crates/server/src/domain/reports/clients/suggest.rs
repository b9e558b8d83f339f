//! Finds the existing item that is closest to a missing one, among those that a viewer may read.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use quorate_core::key::{KeyBounds, PUBLIC_NAMESPACE};
use quorate_raft::node::Node;

use crate::auth::{Action, Caller};
use crate::domain::clients::frameworks::dubbo_interface;
use crate::domain::clients::item::{ClientItemKind, ItemName, ItemSuggestion, NameDifference};
use crate::domain::clients::spelling::{self, normalized};
use crate::domain::discovery::services;

/// Maximum number of existing items of each kind that one query considers.
const MAX_ITEMS: usize = 200_000;
/// Maximum number of comparisons in one query.
const MAX_COMPARISONS: usize = 500_000;
/// Number of names on each side of a missing one, in each sort order, that are checked for a typo.
const NEIGHBORS: usize = 8;

/// Returns the closest match for one item. Blocking.
pub(crate) fn closest_match(
    node: &Node,
    viewer: &Caller,
    item: &ItemName,
) -> Option<ItemSuggestion> {
    Suggester::load(node, viewer, &HashSet::from([item.kind])).suggest(item)
}

/// An index of the existing items, for one query.
#[derive(Default)]
pub(super) struct Suggester {
    /// The display name of each created namespace.
    namespaces: BTreeMap<String, String>,
    /// The IDs of all created namespaces, including those that the viewer may not see.
    created: HashSet<String>,
    /// The items by their [`normalized`] name.
    items: BTreeMap<String, Vec<ItemName>>,
    /// The keys of `items`, reversed. A typo leaves either the start or the end of a name intact, so
    /// the intended name is close to it in one of the two orders.
    reversed: BTreeMap<String, String>,
    results: HashMap<ItemName, Option<ItemSuggestion>>,
    comparisons: usize,
    pub(super) is_cut: bool,
}

impl Suggester {
    pub(super) fn load(node: &Node, viewer: &Caller, kinds: &HashSet<ClientItemKind>) -> Self {
        let state = node.store().snapshot();
        let visible = state.namespaces().filter(|it| viewer.can_access_namespace(it.id.as_str()));
        let mut this = Self::new(visible.map(|it| (it.id.as_str(), &*it.name)));
        this.created.extend(state.namespaces().map(|it| it.id.as_str().to_owned()));
        if kinds.contains(&ClientItemKind::Config) {
            let all = state.configs_between(KeyBounds { after: None, before: None }, None);
            let readable = all.map(|(key, _)| key).filter(|key| viewer.can(*key, Action::Read));
            this.extend(readable.map(ItemName::new));
        }
        if kinds.contains(&ClientItemKind::Service) {
            let all = services::all_unchecked(node, None);
            this.extend(all.iter().filter(|key| viewer.can(*key, Action::Read)).map(ItemName::new));
        }
        this
    }

    /// Creates an empty index from the IDs and display names of the namespaces.
    pub(super) fn new<'a>(namespaces: impl Iterator<Item = (&'a str, &'a str)>) -> Self {
        let all = namespaces.chain([(PUBLIC_NAMESPACE, PUBLIC_NAMESPACE)]);
        Self {
            namespaces: all.map(|(id, name)| (id.into(), name.into())).collect(),
            ..Self::default()
        }
    }

    pub(super) fn extend(&mut self, mut items: impl Iterator<Item = ItemName>) {
        for item in items.by_ref().take(MAX_ITEMS) {
            let same_name = self.items.entry(normalized(&item.name)).or_insert_with_key(|name| {
                self.reversed.insert(name.chars().rev().collect(), name.clone());
                Vec::new()
            });
            same_name.push(item);
        }
        self.is_cut |= items.next().is_some();
    }

    /// Returns whether `existing` was created explicitly, and `requested` was not.
    pub(super) fn is_only_created(&self, existing: &str, requested: &str) -> bool {
        existing != PUBLIC_NAMESPACE
            && self.namespaces.contains_key(existing)
            && !self.namespaces.contains_key(requested)
    }

    /// Returns the ID that was meant, if `requested` is a display name or a misspelled ID.
    pub(super) fn intended_namespace(&self, requested: &str) -> Option<&str> {
        if self.namespaces.contains_key(requested) || self.created.contains(requested) {
            return None;
        }
        let found = self.namespaces.iter().find(|(id, name)| {
            name.eq_ignore_ascii_case(requested)
                || spelling::difference(requested, id) == Some(NameDifference::Spelling)
        });
        found.map(|(id, _)| id.as_str())
    }

    pub(super) fn exists(&self, item: &ItemName) -> bool {
        self.items.get(&normalized(&item.name)).is_some_and(|all| all.contains(item))
    }

    /// Returns another version of a Dubbo interface, unless the requested version exists.
    pub(super) fn other_version(&self, missing: &ItemName) -> Option<ItemSuggestion> {
        let (interface, version) = dubbo_interface(&missing.name).filter(|it| it.1 != "*")?;
        let prefix = normalized(&format!("providers:{interface}:"));
        let named = self.items.range(prefix.clone()..).take_while(|it| it.0.starts_with(&prefix));
        let mut all = named.flat_map(|it| it.1).filter(|it| it.namespace == missing.namespace);
        let has_version =
            all.clone().any(|it| dubbo_interface(&it.name) == Some((interface, version)));
        let item = all.next().filter(|_| !has_version)?.clone();
        Some(ItemSuggestion { difference: NameDifference::Similar, item })
    }

    pub(super) fn suggest(&mut self, missing: &ItemName) -> Option<ItemSuggestion> {
        if let Some(result) = self.results.get(missing) {
            return result.clone();
        }
        if self.comparisons >= MAX_COMPARISONS {
            self.is_cut = true;
            return None;
        }
        let candidates = self.candidates(&normalized(&missing.name));
        let count = candidates.len();
        let intended = self.intended_namespace(&missing.namespace);
        let ranked = candidates.into_iter().filter_map(|item| {
            Some((compare(missing, item, intended)?, item.name != missing.name, item))
        });
        let result = ranked
            .min()
            .map(|(difference, _, item)| ItemSuggestion { difference, item: item.clone() });
        self.comparisons += 1 + count;
        self.results.insert(missing.clone(), result.clone());
        result
    }

    fn candidates(&self, name: &str) -> Vec<&ItemName> {
        let by_start = neighbors(&self.items, name.to_owned()).map(|(name, _)| name);
        let by_end = neighbors(&self.reversed, name.chars().rev().collect()).map(|(_, name)| name);
        let is_close = |other: &&String| {
            let start = name.bytes().zip(other.bytes()).take_while(|(a, b)| a == b).count();
            let ends = name.bytes().rev().zip(other.bytes().rev());
            // `name` is longer if it has a misspelled extension.
            start + ends.take_while(|(a, b)| a == b).count() + 2 >= other.len()
        };
        let names: BTreeSet<_> = by_start.chain(by_end).filter(is_close).collect();
        names.into_iter().filter_map(|name| self.items.get(name)).flatten().collect()
    }
}

fn neighbors<V>(map: &BTreeMap<String, V>, key: String) -> impl Iterator<Item = (&String, &V)> {
    map.range(..key.clone()).rev().take(NEIGHBORS).chain(map.range(key..).take(NEIGHBORS))
}

/// Returns how an existing item differs from a missing one, or `None` if they are unrelated.
fn compare(missing: &ItemName, item: &ItemName, intended: Option<&str>) -> Option<NameDifference> {
    if item.kind != missing.kind || item == missing {
        return None;
    }
    let has_name = || normalized(&item.name) == normalized(&missing.name);
    if intended == Some(&item.namespace) {
        has_name().then_some(NameDifference::NamespaceId)
    } else if item.namespace != missing.namespace {
        (item.name == missing.name && item.group == missing.group)
            .then_some(NameDifference::Namespace)
    } else if item.group != missing.group {
        has_name().then_some(NameDifference::Group)
    } else {
        spelling::difference(&missing.name, &item.name)
    }
}
