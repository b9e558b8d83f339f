//! Periodic revalidation of OIDC browser logins. The refresh tokens are replicated, so any leader
//! can revalidate them.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use quorate_core::command::Command;
use quorate_core::model::kv::{KvKey, KvOp, Precondition};
use quorate_core::store::State;
use quorate_core::time::{MonotonicTime, Revision, to_millis};
use quorate_raft::node::Node;
use quorate_raft::node::status::Role;
use tokio::time::{Instant, sleep};

use super::transaction::{AccessTransaction, delete_op, read_versioned};
use super::users::with_ttl;
use crate::audit::Actor;
use crate::auth::credentials::tokens::random_id;
use crate::auth::records::{self, Login, RefreshToken, login_key, refresh_token_key};
use crate::auth::{Auth, OidcLogin, RefreshFailures, RefreshOutcome};
use crate::domain::operation::error::{OperationError, Subject};
use crate::domain::operation::kv::put;
use crate::domain::operation::propose::{is_conflict, propose, update_kv};

/// Maximum number of concurrent revalidations.
const MAX_CONCURRENT: usize = 8;
/// Timeout for storing a result.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time by which a login record outlives its tokens. It covers clock skew, since each node checks
/// token expiry with its own clock.
const MAX_CLOCK_SKEW: Duration = Duration::from_mins(10);

