//! Polls for a condition with a timeout.

use std::time::{Duration, Instant};

use anyhow::bail;

/// Calls `attempt` every millisecond until it returns a value.
///
/// # Errors
/// Fails if `attempt` fails or returns no value within `patience`.
pub(crate) fn until<T>(
    what: &str,
    patience: Duration,
    mut attempt: impl FnMut() -> anyhow::Result<Option<T>>,
) -> anyhow::Result<T> {
    let deadline = Instant::now() + patience;
    loop {
        if let Some(found) = attempt()? {
            return Ok(found);
        }
        if Instant::now() >= deadline {
            bail!("timed out after {patience:?} waiting for {what}");
        }
        std::thread::sleep(Duration::from_millis(1));
    }
}
