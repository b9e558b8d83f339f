//! The state of one client's TCP connection: its setup, its listeners and its last activity. All of
//! it is removed when the connection closes.

mod auth;
mod close_reason;
mod id;
mod identity;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Waker};

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use quorate_core::capacity::{CapacityPool, Tenant};
use quorate_core::content::Md5;
use quorate_core::key::GroupKey;
use quorate_core::model::gray::ClientLabels;
use quorate_core::naming::{ClientId, RegistryTime};
use quorate_core::subscribe::Subscriber;
use quorate_core::time::to_millis;
use quorate_core::watch::{ClientMd5, ListenerId, Notification, WaiterId};
use quorate_raft::node::Node;
use tokio::sync::Notify;
use tokio::time::{Duration, Instant, timeout};

use self::auth::ConnectionAuth;
pub(super) use self::auth::RevokedResource;
pub(super) use self::close_reason::CloseReason;
use super::connection_services::ConnectionServices;
use super::outbox::Outbox;
use super::payload::GrpcError;
use crate::api::state::App;
use crate::auth::{LastCaller, RequestOrigin};
use crate::domain::clients::model::connection_history::ConnectionHistory;
use crate::domain::clients::usage::ReadVersion;
use crate::domain::config::long_poll::listener_bytes;
use crate::platform::clock;

/// SDKs that sometimes acknowledge a change notification but discard it. They are notified again if
/// they do not act on it.
const DROPS_NOTIFICATIONS: [&str; 6] = [
    "Nacos-Go-Client",
    "Nacos-Python-Client",
    "Nacos-CSharp-Client",
    "Nacos-Java-Client:v2.0.0",
    "Nacos-Java-Client:v2.0.1",
    "Nacos-Java-Client:v2.0.2",
];
/// Number of reads of the same large content after which a client is asked to confirm it. The limit
/// keeps a client that computes another MD5 from reading forever.
const MAX_CONFIRMATION_REQUESTS: u32 = 3;
/// SDKs that stop receiving while three notifications are pending. They get one at a time.
const ONE_PUSH_AT_A_TIME: [&str; 1] = ["Nacos-Hyperf-Client"];
/// Maximum time that a request waits for its connection's setup message.
const SETUP_WAIT: Duration = Duration::from_millis(300);

/// The client information from `ConnectionSetupRequest`.
#[derive(Debug, Default)]
pub(super) struct Setup {
    /// The address that the client reports. It selects gray releases. While access control is off,
    /// it is also stored in the config history as the author's address.
    pub(super) client_ip: String,
    pub(super) version: String,
    /// The SDK version followed by the application name. `None` if the client sent no application
    /// name.
    pub(super) version_and_app: Option<Box<str>>,
    /// The client's namespace, which may be empty.
    pub(super) namespace: String,
    pub(super) labels: Vec<(String, String)>,
    /// The labels that select a gray release: the address, the tag in `app_Vipserver-Tag`, and
    /// those that label expressions match.
    pub(super) gray: ClientLabels,
}

impl Setup {
    pub(super) fn app(&self) -> Option<&str> {
        let app = self.labels.iter().find(|(name, _)| name == "AppName");
        app.map(|(_, value)| value.as_str())
    }
}

/// The result of a setup request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SetupResult {
    First,
    /// The connection was already set up, and nothing changed.
    Repeated,
    /// The connection is closed, or a limit is reached.
    Rejected,
}

