//! The services that a connection has registered with or subscribed to.

use std::collections::{HashMap, HashSet};

use quorate_core::naming::filter::InstanceFilter;
use quorate_core::naming::{Instance, ServiceKey};
use tokio::time::Instant;

use crate::auth::{AiName, Allowed, Write};

/// The instances that a connection has registered in one service as endpoints of an MCP server or
/// agent.
#[derive(Debug)]
pub(super) struct RegisteredEndpoints {
    pub(super) name: AiName,
    pub(super) service: Allowed<Write, ServiceKey>,
    pub(super) instances: Box<[Instance]>,
}

/// The registrations and subscriptions of a connection.
#[derive(Debug, Default)]
pub(super) struct ConnectionServices {
    pub(super) published: HashSet<ServiceKey>,
    /// The published services whose last registration had several instances. A service stays here
    /// when one instance is left, so that a repeated deregistration does not remove that instance.
    pub(super) batches: HashSet<ServiceKey>,
    /// The published services that hold endpoints. An MCP deregistration does not name its service.
    pub(super) endpoints: HashMap<ServiceKey, RegisteredEndpoints>,
    /// The subscribed services, each with its cluster filter.
    pub(super) subscribed: HashMap<ServiceKey, InstanceFilter>,
    /// The new subscriptions whose instance list has not been pushed yet, each with its start time.
    pub(super) fresh: Vec<(Instant, ServiceKey)>,
    /// The last time that a rejected read told the client to use another node.
    pub(super) redirected_at: Option<Instant>,
}

impl ConnectionServices {
    /// Returns the filter of the subscription to a service, if there is one.
    pub(super) fn subscription_filter(&self, service: &ServiceKey) -> Option<&InstanceFilter> {
        self.subscribed.get(service)
    }

    /// Records the endpoints in a published service.
    pub(super) fn record_endpoints(&mut self, endpoints: RegisteredEndpoints) {
        self.endpoints.insert(ServiceKey::clone(&endpoints.service), endpoints);
        // Naming requests and revoked permissions remove services only from `published`.
        if self.endpoints.len() > self.published.len() {
            self.endpoints.retain(|service, _| self.published.contains(service));
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.published.is_empty() && self.subscribed.is_empty()
    }
}
