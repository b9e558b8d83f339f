//! The facts that a node keeps about each channel, also after it has closed.

mod unconfirmed;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{BuildHasher as _, Hash};
use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_core::content::Md5;
use quorate_core::key::GroupKey;
use quorate_core::model::gray::ClientLabels;
use quorate_core::naming::{ClientId, ServiceKey};

use self::unconfirmed::UnconfirmedRead;
use super::address_index::AddressIndex;
use super::report::{ChannelKind, ClientChannel, HeldVersion};
use crate::codec::fast_hash::FastHash;
use crate::domain::clients::signature::ChannelSignature;
use crate::domain::clients::usage::ReadVersion;
use crate::platform::clock;

/// Time for which the facts of a closed channel are kept.
pub(super) const RETENTION_MS: u64 = 3_600_000;
/// Maximum number of configs that a connection remembers without listening to them.
const MAX_READS: usize = 128;
/// Maximum number of services that a connection remembers after deregistering them.
const MAX_DEREGISTERED: usize = 16;
/// Estimated memory of an item, without its name.
const ITEM_BYTES: usize = 128;

/// Returns the [`ClientChannel::id`] of a connection.
pub(crate) fn connection_id(id: &str) -> u64 {
    FastHash::UNSEEDED.hash_one(id)
}

/// Returns the [`ClientChannel::credential`] for the ID of a password or API token.
pub(crate) fn credential_id(id: &str) -> u64 {
    FastHash::UNSEEDED.hash_one(id)
}

/// Returns the [`ClientChannel::id`] of the channel on which a client registers a service.
pub(crate) fn registrant_id(client: &ClientId, service: &ServiceKey) -> u64 {
    let own = if client.uses_heartbeats() { FastHash::UNSEEDED.hash_one(service) } else { 0 };
    connection_id(client.as_str()) ^ own
}

/// A channel's use of one config.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ConfigFacts {
    pub(super) held: HeldVersion,
    /// The time of the first read of the held content, or 0.
    pub(super) since_ms: u64,
    pub(super) is_listening: bool,
}

/// What a channel has read and deregistered. Each connection has its own lock for it.
#[derive(Debug, Clone, Default)]
pub(crate) struct ChannelHistory {
    pub(crate) configs: HashMap<GroupKey, ConfigFacts, FastHash>,
    /// Has only keys of `configs`.
    unconfirmed: BTreeMap<GroupKey, UnconfirmedRead>,
    listeners: usize,
    has_read: bool,
    /// Whether it has queried a service. The usage records have the names.
    pub(crate) has_looked_up: bool,
    pub(super) is_resumed: bool,
    pub(crate) deregistered: Vec<ServiceKey>,
    pub(super) deregistered_ms: Option<u64>,
}

impl ChannelHistory {
    /// Records a read. A repeated one allocates nothing.
    pub(crate) fn read(&mut self, key: &GroupKey, found: Option<ReadVersion>) {
        self.has_read = true;
        self.unconfirmed.remove(key);
        let md5 = found.map(|it| it.md5.0);
        let revision = found.map_or(0, |it| it.revision);
        if let Some(ConfigFacts { held, since_ms, .. }) = self.configs.get_mut(key) {
            if held.md5 != md5 {
                held.is_initial &= *since_ms == 0;
                held.is_update = !held.is_initial;
                held.md5 = md5;
                *since_ms = clock::unix_ms();
            }
            held.revision = revision;
        } else if self.configs.len() < self.listeners + MAX_READS {
            let held = HeldVersion { md5, revision, is_initial: true, ..HeldVersion::default() };
            let facts = ConfigFacts { held, since_ms: clock::unix_ms(), is_listening: false };
            self.configs.insert(key.clone(), facts);
        }
    }

    /// Returns whether the channel has read a config, and does not listen to it.
    pub(crate) fn has_only_read(&self, key: &GroupKey) -> bool {
        self.configs.get(key).is_some_and(|it| !it.is_listening)
    }

    /// Records a listener that has the content `sent`, and should have `current`.
    pub(crate) fn listen(&mut self, key: &GroupKey, sent: Option<Md5>, current: Option<Md5>) {
        self.confirm(key, sent, current);
        let facts = self.configs.entry(key.clone()).or_insert_with(|| {
            self.is_resumed |= sent.is_some() && !self.has_read;
            // The Python and Go SDKs can listen without content, and then read.
            let is_initial = sent.is_none() && current.is_some();
            let held = HeldVersion { is_initial, ..HeldVersion::default() };
            ConfigFacts { held, ..ConfigFacts::default() }
        });
        // A request with an outdated MD5 can overtake the response to a read.
        let md5 = sent.map(|it| it.0);
        if md5 != facts.held.md5 && (facts.since_ms == 0 || sent == current) {
            facts.held = HeldVersion { md5, ..HeldVersion::default() };
            facts.since_ms = 0;
        }
        self.listeners += usize::from(!facts.is_listening);
        facts.is_listening = true;
        facts.held.has_listened = true;
    }

