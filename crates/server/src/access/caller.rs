//! Who asks, as far as it is known, and what that one may do.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::proof::{Allowed, Doing, Resource};
use super::refusals::Refusals;
use super::rules::{Action, Area, Place, Rights};

/// Groups that are noted of one list.
const NOTED_GROUPS: usize = 100;
/// Longest name of who writes, in UTF-16 units.
pub(crate) const LONGEST_WRITER: usize = 128;

/// As much of a text as there is room for, in UTF-16 units.
pub(super) fn shortened(text: &str, mut room: usize) -> String {
    let fits = |letter: &char| {
        let left = room.checked_sub(letter.len_utf16());
        room = left.unwrap_or_default();
        left.is_some()
    };
    text.chars().take_while(fits).collect()
}

/// Who a credential stands for, and what that one may do at this revision of the rights.
#[derive(Debug)]
pub(crate) struct Session {
    /// Empty: nobody in particular.
    pub(super) user: Box<str>,
    /// What it came from: a credential of the user or an API token, or for nobody the reserved name. Empty:
    /// it counts as long as this process runs.
    pub(super) credential: Box<str>,
    pub(super) rights: Arc<Rights>,
    /// Until when the credential counts, in seconds since 1970.
    pub(super) until: u64,
    /// Whether it has all rights of the user: some tokens have a part.
    pub(super) is_whole: bool,
    /// Why nobody in particular is known.
    pub(super) fault: &'static str,
    /// When it was used last, in seconds since 1970.
    pub(super) used: AtomicU64,
}

impl Session {
    pub(super) fn is_used_since(&self, then: u64) -> bool {
        self.used.load(Ordering::Relaxed) > then
    }

    pub(super) fn use_at(&self, now: u64) {
        self.used.store(now, Ordering::Relaxed);
    }
}

/// Where a request comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Origin<'a> {
    pub(crate) address: IpAddr,
    /// What the client calls itself.
    pub(crate) client: &'a str,
    /// A request of this machine itself. Asked only of who shows the operator's key.
    pub(crate) is_here: bool,
}

/// What a request needs, before a parameter of it is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    /// Probes, signs of life, and answers that are the same for everybody.
    Open,
    /// What is about whoever asks.
    Known(Action),
    /// A list of keys: each row counts for itself.
    Rows,
    /// One key, or each of several.
    Keys(Action),
    /// An area.
    Area(Area, Action),
}

impl Need {
    /// Whether anything is changed.
    pub(crate) const fn changes(self) -> bool {
        match self {
            Self::Open | Self::Rows => false,
            Self::Known(action) | Self::Keys(action) | Self::Area(_, action) => {
                !matches!(action, Action::Read)
            }
        }
    }
}

/// Why a caller may not, in the reference's words.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Denied(&'static str);

impl Denied {
    /// Who asks is known, and may not.
    const FORBIDDEN: Self = Self("");
}

impl fmt::Display for Denied {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            "" => f.write_str("Code: 403, Message: authorization failed!."),
            fault => write!(f, "Code: 401, Message: {fault}."),
        }
    }
}

/// Who asks. Where rights do not count there is nobody to judge.
#[derive(Debug, Clone, Default)]
pub(crate) struct Caller {
    judged: Option<Arc<Judged>>,
    is_proven: bool,
}

#[derive(Debug)]
struct Judged {
    session: Arc<Session>,
    address: IpAddr,
    client: Box<str>,
    refusals: Arc<Refusals>,
    /// Else refusals are noted alone.
    is_enforced: bool,
    /// What was noted of lists and of what is open: groups with actions.
    groups: Mutex<BTreeSet<String>>,
}

impl Judged {
    /// What follows when something may not be done.
    fn refuse(&self, resource: &str, action: Action) -> Result<(), Denied> {
        let Session { user, fault, .. } = &*self.session;
        let reason = if user.is_empty() { fault } else { "authorization failed!" };
        let who = (&**user, self.address, &*self.client);
        self.refusals.note(who, (resource, action), (reason, self.is_enforced));
        self.outcome()
    }

