//! The history of an open connection, and the signature by which queries find the connection.

use std::hash::BuildHasher as _;
use std::sync::atomic::Ordering;

use parking_lot::{Mutex, MutexGuard};
use quorate_core::ip;
use quorate_core::key::GroupKey;
use quorate_core::naming::ServiceKey;

use super::facts::{ChannelHistory, connection_id};
use super::report::short_hash;
use super::signature_table::{SignatureSlot, SignatureTable};
use crate::codec::fast_hash::FastHash;
use crate::domain::clients::client_identity::ClientIdentity;
use crate::domain::clients::sdk;

/// Returns the hash that a login shares with the connections and requests that follow it.
pub(super) fn login_key(address: &str, client: &ClientIdentity) -> u64 {
    FastHash::UNSEEDED.hash_one((address, &client.user, sdk::language(&client.sdk)))
}

#[derive(Debug)]
pub(crate) struct ConnectionHistory {
    history: Mutex<ChannelHistory>,
    slot: SignatureSlot,
}

impl ConnectionHistory {
    /// Creates the empty history of the connection with this ID.
    pub(crate) fn new(signatures: &SignatureTable, id: &str) -> Self {
        Self { history: Mutex::default(), slot: signatures.insert(connection_id(id)) }
    }

    /// Locks the history. To add a config, use [`Self::record_config`].
    pub(crate) fn lock(&self) -> MutexGuard<'_, ChannelHistory> {
        self.history.lock()
    }

    /// Runs an update that can add a config to the history.
    pub(crate) fn record_config<T>(
        &self,
        key: &GroupKey,
        update: impl FnOnce(&mut ChannelHistory) -> T,
    ) -> T {
        let mut history = self.history.lock();
        let known = history.configs.len();
        let result = update(&mut history);
        if history.configs.len() > known {
            self.slot.signature.add_item(key.namespace(), key.data_id());
        }
        result
    }

    /// Records a new registration or subscription.
    pub(crate) fn record_service(&self, key: &ServiceKey) {
        self.slot.signature.add_item(key.namespace(), key.name());
    }

    /// Records the client after its setup, and whenever its user or application name changes.
    pub(crate) fn record_identity(&self, client: &ClientIdentity, socket_address: &str) {
        let signature = &self.slot.signature;
        signature.add_name(&client.application);
        signature.add_name(&client.user);
        let addresses = [client.address.as_str(), socket_address];
        for (key, address) in self.slot.logins.iter().zip(addresses) {
            signature.add_name(&short_hash(&ip::canonical(address)));
            key.store(login_key(address, client), Ordering::Relaxed);
        }
    }
}
