//! `/quorate/v1/changes`: atomic changes to several configs, and rollback. Requests and responses
//! are JSON, as described in `docs/openapi.json`.

pub(crate) mod restore;

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use quorate_core::command::{
    Cause, ChangeItem, ConfigMetadata, ExpectedMd5, Presence, Publish, Remove, WriteSource,
};
use quorate_core::content::{ContentType, Md5};
use quorate_core::key::GroupKey;
use quorate_core::time::Revision;
use serde::Deserialize;
use serde_json::json;

use super::policy::emergency;
use crate::api::http::nacos::config::publish_options::WAIT_MS;
use crate::api::http::native::pipeline::reply::{
    NativeResult, bad_request, error_response, failure_text, ok,
};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::native::pipeline::write_query::WriteQuery;
use crate::api::http::request::body;
use crate::api::http::response::error_code::WithErrorCode;
use crate::api::http::response::{self, EarlyResponse, PLAIN_JSON};
use crate::api::native_types::config::ChangesResult;
use crate::api::params;
use crate::api::state::App;
use crate::auth::{Caller, Denied};
use crate::codec::bounded_json::parse_measured;
use crate::codec::excerpt::excerpt;
use crate::domain::config::atomic_changes::{self, ChangeOptions, MAX_PARTS, RollbackTarget};
use crate::domain::config::listeners::{DeliveryReport, ListenerPercent, Wait};
use crate::domain::config::masking::write_check::authorize_comparisons;
use crate::domain::config::{check_author, check_fields, read_note, redelivery, write_report};
use crate::domain::operation::error::OperationError;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct ChangesRequest {
    changes: Vec<ChangePart>,
    wait_for_listeners: Option<String>,
    wait_timeout_ms: Option<u64>,
    #[serde(default)]
    user: String,
    note: Option<String>,
    emergency: Option<String>,
    #[serde(default)]
    end_freeze: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "lowercase")]
