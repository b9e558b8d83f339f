//! Fuzzy watch: notifies clients when configs or services that match a pattern are added or
//! deleted. Each written key is matched against all patterns watched on this node. A watcher's
//! pending notifications are kept with its connection
//! ([`FuzzySync`](super::outbox::fuzzy_sync::FuzzySync)).

use std::cell::LazyCell;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_core::capacity::{
    CapacityPermit, CapacityPool, PoolExhausted, RECONNECT_TIME, SharedCapacity,
};
use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::watch::ChangedKeys;
use quorate_raft::blocking::spawn_blocking;
use quorate_raft::node::Node;

use super::Server;
use super::connection::Connection;
use super::handler_context::{HandlerOutput, RequestContext};
use super::outbox::PatternKey;
use super::outbox::fuzzy_sync::MAX_MATCHES;
use super::outbox::topic::{Module, Topic};
use super::payload::{GrpcError, JsonObject};
use crate::auth::Caller;
use crate::codec::excerpt::excerpt;
use crate::codec::glob;
use crate::codec::lenient_json::{JsonError, JsonFields};
use crate::domain::config::{self, search};
use crate::domain::discovery::services;
use crate::domain::discovery::state::Naming;
use crate::platform::request_tenant;

/// The watched patterns on this node, counted separately for configs and services. The shared
/// capacity is Nacos's limit (`nacos.config.fuzzy.watch.max.pattern.count`).
const PATTERNS: SharedCapacity =
    SharedCapacity { shared: 20, reserve: 5, total: 60, retention: RECONNECT_TIME };
/// Maximum length of a pattern in bytes, enough for a namespace, a group and a data ID or service
/// name.
const MAX_PATTERN_BYTES: usize = 1024;
/// Maximum number of keys that a watch request may list as already known (`receivedGroupKeys`).
const MAX_KNOWN_KEYS: usize = 10_000;

/// A glob for the group or the name in a watch pattern. As in Nacos, `*` is supported only at the
/// start and the end; any other glob is stored as `None` and matches nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
struct PartMatcher(Option<Box<str>>);

impl PartMatcher {
    fn parse(text: &str) -> Self {
        let inner = text.strip_prefix('*').unwrap_or(text);
        let inner = inner.strip_suffix('*').unwrap_or(inner);
        let is_supported = !inner.contains('*') && text != "**";
        Self(is_supported.then(|| text.into()))
    }

    fn matches(&self, text: &str) -> bool {
        self.0.as_deref().is_some_and(|pattern| glob::matches(pattern, text))
    }
}

/// A pattern of the form `namespace>>group>>name`.
#[derive(Debug, Clone, PartialEq, Eq)]
struct WatchPattern {
    namespace: NamespaceId,
    group: PartMatcher,
    name: PartMatcher,
}

impl WatchPattern {
    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split(">>");
        let namespace = parts.next()?.trim();
        let group = parts.next()?;
        let name = parts.next()?;
        if parts.next().is_some() || text.len() > MAX_PATTERN_BYTES {
            return None;
        }
        let namespace = NamespaceId::parse_or_public(namespace).ok()?;
        Some(Self { namespace, group: PartMatcher::parse(group), name: PartMatcher::parse(name) })
    }

    fn matches(&self, topic: &Topic) -> bool {
        let [namespace, group, name] = topic.parts();
        namespace == self.namespace.as_str() && self.group.matches(group) && self.name.matches(name)
    }

    /// Returns the existing keys that match and that the caller may read, up to the match limit.
    fn matching_keys(&self, node: &Node, module: Module, caller: &Caller) -> BTreeSet<Topic> {
        let matches = |topic: &Topic| self.matches(topic) && caller.can_list(topic);
        match module {
            Module::Config => {
                let is_match = |key: &GroupKey| matches(&Topic::Config(key.clone()));
                let keys = search::keys(node, &self.namespace, MAX_MATCHES, is_match);
                keys.into_iter().map(Topic::Config).collect()
            }
            Module::Naming => {
                let services =
                    services::all_unchecked(node, Some(self.namespace.as_str())).into_iter();
                let existing = services.map(Topic::Service).filter(matches);
                existing.take(MAX_MATCHES).collect()
            }
        }
    }
}

