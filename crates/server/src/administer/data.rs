//! Runs `quorate config`, `service`, `namespace` and `apply` against the HTTP API of a node.

mod about;
mod apply;
mod config;
mod difference;
mod edit;
mod exports;
mod folder;
mod gray;
mod name;
mod namespace;
mod namespace_check;
mod past;
mod publishing;
mod rollback;
pub(super) mod saved;
mod service;
pub(crate) mod transfer;

use std::io::{IsTerminal as _, Write as _};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

pub(crate) use self::about::About;
pub(crate) use self::config::{ConfigTask, Other, Saved};
pub(crate) use self::gray::{GrayAction, GrayRule, GrayTask};
pub(crate) use self::namespace::NamespaceTask;
pub(crate) use self::publishing::PublishTask;
pub(crate) use self::rollback::{RollbackTarget, RollbackTask};
pub(crate) use self::service::{InstanceChange, Registration, ServiceTask};

pub(super) use self::apply::{has, parts};
pub(super) use self::config::{Live, is_same, publish};
pub(super) use self::name::{Name, check_content};

use super::client::{Reach, Remote};
use super::show::complain;
use super::{FAILED, Printout, UNKNOWN, finish_with, good};
use crate::text::date::iso8601;
use crate::text::pairs::encoded;

/// The default namespace.
pub(super) const PUBLIC: &str = "public";
/// The largest page size that every list route accepts.
const PAGE: usize = 200;

/// Delay before a watch retries a failed request.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// A parsed command.
#[derive(Debug, Clone)]
pub(crate) enum Work {
    Config(ConfigTask),
    Rollback(RollbackTask),
    Gray(GrayTask),
    Service(ServiceTask),
    Namespace(NamespaceTask),
    Transfer(transfer::TransferTask),
}

impl Work {
    /// Returns true if the command reads content from standard input.
    fn reads_input(&self) -> bool {
        if let Self::Config(ConfigTask::Publish(task)) = self {
            return saved::is_input(&task.source.file);
        }
        matches!(self,
            Self::Config(ConfigTask::Diff { other: Other::File(source), .. })
            | Self::Gray(GrayTask { action: GrayAction::Start { source, .. }, .. })
            if saved::is_input(&source.file))
    }

    async fn perform(self, desk: &Desk) -> Result<Printout, String> {
        let message = |error: anyhow::Error| format!("{error:#}");
        match self {
            Self::Config(task) => task.perform(desk).await,
            Self::Rollback(task) => task.perform(desk).await.map(Printout::from).map_err(message),
            Self::Gray(task) => task.perform(desk).await.map(Printout::from).map_err(message),
            Self::Service(task) => task.perform(desk).await,
            Self::Namespace(task) => task.perform(desk).await.map(Printout::from),
            Self::Transfer(task) => task.perform(desk).await,
        }
    }
}

/// A command with its connection and output options.
#[derive(Debug)]
pub(crate) struct DataTask {
    pub(crate) reach: Reach,
    /// Print JSON instead of tables.
    pub(crate) is_json: bool,
    /// The value of `--namespace`. Without it, names default to `public` and lists are unfiltered.
    pub(crate) namespace: Option<String>,
    pub(crate) work: Work,
}

/// The API client and the global options of a running command.
pub(super) struct Desk {
    pub(super) server: Remote,
    pub(super) is_json: bool,
    pub(super) namespace: Option<String>,
}

impl DataTask {
    /// Runs the command and prints the result. Exits with 0 on success and 1 on failure, except that
    /// `config diff` follows `diff`: 0 if equal, 1 if different, 2 on error.
    pub(crate) fn run(self) -> ExitCode {
        let is_comparison = matches!(self.work, Work::Config(ConfigTask::Diff { .. }));
        finish_with(self.perform(), if is_comparison { UNKNOWN } else { FAILED })
    }

