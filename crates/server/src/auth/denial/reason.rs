//! Explains an authorization denial: the caller, and the permission that the caller lacks.

use std::fmt;
use std::sync::Arc;

use crate::auth::Session;
use crate::auth::login::limit::LOGIN_BLOCKED;
use crate::auth::permissions::{Action, Area, ResourceKind, ResourcePath};

/// The permission that a denied request needed.
#[derive(Debug, Clone)]
pub(in crate::auth) enum MissingPermission {
    /// The route accepts any authenticated user.
    Authentication,
    /// The route needs the action on at least one resource.
    AnyResource(Action),
    /// The action on one config, service, lock, MCP server or agent.
    Resource(Action, DeniedResource),
    /// The action on a config whose name the caller did not send and must not learn.
    UnnamedConfig(Action),
    /// The action on an MCP server that the caller knows only by its ID, or on any MCP server or
    /// agent.
    UnnamedAi(Action),
    Area(Action, Area),
    /// Any permission in the namespace.
    NamespaceAccess(String),
    NamespaceAdministration(String),
    PasswordChange,
}

/// The key of a denied resource.
#[derive(Debug, Clone)]
pub(in crate::auth) struct DeniedResource {
    /// The namespace and group, separated by a colon.
    scope: String,
    kind: ResourceKind,
    name: String,
}

/// A permission that would allow a denied request.
pub(crate) struct RequiredGrant {
    pub(crate) action: Action,
    /// The resource as it is written in a permission, such as `dev:GROUP:config/app`. `None` if any
    /// resource would do, or if it must not be revealed.
    pub(crate) resource: Option<String>,
}

impl MissingPermission {
    pub(in crate::auth) fn on(path: ResourcePath<'_>, action: Action) -> Self {
        let ResourcePath { namespace, group, kind, name } = path;
        let scope = format!("{namespace}:{group}");
        Self::Resource(action, DeniedResource { scope, kind, name: name.to_owned() })
    }

    pub(in crate::auth) fn required_grant(&self) -> Option<RequiredGrant> {
        let (action, resource) = match self {
            Self::Authentication | Self::PasswordChange => return None,
            Self::AnyResource(action) | Self::UnnamedConfig(action) | Self::UnnamedAi(action) => {
                (*action, None)
            }
            Self::Resource(action, DeniedResource { scope, kind, name }) => {
                (*action, Some(format!("{scope}:{}/{name}", kind.name())))
            }
            Self::Area(action, area) => (*action, Some(format!("cluster/{}", area.name()))),
            Self::NamespaceAccess(id) => (Action::Read, Some(format!("{id}:*:*"))),
            Self::NamespaceAdministration(id) => (Action::Administer, Some(format!("{id}:*:*"))),
        };
        Some(RequiredGrant { action, resource })
    }
}

impl fmt::Display for MissingPermission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Authentication => f.write_str("access to this route, which requires a login"),
            Self::AnyResource(action) => {
                write!(f, "{} permission on any config, service or lock", action.as_str())
            }
            Self::Resource(action, DeniedResource { scope, kind, name }) => {
                let (kind, name) = match kind {
                    ResourceKind::Config => ("config", format!("{scope}:{name}")),
                    ResourceKind::Naming => ("service", format!("{scope}:{name}")),
                    ResourceKind::Lock => ("lock", name.clone()),
                    ResourceKind::Ai => ("MCP server or agent", format!("{scope}:{name}")),
                };
                write!(
                    f,
                    "{} permission on {kind} {name:?}",
                    action.as_str(),
                    name = crate::codec::excerpt::excerpt(&name)
                )
            }
            Self::UnnamedConfig(action) => {
                write!(f, "{} permission on one of the affected configs", action.as_str())
            }
            Self::UnnamedAi(action) => {
                write!(f, "{} permission on the requested MCP servers or agents", action.as_str())
            }
            Self::Area(_, Area::Access) => f.write_str(
                "administrator privileges, which are required to view or change access control",
            ),
            Self::Area(action, area) => {
                write!(f, "{} permission on \"cluster/{}\"", action.as_str(), area.name())
            }
            Self::NamespaceAccess(id) => {
                write!(
                    f,
                    "any permission in namespace {id:?}",
                    id = crate::codec::excerpt::excerpt(&id)
                )
            }
            Self::NamespaceAdministration(id) => {
                write!(
                    f,
                    "administer permission on namespace {id:?}",
                    id = crate::codec::excerpt::excerpt(&id)
                )
            }
            Self::PasswordChange => f.write_str("permission to change this user's password"),
        }
    }
}

/// The cause of a denial. It is displayed as one sentence, which is sent to the denied caller.
#[derive(Debug, Clone)]
pub(in crate::auth) struct DenialReason {
    pub(in crate::auth) session: Arc<Session>,
    pub(in crate::auth) missing: MissingPermission,
}

impl DenialReason {
    /// Removes the resource name.
    pub(in crate::auth) fn redact(&mut self) {
        if let MissingPermission::Resource(action, DeniedResource { kind: ResourceKind::Ai, .. }) =
            self.missing
        {
            self.missing = MissingPermission::UnnamedAi(action);
        } else if let MissingPermission::Resource(action, ..) = self.missing {
            // Report `Write` instead of `Administer`, which would reveal that the config is in the
            // reserved group.
            let action = if action == Action::Administer { Action::Write } else { action };
            self.missing = MissingPermission::UnnamedConfig(action);
        }
    }
}

impl fmt::Display for DenialReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Session { user, credential, is_unrestricted, is_blocked, .. } = &*self.session;
        if *is_blocked {
            return f.write_str(LOGIN_BLOCKED);
        }
        // Name the credential only if it is an alphanumeric ID. Sessions from identity providers
        // and from Nacos tokens have no such ID.
        let has_id = credential.bytes().all(|byte| byte.is_ascii_alphanumeric());
        match (user.is_empty(), credential.is_empty()) {
            (true, true) => f.write_str("a caller with invalid or expired credentials"),
            (true, false) => f.write_str("a caller without credentials"),
            (false, true) if !is_unrestricted => f.write_str("the cluster secret"),
            (false, false) if !is_unrestricted && has_id => {
                write!(f, "the role-limited API token {credential} of user {user:?}")
            }
            (false, _) => write!(f, "user {user:?}"),
        }?;
        write!(f, " does not have {}", self.missing)
    }
}
