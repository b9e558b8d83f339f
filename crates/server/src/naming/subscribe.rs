//! Service subscriptions and change notifications. The first change is pushed at once. Further
//! changes within the merge window are pushed together when it ends.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_core::naming::ServiceKey;
use quorate_raft::node::Node;
use tokio::time::{Instant, sleep_until};

use super::Naming;
use crate::access::{Allowed, Read};
use crate::ask::{Question, ask_and_count};
use crate::operations::news::Thing;

/// Maximum number of subscriptions on one node.
const MOST: usize = 4_000_000;

/// A receiver of service changes. It must not block: it marks the service and sends the list later.
pub(crate) trait Listener: Send + Sync {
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
    listener: Arc<dyn Listener>,
}

impl fmt::Debug for SubscriberEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.subscriber.fmt(f)
    }
}

/// The subscribers of this node, by service and client.
#[derive(Debug, Default)]
pub(crate) struct Subscriptions(Mutex<All>);

#[derive(Debug, Default)]
struct All {
    services: HashMap<ServiceKey, BTreeMap<String, SubscriberEntry>>,
    /// Total number of subscriptions.
    subscribers: usize,
}

impl Subscriptions {
    /// Subscribes a client to all later changes. Returns false if the limit is reached.
    pub(crate) fn enter(
        &self,
        service: &ServiceKey,
        subscriber: Subscriber,
        listener: Arc<dyn Listener>,
    ) -> bool {
        let mut all = self.0.lock();
        if all.subscribers >= MOST {
            return false;
        }
        let of_service = all.services.entry(service.clone()).or_default();
        let client = subscriber.client.clone();
        let is_new = of_service.insert(client, SubscriberEntry { subscriber, listener }).is_none();
        all.subscribers += usize::from(is_new);
        true
    }

    /// Unsubscribes a client.
    pub(crate) fn leave(&self, service: &ServiceKey, client: &str) {
        let mut all = self.0.lock();
        let Some(of_service) = all.services.get_mut(service) else { return };
        let was_there = of_service.remove(client).is_some();
        if of_service.is_empty() {
            all.services.remove(service);
        }
        all.subscribers -= usize::from(was_there);
    }

    /// Returns the subscribers of a service.
    pub(crate) fn of(&self, service: &ServiceKey) -> Vec<Subscriber> {
        let all = self.0.lock();
        let of_service = all.services.get(service).into_iter().flat_map(BTreeMap::values);
        of_service.map(|entered| entered.subscriber.clone()).collect()
    }

    /// Returns the services that have subscribers.
    pub(crate) fn services(&self) -> Vec<ServiceKey> {
        self.0.lock().services.keys().cloned().collect()
    }

    /// Returns the number of subscriptions.
    pub(crate) fn count(&self) -> usize {
        self.0.lock().subscribers
    }

    fn has(&self, service: &ServiceKey) -> bool {
        self.0.lock().services.contains_key(service)
    }

    fn tell(&self, service: &ServiceKey) {
        let listeners: Vec<_> = {
            let all = self.0.lock();
            let of_service = all.services.get(service).into_iter().flat_map(BTreeMap::values);
            of_service.map(|entered| Arc::clone(&entered.listener)).collect()
        };
        listeners.iter().for_each(|listener| listener.service_changed(service));
    }
}

/// Returns a service's subscribers on this node and, if `others_until` is set, on all peers. Also
/// returns the number of nodes that did not respond.
pub(crate) async fn everywhere(
    node: &Node,
    key: &Allowed<Read, ServiceKey>,
    others_until: Option<Instant>,
) -> (Vec<Subscriber>, usize) {
    let question = Question::Subscribers(ServiceKey::clone(key));
    let (answers, silent): (Vec<Vec<Subscriber>>, _) =
        ask_and_count(node, question, others_until).await;
    let mut all: Vec<Subscriber> = answers.into_iter().flatten().collect();
    // One process may subscribe through several connections.
    let shown = |it: &Subscriber| {
        let Subscriber { client: _, ip, port, agent, app, clusters } = it.clone();
        (ip, port, agent, app, clusters)
    };
    all.sort_by_cached_key(shown);
    all.dedup_by_key(|it| shown(it));
    (all, silent)
}

/// The merge windows of recently pushed services.
#[derive(Debug, Default)]
struct Windows {
    open: BTreeMap<ServiceKey, Instant>,
    waiting: BTreeSet<(Instant, ServiceKey)>,
}

