//! Turns the processes with one client ID into a row of the client list, for one viewer.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::rc::Rc;

use super::changes::HarmfulChanges;
use super::credentials::{CredentialIndex, ExpiringCredential};
use super::diagnosis::{ChannelUses, ClientPhase, check_items};
use super::row::{ClientItem, ClientRow, ProcessEnd, ProcessRow};
use super::suggest::Suggester;
use crate::auth::{Action, Caller};
use crate::domain::clients::client_identity::{ClientIdentity, NameSource};
use crate::domain::clients::config_client::EndKind;
use crate::domain::clients::finding::ClientFinding;
use crate::domain::clients::item::{
    ClientItemKind, ItemName, ItemRelation, ItemStatus, NameDifference,
};
use crate::domain::clients::model::process::{ClientProcess, ReportedChannel};
use crate::domain::clients::model::report::{ChannelKind, RECENT_REQUEST_MS};
use crate::domain::clients::sdk;
use crate::platform::clock;

/// Maximum number of processes in a row.
const MAX_PROCESSES: usize = 20;
/// Maximum number of findings in a row of the list.
const MAX_ROW_FINDINGS: usize = 3;
/// Maximum number of items, and of findings, in the details of a client.
const MAX_DETAILS: usize = 1000;

/// The processes of one application, user and SDK at one address.
#[derive(Debug)]
pub(super) struct ClientGroup {
    pub(super) id: String,
    pub(super) identity: ClientIdentity,
    pub(super) name: String,
    name_source: NameSource,
    /// The channels of its running processes, or else of its last one.
    pub(super) channels: Vec<ReportedChannel>,
    /// The items that the viewer may read.
    pub(super) items: Rc<[ClientItem]>,
    processes: Vec<ProcessRow>,
    /// The finding of a client whose credential was recently revoked.
    revocation: Option<ClientFinding>,
    pub(super) credentials: BTreeSet<ExpiringCredential>,
}

impl ClientGroup {
    /// Returns the short name and version of the SDK.
    pub(super) fn sdk(&self) -> String {
        let polls = self.channels.iter().any(|it| it.channel.kind == ChannelKind::LongPoll);
        // Only Java 1.x uses long polls, and they have no version.
        if polls && self.identity.sdk.starts_with("Java/") {
            "Java 1.x".to_owned()
        } else {
            sdk::label(&self.identity.sdk)
        }
    }

    pub(super) fn findings(&self) -> BTreeSet<&ClientFinding> {
        // A client that tries several nodes has one problem, even if their ports differ.
        let login = self.channels.iter().filter_map(|it| it.finding.as_deref()).min();
        let items = self.items.iter().filter_map(|it| it.finding.as_deref());
        items.chain(login).chain(&self.revocation).collect()
    }

    pub(super) fn has_problems(&self) -> bool {
        !self.findings().is_empty() || self.loses_access_soon()
    }

    /// Returns whether a credential expires soon. That is not a finding, because the CLI of release
    /// 0.8.0 rejects a kind of finding that it does not know.
    pub(super) fn loses_access_soon(&self) -> bool {
        self.credentials.iter().any(|it| it.expires_soon)
    }

    pub(super) fn uses_old_password(&self) -> bool {
        self.credentials.iter().any(ExpiringCredential::is_password)
    }

    pub(super) fn row(&self) -> ClientRow {
        let channels = || self.channels.iter().map(|it| &it.channel);
        let findings = self.findings();
        let names: HashSet<_> = self.items.iter().map(|it| &it.item).collect();
        let count = |kind| names.iter().filter(|it| it.kind == kind).count();
        let protocols = channels().map(|it| if it.kind.is_grpc() { "grpc" } else { "http" });
        let is_connected = channels().any(|it| it.is_open());
        ClientRow {
            id: self.id.clone(),
            application: self.name.clone(),
            name_source: self.name_source,
            address: self.identity.address.clone(),
            source_addresses: channels().filter_map(|it| it.source.clone()).collect(),
            user: self.identity.user.clone(),
            sdk: self.sdk(),
            agent: self.identity.sdk.clone(),
            protocols: protocols.map(str::to_owned).collect(),
            nodes: self.channels.iter().map(|it| it.node.to_string()).collect(),
            is_connected,
            last_seen_ms: channels().map(|it| it.last_ms).max().unwrap_or_default(),
            configs: count(ClientItemKind::Config),
            services: count(ClientItemKind::Service),
            outdated_configs: self
                .items
                .iter()
                .filter(|it| is_connected && it.is_outdated())
                .count(),
            problems: findings.len(),
            findings: findings.into_iter().take(MAX_ROW_FINDINGS).cloned().collect(),
            items: None,
            total_items: self.items.len(),
            namespaces: names.iter().map(|it| it.namespace.clone()).collect(),
            end: self.processes.first().and_then(|it| it.end),
            crashes: self
                .processes
                .iter()
                .filter_map(|it| it.end)
                .filter(|it| it.kind == EndKind::ConnectionLost)
                .count(),
            processes: self.processes.iter().take(MAX_PROCESSES).cloned().collect(),
            expiring_credentials: self.credentials.clone(),
        }
    }

    pub(super) fn detail(&self) -> ClientRow {
        ClientRow {
            findings: self.findings().into_iter().take(MAX_DETAILS).cloned().collect(),
            items: Some(self.items.iter().take(MAX_DETAILS).cloned().collect()),
            ..self.row()
        }
    }
}

