//! Applies commands to the state. Apply is deterministic and never fails: it uses no clock or
//! randomness, and reports a rejection in the reply.

use std::sync::Arc;

use bytes::Bytes;

use super::{Applied, RowChange, State};
use crate::command::{
    Cause, ChangeEvent, ChangeItem, Command, Outcome, Publish, PublishGray, Remove, RemoveGray,
    RemoveNamespace, Reply, SetNamespace, TrimHistory, Writer,
};
use crate::key::GroupKey;
use crate::kind::cell::{CellKey, CellWrite, Expected, Fate, MAX_CELLS, MODE, NO_MODE, Table};
use crate::kind::cluster::ClusterFacts;
use crate::kind::config::{self, ConfigDatum, Drafts};
use crate::kind::gray::{self, Releases};
use crate::kind::history::{self, History, Kept, Operation};
use crate::kind::namespace::{MAX_NAMESPACES, Namespace};
use crate::store::Stub;
use crate::time::{LogTime, Revision};

/// Maximum history entries that one command trims, regardless of its own limit.
const MAX_TRIMMED: u32 = 10_000;

/// The attributes of a write that are recorded in the history.
#[derive(Clone, Copy)]
struct Author<'a> {
    writer: &'a Writer,
    cause: Cause,
    revision: Revision,
    /// The number of history entries that the command writes.
    parts: u32,
}

fn refused(revision: Revision, outcome: Outcome) -> Applied {
    let reply = Reply { revision, version: 0, outcome };
    Applied { reply, ..Applied::default() }
}

/// Returns the per-config version limit of `trim`, if it is stricter than the limit that apply
/// always enforces.
fn versions_of(trim: TrimHistory) -> Option<usize> {
    Some(trim.versions as usize).filter(|versions| (1..history::MAX_VERSIONS).contains(versions))
}

impl State {
    pub(super) fn execute(
        &mut self,
        revision: Revision,
        command: &Command,
        drafts: &mut Drafts,
    ) -> Applied {
        match command {
            Command::Publish(publish) => self.publish(revision, publish, 1, drafts),
            Command::Remove(remove) => self.remove(revision, remove, 1),
            Command::Raise { level } => self.decide(revision, |facts| facts.raise(*level)),
            Command::Found { level } => self.found(revision, *level),
            Command::Retire { nodes } => self.decide(revision, |facts| facts.retire(nodes)),
            Command::Checkpoint => self.decide(revision, |_| ()),
            Command::PublishGray(publish) => self.publish_gray(revision, publish),
            Command::RemoveGray(remove) => self.remove_gray(revision, remove),
            Command::SetNamespace(set) => self.set_namespace(revision, set),
            Command::RemoveNamespace(remove) => self.remove_namespace(revision, remove),
            Command::TrimHistory(trim) => self.trim_history(revision, *trim),
            Command::Changes(items) => self.change_all(revision, items, drafts),
            Command::WriteCells(writes) => self.write_cells(revision, writes),
        }
    }

    fn decide(&mut self, revision: Revision, decide: impl FnOnce(&mut ClusterFacts)) -> Applied {
        decide(&mut self.header.cluster);
        Applied { reply: Reply { revision, ..Reply::default() }, ..Applied::default() }
    }

    fn found(&mut self, revision: Revision, level: u32) -> Applied {
        let is_first = self.has_just_begun(revision);
        let mut applied = self.decide(revision, |facts| facts.raise(level));
        if is_first {
            let key = CellKey::new(Table::Access, MODE);
            let fate = Fate::Put { value: Bytes::from_static(NO_MODE), lifetime_ms: None };
            let write = CellWrite { key, expected: Expected::Absent, fate };
            applied.changes = self.write_cells(revision, &[write]).changes;
        }
        applied
    }

