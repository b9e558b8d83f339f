//! Opens a member's log, and starts a repair if the log has lost records.

use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

use super::corruption::LogCorruption;
use super::watermark::{RepairFloor, WATERMARK_FILE, Watermark, WatermarkOwner, WatermarkRecord};
use super::{LogError, LogHandle, LogOptions, LogStore, segment};
use crate::host::Host;
use crate::types::{LogId, Vote, describe_position};

/// The subdirectory of the log that keeps the segments of a corrupt log until the repair ends.
pub(crate) const DAMAGED_DIR: &str = "damaged";

/// The facts about a node that decide how damage to its log is handled.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LogOwner {
    pub(crate) process: WatermarkOwner,
    /// Whether the node belongs to a cluster, and must therefore have a log.
    pub(crate) is_member: bool,
    /// Whether the settings name other nodes. Used only without a watermark.
    pub(crate) has_peers: bool,
}

/// An open log with its watermark.
pub(crate) struct CheckedLog {
    pub(crate) store: LogStore,
    pub(crate) handle: LogHandle,
    pub(crate) watermark: Arc<Watermark>,
    /// A description of the entries that the only voter has lost, which no peer can replace.
    pub(crate) permanent_loss: Option<String>,
}

/// Describes the records that a log lacks, if it is behind its watermark.
pub(crate) fn describe_loss(
    record: &WatermarkRecord,
    last: Option<LogId>,
    vote: Option<Vote>,
) -> Option<String> {
    if last >= record.last {
        return record.is_ahead_of(last, vote).then(|| "the latest vote is missing".to_owned());
    }
    let (last, durable) = (describe_position(last), describe_position(record.last));
    Some(format!(
        "entries are missing: the last entry is {last}, but the log had reached {durable}"
    ))
}

/// Opens the log of a data directory and compares it with its watermark. Blocking.
///
/// # Errors
/// Fails like [`LogStore::open`], but with [`LogError::Corrupt`] only on a node without peers.
pub(crate) fn open_checked(
    host: &Host,
    data_dir: &Path,
    owner: LogOwner,
    options: &LogOptions,
) -> Result<CheckedLog, LogError> {
    let (dir, path) = (data_dir.join("raft"), data_dir.join(WATERMARK_FILE));
    let stored = WatermarkRecord::read(data_dir, owner.process.node)
        .map_err(|e| LogError::io(&path, "read", e))?;
    if stored.is_none() && owner.is_member && path.exists() {
        tracing::warn!(path = %path.display(), "replacing a corrupt or outdated log watermark");
    }
    let save = |record| {
        Watermark::create(host, data_dir, record).map_err(|e| LogError::io(&path, "write", e))
    };
    // The watermark lacks its last updates if the machine has restarted, and all updates of an
    // earlier release that ran in between.
    let previous = WatermarkOwner { starts: owner.process.starts - 1, ..owner.process };
    let is_exact = previous.boot != 0 && stored.is_some_and(|stored| stored.owner == previous);
    let new = WatermarkRecord { has_peers: owner.has_peers, ..WatermarkRecord::default() };
    let mut record = WatermarkRecord { owner: owner.process, ..stored.unwrap_or(new) };
    let floor = RepairFloor { last: record.last, is_exact };

    let open = || LogStore::open_on(host, &dir, options.clone());
    let opened = if owner.is_member && (!dir.exists() || segment::paths(&dir)?.is_empty()) {
        Err(LogError::corrupt(&dir, 0, LogCorruption::NoSegments))
    } else {
        open()
    };
    let (store, handle) = match opened {
        Err(error @ LogError::Corrupt { .. }) if record.has_peers && owner.is_member => {
            tracing::error!(%error, "repairing the Raft log from the other members");
            // Save the floor first, because the new log shows no sign of the damage.
            record.raise_floor(floor);
            save(record)?;
            cut_at_corruption(host, &dir, &error)?;
            match open() {
                // The rest is unusable too, for example because the record of a purge was cut off.
                Err(LogError::Corrupt { .. }) => {
                    set_aside(host, &dir, |_| true)?;
                    open()?
                }
                opened => opened?,
            }
        }
        opened => opened?,
    };
    let (last, vote) = (handle.last_log_id(), handle.vote());
    let loss = describe_loss(&record, last, vote);
    if let Some(loss) = loss.as_ref().filter(|_| record.has_peers) {
        tracing::warn!(why = %loss, "the Raft log is behind its watermark");
        record.raise_floor(floor);
    }
    record.advance(last, vote);
    let watermark = Arc::new(save(record)?);
    handle.shared.watermark.get_or_init(|| Arc::clone(&watermark));
    let permanent_loss = loss.filter(|_| !record.has_peers && last < floor.last);
    Ok(CheckedLog { store, handle, watermark, permanent_loss })
}

/// Removes a corrupt record and everything after it. The earlier entries stay, because the other
/// copies of them may be damaged too.
fn cut_at_corruption(host: &Host, dir: &Path, error: &LogError) -> Result<(), LogError> {
    use LogCorruption::{InvalidRecord, InvalidRecordInOlderSegment};
    let LogError::Corrupt { path, offset, reason } = error else { return Ok(()) };
    if !matches!(reason, InvalidRecord | InvalidRecordInOlderSegment) {
        return set_aside(host, dir, |segment| segment >= path.as_path());
    }
    set_aside(host, dir, |segment| segment > path.as_path())?;
    let copy = dir.join(DAMAGED_DIR).join(path.file_name().unwrap_or_default());
    if let Err(error) = fs::copy(path, copy.with_extension("uncut")) {
        tracing::warn!(%error, "failed to keep a copy of the corrupt segment");
    }
    let file = fs::File::options().read(true).write(true).open(path);
    file.and_then(|file| file.set_len(*offset).and_then(|()| host.sync(&file)))
        .map_err(|e| LogError::io(path, "truncate", e))
}

/// Moves some segments into [`DAMAGED_DIR`]. An interrupted move leaves a log that is still corrupt
/// or ends early, and the next start handles both.
fn set_aside(host: &Host, dir: &Path, selects: impl Fn(&Path) -> bool) -> Result<(), LogError> {
    let aside = dir.join(DAMAGED_DIR);
    let wrap = |e| LogError::io(&aside, "move the damaged segments to", e);
    fs::create_dir_all(&aside).map_err(wrap)?;
    for path in segment::paths(dir)?.iter().rev().filter(|path| selects(path)) {
        host.rename(path, &aside.join(path.file_name().unwrap_or_default())).map_err(wrap)?;
    }
    host.sync_dir(&aside).map_err(wrap)
}

/// Deletes the segments that were set aside, if any. Blocking.
pub(crate) fn delete_damaged_segments(data_dir: &Path) -> io::Result<()> {
    match fs::remove_dir_all(data_dir.join("raft").join(DAMAGED_DIR)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        deleted => deleted,
    }
}
