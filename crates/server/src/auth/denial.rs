//! Explains an authorization denial: the caller, and the permission that the caller lacks.

use std::fmt;
use std::sync::Arc;

use super::Session;
use super::policy::{Action, Area, ResourceKind, ResourcePath};

/// The permission that a denied request needed.
#[derive(Debug, Clone)]
pub(super) enum MissingPermission {
    /// The route accepts any authenticated user.
    Authentication,
    /// The route needs the action on at least one resource.
    AnyResource(Action),
    /// The action on one config, service or lock.
    Resource(Action, ResourceKind, String),
    /// The action on a config whose name the caller did not send and must not learn.
    UnnamedConfig(Action),
    Area(Action, Area),
    /// Any permission in the namespace.
    NamespaceAccess(String),
    NamespaceAdministration(String),
    PasswordChange,
}

impl MissingPermission {
    pub(super) fn on(path: ResourcePath<'_>, action: Action) -> Self {
        let ResourcePath { namespace, group, kind, name } = path;
        let name = match kind {
            ResourceKind::Config | ResourceKind::Naming => format!("{namespace}:{group}:{name}"),
            ResourceKind::Lock => name.to_owned(),
        };
        Self::Resource(action, kind, name)
    }
}

impl fmt::Display for MissingPermission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Authentication => f.write_str("access to this route, which requires a login"),
            Self::AnyResource(action) => {
                write!(f, "{} permission on any config, service or lock", action.as_str())
            }
            Self::Resource(action, kind, name) => {
                let kind = match kind {
                    ResourceKind::Config => "config",
                    ResourceKind::Naming => "service",
                    ResourceKind::Lock => "lock",
                };
                write!(f, "{} permission on {kind} {name:?}", action.as_str())
            }
            Self::UnnamedConfig(action) => {
                write!(f, "{} permission on one of the affected configs", action.as_str())
            }
            Self::Area(_, Area::Access) => f.write_str(
                "administrator privileges, which are required to view or change access control",
            ),
            Self::Area(action, area) => {
                write!(f, "{} permission on \"cluster/{}\"", action.as_str(), area.name())
            }
            Self::NamespaceAccess(id) => write!(f, "any permission in namespace {id:?}"),
            Self::NamespaceAdministration(id) => {
                write!(f, "administer permission on namespace {id:?}")
            }
            Self::PasswordChange => f.write_str("permission to change this user's password"),
        }
    }
}

/// The cause of a denial. It is displayed as one sentence, which is sent to the denied caller.
#[derive(Debug, Clone)]
pub(super) struct DenialReason {
    pub(super) session: Arc<Session>,
    pub(super) missing: MissingPermission,
}

impl DenialReason {
    /// Removes the resource name.
    pub(super) fn redact(&mut self) {
        if let MissingPermission::Resource(action, ..) = self.missing {
            // The need for `Administer` would reveal that the config is in the reserved group.
            let action = if action == Action::Administer { Action::Write } else { action };
            self.missing = MissingPermission::UnnamedConfig(action);
        }
    }
}

impl fmt::Display for DenialReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Session { user, credential, is_unrestricted: is_whole, .. } = &*self.session;
        // Sessions from identity providers and from Nacos tokens have no alphanumeric credential ID.
        let has_id = credential.bytes().all(|byte| byte.is_ascii_alphanumeric());
        match (user.is_empty(), credential.is_empty()) {
            (true, true) => f.write_str("a caller with invalid or expired credentials"),
            (true, false) => f.write_str("a caller without credentials"),
            (false, true) if !is_whole => f.write_str("the cluster secret"),
            (false, false) if !is_whole && has_id => {
                write!(f, "the role-limited API token {credential} of user {user:?}")
            }
            (false, _) => write!(f, "user {user:?}"),
        }?;
        write!(f, " does not have {}", self.missing)
    }
}
