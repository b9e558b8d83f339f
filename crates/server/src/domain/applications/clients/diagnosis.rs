//! Turns the nodes' reports into channels with their items and findings.

use std::collections::HashSet;
use std::rc::Rc;

use quorate_raft::node::Node;

use super::finding::ClientFinding;
use super::frameworks::{is_dubbo, spring_data_ids};
use super::item::{
    ClientItemKind, ItemName, ItemRelation, ItemStatus, ItemSuggestion, NameDifference,
};
use super::logins::LoginEvidence;
use super::report::{ChannelKind, ClientChannel, ItemUse, NodeClients, ReportedItem};
use super::row::ClientItem;
use super::spelling::stem;
use super::suggest::Suggester;
use crate::auth::{Action, Area, Caller};
use crate::platform::clock;

/// A channel with its items.
#[derive(Debug, Default)]
pub(super) struct DiagnosedChannel {
    pub(super) channel: ClientChannel,
    pub(super) node: Rc<str>,
    /// The items that the viewer may read.
    pub(super) items: Rc<[ClientItem]>,
    /// Only for grouping, which must be the same for every viewer.
    pub(super) all_items: Rc<[ClientItem]>,
    pub(super) login: Option<ClientFinding>,
}

/// Returns the channels, and whether a limit was reached. Blocking.
pub(super) fn diagnose(
    node: &Node,
    viewer: &Caller,
    reports: Vec<NodeClients>,
    silent_nodes: usize,
) -> (Vec<DiagnosedChannel>, bool) {
    let sees_all = viewer.can_in_area(Area::Clients, Action::Read);
    let is_cut = reports.iter().any(|report| report.is_cut);
    let mut channels = if sees_all { failed_logins(&reports) } else { Vec::new() };
    if is_cut || silent_nodes > 0 {
        // The connection may be in the missing part.
        channels.retain(|it| !matches!(it.login, Some(ClientFinding::NeverConnected { .. })));
    }
    let absent_kinds = reports.iter().flat_map(|report| {
        let absent =
            report.item_lists.iter().flatten().filter(|it| it.status == ItemStatus::Absent);
        absent.filter_map(|used| Some(report.items.get(used.item)?.name.kind))
    });
    let mut suggester = Suggester::load(node, viewer, &absent_kinds.collect());
    for report in reports {
        let lists = report.item_lists.iter().map(|uses| {
            let uses = uses.iter().filter_map(|it| Some((report.items.get(it.item)?, it)));
            let all: Rc<[ClientItem]> =
                check_items(&uses.collect::<Vec<_>>(), &mut suggester).into();
            let readable = all.iter().filter(|it| viewer.can(&it.item, Action::Read));
            let readable: Rc<[ClientItem]> = readable.cloned().collect();
            (if readable.len() == all.len() { Rc::clone(&all) } else { readable }, all)
        });
        let (lists, node): (Vec<_>, Rc<str>) = (lists.collect(), report.node.into());
        for channel in report.channels {
            let (items, all_items) = lists.get(channel.item_list).cloned().unwrap_or_default();
            let node = Rc::clone(&node);
            channels.push(DiagnosedChannel { channel, node, items, all_items, login: None });
        }
    }
    (channels, is_cut || suggester.is_cut)
}

fn failed_logins(reports: &[NodeClients]) -> Vec<DiagnosedChannel> {
    let evidence = LoginEvidence::new(reports, clock::unix_ms());
    let all = reports.iter().flat_map(|report| report.contacts.iter().map(move |it| (report, it)));
    all.filter_map(|(report, (contact, times))| {
        Some(DiagnosedChannel {
            login: Some(evidence.check(contact, *times, report.grpc_port)?),
            channel: ClientChannel::new(ChannelKind::Login, contact.client.clone(), times.last_ms),
            node: report.node.as_str().into(),
            ..DiagnosedChannel::default()
        })
    })
    .collect()
}

