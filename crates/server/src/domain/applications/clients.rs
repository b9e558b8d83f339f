//! Lists the clients of the whole cluster, and diagnoses them.
//!
//! [`grouping`] turns the model's processes into [`row`]s, which a [`filter`] selects. [`diagnosis`]
//! checks their items, with [`suggest`] and [`changes`], and [`logins`] adds the clients that did
//! not get past their login. [`credentials`] finds the passwords and tokens that expire.

mod changes;
mod credentials;
mod diagnosis;
mod filter;
mod grouping;
mod logins;
mod row;
mod suggest;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use self::changes::HarmfulChanges;
use self::credentials::CredentialIndex;
pub use self::credentials::ExpiringCredential;
pub(crate) use self::filter::ClientFilter;
use self::grouping::ClientGroup;
use self::row::ApplicationRow;
pub use self::row::{ClientItem, ClientRow, ProcessEnd};
use self::suggest::Suggester;
pub(crate) use self::suggest::closest_match;
pub use super::finding::ClientFinding;
pub(crate) use super::item::{ItemName, ItemSuggestion};
pub use super::item::{ItemRelation, ItemStatus};
use super::{model, sdk};
use crate::auth::{Action, Area, Caller};
use crate::domain::ListSlice;
use crate::domain::operation::peer_query::ClientScope;

const PEER_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_CAUSES: usize = 100;
const MAX_EXAMPLES: usize = 3;

/// Limits the queries that hold the reports of all nodes in memory.
static QUERIES: Semaphore = Semaphore::const_new(4);

/// A page of clients, those with problems first.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ClientPage {
    pub total: usize,
    /// Number of the `total` clients that have a finding, or a credential that expires soon.
    pub with_problems: usize,
    pub clients: Vec<ClientRow>,
    /// Cursor to send as after for the next page, or null on the last page.
    pub next: Option<String>,
    /// Number of nodes that did not respond.
    pub silent_nodes: usize,
    /// Whether a limit left out clients or suggestions.
    pub is_cut: bool,
    /// Number of matching clients with each SDK version.
    pub sdks: BTreeMap<String, usize>,
    /// All matching clients by name, those with problems first. Present with summary.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub applications: Option<Vec<ApplicationRow>>,
}

/// The problems of all clients, the most widespread first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ClientFindings {
    pub(crate) causes: Vec<ClientCause>,
    /// The earliest expiry first.
    pub(crate) credentials: Vec<CredentialClients>,
    pub(crate) silent_nodes: usize,
    pub(crate) is_cut: bool,
}

/// A credential that expires soon, and the connected clients that use it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
pub(crate) struct CredentialClients {
    pub(crate) credential: ExpiringCredential,
    pub(crate) clients: usize,
    pub(crate) examples: Vec<ClientExample>,
}

/// A problem, and the clients that have it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
pub(crate) struct ClientCause {
    pub(crate) finding: ClientFinding,
    pub(crate) clients: usize,
    pub(crate) examples: Vec<ClientExample>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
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
        let mut sdks = BTreeMap::new();
        for sdk in groups.iter().map(ClientGroup::sdk).filter(|it| !it.is_empty()) {
            *sdks.entry(sdk).or_default() += 1;
        }
        let applications = filter.has_summary.then(|| applications(&groups));
        let row = if filter.client.is_empty() { ClientGroup::row } else { ClientGroup::detail };
        let ListSlice { total, items, next } = ListSlice::select(groups, filter.skip, filter.limit);
        let (clients, next) = (items.iter().map(row).collect(), next.map(|it| it.to_string()));
        ClientPage {
            total,
            with_problems,
            clients,
            next,
            sdks,
            applications,
            ..ClientPage::default()
        }
    };
    let Surveyed { summary, silent_nodes, is_cut } =
        survey(node, viewer, address_hash, paginate).await;
    ClientPage { silent_nodes, is_cut, ..summary }
}

/// Sums up the clients by name, the applications with problems first.
fn applications(groups: &[ClientGroup]) -> Vec<ApplicationRow> {
    let mut all = BTreeMap::<String, ApplicationRow>::new();
    for group in groups {
        let row = group.row();
        let sum = all.entry(row.application.clone()).or_default();
        (sum.name, sum.name_source) = (row.application, row.name_source.min(sum.name_source));
        sum.namespaces.extend(row.namespaces);
        sum.sdks.extend(Some(row.sdk).filter(|it| !it.is_empty()));
        sum.clients += 1;
        sum.connected += usize::from(row.is_connected);
        sum.with_problems += usize::from(group.has_problems());
        let has_own_problem = group.findings().into_iter().any(|it| is_own_problem(group, it));
        sum.with_own_problems += usize::from(has_own_problem || group.loses_access_soon());
        sum.with_old_password += usize::from(group.uses_old_password());
        sum.expiring_credential =
            row.expiring_credentials.into_iter().chain(sum.expiring_credential.take()).min();
        sum.crashes += row.crashes;
        let registered = group.items.iter().filter(|it| it.relation == ItemRelation::Registers);
        sum.services.extend(registered.map(|it| it.item.clone()));
    }
    let mut all: Vec<_> = all.into_values().collect();
    all.sort_by_key(|it| (it.with_problems == 0, it.name.is_empty()));
    all
}

