//! The data to migrate, and how it is read from a running Nacos cluster.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};
use futures_util::{StreamExt, TryStreamExt, stream};
use quorate::domain::config::omissions::Omission;
use quorate_core::content::Md5;

use super::access_tables::AccessTables;
use super::baseline::Baseline;
use super::item::{DECRYPTED_CONFIG, Fingerprint, ItemKey, canonical_type};
use super::nacos_client::{
    GrayRelease, NacosApiError, NacosClient, NacosService, Namespace, NamingSwitches,
};
use super::progress::progress_bar;
use super::services::read_source_services;
use super::{CONCURRENCY, is_reserved, reserved_note, server_settings, switches};
use crate::client::config_metadata::FileMetadata;
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::{DEFAULT_NAMESPACE, ResourceName};

/// The warning about data that cannot be found through the Nacos API.
pub(super) const API_LIMITS: &str = "Nacos has no API that lists gray releases without a base configuration, \
    releases by label (tagv2), or tag releases that are no longer in its history; to include them, run this \
    command with --tables on a database dump";

/// A config to copy.
#[derive(Debug, Default)]
pub(super) struct SourceConfig {
    pub(super) content: String,
    pub(super) metadata: FileMetadata,
    /// Earlier contents, oldest first.
    pub(super) versions: Vec<String>,
}

impl SourceConfig {
    /// Keeps the newest `limit` earlier contents, without consecutive duplicates.
    pub(super) fn trim_versions(&mut self, limit: usize) {
        self.versions.dedup();
        if self.versions.last() == Some(&self.content) {
            self.versions.pop();
        }
        self.versions.drain(..self.versions.len().saturating_sub(limit));
    }

    pub(super) fn fingerprint(&self) -> Fingerprint {
        let md5 = Md5::compute(self.content.as_bytes()).to_string();
        Fingerprint::from_metadata(&md5, &self.metadata)
    }
}

/// Everything that a migration reads from Nacos or from its database.
#[derive(Default)]
pub(super) struct Inventory {
    /// Whether the data is from a database dump, which may be outdated or of another cluster.
    pub(super) is_dump: bool,
    /// The namespaces to create, by ID. `public` is not included.
    pub(super) namespaces: BTreeMap<String, Namespace>,
    /// Namespaces that hold data but were never created in Nacos.
    pub(super) unlisted_namespaces: BTreeSet<String>,
    pub(super) configs: BTreeMap<ResourceName, SourceConfig>,
    /// Configs that exist but whose stored content the API does not return.
    pub(super) unreadable: BTreeSet<ResourceName>,
    /// Gray releases. Their configs need not exist.
    pub(super) releases: Vec<(ResourceName, GrayRelease)>,
    /// The names of gray releases whose rule Quorate does not support. Each also has an entry in
    /// `notes`.
    pub(super) unsupported_releases: Vec<String>,
    pub(super) services: Vec<NacosService>,
    pub(super) switches: NamingSwitches,
    pub(super) access: Option<AccessTables>,
    /// Items that will not be copied, with the reasons.
    pub(super) notes: Vec<String>,
    pub(super) warnings: Vec<String>,
}

/// The part of the data that a command covers.
#[derive(Debug, Clone, Default)]
pub(crate) struct MigrationScope {
    /// Namespace IDs. Empty means all.
    pub(crate) namespaces: Vec<String>,
    /// The maximum number of earlier versions to copy for each config.
    pub(crate) versions: usize,
}

impl MigrationScope {
    pub(super) fn includes(&self, namespace: &str) -> bool {
        self.namespaces.is_empty() || self.namespaces.iter().any(|it| it == namespace)
    }
}

