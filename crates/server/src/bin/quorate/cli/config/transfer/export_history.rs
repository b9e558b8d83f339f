//! The history's evidence that an export loses nothing by replacing or removing a file.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};
use quorate::api::native_types::config::{HistoryList, HistoryOperation};
use quorate::codec::form::encoded;

use crate::cli::context::CommandContext;
use crate::cli::context::paging::PAGE_SIZE;
use crate::client::resource_name::ResourceName;

/// Maximum number of configurations whose history is requested one by one. For more, that of their
/// namespaces is read.
const MAX_SINGLE_REQUESTS: usize = 10;

/// The retained changes of one configuration after a revision.
#[derive(Default)]
pub(super) struct LaterChanges {
    /// Whether the last change is a deletion.
    pub(super) is_deleted: bool,
    /// The MD5 of each version that the changes created, replaced or deleted.
    pub(super) versions: BTreeSet<String>,
}

/// Returns the changes of each configuration after its revision in `since`, if it has any.
///
/// # Errors
/// A request fails.
pub(super) async fn read(
    ctx: &CommandContext,
    since: &BTreeMap<ResourceName, u64>,
) -> Result<BTreeMap<ResourceName, LaterChanges>> {
    let mut queries: BTreeMap<String, u64> = BTreeMap::new();
    for (name, revision) in since {
        let query = if since.len() <= MAX_SINGLE_REQUESTS {
            name.query("dataId")
        } else {
            format!("namespace={}", encoded(&name.namespace))
        };
        let oldest = queries.entry(query).or_insert(*revision);
        *oldest = (*oldest).min(*revision);
    }
    let mut changes: BTreeMap<_, LaterChanges> = BTreeMap::new();
    for (query, oldest) in queries {
        let mut after = String::new();
        loop {
            let path = format!("/quorate/v1/history?{query}&limit={PAGE_SIZE}{after}");
            let page: HistoryList =
                ctx.server.get_json(&path).await.context("cannot read the history")?;
            for row in page.records.iter().filter(|row| row.gray_name.is_none()) {
                let name = ResourceName::from(&row.name);
                if since.get(&name).is_some_and(|revision| row.revision > *revision) {
                    // The newest entry comes first.
                    let is_deleted = row.operation == HistoryOperation::Remove;
                    let first = || LaterChanges { is_deleted, ..LaterChanges::default() };
                    changes.entry(name).or_insert_with(first).versions.extend(row.md5.clone());
                }
            }
            let is_done = page.records.last().is_some_and(|row| row.revision <= oldest);
            let Some(next) = page.next.filter(|_| !is_done) else { break };
            after = format!("&after={}", encoded(&next));
        }
    }
    Ok(changes)
}
