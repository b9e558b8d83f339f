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
        self.replace(service, client, instances, ChangeCause::Replaced, now)
    }

    /// Like [`Registry::register`], but the instances that the batch omits count as deregistered. The
    /// Java SDK deregisters part of a batch in this way.
    pub fn register_batch(
        &self,
        service: &ServiceKey,
        client: &ClientId,
        instances: Box<[Instance]>,
        now: Instant,
    ) -> bool {
        self.replace(service, client, instances, ChangeCause::Deregistered, now)
    }

    fn replace(
        &self,
        service: &ServiceKey,
        client: &ClientId,
        instances: Box<[Instance]>,
        removal_cause: ChangeCause,
        now: Instant,
    ) -> bool {
        self.write(|state| {
            let local = state.newest(service, client).filter(|(set, _)| *set == state.local_set);
            let previous = match local {
                Some((_, Registration { data: RecordData::Live(existing), version, .. })) => {
                    Some((*version, existing))
                }
                _ => None,
            };
            let is_first = previous.is_none();
            let identical = previous.filter(|(_, existing)| ***existing == *instances);
            match identical.map(|(version, _)| version) {
                // An identical registration counts as a heartbeat and notifies no subscriber.
                Some(version) if !client.uses_heartbeats() => {
                    state.record_heartbeat(version, now);
                    return false;
                }
                Some(_) => {}
                None => {
                    let cause = ChangeCause::ClientRequest;
                    state.journal_difference(service, client, &instances, cause, removal_cause);
                }
            }
            let timestamp = state.timestamp();
            state.write_own(service, client, RecordData::Live(instances.into()), timestamp, now);
            is_first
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

    /// Removes the instances at an IP address and port from a connection's batch, whatever their
    /// cluster. Returns whether the connection still has instances.
    pub fn deregister_from_batch(
        &self,
        service: &ServiceKey,
        client: &ClientId,
        address: &InstanceAddress,
        now: Instant,
    ) -> bool {
        self.write(|state| {
            let Some((_, Registration { data: RecordData::Live(batch), timestamp, .. })) =
                state.newest(service, client)
            else {
                return false;
            };
            // The remaining instances keep their timestamp, so that they do not displace a newer
            // registration by another client.
            let timestamp = *timestamp;
            let is_named = |it: &&Instance| it.ip == address.ip && it.port == address.port;
            let removed: Box<[InstanceAddress]> =
                batch.iter().filter(is_named).map(Instance::instance_address).collect();
            if removed.is_empty() {
                return true;
            }
            let rest: Vec<Instance> = batch.iter().filter(|it| !is_named(it)).cloned().collect();
            state.journal_replacement(service, client, &rest, ChangeCause::Deregistered);
            if rest.is_empty() {
                state.write_own(service, client, RecordData::Tombstone(removed), timestamp, now);
                return false;
            }
            state.write_own(service, client, RecordData::Live(rest.into()), timestamp, now);
            state.cover_batch_members(service, client, removed, timestamp, now);
            true
        })
    }

    /// Removes a client's instances by writing a tombstone. If this node knows no live record
    /// of the client, the tombstone covers `address`, the instance address in the request. That
    /// removes a registration that a failed node left behind, or that this node has not received
    /// from an unreachable one, unless it is part of a batch. Returns `None` if there was nothing to
    /// remove.
    ///
    /// `cause` is `None` for a client that has moved. The journal omits that, unless the client has
    /// deregistered on its new connection.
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
            let is_deregistered = |it| state.is_deregistered_after_reconnect(it, None);
            let cause = cause.or_else(|| {
                newest.is_some_and(is_deregistered).then_some(ChangeCause::Deregistered)
            });
            let (addresses, timestamp): (Box<[InstanceAddress]>, u64) = match newest {
                Some(Registration { data: RecordData::Live(existing), timestamp, .. }) => {
                    (existing.iter().map(Instance::instance_address).collect(), *timestamp)
                }
                _ => {
                    let address = address.filter(|it| !state.is_in_batch(service, it))?;
                    let timestamp = match state.orphan_timestamp_at(service, address) {
                        Some(timestamp) => {
                            if let Some(cause) = cause {
                                let address = address.clone();
                                let removed = ChangeEffect::Removed;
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
