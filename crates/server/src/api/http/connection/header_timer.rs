//! The timer for a connection's header timeout.
//!
//! hyper starts a timer for every request, and adding or removing one takes the runtime's timer
//! lock. Postponing a timer takes no lock, so each connection reuses one.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use hyper::rt::{Sleep, Timer};
use parking_lot::Mutex;

/// A timer whose sleeps all end at the last deadline set. An HTTP/1 connection has one at a time.
#[derive(Clone)]
pub(super) struct HeaderTimer(Arc<Mutex<Pin<Box<tokio::time::Sleep>>>>);

impl HeaderTimer {
    pub(super) fn new() -> Self {
        Self(Arc::new(Mutex::new(Box::pin(tokio::time::sleep(Duration::ZERO)))))
    }
}

impl Timer for HeaderTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        self.sleep_until(self.now() + duration)
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        self.0.lock().as_mut().reset(deadline.into());
        Box::pin(self.clone())
    }

    fn now(&self) -> Instant {
        tokio::time::Instant::now().into()
    }
}

impl Future for HeaderTimer {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        self.0.lock().as_mut().poll(context)
    }
}

impl Sleep for HeaderTimer {}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn every_request_gets_the_full_timeout() {
        let timer = HeaderTimer::new();
        let timeout = Duration::from_secs(10);
        // A long poll outlasts the timeout of its own headers.
        for response_seconds in [1, 30] {
            drop(timer.sleep(timeout));
            tokio::time::sleep(Duration::from_secs(response_seconds)).await;
            let started = timer.now();
            timer.sleep(timeout).await;
            assert_eq!(timer.now().duration_since(started).as_secs(), 10);
        }
    }
}
