//! `/quorate/v1/rollouts`: creates, shows and controls rollouts.

mod request;
#[cfg(test)]
mod request_schema;
mod view;

use hyper::StatusCode;
use hyper::http::request::Parts;
use quorate_core::time::Revision;
use serde::Serialize;
use serde_json::json;

use self::request::ParsedAction;
use crate::api::http::nacos::config::publish_options::is_dry_run;
use crate::api::http::native::changes::errors::change_failed;
use crate::api::http::native::pipeline::reply::{
    Json, NativeError, NativeResult, coded_error, ok, scan_failed,
};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::native::pipeline::write_query::WriteQuery;
use crate::api::http::request::{body, precheck};
use crate::api::http::response::audit_subject::AuditSubject;
use crate::api::http::response::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::response::{EarlyResponse, set_revision};
use crate::api::native_types::rollout::{OpenChangeList, OpenChangeRow, RolloutList, RolloutView};
use crate::api::state::App;
use crate::codec::form::{Form, FormParams};
use crate::domain::config::masking::RevealAuditor;
use crate::domain::config::masking::write_check::authorize_comparisons;
use crate::domain::operation::page_timer::PageTimer;
use crate::domain::operation::propose::WriteMode;
use crate::domain::rollout::actions::{ActionContext, RolloutAction, take_action};
use crate::domain::rollout::create::{self, Created};
use crate::domain::rollout::error::RolloutError;
use crate::domain::rollout::open::{self, OpenChange};
use crate::domain::rollout::storage::StoredRollout;
use crate::domain::rollout::{client_addresses, outlook, query, recovery, warnings};

/// Returns the response for a failed operation on a rollout.
pub(super) fn rollout_error(error: &RolloutError) -> EarlyResponse {
    let respond = |status, code| *coded_error(status, code, &error.to_string());
    Box::new(match error {
        RolloutError::NotFound(id) => respond(StatusCode::NOT_FOUND, ApiErrorCode::NotFound)
            .with_detail("kind", "rollout")
            .with_detail("name", &id.to_string()),
        RolloutError::Invalid { field, .. } => {
            NativeError { error: &error.to_string(), change: None, field: Some(field) }
                .to_response(StatusCode::BAD_REQUEST)
                .with_code(ApiErrorCode::InvalidRequest)
                .with_detail("field", field)
        }
        RolloutError::StrategyRequired { namespace, name } => {
            NativeError { error: &error.to_string(), change: None, field: Some("strategy") }
                .to_response(StatusCode::BAD_REQUEST)
                .with_code(ApiErrorCode::InvalidRequest)
                .with_detail("field", "strategy")
                .with_detail("namespace", namespace)
                .with_detail("strategy", name)
        }
        RolloutError::Overlap { id, .. } => respond(StatusCode::CONFLICT, ApiErrorCode::Conflict)
            .with_detail("rollout", &id.to_string()),
        RolloutError::State { .. } => respond(StatusCode::CONFLICT, ApiErrorCode::RolloutState),
        RolloutError::Conflict(_) => respond(StatusCode::CONFLICT, ApiErrorCode::Conflict),
        RolloutError::Limit(_) => {
            respond(StatusCode::TOO_MANY_REQUESTS, ApiErrorCode::QuotaExceeded)
                .with_detail("limit", "rollouts")
        }
        RolloutError::Unreadable(_) => {
            respond(StatusCode::INTERNAL_SERVER_ERROR, ApiErrorCode::Internal)
        }
        RolloutError::Review(_) => respond(StatusCode::FORBIDDEN, ApiErrorCode::PermissionDenied),
        RolloutError::Denied(denied) => return EarlyResponse::from(denied.clone()),
        RolloutError::Failed(failure) => return change_failed(failure),
    })
}

impl From<RolloutError> for EarlyResponse {
    fn from(error: RolloutError) -> Self {
        rollout_error(&error)
    }
}

fn parse_query(parts: &Parts) -> Result<FormParams<'_>, RolloutError> {
    FormParams::parse(parts.uri.query().unwrap_or_default(), Form::None)
        .map_err(|reason| RolloutError::invalid("query", reason.to_string()))
}

/// Returns the `{id}` segment of the path.
fn parse_id(parts: &Parts) -> Result<u64, RolloutError> {
    let mut segments = parts.uri.path().split('/').skip_while(|segment| *segment != "rollouts");
    let id = segments.nth(1).and_then(|segment| segment.parse().ok());
    id.ok_or_else(|| RolloutError::invalid("id", "must be the number of a rollout"))
}

