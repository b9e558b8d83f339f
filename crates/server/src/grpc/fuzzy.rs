//! Fuzzy watch of configs and services. Each written key is matched against this node's few watched
//! patterns. The pending notifications of each watcher are kept with its connection
//! ([`Matching`](super::outbox::matching::Matching)).

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::watch::Fed;
use quorate_raft::node::Node;

use super::Server;
use super::connection::Connection;
use super::outbox::Watched;
use super::outbox::matching::MATCHES;
use super::outbox::topic::{Module, Topic};
use super::unary::{Answered, Asker};
use super::wire::{Object, Refusal};
use crate::access::Caller;
use crate::naming::Naming;
use crate::operations::naming::services;
use crate::operations::{config, search};
use crate::text::fields::{Fields, Unreadable};

/// Maximum number of patterns per node and module (`nacos.config.fuzzy.watch.max.pattern.count`).
const PATTERNS: usize = 20;
/// Maximum length of a pattern in bytes, enough for two names and a namespace.
const PATTERN_BYTES: usize = 1024;
/// Maximum number of keys that a client may report as known.
const MAX_KNOWN: usize = 10_000;

/// A matcher for one part of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
enum PartMatcher {
    All,
    Exact(Box<str>),
    Starts(Box<str>),
    Ends(Box<str>),
    Contains(Box<str>),
    /// The pattern has `*` in an unsupported position and matches nothing.
    Never,
}

impl PartMatcher {
    fn parse(text: &str) -> Self {
        if text == "*" {
            return Self::All;
        }
        let (open, rest) = match text.strip_prefix('*') {
            Some(rest) => (true, rest),
            None => (false, text),
        };
        let (inner, close) = match rest.strip_suffix('*') {
            Some(inner) => (inner, true),
            None => (rest, false),
        };
        if inner.contains('*') || (inner.is_empty() && (open || close)) {
            return Self::Never;
        }
        match (open, close) {
            (false, false) => Self::Exact(inner.into()),
            (false, true) => Self::Starts(inner.into()),
            (true, false) => Self::Ends(inner.into()),
            (true, true) => Self::Contains(inner.into()),
        }
    }

    fn matches(&self, text: &str) -> bool {
        match self {
            Self::All => true,
            Self::Exact(part) => text == &**part,
            Self::Starts(part) => text.starts_with(&**part),
            Self::Ends(part) => text.ends_with(&**part),
            Self::Contains(part) => text.contains(&**part),
            Self::Never => false,
        }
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
        let (namespace, group, name) = (parts.next()?.trim(), parts.next()?, parts.next()?);
        if parts.next().is_some() || text.len() > PATTERN_BYTES {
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
    fn all(&self, node: &Node, module: Module, caller: &Caller) -> BTreeSet<Topic> {
        let matches = |topic: &Topic| self.matches(topic) && caller.sees(topic);
        match module {
            Module::Config => {
                let is_one = |key: &GroupKey| matches(&Topic::Config(key.clone()));
                let keys = search::keys(node, &self.namespace, MATCHES, is_one);
                keys.into_iter().map(Topic::Config).collect()
            }
            Module::Naming => {
                let services = services::known(node, Some(self.namespace.as_str())).into_iter();
                let there = services.map(Topic::Service).filter(matches);
                there.take(MATCHES).collect()
            }
        }
    }
}

/// The feed of written keys of one module. It is enabled only while a pattern is watched.
struct Feed<'a> {
    node: &'a Node,
    naming: &'a Naming,
    module: Module,
}

impl<'a> Feed<'a> {
    fn of(server: &'a Server, module: Module) -> Self {
        Self { node: &server.app.node, naming: &server.app.naming, module }
    }

    fn switch(&self, is_on: bool) {
        let (configs, services) = (self.node.announce_queue().feed(), &self.naming.feed);
        match (self.module, is_on) {
            (Module::Config, true) => configs.switch_on(),
            (Module::Config, false) => configs.switch_off(),
            (Module::Naming, true) => services.switch_on(),
            (Module::Naming, false) => services.switch_off(),
        }
    }

