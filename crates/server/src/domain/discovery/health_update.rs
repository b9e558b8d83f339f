//! Updates the health of persistent instances, for operators and health checks.

use quorate_core::naming::{ChangeCause, ChangeEffect, Instance, ServiceKey};
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::InstanceLocation;
use crate::auth::{Allowed, Write};
use crate::domain::operation::error::Subject;
use crate::domain::operation::kv;
use crate::domain::operation::naming_error::{NamingCode, NamingError};
use crate::domain::operation::propose::update_kv;
use crate::domain::service_records::{self, Versioned};

/// Sets a persistent instance's health manually. Its cluster must have health checks disabled.
pub(crate) async fn set_health(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    InstanceLocation { ip, port, cluster }: InstanceLocation<'_>,
    is_healthy: bool,
    deadline: Instant,
) -> Result<(), NamingError> {
    let state = node.store().snapshot();
    let settings = service_records::settings(&state, key);
    let checker =
        settings.and_then(|settings| Some(settings.value.clusters.get(cluster)?.checker.clone()));
    if checker != Some(service_records::Checker::None) {
        let service = key.grouped_name();
        let text = format!("health check is still working, service: {service}, cluster: {cluster}");
        return Err(NamingError::new(NamingCode::Server, text));
    }
    write_health(node, key, ip, port, is_healthy, ChangeCause::Operator, deadline).await
}

/// Stores a persistent instance's health, if the instance exists and its health differs.
pub(crate) async fn write_health(
    node: &Node,
    key: &ServiceKey,
    ip: &str,
    port: u16,
    is_healthy: bool,
    cause: ChangeCause,
    deadline: Instant,
) -> Result<(), NamingError> {
    let kv_key = service_records::instance_key(key, ip, port);
    let written = update_kv(node, Subject::Service(key.clone()), deadline, |state| {
        let current = service_records::instance(state, &kv_key)
            .filter(|current| current.value.healthy != is_healthy);
        let address = current.as_ref().map(|current| current.value.instance_address());
        let write = current.map(|Versioned { value, revision: at }| {
            let next = Instance { healthy: is_healthy, ..value };
            kv::put(kv_key.clone(), &next, Some(at))
        });
        Ok::<_, NamingError>((write.into_iter().collect(), address))
    });
    if let (Some(address), _) = written.await? {
        let effect = if is_healthy { ChangeEffect::Healthy } else { ChangeEffect::Unhealthy };
        node.naming().record_change(key, address, effect, cause);
    }
    Ok(())
}
