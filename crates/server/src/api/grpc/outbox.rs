//! The bounded queue of pending pushes of one connection. Each key is queued at most once and has
//! at most one notification in flight. Unacknowledged notifications are retried with increasing
//! delays.
//!
//! Long file: queueing, acknowledgment and retry form one state machine.
//!
//! An acknowledgment does not prove that the client acted: the Go, Python and C# SDKs drop a
//! notification that arrives while they listen or read. A client that neither listens to the key
//! again nor reads it is notified again.

pub(super) mod fuzzy_sync;
mod notification;
pub(super) mod topic;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::key::GroupKey;
use quorate_core::naming::ServiceKey;
use tokio::sync::oneshot;
use tokio::time::Instant;

use self::fuzzy_sync::FuzzySync;
pub(super) use self::notification::{PushSource, TENANT_ABSENT, TENANT_NAMED};
use self::notification::{config_notification, render};
use self::topic::{Module, Topic};

use super::disconnect::{DETECTION_TIMEOUT, IDLE};
use super::http2::Message;
use super::payload::{JsonObject, push};

/// Timeout for the acknowledgment of a notification.
const ACK_TIMEOUT: Duration = Duration::from_secs(3);
/// Delay of the first retry. Each further retry waits this much longer.
const RETRY_STEP: Duration = Duration::from_secs(2);
/// Time for a client to fetch a notified config before it is notified again. It doubles each time.
const ACT_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of notifications of one change to a client that acknowledges but does not act.
/// They span about four minutes, because a client drops all of them while it fetches other
/// configs. After five minutes, the SDKs compare all their configs anyway.
const MAX_RENOTIFICATIONS: u32 = 9;
/// Maximum number of unacknowledged notifications of a key before the connection is closed.
const MAX_ATTEMPTS: u32 = 50;
/// Maximum number of queued control pushes (see `Outbox::control`). Further ones are rejected.
const MAX_CONTROL: usize = 16;
/// Maximum number of requests to the client that await a response.
const MAX_CLIENT_REQUESTS: usize = 16;

#[derive(Debug)]
struct PendingPush {
    tag: u8,
    attempts: u32,
    /// Number of times that this change has been acknowledged.
    acknowledgments: u32,
    stage: PushStage,
    /// The ID of a timed-out push whose acknowledgment may still arrive.
    late: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PushStage {
    Queued,
    /// In flight. `again` is set if the key changed since, and `acted` if the client has read the
    /// key or listened to it again.
    Sent {
        id: u64,
        at: Instant,
        again: bool,
        acted: bool,
    },
    /// The acknowledgment timed out or was negative. The notification is sent again at `until`.
    Waiting {
        until: Instant,
    },
    /// Acknowledged. It is repeated at `until` unless the client reads or listens again first.
    Acknowledged {
        until: Instant,
    },
}

/// Identifies a fuzzy watch by its module (config or naming) and the pattern text.
pub(super) type PatternKey = (Module, Arc<str>);

/// The subject of an in-flight push.
#[derive(Debug)]
enum SentPush {
    Notification(Topic),
    Fuzzy(PatternKey),
}

/// A queued instance list and its size when it was queued.
#[derive(Debug)]
struct LargeList {
    topic: Topic,
    bytes: usize,
}

/// The result of checking a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ConnectionHealth {
    Healthy,
    /// The connection must be closed for the given reason.
    Close(&'static str),
}

/// The pending pushes of one connection.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    /// Whether the client's SDK may drop notifications.
    pub(super) drops_notifications: bool,
    /// Whether the client accepts only one notification at a time.
    pub(super) one_push_at_a_time: bool,
    control: VecDeque<Message>,
    queue: VecDeque<Topic>,
    /// Queued lists that wait for a turn from the push scheduler. Other pushes overtake them.
    large_lists: VecDeque<LargeList>,
    // B-trees avoid hashing, and these maps usually have at most one entry.
    notifications: BTreeMap<Topic, PendingPush>,
    sent: BTreeMap<u64, SentPush>,
    fuzzy: BTreeMap<PatternKey, FuzzySync>,
    /// Requests to the client, each with the channel that awaits its response.
    client_requests: Vec<(u64, oneshot::Sender<Bytes>)>,
    detection: Option<(u64, Instant)>,
    /// Wakes the stream that sends the pushes.
    waker: Option<Waker>,
}

