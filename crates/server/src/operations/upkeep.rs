//! Access control maintenance on the leader: rotates the token signing key, and removes expired
//! tokens and logins.

use std::time::Duration;

use quorate_core::command::Command;
use quorate_core::kind::cell::{Cell, CellKey, CellWrite, Expected, Fate, Table};
use quorate_core::store::State;
use quorate_core::time::SteadyTime;
use quorate_raft::node::Node;
use quorate_raft::status::Role;
use tokio::time::{Instant, sleep};

use super::config::propose;
use super::edit::Edit;
use super::judging::rotate_keys;
use crate::access::Access;
use crate::access::records::{self, Chosen, LOGIN, Mode, mode_cell, salts_cell};
use crate::audit::Actor;
use crate::failure::{Failure, Subject};

/// Rotation interval of the signing key, which limits how long a leaked key is useful.
const KEY_FOR: Duration = Duration::from_hours(90 * 24);
const LOOK_EVERY: Duration = Duration::from_mins(1);
/// Timeout of a write.
const LIMIT: Duration = Duration::from_secs(5);
/// Maximum number of entries removed by one write.
const AT_ONCE: usize = 1000;

/// Runs the maintenance loop. It runs on every node but acts only on the leader.
pub(crate) async fn tend(node: &Node, access: &Access) {
    loop {
        sleep(LOOK_EVERY).await;
        if node.status().role != Role::Leader {
            continue;
        }
        let (state, now) = (node.store().freeze(), node.steady_time());
        let writes = ended(&state, now);
        if !writes.is_empty() {
            let command = Command::WriteCells(writes);
            match propose(node, Subject::Access, command, Instant::now() + LIMIT).await {
                // `Exists` means that an entry was just rewritten. The next run removes the others.
                Ok(_) | Err(Failure::Exists { .. }) => {}
                Err(error) => {
                    tracing::warn!(%error, "cannot remove expired tokens, logins and services")
                }
            }
        }
        if is_key_old(&state, now) {
            let actor = Actor { client: "the server".to_owned(), ..Actor::default() };
            let edit = Edit { node, access, actor: &actor, deadline: Instant::now() + LIMIT };
            match rotate_keys(edit).await {
                Ok(()) => tracing::info!("token signing key rotated"),
                Err(error) => tracing::warn!(?error, "cannot rotate the token signing key"),
            }
        }
    }
}

/// Returns the writes that remove expired entries, unless they have been rewritten.
fn ended(state: &State, now: SteadyTime) -> Vec<CellWrite> {
    let is_over =
        |(key, cell): (&CellKey, &std::sync::Arc<Cell>)| (!cell.is_alive(now)).then(|| key.clone());
    let kept = [
        (Table::Token, ""),
        (Table::Access, LOGIN),
        (Table::Audit, LOGIN),
        // Services that are retained briefly after their last instance is removed.
        (Table::Service, ""),
    ];
    let kept = kept.into_iter().flat_map(|(table, prefix)| state.cells_under(table, prefix));
    let over = kept.filter_map(is_over);
    let gone = |key| CellWrite { key, expected: Expected::Absent, fate: Fate::Removed };
    over.take(AT_ONCE).map(gone).collect()
}

/// Returns whether authentication is on and the signing key is due for rotation.
fn is_key_old(state: &State, now: SteadyTime) -> bool {
    let chosen: Option<Chosen> = records::read(state, &mode_cell());
    let do_count = chosen.and_then(|it| it.mode).is_some_and(|mode| mode != Mode::Off);
    // The first key dates from when the auth mode was set.
    let since = state.cell(&salts_cell()).or_else(|| state.cell(&mode_cell()));
    let age_ms = since.map_or(0, |cell| now.0.saturating_sub(cell.modified.0));
    do_count && Duration::from_millis(age_ms) >= KEY_FOR
}

#[cfg(test)]
mod tests {
    use quorate_core::command::{Proposal, ProposalId};
    use quorate_core::time::{Revision, Stamp};

    use super::super::access::lasting;
    use super::super::naming::agreed::put;
    use super::*;
    use crate::access::records::{Salts, login_cell, refresh_token_cell, token_cell};

    const DAY_MS: u64 = 24 * 60 * 60 * 1000;

    fn after(writes: [(u64, Vec<CellWrite>); 2]) -> State {
        let mut state = State::default();
        for (revision, (time, writes)) in (1..).zip(writes) {
            let (id, command) = (ProposalId::default(), Command::WriteCells(writes));
            state.apply(Revision(revision), &Proposal { id, time: Stamp::at(time), command });
        }
        state
    }

    #[test]
    fn tokens_and_logins_that_have_ended_are_removed() {
        let of = |key, life_ms| lasting(put(key, &"", None), Some(life_ms));
        let forever = put(token_cell("c"), &"", None);
        let service = CellKey::new(Table::Service, "public\u{2}G\u{2}s");
        let over = [token_cell("a"), login_cell("p"), refresh_token_cell("p"), service];
        let mut writes: Vec<_> = over.iter().map(|key| of(key.clone(), 5)).collect();
        writes.push(of(token_cell("b"), 50));
        let state = after([(0, writes), (0, vec![forever])]);
        assert_eq!(ended(&state, SteadyTime(4)), []);
        let names = ended(&state, SteadyTime(5)).into_iter().map(|it| it.key);
        assert_eq!(names.collect::<Vec<_>>(), over);
    }

    #[test]
    fn a_key_signs_for_ninety_days_where_tokens_count() {
        let mode = |mode| put(mode_cell(), &Chosen { mode: Some(mode) }, None);
        let salts = || put(salts_cell(), &Salts::default(), None);
        let is_old =
            |state: &State| [89, 90, 100].map(|day| is_key_old(state, SteadyTime(day * DAY_MS)));
        for (chosen, at, want) in [
            (Mode::Enforce, None, [false, true, true]),
            (Mode::Observe, Some(0), [false, true, true]),
            (Mode::Enforce, Some(10), [false, false, true]),
            (Mode::Off, Some(0), [false; 3]),
        ] {
            let second = at.map_or((0, Vec::new()), |day| (day * DAY_MS, vec![salts()]));
            let state = after([(0, vec![mode(chosen)]), second]);
            assert_eq!(is_old(&state), want, "{chosen:?} {at:?}");
        }
        assert_eq!(is_old(&State::default()), [false; 3]);
    }
}
