//! One TCP connection of a client: what it said of itself, what it listens to, when it last gave
//! a sign of life. Everything of it ends with the connection.

mod holder;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Waker};

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use quorate_core::key::GroupKey;
use quorate_core::kind::gray::Labels;
use quorate_core::naming::ClientId;
use quorate_core::subscribe::Subscriber;
use quorate_core::watch::{Announcement, ClientMd5, ListenerId, WaiterId};
use quorate_raft::node::Node;
use tokio::sync::Notify;
use tokio::time::{Duration, Instant, timeout};

pub(super) use self::holder::Lost;

use self::holder::Holder;
use super::naming::Services;
use super::outbox::Outbox;
use crate::access::{LastCaller, Origin};
use crate::clock;

/// Keys that one connection may listen to; clients divide more than 3000 among connections.
pub(super) const MAX_WATCHES: usize = 10_000;

/// Clients that forget notices of changes now and then.
const FORGETFUL: [&str; 6] = [
    "Nacos-Go-Client",
    "Nacos-Python-Client",
    "Nacos-CSharp-Client",
    "Nacos-Java-Client:v2.0.0",
    "Nacos-Java-Client:v2.0.1",
    "Nacos-Java-Client:v2.0.2",
];
/// Clients that hear nothing any more while three notices wait for them.
const ONE_BY_ONE: [&str; 1] = ["Nacos-Hyperf-Client"];
/// For the setup that was sent before a request and comes after it.
const SETUP_LIMIT: Duration = Duration::from_millis(300);

/// What a client says when it sets a connection up.
#[derive(Debug, Default)]
pub(super) struct Setup {
    /// Its own idea of its address: what audits and gray releases go by.
    pub(super) client_ip: String,
    pub(super) version: String,
    /// With the name of its application behind it, where it has said one.
    pub(super) of_app: Option<Box<str>>,
    /// The namespace that it works in; it may be none.
    pub(super) namespace: String,
    pub(super) labels: Vec<(String, String)>,
    /// By which gray releases are chosen: its address, and the tag of `app_Vipserver-Tag`.
    pub(super) gray: Labels,
}

impl Setup {
    pub(super) fn app(&self) -> Option<&str> {
        let app = self.labels.iter().find(|(name, _)| name == "AppName");
        app.map(|(_, value)| value.as_str())
    }
}

/// How a setup went.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SetUp {
    First,
    /// It was set up before: nothing has changed.
    Again,
    /// It has ended, or there is no room.
    Refused,
}

/// A connection.
#[derive(Debug)]
pub(super) struct Connection {
    /// `<epoch ms>_<ip>_<port>`
    pub(super) id: String,
    /// The same, as who publishes instances.
    pub(super) client: ClientId,
    pub(super) peer: SocketAddr,
    pub(super) local_port: u16,
    /// Milliseconds since 1970.
    pub(super) created_ms: u64,
    node: Node,
    setup: OnceLock<Setup>,
    no_labels: Labels,
    waiter: OnceLock<WaiterId>,
    /// Tells that it was set up.
    registered: Notify,
    /// Who asks over it.
    holder: Mutex<Holder>,
    pub(super) last_caller: LastCaller,
    /// What it listens to; `None` when it has ended, so that a request that is still under way
    /// registers nothing. Taken before a shard of the index, never by the announcer.
    watches: Mutex<Option<HashMap<GroupKey, ListenerId>>>,
    /// What it has to do with services; `None` when it has ended. Taken before the registry.
    services: Mutex<Option<Services>>,
    /// Taken under a shard of the index, by the announcer.
    pub(super) outbox: Mutex<Outbox>,
    begun: Instant,
    /// Milliseconds after `begun`.
    active_ms: AtomicU64,
    /// Since when there is half a message, and since when an answer is not taken; 0: there is none.
    /// In milliseconds after `begun`, as above.
    half_since_ms: AtomicU64,
    stuck_since_ms: AtomicU64,
    streams: AtomicU32,
    /// The stream that pushes go to; 0: none.
    pushes_to: AtomicU32,
    is_closing: AtomicBool,
    /// It is to come back and say who it is: what it registered stays for a while.
    is_sent_back: AtomicBool,
    /// Whether it was asked for its health before it was set up.
    was_asked: AtomicBool,
    /// Whether its client was let do something that not everybody may.
    was_let: AtomicBool,
    /// Serves it.
    task: AtomicWaker,
}

