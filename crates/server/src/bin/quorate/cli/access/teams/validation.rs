//! Rejects the names and claims in a teams file that would let one team reach another's data.

use std::collections::BTreeMap;

use quorate::api::params::NAMESPACE;
use quorate::auth::permissions::RULES_GROUP;
use quorate::auth::{AGENT_ENDPOINTS_GROUP, MCP_ENDPOINTS_GROUP};
use quorate::domain::operation::registry_document::RegistryDocument;
use quorate_core::key::{DataId, Group, is_key_character};

use super::file::{
    ApplicationSection, DEFAULT_GROUP, FileErrors, TeamsFile, Word, split_service, stored_interface,
};
use super::roles::{CI, DUBBO_GROUPS};

/// The length of a Dubbo metadata revision, which is an MD5. Dubbo uses it as a group.
const REVISION_DIGITS: usize = 32;

/// The characters of regular expressions. A permission that contains one grants nothing.
const PATTERN_CHARACTERS: &str = "()[]{}+?^$|\\";
/// The prefixes of Dubbo's services for an interface. The source is `NacosRegistry`.
const DUBBO_CATEGORIES: [&str; 4] = ["providers:", "consumers:", "routers:", "configurators:"];

/// Something that only one team can have.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ClaimKey {
    kind: &'static str,
    name: String,
}

/// A team's claim, and the word that makes it.
struct TeamClaim<'a> {
    team: &'a Word,
    word: &'a Word,
}

struct FileCheck<'a, 'b, 'c> {
    errors: &'b mut FileErrors<'c>,
    claims: BTreeMap<ClaimKey, TeamClaim<'a>>,
}

/// Adds the errors that the file has on every cluster.
pub(super) fn check(file: &TeamsFile, errors: &mut FileErrors<'_>) {
    let mut check = FileCheck { errors, claims: BTreeMap::new() };
    check.namespaces(file);
    for (team, section) in &file.teams {
        check.name("team", team);
        for group in &section.groups {
            check.group(group, group.get_ref());
            if is_dubbo_group(group.get_ref()) {
                let message = format!(
                    "no team can own the group {:?}, which all Dubbo applications share",
                    group.get_ref()
                );
                check.errors.add(group, message);
            }
            check.claim("group", group.get_ref().clone(), TeamClaim { team, word: group });
        }
    }
    // The applications need the owners of all groups.
    for (team, section) in &file.teams {
        for (name, application) in &section.applications {
            check.application(team, name, application);
        }
    }
}

fn is_dubbo_group(group: &str) -> bool {
    let is_revision =
        group.len() == REVISION_DIGITS && group.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_revision || DUBBO_GROUPS.contains(&group)
}

impl<'a> FileCheck<'a, '_, '_> {
    fn namespaces(&mut self, file: &TeamsFile) {
        let mut names = BTreeMap::new();
        for (name, section) in &file.namespaces {
            self.name("namespace", name);
            let id = section.id(name);
            if id != name {
                self.name("namespace", id);
            }
            if let Err(reason) = NAMESPACE.check(id.get_ref())
                && is_plain_name(id.get_ref())
            {
                self.errors.add(id, format!("invalid namespace {:?}: {reason}", id.get_ref()));
            }
            if let Some(other) = names.insert(id.get_ref(), name.get_ref()) {
                let message =
                    format!("namespace {:?} has the same ID as {other:?}", name.get_ref());
                self.errors.add(id, message);
            }
        }
        if let Some(team) = file.teams.keys().next().filter(|_| file.namespaces.is_empty()) {
            self.errors.add(team, "the teams need a namespace: add one to [namespaces]".to_owned());
        }
    }

    fn application(&mut self, team: &'a Word, name: &'a Word, section: &'a ApplicationSection) {
        self.name("application", name);
        if name.get_ref() == CI {
            self.errors.add(name, format!("the name {CI:?} is reserved for the team's CI account"));
        }
        for word in &section.services {
            let (group, service) = split_service(word);
            self.group(word, group);
            self.service(word, group, service);
            if group != DEFAULT_GROUP {
                self.reject_foreign_group(team, word, group, "register a service in");
            }
            self.claim("service", format!("{group}/{service}"), TeamClaim { team, word });
        }
        for word in &section.reads {
            let Some((group, data_id)) = word.get_ref().split_once('/') else {
                let text = word.get_ref();
                self.errors.add(word, format!("invalid configuration {text:?}: use GROUP/DATA_ID"));
                continue;
            };
            self.group(word, group);
            if let Err(error) = DataId::parse(data_id) {
                self.errors.add(word, format!("invalid data ID {data_id:?}: {error}"));
            }
        }
        for word in &section.interfaces {
            let interface = stored_interface(word);
            self.exact_name(word, "interface", &interface);
            self.claim("interface", interface, TeamClaim { team, word });
        }
        if section.uses_dubbo() {
            // Dubbo registers a service, and reads a group, with the application's name.
            let service = format!("{DEFAULT_GROUP}/{}", name.get_ref());
            self.claim("service", service, TeamClaim { team, word: name });
            self.reject_foreign_group(team, name, name.get_ref(), "name a Dubbo application after");
        } else if let Some(interface) = section.interfaces.first() {
            self.errors.add(interface, "interfaces need Dubbo: remove `dubbo = false`".to_owned());
        }
    }

