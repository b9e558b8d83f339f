//! Plans a restore from a backup. The CLI reads the backup, and compares it with the server.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, bail};
use quorate::api::native_types::config::{ConfigName, ConfigSummary};
use quorate::api::native_types::restore::{
    RestorePlanReport, RestorePlanRequest, RestoreRow, UnknownRow,
};
use quorate::codec::date::iso8601;
use quorate::codec::shell;
use quorate::domain::config::masking::NamespaceSecrets;
use quorate::domain::config::omissions::{Omission, mark_withdrawn};
use quorate::domain::config::registry_gaps::{self, ResultingConfig, ServiceEndpoints};
use quorate::domain::config::restore::leftovers::{NOT_RESTARTED, grays_at};
use quorate::domain::config::restore::past_state::{
    InvalidTarget, PastState, PastVersion, RestoreTarget,
};
use quorate::domain::config::restore::plan::{RestoreChange, RestoreScope, invalid_version};
use quorate::domain::config::restore::version::RestoredVersion;
use quorate::domain::operation::config_kind::ConfigKind;
use quorate::domain::operation::dubbo::{has_dubbo_name, is_published_by_dubbo};
use quorate_core::content::Md5;
use quorate_core::key::{GroupKey, PUBLIC_NAMESPACE};
use quorate_core::store::State;
use quorate_core::time::Revision;
use serde::Serialize;

use super::args::ConfigRestoreArgs;
use super::backups::{BackupCandidates, BackupReader, LoadedBackup};
use crate::cli::config::name_clashes;
use crate::cli::context::CommandContext;
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::ResourceName;
use crate::client::response::{DataEnvelope, NamespaceRow};
use crate::terminal::output::print_error;

/// The versions of a configuration that a restore replaces and writes. `None` means absent.
pub(super) struct VersionPair {
    pub(super) current: Option<RestoredVersion>,
    pub(super) past: Option<RestoredVersion>,
}

/// A configuration whose version comes from a backup that was taken before the target.
#[derive(Serialize)]
pub(super) struct EarlierVersion {
    #[serde(flatten)]
    pub(super) name: ConfigName,
    pub(super) backup: String,
    /// The time of the backup's last write, in Unix milliseconds.
    pub(super) time: u64,
}

/// A configuration whose last write on the server is not the one in the backup.
struct DifferingConfig {
    key: GroupKey,
    /// Its revision on the server, or 0 if it does not exist there.
    revision: u64,
    past: Option<RestoredVersion>,
}

/// The server's configurations.
type CurrentRows = BTreeMap<GroupKey, ConfigSummary>;

/// A plan, and the versions of its changes if they come from a backup.
#[derive(Default)]
pub(super) struct LoadedPlan {
    pub(super) report: RestorePlanReport,
    pub(super) versions: BTreeMap<ResourceName, VersionPair>,
    pub(super) earlier: Vec<EarlierVersion>,
}

pub(super) async fn plan(
    ctx: &CommandContext,
    args: &ConfigRestoreArgs,
    from: &str,
    scope: &RestoreScope,
) -> Result<LoadedPlan> {
    let latest = ctx.server.get("/quorate/v1/events?consistency=linearizable").await?.revision;
    // A plan for the present has no changes, and lists what no restore would change.
    let present = RestoreTarget::Revision(Revision(latest.unwrap_or_default()));
    let present = LoadedPlan::from_history(ctx, scope, present).await?.report;
    let cluster = present.cluster_id.context("the node is not in a cluster yet")?;
    let reader = BackupReader { args, cluster };
    let (mut plan, earlier) = match (reader.find(from).await?, args.to) {
        (BackupCandidates::File(backup), Some(target)) if ends_before(&backup.state, target) => {
            return plan_after_file(ctx, &backup, target, scope).await;
        }
        (BackupCandidates::File(backup), _) => {
            (compare(ctx, &backup.state, args.to, scope, present).await?, None)
        }
        (BackupCandidates::Scheduled { earlier, later: Some(url) }, _) => {
            let plan = compare(ctx, &reader.load(&url).await?.state, args.to, scope, present).await;
            // Age and size limits can trim the history past the target for all configurations.
            let is_trimmed = match &plan {
                Ok(plan) => !plan.report.is_complete,
                Err(error) => error.is::<InvalidTarget>(),
            };
            if is_trimmed && let Some(earlier) = &earlier {
                offer_whole_backup(earlier);
            }
            (plan?, earlier)
        }
        (BackupCandidates::Scheduled { earlier: Some(url), later: None }, Some(target)) => {
            return plan_after_file(ctx, &reader.load(&url).await?, target, scope).await;
        }
        (BackupCandidates::Scheduled { .. }, _) => {
            bail!("{from} has no backup for that point in time")
        }
    };
    if let Some(url) = earlier.filter(|_| !plan.report.unknown.is_empty()) {
        plan.fill_unknown(ctx, &reader.load(&url).await?, scope).await?;
    }
    Ok(plan)
}

