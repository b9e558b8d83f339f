//! Administration of gRPC clients: listing connections, querying client metrics, and redirecting
//! clients to other nodes.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::key::GroupKey;
use serde_json::{Map, Value, json};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::Server;
use super::connection::{CloseReason, Connection};
use super::payload::{JsonObject, push};
use crate::codec::bounded_json::{self, REQUEST_MEMORY};
use crate::domain::clients::signature::{ChannelSignature, namespace_hash};

/// Timeout for a client to respond to a metrics query.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of clients at one IP address that a metrics query is sent to.
const MAX_QUERIED_CLIENTS: usize = 100;

impl Server {
    pub(super) fn registered_connections(&self) -> Vec<Arc<Connection>> {
        let all = self.connections.lock();
        all.values().filter(|connection| connection.setup().is_some()).cloned().collect()
    }

    /// Returns the configs that the open connections have used, or at least those of one namespace.
    pub(crate) fn held_configs(&self, namespace: Option<&str>) -> HashSet<GroupKey> {
        let mut all = HashSet::new();
        let hash = namespace.map(namespace_hash);
        let may_use = |signature: &ChannelSignature| {
            hash.is_none_or(|hash| signature.may_use(|it| it == hash))
        };
        for connection in self.select_connections(&may_use) {
            all.extend(connection.history.lock().configs.keys().cloned());
        }
        all
    }

    /// Returns the number of open connections.
    pub(crate) fn count(&self) -> usize {
        self.connections.lock().len()
    }

    /// Queries the metrics of the clients at an address, optionally for one key. Clients that do
    /// not respond within a second are omitted.
    pub(crate) async fn client_metrics(&self, ip: &str, key: Option<&str>) -> Map<String, Value> {
        let mut queries = JoinSet::new();
        let has_ip = |it: &Arc<Connection>| it.setup().is_some_and(|setup| setup.client_ip == ip);
        for connection in
            self.registered_connections().into_iter().filter(has_ip).take(MAX_QUERIED_CLIENTS)
        {
            let (sender, response) = oneshot::channel();
            let id = self.push_id();
            let keys = key.iter().flat_map(|key| {
                ["cacheData", "snapshotData"]
                    .map(|kind| JsonObject::new().text("type", kind).text("key", key))
            });
            let object = JsonObject::request(Some(id)).list("metricsKeys", keys);
            let payload =
                push("ClientConfigMetricRequest", self.ip(), object.text("module", "config"));
            if connection.outbox.lock().send_request(id, payload, sender) {
                queries.spawn(timeout(CLIENT_TIMEOUT, response));
            }
        }
        let mut metrics = Map::new();
        while let Some(response) = queries.join_next().await {
            if let Ok(Ok(Ok(body))) = response {
                metrics.extend(parse_metrics(&body));
            }
        }
        metrics
    }

    /// Describes the registered connections, by connection ID.
    pub(crate) fn describe_connections(&self) -> BTreeMap<String, Value> {
        self.registered_connections()
            .iter()
            .filter_map(|it| Some((it.id.clone(), describe_connection(it)?)))
            .collect()
    }

    /// Tells a client to reconnect to another node, or to `redirect` if given. Returns false if the
    /// client is unknown.
    pub(crate) fn reset(&self, id: &str, redirect: Option<&str>) -> bool {
        let found =
            self.registered_connections().into_iter().find(|connection| connection.id == id);
        found.is_some_and(|connection| self.redirect_client(&connection, redirect))
    }

    /// Redirects clients until at most `count` remain.
    pub(crate) fn reload_to(&self, count: usize, redirect: Option<&str>) {
        let mut all = self.registered_connections();
        // The connections that are already leaving count toward the excess.
        all.sort_by_cached_key(|connection| connection.moving_since().is_none());
        for connection in all.iter().take(all.len().saturating_sub(count)) {
            self.redirect_client(connection, redirect);
        }
    }

    /// Records that a client is moving to another node. Its connection will be closed, and its
    /// instances stay registered meanwhile.
    pub(super) fn mark_moving(&self, connection: &Connection) {
        if connection.set_close_reason(CloseReason::Moved { since: Instant::now() }) {
            self.app.metrics.grpc.connections_moved.inc();
        }
    }

    pub(super) fn redirect_client(&self, connection: &Connection, redirect: Option<&str>) -> bool {
        self.mark_moving(connection);
        let object = JsonObject::request(Some(self.push_id()));
        let object = match redirect.and_then(|address| address.rsplit_once(':')) {
            Some((ip, port)) => object
                .text("serverIp", ip)
                .text("serverPort", port)
                .text("connectionId", &connection.id),
            None => object,
        };
        let payload = push("ConnectResetRequest", self.ip(), object.text("module", "internal"));
        connection.outbox.lock().control(payload)
    }
}

/// Extracts the metrics from a client's response.
fn parse_metrics(body: &Bytes) -> Map<String, Value> {
    let response: Value = bounded_json::parse(body, REQUEST_MEMORY).unwrap_or_default();
    match response.get("metrics") {
        Some(Value::Object(metrics)) => metrics.clone(),
        _ => Map::new(),
    }
}

fn describe_connection(connection: &Connection) -> Option<Value> {
    let setup = connection.setup()?;
    let labels: Map<String, Value> =
        setup.labels.iter().map(|(name, value)| (name.clone(), value.clone().into())).collect();
    let app = setup.app().unwrap_or("-");
    let in_app = json!({"ClientVersion": setup.version, "AppName": app});
    Some(json!({
        "traced": false,
        "abilityTable": null,
        "metaInfo": {
            "connectType": "GRPC",
            "clientIp": setup.client_ip,
            "remoteIp": connection.peer.ip().to_string(),
            "remotePort": connection.peer.port(),
            "localPort": connection.local_port,
            "version": setup.version,
            "connectionId": connection.id,
            "createTime": connection.created_ms,
            "lastActiveTime": connection.active_ms(),
            "appName": app,
            "namespaceId": setup.namespace,
            "labels": labels,
            "tlsProtected": false,
            "appLabels": in_app,
            "clusterSource": false,
            "sdkSource": true,
            "tag": setup.gray.tag(),
        },
        "connected": true,
        "appLabels": in_app,
        "labels": labels,
    }))
}
