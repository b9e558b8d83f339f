//! `quorate config`: reads, lists, deletes and watches configurations.

pub(super) mod args;
mod content_args;
mod diff;
mod directory;
mod edit;
pub(super) mod gray;
mod history;
mod import_formats;
pub(super) mod metadata;
mod publishing;
pub(super) mod rollback;
pub(super) mod text_file;
pub(crate) mod transfer;

use std::path::PathBuf;

use quorate_core::content::Md5;
use serde_json::{Value, json};

use self::diff::unified_diff;
use self::metadata::{FileMetadata, content_type_for};
use self::publishing::PublishTask;
use super::command_context::CommandContext;
use super::outcome::{CommandOutput, parse_response};
use super::output::{format_time, pluralize, row, table, text, truncation_note};
use super::resource_name::ResourceName;
use super::seen_namespaces;
use crate::codec::form::encoded;

/// Content above this size may not fit in the socket buffers, so the server can interrupt its upload.
const LARGE_CONTENT_BYTES: usize = 64 << 10;

/// A file that holds the content of a configuration.
#[derive(Debug, Clone, Default)]
pub(crate) struct ContentSource {
    /// `-` is standard input.
    pub(crate) file: PathBuf,
    /// A WHATWG encoding label. A byte order mark in the file takes precedence.
    pub(crate) encoding: Option<String>,
}

/// A `config` subcommand. Names have the form `[[NAMESPACE/]GROUP/]DATA-ID`.
#[derive(Debug, Clone)]
pub(crate) enum ConfigTask {
    List { query: String, limit: usize },
    Get { name: String, revision: Option<u64> },
    Publish(Box<PublishTask>),
    Delete { names: Vec<String> },
    Edit { name: String, is_confirmed: bool },
    Diff { name: String, target: DiffTarget },
    History { name: Option<String>, group: Option<String>, only_deleted: bool, limit: usize },
    Search { text: String, group: Option<String>, limit: usize },
    Listeners { name: String },
    Watch { name: String },
}

/// The other side of a `config diff`.
#[derive(Debug, Clone)]
pub(crate) enum DiffTarget {
    Config(String),
    File(ContentSource),
    /// The content at a revision.
    Revision(u64),
    /// The content before the last change.
    Last,
}

/// The current version of a configuration, or `Null` if it does not exist.
pub(super) struct CurrentConfig(Value);

impl CurrentConfig {
    /// Wraps the configuration details that a server returned.
    pub(super) const fn new(response: Value) -> Self {
        Self(response)
    }

    pub(super) fn text(&self, key: &str) -> Option<&str> {
        self.0[key].as_str()
    }

    /// Returns the MD5 of the stored content.
    pub(super) fn md5(&self) -> Option<String> {
        let computed = || Some(Md5::compute(self.content()?.as_bytes()).to_string());
        self.text("md5").filter(|it| !it.is_empty()).map(str::to_owned).or_else(computed)
    }

    /// Returns true if a Nacos plugin decrypted the content, which then no longer matches its data key.
    pub(super) fn is_decrypted(&self) -> bool {
        let has_key = self.text("encryptedDataKey").is_some_and(|it| !it.is_empty());
        let content_md5 =
            self.content().map(|content| Md5::compute(content.as_bytes()).to_string());
        has_key && self.md5() != content_md5
    }

    /// Returns the content, or `None` if the configuration does not exist.
    pub(super) fn content(&self) -> Option<&str> {
        self.text("content")
    }
}

impl CommandContext {
    pub(super) async fn fetch_current(&self, name: &ResourceName) -> Result<CurrentConfig, String> {
        let query = name.v3_query("dataId");
        let details = self.get(&format!("/v3/console/cs/config?{query}")).await?["data"].take();
        if details.is_null() {
            seen_namespaces::note(&name.namespace);
        }
        Ok(CurrentConfig(details))
    }

    /// Reads a configuration that the command is about to change. If the user may neither read nor
    /// write it, the error names the write permission, because that is what the user attempted.
    pub(super) async fn fetch_for_write(
        &self,
        name: &ResourceName,
    ) -> Result<CurrentConfig, String> {
        let error = match self.fetch_current(name).await {
            Err(error) if error.starts_with("permission denied") => error,
            result => return result,
        };
        let form = format!("{}&content=probe", name.v3_query("dataId"));
        let dry_run = self.server.post_form("/v3/console/cs/config?dry-run=true", form).await?;
        if dry_run.status == 403 {
            parse_response(&dry_run)?;
        }
        Err(format!("{error}. This command reads the configuration before it changes it"))
    }