fn offer_whole_backup(name: &str) {
    print_error(&format!(
        "the history does not reach back to the target. To restore the configurations as they are in \
         the earlier backup, omit --to and pass {}",
        shell::option("--from", name)
    ));
}

/// Returns whether a backup may lack changes up to the target. It does not record when it was taken.
fn ends_before(state: &State, target: RestoreTarget) -> bool {
    match target {
        RestoreTarget::Time(time) => state.header().time < time,
        RestoreTarget::Revision(revision) => state.header().revision < revision,
    }
}

/// Plans a restore to a target after the backup. The server's history has to cover the time between.
async fn plan_after_file(
    ctx: &CommandContext,
    backup: &LoadedBackup,
    target: RestoreTarget,
    scope: &RestoreScope,
) -> Result<LoadedPlan> {
    let advice = format!(
        "the last write in {name} is from {}, so it may lack changes made before the target. Use a \
         later backup, or omit --to and pass {} to restore the configurations as they are \
         in this one",
        iso8601(backup.state.header().time.0),
        shell::option("--from", &backup.name),
        name = backup.name
    );
    if !backup.is_own {
        bail!(advice);
    }
    let mut plan = match LoadedPlan::from_history(ctx, scope, target).await {
        Ok(plan) => plan,
        Err(error) => bail!("{error:#}; {advice}"),
    };
    print_error(
        "the backup ends before the target, so the server's history is used where possible",
    );
    if !plan.report.is_complete {
        offer_whole_backup(&backup.name);
    }
    plan.fill_unknown(ctx, backup, scope).await?;
    Ok(plan)
}

/// Makes the diffs apply the backup's masking rules too, which the server may have lost.
async fn add_secrets(ctx: &CommandContext, state: &State, plan: &LoadedPlan) -> Result<()> {
    let namespaces: BTreeSet<_> =
        plan.versions.keys().map(|name| name.namespace.as_str()).collect();
    for namespace in namespaces {
        ctx.add_secrets(namespace, &NamespaceSecrets::load(state, namespace)).await?;
    }
    Ok(())
}

async fn current_rows(ctx: &CommandContext) -> Result<CurrentRows> {
    let path = format!("/quorate/v1/configs?consistency=linearizable&{}", ctx.namespace_query());
    let rows = ctx.all_rows::<ConfigSummary>(&path).await?;
    rows.into_iter().map(|row| Ok((to_key(&row.name)?, row))).collect()
}

fn to_key(name: &ConfigName) -> Result<GroupKey> {
    Ok(GroupKey::parse(&name.namespace, &name.group, &name.data_id)?)
}

