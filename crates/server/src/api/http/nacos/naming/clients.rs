//! Handlers that list publishers (clients that have registered instances) and subscribers, by
//! client and by service. Publishers come from all nodes; subscribers only from this node.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_core::naming::{Instance, ServiceKey};
use serde_json::{Map, Value, json};

use super::super::envelope::{ApiError, ApiVersion};
use super::{NamingRequest, responses};
use crate::api::http::response::Response;
use crate::auth::{Allowed, Read};
use crate::domain::cluster::grpc_connections::CONNECTIONS;
use crate::domain::discovery::publishers::{self, Publisher};
use crate::domain::discovery::subscribe::Subscriber;
use crate::domain::operation::scan_cancellation::Cancellation;

/// Returns all subscriptions on this node.
fn subscriptions(request: &NamingRequest) -> Vec<(ServiceKey, Subscriber)> {
    let subscriptions = &request.app.naming.subscriptions;
    let all = subscriptions.services().into_iter();
    all.flat_map(|key| {
        let subscribers = subscriptions.subscribers_of(&key);
        subscribers.into_iter().map(move |subscriber| (key.clone(), subscriber))
    })
    .collect()
}

pub(super) fn list(
    request: &NamingRequest,
    cancellation: &Cancellation,
) -> Result<Response, ApiError> {
    let publishers = publishers::publishers(&request.app.node, None, cancellation);
    let mut ids: BTreeSet<String> = publishers.into_iter().map(|it| it.client).collect();
    ids.extend(subscriptions(request).into_iter().map(|(_, it)| it.client));
    Ok(request.value(ids))
}

/// The registrations and subscriptions of one client.
struct ClientSummary {
    id: String,
    published: Vec<Publisher>,
    subscribed: Vec<(ServiceKey, Subscriber)>,
}

fn find(request: &NamingRequest, cancellation: &Cancellation) -> Result<ClientSummary, ApiError> {
    let id = request.parameters()?.required("clientId", "String")?.into_owned();
    let published = publishers::publishers(&request.app.node, Some(&id), cancellation);
    let mut subscribed = subscriptions(request);
    subscribed.retain(|(_, subscriber)| subscriber.client == id);
    Ok(ClientSummary { id, published, subscribed })
}

fn not_found(id: &str) -> ApiError {
    ApiError::not_found(format!("clientId [ {id} ] not exist"))
}

pub(super) async fn get(request: &Arc<NamingRequest>) -> Result<Response, ApiError> {
    let ClientSummary { id, published, subscribed } = request.scan(find).await?;
    let connections = CONNECTIONS.query_all(&request.app.node, ()).await.responses;
    let connection = connections.iter().find_map(|rows| rows.get(&id));
    if let Some(connection) = connection {
        let info = |name: &str| connection.pointer(&format!("/metaInfo/{name}"));
        return Ok(request.value(json!({
            "clientId": id,
            "ephemeral": true,
            "lastUpdatedTime": info("lastActiveTime"),
            "clientType": "connection",
            "connectType": info("connectType"),
            "appName": info("appName"),
            "version": info("version"),
            "clientIp": info("clientIp"),
            "clientPort": info("remotePort"),
        })));
    }
    if published.is_empty() && subscribed.is_empty() {
        return Err(not_found(&id));
    }
    let (address, kind) = id.rsplit_once('#').unwrap_or((&id, "true"));
    let (ip, port) = address.rsplit_once(':').unwrap_or((address, "0"));
    let keys = published.iter().map(|it| &it.service).chain(subscribed.iter().map(|(key, _)| key));
    let changed = keys.map(|key| request.app.node.naming().view(key).refreshed_ms).max();
    Ok(request.value(json!({
        "clientId": id,
        "ephemeral": kind == "true",
        "lastUpdatedTime": changed,
        "clientType": "ipPort",
        "connectType": null,
        "appName": subscribed.first().map(|(_, it)| &it.app),
        "version": subscribed.first().map(|(_, it)| &it.agent),
        "clientIp": ip,
        "clientPort": port.parse::<u16>().unwrap_or_default(),
    })))
}

/// Renders a service with the field names of the API version, followed by the client's fields in
/// `more`.
fn service_row(version: ApiVersion, key: &ServiceKey, more: [(&str, Value); 2]) -> Value {
    let (namespace, group) = if version == ApiVersion::V2 {
        ("namespace", "group")
    } else {
        ("namespaceId", "groupName")
    };
    let mut row = Map::new();
    row.insert(namespace.to_owned(), key.namespace().into());
    row.insert(group.to_owned(), key.group().into());
    row.insert("serviceName".to_owned(), key.name().into());
    // v2 omits the fields that v3 writes as null.
    let more = more.into_iter().filter(|(_, value)| version != ApiVersion::V2 || !value.is_null());
    row.extend(more.map(|(name, value)| (name.to_owned(), value)));
    row.into()
}

