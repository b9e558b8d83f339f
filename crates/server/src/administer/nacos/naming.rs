//! Services and instances of a Nacos server.
#![expect(clippy::indexing_slicing, reason = "what a JSON value has not is null there")]

use hyper::Method;
use serde_json::{Map, Value, json};

use super::Nacos;
use crate::administer::data::Name;
use crate::administer::show::text;
use crate::text::pairs::encoded;

/// Rows of a page.
const PAGE_ROWS: usize = 500;

/// What operators say of a service, and what is registered there.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::administer) struct NacosService {
    pub(in crate::administer) name: Name,
    pub(in crate::administer) threshold: f64,
    pub(in crate::administer) metadata: Value,
    pub(in crate::administer) selector: Value,
    /// Ends with its last instance; `None`: the server does not say it.
    pub(in crate::administer) is_ephemeral: Option<bool>,
    pub(in crate::administer) clusters: Vec<NacosCluster>,
    pub(in crate::administer) instances: Vec<Instance>,
}

/// A part of a service, and how its persistent instances are checked.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::administer) struct NacosCluster {
    pub(in crate::administer) name: String,
    pub(in crate::administer) checker: Value,
    /// `None`: each is checked at its own port.
    pub(in crate::administer) port: Option<u64>,
    pub(in crate::administer) metadata: Value,
}

impl NacosCluster {
    /// Whether an operator has said anything of it.
    pub(in crate::administer) fn is_special(&self) -> bool {
        let is_usual = self.checker.is_null() || self.checker == json!({"type": "TCP"});
        !is_usual || self.port.is_some() || is_filled(&self.metadata)
    }
}

/// Whether metadata have anything in them.
pub(in crate::administer) fn is_filled(metadata: &Value) -> bool {
    metadata.as_object().is_some_and(|it| !it.is_empty())
}

#[derive(Debug, Clone, PartialEq)]
pub(in crate::administer) struct Instance {
    pub(in crate::administer) ip: String,
    pub(in crate::administer) port: u64,
    pub(in crate::administer) cluster: String,
    pub(in crate::administer) weight: f64,
    pub(in crate::administer) is_healthy: bool,
    pub(in crate::administer) is_enabled: bool,
    pub(in crate::administer) is_ephemeral: bool,
    pub(in crate::administer) metadata: Map<String, Value>,
}

impl Instance {
    fn read(row: &Value) -> Self {
        Self {
            ip: text(&row["ip"]),
            port: row["port"].as_u64().unwrap_or_default(),
            cluster: row["clusterName"].as_str().unwrap_or("DEFAULT").to_owned(),
            weight: row["weight"].as_f64().unwrap_or(1.0),
            is_healthy: row["healthy"] != false,
            is_enabled: row["enabled"] != false,
            is_ephemeral: row["ephemeral"] != false,
            metadata: row["metadata"].as_object().cloned().unwrap_or_default(),
        }
    }

    /// Where it is: no two of a service have the same.
    pub(in crate::administer) fn place(&self) -> (String, u64, String) {
        (self.ip.clone(), self.port, self.cluster.clone())
    }
}

/// A service as v1 writes it in one parameter.
fn grouped(Name { group, name, .. }: &Name) -> String {
    format!("{group}@@{name}")
}

