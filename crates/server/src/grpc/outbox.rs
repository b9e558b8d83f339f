//! The bounded queue of pending pushes of one connection. Each key is queued at most once and has
//! at most one notification in flight. Unacknowledged notifications are retried with increasing
//! delays.
//!
//! An acknowledgment does not prove that the client acted: the Go, Python and C# SDKs drop a
//! notification that arrives while they listen or read. A client that neither listens to the key
//! again nor reads it is notified again.

pub(super) mod matching;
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

use self::matching::Matching;
use self::topic::{Module, Topic};

use super::http2::Message;
use super::wire::{Object, push};

/// Timeout for the acknowledgment of a notification.
const NOTICE_LIMIT: Duration = Duration::from_secs(3);
/// Timeout for the response to a liveness check (`ClientDetectionRequest`).
const DETECTION_LIMIT: Duration = Duration::from_secs(5);
/// Idle time after which a liveness check is sent.
const IDLE: Duration = Duration::from_secs(20);
/// Delay of the first retry. Each further retry waits this much longer.
const RETRY_STEP: Duration = Duration::from_secs(2);
/// Time for a client to act on a notification. It doubles with each repetition.
const ACT_LIMIT: Duration = Duration::from_secs(1);
/// Maximum number of notifications of one change to a client that acknowledges but does not act.
const MAX_TOLD: u32 = 3;
/// Maximum number of unacknowledged notifications of a key before the connection is closed.
const MAX_TRIES: u32 = 50;
/// Maximum number of queued control pushes. A client that reads none of them is disconnected.
const MAX_CONTROL: usize = 16;
/// Maximum number of requests to the client that await a response.
const MAX_QUESTIONS: usize = 16;

/// The client omitted the namespace to mean `public`, so notifications must omit it too.
pub(super) const TENANT_ABSENT: u8 = 0;
/// The client sent a namespace.
pub(super) const TENANT_NAMED: u8 = 1;

#[derive(Debug)]
struct Notice {
    tag: u8,
    tries: u32,
    /// Number of times that this change has been acknowledged.
    told: u32,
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
    /// Not acknowledged, and waiting for a retry.
    Waiting {
        until: Instant,
    },
    /// Acknowledged. The notification is repeated unless the client acts first.
    Told {
        until: Instant,
    },
}

/// The source of a push's content, which is read when the push is sent.
pub(super) trait Facts {
    /// Returns whether a config or service exists.
    fn exists(&self, topic: &Topic) -> bool;
    /// Returns a service's instance list for this client, or `None` if it is not subscribed.
    fn info(&self, service: &ServiceKey) -> Option<Bytes>;
}

/// A fuzzy watch pattern, as the client sent it.
pub(super) type Watched = (Module, Arc<str>);

/// The subject of an in-flight push.
#[derive(Debug)]
enum SentPush {
    Notice(Topic),
    Matching(Watched),
}

/// The result of checking a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Fine,
    /// The connection must be closed for the given reason.
    GiveUp(&'static str),
}

/// The pending pushes of one connection.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    /// Whether the client's SDK may drop notifications.
    pub(super) is_forgetful: bool,
    /// Whether the client accepts only one notification at a time.
    pub(super) is_one_by_one: bool,
    control: VecDeque<Message>,
    queue: VecDeque<Topic>,
    // B-trees avoid hashing, and these maps usually have at most one entry.
    notices: BTreeMap<Topic, Notice>,
    sent: BTreeMap<u64, SentPush>,
    matching: BTreeMap<Watched, Matching>,
    /// Requests to the client, each with the channel that awaits its response.
    questions: Vec<(u64, oneshot::Sender<Bytes>)>,
    detection: Option<(u64, Instant)>,
    /// Wakes the stream that sends the pushes.
    waker: Option<Waker>,
}

impl Outbox {
    /// Queues a notification for a changed config. Returns the waker to call.
    pub(super) fn changed(&mut self, key: &GroupKey, tag: u8) -> Option<Waker> {
        self.note(Topic::Config(key.clone()), tag)
    }

