//! `quorate apply`, `config import` and `config export`, which transfer configurations between files
//! and the server.

mod apply;
mod apply_plan;
pub(in crate::cli) mod args;
mod base;
mod content;
mod directory;
mod export;
mod export_file;
mod export_history;
mod export_notes;
mod export_refusal;
mod export_tree;
mod file_names;
mod import_formats;
pub(super) mod input;
mod metadata_edit;
mod registry;
mod unmanaged;

use anyhow::Result;

use self::apply::{ApplyMode, ConfigUpload};
use self::args::{ApplyArgs, ImportArgs};
use self::import_formats::DefaultNames;
use crate::cli::args::data::NoteFlag;
use crate::cli::context::CommandContext;
use crate::cli::context::api_command::ApiCommand;
use crate::cli::safe_changes::rollout::args::RolloutFlags;
use crate::terminal::exit_code::CommandOutput;

impl ApiCommand for ApplyArgs {
    type Output = CommandOutput;

    async fn perform(self, ctx: &CommandContext) -> Result<CommandOutput> {
        let Self { path, prune, base, rollout, common } = self;
        let names = DefaultNames { prefix: String::new(), group: ctx.group_flag.clone() };
        let mode = ApplyMode::Apply { prune };
        ConfigUpload { path, base, names, mode, rollout, flags: common }.perform(ctx).await
    }

    fn note(&self) -> Option<&NoteFlag> {
        Some(&self.common.note)
    }
}

impl ImportArgs {
    pub(super) async fn perform(self, ctx: &CommandContext) -> Result<CommandOutput> {
        let Self { path, format, prefix, overwrite, skip_invalid, approval, common } = self;
        let names =
            DefaultNames { prefix: prefix.unwrap_or_default(), group: ctx.group_flag.clone() };
        let mode = ApplyMode::Import { format, overwrite, skip_invalid };
        let rollout = RolloutFlags::from(&approval);
        ConfigUpload { path, base: None, names, mode, rollout, flags: common }.perform(ctx).await
    }
}