    fn publish(
        &mut self,
        revision: Revision,
        publish: &Publish,
        parts: u32,
        drafts: &mut Drafts,
    ) -> Applied {
        let before = self.configs.get(&publish.key).cloned();
        let time = self.header.time;
        let (datum, reply) = config::publish(before.as_ref(), publish, drafts, revision, time);
        let Some(datum) = datum else {
            return Applied { reply, ..Applied::default() };
        };
        let changed = before.as_ref().map(ConfigDatum::md5) != Some(datum.md5());
        self.forget_hash_of(&publish.key);
        self.config_hash = self.config_hash.wrapping_add(datum.digest(&publish.key));
        let key = self.insert(&publish.key, datum.clone());
        let md5 = Some(datum.md5());
        let mut applied = Applied { reply, ..Applied::default() };
        let is_undone = match publish.cause {
            Cause::Rollback { of } => self.rewithdraw(&key, Some(of), None, &mut applied),
            Cause::Publish | Cause::Import | Cause::Clone => false,
        };
        if changed || is_undone {
            applied.events.push(ChangeEvent { key: key.clone(), md5 });
        }
        applied.changes.push(RowChange::Config(key.clone(), Some(datum.clone())));
        let (operation, kept) = match before {
            None => (Operation::Insert, datum),
            Some(before) => (Operation::Update, before),
        };
        let author = Author { writer: &publish.writer, cause: publish.cause, revision, parts };
        self.remember(key, operation, Kept::Formal(kept), author, &mut applied);
        applied
    }

    /// Inserts a config. Reuses the existing key, so that its string stays shared.
    fn insert(&mut self, key: &GroupKey, datum: ConfigDatum) -> GroupKey {
        if let Some((held, _)) = self.configs.get_key_value(key) {
            let held = held.clone();
            self.configs.insert(held.clone(), datum);
            return held;
        }
        self.configs.insert(key.clone(), datum);
        key.clone()
    }

    fn remove(&mut self, revision: Revision, remove: &Remove, parts: u32) -> Applied {
        let before = self.configs.get(&remove.key);
        if let Some(outcome) = config::refusal(before, remove.expected, remove.presence) {
            return refused(revision, outcome);
        }
        self.forget_hash_of(&remove.key);
        let Some(datum) = self.configs.remove(&remove.key) else {
            return refused(revision, Outcome::Absent);
        };
        let mut applied = Applied {
            reply: Reply { revision, version: datum.version(), outcome: Outcome::Done },
            events: vec![ChangeEvent { key: remove.key.clone(), md5: None }],
            changes: vec![RowChange::Config(remove.key.clone(), None)],
        };
        let author = Author { writer: &remove.writer, cause: remove.cause, revision, parts };
        let kept = Kept::Formal(datum);
        self.remember(remove.key.clone(), Operation::Delete, kept, author, &mut applied);
        // Withdraw the gray releases: they stay listed, but no client receives them. Rolling back a
        // creation leaves them active.
        if !matches!(remove.cause, Cause::Rollback { .. }) {
            self.rewithdraw(&remove.key, None, Some(self.past.last()), &mut applied);
        }
        applied
    }

    /// Changes `withdrawn_by` from `before` to `after` in a config's gray releases. Returns whether
    /// any release changed.
    fn rewithdraw(
        &mut self,
        key: &GroupKey,
        before: Option<u64>,
        after: Option<u64>,
        applied: &mut Applied,
    ) -> bool {
        let Some(releases) = self.releases(key).cloned() else { return false };
        let is_meant = |gray: &&Arc<gray::Gray>| gray.withdrawn_by == before;
        let has_level = self.header.cluster.feature_level >= gray::WITHDRAWING_LEVEL;
        if !has_level || !releases.iter().any(|gray| is_meant(&gray)) {
            return false;
        }
        let changed = releases.rewithdrawn(before, after);
        for (old, new) in releases.iter().zip(changed.iter()).filter(|(old, _)| is_meant(old)) {
            self.extra.subtract(old.digest(key));
            self.extra.add(new.digest(key));
            let change = RowChange::Gray(key.clone(), new.name.clone(), Some(Arc::clone(new)));
            applied.changes.push(change);
        }
        self.grays.insert(key.clone(), changed);
        true
    }

