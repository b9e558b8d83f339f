//! Moves data from Nacos to Quorate and keeps both in sync while clients switch over.
//!
//! `copy` reads all data from Nacos (an [`inventory`]) and writes it to Quorate. `follow` runs one
//! [`sync_pass`] after another, in which [`sync`] makes a three-way [`sync_decision`] for each [`item`]: a
//! config, beta release, persistent instance or namespace. Both commands maintain the [`baseline`],
//! the state of each item when the two clusters last agreed.
//!
//! [`nacos_client`] reads a running cluster, [`sql_dump`] reads its database, and [`access_tables`]
//! imports its users and roles.

pub(crate) mod access_tables;
mod baseline;
mod checkers;
mod copy;
mod database_inventory;
mod ephemeral_instances;
mod follow;
mod inventory;
mod item;
mod log;
pub(crate) mod nacos_client;
mod preflight;
mod progress;
mod report;
mod server_settings;
mod services;
mod source_and_target;
pub(crate) mod sql_dump;
mod switches;
mod sync;
mod sync_decision;
mod sync_pass;
mod verify;

use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use quorate::domain::operation::config_kind::{BulkOperation, ConfigKind};

use self::baseline::{Baseline, state_name};
use self::copy::Copier;
pub(crate) use self::follow::FollowOptions;
pub(crate) use self::inventory::MigrationScope;
use self::inventory::{Inventory, namespace_ids};
use self::nacos_client::{NAMESPACES, NacosApiError, NacosClient};
use self::report::CopyReport;
use self::source_and_target::{PerSide, Side};
pub(crate) use self::sync::SyncOptions;
pub(crate) use self::sync_decision::SyncConflictPolicy;
use self::verify::Verification;
use super::client::{ApiClient, UserPassword};
use crate::client::resource_name::ResourceName;
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::print_error;

/// Maximum number of concurrent requests to one cluster.
const CONCURRENCY: usize = 16;

/// A subcommand of `quorate migrate`.
#[derive(Debug, Clone, Copy)]
pub(crate) enum MigrationStep {
    Plan,
    Copy,
    Follow(FollowOptions),
    Verify,
    Finish,
}

/// One step of a migration, and its options.
#[derive(Debug)]
pub(crate) struct Migration {
    pub(crate) is_json: bool,
    pub(crate) selection: MigrationScope,
    /// Overwrite items that differ in Quorate.
    pub(crate) replaces: bool,
    /// Continue although the step's checks have found a problem.
    pub(crate) is_forced: bool,
    pub(crate) step: MigrationStep,
}

/// Returns the reason a config is left out of the migration.
fn exclusion(name: &ResourceName) -> Option<&'static str> {
    ConfigKind::by_name(name.parts()).exclusion(BulkOperation::Migrate)
}

fn is_reserved(name: &ResourceName) -> bool {
    exclusion(name).is_some()
}

/// Returns the report line for a config that [`is_reserved`] excludes, or `None` for other configs
/// and for the one that holds the migration's own state.
fn reserved_note(name: &ResourceName) -> Option<String> {
    let reason = exclusion(name).filter(|_| *name != state_name())?;
    Some(format!("{name}: not migrated, because {reason}"))
}

impl Migration {
    /// Runs the step with the Nacos cluster at `url` as the source.
    pub(crate) async fn migrate_server(
        &self,
        admin: &ApiClient,
        url: &str,
        ca_file: Option<&Path>,
        login: Option<UserPassword>,
    ) -> Result<CommandOutput> {
        let mut nacos = NacosClient::open(url, ca_file, login, NAMESPACES).await?;
        let mut quorate = NacosClient::open_quorate(admin.duplicate()).await?;
        let id = nacos.cluster_id().await;
        if id.is_some() && id == quorate.cluster_id().await {
            bail!("{url} is a node of the target Quorate cluster; set --from to the Nacos cluster");
        }
        if matches!(self.step, MigrationStep::Follow(_)) {
            nacos.set_max_retries(follow::MAX_RETRIES);
            quorate.set_max_retries(follow::MAX_RETRIES);
        }
        let servers = PerSide { nacos: &nacos, quorate: &quorate };
        let selection = &self.selection;
        match self.step {
            MigrationStep::Plan | MigrationStep::Copy => {
                self.copy_server(servers, admin, url).await
            }
            MigrationStep::Follow(options) => {
                follow::follow(servers, url, selection, options, self.is_forced).await
            }
            MigrationStep::Verify => {
                let baseline = readable_baseline(&quorate).await?.unwrap_or_default();
                verify::verify(servers, admin, selection, &baseline, self.is_json).await
            }
            MigrationStep::Finish => {
                verify::finish(servers, admin, selection, self.is_forced, self.is_json).await
            }
        }
    }