impl Connection {
    pub(super) fn new(node: Node, (peer, local_port): (SocketAddr, u16)) -> Self {
        let created_ms = clock::unix_ms();
        let id = format!("{created_ms}_{}_{}", peer.ip(), peer.port());
        Self {
            client: ClientId::of_connection(&id),
            id,
            peer,
            local_port,
            created_ms,
            node,
            setup: OnceLock::new(),
            no_labels: Labels::default(),
            waiter: OnceLock::new(),
            registered: Notify::new(),
            holder: Mutex::default(),
            last_caller: LastCaller::default(),
            watches: Mutex::new(Some(HashMap::new())),
            services: Mutex::new(Some(Services::default())),
            outbox: Mutex::default(),
            begun: Instant::now(),
            active_ms: AtomicU64::new(0),
            half_since_ms: AtomicU64::new(0),
            stuck_since_ms: AtomicU64::new(0),
            streams: AtomicU32::new(0),
            pushes_to: AtomicU32::new(0),
            is_closing: AtomicBool::new(false),
            is_sent_back: AtomicBool::new(false),
            was_asked: AtomicBool::new(false),
            was_let: AtomicBool::new(false),
            task: AtomicWaker::new(),
        }
    }

    /// Registers it.
    pub(super) fn set_up(self: &Arc<Self>, setup: Setup) -> SetUp {
        self.touch();
        let watches = self.watches.lock();
        if watches.is_none() {
            return SetUp::Refused;
        }
        if self.waiter.get().is_some() {
            return SetUp::Again;
        }
        let subscriber = Arc::<Self>::clone(self);
        let Some(waiter) = self.node.subscribers().enter(subscriber) else {
            return SetUp::Refused;
        };
        // Under the lock nobody else sets these.
        drop((self.setup.set(setup), self.waiter.set(waiter)));
        {
            let mut outbox = self.outbox.lock();
            outbox.is_forgetful = self.is_of(&FORGETFUL);
            outbox.is_one_by_one = self.is_of(&ONE_BY_ONE);
        }
        self.registered.notify_waiters();
        SetUp::First
    }

    /// Whether its client is one of these, by the beginning of what it calls itself.
    pub(super) fn is_of(&self, clients: &[&str]) -> bool {
        let version = self.setup().map_or("", |setup| &setup.version);
        clients.iter().any(|name| version.starts_with(name))
    }

    /// Whether it is set up, or is so shortly: a client that has opened its stream may ask something
    /// before its setup has come.
    pub(super) async fn is_set_up_soon(&self) -> bool {
        let mut registered = pin!(self.registered.notified());
        registered.as_mut().enable();
        if self.setup().is_some() {
            return true;
        }
        self.streams.load(Ordering::SeqCst) > 0 && timeout(SETUP_LIMIT, registered).await.is_ok()
    }

    /// What was said at the setup; `None` before.
    pub(super) fn setup(&self) -> Option<&Setup> {
        self.waiter.get().and_then(|_| self.setup.get())
    }

    /// Notes that it was asked for its health before it was set up; whether that is not the first time.
    pub(super) fn was_asked_unregistered(&self) -> bool {
        self.was_asked.swap(true, Ordering::Relaxed)
    }

    /// Has it ended by whoever serves it.
    pub(super) fn close(&self) {
        self.is_closing.store(true, Ordering::SeqCst);
        self.task.wake();
    }

    /// Has it ended, so that its client comes back and says who it is.
    pub(super) fn send_back(&self) {
        self.is_sent_back.store(true, Ordering::SeqCst);
        self.close();
    }

    pub(super) fn is_sent_back(&self) -> bool {
        self.is_sent_back.load(Ordering::SeqCst)
    }

    /// Whether it is to end, or has ended.
    pub(super) fn is_closing(&self) -> bool {
        self.is_closing.load(Ordering::SeqCst)
    }

    /// The same for whoever serves it, who is woken when it is to end.
    pub(super) fn poll_closing(&self, context: &Context<'_>) -> bool {
        self.task.register(context.waker());
        self.is_closing()
    }