    /// Waits for the next written keys. Returns `None` if any key may have changed.
    async fn next(&self) -> Option<BTreeSet<Topic>> {
        match self.module {
            Module::Config => match self.node.announce_queue().feed().next().await {
                Fed::Keys(keys) => Some(keys.into_iter().map(Topic::Config).collect()),
                Fed::Any => None,
            },
            Module::Naming => match self.naming.feed.next().await {
                Fed::Keys(keys) => Some(keys.into_iter().map(Topic::Service).collect()),
                Fed::Any => None,
            },
        }
    }
}

#[derive(Debug)]
struct Watching {
    pattern: WatchPattern,
    /// The watchers, by connection ID.
    watchers: BTreeMap<String, Arc<Connection>>,
}

/// The patterns watched on this node, keyed by the text that the clients sent.
#[derive(Debug, Default)]
pub(super) struct Patterns(Mutex<BTreeMap<Watched, Watching>>);

impl Patterns {
    /// Registers a watcher. Returns false if the pattern limit is reached.
    fn enter(
        &self,
        watched: &Watched,
        pattern: &WatchPattern,
        connection: &Arc<Connection>,
        feed: &Feed<'_>,
    ) -> bool {
        let mut patterns = self.0.lock();
        let count = patterns.keys().filter(|(module, _)| *module == watched.0).count();
        if !patterns.contains_key(watched) && count >= PATTERNS {
            return false;
        }
        feed.switch(true);
        let watching = patterns
            .entry(watched.clone())
            .or_insert_with(|| Watching { pattern: pattern.clone(), watchers: BTreeMap::new() });
        watching.watchers.insert(connection.id.clone(), Arc::clone(connection));
        true
    }

    /// Removes a watcher from one pattern, or from all.
    pub(super) fn leave(&self, server: &Server, connection: &Connection, only: Option<&Watched>) {
        let mut patterns = self.0.lock();
        patterns.retain(|watched, watching| {
            if only.is_none_or(|only| only == watched) {
                watching.watchers.remove(&connection.id);
            }
            !watching.watchers.is_empty()
        });
        for module in [Module::Config, Module::Naming] {
            if !patterns.keys().any(|(watched, _)| *watched == module) {
                Feed::of(server, module).switch(false);
            }
        }
    }

    /// Queues the written keys for their watchers. Returns the patterns that need a full
    /// comparison.
    fn written(
        &self,
        module: Module,
        topics: Option<&BTreeSet<Topic>>,
    ) -> Vec<(Watched, WatchPattern)> {
        let mut anew = Vec::new();
        for (watched, watching) in &*self.0.lock() {
            if watched.0 != module {
                continue;
            }
            let Some(topics) = topics else {
                anew.push((watched.clone(), watching.pattern.clone()));
                continue;
            };
            let mut is_too_much = false;
            for topic in topics.iter().filter(|topic| watching.pattern.matches(topic)) {
                let may = |it: &&Arc<Connection>| it.caller().sees(topic);
                for watcher in watching.watchers.values().filter(may) {
                    let mut outbox = watcher.outbox.lock();
                    is_too_much |= !outbox.matched(watched, |matching| matching.written(topic));
                }
            }
            if is_too_much {
                anew.push((watched.clone(), watching.pattern.clone()));
            }
        }
        anew
    }

