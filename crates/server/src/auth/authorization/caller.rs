//! The caller of a request, and the authorization checks on it.
//!
//! Long file: the checks are kept together so that they can be audited in one place.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;

use super::authorized::{ActionMarker, Allowed, Preview, Resource, Write};
use crate::auth::denial::clients::{ClientDenial, RequestedKey};
use crate::auth::denial::denied::Denied;
use crate::auth::denial::reason::MissingPermission;
use crate::auth::denial::summary::{Denials, DeniedRequest, truncate_client};
use crate::auth::permissions::{Action, Area, PermissionSet, ResourceKind, ResourcePath};
use crate::auth::session::Session;

/// Maximum number of config or service groups for which one list request records a denial.
const MAX_RECORDED_GROUPS: usize = 100;
/// Maximum number of a client's keys in one group for which one request records a denial.
const MAX_RECORDED_KEYS: usize = 8;
/// Maximum length of the author name that is stored with a write, in UTF-16 code units.
pub(crate) const MAX_AUTHOR_UNITS: usize = 128;

/// Truncates a string to at most `max_units` UTF-16 code units.
pub(in crate::auth) fn truncate_utf16(text: &str, mut max_units: usize) -> String {
    let fits = |character: &char| {
        let left = max_units.checked_sub(character.len_utf16());
        max_units = left.unwrap_or_default();
        left.is_some()
    };
    text.chars().take_while(fits).collect()
}

/// The source of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RequestOrigin<'a> {
    pub(crate) address: IpAddr,
    /// The client's self-reported name.
    pub(crate) client: &'a str,
    /// The application name that the client reports, if any.
    pub(crate) application: &'a str,
    /// The source port, which identifies a gRPC connection. `None` for other protocols.
    pub(crate) port: Option<u16>,
    /// Whether the request comes directly from this host. Evaluated only for the operator key.
    pub(crate) is_local: bool,
}

impl<'a> RequestOrigin<'a> {
    pub(crate) const fn new(address: IpAddr, client: &'a str) -> Self {
        Self { address, client, application: "", port: None, is_local: false }
    }
}

/// The access that a route requires. It is checked before any parameter is parsed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequiredAccess {
    /// No credentials: for probes, keepalives, and responses that are the same for every caller.
    Public,
    /// Any authenticated user, for requests about the caller's own account.
    Authenticated(Action),
    /// Read permission on at least one key. Each listed key is then authorized separately.
    List,
    /// Like [`Self::List`], but masked read permission also suffices.
    MaskedList,
    /// Permission for the action on at least one key. Each requested key is authorized later.
    Keys(Action),
    /// Like [`Self::List`], for a list of MCP servers or agents.
    AiList,
    /// Like [`Self::Keys`], for an MCP server or agent.
    Ai(Action),
    /// Permission for the action in an administrative area of the cluster.
    Area(Area, Action),
}

impl RequiredAccess {
    /// Returns whether the route modifies state.
    pub(crate) const fn is_write(self) -> bool {
        match self {
            Self::Public | Self::List | Self::MaskedList | Self::AiList => false,
            Self::Authenticated(action)
            | Self::Keys(action)
            | Self::Ai(action)
            | Self::Area(_, action) => !matches!(action, Action::Read | Action::MaskedRead),
        }
    }

    /// Returns whether the route belongs to the AI registry, which a setting can disable.
    pub(crate) const fn is_ai(self) -> bool {
        matches!(self, Self::AiList | Self::Ai(_))
    }
}

/// The caller of a request. While access control is off it has no identity, and all checks pass.
#[derive(Debug, Clone, Default)]
pub(crate) struct Caller {
    context: Option<Arc<CallerContext>>,
    has_permission: bool,
}

#[derive(Debug)]
struct CallerContext {
    session: Arc<Session>,
    address: IpAddr,
    client: Box<str>,
    application: Box<str>,
    port: Option<u16>,
    denials: Arc<Denials>,
    /// If false (observe mode), denials are only recorded.
    is_enforced: bool,
    is_dry_run: bool,
    /// The number of denials for each pair of a group and an action.
    groups: Mutex<BTreeMap<String, usize>>,
}

