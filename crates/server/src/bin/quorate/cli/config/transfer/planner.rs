//! Compares the input of `apply` or `config import` with the server, and builds the plan.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};
use quorate::api::native_types::applied::AppliedUpdate;
use quorate::api::native_types::config::ConfigSummary;
use quorate::domain::config::omissions::{Omission, STAYS_ACTIVE, mark_withdrawn};
use quorate::domain::operation::config_kind::BulkOperation;
use quorate::domain::operation::dubbo::has_dubbo_name;
use quorate::domain::operation::registry_document::RegistryDocument;
use quorate::domain::rollout::record::PlannedOperation;

use super::apply_plan::ApplyPlan;
use super::base::{AbortStage, BaseCheck, BaseTree, Conflict};
use super::content::content_for;
use super::digests::digests_of;
use super::export_notes::ExportNotes;
use super::file_names::can_be_file;
use super::foreign_files;
use super::input::{InputConfig, Layout, TransferInput};
use super::queries;
use super::records::{self, AppliedFiles, AppliedRecords};
use super::registry::{self, listed_documents};
use super::upload::{ApplyMode, ConfigUpload};
use crate::cli::context::CommandContext;
use crate::cli::safe_changes::open_rollouts::OpenRollouts;
use crate::client::change_request::{ConfigChange, is_up_to_date, publish, row_matches};
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::ResourceName;

type ListedConfigs = BTreeMap<ResourceName, ConfigSummary>;

/// The inputs of a plan, from which it can be made again.
pub(super) struct UploadPlanner<'a> {
    pub(super) upload: &'a ConfigUpload,
    pub(super) input: &'a TransferInput,
    pub(super) base: Option<&'a BaseTree>,
    pub(super) notes: &'a ExportNotes,
    /// The changes of all open rollouts.
    pub(super) open: &'a OpenRollouts,
    pub(super) aborts: AbortStage,
}

impl UploadPlanner<'_> {
    /// Reads the server's state and plans the changes, including those that are conflicts.
    pub(super) async fn plan(&self, ctx: &CommandContext) -> Result<ApplyPlan> {
        let Self { upload, input, open, aborts, .. } = *self;
        let queries = queries::of(input, upload.prunes());
        // The records come first. If a concurrent run applies the same files in between, they then
        // equal the server, instead of differing from a newer record.
        let records = if upload.keeps_records(input) {
            AppliedRecords::load(ctx, &queries).await?
        } else {
            AppliedRecords::Unused
        };
        let rows = list(ctx, &queries).await?;
        let check = |applied, notes| BaseCheck { applied, notes, open, aborts };
        let base = match self.base {
            Some(tree) => Some(check(&tree.files, None)),
            None => records.known().map(|files| check(files, Some(self.notes))),
        };
        let mut plan = ApplyPlan::skipping(input);
        plan.records_warning = records.warning();
        let overwrites = upload.flags.force && self.base.is_none();
        let records = records.files();
        let mut draft = PlanDraft { upload, input, rows: &rows, records, base, overwrites, plan };
        draft.add_files(ctx).await?;
        if upload.prunes() {
            draft.add_deletions(ctx).await?;
        }
        draft.add_omissions(ctx).await?;
        let mut plan = draft.plan;
        // The creation of an open rollout is recorded at its completion, because a rollback deletes it.
        let created = open.clone().within(|_, operation| operation == PlannedOperation::Create);
        plan.record_updates.retain(|it| {
            let parts = [it.namespace.as_str(), &it.group, &it.data_id];
            created.find(|name, _| name.parts() == parts).is_none()
        });
        Ok(plan)
    }
}

async fn list(ctx: &CommandContext, queries: &[String]) -> Result<ListedConfigs> {
    let mut rows = BTreeMap::new();
    for query in queries {
        let listed = ctx.all_rows::<ConfigSummary>(&format!("/quorate/v1/configs?{query}")).await?;
        rows.extend(listed.into_iter().map(|row| (ResourceName::from(&row.name), row)));
    }
    Ok(rows)
}

/// A plan under construction, and the server's state that it is made for.
struct PlanDraft<'a> {
    upload: &'a ConfigUpload,
    input: &'a TransferInput,
    rows: &'a ListedConfigs,
    /// The cluster's records, if the command writes them.
    records: Option<&'a AppliedFiles>,
    base: Option<BaseCheck<'a>>,
    /// Whether `--force` overrides `base`.
    overwrites: bool,
    plan: ApplyPlan,
}

