//! Finds the existing item that is closest to a missing one, among those that a viewer may read.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use quorate_core::key::{GroupKey, KeyBounds, NamespaceId, PUBLIC_NAMESPACE};
use quorate_core::store::State;
use quorate_raft::node::Node;

use crate::auth::{Action, Caller};
use crate::domain::clients::frameworks::dubbo_interface;
use crate::domain::clients::item::{ClientItemKind, ItemName, ItemSuggestion, NameDifference};
use crate::domain::clients::spelling::{self, digits_hash, normalized};
use crate::domain::discovery::services;

/// Maximum number of existing items of each kind that one query considers.
const MAX_ITEMS: usize = 200_000;
/// Maximum number of comparisons in one query.
const MAX_COMPARISONS: usize = 500_000;
/// Number of missing configs from which reading every namespace is faster than looking each one up.
const MAX_LOOKUPS: usize = 1000;
/// Number of names on each side of a missing one, in each sort order, that are checked for a typo.
const NEIGHBORS: usize = 8;

/// Returns the closest match for one item. Blocking.
pub(crate) fn closest_match(
    node: &Node,
    viewer: &Caller,
    item: &ItemName,
) -> Option<ItemSuggestion> {
    Suggester::load(node, viewer, &HashSet::from([item.clone()])).suggest(item)
}

/// The kind, the namespace and the [`digits_hash`] of the items that can be a typo for each other.
type NameFamily = (ClientItemKind, String, u64);

fn family(item: &ItemName) -> NameFamily {
    (item.kind, item.namespace.clone(), digits_hash(&item.name))
}

/// The [`normalized`] names of one family. A typo leaves either the start or the end of a name intact,
/// so the intended name is close to it in one of the two orders.
#[derive(Default)]
struct SortedNames {
    by_start: BTreeSet<String>,
    /// Each name is reversed.
    by_end: BTreeSet<String>,
}

/// An index of the existing items that some missing ones can be a mistake for, for one query.
#[derive(Default)]
pub(super) struct Suggester {
    /// The display name of each created namespace.
    namespaces: BTreeMap<String, String>,
    /// The IDs of all created namespaces, including those that the viewer may not see.
    created: HashSet<String>,
    /// The state that the index was loaded from.
    state: State,
    /// The items by their [`normalized`] name.
    items: BTreeMap<String, Vec<ItemName>>,
    names: HashMap<NameFamily, SortedNames>,
    /// Number of indexed items of each kind.
    counts: HashMap<ClientItemKind, usize>,
    results: HashMap<ItemName, Option<ItemSuggestion>>,
    comparisons: usize,
    pub(super) is_cut: bool,
}

impl Suggester {
    /// Indexes the namespaces that the missing items are in or were meant for. Of the other namespaces,
    /// it needs only the items with the same name.
    pub(super) fn load(node: &Node, viewer: &Caller, missing: &HashSet<ItemName>) -> Self {
        let state = node.store().snapshot();
        let visible = state.namespaces().filter(|it| viewer.can_access_namespace(it.id.as_str()));
        let mut this = Self::new(visible.map(|it| (it.id.as_str(), &*it.name)));
        this.created.extend(state.namespaces().map(|it| it.id.as_str().to_owned()));
        let of_kind =
            |kind: ClientItemKind| Vec::from_iter(missing.iter().filter(|it| it.kind == kind));
        this.load_configs(&state, viewer, &of_kind(ClientItemKind::Config));
        this.load_services(node, viewer, &of_kind(ClientItemKind::Service));
        this.state = state;
        this
    }

    /// Returns the namespaces that some items are in or were meant for.
    fn namespaces_of(&self, items: &[&ItemName]) -> HashSet<String> {
        let requested: HashSet<_> = items.iter().map(|it| it.namespace.as_str()).collect();
        let intended = requested.iter().filter_map(|it| self.intended_namespace(it));
        intended.map(str::to_owned).chain(requested.iter().map(|it| (*it).to_owned())).collect()
    }

    fn load_configs(&mut self, state: &State, viewer: &Caller, missing: &[&ItemName]) {
        if missing.is_empty() {
            return;
        }
        let own = self.namespaces_of(missing);
        let digits: BTreeSet<_> = missing.iter().map(|it| digits_hash(&it.name)).collect();
        for id in config_namespaces(state).filter(|id| viewer.can_access_namespace(id.as_str())) {
            let keys: Vec<_> = if missing.len() > MAX_LOOKUPS || own.contains(id.as_str()) {
                let all = state.configs_in(&id).map(|(key, _)| key);
                all.filter(|key| digits.contains(&digits_hash(key.data_id()))).cloned().collect()
            } else {
                let moved =
                    missing.iter().map(|it| GroupKey::parse(id.as_str(), &it.group, &it.name));
                moved.flatten().filter(|key| state.config(key).is_some()).collect()
            };
            self.extend(
                keys.iter().filter(|key| viewer.can(*key, Action::Read)).map(ItemName::new),
            );
        }
    }

