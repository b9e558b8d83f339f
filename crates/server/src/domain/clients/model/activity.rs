//! The facts about this node's recent clients that no connection or index retains.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::hash::{BuildHasher as _, Hash};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use quorate_core::ip;
use quorate_core::key::GroupKey;
use quorate_core::long_poll::PolledKey;
use quorate_core::subscribe::AllWaiters;
use quorate_core::watch::{ClientMd5, WaiterId};
use quorate_raft::node::Node;

use super::facts::{ChannelFacts, ChannelHistory, FactSelector, FactStore, credential_id};
use super::rejected_writes::RejectedWrites;
use super::report::{
    ChannelKind, ClientChannel, Contact, ContactKind, ContactTimes, RECENT_REQUEST_MS,
};
use super::signature_table::SignatureTable;
use crate::auth::Caller;
use crate::codec::fast_hash::FastHash;
use crate::domain::clients::client_identity::ClientIdentity;
use crate::domain::clients::finding::ClientFinding;
use crate::domain::clients::sdk;
use crate::platform::clock;
use crate::platform::recent_map::RecentMap;

/// Maximum number of entries in each table.
const MAX_ENTRIES: usize = 40_000;
/// Time for which a login is checked. Java clients log in every 9 minutes.
const LOGIN_WINDOW_MS: u64 = 15 * 60_000;
/// Interval at which the HTTP requests of one client are recorded.
pub(crate) const REQUEST_INTERVAL_MS: u64 = 5000;
/// Time without a long poll after which the next one is that of a new process.
pub(crate) const POLL_GAP_MS: u64 = 60_000;
const REQUEST_SLOTS: u64 = 16_384;

type ActivityTable<K, V> = Mutex<RecentMap<K, V, MAX_ENTRIES>>;

#[derive(Debug)]
pub(crate) struct ClientActivity {
    pub(super) started_ms: u64,
    /// The signatures of the open connections.
    pub(crate) signatures: SignatureTable,
    pub(crate) rejected_writes: Arc<RejectedWrites>,
    contacts: ActivityTable<Contact, ContactTimes>,
    /// The last long poll of each client, by the hash of what the watch index knows about a poll.
    polls: FactStore<16>,
    closed: FactStore<16>,
    /// The closed connections that only sent a name. They need no credentials, so they are apart.
    closed_idle: FactStore<1>,
    /// The time of each client's last request above a rate limit, by the name of the setting.
    rate_limited: Mutex<RecentMap<(ClientIdentity, ChannelKind, &'static str), u64, 2000>>,
    /// Hashes of the clients that were recorded in this interval, so that most requests take no lock.
    recorded: Box<[AtomicU64]>,
    hasher: FastHash,
}

impl ClientActivity {
    pub(crate) fn new() -> Self {
        Self {
            started_ms: clock::unix_ms(),
            signatures: SignatureTable::default(),
            rejected_writes: Arc::default(),
            contacts: Mutex::default(),
            polls: FactStore::default(),
            closed: FactStore::default(),
            closed_idle: FactStore::default(),
            rate_limited: Mutex::default(),
            recorded: (0..REQUEST_SLOTS).map(AtomicU64::new).collect(),
            hasher: FastHash::default(),
        }
    }

    fn record(&self, kind: ContactKind, address: &str, user: &str, agent: &str) {
        let client = ClientIdentity::new(&ip::canonical(address), "", user, agent);
        let last_ms = clock::unix_ms();
        self.contacts.lock().update(Contact { kind, client }, |before| {
            let series = before.filter(|it| it.last_ms + LOGIN_WINDOW_MS > last_ms);
            ContactTimes { first_ms: series.map_or(last_ms, |it| it.first_ms), last_ms }
        });
    }

    /// Records a login, if it can be that of an SDK. `user` must be empty or an existing user.
    pub(crate) fn record_login(&self, address: IpAddr, user: &str, agent: &str, is_accepted: bool) {
        if !sdk::language(agent).is_empty() {
            let kind = if is_accepted { ContactKind::Login } else { ContactKind::FailedLogin };
            self.record(kind, &address.to_string(), user, agent);
        }
    }

    /// Records that a client works over HTTP, so that it needs no gRPC connection.
    pub(crate) fn record_request(&self, address: IpAddr, user: &str, agent: &str) {
        if self.is_due((address, user, agent)) && !sdk::is_operator_tool(agent) {
            self.record(ContactKind::HttpRequest, &address.to_string(), user, agent);
        }
    }

