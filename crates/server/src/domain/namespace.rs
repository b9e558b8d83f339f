//! Creates, lists, updates and removes namespace records, which give a namespace ID a name and
//! description. A namespace can contain configs without having a record.

use std::collections::BTreeMap;

use quorate_core::command::{Command, RemoveNamespace, Reply, SetNamespace};
use quorate_core::key::{GroupKey, KeyBounds, NamespaceId, PUBLIC_NAMESPACE};
use quorate_core::store::State;
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::operation::error::{OperationError, Subject};
use super::operation::key_ranges::{ANY, KeyRanges};
use super::operation::propose::propose;
use super::operation::scan_cancellation::Cancellation;
use crate::auth::{Action, Area, Caller};
use crate::domain::operation::policy_violation::PolicyViolation;

/// A namespace as it appears in listings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListedNamespace {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) description: String,
    /// Number of configs that the caller may read, not counting gray releases.
    pub(crate) configs: usize,
}

impl ListedNamespace {
    pub(crate) fn is_public(&self) -> bool {
        self.id == PUBLIC_NAMESPACE
    }
}

/// Counts, by namespace, the configs that the caller may read.
fn counts(
    state: &State,
    caller: &Caller,
    within: Option<&str>,
    cancellation: &Cancellation,
) -> BTreeMap<String, usize> {
    let reads_all = caller.is_unrestricted() || caller.is_admin();
    let count = |id: String| {
        let namespace = NamespaceId::parse(&id).ok()?;
        let configs = KeyRanges::new(caller, Some(&namespace), [ANY, ANY]).configs(state);
        if reads_all {
            return Some((id, configs.count()));
        }
        let configs = cancellation.until_canceled(configs);
        Some((id, configs.filter(|(key, _)| caller.can_list_masked(key)).count()))
    };
    used_within(state, within).into_iter().filter_map(count).collect()
}

/// Returns the namespaces that contain configs: all of them, or at most the one that `within` names.
fn used_within(state: &State, within: Option<&str>) -> Vec<String> {
    let Some(id) = within else { return used(state).collect() };
    let is_used = NamespaceId::parse(id).is_ok_and(|id| state.configs_in(&id).next().is_some());
    Vec::from_iter(is_used.then(|| id.to_owned()))
}

/// Returns whether the caller has a permission in the namespace or in `cluster/namespaces`.
fn is_visible(caller: &Caller, id: &str) -> bool {
    caller.can_access_namespace(id)
        || [Action::Read, Action::Write]
            .into_iter()
            .any(|it| caller.can_in_area(Area::Namespaces, it))
}

/// Lists the namespaces visible to the caller: the public one, then the created ones by ID. `within`
/// limits the list to one ID.
pub(crate) fn list(
    node: &Node,
    caller: &Caller,
    within: Option<&str>,
    cancellation: &Cancellation,
) -> Vec<ListedNamespace> {
    let state = node.store().snapshot();
    let counts = counts(&state, caller, within, cancellation);
    let count = |id: &str| counts.get(id).copied().unwrap_or_default();
    let public = ListedNamespace {
        id: PUBLIC_NAMESPACE.to_owned(),
        name: PUBLIC_NAMESPACE.to_owned(),
        description: "Default Namespace".to_owned(),
        configs: count(PUBLIC_NAMESPACE),
    };
    let is_selected = |id: &str| within.is_none_or(|it| it == id);
    let created = state.namespaces().filter(|namespace| is_selected(namespace.id.as_str()));
    let created = created.map(|namespace| ListedNamespace {
        id: namespace.id.as_str().to_owned(),
        name: namespace.name.to_string(),
        description: namespace.description.to_string(),
        configs: count(namespace.id.as_str()),
    });
    let all = std::iter::once(public).chain(created);
    all.filter(|listed| is_selected(&listed.id) && is_visible(caller, &listed.id)).collect()
}