/// Diagnoses the items of one channel.
fn check_items(uses: &[(&ReportedItem, &ItemUse)], suggester: &mut Suggester) -> Vec<ClientItem> {
    let mut context = None;
    let check = |(reported, used): &(&ReportedItem, &ItemUse)| {
        let (item, mut status, mut suggestion) = (&reported.name, used.status, None);
        let finding = match status {
            ItemStatus::Denied => used.denial.as_deref().cloned(),
            ItemStatus::Outdated => Some(ClientFinding::Outdated { item: item.clone() }),
            ItemStatus::Down => {
                Some(ClientFinding::Down { item: item.clone(), since_ms: reported.down_since_ms })
            }
            ItemStatus::Absent if !is_dubbo(item) => {
                let context = context.get_or_insert_with(|| RequestPattern::new(uses));
                suggestion = context.suggest(item, suggester);
                context.is_mistake(item, suggestion.as_ref(), suggester).then(|| {
                    status = ItemStatus::Missing;
                    ClientFinding::Missing { item: item.clone(), suggestion: suggestion.clone() }
                })
            }
            ItemStatus::Ok if used.relation == ItemRelation::Registers => suggester
                .intended_namespace(&item.namespace)
                .map(|id| ClientFinding::WrongNamespace {
                    namespace: item.namespace.clone(),
                    id: id.into(),
                }),
            ItemStatus::Ok | ItemStatus::Updating | ItemStatus::Absent | ItemStatus::Missing => {
                None
            }
        };
        let (suggestion, finding) = (suggestion.map(Box::new), finding.map(Box::new));
        ClientItem { item: item.clone(), relation: used.relation, status, suggestion, finding }
    };
    let mut items: Vec<_> = uses.iter().map(check).collect();
    items.sort_unstable_by(|one, other| one.item.cmp(&other.item));
    items
}

/// The configs that a channel requests, which show whether a missing one is optional.
struct RequestPattern<'a> {
    received: HashSet<&'a ItemName>,
    spring: HashSet<&'a str>,
    receives_spring_config: bool,
}

impl<'a> RequestPattern<'a> {
    fn new(uses: &[(&'a ReportedItem, &ItemUse)]) -> Self {
        let configs = uses.iter().filter(|(it, _)| it.name.kind == ClientItemKind::Config);
        let spring =
            spring_data_ids(&configs.clone().map(|(it, _)| it.name.name.as_str()).collect());
        let received = configs.filter(|(_, used)| used.status != ItemStatus::Absent);
        let received: HashSet<_> = received.map(|(it, _)| &it.name).collect();
        let receives_spring_config = received.iter().any(|it| spring.contains(it.name.as_str()));
        Self { received, spring, receives_spring_config }
    }

    fn is_spring(&self, item: &ItemName) -> bool {
        item.kind == ClientItemKind::Config && self.spring.contains(item.name.as_str())
    }

    fn suggest(&self, item: &ItemName, suggester: &mut Suggester) -> Option<ItemSuggestion> {
        // Spring's `app` would repeat the suggestion for `app.yml`.
        let is_bare = self.is_spring(item) && stem(&item.name) == item.name;
        let suggestion = suggester.suggest(item).filter(|it| !is_bare || it.item.name == item.name);
        suggestion.filter(|it| !self.received.contains(&it.item))
    }

    fn is_mistake(
        &self,
        item: &ItemName,
        suggestion: Option<&ItemSuggestion>,
        suggester: &Suggester,
    ) -> bool {
        let is_spring = self.is_spring(item);
        item.kind == ClientItemKind::Service
            || suggestion.is_some_and(|it| match it.difference {
                NameDifference::NamespaceId
                | NameDifference::Extension
                | NameDifference::Spelling => true,
                NameDifference::Group => !(is_spring && self.receives_spring_config),
                NameDifference::Similar => !is_spring,
                // Environments have the same data IDs, and not all of them need each one.
                NameDifference::Namespace => {
                    self.received.is_empty()
                        && (!is_spring
                            || suggester.is_only_created(&it.item.namespace, &item.namespace))
                }
            })
    }
}

#[cfg(test)]
mod tests;
