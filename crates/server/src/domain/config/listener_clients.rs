//! Lists the individual clients that listen to a config, across all nodes.

use quorate_core::key::GroupKey;
use quorate_core::model::gray::ClientLabels;
use quorate_core::subscribe::AllWaiters;
use quorate_core::watch::ClientMd5;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::time::{Duration, Instant};

use crate::auth::{Allowed, Read};
use crate::domain::peer_query::{PeerQuery, query_all_counting_failures};

/// Timeout for the responses of peers.
const PEER_TIMEOUT: Duration = Duration::from_secs(3);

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
    /// Whether the client has the content that it should receive.
    pub(crate) is_current: bool,
}

/// The listeners on one node or on all nodes, outdated ones first.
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
    let (mut list, mut current) = (ListenerList::default(), Vec::new());
    node.watch_index().listeners_of(key, &mut |waiter, client_md5| {
        let expected = waiters.with_labels(waiter, |labels| versions.md5_for(labels));
        let Some(expected) = expected else { return };
        let is_current = waiters.is_current(waiter, key, client_md5, expected);
        list.total += 1;
        list.current += usize::from(is_current);
        let listed = if is_current { &mut current } else { &mut list.clients };
        if listed.len() >= max {
            return;
        }
        // Clone labels only for listed clients, because publishes wait for this lock.
        let Some(labels) = waiters.with_labels(waiter, ClientLabels::clone) else { return };
        let reported = match client_md5 {
            ClientMd5::Digest(md5) => Some(md5),
            ClientMd5::Empty | ClientMd5::Other | ClientMd5::Outdated => None,
        };
        let listener = ListeningClient {
            address: labels.ip().to_owned(),
            app: labels.app().unwrap_or_default().to_owned(),
            tag: labels.tag().unwrap_or_default().to_owned(),
            polls: AllWaiters::is_poll(waiter),
            md5: if is_current { expected } else { reported }.map(|md5| md5.to_string()),
            is_current,
        };
        listed.push((at.clone(), listener));
    });
    list.clients.append(&mut current);
    list.clients.truncate(max);
    list
}

/// Returns a key's listeners on all nodes, and the number of nodes that did not respond.
pub(crate) async fn list_all(
    node: &Node,
    key: &Allowed<Read, GroupKey>,
    max: usize,
) -> (ListenerList, usize) {
    let query = PeerQuery::ClientsOfKey { key: key.as_str().to_owned(), most: max };
    let until = Some(Instant::now() + PEER_TIMEOUT);
    let (responses, unreachable): (Vec<ListenerList>, _) =
        query_all_counting_failures(node, query, until).await;
    (merge(responses, max), unreachable)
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
