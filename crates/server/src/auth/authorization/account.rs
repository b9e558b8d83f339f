//! The current permissions of a user who is not making a request, such as the author of a scheduled
//! change.
//!
//! Only a local account has permissions without a credential. Those of an LDAP or OIDC user depend
//! on claims that the cluster does not store.

use std::net::Ipv4Addr;
use std::sync::Arc;

use quorate_core::model::kv::KvKey;
use quorate_core::store::State;
use quorate_core::time::Revision;

use super::caller::{Caller, RequestOrigin};
use super::reviewer::Person;
use crate::auth::permissions::PermissionSet;
use crate::auth::records::{self, AuthMode, ModeRecord, User};
use crate::auth::session::Session;
use crate::auth::session::store::account_permissions;

impl Person {
    /// Returns whether the local account that had this name at revision `at` has been removed. A later
    /// account with the same name is another user.
    pub(crate) fn is_removed(&self, state: &State, at: Revision) -> bool {
        let entry = state.kv_entry(&records::user_key(&self.name));
        self.is_local() && entry.is_none_or(|entry| entry.create_revision > at)
    }

    /// Returns the caller that a new login would have in `state`, for the user who had this name at
    /// revision `at`. A removed or disabled user has no permissions. The result is unrestricted unless
    /// the user is local and the auth mode is `enforce`.
    pub(crate) fn current_caller(&self, state: &State, at: Revision) -> Caller {
        let record: Option<ModeRecord> = records::read(state, &records::mode_key());
        if !self.is_local() || record.and_then(|it| it.mode) != Some(AuthMode::Enforce) {
            return Caller::unrestricted();
        }
        let user = self.account(state).filter(|it| !it.is_disabled && !self.is_removed(state, at));
        let permissions =
            user.map_or_else(PermissionSet::default, |user| account_permissions(state, &user));
        let session = Arc::new(Session::permanent(&self.name, permissions));
        // This is no request, so its denials go to a recorder that nothing reads.
        let origin = RequestOrigin::new(Ipv4Addr::UNSPECIFIED.into(), "");
        Caller::new(session, origin, Arc::default(), true)
    }

    /// Returns the keys of the records from which [`Self::current_caller`] is built.
    pub(crate) fn access_records(&self, state: &State) -> Vec<KvKey> {
        if !self.is_local() {
            return Vec::new();
        }
        let roles = self.account(state).unwrap_or_default().roles;
        let mut keys = vec![records::mode_key(), records::user_key(&self.name)];
        keys.extend(roles.iter().map(|role| records::role_key(role)));
        keys
    }

    fn account(&self, state: &State) -> Option<User> {
        records::read(state, &records::user_key(&self.name))
    }
}
