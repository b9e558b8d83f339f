//! Limits what a validation error shows of content to what the caller's view shows.
//!
//! Errors never quote values, and syntax errors quote no names either. Two rules cover the rest:
//! [`VisibleNames`] applies to every publish, because a client may send content that it has just read,
//! and [`UnreadableParts`] to content that the server supplies.

use std::collections::BTreeSet;

use quorate_core::command::ChangeItem;

use super::view::MaskedView;
use crate::auth::{Action, Caller};
use crate::domain::operation::error::OperationError;

/// The property paths that a masked view shows.
pub(crate) struct VisibleNames<'a> {
    paths: Vec<&'a str>,
}

impl<'a> VisibleNames<'a> {
    pub(crate) fn of(view: &'a MaskedView) -> Self {
        let lines = (0..).map_while(|index| view.line(index));
        Self { paths: lines.map(|line| line.path).collect() }
    }

    /// Returns the path of a key or list index below `parent`, if the view shows it.
    pub(crate) fn child(&self, parent: &str, name: &str) -> Option<String> {
        let dot = if parent.is_empty() { "" } else { "." };
        let candidates = [format!("{parent}{dot}{name}"), format!("{parent}[{name}]")];
        candidates.into_iter().find(|candidate| {
            let mut rests = self.paths.iter().filter_map(|path| path.strip_prefix(candidate));
            rests.any(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
        })
    }
}

/// The positions, starting at 1, of the changes whose configs the caller may not read.
pub(crate) struct UnreadableParts(BTreeSet<u64>);

impl UnreadableParts {
    /// Finds them among changes that the server has built from stored versions.
    pub(crate) fn of(caller: &Caller, items: &[ChangeItem]) -> Self {
        let parts = (1..).zip(items).filter(|(_, item)| !caller.can(item.key(), Action::Read));
        Self(parts.map(|(part, _)| part).collect())
    }

    /// Applies [`without_details`] to an error about one of these changes.
    pub(crate) fn restrict(&self, failure: OperationError) -> OperationError {
        if self.0.contains(&failure.part()) { without_details(failure) } else { failure }
    }
}

/// Removes the description from a validation error. A position tells the size of a secret, and a
/// violated rule something about its value.
pub(crate) fn without_details(failure: OperationError) -> OperationError {
    let OperationError::Invalid { part, .. } = failure else { return failure };
    let text = "validation failed for the stored content; the details require read permission";
    OperationError::Invalid { part, text: text.to_owned() }
}
