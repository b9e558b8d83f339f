//! Rebuilds the on-disk store in a new directory while apply continues. Concurrent changes are
//! found by diffing the in-memory state, so nothing is buffered and apply never waits.

use std::path::Path;
use std::time::Duration;

use super::sled_tree::SledTree;
use super::writer_state::WriterShared;
use super::{DiskOptions, StorageError, change_bytes, directory, row_files};
use crate::failpoint;
use crate::file_io::create_subdir;
use crate::store::{State, Store};

/// The pause after each write of 1 MiB. It limits a rebuild to 50 MiB/s, so that Raft log syncs do
/// not stall.
const PAUSE: Duration = Duration::from_millis(20);
/// Maximum number of passes that write the changes applied during the previous pass. The rebuild
/// ends earlier after a pass that would have fit in the writer's queue.
const MAX_CATCH_UP_ROUNDS: usize = 10;

/// A rebuild in progress.
struct Rebuild<'a> {
    store: &'a Store,
    shared: &'a WriterShared,
    tree: SledTree,
    /// The ID of the next history entry to write among those added during the rebuild.
    next_record: u64,
}

/// Writes the state of `store` to a new directory, which then replaces `dir`. Returns the state
/// that was written. The caller writes any later changes with [`write_diff`].
pub(super) fn rebuild(
    dir: &Path,
    options: &DiskOptions,
    store: &Store,
    shared: &WriterShared,
) -> Result<(SledTree, State), StorageError> {
    // The old directory is stale or corrupt, and it may be filling the disk, so delete it first.
    row_files::remove_slowly(dir, PAUSE)?;
    directory::remove_slowly(dir, PAUSE)?;
    let new_dir = directory::rebuild_dir(dir);
    directory::remove(&new_dir)?;
    // sled would create every missing ancestor, including the data directory.
    new_dir.parent().map_or(Ok(()), create_subdir)?;
    let tree = SledTree::create(&new_dir, options)?;
    let mut state = store.snapshot();
    let next_record = state.all_history().next_back().map_or(0, |entry| entry.id + 1);
    let mut this = Rebuild { store, shared, tree, next_record };
    this.rows(&state, options)?;
    this.history(&state)?;
    let mut tree = this.tree;
    for _ in 0..MAX_CATCH_UP_ROUNDS {
        let now = store.snapshot();
        let bytes = write_diff(&mut tree, &state, &now, options)?;
        state = now;
        if bytes <= options.queue_bytes {
            break;
        }
    }
    tree.sync(&new_dir)?;
    let history = tree.into_history();
    failpoint::point("store-rebuild-written");
    directory::swap_in(dir)?;
    let tree = SledTree::open(dir, options, |_, _| Ok(history.moved_to(dir)))?;
    Ok((tree, state))
}

/// Writes the difference between two states, and returns its size without the history. Only the last
/// batch has a state header, so a crash between batches causes another rebuild.
pub(super) fn write_diff(
    tree: &mut SledTree,
    before: &State,
    now: &State,
    options: &DiskOptions,
) -> Result<u64, StorageError> {
    tree.reconcile_history(now)?;
    let mut bytes = 0;
    for change in now.changes_since(before) {
        if tree.pending.is_full(options) {
            tree.write()?;
        }
        bytes += change_bytes(&change);
        tree.pending.put(change);
    }
    tree.pending.set_header(now.header_record());
    tree.write()?;
    Ok(bytes)
}

impl Rebuild<'_> {
    fn rows(&mut self, state: &State, options: &DiskOptions) -> Result<(), StorageError> {
        for change in state.changes_since(&State::default()) {
            self.tree.pending.put(change);
            // Consecutive rows share their tree nodes, so their number needs no limit.
            if self.tree.pending.bytes() >= options.merge_bytes {
                self.tree.write()?;
                failpoint::point("store-rebuild-half");
                self.pause()?;
            }
        }
        Ok(())
    }

    fn history(&mut self, state: &State) -> Result<(), StorageError> {
        for entry in state.all_history() {
            if self.tree.stage_history(entry, state.applied_index())? {
                self.pause()?;
            }
        }
        Ok(())
    }

    /// Pauses to let other disk I/O proceed, then writes new history entries to release their
    /// memory.
    fn pause(&mut self) -> Result<(), StorageError> {
        std::thread::sleep(PAUSE);
        #[cfg(test)]
        self.shared.wait_while_paused();
        if self.shared.queue.is_closed() {
            return Err(StorageError::Closing);
        }
        let now = self.store.snapshot();
        for entry in now.history_from(self.next_record) {
            self.tree.stage_history(entry, now.applied_index())?;
            self.next_record = entry.id + 1;
        }
        Ok(())
    }
}
