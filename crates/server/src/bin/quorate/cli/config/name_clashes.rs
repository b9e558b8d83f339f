//! Finds MCP servers that a command would add under a name that another server has.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use quorate::api::native_types::config::ConfigSummary;
use quorate::codec::form::encoded;
use quorate::domain::config::omissions::Omission;
use quorate::domain::config::registry_gaps::{name_clash, server_name};
use quorate::domain::operation::registry_document::RegistryDocument;

use crate::cli::context::CommandContext;
use crate::client::resource_name::ResourceName;

/// Compares planned writes with each other and with the server's version indexes. A content of
/// `None` is a deletion.
pub(in crate::cli) async fn find(
    ctx: &CommandContext,
    writes: &BTreeMap<&ResourceName, Option<&str>>,
) -> Result<Vec<Omission>> {
    let mut planned: BTreeMap<ResourceName, String> = BTreeMap::new();
    for (&index, content) in writes {
        let name = content.and_then(|content| server_name(index.parts(), content.as_bytes()));
        planned.extend(name.map(|name| (index.clone(), name)));
    }
    let namespaces: BTreeSet<String> = planned.keys().map(|it| it.namespace.clone()).collect();
    let mut kept: BTreeMap<(String, String), String> = BTreeMap::new();
    for namespace in namespaces {
        let id = encoded(&namespace);
        let group = RegistryDocument::McpIndex.group();
        let path =
            format!("/quorate/v1/configs?consistency=linearizable&namespace={id}&group={group}&");
        let rows = ctx.all_rows::<ConfigSummary>(&path).await?;
        let readable = rows.iter().filter(|row| row.is_readable());
        let indexes: Vec<_> = readable.map(|row| ResourceName::from(&row.name)).collect();
        for (index, live) in ctx.read_latest(&indexes).await? {
            let content = live.content().unwrap_or_default();
            let Some(name) = server_name(index.parts(), content.as_bytes()) else { continue };
            if planned.get(&index) == Some(&name) {
                planned.remove(&index);
            } else if writes.contains_key(&index) {
                continue;
            }
            kept.insert((index.namespace, name), index.name);
        }
    }
    let clashes = planned.iter().filter_map(|(index, name)| {
        let other = kept
            .entry((index.namespace.clone(), name.clone()))
            .or_insert_with(|| index.name.clone());
        (*other != index.name).then(|| name_clash(index.parts(), name, other))
    });
    Ok(clashes.collect())
}
