//! Changes the auth mode and rotates the token signing key.

use std::collections::BTreeSet;

use quorate_raft::node::Node;

use super::edit::{Edit, EditError, held};
use super::naming::agreed::put;
use crate::access::ANONYMOUS;
use crate::access::records::{
    self, Chosen, Mode, OldSalt, Permission, Role, Salts, mode_cell, role_cell, salts_cell,
};
use crate::access::tokens::random_text;
use crate::clock;

/// Maximum number of previous keys. Exceeding it takes that many rotations within two token
/// lifetimes.
const OLD_KEYS: usize = 16;

/// Sets the auth mode. With `only_undecided`, does nothing if a mode is already set.
///
/// # Errors
/// [`EditError`].
pub(crate) async fn set_mode(
    edit: Edit<'_>,
    mode: Mode,
    only_undecided: bool,
) -> Result<(), EditError> {
    edit.make(("auth mode", mode.as_str()), |state| {
        let held = held::<Chosen>(state, &mode_cell());
        let (before, at) = held.map_or((Chosen::default(), None), |(it, at)| (it, Some(at)));
        if before.mode == Some(mode) || only_undecided && before.mode.is_some() {
            return Ok((Vec::new(), ()));
        }
        let mut writes = vec![put(mode_cell(), &Chosen { mode: Some(mode) }, at)];
        // Create the default permissions for anonymous callers.
        if mode != Mode::Off && state.cell(&role_cell(ANONYMOUS)).is_none() {
            let metrics = Permission { resource: "cluster/metrics".into(), action: "r".into() };
            let role = Role { permissions: BTreeSet::from([metrics]) };
            writes.push(put(role_cell(ANONYMOUS), &role, None));
        }
        Ok((writes, ()))
    })
    .await
}

/// Rotates the token signing key. Existing tokens stay valid until they expire, because some
/// clients do not log in again after a rejection. A stolen key therefore works for two more token
/// lifetimes.
///
/// # Errors
/// [`EditError`].
pub(crate) async fn rotate_keys(edit: Edit<'_>) -> Result<(), EditError> {
    let fresh = random_text(16).map_err(EditError::Refused)?;
    let now = clock::unix_ms();
    let life_ms = u64::try_from(edit.access.token_ttl().as_millis()).unwrap_or(u64::MAX);
    let until_ms = now.saturating_add(life_ms.saturating_mul(2));
    edit.make(("auth rotate-keys", ""), |state| {
        let held = held::<Salts>(state, &salts_cell());
        let (Salts { current, mut older }, at) =
            held.map_or((Salts::default(), None), |(it, at)| (it, Some(at)));
        older.retain(|old| old.until_ms > now);
        older.insert(0, OldSalt { salt: current, until_ms });
        older.truncate(OLD_KEYS);
        Ok((vec![put(salts_cell(), &Salts { current: fresh.clone(), older }, at)], ()))
    })
    .await
}

/// Returns whether this is a new cluster whose auth mode is not set yet.
pub(crate) fn is_undecided(node: &Node) -> bool {
    let chosen = node.store().look(|state| records::read::<Chosen>(state, &mode_cell()));
    chosen.is_some_and(|chosen| chosen.mode.is_none())
}
