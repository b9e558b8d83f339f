//! Selects the newest matching records from stored lines, and parses only the lines that can be among
//! them.

use std::cmp::Reverse;

use super::prefilter::{self, AuditPrefilter};
use super::{AuditFilter, AuditRecord};

/// The newest matching records of the lines so far.
pub(super) struct NewestRecords<'a> {
    filter: &'a AuditFilter,
    pub(super) prefilter: AuditPrefilter,
    max: usize,
    records: Vec<AuditRecord>,
    /// The number of records at which the next [`Self::trim`] is due.
    trim_at: usize,
    /// The time before which no further record is needed, in Unix milliseconds.
    pub(super) since_ms: u64,
    is_truncated: bool,
}

impl<'a> NewestRecords<'a> {
    pub(super) fn new(filter: &'a AuditFilter, max: usize) -> Self {
        Self {
            filter,
            prefilter: AuditPrefilter::new(filter),
            max,
            records: Vec::new(),
            trim_at: filter.enough.unwrap_or(max).min(max),
            since_ms: filter.since_ms,
            is_truncated: false,
        }
    }

    /// Adds a line. Lines must come in the reverse of the order in which they were written.
    pub(super) fn offer(&mut self, line: &[u8]) {
        let needed = self.since_ms..=self.filter.until_ms.unwrap_or(u64::MAX);
        if prefilter::record_time(line).is_some_and(|time_ms| !needed.contains(&time_ms))
            || !self.prefilter.may_match(line)
        {
            return;
        }
        // Skip corrupt lines. Verification reports them.
        let Ok(record) = serde_json::from_str::<AuditRecord>(&String::from_utf8_lossy(line)) else {
            return;
        };
        if self.filter.matches(&record) {
            self.records.push(record);
        }
        if self.records.len() >= self.trim_at {
            self.trim();
        }
    }

    /// Drops the records that are no longer needed, and advances [`Self::since_ms`].
    pub(super) fn trim(&mut self) {
        self.records.sort_by_key(|record| Reverse(record.time_ms));
        let last = self.filter.enough.and_then(|count| self.records.get(count.checked_sub(1)?));
        if let Some(since_ms) = last.map(|record| record.time_ms) {
            self.since_ms = since_ms;
            self.records.retain(|record| record.time_ms >= since_ms);
        }
        if self.records.len() > self.max {
            self.records.truncate(self.max);
            self.since_ms = self.records.last().map_or(self.since_ms, |record| record.time_ms);
            self.is_truncated = true;
        }
        self.trim_at = self.trim_at.max(self.records.len().saturating_mul(2));
    }

    /// Returns the records, oldest first, and whether the maximum has left out any.
    pub(super) fn finish(mut self) -> (Vec<AuditRecord>, bool) {
        self.trim();
        self.records.reverse();
        (self.records, self.is_truncated)
    }
}
