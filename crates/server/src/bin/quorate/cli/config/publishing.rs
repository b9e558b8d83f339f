//! `quorate config publish`, `create`, `set` and `edit`.

use anyhow::{Context as _, Result, bail};
use quorate::api::native_types::config::ChangesResult;
use serde_json::json;

use super::edit::edit;
use super::masked_diff::LocalSide;
use super::{ContentSource, keys};
use crate::cli::command_context::CommandContext;
use crate::cli::open_rollouts::OpenRollouts;
use crate::cli::rollout::args::RolloutFlags;
use crate::cli::{namespace_check, seen_namespaces};
use crate::client::change_request::{ConfigChange, ConfigPublish, is_up_to_date, publish};
use crate::client::config_metadata::FileMetadata;
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::{ResourceName, check_content};
use crate::client::response::Received;
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{plain_text, pluralize};
use crate::terminal::text_file;

/// The arguments of `config publish`, `create` and `set`.
#[derive(Debug, Clone)]
pub(crate) struct PublishTask {
    /// `None` if the user gave no name and the source has no file name.
    pub(crate) name: Option<String>,
    pub(crate) source: ContentSource,
    /// The `PATH=VALUE` arguments. If there are any, `source` is not read.
    pub(crate) assignments: Vec<String>,
    pub(crate) metadata: FileMetadata,
    pub(crate) must_be_new: bool,
    pub(crate) rollout: RolloutFlags,
    pub(crate) is_dry_run: bool,
}

impl PublishTask {
    pub(in crate::cli) async fn perform(self, ctx: &CommandContext) -> Result<CommandOutput> {
        let Self { name, source, assignments, metadata, must_be_new, rollout, is_dry_run } = self;
        let name = name.context("cannot take the data ID from the file name: pass NAME")?;
        let name = ctx.name(&name)?;
        let read = || text_file::read_content(&source.file, source.encoding.as_deref());
        let whole = assignments.is_empty().then(read).transpose()?;
        whole.iter().try_for_each(|it| check_content(&name, it))?;
        let plan = |current: &CurrentConfig| {
            if must_be_new && current.content().is_some() {
                bail!("{name} already exists: use `quorate config publish` to replace it");
            }
            let content = match &whole {
                Some(content) => text_file::match_line_endings(content, current.content()),
                None => keys::set(&name, current, &assignments)?,
            };
            if metadata.encrypted_data_key.is_none() {
                current.check_keeps_data_key(&name, Some(&content))?;
            }
            let is_needed = !is_up_to_date(&content, &metadata, current);
            Ok(is_needed.then(|| publish(&name, &content, &metadata, current)))
        };
        let mut current = ctx.fetch_for_write(&name).await?;
        // If there is a write, the server checks it against the open rollouts.
        if plan(&current)?.is_none() || rollout.abort_rollouts {
            let open = OpenRollouts::for_config(ctx, &name).await?;
            current = ctx.fetch_latest(&name).await?;
            let changes = Vec::from_iter(plan(&current)?.map(ConfigChange::from));
            if rollout.settle(ctx, open, &changes, is_dry_run).await? {
                current = ctx.fetch_latest(&name).await?;
            }
        }
        let Some(change) = plan(&current)? else {
            seen_namespaces::note(&name.namespace);
            return Ok(unchanged(ctx, &name).into());
        };
        if current.content().is_none() {
            namespace_check::warn_about_group(ctx, &name).await;
        }
        let content = change.content.clone();
        ctx.warn_about_content(&name, change.content_type(), &content).await?;
        if !is_dry_run {
            return submit(ctx, change, &rollout).await;
        }
        seen_namespaces::note(&name.namespace);
        let title = name.to_string();
        let file = whole.map_or("edited".into(), |_| source.file.to_string_lossy());
        let before = current.side(&name, &title);
        let after = before.with(&file, Some(&content));
        let after = LocalSide { content_type: Some(change.content_type()), ..after };
        let diff = ctx.local_diff(before, after).await?;
        preview(ctx, &change, &rollout, &diff).await
    }
}

