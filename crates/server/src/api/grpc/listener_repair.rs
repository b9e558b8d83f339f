//! Repairs, as a best effort, the config listeners that the Go and Java SDKs lose at a reconnect.
//!
//! These SDKs can omit keys on a new connection until their next full sync. A notification makes
//! them listen to a key again if they hold it, and is ignored otherwise. New connections therefore
//! get such a "hint" for each changed key in their namespace that they may read but do not watch.
//!
//! The changes come from the config history, so a publish does no work for this task.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_core::key::{GroupKey, NamespaceId};
use tokio::time::sleep;

use super::Server;
use super::connection::Connection;
use super::outbox::{TENANT_ABSENT, TENANT_NAMED};
use crate::auth::Action;
use crate::domain::config::history;
use crate::platform::clock;

const LOSES_LISTENERS: [&str; 2] = ["Nacos-Go-Client", "Nacos-Java-Client"];
/// The age of a connection that gets hints: after its first listen request, and until a full sync.
const CONNECTION_AGE: Range<Duration> = Duration::from_secs(2)..Duration::from_mins(5);
/// Maximum age of a change. It covers the changes that a client missed on its previous node.
const MAX_CHANGE_AGE_MS: u64 = 60_000;
/// Maximum number of history entries that a round reads.
const MAX_CHANGES: usize = 1024;
/// A connection gets one hint per round, because the Go SDK drops a hint while it acts on another.
const ROUND_INTERVAL: Duration = Duration::from_millis(250);
/// Pause after each connection with changes to check. It bounds the node's rate.
const PAUSE: Duration = Duration::from_millis(1);

/// Changed keys by namespace and by the ID of their latest history entry.
type RecentChanges = HashMap<String, BTreeMap<u64, GroupKey>>;

pub(super) async fn run(server: Server) {
    loop {
        sleep(ROUND_INTERVAL).await;
        let changes = recent_changes(&server);
        if changes.is_empty() {
            continue;
        }
        for connection in server.registered_connections() {
            if send_hint(&server, &connection, &changes).is_some() {
                sleep(PAUSE).await;
            }
        }
    }
}

fn recent_changes(server: &Server) -> RecentChanges {
    let since = clock::unix_ms().saturating_sub(MAX_CHANGE_AGE_MS);
    let entries = history::recent_unchecked(&server.app.node, since, MAX_CHANGES);
    let (mut changes, mut seen) = (RecentChanges::new(), HashSet::new());
    for entry in entries.iter().filter(|entry| seen.insert(&entry.key)) {
        let keys = changes.entry(entry.key.namespace().to_owned()).or_default();
        keys.insert(entry.id, entry.key.clone());
    }
    changes
}

/// Sends a connection its next hint, if any. Returns `None` if there were no changes to check.
fn send_hint(server: &Server, connection: &Connection, changes: &RecentChanges) -> Option<()> {
    let setup = connection.setup()?;
    // Only the connections that carry config listeners have a task ID.
    if !CONNECTION_AGE.contains(&connection.opened_at.elapsed())
        || !connection.is_client(&LOSES_LISTENERS)
        || !setup.labels.iter().any(|(name, _)| name == "taskId")
    {
        return None;
    }
    let tenant = setup.namespace.trim();
    let tag = if tenant.is_empty() { TENANT_ABSENT } else { TENANT_NAMED };
    let keys = changes.get(NamespaceId::parse_or_public(tenant).ok()?.as_str())?;
    let mut keys = keys.range(connection.next_hint.load(Ordering::Relaxed)..).peekable();
    keys.peek()?;
    let caller = server.app.auth.reauthorize(&connection.caller(), connection.origin()).ok()?;
    let omitted = keys.find(|&(id, key)| {
        connection.next_hint.store(id + 1, Ordering::Relaxed);
        !connection.is_listening(key) && caller.can(key, Action::Read)
    });
    if let Some((_, key)) = omitted {
        connection.outbox.lock().hint(key, tag, server.push_id(), server.ip());
    }
    Some(())
}
