//! The caller of a request, and the authorization checks on it.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::denial::{DenialReason, MissingPermission};
use super::proof::{Allowed, Doing, Resource};
use super::refusals::Refusals;
use super::rules::{Action, Area, Place, Rights};

/// Maximum number of groups for which one list request records a denial.
const NOTED_GROUPS: usize = 100;
/// Maximum length of an author's name, in UTF-16 code units.
pub(crate) const LONGEST_WRITER: usize = 128;

/// Truncates a string to at most `room` UTF-16 code units.
pub(super) fn shortened(text: &str, mut room: usize) -> String {
    let fits = |letter: &char| {
        let left = room.checked_sub(letter.len_utf16());
        room = left.unwrap_or_default();
        left.is_some()
    };
    text.chars().take_while(fits).collect()
}

/// The identity and permissions of a credential at one version of the access records.
#[derive(Debug)]
pub(crate) struct Session {
    /// Empty for an unauthenticated caller.
    pub(super) user: Box<str>,
    /// The ID of the password or API token, or the reserved name for an unauthenticated caller. If
    /// it is empty, the session is valid for the life of the process.
    pub(super) credential: Box<str>,
    pub(super) rights: Arc<Rights>,
    /// Expiry of the credential, in Unix seconds.
    pub(super) until: u64,
    /// Whether the session has all of the user's permissions. Some tokens have a subset.
    pub(super) is_whole: bool,
    /// The reason authentication failed, if `user` is empty.
    pub(super) fault: &'static str,
    /// Time of the last use, in Unix seconds.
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

/// The source of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Origin<'a> {
    pub(crate) address: IpAddr,
    /// The client's self-reported name.
    pub(crate) client: &'a str,
    /// Whether the request comes directly from this host. Evaluated only for the operator key.
    pub(crate) is_here: bool,
}

/// The access that a route requires. It is checked before any parameter is parsed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    /// None: probes, keepalives, and responses that are the same for every caller.
    Open,
    /// Any authenticated user, for requests about the caller's own account.
    Known(Action),
    /// Read access to some key. Each row of the list is then authorized separately.
    Rows,
    /// The action on some key. Each requested key is then authorized separately.
    Keys(Action),
    /// The action in a cluster area.
    Area(Area, Action),
}

impl Need {
    /// Returns whether the route modifies state.
    pub(crate) const fn changes(self) -> bool {
        match self {
            Self::Open | Self::Rows => false,
            Self::Known(action) | Self::Keys(action) | Self::Area(_, action) => {
                !matches!(action, Action::Read)
            }
        }
    }
}

/// An authentication or authorization failure, displayed with Nacos's error text.
#[derive(Debug, Clone)]
pub(crate) struct Denied(&'static str, Option<Box<DenialReason>>);

impl Denied {
    /// The caller is authenticated but lacks the permission.
    const FORBIDDEN: Self = Self("", None);

    /// Returns a sentence that names the caller and the missing permission.
    pub(crate) fn reason(&self) -> String {
        self.1.as_ref().map_or_else(|| "permission denied".to_owned(), ToString::to_string)
    }

    /// Removes the resource name from the reason. Use this when the server looked the key up, for example by ID.
    pub(crate) fn redacted(mut self) -> Self {
        if let Some(reason) = &mut self.1 {
            reason.redact();
        }
        self
    }

    #[cold]
    fn explained(self, judged: &Judged, missing: MissingPermission) -> Self {
        let session = Arc::clone(&judged.session);
        Self(self.0, Some(Box::new(DenialReason { session, missing })))
    }
}

impl fmt::Display for Denied {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            "" => f.write_str("Code: 403, Message: authorization failed!."),
            fault => write!(f, "Code: 401, Message: {fault}."),
        }
    }
}

/// The caller of a request. While access control is off it has no identity, and all checks pass.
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
    /// If false (observe mode), denials are only recorded.
    is_enforced: bool,
    /// The group and action pairs for which a denial has already been recorded.
    groups: Mutex<BTreeSet<String>>,
}

