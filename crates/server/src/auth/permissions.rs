//! Permission matching. A resource is either a cluster area or a Nacos-style pattern,
//! `<namespace>:<group>:<config|naming|lock|ai>/<name>`, in which `*` matches any characters.
//!
//! Nacos treats patterns as regular expressions. Here, a pattern with regular expression syntax
//! grants nothing.

mod area;

use std::collections::BTreeMap;
use std::fmt;

use quorate_core::key::PUBLIC_NAMESPACE;

pub(crate) use self::area::Area;
use crate::codec::glob::matches;

/// An action that a permission can grant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Action {
    Read,
    Write,
    /// Manage a namespace, for example by publishing its validation rules for configs.
    Administer,
    /// Approve or reject another user's change.
    Review,
    /// Read a config with its secrets masked.
    MaskedRead,
}

impl Action {
    pub(crate) const ALL: [Self; 5] =
        [Self::Read, Self::Write, Self::Administer, Self::Review, Self::MaskedRead];

    /// Returns the action's letter in a permission.
    pub(crate) const fn letter(self) -> char {
        match self {
            Self::Read => 'r',
            Self::Write => 'w',
            Self::Administer => 'a',
            Self::Review => 'v',
            Self::MaskedRead => 'm',
        }
    }

    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Administer => "administer",
            Self::Review => "review",
            Self::MaskedRead => "masked read",
        }
    }
}

/// A set of actions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Actions(u8);

impl Actions {
    fn parse(text: &str) -> Self {
        let named = Action::ALL.into_iter().filter(|action| text.contains(action.letter()));
        Self(named.fold(0, |bits, action| bits | Self::bit(action)))
    }

    const fn bit(action: Action) -> u8 {
        1 << action as u8
    }

    const fn has(self, action: Action) -> bool {
        self.0 & Self::bit(action) != 0
    }

    fn add(&mut self, other: Self) {
        self.0 |= other.0;
    }
}

/// The type of a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ResourceKind {
    Config,
    Naming,
    Lock,
    /// An MCP server or A2A agent.
    Ai,
}

impl ResourceKind {
    const ALL: [Self; 4] = [Self::Config, Self::Naming, Self::Lock, Self::Ai];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Config => "config",
            Self::Naming => "naming",
            Self::Lock => "lock",
            Self::Ai => "ai",
        }
    }
}

/// The group of the configs that hold a namespace's validation rules and policy. Writing to it
/// requires [`Action::Administer`].
pub const RULES_GROUP: &str = "QUORATE";
/// Data ID of the state of `quorate migrate follow`, in [`RULES_GROUP`] of the public namespace.
/// That state names configs of every namespace, so even reading it requires [`Action::Administer`].
pub const MIGRATION_DATA_ID: &str = "migration.json";
/// The group of every lock. Locks are always in the public namespace.
pub(crate) const LOCK_GROUP: &str = "*";
/// The group of every MCP server and agent, as in Nacos.
const AI_GROUP: &str = "DEFAULT_GROUP";

/// The path of a key, which permission patterns are matched against.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ResourcePath<'a> {
    pub namespace: &'a str,
    pub group: &'a str,
    pub kind: ResourceKind,
    pub name: &'a str,
}

impl<'a> ResourcePath<'a> {
    /// Returns the path of an MCP server or agent.
    pub(crate) const fn ai(namespace: &'a str, name: &'a str) -> Self {
        Self { namespace, group: AI_GROUP, kind: ResourceKind::Ai, name }
    }

    /// Returns the action that a permission must grant for `action` on this resource.
    pub(crate) fn required_action(self, action: Action) -> Action {
        if self.kind != ResourceKind::Config || self.group != RULES_GROUP {
            return action;
        }
        let is_migration = self.namespace == PUBLIC_NAMESPACE && self.name == MIGRATION_DATA_ID;
        if is_migration || action == Action::Write { Action::Administer } else { action }
    }
}

