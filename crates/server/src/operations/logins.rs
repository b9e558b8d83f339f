//! People who have logged in by browser: their issuers are asked now and then whether they may still come in.
//! What is kept for that stands in the state, so that whoever leads can ask.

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

/// People who are asked about at one time.
const AT_ONCE: usize = 8;
/// How long the write of an answer may take.
const LIMIT: Duration = Duration::from_secs(5);
/// What is kept of a person outlives the tokens, whose ends each node tells by its own clock, by so much.
const CLOCKS_DIFFER: Duration = Duration::from_mins(10);

/// Keeps by what an issuer is asked again about who has just come in. The name of it, for that one's token;
/// `None`: the issuer cannot be asked, or nothing can be written now, which keeps nobody out.
pub(crate) async fn begin(edit: Edit<'_>, arrived: &IssuerLogin) -> Option<String> {
    let Edit { node, access, deadline, actor: _ } = edit;
    let person = arrived.person();
    let (key, asked_by) = (login_cell(&person), refresh_token_cell(&person));
    // The same person may log in elsewhere at this moment.
    let written = rewrite(node, Subject::Access, deadline, |state| {
        let life_ms = life_ms(state, &key, node.steady_time(), access.token_ttl());
        let (before, at) = held::<Login>(state, &key).unzip();
        let Some((login, token)) = access.login_of(arrived, before) else {
            return Ok((Vec::new(), None));
        };
        // The newest login brings the newest token, whatever the issuer has answered meanwhile.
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

/// For how long a cell counts yet, in milliseconds.
fn left_ms(state: &State, key: &CellKey, now: SteadyTime) -> u64 {
    let expires = state.cell(key).and_then(|cell| cell.expires);
    expires.map_or(0, |expires| expires.0.saturating_sub(now.0))
}

/// For how long a [`Login`] is to be kept: to the end of all tokens that the person has, or gets now.
fn life_ms(state: &State, key: &CellKey, now: SteadyTime, token_ttl: Duration) -> u64 {
    let newest = token_ttl.saturating_add(CLOCKS_DIFFER).as_millis();
    left_ms(state, key, now).max(u64::try_from(newest).unwrap_or(u64::MAX))
}

async fn write(node: &Node, writes: Vec<CellWrite>, deadline: Instant) -> Result<(), Failure> {
    propose(node, Subject::Access, Command::WriteCells(writes), deadline).await.map(drop)
}

/// Asks issuers again, for as long as the server runs. Runs on every node, works on the leader.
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

/// Asks about one person, and keeps the answer; gives why there was none.
async fn ask(node: &Node, access: &Access, person: String, silences: &Silences) -> Option<String> {
    // Another node may lead by now, and ask: some issuers end a login whose token comes twice.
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
            // Who has logged in again meanwhile has brought a newer one.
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

/// Ends all tokens of a person, unless that one has logged in again since the issuer was asked by what was
/// written at this revision.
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

    /// Each change of those has every caller judged anew.
    #[test]
    fn what_an_issuer_is_asked_by_is_no_right() {
        assert!(login_cell("p").table.is_of_access());
        assert!(!refresh_token_cell("p").table.is_of_access());
    }
}
