//! A running node with intact data rejects reads only if newer data exists.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_core::time::Revision;
use quorate_raft::node::Staleness;
use tokio::time::Instant;

use crate::world::World;

/// Time limit for a node to notice that it has caught up.
const NOTICE_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(crate) struct RejectedReads {
    newest: Revision,
    /// The nodes that reject reads although they have the newest revision, and since when.
    since: BTreeMap<usize, Instant>,
}

impl RejectedReads {
    pub(crate) fn check(&mut self, world: &World) {
        for index in 0..world.nodes() {
            let is_wrong = world.running(index).is_some_and(|running| {
                let revision = running.node.store().revision();
                self.newest = self.newest.max(revision);
                revision == self.newest && running.node.staleness() == Some(Staleness::Behind)
            });
            if !is_wrong || world.simulated_host(index).is_paused() {
                self.since.remove(&index);
            } else if self.since.entry(index).or_insert_with(Instant::now).elapsed()
                > NOTICE_TIMEOUT
            {
                world.report_violation(format!("n{index} rejects reads with the newest data"));
            }
        }
    }
}
