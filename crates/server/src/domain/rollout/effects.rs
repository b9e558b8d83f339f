//! The changes to configs and gray releases that belong to a rollout's transition.

use quorate_core::command::{
    ChangeItem, GrayChange, Publish, PublishGray, RemoveGray, Transaction, WriteSource,
};
use quorate_core::key::GroupKey;
use quorate_core::model::gray::{GrayRule, ROLLOUT};

use super::progress::{RolloutProgress, RolloutState};
use crate::domain::policy::strategy::step::{RolloutStep, cohort_rule};

/// The content that a rollout ships, and its steps.
#[derive(Debug, Clone, Copy)]
pub struct RolloutContents<'a> {
    pub id: u64,
    pub steps: &'a [RolloutStep],
    pub keys: &'a [GroupKey],
    /// The addresses that are selected by name, before and after the transition.
    pub selected: [&'a [String]; 2],
    /// The changes. They may be omitted unless `needs_contents` is true.
    pub items: &'a [ChangeItem],
}

/// Returns whether a transition publishes the rollout's contents, to a cohort or to all clients.
pub(crate) fn needs_contents(before: RolloutState, after: RolloutState) -> bool {
    before != after
        && (after == RolloutState::Completed
            || before == RolloutState::Pending && after.is_active())
}

impl RolloutContents<'_> {
    /// Returns the transaction for a transition, without preconditions and without the rollout's
    /// record. The formal content changes only on completion, so a rollback just removes the gray
    /// releases.
    pub fn transaction(&self, before: &RolloutProgress, after: &RolloutProgress) -> Transaction {
        let rule = |progress: &RolloutProgress, selected| {
            let RolloutProgress { step, cohort, .. } = *progress;
            let rule = cohort_rule(self.id, self.steps, step, cohort.threshold, selected);
            GrayRule::Rollout(Box::new(rule))
        };
        let old = rule(before, self.selected[0]);
        let new = rule(after, self.selected[1]);
        let keys = self.keys.iter().cloned();
        let grays = match (before.state.is_active(), after.state.is_active()) {
            (false, true) => self.items.iter().filter_map(|it| stage(it, new.clone())).collect(),
            (true, true) if old != new => {
                keys.map(|key| GrayChange::SetRule { key, rule: new.clone() }).collect()
            }
            (true, false) => keys.map(withdraw).collect(),
            (true, true) | (false, false) => Vec::new(),
        };
        let completes = after.state == RolloutState::Completed && before.state != after.state;
        Transaction {
            rollout: Some(self.id),
            changes: if completes { self.items.to_vec() } else { Vec::new() },
            grays,
            ..Transaction::default()
        }
    }
}

/// Returns the gray release that stages a publish. A removal is never staged.
fn stage(item: &ChangeItem, rule: GrayRule) -> Option<GrayChange> {
    let ChangeItem::Publish(Publish { key, content, md5, metadata, source, .. }) = item else {
        return None;
    };
    Some(GrayChange::Publish(PublishGray {
        key: key.clone(),
        rule,
        content: content.clone(),
        md5: *md5,
        app: metadata.app.clone(),
        encrypted_data_key: metadata.encrypted_data_key.clone(),
        source: source.clone(),
        expected: None,
    }))
}

pub(super) fn withdraw(key: GroupKey) -> GrayChange {
    GrayChange::Remove(RemoveGray { key, name: ROLLOUT.to_owned(), source: WriteSource::default() })
}
