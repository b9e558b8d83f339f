//! Serves `docs/openapi.json`, the description of Quorate's own API.

use hyper::StatusCode;

use crate::api::http::native::pipeline::reply::NativeResult;
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::response::{PLAIN_JSON, Response, respond};

/// Returns the document.
pub(crate) async fn document(_: NativeRequest) -> NativeResult<Response> {
    Ok(respond(StatusCode::OK, &PLAIN_JSON, include_str!("../../../../../../docs/openapi.json")))
}
