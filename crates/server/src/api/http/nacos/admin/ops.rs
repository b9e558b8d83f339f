//! Nacos operations routes with little or no equivalent in Quorate: local cache, log levels, ID
//! generators and Derby.

use hyper::{Method, StatusCode};
use serde::Deserialize;
use serde_json::json;

use super::super::envelope::{ApiError, ApiVersion, ResultCode, rest, result, success};
use super::{AdminRequest, ConfigOperation};
use crate::api::http::response::{JSON, Response, TEXT, respond};
use crate::codec::bounded_json::{self, REQUEST_MEMORY};
use crate::telemetry::logging;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct LogLevelForm {
    log_name: String,
    log_level: String,
}

/// Sets a log level from parameters, or from the JSON body that the v2 and v3 core routes use.
pub(super) fn set_log(request: &AdminRequest) -> Result<Response, ApiError> {
    let LogLevelForm { log_name, log_level } =
        match bounded_json::parse(&request.body.bytes, REQUEST_MEMORY) {
            Ok(level) => level,
            Err(_) => {
                let params = request.params()?;
                let log_name = request.required(&params, "logName")?;
                LogLevelForm { log_name, log_level: request.required(&params, "logLevel")? }
            }
        };
    logging::set_level(&log_name, &log_level)
        .map_err(|error| ApiError::invalid(error.to_string()))?;
    Ok(match (request.version, request.operation) {
        (ApiVersion::V1, _) => respond(StatusCode::OK, &TEXT, "200"),
        (ApiVersion::V2, _) => rest(200, None, serde_json::Value::Null),
        (_, ConfigOperation::SetCoreLog) => success(serde_json::Value::Null),
        _ => success(format!(
            "Log level updated successfully! Module: {log_name}, Log Level: {log_level}"
        )),
    })
}

/// Returns an empty list of ID generators. Quorate needs none: it derives a config's ID from its
/// key, and a history entry's ID from its revision.
pub(super) fn ids(request: &AdminRequest) -> Response {
    match request.version {
        ApiVersion::V1 => rest(200, None, json!({})),
        ApiVersion::V2 => rest(200, None, json!([])),
        ApiVersion::Admin | ApiVersion::Console => success(json!([])),
    }
}

pub(super) fn health() -> Response {
    respond(StatusCode::OK, &JSON, "UP")
}

/// Reports success without doing anything, because a node serves its state directly and has no
/// cache to refresh.
pub(super) fn local_cache(request: &AdminRequest) -> Response {
    if request.version == ApiVersion::V1 {
        return respond(StatusCode::OK, &JSON, "200");
    }
    success("Local cache updated from store successfully!")
}

/// Handles Nacos's routes for its embedded Derby database, by reporting that Derby is not in use.
pub(super) fn derby(request: &AdminRequest) -> Result<Response, ApiError> {
    let is_query = request.parts.method == Method::GET;
    if is_query {
        request.require_present(&request.params()?, "sql")?;
    }
    let text = if is_query {
        "The current storage mode is not Derby"
    } else {
        "Limited to embedded storage mode"
    };
    if request.version == ApiVersion::V1 {
        return Ok(rest(500, Some(text), serde_json::Value::Null));
    }
    Ok(result(StatusCode::OK, ResultCode(30000, text), serde_json::Value::Null))
}
