//! Reads the paginated lists of the Nacos API.

use serde::Deserialize;
use serde_json::Value;

use super::{NacosApiError, NacosClient};
use crate::client::lenient_serde::{from_object, or_default};

/// Maximum number of pages. It ends the loop if a server ignores the page number.
const MAX_PAGES: u64 = 10_000;
/// Maximum number of times that a list is read again because rows were deleted during paging.
const MAX_LIST_RETRIES: usize = 3;

/// A page of a list. The JSON field names of the rows and of their total count depend on the route.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct PagedRows {
    #[serde(deserialize_with = "or_default")]
    pub(super) page_items: Option<Vec<Value>>,
    #[serde(deserialize_with = "or_default")]
    service_list: Option<Vec<Value>>,
    #[serde(deserialize_with = "or_default")]
    list: Option<Vec<Value>>,
    #[serde(deserialize_with = "or_default")]
    subscribers: Option<Vec<Value>>,
    #[serde(deserialize_with = "or_default")]
    pub(super) total_count: Option<u64>,
    #[serde(deserialize_with = "or_default")]
    count: Option<u64>,
    #[serde(deserialize_with = "or_default")]
    pages_available: Option<u64>,
}

impl NacosClient {
    /// Returns all rows of a paged list. `path` ends with `?` or `&`.
    pub(super) async fn pages(
        &self,
        path: &str,
        page_size: usize,
    ) -> Result<Vec<Value>, NacosApiError> {
        for _ in 0..=MAX_LIST_RETRIES {
            if let Some(rows) = self.read_pages(path, page_size).await? {
                return Ok(rows);
            }
        }
        let reason = "rows keep being deleted while the list is read; try again later";
        Err(self.malformed(path, reason))
    }

    /// Reads a paged list once. Returns `None` if it shrank, because a row may then have moved to a page that
    /// was already read.
    async fn read_pages(
        &self,
        path: &str,
        page_size: usize,
    ) -> Result<Option<Vec<Value>>, NacosApiError> {
        let mut rows = Vec::new();
        let mut previous_total = None::<u64>;
        // The reported total can change between pages. The list counts as incomplete only if it has
        // fewer rows than the smallest total.
        let mut min_total = None::<u64>;
        for number in 1..=MAX_PAGES {
            let page =
                self.get_json(&format!("{path}pageNo={number}&pageSize={page_size}")).await?;
            let page: PagedRows = from_object(&page);
            let items = page.page_items.or(page.service_list).or(page.list).or(page.subscribers);
            let items = items.ok_or_else(|| self.malformed(path, "expected a list"))?;
            let page_rows = items.len();
            rows.extend(items);
            let received = u64::try_from(rows.len()).unwrap_or(u64::MAX);
            let total = page.total_count.or(page.count);
            // If the total has shrunk, a row may have moved to a page that was already read, so the
            // list must be read again. If the total is now 0, no row can have been missed.
            if total.zip(previous_total).is_some_and(|(now, before)| (1..before).contains(&now)) {
                return Ok(None);
            }
            previous_total = total;
            min_total = min_total.into_iter().chain(total).min();
            let is_last = match page.pages_available {
                Some(pages) => number >= pages,
                None => page_rows < page_size && total.is_none_or(|total| received >= total),
            };
            if page_rows == 0 || is_last {
                return match min_total.filter(|total| received < *total) {
                    Some(total) => Err(self
                        .malformed(path, format!("incomplete list, {received} of {total} rows"))),
                    None => Ok(Some(rows)),
                };
            }
        }
        Err(self.malformed(path, format!("the list has more than {MAX_PAGES} pages")))
    }

    /// Returns all rows of a paged list within one namespace. If Quorate rejects the namespace ID
    /// as invalid, the list is empty.
    pub(super) async fn namespace_pages(
        &self,
        path: &str,
        page_size: usize,
    ) -> Result<Vec<Value>, NacosApiError> {
        match self.pages(path, page_size).await {
            Err(error) if error.is_invalid_request() && self.is_quorate() => Ok(Vec::new()),
            rows => rows,
        }
    }
}
