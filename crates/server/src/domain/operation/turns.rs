//! Orders a list so that truncating it does not favor the namespace with the most items.

use std::collections::HashMap;
use std::hash::Hash;

/// Returns the first item of every group, then the second of every group, and so on.
pub(crate) fn in_turns<T, K: Hash + Eq>(
    items: Vec<T>,
    group: impl Fn(&T) -> K,
) -> impl Iterator<Item = T> {
    let mut counts = HashMap::<K, usize>::new();
    let with_turn =
        |item| (*counts.entry(group(&item)).and_modify(|it| *it += 1).or_default(), item);
    let mut all: Vec<_> = items.into_iter().map(with_turn).collect();
    all.sort_by_key(|(turn, _)| *turn);
    all.into_iter().map(|(_, item)| item)
}
