//! `quorate config`. This file reads, deletes and watches configurations.
//!
//! - [`args`]: the subcommands and their arguments.
//! - [`publishing`], [`keys`], [`gray`], [`promote`]: publish content, single keys, gray releases and
//!   the keys of another configuration.
//! - [`list`], [`search`], [`replace`]: find a name, a text or a key, and change a value everywhere.
//! - [`history`], [`rollback`], [`restore`]: show and return to earlier versions.
//! - [`transfer`]: `quorate apply`, `config import` and `config export`.
//! - [`diff`], [`omissions`], [`name_clashes`], [`secret_files`]: the diffs and checks that these commands
//!   share.

pub(super) mod args;
pub(super) mod diff;
pub(super) mod gray;
mod history;
mod keys;
mod list;
mod name_clashes;
pub(super) mod omissions;
mod promote;
pub(super) mod publishing;
mod replace;
pub(super) mod restore;
pub(super) mod rollback;
mod search;
mod secret_files;
pub(crate) mod transfer;

use anyhow::{Result, bail, ensure};
use quorate::api::native_types::config::ChangesResult;
use quorate::codec::date::iso8601;
use serde_json::json;

use self::args::ConfigCommand;
use self::diff::masked_diff;
use self::publishing::PublishMode;
use self::publishing::edit::EditFlags;
use super::applications::clients::config_not_found;
use super::applications::{known_clients, usage};
use super::args::data::NoteFlag;
use super::context::api_command::ApiCommand;
use super::context::{CommandContext, seen_namespaces};
use super::safe_changes::open_rollouts::OpenRollouts;
use super::safe_changes::rollout::args::RolloutFlags;
use super::safe_changes::submit::plan::AtomicPlan;
use super::safe_changes::submit::report::{DryRunText, Submitted, UndoOutput};
use super::safe_changes::submit::{Submission, submit};
use crate::client::change_request::{ConfigChange, MAX_CHANGES, RequestPurpose};
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::ResourceName;
use crate::client::response::{DataEnvelope, Received, ServerError, error_status};
use crate::terminal::exit_code::{CommandOutput, EXIT_COMPARISON_ERROR, EXIT_FAILURE};
use crate::terminal::output::plain_text;
use crate::terminal::text_file;

impl CommandContext {
    async fn fetch_details(&self, name: &ResourceName) -> Result<Option<Received<CurrentConfig>>> {
        self.fetch_with(name, "").await
    }

    async fn fetch_with(
        &self,
        name: &ResourceName,
        query: &str,
    ) -> Result<Option<Received<CurrentConfig>>> {
        let path = format!("/v3/console/cs/config?{query}{}", name.v3_query("dataId"));
        let details = self.server.get_json::<DataEnvelope<Option<_>>>(&path).await?.data;
        if details.is_none() {
            seen_namespaces::note(&name.namespace);
        }
        Ok(details)
    }

    pub(super) async fn fetch_current(&self, name: &ResourceName) -> Result<CurrentConfig> {
        Ok(self.fetch_details(name).await?.map(Received::into_inner).unwrap_or_default())
    }

    /// Reads a configuration with every acknowledged write. A command that skips a write because of
    /// the result needs this: no compare-and-set would detect that the node was stale.
    pub(super) async fn fetch_latest(&self, name: &ResourceName) -> Result<CurrentConfig> {
        let details = self.fetch_with(name, "consistency=linearizable&").await?;
        Ok(details.map(Received::into_inner).unwrap_or_default())
    }

    /// Reads a configuration that the command is about to change. If the user may neither read nor
    /// write it, the error names the write permission, because that is what the user attempted.
    pub(super) async fn fetch_for_write(
        &self,
        name: &ResourceName,
        is_dry_run: bool,
    ) -> Result<CurrentConfig> {
        let error = match self.fetch_latest(name).await {
            Err(error)
                if ServerError::of(&error).is_some_and(|it| it.code == "permission_denied") =>
            {
                error
            }
            result => return result,
        };
        let purpose = RequestPurpose::of_dry_run(is_dry_run);
        if let Err(denial) = self.server.check_write_permission(name, purpose).await
            && error_status(&denial) == Some(403)
        {
            return Err(denial);
        }
        bail!("{error}. This command reads the configuration before it changes it")
    }

