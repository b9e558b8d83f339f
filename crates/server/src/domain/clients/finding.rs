//! The problems that a client can have, with their causes and next steps.

use quorate_core::naming::ChangeCause;
use serde::{Deserialize, Serialize};

use super::item::{ClientItemKind, ItemName, ItemSuggestion};
use crate::codec::date::iso8601_seconds;
use crate::codec::shell::quote;

/// A problem of a client. Later releases can add kinds. Clients with the same cause have equal
/// findings.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "camelCase", rename_all_fields = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum ClientFinding {
    /// `user` is empty if no user has the name that was sent.
    LoginFailed {
        /// Empty if unknown.
        user: String,
        /// Present if the server closed the client's connections because of its credential.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[cfg_attr(test, schemars(with = "String", extend("enum" = ["permission_revoked"])))]
        cause: Option<ChangeCause>,
    },
    /// An SDK logged in over HTTP, but did not connect to this gRPC port.
    NeverConnected {
        port: u16,
    },
    /// `user` is empty if the client has no valid credentials.
    Denied {
        /// Empty if unknown.
        user: String,
        action: String,
        resource: String,
        /// Present if the user has the permission, and the write failed for this reason.
        // Not a kind of its own, because release 0.8.0 rejects a kind that it does not know.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        rejection: Option<WriteRejection>,
    },
    /// The client uses `namespace`, which resembles the namespace `id` or lacks its items.
    WrongNamespace {
        /// The ID that the client uses.
        namespace: String,
        /// The intended ID.
        id: String,
    },
    Missing {
        item: ItemName,
        suggestion: Option<ItemSuggestion>,
    },
    Down {
        item: ItemName,
        since_ms: Option<u64>,
    },
    Outdated {
        item: ItemName,
    },
    /// A config was deleted while the client listened. `user` is empty if the author is unknown.
    Deleted {
        item: ItemName,
        /// Empty if unknown.
        user: String,
        revision: u64,
    },
    /// The client was notified of content with a syntax error.
    Unparsable {
        item: ItemName,
        revision: u64,
    },
    /// A service has usable instances, but none in the clusters that the client requests.
    EmptyCluster {
        item: ItemName,
        clusters: String,
    },
    RateLimited {
        setting: String,
    },
}

/// The reason why a permitted write of a config failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum WriteRejection {
    Policy,
    Rollout,
    Validation,
    Quota,
}

impl WriteRejection {
    /// Returns the subject of a sentence about the rejection.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Policy => "the namespace's policy",
            Self::Rollout => "a running rollout",
            Self::Validation => "a validation rule",
            Self::Quota => "a quota",
        }
    }

    const fn remedy(self) -> &'static str {
        match self {
            Self::Policy => "Exempt the configuration in the policy (for Dubbo, with exemptDubbo)",
            Self::Rollout => "Wait until the rollout ends, or abort it",
            Self::Validation => "Correct the application's content or the rule",
            Self::Quota => "Raise the quota, or delete configurations",
        }
    }
}

impl ClientFinding {
    /// Returns whether this is a write that failed although the user may write.
    pub(crate) const fn is_rejection(&self) -> bool {
        matches!(self, Self::Denied { rejection: Some(_), .. })
    }

