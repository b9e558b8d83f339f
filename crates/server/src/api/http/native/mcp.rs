//! Quorate's own routes for MCP servers: tool diffs and small updates. They are described in
//! `docs/openapi.json`.

use std::fmt::Display;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::body::Body;
use hyper::http::request::Parts;
use quorate_core::command::WriteSource;
use quorate_core::key::NamespaceId;
use serde::Serialize;
use serde_json::{Value, json};

use crate::api::http::audit_subject::AuditSubject;
use crate::api::http::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::nacos::config::publish_options::{InvalidOption, freshness};
use crate::api::http::native::write_query::WriteQuery;
use crate::api::http::request_sender::Client;
use crate::api::http::response::{
    EarlyResponse, PLAIN_JSON, Response, json as json_response, set_revision,
};
use crate::api::http::stale_header::mark_if_stale;
use crate::api::http::{body, client_address};
use crate::api::native_types::mcp::{McpUpdateAction, McpUpdateRequest, McpUpdateResult};
use crate::api::state::{App, ScanError};
use crate::auth::{AiName, Allowed, Read};
use crate::codec::bounded_json::parse_measured;
use crate::codec::form::{Form, FormError, FormParams};
use crate::domain::ai::changes::{AiWrite, AiWritten, PolicyPath};
use crate::domain::ai::documents::shortened;
use crate::domain::ai::error::AiError;
use crate::domain::ai::mcp::query;
use crate::domain::ai::mcp::update::{self, VersionUpdate};
use crate::domain::ai::registry::AiRegistry;
use crate::domain::ai::tool_diff::{ToolsDiff, compare_tools};
use crate::domain::config::{await_consistency, read_note};

/// Maximum size of an update, which has only names and a note.
const MAX_UPDATE_BYTES: usize = 16 << 10;

/// The routes of this module.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NativeMcpRoute {
    /// `GET /quorate/v1/mcp/diff`: compares the tools of two versions.
    Diff,
    /// `POST /quorate/v1/mcp/update`: promotes, enables or disables a version or a tool.
    Update,
}

#[derive(Serialize)]
struct VersionDiff {
    namespace: String,
    name: String,
    from: String,
    to: String,
    #[serde(flatten)]
    diff: ToolsDiff,
}

/// Handles a request to any `NativeMcpRoute`.
pub(crate) async fn handle<B>(
    app: App,
    client: Client,
    route: NativeMcpRoute,
    parts: Parts,
    body: B,
) -> Response
where
    B: Body<Data = Bytes> + Unpin,
{
    let buffered = match body::read(&app, body, parts.uri.path()).await {
        Ok(buffered) => buffered,
        Err(rejection) => return *rejection,
    };
    let bytes = &buffered.bytes;
    if bytes.len() > MAX_UPDATE_BYTES {
        let text = format!("the request body exceeds the limit of {MAX_UPDATE_BYTES} bytes");
        return *failed(AiError::TooLarge(text));
    }
    let revision_before = app.node.store().revision();
    let (result, revision) = match route {
        NativeMcpRoute::Diff => (diff(&app, &client, &parts).await, revision_before),
        NativeMcpRoute::Update => {
            (change(&app, &client, &parts, bytes).await, app.node.store().revision())
        }
    };
    let mut response = result.unwrap_or_else(|rejection| *rejection);
    AuditSubject::attach(AuditSubject::from_body(&client, bytes), &mut response);
    set_revision(response.headers_mut(), revision);
    mark_if_stale(&app.node, response.headers_mut());
    response
}

fn error_response(status: StatusCode, text: &str) -> Response {
    json_response(status, &PLAIN_JSON, &json!({"error": text}))
}

pub(super) fn bad_request(reason: &dyn Display) -> EarlyResponse {
    Box::new(error_response(StatusCode::BAD_REQUEST, &shortened(&reason.to_string())))
}

pub(super) fn failed(error: AiError) -> EarlyResponse {
    let response = error_response(error.status(), &error.client_message());
    Box::new(match error {
        AiError::Denied(denied) => return denied.into(),
        AiError::Failed(failure) => response.with_code_of(&failure),
        AiError::NotFound(part, _) => {
            response.with_code(ApiErrorCode::NotFound).with_detail("kind", part.as_str())
        }
        AiError::TooLarge(_) => response.with_code(ApiErrorCode::TooLarge),
        AiError::Malformed { .. } => response.with_code(ApiErrorCode::InvalidContent),
        AiError::NameExists(_) | AiError::VersionExists(_) => {
            response.with_code(ApiErrorCode::AlreadyExists)
        }
        AiError::Blocked { failure, .. } => response.with_code_of(&failure),
        AiError::NotRequested(_) => response.with_code(ApiErrorCode::Conflict),
        AiError::Contended(_) => response.with_code(ApiErrorCode::Overloaded),
        AiError::Missing(_) | AiError::Invalid(_) => response,
    })
}

