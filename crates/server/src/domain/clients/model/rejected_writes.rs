//! The writes of configs, MCP servers and agents by SDKs that this node has rejected although their
//! user may write.
//!
//! An SDK returns `false` or an error for such a write, which applications often ignore. Other HTTP
//! clients get the reason in the response, and are not recorded.

use std::net::IpAddr;

use parking_lot::Mutex;
use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;
use quorate_core::store::State;
use quorate_core::time::Revision;
use quorate_raft::node::Node;

use crate::auth::{Action, ClientDenial, RequestedKey, Resource};
use crate::domain::clients::client_identity::ClientIdentity;
use crate::domain::clients::finding::WriteRejection;
use crate::domain::clients::sdk;
use crate::domain::operation::error::OperationError;
use crate::platform::clock;
use crate::platform::recent_map::RecentMap;

/// Maximum number of pairs of a client and a config.
const MAX_REJECTIONS: usize = 10_000;

/// The sender of a write.
#[derive(Clone)]
pub(crate) struct ConfigWriter {
    pub(crate) client: ClientIdentity,
    /// The verified address, which can differ from the one that the client reports.
    pub(crate) address: IpAddr,
    /// The source port of a gRPC connection.
    pub(crate) port: Option<u16>,
}

/// A request for a key that failed, and that would fail again or has not been repeated.
pub(crate) struct DeniedUse {
    pub(crate) denial: ClientDenial,
    /// `None` if the user lacks the permission.
    pub(crate) rejection: Option<WriteRejection>,
    pub(crate) last_ms: u64,
}

#[derive(Debug, Clone)]
struct LastRejection {
    key: GroupKey,
    cause: WriteRejection,
    /// The node's revision at that time.
    revision: Revision,
    time_ms: u64,
}

impl LastRejection {
    /// Returns whether the config has changed since. The end of a freeze is not enough, because the
    /// application may never write again.
    fn is_superseded(&self, state: &State) -> bool {
        let logged = state.config_history(&self.key).next().map(|it| it.revision);
        logged.max(state.config(&self.key).map(ConfigEntry::modify_revision)) > Some(self.revision)
    }
}

#[derive(Debug, Default)]
pub(crate) struct RejectedWrites(Mutex<RecentMap<ClientDenial, LastRejection, MAX_REJECTIONS>>);

impl RejectedWrites {
    /// Records a failed write, if an SDK sent it and a retry would fail too. It is reported as a
    /// write of `resource`, until the config `key` changes.
    pub(crate) fn record(
        &self,
        node: &Node,
        writer: ConfigWriter,
        resource: &impl Resource,
        key: &GroupKey,
        failure: &OperationError,
    ) {
        let ConfigWriter { client, address, port } = writer;
        let Some(cause) = cause(failure).filter(|_| !sdk::language(&client.sdk).is_empty()) else {
            return;
        };
        let path = resource.resource_path();
        let parts = [path.namespace, path.group, path.name].map(Some);
        let Some(requested) = RequestedKey::new(path.kind, parts) else {
            return;
        };
        let denial = ClientDenial {
            user: client.user.into(),
            address: address.to_canonical(),
            port,
            sdk: client.sdk.into(),
            application: client.application.into(),
            key: requested,
            action: Action::Write,
        };
        let revision = node.store().revision();
        let last = LastRejection { key: key.clone(), cause, revision, time_ms: clock::unix_ms() };
        self.0.lock().update(denial, |_| last);
    }

    /// Returns the rejections of the configs that have not changed since.
    pub(super) fn unresolved(&self, state: &State) -> Vec<DeniedUse> {
        let all: Vec<_> =
            self.0.lock().iter().map(|(denial, last)| (denial.clone(), last.clone())).collect();
        let open = all.into_iter().filter(|(_, last)| !last.is_superseded(state));
        open.map(|(denial, last)| DeniedUse {
            denial,
            rejection: Some(last.cause),
            last_ms: last.time_ms,
        })
        .collect()
    }
}

const fn cause(failure: &OperationError) -> Option<WriteRejection> {
    if let OperationError::Policy { .. } = failure {
        Some(WriteRejection::Policy)
    } else if let OperationError::InRollout { .. } = failure {
        Some(WriteRejection::Rollout)
    } else if let OperationError::Invalid { .. } = failure {
        Some(WriteRejection::Validation)
    } else if matches!(failure, OperationError::OverCapacity { .. }) || failure.is_over_quota() {
        Some(WriteRejection::Quota)
    } else {
        None
    }
}
