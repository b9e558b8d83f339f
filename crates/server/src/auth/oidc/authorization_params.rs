//! Builds the scopes and extra parameters of an OIDC authorization request.

use std::collections::BTreeMap;

use super::discovery::Discovery;
use crate::auth::records::Issuer;
use crate::auth::role_mapping::GROUPS;

/// The scope that requests a refresh token (OpenID Connect Core 1.0, section 11).
pub(super) const OFFLINE_ACCESS: &str = "offline_access";

/// The `scope` parameter. Unlike other extra parameters, an operator's value for it is merged with
/// Quorate's own. The scopes in that value are requested even if the provider does not list them.
const SCOPE: &str = "scope";

/// Authorization request parameters that an operator cannot set, because the security or the format
/// of the authorization code flow depends on them.
pub(crate) const RESERVED_PARAMETERS: [&str; 11] = [
    "client_id",
    "client_secret",
    "code_challenge",
    "code_challenge_method",
    "nonce",
    "redirect_uri",
    "request",
    "request_uri",
    "response_mode",
    "response_type",
    "state",
];

impl Discovery {
    /// Returns true if the provider lists its scopes and `scope` is not among them.
    pub(super) fn omits_scope(&self, scope: &str) -> bool {
        !self.scopes_supported.is_empty() && self.scopes_supported.iter().all(|it| it != scope)
    }
}

/// Returns the `scope` parameter for a login that `mappings` apply to.
pub(super) fn scope(discovery: &Discovery, mappings: &[Issuer]) -> String {
    let needs_groups = mappings.iter().any(|mapping| mapping.claims.contains_key(GROUPS));
    // `groups` is not a standard scope, so it is requested only from providers that list it.
    let groups = Some(GROUPS).filter(|_| needs_groups && !discovery.scopes_supported.is_empty());
    let defaults = ["profile", "email"].into_iter().chain(groups);
    let defaults = defaults.filter(|scope| !discovery.omits_scope(scope));
    let configured = mappings.iter().flat_map(|mapping| &mapping.scopes).map(String::as_str);
    let forced = mappings.iter().filter_map(|mapping| mapping.auth_params.get(SCOPE));
    let forced = forced.flat_map(|scopes| scopes.split_whitespace());
    let mut scopes = vec!["openid"];
    for scope in defaults.chain(configured).chain(forced) {
        if !scopes.contains(&scope) {
            scopes.push(scope);
        }
    }
    scopes.join(" ")
}

/// Returns the extra parameters of all `mappings`. If two set the same parameter, the value of
/// `selected`, the role mapping that the user chose to log in with, wins.
pub(super) fn extra_parameters<'a>(
    selected: &'a Issuer,
    mappings: &'a [Issuer],
) -> BTreeMap<&'a str, &'a str> {
    let all = mappings.iter().chain([selected]).flat_map(|mapping| &mapping.auth_params);
    let all = all.map(|(name, value)| (name.as_str(), value.as_str()));
    all.filter(|(name, _)| *name != SCOPE).collect()
}

/// Returns true if the role mapping requests a refresh token through an extra parameter.
pub(super) fn has_offline_parameter(mapping: &Issuer) -> bool {
    mapping.auth_params.get("access_type").is_some_and(|value| value == "offline")
        || mapping.auth_params.get(SCOPE).is_some_and(|value| value.contains(OFFLINE_ACCESS))
}

/// Returns true if one of `mappings` requests a refresh token.
pub(super) fn wants_refresh_token(mappings: &[Issuer]) -> bool {
    mappings
        .iter()
        .any(|mapping| mapping.scopes.contains(OFFLINE_ACCESS) || has_offline_parameter(mapping))
}