/// The stream of written config keys or service keys, depending on `module`. It is enabled only
/// while a pattern is watched.
struct Feed<'a> {
    node: &'a Node,
    naming: &'a Naming,
    module: Module,
}

impl<'a> Feed<'a> {
    fn new(server: &'a Server, module: Module) -> Self {
        Self { node: &server.app.node, naming: &server.app.naming, module }
    }

    fn set_enabled(&self, is_on: bool) {
        let configs = self.node.notify_queue().feed();
        let services = &self.naming.feed;
        match (self.module, is_on) {
            (Module::Config, true) => configs.enable(),
            (Module::Config, false) => configs.disable(),
            (Module::Naming, true) => services.enable(),
            (Module::Naming, false) => services.disable(),
        }
    }

    /// Waits for the next written keys. Returns `None` if any key may have changed.
    async fn next(&self) -> Option<BTreeSet<Topic>> {
        match self.module {
            Module::Config => match self.node.notify_queue().feed().next().await {
                ChangedKeys::Keys(keys) => Some(keys.into_iter().map(Topic::Config).collect()),
                ChangedKeys::Any => None,
            },
            Module::Naming => match self.naming.feed.next().await {
                ChangedKeys::Keys(keys) => Some(keys.into_iter().map(Topic::Service).collect()),
                ChangedKeys::Any => None,
            },
        }
    }
}

#[derive(Debug)]
struct PatternWatchers {
    pattern: WatchPattern,
    /// The watchers, by connection ID.
    watchers: BTreeMap<String, Arc<Connection>>,
    _permit: CapacityPermit,
}

/// The patterns watched on this node, keyed by the text that the clients sent.
#[derive(Debug)]
pub(super) struct FuzzyPatterns {
    watched: Mutex<BTreeMap<PatternKey, PatternWatchers>>,
    /// The capacities for config patterns and for service patterns.
    pub(super) pools: [Arc<CapacityPool>; 2],
}

impl Default for FuzzyPatterns {
    fn default() -> Self {
        let names = ["config fuzzy watch patterns", "service fuzzy watch patterns"];
        Self { watched: Mutex::default(), pools: names.map(|it| CapacityPool::new(it, PATTERNS)) }
    }
}

impl FuzzyPatterns {
    /// Registers a watcher, unless its pattern is new and its tenant has no capacity for it.
    fn register(
        &self,
        watched: &PatternKey,
        pattern: &WatchPattern,
        connection: &Arc<Connection>,
        feed: &Feed<'_>,
    ) -> Result<(), PoolExhausted> {
        let mut patterns = self.watched.lock();
        let [configs, services] = &self.pools;
        let pool = if watched.0 == Module::Config { configs } else { services };
        let watching = match patterns.entry(watched.clone()) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(PatternWatchers {
                pattern: pattern.clone(),
                watchers: BTreeMap::new(),
                _permit: pool.acquire(request_tenant::current(), 1)?,
            }),
        };
        feed.set_enabled(true);
        watching.watchers.insert(connection.id.clone(), Arc::clone(connection));
        Ok(())
    }

    /// Stops a connection's fuzzy watch of one pattern, or of all patterns if none is given.
    pub(super) fn unregister(
        &self,
        server: &Server,
        connection: &Connection,
        only: Option<&PatternKey>,
    ) {
        let mut patterns = self.watched.lock();
        patterns.retain(|watched, watching| {
            if only.is_none_or(|only| only == watched) {
                watching.watchers.remove(&connection.id);
            }
            !watching.watchers.is_empty()
        });
        for module in [Module::Config, Module::Naming] {
            if !patterns.keys().any(|(watched, _)| *watched == module) {
                Feed::new(server, module).set_enabled(false);
            }
        }
    }

    /// Queues each written key in `topics` for the watchers whose pattern matches it. Returns the
    /// patterns that need a full comparison ([`Self::compare`]): those with a watcher whose queue
    /// overflowed, or all of the module's patterns if `topics` is `None`.
    fn queue_changes(
        &self,
        module: Module,
        topics: Option<&BTreeSet<Topic>>,
    ) -> Vec<(PatternKey, WatchPattern)> {
        let mut to_compare = Vec::new();
        for (watched, watching) in &*self.watched.lock() {
            if watched.0 != module {
                continue;
            }
            let Some(topics) = topics else {
                to_compare.push((watched.clone(), watching.pattern.clone()));
                continue;
            };
            let mut overflowed = false;
            for topic in topics.iter().filter(|topic| watching.pattern.matches(topic)) {
                let can_list = |it: &&Arc<Connection>| it.caller().can_list(topic);
                for watcher in watching.watchers.values().filter(can_list) {
                    let mut outbox = watcher.outbox.lock();
                    overflowed |= !outbox.update_fuzzy(watched, |matching| matching.written(topic));
                }
            }
            if overflowed {
                to_compare.push((watched.clone(), watching.pattern.clone()));
            }
        }
        to_compare
    }

    /// Queues for each watcher of a pattern the difference between the keys that it knows and the
    /// keys that match now. Blocks while it scans all names of the namespace. If access control is
    /// enforced for a watcher, that watcher needs its own scan; the others share one.
    fn compare(&self, node: &Node, watched: &PatternKey, pattern: &WatchPattern) {
        let watchers: Vec<_> = match self.watched.lock().get(watched) {
            Some(watching) => watching.watchers.values().cloned().collect(),
            None => return,
        };
        let all_matches =
            LazyCell::new(|| pattern.matching_keys(node, watched.0, &Caller::unrestricted()));
        for watcher in watchers {
            let caller = watcher.caller();
            let own = caller.is_enforced().then(|| pattern.matching_keys(node, watched.0, &caller));
            // Evaluate `all_matches`, which may run a scan, before taking the outbox lock. The
            // notification dispatcher waits for that lock.
            let matches = own.as_ref().unwrap_or_else(|| &*all_matches);
            watcher.outbox.lock().update_fuzzy(watched, |matching| {
                matching.replace_written(matches);
                true
            });
        }
    }
}

