//! The order in which old records are removed from a store that namespaces share.

use std::collections::BinaryHeap;

/// Merges queues of records into one eviction order: each record is the first of the queue that is
/// then the largest. A queue therefore loses nothing while it has less than an equal share.
///
/// Apply depends on this order, so a change needs a new feature level.
pub fn largest_first<T>(
    queues: impl IntoIterator<Item = Vec<T>>,
    size: impl Fn(&T) -> u64,
) -> impl Iterator<Item = T> {
    let mut queues: Vec<_> =
        queues.into_iter().filter(|queue| !queue.is_empty()).map(Vec::into_iter).collect();
    let totals = queues.iter().map(|queue| queue.as_slice().iter().map(&size).sum());
    let mut totals: BinaryHeap<(u64, usize)> = totals.zip(0..).collect();
    std::iter::from_fn(move || {
        let (total, index) = totals.pop()?;
        let queue = queues.get_mut(index)?;
        let record = queue.next()?;
        if queue.len() > 0 {
            totals.push((total - size(&record), index));
        }
        Some(record)
    })
}

/// Returns the first records of [`largest_first`] whose sizes add up to at least `excess`.
pub fn select<T>(
    queues: impl IntoIterator<Item = Vec<T>>,
    mut excess: u64,
    size: impl Fn(&T) -> u64,
) -> Vec<T> {
    let is_needed = |record: &T| {
        let is_needed = excess > 0;
        excess = excess.saturating_sub(size(record));
        is_needed
    };
    largest_first(queues, &size).take_while(is_needed).collect()
}
