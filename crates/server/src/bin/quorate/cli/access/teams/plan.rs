//! Compares the derived roles with a cluster's, and finds the changes and the users who lose access.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use quorate::api::native_types::access::UserSummary;
use quorate::auth::records::Permission;
use quorate::domain::access::import::{AccessImport, NewRole, NewUser};
use serde::Serialize;

use super::cluster::ClusterAccess;
use super::file::TeamsFile;
use super::roles::{DerivedRole, ROLE_PREFIX, account_of};

/// One change. The variants are in the order of execution: every grant precedes every withdrawal, so
/// that no client loses a permission that it has both before and after.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(tag = "change", rename_all = "camelCase")]
pub(super) enum AccessStep {
    CreateNamespace { id: String, name: String },
    CreateRole { role: String, permissions: BTreeSet<Permission> },
    Grant { role: String, resource: String, action: String },
    CreateAccount { user: String, role: String },
    Bind { role: String, user: String },
    Unbind { role: String, user: String },
    Revoke { role: String, resource: String, action: String },
    DeleteRole { role: String },
}

impl fmt::Display for AccessStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CreateNamespace { id, .. } => write!(f, "+ create namespace {id}"),
            Self::CreateRole { role, permissions } => {
                write!(f, "+ create role {role}")?;
                permissions
                    .iter()
                    .try_for_each(|it| write!(f, "\n    {} {}", it.resource, it.action))
            }
            Self::Grant { role, resource, action } => {
                write!(f, "+ grant {action} on {resource} to role {role}")
            }
            Self::CreateAccount { user, role } => {
                write!(f, "+ create account {user} with role {role}")
            }
            Self::Bind { role, user } => write!(f, "+ assign role {role} to user {user}"),
            Self::Unbind { role, user } => write!(f, "- remove role {role} from user {user}"),
            Self::Revoke { role, resource, action } => {
                write!(f, "- revoke {action} on {resource} from role {role}")
            }
            Self::DeleteRole { role } => write!(f, "- delete role {role}"),
        }
    }
}

/// A role with [`ROLE_PREFIX`] after the changes.
#[derive(Default)]
struct TargetRole {
    permissions: BTreeSet<Permission>,
    users: BTreeSet<String>,
}

/// The changes that make a cluster match a teams file.
pub(super) struct TeamsPlan {
    pub(super) steps: Vec<AccessStep>,
    /// The local users who lose a permission, as they will be, and the roles that they will have.
    /// It is only for the preview, and is never imported.
    pub(super) losses: AccessImport,
    /// The roles of OIDC or LDAP users that lose a permission.
    pub(super) reduced_mapped_roles: Vec<String>,
    /// The accounts that the file no longer has.
    pub(super) retired_accounts: Vec<String>,
}

impl TeamsPlan {
    pub(super) fn new(
        file: &TeamsFile,
        derived: BTreeMap<String, DerivedRole<'_>>,
        cluster: &ClusterAccess,
    ) -> Self {
        let mut target = BTreeMap::new();
        for (name, DerivedRole { permissions, people, .. }) in derived {
            let people = people.iter().map(|it| it.get_ref().clone());
            let users = people.chain(account_of(&name)).collect();
            target.insert(name, TargetRole { permissions, users });
        }
        let mut steps = Vec::new();
        let mut retired_accounts = Vec::new();
        for role in cluster.roles.keys().filter(|it| it.starts_with(ROLE_PREFIX)) {
            if target.contains_key(role) {
                continue;
            }
            // Deleting a role would also remove it from its mapping or its account. With the empty
            // role in place, restoring the lines in the file restores the access.
            let account = cluster.bound_account(role).map(|it| it.name.clone());
            if account.is_some() || cluster.mapped_roles.contains(role) {
                retired_accounts.extend(account.clone());
                let users = account.into_iter().collect();
                target.insert(role.clone(), TargetRole { users, ..TargetRole::default() });
            } else {
                steps.push(AccessStep::DeleteRole { role: role.clone() });
            }
        }
        for (name, section) in &file.namespaces {
            let id = section.id(name).get_ref().clone();
            if !cluster.namespaces.contains_key(&id) {
                steps.push(AccessStep::CreateNamespace { id, name: name.get_ref().clone() });
            }
        }
        let comparison = RoleComparison::new(cluster, &target);
        comparison.add_role_steps(&mut steps);
        comparison.add_binding_steps(&mut steps);
        steps.sort();
        let is_reduced = |role: &&String| {
            role.starts_with(ROLE_PREFIX)
                && comparison.loses(&BTreeSet::from([*role]), &BTreeSet::from([*role]))
        };
        let reduced_mapped_roles =
            cluster.mapped_roles.iter().filter(is_reduced).cloned().collect();
        Self { steps, losses: comparison.losses(), reduced_mapped_roles, retired_accounts }
    }

