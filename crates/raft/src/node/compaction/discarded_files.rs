//! Deletes discarded files slowly, so that the log's fsyncs are not delayed.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::file_io::{is_fd_exhausted, slow_delete};

use crate::log::{LogHandle, SpaceLevel};
use crate::node::tasks::NodeTasks;

/// Interval at which the directories are searched for discarded files.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Pause after each step of deleting a large file, so that the log's fsyncs are not delayed.
const DELETE_THROTTLE_DELAY: Duration = Duration::from_millis(100);

/// Deletes the discarded files in these directories, including those left by an earlier
/// process.
pub(crate) async fn delete_discarded_files(
    log: LogHandle,
    tasks: Arc<NodeTasks>,
    dirs: Vec<PathBuf>,
) {
    let mut has_failed = false;
    while !tasks.is_stopping() {
        let log = log.clone();
        let node_tasks = Arc::clone(&tasks);
        let dirs = dirs.clone();
        let delete_discarded_files = move || {
            let mut throttle = || {
                // Pause only while the disk has space. On a full disk, the log is waiting for the
                // space that this deletion frees, and has no fsyncs that could be delayed.
                if log.space() == SpaceLevel::Enough {
                    node_tasks.host().pause(DELETE_THROTTLE_DELAY);
                }
                let is_stopping = node_tasks.is_stopping();
                if is_stopping { Err(io::ErrorKind::Interrupted.into()) } else { Ok(()) }
            };
            dirs.iter().try_for_each(|dir| slow_delete::delete_discarded(dir, &mut throttle))
        };
        match tasks.host().run_blocking(delete_discarded_files).await.flatten() {
            Ok(()) => has_failed = false,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return,
            // Retry without a warning, because a lack of file descriptors is temporary.
            Err(error) if is_fd_exhausted(&error) => {}
            Err(error) => {
                if !std::mem::replace(&mut has_failed, true) {
                    tracing::warn!(%error, "failed to delete discarded files; retrying");
                }
            }
        }
        if !tasks.sleep(CHECK_INTERVAL).await {
            return;
        }
    }
}
