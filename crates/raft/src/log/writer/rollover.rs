//! Moves the writer to the next segment. A file that disappears meanwhile does not fail the log,
//! because that would stop a node whose memory may hold the only copy of the data.

use std::io;

use quorate_core::failpoint;

use super::LogWriter;
use crate::log::LogError;
use crate::log::record::{PendingRecord, RecordKind};
use crate::log::segment::PreallocatedFile;

impl LogWriter {
    /// Ends the current segment with a seal record, and continues in the next one.
    pub(super) async fn roll(&mut self) -> Result<(), LogError> {
        self.write().await?;
        // Get the next file before writing the seal, so that the current segment is not sealed
        // while the disk has no space for another.
        let preallocated = self.next_file().await?;
        let synced = self.offset_to_u32(self.synced)?;
        let seal = PendingRecord::control(RecordKind::Seal, None);
        seal.encode_into(&mut self.batch.buffer, self.segment.seed, synced);
        self.write().await?;
        self.sync().await?;
        failpoint::point("log-roll-sealed");
        self.continue_in(preallocated).await
    }

    /// Waits until both the current segment and the file for the next one are at their paths.
    pub(super) async fn next_file(&mut self) -> Result<PreallocatedFile, LogError> {
        loop {
            let taken = self.preallocator.take(|| !self.shared.queue.is_stopping()).await?;
            self.await_segment().await?;
            match taken {
                Some(file) if !self.disk.is_missing(&file.file, &file.path) => return Ok(file),
                Some(missing) => self.preallocator.replace(&missing),
                None if self.shared.queue.is_stopping() => return Err(LogError::Stopped),
                None => {}
            }
        }
    }

    /// Makes a file from [`Self::next_file`] the current segment, or another if that one disappears.
    pub(super) async fn continue_in(&mut self, mut file: PreallocatedFile) -> Result<(), LogError> {
        loop {
            match self.install(&file).await {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    self.preallocator.replace(&file);
                    file = self.next_file().await?;
                }
                installed => return installed,
            }
        }
    }
}