impl Outbox {
    /// Queues a notification for a changed config. The caller must wake the returned waker.
    pub(super) fn changed(&mut self, key: &GroupKey, tag: u8) -> Option<Waker> {
        self.enqueue(Topic::Config(key.clone()), tag)
    }

    /// Queues a notification for a changed service. The caller must wake the returned waker.
    pub(super) fn service_changed(&mut self, service: &ServiceKey) -> Option<Waker> {
        self.enqueue(Topic::Service(service.clone()), TENANT_NAMED)
    }

    fn enqueue(&mut self, topic: Topic, tag: u8) -> Option<Waker> {
        match self.notifications.get_mut(&topic) {
            Some(PendingPush {
                stage: PushStage::Sent { again, .. },
                acknowledgments,
                attempts,
                ..
            }) => {
                *again = true;
                *acknowledgments = 0;
                *attempts = 0;
                None
            }
            // A new change is sent immediately instead of waiting for the retry of an earlier one.
            Some(pending) => {
                pending.acknowledgments = 0;
                pending.attempts = 0;
                if pending.stage == PushStage::Queued {
                    return None;
                }
                pending.stage = PushStage::Queued;
                self.queue.push_back(topic);
                self.waker.take()
            }
            None => {
                let pending = PendingPush {
                    tag,
                    attempts: 0,
                    acknowledgments: 0,
                    stage: PushStage::Queued,
                    late: None,
                };
                self.notifications.insert(topic.clone(), pending);
                self.queue.push_back(topic);
                self.waker.take()
            }
        }
    }

    /// Records that the client read a key or listened to it again, so it has the change. Returns
    /// whether a notification was pending.
    pub(super) fn acted(&mut self, key: &GroupKey) -> bool {
        if self.notifications.is_empty() {
            return false;
        }
        let topic = Topic::Config(key.clone());
        match self.notifications.get_mut(&topic) {
            Some(PendingPush { stage: PushStage::Sent { acted, .. }, .. }) => *acted = true,
            Some(pending) if pending.acknowledgments > 0 => drop(self.notifications.remove(&topic)),
            Some(_) => {}
            None => return false,
        }
        true
    }

    /// Discards the pending notification for a key that the client no longer listens to.
    pub(super) fn forget(&mut self, key: &GroupKey) {
        if let Some(pending) = self.notifications.remove(&Topic::Config(key.clone())) {
            let sent = if let PushStage::Sent { id, .. } = pending.stage { Some(id) } else { None };
            sent.iter().chain(&pending.late).for_each(|id| drop(self.sent.remove(id)));
        }
    }

    /// Starts a fuzzy watch with the keys that the client knows. Discards the pattern's queued
    /// pushes, but treats the keys in flight as known.
    pub(super) fn watch(
        &mut self,
        pattern: &PatternKey,
        mut known: BTreeSet<Topic>,
        is_first: bool,
    ) {
        if let Some(before) = self.unwatch(pattern) {
            known.extend(before.in_flight().cloned());
        }
        self.fuzzy.insert(pattern.clone(), FuzzySync::new(pattern.0, known, is_first));
    }

    /// Ends a fuzzy watch.
    pub(super) fn unwatch(&mut self, pattern: &PatternKey) -> Option<FuzzySync> {
        let before = self.fuzzy.remove(pattern)?;
        if let Some(id) = before.sent() {
            self.sent.remove(&id);
        }
        Some(before)
    }

    /// Applies `update` to a pattern's state. Returns false if too many keys are queued and the
    /// pattern needs a full comparison.
    pub(super) fn update_fuzzy(
        &mut self,
        pattern: &PatternKey,
        update: impl FnOnce(&mut FuzzySync) -> bool,
    ) -> bool {
        let is_fine = self.fuzzy.get_mut(pattern).is_none_or(update);
        self.wake();
        is_fine
    }

