//! The API client, global options and request helpers of the data commands.

use anyhow::Context as _;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::client::ApiClient;
use super::outcome::parse_response;
use super::output::{print_error, truncation_note};
use super::resource_name::{DEFAULT_NAMESPACE, ResourceName};
use super::seen_namespaces;
use crate::codec::form::encoded;

/// The largest page size that every list route accepts.
pub(super) const PAGE_SIZE: usize = 200;

/// The API client and the global options of a running command.
pub(super) struct CommandContext {
    pub(super) server: ApiClient,
    pub(super) is_json: bool,
    pub(super) namespace: Option<String>,
}

impl CommandContext {
    /// Parses the name of a configuration, applying `--namespace`.
    pub(super) fn name(&self, text: &str) -> Result<ResourceName, String> {
        ResourceName::parse(text, self.namespace.as_deref().unwrap_or(DEFAULT_NAMESPACE))
    }

    /// Returns the query parameter that limits a list to `--namespace`, or "".
    pub(super) fn namespace_query(&self) -> String {
        self.namespace.as_ref().map_or_else(String::new, |it| format!("namespace={}&", encoded(it)))
    }

    pub(super) async fn get(&self, path: &str) -> Result<Value, String> {
        parse_response(&self.server.get(path).await?)
    }

    /// Sends a GET request and deserializes the response.
    pub(super) async fn fetch<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<T> {
        let body = self.get(path).await.map_err(anyhow::Error::msg)?;
        serde_json::from_value(body).with_context(|| format!("unexpected response to GET {path}"))
    }

    pub(super) async fn post(&self, path: &str, body: &Value) -> Result<Value, String> {
        parse_response(&self.server.post(path, body).await?)
    }

    /// Returns up to `limit` rows of a paginated list, and whether it has more. `path` must end in
    /// `?` or `&`, and `key` is the response field that holds the rows.
    pub(super) async fn rows(
        &self,
        path: &str,
        key: &str,
        limit: usize,
    ) -> Result<(Vec<Value>, bool), String> {
        self.rows_in_group(path, key, limit, None).await
    }

    /// Like [`Self::rows`], but filters by group for the routes that cannot.
    pub(super) async fn rows_in_group(
        &self,
        path: &str,
        key: &str,
        limit: usize,
        group: Option<&str>,
    ) -> Result<(Vec<Value>, bool), String> {
        let (mut rows, mut after) = (Vec::new(), String::new());
        loop {
            let size =
                if group.is_some() { PAGE_SIZE } else { (limit - rows.len()).min(PAGE_SIZE) };
            let mut response = self.get(&format!("{path}limit={size}{after}")).await?;
            if let Value::Array(page) = response[key].take() {
                let is_in_group = |row: &Value| group.is_none_or(|group| row["group"] == group);
                rows.extend(page.into_iter().filter(is_in_group));
            }
            let next = response["next"].as_str();
            if let Some(next) = next.filter(|_| rows.len() < limit) {
                after = format!("&after={}", encoded(next));
                continue;
            }
            let is_truncated = next.is_some() || rows.len() > limit;
            if is_truncated && self.is_json {
                print_error(truncation_note(true).trim_end());
            }
            if rows.is_empty() {
                seen_namespaces::note_query(path);
            }
            rows.truncate(limit);
            return Ok((rows, is_truncated));
        }
    }

    /// Returns `result` as JSON with `--json`, and `message` otherwise.
    pub(super) fn format_result(&self, result: &Value, message: String) -> String {
        if self.is_json { format!("{result:#}\n") } else { message }
    }

    /// Returns `rows` as JSON with `--json`, and as a table otherwise.
    pub(super) fn format_rows(
        &self,
        rows: &[Value],
        table: impl FnOnce(&[Value]) -> String,
    ) -> String {
        if self.is_json { format!("{:#}\n", json!(rows)) } else { table(rows) }
    }
}
