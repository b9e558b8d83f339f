//! Access control maintenance on the leader: rotates the token signing key, and removes expired
//! tokens and logins.

use std::time::Duration;

use quorate_core::command::Command;
use quorate_core::model::kv::{KvEntry, KvKey, KvOp, Mutation, Precondition, Table};
use quorate_core::store::State;
use quorate_core::time::MonotonicTime;
use quorate_raft::node::Node;
use quorate_raft::node::status::Role;
use tokio::time::{Instant, sleep, timeout};

use super::mode::rotate_keys;
use super::transaction::AccessTransaction;
use crate::audit::Actor;
use crate::auth::Auth;
use crate::auth::records::{self, AuthMode, LOGIN, LOGOUT, ModeRecord, mode_key, salts_key};
use crate::domain::operation::error::{OperationError, Subject};
use crate::domain::operation::propose::propose;

/// Rotation interval of the signing key, which limits how long a leaked key is useful.
const KEY_ROTATION_INTERVAL: Duration = Duration::from_hours(90 * 24);
const CHECK_INTERVAL: Duration = Duration::from_mins(1);
const TOKEN_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout of a write.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of expired KV entries that one write removes.
const REMOVAL_BATCH: usize = 1000;

/// Runs the maintenance loop. It runs on every node but acts only on the leader.
pub(crate) async fn run_maintenance(node: &Node, access: &Auth) {
    let mut last_run = MonotonicTime::default();
    loop {
        drop(timeout(CHECK_INTERVAL, token_expired(node, last_run)).await);
        if node.status().role != Role::Leader {
            continue;
        }
        let state = node.store().snapshot();
        let now = node.monotonic_time();
        last_run = now;
        let writes = expired_removals(&state, now);
        if !writes.is_empty() {
            let command = Command::KvTransaction(writes);
            match propose(node, Subject::Access, command, Instant::now() + WRITE_TIMEOUT).await {
                // `Exists` means that one of the expired KV entries was rewritten concurrently,
                // which fails the whole transaction. The next run removes the other entries.
                Ok(_) | Err(OperationError::Exists { .. }) => {}
                Err(error) => {
                    tracing::warn!(%error, "cannot remove expired tokens, logins and services")
                }
            }
        }
        if is_key_old(&state, now) {
            let actor = Actor { client: "the server".to_owned(), ..Actor::default() };
            let transaction = AccessTransaction {
                node,
                access,
                actor: &actor,
                deadline: Instant::now() + WRITE_TIMEOUT,
            };
            match rotate_keys(transaction).await {
                Ok(()) => tracing::info!("token signing key rotated"),
                Err(error) => tracing::warn!(?error, "cannot rotate the token signing key"),
            }
        }
    }
}

/// Waits until an API token has expired after `since`. Only its removal makes that durable, because
/// a node that restarts without its peers resumes at the time of the last write.
async fn token_expired(node: &Node, since: MonotonicTime) {
    loop {
        sleep(TOKEN_CHECK_INTERVAL).await;
        let state = node.store().snapshot();
        let now = node.monotonic_time();
        let mut tokens = state.kv_entries_with_prefix(Table::Token, "");
        if tokens.any(|(_, token)| token.is_live(since) && !token.is_live(now)) {
            return;
        }
    }
}

/// Returns the writes that remove expired entries. Each write fails if its entry has been rewritten
/// in the meantime.
fn expired_removals(state: &State, now: MonotonicTime) -> Vec<KvOp> {
    let expired_key = |(key, entry): (&KvKey, &std::sync::Arc<KvEntry>)| {
        (!entry.is_live(now)).then(|| key.clone())
    };
    let entries = [
        (Table::Token, ""),
        (Table::Access, LOGIN),
        (Table::Audit, LOGIN),
        (Table::Audit, LOGOUT),
        // Services that are retained briefly after their last instance is removed.
        (Table::Service, ""),
    ];
    let entries =
        entries.into_iter().flat_map(|(table, prefix)| state.kv_entries_with_prefix(table, prefix));
    let expired = entries.filter_map(expired_key);
    let delete = |key| KvOp { key, precondition: Precondition::Absent, mutation: Mutation::Delete };
    expired.take(REMOVAL_BATCH).map(delete).collect()
}

/// Returns whether authentication is on and the signing key is due for rotation.
fn is_key_old(state: &State, now: MonotonicTime) -> bool {
    let chosen: Option<ModeRecord> = records::read(state, &mode_key());
    let is_auth_on = chosen.and_then(|it| it.mode).is_some_and(|mode| mode != AuthMode::Off);
    // Until the first rotation, the key's age counts from when the auth mode was set.
    let since = state.kv_entry(&salts_key()).or_else(|| state.kv_entry(&mode_key()));
    let age_ms = since.map_or(0, |entry| now.0.saturating_sub(entry.modified.0));
    is_auth_on && Duration::from_millis(age_ms) >= KEY_ROTATION_INTERVAL
}

#[cfg(test)]
mod tests {
    use quorate_core::command::{Proposal, ProposalId};
    use quorate_core::time::{Revision, Timestamp};

    use super::super::users::with_ttl;
    use super::*;
    use crate::auth::records::{Salts, login_key, refresh_token_key, token_key};
    use crate::domain::operation::kv::put;

    const DAY_MS: u64 = 24 * 60 * 60 * 1000;

    fn after(writes: [(u64, Vec<KvOp>); 2]) -> State {
        let mut state = State::default();
        for (revision, (time, writes)) in (1..).zip(writes) {
            let id = ProposalId::default();
            let command = Command::KvTransaction(writes);
            state.apply(Revision(revision), &Proposal { id, time: Timestamp::at(time), command });
        }
        state
    }

    #[test]
    fn expired_tokens_and_logins_are_removed() {
        let of = |key, life_ms| with_ttl(put(key, &"", None), Some(life_ms));
        let forever = put(token_key("c"), &"", None);
        let service = KvKey::new(Table::Service, "public\u{2}G\u{2}s");
        let logout = KvKey::new(Table::Audit, &format!("{LOGOUT}p"));
        let expired = [token_key("a"), login_key("p"), refresh_token_key("p"), logout, service];
        let mut writes: Vec<_> = expired.iter().map(|key| of(key.clone(), 5)).collect();
        writes.push(of(token_key("b"), 50));
        let state = after([(0, writes), (0, vec![forever])]);
        assert_eq!(expired_removals(&state, MonotonicTime(4)), []);
        let names = expired_removals(&state, MonotonicTime(5)).into_iter().map(|it| it.key);
        assert_eq!(names.collect::<Vec<_>>(), expired);
    }

    #[test]
    fn key_rotates_after_90_days_unless_auth_is_off() {
        let mode = |mode| put(mode_key(), &ModeRecord { mode: Some(mode) }, None);
        let salts = || put(salts_key(), &Salts::default(), None);
        let is_old =
            |state: &State| [89, 90, 100].map(|day| is_key_old(state, MonotonicTime(day * DAY_MS)));
        for (chosen, at, expected) in [
            (AuthMode::Enforce, None, [false, true, true]),
            (AuthMode::Observe, Some(0), [false, true, true]),
            (AuthMode::Enforce, Some(10), [false, false, true]),
            (AuthMode::Off, Some(0), [false; 3]),
        ] {
            let second = at.map_or((0, Vec::new()), |day| (day * DAY_MS, vec![salts()]));
            let state = after([(0, vec![mode(chosen)]), second]);
            assert_eq!(is_old(&state), expected, "{chosen:?} {at:?}");
        }
        assert_eq!(is_old(&State::default()), [false; 3]);
    }
}
