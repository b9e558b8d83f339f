//! `quorate apply`, `config import` and `config export`, which transfer configurations between files
//! and the server.

mod apply;
mod apply_plan;
pub(in crate::cli) mod args;
mod base;
mod conflicts;
mod content;
mod digests;
mod directory;
mod export;
mod export_file;
mod export_history;
mod export_links;
mod export_notes;
mod export_refusal;
mod export_replaced;
mod export_tree;
mod file_names;
mod foreign_files;
mod import_formats;
pub(super) mod input;
mod metadata_edit;
mod planner;
mod queries;
mod records;
mod registry;
mod tree_place;
mod unmanaged;
mod upload;

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::Result;

use self::args::{ApplyArgs, ImportArgs};
use self::import_formats::DefaultNames;
use self::upload::{ApplyMode, ConfigUpload};
use crate::cli::args::connection::ClientFlags;
use crate::cli::args::data::NoteFlag;
use crate::cli::context::CommandContext;
use crate::cli::context::api_command::{self, ApiCommand, CommandScope};
use crate::cli::safe_changes::rollout::args::RolloutFlags;
use crate::terminal::exit_code::{CommandOutput, EXIT_COMPARISON_ERROR, EXIT_FAILURE};

impl ApplyArgs {
    pub(in crate::cli) fn run(self, flags: &ClientFlags<'_>) -> ExitCode {
        let namespace = self.namespace.clone().resolve(flags);
        let scope = CommandScope { namespace, group: None, is_revealed: self.reveal };
        api_command::run_in(scope, self, flags)
    }
}

impl ApiCommand for ApplyArgs {
    type Output = CommandOutput;

    async fn perform(self, ctx: &CommandContext) -> Result<CommandOutput> {
        let Self { path, prune, base, exit_code, group, rollout, common, .. } = self;
        let names = DefaultNames { prefix: String::new(), group: group.first().cloned() };
        let groups = group.into_iter().collect();
        let mode = ApplyMode::Apply { prune, reports_drift: exit_code };
        ConfigUpload { path, base, names, groups, mode, rollout, flags: common }.perform(ctx).await
    }

    fn error_code(&self) -> u8 {
        if self.exit_code { EXIT_COMPARISON_ERROR } else { EXIT_FAILURE }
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
        let groups = BTreeSet::new();
        let upload = ConfigUpload { path, base: None, names, groups, mode, rollout, flags: common };
        upload.perform(ctx).await
    }
}
