//! Handlers for gRPC connections: listing them, querying client metrics, and redirecting clients to
//! other nodes.

use hyper::StatusCode;
use serde_json::{Map, Value, json};

use super::super::envelope::{ApiError, ApiVersion, ResultCode, bare, result, success};
use super::{AdminRequest, ConfigOperation};
use crate::api::http::response::{Response, TEXT, respond};
use crate::api::params;
use crate::codec::excerpt::excerpt;
use crate::domain::cluster::grpc_connections::{
    CLIENT_METRICS, CONNECTIONS, LOAD, RELOAD_TO, RESET,
};
use crate::domain::operation::peer_query::{
    ClientMetricsParams, Load, NodeScope, ReloadToParams, ResetParams,
};

pub(super) async fn metrics(request: AdminRequest) -> Result<Response, ApiError> {
    let (ip, key) = {
        let params = request.checked_params()?;
        let ip = request.required(&params, "ip")?;
        let data_id = request.non_blank(&params, "dataId")?.unwrap_or_default();
        let group = request.non_blank(&params, request.version.group())?.unwrap_or_default();
        // In v1, a request without a key queries all configs that the client listens to.
        let is_all = !request.version.is_v3() && (data_id.is_empty() || group.is_empty());
        let key = if is_all {
            None
        } else {
            params::key("", &data_id, &group)?;
            Some(request.key(&params)?.to_string())
        };
        (ip.trim().to_owned(), key)
    };
    let nodes = NodeScope::all_if(request.operation == ConfigOperation::ClientMetrics);
    let query = ClientMetricsParams { ip, key };
    let responses = CLIENT_METRICS.query(&request.app.node, query, nodes).await.responses;
    let merged: Map<String, Value> = responses.into_iter().flatten().collect();
    Ok(if request.version == ApiVersion::V1 { bare(merged) } else { success(merged) })
}

pub(super) async fn current(request: &AdminRequest) -> Result<Response, ApiError> {
    let mut rows = CONNECTIONS.query_local(&request.app.node, ()).await.responses;
    let rows = rows.pop().unwrap_or_default();
    Ok(if request.version == ApiVersion::V2 { bare(rows) } else { success(rows) })
}

/// Returns the load of each reachable node, and the total number of members.
async fn loads(request: &AdminRequest) -> (Vec<Load>, usize) {
    let mut loads = LOAD.query_all(&request.app.node, ()).await.responses;
    loads.sort_by(|one, other| one.address.cmp(&other.address));
    (loads, request.app.node.status().members.len())
}

pub(super) async fn cluster(request: &AdminRequest) -> Result<Response, ApiError> {
    let (loads, members) = loads(request).await;
    let is_old = request.version == ApiVersion::V2;
    let detail: Vec<Value> = loads.iter().map(|load| row(load, is_old)).collect();
    let counts: Vec<usize> = loads.iter().map(|load| load.connections).collect();
    let total: usize = counts.iter().sum();
    let average = total.checked_div(counts.len()).unwrap_or_default();
    let response = json!({
        "detail": detail,
        "memberCount": members,
        "metricsCount": loads.len(),
        "completed": loads.len() == members,
        "max": counts.iter().max(),
        "min": counts.iter().min(),
        "avg": average,
        "threshold": format_threshold(average),
        "total": total,
    });
    Ok(if is_old { bare(response) } else { success(response) })
}

/// Formats the `threshold` field of a load report: `number * 1.1` with one decimal, as Java prints
/// it.
fn format_threshold(number: usize) -> String {
    let tenths = number * 11;
    format!("{}.{}", tenths / 10, tenths % 10)
}

fn row(load: &Load, is_old: bool) -> Value {
    let Load { address, connections, load, cpu, .. } = load;
    let cpu = cpu.to_string();
    if is_old {
        let count = connections.to_string();
        return json!({"address": address, "metric":
            {"load": load, "sdkConCount": count, "cpu": cpu, "conCount": count}});
    }
    json!({"address": address, "sdkConCount": connections, "conCount": connections,
        "load": load, "cpu": cpu})
}

fn done(version: ApiVersion, text: &'static str) -> Response {
    if version == ApiVersion::V2 {
        return respond(StatusCode::OK, &TEXT, text);
    }
    success(Value::Null)
}

pub(super) async fn reload(request: AdminRequest) -> Result<Response, ApiError> {
    let (count, redirect) = {
        let params = request.params()?;
        let text = request.required(&params, "count")?;
        let count = text.trim().parse();
        let count = count.map_err(|_| {
            ApiError::invalid(format!(
                "invalid count {text:?}: expected a non-negative integer",
                text = excerpt(&text)
            ))
        })?;
        (count, request.non_blank(&params, "redirectAddress")?)
    };
    let node = request.app.node.status().id;
    let query = ReloadToParams { node, count, redirect };
    RELOAD_TO.query_local(&request.app.node, query).await;
    Ok(done(request.version, "success"))
}

pub(super) async fn reload_client(request: AdminRequest) -> Result<Response, ApiError> {
    let query = {
        let params = request.params()?;
        let id = request.required(&params, "connectionId")?;
        ResetParams { id, redirect: request.non_blank(&params, "redirectAddress")? }
    };
    RESET.query_local(&request.app.node, query).await;
    Ok(done(request.version, "success"))
}

pub(super) async fn reload_smart(request: AdminRequest) -> Result<Response, ApiError> {
    let factor = {
        let params = request.params()?;
        let text = request.non_blank(&params, "loaderFactor")?.unwrap_or_else(|| "0.1".to_owned());
        let number = text.trim().trim_end_matches(['f', 'F']).parse::<f64>().ok();
        let allowed = number.filter(|number| (0.0..=10.0).contains(number));
        allowed.ok_or_else(|| {
            ApiError::invalid(format!(
                "invalid loaderFactor {text:?}: expected a number between 0 and 10",
                text = excerpt(&text)
            ))
        })?
    };
    let (loads, members) = loads(&request).await;
    if loads.len() < members {
        let text = "Smart reload failed, please try again later.";
        return Ok(match request.version {
            ApiVersion::V2 => respond(StatusCode::OK, &TEXT, "Fail"),
            ApiVersion::V1 | ApiVersion::Admin | ApiVersion::Console => {
                result(StatusCode::OK, ResultCode::SERVER, text)
            }
        });
    }
    let total: usize = loads.iter().map(|load| load.connections).sum();
    let average = total.div_ceil(members.max(1));
    for load in &loads {
        if exceeds(load.connections, average, factor) {
            let query = ReloadToParams { node: load.node, count: average, redirect: None };
            RELOAD_TO.query_all(&request.app.node, query).await;
        }
    }
    Ok(done(request.version, "Ok"))
}

/// Returns whether `number` exceeds `other` by more than the fraction `factor`.
fn exceeds(number: usize, other: usize, factor: f64) -> bool {
    let float = |number: usize| f64::from(u32::try_from(number).unwrap_or(u32::MAX));
    float(number) > float(other) * (1.0 + factor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threshold_is_ten_percent_above_average() {
        assert_eq!(
            (format_threshold(0), format_threshold(1), format_threshold(10)),
            ("0.0".into(), "1.1".into(), "11.0".into())
        );
        assert!(exceeds(12, 10, 0.1) && !exceeds(11, 10, 0.1) && !exceeds(0, 0, 0.0));
    }
}