impl fmt::Display for ResourcePath<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { namespace, group, kind, name } = self;
        write!(f, "{namespace}:{group}:{}/{name}", kind.name())
    }
}

/// A glob in which `*` matches any characters. A user can have hundreds of permission patterns, so
/// the literal prefix is compared first to reject most strings quickly.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Glob {
    text: Box<str>,
    /// Length in bytes of the prefix before the first `*`.
    prefix_len: usize,
}

impl From<&str> for Glob {
    fn from(text: &str) -> Self {
        Self { text: text.into(), prefix_len: text.find('*').unwrap_or(text.len()) }
    }
}

impl Glob {
    fn matches(&self, text: &str) -> bool {
        if self.is_any() {
            return true;
        }
        let prefix = self.text.as_bytes().get(..self.prefix_len).unwrap_or_default();
        // The patterns of one user tend to start with the same characters. Comparing the last byte
        // of the prefix first therefore rejects most strings without a full comparison.
        if text.as_bytes().get(..self.prefix_len).map(<[u8]>::last) != Some(prefix.last()) {
            return false;
        }
        let is_prefix = self.prefix_len + 1 == self.text.len();
        text.as_bytes().starts_with(prefix) && (is_prefix || matches(&self.text, text))
    }

    fn has_wildcard(&self) -> bool {
        self.prefix_len < self.text.len()
    }

    fn is_any(&self) -> bool {
        &*self.text == "*"
    }
}

/// A parsed permission pattern.
#[derive(Debug, Clone, PartialEq, Eq)]
struct ResourcePattern {
    namespace: Glob,
    group: Glob,
    /// The kind of key that the pattern matches. `None` matches every kind.
    kind: Option<ResourceKind>,
    name: Glob,
}

impl ResourcePattern {
    fn parse(text: &str) -> Option<Self> {
        if text.chars().any(|character| "()[]{}+?^$|\\".contains(character)) {
            return None;
        }
        let (namespace, rest) = text.split_once(':')?;
        let namespace = if namespace.is_empty() { PUBLIC_NAMESPACE } else { namespace };
        let (group, kind, name) = match rest.split_once('/') {
            Some((head, name)) => {
                let (group, kind) = head.rsplit_once(':')?;
                let named = ResourceKind::ALL.into_iter().find(|known| known.name() == kind);
                (group, if kind == "*" { None } else { Some(named?) }, name)
            }
            None => {
                let (group, rest) = rest.rsplit_once(':')?;
                (group, None, Some("*").filter(|all| *all == rest)?)
            }
        };
        Some(Self { namespace: namespace.into(), group: group.into(), kind, name: name.into() })
    }

    /// Returns whether the pattern matches everything in its namespace.
    fn matches_whole_namespace(&self) -> bool {
        self.group.is_any() && self.kind.is_none() && self.name.is_any()
    }

    /// Returns whether the pattern matches a key's type and name.
    fn matches_name(&self, path: ResourcePath<'_>) -> bool {
        self.kind.is_none_or(|kind| kind == path.kind) && self.name.matches(path.name)
    }
}

/// Returns whether a permission's resource string is well formed and can match some key or cluster
/// area.
pub(crate) fn is_valid_resource(resource: &str) -> bool {
    resource == "*"
        || !Area::named(resource).is_empty()
        || ResourcePattern::parse(resource).is_some()
            && !is_unmatchable_lock(resource)
            && !is_unmatchable_ai(resource)
}

/// Returns whether a resource names locks in a namespace or group that no lock has.
pub(crate) fn is_unmatchable_lock(resource: &str) -> bool {
    ResourcePattern::parse(resource).is_some_and(|pattern| {
        pattern.kind == Some(ResourceKind::Lock)
            && !(pattern.namespace.matches(PUBLIC_NAMESPACE) && pattern.group.matches(LOCK_GROUP))
    })
}

/// Returns whether a resource names MCP servers and agents in a group that none of them has.
pub(crate) fn is_unmatchable_ai(resource: &str) -> bool {
    ResourcePattern::parse(resource)
        .is_some_and(|it| it.kind == Some(ResourceKind::Ai) && !it.group.matches(AI_GROUP))
}

