//! `quorate config replace`: changes one value in all configurations of a namespace, atomically.

pub(in crate::cli) mod args;
mod plan;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail, ensure};
use quorate::api::native_types::plan::PlanReport;
use quorate::api::native_types::replacement::ReplacementRequest;
use quorate::domain::reports::replacement::plan::{ReplacedConfig, ReplacementPlan};
use serde_json::json;

use self::args::ReplaceArgs;
use self::plan::ReplacementRow;
use super::publishing;
use crate::cli::context::{CommandContext, seen_namespaces};
use crate::cli::safe_changes::open_rollouts::OpenRollouts;
use crate::cli::safe_changes::submit::plan::{AtomicPlan, ChangePlan, PlannedBatch};
use crate::cli::safe_changes::submit::report::{
    DryRunText, Submitted, UndoOutput, add_json_fields,
};
use crate::cli::safe_changes::submit::{Question, Submission, submit};
use crate::client::change_request::{ConfigChange, publish};
use crate::client::config_metadata::FileMetadata;
use crate::client::resource_name::ResourceName;
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{plain_text, pluralize, print, print_error};

const OUTDATED: &str = "changed since the plan. Nothing was replaced; run the command again";

impl ReplaceArgs {
    pub(super) async fn perform(self, ctx: &CommandContext) -> Result<CommandOutput> {
        let [old, new] = self.values()?;
        let namespace = ctx.default_namespace();
        let request = ReplacementRequest {
            namespace: namespace.to_owned(),
            group: ctx.group().map(str::to_owned),
            key: self.key.clone(),
            inside: self.inside.clone(),
            old,
            new,
        };
        let found = plan::fetch(ctx, &request).await?;
        let editable = check(namespace, &found);
        plan::warn(&request, &found, editable.is_ok() && !self.force);
        editable?;
        let leftovers = plan::describe_leftovers(&found).filter(|_| !self.force);
        let is_rehearsal = self.dry_run || leftovers.is_some();
        let asks = Question::is_asked(self.yes, is_rehearsal);
        // A dry run with --yes stands for a run that nobody reviews.
        self.check_key_names(&found, asks || leftovers.is_some() || self.dry_run && !self.yes)?;
        let Edits { changes, lines } = edits(ctx, namespace, &found.configs).await?;
        let mut open = OpenRollouts::default();
        if self.rollout.abort_rollouts {
            let names: BTreeSet<_> = changes.iter().map(ConfigChange::name).collect();
            open = OpenRollouts::load(ctx).await?.within(|name, _| names.contains(name));
        }
        let count = changes.len();
        let action = format!("change {}", pluralize(count, "configuration"));
        let submission = Submission {
            flags: self.rollout,
            is_dry_run: is_rehearsal,
            force: self.force,
            // A diff would show the values.
            counts_listeners: true,
            notes_reach_first: true,
            open,
            question: asks.then(|| Question::yes_or_no(String::new(), action)),
            undo: UndoOutput::Result,
            ..Submission::default()
        };
        let mut shown = ShownReplacement {
            request,
            found: &found,
            force: self.force,
            asks,
            plan: AtomicPlan::new(changes),
            lines,
            rows: Vec::new(),
            table: String::new(),
        };
        let mut submitted = submit(ctx, &mut shown, submission).await?;
        if let (Submitted::Rehearsed(verdict), Some(text)) = (&mut submitted, leftovers) {
            verdict.add_mistake(text, self.dry_run)?;
        }
        if ctx.is_json {
            plan::add_applications(ctx, &mut shown.rows).await;
        }
        let output = report(ctx, count, submitted);
        add_json_fields(ctx, output, json!({"plan": shown.rows, "unchanged": found.unchanged}))
    }

    /// Fails if unrelated keys may have the same value by chance, and no person reviews them.
    fn check_key_names(&self, found: &ReplacementPlan, is_reviewed: bool) -> Result<()> {
        // The user has named the keys for `--inside`.
        let whole = found.configs.iter().flat_map(|it| &it.keys).filter(|it| !it.is_inside);
        let ids: BTreeSet<_> = whole.map(|it| &it.id).collect();
        if ids.len() > 1 && self.key.is_none() && !self.all {
            let text = format!("{} different keys have this value", ids.len());
            ensure!(
                is_reviewed,
                "{text}: choose one with --key, or pass --all. Nothing was changed"
            );
            print_error(&format!(
                "warning: {text}; a run without confirmation needs --key or --all"
            ));
        }
        Ok(())
    }
}

