//! A server's `remoteServerConfig`: the services that it refers to, and its live endpoints.

use quorate_core::key::{Group, NamespaceId};
use quorate_core::naming::{Instance, Metadata, ServiceKey};
use quorate_core::store::State;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::direct::{self, FixedAddress, MAX_ADDRESSES};
use super::model::{McpEndpoint, is_stdio};
use crate::auth::MCP_ENDPOINTS_GROUP;
use crate::domain::ai::documents::{JsonMap, shortened};
use crate::domain::ai::error::AiError;
use crate::domain::ai::instances;
use crate::domain::service_records;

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
    /// The `DIRECT` endpoints. They are here because Nacos replaces the whole reference in each
    /// write, and so never keeps an outdated list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) addresses: Vec<FixedAddress>,
}

impl ServiceRef {
    pub(super) fn new(service: &ServiceKey, transport_protocol: Option<String>) -> Self {
        Self {
            namespace_id: Some(service.namespace().to_owned()),
            group_name: Some(service.group().to_owned()),
            service_name: Some(service.name().to_owned()),
            transport_protocol,
            addresses: Vec::new(),
        }
    }

    /// Like [`Self::key`], for a reference in a request, which must not name another namespace.
    pub(super) fn checked_key(&self, namespace: &NamespaceId) -> Result<ServiceKey, AiError> {
        let other = self.namespace_id.as_deref().filter(|text| !text.trim().is_empty());
        if let Some(other) = other.filter(|other| *other != namespace.as_str()) {
            return Err(AiError::Invalid(format!(
                "the service reference names namespace \"{}\"; it must be in the MCP server's \
                 namespace, \"{namespace}\"",
                shortened(other)
            )));
        }
        self.key(namespace)
    }

