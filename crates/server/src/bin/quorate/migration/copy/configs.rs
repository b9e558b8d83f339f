//! Copies configs, with their earlier versions, in batches.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use futures_util::{StreamExt, TryStreamExt, stream};
use indicatif::ProgressBar;
use quorate::api::native_types::config::ConfigSummary;
use quorate_core::content::Md5;

use super::{Copier, deleted_in_quorate};
use crate::client::change_request::{
    ConfigChange, ConfigPublish, is_up_to_date, publish, row_matches, split_batches,
};
use crate::client::config_metadata::FileMetadata;
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::{ResourceName, check_content};
use crate::migration::CONCURRENCY;
use crate::migration::baseline::PendingWrite;
use crate::migration::inventory::{Inventory, SourceConfig};
use crate::migration::item::{Fingerprint, ItemKey};
use crate::migration::nacos_client::NacosApiError;
use crate::migration::progress::progress_bar;
use crate::migration::report::Tally;
use crate::migration::source_and_target::Side;

/// Number of configs whose earlier versions are written in one batch.
const HISTORY_BATCH: usize = 200;

/// The reason for each config that Quorate rejected.
type Rejections<'a> = BTreeMap<&'a ResourceName, String>;

/// A config to write.
struct PlannedWrite<'a> {
    name: &'a ResourceName,
    source: &'a SourceConfig,
    /// The config to overwrite, or `None` if it is new.
    replaced: Option<CurrentConfig>,
}

impl Copier<'_> {
    pub(super) async fn configs(&mut self, source: &Inventory) -> Result<Tally> {
        let mut tally = Tally { found: source.configs.len(), ..Tally::default() };
        let mut rows = self.catalog(source).await?;
        let mut planned = Vec::new();
        let mut agreed = Vec::new();
        for (name, config) in &source.configs {
            if let Err(reason) = check_content(name, &config.content) {
                tally.refused.push(reason.to_string());
                continue;
            }
            let Some(row) = rows.get(name) else {
                if self.keeps_deleted(&ItemKey::Config(name.clone())) {
                    tally.different.push(deleted_in_quorate(name));
                } else {
                    planned.push(PlannedWrite { name, source: config, replaced: None });
                }
                continue;
            };
            if row_matches(row, &config.content, &config.metadata) {
                agreed.push((name, config));
                continue;
            }
            let live = self.quorate.config(name).await?;
            if is_up_to_date(&config.content, &config.metadata, &live) {
                agreed.push((name, config));
            } else if self.replaces || self.was_interrupted(name, config, &live).await? {
                planned.push(PlannedWrite { name, source: config, replaced: Some(live) });
            } else {
                tally.different.push(name.to_string());
            }
        }
        tally.same = agreed.len();
        self.record_configs(source, &agreed, &rows);
        let rejections = if self.is_dry_run {
            self.dry_run(&planned).await?
        } else {
            // Save the writes as pending before sending them, so that `follow` can distinguish them from a
            // user's changes if the copy is interrupted.
            for it in &planned {
                let value = Some(it.source.fingerprint());
                let pending = PendingWrite { target: Side::Quorate, value, last_record_id: None };
                self.set_pending(source, it.name, Some(pending));
            }
            self.save().await?;
            self.write(&planned).await?
        };
        let mut written = Vec::new();
        for PlannedWrite { name, source: config, .. } in &planned {
            self.set_pending(source, name, None);
            match rejections.get(name) {
                Some(reason) => tally.refused.push(format!("{name}: {reason}")),
                None => {
                    tally.add_copied(name.to_string());
                    written.push((*name, *config));
                }
            }
        }
        if !self.is_dry_run && !planned.is_empty() {
            rows = self.catalog(source).await?;
        }
        self.record_configs(source, &written, &rows);
        Ok(tally)
    }

    fn set_pending(
        &mut self,
        source: &Inventory,
        name: &ResourceName,
        pending: Option<PendingWrite>,
    ) {
        let key = ItemKey::Config(name.clone());
        if !self.is_tracked(source, &key) {
            return;
        }
        let mut entry = self.baseline.get(&key);
        entry.pending = pending;
        self.baseline.set(&key, entry);
    }

    /// Records the baseline of configs that both clusters have. `rows` is Quorate's config list.
    fn record_configs(
        &mut self,
        source: &Inventory,
        configs: &[(&ResourceName, &SourceConfig)],
        rows: &BTreeMap<ResourceName, ConfigSummary>,
    ) {
        for &(name, config) in configs {
            let key = ItemKey::Config(name.clone());
            if !self.is_tracked(source, &key) {
                continue;
            }
            let nacos = config.fingerprint();
            // If Quorate's content differs from Nacos's, it was changed after the copy and must not
            // become the baseline.
            let stored = rows.get(name).map(row_fingerprint);
            let stored = stored.filter(|stored| stored.content_md5() == nacos.content_md5());
            self.record(&key, nacos.clone(), stored.unwrap_or(nacos));
        }
    }

    /// Lists Quorate's configs in the namespaces of the source.
    async fn catalog(&self, source: &Inventory) -> Result<BTreeMap<ResourceName, ConfigSummary>> {
        let namespaces: BTreeSet<_> = source.configs.keys().map(|name| &name.namespace).collect();
        let mut rows = BTreeMap::new();
        for namespace in namespaces {
            match self.quorate.catalog(namespace).await {
                // Quorate rejects the namespace ID as invalid. Skip the namespace here; each of its
                // configs is reported when its write fails.
                Err(error) if error.is_invalid_request() => {}
                listed => rows.extend(listed?),
            }
        }
        Ok(rows)
    }

    /// Returns true if an earlier copy stopped while it was writing this config's history:
    /// Quorate's content is one of the earlier versions, and its history has exactly one entry for
    /// each version up to that one.
    async fn was_interrupted(
        &self,
        name: &ResourceName,
        source: &SourceConfig,
        live: &CurrentConfig,
    ) -> Result<bool> {
        match source.versions.iter().position(|it| live.content() == Some(it)) {
            Some(at) => Ok(usize::try_from(self.quorate.history_len(name).await?) == Ok(at + 1)),
            None => Ok(false),
        }
    }

    /// Asks Quorate which configs it would reject. That depends on its settings and validation rules.
    async fn dry_run<'a>(&self, planned: &[PlannedWrite<'a>]) -> Result<Rejections<'a>> {
        let checks = planned.iter().map(|PlannedWrite { name, source, .. }| async move {
            let reason = self.quorate.rejection(name, &source.content, &source.metadata).await?;
            Ok::<_, NacosApiError>(reason.map(|reason| (*name, reason)))
        });
        let checked: Vec<_> = stream::iter(checks).buffered(CONCURRENCY).try_collect().await?;
        Ok(checked.into_iter().flatten().collect())
    }

    async fn write<'a>(&self, planned: &[PlannedWrite<'a>]) -> Result<Rejections<'a>> {
        let progress = progress_bar("copying configurations", planned.len());
        let (with_history, plain): (Vec<_>, Vec<_>) =
            planned.iter().partition(|it| it.replaced.is_none() && !it.source.versions.is_empty());
        let absent = CurrentConfig::default();
        let changes = plain.iter().map(|it| {
            let replaced = it.replaced.as_ref().unwrap_or(&absent);
            (it.name, publish(it.name, &it.source.content, &it.source.metadata, replaced))
        });
        let mut rejections = self.apply(changes.collect(), Some(&progress)).await?;
        for batch in with_history.chunks(HISTORY_BATCH) {
            let mut interrupted = Rejections::new();
            for step in 0.. {
                let remaining = batch.iter().filter(|it| !interrupted.contains_key(it.name));
                let changes: Vec<_> = remaining
                    .filter_map(|it| Some((it.name, version_change(it.name, it.source, step)?)))
                    .collect();
                if changes.is_empty() {
                    break;
                }
                interrupted.extend(self.apply(changes, None).await?);
            }
            // If Quorate rejects an earlier version, the current one is still copied.
            let mut changes = Vec::new();
            for it in batch.iter().filter(|it| interrupted.contains_key(it.name)) {
                let live = self.quorate.config(it.name).await;
                let is_ours = |live: &CurrentConfig| {
                    it.source.versions.iter().any(|it| live.content() == Some(it))
                };
                let live = live.ok().filter(is_ours);
                let replaced = live.as_ref().unwrap_or(&absent);
                changes.push((
                    it.name,
                    publish(it.name, &it.source.content, &it.source.metadata, replaced),
                ));
            }
            rejections.extend(self.apply(changes, None).await?);
            progress.inc(batch.len() as u64);
        }
        Ok(rejections)
    }

    /// Applies changes in batches. A rejected change does not prevent the others.
    async fn apply<'a>(
        &self,
        changes: Vec<(&'a ResourceName, ConfigPublish)>,
        progress: Option<&ProgressBar>,
    ) -> Result<Rejections<'a>> {
        let (names, changes): (Vec<_>, Vec<_>) =
            changes.into_iter().map(|(name, it)| (name, ConfigChange::from(it))).unzip();
        let mut names = names.into_iter();
        let mut rejections = Rejections::new();
        for part in split_batches(&changes, false) {
            let mut names: Vec<_> = names.by_ref().take(part.len()).collect();
            let mut remaining = part.to_vec();
            while !remaining.is_empty()
                && let Some((index, error)) = self.quorate.apply(&remaining).await?
            {
                remaining.remove(index);
                rejections.insert(names.remove(index), error.reason());
            }
            if let Some(progress) = progress {
                progress.inc(part.len() as u64);
            }
        }
        Ok(rejections)
    }
}