impl Judged {
    /// Records a denial, and returns an error if access control is enforced.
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
            true if user.is_empty() => Err(Denied(fault, None)),
            true => Err(Denied::FORBIDDEN),
            false => Ok(()),
        }
    }

    /// Returns whether a list includes a row that the caller may not read. Only observe mode does,
    /// and it records the denial. A caller with no read permission at all was recorded on
    /// admission.
    fn shows(&self, place: Place<'_>) -> bool {
        !self.is_enforced
            && (!self.session.rights.may_some(Action::Read)
                || self.refuse_group(place, Action::Read).is_ok())
    }

    /// Like [`Self::refuse_key`], but records only one denial per group.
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

    /// Returns a caller that passes all checks.
    pub(crate) fn anybody() -> Self {
        Self::default()
    }

    /// Checks the access that a route requires. [`Caller::may`] authorizes individual keys.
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
            let missing = match need {
                Need::Open | Need::Known(_) => MissingPermission::Authentication,
                Need::Rows | Need::Keys(_) => MissingPermission::AnyResource(action),
                Need::Area(area, _) => MissingPermission::Area(action, area),
            };
            judged.refuse(resource, action).map_err(|denied| denied.explained(judged, missing))?;
        }
        // In observe mode the key check records the denial, so that a request is counted only once.
        Ok(self)
    }

    /// Returns whether a permission admitted the caller, who then need not be on this host.
    pub(crate) const fn is_proven(&self) -> bool {
        self.is_proven
    }

    /// Returns whether access control is enforced for this caller.
    pub(crate) fn is_judged(&self) -> bool {
        self.judged.as_ref().is_some_and(|judged| judged.is_enforced)
    }

    /// Returns whether access control is enforced and the caller is unauthenticated.
    pub(crate) fn is_unknown(&self) -> bool {
        self.is_judged() && self.user().is_none()
    }

    /// Authorizes an action on a key.
    ///
    /// # Errors
    /// [`Denied`].
    pub(crate) fn may<A: Doing, K: Resource>(&self, key: K) -> Result<Allowed<A, K>, Denied> {
        self.check::<A>(&key)?;
        Ok(Allowed::new(key))
    }

    /// Authorizes an action on all of `keys`.
    ///
    /// # Errors
    /// [`Denied`] if any key is denied.
    pub(crate) fn may_each<A: Doing, K: Resource>(
        &self,
        keys: Vec<K>,
    ) -> Result<Allowed<A, Vec<K>>, Denied> {
        keys.iter().try_for_each(|key| self.check::<A>(key))?;
        Ok(Allowed::new(keys))
    }

    /// Authorizes reading `keys`, and drops those that the caller may not read.
    ///
    /// # Errors
    /// [`Denied`] if every key is denied.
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
                // A client can have thousands of keys in a few groups, so record one denial per run
                // of a group.
                let group = format!("{}:{}", place.namespace, place.group);
                let refused = if noted.as_ref() == Some(&group) {
                    judged.outcome()
                } else {
                    judged.refuse(&group, action)
                };
                noted = Some(group);
                let Err(why) = refused else { return true };
                denied.get_or_insert_with(|| {
                    why.explained(judged, MissingPermission::on(place, action))
                });
                false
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
            let refused = judged.refuse_key(place, action);
            refused.map_err(|denied| denied.explained(judged, MissingPermission::on(place, action)))
        }
    }

    fn rights(&self) -> Option<&Rights> {
        let judged = self.judged.as_ref().filter(|judged| judged.is_enforced)?;
        Some(&judged.session.rights)
    }

    /// Returns whether a list may show a key to the caller.
    pub(crate) fn sees(&self, key: &impl Resource) -> bool {
        self.judged.as_ref().is_none_or(|judged| {
            let place = key.place();
            let (rights, action) = (&judged.session.rights, place.needed(Action::Read));
            // Listing the migration state in observe mode must not record a denial, which would
            // block `auth enforce`.
            rights.may(action, place)
                || !judged.is_enforced && rights.may(Action::Read, place)
                || judged.shows(place)
        })
    }

    /// Returns whether an action is still allowed on one of many keys. Records one denial per
    /// group.
    pub(crate) fn keeps<A: Doing>(&self, key: &impl Resource) -> bool {
        let Some(judged) = &self.judged else { return true };
        let place = key.place();
        let action = place.needed(A::ACTION);
        judged.session.rights.may(action, place) || judged.refuse_group(place, action).is_ok()
    }

    /// Returns whether the caller was created while access control was off.
    pub(crate) const fn is_anybody(&self) -> bool {
        self.judged.is_none()
    }

    /// Returns the expiry of the caller's credential, in Unix seconds.
    pub(crate) fn until(&self) -> u64 {
        self.judged.as_ref().map_or(u64::MAX, |judged| judged.session.until)
    }

    /// Returns whether an action is allowed in a cluster area. Records no denial.
    pub(crate) fn may_in(&self, area: Area, action: Action) -> bool {
        self.rights().is_none_or(|rights| rights.may_in(area, action))
    }

    /// Returns whether an action is allowed on some key of a namespace. Records no denial.
    pub(crate) fn may_some_in(&self, namespace: &str, action: Action) -> bool {
        self.rights().is_none_or(|rights| rights.may_some_in(action, namespace))
    }

    /// Returns whether an action is allowed on a key. Records no denial.
    pub(crate) fn can(&self, key: &impl Resource, action: Action) -> bool {
        let place = key.place();
        self.rights().is_none_or(|rights| rights.may(place.needed(action), place))
    }

    /// Returns whether the caller may read some spelling of a key in upper and lower case. Records no denial.
    pub(crate) fn can_read_ignoring_case(&self, key: &impl Resource) -> bool {
        self.rights().is_none_or(|rights| rights.may_ignoring_case(Action::Read, key.place()))
    }

    /// Returns whether the caller may write a key. Records no denial.
    pub(crate) fn may_write(&self, key: &impl Resource) -> bool {
        self.can(key, Action::Write)
    }

    /// Returns whether the caller has any permission in a namespace.
    pub(crate) fn knows(&self, namespace: &str) -> bool {
        self.rights().is_none_or(|rights| rights.knows(namespace))
    }

    /// Authorizes reading a namespace's usage.
    ///
    /// # Errors
    /// [`Denied`]: the caller has no permission in the namespace.
    pub(crate) fn may_know(&self, namespace: &str) -> Result<(), Denied> {
        match &self.judged {
            Some(judged) if !judged.session.rights.knows(namespace) => {
                judged.refuse(namespace, Action::Read).map_err(|denied| {
                    denied
                        .explained(judged, MissingPermission::NamespaceAccess(namespace.to_owned()))
                })
            }
            _ => Ok(()),
        }
    }

    /// Authorizes administering a namespace.
    ///
    /// # Errors
    /// [`Denied`].
    pub(crate) fn administers(&self, namespace: &str) -> Result<(), Denied> {
        match &self.judged {
            Some(judged) if !judged.session.rights.administers(namespace) => {
                judged.refuse(namespace, Action::Administer).map_err(|denied| {
                    let missing = MissingPermission::NamespaceAdministration(namespace.to_owned());
                    denied.explained(judged, missing)
                })
            }
            _ => Ok(()),
        }
    }

    /// Authorizes a change to a user's account. It requires an administrator, or that user with
    /// unrestricted credentials. Observe mode also applies this rule to authenticated callers.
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
            Err(Denied::FORBIDDEN.explained(judged, MissingPermission::PasswordChange))
        }
    }

    /// Returns the author name for a write. The self-reported name `said` is used only for an
    /// unauthenticated caller while access control is not enforced.
    pub(crate) fn writes_as(&self, said: Option<String>) -> String {
        // An OIDC user name can exceed the stored length.
        let known = self.user().map(|user| shortened(user, LONGEST_WRITER));
        known.or(said.filter(|_| !self.is_judged())).unwrap_or_default()
    }

    /// Returns the authenticated user name and the credential ID. Each is empty if there is none.
    pub(crate) fn identity(&self) -> (&str, &str) {
        match &self.judged {
            Some(judged) if !judged.session.user.is_empty() => {
                let Session { user, credential, .. } = &*judged.session;
                // OIDC and LDAP credentials have no ID.
                (user, if credential.starts_with('{') { "" } else { credential })
            }
            _ => ("", ""),
        }
    }

    /// Returns the authenticated user name.
    #[inline]
    pub(crate) fn user(&self) -> Option<&str> {
        let judged = self.judged.as_ref()?;
        Some(&*judged.session.user).filter(|user| !user.is_empty())
    }

    /// Returns the session and origin of the caller's last authentication.
    #[inline]
    pub(super) fn judged_as(&self) -> Option<(&Arc<Session>, Origin<'_>)> {
        let judged = self.judged.as_deref()?;
        let (address, client) = (judged.address, &*judged.client);
        Some((&judged.session, Origin { address, client, is_here: false }))
    }

    /// Returns whether `other` is a clone of this caller.
    #[inline]
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.judged.as_ref().map(Arc::as_ptr) == other.judged.as_ref().map(Arc::as_ptr)
    }

    pub(crate) fn is_admin(&self) -> bool {
        self.judged.as_ref().is_some_and(|judged| judged.session.rights.is_admin())
    }
}
