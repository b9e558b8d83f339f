//! Event trace of a run. Its hash verifies determinism, and its last lines are printed on failure.

use std::collections::VecDeque;
use std::fmt;
use std::hash::{DefaultHasher, Hasher};

use parking_lot::Mutex;
use tokio::time::Instant;

/// Number of lines retained for a failure report.
const TAIL_LINES: usize = 400;

#[derive(Debug)]
pub(crate) struct Trace {
    start: Instant,
    inner: Mutex<TraceState>,
}

#[derive(Debug)]
struct TraceState {
    hasher: DefaultHasher,
    lines: u64,
    tail: VecDeque<String>,
    /// All lines, if `QUORATE_SIM_TRACE` is set.
    all: Option<Vec<String>>,
}

impl Trace {
    pub(crate) fn new() -> Self {
        let all = std::env::var_os("QUORATE_SIM_TRACE").map(|_| Vec::new());
        let (hasher, tail) = (DefaultHasher::new(), VecDeque::new());
        let inner = Mutex::new(TraceState { hasher, lines: 0, tail, all });
        Self { start: Instant::now(), inner }
    }

    /// Returns the simulated time since the start of the run.
    pub(crate) fn elapsed(&self) -> std::time::Duration {
        self.start.elapsed()
    }

    pub(crate) fn line(&self, message: fmt::Arguments<'_>) {
        let line = format!("{:>9.3} {message}", self.elapsed().as_secs_f64());
        let mut inner = self.inner.lock();
        inner.hasher.write(line.as_bytes());
        inner.lines += 1;
        if let Some(all) = &mut inner.all {
            all.push(line.clone());
        }
        if inner.tail.len() == TAIL_LINES {
            inner.tail.pop_front();
        }
        inner.tail.push_back(line);
    }

    /// Returns the hash and the number of lines so far.
    pub(crate) fn hash(&self) -> (u64, u64) {
        let inner = self.inner.lock();
        (inner.hasher.finish(), inner.lines)
    }

    pub(crate) fn tail(&self) -> String {
        let inner = self.inner.lock();
        inner.tail.iter().flat_map(|line| [line.as_str(), "\n"]).collect()
    }

    /// Writes all lines to the file that `QUORATE_SIM_TRACE` names.
    pub(crate) fn write(&self) {
        if let (Some(all), Some(path)) =
            (&self.inner.lock().all, std::env::var_os("QUORATE_SIM_TRACE"))
        {
            std::fs::write(path, all.join("\n")).expect("write the trace");
        }
    }
}

/// Returns a short hash of `bytes` for use in a trace line. Leaves out the name of the run's
/// directory, which differs between runs and appears in the paths of a key report.
pub(crate) fn digest(bytes: &[u8], dir: &std::path::Path) -> u64 {
    let mut hasher = DefaultHasher::new();
    let (name, mut start) = (dir.as_os_str().as_encoded_bytes(), 0);
    for at in memchr::memmem::find_iter(bytes, name) {
        hasher.write(&bytes[start..at]);
        start = at + name.len();
    }
    hasher.write(&bytes[start..]);
    hasher.finish() & 0xffff_ffff
}

/// Adds a line to the trace of a world.
macro_rules! trace {
    ($world:expr, $($what:tt)*) => {
        $world.trace.line(format_args!($($what)*))
    };
}
pub(crate) use trace;

/// Like [`trace`], except in runs with real SDKs, whose idle minutes would fill the trace with calls.
macro_rules! trace_call {
    ($world:expr, $($what:tt)*) => {
        if $world.plan.discovery.is_none() {
            $world.trace.line(format_args!($($what)*));
        }
    };
}
pub(crate) use trace_call;
