//! Changes the auth mode and rotates the token signing key.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use quorate_core::model::kv::KvOp;
use quorate_core::store::State;
use quorate_core::time::to_millis;

use super::transaction::{AccessChangeError, AccessTransaction, read_versioned};
use crate::auth::ANONYMOUS_ROLE;
use crate::auth::credentials::tokens::random_string;
use crate::auth::records::{
    AuthMode, ModeRecord, OldSalt, Permission, Role, Salts, mode_key, role_key, salts_key,
};
use crate::domain::operation::kv::put;
use crate::platform::clock;

/// Maximum number of previous signing keys that stay valid. A previous key expires after two token
/// lifetimes, so the limit is reached only by rotations in quick succession.
const MAX_OLD_KEYS: usize = 16;
/// The highest valid `token_ttl`. A restore does not know the node's settings.
const MAX_TOKEN_TTL: Duration = Duration::from_hours(30 * 24);

/// Sets the auth mode. With `only_if_unset`, does nothing if a mode is already set.
///
/// # Errors
/// [`AccessChangeError`].
pub(crate) async fn set_mode(
    transaction: AccessTransaction<'_>,
    mode: AuthMode,
    only_if_unset: bool,
) -> Result<(), AccessChangeError> {
    transaction
        .commit("auth mode", mode.as_str(), |state| {
            let existing = read_versioned::<ModeRecord>(state, &mode_key());
            let (before, revision) = existing
                .map_or((ModeRecord::default(), None), |(it, revision)| (it, Some(revision)));
            if before.mode == Some(mode) || only_if_unset && before.mode.is_some() {
                return Ok((Vec::new(), ()));
            }
            let mut writes = vec![put(mode_key(), &ModeRecord { mode: Some(mode) }, revision)];
            // Create the default permissions for anonymous callers.
            if mode != AuthMode::Off && state.kv_entry(&role_key(ANONYMOUS_ROLE)).is_none() {
                let metrics = Permission { resource: "cluster/metrics".into(), action: "r".into() };
                let role = Role { permissions: BTreeSet::from([metrics]) };
                writes.push(put(role_key(ANONYMOUS_ROLE), &role, None));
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
/// [`AccessChangeError`].
pub(crate) async fn rotate_keys(
    transaction: AccessTransaction<'_>,
) -> Result<(), AccessChangeError> {
    let fresh = random_string(16)?;
    let overlap = transaction.access.token_ttl().saturating_mul(2);
    transaction
        .commit("auth rotate-keys", "token signing key", |state| {
            Ok((vec![rotation(state, &fresh, overlap)], ()))
        })
        .await
}

/// Returns the write that gives a restored cluster its own signing key, so that the original
/// cluster rejects its login tokens. Clients of the original cluster stay logged in.
///
/// # Errors
/// The system random number generator failed.
pub(crate) fn rotation_for_restore(state: &State) -> io::Result<KvOp> {
    let fresh = random_string(16).map_err(io::Error::other)?;
    Ok(rotation(state, &fresh, MAX_TOKEN_TTL))
}

/// Returns the write that makes `fresh` the current salt. The previous one is valid for `overlap`.
fn rotation(state: &State, fresh: &str, overlap: Duration) -> KvOp {
    let now = clock::unix_ms();
    let until_ms = now.saturating_add(to_millis(overlap));
    let existing = read_versioned::<Salts>(state, &salts_key());
    let (Salts { current, mut older }, revision) =
        existing.map_or((Salts::default(), None), |(it, revision)| (it, Some(revision)));
    older.retain(|old| old.until_ms > now);
    older.insert(0, OldSalt { salt: current, until_ms });
    older.truncate(MAX_OLD_KEYS);
    put(salts_key(), &Salts { current: fresh.to_owned(), older }, revision)
}