/// Stores a new login with its refresh token, and returns the login ID for the user's token.
/// Returns `None` if there is no refresh token or the write fails. The login succeeds either way.
pub(crate) async fn store_login(
    transaction: AccessTransaction<'_>,
    oidc_login: &OidcLogin,
) -> Option<String> {
    let AccessTransaction { node, access, deadline, actor: _ } = transaction;
    let user_id = oidc_login.user_id();
    let key = login_key(&user_id);
    let token_key = refresh_token_key(&user_id);
    // The same user may be logging in through another node, so use compare-and-set.
    let written = update_kv(node, Subject::Access, deadline, |state| {
        let login_ttl_ms = login_ttl_ms(state, &key, node.monotonic_time(), access.token_ttl());
        let (before, at) = read_versioned::<Login>(state, &key).unzip();
        let Some((login, token)) = access.login_records(oidc_login, before) else {
            return Ok((Vec::new(), None));
        };
        // Write the refresh token unconditionally, so that it replaces one that a concurrent
        // revalidation has stored.
        let token =
            KvOp { precondition: Precondition::Any, ..put(token_key.clone(), &token, None) };
        let writes = [put(key.clone(), &login, at), token];
        Ok::<_, OperationError>((
            writes.map(|write| with_ttl(write, Some(login_ttl_ms))).into(),
            Some(login.id),
        ))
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
fn remaining_ms(state: &State, key: &KvKey, now: MonotonicTime) -> u64 {
    let expires = state.kv_entry(key).and_then(|entry| entry.expires);
    expires.map_or(0, |expires| expires.0.saturating_sub(now.0))
}

/// Returns the lifetime in milliseconds for a [`Login`] record, which must outlive both the user's
/// existing tokens and a token issued now.
fn login_ttl_ms(state: &State, key: &KvKey, now: MonotonicTime, token_ttl: Duration) -> u64 {
    let newest = token_ttl.saturating_add(MAX_CLOCK_SKEW);
    remaining_ms(state, key, now).max(to_millis(newest))
}

async fn write(node: &Node, writes: Vec<KvOp>, deadline: Instant) -> Result<(), OperationError> {
    propose(node, Subject::Access, Command::KvTransaction(writes), deadline).await.map(drop)
}

/// Revalidates logins until the server stops. Runs on every node but acts only on the leader.
pub(crate) async fn run_revalidation(node: &Node, access: &Auth) {
    loop {
        sleep(access.oidc_revalidation_interval()).await;
        if node.status().role != Role::Leader {
            continue;
        }
        let users: Vec<String> = node.store().with_state(|state| {
            records::users_with_refresh_token(state).map(str::to_owned).collect()
        });
        let failures = RefreshFailures::default();
        let checks =
            stream::iter(users).map(|user_id| revalidate(node, access, user_id, &failures));
        let responses: Vec<Option<String>> =
            checks.buffer_unordered(MAX_CONCURRENT).collect().await;
        let errors: Vec<String> = responses.into_iter().flatten().collect();
        if let Some(reason) = errors.first() {
            let users = errors.len();
            tracing::warn!(
                people = users,
                error = reason,
                "cannot revalidate OIDC logins; they remain valid"
            );
        }
    }
}

/// Revalidates one user's login and stores the result. Returns the error if the check failed.
async fn revalidate(
    node: &Node,
    access: &Auth,
    user_id: String,
    failures: &RefreshFailures,
) -> Option<String> {
    // Check leadership again, so that two nodes do not refresh the same login. Some providers
    // revoke a login whose refresh token is used twice.
    if node.status().role != Role::Leader {
        return None;
    }
    let key = login_key(&user_id);
    let token_key = refresh_token_key(&user_id);
    let ((login, _), (token, at)) = node.store().with_state(|state| {
        read_versioned::<Login>(state, &key).zip(read_versioned::<RefreshToken>(state, &token_key))
    })?;
    let reason = match access.revalidate(&login, &token, failures).await {
        RefreshOutcome::Failed(reason) => return Some(reason),
        RefreshOutcome::Valid(None) => return None,
        RefreshOutcome::Valid(Some(next)) => {
            let now = node.monotonic_time();
            let remaining_ms =
                node.store().with_state(|state| remaining_ms(state, &token_key, now));
            let next = with_ttl(put(token_key, &next, Some(at)), Some(remaining_ms));
            let written = write(node, vec![next], Instant::now() + WRITE_TIMEOUT).await;
            // A conflict is not an error: a new login has stored a newer refresh token.
            return written.err().filter(|it| !is_conflict(it)).map(|failure| failure.to_string());
        }
        RefreshOutcome::Revoked(reason) => reason,
    };
    let next = Login { id: random_id().ok()?, ..login };
    let actor = Actor { client: "the issuer".to_owned(), ..Actor::default() };
    let transaction =
        AccessTransaction { node, access, actor: &actor, deadline: Instant::now() + WRITE_TIMEOUT };
    let ended = transaction.commit("login end", &next.name, |state| {
        let now = node.monotonic_time();
        let token_ttl = access.token_ttl();
        let writes = revocation_writes(state, user_id.as_str(), at, &next, now, token_ttl);
        let is_over = !writes.is_empty();
        Ok((writes, is_over))
    });
    match ended.await {
        Ok(true) => {
            tracing::info!(name = next.name, reason = reason, "OIDC login revoked");
            None
        }
        Ok(false) => None,
        Err(error) => Some(format!("{error:?}")),
    }
}

/// Returns the writes that revoke a user's login tokens, by replacing the login record with `next`
/// and deleting the refresh token. `at` is the revision of the refresh token that the provider
/// rejected. If a new login has replaced that token since, there are no writes.
fn revocation_writes(
    state: &State,
    user_id: &str,
    at: Revision,
    next: &Login,
    now: MonotonicTime,
    token_ttl: Duration,
) -> Vec<KvOp> {
    let key = login_key(user_id);
    let token_key = refresh_token_key(user_id);
    let is_same =
        read_versioned::<RefreshToken>(state, &token_key).is_some_and(|(_, written)| written == at);
    let Some((_, before)) = read_versioned::<Login>(state, &key).filter(|_| is_same) else {
        return Vec::new();
    };
    let login_ttl_ms = login_ttl_ms(state, &key, now, token_ttl);
    vec![with_ttl(put(key, next, Some(before)), Some(login_ttl_ms)), delete_op(token_key, at)]
}

#[cfg(test)]
mod tests {
    use quorate_core::command::{Proposal, ProposalId};
    use quorate_core::time::Timestamp;

    use super::*;

    const HOUR_MS: u64 = 60 * 60 * 1000;

    fn apply(state: &mut State, revision: u64, time: u64, writes: Vec<KvOp>) {
        let id = ProposalId::default();
        let command = Command::KvTransaction(writes);
        state.apply(Revision(revision), &Proposal { id, time: Timestamp::at(time), command });
    }

    fn login(id: &str) -> Login {
        Login { id: id.to_owned(), name: "ada".to_owned(), said: "{}".to_owned() }
    }

    fn stored_login(hours: u64) -> Vec<KvOp> {
        let token = RefreshToken { sealed: "x".to_owned() };
        let both =
            [put(login_key("p"), &login("a"), None), put(refresh_token_key("p"), &token, None)];
        both.map(|write| with_ttl(write, Some(hours * HOUR_MS))).into()
    }

    #[test]
    fn revocation_record_outlives_all_tokens() {
        let ttl = Duration::from_hours(5);
        let now = HOUR_MS;
        let revocation_writes = |state: &State, at| {
            revocation_writes(state, "p", Revision(at), &login("b"), MonotonicTime(now), ttl)
        };
        for (hours, until) in [(2, 6 * HOUR_MS), (20, 20 * HOUR_MS - 1)] {
            let mut state = State::default();
            apply(&mut state, 1, 0, stored_login(hours));
            assert_eq!(records::users_with_refresh_token(&state).collect::<Vec<_>>(), ["p"]);
            assert_eq!(
                revocation_writes(&state, 0),
                [],
                "a newer login replaced the refresh token"
            );
            let writes = revocation_writes(&state, 1);
            apply(&mut state, 2, now, writes);
            assert_eq!(records::users_with_refresh_token(&state).count(), 0);
            let other = put(login_key("q"), &login("c"), None);
            apply(&mut state, 3, until, vec![other]);
            let left: Option<Login> = records::read(&state, &login_key("p"));
            assert_eq!(left, Some(login("b")), "{hours}");
        }
    }

    /// Any write to an access control table invalidates all cached sessions, so refresh tokens,
    /// which change often, must be in another table.
    #[test]
    fn storing_refresh_token_does_not_invalidate_auth_cache() {
        assert!(login_key("p").table.is_auth());
        assert!(!refresh_token_key("p").table.is_auth());
    }
}
