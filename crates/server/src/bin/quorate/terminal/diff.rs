//! Unified diffs, as `diff -u` prints them.

use std::time::Duration;

use quorate::domain::config::masking::ContentDiff;
use similar::TextDiff;

/// Maximum time to search for the shortest diff, which is quadratic. After that, the diff is still
/// correct, but shows some unchanged lines as replaced.
const MAX_SEARCH_TIME: Duration = Duration::from_secs(1);

/// One of the two texts of a diff.
#[derive(Clone, Copy)]
struct DiffSide<'a> {
    label: &'a str,
    text: &'a str,
}

impl<'a> DiffSide<'a> {
    const fn new(label: &'a str, text: &'a str) -> Self {
        Self { label, text }
    }
}

/// Returns the diff with three lines of context, or "" if the texts are equal.
fn unified_diff(before: DiffSide<'_>, after: DiffSide<'_>) -> String {
    let diff = TextDiff::configure().timeout(MAX_SEARCH_TIME).diff_lines(before.text, after.text);
    diff.unified_diff().context_radius(3).header(before.label, after.label).to_string()
}

/// Returns the unified diff, and a remark about any change that it cannot show.
pub(crate) fn render(diff: &ContentDiff, before: &str, after: &str) -> String {
    let [old, new] = [&diff.before, &diff.after].map(|text| text.as_deref().unwrap_or_default());
    let text = unified_diff(DiffSide::new(before, old), DiffSide::new(after, new));
    text + &diff.remark().map(|remark| remark + "\n").unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Without the time limit, this takes 10^11 comparisons.
    #[test]
    fn diff_is_complete_when_every_line_of_long_text_changes() {
        let lines = |prefix| (0..300_000).map(|n| format!("{prefix}{n}\n")).collect::<String>();
        let diff = unified_diff(DiffSide::new("a", &lines("x")), DiffSide::new("b", &lines("y")));
        assert_eq!(["-x", "+y"].map(|start| diff.matches(start).count()), [300_000; 2]);
    }

    #[test]
    fn diff_shows_changed_lines() {
        assert_eq!(unified_diff(DiffSide::new("a", "x\n"), DiffSide::new("b", "x\n")), "");
        let diff = unified_diff(DiffSide::new("a", "x\ny\n"), DiffSide::new("b", "x\nz\n"));
        assert_eq!(diff, "--- a\n+++ b\n@@ -1,2 +1,2 @@\n x\n-y\n+z\n");
    }
}
