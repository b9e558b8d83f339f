//! An index from client addresses to the IDs of their channels.

use std::collections::BTreeSet;
use std::hash::BuildHasher as _;

use quorate_core::ip;

use crate::codec::fast_hash::FastHash;

/// Returns the same hash for every spelling of an address.
pub(crate) fn address_key(address: &str) -> u64 {
    FastHash::UNSEEDED.hash_one(ip::canonical(address))
}

/// Pairs of an [`address_key`] and an ID. Two addresses can have the same key.
#[derive(Debug, Default)]
pub(crate) struct AddressIndex(BTreeSet<(u64, u64)>);

impl AddressIndex {
    pub(crate) fn insert(&mut self, address: &str, id: u64) {
        self.0.insert((address_key(address), id));
    }

    pub(crate) fn remove(&mut self, address: &str, id: u64) {
        self.0.remove(&(address_key(address), id));
    }

    /// Returns the IDs at any of these addresses.
    pub(crate) fn ids(&self, addresses: &BTreeSet<String>) -> BTreeSet<u64> {
        let keys = addresses.iter().map(|address| address_key(address));
        keys.flat_map(|key| self.0.range((key, 0)..=(key, u64::MAX))).map(|(_, id)| *id).collect()
    }
}