    pub(super) async fn fetch_existing(
        &self,
        name: &ResourceName,
    ) -> Result<CurrentConfig, String> {
        let current = self.fetch_current(name).await?;
        if current.0.is_null() { Err(name.not_found("configuration")) } else { Ok(current) }
    }

    /// Commits `changes` atomically. With `wait_for_listeners`, also waits for listeners to receive them.
    pub(super) async fn commit_changes(
        &self,
        changes: &[Value],
        wait_for_listeners: bool,
    ) -> Result<Value, String> {
        let mut request = json!({"changes": changes});
        if wait_for_listeners {
            request["waitForListeners"] = json!("all");
        }
        let result = self.post("/quorate/v1/changes", &request).await?;
        let namespaces = changes.iter().filter_map(|it| it["publish"]["namespace"].as_str());
        namespaces.for_each(seen_namespaces::note);
        Ok(result)
    }

    /// Returns the reason why the server would reject a publish, if any.
    pub(super) async fn rejection_reason(&self, change: &Value) -> Result<Option<String>, String> {
        let publish = &change["publish"];
        let keys = [
            ("dataId", "dataId"),
            ("group", "groupName"),
            ("namespace", "namespaceId"),
            ("content", "content"),
            ("type", "type"),
        ];
        let form: Vec<_> = keys
            .iter()
            .map(|(key, name)| format!("{name}={}", encoded(&text(&publish[*key]))))
            .collect();
        let path = "/v3/console/cs/config?dry-run=true";
        let response = self.server.post_form(path, form.join("&")).await?;
        if response.status == 403 {
            // A user with read permission only can still preview the diff.
            return Ok(None);
        }
        let response = parse_response(&response)?;
        let dry_run = &response["data"];
        Ok((dry_run["outcome"] == "refuse").then(|| text(&dry_run["reason"])))
    }

    /// Returns the first syntax error in `content`, with its position.
    pub(super) async fn check_syntax(
        &self,
        content_type: &str,
        content: &str,
    ) -> Result<Option<String>, String> {
        let request = json!({"type": content_type, "content": content});
        // This is the first request that carries the content. A server that rejects it as too large can
        // close the connection before the client reads the 413.
        let too_large = format!(
            "content of {} bytes exceeds the server's request limit (form_body_max_bytes)",
            content.len()
        );
        let syntax_error = match self.server.post("/quorate/v1/configs/check", &request).await {
            Ok(response) if response.status == 413 => return Err(too_large),
            Ok(response) => parse_response(&response)?["mistake"].take(),
            Err(_) if content.len() > LARGE_CONTENT_BYTES && self.is_reachable().await => {
                return Err(format!(
                    "the server closed the connection, probably because {too_large}"
                ));
            }
            Err(error) => return Err(error),
        };
        let [line, column, message] =
            ["line", "column", "text"].map(|key| text(&syntax_error[key]));
        Ok((!syntax_error.is_null()).then(|| format!("line {line}, column {column}: {message}")))
    }

    async fn is_reachable(&self) -> bool {
        self.server.get("/v3/console/health/liveness").await.is_ok()
    }

    /// Returns the clients that listen to a configuration.
    pub(super) async fn listeners(&self, name: &ResourceName) -> Result<Value, String> {
        self.get(&format!("/quorate/v1/configs/clients?{}", name.query("dataId"))).await
    }
}

/// Builds a compare-and-set publish that replaces `current`. Metadata not set in `metadata` is kept.
pub(super) fn publish(
    name: &ResourceName,
    content: &str,
    metadata: &FileMetadata,
    current: &CurrentConfig,
) -> Value {
    let mut publish = json!({"namespace": name.namespace, "group": name.group,
        "dataId": name.name, "content": content});
    for (value, key, response_key) in metadata.fields() {
        publish[key] = json!(value.as_deref().or(current.text(response_key)).unwrap_or_default());
    }
    if publish["type"] == "" {
        publish["type"] = json!(content_type_for(&name.name));
    }
    match current.text("md5") {
        Some(md5) => publish["expectedMd5"] = json!(md5),
        None => publish["only"] = json!("new"),
    }
    json!({"publish": publish})
}

