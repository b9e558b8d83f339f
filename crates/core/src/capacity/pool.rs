//! A node's resource that tenants hold through permits.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::{CapacityGuard, CapacityReport, SharedCapacity, Tenant, TenantUsage};

/// The rejection of a tenant that has used its reserve.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the capacity for {resource} is full, and no reserve is left for {tenant}")]
pub struct PoolExhausted {
    /// The name of the resource, in the plural.
    pub resource: &'static str,
    /// The rejected tenant.
    pub tenant: Tenant,
}

/// A resource with its usage. Its lock is a leaf lock.
#[derive(Debug)]
pub struct CapacityPool {
    resource: &'static str,
    capacity: SharedCapacity,
    state: Mutex<(TenantUsage, CapacityGuard)>,
}

impl CapacityPool {
    /// Creates an unused resource. `resource` is its name in errors and alarms, in the plural.
    #[must_use]
    pub fn new(resource: &'static str, capacity: SharedCapacity) -> Arc<Self> {
        Arc::new(Self { resource, capacity, state: Mutex::default() })
    }

    /// Returns the name of the resource.
    #[must_use]
    pub const fn resource(&self) -> &'static str {
        self.resource
    }

    /// Takes a part of the resource until the permit is dropped.
    ///
    /// # Errors
    /// [`PoolExhausted`] if the tenant may not grow by `amount`.
    pub fn acquire(
        self: &Arc<Self>,
        tenant: Tenant,
        amount: u64,
    ) -> Result<CapacityPermit, PoolExhausted> {
        let (usage, guard) = &mut *self.state.lock();
        if !guard.admit(self.capacity, usage, &tenant, amount) {
            return Err(PoolExhausted { resource: self.resource, tenant });
        }
        usage.add(&tenant, amount);
        Ok(CapacityPermit { pool: Arc::clone(self), tenant, amount })
    }

    /// Calls [`CapacityGuard::observe`].
    pub fn observe(&self, elapsed: Duration) -> Option<CapacityReport> {
        let (usage, guard) = &mut *self.state.lock();
        guard.observe(self.capacity, usage, elapsed)
    }
}

/// A tenant's part of a [`CapacityPool`], released on drop.
#[derive(Debug)]
pub struct CapacityPermit {
    pool: Arc<CapacityPool>,
    tenant: Tenant,
    amount: u64,
}

impl Drop for CapacityPermit {
    fn drop(&mut self) {
        self.pool.state.lock().0.subtract(&self.tenant, self.amount);
    }
}