/// A client connection.
#[derive(Debug)]
pub(super) struct Connection {
    /// The connection ID, which is unique in the cluster.
    pub(super) id: String,
    /// The ID under which the instance registry stores this connection's instances.
    pub(super) client: ClientId,
    pub(super) peer: SocketAddr,
    pub(super) local_port: u16,
    /// The time at which the connection was accepted, in Unix milliseconds.
    pub(super) created_ms: u64,
    node: Node,
    listener_memory: Arc<CapacityPool>,
    setup: OnceLock<Setup>,
    /// The application name from a request header. Some SDKs omit it from a naming setup.
    header_application: OnceLock<String>,
    no_labels: ClientLabels,
    waiter: OnceLock<WaiterId>,
    /// Signaled when the setup completes.
    registered: Notify,
    /// A leaf lock.
    pub(super) history: ConnectionHistory,
    auth: Mutex<ConnectionAuth>,
    pub(super) last_caller: LastCaller,
    /// The config listeners. `None` after the connection has closed, so that an in-flight request
    /// registers nothing. Lock order: before a shard of the watch index. The notification
    /// dispatcher never takes this lock.
    watches: Mutex<Option<HashMap<GroupKey, ListenerId>>>,
    /// The registrations and subscriptions, or `None` after the connection has closed. Lock order:
    /// before the registry.
    services: Mutex<Option<ConnectionServices>>,
    /// The pushes that are queued for the client or await its acknowledgment. Lock order: the
    /// notification dispatcher takes this lock while it holds a shard of the watch index.
    pub(super) outbox: Mutex<Outbox>,
    pub(super) opened_at: Instant,
    /// The same moment in the order of registrations.
    pub(super) connected_at: RegistryTime,
    close_reason: OnceLock<CloseReason>,
    /// The ID of the first history entry that the listener repair has yet to check.
    pub(super) next_hint: AtomicU64,
    /// Time of the last activity, in milliseconds after `opened_at`.
    active_ms: AtomicU64,
    /// The same for the last request, which unlike the reply to a push shows that the client uses
    /// this connection.
    request_ms: AtomicU64,
    /// The time at which a partly received message began (this field), and the time at which
    /// sending a response stalled (the next field). Both are in milliseconds after `opened_at`, and
    /// 0 if there is no such message or response.
    incomplete_since_ms: AtomicU64,
    stalled_since_ms: AtomicU64,
    streams: AtomicU32,
    /// The number of the stream that receives pushes, or 0 if there is none.
    push_stream: AtomicU32,
    is_closing: AtomicBool,
    /// Whether a `HealthCheckRequest` arrived before the client's setup request.
    had_early_health_check: AtomicBool,
    /// Wakes the task that serves the connection.
    task: AtomicWaker,
}

impl Connection {
    pub(super) fn new(app: &App, peer: SocketAddr, local_port: u16) -> Self {
        let created_ms = clock::unix_ms();
        let members: Vec<_> = app.node.members().into_iter().map(|(id, _)| id).collect();
        let id = id::new(created_ms, peer, app.node.id(), &members);
        Self {
            client: ClientId::for_connection(&id),
            history: ConnectionHistory::new(&app.client_activity.signatures, &id),
            id,
            peer,
            local_port,
            created_ms,
            node: app.node.clone(),
            listener_memory: Arc::clone(&app.limits.listeners.memory),
            setup: OnceLock::new(),
            header_application: OnceLock::new(),
            no_labels: ClientLabels::default(),
            waiter: OnceLock::new(),
            registered: Notify::new(),
            auth: Mutex::default(),
            last_caller: LastCaller::default(),
            watches: Mutex::new(Some(HashMap::new())),
            services: Mutex::new(Some(ConnectionServices::default())),
            outbox: Mutex::default(),
            opened_at: Instant::now(),
            connected_at: app.node.naming().time(),
            close_reason: OnceLock::new(),
            next_hint: AtomicU64::new(0),
            active_ms: AtomicU64::new(0),
            request_ms: AtomicU64::new(0),
            incomplete_since_ms: AtomicU64::new(0),
            stalled_since_ms: AtomicU64::new(0),
            streams: AtomicU32::new(0),
            push_stream: AtomicU32::new(0),
            is_closing: AtomicBool::new(false),
            had_early_health_check: AtomicBool::new(false),
            task: AtomicWaker::new(),
        }
    }

