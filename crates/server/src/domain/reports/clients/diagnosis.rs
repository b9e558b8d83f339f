//! Finds the facts and the problems in a client's use of each item.

use std::cmp::Reverse;
use std::collections::HashSet;

use quorate_core::key::PUBLIC_NAMESPACE;

use super::changes::HarmfulChanges;
use super::row::ClientItem;
use super::suggest::Suggester;
use crate::domain::clients::finding::ClientFinding;
use crate::domain::clients::frameworks::{is_dubbo, is_library_config, spring_data_ids};
use crate::domain::clients::item::{
    ClientItemKind, ItemName, ItemRelation, ItemStatus, ItemSuggestion, NameDifference,
};
use crate::domain::clients::model::report::{ItemUse, ReportedItem};
use crate::domain::clients::spelling::stem;
use crate::domain::reports::holdings::HoldingState;

/// The state of a client, which decides the problems that it can have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum ClientPhase {
    Running,
    /// It has just ended without deregistering. A denial or a wrong name can be the reason.
    Stopped,
    /// It has deregistered, has been restarted, or ended a while ago.
    Finished,
}

/// The uses on one channel.
pub(super) type ChannelUses<'a> = Vec<(&'a ReportedItem, &'a ItemUse)>;

/// Diagnoses the items of one client. Returns each use once, worst first.
pub(super) fn check_items(
    channels: &[ChannelUses<'_>],
    phase: ClientPhase,
    changes: &HarmfulChanges,
    suggester: &mut Suggester,
) -> Vec<ClientItem> {
    let pattern = RequestPattern::new(channels, phase, suggester);
    let mut items: Vec<_> = channels
        .iter()
        .flatten()
        .map(|(item, used)| pattern.check(item, used, changes, suggester))
        .collect();
    // A read and a listener are one use.
    let is_write =
        |it: &ClientItem| matches!(it.relation, ItemRelation::Registers | ItemRelation::Writes);
    let rank = |it: &ClientItem| {
        (is_write(it), it.finding.is_none(), it.relation, it.status, Reverse(it.revision))
    };
    items.sort_by(|one, other| (&one.item, rank(one)).cmp(&(&other.item, rank(other))));
    items.dedup_by(|one, other| one.item == other.item && is_write(one) == is_write(other));
    items.sort_by_key(ClientItem::rank);
    items
}

/// Returns the finding for a missing item. Without a match, its namespace can still be the mistake.
fn missing(
    item: ItemName,
    suggestion: Option<ItemSuggestion>,
    suggester: &Suggester,
) -> ClientFinding {
    match suggester.sole_intended_namespace(&item.namespace).filter(|_| suggestion.is_none()) {
        Some(id) => ClientFinding::WrongNamespace { namespace: item.namespace, id: id.to_owned() },
        None => ClientFinding::Missing { item, suggestion },
    }
}

/// All requests of a client, which show whether it needs a missing item.
struct RequestPattern<'a> {
    channels: &'a [ChannelUses<'a>],
    phase: ClientPhase,
    received: HashSet<&'a ItemName>,
    spring: HashSet<&'a str>,
    receives_spring_config: bool,
    has_listened: bool,
    /// The namespace with a config that the client was denied in `public`, where it does not exist.
    omitted_namespace: Option<String>,
}

