//! What configurations were before: listed, compared, put back. Each record of the history keeps what its write has
//! replaced.

use serde_json::{Value, json};

use super::config::{Other, Saved, UndoTarget, name_of};
use super::difference::difference;
use super::name::Name;
use super::{Desk, Printout, more, saved, time};
use crate::administer::show::{row, table, text};
use crate::text::pairs::encoded;

/// The records of a configuration itself, the newest first: releases are ended, and not undone.
async fn records(desk: &Desk, name: &Name) -> Result<Vec<Value>, String> {
    let path = format!("/quorate/v1/history?{}&", name.query("dataId"));
    let (mut rows, _) = desk.rows(&path, "records", usize::MAX).await?;
    // A star in a name would stand for any letters.
    rows.retain(|row| row["grayName"].is_null() && name_of(row) == name.to_string());
    if rows.is_empty() { Err(format!("{name}: no history is kept of it")) } else { Ok(rows) }
}

/// What was there before the write that a record tells of; nothing before the first one.
async fn before(desk: &Desk, name: &Name, record: &Value) -> Result<String, String> {
    if record["operation"] == "create" {
        return Ok(String::new());
    }
    let [namespace, group, data_id] =
        [&name.namespace, &name.group, &name.name].map(|it| encoded(it));
    let id = text(&record["id"]);
    let path = format!(
        "/v3/console/cs/history?namespaceId={namespace}&groupName={group}&dataId={data_id}&nid={id}"
    );
    let mut shown = desk.get(&path).await?;
    let Value::String(content) = shown["data"]["content"].take() else {
        return Err(format!("{name}: its record {id} cannot be read"));
    };
    Ok(content)
}

/// What it was at a revision.
///
/// # Errors
/// It was not there, or nobody knows any more.
pub(super) async fn at(desk: &Desk, name: &Name, revision: u64) -> Result<String, String> {
    let now = desk.server.get("/quorate/v1/events").await?.revision;
    if let Some(now) = now.filter(|now| revision > *now) {
        return Err(format!("revision {revision} is still to come: the last one is {now}"));
    }
    let all = records(desk, name).await?;
    let is_newer = |row: &&Value| row["revision"].as_u64().is_some_and(|at| at > revision);
    let newer = all.iter().take_while(is_newer).count();
    let absent = || format!("{name} was not there at revision {revision}");
    match (newer.checked_sub(1).and_then(|at| all.get(at)), all.get(newer)) {
        (_, Some(last)) if last["operation"] == "remove" => Err(absent()),
        (Some(next), _) if next["operation"] == "create" => Err(absent()),
        (Some(next), Some(_)) => before(desk, name, next).await,
        (None, _) => Ok(desk.existing(name).await?.content().unwrap_or_default().to_owned()),
        (Some(_), None) => {
            let oldest = all.last().map(|row| text(&row["revision"])).unwrap_or_default();
            Err(format!("{name}: its history begins at revision {oldest}"))
        }
    }
}

/// Like `diff`: not healthy when something differs.
pub(super) async fn diff(desk: &Desk, name: &Name, other: Other) -> Result<Printout, String> {
    let live = desk.live(name).await?;
    let content = live.content().unwrap_or_default();
    let title = name.to_string();
    let text = match other {
        Other::Last => {
            let records = records(desk, name).await?;
            let Some(last) = records.first() else { return Ok(String::new().into()) };
            let old = before(desk, name, last).await?;
            let before = format!("{title} before revision {}", text(&last["revision"]));
            difference((&before, &old), (&title, content))
        }
        Other::Revision(revision) => {
            let old = at(desk, name, revision).await?;
            difference((&format!("{title} at revision {revision}"), &old), (&title, content))
        }
        _ if live.content().is_none() => return Err(format!("{name} is not there")),
        Other::Config(other) => {
            let file = format!("for a file write --file {other}");
            let other = desk.name(&other)?;
            if other == *name {
                return Err(format!("{name} is compared with itself: {file}"));
            }
            let new = desk.existing(&other).await.map_err(|why| format!("{why}: {file}"))?;
            difference((&title, content), (&other.to_string(), new.content().unwrap_or_default()))
        }
        Other::File(Saved { file, encoding }) => {
            let new = saved::read(&file, encoding.as_deref())?;
            let new = saved::with_line_ends(&new, Some(content));
            difference((&title, content), (&file.to_string_lossy(), &new))
        }
    };
    let healthy = text.is_empty();
    let report = json!({"equal": healthy, "difference": text});
    Ok(Printout { healthy, text: desk.told(&report, text) })
}

pub(super) async fn history(
    desk: &Desk,
    name: Option<&str>,
    is_removed: bool,
    most: usize,
) -> Result<String, String> {
    let bounds = match name {
        Some(name) => format!("{}&", desk.name(name)?.query("dataId")),
        None => desk.bounds(),
    };
    let removed = if is_removed { "removed=true&" } else { "" };
    let path = format!("/quorate/v1/history?{bounds}{removed}");
    let (rows, is_cut) = desk.rows(&path, "records", most).await?;
    Ok(desk.shown(&rows, |rows| {
        let mut lines = vec![row(["ID", "REVISION", "TIME", "BY", "CHANGE", "NAME"])];
        lines.extend(rows.iter().map(|it| {
            let gray = it["grayName"].as_str().map(|name| format!(" ({name})")).unwrap_or_default();
            let [id, revision, user, change] =
                ["id", "revision", "user", "operation"].map(|key| text(&it[key]));
            row([id, revision, time(&it["time"]), user, change, name_of(it) + &gray])
        }));
        format!("{}{}", table(&lines), more(is_cut))
    }))
}

pub(super) async fn roll_back(
    desk: &Desk,
    undo: UndoTarget,
    is_forced: bool,
) -> Result<String, String> {
    let (mut wanted, what) = match undo {
        UndoTarget::Revision(revision) => {
            (json!({"revision": revision}), format!("undid revision {revision}"))
        }
        UndoTarget::Record(id) if is_forced => {
            (json!({"history": id}), format!("put back what record {id} shows"))
        }
        UndoTarget::Record(id) => {
            (json!({"history": id}), format!("undid the change of record {id}"))
        }
        UndoTarget::Last(name) => {
            let name = desk.name(&name)?;
            let records = records(desk, &name).await?;
            let last = records.first().cloned().unwrap_or_default();
            let revision = text(&last["revision"]);
            let what = match last["operation"].as_str() {
                Some("create") => format!("removed {name}, which revision {revision} had created"),
                _ => format!("{name} is again what it was before revision {revision}"),
            };
            // Nothing was written since.
            (json!({"history": last["id"], "force": false}), what)
        }
    };
    if wanted["force"].is_null() {
        wanted["force"] = json!(is_forced);
    }
    let done = desk.post("/quorate/v1/changes/rollback", &wanted).await?;
    Ok(desk.told(&done, format!("{what}, at revision {}\n", text(&done["revision"]))))
}
