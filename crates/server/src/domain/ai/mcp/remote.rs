//! A server's `remoteServerConfig`: the services that it refers to, and its live endpoints.

use quorate_core::key::{Group, NamespaceId};
use quorate_core::naming::{Instance, Metadata, ServiceKey};
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::model::{McpEndpoint, is_stdio};
use crate::domain::ai::documents::{JsonMap, shortened};
use crate::domain::ai::error::AiError;
use crate::domain::ai::instances;

/// The server field that holds this configuration.
pub(super) const REMOTE_CONFIG: &str = "remoteServerConfig";
/// Maximum length of a service name, as in the naming API.
const MAX_SERVICE_CHARS: usize = 512;
/// Maximum number of frontend entries. Each can add all instances of a service to a response.
const MAX_FRONTENDS: usize = 32;
/// Maximum size of the protocol, path and headers, which a response repeats for every endpoint.
const MAX_ROUTE_BYTES: usize = 8 << 10;

/// A reference to a service in the naming registry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ServiceRef {
    namespace_id: Option<String>,
    group_name: Option<String>,
    service_name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) transport_protocol: Option<String>,
}

impl ServiceRef {
    pub(super) fn new(service: &ServiceKey, transport_protocol: Option<String>) -> Self {
        Self {
            namespace_id: Some(service.namespace().to_owned()),
            group_name: Some(service.group().to_owned()),
            service_name: Some(service.name().to_owned()),
            transport_protocol,
        }
    }

    /// Returns the service, which must be in the server's namespace.
    pub(super) fn key(&self, namespace: &NamespaceId) -> Result<ServiceKey, AiError> {
        let [other, group, name] = [&self.namespace_id, &self.group_name, &self.service_name]
            .map(|part| part.as_deref().filter(|text| !text.trim().is_empty()));
        let (Some(group), Some(name)) = (group, name) else {
            let text = "a service reference requires `groupName` and `serviceName`";
            return Err(AiError::Missing(text.to_owned()));
        };
        if let Some(other) = other.filter(|other| *other != namespace.as_str()) {
            return Err(AiError::Invalid(format!(
                "the service reference names namespace \"{}\"; it must be in the MCP server's \
                 namespace, \"{namespace}\"",
                shortened(other)
            )));
        }
        let is_legal = Group::parse(group).is_ok()
            && name.len() <= MAX_SERVICE_CHARS
            && !name.contains(char::is_whitespace)
            && !name.contains("@@");
        let key = ServiceKey::new(namespace.as_str(), group, name).ok().filter(|_| is_legal);
        key.ok_or_else(|| {
            let (group, name) = (shortened(group), shortened(name));
            AiError::Invalid(format!(
                "the service reference has an invalid group \"{group}\" or service name \"{name}\""
            ))
        })
    }
}

/// An entry of `frontEndpointConfigList`: an address of a gateway in front of the server.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct FrontendConfig {
    protocol: Option<String>,
    endpoint_type: Option<String>,
    #[serde(default)]
    endpoint_data: Value,
    path: Option<String>,
    headers: Option<Vec<JsonMap>>,
}

/// The source of a frontend entry's addresses.
enum FrontendSource {
    Service(ServiceKey),
    Fixed(Instance),
    Backend,
}

impl FrontendConfig {
    fn source(&self, namespace: &NamespaceId) -> Result<FrontendSource, AiError> {
        let invalid = |expected: &str| {
            AiError::Invalid(format!("invalid entry in `frontEndpointConfigList`: {expected}"))
        };
        match self.endpoint_type.as_deref().map(str::to_ascii_uppercase).as_deref() {
            Some("REF") => {
                let reference = ServiceRef::deserialize(&self.endpoint_data)
                    .map_err(|_| invalid("`endpointData` must be a service reference"))?;
                reference.key(namespace).map(FrontendSource::Service)
            }
            Some("DIRECT") => {
                let text = self.endpoint_data.as_str();
                let text = text.ok_or_else(|| invalid("`endpointData` must be host[:port]"))?;
                let is_http = self.protocol.as_deref() == Some("http");
                // The colons of an IPv6 address do not start a port.
                let with_port = text.rsplit_once(':');
                let (host, port) = with_port
                    .filter(|(host, _)| host.ends_with(']') || !host.contains(':'))
                    .unwrap_or((text, if is_http { "80" } else { "443" }));
                instances::parse(host, port, Metadata::default()).map(FrontendSource::Fixed)
            }
            Some("BACKEND") | None => Ok(FrontendSource::Backend),
            Some(_) => Err(invalid("`endpointType` must be REF, DIRECT or BACKEND")),
        }
    }

