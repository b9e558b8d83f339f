//! Protocol-independent operations on services and instances. Ephemeral instances go to this node's
//! registry and are visible at once. Everything else is replicated as KV entries.
//!
//! - [`instances`], [`services`], [`batch_update`], [`health_update`], [`switches`]: the operations.
//! - [`connection_instances`], [`metadata_edit`]: a connection's deregistrations, and metadata edits.
//! - [`settings_edit`]: changes single settings of a service, whereas [`services`] replaces them.
//! - [`search`], [`publishers`], [`service_info`], [`instance_list`]: queries and cached instance lists.
//! - [`serving`]: the services that a scan for problems can skip.
//! - [`draining`]: the precedence of operators, applications and heartbeats over `enabled`.
//! - [`unhealthy_cause`]: the reason that an instance is unhealthy.
//! - [`timeline`]: the changes of each service's instances, with their causes.
//! - [`outages`], [`outage_record`], [`outage_monitor`], [`activity`]: the services that are down.
//! - [`verdict`]: whether a service has a problem. [`failed_starts`], [`suspect_change`]: its cause.
//! - [`subscribe`]: the subscribers of each service. [`list_changes`]: whether they need a push.
//! - [`state`]: the state of the background tasks, which are [`notify`], [`udp_push`],
//!   [`health_check`] and [`metadata_gc`].

pub(crate) mod activity;
pub(crate) mod batch_update;
pub(crate) mod connection_instances;
pub(crate) mod draining;
pub(crate) mod failed_starts;
pub(crate) mod health_check;
pub(crate) mod health_update;
mod instance_list;
pub(crate) mod instances;
mod list_changes;
pub(crate) mod metadata_edit;
pub(crate) mod metadata_gc;
pub(crate) mod notify;
pub(crate) mod outage_monitor;
mod outage_record;
pub mod outages;
pub(crate) mod publishers;
pub mod search;
pub(crate) mod service_info;
pub(crate) mod services;
pub(crate) mod serving;
pub(crate) mod settings_edit;
pub(crate) mod state;
pub(crate) mod subscribe;
pub mod suspect_change;
pub mod switches;
pub mod timeline;
pub(crate) mod udp_push;
pub(crate) mod unhealthy_cause;
pub(crate) mod verdict;

use std::time::Duration;

use quorate_core::command::{Command, Reply};
use quorate_core::model::kv::KvOp;
use quorate_core::naming::Instance;
use quorate_core::naming::ServiceKey;
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::operation::error::{OperationError, Subject};
use super::operation::propose::propose;

/// Timeout for best-effort Raft reads and writes, whose failure does not fail the request.
const BEST_EFFORT_TIMEOUT: Duration = Duration::from_secs(1);

/// The IP address, port and cluster name that identify an instance within its service.
#[derive(Debug, Clone, Copy)]
pub(crate) struct InstanceLocation<'a> {
    pub(crate) ip: &'a str,
    pub(crate) port: u16,
    pub(crate) cluster: &'a str,
}

impl<'a> From<&'a Instance> for InstanceLocation<'a> {
    fn from(instance: &'a Instance) -> Self {
        Self { ip: &instance.ip, port: instance.port, cluster: instance.cluster() }
    }
}

/// Proposes KV writes as one transaction.
async fn write_kv(
    node: &Node,
    service: &ServiceKey,
    writes: Vec<KvOp>,
    deadline: Instant,
) -> Result<Reply, OperationError> {
    let subject = Subject::Service(service.clone());
    propose(node, subject, Command::KvTransaction(writes), deadline).await
}
