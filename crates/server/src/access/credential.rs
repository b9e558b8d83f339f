//! What a token or a remembered credential stands for, as the rights are at one moment.

use quorate_core::kind::cell::Cell;
use quorate_core::store::State;
use subtle::ConstantTimeEq;

use super::issuers::IssuerClaims;
use super::records::{self, ApiToken, User};
use super::tokens::{self, Claims};
use super::{Access, NOBODY, Session, View};
use crate::clock;

/// Stands in place of a credential's id for tokens of a Nacos cluster, which name none.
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
                // Whatever else it says: who has that key names users, and no credentials of this cluster.
                let Claims { sub: name, exp, cid: _ } = key.read(token, now)?;
                self.of_credential(view, &name, OF_NACOS, exp)
            }
            (read, _) => {
                let Claims { sub: name, exp, cid } = read?;
                self.of_credential(view, &name, &cid, exp)
            }
        }
    }

    /// An API token that counts, and until when, in seconds since 1970.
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

    /// Until when an API token counts, in seconds since 1970; `None`: it has no end, or has ended.
    pub(crate) fn end_of_token(&self, id: &str) -> Option<u64> {
        let end = |state: &State| self.end_of(state.cell(&records::token_cell(id))?);
        self.node.store().look(end).filter(|end| *end < u64::MAX)
    }

    /// Until when a cell counts, in seconds since 1970; `None`: it does not any more, although nothing was
    /// written since.
    fn end_of(&self, cell: &Cell) -> Option<u64> {
        let Some(expires) = cell.expires else { return Some(u64::MAX) };
        let left_ms = expires.0.checked_sub(self.node.steady_time().0).filter(|left| *left > 0)?;
        Some((clock::unix_ms() + left_ms) / 1000)
    }

    /// A user who has shown a credential before.
    pub(super) fn of_credential(
        &self,
        view: &View,
        name: &str,
        id: &str,
        until: u64,
    ) -> Result<Session, &'static str> {
        let state = &view.state;
        if id == OF_NACOS {
            // Whoever can log in there, by a password that everybody knows perhaps, administers nothing here, and
            // makes nothing of it that stays.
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