impl CallerContext {
    /// Records a denial, and returns an error if access control is enforced.
    fn deny(&self, resource: &str, action: Action) -> Result<(), Denied> {
        let Session { user, auth_error, .. } = &*self.session;
        let reason = if user.is_empty() { auth_error } else { "authorization failed!" };
        let address = self.address;
        let client = &*self.client;
        let Self { is_enforced, is_dry_run, .. } = *self;
        let request = DeniedRequest {
            user,
            address,
            client,
            resource,
            action,
            reason,
            is_enforced,
            is_dry_run,
        };
        self.denials.record(request);
        self.outcome()
    }

    fn outcome(&self) -> Result<(), Denied> {
        let Session { user, auth_error, .. } = &*self.session;
        match self.is_enforced {
            true if user.is_empty() => Err(Denied::unauthenticated(auth_error)),
            true => Err(Denied::FORBIDDEN),
            false => Ok(()),
        }
    }

    /// Returns whether a list response includes a row that the caller may not read, which it does
    /// only in observe mode. Records the denial, unless the caller has no read permission at all:
    /// [`Caller::authorize_route`] has already recorded that.
    fn shows_denied_row(&self, path: ResourcePath<'_>) -> bool {
        !self.is_enforced
            && (!self.session.permissions.allows_any(Action::Read)
                || self.deny_group(path, Action::Read, 1).is_ok())
    }

    /// Like [`Self::deny_key`], but records at most `max` denials per group.
    fn deny_group(&self, path: ResourcePath<'_>, action: Action, max: usize) -> Result<(), Denied> {
        let group = format!("{}:{} {}", path.namespace, path.group, action.letter());
        let mut groups = self.groups.lock();
        let is_recorded = groups.len() < MAX_RECORDED_GROUPS
            && *groups.entry(group).and_modify(|count| *count += 1).or_default() < max;
        drop(groups);
        if is_recorded { self.deny_key(path, action) } else { self.outcome() }
    }

    fn deny_key(&self, path: ResourcePath<'_>, action: Action) -> Result<(), Denied> {
        let parts = [path.namespace, path.group, path.name].map(Some);
        if self.is_enforced
            && let Some(key) = RequestedKey::new(path.kind, parts)
        {
            // The name of a gRPC client is its SDK, followed by its application.
            let sdk = self.client.strip_suffix(&format!(" {}", self.application));
            let denial = ClientDenial {
                user: self.session.user.clone(),
                address: self.address.to_canonical(),
                port: self.port,
                sdk: truncate_client(sdk.unwrap_or(&self.client)),
                application: truncate_client(&self.application),
                key,
                action,
            };
            self.denials.clients.record(denial, &self.session);
        }
        self.deny(&path.to_string(), action)
    }
}

impl Caller {
    pub(in crate::auth) fn new(
        session: Arc<Session>,
        origin: RequestOrigin<'_>,
        denials: Arc<Denials>,
        is_enforced: bool,
    ) -> Self {
        let RequestOrigin { address, client, application, port, is_local: _ } = origin;
        let client = client.into();
        let application = application.into();
        let groups = Mutex::default();
        let context = CallerContext {
            session,
            address,
            client,
            application,
            port,
            denials,
            is_enforced,
            is_dry_run: false,
            groups,
        };
        Self { context: Some(Arc::new(context)), has_permission: false }
    }

    /// Returns this caller for a dry run, whose denials the audit log marks as such.
    pub(crate) fn for_dry_run(&self) -> Self {
        let context = self.context.as_deref().map(|context| CallerContext {
            session: Arc::clone(&context.session),
            client: context.client.clone(),
            application: context.application.clone(),
            denials: Arc::clone(&context.denials),
            is_dry_run: true,
            groups: Mutex::default(),
            ..*context
        });
        Self { context: context.map(Arc::new), ..*self }
    }

