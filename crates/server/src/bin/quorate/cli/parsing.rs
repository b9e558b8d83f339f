//! Additions to clap's parser and help.
//!
//! - [`argument_rewrite`]: rewrites the arguments before parsing.
//! - [`suggestions`]: corrects the tips in usage errors.
//! - [`help_groups`]: lists the commands under headings.
//! - `reference_page`: generates `docs/reference/cli.md`, and tests that it is current.

pub(super) mod argument_rewrite;
pub(super) mod help_groups;
#[cfg(test)]
mod reference_page;
pub(super) mod suggestions;
