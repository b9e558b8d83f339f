//! The result of `plan` and `copy`, as text and as JSON.

use serde::Serialize;
use serde_json::json;

use super::access_tables::{AccessReport, format_report};
use crate::terminal::output::{escape_control_chars, row, table};

/// The outcome for all items of one kind.
#[derive(Debug, Default, Serialize)]
pub(super) struct Tally {
    pub(super) found: usize,
    pub(super) same: usize,
    pub(super) copied: usize,
    /// Items that exist in Quorate but differ from Nacos's.
    pub(super) different: Vec<String>,
    /// Items that Quorate rejects, with the reason.
    pub(super) refused: Vec<String>,
    /// The names of the items counted in `copied`.
    #[serde(skip)]
    pub(super) copied_names: Vec<String>,
}

impl Tally {
    pub(super) fn add_copied(&mut self, name: String) {
        self.copied += 1;
        self.copied_names.push(name);
    }

    /// Counts an item as copied or as rejected.
    pub(super) fn add_result(&mut self, name: String, result: &Result<(), impl std::fmt::Display>) {
        match result {
            Ok(()) => self.add_copied(name),
            Err(error) => self.refused.push(format!("{name}: {error}")),
        }
    }
}

/// The outcome of a copy, or of its dry run.
#[derive(Debug, Default)]
pub(super) struct CopyReport {
    pub(super) kinds: Vec<(&'static str, Tally)>,
    pub(super) access: Option<AccessReport>,
    /// Items that are not copied, with the reasons.
    pub(super) notes: Vec<String>,
    pub(super) warnings: Vec<String>,
}

impl CopyReport {
    pub(super) fn is_success(&self) -> bool {
        self.kinds.iter().all(|(_, tally)| tally.refused.is_empty())
    }

    pub(super) fn to_json(&self) -> String {
        let kinds: serde_json::Map<_, _> =
            self.kinds.iter().map(|(kind, tally)| ((*kind).to_owned(), json!(tally))).collect();
        let Self { access, notes, warnings, .. } = self;
        format!(
            "{:#}\n",
            json!({"kinds": kinds, "access": access, "notes": notes, "warnings": warnings})
        )
    }

    pub(super) fn to_text(&self, replaces: bool, is_dry_run: bool) -> String {
        let copied = if is_dry_run { "TO COPY" } else { "COPIED" };
        let mut rows =
            vec![row(["", "IN NACOS", "ALREADY IN QUORATE", copied, "DIFFERENT", "REJECTED"])];
        for (kind, it) in &self.kinds {
            let counts = [it.found, it.same, it.copied, it.different.len(), it.refused.len()];
            rows.push(
                [vec![(*kind).to_owned()], counts.map(|count| count.to_string()).to_vec()].concat(),
            );
        }
        let mut text = table(&rows);
        for (kind, tally) in &self.kinds {
            let title = format!(
                "DIFFERENT {kind} (unchanged in Quorate; pass --replace to overwrite them)"
            );
            push_section(&mut text, &title, &tally.different);
            push_section(&mut text, &format!("REJECTED {kind}"), &tally.refused);
        }
        push_section(&mut text, "NOT COPIED", &self.notes);
        push_section(&mut text, "WARNINGS", &self.warnings);
        if let Some(access) = &self.access {
            text.push_str("\nUsers, roles and permissions:\n");
            text.push_str(&format_report(access, replaces, false));
        }
        if is_dry_run {
            text.push_str("nothing was written\n");
        }
        text
    }
}

/// Appends a title and its indented lines, unless there are none.
pub(super) fn push_section(text: &mut String, title: &str, lines: &[String]) {
    if !lines.is_empty() {
        text.push_str(&format!("{title}\n"));
        lines.iter().for_each(|line| text.push_str(&format!("  {}\n", escape_control_chars(line))));
    }
}
