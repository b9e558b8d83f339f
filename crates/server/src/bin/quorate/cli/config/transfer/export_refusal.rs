//! The reasons for which an export writes nothing.

use std::path::Path;

use anyhow::{Result, bail};

use crate::cli::context::CommandContext;
use crate::client::resource_name::ResourceName;
use crate::terminal::work_tree;

/// The files that stop an export. The error names all of them, so that one correction suffices.
#[derive(Default)]
pub(super) struct ExportRefusal {
    /// The files and sections whose content would be lost.
    pub(super) edits: Vec<String>,
    secrets: Vec<String>,
    /// The reason why Git could not clear any of the files.
    pub(super) git_failure: Option<anyhow::Error>,
}

impl ExportRefusal {
    /// Adds the configurations with secrets whose [resolved](work_tree::resolve) files Git could
    /// commit, unless the user has passed `--reveal`.
    pub(super) fn add_secrets(&mut self, ctx: &CommandContext, files: &[(&ResourceName, &Path)]) {
        if ctx.is_revealed {
            return;
        }
        let committable = work_tree::committable(files.iter().map(|(_, path)| *path));
        for (name, path) in files {
            if committable.as_ref().ok().is_none_or(|it| it.contains(path)) {
                self.secrets.push(name.to_string());
            }
        }
        self.git_failure = committable.err().or(self.git_failure.take());
    }

    /// Fails if there is a reason. `secret_advice` is the way to proceed with secrets.
    pub(super) fn check(&self, secret_advice: &str) -> Result<()> {
        let mut reasons = Vec::new();
        if !self.edits.is_empty() {
            reasons.push(format!(
                "the export would overwrite local edits:\n  {}\nTo keep them, apply them first, or \
                 export to another directory. To discard them, pass --force",
                self.edits.join("\n  ")
            ));
        }
        if !self.secrets.is_empty() {
            reasons.push(format!(
                "the export would write literal secrets into a Git work tree:\n  {}\n{secret_advice}",
                self.secrets.join("\n  ")
            ));
        }
        if reasons.is_empty() {
            return Ok(());
        }
        let git = self
            .git_failure
            .as_ref()
            .map(|error| format!("No file counts as committed or ignored: {error:#}.\n"));
        bail!("{}.\n{}Nothing was written", reasons.join(".\nAlso, "), git.unwrap_or_default())
    }
}
