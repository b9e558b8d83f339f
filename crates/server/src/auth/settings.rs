//! The node-local settings of authentication.

use std::sync::Arc;
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;

use super::credentials::nacos_token_key::NacosTokenKey;
use super::ldap::LdapSettings;
use super::oidc::ca_and_secret_files::IssuerFiles;

/// Name of the file in the data directory that holds the operator key.
pub const OPERATOR_KEY: &str = "operator.key";

/// Node-local auth settings. They are not replicated.
pub(crate) struct AuthSettings {
    /// Whether the node accepts clients on a non-loopback address.
    pub(crate) is_exposed: bool,
    /// Whether a new cluster rejects requests until its auth mode is set.
    pub(crate) waits_for_mode: bool,
    /// Whether the data directory was created by a Quorate release that supports access control.
    pub(crate) was_created_with_auth: bool,
    /// The cluster secrets, or the node's own secret if none is configured. The first signs tokens.
    pub(crate) secrets: Vec<String>,
    pub(crate) is_secret_shared: bool,
    /// The key that grants operator access to any process that can read the data directory.
    pub(crate) operator_key: String,
    pub(crate) token_ttl: Duration,
    /// The signing key of a Nacos cluster whose tokens are also accepted.
    pub(crate) token_key: Option<NacosTokenKey>,
    /// CA certificates and client secrets for OIDC providers.
    pub(crate) issuer_files: Arc<IssuerFiles>,
    /// Interval between revalidations of OIDC logins.
    pub(crate) oidc_revalidation_interval: Duration,
    /// The LDAP server that authenticates login names for which no local user exists.
    pub(crate) ldap: Option<LdapSettings>,
    /// Counts failed fetches of OIDC signing keys.
    pub(crate) issuer_failures: Counter,
    /// Counts password hash verifications.
    pub(crate) password_checks: Counter,
    /// Counts the times that failed logins block a user name for an address.
    pub(crate) login_blocks: Counter,
}