    fn outcome(&self) -> Result<(), Denied> {
        let Session { user, fault, .. } = &*self.session;
        match self.is_enforced {
            true if user.is_empty() => Err(Denied(fault)),
            true => Err(Denied::FORBIDDEN),
            false => Ok(()),
        }
    }

    /// Whether a list has a row that the caller may not read: until rights count, when that is noted. Who may read
    /// nothing at all was noted when it asked.
    fn shows(&self, place: Place<'_>) -> bool {
        !self.is_enforced
            && (!self.session.rights.may_some(Action::Read)
                || self.refuse_group(place, Action::Read).is_ok())
    }

    /// The same as [`Self::refuse_key`] for one of many, which are noted once for each group.
    fn refuse_group(&self, place: Place<'_>, action: Action) -> Result<(), Denied> {
        let group = format!("{}:{} {}", place.namespace, place.group, action.letter());
        let mut groups = self.groups.lock();
        let is_noted = groups.len() < NOTED_GROUPS && groups.insert(group);
        drop(groups);
        if is_noted { self.refuse_key(place, action) } else { self.outcome() }
    }

    fn refuse_key(&self, place: Place<'_>, action: Action) -> Result<(), Denied> {
        self.refuse(&format!("{}:{}", place.namespace, place.group), action)
    }
}

impl Caller {
    pub(super) fn new(
        session: Arc<Session>,
        origin: Origin<'_>,
        refusals: Arc<Refusals>,
        is_enforced: bool,
    ) -> Self {
        let Origin { address, client, is_here: _ } = origin;
        let (client, groups) = (client.into(), Mutex::default());
        let judged = Judged { session, address, client, refusals, is_enforced, groups };
        Self { judged: Some(Arc::new(judged)), is_proven: false }
    }

    /// Somebody whose rights do not count.
    pub(crate) fn anybody() -> Self {
        Self::default()
    }

    /// Lets the caller in to what needs this, or not. Single keys are judged by [`Caller::may`].
    ///
    /// # Errors
    /// [`Denied`].
    #[inline]
    pub(crate) fn admitted(mut self, need: Need) -> Result<Self, Denied> {
        let Some(judged) = &self.judged else { return Ok(self) };
        let rights = &judged.session.rights;
        let (may, resource, action) = match need {
            Need::Open => return Ok(self),
            Need::Known(action) => (!judged.session.user.is_empty(), "*", action),
            Need::Rows => (rights.may_some(Action::Read), "*", Action::Read),
            Need::Keys(action) => (rights.may_some(action), "*", action),
            Need::Area(area, action) => (rights.may_in(area, action), area.name(), action),
        };
        if may {
            self.is_proven = true;
        } else if judged.is_enforced || !matches!(need, Need::Keys(_)) {
            judged.refuse(resource, action)?;
        }
        // Else the key itself will be noted, and one request is one refusal.
        Ok(self)
    }

    /// Whether rights say that the caller may: it need not be on this machine then.
    pub(crate) const fn is_proven(&self) -> bool {
        self.is_proven
    }

    /// Whether rights count for this caller.
    pub(crate) fn is_judged(&self) -> bool {
        self.judged.as_ref().is_some_and(|judged| judged.is_enforced)
    }

    /// Whether rights count, and nobody has said who this is.
    pub(crate) fn is_unknown(&self) -> bool {
        self.is_judged() && self.user().is_none()
    }

    /// Proof that the caller may do this to a key.
    ///
    /// # Errors
    /// [`Denied`].
    pub(crate) fn may<A: Doing, K: Resource>(&self, key: K) -> Result<Allowed<A, K>, Denied> {
        self.check::<A>(&key)?;
        Ok(Allowed::new(key))
    }

