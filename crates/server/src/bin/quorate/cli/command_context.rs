//! The API client and the global options of the data commands.

use std::collections::BTreeMap;

use anyhow::Result;
use parking_lot::Mutex;
use quorate::codec::form::encoded;
use quorate::domain::config::masking::NamespaceSecrets;
use serde::Serialize;

use crate::client::ApiClient;
use crate::client::resource_name::{DEFAULT_NAMESPACE, ResourceName};
use crate::terminal::output::pretty_json;

/// The API client and the global options of a running command.
pub(super) struct CommandContext {
    pub(super) server: ApiClient,
    pub(super) is_json: bool,
    pub(super) namespace: Option<String>,
    /// The value of `--note`, which is recorded in the history with each change.
    pub(super) note: Option<String>,
    /// The value of `--emergency`, the reason for bypassing the policy.
    pub(super) emergency: Option<String>,
    /// Whether `--reveal` was passed.
    pub(super) is_revealed: bool,
    /// The masking rules that have been fetched, by namespace.
    pub(super) secrets: Mutex<BTreeMap<String, NamespaceSecrets>>,
}

impl CommandContext {
    /// Parses the name of a configuration, applying `--namespace`.
    pub(super) fn name(&self, text: &str) -> Result<ResourceName> {
        ResourceName::parse(text, self.namespace.as_deref().unwrap_or(DEFAULT_NAMESPACE))
    }

    /// Returns the query parameter that limits a list to `--namespace`, or "".
    pub(super) fn namespace_query(&self) -> String {
        self.namespace.as_ref().map_or_else(String::new, |it| format!("namespace={}&", encoded(it)))
    }

    /// Returns `result` as JSON with `--json`, and `message` otherwise.
    pub(super) fn format_result(&self, result: &impl Serialize, message: String) -> String {
        if self.is_json { pretty_json(result) } else { message }
    }

    /// Returns `rows` as JSON with `--json`, and as a table otherwise.
    pub(super) fn format_rows<T: Serialize>(
        &self,
        rows: &[T],
        table: impl FnOnce(&[T]) -> String,
    ) -> String {
        if self.is_json { pretty_json(&rows) } else { table(rows) }
    }
}