    fn forget_hash_of(&mut self, key: &GroupKey) {
        if let Some(datum) = self.configs.get(key) {
            self.config_hash = self.config_hash.wrapping_sub(datum.digest(key));
        }
    }

    /// Adds a history entry and evicts those over the limits. Does nothing below level 3.
    fn remember(
        &mut self,
        key: GroupKey,
        operation: Operation,
        kept: Kept,
        author: Author<'_>,
        applied: &mut Applied,
    ) {
        if self.header.cluster.feature_level < history::LEVEL {
            return;
        }
        let Author { writer, cause, revision, parts } = author;
        let record = Arc::new(Stub::of(History {
            id: self.past.last() + 1,
            key,
            operation,
            kept,
            writer: writer.clone(),
            cause,
            revision,
            time: self.header.time,
            parts,
        }));
        self.extra.add(record.digest());
        applied.changes.push(RowChange::History(record.id, Some(Arc::clone(&record))));
        let key = record.key.clone();
        self.past.add(record);
        while let Some(gone) = self.past.give_way(&key, history::MAX_BYTES) {
            self.extra.subtract(gone.digest());
            applied.changes.push(RowChange::History(gone.id, None));
        }
    }

    fn publish_gray(&mut self, revision: Revision, publish: &PublishGray) -> Applied {
        let key = self.held_key(&publish.key);
        let releases = self.grays.get(&key).cloned();
        let (gray, reply) = gray::publish(releases.as_ref(), publish, revision, self.header.time);
        let Some(gray) = gray else {
            return Applied { reply, ..Applied::default() };
        };
        let mut applied = Applied { reply, ..Applied::default() };
        let before = releases.as_ref().and_then(|releases| releases.named(&gray.name)).cloned();
        if let Some(before) = &before {
            self.extra.subtract(before.digest(&key));
        }
        self.extra.add(gray.digest(&key));
        if let Some(releases) = Releases::with(releases.as_ref(), &gray) {
            self.grays.insert(key.clone(), releases);
        }
        let same = |before: &gray::Gray| {
            before.md5 == gray.md5 && before.rule == gray.rule && before.is_in_force()
        };
        if !before.as_deref().is_some_and(same) {
            self.tell_of(&key, &mut applied);
        }
        applied.changes.push(RowChange::Gray(
            key.clone(),
            gray.name.clone(),
            Some(Arc::clone(&gray)),
        ));
        let (operation, kept) = match before {
            None => (Operation::Insert, gray),
            Some(before) => (Operation::Update, before),
        };
        let author = Author { writer: &publish.writer, cause: Cause::Publish, revision, parts: 1 };
        self.remember(key, operation, Kept::Gray(kept), author, &mut applied);
        applied
    }

    fn remove_gray(&mut self, revision: Revision, remove: &RemoveGray) -> Applied {
        let key = self.held_key(&remove.key);
        let releases = self.grays.get(&key).cloned();
        let held = releases.as_ref().and_then(|releases| releases.named(&remove.name)).cloned();
        let Some(gray) = held else { return refused(revision, Outcome::Absent) };
        self.extra.subtract(gray.digest(&key));
        match Releases::of(Releases::without(releases.as_ref(), &remove.name)) {
            Some(rest) => drop(self.grays.insert(key.clone(), rest)),
            None => drop(self.grays.remove(&key)),
        }
        let reply = Reply { revision, version: gray.version, outcome: Outcome::Done };
        let mut applied = Applied { reply, ..Applied::default() };
        self.tell_of(&key, &mut applied);
        applied.changes.push(RowChange::Gray(key.clone(), gray.name.clone(), None));
        let author = Author { writer: &remove.writer, cause: Cause::Publish, revision, parts: 1 };
        self.remember(key, Operation::Delete, Kept::Gray(gray), author, &mut applied);
        applied
    }

