//! A node's resource that tenants hold through permits.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{CapacityGuard, CapacityReport, REPORTED_TENANTS, SharedCapacity, Tenant, TenantUsage};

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
    released: Notify,
    /// The report of a timeout that has not been observed yet.
    timeout: Mutex<Option<CapacityReport>>,
}

impl CapacityPool {
    /// Creates an unused resource. `resource` is its name in errors and alarms, in the plural.
    #[must_use]
    pub fn new(resource: &'static str, capacity: SharedCapacity) -> Arc<Self> {
        let (state, released, timeout) = Default::default();
        Arc::new(Self { resource, capacity, state, released, timeout })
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
        self.charge(&tenant, amount)?;
        Ok(CapacityPermit { pool: Arc::clone(self), tenant, amount })
    }

    /// Like [`Self::acquire`], but tries again after each release.
    pub async fn acquire_when_free(
        self: &Arc<Self>,
        tenant: Tenant,
        amount: u64,
    ) -> CapacityPermit {
        loop {
            let released = self.released.notified();
            match self.acquire(tenant.clone(), amount) {
                Ok(permit) => return permit,
                Err(_) => released.await,
            }
        }
    }

    /// Takes a part of the resource until [`Self::release`], for items that are too numerous to
    /// have a permit each.
    ///
    /// # Errors
    /// As [`Self::acquire`].
    pub fn charge(&self, tenant: &Tenant, amount: u64) -> Result<(), PoolExhausted> {
        let (usage, guard) = &mut *self.state.lock();
        if amount > 0 && !guard.admit(self.capacity, usage, tenant, amount) {
            return Err(PoolExhausted { resource: self.resource, tenant: tenant.clone() });
        }
        usage.add(tenant, amount);
        Ok(())
    }

    /// Returns an amount that [`Self::charge`] has taken.
    pub fn release(&self, tenant: &Tenant, amount: u64) {
        self.state.lock().0.subtract(tenant, amount);
        self.released.notify_waiters();
    }

    /// Returns the usage of all tenants together.
    #[must_use]
    pub fn used(&self) -> u64 {
        self.state.lock().0.total()
    }

    /// Makes the next observation report a queue as full, because a request has timed out in it.
    pub fn record_timeout(&self) {
        let largest = self.state.lock().0.largest(REPORTED_TENANTS);
        *self.timeout.lock() = Some(CapacityReport { percent: 100, rejected: Vec::new(), largest });
    }

    /// Calls [`CapacityGuard::observe`].
    pub fn observe(&self, elapsed: Duration) -> Option<CapacityReport> {
        let timeout = self.timeout.lock().take();
        let (usage, guard) = &mut *self.state.lock();
        guard.observe(self.capacity, usage, elapsed).or(timeout)
    }
}

/// A tenant's part of a [`CapacityPool`], released on drop.
#[derive(Debug)]
pub struct CapacityPermit {
    pool: Arc<CapacityPool>,
    tenant: Tenant,
    amount: u64,
}

impl CapacityPermit {
    /// Returns the amount that the permit holds.
    #[must_use]
    pub const fn amount(&self) -> u64 {
        self.amount
    }

    /// Changes the amount that the permit holds.
    ///
    /// # Errors
    /// [`PoolExhausted`] if the tenant may not grow by the difference. Shrinking always succeeds.
    pub fn resize(&mut self, amount: u64) -> Result<(), PoolExhausted> {
        match amount.checked_sub(self.amount) {
            Some(growth) => self.pool.charge(&self.tenant, growth)?,
            None => self.pool.release(&self.tenant, self.amount - amount),
        }
        self.amount = amount;
        Ok(())
    }
}

impl Drop for CapacityPermit {
    fn drop(&mut self) {
        self.pool.release(&self.tenant, self.amount);
    }
}