    /// Queues a notification for a changed service. Returns the waker to call.
    pub(super) fn service_changed(&mut self, service: &ServiceKey) -> Option<Waker> {
        self.note(Topic::Service(service.clone()), TENANT_NAMED)
    }

    fn note(&mut self, topic: Topic, tag: u8) -> Option<Waker> {
        match self.notices.get_mut(&topic) {
            Some(Notice { stage: PushStage::Sent { again, .. }, told, tries, .. }) => {
                (*again, *told, *tries) = (true, 0, 0);
                None
            }
            // A new change is sent immediately instead of waiting for the retry of an earlier one.
            Some(notice) => {
                (notice.told, notice.tries) = (0, 0);
                if notice.stage == PushStage::Queued {
                    return None;
                }
                notice.stage = PushStage::Queued;
                self.queue.push_back(topic);
                self.waker.take()
            }
            None => {
                let notice =
                    Notice { tag, tries: 0, told: 0, stage: PushStage::Queued, late: None };
                self.notices.insert(topic.clone(), notice);
                self.queue.push_back(topic);
                self.waker.take()
            }
        }
    }

    /// Records that the client read a key or listened to it again, so it has the change. Returns
    /// whether a notification was pending.
    pub(super) fn acted(&mut self, key: &GroupKey) -> bool {
        if self.notices.is_empty() {
            return false;
        }
        let topic = Topic::Config(key.clone());
        match self.notices.get_mut(&topic) {
            Some(Notice { stage: PushStage::Sent { acted, .. }, .. }) => *acted = true,
            Some(notice) if notice.told > 0 => drop(self.notices.remove(&topic)),
            Some(_) => {}
            None => return false,
        }
        true
    }

    /// Discards the pending notification for a key that the client no longer listens to.
    pub(super) fn forget(&mut self, key: &GroupKey) {
        if let Some(notice) = self.notices.remove(&Topic::Config(key.clone())) {
            let sent = if let PushStage::Sent { id, .. } = notice.stage { Some(id) } else { None };
            sent.iter().chain(&notice.late).for_each(|id| drop(self.sent.remove(id)));
        }
    }

    /// Starts a fuzzy watch with the keys that the client knows. Discards the pattern's queued
    /// pushes, but treats the keys in flight as known.
    pub(super) fn watch(&mut self, pattern: &Watched, mut known: BTreeSet<Topic>, is_first: bool) {
        if let Some(before) = self.unwatch(pattern) {
            known.extend(before.under_way().cloned());
        }
        self.matching.insert(pattern.clone(), Matching::new(pattern.0, known, is_first));
    }

    /// Ends a fuzzy watch.
    pub(super) fn unwatch(&mut self, pattern: &Watched) -> Option<Matching> {
        let before = self.matching.remove(pattern)?;
        if let Some(id) = before.sent() {
            self.sent.remove(&id);
        }
        Some(before)
    }

    /// Applies `note` to a pattern's state. Returns false if too many keys are queued and the
    /// pattern needs a full comparison.
    pub(super) fn matched(
        &mut self,
        pattern: &Watched,
        note: impl FnOnce(&mut Matching) -> bool,
    ) -> bool {
        let is_fine = self.matching.get_mut(pattern).is_none_or(note);
        self.wake();
        is_fine
    }

    /// Queues a request to the client. Returns false if too many are pending.
    pub(super) fn ask(
        &mut self,
        id: u64,
        message: Message,
        answer: oneshot::Sender<Bytes>,
    ) -> bool {
        self.questions.retain(|(_, waiting)| !waiting.is_closed());
        if self.questions.len() >= MAX_QUESTIONS || !self.control(message) {
            return false;
        }
        self.questions.push((id, answer));
        true
    }

    /// Passes a client's response to the waiting request, and returns whether there was one.
    pub(super) fn answered(&mut self, id: u64, body: &Bytes) -> bool {
        let Some(at) = self.questions.iter().position(|(asked, _)| *asked == id) else {
            return false;
        };
        // The requester may have timed out.
        drop(self.questions.swap_remove(at).1.send(body.clone()));
        true
    }