    /// Queues a request to the client. Returns false if too many are pending.
    pub(super) fn send_request(
        &mut self,
        id: u64,
        message: Message,
        responder: oneshot::Sender<Bytes>,
    ) -> bool {
        self.client_requests.retain(|(_, waiting)| !waiting.is_closed());
        if self.client_requests.len() >= MAX_CLIENT_REQUESTS || !self.control(message) {
            return false;
        }
        self.client_requests.push((id, responder));
        true
    }

    /// Passes a client's response to the waiting request, and returns whether there was one.
    pub(super) fn complete_request(&mut self, id: u64, body: &Bytes) -> bool {
        let Some(at) = self.client_requests.iter().position(|(request_id, _)| *request_id == id)
        else {
            return false;
        };
        // Ignore a send error, which means that the requester has timed out.
        drop(self.client_requests.swap_remove(at).1.send(body.clone()));
        true
    }

    /// Queues a push that is sent ahead of change notifications. Returns false if the queue is
    /// full.
    pub(super) fn control(&mut self, message: Message) -> bool {
        if self.control.len() >= MAX_CONTROL {
            return false;
        }
        self.control.push_back(message);
        self.wake();
        true
    }

    /// Queues a notification that needs no acknowledgment, because the Go SDK sends none for a key that
    /// it does not hold. Drops it rather than take the room of a liveness check.
    pub(super) fn hint(&mut self, key: &GroupKey, tag: u8, id: u64, server_ip: &str) {
        if self.control.len() < MAX_CONTROL / 2 {
            let (kind, object) = config_notification(key, tag, JsonObject::request(Some(id)));
            self.control(push(kind, server_ip, object));
        }
    }

    /// Registers `waker` to be called when there is something to send.
    pub(super) fn wait(&mut self, waker: &Waker) {
        // Replace empty maps to free memory: an emptied `BTreeMap` may keep a node allocated.
        if self.notifications.is_empty() {
            self.notifications = BTreeMap::new();
        }
        if self.sent.is_empty() {
            self.sent = BTreeMap::new();
        }
        match &mut self.waker {
            Some(kept) => kept.clone_from(waker),
            None => self.waker = Some(waker.clone()),
        }
    }

    pub(super) fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    /// Returns the next push, except for large lists. `id` allocates the IDs of pushes that expect an
    /// acknowledgment.
    pub(super) fn next(
        &mut self,
        now: Instant,
        server_ip: &str,
        source: &dyn PushSource,
        mut id: impl FnMut() -> u64,
    ) -> Option<Message> {
        if let Some(message) = self.control.pop_front() {
            return Some(message);
        }
        if self.must_await_acknowledgment() {
            return None;
        }
        while let Some(topic) = self.queue.pop_front() {
            // Skip a notification that was discarded after it was queued.
            let Some(pending) = self.notifications.get(&topic) else { continue };
            if pending.stage != PushStage::Queued {
                continue;
            }
            let tag = pending.tag;
            let id = id();
            let Some((kind, object)) = render(&topic, tag, JsonObject::request(Some(id)), source)
            else {
                self.notifications.remove(&topic);
                continue;
            };
            if let Some(bytes) = object.shared_bytes() {
                self.large_lists.push_back(LargeList { topic, bytes });
                continue;
            }
            self.mark_sent(topic, id, now);
            return Some(push(kind, server_ip, object));
        }
        for (pattern, fuzzy) in &mut self.fuzzy {
            if pattern.0 == Module::Config && source.may_be_behind() && !fuzzy.has_prepared_push() {
                continue;
            }
            if let Some((id, kind, object)) =
                fuzzy.next(&pattern.1, now, &|key| source.exists(key), &mut id)
            {
                self.sent.insert(id, SentPush::Fuzzy(pattern.clone()));
                return Some(push(kind, server_ip, object));
            }
        }
        None
    }

