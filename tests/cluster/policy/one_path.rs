//! Every command that changes configs takes one path: its dry run predicts the result, a rejection
//! changes nothing, and one command undoes the change.
//!
//! Each test starts one node, and runs each of its cases in a new namespace. [`table`] combines all
//! [`commands`] with all [`conditions`], and [`mistakes`] combines them with the recognized mistakes.

mod abort_rollouts;
mod commands;
mod conditions;
mod dry_run_api;
mod fixture;
mod mistakes;
mod pending_rollouts;
mod printed_commands;
mod rollback_plan;
pub(crate) mod shell;
mod table;
mod undo;
