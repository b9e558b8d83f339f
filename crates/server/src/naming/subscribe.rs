//! Who is told when a service changes, and when: the first change at once, those that follow within
//! the merge window together at its end.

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

/// Subscribers of one node.
const MOST: usize = 4_000_000;

/// Takes notice of changes. It must not wait: it notes the service and sends its list later.
pub(crate) trait Listener: Send + Sync {
    /// A service changed.
    fn service_changed(&self, service: &ServiceKey);
}

/// Who subscribed to a service, as it is shown.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) struct Subscriber {
    /// Id of the client.
    pub(crate) client: String,
    pub(crate) ip: String,
    /// Where it is told over UDP; 0: it is told otherwise.
    pub(crate) port: u16,
    pub(crate) agent: String,
    pub(crate) app: String,
    /// The clusters that it wants.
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
    /// Over all services.
    subscribers: usize,
}

impl Subscriptions {
    /// Subscribes a client: it hears of all changes from here on. False when there are too many.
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

    /// Takes a client out.
    pub(crate) fn leave(&self, service: &ServiceKey, client: &str) {
        let mut all = self.0.lock();
        let Some(of_service) = all.services.get_mut(service) else { return };
        let was_there = of_service.remove(client).is_some();
        if of_service.is_empty() {
            all.services.remove(service);
        }
        all.subscribers -= usize::from(was_there);
    }

    /// Those of one service.
    pub(crate) fn of(&self, service: &ServiceKey) -> Vec<Subscriber> {
        let all = self.0.lock();
        let of_service = all.services.get(service).into_iter().flat_map(BTreeMap::values);
        of_service.map(|entered| entered.subscriber.clone()).collect()
    }

    /// The services that somebody subscribed to.
    pub(crate) fn services(&self) -> Vec<ServiceKey> {
        self.0.lock().services.keys().cloned().collect()
    }

    /// How many there are.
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

/// Who subscribed at this node and, given until when they may say so, at the others; and how many do not say.
pub(crate) async fn everywhere(
    node: &Node,
    key: &Allowed<Read, ServiceKey>,
    others_until: Option<Instant>,
) -> (Vec<Subscriber>, usize) {
    let question = Question::Subscribers(ServiceKey::clone(key));
    let (answers, silent): (Vec<Vec<Subscriber>>, _) =
        ask_and_count(node, question, others_until).await;
    let mut all: Vec<Subscriber> = answers.into_iter().flatten().collect();
    // One process may subscribe by several connections.
    let shown = |it: &Subscriber| {
        let Subscriber { client: _, ip, port, agent, app, clusters } = it.clone();
        (ip, port, agent, app, clusters)
    };
    all.sort_by_cached_key(shown);
    all.dedup_by_key(|it| shown(it));
    (all, silent)
}

/// The services that were told of lately: until when their changes wait.
#[derive(Debug, Default)]
struct Windows {
    open: BTreeMap<ServiceKey, Instant>,
    waiting: BTreeSet<(Instant, ServiceKey)>,
}

impl Windows {
    /// Whether a change can be told now; else it waits.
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

/// Tells subscribers of changes, for as long as the server runs.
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
        // One whose window ends may have changed just now, too: it is told once.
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

    /// A connection takes its outbox when it is told, and that comes before this lock in the order.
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
