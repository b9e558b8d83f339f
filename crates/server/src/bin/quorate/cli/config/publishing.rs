//! `quorate config publish`, `create`, `set` and `edit`.

mod content_warnings;
mod edit;

use std::path::Path;

use anyhow::{Context as _, Result, bail};
use quorate::api::native_types::config::ChangesResult;
use quorate_core::model::gray::ROLLOUT;
use serde_json::json;

use self::edit::edit;
use super::args::{PublishArgs, content_type};
use super::diff::masked_diff::LocalSide;
use super::keys;
use crate::cli::context::{CommandContext, namespace_check, seen_namespaces};
use crate::cli::safe_changes::open_rollouts::OpenRollouts;
use crate::cli::safe_changes::rollout::args::RolloutFlags;
use crate::client::change_request::{ConfigChange, ConfigPublish, is_up_to_date, publish};
use crate::client::config_metadata::FileMetadata;
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::{ResourceName, check_content};
use crate::client::response::Received;
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{plain_text, pluralize};
use crate::terminal::text_file;

/// The command that publishes a configuration.
#[derive(Clone, Copy)]
pub(super) enum PublishMode<'a> {
    /// `config publish`.
    Replace,
    /// `config create`, which fails if the configuration exists.
    Create,
    /// `config set` with these `PATH=VALUE` arguments. No file is read.
    Set(&'a [String]),
}

/// Runs `config set`. Its first assignment arrives as the argument FILE, and the others in `more`.
pub(super) async fn set(
    ctx: &CommandContext,
    args: PublishArgs,
    more: Vec<String>,
) -> Result<CommandOutput> {
    let first = args.source.path.as_deref();
    let first = first.filter(|it| keys::is_assignment(it) || !more.is_empty());
    let first = first.map(|it| it.display().to_string());
    let assignments: Vec<_> = first.into_iter().chain(more).collect();
    if assignments.is_empty() {
        return args.perform(ctx, PublishMode::Replace).await;
    }
    correct_advice(args.perform(ctx, PublishMode::Set(&assignments)).await)
}

/// Returns the data ID that a file implies. Standard input and process substitutions imply none.
fn implied_data_id(file: &Path) -> Option<String> {
    let is_stream = file == Path::new("-")
        || ["/dev/stdin", "/dev/fd", "/proc/self/fd"].iter().any(|it| file.starts_with(it));
    file.file_name().filter(|_| !is_stream).map(|name| name.to_string_lossy().into_owned())
}

impl PublishArgs {
    fn metadata(&self) -> FileMetadata {
        FileMetadata {
            content_type: self.content_type.as_deref().map(content_type),
            description: self.description.clone(),
            tags: self.tags.clone(),
            app: self.app.clone(),
            encrypted_data_key: self.data_key.clone(),
            ..FileMetadata::default()
        }
    }

    pub(super) async fn perform(
        self,
        ctx: &CommandContext,
        mode: PublishMode<'_>,
    ) -> Result<CommandOutput> {
        let metadata = self.metadata();
        let Self { name, source, rollout, dry_run, .. } = self;
        let name = name.or_else(|| implied_data_id(source.file()));
        let name = name.context("cannot take the data ID from the file name: pass NAME")?;
        let name = ctx.name(&name)?;
        let assignments = match mode {
            PublishMode::Set(assignments) => assignments,
            PublishMode::Replace | PublishMode::Create => &[],
        };
        let whole = assignments.is_empty().then(|| source.read()).transpose()?;
        whole.iter().try_for_each(|it| check_content(&name, it))?;
        let plan = |current: &CurrentConfig| {
            if matches!(mode, PublishMode::Create) && current.content().is_some() {
                bail!("{name} already exists: use `quorate config publish` to replace it");
            }
            let content = match &whole {
                Some(content) => text_file::match_line_endings(content, current.content()),
                None => keys::set(&name, current, assignments)?.content,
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
            if rollout.settle(ctx, open, &changes, dry_run).await? {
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
        if !dry_run {
            let mut output = submit(ctx, change, &rollout).await?;
            if whole.is_none() && output.is_success && !ctx.is_json {
                let edited = keys::set(&name, &current, assignments)?;
                output.text.insert_str(0, &edited.summary(rollout.is_requested()));
            }
            return Ok(output);
        }
        seen_namespaces::note(&name.namespace);
        let title = name.to_string();
        let file = whole.map_or("edited".into(), |_| source.file().to_string_lossy());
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
    ctx.note_written(result.revision, rollout.wait).await;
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
    let listeners = ctx.listeners(&ResourceName::from(&change.name)).await?;
    let releases = listeners.clients.iter().filter_map(|it| it.facts.gray_release.as_deref());
    let clients = listeners.total.saturating_sub(releases.filter(|it| *it != ROLLOUT).count());
    let rejection = if rollout.is_requested() {
        rollout.rejection_reason(ctx, &[change.clone().into()]).await?
    } else {
        ctx.rejection_reason(change).await?
    };
    ctx.note_planned(&[change.clone().into()]).await;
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
    ctx.note_written(result.revision, false).await;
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
    let revision = plain_text(&result.revision);
    let delivery = delivery(result);
    ctx.format_result(result, format!("{verb} {name} at revision {revision}{delivery}\n"))
}

/// Returns the clause about the clients that received a change, or "" if the command did not wait.
pub(super) fn delivery(result: &ChangesResult) -> String {
    let delivery = result.listeners.as_ref().map(|it| {
        let held_back = held_back(result).map(|text| format!("; {text}")).unwrap_or_default();
        format!("; received by {} of {} clients{held_back}", it.reached, it.total)
    });
    delivery.unwrap_or_default()
}

/// Describes the clients that gray releases keep from receiving a change, if a wait found any.
pub(super) fn held_back(result: &ChangesResult) -> Option<String> {
    let delivery = result.listeners.as_ref().filter(|it| it.held_back > 0)?;
    let names = Vec::from_iter(delivery.gray_releases.iter().map(String::as_str));
    let noun = if names.len() == 1 { "release" } else { "releases" };
    let clients = pluralize(delivery.held_back, "client");
    Some(format!("{clients} held back by gray {noun} {}", names.join(", ")))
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
