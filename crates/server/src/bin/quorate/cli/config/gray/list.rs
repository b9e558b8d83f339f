//! Runs `quorate config gray list`, which lists gray releases.

use std::collections::BTreeSet;

use anyhow::Result;
use quorate::api::native_types::config::{ConfigName, ConfigSummary, GrayRow};
use quorate::codec::form::encoded;

use super::{GRAY_LIST, GrayTarget, Release, ReleaseRow, Releases};
use crate::client::resource_name::ResourceName;
use crate::client::response::error_status;
use crate::terminal::output::{print_error, row, table, truncation_note};

impl From<GrayRow> for ReleaseRow {
    fn from(row: GrayRow) -> Self {
        let ConfigName { namespace, group, data_id } = row.config;
        let addresses = GrayTarget::Ips(row.addresses.unwrap_or_default());
        let labels = row.labels.and_then(|labels| labels.parse().ok()).map(GrayTarget::Labels);
        let rule = row.tag.map(GrayTarget::Tag).or(labels).unwrap_or(addresses);
        Self { namespace, group, data_id, release: row.name, rule, md5: row.md5 }
    }
}

impl ReleaseRow {
    fn config(&self) -> ResourceName {
        ResourceName::new(&self.namespace, &self.group, &self.data_id)
    }
}

impl Releases<'_> {
    pub(super) async fn list(
        &self,
        name: Option<ResourceName>,
        group: Option<&str>,
        limit: usize,
    ) -> Result<String> {
        let query = match &name {
            Some(name) => name.query("dataId"),
            None => format!(
                "{}group={}",
                self.ctx.namespace_query(),
                encoded(group.unwrap_or_default())
            ),
        };
        let mut rows = match self.ctx.all_rows::<GrayRow>(&format!("{GRAY_LIST}?{query}&")).await {
            // Older servers have no route that lists gray releases, so search for them instead.
            Err(error) if error_status(&error) == Some(404) => {
                self.search(name, &query, limit).await?
            }
            listed => {
                let mut rows: Vec<_> = listed?.into_iter().map(ReleaseRow::from).collect();
                rows.sort_by_cached_key(|row| (row.config(), row.release.clone()));
                rows
            }
        };
        let note = truncation_note(rows.len() > limit);
        rows.truncate(limit);
        if self.ctx.is_json && !note.is_empty() {
            print_error(note.trim_end());
        }
        let mut lines = vec![row(["NAME", "RELEASE", "CLIENTS"])];
        lines.extend(
            rows.iter()
                .map(|it| row([it.config().to_string(), it.release.clone(), it.rule.clients()])),
        );
        Ok(self.ctx.format_result(&rows, table(&lines) + note))
    }

    /// Finds gray releases through the configuration list and the history, for servers that cannot
    /// list them. Stops once it has more than `limit`.
    async fn search(
        &self,
        name: Option<ResourceName>,
        query: &str,
        limit: usize,
    ) -> Result<Vec<ReleaseRow>> {
        let configs: Vec<ConfigSummary> =
            self.ctx.all_rows(&format!("/quorate/v1/configs?{query}&")).await?;
        let flagged = configs.iter().filter(|it| it.has_gray);
        let flagged: BTreeSet<_> = flagged.map(|it| ResourceName::from(&it.name)).collect();
        let mut rows = Vec::new();
        for name in flagged.iter().chain(name.iter().filter(|name| !flagged.contains(name))) {
            let releases = self.all(name).await?;
            if releases.is_empty() && flagged.contains(name) {
                print_error(&format!(
                    "warning: {name} has a tag release that is no longer in the history"
                ));
            }
            rows.extend(releases.iter().map(|release| ReleaseRow::new(name, release)));
            if rows.len() > limit {
                break;
            }
        }
        Ok(rows)
    }

    async fn all(&self, name: &ResourceName) -> Result<Vec<Release>> {
        let beta = self.beta(name).await?;
        let tagged = self.tags(name).await?.into_iter().map(Release::from_history);
        Ok(beta.into_iter().chain(tagged).collect())
    }
}
