//! The changes that a command passes to [`submit`](super::submit).

use std::collections::BTreeSet;

use anyhow::Result;
use quorate::api::native_types::plan::PlanReport;
use quorate::api::native_types::reach::ReachDraft;
use quorate_core::model::policy::{POLICY_DATA_ID, POLICY_GROUP};
use serde_json::Value;

use super::plan_text;
use crate::cli::applications::reach::draft_of;
use crate::cli::context::CommandContext;
use crate::client::change_request::{ConfigChange, ConfigPublish, publish, split_batches};
use crate::client::config_metadata::FileMetadata;
use crate::client::resource_name::ResourceName;

/// The changes that a command has planned.
pub(in crate::cli) trait ChangePlan {
    /// Returns the requests that make the changes, or none if there is nothing to write.
    fn batches(&self) -> Vec<PlannedBatch<'_>>;

    /// Receives the server's plan before anything is checked, asked or written, and again after an
    /// abort.
    fn review(&mut self, _ctx: &CommandContext, _plan: &PlanReport) -> Result<()> {
        Ok(())
    }

    /// Returns the text that precedes the question.
    fn preview(&self) -> &str {
        ""
    }

    /// Returns the question's action, if only the server's plan tells it.
    fn action(&self) -> Option<String> {
        None
    }

    /// Returns the file that a configuration's content comes from.
    fn source(&self, _name: &ResourceName) -> Option<String> {
        None
    }

    /// Returns the revision that a change was planned for, if the write must not replace a later one.
    fn compared_revision(&self, _name: &ResourceName) -> Option<u64> {
        None
    }

    /// Returns whether the user is told about the warnings at a line of the new content.
    fn warns_about(&self, _name: &ResourceName, _line: usize) -> bool {
        true
    }

    /// Returns whether the command needs `--force` to end a pending rollout that would start by
    /// itself. Otherwise it only warns, as for an undo, which is urgent.
    fn protects_pending_rollouts(&self) -> bool {
        false
    }

    /// Returns the configurations that already have the requested content, latest change first.
    fn unchanged_names(&self) -> Vec<ResourceName> {
        Vec::new()
    }

    /// Returns the text that starts the output if the changes become a rollout.
    fn preamble(&self) -> &str {
        ""
    }

    /// Returns the end of the advice "run the command again" after an interruption.
    fn resume_arguments(&self) -> String {
        String::new()
    }

    /// Runs after the confirmation, and fails if an input that the server's plan lacks is outdated.
    async fn refresh(&mut self, _ctx: &CommandContext) -> Result<()> {
        Ok(())
    }

    /// Runs before `--abort-rollouts` deletes the configurations that the rollouts have created. The
    /// plan drops their deletions and adds a publish for each one that it keeps, so that the dry run
    /// checks the writes that will follow the abort.
    async fn expect_deletions(
        &mut self,
        _ctx: &CommandContext,
        _deleted: &BTreeSet<ResourceName>,
    ) -> Result<()> {
        Ok(())
    }

    /// Runs after `--abort-rollouts`, to plan against the state that it has left.
    async fn replan(&mut self, _ctx: &CommandContext) -> Result<()> {
        Ok(())
    }
}

/// Returns the publish of the content and metadata that a configuration has now, if it exists.
pub(in crate::cli) async fn republish(
    ctx: &CommandContext,
    name: &ResourceName,
) -> Result<Option<ConfigChange>> {
    let current = ctx.fetch_latest(name).await?;
    let content = current.content();
    Ok(content.map(|it| publish(name, it, &FileMetadata::default(), &current).into()))
}

/// One atomic request.
pub(in crate::cli) enum PlannedBatch<'a> {
    /// Changes that the CLI has built.
    Configs(&'a [ConfigChange]),
    /// A request from which the server builds the changes.
    Built {
        route: BuildingRoute,
        /// The JSON object, without the fields that follow from the common flags.
        body: Value,
        /// The changes, as far as the CLI knows them.
        drafts: Vec<ReachDraft>,
    },
}

/// A route that builds its changes from earlier versions.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::cli) enum BuildingRoute {
    Rollback,
    Restore,
}

