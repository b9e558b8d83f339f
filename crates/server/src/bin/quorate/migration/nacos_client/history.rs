//! Config history in the Nacos API.
//!
//! The record of a creation holds the new content. The record of an update or a deletion holds the
//! content that was replaced.

use std::collections::BTreeSet;

use quorate_core::content::Md5;
use serde::Deserialize;
use serde_json::Value;

use super::paging::PagedRows;
use super::{NacosApiError, NacosClient};
use crate::client::lenient_serde::{from_object, or_default};
use crate::client::resource_name::ResourceName;
use crate::terminal::output::plain_text;

/// Nacos returns at most this many records per page.
const MAX_PAGE_ROWS: usize = 500;

/// A row of a config's history list.
struct NacosHistoryRow {
    id: u64,
    is_deletion: bool,
    is_gray: bool,
    /// The name of the gray release that the record belongs to. API v3 omits it from history lists.
    gray_name: Option<String>,
}

/// A history record as Nacos sends it.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct NacosHistoryRecord {
    /// The record ID, as a JSON number or a string of digits.
    id: Value,
    #[serde(deserialize_with = "or_default")]
    op_type: String,
    #[serde(deserialize_with = "or_default")]
    publish_type: String,
    #[serde(deserialize_with = "or_default")]
    gray_name: Option<String>,
    #[serde(deserialize_with = "or_default")]
    content: Option<String>,
}

impl NacosClient {
    async fn history_page(
        &self,
        name: &ResourceName,
        page: usize,
        size: usize,
    ) -> Result<PagedRows, NacosApiError> {
        let query = format!("{}&pageNo={page}&pageSize={size}", self.config_query(name));
        let path = self.route(
            &format!("/v3/admin/cs/history/list?{query}"),
            &format!("/v1/cs/history?search=accurate&{query}"),
        );
        let page: PagedRows = from_object(&self.get_json(&path).await?);
        if page.page_items.is_some() {
            Ok(page)
        } else {
            Err(self.malformed(&path, "expected a list"))
        }
    }

    /// Returns up to `limit` records, newest first.
    async fn records(
        &self,
        name: &ResourceName,
        limit: usize,
    ) -> Result<Vec<NacosHistoryRow>, NacosApiError> {
        let size = limit.min(MAX_PAGE_ROWS);
        let mut records = Vec::new();
        for number in 1..=limit.div_ceil(MAX_PAGE_ROWS) {
            let page = self.history_page(name, number, size).await?;
            for row in page.page_items.iter().flatten().map(from_object::<NacosHistoryRecord>) {
                let id = plain_text(&row.id).parse();
                let id = id.map_err(|_| self.malformed("the history", "a record has no ID"))?;
                let gray_name = row.gray_name.filter(|name| !name.is_empty());
                records.push(NacosHistoryRow {
                    id,
                    is_deletion: row.op_type.trim() == "D",
                    is_gray: row.publish_type == "gray" || gray_name.is_some(),
                    gray_name,
                });
            }
            if records.len() < number * size {
                break;
            }
        }
        records.truncate(limit);
        Ok(records)
    }

    async fn record(
        &self,
        name: &ResourceName,
        id: u64,
    ) -> Result<NacosHistoryRecord, NacosApiError> {
        let query = format!("{}&nid={id}", self.config_query(name));
        let path = self
            .route(&format!("/v3/admin/cs/history?{query}"), &format!("/v1/cs/history?{query}"));
        Ok(from_object(&self.find(&path).await?))
    }

    /// Returns the number of retained history records of a config.
    pub(crate) async fn history_len(&self, name: &ResourceName) -> Result<u64, NacosApiError> {
        Ok(self.history_page(name, 1, 1).await?.total_count.unwrap_or_default())
    }

    /// Returns the ID of the newest history record of a config, or 0 if it has none.
    pub(crate) async fn last_record_id(&self, name: &ResourceName) -> Result<u64, NacosApiError> {
        Ok(self.records(name, 1).await?.first().map_or(0, |record| record.id))
    }

    /// Returns true if the history records with IDs above `after` show that the config had content
    /// with the given MD5. If the MD5 is `None`, they must show a deletion.
    pub(crate) async fn history_shows(
        &self,
        name: &ResourceName,
        after: u64,
        md5: Option<&str>,
    ) -> Result<bool, NacosApiError> {
        let records = self.records(name, MAX_PAGE_ROWS).await?;
        for record in records.iter().rev().filter(|it| it.id > after && !it.is_gray) {
            let is_match = match md5 {
                None => record.is_deletion,
                Some(md5) => {
                    let content = self.record(name, record.id).await?.content;
                    content
                        .is_some_and(|content| Md5::compute(content.as_bytes()).to_string() == md5)
                }
            };
            if is_match {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the contents in the newest `limit` history records, oldest first.
    pub(crate) async fn versions(
        &self,
        name: &ResourceName,
        limit: usize,
    ) -> Result<Vec<String>, NacosApiError> {
        let mut versions = Vec::new();
        for record in self.records(name, limit).await?.iter().rev().filter(|it| !it.is_gray) {
            versions.extend(self.record(name, record.id).await?.content);
        }
        versions.dedup();
        Ok(versions)
    }

    /// Returns the tags that the history of a config mentions. No API lists tag releases, but Nacos 2.5
    /// and later record them in the history.
    pub(crate) async fn tags_in_history(
        &self,
        name: &ResourceName,
    ) -> Result<BTreeSet<String>, NacosApiError> {
        let mut tags = BTreeSet::new();
        for record in self.records(name, MAX_PAGE_ROWS).await?.into_iter().filter(|it| it.is_gray) {
            let gray_name = match record.gray_name {
                Some(gray_name) => Some(gray_name),
                None => self.record(name, record.id).await?.gray_name,
            };
            tags.extend(gray_name.and_then(|it| it.strip_prefix("tag_").map(str::to_owned)));
        }
        Ok(tags)
    }
}
