//! Capacity limits of namespaces and groups.

use hyper::StatusCode;
use quorate_core::key::{Group, PUBLIC_NAMESPACE};
use serde_json::json;

use super::super::envelope::{ApiError, ApiVersion, rest, success};
use super::AdminRequest;
use super::scan::scan;
use crate::api::http::response::Response;
use crate::domain::config::capacity::{self, CapacityChange, CapacityOwner};

/// Returns the namespace or group whose capacity is requested, the response field that names it,
/// and its name as sent. As in Nacos, the namespace takes precedence over the group.
fn owner(request: &AdminRequest) -> Result<(CapacityOwner, &'static str, String), ApiError> {
    let params = request.checked_params()?;
    let sent = request.sent_namespace(&params, request.version.namespace())?;
    if let Some(name) = sent.as_deref().filter(|it| !it.trim().is_empty()) {
        let id = request.namespace(&params, request.version.namespace())?;
        return Ok((CapacityOwner::Namespace(id), "namespaceId", name.to_owned()));
    }
    if let Some(name) = request.non_blank(&params, request.version.group())? {
        let group = Group::parse(name.trim()).map_err(|_| ApiError::invalid("invalid group"))?;
        return Ok((CapacityOwner::Group(group), "groupName", name));
    }
    let text = match request.version {
        ApiVersion::V1 if sent.is_some() => "tenant cannot be an empty string",
        ApiVersion::V1 => "The parameter group and tenant cannot be empty at the same time",
        ApiVersion::V2 | ApiVersion::Admin | ApiVersion::Console => {
            "At least one of the parameters (groupName or namespaceId) must be provided"
        }
    };
    Err(incomplete(request, text))
}

/// Returns the 400 error for a request that has none of several alternative parameters.
fn incomplete(request: &AdminRequest, text: &str) -> ApiError {
    if request.version != ApiVersion::V1 {
        return ApiError::missing(text);
    }
    let mut response = rest(400, Some(text), serde_json::Value::Null);
    *response.status_mut() = StatusCode::BAD_REQUEST;
    ApiError::Rendered(Box::new(response))
}

/// Returns the usage and limits of a namespace or group. An unset limit is shown as Nacos's default
/// but is not enforced.
pub(super) async fn get(request: &AdminRequest) -> Result<Response, ApiError> {
    let (owner, field, name) = owner(request)?;
    let namespace = match &owner {
        CapacityOwner::Namespace(id) => id.as_str(),
        CapacityOwner::Group(_) => PUBLIC_NAMESPACE,
    };
    request.client.caller.authorize_namespace(namespace)?;
    // Counting the usage scans the configs, so run it on a blocking thread.
    let caller = request.client.caller.clone();
    let counted = scan(&request.app, move |app, _| {
        Ok(capacity::limits_and_usage(&app.node, &owner, &caller))
    });
    let (set, usage) = counted.await?;
    let shown = |value: u32, default: u32| if value == 0 { default } else { value };
    let row = json!({
        "id": "0",
        "quota": shown(set.quota, 200),
        "usage": usage,
        "maxSize": shown(set.max_size, 102_400),
        "maxAggrCount": shown(set.max_aggr_count, 10_000),
        "maxAggrSize": shown(set.max_aggr_size, 1024),
        "gmtCreate": null,
        "gmtModified": null,
        field: name,
    });
    Ok(if request.version == ApiVersion::V1 { rest(200, None, row) } else { success(row) })
}

pub(super) async fn set(request: AdminRequest) -> Result<Response, ApiError> {
    let (owner, _, name) = owner(&request)?;
    let change = {
        let params = request.params()?;
        let number = |name| {
            let Some(text) = request.non_blank(&params, name)? else { return Ok(None) };
            let number =
                text.trim().parse().ok().filter(|number| *number <= i32::MAX.unsigned_abs());
            let invalid =
                || ApiError::invalid(format!("{name} must be an integer between 0 and 2147483647"));
            number.ok_or_else(invalid).map(Some)
        };
        CapacityChange {
            quota: number("quota")?,
            max_size: number("maxSize")?,
            max_aggr_count: number("maxAggrCount")?,
            max_aggr_size: number("maxAggrSize")?,
        }
    };
    if change == CapacityChange::default() {
        let text = "The parameters quota, maxSize, maxAggrCount, maxAggrSize cannot be empty at the same time";
        return Err(incomplete(&request, text));
    }
    capacity::set(&request.app.node, &owner, change, request.app.deadline()).await?;
    if request.version != ApiVersion::V1 {
        return Ok(success(true));
    }
    let kind = if matches!(owner, CapacityOwner::Group(_)) { "group" } else { "tenant" };
    let text =
        format!("successfully updated the capacity information configuration of {kind} to {name}");
    Ok(rest(200, Some(&text), true))
}
