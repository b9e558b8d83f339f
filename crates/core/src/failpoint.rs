//! Failpoints that abort the process, so that tests can check crash recovery. They are used by the
//! cluster's crash and backup tests and by the history compaction tests. Release builds compile
//! them out.

/// Aborts the process if `QUORATE_CRASH_AT` names this failpoint. `name` aborts on the first hit,
/// `name:3` on the third.
#[cfg(debug_assertions)]
pub fn point(name: &str) {
    use std::sync::OnceLock;
    use std::sync::atomic::{AtomicU64, Ordering};

    static TARGET: OnceLock<Option<(String, AtomicU64)>> = OnceLock::new();
    let wanted = TARGET.get_or_init(|| {
        let text = std::env::var("QUORATE_CRASH_AT").ok()?;
        let (name, count) = text.split_once(':').unwrap_or((&text, "1"));
        Some((name.to_owned(), AtomicU64::new(count.parse().ok()?)))
    });
    if let Some((wanted, left)) = wanted
        && wanted == name
        && left.fetch_sub(1, Ordering::SeqCst) == 1
    {
        tracing::error!(name, "aborting at the configured crash point");
        std::process::abort();
    }
}

/// Does nothing in a release build.
#[cfg(not(debug_assertions))]
#[inline(always)]
pub const fn point(_name: &str) {}