    /// Returns the stored config's key if it exists, so that the string is shared.
    fn held_key(&self, key: &GroupKey) -> GroupKey {
        self.configs.get_key_value(key).map_or_else(|| key.clone(), |(held, _)| held.clone())
    }

    /// Emits a change event for a key. The dispatcher determines which clients are affected.
    fn tell_of(&self, key: &GroupKey, applied: &mut Applied) {
        let md5 = self.config(key).map(|datum| datum.md5());
        applied.events.push(ChangeEvent { key: key.clone(), md5 });
    }

    fn set_namespace(&mut self, revision: Revision, set: &SetNamespace) -> Applied {
        let before = self.namespaces.get(&set.id).cloned();
        match (&before, set.is_new) {
            (Some(_), true) => return refused(revision, Outcome::Exists),
            (None, false) => return refused(revision, Outcome::Absent),
            (None, true) if self.namespaces.len() >= MAX_NAMESPACES => {
                return refused(revision, Outcome::InUse);
            }
            _ => {}
        }
        let namespace = Namespace::next(before.as_deref(), set, revision, self.header.time);
        if let Some(before) = before {
            self.extra.subtract(before.digest());
        }
        self.extra.add(namespace.digest());
        self.namespaces.insert(set.id.clone(), Arc::clone(&namespace));
        Applied {
            reply: Reply { revision, ..Reply::default() },
            changes: vec![RowChange::Namespace(set.id.clone(), Some(namespace))],
            ..Applied::default()
        }
    }

    fn remove_namespace(&mut self, revision: Revision, remove: &RemoveNamespace) -> Applied {
        let Some(namespace) = self.namespaces.get(&remove.id).cloned() else {
            return refused(revision, Outcome::Absent);
        };
        if !remove.force && self.configs_in(&remove.id).next().is_some() {
            return refused(revision, Outcome::InUse);
        }
        self.namespaces.remove(&remove.id);
        self.extra.subtract(namespace.digest());
        Applied {
            reply: Reply { revision, ..Reply::default() },
            changes: vec![RowChange::Namespace(remove.id.clone(), None)],
            ..Applied::default()
        }
    }

    /// Applies a KV transaction atomically. All preconditions are checked before the first write.
    fn write_cells(&mut self, revision: Revision, writes: &[CellWrite]) -> Applied {
        let now = self.header.steady;
        let refusal = |outcome, number| Applied {
            reply: Reply { revision, version: number, outcome },
            ..Applied::default()
        };
        for (number, write) in (1..).zip(writes) {
            let before = self.cells.get(&write.key);
            if !write.holds(before, now) {
                let outcome = match write.expected {
                    Expected::Any | Expected::Absent => Outcome::Exists,
                    Expected::Present => Outcome::Absent,
                    Expected::Created(_) | Expected::Written(_) => Outcome::CasMismatch,
                };
                return refusal(outcome, number);
            }
            let is_new = before.is_none() && matches!(write.fate, Fate::Put { .. });
            if is_new && self.cells.len() >= MAX_CELLS {
                return refusal(Outcome::InUse, number);
            }
        }
        let mut applied = Applied::default();
        for write in writes.iter().filter(|write| write.fate != Fate::Kept) {
            let before = self.cells.get(&write.key).cloned();
            let next = write.next(before.as_ref(), revision, now);
            if let Some(before) = before {
                self.extra.subtract(before.digest(&write.key));
            }
            match &next {
                Some(cell) => {
                    self.extra.add(cell.digest(&write.key));
                    self.cells.insert(write.key.clone(), Arc::clone(cell));
                }
                None => drop(self.cells.remove(&write.key)),
            }
            applied.changes.push(RowChange::Cell(write.key.clone(), next));
        }
        applied.reply = Reply { revision, version: 0, outcome: Outcome::Done };
        applied
    }

