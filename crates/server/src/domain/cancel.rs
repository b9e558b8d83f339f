//! Cancels a long scan when its client disconnects.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A guard that the request holds. Dropping it cancels the scan.
#[derive(Debug, Default)]
pub(crate) struct CancelGuard(Arc<AtomicBool>);

/// The cancellation flag that a scan checks.
#[derive(Debug)]
pub(crate) struct Cancellation(Arc<AtomicBool>);

impl CancelGuard {
    pub(crate) fn cancellation(&self) -> Cancellation {
        Cancellation(Arc::clone(&self.0))
    }
}

impl Drop for CancelGuard {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Cancellation {
    pub(crate) fn is_active(&self) -> bool {
        !self.0.load(Ordering::Relaxed)
    }

    /// Yields the items until the scan is canceled.
    pub(crate) fn until_canceled<I: IntoIterator>(&self, all: I) -> impl Iterator<Item = I::Item> {
        all.into_iter().take_while(|_| self.is_active())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scan_stops_when_guard_is_dropped() {
        let guard = CancelGuard::default();
        let cancellation = guard.cancellation();
        let mut guard = Some(guard);
        let seen: Vec<_> = cancellation
            .until_canceled(1..)
            .inspect(|at| drop(guard.take_if(|_| *at == 3)))
            .collect();
        assert_eq!(seen, [1, 2, 3]);
        assert_eq!(cancellation.until_canceled([1]).count(), 0);
    }
}
