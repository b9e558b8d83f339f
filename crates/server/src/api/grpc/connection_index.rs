//! Finds a few connections without visiting the others.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use super::Server;
use super::connection::Connection;
use crate::domain::clients::model::address_index::AddressIndex;
use crate::domain::clients::model::facts::connection_id;
use crate::domain::clients::model::sources::{ChannelSelector, ConnectionSource, OpenConnections};

/// The connections that are set up, by channel ID and by reported address.
#[derive(Default)]
pub(super) struct ConnectionIndex {
    by_id: HashMap<u64, Arc<Connection>>,
    by_address: AddressIndex,
}

impl ConnectionIndex {
    pub(super) fn insert(&mut self, connection: &Arc<Connection>) {
        let id = connection_id(&connection.id);
        self.by_address.insert(&connection.reported_address(), id);
        self.by_id.insert(id, Arc::clone(connection));
    }

    pub(super) fn remove(&mut self, connection: &Connection) {
        let id = connection_id(&connection.id);
        self.by_address.remove(&connection.reported_address(), id);
        self.by_id.remove(&id);
    }
}

impl ConnectionSource for Server {
    fn select(&self, select: ChannelSelector<'_>) -> OpenConnections {
        let mut all = self.registered_connections();
        all.retain(|it| {
            select([&it.reported_address(), &it.peer.ip().to_string()], &it.history.lock())
        });
        Box::new(all.into_iter().filter_map(|it| it.facts()))
    }

    fn at(&self, addresses: &BTreeSet<String>) -> OpenConnections {
        let index = self.index.lock();
        let ids = index.by_address.ids(addresses);
        let found: Vec<_> = ids.iter().filter_map(|id| index.by_id.get(id)).cloned().collect();
        drop(index);
        Box::new(found.into_iter().filter_map(|it| it.facts()))
    }

    fn address_of(&self, id: u64) -> Option<String> {
        Some(self.index.lock().by_id.get(&id)?.reported_address().into_owned())
    }
}
