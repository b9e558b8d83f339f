//! `quorate config replace`: changes one value in all configurations of a namespace, atomically.

pub(in crate::cli) mod args;
mod plan;

use std::collections::BTreeSet;
use std::io::{IsTerminal as _, Write as _};

use anyhow::{Context as _, Result, bail, ensure};
use quorate::api::native_types::replacement::ReplacementRequest;
use quorate::codec::shell;
use quorate::domain::config::replacement::plan::{ReplacedConfig, ReplacementPlan};
use serde_json::{Map, Value, json};

use self::args::ReplaceArgs;
use super::{omissions, publishing};
use crate::cli::context::{CommandContext, seen_namespaces};
use crate::cli::safe_changes::open_rollouts::OpenRollouts;
use crate::client::change_request::{ConfigChange, publish};
use crate::client::config_metadata::FileMetadata;
use crate::client::resource_name::ResourceName;
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{plain_text, pluralize, pretty_json, print, print_error};
use crate::terminal::prompt::prompt_choice;

const OUTDATED: &str = "changed since the plan. Nothing was replaced; run the command again";

impl ReplaceArgs {
    pub(super) async fn perform(self, ctx: &CommandContext) -> Result<CommandOutput> {
        let [old, new] = self.values()?;
        let namespace = ctx.default_namespace();
        let request = ReplacementRequest {
            namespace: namespace.to_owned(),
            group: ctx.group().map(str::to_owned),
            key: self.key.clone(),
            old,
            new,
        };
        let found = plan::fetch(ctx, &request).await?;
        plan::warn(&found);
        check(namespace, &found)?;
        let changes = changes(ctx, namespace, &found.configs).await?;
        let rows = plan::rows(ctx, namespace, &found.configs).await?;
        let asks = !self.dry_run && !self.yes && std::io::stdin().is_terminal();
        if asks {
            write!(std::io::stderr(), "{}", plan::format(&rows))?;
        } else if !ctx.is_json {
            print(&plan::format(&rows));
        }
        let names: BTreeSet<_> = changes.iter().map(ConfigChange::name).collect();
        let open = OpenRollouts::load(ctx).await?.within(|name, _| names.contains(name));
        let effect = if self.rollout.abort_rollouts { "is aborted" } else { "conflicts" };
        omissions::warn(&open.omissions(&format!("{effect} if it differs from this one")));
        ctx.note_planned(&changes).await;
        self.check_key_names(&found, asks)?;
        if asks {
            confirm(ctx, &request, &found.configs).await?;
        }
        self.rollout.settle(ctx, open, &changes, self.dry_run).await?;
        let mut output = self.submit(ctx, &changes).await?;
        if ctx.is_json {
            let mut result: Map<String, Value> =
                serde_json::from_str(&output.text).context("cannot format the result")?;
            result.insert("plan".to_owned(), json!(rows));
            result.insert("unchanged".to_owned(), json!(found.unchanged));
            output.text = pretty_json(&result);
        }
        Ok(output)
    }

    /// Fails if unrelated keys may have the same value by chance, and no person reviews them.
    fn check_key_names(&self, found: &ReplacementPlan, asks: bool) -> Result<()> {
        let ids: BTreeSet<_> =
            found.configs.iter().flat_map(|it| &it.keys).map(|it| &it.id).collect();
        if ids.len() > 1 && self.key.is_none() && !self.all {
            let text = format!("{} different keys have this value", ids.len());
            ensure!(
                asks || self.dry_run,
                "{text}: choose one with --key, or pass --all. Nothing was changed"
            );
            print_error(&format!(
                "warning: {text}; a run without confirmation needs --key or --all"
            ));
        }
        Ok(())
    }

