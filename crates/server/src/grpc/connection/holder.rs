//! The authentication state of a connection, and its reauthorization when permissions change.

use std::collections::HashMap;

use quorate_core::key::GroupKey;
use quorate_core::naming::ServiceKey;
use tokio::time::{Duration, Instant};

use super::Connection;
use crate::access::{Access, Caller, Read};
use crate::clock;

/// Maximum number of revoked resources remembered per connection.
const MOST_LOST: usize = 100;
/// Time for a client to obtain a token after access control was off. Clients log in again within
/// this time; see `http::login`.
const SAID_WITHIN: Duration = Duration::from_mins(11);

/// A resource that was removed from a connection because its user lost the permission.
#[derive(Debug)]
pub(in crate::grpc) enum Lost {
    Watch(GroupKey),
    Subscription(ServiceKey),
    Instances(ServiceKey),
}

impl Lost {
    fn is_allowed(&self, caller: &Caller) -> bool {
        match self {
            Self::Watch(key) => caller.sees(key),
            Self::Subscription(service) => caller.sees(service),
            Self::Instances(service) => caller.may_write(service),
        }
    }
}

/// The authentication state of a connection.
#[derive(Debug, Default)]
pub(super) struct Holder {
    /// The last authenticated caller.
    caller: Caller,
    /// The permissions version at which the caller was last authorized. `None` forces a new check.
    changes: Option<u64>,
    /// Expiry of the credential, as Unix time in seconds. `None` until the first check.
    until: Option<u64>,
    /// Deadline to authenticate, for a client that has not done so since access control left the
    /// `off` mode.
    said_by: Option<Instant>,
    lost: Vec<Lost>,
}

impl Connection {
    /// Records the caller of a request. An anonymous request does not replace a known user, because
    /// clients omit credentials from some requests.
    pub(in crate::grpc) fn note_caller(&self, caller: &Caller) {
        let mut holder = self.holder.lock();
        if holder.caller.is_same(caller) {
            return;
        }
        if caller.user().is_some() || holder.caller.user().is_none() {
            if holder.caller.identity() != caller.identity() {
                holder.changes = None;
            }
            holder.until = holder.until.map(|_| caller.until());
            holder.caller = caller.clone();
        }
    }

    /// Returns the last recorded caller.
    pub(in crate::grpc) fn caller(&self) -> Caller {
        self.holder.lock().caller.clone()
    }

    /// Records a resource that was removed from the connection.
    pub(in crate::grpc) fn note_lost(&self, lost: Lost) {
        let mut holder = self.holder.lock();
        if holder.lost.len() < MOST_LOST {
            holder.lost.push(lost);
        }
    }

    /// Forces a reconnect if the client has listeners or services and missed its deadline to
    /// authenticate.
    fn ask_who_it_is(&self) {
        {
            let mut holder = self.holder.lock();
            if holder.said_by.take_if(|by| Instant::now() >= *by).is_none()
                || holder.caller.user().is_some()
            {
                return;
            }
        }
        if self.watches() > 0 || self.with_services(|it| !it.is_empty()) == Some(true) {
            self.send_back();
        }
    }

    /// Closes the connection because the credential of `held` is no longer valid.
    fn end_session(&self, held: &Caller) {
        if held.until() < clock::unix_ms() / 1000 {
            // An idle naming client refreshes its token without sending it. Its instances stay registered
            // while it reconnects.
            self.send_back();
        } else {
            self.close();
        }
    }

    /// Reauthorizes the connection if permissions have changed or its credential has expired.
    ///
    /// Closes the connection if the credential is no longer valid. Otherwise removes the listeners
    /// that the caller may no longer read, and returns the updated caller.
    ///
    /// Forces a reconnect in two cases: the client connected before access control was enforced and
    /// has not authenticated since, or it has regained a resource that was removed. Clients do not
    /// register or listen again on their own.
    pub(in crate::grpc) fn judge(&self, access: &Access) -> Option<Caller> {
        let changes = access.changes();
        let (held, was_open) = {
            let mut holder = self.holder.lock();
            let is_over = holder.until.is_some_and(|until| until < clock::unix_ms() / 1000);
            if holder.changes == Some(changes) && !is_over {
                drop(holder);
                self.ask_who_it_is();
                return None;
            }
            let was_open = holder.changes.replace(changes).is_some() && holder.caller.is_anybody();
            (holder.caller.clone(), was_open)
        };
        let Ok(caller) = access.renewed(&held, self.origin()) else {
            self.end_session(&held);
            return None;
        };
        {
            let mut holder = self.holder.lock();
            // `None` means that another caller was recorded meanwhile. The next pass authorizes it.
            holder.changes?;
            if !holder.caller.is_same(&held) && holder.caller.until() > caller.until() {
                // Keep the token that the client refreshed meanwhile, and authorize it next time.
                holder.changes = None;
                return None;
            }
            (holder.caller, holder.until) = (caller.clone(), Some(caller.until()));
            if holder.lost.iter().any(|lost| lost.is_allowed(&caller)) {
                self.send_back();
                return None;
            }
            let is_observed = !caller.is_anybody() && !caller.is_judged();
            if is_observed && holder.said_by.is_some() && caller.user().is_none() {
                return None;
            }
            if is_observed && was_open {
                // The client may have credentials but no token yet, and would be recorded as
                // anonymous.
                let spread = Duration::from_millis(self.created_ms % 600_000);
                holder.said_by = Some(Instant::now() + SAID_WITHIN + spread);
                return None;
            }
        }
        let watches = self.watches.lock();
        let lost = watches.iter().flat_map(HashMap::keys).filter(|key| !caller.keeps::<Read>(*key));
        let lost: Vec<GroupKey> = lost.cloned().collect();
        drop(watches);
        if !lost.is_empty() && caller.is_unknown() {
            self.send_back();
            return None;
        }
        for key in lost {
            self.unlisten(&key);
            self.note_lost(Lost::Watch(key));
        }
        Some(caller)
    }
}
