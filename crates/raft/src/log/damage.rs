//! Opens a member's log, and starts a repair if the log has lost records.

use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

use super::corruption::LogCorruption;
use super::disk::LogDisk;
use super::reader::read_ranges;
use super::recovery::Replay;
use super::watermark::{RepairFloor, WATERMARK_FILE, Watermark, WatermarkOwner, WatermarkRecord};
use super::{LOCK_FILE, LogError, LogHandle, LogOptions, LogStore, segment};
use crate::host::Host;
use crate::types::{LogId, LogIndex, NodeId, Vote, describe_position};

/// The subdirectory of the log that keeps the segments of a corrupt log until the repair ends.
pub(crate) const DAMAGED_DIR: &str = "damaged";

/// The facts about a node that decide how damage to its log is handled.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LogOwner {
    pub(crate) node: NodeId,
    /// Whether the node belongs to a cluster, and must therefore have a log.
    pub(crate) is_member: bool,
    /// Whether the settings name other nodes. Used only without a watermark.
    pub(crate) has_peers: bool,
}

/// The entries that a log has.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LogRange {
    pub(crate) purged: Option<LogId>,
    /// The last entry, which may be the last purged one.
    pub(crate) last: Option<LogId>,
}

impl LogRange {
    pub(crate) fn of(log: &LogHandle) -> Self {
        let purged = log.purged();
        Self { purged, last: log.last_log_id().max(purged) }
    }

    /// Returns whether no entry is missing between a state at `applied` and the start of the log.
    pub(crate) fn continues(self, applied: Option<LogId>) -> bool {
        applied.map(|id| id.index) >= self.purged.map(|id| id.index)
    }
}

/// A log and its watermark, read but not yet changed.
pub(crate) struct ScannedLog {
    owner: LogOwner,
    /// The watermark as the previous process left it.
    pub(crate) watermark: Option<WatermarkRecord>,
    /// `None` if there is no log yet. An error is corruption that peers can repair.
    replay: Result<Option<Replay>, LogError>,
}

impl ScannedLog {
    /// Reads the log of a locked data directory, and checks that its files are writable. Blocking.
    ///
    /// # Errors
    /// Fails like [`LogStore::open`], but with [`LogError::Corrupt`] only on a node without peers.
    pub(crate) fn read(
        data_dir: &Path,
        owner: LogOwner,
        options: &LogOptions,
    ) -> Result<Self, LogError> {
        let dir = data_dir.join("raft");
        for path in [data_dir.join(WATERMARK_FILE), dir.join(LOCK_FILE)] {
            if let Err(error) = fs::File::options().read(true).write(true).open(&path)
                && error.kind() != io::ErrorKind::NotFound
            {
                return Err(LogError::io(&path, "open", error));
            }
        }
        let watermark = WatermarkRecord::read(data_dir, owner.node)
            .map_err(|e| LogError::io(data_dir, "read the log watermark in", e))?;
        let exists = dir.try_exists().map_err(|e| LogError::io(&dir, "open", e))?;
        let replay = if exists && !segment::paths(&dir)?.is_empty() {
            super::scan(&dir, options).map(Some)
        } else if owner.is_member {
            Err(LogError::corrupt(&dir, 0, LogCorruption::NoSegments))
        } else {
            Ok(None)
        };
        let has_peers = watermark.map_or(owner.has_peers, |it| it.has_peers);
        let replay = match replay {
            Err(error @ LogError::Corrupt { .. }) if has_peers && owner.is_member => Err(error),
            replay => Ok(replay?),
        };
        Ok(Self { owner, watermark, replay })
    }

    /// Returns the log's entries. A corrupt log counts as empty.
    pub(crate) fn range(&self) -> LogRange {
        let Ok(Some(Replay { summary, .. })) = &self.replay else { return LogRange::default() };
        LogRange { purged: summary.purged, last: summary.last_log_id.max(summary.purged) }
    }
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
    let last = describe_position(last);
    let durable = describe_position(record.last);
    Some(format!(
        "entries are missing: the last entry is {last}, but the log had reached {durable}"
    ))
}

/// Opens a scanned log for writing, and compares it with its watermark. Blocking.
///
/// # Errors
/// Fails like [`LogStore::open`].
pub(crate) fn open_checked(
    host: &Host,
    data_dir: &Path,
    ScannedLog { owner, watermark: stored, replay }: ScannedLog,
    process: WatermarkOwner,
    options: &LogOptions,
) -> Result<CheckedLog, LogError> {
    let dir = data_dir.join("raft");
    let path = data_dir.join(WATERMARK_FILE);
    if stored.is_none() && owner.is_member && path.exists() {
        tracing::warn!(path = %path.display(), "replacing a corrupt or outdated log watermark");
    }
    let save = |record| {
        Watermark::create(host, data_dir, record).map_err(|e| LogError::io(&path, "write", e))
    };
    // The watermark lacks its last updates if the machine has restarted, and all updates of an
    // earlier release that ran in between.
    let previous = WatermarkOwner { starts: process.starts - 1, ..process };
    let is_exact = previous.boot != 0 && stored.is_some_and(|stored| stored.owner == previous);
    let new = WatermarkRecord { has_peers: owner.has_peers, ..WatermarkRecord::default() };
    let mut record = WatermarkRecord { owner: process, ..stored.unwrap_or(new) };
    let floor = RepairFloor { last: record.last, is_exact };

    let open = |scanned| super::open_on(LogDisk::on(host), &dir, options.clone(), scanned);
    let (store, handle) = match replay {
        Err(error) => {
            tracing::error!(%error, "repairing the Raft log from the other members");
            // Save the floor first, because the new log shows no sign of the damage.
            record.raise_floor(floor);
            save(record)?;
            cut_at_corruption(host, &dir, &error)?;
            match open(None) {
                // The rest is unusable too, for example because the record of a purge was cut off.
                Err(LogError::Corrupt { .. }) => {
                    set_aside(host, &dir, |_| true)?;
                    open(None)?
                }
                opened => opened?,
            }
        }
        Ok(scanned) => open(scanned)?,
    };
    let last = handle.last_log_id();
    let vote = handle.vote();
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

/// Returns the ID of the entry at `index`, unless the log ends before it or has purged it. Blocking.
pub(crate) fn entry_at(log: &LogHandle, index: LogIndex) -> Result<Option<LogId>, LogError> {
    let plan = log.shared.state.lock().plan(index..index.saturating_add(1), None);
    let on_disk = read_ranges(&plan.disk)?;
    Ok(on_disk.iter().chain(&plan.cached).next().map(|entry| entry.log_id))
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
