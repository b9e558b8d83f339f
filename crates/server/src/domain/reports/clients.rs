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
use crate::domain::clients::item::ClientItemKind;
pub(crate) use crate::domain::clients::item::{ItemName, ItemSuggestion};
pub use crate::domain::clients::item::{ItemRelation, ItemStatus};
use crate::domain::clients::model;
use crate::domain::clients::model::report::NodeClients;
use crate::domain::clients::model::survey::{
    ClientSurvey, HoldingGap, LIST_TIMEOUT, ReadHistory, SurveyFailure,
};
use crate::domain::operation::paging::ListSlice;
use crate::domain::operation::peer_query::ClientScope;

const MAX_CAUSES: usize = 100;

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
}

/// Returns a page of the matching clients. The rows have their items if `filter.client` is set.
pub(crate) async fn list(
    node: &Node,
    viewer: &Caller,
    filter: ClientFilter,
) -> Result<ClientPage, SurveyFailure> {
    let Surveyed { summary, silent_nodes, is_cut, gaps } =
        search(node, viewer, filter, |filter, _, groups, _| paginate(filter, groups)).await?;
    // A program that checks only `isCut` must not take an empty page for a complete one.
    let is_cut = is_cut || gaps.contains(&HoldingGap::Overloaded);
    Ok(ClientPage { silent_nodes, is_cut, incomplete: gaps, ..summary.unwrap_or_default() })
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
    let search_at = async |address_hash| {
        let own_filter = filter.clone();
        let own_viewer = viewer.clone();
        let select = move |mut groups: Vec<ClientGroup>, holders: &[Holder<'_>]| {
            groups.retain(|group| own_filter.matches(group));
            let is_found = !groups.is_empty();
            (summarize(&own_filter, &own_viewer, groups, holders), is_found)
        };
        survey(node, viewer, SurveyScope { address_hash, client: filter.client.clone() }, select)
            .await
    };
    let address_hash = filter.address_hash();
    // An application name can look like an ID or an address.
    let may_be_name = address_hash.is_some() && !filter.client.is_empty();
    let mut found = search_at(address_hash).await?;
    if may_be_name && matches!(found.summary, Some((_, false))) {
        found = search_at(None).await?;
    }
    let Surveyed { summary, silent_nodes, is_cut, gaps } = found;
    Ok(Surveyed { summary: summary.map(|(summary, _)| summary), silent_nodes, is_cut, gaps })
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
    let summarize = move |mut groups: Vec<ClientGroup>, _: &[Holder<'_>]| {
        groups.retain(|it| namespace.as_ref().is_none_or(|id| filter::belongs_to(it, id)));
        (group_by_cause(&groups), group_by_credential(&groups))
    };
    let Surveyed { summary, silent_nodes, is_cut, .. } =
        survey(node, viewer, SurveyScope::default(), summarize).await?;
    let is_overloaded = summary.is_none();
    let (mut causes, credentials) = summary.unwrap_or_default();
    let is_cut = is_cut || causes.len() > MAX_CAUSES;
    causes.truncate(MAX_CAUSES);
    Ok(ClientFindings { causes, credentials, silent_nodes, is_cut, is_overloaded })
}

#[derive(Default)]
struct SurveyScope {
    /// Selects the only address that the nodes report.
    address_hash: Option<String>,
    /// The [`ClientFilter::client`] whose holdings are needed, or empty.
    client: String,
}

struct Surveyed<T> {
    /// `None` if the node is overloaded.
    summary: Option<T>,
    silent_nodes: usize,
    is_cut: bool,
    gaps: BTreeSet<HoldingGap>,
}

/// Collects and diagnoses the clients of all nodes, and summarizes them on a blocking thread.
async fn survey<T: Send + 'static>(
    node: &Node,
    viewer: &Caller,
    SurveyScope { address_hash, client }: SurveyScope,
    summarize: impl FnOnce(Vec<ClientGroup>, &[Holder<'_>]) -> T + Send + 'static,
) -> Result<Surveyed<T>, SurveyFailure> {
    let Some(survey) = ClientSurvey::enter(LIST_TIMEOUT).await else {
        let gaps = [HoldingGap::Overloaded].into();
        return Ok(Surveyed { summary: None, silent_nodes: 0, is_cut: false, gaps });
    };
    let deadline = Some(Instant::now() + LIST_TIMEOUT);
    let (mut reports, silent_nodes) =
        model::reports(node, ClientScope::All, address_hash, deadline).await;
    let is_cut = reports.iter().any(|it| it.is_cut);
    let mut changes = HarmfulChanges::default();
    changes.find_syntax_errors(node, &reports).await;
    let own_node = node.clone();
    let own_viewer = viewer.clone();
    let joined = survey.run(move |_| {
        if own_viewer.can_in_area(Area::Clients, Action::Read) {
            logins::add_failed(&mut reports, !is_cut && silent_nodes == 0);
        }
        changes.find_deletions(&own_node, &reports);
        let missing_kinds = missing_kinds(&reports);
        let processes = model::processes(&own_node, reports);
        let addresses = filter::addresses_of(&client, &processes, &own_viewer);
        (changes, missing_kinds, processes, addresses)
    });
    let (mut survey, (changes, missing_kinds, processes, addresses)) = joined.await?;
    let deadline = Instant::now() + LIST_TIMEOUT;
    let reports = survey.reports_at(node, &addresses, ReadHistory::Recorded, deadline).await;
    let node = node.clone();
    let viewer = viewer.clone();
    let summarized = survey.run(move |gaps| {
        let running = RunningClients::new(&node, reports);
        let holders = running.holders(&node, |key| viewer.can(key, Action::Read), gaps);
        let mut suggester = Suggester::load(&node, &viewer, &missing_kinds);
        let credentials = CredentialIndex::load(&node, &viewer);
        let mut groups =
            grouping::group(processes, &viewer, &changes, &credentials, &mut suggester);
        held_items::add(&mut groups, &holders);
        if !viewer.can_in_area(Area::Clients, Action::Read) {
            groups.retain(|group| !group.items.is_empty());
        }
        (summarize(groups, &holders), is_cut || suggester.is_cut)
    });
    let (survey, (summary, is_cut)) = summarized.await?;
    Ok(Surveyed { summary: Some(summary), silent_nodes, is_cut, gaps: survey.gaps })
}

/// Returns the kinds of the items that need a suggestion.
fn missing_kinds(reports: &[NodeClients]) -> HashSet<ClientItemKind> {
    let kinds = reports.iter().flat_map(|report| {
        let uses = report.item_lists.iter().flatten();
        let missing =
            uses.filter(|it| matches!(it.status, ItemStatus::Absent | ItemStatus::Denied));
        missing.filter_map(|used| Some(report.items.get(used.item)?.name.kind))
    });
    kinds.collect()
}
