//! Handlers that list listeners by config or by client address.

use serde_json::json;

use super::super::envelope::{ApiError, ApiVersion, bare, success};
use super::AdminRequest;
use crate::api::http::nacos::param_check;
use crate::api::http::response::{Response, malformed};
use crate::codec::form::FormParams;
use crate::domain::config::listeners::{self, ClientHashes};
use quorate_core::key::{GroupKey, PUBLIC_NAMESPACE};

/// Renders listeners in the format of the API version. Nacos misspells `lisentersGroupkeyStatus`,
/// so this does too.
fn respond(version: ApiVersion, query_type: &str, md5s: &ClientHashes) -> Response {
    match version {
        ApiVersion::V1 | ApiVersion::V2 => {
            bare(json!({"collectStatus": 200, "lisentersGroupkeyStatus": md5s}))
        }
        ApiVersion::Admin | ApiVersion::Console => {
            success(json!({"queryType": query_type, "listenersStatus": md5s}))
        }
    }
}

/// Returns whether to include the listeners of other nodes.
fn is_aggregated(request: &AdminRequest, params: &FormParams<'_>) -> Result<bool, ApiError> {
    request.flag(params, "aggregation", true)
}

pub(super) async fn by_key(request: AdminRequest) -> Result<Response, ApiError> {
    let (key, is_aggregated) = {
        let params = request.checked_params()?;
        let key = if request.version == ApiVersion::V1 {
            let data_id = request.required(&params, "dataId")?;
            let group = request.required(&params, "group")?;
            let group = if group.trim().is_empty() { "DEFAULT_GROUP" } else { &group };
            let namespace = params.namespace("tenant").map_err(malformed)?.unwrap_or_default();
            param_check::key(&namespace, &data_id, group)?
        } else {
            request.key(&params)?
        };
        (request.client.caller.authorize(key)?, is_aggregated(&request, &params)?)
    };
    let md5s = listeners::by_key(&request.app.node, &key, is_aggregated).await;
    Ok(respond(request.version, "config", &md5s))
}

pub(super) async fn by_ip(request: AdminRequest) -> Result<Response, ApiError> {
    let version = request.version;
    let (ip, namespace, is_aggregated) = {
        let params = request.checked_params()?;
        let ip = request.required(&params, "ip")?;
        let is_all = request.flag(&params, "all", false)?;
        let namespace = request.namespace(&params, version.namespace())?;
        (ip, (!is_all).then_some(namespace), is_aggregated(&request, &params)?)
    };
    let node = &request.app.node;
    let caller = &request.client.caller;
    let found = listeners::by_ip(node, caller, ip.trim(), is_aggregated).await;
    let mut md5s = ClientHashes::new();
    for (key, md5) in found {
        if namespace.as_ref().is_none_or(|requested| requested.as_str() == key.namespace()) {
            md5s.insert(format_key(&key, version), md5);
        }
    }
    Ok(respond(version, "ip", &md5s))
}

/// Formats a group key for a response. v1 omits the `public` namespace.
fn format_key(key: &GroupKey, version: ApiVersion) -> String {
    let mut text = key.to_string();
    if version == ApiVersion::V1 && key.namespace() == PUBLIC_NAMESPACE {
        text.truncate(text.len() - PUBLIC_NAMESPACE.len() - "+".len());
    }
    text
}
