//! One pass of `migrate follow`: lists both clusters, finds the items that may have changed, and syncs them.

#[cfg(test)]
mod fake_server;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use super::ephemeral_instances::{ClusterInstances, Mirror};
use super::inventory::MigrationScope;
use super::item::{Fingerprint, ItemKey, ItemKind};
use super::log::SyncEvent;
use super::nacos_client::{NacosApiError, NacosClient};
use super::source_and_target::{PerSide, Side};
use super::sync::{Candidates, Syncer};
use super::sync_decision::is_mass_deletion;
use super::{is_reserved, reserved_note};
use crate::client::resource_name::{DEFAULT_NAMESPACE, ResourceName};

/// Number of configs whose metadata and beta release are read in each pass. Config lists omit both,
/// so successive passes rotate through all configs to find changes.
const ROTATION_CONFIGS: usize = 100;
/// Number of passes between searches for namespaces that hold data but were never created. Each
/// search lists all configs again.
const DISCOVERY_PASSES: u64 = 20;

/// The items of one kind that a cluster lists. The digest is the MD5 for a config and the whole
/// fingerprint for other kinds.
type ItemDigests = BTreeMap<ItemKey, String>;

/// The state that `follow` keeps between passes.
pub(super) struct MigrationSync<'a> {
    pub(super) syncer: Syncer<'a>,
    selection: &'a MigrationScope,
    /// The mirror of each side's ephemeral instances.
    mirrors: &'a PerSide<Mirror>,
    /// The last config whose metadata the previous pass read. The rotation continues after it.
    cursor: Option<ResourceName>,
    /// Namespaces that hold data, whether or not they were created.
    discovered: BTreeSet<String>,
    /// The ongoing problems that were reported in the previous pass. `conditions` has those of this
    /// pass. Together they keep a problem from being logged in every pass.
    previous_conditions: BTreeSet<String>,
    conditions: BTreeSet<String>,
}

fn digest(kind: ItemKind, fingerprint: &Fingerprint) -> String {
    if kind == ItemKind::Config { fingerprint.content_md5() } else { fingerprint.as_str() }
        .to_owned()
}

async fn list_configs(
    server: &NacosClient,
    namespaces: &BTreeSet<String>,
) -> Result<ItemDigests, NacosApiError> {
    let mut listed = ItemDigests::new();
    for namespace in namespaces {
        let configs = server.configs(namespace).await?;
        listed.extend(configs.into_iter().map(|(name, md5)| (ItemKey::Config(name), md5)));
    }
    Ok(listed)
}

impl<'a> MigrationSync<'a> {
    pub(super) fn new(
        syncer: Syncer<'a>,
        selection: &'a MigrationScope,
        mirrors: &'a PerSide<Mirror>,
    ) -> Self {
        let (discovered, previous_conditions, conditions) = Default::default();
        Self {
            syncer,
            selection,
            mirrors,
            cursor: None,
            discovered,
            previous_conditions,
            conditions,
        }
    }

    /// Runs one pass.
    ///
    /// # Errors
    /// A cluster cannot be listed, no item can be read, the state cannot be saved, or this process no longer
    /// owns the sync.
    pub(super) async fn pass(&mut self) -> Result<()> {
        let servers = self.syncer.servers;
        self.syncer.baseline.refresh(servers.quorate).await?;
        let namespaces = servers.try_map(|server| server.namespaces()).await;
        let namespaces = namespaces.inspect_err(|error| self.note_outage(error))?;
        if self.syncer.pass.is_multiple_of(DISCOVERY_PASSES) {
            self.discover().await;
        }
        self.syncer.pass += 1;
        let namespaces: PerSide<ItemDigests> = namespaces.map(|all| {
            let selected = all.iter().filter(|(id, _)| self.selection.includes(id));
            let listed = selected.map(|(id, namespace)| {
                (
                    ItemKey::Namespace(id.clone()),
                    Fingerprint::for_namespace(namespace).as_str().to_owned(),
                )
            });
            listed.collect()
        });
        let scope = self.scope(&namespaces);

        // A failure of the naming API must not stop the config sync, and vice versa.
        let instances = servers.try_map(|server| ClusterInstances::read(server, &scope)).await;
        match &instances {
            Ok(instances) => self.mirror(instances).await,
            Err(error) => self.note_outage(error),
        }
        let mut configs = servers.try_map(|server| list_configs(server, &scope)).await?;
        self.skip_reserved(&mut configs);

        // Sync nothing if a cluster has lost many configs, because it has probably lost other data
        // too.
        if self.trusts(ItemKind::Config, &configs) {
            if self.trusts(ItemKind::Namespace, &namespaces) {
                self.syncer.sync(&self.candidates(ItemKind::Namespace, &namespaces)).await?;
            }
            self.sync_configs(&configs).await?;
            if let Ok(instances) = &instances {
                self.sync_instances(instances).await?;
            }
        }
        self.syncer.check_reads()?;
        instances?;
        self.previous_conditions = std::mem::take(&mut self.conditions);
        Ok(())
    }

