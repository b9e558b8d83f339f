//! `POST /quorate/v1/changes/rollback`: reverts a change, or redelivers the restored content.

use std::sync::Arc;

use hyper::StatusCode;
use quorate_core::command::{ChangeItem, WriteSource};
#[cfg(test)]
use quorate_core::model::history::MAX_NOTE_CHARS;
use quorate_core::store::HistoryEntry;
use quorate_core::time::Revision;
use serde::Deserialize;

use super::write::{self, ApprovalRequest};
use super::{change_error, change_failed};
use crate::api::http::native::pipeline::reply::{Json, NativeResult, bad_request, ok};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::native::policy::emergency;
use crate::api::http::native::rollouts::rollout_error;
use crate::api::http::response::EarlyResponse;
use crate::api::http::response::error_code::WithErrorCode;
use crate::api::native_types::config::ChangesResult;
use crate::audit::Outcome;
#[cfg(test)]
use crate::auth::MAX_AUTHOR_UNITS;
use crate::auth::{Allowed, Denied, Write};
use crate::domain::config::atomic_changes::{self, ChangeOptions, RollbackTarget};
use crate::domain::config::masking::rejection::UnreadableParts;
use crate::domain::config::{check_author, read_note, write_report};
use crate::domain::operation::error::OperationError;
use crate::domain::operation::propose::WriteMode;
use crate::domain::rollout::actions::{ActionRequest, RolloutAction, take_action};
use crate::domain::rollout::error::RolloutError;
use crate::domain::rollout::redelivery;
use crate::domain::rollout::undo::{self, MatchingRevert};

/// Specify exactly one of revision, history and redeliver. Gray releases are not rolled back.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Rollback"))]
struct RollbackRequest {
    /// Revision to undo, as returned by a change or shown in the history.
    #[cfg_attr(test, schemars(range(min = 1)))]
    revision: Option<u64>,
    /// ID of the history entry (nid) to undo.
    #[cfg_attr(test, schemars(range(min = 1)))]
    history: Option<u64>,
    /// Revision whose configs to publish again with a newline appended. Fails with 409 if one has
    /// changed since, is encrypted, or would get other values.
    redeliver: Option<u64>,
    /// Make every check and write nothing. With redeliver, return restartAddresses and redelivery
    /// instead of an error.
    #[serde(default)]
    dry_run: bool,
    /// Roll back even if a config has changed since. With history, restores the content that the
    /// entry shows.
    #[serde(default)]
    force: bool,
    /// With history and force: fail with 409 unless the config has this revision, or does not exist
    /// if it is 0.
    expected_revision: Option<u64>,
    #[serde(default)]
    #[cfg_attr(test, schemars(length(max = MAX_AUTHOR_UNITS)))]
    user: String,
    /// Reason for the change, stored in the history. One line without control characters.
    #[cfg_attr(test, schemars(length(max = MAX_NOTE_CHARS)))]
    note: Option<String>,
    /// Reason for bypassing the namespace's policy, as one line of 1 to 256 characters. Requires
    /// the administer permission on every config, and is recorded in the audit log and as an event.
    emergency: Option<String>,
    /// Create a rollout with the least that the policy accepts, or return an open one that has the
    /// same changes. The field has no effect if a rollout's revert makes the rollback.
    #[serde(default)]
    request_approval: bool,
}

/// A valid request, with the change that it undoes.
struct ParsedRollback {
    body: RollbackRequest,
    target: RollbackTarget,
    source: WriteSource,
    mode: WriteMode,
}