    /// The same of several keys.
    ///
    /// # Errors
    /// [`Denied`], for one of them.
    pub(crate) fn may_each<A: Doing, K: Resource>(
        &self,
        keys: Vec<K>,
    ) -> Result<Allowed<A, Vec<K>>, Denied> {
        keys.iter().try_for_each(|key| self.check::<A>(key))?;
        Ok(Allowed::new(keys))
    }

    /// Proof for those of several keys that the caller may read. The others are passed over.
    ///
    /// # Errors
    /// [`Denied`]: it may read none of them.
    pub(crate) fn may_some<K>(
        &self,
        mut keys: Vec<K>,
        place: impl Fn(&K) -> Place<'_>,
    ) -> Result<Allowed<super::Read, Vec<K>>, Denied> {
        if let Some(judged) = &self.judged {
            let (mut denied, mut noted) = (None, None);
            keys.retain(|key| {
                let place = place(key);
                let action = place.needed(Action::Read);
                if judged.session.rights.may(action, place) {
                    return true;
                }
                // A client has thousands of keys in few groups.
                let group = format!("{}:{}", place.namespace, place.group);
                let refused = if noted.as_ref() == Some(&group) {
                    judged.outcome()
                } else {
                    judged.refuse(&group, action)
                };
                noted = Some(group);
                refused.map_err(|why| denied = Some(why)).is_ok()
            });
            if let Some(denied) = denied.filter(|_| keys.is_empty()) {
                return Err(denied);
            }
        }
        Ok(Allowed::new(keys))
    }

    fn check<A: Doing>(&self, key: &impl Resource) -> Result<(), Denied> {
        let Some(judged) = &self.judged else { return Ok(()) };
        let place = key.place();
        let action = place.needed(A::ACTION);
        if judged.session.rights.may(action, place) {
            Ok(())
        } else {
            judged.refuse_key(place, action)
        }
    }

    fn rights(&self) -> Option<&Rights> {
        let judged = self.judged.as_ref().filter(|judged| judged.is_enforced)?;
        Some(&judged.session.rights)
    }

    /// Whether the caller may read a key: else lists leave it out.
    pub(crate) fn sees(&self, key: &impl Resource) -> bool {
        self.judged.as_ref().is_none_or(|judged| {
            let place = key.place();
            let (rights, action) = (&judged.session.rights, place.needed(Action::Read));
            // In observe mode, listing the migration state is no denial that should block `auth enforce`.
            rights.may(action, place)
                || !judged.is_enforced && rights.may(Action::Read, place)
                || judged.shows(place)
        })
    }

    /// Whether the caller may go on to do this to a key, which is one of many. It is noted when not.
    pub(crate) fn keeps<A: Doing>(&self, key: &impl Resource) -> bool {
        let Some(judged) = &self.judged else { return true };
        let place = key.place();
        let action = place.needed(A::ACTION);
        judged.session.rights.may(action, place) || judged.refuse_group(place, action).is_ok()
    }

    /// Whether the caller was judged when rights did not count at all.
    pub(crate) const fn is_anybody(&self) -> bool {
        self.judged.is_none()
    }

    /// Until when what proves who it is counts, in seconds since 1970.
    pub(crate) fn until(&self) -> u64 {
        self.judged.as_ref().map_or(u64::MAX, |judged| judged.session.until)
    }

    /// Whether the caller may do this in an area. Nothing is noted when not.
    pub(crate) fn may_in(&self, area: Area, action: Action) -> bool {
        self.rights().is_none_or(|rights| rights.may_in(area, action))
    }

    /// Whether the caller may do this to some key of a namespace. Nothing is noted when not.
    pub(crate) fn may_some_in(&self, namespace: &str, action: Action) -> bool {
        self.rights().is_none_or(|rights| rights.may_some_in(action, namespace))
    }

    /// Whether the caller may do this to a key. Nothing is noted when not.
    pub(crate) fn can(&self, key: &impl Resource, action: Action) -> bool {
        let place = key.place();
        self.rights().is_none_or(|rights| rights.may(place.needed(action), place))
    }