    /// Checks a name that becomes a part of the names of roles and accounts.
    fn name(&mut self, kind: &str, word: &Word) {
        let name = word.get_ref();
        if !is_plain_name(name) {
            let message = format!(
                "invalid {kind} {name:?}: use only ASCII letters, digits, _ and -, and start with \
                 a letter or digit"
            );
            self.errors.add(word, message);
        }
    }

    /// Checks a name that becomes a part of a resource, in which it must match only itself.
    fn exact_name(&mut self, word: &Word, kind: &str, name: &str) {
        let reason = if name.contains('*') {
            "wildcards are not allowed; list each name"
        } else if name.is_empty() || !name.chars().all(|it| is_key_character(it) && it != ':') {
            "use only letters, digits, _ - and ."
        } else if name.len() > DataId::MAX_CHARS {
            &format!("it is too long; the limit is {} bytes", DataId::MAX_CHARS)
        } else {
            return;
        };
        self.errors.add(word, format!("invalid {kind} {name:?}: {reason}"));
    }

    /// Checks that a permission can name exactly this service, and that it is not one of Dubbo's.
    fn service(&mut self, word: &Word, group: &str, name: &str) {
        let is_illegal =
            |it: char| it.is_whitespace() || it.is_control() || PATTERN_CHARACTERS.contains(it);
        let category = DUBBO_CATEGORIES.iter().find(|it| name.starts_with(**it));
        let reason = if name.contains('*') {
            "wildcards are not allowed; list each name".to_owned()
        } else if name.contains(is_illegal) {
            format!("it cannot contain whitespace or any of {PATTERN_CHARACTERS}")
        } else if name.starts_with('@') || name.contains("@@") {
            "it cannot start with @ or contain @@; write a group as GROUP/NAME".to_owned()
        } else if !(1..=DataId::MAX_CHARS).contains(&name.len()) {
            format!("it must be 1 to {} bytes long", DataId::MAX_CHARS)
        } else if let Some(category) = category.filter(|_| group == DEFAULT_GROUP) {
            format!("names that start with {category} are Dubbo's; use `interfaces` instead")
        } else {
            return;
        };
        self.errors.add(word, format!("invalid service {name:?}: {reason}"));
    }

    fn group(&mut self, word: &Word, group: &str) {
        self.exact_name(word, "group", group);
        let is_registry = RegistryDocument::ALL.iter().any(|it| it.group() == group)
            || [MCP_ENDPOINTS_GROUP, AGENT_ENDPOINTS_GROUP].contains(&group);
        let reason = if group == RULES_GROUP {
            "it holds the policy and the rules of all teams"
        } else if is_registry {
            "it holds the MCP servers or agents of all teams"
        } else if group.len() > Group::MAX_CHARS {
            &format!("it is too long; the limit is {} bytes", Group::MAX_CHARS)
        } else {
            return;
        };
        self.errors.add(word, format!("cannot use the group {group:?}: {reason}"));
    }

    fn claim(&mut self, kind: &'static str, name: String, claim: TeamClaim<'a>) {
        let key = ClaimKey { kind, name };
        let Some(other) = self.claims.get(&key) else {
            self.claims.insert(key, claim);
            return;
        };
        if other.team == claim.team {
            return;
        }
        // Teams are checked in the order of their names, but the later line is the likely mistake.
        let mut both = [other, &claim];
        both.sort_by_key(|it| it.word.span().start);
        let [first, second] = both;
        let message = format!(
            "{kind} {:?} already belongs to team {:?} (line {})",
            key.name,
            first.team.get_ref(),
            self.errors.line(first.word)
        );
        self.errors.add(second.word, message);
    }

    fn reject_foreign_group(&mut self, team: &Word, word: &Word, group: &str, verb: &str) {
        let key = ClaimKey { kind: "group", name: group.to_owned() };
        if let Some(owner) = self.claims.get(&key).filter(|it| it.team != team) {
            let message = format!(
                "cannot {verb} the group {group:?}, which belongs to team {:?} (line {})",
                owner.team.get_ref(),
                self.errors.line(owner.word)
            );
            self.errors.add(word, message);
        }
    }
}

/// Returns whether a name has neither separator of the derived names, `:` and `.`, and needs no
/// quotes in a URL or a command.
fn is_plain_name(name: &str) -> bool {
    name.starts_with(|it: char| it.is_ascii_alphanumeric())
        && name.chars().all(|it| it.is_ascii_alphanumeric() || matches!(it, '_' | '-'))
}
