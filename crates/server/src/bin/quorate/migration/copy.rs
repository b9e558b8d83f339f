//! Copies an inventory to Quorate and records the baseline of the items on which both clusters then agree.

mod configs;

use anyhow::Result;
use futures_util::{StreamExt, TryStreamExt, stream};
use quorate::domain::config::masking::CIPHER_PREFIX;

use super::CONCURRENCY;
use super::baseline::{Baseline, BaselineTooLarge};
use super::inventory::Inventory;
use super::item::{Fingerprint, HIDDEN_DATA_KEY, ItemKey};
use super::nacos_client::{
    GrayRule, Instance, NacosApiError, NacosClient, NacosService, Namespace,
};
use super::progress::progress_bar;
use super::report::{CopyReport, Tally};
use super::services::{ServiceComparison, compare, copy_service};
use super::source_and_target::PerSide;
use super::switches;
use crate::client::ApiClient;
use crate::terminal::output::print_error;

/// Copies to Quorate, or reports what a copy would do.
pub(super) struct Copier<'a> {
    pub(super) quorate: &'a NacosClient,
    /// The client for importing users, or `None` to skip them.
    pub(super) admin: Option<&'a ApiClient>,
    pub(super) baseline: Baseline,
    /// Overwrite items that differ in Quorate.
    pub(super) replaces: bool,
    pub(super) is_dry_run: bool,
    /// Save the baseline after each kind of item.
    pub(super) saves_baseline: bool,
}

fn deleted_in_quorate(name: impl std::fmt::Display) -> String {
    format!("{name} (deleted in Quorate after it was copied)")
}

