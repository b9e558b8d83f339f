//! Lists the clients of the whole cluster, and diagnoses them.
//!
//! [`grouping`] turns the model's processes into [`row`]s, which a [`filter`] selects. [`diagnosis`]
//! checks their items, with [`suggest`] and [`changes`], and [`logins`] adds the clients that did
//! not get past their login. [`credentials`] finds the passwords and tokens that expire. [`causes`]
//! sums up the findings, and [`held_items`] completes the configs of selected clients.

mod causes;
mod changes;
mod credentials;
mod diagnosis;
mod filter;
mod grouping;
mod held_items;
mod logins;
mod row;
mod suggest;

use std::collections::{BTreeMap, BTreeSet, HashSet};

use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

pub(crate) use self::causes::{ClientCause, ClientExample, ClientFindings, CredentialClients};
use self::causes::{group_by_cause, group_by_credential, is_own_problem};
use self::changes::HarmfulChanges;
use self::credentials::CredentialIndex;
pub use self::credentials::ExpiringCredential;
pub(crate) use self::filter::ClientFilter;
use self::grouping::ClientGroup;
use self::row::ApplicationRow;
pub use self::row::{ClientItem, ClientRow, ProcessEnd};
use self::suggest::Suggester;
pub(crate) use self::suggest::closest_match;
use super::holdings::{self, Holder, HolderSurvey, RunningClients};
use crate::auth::{Action, Area, Caller};
pub use crate::domain::clients::finding::ClientFinding;
pub(crate) use crate::domain::clients::item::{ItemName, ItemSuggestion};
pub use crate::domain::clients::item::{ItemRelation, ItemStatus};
use crate::domain::clients::model::listing::{ListReports, ListScope, ListTarget};
use crate::domain::clients::model::report::NodeClients;
use crate::domain::clients::model::survey::{
    ClientSurvey, HoldingGap, LIST_TIMEOUT, ReadHistory, SurveyFailure,
};
use crate::domain::clients::model::{self, past_reads};
use crate::domain::operation::paging::ListSlice;

const MAX_CAUSES: usize = 100;
/// About 150 times the CPU time that one client adds to a query.
const REFRESH_MS_PER_CLIENT: u64 = 15;
/// A shorter pause is not reported, because the console waits at least this long.
const MIN_REFRESH_MS: u64 = 5000;
const MAX_REFRESH_MS: u64 = 300_000;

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
    /// Further reasons why clients or their configs may be missing. Omitted if there are none.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub incomplete: BTreeSet<HoldingGap>,
    /// Number of matching clients with each SDK version.
    pub sdks: BTreeMap<String, usize>,
    /// All matching clients by name, those with problems first. Present with summary.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub applications: Option<Vec<ApplicationRow>>,
    /// Time to wait before polling again. Present if the query has examined many clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refresh_after_ms: Option<u64>,
}

/// Returns a page of the matching clients. The rows have their items if `filter.client` is set.
pub(crate) async fn list(
    node: &Node,
    viewer: &Caller,
    filter: ClientFilter,
) -> Result<ClientPage, SurveyFailure> {
    let Surveyed { summary, silent_nodes, is_cut, gaps, refresh_after_ms } =
        search(node, viewer, filter, |filter, _, groups, _| paginate(filter, groups)).await?;
    // A program that checks only `isCut` must not take an empty page for a complete one.
    let is_cut = is_cut || gaps.contains(&HoldingGap::Overloaded);
    let page = summary.unwrap_or_default();
    Ok(ClientPage { silent_nodes, is_cut, incomplete: gaps, refresh_after_ms, ..page })
}

/// Returns the running processes of the matching clients. `filter.client` must be set.
pub(crate) async fn find_holders(
    node: &Node,
    viewer: &Caller,
    filter: ClientFilter,
) -> Result<HolderSurvey, SurveyFailure> {
    let found = search(node, viewer, filter, |_, viewer, groups, holders| {
        let ids: BTreeSet<_> = groups.into_iter().map(|it| it.id).collect();
        holdings::group(holders.iter().filter(|it| ids.contains(&it.process.client_id())), viewer)
    });
    let Surveyed { summary, silent_nodes, mut gaps, .. } = found.await?;
    gaps.extend((silent_nodes > 0).then_some(HoldingGap::NoResponse));
    Ok(HolderSurvey { groups: summary.unwrap_or_default(), gaps })
}

