//! Explains why instances are unhealthy. The cause is not replicated: only the node that checks an
//! instance or receives its heartbeats knows it.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use quorate_core::naming::{ClientId, Instance, InstanceAddress, ServiceKey};
use quorate_core::time::to_millis;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};

use super::health_check::failure::{CheckFailure, FailedCheck};
use super::state::Naming;
use crate::domain::operation::peer_query::{
    PeerMethod, PeerQuery, PeerResponses, UnhealthyCausesParams,
};
use crate::domain::service_records::{self, Service};
use crate::platform::clock;

/// Returns why each instance is unhealthy, if the node checks or owns it.
pub(crate) const UNHEALTHY_CAUSES: PeerMethod<UnhealthyCausesParams, Vec<Option<UnhealthyCause>>> =
    PeerMethod::new(PeerQuery::UnhealthyCauses, Duration::from_secs(1));

/// A stable, machine-readable code for the reason that an instance is unhealthy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
enum UnhealthyReason {
    HeartbeatMissed,
    /// The client registered the instance as unhealthy.
    RegisteredUnhealthy,
    /// The instance's cluster has no health check, so only an operator can change the health. The
    /// current value can be the result of an earlier check.
    SetManually,
    ConnectionRefused,
    ConnectionFailed,
    Timeout,
    DnsFailed,
    HttpStatus,
    NoResponse,
    MysqlFailed,
    CheckNotAllowed,
    /// No health check has failed yet, or the node that checks or owns the instance did not
    /// respond.
    #[serde(other)]
    Unknown,
}

/// The reason that an instance is unhealthy, with its details.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct UnhealthyCause {
    reason: UnhealthyReason,
    http_status: Option<u16>,
    /// Unix time in milliseconds of the last failed check or the last heartbeat.
    time: Option<u64>,
    /// HTTP address of the node that checks the instance or owns its registration.
    node: Option<String>,
}

impl UnhealthyCause {
    const fn new(reason: UnhealthyReason) -> Self {
        Self { reason, http_status: None, time: None, node: None }
    }

    pub(super) fn from_check(FailedCheck { failure, time_ms }: FailedCheck) -> Self {
        let reason = match failure {
            CheckFailure::Dns => UnhealthyReason::DnsFailed,
            CheckFailure::ConnectionRefused => UnhealthyReason::ConnectionRefused,
            CheckFailure::ConnectionFailed => UnhealthyReason::ConnectionFailed,
            CheckFailure::Timeout => UnhealthyReason::Timeout,
            CheckFailure::NoResponse => UnhealthyReason::NoResponse,
            CheckFailure::HttpStatus(_) => UnhealthyReason::HttpStatus,
            CheckFailure::MysqlError => UnhealthyReason::MysqlFailed,
            CheckFailure::NotAllowed => UnhealthyReason::CheckNotAllowed,
            CheckFailure::LocalResources => UnhealthyReason::Unknown,
        };
        let http_status =
            if let CheckFailure::HttpStatus(status) = failure { Some(status) } else { None };
        Self { reason, http_status, time: Some(time_ms), node: None }
    }

    fn from_silence(silence: Duration) -> Self {
        let silence_ms = to_millis(silence);
        let time = Some(clock::unix_ms().saturating_sub(silence_ms));
        Self { time, ..Self::new(UnhealthyReason::HeartbeatMissed) }
    }
}

