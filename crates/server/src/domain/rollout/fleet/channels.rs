//! The channels that the nodes have recorded at one client address.
//!
//! The methods take only what an SDK sends, so no record says which process it belongs to.

use super::items::{HeldConfig, Item};
use super::record::{ChannelRecord, RecordKey, SimulatedRequest};
use crate::domain::clients::client_identity::ClientIdentity;
use crate::domain::clients::model::facts::connection_id;
use crate::domain::clients::model::process::ReportedChannel;
use crate::domain::clients::model::report::ChannelKind;

/// Time without a long poll after which `ClientActivity` takes the next one for a new process.
const POLL_GAP_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct AddressChannels(Vec<ChannelRecord>);

impl AddressChannels {
    fn get(&mut self, key: &RecordKey) -> Option<&mut ChannelRecord> {
        self.0.iter_mut().find(|it| it.key == *key)
    }

    fn remove(&mut self, key: &RecordKey) -> Option<ChannelRecord> {
        let index = self.0.iter().position(|it| it.key == *key)?;
        Some(self.0.remove(index))
    }

    /// Drops the records of a node that has stopped.
    pub(super) fn forget(&mut self, node: u64) {
        self.0.retain(|it| it.node != node);
    }

    pub(super) fn connect(&mut self, id: u64, request: SimulatedRequest<'_>) {
        let key = RecordKey::Connection(id);
        let mut record = ChannelRecord::new(key, ChannelKind::Connection, request);
        record.channel.id = id;
        self.0.push(record);
    }

    /// Returns `None` if the connection's node has stopped.
    pub(super) fn connection(&mut self, id: u64) -> Option<&mut ChannelRecord> {
        self.get(&RecordKey::Connection(id))
    }

    /// Closes a connection. A node keeps its record only if it had items or a name.
    pub(super) fn disconnect(&mut self, id: u64, time_ms: u64) {
        let Some(mut record) = self.remove(&RecordKey::Connection(id)) else { return };
        record.channel.kind = ChannelKind::Closed;
        record.channel.closed_ms = Some(time_ms);
        if !record.is_idle() || !record.channel.identity.application.is_empty() {
            self.0.push(record);
        }
    }

    pub(super) fn read_over_http(&mut self, config: &HeldConfig, request: SimulatedRequest<'_>) {
        let key = RecordKey::Reads { node: request.node, identity: request.identity.clone() };
        let mut record = self
            .remove(&key)
            .unwrap_or_else(|| ChannelRecord::new(key, ChannelKind::HttpRequests, request));
        record.channel.omits_name = true;
        record.read(config, request.time_ms);
        self.0.push(record);
    }

    /// Holds a long poll on a socket.
    pub(super) fn poll(
        &mut self,
        socket: u64,
        configs: &[HeldConfig],
        request: SimulatedRequest<'_>,
    ) {
        let key = RecordKey::LastPoll {
            node: request.node,
            identity: request.identity.clone(),
            data_ids: configs.iter().map(|it| it.item.name.name.clone()).collect(),
        };
        let earlier =
            self.remove(&key).filter(|it| it.channel.last_ms + POLL_GAP_MS > request.time_ms);
        let mut last = ChannelRecord::new(key, ChannelKind::HttpRequests, request);
        last.listen(configs);
        if let Some(earlier) = earlier {
            last.channel.opened_ms = earlier.channel.opened_ms;
        }
        let mut held = last.clone();
        held.key = RecordKey::HeldPoll(socket);
        held.channel.kind = ChannelKind::LongPoll;
        self.0.extend([last, held]);
    }

    pub(super) fn end_poll(&mut self, socket: u64) {
        self.remove(&RecordKey::HeldPoll(socket));
    }

    /// Registers an instance over HTTP. It replaces the record of an earlier run.
    pub(super) fn register(&mut self, service: &Item, port: u16, request: SimulatedRequest<'_>) {
        let mut record = instance_record(service, port, request);
        record.register(service, port);
        self.remove(&record.key);
        self.0.push(record);
    }

    /// Moves an instance to the node of a heartbeat, which knows neither its sender nor its age.
    pub(super) fn adopt(&mut self, service: &Item, port: u16, request: SimulatedRequest<'_>) {
        let identity = &ClientIdentity::new(&request.identity.address, "", "", "");
        self.register(service, port, SimulatedRequest { identity, time_ms: 0, ..request });
    }

    /// Deregisters an instance over HTTP. Only the node that owns it knows its age.
    pub(super) fn deregister(&mut self, service: &Item, port: u16, request: SimulatedRequest<'_>) {
        let mut record = instance_record(service, port, request);
        let owned = self.remove(&record.key).filter(|it| it.node == request.node);
        record.channel.opened_ms = owned.map_or(0, |it| it.channel.opened_ms);
        record.channel.closed_ms = Some(request.time_ms);
        record.deregister(service, request.time_ms);
        self.0.push(record);
    }

    /// Makes an instance expire at a later time, unless it is registered again before.
    pub(super) fn expire(&mut self, service: &Item, port: u16, time_ms: u64) {
        if let Some(record) = self.get(&instance_key(service, port)) {
            record.channel.closed_ms = Some(time_ms);
        }
    }

    /// Returns the next time at which the reports change without a request.
    pub(super) fn next_expiry(&self, now_ms: u64) -> Option<u64> {
        self.0.iter().filter_map(|it| it.next_expiry(now_ms)).min()
    }

    /// Returns the channels that all nodes report.
    pub(super) fn report(&self, now_ms: u64) -> Vec<ReportedChannel> {
        let mut all: Vec<_> = self.0.iter().filter_map(|it| it.report(now_ms)).collect();
        // A node reports a client's last poll only while it holds none.
        let held: Vec<_> = all.extract_if(.., |it| it.kind == ChannelKind::LongPoll).collect();
        all.retain(|it| !held.iter().any(|poll| is_same_poller(it, poll)));
        all.extend(held);
        all
    }
}

fn is_same_poller(last: &ReportedChannel, held: &ReportedChannel) -> bool {
    let polled = last.allowed().filter(|(_, used, _)| used.has_listened());
    last.kind == ChannelKind::HttpRequests
        && last.node == held.node
        && last.identity == held.identity
        && polled.map(|(name, ..)| name).eq(held.allowed().map(|(name, ..)| name))
}

fn instance_key(service: &Item, port: u16) -> RecordKey {
    RecordKey::Instance { service: service.name.name.clone(), port }
}

fn instance_record(service: &Item, port: u16, request: SimulatedRequest<'_>) -> ChannelRecord {
    let key = instance_key(service, port);
    let mut record = ChannelRecord::new(key, ChannelKind::Heartbeats, request);
    let address = &request.identity.address;
    record.channel.id = connection_id(&format!("{address}:{port} {}", service.name));
    record.channel.omits_name = true;
    record
}