/// Forwards a module's written keys to the watchers until the server stops.
pub(super) async fn feed(server: Server, module: Module) {
    let feed = Feed::new(&server, module);
    loop {
        let topics = feed.next().await;
        for (watched, pattern) in server.patterns.queue_changes(module, topics.as_ref()) {
            // No write is missed during this comparison: its key arrives through the feed
            // afterward.
            let server = server.clone();
            let compared = spawn_blocking(move || {
                server.patterns.compare(&server.app.node, &watched, &pattern);
            });
            if let Err(error) = compared.await {
                tracing::error!(%error, "failed to notify fuzzy watchers of matching keys");
            }
        }
    }
}

/// Handles `ConfigFuzzyWatchRequest` and `NamingFuzzyWatchRequest`: starts or cancels a fuzzy
/// watch.
pub(super) async fn watch(
    context: RequestContext<'_>,
    module: Module,
    fields: &JsonFields,
) -> Result<HandlerOutput, JsonError> {
    let RequestContext { server, connection, caller } = context;
    let text: Arc<str> = fields.text("groupKeyPattern")?.unwrap_or_default().into();
    let kind = fields.text("watchType")?.unwrap_or_default();
    let is_first = fields.flag("initializing", false)?;
    let known = fields.list("receivedGroupKeys")?;
    let watched = (module, text);
    // The Java SDK writes "any service of a group" as `.*`, so treat that as `*`.
    let any_service = watched.1.strip_suffix(">>.*").filter(|_| module == Module::Naming);
    let pattern = match any_service {
        Some(group) => WatchPattern::parse(&format!("{group}>>*")),
        None => WatchPattern::parse(&watched.1),
    };
    let outcome = match (pattern, kind.as_str()) {
        (None, _) => Err(GrpcError::new(
            400,
            format!(
                "invalid groupKeyPattern {:?}: expected NAMESPACE>>GROUP>>NAME",
                excerpt(&watched.1)
            ),
        )),
        _ if known.len() > MAX_KNOWN_KEYS => Err(GrpcError::new(
            400,
            format!("too many receivedGroupKeys: the limit is {MAX_KNOWN_KEYS}"),
        )),
        (Some(pattern), "WATCH") => {
            // Ignore the known keys that the caller may not read. Otherwise the pushes would reveal
            // which of them have been deleted.
            let known = known.iter().filter_map(|key| module.topic(key));
            let known = known.filter(|topic| caller.can_list(topic)).collect();
            start_watch(server, connection, watched, pattern, known, is_first).await
        }
        (Some(_), "CANCEL_WATCH") => {
            server.patterns.unregister(server, connection, Some(&watched));
            drop(connection.outbox.lock().unwatch(&watched));
            Ok(())
        }
        (Some(_), other) if module == Module::Naming => {
            let message = format!("Unsupported request type {other}");
            Err(GrpcError { result: 400, error: 400, message })
        }
        (Some(_), other) => Err(GrpcError::new(
            400,
            format!(
                "invalid watchType {other:?}: expected WATCH or CANCEL_WATCH",
                other = excerpt(&other)
            ),
        )),
    };
    let more = JsonObject::response(&outcome);
    Ok(HandlerOutput { outcome, body: more })
}