    /// Returns whether [`Command::TrimHistory`] would remove anything, or `None` if
    /// [`Self::count_beyond`] must be called first.
    pub(in crate::store) fn would_trim(&self, trim: TrimHistory) -> Option<bool> {
        let is_known = versions_of(trim).is_none_or(|most| self.past.knows_beyond(most));
        is_known.then(|| !self.to_trim(TrimHistory { limit: 1, ..trim }).is_empty())
    }

    /// Starts tracking the configs that exceed the version limit of `trim`. Scans all configs if
    /// the limit changed.
    pub(in crate::store) fn count_beyond(&mut self, trim: TrimHistory) {
        if let Some(most) = versions_of(trim) {
            self.past.count_beyond(most);
        }
    }

    /// Returns the IDs of the history entries to remove.
    fn to_trim(&self, trim: TrimHistory) -> Vec<u64> {
        let limit = trim.limit.min(MAX_TRIMMED) as usize;
        let mut gone = self.written_before(trim.before, limit);
        if let Some(versions) = versions_of(trim) {
            let room = limit.saturating_sub(gone.len());
            let first = gone.last().copied().unwrap_or_default();
            let beyond = self.past.beyond().flat_map(|key| {
                let excess = self.past.count_of(key).saturating_sub(versions);
                self.past.ids_of(key).take(excess)
            });
            let beyond: Vec<u64> = beyond.filter(|id| *id > first).take(room).collect();
            gone.extend(beyond);
        }
        gone
    }

    /// Returns the IDs of up to `limit` of the oldest entries written before `date`.
    fn written_before(&self, date: LogTime, limit: usize) -> Vec<u64> {
        let (mut old, mut sure) = (Vec::new(), 0);
        for record in self.past.all().take(MAX_TRIMMED as usize) {
            // A future timestamp comes from a wrong clock. Treat the entry as being as old as the
            // next one.
            let is_wrong = record.time > self.header.time;
            if sure >= limit || (record.time >= date && !is_wrong) {
                break;
            }
            old.push(record.id);
            sure = if is_wrong { sure } else { old.len() };
        }
        old.truncate(sure.min(limit));
        old
    }

    fn trim_history(&mut self, revision: Revision, trim: TrimHistory) -> Applied {
        let mut applied = Applied::default();
        self.count_beyond(trim);
        for id in self.to_trim(trim) {
            if let Some(record) = self.past.remove(id) {
                self.extra.subtract(record.digest());
                applied.changes.push(RowChange::History(id, None));
            }
        }
        let version = applied.changes.len() as u64;
        applied.reply = Reply { revision, version, outcome: Outcome::Done };
        applied
    }

    /// Applies a multi-config change atomically. All preconditions are checked before the first
    /// write.
    fn change_all(
        &mut self,
        revision: Revision,
        items: &[ChangeItem],
        drafts: &mut Drafts,
    ) -> Applied {
        for (number, item) in (1..).zip(items) {
            let before = self.configs.get(item.key());
            let refusal = match item {
                ChangeItem::Publish(it) => config::refusal(before, it.expected, it.presence),
                ChangeItem::Remove(it) => config::refusal(before, it.expected, it.presence),
            };
            if let Some(outcome) = refusal {
                let reply = Reply { revision, version: number, outcome };
                return Applied { reply, ..Applied::default() };
            }
        }
        // Removing a missing config creates no history entry.
        let is_kept = |item: &&ChangeItem| match item {
            ChangeItem::Publish(_) => true,
            ChangeItem::Remove(remove) => self.configs.contains_key(&remove.key),
        };
        let parts = u32::try_from(items.iter().filter(is_kept).count()).unwrap_or(u32::MAX);
        let mut applied = Applied::default();
        for item in items {
            let Applied { reply: _, events, changes } = match item {
                ChangeItem::Publish(publish) => self.publish(revision, publish, parts, drafts),
                ChangeItem::Remove(remove) => self.remove(revision, remove, parts),
            };
            applied.events.extend(events);
            applied.changes.extend(changes);
        }
        applied.reply = Reply { revision, version: 0, outcome: Outcome::Done };
        applied
    }
}
