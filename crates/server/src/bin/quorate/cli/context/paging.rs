//! Reads the paginated lists of the native API.

use anyhow::Result;
use quorate::api::native_types::config::{
    ConfigList, ConfigSummary, GrayPage, GrayRow, HistoryList, HistoryRow,
};
use quorate::api::native_types::search::{MatchList, SearchMatch};
use quorate::api::native_types::service::{InstanceList, InstanceRow, ServiceList, ServiceRow};
use quorate::codec::form::encoded;
use serde::de::DeserializeOwned;

use super::{CommandContext, seen_namespaces};
use crate::client::response::Received;
use crate::terminal::output::{print_error, truncation_note};

/// The largest page size that every list route accepts.
pub(in crate::cli) const PAGE_SIZE: usize = 200;

/// A row of a paginated list.
pub(in crate::cli) trait ListRow: Sized {
    type Page: DeserializeOwned;

    /// The number of rows to request at once.
    const PAGE_ROWS: usize = PAGE_SIZE;

    /// Returns the rows of a page, and the cursor of the next page.
    fn split(page: Self::Page) -> (Vec<Received<Self>>, Option<String>);

    /// Returns the group of the configuration or service, if the row has one.
    fn group(&self) -> Option<&str>;
}

impl ListRow for ConfigSummary {
    type Page = ConfigList<Received<Self>>;

    const PAGE_ROWS: usize = 1000;

    fn split(page: Self::Page) -> (Vec<Received<Self>>, Option<String>) {
        (page.configs, page.next)
    }

    fn group(&self) -> Option<&str> {
        Some(&self.name.group)
    }
}

impl ListRow for HistoryRow {
    type Page = HistoryList<Received<Self>>;

    fn split(page: Self::Page) -> (Vec<Received<Self>>, Option<String>) {
        (page.records, page.next)
    }

    fn group(&self) -> Option<&str> {
        Some(&self.name.group)
    }
}

impl ListRow for SearchMatch {
    type Page = MatchList<Received<Self>>;

    fn split(page: Self::Page) -> (Vec<Received<Self>>, Option<String>) {
        (page.matches, page.next)
    }

    fn group(&self) -> Option<&str> {
        Some(&self.name.group)
    }
}

impl ListRow for GrayRow {
    type Page = GrayPage<Received<Self>>;

    fn split(page: Self::Page) -> (Vec<Received<Self>>, Option<String>) {
        (page.releases, page.next)
    }

    fn group(&self) -> Option<&str> {
        Some(&self.config.group)
    }
}

impl ListRow for ServiceRow {
    type Page = ServiceList<Received<Self>>;

    const PAGE_ROWS: usize = 1000;

    fn split(page: Self::Page) -> (Vec<Received<Self>>, Option<String>) {
        (page.services, page.next)
    }

    fn group(&self) -> Option<&str> {
        Some(&self.name.group)
    }
}

impl ListRow for InstanceRow {
    type Page = InstanceList<Received<Self>>;

    const PAGE_ROWS: usize = 1000;

    fn split(page: Self::Page) -> (Vec<Received<Self>>, Option<String>) {
        (page.instances, page.next)
    }

    fn group(&self) -> Option<&str> {
        None
    }
}

/// The first rows of a list.
pub(in crate::cli) struct RowList<T> {
    pub(in crate::cli) rows: Vec<Received<T>>,
    /// Whether the list has more rows.
    pub(in crate::cli) is_truncated: bool,
}

impl CommandContext {
    /// Returns up to `limit` rows of a paginated list. `path` must end in `?` or `&`.
    pub(in crate::cli) async fn rows<T: ListRow>(
        &self,
        path: &str,
        limit: usize,
    ) -> Result<RowList<T>> {
        self.rows_in_group(path, limit, None).await
    }

    /// Returns all rows of a paginated list, without their original JSON.
    pub(in crate::cli) async fn all_rows<T: ListRow>(&self, path: &str) -> Result<Vec<T>> {
        let list = self.rows::<T>(path, usize::MAX).await?;
        Ok(list.rows.into_iter().map(Received::into_inner).collect())
    }

    /// Like [`Self::rows`], but filters the rows by group in the CLI, for routes that have no group
    /// filter.
    pub(in crate::cli) async fn rows_in_group<T: ListRow>(
        &self,
        path: &str,
        limit: usize,
        group: Option<&str>,
    ) -> Result<RowList<T>> {
        self.inspected_rows::<T>(path, limit, group, |_| {}).await
    }

    /// Like [`Self::rows_in_group`], but also passes each page to `inspect`.
    pub(in crate::cli) async fn inspected_rows<T: ListRow>(
        &self,
        path: &str,
        limit: usize,
        group: Option<&str>,
        mut inspect: impl FnMut(&T::Page),
    ) -> Result<RowList<T>> {
        let fetch = async |path: String| self.server.get_json(&path).await.inspect(&mut inspect);
        self.rows_from(path, limit, group, fetch).await
    }

    /// Like [`Self::rows_in_group`], but `fetch` sends the request for each page.
    pub(in crate::cli) async fn rows_from<T: ListRow>(
        &self,
        path: &str,
        limit: usize,
        group: Option<&str>,
        mut fetch: impl AsyncFnMut(String) -> Result<T::Page>,
    ) -> Result<RowList<T>> {
        let mut rows = Vec::new();
        let mut after = String::new();
        loop {
            let size =
                if group.is_some() { PAGE_SIZE } else { (limit - rows.len()).min(T::PAGE_ROWS) };
            let (page, next) = T::split(fetch(format!("{path}limit={size}{after}")).await?);
            rows.extend(page.into_iter().filter(|row| group.is_none() || row.group() == group));
            if let Some(next) = next.as_ref().filter(|_| rows.len() < limit) {
                after = format!("&after={}", encoded(next));
                continue;
            }
            if rows.is_empty() {
                seen_namespaces::note_query(path);
            }
            return Ok(self.first_rows(rows, limit, next.is_some()));
        }
    }

    /// Keeps the first `limit` rows of a list. `has_more` is set if it continues after `rows`.
    pub(in crate::cli) fn first_rows<T>(
        &self,
        mut rows: Vec<Received<T>>,
        limit: usize,
        has_more: bool,
    ) -> RowList<T> {
        let is_truncated = has_more || rows.len() > limit;
        if is_truncated && self.is_json {
            print_error(truncation_note(true).trim_end());
        }
        rows.truncate(limit);
        RowList { rows, is_truncated }
    }
}
