//! Checks a new issuer against its provider, so that mistakes show in `issuer add` and not at the first
//! login.

use std::time::Duration;

use super::authorization_params::{OFFLINE_ACCESS, has_offline_parameter};
use super::discovery;
use super::http_client::ProviderError;
use crate::auth::Auth;
use crate::auth::records::Issuer;
use crate::auth::role_mapping::LDAP_ISSUER;

/// Timeout for checking the provider. It leaves time to store the issuer before the CLI's request
/// times out.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(4);

impl Auth {
    /// Runs discovery for a new issuer and returns warnings. An unreachable provider causes only a
    /// warning, because it may be deployed later than Quorate.
    ///
    /// # Errors
    /// [`ProviderError::IssuerMismatch`]: no token could ever match this issuer.
    pub(crate) async fn verify_issuer(
        &self,
        issuer: &Issuer,
    ) -> Result<Vec<String>, ProviderError> {
        if issuer.url == LDAP_ISSUER {
            return Ok(Vec::new());
        }
        let discovery = match discovery::fetch_keys_and_metadata(
            &issuer.url,
            &self.oidc_keys.files,
            VERIFY_TIMEOUT,
        )
        .await
        {
            Ok((_, discovery)) => discovery,
            Err(error @ ProviderError::IssuerMismatch { .. }) => return Err(error),
            Err(error) => {
                return Ok(vec![format!(
                    "the issuer was added, but its tokens are rejected until OIDC discovery \
                     succeeds: {error}"
                )]);
            }
        };
        let mut warnings = Vec::new();
        let has_endpoints =
            !discovery.authorization_endpoint.is_empty() && !discovery.token_endpoint.is_empty();
        if issuer.is_for_login && !has_endpoints {
            warnings.push(
                "browser login will fail: the provider has no authorization or token endpoint"
                    .to_owned(),
            );
        }
        if issuer.scopes.contains(OFFLINE_ACCESS)
            && discovery.omits_scope(OFFLINE_ACCESS)
            && !has_offline_parameter(issuer)
        {
            warnings.push(
                "the provider does not list the offline_access scope and may reject logins that request it; \
                 for Google, replace the scope with --auth-param access_type=offline --auth-param prompt=consent"
                    .to_owned(),
            );
        }
        Ok(warnings)
    }
}
