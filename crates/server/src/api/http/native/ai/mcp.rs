//! Quorate's own routes for MCP servers: tool diffs and small updates.

use std::fmt::Display;

use quorate_core::command::WriteSource;
use quorate_core::key::NamespaceId;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::api::http::nacos::config::publish_options::{InvalidOption, freshness};
use crate::api::http::native::pipeline::reply::{
    Json, NativeResult, bad_request, error_response, ok, scan_failed,
};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::native::pipeline::write_query::WriteQuery;
use crate::api::http::response::EarlyResponse;
use crate::api::http::response::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::response::status::ai_status;
use crate::api::native_types::mcp::{McpUpdateAction, McpUpdateRequest, McpUpdateResult};
use crate::auth::{AiName, Allowed, Read};
use crate::codec::form::{Form, FormError, FormParams};
use crate::codec::json_body;
use crate::domain::ai::changes::{AiWrite, AiWritten, PolicyPath};
use crate::domain::ai::documents::{SPECIFICATION_MEMORY, parse_object, shortened};
use crate::domain::ai::error::AiError;
use crate::domain::ai::mcp::model::McpDetail;
use crate::domain::ai::mcp::query;
use crate::domain::ai::mcp::specification::parse_tools;
use crate::domain::ai::mcp::update::{self, VersionUpdate};
use crate::domain::ai::registry::AiRegistry;
use crate::domain::ai::tool_diff::{ToolsDiff, compare_tools};
use crate::domain::config::{await_consistency, read_note};

/// Maximum size of an update, which has only names and a note.
const MAX_UPDATE_BYTES: usize = 16 << 10;

/// The differences between the tools of two versions.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "McpDiff"))]
pub(crate) struct VersionDiff {
    namespace: String,
    name: String,
    from: String,
    to: String,
    #[serde(flatten)]
    diff: ToolsDiff,
}

/// The tools of a version that is not released yet.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct UnreleasedTools {
    #[serde(default)]
    namespace: String,
    name: String,
    version: String,
    /// The tool specification as JSON text. Without it, the version has no tools.
    tools: Option<String>,
}

/// Rejects a body that is too large for an update, which also bounds the memory for parsing it.
pub(crate) fn check_size(request: &NativeRequest) -> NativeResult<()> {
    if request.body().len() > MAX_UPDATE_BYTES {
        let text = format!("the request body exceeds the limit of {MAX_UPDATE_BYTES} bytes");
        return Err(ai_failed(AiError::TooLarge(text)));
    }
    Ok(())
}

/// Returns a 400 error. Its text is shortened, because it can quote the request.
pub(crate) fn invalid(reason: &dyn Display) -> EarlyResponse {
    bad_request(&shortened(&reason.to_string()))
}

