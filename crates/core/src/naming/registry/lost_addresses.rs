//! Follows the instance addresses that have no connection after an outage, until their clients
//! register again.

use std::collections::{BTreeMap, BTreeSet};

use super::Registry;
use crate::naming::instance::InstanceAddress;
use crate::naming::key::{ClientId, ServiceKey};

/// The addresses that were listed without a connection at the end of an outage.
#[derive(Debug, Default)]
pub struct LostAddresses {
    /// The addresses that are still missing, each with the timestamp of its old registration.
    missing: BTreeMap<ServiceKey, Vec<(InstanceAddress, u64)>>,
    total: usize,
}

impl LostAddresses {
    /// Returns the number of lost addresses, including those that have returned or were removed.
    #[must_use]
    pub const fn total(&self) -> usize {
        self.total
    }

    /// Returns whether a lost address is still listed under its old registration.
    #[must_use]
    pub fn has_missing(&self) -> bool {
        !self.missing.is_empty()
    }
}

impl Registry {
    /// Returns the addresses of the orphaned instances, and those of the clients of this node that
    /// `disconnected` returns for each service.
    pub fn lost_addresses(
        &self,
        disconnected: impl Fn(&ServiceKey) -> Vec<ClientId>,
    ) -> LostAddresses {
        let mut lost = LostAddresses::default();
        for service in self.services(None) {
            let clients = disconnected(&service);
            // Take the lock for one service at a time, because clients are registering.
            let contents = self.read();
            let local_set = contents.local_set;
            let records = clients.iter().filter_map(|it| contents.record(&service, it, local_set));
            let timestamps: BTreeSet<_> = records.map(|record| record.timestamp).collect();
            let mut addresses = Vec::new();
            for (address, (is_reachable, timestamp, set, _)) in contents.addresses(&service) {
                if !is_reachable || set == local_set && timestamps.contains(&timestamp) {
                    addresses.push((address, timestamp));
                }
            }
            drop(contents);
            if !addresses.is_empty() {
                lost.total += addresses.len();
                lost.missing.insert(service, addresses);
            }
        }
        lost
    }

    /// Returns the number of lost addresses that have been registered again since the last call.
    /// Each address counts once.
    pub fn take_returned(&self, lost: &mut LostAddresses) -> usize {
        let mut returned = 0;
        lost.missing.retain(|service, missing| {
            let contents = self.read();
            let current = contents.addresses(service);
            missing.retain(|(address, old_timestamp)| {
                let Some(&(is_reachable, timestamp, set, _)) = current.get(address) else {
                    return false;
                };
                if is_reachable && timestamp != *old_timestamp {
                    returned += 1;
                    return false;
                }
                // The owner was only out of reach, and decides about its own clients.
                let is_owner_back = is_reachable && set != contents.local_set;
                lost.total -= usize::from(is_owner_back);
                !is_owner_back
            });
            !missing.is_empty()
        });
        returned
    }
}
