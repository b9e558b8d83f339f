//! Stops the start of an only voter whose log ends before its on-disk store. No peer can replace the
//! missing entries, so a start from the log would serve older data than the node has.
//!
//! A crash cannot cause this: an only voter applies an entry after its own log has fsynced it.

use std::path::Path;

use quorate_core::encryption::Keys;
use quorate_core::store::StateHeader;
use quorate_core::store::disk::{DiskStore, LoadResult, directory};

use crate::admin::verify_data_dir::{Findings, load_copy};
use crate::log::watermark::WatermarkRecord;
use crate::membership::format;
use crate::node::start_error::StartError;
use crate::node::version::FEATURE_LEVEL;
use crate::types::{LogId, NodeId, log_id, revision_of};

/// The check of one node's store against the end of its log.
#[derive(Debug, Clone, Copy)]
pub(super) struct ShortLogCheck {
    pub(super) node: NodeId,
    pub(super) watermark: Option<WatermarkRecord>,
}

impl ShortLogCheck {
    /// Checks a store against `end`, the last entry of the log and the snapshot.
    pub(super) fn check(self, store: &StateHeader, end: Option<LogId>) -> Result<(), StartError> {
        let applied = store.applied.map(|(term, index)| log_id(term, index));
        // The store lags behind the log, so it may not list a voter that was just added.
        let has_new_voter = self.watermark.is_some_and(|it| it.has_peers && it.reached() > applied);
        if applied <= end || has_new_voter {
            return Ok(());
        }
        let members = format::decode_stored(&store.membership).unwrap_or_default();
        if members.membership().voter_ids().any(|voter| voter != self.node) {
            return Ok(());
        }
        let log = end.map(|id| revision_of(id.index)).unwrap_or_default();
        Err(StartError::LogBehindStore { log, store: store.revision })
    }

    /// Checks a store without changing it, which loading it would. That takes a copy, so it is done
    /// only if the watermark or the store's hint points beyond `end`, or neither exists. Blocking.
    pub(super) fn check_copy(
        self,
        dir: &Path,
        keys: &Keys,
        end: Option<LogId>,
    ) -> Result<(), StartError> {
        let reached = self.watermark.and_then(|it| it.reached()).map(|id| id.index);
        let recorded = reached.max(DiskStore::applied_hint(dir));
        let is_covered = recorded.is_some() && recorded <= end.map(|id| id.index);
        let has_peers = self.watermark.is_some_and(|it| it.has_peers);
        if is_covered || has_peers || directory::is_absent(dir).unwrap_or(true) {
            return Ok(());
        }
        match load_copy(dir, keys, &mut Findings::default()) {
            Ok(LoadResult::Valid(state))
                if state.header().cluster.feature_level <= FEATURE_LEVEL =>
            {
                self.check(state.header(), end)
            }
            // Loading the store itself reports the problem.
            Ok(_) | Err(_) => Ok(()),
        }
    }
}
