//! Lists the clients of the whole cluster, and diagnoses them.
//!
//! 1. Each node builds a [`report`] of its channels: its connections, long polls and recent
//!    requests. [`local`] collects them, with the help of [`activity`].
//! 2. The node that serves the query checks each [`item`] in them ([`diagnosis`], with [`suggest`],
//!    [`spelling`] and [`frameworks`]) and the [`logins`]. Each problem is a [`finding`].
//! 3. [`grouping`] joins the channels of a process into one [`row`], which a [`filter`] selects.

pub(crate) mod activity;
mod diagnosis;
mod filter;
mod finding;
mod frameworks;
mod grouping;
mod item;
pub(crate) mod local;
mod logins;
mod report;
mod row;
mod sdk;
mod spelling;
mod suggest;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio::time::Instant;

pub(crate) use self::filter::ClientFilter;
pub use self::finding::ClientFinding;
use self::grouping::ClientGroup;
pub use self::item::ItemStatus;
pub(crate) use self::item::{ItemName, ItemSuggestion};
use self::report::NodeClients;
pub use self::row::{ClientItem, ClientRow};
pub(crate) use self::suggest::closest_match;
use crate::auth::{Action, Area, Caller};
use crate::domain::ListSlice;
use crate::domain::operation::peer_query::{PeerQuery, query_all_counting_failures};

const PEER_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_CAUSES: usize = 100;
const MAX_EXAMPLES: usize = 3;

/// Limits the queries that hold the reports of all nodes in memory.
static QUERIES: Semaphore = Semaphore::const_new(4);

/// A page of clients, those with problems first.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ClientPage {
    pub total: usize,
    /// Number of the `total` clients that have a problem.
    pub with_problems: usize,
    pub clients: Vec<ClientRow>,
    pub next: Option<String>,
    /// Number of nodes that did not respond.
    pub silent_nodes: usize,
    /// Whether a limit left out clients or suggestions.
    pub is_cut: bool,
}

/// The problems of all clients, the most widespread first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ClientFindings {
    pub(crate) causes: Vec<ClientCause>,
    pub(crate) silent_nodes: usize,
    pub(crate) is_cut: bool,
}

/// A problem, and the clients that have it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClientCause {
    pub(crate) finding: ClientFinding,
    pub(crate) clients: usize,
    pub(crate) examples: Vec<ClientExample>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClientExample {
    pub(crate) id: String,
    pub(crate) application: String,
    pub(crate) address: String,
}

/// Returns a page of the matching clients. The rows have their items if `filter.client` is set.
pub(crate) async fn list(node: &Node, viewer: &Caller, filter: ClientFilter) -> ClientPage {
    let address_hash = filter.address_hash();
    // An application name can look like an ID or an address.
    let may_be_name = address_hash.is_some() && !filter.client.is_empty();
    let page = list_at(node, viewer, filter.clone(), address_hash).await;
    if page.total == 0 && may_be_name { list_at(node, viewer, filter, None).await } else { page }
}

async fn list_at(
    node: &Node,
    viewer: &Caller,
    filter: ClientFilter,
    address_hash: Option<String>,
) -> ClientPage {
    let paginate = move |mut groups: Vec<ClientGroup>| {
        groups.retain(|group| filter.matches(group));
        let with_problems = groups.iter().filter(|group| group.has_problems()).count();
        let row = if filter.client.is_empty() { ClientGroup::row } else { ClientGroup::detail };
        let ListSlice { total, items, next } = ListSlice::select(groups, filter.skip, filter.limit);
        let (clients, next) = (items.iter().map(row).collect(), next.map(|it| it.to_string()));
        ClientPage { total, with_problems, clients, next, ..ClientPage::default() }
    };
    let Surveyed { summary, silent_nodes, is_cut } =
        survey(node, viewer, address_hash, paginate).await;
    ClientPage { silent_nodes, is_cut, ..summary }
}

/// Returns the problems of the clients that the viewer may see. A service that is down is left out,
/// because it is not a problem of its callers.
pub(crate) async fn findings(node: &Node, viewer: &Caller) -> ClientFindings {
    let Surveyed { summary: mut causes, silent_nodes, is_cut } =
        survey(node, viewer, None, |groups| group_by_cause(&groups)).await;
    let is_cut = is_cut || causes.len() > MAX_CAUSES;
    causes.truncate(MAX_CAUSES);
    ClientFindings { causes, silent_nodes, is_cut }
}

fn group_by_cause(groups: &[ClientGroup]) -> Vec<ClientCause> {
    let mut affected = BTreeMap::<&ClientFinding, Vec<&ClientGroup>>::new();
    for group in groups {
        for finding in group.findings() {
            affected.entry(finding).or_default().push(group);
        }
    }
    affected.retain(|finding, _| !matches!(finding, ClientFinding::Down { .. }));
    let example = |group: &ClientGroup| ClientExample {
        id: group.id.clone(),
        application: group.name().0.to_owned(),
        address: group.identity.address.clone(),
    };
    let causes = affected.into_iter().map(|(finding, groups)| ClientCause {
        finding: finding.clone(),
        clients: groups.len(),
        examples: groups.into_iter().take(MAX_EXAMPLES).map(example).collect(),
    });
    let mut causes: Vec<_> = causes.collect();
    causes.sort_by_key(|cause| Reverse(cause.clients));
    causes
}

struct Surveyed<T> {
    summary: T,
    silent_nodes: usize,
    is_cut: bool,
}

/// Collects and diagnoses the clients of all nodes, and summarizes them on a blocking thread.
async fn survey<T: Default + Send + 'static>(
    node: &Node,
    viewer: &Caller,
    address_hash: Option<String>,
    summarize: impl FnOnce(Vec<ClientGroup>) -> T + Send + 'static,
) -> Surveyed<T> {
    let permit = QUERIES.acquire().await;
    let (query, deadline) = (PeerQuery::Clients { address_hash }, Instant::now() + PEER_TIMEOUT);
    let (reports, silent_nodes) =
        query_all_counting_failures::<NodeClients>(node, query, Some(deadline)).await;
    let (node, viewer) = (node.clone(), viewer.clone());
    let work = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        let (channels, is_cut) = diagnosis::diagnose(&node, &viewer, reports, silent_nodes);
        let mut groups = grouping::group(channels);
        if !viewer.can_in_area(Area::Clients, Action::Read) {
            groups.retain(|group| group.items().next().is_some());
        }
        (summarize(groups), is_cut)
    });
    let (summary, is_cut) = work.await.unwrap_or_else(|_| (T::default(), true));
    Surveyed { summary, silent_nodes, is_cut }
}
