//! `/quorate/v1/changes`: atomic changes to several configs, and rollback. Requests and responses
//! are JSON, as described in `docs/openapi.json`, which this module also serves.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::body::Body;
use hyper::http::request::Parts;
use quorate_core::command::{
    Cause, ChangeItem, Describe, ExpectedMd5, Presence, Publish, Remove, Writer,
};
use quorate_core::content::{ContentType, Md5};
use quorate_core::time::Revision;
use serde::Deserialize;
use serde_json::json;

use super::client::Client;
use super::options::{NO_DRY_RUN, WAIT_MS, is_dry_run};
use super::response::{PLAIN_JSON, Response, json as answer_json, respond, stamp};
use super::{body, caller};
use crate::access::{Caller, Denied};
use crate::app::App;
use crate::failure::Failure;
use crate::operations::changes::{self, MAX_PARTS, Undo};
use crate::operations::config::{check_fields, check_writer};
use crate::operations::listeners::{ListenerShare, Reached, Wait};
use crate::parameters;
use crate::text::pairs::{Form, Pairs};

/// The routes of this module.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChangesRoute {
    /// `POST /quorate/v1/changes`
    Make,
    /// `POST /quorate/v1/changes/rollback`
    Undo,
    /// `GET /quorate/v1/openapi.json`
    OpenApi,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Made {
    changes: Vec<ChangePart>,
    wait_for_listeners: Option<String>,
    wait_timeout_ms: Option<u64>,
    #[serde(default)]
    user: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "lowercase")]
