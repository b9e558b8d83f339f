//! Tracks, notifies and lists the subscribers of each service.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::capacity::{CapacityPool, PoolExhausted, Tenant};
use quorate_core::naming::ServiceKey;
use quorate_raft::node::Node;

use crate::auth::{Allowed, Read};
use crate::domain::clients::usage::maintenance::SubscribedConnections;
use crate::domain::operation::peer_query::{NodeScope, PeerMethod, PeerQuery, PeerResponses};

/// Returns the memory of a subscription to a service that has no other subscriber.
fn subscription_bytes(service: &ServiceKey) -> u64 {
    1024 + service.as_str().len() as u64
}

/// A receiver of service changes. It must not block: it only notes that the service has changed,
/// and sends the instance list later.
pub(crate) trait ServiceListener: Send + Sync {
    /// Called after a service has changed.
    fn service_changed(&self, service: &ServiceKey);
}

/// A subscriber as it appears in listings.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) struct Subscriber {
    /// The client ID.
    pub(crate) client: String,
    pub(crate) ip: String,
    /// The UDP push port, or 0 for other protocols.
    pub(crate) port: u16,
    pub(crate) agent: String,
    pub(crate) app: String,
    /// The clusters that the client subscribed to.
    pub(crate) clusters: String,
}

struct SubscriberEntry {
    subscriber: Subscriber,
    listener: Arc<dyn ServiceListener>,
}

impl fmt::Debug for SubscriberEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.subscriber.fmt(f)
    }
}

/// The subscribers of this node, by service and client.
#[derive(Debug)]
pub(crate) struct Subscriptions {
    index: Mutex<SubscriptionIndex>,
    memory: Arc<CapacityPool>,
}

#[derive(Debug, Default)]
struct SubscriptionIndex {
    /// The entries are boxed because a B-tree allocates room for eleven of them at once.
    services: HashMap<ServiceKey, BTreeMap<String, Box<SubscriberEntry>>>,
    /// Total number of subscriptions.
    subscribers: usize,
}

impl Subscriptions {
    pub(super) fn new(memory: Arc<CapacityPool>) -> Self {
        Self { index: Mutex::default(), memory }
    }

    /// Subscribes a client to all later changes.
    ///
    /// # Errors
    /// The subscription is new, and its namespace has no capacity for it.
    pub(crate) fn subscribe(
        &self,
        service: &ServiceKey,
        subscriber: Subscriber,
        listener: Arc<dyn ServiceListener>,
    ) -> Result<(), PoolExhausted> {
        let client = subscriber.client.clone();
        let mut all = self.index.lock();
        if !all.services.get(service).is_some_and(|entries| entries.contains_key(&client)) {
            self.memory
                .charge(&Tenant::namespace(service.namespace()), subscription_bytes(service))?;
            all.subscribers += 1;
        }
        let entries = all.services.entry(service.clone()).or_default();
        entries.insert(client, Box::new(SubscriberEntry { subscriber, listener }));
        Ok(())
    }

    /// Unsubscribes a client.
    pub(crate) fn unsubscribe(&self, service: &ServiceKey, client: &str) {
        let mut all = self.index.lock();
        let Some(entries) = all.services.get_mut(service) else { return };
        let was_there = entries.remove(client).is_some();
        if entries.is_empty() {
            all.services.remove(service);
        }
        if was_there {
            all.subscribers -= 1;
            self.memory
                .release(&Tenant::namespace(service.namespace()), subscription_bytes(service));
        }
    }

    /// Returns the subscribers of a service.
    pub(crate) fn subscribers_of(&self, service: &ServiceKey) -> Vec<Subscriber> {
        let all = self.index.lock();
        let entries = all.services.get(service).into_iter().flat_map(BTreeMap::values);
        entries.map(|entry| entry.subscriber.clone()).collect()
    }

    /// Returns the services that have subscribers.
    pub(crate) fn services(&self) -> Vec<ServiceKey> {
        self.index.lock().services.keys().cloned().collect()
    }

    /// Returns the connections that subscribe to each service.
    pub(crate) fn connections(&self) -> SubscribedConnections {
        let mut subscribed = SubscribedConnections::new();
        for service in self.services() {
            let index = self.index.lock();
            let clients = index.services.get(&service).into_iter().flat_map(BTreeMap::keys);
            subscribed.insert(service, clients.cloned().collect());
        }
        subscribed
    }

