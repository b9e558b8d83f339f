//! The few Kubernetes API requests that the hooks need, sent with the pod's service account.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use bytes::Bytes;
use hyper::{Method, StatusCode};
use quorate::platform::http_client::{
    HttpClient, HttpClientOptions, HttpRequest, ProxySettings, Url,
};
use quorate::platform::tls::files::{authorities, client_config};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;

/// The directory in which the kubelet mounts the token, the CA certificate and the namespace.
const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum size of a response. It is above the 1.5 MiB that Kubernetes allows for a stored object.
const MAX_RESPONSE_BYTES: usize = 4 << 20;
/// Attempts per request, one second apart, so that an upgrade survives a restart of the Kubernetes
/// API server.
const MAX_ATTEMPTS: u32 = 20;

/// An object as the API returns it. Absent fields have their default values, as in Go.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct KubernetesObject<Spec: Default, Status: Default> {
    pub(super) metadata: ObjectMeta,
    pub(super) spec: Spec,
    pub(super) status: Status,
}

pub(super) type StatefulSet = KubernetesObject<StatefulSetSpec, StatefulSetStatus>;
pub(super) type Pod = KubernetesObject<serde::de::IgnoredAny, PodStatus>;

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct ObjectMeta {
    pub(super) name: String,
    pub(super) uid: String,
    pub(super) generation: u64,
    pub(super) labels: BTreeMap<String, String>,
    pub(super) deletion_timestamp: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct StatefulSetSpec {
    pub(super) replicas: u32,
    pub(super) service_name: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct StatefulSetStatus {
    pub(super) observed_generation: u64,
    pub(super) update_revision: String,
    /// Pods that have been ready for `minReadySeconds`.
    pub(super) available_replicas: u32,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct PodStatus {
    pub(super) init_container_statuses: Vec<ContainerStatus>,
    pub(super) container_statuses: Vec<ContainerStatus>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct ContainerStatus {
    pub(super) name: String,
    /// Whether the startup probe has passed.
    pub(super) started: bool,
    pub(super) ready: bool,
    pub(super) restart_count: u32,
    pub(super) state: ContainerState,
    pub(super) last_state: ContainerState,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ContainerState {
    pub(super) waiting: Option<KubernetesReason>,
    pub(super) terminated: Option<KubernetesReason>,
}

/// The explanation in a container state or in an error response.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct KubernetesReason {
    pub(super) reason: String,
    pub(super) message: String,
}

/// A client for the namespace of the pod that it runs in.
pub(super) struct KubernetesApi {
    client: HttpClient,
    server: Url,
    namespace: String,
}

impl KubernetesApi {
    /// Reads the API server's address and CA certificate from the pod's environment.
    pub(super) fn in_cluster() -> Result<Self> {
        let variable = |name| {
            std::env::var(name)
                .with_context(|| format!("{name} is not set: run this command in a Kubernetes pod"))
        };
        let host = variable("KUBERNETES_SERVICE_HOST")?;
        let port = variable("KUBERNETES_SERVICE_PORT")?;
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        let server = Url::parse(&format!("https://{host}:{port}"))
            .with_context(|| format!("invalid Kubernetes API address {host}:{port}"))?;
        let namespace = read_service_account("namespace")?;
        let authorities = authorities(&Path::new(SERVICE_ACCOUNT).join("ca.crt"))
            .map_err(|error| anyhow!(error.reason))?;
        let tls = client_config(&authorities).map_err(anyhow::Error::msg)?;
        let client = HttpClient::new(HttpClientOptions {
            tls: Some(tls),
            proxies: ProxySettings::from_env(),
            connect_timeout: REQUEST_TIMEOUT,
        })?;
        Ok(Self { client, server, namespace })
    }

    pub(super) async fn stateful_set(&self, name: &str) -> Result<Option<StatefulSet>> {
        self.get(self.url(&["apis", "apps", "v1"], &["statefulsets", name])).await
    }

    pub(super) async fn pod(&self, name: &str) -> Result<Option<Pod>> {
        self.get(self.url(&["api", "v1"], &["pods", name])).await
    }

    /// Evicts a pod. Returns false if the disruption budget forbids it or the pod no longer exists.
    pub(super) async fn evict(&self, pod: &ObjectMeta) -> Result<bool> {
        let eviction = json!({
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"name": pod.name},
            "deleteOptions": {"preconditions": {"uid": pod.uid}},
        });
        let url = self.url(&["api", "v1"], &["pods", &pod.name, "eviction"]);
        Ok(self.send(Method::POST, url, eviction.to_string().into()).await?.is_some())
    }

    /// Deletes a pod regardless of the disruption budget. Returns false if it no longer exists.
    pub(super) async fn delete(&self, pod: &ObjectMeta) -> Result<bool> {
        let options = json!({"preconditions": {"uid": pod.uid}});
        let url = self.url(&["api", "v1"], &["pods", &pod.name]);
        Ok(self.send(Method::DELETE, url, options.to_string().into()).await?.is_some())
    }

    /// Deletes a volume claim, if it exists. Kubernetes keeps it until its pod has been deleted.
    pub(super) async fn delete_claim(&self, name: &str) -> Result<()> {
        let url = self.url(&["api", "v1"], &["persistentvolumeclaims", name]);
        self.send(Method::DELETE, url, Bytes::new()).await.map(drop)
    }

    fn url(&self, group: &[&str], resource: &[&str]) -> Url {
        let mut url = self.server.clone();
        if let Ok(mut path) = url.path_segments_mut() {
            path.clear().extend(group).extend(["namespaces", &self.namespace]).extend(resource);
        }
        url
    }

    async fn get<T: DeserializeOwned>(&self, url: Url) -> Result<Option<T>> {
        let context = format!("invalid response from the Kubernetes API for {}", url.path());
        let body = self.send(Method::GET, url, Bytes::new()).await?;
        body.map(|body| serde_json::from_slice(&body).context(context)).transpose()
    }

    /// Returns the response body, or `None` if the object is missing or a write was not applied.
    /// Retrying a write is safe: it names the pod's UID, so it cannot affect a replacement pod.
    async fn send(&self, method: Method, url: Url, body: Bytes) -> Result<Option<Bytes>> {
        let mut attempt = 1;
        loop {
            let error = match self.send_once(method.clone(), url.clone(), body.clone()).await {
                Ok((status, body)) if status.is_success() => return Ok(Some(body)),
                Ok((StatusCode::NOT_FOUND, _)) => return Ok(None),
                Ok((StatusCode::CONFLICT | StatusCode::TOO_MANY_REQUESTS, _))
                    if method != Method::GET =>
                {
                    return Ok(None);
                }
                Ok((status, body)) => {
                    let reason: KubernetesReason =
                        serde_json::from_slice(&body).unwrap_or_default();
                    // Retry every other status, even a denial, because new role bindings take a
                    // moment to apply.
                    format!("{status}: {}", reason.message)
                }
                Err(error) => format!("{error:#}"),
            };
            if attempt == MAX_ATTEMPTS {
                bail!("Kubernetes API request {method} {} failed: {error}", url.path());
            }
            attempt += 1;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    async fn send_once(
        &self,
        method: Method,
        url: Url,
        body: Bytes,
    ) -> Result<(StatusCode, Bytes)> {
        // The kubelet rotates the token, so it is read for each request.
        let authorization = format!("Bearer {}", read_service_account("token")?);
        let headers =
            vec![("authorization", authorization.as_str()), ("content-type", "application/json")];
        let request = HttpRequest { method, url, headers, body, timeout: REQUEST_TIMEOUT };
        let response = self.client.send(request).await?;
        Ok((response.status(), response.body(MAX_RESPONSE_BYTES).await?))
    }
}

fn read_service_account(name: &str) -> Result<String> {
    let path = Path::new(SERVICE_ACCOUNT).join(name);
    let text = std::fs::read_to_string(&path)
        .with_context(|| format!("cannot read the service account's {}", path.display()))?;
    Ok(text.trim().to_owned())
}