    /// Returns true for a sender's first request in each interval.
    fn is_due(&self, sender: impl Hash) -> bool {
        let hash = self.hasher.hash_one((sender, clock::unix_ms() / REQUEST_INTERVAL_MS));
        let slot = usize::try_from(hash % REQUEST_SLOTS).ok().and_then(|at| self.recorded.get(at));
        slot.is_some_and(|it| {
            it.load(Ordering::Relaxed) != hash && it.swap(hash, Ordering::Relaxed) != hash
        })
    }

    /// Records a request that the rate limit `setting` has rejected.
    pub(crate) fn record_rate_limit(
        &self,
        client: ClientIdentity,
        kind: ChannelKind,
        setting: &'static str,
    ) {
        if self.is_due((&client, setting)) && !sdk::is_operator_tool(&client.sdk) {
            self.rate_limited.lock().update((client, kind, setting), |_| clock::unix_ms());
        }
    }

    pub(super) fn rate_limited(&self, now_ms: u64) -> Vec<ClientChannel> {
        let all = self.rate_limited.lock();
        let recent = all.iter().filter(|(_, ms)| **ms + RECENT_REQUEST_MS >= now_ms);
        let channels = recent.map(|((client, kind, setting), ms)| ClientChannel {
            finding: Some(Box::new(ClientFinding::RateLimited { setting: (*setting).to_owned() })),
            opened_ms: *ms,
            ..ClientChannel::new(*kind, client.clone(), *ms)
        });
        channels.collect()
    }

    /// Records the end of a gRPC connection.
    pub(crate) fn record_disconnect(&self, mut facts: ChannelFacts) {
        let channel = &mut facts.channel;
        let now_ms = clock::unix_ms();
        for address in channel.addresses() {
            self.record(
                ContactKind::Connection,
                address,
                &channel.identity.user,
                &channel.identity.sdk,
            );
        }
        channel.kind = ChannelKind::Closed;
        channel.closed_ms = Some(now_ms);
        channel.last_ms = now_ms;
        facts.labels = None;
        facts.history.configs.shrink_to_fit();
        if facts.history.has_looked_up || facts.items().next().is_some() {
            self.closed.insert(facts.channel.id, facts);
        } else if !facts.channel.identity.application.is_empty() {
            self.closed_idle.insert(facts.channel.id, facts);
        }
    }

    pub(super) fn select_closed(
        &self,
        now_ms: u64,
        select: FactSelector<'_>,
    ) -> Vec<Arc<ChannelFacts>> {
        let idle = self.closed_idle.select(now_ms, select);
        self.closed.select(now_ms, select).into_iter().chain(idle).map(|(_, it)| it).collect()
    }

    pub(super) fn closed_connection(&self, id: u64) -> Option<Arc<ChannelFacts>> {
        self.closed.get(id)
    }

    pub(super) fn closed_at(
        &self,
        addresses: &BTreeSet<String>,
        now_ms: u64,
    ) -> impl Iterator<Item = Arc<ChannelFacts>> + use<> {
        let idle = self.closed_idle.at(addresses, now_ms);
        self.closed.at(addresses, now_ms).into_iter().chain(idle).map(|(_, it)| it)
    }

    /// Records a long poll's authorized keys. The watch index has neither its user nor its SDK.
    pub(crate) fn record_poll<'a>(
        &self,
        client: ClientIdentity,
        caller: &Caller,
        keys: impl Iterator<Item = &'a PolledKey>,
    ) {
        let mut history = ChannelHistory::default();
        let now_ms = clock::unix_ms();
        keys.for_each(|it| history.listen(&it.key, it.md5.digest(), None));
        if history.configs.is_empty() {
            return;
        }
        let id = self.poll_id(&client, &history);
        let earlier = self.polls.get(id).filter(|it| it.channel.last_ms + POLL_GAP_MS > now_ms);
        let opened_ms = earlier.map_or(now_ms, |it| it.channel.opened_ms);
        let channel = ClientChannel {
            opened_ms,
            credential: Some(credential_id(caller.identity().1)),
            ..ClientChannel::new(ChannelKind::HttpRequests, client, now_ms)
        };
        self.polls.insert(id, ChannelFacts { channel, history, ..ChannelFacts::default() });
    }