/// Returns the IDs of the selected namespaces of a cluster, including those that were never created.
pub(super) async fn namespace_ids(
    server: &NacosClient,
    listed: &BTreeMap<String, Namespace>,
    selection: &MigrationScope,
    baseline: &Baseline,
    warnings: &mut Vec<String>,
) -> BTreeSet<String> {
    if !selection.namespaces.is_empty() {
        return selection.namespaces.iter().cloned().collect();
    }
    let mut ids: BTreeSet<_> =
        listed.keys().cloned().chain([DEFAULT_NAMESPACE.to_owned()]).collect();
    ids.extend(baseline.header().unlisted_namespaces.iter().cloned());
    ids.extend(baseline.entries().map(|(key, _)| key.namespace().to_owned()));
    let searches = [
        ("configurations", server.namespaces_with_configs().await),
        ("instances", server.namespaces_with_instances().await),
    ];
    for (kind, found) in searches {
        match found {
            Ok(found) => ids.extend(found),
            Err(error) => warnings.push(format!(
                "cannot search for {kind} in namespaces that were never created; if there are any, list all \
                 namespaces in --namespaces ({error})"
            )),
        }
    }
    ids
}

/// Returns the names of the configs that have a beta release in the baseline. The configs
/// themselves may have been deleted.
pub(super) fn known_betas(baseline: &Baseline, selection: &MigrationScope) -> Vec<ResourceName> {
    let keys = baseline.entries().map(|(key, _)| key);
    let betas =
        keys.filter(|key| matches!(key, ItemKey::Beta(_)) && selection.includes(key.namespace()));
    betas.filter_map(ItemKey::config_name).cloned().collect()
}

/// The gray releases of one config.
pub(super) struct GrayReleases {
    pub(super) beta: Option<GrayRelease>,
    pub(super) tags: Vec<GrayRelease>,
    /// Why some tag releases may be missing.
    pub(super) warning: Option<String>,
}

impl GrayReleases {
    pub(super) async fn read(
        nacos: &NacosClient,
        name: &ResourceName,
    ) -> Result<Self, NacosApiError> {
        let mut releases = Self { beta: nacos.beta(name).await?, tags: Vec::new(), warning: None };
        let tags = match nacos.tags_in_history(name).await {
            Err(error) if !error.is_outage() => {
                releases.warning =
                    Some(format!("cannot search the history for tag releases: {error}"));
                BTreeSet::new()
            }
            tags => tags?,
        };
        for tag in tags {
            let Some(release) = nacos.tag_release(name, &tag).await? else { continue };
            // If the beta release selects this host, Nacos returns it instead of the tag release,
            // so equal content is ambiguous.
            if releases.beta.as_ref().is_some_and(|beta| beta.content == release.content) {
                releases.warning = Some(format!(
                    "{name} (tag {tag}): Nacos returned the content of the beta release, so the tag release is \
                     skipped; copy it from a database dump with --tables"
                ));
            } else {
                releases.tags.push(release);
            }
        }
        Ok(releases)
    }
}

/// Returns the metadata of a config without its empty fields.
pub(super) fn metadata_of(live: &CurrentConfig, name: &ResourceName) -> FileMetadata {
    let stored_type = live.content_type.as_deref().filter(|it| !it.is_empty());
    FileMetadata {
        content_type: stored_type.map(|it| canonical_type(it).to_owned()),
        ..live.explicit_metadata(name)
    }
}