    /// Returns whether the caller may read some spelling of a key in upper and lower case. Records no denial.
    pub(crate) fn can_read_ignoring_case(&self, key: &impl Resource) -> bool {
        self.rights().is_none_or(|rights| rights.may_ignoring_case(Action::Read, key.place()))
    }

    /// Whether the caller may write a key. Nothing is noted when not.
    pub(crate) fn may_write(&self, key: &impl Resource) -> bool {
        self.can(key, Action::Write)
    }

    /// Whether the caller has any right in a namespace.
    pub(crate) fn knows(&self, namespace: &str) -> bool {
        self.rights().is_none_or(|rights| rights.knows(namespace))
    }

    /// Lets the caller see how much there is in a namespace, or not.
    ///
    /// # Errors
    /// [`Denied`]: it has no right there.
    pub(crate) fn may_know(&self, namespace: &str) -> Result<(), Denied> {
        match &self.judged {
            Some(judged) if !judged.session.rights.knows(namespace) => {
                judged.refuse(namespace, Action::Read)
            }
            _ => Ok(()),
        }
    }

    /// Lets the caller say how others work in a namespace, or not.
    ///
    /// # Errors
    /// [`Denied`].
    pub(crate) fn administers(&self, namespace: &str) -> Result<(), Denied> {
        match &self.judged {
            Some(judged) if !judged.session.rights.administers(namespace) => {
                judged.refuse(namespace, Action::Administer)
            }
            _ => Ok(()),
        }
    }

    /// Lets the caller change what is a user's own, or not: its own, with all its rights, or as an
    /// administrator. Where rights do not count yet, a user who is known is one already.
    ///
    /// # Errors
    /// [`Denied`].
    pub(crate) fn may_speak_for(&self, name: &str) -> Result<(), Denied> {
        let Some(judged) = &self.judged else { return Ok(()) };
        let Session { user, rights, is_whole, .. } = &*judged.session;
        let is_nobody = user.is_empty() && !judged.is_enforced;
        if is_nobody || rights.is_admin() || *is_whole && **user == *name {
            Ok(())
        } else {
            Err(Denied::FORBIDDEN)
        }
    }

    /// The name under which the caller writes: what it says of itself counts where rights do not.
    pub(crate) fn writes_as(&self, said: Option<String>) -> String {
        // What issuers call their users may be longer than what is kept.
        let known = self.user().map(|user| shortened(user, LONGEST_WRITER));
        known.or(said.filter(|_| !self.is_judged())).unwrap_or_default()
    }

    /// The user that the caller has proven to be, and the id of what proved it; empty where there is none.
    pub(crate) fn identity(&self) -> (&str, &str) {
        match &self.judged {
            Some(judged) if !judged.session.user.is_empty() => {
                let Session { user, credential, .. } = &*judged.session;
                // What an issuer says has no id.
                (user, if credential.starts_with('{') { "" } else { credential })
            }
            _ => ("", ""),
        }
    }

    /// The user that the caller has proven to be.
    #[inline]
    pub(crate) fn user(&self) -> Option<&str> {
        let judged = self.judged.as_ref()?;
        Some(&*judged.session.user).filter(|user| !user.is_empty())
    }

    /// Who it was when it was judged last, and from where.
    #[inline]
    pub(super) fn judged_as(&self) -> Option<(&Arc<Session>, Origin<'_>)> {
        let judged = self.judged.as_deref()?;
        let (address, client) = (judged.address, &*judged.client);
        Some((&judged.session, Origin { address, client, is_here: false }))
    }

    /// Whether one is a clone of the other.
    #[inline]
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.judged.as_ref().map(Arc::as_ptr) == other.judged.as_ref().map(Arc::as_ptr)
    }

    /// Whether the caller is an administrator.
    pub(crate) fn is_admin(&self) -> bool {
        self.judged.as_ref().is_some_and(|judged| judged.session.rights.is_admin())
    }
}
