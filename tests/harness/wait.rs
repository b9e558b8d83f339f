//! Helpers that wait for a condition with a deadline. Tests use them instead of sleeping.

use std::fmt::Debug;
use std::future::Future;
use std::pin::pin;
use std::time::{Duration, Instant};

/// Long enough for a debug build on a busy machine to start, elect and catch up.
pub(crate) const READY: Duration = Duration::from_secs(30);

const EVERY: Duration = Duration::from_millis(20);

/// Polls `condition` every 20 ms until it returns a value. Panics after `deadline`.
#[track_caller]
pub(crate) fn wait_until<T, F>(
    what: &str,
    deadline: Duration,
    mut condition: impl FnMut() -> F,
) -> impl Future<Output = T>
where
    F: Future<Output = Option<T>>,
{
    let caller = std::panic::Location::caller();
    async move {
        let started = Instant::now();
        loop {
            if let Some(value) = condition().await {
                return value;
            }
            assert!(
                started.elapsed() < deadline,
                "{caller}: timed out after {deadline:?} waiting for {what}"
            );
            tokio::time::sleep(EVERY).await;
        }
    }
}

/// Asserts every 20 ms, for the duration `time`, that `condition` holds. Use it to check that
/// something does not happen, since there is no event to wait for.
pub(crate) async fn stays<F>(what: &str, time: Duration, mut condition: impl FnMut() -> F)
where
    F: Future<Output = bool>,
{
    let started = Instant::now();
    while started.elapsed() < time {
        assert!(
            condition().await,
            "condition no longer holds: {what} (after {:?})",
            started.elapsed()
        );
        tokio::time::sleep(EVERY).await;
    }
}

/// Polls every 20 ms until the result equals `want`. After the deadline, panics with the last
/// result. Use it for results aggregated from several nodes, which omit a node that responds too
/// slowly.
#[track_caller]
pub(crate) fn until_is<T: PartialEq + Debug, F: Future<Output = T>>(
    want: T,
    mut ask: impl FnMut() -> F,
) -> impl Future<Output = ()> {
    let caller = std::panic::Location::caller();
    async move {
        let started = Instant::now();
        loop {
            let got = ask().await;
            if got == want {
                return;
            }
            assert!(started.elapsed() < READY, "{caller}: got {got:?}, expected {want:?}");
            tokio::time::sleep(EVERY).await;
        }
    }
}

/// Awaits `event` and returns its output, the elapsed time, and the worst scheduling delay of a 10
/// ms timer in that time. Add the delay to any upper bound on the elapsed time.
pub(crate) async fn timed<T>(event: impl Future<Output = T>) -> (T, Duration, Duration) {
    let (begun, mut late) = (tokio::time::Instant::now(), Duration::ZERO);
    let mut event = pin!(event);
    loop {
        let due = tokio::time::Instant::now() + Duration::from_millis(10);
        let ended = tokio::select! {
            biased;
            value = &mut event => Some(value),
            () = tokio::time::sleep_until(due) => None,
        };
        late = late.max(due.elapsed());
        if let Some(value) = ended {
            return (value, begun.elapsed(), late);
        }
    }
}

/// Awaits `event`. Panics after `deadline`.
#[track_caller]
pub(crate) fn within<T>(
    what: &str,
    deadline: Duration,
    event: impl Future<Output = T>,
) -> impl Future<Output = T> {
    let caller = std::panic::Location::caller();
    async move {
        tokio::time::timeout(deadline, event)
            .await
            .unwrap_or_else(|_| panic!("{caller}: timed out after {deadline:?} waiting for {what}"))
    }
}
