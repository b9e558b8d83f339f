//! `quorate apply` and `quorate config import`: compare the input with the server and publish the
//! differences.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result, bail, ensure};
use quorate::api::native_types::config::ConfigSummary;
use quorate::codec::form::encoded;
use quorate::domain::ai::stored_configs::registry_document::RegistryDocument;
use quorate::domain::config::kind::{BulkOperation, ConfigKind};
use quorate::domain::config::masking::{NamespaceSecrets, is_rules_key};
use quorate::domain::config::omissions::{Omission, OmissionReason, STAYS_ACTIVE, mark_withdrawn};
use serde::Serialize;

use super::args::TransferFlags;
use super::content::content_for;
use super::directory::{Folder, can_be_file};
use super::import_formats::{DefaultNames, ExportFile, FileFormat, has_extension};
use super::input::{InputConfig, Layout, TransferInput};
use super::registry::{self, listed_documents};
use crate::cli::config::diff::masked_diff::LocalSide;
use crate::cli::config::{omissions, publishing};
use crate::cli::context::CommandContext;
use crate::cli::safe_changes::open_rollouts::OpenRollouts;
use crate::cli::safe_changes::rollout::args::RolloutFlags;
use crate::client::change_request::{
    ConfigChange, ConfigPublish, MAX_CHANGES, is_up_to_date, publish, row_matches, split_batches,
};
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::ResourceName;
use crate::client::response::error_status;
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{escape_control_chars, pluralize, pretty_json, print_error};

/// The procedure that `quorate apply` and `config import` share.
pub(super) struct ConfigUpload {
    /// A directory or a file.
    pub(super) path: PathBuf,
    pub(super) names: DefaultNames,
    pub(super) mode: ApplyMode,
    pub(super) rollout: RolloutFlags,
    pub(super) flags: TransferFlags,
}

/// Distinguishes `quorate apply` from `config import`, and holds the flags that are specific to
/// each.
#[derive(Debug, Clone, Copy)]
pub(super) enum ApplyMode {
    /// Makes all changes atomically. A single file is the content of one configuration.
    Apply { prune: bool },
    /// Makes the changes in batches. A single file is an export.
    Import { format: Option<FileFormat>, overwrite: bool, skip_invalid: bool },
}

/// The changes to make, and their description.
#[derive(Default)]
struct ApplyPlan {
    changes: Vec<ConfigChange>,
    /// The text output.
    text: String,
    /// The `--json` output: entries by outcome.
    outcomes: BTreeMap<&'static str, Vec<String>>,
    /// Whether a node failed to report its listeners. If so, listeners are not queried again,
    /// because every query would wait for that node.
    has_unreachable_node: bool,
    omissions: Vec<Omission>,
    /// The documents of the versions that the input removes from their version indexes.
    unlisted: BTreeSet<ResourceName>,
}

/// The `--json` output.
#[derive(Serialize)]
struct ApplyReport<'a> {
    #[serde(flatten)]
    outcomes: &'a BTreeMap<&'static str, Vec<String>>,
    revisions: &'a [u64],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    omissions: &'a [Omission],
}

impl ApplyPlan {
    fn record(&mut self, outcome: &'static str, entry: &impl ToString, line: &str) {
        self.text.extend([escape_control_chars(line).as_str(), "\n"]);
        self.outcomes.entry(outcome).or_default().push(entry.to_string());
    }

    /// Records a change with its diff and the number of listening clients.
    async fn record_diff(
        &mut self,
        ctx: &CommandContext,
        name: &ResourceName,
        live: &CurrentConfig,
        after: Option<&ConfigPublish>,
    ) -> Result<()> {
        let mut clients = 0;
        if !self.has_unreachable_node {
            let response = ctx.listeners(name).await?;
            clients = response.total;
            self.has_unreachable_node = response.silent_nodes > 0;
        }
        let listeners = match clients {
            0 => String::new(),
            1 => " (1 listener)".to_owned(),
            _ => format!(" ({clients} listeners)"),
        };
        let (sign, outcome) = match (live.content(), after) {
            (_, None) => ('-', "removed"),
            (None, Some(_)) => ('+', "created"),
            (Some(_), Some(_)) => ('~', "changed"),
        };
        self.record(outcome, name, &format!("{sign} {name}{listeners}"));
        let (content, content_type) = after.map(|it| (&*it.content, it.content_type())).unzip();
        let after = LocalSide { name, label: "local", content, content_type };
        self.text.push_str(&ctx.local_diff(live.side(name, "server"), after).await?);
        Ok(())
    }