    /// Returns a caller that passes all checks.
    pub(crate) fn unrestricted() -> Self {
        Self::default()
    }

    /// Checks the access that a route requires. [`Caller::authorize`] authorizes individual keys.
    ///
    /// # Errors
    /// [`Denied`].
    #[inline]
    pub(crate) fn authorize_route(mut self, required: RequiredAccess) -> Result<Self, Denied> {
        let Some(context) = &self.context else { return Ok(self) };
        let permissions = &context.session.permissions;
        let (is_allowed, resource, action) = match required {
            RequiredAccess::Public => return Ok(self),
            RequiredAccess::Authenticated(action) => {
                (!context.session.user.is_empty(), "*", action)
            }
            RequiredAccess::List | RequiredAccess::AiList => {
                (permissions.allows_any(Action::Read), "*", Action::Read)
            }
            RequiredAccess::MaskedList | RequiredAccess::Keys(Action::MaskedRead) => {
                let mut actions = [Action::Read, Action::MaskedRead].into_iter();
                (actions.any(|action| permissions.allows_any(action)), "*", Action::Read)
            }
            RequiredAccess::Keys(action) | RequiredAccess::Ai(action) => {
                (permissions.allows_any(action), "*", action)
            }
            RequiredAccess::Area(area, action) => {
                (permissions.allows_area(area, action), area.name(), action)
            }
        };
        if is_allowed {
            self.has_permission = true;
        } else if context.is_enforced
            || !matches!(required, RequiredAccess::Keys(_) | RequiredAccess::Ai(_))
        {
            let missing = match required {
                RequiredAccess::Public | RequiredAccess::Authenticated(_) => {
                    MissingPermission::Authentication
                }
                RequiredAccess::List | RequiredAccess::MaskedList | RequiredAccess::Keys(_) => {
                    MissingPermission::AnyResource(action)
                }
                RequiredAccess::AiList | RequiredAccess::Ai(_) => {
                    MissingPermission::UnnamedAi(action)
                }
                RequiredAccess::Area(area, _) => MissingPermission::Area(action, area),
            };
            context
                .deny(resource, action)
                .map_err(|denied| denied.with_reason(&context.session, missing))?;
        }
        // In observe mode, only `authorize` records a `Keys` route's denial, so it counts once.
        Ok(self)
    }

    /// Returns whether [`Self::authorize_route`] denies a read or write of keys, whichever they are.
    #[inline]
    pub(crate) fn is_denied_all_keys(&self, required: RequiredAccess) -> bool {
        matches!(required, RequiredAccess::Keys(action @ (Action::Read | Action::Write))
            if self.permissions().is_some_and(|it| !it.allows_any(action)))
    }

    /// Denies a request for which [`Self::is_denied_all_keys`] holds, and names its keys.
    pub(crate) fn deny_all_keys(self, required: RequiredAccess, keys: &[RequestedKey]) -> Denied {
        let mut first = None;
        if let (Some(context), RequiredAccess::Keys(action)) = (&self.context, required) {
            for path in keys.iter().take(MAX_RECORDED_KEYS).map(RequestedKey::path) {
                let Err(denied) = context.deny_key(path, action) else { continue };
                first.get_or_insert(
                    denied.with_reason(&context.session, MissingPermission::on(path, action)),
                );
            }
        }
        first.or_else(|| self.authorize_route(required).err()).unwrap_or(Denied::FORBIDDEN)
    }

    /// Returns whether the caller has the route's permission. If so, it need not be on localhost.
    pub(crate) const fn has_permission(&self) -> bool {
        self.has_permission
    }

    /// Returns whether access control is enforced for this caller.
    pub(crate) fn is_enforced(&self) -> bool {
        self.context.as_ref().is_some_and(|context| context.is_enforced)
    }

    /// Returns whether access control is enforced and the caller is unauthenticated.
    pub(crate) fn is_unauthenticated(&self) -> bool {
        self.is_enforced() && self.user().is_none()
    }

