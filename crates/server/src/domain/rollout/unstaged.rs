//! The creations and removals of a staged rollout, which reach all clients at once.
//!
//! SDKs handle a gray release without formal content inconsistently, so only updates are staged.
//! Updated configs may refer to the others, so those are created at the start and removed at
//! completion. In between, a gray release that selects no client locks them.

use bytes::Bytes;
use quorate_core::command::{
    ChangeItem, GrayChange, PublishGray, Remove, Transaction, WriteSource,
};
use quorate_core::content::Md5;
use quorate_core::key::GroupKey;
use quorate_core::model::gray::{GrayRule, RolloutRule};

use super::effects::withdraw;
use super::progress::RolloutState;
use super::record::{PlannedOperation, Rollout};

/// Splits a rollout's changes into those that follow its steps, and the others.
pub(super) fn split(
    rollout: &Rollout,
    items: Vec<ChangeItem>,
) -> (Vec<ChangeItem>, Vec<ChangeItem>) {
    if !rollout.strategy.is_staged() {
        return (items, Vec::new());
    }
    let updated = rollout.updated_keys();
    items.into_iter().partition(|item| updated.contains(item.key()))
}

/// Adds the effects on created and removed configs to the transaction that takes a rollout out of
/// the state `before`. `items` is the second part of [`split`], and `user` makes the transition.
pub(super) fn extend(
    transaction: &mut Transaction,
    rollout: &Rollout,
    before: RolloutState,
    items: Vec<ChangeItem>,
    user: &str,
) {
    let after = rollout.progress.state;
    if before.is_active() == after.is_active() {
        return;
    }
    let created = rollout.keys_with(PlannedOperation::Create);
    let locked = created.iter().cloned().chain(rollout.keys_with(PlannedOperation::Remove));
    let (creations, removals): (Vec<_>, Vec<_>) =
        items.into_iter().partition(|item| matches!(item, ChangeItem::Publish(_)));
    if after.is_active() {
        transaction.changes.extend(creations);
        transaction.grays.extend(locked.map(|key| lock(rollout.id, key)));
        return;
    }
    transaction.grays.extend(locked.map(withdraw));
    if after == RolloutState::Completed {
        transaction.expected.retain(|expected| !created.contains(&expected.key));
        transaction.changes.extend(removals);
    } else {
        let note = format!("Roll back rollout {}", rollout.id);
        let source = WriteSource { user: user.to_owned(), ip: String::new(), note };
        let remove = |key| ChangeItem::Remove(Remove::new(key, source.clone()));
        transaction.changes.extend(created.into_iter().map(remove));
    }
}

fn lock(id: u64, key: GroupKey) -> GrayChange {
    GrayChange::Publish(PublishGray {
        key,
        rule: GrayRule::Rollout(Box::new(RolloutRule::new(id, None, Vec::new(), Vec::new()))),
        content: Bytes::new(),
        md5: Md5::compute(b""),
        app: None,
        encrypted_data_key: String::new(),
        source: WriteSource::default(),
        expected: None,
    })
}