    pub(super) async fn fetch_existing(
        &self,
        name: &ResourceName,
    ) -> Result<Received<CurrentConfig>> {
        let Some(config) = self.fetch_details(name).await? else {
            bail!(config_not_found(self, name).await)
        };
        Ok(config)
    }
}

impl ApiCommand for ConfigCommand {
    type Output = CommandOutput;

    async fn perform(self, ctx: &CommandContext) -> Result<CommandOutput> {
        let text = match self {
            Self::List(args) => list::list(ctx, args).await?,
            Self::Get { config, revision, key } => {
                let name = config.resolve(ctx)?;
                match get(ctx, &name, revision, key).await {
                    Ok(text) => text,
                    Err(error) => return Err(masked_diff::suggest_view(ctx, &name, error).await),
                }
            }
            Self::View { config, id } => masked_diff::view(ctx, &config.resolve(ctx)?, id).await?,
            Self::Publish(args) => return args.perform(ctx, PublishMode::Replace).await,
            Self::Set { args, assignments } => {
                return publishing::set(ctx, args, assignments).await;
            }
            Self::Create(args) => return args.perform(ctx, PublishMode::Create).await,
            Self::Delete { names, rollout, dry_run, force, .. } => {
                return delete(ctx, &names, rollout, dry_run, force).await;
            }
            Self::Edit { config, yes, force, approval, .. } => {
                let flags = EditFlags { is_confirmed: yes, force, approval };
                return publishing::edit::run(ctx, &config.resolve(ctx)?, &flags).await;
            }
            Self::Diff(args) => return history::diff(ctx, args).await,
            Self::Promote(args) => return promote::promote(ctx, &args).await,
            Self::Copy(args) => return promote::copy(ctx, &args).await,
            Self::Replace(args) => return args.perform(ctx).await,
            Self::History { config, key, removed, limit } => match (config.resolve(ctx)?, key) {
                (Some(name), Some(key)) => {
                    history::list::values(ctx, &name, &key, limit.rows).await?
                }
                (name, _) => history::list::changes(ctx, name, removed, limit.rows).await?,
            },
            Self::Revert(args) => return args.perform(ctx).await,
            Self::Restore(args) => return args.perform(ctx).await,
            Self::Gray(args) => return args.command.perform(ctx).await,
            Self::Search { text, limit } => search::search(ctx, &text, limit.rows).await?,
            Self::Listeners(config) => known_clients::list(ctx, &config.resolve(ctx)?).await?,
            Self::Readers { config, limit } => {
                usage::readers(ctx, &config.resolve(ctx)?, limit.rows).await?
            }
            Self::Watch(config) => return watch(ctx, &config.resolve(ctx)?).await,
            Self::Import(args) => return args.perform(ctx).await,
            Self::Export(args) => args.perform(ctx).await?,
        };
        Ok(text.into())
    }

    fn note(&self) -> Option<&NoteFlag> {
        match self {
            Self::Publish(args) | Self::Create(args) | Self::Set { args, .. } => Some(&args.note),
            Self::Delete { note, .. } | Self::Edit { note, .. } => Some(note),
            Self::Revert(args) => Some(&args.note),
            Self::Replace(args) => Some(&args.note),
            Self::Restore(args) => Some(&args.note),
            Self::Promote(args) => Some(&args.common.note),
            Self::Copy(args) => Some(&args.common.note),
            Self::Gray(args) => args.command.note(),
            Self::Import(args) => Some(&args.common.note),
            Self::List(_)
            | Self::Get { .. }
            | Self::View { .. }
            | Self::Diff(_)
            | Self::History { .. }
            | Self::Search { .. }
            | Self::Listeners(_)
            | Self::Readers { .. }
            | Self::Watch(_)
            | Self::Export(_) => None,
        }
    }

    fn reads_input(&self) -> bool {
        if let Self::Publish(args) | Self::Create(args) | Self::Set { args, .. } = self {
            return args.source.is_stdin();
        }
        if let Self::Replace(args) = self {
            return args.reads_input();
        }
        if let Self::Diff(args) = self {
            return args.file.as_deref().is_some_and(text_file::is_stdin);
        }
        matches!(self, Self::Gray(args) if args.command.reads_input())
    }

    /// `config diff` follows `diff`, which reserves exit code 1 for a difference.
    fn error_code(&self) -> u8 {
        if matches!(self, Self::Diff(_)) { EXIT_COMPARISON_ERROR } else { EXIT_FAILURE }
    }
}

