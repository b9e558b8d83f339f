//! Updates the health of persistent instances, for operators and health checks.

use quorate_core::naming::{Instance, ServiceKey};
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::agreed::{self, Agreed};
use super::{NamingCode, NamingError};
use crate::access::{Allowed, Write};
use crate::failure::Subject;
use crate::operations::rewrite::rewrite;

/// Sets a persistent instance's health manually. Its cluster must have health checks disabled.
pub(crate) async fn set_health(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    (ip, port, cluster): (&str, u16, &str),
    is_healthy: bool,
    deadline: Instant,
) -> Result<(), NamingError> {
    let state = node.store().freeze();
    let said = agreed::said(&state, key);
    let checker = said.and_then(|said| Some(said.value.clusters.get(cluster)?.checker.clone()));
    if checker != Some(agreed::Checker::None) {
        let service = key.grouped();
        let text = format!("health check is still working, service: {service}, cluster: {cluster}");
        return Err(NamingError::new(NamingCode::Server, text));
    }
    write_health(node, key, (ip, port), is_healthy, deadline).await
}

/// Stores a persistent instance's health, if the instance exists and its health differs.
pub(crate) async fn write_health(
    node: &Node,
    key: &ServiceKey,
    (ip, port): (&str, u16),
    is_healthy: bool,
    deadline: Instant,
) -> Result<(), NamingError> {
    let cell = agreed::instance_cell(key, ip, port);
    let written = rewrite(node, Subject::Service(key.clone()), deadline, |state| {
        let held = agreed::instance(state, &cell).filter(|held| held.value.healthy != is_healthy);
        let write = held.map(|Agreed { value, at }| {
            let next = Instance { healthy: is_healthy, ..value };
            agreed::put(cell.clone(), &next, Some(at))
        });
        Ok((write.into_iter().collect(), ()))
    });
    written.await.map(drop)
}
