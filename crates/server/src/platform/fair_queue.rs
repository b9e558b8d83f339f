//! A concurrency limit at which tenants take turns, so that one tenant's backlog delays another's
//! request by one job instead of all of them. Users also take turns, however many namespaces their
//! backlog has.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::capacity::{CapacityPool, SharedCapacity, Tenant};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

use super::request_tenant;

/// Returns the bounds of a resource that requests hold briefly. A tenant usually holds none of it
/// when it fills, so a reserve must fit all its concurrent requests.
pub(super) const fn request_capacity(shared: u64) -> SharedCapacity {
    let reserve = shared / 7;
    SharedCapacity { shared, reserve, total: shared + 3 * reserve, retention: Duration::ZERO }
}

/// A first-in, first-out queue for each tenant.
#[derive(Debug)]
pub(super) struct TenantTurns<K = Tenant>(Mutex<BTreeMap<K, Weak<Semaphore>>>);

impl<K> Default for TenantTurns<K> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Ord> TenantTurns<K> {
    /// Runs `wait` after the tenant's earlier calls have ended.
    pub(super) async fn run<T>(&self, tenant: K, wait: impl Future<Output = T>) -> T {
        let queue = self.queue(tenant);
        let _turn = queue.acquire().await;
        wait.await
    }

    /// Returns a tenant's queue, which exists while a job holds a reference to it.
    fn queue(&self, tenant: K) -> Arc<Semaphore> {
        self.queue_with(tenant, 1)
    }

