//! Chooses the files to delete after a successful backup.

use std::collections::BTreeSet;

use crate::platform::backup_storage::name::{BackupName, PARTIAL_SUFFIX};
use crate::platform::backup_storage::transfer::StorageListing;

const DAY_MS: u64 = 86_400_000;

/// The outcome of retention for the files of one cluster.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct RetentionPlan {
    pub(super) retained: Vec<BackupName>,
    /// Oldest first.
    pub(super) expired: Vec<BackupName>,
    /// The file names of earlier backups that were never completed.
    pub(super) abandoned: Vec<String>,
}

/// Retains the `keep` newest backups, and the last backup of each of the `keep_daily` most recent
/// days (UTC) that have one. Days without a backup do not count, so an outage or a wrong clock
/// expires nothing. `newest` has just been verified, and need not be in the listing.
pub(super) fn plan(
    listing: &StorageListing,
    newest: &BackupName,
    keep: usize,
    keep_daily: usize,
) -> RetentionPlan {
    // A backup can appear to be newer than the newest: its clock was wrong, another leader took it,
    // or the disks were rolled back. Leave it alone, and do not let it displace the others.
    let is_older = |name: &BackupName| name.time < newest.time && name.revision <= newest.revision;
    let others = listing.backups().into_iter().map(|it| it.name).filter(|name| name != newest);
    let (older, retained): (Vec<_>, Vec<_>) = others.partition(is_older);
    let mut plan = RetentionPlan { retained, ..RetentionPlan::default() };
    let mut days = BTreeSet::new();
    for (position, name) in std::iter::once(newest.clone()).chain(older).enumerate() {
        let is_daily = days.len() < keep_daily && days.insert(name.time / DAY_MS);
        if position < keep.max(1) || is_daily {
            plan.retained.push(name);
        } else {
            plan.expired.push(name);
        }
    }
    plan.expired.reverse();
    let is_abandoned = |file: &&String| {
        file.strip_suffix(PARTIAL_SUFFIX)
            .and_then(BackupName::parse)
            .is_some_and(|it| is_older(&it))
    };
    plan.abandoned =
        listing.files.iter().map(|it| &it.name).filter(is_abandoned).cloned().collect();
    plan
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::platform::backup_storage::transfer::ListedFile;

    /// Returns the backup that was taken `hour` hours after a midnight, at revision `hour`.
    fn at(hour: u64) -> BackupName {
        BackupName { time: 20_000 * DAY_MS + hour * 3_600_000, revision: hour, key_id: None }
    }

    fn listing(names: impl IntoIterator<Item = String>) -> StorageListing {
        let files = names.into_iter().map(|name| ListedFile { name, size_bytes: 1 }).collect();
        StorageListing { files, directories: Vec::new() }
    }

    fn revisions(names: &[BackupName]) -> Vec<u64> {
        names.iter().map(|name| name.revision).collect()
    }

    #[test]
    fn plan_retains_newest_and_last_of_each_day() {
        let hourly = listing((0..=100).map(|hour| at(hour).to_string()));
        for (keep, daily, retained) in [
            (3, 0, &[100, 99, 98][..]),
            (3, 3, &[100, 99, 98, 95, 71]),
            (1, 30, &[100, 95, 71, 47, 23]),
            (0, 0, &[100]),
        ] {
            let plan = plan(&hourly, &at(100), keep, daily);
            assert_eq!(revisions(&plan.retained), retained);
            assert_eq!(plan.expired.len(), 101 - retained.len());
            assert_eq!(plan.expired.first(), Some(&at(0)));
        }
    }

    #[test]
    fn plan_keeps_daily_backups_across_long_outage() {
        let before = listing([1, 2, 25].map(|hour| at(hour).to_string()));
        assert_eq!(revisions(&plan(&before, &at(9000), 1, 3).expired), [1]);
    }

    #[test]
    fn plan_ignores_foreign_files_and_backups_that_appear_newer() {
        let wrong_clock = BackupName { revision: 1, ..at(9000) };
        let rolled_back = BackupName { revision: 500, ..at(3) };
        let mut names =
            [&at(1), &at(2), &wrong_clock, &rolled_back].map(ToString::to_string).to_vec();
        names.extend([at(4), at(6)].map(|name| format!("{name}.part")));
        names.extend(["notes.txt", "manual.backup", "manual.backup.part"].map(String::from));
        let plan = plan(&listing(names), &at(5), 2, 0);
        assert_eq!(plan.expired, [at(1)]);
        assert_eq!(plan.retained, [wrong_clock, rolled_back, at(5), at(2)]);
        assert_eq!(plan.abandoned, [format!("{}.part", at(4))]);
    }
}
