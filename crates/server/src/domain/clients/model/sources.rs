//! The parts of a node that know about its clients.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use quorate_core::naming::ServiceKey;
use quorate_raft::node::Node;

use super::activity::ClientActivity;
use super::facts::ChannelFacts;
use super::registrants::HttpRegistrants;
use super::rejected_writes::DeniedUse;
use crate::auth::Auth;
use crate::domain::clients::signature::ChannelSignature;
use crate::domain::clients::usage::Usage;

/// Selects a connection by its signature.
pub(crate) type ChannelSelector<'a> = &'a dyn Fn(&ChannelSignature) -> bool;

/// Copies the facts of one connection at a time, because those of all take as much memory as the
/// connections themselves. It omits a connection that has closed before its turn.
pub(crate) type OpenConnections<'a> = Box<dyn Iterator<Item = ChannelFacts> + 'a>;

/// The open gRPC connections.
pub(crate) trait ConnectionSource {
    /// Returns the selected connections. It calls `select` only as it advances, so that a selector
    /// can learn from the earlier ones.
    fn select<'a>(&'a self, select: ChannelSelector<'a>) -> OpenConnections<'a>;
    /// Returns the connections that report one of these addresses, without visiting the others.
    fn at(&self, addresses: &BTreeSet<String>) -> OpenConnections<'static>;
    /// Returns the connections from these addresses whose socket is selected.
    fn connected_from(
        &self,
        addresses: &BTreeSet<String>,
        select: &dyn Fn(SocketAddr) -> bool,
    ) -> OpenConnections<'static>;
    /// Returns the connection with a channel ID.
    fn get(&self, id: u64) -> Option<ChannelFacts>;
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
    /// Returns the services of a namespace.
    pub(crate) services_in: &'a dyn Fn(&str) -> BTreeSet<ServiceKey>,
}

impl ClientSources<'_> {
    /// Returns the unresolved denials and rejected writes.
    pub(super) fn denials(&self) -> Vec<DeniedUse> {
        let mut all = self.activity.rejected_writes.unresolved(&self.node.store().snapshot());
        let denied = self.auth.unresolved_denials().into_iter();
        all.extend(denied.map(|(denial, last_ms)| DeniedUse { denial, rejection: None, last_ms }));
        all
    }
}
