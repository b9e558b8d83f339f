//! Serves `docs/openapi.json`, the description of Quorate's own API.
//!
//! A unit test of the route table generates that file, so the product compiles none of the modules
//! below. The `docs` module beside each handler uses them to describe its operations.

#[cfg(test)]
pub(crate) mod operation;
#[cfg(test)]
pub(crate) mod parameter;
#[cfg(test)]
pub(crate) mod schemas;

/// The imports of a `docs` module.
#[cfg(test)]
pub(crate) mod prelude {
    pub(crate) use crate::api::http::native::openapi::operation::{BodySpec, OperationSpec, Tag};
    pub(crate) use crate::api::http::native::openapi::parameter::Param;
}

use hyper::StatusCode;

use crate::api::http::native::pipeline::reply::NativeResult;
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::response::{PLAIN_JSON, Response, respond};

/// Returns the document.
pub(crate) async fn document(_: NativeRequest) -> NativeResult<Response> {
    Ok(respond(StatusCode::OK, &PLAIN_JSON, include_str!("../../../../../../docs/openapi.json")))
}

#[cfg(test)]
pub(crate) mod docs {
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn document() -> OperationSpec {
        OperationSpec::new(Tag::Meta, "getOpenapiDocument", "Get this OpenAPI document").raw(
            200,
            BodySpec::json::<serde_json::Map<String, serde_json::Value>>(),
            "An OpenAPI 3.1 document",
        )
    }
}
