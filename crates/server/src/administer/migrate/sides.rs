//! The two clusters that are kept equal, and which of them has changed a thing.

use std::io::Write as _;

use crate::administer::nacos::Nacos;
use crate::administer::show::harmless;

/// A side that has lost more of what was there than so many, and than a tenth, may be ill. So may one that has lost
/// all.
const BELIEVED_LOSSES: usize = 10;

/// One of the two clusters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    There,
    Here,
}

impl Side {
    pub(super) const fn other(self) -> Self {
        match self {
            Self::There => Self::Here,
            Self::Here => Self::There,
        }
    }

    pub(super) const fn shown(self) -> &'static str {
        match self {
            Self::There => "there",
            Self::Here => "here",
        }
    }

    /// What is this side's of what both have.
    pub(super) fn of<T>(self, [there, here]: [T; 2]) -> T {
        match self {
            Self::There => there,
            Self::Here => here,
        }
    }
}

/// Both clusters: there, and here.
pub(super) type Sides<'a> = [&'a Nacos; 2];

/// Who has changed a thing since both were looked at last.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ChangedSide {
    /// Nobody, or both have the same by now.
    None,
    /// This side alone.
    At(Side),
    /// Both.
    Both,
}

/// Compares what a thing is on each side with what it was there. What one side cannot keep as the other has it
/// is no change.
pub(super) fn change<T: PartialEq>([there, here]: &[T; 2], before: &[T; 2]) -> ChangedSide {
    match (there == here, *there != before[0], *here != before[1]) {
        (true, ..) | (_, false, false) => ChangedSide::None,
        (_, true, false) => ChangedSide::At(Side::There),
        (_, false, true) => ChangedSide::At(Side::Here),
        (_, true, true) => ChangedSide::Both,
    }
}

/// Whether a side may have lost so many of what was there because it was set up anew.
pub(super) fn seems_ill(lost: usize, of: usize) -> bool {
    // The only one may well have been removed.
    lost > BELIEVED_LOSSES.max(of / 10) || (of > 1 && lost == of)
}

/// A line for whoever looks on.
pub(super) fn tell(text: &str) {
    let mut out = std::io::stdout().lock();
    drop(writeln!(out, "{}", harmless(text)).and_then(|()| out.flush()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_side_cannot_keep_is_no_change() {
        for (now, before, want) in [
            ([1, 1], [0, 0], ChangedSide::None),
            ([1, 0], [0, 0], ChangedSide::At(Side::There)),
            ([0, 1], [0, 0], ChangedSide::At(Side::Here)),
            ([1, 2], [0, 0], ChangedSide::Both),
            ([1, 2], [1, 2], ChangedSide::None),
            ([1, 3], [1, 2], ChangedSide::At(Side::Here)),
        ] {
            assert_eq!(change(&now, &before), want, "{now:?} {before:?}");
        }
    }

    #[test]
    fn who_has_lost_all_or_much_is_not_believed() {
        for (lost, of, want) in [
            (0, 0, false),
            (1, 1, false),
            (1, 2, false),
            (2, 2, true),
            (10, 11, false),
            (11, 12, true),
            (100, 1000, false),
            (101, 1000, true),
        ] {
            assert_eq!(seems_ill(lost, of), want, "{lost} of {of}");
        }
    }
}