    fn endpoint(&self, instance: &Instance) -> McpEndpoint {
        McpEndpoint {
            protocol: self.protocol.clone(),
            address: instance.ip.to_string(),
            port: instance.port,
            path: self.path.clone(),
            headers: self.headers.clone().map(Value::from),
        }
    }
}

/// The fields of `remoteServerConfig` that determine the endpoints.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct RemoteConfig {
    pub(super) service_ref: Option<ServiceRef>,
    export_path: Option<String>,
    front_endpoint_config_list: Option<Vec<FrontendConfig>>,
}

/// The live endpoints of a version.
pub(super) struct McpEndpoints {
    pub(super) backend: Vec<McpEndpoint>,
    pub(super) frontend: Vec<McpEndpoint>,
}

impl RemoteConfig {
    /// Reads a server's configuration. That of a `stdio` server is empty.
    pub(super) fn read(server: &JsonMap) -> Result<Self, AiError> {
        let value = server.get(REMOTE_CONFIG).filter(|it| !it.is_null() && !is_stdio(server));
        value.map_or_else(|| Ok(Self::default()), Self::deserialize).map_err(|error| {
            let reason = shortened(&error.to_string());
            AiError::Invalid(format!("invalid `{REMOTE_CONFIG}`: {reason}"))
        })
    }

    fn frontends(&self) -> &[FrontendConfig] {
        self.front_endpoint_config_list.as_deref().unwrap_or_default()
    }

    /// Checks a configuration that is about to be written.
    pub(super) fn check(&self, namespace: &NamespaceId) -> Result<(), AiError> {
        if self.frontends().len() > MAX_FRONTENDS {
            return Err(AiError::TooLarge(format!(
                "`frontEndpointConfigList` has too many entries; the limit is {MAX_FRONTENDS}"
            )));
        }
        let transport = self.service_ref.as_ref().map(|it| &it.transport_protocol);
        let frontends = self
            .frontends()
            .iter()
            .map(|it| serde_json::to_vec(&(&it.protocol, &it.path, &it.headers)));
        let mut routes = frontends.chain([serde_json::to_vec(&(transport, &self.export_path))]);
        if routes.any(|route| route.is_ok_and(|route| route.len() > MAX_ROUTE_BYTES)) {
            return Err(AiError::TooLarge(format!(
                "the path and headers of an endpoint exceed the limit of {MAX_ROUTE_BYTES} bytes"
            )));
        }
        self.frontends().iter().try_for_each(|frontend| frontend.source(namespace).map(drop))
    }

    /// Returns the service of the backend endpoints, if there is a valid reference.
    pub(super) fn backend_service(&self, namespace: &NamespaceId) -> Option<ServiceKey> {
        self.service_ref.as_ref()?.key(namespace).ok()
    }

    /// Returns the services that frontend entries refer to.
    pub(super) fn frontend_services(&self, namespace: &NamespaceId) -> Vec<ServiceKey> {
        let service = |frontend: &FrontendConfig| match frontend.source(namespace).ok()? {
            FrontendSource::Service(service) => Some(service),
            FrontendSource::Fixed(_) | FrontendSource::Backend => None,
        };
        self.frontends().iter().filter_map(service).collect()
    }

    /// Returns all services that the configuration refers to.
    pub(super) fn services(&self, namespace: &NamespaceId) -> Vec<ServiceKey> {
        let backend = self.backend_service(namespace);
        backend.into_iter().chain(self.frontend_services(namespace)).collect()
    }

    /// Returns the live endpoints. A reference that is incomplete or leads to another namespace
    /// has none. Only a direct write or a copy of the config can store one.
    pub(super) fn endpoints(&self, node: &Node, namespace: &NamespaceId) -> McpEndpoints {
        let live = |service: &ServiceKey| {
            let mut instances = instances::live(node, service);
            instances.dedup_by(|a, b| a.ip == b.ip && a.port == b.port);
            instances
        };
        let backends = self.backend_service(namespace).as_ref().map(live).unwrap_or_default();
        let mut frontend = Vec::new();
        for config in self.frontends() {
            let instances = match config.source(namespace) {
                Ok(FrontendSource::Service(service)) => live(&service),
                Ok(FrontendSource::Fixed(instance)) => vec![instance],
                Ok(FrontendSource::Backend) => backends.clone(),
                Err(_) => Vec::new(),
            };
            frontend.extend(instances.iter().map(|instance| config.endpoint(instance)));
        }
        let endpoint = |instance: &Instance| McpEndpoint {
            protocol: self.service_ref.as_ref().and_then(|it| it.transport_protocol.clone()),
            address: instance.ip.to_string(),
            port: instance.port,
            path: self.export_path.clone(),
            headers: None,
        };
        McpEndpoints { backend: backends.iter().map(endpoint).collect(), frontend }
    }
}
