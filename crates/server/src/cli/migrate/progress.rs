//! A progress bar for terminals.

use std::cell::Cell;
use std::io::{IsTerminal as _, Write as _, stderr};
use std::time::{Duration, Instant};

/// The width of the bar in characters.
const WIDTH: usize = 30;
/// The minimum time between redraws.
const REDRAW_INTERVAL: Duration = Duration::from_millis(100);

/// A progress bar on standard error. It is erased when dropped, and hidden if that is not a terminal.
pub(super) struct Progress {
    label: &'static str,
    total: usize,
    done: Cell<usize>,
    last_drawn: Cell<Option<Instant>>,
    is_terminal: bool,
}

impl Progress {
    pub(super) fn new(label: &'static str, total: usize) -> Self {
        let is_terminal = stderr().is_terminal();
        Self { label, total, done: Cell::new(0), last_drawn: Cell::new(None), is_terminal }
    }

    pub(super) fn step(&self) {
        self.steps(1);
    }

    pub(super) fn steps(&self, more: usize) {
        self.done.set(self.done.get() + more);
        let is_due = self.last_drawn.get().is_none_or(|last| last.elapsed() >= REDRAW_INTERVAL);
        if self.is_terminal && is_due {
            self.last_drawn.set(Some(Instant::now()));
            drop(write!(stderr(), "\r{}", bar(self.label, self.done.get(), self.total)));
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.last_drawn.get().is_some() {
            // Return to the start of the line and erase it.
            drop(write!(stderr(), "\r\x1b[K"));
        }
    }
}

fn bar(label: &str, done: usize, total: usize) -> String {
    let full = (done * WIDTH).checked_div(total).unwrap_or(WIDTH).min(WIDTH);
    format!("[{}{}] {label}: {done} of {total}", "#".repeat(full), "-".repeat(WIDTH - full))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bar_fills_with_progress() {
        let end = |done, total| bar("copy", done, total).matches('#').count();
        assert_eq!([end(0, 10), end(5, 10), end(10, 10), end(0, 0)], [0, 15, 30, 30]);
        assert!(bar("copy", 5, 10).ends_with("] copy: 5 of 10"));
    }
}
