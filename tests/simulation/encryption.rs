//! Encryption at rest under faults: an operator keeps rotating the keys.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_raft::encryption::report::RewritePhase;
use quorate_raft::encryption::rotation::MemberKeys;
use tokio::time::{Instant, sleep, timeout};

use crate::plan::{ENCRYPTION_KEYS, key_id};
use crate::trace::trace;
use crate::world::World;

const ROTATE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time limit for all nodes to rewrite their files after the faults have ended.
const REWRITE_TIMEOUT: Duration = Duration::from_secs(90);

/// Changes the active key at random times, until the faults end.
pub(crate) async fn rotate_keys(world: Arc<World>) {
    let mut random = world.random("key rotation");
    for number in (0..ENCRYPTION_KEYS).cycle().skip(1) {
        sleep(random.millis(300..4000)).await;
        if world.is_over.load(Ordering::Relaxed) {
            return;
        }
        let index = random.below(world.nodes());
        let Some(node) = world.running(index).map(|running| running.node) else { continue };
        let deadline = Instant::now() + ROTATE_TIMEOUT;
        let request = async move { node.rotate_key(&key_id(number), deadline).await.is_ok() };
        let request = world.host(index).run(request).expect("a simulated host");
        // Time out, because the node may be killed or paused before it responds.
        let is_rotated = matches!(timeout(ROTATE_TIMEOUT * 2, request).await, Ok(Ok(true)));
        trace!(world, "n{index} rotates to k{number}: {is_rotated}");
    }
}

/// Checks that every node ends up with only files that use the active key.
pub(crate) async fn check_rewritten(world: &Arc<World>) {
    let deadline = Instant::now() + REWRITE_TIMEOUT;
    let mut members = Vec::new();
    while Instant::now() < deadline {
        sleep(Duration::from_millis(500)).await;
        let Some(node) = world.running(0).map(|running| running.node) else { continue };
        let active = node.active_key();
        let request = world.host(0).run(async move { node.member_keys().await });
        members = request.expect("a simulated host").await.unwrap_or_default();
        let is_complete = |member: &MemberKeys| {
            member.report.as_ref().is_ok_and(|report| {
                let progress = &report.progress;
                progress.phase == RewritePhase::Idle && progress.needed.iter().eq(&active)
            })
        };
        if active.is_some() && !members.is_empty() && members.iter().all(is_complete) {
            return;
        }
    }
    world.report_violation(format!("files were not rewritten with the active key: {members:?}"));
}