    /// Plans the deletion of the configurations in `unmatched`, which have no file in the input.
    async fn prune(
        &mut self,
        ctx: &CommandContext,
        input: &TransferInput,
        unmatched: BTreeMap<ResourceName, ConfigSummary>,
    ) -> Result<()> {
        let ignored: BTreeSet<_> =
            input.ignored.iter().filter_map(|path| path.rsplit('/').next()).collect();
        for (name, row) in unmatched {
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
            let live = ctx.fetch_current(&name).await?;
            self.record_diff(ctx, &name, &live, None).await?;
            self.changes.push(ConfigChange::remove(&name, row.md5));
        }
        Ok(())
    }

    /// Adds the omissions that the server reported for the batches, except those that the plan has and
    /// those that a later batch resolves.
    fn extend_omissions(&mut self, reported: Vec<Omission>) {
        let publishes = self.changes.iter().filter_map(ConfigChange::as_publish);
        let published: BTreeSet<_> = publishes.map(|publish| publish.name.parts()).collect();
        self.omissions.extend(reported.into_iter().filter(|it| {
            it.reason != OmissionReason::MissingDocument || !published.contains(&it.name())
        }));
        self.omissions.sort();
        self.omissions.dedup();
    }

    fn report(&self, ctx: &CommandContext, revisions: &[u64]) -> CommandOutput {
        omissions::warn(&self.omissions);
        let rejected = self.outcomes.get("refused");
        let is_success = rejected.is_none();
        if ctx.is_json {
            let report =
                ApplyReport { outcomes: &self.outcomes, revisions, omissions: &self.omissions };
            return CommandOutput { is_success, text: pretty_json(&report) };
        }
        let changes = pluralize(self.changes.len(), "change");
        let summary = match (rejected, revisions) {
            _ if self.changes.is_empty() => "no changes".to_owned(),
            (Some(rejected), _) => escape_control_chars(&format!(
                "the server would reject:\n  {}",
                rejected.join("\n  ")
            )),
            (None, []) => format!("{changes} would be made"),
            (None, [revision]) => format!(
                "made {changes} at revision {revision}; to undo, run: quorate config revert \
                 --revision {revision}"
            ),
            (None, _) => format!("made {changes} at revisions {}", joined(revisions)),
        };
        let warning = if self.has_unreachable_node {
            "listener counts are incomplete because a node is unreachable\n"
        } else {
            ""
        };
        CommandOutput { is_success, text: format!("{}{warning}{summary}\n", self.text) }
    }
}

fn joined(revisions: &[u64]) -> String {
    revisions.iter().map(u64::to_string).collect::<Vec<_>>().join(", ")
}

