//! Samples the anonymous memory of a process. The kernel records a peak only for the resident
//! memory, which includes the pages of the binary and of mapped files.

use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::Duration;

use crate::process;

const INTERVAL: Duration = Duration::from_millis(10);

/// A thread that samples until this value is finished or dropped.
pub(crate) struct AnonymousPeak {
    stop: SyncSender<()>,
    thread: JoinHandle<anyhow::Result<u64>>,
}

impl AnonymousPeak {
    pub(crate) fn watch(pid: u32) -> Self {
        let (stop, stopped) = sync_channel(0);
        let thread = std::thread::spawn(move || {
            let mut peak = process::memory(pid)?.anonymous_bytes;
            loop {
                let is_last = stopped.recv_timeout(INTERVAL) != Err(RecvTimeoutError::Timeout);
                peak = peak.max(process::memory(pid)?.anonymous_bytes);
                if is_last {
                    return Ok(peak);
                }
            }
        });
        Self { stop, thread }
    }

    /// Returns the highest sample, in bytes.
    pub(crate) fn finish(self) -> anyhow::Result<u64> {
        drop(self.stop);
        self.thread.join().map_err(|_| anyhow::anyhow!("the sampling thread panicked"))?
    }
}