/// Returns whether a config or service exists.
pub(super) fn exists(node: &Node, topic: &Topic) -> bool {
    match topic {
        Topic::Config(key) => config::exists(node, key),
        Topic::Service(key) => services::has_instances_or_settings(node, key),
    }
}

async fn start_watch(
    server: &Server,
    connection: &Arc<Connection>,
    watched: PatternKey,
    pattern: WatchPattern,
    known: BTreeSet<Topic>,
    is_first: bool,
) -> Result<(), GrpcError> {
    let node = server.app.node.clone();
    let module = watched.0;
    if module == Module::Naming {
        super::instance_reads::admit(server, connection).await?;
    }
    // The order matters: set up the outbox, register the watcher, then compare. Later writes are
    // queued, and the comparison sees earlier ones.
    connection.outbox.lock().watch(&watched, known, is_first);
    if server.patterns.register(&watched, &pattern, connection, &Feed::new(server, module)).is_err()
    {
        drop(connection.outbox.lock().unwatch(&watched));
        return Err(GrpcError::new(50310, "fuzzy watch pattern over limit"));
    }
    if connection.is_closing() {
        // The connection's cleanup may have run before the registration above, so undo it here.
        server.patterns.unregister(server, connection, None);
    }
    let may_be_behind = module == Module::Config && node.watch_index().may_be_behind();
    // `matching_keys` scans a whole namespace, so run it on a blocking thread.
    let caller = connection.caller();
    let compared = spawn_blocking(move || pattern.matching_keys(&node, module, &caller)).await;
    let matches =
        compared.map_err(|_| GrpcError::new(500, "internal error while matching the pattern"))?;
    let is_over_limit = matches.len() >= MAX_MATCHES;
    connection.outbox.lock().update_fuzzy(&watched, |matching| {
        if may_be_behind {
            matching.compare_later(&matches);
        } else {
            matching.compare(&matches, |topic| exists(&server.app.node, topic));
        }
        true
    });
    if is_over_limit {
        Err(GrpcError::new(50311, "fuzzy watch pattern matched count over limit"))
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::key::{DataId, Group};

    use super::*;

    fn key(namespace: &str, group: &str, data_id: &str) -> Topic {
        Topic::Config(GroupKey::new(
            &NamespaceId::parse(namespace).unwrap(),
            &Group::parse(group).unwrap(),
            &DataId::parse(data_id).unwrap(),
        ))
    }

    #[test]
    fn patterns_match_like_nacos() {
        for (pattern, group, data_id, expected) in [
            ("public>>G>>d", "G", "d", true),
            (">>G>>d", "G", "d", true),
            ("other>>G>>d", "G", "d", false),
            ("public>>*>>d", "X", "d", true),
            ("public>>G>>d*", "G", "d1", true),
            ("public>>G>>d*", "G", "1d", false),
            ("public>>G>>*d", "G", "1d", true),
            ("public>>G>>*d*", "G", "1d1", true),
            ("public>>G>>d*d", "G", "d1d", false),
            ("public>>G>>**", "G", "d", false),
            ("public>>G>>**d", "G", "d", false),
            ("public>>G>>", "G", "d", false),
        ] {
            let read = WatchPattern::parse(pattern).unwrap();
            assert_eq!(read.matches(&key("public", group, data_id)), expected, "{pattern}");
        }
        for invalid in ["", "public", "public>>G", "public>>G>>d>>e", "a b>>G>>d"] {
            assert_eq!(WatchPattern::parse(invalid), None, "{invalid}");
        }
    }
}
