//! Input and output of the commands, the API client and the migration.
//!
//! - [`output`], [`diff`], [`exit_code`]: tables, JSON, diffs, error messages and the exit code.
//! - [`screen`]: the escaping and colors of all output on a terminal.
//! - [`destination`]: the file or stream that an output path stands for.
//! - [`file_transaction`], [`work_tree`]: changes to several files at once, and Git's view of files.
//! - [`prompt`], [`password`], [`text_file`]: prompts, passwords, text files and standard input.

pub(crate) mod destination;
pub(crate) mod diff;
mod encoding_evidence;
pub(crate) mod exit_code;
pub(crate) mod file_transaction;
pub(crate) mod output;
pub(crate) mod password;
pub(crate) mod prompt;
pub(crate) mod screen;
pub(crate) mod text_file;
pub(crate) mod work_tree;
