//! The shared state of long polls: result slots and the deadline table.
//!
//! Deadlines are counted in ticks of 100 ms. The polls of one tick form an intrusive linked list. A
//! deadline therefore costs three integers, setting or clearing it is O(log n) in the ticks in use,
//! and a completed poll leaves no timer behind.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Waker};

use crate::model::gray::ClientLabels;
use crate::watch::{NIL, Notification, Slab, slot_bytes};

/// The tick value of a poll without a deadline. The last usable tick is `NEVER - 1`.
pub(super) const NEVER: u32 = u32::MAX;

const _: () = assert!(slot_bytes::<PollSlot>() <= 64);

/// Whether a poll is still waiting, or how it ended. Once set, a result is never overwritten.
#[derive(Debug)]
pub(super) enum SlotState {
    Waiting,
    Changed(Arc<Notification>, u8),
    TimedOut,
    Closed,
}

#[derive(Debug)]
pub(super) struct PollSlot {
    waker: Option<Waker>,
    outcome: SlotState,
    tick: u32,
    /// The neighbors in the linked list of polls whose deadline is the same tick.
    prev: u32,
    next: u32,
    labels: ClientLabels,
}

/// One shard of the open polls.
#[derive(Debug)]
pub(super) struct Slots {
    slots: Slab<PollSlot>,
    /// Maps each deadline tick to the first slot in its linked list of polls.
    ticks: BTreeMap<u32, u32>,
}

impl Slots {
    /// Creates an empty shard whose slot IDs stay below `limit`.
    pub(super) const fn new(limit: u32) -> Self {
        Self { slots: Slab::new(limit), ticks: BTreeMap::new() }
    }

    /// Allocates a slot for a poll that has no deadline yet.
    pub(super) fn open(&mut self, labels: ClientLabels) -> Option<u32> {
        self.slots.insert(PollSlot {
            waker: None,
            outcome: SlotState::Waiting,
            tick: NEVER,
            prev: NIL,
            next: NIL,
            labels,
        })
    }

    /// Returns the labels of a poll's client.
    pub(super) fn labels(&self, id: u32) -> Option<&ClientLabels> {
        self.slots.get(id).map(|slot| &slot.labels)
    }

    /// Sets the deadline of a poll that has none.
    pub(super) fn arm(&mut self, id: u32, tick: u32) {
        let Some(slot) = self.slots.get_mut(id) else { return };
        if !matches!(slot.outcome, SlotState::Waiting) || slot.tick != NEVER {
            return;
        }
        slot.tick = tick;
        if let Some(second) = self.ticks.insert(tick, id) {
            slot.next = second;
            if let Some(second) = self.slots.get_mut(second) {
                second.prev = id;
            }
        }
    }

    fn disarm(&mut self, tick: u32, prev: u32, next: u32) {
        if tick == NEVER {
            return;
        }
        if let Some(slot) = self.slots.get_mut(next) {
            slot.prev = prev;
        }
        if let Some(slot) = self.slots.get_mut(prev) {
            slot.next = next;
        } else if next == NIL {
            self.ticks.remove(&tick);
        } else {
            self.ticks.insert(tick, next);
        }
    }

    /// Completes a poll with `outcome`. Returns false if it had already completed. The caller must
    /// wake `wakers` after unlocking the shard.
    pub(super) fn complete(
        &mut self,
        id: u32,
        outcome: SlotState,
        wakers: &mut Vec<Waker>,
    ) -> bool {
        let Some(slot) = self.slots.get_mut(id) else { return false };
        if !matches!(slot.outcome, SlotState::Waiting) {
            return false;
        }
        slot.outcome = outcome;
        wakers.extend(slot.waker.take());
        let tick = slot.tick;
        let prev = slot.prev;
        let next = slot.next;
        slot.tick = NEVER;
        slot.prev = NIL;
        slot.next = NIL;
        self.disarm(tick, prev, next);
        true
    }

    /// Returns the poll's result, or stores the waker. The caller must drop the replaced waker
    /// after unlocking.
    pub(super) fn poll(
        &mut self,
        id: u32,
        context: &Context<'_>,
    ) -> (Option<SlotState>, Option<Waker>) {
        let Some(slot) = self.slots.get_mut(id) else { return (Some(SlotState::Closed), None) };
        if !matches!(slot.outcome, SlotState::Waiting) {
            // Move the result out. A completed poll is not polled again, so nothing reads the
            // `Closed` that is left in its place.
            return (Some(std::mem::replace(&mut slot.outcome, SlotState::Closed)), None);
        }
        if slot.waker.as_ref().is_some_and(|waker| waker.will_wake(context.waker())) {
            return (None, None);
        }
        (None, slot.waker.replace(context.waker().clone()))
    }

    /// Removes a poll. The caller must drop the returned slot after unlocking.
    pub(super) fn remove(&mut self, id: u32) -> Option<PollSlot> {
        let slot = self.slots.remove(id)?;
        self.disarm(slot.tick, slot.prev, slot.next);
        Some(slot)
    }

    /// Returns the earliest deadline.
    pub(super) fn first_tick(&self) -> Option<u32> {
        self.ticks.first_key_value().map(|(tick, _)| *tick)
    }

    /// Expires up to `limit` polls whose tick is `now` or earlier. Returns true if more may be due.
    pub(super) fn expire(&mut self, now: u32, limit: usize, wakers: &mut Vec<Waker>) -> bool {
        for _ in 0..limit {
            let Some((&tick, &id)) = self.ticks.first_key_value() else { return false };
            if tick > now {
                return false;
            }
            if !self.complete(id, SlotState::TimedOut, wakers) {
                self.ticks.remove(&tick);
            }
        }
        true
    }

    /// Completes all waiting polls as closed.
    pub(super) fn close(&mut self, wakers: &mut Vec<Waker>) {
        let ids: Vec<u32> = self.slots.iter().map(|(id, _)| id).collect();
        for id in ids {
            self.complete(id, SlotState::Closed, wakers);
        }
    }

    /// Returns the number of polls, and how many of them have a deadline.
    #[cfg(test)]
    pub(super) fn count(&self) -> (usize, usize) {
        let mut armed = 0;
        for first in self.ticks.values() {
            let mut at = *first;
            while let Some(slot) = self.slots.get(at) {
                armed += 1;
                at = slot.next;
            }
        }
        (self.slots.len(), armed)
    }
}