/// Returns the IDs and names of the visible namespaces that were created or contain configs,
/// starting with the public one. `within` limits the list to one ID.
pub(crate) fn names(node: &Node, caller: &Caller, within: Option<&str>) -> Vec<(String, String)> {
    let state = node.store().snapshot();
    let is_selected = |id: &str| within.is_none_or(|it| it == id);
    let used = used_within(&state, within).into_iter();
    let mut all: BTreeMap<String, String> = used.map(|id| (id.clone(), id)).collect();
    for namespace in state.namespaces().filter(|it| is_selected(it.id.as_str())) {
        all.insert(namespace.id.as_str().to_owned(), namespace.name.to_string());
    }
    all.remove(PUBLIC_NAMESPACE);
    let public = (PUBLIC_NAMESPACE.to_owned(), PUBLIC_NAMESPACE.to_owned());
    let all = std::iter::once(public).chain(all);
    all.filter(|(id, _)| is_selected(id) && is_visible(caller, id)).collect()
}

/// Returns the namespaces that contain configs. After finding a config, it skips the rest of that
/// namespace, so it reads only one key per namespace.
pub(crate) fn used(state: &State) -> impl Iterator<Item = String> {
    let mut after = None;
    std::iter::from_fn(move || {
        let bounds = KeyBounds { after: after.as_ref(), before: None };
        let (key, _) = state.configs_between(bounds, None).next()?;
        let id = NamespaceId::parse(key.namespace()).ok()?;
        after = Some(GroupKey::namespace_end(&id));
        Some(id.as_str().to_owned())
    })
}

/// Counts, by namespace, the configs that the caller may read. Blocking.
pub(crate) fn config_counts(
    node: &Node,
    caller: &Caller,
    within: Option<&str>,
    cancellation: &Cancellation,
) -> BTreeMap<String, usize> {
    counts(&node.store().snapshot(), caller, within, cancellation)
}

/// Returns whether a namespace is public or was created, and is visible to the caller.
pub(crate) fn exists(node: &Node, caller: &Caller, id: &NamespaceId) -> bool {
    let is_present =
        id.as_str() == PUBLIC_NAMESPACE || node.store().snapshot().namespace(id).is_some();
    is_present && is_visible(caller, id.as_str())
}

/// Creates a namespace.
///
/// # Errors
/// [`OperationError::Exists`] if it already exists, or a write failure.
pub(crate) async fn create(
    node: &Node,
    id: NamespaceId,
    name: String,
    description: String,
    deadline: Instant,
) -> Result<Reply, OperationError> {
    let set = SetNamespace { id: id.clone(), name, description, is_new: true };
    propose(node, Subject::Namespace(id), Command::SetNamespace(set), deadline).await
}

/// Updates a namespace's name and description.
///
/// # Errors
/// [`OperationError::NotFound`] if it does not exist, or a write failure.
pub(crate) async fn edit(
    node: &Node,
    id: NamespaceId,
    name: String,
    description: String,
    deadline: Instant,
) -> Result<Reply, OperationError> {
    let set = SetNamespace { id: id.clone(), name, description, is_new: false };
    propose(node, Subject::Namespace(id), Command::SetNamespace(set), deadline).await
}

/// Returns whether a namespace has active gray releases, which can exist without a formal config.
/// This is checked before a removal is proposed, because apply does not check it.
fn has_gray_releases(state: &State, id: &NamespaceId) -> bool {
    state.gray_releases_in(id).any(|(_, releases)| releases.iter().any(|gray| gray.is_active()))
}

/// Removes a namespace record. Its configs remain readable.
///
/// # Errors
/// [`OperationError::InUse`] if it contains configs and `force` is false, [`OperationError::NotFound`] if it does
/// not exist, [`OperationError::Policy`] if it has a policy, or a write failure.
pub(crate) async fn remove(
    node: &Node,
    id: NamespaceId,
    force: bool,
    deadline: Instant,
) -> Result<Reply, OperationError> {
    node.read_barrier(deadline).await.map_err(OperationError::Read)?;
    let state = node.store().snapshot();
    if state.namespace(&id).is_some() {
        // Apply need not check this again: a removal changes no config, and leaves a concurrently
        // published policy in effect.
        if state.policy(id.as_str()).is_some() {
            let namespace = id.as_str().to_owned();
            return Err(PolicyViolation::NamespaceProtected { namespace }.into());
        }
        if !force && has_gray_releases(&state, &id) {
            return Err(OperationError::InUse);
        }
    }
    drop(state);
    let remove = RemoveNamespace { id: id.clone(), force };
    propose(node, Subject::Namespace(id), Command::RemoveNamespace(remove), deadline).await
}
