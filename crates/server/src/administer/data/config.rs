//! `quorate config`

use std::path::PathBuf;

use quorate_core::content::Md5;
use serde_json::{Value, json};

use super::about::{About, type_of};
use super::difference::difference;
use super::edit::edit;
use super::name::Name;
use super::{Desk, Printout, check_content, more, past, saved, time};
use crate::administer::good;
use crate::administer::show::{complain, row, table, text};
use crate::text::pairs::encoded;

/// Where a content is.
#[derive(Debug, Clone, Default)]
pub(crate) struct Saved {
    /// `-` is standard input.
    pub(crate) file: PathBuf,
    /// As the web names them; what the file itself says counts before it.
    pub(crate) encoding: Option<String>,
}

/// What to do with configurations, which are named as people write them.
#[derive(Debug, Clone)]
pub(crate) enum ConfigTask {
    List {
        query: String,
        most: usize,
    },
    Get {
        name: String,
        /// As it was then.
        revision: Option<u64>,
    },
    Publish {
        name: String,
        saved: Saved,
        about: About,
        waits: bool,
        is_dry_run: bool,
    },
    Remove {
        names: Vec<String>,
    },
    Edit {
        name: String,
        is_sure: bool,
    },
    Diff {
        name: String,
        other: Other,
    },
    History {
        name: Option<String>,
        is_removed: bool,
        most: usize,
    },
    /// Undoes the last change of a configuration, that of a record, or all that one revision wrote.
    RollBack {
        undo: UndoTarget,
        is_forced: bool,
    },
    Search {
        text: String,
        most: usize,
    },
    Listeners {
        name: String,
    },
    Watch {
        name: String,
    },
}

/// What a configuration is compared with.
#[derive(Debug, Clone)]
pub(crate) enum Other {
    Config(String),
    File(Saved),
    /// What it was at a revision.
    Revision(u64),
    /// What it was before it was changed last.
    Last,
}

/// What is undone.
#[derive(Debug, Clone)]
pub(crate) enum UndoTarget {
    Last(String),
    Record(u64),
    Revision(u64),
}

/// A configuration as it is live; `Null` where there is none.
pub(in crate::administer) struct Live(Value);

impl Live {
    /// What a server answers that shows one.
    pub(in crate::administer) const fn new(answer: Value) -> Self {
        Self(answer)
    }

    pub(in crate::administer) fn text(&self, key: &str) -> Option<&str> {
        self.0[key].as_str()
    }

    /// Of what is stored.
    pub(in crate::administer) fn md5(&self) -> Option<String> {
        let computed = || Some(Md5::of(self.content()?.as_bytes()).to_string());
        self.text("md5").filter(|it| !it.is_empty()).map(str::to_owned).or_else(computed)
    }

    /// Whether a plugin of the server has decrypted what it shows: with its key that is of no use.
    pub(in crate::administer) fn is_decrypted(&self) -> bool {
        let has_key = self.text("encryptedDataKey").is_some_and(|it| !it.is_empty());
        let shown = self.content().map(|content| Md5::of(content.as_bytes()).to_string());
        has_key && self.md5() != shown
    }

    /// A number; 0 where none is.
    pub(in crate::administer) fn number(&self, key: &str) -> u64 {
        self.0[key].as_u64().unwrap_or_default()
    }

    /// Its content, if there is one.
    pub(in crate::administer) fn content(&self) -> Option<&str> {
        self.text("content")
    }
}

impl Desk {
    pub(in crate::administer) async fn live(&self, name: &Name) -> Result<Live, String> {
        let Name { namespace, group, name } = name;
        let [namespace, group, name] = [namespace, group, name].map(|it| encoded(it));
        let query = format!("namespaceId={namespace}&groupName={group}&dataId={name}");
        let mut answer = self.get(&format!("/v3/console/cs/config?{query}")).await?;
        Ok(Live(answer["data"].take()))
    }

    pub(super) async fn existing(&self, name: &Name) -> Result<Live, String> {
        let live = self.live(name).await?;
        if live.0.is_null() { Err(format!("{name} is not there")) } else { Ok(live) }
    }

    /// Makes changes, all or none, and gives what came of it.
    pub(in crate::administer) async fn change(
        &self,
        changes: &[Value],
        waits: bool,
    ) -> Result<Value, String> {
        let mut wanted = json!({"changes": changes});
        if waits {
            wanted["waitForListeners"] = json!("all");
        }
        self.post("/quorate/v1/changes", &wanted).await
    }

