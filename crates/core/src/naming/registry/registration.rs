//! Registers and removes the instances of this node's clients.

use tokio::time::Instant;

use super::{RecordData, RecordVersion, Registration, Registry};
use crate::naming::{ChangeCause, ChangeEffect, ClientId, Instance, InstanceAddress, ServiceKey};

impl Registry {
    /// Registers the instances of a client of this node, replacing its previous instances of the
    /// service. Returns true if the client had none on this node.
    ///
    /// An HTTP client, which sends heartbeats, always gets a new record, even for identical
    /// instances. It may have just deregistered them on another node, and the new record must
    /// override that tombstone.
    pub fn register(
        &self,
        service: &ServiceKey,
        client: &ClientId,
        instances: Box<[Instance]>,
        now: Instant,
    ) -> bool {
        self.write(|state| {
            let local = state.newest(service, client).filter(|(set, _)| *set == state.local_set);
            let before = match local {
                Some((_, Registration { data: RecordData::Live(existing), version, .. })) => {
                    Some((*version, **existing == *instances))
                }
                _ => None,
            };
            if let Some((version, true)) = before
                && !client.uses_heartbeats()
            {
                // An identical registration counts as a heartbeat and notifies no subscriber.
                state.record_heartbeat(version, now);
                return false;
            }
            if before.is_none_or(|(_, is_identical)| !is_identical) {
                state.journal_replacement(service, client, &instances, ChangeCause::ClientRequest);
            }
            let timestamp = state.timestamp();
            state.write_own(service, client, RecordData::Live(instances.into()), timestamp, now);
            before.is_none()
        })
    }

    /// Like [`Registry::remove`], at the client's request.
    pub fn deregister(
        &self,
        service: &ServiceKey,
        client: &ClientId,
        address: Option<&InstanceAddress>,
        now: Instant,
    ) -> Option<RecordVersion> {
        self.remove(service, client, address, Some(ChangeCause::Deregistered), now)
    }

    /// Removes a client's instances by writing a tombstone. If this node knows no live record
    /// of the client, the tombstone covers `address`, the instance address in the request. That
    /// removes a registration that a failed node left behind, or that this node has not received
    /// from an unreachable one. Returns `None` if there was nothing to remove.
    ///
    /// `cause` is `None` for a client that has moved, which the journal omits.
    pub fn remove(
        &self,
        service: &ServiceKey,
        client: &ClientId,
        address: Option<&InstanceAddress>,
        cause: Option<ChangeCause>,
        now: Instant,
    ) -> Option<RecordVersion> {
        self.write(|state| {
            let newest = state.newest(service, client).map(|(_, record)| record);
            let (addresses, timestamp): (Box<[InstanceAddress]>, u64) = match newest {
                Some(Registration { data: RecordData::Live(existing), timestamp, .. }) => {
                    (existing.iter().map(Instance::instance_address).collect(), *timestamp)
                }
                _ => {
                    let address = address?;
                    let timestamp = match state.orphan_timestamp_at(service, address) {
                        Some(timestamp) => {
                            if let Some(cause) = cause {
                                let (address, removed) = (address.clone(), ChangeEffect::Removed);
                                state.journal_change(
                                    service,
                                    Some(client),
                                    address,
                                    removed,
                                    cause,
                                );
                            }
                            timestamp
                        }
                        None if state.may_lack_records() => state.timestamp(),
                        None => return None,
                    };
                    (Box::from([address.clone()]), timestamp)
                }
            };
            if let Some(cause) = cause {
                state.journal_replacement(service, client, &[], cause);
            }
            Some(state.write_own(service, client, RecordData::Tombstone(addresses), timestamp, now))
        })
    }
}
