//! Serializes the reads and durable updates of a running node's identity (`node.json`).

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use super::identity::{Identity, IdentityError, JoinTarget, KnownPeers};
use crate::host::Host;

/// The identity of a running node.
pub(crate) struct IdentityStore {
    identity: Mutex<Identity>,
    /// Serializes updates. It is separate from `identity`, so that a stalled disk blocks no reader.
    updating: tokio::sync::Mutex<()>,
    /// The cluster ID, shared so that other components can read it without locking `identity`.
    cluster: Arc<OnceLock<u64>>,
    host: Host,
}

impl IdentityStore {
    pub(super) fn new(identity: Identity, cluster: Arc<OnceLock<u64>>, host: Host) -> Self {
        Self {
            identity: Mutex::new(identity),
            updating: tokio::sync::Mutex::new(()),
            cluster,
            host,
        }
    }

    /// Changes the node's identity and persists it.
    pub(crate) async fn update(
        &self,
        change: impl FnOnce(&mut Identity) -> Result<(), IdentityError> + Send + 'static,
    ) -> Result<(), IdentityError> {
        let _updating = self.updating.lock().await;
        let mut updated = self.identity.lock().clone();
        let written = self.host.run_blocking(move || change(&mut updated).map(|()| updated));
        let written = written.await.map_err(|error| IdentityError::Io {
            op: "write",
            path: PathBuf::from("node.json"),
            source: std::io::Error::other(error),
        })?;
        *self.identity.lock() = written?;
        Ok(())
    }

    /// Persists a cluster ID unless the node already has one. Returns the ID in effect.
    pub(crate) async fn join_cluster(&self, cluster: u64) -> Result<u64, IdentityError> {
        quorate_core::failpoint::point("cluster-id");
        let set = move |identity: &mut Identity| match identity.cluster_id() {
            Some(_) => Ok(()),
            None => identity.set_cluster(cluster),
        };
        self.update(set).await?;
        let stored = self.identity.lock().cluster_id().unwrap_or(cluster);
        Ok(*self.cluster.get_or_init(|| stored))
    }

    /// Returns whether a release with access control created the data directory.
    pub(crate) fn was_created_with_auth(&self) -> bool {
        /// The feature level of the first release with access control.
        const AUTH_LEVEL: u32 = 7;
        self.identity.lock().created_at_level() >= AUTH_LEVEL
    }

    /// Returns the cluster that this node was instructed to join and has not joined yet.
    pub(crate) fn join_target(&self) -> Option<JoinTarget> {
        self.identity.lock().target().cloned()
    }

    /// Returns the recorded history of the `peers` setting, or `None` if an earlier release ran
    /// here last.
    pub(crate) fn known_peers(&self) -> Option<KnownPeers> {
        self.identity.lock().known_peers().cloned()
    }

    /// Returns the directory to which this node's data moves when it joins another cluster.
    pub(crate) fn set_aside_dir(&self) -> PathBuf {
        self.identity.lock().set_aside_dir()
    }

    /// Returns the data directory.
    pub(crate) fn data_dir(&self) -> PathBuf {
        self.identity.lock().data_dir()
    }
}