/// What names a service in a request. Servers of 1.x and 2.x put the group before the name by themselves.
fn named(Name { namespace, group, name }: &Name) -> [(&'static str, &str); 3] {
    [("namespaceId", namespace), ("groupName", group), ("serviceName", name)]
}

/// The same as parameters.
fn query(name: &Name) -> String {
    named(name).map(|(key, value)| format!("{key}={}", encoded(value))).join("&")
}

impl Nacos {
    /// The services of a namespace.
    pub(in crate::administer) async fn services(
        &self,
        namespace: &str,
    ) -> Result<Vec<Name>, String> {
        let namespace_id = encoded(namespace);
        let path = self.at(
            &format!("/v3/admin/ns/service/list?namespaceId={namespace_id}&"),
            &format!("/v1/ns/catalog/services?namespaceId={namespace_id}&"),
        );
        let rows = self.pages(&path, PAGE_ROWS).await?;
        let name =
            |row: &Value| Name::new(namespace, &text(&row["groupName"]), &text(&row["name"]));
        Ok(rows.iter().map(name).collect())
    }

    /// One service with all its instances; `None`: it is not there.
    pub(in crate::administer) async fn service(
        &self,
        name: &Name,
    ) -> Result<Option<NacosService>, String> {
        let key = query(name);
        let path = self
            .at(&format!("/v3/admin/ns/service?{key}"), &format!("/v1/ns/catalog/service?{key}"));
        let mut found = match self.found(&path).await {
            Ok(Value::Null) => return Ok(None),
            // v3 refuses what is not there as a wrong parameter.
            Err(why) if self.is_v3 && why.contains("answers 400") => return Ok(None),
            found => found?,
        };
        let clusters = clusters(&found);
        if found["service"].is_object() {
            found = found["service"].take();
        }
        let mut instances = Vec::new();
        for cluster in &clusters {
            instances.extend(self.instances_of(name, &cluster.name).await?);
        }
        Ok(Some(NacosService {
            name: name.clone(),
            threshold: found["protectThreshold"].as_f64().unwrap_or_default(),
            metadata: found["metadata"].take(),
            selector: found["selector"].take(),
            is_ephemeral: found["ephemeral"].as_bool(),
            clusters,
            instances,
        }))
    }

    async fn instances_of(&self, name: &Name, cluster: &str) -> Result<Vec<Instance>, String> {
        let (key, cluster) = (query(name), encoded(cluster));
        let rows = if self.is_v3 {
            let path = format!("/v3/admin/ns/instance/list?{key}&clusterName={cluster}");
            // `Null` when its last instance has just gone.
            let found = self.found(&format!("{}{path}", self.context)).await?;
            found.as_array().cloned().unwrap_or_default()
        } else {
            let path = format!("/v1/ns/catalog/instances?{key}&clusterName={cluster}&");
            match self.pages(&format!("{}{path}", self.context), PAGE_ROWS).await {
                Err(why) if why.ends_with("no list") => Vec::new(),
                rows => rows?,
            }
        };
        Ok(rows.iter().map(Instance::read).collect())
    }

    /// Makes a service, or changes what is said of one.
    pub(in crate::administer) async fn make_service(
        &self,
        service: &NacosService,
        is_there: bool,
        is_ephemeral: bool,
    ) -> Result<(), String> {
        let NacosService { name, threshold, metadata, selector, .. } = service;
        let metadata = if is_filled(metadata) { metadata.to_string() } else { String::new() };
        let selector = match selector["type"].as_str() {
            Some("label") => selector.to_string(),
            _ => String::new(),
        };
        let threshold = threshold.to_string();
        let is_ephemeral = is_ephemeral.to_string();
        let mut form = named(name).to_vec();
        form.extend([
            ("protectThreshold", &*threshold),
            ("metadata", &*metadata),
            ("selector", &*selector),
        ]);
        // Those before 3.0 go by its first instance.
        if self.is_v3 {
            form.push(("ephemeral", &is_ephemeral));
        }
        let method = if is_there { Method::PUT } else { Method::POST };
        self.send_form(method, &self.at("/v3/admin/ns/service", "/v1/ns/service"), &form, &[]).await
    }

    /// Says how a cluster's instances are checked.
    pub(in crate::administer) async fn set_cluster(
        &self,
        name: &Name,
        cluster: &NacosCluster,
    ) -> Result<(), String> {
        let NacosCluster { name: cluster_name, checker, port, metadata } = cluster;
        let port_text = port.unwrap_or(80).to_string();
        let uses_own = port.is_none().to_string();
        let checker = if checker.is_null() {
            json!({"type": "TCP"}).to_string()
        } else {
            checker.to_string()
        };
        let metadata = if is_filled(metadata) { metadata.to_string() } else { String::new() };
        let mut form = named(name).to_vec();
        form.extend([
            ("clusterName", &**cluster_name),
            ("checkPort", &port_text),
            ("useInstancePort4Check", &uses_own),
            ("healthChecker", &checker),
            ("metadata", &metadata),
        ]);
        self.send_form(Method::PUT, &self.at("/v3/admin/ns/cluster", "/v1/ns/cluster"), &form, &[])
            .await
    }

    /// Registers an instance, changes what is said of it (`PUT`), or takes it back (`DELETE`).
    pub(in crate::administer) async fn register(
        &self,
        method: Method,
        name: &Name,
        instance: &Instance,
    ) -> Result<(), String> {
        let Instance { ip, port, cluster, weight, is_healthy, is_enabled, is_ephemeral, metadata } =
            instance;
        let [port, weight] = [port.to_string(), weight.to_string()];
        let [healthy, enabled, ephemeral] =
            [is_healthy, is_enabled, is_ephemeral].map(ToString::to_string);
        let metadata = json!(metadata).to_string();
        let mut form = named(name).to_vec();
        form.extend([
            ("ip", &**ip),
            ("port", &port),
            ("clusterName", cluster),
            ("weight", &weight),
            ("healthy", &healthy),
            ("enabled", &enabled),
            ("ephemeral", &ephemeral),
            ("metadata", &metadata),
        ]);
        let is_changed = method == Method::PUT;
        let v3 = if is_changed { "/v3/admin/ns/instance" } else { "/v3/client/ns/instance" };
        let path = self.at(v3, "/v1/ns/instance");
        // A body of a removal is not read everywhere.
        if method == Method::DELETE {
            let pairs: Vec<_> =
                form.iter().map(|(name, value)| format!("{name}={}", encoded(value))).collect();
            let path = format!("{path}?{}", pairs.join("&"));
            return self.send_form(method, &path, &[], &[]).await;
        }
        self.send_form(method, &path, &form, &[]).await
    }

    /// Says that an instance lives.
    pub(in crate::administer) async fn beat(
        &self,
        name: &Name,
        instance: &Instance,
    ) -> Result<(), String> {
        if self.is_v3 {
            let Instance { ip, port, cluster, .. } = instance;
            let port = port.to_string();
            let mut form = named(name).to_vec();
            form.extend([
                ("ip", &**ip),
                ("port", &port),
                ("clusterName", cluster),
                ("heartBeat", "true"),
            ]);
            let path = format!("{}/v3/client/ns/instance", self.context);
            return self.send_form(Method::POST, &path, &form, &[]).await;
        }
        let service = grouped(name);
        let beat = json!({"serviceName": service, "ip": instance.ip, "port": instance.port,
            "cluster": instance.cluster, "weight": instance.weight, "metadata": instance.metadata,
            "scheduled": true});
        let key = query(name);
        let path = format!(
            "{}/v1/ns/instance/beat?{key}&beat={}",
            self.context,
            encoded(&beat.to_string())
        );
        self.send_form(Method::PUT, &path, &[], &[]).await
    }

    /// The addresses of clients that are told of changes of a service.
    pub(in crate::administer) async fn subscribers(
        &self,
        name: &Name,
    ) -> Result<Vec<String>, String> {
        let key = query(name);
        let path = self.at(
            &format!("/v3/admin/ns/service/subscribers?{key}&"),
            &format!("/v1/ns/service/subscribers?{key}&"),
        );
        let rows = self.pages(&path, PAGE_ROWS).await?;
        // v1 also has those of services whose names begin so.
        let is_it = |row: &&Value| self.is_v3 || row["serviceName"] == grouped(name);
        let address = |row: &Value| text(row.get("address").unwrap_or(&row["addrStr"]));
        Ok(rows.iter().filter(is_it).map(address).collect())
    }

    /// The switches of naming, by their names.
    pub(in crate::administer) async fn switches(&self) -> Result<Value, String> {
        self.found(&self.at("/v3/admin/ns/ops/switches", "/v1/ns/operator/switches")).await
    }

    pub(in crate::administer) async fn set_switch(
        &self,
        entry: &str,
        value: &str,
    ) -> Result<(), String> {
        let path = self.at("/v3/admin/ns/ops/switches", "/v1/ns/operator/switches");
        self.send_form(Method::PUT, &path, &[("entry", entry), ("value", value)], &[]).await
    }
}

/// The clusters of a service: v1 lists them, v3 has them by name.
fn clusters(found: &Value) -> Vec<NacosCluster> {
    let by_name = found["clusterMap"].as_object().into_iter().flat_map(|all| all.values());
    let listed = found["clusters"].as_array().into_iter().flatten();
    let read = |row: &Value| {
        let name = row["clusterName"].as_str().or(row["name"].as_str()).unwrap_or("DEFAULT");
        let uses_own = ["useInstancePortForCheck", "useIPPort4Check", "useIpPort4Check"]
            .iter()
            .find_map(|key| row[*key].as_bool());
        let port = row["healthyCheckPort"].as_u64().or(row["defaultCheckPort"].as_u64());
        let mut checker = row["healthChecker"].clone();
        // What is null says nothing.
        if let Some(checker) = checker.as_object_mut() {
            checker.retain(|_, value| !value.is_null());
        }
        NacosCluster {
            name: name.to_owned(),
            checker,
            port: port.filter(|_| uses_own == Some(false)),
            metadata: row["metadata"].clone(),
        }
    };
    by_name.chain(listed).map(read).collect()
}
