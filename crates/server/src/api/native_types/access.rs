//! The bodies of `/quorate/v1/access` and `/quorate/v1/me`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::auth::DenialSummary;
use crate::auth::records::AuthMode;
use crate::domain::access::import::AccessImport;

/// The body of `POST /quorate/v1/access`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum AccessChange {
    Mode {
        mode: AuthMode,
        /// Switch to enforce mode even if some current clients would then be denied.
        #[serde(default)]
        anyway: bool,
    },
    AddUser {
        name: String,
        /// The new user's password. If `None`, an API token is generated and serves as the
        /// password.
        password: Option<String>,
        #[serde(default)]
        is_admin: bool,
    },
    RemoveUser {
        name: String,
    },
    SetPassword {
        name: String,
        password: Option<String>,
        #[serde(default)]
        overlap_seconds: u64,
    },
    SetDisabled {
        name: String,
        is_disabled: bool,
    },
    Bind {
        role: String,
        name: String,
    },
    Unbind {
        role: String,
        name: Option<String>,
    },
    Grant {
        role: String,
        resource: String,
        action: String,
    },
    Revoke {
        role: String,
        resource: String,
        action: String,
    },
    AddToken {
        name: String,
        roles: Option<BTreeSet<String>>,
        seconds: u64,
    },
    RevokeToken {
        id: String,
    },
    RotateKeys,
    AddIssuer {
        name: String,
        url: String,
        #[serde(default)]
        audience: String,
        /// The JWT claims that a token must have, as pairs of claim name and value pattern.
        claims: Vec<(String, String)>,
        roles: BTreeSet<String>,
        // Older releases reject the remaining fields, so they are sent only when used.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_for_login: bool,
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        scopes: BTreeSet<String>,
        /// Additional parameters of the OIDC authorization request, as pairs of name and value.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        auth_params: Vec<(String, String)>,
    },
    RemoveIssuer {
        name: String,
    },
    Import(AccessImport),
}

/// The result of an [`AccessChange`] other than an import.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct AccessChangeResult {
    /// False if the change was a removal and its item did not exist. The oldest releases omit this
    /// field.
    pub done: Option<bool>,
    /// The API token that the change generated.
    pub secret: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The response of `GET /quorate/v1/access`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct AccessList<U = UserSummary, R = RoleSummary, T = TokenSummary, I = IssuerSummary> {
    pub mode: Option<AuthMode>,
    /// A description of the effective auth mode on the responding node, such as "access control is
    /// enforced".
    pub here: String,
    pub users: Vec<U>,
    pub roles: Vec<R>,
    pub tokens: Vec<T>,
    pub issuers: Vec<I>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct UserSummary {
    pub name: String,
    pub is_admin: bool,
    pub is_disabled: bool,
    pub roles: BTreeSet<String>,
    pub has_password: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RoleSummary {
    pub name: String,
    pub permissions: Vec<PermissionSummary>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PermissionSummary {
    pub resource: String,
    pub action: String,
    /// Whether `resource` is a valid pattern. If not, the permission grants nothing.
    pub is_understood: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct TokenSummary {
    pub id: String,
    /// The name of the user that the token belongs to.
    pub name: String,
    /// The roles that the token is limited to. `None` grants all of the user's permissions.
    pub roles: Option<BTreeSet<String>>,
    pub is_password: bool,
    /// The expiry time, in Unix seconds.
    pub until: Option<u64>,
    /// The last use, in Unix seconds. Omitted unless requested, and null if the token is unused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub used: Option<Option<u64>>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct IssuerSummary {
    pub name: String,
    pub url: String,
    pub audience: String,
    pub claims: BTreeMap<String, String>,
    pub roles: BTreeSet<String>,
    pub is_for_login: bool,
    pub(crate) scopes: BTreeSet<String>,
    pub(crate) auth_params: BTreeMap<String, String>,
}

/// The response of `GET /quorate/v1/access/refusals`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct DenialList {
    pub refusals: Vec<DenialSummary>,
    /// Number of nodes that did not respond.
    pub silent_nodes: usize,
}

/// The response of `GET /quorate/v1/me`. Actions are strings of permission letters, such as `rw`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct CallerInfo {
    /// The caller's user name. Empty for an anonymous caller, and while access control is off.
    pub user: String,
    pub is_admin: bool,
    pub mode: String,
    /// The permitted actions on each `cluster/AREA` resource, by area name.
    pub areas: Map<String, Value>,
    /// The actions permitted on at least one resource of each visible namespace.
    pub namespaces: Map<String, Value>,
    /// The permitted actions on the config, service, MCP server or agent that the request names.
    pub(crate) key: Option<String>,
    /// The permissions in each visible namespace, by resource type.
    pub(crate) permissions: BTreeMap<String, NamespacePermissions>,
    /// The actions permitted on at least one lock.
    pub(crate) locks: String,
    /// Whether this node serves MCP servers and agents.
    pub(crate) ai_registry: bool,
}

/// The actions permitted on at least one resource of each type in a namespace.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct NamespacePermissions {
    pub(crate) configs: String,
    pub(crate) services: String,
    /// The actions on MCP servers and agents.
    pub(crate) ai: String,
    /// Whether the caller may administer the whole namespace.
    pub(crate) is_administered: bool,
}
