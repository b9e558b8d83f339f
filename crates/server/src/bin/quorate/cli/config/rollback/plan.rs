//! Computes the changes of a rollback from the history and the current configurations.

use anyhow::{Result, ensure};
use quorate::api::native_types::config::{ConfigList, HistoryList, HistoryOperation, HistoryRow};
use quorate::codec::form::encoded;
use serde::de::IgnoredAny;

use super::args::{RollbackArgs, RollbackSelector};
use crate::cli::config::history;
use crate::cli::context::CommandContext;
use crate::cli::context::paging::PAGE_SIZE;
use crate::client::resource_name::ResourceName;

/// The changes that a rollback will make. A plan includes the current version of each affected
/// configuration, so comparing two plans detects a concurrent change.
#[derive(Debug, PartialEq)]
pub(super) struct RollbackPlan {
    /// The target in words, such as "revision 13".
    pub(super) subject: String,
    pub(super) steps: Vec<RollbackStep>,
    /// Configurations that the target changed outside the selected namespace or group.
    pub(super) skipped: Vec<ResourceName>,
    /// False if the server did not return all history entries of the target.
    pub(super) is_complete: bool,
}

/// The rollback of one configuration.
#[derive(Debug, PartialEq)]
pub(super) struct RollbackStep {
    pub(super) entry: HistoryRow,
    pub(super) action: RollbackAction,
    pub(super) current: Option<CurrentVersion>,
    /// True if the configuration changed after the change that is being reverted.
    pub(super) is_conflict: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RollbackAction {
    Restore,
    Recreate,
    Delete,
}

impl RollbackAction {
    pub(super) const fn as_str(self) -> &'static str {
        match self {
            Self::Restore => "restore",
            Self::Recreate => "recreate",
            Self::Delete => "delete",
        }
    }
}

/// The version of a configuration when the plan was made.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct CurrentVersion {
    pub(super) md5: String,
    pub(super) revision: u64,
}

impl RollbackPlan {
    pub(super) async fn build(ctx: &CommandContext, args: &RollbackArgs) -> Result<Self> {
        // The change to roll back may have just been made through another node. A linearizable read
        // makes the contacted node catch up first.
        ctx.server.get_json::<IgnoredAny>("/quorate/v1/me?consistency=linearizable").await?;
        let (subject, entries, is_complete) = match args.target() {
            RollbackSelector::LastChange(name) => {
                let name = ctx.name(name)?;
                let mut entries = history::entries(ctx, &name).await?;
                entries.truncate(1);
                (format!("the last change to {name}"), entries, true)
            }
            RollbackSelector::Version { name, revision } => {
                let name = ctx.name(name)?;
                let entry = history::entry_at(ctx, &name, revision).await?;
                (format!("{name} as of revision {revision}"), Vec::from_iter(entry), true)
            }
            RollbackSelector::Entry(id) => {
                let path = format!("/quorate/v1/history?limit=1&after={}", id.saturating_add(1));
                let mut entries = ctx.server.get_json::<HistoryList>(&path).await?.records;
                entries.retain(|entry| entry.id == id);
                let is_complete = !entries.is_empty();
                (format!("history entry {id}"), entries, is_complete)
            }
            RollbackSelector::Revision(revision) => {
                let (entries, total) = entries_of(ctx, revision).await?;
                let is_complete = entries.len() as u64 >= total.max(1);
                (format!("revision {revision}"), entries, is_complete)
            }
        };
        let mut plan = Self { subject, steps: Vec::new(), skipped: Vec::new(), is_complete };
        for entry in entries {
            plan.add(ctx, args, entry).await?;
        }
        Ok(plan)
    }

    async fn add(
        &mut self,
        ctx: &CommandContext,
        args: &RollbackArgs,
        entry: HistoryRow,
    ) -> Result<()> {
        let name = history::config_of(&entry);
        ensure!(
            entry.gray_name.is_none(),
            "{} changed a gray release of {name}, which cannot be rolled back. Use `quorate config \
             gray start` or `stop`",
            self.subject
        );
        // As in every command, a NAME with its own namespace or group overrides -n and -g.
        let is_scoped =
            matches!(args.target(), RollbackSelector::Entry(_) | RollbackSelector::Revision(_));
        let is_selected = ctx.namespace.as_ref().is_none_or(|it| *it == name.namespace)
            && ctx.group().is_none_or(|it| it == name.group);
        if is_scoped && !is_selected {
            self.skipped.push(name);
            return Ok(());
        }
        let path = format!("/quorate/v1/configs?{}", name.query("dataId"));
        let current = ctx.server.get_json::<ConfigList>(&path).await?.configs.pop();
        let current = current
            .map(|it| CurrentVersion { md5: it.md5.unwrap_or_default(), revision: it.revision });
        let is_version = matches!(args.target(), RollbackSelector::Version { .. });
        if is_version && current.as_ref().is_some_and(|it| entry.md5.as_ref() == Some(&it.md5)) {
            return Ok(());
        }
        let written_by = current.as_ref().map(|current| current.revision);
        let expected = (entry.operation != HistoryOperation::Remove).then_some(entry.revision);
        let action = match current {
            _ if entry.operation == HistoryOperation::Create && !args.restores() => {
                RollbackAction::Delete
            }
            Some(_) => RollbackAction::Restore,
            None => RollbackAction::Recreate,
        };
        let is_conflict = !is_version && written_by != expected;
        self.steps.push(RollbackStep { entry, action, current, is_conflict });
        Ok(())
    }
}

/// Returns the readable history entries of a revision, oldest first, and the number of changes that
/// the revision made (0 if unknown).
async fn entries_of(ctx: &CommandContext, revision: u64) -> Result<(Vec<HistoryRow>, u64)> {
    let mut entries = Vec::new();
    let mut total = 0;
    let mut after = String::new();
    loop {
        let path = format!("/quorate/v1/history?revision={revision}&limit={PAGE_SIZE}{after}");
        let page: HistoryList = ctx.server.get_json(&path).await?;
        total = total.max(page.revision_changes.unwrap_or_default());
        entries.extend(page.records);
        let Some(next) = page.next else { break };
        after = format!("&after={}", encoded(&next));
    }
    entries.reverse();
    Ok((entries, total))
}