impl ConfigUpload {
    pub(super) async fn perform(self, ctx: &CommandContext) -> Result<CommandOutput> {
        let mut input = self.read(ctx.namespace.as_deref())?;
        self.check_flags(ctx, &mut input)?;
        for note in &input.notes {
            print_error(note);
        }
        input.validate(ctx).await?;
        self.check_invalid(&input)?;
        for (name, config) in input.configs.iter().filter(|(name, _)| is_rules_key(name.parts())) {
            ctx.add_secrets(&name.namespace, &NamespaceSecrets::parse(config.content.as_bytes()))
                .await?;
        }
        let open = self.open_rollouts(ctx, &input).await?;
        let mut plan = self.plan(ctx, &input).await?;
        if self.rollout.settle(ctx, open.clone(), &plan.changes, self.flags.dry_run).await? {
            plan = self.plan(ctx, &input).await?;
        }
        let (count, is_atomic) = (plan.changes.len(), matches!(self.mode, ApplyMode::Apply { .. }));
        ensure!(
            !is_atomic || count <= MAX_CHANGES,
            "cannot apply {count} changes atomically: the limit is {MAX_CHANGES}. Apply one \
             namespace at a time with --namespace, or use `quorate config import --overwrite`"
        );
        if self.rollout.is_requested() && count > 0 {
            if !self.flags.dry_run {
                omissions::warn(&plan.omissions);
                return self.submit(ctx, &input, &plan).await;
            }
            if let Some(reason) = self.rollout.rejection_reason(ctx, &plan.changes).await? {
                plan.outcomes.entry("refused").or_default().push(reason);
            }
        }
        let (mut revisions, mut reported) = (Vec::new(), Vec::new());
        if self.flags.dry_run {
            ctx.warn_about_rules(&plan.changes).await;
            ctx.note_planned(&plan.changes).await;
            let is_direct = !self.rollout.is_requested() && !self.rollout.abort_rollouts;
            let removals = plan.changes.iter().filter(|it| is_direct && it.as_publish().is_none());
            for reason in removals.filter_map(|change| open.lock_on(&change.name())) {
                plan.outcomes.entry("refused").or_default().push(reason);
            }
        } else {
            for batch in split_batches(&plan.changes, is_atomic) {
                match ctx.commit_changes(batch, self.rollout.wait).await {
                    Ok(result) => {
                        if let Some(held_back) = publishing::held_back(&result) {
                            print_error(&format!("warning: {held_back}"));
                        }
                        revisions.extend(result.revision);
                        reported.extend_from_slice(&result.omissions);
                    }
                    Err(error) if revisions.is_empty() => return Err(error),
                    Err(error) => bail!(
                        "{error:#}; earlier batches were committed at revisions {}",
                        joined(&revisions)
                    ),
                }
            }
        }
        ctx.note_written(revisions.clone(), self.rollout.wait).await;
        plan.extend_omissions(reported);
        Ok(plan.report(ctx, &revisions))
    }

    /// Returns the open rollouts' changes to the configurations that the input determines.
    async fn open_rollouts(
        &self,
        ctx: &CommandContext,
        input: &TransferInput,
    ) -> Result<OpenRollouts> {
        let prune = match self.mode {
            ApplyMode::Apply { prune } => prune,
            ApplyMode::Import { overwrite: true, .. } => false,
            // Such an import does not determine the content of existing configurations.
            ApplyMode::Import { overwrite: false, .. } => return Ok(OpenRollouts::default()),
        };
        let open = OpenRollouts::load(ctx).await?;
        Ok(open.within(|name, _| {
            input.configs.contains_key(name) || prune && self.is_prunable(input, name)
        }))
    }

    /// Returns whether `--prune` would delete a configuration with this name if it had no file.
    fn is_prunable(&self, input: &TransferInput, name: &ResourceName) -> bool {
        input.namespaces.contains(&name.namespace)
            && (input.layout == Layout::Tree || name.group == self.names.group())
            && can_be_file(name)
            && ConfigKind::by_name(name.parts()).exclusion(BulkOperation::Prune).is_none()
    }

    async fn submit(
        &self,
        ctx: &CommandContext,
        input: &TransferInput,
        plan: &ApplyPlan,
    ) -> Result<CommandOutput> {
        let result = self.rollout.submit(ctx, &plan.changes, &plan.text).await;
        // A concurrent run may have submitted the same changes, and its rollout may have completed.
        if result.as_ref().is_err_and(|error| error_status(error) == Some(409))
            && self.open_rollouts(ctx, input).await?.ids().is_empty()
        {
            let plan = self.plan(ctx, input).await?;
            if plan.changes.is_empty() {
                return Ok(plan.report(ctx, &[]));
            }
        }
        result
    }

