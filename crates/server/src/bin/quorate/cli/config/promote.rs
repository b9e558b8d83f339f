//! `quorate config promote`, which publishes selected keys of one configuration in another, and
//! `config copy`, which publishes all of it.

pub(in crate::cli) mod args;
mod report;

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use quorate::api::native_types::promotion::PromotionRequest;
use quorate::codec::shell;
use quorate::domain::config::masking::CIPHER_PREFIX;
use quorate::domain::config::promotion::plan::{
    KeyChange, KeyChangeKind, KeyRisk, KeySelection, PromotionObstacle, PromotionPlan,
};
use serde_json::json;

use self::args::{CopyConfigArgs, PromoteKeysArgs, SourceTargetArgs};
use super::diff::masked_diff::StoredSide;
use super::diff::namespaces;
use super::{keys, publishing, secret_files};
use crate::cli::applications::clients::config_not_found;
use crate::cli::context::{CommandContext, namespace_check};
use crate::cli::safe_changes::open_rollouts::OpenRollouts;
use crate::cli::safe_changes::submit::findings::{self, CommandMistake};
use crate::cli::safe_changes::submit::plan::AtomicPlan;
use crate::cli::safe_changes::submit::report::add_json_fields;
use crate::cli::safe_changes::submit::{Question, Submission, submit};
use crate::client::change_request::{ConfigChange, is_up_to_date, publish};
use crate::client::config_metadata::FileMetadata;
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::{ResourceName, check_content};
use crate::client::response::is_not_found;
use crate::terminal::destination::{Destination, cannot_write};
use crate::terminal::diff::render;
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::file_transaction::{self, FileAction, FileChange};
use crate::terminal::output::{print, print_error};
use crate::terminal::{screen, text_file, work_tree};

/// A source and a target, with the server's plan for the versions that were read.
struct ComparedConfigs {
    from: ResourceName,
    to: ResourceName,
    source: CurrentConfig,
    target: CurrentConfig,
    plan: PromotionPlan,
}

impl SourceTargetArgs {
    async fn compare(
        &self,
        ctx: &CommandContext,
        selection: KeySelection,
    ) -> Result<ComparedConfigs> {
        let [from, to] = self.namespaces.resolve(ctx, &self.name, self.target.as_deref())?;
        let source = ctx.fetch_latest(&from).await?;
        if source.content().is_none() {
            bail!(config_not_found(ctx, &from).await);
        }
        let target = ctx.fetch_for_write(&to, self.dry_run).await?;
        namespace_check::warn(ctx).await;
        let request = PromotionRequest {
            source: (&from).into(),
            target: (&to).into(),
            selection,
            with_content: true,
        };
        let path = format!(
            "/quorate/v1/configs/promotion?consistency=linearizable&reveal={}",
            ctx.is_revealed
        );
        let response: Result<PromotionPlan> = ctx.server.post_json(&path, &request).await;
        let plan = match response {
            Err(error) if is_not_found(&error) => {
                bail!("{from} was deleted during the comparison");
            }
            response => response?,
        };
        ensure!(
            source.md5().as_ref() == Some(&plan.source_md5) && target.md5() == plan.target_md5,
            "{from} or {to} changed during the comparison: run the command again"
        );
        Ok(ComparedConfigs { from, to, source, target, plan })
    }

    /// Publishes the change, if there is one. `summary` starts the text output. The `diff` is not
    /// that of the change's plan, which would lack the masking rules of the source.
    async fn submit(
        &self,
        ctx: &CommandContext,
        to: &ResourceName,
        mut plan: AtomicPlan,
        mistakes: Vec<CommandMistake>,
        summary: String,
        diff: &str,
    ) -> Result<CommandOutput> {
        if let Some(change) = plan.changes.first().and_then(ConfigChange::as_publish) {
            check_content(to, &change.content)?;
        }
        let mut open = OpenRollouts::default();
        // If there is a write, the server checks it against the open rollouts.
        if plan.changes.is_empty() || self.rollout.abort_rollouts {
            open = OpenRollouts::for_config(ctx, to).await?;
        }
        let asks = Question::is_asked(self.yes, self.dry_run);
        let mut preview = String::new();
        if asks && !plan.changes.is_empty() {
            preview = format!("{summary}{diff}");
        } else if !ctx.is_json {
            print(&summary);
        }
        let submission = Submission {
            flags: self.rollout.clone(),
            is_dry_run: self.dry_run,
            force: self.force,
            mistakes,
            counts_listeners: self.dry_run,
            open,
            question: asks.then(|| Question::yes_or_no(preview, format!("publish {to}"))),
            ..Submission::default()
        };
        let submitted = submit(ctx, &mut plan, submission).await?;
        Ok(publishing::report(ctx, to, &plan.changes, submitted, diff))
    }
}

