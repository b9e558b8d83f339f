//! Copies each reader's services and name from the model into its record, which outlives the model's
//! facts.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_core::ip;
use quorate_core::key::GroupKey;
use quorate_core::naming::ServiceKey;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use super::Usage;
use super::record::{ClientRead, ReadProtocol};
use crate::auth::Caller;
use crate::domain::clients::client_identity::{ClientIdentity, NameSource};
use crate::domain::clients::item::ItemName;
use crate::domain::clients::model::facts::connection_id;
use crate::domain::clients::model::process::ClientProcess;
use crate::domain::clients::model::processes_at;
use crate::domain::clients::model::report::RECENT_REQUEST_MS;
use crate::domain::clients::signature::NameProbe;
use crate::platform::{blocking, clock};

/// Maximum number of services that are recorded for one client.
const MAX_SERVICES: usize = 4;
/// Maximum number of addresses in one update. They are chosen at random, so all get their turn.
const MAX_ADDRESSES: usize = 2000;
/// It is well below the timeout of the query that waits for the update.
const PEER_TIMEOUT: Duration = Duration::from_secs(1);

/// The readers that a query is about to report.
pub(crate) enum ReaderScope {
    Configs(Vec<GroupKey>),
    /// The callers of a service, and the lookups from the addresses of its instances.
    Service(ServiceKey, BTreeSet<String>),
}

/// Returns the address of a reader that lacks its services. A name suffices for the reader of a config.
fn unattributed(read: &ClientRead, is_config: bool) -> Option<String> {
    let is_needed = read.services.is_empty() && (!is_config || read.client.application.is_empty());
    is_needed.then(|| read.client.address.clone())
}

/// Updates the readers at the addresses where one has no services, and first read after `since_ms`.
/// Returns the time for which a background task waits before the next update.
pub(super) async fn update(node: &Node, usage: &Arc<Usage>, since_ms: u64) -> Duration {
    let records = Arc::clone(usage);
    let addresses = blocking::run(move || {
        let mut all = HashSet::new();
        let mut add = |read: &ClientRead, is_config: bool| {
            if read.first_ms >= since_ms {
                all.extend(unattributed(read, is_config));
            }
        };
        records.configs.visit(since_ms, |_, it| add(it, true));
        records.services.visit(since_ms, |_, it| add(it, false));
        all
    });
    update_at(node, usage, addresses.await, since_ms).await
}

/// Updates the readers in a scope that have no services. A busy node leaves that to the next update.
pub(crate) async fn update_for_query(node: &Node, usage: &Arc<Usage>, scope: ReaderScope) {
    static UPDATES: Semaphore = Semaphore::const_new(2);
    let Ok(_permit) = timeout(PEER_TIMEOUT / 2, UPDATES.acquire()).await else { return };
    let records = Arc::clone(usage);
    let addresses = blocking::run(move || {
        let mut all = HashSet::new();
        match scope {
            ReaderScope::Configs(keys) => {
                for key in &keys {
                    let record = records.configs.get(key);
                    all.extend(record.reads().filter_map(|it| unattributed(it, true)));
                }
            }
            ReaderScope::Service(key, own) => {
                let record = records.services.get(&key);
                all.extend(record.reads().filter_map(|it| unattributed(it, false)));
                let probe = NameProbe::new(&own);
                records.services.visit_selected(
                    0,
                    |_, it| probe.may_match(it),
                    |_, read| {
                        if own.contains(&*ip::canonical(&read.client.address)) {
                            all.extend(unattributed(read, false));
                        }
                    },
                );
            }
        }
        all
    });
    update_at(node, usage, addresses.await, 0).await;
}

