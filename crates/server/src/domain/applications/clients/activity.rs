//! The facts about this node's recent clients that no connection or index retains.

use std::hash::BuildHasher as _;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use quorate_core::ip;
use quorate_core::key::GroupKey;

use super::report::{Contact, ContactKind, ContactTimes};
use super::sdk;
use crate::codec::fast_hash::FastHash;
use crate::domain::applications::client_identity::ClientIdentity;
use crate::platform::clock;
use crate::platform::recent_map::RecentMap;

/// Maximum number of entries in each table.
const MAX_ENTRIES: usize = 40_000;
/// Time for which a login is checked. Java clients log in every 9 minutes.
const LOGIN_WINDOW_MS: u64 = 15 * 60_000;
/// Interval at which the HTTP requests of one client are recorded.
pub(super) const REQUEST_INTERVAL_MS: u64 = 5000;
const REQUEST_SLOTS: u64 = 16_384;

type ActivityTable<K, V> = Mutex<RecentMap<K, V, MAX_ENTRIES>>;

#[derive(Debug)]
pub(crate) struct ClientActivity {
    pub(super) started_ms: u64,
    contacts: ActivityTable<Contact, ContactTimes>,
    /// The senders of long polls, by the hash of what the watch index knows about a poll.
    pollers: ActivityTable<u64, ClientIdentity>,
    /// The time at which each client last closed a connection that had listeners or services.
    departures: ActivityTable<ClientIdentity, u64>,
    /// Hashes of the clients that were recorded in this interval, so that most requests take no lock.
    recorded: Box<[AtomicU64]>,
    hasher: FastHash,
}

impl ClientActivity {
    pub(crate) fn new() -> Self {
        Self {
            started_ms: clock::unix_ms(),
            contacts: Mutex::default(),
            pollers: Mutex::default(),
            departures: Mutex::default(),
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
        let interval = clock::unix_ms() / REQUEST_INTERVAL_MS;
        let hash = self.hasher.hash_one((address, user, agent, interval));
        let slot = usize::try_from(hash % REQUEST_SLOTS).ok().and_then(|at| self.recorded.get(at));
        if let Some(slot) = slot
            && slot.load(Ordering::Relaxed) != hash
            && !sdk::is_operator_tool(agent)
        {
            slot.store(hash, Ordering::Relaxed);
            self.record(ContactKind::HttpRequest, &address.to_string(), user, agent);
        }
    }

    /// Records the end of a gRPC connection from the socket address `source`.
    pub(crate) fn record_disconnect(&self, client: &ClientIdentity, source: IpAddr) {
        for address in [&client.address, &source.to_string()] {
            self.record(ContactKind::Connection, address, &client.user, &client.sdk);
        }
    }

    /// Records that a client has stopped listening, so that its next run replaces its reads.
    pub(crate) fn record_departure(&self, client: ClientIdentity) {
        self.departures.lock().update(client, |_| clock::unix_ms());
    }

    pub(super) fn has_left_since(&self, client: &ClientIdentity, time_ms: u64) -> bool {
        self.departures.lock().get(client).is_some_and(|left_ms| *left_ms >= time_ms)
    }

    /// Records the sender of a long poll, because the watch index has neither its user nor its SDK.
    pub(crate) fn record_poll<'a>(
        &self,
        client: ClientIdentity,
        keys: impl Iterator<Item = &'a GroupKey>,
    ) {
        let hash = self.poll_hash(&client, keys);
        self.pollers.lock().update(hash, |_| client);
    }

    /// Adds the user and the SDK to the sender of a long poll.
    pub(super) fn poller<'a>(
        &self,
        client: ClientIdentity,
        keys: impl Iterator<Item = &'a GroupKey>,
    ) -> ClientIdentity {
        let hash = self.poll_hash(&client, keys);
        self.pollers.lock().get(&hash).cloned().unwrap_or(client)
    }

    fn poll_hash<'a>(
        &self,
        client: &ClientIdentity,
        keys: impl Iterator<Item = &'a GroupKey>,
    ) -> u64 {
        let sender = self.hasher.hash_one((&client.address, &client.application));
        keys.fold(sender, |hash, key| hash ^ self.hasher.hash_one(key))
    }

    /// Returns the recent contacts. An SDK's HTTP request stays relevant for longer, because a 1.x
    /// client can read once and then only renew its login.
    pub(super) fn contacts(&self) -> Vec<(Contact, ContactTimes)> {
        let since_ms = clock::unix_ms().saturating_sub(LOGIN_WINDOW_MS);
        let contacts = self.contacts.lock();
        let relevant = contacts.iter().filter(|(Contact { kind, client }, times)| {
            times.last_ms >= since_ms
                || *kind == ContactKind::HttpRequest && !sdk::language(&client.sdk).is_empty()
        });
        relevant.map(|(contact, times)| (contact.clone(), *times)).collect()
    }
}
