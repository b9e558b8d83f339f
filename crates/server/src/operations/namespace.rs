//! Namespaces: names for them. A configuration needs none.

use std::collections::BTreeMap;

use quorate_core::command::{Command, RemoveNamespace, Reply, SetNamespace};
use quorate_core::key::{GroupKey, NamespaceId, PUBLIC_NAMESPACE};
use quorate_core::store::State;
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::config::propose;
use super::waited::IsWaited;
use crate::access::{Action, Area, Caller};
use crate::failure::{Failure, Subject};

/// A namespace as it is listed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListedNamespace {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) description: String,
    /// Formal configurations in it.
    pub(crate) configs: usize,
}

impl ListedNamespace {
    pub(crate) fn is_public(&self) -> bool {
        self.id == PUBLIC_NAMESPACE
    }
}

/// Those that the caller may read.
fn counts(state: &State, caller: &Caller, is_waited: &IsWaited) -> BTreeMap<String, usize> {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for (key, _) in is_waited.during(state.configs()).filter(|(key, _)| caller.sees(*key)) {
        match counts.get_mut(key.namespace()) {
            Some(count) => *count += 1,
            None => drop(counts.insert(key.namespace().to_owned(), 1)),
        }
    }
    counts
}

/// Who may do something in a namespace knows of it, and who looks after all of them.
fn is_shown(caller: &Caller, id: &str) -> bool {
    caller.knows(id)
        || [Action::Read, Action::Write].into_iter().any(|it| caller.may_in(Area::Namespaces, it))
}

/// The public one, then those that were made, by id: those of which the caller may know.
pub(crate) fn list(node: &Node, caller: &Caller, is_waited: &IsWaited) -> Vec<ListedNamespace> {
    let state = node.store().freeze();
    let counts = counts(&state, caller, is_waited);
    let count = |id: &str| counts.get(id).copied().unwrap_or_default();
    let public = ListedNamespace {
        id: PUBLIC_NAMESPACE.to_owned(),
        name: PUBLIC_NAMESPACE.to_owned(),
        description: "Default Namespace".to_owned(),
        configs: count(PUBLIC_NAMESPACE),
    };
    let made = state.namespaces().map(|namespace| ListedNamespace {
        id: namespace.id.as_str().to_owned(),
        name: namespace.name.to_string(),
        description: namespace.description.to_string(),
        configs: count(namespace.id.as_str()),
    });
    let all = std::iter::once(public).chain(made);
    all.filter(|listed| is_shown(caller, &listed.id)).collect()
}

/// The ids and names of those that were made or hold configurations, the public one first, of which the caller may
/// know.
pub(crate) fn names(node: &Node, caller: &Caller) -> Vec<(String, String)> {
    let state = node.store().freeze();
    let mut all: BTreeMap<String, String> = used(&state).map(|id| (id.clone(), id)).collect();
    for namespace in state.namespaces() {
        all.insert(namespace.id.as_str().to_owned(), namespace.name.to_string());
    }
    all.remove(PUBLIC_NAMESPACE);
    let public = (PUBLIC_NAMESPACE.to_owned(), PUBLIC_NAMESPACE.to_owned());
    let all = std::iter::once(public).chain(all);
    all.filter(|(id, _)| is_shown(caller, id)).collect()
}

/// Those that hold configurations: from each it goes on behind it, and looks at no other key.
fn used(state: &State) -> impl Iterator<Item = String> {
    let mut after = None;
    std::iter::from_fn(move || {
        let (key, _) = state.configs_between((after.as_ref(), None), None).next()?;
        let id = NamespaceId::parse(key.namespace()).ok()?;
        after = Some(GroupKey::end_of(&id));
        Some(id.as_str().to_owned())
    })
}

/// How many configurations there are in each that the caller may read. Walks over all.
pub(crate) fn config_counts(
    node: &Node,
    caller: &Caller,
    is_waited: &IsWaited,
) -> BTreeMap<String, usize> {
    counts(&node.store().freeze(), caller, is_waited)
}

/// Whether it is the public one or was made, as far as the caller may know.
pub(crate) fn exists(node: &Node, caller: &Caller, id: &NamespaceId) -> bool {
    let is_there = id.as_str() == PUBLIC_NAMESPACE || node.store().freeze().namespace(id).is_some();
    is_there && is_shown(caller, id.as_str())
}

/// Makes a namespace.
///
/// # Errors
/// [`Failure::Exists`] when there is one; others.
pub(crate) async fn create(
    node: &Node,
    id: NamespaceId,
    name: String,
    description: String,
    deadline: Instant,
) -> Result<Reply, Failure> {
    let set = SetNamespace { id: id.clone(), name, description, is_new: true };
    propose(node, Subject::Namespace(id), Command::SetNamespace(set), deadline).await
}

/// Changes the texts of a namespace.
///
/// # Errors
/// [`Failure::Absent`] when there is none; others.
pub(crate) async fn edit(
    node: &Node,
    id: NamespaceId,
    name: String,
    description: String,
    deadline: Instant,
) -> Result<Reply, Failure> {
    let set = SetNamespace { id: id.clone(), name, description, is_new: false };
    propose(node, Subject::Namespace(id), Command::SetNamespace(set), deadline).await
}

/// Whether a namespace has gray releases in force, which may stand without a formal content. Not asked when the
/// removal is applied: earlier releases do not look for them.
async fn holds_releases(node: &Node, id: &NamespaceId, deadline: Instant) -> Result<bool, Failure> {
    node.read_barrier(deadline).await.map_err(Failure::Read)?;
    let state = node.store().freeze();
    let mut of_it = state.all_releases().filter(|(key, _)| key.namespace() == id.as_str());
    let is_held = of_it.any(|(_, releases)| releases.iter().any(|gray| gray.is_in_force()));
    Ok(is_held && state.namespace(id).is_some())
}

/// Removes a namespace; what is in it stays and can be read.
///
/// # Errors
/// [`Failure::InUse`] when it holds configurations and this is not forced; [`Failure::Absent`];
/// others.
pub(crate) async fn remove(
    node: &Node,
    id: NamespaceId,
    force: bool,
    deadline: Instant,
) -> Result<Reply, Failure> {
    if !force && holds_releases(node, &id, deadline).await? {
        return Err(Failure::InUse);
    }
    let remove = RemoveNamespace { id: id.clone(), force };
    propose(node, Subject::Namespace(id), Command::RemoveNamespace(remove), deadline).await
}
