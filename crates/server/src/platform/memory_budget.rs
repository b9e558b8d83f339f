//! A memory budget shared by requests, with a part reserved for small requests. Tenants share the
//! rest as a [`CapacityPool`].

use std::sync::Arc;

use bytes::Bytes;
use quorate_core::capacity::{CapacityPermit, CapacityPool};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

use super::fair_queue::{TenantTurns, request_capacity};
use super::request_tenant;

/// Requests up to this size, such as heartbeats, polls and typical configs, can use the reserved
/// part of the budget.
const SMALL_BYTES: usize = 64 * 1024;
/// A response larger than this counts against the budget until it is sent.
pub(crate) const COUNTED_BYTES: usize = 16 * 1024;
/// One eighth of a budget is reserved for small requests.
const SMALL_PART: usize = 8;

/// A limit on the total bytes that requests hold in memory.
#[derive(Debug)]
pub(crate) struct Budget {
    small: Arc<Semaphore>,
    large: Arc<CapacityPool>,
    turns: TenantTurns,
    total: usize,
}

/// A reservation from a [`Budget`], released on drop.
#[derive(Debug, Default)]
pub(crate) struct BudgetPermit {
    small: Option<OwnedSemaphorePermit>,
    large: Option<Box<CapacityPermit>>,
}

/// A buffer that owns its reservation.
struct CountedBytes {
    bytes: Bytes,
    _permit: BudgetPermit,
}

impl AsRef<[u8]> for CountedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl BudgetPermit {
    /// Attaches the reservation to `bytes`, so that it is released when the buffer is freed.
    pub(crate) fn attach_to(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(CountedBytes { bytes, _permit: self })
    }

    /// Returns whether nothing is reserved.
    pub(crate) const fn is_empty(&self) -> bool {
        self.small.is_none() && self.large.is_none()
    }

    /// Shrinks the reservation to `bytes`.
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        if let Some(small) = &mut self.small {
            drop(small.split(small.num_permits().saturating_sub(bytes)));
        }
        if let Some(large) = &mut self.large {
            drop(large.resize(large.amount().min(bytes as u64)));
        }
    }
}

impl Budget {
    /// Creates a budget of `total` bytes. `resource` names it in the alarm.
    pub(crate) fn new(resource: &'static str, total: usize) -> Self {
        let total = total.min(Semaphore::MAX_PERMITS);
        let small = total / SMALL_PART;
        let large = CapacityPool::new(resource, request_capacity((total - small) as u64));
        Self { small: Arc::new(Semaphore::new(small)), large, turns: TenantTurns::default(), total }
    }

    pub(crate) const fn pool(&self) -> &Arc<CapacityPool> {
        &self.large
    }

    /// Returns the most bytes that one large request can hold when no other request holds any.
    pub(crate) const fn large_capacity(&self) -> usize {
        self.total - self.total / SMALL_PART
    }

    /// Returns the number of reserved bytes.
    pub(crate) fn used(&self) -> usize {
        let large = usize::try_from(self.large.used()).unwrap_or_default();
        self.total / SMALL_PART - self.small.available_permits() + large
    }

    /// Grows a reservation by `bytes`. Returns false if the budget is exhausted for the tenant.
    pub(crate) fn try_reserve(&self, permit: &mut BudgetPermit, bytes: usize) -> bool {
        let max = self.large_capacity() as u64;
        if let Some(large) = &mut permit.large {
            let all = large.amount().saturating_add(bytes as u64);
            return all <= max && large.resize(all).is_ok();
        }
        let all = permit.small.as_ref().map_or(0, OwnedSemaphorePermit::num_permits) + bytes;
        if all <= SMALL_BYTES && add(&self.small, &mut permit.small, bytes) {
            return true;
        }
        if all as u64 <= max
            && let Ok(large) = self.large.acquire(request_tenant::current(), all as u64)
        {
            *permit = BudgetPermit { small: None, large: Some(Box::new(large)) };
        }
        permit.large.is_some()
    }

    /// Waits behind the tenant's earlier requests to reserve `bytes`. Returns `None` at the deadline.
    pub(crate) async fn reserve(&self, bytes: usize, deadline: Instant) -> Option<BudgetPermit> {
        let mut permit = BudgetPermit::default();
        if bytes <= SMALL_BYTES && add(&self.small, &mut permit.small, bytes) {
            return Some(permit);
        }
        let tenant = request_tenant::current();
        let turn =
            self.turns.run(tenant.clone(), self.large.acquire_when_free(tenant, bytes as u64));
        permit.large = Some(Box::new(Box::pin(timeout_at(deadline, turn)).await.ok()?));
        Some(permit)
    }
}

fn add(free: &Arc<Semaphore>, part: &mut Option<OwnedSemaphorePermit>, bytes: usize) -> bool {
    let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
    let Ok(more) = Arc::clone(free).try_acquire_many_owned(bytes) else { return false };
    match part {
        Some(part) => part.merge(more),
        None => *part = Some(more),
    }
    true
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn waiter_gets_released_bytes() {
        let budget = Budget::new("bytes", 800_000);
        let at = |seconds| Instant::now() + Duration::from_secs(seconds);
        let held = budget.reserve(600_000, at(0)).await.unwrap();
        assert!(budget.reserve(600_000, at(5)).await.is_none());
        let (next, ()) = tokio::join!(budget.reserve(600_000, at(5)), async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            drop(held);
        });
        assert!(next.is_some());
        assert_eq!(budget.used(), 600_000);
    }

    #[test]
    fn small_requests_fit_when_large_part_is_exhausted() {
        let budget = Budget::new("bytes", 32 << 20);
        let mut large = BudgetPermit::default();
        while budget.try_reserve(&mut large, 1 << 20) {}
        assert_eq!(budget.used(), 28 << 20);
        let mut reserve = BudgetPermit::default();
        assert!(budget.try_reserve(&mut reserve, 4 << 20));
        let mut small: Vec<BudgetPermit> = Vec::new();
        for _ in 0..64 {
            let mut permit = BudgetPermit::default();
            assert!(
                budget.try_reserve(&mut permit, 60_000) && budget.try_reserve(&mut permit, 5_000)
            );
            small.push(permit);
        }
        // A reservation that grows beyond `SMALL_BYTES` needs capacity in the budget's large part,
        // which is full.
        assert!(!budget.try_reserve(&mut small[0], 1000));
        drop((large, reserve));
        assert!(budget.try_reserve(&mut small[0], 1000));
        assert_eq!(budget.used(), 64 * 65_000 + 1000);
        small.truncate(1);
        small[0].shrink_to(10);
        assert_eq!(budget.used(), 10);
        drop(small);
        assert_eq!(budget.used(), 0);
    }
}
