//! Plans a point-in-time restore, and applies one batch of it.

use std::collections::BTreeSet;

use hyper::StatusCode;
use quorate_core::command::{ChangeItem, ExpectedRevision, WriteSource};
use quorate_core::key::{Group, NamespaceId};
use quorate_core::time::{LogTime, Revision};

use super::write::{self, ApprovalRequest};
use crate::api::http::native::changes::errors::{change_error, change_failed};
use crate::api::http::native::pipeline::reply::{Json, NativeResult, bad_request, ok};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::native::pipeline::write_query::WriteQuery;
use crate::api::http::native::policy::emergency;
use crate::api::http::native::rollouts;
use crate::api::http::request::body;
use crate::api::http::response::EarlyResponse;
use crate::api::http::response::error_code::WithErrorCode;
use crate::api::native_types::cluster::HexId;
use crate::api::native_types::restore::{
    RestorePart, RestorePlanReport, RestorePlanRequest, RestoreRequest, RestoreResult, RestoreRow,
    UnknownRow,
};
use crate::api::params;
use crate::api::state::App;
use crate::auth::Write;
use crate::codec::json_body;
use crate::domain::config::atomic_changes::{ChangeOptions, MAX_PARTS};
use crate::domain::config::masking::rejection::UnreadableParts;
use crate::domain::config::restore::past_state::{InvalidTarget, RestoreTarget};
use crate::domain::config::restore::plan::{RestorePlan, RestoreScope};
use crate::domain::config::restore::{self, RestoreBatchError, RestoreItem, VersionOrigin};
use crate::domain::config::{
    Consistency, await_consistency, check_author, check_fields, read_note,
};
use crate::domain::operation::error::OperationError;
use crate::domain::operation::propose::WriteMode;
use crate::domain::rollout::error::RolloutError;

/// Waits until this node has every acknowledged write, so that a plan misses none.
async fn catch_up(app: &App) -> NativeResult<()> {
    let caught_up = await_consistency(&app.node, Consistency::Linearizable, app.deadline()).await;
    caught_up.map_err(|failure| change_failed(&failure))
}

/// Plans a point-in-time restore.
pub(crate) async fn plan(request: NativeRequest) -> NativeResult<Json<RestorePlanReport>> {
    let caller = request.caller().clone();
    let RestorePlanRequest { namespace, all, group, revision, time, prune } = request.json()?;
    if namespace.is_some() == all {
        return Err(bad_request("specify exactly one of namespace and all"));
    }
    let target = match (revision, time) {
        (Some(revision), None) => RestoreTarget::Revision(Revision(revision)),
        (None, Some(time)) => RestoreTarget::Time(LogTime(time)),
        _ => return Err(bad_request("specify exactly one of revision and time")),
    };
    let namespace = namespace.as_deref().map(NamespaceId::parse_or_public).transpose();
    let namespace =
        namespace.map_err(|reason| bad_request(&format!("invalid namespace: {reason}")))?;
    if let Some(Err(reason)) = group.as_deref().map(Group::parse) {
        return Err(bad_request(&format!("invalid group: {reason}")));
    }
    if let Some(namespace) = &namespace {
        caller.authorize_namespace(namespace.as_str())?;
    }
    catch_up(&request.app).await?;
    let scope = RestoreScope { namespace, group, prunes: prune };
    let planned = request.scan(move |app, cancellation| {
        restore::plan_on(&app.node, &caller, &scope, target, cancellation)
            .map(|it| render(it, app.node.cluster_id().map(HexId)))
    });
    let plan = planned.await?.map_err(|reason| target_error(&reason))?;
    request.reply(&plan)
}

