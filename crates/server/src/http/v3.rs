//! The v3 client route for reading a config. Its errors use the v1 format.

use std::cell::LazyCell;

use hyper::StatusCode;
use hyper::http::request::Parts;
use quorate_core::kind::gray::Rule;
use quorate_core::store::Seen;
use serde::Serialize;
use serde_json::Value;

use super::client::Client;
use super::envelope::{Code, result, success};
use super::response::{Refused, Response, failed, invalid, malformed, stamp};
use super::{caller, check, large, v1};
use crate::app::App;
use crate::operations::config::{self, Freshness};
use crate::text::pairs::{Form, Pairs};

/// Returns the version of the config that this client should receive.
pub(crate) async fn get(app: App, client: Client, head: Parts) -> Response {
    let fresh = match v1::freshness_of(&head) {
        Ok(Freshness::Local) => Ok(()),
        Ok(wanted) => {
            let fresh = config::await_freshness(&app.node, wanted, app.deadline()).await;
            fresh.map_err(|failure| Box::new(failed(&failure)))
        }
        Err(refused) => Err(refused),
    };
    let read = match fresh {
        Ok(()) => read(&app, &client, &head).await,
        Err(refused) => Err(refused),
    };
    let mut response = read.unwrap_or_else(|refused| *refused);
    stamp(response.headers_mut(), app.node.store().revision());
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

fn found(seen: &Seen) -> Response {
    success(ClientConfigBody {
        result_code: 200,
        error_code: 0,
        message: None,
        request_id: None,
        content: &String::from_utf8_lossy(&seen.content()),
        encrypted_data_key: &seen.encrypted_data_key(),
        content_type: seen.content_type().as_str(),
        md5: &seen.md5().to_string(),
        last_modified: seen.modified().0,
        tag: None,
        beta: matches!(seen.rule(), Some(Rule::Beta(_))),
        success: true,
    })
}

async fn read(app: &App, client: &Client, head: &Parts) -> Result<Response, Refused> {
    let pairs =
        Pairs::parse(head.uri.query().unwrap_or_default(), Form::None).map_err(malformed)?;
    check::parameters_untyped(&pairs)?;
    let required = |name: &str| {
        let value = pairs.first(name).map_err(malformed)?;
        let missing =
            || invalid(&format!("Required parameter '{name}' type String is not present"));
        value.filter(|value| !value.trim().is_empty()).ok_or_else(missing)
    };
    let group = required("groupName")?;
    let data_id = required("dataId")?;
    let namespace = pairs.first("namespaceId").map_err(malformed)?.unwrap_or_default();
    let key = client.caller.may(check::key(&namespace, &data_id, &group)?)?;
    // v3 has no tag label, so tag releases never match.
    let labels = LazyCell::new(|| caller::labels(&head.headers, client.peer, Some("")));
    let (seen, revision) = config::get(&app.node, &key, || &labels, false);
    app.fetched.note(&key, || labels.ip(), revision);
    let Some(seen) = seen else {
        return Ok(result(StatusCode::OK, Code::NOT_FOUND, Value::Null));
    };
    let bytes = seen.content().len();
    let written = large::with_content(app, bytes, move || found(&seen)).await;
    written.map_err(|failure| Box::new(failed(&failure)))
}
