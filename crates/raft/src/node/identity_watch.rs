//! Rewrites `node.json` if it disappears while the node runs, because the next start needs it.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::base_parts::NodeContext;
use super::identity;
use super::identity_store::IdentityStore;
use super::tasks::NodeTasks;
use crate::log::LogHandle;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Consecutive checks for which the file must be missing. After the first, a deletion of the whole
/// directory may still be in progress, and a new file would make it fail.
const MISSING_CHECKS: u32 = 2;

/// The task that keeps `node.json` in place.
#[derive(Clone)]
pub(super) struct IdentityWatch {
    path: PathBuf,
    identity: Arc<IdentityStore>,
    log: LogHandle,
    tasks: Arc<NodeTasks>,
}

impl IdentityWatch {
    pub(super) fn new(context: &NodeContext, data_dir: &Path) -> Self {
        Self {
            path: data_dir.join(identity::FILE),
            identity: Arc::clone(&context.identity),
            log: context.log.clone(),
            tasks: Arc::clone(&context.tasks),
        }
    }

    pub(super) async fn run(self) {
        let mut checks: u32 = 0;
        while self.tasks.sleep(CHECK_INTERVAL).await {
            // Without its log, the node has forgotten its votes, and must not start under its ID.
            let should_rewrite = self.is_missing().await && !self.log.is_missing().await;
            checks = if should_rewrite { checks.saturating_add(1) } else { 0 };
            if checks < MISSING_CHECKS {
                continue;
            }
            let path = self.path.display();
            match self.identity.update(|identity| identity.write()).await {
                Ok(()) => {
                    tracing::warn!(%path, "rewrote the missing node identity file");
                    checks = 0;
                }
                Err(error) if checks == MISSING_CHECKS => {
                    tracing::error!(
                        ?error,
                        "cannot rewrite the missing node identity file; retrying"
                    );
                }
                Err(_) => {}
            }
        }
    }

    async fn is_missing(&self) -> bool {
        let path = self.path.clone();
        let exists = self.tasks.host().run_blocking(move || path.try_exists()).await;
        matches!(exists, Ok(Ok(false)))
    }
}
