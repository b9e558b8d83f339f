//! Who asks over a connection, and what it may keep as rights change.

use std::collections::HashMap;

use quorate_core::key::GroupKey;
use quorate_core::naming::ServiceKey;
use tokio::time::{Duration, Instant};

use super::Connection;
use crate::access::{Access, Caller, Read};
use crate::clock;

/// Things that are remembered of what a connection has lost.
const MOST_LOST: usize = 100;
/// Where no rights counted there were no tokens. Clients look for one again by then: see `http::login`.
const SAID_WITHIN: Duration = Duration::from_mins(11);

/// Something that was taken from a connection because its user may not have it any more.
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

/// Who asks over a connection.
#[derive(Debug, Default)]
pub(super) struct Holder {
    /// The last one that has said who it is.
    caller: Caller,
    /// At which number of changes of the rights that was judged; `None`: it is to be judged anew.
    changes: Option<u64>,
    /// When what proved it ends, in seconds since 1970; `None`: it was not judged yet.
    until: Option<u64>,
    /// When it must have said who it is, if it has not since rights are looked at.
    said_by: Option<Instant>,
    lost: Vec<Lost>,
}

impl Connection {
    /// Notes who asks. Some requests of a client do not say it.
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

    /// Who asked last.
    pub(in crate::grpc) fn caller(&self) -> Caller {
        self.holder.lock().caller.clone()
    }

    /// Notes what was taken from it.
    pub(in crate::grpc) fn note_lost(&self, lost: Lost) {
        let mut holder = self.holder.lock();
        if holder.lost.len() < MOST_LOST {
            holder.lost.push(lost);
        }
    }

    /// Sends it back if it holds something and has not said in time who it is.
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

    /// Judges it by what the rights are now, if they have changed. Closes it when its user is nobody any
    /// more; else gives who it is now, and stops listening to what that one may not read. Who began before
    /// rights counted has not said since who it is: it is sent back to say so. So is who gets back what was
    /// taken from it: clients do not register or listen again by themselves.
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
            // Else somebody has asked meanwhile, who is judged at the next look.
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
                // Its client may have credentials, and no token yet: it would be noted as somebody unknown.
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
