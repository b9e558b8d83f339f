//! A progress bar for terminals.

use indicatif::{ProgressBar, ProgressStyle};

const TEMPLATE: &str = "[{bar:30}] {msg}: {pos} of {len}";

/// Returns a progress bar on standard error. It is erased when dropped, and hidden if standard error
/// is not a terminal.
pub(super) fn progress_bar(label: &'static str, total: usize) -> ProgressBar {
    let style =
        ProgressStyle::with_template(TEMPLATE).unwrap_or_else(|_| ProgressStyle::default_bar());
    ProgressBar::new(total as u64).with_style(style.progress_chars("#-")).with_message(label)
}
