//! Finds the formal version that a gray release started from, and the later change that its
//! promotion would overwrite.

use quorate_core::key::GroupKey;
use quorate_core::model::gray::GrayRelease;
use quorate_core::model::history::{HistoryPayload, Operation};
use quorate_core::store::{HistoryEntry, State};
use quorate_core::time::Revision;

use super::gray_list::ActiveGray;
use super::history;
use super::restore::past_state::{PastVersion, UnknownReason, version_at};
use crate::domain::operation::query_snapshot::QuerySnapshot;

pub(crate) struct FormalAtStart {
    pub(crate) version: PastVersion,
    /// The last write since the start, unless the promotion is known to lose no content.
    pub(crate) overwritten: Option<Revision>,
}

/// Compares the formal version with the one at the start of a release. Blocking.
pub(crate) fn compare(
    snapshot: &QuerySnapshot,
    ActiveGray { key, release }: &ActiveGray,
) -> FormalAtStart {
    let start = start_revision(&snapshot.state, key, release);
    let current = snapshot.state.config(key);
    let version = match current {
        // This needs no history, so a release can outlive its entries.
        Some(entry) if entry.modify_revision() <= start => PastVersion::Current(entry.clone()),
        Some(_) | None => {
            version_at(snapshot, key, start).unwrap_or(PastVersion::Unknown(UnknownReason::Trimmed))
        }
    };
    let md5_at_start = match &version {
        PastVersion::Current(entry) | PastVersion::Stored { entry, .. } => Some(entry.md5()),
        PastVersion::Absent | PastVersion::Unknown(_) => None,
    };
    let lost = current.filter(|it| it.md5() != release.md5 && Some(it.md5()) != md5_at_start);
    FormalAtStart { overwritten: lost.map(|it| it.modify_revision()), version }
}

/// Returns the revision at which a release started. Replacing it merges no later publish, and so is
/// not a new start, unless the config's deletion had withdrawn the release.
fn start_revision(state: &State, key: &GroupKey, release: &GrayRelease) -> Revision {
    let mut start = release.create_revision;
    let mut follows_deletion = false;
    let oldest_first = state.config_history(key).rev();
    for entry in oldest_first.filter(|it| it.revision > release.create_revision) {
        match entry.gray_name() {
            None => follows_deletion |= entry.operation == Operation::Delete,
            Some(name) if follows_deletion && name == &*release.name => {
                follows_deletion = false;
                // Undoing the deletion restores the release with its original start.
                if replaces_withdrawn_release(entry) {
                    start = entry.revision;
                }
            }
            Some(_) => {}
        }
    }
    start
}

fn replaces_withdrawn_release(entry: &HistoryEntry) -> bool {
    history::read(entry).is_ok_and(
        |record| matches!(&record.payload, HistoryPayload::Gray(replaced) if !replaced.is_active()),
    )
}
