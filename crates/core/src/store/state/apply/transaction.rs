//! Applies a transaction: config changes, gray release changes and KV operations, all or none.

use std::sync::Arc;

use super::rejection;
use crate::command::{ExpectedRevision, GrayChange, Outcome, Reply, Transaction};
use crate::key::GroupKey;
use crate::model::config::{ConfigEntry, PreparedConfigs};
use crate::model::gray::{GrayRelease, GrayReleases, GrayRule};
use crate::store::state::data_size::gray_size;
use crate::store::{Applied, RowChange, State};
use crate::time::Revision;

impl State {
    /// Applies a transaction that has passed the guards.
    pub(super) fn apply_transaction(
        &mut self,
        revision: Revision,
        transaction: &Transaction,
        prepared_configs: &mut PreparedConfigs,
    ) -> Applied {
        let Transaction { expected, changes, grays, kv, .. } = transaction;
        let reject = |outcome, position| Applied {
            reply: Reply { revision, version: position, outcome },
            ..Applied::default()
        };
        let is_violated = |expected: &&ExpectedRevision| {
            self.config(&expected.key).map(ConfigEntry::modify_revision) != expected.revision
        };
        if let Some(ExpectedRevision { key, .. }) = expected.iter().find(is_violated) {
            let change = (1..).zip(changes).find(|(_, change)| change.key() == key);
            return reject(Outcome::CasMismatch, change.map_or(0, |(position, _)| position));
        }
        // Apply the parts to an O(1) copy, which a rejected part discards.
        let mut next = self.clone();
        let mut applied = next.apply_changes(revision, changes, prepared_configs);
        if applied.reply.outcome != Outcome::Done {
            return applied;
        }
        let mut position = changes.len() as u64;
        for change in grays {
            position += 1;
            let part = match change {
                GrayChange::Publish(publish) => next.publish_gray(revision, publish),
                GrayChange::Remove(remove) => next.remove_gray(revision, remove),
                GrayChange::SetRule { key, rule } => next.set_gray_rule(revision, key, rule),
            };
            if part.reply.outcome != Outcome::Done && !matches!(change, GrayChange::Remove(_)) {
                return reject(part.reply.outcome, position);
            }
            applied.events.extend(part.events);
            applied.changes.extend(part.changes);
        }
        let part = next.apply_kv_transaction(revision, kv);
        if part.reply.outcome != Outcome::Done {
            return reject(part.reply.outcome, position + part.reply.version);
        }
        applied.changes.extend(part.changes);
        *self = next;
        applied
    }

    fn set_gray_rule(&mut self, revision: Revision, key: &GroupKey, rule: &GrayRule) -> Applied {
        let key = self.shared_key(key);
        let releases = self.grays.get(&key).cloned();
        let Some(before) = releases.as_ref().and_then(|all| all.get(&rule.release_name())) else {
            return rejection(revision, Outcome::Absent);
        };
        let gray = Arc::new(GrayRelease {
            rule: rule.clone(),
            modify_revision: revision,
            ..GrayRelease::clone(before)
        });
        self.extra.subtract(before.digest(&key));
        self.extra.add(gray.digest(&key));
        self.size.subtract(&key, gray_size(&key, before));
        self.size.add(&key, gray_size(&key, &gray));
        if let Some(releases) = GrayReleases::with(releases.as_ref(), &gray) {
            self.grays.insert(key.clone(), releases);
        }
        let reply = Reply { revision, version: gray.version, outcome: Outcome::Done };
        let mut applied = Applied { reply, ..Applied::default() };
        self.emit_change(&key, &mut applied);
        applied.changes.push(RowChange::Gray(key, gray.name.clone(), Some(gray)));
        applied
    }
}
