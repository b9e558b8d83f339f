//! `quorate config`: reads, lists, deletes and watches configurations.

use std::path::PathBuf;

use quorate_core::content::Md5;
use serde_json::{Value, json};

use super::about::{About, type_of};
use super::difference::difference;
use super::name::Name;
use super::publishing::{self, PublishTask};
use super::{Desk, Printout, counted, more, namespace_check, past, time};
use crate::administer::good;
use crate::administer::show::{row, table, text};
use crate::text::pairs::encoded;

/// Content above this size may not fit in the socket buffers, so the server can interrupt its upload.
const LARGE_CONTENT_BYTES: usize = 64 << 10;

/// A file that holds the content of a configuration.
#[derive(Debug, Clone, Default)]
pub(crate) struct Saved {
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
    Diff { name: String, other: Other },
    History { name: Option<String>, group: Option<String>, only_deleted: bool, limit: usize },
    Search { text: String, group: Option<String>, limit: usize },
    Listeners { name: String },
    Watch { name: String },
}

/// The other side of a `config diff`.
#[derive(Debug, Clone)]
pub(crate) enum Other {
    Config(String),
    File(Saved),
    /// The content at a revision.
    Revision(u64),
    /// The content before the last change.
    Last,
}

/// The current version of a configuration, or `Null` if it does not exist.
pub(in crate::administer) struct Live(Value);

impl Live {
    /// Wraps the configuration details that a server returned.
    pub(in crate::administer) const fn new(response: Value) -> Self {
        Self(response)
    }

    pub(in crate::administer) fn text(&self, key: &str) -> Option<&str> {
        self.0[key].as_str()
    }

    /// Returns the MD5 of the stored content.
    pub(in crate::administer) fn md5(&self) -> Option<String> {
        let computed = || Some(Md5::of(self.content()?.as_bytes()).to_string());
        self.text("md5").filter(|it| !it.is_empty()).map(str::to_owned).or_else(computed)
    }

    /// Returns true if a Nacos plugin decrypted the content, which then no longer matches its data key.
    pub(in crate::administer) fn is_decrypted(&self) -> bool {
        let has_key = self.text("encryptedDataKey").is_some_and(|it| !it.is_empty());
        let shown = self.content().map(|content| Md5::of(content.as_bytes()).to_string());
        has_key && self.md5() != shown
    }

    /// Returns the content, or `None` if the configuration does not exist.
    pub(in crate::administer) fn content(&self) -> Option<&str> {
        self.text("content")
    }
}

impl Desk {
    pub(in crate::administer) async fn live(&self, name: &Name) -> Result<Live, String> {
        let query = name.v3_query("dataId");
        let details = self.get(&format!("/v3/console/cs/config?{query}")).await?["data"].take();
        if details.is_null() {
            namespace_check::note(&name.namespace);
        }
        Ok(Live(details))
    }

    pub(super) async fn existing(&self, name: &Name) -> Result<Live, String> {
        let live = self.live(name).await?;
        if live.0.is_null() { Err(name.not_found("configuration")) } else { Ok(live) }
    }

    /// Commits `changes` atomically. With `waits`, also waits for listeners to receive them.
    pub(in crate::administer) async fn change(
        &self,
        changes: &[Value],
        waits: bool,
    ) -> Result<Value, String> {
        let mut wanted = json!({"changes": changes});
        if waits {
            wanted["waitForListeners"] = json!("all");
        }
        let result = self.post("/quorate/v1/changes", &wanted).await?;
        let namespaces = changes.iter().filter_map(|it| it["publish"]["namespace"].as_str());
        namespaces.for_each(namespace_check::note);
        Ok(result)
    }

    /// Returns the reason why the server would reject a publish, if any.
    pub(super) async fn refusal(&self, change: &Value) -> Result<Option<String>, String> {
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
        let response = good(&response)?;
        let forecast = &response["data"];
        Ok((forecast["outcome"] == "refuse").then(|| text(&forecast["reason"])))
    }

    /// Returns the first syntax error in `content`, with its position.
    pub(super) async fn mistake(
        &self,
        content_type: &str,
        content: &str,
    ) -> Result<Option<String>, String> {
        let wanted = json!({"type": content_type, "content": content});
        // This is the first request that carries the content. A server that rejects it as too large can
        // close the connection before the client reads the 413.
        let too_large = format!(
            "content of {} bytes exceeds the server's request limit (form_body_max_bytes)",
            content.len()
        );
        let mistake = match self.server.post("/quorate/v1/configs/check", &wanted).await {
            Ok(response) if response.status == 413 => return Err(too_large),
            Ok(response) => good(&response)?["mistake"].take(),
            Err(_) if content.len() > LARGE_CONTENT_BYTES && self.is_reachable().await => {
                return Err(format!(
                    "the server closed the connection, probably because {too_large}"
                ));
            }
            Err(error) => return Err(error),
        };
        let [line, column, why] = ["line", "column", "text"].map(|key| text(&mistake[key]));
        Ok((!mistake.is_null()).then(|| format!("line {line}, column {column}: {why}")))
    }