async fn get(
    ctx: &CommandContext,
    name: &ResourceName,
    revision: Option<u64>,
    key: Option<String>,
) -> Result<String> {
    let Some(revision) = revision else {
        let current = ctx.fetch_existing(name).await?;
        let content = current.content().unwrap_or_default();
        return match key {
            Some(key) => keys::get(ctx, name, &current, content, &key),
            None => Ok(ctx.format_result(&current, content.to_owned())),
        };
    };
    let content = history::content_at(ctx, name, revision).await?;
    match key {
        Some(key) => keys::get(ctx, name, &ctx.fetch_current(name).await?, &content, &key),
        None => Ok(ctx.format_result(&json!({"revision": revision, "content": content}), content)),
    }
}

async fn delete(
    ctx: &CommandContext,
    names: &[String],
    flags: RolloutFlags,
    is_dry_run: bool,
    force: bool,
) -> Result<CommandOutput> {
    let names = names.iter().map(|name| ctx.name(name)).collect::<Result<Vec<_>, _>>()?;
    ensure!(
        names.len() <= MAX_CHANGES,
        "cannot delete {} configurations atomically: the limit is {MAX_CHANGES}. Nothing was changed",
        names.len()
    );
    let mut changes = Vec::with_capacity(names.len());
    let mut reader = ctx.read_current(&names);
    while let Some((name, current)) = reader.next().await? {
        if current.content().is_none() {
            bail!(config_not_found(ctx, name).await);
        }
        changes.push(ConfigChange::remove(name, current.reported_md5.clone()));
    }
    usage::note_use(ctx, &names).await;
    let listed: Vec<_> = names.iter().map(ResourceName::to_string).collect();
    let mut open = OpenRollouts::default();
    if flags.abort_rollouts {
        open = OpenRollouts::load(ctx).await?.within(|name, _| names.contains(name));
    }
    let undo = UndoOutput::StandardError;
    let submission = Submission { flags, is_dry_run, force, open, undo, ..Submission::default() };
    let written = match submit(ctx, &mut AtomicPlan::new(changes), submission).await? {
        Submitted::Requested(requested) => return Ok(requested.output),
        Submitted::Rehearsed(verdict) => {
            let text = DryRunText {
                preview: "",
                noun: "deletion",
                effect: &format!("would delete {}", listed.join(", ")),
                changes: names.len(),
                json: json!({"removed": listed}),
            };
            return Ok(verdict.output(ctx, text));
        }
        Submitted::Unchanged => {
            let verb = if is_dry_run { "dry run: would delete" } else { "deleted" };
            let text = format!("{verb} {} by the abort\n", listed.join(", "));
            let result = Received::from(ChangesResult::default());
            return Ok(ctx
                .format_result(&result.with_fields(json!({"removed": listed})), text)
                .into());
        }
        Submitted::Written(written) => written,
    };
    let result = written.result();
    omissions::warn(&result.omissions);
    let revision = plain_text(&result.revision);
    let delivery = publishing::delivery(&result);
    let text = format!("deleted {} at revision {revision}{delivery}\n", listed.join(", "));
    Ok(written.output(ctx.format_result(&result, text)))
}

/// Prints each change until the process is interrupted.
async fn watch(ctx: &CommandContext, name: &ResourceName) -> Result<CommandOutput> {
    let mut previous: Option<CurrentConfig> = None;
    ctx.watch(
        |event| event.configs.iter().any(|it| ResourceName::from(&it.name) == *name),
        "configs",
        async || {
            let details = ctx.fetch_details(name).await?;
            let current = details.as_deref().cloned().unwrap_or_default();
            let Some(before) = previous.replace(current.clone()) else {
                return Ok(String::new());
            };
            let [old, new] = [&before, &current].map(|it| it.content().unwrap_or_default());
            let [old_time, new_time] = [&before, &current].map(|it| match it.content {
                Some(_) => iso8601(it.modify_time),
                None => "(absent)".to_owned(),
            });
            Ok(match (old == new, ctx.is_json) {
                (true, _) => String::new(),
                (false, true) => format!("{}\n", json!(details)),
                (false, false) if details.is_none() => format!("{name} was deleted\n"),
                (false, false) => {
                    let old = before.side(name, &old_time);
                    let new = current.side(name, &new_time);
                    ctx.local_diff(old, new).await?
                }
            })
        },
    )
    .await
}