pub(super) async fn promote(ctx: &CommandContext, args: &PromoteKeysArgs) -> Result<CommandOutput> {
    let compared = args.common.compare(ctx, args.selection()).await?;
    let ComparedConfigs { from, to, source, target, plan } = &compared;
    if args.common.target.is_none() && target.content().is_none() {
        check_pair(ctx, args, from, to).await?;
    }
    if let Some(obstacle) = &plan.obstacle {
        bail!("cannot promote {from} to {to} by key: {obstacle}. {}", report::advice(obstacle));
    }
    let mut summary = report::changes(&plan.changes);
    if !args.has_selection() && !plan.changes.is_empty() {
        // Standard output may be the file of `--output-file -`.
        screen::write(std::io::stderr(), &summary)?;
        bail!(
            "no key of {from} is selected for {to}: choose keys with --key KEY, or pass --all. \
             Nothing was changed"
        );
    }
    let selected = plan.changes.iter().filter(|it| it.is_selected);
    for change in selected.clone() {
        // An unmasked secret is a mistake instead.
        for risk in change.risks.iter().filter(|it| **it != KeyRisk::Unmasked) {
            print_error(&format!("warning: {}", report::risk(&change.key, *risk)));
        }
    }
    plan.warnings.iter().for_each(|it| print_error(&format!("warning: {it}")));
    let mut mistakes = unmasked_secrets(to, selected);
    if let Some((before, after)) = target.content().zip(plan.content.as_deref()) {
        mistakes.extend(keys::misspellings(to, target, before, after));
    }
    if let Some(file) = &args.output_file {
        // The command that publishes the file does not know the rules of the source.
        findings::check_own(&mistakes, args.common.force)?;
        let content = plan.content.as_deref().or(target.content());
        let content =
            content.with_context(|| format!("{to} does not exist, and no key is selected"))?;
        if Destination::of(file)? == Destination::StandardOutput {
            let result = json!({"content": content, "keys": plan.changes});
            return Ok(ctx.format_result(&result, content.to_owned()).into());
        }
        compared.write_result(ctx, file, content, args.common.yes).await?;
        let file = file.display().to_string();
        let text = format!("{summary}wrote {file}; {to} is unchanged on the server\n");
        return Ok(ctx.format_result(&json!({"file": file, "keys": plan.changes}), text).into());
    }
    let mut metadata = FileMetadata::default();
    if target.content().is_none() {
        summary.insert_str(0, &format!("{to} does not exist yet; comments are not copied\n"));
        metadata = source.metadata();
    }
    let content = plan.content.as_deref().or(target.content());
    let change = content.map(|content| publish(to, content, &metadata, target));
    let change =
        change.map(|it| AtomicPlan::single(it, plan.content.is_none())).unwrap_or_default();
    let diff =
        plan.diff.as_ref().map(|it| render(it, &to.to_string(), "promoted")).unwrap_or_default();
    let output = args.common.submit(ctx, to, change, mistakes, summary, &diff).await?;
    add_json_fields(ctx, output, json!({"keys": plan.changes}))
}

/// Returns a mistake for each secret that the target would show. Only a rotation could undo that.
fn unmasked_secrets<'a>(
    to: &ResourceName,
    changes: impl Iterator<Item = &'a KeyChange>,
) -> Vec<CommandMistake> {
    let unmasked = changes.filter(|it| it.risks.contains(&KeyRisk::Unmasked));
    unmasked.map(|it| exposure(to, report::risk(&it.key, KeyRisk::Unmasked))).collect()
}

fn exposure(to: &ResourceName, cause: String) -> CommandMistake {
    let advice = "To publish it unmasked, pass --force".to_owned();
    CommandMistake { name: to.clone(), cause, advice }
}

/// Fails if the target namespace has the source's counterpart under another name than `to`.
async fn check_pair(
    ctx: &CommandContext,
    args: &PromoteKeysArgs,
    from: &ResourceName,
    to: &ResourceName,
) -> Result<()> {
    let pairs = namespaces::pairs(ctx, &from.namespace, &to.namespace).await?;
    let Some(paired) = pairs.get(from) else { return Ok(()) };
    let [source, target] = [from, paired].map(|it| shell::quote(&it.to_string()));
    let dry_run = if args.common.dry_run || args.output_file.is_some() { " --dry-run" } else { "" };
    let flags = args.selection_flags();
    bail!(
        "{to} would be created beside {paired}, the counterpart of {from}. Nothing was changed. To \
         create it, name it as the target. To promote to the counterpart, run (with any --note or \
         --rollout): {}",
        ctx.command(&format!("config promote {source} {target}{flags}{dry_run}"))
    )
}

