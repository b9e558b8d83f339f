//! Helpers that wait for a condition with a deadline. Tests use them instead of sleeping.

use std::fmt::Debug;
use std::future::Future;
use std::pin::pin;
use std::time::{Duration, Instant};

/// Time limit for a node to become ready. It allows a debug build on a busy machine to start, elect
/// a leader and catch up.
pub(crate) const READY_TIMEOUT: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Polls `condition` every 20 ms until it returns a value. Panics after `deadline`.
#[track_caller]
pub(crate) fn wait_until<T, F>(
    description: &str,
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
                "{caller}: timed out after {deadline:?} waiting for {description}"
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Asserts every 20 ms that `condition` holds, until `duration` has passed. Use it to check that
/// something does not happen, since there is no event to wait for.
pub(crate) async fn assert_holds<F>(
    description: &str,
    duration: Duration,
    mut condition: impl FnMut() -> F,
) where
    F: Future<Output = bool>,
{
    let started = Instant::now();
    while started.elapsed() < duration {
        assert!(
            condition().await,
            "condition no longer holds: {description} (after {:?})",
            started.elapsed()
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Polls every 20 ms until the result equals `want`. After the deadline, panics with the last
/// result. Use it for results aggregated from several nodes, which omit a node that responds too
/// slowly.
#[track_caller]
pub(crate) fn wait_until_eq<T: PartialEq + Debug, F: Future<Output = T>>(
    want: T,
    mut fetch: impl FnMut() -> F,
) -> impl Future<Output = ()> {
    let caller = std::panic::Location::caller();
    async move {
        let started = Instant::now();
        loop {
            let actual = fetch().await;
            if actual == want {
                return;
            }
            assert!(
                started.elapsed() < READY_TIMEOUT,
                "{caller}: got {actual:?}, expected {want:?}"
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Awaits `event` and returns its output, the elapsed time, and the longest time by which a 10 ms
/// timer fired late meanwhile. That delay measures how busy the machine was, so add it to any upper
/// bound on the elapsed time.
pub(crate) async fn timed<T>(event: impl Future<Output = T>) -> (T, Duration, Duration) {
    let (started, mut scheduling_delay) = (tokio::time::Instant::now(), Duration::ZERO);
    let mut event = pin!(event);
    loop {
        let due = tokio::time::Instant::now() + Duration::from_millis(10);
        let ended = tokio::select! {
            biased;
            value = &mut event => Some(value),
            () = tokio::time::sleep_until(due) => None,
        };
        scheduling_delay = scheduling_delay.max(due.elapsed());
        if let Some(value) = ended {
            return (value, started.elapsed(), scheduling_delay);
        }
    }
}

/// Awaits `event`. Panics after `deadline`.
#[track_caller]
pub(crate) fn within<T>(
    description: &str,
    deadline: Duration,
    event: impl Future<Output = T>,
) -> impl Future<Output = T> {
    let caller = std::panic::Location::caller();
    async move {
        tokio::time::timeout(deadline, event).await.unwrap_or_else(|_| {
            panic!("{caller}: timed out after {deadline:?} waiting for {description}")
        })
    }
}
