//! Describes the listeners of a config, and lists the other running clients that have it.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::time::Duration;

use quorate_core::key::GroupKey;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::holdings::{
    Holder, HoldingDetails, HoldingMode, HoldingState, RunningClients, VersionId,
};
use crate::auth::{Allowed, Caller, Read};
use crate::domain::clients::client_identity::{ClientIdentity, NameSource};
use crate::domain::clients::item::{ItemName, ItemRelation};
use crate::domain::clients::model::process::ClientProcess;
use crate::domain::clients::model::survey::{
    ClientSurvey, HoldingGap, LIST_TIMEOUT, ReadHistory, SurveyFailure,
};
use crate::domain::clients::sdk;
use crate::domain::config::listener_clients::ConfigListener;

/// Timeout for each round of reports. The list of listeners has already waited for a hanging node.
const ROUND_TIMEOUT: Duration = Duration::from_secs(1);

/// The facts that the model of applications has about a client of a config.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ListenerFacts {
    /// The name in the client list. app is the name that the client sent.
    pub application: String,
    name_source: NameSource,
    #[serde(skip_serializing_if = "Option::is_none")]
    client_id: Option<String>,
    /// Present with all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<HoldingState>,
    /// Revision that wrote the content that the client holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// Name of the gray release that the client holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gray_release: Option<String>,
}

/// The known running clients that have a config. The four counts include the listeners.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct KnownClients {
    pub current: usize,
    pub outdated: usize,
    pub gray: usize,
    pub unknown: usize,
    /// The clients that are not among the listeners, outdated ones first, up to the limit.
    pub others: Vec<OtherClient>,
    pub total_others: usize,
}

impl KnownClients {
    const fn add(&mut self, state: HoldingState, clients: usize) {
        *match state {
            HoldingState::Current => &mut self.current,
            HoldingState::Outdated => &mut self.outdated,
            HoldingState::Gray => &mut self.gray,
            HoldingState::Unknown => &mut self.unknown,
        } += clients;
    }
}

/// A running client that has read a config, and has no listener for it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct OtherClient {
    pub address: String,
    user: String,
    /// Short name and version of the SDK.
    sdk: String,
    #[cfg_attr(test, schemars(extend("enum" = ["http", "grpc"])))]
    pub protocol: String,
    pub node: String,
    /// True for an HTTP client that is between two long polls.
    pub is_listening: bool,
    /// Whether the client has no content, because the config did not exist when it read it.
    pub is_absent: bool,
    /// The time of the read in Unix milliseconds, if only a usage record shows it.
    pub last_read_ms: Option<u64>,
    #[serde(flatten)]
    pub facts: ListenerFacts,
}

/// The request for the [`KnownClients`] of the config whose listeners are described.
pub(crate) struct KnownClientsQuery {
    pub(crate) key: Allowed<Read, GroupKey>,
    /// The number of all listeners and of the current ones, including those beyond the limit.
    pub(crate) total: usize,
    pub(crate) current: usize,
    pub(crate) limit: usize,
}

pub(crate) struct DescribedListeners {
    pub(crate) listeners: Vec<(ConfigListener, ListenerFacts)>,
    pub(crate) known: Option<KnownClients>,
    pub(crate) gaps: BTreeSet<HoldingGap>,
}

/// Adds the facts about each listener, as the client list shows them to the viewer. An overloaded
/// node still returns every listener.
pub(crate) async fn describe(
    node: &Node,
    viewer: &Caller,
    listeners: Vec<ConfigListener>,
    query: Option<KnownClientsQuery>,
) -> Result<DescribedListeners, SurveyFailure> {
    let mut addresses: BTreeSet<_> = listeners.iter().map(|it| it.client.address.clone()).collect();
    if addresses.is_empty() && query.is_none() {
        return Ok(DescribedListeners {
            listeners: Vec::new(),
            known: None,
            gaps: BTreeSet::new(),
        });
    }
    let Some(mut survey) = ClientSurvey::enter(LIST_TIMEOUT).await else {
        let gaps = [HoldingGap::Overloaded].into();
        return Ok(combine(node, viewer, listeners, query, &RunningClients::default(), gaps));
    };
    let mut history = ReadHistory::Channels;
    if let Some(KnownClientsQuery { key, .. }) = &query {
        let keys = [GroupKey::clone(key)];
        addresses.extend(survey.addresses_of(node, &keys, Instant::now() + ROUND_TIMEOUT).await);
        history = ReadHistory::Recorded;
    }
    let reports =
        survey.reports_at(node, &addresses, history, Instant::now() + ROUND_TIMEOUT).await;
    let node = node.clone();
    let viewer = viewer.clone();
    let combined = survey.run(move |gaps| {
        let running = RunningClients::new(&node, reports);
        combine(&node, &viewer, listeners, query, &running, gaps.clone())
    });
    Ok(combined.await?.1)
}

fn combine(
    node: &Node,
    viewer: &Caller,
    listeners: Vec<ConfigListener>,
    query: Option<KnownClientsQuery>,
    running: &RunningClients,
    mut gaps: BTreeSet<HoldingGap>,
) -> DescribedListeners {
    let (mut facts, listed) = find_facts(viewer, &listeners, running);
    let known = query.map(|query| {
        for (ConfigListener { client, .. }, facts) in listeners.iter().zip(&mut facts) {
            facts.state = Some(HoldingState::new(client.is_current, facts.gray_release.as_deref()));
        }
        let mut holders = running.holders(node, |key| *key == *query.key, &mut gaps);
        let is_listed = |it: &mut Holder<'_>| listed.contains_key(&std::ptr::from_ref(it.process));
        for Holder { process, configs } in holders.extract_if(.., is_listed) {
            let revision = configs.get(&*query.key).and_then(|it| it.holding.version.revision);
            let row = listed.get(&std::ptr::from_ref(process)).and_then(|at| facts.get_mut(*at));
            row.into_iter().for_each(|row| row.revision = row.revision.or(revision));
        }
        count(viewer, &query, &facts, &holders, running)
    });
    DescribedListeners { listeners: listeners.into_iter().zip(facts).collect(), known, gaps }
}

