//! The routes for namespace policies: what applies to a config, validation of a draft, and freezes.
//! They are described in `docs/openapi.json`.

mod report;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::body::Body;
use hyper::http::request::Parts;
use quorate_core::command::WriteSource;
use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::model::policy::{POLICY_DATA_ID, POLICY_GROUP};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use self::report::{DraftReport, PolicyReport};
use crate::api::http::audit_subject::AuditSubject;
use crate::api::http::error_code::WithErrorCode;
use crate::api::http::nacos::config::publish_options::{InvalidOption, freshness};
use crate::api::http::native::write_query::WriteQuery;
use crate::api::http::request_sender::Client;
use crate::api::http::response::{
    EarlyResponse, PLAIN_JSON, Response, json as json_response, set_default_revision, set_revision,
};
use crate::api::http::stale_header::mark_if_stale;
use crate::api::http::{body, client_address};
use crate::api::native_types::policy::{FreezeRequest, FreezeResult, StoredFreeze};
use crate::api::params;
use crate::api::state::App;
use crate::auth::Caller;
use crate::codec::bounded_json::parse_measured;
use crate::codec::date::iso8601;
use crate::codec::form::{Form, FormError, FormParams};
use crate::codec::time::rfc3339_ms;
use crate::domain::config::freezes::{self, AddedFreeze, NewFreeze};
use crate::domain::config::{await_consistency, read_note};
use crate::domain::operation::error::OperationError;
use crate::domain::operation::query_snapshot::QuerySnapshot;
use crate::domain::safe_changes::policy::fields::InvalidPolicy;
use crate::domain::safe_changes::policy::stored::NamespacePolicy;
use crate::platform::work_queue::{SMALL_MEMORY, WORK_QUEUE, WorkClass};

/// The routes of this module.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PolicyRoute {
    /// `GET /quorate/v1/policy`: reports the requirements of a namespace's policy.
    Show,
    /// `POST /quorate/v1/policy/check`: validates an unpublished policy.
    Check,
    /// `POST /quorate/v1/freezes`: adds a freeze to a namespace's policy.
    Freeze,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PolicyDraft {
    #[serde(default)]
    namespace: String,
    content: String,
}

/// Handles a request to any `PolicyRoute`.
pub(crate) async fn handle<B>(
    app: App,
    client: Client,
    route: PolicyRoute,
    parts: Parts,
    body: B,
) -> Response
where
    B: Body<Data = Bytes> + Unpin,
{
    let buffered = match body::read_json(&app, body, parts.uri.path()).await {
        Ok(buffered) => buffered,
        Err(rejection) => return *rejection,
    };
    let (bytes, subject) = (&buffered.bytes, AuditSubject::from_body(&client, &buffered.bytes));
    let result = match route {
        PolicyRoute::Show => show(&app, &client, &parts).await,
        PolicyRoute::Check => {
            let (app, caller, bytes) = (app.clone(), client.caller.clone(), bytes.clone());
            let job = WORK_QUEUE.run(WorkClass::Draft, bytes.len(), SMALL_MEMORY, move || {
                check(&app, &caller, &bytes)
            });
            job.await.unwrap_or_else(|error| Err(failed(&error.into())))
        }
        PolicyRoute::Freeze => freeze(&app, &client, &parts, bytes).await,
    };
    let mut response = result.unwrap_or_else(|rejection| *rejection);
    AuditSubject::attach(subject, &mut response);
    set_default_revision(response.headers_mut(), app.node.store().revision());
    mark_if_stale(&app.node, response.headers_mut());
    response
}

fn ok(body: &impl Serialize) -> Response {
    json_response(StatusCode::OK, &PLAIN_JSON, body)
}

fn error_response(status: StatusCode, text: &str) -> Response {
    json_response(status, &PLAIN_JSON, &json!({"error": text}))
}

fn bad_request(reason: &dyn std::fmt::Display) -> EarlyResponse {
    Box::new(error_response(StatusCode::BAD_REQUEST, &reason.to_string()))
}

