//! Reads a cluster's namespaces, users and roles, and checks a teams file against them.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use quorate::api::native_types::access::{AccessList, UserSummary};
use quorate::auth::records::{AuthMode, Permission};
use quorate::codec::shell;
use quorate::domain::access::import::AccessImport;
use quorate::domain::access::name_rules::MAX_NAME_CHARS;

use super::file::{FileErrors, TeamsFile};
use super::roles::{DerivedRole, account_of};
use crate::cli::access::{PATH, create};
use crate::cli::context::CommandContext;
use crate::cli::namespace;

/// The records that a teams file is compared with.
#[derive(Debug, Default)]
pub(super) struct ClusterAccess {
    pub(super) is_enforced: bool,
    /// The display names by ID.
    pub(super) namespaces: BTreeMap<String, String>,
    pub(super) users: BTreeMap<String, UserSummary>,
    pub(super) roles: BTreeMap<String, BTreeSet<Permission>>,
    /// The roles that an OIDC or LDAP mapping grants.
    pub(super) mapped_roles: BTreeSet<String>,
    /// The same roles, by issuer.
    pub(super) mappings: BTreeMap<String, BTreeSet<String>>,
    /// The users who have a password or a token.
    pub(super) with_credential: BTreeSet<String>,
}

impl ClusterAccess {
    pub(super) async fn fetch(ctx: &CommandContext) -> Result<Self> {
        // A node lists its own records, which may be outdated. An empty import writes nothing, but
        // makes the node catch up with the leader.
        create(&ctx.server, AccessImport { dry_run: true, ..AccessImport::default() }).await?;
        let list: AccessList = ctx.server.get_json(PATH).await?;
        let namespaces = namespace::all(ctx).await?;
        let namespaces = namespaces.iter().map(|it| (it.id.clone(), it.display_name.clone()));
        let roles = list.roles.into_iter().map(|role| {
            let permissions = role.permissions.into_iter();
            let permissions =
                permissions.map(|it| Permission { resource: it.resource, action: it.action });
            (role.name, permissions.collect())
        });
        let with_password = list.users.iter().filter(|it| it.has_password).map(|it| &it.name);
        let with_token = list.tokens.iter().map(|it| &it.name);
        let with_credential = with_password.chain(with_token).cloned().collect();
        Ok(Self {
            is_enforced: list.mode == Some(AuthMode::Enforce),
            namespaces: namespaces.collect(),
            users: list.users.into_iter().map(|it| (it.name.clone(), it)).collect(),
            roles: roles.collect(),
            mapped_roles: list.issuers.iter().flat_map(|it| &it.roles).cloned().collect(),
            mappings: list.issuers.into_iter().map(|it| (it.name, it.roles)).collect(),
            with_credential,
        })
    }

    /// Returns the account of an application or CI job that has this role. Only the binding tells such
    /// an account from a person with the same name.
    pub(super) fn bound_account(&self, role: &str) -> Option<&UserSummary> {
        self.users.get(&account_of(role)?).filter(|user| user.roles.contains(role))
    }

    /// Adds the errors that a valid file has on this cluster.
    pub(super) fn check(
        &self,
        file: &TeamsFile,
        roles: &BTreeMap<String, DerivedRole<'_>>,
        errors: &mut FileErrors<'_>,
    ) {
        self.check_namespaces(file, errors);
        let current = self.roles.keys().filter(|role| self.bound_account(role).is_some());
        let accounts: BTreeSet<_> =
            roles.keys().chain(current).filter_map(|role| account_of(role)).collect();
        for (name, role) in roles {
            if let Some(message) = self.role_error(name) {
                errors.add(role.origin, message);
            }
            for word in role.people {
                let person = word.get_ref();
                if accounts.contains(person) {
                    let message =
                        format!("user {person:?} is an application or a CI job, not a person");
                    errors.add(word, message);
                } else if !self.users.contains_key(person) {
                    let message = format!(
                        "user {person:?} not found: remove the name, or run `quorate user add {}`. \
                         For OIDC or LDAP, map a group to the role {name}",
                        shell::quote(person)
                    );
                    errors.add(word, message);
                }
            }
        }
    }

    fn check_namespaces(&self, file: &TeamsFile, errors: &mut FileErrors<'_>) {
        for (name, section) in &file.namespaces {
            let word = section.id(name);
            if self.namespaces.contains_key(word.get_ref()) {
                continue;
            }
            let is_meant = |(id, display_name): &(&String, &String)| {
                id.eq_ignore_ascii_case(word.get_ref()) || *display_name == name.get_ref()
            };
            if let Some((id, _)) = self.namespaces.iter().find(is_meant) {
                let name = name.get_ref();
                let message = format!("namespace {name:?} exists with another ID: set id = {id:?}");
                errors.add(word, message);
            }
        }
    }

    fn role_error(&self, role: &str) -> Option<String> {
        if role.len() > MAX_NAME_CHARS {
            return Some(format!(
                "the role name {role} is longer than {MAX_NAME_CHARS} characters: shorten the name \
                 of the team, the application or the namespace"
            ));
        }
        let user = self.users.get(&account_of(role)?)?;
        let name = &user.name;
        if user.is_admin {
            return Some(format!("the account {name:?} is an administrator: remove that user"));
        }
        (!user.roles.contains(role)).then(|| {
            format!(
                "the account {name:?} exists, but does not have the role {role}. If it is not a \
                 person's, adopt it with `quorate role bind {role} {name}`"
            )
        })
    }
}
