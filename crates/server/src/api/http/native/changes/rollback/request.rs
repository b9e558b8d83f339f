//! Parses a request for a rollback, finds its history entries, and words its errors.

use std::sync::Arc;

use hyper::StatusCode;
use quorate_core::command::{ChangeItem, ExpectedRevision, WriteSource};
use quorate_core::key::NamespaceId;
#[cfg(test)]
use quorate_core::model::history::MAX_NOTE_CHARS;
use quorate_core::store::HistoryEntry;
use quorate_core::time::Revision;
use serde::Deserialize;

use crate::api::http::native::changes::errors::{change_error, change_failed};
use crate::api::http::native::changes::plan;
use crate::api::http::native::pipeline::reply::{NativeResult, bad_request};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::native::rollouts::rollout_error;
use crate::api::http::response::EarlyResponse;
use crate::api::http::response::error_code::WithErrorCode;
use crate::api::native_types::config::ConfigName;
use crate::api::native_types::plan::ExpectedVersion;
use crate::api::params;
#[cfg(test)]
use crate::auth::MAX_AUTHOR_UNITS;
use crate::auth::{Caller, Denied, Write};
use crate::domain::config::rollback::selection::{self, RollbackLimit, SelectionError};
use crate::domain::config::rollback::{self, RollbackTarget, UndoOptions};
use crate::domain::config::{Consistency, await_consistency, check_author, read_note};
use crate::domain::operation::error::OperationError;
use crate::domain::operation::propose::WriteMode;
use crate::domain::operation::query_snapshot::QuerySnapshot;
use crate::domain::rollout::error::RolloutError;
use crate::domain::rollout::redelivery;

/// Specify exactly one of revision, history, config and redeliver. Gray releases are not rolled
/// back.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Rollback"))]
pub(super) struct RollbackRequest {
    /// Revision to undo, as returned by a change or shown in the history.
    #[cfg_attr(test, schemars(range(min = 1)))]
    revision: Option<u64>,
    /// ID of the history entry (nid) to undo.
    #[cfg_attr(test, schemars(range(min = 1)))]
    history: Option<u64>,
    /// The config whose last change to undo. Requires permission to list its history.
    #[cfg_attr(test, schemars(with = "Option<crate::api::native_types::config::RequestedConfig>"))]
    config: Option<ConfigName>,
    /// With config: restore its version at this revision. Changes nothing if the content is the same.
    to_revision: Option<u64>,
    /// With revision or history: undo only the changes in this namespace. Blank means public.
    namespace: Option<String>,
    /// With revision or history: undo only the changes in this group.
    group: Option<String>,
    /// Revision whose configs to publish again with a newline appended. Fails with 409 if one has
    /// changed since, is encrypted, or would get other values.
    pub(super) redeliver: Option<u64>,
    /// Make every check and write nothing. With redeliver and without plan, return
    /// restartAddresses and redelivery instead of an error.
    #[serde(default)]
    pub(super) dry_run: bool,
    /// Roll back even if a config has changed since. With history, restores the content that the
    /// entry shows.
    #[serde(default)]
    force: bool,
    /// Do not restart the plan's withdrawnGrayReleases. The history records their configs as restored.
    #[serde(default)]
    pub(super) keep_gray_withdrawn: bool,
    /// With history and force: fail with 409 unless the config has this revision, or does not exist
    /// if it is 0.
    expected_revision: Option<u64>,
    /// The field expected of the plan. Fail with 409 if a config has another revision.
    #[serde(default)]
    expected: Vec<ExpectedVersion>,
    #[serde(default)]
    #[cfg_attr(test, schemars(length(max = MAX_AUTHOR_UNITS)))]
    user: String,
    /// Reason for the change, stored in the history. One line without control characters.
    #[cfg_attr(test, schemars(length(max = MAX_NOTE_CHARS)))]
    note: Option<String>,
    /// Reason for bypassing the namespace's policy, as one line of 1 to 256 characters. Requires
    /// the administer permission on every config, and is recorded in the audit log and as an event.
    pub(super) emergency: Option<String>,
    /// Create a rollout with the least that the policy accepts, or return an open one that has the
    /// same changes. The field has no effect if a rollout's revert makes the rollback.
    #[serde(default)]
    pub(super) request_approval: bool,
}

