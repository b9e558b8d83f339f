//! The differences that `quorate apply` and `config import` have found, and their output.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use quorate::api::native_types::config::ConfigSummary;
use quorate::api::native_types::plan::{PlanReport, PlannedAction};
use quorate::domain::config::omissions::{Omission, OmissionReason};
use quorate::domain::operation::config_kind::BulkOperation;
use quorate::domain::operation::dubbo::has_dubbo_name;
use serde::Serialize;

use super::base::{BaseCheck, Conflict};
use super::file_names::can_be_file;
use super::input::TransferInput;
use crate::cli::config::omissions;
use crate::cli::context::CommandContext;
use crate::cli::safe_changes::submit::plan_text;
use crate::cli::safe_changes::submit::report::Written;
use crate::client::change_request::ConfigChange;
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::ResourceName;
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{escape_control_chars, pluralize, pretty_json};

/// The changes to make, and their description.
#[derive(Default)]
pub(super) struct ApplyPlan {
    pub(super) changes: Vec<ConfigChange>,
    /// The lines of the text output, in their order.
    lines: Vec<PlanLine>,
    /// The text output, as of the last [`Self::render`].
    pub(super) text: String,
    /// The `--json` output: entries by outcome.
    pub(super) outcomes: BTreeMap<&'static str, Vec<String>>,
    /// Whether a node failed to report its listeners.
    has_unreachable_node: bool,
    /// Whether a dry run was refused only because of mistakes, which the server would accept.
    pub(super) has_only_mistakes: bool,
    pub(super) omissions: Vec<Omission>,
    /// The documents of the versions that the input removes from their version indexes.
    pub(super) unlisted: BTreeSet<ResourceName>,
    /// The configurations that `--base` forbids to write. A plan that has any is not used.
    pub(super) conflicts: Vec<Conflict>,
}

enum PlanLine {
    Text(String),
    /// The place of a change, which the server's plan describes.
    Change(ResourceName),
}

/// The outcome of a configuration that is neither overwritten nor deleted, because Dubbo publishes it.
const DUBBO_OUTCOME: &str = "dubbo";

/// The `--json` output.
#[derive(Serialize)]
struct ApplyReport<'a> {
    #[serde(flatten)]
    outcomes: &'a BTreeMap<&'static str, Vec<String>>,
    revisions: &'a [u64],
    /// The rollouts of `config import --request-approval`.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    rollouts: &'a [u64],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    omissions: &'a [Omission],
}

impl ApplyPlan {
    pub(super) fn record(&mut self, outcome: &'static str, entry: &impl ToString, line: &str) {
        self.lines.push(PlanLine::Text(escape_control_chars(line) + "\n"));
        self.outcomes.entry(outcome).or_default().push(entry.to_string());
    }

    /// Records a difference in a configuration that Dubbo publishes. The text only counts them.
    pub(super) fn leave_to_dubbo(&mut self, name: &ResourceName) {
        self.outcomes.entry(DUBBO_OUTCOME).or_default().push(name.to_string());
    }

    pub(super) fn count_left_to_dubbo(&mut self) {
        let count = self.outcomes.get(DUBBO_OUTCOME).map_or(0, Vec::len);
        self.lines.push(PlanLine::Text(omissions::dubbo_line(count)));
    }

    /// Returns whether `--base` allows a write over `live`, and otherwise records the conflict.
    pub(super) fn check_base(
        &mut self,
        base: Option<&BaseCheck<'_>>,
        name: &ResourceName,
        live: &CurrentConfig,
    ) -> bool {
        let is_conflict = base.is_some_and(|base| base.is_conflict(name, live));
        if is_conflict {
            self.conflicts.push(Conflict { name: name.clone(), exists: live.content().is_some() });
        }
        !is_conflict
    }

    /// Adds a change. `exists` tells whether its configuration does.
    pub(super) fn add(&mut self, change: ConfigChange, exists: bool) {
        let outcome = match change.as_publish() {
            None => "removed",
            Some(_) if exists => "changed",
            Some(_) => "created",
        };
        self.outcomes.entry(outcome).or_default().push(change.name().to_string());
        self.lines.push(PlanLine::Change(change.name()));
        self.changes.push(change);
    }

