//! Collects the reports for a list of clients, with only the addresses that the list needs.
//!
//! 1. Each node returns the addresses that a selection can concern, and the logins that none of its
//!    connections has followed.
//! 2. If there are such logins, all nodes compare them with their connections.
//! 3. Each node reports everything at the addresses. Channels are joined only within an address, so
//!    the processes there are the same as in the complete list.

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use quorate_core::ip;
use quorate_core::model::kv::{SEPARATOR, Table};
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::query_reports;
use super::report::{NodeClients, short_hash};
use super::selection::selects_name;
use crate::domain::operation::peer_query::{
    ClientHosts, ClientLogin, ClientScope, ClientSelection, ClientsParams,
};
use crate::domain::service_records;
use crate::platform::blocking;

/// Number of reports with a growing set of addresses, after which all clients are reported.
const MAX_ATTEMPTS: usize = 3;

/// The clients that a list must have. It can have others too.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ListTarget {
    All,
    /// The channels that report this IP address, or connect from it.
    Address(String),
    Selected(ClientSelection),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListScope {
    pub(crate) target: ListTarget,
    /// Whether the list has the clients that did not get past their login.
    pub(crate) has_logins: bool,
    /// Whether the reports name the addresses with an outdated past read.
    pub(crate) finds_outdated: bool,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct ListReports {
    pub(crate) reports: Vec<NodeClients>,
    pub(crate) silent_nodes: usize,
    /// The addresses of which the reports have all connections, or `None` for every address in them.
    /// Elsewhere, a login without a connection proves nothing.
    pub(crate) login_addresses: Option<BTreeSet<String>>,
}

/// Collects the reports. `timeout` applies to one round, and is less once a node has not responded.
pub(crate) async fn collect(node: &Node, scope: &ListScope, timeout: Duration) -> ListReports {
    let rounds = ListRounds { node, scope, timeout, silent_nodes: 0 };
    match &scope.target {
        ListTarget::All => rounds.list(None, None).await,
        ListTarget::Address(address) => rounds.list_address(address).await,
        ListTarget::Selected(selection) => rounds.list_selected(selection).await,
    }
}

struct ListRounds<'a> {
    node: &'a Node,
    scope: &'a ListScope,
    timeout: Duration,
    /// The most nodes that did not respond to one search.
    silent_nodes: usize,
}

impl ListRounds<'_> {
    fn params(&self) -> ClientsParams {
        let ListScope { has_logins, finds_outdated, .. } = *self.scope;
        ClientsParams { omits_logins: !has_logins, finds_outdated, ..ClientsParams::default() }
    }

    async fn list(&self, address_hash: Option<String>, hosts: Option<ClientHosts>) -> ListReports {
        let timeout = if self.silent_nodes > 0 { self.timeout / 2 } else { self.timeout };
        let params = ClientsParams { address_hash, hosts, ..self.params() };
        let (reports, silent_nodes) =
            query_reports(self.node, params, Some(Instant::now() + timeout)).await;
        let silent_nodes = silent_nodes.max(self.silent_nodes);
        ListReports { reports, silent_nodes, login_addresses: None }
    }

    async fn list_address(&self, address: &str) -> ListReports {
        let hosts = ClientHosts {
            addresses: [address.to_owned()].into(),
            sockets: ip::parse(address).into_iter().collect(),
        };
        self.list(Some(short_hash(address)), Some(hosts)).await
    }

    /// Sends a selection with a scope that costs nothing on a node that ignores the selection.
    async fn search(&mut self, selection: ClientSelection) -> Vec<NodeClients> {
        let scope = ClientScope::Channels(BTreeSet::new());
        let params = ClientsParams { scope, selection: Some(selection), ..self.params() };
        let deadline = Instant::now() + self.timeout * 3 / 4;
        let (reports, silent_nodes) = query_reports(self.node, params, Some(deadline)).await;
        self.silent_nodes = self.silent_nodes.max(silent_nodes);
        reports
    }

    async fn list_selected(mut self, selection: &ClientSelection) -> ListReports {
        let mut found = self.search(selection.clone()).await;
        let mut addresses: BTreeSet<_> =
            found.iter_mut().flat_map(|it| std::mem::take(&mut it.addresses)).collect();
        if let ClientSelection::AddressHash(hash) = selection {
            return match addresses.first().filter(|_| addresses.len() == 1) {
                Some(address) => self.list_address(address).await,
                None => self.list(Some(hash.clone()), None).await,
            };
        }
        let logins: Option<Vec<_>> = found.into_iter().map(|it| it.unconnected_logins).collect();
        let Some(logins) = logins else { return self.list(None, None).await };
        let logins = self.unconnected(logins).await;
        let login_addresses: BTreeSet<_> = logins.into_iter().map(|it| it.address).collect();
        addresses.extend(login_addresses.iter().cloned());
        addresses.extend(named_addresses(self.node, selection).await);
        if addresses.is_empty() {
            return ListReports { silent_nodes: self.silent_nodes, ..ListReports::default() };
        }
        let sockets = login_addresses.iter().filter_map(|it| ip::parse(it)).collect();
        let mut hosts = ClientHosts { addresses, sockets };
        for _ in 0..MAX_ATTEMPTS {
            let listed = self.list(None, Some(hosts.clone())).await;
            // An HTTP instance has a sender, and a denied connection can report another address.
            let known = hosts.addresses.len();
            for channel in listed.reports.iter().flat_map(|it| &it.channels) {
                let own = channel.host_addresses().map(|it| ip::canonical(it).into_owned());
                hosts.addresses.extend(own);
            }
            if hosts.addresses.len() == known || listed.silent_nodes > 0 {
                return ListReports { login_addresses: Some(login_addresses), ..listed };
            }
        }
        self.list(None, None).await
    }

    /// Returns the logins that no node has seen a connection for, from the list of each node.
    async fn unconnected(&mut self, by_node: Vec<Vec<ClientLogin>>) -> Vec<ClientLogin> {
        let has_peers = by_node.len() > 1;
        let mut logins = by_node.concat();
        if has_peers && self.silent_nodes == 0 && !logins.is_empty() {
            for report in self.search(ClientSelection::Logins(logins.clone())).await {
                let Some(left) = report.unconnected_logins else { continue };
                let left: HashSet<_> = left.into_iter().map(|it| it.key).collect();
                logins.retain(|it| left.contains(&it.key));
            }
        }
        // The connection can be on the silent node.
        if self.silent_nodes > 0 { Vec::new() } else { logins }
    }
}

/// Returns the addresses that a name selects without a channel: those of the persistent instances,
/// whose service can name a process, and the name itself, which a client can report as its address.
async fn named_addresses(node: &Node, selection: &ClientSelection) -> Vec<String> {
    let (ClientSelection::Name(name) | ClientSelection::NamePattern(name)) = selection else {
        return Vec::new();
    };
    let mut found = vec![name.clone()];
    let state = node.store().snapshot();
    let selection = selection.clone();
    blocking::run(move || {
        for (key, _) in state.kv_entries_with_prefix(Table::Instance, "") {
            if key.name.split(SEPARATOR).nth(2).is_some_and(|it| selects_name(&selection, it)) {
                let address = service_records::instance_ip(key);
                found.extend(address.map(|it| ip::canonical(it).into_owned()));
            }
        }
        found
    })
    .await
}