    fn read(&self, namespace: Option<&str>) -> Result<TransferInput> {
        let Self { path, names, .. } = self;
        let encoding = self.flags.encoding.as_deref();
        let label = path.display();
        let metadata = fs::metadata(path).with_context(|| format!("cannot read {label}"))?;
        let folder = Folder { path, encoding, namespace, group: names.group.as_deref() };
        match self.mode {
            ApplyMode::Apply { .. } if metadata.is_dir() => folder.read(),
            ApplyMode::Apply { .. } if has_extension(path, "zip") => {
                bail!("cannot apply a ZIP archive; run `quorate config import {label}`")
            }
            ApplyMode::Apply { .. } => folder.read_file(),
            ApplyMode::Import { format, .. } if metadata.is_dir() => {
                ensure!(
                    format.is_none() && names.prefix.is_empty(),
                    "--format and --prefix apply only to files, but {label} is a directory"
                );
                folder.read()
            }
            ApplyMode::Import { format, .. } => {
                ExportFile { path, format, encoding, namespace, names }.read()
            }
        }
    }

    /// Rejects `--prune` unless the input and the flags state exactly what it may delete.
    fn check_flags(&self, ctx: &CommandContext, input: &mut TransferInput) -> Result<()> {
        let prune = matches!(self.mode, ApplyMode::Apply { prune: true });
        let (path, has_group) = (self.path.display(), self.names.group.is_some());
        match input.layout {
            Layout::File => ensure!(!prune, "--prune requires a directory, but {path} is a file"),
            Layout::Flat => ensure!(
                !prune || has_group && ctx.namespace.is_some(),
                "{path} is a flat directory, so --prune requires --namespace and --group to select \
                 the group to prune"
            ),
            Layout::Tree if has_group => {
                ensure!(
                    !prune,
                    "cannot limit --prune to one group, because {path} has the layout \
                     NAMESPACE/GROUP/DATA-ID. Remove --group, or apply the group's directory"
                );
                input.notes.push(format!("--group has no effect: {path} has group directories"));
            }
            Layout::Export => {
                ensure!(!prune, "cannot prune: {path} is an export, which may be partial")
            }
            Layout::Tree => {}
        }
        Ok(())
    }

    /// Fails with a list of all invalid entries, unless `--skip-invalid` leaves something to import.
    fn check_invalid(&self, input: &TransferInput) -> Result<()> {
        let advice = match self.mode {
            _ if input.invalid.is_empty() => return Ok(()),
            _ if input.configs.is_empty() => "",
            ApplyMode::Import { skip_invalid: true, .. } => return Ok(()),
            ApplyMode::Import { .. } => " Pass --skip-invalid to import the valid entries.",
            ApplyMode::Apply { .. } => "",
        };
        bail!(
            "found {} in {}:\n  {}\nNothing was changed.{advice}",
            pluralize(input.invalid.len(), "problem"),
            self.path.display(),
            input.invalid.join("\n  ")
        )
    }