    async fn is_reachable(&self) -> bool {
        self.server.get("/v3/console/health/liveness").await.is_ok()
    }

    /// Returns the clients that listen to a configuration.
    pub(super) async fn listeners(&self, name: &Name) -> Result<Value, String> {
        self.get(&format!("/quorate/v1/configs/clients?{}", name.query("dataId"))).await
    }
}

/// Builds a compare-and-set publish that replaces `live`. Metadata not set in `about` is kept.
pub(in crate::administer) fn publish(
    name: &Name,
    content: &str,
    about: &About,
    live: &Live,
) -> Value {
    let mut publish = json!({"namespace": name.namespace, "group": name.group,
        "dataId": name.name, "content": content});
    for (value, key, shown) in about.said() {
        publish[key] = json!(value.as_deref().or(live.text(shown)).unwrap_or_default());
    }
    if publish["type"] == "" {
        publish["type"] = json!(type_of(&name.name));
    }
    match live.text("md5") {
        Some(md5) => publish["expectedMd5"] = json!(md5),
        None => publish["only"] = json!("new"),
    }
    json!({"publish": publish})
}

/// Returns true if a publish would change neither the content nor the metadata.
pub(in crate::administer) fn is_same(content: &str, about: &About, live: &Live) -> bool {
    let is_unchanged = |(value, _, shown): &(&Option<String>, &str, &str)| {
        value.as_deref().is_none_or(|value| value == live.text(shown).unwrap_or_default())
    };
    live.content() == Some(content) && about.said().iter().all(is_unchanged)
}

impl ConfigTask {
    pub(super) async fn perform(self, desk: &Desk) -> Result<Printout, String> {
        let text = match self {
            Self::List { query, limit } => list(desk, &query, limit).await?,
            Self::Get { name, revision: Some(revision) } => {
                let content = past::content_at(desk, &desk.name(&name)?, revision).await?;
                desk.told(&json!({"revision": revision, "content": content}), content)
            }
            Self::Get { name, revision: None } => {
                let live = desk.existing(&desk.name(&name)?).await?;
                desk.told(&live.0, live.content().unwrap_or_default().to_owned())
            }
            Self::Publish(task) => return task.perform(desk).await,
            Self::Delete { names } => delete(desk, &names).await?,
            Self::Edit { name, is_confirmed } => {
                publishing::edit_and_publish(desk, &desk.name(&name)?, is_confirmed).await?
            }
            Self::Diff { name, other } => return past::diff(desk, &desk.name(&name)?, other).await,
            Self::History { name, group, only_deleted, limit } => {
                let filter = match (name, group) {
                    (Some(name), _) => format!("{}&", desk.name(&name)?.query("dataId")),
                    (None, Some(group)) => format!("{}group={}&", desk.bounds(), encoded(&group)),
                    (None, None) => desk.bounds(),
                };
                let deleted = if only_deleted { "removed=true&" } else { "" };
                past::history(desk, &format!("{filter}{deleted}"), limit).await?
            }
            Self::Search { text, group, limit } => {
                search(desk, &text, group.as_deref(), limit).await?
            }
            Self::Listeners { name } => listeners(desk, &desk.name(&name)?).await?,
            Self::Watch { name } => return watch(desk, &desk.name(&name)?).await,
        };
        Ok(text.into())
    }
}

async fn list(desk: &Desk, query: &str, limit: usize) -> Result<String, String> {
    let path = format!("/quorate/v1/configs?{}{query}", desk.bounds());
    let (rows, is_truncated) = desk.rows(&path, "configs", limit).await?;
    Ok(desk.shown(&rows, |rows| {
        let mut lines = vec![row(["NAME", "TYPE", "BYTES", "CHANGED", "BY"])];
        lines.extend(rows.iter().map(|it| {
            row([
                name_of(it),
                text(&it["type"]),
                text(&it["bytes"]),
                time(&it["time"]),
                text(&it["user"]),
            ])
        }));
        format!("{}{}", table(&lines), more(is_truncated))
    }))
}

pub(super) fn name_of(row: &Value) -> String {
    format!("{}/{}/{}", text(&row["namespace"]), text(&row["group"]), text(&row["dataId"]))
}

