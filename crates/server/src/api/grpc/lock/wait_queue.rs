//! The wait queue for locks, first in, first out on each node. A waiter is notified when its lock
//! is free and then retries, so a new client may still acquire the lock first.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::capacity::{
    CapacityPermit, CapacityPool, RECONNECT_TIME, SharedCapacity, Tenant,
};
use quorate_core::model::kv::KvKey;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::super::Server;
use super::super::connection::Connection;
use super::super::payload::{JsonObject, push};
use crate::domain::lock::owned::is_free;

/// Interval at which the locks that have waiters are checked. Polling is needed because the expiry
/// of a lock produces no event.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Time after which a notified client that has not retried is notified again, together with the
/// next waiter. Clients drop notifications that arrive before the response to their request.
const RENOTIFY_AFTER: Duration = Duration::from_millis(500);
/// The waiters on this node, across all locks. Further clients have to poll.
const MAX_WAITERS: u64 = 10_000;

/// A client that waits for a lock.
#[derive(Debug)]
pub(super) struct Waiter {
    pub(super) key: KvKey,
    /// The lock name, lock type and owner, as the client sent them.
    pub(super) names: [String; 3],
    pub(super) connection: Weak<Connection>,
    pub(super) until: Instant,
    pub(super) notified_at: Option<Instant>,
}

impl Waiter {
    fn is(&self, key: &KvKey, owner: &str, connection: &Arc<Connection>) -> bool {
        let [_, _, own] = &self.names;
        self.key == *key && own == owner && self.connection.as_ptr() == Arc::as_ptr(connection)
    }
}

/// This node's waiters, in arrival order.
#[derive(Debug)]
pub(in crate::api::grpc) struct LockWaitQueue {
    all: Mutex<Vec<(Waiter, CapacityPermit)>>,
    pub(in crate::api::grpc) pool: Arc<CapacityPool>,
    waiter_added: Notify,
}

impl Default for LockWaitQueue {
    fn default() -> Self {
        let waiters = quorate_core::failpoint::bound("lock-waiters", MAX_WAITERS);
        let pool = CapacityPool::new("lock waiters", SharedCapacity::new(waiters, RECONNECT_TIME));
        Self { all: Mutex::default(), pool, waiter_added: Notify::new() }
    }
}

impl LockWaitQueue {
    /// Adds a waiter, keeping its position if it is already queued. Returns the number of earlier
    /// waiters for the same lock, or `None` if the queue is full for its user.
    pub(super) fn enqueue(&self, waiter: Waiter, user: &str) -> Option<usize> {
        let mut all = self.all.lock();
        let connection = waiter.connection.upgrade()?;
        let [_, _, owner] = &waiter.names;
        let index = all.iter().position(|(it, _)| it.is(&waiter.key, owner, &connection));
        let before = |index| all.iter().take(index).filter(|(it, _)| it.key == waiter.key).count();
        let position = before(index.unwrap_or(all.len()));
        if let Some((held, _)) = index.and_then(|index| all.get_mut(index)) {
            *held = waiter;
        } else {
            all.push((waiter, self.pool.acquire(Tenant::user(user), 1).ok()?));
        }
        drop(all);
        self.waiter_added.notify_one();
        Some(position)
    }

    /// Removes a waiter, and returns whether it was queued.
    pub(super) fn remove(&self, key: &KvKey, owner: &str, connection: &Arc<Connection>) -> bool {
        let mut all = self.all.lock();
        let before = all.len();
        all.retain(|(it, _)| !it.is(key, owner, connection));
        all.len() < before
    }

    /// Returns the waiters to notify now: the first for each free lock, and the next one if the
    /// first has not retried in time.
    fn due(
        &self,
        now: Instant,
        is_free: impl Fn(&KvKey) -> bool,
    ) -> Vec<(Arc<Connection>, [String; 3])> {
        let mut all = self.all.lock();
        all.retain(|(it, _)| now < it.until && it.connection.strong_count() > 0);
        // The locks for which no further waiter is notified in this pass.
        let mut settled: BTreeSet<KvKey> = BTreeSet::new();
        let mut due = Vec::new();
        for (waiter, _) in all.iter_mut() {
            if settled.contains(&waiter.key) {
                continue;
            }
            let is_awaited =
                waiter.notified_at.is_some_and(|notified_at| now < notified_at + RENOTIFY_AFTER);
            if is_awaited || !is_free(&waiter.key) {
                settled.insert(waiter.key.clone());
                continue;
            }
            if waiter.notified_at.replace(now).is_none() {
                settled.insert(waiter.key.clone());
            }
            due.extend(waiter.connection.upgrade().map(|it| (it, waiter.names.clone())));
        }
        due
    }

    fn is_empty(&self) -> bool {
        self.all.lock().is_empty()
    }
}

/// Notifies waiters until the server stops.
pub(in crate::api::grpc) async fn notify_waiters(server: Server) {
    loop {
        if server.lock_waiters.is_empty() {
            server.lock_waiters.waiter_added.notified().await;
        }
        let node = &server.app.node;
        for (connection, [lock, kind, owner]) in
            server.lock_waiters.due(Instant::now(), |it| is_free(node, it))
        {
            let object = JsonObject::request(Some(server.push_id()))
                .text("lockKey", &lock)
                .text("lockType", &kind)
                .text("owner", &owner)
                .text("notificationType", "AVAILABLE")
                .text("module", "lock");
            // Ignore a full push queue: a later pass notifies the client again.
            connection.outbox.lock().control(push("LockNotificationRequest", server.ip(), object));
        }
        sleep(POLL_INTERVAL).await;
    }
}
