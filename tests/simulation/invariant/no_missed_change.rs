//! No listener misses a change. A held long poll with a stale MD5 completes promptly on a current
//! node, the watch index contains exactly the live listeners, and every listener ends with the latest
//! MD5. A stale node moves no listener back.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_core::time::Revision;
use tokio::time::Instant;

use crate::listener::ClientMd5s;
use crate::world::World;

/// Time limit for a running node to notify a listener.
const NOTIFY_TIMEOUT: Duration = Duration::from_millis(500);
/// The lag of a node that is in contact with its leader over a slow or lossy link.
const REPLICATION_LAG: Duration = Duration::from_secs(3);

/// The client's view of a held long poll.
#[derive(Debug)]
pub(crate) struct HeldPoll {
    pub(crate) node_index: usize,
    pub(crate) incarnation: u64,
    pub(crate) client_md5s: ClientMd5s,
    /// Time at which the node's MD5 was first seen to differ from the client's.
    pub(crate) stale_since: Option<Instant>,
}

#[derive(Debug, Default)]
pub(crate) struct ListenerStates {
    /// Held long polls, by listener.
    pub(crate) polls: BTreeMap<usize, HeldPoll>,
    /// For each listener, the index of its node and its MD5 of each watched key.
    pub(crate) client_md5s: BTreeMap<usize, (usize, ClientMd5s)>,
    /// The nodes on which an outage holds one more long poll.
    pub(crate) probed_nodes: BTreeSet<usize>,
    /// The revision of the config that a listener holds, by listener and key.
    held_revisions: BTreeMap<(usize, usize), Revision>,
    /// The time at which a listener first received each revision.
    received: BTreeMap<Revision, Instant>,
}

/// Records that a node has notified a listener. Checks that the node has the listener's version, unless
/// that is so new that a healthy node can lack it too.
pub(crate) fn check_notified(world: &World, listener: usize, index: usize, key: usize) {
    let Some(running) = world.running(index) else { return };
    let (entry, applied) = running.node.store().config(&world.keys[key]);
    let revision = entry.map(|it| it.modify_revision()).unwrap_or_default();
    let mut states = world.listeners.lock();
    states.received.entry(revision).or_insert_with(Instant::now);
    if let Some(held) = states.held_revisions.insert((listener, key), revision)
        && held > applied
        && states.received[&held].elapsed() > world.plan.environment.for_write(REPLICATION_LAG)
    {
        world.report_violation(format!("n{index} moves l{listener} back from {held} to {applied}"));
    }
}

/// Checks the held long polls and the watch index of every running node.
pub(crate) fn check(world: &World) {
    for index in 0..world.nodes() {
        let is_paused = world.simulated_host(index).is_paused();
        let Some(running) = world.running(index) else { continue };
        let mut held = world.listeners.lock();
        let mut polls = usize::from(held.probed_nodes.contains(&index));
        let mut keys = polls;
        let is_current = !is_paused && !running.node.watch_index().may_be_behind();
        for (number, poll) in &mut held.polls {
            if poll.node_index != index || poll.incarnation != running.incarnation {
                continue;
            }
            polls += 1;
            keys += poll.client_md5s.len();
            let store = running.node.store();
            let differs = poll.client_md5s.iter().find(|(key, md5)| {
                (is_current || md5.is_none()) && store.md5(&world.keys[*key]) != *md5
            });
            match differs {
                Some((key, _)) if !is_paused => {
                    let since = *poll.stale_since.get_or_insert_with(Instant::now);
                    if since.elapsed() > NOTIFY_TIMEOUT {
                        world.report_violation(format!(
                            "l{number} at n{index} was not notified that key{key} changed"
                        ));
                    }
                }
                Some(_) | None => poll.stale_since = None,
            }
        }
        let index_size = running.node.watch_index().listeners();
        if index_size != keys || running.node.polls().open_polls() != polls {
            world.report_violation(format!(
                "n{index} has {index_size} listeners in its watch index, expected {keys}"
            ));
        }
    }
}

/// Checks that every listener has the MD5s of node `index`, whichever node it listens on.
pub(crate) fn check_current(world: &World, index: usize) {
    let node = world.running(index).expect("a running node").node;
    for (number, (_, client_md5s)) in &world.listeners.lock().client_md5s {
        if client_md5s.iter().any(|(key, md5)| node.store().md5(&world.keys[*key]) != *md5) {
            world.report_violation(format!("l{number} is stale although a majority is healthy"));
        }
    }
}

/// Checks that every listener ends with the same MD5s as its node.
pub(crate) fn check_final(world: &World) {
    let held = world.listeners.lock();
    for (number, (node_index, client_md5s)) in &held.client_md5s {
        let Some(running) = world.running(*node_index) else { continue };
        for (key, md5) in client_md5s {
            if running.node.store().md5(&world.keys[*key]) != *md5 {
                world.report_violation(format!(
                    "l{number} at n{node_index} ended with a stale MD5 for key{key}"
                ));
            }
        }
    }
    if held.polls.len() != world.plan.listeners {
        world.report_violation(format!(
            "{} of {} listeners are held",
            held.polls.len(),
            world.plan.listeners
        ));
    }
}
