//! Shares a node's connections among tenants.
//!
//! The tenant of a new connection is unknown, so tenants can use only a part of the connection limit,
//! and the rest is left for *unidentified* connections. The first authorized request counts a
//! connection to its tenant, or is rejected. From then on, no limit closes the connection. At the
//! connection limit, a new connection replaces the oldest unidentified one.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::capacity::{
    CapacityPermit, CapacityPool, PoolExhausted, RECONNECT_TIME, SharedCapacity,
};
use quorate_raft::node::connection_limit::{ConnectionClass, ConnectionLimiter, ConnectionPermit};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::auth::Caller;
use crate::platform::request_tenant;

/// Time that a connection has for its first request before a newer one can replace it.
const IDENTIFY_TIME: Duration = Duration::from_secs(1);
/// Time to wait for a replaced connection to close before replacing another one.
const CLOSE_WAIT: Duration = Duration::from_millis(100);
/// Maximum length of a namespace ID, which bounds the names that the pools keep.
const MAX_NAMESPACE_BYTES: usize = 128;

tokio::task_local! {
    static CONNECTION: ServedConnection;
}

type CloseConnection = Box<dyn FnOnce() + Send>;

/// The HTTP and gRPC connections of a node.
pub(crate) struct ClientConnections {
    limiter: ConnectionLimiter,
    pub(super) pool: Arc<CapacityPool>,
    /// The unidentified connections by age, each with the time at which it was accepted.
    unidentified: Mutex<BTreeMap<u64, (Instant, CloseConnection)>>,
    numbers: AtomicU64,
    closed: Notify,
}

impl ClientConnections {
    pub(super) fn new(limiter: ConnectionLimiter) -> Arc<Self> {
        let limit = limiter.client_limit() as u64;
        // Half of the headroom is for four reserves, and half for unidentified connections.
        let headroom = (limit / 16).max((limit / 4).min(256));
        let capacity = SharedCapacity {
            shared: limit - headroom,
            reserve: headroom / 8,
            total: limit - headroom / 2,
            retention: RECONNECT_TIME,
        };
        let pool = CapacityPool::new("connections", capacity);
        let (unidentified, numbers, closed) = Default::default();
        Arc::new(Self { limiter, pool, unidentified, numbers, closed })
    }

    /// Returns the permit for a new connection, or `None` if none is free or can be freed.
    pub(super) async fn make_room(&self) -> Option<ConnectionPermit> {
        loop {
            let closed = self.closed.notified();
            if let Some(permit) = self.limiter.try_acquire(ConnectionClass::Client) {
                return Some(permit);
            }
            let replaced = {
                let mut unidentified = self.unidentified.lock();
                let oldest = unidentified.first_entry()?;
                (oldest.get().0.elapsed() >= IDENTIFY_TIME).then(|| oldest.remove())
            };
            if let Some((_, close)) = replaced {
                close();
            }
            drop(timeout(CLOSE_WAIT, closed).await);
        }
    }

    /// Adds an unidentified connection. `close` is called if a newer one replaces it.
    pub(super) fn add(
        self: &Arc<Self>,
        permit: ConnectionPermit,
        close: CloseConnection,
    ) -> ServedConnection {
        let number = self.numbers.fetch_add(1, Ordering::Relaxed);
        self.unidentified.lock().insert(number, (Instant::now(), close));
        ServedConnection {
            all: Arc::clone(self),
            number,
            permit: Some(permit),
            shares: OnceCell::new(),
        }
    }
}

/// A connection's part of the limits, released on drop.
pub(super) struct ServedConnection {
    all: Arc<ClientConnections>,
    number: u64,
    permit: Option<ConnectionPermit>,
    /// The tenant's permits in the node's limit and in that of the protocol.
    shares: OnceCell<(CapacityPermit, Option<Box<CapacityPermit>>)>,
}

impl ServedConnection {
    /// Wraps the task that serves the connection, in which this module's functions refer to it.
    pub(super) fn serve(self, task: impl Future<Output = ()>) -> impl Future<Output = ()> {
        CONNECTION.scope(self, request_tenant::in_task(task))
    }
}

impl Drop for ServedConnection {
    fn drop(&mut self) {
        let close = self.all.unidentified.lock().remove(&self.number);
        drop((close, self.permit.take()));
        self.all.closed.notify_waiters();
    }
}

/// Sets the tenant of the current request: its namespace if the caller has access to it, and
/// otherwise its user.
pub(super) fn set_tenant(caller: &Caller, namespace: Option<&str>) {
    let is_own = |id: &&str| id.len() <= MAX_NAMESPACE_BYTES && caller.can_access_namespace(id);
    request_tenant::set(namespace.filter(is_own), caller.user().unwrap_or_default());
}

/// Returns whether the current connection is counted to a tenant.
pub(super) fn is_identified() -> bool {
    CONNECTION.try_with(|connection| connection.shares.get().is_some()).unwrap_or(true)
}

/// Counts the current connection to the request's tenant, unless it is already identified.
///
/// # Errors
/// The tenant may not have another connection, on this node or in the `protocol` pool.
pub(super) fn identify(protocol: Option<&Arc<CapacityPool>>) -> Result<(), PoolExhausted> {
    if is_identified() {
        return Ok(());
    }
    CONNECTION.with(|ServedConnection { all, number, shares, .. }| {
        let acquire = |pool: &Arc<CapacityPool>| pool.acquire(request_tenant::current(), 1);
        let in_protocol = protocol.map(acquire).transpose()?.map(Box::new);
        drop(shares.set((acquire(&all.pool)?, in_protocol)));
        all.unidentified.lock().remove(number);
        Ok(())
    })
}
