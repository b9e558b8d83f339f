//! Repairs, as a best effort, the config listeners that some SDKs lose at a reconnect.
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

const LOSES_LISTENERS: [&str; 3] = ["Nacos-Go-Client", "Nacos-Java-Client", "Nacos-Python-Client"];
/// The age of a connection that gets hints: after its first listen request, and until a full sync.
const CONNECTION_AGE: Range<Duration> = Duration::from_secs(2)..Duration::from_mins(5);
/// Maximum age of a change. It covers the changes that a client missed on its previous node.
const MAX_CHANGE_AGE_MS: u64 = 60_000;
/// Maximum number of new history entries that a round reads, and of remembered changes.
const MAX_CHANGES: usize = 16_384;
/// Maximum number of remembered changes of one namespace, so that it cannot displace the others.
const MAX_NAMESPACE_CHANGES: usize = 1024;
/// A connection gets one hint per round, because the Go SDK drops a hint while it acts on another.
const ROUND_INTERVAL: Duration = Duration::from_millis(250);
/// Pause after each connection with changes to check. It bounds the node's rate.
const PAUSE: Duration = Duration::from_millis(1);

/// Changed keys by namespace and by the ID of their latest history entry.
type RecentChanges = HashMap<String, BTreeMap<u64, GroupKey>>;

/// A history entry without its payload, which would keep a history file open.
struct ChangedKey {
    id: u64,
    time_ms: u64,
    key: GroupKey,
}

pub(super) async fn run(server: Server) {
    let mut newest_first: Vec<ChangedKey> = Vec::new();
    loop {
        sleep(ROUND_INTERVAL).await;
        let since = clock::unix_ms().saturating_sub(MAX_CHANGE_AGE_MS);
        let last_id = newest_first.first().map_or(0, |change| change.id);
        let added = history::recent_unchecked(&server.app.node, since, last_id, MAX_CHANGES);
        let added = added.into_iter().map(|it| ChangedKey {
            id: it.id,
            time_ms: it.time.0,
            key: it.key.clone(),
        });
        newest_first = added.chain(newest_first).filter(|it| it.time_ms >= since).collect();
        let changes = retain_latest(&mut newest_first);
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

/// Keeps the latest change of each key, within the limits, and groups those changes.
fn retain_latest(newest_first: &mut Vec<ChangedKey>) -> RecentChanges {
    let mut changes = RecentChanges::new();
    let mut seen = HashSet::new();
    newest_first.retain(|ChangedKey { id, key, .. }| {
        let keys = changes.entry(key.namespace().to_owned()).or_default();
        let has_room = keys.len() < MAX_NAMESPACE_CHANGES && seen.len() < MAX_CHANGES;
        let is_kept = has_room && seen.insert(key.clone());
        if is_kept {
            keys.insert(*id, key.clone());
        }
        is_kept
    });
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn busy_namespace_does_not_displace_changes_of_another() {
        let change = |id: u64| {
            let key = GroupKey::parse(if id == 0 { "pay" } else { "shop" }, "G", &id.to_string());
            ChangedKey { id, time_ms: 0, key: key.unwrap() }
        };
        let changes = retain_latest(&mut (0..20_000).rev().map(change).collect());
        assert_eq!(["pay", "shop"].map(|it| changes[it].len()), [1, MAX_NAMESPACE_CHANGES]);
    }
}
