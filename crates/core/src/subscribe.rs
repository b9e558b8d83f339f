//! Config subscribers: gRPC connections that keep listening until they close, unlike one-shot long
//! polls.
//!
//! A subscriber gets a waiter ID here and registers it in the
//! [`WatchIndex`](crate::watch::WatchIndex). The dispatcher finds the subscriber by that ID. The
//! highest bit of the ID distinguishes subscribers from long polls.

use std::sync::Arc;
use std::task::Waker;

use parking_lot::RwLock;

use crate::content::Md5;
use crate::key::GroupKey;
use crate::long_poll::PollService;
use crate::model::gray::ClientLabels;
use crate::watch::{ClientMd5, Notification, WaiterId, Waiters, WatchedVersion};

const SUBSCRIBER_BIT: u32 = 1 << 31;

/// A connection that receives config change notifications for as long as it is registered.
pub trait Subscriber: Send + Sync {
    /// Reports that the content for this client differs from the client's MD5. `tag` is the value
    /// given at registration. Called under a shard lock of the watch index, so it must not access
    /// the index, and must return its waker rather than wake it.
    fn changed(&self, change: &Arc<Notification>, tag: u8) -> Option<Waker>;

    /// Returns whether the client has acknowledged all notifications for `key`. Called under a
    /// shard lock, like [`Self::changed`].
    fn has_acknowledged(&self, key: &GroupKey) -> bool;

    /// Returns the client's labels, which select a gray release.
    fn labels(&self) -> &ClientLabels;

    /// Returns the time at which the client connected, in Unix milliseconds.
    fn connected_ms(&self) -> u64;
}

/// The subscribers of a node, by waiter ID.
#[derive(Default)]
pub struct Subscribers {
    table: RwLock<SlotTable>,
}

#[derive(Default)]
struct SlotTable {
    slots: Vec<Option<Arc<dyn Subscriber>>>,
    free: Vec<u32>,
}

impl std::fmt::Debug for Subscribers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Subscribers").field("count", &self.count()).finish()
    }
}

impl Subscribers {
    /// Registers a subscriber. Returns `None` if all of the roughly two billion IDs are in use.
    pub fn register(&self, subscriber: Arc<dyn Subscriber>) -> Option<WaiterId> {
        let mut table = self.table.write();
        let number = match table.free.pop() {
            Some(number) => number,
            None => {
                let number = u32::try_from(table.slots.len()).ok()?;
                table.slots.push(None);
                number
            }
        };
        // Reject the number that would give `u32::MAX`, which is not a valid waiter ID.
        let id = WaiterId::new(number | SUBSCRIBER_BIT).filter(|_| number < SUBSCRIBER_BIT - 1)?;
        *table.slots.get_mut(number as usize)? = Some(subscriber);
        Some(id)
    }

    /// Unregisters a subscriber. Remove its listeners from the watch index first, because its ID is
    /// reused.
    pub fn unregister(&self, id: WaiterId) {
        let number = id.number() & !SUBSCRIBER_BIT;
        let mut table = self.table.write();
        let removed = table.slots.get_mut(number as usize).and_then(Option::take);
        if removed.is_some() {
            table.free.push(number);
        }
        drop(table);
    }

    /// Calls `read` with a subscriber, if it is registered.
    fn with<T>(&self, id: WaiterId, read: impl FnOnce(&dyn Subscriber) -> T) -> Option<T> {
        let table = self.table.read();
        let slot = table.slots.get((id.number() & !SUBSCRIBER_BIT) as usize)?;
        slot.as_deref().map(read)
    }

    /// Returns the number of subscribers.
    #[must_use]
    pub fn count(&self) -> usize {
        let table = self.table.read();
        table.slots.len() - table.free.len()
    }

    /// Returns all current subscribers.
    #[must_use]
    pub fn all(&self) -> Vec<Arc<dyn Subscriber>> {
        self.table.read().slots.iter().flatten().cloned().collect()
    }
}

/// The long polls and subscribers of a node, as one target for the dispatcher.
#[derive(Debug)]
pub struct AllWaiters<'a> {
    /// The long polls.
    pub polls: &'a PollService,
    /// The subscribers.
    pub subscribers: &'a Subscribers,
}

impl AllWaiters<'_> {
    /// Returns whether a waiter is a long poll rather than a subscriber.
    #[must_use]
    pub const fn is_poll(waiter: WaiterId) -> bool {
        waiter.number() & SUBSCRIBER_BIT == 0
    }

    /// Calls `read` with the labels of a waiter's client, under the waiter's lock. Returns `None`
    /// if the waiter is gone.
    pub fn with_labels<T>(
        &self,
        waiter: WaiterId,
        read: impl FnOnce(&ClientLabels) -> T,
    ) -> Option<T> {
        if waiter.number() & SUBSCRIBER_BIT == 0 {
            return self.polls.with_labels(waiter, read);
        }
        self.subscribers.with(waiter, |subscriber| read(subscriber.labels()))
    }

    /// Returns the time at which a subscriber connected, in Unix milliseconds. Returns `None` for a
    /// long poll, and if the subscriber is gone.
    #[must_use]
    pub fn connected_ms(&self, waiter: WaiterId) -> Option<u64> {
        if Self::is_poll(waiter) {
            return None;
        }
        self.subscribers.with(waiter, |subscriber| subscriber.connected_ms())
    }

    /// Returns whether a waiter's client is up to date: either it has the content with the server's
    /// MD5, `server`, or it has acknowledged the change notification.
    #[must_use]
    pub fn is_current(
        &self,
        waiter: WaiterId,
        key: &GroupKey,
        client_md5: ClientMd5,
        server: Option<Md5>,
    ) -> bool {
        let has_acknowledged = |subscriber: &dyn Subscriber| subscriber.has_acknowledged(key);
        client_md5.has_version(server)
            || (client_md5 == ClientMd5::Other
                && waiter.number() & SUBSCRIBER_BIT != 0
                && self.subscribers.with(waiter, has_acknowledged) == Some(true))
    }
}

