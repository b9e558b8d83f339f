//! Lists the listeners of a config or at a client address.

use std::collections::BTreeSet;

use quorate_core::key::GroupKey;
use serde::Serialize;

use crate::api::http::native::clients::closest_match;
use crate::api::http::native::pipeline::parameters::ROW_LIMITS;
use crate::api::http::native::pipeline::reply::{Json, NativeResult, bad_request, survey_failed};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::native_types::config::{ConfigListenerPage, ConfigListenerRow, ConfigName};
use crate::domain::clients::model::survey::HoldingGap;
use crate::domain::config::listener_clients::{
    self, AddressListeners, ConfigListener, ListeningClient,
};
use crate::domain::operation::paging::ListSlice;
use crate::domain::reports::known_clients::{
    self, DescribedListeners, KnownClientsQuery, ListenerFacts,
};

/// Default and maximum number of clients per response.
const CLIENT_LIMITS: (usize, usize) = (1000, 10_000);

/// Lists the listeners of one config, and on request its other running clients.
pub(crate) async fn of_config(request: NativeRequest) -> NativeResult<Json<ConfigListenerPage>> {
    let app = &request.app;
    let caller = request.caller();
    let parameters = &request.parameters()?;
    let key = caller.authorize(parameters.key()?)?;
    let max = parameters.number("limit", CLIENT_LIMITS.0, CLIENT_LIMITS.1)?;
    let has_all = parameters.choice("all", [("false", false), ("true", true)])?;
    let (all, unreachable_nodes) = listener_clients::list_all(&app.node, &key, max).await;
    let listener = |(node, client)| ConfigListener { key: GroupKey::clone(&key), node, client };
    let listeners = all.clients.into_iter().map(listener).collect();
    let query = has_all.then(|| KnownClientsQuery {
        key: key.clone(),
        total: all.total,
        current: all.current,
        limit: max,
    });
    let described = known_clients::describe(&app.node, caller, listeners, query).await;
    let DescribedListeners { listeners, known, gaps } = described.map_err(survey_failed)?;
    let clients: Vec<_> = listeners.into_iter().map(|(it, facts)| row(it, facts)).collect();
    let is_missing = listener_clients::is_missing(&app.node, &key);
    // The suggestion is only a hint, so a busy node must not fail a dry run for it.
    let suggestion = if is_missing && all.total > 0 {
        closest_match(&request, &key).await.unwrap_or_default()
    } else {
        None
    };
    request.reply(&ConfigListenerPage {
        total: all.total,
        current: all.current,
        silent_nodes: unreachable_nodes,
        is_cut: clients.len() < all.total,
        clients,
        known,
        incomplete: gaps,
        is_missing,
        suggestion,
    })
}

/// The response of `GET /quorate/v1/listeners`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Listeners"))]
pub(crate) struct ListenerPage {
    total: usize,
    listeners: Vec<ListenerRow>,
    /// Cursor to send as after for the next page, or null on the last page.
    next: Option<String>,
    /// Whether a node has more than 10,000 listeners at the address.
    is_cut: bool,
    /// Number of nodes that did not respond.
    silent_nodes: usize,
    /// The reasons why names or gray releases may be missing. Omitted if there are none.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    incomplete: BTreeSet<HoldingGap>,
}

/// One listener of one config.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ListenerRow {
    #[serde(flatten)]
    config: ConfigName,
    #[serde(flatten)]
    client: ConfigListenerRow,
    /// Whether the config does not exist.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_missing: bool,
}

/// Lists the config listeners at one client address.
pub(crate) async fn at_address(request: NativeRequest) -> NativeResult<Json<ListenerPage>> {
    let app = &request.app;
    let caller = request.caller();
    let parameters = &request.parameters()?;
    let address = parameters.text("address")?;
    let address = address.ok_or_else(|| bad_request("the address parameter is required"))?;
    let namespace = parameters.namespace()?;
    let skip = parameters.position()?;
    let limit = parameters.number("limit", ROW_LIMITS.0, ROW_LIMITS.1)?;
    let AddressListeners { listeners, is_cut, unreachable_nodes } =
        listener_clients::at_address(&app.node, caller, address.trim(), namespace.as_ref()).await;
    let ListSlice { total, items, next } = ListSlice::select(listeners, skip, limit);
    let described = known_clients::describe(&app.node, caller, items, None).await;
    let DescribedListeners { listeners, gaps, .. } = described.map_err(survey_failed)?;
    let rows = listeners.into_iter().map(|(it, facts)| {
        let is_missing = listener_clients::is_missing(&app.node, &it.key);
        ListenerRow { config: (&it.key).into(), client: row(it, facts), is_missing }
    });
    let next = next.map(|next| next.to_string());
    request.reply(&ListenerPage {
        total,
        listeners: rows.collect(),
        next,
        is_cut,
        silent_nodes: unreachable_nodes,
        incomplete: gaps,
    })
}

fn row(
    ConfigListener { node, client, .. }: ConfigListener,
    facts: ListenerFacts,
) -> ConfigListenerRow {
    let ListeningClient { address, app, tag, polls, md5, is_current } = client;
    let protocol = if polls { "http" } else { "grpc" }.to_owned();
    ConfigListenerRow { address, app, tag, protocol, node, md5, is_current, facts }
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn of_config() -> OperationSpec {
        OperationSpec::new(
            Tag::Clients,
            "listConfigListeners",
            "List the clients on all nodes that listen to a config",
        )
        .params(Param::config_key())
        .param(Param::bounded(
            "limit",
            CLIENT_LIMITS,
            "Maximum number of clients to return. Outdated clients are listed first.",
        ))
        .param(Param::flag("all", "Also list the running clients that do not listen, in known"))
        .response(200, "The current listeners")
    }

    pub(crate) fn at_address() -> OperationSpec {
        OperationSpec::new(
            Tag::Clients,
            "listAddressListeners",
            "List the listeners at a client address, on all nodes",
        )
        .param(Param::text("address", "IP address of the client").required())
        .param(Param::namespace_filter())
        .params(Param::page())
        .response(200, "One page of listeners, ordered by config")
    }
}