    /// Queues a control push. Returns false if the queue is full.
    pub(super) fn control(&mut self, message: Message) -> bool {
        if self.control.len() >= MAX_CONTROL {
            return false;
        }
        self.control.push_back(message);
        self.wake();
        true
    }

    /// Registers `waker` to be called when there is something to send.
    pub(super) fn wait(&mut self, waker: &Waker) {
        // An empty B-tree may still hold a node for eleven entries, so free it.
        if self.notices.is_empty() {
            self.notices = BTreeMap::new();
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

    /// Returns the next push. `id` allocates the IDs of pushes that expect an acknowledgment.
    pub(super) fn next(
        &mut self,
        now: Instant,
        server_ip: &str,
        facts: &dyn Facts,
        mut id: impl FnMut() -> u64,
    ) -> Option<Message> {
        if let Some(message) = self.control.pop_front() {
            return Some(message);
        }
        let is_sent = |notice: &Notice| matches!(notice.stage, PushStage::Sent { .. });
        if self.is_one_by_one && self.notices.values().any(is_sent) {
            return None;
        }
        while let Some(topic) = self.queue.pop_front() {
            // Skip a notification that was discarded after it was queued.
            let Some(notice) = self.notices.get_mut(&topic) else { continue };
            if notice.stage != PushStage::Queued {
                continue;
            }
            let (tag, id) = (notice.tag, id());
            let Some((kind, object)) = written(&topic, tag, Object::request(Some(id)), facts)
            else {
                self.notices.remove(&topic);
                continue;
            };
            notice.stage = PushStage::Sent { id, at: now, again: false, acted: false };
            if let Some(late) = notice.late.take() {
                self.sent.remove(&late);
            }
            self.sent.insert(id, SentPush::Notice(topic));
            return Some(push(kind, server_ip, object));
        }
        for (pattern, matching) in &mut self.matching {
            if let Some((id, kind, object)) =
                matching.next(&pattern.1, now, &|key| facts.exists(key), &mut id)
            {
                self.sent.insert(id, SentPush::Matching(pattern.clone()));
                return Some(push(kind, server_ip, object));
            }
        }
        None
    }

    /// Handles the client's acknowledgment or rejection of a push.
    pub(super) fn acknowledged(&mut self, id: u64, is_success: bool, now: Instant) {
        if self.is_one_by_one {
            self.wake();
        }
        if self.detection.is_some_and(|(asked, _)| asked == id) {
            if is_success {
                self.detection = None;
            }
            return;
        }
        let key = match self.sent.remove(&id) {
            None => return,
            Some(SentPush::Notice(key)) => key,
            Some(SentPush::Matching(pattern)) => {
                let matching = self.matching.get_mut(&pattern);
                if matching.is_some_and(|matching| matching.acknowledged(is_success, now)) {
                    self.wake();
                }
                return;
            }
        };
        let Some(notice) = self.notices.get_mut(&key) else { return };
        if notice.late == Some(id) {
            notice.late = None;
            if is_success && matches!(notice.stage, PushStage::Waiting { .. }) {
                self.notices.remove(&key);
            }
            return;
        }
        let PushStage::Sent { id: sent, again, acted, .. } = notice.stage else { return };
        if sent != id {
            return;
        }
        let may_have_forgotten = self.is_forgetful && matches!(key, Topic::Config(_));
        let is_done = acted || !may_have_forgotten || notice.told + 1 >= MAX_TOLD;
        if !is_success {
            notice.tries += 1;
            notice.stage = PushStage::Waiting { until: now + RETRY_STEP * notice.tries };
        } else if again {
            (notice.tries, notice.told, notice.stage) = (0, 0, PushStage::Queued);
            self.queue.push_back(key);
            self.wake();
        } else if is_done {
            self.notices.remove(&key);
        } else {
            notice.stage = PushStage::Told { until: now + ACT_LIMIT * (1 << notice.told) };
            (notice.tries, notice.told) = (0, notice.told + 1);
        }
    }

    /// Handles acknowledgment timeouts, retries and liveness checks. `active` is the time of the
    /// client's last activity. Also returns the number of notifications that timed out.
    pub(super) fn look(
        &mut self,
        now: Instant,
        active: Instant,
        server_ip: &str,
        id: impl FnOnce() -> u64,
    ) -> (Verdict, u64) {
        let mut lost = 0;
        for (key, notice) in &mut self.notices {
            match notice.stage {
                PushStage::Sent { id, at, again, .. } if now >= at + NOTICE_LIMIT => {
                    lost += 1;
                    // A late acknowledgment is useless if the key has changed since.
                    if again {
                        self.sent.remove(&id);
                    } else {
                        notice.late = Some(id);
                    }
                    notice.tries += 1;
                    notice.stage = PushStage::Waiting { until: now + RETRY_STEP * notice.tries };
                    if notice.tries >= MAX_TRIES {
                        return (
                            Verdict::GiveUp("change notifications were not acknowledged"),
                            lost,
                        );
                    }
                }
                PushStage::Waiting { until } if now >= until => {
                    notice.stage = PushStage::Queued;
                    self.queue.push_back(key.clone());
                }
                PushStage::Queued
                | PushStage::Sent { .. }
                | PushStage::Waiting { .. }
                | PushStage::Told { .. } => {}
            }
        }
        let mut is_due = !self.queue.is_empty();
        for matching in self.matching.values_mut() {
            let (late, again) = matching.look(now);
            if let Some(id) = late {
                lost += 1;
                self.sent.remove(&id);
            }
            if matching.is_hopeless() {
                return (Verdict::GiveUp("fuzzy watch notifications were not acknowledged"), lost);
            }
            is_due |= again;
        }
        if is_due {
            self.wake();
        }
        match self.detection {
            Some((_, asked)) if active > asked => self.detection = None,
            Some((_, asked)) if now >= asked + DETECTION_LIMIT => {
                return (Verdict::GiveUp("no response to the liveness check"), lost);
            }
            None if now >= active + IDLE => {
                let id = id();
                self.detection = Some((id, now));
                let object = Object::request(Some(id)).text("module", "internal");
                if !self.control(push("ClientDetectionRequest", server_ip, object)) {
                    return (Verdict::GiveUp("the push queue is full"), lost);
                }
            }
            Some(_) | None => {}
        }
        (Verdict::Fine, lost)
    }

    /// Repeats one notification that the client has not acted on, or returns false if there is
    /// none. Sends only one at a time, because these clients drop notifications while they act on
    /// another.
    pub(super) fn tell_again(&mut self, now: Instant) -> bool {
        let is_due =
            |notice: &Notice| matches!(notice.stage, PushStage::Told { until } if now >= until);
        let Some((topic, notice)) = self.notices.iter_mut().find(|(_, notice)| is_due(notice))
        else {
            return false;
        };
        notice.stage = PushStage::Queued;
        self.queue.push_back(topic.clone());
        self.wake();
        true
    }

    /// Returns whether a notification for the key is queued or unacknowledged.
    pub(super) fn is_waiting(&self, key: &GroupKey) -> bool {
        self.notices.get(&Topic::Config(key.clone())).is_some_and(|notice| notice.told == 0)
    }

    /// Returns the number of queued or unacknowledged notifications.
    pub(super) fn len(&self) -> usize {
        self.notices.values().filter(|notice| notice.told == 0).count()
    }
}

/// Returns the type and fields of a notification, or `None` if it is no longer needed.
fn written(
    topic: &Topic,
    tag: u8,
    object: Object,
    facts: &dyn Facts,
) -> Option<(&'static str, Object)> {
    match topic {
        Topic::Config(key) => {
            let object = object.text("dataId", key.data_id()).text("group", key.group());
            let object = match tag {
                TENANT_ABSENT => object,
                _ => object.text("tenant", key.namespace()),
            };
            Some(("ConfigChangeNotifyRequest", object.text("module", "config")))
        }
        Topic::Service(service) => {
            let object = object.shared("serviceInfo", &facts.info(service)?);
            Some(("NotifySubscriberRequest", object.text("module", "naming")))
        }
    }
}

#[cfg(test)]
mod tests;