impl ParsedRollback {
    fn new(request: &NativeRequest) -> NativeResult<Self> {
        let body: RollbackRequest = request.json()?;
        let target = match (body.revision, body.history, body.redeliver) {
            (Some(revision), None, None) | (None, None, Some(revision)) => {
                RollbackTarget::Revision(Revision(revision))
            }
            (None, Some(id), None) => RollbackTarget::Record(id),
            _ => return Err(bad_request("specify exactly one of revision and history")),
        };
        if body.expected_revision.is_some() && !(body.force && body.history.is_some()) {
            return Err(bad_request("expectedRevision requires history and force"));
        }
        if body.request_approval && body.emergency.is_some() {
            return Err(bad_request("specify at most one of requestApproval and emergency"));
        }
        let source = WriteSource {
            user: request.caller().author_name(Some(body.user.clone())),
            ip: request.author_address(),
            note: read_note(body.note.as_deref()),
        };
        let mode = WriteMode::from_dry_run(body.dry_run);
        let mut parsed = Self { body, target, source, mode };
        // The note is the rollout's reason, which its reviewers read.
        if parsed.body.request_approval && parsed.source.note.is_empty() {
            let verb = if parsed.body.redeliver.is_some() { "Redeliver" } else { "Roll back" };
            parsed.source.note = format!("{verb} {}", parsed.subject());
        }
        Ok(parsed)
    }

    fn subject(&self) -> String {
        match self.target {
            RollbackTarget::Revision(revision) => format!("revision {revision}"),
            RollbackTarget::Record(id) => format!("history entry {id}"),
        }
    }

    fn error_response(&self, error: impl Into<RolloutError>) -> EarlyResponse {
        let subject = self.subject();
        let error = error.into();
        let RolloutError::Failed(failure) = &error else { return rollout_error(&error) };
        if let OperationError::NotFound { part: 0, .. } = failure {
            let text = format!(
                "cannot roll back {subject}: its history is missing or incomplete, or it changed \
                 only gray releases"
            );
            return change_error(StatusCode::NOT_FOUND, 0, &text);
        }
        let OperationError::CasMismatch { part } = *failure else { return change_failed(failure) };
        if self.body.expected_revision.is_some() {
            let text = "the config does not have expectedRevision; read it again";
            return change_error(StatusCode::CONFLICT, part, text);
        }
        let effect = match self.target {
            RollbackTarget::Revision(_) => "overwrite the later change",
            RollbackTarget::Record(_) => "restore the content that this entry shows",
        };
        let text = format!("the config changed after {subject}; use force to {effect}");
        change_error(StatusCode::CONFLICT, part, &text)
    }

    /// Builds the changes that undo or redeliver the history entries.
    async fn build(
        &self,
        request: &NativeRequest,
        records: Allowed<Write, Vec<Arc<HistoryEntry>>>,
    ) -> NativeResult<Allowed<Write, Vec<ChangeItem>>> {
        let Self { body, target, source, .. } = self;
        let node = &request.app.node;
        let caller = request.caller();
        check_author(source).map_err(|it| self.error_response(it))?;
        let items = match body.redeliver {
            Some(revision) => redelivery::plan(node, caller, Revision(revision), source).await,
            None => {
                atomic_changes::build_rollback(node, *target, records, body.force, source).await
            }
        };
        let mut items = items.map_err(|it| self.error_response(it))?;
        if items.is_empty() {
            let text = format!(
                "cannot redeliver {}: its configs must be unchanged since, be unencrypted, and keep \
                 their values with a newline appended. Restart the clients instead",
                self.subject()
            );
            return Err(change_error(StatusCode::CONFLICT, 0, &text));
        }
        if let Some(expected) = body.expected_revision {
            let expected = (expected > 0).then_some(Revision(expected));
            let required = atomic_changes::require_revision(node, &mut items, expected);
            required.map_err(|it| self.error_response(it))?;
        }
        Ok(caller.authorize_all(items).map_err(Denied::redacted)?)
    }

    /// Makes the changes `items` with the revert of the rollout `id`.
    async fn revert(
        &self,
        request: &NativeRequest,
        id: u64,
        items: &[ChangeItem],
    ) -> Result<ChangesResult, RolloutError> {
        let app = &request.app;
        let caller = request.caller();
        let source = self.source.clone();
        let action =
            ActionRequest { id, action: RolloutAction::Revert, caller, source, skips_steps: false };
        let taken = take_action(&app.node, &app.rollouts, &action, self.mode, app.deadline()).await;
        let dry_run = self.mode == WriteMode::DryRun;
        if !dry_run {
            let outcome = if taken.is_ok() { Outcome::Done } else { Outcome::Failed };
            write::audit(request, "rollout revert", id, outcome);
        }
        let mut result = ChangesResult {
            revision: Some(taken?.0),
            changes: items.len(),
            dry_run,
            reverted_rollout: Some(id),
            ..ChangesResult::default()
        };
        if !dry_run {
            let keys = items.iter().map(|item| item.key().clone()).collect();
            result.omissions = write_report::after_write(&app.node, caller, keys).await;
        }
        Ok(result)
    }
}