    /// Returns the service in the document's own namespace. In a copied document, `namespaceId` is
    /// that of the original.
    fn key(&self, namespace: &NamespaceId) -> Result<ServiceKey, AiError> {
        let [group, name] = [&self.group_name, &self.service_name]
            .map(|part| part.as_deref().filter(|text| !text.trim().is_empty()));
        let (Some(group), Some(name)) = (group, name) else {
            let text = "a service reference requires `groupName` and `serviceName`";
            return Err(AiError::Missing(text.to_owned()));
        };
        let is_legal = Group::parse(group).is_ok()
            && name.len() <= MAX_SERVICE_CHARS
            && !name.contains(char::is_whitespace)
            && !name.contains("@@");
        let key = ServiceKey::new(namespace.as_str(), group, name).ok().filter(|_| is_legal);
        key.ok_or_else(|| {
            let group = shortened(group);
            let name = shortened(name);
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

    fn endpoint(
        &self,
        EndpointInstance { instance, is_checked }: &EndpointInstance,
    ) -> McpEndpoint {
        McpEndpoint {
            protocol: self.protocol.clone(),
            address: instance.ip.to_string(),
            port: instance.port,
            path: self.path.clone(),
            headers: self.headers.clone().map(Value::from),
            is_checked: *is_checked,
        }
    }
}

/// The instance behind an endpoint, and whether its health is known.
#[derive(Clone)]
struct EndpointInstance {
    instance: Instance,
    is_checked: bool,
}

/// The fields of `remoteServerConfig` that determine the endpoints.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct RemoteConfig {
    pub(super) service_ref: Option<ServiceRef>,
    export_path: Option<String>,
    front_endpoint_config_list: Option<Vec<FrontendConfig>>,
    /// The name of the version's own service.
    #[serde(skip)]
    own_name: String,
}

/// Makes the service references of a stored server name the namespace in which it is stored.
pub(super) fn localize(server: &mut JsonMap, namespace: &NamespaceId) {
    let set_namespace = |reference: Option<&mut Value>| {
        if let Some(field) = reference.and_then(|it| it.get_mut("namespaceId")) {
            *field = namespace.as_str().into();
        }
    };
    let Some(config) = server.get_mut(REMOTE_CONFIG) else { return };
    set_namespace(config.get_mut("serviceRef"));
    let frontends = config.get_mut("frontEndpointConfigList").and_then(Value::as_array_mut);
    for frontend in frontends.into_iter().flatten() {
        set_namespace(frontend.get_mut("endpointData"));
    }
}

/// Removes the fixed addresses from a response. Clients send the reference back as a map of strings.
pub(super) fn hide_addresses(server: &mut JsonMap) {
    let reference = server.get_mut(REMOTE_CONFIG).and_then(|it| it.get_mut("serviceRef"));
    if let Some(Value::Object(reference)) = reference {
        reference.shift_remove("addresses");
    }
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
        let mut config =
            value.map_or_else(|| Ok(Self::default()), Self::deserialize).map_err(|error| {
                let reason = shortened(&error.to_string());
                AiError::Invalid(format!("invalid `{REMOTE_CONFIG}`: {reason}"))
            })?;
        if let Some(ServiceRef { addresses, .. }) = &mut config.service_ref {
            if addresses.len() > MAX_ADDRESSES {
                let text = format!("too many DIRECT endpoints; the limit is {MAX_ADDRESSES}");
                return Err(AiError::TooLarge(text));
            }
            addresses.iter().try_for_each(|address| address.instance().map(drop))?;
            addresses.sort_unstable();
            addresses.dedup();
        }
        let version = server.get("versionDetail").and_then(|detail| detail.get("version"));
        let [name, version] = [server.get("name"), version.or(server.get("version"))]
            .map(|field| field.and_then(Value::as_str).unwrap_or_default());
        config.own_name = format!("{name}::{version}");
        Ok(config)
    }

    /// Returns the fixed addresses that the document lists.
    pub(super) fn listed(&self) -> &[FixedAddress] {
        self.service_ref.as_ref().map(|it| it.addresses.as_slice()).unwrap_or_default()
    }

    /// Returns the backend service if it belongs to this version.
    pub(super) fn own_service(&self, namespace: &NamespaceId) -> Option<ServiceKey> {
        let service = self.backend_service(namespace);
        service.filter(|it| it.group() == MCP_ENDPOINTS_GROUP && it.name() == self.own_name)
    }

    /// Returns the version's fixed addresses, including those that exist only as instances.
    pub(super) fn fixed(&self, state: &State, namespace: &NamespaceId) -> Vec<FixedAddress> {
        let Some(service) = self.own_service(namespace) else { return Vec::new() };
        let registered =
            || direct::is_managed(state, &service).then(|| direct::registered(state, &service));
        direct::unapplied(state, &service, self.listed()).or_else(registered).unwrap_or_default()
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
        for frontend in self.frontends() {
            if let FrontendSource::Service(_) = frontend.source(namespace)?
                && let Ok(reference) = ServiceRef::deserialize(&frontend.endpoint_data)
            {
                reference.checked_key(namespace)?;
            }
        }
        Ok(())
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

    /// Returns the live endpoints. `state` is the one that has the document, so that the address of
    /// one write never meets the path of another. An incomplete reference has no endpoints.
    pub(super) fn endpoints(
        &self,
        node: &Node,
        state: &State,
        namespace: &NamespaceId,
    ) -> McpEndpoints {
        let own = self.own_service(namespace);
        let live = |service: &ServiceKey| {
            let mut found =
                service_records::snapshot_in(state, service, node.naming().view(service));
            let mut all = std::mem::take(&mut found.instances);
            let mut is_applied = true;
            if own.as_ref() == Some(service)
                && let Some(addresses) = direct::unapplied(state, service, self.listed())
            {
                let instance = |address: &FixedAddress| {
                    let existing =
                        all.iter().find(|it| *it.ip == *address.address && it.port == address.port);
                    existing.cloned().or_else(|| address.instance().ok())
                };
                all = addresses.iter().filter_map(instance).collect();
                is_applied = false;
            }
            let mut instances = instances::select_live(all);
            instances.dedup_by(|a, b| a.ip == b.ip && a.port == b.port);
            let describe = |instance: Instance| {
                let is_checked = is_applied && found.is_checked(&instance);
                EndpointInstance { instance, is_checked }
            };
            instances.into_iter().map(describe).collect::<Vec<_>>()
        };
        let backends = self.backend_service(namespace).as_ref().map(live).unwrap_or_default();
        let mut frontend = Vec::new();
        for config in self.frontends() {
            let instances = match config.source(namespace) {
                Ok(FrontendSource::Service(service)) => live(&service),
                Ok(FrontendSource::Fixed(instance)) => {
                    vec![EndpointInstance { instance, is_checked: false }]
                }
                Ok(FrontendSource::Backend) => backends.clone(),
                Err(_) => Vec::new(),
            };
            frontend.extend(instances.iter().map(|instance| config.endpoint(instance)));
        }
        let endpoint = |EndpointInstance { instance, is_checked }: &EndpointInstance| McpEndpoint {
            protocol: self.service_ref.as_ref().and_then(|it| it.transport_protocol.clone()),
            address: instance.ip.to_string(),
            port: instance.port,
            path: self.export_path.clone(),
            headers: None,
            is_checked: *is_checked,
        };
        McpEndpoints { backend: backends.iter().map(endpoint).collect(), frontend }
    }
}
