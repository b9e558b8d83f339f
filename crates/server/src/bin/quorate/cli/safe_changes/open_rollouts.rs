//! Keeps a command from reporting success while an open rollout is about to undo its result.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail};
use quorate::api::native_types::rollout::{OpenChangeList, OpenChangeRow};
use quorate::codec::form::encoded;
use quorate::domain::config::omissions::Omission;
use quorate::domain::rollout::record::PlannedOperation;
use serde_json::json;

use crate::cli::context::CommandContext;
use crate::client::resource_name::ResourceName;
use crate::client::response::check_response;
use crate::terminal::output::print_error;

/// The changes that pending, running and paused rollouts make to a command's configurations.
#[derive(Default, Clone)]
pub(in crate::cli) struct OpenRollouts {
    rows: Vec<OpenChangeRow>,
    /// The configurations that running and paused rollouts have created, also outside the command's.
    created: Vec<OpenChangeRow>,
}

impl OpenRollouts {
    /// Reads the open changes in all namespaces. Call it before reading the configurations, so that
    /// a rollout that completes in between is in one of the results.
    pub(in crate::cli) async fn load(ctx: &CommandContext) -> Result<Self> {
        Self::query(ctx, "").await
    }

    /// Like [`Self::load`], but needs no quorum, and may miss a rollout that was just created.
    pub(in crate::cli) async fn load_local(ctx: &CommandContext) -> Result<Self> {
        Self::query(ctx, "?consistency=local").await
    }

    /// Like [`Self::load`], for one configuration.
    pub(in crate::cli) async fn for_config(
        ctx: &CommandContext,
        name: &ResourceName,
    ) -> Result<Self> {
        let query = format!("?namespace={}", encoded(&name.namespace));
        Ok(Self::query(ctx, &query).await?.within(|other, _| other == name))
    }

    async fn query(ctx: &CommandContext, query: &str) -> Result<Self> {
        let path = format!("/quorate/v1/configs/rollouts{query}");
        let rows = ctx.server.get_json::<OpenChangeList>(&path).await?.changes;
        let is_created = |row: &&OpenChangeRow| {
            row.state.is_active() && row.operation == PlannedOperation::Create
        };
        let created = rows.iter().filter(is_created).cloned().collect();
        Ok(Self { rows, created })
    }

    /// Keeps only the changes to the configurations that the command manages.
    pub(in crate::cli) fn within(
        mut self,
        is_managed: impl Fn(&ResourceName, PlannedOperation) -> bool,
    ) -> Self {
        self.rows.retain(|row| is_managed(&ResourceName::from(&row.name), row.operation));
        self
    }

    /// Returns the configurations that aborting these rollouts deletes.
    pub(super) fn deleted_by_abort(&self, ids: &BTreeSet<u64>) -> BTreeSet<ResourceName> {
        let rows = self.created.iter().filter(|row| ids.contains(&row.rollout));
        rows.map(|row| ResourceName::from(&row.name)).collect()
    }

    /// Returns the first change to a configuration that passes a test.
    pub(in crate::cli) fn find(
        &self,
        test: impl Fn(&ResourceName, u64) -> bool,
    ) -> Option<&OpenChangeRow> {
        self.rows.iter().find(|row| test(&ResourceName::from(&row.name), row.rollout))
    }

    pub(super) fn first_change_of(&self, id: u64) -> Option<&OpenChangeRow> {
        self.rows.iter().find(|row| row.rollout == id)
    }

    pub(in crate::cli) fn ids(&self) -> BTreeSet<u64> {
        self.rows.iter().map(|row| row.rollout).collect()
    }

    /// Reports the changes, with a command's effect on them.
    pub(in crate::cli) fn omissions(&self, effect: &str) -> Vec<Omission> {
        self.rows
            .iter()
            .map(|row| Omission::rollout(row.name.parts(), row.rollout, effect))
            .collect()
    }

    /// Returns the ID of the started rollout that has created a configuration, and that deletes it if
    /// it is rolled back.
    pub(in crate::cli) fn creator_of(&self, name: &ResourceName) -> Option<u64> {
        Some(self.created.iter().find(|row| row.name.parts() == name.parts())?.rollout)
    }

    /// Fails if a rollout would go on regardless of a write to the configurations in `changed`. The
    /// server deals with the other rollouts: it attaches to one or rejects the write, or the write
    /// makes a pending one end as conflicted.
    pub(in crate::cli) fn check(
        &self,
        ctx: &CommandContext,
        changed: &BTreeSet<ResourceName>,
    ) -> Result<()> {
        let is_changed = |row: &&OpenChangeRow| changed.contains(&ResourceName::from(&row.name));
        let affected: BTreeSet<_> =
            self.rows.iter().filter(is_changed).map(|it| it.rollout).collect();
        let Some(row) = self.rows.iter().find(|row| !affected.contains(&row.rollout)) else {
            return Ok(());
        };
        bail!(
            "rollout {id} ({}) has another change to {}, so the configuration may not stay as \
             requested. Nothing was changed. Wait for the rollout to end, or abort it with `{}` or \
             --abort-rollouts",
            row.state,
            ResourceName::from(&row.name),
            ctx.command(&format!("rollout abort {}", row.rollout)),
            id = row.rollout
        )
    }

    pub(super) async fn abort(ctx: &CommandContext, ids: &BTreeSet<u64>) -> Result<()> {
        for id in ids {
            let body = json!({"reason": ctx.note.as_deref().unwrap_or("--abort-rollouts")});
            let path = format!("/quorate/v1/rollouts/{id}/abort");
            let response = ctx.server.post(&path, &body).await?;
            // The rollout has just ended.
            if response.error_code.as_deref() == Some("rollout_state") {
                continue;
            }
            check_response(&response).with_context(|| format!("cannot abort rollout {id}"))?;
            print_error(&format!("aborted rollout {id}"));
        }
        Ok(())
    }
}