fn row_fingerprint(row: &ConfigSummary) -> Fingerprint {
    Fingerprint::from_metadata(
        row.md5.as_deref().unwrap_or_default(),
        &FileMetadata::from_summary(row),
    )
}

/// Returns the change for one step of copying a new config. The steps publish its earlier versions,
/// oldest first, and then its current version.
fn version_change(
    name: &ResourceName,
    source: &SourceConfig,
    step: usize,
) -> Option<ConfigPublish> {
    let SourceConfig { content, metadata, versions } = source;
    let previous = match step.checked_sub(1) {
        None => CurrentConfig::default(),
        Some(at) => {
            CurrentConfig::with_md5(Some(Md5::compute(versions.get(at)?.as_bytes()).to_string()))
        }
    };
    Some(match versions.get(step) {
        Some(version) => {
            let content_type = metadata.content_type.clone();
            publish(
                name,
                version,
                &FileMetadata { content_type, ..FileMetadata::default() },
                &previous,
            )
        }
        None => publish(name, content, metadata, &previous),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_written_oldest_first_with_compare_and_set() {
        let name = ResourceName::new("public", "G", "a");
        let versions = ["1", "2"].map(str::to_owned).to_vec();
        let source = SourceConfig { content: "3".to_owned(), versions, ..SourceConfig::default() };
        let steps: Vec<_> = (0..).map_while(|step| version_change(&name, &source, step)).collect();
        let md5 = |text: &str| Some(Md5::compute(text.as_bytes()).to_string());
        let steps: Vec<_> =
            steps.iter().map(|it| (&*it.content, it.only, it.expected_md5.clone())).collect();
        assert_eq!(steps, [("1", Some("new"), None), ("2", None, md5("1")), ("3", None, md5("2"))]);
    }
}