/// Rejects a target, with the range of times or revisions to use instead.
fn target_error(error: &InvalidTarget) -> EarlyResponse {
    let (kind, first, last) = match error {
        InvalidTarget::FutureRevision { latest, .. } => ("future_revision", None, Some(latest.0)),
        InvalidTarget::FutureTime { now, .. } => ("future_time", None, Some(now.0)),
        InvalidTarget::BeforeHistory { start, .. } => ("before_history", Some(start.0), None),
        InvalidTarget::AmbiguousTime { first, last } => {
            ("ambiguous_time", Some(first.0), Some(last.0))
        }
        InvalidTarget::LostInClusterRestore { last, .. } => ("lost_revision", None, Some(last.0)),
    };
    let mut response =
        bad_request(&error.to_string()).with_default_code().with_detail("kind", kind);
    for (name, bound) in [("first", first), ("last", last)] {
        if let Some(bound) = bound {
            response = response.with_detail(name, &bound.to_string());
        }
    }
    Box::new(response)
}

fn render(plan: RestorePlan, cluster_id: Option<HexId>) -> RestorePlanReport {
    let changes = plan.changes.into_iter();
    let unknown = plan.unknown.into_iter();
    RestorePlanReport {
        revision: plan.revision.0,
        time: plan.last_change.map(|time| time.0),
        current_revision: plan.current_revision.0,
        is_complete: plan.revision >= plan.complete_from,
        complete_from: plan.complete_from.0,
        omits_unreadable: plan.omits_unreadable,
        changes: changes.map(|(key, change)| RestoreRow { name: (&key).into(), change }).collect(),
        unknown: unknown.map(|(key, reason)| UnknownRow { name: (&key).into(), reason }).collect(),
        created_later: plan.created_later.iter().map(Into::into).collect(),
        dubbo: plan.dubbo.iter().map(Into::into).collect(),
        unchanged: plan.unchanged,
        omissions: plan.omissions,
        cluster_id,
    }
}