    /// Builds the text, with the action, the listeners and the diff of each change in `plan`.
    pub(super) fn render(&mut self, plan: &PlanReport) {
        let configs = plan.changes.iter().map(|it| (ResourceName::from(&it.name), it));
        let configs: BTreeMap<_, _> = configs.collect();
        let describe = |name: &ResourceName| {
            let Some(config) = configs.get(name) else {
                return format!("- {name} (by the abort)\n");
            };
            let sign = match config.action {
                PlannedAction::Create => '+',
                PlannedAction::Update | PlannedAction::Unchanged => '~',
                PlannedAction::Delete => '-',
            };
            let listeners = config.listeners.filter(|it| it.total > 0);
            let listeners = listeners.map(|it| format!(" ({})", pluralize(it.total, "listener")));
            let line = format!("{sign} {name}{}\n", listeners.unwrap_or_default());
            escape_control_chars(&line) + &plan_text::diff(config, "server", "local")
        };
        let lines = self.lines.iter().map(|line| match line {
            PlanLine::Text(text) => text.clone(),
            PlanLine::Change(name) => describe(name),
        });
        self.text = lines.collect();
        self.has_unreachable_node = plan.silent_nodes > 0;
    }

    /// Plans the deletion of the configurations in `unmatched`, which have no file in the input.
    pub(super) async fn prune(
        &mut self,
        ctx: &CommandContext,
        input: &TransferInput,
        unmatched: BTreeMap<ResourceName, ConfigSummary>,
        base: Option<&BaseCheck<'_>>,
    ) -> Result<()> {
        let ignored: BTreeSet<_> =
            input.ignored.iter().filter_map(|path| path.rsplit('/').next()).collect();
        let mut pruned = Vec::new();
        for (name, row) in unmatched {
            if input.unmanaged.contains(&name) {
                continue;
            }
            if has_dubbo_name(name.parts()) {
                self.leave_to_dubbo(&name);
                continue;
            }
            let exclusion = if !row.is_readable() {
                Some("you may see it only masked")
            } else if !can_be_file(&name) {
                Some("its name cannot be a file name, or is that of a system file")
            } else {
                row.kind()
                    .exclusion(BulkOperation::Prune)
                    .filter(|_| !self.unlisted.contains(&name))
            };
            if let Some(reason) = exclusion {
                self.omissions.push(Omission::skipped(name.parts(), "pruned", reason));
                continue;
            }
            // Keep the configuration if an ignored file has its name, because that file may just be
            // misplaced.
            if ignored.contains(name.name.as_str()) {
                let line = format!("! {name} not deleted: an ignored file has the same name");
                self.record("kept", &name, &line);
                continue;
            }
            pruned.push((name, row.md5));
        }
        // Only the comparison with the base needs the contents.
        let names = pruned.iter().filter(|_| base.is_some()).map(|(name, _)| name.clone());
        let mut stored = ctx.read_latest(&names.collect::<Vec<_>>()).await?;
        for (name, md5) in pruned {
            if self.check_base(base, &name, &stored.remove(&name).unwrap_or_default()) {
                self.add(ConfigChange::remove(&name, md5), true);
            }
        }
        Ok(())
    }

    /// Adds the omissions that the server reported for the batches, except those that the plan has and
    /// those that a later batch resolves.
    pub(super) fn extend_omissions(&mut self, reported: Vec<Omission>) {
        let publishes = self.changes.iter().filter_map(ConfigChange::as_publish);
        let published: BTreeSet<_> = publishes.map(|publish| publish.name.parts()).collect();
        self.omissions.extend(reported.into_iter().filter(|it| {
            it.reason != OmissionReason::MissingDocument || !published.contains(&it.name())
        }));
        self.omissions.sort();
        self.omissions.dedup();
    }

    pub(super) fn to_json(&self, revisions: &[u64], rollouts: &[u64]) -> String {
        let Self { outcomes, omissions, .. } = self;
        pretty_json(&ApplyReport { outcomes, revisions, rollouts, omissions })
    }

    pub(super) fn report(&self, ctx: &CommandContext, written: Option<&Written>) -> CommandOutput {
        omissions::warn(&self.omissions);
        let rejected = self.outcomes.get("refused");
        let is_success = rejected.is_none();
        if ctx.is_json {
            let revisions = written.map(Written::revisions).unwrap_or_default();
            return CommandOutput { is_success, text: self.to_json(&revisions, &[]) };
        }
        let summary = match (rejected, written) {
            _ if self.changes.is_empty() => "no changes\n".to_owned(),
            (Some(rejected), _) => {
                let subject = if self.has_only_mistakes { "command" } else { "server" };
                let reasons = rejected.join("\n  ");
                escape_control_chars(&format!("the {subject} would reject:\n  {reasons}\n"))
            }
            (None, None) => format!("{} would be made\n", pluralize(self.changes.len(), "change")),
            (None, Some(written)) => written.summary(self.changes.len()),
        };
        let warning = if self.has_unreachable_node {
            "listener counts are incomplete because a node is unreachable\n"
        } else {
            ""
        };
        CommandOutput { is_success, text: format!("{}{warning}{summary}", self.text) }
    }
}