    /// Why a publish would be refused, if so.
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
        let answer = self.server.post_form(path, form.join("&")).await?;
        if answer.status == 403 {
            // Who may only read sees what differs.
            return Ok(None);
        }
        let answer = good(&answer)?;
        let forecast = &answer["data"];
        Ok((forecast["outcome"] == "refuse").then(|| text(&forecast["reason"])))
    }

    /// What keeps a content from being read as its type, and where.
    pub(super) async fn mistake(
        &self,
        content_type: &str,
        content: &str,
    ) -> Result<Option<String>, String> {
        let wanted = json!({"type": content_type, "content": content});
        let mistake = self.post("/quorate/v1/configs/check", &wanted).await?["mistake"].take();
        let [line, column, why] = ["line", "column", "text"].map(|key| text(&mistake[key]));
        Ok((!mistake.is_null()).then(|| format!("line {line}, column {column}: {why}")))
    }

    /// How many clients listen to a configuration.
    pub(super) async fn listeners(&self, name: &Name) -> Result<Value, String> {
        self.get(&format!("/quorate/v1/configs/clients?{}", name.query("dataId"))).await
    }
}

/// A publish in the place of what is live, and of nothing else. What is not said of it stays.
pub(in crate::administer) fn publish(
    name: &Name,
    content: &str,
    about: &About,
    live: &Live,
) -> Value {
    let mut publish = json!({"namespace": name.namespace, "group": name.group,
        "dataId": name.name, "content": content});
    for (said, key, shown) in about.said() {
        publish[key] = json!(said.as_deref().or(live.text(shown)).unwrap_or_default());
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

/// Whether a publish would change nothing.
pub(in crate::administer) fn is_same(content: &str, about: &About, live: &Live) -> bool {
    let is_said = |(said, _, shown): &(&Option<String>, &str, &str)| {
        said.as_deref().is_none_or(|said| said == live.text(shown).unwrap_or_default())
    };
    live.content() == Some(content) && about.said().iter().all(is_said)
}

/// What a write has come to.
fn told(desk: &Desk, verb: &str, name: &Name, done: &Value) -> String {
    let reached = match done["listeners"].as_object() {
        Some(reached) => format!(
            "; {} of {} clients have it",
            text(&reached["reached"]),
            text(&reached["total"])
        ),
        None => String::new(),
    };
    desk.told(done, format!("{verb} {name} at revision {}{reached}\n", text(&done["revision"])))
}

impl ConfigTask {
    pub(super) async fn perform(self, desk: &Desk) -> Result<Printout, String> {
        let text = match self {
            Self::List { query, most } => list(desk, &query, most).await?,
            Self::Get { name, revision: Some(revision) } => {
                let name = desk.name(&name)?;
                let content = past::at(desk, &name, revision).await?;
                desk.told(&json!({"revision": revision, "content": content}), content)
            }
            Self::Get { name, revision: None } => {
                let live = desk.existing(&desk.name(&name)?).await?;
                if desk.is_json {
                    format!("{:#}\n", live.0)
                } else {
                    live.content().unwrap_or_default().to_owned()
                }
            }
            Self::Publish { name, saved, about, waits, is_dry_run } => {
                let name = desk.name(&name)?;
                let content = saved::read(&saved.file, saved.encoding.as_deref())?;
                check_content(&name, &content)?;
                let live = desk.live(&name).await?;
                let content = saved::with_line_ends(&content, live.content());
                if is_same(&content, &about, &live) {
                    let nothing = json!({"revision": null, "changes": 0});
                    return Ok(desk.told(&nothing, format!("{name} is so already\n")).into());
                }
                let change = publish(&name, &content, &about, &live);
                let content_type = text(&change["publish"]["type"]);
                if let Some(mistake) = desk.mistake(&content_type, &content).await? {
                    complain(&format!("{name}: {mistake}"));
                }
                if is_dry_run {
                    let before = (&*name.to_string(), live.content().unwrap_or_default());
                    let shown = difference(before, (&saved.file.to_string_lossy(), &content));
                    let clients = desk.listeners(&name).await?["total"].take();
                    let refusal = desk.refusal(&change).await?;
                    let report =
                        json!({"difference": shown, "clients": clients, "refusal": refusal});
                    let (healthy, end) = match refusal {
                        None => (true, format!("{clients} clients would be told")),
                        Some(why) => (false, format!("would be refused: {why}")),
                    };
                    let text = desk.told(&report, format!("{shown}{end}\n"));
                    return Ok(Printout { healthy, text });
                }
                let verb = if live.0.is_null() { "created" } else { "changed" };
                told(desk, verb, &name, &desk.change(&[change], waits).await?)
            }
            Self::Remove { names } => remove(desk, &names).await?,
            Self::Edit { name, is_sure } => {
                let name = desk.name(&name)?;
                let live = desk.live(&name).await?;
                let Some(draft) = edit(desk, &name, &live, is_sure).await? else {
                    let nothing = json!({"revision": null, "changes": 0});
                    return Ok(desk.told(&nothing, format!("{name} is as it was\n")).into());
                };
                // Only another content is refused: what is said of it is taken as it is by now.
                let now = desk.live(&name).await.map_err(|why| draft.kept(&why))?;
                let over = if now.text("md5") == live.text("md5") { &now } else { &live };
                let change = publish(&name, draft.content(), &About::default(), over);
                let done = desk.change(&[change], false).await.map_err(|why| draft.kept(&why))?;
                draft.remove();
                told(desk, "changed", &name, &done)
            }
            Self::Diff { name, other } => return past::diff(desk, &desk.name(&name)?, other).await,
            Self::History { name, is_removed, most } => {
                past::history(desk, name.as_deref(), is_removed, most).await?
            }
            Self::RollBack { undo, is_forced } => past::roll_back(desk, undo, is_forced).await?,
            Self::Search { text, most } => search(desk, &text, most).await?,
            Self::Listeners { name } => listeners(desk, &desk.name(&name)?).await?,
            Self::Watch { name } => return watch(desk, &desk.name(&name)?).await,
        };
        Ok(text.into())
    }
}

async fn list(desk: &Desk, query: &str, most: usize) -> Result<String, String> {
    let path = format!("/quorate/v1/configs?{}{query}", desk.bounds());
    let (rows, is_cut) = desk.rows(&path, "configs", most).await?;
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
        format!("{}{}", table(&lines), more(is_cut))
    }))
}

