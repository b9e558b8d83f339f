//! Arguments of `quorate config replace`, and the sources of its two values.

use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow, ensure};
use clap::Args;
use quorate::codec::text_encoding::stray_whitespace;

use crate::cli::args::data::NoteFlag;
use crate::cli::safe_changes::rollout::args::RolloutFlags;
use crate::terminal::output::print_error;
use crate::terminal::prompt::prompt_without_echo;
use crate::terminal::text_file;

#[derive(Debug, Clone, Args)]
#[command(
    after_help = "Changes one namespace (-n) atomically. A value that is not given is read from a \
    prompt, or as one line of standard input. Asks for confirmation if standard input is a terminal."
)]
pub(in crate::cli) struct ReplaceArgs {
    /// Whole value to replace. For a secret, use the prompt or a file
    old: Option<String>,
    /// New value
    new: Option<String>,
    /// File with the old value
    #[arg(long, value_name = "FILE", conflicts_with = "old")]
    old_file: Option<PathBuf>,
    /// File with the new value
    #[arg(long, value_name = "FILE", conflicts_with = "new")]
    new_file: Option<PathBuf>,
    /// Replace whole values only in this key or below it, such as db.password, or db.password@prod
    /// for a Spring profile. Other keys may then keep the old value
    #[arg(long, value_name = "PATH")]
    pub(super) key: Option<String>,
    /// Also replace the text within the value of this key, such as a JDBC URL (repeatable). The new
    /// value may have only ASCII letters, digits, dots, underscores and hyphens
    #[arg(long, value_name = "KEY")]
    pub(super) inside: Vec<String>,
    /// Replace the value even in keys with different names
    #[arg(long)]
    pub(super) all: bool,
    /// Publish even if the old value stays in other places, or a new content has a mistake such as a
    /// syntax error. Each of them becomes a warning
    #[arg(long)]
    pub(super) force: bool,
    #[command(flatten)]
    pub(super) rollout: RolloutFlags,
    /// Show the plan without publishing
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub(super) yes: bool,
    #[command(flatten)]
    pub(in crate::cli::config) note: NoteFlag,
}

impl ReplaceArgs {
    pub(in crate::cli::config) fn reads_input(&self) -> bool {
        [(&self.old, &self.old_file), (&self.new, &self.new_file)]
            .iter()
            .any(|(value, file)| value.is_none() && file.as_deref().is_none_or(text_file::is_stdin))
    }

    /// Returns the old and the new value.
    pub(super) fn values(&self) -> Result<[String; 2]> {
        let old = read("Old value", self.old.as_ref(), self.old_file.as_ref())?;
        let new = read("New value", self.new.as_ref(), self.new_file.as_ref())?;
        // Neither the prompt nor the plan would show a typing error.
        if self.new.is_none() && self.new_file.is_none() && std::io::stdin().is_terminal() {
            ensure!(
                read("New value again", None, None)? == new,
                "the new values differ; nothing was changed"
            );
        }
        if self.reads_input() && !std::io::stdin().is_terminal() {
            ensure!(
                text_file::read_unicode(Path::new("-"))?.trim().is_empty(),
                "standard input has more than one line per value: for a value with several lines, \
                 use --old-file or --new-file"
            );
        }
        for (name, value) in [("old", &old), ("new", &new)] {
            if let Some(warning) = stray_whitespace(value) {
                print_error(&format!("warning: the {name} value {warning}"));
            }
        }
        if has_placeholder(&new) && !has_placeholder(&old) {
            print_error(
                "warning: the new value contains a ${...} placeholder: Spring resolves it, and \
                 other applications get the text as it is",
            );
        }
        Ok([old, new])
    }
}

fn has_placeholder(value: &str) -> bool {
    value.split_once("${").is_some_and(|(_, rest)| rest.contains('}'))
}

fn read(prompt: &str, argument: Option<&String>, file: Option<&PathBuf>) -> Result<String> {
    let text = match (argument, file) {
        (Some(value), _) => return Ok(value.clone()),
        (None, Some(file)) => text_file::read_unicode(file)?,
        (None, None) => prompt_without_echo(&format!("{prompt}: ")).map_err(|_| {
            anyhow!("expected the {} as a line of UTF-8 text", prompt.to_lowercase())
        })?,
    };
    Ok(text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']).replace("\r\n", "\n"))
}
