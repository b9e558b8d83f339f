//! Cancels a long scan when its client disconnects.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A guard that the request holds. Dropping it cancels the scan.
#[derive(Debug, Default)]
pub(crate) struct Waited(Arc<AtomicBool>);

/// The cancellation flag that a scan checks.
#[derive(Debug)]
pub(crate) struct IsWaited(Arc<AtomicBool>);

impl Waited {
    pub(crate) fn watch(&self) -> IsWaited {
        IsWaited(Arc::clone(&self.0))
    }
}

impl Drop for Waited {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl IsWaited {
    pub(crate) fn holds(&self) -> bool {
        !self.0.load(Ordering::Relaxed)
    }

    /// Yields the items until the scan is canceled.
    pub(crate) fn during<I: IntoIterator>(&self, all: I) -> impl Iterator<Item = I::Item> {
        all.into_iter().take_while(|_| self.holds())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_walk_ends_when_nobody_waits() {
        let waited = Waited::default();
        let is_waited = waited.watch();
        let mut waited = Some(waited);
        let seen: Vec<_> =
            is_waited.during(1..).inspect(|at| drop(waited.take_if(|_| *at == 3))).collect();
        assert_eq!(seen, [1, 2, 3]);
        assert_eq!(is_waited.during([1]).count(), 0);
    }
}
