//! Decides which files in `snapshot/` are no longer needed, and discards them.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::atomic::Ordering;

use parking_lot::MutexGuard;
use quorate_core::failpoint;
use quorate_core::file_io::slow_delete::discard;
use quorate_core::store::State;
use quorate_core::store::snapshot::{has_overdue_part, is_part_name, stored_extents};
use quorate_core::time::LogTime;

use super::{SnapshotDir, is_temporary_name};
use crate::types::LogId;

/// Number of snapshots retained.
const RETAINED_SNAPSHOTS: usize = 2;

/// The proof that no snapshot gets its name meanwhile.
pub(super) type NamingGuard<'a> = MutexGuard<'a, ()>;

impl SnapshotDir {
    /// Creates the directory if necessary, and discards incomplete files and unlisted parts. Blocking.
    pub(crate) fn discard_incomplete(&self) -> io::Result<()> {
        fs::create_dir_all(&self.dir)?;
        for entry in fs::read_dir(&self.dir)? {
            let entry = entry?;
            // Leave all other files alone: an operator may have saved a backup here.
            if entry.file_name().to_str().is_some_and(is_temporary_name)
                && entry.file_type()?.is_file()
            {
                discard(&entry.path())?;
            }
        }
        self.discard_unlisted_parts(&self.naming.lock())
    }

    /// Discards all but the newest `RETAINED_SNAPSHOTS` snapshots. The next call retries failures.
    pub(super) fn prune(&self, naming: &NamingGuard<'_>) {
        let old = self.files().map(|files| files.into_iter().skip(RETAINED_SNAPSHOTS));
        let removed = old.and_then(|mut old| old.try_for_each(|(_, path)| discard(&path)));
        if let Err(error) = removed.and_then(|()| self.discard_unlisted_parts(naming)) {
            tracing::warn!(%error, "failed to delete old snapshots");
        }
    }

    /// Discards the unlisted parts that an earlier attempt has left. Blocking.
    pub(crate) fn retry_pruning(&self) {
        if let Err(error) = self.discard_unlisted_parts(&self.naming.lock()) {
            tracing::warn!(%error, "failed to delete old snapshot parts");
        }
    }

    /// Discards the snapshots that are older than the verified one, with their parts. Blocking.
    pub(crate) fn discard_superseded(&self) -> io::Result<()> {
        let naming = self.naming.lock();
        // A stopping node may have abandoned the verification.
        let verified = self.verified().filter(|_| !self.stopping.load(Ordering::Relaxed));
        for (_, path) in self.files()?.iter().filter(|(id, _)| Some(*id) < verified) {
            discard(path)?;
        }
        self.discard_unlisted_parts(&naming)
    }

    /// Discards the parts that no snapshot lists. A transfer keeps its own open.
    pub(super) fn discard_unlisted_parts(&self, _naming: &NamingGuard<'_>) -> io::Result<()> {
        let mut unlisted = BTreeSet::new();
        for entry in fs::read_dir(&self.dir)? {
            let entry = entry?;
            unlisted.extend(is_part_name(&entry.file_name()).then(|| entry.path()));
        }
        for (_, path) in self.files()? {
            match stored_extents(&path) {
                Ok(extents) => unlisted.retain(|part| extents.iter().all(|it| it.path != *part)),
                Err(_) if unlisted.is_empty() => {}
                // A snapshot that cannot be read now may need any part, and be readable later.
                Err(error) => {
                    tracing::warn!(%error, "keeping old snapshot parts while a snapshot is unreadable");
                    return Ok(());
                }
            }
        }
        if !unlisted.is_empty() {
            // A power loss must not bring back a discarded or replaced snapshot without its parts.
            File::open(&self.dir)?.sync_all()?;
        }
        for path in unlisted {
            discard(&path)?;
            failpoint::point("snapshot-part-discarded");
        }
        Ok(())
    }

    /// Returns the snapshots with a part that has kept an entry too long that `state` lacks. An unreadable
    /// one counts too, because it keeps all parts from being deleted. Blocking.
    pub(crate) fn overdue(&self, state: &State, now: LogTime) -> io::Result<Vec<LogId>> {
        let is_overdue =
            |path: &Path| has_overdue_part(path, &self.keys, state.clone(), now).unwrap_or(true);
        Ok(self.files()?.iter().filter(|(_, path)| is_overdue(path)).map(|(id, _)| *id).collect())
    }
}