    fn load_services(&mut self, node: &Node, viewer: &Caller, missing: &[&ItemName]) {
        if missing.is_empty() {
            return;
        }
        let own = self.namespaces_of(missing);
        let names: HashSet<_> = missing.iter().map(|it| it.name.as_str()).collect();
        let all = services::candidates(node, viewer, None);
        let near =
            all.iter().filter(|key| own.contains(key.namespace()) || names.contains(key.name()));
        self.extend(near.filter(|key| viewer.can(*key, Action::Read)).map(ItemName::new));
    }

    /// Creates an empty index from the IDs and display names of the namespaces.
    pub(super) fn new<'a>(namespaces: impl Iterator<Item = (&'a str, &'a str)>) -> Self {
        let all = namespaces.chain([(PUBLIC_NAMESPACE, PUBLIC_NAMESPACE)]);
        Self {
            namespaces: all.map(|(id, name)| (id.into(), name.into())).collect(),
            ..Self::default()
        }
    }

    pub(super) fn extend(&mut self, items: impl Iterator<Item = ItemName>) {
        for item in items {
            let count = self.counts.entry(item.kind).or_default();
            if *count == MAX_ITEMS {
                self.is_cut = true;
                return;
            }
            *count += 1;
            let name = normalized(&item.name);
            let sorted = self.names.entry(family(&item)).or_default();
            sorted.by_end.insert(reversed(&name));
            sorted.by_start.insert(name.clone());
            self.items.entry(name).or_default().push(item);
        }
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
        let found = self.namespaces.iter().find(|(id, name)| spelling::means(requested, id, name));
        found.map(|(id, _)| id.as_str())
    }

    /// Like [`Self::intended_namespace`], if `requested` cannot be anyone else's namespace: it has no
    /// config, and does not also resemble a namespace that the viewer may not see.
    pub(super) fn sole_intended_namespace(&self, requested: &str) -> Option<&str> {
        let intended = self.intended_namespace(requested)?;
        let has_configs = NamespaceId::parse(requested)
            .is_ok_and(|id| self.state.configs_in(&id).next().is_some());
        let mut hidden =
            self.state.namespaces().filter(|it| !self.namespaces.contains_key(it.id.as_str()));
        let is_ambiguous = hidden.any(|it| spelling::means(requested, it.id.as_str(), &it.name));
        (!has_configs && !is_ambiguous).then_some(intended)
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
        let candidates = self.candidates(missing);
        let count = candidates.len();
        let intended = self.intended_namespace(&missing.namespace);
        let ranked = candidates.into_iter().filter_map(|item| {
            let other_parts = [item.name != missing.name, item.group != missing.group];
            Some((compare(missing, item, intended)?, other_parts, item))
        });
        let result = ranked
            .min()
            .map(|(difference, _, item)| ItemSuggestion { difference, item: item.clone() });
        self.comparisons += 1 + count;
        self.results.insert(missing.clone(), result.clone());
        result
    }

    fn candidates(&self, missing: &ItemName) -> Vec<&ItemName> {
        let name = normalized(&missing.name);
        let mut names = BTreeSet::from([name.clone()]);
        if let Some(sorted) = self.names.get(&family(missing)) {
            names.extend(neighbors(&sorted.by_start, name.clone()).cloned());
            names.extend(neighbors(&sorted.by_end, reversed(&name)).map(|it| reversed(it)));
        }
        let is_close = |other: &&String| {
            let start = name.bytes().zip(other.bytes()).take_while(|(a, b)| a == b).count();
            let ends = name.bytes().rev().zip(other.bytes().rev());
            // `name` is longer if it has a misspelled extension.
            start + ends.take_while(|(a, b)| a == b).count() + 2 >= other.len()
        };
        names.iter().filter(is_close).filter_map(|name| self.items.get(name)).flatten().collect()
    }
}

fn reversed(name: &str) -> String {
    name.chars().rev().collect()
}

fn neighbors(all: &BTreeSet<String>, name: String) -> impl Iterator<Item = &String> {
    all.range(..name.clone()).rev().take(NEIGHBORS).chain(all.range(name..).take(NEIGHBORS))
}

/// Iterates over the namespaces that have a config, whether or not they were created.
fn config_namespaces(state: &State) -> impl Iterator<Item = NamespaceId> {
    let first_after = move |after: Option<&GroupKey>| {
        let (key, _) = state.configs_between(KeyBounds { after, before: None }, None).next()?;
        NamespaceId::parse(key.namespace()).ok()
    };
    std::iter::successors(first_after(None), move |id| {
        first_after(Some(&GroupKey::namespace_end(id)))
    })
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
