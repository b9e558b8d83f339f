//! `POST /quorate/v1/changes/rollback`: reverts a change, or redelivers the restored content.

use hyper::StatusCode;
use quorate_core::command::{ChangeItem, WriteSource};
use quorate_core::time::Revision;
use serde::Deserialize;

use super::{change_error, change_failed, done};
use crate::api::http::native::pipeline::reply::{Json, NativeResult, bad_request, ok};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::native::policy::emergency;
use crate::api::native_types::config::ChangesResult;
use crate::auth::Denied;
use crate::domain::config::atomic_changes::{self, ChangeOptions, RollbackTarget};
use crate::domain::config::{check_author, read_note, redelivery};
use crate::domain::operation::error::OperationError;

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
    /// With redeliver, writes nothing, and returns restartAddresses and redelivery.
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
    #[cfg_attr(test, schemars(length(max = 128)))]
    user: String,
    /// Reason for the change, stored in the history. One line without control characters. Requires
    /// feature level 8.
    #[cfg_attr(test, schemars(length(max = 256)))]
    note: Option<String>,
    /// Reason for bypassing the namespace's policy, as one line of 1 to 256 characters. Requires
    /// the administer permission on every config, and is recorded in the audit log and as an event.
    emergency: Option<String>,
}

/// Reverts a revision or a history entry.
pub(crate) async fn apply(request: NativeRequest) -> NativeResult<Json<ChangesResult>> {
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
    let node = &app.node;
    let deadline = app.deadline();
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
        .body::<RollbackRequest>()
        .response(
            200,
            "The rollback is stored on disk by a majority of voters and applied on this node",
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
