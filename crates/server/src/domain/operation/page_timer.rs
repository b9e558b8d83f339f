//! Ends a page of a scan that parses documents, so that other requests get the parser.

use std::time::{Duration, Instant};

use super::scan_cancellation::Cancellation;

/// The time after which a page ends. A request waits four times as long for the parser.
const MAX_PAGE_TIME: Duration = Duration::from_secs(2);

/// The time limit of one page.
pub(crate) struct PageTimer<'a> {
    started: Instant,
    cancellation: &'a Cancellation,
}

impl<'a> PageTimer<'a> {
    pub(crate) fn start(cancellation: &'a Cancellation) -> Self {
        Self { started: Instant::now(), cancellation }
    }

    /// Returns whether the page is late or canceled. A scan asks after each document, so that every
    /// page advances, and then returns a cursor, so that no short result looks complete.
    pub(crate) fn is_over(&self) -> bool {
        !self.cancellation.is_active() || self.started.elapsed() >= MAX_PAGE_TIME
    }
}