    /// Stores the client's setup and registers the connection for config notifications.
    pub(super) fn set_up(self: &Arc<Self>, setup: Setup) -> SetupResult {
        self.touch();
        let watches = self.watches.lock();
        if watches.is_none() {
            return SetupResult::Rejected;
        }
        if self.waiter.get().is_some() {
            return SetupResult::Repeated;
        }
        let subscriber = Arc::<Self>::clone(self);
        let Some(waiter) = self.node.subscribers().register(subscriber) else {
            return SetupResult::Rejected;
        };
        // Neither `set` can fail: only this function sets the two fields, and it holds the
        // `watches` lock.
        drop((self.setup.set(setup), self.waiter.set(waiter)));
        {
            let mut outbox = self.outbox.lock();
            outbox.drops_notifications = self.is_client(&DROPS_NOTIFICATIONS);
            outbox.one_push_at_a_time = self.is_client(&ONE_PUSH_AT_A_TIME);
        }
        self.registered.notify_waiters();
        SetupResult::First
    }

    /// Returns whether the client's version string starts with one of the given prefixes.
    pub(super) fn is_client(&self, clients: &[&str]) -> bool {
        let version = self.setup().map_or("", |setup| &setup.version);
        clients.iter().any(|name| version.starts_with(name))
    }

    /// Returns whether the connection is set up, waiting briefly if needed. A client that has
    /// opened its stream may send a request that overtakes its setup.
    pub(super) async fn wait_for_setup(&self) -> bool {
        let mut registered = pin!(self.registered.notified());
        registered.as_mut().enable();
        if self.setup().is_some() {
            return true;
        }
        self.streams.load(Ordering::SeqCst) > 0 && timeout(SETUP_WAIT, registered).await.is_ok()
    }

    /// Returns the data of the client's setup request, or `None` until that request has been
    /// accepted.
    pub(super) fn setup(&self) -> Option<&Setup> {
        self.waiter.get().and_then(|_| self.setup.get())
    }

    /// Records a `HealthCheckRequest` that arrived before the setup request. Returns true if this
    /// has happened before on this connection.
    pub(super) fn record_early_health_check(&self) -> bool {
        self.had_early_health_check.swap(true, Ordering::Relaxed)
    }

    /// Tells the serving task to close the connection.
    pub(super) fn close(&self) {
        self.is_closing.store(true, Ordering::SeqCst);
        self.task.wake();
    }

    /// Returns whether the connection is closing or closed.
    pub(super) fn is_closing(&self) -> bool {
        self.is_closing.load(Ordering::SeqCst)
    }

    /// Like [`Self::is_closing`], and registers the serving task to be woken on close.
    pub(super) fn poll_closing(&self, context: &Context<'_>) -> bool {
        self.task.register(context.waker());
        self.is_closing()
    }

    /// Records activity from the client.
    pub(super) fn touch(&self) {
        let now = to_millis(self.opened_at.elapsed());
        self.active_ms.fetch_max(now, Ordering::Relaxed);
    }

    /// Records a request from the client.
    pub(super) fn record_request(&self) {
        self.touch();
        self.request_ms.store(self.active_ms.load(Ordering::Relaxed), Ordering::Relaxed);
    }

    pub(super) fn last_request(&self) -> Instant {
        self.opened_at + Duration::from_millis(self.request_ms.load(Ordering::Relaxed))
    }

    /// Updates the timestamps that [`Self::is_stalled_for`] checks. `incomplete_since` is when a
    /// partly received message began, if there is one. `is_stalled` means that response data is
    /// waiting to be sent. `is_moving` means that some of it was sent, which restarts the stall
    /// timer.
    pub(super) fn record_progress(
        &self,
        incomplete_since: Option<Instant>,
        is_stalled: bool,
        is_moving: bool,
    ) {
        let store = |stored: &AtomicU64, since: Option<Instant>| {
            let since = since.map_or(0, |since| {
                let since = since.saturating_duration_since(self.opened_at);
                to_millis(since).max(1)
            });
            if stored.load(Ordering::Relaxed) != since {
                stored.store(since, Ordering::Relaxed);
            }
        };
        store(&self.incomplete_since_ms, incomplete_since);
        let was_stuck = self.stalled_since_ms.load(Ordering::Relaxed) != 0;
        if !is_stalled || !was_stuck || is_moving {
            store(&self.stalled_since_ms, is_stalled.then(Instant::now));
        }
    }

