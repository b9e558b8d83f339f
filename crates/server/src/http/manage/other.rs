//! What an administrator may ask and what there is little of here: the caches, the log, the
//! reference's database.

use hyper::{Method, StatusCode};
use serde::Deserialize;
use serde_json::json;

use super::super::envelope::{Code, Dialect, Trouble, rest, result, success};
use super::super::response::{JSON, Response, TEXT, respond};
use super::{ConfigOperation, ManageRequest};
use crate::telemetry;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct LogLevelForm {
    log_name: String,
    log_level: String,
}

/// Level of a log: parameters, or for the core module of v2 and v3 a body in JSON.
pub(super) fn set_log(request: &ManageRequest) -> Result<Response, Trouble> {
    let LogLevelForm { log_name, log_level } = match serde_json::from_slice(&request.whole.bytes) {
        Ok(level) => level,
        Err(_) => {
            let pairs = request.pairs()?;
            let log_name = request.required(&pairs, "logName")?;
            LogLevelForm { log_name, log_level: request.required(&pairs, "logLevel")? }
        }
    };
    telemetry::set_level(&log_name, &log_level).map_err(Trouble::invalid)?;
    Ok(match (request.dialect, request.operation) {
        (Dialect::V1, _) => respond(StatusCode::OK, &TEXT, "200"),
        (Dialect::V2, _) => rest(200, None, serde_json::Value::Null),
        (_, ConfigOperation::SetCoreLog) => success(serde_json::Value::Null),
        _ => success(format!(
            "Log level updated successfully! Module: {log_name}, Log Level: {log_level}"
        )),
    })
}

/// Nobody makes ids of its own: a configuration's is made of its key, a record's of its revision.
pub(super) fn ids(request: &ManageRequest) -> Response {
    match request.dialect {
        Dialect::V1 => rest(200, None, json!({})),
        Dialect::V2 => rest(200, None, json!([])),
        Dialect::Admin | Dialect::Console => success(json!([])),
    }
}

pub(super) fn health() -> Response {
    respond(StatusCode::OK, &JSON, "UP")
}

/// What a node serves is its state: there is no cache to fill.
pub(super) fn local_cache(request: &ManageRequest) -> Response {
    if request.dialect == Dialect::V1 {
        return respond(StatusCode::OK, &JSON, "200");
    }
    success("Local cache updated from store successfully!")
}

/// There is no such database.
pub(super) fn derby(request: &ManageRequest) -> Result<Response, Trouble> {
    let is_query = request.head.method == Method::GET;
    if is_query {
        request.sent(&request.pairs()?, "sql")?;
    }
    let text = if is_query {
        "The current storage mode is not Derby"
    } else {
        "Limited to embedded storage mode"
    };
    if request.dialect == Dialect::V1 {
        return Ok(rest(500, Some(text), serde_json::Value::Null));
    }
    Ok(result(StatusCode::OK, Code(30000, text), serde_json::Value::Null))
}