/// Returns true if a publish would change neither the content nor the metadata.
pub(super) fn is_up_to_date(
    content: &str,
    metadata: &FileMetadata,
    current: &CurrentConfig,
) -> bool {
    let is_unchanged = |(value, _, response_key): &(&Option<String>, &str, &str)| {
        value.as_deref().is_none_or(|value| value == current.text(response_key).unwrap_or_default())
    };
    current.content() == Some(content) && metadata.fields().iter().all(is_unchanged)
}

impl ConfigTask {
    pub(super) async fn perform(self, ctx: &CommandContext) -> Result<CommandOutput, String> {
        let text = match self {
            Self::List { query, limit } => list(ctx, &query, limit).await?,
            Self::Get { name, revision: Some(revision) } => {
                let content = history::content_at(ctx, &ctx.name(&name)?, revision).await?;
                ctx.format_result(&json!({"revision": revision, "content": content}), content)
            }
            Self::Get { name, revision: None } => {
                let current = ctx.fetch_existing(&ctx.name(&name)?).await?;
                ctx.format_result(&current.0, current.content().unwrap_or_default().to_owned())
            }
            Self::Publish(task) => return task.perform(ctx).await,
            Self::Delete { names } => delete(ctx, &names).await?,
            Self::Edit { name, is_confirmed } => {
                publishing::edit_and_publish(ctx, &ctx.name(&name)?, is_confirmed).await?
            }
            Self::Diff { name, target } => {
                return history::diff(ctx, &ctx.name(&name)?, target).await;
            }
            Self::History { name, group, only_deleted, limit } => {
                let filter = match (name, group) {
                    (Some(name), _) => format!("{}&", ctx.name(&name)?.query("dataId")),
                    (None, Some(group)) => {
                        format!("{}group={}&", ctx.namespace_query(), encoded(&group))
                    }
                    (None, None) => ctx.namespace_query(),
                };
                let deleted = if only_deleted { "removed=true&" } else { "" };
                history::history(ctx, &format!("{filter}{deleted}"), limit).await?
            }
            Self::Search { text, group, limit } => {
                search(ctx, &text, group.as_deref(), limit).await?
            }
            Self::Listeners { name } => listeners(ctx, &ctx.name(&name)?).await?,
            Self::Watch { name } => return watch(ctx, &ctx.name(&name)?).await,
        };
        Ok(text.into())
    }
}

async fn list(ctx: &CommandContext, query: &str, limit: usize) -> Result<String, String> {
    let path = format!("/quorate/v1/configs?{}{query}", ctx.namespace_query());
    let (rows, is_truncated) = ctx.rows(&path, "configs", limit).await?;
    Ok(ctx.format_rows(&rows, |rows| {
        let mut lines = vec![row(["NAME", "TYPE", "BYTES", "CHANGED", "BY"])];
        lines.extend(rows.iter().map(|it| {
            row([
                name_of(it),
                text(&it["type"]),
                text(&it["bytes"]),
                format_time(&it["time"]),
                text(&it["user"]),
            ])
        }));
        format!("{}{}", table(&lines), truncation_note(is_truncated))
    }))
}

pub(super) fn name_of(row: &Value) -> String {
    format!("{}/{}/{}", text(&row["namespace"]), text(&row["group"]), text(&row["dataId"]))
}

async fn delete(ctx: &CommandContext, names: &[String]) -> Result<String, String> {
    let names = names.iter().map(|name| ctx.name(name)).collect::<Result<Vec<_>, _>>()?;
    let mut changes = Vec::with_capacity(names.len());
    for name in &names {
        let current = ctx.fetch_existing(name).await?;
        changes.push(json!({"remove": {"namespace": name.namespace, "group": name.group,
            "dataId": name.name, "expectedMd5": current.text("md5")}}));
    }
    let response = ctx.commit_changes(&changes, false).await?;
    let revision = text(&response["revision"]);
    let names: Vec<_> = names.iter().map(ResourceName::to_string).collect();
    Ok(ctx
        .format_result(&response, format!("deleted {} at revision {revision}\n", names.join(", "))))
}

