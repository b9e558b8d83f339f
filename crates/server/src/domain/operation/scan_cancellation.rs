//! Cancels a long scan when its client disconnects.

use tokio_util::sync::{CancellationToken, DropGuard};

/// A guard that the request holds. Dropping it cancels the scan.
#[derive(Debug)]
pub(crate) struct CancelGuard(DropGuard);

/// The scan's side of a cancellation token, which it can check but not cancel.
#[derive(Debug)]
pub(crate) struct Cancellation(CancellationToken);

impl Default for CancelGuard {
    fn default() -> Self {
        Self(CancellationToken::new().drop_guard())
    }
}

impl CancelGuard {
    pub(crate) fn cancellation(&self) -> Cancellation {
        Cancellation(self.0.token().clone())
    }
}

impl Cancellation {
    pub(crate) fn is_active(&self) -> bool {
        !self.0.is_cancelled()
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