    /// Returns the size of the next large list, if one is ready to be sent.
    pub(super) fn large_list_bytes(&self) -> Option<usize> {
        self.large_lists.front().filter(|_| !self.must_await_acknowledgment()).map(|it| it.bytes)
    }

    /// Returns the push of the next large list. It includes the changes made while the list waited.
    pub(super) fn next_large_list(
        &mut self,
        now: Instant,
        server_ip: &str,
        source: &dyn PushSource,
        id: u64,
    ) -> Option<Message> {
        while let Some(LargeList { topic, .. }) = self.large_lists.pop_front() {
            let request = JsonObject::request(Some(id));
            if let Some((kind, object)) = render(&topic, TENANT_NAMED, request, source) {
                self.mark_sent(topic, id, now);
                return Some(push(kind, server_ip, object));
            }
            self.notifications.remove(&topic);
        }
        None
    }

    fn must_await_acknowledgment(&self) -> bool {
        let is_sent = |pending: &PendingPush| matches!(pending.stage, PushStage::Sent { .. });
        self.one_push_at_a_time && self.notifications.values().any(is_sent)
    }

    fn mark_sent(&mut self, topic: Topic, id: u64, now: Instant) {
        let Some(pending) = self.notifications.get_mut(&topic) else { return };
        pending.stage = PushStage::Sent { id, at: now, again: false, acted: false };
        if let Some(late) = pending.late.take() {
            self.sent.remove(&late);
        }
        self.sent.insert(id, SentPush::Notification(topic));
    }

    /// Returns the notification that a response without a request ID acknowledges. The type must
    /// match, because other responses lack an ID too, such as the one to a `SetupAckRequest`.
    pub(super) fn oldest_in_flight(&self, response: &str) -> Option<u64> {
        let found = self.sent.iter().find(|(_, push)| match push {
            SentPush::Notification(Topic::Config(_)) => response.starts_with("ConfigChangeNotify"),
            SentPush::Notification(Topic::Service(_)) => response.starts_with("NotifySubscriber"),
            SentPush::Fuzzy(_) => false,
        });
        found.map(|(id, _)| *id)
    }

    /// Handles the client's acknowledgment or rejection of a push.
    pub(super) fn acknowledged(&mut self, id: u64, is_success: bool, now: Instant) {
        if self.one_push_at_a_time {
            self.wake();
        }
        if self.detection.is_some_and(|(request_id, _)| request_id == id) {
            if is_success {
                self.detection = None;
            }
            return;
        }
        let key = match self.sent.remove(&id) {
            None => return,
            Some(SentPush::Notification(key)) => key,
            Some(SentPush::Fuzzy(pattern)) => {
                let fuzzy = self.fuzzy.get_mut(&pattern);
                if fuzzy.is_some_and(|fuzzy| fuzzy.acknowledged(is_success, now)) {
                    self.wake();
                }
                return;
            }
        };
        let Some(pending) = self.notifications.get_mut(&key) else { return };
        let may_have_dropped = self.drops_notifications && matches!(key, Topic::Config(_));
        if pending.late == Some(id) {
            pending.late = None;
            if is_success && !may_have_dropped && matches!(pending.stage, PushStage::Waiting { .. })
            {
                self.notifications.remove(&key);
            }
            return;
        }
        let PushStage::Sent { id: sent, again, acted, .. } = pending.stage else { return };
        if sent != id {
            return;
        }
        let is_done =
            acted || !may_have_dropped || pending.acknowledgments + 1 >= MAX_RENOTIFICATIONS;
        if !is_success {
            pending.attempts += 1;
            pending.stage = PushStage::Waiting { until: now + RETRY_STEP * pending.attempts };
        } else if again {
            pending.attempts = 0;
            pending.acknowledgments = 0;
            pending.stage = PushStage::Queued;
            self.queue.push_back(key);
            self.wake();
        } else if is_done {
            self.notifications.remove(&key);
        } else {
            pending.stage = PushStage::Acknowledged {
                until: now + ACT_TIMEOUT * (1 << pending.acknowledgments),
            };
            pending.attempts = 0;
            pending.acknowledgments += 1;
        }
    }

