//! What one connection is still to be told: bounded, each key at most once, at most one notice of
//! a key under way. A lost acknowledgement is tried again, later and later.
//!
//! An acknowledgement does not say that a client has acted: those for Go, Python and C# forget
//! a notice that comes while they listen or read. One that neither listens to the key again nor
//! reads it is told again.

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

/// For an acknowledgement of a notice.
const NOTICE_LIMIT: Duration = Duration::from_secs(3);
/// For an acknowledgement of "are you there?".
const DETECTION_LIMIT: Duration = Duration::from_secs(5);
/// Without a sign of life, before it is asked for.
const IDLE: Duration = Duration::from_secs(20);
/// The first retry comes after this, each further one after as much more.
const RETRY_STEP: Duration = Duration::from_secs(2);
/// For a client to act on a notice; twice as long after each further one.
const ACT_LIMIT: Duration = Duration::from_secs(1);
/// Notices of one change that a client may take without acting.
const MAX_TOLD: u32 = 3;
/// Notices of one key without an acknowledgement before the connection is given up.
const MAX_TRIES: u32 = 50;
/// Other pushes that may wait: a client that takes none is given up.
const MAX_CONTROL: usize = 16;
/// Questions that may wait for their answers.
const MAX_QUESTIONS: usize = 16;

/// How a client named the public namespace, which notices must repeat.
pub(super) const TENANT_ABSENT: u8 = 0;
/// It named a namespace, whichever.
pub(super) const TENANT_NAMED: u8 = 1;

#[derive(Debug)]
struct Notice {
    tag: u8,
    tries: u32,
    /// How often this change was acknowledged.
    told: u32,
    stage: PushStage,
    /// Of a push that was not acknowledged in time: it may be still.
    late: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PushStage {
    Queued,
    /// `again`: the key changed meanwhile. `acted`: the client did what it does when it hears.
    Sent {
        id: u64,
        at: Instant,
        again: bool,
        acted: bool,
    },
    /// Not acknowledged: to be tried again.
    Waiting {
        until: Instant,
    },
    /// Acknowledged: told again, unless the client acts.
    Told {
        until: Instant,
    },
}

/// What a push says is looked up when it goes out.
pub(super) trait Facts {
    /// Whether a configuration or a service is there.
    fn exists(&self, topic: &Topic) -> bool;
    /// The list of a service for this client; `None` when it wants none.
    fn info(&self, service: &ServiceKey) -> Option<Bytes>;
}

/// A pattern, as the client wrote it.
pub(super) type Watched = (Module, Arc<str>);

/// What an acknowledgement is of.
#[derive(Debug)]
enum SentPush {
    Notice(Topic),
    Matching(Watched),
}

/// What a look at a connection said.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Fine,
    /// It is to be closed, and why.
    GiveUp(&'static str),
}

/// The waiting pushes of one connection.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    /// Whether the client is one that forgets notices.
    pub(super) is_forgetful: bool,
    /// Whether it takes one notice at a time.
    pub(super) is_one_by_one: bool,
    control: VecDeque<Message>,
    queue: VecDeque<Topic>,
    // Trees: mostly there is one or none, and these hash nothing.
    notices: BTreeMap<Topic, Notice>,
    sent: BTreeMap<u64, SentPush>,
    matching: BTreeMap<Watched, Matching>,
    /// What the client was asked, and who waits for the answer.
    questions: Vec<(u64, oneshot::Sender<Bytes>)>,
    detection: Option<(u64, Instant)>,
    /// Of the stream that takes what is here.
    waker: Option<Waker>,
}

impl Outbox {
    /// A key changed. Gives whom to wake.
    pub(super) fn changed(&mut self, key: &GroupKey, tag: u8) -> Option<Waker> {
        self.note(Topic::Config(key.clone()), tag)
    }

    /// A service changed. Gives whom to wake.
    pub(super) fn service_changed(&mut self, service: &ServiceKey) -> Option<Waker> {
        self.note(Topic::Service(service.clone()), TENANT_NAMED)
    }