impl Waiters for AllWaiters<'_> {
    fn wake(
        &self,
        waiter: WaiterId,
        change: &Arc<Notification>,
        registered: WatchedVersion,
        wakers: &mut Vec<Waker>,
    ) -> bool {
        if waiter.number() & SUBSCRIBER_BIT == 0 {
            return self.polls.wake(waiter, change, registered, wakers);
        }
        let WatchedVersion { tag, client_md5 } = registered;
        let notified = self.subscribers.with(waiter, |subscriber| {
            let is_affected = change.affects(subscriber.labels(), client_md5);
            is_affected.then(|| subscriber.changed(change, tag))
        });
        let Some(Some(waker)) = notified else { return false };
        wakers.extend(waker);
        true
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use tokio::time::Instant;

    use super::*;
    use crate::key::{DataId, Group, GroupKey, NamespaceId};
    use crate::model::gray::PublishedVersions;
    use crate::watch::WatchIndex;

    #[derive(Default)]
    struct CountingSubscriber(AtomicU32, ClientLabels);

    impl Subscriber for CountingSubscriber {
        fn changed(&self, _: &Arc<Notification>, tag: u8) -> Option<Waker> {
            self.0.fetch_add(u32::from(tag), Ordering::SeqCst);
            None
        }

        fn has_acknowledged(&self, _: &GroupKey) -> bool {
            self.0.load(Ordering::SeqCst) == 0
        }

        fn connected_ms(&self) -> u64 {
            0
        }

        fn labels(&self) -> &ClientLabels {
            &self.1
        }
    }

    #[test]
    fn waiter_ids_are_reused_and_resolve_to_their_subscriber() {
        let subscribers = Subscribers::default();
        let one = Arc::new(CountingSubscriber::default());
        let other = Arc::new(CountingSubscriber::default());
        let id = subscribers.register(Arc::<CountingSubscriber>::clone(&one)).unwrap();
        subscribers.unregister(id);
        subscribers.unregister(id);
        let again = subscribers.register(Arc::<CountingSubscriber>::clone(&other)).unwrap();
        let second = subscribers.register(Arc::<CountingSubscriber>::clone(&one)).unwrap();
        assert_eq!((id, subscribers.count()), (again, 2));
        assert_ne!(again, second);

        let index = Arc::new(WatchIndex::new());
        let polls = PollService::new(Arc::clone(&index), Instant::now());
        let waiters = AllWaiters { polls: &polls, subscribers: &subscribers };
        let key = GroupKey::new(
            &NamespaceId::public(),
            &Group::parse("G").unwrap(),
            &DataId::parse("d").unwrap(),
        );
        let listener = index.listen(key.clone(), ClientMd5::Empty, 7, again).unwrap();
        let mut seen = Vec::new();
        index.listeners_of(&key, &mut |waiter, client_md5| {
            seen.push((waiters.with_labels(waiter, ClientLabels::clone), client_md5));
        });
        let labels = other.labels().clone();
        assert_eq!(seen, [(Some(labels.clone()), ClientMd5::Empty)]);
        // A client is current if its MD5 matches or it acknowledged the notification.
        let server = Some(Md5([1; 16]));
        for (client_md5, server, want) in [
            (ClientMd5::Empty, None, true),
            (ClientMd5::Empty, server, false),
            (ClientMd5::Other, server, true),
        ] {
            assert_eq!(waiters.is_current(again, &key, client_md5, server), want, "{client_md5:?}");
        }
        let mut all = Vec::new();
        index.all_listeners(&mut |key, waiter, _| {
            all.push((key.clone(), waiters.with_labels(waiter, ClientLabels::clone)));
        });
        assert_eq!(all, [(key.clone(), Some(labels))]);
        let change = Arc::new(Notification::new(key, PublishedVersions::default(), Instant::now()));
        let other_md5 = ClientMd5::Other;
        assert!(!waiters.wake(
            again,
            &change,
            WatchedVersion { tag: 7, client_md5: ClientMd5::Empty },
            &mut Vec::new()
        ));
        assert!(waiters.wake(
            again,
            &change,
            WatchedVersion { tag: 7, client_md5: other_md5 },
            &mut Vec::new()
        ));
        assert_eq!((other.0.load(Ordering::SeqCst), one.0.load(Ordering::SeqCst)), (7, 0));
        index.unlisten(listener);
        subscribers.unregister(again);
        assert!(!waiters.wake(
            again,
            &change,
            WatchedVersion { tag: 7, client_md5: other_md5 },
            &mut Vec::new()
        ));
    }
}
