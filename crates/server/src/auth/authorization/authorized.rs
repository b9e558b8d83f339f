//! Type-level proof of authorization. Operations require an [`Allowed`], which
//! [`Caller::authorize`](crate::auth::Caller::authorize) creates.

use std::marker::PhantomData;
use std::ops::Deref;
use std::sync::Arc;

use quorate_core::command::ChangeItem;
use quorate_core::key::GroupKey;
use quorate_core::naming::ServiceKey;
use quorate_core::store::HistoryEntry;

use crate::auth::permissions::{Action, ResourceKind, ResourcePath};

/// Marker type for read access.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Read;

/// Marker type for write access.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Write;

/// Marker type for the administer action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Administer;

/// Marker type for the review action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Review;

/// Marker type for access to the masked view of a config, which read or masked read permission
/// grants. No operation that returns stored content, an MD5 or a size accepts it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Masked;

/// Marker type for the plan of a change, which read or write permission grants. It grants neither of
/// them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Preview;

/// Marker type for a request for a rollout. Write access includes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Submit;

/// A marker type for an [`Action`].
pub(crate) trait ActionMarker {
    const ACTION: Action;
}

impl ActionMarker for Read {
    const ACTION: Action = Action::Read;
}

impl ActionMarker for Write {
    const ACTION: Action = Action::Write;
}

impl ActionMarker for Administer {
    const ACTION: Action = Action::Administer;
}

impl ActionMarker for Review {
    const ACTION: Action = Action::Review;
}

/// A key, such as that of a config or service, on which an action can be authorized.
pub(crate) trait Resource {
    /// Returns the path that permission patterns are matched against.
    fn resource_path(&self) -> ResourcePath<'_>;
}

impl Resource for GroupKey {
    fn resource_path(&self) -> ResourcePath<'_> {
        let [namespace, group, name] = self.parts();
        ResourcePath { namespace, group, kind: ResourceKind::Config, name }
    }
}

impl Resource for ServiceKey {
    fn resource_path(&self) -> ResourcePath<'_> {
        let namespace = self.namespace();
        let group = self.group();
        let name = self.name();
        ResourcePath { namespace, group, kind: ResourceKind::Naming, name }
    }
}

/// A history entry requires the same permissions as its config.
impl Resource for Arc<HistoryEntry> {
    fn resource_path(&self) -> ResourcePath<'_> {
        self.key.resource_path()
    }
}

impl Resource for ChangeItem {
    fn resource_path(&self) -> ResourcePath<'_> {
        self.key().resource_path()
    }
}

/// One or more keys on which the action `A` has been authorized.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Allowed<A, K> {
    key: K,
    action: PhantomData<A>,
}

impl<A, K> Allowed<A, K> {
    pub(in crate::auth) const fn new(key: K) -> Self {
        Self { key, action: PhantomData }
    }

    /// Wraps a key without an authorization check, for the server's own work or a key that is
    /// already authorized. `tests/tidy` lists the permitted call sites.
    pub(crate) const fn unchecked(key: K) -> Self {
        Self::new(key)
    }

    pub(crate) fn into_key(self) -> K {
        self.key
    }
}

impl<K> From<Allowed<Write, K>> for Allowed<Submit, K> {
    fn from(allowed: Allowed<Write, K>) -> Self {
        Self::new(allowed.key)
    }
}

impl<A, K> Deref for Allowed<A, K> {
    type Target = K;

    fn deref(&self) -> &K {
        &self.key
    }
}
