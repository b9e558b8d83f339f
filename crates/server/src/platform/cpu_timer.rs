//! Limits a computation by CPU time, so that a busy or throttled node accepts the same input as an
//! idle one.

use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

/// A timer for the thread that starts it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CpuTimer {
    started: Instant,
    used_before: Duration,
}

impl CpuTimer {
    pub(crate) fn start() -> Self {
        Self { started: Instant::now(), used_before: thread_time() }
    }

    /// Returns whether this thread has used more CPU time than `limit` since the start.
    pub(crate) fn exceeds(&self, limit: Duration) -> bool {
        // The elapsed time is an upper bound, and needs no system call.
        self.started.elapsed() > limit && thread_time().saturating_sub(self.used_before) > limit
    }
}

fn thread_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timer_counts_work_but_not_waiting() {
        let timer = CpuTimer::start();
        let limit = Duration::from_millis(100);
        std::thread::sleep(2 * limit);
        assert!(!timer.exceeds(limit));
        while !timer.exceeds(limit) {
            assert!(timer.started.elapsed() < Duration::from_secs(60), "the timer never expired");
        }
    }
}