impl RollbackRequest {
    pub(super) fn parse(request: &NativeRequest) -> NativeResult<Self> {
        let body: Self = request.json()?;
        let numbers = [body.revision, body.history, body.redeliver].into_iter().flatten().count();
        if numbers + usize::from(body.config.is_some()) != 1 {
            return Err(bad_request(
                "specify exactly one of revision, history, config and redeliver",
            ));
        }
        if body.to_revision.is_some() && body.config.is_none() {
            return Err(bad_request("toRevision requires config"));
        }
        let is_limited = body.namespace.is_some() || body.group.is_some();
        if is_limited && body.revision.or(body.history).is_none() {
            return Err(bad_request("namespace and group require revision or history"));
        }
        if body.expected_revision.is_some() && !(body.force && body.history.is_some()) {
            return Err(bad_request("expectedRevision requires history and force"));
        }
        if body.expected_revision.is_some() && !body.expected.is_empty() {
            return Err(bad_request("specify at most one of expected and expectedRevision"));
        }
        if body.request_approval && body.emergency.is_some() {
            return Err(bad_request("specify at most one of requestApproval and emergency"));
        }
        Ok(body)
    }

    /// Returns the change to undo, or `None` if the config already has the requested content.
    async fn target(&self, request: &NativeRequest) -> NativeResult<Option<RollbackTarget>> {
        let Some(ConfigName { namespace, group, data_id }) = &self.config else {
            let revision = self.revision.or(self.redeliver).map(Revision);
            let record = self.history.map(RollbackTarget::Record);
            return Ok(revision.map(RollbackTarget::Revision).or(record));
        };
        let app = &request.app;
        let caller = request.caller().clone();
        let key = params::checked_key(namespace, data_id, group);
        let key = key.map_err(|error| bad_request(&error.to_string()))?;
        if !self.dry_run {
            caller.authorize::<Write, _>(key.clone())?;
        }
        let key = caller.authorize_masked(key)?;
        let caught_up = await_consistency(&app.node, Consistency::Linearizable, app.deadline());
        caught_up.await.map_err(|failure| change_failed(&failure))?;
        let snapshot = QuerySnapshot::take(&app.node);
        let entry = match self.to_revision.map(Revision) {
            Some(at) => {
                request.scan(move |_, _| selection::version(&snapshot, &caller, &key, at)).await?
            }
            None => selection::last_change(&snapshot, &key).map(Some),
        };
        let entry = entry.map_err(|error| selection_error(&error))?;
        if entry.is_none() && !self.expected.is_empty() {
            return Err(outdated(1));
        }
        Ok(entry.map(|entry| RollbackTarget::Record(entry.id)))
    }

    fn limit(&self) -> NativeResult<RollbackLimit> {
        let namespace = self.namespace.as_deref().map(NamespaceId::parse_or_public).transpose();
        let namespace =
            namespace.map_err(|reason| bad_request(&format!("invalid namespace: {reason}")))?;
        Ok(RollbackLimit { namespace, group: self.group.clone() })
    }
}

/// Returns the error for a request that selects nothing. Without `kind`, the history is missing.
fn nothing_selected(kind: &str, text: &str) -> EarlyResponse {
    let response = change_error(StatusCode::NOT_FOUND, 0, text);
    Box::new(response.with_default_code().with_detail("kind", kind))
}

fn selection_error(error: &SelectionError) -> EarlyResponse {
    let text = error.to_string();
    match error {
        SelectionError::NoHistory(_) => nothing_selected("no_history", &text),
        SelectionError::Absent { .. } => nothing_selected("absent", &text),
        SelectionError::Trimmed { .. } => nothing_selected("trimmed", &text),
        SelectionError::Unreadable => change_failed(&OperationError::History),
        SelectionError::Target(_) => bad_request(&text),
    }
}

fn outdated(part: u64) -> EarlyResponse {
    let text = "the config has changed since the plan was made; plan the rollback again";
    change_error(StatusCode::CONFLICT, part, text)
}

/// A valid request, with the change that it undoes.
pub(super) struct ParsedRollback {
    pub(super) body: RollbackRequest,
    target: RollbackTarget,
    /// The selected entries. They have not been authorized yet.
    pub(super) entries: Vec<Arc<HistoryEntry>>,
    /// Number of configs outside the selected namespace and group.
    pub(super) skipped: usize,
    pub(super) source: WriteSource,
    pub(super) mode: WriteMode,
}

impl ParsedRollback {
    /// Finds the history entries. Returns `None` if the config already has the requested content.
    pub(super) async fn new(
        request: &NativeRequest,
        body: RollbackRequest,
    ) -> NativeResult<Option<Self>> {
        let limit = body.limit()?;
        let Some(target) = body.target(request).await? else { return Ok(None) };
        let found = rollback::find(&request.app.node, target, request.app.deadline()).await;
        let entries = found.map_err(|failure| change_failed(&failure))?;
        let source = WriteSource {
            user: request.caller().author_name(Some(body.user.clone())),
            ip: request.author_address(),
            note: read_note(body.note.as_deref()),
        };
        let mode = WriteMode::from_dry_run(body.dry_run);
        let mut parsed = Self { body, target, entries, skipped: 0, source, mode };
        // The note is the rollout's reason, which its reviewers read.
        if parsed.body.request_approval && parsed.source.note.is_empty() {
            let verb = if parsed.body.redeliver.is_some() { "Redeliver" } else { "Roll back" };
            parsed.source.note = format!("{verb} {}", parsed.subject());
        }
        if parsed.body.redeliver.is_none() {
            parsed.select(request.caller(), &limit)?;
        }
        Ok(Some(parsed))
    }

