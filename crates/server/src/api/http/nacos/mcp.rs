//! The admin and console routes for MCP servers.

mod null_fields;

use bytes::Bytes;
use hyper::body::Body;
use hyper::http::request::Parts;
use serde::Serialize;
use serde_json::Value;

use super::ai_request::{AiRequest, serve, written};
use super::envelope::{ApiError, ApiVersion, PageBody, success};
use crate::api::http::request::sender::Client;
use crate::api::http::response::{Response, budget};
use crate::api::state::App;
use crate::auth::{ActionMarker, AiName, Allowed};
use crate::domain::ai::changes::{AiWrite, AiWritten};
use crate::domain::ai::mcp::list::{self, IgnoredDocument, McpList};
use crate::domain::ai::mcp::save::{McpUpdateOptions, SaveMode, save};
use crate::domain::ai::mcp::specification::{PYTHON_NONE, SentSpecifications};
use crate::domain::ai::mcp::{delete, query};
use crate::domain::config::{Consistency, await_consistency};

/// The routes below `/ai/mcp`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum McpRoute {
    List,
    Get,
    Create,
    Update,
    Delete,
}

/// Handles a request to any `McpRoute`.
pub(in crate::api::http) async fn handle<B>(
    app: App,
    client: Client,
    route: McpRoute,
    parts: Parts,
    body: B,
) -> Response
where
    B: Body<Data = Bytes> + Unpin,
{
    serve(app, client, parts, body, async move |request: &AiRequest| match route {
        McpRoute::List => list(request).await,
        McpRoute::Get => get(request).await,
        McpRoute::Create => {
            let AiWritten { output: id, rollout } = publish(request, SaveMode::Create).await?;
            Ok(written(&id, rollout))
        }
        McpRoute::Update => update(request).await,
        McpRoute::Delete => remove(request).await,
    })
    .await
}

/// Returns an optional parameter, which the Python maintainer SDK sends even if it is not set.
fn optional(request: &AiRequest, name: &str) -> Result<Option<String>, ApiError> {
    Ok(request.text(name)?.filter(|text| text != PYTHON_NONE))
}

/// Authorizes the server that a request names. As in Nacos, an ID takes precedence over a name.
fn authorized_name<A: ActionMarker>(
    request: &AiRequest,
    id: Option<&str>,
) -> Result<Allowed<A, AiName>, ApiError> {
    let caller = &request.client.caller;
    let namespace = request.namespace()?;
    if let Some(id) = id {
        return Ok(query::authorize_id(&request.app.ai, caller, &namespace, id)?);
    }
    let missing = || ApiError::missing("Required parameter 'mcpId' or 'mcpName' is not present");
    let name = request.text("mcpName")?.ok_or_else(missing)?;
    Ok(caller.authorize(AiName::new(namespace, &name))?)
}

#[derive(Serialize)]
struct McpListBody {
    #[serde(flatten)]
    page: PageBody<Value>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ignored: Vec<IgnoredDocument>,
}

async fn list(request: &AiRequest) -> Result<Response, ApiError> {
    let app = &request.app;
    let caller = request.client.caller.clone();
    let namespace = request.namespace()?;
    let filter = request.name_filter("mcpName")?;
    let page = request.page()?;
    // Clients depend on this list, so config searches must not block it.
    let response = app.scan_blocking(&app.service_lists, move |app, _| {
        let McpList { page, ignored } = list::list(&app.ai, &caller, &namespace, &filter, page)?;
        Ok(success(McpListBody {
            page: PageBody::new(page, null_fields::complete_summary),
            ignored,
        }))
    });
    response.await?
}

async fn get(request: &AiRequest) -> Result<Response, ApiError> {
    let app = &request.app;
    let id = optional(request, "mcpId")?;
    let version = optional(request, "version")?;
    let name = authorized_name(request, id.as_deref())?;
    app.require_instance_lists().await?;
    let detail = query::get_by_id(&app.ai, &name, id.as_deref(), version.as_deref())?;
    let has_health = request.flag("withHealth", false)?;
    let bytes = detail.parsed_specification_bytes();
    let render = move || match detail.to_value() {
        Ok(mut value) => {
            if has_health {
                detail.add_health(&mut value);
            }
            success(null_fields::complete_detail(value))
        }
        Err(error) => ApiError::from(error).render(ApiVersion::Admin),
    };
    Ok(budget::with_content(app, bytes, render).await?)
}

async fn update(request: &AiRequest) -> Result<Response, ApiError> {
    let options = McpUpdateOptions {
        make_latest: request.flag("latest", true)?,
        overwrite: request.flag("overwrite", true)?,
        replace_direct: request.flag("overrideExisting", true)?,
    };
    let result = publish(request, SaveMode::Update(options)).await?;
    Ok(written("ok", result.rollout))
}

/// Writes a version and returns the server's ID. A name in the specification takes precedence over
/// `mcpName`.
async fn publish(request: &AiRequest, mode: SaveMode) -> Result<AiWritten<String>, ApiError> {
    let app = &request.app;
    let caller = &request.client.caller;
    let json = |name: &str| -> Result<Option<Bytes>, ApiError> {
        Ok(optional(request, name)?.filter(|json| json.trim() != "null").map(Bytes::from))
    };
    let sent = SentSpecifications {
        namespace: request.namespace()?,
        default_name: request.text("mcpName")?,
        server: json("serverSpecification")?,
        tools: json("toolSpecification")?,
        resources: json("resourceSpecification")?,
        endpoint: json("endpointSpecification")?,
    };
    let specification = sent.parse().await?;
    request.audit(&specification.name, Some(&specification.version));
    let name = caller.authorize(specification.name.clone())?;
    let source = request.write_source()?;
    let writer = request.writer();
    let path = request.policy_path(&name)?;
    let write = AiWrite {
        name: &name,
        caller,
        source: &source,
        writer: Some(&writer),
        path: &path,
        deadline: app.deadline(),
    };
    Ok(save(&app.ai, caller, write, &specification, mode).await?)
}

async fn remove(request: &AiRequest) -> Result<Response, ApiError> {
    let app = &request.app;
    let deadline = request.app.deadline();
    let id = optional(request, "mcpId")?;
    let version = optional(request, "version")?;
    if id.is_some() {
        // The server may have just been created through another node.
        await_consistency(&app.node, Consistency::Linearizable, deadline).await?;
    }
    let name = authorized_name(request, id.as_deref())?;
    let source = request.write_source()?;
    let writer = request.writer();
    request.audit(&name, version.as_deref());
    let path = request.policy_path(&name)?;
    let write = AiWrite {
        name: &name,
        caller: &request.client.caller,
        source: &source,
        writer: Some(&writer),
        path: &path,
        deadline,
    };
    let result = delete::delete(&app.ai, write, id.as_deref(), version.as_deref()).await?;
    Ok(written("ok", result.rollout))
}