async fn update_at(
    node: &Node,
    usage: &Arc<Usage>,
    addresses: HashSet<String>,
    since_ms: u64,
) -> Duration {
    if addresses.is_empty() {
        return Duration::ZERO;
    }
    let addresses: BTreeSet<_> = addresses.into_iter().take(MAX_ADDRESSES).collect();
    let probe = NameProbe::new(addresses.iter().map(|it| ip::canonical(it)));
    let usage = Arc::clone(usage);
    let survey = processes_at(node, addresses, Instant::now() + PEER_TIMEOUT).await;
    let pause = survey.pause();
    let mut processes = survey.processes;
    blocking::run(move || {
        // The newest process wins where several share a record.
        processes.sort_by_key(ClientProcess::started_ms);
        let services: Vec<_> = processes.iter().map(ClientProcess::services).collect();
        let mut by_id = HashMap::new();
        let mut by_item = HashMap::<_, HashMap<_, _>>::new();
        let mut by_address = HashMap::new();
        for (process, own) in processes.iter().zip(&services).filter(|it| !it.1.is_empty()) {
            by_address
                .entry(&process.identity.address)
                .or_insert(Some(own))
                .take_if(|it| *it != own);
            for channel in &process.channels {
                by_id.insert(channel.id, own);
                by_item
                    .entry(&channel.identity)
                    .or_default()
                    .extend(channel.allowed().map(|it| (it.0, own)));
            }
        }
        let mut names = HashMap::new();
        for process in processes.iter().filter(|it| !it.identity.application.is_empty()) {
            let name = process.identity.application.as_str();
            let unnamed = process.channels.iter().filter(|it| it.identity.application.is_empty());
            names.extend(unnamed.map(|channel| (channel.id, name)));
        }
        let set = |item: &dyn Fn() -> ItemName, read: &mut ClientRead| {
            let own = match read.connection.as_str() {
                // A DNS query has nothing but its address, which another pod can have later.
                _ if read.protocol == ReadProtocol::Dns => by_address
                    .get(&read.client.address)
                    .copied()
                    .flatten()
                    .filter(|_| read.last_ms + RECENT_REQUEST_MS >= clock::unix_ms()),
                "" => by_item.get(&read.client).and_then(|items| items.get(&item()).copied()),
                connection => by_id.get(&connection_id(connection)).copied(),
            };
            if let Some(own) = own {
                read.services = own.iter().take(MAX_SERVICES).cloned().collect();
            }
            if !read.connection.is_empty()
                && let Some(name) = names.get(&connection_id(&read.connection))
            {
                read.process_name = Some(Box::from(*name));
            }
        };
        usage.configs.visit_mut(
            since_ms,
            |_, it| probe.may_match(it),
            |key, read| set(&|| ItemName::new(key), read),
        );
        usage.services.visit_mut(
            since_ms,
            |_, it| probe.may_match(it),
            |key, read| set(&|| ItemName::new(key), read),
        );
    })
    .await;
    pause
}

/// A reader of a config or a caller of a service, as one viewer may see it.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Reader"))]
pub struct NamedReader {
    /// The client, with the inferred application name if it sent none.
    #[serde(flatten)]
    pub client: ClientIdentity,
    pub protocol: ReadProtocol,
    /// The port for UDP pushes, or 0.
    pub(crate) port: u16,
    pub name_source: NameSource,
    /// Whether the client subscribes to the service now.
    pub is_subscribed: bool,
    /// Unix time in milliseconds.
    pub last_seen: u64,
}

impl NamedReader {
    pub(crate) fn new(read: &ClientRead, viewer: &Caller) -> Self {
        let visible = read.services.iter().filter(|service| viewer.can_list(*service));
        let (name, name_source) = match read.process_name.as_deref() {
            Some(name) => (name, NameSource::Reported),
            None => read.client.name(visible.map(ServiceKey::name)),
        };
        let client = ClientIdentity { application: name.to_owned(), ..read.client.clone() };
        let protocol = read.protocol;
        let last_seen = read.last_ms;
        Self { client, protocol, port: 0, name_source, is_subscribed: false, last_seen }
    }

    /// Lists a client that used several nodes or connections once. Subscribers come first,
    /// and then the most recent readers.
    pub(crate) fn merge(mut all: Vec<Self>) -> Vec<Self> {
        all.sort_unstable();
        all.dedup_by(|other, kept| {
            let is_same = (&other.client, other.protocol) == (&kept.client, kept.protocol);
            if is_same {
                kept.port = kept.port.max(other.port);
                kept.is_subscribed |= other.is_subscribed;
                kept.last_seen = kept.last_seen.max(other.last_seen);
            }
            is_same
        });
        all.sort_by_key(|it| (!it.is_subscribed).then_some(Reverse(it.last_seen)));
        all
    }
}