    /// Keeps the changes to configs within the limit, and fails if that removes all entries.
    fn select(&mut self, caller: &Caller, limit: &RollbackLimit) -> NativeResult<()> {
        let all = std::mem::take(&mut self.entries);
        let formal = all.iter().filter(|entry| entry.gray_name().is_none()).cloned();
        let (selected, outside): (Vec<_>, Vec<_>) = formal.partition(|it| limit.includes(&it.key));
        self.entries = selected;
        self.skipped = outside.len();
        if all.is_empty() || !self.entries.is_empty() {
            return Ok(());
        }
        // Otherwise, the error would tell where another team has made a change.
        let hidden = all.iter().filter(|entry| !caller.can_list_masked(&entry.key)).cloned();
        caller.authorize_all::<Write, _>(hidden.collect()).map_err(Denied::redacted)?;
        let subject = self.subject();
        if outside.is_empty() {
            let listed = all.iter().find(|entry| caller.can_list_masked(&entry.key));
            let name = listed.map(|entry| entry.key.parts().join("/"));
            let example = name.map(|it| format!(", such as one of {it}"));
            let text = format!(
                "{subject} changed only gray releases{}, which cannot be rolled back. Start or stop \
                 the release instead",
                example.unwrap_or_default()
            );
            return Err(nothing_selected("gray_release", &text));
        }
        let example = outside.iter().find(|entry| caller.can_list_masked(&entry.key));
        let example = example.map(|entry| format!(", such as {}", entry.key.parts().join("/")));
        let text = format!(
            "{subject} changed nothing in {}. Its changes are elsewhere{}. Nothing was reverted",
            limit.describe(),
            example.unwrap_or_default()
        );
        Err(nothing_selected("outside_limit", &text))
    }

    fn subject(&self) -> String {
        match self.target {
            RollbackTarget::Revision(revision) => format!("revision {revision}"),
            RollbackTarget::Record(id) => format!("history entry {id}"),
        }
    }

    /// Returns whether the request names a version, with which no later change conflicts.
    pub(super) const fn restores_version(&self) -> bool {
        self.body.to_revision.is_some()
    }

    pub(super) const fn options(&self) -> UndoOptions<'_> {
        // A config's last change has no later one to overwrite, and undoing its creation deletes it.
        let force = self.restores_version() || self.body.force && self.body.config.is_none();
        UndoOptions {
            target: self.target,
            force,
            skipped: self.skipped,
            keeps_gray_withdrawn: self.body.keep_gray_withdrawn,
            source: &self.source,
        }
    }

    /// Returns the publishes that redeliver a revision. The caller may write all of them.
    pub(super) async fn redelivery(
        &self,
        request: &NativeRequest,
        revision: Revision,
    ) -> NativeResult<Vec<ChangeItem>> {
        check_author(&self.source).map_err(|it| self.error_response(it))?;
        let items = redelivery::plan(&request.app.node, request.caller(), revision, &self.source);
        let items = items.await.map_err(|it| self.error_response(it))?;
        if items.is_empty() {
            let text = format!(
                "cannot redeliver {}: its configs must be unchanged since, be unencrypted, and keep \
                 their values with a newline appended. Restart the clients instead",
                self.subject()
            );
            return Err(change_error(StatusCode::CONFLICT, 0, &text));
        }
        Ok(items)
    }

    /// Returns the revisions that the configs of `items` must have.
    pub(super) fn expected(&self, items: &[ChangeItem]) -> NativeResult<Vec<ExpectedRevision>> {
        let Some(revision) = self.body.expected_revision else {
            return plan::read_expected(self.body.expected.clone(), items);
        };
        let revision = (revision > 0).then_some(Revision(revision));
        Ok(items.iter().map(|it| ExpectedRevision { key: it.key().clone(), revision }).collect())
    }

    /// Returns the error for the change at `part`, whose config does not have its expected revision.
    pub(super) fn outdated(&self, part: u64) -> EarlyResponse {
        if self.body.expected_revision.is_none() {
            return outdated(part);
        }
        let text = "the config does not have expectedRevision; read it again";
        change_error(StatusCode::CONFLICT, part, text)
    }

    pub(super) fn error_response(&self, error: impl Into<RolloutError>) -> EarlyResponse {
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
        let effect = match self.target {
            _ if self.body.config.is_some() => return outdated(part),
            RollbackTarget::Revision(_) => "overwrite the later change",
            RollbackTarget::Record(_) => "restore the content that this entry shows",
        };
        let text = format!("the config changed after {subject}; use force to {effect}");
        change_error(StatusCode::CONFLICT, part, &text)
    }
}
