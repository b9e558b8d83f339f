//! Plans a restore from a backup. The CLI reads the backup, and compares it with the server.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail};
use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::store::State;
use quorate_core::time::LogTime;

use super::args::ConfigRestoreArgs;
use crate::api::native_types::config::ConfigSummary;
use crate::api::native_types::restore::{RestorePlanReport, RestoreRow, UnknownRow};
use crate::cli::backup::source::{BackupChoice, NoBackupChosen, fetch};
use crate::cli::command_context::CommandContext;
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::ResourceName;
use crate::codec::date::iso8601;
use crate::domain::config::restore::past_state::{PastState, PastVersion, RestoreTarget};
use crate::domain::config::restore::plan::{RestoreChange, RestoreScope};
use crate::domain::config::restore::version::RestoredVersion;
use crate::terminal::output::print_error;

/// The versions of a configuration that a restore replaces and writes. `None` means absent.
pub(super) struct VersionPair {
    pub(super) current: Option<RestoredVersion>,
    pub(super) past: Option<RestoredVersion>,
}

/// A plan, and the versions of its changes if they come from a backup.
#[derive(Default)]
pub(super) struct LoadedPlan {
    pub(super) report: RestorePlanReport,
    pub(super) versions: BTreeMap<ResourceName, VersionPair>,
}

pub(super) async fn plan(
    ctx: &CommandContext,
    args: &ConfigRestoreArgs,
    from: &str,
    group: Option<String>,
) -> Result<LoadedPlan> {
    let choice = match args.to {
        Some(RestoreTarget::Time(time)) => BackupChoice::FirstAfter(time.0),
        Some(RestoreTarget::Revision(revision)) => BackupChoice::FirstFromRevision(revision.0),
        None => BackupChoice::Named,
    };
    let backup = match fetch(from, choice, &args.storage).await {
        // This command has neither --latest nor --before.
        Err(error) if error.is::<NoBackupChosen>() => bail!(
            "{from} is not a backup file: to choose one of the scheduled backups in it, add --to"
        ),
        fetched => fetched?,
    };
    let state = quorate_raft::admin::restore::read(backup.path(), &args.key_file.load()?)?;
    let header = state.header();
    print_error(&format!("reading {}, which ends at revision {}", backup.name(), header.revision));
    let target = args.to.unwrap_or(RestoreTarget::Revision(header.revision));
    // A backup does not record when it was taken, but one that was chosen by time is late enough.
    let now = match target {
        RestoreTarget::Time(time) if backup.name() != from => time,
        RestoreTarget::Time(time) if time > header.time => bail!(
            "the last write in {from} is from {}, so it may lack changes made before {}. Use a later \
             backup, or omit --to to restore the configurations as they are in this one",
            iso8601(header.time.0),
            iso8601(time.0)
        ),
        RestoreTarget::Time(_) | RestoreTarget::Revision(_) => header.time,
    };
    let namespace = ctx.namespace.as_deref().map(NamespaceId::parse_or_public).transpose();
    let namespace = namespace.context("invalid namespace")?;
    let scope = RestoreScope { namespace, group, prunes: args.prune };
    compare(ctx, &state, target, now, &scope).await
}

async fn compare(
    ctx: &CommandContext,
    state: &State,
    target: RestoreTarget,
    now: LogTime,
    scope: &RestoreScope,
) -> Result<LoadedPlan> {
    let past = PastState::new(state, target, now).context("cannot use the backup")?;
    let mut plan = LoadedPlan::default();
    let latest = ctx.server.get("/quorate/v1/events?consistency=linearizable").await?.revision;
    plan.report = RestorePlanReport {
        revision: past.revision().0,
        time: past.last_change().map(|time| time.0),
        current_revision: latest.unwrap_or_default(),
        is_complete: past.is_complete(),
        complete_from: past.complete_from().0,
        ..RestorePlanReport::default()
    };
    let mut rows: BTreeMap<GroupKey, Option<ConfigSummary>> =
        past.keys(scope.namespace.as_ref()).into_iter().map(|key| (key.clone(), None)).collect();
    let path = format!("/quorate/v1/configs?consistency=linearizable&{}", ctx.namespace_query());
    for row in ctx.all_rows::<ConfigSummary>(&path).await? {
        let key = GroupKey::parse(&row.name.namespace, &row.name.group, &row.name.data_id)?;
        rows.insert(key, Some(row));
    }
    for (key, row) in rows.iter().filter(|(key, _)| scope.has_group(key.group())) {
        if row.as_ref().is_some_and(|row| !row.is_readable()) {
            plan.report.omits_unreadable = true;
        } else {
            plan.add(ctx, key, row.as_ref(), past.version(key), scope).await?;
        }
    }
    Ok(plan)
}

impl LoadedPlan {
    async fn add(
        &mut self,
        ctx: &CommandContext,
        key: &GroupKey,
        row: Option<&ConfigSummary>,
        past: PastVersion,
        scope: &RestoreScope,
    ) -> Result<()> {
        let report = &mut self.report;
        let entry = match past {
            PastVersion::Unknown(reason) => {
                report.unknown.push(UnknownRow { name: key.into(), reason });
                return Ok(());
            }
            PastVersion::Absent if row.is_none() => return Ok(()),
            PastVersion::Absent if !scope.prunes => {
                report.created_later.push(key.into());
                return Ok(());
            }
            PastVersion::Absent => None,
            PastVersion::Current(entry) | PastVersion::Stored { entry, .. } => Some(entry),
        };
        // Most configurations still have the very write that the backup has.
        if let Some((row, entry)) = row.zip(entry.as_ref())
            && (row.revision, row.time) == (entry.modify_revision().0, entry.modified().0)
            && row.md5 == Some(entry.md5().to_string())
        {
            report.unchanged += 1;
            return Ok(());
        }
        let name = ResourceName::new(key.namespace(), key.group(), key.data_id());
        // If the configuration changes after it was listed, the server rejects the row's revision.
        let current = match row {
            Some(_) => Some(to_version(&ctx.fetch_existing(&name).await?.into_inner())),
            None => None,
        };
        let (past, revision) = (entry.as_ref().map(Into::into), row.map_or(0, |row| row.revision));
        match RestoreChange::between(current.as_ref(), revision, past.as_ref()) {
            Some(change) => {
                report.changes.push(RestoreRow { name: key.into(), change });
                self.versions.insert(name, VersionPair { current, past });
            }
            None => report.unchanged += 1,
        }
        Ok(())
    }
}

fn to_version(current: &CurrentConfig) -> RestoredVersion {
    let metadata = current.metadata();
    RestoredVersion {
        content: current.content().unwrap_or_default().to_owned(),
        r#type: metadata.content_type.unwrap_or_default(),
        app: metadata.app.unwrap_or_default(),
        tags: metadata.tags.unwrap_or_default(),
        description: metadata.description.unwrap_or_default(),
        r#use: metadata.r#use.unwrap_or_default(),
        effect: metadata.effect.unwrap_or_default(),
        schema: metadata.schema.unwrap_or_default(),
        encrypted_data_key: metadata.encrypted_data_key.unwrap_or_default(),
    }
}
