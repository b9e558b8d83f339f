//! The naming instances that are the endpoints of MCP servers and agents.

use quorate_core::naming::{Instance, InstanceId, Metadata, ServiceKey};
use quorate_raft::node::Node;

use super::documents::shortened;
use super::error::AiError;
use crate::domain::operation::registry_document::{MAX_ADDRESS_CHARS, is_endpoint_host};
use crate::domain::service_records;

/// Returns the healthy and enabled instances of a service, sorted by address. The service's
/// protection threshold does not apply, because it reports unhealthy instances as healthy.
pub(crate) fn live(node: &Node, service: &ServiceKey) -> Vec<Instance> {
    select_live(service_records::snapshot(node, service).instances)
}

/// Like [`live`], for a list of instances.
pub(super) fn select_live(mut instances: Vec<Instance>) -> Vec<Instance> {
    instances.retain(|instance| instance.healthy && instance.enabled);
    instances.sort_by(|a, b| (&a.ip, a.port, a.cluster()).cmp(&(&b.ip, b.port, b.cluster())));
    instances
}

/// Validates an endpoint's address and port, and returns its instance.
///
/// # Errors
/// [`AiError::Invalid`].
pub(crate) fn parse(address: &str, port: &str, metadata: Metadata) -> Result<Instance, AiError> {
    if !is_endpoint_host(address) {
        return Err(AiError::Invalid(format!(
            "invalid endpoint address \"{}\": expected an IP address or a host name of at most \
             {MAX_ADDRESS_CHARS} characters",
            shortened(address)
        )));
    }
    let Some(port) = port.trim().parse::<u16>().ok().filter(|port| *port > 0) else {
        let port = shortened(port);
        return Err(AiError::Invalid(format!(
            "invalid endpoint port \"{port}\": expected a number from 1 to 65535"
        )));
    };
    Ok(Instance {
        ip: address.into(),
        port,
        cluster: None,
        weight: 1.0,
        enabled: true,
        healthy: true,
        metadata,
        id: InstanceId::Simple,
    })
}