    /// Compares a pattern's watchers with its current matches. Blocks while it scans all names of
    /// the namespace: once for all unrestricted watchers, and once for each of the others.
    fn compare(&self, node: &Node, watched: &Watched, pattern: &WatchPattern) {
        let watchers: Vec<_> = match self.0.lock().get(watched) {
            Some(watching) => watching.watchers.values().cloned().collect(),
            None => return,
        };
        let of_all = LazyCell::new(|| pattern.all(node, watched.0, &Caller::anybody()));
        for watcher in watchers {
            let caller = watcher.caller();
            let own = caller.is_judged().then(|| pattern.all(node, watched.0, &caller));
            // Compute this before taking the outbox lock, which the notification dispatcher waits
            // for.
            let matches = own.as_ref().unwrap_or_else(|| &*of_all);
            watcher.outbox.lock().matched(watched, |matching| {
                matching.written_any(matches);
                true
            });
        }
    }
}

/// Forwards a module's written keys to the watchers until the server stops.
pub(super) async fn feed(server: Server, module: Module) {
    let feed = Feed::of(&server, module);
    loop {
        let topics = feed.next().await;
        for (watched, pattern) in server.patterns.written(module, topics.as_ref()) {
            // Keys written during the comparison arrive through the feed afterward.
            let server = server.clone();
            let compared = tokio::task::spawn_blocking(move || {
                server.patterns.compare(&server.app.node, &watched, &pattern);
            });
            if let Err(error) = compared.await {
                tracing::error!(%error, "failed to notify fuzzy watchers of matching keys");
            }
        }
    }
}

/// `ConfigFuzzyWatchRequest` and `NamingFuzzyWatchRequest`
pub(super) async fn watch(
    asker: Asker<'_>,
    module: Module,
    fields: &Fields,
) -> Result<Answered, Unreadable> {
    let Asker { server, connection, caller } = asker;
    let text: Arc<str> = fields.text("groupKeyPattern")?.unwrap_or_default().into();
    let kind = fields.text("watchType")?.unwrap_or_default();
    let is_first = fields.flag("initializing", false)?;
    let known = fields.list("receivedGroupKeys")?;
    let watched = (module, text);
    // The Java SDK writes "any service of a group" as `.*`.
    let any_service = watched.1.strip_suffix(">>.*").filter(|_| module == Module::Naming);
    let pattern = match any_service {
        Some(group) => WatchPattern::parse(&format!("{group}>>*")),
        None => WatchPattern::parse(&watched.1),
    };
    let outcome = match (pattern, kind.as_str()) {
        (None, _) => Err(Refusal::new(
            400,
            format!("invalid groupKeyPattern {:?}: expected NAMESPACE>>GROUP>>NAME", watched.1),
        )),
        _ if known.len() > MAX_KNOWN => {
            Err(Refusal::new(400, format!("too many receivedGroupKeys: the limit is {MAX_KNOWN}")))
        }
        (Some(pattern), "WATCH") => {
            // Do not report the deletion of keys that the caller may not read.
            let known = known.iter().filter_map(|key| module.topic(key));
            let known = known.filter(|topic| caller.sees(topic)).collect();
            begin(server, connection, watched, pattern, (known, is_first)).await
        }
        (Some(_), "CANCEL_WATCH") => {
            server.patterns.leave(server, connection, Some(&watched));
            drop(connection.outbox.lock().unwatch(&watched));
            Ok(())
        }
        (Some(_), other) if module == Module::Naming => {
            let message = format!("Unsupported request type {other}");
            Err(Refusal { result: 400, error: 400, message })
        }
        (Some(_), other) => Err(Refusal::new(
            400,
            format!("invalid watchType {other:?}: expected WATCH or CANCEL_WATCH"),
        )),
    };
    let more = Object::response(&outcome);
    Ok(Answered { outcome, more })
}

/// Returns whether a config or service exists.
pub(super) fn exists(node: &Node, topic: &Topic) -> bool {
    match topic {
        Topic::Config(key) => config::exists(node, key),
        Topic::Service(key) => services::is_there(node, key),
    }
}

async fn begin(
    server: &Server,
    connection: &Arc<Connection>,
    watched: Watched,
    pattern: WatchPattern,
    (known, is_first): (BTreeSet<Topic>, bool),
) -> Result<(), Refusal> {
    let (node, module) = (server.app.node.clone(), watched.0);
    // The order matters: set up the outbox, register the watcher, then compare. Later writes are
    // queued, and the comparison sees earlier ones.
    connection.outbox.lock().watch(&watched, known, is_first);
    if !server.patterns.enter(&watched, &pattern, connection, &Feed::of(server, module)) {
        drop(connection.outbox.lock().unwatch(&watched));
        return Err(Refusal::new(50310, "fuzzy watch pattern over limit"));
    }
    if connection.is_closing() {
        // The connection's cleanup may have run before the registration above.
        server.patterns.leave(server, connection, None);
    }
    // This scans all names of a namespace, so run it on a blocking thread.
    let caller = connection.caller();
    let compared = tokio::task::spawn_blocking(move || pattern.all(&node, module, &caller)).await;
    let matches =
        compared.map_err(|_| Refusal::new(500, "internal error while matching the pattern"))?;
    let is_over = matches.len() >= MATCHES;
    connection.outbox.lock().matched(&watched, |matching| {
        matching.compare(&matches, |topic| exists(&server.app.node, topic));
        true
    });
    if is_over {
        Err(Refusal::new(50311, "fuzzy watch pattern matched count over limit"))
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
    fn patterns_match_as_in_the_reference() {
        for (pattern, group, data_id, want) in [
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
            assert_eq!(read.matches(&key("public", group, data_id)), want, "{pattern}");
        }
        for wrong in ["", "public", "public>>G", "public>>G>>d>>e", "a b>>G>>d"] {
            assert_eq!(WatchPattern::parse(wrong), None, "{wrong}");
        }
    }
}