impl Windows {
    /// Returns whether a change can be pushed now. If not, queues it for the end of the window.
    fn admits(&mut self, service: &ServiceKey, now: Instant) -> bool {
        match self.open.get(service).copied().filter(|until| *until > now) {
            Some(until) => {
                self.waiting.insert((until, service.clone()));
                false
            }
            None => true,
        }
    }

    fn due(&mut self, now: Instant) -> Vec<ServiceKey> {
        let mut due = Vec::new();
        while let Some((at, _)) = self.waiting.first()
            && *at <= now
            && let Some((_, service)) = self.waiting.pop_first()
        {
            due.push(service);
        }
        self.open.retain(|_, until| *until > now);
        due
    }
}

/// Notifies subscribers of changes until the server stops.
pub(crate) async fn announce(naming: Arc<Naming>) {
    let registry = naming.node.naming();
    let mut windows = Windows::default();
    loop {
        let next = windows.waiting.first().map(|(at, _)| *at);
        let changed = tokio::select! {
            changed = registry.changed() => changed,
            () = sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() => {
                Default::default()
            }
        };
        if changed.any {
            naming.feed.note_any();
            naming.news.note(Thing::Services);
        }
        for service in &changed.services {
            naming.feed.note(service);
            naming.news.note(Thing::Service(service.clone()));
        }
        let now = Instant::now();
        // A service whose window ends may also have just changed. The set avoids a double push.
        let mut told: BTreeSet<_> = windows.due(now).into_iter().collect();
        let changed = if changed.any {
            naming.subscriptions.services()
        } else {
            changed.services.into_iter().filter(|it| naming.subscriptions.has(it)).collect()
        };
        told.extend(changed.into_iter().filter(|service| windows.admits(service, now)));
        if !naming.switches().push_enabled {
            continue;
        }
        for service in told {
            naming.subscriptions.tell(&service);
            windows.open.insert(service, now + naming.settings.merge_window);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    struct Deaf;

    impl Listener for Deaf {
        fn service_changed(&self, _: &ServiceKey) {}
    }

    fn subscriber(client: &str) -> Subscriber {
        let (ip, agent, app, clusters) = Default::default();
        Subscriber { client: client.to_owned(), ip, port: 0, agent, app, clusters }
    }

    /// A notified connection locks its outbox, which precedes this lock in the lock order.
    #[test]
    fn issue_14_listeners_are_told_outside_the_lock() {
        struct Looking(Arc<Subscriptions>, Mutex<Vec<bool>>);
        impl Listener for Looking {
            fn service_changed(&self, _: &ServiceKey) {
                self.1.lock().push(self.0.0.is_locked());
            }
        }
        let (all, service) =
            (Arc::<Subscriptions>::default(), ServiceKey::new("public", "G", "s").unwrap());
        let listener = Arc::new(Looking(Arc::clone(&all), Mutex::default()));
        assert!(all.enter(&service, subscriber("x"), Arc::<Looking>::clone(&listener)));
        all.tell(&service);
        assert_eq!(*listener.1.lock(), [false]);
    }

    #[test]
    fn a_subscriber_counts_once_for_each_service() {
        let all = Subscriptions::default();
        let services = ["a", "b"].map(|name| ServiceKey::new("public", "G", name).unwrap());
        for (service, client) in [(0, "x"), (0, "x"), (0, "y"), (1, "x")] {
            assert!(all.enter(&services[service], subscriber(client), Arc::new(Deaf)));
        }
        assert_eq!(all.count(), 3);
        for (client, left) in [("x", 2), ("x", 2), ("y", 1)] {
            all.leave(&services[0], client);
            assert_eq!(all.count(), left);
        }
        assert_eq!(all.services(), [services[1].clone()]);
    }

    #[test]
    fn changes_in_a_window_wait_for_its_end_once() {
        let (mut windows, start) = (Windows::default(), Instant::now());
        let at = |ms| start + Duration::from_millis(ms);
        let service = ServiceKey::new("public", "G", "s").unwrap();
        assert!(windows.admits(&service, at(0)));
        windows.open.insert(service.clone(), at(100));
        assert!(!windows.admits(&service, at(1)) && !windows.admits(&service, at(99)));
        assert_eq!(windows.due(at(99)), []);
        assert_eq!(windows.due(at(100)), std::slice::from_ref(&service));
        assert_eq!(windows.due(at(100)), []);
        assert!(windows.admits(&service, at(100)));
    }
}
