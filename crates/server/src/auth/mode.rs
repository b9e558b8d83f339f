//! The effective auth mode, which follows from the replicated mode record and the node's settings.

use std::sync::atomic::Ordering;

use super::Auth;
use super::records::{self, AuthMode, ModeRecord};
use super::settings::AuthSettings;

/// The effective auth mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AuthState {
    /// All requests are allowed.
    Off,
    /// The mode is not set yet. Clients receive a retryable error.
    Pending,
    /// All requests are allowed, and those that `Enforcing` would deny are recorded.
    Observing,
    Enforcing,
}

impl Auth {
    /// Returns the effective auth mode. It is cached until the access records change.
    pub(crate) fn auth_state(&self) -> AuthState {
        let version = self.node.store().auth_generation();
        let cached = self.cached_state.load(Ordering::Relaxed);
        let all = [AuthState::Off, AuthState::Pending, AuthState::Observing, AuthState::Enforcing];
        let number = if cached >> 2 == version {
            cached & 3
        } else {
            let auth_state = self.read_auth_state();
            // Do not cache `Pending`. On a node that joins a cluster of an older release, any log
            // entry can end that state, even one that does not change `auth_generation`.
            if auth_state == AuthState::Pending {
                return auth_state;
            }
            let number = all.iter().position(|it| *it == auth_state).unwrap_or_default() as u64;
            self.cached_state.store(version << 2 | number, Ordering::Relaxed);
            number
        };
        all.into_iter()
            .nth(usize::try_from(number).unwrap_or_default())
            .unwrap_or(AuthState::Pending)
    }

    fn read_auth_state(&self) -> AuthState {
        let mode = records::mode_key();
        let (exists, record): (bool, Option<ModeRecord>) = self
            .node
            .store()
            .with_state(|state| (state.kv_entry(&mode).is_some(), records::read(state, &mode)));
        let AuthSettings { waits_for_mode, was_created_with_auth, .. } = self.settings;
        let is_new = was_created_with_auth && self.node.store().is_new_cluster();
        match record {
            Some(ModeRecord { mode: Some(AuthMode::Off) }) => AuthState::Off,
            Some(ModeRecord { mode: Some(AuthMode::Observe) }) => AuthState::Observing,
            Some(ModeRecord { mode: Some(AuthMode::Enforce) }) => AuthState::Enforcing,
            _ if !waits_for_mode => AuthState::Off,
            Some(ModeRecord { mode: None }) => AuthState::Pending,
            None if is_new => AuthState::Pending,
            // A newer release wrote a mode that this one cannot parse, so fail closed.
            None if exists => AuthState::Pending,
            // A cluster without a mode record was created by a release without access control.
            None => AuthState::Off,
        }
    }
}