fn server_name(namespace: &str, name: &str) -> Result<AiName, EarlyResponse> {
    let namespace = NamespaceId::parse_or_public(namespace)
        .map_err(|reason| bad_request(&format!("invalid namespace: {reason}")))?;
    if name.trim().is_empty() {
        return Err(bad_request(&"`name` is required: give the name of an MCP server"));
    }
    Ok(AiName::new(namespace, name))
}

async fn diff(app: &App, client: &Client, parts: &Parts) -> Result<Response, EarlyResponse> {
    let malformed = |_: FormError| bad_request(&"the query string is malformed");
    let query = FormParams::parse(parts.uri.query().unwrap_or_default(), Form::None);
    let query = query.map_err(malformed)?;
    let text = |name| query.first(name).map(Option::unwrap_or_default).map_err(malformed);
    let namespace = query.namespace("namespace").map_err(malformed)?.unwrap_or_default();
    let name = client.caller.authorize(server_name(&namespace, &text("name")?)?)?;
    let [from, to] =
        [text("from")?, text("to")?].map(|it| Some(it.into_owned()).filter(|it| !it.is_empty()));
    if from.is_none() && to.is_none() {
        return Err(bad_request(&"`from` or `to` is required: give a version to compare"));
    }
    let consistency = freshness(&query).map_err(|reason| match reason {
        InvalidOption::Malformed(reason) => malformed(reason),
        InvalidOption::Value(text) => bad_request(&text),
    })?;
    let synced = await_consistency(&app.node, consistency, app.deadline()).await;
    synced.map_err(|failure| failed(failure.into()))?;
    let compared = app.scan_documents(move |app, _| {
        let diff = compare_versions(&app.ai, &name, from.as_deref(), to.as_deref());
        diff.map(|diff| json_response(StatusCode::OK, &PLAIN_JSON, &diff)).map_err(failed)
    });
    compared.await.map_err(|reason| {
        let status = match reason {
            ScanError::Overloaded => StatusCode::SERVICE_UNAVAILABLE,
            ScanError::Internal => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Box::new(error_response(status, &reason.to_string()))
    })?
}

fn compare_versions(
    ai: &AiRegistry,
    name: &Allowed<Read, AiName>,
    from: Option<&str>,
    to: Option<&str>,
) -> Result<VersionDiff, AiError> {
    let (old, new) = (query::get(ai, name, from)?, query::get(ai, name, to)?);
    let [before, after] = [&old, &new].map(|detail| {
        detail.tools.as_ref().map_or(Ok(Value::Null), |tools| tools.parse().map(Value::Object))
    });
    Ok(VersionDiff {
        namespace: name.namespace().as_str().to_owned(),
        name: name.name().to_owned(),
        diff: compare_tools(&before?, &after?),
        from: old.version,
        to: new.version,
    })
}

async fn change(
    app: &App,
    client: &Client,
    parts: &Parts,
    bytes: &[u8],
) -> Result<Response, EarlyResponse> {
    let query = WriteQuery::parse(parts).map_err(|reason| bad_request(&reason))?;
    let McpUpdateRequest {
        namespace,
        name,
        version,
        action,
        tool,
        note,
        request_approval,
        emergency,
    } = parse_measured(bytes).map_err(|error| bad_request(&error))?;
    let allowed = client.caller.authorize(server_name(query.namespace(&namespace), &name)?)?;
    let is_enabled = action == McpUpdateAction::Enable;
    let update = match (action, tool.as_deref()) {
        (McpUpdateAction::SetLatest, None) if version.is_some() => VersionUpdate::MakeLatest,
        (McpUpdateAction::SetLatest, _) => {
            return Err(bad_request(&"the action set_latest needs `version`, and takes no `tool`"));
        }
        (_, None) => VersionUpdate::SetEnabled(is_enabled),
        (_, Some(tool)) => VersionUpdate::SetToolEnabled { tool, is_enabled },
    };
    let source = WriteSource {
        user: client.caller.author_name(None),
        ip: client_address::author_address(client, &parts.headers),
        note: read_note(note.as_deref()),
    };
    let actor = client_address::actor(app, client, &parts.headers);
    let path = PolicyPath::authorize(&client.caller, actor, &allowed, request_approval, emergency)
        .map_err(failed)?;
    let write = AiWrite { name: &allowed, source: &source, path: &path, deadline: app.deadline() };
    let AiWritten { output: version, rollout } =
        update::update(&app.ai, write, version.as_deref(), update).await.map_err(failed)?;
    let namespace = allowed.namespace().as_str().to_owned();
    Ok(json_response(
        StatusCode::OK,
        &PLAIN_JSON,
        &McpUpdateResult { namespace, name, version, rollout },
    ))
}