    async fn submit(
        &self,
        ctx: &CommandContext,
        changes: &[ConfigChange],
    ) -> Result<CommandOutput> {
        let count = pluralize(changes.len(), "configuration");
        if self.dry_run {
            let rejection = self.rejection_reason(ctx, changes).await?;
            let text = match &rejection {
                Some(reason) => format!("dry run: the change would be rejected: {reason}\n"),
                None => format!("dry run: {count} would change\n"),
            };
            let text = ctx.format_result(&json!({"refusal": rejection}), text);
            return Ok(CommandOutput { is_success: rejection.is_none(), text });
        }
        if self.rollout.is_requested() {
            let print_undo = |id| {
                print_error(&format!(
                    "to undo before it completes, run: quorate rollout abort {id}"
                ));
                print_error(&format!("to undo afterward, run: quorate rollout revert {id}"));
            };
            return self.rollout.submit_with(ctx, changes, "", print_undo).await;
        }
        let result = ctx.commit_changes(changes, self.rollout.wait).await?;
        let revision = plain_text(&result.revision);
        let namespace = shell::quote(ctx.default_namespace());
        let mut undo = format!("quorate config revert --revision {revision} -n {namespace}");
        // A profile's group would hide the changed configurations from the revert.
        undo.extend(ctx.group_flag.as_ref().map(|it| format!(" -g {}", shell::quote(it))));
        undo.extend(
            ctx.emergency.as_ref().map(|_| format!(" --emergency 'undo revision {revision}'")),
        );
        let delivery = publishing::delivery(&result);
        let text =
            format!("updated {count} at revision {revision}{delivery}\nto undo, run: {undo}\n");
        Ok(ctx.format_result(&result.with_fields(json!({"undo": undo})), text).into())
    }

    async fn rejection_reason(
        &self,
        ctx: &CommandContext,
        changes: &[ConfigChange],
    ) -> Result<Option<String>> {
        if self.rollout.is_requested() {
            return self.rollout.rejection_reason(ctx, changes).await;
        }
        for change in changes.iter().filter_map(ConfigChange::as_publish) {
            if let Some(reason) = ctx.rejection_reason(change).await? {
                return Ok(Some(format!("{}: {reason}", ResourceName::from(&change.name))));
            }
        }
        Ok(None)
    }
}

/// Asks for confirmation, and checks that the plan is still current. Compare-and-set alone would
/// miss a further file that has received the old value.
async fn confirm(
    ctx: &CommandContext,
    request: &ReplacementRequest,
    shown: &[ReplacedConfig],
) -> Result<()> {
    let question = format!("Change {}? [y/N]", pluralize(shown.len(), "configuration"));
    ensure!(prompt_choice(&question, "ny")? == 'y', "canceled; nothing was changed");
    let current = plan::fetch(ctx, request).await?;
    let mut all = shown.iter().chain(&current.configs);
    if let Some(it) = all.find(|it| !shown.contains(it) || !current.configs.contains(it)) {
        bail!("{} has {OUTDATED}", ResourceName::new(&request.namespace, &it.group, &it.data_id));
    }
    check(&request.namespace, &current)
}

fn check(namespace: &str, found: &ReplacementPlan) -> Result<()> {
    ensure!(
        found.obstacles.is_empty(),
        "cannot edit {}. Nothing was changed. Use `quorate config edit` first",
        found.obstacles.join("; ")
    );
    if found.configs.is_empty() {
        seen_namespaces::note(namespace);
        bail!(
            "no selected key in namespace {namespace:?} has this whole value. Nothing was changed"
        );
    }
    Ok(())
}

/// Returns the compare-and-set publishes, which keep each configuration's metadata.
async fn changes(
    ctx: &CommandContext,
    namespace: &str,
    configs: &[ReplacedConfig],
) -> Result<Vec<ConfigChange>> {
    let mut changes = Vec::with_capacity(configs.len());
    for config in configs {
        let name = ResourceName::new(namespace, &config.group, &config.data_id);
        let current = ctx.fetch_latest(&name).await?;
        ensure!(current.md5().as_ref() == Some(&config.md5), "{name} has {OUTDATED}");
        let change = publish(&name, &config.content, &FileMetadata::default(), &current);
        ctx.warn_about_content(&name, change.content_type(), &change.content).await?;
        changes.push(change.into());
    }
    Ok(changes)
}