    /// Returns the name of the variant in problem codes.
    pub(crate) const fn kind(&self) -> &'static str {
        match self {
            Self::LoginFailed { .. } => "login_failed",
            Self::NeverConnected { .. } => "never_connected",
            Self::Denied { rejection: Some(_), .. } => "write_rejected",
            Self::Denied { .. } => "denied",
            Self::WrongNamespace { .. } => "wrong_namespace",
            Self::Missing { .. } => "missing",
            Self::Down { .. } => "down",
            Self::Outdated { .. } => "outdated",
            Self::Deleted { .. } => "deleted",
            Self::Unparsable { .. } => "unparsable",
            Self::EmptyCluster { .. } => "empty_cluster",
            Self::RateLimited { .. } => "rate_limited",
        }
    }

    /// Returns a sentence that states the problem.
    pub fn cause(&self) -> String {
        match self {
            Self::LoginFailed { user, cause: Some(_) } => {
                format!("Disconnected: the credential of user {user} was revoked or has expired.")
            }
            Self::LoginFailed { user, .. } if user.is_empty() => {
                "Login failed: unknown user.".into()
            }
            Self::LoginFailed { user, .. } => format!("Login failed for user {user}."),
            Self::NeverConnected { port } => {
                format!("Logged in but never connected: gRPC port {port} may be blocked.")
            }
            Self::Denied { resource, rejection: Some(rejection), .. } => {
                format!("The client's write of {resource} was rejected by {}.", rejection.name())
            }
            Self::Denied { user, action, resource, .. } if user.is_empty() => {
                format!("Denied: a client without valid credentials needs {action} on {resource}.")
            }
            Self::Denied { user, action, resource, .. } => {
                format!("Denied: user {user} needs {action} on {resource}.")
            }
            Self::WrongNamespace { namespace, id } => {
                format!("Uses namespace {namespace} (did you mean the namespace ID {id}?).")
            }
            Self::Missing { item, suggestion } => {
                let noun =
                    if item.kind == ClientItemKind::Config { "Configuration" } else { "Service" };
                let hint = suggestion.as_ref().map(|it| format!(" ({})", it.hint(&item.name)));
                format!("{noun} {item} does not exist{}.", hint.unwrap_or_default())
            }
            Self::Down { item, since_ms: None } => {
                format!("Service {item} has no usable instance.")
            }
            Self::Down { item, since_ms: Some(since) } => {
                format!("Service {item} has been down since {}.", iso8601_seconds(*since))
            }
            Self::Outdated { item } => format!("The client's copy of {item} is outdated."),
            Self::Deleted { item, user, .. } => {
                let author = if user.is_empty() { String::new() } else { format!(" by {user}") };
                format!("Configuration {item} was deleted{author} while clients listened to it.")
            }
            Self::Unparsable { item, revision } => format!(
                "Revision {revision} of configuration {item} has a syntax error, so clients may \
                 keep their old values."
            ),
            Self::EmptyCluster { item, clusters } => format!(
                "Service {item} has no usable instance in the requested clusters ({clusters})."
            ),
            Self::RateLimited { setting } => {
                format!("Requests are rejected by the rate limit {setting}.")
            }
        }
    }

    pub fn next_step(&self) -> String {
        match self {
            Self::LoginFailed { cause: Some(_), .. } => {
                "Give the application a current password or token, or enable its user again.".into()
            }
            Self::LoginFailed { .. } => {
                "Check the application's user name and password. Ten wrong \
                                         passwords block a name at an address for 10 minutes."
                    .into()
            }
            Self::NeverConnected { .. } => {
                "Open the HTTP port plus 1000 (by default, 9848) in firewalls and load balancers."
                    .into()
            }
            Self::Denied { rejection: Some(rejection), .. } => {
                format!("{}. Then restart the application, unless it retries.", rejection.remedy())
            }
            Self::Denied { user, .. } if user.is_empty() => {
                "Give the application a valid user name and password.".into()
            }
            Self::Denied { action, resource, .. } => {
                format!(
                    "Run `quorate role grant ROLE {} {action}` for one of the user's roles. If its \
                     name starts with `team:`, edit the teams file instead, or bind a second role.",
                    quote(resource)
                )
            }
            Self::WrongNamespace { id, .. } => {
                format!("Set the application's namespace to the ID {id}.")
            }
            Self::Missing { suggestion: Some(suggestion), .. } => {
                format!("If the application needs {}, correct its settings.", suggestion.item)
            }
            Self::Deleted { item, .. } => format!(
                "To restore it, run `quorate config revert {}`. Otherwise restart the clients.",
                quote(&item.to_string())
            ),
            Self::Unparsable { item, .. } => {
                format!("Correct it, or run `quorate config revert {}`.", quote(&item.to_string()))
            }
            Self::EmptyCluster { .. } => {
                "Correct the application's cluster name, or start an instance in that cluster."
                    .into()
            }
            Self::RateLimited { setting } => {
                format!("Raise {setting} above the client's largest burst, or reduce its requests.")
            }
            Self::Missing { item, .. } if item.kind == ClientItemKind::Config => {
                "Check the data ID, group and namespace, or publish the configuration.".into()
            }
            Self::Missing { .. } => "Check the name, or start the service's provider.".into(),
            Self::Down { item, .. } => {
                format!("Run `quorate service events {}`.", quote(&item.to_string()))
            }
            Self::Outdated { .. } => {
                "Check the application's log for a blocked listener or a response above its size \
                 limit, or restart it."
                    .into()
            }
        }
    }
}
