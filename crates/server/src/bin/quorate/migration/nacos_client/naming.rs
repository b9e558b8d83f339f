//! Services, instances and naming switches in the Nacos API.

mod rows;

use std::collections::BTreeMap;

use hyper::Method;
use quorate::codec::form::encoded;
use serde_json::{Map, Value, json};

use self::rows::{
    NacosClusterRow, NacosInstanceRow, NacosSelector, NacosServiceDetails, NacosServiceRow,
    NacosSubscriberRow,
};
use super::{NacosApiError, NacosClient, form_body};
use crate::client::lenient_serde::from_object;
use crate::client::resource_name::ResourceName;
use crate::terminal::output::plain_text;

const PAGE_ROWS: usize = 500;
/// The switches that Nacos 3.0 renamed.
const RENAMED_SWITCHES: [(&str, &str); 5] = [
    ("pushGoVersion", "pushVersionOfGo"),
    ("pushJavaVersion", "pushVersionOfJava"),
    ("pushPythonVersion", "pushVersionOfPython"),
    ("pushCVersion", "pushVersionOfC"),
    ("pushCSharpVersion", "pushVersionOfCsharp"),
];

/// Identifies an instance within its service.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Address {
    pub(crate) ip: String,
    pub(crate) port: u64,
    pub(crate) cluster: String,
}

/// A service with its settings and instances.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct NacosService {
    pub(crate) name: ResourceName,
    pub(crate) threshold: f64,
    pub(crate) metadata: Value,
    /// The expression of the label selector, if the service has one.
    pub(crate) selector: Option<String>,
    /// Whether the service is ephemeral. `None` if the server does not report that.
    pub(crate) is_ephemeral: Option<bool>,
    pub(crate) clusters: Vec<NacosCluster>,
    pub(crate) instances: Vec<Instance>,
}

/// A cluster of a service, with the health check of its persistent instances.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct NacosCluster {
    pub(crate) name: String,
    pub(crate) checker: Value,
    /// The health check port. `None` means each instance's own port.
    pub(crate) port: Option<u64>,
    pub(crate) metadata: Value,
}

impl NacosCluster {
    /// Returns true if any setting differs from its default.
    pub(crate) fn has_settings(&self) -> bool {
        let is_default = self.checker.is_null() || self.checker == json!({"type": "TCP"});
        !is_default || self.port.is_some() || has_entries(&self.metadata)
    }
}