impl fmt::Display for UnhealthyCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.reason {
            UnhealthyReason::HeartbeatMissed => "heartbeats stopped",
            UnhealthyReason::RegisteredUnhealthy => "registered as unhealthy",
            UnhealthyReason::SetManually => {
                "not checked; only PUT /nacos/v1/ns/health/instance changes its health"
            }
            UnhealthyReason::ConnectionRefused => "connection refused",
            UnhealthyReason::ConnectionFailed => "connection failed",
            UnhealthyReason::Timeout => "connection timed out",
            UnhealthyReason::DnsFailed => "DNS lookup failed",
            UnhealthyReason::HttpStatus => "unexpected HTTP status",
            UnhealthyReason::NoResponse => "no response within the timeout",
            UnhealthyReason::MysqlFailed => "MySQL error or read-only server",
            UnhealthyReason::CheckNotAllowed => "not checked: probe_networks blocks the address",
            UnhealthyReason::Unknown => "unknown: no check yet, or a node did not respond",
        })?;
        self.http_status.map_or(Ok(()), |status| write!(f, " {status}"))
    }
}

/// Returns the cause that this node knows for each instance.
pub(crate) fn local_causes(
    naming: &Naming,
    service: &ServiceKey,
    instances: &[InstanceAddress],
) -> Vec<Option<UnhealthyCause>> {
    let node = naming.node.status().local_member.http;
    let current = service_records::snapshot(&naming.node, service).instances;
    let timeouts: BTreeMap<InstanceAddress, Duration> =
        current.iter().map(|it| (it.instance_address(), it.metadata.heartbeat_timeout())).collect();
    let causes = instances.iter().map(|address| {
        let key = service_records::instance_key(service, &address.ip, address.port);
        let failed_check = naming.health_checks.lock().last_failure(&key);
        let cause = failed_check.map(UnhealthyCause::from_check).or_else(|| {
            let client = ClientId::for_address(&address.ip, address.port);
            let silence = naming.node.naming().last_heartbeat(service, &client)?.elapsed();
            // Compare with the timeout here, on the node that receives the heartbeats, because the
            // clock of the querying node may differ.
            Some(if silence >= *timeouts.get(address)? {
                UnhealthyCause::from_silence(silence)
            } else {
                UnhealthyCause::new(UnhealthyReason::RegisteredUnhealthy)
            })
        })?;
        Some(UnhealthyCause { node: Some(node.clone()), ..cause })
    });
    causes.collect()
}

/// Returns the cause for each of a service's `instances`, or `None` for a healthy one. Queries the
/// other nodes only if an instance is unhealthy.
pub(crate) async fn causes(
    node: &Node,
    service: &Service,
    instances: &[Instance],
) -> Vec<Option<UnhealthyCause>> {
    let unhealthy: Vec<_> =
        instances.iter().filter(|it| !it.healthy).map(Instance::instance_address).collect();
    if unhealthy.is_empty() {
        return vec![None; instances.len()];
    }
    let params = UnhealthyCausesParams { service: service.key.clone(), instances: unhealthy };
    let PeerResponses { responses, silent_nodes } = UNHEALTHY_CAUSES.query_all(node, params).await;
    let mut responses: Vec<_> = responses.into_iter().map(Vec::into_iter).collect();
    let causes = instances.iter().map(|instance| {
        (!instance.healthy).then(|| {
            // Two nodes can report a cause just after a check is reassigned. Use the newer one.
            let reported = responses.iter_mut().filter_map(|response| response.next().flatten());
            resolve(service, instance, reported.max_by_key(|cause| cause.time), silent_nodes)
        })
    });
    causes.collect()
}

/// Combines the cause that a node reported with the service's settings.
fn resolve(
    service: &Service,
    instance: &Instance,
    reported: Option<UnhealthyCause>,
    unreachable_nodes: usize,
) -> UnhealthyCause {
    if !service.is_checked(instance) {
        return UnhealthyCause::new(UnhealthyReason::SetManually);
    }
    // If every node responded and none reported an ephemeral instance, it was registered over gRPC
    // and has no heartbeats to miss. Its client must have registered it as unhealthy.
    let unreported = if service.is_ephemeral && unreachable_nodes == 0 {
        UnhealthyReason::RegisteredUnhealthy
    } else {
        UnhealthyReason::Unknown
    };
    reported.unwrap_or_else(|| UnhealthyCause::new(unreported))
}