    /// Returns whether a message has been incomplete, or a response stalled, for longer than
    /// `limit`.
    pub(super) fn is_stalled_for(&self, limit: Duration) -> bool {
        let now = self.opened_at.elapsed();
        [&self.incomplete_since_ms, &self.stalled_since_ms].into_iter().any(|since| {
            let since = since.load(Ordering::Relaxed);
            since != 0 && now > Duration::from_millis(since) + limit
        })
    }

    /// Returns the time of the last activity, as Unix time in milliseconds.
    pub(super) fn active_ms(&self) -> u64 {
        self.created_ms.saturating_add(self.active_ms.load(Ordering::Relaxed))
    }

    pub(super) fn last_active(&self) -> Instant {
        self.opened_at + Duration::from_millis(self.active_ms.load(Ordering::Relaxed))
    }

    /// Allocates a number for a push stream.
    pub(super) fn open_stream(&self) -> u32 {
        self.streams.fetch_add(1, Ordering::SeqCst) + 1
    }

    /// Tries to make the stream with this number the one that receives pushes, and returns whether
    /// it is. The first stream to call this keeps that role until it closes.
    pub(super) fn claim_pushes(&self, number: u32) -> bool {
        let taken =
            self.push_stream.compare_exchange(0, number, Ordering::SeqCst, Ordering::SeqCst);
        taken.is_ok() || taken == Err(number)
    }

    pub(super) fn close_stream(&self, number: u32) {
        let left = self.push_stream.compare_exchange(number, 0, Ordering::SeqCst, Ordering::SeqCst);
        if left.is_ok() {
            self.outbox.lock().wake();
        }
    }

