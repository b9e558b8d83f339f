//! Serves a client's read of a config, and records who holds which version.

use quorate_core::key::GroupKey;
use quorate_core::model::gray::ClientLabels;
use quorate_core::store::ResolvedConfig;
use quorate_core::time::Revision;
use quorate_raft::node::Node;

use super::read_tracker::ReadTracker;
use crate::auth::{Allowed, Read};
use crate::domain::clients::model::connection_history::ConnectionHistory;
use crate::domain::clients::usage::{ReadSource, ReadVersion, Usage};

/// A client that reads a config, and the records of its reads.
pub(crate) struct ConfigReader<'a> {
    pub(crate) node: &'a Node,
    pub(crate) usage: &'a Usage,
    pub(crate) tracker: &'a ReadTracker,
    /// `None` for the console and Quorate's own commands.
    pub(crate) source: Option<ReadSource<'a>>,
    pub(crate) connection: Option<&'a ConnectionHistory>,
}

impl ConfigReader<'_> {
    /// Returns the result of [`super::get`], and records it.
    pub(crate) fn read<'a>(
        &self,
        key: &Allowed<Read, GroupKey>,
        labels: impl Fn() -> &'a ClientLabels,
        is_explicit: bool,
    ) -> (Option<ResolvedConfig>, Revision) {
        let (found, revision) = super::get(self.node, key, &labels, is_explicit);
        self.tracker.record_read(key, || labels().ip(), revision);
        self.record(key, found.as_ref());
        (found, revision)
    }

    /// Records a version that was looked up earlier, to reserve the memory for its response.
    pub(crate) fn record(&self, key: &Allowed<Read, GroupKey>, found: Option<&ResolvedConfig>) {
        let version = found.map(ReadVersion::from);
        if let Some(source) = &self.source {
            self.usage.record_read(key, source, version);
        }
        if let Some(history) = self.connection {
            history.record_config(key, |it| it.read(key, version));
        }
    }
}