impl PlannedBatch<'_> {
    /// Returns the changes that the CLI has built.
    pub(super) const fn changes(&self) -> &[ConfigChange] {
        match self {
            Self::Configs(changes) => changes,
            Self::Built { .. } => &[],
        }
    }

    pub(super) fn names(&self) -> Vec<ResourceName> {
        match self {
            Self::Configs(changes) => changes.iter().map(ConfigChange::name).collect(),
            Self::Built { drafts, .. } => {
                let name =
                    |it: &ReachDraft| ResourceName::new(&it.namespace, &it.group, &it.data_id);
                drafts.iter().map(name).collect()
            }
        }
    }

    pub(super) fn namespaces(&self) -> BTreeSet<String> {
        self.names().into_iter().map(|name| name.namespace).collect()
    }

    pub(super) fn drafts(&self) -> Vec<ReachDraft> {
        match self {
            Self::Configs(changes) => changes.iter().map(draft_of).collect(),
            Self::Built { drafts, .. } => drafts.clone(),
        }
    }

    pub(super) fn changes_policy(&self) -> bool {
        self.names().iter().any(|it| it.group == POLICY_GROUP && it.name == POLICY_DATA_ID)
    }
}

/// The plan of a command that makes one atomic change to configurations that it has read.
#[derive(Default)]
pub(in crate::cli) struct AtomicPlan {
    pub(in crate::cli) changes: Vec<ConfigChange>,
    /// The server's plan, once it has been fetched.
    pub(in crate::cli) planned: PlanReport,
    /// The file that the content comes from.
    pub(in crate::cli) file: Option<String>,
    diffs: String,
    /// The publish of content that its configuration already has.
    unchanged: Option<ConfigPublish>,
    /// The deletions that an abort is expected to make.
    left_to_abort: Vec<ConfigChange>,
}

impl AtomicPlan {
    pub(in crate::cli) fn new(changes: Vec<ConfigChange>) -> Self {
        Self { changes, ..Self::default() }
    }

    /// Plans one publish, unless it `is_unchanged`.
    pub(in crate::cli) fn single(publish: ConfigPublish, is_unchanged: bool) -> Self {
        if is_unchanged {
            Self { unchanged: Some(publish), ..Self::default() }
        } else {
            Self::new(vec![publish.into()])
        }
    }
}

impl ChangePlan for AtomicPlan {
    fn batches(&self) -> Vec<PlannedBatch<'_>> {
        split_batches(&self.changes, true).into_iter().map(PlannedBatch::Configs).collect()
    }

    fn review(&mut self, _ctx: &CommandContext, plan: &PlanReport) -> Result<()> {
        self.diffs = plan_text::diffs(plan, self.file.as_deref().unwrap_or("edited"));
        self.planned = plan.clone();
        Ok(())
    }

    fn preview(&self) -> &str {
        &self.diffs
    }

    fn source(&self, _name: &ResourceName) -> Option<String> {
        self.file.clone().filter(|file| file != "-")
    }

    fn protects_pending_rollouts(&self) -> bool {
        true
    }

    fn unchanged_names(&self) -> Vec<ResourceName> {
        self.unchanged.iter().map(|it| ResourceName::from(&it.name)).collect()
    }

    async fn expect_deletions(
        &mut self,
        _ctx: &CommandContext,
        deleted: &BTreeSet<ResourceName>,
    ) -> Result<()> {
        let is_deleted =
            |it: &mut ConfigChange| it.as_publish().is_none() && deleted.contains(&it.name());
        self.left_to_abort.extend(self.changes.extract_if(.., is_deleted));
        let kept = self.unchanged.take_if(|it| deleted.contains(&ResourceName::from(&it.name)));
        self.changes.extend(kept.map(ConfigChange::from));
        Ok(())
    }

    async fn replan(&mut self, ctx: &CommandContext) -> Result<()> {
        // A rollout that completed just before its abort has deleted nothing.
        self.changes.append(&mut self.left_to_abort);
        let names: Vec<_> = self.changes.iter().map(ConfigChange::name).collect();
        let current = ctx.read_latest(&names).await?;
        for change in std::mem::take(&mut self.changes) {
            let exists = current.get(&change.name()).is_some_and(|it| it.content().is_some());
            match change {
                change if exists => self.changes.push(change),
                ConfigChange::Publish(publish) => self.changes.push(publish.into_creation().into()),
                ConfigChange::Remove { .. } => {}
            }
        }
        Ok(())
    }
}
