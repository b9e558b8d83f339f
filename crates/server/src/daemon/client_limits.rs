//! Derives the limits on connections and listeners from the settings and the memory limit.

use std::sync::Arc;

use quorate_core::capacity::{CapacityPool, RECONNECT_TIME, SharedCapacity};
use quorate_core::failpoint;

use crate::domain::config::long_poll::ListenerCapacity;
use crate::platform::memory_limit::memory_limit;
use crate::settings::Settings;

/// Connections may use this fraction of the memory.
const CONNECTION_DIVISOR: u64 = 4;
/// Listeners and subscriptions may use this fraction of the memory, and a quarter with all reserves.
const LISTENER_DIVISOR: u64 = 5;
/// The memory of a connection, from `docs/deployment/sizing.md`.
const CONNECTION_BYTES: u64 = 10_000;
const TLS_CONNECTION_BYTES: u64 = 16_000;

/// Returns the number of client connections that fit in memory, or more if a setting needs more.
pub(super) fn max_connections(settings: &Settings) -> usize {
    let each = if settings.tls.is_some() { TLS_CONNECTION_BYTES } else { CONNECTION_BYTES };
    let fitting = usize::try_from(memory_limit() / CONNECTION_DIVISOR / each).unwrap_or(usize::MAX);
    let limits = [settings.limits.max_held_polls, settings.limits.max_grpc_connections];
    // Leave room for the reserves and for other requests.
    fitting.max(limits.into_iter().flatten().sum::<usize>() * 3 / 2)
}

/// Returns the pool for a setting, in which a single tenant can reach exactly `limit`.
pub(super) fn configured_pool(
    resource: &'static str,
    limit: Option<usize>,
) -> Option<Arc<CapacityPool>> {
    let capacity = SharedCapacity::new(limit? as u64, RECONNECT_TIME);
    let shared = capacity.shared - capacity.reserve;
    Some(CapacityPool::new(resource, SharedCapacity { shared, ..capacity }))
}

pub(super) fn listener_capacity(settings: &Settings) -> ListenerCapacity {
    let bytes = failpoint::bound("listener-bytes", memory_limit() / LISTENER_DIVISOR);
    let bytes = SharedCapacity::new(bytes, RECONNECT_TIME);
    ListenerCapacity {
        polls: configured_pool("long polls", settings.limits.max_held_polls),
        memory: CapacityPool::new("listeners and subscriptions", bytes),
    }
}