    /// Authorizes an action on a key.
    ///
    /// # Errors
    /// [`Denied`].
    pub(crate) fn authorize<A: ActionMarker, K: Resource>(
        &self,
        key: K,
    ) -> Result<Allowed<A, K>, Denied> {
        self.check::<A>(&key)?;
        Ok(Allowed::new(key))
    }

    /// Authorizes an action on all of `keys`.
    ///
    /// # Errors
    /// [`Denied`] if any key is denied.
    pub(crate) fn authorize_all<A: ActionMarker, K: Resource>(
        &self,
        keys: Vec<K>,
    ) -> Result<Allowed<A, Vec<K>>, Denied> {
        keys.iter().try_for_each(|key| self.check::<A>(key))?;
        Ok(Allowed::new(keys))
    }

    /// Authorizes the plan of a change to all of `keys`.
    ///
    /// # Errors
    /// [`Denied`] if the caller may neither read nor write a key.
    pub(crate) fn authorize_preview<K: Resource>(
        &self,
        keys: Vec<K>,
    ) -> Result<Allowed<Preview, Vec<K>>, Denied> {
        let mut unreadable = keys.iter().filter(|key| !self.can(*key, Action::Read));
        unreadable.try_for_each(|key| self.check::<Write>(key))?;
        Ok(Allowed::new(keys))
    }

    /// Returns the denial that [`Self::authorize`] would return, without recording it.
    pub(crate) fn predict_denial<A: ActionMarker>(&self, key: &impl Resource) -> Option<Denied> {
        let context = self.context.as_ref().filter(|_| !self.can(key, A::ACTION))?;
        let path = key.resource_path();
        let missing = MissingPermission::on(path, path.required_action(A::ACTION));
        Some(context.outcome().err()?.with_reason(&context.session, missing))
    }

    /// Authorizes reading `keys`, and drops those that the caller may not read.
    ///
    /// # Errors
    /// [`Denied`] if every key is denied.
    pub(crate) fn authorize_readable<K>(
        &self,
        mut keys: Vec<K>,
        path: impl Fn(&K) -> ResourcePath<'_>,
    ) -> Result<Allowed<crate::auth::Read, Vec<K>>, Denied> {
        if let Some(context) = &self.context {
            let mut denied = None;
            keys.retain(|key| {
                let path = path(key);
                let action = path.required_action(Action::Read);
                if context.session.permissions.allows(action, path) {
                    return true;
                }
                let result = context.deny_group(path, action, MAX_RECORDED_KEYS);
                let Err(denial) = result else { return true };
                denied.get_or_insert_with(|| {
                    denial.with_reason(&context.session, MissingPermission::on(path, action))
                });
                false
            });
            if let Some(denied) = denied.filter(|_| keys.is_empty()) {
                return Err(denied);
            }
        }
        Ok(Allowed::new(keys))
    }

    fn check<A: ActionMarker>(&self, key: &impl Resource) -> Result<(), Denied> {
        let Some(context) = &self.context else { return Ok(()) };
        let path = key.resource_path();
        let action = path.required_action(A::ACTION);
        if context.session.permissions.allows(action, path) {
            Ok(())
        } else {
            let result = context.deny_key(path, action);
            result.map_err(|denied| {
                denied.with_reason(&context.session, MissingPermission::on(path, action))
            })
        }
    }

    fn permissions(&self) -> Option<&PermissionSet> {
        let context = self.context.as_ref().filter(|context| context.is_enforced)?;
        Some(&context.session.permissions)
    }

    /// Returns whether a list response may include this key for the caller.
    pub(crate) fn can_list(&self, key: &impl Resource) -> bool {
        self.context.as_ref().is_none_or(|context| {
            let path = key.resource_path();
            let permissions = &context.session.permissions;
            let action = path.required_action(Action::Read);
            // `migration.json` needs the administer action, but in observe mode read permission is
            // enough to list it. Otherwise, the recorded denial would block `quorate auth enforce`.
            permissions.allows(action, path)
                || !context.is_enforced && permissions.allows(Action::Read, path)
                || context.shows_denied_row(path)
        })
    }