/// Reverts a revision or a history entry.
pub(crate) async fn apply(request: NativeRequest) -> NativeResult<Json<ChangesResult>> {
    let node = &request.app.node;
    let caller = request.caller();
    let rollback = ParsedRollback::new(&request)?;
    let ParsedRollback { ref body, target, mode, .. } = rollback;
    let found = atomic_changes::find(node, target, request.app.deadline()).await;
    let found = found.map_err(|it| rollback.error_response(it))?;
    let records = caller.authorize_all(found.clone()).map_err(Denied::redacted)?;
    if let (Some(revision), WriteMode::DryRun) = (body.redeliver, mode) {
        let result = ChangesResult { revision: Some(revision), ..ChangesResult::default() };
        return Ok(ok(&with_advice(&request, result).await));
    }
    let items = rollback.build(&request, records).await?;
    let keys = items.iter().map(ChangeItem::key);
    let emergency =
        emergency::authorize(caller, &request.actor(), body.emergency.as_deref(), keys)?;
    let revert = if emergency.is_none() && body.redeliver.is_none() {
        let revert = undo::find(node, caller, &found, &items, request.app.deadline()).await;
        revert.map_err(|it| rollback.error_response(it))?
    } else {
        None
    };
    let is_recovery = body.redeliver.is_some_and(|it| redelivery::is_recovery(node, Revision(it)));
    let unreadable = UnreadableParts::of(caller, &items);
    let result = if let Some(MatchingRevert::Exact(id)) = revert {
        rollback.revert(&request, id, &items).await
    } else if body.request_approval && !is_recovery {
        let author = rollback.source.clone();
        let approval =
            ApprovalRequest { items, expected: Vec::new(), author, attaches: true, mode };
        write::for_approval(&request, approval).await
    } else {
        let options = ChangeOptions { emergency, is_recovery, mode, ..ChangeOptions::default() };
        write::directly(&request, items, options, None).await.map_err(RolloutError::Failed)
    };
    let result = result.map_err(|error| {
        let response = rollback.error_response(write::restrict(error, &unreadable));
        let Some(MatchingRevert::Wider(id)) = revert else { return response };
        Box::new(response.with_default_code().with_detail("revertRollout", &id.to_string()))
    })?;
    if result.dry_run || result.rollout.is_some() || body.redeliver.is_some() {
        return Ok(ok(&result));
    }
    Ok(ok(&with_advice(&request, result).await))
}

/// Adds the clients that may need a restart after the result's revision, and the redelivery.
async fn with_advice(request: &NativeRequest, result: ChangesResult) -> ChangesResult {
    let revision = Revision(result.revision.unwrap_or_default());
    let (restart_addresses, redelivery) =
        redelivery::advice(&request.app.node, request.caller(), revision).await;
    ChangesResult { restart_addresses, redelivery, ..result }
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn apply() -> OperationSpec {
        OperationSpec::new(
            Tag::Changes,
            "rollBackChange",
            "Roll back one revision or one history entry",
        )
        .details(
            "If the policy blocks the rollback, and the caller may revert a rollout that changed \
             exactly these configs, the server reverts that rollout. If its revert would change \
             more, the error has the detail revertRollout.",
        )
        .body::<RollbackRequest>()
        .response(
            200,
            "The rollback is stored on disk by a majority of voters and applied on this node, a \
             rollout was created for it, or a dry run has passed",
        )
        .response(404, "The history of the change is missing or incomplete")
        .response(
            409,
            "A config has changed since, or a policy or a running rollout blocks the change",
        )
        .response(413, "The changes exceed the size of one transaction")
        .response(500, "The history cannot be read on this node")
    }
}