/// Rejects `?dry-run`, which other routes support, and `?dryRun=true`, so that neither results in a
/// write.
fn reject_dry_run(parts: &Parts) -> Result<(), RolloutError> {
    let query = parse_query(parts)?;
    if is_dry_run(&query) != Ok(false) || request::flag(&query, "dryRun")? {
        return Err(RolloutError::invalid(
            "dryRun",
            "is supported only in the body of POST /rollouts and of a revert",
        ));
    }
    Ok(())
}

/// Returns the response to a write, with the rollout as this node has it now.
async fn written(
    request: &NativeRequest,
    status: StatusCode,
    id: u64,
    warnings: Vec<String>,
) -> Result<Json<RolloutView>, RolloutError> {
    let redelivery = recovery::redelivery(&request.app.node, request.caller(), id).await;
    ActionContext::with_current(&request.app.node, request.caller(), |context| {
        Ok(Json::with_status(
            status,
            &RolloutView { redelivery, warnings, ..view::detail(context, &context.find(id)?) },
        ))
    })
}

/// Creates a rollout.
pub(crate) async fn create(mut request: NativeRequest) -> NativeResult<Json<RolloutView>> {
    reject_dry_run(&request.parts)?;
    let buffered = request.take_body();
    let app = &request.app;
    let caller = request.caller().clone();
    let ip = request.author_address();
    let bytes = buffered.bytes.len();
    let query =
        WriteQuery::parse(&request.parts).map_err(|it| RolloutError::invalid("query", it))?;
    let parse = move || Ok(request::new_rollout(&buffered.bytes, &query, &caller, ip)?);
    let new_rollout = body::parse_write(bytes, parse).await?;
    authorize_comparisons(&app.node, request.caller(), &new_rollout.items)?;
    let is_dry_run = new_rollout.is_dry_run;
    let Created { rollout, is_new, warnings } =
        create::create(&app.node, request.caller(), new_rollout, app.deadline()).await?;
    // The request body has config content, which must not reach the audit log.
    let subject = if is_dry_run {
        json!({"namespace": rollout.namespace})
    } else {
        json!({"id": rollout.id})
    };
    let response = if rollout.id == 0 {
        let stored = StoredRollout { rollout, revision: Revision(0), phase_revision: Revision(0) };
        let view = ActionContext::with_current(&app.node, request.caller(), |context| {
            view::detail(context, &stored)
        });
        ok(&RolloutView { actions: Vec::new(), warnings, ..view })
    } else {
        let status = if is_new { StatusCode::CREATED } else { StatusCode::OK };
        written(&request, status, rollout.id, warnings).await?
    };
    Ok(response.audited(audit_subject(
        &request,
        is_dry_run,
        Some(AuditSubject::from_json(&subject)),
    )))
}

pub(crate) async fn abort(request: NativeRequest) -> NativeResult<Json<RolloutView>> {
    act(&request, RolloutAction::Abort).await
}

pub(crate) async fn approve(request: NativeRequest) -> NativeResult<Json<RolloutView>> {
    act(&request, RolloutAction::Approve).await
}

pub(crate) async fn pause(request: NativeRequest) -> NativeResult<Json<RolloutView>> {
    act(&request, RolloutAction::Pause).await
}

pub(crate) async fn promote(request: NativeRequest) -> NativeResult<Json<RolloutView>> {
    act(&request, RolloutAction::Promote).await
}

pub(crate) async fn reject(request: NativeRequest) -> NativeResult<Json<RolloutView>> {
    act(&request, RolloutAction::Reject).await
}

pub(crate) async fn resume(request: NativeRequest) -> NativeResult<Json<RolloutView>> {
    act(&request, RolloutAction::Resume).await
}

pub(crate) async fn revert(request: NativeRequest) -> NativeResult<Json<RolloutView>> {
    act(&request, RolloutAction::Revert).await
}

/// Takes an action on the rollout in the path, and returns the rollout.
async fn act(request: &NativeRequest, action: RolloutAction) -> NativeResult<Json<RolloutView>> {
    let app = &request.app;
    reject_dry_run(&request.parts)?;
    let id = parse_id(&request.parts)?;
    let ip = request.author_address();
    let ParsedAction { action, mode } =
        request::action(id, action, request.body(), request.caller(), ip)?;
    let warnings = if action.action == RolloutAction::Approve {
        warnings::for_reviewer(&app.node, request.caller(), id)
    } else {
        Vec::new()
    };
    let is_dry_run = mode == WriteMode::DryRun;
    take_action(&app.node, &app.rollouts, &action, mode, app.deadline()).await?;
    let response = written(request, StatusCode::OK, id, warnings).await?;
    let subject = AuditSubject::from_body(&request.client, request.body());
    Ok(response.audited(audit_subject(request, is_dry_run, subject)))
}

