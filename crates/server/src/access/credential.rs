//! Resolves tokens and credential IDs to sessions against one snapshot of the access records.

use quorate_core::kind::cell::Cell;
use quorate_core::store::State;
use subtle::ConstantTimeEq;

use super::issuers::IssuerClaims;
use super::records::{self, ApiToken, User};
use super::tokens::{self, Claims};
use super::{Access, NOBODY, Session, View};
use crate::clock;

/// The credential ID used for tokens that Nacos issued, which carry none.
const OF_NACOS: &str = "nacos-token";

impl Access {
    pub(super) fn read_token(&self, view: &View, token: &str) -> Result<Session, &'static str> {
        if let Some(id) = tokens::api_token_id(token) {
            let (held, until) = self.api_token(&view.state, id, token).ok_or("token invalid!")?;
            return self.session(view, (&held.user, id), held.roles.as_ref(), until);
        }
        if let Some(said) = self.said_by_issuer(&view.state, token) {
            return said?.session(&view.state, u64::MAX);
        }
        let now = clock::unix_ms() / 1000;
        match (tokens::read(&self.keys(&view.state), token, now), &self.settings.token_key) {
            (Err(tokens::STRANGE), Some(key)) => {
                // Ignore `cid`: the holder of the Nacos key must not be able to name a local
                // credential.
                let Claims { sub: name, exp, cid: _ } = key.read(token, now)?;
                self.of_credential(view, &name, OF_NACOS, exp)
            }
            (read, _) => {
                let Claims { sub: name, exp, cid } = read?;
                self.of_credential(view, &name, &cid, exp)
            }
        }
    }

    /// Returns an API token's record and its expiry in Unix seconds, if the token is valid.
    pub(super) fn api_token(
        &self,
        state: &State,
        id: &str,
        token: &str,
    ) -> Option<(ApiToken, u64)> {
        let held: ApiToken = records::read(state, &records::token_cell(id))?;
        let is_right = tokens::digest_of(token).as_bytes().ct_eq(held.digest.as_bytes());
        let until = self.end_of(state.cell(&records::token_cell(id))?)?;
        bool::from(is_right).then_some((held, until))
    }

    /// Returns an API token's expiry in Unix seconds, or `None` if it never expires or has expired.
    pub(crate) fn end_of_token(&self, id: &str) -> Option<u64> {
        let end = |state: &State| self.end_of(state.cell(&records::token_cell(id))?);
        self.node.store().look(end).filter(|end| *end < u64::MAX)
    }

    /// Returns a KV entry's expiry in Unix seconds. Returns `None` if it has expired, even if no
    /// write has advanced the state's time since.
    fn end_of(&self, cell: &Cell) -> Option<u64> {
        let Some(expires) = cell.expires else { return Some(u64::MAX) };
        let left_ms = expires.0.checked_sub(self.node.steady_time().0).filter(|left| *left > 0)?;
        Some((clock::unix_ms() + left_ms) / 1000)
    }

    /// Creates a session from the ID of a credential that the user presented earlier.
    pub(super) fn of_credential(
        &self,
        view: &View,
        name: &str,
        id: &str,
        until: u64,
    ) -> Result<Session, &'static str> {
        let state = &view.state;
        if id == OF_NACOS {
            // Nacos may still have a default password, so its tokens never grant administrator
            // access and cannot create lasting credentials.
            let session = self.session(view, (name, id), None, until)?;
            let is_admin = session.rights.is_admin();
            return if is_admin {
                Err("token invalid!")
            } else {
                Ok(Session { is_whole: false, ..session })
            };
        }
        if let Some(said) = IssuerClaims::of_credential(id) {
            return said.session(state, until);
        }
        let user: User = records::read(state, &records::user_cell(name)).ok_or("token invalid!")?;
        if user.is_disabled {
            return Err(NOBODY);
        }
        let now = clock::unix_ms();
        if let Some(held) = user.credentials.iter().find(|it| it.id == id && it.counts(now)) {
            let until = until.min(held.until_ms.map_or(u64::MAX, |until_ms| until_ms / 1000));
            return self.session(view, (name, id), None, until);
        }
        let cell = state.cell(&records::token_cell(id)).and_then(|cell| self.end_of(cell));
        let held: Option<ApiToken> = records::read(state, &records::token_cell(id));
        match held.filter(|held| held.user == name).zip(cell) {
            Some((held, end)) => {
                self.session(view, (name, id), held.roles.as_ref(), until.min(end))
            }
            None => Err("token expired!"),
        }
    }
}
