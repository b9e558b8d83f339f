//! Reads the feed after a cursor, by merging the history and the event ring. A reader holds only its
//! position, so a slow consumer needs no queue.

use std::sync::Arc;

use quorate_core::key::GroupKey;
use quorate_core::store::{HistoryEntry, State};
use quorate_core::time::Revision;

use super::cursor::{EventId, FeedCursor};
use super::event::{CONFIG_CHANGED, EventChange, FeedEvent, GAP};
use super::filter::FeedConsumer;
use super::ring::{self, StoredEvent};
use crate::codec::date::iso8601;
use crate::domain::operation::config_name::ConfigName;

/// The number of history entries and ring keys after which [`FeedReader::peek`] stops passing over
/// events that the consumer does not receive.
const MAX_SCANNED: usize = 1000;

/// Returns the revision below which the cursor of every consumer is expired.
pub(super) fn floor(state: &State) -> Revision {
    state.history_floor().revision.max(ring::floor(state))
}

/// Returns the highest floor of the consumer's namespaces, if its cursor is below it and so expired.
pub(super) fn expired_until(
    state: &State,
    consumer: FeedConsumer<'_>,
    after: Revision,
) -> Option<Revision> {
    let history = state.history_loss(|namespace| consumer.follows(namespace)).floor.revision;
    let ring = ring::namespace_floors(state, after).into_iter();
    let ring =
        ring.filter(|(namespace, _)| consumer.follows(namespace)).map(|(_, it)| Revision(it));
    ring.chain([history, floor(state)]).max().filter(|floor| after < *floor)
}

/// The next event for a consumer.
#[derive(Debug)]
pub(crate) struct NextEvent {
    pub(crate) event: FeedEvent,
    /// The position after this event.
    pub(crate) cursor: FeedCursor,
    pub(crate) time_ms: u64,
    /// The history entry whose author is the actor, if the event has none yet.
    pub(super) written_by: Option<Arc<HistoryEntry>>,
}

/// The result of [`FeedReader::peek`].
#[derive(Debug)]
pub(crate) enum FeedStep {
    Event(Box<NextEvent>),
    /// The reader skipped many events that the consumer does not receive, and more follow.
    Scanning,
    /// There is no further event up to this revision.
    CaughtUp(Revision),
}

/// A consumer's position in the feed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FeedReader {
    cluster: u64,
    cursor: FeedCursor,
    /// Whether the consumer's last event was a gap, which makes another gap redundant.
    is_gap_reported: bool,
}

/// The records of one revision.
struct RevisionRecords<'a> {
    writes: Vec<&'a Arc<HistoryEntry>>,
    stored: Option<StoredEvent>,
}

impl FeedReader {
    pub(crate) const fn new(cluster: u64, cursor: FeedCursor) -> Self {
        Self { cluster, cursor, is_gap_reported: false }
    }

    pub(crate) const fn id(&self) -> EventId {
        EventId::new(self.cluster, self.cursor)
    }

    pub(crate) const fn cursor(&self) -> FeedCursor {
        self.cursor
    }

    /// Moves past the event that [`Self::peek`] returned with this cursor.
    pub(crate) const fn consume(&mut self, cursor: FeedCursor) {
        self.cursor = cursor;
        self.is_gap_reported = cursor.is_after_gap;
    }

    /// Moves past the events that the consumer does not receive, and returns the next one that it
    /// does. An expired cursor yields a `gap` event that leads to the floor.
    pub(crate) fn peek(&mut self, state: &State, consumer: FeedConsumer<'_>) -> FeedStep {
        let after = Revision(self.cursor.revision);
        let floor = floor(state);
        if after < floor {
            return self.expiry(floor, state.history_floor().time.0);
        }
        let loss = state.history_loss(|namespace| consumer.follows(namespace));
        let expired_until = expired_until(state, consumer, after);
        let mut history = state.history_after(after).peekable();
        let mut events = state.events_after(after).peekable();
        let before = history.peek().and_then(|first| state.history_before(first.id).next());
        let mut last_id = state.history_floor().id.max(before.map_or(0, |entry| entry.id));
        let mut scanned = 0;
        while scanned < MAX_SCANNED {
            let next_write = history.peek().map(|entry| entry.revision);
            let next_event = events.peek().map(|entry| entry.create_revision);
            let next = next_write.into_iter().chain(next_event).min();
            // Other namespaces can have events below a namespace's floor, so those come first.
            if let Some(floor) = expired_until.filter(|floor| next.is_none_or(|it| it >= *floor)) {
                return self.expiry(floor, state.header().time.0);
            }
            let Some(revision) = next else {
                self.is_gap_reported = false;
                return FeedStep::CaughtUp(state.header().revision);
            };
            let writes: Vec<_> =
                std::iter::from_fn(|| history.next_if(|it| it.revision == revision)).collect();
            let entry = events.next_if(|entry| entry.create_revision == revision);
            let stored: Option<StoredEvent> =
                entry.and_then(|entry| serde_json::from_slice(&entry.value).ok());
            // History IDs are consecutive, so a missing ID is an entry that a limit removed. An
            // unreadable ring entry is reported in the same way.
            let may_be_own = loss.removed_id > last_id;
            let expected_id = last_id + writes.len() as u64;
            last_id = writes.last().map_or(last_id, |entry| entry.id);
            let has_hole =
                may_be_own && last_id != expected_id || entry.is_some() != stored.is_some();
            let gap = FeedCursor { revision: revision.0.saturating_sub(1), is_after_gap: true };
            if has_hole && !self.is_gap_reported && self.cursor != gap {
                let time = writes.first().map_or(state.header().time, |entry| entry.time);
                return FeedStep::Event(self.gap(gap.revision, time.0));
            }
            scanned += 1 + writes.len() + stored.as_ref().map_or(0, |it| it.keys.len());
            match self.select(revision, RevisionRecords { writes, stored }, consumer) {
                Some(next) => return FeedStep::Event(next),
                None => self.cursor = FeedCursor::at(revision),
            }
        }
        FeedStep::Scanning
    }

