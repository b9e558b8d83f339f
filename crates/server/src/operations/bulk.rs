//! Bulk config changes for import, clone and multi-delete. All items are validated before any is
//! written. They are then applied in atomic batches of up to [`MAX_PARTS`] items and
//! [`MOST_BYTES`].

use std::collections::{BTreeSet, VecDeque};

use quorate_core::command::{ChangeItem, Command, Presence};
use quorate_core::key::GroupKey;
use quorate_raft::error::ReadError;
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::changes::{self, MAX_PARTS};
use super::config::propose;
use crate::access::{Allowed, Write};
use crate::failure::{Failure, Subject};

/// Maximum content bytes in a batch. A larger item gets a batch of its own.
const MOST_BYTES: usize = 8 * 1024 * 1024;

/// The policy for a config that already exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Policy {
    /// Skip that config and all later ones.
    Abort,
    /// Skip that config.
    Skip,
    Overwrite,
}

impl Policy {
    pub(crate) const fn presence(self) -> Presence {
        match self {
            Self::Overwrite => Presence::Any,
            Self::Abort | Self::Skip => Presence::New,
        }
    }
}

/// The result of a bulk change.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct BulkOutcome {
    pub(crate) done: usize,
    /// The existing config that caused an abort.
    pub(crate) failed: Vec<GroupKey>,
    pub(crate) skipped: Vec<GroupKey>,
}

/// A bulk change's failure, and the number of items applied before it.
#[derive(Debug)]
pub(crate) struct Broken {
    pub(crate) failure: Failure,
    pub(crate) done: usize,
}

impl Broken {
    /// Returns the message for the client.
    pub(crate) fn text(&self) -> String {
        let text = self.failure.text().unwrap_or_default();
        if self.done == 0 {
            text
        } else {
            format!("{text}; {} changes were applied before this error", self.done)
        }
    }
}

impl BulkOutcome {
    /// Removes and records the items that the policy skips.
    fn leave_out(
        &mut self,
        policy: Policy,
        mut items: VecDeque<ChangeItem>,
        is_there: impl Fn(&GroupKey) -> bool,
    ) -> VecDeque<ChangeItem> {
        match policy {
            Policy::Overwrite => {}
            Policy::Skip => items.retain(|item| {
                let is_there = is_there(item.key());
                self.skipped.extend(is_there.then(|| item.key().clone()));
                !is_there
            }),
            Policy::Abort => {
                let at = items.iter().position(|item| is_there(item.key()));
                let mut left = at.map(|at| items.split_off(at)).unwrap_or_default();
                self.failed.extend(left.pop_front().map(|item| item.key().clone()));
                self.skipped.extend(left.iter().map(|item| item.key().clone()));
            }
        }
        items
    }
}

/// Returns the number of leading items that fit in one batch. A batch never has a key twice.
fn one_change(items: &VecDeque<ChangeItem>) -> usize {
    let (mut keys, mut bytes) = (BTreeSet::new(), 0);
    for item in items.iter().take(MAX_PARTS) {
        if let ChangeItem::Publish(publish) = item {
            bytes += publish.content.len();
        }
        if (bytes > MOST_BYTES && !keys.is_empty()) || !keys.insert(item.key()) {
            break;
        }
    }
    keys.len()
}

/// Applies all items. `next` returns the deadline for each batch, or `None` if the node is
/// stopping.
///
/// # Errors
/// [`Broken`]. If `done` is 0, nothing was written unless the failure reports an unknown outcome.
pub(crate) async fn change_all(
    node: &Node,
    policy: Policy,
    items: Allowed<Write, Vec<ChangeItem>>,
    next: impl Fn() -> Option<Instant>,
) -> Result<BulkOutcome, Broken> {
    let is_there = |key: &GroupKey| node.store().config(key).0.is_some();
    let mut counted = BulkOutcome::default();
    let mut items = counted.leave_out(policy, items.into_key().into(), is_there);
    let checked = changes::check(node, items.make_contiguous()).await;
    checked.map_err(|failure| Broken { failure, done: 0 })?;
    loop {
        let count = one_change(&items);
        if count == 0 {
            return Ok(counted);
        }
        let Some(deadline) = next() else {
            return Err(Broken { failure: Failure::Read(ReadError::Stopped), done: counted.done });
        };
        let batch: Vec<ChangeItem> = items.drain(..count).collect();
        let command = Command::Changes(batch.clone());
        match propose(node, Subject::Changes(count), command, deadline).await {
            Ok(_) => counted.done += count,
            // A config was created concurrently. This node has applied that, so filter again.
            Err(Failure::Exists { .. }) => {
                let left = batch.into_iter().chain(items).collect();
                items = counted.leave_out(policy, left, is_there);
            }
            Err(failure) => return Err(Broken { failure, done: counted.done }),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::command::{Remove, Writer};
    use quorate_core::key::{DataId, Group, NamespaceId};

    use super::*;

    fn items(names: &str) -> VecDeque<ChangeItem> {
        let group = Group::parse("G").unwrap();
        let key = |name: char| {
            let data_id = DataId::parse(&name.to_string()).unwrap();
            GroupKey::new(&NamespaceId::public(), &group, &data_id)
        };
        let remove = |name| ChangeItem::Remove(Remove::new(key(name), Writer::default()));
        names.chars().map(remove).collect()
    }

    fn names<'a>(keys: impl IntoIterator<Item = &'a GroupKey>) -> String {
        keys.into_iter().map(GroupKey::data_id).collect()
    }

    #[test]
    fn what_is_there_is_left_out_by_the_policy() {
        for (policy, want) in [
            (Policy::Overwrite, ["abcd", "", ""]),
            (Policy::Skip, ["ac", "", "bd"]),
            (Policy::Abort, ["a", "b", "cd"]),
        ] {
            let mut counted = BulkOutcome::default();
            let is_there = |key: &GroupKey| matches!(key.data_id(), "b" | "d");
            let left = counted.leave_out(policy, items("abcd"), is_there);
            let left = names(left.iter().map(ChangeItem::key));
            let seen = [left, names(&counted.failed), names(&counted.skipped)];
            assert_eq!(seen, want, "{policy:?}");
        }
    }

    #[test]
    fn one_change_has_no_configuration_twice() {
        assert_eq!([items("abcab"), items("a"), items("")].map(|it| one_change(&it)), [3, 1, 0]);
        let many = items(&"a".repeat(MAX_PARTS + 1));
        assert_eq!(one_change(&many), 1);
    }
}