/// Returns the clients, those with problems first, and then by name and address. Among the clients
/// with one name, those with an old password come first.
pub(super) fn group(
    processes: Vec<ClientProcess>,
    viewer: &Caller,
    changes: &HarmfulChanges,
    credentials: &CredentialIndex,
    suggester: &mut Suggester,
) -> Vec<ClientGroup> {
    let mut clients = HashMap::<_, Vec<_>>::new();
    let mut last_starts = HashMap::new();
    for process in processes {
        if process.channels.iter().any(|it| !it.uses.is_empty()) {
            let last = last_starts.entry(process.identity.clone()).or_insert(None);
            *last = process.started_ms().max(*last);
        } else if process.end().is_some() {
            continue;
        }
        clients.entry(process.client_id()).or_default().push(process);
    }
    // Replicas share their item lists, so each combination is diagnosed once.
    let now_ms = clock::unix_ms();
    let mut diagnosed = HashMap::new();
    let mut groups = Vec::new();
    for (id, mut all) in clients {
        all.sort_by_cached_key(|it| ProcessEnd::new(it).map(|end| Reverse(end.time_ms)));
        let processes = all
            .iter()
            .map(|it| ProcessRow { started_ms: it.started_ms(), end: ProcessEnd::new(it) })
            .collect();
        let Some(last) = all.first() else { continue };
        let (name, name_source) = last.name(viewer);
        let name = name.to_owned();
        let identity = last.identity.clone();
        let end = ProcessEnd::new(last);
        let cause = end.and_then(|end| end.cause);
        let is_connected = all.iter().flat_map(|it| &it.channels).any(|it| it.is_open());
        let phase = match end.filter(|_| !is_connected || cause.is_some()) {
            None => ClientPhase::Running,
            Some(end) if end.time_ms + RECENT_REQUEST_MS >= now_ms => {
                let is_restarted = last_starts.get(&identity) >= Some(&Some(end.time_ms));
                if is_restarted || end.kind == EndKind::Deregistered {
                    ClientPhase::Finished
                } else {
                    ClientPhase::Stopped
                }
            }
            Some(end) if end.kind == EndKind::ConnectionLost || cause.is_some() => {
                ClientPhase::Finished
            }
            Some(_) => continue,
        };
        let is_running = phase == ClientPhase::Running;
        all.truncate(if is_running { usize::MAX } else { 1 });
        let mut channels: Vec<_> = all.into_iter().flat_map(|it| it.channels).collect();
        channels.retain(|it| {
            !it.is_persistent && !it.is_replaced && (end.is_some() || it.closed_ms.is_none())
        });
        let lists: BTreeSet<_> = channels.iter().map(|it| it.uses.as_ptr()).collect();
        let items =
            Rc::clone(diagnosed.entry((lists, phase, end.is_some())).or_insert_with(|| {
                let mut seen = HashSet::new();
                let lists = channels.iter().filter(|it| seen.insert(it.uses.as_ptr()));
                let mut uses: Vec<ChannelUses<'_>> = lists
                    .map(|list| list.uses.iter().map(|it| (&*it.0, &it.1)).collect())
                    .collect();
                for list in uses.iter_mut().filter(|_| end.is_none()) {
                    list.retain(|(_, it)| {
                        it.relation != ItemRelation::Registers || !it.is_withdrawn
                    });
                }
                let items = check_items(&uses, phase, changes, suggester).into_iter();
                items.filter(|it| is_visible(it, viewer, suggester)).collect::<Rc<[_]>>()
            }));
        let items = if cause.is_some() { deny_all(&items) } else { items };
        let revocation = (cause.is_some() && phase == ClientPhase::Stopped)
            .then(|| ClientFinding::LoginFailed { user: identity.user.clone(), cause });
        groups.push(ClientGroup {
            id,
            identity,
            name,
            name_source,
            credentials: credentials.used_by(&channels),
            channels,
            items,
            processes,
            revocation,
        });
    }
    groups.sort_by_cached_key(|it| {
        (
            !it.has_problems(),
            it.name.is_empty(),
            it.name.clone(),
            !it.uses_old_password(),
            it.identity.address.clone(),
            it.id.clone(),
        )
    });
    groups
}

/// Marks the items of a client with a revoked credential as denied.
fn deny_all(items: &[ClientItem]) -> Rc<[ClientItem]> {
    let deny = |item: &ClientItem| ClientItem {
        status: ItemStatus::Denied,
        finding: None,
        ..item.clone()
    };
    items.iter().map(deny).collect()
}

/// Returns whether the viewer may read an item. A request with a namespace's display name or
/// misspelled ID is also visible to those who may read the intended item.
fn is_visible(item: &ClientItem, viewer: &Caller, suggester: &Suggester) -> bool {
    if viewer.can(&item.item, Action::Read) {
        return true;
    }
    let Some(id) = suggester.sole_intended_namespace(&item.item.namespace) else { return false };
    let intended = ItemName { namespace: id.to_owned(), ..item.item.clone() };
    item.suggestion.as_ref().is_some_and(|it| it.difference == NameDifference::NamespaceId)
        || matches!(item.finding.as_deref(), Some(ClientFinding::WrongNamespace { .. }))
            && viewer.can(&intended, Action::Read)
}