impl<'a> RequestPattern<'a> {
    fn new(channels: &'a [ChannelUses<'a>], phase: ClientPhase, suggester: &mut Suggester) -> Self {
        let uses: ChannelUses<'a> = channels.concat();
        let configs = uses.iter().filter(|(it, _)| it.name.kind == ClientItemKind::Config);
        let spring =
            spring_data_ids(&configs.clone().map(|(it, _)| it.name.name.as_str()).collect());
        let received = configs.filter(|(_, used)| used.status != ItemStatus::Absent);
        let received: HashSet<_> = received.map(|(it, _)| &it.name).collect();
        let receives_spring_config = received.iter().any(|it| spring.contains(it.name.as_str()));
        let has_listened = uses.iter().any(|(_, used)| used.has_listened());
        let mut denied = uses
            .iter()
            .filter(|(it, used)| used.lacks_permission() && it.name.namespace == PUBLIC_NAMESPACE);
        let omitted_namespace = denied.find_map(|(it, _)| {
            let found = suggester.suggest(&it.name).filter(|_| !suggester.exists(&it.name))?;
            (found.difference == NameDifference::Namespace).then_some(found.item.namespace)
        });
        Self {
            channels,
            phase,
            received,
            spring,
            receives_spring_config,
            has_listened,
            omitted_namespace,
        }
    }

    fn check(
        &self,
        reported: &ReportedItem,
        used: &ItemUse,
        changes: &HarmfulChanges,
        suggester: &mut Suggester,
    ) -> ClientItem {
        let name = &reported.name;
        let mut suggestion = None;
        let item = name.clone();
        let is_running = self.phase == ClientPhase::Running;
        let is_absent = used.status == ItemStatus::Absent;
        let is_service = name.kind == ClientItemKind::Service;
        let is_library = is_dubbo(name) || is_library_config(name);
        let is_routine = is_absent && (is_library || self.is_spring(name));
        let deletion = changes.deleted.get(name);
        let is_deleted = deletion.is_some() || is_absent && is_service && used.is_withdrawn;
        let wrong_namespace = |id: &str| ClientFinding::WrongNamespace {
            namespace: name.namespace.clone(),
            id: id.into(),
        };
        let finding = match used.status {
            ItemStatus::Denied if !used.lacks_permission() => used.denial.as_deref().cloned(),
            ItemStatus::Denied => {
                let omitted = self
                    .omitted_namespace
                    .as_deref()
                    .filter(|_| name.namespace == PUBLIC_NAMESPACE);
                let meant = suggester.intended_namespace(&name.namespace).or(omitted);
                let finding = meant.filter(|_| !suggester.exists(name)).map(wrong_namespace);
                suggestion = finding.as_ref().and_then(|_| suggester.suggest(name));
                finding.or_else(|| used.denial.as_deref().cloned())
            }
            // Deleting a rule is the way to turn it off.
            ItemStatus::Absent if is_deleted => {
                deletion.filter(|_| used.is_withdrawn && !is_library).cloned()
            }
            ItemStatus::Absent => {
                suggestion = if is_dubbo(name) {
                    suggester.other_version(name)
                } else {
                    self.suggest(name, suggester)
                };
                let receives_nothing =
                    used.relation == ItemRelation::Listens && self.received.is_empty();
                let is_needed = is_running && !is_routine && (is_service || receives_nothing);
                let is_mistake = suggestion
                    .as_ref()
                    .is_some_and(|it| is_service || self.is_mistake(name, it, suggester));
                (is_needed || is_mistake).then(|| missing(item, suggestion.clone(), suggester))
            }
            _ if !is_running => None,
            ItemStatus::Outdated => Some(ClientFinding::Outdated { item }),
            ItemStatus::Down => match (used.empty_clusters.clone(), reported.down_since_ms) {
                (Some(clusters), _) => Some(ClientFinding::EmptyCluster { item, clusters }),
                (None, None) if is_library => None,
                (None, since_ms) => Some(ClientFinding::Down { item, since_ms }),
            },
            _ if used.relation == ItemRelation::Registers => {
                suggester.intended_namespace(&name.namespace).map(wrong_namespace)
            }
            ItemStatus::Ok | ItemStatus::Updating | ItemStatus::Missing => {
                changes.syntax_error(name, used)
            }
        };
        let finding = finding.filter(|_| self.phase != ClientPhase::Finished).map(Box::new);
        let has_version = used.held.md5.is_some() || used.current_revision.is_some();
        ClientItem {
            item: name.clone(),
            state: has_version.then(|| HoldingState::from_use(used)),
            last_read_ms: None,
            relation: used.relation,
            status: if is_absent && finding.is_some() { ItemStatus::Missing } else { used.status },
            suggestion: suggestion.map(Box::new),
            revision: Some(used.held.revision).filter(|it| *it > 0),
            current_revision: used.current_revision,
            gray_release: used.gray_release.clone(),
            is_routine: is_routine && finding.is_none(),
            is_deleted,
            finding,
        }
    }

    fn is_spring(&self, item: &ItemName) -> bool {
        item.kind == ClientItemKind::Config && self.spring.contains(item.name.as_str())
    }

    fn suggest(&self, item: &ItemName, suggester: &mut Suggester) -> Option<ItemSuggestion> {
        // Spring's `app` would repeat the suggestion for `app.yml`.
        let is_bare = self.is_spring(item) && stem(&item.name) == item.name;
        let suggestion = suggester.suggest(item).filter(|it| !is_bare || it.item.name == item.name);
        // Another process of the client can receive the match while this one does not.
        let listens_without = |found: &ItemName| {
            self.channels.iter().any(|uses| {
                uses.iter().any(|(it, used)| it.name == *item && used.has_listened())
                    && uses.iter().all(|(it, _)| it.name != *found)
            })
        };
        suggestion.filter(|it| !self.received.contains(&it.item) || listens_without(&it.item))
    }

    fn is_mistake(&self, item: &ItemName, found: &ItemSuggestion, suggester: &Suggester) -> bool {
        let is_spring = self.is_spring(item);
        match found.difference {
            NameDifference::NamespaceId | NameDifference::Extension | NameDifference::Spelling => {
                true
            }
            NameDifference::Group => !(is_spring && self.receives_spring_config),
            NameDifference::Similar => !is_spring,
            // Environments have the same data IDs, and not all of them need each one.
            NameDifference::Namespace if is_spring => {
                self.received.is_empty()
                    && suggester.is_only_created(&found.item.namespace, &item.namespace)
            }
            NameDifference::Namespace => {
                self.received.is_empty() || self.phase == ClientPhase::Stopped && !self.has_listened
            }
        }
    }
}

#[cfg(test)]
mod tests;
