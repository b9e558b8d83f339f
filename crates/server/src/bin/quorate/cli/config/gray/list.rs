//! Runs `quorate config gray list`, which lists gray releases.

use anyhow::Result;
use quorate::api::native_types::config::{ConfigName, GrayRow};
use quorate::codec::form::encoded;

use super::{GRAY_LIST, GrayTarget, ReleaseRow, Releases};
use crate::client::resource_name::ResourceName;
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
        let listed = self.ctx.all_rows::<GrayRow>(&format!("{GRAY_LIST}?{query}&")).await?;
        let mut rows: Vec<_> = listed.into_iter().map(ReleaseRow::from).collect();
        rows.sort_by_cached_key(|row| (row.config(), row.release.clone()));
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
}
