//! The IDs of MCP servers by name, derived from the contents of their version indexes.
//!
//! Writes do not touch the index. Instead, each lookup first reads the config history entries that
//! were added since the previous lookup, and parses the version indexes among their keys. The
//! history is replicated state, so this covers every kind of write and installed snapshots. A
//! namespace is scanned on its first lookup, and again if the history has a gap.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_core::content::Md5;
use quorate_core::key::{Group, GroupKey, NamespaceId};
use quorate_core::model::config::ConfigEntry;
use quorate_core::store::{State, Store};

use super::mcp::layout::{INDEX_GROUP, INDEX_SUFFIX};
use super::mcp::model::McpIndex;

/// Maximum number of history entries that one lookup reads. Beyond it, a scan is cheaper.
const MAX_BACKLOG: u64 = 200_000;

/// A config in the group of version indexes.
struct IndexedDocument {
    md5: Md5,
    /// The server's name, or `None` if the document is malformed.
    name: Option<Arc<str>>,
}

/// The MCP servers of one namespace. It holds only keys and names, of bounded length.
#[derive(Default)]
pub(super) struct NamespaceNames {
    documents: HashMap<GroupKey, IndexedDocument>,
    /// The keys of the version indexes that have each name. The first one is used.
    by_name: BTreeMap<Arc<str>, BTreeSet<GroupKey>>,
    malformed: BTreeSet<GroupKey>,
    /// Whether the namespace has been scanned since the last gap in the history.
    is_current: bool,
}

impl NamespaceNames {
    /// Returns the keys of the version indexes with this name, lowest ID first.
    pub(super) fn find(&self, name: &str) -> Vec<GroupKey> {
        self.by_name.get(name).into_iter().flatten().cloned().collect()
    }

    /// Iterates over the names in order, each with the keys of its version indexes.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &BTreeSet<GroupKey>)> {
        self.by_name.iter()
    }

    pub(super) fn malformed(&self) -> impl Iterator<Item = &GroupKey> {
        self.malformed.iter()
    }

    /// Brings one document up to date. It is parsed only if its content has changed.
    fn refresh(&mut self, key: &GroupKey, entry: Option<&ConfigEntry>) {
        if self.documents.get(key).map(|it| it.md5) == entry.map(ConfigEntry::md5) {
            return;
        }
        self.malformed.remove(key);
        let previous = self.documents.remove(key).and_then(|it| it.name);
        if let Some(name) = &previous
            && let Some(keys) = self.by_name.get_mut(name)
        {
            keys.remove(key);
            if keys.is_empty() {
                self.by_name.remove(name);
            }
        }
        let Some(entry) = entry else { return };
        let index = McpIndex::parse(key, entry).ok();
        let index = index.filter(|_| key.data_id().ends_with(INDEX_SUFFIX));
        let name = index.map(|index| Arc::<str>::from(index.name));
        if let Some(name) = &name {
            let keys = self.by_name.entry(Arc::clone(name)).or_default();
            keys.insert(key.clone());
            if keys.len() > 1 && previous.as_ref() != Some(name) {
                tracing::warn!(%key, %name, "duplicate MCP server name; using the lowest ID");
            }
        } else {
            tracing::warn!(%key, "malformed MCP version index; ignoring it");
            self.malformed.insert(key.clone());
        }
        self.documents.insert(key.clone(), IndexedDocument { md5: entry.md5(), name });
    }

    fn scan(&mut self, state: &State, namespace: &NamespaceId) {
        let deleted = self.documents.keys().filter(|key| state.config(key).is_none());
        let deleted: Vec<_> = deleted.cloned().collect();
        deleted.iter().for_each(|key| self.refresh(key, None));
        if let Ok(group) = Group::parse(INDEX_GROUP) {
            let documents = state.configs_in_group(namespace, &group);
            documents.for_each(|(key, entry)| self.refresh(key, Some(entry)));
        }
        self.is_current = true;
    }
}

#[derive(Default)]
struct IndexedNamespaces {
    /// Only namespaces with documents are kept, so requests for others use no memory.
    namespaces: HashMap<Box<str>, NamespaceNames>,
    /// The ID of the last history entry that the namespaces reflect, or `None` if the state recorded no
    /// history yet.
    history_id: Option<u64>,
}

impl IndexedNamespaces {
    fn catch_up(&mut self, state: &State) {
        let floor = state.history_loss(|_| true).floor.id;
        let newest = state.all_history().next_back().map_or(floor, |entry| entry.id.max(floor));
        let has_history = state.records_history();
        let previous = std::mem::replace(&mut self.history_id, has_history.then_some(newest));
        // Entries above the floor are removed only while their config has a newer entry, so every
        // changed key is still in the history.
        let is_complete =
            |seen: &u64| (floor..=newest).contains(seen) && newest - seen <= MAX_BACKLOG;
        let Some(seen) = previous.filter(is_complete) else {
            self.namespaces.values_mut().for_each(|names| names.is_current = false);
            return;
        };
        for entry in state.all_history().rev().take_while(|entry| entry.id > seen) {
            let [namespace, group, _] = entry.key.parts();
            if group == INDEX_GROUP
                && let Some(names) = self.namespaces.get_mut(namespace)
            {
                names.refresh(&entry.key, state.config(&entry.key));
                if names.documents.is_empty() {
                    self.namespaces.remove(namespace);
                }
            }
        }
    }
}

/// The names of the MCP servers in all namespaces.
#[derive(Default)]
pub(super) struct McpNameIndex(Mutex<IndexedNamespaces>);

impl McpNameIndex {
    /// Calls `read` with a namespace's current names. Returns its result and the state that the
    /// names were derived from.
    pub(super) fn read<T>(
        &self,
        store: &Store,
        namespace: &NamespaceId,
        read: impl FnOnce(&NamespaceNames) -> T,
    ) -> (T, State) {
        let mut index = self.0.lock();
        // Taken under the lock, so that the index never moves back to an older state.
        let state = store.snapshot();
        index.catch_up(&state);
        if let Some(names) = index.namespaces.get(namespace.as_str()).filter(|it| it.is_current) {
            return (read(names), state);
        }
        let mut names = index.namespaces.remove(namespace.as_str()).unwrap_or_default();
        names.scan(&state, namespace);
        let output = read(&names);
        if !names.documents.is_empty() {
            index.namespaces.insert(namespace.as_str().into(), names);
        }
        (output, state)
    }
}

#[cfg(test)]
mod tests;
