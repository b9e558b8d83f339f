//! Derives the roles and accounts of a teams file. docs/reference/teams.md lists the permissions.
//!
//! The names of teams, applications and namespaces contain neither `:` nor `.`, so no two derived
//! names are equal. An account's name includes its team, so that a team that takes over an
//! application's name does not get the former team's credential.

use std::collections::{BTreeMap, BTreeSet};

use quorate::auth::records::Permission;

use super::file::{
    ApplicationSection, DEFAULT_GROUP, DeveloperAccess, TeamSection, TeamsFile, Word,
    split_service, stored_interface,
};

/// The start of the name of every role that the file owns.
pub(super) const ROLE_PREFIX: &str = "team:";
/// Takes the place of an application's name for a team's CI job.
pub(super) const CI: &str = "ci";

/// Holds `dubbo.properties`, the routing rules and the service definitions.
const DUBBO_GROUP: &str = "dubbo";
/// Maps each interface to the applications that provide it.
const MAPPING_GROUP: &str = "mapping";
/// Holds the rules that choose between discovery by interface and by application.
const MIGRATION_GROUP: &str = "DUBBO_SERVICEDISCOVERY_MIGRATION";
/// Dubbo reads a config in this group to test its connection.
const PROBE_GROUP: &str = "Dubbo-Nacos-Test";
/// The groups that every Dubbo application reads.
pub(super) const DUBBO_GROUPS: [&str; 4] =
    [DUBBO_GROUP, MAPPING_GROUP, MIGRATION_GROUP, PROBE_GROUP];

/// A role as the file defines it.
pub(super) struct DerivedRole<'a> {
    /// The team or application that the role is named after.
    pub(super) origin: &'a Word,
    pub(super) permissions: BTreeSet<Permission>,
    /// The local users who have the role. The role of an account has none.
    pub(super) people: &'a [Word],
}

/// Returns the account of an application's or a CI job's role: `team:shop:ci:prod` has `shop.ci.prod`.
pub(super) fn account_of(role: &str) -> Option<String> {
    let parts = role.strip_prefix(ROLE_PREFIX)?;
    (parts.split(':').count() == 3).then(|| parts.replace(':', "."))
}

/// Returns the roles of a valid file by name.
pub(super) fn derive(file: &TeamsFile) -> BTreeMap<String, DerivedRole<'_>> {
    let mut roles = BTreeMap::new();
    for (team, section) in &file.teams {
        let mut add = |function: &str, origin, permissions, people| {
            let name = format!("{ROLE_PREFIX}{}:{function}", team.get_ref());
            roles.insert(name, DerivedRole { origin, permissions, people });
        };
        let nobody: &[Word] = &[];
        let mut developers = BTreeSet::new();
        let mut reviewers = BTreeSet::new();
        let mut operators = BTreeSet::new();
        for (name, namespace) in &file.namespaces {
            let none = || RoleGrants { id: namespace.id(name).get_ref(), all: BTreeSet::new() };
            developers.extend(none().for_developers(section, namespace.developers));
            reviewers.extend(none().for_groups(section, "mv"));
            operators.extend(none().for_groups(section, "rw"));
            let function = format!("{CI}:{}", name.get_ref());
            add(&function, team, none().for_groups(section, "rw"), nobody);
            for (application, entry) in &section.applications {
                let function = format!("{}:{}", application.get_ref(), name.get_ref());
                let permissions = none().for_application(section, application.get_ref(), entry);
                add(&function, application, permissions, nobody);
            }
        }
        add("developers", team, developers, section.developers.as_slice());
        add("reviewers", team, reviewers, section.reviewers.as_slice());
        add("operators", team, operators, section.operators.as_slice());
    }
    roles
}

/// Builds a role's permissions in one namespace.
struct RoleGrants<'a> {
    /// The namespace ID.
    id: &'a str,
    all: BTreeSet<Permission>,
}

impl RoleGrants<'_> {
    fn for_groups(mut self, team: &TeamSection, action: &str) -> BTreeSet<Permission> {
        for group in &team.groups {
            self.config(group.get_ref(), "*", action);
        }
        self.all
    }

    fn for_developers(
        mut self,
        team: &TeamSection,
        access: DeveloperAccess,
    ) -> BTreeSet<Permission> {
        let action = match access {
            DeveloperAccess::ReadWrite => "rw",
            DeveloperAccess::Read => "r",
            DeveloperAccess::Masked => "m",
            DeveloperAccess::Denied => return self.all,
        };
        self.service("*", "*", "r");
        if access == DeveloperAccess::ReadWrite {
            for (name, application) in &team.applications {
                self.registered_services(name.get_ref(), application);
            }
        }
        self.for_groups(team, action)
    }

    fn for_application(
        mut self,
        team: &TeamSection,
        name: &str,
        application: &ApplicationSection,
    ) -> BTreeSet<Permission> {
        self.service("*", "*", "r");
        self.registered_services(name, application);
        let shared = application.reads.iter().filter_map(|it| it.get_ref().split_once('/'));
        for (group, data_id) in shared {
            self.config(group, data_id, "r");
        }
        if application.uses_dubbo() {
            self.dubbo_configs(name, application);
        }
        self.for_groups(team, "r")
    }

    fn registered_services(&mut self, name: &str, application: &ApplicationSection) {
        for (group, service) in application.services.iter().map(split_service) {
            self.service(group, service, "w");
        }
        if application.uses_dubbo() {
            self.service(DEFAULT_GROUP, name, "w");
            // dubbo-go gives up on an interface unless it can list itself as a consumer. All teams
            // share these lists, but no call is routed to their entries.
            self.service(DEFAULT_GROUP, "consumers:*", "w");
        }
        for interface in application.interfaces.iter().map(stored_interface) {
            self.service(DEFAULT_GROUP, &format!("providers:{interface}:*"), "w");
        }
    }

    fn dubbo_configs(&mut self, name: &str, application: &ApplicationSection) {
        for group in DUBBO_GROUPS {
            self.config(group, "*", "r");
        }
        self.config(name, "dubbo.properties", "r");
        // The data ID of a rule ends in a suffix with a dot, which an application's name lacks.
        self.config(DUBBO_GROUP, &format!("*:consumer:{name}"), "w");
        for interface in application.interfaces.iter().map(stored_interface) {
            self.config(DUBBO_GROUP, &format!("{interface}:*:provider:{name}"), "w");
            self.config(MAPPING_GROUP, &interface, "w");
        }
    }

    fn config(&mut self, group: &str, data_id: &str, action: &str) {
        let resource = format!("{}:{group}:config/{data_id}", self.id);
        self.all.insert(Permission { resource, action: action.to_owned() });
    }

    fn service(&mut self, group: &str, name: &str, action: &str) {
        let resource = format!("{}:{group}:naming/{name}", self.id);
        self.all.insert(Permission { resource, action: action.to_owned() });
    }
}
