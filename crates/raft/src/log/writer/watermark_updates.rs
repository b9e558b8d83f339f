//! Keeps the watermark at the durable end of the log.

use futures_util::FutureExt;

use super::LogWriter;
use crate::log::LogError;
use crate::log::watermark::WatermarkRecord;

impl LogWriter {
    /// Raises the watermark to the records that were just fsynced.
    pub(super) async fn raise_watermark(&self) -> Result<(), LogError> {
        let last = self.last;
        let vote = self.segment_state.vote;
        self.update_watermark(move |record| record.advance(last, vote)).await
    }

    /// Lowers the watermark before a truncation is written, so that the truncation is not mistaken
    /// for damage.
    pub(super) async fn lower_watermark(&self) -> Result<(), LogError> {
        let last = self.last;
        self.update_watermark(move |record| record.last = record.last.min(last)).await
    }

    async fn update_watermark(
        &self,
        change: impl Fn(&mut WatermarkRecord) + Copy + Send,
    ) -> Result<(), LogError> {
        let Some(watermark) = self.shared.watermark.get() else { return Ok(()) };
        let before = watermark.record();
        self.retry("write the watermark of", move || watermark.update(change)).await?;
        let after = watermark.record();
        if after.vote != before.vote || after.last < before.last {
            let sync = self.disk.host.sync_delay().map(|()| watermark.sync());
            self.shared
                .timed(sync)
                .await
                .map_err(|e| LogError::io(watermark.path(), "fsync", e))?;
        }
        Ok(())
    }
}
