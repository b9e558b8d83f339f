//! The leader's task that derives the services of `DIRECT` endpoints from the server documents.
//!
//! A release writes both in one command. A rollback, a restore, an import or an approved request
//! writes only the documents. Queries do not wait for this task, but subscribers of the service do.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_core::command::Command;
use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::model::kv::{KvOp, Table};
use quorate_core::naming::ServiceKey;
use quorate_core::store::State;
use quorate_raft::node::Node;
use tokio::time::{Instant, sleep};

use super::direct::{self, FixedAddress};
use super::layout::SERVER_GROUP;
use super::remote::RemoteConfig;
use crate::auth::MCP_ENDPOINTS_GROUP;
use crate::domain::ai::documents::{self, JsonMap};
use crate::domain::operation::error::Subject;
use crate::domain::operation::propose::{is_conflict, propose};
use crate::platform::blocking;

const INTERVAL: Duration = Duration::from_millis(200);
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after a failed write, for example at the data quota.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// The endpoint services that one server document uses.
struct UsedServices {
    all: Vec<ServiceKey>,
    own: Option<ServiceKey>,
    addresses: Vec<FixedAddress>,
}

impl UsedServices {
    /// Returns `None` for a missing or malformed document, which has no endpoints in queries either.
    fn read(state: &State, key: &GroupKey) -> Option<Self> {
        let namespace = NamespaceId::parse(key.namespace()).ok()?;
        let remote = RemoteConfig::read(&documents::read::<JsonMap>(state, key).ok()??).ok()?;
        let mut all = remote.services(&namespace);
        all.retain(|service| service.group() == MCP_ENDPOINTS_GROUP);
        Some(Self { all, own: remote.own_service(&namespace), addresses: remote.listed().to_vec() })
    }
}

/// The server documents as of one history entry.
#[derive(Default)]
struct DirectSync {
    documents: BTreeMap<GroupKey, UsedServices>,
    history_id: Option<u64>,
    /// The services that may differ from their documents.
    unchecked: BTreeSet<ServiceKey>,
}

fn newest_history_id(state: &State) -> u64 {
    let floor = state.history_floor().id;
    state.all_history().next_back().map_or(floor, |entry| entry.id.max(floor))
}

impl DirectSync {
    fn is_idle(&self, state: &State) -> bool {
        self.unchecked.is_empty() && self.history_id == Some(newest_history_id(state))
    }

    /// Reads the documents that have changed, or all of them after a gap in the history.
    fn catch_up(&mut self, state: &State) {
        let newest = newest_history_id(state);
        let floor = state.history_loss(|_| true).floor.id;
        let is_complete = |seen: &u64| (floor..=newest).contains(seen);
        let seen = self.history_id.filter(is_complete);
        self.history_id = Some(newest);
        let is_server = |key: &&GroupKey| key.group() == SERVER_GROUP;
        let changed: BTreeSet<&GroupKey> = if let Some(seen) = seen {
            let entries = state.all_history().rev().take_while(|entry| entry.id > seen);
            entries.map(|entry| &entry.key).filter(is_server).collect()
        } else {
            self.documents.clear();
            let records = state.kv_entries_with_prefix(Table::Service, "");
            let services = records.filter_map(|(key, _)| ServiceKey::from_record(&key.name).ok());
            self.unchecked.extend(services.filter(|it| it.group() == MCP_ENDPOINTS_GROUP));
            state.configs().map(|(key, _)| key).filter(is_server).collect()
        };
        for key in changed {
            self.unchecked.extend(self.documents.remove(key).into_iter().flat_map(|it| it.all));
            if let Some(used) = UsedServices::read(state, key) {
                self.unchecked.extend(used.all.iter().cloned());
                self.documents.insert(key.clone(), used);
            }
        }
    }

    /// Returns the writes for each service that differs. Those services stay unchecked.
    fn plan(&mut self, state: &State) -> BTreeMap<ServiceKey, Vec<KvOp>> {
        self.catch_up(state);
        let mut writes = BTreeMap::new();
        if self.unchecked.is_empty() {
            return writes;
        }
        // Of two servers with one name, the lower ID comes first, as in queries.
        for used in self.documents.values() {
            if let Some(service) = used.own.as_ref().filter(|it| self.unchecked.remove(*it)) {
                writes.insert(service.clone(), direct::apply(state, service, &used.addresses));
            }
        }
        for service in self.documents.values().flat_map(|used| &used.all) {
            self.unchecked.remove(service);
        }
        // The instances of a service that was not derived are the only copy of their addresses.
        for service in self.unchecked.iter().filter(|it| direct::is_derived(state, it)) {
            writes.insert(service.clone(), direct::remove(state, service));
        }
        writes.retain(|_, writes| !writes.is_empty());
        self.unchecked = writes.keys().cloned().collect();
        writes
    }
}

/// Keeps the services up to date while this node is the leader.
pub(crate) async fn run(node: Node) {
    let mut sync = DirectSync::default();
    loop {
        sleep(INTERVAL).await;
        if !node.is_leader() || !node.may_serve() {
            sync = DirectSync::default();
            continue;
        }
        if node.store().with_state(|state| sync.is_idle(state)) {
            continue;
        }
        let state = node.store().snapshot();
        let planned = blocking::run(move || (sync.plan(&state), sync));
        let writes;
        (writes, sync) = planned.await;
        commit(&node, writes).await;
    }
}

async fn commit(node: &Node, writes: BTreeMap<ServiceKey, Vec<KvOp>>) {
    let mut failure = None;
    for (service, writes) in writes {
        // A service never has both kinds of instances, so wait until its clients have left.
        if node.naming().is_published(&service) || !node.is_leader() {
            continue;
        }
        let subject = Subject::Service(service);
        let command = Command::KvTransaction(writes);
        let result = propose(node, subject, command, Instant::now() + WRITE_TIMEOUT).await;
        failure = result.err().filter(|error| !is_conflict(error)).or(failure);
    }
    if let Some(error) = failure {
        tracing::warn!(%error, "cannot update the fixed endpoints of an MCP server; retrying");
        sleep(RETRY_DELAY).await;
    }
}