    async fn copy_server(
        &self,
        servers: PerSide<&NacosClient>,
        admin: &ApiClient,
        url: &str,
    ) -> Result<CommandOutput> {
        let baseline = readable_baseline(servers.quorate).await?;
        let saves_baseline = baseline.is_some();
        if !saves_baseline && !self.is_dry_run() {
            print_error(&format!(
                "warning: no baseline is recorded, because you lack the `a` action on {}; `follow` will undo \
                 deletions made before it starts",
                state_name()
            ));
        }
        let mut baseline = baseline.unwrap_or_default();
        if !self.is_forced {
            preflight::reject([preflight::other_source(&baseline, url)])?;
        }
        baseline.set_source(url);
        let mut source = Inventory::from_server(servers.nacos, &self.selection, &baseline).await?;
        let keys = source.keys();
        for (key, entry) in baseline.entries() {
            let is_unreadable =
                key.config_name().is_some_and(|name| source.unreadable.contains(name));
            if entry.agreed.nacos.is_some()
                && self.selection.includes(key.namespace())
                && !keys.contains(key)
                && !is_unreadable
            {
                source.warnings.push(format!(
                    "{key} was deleted in Nacos after it was copied; `follow` deletes it in Quorate"
                ));
            }
        }
        let listed = servers.quorate.namespaces().await?;
        let ids =
            namespace_ids(servers.quorate, &listed, &self.selection, &baseline, &mut Vec::new())
                .await;
        let moved = services::read_services(servers.quorate, &ids).await.unwrap_or_else(|error| {
            source.warnings.push(format!("cannot check the instances in Quorate: {error}"));
            Vec::new()
        });
        for (services, side) in [(&source.services, Side::Nacos), (&moved, Side::Quorate)] {
            let warnings = services.iter().flat_map(|it| ephemeral_instances::warnings(it, side));
            source.warnings.extend(warnings);
        }
        let mut copier = self.copier(servers.quorate, admin, baseline, saves_baseline);
        Ok(self.output(&copier.copy(&source).await?))
    }

    /// Runs the step with database dumps as the source.
    pub(crate) async fn migrate_tables(
        &self,
        admin: &ApiClient,
        paths: &[PathBuf],
    ) -> Result<CommandOutput> {
        let (tables, skipped) = sql_dump::all(paths, &self.selection, self.is_forced)?;
        let mut source = Inventory::from_tables(tables, &self.selection);
        let note = |table| format!("table {table}: has rows, which Quorate does not import");
        source.notes.extend(skipped.into_iter().map(note));
        let quorate = NacosClient::open_quorate(admin.duplicate()).await?;
        let baseline = readable_baseline(&quorate).await?.unwrap_or_default();
        // Copying a dump is a one-time import that records no baseline, unless a migration has
        // already been started.
        let saves_baseline = baseline.exists();
        if saves_baseline || matches!(self.step, MigrationStep::Verify) {
            // A namespace without a name may never have been created in Nacos. Leave it out, or
            // `follow` would create it there.
            source.namespaces.retain(|_, namespace| !namespace.name.is_empty());
        }
        if !self.is_forced && matches!(self.step, MigrationStep::Plan | MigrationStep::Copy) {
            preflight::reject([preflight::only_in_dump(&source, &baseline)])?;
        }
        let mut copier = self.copier(&quorate, admin, baseline, saves_baseline);
        match self.step {
            MigrationStep::Plan | MigrationStep::Copy => {
                source.warnings.push(server_settings::NOT_IN_DUMP.to_owned());
                Ok(self.output(&copier.copy(&source).await?))
            }
            MigrationStep::Verify => {
                copier.admin = None;
                let plan = copier.copy(&source).await?;
                Ok(Verification::from_plan(plan, source.unsupported_releases)
                    .output(self.is_json, false))
            }
            MigrationStep::Follow(_) | MigrationStep::Finish => {
                bail!("this command needs a running Nacos cluster; pass --from instead of --tables")
            }
        }
    }

    const fn is_dry_run(&self) -> bool {
        !matches!(self.step, MigrationStep::Copy)
    }

    const fn copier<'a>(
        &self,
        quorate: &'a NacosClient,
        admin: &'a ApiClient,
        baseline: Baseline,
        saves_baseline: bool,
    ) -> Copier<'a> {
        let replaces = self.replaces;
        let is_dry_run = self.is_dry_run();
        Copier { quorate, admin: Some(admin), baseline, replaces, is_dry_run, saves_baseline }
    }

    fn output(&self, report: &CopyReport) -> CommandOutput {
        let text = if self.is_json {
            report.to_json()
        } else {
            report.to_text(self.replaces, self.is_dry_run())
        };
        CommandOutput { text, is_success: report.is_success() }
    }
}

/// Loads the baseline. Returns `None` if the caller may not read it, because only `follow` and
/// `finish` require it.
async fn readable_baseline(quorate: &NacosClient) -> Result<Option<Baseline>> {
    match Baseline::load(quorate).await {
        Err(error) if error.downcast_ref().and_then(NacosApiError::status) == Some(403) => Ok(None),
        baseline => baseline.map(Some),
    }
}
