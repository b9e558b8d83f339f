//! The wait queue for locks, first in, first out on each node. A waiter is notified when its lock
//! is free and then retries, so a new client may still acquire the lock first.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::kind::cell::CellKey;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::super::Server;
use super::super::connection::Connection;
use super::super::wire::{Object, push};
use crate::operations::lock::owned::is_free;

/// Polling interval for awaited locks. Polling is needed because expiry produces no event.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// Time after which a notified client that has not retried is notified again, together with the
/// next waiter. Clients drop notifications that arrive before the response to their request.
const TOLD_FOR: Duration = Duration::from_millis(500);
/// Maximum number of waiters. Further clients have to poll.
const MOST: usize = 10_000;

/// A client that waits for a lock.
#[derive(Debug)]
pub(super) struct Waiter {
    pub(super) cell: CellKey,
    /// The lock name, lock type and owner, as the client sent them.
    pub(super) names: [String; 3],
    pub(super) connection: Weak<Connection>,
    pub(super) until: Instant,
    pub(super) told: Option<Instant>,
}

impl Waiter {
    fn is(&self, cell: &CellKey, owner: &str, connection: &Arc<Connection>) -> bool {
        let [_, _, own] = &self.names;
        self.cell == *cell && own == owner && self.connection.as_ptr() == Arc::as_ptr(connection)
    }
}

/// This node's waiters, in arrival order.
#[derive(Debug, Default)]
pub(in crate::grpc) struct Waiting {
    all: Mutex<Vec<Waiter>>,
    came: Notify,
}

impl Waiting {
    /// Adds a waiter, keeping its position if it is already queued. Returns the number of earlier
    /// waiters for the same lock, or `None` if the queue is full.
    pub(super) fn enter(&self, waiter: Waiter) -> Option<usize> {
        let mut all = self.all.lock();
        let connection = waiter.connection.upgrade()?;
        let [_, _, owner] = &waiter.names;
        let place = all.iter().position(|it| it.is(&waiter.cell, owner, &connection));
        let before = |place| all.iter().take(place).filter(|it| it.cell == waiter.cell).count();
        let position = before(place.unwrap_or(all.len()));
        if let Some(held) = place.and_then(|place| all.get_mut(place)) {
            *held = waiter;
        } else if all.len() < MOST {
            all.push(waiter);
        } else {
            return None;
        }
        drop(all);
        self.came.notify_one();
        Some(position)
    }

    /// Removes a waiter, and returns whether it was queued.
    pub(super) fn leave(&self, cell: &CellKey, owner: &str, connection: &Arc<Connection>) -> bool {
        let mut all = self.all.lock();
        let before = all.len();
        all.retain(|it| !it.is(cell, owner, connection));
        all.len() < before
    }

    /// Returns the waiters to notify now: the first for each free lock, and the next one if the
    /// first has not retried in time.
    fn due(
        &self,
        now: Instant,
        is_free: impl Fn(&CellKey) -> bool,
    ) -> Vec<(Arc<Connection>, [String; 3])> {
        let mut all = self.all.lock();
        all.retain(|it| now < it.until && it.connection.strong_count() > 0);
        // The locks for which no further waiter is notified in this pass.
        let mut settled: BTreeSet<CellKey> = BTreeSet::new();
        let mut due = Vec::new();
        for waiter in all.iter_mut() {
            if settled.contains(&waiter.cell) {
                continue;
            }
            let is_awaited = waiter.told.is_some_and(|told| now < told + TOLD_FOR);
            if is_awaited || !is_free(&waiter.cell) {
                settled.insert(waiter.cell.clone());
                continue;
            }
            if waiter.told.replace(now).is_none() {
                settled.insert(waiter.cell.clone());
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
pub(in crate::grpc) async fn tell(server: Server) {
    loop {
        if server.waiting.is_empty() {
            server.waiting.came.notified().await;
        }
        let node = &server.app.node;
        for (connection, [lock, kind, owner]) in
            server.waiting.due(Instant::now(), |it| is_free(node, it))
        {
            let object = Object::request(Some(server.push_id()))
                .text("lockKey", &lock)
                .text("lockType", &kind)
                .text("owner", &owner)
                .text("notificationType", "AVAILABLE")
                .text("module", "lock");
            // If the push queue is full, a later pass notifies the client.
            connection.outbox.lock().control(push("LockNotificationRequest", server.ip(), object));
        }
        sleep(LOOK_EVERY).await;
    }
}
