//! Rebuilds the on-disk store in a new directory while apply continues. Concurrent changes are
//! found by diffing the in-memory state, so nothing is buffered and apply never waits.

use std::path::Path;
use std::time::Duration;

use super::tree::Tree;
use super::writer::{Pending, Shared};
use super::{DiskOptions, Fault, folder, rows};
use crate::crash;
use crate::store::{State, Store};

/// Bytes written between pauses. This limits a rebuild to 50 MiB/s, so that it does not stall Raft
/// log syncs.
const PIECE_BYTES: usize = 1024 * 1024;
const PAUSE: Duration = Duration::from_millis(20);
/// Maximum number of catch-up rounds. The loop ends earlier when few changes remain.
const ROUNDS: usize = 10;

/// A rebuild in progress.
struct Rebuild<'a> {
    store: &'a Store,
    shared: &'a Shared,
    tree: Tree,
    /// The ID of the first history entry added since the rebuild started that is not yet written.
    next_record: u64,
}

/// Writes the state of `store` to a new directory, which then replaces `dir`. Returns the state
/// that was written. The caller writes any later changes with [`follow`].
pub(super) fn rebuild(
    dir: &Path,
    options: &DiskOptions,
    store: &Store,
    shared: &Shared,
) -> Result<(Tree, State), Fault> {
    // The old directory is stale or corrupt, and it may be filling the disk, so delete it first.
    folder::remove_slowly(dir, PAUSE)?;
    let fresh = folder::fresh(dir);
    folder::remove(&fresh)?;
    let tree = Tree::create(&fresh, options)?;
    let mut state = store.freeze();
    let next_record = state.all_history().next_back().map_or(0, |stub| stub.id + 1);
    let mut this = Rebuild { store, shared, tree, next_record };
    this.rows(&state)?;
    this.history(&state)?;
    let mut tree = this.tree;
    for _ in 0..ROUNDS {
        let now = store.freeze();
        let changes = follow(&mut tree, &state, &now, options.merge_bytes)?;
        state = now;
        if changes <= options.merge_keys {
            break;
        }
    }
    tree.sync(&fresh)?;
    let history = tree.into_history();
    crash::point("store-rebuild-written");
    folder::swap_in(dir)?;
    let tree = Tree::open(dir, options, |_| Ok(history.moved_to(dir)))?;
    Ok((tree, state))
}

/// Writes the difference between two states in batches of `batch_bytes`. Use a single batch if a
/// crash must not leave a partial update. Returns the number of changes, excluding history.
pub(super) fn follow(
    tree: &mut Tree,
    before: &State,
    now: &State,
    batch_bytes: u64,
) -> Result<usize, Fault> {
    tree.settle_history(now)?;
    let mut count = 0;
    let mut pending = Pending::default();
    for change in now.changes_since(before) {
        count += 1;
        pending.put(change);
        if pending.bytes() >= batch_bytes {
            pending.end(now.header_record());
            tree.write(&std::mem::take(&mut pending))?;
        }
    }
    pending.end(now.header_record());
    tree.write(&pending)?;
    Ok(count)
}

impl Rebuild<'_> {
    fn rows(&mut self, state: &State) -> Result<(), Fault> {
        let mut batch = sled::Batch::default();
        let mut bytes = 0;
        let mut keys = state.configs().map(|(key, _)| rows::config_key(key));
        for row in state.rows_without_history() {
            let entry = match keys.next() {
                Some(key) => key,
                None => rows::key_of(row.clone())?,
            };
            bytes += entry.len() + row.len();
            self.tree.stage(&mut batch, &entry, &row)?;
            if bytes >= PIECE_BYTES {
                bytes = 0;
                self.tree.commit_staged(std::mem::take(&mut batch))?;
                crash::point("store-rebuild-half");
                self.pause()?;
            }
        }
        self.tree.commit_staged(batch)
    }

    fn history(&mut self, state: &State) -> Result<(), Fault> {
        for stub in state.all_history() {
            if self.tree.stage_history(stub, state.applied_index())? {
                self.pause()?;
            }
        }
        Ok(())
    }

    /// Pauses to let other disk I/O proceed, then writes new history entries to release their
    /// memory.
    fn pause(&mut self) -> Result<(), Fault> {
        std::thread::sleep(PAUSE);
        #[cfg(test)]
        self.shared.wait_while_held();
        if self.shared.queue.is_closed() {
            return Err(Fault::Closing);
        }
        let now = self.store.freeze();
        for stub in now.history_from(self.next_record) {
            self.tree.stage_history(stub, now.applied_index())?;
            self.next_record = stub.id + 1;
        }
        Ok(())
    }
}