    /// Searches for namespaces that hold data but were never created.
    async fn discover(&mut self) {
        if !self.selection.namespaces.is_empty() {
            return;
        }
        let is_first = self.syncer.pass == 0;
        for side in Side::BOTH {
            let server = self.syncer.servers[side];
            match server.namespaces_with_configs().await {
                Ok(ids) => self.discovered.extend(ids),
                Err(error) if is_first => (self.syncer.log)(
                    &SyncEvent::warn("cannot search for namespaces that were never created")
                        .with("error", error)
                        .with("action", "if there are any, list all namespaces in --namespaces"),
                ),
                Err(_) => {}
            }
            // Search the registered instances only the first time, because that takes a request per
            // client. Ignore errors, because older Nacos versions do not support it.
            if is_first && let Ok(ids) = server.namespaces_with_instances().await {
                self.discovered.extend(ids);
            }
        }
    }

    /// Returns the IDs of the namespaces to sync.
    fn scope(&mut self, namespaces: &PerSide<ItemDigests>) -> BTreeSet<String> {
        let listed = namespaces.nacos.keys().chain(namespaces.quorate.keys());
        // Remember every listed namespace. Deleting a namespace keeps its contents, so they must
        // still be synced.
        self.discovered.extend(listed.map(|key| key.namespace().to_owned()));
        let baseline = &self.syncer.baseline;
        let named =
            [&self.discovered, &baseline.header().unlisted_namespaces].into_iter().flatten();
        let ids =
            named.chain(&self.selection.namespaces).map(String::as_str).chain([DEFAULT_NAMESPACE]);
        let ids: BTreeSet<_> =
            ids.chain(baseline.entries().map(|(key, _)| key.namespace())).collect();
        ids.into_iter().filter(|id| self.selection.includes(id)).map(str::to_owned).collect()
    }

    /// Prepares for a restart of Nacos. Unlike Quorate, it starts without its ephemeral instances.
    fn note_outage(&self, error: &NacosApiError) {
        if error.is_from_nacos() {
            self.mirrors.nacos.note_outage();
        }
    }

    async fn mirror(&mut self, instances: &PerSide<ClusterInstances>) {
        for source in Side::BOTH {
            let target = source.other();
            let server = self.syncer.servers[target];
            let updated =
                self.mirrors[source].update(&instances[source], &instances[target], server);
            for (service, error) in updated.await {
                let message = format!("cannot mirror an instance to {target}; will retry");
                self.report(
                    &SyncEvent::error(message).with("service", service).with("error", error),
                );
            }
        }
    }

    fn skip_reserved(&mut self, configs: &mut PerSide<ItemDigests>) {
        for side in Side::BOTH {
            configs[side].retain(|key, _| {
                let ItemKey::Config(name) = key else { return true };
                if let Some(note) = reserved_note(name).filter(|_| side == Side::Nacos) {
                    self.report(&SyncEvent::warn("skipped").with("reason", note));
                }
                !is_reserved(name)
            });
        }
    }

