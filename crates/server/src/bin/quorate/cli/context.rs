//! The API client and the global options of a running command.
//!
//! - [`api_command`]: the trait that most commands implement, and the code that runs them.
//! - [`scoped_args`]: adds `--namespace`, `--group` and `--reveal` to such a command.
//! - [`paging`], [`watch_loop`]: read paginated lists, and wait for changes.
//! - [`batch_read`]: reads many configurations with few requests.
//! - [`seen_namespaces`], [`namespace_check`]: report a namespace that does not exist.

pub(super) mod api_command;
pub(super) mod batch_read;
pub(super) mod namespace_check;
pub(super) mod paging;
pub(super) mod scoped_args;
pub(super) mod seen_namespaces;
pub(super) mod watch_loop;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;

use anyhow::Result;
use parking_lot::Mutex;
use quorate::codec::form::encoded;
use quorate::domain::config::masking::NamespaceSecrets;
use serde::Serialize;

use super::args::connection::ClientFlags;
use crate::client::ApiClient;
use crate::client::resource_name::{DEFAULT_NAMESPACE, ResourceName};
use crate::terminal::output::pretty_json;

/// The API client and the global options of a running command.
pub(super) struct CommandContext {
    pub(super) server: ApiClient,
    /// The connection flags for the end of a printed command.
    pub(super) connection_words: String,
    pub(super) is_json: bool,
    /// The value of `--namespace`. Without it, names default to `public` and lists are unfiltered.
    pub(super) namespace: Option<String>,
    /// Whether `namespace` comes from the environment or the profile instead of the flag.
    pub(super) is_namespace_inherited: bool,
    /// The value of `--group` as it was given, which can be empty.
    pub(super) group_flag: Option<String>,
    /// The server's context path, if the environment or the profile sets it.
    pub(super) context_path: Option<String>,
    /// The value of `--note`, which is recorded in the history with each change.
    pub(super) note: Option<String>,
    /// The value of `--emergency`, the reason for bypassing the policy.
    pub(super) emergency: Option<String>,
    /// Whether `--reveal` was passed.
    pub(super) is_revealed: bool,
    /// The masking rules that have been fetched, by namespace.
    pub(super) secrets: Mutex<BTreeMap<String, NamespaceSecrets>>,
    /// The names that the user has typed as `A/DATA-ID`, in which A may be meant as a namespace.
    pub(super) two_part_names: Mutex<BTreeSet<ResourceName>>,
    /// Whether the command has asked which applications its change does not reach.
    pub(super) has_noted_reach: AtomicBool,
}

impl CommandContext {
    /// Opens the API client, which prompts for the password of `--username`. The options that only
    /// some commands have are unset.
    pub(super) fn open(flags: &ClientFlags<'_>) -> Result<Self> {
        Ok(Self {
            server: ApiClient::open(&flags.connect_options())?,
            connection_words: flags.to_shell_words(),
            is_json: flags.is_json,
            namespace: None,
            is_namespace_inherited: false,
            group_flag: None,
            context_path: flags.variable("QUORATE_CONTEXT_PATH"),
            note: None,
            emergency: None,
            is_revealed: false,
            secrets: Mutex::default(),
            two_part_names: Mutex::default(),
            has_noted_reach: AtomicBool::new(false),
        })
    }

    /// Returns a command that the user can paste to reach the same cluster. `arguments` are quoted.
    pub(super) fn command(&self, arguments: &str) -> String {
        format!("quorate {arguments}{}", self.connection_words)
    }

    /// Returns the value of `--group`, unless it is absent or empty.
    pub(super) fn group(&self) -> Option<&str> {
        self.group_flag.as_deref().filter(|group| !group.is_empty())
    }

    /// Prefixes the name of a configuration or a service with `--group`, unless the name already
    /// includes a group.
    pub(super) fn with_group(&self, name: &str) -> String {
        match self.group() {
            Some(group) if !name.contains('/') => format!("{group}/{name}"),
            Some(_) | None => name.to_owned(),
        }
    }

    /// Parses the name of a configuration, applying `--namespace` and `--group`.
    pub(super) fn name(&self, text: &str) -> Result<ResourceName> {
        let name = ResourceName::parse(&self.with_group(text), self.default_namespace())?;
        if text.split('/').count() == 2 {
            self.two_part_names.lock().insert(name.clone());
        }
        Ok(name)
    }

    /// Parses the name of a service, applying `--namespace` and `--group`.
    pub(super) fn service_name(&self, text: &str) -> Result<ResourceName> {
        ResourceName::parse_service(&self.with_group(text), self.default_namespace())
    }

    pub(super) fn default_namespace(&self) -> &str {
        self.namespace.as_deref().unwrap_or(DEFAULT_NAMESPACE)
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

/// Returns the query parameter for a route whose response shows content.
pub(super) const fn masking_query(is_revealed: bool) -> &'static str {
    if is_revealed { "reveal=true" } else { "mask=built-in" }
}