impl Inventory {
    /// Reads everything through the Nacos API.
    pub(super) async fn from_server(
        nacos: &NacosClient,
        selection: &MigrationScope,
        baseline: &Baseline,
    ) -> Result<Self> {
        let mut all = Self { namespaces: nacos.namespaces().await?, ..Self::default() };
        let ids =
            namespace_ids(nacos, &all.namespaces, selection, baseline, &mut all.warnings).await;
        all.namespaces.retain(|id, _| selection.includes(id));
        let mut names = BTreeSet::new();
        for id in &ids {
            names.extend(nacos.configs(id).await?.into_keys());
        }
        all.services = read_source_services(nacos, &ids, &mut all.warnings).await?;
        for id in
            ids.iter().filter(|id| *id != DEFAULT_NAMESPACE && !all.namespaces.contains_key(*id))
        {
            let services = all.services.iter().map(|service| &service.name);
            if names.iter().chain(services).any(|name| name.namespace == *id) {
                all.unlisted_namespaces.insert(id.clone());
            } else if selection.namespaces.contains(id) {
                bail!(
                    "there is no namespace {id} in Nacos, and no data uses that ID; --namespaces takes IDs, \
                     not names"
                );
            }
        }
        all.notes.extend(names.iter().filter_map(reserved_note));
        let open = nacos.open_changes().await.into_iter().flatten();
        let open = open.filter(|row| selection.includes(&row.name.namespace));
        all.notes.extend(open.map(|row| {
            Omission::rollout(row.name.parts(), row.rollout, "is not migrated").message
        }));
        names.retain(|name| !is_reserved(name));
        names.extend(known_betas(baseline, selection));
        all.read_configs(nacos, &names, selection.versions).await?;

        let unknown =
            all.services.iter().filter(|it| it.instances.is_empty() && it.is_ephemeral.is_none());
        all.notes.extend(unknown.filter(|it| !it.needs_copy()).map(|service| {
            format!(
                "service {}: has no instances or settings; its first instance creates it",
                service.name
            )
        }));
        if selection.namespaces.is_empty() {
            match nacos.switches().await {
                Ok(switches) => all.switches = switches,
                Err(error) => all.notes.push(format!("naming switches: {error}")),
            }
            match AccessTables::from_nacos(nacos).await {
                Ok(tables) => all.access = Some(tables),
                Err(error) => all.notes.push(format!("users and roles: {error:#}")),
            }
        } else {
            all.notes
                .push("users, roles and naming switches: skipped with --namespaces".to_owned());
        }
        all.notes.extend(switches::omissions(&all.switches));
        all.warnings.extend(server_settings::warnings(nacos).await);
        all.warnings.push(API_LIMITS.to_owned());
        Ok(all)
    }

    async fn read_configs(
        &mut self,
        nacos: &NacosClient,
        names: &BTreeSet<ResourceName>,
        limit: usize,
    ) -> Result<()> {
        let progress = progress_bar("reading configurations", names.len());
        let reads = names.iter().map(|name| async move {
            let live = match nacos.config(name).await {
                // Nacos still lists configs with invalid names that were stored before it checked
                // names, but it rejects reads of them.
                Err(error) if error.is_invalid_request() => return Ok((name, Err(error))),
                live => live?,
            };
            // Read one more history record than `limit`, because the newest may hold the current
            // content.
            let records =
                if limit > 0 && live.content().is_some() { limit.saturating_add(1) } else { 0 };
            let versions = nacos.versions(name, records).await?;
            Ok::<_, NacosApiError>((
                name,
                Ok((live, versions, GrayReleases::read(nacos, name).await?)),
            ))
        });
        let mut reads = stream::iter(reads).buffered(CONCURRENCY);
        let mut warnings = BTreeSet::new();
        while let Some((name, read)) = reads.try_next().await? {
            progress.inc(1);
            let (live, versions, releases) = match read {
                Ok(read) => read,
                Err(error) => {
                    self.notes.push(format!(
                        "{name}: {error}; copy it from a database dump with --tables"
                    ));
                    self.unreadable.insert(name.clone());
                    continue;
                }
            };
            warnings.extend(releases.warning);
            let releases = releases.beta.into_iter().chain(releases.tags);
            self.releases.extend(releases.map(|release| (name.clone(), release)));
            if live.is_decrypted() {
                self.notes.push(format!("{name}: {DECRYPTED_CONFIG}"));
                self.unreadable.insert(name.clone());
            } else if let Some(content) = live.content() {
                let content = content.to_owned();
                let metadata = metadata_of(&live, name);
                let mut config = SourceConfig { content, metadata, versions };
                config.trim_versions(limit);
                self.configs.insert(name.clone(), config);
            }
        }
        self.warnings.extend(warnings);
        Ok(())
    }

    /// Returns the keys of all items that `follow` syncs.
    pub(super) fn keys(&self) -> BTreeSet<ItemKey> {
        let mut keys: BTreeSet<_> =
            self.namespaces.keys().cloned().map(ItemKey::Namespace).collect();
        keys.extend(self.configs.keys().cloned().map(ItemKey::Config));
        keys.extend(
            self.releases.iter().filter_map(|(name, release)| ItemKey::for_release(name, release)),
        );
        for service in &self.services {
            keys.extend(
                service
                    .persistent()
                    .map(|it| ItemKey::Instance(service.name.clone(), it.address())),
            );
        }
        keys
    }
}
