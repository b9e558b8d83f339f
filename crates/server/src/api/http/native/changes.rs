//! `/quorate/v1/changes`: atomic changes to several configs.
//!
//! - [`part`]: one publish or removal of a request.
//! - [`rollback`], [`restore`]: changes that bring back earlier versions.
//! - [`import`]: the changes in a ZIP archive.
//! - [`plan`]: the response to a dry run with `plan=true`.
//! - [`write`]: the last step of all three routes. [`errors`]: their failures.

pub(crate) mod errors;
pub(crate) mod import;
pub(super) mod part;
pub(crate) mod plan;
pub(crate) mod restore;
pub(crate) mod rollback;
mod write;

use std::collections::BTreeSet;
use std::time::Duration;

use hyper::StatusCode;
use quorate_core::command::{ChangeItem, ExpectedRevision, WriteSource};
#[cfg(test)]
use quorate_core::model::history::MAX_NOTE_CHARS;
use serde::Deserialize;

use self::errors::{change_error, change_failed};
use self::part::{ChangeFieldError, ChangePart, read_expected, read_part};
use self::plan::PlanRequest;
use super::policy::emergency;
use crate::api::http::nacos::config::publish_options::WAIT_MS;
use crate::api::http::native::pipeline::reply::{Json, NativeResult, bad_request, ok};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::native::pipeline::write_query::WriteQuery;
use crate::api::http::request::body;
use crate::api::native_types::config::ChangesResult;
use crate::api::native_types::plan::ExpectedVersion;
use crate::auth::Caller;
#[cfg(test)]
use crate::auth::MAX_AUTHOR_UNITS;
use crate::codec::json_body;
use crate::domain::config::applied::AppliedWrite;
use crate::domain::config::atomic_changes::{ChangeOptions, MAX_PARTS};
use crate::domain::config::listeners::{ListenerPercent, Wait};
use crate::domain::config::masking::write_check::{authorize_comparison, authorize_comparisons};
use crate::domain::config::{check_author, read_note};
use crate::domain::operation::propose::WriteMode;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Changes"))]
struct ChangesRequest {
    /// The changes to apply. Each config may appear only once.
    #[cfg_attr(test, schemars(length(min = 1, max = MAX_PARTS)))]
    changes: Vec<ChangePart>,
    /// The expected field of a plan. The request fails with 409 if one of its configs has another
    /// revision.
    #[serde(default)]
    expected: Vec<ExpectedVersion>,
    /// all, or a percentage such as 50%. Delays the response until that share of the configs'
    /// listeners on all nodes has the new content, or until waitTimeoutMs has passed.
    wait_for_listeners: Option<String>,
    /// Maximum time to wait for listeners, in milliseconds after the change is applied.
    #[cfg_attr(test, schemars(range(min = 1, max = WAIT_MS.1), extend("default" = WAIT_MS.0)))]
    wait_timeout_ms: Option<u64>,
    /// Author to record in the history. An authenticated user's name takes precedence, and the
    /// field is ignored when access control is enforced.
    #[serde(default)]
    #[cfg_attr(test, schemars(length(max = MAX_AUTHOR_UNITS)))]
    user: String,
    /// Reason for the change, stored in the history. One line without control characters.
    #[cfg_attr(test, schemars(length(max = MAX_NOTE_CHARS)))]
    note: Option<String>,
    /// Reason for bypassing the namespace's policy, as one line of 1 to 256 characters. Requires
    /// the administer permission on every config, and is recorded in the audit log and as an event.
    emergency: Option<String>,
    /// Allow a change to the policy to end a freeze early.
    #[serde(default)]
    end_freeze: bool,
    /// Make every check and write nothing. The response has the current revision, or the error of a
    /// real request. Requires read permission wherever expectedMd5 does.
    #[serde(default)]
    dry_run: bool,
}

/// A validation error found before the change is proposed.
struct InvalidChange {
    /// Position of the invalid entry in the request's `changes` array, starting at 1. 0 refers to
    /// the whole request.
    part: usize,
    text: String,
}

/// Rejects a malformed query string or one that asks for a dry run, before the body is read.
pub(crate) fn check_query(request: &NativeRequest) -> NativeResult<()> {
    WriteQuery::parse(&request.parts).map_err(bad_request)?;
    Ok(())
}

