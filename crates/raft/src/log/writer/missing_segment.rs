//! Stalls the writer while its segment is missing.
//!
//! An open file accepts writes and fsyncs after it was deleted, but a restart would lose them. The
//! writer therefore waits for the file to return, as it would wait for a stalled disk. Only the writer
//! changes the current segment, so a rollover or a purge cannot look like a loss.

use std::time::Duration;

use quorate_core::file_io::is_at_path;
use tokio::time::Instant;

use super::LogWriter;
use crate::log::LogError;

/// Interval at which the segment's path is checked. A check for each batch would slow every write.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

impl LogWriter {
    /// Returns the interval of the checks, or `None` in a simulation, whose files never disappear.
    pub(super) fn check_interval(&self) -> Option<Duration> {
        (!self.disk.host.is_simulated()).then_some(CHECK_INTERVAL)
    }

    /// Calls [`Self::await_segment`] once per interval.
    pub(super) async fn check_segment_if_due(&mut self) -> Result<(), LogError> {
        if self.check_interval().is_some_and(|interval| self.checked_at.elapsed() >= interval) {
            self.await_segment().await?;
        }
        Ok(())
    }

    /// Returns when the current segment is at its path, or [`LogError::Stopped`] if the log stops first.
    pub(super) async fn await_segment(&mut self) -> Result<(), LogError> {
        let segment = &self.segment;
        if self.disk.is_missing(&segment.file, &segment.path) || self.disk.is_dir_missing(&self.dir)
        {
            self.shared.latency.lock().missing_segment = Some(segment.path.clone());
            while !self.has_segment_returned() {
                if self.shared.queue.is_stopping() {
                    return Err(LogError::Stopped);
                }
                self.shared.queue.pause(CHECK_INTERVAL).await;
            }
            self.shared.latency.lock().missing_segment = None;
        }
        self.checked_at = Instant::now();
        Ok(())
    }

    fn has_segment_returned(&self) -> bool {
        let Self { disk, dir, segment, .. } = self;
        if disk.is_dir_missing(dir) {
            disk.follow_segment(dir, &segment.file, &segment.path);
        }
        is_at_path(&segment.file, &segment.path) == Some(true) && !disk.is_dir_missing(dir)
    }
}