    /// A sign of life.
    pub(super) fn touch(&self) {
        let now = u64::try_from(self.begun.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.active_ms.fetch_max(now, Ordering::Relaxed);
    }

    /// Notes since when a message has come in part, and whether an answer is not taken, or slowly.
    pub(super) fn note_what_waits(
        &self,
        half_since: Option<Instant>,
        is_stuck: bool,
        is_moving: bool,
    ) {
        let note = |held: &AtomicU64, since: Option<Instant>| {
            let since = since.map_or(0, |since| {
                let since = since.saturating_duration_since(self.begun).as_millis();
                u64::try_from(since).unwrap_or(u64::MAX).max(1)
            });
            if held.load(Ordering::Relaxed) != since {
                held.store(since, Ordering::Relaxed);
            }
        };
        note(&self.half_since_ms, half_since);
        let was_stuck = self.stuck_since_ms.load(Ordering::Relaxed) != 0;
        if !is_stuck || !was_stuck || is_moving {
            note(&self.stuck_since_ms, is_stuck.then(Instant::now));
        }
    }

    /// Whether what it began to say, or what it does not take, has waited for longer than this.
    pub(super) fn keeps_waiting(&self, limit: Duration) -> bool {
        let now = self.begun.elapsed();
        [&self.half_since_ms, &self.stuck_since_ms].into_iter().any(|since| {
            let since = since.load(Ordering::Relaxed);
            since != 0 && now > Duration::from_millis(since) + limit
        })
    }

    /// When it last gave a sign of life, in milliseconds since 1970.
    pub(super) fn active_ms(&self) -> u64 {
        self.created_ms.saturating_add(self.active_ms.load(Ordering::Relaxed))
    }

    pub(super) fn active(&self) -> Instant {
        self.begun + Duration::from_millis(self.active_ms.load(Ordering::Relaxed))
    }

    /// A number for a stream.
    pub(super) fn open_stream(&self) -> u32 {
        self.streams.fetch_add(1, Ordering::SeqCst) + 1
    }

    /// Whether pushes go to this stream: to the first, and to the next when that one is gone.
    pub(super) fn takes_pushes(&self, number: u32) -> bool {
        let taken = self.pushes_to.compare_exchange(0, number, Ordering::SeqCst, Ordering::SeqCst);
        taken.is_ok() || taken == Err(number)
    }

    pub(super) fn close_stream(&self, number: u32) {
        let left = self.pushes_to.compare_exchange(number, 0, Ordering::SeqCst, Ordering::SeqCst);
        if left.is_ok() {
            self.outbox.lock().wake();
        }
    }

    /// Where it comes from.
    pub(super) fn origin(&self) -> Origin<'_> {
        let client = match self.setup() {
            Some(setup) => setup.of_app.as_deref().unwrap_or(&setup.version),
            None => "",
        };
        Origin { address: self.peer.ip(), client, is_here: false }
    }

    /// Notes that its client may do something.
    pub(super) fn note_let(&self) {
        self.was_let.store(true, Ordering::Relaxed);
    }

    /// Whether its client could do nothing for so long.
    pub(super) fn is_strange_for(&self, time: Duration) -> bool {
        !self.was_let.load(Ordering::Relaxed) && self.begun.elapsed() >= time
    }

    /// Listens to a key, or says anew what the client has of it. Compare after this. False when it
    /// is too much.
    pub(super) fn listen(&self, key: &GroupKey, md5: ClientMd5, tag: u8) -> bool {
        let Some(waiter) = self.waiter.get() else { return false };
        let index = self.node.watch_index();
        let mut watches = self.watches.lock();
        let Some(watches) = watches.as_mut() else { return false };
        if let Some(listener) = watches.get(key) {
            index.claim(listener, md5, tag);
            self.outbox.lock().acted(key);
            return true;
        }
        if watches.len() >= MAX_WATCHES {
            return false;
        }
        let Some(listener) = index.listen(key.clone(), md5, tag, *waiter) else { return false };
        watches.insert(key.clone(), listener);
        true
    }

    /// Listens to a key no longer.
    pub(super) fn unlisten(&self, key: &GroupKey) {
        let old = self.watches.lock().as_mut().and_then(|watches| watches.remove(key));
        if let Some(old) = old {
            self.node.watch_index().unlisten(old);
            self.outbox.lock().forget(key);
        }
    }

    pub(super) fn watches(&self) -> usize {
        self.watches.lock().as_ref().map_or(0, HashMap::len)
    }

    /// Works on what it has to do with services; `None` when it has ended.
    pub(super) fn with_services<T>(&self, work: impl FnOnce(&mut Services) -> T) -> Option<T> {
        self.services.lock().as_mut().map(work)
    }

    /// Takes all of it, and lets nothing be added.
    pub(super) fn end_services(&self) -> Option<Services> {
        self.services.lock().take()
    }

    /// Frees all that it holds, when the connection is gone.
    pub(super) fn end(&self) {
        let watches = self.watches.lock().take();
        for listener in watches.into_iter().flat_map(HashMap::into_values) {
            self.node.watch_index().unlisten(listener);
        }
        if let Some(waiter) = self.waiter.get() {
            self.node.subscribers().leave(*waiter);
        }
        self.close();
    }
}

impl Subscriber for Connection {
    fn changed(&self, change: &Arc<Announcement>, tag: u8) -> Option<Waker> {
        self.outbox.lock().changed(&change.key, tag)
    }

    fn has_heard(&self, key: &GroupKey) -> bool {
        !self.outbox.lock().is_waiting(key)
    }

    fn labels(&self) -> &Labels {
        self.setup.get().map_or(&self.no_labels, |setup| &setup.gray)
    }
}