enum ChangePart {
    Publish(Box<PublishPart>),
    Remove(Removed),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct PublishPart {
    #[serde(default)]
    namespace: String,
    group: String,
    data_id: String,
    content: String,
    #[serde(default)]
    r#type: String,
    app: Option<String>,
    tags: Option<String>,
    #[serde(default)]
    description: String,
    #[serde(default)]
    r#use: String,
    #[serde(default)]
    effect: String,
    #[serde(default)]
    schema: String,
    #[serde(default)]
    encrypted_data_key: String,
    expected_md5: Option<String>,
    #[serde(default)]
    only: Only,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Removed {
    #[serde(default)]
    namespace: String,
    group: String,
    data_id: String,
    expected_md5: Option<String>,
    #[serde(default)]
    only: Only,
}

#[derive(Deserialize, Default, Clone, Copy)]
#[serde(rename_all = "lowercase")]
enum Only {
    #[default]
    Any,
    New,
    Old,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Undone {
    revision: Option<u64>,
    history: Option<u64>,
    #[serde(default)]
    force: bool,
    #[serde(default)]
    user: String,
}

/// A validation error found before the change is proposed.
struct Wrong {
    /// Position of the invalid change, starting at 1. 0 refers to the whole request.
    part: usize,
    text: String,
}

/// Handles a change, rollback or OpenAPI request.
pub(crate) async fn answer<B>(
    app: App,
    client: Client,
    asked: ChangesRoute,
    head: Parts,
    body: B,
) -> Response
where
    B: Body<Data = Bytes> + Unpin,
{
    if asked == ChangesRoute::OpenApi {
        return respond(StatusCode::OK, &PLAIN_JSON, include_str!("../../../../docs/openapi.json"));
    }
    let query = Pairs::parse(head.uri.query().unwrap_or_default(), Form::None);
    if !matches!(query.and_then(|pairs| is_dry_run(&pairs)), Ok(false)) {
        return *wrong(StatusCode::BAD_REQUEST, 0, NO_DRY_RUN);
    }
    let whole = match body::read(&app, body, head.uri.path()).await {
        Ok(whole) => whole,
        Err(refused) => return *refused,
    };
    let ip = caller::author_address(&client, &head.headers);
    let done = match asked {
        ChangesRoute::Make => make(&app, &client.caller, ip, whole).await,
        ChangesRoute::Undo | ChangesRoute::OpenApi => {
            undo(&app, &client.caller, ip, &whole.bytes).await
        }
    };
    let mut response = done.unwrap_or_else(|response| *response);
    stamp(response.headers_mut(), app.node.store().revision());
    response
}

fn wrong(status: StatusCode, part: u64, text: &str) -> Box<Response> {
    let body =
        if part == 0 { json!({"error": text}) } else { json!({"error": text, "change": part}) };
    Box::new(answer_json(status, &PLAIN_JSON, &body))
}

fn failed(failure: &Failure) -> Box<Response> {
    let part = failure.part();
    let is_conflict =
        part > 0 && !matches!(failure, Failure::Invalid { .. } | Failure::OverCapacity { .. });
    let status = if is_conflict { StatusCode::CONFLICT } else { failure.status() };
    let text = failure.text().unwrap_or_else(|| failure.to_string());
    wrong(status, part, &text)
}

async fn make(
    app: &App,
    caller: &Caller,
    ip: String,
    whole: body::Whole,
) -> Result<Response, Box<Response>> {
    let large = whole.bytes.len() > body::LARGE_BYTES;
    let writer = caller.clone();
    let read = body::off_thread(large, move || Ok(read_made(&whole.bytes, &writer, ip)));
    let (items, wait) = read.await?.map_err(|Wrong { part, text }| {
        wrong(StatusCode::BAD_REQUEST, u64::try_from(part).unwrap_or(u64::MAX), &text)
    })?;
    let count = items.len();
    let items = caller.may_each(items)?;
    let made = changes::change_and_wait(&app.node, items, wait, app.deadline()).await;
    let (reply, reached) = made.map_err(|it| failed(&it))?;
    Ok(done(reply.revision, count, reached))
}

fn done(revision: Revision, count: usize, reached: Option<Reached>) -> Response {
    let mut body = json!({"revision": revision, "changes": count});
    if let (Some(body), Some(reached)) = (body.as_object_mut(), reached) {
        body.insert("listeners".to_owned(), json!(reached));
    }
    answer_json(StatusCode::OK, &PLAIN_JSON, &body)
}

fn read_wait(share: Option<&str>, ms: Option<u64>) -> Result<Option<Wait>, String> {
    let (default, most) = WAIT_MS;
    let Some(text) = share else { return Ok(None) };
    let share = ListenerShare::parse(text).ok_or_else(|| {
        format!("invalid waitForListeners {text:?}: expected all or a percentage such as 50%")
    })?;
    let ms = ms.unwrap_or(default);
    if !(1..=most).contains(&ms) {
        return Err(format!("waitTimeoutMs must be between 1 and {most}"));
    }
    Ok(Some(Wait { share, at_most: Duration::from_millis(ms) }))
}

type ReadMade = (Vec<ChangeItem>, Option<Wait>);

fn read_made(bytes: &[u8], caller: &Caller, ip: String) -> Result<ReadMade, Wrong> {
    let whole = |text: String| Wrong { part: 0, text };
    let made: Made = serde_json::from_slice(bytes).map_err(|error| whole(error.to_string()))?;
    if made.changes.is_empty() || made.changes.len() > MAX_PARTS {
        return Err(whole(format!("changes must have between 1 and {MAX_PARTS} entries")));
    }
    let wait =
        read_wait(made.wait_for_listeners.as_deref(), made.wait_timeout_ms).map_err(whole)?;
    let writer = Writer { user: caller.writes_as(Some(made.user)), ip };
    check_writer(&writer).map_err(|failure| whole(failure.to_string()))?;
    let mut items = Vec::with_capacity(made.changes.len());
    let mut keys = BTreeSet::new();
    for (part, change) in (1..).zip(made.changes) {
        let item = read_part(change, &writer).map_err(|text| Wrong { part, text })?;
        if !keys.insert(item.key().clone()) {
            return Err(Wrong {
                part,
                text: format!("config {} appears more than once in changes", item.key()),
            });
        }
        items.push(item);
    }
    Ok((items, wait))
}

fn expected(md5: Option<String>) -> Result<Option<ExpectedMd5>, String> {
    let Some(text) = md5 else { return Ok(None) };
    let md5 = Md5::parse(&text)
        .ok_or_else(|| format!("invalid expectedMd5 {text:?}: expected 32 hexadecimal digits"))?;
    Ok(Some(ExpectedMd5::Digest(md5)))
}

/// Returns the existence precondition. An expected MD5 implies that the config must exist.
const fn presence(only: Only, expected: Option<ExpectedMd5>) -> Presence {
    match (only, expected) {
        (Only::New, _) => Presence::New,
        (Only::Old, _) | (Only::Any, Some(_)) => Presence::Old,
        (Only::Any, None) => Presence::Any,
    }
}

fn read_part(part: ChangePart, writer: &Writer) -> Result<ChangeItem, String> {
    match part {
        ChangePart::Publish(publish) => {
            let publish = *publish;
            let key = parameters::named(&publish.namespace, &publish.data_id, &publish.group)?;
            parameters::content(&publish.content)?;
            let describe = Describe {
                app: publish.app,
                tags: publish.tags,
                description: publish.description,
                used_for: publish.r#use,
                effect: publish.effect,
                schema: publish.schema,
                encrypted_data_key: publish.encrypted_data_key,
                keeps_type: publish.r#type.is_empty(),
            };
            check_fields(&describe, writer).map_err(|failure| failure.to_string())?;
            let expected = expected(publish.expected_md5)?;
            let content_type = ContentType::parse_or_text(&publish.r#type);
            if !publish.r#type.is_empty() && content_type.as_str() != publish.r#type {
                return Err(format!("unknown config type {:?}", publish.r#type));
            }
            let content = Bytes::from(publish.content.into_bytes().into_boxed_slice());
            Ok(ChangeItem::Publish(Publish {
                key,
                md5: Md5::of(&content),
                content,
                content_type,
                describe,
                writer: writer.clone(),
                expected,
                presence: presence(publish.only, expected),
                cause: Cause::Publish,
            }))
        }
        ChangePart::Remove(removed) => {
            let key = parameters::named(&removed.namespace, &removed.data_id, &removed.group)?;
            let expected = expected(removed.expected_md5)?;
            let presence = presence(removed.only, expected);
            if presence == Presence::New {
                return Err("only=new is not valid for a remove; use old or any".to_owned());
            }
            Ok(ChangeItem::Remove(Remove {
                key,
                writer: writer.clone(),
                expected,
                presence,
                cause: Cause::Publish,
            }))
        }
    }
}

async fn undo(
    app: &App,
    caller: &Caller,
    ip: String,
    bytes: &[u8],
) -> Result<Response, Box<Response>> {
    let bad = |text: &str| wrong(StatusCode::BAD_REQUEST, 0, text);
    let asked: Undone = serde_json::from_slice(bytes).map_err(|error| bad(&error.to_string()))?;
    let what = match (asked.revision, asked.history) {
        (Some(revision), None) => Undo::Revision(Revision(revision)),
        (None, Some(id)) => Undo::Record(id),
        _ => return Err(bad("specify exactly one of revision and history")),
    };
    let writer = Writer { user: caller.writes_as(Some(asked.user)), ip };
    let target = match what {
        Undo::Revision(revision) => format!("revision {revision}"),
        Undo::Record(id) => format!("history entry {id}"),
    };
    let told = |failure: Failure| {
        if let Failure::Absent { part: 0, .. } = failure {
            let text = format!(
                "cannot roll back {target}: its history is missing or incomplete, or it changed \
                 only gray releases"
            );
            return wrong(StatusCode::NOT_FOUND, 0, &text);
        }
        if let Failure::CasMismatch { part } = failure {
            let effect = match what {
                Undo::Revision(_) => "overwrite the later change",
                Undo::Record(_) => "restore the content that this entry shows",
            };
            let text = format!("the config changed after {target}; use force to {effect}");
            return wrong(StatusCode::CONFLICT, part, &text);
        }
        failed(&failure)
    };
    let (node, deadline) = (&app.node, app.deadline());
    let records = changes::find(node, what, deadline).await.map_err(told)?;
    let records = caller.may_each(records).map_err(Denied::redacted)?;
    let undone = changes::undo(node, (what, records), asked.force, &writer);
    let items = undone.await.map_err(told)?;
    let (count, items) = (items.len(), caller.may_each(items).map_err(Denied::redacted)?);
    let reply = changes::change(node, items, deadline).await.map_err(told)?;
    Ok(done(reply.revision, count, None))
}