    /// Returns whether the action is still allowed on a key that a connection already uses. A
    /// connection can have many keys, so this records only a few denials per group.
    pub(crate) fn is_still_allowed<A: ActionMarker>(&self, key: &impl Resource) -> bool {
        let Some(context) = &self.context else { return true };
        let path = key.resource_path();
        let action = path.required_action(A::ACTION);
        context.session.permissions.allows(action, path)
            || context.deny_group(path, action, MAX_RECORDED_KEYS).is_ok()
    }

    /// Returns whether the caller was created while access control was off.
    pub(crate) const fn is_unrestricted(&self) -> bool {
        self.context.is_none()
    }

    /// Returns the expiry of the caller's credential, in Unix seconds.
    pub(crate) fn expires_at(&self) -> u64 {
        self.context.as_ref().map_or(u64::MAX, |context| context.session.expires_at)
    }

    /// Returns whether an action is allowed in a cluster area. Records no denial.
    pub(crate) fn can_in_area(&self, area: Area, action: Action) -> bool {
        self.permissions().is_none_or(|permissions| permissions.allows_area(area, action))
    }

    /// Returns whether an action is allowed on some key of a namespace. Records no denial.
    pub(crate) fn can_in_namespace(&self, namespace: &str, action: Action) -> bool {
        self.permissions().is_none_or(|permissions| permissions.allows_any_in(action, namespace))
    }

    /// Like [`Self::can_in_namespace`], but for only one kind of key.
    pub(crate) fn can_on_kind(&self, namespace: &str, kind: ResourceKind, action: Action) -> bool {
        self.permissions().is_none_or(|it| it.allows_kind_in(action, kind, namespace))
    }

    /// Returns the names and patterns of the namespaces in which the caller has a permission.
    pub(crate) fn namespace_patterns(&self) -> Vec<&str> {
        self.permissions().map_or_else(|| vec!["*"], PermissionSet::namespace_patterns)
    }

    /// Returns the group and data ID patterns of the caller's configs in a namespace.
    pub(crate) fn config_patterns(&self, namespace: &str) -> Vec<[&str; 2]> {
        self.permissions().map_or_else(|| vec![["*", "*"]], |it| it.config_patterns(namespace))
    }

    /// Returns whether the caller may administer a whole namespace. Records no denial.
    pub(crate) fn administers(&self, namespace: &str) -> bool {
        self.permissions().is_none_or(|permissions| permissions.administers(namespace))
    }

    /// Returns whether an action is allowed on a key. Records no denial.
    pub(crate) fn can(&self, key: &impl Resource, action: Action) -> bool {
        let path = key.resource_path();
        self.permissions()
            .is_none_or(|permissions| permissions.allows(path.required_action(action), path))
    }

    /// Like [`Self::can`] for reads, but ignores letter case in the key and in the permissions.
    pub(crate) fn can_read_ignoring_case(&self, key: &impl Resource) -> bool {
        self.permissions().is_none_or(|permissions| {
            permissions.allows_ignoring_case(Action::Read, key.resource_path())
        })
    }

    /// Returns whether the caller may write a key. Records no denial.
    pub(crate) fn can_write(&self, key: &impl Resource) -> bool {
        self.can(key, Action::Write)
    }

    /// Returns whether the caller has `r` and `w` on a key, even if a direct write of it needs `a`.
    pub(crate) fn has_read_and_write(&self, key: &impl Resource) -> bool {
        let has_write = |it: &PermissionSet| it.allows(Action::Write, key.resource_path());
        self.can(key, Action::Read)
            && (self.can_write(key) || self.permissions().is_some_and(has_write))
    }

    /// Returns whether the caller has any permission in a namespace.
    pub(crate) fn can_access_namespace(&self, namespace: &str) -> bool {
        self.permissions().is_none_or(|permissions| permissions.has_any_in(namespace))
    }

