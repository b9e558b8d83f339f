//! Lists the individual listeners of a config or at a client address, across all nodes.

use quorate_core::ip;
use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::model::gray::ClientLabels;
use quorate_core::subscribe::AllWaiters;
use quorate_core::watch::{ClientMd5, WaiterId};
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::time::Duration;

use crate::auth::{Allowed, Caller, Read};
use crate::domain::operation::peer_query::{
    ClientsAtAddressParams, ClientsOfKeyParams, PeerMethod, PeerQuery, PeerResponses,
};

/// Lists a node's listeners of a config.
pub(crate) const CLIENTS_OF_KEY: PeerMethod<ClientsOfKeyParams, ListenerList> =
    PeerMethod::new(PeerQuery::ClientsOfKey, Duration::from_secs(3));

/// Lists a node's listeners at a client address.
pub(crate) const CLIENTS_AT_ADDRESS: PeerMethod<ClientsAtAddressParams, NodeListeners> =
    PeerMethod::new(PeerQuery::ClientsAtAddress, Duration::from_secs(3));

/// Maximum number of listeners that one node reports for an address.
const MAX_PER_ADDRESS: usize = 10_000;

/// A client that listens to a config.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ListeningClient {
    pub(crate) address: String,
    pub(crate) app: String,
    pub(crate) tag: String,
    /// True for long polling, false for gRPC.
    pub(crate) polls: bool,
    /// MD5 of the client's content. `None` if it has no content or the MD5 is unknown.
    pub(crate) md5: Option<String>,
    /// Whether the client is up to date: it has read the content that it should receive, or it
    /// listens with the MD5 of that content. Acknowledging a change notification is not enough.
    pub(crate) is_current: bool,
}

impl ListeningClient {
    fn new(waiter: WaiterId, labels: &ClientLabels, md5: ClientMd5, is_current: bool) -> Self {
        Self {
            address: labels.ip().to_owned(),
            app: labels.app().unwrap_or_default().to_owned(),
            tag: labels.tag().unwrap_or_default().to_owned(),
            polls: AllWaiters::is_poll(waiter),
            md5: md5.digest().map(|md5| md5.to_string()),
            is_current,
        }
    }
}

/// The listeners of one config on one node or on all nodes, outdated ones first.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct ListenerList {
    /// Number of listeners, which can exceed the length of `clients`.
    pub(crate) total: usize,
    /// Number of listeners that are up to date.
    pub(crate) current: usize,
    /// The listed clients, each with its node's address.
    pub(crate) clients: Vec<(String, ListeningClient)>,
}

/// Returns this node's listeners of a key, listing at most `max`.
pub(crate) fn list_local(node: &Node, key: &GroupKey, max: usize) -> ListenerList {
    let waiters = AllWaiters { polls: node.polls(), subscribers: node.subscribers() };
    let versions = node.store().published_versions(key);
    let at = node.status().local_member.http;
    let mut list = ListenerList::default();
    let mut current = Vec::new();
    node.watch_index().listeners_of(key, &mut |waiter, client_md5| {
        let expected = waiters.with_labels(waiter, |labels| versions.md5_for(labels));
        let Some(expected) = expected else { return };
        let is_current = client_md5.has_version(expected);
        list.total += 1;
        list.current += usize::from(is_current);
        let listed = if is_current { &mut current } else { &mut list.clients };
        if listed.len() >= max {
            return;
        }
        // Clone the labels only of clients that will be listed, because this runs under a lock of
        // the watch index, which publishes wait for.
        let Some(labels) = waiters.with_labels(waiter, ClientLabels::clone) else { return };
        listed.push((at.clone(), ListeningClient::new(waiter, &labels, client_md5, is_current)));
    });
    list.clients.append(&mut current);
    list.clients.truncate(max);
    list
}

/// Returns whether a config has neither formal content nor a gray release.
pub(crate) fn is_missing(node: &Node, key: &GroupKey) -> bool {
    node.store().with_state(|state| {
        let has_gray =
            state.gray_releases(key).is_some_and(|all| all.iter().any(|it| it.is_active()));
        state.config(key).is_none() && !has_gray
    })
}

/// Returns a key's listeners on all nodes, and the number of nodes that did not respond.
pub(crate) async fn list_all(
    node: &Node,
    key: &Allowed<Read, GroupKey>,
    max: usize,
) -> (ListenerList, usize) {
    let params = ClientsOfKeyParams { key: key.as_str().to_owned(), most: max };
    let found = CLIENTS_OF_KEY.query_all(node, params).await;
    (merge(found.responses, max), found.silent_nodes)
}