/// Returns true if `metadata` is a non-empty object.
pub(crate) fn has_entries(metadata: &Value) -> bool {
    metadata.as_object().is_some_and(|it| !it.is_empty())
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Instance {
    pub(crate) ip: String,
    pub(crate) port: u64,
    pub(crate) cluster: NacosCluster,
    pub(crate) weight: f64,
    pub(crate) is_healthy: bool,
    pub(crate) is_enabled: bool,
    pub(crate) is_ephemeral: bool,
    pub(crate) metadata: Map<String, Value>,
}

impl Instance {
    fn read(row: &Value, cluster: &NacosCluster) -> Self {
        let row: NacosInstanceRow = from_object(row);
        Self {
            ip: plain_text(&row.ip),
            port: row.port,
            cluster: cluster.clone(),
            weight: row.weight.unwrap_or(1.0),
            is_healthy: row.healthy.unwrap_or(true),
            is_enabled: row.enabled.unwrap_or(true),
            is_ephemeral: row.ephemeral.unwrap_or(true),
            metadata: row.metadata,
        }
    }

    pub(crate) fn address(&self) -> Address {
        Address { ip: self.ip.clone(), port: self.port, cluster: self.cluster.name.clone() }
    }

    /// Returns the weight, the enabled flag and the metadata in a form for comparisons.
    pub(crate) fn attributes(&self) -> Value {
        let metadata: BTreeMap<_, _> = self.metadata.iter().collect();
        json!([format!("{:.6}", self.weight), self.is_enabled, metadata])
    }
}

/// The naming switches that have a value, by their names in Nacos 3.
pub(crate) type NamingSwitches = Map<String, Value>;

/// Returns the service name in the `group@@service` form of API v1.
fn grouped(ResourceName { group, name, .. }: &ResourceName) -> String {
    format!("{group}@@{name}")
}

/// Returns the request parameters that identify a service.
fn service_fields(
    ResourceName { namespace, group, name }: &ResourceName,
) -> [(&'static str, &str); 3] {
    [("namespaceId", namespace), ("groupName", group), ("serviceName", name)]
}

fn query(name: &ResourceName) -> String {
    form_body(&service_fields(name))
}

impl NacosClient {
    /// Lists the services of a namespace.
    pub(crate) async fn services(
        &self,
        namespace: &str,
    ) -> Result<Vec<ResourceName>, NacosApiError> {
        let namespace_id = encoded(namespace);
        let path = self.route(
            &format!("/v3/admin/ns/service/list?namespaceId={namespace_id}&"),
            &format!("/v1/ns/catalog/services?namespaceId={namespace_id}&"),
        );
        let rows = self.namespace_pages(&path, PAGE_ROWS).await?;
        let name = |row: &Value| {
            let row: NacosServiceRow = from_object(row);
            ResourceName::new(namespace, &plain_text(&row.group_name), &plain_text(&row.name))
        };
        Ok(rows.iter().map(name).collect())
    }

    /// Returns a service with all its instances, or `None` if it does not exist.
    pub(crate) async fn service(
        &self,
        name: &ResourceName,
    ) -> Result<Option<NacosService>, NacosApiError> {
        let key = query(name);
        let path = self.route(
            &format!("/v3/admin/ns/service?{key}"),
            &format!("/v1/ns/catalog/service?{key}"),
        );
        let found = self.find(&path).await?;
        if found.is_null() {
            return Ok(None);
        }
        let mut found: NacosServiceDetails = from_object(&found);
        if found.cluster_map.is_none() && !found.service.is_object() && found.service_name.is_null()
        {
            return Err(self.malformed(&path, "expected a service"));
        }
        let clusters = clusters(&found);
        if found.service.is_object() {
            found = from_object(&found.service);
        }
        let mut instances = Vec::new();
        for cluster in &clusters {
            instances.extend(self.instances_of(name, cluster).await?);
        }
        Ok(Some(NacosService {
            name: name.clone(),
            threshold: found.protect_threshold,
            metadata: found.metadata,
            selector: from_object::<NacosSelector>(&found.selector).expression,
            is_ephemeral: found.ephemeral,
            clusters,
            instances,
        }))
    }

    /// Returns whether a service is ephemeral according to API v2, which Nacos has since 2.2. API v1 does
    /// not report it.
    pub(crate) async fn is_ephemeral_service(&self, name: &ResourceName) -> Option<bool> {
        let path = format!("{}/v2/ns/service?{}", self.context, query(name));
        from_object::<NacosServiceDetails>(&self.get_json(&path).await.ok()?).ephemeral
    }

    async fn instances_of(
        &self,
        name: &ResourceName,
        cluster: &NacosCluster,
    ) -> Result<Vec<Instance>, NacosApiError> {
        let query = format!("{}&clusterName={}", query(name), encoded(&cluster.name));
        let path = self.route(
            &format!("/v3/admin/ns/instance/list?{query}"),
            &format!("/v1/ns/catalog/instances?{query}&"),
        );
        // Treat "not found" as an empty list, because the cluster's last instance may have just
        // been deregistered.
        let rows = if self.is_v3 {
            let found = self.find(&path).await?;
            let rows = found.as_array().cloned().or(found.is_null().then(Vec::new));
            rows.ok_or_else(|| self.malformed(&path, "expected a list"))?
        } else {
            match self.pages(&path, PAGE_ROWS).await {
                Err(NacosApiError::Status { message, .. }) if message.contains("is not found!") => {
                    Vec::new()
                }
                rows => rows?,
            }
        };
        Ok(rows.iter().map(|row| Instance::read(row, cluster)).collect())
    }

    /// Creates a service, or updates its settings if it `exists`.
    pub(crate) async fn put_service(
        &self,
        service: &NacosService,
        exists: bool,
        is_ephemeral: bool,
    ) -> Result<(), NacosApiError> {
        let NacosService { name, threshold, metadata, selector, .. } = service;
        let metadata = if has_entries(metadata) { metadata.to_string() } else { String::new() };
        let selector = selector.as_ref().map(|it| json!({"type": "label", "expression": it}));
        let selector = selector.map(|it| it.to_string()).unwrap_or_default();
        let threshold = threshold.to_string();
        let is_ephemeral = is_ephemeral.to_string();
        let mut form = service_fields(name).to_vec();
        form.extend([
            ("protectThreshold", &*threshold),
            ("metadata", &*metadata),
            ("selector", &*selector),
        ]);
        // API v1 has no such parameter, and creates only persistent services.
        if self.is_v3 {
            form.push(("ephemeral", &is_ephemeral));
        }
        let method = if exists { Method::PUT } else { Method::POST };
        self.send_form(method, &self.route("/v3/admin/ns/service", "/v1/ns/service"), &form, &[])
            .await
    }

    /// Sets the health check and the metadata of a cluster.
    pub(crate) async fn set_cluster(
        &self,
        name: &ResourceName,
        cluster: &NacosCluster,
    ) -> Result<(), NacosApiError> {
        let NacosCluster { name: cluster_name, checker, port, metadata } = cluster;
        let port_text = port.unwrap_or(80).to_string();
        let uses_instance_port = port.is_none().to_string();
        let checker = if checker.is_null() {
            json!({"type": "TCP"}).to_string()
        } else {
            checker.to_string()
        };
        let metadata = if has_entries(metadata) { metadata.to_string() } else { String::new() };
        let mut form = service_fields(name).to_vec();
        form.extend([
            ("clusterName", &**cluster_name),
            ("checkPort", &port_text),
            ("useInstancePort4Check", &uses_instance_port),
            ("healthChecker", &checker),
            ("metadata", &metadata),
        ]);
        self.send_form(
            Method::PUT,
            &self.route("/v3/admin/ns/cluster", "/v1/ns/cluster"),
            &form,
            &[],
        )
        .await
    }

    /// Registers (`POST`), updates (`PUT`) or deregisters (`DELETE`) an instance.
    pub(crate) async fn send_instance(
        &self,
        method: Method,
        name: &ResourceName,
        instance: &Instance,
    ) -> Result<(), NacosApiError> {
        let Instance { ip, port, cluster, weight, is_healthy, is_enabled, is_ephemeral, metadata } =
            instance;
        let port = port.to_string();
        let weight = weight.to_string();
        let [healthy, enabled, ephemeral] =
            [is_healthy, is_enabled, is_ephemeral].map(ToString::to_string);
        let metadata = json!(metadata).to_string();
        let mut form = service_fields(name).to_vec();
        form.extend([
            ("ip", &**ip),
            ("port", &port),
            ("clusterName", &cluster.name),
            ("weight", &weight),
            ("healthy", &healthy),
            ("enabled", &enabled),
            ("ephemeral", &ephemeral),
        ]);
        let is_update = method == Method::PUT;
        let v3 = if is_update { "/v3/admin/ns/instance" } else { "/v3/client/ns/instance" };
        let path = self.route(v3, "/v1/ns/instance");
        // Send the parameters in the query string, because some servers ignore the body of a DELETE
        // request.
        if method == Method::DELETE {
            let path = format!("{path}?{}", form_body(&form));
            return self.send_form(method, &path, &[], &[]).await;
        }
        form.push(("metadata", &metadata));
        self.send_form(method, &path, &form, &[]).await
    }

    /// Sends a heartbeat for an ephemeral instance.
    pub(crate) async fn beat(
        &self,
        name: &ResourceName,
        instance: &Instance,
    ) -> Result<(), NacosApiError> {
        if self.is_v3 {
            let Instance { ip, port, cluster, .. } = instance;
            let port = port.to_string();
            let mut form = service_fields(name).to_vec();
            form.extend([
                ("ip", &**ip),
                ("port", &port),
                ("clusterName", &cluster.name),
                ("heartBeat", "true"),
            ]);
            let path = format!("{}/v3/client/ns/instance", self.context);
            return self.send_form(Method::POST, &path, &form, &[]).await;
        }
        let service = grouped(name);
        let beat = json!({"serviceName": service, "ip": instance.ip, "port": instance.port,
            "cluster": instance.cluster.name, "weight": instance.weight, "metadata": instance.metadata,
            "scheduled": true});
        // Send the instance in the body, because its metadata can exceed Nacos's limit for a URL.
        let path = format!("{}/v1/ns/instance/beat?{}", self.context, query(name));
        self.send_form(Method::PUT, &path, &[("beat", &beat.to_string())], &[]).await
    }

    /// Returns the addresses of the subscribers of a service.
    pub(crate) async fn subscribers(
        &self,
        name: &ResourceName,
    ) -> Result<Vec<String>, NacosApiError> {
        let key = query(name);
        let path = self.route(
            &format!("/v3/admin/ns/service/subscribers?{key}&"),
            &format!("/v1/ns/service/subscribers?{key}&"),
        );
        let rows = self.pages(&path, PAGE_ROWS).await?;
        // API v1 also returns the subscribers of services with similar names, so filter those out.
        let rows = rows.iter().map(from_object::<NacosSubscriberRow>);
        let rows = rows.filter(|row| self.is_v3 || row.service_name == grouped(name));
        Ok(rows.map(|row| plain_text(&row.address.or(row.addr_str))).collect())
    }

    pub(crate) async fn switches(&self) -> Result<NamingSwitches, NacosApiError> {
        let path = self.route("/v3/admin/ns/ops/switches", "/v1/ns/operator/switches");
        let Value::Object(mut switches) = self.get_json(&path).await? else {
            return Err(self.malformed(&path, "expected an object"));
        };
        switches.retain(|_, value| !value.is_null());
        for (old, new) in RENAMED_SWITCHES {
            if let Some(value) = switches.remove(old) {
                switches.insert(new.to_owned(), value);
            }
        }
        Ok(switches)
    }

    pub(crate) async fn set_switch(&self, entry: &str, value: &str) -> Result<(), NacosApiError> {
        let path = self.route("/v3/admin/ns/ops/switches", "/v1/ns/operator/switches");
        self.send_form(Method::PUT, &path, &[("entry", entry), ("value", value)], &[]).await
    }
}

/// Reads the clusters of a service, which are a list in API v1 and a map in API v3.
fn clusters(service: &NacosServiceDetails) -> Vec<NacosCluster> {
    let by_name = service.cluster_map.iter().flat_map(Map::values);
    let read = |row: &Value| {
        let row: NacosClusterRow = from_object(row);
        let uses_instance_port =
            row.use_instance_port_for_check.or(row.use_ip_port_uppercase).or(row.use_ip_port);
        let port = row.healthy_check_port.or(row.default_check_port);
        let mut checker = row.health_checker;
        // Drop the checker's null fields, because they are equivalent to absent ones.
        if let Some(checker) = checker.as_object_mut() {
            checker.retain(|_, value| !value.is_null());
        }
        NacosCluster {
            name: row.cluster_name.or(row.name).unwrap_or_else(|| "DEFAULT".to_owned()),
            checker,
            port: port.filter(|_| uses_instance_port == Some(false)),
            metadata: row.metadata,
        }
    };
    by_name.chain(&service.clusters).map(read).collect()
}