    /// Authorizes reading a namespace's usage.
    ///
    /// # Errors
    /// [`Denied`]: the caller has no permission in the namespace.
    pub(crate) fn authorize_namespace(&self, namespace: &str) -> Result<(), Denied> {
        match &self.context {
            Some(context) if !context.session.permissions.has_any_in(namespace) => {
                context.deny(namespace, Action::Read).map_err(|denied| {
                    denied.with_reason(
                        &context.session,
                        MissingPermission::NamespaceAccess(namespace.to_owned()),
                    )
                })
            }
            _ => Ok(()),
        }
    }

    /// Authorizes administering a namespace.
    ///
    /// # Errors
    /// [`Denied`].
    pub(crate) fn authorize_namespace_admin(&self, namespace: &str) -> Result<(), Denied> {
        match &self.context {
            Some(context) if !context.session.permissions.administers(namespace) => {
                context.deny(namespace, Action::Administer).map_err(|denied| {
                    let missing = MissingPermission::NamespaceAdministration(namespace.to_owned());
                    denied.with_reason(&context.session, missing)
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
    pub(crate) fn authorize_account_change(&self, name: &str) -> Result<(), Denied> {
        let Some(context) = &self.context else { return Ok(()) };
        let Session { user, permissions, is_unrestricted, .. } = &*context.session;
        let is_anonymous = user.is_empty() && !context.is_enforced;
        if is_anonymous || permissions.is_admin() || *is_unrestricted && **user == *name {
            Ok(())
        } else {
            Err(Denied::FORBIDDEN.with_reason(&context.session, MissingPermission::PasswordChange))
        }
    }

    /// Returns the author name for a write. The self-reported name `reported` is used only for an
    /// unauthenticated caller while access control is not enforced.
    pub(crate) fn author_name(&self, reported: Option<String>) -> String {
        // An OIDC user name can exceed the stored length.
        let authenticated = self.user().map(|user| truncate_utf16(user, MAX_AUTHOR_UNITS));
        authenticated.or(reported.filter(|_| !self.is_enforced())).unwrap_or_default()
    }

    /// Returns the authenticated user name and the credential ID. Each is empty if there is none.
    pub(crate) fn identity(&self) -> (&str, &str) {
        match &self.context {
            Some(context) if !context.session.user.is_empty() => {
                let Session { user, credential, .. } = &*context.session;
                // An OIDC or LDAP credential is a JSON object of claims and has no ID to report.
                (user, if credential.starts_with('{') { "" } else { credential })
            }
            _ => ("", ""),
        }
    }

    /// Returns the ID of the local password or API token, if access control is enforced.
    pub(crate) fn local_credential(&self) -> Option<&str> {
        let (_, id) = self.identity();
        // The credential of a token that Nacos issued is a label with a hyphen.
        let is_local = !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_alphanumeric());
        (is_local && self.is_enforced()).then_some(id)
    }

    /// Returns the authenticated user name.
    #[inline]
    pub(crate) fn user(&self) -> Option<&str> {
        let context = self.context.as_ref()?;
        Some(&*context.session.user).filter(|user| !user.is_empty())
    }

    /// Returns the session and origin of the caller's last authentication.
    #[inline]
    pub(in crate::auth) fn session_and_origin(&self) -> Option<(&Arc<Session>, RequestOrigin<'_>)> {
        let context = self.context.as_deref()?;
        let application = &*context.application;
        let port = context.port;
        let origin = RequestOrigin::new(context.address, &context.client);
        Some((&context.session, RequestOrigin { application, port, ..origin }))
    }

    /// Returns whether `other` is a clone of this caller.
    #[inline]
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.context.as_ref().map(Arc::as_ptr) == other.context.as_ref().map(Arc::as_ptr)
    }

    pub(crate) fn is_admin(&self) -> bool {
        self.context.as_ref().is_some_and(|context| context.session.permissions.is_admin())
    }
}
