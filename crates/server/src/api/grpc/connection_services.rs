//! The services that a connection has registered with or subscribed to.

use std::collections::{HashMap, HashSet};

use quorate_core::naming::ServiceKey;
use quorate_core::naming::filter::InstanceFilter;
use tokio::time::Instant;

/// The registrations and subscriptions of a connection.
#[derive(Debug, Default)]
pub(super) struct ConnectionServices {
    pub(super) published: HashSet<ServiceKey>,
    /// The subscribed services, each with its cluster filter.
    pub(super) subscribed: HashMap<ServiceKey, InstanceFilter>,
    /// The new subscriptions whose instance list has not been pushed yet, each with its start time.
    pub(super) fresh: Vec<(Instant, ServiceKey)>,
}

impl ConnectionServices {
    /// Returns the filter of the subscription to a service, if there is one.
    pub(super) fn subscription_filter(&self, service: &ServiceKey) -> Option<&InstanceFilter> {
        self.subscribed.get(service)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.published.is_empty() && self.subscribed.is_empty()
    }
}