    /// Handles acknowledgment timeouts, retries and liveness checks. `active` is the time of the
    /// client's last activity. Also returns the number of notifications that timed out.
    pub(super) fn check_timeouts(
        &mut self,
        now: Instant,
        active: Instant,
        server_ip: &str,
        id: impl FnOnce() -> u64,
    ) -> (ConnectionHealth, u64) {
        let mut timed_out = 0;
        for (key, pending) in &mut self.notifications {
            match pending.stage {
                PushStage::Sent { id, at, again, .. } if now >= at + ACK_TIMEOUT => {
                    timed_out += 1;
                    // Accept a late acknowledgment only if the key has not changed again.
                    if again {
                        self.sent.remove(&id);
                    } else {
                        pending.late = Some(id);
                    }
                    pending.attempts += 1;
                    pending.stage =
                        PushStage::Waiting { until: now + RETRY_STEP * pending.attempts };
                    if pending.attempts >= MAX_ATTEMPTS {
                        return (
                            ConnectionHealth::Close("change notifications were not acknowledged"),
                            timed_out,
                        );
                    }
                }
                PushStage::Waiting { until } if now >= until => {
                    pending.stage = PushStage::Queued;
                    self.queue.push_back(key.clone());
                }
                PushStage::Queued
                | PushStage::Sent { .. }
                | PushStage::Waiting { .. }
                | PushStage::Acknowledged { .. } => {}
            }
        }
        let mut is_due = !self.queue.is_empty() || self.large_list_bytes().is_some();
        for fuzzy in self.fuzzy.values_mut() {
            let (late, again) = fuzzy.check_timeouts(now);
            if let Some(id) = late {
                timed_out += 1;
                self.sent.remove(&id);
            }
            if fuzzy.is_exhausted() {
                return (
                    ConnectionHealth::Close("fuzzy watch notifications were not acknowledged"),
                    timed_out,
                );
            }
            is_due |= again;
        }
        if is_due {
            self.wake();
        }
        match self.detection {
            Some((_, sent_at)) if active > sent_at => self.detection = None,
            Some((_, sent_at)) if now >= sent_at + DETECTION_TIMEOUT => {
                return (ConnectionHealth::Close("no response to the liveness check"), timed_out);
            }
            None if now >= active + IDLE => {
                let id = id();
                self.detection = Some((id, now));
                let object = JsonObject::request(Some(id)).text("module", "internal");
                if !self.control(push("ClientDetectionRequest", server_ip, object)) {
                    return (ConnectionHealth::Close("the push queue is full"), timed_out);
                }
            }
            Some(_) | None => {}
        }
        (ConnectionHealth::Healthy, timed_out)
    }

    /// Repeats one notification that the client has not acted on, or returns false if there is
    /// none. Sends only one, because some SDKs drop a notification while they act on another.
    pub(super) fn renotify(&mut self, now: Instant) -> bool {
        let is_due = |pending: &PendingPush| matches!(pending.stage, PushStage::Acknowledged { until } if now >= until);
        let Some((topic, pending)) =
            self.notifications.iter_mut().find(|(_, pending)| is_due(pending))
        else {
            return false;
        };
        pending.stage = PushStage::Queued;
        self.queue.push_back(topic.clone());
        self.wake();
        true
    }

    /// Returns whether a notification for the key is queued or unacknowledged.
    pub(super) fn is_pending(&self, key: &GroupKey) -> bool {
        self.notifications
            .get(&Topic::Config(key.clone()))
            .is_some_and(|pending| pending.acknowledgments == 0)
    }

    /// Returns the number of queued or unacknowledged notifications.
    pub(super) fn len(&self) -> usize {
        self.notifications.values().filter(|pending| pending.acknowledgments == 0).count()
    }
}

#[cfg(test)]
mod tests;
