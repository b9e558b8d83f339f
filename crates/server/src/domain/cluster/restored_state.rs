//! The writes that a restore or recovery applies to the state before the new cluster starts.

use std::io;

use quorate_core::command::Command;
use quorate_core::model::kv::{KvEntry, KvKey, KvOp, Mutation, Precondition, Table};
use quorate_core::store::State;
use quorate_core::time;

use crate::auth::records::{self, ApiToken};
use crate::domain::access::mode::rotation_for_restore;
use crate::domain::rollout::storage::skip_ids_for_restore;

/// Returns the first command of a cluster that is created from `state` at the Unix time `now_ms`.
/// It never enters the Raft log, so the size limit of a log entry does not apply.
///
/// # Errors
/// The system random number generator failed.
pub fn first_command(state: &State, now_ms: u64) -> io::Result<Command> {
    let mut writes = vec![rotation_for_restore(state)?, skip_ids_for_restore(state)];
    writes.extend(aged_tokens(state, now_ms).map(|(key, entry, left_ms)| {
        let mutation = if left_ms == 0 {
            Mutation::Delete
        } else {
            Mutation::Put { value: entry.value.clone(), ttl_ms: Some(left_ms) }
        };
        KvOp { key: key.clone(), precondition: Precondition::Any, mutation }
    }));
    Ok(Command::KvTransaction(writes))
}

/// Returns the ID and user of each token that was valid in `state`, and that [`first_command`] removes.
pub fn expired_tokens(state: &State, now_ms: u64) -> Vec<String> {
    let expired = aged_tokens(state, now_ms).filter(|(_, _, left_ms)| *left_ms == 0);
    let names = expired.filter_map(|(key, _, _)| {
        let token: ApiToken = records::read(state, key)?;
        Some(format!("{} of user {:?}", key.name, token.user))
    });
    names.collect()
}

/// Iterates over the API tokens and generated passwords that have a TTL, each with the milliseconds
/// that it has left at `now_ms`. Monotonic cluster time resumes where `state` ends, so it omits the
/// time since then. All other credentials expire by date.
fn aged_tokens(state: &State, now_ms: u64) -> impl Iterator<Item = (&KvKey, &KvEntry, u64)> {
    let header = state.header();
    // At a lower level, the first write advances the time to the date, which would count it twice.
    let has_monotonic_time = header.cluster.feature_level >= time::LEVEL;
    let elapsed_ms = now_ms.checked_sub(header.time.0).filter(|_| has_monotonic_time);
    state.kv_entries_with_prefix(Table::Token, "").filter_map(move |(key, entry)| {
        let cluster_ms = header.monotonic.0.saturating_add(elapsed_ms?);
        Some((key, &**entry, entry.expires?.0.saturating_sub(cluster_ms)))
    })
}