    /// Returns whether every held long poll has a record, so that the records can find it.
    pub(super) fn has_all_polls(&self, now_ms: u64) -> bool {
        self.polls.is_complete(now_ms)
    }

    /// Returns the selected long polls. Without a record of each, it returns all of them.
    pub(super) fn select_polls(
        &self,
        node: &Node,
        now_ms: u64,
        select: FactSelector<'_>,
    ) -> Vec<Arc<ChannelFacts>> {
        if self.has_all_polls(now_ms) {
            self.polls.select(now_ms, select).into_iter().map(|(_, it)| it).collect()
        } else {
            self.poll_channels(node, None).into_iter().map(Arc::new).collect()
        }
    }

    /// Returns the held long polls, and as requests the last poll of each client that has none.
    /// With `addresses`, visits only the listeners of the configs that those addresses have polled.
    pub(super) fn poll_channels(
        &self,
        node: &Node,
        addresses: Option<&BTreeSet<String>>,
    ) -> Vec<ChannelFacts> {
        let waiters = AllWaiters { polls: node.polls(), subscribers: node.subscribers() };
        let now_ms = clock::unix_ms();
        let mut held = HashMap::new();
        let recorded = match addresses {
            Some(addresses) => self.polls.at(addresses, now_ms),
            None => self.polls.all(now_ms),
        };
        let recorded: HashMap<_, _> = recorded.into_iter().collect();
        let mut visit = |key: &GroupKey, waiter: WaiterId, md5: ClientMd5| {
            if !AllWaiters::is_poll(waiter) {
                return;
            }
            waiters.with_labels(waiter, |labels| {
                if addresses.is_some_and(|all| !all.contains(&*ip::canonical(labels.ip()))) {
                    return;
                }
                // A long poll can end during the scan, and another client's poll can reuse its number.
                let new = || (labels.clone(), ChannelHistory::default());
                let (own, history) = held.entry(waiter.number()).or_insert_with(new);
                if *own == *labels {
                    history.listen(key, md5.digest(), None);
                }
            });
        };
        if addresses.is_some() {
            let keys = recorded.values().flat_map(|it| it.history.configs.keys());
            for key in keys.collect::<HashSet<_>>() {
                node.watch_index().listeners_of(key, &mut |waiter, md5| visit(key, waiter, md5));
            }
        } else if !recorded.is_empty() {
            node.watch_index().all_listeners(&mut visit);
        }
        let mut all = Vec::new();
        let mut seen = HashSet::new();
        for (labels, history) in held.into_values() {
            let sender = ClientIdentity::new(labels.ip(), labels.app().unwrap_or(""), "", "");
            let id = self.poll_id(&sender, &history);
            let channel = match recorded.get(&id) {
                Some(last) => ClientChannel {
                    kind: ChannelKind::LongPoll,
                    last_ms: now_ms,
                    ..last.channel.clone()
                },
                None => ClientChannel::new(ChannelKind::LongPoll, sender, now_ms),
            };
            seen.insert(id);
            all.push(ChannelFacts {
                channel,
                history,
                labels: Some(labels),
                ..ChannelFacts::default()
            });
        }
        let past = recorded.iter().filter(|(id, _)| !seen.contains(*id));
        all.extend(past.map(|(_, it)| ChannelFacts::clone(it)));
        all
    }

    fn poll_id(&self, client: &ClientIdentity, history: &ChannelHistory) -> u64 {
        let sender = self.hasher.hash_one((&client.address, &client.application));
        history.configs.keys().fold(sender, |hash, key| hash ^ self.hasher.hash_one(key))
    }

    /// Returns the selected recent contacts. An SDK's HTTP request stays relevant for longer, because a
    /// 1.x client can read once and then only renew its login.
    pub(super) fn contacts(
        &self,
        select: impl Fn(&Contact) -> bool,
    ) -> Vec<(Contact, ContactTimes)> {
        let since_ms = clock::unix_ms().saturating_sub(LOGIN_WINDOW_MS);
        let contacts = self.contacts.lock();
        let relevant = contacts.iter().filter(|(Contact { kind, client }, times)| {
            times.last_ms >= since_ms
                || *kind == ContactKind::HttpRequest && !sdk::language(&client.sdk).is_empty()
        });
        let selected = relevant.filter(|(contact, _)| select(contact));
        selected.map(|(contact, times)| (contact.clone(), *times)).collect()
    }
}