    /// Returns the number of subscriptions.
    pub(crate) fn count(&self) -> usize {
        self.index.lock().subscribers
    }

    pub(super) fn has(&self, service: &ServiceKey) -> bool {
        self.index.lock().services.contains_key(service)
    }

    pub(super) fn notify(&self, service: &ServiceKey) {
        let listeners: Vec<_> = {
            let all = self.index.lock();
            let entries = all.services.get(service).into_iter().flat_map(BTreeMap::values);
            entries.map(|entry| Arc::clone(&entry.listener)).collect()
        };
        listeners.iter().for_each(|listener| listener.service_changed(service));
    }
}

/// Lists a node's subscribers of a service.
pub(crate) const SUBSCRIBERS: PeerMethod<ServiceKey, Vec<Subscriber>> =
    PeerMethod::new(PeerQuery::Subscribers, Duration::from_secs(1));

/// Returns a service's subscribers on `nodes`, and the number of nodes that did not respond.
pub(crate) async fn list_subscribers(
    node: &Node,
    key: &Allowed<Read, ServiceKey>,
    nodes: NodeScope,
) -> (Vec<Subscriber>, usize) {
    let PeerResponses { responses, silent_nodes } =
        SUBSCRIBERS.query(node, ServiceKey::clone(key), nodes).await;
    let mut all: Vec<Subscriber> = responses.into_iter().flatten().collect();
    // One process may subscribe through several connections, so ignore the client ID when removing
    // duplicates.
    let identity = |it: &Subscriber| {
        let Subscriber { client: _, ip, port, agent, app, clusters } = it.clone();
        (ip, port, agent, app, clusters)
    };
    all.sort_by_cached_key(identity);
    all.dedup_by_key(|it| identity(it));
    (all, silent_nodes)
}

#[cfg(test)]
mod tests {
    use quorate_core::capacity::{RECONNECT_TIME, SharedCapacity};

    use super::*;

    fn subscriptions() -> Subscriptions {
        Subscriptions::new(CapacityPool::new("bytes", SharedCapacity::new(3500, RECONNECT_TIME)))
    }

    struct NoopListener;

    impl ServiceListener for NoopListener {
        fn service_changed(&self, _: &ServiceKey) {}
    }

    fn subscriber(client: &str) -> Subscriber {
        let (ip, agent, app, clusters) = Default::default();
        Subscriber { client: client.to_owned(), ip, port: 0, agent, app, clusters }
    }

    /// A gRPC connection locks its outbox when it is notified. The lock order forbids that while
    /// the subscriptions are locked, so `notify` must release its lock before it calls a listener.
    #[test]
    fn listeners_are_notified_outside_lock() {
        struct LockProbe(Arc<Subscriptions>, Mutex<Vec<bool>>);
        impl ServiceListener for LockProbe {
            fn service_changed(&self, _: &ServiceKey) {
                self.1.lock().push(self.0.index.is_locked());
            }
        }
        let all = Arc::new(subscriptions());
        let service = ServiceKey::new("public", "G", "s").unwrap();
        let listener = Arc::new(LockProbe(Arc::clone(&all), Mutex::default()));
        all.subscribe(&service, subscriber("x"), Arc::<LockProbe>::clone(&listener)).unwrap();
        all.notify(&service);
        assert_eq!(*listener.1.lock(), [false]);
    }

    #[test]
    fn subscriber_counts_once_per_service() {
        let all = subscriptions();
        let services = ["a", "b"].map(|name| ServiceKey::new("public", "G", name).unwrap());
        for (service, client) in [(0, "x"), (0, "x"), (0, "y"), (1, "x"), (1, "x")] {
            all.subscribe(&services[service], subscriber(client), Arc::new(NoopListener)).unwrap();
        }
        assert_eq!(all.count(), 3);
        for (client, left) in [("x", 2), ("x", 2), ("y", 1)] {
            all.unsubscribe(&services[0], client);
            assert_eq!(all.count(), left);
        }
        assert_eq!(all.memory.used(), subscription_bytes(&services[1]));
        assert_eq!(all.services(), [services[1].clone()]);
    }
}
