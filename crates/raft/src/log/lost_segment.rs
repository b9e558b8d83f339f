//! Finds an older segment that was deleted, moved or replaced while the log is open. The log can still
//! read it, but a restart would fail.

use std::path::PathBuf;
use std::sync::Arc;

use quorate_core::file_io::is_at_path;

use super::LogHandle;
use crate::types::LogIndex;

/// A segment that the log needs, and that is no longer at its path.
pub(crate) struct LostSegment {
    pub(crate) path: PathBuf,
    /// The index through which the log must be purged so that it no longer needs the segment.
    pub(crate) last_index: LogIndex,
}

impl LogHandle {
    /// Returns the newest of the lost segments that precede the current one.
    pub(crate) async fn lost_segment(&self) -> Option<LostSegment> {
        let older = self.shared.state.lock().older_segments();
        if older.is_empty() || self.shared.host.is_simulated() {
            return None;
        }
        let find =
            move || older.into_iter().rfind(|it| is_at_path(&it.file, &it.path) == Some(false));
        let lost = self.shared.host.run_blocking(find).await.ok()??;
        // A purge may have deleted the segment in the meantime.
        let state = self.shared.state.lock();
        let last_index = state.last_index_through(|it| std::ptr::eq(it, Arc::as_ptr(&lost)))?;
        (!state.has_purged(last_index)).then(|| LostSegment { path: lost.path.clone(), last_index })
    }
}
