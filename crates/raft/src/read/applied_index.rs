//! Lets tasks wait until this node has applied a revision. They wake in revision order, at O(log n)
//! each.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use quorate_core::time::Revision;
use tokio::sync::oneshot;

#[derive(Debug, Default)]
struct RevisionWaiters {
    applied: Revision,
    next: u64,
    waiting: BTreeMap<(Revision, u64), oneshot::Sender<()>>,
}

/// The applied revision, and the tasks that wait for later ones.
#[derive(Debug, Default)]
pub(crate) struct AppliedIndex {
    waiters: Mutex<RevisionWaiters>,
}

/// A guard that removes a canceled waiter.
struct WaiterGuard<'a>(&'a AppliedIndex, (Revision, u64));

impl Drop for WaiterGuard<'_> {
    fn drop(&mut self) {
        self.0.waiters.lock().waiting.remove(&self.1);
    }
}

impl AppliedIndex {
    /// Records that everything up to `revision` is applied, and wakes the waiters.
    pub(crate) fn advance(&self, revision: Revision) {
        let mut waiters = self.waiters.lock();
        waiters.applied = waiters.applied.max(revision);
        while let Some(entry) = waiters.waiting.first_entry() {
            if entry.key().0 > revision {
                break;
            }
            if entry.remove().send(()).is_err() {
                // The waiter was just canceled.
                continue;
            }
        }
    }

    /// Returns the applied revision.
    pub(crate) fn applied(&self) -> Revision {
        self.waiters.lock().applied
    }

    /// Resolves once `revision` is applied.
    pub(crate) async fn wait_for(&self, revision: Revision) {
        let (sender, receiver) = oneshot::channel();
        let key = {
            let mut waiters = self.waiters.lock();
            if waiters.applied >= revision {
                return;
            }
            waiters.next += 1;
            let key = (revision, waiters.next);
            waiters.waiting.insert(key, sender);
            key
        };
        let guard = WaiterGuard(self, key);
        drop(receiver.await);
        drop(guard);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn waiters_wake_in_revision_order() {
        let progress = AppliedIndex::default();
        progress.advance(Revision(3));
        progress.wait_for(Revision(3)).await;
        let five = progress.wait_for(Revision(5));
        let nine = progress.wait_for(Revision(9));
        tokio::pin!(five, nine);
        assert!(futures_util::poll!(&mut five).is_pending());
        assert!(futures_util::poll!(&mut nine).is_pending());
        progress.advance(Revision(6));
        five.await;
        assert!(futures_util::poll!(&mut nine).is_pending());
        assert_eq!(progress.waiters.lock().waiting.len(), 1);
        tokio::time::timeout(std::time::Duration::ZERO, nine.as_mut()).await.unwrap_err();
    }
}
