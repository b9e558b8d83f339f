//! Namespaces in the Nacos API.
#![expect(
    clippy::indexing_slicing,
    reason = "indexing a JSON value returns null for a missing key"
)]

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, stream};
use hyper::Method;
use serde_json::Value;

use super::configs::{PAGE_ROWS, row_namespace};
use super::{NAMESPACES, NacosApiError, NacosClient};
use crate::cli::resource_name::DEFAULT_NAMESPACE;
use crate::codec::form::encoded;

/// Clients whose registrations are read concurrently.
const CONCURRENT_CLIENTS: usize = 16;

/// The attributes of a namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(in crate::cli) struct Namespace {
    pub(in crate::cli) name: String,
    pub(in crate::cli) description: String,
}

impl NacosClient {
    /// Returns the namespaces that were created explicitly, by ID. `public` is not included.
    pub(in crate::cli) async fn namespaces(
        &self,
    ) -> Result<BTreeMap<String, Namespace>, NacosApiError> {
        let path = self.route(NAMESPACES.0, NAMESPACES.1);
        let list = self.get_json(&path).await?;
        // A complete list contains at least the public namespace.
        let rows = list.as_array().filter(|rows| !rows.is_empty() || self.is_quorate());
        let rows = rows.ok_or_else(|| self.malformed(&path, "expected a list of namespaces"))?;
        let read = |row: &Value| {
            let [id, name, description] = ["namespace", "namespaceShowName", "namespaceDesc"]
                .map(|key| row[key].as_str().unwrap_or_default().to_owned());
            (id, Namespace { name, description })
        };
        Ok(rows
            .iter()
            .map(read)
            .filter(|(id, _)| !id.is_empty() && id != DEFAULT_NAMESPACE)
            .collect())
    }

    /// Returns the IDs of the namespaces that contain configs, including those that were never created.
    pub(in crate::cli) async fn namespaces_with_configs(
        &self,
    ) -> Result<BTreeSet<String>, NacosApiError> {
        if self.is_quorate() {
            let me = self.get_json("/quorate/v1/me").await?;
            let ids = me["namespaces"].as_object().into_iter().flat_map(|all| all.keys());
            return Ok(ids.cloned().collect());
        }
        // A fuzzy search treats `*` in the namespace as a wildcard. Some servers allow it only in API v1.
        let v1 = "/v1/cs/configs?search=blur&dataId=&group=&tenant=*&";
        let v3 = "/v3/admin/cs/config/list?search=blur&dataId=&groupName=&namespaceId=*&";
        let rows = match self.pages(&self.route(v3, v1), PAGE_ROWS).await {
            Err(error) if self.is_v3 && error.is_invalid_request() => {
                self.pages(&self.route(v1, v1), PAGE_ROWS).await?
            }
            rows => rows?,
        };
        Ok(rows.iter().filter_map(row_namespace).map(str::to_owned).collect())
    }

    /// Returns the IDs of the namespaces in which instances are registered. Needs Nacos 2.2 or later,
    /// and sends one request per client.
    pub(in crate::cli) async fn namespaces_with_instances(
        &self,
    ) -> Result<BTreeSet<String>, NacosApiError> {
        let path = self.route("/v3/admin/ns/client/list", "/v2/ns/client/list");
        let clients = self.get_json(&path).await?;
        let clients = clients.as_array().ok_or_else(|| self.malformed(&path, "expected a list"))?;
        let path = &self.route("/v3/admin/ns/client/publish/list", "/v2/ns/client/publish/list");
        let reads = clients.iter().filter_map(Value::as_str).map(|client| async move {
            self.find(&format!("{path}?clientId={}", encoded(client))).await
        });
        let mut reads = stream::iter(reads).buffer_unordered(CONCURRENT_CLIENTS);
        let mut ids = BTreeSet::new();
        while let Some(services) = reads.next().await {
            for service in services?.as_array().into_iter().flatten() {
                let id = service["namespaceId"].as_str().or(service["namespace"].as_str());
                ids.extend(id.filter(|id| !id.is_empty()).map(str::to_owned));
            }
        }
        Ok(ids)
    }

    /// Creates a namespace, or updates it if it `exists`.
    pub(in crate::cli) async fn put_namespace(
        &self,
        id: &str,
        Namespace { name, description }: &Namespace,
        exists: bool,
    ) -> Result<(), NacosApiError> {
        let (method, [id_key, name_key]) = match (exists, self.is_v3) {
            (true, true) => (Method::PUT, ["namespaceId", "namespaceName"]),
            (true, false) => (Method::PUT, ["namespace", "namespaceShowName"]),
            (false, true) => (Method::POST, ["namespaceId", "namespaceName"]),
            (false, false) => (Method::POST, ["customNamespaceId", "namespaceName"]),
        };
        let mut form = vec![(id_key, id), (name_key, name), ("namespaceDesc", description)];
        if self.is_v3 && !exists {
            form.push(("customNamespaceId", id));
        }
        let path = self.route("/v3/admin/core/namespace", NAMESPACES.1);
        self.send_form(method, &path, &form, &[]).await
    }

    /// Deletes a namespace. Its configs and services remain, in Nacos and in Quorate.
    pub(in crate::cli) async fn delete_namespace(&self, id: &str) -> Result<(), NacosApiError> {
        let path = self.route("/v3/admin/core/namespace", NAMESPACES.1);
        let path = format!("{path}?namespaceId={}&force=true", encoded(id));
        self.send_form(Method::DELETE, &path, &[], &[]).await
    }
}