/// Summarizes the matching clients.
async fn search<T: Send + 'static>(
    node: &Node,
    viewer: &Caller,
    filter: ClientFilter,
    summarize: fn(&ClientFilter, &Caller, Vec<ClientGroup>, &[Holder<'_>]) -> T,
) -> Result<Surveyed<T>, SurveyFailure> {
    let search_at = async |target| {
        let own_filter = filter.clone();
        let own_viewer = viewer.clone();
        let select = move |mut groups: Vec<ClientGroup>, holders: &[Holder<'_>]| {
            groups.retain(|group| own_filter.matches(group));
            let is_found = !groups.is_empty();
            (summarize(&own_filter, &own_viewer, groups, holders), is_found)
        };
        survey(node, viewer, target, Some(filter.client.clone()), select).await
    };
    let address = filter.address_target();
    // An application name can look like an ID or an address.
    let may_be_name = address.is_some() && !filter.client.is_empty();
    let mut found = search_at(address.unwrap_or_else(|| filter.target(viewer))).await?;
    if may_be_name && matches!(found.summary, Some((_, false))) {
        found = search_at(filter.target(viewer)).await?;
    }
    let Surveyed { summary, silent_nodes, is_cut, gaps, refresh_after_ms } = found;
    let summary = summary.map(|(summary, _)| summary);
    Ok(Surveyed { summary, silent_nodes, is_cut, gaps, refresh_after_ms })
}

fn paginate(filter: &ClientFilter, groups: Vec<ClientGroup>) -> ClientPage {
    let with_problems = groups.iter().filter(|group| group.has_problems()).count();
    let mut sdks = BTreeMap::new();
    for sdk in groups.iter().map(ClientGroup::sdk).filter(|it| !it.is_empty()) {
        *sdks.entry(sdk).or_default() += 1;
    }
    let applications = filter.has_summary.then(|| applications(&groups));
    let row = if filter.client.is_empty() { ClientGroup::row } else { ClientGroup::detail };
    let ListSlice { total, items, next } = ListSlice::select(groups, filter.skip, filter.limit);
    let clients = items.iter().map(row).collect();
    let next = next.map(|it| it.to_string());
    ClientPage { total, with_problems, clients, next, sdks, applications, ..ClientPage::default() }
}

/// Sums up the clients by name, the applications with problems first.
fn applications(groups: &[ClientGroup]) -> Vec<ApplicationRow> {
    let mut all = BTreeMap::<String, ApplicationRow>::new();
    for group in groups {
        let row = group.row();
        let sum = all.entry(row.application.clone()).or_default();
        sum.name = row.application;
        sum.name_source = row.name_source.min(sum.name_source);
        sum.namespaces.extend(row.namespaces);
        sum.sdks.extend(Some(row.sdk).filter(|it| !it.is_empty()));
        sum.clients += 1;
        sum.connected += usize::from(row.is_connected);
        sum.with_problems += usize::from(group.has_problems());
        let has_own_problem = group.findings().into_iter().any(|it| is_own_problem(group, it));
        sum.with_own_problems += usize::from(has_own_problem || group.loses_access_soon());
        sum.with_outdated_configs += usize::from(row.outdated_configs > 0);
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

/// Returns the clients' own problems that the viewer may see.
pub(crate) async fn findings(
    node: &Node,
    viewer: &Caller,
    namespace: Option<&str>,
) -> Result<ClientFindings, SurveyFailure> {
    let namespace = namespace.map(str::to_owned);
    let filter = ClientFilter { namespace: namespace.clone(), ..ClientFilter::default() };
    let target = filter.target(viewer);
    let summarize = move |mut groups: Vec<ClientGroup>, _: &[Holder<'_>]| {
        if let Some(id) = &namespace {
            filter::limit_to_namespace(&mut groups, id);
        }
        (group_by_cause(&groups), group_by_credential(&groups))
    };
    let Surveyed { summary, silent_nodes, is_cut, refresh_after_ms, .. } =
        survey(node, viewer, target, None, summarize).await?;
    let is_overloaded = summary.is_none();
    let (mut causes, credentials) = summary.unwrap_or_default();
    let is_cut = is_cut || causes.len() > MAX_CAUSES;
    causes.truncate(MAX_CAUSES);
    Ok(ClientFindings {
        causes,
        credentials,
        silent_nodes,
        is_cut,
        is_overloaded,
        refresh_after_ms,
    })
}

struct Surveyed<T> {
    /// `None` if the node is overloaded.
    summary: Option<T>,
    silent_nodes: usize,
    is_cut: bool,
    gaps: BTreeSet<HoldingGap>,
    refresh_after_ms: Option<u64>,
}

/// Collects and diagnoses the clients of all nodes, and summarizes them on a blocking thread. `client`
/// is the [`ClientFilter::client`] whose holdings are needed. If it is empty, they are those of the
/// clients that may be outdated, and with `None` there are none.
async fn survey<T: Send + 'static>(
    node: &Node,
    viewer: &Caller,
    target: ListTarget,
    client: Option<String>,
    summarize: impl FnOnce(Vec<ClientGroup>, &[Holder<'_>]) -> T + Send + 'static,
) -> Result<Surveyed<T>, SurveyFailure> {
    let sees_all = viewer.can_in_area(Area::Clients, Action::Read);
    let scope =
        ListScope { target, has_logins: sees_all, finds_outdated: client.as_deref() == Some("") };
    let Some((survey, listed)) = ClientSurvey::list(node, scope).await else {
        let gaps = [HoldingGap::Overloaded].into();
        return Ok(Surveyed {
            summary: None,
            silent_nodes: 0,
            is_cut: false,
            gaps,
            refresh_after_ms: None,
        });
    };
    let ListReports { mut reports, silent_nodes, login_addresses } = listed;
    let is_cut = reports.iter().any(|it| it.is_cut);
    let mut changes = HarmfulChanges::default();
    changes.find_syntax_errors(node, &reports).await;
    let own_node = node.clone();
    let own_viewer = viewer.clone();
    let joined = survey.run(move |_| {
        if sees_all {
            let is_complete = !is_cut && silent_nodes == 0;
            logins::add_failed(&mut reports, |address| {
                is_complete && login_addresses.as_ref().is_none_or(|all| all.contains(address))
            });
        }
        changes.find_deletions(&own_node, &reports);
        let missing = missing_items(&reports);
        let outdated =
            reports.iter_mut().flat_map(|it| std::mem::take(&mut it.addresses)).collect();
        let processes = model::processes(&own_node, reports);
        let mut addresses =
            filter::addresses_of(&client.unwrap_or_default(), &processes, &own_viewer);
        addresses.extend(past_reads::affected_addresses(&processes, &outdated));
        (changes, missing, processes, addresses)
    });
    let (mut survey, (changes, missing, processes, addresses)) = joined.await?;
    let deadline = Instant::now() + LIST_TIMEOUT;
    let reports = survey.reports_at(node, &addresses, ReadHistory::Recorded, deadline).await;
    let node = node.clone();
    let viewer = viewer.clone();
    let summarized = survey.run(move |gaps| {
        let running = RunningClients::new(&node, reports);
        let holders = running.holders(&node, |key| viewer.can(key, Action::Read), gaps);
        let mut suggester = Suggester::load(&node, &viewer, &missing);
        let credentials = CredentialIndex::load(&node, &viewer, &processes);
        let mut groups =
            grouping::group(processes, &viewer, &changes, &credentials, &mut suggester);
        held_items::add(&mut groups, &holders);
        held_items::clear_dubbo_lookups(&mut groups, &node.store().snapshot());
        if !sees_all {
            groups.retain(|group| !group.items.is_empty());
        }
        let refresh_after_ms = refresh_after_ms(groups.len()).filter(|_| silent_nodes == 0);
        (summarize(groups, &holders), is_cut || suggester.is_cut, refresh_after_ms)
    });
    let (survey, (summary, is_cut, refresh_after_ms)) = summarized.await?;
    Ok(Surveyed {
        summary: Some(summary),
        silent_nodes,
        is_cut,
        gaps: survey.gaps,
        refresh_after_ms,
    })
}

/// Returns the pause with which polling a query of this many clients takes less than 1% of a core.
fn refresh_after_ms(clients: usize) -> Option<u64> {
    let pause_ms = (clients as u64).saturating_mul(REFRESH_MS_PER_CLIENT);
    (pause_ms > MIN_REFRESH_MS).then_some(pause_ms.min(MAX_REFRESH_MS))
}

/// Returns the items that need a suggestion.
fn missing_items(reports: &[NodeClients]) -> HashSet<ItemName> {
    let names = reports.iter().flat_map(|report| {
        let uses = report.item_lists.iter().flatten();
        let missing =
            uses.filter(|it| matches!(it.status, ItemStatus::Absent | ItemStatus::Denied));
        missing.filter_map(|used| Some(&report.items.get(used.item)?.name))
    });
    names.collect::<HashSet<_>>().into_iter().cloned().collect()
}