pub(crate) fn ai_failed(error: AiError) -> EarlyResponse {
    let response = *error_response(ai_status(&error), &error.client_message());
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

fn server_name(namespace: &str, name: &str) -> NativeResult<AiName> {
    let namespace = NamespaceId::parse_or_public(namespace)
        .map_err(|reason| invalid(&format!("invalid namespace: {reason}")))?;
    if name.trim().is_empty() {
        return Err(invalid(&"`name` is required: give the name of an MCP server"));
    }
    Ok(AiName::new(namespace, name))
}

/// Compares the tools of two versions.
pub(crate) async fn diff(request: NativeRequest) -> NativeResult<Json<VersionDiff>> {
    let app = &request.app;
    let malformed = |_: FormError| invalid(&"the query string is malformed");
    let query = FormParams::parse(request.query(), Form::None);
    let query = query.map_err(malformed)?;
    let text = |name| query.first(name).map(Option::unwrap_or_default).map_err(malformed);
    let namespace = query.namespace("namespace").map_err(malformed)?.unwrap_or_default();
    let name = request.caller().authorize(server_name(&namespace, &text("name")?)?)?;
    let [from, to] =
        [text("from")?, text("to")?].map(|it| Some(it.into_owned()).filter(|it| !it.is_empty()));
    if from.is_none() && to.is_none() {
        return Err(invalid(&"`from` or `to` is required: give a version to compare"));
    }
    let consistency = freshness(&query).map_err(|reason| match reason {
        InvalidOption::Malformed(reason) => malformed(reason),
        InvalidOption::Value(text) => invalid(&text),
    })?;
    let synced = await_consistency(&app.node, consistency, app.deadline()).await;
    synced.map_err(|failure| ai_failed(failure.into()))?;
    let compared = app.scan_documents(move |app, _| {
        let diff = compare_versions(&app.ai, &name, from.as_deref(), to.as_deref());
        diff.map(|diff| ok(&diff)).map_err(ai_failed)
    });
    compared.await.map_err(scan_failed)?
}

fn compare_versions(
    ai: &AiRegistry,
    name: &Allowed<Read, AiName>,
    from: Option<&str>,
    to: Option<&str>,
) -> Result<VersionDiff, AiError> {
    let old = query::get(ai, name, from)?;
    let new = query::get(ai, name, to)?;
    Ok(VersionDiff {
        namespace: name.namespace().as_str().to_owned(),
        name: name.name().to_owned(),
        diff: compare_tools(&stored_tools(&old)?, &stored_tools(&new)?),
        from: old.version,
        to: new.version,
    })
}

fn stored_tools(detail: &McpDetail) -> Result<Value, AiError> {
    detail.tools.as_ref().map_or(Ok(Value::Null), |tools| tools.parse().map(Value::Object))
}

/// Compares the tools of the latest version with those of a version that is not released yet.
pub(crate) async fn diff_draft(request: NativeRequest) -> NativeResult<Json<VersionDiff>> {
    let draft: UnreleasedTools =
        json_body::parse(request.body()).map_err(|error| invalid(&error))?;
    let name = request.caller().authorize(server_name(&draft.namespace, &draft.name)?)?;
    let compared = request.app.scan_documents(move |app, _| {
        compare_draft(&app.ai, &name, draft).map(|diff| ok(&diff)).map_err(ai_failed)
    });
    compared.await.map_err(scan_failed)?
}

fn compare_draft(
    ai: &AiRegistry,
    name: &Allowed<Read, AiName>,
    draft: UnreleasedTools,
) -> Result<VersionDiff, AiError> {
    let latest = query::get(ai, name, None)?;
    let tools = draft.tools.map(|json| parse_tools(json.as_bytes())).transpose()?;
    let tools = tools.map(|json| parse_object("tools", &json, SPECIFICATION_MEMORY)).transpose()?;
    Ok(VersionDiff {
        namespace: name.namespace().as_str().to_owned(),
        name: name.name().to_owned(),
        diff: compare_tools(&stored_tools(&latest)?, &tools.map_or(Value::Null, Value::Object)),
        from: latest.version,
        to: draft.version,
    })
}

/// Promotes, enables or disables a version or a tool.
pub(crate) async fn update(request: NativeRequest) -> NativeResult<Json<McpUpdateResult>> {
    let app = &request.app;
    let query = WriteQuery::parse(&request.parts).map_err(|reason| invalid(&reason))?;
    let McpUpdateRequest {
        namespace,
        name,
        version,
        action,
        tool,
        note,
        request_approval,
        emergency,
    } = json_body::parse(request.body()).map_err(|error| invalid(&error))?;
    let allowed = request.caller().authorize(server_name(query.namespace(&namespace), &name)?)?;
    let is_enabled = action == McpUpdateAction::Enable;
    let update = match (action, tool.as_deref()) {
        (McpUpdateAction::SetLatest, None) if version.is_some() => VersionUpdate::MakeLatest,
        (McpUpdateAction::SetLatest, _) => {
            return Err(invalid(&"the action set_latest needs `version`, and takes no `tool`"));
        }
        (_, None) => VersionUpdate::SetEnabled(is_enabled),
        (_, Some(tool)) => VersionUpdate::SetToolEnabled { tool, is_enabled },
    };
    let source = WriteSource {
        user: request.caller().author_name(None),
        ip: request.author_address(),
        note: read_note(note.as_deref()),
    };
    let actor = request.actor();
    let path =
        PolicyPath::authorize(request.caller(), actor, &allowed, request_approval, emergency)
            .map_err(ai_failed)?;
    let write = AiWrite {
        name: &allowed,
        caller: request.caller(),
        source: &source,
        writer: None,
        path: &path,
        deadline: app.deadline(),
    };
    let AiWritten { output: version, rollout } =
        update::update(&app.ai, write, version.as_deref(), update).await.map_err(ai_failed)?;
    let namespace = allowed.namespace().as_str().to_owned();
    Ok(ok(&McpUpdateResult { namespace, name, version, rollout }))
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn diff() -> OperationSpec {
        OperationSpec::new(
            Tag::Ai,
            "diffMcpVersions",
            "Compare the tools of two versions of an MCP server",
        )
        .param(Param::namespace())
        .param(Param::text("name", "Name of the MCP server").required())
        .param(Param::text(
            "from",
            "Old version, by default the latest. Give at least one of from and to.",
        ))
        .param(Param::text("to", "New version, by default the latest"))
        .params(Param::consistency())
        .response(200, "The tools that differ, sorted by name")
        .response(404, "The MCP server or a version does not exist")
    }

    pub(crate) fn diff_draft() -> OperationSpec {
        OperationSpec::new(
            Tag::Ai,
            "diffMcpDraft",
            "Compare the tools of the latest version with those of an unreleased version",
        )
        .body::<UnreleasedTools>()
        .response(200, "The tools that differ, sorted by name")
        .response(404, "The MCP server does not exist")
        .response(413, "The tools are too large")
    }

    pub(crate) fn update() -> OperationSpec {
        OperationSpec::new(
            Tag::Ai,
            "updateMcpVersion",
            "Promote, enable or disable a version of an MCP server, or enable or disable a tool",
        )
        .param(Param::default_namespace())
        .body::<McpUpdateRequest>()
        .response(200, "The version that was changed")
        .response(404, "The MCP server, the version or the tool does not exist")
        .response(409, "A policy or a running rollout blocks the change")
        .response(413, "The request body exceeds 16 KiB")
    }
}