    /// Returns whether anyone loses a permission. Replacing `r` with `rw` takes nothing away.
    pub(super) fn withdraws_access(&self) -> bool {
        !self.losses.users.is_empty() || !self.reduced_mapped_roles.is_empty()
    }
}

struct RoleComparison<'a> {
    cluster: &'a ClusterAccess,
    target: &'a BTreeMap<String, TargetRole>,
    /// The roles of `target` by user.
    bindings: BTreeMap<&'a String, BTreeSet<&'a String>>,
}

impl<'a> RoleComparison<'a> {
    fn new(cluster: &'a ClusterAccess, target: &'a BTreeMap<String, TargetRole>) -> Self {
        let mut bindings = BTreeMap::<_, BTreeSet<_>>::new();
        for (name, role) in target {
            for user in &role.users {
                bindings.entry(user).or_default().insert(name);
            }
        }
        Self { cluster, target, bindings }
    }

    fn add_role_steps(&self, steps: &mut Vec<AccessStep>) {
        for (role, TargetRole { permissions, .. }) in self.target {
            let Some(current) = self.cluster.roles.get(role) else {
                let permissions = permissions.clone();
                steps.push(AccessStep::CreateRole { role: role.clone(), permissions });
                continue;
            };
            for Permission { resource, action } in permissions.difference(current).cloned() {
                steps.push(AccessStep::Grant { role: role.clone(), resource, action });
            }
            for Permission { resource, action } in current.difference(permissions).cloned() {
                steps.push(AccessStep::Revoke { role: role.clone(), resource, action });
            }
        }
    }

    fn add_binding_steps(&self, steps: &mut Vec<AccessStep>) {
        for (&name, roles) in &self.bindings {
            for &role in roles {
                let user = name.clone();
                match self.cluster.users.get(name) {
                    // The people in the file exist, so this is an account.
                    None => steps.push(AccessStep::CreateAccount { user, role: role.clone() }),
                    Some(current) if current.roles.contains(role) => {}
                    Some(_) => steps.push(AccessStep::Bind { role: role.clone(), user }),
                }
            }
        }
        for user in self.cluster.users.values() {
            let kept = self.roles_after(user);
            for role in user.roles.iter().filter(|role| !kept.contains(role)) {
                steps.push(AccessStep::Unbind { role: role.clone(), user: user.name.clone() });
            }
        }
    }

    fn roles_after(&self, user: &'a UserSummary) -> BTreeSet<&'a String> {
        let foreign = user.roles.iter().filter(|role| !role.starts_with(ROLE_PREFIX));
        foreign.chain(self.bindings.get(&user.name).into_iter().flatten().copied()).collect()
    }

    fn permissions_after(&self, role: &str) -> Option<&'a BTreeSet<Permission>> {
        if role.starts_with(ROLE_PREFIX) {
            self.target.get(role).map(|it| &it.permissions)
        } else {
            self.cluster.roles.get(role)
        }
    }

    /// Returns whether the roles `before` now grant an action that the roles `after` will not grant
    /// on the same resource.
    fn loses(&self, before: &BTreeSet<&String>, after: &BTreeSet<&String>) -> bool {
        let mut kept = BTreeSet::<(&String, char)>::new();
        for permission in after.iter().filter_map(|role| self.permissions_after(role)).flatten() {
            kept.extend(permission.action.chars().map(|letter| (&permission.resource, letter)));
        }
        let mut current = before.iter().filter_map(|role| self.cluster.roles.get(*role)).flatten();
        current.any(|Permission { resource, action }| {
            let is_kept = |letter| kept.contains(&(resource, letter));
            // `r` includes `m`.
            !action.chars().all(|letter| is_kept(letter) || letter == 'm' && is_kept('r'))
        })
    }

    fn losses(&self) -> AccessImport {
        let mut users = Vec::new();
        let mut roles = BTreeMap::<&String, &TargetRole>::new();
        for user in self.cluster.users.values().filter(|it| !it.is_admin) {
            let mut after = self.roles_after(user);
            if !self.loses(&user.roles.iter().collect(), &after) {
                continue;
            }
            // An import cannot empty a role, so the preview removes it from the user instead.
            after.retain(|role| self.permissions_after(role).is_some_and(|it| !it.is_empty()));
            roles.extend(after.iter().filter_map(|role| self.target.get_key_value(*role)));
            let name = user.name.clone();
            let roles = after.into_iter().cloned().collect();
            users.push(NewUser { name, roles, ..NewUser::default() });
        }
        let roles = roles
            .into_iter()
            .map(|(name, it)| NewRole { name: name.clone(), permissions: it.permissions.clone() });
        AccessImport { users, roles: roles.collect(), replace: true, dry_run: true }
    }
}
