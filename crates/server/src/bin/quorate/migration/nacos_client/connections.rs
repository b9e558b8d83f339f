//! The gRPC connections of SDKs in the Nacos API. Each member lists only its own.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{NacosApiError, NacosClient, get_request};
use crate::client::lenient_serde::{from_object, or_default};
use crate::terminal::output::{or_dash, plain_text};

/// The SDK connections of a cluster.
#[derive(Debug, Default, Serialize)]
pub(crate) struct NacosConnections {
    /// The connections by ID.
    listed: BTreeMap<String, NacosConnection>,
    /// The number of connections of each member whose list is unavailable.
    unlisted: BTreeMap<String, u64>,
    /// Why connections may be missing.
    #[serde(skip)]
    pub(crate) warnings: Vec<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct NacosConnection {
    #[serde(deserialize_with = "or_default")]
    client_ip: String,
    #[serde(deserialize_with = "or_default")]
    app_name: String,
    #[serde(deserialize_with = "or_default")]
    version: String,
    /// True for a connection from another member.
    #[serde(skip_serializing, deserialize_with = "or_default")]
    cluster_source: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct NacosConnectionRow {
    meta_info: NacosConnection,
}

/// A row of the member list or of the load report. API v2 nests the count in `metric`, as a string.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct NacosMemberRow {
    address: String,
    sdk_con_count: Value,
    metric: Value,
}

impl NacosConnections {
    /// Returns a line for each connection, and for each member that only reports their number.
    pub(crate) fn lines(&self) -> impl Iterator<Item = String> {
        let listed = self.listed.iter().map(|(id, it)| {
            let [ip, app, sdk] = [&it.client_ip, &it.app_name, &it.version].map(|it| or_dash(it));
            format!("{ip} is connected (application {app}, SDK {sdk}, connection {id})")
        });
        let unlisted = self.unlisted.iter();
        listed
            .chain(unlisted.map(|(member, count)| format!("SDK connections to {member}: {count}")))
    }
}

impl NacosClient {
    /// Returns the SDK connections of all members. Needs Nacos 2.0 or later.
    pub(crate) async fn connections(&self) -> NacosConnections {
        let mut all = NacosConnections::default();
        let members = self.members().await.unwrap_or_else(|error| {
            all.warnings.push(format!("cannot list the members of Nacos: {error}"));
            BTreeMap::new()
        });
        // Start with the configured address, because NAT can hide the members' own addresses.
        match self.connections_of(None).await {
            Ok(listed) if members.len() <= 1 => return NacosConnections { listed, ..all },
            Ok(listed) => all.listed = listed,
            Err(error) => all.warnings.push(format!("cannot list the SDK connections: {error}")),
        }
        for (member, count) in members.into_iter().filter(|(_, count)| *count != Some(0)) {
            match self.connections_of(Some(&member)).await {
                Ok(listed) => all.listed.extend(listed),
                Err(error) => {
                    all.warnings
                        .push(format!("cannot list the SDK connections of {member}: {error}"));
                    all.unlisted.extend(count.map(|count| (member, count)));
                }
            }
        }
        all
    }

    /// Returns the address of each member, with its number of SDK connections if that is known.
    async fn members(&self) -> Result<BTreeMap<String, Option<u64>>, NacosApiError> {
        let path = self.route("/v3/admin/core/cluster/node/list", "/v1/core/cluster/nodes");
        let list = self.get_json(&path).await?;
        let list = list.as_array().ok_or_else(|| self.malformed(&path, "expected a list"))?;
        // The load report omits slow members. A member without a count is queried directly.
        let path = self.route("/v3/admin/core/loader/cluster", "/v2/core/loader/cluster");
        let report = self.get_json(&path).await.unwrap_or_default();
        let loads = report.get("detail").and_then(Value::as_array).into_iter().flatten();
        let mut members = BTreeMap::new();
        for row in list.iter().chain(loads).map(from_object::<NacosMemberRow>) {
            let count = plain_text(row.metric.get("sdkConCount").unwrap_or(&row.sdk_con_count));
            members.insert(row.address, count.parse().ok());
        }
        Ok(members)
    }

    async fn connections_of(
        &self,
        member: Option<&str>,
    ) -> Result<BTreeMap<String, NacosConnection>, NacosApiError> {
        let path = self.route("/v3/admin/core/loader/current", "/v2/core/loader/current");
        let list = match member {
            Some(member) => {
                let response = self.session.send_to_member(member, &get_request(&path)).await?;
                self.payload(&path, &response)?
            }
            None => self.get_json(&path).await?,
        };
        let rows: BTreeMap<String, NacosConnectionRow> = serde_json::from_value(list)
            .map_err(|error| self.malformed(&path, error.to_string()))?;
        let connections = rows.into_iter().map(|(id, row)| (id, row.meta_info));
        Ok(connections.filter(|(_, it)| !it.cluster_source).collect())
    }
}