impl ComparedConfigs {
    /// Writes the result of a promotion. It is based on the server's target, so it lacks any other
    /// changes that the file has.
    async fn write_result(
        &self,
        ctx: &CommandContext,
        path: &Path,
        content: &str,
        is_confirmed: bool,
    ) -> Result<()> {
        let Self { from, to, source, target, plan } = self;
        let seen = fs::metadata(path).ok();
        let local = path.is_file().then(|| text_file::read_unicode_content(path)).transpose()?;
        let local = local.as_deref().unwrap_or_default();
        let is_local = |it: &str| it.lines().eq(local.lines());
        let is_target = is_local(target.content().unwrap_or_default());
        ensure!(
            is_confirmed || is_target || is_local(content) || is_local(""),
            "{} differs from the target on the server: publish or apply it first, or pass --yes to \
             overwrite it",
            path.display()
        );
        let mut secrets = plan.changes.iter().filter(|it| it.is_selected && it.is_secret);
        let promotes_secret = secrets.any(|it| it.kind != KeyChangeKind::Removed);
        // Only the source's rules may know a promoted secret.
        let has_secret = secret_files::has_secret(ctx, to, target, content).await?
            || promotes_secret && secret_files::has_secret(ctx, from, source, content).await?;
        let bytes = text_file::match_line_endings(content, Some(local)).into_bytes();
        let Destination::File(file) = Destination::of(path)? else {
            return fs::write(path, bytes).with_context(|| cannot_write(path));
        };
        let file = work_tree::resolve(&file);
        let keeps_secrets = is_local(content) || is_target && !promotes_secret;
        if has_secret && !keeps_secrets && !ctx.is_revealed {
            check_is_ignored(&file)?;
        }
        // The mode of a file that has a secret already is the user's choice.
        let is_first_secret = has_secret
            && (seen.is_none() || !secret_files::has_secret(ctx, to, target, local).await?);
        let write = if is_first_secret { FileAction::WritePrivate } else { FileAction::Write };
        file_transaction::commit(&[FileChange { path: file, seen, action: write(bytes) }])
    }
}

/// Fails if Git could commit a file that is about to get a secret, or cannot tell.
fn check_is_ignored(file: &Path) -> Result<()> {
    let message = format!(
        "nothing was written, because {} would get a literal secret, and is in a Git work tree. \
         Have Git ignore the file, or pass --reveal",
        file.display()
    );
    let committable = work_tree::committable(std::iter::once(file));
    ensure!(committable.with_context(|| message.clone())?.is_empty(), message);
    Ok(())
}

pub(super) async fn copy(ctx: &CommandContext, args: &CopyConfigArgs) -> Result<CommandOutput> {
    let no_keys = KeySelection { keys: Some(Vec::new()), ..KeySelection::default() };
    let ComparedConfigs { from, to, source, target, plan } =
        args.common.compare(ctx, no_keys).await?;
    if let Some(obstacle @ PromotionObstacle::Managed) = &plan.obstacle {
        bail!("cannot copy {from}: {obstacle}. {}", report::advice(obstacle));
    }
    ensure!(
        !source.has_data_key() || from.name == to.name || to.name.starts_with(CIPHER_PREFIX),
        "cannot copy {from} to {to}: clients decrypt only data IDs that start with {CIPHER_PREFIX}"
    );
    let content = source.content().unwrap_or_default();
    let mut metadata = source.metadata();
    // An unset field, such as the data key, would keep the target's value.
    for field in metadata.fields_mut() {
        field.get_or_insert_default();
    }
    let change = publish(&to, content, &metadata, &target);
    if is_up_to_date(content, &metadata, &target) {
        let unchanged = AtomicPlan::single(change, true);
        return args.common.submit(ctx, &to, unchanged, Vec::new(), String::new(), "").await;
    }
    if target.content().is_some() && !args.overwrite {
        let message = format!(
            "{to} exists and differs: use `quorate config promote` to keep its own values, or pass \
             --overwrite to replace it"
        );
        ensure!(args.common.dry_run, message);
        print_error(&format!("warning: {message}"));
    }
    warn_about_secrets(&plan);
    let mut diff = String::new();
    if args.common.dry_run || Question::is_asked(args.common.yes, false) {
        let version = if target.content().is_some() { "current" } else { "absent" };
        let before = StoredSide { name: &to, label: &to.to_string(), version };
        let after = StoredSide { name: &from, label: &from.to_string(), version: "current" };
        diff = ctx.stored_diff(before, after).await?;
    }
    let mistakes = if plan.is_copy_unmasked {
        let cause = format!(
            "{from} is hidden whole, but users with masked read permission would see {to}. Add it to \
             \"configs\" in the target's QUORATE/secrets.json"
        );
        vec![exposure(&to, cause)]
    } else {
        unmasked_secrets(&to, plan.changes.iter())
    };
    let change = AtomicPlan::single(change, false);
    args.common.submit(ctx, &to, change, mistakes, String::new(), &diff).await
}

fn warn_about_secrets(plan: &PromotionPlan) {
    if plan.obstacle.is_some() {
        print_error("warning: the content cannot be compared by key; any secrets in it are copied");
    }
    for change in plan.changes.iter().filter(|it| it.is_secret) {
        let effect = match change.kind {
            KeyChangeKind::Added => "includes the source's",
            KeyChangeKind::Changed => "replaces the target's",
            KeyChangeKind::Removed => "removes the target's",
        };
        print_error(&format!("warning: the copy {effect} secret {:?}", change.key));
    }
}
