//! Failpoints that abort the process or panic in a task, so that tests can check the recovery.
//! Tests can also lower fixed limits. Release builds compile both out.

/// Returns `default`, unless this is a debug build and `QUORATE_TEST_BOUNDS` has a value for `name`,
/// as in `events=100,ended-rollouts=5`. Apply must not depend on the result.
#[must_use]
pub fn bound<T: std::str::FromStr>(name: &str, default: T) -> T {
    if !cfg!(debug_assertions) {
        return default;
    }
    let bounds = std::env::var("QUORATE_TEST_BOUNDS").unwrap_or_default();
    let value = bounds.split(',').find_map(|it| it.strip_prefix(name)?.strip_prefix('='));
    value.and_then(|value| value.parse().ok()).unwrap_or(default)
}

/// Aborts the process if [`is_due`] returns true.
pub fn point(name: &str) {
    if is_due(name) {
        std::process::abort();
    }
}

/// Returns whether `QUORATE_CRASH_AT` names this hit of a failpoint. `name` selects the first hit,
/// `name:3` the third.
#[cfg(debug_assertions)]
#[must_use]
pub fn is_due(name: &str) -> bool {
    use std::sync::OnceLock;
    use std::sync::atomic::{AtomicU64, Ordering};

    static TARGET: OnceLock<Option<(String, AtomicU64)>> = OnceLock::new();
    let wanted = TARGET.get_or_init(|| {
        let text = std::env::var("QUORATE_CRASH_AT").ok()?;
        let (name, count) = text.split_once(':').unwrap_or((&text, "1"));
        Some((name.to_owned(), AtomicU64::new(count.parse().ok()?)))
    });
    wanted.as_ref().is_some_and(|(it, left)| it == name && left.fetch_sub(1, Ordering::SeqCst) == 1)
}

/// Returns false in a release build.
#[cfg(not(debug_assertions))]
#[must_use]
pub const fn is_due(_name: &str) -> bool {
    false
}