    async fn plan(&self, ctx: &CommandContext, input: &TransferInput) -> Result<ApplyPlan> {
        let mut plan = ApplyPlan::default();
        for path in &input.ignored {
            plan.record("ignored", path, &format!("! ignored {path}"));
        }
        for name in &input.empty {
            plan.record("empty", name, &format!("! skipped {name}: the value is empty"));
        }
        for problem in &input.invalid {
            plan.record("invalid", problem, &format!("! skipped {problem}"));
        }
        let prune = matches!(self.mode, ApplyMode::Apply { prune: true });
        let mut rows = BTreeMap::new();
        for namespace in &input.namespaces {
            // Skip a namespace that has nothing left to publish. Its ID may be invalid, which would
            // fail the request.
            if !prune && !input.configs.keys().any(|name| name.namespace == *namespace) {
                continue;
            }
            // A stale list would make a file look as if it were already published.
            let path = format!(
                "/quorate/v1/configs?consistency=linearizable&namespace={}&",
                encoded(namespace)
            );
            let listed = ctx.all_rows::<ConfigSummary>(&path).await?;
            for row in listed {
                rows.insert(ResourceName::new(namespace, &row.name.group, &row.name.data_id), row);
            }
        }
        let existing: BTreeSet<ResourceName> = rows.keys().cloned().collect();
        for (name, config) in &input.configs {
            let content = content_for(&input.layout, name, config, None);
            if !rows.remove(name).is_some_and(|row| {
                row.is_readable() && row_matches(&row, &content, &config.metadata)
            }) {
                self.plan_publish(ctx, &mut plan, &input.layout, name, config).await?;
            }
        }
        // Publish policies last, so that they do not block the later batches of an import. Publish
        // version indexes first, so that no batch has a document that is not listed yet.
        let is_index = |name: ResourceName| {
            RegistryDocument::named(&name.group, &name.name).is_some_and(|it| it == it.index())
        };
        plan.changes.sort_by_cached_key(|it| (it.publishes_policy(), !is_index(it.name())));
        if prune {
            rows.retain(|name, _| input.layout == Layout::Tree || name.group == self.names.group());
            plan.prune(ctx, input, rows).await?;
        }
        let removals = plan.changes.iter().filter(|change| change.as_publish().is_none());
        let removed: BTreeSet<_> = removals.map(ConfigChange::name).collect();
        plan.omissions.extend(plan.unlisted.intersection(&existing).map(registry::dropped_version));
        if self.flags.dry_run || self.rollout.is_requested() {
            plan.omissions.extend(registry::predict(&plan.changes, &existing));
        }
        let is_managed = |name: &ResourceName| {
            input.configs.contains_key(name)
                || removed.contains(name)
                || prune && self.is_prunable(input, name)
        };
        plan.omissions.extend(ctx.gray_omissions(STAYS_ACTIVE, is_managed).await?);
        mark_withdrawn(&mut plan.omissions, |name| removed.iter().any(|it| it.parts() == name));
        Ok(plan)
    }

    async fn plan_publish(
        &self,
        ctx: &CommandContext,
        plan: &mut ApplyPlan,
        layout: &Layout,
        name: &ResourceName,
        config: &InputConfig,
    ) -> Result<()> {
        let live = ctx.fetch_latest(name).await?;
        let content = content_for(layout, name, config, live.content());
        if is_up_to_date(&content, &config.metadata, &live) {
            return Ok(());
        }
        let change = publish(name, &content, &config.metadata, &live);
        match (self.mode, live.content()) {
            (ApplyMode::Import { overwrite: false, .. }, Some(_)) => {
                let line = format!("! {name} exists and differs; pass --overwrite to replace it");
                plan.record("kept", name, &line);
                return Ok(());
            }
            // An import can create thousands of configurations, so it omits their diffs.
            (ApplyMode::Import { .. }, None) => plan.record("created", name, &format!("+ {name}")),
            _ => plan.record_diff(ctx, name, &live, Some(&change)).await?,
        }
        // An export writes the key next to the files, where it stays when a user edits them.
        let key = &config.metadata.encrypted_data_key;
        if !self.flags.keep_data_keys && (key.is_none() || *key == live.encrypted_data_key) {
            live.check_keeps_data_key(name, Some(&content)).with_context(|| {
                format!("{} needs a new encryptedDataKey, or --keep-data-keys", config.source)
            })?;
        }
        ctx.warn_about_content(name, change.content_type(), &content).await?;
        if self.flags.dry_run
            && !self.rollout.is_requested()
            && let Some(reason) = ctx.rejection_reason(&change).await?
        {
            plan.outcomes.entry("refused").or_default().push(format!("{name}: {reason}"));
        }
        let [before, after] =
            [live.content().unwrap_or_default(), &content].map(|it| listed_documents(name, it));
        plan.unlisted.extend(&before - &after);
        plan.changes.push(change.into());
        Ok(())
    }
}
