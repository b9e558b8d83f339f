//! `quorate config publish`, `create` and `edit`.

use serde_json::{Value, json};

use super::about::About;
use super::config::{Saved, is_same, publish};
use super::difference::difference;
use super::edit::edit;
use super::name::Name;
use super::{Desk, Printout, check_content, counted, namespace_check, saved};
use crate::administer::show::{complain, text};

/// The arguments of `config publish` and `config create`.
#[derive(Debug, Clone)]
pub(crate) struct PublishTask {
    /// `None` if the user gave no name and the source has no file name.
    pub(crate) name: Option<String>,
    pub(crate) source: Saved,
    pub(crate) about: About,
    pub(crate) must_be_new: bool,
    /// Wait for listeners to receive the content.
    pub(crate) waits: bool,
    pub(crate) is_dry_run: bool,
}

impl PublishTask {
    pub(super) async fn perform(self, desk: &Desk) -> Result<Printout, String> {
        let Self { name, source, about, must_be_new, waits, is_dry_run } = self;
        let name = name.ok_or("cannot take the data ID from the file name: pass NAME")?;
        let name = desk.name(&name)?;
        let content = saved::read_content(&source.file, source.encoding.as_deref())?;
        check_content(&name, &content)?;
        let live = desk.live(&name).await?;
        if must_be_new && live.content().is_some() {
            return Err(format!(
                "{name} already exists: use `quorate config publish` to replace it"
            ));
        }
        let content = saved::with_line_ends(&content, live.content());
        if is_same(&content, &about, &live) {
            namespace_check::note(&name.namespace);
            return Ok(unchanged(desk, &name).into());
        }
        let change = publish(&name, &content, &about, &live);
        warn_if_invalid(desk, &name, &text(&change["publish"]["type"]), &content).await?;
        if !is_dry_run {
            let verb = if live.content().is_none() { "created" } else { "updated" };
            return Ok(published(desk, verb, &name, &desk.change(&[change], waits).await?).into());
        }
        namespace_check::note(&name.namespace);
        let before = (&*name.to_string(), live.content().unwrap_or_default());
        let diff = difference(before, (&source.file.to_string_lossy(), &content));
        let clients = desk.listeners(&name).await?["total"].take();
        let refusal = desk.refusal(&change).await?;
        let report = json!({"difference": diff, "clients": clients, "refusal": refusal});
        let clients = counted(clients.as_u64().unwrap_or_default(), "client");
        let (healthy, summary) = match refusal {
            None => (true, format!("dry run: {clients} would be notified")),
            Some(reason) => (false, format!("dry run: the publish would be rejected: {reason}")),
        };
        Ok(Printout { healthy, text: desk.told(&report, format!("{diff}{summary}\n")) })
    }
}

/// Runs `config edit`.
pub(super) async fn edit_and_publish(
    desk: &Desk,
    name: &Name,
    is_confirmed: bool,
) -> Result<String, String> {
    let live = desk.live(name).await?;
    namespace_check::warn(desk).await;
    let Some(draft) = edit(desk, name, &live, is_confirmed).await? else {
        return Ok(unchanged(desk, name));
    };
    // A concurrent change to the content is a conflict. A concurrent change to the metadata is kept.
    let now = desk.live(name).await.map_err(|error| draft.kept(&error))?;
    let base = if now.text("md5") == live.text("md5") { &now } else { &live };
    let change = publish(name, draft.content(), &About::default(), base);
    let result = desk.change(&[change], false).await.map_err(|error| draft.kept(&error))?;
    draft.remove();
    Ok(published(desk, if live.content().is_none() { "created" } else { "updated" }, name, &result))
}

/// Prints a warning if `content` has a syntax error. Only validation rules reject such content.
pub(super) async fn warn_if_invalid(
    desk: &Desk,
    name: &Name,
    content_type: &str,
    content: &str,
) -> Result<(), String> {
    if let Some(error) = desk.mistake(content_type, content).await? {
        complain(&format!("warning: invalid {content_type} in {name}: {error}"));
    }
    Ok(())
}

fn unchanged(desk: &Desk, name: &Name) -> String {
    desk.told(&json!({"revision": null, "changes": 0}), format!("{name} is unchanged\n"))
}

fn published(desk: &Desk, verb: &str, name: &Name, result: &Value) -> String {
    let listeners = &result["listeners"];
    let [reached, total] = ["reached", "total"].map(|key| text(&listeners[key]));
    let reached = if listeners.is_null() {
        String::new()
    } else {
        format!("; received by {reached} of {total} clients")
    };
    desk.told(result, format!("{verb} {name} at revision {}{reached}\n", text(&result["revision"])))
}