fn merge(responses: Vec<ListenerList>, max: usize) -> ListenerList {
    let mut all = ListenerList::default();
    for ListenerList { total, current, clients } in responses {
        all.total += total;
        all.current += current;
        all.clients.extend(clients);
    }
    all.clients.sort_by(|(at, one), (other_at, other)| {
        let order = |at: &str, it: &ListeningClient| {
            (it.is_current, it.address.clone(), it.app.clone(), at.to_owned())
        };
        order(at, one).cmp(&order(other_at, other))
    });
    all.clients.truncate(max);
    all
}

/// The listeners that one node has for a client IP address.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct NodeListeners {
    /// The node's HTTP address.
    node: String,
    /// The listeners, each with the stored form of its config's key.
    listeners: Vec<(String, ListeningClient)>,
    is_cut: bool,
}

/// Returns this node's listeners at a client address, optionally in one namespace. Blocking, because
/// it scans all listeners.
pub(crate) fn local_at_address(
    node: &Node,
    address: &str,
    namespace: Option<&str>,
) -> NodeListeners {
    let waiters = AllWaiters { polls: node.polls(), subscribers: node.subscribers() };
    let mut found = Vec::new();
    let mut is_cut = false;
    node.watch_index().all_listeners(&mut |key, waiter, md5| {
        if namespace.is_some_and(|namespace| namespace != key.namespace()) {
            return;
        }
        let if_at_address = |labels: &ClientLabels| {
            (ip::canonical(labels.ip()) == ip::canonical(address)).then(|| labels.clone())
        };
        let Some(labels) = waiters.with_labels(waiter, if_at_address).flatten() else { return };
        if found.len() < MAX_PER_ADDRESS {
            found.push((key.clone(), waiter, labels, md5));
        } else {
            is_cut = true;
        }
    });
    // Look up the MD5s only after the scan, because the store must not be read under a lock of the
    // watch index.
    let listeners = found.into_iter().map(|(key, waiter, labels, md5)| {
        let is_current = md5.has_version(node.store().md5_for(&key, &labels));
        (key.as_str().to_owned(), ListeningClient::new(waiter, &labels, md5, is_current))
    });
    NodeListeners { node: node.status().local_member.http, listeners: listeners.collect(), is_cut }
}

/// A listener with its config and its node's HTTP address.
#[derive(Debug)]
pub(crate) struct ConfigListener {
    pub(crate) key: GroupKey,
    pub(crate) node: String,
    pub(crate) client: ListeningClient,
}

/// The listeners at a client address, ordered by config.
#[derive(Debug)]
pub(crate) struct AddressListeners {
    pub(crate) listeners: Vec<ConfigListener>,
    /// Whether the list is incomplete because a node reached its limit of listeners per address.
    pub(crate) is_cut: bool,
    pub(crate) unreachable_nodes: usize,
}

/// Returns the listeners at a client address on all nodes, for the configs that the caller may read.
pub(crate) async fn at_address(
    node: &Node,
    caller: &Caller,
    address: &str,
    namespace: Option<&NamespaceId>,
) -> AddressListeners {
    let namespace = namespace.map(|namespace| namespace.as_str().to_owned());
    let params = ClientsAtAddressParams { address: address.to_owned(), namespace };
    let PeerResponses { responses, silent_nodes: unreachable_nodes } =
        CLIENTS_AT_ADDRESS.query_all(node, params).await;
    let mut all = AddressListeners { listeners: Vec::new(), is_cut: false, unreachable_nodes };
    for NodeListeners { node, listeners, is_cut } in responses {
        all.is_cut |= is_cut;
        all.listeners.extend(listeners.into_iter().filter_map(|(key, client)| {
            let key = GroupKey::from_record(&key).ok().filter(|key| caller.can_list(key))?;
            Some(ConfigListener { key, node: node.clone(), client })
        }));
    }
    all.listeners.sort_by(|one, other| (&one.key, &one.node).cmp(&(&other.key, &other.node)));
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merge_lists_outdated_clients_first() {
        let client = |address: &str, is_current| ListeningClient {
            address: address.to_owned(),
            app: String::new(),
            tag: String::new(),
            polls: true,
            md5: None,
            is_current,
        };
        let node = |name: &str, clients: &[ListeningClient]| ListenerList {
            total: 10,
            current: 4,
            clients: clients.iter().map(|it| (name.to_owned(), it.clone())).collect(),
        };
        let responses = vec![
            node("n1", &[client("10.0.0.3", false), client("10.0.0.1", true)]),
            node("n2", &[client("10.0.0.2", false), client("10.0.0.2", true)]),
        ];
        let all = merge(responses, 3);
        let seen: Vec<_> =
            all.clients.iter().map(|(at, it)| (at.as_str(), it.address.as_str())).collect();
        assert_eq!((all.total, all.current), (20, 8));
        assert_eq!(seen, [("n2", "10.0.0.2"), ("n1", "10.0.0.3"), ("n1", "10.0.0.1")]);
    }
}
