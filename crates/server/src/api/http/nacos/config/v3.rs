//! The v3 client route for reading a config. Its errors use the v1 format.

use std::cell::LazyCell;

use hyper::StatusCode;
use hyper::http::request::Parts;
use quorate_core::model::gray::GrayRule;
use quorate_core::store::ResolvedConfig;
use serde::Serialize;
use serde_json::Value;

use super::v1;
use crate::api::http::nacos::envelope::{ResultCode, result, success};
use crate::api::http::nacos::param_check;
use crate::api::http::request::sender::Client;
use crate::api::http::request::{client_address, read_source};
use crate::api::http::response::{
    EarlyResponse, Response, budget, failed, invalid, malformed, set_revision,
};
use crate::api::state::App;
use crate::codec::form::{Form, FormParams};
use crate::codec::json_size::escaped_bytes;
use crate::domain::config::{self, Consistency};

/// Returns the version of the config that this client should receive.
pub(crate) async fn get(app: App, client: Client, parts: Parts) -> Response {
    let fresh = match v1::parse_freshness(&parts) {
        Ok(Consistency::Local) => Ok(()),
        Ok(consistency) => {
            let fresh = config::await_consistency(&app.node, consistency, app.deadline()).await;
            fresh.map_err(|failure| Box::new(failed(&failure)))
        }
        Err(rejection) => Err(rejection),
    };
    let read = match fresh {
        Ok(()) => read(&app, &client, &parts).await,
        Err(rejection) => Err(rejection),
    };
    let mut response = read.unwrap_or_else(|rejection| *rejection);
    set_revision(response.headers_mut(), app.node.store().revision());
    response
}

/// The response body, with fields in Nacos's order.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ClientConfigBody<'a> {
    result_code: u16,
    error_code: u16,
    message: Option<&'a str>,
    request_id: Option<&'a str>,
    content: &'a str,
    encrypted_data_key: &'a str,
    content_type: &'a str,
    md5: &'a str,
    last_modified: u64,
    tag: Option<&'a str>,
    beta: bool,
    success: bool,
}

fn found(resolved: &ResolvedConfig) -> Response {
    success(ClientConfigBody {
        result_code: 200,
        error_code: 0,
        message: None,
        request_id: None,
        content: &String::from_utf8_lossy(&resolved.content()),
        encrypted_data_key: &resolved.encrypted_data_key(),
        content_type: resolved.content_type().as_str(),
        md5: &resolved.md5().to_string(),
        last_modified: resolved.modified().0,
        tag: None,
        beta: matches!(resolved.rule(), Some(GrayRule::Beta(_))),
        success: true,
    })
}

async fn read(app: &App, client: &Client, parts: &Parts) -> Result<Response, EarlyResponse> {
    let params =
        FormParams::parse(parts.uri.query().unwrap_or_default(), Form::None).map_err(malformed)?;
    param_check::parameters_untyped(&params)?;
    let required = |name: &str| {
        let value = params.first(name).map_err(malformed)?;
        let missing =
            || invalid(&format!("Required parameter '{name}' type String is not present"));
        value.filter(|value| !value.trim().is_empty()).ok_or_else(missing)
    };
    let group = required("groupName")?;
    let data_id = required("dataId")?;
    let namespace = params.namespace("namespaceId").map_err(malformed)?.unwrap_or_default();
    let key = client.caller.authorize(param_check::key(&namespace, &data_id, &group)?)?;
    // Pass an empty tag, because this route does not support gray releases by tag.
    let labels = LazyCell::new(|| client_address::labels(&parts.headers, client.peer, Some("")));
    let source = read_source::identify(client, &parts.headers, None);
    let (resolved, _) = app.config_reader(source).read(&key, || &labels, false);
    let Some(resolved) = resolved else {
        return Ok(result(StatusCode::OK, ResultCode::NOT_FOUND, Value::Null));
    };
    let bytes = escaped_bytes(&resolved.content());
    let written = budget::with_content(app, bytes, move || found(&resolved)).await;
    written.map_err(|failure| Box::new(failed(&failure)))
}
