//! Reads many configurations with few requests.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use quorate::api::native_types::batch_read::{
    BatchReadRequest, BatchReadResult, MAX_BATCH_CONFIGS,
};
use quorate::api::native_types::config::ConfigName;

use super::{CommandContext, seen_namespaces};
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::ResourceName;

/// A read of configurations that holds only one response in memory.
pub(in crate::cli) struct BatchReader<'a> {
    ctx: &'a CommandContext,
    path: &'static str,
    /// The names that no response has had yet.
    unread: &'a [ResourceName],
    received: std::vec::IntoIter<(&'a ResourceName, CurrentConfig)>,
}

impl<'a> BatchReader<'a> {
    /// Returns the next name with its configuration, which is the default if it does not exist.
    pub(in crate::cli) async fn next(
        &mut self,
    ) -> Result<Option<(&'a ResourceName, CurrentConfig)>> {
        if self.received.as_slice().is_empty() && !self.unread.is_empty() {
            self.received = self.fetch().await?.into_iter();
        }
        Ok(self.received.next())
    }

    async fn fetch(&mut self) -> Result<Vec<(&'a ResourceName, CurrentConfig)>> {
        let names = self.unread;
        let configs = names.iter().take(MAX_BATCH_CONFIGS).map(ConfigName::from).collect();
        let request = BatchReadRequest { configs };
        let result: BatchReadResult = self.ctx.server.post_json(self.path, &request).await?;
        let count = result.configs.len();
        ensure!(
            (1..=request.configs.len()).contains(&count),
            "the server returned {count} of {} requested configurations",
            request.configs.len()
        );
        self.unread = names.get(count..).unwrap_or_default();
        let rows = names.iter().zip(result.configs).map(|(name, row)| {
            if row.current.is_none() {
                seen_namespaces::note(&name.namespace);
            }
            (name, row.current.map(CurrentConfig::from).unwrap_or_default())
        });
        Ok(rows.collect())
    }

    async fn into_map(mut self) -> Result<BTreeMap<ResourceName, CurrentConfig>> {
        let mut configs = BTreeMap::new();
        while let Some((name, config)) = self.next().await? {
            configs.insert(name.clone(), config);
        }
        Ok(configs)
    }
}

impl CommandContext {
    /// Reads configurations from the state of the node, which needs no quorum.
    pub(in crate::cli) fn read_current<'a>(&'a self, names: &'a [ResourceName]) -> BatchReader<'a> {
        let received = Vec::new().into_iter();
        BatchReader { ctx: self, path: "/quorate/v1/configs/read", unread: names, received }
    }

    /// Reads configurations with every acknowledged write. The map has each name, with the default
    /// value if the configuration does not exist. A denial of any name is an error.
    pub(in crate::cli) async fn read_latest(
        &self,
        names: &[ResourceName],
    ) -> Result<BTreeMap<ResourceName, CurrentConfig>> {
        let path = "/quorate/v1/configs/read?consistency=linearizable";
        BatchReader { path, ..self.read_current(names) }.into_map().await
    }
}