impl<'a> PlanDraft<'a> {
    /// Returns the check that finds the conflicts, if the command has one.
    fn protection(&self) -> Option<BaseCheck<'a>> {
        self.base.filter(|_| !self.overwrites)
    }

    async fn add_files(&mut self, ctx: &CommandContext) -> Result<()> {
        let Self { input, rows, .. } = *self;
        let mut differing = Vec::new();
        for (name, config) in &input.configs {
            let content = content_for(&input.layout, name, config, None);
            let is_equal = |row: &&ConfigSummary| {
                row.is_readable() && row_matches(row, &content, &config.metadata)
            };
            if let Some(row) = rows.get(name).filter(is_equal) {
                self.plan.classify(name, &content);
                self.record_equal(name, config, row.revision, row.md5.clone());
            } else {
                differing.push((name, config));
            }
        }
        let names = differing.iter().map(|(name, _)| *name).filter(|name| rows.contains_key(name));
        let mut stored = ctx.read_latest(&names.cloned().collect::<Vec<_>>()).await?;
        for (name, config) in differing {
            self.add_file(name, config, &stored.remove(name).unwrap_or_default())?;
        }
        // Publish policies last, so that they do not block the later batches of an import. Publish
        // version indexes first, so that no batch has a document that is not listed yet.
        let is_index = |name: ResourceName| {
            RegistryDocument::named(&name.group, &name.name).is_some_and(|it| it == it.index())
        };
        self.plan.changes.sort_by_cached_key(|it| {
            (it.publishes_policy(), it.name().namespace, !is_index(it.name()))
        });
        Ok(())
    }

    /// Notes a file that equals the server's version, and plans its record unless the cluster has it.
    fn record_equal(
        &mut self,
        name: &ResourceName,
        config: &InputConfig,
        revision: u64,
        expected_md5: Option<String>,
    ) {
        self.plan.unchanged.insert((revision, name.clone()));
        let Some(files) = self.records else { return };
        let applied = Some(digests_of(name, config));
        if files.get(name) != applied.as_ref() {
            let revision = Some(revision);
            let update =
                AppliedUpdate { revision, expected_md5, applied, ..records::forgetting(name) };
            self.plan.record_updates.push(update);
        }
    }

    fn add_file(
        &mut self,
        name: &ResourceName,
        config: &InputConfig,
        live: &CurrentConfig,
    ) -> Result<()> {
        let Self { upload, input, .. } = *self;
        let content = content_for(&input.layout, name, config, live.content());
        let exists = live.content().is_some();
        self.plan.classify(name, live.content().unwrap_or(&content));
        if is_up_to_date(&content, &config.metadata, live)
            || self.protection().is_some_and(|base| base.keeps_redelivery(name, config, live))
        {
            self.record_equal(name, config, live.revision, live.md5());
            return Ok(());
        }
        let only_creates = upload.only_creates(&self.plan, name);
        if exists && only_creates {
            let is_edited = self.base.is_some_and(|base| base.is_edited(name, config, live));
            self.plan.leave_to_dubbo(name, is_edited || input.layout == Layout::File);
            return Ok(());
        }
        if exists && matches!(upload.mode, ApplyMode::Import { overwrite: false, .. }) {
            let line = format!("! {name} exists and differs; pass --overwrite to replace it");
            self.plan.record("kept", name, &line);
            return Ok(());
        }
        // Dubbo deletes the metadata of its old revisions, which is no conflict.
        let base = self.protection().filter(|_| !only_creates);
        let new = Some((config, content.as_str()));
        let conflict = base.and_then(|base| base.conflict(name, live, new));
        // An export writes the key next to the files, where it stays when a user edits them.
        let key = &config.metadata.encrypted_data_key;
        let has_new_key = key.is_some() && *key != live.encrypted_data_key;
        let is_written = conflict.is_none() && !upload.reports_drift();
        if is_written && !upload.flags.keep_data_keys && !has_new_key {
            live.check_keeps_data_key(name, Some(&content)).with_context(|| {
                format!("{} needs a new encryptedDataKey, or --keep-data-keys", config.source)
            })?;
        }
        self.plan.conflicts.extend(conflict);
        let [before, after] =
            [live.content().unwrap_or_default(), &content].map(|it| listed_documents(name, it));
        self.plan.unlisted.extend(&before - &after);
        let mut change = publish(name, &content, &config.metadata, live);
        change.applied = self.records.map(|_| digests_of(name, config));
        self.plan.add(change.into(), exists.then_some(live.revision));
        Ok(())
    }

    /// Plans the deletion of the configurations that have no file.
    async fn add_deletions(&mut self, ctx: &CommandContext) -> Result<()> {
        let Self { input, rows, .. } = *self;
        let lacks_file = |name: &ResourceName| {
            input.covers(name)
                && !input.configs.contains_key(name)
                && !input.unmanaged.contains(name)
        };
        let unmatched: Vec<_> = rows.iter().filter(|(name, _)| lacks_file(name)).collect();
        let suspects =
            unmatched.iter().filter(|it| it.1.is_readable() && has_dubbo_name(it.0.parts()));
        let suspects: Vec<_> = suspects.map(|it| it.0.clone()).collect();
        for (name, live) in ctx.read_latest(&suspects).await? {
            self.plan.classify(&name, live.content().unwrap_or_default());
        }
        let ignored: BTreeSet<_> =
            input.ignored.iter().filter_map(|path| path.rsplit('/').next()).collect();
        let mut pruned = Vec::new();
        for (name, row) in unmatched {
            if self.plan.belongs_to_dubbo(name) {
                self.plan.leave_to_dubbo(name, false);
            } else if let Some(reason) = self.exclusion(name, row) {
                self.plan.omissions.push(Omission::skipped(name.parts(), "pruned", reason));
            } else if ignored.contains(name.name.as_str()) {
                // The ignored file may just be misplaced.
                let line = format!("! {name} not deleted: an ignored file has the same name");
                self.plan.record("kept", name, &line);
            } else {
                pruned.push((name, row));
            }
        }
        // Only the comparison with the base needs the contents.
        let base = self.protection();
        let names = pruned.iter().filter(|_| base.is_some()).map(|it| it.0.clone());
        let mut stored = ctx.read_latest(&names.collect::<Vec<_>>()).await?;
        let protected: Vec<_> = rows.keys().filter(|it| input.unmanaged.contains(it)).collect();
        let foreign = self.foreign(pruned.iter().map(|it| it.0).collect());
        for (name, row) in pruned {
            let live = stored.remove(name).unwrap_or_default();
            let conflict = base.and_then(|base| base.conflict(name, &live, None));
            let conflict = conflict.or_else(|| foreign.get(name).map(Conflict::foreign));
            self.plan.conflicts.extend(conflict);
            if let Some(pattern) = input.unmanaged.near_miss(name, &protected) {
                self.plan.near_misses.push((name.clone(), pattern));
            }
            let change = ConfigChange::Remove {
                name: name.into(),
                expected_md5: row.md5.clone(),
                forget_applied: self.records.is_some(),
            };
            self.plan.add(change, Some(row.revision));
        }
        let recorded = self.records.into_iter().flat_map(BTreeMap::keys);
        let gone = recorded.filter(|name| lacks_file(name) && !rows.contains_key(name));
        self.plan.record_updates.extend(gone.map(records::forgetting));
        Ok(())
    }

    /// Returns those of the pruned configurations whose record another checkout has written.
    fn foreign(&self, mut pruned: Vec<&ResourceName>) -> BTreeSet<ResourceName> {
        let records = self.records.filter(|_| !self.overwrites && self.upload.base.is_none());
        pruned.retain(|name| records.is_some_and(|it| it.contains_key(*name)));
        foreign_files::find(&self.upload.path, &self.input.layout, &pruned)
    }

    /// Returns the reason why `--prune` keeps a configuration, if there is one.
    fn exclusion(&self, name: &ResourceName, row: &ConfigSummary) -> Option<&'static str> {
        if !row.is_readable() {
            Some("you may see it only masked")
        } else if !can_be_file(name) {
            Some("its name cannot be a file name, or is that of a system file")
        } else {
            let exclusion = row.kind().exclusion(BulkOperation::Prune);
            exclusion.filter(|_| !self.plan.unlisted.contains(name))
        }
    }

    async fn add_omissions(&mut self, ctx: &CommandContext) -> Result<()> {
        let Self { upload, input, rows, .. } = *self;
        let plan = &mut self.plan;
        plan.count_left_to_dubbo();
        let existing: BTreeSet<_> = rows.keys().cloned().collect();
        let removals = plan.changes.iter().filter(|change| change.as_publish().is_none());
        let removed: BTreeSet<_> = removals.map(ConfigChange::name).collect();
        plan.omissions.extend(plan.unlisted.intersection(&existing).map(registry::dropped_version));
        if upload.flags.dry_run || upload.rollout.is_requested() {
            plan.omissions.extend(registry::predict(&plan.changes, &existing));
        }
        let is_managed = |name: &ResourceName| {
            input.configs.contains_key(name) && !upload.only_creates(plan, name)
                || removed.contains(name)
                || upload.would_prune(input, plan, name)
        };
        let first = input.configs.keys().next().filter(|_| input.namespaces.len() == 1);
        let namespace = first.map(|name| name.namespace.as_str());
        let grays = ctx.gray_omissions(STAYS_ACTIVE, namespace, is_managed).await?;
        plan.omissions.extend(grays);
        mark_withdrawn(&mut plan.omissions, |name| removed.iter().any(|it| it.parts() == name));
        Ok(())
    }
}