type Grant = (ResourcePattern, Actions);

/// The grants in one namespace.
#[derive(Debug, Default)]
struct NamespaceGrants {
    all: Actions,
    groups: BTreeMap<Box<str>, Vec<Grant>>,
    /// Grants with a wildcard in the group.
    others: Vec<Grant>,
}

/// The effective permissions of a caller.
#[derive(Debug, Default)]
pub struct PermissionSet {
    is_admin: bool,
    namespaces: BTreeMap<Box<str>, NamespaceGrants>,
    /// Grants with a wildcard in the namespace.
    others: Vec<Grant>,
    areas: BTreeMap<Area, Actions>,
    /// The actions that are granted on at least one pattern.
    some: Actions,
}

impl PermissionSet {
    /// Returns an administrator's permissions.
    pub(crate) fn all() -> Self {
        Self { is_admin: true, ..Self::default() }
    }

    pub(crate) const fn is_admin(&self) -> bool {
        self.is_admin
    }

    /// Adds a permission. An invalid pattern grants nothing.
    pub fn grant(&mut self, resource: &str, actions: &str) {
        if resource == "*" {
            self.grant("*:*:*", actions);
            if actions.contains(Action::Read.letter()) {
                self.grant("cluster/members", "r");
                self.grant("cluster/state", "r");
            }
            return;
        }
        let actions = Actions::parse(actions);
        for area in Area::named(resource) {
            self.areas.entry(*area).or_default().add(actions);
        }
        let Some(pattern) = ResourcePattern::parse(resource) else { return };
        self.some.add(actions);
        if pattern.namespace.has_wildcard() {
            self.others.push((pattern, actions));
            return;
        }
        let namespace_grants = self.namespaces.entry(pattern.namespace.text.clone()).or_default();
        if pattern.matches_whole_namespace() {
            namespace_grants.all.add(actions);
        } else if pattern.group.has_wildcard() {
            namespace_grants.others.push((pattern, actions));
        } else {
            namespace_grants
                .groups
                .entry(pattern.group.text.clone())
                .or_default()
                .push((pattern, actions));
        }
    }

    /// Returns whether an action is granted on a key.
    pub fn allows(&self, action: Action, path: ResourcePath<'_>) -> bool {
        if self.is_admin {
            return true;
        }
        let by = |grants: &[Grant], matches: fn(&ResourcePattern, ResourcePath<'_>) -> bool| {
            grants.iter().any(|(pattern, actions)| {
                actions.has(action) && matches(pattern, path) && pattern.matches_name(path)
            })
        };
        let in_group =
            |pattern: &ResourcePattern, path: ResourcePath<'_>| pattern.group.matches(path.group);
        if let Some(namespace_grants) = self.namespaces.get(path.namespace) {
            let group_grants =
                namespace_grants.groups.get(path.group).map_or(&[][..], Vec::as_slice);
            if namespace_grants.all.has(action)
                || by(group_grants, |_, _| true)
                || by(&namespace_grants.others, in_group)
            {
                return true;
            }
        }
        by(&self.others, |pattern, path| {
            pattern.namespace.matches(path.namespace) && pattern.group.matches(path.group)
        })
    }

    /// Like [`Self::allows`], but ignores letter case in the resource and in the permission
    /// patterns.
    pub(crate) fn allows_ignoring_case(&self, action: Action, path: ResourcePath<'_>) -> bool {
        let [namespace, group, name] =
            [path.namespace, path.group, path.name].map(str::to_lowercase);
        let matches = |pattern: &str, text: &str| matches(&pattern.to_lowercase(), text);
        let grants = |(pattern, actions): &Grant| {
            actions.has(action)
                && pattern.kind.is_none_or(|kind| kind == path.kind)
                && matches(&pattern.namespace.text, &namespace)
                && matches(&pattern.group.text, &group)
                && matches(&pattern.name.text, &name)
        };
        let mut namespaces = self.namespaces.iter().filter(|(id, _)| matches(id, &namespace));
        self.is_admin
            || self.others.iter().any(grants)
            || namespaces.any(|(_, namespace_grants)| {
                namespace_grants.all.has(action)
                    || namespace_grants
                        .groups
                        .values()
                        .flatten()
                        .chain(&namespace_grants.others)
                        .any(grants)
            })
    }