    pub(crate) fn unlisten(&mut self, key: &GroupKey) {
        let Some(facts) = self.configs.get_mut(key) else { return };
        self.listeners -= usize::from(std::mem::take(&mut facts.is_listening));
        if self.configs.len() > self.listeners + MAX_READS {
            self.configs.remove(key);
            self.unconfirmed.remove(key);
        }
    }

    pub(crate) fn deregister(&mut self, service: &ServiceKey) {
        self.deregistered_ms = Some(clock::unix_ms());
        if !self.deregistered.contains(service) {
            self.deregistered.push(service.clone());
            // Dubbo's interfaces must not displace the service that names the client.
            self.deregistered.sort_by_key(|it| (it.name().contains(':'), it.clone()));
            self.deregistered.truncate(MAX_DEREGISTERED);
        }
    }
}

/// A channel of this node with its items.
#[derive(Debug, Clone, Default)]
pub(crate) struct ChannelFacts {
    pub(crate) channel: ClientChannel,
    pub(crate) history: ChannelHistory,
    pub(crate) registered: Vec<ServiceKey>,
    /// The subscribed services, each with its cluster filter.
    pub(crate) subscribed: Vec<(ServiceKey, Box<str>)>,
    /// The ID of the local password or API token with which an HTTP instance was registered.
    pub(crate) credential: Option<Box<str>>,
    pub(crate) socket: Option<SocketAddr>,
    /// The labels of an open connection or poll.
    pub(crate) labels: Option<ClientLabels>,
}

impl ChannelFacts {
    /// Iterates over the namespace and the size of each item.
    pub(super) fn items(&self) -> impl Iterator<Item = (&str, usize)> {
        let configs = self.history.configs.keys().map(|it| (it.namespace(), it.as_str().len()));
        let registered = self.registered.iter().chain(&self.history.deregistered).map(|it| (it, 0));
        let services = registered.chain(self.subscribed.iter().map(|it| (&it.0, it.1.len())));
        configs.chain(services.map(|(it, more)| (it.namespace(), it.as_str().len() + more)))
    }

    fn signature(&self) -> ChannelSignature {
        let mut signature = ChannelSignature::default();
        signature.names.add(&self.channel.identity.application);
        signature.names.add(&self.channel.identity.user);
        if let Some(socket) = self.socket {
            signature.names.add(&socket.ip().to_canonical().to_string());
        }
        for key in self.history.configs.keys() {
            signature.add_item(key.namespace(), key.data_id());
        }
        let registered = self.registered.iter().chain(&self.history.deregistered);
        for key in registered.chain(self.subscribed.iter().map(|it| &it.0)) {
            signature.add_item(key.namespace(), key.name());
        }
        signature
    }

    fn is_expired(&self, now_ms: u64) -> bool {
        let is_registered = self.channel.kind == ChannelKind::Heartbeats && self.channel.is_open();
        !is_registered && self.channel.last_ms + RETENTION_MS < now_ms
    }

    fn bytes(&self) -> usize {
        let items: usize = self.items().map(|(_, bytes)| ITEM_BYTES + bytes).sum();
        let unconfirmed = self.history.unconfirmed.len() * ITEM_BYTES;
        size_of::<Self>() + self.channel.identity.bytes() + items + unconfirmed
    }
}

/// Selects stored facts, under their lock. Reading only the signature is much faster.
pub(super) type FactSelector<'a> = &'a dyn Fn(&ChannelSignature, &ChannelFacts) -> bool;

#[derive(Debug, Default)]
struct StoredFacts {
    records: HashMap<u64, (Arc<ChannelFacts>, ChannelSignature)>,
    /// The latest activity of a record that the size limit has removed.
    evicted_ms: Option<u64>,
    index: AddressIndex,
    bytes: usize,
}

impl StoredFacts {
    fn remove(&mut self, id: u64) {
        if let Some((facts, _)) = self.records.remove(&id) {
            self.bytes -= facts.bytes();
            facts.channel.host_addresses().for_each(|address| self.index.remove(address, id));
        }
    }
}

/// The facts of channels, in at most `MIB` MiB. When it is full, the user with the most data loses
/// the oldest records of its largest namespace.
#[derive(Debug, Default)]
pub(crate) struct FactStore<const MIB: usize>(Mutex<StoredFacts>);

impl<const MIB: usize> FactStore<MIB> {
    pub(super) fn get(&self, id: u64) -> Option<Arc<ChannelFacts>> {
        self.0.lock().records.get(&id).map(|(facts, _)| Arc::clone(facts))
    }