/// Publishes and deletes several configs atomically.
pub(crate) async fn apply(mut request: NativeRequest) -> NativeResult<Json<ChangesResult>> {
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
    let ParsedChanges {
        items,
        expected,
        applied,
        author,
        wait,
        emergency: reason,
        ends_freeze,
        mode,
    } = read.await?.map_err(|InvalidChange { part, text }| {
        change_error(StatusCode::BAD_REQUEST, u64::try_from(part).unwrap_or(u64::MAX), &text)
    })?;
    if let Some(options) = plan::options(&request, mode == WriteMode::DryRun)? {
        let items = caller.authorize_preview(items)?.into_key();
        authorize_comparisons(&app.node, caller, &items)?;
        let emergency = reason;
        let real = PlanRequest {
            items,
            expected,
            emergency,
            ends_freeze,
            allows_proposal: true,
            author,
            ..PlanRequest::default()
        };
        return request.reply(&plan::respond(&request, real, options).await?);
    }
    let items = caller.authorize_all(items)?;
    match mode {
        WriteMode::Commit => authorize_comparisons(&app.node, caller, &items)?,
        WriteMode::DryRun => {
            items.iter().try_for_each(|it| authorize_comparison(&app.node, caller, it.key()))?;
        }
    }
    let keys = items.iter().map(ChangeItem::key);
    let emergency = emergency::authorize(caller, &request.actor(), reason.as_deref(), keys)?;
    let options =
        ChangeOptions { expected, applied, emergency, ends_freeze, mode, is_recovery: false };
    let result = write::directly(&request, items, options, wait).await;
    Ok(ok(&result.map_err(|failure| change_failed(&failure))?))
}

fn read_wait(percent: Option<&str>, ms: Option<u64>) -> Result<Option<Wait>, ChangeFieldError> {
    let (default, max) = WAIT_MS;
    let Some(text) = percent else { return Ok(None) };
    let percent = ListenerPercent::parse(text).ok_or(ChangeFieldError::Wait)?;
    let ms = ms.unwrap_or(default);
    if !(1..=max).contains(&ms) {
        return Err(ChangeFieldError::WaitTimeout { max });
    }
    Ok(Some(Wait { percent, timeout: Duration::from_millis(ms) }))
}

struct ParsedChanges {
    items: Vec<ChangeItem>,
    expected: Vec<ExpectedRevision>,
    applied: Vec<AppliedWrite>,
    author: WriteSource,
    wait: Option<Wait>,
    /// The reason for bypassing the policies.
    emergency: Option<String>,
    ends_freeze: bool,
    mode: WriteMode,
}

fn parse_changes(
    bytes: &[u8],
    query: &WriteQuery,
    caller: &Caller,
    ip: String,
) -> Result<ParsedChanges, InvalidChange> {
    let invalid_request = |text: String| InvalidChange { part: 0, text };
    let request: ChangesRequest =
        json_body::parse(bytes).map_err(|error| invalid_request(error.to_string()))?;
    if request.changes.is_empty() || request.changes.len() > MAX_PARTS {
        return Err(invalid_request(format!(
            "changes must have between 1 and {MAX_PARTS} entries"
        )));
    }
    let wait = read_wait(request.wait_for_listeners.as_deref(), request.wait_timeout_ms)
        .map_err(|error| invalid_request(error.to_string()))?;
    let user = caller.author_name(Some(request.user));
    let note = read_note(request.note.as_deref());
    let write_source = WriteSource { user, ip, note };
    check_author(&write_source).map_err(|failure| invalid_request(failure.to_string()))?;
    let mut items = Vec::with_capacity(request.changes.len());
    let mut applied = Vec::new();
    let mut keys = BTreeSet::new();
    for (part, change) in (1..).zip(request.changes) {
        let item = read_part(change, &mut applied, query, &write_source)
            .map_err(|error| InvalidChange { part, text: error.to_string() })?;
        if !keys.insert(item.key().clone()) {
            return Err(InvalidChange {
                part,
                text: format!("config {} appears more than once in changes", item.key()),
            });
        }
        items.push(item);
    }
    let expected = read_expected(request.expected, &items)
        .map_err(|error| invalid_request(error.to_string()))?;
    Ok(ParsedChanges {
        items,
        expected,
        applied,
        author: write_source,
        wait,
        emergency: request.emergency,
        ends_freeze: request.end_freeze,
        mode: WriteMode::from_dry_run(request.dry_run),
    })
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn apply() -> OperationSpec {
        OperationSpec::new(
            Tag::Changes,
            "applyChanges",
            "Publish and remove several configs atomically, in one revision",
        )
        .param(Param::default_namespace())
        .params(plan::docs::params())
        .body::<ChangesRequest>()
        .response(
            200,
            "The change is stored on disk by a majority of voters and applied on this node, or \
             a dry run has passed",
        )
        .response(409, "A precondition failed, or a policy or a running rollout blocks the change")
        .response(413, "The changes exceed the size of one transaction")
    }
}
