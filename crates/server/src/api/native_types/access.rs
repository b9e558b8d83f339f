//! The bodies of `/quorate/v1/access` and `/quorate/v1/me`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::auth::DenialSummary;
use crate::auth::records::AuthMode;
use crate::domain::access::import::AccessImport;

/// Exactly one change.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", rename_all_fields = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(transform = crate::codec::json_schema::merge_variants))]
pub enum AccessChange {
    Mode {
        mode: AuthMode,
        /// Enforce even if clients may be locked out.
        #[serde(default)]
        anyway: bool,
    },
    AddUser {
        name: String,
        /// Without a password, an API token is generated and serves as the password.
        password: Option<String>,
        #[serde(default)]
        is_admin: bool,
    },
    RemoveUser {
        name: String,
    },
    SetPassword {
        name: String,
        /// Without a password, an API token is generated and serves as the password.
        password: Option<String>,
        /// Time for which the old password stays valid.
        #[serde(default)]
        overlap_seconds: u64,
    },
    SetDisabled {
        name: String,
        is_disabled: bool,
    },
    Bind {
        role: String,
        /// User.
        name: String,
    },
    Unbind {
        role: String,
        /// User. Without one, the role is unbound everywhere and deleted.
        name: Option<String>,
    },
    Grant {
        role: String,
        /// NAMESPACE:GROUP:TYPE/NAME or cluster/AREA.
        resource: String,
        /// Permission letters, such as rw.
        action: String,
    },
    Revoke {
        role: String,
        /// NAMESPACE:GROUP:TYPE/NAME or cluster/AREA.
        resource: String,
        /// Permission letters, such as rw.
        action: String,
    },
    AddToken {
        /// User.
        name: String,
        /// Roles that the token is limited to. Null grants all of the user's permissions.
        roles: Option<BTreeSet<String>>,
        /// Lifetime.
        seconds: u64,
    },
    RevokeToken {
        id: String,
    },
    /// Rotate the token signing key.
    RotateKeys,
    AddIssuer {
        name: String,
        url: String,
        #[serde(default)]
        audience: String,
        /// Pairs of claim name and value pattern.
        #[cfg_attr(test, schemars(with = "Vec<[String; 2]>"))]
        claims: Vec<(String, String)>,
        roles: BTreeSet<String>,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_for_login: bool,
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        scopes: BTreeSet<String>,
        /// Additional parameters of the OIDC authorization request. Pairs of name and value.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        #[cfg_attr(test, schemars(with = "Vec<[String; 2]>"))]
        auth_params: Vec<(String, String)>,
    },
    RemoveIssuer {
        name: String,
    },
    /// Import up to 1,000 users and roles atomically.
    Import(AccessImport),
}

/// The result of a change other than an import.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "AccessChanged"))]
pub struct AccessChangeResult {
    /// False if the item to remove did not exist.
    #[cfg_attr(test, schemars(with = "bool"))]
    pub done: Option<bool>,
    /// The generated API token, which is returned only once.
    pub secret: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The response of `GET /quorate/v1/access`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(!default))]
pub struct AccessList<U = UserSummary, R = RoleSummary, T = TokenSummary, I = IssuerSummary> {
    pub mode: Option<AuthMode>,
    /// Description of the effective mode on this node.
    pub here: String,
    pub users: Vec<U>,
    pub roles: Vec<R>,
    pub tokens: Vec<T>,
    pub issuers: Vec<I>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct UserSummary {
    pub name: String,
    pub is_admin: bool,
    pub is_disabled: bool,
    pub roles: BTreeSet<String>,
    pub has_password: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RoleSummary {
    pub name: String,
    pub permissions: Vec<PermissionSummary>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PermissionSummary {
    /// NAMESPACE:GROUP:TYPE/NAME or cluster/AREA.
    pub resource: String,
    /// Permission letters, such as rw.
    pub action: String,
    /// False for an invalid resource, which grants nothing.
    pub is_understood: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TokenSummary {
    pub id: String,
    /// User that the token belongs to.
    pub name: String,
    /// Roles that the token is limited to. Null grants all of the user's permissions.
    pub roles: Option<BTreeSet<String>>,
    pub is_password: bool,
    /// User who created the token, as in the audit log. Null if that is unknown.
    pub creator: Option<String>,
    /// Whether the creator's local account has been removed, even if its name is in use again.
    pub is_creator_removed: bool,
    /// Expiry, in Unix seconds.
    pub until: Option<u64>,
    /// Last use, in Unix seconds. Only with uses=true. Null if the token is unused.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("nullable" = true)))]
    pub used: Option<Option<u64>>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct IssuerSummary {
    pub name: String,
    pub url: String,
    pub audience: String,
    /// Value pattern of each required claim.
    pub claims: BTreeMap<String, String>,
    pub roles: BTreeSet<String>,
    pub is_for_login: bool,
    pub(crate) scopes: BTreeSet<String>,
    /// Additional parameters of the authorization request.
    pub(crate) auth_params: BTreeMap<String, String>,
}

/// The response of `GET /quorate/v1/access/refusals`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Denials"))]
pub struct DenialList {
    pub refusals: Vec<DenialSummary>,
    /// Number of nodes that did not respond.
    pub silent_nodes: usize,
}

/// The response of `GET /quorate/v1/me`. Actions are strings of permission letters, such as `rw`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Me"))]
pub struct CallerInfo {
    /// User name. Empty for an anonymous caller, and while access control is off.
    pub user: String,
    pub is_admin: bool,
    #[cfg_attr(test, schemars(extend("enum" = ["off", "observe", "enforce", "starting"])))]
    pub mode: String,
    /// The caller's permissions on each cluster/AREA resource, as letters: r (read), w (write), a
    /// (administer).
    #[cfg_attr(test, schemars(with = "std::collections::BTreeMap<String, String>"))]
    pub areas: Map<String, Value>,
    /// For each namespace, the actions that the caller may perform on at least one resource in it.
    #[cfg_attr(test, schemars(with = "std::collections::BTreeMap<String, String>"))]
    pub namespaces: Map<String, Value>,
    /// The caller's permissions on the config, service, MCP server or agent named in the request.
    pub(crate) key: Option<String>,
    /// For each namespace, the actions permitted on at least one resource of each type.
    pub(crate) permissions: BTreeMap<String, NamespacePermissions>,
    /// The actions permitted on at least one lock.
    pub(crate) locks: String,
    /// Whether this node serves MCP servers and agents.
    pub(crate) ai_registry: bool,
}

/// The actions permitted on at least one resource of each type in a namespace.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct NamespacePermissions {
    pub(crate) configs: String,
    pub(crate) services: String,
    /// The actions on MCP servers and agents.
    pub(crate) ai: String,
    /// Whether the caller may administer the whole namespace.
    pub(crate) is_administered: bool,
}