/// Compares the server with a backup that was taken after the target, by default the backup's end.
async fn compare(
    ctx: &CommandContext,
    state: &State,
    target: Option<RestoreTarget>,
    scope: &RestoreScope,
    present: RestorePlanReport,
) -> Result<LoadedPlan> {
    let target = target.unwrap_or(RestoreTarget::Revision(state.header().revision));
    let now = match target {
        RestoreTarget::Time(time) => time,
        RestoreTarget::Revision(_) => state.header().time,
    };
    let past = PastState::new(state, target, now).context("cannot use the backup")?;
    let complete_from = past.complete_from(scope.namespace.as_ref());
    let report = RestorePlanReport {
        revision: past.revision().0,
        time: past.last_change().map(|time| time.0),
        current_revision: present.current_revision,
        is_complete: past.revision() >= complete_from,
        complete_from: complete_from.0,
        omissions: present.omissions,
        cluster_id: present.cluster_id,
        ..RestorePlanReport::default()
    };
    let mut plan = LoadedPlan { report, ..LoadedPlan::default() };
    let rows = current_rows(ctx).await?;
    let dubbo = dubbo_keys(ctx, &rows, scope).await?;
    let mut keys = past.keys(scope.namespace.as_ref());
    keys.extend(rows.keys());
    let mut differing = Vec::new();
    for key in keys.into_iter().filter(|key| scope.selects(key.parts())) {
        let row = rows.get(key);
        let version = past.version(key);
        let differs = || {
            let md5 = version.content().map(|content| Md5::compute(&content).to_string());
            md5.as_ref() != row.and_then(|row| row.md5.as_ref())
        };
        if let Some(omission) = scope.exclusion(key.parts()) {
            plan.report.omissions.extend(differs().then_some(omission));
        } else if row.is_some_and(|row| !row.is_readable()) {
            plan.report.omits_unreadable = true;
        } else if !dubbo.contains(key) {
            differing.extend(plan.classify(key, row, version, scope));
        } else if differs() {
            plan.report.dubbo.push(key.into());
            let is_later = matches!(version, PastVersion::Absent);
            plan.report.created_later.extend(is_later.then(|| ConfigName::from(key)));
        } else {
            plan.report.unchanged += 1;
        }
    }
    plan.add(ctx, differing).await?;
    add_secrets(ctx, state, &plan).await?;
    plan.add_leftovers(ctx, &past, &rows, scope).await?;
    Ok(plan)
}

/// Returns the selected configurations whose current content Dubbo has published.
async fn dubbo_keys(
    ctx: &CommandContext,
    rows: &CurrentRows,
    scope: &RestoreScope,
) -> Result<BTreeSet<GroupKey>> {
    let candidates = rows.iter().filter(|(key, row)| {
        scope.selects(key.parts()) && has_dubbo_name(key.parts()) && row.is_readable()
    });
    let keys: Vec<_> = candidates.map(|(key, _)| key).collect();
    let names: Vec<_> = keys.iter().copied().map(name_of).collect();
    let read = ctx.read_latest(&names).await?;
    let is_published = |key: &&GroupKey| {
        let content = read.get(&name_of(key)).and_then(CurrentConfig::content);
        content.is_some_and(|it| is_published_by_dubbo(key.parts(), it))
    };
    Ok(keys.into_iter().filter(is_published).cloned().collect())
}

fn name_of(key: &GroupKey) -> ResourceName {
    ResourceName::new(key.namespace(), key.group(), key.data_id())
}

impl LoadedPlan {
    /// Has the server plan a restore from its own history.
    pub(super) async fn from_history(
        ctx: &CommandContext,
        scope: &RestoreScope,
        target: RestoreTarget,
    ) -> Result<Self> {
        let mut request = RestorePlanRequest {
            namespace: ctx.namespace.clone(),
            all: scope.namespace.is_none(),
            group: scope.group.clone(),
            prune: scope.prunes,
            ..RestorePlanRequest::default()
        };
        match target {
            RestoreTarget::Revision(revision) => request.revision = Some(revision.0),
            RestoreTarget::Time(time) => request.time = Some(time.0),
        }
        let report = ctx.server.post_json("/quorate/v1/restore/plan", &request).await?;
        Ok(Self { report, ..Self::default() })
    }

    /// Takes the unknown versions from an earlier backup. A configuration that it lacks stays unknown,
    /// because it may have been created between the backup and the target.
    async fn fill_unknown(
        &mut self,
        ctx: &CommandContext,
        backup: &LoadedBackup,
        scope: &RestoreScope,
    ) -> Result<()> {
        let rows = current_rows(ctx).await?;
        let mut differing = Vec::new();
        for unknown in std::mem::take(&mut self.report.unknown) {
            let key = to_key(&unknown.name)?;
            let Some(entry) = backup.state.config(&key) else {
                self.report.unknown.push(unknown);
                continue;
            };
            let version = PastVersion::Current(entry.clone());
            differing.extend(self.classify(&key, rows.get(&key), version, scope));
            let time = backup.state.header().time.0;
            self.earlier.push(EarlierVersion {
                name: unknown.name,
                backup: backup.name.clone(),
                time,
            });
        }
        self.add(ctx, differing).await?;
        add_secrets(ctx, &backup.state, self).await
    }

