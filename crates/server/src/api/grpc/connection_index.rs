//! Finds a few connections without visiting the others.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use super::Server;
use super::connection::Connection;
use crate::domain::clients::client_identity::ClientIdentity;
use crate::domain::clients::model::address_index::AddressIndex;
use crate::domain::clients::model::facts::{ChannelFacts, connection_id};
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
        self.by_address.insert(&listed_address(connection), id);
        self.by_id.insert(id, Arc::clone(connection));
    }

    pub(super) fn remove(&mut self, connection: &Connection) {
        let id = connection_id(&connection.id);
        self.by_address.remove(&listed_address(connection), id);
        self.by_id.remove(&id);
    }
}

/// Returns the reported address as the client list has it, which truncates a long one.
fn listed_address(connection: &Connection) -> String {
    ClientIdentity::new(&connection.reported_address(), "", "", "").address
}

impl ConnectionSource for Server {
    fn select<'a>(&self, select: ChannelSelector<'a>) -> OpenConnections<'a> {
        let is_selected = move |it: &Connection| select(&it.history.signature(), it.peer);
        let index = self.index.lock();
        let found: Vec<_> = index.by_id.values().filter(|it| is_selected(it)).cloned().collect();
        drop(index);
        Box::new(found.into_iter().filter(move |it| is_selected(it)).filter_map(|it| it.facts()))
    }

    fn at(&self, addresses: &BTreeSet<String>) -> OpenConnections<'static> {
        let index = self.index.lock();
        let ids = index.by_address.ids(addresses);
        let found: Vec<_> = ids.iter().filter_map(|id| index.by_id.get(id)).cloned().collect();
        drop(index);
        Box::new(found.into_iter().filter_map(|it| it.facts()))
    }

    fn get(&self, id: u64) -> Option<ChannelFacts> {
        let connection = self.index.lock().by_id.get(&id).cloned();
        connection?.facts()
    }

    fn login_keys(&self) -> Vec<u64> {
        self.index.lock().by_id.values().flat_map(|it| it.history.login_keys()).collect()
    }
}
