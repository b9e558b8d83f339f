//! The file with this node's events. New lines are appended, and the file is replaced with the
//! retained events when it reaches its size limit. A failure to write it affects no client.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_raft::blocking::spawn_blocking;
use tokio::time::Instant;

use super::history::{EventHistory, MAX_BYTES};
use crate::platform::clock;

/// The released log target, which operators' filters name.
const LOG_TARGET: &str = "quorate::domain::naming::timeline::file";
const FILE_NAME: &str = "timeline.jsonl";
const MAX_FILE_BYTES: usize = 2 * MAX_BYTES;
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// The writer of the file.
pub(super) struct TimelineFile {
    path: PathBuf,
    bytes: usize,
    /// The time at which to replace the file, if it is incomplete or corrupt.
    repair_at: Option<Instant>,
}

impl TimelineFile {
    /// Reads the intact events of the file. Blocks.
    pub(super) fn open(directory: &Path) -> (Self, EventHistory) {
        let path = directory.join(FILE_NAME);
        let mut content = Vec::new();
        let read = File::open(&path)
            .and_then(|file| file.take(MAX_FILE_BYTES as u64).read_to_end(&mut content));
        let error = read.err().filter(|error| error.kind() != io::ErrorKind::NotFound);
        let mut history = EventHistory::default();
        let corrupt_lines = history.load(&String::from_utf8_lossy(&content));
        let is_damaged = corrupt_lines > 0 || error.is_some();
        if is_damaged {
            let error = error.map(|error| error.to_string());
            tracing::warn!(
                target: LOG_TARGET, corrupt_lines, error, "part of the service timeline is lost"
            );
            history.mark_dropped(clock::unix_ms());
        }
        (Self { path, bytes: content.len(), repair_at: is_damaged.then(Instant::now) }, history)
    }

    /// Writes the events that the file lacks.
    pub(super) async fn save(&mut self, history: &Mutex<EventHistory>) {
        let written = {
            let mut history = history.lock();
            let lines = history.take_unsaved();
            if self.repair_at.map_or(lines.is_empty(), |at| Instant::now() < at) {
                return;
            }
            let path = self.path.clone();
            self.bytes += lines.len();
            if self.repair_at.take().is_some() || self.bytes > MAX_FILE_BYTES {
                let content = history.encode();
                self.bytes = content.len();
                spawn_blocking(move || replace(&path, &content))
            } else {
                spawn_blocking(move || {
                    File::options()
                        .create(true)
                        .append(true)
                        .open(path)?
                        .write_all(lines.as_bytes())
                })
            }
        };
        if let Ok(Err(error)) = written.await {
            tracing::warn!(
                target: LOG_TARGET, %error, "cannot save the service timeline; will retry"
            );
            self.repair_at = Some(Instant::now() + RETRY_DELAY);
        }
    }
}

fn replace(path: &Path, content: &str) -> io::Result<()> {
    let temporary = path.with_extension("tmp");
    let replaced = File::create(&temporary).and_then(|mut file| {
        file.write_all(content.as_bytes())?;
        file.sync_data()?;
        fs::rename(&temporary, path)
    });
    // A partial copy would take the last free space from the Raft log.
    replaced.inspect_err(|_| drop(fs::remove_file(&temporary)))
}