    async fn sync_configs(&mut self, configs: &PerSide<ItemDigests>) -> Result<()> {
        let mut candidates = self.candidates(ItemKind::Config, configs);
        let baseline_keys = self.syncer.baseline.entries().map(|(key, _)| key);
        let keys = configs.nacos.keys().chain(configs.quorate.keys()).chain(baseline_keys);
        let names: BTreeSet<_> = keys
            .filter(|key| self.selection.includes(key.namespace()))
            .filter_map(ItemKey::config_name)
            .collect();
        let due = names.into_iter().filter(|name| Some(*name) > self.cursor.as_ref());
        let due: Vec<ResourceName> = due.take(ROTATION_CONFIGS).cloned().collect();
        self.cursor = due.last().filter(|_| due.len() == ROTATION_CONFIGS).cloned();

        let mut betas = self.unsettled(ItemKind::Beta, &PerSide::default());
        let changed = candidates.keys().filter_map(ItemKey::config_name).cloned();
        betas.extend(
            changed.chain(due.clone()).map(|name| (ItemKey::Beta(name), PerSide::default())),
        );
        for (key, listed) in &mut betas {
            if let Some(name) = key.config_name() {
                let config = ItemKey::Config(name.clone());
                *listed = configs.map(|all| all.get(&config).cloned());
            }
        }
        for key in due.into_iter().map(ItemKey::Config) {
            let listed = configs.map(|all| all.get(&key).cloned());
            candidates.insert(key, listed);
        }
        self.syncer.sync(&candidates).await?;
        self.syncer.sync(&betas).await
    }

    async fn sync_instances(&mut self, instances: &PerSide<ClusterInstances>) -> Result<()> {
        let listed: PerSide<ItemDigests> = instances.map(|all| {
            let listed = all.persistent.iter().map(|((name, address), instance)| {
                let key = ItemKey::Instance(name.clone(), address.clone());
                (key, Fingerprint::for_instance(instance).as_str().to_owned())
            });
            listed.collect()
        });
        if self.trusts(ItemKind::Instance, &listed) {
            self.syncer.sync(&self.candidates(ItemKind::Instance, &listed)).await?;
        }
        Ok(())
    }

    fn is_selected(&self, kind: ItemKind, key: &ItemKey) -> bool {
        key.kind() == kind && self.selection.includes(key.namespace())
    }

    /// Returns the items with a pending write or a scheduled retry.
    fn unsettled(&self, kind: ItemKind, listed: &PerSide<ItemDigests>) -> Candidates {
        let pending = self.syncer.baseline.entries().filter(|(_, entry)| entry.pending.is_some());
        let keys = pending.map(|(key, _)| key).chain(self.syncer.deferred_keys());
        let keys = keys.filter(|key| self.is_selected(kind, key));
        keys.map(|key| (key.clone(), listed.map(|all| all.get(key).cloned()))).collect()
    }

    /// Returns the items that have a pending write or a scheduled retry, or whose listed state
    /// differs from the baseline.
    fn candidates(&self, kind: ItemKind, listed: &PerSide<ItemDigests>) -> Candidates {
        let baseline = &self.syncer.baseline;
        let mut candidates = self.unsettled(kind, listed);
        let known =
            baseline.entries().map(|(key, _)| key).filter(|key| self.is_selected(kind, key));
        for key in known.chain(listed.nacos.keys()).chain(listed.quorate.keys()) {
            let current = listed.map(|all| all.get(key).cloned());
            if current != baseline.get(key).agreed.map(|it| it.as_ref().map(|it| digest(kind, it)))
            {
                candidates.insert(key.clone(), current);
            }
        }
        candidates
    }

    /// Returns false if a side has lost so many items that it may have been reset.
    fn trusts(&mut self, kind: ItemKind, listed: &PerSide<ItemDigests>) -> bool {
        let options = self.syncer.options;
        for side in Side::BOTH {
            let entries = self.syncer.baseline.entries();
            let known: Vec<_> = entries
                .filter(|(key, entry)| self.is_selected(kind, key) && entry.agreed[side].is_some())
                .map(|(key, _)| key)
                .filter(|key| listed[side.other()].contains_key(*key))
                .collect();
            let lost = known.iter().filter(|key| !listed[side].contains_key(**key)).count();
            if is_mass_deletion(lost, known.len())
                && options.may_write(side.other(), kind)
                && !options.trusts_losses
            {
                let message =
                    format!("sync paused: {lost} {} are missing in {side}", kind.plural());
                let action = format!(
                    "restore them, or restart with --trust-losses to delete them in {} too",
                    side.other()
                );
                self.report(&SyncEvent::error(message).with("action", action));
                return false;
            }
        }
        true
    }

    /// Logs an ongoing problem, unless this pass or the previous one has already reported it.
    fn report(&mut self, event: &SyncEvent) {
        if self.conditions.insert(event.text.clone())
            && !self.previous_conditions.contains(&event.text)
        {
            (self.syncer.log)(event);
        }
    }
}