impl Copier<'_> {
    pub(super) async fn copy(&mut self, source: &Inventory) -> Result<CopyReport> {
        let notes = source.notes.clone();
        let warnings = source.warnings.clone();
        let mut report = CopyReport { notes, warnings, ..CopyReport::default() };
        for id in &source.unlisted_namespaces {
            self.baseline.add_unlisted_namespace(id);
            let warning =
                format!("namespace {id} was never created in Nacos; its data is included");
            report.warnings.push(warning);
        }
        let names = source.configs.keys().chain(&source.unreadable);
        report.warnings.extend(names.filter(|it| it.name.starts_with(CIPHER_PREFIX)).map(|name| {
            format!(
                "{name} may be encrypted, and Quorate returns it as stored: clients that rely on \
                 Nacos to decrypt it need an encryption plugin of their own"
            )
        }));
        report.kinds.push(("namespaces", self.namespaces(source).await?));
        report.kinds.push(("configurations", self.configs(source).await?));
        self.save().await?;
        report.kinds.push(("releases", self.releases(source, &mut report.notes).await?));
        report.kinds.push(("services", self.services(source).await?));
        self.save().await?;
        report.kinds.push(("switches", self.switches(source).await?));
        if let Some((tables, admin)) = source.access.as_ref().zip(self.admin) {
            let imported = tables.import_access(admin, self.replaces, self.is_dry_run).await?;
            report.access = Some(imported);
        }
        Ok(report)
    }

    async fn save(&mut self) -> Result<()> {
        if !self.saves_baseline || self.is_dry_run {
            return Ok(());
        }
        match self.baseline.save(self.quorate).await {
            Err(error) if error.is::<BaselineTooLarge>() => {
                print_error(&format!(
                    "warning: {error}. The copy continues without a baseline, so `follow` will undo \
                     deletions made before it starts"
                ));
                self.saves_baseline = false;
                Ok(())
            }
            result => result,
        }
    }

    /// Returns true if an item that Quorate lacks must not be copied: it was copied before, so it
    /// has been deleted in Quorate since. `--replace` overrides this.
    fn keeps_deleted(&self, key: &ItemKey) -> bool {
        !self.replaces && self.baseline.get(key).agreed.quorate.is_some()
    }

    /// Returns whether a config or namespace belongs in the baseline. A dump does not show that the
    /// running Nacos has an item, and `follow` deletes an item of the baseline that Nacos lacks.
    fn is_tracked(&self, source: &Inventory, key: &ItemKey) -> bool {
        !source.is_dump || self.baseline.contains(key)
    }

    /// Records an item that both clusters have in the baseline, unless that would hide a change.
    fn record(&mut self, key: &ItemKey, nacos: Fingerprint, quorate: Fingerprint) {
        // If the item already has a baseline and the sides differ, `follow` has yet to sync a
        // change. Recording the difference as agreed would hide that change.
        let hides_change = nacos != quorate && self.baseline.get(key).agreed != PerSide::default();
        if !hides_change {
            self.baseline.agree(key, PerSide { nacos: Some(nacos), quorate: Some(quorate) });
        }
    }

    async fn namespaces(&mut self, source: &Inventory) -> Result<Tally> {
        let existing = self.quorate.namespaces().await?;
        let mut tally = Tally { found: source.namespaces.len(), ..Tally::default() };
        for (id, namespace) in &source.namespaces {
            let key = ItemKey::Namespace(id.clone());
            // A namespace has no name if a dump has configs in it but no record of the namespace
            // itself.
            let is_named = !namespace.name.is_empty();
            let stored = match existing.get(id) {
                Some(target) if target.name == namespace.name || !is_named => {
                    tally.same += 1;
                    target.clone()
                }
                Some(_) if !self.replaces => {
                    tally.different.push(id.clone());
                    continue;
                }
                None if self.keeps_deleted(&key) => {
                    tally.different.push(deleted_in_quorate(id));
                    continue;
                }
                target => {
                    let name = if is_named { &namespace.name } else { id }.clone();
                    let new = Namespace { name, ..namespace.clone() };
                    let result = if self.is_dry_run {
                        Ok(())
                    } else {
                        self.quorate.put_namespace(id, &new, target.is_some()).await
                    };
                    tally.add_result(id.clone(), &result);
                    if result.is_err() {
                        continue;
                    }
                    new
                }
            };
            if is_named && self.is_tracked(source, &key) {
                let [nacos, quorate] = [namespace, &stored].map(Fingerprint::for_namespace);
                self.record(&key, nacos, quorate);
            }
        }
        Ok(tally)
    }

    async fn releases(&mut self, source: &Inventory, notes: &mut Vec<String>) -> Result<Tally> {
        let mut tally = Tally { found: source.releases.len(), ..Tally::default() };
        for (name, release) in &source.releases {
            let label = format!("{name} ({})", release.rule);
            let target = match &release.rule {
                GrayRule::Beta(_) => self.quorate.beta(name).await,
                GrayRule::Tag(tag) => self.quorate.tag_release(name, tag).await,
                GrayRule::Labels(labels) => self.quorate.label_release(name, labels).await,
            };
            let target = match target {
                Err(error) if error.is_invalid_request() => {
                    tally.refused.push(format!("{label}: {error}"));
                    continue;
                }
                target => target?,
            };
            let key = ItemKey::for_release(name, release);
            if target.as_ref().is_some_and(|target| release.matches(target)) {
                tally.same += 1;
            } else if release.data_key.is_none() {
                notes.push(format!("{label}: {HIDDEN_DATA_KEY}"));
                continue;
            } else if target.is_some() && !self.replaces {
                tally.different.push(label);
                continue;
            } else if key.as_ref().is_some_and(|key| self.keeps_deleted(key)) {
                tally.different.push(deleted_in_quorate(label));
                continue;
            } else {
                let result = if self.is_dry_run {
                    Ok(())
                } else {
                    self.quorate.publish_gray(name, release).await
                };
                tally.add_result(label, &result);
                if result.is_err() {
                    continue;
                }
            }
            if let Some(key) = key {
                self.record(&key, Fingerprint::for_beta(release), Fingerprint::for_beta(release));
            }
        }
        Ok(tally)
    }

    async fn switches(&self, source: &Inventory) -> Result<Tally> {
        let mut tally = Tally::default();
        if source.switches.is_empty() {
            return Ok(tally);
        }
        for switch in switches::compare(&source.switches, &self.quorate.switches().await?) {
            let name = switch.name.to_owned();
            tally.found += 1;
            if switch.is_same {
                tally.same += 1;
            } else if !switch.is_default_in_quorate && !self.replaces {
                tally.different.push(name);
            } else if self.is_dry_run {
                tally.add_copied(name);
            } else {
                tally.add_result(name, &self.quorate.set_switch(switch.entry, &switch.value).await);
            }
        }
        Ok(tally)
    }

    async fn services(&mut self, source: &Inventory) -> Result<Tally> {
        let is_used =
            |it: &&NacosService| it.needs_copy() || it.instances.iter().any(Instance::is_native);
        let services: Vec<_> = source.services.iter().filter(is_used).collect();
        let mut tally = Tally::default();
        let this = &*self;
        let progress = &progress_bar("copying services", services.len());
        let copies = services.iter().map(|service| async move {
            let outcome = this.service(service).await;
            progress.inc(1);
            outcome
        });
        let outcomes: Vec<_> = stream::iter(copies).buffered(CONCURRENCY).try_collect().await?;
        for (service, (outcome, target)) in services.into_iter().zip(outcomes) {
            let name = service.name.to_string();
            match outcome {
                ServiceOutcome::NothingToCopy => continue,
                ServiceOutcome::Same => tally.same += 1,
                ServiceOutcome::Different => tally.different.push(name),
                ServiceOutcome::Copied(result) => tally.add_result(name, &result),
            }
            tally.found += 1;
            for instance in service.persistent() {
                if target.as_ref().is_some_and(|target| target.contains(instance)) {
                    let key = ItemKey::Instance(service.name.clone(), instance.address());
                    let fingerprint = Fingerprint::for_instance(instance);
                    self.record(&key, fingerprint.clone(), fingerprint);
                }
            }
        }
        Ok(tally)
    }

    /// Copies one service. Also returns the service as Quorate has it afterwards.
    async fn service(
        &self,
        source: &NacosService,
    ) -> Result<(ServiceOutcome, Option<NacosService>), NacosApiError> {
        let target = match self.quorate.service(&source.name).await {
            Err(error) if error.is_invalid_request() => {
                return Ok((ServiceOutcome::Copied(Err(error)), None));
            }
            target => target?,
        };
        if !source.needs_copy() && !target.as_ref().is_some_and(NacosService::has_settings) {
            return Ok((ServiceOutcome::NothingToCopy, target));
        }
        let mut keys =
            source.persistent().map(|it| ItemKey::Instance(source.name.clone(), it.address()));
        let outcome = match compare(source, target.as_ref()) {
            ServiceComparison::Same => ServiceOutcome::Same,
            ServiceComparison::Different if !self.replaces => ServiceOutcome::Different,
            ServiceComparison::Absent if keys.any(|key| self.keeps_deleted(&key)) => {
                ServiceOutcome::Different
            }
            ServiceComparison::Different | ServiceComparison::Absent if self.is_dry_run => {
                ServiceOutcome::Copied(Ok(()))
            }
            ServiceComparison::Different | ServiceComparison::Absent => {
                let result = copy_service(self.quorate, source, target.as_ref()).await;
                let copied = self.quorate.service(&source.name).await?;
                return Ok((ServiceOutcome::Copied(result), copied));
            }
        };
        Ok((outcome, target))
    }
}

enum ServiceOutcome {
    /// The service has only ephemeral instances, and no settings in either cluster.
    NothingToCopy,
    Same,
    Different,
    Copied(Result<(), NacosApiError>),
}
