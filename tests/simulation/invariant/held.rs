//! No listener misses a change. A held long poll with a stale MD5 completes promptly, the watch
//! index contains exactly the live listeners, and every listener ends with the latest MD5.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::listener::Claims;
use crate::world::World;

/// Time limit for a running node to notify a listener.
const ANNOUNCED_WITHIN: Duration = Duration::from_millis(500);

/// The client's view of a held long poll.
#[derive(Debug)]
pub(crate) struct HeldPoll {
    pub(crate) home: usize,
    pub(crate) incarnation: u64,
    pub(crate) claims: Claims,
    /// Time at which the node's MD5 was first seen to differ from the client's.
    pub(crate) stale_since: Option<Instant>,
}

#[derive(Debug, Default)]
pub(crate) struct Held {
    /// Held long polls, by listener.
    pub(crate) polls: BTreeMap<usize, HeldPoll>,
    /// Node and client MD5s of each listener.
    pub(crate) claims: BTreeMap<usize, (usize, Claims)>,
}

/// Checks the held long polls and the watch index of every running node.
pub(crate) fn check(world: &World) {
    for index in 0..world.nodes() {
        let is_paused = world.station(index).is_paused();
        let Some(running) = world.running(index) else { continue };
        let mut held = world.held.lock();
        let mut keys = 0;
        let mut polls = 0;
        for (number, poll) in &mut held.polls {
            if poll.home != index || poll.incarnation != running.incarnation {
                continue;
            }
            polls += 1;
            keys += poll.claims.len();
            let store = running.node.store();
            let differs =
                poll.claims.iter().find(|(key, md5)| store.md5(&world.keys[*key]) != *md5);
            match differs {
                Some((key, _)) if !is_paused => {
                    let since = *poll.stale_since.get_or_insert_with(Instant::now);
                    if since.elapsed() > ANNOUNCED_WITHIN {
                        world.broken(format!(
                            "l{number} at n{index} was not notified that key{key} changed"
                        ));
                    }
                }
                Some(_) | None => poll.stale_since = None,
            }
        }
        let index_size = running.node.watch_index().listeners();
        if index_size != keys || running.node.polls().held() != polls {
            world.broken(format!(
                "n{index} has {index_size} listeners in its watch index, expected {keys}"
            ));
        }
    }
}

/// Checks that every listener ends with the same MD5s as its node.
pub(crate) fn check_final(world: &World) {
    let held = world.held.lock();
    for (number, (home, claims)) in &held.claims {
        let Some(running) = world.running(*home) else { continue };
        for (key, md5) in claims {
            if running.node.store().md5(&world.keys[*key]) != *md5 {
                world.broken(format!("l{number} at n{home} ended with a stale MD5 for key{key}"));
            }
        }
    }
    if held.polls.len() != world.plan.listeners {
        world.broken(format!(
            "{} of {} listeners are held",
            held.polls.len(),
            world.plan.listeners
        ));
    }
}
