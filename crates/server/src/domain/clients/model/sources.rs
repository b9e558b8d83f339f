//! The parts of a node that know about its clients.

use std::collections::BTreeSet;

use quorate_core::naming::ServiceKey;
use quorate_raft::node::Node;

use super::activity::{ClientActivity, HttpRegistrants};
use super::facts::{ChannelFacts, ChannelHistory};
use crate::auth::Auth;
use crate::domain::clients::usage::Usage;

/// Selects a channel by its reported and socket addresses, and its history.
pub(crate) type ChannelSelector<'a> = &'a dyn Fn([&str; 2], &ChannelHistory) -> bool;

/// Copies the facts of one connection at a time, because those of all take as much memory as the
/// connections themselves. It omits a connection that has closed before its turn.
pub(crate) type OpenConnections = Box<dyn Iterator<Item = ChannelFacts>>;

/// The open gRPC connections.
pub(crate) trait ConnectionSource {
    /// Visits all connections, and returns the selected ones.
    fn select(&self, select: ChannelSelector<'_>) -> OpenConnections;
    /// Returns the connections that report one of these addresses, without visiting the others.
    fn at(&self, addresses: &BTreeSet<String>) -> OpenConnections;
    /// Returns the reported address of the connection with a channel ID.
    fn address_of(&self, id: u64) -> Option<String>;
}

#[derive(Clone, Copy)]
pub(crate) struct ClientSources<'a> {
    pub(crate) node: &'a Node,
    pub(crate) auth: &'a Auth,
    pub(crate) usage: &'a Usage,
    pub(crate) activity: &'a ClientActivity,
    pub(crate) registrants: &'a HttpRegistrants,
    pub(crate) connections: &'a dyn ConnectionSource,
    /// Returns the start of a service's outage.
    pub(crate) down_since: &'a dyn Fn(&ServiceKey) -> Option<u64>,
    pub(crate) is_deleted: &'a dyn Fn(&ServiceKey) -> bool,
}
