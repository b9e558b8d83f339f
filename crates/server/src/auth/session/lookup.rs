//! Resolves tokens and credential IDs to sessions against one snapshot of the access records.

use quorate_core::model::kv::KvEntry;
use quorate_core::store::State;
use subtle::ConstantTimeEq;

use super::store::LocalCredential;
use crate::auth::credentials::tokens::{self, Claims};
use crate::auth::oidc::IssuerClaims;
use crate::auth::records::{self, ApiToken, User};
use crate::auth::{Auth, AuthSnapshot, Session, USER_NOT_FOUND};
use crate::platform::clock;

/// The placeholder credential ID for tokens that Nacos issued, which have no `cid` claim.
const NACOS_CREDENTIAL_ID: &str = "nacos-token";

impl Auth {
    pub(in crate::auth) fn read_token(
        &self,
        snapshot: &AuthSnapshot,
        token: &str,
    ) -> Result<Session, &'static str> {
        if let Some(id) = tokens::api_token_id(token) {
            let (record, expires_at) =
                self.api_token(&snapshot.state, id, token).ok_or("token invalid!")?;
            return self.session(
                snapshot,
                LocalCredential { user: &record.user, id },
                record.roles.as_ref(),
                expires_at,
            );
        }
        if let Some(claims) = self.verify_oidc_token(&snapshot.state, token) {
            return claims?.session(&snapshot.state, u64::MAX);
        }
        let now = clock::unix_ms() / 1000;
        match (
            tokens::verify(&self.signing_keys(&snapshot.state), token, now),
            &self.settings.token_key,
        ) {
            (Err(tokens::INVALID_SIGNATURE), Some(key)) => {
                // Ignore the credential ID (`cid`), so that a token signed with the Nacos key
                // cannot pass for a login with a local password or API token.
                let Claims { sub: name, exp, cid: _ } = key.verify(token, now)?;
                self.session_for_credential(snapshot, &name, NACOS_CREDENTIAL_ID, exp)
            }
            (read, _) => {
                let Claims { sub: name, exp, cid } = read?;
                self.session_for_credential(snapshot, &name, &cid, exp)
            }
        }
    }

    /// Returns an API token's record and its expiry in Unix seconds, if the token is valid.
    pub(in crate::auth) fn api_token(
        &self,
        state: &State,
        id: &str,
        token: &str,
    ) -> Option<(ApiToken, u64)> {
        let record: ApiToken = records::read(state, &records::token_key(id))?;
        let is_valid = tokens::token_digest(token).as_bytes().ct_eq(record.digest.as_bytes());
        let expires_at = self.entry_expiry(state.kv_entry(&records::token_key(id))?)?;
        bool::from(is_valid).then_some((record, expires_at))
    }

    /// Returns an API token's expiry in Unix seconds, or `None` if it never expires or has expired.
    pub(crate) fn token_expiry(&self, id: &str) -> Option<u64> {
        let end = |state: &State| self.entry_expiry(state.kv_entry(&records::token_key(id))?);
        self.node.store().with_state(end).filter(|end| *end < u64::MAX)
    }

    /// Returns a KV entry's expiry in Unix seconds, or `None` if it has expired. Compares with the
    /// current cluster time, because the replicated state's own time advances only with a write.
    fn entry_expiry(&self, entry: &KvEntry) -> Option<u64> {
        let Some(expires) = entry.expires else { return Some(u64::MAX) };
        let remaining_ms =
            expires.0.checked_sub(self.node.monotonic_time().0).filter(|left| *left > 0)?;
        Some((clock::unix_ms() + remaining_ms) / 1000)
    }

    /// Creates a session from the ID of a credential that the user presented earlier.
    pub(in crate::auth) fn session_for_credential(
        &self,
        snapshot: &AuthSnapshot,
        name: &str,
        id: &str,
        expires_at: u64,
    ) -> Result<Session, &'static str> {
        let state = &snapshot.state;
        let local = LocalCredential { user: name, id };
        if id == NACOS_CREDENTIAL_ID {
            // The Nacos cluster that issued this token may still have a default password. Its
            // tokens are therefore rejected for administrators, and cannot be used to create
            // passwords or API tokens.
            let session = self.session(snapshot, local, None, expires_at)?;
            let is_admin = session.permissions.is_admin();
            return if is_admin {
                Err("token invalid!")
            } else {
                Ok(Session { is_unrestricted: false, ..session })
            };
        }
        if let Some(claims) = IssuerClaims::from_credential(id) {
            return claims.session(state, expires_at);
        }
        let user: User = records::read(state, &records::user_key(name)).ok_or("token invalid!")?;
        if user.is_disabled {
            return Err(USER_NOT_FOUND);
        }
        let now = clock::unix_ms();
        if let Some(record) = user.credentials.iter().find(|it| it.id == id && it.is_valid_at(now))
        {
            let expires_at =
                expires_at.min(record.until_ms.map_or(u64::MAX, |until_ms| until_ms / 1000));
            return self.session(snapshot, local, None, expires_at);
        }
        let entry =
            state.kv_entry(&records::token_key(id)).and_then(|entry| self.entry_expiry(entry));
        let record: Option<ApiToken> = records::read(state, &records::token_key(id));
        match record.filter(|record| record.user == name).zip(entry) {
            Some((record, end)) => {
                self.session(snapshot, local, record.roles.as_ref(), expires_at.min(end))
            }
            None => Err("token expired!"),
        }
    }
}
