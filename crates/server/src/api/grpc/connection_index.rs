//! Finds a few connections without visiting the others.

use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;

use super::Server;
use super::connection::Connection;
use crate::domain::clients::client_identity::ClientIdentity;
use crate::domain::clients::model::address_index::AddressIndex;
use crate::domain::clients::model::facts::{ChannelFacts, connection_id};
use crate::domain::clients::model::sources::{ChannelSelector, ConnectionSource, OpenConnections};

/// The connections that are set up, by channel ID, by reported address and by socket address.
#[derive(Default)]
pub(super) struct ConnectionIndex {
    by_id: HashMap<u64, Arc<Connection>>,
    by_address: AddressIndex,
    by_socket: AddressIndex,
}

impl ConnectionIndex {
    pub(super) fn insert(&mut self, connection: &Arc<Connection>) {
        let id = connection_id(&connection.id);
        self.by_address.insert(&listed_address(connection), id);
        self.by_socket.insert(&connection.peer.ip().to_string(), id);
        self.by_id.insert(id, Arc::clone(connection));
    }

    pub(super) fn remove(&mut self, connection: &Connection) {
        let id = connection_id(&connection.id);
        self.by_address.remove(&listed_address(connection), id);
        self.by_socket.remove(&connection.peer.ip().to_string(), id);
        self.by_id.remove(&id);
    }

    fn with_ids(&self, ids: &BTreeSet<u64>) -> Vec<Arc<Connection>> {
        ids.iter().filter_map(|id| self.by_id.get(id)).cloned().collect()
    }
}

/// Returns the reported address as the client list has it, which truncates a long one.
fn listed_address(connection: &Connection) -> String {
    ClientIdentity::new(&connection.reported_address(), "", "", "").address
}

impl Server {
    fn indexed_connection(&self, id: u64) -> Option<Arc<Connection>> {
        self.index.lock().by_id.get(&id).cloned()
    }

    /// Iterates over the connections that are set up and have a selected signature.
    pub(super) fn select_connections<'a>(
        &'a self,
        select: ChannelSelector<'a>,
    ) -> impl Iterator<Item = Arc<Connection>> + 'a {
        let ids = self.app.client_activity.signatures.select(select);
        ids.filter_map(move |id| self.indexed_connection(id))
    }
}

impl ConnectionSource for Server {
    fn select<'a>(&'a self, select: ChannelSelector<'a>) -> OpenConnections<'a> {
        Box::new(self.select_connections(select).filter_map(|it| it.facts()))
    }

    fn at(&self, addresses: &BTreeSet<String>) -> OpenConnections<'static> {
        let index = self.index.lock();
        let found = index.with_ids(&index.by_address.ids(addresses));
        drop(index);
        Box::new(found.into_iter().filter_map(|it| it.facts()))
    }

    fn connected_from(
        &self,
        addresses: &BTreeSet<String>,
        select: &dyn Fn(SocketAddr) -> bool,
    ) -> OpenConnections<'static> {
        let index = self.index.lock();
        let mut found = index.with_ids(&index.by_socket.ids(addresses));
        drop(index);
        found.retain(|it| select(it.peer));
        Box::new(found.into_iter().filter_map(|it| it.facts()))
    }

    fn get(&self, id: u64) -> Option<ChannelFacts> {
        self.indexed_connection(id)?.facts()
    }
}
