//! The routes for namespace policies: what applies to a config, validation of a draft, and freezes.

pub(crate) mod emergency;
mod report;

use quorate_core::command::WriteSource;
use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::model::policy::{POLICY_DATA_ID, POLICY_GROUP};
use serde::Deserialize;
use serde_json::json;

use self::report::{DraftReport, PolicyReport};
use crate::api::http::nacos::config::publish_options::{InvalidOption, freshness};
use crate::api::http::native::pipeline::reply::{Json, NativeResult, bad_request, failed, ok};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::native::pipeline::write_query::WriteQuery;
use crate::api::http::response::audit_subject::describe_rollout;
use crate::api::http::response::error_code::WithErrorCode;
use crate::api::http::response::set_revision;
use crate::api::native_types::policy::{
    FreezeRequest, FreezeResult, StoredFreeze, UnfreezeRequest, UnfreezeResult,
};
use crate::api::params;
use crate::audit::{AuditEvent, Outcome};
use crate::codec::date::iso8601;
use crate::codec::form::{Form, FormError, FormParams};
use crate::codec::time::rfc3339_ms;
use crate::domain::config::freezes::{self, AddedFreeze, NewFreeze};
use crate::domain::config::{await_consistency, read_note};
use crate::domain::operation::policy_violation::InvalidPolicy;
use crate::domain::operation::query_snapshot::QuerySnapshot;
use crate::domain::policy::stored::NamespacePolicy;
use crate::domain::rollout::unfreeze::{self, Unfreeze, Unfrozen};
use crate::platform::work_queue::{SMALL_MEMORY, WORK_QUEUE, WorkClass};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct PolicyDraft {
    /// Namespace ID. Blank means public.
    #[serde(default)]
    namespace: String,
    /// Content of QUORATE/policy.json.
    content: String,
}

fn parse_namespace(text: &str) -> NativeResult<NamespaceId> {
    NamespaceId::parse_or_public(text)
        .map_err(|reason| bad_request(&format!("invalid namespace: {reason}")))
}

fn parse_key(namespace: &str, group: &str, data_id: &str) -> NativeResult<GroupKey> {
    params::checked_key(namespace, data_id, group)
        .map_err(|reason| bad_request(&reason.to_string()))
}

/// Reports the requirements of a namespace's policy.
pub(crate) async fn show(request: NativeRequest) -> NativeResult<Json<PolicyReport<'static>>> {
    let app = &request.app;
    let malformed = |_: FormError| bad_request("the query string is malformed");
    let query = FormParams::parse(request.query(), Form::None);
    let query = query.map_err(malformed)?;
    let text = |name| query.first(name).map(Option::unwrap_or_default).map_err(malformed);
    let namespace =
        parse_namespace(&query.namespace("namespace").map_err(malformed)?.unwrap_or_default())?;
    let group = text("group")?;
    let data_id = text("dataId")?;
    let has_key = !group.is_empty() || !data_id.is_empty();
    let key = has_key.then(|| parse_key(namespace.as_str(), &group, &data_id)).transpose()?;
    let consistency = freshness(&query).map_err(|reason| match reason {
        InvalidOption::Malformed(reason) => malformed(reason),
        InvalidOption::Value(text) => bad_request(&text),
    })?;
    request.caller().authorize_namespace(namespace.as_str())?;
    await_consistency(&app.node, consistency, app.deadline()).await.map_err(|it| failed(&it))?;
    let state = QuerySnapshot::take(&app.node);
    let now_ms = app.node.date().0;
    let policy = NamespacePolicy::at(&state, namespace.as_str());
    let report = PolicyReport::new(
        &state,
        namespace.as_str(),
        &policy,
        key.as_ref(),
        request.caller(),
        now_ms,
    );
    let mut response = ok(&report);
    set_revision(response.headers_mut(), state.revision());
    Ok(response)
}

/// Validates an unpublished policy.
pub(crate) async fn check(request: NativeRequest) -> NativeResult<Json<DraftReport>> {
    let bytes = request.body().len();
    let job = WORK_QUEUE.run(WorkClass::Draft, bytes, SMALL_MEMORY, move || check_draft(&request));
    job.await.map_err(|error| failed(&error.into()))?
}

fn check_draft(request: &NativeRequest) -> NativeResult<Json<DraftReport>> {
    let app = &request.app;
    let caller = request.caller();
    let PolicyDraft { namespace, content } = request.json()?;
    let namespace = parse_namespace(&namespace)?;
    caller.authorize_namespace(namespace.as_str())?;
    Ok(ok(&DraftReport::new(&app.node, &namespace, content.as_bytes(), caller)))
}