/// Publishes a change directly, or through a rollout if the flags request one.
pub(super) async fn submit(
    ctx: &CommandContext,
    change: ConfigPublish,
    rollout: &RolloutFlags,
) -> Result<CommandOutput> {
    if rollout.is_requested() {
        return rollout.submit(ctx, &[change.into()], "").await;
    }
    let name = ResourceName::from(&change.name);
    let verb = if change.expected_md5.is_none() { "created" } else { "updated" };
    let result = ctx.commit_changes(&[change.into()], rollout.wait).await?;
    Ok(published(ctx, verb, &name, &result).into())
}

/// Reports a dry run: the `diff`, and whether the server would accept the change.
pub(super) async fn preview(
    ctx: &CommandContext,
    change: &ConfigPublish,
    rollout: &RolloutFlags,
    diff: &str,
) -> Result<CommandOutput> {
    ctx.warn_about_rules(&[change.clone().into()]).await;
    let clients = ctx.listeners(&ResourceName::from(&change.name)).await?.total;
    let rejection = if rollout.is_requested() {
        rollout.rejection_reason(ctx, &[change.clone().into()]).await?
    } else {
        ctx.rejection_reason(change).await?
    };
    let report = json!({"difference": diff, "clients": clients, "refusal": rejection});
    let clients = pluralize(clients, "client");
    let (is_success, summary) = match rejection {
        None => (true, format!("dry run: {clients} would be notified")),
        Some(reason) => (false, format!("dry run: the publish would be rejected: {reason}")),
    };
    Ok(CommandOutput { is_success, text: ctx.format_result(&report, format!("{diff}{summary}\n")) })
}

/// Runs `config edit`.
pub(super) async fn edit_and_publish(
    ctx: &CommandContext,
    name: &ResourceName,
    is_confirmed: bool,
) -> Result<String> {
    let current = ctx.fetch_latest(name).await?;
    current.check_keeps_data_key(name, None)?;
    namespace_check::warn(ctx).await;
    if current.content().is_some() {
        ctx.audit_reveal(name).await?;
    } else {
        namespace_check::warn_about_group(ctx, name).await;
    }
    let Some(draft) = edit(ctx, name, &current, is_confirmed).await? else {
        return Ok(unchanged(ctx, name));
    };
    // Read the configuration again, so that a concurrent change to its metadata is kept. If its
    // content has changed, publish against the original MD5, so that the server reports a conflict.
    let latest = ctx.fetch_latest(name).await.map_err(|error| draft.with_saved_path(error))?;
    let base = if latest.reported_md5 == current.reported_md5 { &latest } else { &current };
    let change = publish(name, draft.content(), &FileMetadata::default(), base);
    let result = ctx
        .commit_changes(&[change.into()], false)
        .await
        .map_err(|error| draft.with_saved_path(error))?;
    draft.remove();
    Ok(published(
        ctx,
        if current.content().is_none() { "created" } else { "updated" },
        name,
        &result,
    ))
}

pub(super) fn unchanged(ctx: &CommandContext, name: &ResourceName) -> String {
    ctx.format_result(&ChangesResult::default(), format!("{name} is unchanged\n"))
}

fn published(
    ctx: &CommandContext,
    verb: &str,
    name: &ResourceName,
    result: &Received<ChangesResult>,
) -> String {
    let delivery =
        result.listeners.map(|it| format!("; received by {} of {} clients", it.reached, it.total));
    let (revision, delivery) = (plain_text(&result.revision), delivery.unwrap_or_default());
    ctx.format_result(result, format!("{verb} {name} at revision {revision}{delivery}\n"))
}

/// Corrects the server's advice to use `config publish`, for commands that do not read a file.
pub(super) fn correct_advice(result: Result<CommandOutput>) -> Result<CommandOutput> {
    let correct = |message: &str| {
        let (before, after) = message.rsplit_once("with `quorate config publish ")?;
        Some(format!("{before}repeat this command with `{after}"))
    };
    let CommandOutput { is_success, text } =
        result.map_err(|error| correct(&error.to_string()).map_or(error, anyhow::Error::msg))?;
    Ok(CommandOutput { is_success, text: correct(&text).filter(|_| !is_success).unwrap_or(text) })
}
