//! The differences that `quorate apply` and `config import` have found, and their output.

use std::collections::{BTreeMap, BTreeSet};

use quorate::api::native_types::applied::AppliedUpdate;
use quorate::api::native_types::plan::{PlanReport, PlannedAction};
use quorate::domain::config::omissions::{Omission, OmissionReason};
use quorate::domain::operation::dubbo::{has_dubbo_name, is_published_by_dubbo};
use serde::Serialize;
use serde_json::{Value, json};

use super::base::Conflict;
use super::input::TransferInput;
use crate::cli::config::{omissions, publishing};
use crate::cli::context::CommandContext;
use crate::cli::safe_changes::submit::plan_text;
use crate::cli::safe_changes::submit::report::Written;
use crate::client::change_request::ConfigChange;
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
    /// The changes that would lose a version on the server. A plan that has any is not written.
    pub(super) conflicts: Vec<Conflict>,
    /// The deletions that an unmanaged pattern narrowly misses, each with that pattern.
    pub(super) near_misses: Vec<(ResourceName, String)>,
    /// The revisions that the changes were planned for, of the configurations that exist.
    pub(super) revisions: BTreeMap<ResourceName, u64>,
    /// The configurations that equal their files, each after the revision of its last change.
    pub(super) unchanged: BTreeSet<(u64, ResourceName)>,
    /// The updates of apply records that no change carries.
    pub(super) record_updates: Vec<AppliedUpdate>,
    /// The reason why the plan was made without apply records, and its effect.
    pub(super) records_warning: Option<&'static str>,
    /// The configurations that have a name like Dubbo's data, but other content.
    dubbo_lookalikes: BTreeSet<ResourceName>,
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
    /// The delivery that `apply --wait` has observed.
    #[serde(skip_serializing_if = "Value::is_null")]
    listeners: Value,
}

impl ApplyPlan {
    /// Starts a plan with the entries of the input that are not applied.
    pub(super) fn skipping(input: &TransferInput) -> Self {
        let mut plan = Self::default();
        for name in &input.unmanaged_files {
            let line = format!("! skipped {name}: about.toml lists it as unmanaged");
            plan.record("unmanaged", name, &line);
        }
        for path in &input.ignored {
            plan.record("ignored", path, &format!("! ignored {path}"));
        }
        for name in &input.empty {
            plan.record("empty", name, &format!("! skipped {name}: the value is empty"));
        }
        for problem in &input.invalid {
            plan.record("invalid", problem, &format!("! skipped {problem}"));
        }
        plan
    }

    pub(super) fn record(&mut self, outcome: &'static str, entry: &impl ToString, line: &str) {
        self.lines.push(PlanLine::Text(escape_control_chars(line) + "\n"));
        self.outcomes.entry(outcome).or_default().push(entry.to_string());
    }

    /// Notes the content of a configuration, or of its file if nothing is stored.
    pub(super) fn classify(&mut self, name: &ResourceName, content: &str) {
        if has_dubbo_name(name.parts()) && !is_published_by_dubbo(name.parts(), content) {
            self.dubbo_lookalikes.insert(name.clone());
        }
    }

    /// Returns whether Dubbo publishes a configuration. The name decides if the content is unknown.
    pub(super) fn belongs_to_dubbo(&self, name: &ResourceName) -> bool {
        has_dubbo_name(name.parts()) && !self.dubbo_lookalikes.contains(name)
    }

    /// Records a difference in a configuration that Dubbo publishes. The text names it only if its file
    /// `is_edited`.
    pub(super) fn leave_to_dubbo(&mut self, name: &ResourceName, is_edited: bool) {
        if is_edited {
            let line = format!("! skipped {name}: Dubbo publishes it, so its file is not applied");
            self.record(DUBBO_OUTCOME, name, &line);
        } else {
            self.outcomes.entry(DUBBO_OUTCOME).or_default().push(name.to_string());
        }
    }

    pub(super) fn count_left_to_dubbo(&mut self) {
        let count = self.outcomes.get(DUBBO_OUTCOME).map_or(0, Vec::len);
        self.lines.push(PlanLine::Text(omissions::dubbo_line(count)));
    }

    /// Adds a change. `revision` is that of its configuration, if it exists.
    pub(super) fn add(&mut self, change: ConfigChange, revision: Option<u64>) {
        self.revisions.extend(revision.map(|it| (change.name(), it)));
        let outcome = match change.as_publish() {
            None => "removed",
            Some(_) if revision.is_some() => "changed",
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
        pretty_json(&self.json_report(revisions, rollouts))
    }

    fn json_report<'a>(&'a self, revisions: &'a [u64], rollouts: &'a [u64]) -> ApplyReport<'a> {
        let Self { outcomes, omissions, .. } = self;
        ApplyReport { outcomes, revisions, rollouts, omissions, listeners: Value::Null }
    }

    pub(super) fn report(&self, ctx: &CommandContext, written: Option<&Written>) -> CommandOutput {
        omissions::warn(&self.omissions);
        let rejected = self.outcomes.get("refused");
        let output = |text: String| match written {
            Some(written) => written.output(text),
            None => CommandOutput { text, is_success: rejected.is_none() },
        };
        // Only `apply` can wait, and it has one batch.
        let result = written.map(Written::result).unwrap_or_default();
        if ctx.is_json {
            let revisions = written.map(Written::revisions).unwrap_or_default();
            let listeners = json!(result.listeners);
            let report = ApplyReport { listeners, ..self.json_report(&revisions, &[]) };
            return output(pretty_json(&report));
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
        let delivery = publishing::delivery(&result);
        let delivery = delivery.strip_prefix("; ").map(|it| format!("{it}\n")).unwrap_or_default();
        output(format!("{}{warning}{summary}{delivery}", self.text))
    }
}