async fn search(
    ctx: &CommandContext,
    needle: &str,
    group: Option<&str>,
    limit: usize,
) -> Result<String, String> {
    let path =
        format!("/quorate/v1/search?{}text={}&lines=100&", ctx.namespace_query(), encoded(needle));
    let (rows, is_truncated) = ctx.rows_in_group(&path, "matches", limit, group).await?;
    Ok(ctx.format_rows(&rows, |rows| {
        let line = |it: &Value| {
            let line = it["line"].as_u64().map(|line| format!("{line}:")).unwrap_or_default();
            let found = ["before", "match", "after"].map(|key| text(&it[key])).concat();
            row([format!("{}:{line}", name_of(it)), found])
        };
        format!(
            "{}{}",
            table(&rows.iter().map(line).collect::<Vec<_>>()),
            truncation_note(is_truncated)
        )
    }))
}

async fn listeners(ctx: &CommandContext, name: &ResourceName) -> Result<String, String> {
    let response = ctx.listeners(name).await?;
    if response["total"] == 0 {
        seen_namespaces::note(&name.namespace);
    }
    if ctx.is_json {
        return Ok(format!("{response:#}\n"));
    }
    let mut lines = vec![row(["ADDRESS", "APPLICATION", "PROTOCOL", "NODE", "CURRENT"])];
    for it in response["clients"].as_array().into_iter().flatten() {
        let [address, app, protocol, node] =
            ["address", "app", "protocol", "node"].map(|key| text(&it[key]));
        let current = if it["isCurrent"] == true { "yes" } else { "no" };
        lines.push(row([address, app, protocol, node, current.to_owned()]));
    }
    let unresponsive_note = match response["silentNodes"].as_u64() {
        Some(count @ 1..) => {
            format!("{} did not respond; the list may be incomplete\n", pluralize(count, "node"))
        }
        _ => String::new(),
    };
    let [current, total] = ["current", "total"].map(|key| text(&response[key]));
    Ok(format!(
        "{}{current} of {total} clients have the current content\n{unresponsive_note}",
        table(&lines)
    ))
}

/// Prints each change until the process is interrupted.
async fn watch(ctx: &CommandContext, name: &ResourceName) -> Result<CommandOutput, String> {
    let mut previous: Option<CurrentConfig> = None;
    ctx.watch(
        |event| {
            let is_watched = |row: &Value| {
                row["namespace"] == name.namespace
                    && row["group"] == name.group
                    && row["dataId"] == name.name
            };
            event["configs"].as_array().into_iter().flatten().any(is_watched)
        },
        "configs",
        async || {
            let current = ctx.fetch_current(name).await?;
            let Some(before) = previous.replace(CurrentConfig(current.0.clone())) else {
                return Ok(String::new());
            };
            let contents = [&before, &current].map(|it| it.content().unwrap_or_default());
            let times = [&before, &current].map(|it| {
                if it.0.is_null() {
                    "(absent)".to_owned()
                } else {
                    format_time(&it.0["modifyTime"])
                }
            });
            Ok(match (contents[0] == contents[1], ctx.is_json) {
                (true, _) => String::new(),
                (false, true) => format!("{}\n", current.0),
                (false, false) if current.0.is_null() => format!("{name} was deleted\n"),
                (false, false) => unified_diff((&times[0], contents[0]), (&times[1], contents[1])),
            })
        },
    )
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn publish_keeps_metadata_that_is_not_set() {
        let name = ResourceName::new("dev", "G", "a.yaml");
        let current =
            CurrentConfig(json!({"content": "a: 1", "md5": "0f", "type": "text", "desc": "d",
            "configTags": null, "appName": "", "schema": "s"}));
        let metadata = FileMetadata { tags: Some("t".to_owned()), ..FileMetadata::default() };
        let change = publish(&name, "a: 2", &metadata, &current);
        let published = &change["publish"];
        for (key, expected) in [
            ("type", "text"),
            ("description", "d"),
            ("tags", "t"),
            ("schema", "s"),
            ("expectedMd5", "0f"),
        ] {
            assert_eq!(published[key], expected, "{key}");
        }
        assert!(
            is_up_to_date("a: 1", &FileMetadata::default(), &current)
                && !is_up_to_date("a: 1", &metadata, &current)
        );
        let new = publish(&name, "a: 2", &FileMetadata::default(), &CurrentConfig(Value::Null));
        assert_eq!(
            (&new["publish"]["type"], &new["publish"]["only"]),
            (&json!("yaml"), &json!("new"))
        );
    }
}
