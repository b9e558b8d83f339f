//! Deletes the stores that were moved aside once they are redundant, and raises an alarm for the
//! others until an operator removes them.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::store::disk::{DiskStore, StoreHeader};
use tokio::time::Instant;

use super::store_retention::{ClusterLeader, KeepReason};
use crate::node::alarms::{Alarm, AlarmKind};
use crate::node::base_parts::NodeContext;
use crate::node::state_machine::Replica;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which inaccessible headers are read again. An attempt can read much of a store.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// Time for which a copy may wait for the verification of a snapshot, or for a leader, before it
/// raises the alarm. Both are normal after a start.
const WAITING_ALARM_DELAY: Duration = Duration::from_secs(30);

/// A copy that could not be deleted.
struct KeptStore {
    path: PathBuf,
    header: StoreHeader,
    reason: KeepReason,
}

/// Runs until the node stops.
pub(crate) async fn watch(context: NodeContext) {
    let mut headers = BTreeMap::new();
    let mut retried_at = Instant::now();
    loop {
        // Without the log, no store is redundant.
        while context.log.is_missing().await {
            if !context.tasks.sleep(CHECK_INTERVAL).await {
                return;
            }
        }
        if retried_at.elapsed() >= RETRY_INTERVAL {
            retried_at = Instant::now();
            headers.retain(|_, header| !matches!(header, StoreHeader::Inaccessible(_)));
        }
        let replica = Arc::clone(&context.replica);
        let has_leader = context.leadership.current().is_some();
        let leader = if has_leader { ClusterLeader::Known } else { ClusterLeader::Unknown };
        let known = headers.clone();
        let swept = context.tasks.host().run_blocking(move || sweep(&replica, known, leader));
        match swept.await.flatten() {
            Ok(kept) => {
                let is_waiting = kept.iter().all(|it| {
                    matches!(it.reason, KeepReason::NoSnapshot | KeepReason::AwaitsRepair)
                });
                let is_normal = is_waiting && context.fence.may_serve();
                let delay = if is_normal { WAITING_ALARM_DELAY } else { Duration::ZERO };
                context.alarms.set(AlarmKind::KeptStore, alarm(&kept), delay);
                headers = kept.into_iter().map(|it| (it.path, it.header)).collect();
            }
            // The store in use is on the same disk, and raises its own alarm.
            Err(error) => tracing::debug!(%error, "failed to list old on-disk stores"),
        }
        if !context.tasks.sleep(CHECK_INTERVAL).await {
            return;
        }
    }
}

/// Deletes the redundant copies, and returns the others. Blocking.
fn sweep(
    replica: &Replica,
    mut headers: BTreeMap<PathBuf, StoreHeader>,
    leader: ClusterLeader,
) -> io::Result<Vec<KeptStore>> {
    let mut kept = Vec::new();
    for path in replica.retention.copies()? {
        let header = headers.remove(&path).unwrap_or_else(|| DiskStore::read_header(&path));
        match replica.retention.delete_copy(&path, &header, &replica.store.snapshot(), leader) {
            Ok(()) => tracing::info!(dir = %path.display(), "deleted a redundant on-disk store"),
            Err(reason) => kept.push(KeptStore { path, header, reason }),
        }
    }
    Ok(kept)
}

fn alarm(kept: &[KeptStore]) -> Option<Alarm> {
    let describe =
        |it: &KeptStore| format!("{} takes up disk space, but {}", it.path.display(), it.reason);
    let copies: Vec<_> = kept.iter().map(describe).collect();
    let remedy = "delete that directory when you no longer need it. To read its data, copy it to \
                  DIR/sled/store in a new directory, and run `quorate cluster recover --data-dir DIR`";
    (!kept.is_empty())
        .then(|| Alarm::new(format!("old on-disk store kept: {}", copies.join("; ")), remedy))
}
