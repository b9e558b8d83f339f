//! Periodic revalidation of OIDC browser logins. The refresh tokens are replicated, so any leader
//! can revalidate them.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream;
use quorate_core::command::Command;
use quorate_core::kind::cell::{CellKey, CellWrite, Expected};
use quorate_core::store::State;
use quorate_core::time::{Revision, SteadyTime};
use quorate_raft::node::Node;
use quorate_raft::status::Role;
use tokio::time::{Instant, sleep};

use super::access::lasting;
use super::config::propose;
use super::edit::{Edit, held, removed};
use super::naming::agreed::put;
use super::rewrite::{is_late, rewrite};
use crate::access::records::{self, Login, RefreshToken, login_cell, refresh_token_cell};
use crate::access::tokens::random_id;
use crate::access::{Access, IssuerLogin, Later, Silences};
use crate::audit::Actor;
use crate::failure::{Failure, Subject};

/// Maximum number of concurrent revalidations.
const AT_ONCE: usize = 8;
/// Timeout for storing a result.
const LIMIT: Duration = Duration::from_secs(5);
/// Time by which a login record outlives its tokens. It covers clock skew, since each node checks
/// token expiry with its own clock.
const CLOCKS_DIFFER: Duration = Duration::from_mins(10);

/// Stores a new login with its refresh token, and returns the login ID for the user's token.
/// Returns `None` if there is no refresh token or the write fails. The login succeeds either way.
pub(crate) async fn begin(edit: Edit<'_>, arrived: &IssuerLogin) -> Option<String> {
    let Edit { node, access, deadline, actor: _ } = edit;
    let person = arrived.person();
    let (key, asked_by) = (login_cell(&person), refresh_token_cell(&person));
    // The same user may be logging in through another node.
    let written = rewrite(node, Subject::Access, deadline, |state| {
        let life_ms = life_ms(state, &key, node.steady_time(), access.token_ttl());
        let (before, at) = held::<Login>(state, &key).unzip();
        let Some((login, token)) = access.login_of(arrived, before) else {
            return Ok((Vec::new(), None));
        };
        // The newest login's refresh token wins over any concurrent refresh.
        let token = CellWrite { expected: Expected::Any, ..put(asked_by.clone(), &token, None) };
        let writes = [put(key.clone(), &login, at), token];
        Ok::<_, Failure>((writes.map(|write| lasting(write, Some(life_ms))).into(), Some(login.id)))
    });
    match written.await {
        Ok((id, _)) => id,
        Err(failure) => {
            tracing::warn!(%failure, "cannot store the OIDC refresh token; this login will not be revalidated");
            None
        }
    }
}

/// Returns a KV entry's remaining lifetime in milliseconds.
fn left_ms(state: &State, key: &CellKey, now: SteadyTime) -> u64 {
    let expires = state.cell(key).and_then(|cell| cell.expires);
    expires.map_or(0, |expires| expires.0.saturating_sub(now.0))
}

/// Returns the lifetime for a [`Login`]. It covers the user's existing tokens and one issued now.
fn life_ms(state: &State, key: &CellKey, now: SteadyTime, token_ttl: Duration) -> u64 {
    let newest = token_ttl.saturating_add(CLOCKS_DIFFER).as_millis();
    left_ms(state, key, now).max(u64::try_from(newest).unwrap_or(u64::MAX))
}

async fn write(node: &Node, writes: Vec<CellWrite>, deadline: Instant) -> Result<(), Failure> {
    propose(node, Subject::Access, Command::WriteCells(writes), deadline).await.map(drop)
}

/// Revalidates logins until the server stops. Runs on every node but acts only on the leader.
pub(crate) async fn follow(node: &Node, access: &Access) {
    loop {
        sleep(access.issuer_ask_every()).await;
        if node.status().role != Role::Leader {
            continue;
        }
        let people: Vec<String> = node
            .store()
            .look(|state| records::people_asked_about(state).map(str::to_owned).collect());
        let silences = Silences::default();
        let asked = stream::iter(people).map(|person| ask(node, access, person, &silences));
        let answers: Vec<Option<String>> = asked.buffer_unordered(AT_ONCE).collect().await;
        let silent: Vec<String> = answers.into_iter().flatten().collect();
        if let Some(why) = silent.first() {
            let people = silent.len();
            tracing::warn!(people, error = why, "cannot revalidate OIDC logins; they remain valid");
        }
    }
}