/// Returns the description of a request that has succeeded.
fn audit_subject(
    request: &NativeRequest,
    is_dry_run: bool,
    subject: Option<AuditSubject>,
) -> Option<AuditSubject> {
    if is_dry_run && precheck::is_declared(&request.parts.headers) {
        Some(AuditSubject::discarded())
    } else {
        subject
    }
}

/// Returns the response to a query, with the revision of the state that it read.
fn queried<T: Serialize>(app: &App, context: ActionContext<'_>, body: &T) -> NativeResult<Json<T>> {
    let mut response = Json::within_budget(app, body)?;
    set_revision(response.headers_mut(), context.state.header().revision);
    Ok(response)
}

/// Lists rollouts.
pub(crate) async fn list(request: NativeRequest) -> NativeResult<Json<RolloutList>> {
    let caller = request.caller().clone();
    let (filter, limit) = {
        let query = parse_query(&request.parts)?;
        (request::filter(&query)?, request::page_size(&query)?)
    };
    let scan = request.scan(move |app, _| {
        ActionContext::with_current(&app.node, &caller, |context| {
            let found = query::list(context.state, context.caller, &filter, limit + 1);
            let rollouts: Vec<_> =
                found.iter().take(limit).map(|it| view::summary(context, it)).collect();
            let next =
                rollouts.last().filter(|_| found.len() > limit).map(|last| last.id.to_string());
            queried(app, context, &RolloutList { rollouts, next })
        })
    });
    scan.await?
}

/// Lists the configs that open rollouts change.
pub(crate) async fn open_changes(request: NativeRequest) -> NativeResult<Json<OpenChangeList>> {
    let caller = request.caller().clone();
    let (namespace, is_local) = {
        let query = parse_query(&request.parts)?;
        (request::namespace(&query)?, query.is("consistency", "local"))
    };
    if !is_local {
        open::catch_up(&request.app.node, request.app.deadline()).await?;
    }
    let scan = request.scan(move |app, _| {
        ActionContext::with_current(&app.node, &caller, |context| {
            let row = |change: OpenChange| OpenChangeRow {
                name: (&change.key).into(),
                operation: change.operation,
                rollout: change.rollout,
                state: change.state,
                may_abort: Some(change.may_abort),
            };
            let found = open::changes(context, namespace.as_ref());
            queried(app, context, &OpenChangeList { changes: found.into_iter().map(row).collect() })
        })
    });
    scan.await?
}

