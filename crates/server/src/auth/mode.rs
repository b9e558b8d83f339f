//! The effective auth mode, which follows from the replicated mode record and the node's settings.

use std::sync::atomic::Ordering;

use quorate_core::store::Store;
use quorate_raft::peer::gate::{AuthEnforcement, ReadEnforcement};

use super::Auth;
use super::records::{self, AuthMode, ModeRecord};

/// The auth mode according to the replicated state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StoredMode {
    /// The cluster is new, and this node has not applied the entry that creates the mode record.
    AwaitingBootstrap,
    /// The cluster is new, and no node has set the mode yet.
    Unset,
    Set(AuthMode),
    /// A newer release wrote a mode that this one cannot parse.
    Unreadable,
    /// A release without access control created the cluster.
    Absent,
}

impl StoredMode {
    /// Reads the mode from one snapshot of the state. The bootstrap entry both creates the record
    /// and ends the cluster's being new, so separate reads could take a new cluster for an old one.
    pub(crate) fn read(store: &Store, was_created_with_auth: bool) -> Self {
        let key = records::mode_key();
        store.with_state(|state| match records::read(state, &key) {
            Some(ModeRecord { mode }) => mode.map_or(Self::Unset, Self::Set),
            None if state.kv_entry(&key).is_some() => Self::Unreadable,
            None if was_created_with_auth && state.is_new_cluster(state.header().revision) => {
                Self::AwaitingBootstrap
            }
            None => Self::Absent,
        })
    }

    const fn effective(self, waits_for_mode: bool) -> AuthState {
        match self {
            Self::Set(AuthMode::Off) | Self::Absent => AuthState::Off,
            Self::Set(AuthMode::Observe) => AuthState::Observing,
            Self::Set(AuthMode::Enforce) => AuthState::Enforcing,
            _ if !waits_for_mode => AuthState::Off,
            Self::AwaitingBootstrap | Self::Unset | Self::Unreadable => AuthState::Pending,
        }
    }
}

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
            // Do not cache `Pending`. On a node that joins a cluster that release 0.1 created, any
            // log entry can end that state, even one that does not change `auth_generation`.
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
        StoredMode::read(self.node.store(), self.settings.was_created_with_auth)
            .effective(self.settings.waits_for_mode)
    }
}

/// Returns the function through which Raft reads the effective auth mode. Raft handles peer calls
/// before [`Auth`] exists.
pub(crate) fn enforcement_reader(waits_for_mode: bool) -> ReadEnforcement {
    fn read<const WAITS_FOR_MODE: bool>(
        store: &Store,
        was_created_with_auth: bool,
    ) -> AuthEnforcement {
        match StoredMode::read(store, was_created_with_auth).effective(WAITS_FOR_MODE) {
            AuthState::Off | AuthState::Observing => AuthEnforcement::Off,
            AuthState::Pending => AuthEnforcement::Pending,
            AuthState::Enforcing => AuthEnforcement::On,
        }
    }
    if waits_for_mode { read::<true> } else { read::<false> }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::thread;

    use quorate_core::command::{Command, Proposal, ProposalId};
    use quorate_core::time::{Revision, Timestamp};
    use quorate_raft::membership::FLOOR_LEVEL;

    use super::*;

    const BOOTSTRAP: Command = Command::Bootstrap { level: FLOOR_LEVEL };

    fn apply(store: &Store, revision: u64, command: Command) {
        let proposal = Proposal { id: ProposalId::default(), time: Timestamp::at(0), command };
        store.apply().proposal(Revision(revision), &proposal);
    }

    #[test]
    fn new_cluster_awaits_bootstrap_at_every_revision() {
        for bootstrap_at in 1..=8 {
            let store = Store::default();
            for revision in 1..bootstrap_at {
                assert_eq!(StoredMode::read(&store, true), StoredMode::AwaitingBootstrap);
                // An election appends an empty entry.
                store.apply().set_applied(revision, revision, Revision(revision));
            }
            assert_eq!(StoredMode::read(&store, true), StoredMode::AwaitingBootstrap);
            apply(&store, bootstrap_at, BOOTSTRAP);
            assert_eq!(StoredMode::read(&store, true), StoredMode::Unset);
        }
    }

    /// The writer takes the lock as soon as the reader releases it, so it would get between two
    /// separate reads.
    #[test]
    fn new_cluster_is_never_taken_for_an_old_one_during_bootstrap() {
        for _ in 0..500 {
            let store = Store::default();
            let start = Barrier::new(2);
            thread::scope(|scope| {
                let writer = scope.spawn(|| {
                    start.wait();
                    apply(&store, 1, BOOTSTRAP);
                });
                start.wait();
                let read = || StoredMode::read(&store, true);
                let mut mode = read();
                while mode == StoredMode::AwaitingBootstrap {
                    let is_applied = writer.is_finished();
                    mode = read();
                    assert!(!is_applied || mode != StoredMode::AwaitingBootstrap);
                }
                assert_eq!(mode, StoredMode::Unset);
            });
        }
    }

    #[test]
    fn old_cluster_does_not_await_bootstrap() {
        let store = Store::default();
        assert_eq!(StoredMode::read(&store, false), StoredMode::Absent);
        apply(&store, 1, Command::RaiseLevel { level: FLOOR_LEVEL });
        assert_eq!(StoredMode::read(&store, true), StoredMode::Absent);
    }
}