/// Returns the requested client if it has an instance or a subscription.
fn find_active(
    request: &NamingRequest,
    cancellation: &Cancellation,
) -> Result<ClientSummary, ApiError> {
    let client = find(request, cancellation)?;
    if client.published.is_empty() && client.subscribed.is_empty() {
        return Err(not_found(&client.id));
    }
    Ok(client)
}

pub(super) fn published(
    request: &NamingRequest,
    cancellation: &Cancellation,
) -> Result<Response, ApiError> {
    let published = find_active(request, cancellation)?.published;
    let version = request.route.version;
    let row = |publisher: &Publisher, it: &Instance| {
        if version == ApiVersion::V2 {
            let info = json!({"ip": it.ip, "port": it.port, "cluster": it.cluster()});
            let more = [("registeredInstance", info), ("", Value::Null)];
            return service_row(version, &publisher.service, more);
        }
        let ip = &it.ip;
        let port = it.port;
        let info = json!({"clientId": null, "ip": ip, "port": port, "clusterName": it.cluster()});
        let more = [("publisherInfo", info), ("subscriberInfo", Value::Null)];
        service_row(version, &publisher.service, more)
    };
    let all = published.iter().flat_map(|it| it.instances.iter().map(move |one| row(it, one)));
    Ok(request.value(all.collect::<Vec<_>>()))
}

pub(super) fn subscribed(
    request: &NamingRequest,
    cancellation: &Cancellation,
) -> Result<Response, ApiError> {
    let subscribed = find_active(request, cancellation)?.subscribed;
    let version = request.route.version;
    let row = |(key, it): &(ServiceKey, Subscriber)| {
        let address = responses::address(it);
        if version == ApiVersion::V2 {
            let info = json!({"app": it.app, "agent": it.agent, "addr": address});
            return service_row(version, key, [("subscriberInfo", info), ("", Value::Null)]);
        }
        let info =
            json!({"clientId": null, "appName": it.app, "agent": it.agent, "address": address});
        service_row(version, key, [("publisherInfo", Value::Null), ("subscriberInfo", info)])
    };
    Ok(request.value(subscribed.iter().map(row).collect::<Vec<_>>()))
}

/// A service and an optional address filter. A missing IP or port matches all.
struct PublisherFilter {
    key: Allowed<Read, ServiceKey>,
    ip: Option<String>,
    port: Option<u16>,
}

impl PublisherFilter {
    fn read(request: &NamingRequest) -> Result<Self, ApiError> {
        let parameters = request.parameters()?;
        let port = parameters.text("port")?.map(|_| parameters.number("port", 0)).transpose()?;
        let ip = parameters.text("ip")?.map(|ip| ip.into_owned());
        Ok(Self { key: request.authorized_key(&parameters)?, ip, port })
    }

    fn matches(&self, ip: &str, port: u16) -> bool {
        self.ip.as_deref().is_none_or(|it| it == ip) && self.port.is_none_or(|it| it == port)
    }
}

pub(super) fn list_publishers(request: &NamingRequest) -> Result<Response, ApiError> {
    let filter = PublisherFilter::read(request)?;
    let cluster = if request.route.version == ApiVersion::V2 { "cluster" } else { "clusterName" };
    let publishers = publishers::publishers_of(&request.app.node, &filter.key);
    let mut rows = Vec::new();
    for Publisher { client, instances, .. } in &publishers {
        for it in instances.iter().filter(|it| filter.matches(&it.ip, it.port)) {
            rows.push(
                json!({"clientId": client, "ip": it.ip, "port": it.port, cluster: it.cluster()}),
            );
        }
    }
    Ok(request.value(rows))
}

pub(super) fn list_subscribers(request: &NamingRequest) -> Result<Response, ApiError> {
    let filter = PublisherFilter::read(request)?;
    let mut all = request.app.naming.subscriptions.subscribers_of(&filter.key);
    all.retain(|it| filter.matches(&it.ip, it.port));
    let is_v2 = request.route.version == ApiVersion::V2;
    let row = |it: &Subscriber| {
        if is_v2 {
            return json!({"clientId": it.client, "ip": it.ip, "port": it.port});
        }
        let address = responses::address(it);
        json!({"clientId": it.client, "appName": it.app, "agent": it.agent, "address": address})
    };
    Ok(request.value(all.iter().map(row).collect::<Vec<_>>()))
}
