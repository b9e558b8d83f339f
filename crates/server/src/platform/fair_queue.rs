//! A concurrency limit at which tenants take turns, so that one tenant's backlog delays another's
//! request by one job instead of all of them.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::capacity::{CapacityPool, SharedCapacity, Tenant};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

/// Returns the bounds of a resource that requests hold briefly. A tenant usually holds none of it
/// when it fills, so a reserve must fit all its concurrent requests.
pub(super) const fn request_capacity(shared: u64) -> SharedCapacity {
    let reserve = shared / 7;
    SharedCapacity { shared, reserve, total: shared + 3 * reserve, retention: Duration::ZERO }
}

/// A first-in, first-out queue for each tenant.
#[derive(Debug, Default)]
pub(super) struct TenantTurns(Mutex<BTreeMap<Tenant, Weak<Semaphore>>>);

impl TenantTurns {
    /// Runs `wait` after the tenant's earlier calls have ended.
    pub(super) async fn run<T>(&self, tenant: Tenant, wait: impl Future<Output = T>) -> T {
        let queue = {
            let mut queues = self.0.lock();
            queues.get(&tenant).and_then(Weak::upgrade).unwrap_or_else(|| {
                let queue = Arc::new(Semaphore::new(1));
                queues.retain(|_, queue| queue.strong_count() > 0);
                queues.insert(tenant, Arc::downgrade(&queue));
                queue
            })
        };
        let _turn = queue.acquire().await;
        wait.await
    }
}

/// The part of a [`FairQueue`] that one job takes, or the size of the whole queue.
#[derive(Debug, Clone, Copy)]
pub(crate) struct QueueSize {
    /// Slots, which are held while running.
    pub(crate) slots: u32,
    /// Places, which are held while waiting.
    pub(crate) places: u64,
}

/// A number of slots, and the jobs that wait for them.
#[derive(Debug)]
pub(crate) struct FairQueue {
    size: QueueSize,
    slots: Arc<Semaphore>,
    places: Arc<CapacityPool>,
    turns: TenantTurns,
}

impl FairQueue {
    /// Creates an empty queue. `resource` names its jobs in the alarm.
    pub(crate) fn new(resource: &'static str, size: QueueSize) -> Self {
        Self {
            size,
            slots: Arc::new(Semaphore::new(size.slots as usize)),
            places: CapacityPool::new(resource, request_capacity(size.places)),
            turns: TenantTurns::default(),
        }
    }

    pub(crate) const fn pool(&self) -> &Arc<CapacityPool> {
        &self.places
    }

    /// Waits for the slots of a job. Returns `None` at the deadline, or if the tenant has no place.
    pub(crate) async fn enter(
        &self,
        tenant: impl FnOnce() -> Tenant,
        job: QueueSize,
        deadline: Instant,
    ) -> Option<OwnedSemaphorePermit> {
        let slots = job.slots.min(self.size.slots);
        // This overtakes no job, because the semaphore gives freed slots to its waiters first.
        if let Ok(permit) = Arc::clone(&self.slots).try_acquire_many_owned(slots) {
            return Some(permit);
        }
        let tenant = tenant();
        let _places = self.places.acquire(tenant.clone(), job.places.min(self.size.places)).ok()?;
        let turn = self.turns.run(tenant, Arc::clone(&self.slots).acquire_many_owned(slots));
        let entered = Box::pin(timeout_at(deadline, turn)).await;
        entered.inspect_err(|_| self.places.record_timeout()).ok()?.ok()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn backlog_delays_another_tenant_by_one_job_and_is_reported() {
        let queue = FairQueue::new("jobs", QueueSize { slots: 1, places: 70 });
        let start = Instant::now();
        let run = async |name| {
            let (job, wait) = (QueueSize { slots: 1, places: 1 }, Duration::from_millis(8500));
            let _slot = queue.enter(|| Tenant::namespace(name), job, start + wait).await?;
            sleep(Duration::from_secs(1)).await;
            Some(start.elapsed().as_secs())
        };
        let (shop, pay) = tokio::join!(join_all((0..700).map(|_| run("shop"))), async {
            sleep(Duration::from_millis(1)).await;
            run("pay").await
        });
        assert_eq!((shop.iter().flatten().count(), pay), (8, Some(3)));
        let report = queue.pool().observe(Duration::ZERO).unwrap();
        assert!(report.describe_tenants().contains("shop"), "{report:?}");
        assert_eq!(queue.pool().observe(Duration::ZERO), None);
    }
}