    /// Returns whether an action is granted on at least one key.
    pub(crate) fn allows_any(&self, action: Action) -> bool {
        self.is_admin || self.some.has(action)
    }

    /// Returns whether an action is granted on at least one key of a namespace.
    pub(crate) fn allows_any_in(&self, action: Action, namespace: &str) -> bool {
        ResourceKind::ALL.into_iter().any(|kind| self.allows_kind_in(action, kind, namespace))
    }

    /// Returns whether an action is granted on at least one key of this kind in a namespace.
    pub(crate) fn allows_kind_in(
        &self,
        action: Action,
        kind: ResourceKind,
        namespace: &str,
    ) -> bool {
        let applies = |(pattern, actions): &Grant| {
            actions.has(action) && pattern.kind.is_none_or(|granted| granted == kind)
        };
        let has = |grants: &[Grant]| grants.iter().any(applies);
        let in_namespace = |namespace_grants: &NamespaceGrants| {
            namespace_grants.all.has(action)
                || has(&namespace_grants.others)
                || namespace_grants.groups.values().any(|it| has(it))
        };
        let mut others = self.others.iter().filter(|grant| applies(grant));
        self.is_admin
            || self.namespaces.get(namespace).is_some_and(in_namespace)
            || others.any(|(pattern, _)| pattern.namespace.matches(namespace))
    }

    /// Returns the group and data ID patterns of the configs in a namespace on which any action is
    /// granted.
    pub(super) fn config_patterns(&self, namespace: &str) -> Vec<[&str; 2]> {
        let own = self.namespaces.get(namespace);
        if self.is_admin || own.is_some_and(|it| it.all != Actions::default()) {
            return vec![["*", "*"]];
        }
        own.into_iter()
            .flat_map(|it| it.groups.values().flatten().chain(&it.others))
            .chain(self.others.iter().filter(|(pattern, _)| pattern.namespace.matches(namespace)))
            .filter(|(pattern, _)| pattern.kind.is_none_or(|kind| kind == ResourceKind::Config))
            .map(|(pattern, _)| [&*pattern.group.text, &*pattern.name.text])
            .collect()
    }

    /// Returns the names and patterns of the namespaces in which any action is granted.
    pub(super) fn namespace_patterns(&self) -> Vec<&str> {
        if self.is_admin {
            return vec!["*"];
        }
        let patterns = self.others.iter().map(|(pattern, _)| &*pattern.namespace.text);
        self.namespaces.keys().map(|name| &**name).chain(patterns).collect()
    }

    /// Returns whether any permission applies to a namespace.
    pub(crate) fn has_any_in(&self, namespace: &str) -> bool {
        self.is_admin
            || self.namespaces.contains_key(namespace)
            || self.others.iter().any(|(pattern, _)| pattern.namespace.matches(namespace))
    }

    /// Returns whether the administer action is granted on a whole namespace.
    pub(crate) fn administers(&self, namespace: &str) -> bool {
        let has = |(pattern, actions): &Grant| {
            actions.has(Action::Administer)
                && pattern.matches_whole_namespace()
                && pattern.namespace.matches(namespace)
        };
        self.is_admin
            || self.namespaces.get(namespace).is_some_and(|it| it.all.has(Action::Administer))
            || self.others.iter().any(has)
    }

    /// Returns whether an action is granted in a cluster area.
    pub(crate) fn allows_area(&self, area: Area, action: Action) -> bool {
        self.is_admin || self.areas.get(&area).is_some_and(|actions| actions.has(action))
    }
}

#[cfg(test)]
mod tests;
