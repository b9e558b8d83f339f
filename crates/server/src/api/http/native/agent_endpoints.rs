//! `GET /quorate/v1/agent-cards/endpoints`: lists the live endpoints of an agent's version. A card
//! does not show whether its addresses are live or the published ones.

use hyper::StatusCode;
use hyper::http::request::Parts;
use quorate_core::key::NamespaceId;

use super::mcp::{bad_request, failed};
use crate::api::http::nacos::config::publish_options::{InvalidOption, freshness};
use crate::api::http::response::{EarlyResponse, PLAIN_JSON, Response, json, set_revision};
use crate::api::http::stale_header::mark_if_stale;
use crate::api::state::App;
use crate::auth::Caller;
use crate::codec::form::{Form, FormError, FormParams};
use crate::domain::ai::agent::{layout, query};
use crate::domain::config::await_consistency;

/// Handles the request.
pub(crate) async fn handle(app: App, caller: Caller, parts: Parts) -> Response {
    let mut response = list(&app, &caller, &parts).await.unwrap_or_else(|rejection| *rejection);
    mark_if_stale(&app.node, response.headers_mut());
    response
}

async fn list(app: &App, caller: &Caller, parts: &Parts) -> Result<Response, EarlyResponse> {
    let malformed = |_: FormError| bad_request(&"the query string is malformed");
    let params = FormParams::parse(parts.uri.query().unwrap_or_default(), Form::None);
    let params = params.map_err(malformed)?;
    let text = |name| params.first(name).map(Option::unwrap_or_default).map_err(malformed);
    let namespace = params.namespace("namespace").map_err(malformed)?.unwrap_or_default();
    let namespace = NamespaceId::parse_or_public(&namespace)
        .map_err(|reason| bad_request(&format!("invalid namespace: {reason}")))?;
    let name = caller.authorize(layout::agent_name(namespace, &text("name")?).map_err(failed)?)?;
    let version = text("version")?;
    let consistency = freshness(&params).map_err(|reason| match reason {
        InvalidOption::Malformed(reason) => malformed(reason),
        InvalidOption::Value(text) => bad_request(&text),
    })?;
    let synced = await_consistency(&app.node, consistency, app.deadline()).await;
    synced.map_err(|failure| failed(failure.into()))?;
    app.naming.wait_for_sync(app.deadline()).await;
    let revision = app.node.store().revision();
    let version = Some(&*version).filter(|version| !version.is_empty());
    let endpoints = query::endpoints(&app.node, &name, version).map_err(failed)?;
    let mut response = json(StatusCode::OK, &PLAIN_JSON, &endpoints);
    set_revision(response.headers_mut(), revision);
    Ok(response)
}
