//! Lists services, instances and subscribers, and updates instances.

use std::collections::BTreeMap;
use std::time::Duration;

use hyper::StatusCode;
use quorate_core::naming::{DEFAULT_CLUSTER, Instance, Metadata, Place, ServiceKey};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::super::response::Refused;
use super::configs::ROWS;
use super::{ViewParameters, bad, failed, refused, walk};
use crate::access::{Allowed, Caller, Read};
use crate::app::App;
use crate::naming::info::Texts;
use crate::naming::subscribe::{self, Subscriber};
use crate::operations::ListPart;
use crate::operations::naming::NamingError;
use crate::operations::naming::found::{self, ServiceFilter, ServiceSummary};
use crate::operations::naming::several::{self, InstanceUpdate};
use crate::parameters::naming as check;

/// Timeout for other nodes to report their subscribers.
const PATIENCE: Duration = Duration::from_secs(1);
/// Maximum number of instances in one update.
const MOST_CHANGED: usize = 1000;

/// Renders one page of a list, with the rows in the field `name`.
fn part<T>(name: &str, part: ListPart<T>, row: impl Fn(T) -> Value) -> Value {
    let ListPart { total, items, next } = part;
    let rows: Vec<Value> = items.into_iter().map(row).collect();
    json!({"total": total, name: rows, "next": next.map(|next| next.to_string())})
}

fn size(parameters: &ViewParameters<'_>) -> Result<(usize, usize), Refused> {
    Ok((parameters.position()?, parameters.number("limit", ROWS.0, ROWS.1)?))
}

pub(super) async fn answer(
    app: &App,
    caller: Caller,
    parameters: &ViewParameters<'_>,
) -> Result<Value, Refused> {
    let (skip, most) = size(parameters)?;
    let wanted = ServiceFilter {
        within: parameters.namespace()?.map(|namespace| namespace.as_str().to_owned()),
        name: parameters.text("name")?.unwrap_or_default().to_lowercase(),
        address: parameters.text("address")?.unwrap_or_default().into_owned(),
        is_by_health: parameters.choice("sort", [("name", false), ("health", true)])?,
        skip,
        most,
    };
    let found =
        walk(app, move |app, is_waited| found::find(&app.node, &caller, &wanted, is_waited))
            .await?;
    Ok(part("services", found, |row| {
        let ServiceSummary {
            key,
            clusters,
            instances,
            healthy,
            enabled,
            is_ephemeral,
            is_protected,
            may_write,
        } = row;
        json!({
            "namespace": key.namespace(),
            "group": key.group(),
            "name": key.name(),
            "clusters": clusters,
            "instances": instances,
            "healthy": healthy,
            "enabled": enabled,
            "isEphemeral": is_ephemeral,
            "isProtected": is_protected,
            "mayWrite": may_write,
        })
    }))
}

/// Returns the key of the requested service, authorized for reading.
fn asked(
    caller: &Caller,
    parameters: &ViewParameters<'_>,
) -> Result<Allowed<Read, ServiceKey>, Refused> {
    let key = parameters.service()?.ok_or_else(|| bad("the service parameter is required"))?;
    Ok(caller.may(key)?)
}

pub(super) fn instances(
    app: &App,
    caller: &Caller,
    parameters: &ViewParameters<'_>,
) -> Result<Value, Refused> {
    let key = asked(caller, parameters)?;
    let (cluster, address) = (parameters.text("cluster")?, parameters.text("address")?);
    let wanted = (cluster.as_deref(), address.as_deref().unwrap_or_default());
    let found = found::instances(&app.node, &key, wanted, size(parameters)?);
    let (found, is_ephemeral) = found.ok_or_else(|| {
        let (namespace, group, name) = (key.namespace(), key.group(), key.name());
        let text =
            format!("service {name:?} not found in namespace {namespace:?}, group {group:?}");
        refused(StatusCode::NOT_FOUND, &text)
    })?;
    Ok(part("instances", found, |it: Instance| {
        json!({
            "ip": it.ip,
            "port": it.port,
            "cluster": it.cluster(),
            "weight": it.weight,
            "isHealthy": it.healthy,
            "isEnabled": it.enabled,
            "isEphemeral": is_ephemeral,
            "metadata": Texts(&it.metadata),
        })
    }))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct InstancesForm {
    #[serde(default)]
    namespace: String,
    group: String,
    service: String,
    instances: Vec<At>,
    weight: Option<f64>,
    is_enabled: Option<bool>,
    #[serde(default)]
    metadata: BTreeMap<String, Option<String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct At {
    ip: Box<str>,
    port: u16,
    #[serde(default = "default_cluster")]
    cluster: Box<str>,
}

fn default_cluster() -> Box<str> {
    DEFAULT_CLUSTER.into()
}

pub(super) async fn change(app: &App, caller: &Caller, bytes: &[u8]) -> Result<Value, Refused> {
    let wanted: InstancesForm =
        serde_json::from_slice(bytes).map_err(|error| bad(&error.to_string()))?;
    let InstancesForm { namespace, group, service, instances, weight, is_enabled, metadata } =
        wanted;
    let key = caller.may(super::service(&namespace, &group, &service)?)?;
    if !(1..=MOST_CHANGED).contains(&instances.len()) {
        return Err(bad(&format!("instances must have between 1 and {MOST_CHANGED} entries")));
    }
    if weight.is_some_and(|weight| !(0.0..=10_000.0).contains(&weight)) {
        return Err(bad("weight must be between 0 and 10000"));
    }
    let mut places: Vec<Place> =
        instances.into_iter().map(|At { ip, port, cluster }| Place { ip, port, cluster }).collect();
    places.sort_unstable();
    places.dedup();
    let some = metadata.iter().filter_map(|(name, text)| Some((&**name, text.as_deref()?)));
    let none = metadata.iter().filter(|(_, text)| text.is_none()).map(|(name, _)| (&**name, ""));
    let (put, taken): (Metadata, Metadata) = (some.collect(), none.collect());
    // Use the larger gRPC limit, so that any metadata that a client can register can also be
    // overridden.
    let most = app.limits.metadata.unwrap_or(check::METADATA_OVER_GRPC);
    check::metadata(&put, most).map_err(|why| bad(&why))?;
    let wanted = InstanceUpdate { weight, enabled: is_enabled, put, taken };
    let changed = several::change(&app.node, &key, &places, &wanted, app.deadline()).await;
    let revision = changed.map_err(|unfit| match unfit {
        NamingError::Refused { status, text, .. } => refused(status, &text),
        NamingError::Failed(failure) => failed(&failure),
    })?;
    Ok(json!({"revision": revision.0, "instances": places.len()}))
}

pub(super) async fn subscribers(
    app: &App,
    caller: &Caller,
    parameters: &ViewParameters<'_>,
) -> Result<Value, Refused> {
    let (key, (skip, most)) = (asked(caller, parameters)?, size(parameters)?);
    let until = Some(Instant::now() + PATIENCE);
    let (all, silent) = subscribe::everywhere(&app.node, &key, until).await;
    let row = |Subscriber { client: _, ip, port, agent, app, clusters }| json!({"ip": ip, "port": port, "app": app, "agent": agent, "clusters": clusters});
    let mut answer = part("subscribers", ListPart::of(all, skip, most), row);
    if let Some(answer) = answer.as_object_mut() {
        answer.insert("silentNodes".to_owned(), silent.into());
    }
    Ok(answer)
}