pub(super) fn name_of(row: &Value) -> String {
    format!("{}/{}/{}", text(&row["namespace"]), text(&row["group"]), text(&row["dataId"]))
}

async fn remove(desk: &Desk, names: &[String]) -> Result<String, String> {
    let mut changes = Vec::with_capacity(names.len());
    for name in names {
        let name = desk.name(name)?;
        let live = desk.existing(&name).await?;
        changes.push(json!({"remove": {"namespace": name.namespace, "group": name.group,
            "dataId": name.name, "expectedMd5": live.text("md5")}}));
    }
    let done = desk.change(&changes, false).await?;
    let revision = text(&done["revision"]);
    Ok(desk.told(&done, format!("removed {} at revision {revision}\n", names.join(", "))))
}

async fn search(desk: &Desk, wanted: &str, most: usize) -> Result<String, String> {
    let path = format!("/quorate/v1/search?{}text={}&lines=100&", desk.bounds(), encoded(wanted));
    let (rows, is_cut) = desk.rows(&path, "matches", most).await?;
    Ok(desk.shown(&rows, |rows| {
        let line = |it: &Value| {
            let line = it["line"].as_u64().map(|line| format!("{line}:")).unwrap_or_default();
            let found = ["before", "match", "after"].map(|key| text(&it[key])).concat();
            row([format!("{}:{line}", name_of(it)), found])
        };
        format!("{}{}", table(&rows.iter().map(line).collect::<Vec<_>>()), more(is_cut))
    }))
}

async fn listeners(desk: &Desk, name: &Name) -> Result<String, String> {
    let answer = desk.listeners(name).await?;
    if desk.is_json {
        return Ok(format!("{answer:#}\n"));
    }
    let mut lines = vec![row(["ADDRESS", "APPLICATION", "OVER", "NODE", "CURRENT"])];
    for it in answer["clients"].as_array().into_iter().flatten() {
        let [address, app, protocol, node] =
            ["address", "app", "protocol", "node"].map(|key| text(&it[key]));
        let current = if it["isCurrent"] == true { "yes" } else { "no" };
        lines.push(row([address, app, protocol, node, current.to_owned()]));
    }
    let silent = match answer["silentNodes"].as_u64() {
        Some(count @ 1..) => format!("{count} nodes did not answer\n"),
        _ => String::new(),
    };
    let [current, total] = ["current", "total"].map(|key| text(&answer[key]));
    Ok(format!("{}{current} of {total} clients have what is live\n{silent}", table(&lines)))
}

/// Shows each change until it is told to end.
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
                if it.0.is_null() { "not there".to_owned() } else { time(&it.0["modifyTime"]) }
            });
            Ok(match (contents[0] == contents[1], desk.is_json) {
                (true, _) => String::new(),
                (false, true) => format!("{}\n", live.0),
                (false, false) if live.0.is_null() => format!("{name} was removed\n"),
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
    fn what_is_not_said_stays() {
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
