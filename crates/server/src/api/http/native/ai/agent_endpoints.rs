//! `GET /quorate/v1/agent-cards/endpoints`: lists the live endpoints of an agent's version. A card
//! does not show whether its addresses are live or the published ones.

use quorate_core::key::NamespaceId;

use super::mcp::{ai_failed, invalid};
use crate::api::http::nacos::config::publish_options::{InvalidOption, freshness};
use crate::api::http::native::pipeline::reply::{Json, NativeResult, ok};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::response::set_revision;
use crate::codec::form::{Form, FormError, FormParams};
use crate::domain::ai::agent::layout;
use crate::domain::ai::agent::query::{self, LiveEndpoints};
use crate::domain::config::await_consistency;

/// Lists an agent's live endpoints.
pub(crate) async fn list(request: NativeRequest) -> NativeResult<Json<LiveEndpoints>> {
    let app = &request.app;
    let caller = request.caller();
    let malformed = |_: FormError| invalid(&"the query string is malformed");
    let params = FormParams::parse(request.query(), Form::None);
    let params = params.map_err(malformed)?;
    let text = |name| params.first(name).map(Option::unwrap_or_default).map_err(malformed);
    let namespace = params.namespace("namespace").map_err(malformed)?.unwrap_or_default();
    let namespace = NamespaceId::parse_or_public(&namespace)
        .map_err(|reason| invalid(&format!("invalid namespace: {reason}")))?;
    let name =
        caller.authorize(layout::agent_name(namespace, &text("name")?).map_err(ai_failed)?)?;
    let version = text("version")?;
    let consistency = freshness(&params).map_err(|reason| match reason {
        InvalidOption::Malformed(reason) => malformed(reason),
        InvalidOption::Value(text) => invalid(&text),
    })?;
    let synced = await_consistency(&app.node, consistency, app.deadline()).await;
    synced.map_err(|failure| ai_failed(failure.into()))?;
    app.require_instance_lists().await.map_err(|failure| ai_failed(failure.into()))?;
    let revision = app.node.store().revision();
    let version = Some(&*version).filter(|version| !version.is_empty());
    let endpoints = query::endpoints(&app.node, &name, version).map_err(ai_failed)?;
    let mut response = ok(&endpoints);
    set_revision(response.headers_mut(), revision);
    Ok(response)
}

#[cfg(test)]
pub(crate) mod docs {
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn list() -> OperationSpec {
        OperationSpec::new(
            Tag::Ai,
            "listAgentEndpoints",
            "List the live endpoints of a version of an A2A agent",
        )
        .param(Param::namespace())
        .param(Param::text("name", "Name of the agent").required())
        .param(Param::text("version", "Version. Defaults to the latest."))
        .params(Param::consistency())
        .response(
            200,
            "The endpoints that are enabled, healthy and have a weight above 0, sorted by \
             URL",
        )
        .response(404, "The agent or the version does not exist")
        .header("Quorate-Revision")
    }
}
