//! Finds the mistakes that stop `copy` and `follow` before they write, unless `--force` is given.

use anyhow::{Result, ensure};

use super::baseline::Baseline;
use super::inventory::{Inventory, MigrationScope, namespace_ids};
use super::is_reserved;
use super::item::ItemKey;
use super::nacos_client::{NacosClient, share_server};
use super::source_and_target::PerSide;
use crate::client::resource_name::ResourceName;

/// Maximum number of configs that a message lists.
const MAX_LISTED_CONFIGS: usize = 20;

/// Fails with all the mistakes that were found, because one `--force` accepts them all.
pub(super) fn reject(mistakes: impl IntoIterator<Item = Option<String>>) -> Result<()> {
    let found: Vec<_> = mistakes.into_iter().flatten().collect();
    ensure!(found.is_empty(), "{}", found.join("\n"));
    Ok(())
}

/// Reports a baseline of another cluster than the one at `url`. The sync would take every difference
/// between the two clusters for a change in Nacos, and overwrite or delete the item in Quorate.
pub(super) fn other_source(baseline: &Baseline, url: &str) -> Option<String> {
    let previous = baseline.header().from.as_deref()?;
    let has_items = baseline.entries().next().is_some();
    (has_items && !share_server(previous, url)).then(|| {
        format!(
            "the migration from {previous} is not finished. To migrate another Nacos cluster, run \
             `quorate migrate finish` first; if {url} is the same cluster, pass --force"
        )
    })
}

/// Reports the configs that a two-way sync would copy to Nacos although they were never part of
/// the migration. A namespace that is already synced both ways is exempt, because its new configs
/// were created during the sync.
pub(super) async fn only_in_quorate(
    servers: PerSide<&NacosClient>,
    selection: &MigrationScope,
    baseline: &Baseline,
) -> Result<Option<String>> {
    let listed = servers.quorate.namespaces().await?;
    // The first pass repeats this search, and logs its failures.
    let ids = namespace_ids(servers.quorate, &listed, selection, baseline, &mut Vec::new()).await;
    let mut found = Vec::new();
    for id in ids.iter().filter(|id| !baseline.header().is_two_way(id)) {
        let mut names: Vec<_> = servers.quorate.configs(id).await?.into_keys().collect();
        names.retain(|name| !is_reserved(name) && !is_in_baseline(baseline, name));
        if !names.is_empty() {
            let in_nacos = servers.nacos.configs(id).await?;
            found.extend(names.into_iter().filter(|name| !in_nacos.contains_key(name)));
        }
    }
    Ok((!found.is_empty()).then(|| {
        format!(
            "the sync would copy these configurations to Nacos, which does not have them:\n{}\
             Delete them, leave them out with --namespaces or --one-way, or pass --force to copy them",
            list(&found)
        )
    }))
}

/// Reports the configs of a dump that a started sync has not seen in Nacos, and so would copy there.
pub(super) fn only_in_dump(dump: &Inventory, baseline: &Baseline) -> Option<String> {
    let mut found = Vec::new();
    for (name, config) in &dump.configs {
        // Nacos can hide an encrypted config from the sync, and a dump is then the way to copy it.
        if config.metadata.encrypted_data_key.is_none()
            && baseline.header().is_two_way(&name.namespace)
            && !is_in_baseline(baseline, name)
        {
            found.push(name.clone());
        }
    }
    (!found.is_empty()).then(|| {
        format!(
            "a migration is in progress, and `follow` would copy these configurations to Nacos:\n{}\
             Run `quorate migrate finish` first, use a fresh dump, or pass --force to copy them",
            list(&found)
        )
    })
}

fn is_in_baseline(baseline: &Baseline, name: &ResourceName) -> bool {
    baseline.contains(&ItemKey::Config(name.clone()))
}

/// Formats the first names, each on an indented line.
fn list(names: &[ResourceName]) -> String {
    let mut text = String::new();
    for name in names.iter().take(MAX_LISTED_CONFIGS) {
        text.push_str(&format!("  {name}\n"));
    }
    if names.len() > MAX_LISTED_CONFIGS {
        text.push_str(&format!("  and {} more\n", names.len() - MAX_LISTED_CONFIGS));
    }
    text
}