/// Revalidates one user's login and stores the result. Returns the error if the check failed.
async fn ask(node: &Node, access: &Access, person: String, silences: &Silences) -> Option<String> {
    // Leadership may have moved, and some providers revoke a login whose refresh token is used
    // twice.
    if node.status().role != Role::Leader {
        return None;
    }
    let (key, asked_by) = (login_cell(&person), refresh_token_cell(&person));
    let ((login, _), (token, at)) = node
        .store()
        .look(|state| held::<Login>(state, &key).zip(held::<RefreshToken>(state, &asked_by)))?;
    let why = match access.ask_again(&login, &token, silences).await {
        Later::Silent(why) => return Some(why),
        Later::Same(None) => return None,
        Later::Same(Some(next)) => {
            let now = node.steady_time();
            let left_ms = node.store().look(|state| left_ms(state, &asked_by, now));
            let next = lasting(put(asked_by, &next, Some(at)), Some(left_ms));
            let written = write(node, vec![next], Instant::now() + LIMIT).await;
            // A conflict means that a new login has stored a newer refresh token.
            return written.err().filter(|it| !is_late(it)).map(|failure| failure.to_string());
        }
        Later::Over(why) => why,
    };
    let next = Login { id: random_id().ok()?, ..login };
    let actor = Actor { client: "the issuer".to_owned(), ..Actor::default() };
    let edit = Edit { node, access, actor: &actor, deadline: Instant::now() + LIMIT };
    let ended = edit.make(("login end", &next.name), |state| {
        let times = (node.steady_time(), access.token_ttl());
        let writes = end(state, (person.as_str(), at), &next, times);
        let is_over = !writes.is_empty();
        Ok((writes, is_over))
    });
    match ended.await {
        Ok(true) => {
            tracing::info!(name = next.name, reason = why, "OIDC login revoked");
            None
        }
        Ok(false) => None,
        Err(error) => Some(format!("{error:?}")),
    }
}

/// Returns the writes that revoke all of a user's tokens. There are none if a new login has
/// replaced the refresh token that was written at revision `at`.
fn end(
    state: &State,
    (person, at): (&str, Revision),
    next: &Login,
    (now, token_ttl): (SteadyTime, Duration),
) -> Vec<CellWrite> {
    let (key, asked_by) = (login_cell(person), refresh_token_cell(person));
    let is_same = held::<RefreshToken>(state, &asked_by).is_some_and(|(_, written)| written == at);
    let Some((_, before)) = held::<Login>(state, &key).filter(|_| is_same) else {
        return Vec::new();
    };
    let life_ms = life_ms(state, &key, now, token_ttl);
    vec![lasting(put(key, next, Some(before)), Some(life_ms)), removed(asked_by, at)]
}

#[cfg(test)]
mod tests {
    use quorate_core::command::{Proposal, ProposalId};
    use quorate_core::time::Stamp;

    use super::*;

    const HOUR_MS: u64 = 60 * 60 * 1000;

    fn apply(state: &mut State, (revision, time): (u64, u64), writes: Vec<CellWrite>) {
        let (id, command) = (ProposalId::default(), Command::WriteCells(writes));
        state.apply(Revision(revision), &Proposal { id, time: Stamp::at(time), command });
    }

    fn login(id: &str) -> Login {
        Login { id: id.to_owned(), name: "ada".to_owned(), said: "{}".to_owned() }
    }

    fn kept(hours: u64) -> Vec<CellWrite> {
        let token = RefreshToken { sealed: "x".to_owned() };
        let both =
            [put(login_cell("p"), &login("a"), None), put(refresh_token_cell("p"), &token, None)];
        both.map(|write| lasting(write, Some(hours * HOUR_MS))).into()
    }

    #[test]
    fn the_end_of_a_login_is_known_for_longer_than_any_of_its_tokens_counts() {
        let (ttl, now) = (Duration::from_hours(5), HOUR_MS);
        let end = |state: &State, at| {
            end(state, ("p", Revision(at)), &login("b"), (SteadyTime(now), ttl))
        };
        for (hours, until) in [(2, 6 * HOUR_MS), (20, 20 * HOUR_MS - 1)] {
            let mut state = State::default();
            apply(&mut state, (1, 0), kept(hours));
            assert_eq!(records::people_asked_about(&state).collect::<Vec<_>>(), ["p"]);
            assert_eq!(end(&state, 0), [], "a newer login replaced the refresh token");
            let writes = end(&state, 1);
            apply(&mut state, (2, now), writes);
            assert_eq!(records::people_asked_about(&state).count(), 0);
            let other = put(login_cell("q"), &login("c"), None);
            apply(&mut state, (3, until), vec![other]);
            let left: Option<Login> = records::read(&state, &login_cell("p"));
            assert_eq!(left, Some(login("b")), "{hours}");
        }
    }

    /// Any write to an access table invalidates all cached sessions.
    #[test]
    fn what_an_issuer_is_asked_by_is_no_right() {
        assert!(login_cell("p").table.is_of_access());
        assert!(!refresh_token_cell("p").table.is_of_access());
    }
}
