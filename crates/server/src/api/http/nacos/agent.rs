//! The admin and console routes for A2A agents.

use bytes::Bytes;
use hyper::body::Body;
use hyper::http::request::Parts;

use super::ai_request::{AiRequest, serve, written};
use super::envelope::{ApiError, PageBody, success};
use crate::api::http::request::sender::Client;
use crate::api::http::response::Response;
use crate::api::state::App;
use crate::auth::{AiName, Allowed, Read};
use crate::domain::ai::agent::card::{AgentCard, RegistrationType};
use crate::domain::ai::agent::delete;
use crate::domain::ai::agent::layout::{self, PYTHON_NONE};
use crate::domain::ai::agent::query::{self, CardQuery};
use crate::domain::ai::agent::release::{self, AgentRelease, AgentReleaseMode};
use crate::domain::ai::changes::AiWrite;

/// The routes below `/ai/a2a`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AgentRoute {
    List,
    Versions,
    Get,
    Create,
    Update,
    Delete,
}

/// Handles a request to any `AgentRoute`.
pub(crate) async fn handle<B>(
    app: App,
    client: Client,
    route: AgentRoute,
    parts: Parts,
    body: B,
) -> Response
where
    B: Body<Data = Bytes> + Unpin,
{
    serve(app, client, parts, body, async move |request: &AiRequest| match route {
        AgentRoute::List => list(request).await,
        AgentRoute::Versions => {
            Ok(success(query::versions(&request.app.node, &readable_name(request)?)?))
        }
        AgentRoute::Get => get(request).await,
        AgentRoute::Create => publish(request, AgentReleaseMode::Create).await,
        AgentRoute::Update if request.flag("overwrite", true)? => {
            publish(request, AgentReleaseMode::Update).await
        }
        AgentRoute::Update => publish(request, AgentReleaseMode::Add).await,
        AgentRoute::Delete => remove(request).await,
    })
    .await
}

fn requested_name(request: &AiRequest) -> Result<AiName, ApiError> {
    Ok(layout::agent_name(request.namespace()?, &request.required("agentName")?)?)
}

fn readable_name(request: &AiRequest) -> Result<Allowed<Read, AiName>, ApiError> {
    Ok(request.client.caller.authorize(requested_name(request)?)?)
}

/// Returns an optional parameter, which the Python maintainer SDK sends even if it is not set.
fn optional(request: &AiRequest, name: &'static str) -> Result<Option<String>, ApiError> {
    Ok(request.text(name)?.filter(|text| text != PYTHON_NONE))
}

fn registration_type(request: &AiRequest) -> Result<Option<RegistrationType>, ApiError> {
    let text = optional(request, "registrationType")?;
    Ok(text.as_deref().map(RegistrationType::parse).transpose()?)
}

async fn list(request: &AiRequest) -> Result<Response, ApiError> {
    let app = &request.app;
    let caller = request.client.caller.clone();
    let namespace = request.namespace()?;
    let filter = request.name_filter("agentName")?;
    let page = request.page()?;
    let response = app.scan_blocking(&app.searches, move |app, cancellation| {
        let page = query::list(&app.node, &caller, &namespace, &filter, &page, cancellation)?;
        Ok(success(PageBody::new(page, std::convert::identity)))
    });
    response.await?
}

async fn get(request: &AiRequest) -> Result<Response, ApiError> {
    let app = &request.app;
    let name = readable_name(request)?;
    let version = optional(request, "version")?;
    let client = request.client.address.to_string();
    let query = CardQuery {
        version: version.as_deref(),
        registration_type: registration_type(request)?,
        client: &client,
    };
    app.require_instance_lists().await?;
    Ok(success(query::card(&app.node, &name, query)?))
}

/// Publishes a card. The name in the card counts, not `agentName`.
async fn publish(request: &AiRequest, mode: AgentReleaseMode) -> Result<Response, ApiError> {
    let card = AgentCard::parse(request.required("agentCard")?.as_bytes())?;
    let name = layout::agent_name(request.namespace()?, card.name())?;
    request.audit(&name, Some(card.version()));
    let name = request.client.caller.authorize(name)?;
    let release = AgentRelease {
        card,
        mode,
        registration_type: registration_type(request)?,
        is_latest: request.flag("setAsLatest", false)?,
    };
    let source = request.write_source()?;
    let writer = request.writer();
    let path = request.policy_path(&name)?;
    let write = AiWrite {
        name: &name,
        caller: &request.client.caller,
        source: &source,
        writer: Some(&writer),
        path: &path,
        deadline: request.app.deadline(),
    };
    let result = release::release(&request.app.ai, write, &release).await?;
    Ok(written("ok", result.rollout))
}

async fn remove(request: &AiRequest) -> Result<Response, ApiError> {
    let name = requested_name(request)?;
    let version = request.text("version")?;
    request.audit(&name, version.as_deref());
    let name = request.client.caller.authorize(name)?;
    if version.as_deref() == Some(PYTHON_NONE) {
        let advice = "version is \"None\": name a version, or send an empty one to delete all";
        return Err(ApiError::invalid(advice));
    }
    let source = request.write_source()?;
    let writer = request.writer();
    let path = request.policy_path(&name)?;
    let write = AiWrite {
        name: &name,
        caller: &request.client.caller,
        source: &source,
        writer: Some(&writer),
        path: &path,
        deadline: request.app.deadline(),
    };
    let result = delete::delete(&request.app.ai, write, version.as_deref()).await?;
    Ok(written("ok", result.rollout))
}