    /// Reports the data in a backup that a restore of its configurations does not bring back.
    async fn add_leftovers(
        &mut self,
        ctx: &CommandContext,
        past: &PastState<'_>,
        rows: &CurrentRows,
        scope: &RestoreScope,
    ) -> Result<()> {
        let RestorePlanReport { changes, omissions, .. } = &mut self.report;
        mark_withdrawn(omissions, |[namespace, group, data_id]| {
            self.versions
                .get(&ResourceName::new(namespace, group, data_id))
                .is_some_and(|it| it.past.is_none())
        });
        let active = ctx.active_grays(None).await?;
        let active: BTreeSet<_> = active.iter().map(|it| (it.config.parts(), &*it.name)).collect();
        for (key, name) in grays_at(past.current(), past.revision()) {
            if scope.selects(key.parts()) && !active.contains(&(key.parts(), name)) {
                omissions.push(Omission::gray(key.parts(), name, NOT_RESTARTED));
            }
        }
        let changed: BTreeSet<_> =
            changes.iter().map(|row| to_key(&row.name)).collect::<Result<_>>()?;
        let read = |key: &GroupKey| match (changed.contains(key), rows.contains_key(key)) {
            (true, _) => past.version(key).content().into(),
            (false, true) => ResultingConfig::Hidden,
            (false, false) => ResultingConfig::Absent,
        };
        omissions.extend(registry_gaps::find(changed.iter(), &read));
        let keys = past.keys(scope.namespace.as_ref()).into_iter();
        let keys = keys.filter(|key| {
            scope.selects(key.parts()) && ConfigKind::by_name(key.parts()).is_registry()
        });
        omissions.extend(keys.filter_map(|key| {
            let endpoints = ServiceEndpoints::of(key.parts(), &past.version(key).content()?)?;
            let may_differ =
                changed.contains(key) || endpoints.has_address_after(past.current(), Revision(0));
            may_differ.then(|| endpoints.omission(key.parts(), "are not restored"))
        }));
        let writes = self
            .versions
            .iter()
            .map(|(name, it)| (name, it.past.as_ref().map(|past| past.content.as_str())));
        let writes: BTreeMap<_, _> = writes.collect();
        omissions.extend(name_clashes::find(ctx, &writes).await?);
        let listed: DataEnvelope<Vec<NamespaceRow>> =
            ctx.server.get_json("/v3/console/core/namespace/list").await?;
        let mut namespaces: BTreeSet<_> = changed.iter().map(GroupKey::namespace).collect();
        namespaces
            .retain(|id| *id != PUBLIC_NAMESPACE && listed.data.iter().all(|it| it.id != *id));
        omissions.extend(namespaces.into_iter().map(Omission::namespace));
        omissions.sort();
        omissions.dedup();
        Ok(())
    }

    /// Counts or reports a configuration, or returns it if it may have to be restored.
    fn classify(
        &mut self,
        key: &GroupKey,
        row: Option<&ConfigSummary>,
        past: PastVersion,
        scope: &RestoreScope,
    ) -> Option<DifferingConfig> {
        let report = &mut self.report;
        let entry = match past {
            PastVersion::Unknown(reason) => {
                report.unknown.push(UnknownRow { name: key.into(), reason });
                return None;
            }
            PastVersion::Absent if row.is_none() => return None,
            PastVersion::Absent if !scope.prunes => {
                report.created_later.push(key.into());
                return None;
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
            return None;
        }
        let revision = row.map_or(0, |row| row.revision);
        Some(DifferingConfig { key: key.clone(), revision, past: entry.as_ref().map(Into::into) })
    }

    /// Reads the current versions in batches, and adds the changes.
    async fn add(&mut self, ctx: &CommandContext, configs: Vec<DifferingConfig>) -> Result<()> {
        let existing = configs.iter().filter(|it| it.revision > 0).map(|it| name_of(&it.key));
        // If a configuration changes after it was listed, the server rejects the listed revision.
        let mut read = ctx.read_latest(&existing.collect::<Vec<_>>()).await?;
        let report = &mut self.report;
        for DifferingConfig { key, revision, past } in configs {
            let name = name_of(&key);
            let current = read.remove(&name).filter(|it| it.content().is_some());
            let current = current.as_ref().map(to_version);
            if let Some(omission) = invalid_version(&key, current.as_ref(), past.as_ref()) {
                report.omissions.push(omission);
                continue;
            }
            match RestoreChange::between(current.as_ref(), revision, past.as_ref()) {
                Some(change) => {
                    report.changes.push(RestoreRow { name: (&key).into(), change });
                    self.versions.insert(name, VersionPair { current, past });
                }
                None => report.unchanged += 1,
            }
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
