//! A node's record of one channel, and the report that the node makes of it.
//!
//! It follows `ChannelHistory` and `ReportBuilder`, which need the wall clock and a running node.

use std::sync::Arc;

use super::items::{HeldConfig, Item};
use crate::domain::clients::application::RegisteredInstance;
use crate::domain::clients::client_identity::ClientIdentity;
use crate::domain::clients::item::{ItemRelation, ItemStatus};
use crate::domain::clients::model::process::ReportedChannel;
use crate::domain::clients::model::report::{
    ChannelKind, ClientChannel, ItemUse, RECENT_REQUEST_MS,
};

/// Time for which `FactStore` keeps a channel that is no longer open.
const RETENTION_MS: u64 = 3_600_000;

/// The attributes of a request that a node can see.
#[derive(Debug, Clone, Copy)]
pub(super) struct SimulatedRequest<'a> {
    pub(super) node: u64,
    pub(super) identity: &'a ClientIdentity,
    pub(super) time_ms: u64,
}

/// The key by which a node finds a record. It is not reported.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum RecordKey {
    Connection(u64),
    /// A long poll that is waiting on this socket.
    HeldPoll(u64),
    /// The latest long poll of all clients with the same identity and data IDs.
    LastPoll {
        node: u64,
        identity: ClientIdentity,
        data_ids: Vec<String>,
    },
    /// The HTTP reads of all clients with the same identity.
    Reads {
        node: u64,
        identity: ClientIdentity,
    },
    /// An instance that is registered over HTTP.
    Instance {
        service: String,
        port: u16,
    },
}

#[derive(Debug, Clone)]
struct RecordedUse {
    item: Item,
    used: ItemUse,
    /// The times of the first read of the held content and of the last read, or 0.
    since_ms: u64,
    last_ms: u64,
}

#[derive(Debug, Clone)]
pub(super) struct ChannelRecord {
    pub(super) key: RecordKey,
    pub(super) node: u64,
    /// Its `closed_ms` is ahead while the node waits for the heartbeats of an instance.
    pub(super) channel: ClientChannel,
    uses: Vec<RecordedUse>,
}

impl ChannelRecord {
    pub(super) fn new(key: RecordKey, kind: ChannelKind, request: SimulatedRequest<'_>) -> Self {
        let mut channel = ClientChannel::new(kind, request.identity.clone(), request.time_ms);
        channel.opened_ms = request.time_ms;
        Self { key, node: request.node, channel, uses: Vec::new() }
    }

    pub(super) const fn is_idle(&self) -> bool {
        self.uses.is_empty()
    }

    /// Returns the use of an item, which is added with `relation` if it is new.
    fn entry(&mut self, item: &Item, relation: ItemRelation) -> &mut RecordedUse {
        let known = self.uses.iter().position(|it| it.item.name == item.name);
        let index = known.unwrap_or_else(|| {
            let used = ItemUse::new(0, relation, ItemStatus::Ok);
            self.uses.push(RecordedUse { item: Arc::clone(item), used, since_ms: 0, last_ms: 0 });
            self.uses.len() - 1
        });
        &mut self.uses[index]
    }

    pub(super) fn read(&mut self, config: &HeldConfig, time_ms: u64) {
        let is_grpc = self.channel.kind.is_grpc();
        let entry = self.entry(&config.item, ItemRelation::Reads);
        let held = &mut entry.used.held;
        if held.md5 != Some(config.md5.0) {
            held.is_update = held.md5.is_some();
            // Without a connection, a node cannot tell a start from a later read.
            held.is_initial = is_grpc && !held.is_update;
            held.md5 = Some(config.md5.0);
            entry.since_ms = time_ms;
        }
        entry.last_ms = time_ms;
    }

    pub(super) fn listen(&mut self, configs: &[HeldConfig]) {
        self.channel.is_resumed |= self.is_idle();
        for config in configs {
            let used = &mut self.entry(&config.item, ItemRelation::Listens).used;
            used.relation = ItemRelation::Listens;
            used.held.md5 = Some(config.md5.0);
            used.held.has_listened = true;
        }
    }

    pub(super) fn subscribe(&mut self, service: &Item) {
        self.entry(service, ItemRelation::Subscribes);
    }

    pub(super) fn register(&mut self, service: &Item, port: u16) {
        self.entry(service, ItemRelation::Registers);
        let service = service.name.service_key().unwrap();
        let ip = self.channel.identity.address.clone();
        self.channel.instances = vec![RegisteredInstance { service, ip, port }];
    }

    pub(super) fn deregister(&mut self, service: &Item, time_ms: u64) {
        self.entry(service, ItemRelation::Registers).used.is_withdrawn = true;
        self.channel.instances.clear();
        self.channel.deregistered_ms = Some(time_ms);
    }

    /// Returns the time at which a use is no longer reported.
    fn expiry_of(&self, used: &RecordedUse) -> u64 {
        let is_read = matches!(self.key, RecordKey::Reads { .. });
        if is_read { used.last_ms + RECENT_REQUEST_MS } else { u64::MAX }
    }

    /// Returns the time at which the node drops the record, unless its channel is open.
    fn dropped_ms(&self) -> Option<u64> {
        let is_past_poll = matches!(self.key, RecordKey::LastPoll { .. });
        let ended_ms = self.channel.closed_ms.or(is_past_poll.then_some(self.channel.last_ms));
        ended_ms.map(|ms| ms + RETENTION_MS)
    }

    /// Returns the next time at which a read, an instance or the record expires.
    pub(super) fn next_expiry(&self, now_ms: u64) -> Option<u64> {
        let uses = self.uses.iter().map(|it| self.expiry_of(it));
        uses.chain(self.channel.closed_ms).chain(self.dropped_ms()).filter(|ms| *ms > now_ms).min()
    }

    /// Returns `None` if the record has expired.
    pub(super) fn report(&self, now_ms: u64) -> Option<ReportedChannel> {
        if self.dropped_ms().is_some_and(|ms| ms <= now_ms) {
            return None;
        }
        let uses: Vec<_> = self.uses.iter().filter(|it| self.expiry_of(it) > now_ms).collect();
        let mut channel = self.channel.clone();
        if matches!(self.key, RecordKey::Reads { .. }) {
            channel.opened_ms = uses.iter().map(|it| it.since_ms).min()?;
            channel.last_ms = uses.iter().map(|it| it.last_ms).max()?;
        }
        channel.closed_ms.take_if(|ms| *ms > now_ms);
        if let Some(closed_ms) = channel.closed_ms {
            channel.last_ms = closed_ms;
            channel.instances.clear();
        } else if channel.is_open() {
            // Health checks and heartbeats keep an open channel active.
            channel.last_ms = now_ms;
        }
        channel.since_ms = uses.iter().map(|it| it.since_ms).collect();
        Some(ReportedChannel {
            channel,
            node: self.node.to_string().into(),
            uses: uses.iter().map(|it| (Arc::clone(&it.item), it.used.clone())).collect(),
            is_replaced: false,
        })
    }
}
