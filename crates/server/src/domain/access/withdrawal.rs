//! Previews a withdrawal of access: applies it to a copy of the state, and compares the rollouts.

use std::time::Duration;

use quorate_core::command::Command;
use quorate_core::store::State;
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::import::{self, AccessImport};
use super::transaction::AccessChangeError;
use super::{roles, users};
use crate::auth::Caller;
use crate::auth::records::{Permission, Role};
use crate::domain::rollout::affected::{self, AffectedRollouts};
use crate::platform::blocking;

/// Timeout for catching up with the leader. It is short, because a withdrawal can be urgent.
const READ_BARRIER_TIMEOUT: Duration = Duration::from_secs(1);

/// A change that takes permissions from local users.
#[derive(Debug)]
pub(crate) enum AccessWithdrawal {
    RemoveUser(String),
    DisableUser(String),
    /// Without a user, the role is deleted.
    Unbind {
        role: String,
        user: Option<String>,
    },
    Revoke {
        role: String,
        permission: Permission,
    },
    /// An import that replaces users and roles. It shows the joint effect of many changes.
    Import(AccessImport),
}

impl AccessWithdrawal {
    /// Returns the pending rollouts that the withdrawal would affect.
    ///
    /// # Errors
    /// The withdrawal itself would fail.
    pub(crate) async fn affected_rollouts(
        self,
        node: &Node,
        caller: Caller,
    ) -> Result<AffectedRollouts, AccessChangeError> {
        // A rollout may have just been created through another node. Without a leader, the local
        // state is the best that is available, and the response is marked as stale.
        drop(node.read_barrier(Instant::now() + READ_BARRIER_TIMEOUT).await);
        let before = node.store().snapshot();
        let find = move || Ok(affected::by_access_change(&before, &self.apply(&before)?, &caller));
        blocking::run(find).await
    }

    /// Applies the writes of the real change to a copy of `state`.
    fn apply(&self, state: &State) -> Result<State, AccessChangeError> {
        let writes = match self {
            Self::RemoveUser(name) => users::removal_writes(state, name)?,
            Self::DisableUser(name) => users::disabling_writes(state, name, true, &[])?,
            Self::Unbind { role, user } => roles::unbinding_writes(state, role, user.as_deref()),
            Self::Revoke { role, permission } => {
                roles::revocation_writes(state, role, permission, Role::remove_actions)
            }
            Self::Import(request) => import::preview_writes(state, request),
        };
        Ok(state.dry_run(&Command::KvTransaction(writes)).1)
    }
}
