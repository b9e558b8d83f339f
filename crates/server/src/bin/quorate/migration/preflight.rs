//! Finds the mistakes that stop `copy` and `follow` before they write, unless `--force` is given.

use anyhow::{Result, ensure};

use super::baseline::Baseline;
use super::nacos_client::share_server;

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
