//! The space on the file system of a node's data directory.

use std::time::Duration;

use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};

use crate::platform::blocking::FileThreads;

static READERS: FileThreads = FileThreads::new(1);

/// Shorter than a peer query's timeout, so that a node with a stalled disk still responds.
const TIMEOUT: Duration = Duration::from_millis(500);

/// The space on the file system of a node's data directory, as df reports it.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct DiskSpace {
    /// Includes the files of other programs.
    used_bytes: u64,
    /// Excludes the blocks that are reserved for root.
    free_bytes: u64,
}

/// Returns this node's disk space, or `None` if the file system does not report it in time.
pub(crate) async fn measure(node: &Node) -> Option<DiskSpace> {
    let directory = node.data_dir();
    let read = READERS.run(move || rustix::fs::statvfs(directory.as_path()).ok());
    let Ok(Ok(Some(stats))) = tokio::time::timeout(TIMEOUT, read).await else { return None };
    let used_blocks = stats.f_blocks.saturating_sub(stats.f_bfree);
    let space = DiskSpace {
        used_bytes: used_blocks.saturating_mul(stats.f_frsize),
        free_bytes: stats.f_bavail.saturating_mul(stats.f_frsize),
    };
    (stats.f_blocks > 0).then_some(space)
}
