//! Reads a node's audit files. Each file is named after the number of its first record.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use super::blocks::{BlockFile, last_to_first};
use super::chain::{self, ChainCheck, ChainHead};
use super::newest::NewestRecords;
use super::{AuditFilter, AuditRecord, prefilter};

const EXTENSION: &str = ".jsonl";
/// Maximum time by which a record can be older than the one before it. The repeats of an event have
/// the time of the last one, and are written when their one-minute window ends.
const MAX_DISORDER_MS: u64 = 2 * 60 * 1000;

/// Returns the path of the file that starts with record `number`.
pub(super) fn path(directory: &Path, number: u64) -> PathBuf {
    directory.join(format!("{number:016}{EXTENSION}"))
}

/// Lists the audit files, oldest first, each with the number of its first record.
pub(super) fn list(directory: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        if let Some(number) = name.strip_suffix(EXTENSION).and_then(|name| name.parse().ok()) {
            found.push((number, path));
        }
    }
    found.sort();
    Ok(found)
}

/// Like [`list`], but treats a missing directory as empty.
pub(super) fn list_if_exists(directory: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    match list(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        listed => listed,
    }
}

/// Returns the complete lines of a file, or none if rotation has deleted it.
fn lines(path: &Path) -> io::Result<impl Iterator<Item = io::Result<String>>> {
    let mut file = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        opened => Some(BufReader::new(opened?)),
    };
    Ok(std::iter::from_fn(move || {
        let mut line = Vec::new();
        match file.as_mut()?.read_until(b'\n', &mut line) {
            // A line without a line break is still being written, so stop before it.
            Ok(_) if line.pop() != Some(b'\n') => None,
            Ok(_) => Some(Ok(String::from_utf8_lossy(&line).into_owned())),
            Err(error) => Some(Err(error)),
        }
    }))
}

/// Returns the newest `max` matching records, oldest first, and whether there are more. Blocking.
///
/// # Errors
/// A file cannot be read.
pub(crate) fn newest(
    directory: &Path,
    filter: &AuditFilter,
    max: usize,
) -> io::Result<(Vec<AuditRecord>, bool)> {
    let mut found = NewestRecords::new(filter, max);
    let until_ms = filter.until_ms.unwrap_or(u64::MAX);
    for (_, path) in list_if_exists(directory)?.into_iter().rev() {
        let Some(mut file) = BlockFile::open(&path)? else { continue };
        let mut first_ms = None;
        for block in (0..file.blocks).rev() {
            let next_ms = first_ms;
            first_ms = prefilter::record_time(&file.first_line(block)?);
            if may_overlap(first_ms, next_ms, found.since_ms..=until_ms) {
                let lines = file.lines(block)?;
                if found.prefilter.may_match(&lines) {
                    last_to_first(&lines).for_each(|line| found.offer(line));
                }
            }
        }
        found.trim();
        if first_ms.is_some_and(|begins| begins.saturating_add(MAX_DISORDER_MS) < found.since_ms) {
            break;
        }
    }
    Ok(found.finish())
}

/// Returns whether a block can have records in a period, given the times of its first record and of
/// the next block's. If the second is earlier, the clock went back, and the block can have any.
///
/// A clock step that these two times do not show can hide records. Detecting it would take reading
/// every block for every page.
fn may_overlap(first_ms: Option<u64>, next_ms: Option<u64>, period: RangeInclusive<u64>) -> bool {
    let Some((first_ms, next_ms)) = first_ms.zip(next_ms) else { return true };
    first_ms > next_ms
        || first_ms.saturating_sub(MAX_DISORDER_MS) <= *period.end()
            && next_ms.saturating_add(MAX_DISORDER_MS) >= *period.start()
}

