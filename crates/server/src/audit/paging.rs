//! Pages through audit records from newest to oldest.

use std::fmt;

use super::{AuditFilter, AuditRecord};

/// Maximum number of records in a response.
pub(crate) const MAX_RECORDS: usize = 10_000;

/// The limits on what one query reads from a source of records, newest first.
pub(crate) struct ScanBudget {
    records_left: usize,
    cost_left: usize,
    until_ms: Option<u64>,
    /// The number of records that may still exceed the limits.
    overrun_left: usize,
    /// The time before which no further record is needed, in Unix milliseconds.
    pub(crate) since_ms: u64,
    /// The number of matches that the page still lacks: see [`AuditFilter::enough`].
    missing: Option<usize>,
}

impl ScanBudget {
    pub(crate) const fn new(filter: &AuditFilter, records: usize, cost: usize) -> Self {
        Self {
            records_left: records,
            cost_left: cost,
            until_ms: filter.until_ms,
            overrun_left: MAX_RECORDS,
            since_ms: filter.since_ms,
            missing: filter.enough,
        }
    }

    /// Counts a record that matches the filter.
    pub(crate) fn count_match(&mut self, time_ms: u64) {
        self.missing = self.missing.and_then(|missing| missing.checked_sub(1));
        if self.missing == Some(0) {
            self.since_ms = time_ms;
        }
    }

    /// Accounts for a record, and returns false if the scan must stop before it. A scan completes
    /// the millisecond at which it starts, because a cursor cannot resume inside one.
    pub(crate) fn spend(&mut self, time_ms: u64, records: usize, cost: usize) -> bool {
        if self.records_left == 0 || self.cost_left == 0 {
            if self.until_ms != Some(time_ms) || self.overrun_left == 0 {
                return false;
            }
            self.overrun_left -= 1;
        }
        self.records_left = self.records_left.saturating_sub(records);
        self.cost_left = self.cost_left.saturating_sub(cost);
        true
    }
}

/// The position at which a page starts. The page continues with the records at or before `time_ms`.
/// Of those at exactly `time_ms`, it omits the newest `skip`, which earlier pages have returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct AuditCursor {
    pub(crate) time_ms: u64,
    skip: usize,
}

impl AuditCursor {
    /// Parses the output of `Display`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (time_ms, skip) = text.split_once('~')?;
        Some(Self { time_ms: time_ms.parse().ok()?, skip: skip.parse().ok()? })
    }
}

impl fmt::Display for AuditCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}~{}", self.time_ms, self.skip)
    }
}

/// The page size and start position of an audit log query.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AuditPaging {
    pub(crate) limit: usize,
    pub(crate) after: Option<AuditCursor>,
}

impl AuditPaging {
    /// Returns the number of newest records that determine the page, and whether another follows.
    pub(crate) fn needed_records(self) -> usize {
        self.after.map_or(0, |cursor| cursor.skip).saturating_add(self.limit).saturating_add(1)
    }

    /// Reduces `records` to one page with the oldest record first, and returns the cursor of the
    /// next page. No record may be newer than the cursor `self.after`.
    ///
    /// `records` is merged from several sources, each of which may have returned only its newest
    /// records. For each source that was truncated, `horizons` has the time at which it stopped.
    /// The page includes only records newer than every horizon, or paging would skip the records
    /// that the source left out.
    pub(crate) fn select(
        self,
        records: &mut Vec<AuditRecord>,
        horizons: &[u64],
    ) -> Option<AuditCursor> {
        let AuditCursor { time_ms: start, skip } =
            self.after.unwrap_or(AuditCursor { time_ms: u64::MAX, skip: 0 });
        // Ignore a source that was truncated at the cursor's own time. Ending the page at that time
        // would make the next page the same as this one.
        let horizon = horizons.iter().copied().filter(|horizon| *horizon < start).max();
        records.retain(|record| horizon.is_none_or(|horizon| record.time_ms > horizon));
        // Records with the same time must have the same order on every node, because the cursor
        // skips them by count.
        records.sort_by(|one, other| (one.time_ms, &one.node).cmp(&(other.time_ms, &other.node)));
        let seen = records.iter().rev().take(skip).take_while(|it| it.time_ms == start).count();
        records.truncate(records.len() - seen);
        if records.len() <= self.limit {
            return horizon.map(|time_ms| AuditCursor { time_ms, skip: 0 });
        }
        records.drain(..records.len() - self.limit);
        let time_ms = records.first()?.time_ms;
        let ties = records.iter().take_while(|record| record.time_ms == time_ms).count();
        Some(AuditCursor { time_ms, skip: ties + if time_ms == start { seen } else { 0 } })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_cover_every_record_once() {
        let times = [1, 2, 2, 2, 2, 2, 3, 4, 5, 5];
        let all = (0..).zip(times).map(|(count, time_ms)| AuditRecord {
            time_ms,
            count,
            ..AuditRecord::default()
        });
        // The source returns at most six records.
        let query = |until: u64| {
            let mut found: Vec<_> = all.clone().filter(|record| record.time_ms <= until).collect();
            let omitted = found.drain(..found.len().saturating_sub(6)).count();
            let horizons = Vec::from_iter((omitted > 0).then(|| found[0].time_ms));
            (found, horizons)
        };
        for limit in [1, 2, 3, 100] {
            let mut seen = Vec::new();
            let mut after = None::<AuditCursor>;
            loop {
                let (mut records, horizons) = query(after.map_or(u64::MAX, |it| it.time_ms));
                after = AuditPaging { limit, after }.select(&mut records, &horizons);
                assert!(records.len() <= limit);
                seen.extend(records.iter().rev().map(|record| record.count));
                let Some(cursor) = after else { break };
                assert_eq!(AuditCursor::parse(&cursor.to_string()), after);
            }
            assert_eq!(seen, (0..10).rev().collect::<Vec<_>>(), "limit {limit}");
        }
    }
}