/// Adds a freeze to a namespace's policy.
pub(crate) async fn freeze(request: NativeRequest) -> NativeResult<Json<FreezeResult>> {
    let app = &request.app;
    let query = WriteQuery::parse(&request.parts).map_err(bad_request)?;
    let sent: FreezeRequest = request.json()?;
    let namespace = query.namespace(&sent.namespace);
    let key = request.caller().authorize(parse_key(namespace, POLICY_GROUP, POLICY_DATA_ID)?)?;
    let now_ms = app.node.date().0;
    let invalid = |error: InvalidPolicy| {
        let response = bad_request(&format!("invalid freeze: {error}")).with_default_code();
        Box::new(response.with_detail("field", &error.field))
    };
    let stored = stored_freeze(sent, now_ms).map_err(invalid)?;
    let freeze = NewFreeze::new(json!(stored), now_ms).map_err(invalid)?;
    let source = WriteSource {
        user: request.caller().author_name(None),
        ip: request.author_address(),
        note: read_note(stored.reason.as_deref()),
    };
    let added = freezes::add(&app.node, &key, &freeze, &source, app.deadline()).await;
    let AddedFreeze { revision, is_new_policy, exemptions } = added.map_err(|it| failed(&it))?;
    Ok(ok(&FreezeResult {
        revision: revision.0,
        created_policy: is_new_policy,
        freeze: stored,
        exemptions,
    }))
}

/// Ends the freezes that are in effect, or requests approval for that.
pub(crate) async fn end_freezes(request: NativeRequest) -> NativeResult<Json<UnfreezeResult>> {
    let app = &request.app;
    let caller = request.caller();
    let query = WriteQuery::parse(&request.parts).map_err(bad_request)?;
    let sent: UnfreezeRequest = request.json()?;
    let key = parse_key(query.namespace(&sent.namespace), POLICY_GROUP, POLICY_DATA_ID)?;
    let policy_key = caller.authorize(key.clone())?;
    let reason = sent.emergency.as_deref();
    let emergency = emergency::authorize(caller, &request.actor(), reason, std::iter::once(&key))?;
    let author = WriteSource {
        user: caller.author_name(None),
        ip: request.author_address(),
        note: read_note(sent.note.as_deref()),
    };
    let wanted = Unfreeze { policy_key, includes_scheduled: sent.scheduled, emergency, author };
    let Unfrozen { ended, revision, rollout, warnings } =
        Box::pin(unfreeze::unfreeze(&app.node, caller, &wanted, app.deadline())).await?;
    if let Some(created) = rollout.as_ref().filter(|it| it.is_new) {
        request.audit(AuditEvent {
            action: "rollout create".to_owned(),
            resource: describe_rollout(&app.node, created.rollout.id),
            outcome: Outcome::Done,
            ..AuditEvent::default()
        });
    }
    Ok(ok(&UnfreezeResult {
        revision: revision.0,
        changes: 1,
        removed: ended.removed,
        ended_periods: ended.periods,
        rollout: rollout.map(|it| it.rollout.id),
        warnings,
    }))
}

/// Converts a request to the form that a policy stores, in which a duration becomes an end.
fn stored_freeze(request: FreezeRequest, now_ms: u64) -> Result<StoredFreeze, InvalidPolicy> {
    let FreezeRequest { from, mut until, duration_ms, weekly, utc_offset, reason, namespace: _ } =
        request;
    if let Some(duration_ms) = duration_ms {
        if until.is_some() || weekly.is_some() {
            return Err(InvalidPolicy::new(
                "durationMs",
                "cannot be combined with until or weekly",
            ));
        }
        if duration_ms == 0 {
            return Err(InvalidPolicy::new("durationMs", "must be at least 1"));
        }
        // An invalid `from` is reported when the freeze is validated.
        let start_ms = from.as_deref().and_then(rfc3339_ms).unwrap_or(now_ms);
        until = Some(iso8601(start_ms.saturating_add(duration_ms)));
    }
    // A freeze that starts now stores no start, so that it also holds on a node whose date is
    // slightly behind.
    Ok(StoredFreeze { from, until, weekly, utc_offset, reason })
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn show() -> OperationSpec {
        OperationSpec::new(
            Tag::Policies,
            "getPolicy",
            "Get what a namespace's policy requires, optionally for one config",
        )
        .param(Param::namespace())
        .param(Param::text("group", "Group of the config"))
        .param(Param::text("dataId", "Data ID of the config"))
        .params(Param::consistency())
        .response(200, "The policy's current effect")
    }

    pub(crate) fn check() -> OperationSpec {
        OperationSpec::new(Tag::Policies, "checkPolicy", "Validate a policy without publishing it")
            .body::<PolicyDraft>()
            .response(200, "The result of the validation")
    }

    pub(crate) fn end_freezes() -> OperationSpec {
        OperationSpec::new(
            Tag::Policies,
            "endFreezes",
            "Remove the dated freezes in effect, and end the current period of weekly ones",
        )
        .param(Param::default_namespace())
        .body::<UnfreezeRequest>()
        .response(200, "The freezes have ended, or a rollout awaits approval")
        .response(409, "No freeze is in effect, or the policy is invalid or is being changed")
    }

    pub(crate) fn freeze() -> OperationSpec {
        OperationSpec::new(Tag::Policies, "addFreeze", "Add a freeze to a namespace's policy")
            .param(Param::default_namespace())
            .body::<FreezeRequest>()
            .response(200, "The freeze was added")
            .response(
                409,
                "The policy is invalid, is being changed, or has no rule that a freeze applies \
                 to",
            )
    }
}
