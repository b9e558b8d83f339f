//! The three-way sync decision, shared by configs, beta releases, persistent instances and namespaces.
//!
//! It compares each side with the baseline, the state at the last agreement. It never uses a timestamp.

use super::source_and_target::{PerSide, Side};

/// If a cluster has lost more than this many items, and more than a tenth of all its items, the
/// sync suspects that it was reset.
const MAX_TRUSTED_LOSSES: usize = 10;

/// The policy for an item that changed on both sides.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum SyncConflictPolicy {
    Nacos,
    Quorate,
    Skip,
}

/// The action for one item.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SyncDecision {
    /// The sides agree. Their state becomes the baseline.
    InSync,
    /// Only this side changed. Its state, which may be a deletion, is applied to the other side.
    Propagate(Side),
    /// Both sides changed. The state of the winner, if there is one, is applied to the other side.
    Conflict { winner: Option<Side> },
}

/// Decides what to do with an item. `None` means that the item does not exist.
///
/// `baseline` has a value for each side, because a side may not store exactly what it was sent. For
/// an item that was never synced, both values are `None`. A side that lacks such an item counts as
/// unchanged, so the item is copied rather than deleted.
pub(super) fn decide<T: PartialEq>(
    current: &PerSide<Option<T>>,
    baseline: &PerSide<Option<T>>,
    policy: SyncConflictPolicy,
) -> SyncDecision {
    if current.nacos == current.quorate {
        return SyncDecision::InSync;
    }
    let changed = |side: Side| current[side] != baseline[side];
    // Nacos applies instance writes asynchronously, so a synced write can appear there after the
    // baseline was recorded. Nacos then has Quorate's baseline value, which is not a user's change.
    let caught_up = |side: Side| current[side] == baseline[side.other()];
    match (changed(Side::Nacos), changed(Side::Quorate)) {
        (false, false) => SyncDecision::InSync,
        (true, false) => SyncDecision::Propagate(Side::Nacos),
        (false, true) => SyncDecision::Propagate(Side::Quorate),
        (true, true) if caught_up(Side::Nacos) && !caught_up(Side::Quorate) => {
            SyncDecision::Propagate(Side::Quorate)
        }
        (true, true) => SyncDecision::Conflict {
            winner: match policy {
                SyncConflictPolicy::Nacos => Some(Side::Nacos),
                SyncConflictPolicy::Quorate => Some(Side::Quorate),
                SyncConflictPolicy::Skip => None,
            },
        },
    }
}

/// Returns true if losing `lost` of `total` items suggests a reset cluster rather than deletions.
pub(super) fn is_mass_deletion(lost: usize, total: usize) -> bool {
    lost > MAX_TRUSTED_LOSSES.max(total / 10) || (total > 1 && lost == total)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses two characters as the values in Nacos and in Quorate. `-` means that the item is
    /// absent.
    fn pair(text: &str) -> PerSide<Option<char>> {
        let mut values = text.chars().map(|value| (value != '-').then_some(value));
        PerSide { nacos: values.next().unwrap(), quorate: values.next().unwrap() }
    }

    #[test]
    fn decide_propagates_the_changed_side() {
        let nacos = SyncDecision::Propagate(Side::Nacos);
        let quorate = SyncDecision::Propagate(Side::Quorate);
        let conflict = SyncDecision::Conflict { winner: None };
        for (baseline, current, expected) in [
            ("aa", "aa", SyncDecision::InSync),
            ("aa", "bb", SyncDecision::InSync),
            ("aa", "--", SyncDecision::InSync),
            ("ab", "ab", SyncDecision::InSync),
            ("aa", "ba", nacos),
            ("aa", "-a", nacos),
            ("--", "a-", nacos),
            ("ab", "cb", nacos),
            ("aa", "ab", quorate),
            ("aa", "a-", quorate),
            ("--", "-a", quorate),
            ("-a", "ab", quorate),
            ("aa", "bc", conflict),
            ("aa", "b-", conflict),
            ("aa", "-b", conflict),
            ("--", "ab", conflict),
        ] {
            let decision = decide(&pair(current), &pair(baseline), SyncConflictPolicy::Skip);
            assert_eq!(decision, expected, "{baseline} to {current}");
        }
    }

    #[test]
    fn decide_never_deletes_without_baseline() {
        for policy in
            [SyncConflictPolicy::Nacos, SyncConflictPolicy::Quorate, SyncConflictPolicy::Skip]
        {
            assert_eq!(
                decide(&pair("a-"), &pair("--"), policy),
                SyncDecision::Propagate(Side::Nacos)
            );
            assert_eq!(
                decide(&pair("-a"), &pair("--"), policy),
                SyncDecision::Propagate(Side::Quorate)
            );
        }
    }

    #[test]
    fn mass_deletion_means_all_or_many() {
        for (lost, total, expected) in [
            (0, 0, false),
            (1, 1, false),
            (1, 2, false),
            (2, 2, true),
            (10, 11, false),
            (11, 12, true),
            (100, 1000, false),
            (101, 1000, true),
        ] {
            assert_eq!(is_mass_deletion(lost, total), expected, "{lost} of {total}");
        }
    }
}