async fn delete(desk: &Desk, names: &[String]) -> Result<String, String> {
    let names = names.iter().map(|name| desk.name(name)).collect::<Result<Vec<_>, _>>()?;
    let mut changes = Vec::with_capacity(names.len());
    for name in &names {
        let live = desk.existing(name).await?;
        changes.push(json!({"remove": {"namespace": name.namespace, "group": name.group,
            "dataId": name.name, "expectedMd5": live.text("md5")}}));
    }
    let done = desk.change(&changes, false).await?;
    let revision = text(&done["revision"]);
    let names: Vec<_> = names.iter().map(Name::to_string).collect();
    Ok(desk.told(&done, format!("deleted {} at revision {revision}\n", names.join(", "))))
}

async fn search(
    desk: &Desk,
    wanted: &str,
    group: Option<&str>,
    limit: usize,
) -> Result<String, String> {
    let path = format!("/quorate/v1/search?{}text={}&lines=100&", desk.bounds(), encoded(wanted));
    let (rows, is_truncated) = desk.rows_in_group(&path, "matches", limit, group).await?;
    Ok(desk.shown(&rows, |rows| {
        let line = |it: &Value| {
            let line = it["line"].as_u64().map(|line| format!("{line}:")).unwrap_or_default();
            let found = ["before", "match", "after"].map(|key| text(&it[key])).concat();
            row([format!("{}:{line}", name_of(it)), found])
        };
        format!("{}{}", table(&rows.iter().map(line).collect::<Vec<_>>()), more(is_truncated))
    }))
}

async fn listeners(desk: &Desk, name: &Name) -> Result<String, String> {
    let response = desk.listeners(name).await?;
    if response["total"] == 0 {
        namespace_check::note(&name.namespace);
    }
    if desk.is_json {
        return Ok(format!("{response:#}\n"));
    }
    let mut lines = vec![row(["ADDRESS", "APPLICATION", "PROTOCOL", "NODE", "CURRENT"])];
    for it in response["clients"].as_array().into_iter().flatten() {
        let [address, app, protocol, node] =
            ["address", "app", "protocol", "node"].map(|key| text(&it[key]));
        let current = if it["isCurrent"] == true { "yes" } else { "no" };
        lines.push(row([address, app, protocol, node, current.to_owned()]));
    }
    let silent = match response["silentNodes"].as_u64() {
        Some(count @ 1..) => {
            format!("{} did not respond; the list may be incomplete\n", counted(count, "node"))
        }
        _ => String::new(),
    };
    let [current, total] = ["current", "total"].map(|key| text(&response[key]));
    Ok(format!("{}{current} of {total} clients have the current content\n{silent}", table(&lines)))
}

/// Prints each change until the process is interrupted.
async fn watch(desk: &Desk, name: &Name) -> Result<Printout, String> {
    let mut shown: Option<Live> = None;
    desk.watch(
        |event| {
            let is_it = |row: &Value| {
                row["namespace"] == name.namespace
                    && row["group"] == name.group
                    && row["dataId"] == name.name
            };
            event["configs"].as_array().into_iter().flatten().any(is_it)
        },
        "configs",
        async || {
            let live = desk.live(name).await?;
            let Some(before) = shown.replace(Live(live.0.clone())) else {
                return Ok(String::new());
            };
            let contents = [&before, &live].map(|it| it.content().unwrap_or_default());
            let times = [&before, &live].map(|it| {
                if it.0.is_null() { "(absent)".to_owned() } else { time(&it.0["modifyTime"]) }
            });
            Ok(match (contents[0] == contents[1], desk.is_json) {
                (true, _) => String::new(),
                (false, true) => format!("{}\n", live.0),
                (false, false) if live.0.is_null() => format!("{name} was deleted\n"),
                (false, false) => difference((&times[0], contents[0]), (&times[1], contents[1])),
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
        let name = Name::new("dev", "G", "a.yaml");
        let live = Live(json!({"content": "a: 1", "md5": "0f", "type": "text", "desc": "d",
            "configTags": null, "appName": "", "schema": "s"}));
        let about = About { tags: Some("t".to_owned()), ..About::default() };
        let change = publish(&name, "a: 2", &about, &live);
        let published = &change["publish"];
        for (key, want) in [
            ("type", "text"),
            ("description", "d"),
            ("tags", "t"),
            ("schema", "s"),
            ("expectedMd5", "0f"),
        ] {
            assert_eq!(published[key], want, "{key}");
        }
        assert!(is_same("a: 1", &About::default(), &live) && !is_same("a: 1", &about, &live));
        let new = publish(&name, "a: 2", &About::default(), &Live(Value::Null));
        assert_eq!(
            (&new["publish"]["type"], &new["publish"]["only"]),
            (&json!("yaml"), &json!("new"))
        );
    }
}
