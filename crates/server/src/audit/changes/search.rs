//! Reads a node's config changes, newest first. The files are ordered by time, so a page finds its
//! start by binary search, and reads only a bounded part of them.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Seek as _, SeekFrom};
use std::ops::ControlFlow;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::super::paging::ScanBudget;
use super::super::{AuditFilter, reader};
use super::{AuditedChange, ChangeLine, ChangePosition};

/// The unit in which files are read backward. A line belongs to the block in which it starts.
const BLOCK_BYTES: u64 = 128 * 1024;
/// Maximum number of changes that one query examines. They take about 5 MiB in the files.
const MAX_EXAMINED: usize = 50_000;
/// Maximum number of changes that one query returns.
const MAX_FOUND: usize = 2000;

/// The matching changes of one node.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct FoundChanges {
    /// Newest first.
    pub(crate) changes: Vec<AuditedChange<'static>>,
    /// The time at which the search stopped, in Unix milliseconds, if it reached a limit.
    pub(crate) horizon_ms: Option<u64>,
}

/// Returns the newest matching changes. Blocking.
///
/// # Errors
/// A file cannot be read.
pub(crate) fn newest(directory: &Path, filter: &AuditFilter) -> io::Result<FoundChanges> {
    let mut found = FoundChanges::default();
    if !filter.may_match_changes() {
        return Ok(found);
    }
    let mut budget = ScanBudget::new(filter, MAX_FOUND, MAX_EXAMINED);
    scan_back(directory, filter.until_ms.unwrap_or(u64::MAX), |change| {
        if change.time_ms < filter.since_ms {
            return ControlFlow::Break(());
        }
        let is_match = filter.user.as_ref().is_none_or(|user| *user == change.user)
            && filter.matches(&change.to_record());
        if !budget.spend(change.time_ms, usize::from(is_match), 1) {
            found.horizon_ms = Some(change.time_ms);
            return ControlFlow::Break(());
        }
        found.changes.extend(is_match.then_some(change));
        ControlFlow::Continue(())
    })?;
    Ok(found)
}

/// Returns the position of the change that was written last, or the lowest one if there is none.
pub(super) fn last_position(directory: &Path) -> io::Result<ChangePosition> {
    let mut last = ChangePosition::default();
    scan_back(directory, u64::MAX, |change| {
        last = change.position();
        ControlFlow::Break(())
    })?;
    Ok(last)
}

/// Visits the changes at or before `until_ms`, newest first.
fn scan_back(
    directory: &Path,
    until_ms: u64,
    mut visit: impl FnMut(AuditedChange<'static>) -> ControlFlow<()>,
) -> io::Result<()> {
    for (_, path) in reader::list_if_exists(directory)?.into_iter().rev() {
        let mut file = match File::open(path) {
            // Rotation has just deleted the file.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            opened => BufReader::new(opened?),
        };
        for block in (0..count_blocks_until(&mut file, until_ms)?).rev() {
            let changes = read_block(&mut file, block, usize::MAX)?.into_iter().rev();
            if changes.filter(|it| it.time_ms <= until_ms).try_for_each(&mut visit).is_break() {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Returns the number of leading blocks that can have changes at or before `until_ms`.
fn count_blocks_until(file: &mut BufReader<File>, until_ms: u64) -> io::Result<u64> {
    let mut low = 0;
    let mut high = file.get_ref().metadata()?.len().div_ceil(BLOCK_BYTES);
    while low < high {
        let middle = low.midpoint(high);
        match read_block(file, middle, 1)?.first() {
            Some(first) if first.time_ms > until_ms => high = middle,
            // Without a line of its own, the last block must not hide that the others are too new.
            None if file.fill_buf()?.is_empty() => high = middle,
            Some(_) | None => low = middle + 1,
        }
    }
    Ok(low)
}

/// Returns the changes of a block's lines, oldest first. Stops at the line that reaches `enough`.
fn read_block(
    file: &mut BufReader<File>,
    block: u64,
    enough: usize,
) -> io::Result<Vec<AuditedChange<'static>>> {
    let start = block * BLOCK_BYTES;
    let mut offset = file.seek(SeekFrom::Start(start.saturating_sub(1)))?;
    if block > 0 {
        offset += file.skip_until(b'\n')? as u64;
    }
    let mut changes = Vec::new();
    let mut line = Vec::new();
    while offset < start + BLOCK_BYTES && changes.len() < enough {
        line.clear();
        offset += file.read_until(b'\n', &mut line)? as u64;
        // A line without a line break is still being written.
        if line.last() != Some(&b'\n') {
            break;
        }
        // Skip corrupt lines. `reader::check` reports them.
        changes.extend(serde_json::from_slice::<ChangeLine<'_>>(&line).unwrap_or_default().changes);
    }
    Ok(changes)
}