fn failed(failure: &OperationError) -> EarlyResponse {
    let text = failure.client_message().unwrap_or_else(|| failure.to_string());
    Box::new(error_response(failure.status(), &text).with_code_of(failure))
}

fn parse_body<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, EarlyResponse> {
    parse_measured(bytes).map_err(|error| bad_request(&error))
}

fn parse_namespace(text: &str) -> Result<NamespaceId, EarlyResponse> {
    NamespaceId::parse_or_public(text)
        .map_err(|reason| bad_request(&format!("invalid namespace: {reason}")))
}

fn parse_key(namespace: &str, group: &str, data_id: &str) -> Result<GroupKey, EarlyResponse> {
    params::checked_key(namespace, data_id, group).map_err(|reason| bad_request(&reason))
}

async fn show(app: &App, client: &Client, parts: &Parts) -> Result<Response, EarlyResponse> {
    let malformed = |_: FormError| bad_request(&"the query string is malformed");
    let query = FormParams::parse(parts.uri.query().unwrap_or_default(), Form::None);
    let query = query.map_err(malformed)?;
    let text = |name| query.first(name).map(Option::unwrap_or_default).map_err(malformed);
    let namespace =
        parse_namespace(&query.namespace("namespace").map_err(malformed)?.unwrap_or_default())?;
    let (group, data_id) = (text("group")?, text("dataId")?);
    let has_key = !group.is_empty() || !data_id.is_empty();
    let key = has_key.then(|| parse_key(namespace.as_str(), &group, &data_id)).transpose()?;
    let consistency = freshness(&query).map_err(|reason| match reason {
        InvalidOption::Malformed(reason) => malformed(reason),
        InvalidOption::Value(text) => bad_request(&text),
    })?;
    client.caller.authorize_namespace(namespace.as_str())?;
    await_consistency(&app.node, consistency, app.deadline()).await.map_err(|it| failed(&it))?;
    let (state, now_ms) = (QuerySnapshot::take(&app.node), app.node.date().0);
    let policy = NamespacePolicy::at(&state, namespace.as_str());
    let report = PolicyReport::new(
        &state,
        namespace.as_str(),
        &policy,
        key.as_ref(),
        &client.caller,
        now_ms,
    );
    let mut response = ok(&report);
    set_revision(response.headers_mut(), state.revision());
    Ok(response)
}

fn check(app: &App, caller: &Caller, bytes: &[u8]) -> Result<Response, EarlyResponse> {
    let PolicyDraft { namespace, content } = parse_body(bytes)?;
    let namespace = parse_namespace(&namespace)?;
    caller.authorize_namespace(namespace.as_str())?;
    let (snapshot, now_ms) = (QuerySnapshot::take(&app.node), app.node.date().0);
    Ok(ok(&DraftReport::new(&snapshot, &namespace, content.as_bytes(), caller, now_ms)))
}

async fn freeze(
    app: &App,
    client: &Client,
    parts: &Parts,
    bytes: &[u8],
) -> Result<Response, EarlyResponse> {
    let query = WriteQuery::parse(parts).map_err(|reason| bad_request(&reason))?;
    let request: FreezeRequest = parse_body(bytes)?;
    let namespace = query.namespace(&request.namespace);
    let key = client.caller.authorize(parse_key(namespace, POLICY_GROUP, POLICY_DATA_ID)?)?;
    let now_ms = app.node.date().0;
    let invalid = |error: InvalidPolicy| {
        let response = bad_request(&format!("invalid freeze: {error}")).with_default_code();
        Box::new(response.with_detail("field", &error.field))
    };
    let stored = stored_freeze(request, now_ms).map_err(invalid)?;
    let freeze = NewFreeze::new(json!(stored), now_ms).map_err(invalid)?;
    let source = WriteSource {
        user: client.caller.author_name(None),
        ip: client_address::author_address(client, &parts.headers),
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