/// Verifies the chain across all files and against the replicated checkpoint. Blocking.
///
/// # Errors
/// A file cannot be read.
pub(crate) fn check(directory: &Path, checkpoint: Option<&ChainHead>) -> io::Result<ChainCheck> {
    let mut before: Option<ChainHead> = None;
    let mut records: u64 = 0;
    let broken = |records, error| Ok(ChainCheck { records, fault: Some(error) });
    // The number with which the next file must begin.
    let mut next = None;
    for (begins, path) in list_if_exists(directory)? {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if let Some(first) = next.filter(|next| *next < begins) {
            let gap = format!("records {first} to {} are missing before {name}", begins - 1);
            return broken(records, gap);
        }
        for (at, line) in (1..).zip(lines(&path)?) {
            let (count, link) = match chain::verify_line(before.as_ref(), &line?) {
                Ok(verified) => verified,
                Err(reason) => return broken(records, format!("{name}, line {at}: {reason}")),
            };
            if at == 1 && link.number != begins {
                let last = link.number.saturating_sub(1);
                return broken(records, format!("{name}: records {begins} to {last} are missing"));
            }
            if checkpoint.is_some_and(|it| it.number == link.number && it.chain != link.chain) {
                let reason = "hash differs from the replicated checkpoint; the log was rewritten";
                return broken(records, format!("{name}, line {at}: {reason}"));
            }
            before = Some(link);
            records += count;
        }
        // An empty first file has lost its records, unless rotation has just deleted it.
        next = before.as_ref().map(|link| link.number + 1).or(path.exists().then_some(begins));
    }
    let last = next.map_or(0, |next| next.saturating_sub(1));
    if let Some(missing) = checkpoint.filter(|it| it.number > last) {
        return broken(
            records,
            format!("records {} to {} are missing at the end", last + 1, missing.number),
        );
    }
    Ok(ChainCheck { records, fault: None })
}

#[cfg(test)]
mod tests {
    use super::super::chain::tests::record;
    use super::super::paging::AuditPaging;
    use super::super::{AuditRetention, Outcome, files::RotatingLog};
    use super::*;

    /// Writes several files of several blocks. Three records share a time, and some are written late.
    fn write_log(directory: &Path) -> Vec<AuditRecord> {
        let retention = AuditRetention { files: 9, bytes: 512 * 1024 };
        let mut log = RotatingLog::new(directory.to_owned(), retention, ChainHead::default());
        let records = (0..1500_u64).map(|number| {
            let delay_ms = if number % 7 == 0 { 60_000 } else { 0 };
            let user = if number % 100 == 0 { "a\"b" } else { "ann" };
            let mut record = record(60_000 + number / 3 * 9000 - delay_ms, user);
            record.event.resource = format!("Dev:G:config/App-{number}");
            record.event.details = if number == 9 { "\u{212a}ey".into() } else { "x".repeat(500) };
            record.event.outcome = if number % 90 == 0 { Outcome::Refused } else { Outcome::Done };
            record
        });
        let mut records = Vec::from_iter(records.inspect(|record| log.append(record).unwrap()));
        log.sync().unwrap();
        records.sort_by_key(|record| record.time_ms);
        records
    }

    #[test]
    fn search_finds_what_parsing_every_line_does() {
        let temp_dir = tempfile::tempdir().unwrap();
        let all = write_log(temp_dir.path());
        let any = AuditFilter::default;
        let resource = |pattern: &str| AuditFilter { resource: pattern.to_owned(), ..any() };
        for filter in [
            AuditFilter { since_ms: 2_000_000, until_ms: Some(2_200_000), ..any() },
            AuditFilter { user: Some("a\"b".to_owned()), ..any() },
            AuditFilter { is_refused: true, action: "log*".to_owned(), ..any() },
            resource("dev:*/app-14*"),
            resource("key"),
        ] {
            let expected = Vec::from_iter(all.iter().filter(|it| filter.matches(it)).cloned());
            assert!(!expected.is_empty(), "{filter:?}");
            assert_eq!(newest(temp_dir.path(), &filter, 999).unwrap(), (expected, false));
        }
    }

    #[test]
    fn pages_read_only_their_records_and_cover_all() {
        let temp_dir = tempfile::tempdir().unwrap();
        let all = write_log(temp_dir.path());
        let mut paging = AuditPaging { limit: 200, after: None };
        let mut seen = Vec::new();
        loop {
            let until_ms = paging.after.map(|cursor| cursor.time_ms);
            let enough = Some(paging.needed_records());
            let filter = AuditFilter { until_ms, enough, ..AuditFilter::default() };
            let (mut records, is_truncated) = newest(temp_dir.path(), &filter, 9999).unwrap();
            assert!(records.len() < 210 && !is_truncated, "{}", records.len());
            paging.after = paging.select(&mut records, &[]);
            seen.extend(records.into_iter().rev());
            if paging.after.is_none() {
                break;
            }
        }
        assert!(seen.iter().rev().eq(&all));
    }

    #[test]
    fn block_is_read_if_clock_went_back_or_time_is_unknown() {
        let hour = |hours: u64| Some(hours * 3_600_000);
        let overlaps = |first, next| may_overlap(first, next, 5 * 3_600_000..=6 * 3_600_000);
        assert!(!overlaps(hour(1), hour(2)) && !overlaps(hour(7), hour(8)));
        assert!(overlaps(hour(4), hour(7)) && overlaps(hour(2), hour(1)));
        assert!(overlaps(None, hour(1)) && overlaps(hour(1), None));
    }
}