/// Returns whether a finding belongs in the list of problems. A service that is down does not,
/// because it is not a problem of its callers.
fn is_own_problem(group: &ClientGroup, finding: &ClientFinding) -> bool {
    !matches!(finding, ClientFinding::Down { .. }) && !is_stray_denial(group, finding)
}

/// Returns the clients' own problems that the viewer may see.
pub(crate) async fn findings(
    node: &Node,
    viewer: &Caller,
    namespace: Option<&str>,
) -> ClientFindings {
    let namespace = namespace.map(str::to_owned);
    let summarize = move |mut groups: Vec<ClientGroup>| {
        groups.retain(|it| namespace.as_ref().is_none_or(|id| filter::belongs_to(it, id)));
        (group_by_cause(&groups), group_by_credential(&groups))
    };
    let Surveyed { summary: (mut causes, credentials), silent_nodes, is_cut } =
        survey(node, viewer, None, summarize).await;
    let is_cut = is_cut || causes.len() > MAX_CAUSES;
    causes.truncate(MAX_CAUSES);
    ClientFindings { causes, credentials, silent_nodes, is_cut }
}

fn example(group: &ClientGroup) -> ClientExample {
    ClientExample {
        id: group.id.clone(),
        application: group.name.clone(),
        address: group.identity.address.clone(),
    }
}

fn group_by_credential(groups: &[ClientGroup]) -> Vec<CredentialClients> {
    let mut affected = BTreeMap::<&ExpiringCredential, Vec<&ClientGroup>>::new();
    for group in groups {
        for credential in group.credentials.iter().filter(|it| it.expires_soon) {
            affected.entry(credential).or_default().push(group);
        }
    }
    let all = affected.into_iter().map(|(credential, groups)| CredentialClients {
        credential: credential.clone(),
        clients: groups.len(),
        examples: groups.into_iter().take(MAX_EXAMPLES).map(example).collect(),
    });
    all.collect()
}

fn group_by_cause(groups: &[ClientGroup]) -> Vec<ClientCause> {
    let mut affected = BTreeMap::<&ClientFinding, Vec<&ClientGroup>>::new();
    for group in groups {
        for finding in group.findings().into_iter().filter(|it| is_own_problem(group, it)) {
            affected.entry(finding).or_default().push(group);
        }
    }
    let causes = affected.into_iter().map(|(finding, groups)| ClientCause {
        finding: finding.clone(),
        clients: groups.len(),
        examples: groups.into_iter().take(MAX_EXAMPLES).map(example).collect(),
    });
    let mut causes: Vec<_> = causes.collect();
    causes.sort_by_key(|cause| Reverse(cause.clients));
    causes
}

/// Returns whether a finding comes from an anonymous request of curl or wget that was denied. Such a
/// finding can also be a wrong namespace.
fn is_stray_denial(group: &ClientGroup, finding: &ClientFinding) -> bool {
    let mut denied = group.items.iter().filter(|it| it.status == ItemStatus::Denied);
    group.identity.user.is_empty()
        && sdk::is_curl_or_wget(&group.identity.sdk)
        && denied.any(|it| it.finding.as_deref() == Some(finding))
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
    let deadline = Some(Instant::now() + PEER_TIMEOUT);
    let (mut reports, silent_nodes) =
        model::reports(node, ClientScope::All, address_hash, deadline).await;
    let mut changes = HarmfulChanges::default();
    changes.find_syntax_errors(node, &reports).await;
    let (node, viewer) = (node.clone(), viewer.clone());
    let work = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        let is_cut = reports.iter().any(|it| it.is_cut);
        if viewer.can_in_area(Area::Clients, Action::Read) {
            logins::add_failed(&mut reports, !is_cut && silent_nodes == 0);
        }
        changes.find_deletions(&node, &reports);
        let missing_kinds = reports.iter().flat_map(|report| {
            let uses = report.item_lists.iter().flatten();
            let missing =
                uses.filter(|it| matches!(it.status, ItemStatus::Absent | ItemStatus::Denied));
            missing.filter_map(|used| Some(report.items.get(used.item)?.name.kind))
        });
        let mut suggester = Suggester::load(&node, &viewer, &missing_kinds.collect());
        let credentials = CredentialIndex::load(&node, &viewer);
        let processes = model::processes(&node, reports);
        let mut groups =
            grouping::group(processes, &viewer, &changes, &credentials, &mut suggester);
        if !viewer.can_in_area(Area::Clients, Action::Read) {
            groups.retain(|group| !group.items.is_empty());
        }
        (summarize(groups), is_cut || suggester.is_cut)
    });
    let (summary, is_cut) = work.await.unwrap_or_else(|_| (T::default(), true));
    Surveyed { summary, silent_nodes, is_cut }
}
