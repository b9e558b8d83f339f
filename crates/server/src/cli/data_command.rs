//! Dispatches `quorate config`, `service`, `namespace` and `apply`, and provides the request helpers
//! that they share.

pub(super) mod args;

use std::io::{IsTerminal as _, Write as _};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::client::{ApiClient, ConnectOptions};
use super::config::gray::{GrayAction, GrayTask};
use super::config::rollback::RollbackTask;
use super::config::{ConfigTask, DiffTarget, text_file, transfer};
use super::namespace::NamespaceTask;
use super::namespace_check;
use super::outcome::{
    CommandOutput, EXIT_COMPARISON_ERROR, EXIT_FAILURE, parse_response, run_command_with_code,
};
use super::output::print_error;
use super::resource_name::ResourceName;
use super::service::ServiceTask;
use crate::codec::date::iso8601;
use crate::codec::form::encoded;

/// The default namespace.
pub(super) const DEFAULT_NAMESPACE: &str = "public";
/// The largest page size that every list route accepts.
pub(super) const PAGE_SIZE: usize = 200;

/// Delay before a watch retries a failed request.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// A parsed command.
#[derive(Debug, Clone)]
pub(crate) enum DataCommand {
    Config(ConfigTask),
    Rollback(RollbackTask),
    Gray(GrayTask),
    Service(ServiceTask),
    Namespace(NamespaceTask),
    Transfer(transfer::TransferTask),
}

impl DataCommand {
    /// Returns true if the command reads content from standard input.
    fn reads_input(&self) -> bool {
        if let Self::Config(ConfigTask::Publish(task)) = self {
            return text_file::is_stdin(&task.source.file);
        }
        matches!(self,
            Self::Config(ConfigTask::Diff { target: DiffTarget::File(source), .. })
            | Self::Gray(GrayTask { action: GrayAction::Start { source, .. }, .. })
            if text_file::is_stdin(&source.file))
    }

    async fn perform(self, ctx: &CommandContext) -> Result<CommandOutput, String> {
        let message = |error: anyhow::Error| format!("{error:#}");
        match self {
            Self::Config(task) => task.perform(ctx).await,
            Self::Rollback(task) => {
                task.perform(ctx).await.map(CommandOutput::from).map_err(message)
            }
            Self::Gray(task) => task.perform(ctx).await.map(CommandOutput::from).map_err(message),
            Self::Service(task) => task.perform(ctx).await,
            Self::Namespace(task) => task.perform(ctx).await.map(CommandOutput::from),
            Self::Transfer(task) => task.perform(ctx).await,
        }
    }
}

/// A command with its connection and output options.
#[derive(Debug)]
pub(crate) struct DataTask {
    pub(crate) connect_options: ConnectOptions,
    /// Print JSON instead of tables.
    pub(crate) is_json: bool,
    /// The value of `--namespace`. Without it, names default to `public` and lists are unfiltered.
    pub(crate) namespace: Option<String>,
    pub(crate) command: DataCommand,
}

/// The API client and the global options of a running command.
pub(super) struct CommandContext {
    pub(super) server: ApiClient,
    pub(super) is_json: bool,
    pub(super) namespace: Option<String>,
}

impl DataTask {
    /// Runs the command and prints the result. Exits with 0 on success and 1 on failure, except that
    /// `config diff` follows `diff`: 0 if equal, 1 if different, 2 on error.
    pub(crate) fn run(self) -> ExitCode {
        let is_comparison = matches!(self.command, DataCommand::Config(ConfigTask::Diff { .. }));
        run_command_with_code(
            self.perform(),
            if is_comparison { EXIT_COMPARISON_ERROR } else { EXIT_FAILURE },
        )
    }

    async fn perform(self) -> Result<CommandOutput, String> {
        let Self { connect_options, is_json, namespace, command } = self;
        // The first line of the content would be taken as the password.
        if connect_options.username.is_some()
            && command.reads_input()
            && !std::io::stdin().is_terminal()
        {
            return Err("cannot read both the password for --username and the content from \
                        standard input: pass the content with --file"
                .to_owned());
        }
        let ctx = CommandContext { server: ApiClient::open(&connect_options)?, is_json, namespace };
        namespace_check::scope(&ctx, command.perform(&ctx)).await
    }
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
                namespace_check::note_query(path);
            }
            rows.truncate(limit);
            return Ok((rows, is_truncated));
        }
    }

    /// Prints the result of `render` now and after each relevant event, until the process is
    /// interrupted or stdout is closed. An event that cannot name what changed lists `kind` in its
    /// `stale_kinds` field.
    pub(super) async fn watch(
        &self,
        is_relevant: impl Fn(&Value) -> bool,
        kind: &str,
        mut render: impl AsyncFnMut() -> Result<String, String>,
    ) -> Result<CommandOutput, String> {
        let mut event = self.get("/quorate/v1/events").await?;
        let mut is_due = true;
        loop {
            if is_due {
                let text = match render().await {
                    Ok(text) => text,
                    Err(error) => {
                        print_error(&error);
                        tokio::time::sleep(RETRY_DELAY).await;
                        continue;
                    }
                };
                namespace_check::warn(self).await;
                let mut out = std::io::stdout().lock();
                if out.write_all(text.as_bytes()).and_then(|()| out.flush()).is_err() {
                    return Ok(String::new().into());
                }
            }
            let after = encoded(event["next"].as_str().unwrap_or_default());
            match self.get(&format!("/quorate/v1/events?after={after}")).await {
                Ok(next) => {
                    event = next;
                    let stale_kinds = event["again"].as_array();
                    is_due = stale_kinds.is_some_and(|it| it.iter().any(|it| it == kind))
                        || is_relevant(&event);
                }
                Err(error) => {
                    print_error(&error);
                    is_due = false;
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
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

/// Formats a timestamp in milliseconds since the Unix epoch.
pub(super) fn format_time(ms: &Value) -> String {
    iso8601(ms.as_u64().unwrap_or_default())
}

/// Returns the note that follows a truncated list, or "".
pub(super) const fn truncation_note(is_truncated: bool) -> &'static str {
    if is_truncated { "the list is truncated: raise --limit to see more rows\n" } else { "" }
}

/// Formats a count with its noun, such as "1 client" or "2 clients".
pub(super) fn pluralize(count: impl TryInto<u64>, noun: &str) -> String {
    let count = count.try_into().unwrap_or(u64::MAX);
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