pub(super) enum ChangePart {
    Publish(Box<PublishPart>),
    Remove(RemovePart),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct PublishPart {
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
    only: Existence,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct RemovePart {
    #[serde(default)]
    namespace: String,
    group: String,
    data_id: String,
    expected_md5: Option<String>,
    #[serde(default)]
    only: Existence,
}

#[derive(Deserialize, Default, Clone, Copy)]
#[serde(rename_all = "lowercase")]
enum Existence {
    #[default]
    Any,
    New,
    Old,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct RollbackRequest {
    revision: Option<u64>,
    history: Option<u64>,
    /// The revision of a rollback whose content to redeliver.
    redeliver: Option<u64>,
    #[serde(default)]
    dry_run: bool,
    #[serde(default)]
    force: bool,
    /// The config's current revision, or 0 if it must not exist.
    expected_revision: Option<u64>,
    #[serde(default)]
    user: String,
    note: Option<String>,
    emergency: Option<String>,
}

/// A validation error found before the change is proposed.
struct InvalidChange {
    /// Position of the invalid entry in the request's `changes` array, starting at 1. 0 refers to
    /// the whole request.
    part: usize,
    text: String,
}

/// Rejects a malformed query string or a dry run, before the body is read.
pub(crate) fn check_query(request: &NativeRequest) -> NativeResult<()> {
    WriteQuery::parse(&request.parts).map_err(bad_request)?;
    Ok(())
}

/// Returns an error that names the entry of `changes` at position `part`, unless that is 0.
pub(super) fn change_error(status: StatusCode, part: u64, text: &str) -> EarlyResponse {
    if part == 0 {
        return error_response(status, text);
    }
    Box::new(response::json(status, &PLAIN_JSON, &json!({"error": text, "change": part})))
}

/// Returns the error for a failed atomic change.
pub(super) fn change_failed(failure: &OperationError) -> EarlyResponse {
    let part = failure.part();
    let is_conflict = part > 0
        && !matches!(failure, OperationError::Invalid { .. } | OperationError::OverCapacity { .. });
    let status = if is_conflict { StatusCode::CONFLICT } else { failure.status() };
    Box::new(change_error(status, part, &failure_text(failure)).with_code_of(failure))
}

/// Publishes and deletes several configs atomically.
pub(crate) async fn apply(mut request: NativeRequest) -> NativeResult {
    let buffered = request.take_body();
    let app = &request.app;
    let caller = request.caller();
    let query = WriteQuery::parse(&request.parts).map_err(bad_request)?;
    let ip = request.author_address();
    let bytes = buffered.bytes.len();
    let write_source = caller.clone();
    let read = body::parse_write(bytes, move || {
        Ok(parse_changes(&buffered.bytes, &query, &write_source, ip))
    });
    let ParsedChanges { items, wait, emergency: reason, ends_freeze } =
        read.await?.map_err(|InvalidChange { part, text }| {
            change_error(StatusCode::BAD_REQUEST, u64::try_from(part).unwrap_or(u64::MAX), &text)
        })?;
    let written = items.iter().map(|item| item.key().clone()).collect();
    let items = caller.authorize_all(items)?;
    authorize_comparisons(&app.node, caller, &items)?;
    let keys = items.iter().map(ChangeItem::key);
    let emergency = emergency::authorize(caller, &request.actor(), reason.as_deref(), keys)?;
    let options = ChangeOptions { emergency, ends_freeze, ..ChangeOptions::default() };
    let changed =
        atomic_changes::change_and_wait(&app.node, items, options, wait, app.deadline()).await;
    let (reply, delivery) = changed.map_err(|it| change_failed(&it))?;
    let result = done(app, caller, reply.revision, written, delivery).await;
    Ok(ok(&result))
}

async fn done(
    app: &App,
    caller: &Caller,
    revision: Revision,
    written: Vec<GroupKey>,
    listeners: Option<DeliveryReport>,
) -> ChangesResult {
    let changes = written.len();
    let omissions = write_report::after_write(&app.node, caller, written).await;
    ChangesResult {
        revision: Some(revision.0),
        changes,
        listeners,
        omissions,
        ..Default::default()
    }
}

/// The reason a field of a change request is invalid.
#[derive(Debug, thiserror::Error)]
pub(super) enum ChangeFieldError {
    #[error(transparent)]
    Param(#[from] params::ParamError),
    #[error(transparent)]
    Metadata(#[from] OperationError),
    #[error("invalid waitForListeners {value:?}: expected all or a percentage such as 50%", value = excerpt(.0))]
    Wait(String),
    #[error("waitTimeoutMs must be between 1 and {max}")]
    WaitTimeout { max: u64 },
    #[error("invalid expectedMd5 {value:?}: expected 32 hexadecimal digits", value = excerpt(.0))]
    Md5(String),
    #[error("unknown config type {value:?}", value = excerpt(.0))]
    ContentType(String),
    #[error("only=new is not valid for a remove; use old or any")]
    RemoveNew,
}

fn read_wait(fraction: Option<&str>, ms: Option<u64>) -> Result<Option<Wait>, ChangeFieldError> {
    let (default, max) = WAIT_MS;
    let Some(text) = fraction else { return Ok(None) };
    let fraction =
        ListenerPercent::parse(text).ok_or_else(|| ChangeFieldError::Wait(text.to_owned()))?;
    let ms = ms.unwrap_or(default);
    if !(1..=max).contains(&ms) {
        return Err(ChangeFieldError::WaitTimeout { max });
    }
    Ok(Some(Wait { percent: fraction, timeout: Duration::from_millis(ms) }))
}

struct ParsedChanges {
    items: Vec<ChangeItem>,
    wait: Option<Wait>,
    /// The reason for bypassing the policies.
    emergency: Option<String>,
    ends_freeze: bool,
}

fn parse_changes(
    bytes: &[u8],
    query: &WriteQuery,
    caller: &Caller,
    ip: String,
) -> Result<ParsedChanges, InvalidChange> {
    let invalid_request = |text: String| InvalidChange { part: 0, text };
    let request: ChangesRequest =
        parse_measured(bytes).map_err(|error| invalid_request(error.to_string()))?;
    if request.changes.is_empty() || request.changes.len() > MAX_PARTS {
        return Err(invalid_request(format!(
            "changes must have between 1 and {MAX_PARTS} entries"
        )));
    }
    let wait = read_wait(request.wait_for_listeners.as_deref(), request.wait_timeout_ms)
        .map_err(|error| invalid_request(error.to_string()))?;
    let (user, note) = (caller.author_name(Some(request.user)), read_note(request.note.as_deref()));
    let write_source = WriteSource { user, ip, note };
    check_author(&write_source).map_err(|failure| invalid_request(failure.to_string()))?;
    let mut items = Vec::with_capacity(request.changes.len());
    let mut keys = BTreeSet::new();
    for (part, change) in (1..).zip(request.changes) {
        let item = read_part(change, query, &write_source)
            .map_err(|error| InvalidChange { part, text: error.to_string() })?;
        if !keys.insert(item.key().clone()) {
            return Err(InvalidChange {
                part,
                text: format!("config {} appears more than once in changes", item.key()),
            });
        }
        items.push(item);
    }
    Ok(ParsedChanges { items, wait, emergency: request.emergency, ends_freeze: request.end_freeze })
}

fn expected(md5: Option<String>) -> Result<Option<ExpectedMd5>, ChangeFieldError> {
    let Some(text) = md5 else { return Ok(None) };
    let md5 = Md5::parse(&text).ok_or(ChangeFieldError::Md5(text))?;
    Ok(Some(ExpectedMd5::Digest(md5)))
}

/// Returns whether a change requires its config to exist or not to exist. An expected MD5 implies
/// that it must exist.
const fn presence(only: Existence, expected: Option<ExpectedMd5>) -> Presence {
    match (only, expected) {
        (Existence::New, _) => Presence::MustNotExist,
        (Existence::Old, _) | (Existence::Any, Some(_)) => Presence::MustExist,
        (Existence::Any, None) => Presence::Any,
    }
}

pub(super) fn read_part(
    part: ChangePart,
    query: &WriteQuery,
    write_source: &WriteSource,
) -> Result<ChangeItem, ChangeFieldError> {
    match part {
        ChangePart::Publish(publish) => {
            let publish = *publish;
            let namespace = query.namespace(&publish.namespace);
            let key = params::checked_key(namespace, &publish.data_id, &publish.group)?;
            params::content(&publish.content)?;
            let metadata = ConfigMetadata {
                app: publish.app,
                tags: publish.tags,
                description: publish.description,
                used_for: publish.r#use,
                effect: publish.effect,
                schema: publish.schema,
                encrypted_data_key: publish.encrypted_data_key,
                keeps_type: publish.r#type.is_empty(),
            };
            check_fields(&metadata, write_source)?;
            let expected = expected(publish.expected_md5)?;
            let content_type = ContentType::parse_or_text(&publish.r#type);
            if !publish.r#type.is_empty() && content_type.as_str() != publish.r#type {
                return Err(ChangeFieldError::ContentType(publish.r#type));
            }
            let content = Bytes::from(publish.content.into_bytes().into_boxed_slice());
            Ok(ChangeItem::Publish(Publish {
                key,
                md5: Md5::compute(&content),
                content,
                content_type,
                metadata,
                source: write_source.clone(),
                expected,
                presence: presence(publish.only, expected),
                cause: Cause::Publish,
            }))
        }
        ChangePart::Remove(removed) => {
            let namespace = query.namespace(&removed.namespace);
            let key = params::checked_key(namespace, &removed.data_id, &removed.group)?;
            let expected = expected(removed.expected_md5)?;
            let presence = presence(removed.only, expected);
            if presence == Presence::MustNotExist {
                return Err(ChangeFieldError::RemoveNew);
            }
            Ok(ChangeItem::Remove(Remove {
                key,
                source: write_source.clone(),
                expected,
                presence,
                cause: Cause::Publish,
            }))
        }
    }
}

/// Reverts a revision or a history entry.
pub(crate) async fn rollback(request: NativeRequest) -> NativeResult {
    let app = &request.app;
    let caller = request.caller();
    let rollback: RollbackRequest = request.json()?;
    let undo = match (rollback.revision, rollback.history, rollback.redeliver) {
        (Some(revision), None, None) | (None, None, Some(revision)) => {
            RollbackTarget::Revision(Revision(revision))
        }
        (None, Some(id), None) => RollbackTarget::Record(id),
        _ => return Err(bad_request("specify exactly one of revision and history")),
    };
    if rollback.expected_revision.is_some() && !(rollback.force && rollback.history.is_some()) {
        return Err(bad_request("expectedRevision requires history and force"));
    }
    let write_source = WriteSource {
        user: caller.author_name(Some(rollback.user)),
        ip: request.author_address(),
        note: read_note(rollback.note.as_deref()),
    };
    let target = match undo {
        RollbackTarget::Revision(revision) => format!("revision {revision}"),
        RollbackTarget::Record(id) => format!("history entry {id}"),
    };
    let to_response = |failure: OperationError| {
        if let OperationError::NotFound { part: 0, .. } = failure {
            let text = format!(
                "cannot roll back {target}: its history is missing or incomplete, or it changed \
                 only gray releases"
            );
            return change_error(StatusCode::NOT_FOUND, 0, &text);
        }
        if let OperationError::CasMismatch { part } = failure {
            if rollback.expected_revision.is_some() {
                let text = "the config does not have expectedRevision; read it again";
                return change_error(StatusCode::CONFLICT, part, text);
            }
            let effect = match undo {
                RollbackTarget::Revision(_) => "overwrite the later change",
                RollbackTarget::Record(_) => "restore the content that this entry shows",
            };
            let text = format!("the config changed after {target}; use force to {effect}");
            return change_error(StatusCode::CONFLICT, part, &text);
        }
        change_failed(&failure)
    };
    let (node, deadline) = (&app.node, app.deadline());
    let records = atomic_changes::find(node, undo, deadline).await.map_err(to_response)?;
    let records = caller.authorize_all(records).map_err(Denied::redacted)?;
    if rollback.dry_run {
        let revision =
            rollback.redeliver.ok_or_else(|| bad_request("dryRun requires redeliver"))?;
        let (restart_addresses, redelivery) =
            redelivery::advice(node, caller, Revision(revision)).await;
        let result = ChangesResult {
            restart_addresses,
            redelivery,
            revision: Some(revision),
            ..Default::default()
        };
        return Ok(ok(&result));
    }
    check_author(&write_source).map_err(to_response)?;
    let items = match rollback.redeliver {
        Some(revision) => redelivery::plan(node, caller, Revision(revision), &write_source).await,
        None => {
            atomic_changes::build_rollback(node, undo, records, rollback.force, &write_source).await
        }
    };
    let mut items = items.map_err(to_response)?;
    if items.is_empty() {
        let text = format!(
            "cannot redeliver {target}: its configs must be unchanged since, be unencrypted, and \
             keep their values with a newline appended. Restart the clients instead"
        );
        return Err(change_error(StatusCode::CONFLICT, 0, &text));
    }
    if let Some(expected) = rollback.expected_revision {
        let expected = (expected > 0).then_some(Revision(expected));
        atomic_changes::require_revision(node, &mut items, expected).map_err(to_response)?;
    }
    let written = items.iter().map(|item| item.key().clone()).collect();
    let items = caller.authorize_all(items).map_err(Denied::redacted)?;
    let keys = items.iter().map(ChangeItem::key);
    let emergency =
        emergency::authorize(caller, &request.actor(), rollback.emergency.as_deref(), keys)?;
    let options = ChangeOptions { emergency, ..ChangeOptions::default() };
    let reply = atomic_changes::change_with(node, items, options, deadline).await;
    let reply = reply.map_err(to_response)?;
    let mut result = done(app, caller, reply.revision, written, None).await;
    if rollback.redeliver.is_none() {
        (result.restart_addresses, result.redelivery) =
            redelivery::advice(node, caller, reply.revision).await;
    }
    Ok(ok(&result))
}