    async fn perform(self) -> Result<Printout, String> {
        let Self { reach, is_json, namespace, work } = self;
        // The first line of the content would be taken as the password.
        if reach.username.is_some() && work.reads_input() && !std::io::stdin().is_terminal() {
            return Err("cannot read both the password for --username and the content from \
                        standard input: pass the content with --file"
                .to_owned());
        }
        let desk = Desk { server: Remote::open(&reach)?, is_json, namespace };
        namespace_check::scope(&desk, work.perform(&desk)).await
    }
}

impl Desk {
    /// Parses the name of a configuration, applying `--namespace`.
    fn name(&self, text: &str) -> Result<Name, String> {
        Name::read(text, self.namespace.as_deref().unwrap_or(PUBLIC))
    }

    /// Returns the query parameter that limits a list to `--namespace`, or "".
    fn bounds(&self) -> String {
        self.namespace.as_ref().map_or_else(String::new, |it| format!("namespace={}&", encoded(it)))
    }

    async fn get(&self, path: &str) -> Result<Value, String> {
        good(&self.server.get(path).await?)
    }

    /// Sends a GET request and deserializes the response.
    async fn fetch<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<T> {
        let body = self.get(path).await.map_err(anyhow::Error::msg)?;
        serde_json::from_value(body).with_context(|| format!("unexpected response to GET {path}"))
    }

    async fn post(&self, path: &str, body: &Value) -> Result<Value, String> {
        good(&self.server.post(path, body).await?)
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
    async fn rows_in_group(
        &self,
        path: &str,
        key: &str,
        limit: usize,
        group: Option<&str>,
    ) -> Result<(Vec<Value>, bool), String> {
        let (mut rows, mut after) = (Vec::new(), String::new());
        loop {
            let size = if group.is_some() { PAGE } else { (limit - rows.len()).min(PAGE) };
            let mut response = self.get(&format!("{path}limit={size}{after}")).await?;
            if let Value::Array(page) = response[key].take() {
                let is_wanted = |row: &Value| group.is_none_or(|group| row["group"] == group);
                rows.extend(page.into_iter().filter(is_wanted));
            }
            let next = response["next"].as_str();
            if let Some(next) = next.filter(|_| rows.len() < limit) {
                after = format!("&after={}", encoded(next));
                continue;
            }
            let is_truncated = next.is_some() || rows.len() > limit;
            if is_truncated && self.is_json {
                complain(more(true).trim_end());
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
    /// `again` field.
    async fn watch(
        &self,
        is_relevant: impl Fn(&Value) -> bool,
        kind: &str,
        mut render: impl AsyncFnMut() -> Result<String, String>,
    ) -> Result<Printout, String> {
        let mut event = self.get("/quorate/v1/events").await?;
        let mut is_due = true;
        loop {
            if is_due {
                let text = match render().await {
                    Ok(text) => text,
                    Err(error) => {
                        complain(&error);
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
                    let again = event["again"].as_array();
                    is_due = again.is_some_and(|it| it.iter().any(|it| it == kind))
                        || is_relevant(&event);
                }
                Err(error) => {
                    complain(&error);
                    is_due = false;
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Returns `result` as JSON with `--json`, and `sentence` otherwise.
    fn told(&self, result: &Value, sentence: String) -> String {
        if self.is_json { format!("{result:#}\n") } else { sentence }
    }

    /// Returns `rows` as JSON with `--json`, and as a table otherwise.
    fn shown(&self, rows: &[Value], table: impl FnOnce(&[Value]) -> String) -> String {
        if self.is_json { format!("{:#}\n", json!(rows)) } else { table(rows) }
    }
}

/// Formats a timestamp in milliseconds since the Unix epoch.
fn time(ms: &Value) -> String {
    iso8601(ms.as_u64().unwrap_or_default())
}

/// Returns the note that follows a truncated list, or "".
const fn more(is_truncated: bool) -> &'static str {
    if is_truncated { "the list is truncated: raise --limit to see more rows\n" } else { "" }
}

/// Formats a count with its noun, such as "1 client" or "2 clients".
fn counted(count: impl TryInto<u64>, noun: &str) -> String {
    let count = count.try_into().unwrap_or(u64::MAX);
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
