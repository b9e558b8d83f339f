//! Polls for a condition with a timeout.

use std::time::{Duration, Instant};

use anyhow::bail;

/// Calls `attempt` every millisecond until it returns a value.
///
/// # Errors
/// Fails if `attempt` fails or returns no value within `timeout`.
pub(crate) fn until<T>(
    description: &str,
    timeout: Duration,
    mut attempt: impl FnMut() -> anyhow::Result<Option<T>>,
) -> anyhow::Result<T> {
    let deadline = Instant::now() + timeout;
    loop {
        if let Some(found) = attempt()? {
            return Ok(found);
        }
        if Instant::now() >= deadline {
            bail!("timed out after {timeout:?} waiting for {description}");
        }
        std::thread::sleep(Duration::from_millis(1));
    }
}