/// The reason one of a request's changes is invalid.
#[derive(Debug, thiserror::Error)]
enum RestorePartError {
    #[error(transparent)]
    Param(#[from] params::ParamError),
    #[error("specify at most one of version and absent")]
    Both,
    #[error(transparent)]
    ContentType(#[from] params::UnknownConfigType),
    #[error("the config appears more than once in changes")]
    Repeated,
}

fn read_part(part: RestorePart, query: &WriteQuery) -> Result<RestoreItem, RestorePartError> {
    let key = params::checked_key(query.namespace(&part.namespace), &part.data_id, &part.group)?;
    let origin = match (part.version, part.absent) {
        (Some(_), true) => return Err(RestorePartError::Both),
        (Some(version), false) => {
            params::config_type(&version.r#type)?;
            params::content(&version.content)?;
            VersionOrigin::Backup(Some(version))
        }
        (None, true) => VersionOrigin::Backup(None),
        (None, false) => VersionOrigin::History,
    };
    let revision = (part.expected_revision > 0).then_some(Revision(part.expected_revision));
    Ok(RestoreItem { expected: ExpectedRevision { key, revision }, origin })
}

fn read_parts(parts: Vec<RestorePart>, query: &WriteQuery) -> NativeResult<Vec<RestoreItem>> {
    if !(1..=MAX_PARTS).contains(&parts.len()) {
        return Err(bad_request(&format!("changes must have between 1 and {MAX_PARTS} entries")));
    }
    let mut keys = BTreeSet::new();
    let read = |(position, part)| {
        let item = read_part(part, query).and_then(|item| {
            let is_new = keys.insert(item.expected.key.clone());
            is_new.then_some(item).ok_or(RestorePartError::Repeated)
        });
        item.map_err(|error| change_error(StatusCode::BAD_REQUEST, position, &error.to_string()))
    };
    (1..).zip(parts).map(read).collect()
}

fn batch_error(error: &RestoreBatchError) -> EarlyResponse {
    let (status, part) = match error {
        RestoreBatchError::Target(error) => return target_error(error),
        RestoreBatchError::Changed { part, .. } | RestoreBatchError::Unknown { part, .. } => {
            (StatusCode::CONFLICT, *part)
        }
        RestoreBatchError::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, 0),
    };
    change_error(status, part, &error.to_string())
}

/// Applies one batch of a restore.
pub(crate) async fn apply(request: NativeRequest) -> NativeResult<Json<RestoreResult>> {
    let app = &request.app;
    let caller = request.caller();
    let query = WriteQuery::parse(&request.parts).map_err(bad_request)?;
    let bytes = request.shared_body();
    let batch = body::parse_write(bytes.len(), move || {
        json_body::parse::<RestoreRequest>(&bytes).map_err(|it| bad_request(&it.to_string()))
    });
    let batch = batch.await?;
    if batch.request_approval && batch.emergency.is_some() {
        return Err(bad_request("specify at most one of requestApproval and emergency"));
    }
    let revision = Revision(batch.revision);
    let note = Some(read_note(batch.note.as_deref())).filter(|note| !note.is_empty());
    let source = WriteSource {
        user: caller.author_name(batch.user),
        ip: request.author_address(),
        note: note.unwrap_or_else(|| format!("Restore to revision {revision}")),
    };
    check_author(&source).map_err(|failure| bad_request(&failure.to_string()))?;
    let items = caller.authorize_all(read_parts(batch.changes, &query)?)?;
    let expected: Vec<_> = items.iter().map(|item: &RestoreItem| item.expected.clone()).collect();
    let actor = request.actor();
    let keys = expected.iter().map(|expected| &expected.key);
    let emergency = emergency::authorize(caller, &actor, batch.emergency.as_deref(), keys)?;
    catch_up(app).await?;
    let author = source.clone();
    let built =
        request.scan(move |app, _| restore::build_batch(&app.node, revision, items, &source));
    let changes = built.await?.map_err(|error| batch_error(&error))?;
    for (position, change) in (1..).zip(&changes) {
        if let ChangeItem::Publish(publish) = change
            && let Err(failure) = check_fields(&publish.metadata, &publish.source)
        {
            return Err(change_error(StatusCode::BAD_REQUEST, position, &failure.to_string()));
        }
    }
    let items = caller.authorize_all::<Write, _>(changes)?;
    let unreadable = UnreadableParts::of(caller, &items);
    let mode = WriteMode::from_dry_run(batch.dry_run);
    let result = if batch.request_approval {
        let attaches = batch.attach;
        let approval = ApprovalRequest {
            items: items.into(),
            expected: expected.clone(),
            author,
            attaches,
            mode,
        };
        write::for_approval(&request, approval).await
    } else {
        let options =
            ChangeOptions { expected: expected.clone(), emergency, mode, ..Default::default() };
        write::directly(&request, items, options, None).await.map_err(RolloutError::Failed)
    };
    let result = result.map_err(|error| {
        let error = write::restrict(error, &unreadable);
        if let RolloutError::Failed(failure) = &error {
            return write_error(app, failure, &expected);
        }
        rollouts::rollout_error(&error)
    })?;
    Ok(ok(&RestoreResult {
        revision: result.revision.unwrap_or_default(),
        changes: result.changes,
        rollout: result.rollout,
        required_approvals: result.required_approvals,
        warnings: result.warnings,
    }))
}

fn write_error(
    app: &App,
    failure: &OperationError,
    expected: &[ExpectedRevision],
) -> EarlyResponse {
    if !matches!(failure, OperationError::CasMismatch { .. }) {
        return change_failed(failure);
    }
    // The reply does not name the conflicting config, but this node has now applied that change.
    match restore::find_conflict(&app.node, expected) {
        Some(conflict) => batch_error(&conflict),
        None => {
            let text = "a config changed after the restore was planned; plan it again";
            change_error(StatusCode::CONFLICT, 0, text)
        }
    }
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn plan() -> OperationSpec {
        OperationSpec::new(
            Tag::Changes,
            "planRestore",
            "Plan a point-in-time restore of the configs that the caller may read",
        )
        .body::<RestorePlanRequest>()
        .response(200, "The plan. Nothing was written.")
    }

    pub(crate) fn apply() -> OperationSpec {
        OperationSpec::new(
            Tag::Changes,
            "applyRestore",
            "Apply one batch of a restore plan atomically",
        )
        .param(Param::default_namespace())
        .body::<RestoreRequest>()
        .response(200, "The changes were applied, or a rollout was created for them")
        .response(
            409,
            "A config has changed since the plan, its version is unknown, or a policy or a \
             running rollout blocks the change",
        )
        .response(413, "The changes exceed the size of one transaction")
    }
}
