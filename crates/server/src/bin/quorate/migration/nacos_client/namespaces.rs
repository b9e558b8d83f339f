//! Namespaces in the Nacos API.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, stream};
use hyper::Method;
use quorate::api::native_types::access::CallerInfo;
use quorate::codec::form::encoded;
use serde::Deserialize;
use serde_json::Value;

use super::configs::{NacosConfigRow, PAGE_ROWS};
use super::{NAMESPACES, NacosApiError, NacosClient};
use crate::client::lenient_serde::{from_object, or_default};
use crate::client::resource_name::DEFAULT_NAMESPACE;
use crate::client::response::NamespaceRow;

/// Maximum number of Nacos clients whose registrations are read concurrently.
const CONCURRENT_CLIENTS: usize = 16;

/// The attributes of a namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Namespace {
    pub(crate) name: String,
    pub(crate) description: String,
}

/// A service in which a client has registered an instance. API v2 sends `namespace` instead of
/// `namespaceId`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PublishedService {
    #[serde(deserialize_with = "or_default")]
    namespace_id: Option<String>,
    #[serde(deserialize_with = "or_default")]
    namespace: Option<String>,
}

impl NacosClient {
    /// Returns the namespaces that were created explicitly, by ID. `public` is not included.
    pub(crate) async fn namespaces(&self) -> Result<BTreeMap<String, Namespace>, NacosApiError> {
        let path = self.route(NAMESPACES.v3, NAMESPACES.v1);
        let list = self.get_json(&path).await?;
        // Nacos always lists the public namespace, so reject an empty list from Nacos as malformed.
        let rows = list.as_array().filter(|rows| !rows.is_empty() || self.is_quorate());
        let rows = rows.ok_or_else(|| self.malformed(&path, "expected a list of namespaces"))?;
        let read = |row: &Value| {
            let row: NamespaceRow = from_object(row);
            (
                row.id,
                Namespace {
                    name: row.display_name,
                    description: row.description.unwrap_or_default(),
                },
            )
        };
        Ok(rows
            .iter()
            .map(read)
            .filter(|(id, _)| !id.is_empty() && id != DEFAULT_NAMESPACE)
            .collect())
    }

    /// Returns the IDs of the namespaces that contain configs, including those that were never created.
    pub(crate) async fn namespaces_with_configs(&self) -> Result<BTreeSet<String>, NacosApiError> {
        if self.is_quorate() {
            let path = "/quorate/v1/me";
            let caller: CallerInfo = serde_json::from_value(self.get_json(path).await?)
                .map_err(|error| self.malformed(path, error.to_string()))?;
            return Ok(caller.namespaces.into_iter().map(|(id, _)| id).collect());
        }
        // A fuzzy search treats `*` in the namespace as a wildcard. Some servers allow that only in
        // API v1, so fall back to v1 if v3 rejects the request.
        let v1 = "/v1/cs/configs?search=blur&dataId=&group=&tenant=*&";
        let v3 = "/v3/admin/cs/config/list?search=blur&dataId=&groupName=&namespaceId=*&";
        let rows = match self.pages(&self.route(v3, v1), PAGE_ROWS).await {
            Err(error) if self.is_v3 && error.is_invalid_request() => {
                self.pages(&self.route(v1, v1), PAGE_ROWS).await?
            }
            rows => rows?,
        };
        let rows = rows.iter().map(from_object::<NacosConfigRow>);
        Ok(rows.filter_map(|row| row.namespace().map(str::to_owned)).collect())
    }

    /// Returns the IDs of the namespaces in which instances are registered. Needs Nacos 2.2 or later,
    /// and sends one request per client.
    pub(crate) async fn namespaces_with_instances(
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
                let service: PublishedService = from_object(service);
                ids.extend(service.namespace_id.or(service.namespace).filter(|id| !id.is_empty()));
            }
        }
        Ok(ids)
    }

    /// Creates a namespace, or updates it if it `exists`.
    pub(crate) async fn put_namespace(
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
        let path = self.route("/v3/admin/core/namespace", NAMESPACES.v1);
        self.send_form(method, &path, &form, &[]).await
    }

    /// Deletes a namespace. Its configs and services remain, in Nacos and in Quorate.
    pub(crate) async fn delete_namespace(&self, id: &str) -> Result<(), NacosApiError> {
        let path = self.route("/v3/admin/core/namespace", NAMESPACES.v1);
        let path = format!("{path}?namespaceId={}&force=true", encoded(id));
        self.send_form(Method::DELETE, &path, &[], &[]).await
    }
}
