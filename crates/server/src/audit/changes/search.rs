//! Reads a node's config changes, newest first. The files are ordered by time, so a page finds its
//! start by binary search, and reads only a bounded part of them.

use std::io;
use std::ops::ControlFlow;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::super::blocks::{BlockFile, last_to_first};
use super::super::paging::ScanBudget;
use super::super::prefilter::{AuditPrefilter, change_time};
use super::super::{AuditFilter, reader};
use super::{AuditedChange, ChangeLine, ChangePosition};

/// The size of the unparsed lines that cost as much as examining one change.
const SKIPPED_BYTES: usize = 1024;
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
    let prefilter = AuditPrefilter::new(filter);
    let until_ms = filter.until_ms.unwrap_or(u64::MAX);
    let mut examine = |time_ms: u64, cost: usize, matching: Option<AuditedChange<'static>>| {
        if time_ms > until_ms {
            return ControlFlow::Continue(());
        }
        if time_ms < budget.since_ms {
            return ControlFlow::Break(());
        }
        if !budget.spend(time_ms, usize::from(matching.is_some()), cost) {
            found.horizon_ms = Some(time_ms);
            return ControlFlow::Break(());
        }
        if let Some(change) = matching {
            budget.count_match(time_ms);
            found.changes.push(change);
        }
        ControlFlow::Continue(())
    };
    // Returns the time of the oldest change in lines that have no match.
    let skipped_to = |lines: &[u8]| change_time(lines).filter(|_| !prefilter.may_match(lines));
    scan_back(directory, until_ms, |block| {
        if let Some(time_ms) = skipped_to(block) {
            return examine(time_ms, block.len().div_ceil(SKIPPED_BYTES), None);
        }
        last_to_first(block).try_for_each(|line| {
            if let Some(time_ms) = skipped_to(line) {
                return examine(time_ms, line.len().div_ceil(SKIPPED_BYTES), None);
            }
            parse(line).into_iter().rev().try_for_each(|change| {
                let is_match = filter.user.as_ref().is_none_or(|user| *user == change.user)
                    && filter.matches(&change.to_record());
                examine(change.time_ms, 1, is_match.then_some(change))
            })
        })
    })?;
    Ok(found)
}

/// Returns the position of the change that was written last, or the lowest one if there is none.
pub(super) fn last_position(directory: &Path) -> io::Result<ChangePosition> {
    let mut last = None;
    scan_back(directory, u64::MAX, |block| {
        last =
            last_to_first(block).find_map(|line| parse(line).last().map(AuditedChange::position));
        if last.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    Ok(last.unwrap_or_default())
}

/// Returns the changes of a line, oldest first. A corrupt line has none; `reader::check` reports it.
fn parse(line: &[u8]) -> Vec<AuditedChange<'static>> {
    serde_json::from_slice::<ChangeLine<'_>>(line).unwrap_or_default().changes
}

/// Visits the blocks that can have changes at or before `until_ms`, newest first.
fn scan_back(
    directory: &Path,
    until_ms: u64,
    mut visit: impl FnMut(&[u8]) -> ControlFlow<()>,
) -> io::Result<()> {
    for (_, path) in reader::list_if_exists(directory)?.into_iter().rev() {
        let Some(mut file) = BlockFile::open(&path)? else { continue };
        for block in (0..count_blocks_until(&mut file, until_ms)?).rev() {
            if visit(&file.lines(block)?).is_break() {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Returns the number of leading blocks that can have changes at or before `until_ms`.
fn count_blocks_until(file: &mut BlockFile, until_ms: u64) -> io::Result<u64> {
    let mut low = 0;
    let mut high = file.blocks;
    while low < high {
        let middle = low.midpoint(high);
        match change_time(&file.first_line(middle)?) {
            Some(first_ms) if first_ms > until_ms => high = middle,
            // Without a line of its own, the last block must not hide that the others are too new.
            None if file.is_at_end()? => high = middle,
            Some(_) | None => low = middle + 1,
        }
    }
    Ok(low)
}
