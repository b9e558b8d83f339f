//! Deregisters an instance that a gRPC client registered on its previous connection.
//!
//! The new connection has no record of that instance, and its node cannot tell whether the previous
//! connection has closed. The node therefore writes a tombstone for the address, which takes effect
//! only on older records of closed connections and of unreachable nodes. Such a tombstone has a
//! client ID of its own, so that a registration on the new connection does not replace it.

use std::sync::atomic::Ordering;

use tokio::time::Instant;

use super::node_records::SetId;
use super::{RecordData, Registration, Registry, RegistryState};
use crate::naming::{ClientId, InstanceAddress, ServiceKey};

/// The ID suffix of a tombstone from a connection that has not registered the address.
const PREVIOUS: &str = "#previous";
/// The ID suffix of a tombstone for the instances that a connection has removed from its batch.
const REMOVED: &str = "#removed";

/// A reading of the clock that orders the registrations of all nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RegistryTime(u64);

fn tombstone_id(client: &ClientId, suffix: &str) -> ClientId {
    ClientId::for_connection(&format!("{}{suffix}", client.as_str()))
}

impl RegistryState {
    /// Returns the live records that have an instance at an address.
    fn registrations_at(
        &self,
        service: &ServiceKey,
        address: &InstanceAddress,
    ) -> impl Iterator<Item = &Registration> {
        self.registrations(service).filter(|it| it.has_instance_at(address))
    }

    /// Returns whether an address is one of several in a registration. A tombstone for it would end
    /// the whole registration if its node failed.
    pub(super) fn is_in_batch(&self, service: &ServiceKey, address: &InstanceAddress) -> bool {
        self.registrations_at(service, address).any(|it| it.data.instances().len() > 1)
    }

    /// Returns whether [`Registry::deregister_previous`] has covered a record, on any node or only on
    /// the owner of the set `only`.
    pub(super) fn is_deregistered_after_reconnect(
        &self,
        record: &Registration,
        only: Option<SetId>,
    ) -> bool {
        let Some(service) = self.services.get(&record.service) else { return false };
        service.records.iter().any(|((client, set), state)| {
            let RecordData::Tombstone(addresses) = &state.record.data else { return false };
            client.as_str().ends_with(PREVIOUS)
                && only.is_none_or(|only| only == *set)
                && record.timestamp < state.record.timestamp
                && addresses.iter().any(|it| record.has_instance_at(it))
        })
    }

    /// Writes a tombstone for the addresses that a connection has removed from its batch, if the
    /// client's previous connection may still list them. `timestamp` is that of the batch.
    pub(super) fn cover_batch_members(
        &mut self,
        service: &ServiceKey,
        client: &ClientId,
        removed: Box<[InstanceAddress]>,
        timestamp: u64,
        now: Instant,
    ) {
        let is_listed =
            |address| self.registrations_at(service, address).any(|it| it.timestamp < timestamp);
        if !removed.iter().any(is_listed) {
            return;
        }
        let id = tombstone_id(client, REMOVED);
        let mut addresses = removed.into_vec();
        if let Some(earlier) = self.record(service, &id, self.local_set)
            && let RecordData::Tombstone(earlier_addresses) = &earlier.data
            && earlier.timestamp == timestamp
        {
            addresses.extend_from_slice(earlier_addresses);
        }
        self.write_own(service, &id, RecordData::Tombstone(addresses.into()), timestamp, now);
    }
}

impl Registration {
    pub(super) fn has_instance_at(&self, address: &InstanceAddress) -> bool {
        let instances = self.data.instances().iter();
        instances.filter(|it| it.port == address.port).any(|it| it.instance_address() == *address)
    }
}

impl Registry {
    /// Returns a time after all registrations that this node knows, and before its next one.
    #[must_use]
    pub fn time(&self) -> RegistryTime {
        let state = self.read();
        state.clock_us.fetch_add(1, Ordering::Relaxed);
        RegistryTime(state.now_us())
    }

    /// Deregisters an address for a connection that has no instance of the service. This covers only
    /// registrations from before `connected_at`, and no member of a batch.
    pub fn deregister_previous(
        &self,
        service: &ServiceKey,
        client: &ClientId,
        address: &InstanceAddress,
        connected_at: RegistryTime,
        now: Instant,
    ) {
        let RegistryTime(timestamp) = connected_at;
        self.write(|state| {
            let is_listed =
                state.registrations_at(service, address).any(|it| it.timestamp < timestamp);
            if (is_listed || state.may_lack_records()) && !state.is_in_batch(service, address) {
                let tombstone = RecordData::Tombstone(Box::new([address.clone()]));
                state.write_own(
                    service,
                    &tombstone_id(client, PREVIOUS),
                    tombstone,
                    timestamp,
                    now,
                );
            }
        });
    }
}