    fn queue_with(&self, tenant: K, permits: usize) -> Arc<Semaphore> {
        let mut queues = self.0.lock();
        queues.get(&tenant).and_then(Weak::upgrade).unwrap_or_else(|| {
            let queue = Arc::new(Semaphore::new(permits));
            queues.retain(|_, queue| queue.strong_count() > 0);
            queues.insert(tenant, Arc::downgrade(&queue));
            queue
        })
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

/// The slots of a job, and its user's turn.
#[derive(Debug)]
pub(crate) struct QueueTurn {
    slots: OwnedSemaphorePermit,
    _user: Option<OwnedSemaphorePermit>,
}

impl From<OwnedSemaphorePermit> for QueueTurn {
    fn from(slots: OwnedSemaphorePermit) -> Self {
        Self { slots, _user: None }
    }
}

/// A number of slots, and the jobs that wait for them.
#[derive(Debug)]
pub(crate) struct FairQueue {
    size: QueueSize,
    slots: Arc<Semaphore>,
    places: Arc<CapacityPool>,
    turns: TenantTurns,
    user_turns: TenantTurns,
    /// The turns of each user within each tenant.
    own_turns: TenantTurns<(Tenant, Tenant)>,
    /// The jobs that each user may still start with [`Self::enter_leaving_slot`].
    user_shares: TenantTurns,
}

impl FairQueue {
    /// Creates an empty queue. `resource` names its jobs in the alarm.
    pub(crate) fn new(resource: &'static str, size: QueueSize) -> Self {
        Self {
            size,
            slots: Arc::new(Semaphore::new(size.slots as usize)),
            places: CapacityPool::new(resource, request_capacity(size.places)),
            turns: TenantTurns::default(),
            user_turns: TenantTurns::default(),
            own_turns: TenantTurns::default(),
            user_shares: TenantTurns::default(),
        }
    }

    pub(super) const fn has_one_slot(&self) -> bool {
        self.size.slots == 1
    }

    pub(crate) const fn pool(&self) -> &Arc<CapacityPool> {
        &self.places
    }

    /// Waits for the slots of a job. Returns `None` at the deadline, or if the tenant has no place.
    /// A user's only job needs no place, so that no other user can keep it out.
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
        Some(self.take_turn(tenant(), job, deadline).await?.slots)
    }

    /// Like [`Self::enter`], but one user's jobs leave a slot to the others. Anonymous callers cannot be
    /// told apart, so they can take all slots.
    pub(crate) async fn enter_leaving_slot(
        &self,
        tenant: Tenant,
        job: QueueSize,
        deadline: Instant,
    ) -> Option<QueueTurn> {
        let user = request_tenant::current_user();
        if user == Tenant::Unassigned {
            return self.enter(|| tenant, job, deadline).await.map(QueueTurn::from);
        }
        let max_jobs = self.size.slots.saturating_sub(1).max(1);
        let share = self.user_shares.queue_with(user, max_jobs as usize);
        let share = if let Ok(share) = Arc::clone(&share).try_acquire_owned() {
            share
        } else {
            let _place = self.places.acquire(tenant.clone(), job.places).ok()?;
            let waited = timeout_at(deadline, share.acquire_owned()).await;
            waited.inspect_err(|_| self.places.record_timeout()).ok()?.ok()?
        };
        Some(QueueTurn { slots: self.enter(|| tenant, job, deadline).await?, _user: Some(share) })
    }

    /// Like [`Self::enter`], but the user's next job starts to wait for slots only when the result is
    /// dropped. With one slot, that costs no concurrency, and a job waits for at most one job of each
    /// other user.
    pub(super) async fn take_turn(
        &self,
        tenant: Tenant,
        job: QueueSize,
        deadline: Instant,
    ) -> Option<QueueTurn> {
        let slots = job.slots.min(self.size.slots);
        let user = request_tenant::current_user();
        let user_queue = self.user_turns.queue(user.clone());
        let is_only_job = user != Tenant::Unassigned && Arc::strong_count(&user_queue) == 1;
        let places = self.places.acquire(tenant.clone(), job.places.min(self.size.places)).ok();
        if places.is_none() && !is_only_job {
            return None;
        }
        // A user's tenants take turns first, because many teams can share one account. The user's
        // turn comes before the tenant's, so that no job blocks a tenant while it waits for its user.
        let turn = self.own_turns.run((user, tenant.clone()), async {
            let user = user_queue.acquire_owned().await.ok()?;
            let slots = Arc::clone(&self.slots).acquire_many_owned(slots);
            Some(QueueTurn { slots: self.turns.run(tenant, slots).await.ok()?, _user: Some(user) })
        });
        let entered = Box::pin(timeout_at(deadline, turn)).await;
        entered.inspect_err(|_| self.places.record_timeout()).ok()?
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
            let job = QueueSize { slots: 1, places: 1 };
            let wait = Duration::from_millis(8500);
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

    #[tokio::test(start_paused = true)]
    async fn user_leaves_one_slot_to_others() {
        let queue = FairQueue::new("jobs", QueueSize { slots: 3, places: 70 });
        let enter = async |user: &str| {
            request_tenant::in_task(async {
                request_tenant::set(None, user);
                let job = QueueSize { slots: 1, places: 1 };
                let deadline = Instant::now() + Duration::from_secs(1);
                queue.enter_leaving_slot(request_tenant::current(), job, deadline).await
            })
            .await
        };
        let mut running = vec![enter("shop").await.unwrap(), enter("shop").await.unwrap()];
        assert!(enter("shop").await.is_none());
        assert!(enter("pay").await.is_some());
        running.pop();
        assert!(enter("shop").await.is_some());
        running.clear();
        for _ in 0..3 {
            running.push(enter("").await.unwrap());
        }
    }

    /// Starts a backlog of one-second jobs, and then one more job. Returns the second at which that
    /// job ends. Each job is a user and a namespace.
    async fn end_after(backlog: &[(&str, String)], last: (&str, &str)) -> Option<u64> {
        let queue = FairQueue::new("jobs", QueueSize { slots: 1, places: 70 });
        let start = Instant::now();
        let run = async |user: &str, namespace: &str| {
            request_tenant::in_task(async {
                request_tenant::set(Some(namespace), user);
                let job = QueueSize { slots: 1, places: 1 };
                let deadline = start + Duration::from_millis(8500);
                let _turn = queue.take_turn(request_tenant::current(), job, deadline).await?;
                sleep(Duration::from_secs(1)).await;
                Some(start.elapsed().as_secs())
            })
            .await
        };
        let backlog = join_all(backlog.iter().map(|(user, namespace)| run(user, namespace)));
        let last = async {
            sleep(Duration::from_millis(1)).await;
            run(last.0, last.1).await
        };
        tokio::join!(backlog, last).1
    }

    #[tokio::test(start_paused = true)]
    async fn backlog_in_many_namespaces_delays_another_user_by_one_job() {
        // The larger backlog also takes every place, including the reserves.
        for jobs in [20, 700] {
            let backlog: Vec<_> = (0..jobs).map(|it| ("ann", format!("team{}", it % 20))).collect();
            for namespace in ["pay", "team1", "team19"] {
                assert_eq!(end_after(&backlog, ("bob", namespace)).await, Some(2), "{namespace}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn namespaces_of_a_shared_account_take_turns() {
        let backlog = vec![("ci", "shop".to_owned()); 700];
        assert_eq!(end_after(&backlog, ("ci", "pay")).await, Some(3));
        assert_eq!(end_after(&backlog, ("ci", "shop")).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn users_of_one_namespace_delay_another_namespace_by_one_job() {
        let users: Vec<_> = (0..20).map(|it| it.to_string()).collect();
        let backlog: Vec<_> = users.iter().map(|it| (&**it, "shop".to_owned())).collect();
        assert_eq!(end_after(&backlog, ("bob", "pay")).await, Some(3));
    }
}