    fn event(&self, kind: &str, cursor: FeedCursor, time_ms: u64) -> Box<NextEvent> {
        let event = FeedEvent {
            id: EventId::new(self.cluster, cursor).to_string(),
            kind: kind.to_owned(),
            revision: cursor.revision,
            time: iso8601(time_ms),
            ..FeedEvent::default()
        };
        Box::new(NextEvent { event, cursor, time_ms, written_by: None })
    }

    fn gap(&self, revision: u64, time_ms: u64) -> Box<NextEvent> {
        self.event(GAP, FeedCursor { revision, is_after_gap: true }, time_ms)
    }

    fn expiry(&self, floor: Revision, time_ms: u64) -> FeedStep {
        let mut gap = self.gap(floor.0, time_ms);
        gap.event.expired = true;
        FeedStep::Event(gap)
    }

    /// Builds the event of a revision from the parts that the consumer receives, if there are any.
    fn select(
        &self,
        revision: Revision,
        records: RevisionRecords<'_>,
        consumer: FeedConsumer<'_>,
    ) -> Option<Box<NextEvent>> {
        let RevisionRecords { writes, stored } = records;
        let received = writes.iter().filter(|entry| consumer.receives_key(&entry.key));
        let changes: Vec<_> = received.map(|entry| EventChange::from(&***entry)).collect();
        // A consumer of config changes must also receive the changes that a rollout or an emergency
        // publish made, although their events have another type.
        let is_wanted_change = !changes.is_empty() && consumer.wants_type(CONFIG_CHANGED);
        let cursor = FeedCursor::at(revision);
        let Some(stored) = stored else {
            let first = writes.first().filter(|_| is_wanted_change)?;
            let mut next = self.event(CONFIG_CHANGED, cursor, first.time.0);
            next.event.changes = changes;
            next.written_by = Some(Arc::clone(first));
            return Some(next);
        };
        let keys: Vec<_> =
            stored.keys.iter().filter_map(|key| GroupKey::from_record(key).ok()).collect();
        let configs: Vec<_> =
            keys.iter().filter(|key| consumer.receives_key(key)).map(ConfigName::from).collect();
        let is_visible = if let Some(service) = &stored.service {
            service.key().is_some_and(|key| consumer.receives_service(&key))
        } else if stored.keys.is_empty() {
            consumer.receives_namespace(&stored.namespace)
        } else {
            !configs.is_empty()
        };
        let is_wanted = is_wanted_change || is_visible && consumer.wants_type(&stored.kind);
        if !is_wanted {
            return None;
        }
        let time_ms = writes.first().map_or(stored.time_ms, |entry| entry.time.0);
        let mut next = self.event(&stored.kind, cursor, time_ms);
        let created = stored.kind.starts_with("rollout.").then_some(revision.0);
        // The reason can be about any of the keys, so it requires permission for all of them.
        let may_read_all = is_visible && keys.iter().all(|key| consumer.may_read(key));
        let is_in_namespace =
            stored.service.is_some() || consumer.receives_namespace(&stored.namespace);
        let event = &mut next.event;
        event.actor = Some(stored.actor).filter(|actor| !actor.is_empty());
        event.namespace = Some(stored.namespace).filter(|it| is_in_namespace && !it.is_empty());
        event.rollout = stored.rollout.or(created);
        event.service = stored.service;
        event.step = stored.step;
        event.reason = stored.reason.filter(|_| may_read_all);
        event.configs = configs;
        event.changes = changes;
        Some(next)
    }
}