    /// Returns the client's address and name, for authorization records.
    pub(super) fn origin(&self) -> RequestOrigin<'_> {
        let client = match self.setup() {
            Some(setup) => setup.version_and_app.as_deref().unwrap_or(&setup.version),
            None => "",
        };
        let application = self.application().unwrap_or_default();
        let port = Some(self.peer.port());
        RequestOrigin { application, port, ..RequestOrigin::new(self.peer.ip(), client) }
    }

    /// Returns the application name that the client has sent.
    pub(super) fn application(&self) -> Option<&str> {
        self.setup()?.app().or_else(|| self.header_application.get().map(String::as_str))
    }

    /// Adds a listener for a key, or updates the client's MD5 in an existing one. Compare the
    /// client's MD5 with the config's only after this call, so that no change is missed.
    ///
    /// # Errors
    /// The key's namespace has no capacity for another listener, or the connection has closed.
    pub(super) fn listen(&self, key: &GroupKey, md5: ClientMd5, tag: u8) -> Result<(), GrpcError> {
        let index = self.node.watch_index();
        let mut watches = self.watches.lock();
        let (Some(waiter), Some(watches)) = (self.waiter.get(), watches.as_mut()) else {
            return Err(GrpcError::new(301, "Connection is unregistered."));
        };
        if let Some(listener) = watches.get(key) {
            index.update_md5(listener, md5, tag);
            self.outbox.lock().acted(key);
            return Ok(());
        }
        let charged =
            self.listener_memory.charge(&Tenant::namespace(key.namespace()), listener_bytes(key));
        charged.map_err(|reason| GrpcError::new(503, reason.to_string()))?;
        let Some(listener) = index.listen(key.clone(), md5, tag, *waiter) else {
            self.release_listener_memory(key);
            return Err(GrpcError::new(503, "too many listened configs on this node"));
        };
        watches.insert(key.clone(), listener);
        Ok(())
    }

    fn release_listener_memory(&self, key: &GroupKey) {
        self.listener_memory.release(&Tenant::namespace(key.namespace()), listener_bytes(key));
    }

    /// Records the version of a config that the client has read, if it listens to that config.
    pub(super) fn record_fetch(&self, key: &GroupKey, md5: Option<Md5>) {
        if let Some(listener) = self.watches.lock().as_ref().and_then(|watches| watches.get(key)) {
            self.node.watch_index().record_fetch(listener, md5);
        }
    }

    /// Records a read of large content, which counts only once the client listens with its MD5.
    ///
    /// The Python SDK would not listen again for five minutes, so it is notified once more. That
    /// applies to all SDKs in [`DROPS_NOTIFICATIONS`], because they listen when they are notified.
    /// Other SDKs may read the content again instead.
    pub(super) fn record_large_read(&self, key: &GroupKey, version: ReadVersion, tag: u8) {
        let attempts = self.history.record_config(key, |it| it.read_large(key, version));
        if (1..=MAX_CONFIRMATION_REQUESTS).contains(&attempts)
            && self.is_client(&DROPS_NOTIFICATIONS)
            && self.is_listening(key)
        {
            let waker = self.outbox.lock().changed(key, tag);
            if let Some(waker) = waker {
                waker.wake();
            }
        }
    }

    /// Removes the listener for a key.
    pub(super) fn unlisten(&self, key: &GroupKey) {
        let old = self.watches.lock().as_mut().and_then(|watches| watches.remove(key));
        if let Some(old) = old {
            self.node.watch_index().unlisten(old);
            self.release_listener_memory(key);
            self.outbox.lock().forget(key);
            self.history.lock().unlisten(key);
        }
    }

    pub(super) fn defers_refresh(&self, key: &GroupKey) -> bool {
        let watches = self.watches.lock();
        self.node.watch_index().defers_refresh(watches.as_ref().and_then(|it| it.get(key)))
    }

    pub(super) fn is_listening(&self, key: &GroupKey) -> bool {
        self.watches.lock().as_ref().is_some_and(|watches| watches.contains_key(key))
    }

    pub(super) fn watches(&self) -> usize {
        self.watches.lock().as_ref().map_or(0, HashMap::len)
    }

    /// Runs `work` on the registrations and subscriptions. Returns `None` if the connection has
    /// closed.
    pub(super) fn with_services<T>(
        &self,
        work: impl FnOnce(&mut ConnectionServices) -> T,
    ) -> Option<T> {
        self.services.lock().as_mut().map(work)
    }

    /// Removes and returns the connection's service registrations and subscriptions. None can be
    /// added afterward.
    pub(super) fn end_services(&self) -> Option<ConnectionServices> {
        self.services.lock().take()
    }

    /// Releases the listeners and other resources of a closed connection.
    pub(super) fn end(&self) {
        let watches = self.watches.lock().take();
        for (key, listener) in watches.into_iter().flatten() {
            self.release_listener_memory(&key);
            self.node.watch_index().unlisten(listener);
        }
        if let Some(waiter) = self.waiter.get() {
            self.node.subscribers().unregister(*waiter);
        }
        self.close();
    }
}

impl Subscriber for Connection {
    fn changed(&self, change: &Arc<Notification>, tag: u8) -> Option<Waker> {
        self.outbox.lock().changed(&change.key, tag)
    }

    fn has_acknowledged(&self, key: &GroupKey) -> bool {
        !self.outbox.lock().is_pending(key)
    }

    fn labels(&self) -> &ClientLabels {
        self.setup.get().map_or(&self.no_labels, |setup| &setup.gray)
    }

    fn connected_ms(&self) -> u64 {
        self.created_ms
    }
}