/// Returns the facts about each listener, and the index of a listener of each process that has one.
fn find_facts(
    viewer: &Caller,
    listeners: &[ConfigListener],
    running: &RunningClients,
) -> (Vec<ListenerFacts>, HashMap<*const ClientProcess, usize>) {
    let configs: HashSet<_> = listeners.iter().map(|it| ItemName::new(&it.key)).collect();
    let mut known = HashMap::<_, Vec<_>>::new();
    for process in &running.processes {
        for channel in running.channels(process) {
            let ClientIdentity { address, application, .. } = &channel.identity;
            let sender = ClientIdentity::new(address, application, "", "");
            let uses = channel.allowed().filter(|(item, used, _)| {
                used.relation == ItemRelation::Listens && configs.contains(*item)
            });
            let uses = uses.map(|(item, used, _)| (item, used, process, channel.is_open()));
            known
                .entry((&*channel.node, sender, !channel.kind.is_grpc()))
                .or_default()
                .extend(uses);
        }
    }
    // An open channel is the better match, and the search starts at the end.
    known.values_mut().for_each(|all| all.sort_by_key(|it| it.3));
    let mut all = Vec::new();
    let mut listed = HashMap::new();
    for ConfigListener { key, node, client } in listeners {
        let sender = ClientIdentity::new(&client.address, &client.app, "", "");
        let config = ItemName::new(key);
        let candidates = known.entry((node, sender.clone(), client.polls)).or_default();
        let has_state =
            |used| client.is_current != (HoldingState::from_use(used) == HoldingState::Outdated);
        let at = candidates
            .iter()
            .rposition(|it| *it.0 == config && has_state(it.1))
            .or_else(|| candidates.iter().rposition(|it| *it.0 == config));
        let (used, process) = at.map(|at| candidates.remove(at)).map(|it| (it.1, it.2)).unzip();
        let (name, name_source) = process.map_or_else(|| sender.name([]), |it| it.name(viewer));
        listed.extend(process.map(|it| (std::ptr::from_ref(it), all.len())));
        all.push(ListenerFacts {
            application: name.to_owned(),
            name_source,
            client_id: process.map(ClientProcess::client_id),
            state: None,
            revision: used.map(|it| it.held.revision).filter(|it| *it > 0),
            gray_release: used.and_then(|it| it.gray_release.clone()),
        });
    }
    (all, listed)
}

/// Counts the listed listeners, those beyond the limit, and the other `holders`.
fn count(
    viewer: &Caller,
    query: &KnownClientsQuery,
    listed: &[ListenerFacts],
    holders: &[Holder<'_>],
    running: &RunningClients,
) -> KnownClients {
    let mut known = KnownClients::default();
    listed.iter().filter_map(|it| it.state).for_each(|state| known.add(state, 1));
    let unlisted = query.total.saturating_sub(listed.len());
    let unlisted_current = query.current.saturating_sub(known.current + known.gray).min(unlisted);
    let mut unlisted_gray = 0;
    for holder in holders {
        let Some(held) = holder.configs.get(&*query.key) else { continue };
        if unlisted > 0 && held.holding.mode == HoldingMode::Listens {
            unlisted_gray += usize::from(held.holding.state == HoldingState::Gray);
        } else if !held.holding.is_empty() {
            known.add(held.holding.state, 1);
            known.others.push(other_client(viewer, holder.process, held, running));
        }
    }
    let unlisted_gray = unlisted_gray.min(unlisted_current);
    known.add(HoldingState::Outdated, unlisted - unlisted_current);
    known.add(HoldingState::Gray, unlisted_gray);
    known.add(HoldingState::Current, unlisted_current - unlisted_gray);
    known.total_others = known.others.len();
    known.others.sort_by_cached_key(|it| {
        (it.facts.state, it.address.clone(), it.facts.application.clone())
    });
    known.others.truncate(query.limit);
    known
}

fn other_client(
    viewer: &Caller,
    process: &ClientProcess,
    held: &HoldingDetails,
    running: &RunningClients,
) -> OtherClient {
    let (application, name_source) = process.name(viewer);
    // A process's naming connection can be on another node.
    let channel = running.channels(process).max_by_key(|it| it.has_configs());
    let is_grpc = channel.is_some_and(|it| it.kind.is_grpc());
    OtherClient {
        address: process.identity.address.clone(),
        user: process.identity.user.clone(),
        sdk: sdk::label(&process.identity.sdk),
        protocol: if is_grpc { "grpc" } else { "http" }.to_owned(),
        node: channel.map(|it| it.node.to_string()).unwrap_or_default(),
        is_listening: held.holding.mode == HoldingMode::Listens,
        is_absent: held.holding.version == VersionId::ABSENT,
        last_read_ms: held.last_read_ms,
        facts: ListenerFacts {
            application: application.to_owned(),
            name_source,
            client_id: Some(process.client_id()),
            state: Some(held.holding.state),
            revision: held.holding.version.revision,
            gray_release: held.gray_release.clone(),
        },
    }
}
