//! Reads a node's audit files. Each file is named after the number of its first record.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::path::{Path, PathBuf};

use super::chain::{self, ChainCheck, ChainHead};
use super::{AuditFilter, AuditRecord};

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
    let keep_newest = |records: &mut Vec<AuditRecord>| {
        records.sort_by_key(|record| record.time_ms);
        records.drain(..records.len().saturating_sub(max)).count() > 0
    };
    let mut found = Vec::new();
    let mut is_truncated = false;
    for (_, path) in list_if_exists(directory)?.into_iter().rev() {
        let mut file_records = Vec::new();
        let mut first_ms = None;
        for line in lines(&path)? {
            // Skip corrupt lines. `check` reports them.
            let Ok(record) = serde_json::from_str::<AuditRecord>(&line?) else { continue };
            first_ms = first_ms.or(Some(record.time_ms));
            if filter.matches(&record) {
                file_records.push(record);
                if file_records.len() / 2 > max {
                    is_truncated |= keep_newest(&mut file_records);
                }
            }
        }
        file_records.append(&mut found);
        found = file_records;
        is_truncated |= keep_newest(&mut found);
        let oldest = found.first().filter(|_| is_truncated);
        let needed_ms = oldest.map_or(filter.since_ms, |record| record.time_ms);
        if first_ms.is_some_and(|begins| begins.saturating_add(MAX_DISORDER_MS) < needed_ms) {
            break;
        }
    }
    Ok((found, is_truncated))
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