/// Returns one rollout.
pub(crate) async fn show(request: NativeRequest) -> NativeResult<Json<RolloutView>> {
    let app = &request.app;
    let id = parse_id(&request.parts)?;
    let (has_diff, is_revealed) = {
        let query = parse_query(&request.parts)?;
        (request::flag(&query, "diff")?, request::flag(&query, "reveal")?)
    };
    let default = request.parameters()?.default_masking()?;
    let caller = request.caller().clone();
    let rollout = query::find_visible(&app.node, &caller, id, app.deadline()).await?;
    let live = app.rollouts.gates(&app.node, &rollout).await;
    let redelivery = recovery::redelivery(&app.node, &caller, id).await;
    let state = request.snapshot();
    let context = ActionContext::new(&app.node, &state, &caller);
    // The rollout may have advanced while the leader was queried.
    let stored = context.find(id)?;
    let warnings = warnings::for_reviewer(&app.node, &caller, id);
    let mut view = RolloutView { redelivery, warnings, ..view::detail(context, &stored) };
    if let Some(waiting) = &mut view.waiting {
        waiting.after_approval = outlook::after_approval(context, &stored);
    }
    if live.step == stored.rollout.progress.step && !view.state.has_ended() {
        view.gates = client_addresses::gates_shown_to(&caller, &stored.rollout, live.gates);
        view.clients = live.clients;
    }
    let mut progress = view::DiffProgress::default();
    while has_diff && !progress.is_finished(&view) {
        let state = state.clone();
        let caller = caller.clone();
        let actor = is_revealed.then(|| request.actor());
        let turn = app.scan_documents(move |app, cancellation| {
            let context = ActionContext::new(&app.node, &state, &caller);
            let auditor = actor.map(|actor| RevealAuditor { audit: &app.audit, actor });
            let timer = PageTimer::start(cancellation);
            let stored = context.find(id)?;
            let auditor = auditor.as_ref();
            view::add_diffs(context, &stored, auditor, default, &mut view, progress, &timer)
                .map(|progress| (view, progress))
        });
        (view, progress) = turn.await.map_err(scan_failed)??;
    }
    queried(app, context, &view)
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    const NO_REVIEW: &str = "The caller is the author, the caller or the author has no user \
                             account, or access control is not enforced";

    fn id() -> Param {
        Param::integer("id", "ID of the rollout").in_path()
    }

    fn action(operation_id: &'static str, summary: &'static str) -> OperationSpec {
        OperationSpec::new(Tag::Rollouts, operation_id, summary)
            .param(id())
            .optional_body::<request::RolloutActionBody>()
            .response(200, "The rollout after the action")
            .response(404, "The rollout does not exist")
            .response(409, "The rollout's state, a policy or a later change prevents the action")
    }

    pub(crate) fn create() -> OperationSpec {
        OperationSpec::new(
            Tag::Rollouts,
            "createRollout",
            "Create a rollout: a change that is approved, scheduled or staged",
        )
        .param(Param::default_namespace())
        .body::<request::CreateRolloutBody>()
        .response(200, "A dry run, or the existing rollout for a repeated requestId or for attach")
        .response(201, "The pending rollout")
        .response(
            409,
            "A precondition failed, or a policy or another rollout conflicts with the \
             request",
        )
        .response(413, "The changes exceed the size of one transaction")
    }

    pub(crate) fn abort() -> OperationSpec {
        action("abortRollout", "Cancel a pending rollout, or roll back one that has started")
    }

    pub(crate) fn approve() -> OperationSpec {
        action("approveRollout", "Approve another user's pending rollout").response(403, NO_REVIEW)
    }

    pub(crate) fn pause() -> OperationSpec {
        action("pauseRollout", "Hold a rollout at its current step")
    }

    pub(crate) fn promote() -> OperationSpec {
        action("promoteRollout", "Skip the remaining steps and publish to all clients")
    }

    pub(crate) fn reject() -> OperationSpec {
        action("rejectRollout", "Reject another user's pending rollout").response(403, NO_REVIEW)
    }

    pub(crate) fn resume() -> OperationSpec {
        action("resumeRollout", "Continue a paused rollout, or one in a restored cluster")
    }

    pub(crate) fn revert() -> OperationSpec {
        action("revertRollout", "Undo a rollout that completed in the last 72 hours")
    }

    pub(crate) fn list() -> OperationSpec {
        OperationSpec::new(Tag::Rollouts, "listRollouts", "List rollouts, newest first")
            .param(Param::text("namespace", "Namespace ID; all namespaces if omitted"))
            .param(Param::text("group", "Group of a changed config"))
            .param(Param::text("dataId", "Data ID of a changed config"))
            .param(Param::text(
                "state",
                "Comma-separated states. open means pending, running and paused.",
            ))
            .param(Param::bounded(
                "limit",
                (request::DEFAULT_PAGE_SIZE, request::MAX_PAGE_SIZE),
                "Maximum number of rollouts",
            ))
            .param(Param::after())
            .response(200, "The rollouts whose configs the caller may all see")
    }

    pub(crate) fn open_changes() -> OperationSpec {
        OperationSpec::new(
            Tag::Rollouts,
            "listOpenChanges",
            "List the configs that pending, running and paused rollouts change",
        )
        .details("The read is linearizable. Pending rollouts that can no longer start are omitted.")
        .param(
            Param::choice(
                "consistency",
                &["linearizable", "local"],
                "`local` needs no quorum, but may miss a rollout that was just created.",
            )
            .default("linearizable"),
        )
        .param(Param::text("namespace", "Namespace ID; all namespaces if omitted"))
        .response(200, "The changes to the configs that the caller may list")
    }

    pub(crate) fn show() -> OperationSpec {
        OperationSpec::new(
            Tag::Rollouts,
            "getRollout",
            "Get a rollout with its timeline and gate results",
        )
        .param(id())
        .param(Param::flag("diff", "Include the masked diff of each change"))
        .param(Param::flag(
            "reveal",
            "Do not mask the diffs. Requires read permission, and is audited.",
        ))
        .param(Param::mask())
        .response(200, "The rollout")
        .response(404, "The rollout does not exist")
    }
}