    fn note(&mut self, topic: Topic, tag: u8) -> Option<Waker> {
        match self.notices.get_mut(&topic) {
            Some(Notice { stage: PushStage::Sent { again, .. }, told, tries, .. }) => {
                (*again, *told, *tries) = (true, 0, 0);
                None
            }
            // What is new does not wait for the next try of what was not taken.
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

    /// The client listens to a key again, or reads it: it has what it was told of. Whether there was a notice.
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

    /// Forgets what is not sent of a key that nobody listens to any more.
    pub(super) fn forget(&mut self, key: &GroupKey) {
        if let Some(notice) = self.notices.remove(&Topic::Config(key.clone())) {
            let sent = if let PushStage::Sent { id, .. } = notice.stage { Some(id) } else { None };
            sent.iter().chain(&notice.late).for_each(|id| drop(self.sent.remove(id)));
        }
    }

    /// The client watches a pattern and says what it knows of it; what was to be told before is
    /// forgotten, but for what is under way to it.
    pub(super) fn watch(&mut self, pattern: &Watched, mut known: BTreeSet<Topic>, is_first: bool) {
        if let Some(before) = self.unwatch(pattern) {
            known.extend(before.under_way().cloned());
        }
        self.matching.insert(pattern.clone(), Matching::new(pattern.0, known, is_first));
    }

    /// The client watches a pattern no longer.
    pub(super) fn unwatch(&mut self, pattern: &Watched) -> Option<Matching> {
        let before = self.matching.remove(pattern)?;
        if let Some(id) = before.sent() {
            self.sent.remove(&id);
        }
        Some(before)
    }

    /// Something happened to what matches a pattern, of which `note` takes notice. False when that was too much:
    /// the pattern is to be compared anew.
    pub(super) fn matched(
        &mut self,
        pattern: &Watched,
        note: impl FnOnce(&mut Matching) -> bool,
    ) -> bool {
        let is_fine = self.matching.get_mut(pattern).is_none_or(note);
        self.wake();
        is_fine
    }

    /// Asks the client something; false when too much waits.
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

    /// Hands an answer to who waits for it; true when somebody did.
    pub(super) fn answered(&mut self, id: u64, body: &Bytes) -> bool {
        let Some(at) = self.questions.iter().position(|(asked, _)| *asked == id) else {
            return false;
        };
        // Who asked may have gone.
        drop(self.questions.swap_remove(at).1.send(body.clone()));
        true
    }

    /// Another push; false when too many wait.
    pub(super) fn control(&mut self, message: Message) -> bool {
        if self.control.len() >= MAX_CONTROL {
            return false;
        }
        self.control.push_back(message);
        self.wake();
        true
    }

    /// Nothing goes out until `waker` is used.
    pub(super) fn wait(&mut self, waker: &Waker) {
        // An empty tree may still hold room for eleven.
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

    /// What goes next. `id` numbers pushes that are acknowledged.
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
            // One that was forgotten meanwhile is passed over.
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

    /// The client acknowledged a push, or refused it.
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

    /// Looks at the clock: what was not acknowledged, whether it is there at all. `active` is
    /// when the client last gave a sign of life. Gives how many notices were lost, too.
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
                    // A late acknowledgement is of no use when the key changed meanwhile.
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

    /// Tells one change again to a client that did not act; false when there is none. One at a time,
    /// for a client that loses notices loses them while it acts on another.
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

    /// Whether a notice of a key waits or is not acknowledged.
    pub(super) fn is_waiting(&self, key: &GroupKey) -> bool {
        self.notices.get(&Topic::Config(key.clone())).is_some_and(|notice| notice.told == 0)
    }

    /// Notices that wait or are not acknowledged.
    pub(super) fn len(&self) -> usize {
        self.notices.values().filter(|notice| notice.told == 0).count()
    }
}

/// Type and fields of a notice; `None` when there is nothing to say any more.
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
