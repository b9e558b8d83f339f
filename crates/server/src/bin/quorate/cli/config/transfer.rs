//! Entry point of `quorate apply`, `quorate config import` and `quorate config export`.

pub(in crate::cli) mod apply;
pub(in crate::cli) mod args;
mod content;
mod export;
pub(super) mod input;
mod registry;

use anyhow::Result;

pub(crate) use self::apply::{ApplyMode, ApplyTask};
pub(crate) use self::export::ExportTask;
use crate::cli::command_context::CommandContext;
use crate::terminal::exit_code::CommandOutput;

/// A command that transfers configurations between files and the server.
#[derive(Debug, Clone)]
pub(crate) enum TransferTask {
    Apply(ApplyTask),
    Export(ExportTask),
}

impl TransferTask {
    pub(in crate::cli) async fn perform(self, ctx: &CommandContext) -> Result<CommandOutput> {
        match self {
            Self::Apply(task) => task.perform(ctx).await,
            Self::Export(task) => task.perform(ctx).await.map(CommandOutput::from),
        }
    }
}