    pub(super) fn insert(&self, id: u64, facts: ChannelFacts) {
        let signature = facts.signature();
        let mut stored = self.0.lock();
        stored.remove(id);
        stored.bytes += facts.bytes();
        facts.channel.host_addresses().for_each(|address| stored.index.insert(address, id));
        stored.records.insert(id, (Arc::new(facts), signature));
        if stored.bytes <= MIB << 20 {
            return;
        }
        let mut all: Vec<_> = stored.records.iter().map(|(id, (it, _))| (*id, &**it)).collect();
        all.sort_unstable_by_key(|(_, it)| Reverse(it.channel.last_ms));
        sort_by_share(&mut all, |it| (&it.channel.identity.user, it.items().next().map(|it| it.0)));
        sort_by_share(&mut all, |it| &it.channel.identity.user);
        let mut ids: Vec<_> = all.into_iter().map(|(id, _)| id).collect();
        while let Some(id) = ids.pop().filter(|_| stored.bytes > (MIB << 20) / 4 * 3) {
            let last_ms = stored.records.get(&id).map(|(it, _)| it.channel.last_ms);
            stored.evicted_ms = stored.evicted_ms.max(last_ms);
            stored.remove(id);
        }
    }

    /// Returns whether the size limit has removed no record that would still be current.
    pub(super) fn is_complete(&self, now_ms: u64) -> bool {
        self.0.lock().evicted_ms.is_none_or(|ms| ms + RETENTION_MS < now_ms)
    }

    pub(super) fn all(&self, now_ms: u64) -> Vec<(u64, Arc<ChannelFacts>)> {
        self.select(now_ms, &|_, _| true)
    }

    /// Returns the selected records, and removes those of them that have expired.
    pub(super) fn select(
        &self,
        now_ms: u64,
        select: FactSelector<'_>,
    ) -> Vec<(u64, Arc<ChannelFacts>)> {
        let mut stored = self.0.lock();
        let all = stored.records.iter().filter(|(_, (it, signature))| select(signature, it));
        let all = all.map(|(id, (it, _))| (*id, Arc::clone(it)));
        let (expired, current): (Vec<_>, _) = all.partition(|(_, it)| it.is_expired(now_ms));
        expired.into_iter().for_each(|(id, _)| stored.remove(id));
        current
    }

    /// Returns the records at these addresses, without visiting the others.
    pub(super) fn at(
        &self,
        addresses: &BTreeSet<String>,
        now_ms: u64,
    ) -> Vec<(u64, Arc<ChannelFacts>)> {
        let stored = self.0.lock();
        let ids = stored.index.ids(addresses).into_iter();
        let found = ids.filter_map(|id| Some((id, Arc::clone(&stored.records.get(&id)?.0))));
        found.filter(|(_, it)| !it.is_expired(now_ms)).collect()
    }
}

/// Sorts records by the memory that their owner uses up to and including them.
fn sort_by_share<'a, K: Eq + Hash>(
    all: &mut Vec<(u64, &'a ChannelFacts)>,
    owner: impl Fn(&'a ChannelFacts) -> K,
) {
    let mut used = HashMap::<K, usize>::new();
    let mut ranked = Vec::new();
    for (id, facts) in all.drain(..) {
        let share = used.entry(owner(facts)).or_default();
        *share += facts.bytes();
        ranked.push((*share, (id, facts)));
    }
    ranked.sort_by_key(|(share, _)| *share);
    all.extend(ranked.into_iter().map(|(_, record)| record));
}

#[cfg(test)]
mod tests {
    use quorate_core::key::{DataId, Group, NamespaceId};

    use super::*;

    #[test]
    fn churn_evicts_only_records_of_its_own_team() {
        let store = FactStore::<1>::default();
        let insert = |id: u64, user: &str, namespace: &str| {
            let mut facts = ChannelFacts::default();
            facts.channel.identity.user = user.to_owned();
            facts.channel.last_ms = id;
            facts.registered.push(ServiceKey::new(namespace, "G", "s").unwrap());
            store.insert(id, facts);
        };
        (0..100).for_each(|id| insert(id, "pay", "prod"));
        (100..5000).for_each(|id| insert(id, "shop", &format!("{id:04}")));
        (5000..10_000).for_each(|id| insert(id, "pay", "test"));
        assert!((0..100).chain([4999, 9999]).all(|id| store.get(id).is_some()));
        assert!(store.0.lock().bytes <= 1 << 20);
        assert!(!store.is_complete(RETENTION_MS) && store.is_complete(RETENTION_MS + 10_000));
        assert!(store.all(RETENTION_MS + 10_000).is_empty());
        assert_eq!(store.0.lock().bytes, 0);
        assert!(store.0.lock().index.ids(&[String::new()].into()).is_empty());
    }

    #[test]
    fn content_is_initial_unless_client_had_another() {
        let group = Group::parse("G").unwrap();
        let name = DataId::parse("a").unwrap();
        let key = GroupKey::new(&NamespaceId::public(), &group, &name);
        let [old, new] = [1, 2].map(|it| Some(Md5([it; 16])));
        for (sent, current, is_initial) in
            [(None, new, true), (old, new, false), (None, None, false)]
        {
            let mut history = ChannelHistory::default();
            history.listen(&key, sent, current);
            history.read(&key, new.map(|md5| ReadVersion { revision: 2, md5 }));
            assert_eq!(history.configs[&key].held.is_initial, is_initial);
            assert_eq!(history.is_resumed, sent.is_some());
            history.read(&key, old.map(|md5| ReadVersion { revision: 3, md5 }));
            assert!(!history.configs[&key].held.is_initial);
        }
    }
}