fn report(ctx: &CommandContext, changes: usize, submitted: Submitted) -> CommandOutput {
    let count = pluralize(changes, "configuration");
    match submitted {
        Submitted::Unchanged => ctx.format_result(&json!({}), "no changes\n".to_owned()).into(),
        Submitted::Requested(requested) => requested.output,
        Submitted::Rehearsed(verdict) => {
            let effect = &format!("{count} would change");
            let text = DryRunText { preview: "", noun: "change", effect, changes, json: json!({}) };
            verdict.output(ctx, text)
        }
        Submitted::Written(written) => {
            let result = written.result();
            let revision = plain_text(&result.revision);
            let delivery = publishing::delivery(&result);
            let undo = written.undo.first();
            let line = undo.map(|it| format!("to undo, run: {it}\n")).unwrap_or_default();
            let text = format!("updated {count} at revision {revision}{delivery}\n{line}");
            written.output(ctx.format_result(&result.with_fields(json!({"undo": undo})), text))
        }
    }
}

/// A replacement, with the plan that the user has seen.
struct ShownReplacement<'a> {
    request: ReplacementRequest,
    found: &'a ReplacementPlan,
    force: bool,
    /// Whether the table precedes a question, instead of the command's result.
    asks: bool,
    plan: AtomicPlan,
    lines: EditedLines,
    rows: Vec<ReplacementRow>,
    table: String,
}

impl ChangePlan for ShownReplacement<'_> {
    fn batches(&self) -> Vec<PlannedBatch<'_>> {
        self.plan.batches()
    }

    fn review(&mut self, ctx: &CommandContext, planned: &PlanReport) -> Result<()> {
        // The plan after an abort has the same keys.
        if self.rows.is_empty() {
            self.rows = plan::rows(&self.request.namespace, &self.found.configs, planned);
            self.table = plan::format(&self.rows);
            if !self.asks && !ctx.is_json {
                print(&self.table);
            }
        }
        Ok(())
    }

    fn preview(&self) -> &str {
        &self.table
    }

    fn protects_pending_rollouts(&self) -> bool {
        true
    }

    /// The user has named a value, and need not hear about the rest of up to 1,000 files.
    fn warns_about(&self, name: &ResourceName, line: usize) -> bool {
        self.lines.get(name).is_none_or(|lines| lines.contains(&line))
    }

    /// The write expects the versions of the changed files, and would miss a further place that has
    /// received the old value.
    async fn refresh(&mut self, ctx: &CommandContext) -> Result<()> {
        let current = plan::fetch(ctx, &self.request).await?;
        if let Some(it) = current.configs.iter().find(|it| !self.found.configs.contains(it)) {
            let name = ResourceName::new(&self.request.namespace, &it.group, &it.data_id);
            bail!("{name} has {OUTDATED}");
        }
        if let Some(text) = plan::describe_leftovers(&current).filter(|_| !self.force) {
            bail!("{text}\nNothing was changed.");
        }
        check(&self.request.namespace, &current)
    }

    async fn replan(&mut self, ctx: &CommandContext) -> Result<()> {
        self.plan.replan(ctx).await
    }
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

/// The numbers of the lines in each new content that the stored content lacks.
type EditedLines = BTreeMap<ResourceName, BTreeSet<usize>>;

#[derive(Default)]
struct Edits {
    /// The compare-and-set publishes, which keep each configuration's metadata.
    changes: Vec<ConfigChange>,
    lines: EditedLines,
}

async fn edits(ctx: &CommandContext, namespace: &str, configs: &[ReplacedConfig]) -> Result<Edits> {
    let name = |it: &ReplacedConfig| ResourceName::new(namespace, &it.group, &it.data_id);
    let names: Vec<_> = configs.iter().map(name).collect();
    let mut stored = ctx.read_latest(&names).await?;
    let mut edits = Edits::default();
    for (name, config) in names.into_iter().zip(configs) {
        let current = stored.remove(&name).unwrap_or_default();
        ensure!(current.md5().as_ref() == Some(&config.md5), "{name} has {OUTDATED}");
        let change = publish(&name, &config.content, &FileMetadata::default(), &current);
        edits.changes.push(change.into());
        let before: BTreeSet<_> = current.content().unwrap_or_default().lines().collect();
        let edited = (1..).zip(config.content.lines()).filter(|(_, text)| !before.contains(text));
        edits.lines.insert(name, edited.map(|(number, _)| number).collect());
    }
    Ok(edits)
}
