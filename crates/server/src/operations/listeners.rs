//! Queries config listeners on this node and across the cluster: by key, by address, and how many
//! have received a change.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::command::Writer;
use quorate_core::content::Md5;
use quorate_core::key::GroupKey;
use quorate_core::kind::gray::{Labels, Rule};
use quorate_core::subscribe::AllWaiters;
use quorate_core::time::Revision;
use quorate_core::watch::{ClientMd5, WaiterId};
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout_at};

use super::config::PublishRequest;
use crate::access::{Allowed, Caller, Read};
use crate::ask::{Question, ask_all, ask_and_count};

/// Timeout for peers to list their listeners.
const PATIENCE: Duration = Duration::from_secs(3);

/// A node that had less time than this to respond is not reported as unreachable.
const ANSWERABLE: Duration = Duration::from_millis(100);
/// Timeout for peers to count their listeners. A publish waits for the counts.
const COUNTED_WITHIN: Duration = Duration::from_secs(1);

/// Initial and maximum delay between checks of a change's delivery.
const PAUSES: (Duration, Duration) = (Duration::from_millis(5), Duration::from_millis(100));

/// Client MD5s by address or by key. Of duplicates, the last one found wins.
pub(crate) type ClientHashes = BTreeMap<String, String>;

/// The listeners of a key at one address.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Count {
    /// Number of listeners that are up to date.
    pub(crate) current: usize,
    pub(crate) all: usize,
    /// Whether a client has read the change, although it may not be listening again yet.
    #[serde(default)]
    pub(crate) has_read: bool,
}

/// The listeners of a key, by client address.
pub(crate) type ListenerCounts = BTreeMap<String, Count>;

fn waiters(node: &Node) -> AllWaiters<'_> {
    AllWaiters { polls: node.polls(), subscribers: node.subscribers() }
}

/// Formats a client MD5 for responses. It is empty if the client has no valid one.
fn claimed(claim: ClientMd5) -> String {
    match claim {
        ClientMd5::Digest(md5) => md5.to_string(),
        ClientMd5::Empty | ClientMd5::Other | ClientMd5::Outdated => String::new(),
    }
}

/// Returns this node's listeners of a key, by address.
pub(crate) fn of_key_here(node: &Node, key: &GroupKey) -> ClientHashes {
    let waiters = waiters(node);
    let mut claims = ClientHashes::new();
    node.watch_index().listeners_of(key, &mut |waiter, claim| {
        let ip = waiters.with_labels(waiter, |labels| labels.ip().to_owned());
        claims.extend(ip.map(|ip| (ip, claimed(claim))));
    });
    claims
}

/// Returns the keys that clients at an address listen to on this node.
pub(crate) fn of_ip_here(node: &Node, ip: &str) -> ClientHashes {
    let waiters = waiters(node);
    let mut claims = ClientHashes::new();
    node.watch_index().all_listeners(&mut |key, waiter, claim| {
        if waiters.with_labels(waiter, |labels| labels.ip() == ip) == Some(true) {
            claims.insert(key.as_str().to_owned(), claimed(claim));
        }
    });
    claims
}

/// Counts this node's listeners of each key, and those that are up to date.
pub(crate) fn count_here(node: &Node, keys: &[GroupKey]) -> Vec<ListenerCounts> {
    let of = |key: &GroupKey| {
        let (waiters, standing) = (waiters(node), node.store().standing(key));
        counted(node, key, |waiter, claim, labels| {
            waiters.is_current(waiter, key, claim, standing.md5_for(labels))
        })
    };
    keys.iter().map(of).collect()
}

/// Waits until this node has applied a revision and notified its listeners. Before that, some
/// outdated listeners still appear up to date.
///
/// # Errors
/// The wait timed out.
pub(crate) async fn told(node: &Node, revision: Revision) -> Result<(), String> {
    let deadline = Instant::now() + COUNTED_WITHIN;
    node.wait_revision(revision, deadline).await.map_err(|error| error.to_string())?;
    let settled = timeout_at(deadline, node.announce_queue().settled()).await;
    settled.map_err(|_| "timed out waiting for listeners to be notified".to_owned())
}

/// Counts this node's listeners of a key, and those that satisfy `is_current`.
fn counted(
    node: &Node,
    key: &GroupKey,
    is_current: impl Fn(WaiterId, ClientMd5, &Labels) -> bool,
) -> ListenerCounts {
    let waiters = waiters(node);
    let mut counts = ListenerCounts::new();
    node.watch_index().listeners_of(key, &mut |waiter, claim| {
        // Clone the labels, because `is_current` may need the waiter's lock.
        let Some(labels) = waiters.with_labels(waiter, Labels::clone) else { return };
        let count = counts.entry(labels.ip().to_owned()).or_default();
        count.all += 1;
        count.current += usize::from(is_current(waiter, claim, &labels));
    });
    counts
}

/// Returns a key's listeners on this node or on all nodes that respond.
pub(crate) async fn of_key(
    node: &Node,
    key: &Allowed<Read, GroupKey>,
    is_everywhere: bool,
) -> ClientHashes {
    merged(node, Question::ListenersOfKey(key.as_str().to_owned()), is_everywhere).await
}

/// Returns the keys that clients at an address listen to, limited to those that the caller may
/// read.
pub(crate) async fn of_ip(
    node: &Node,
    caller: &Caller,
    ip: &str,
    is_everywhere: bool,
) -> Vec<(GroupKey, String)> {
    let all = merged(node, Question::ListenersOfIp(ip.to_owned()), is_everywhere).await;
    let keys =
        all.into_iter().filter_map(|(key, md5)| Some((GroupKey::from_record(&key).ok()?, md5)));
    keys.filter(|(key, _)| caller.sees(key)).collect()
}

async fn merged(node: &Node, question: Question, is_everywhere: bool) -> ClientHashes {
    let deadline = is_everywhere.then(|| Instant::now() + PATIENCE);
    let answers: Vec<ClientHashes> = ask_all(node, question, deadline).await;
    answers.into_iter().flatten().collect()
}

/// Counts each key's listeners on all nodes, once they have processed `after` if it is set. Also
/// returns the number of nodes that did not respond.
async fn count(
    node: &Node,
    of: &[GroupKey],
    after: Option<Revision>,
    deadline: Instant,
) -> (Vec<ListenerCounts>, usize) {
    let keys = of.iter().map(|it| it.as_str().to_owned()).collect();
    let question = match after {
        None => Question::CountListeners(keys),
        Some(Revision(revision)) => Question::CountListenersAt { keys, revision },
    };
    let deadline = deadline.min(Instant::now() + COUNTED_WITHIN);
    let mut of_keys = vec![Vec::new(); of.len()];
    let (answers, silent): (Vec<Vec<ListenerCounts>>, _) =
        ask_and_count(node, question, Some(deadline)).await;
    for (of_key, counts) in answers.into_iter().flat_map(|answer| (0..).zip(answer)) {
        if let Some(all) = of_keys.get_mut::<usize>(of_key) {
            all.push(counts);
        }
    }
    (of_keys.into_iter().map(sum).collect(), silent)
}

fn sum(answers: Vec<ListenerCounts>) -> ListenerCounts {
    let mut all = ListenerCounts::new();
    for (ip, Count { current, all: more, has_read }) in answers.into_iter().flatten() {
        let count = all.entry(ip).or_default();
        count.current += current;
        count.all += more;
        count.has_read |= has_read;
    }
    all
}

/// Counts this node's listeners of a key. Those that a publish of `md5` would not affect count as
/// current.
pub(crate) fn affected_here(
    node: &Node,
    key: &GroupKey,
    md5: Md5,
    rule: Option<Rule>,
) -> ListenerCounts {
    let nothing =
        PublishRequest::new(Allowed::by_server(key.clone()), Bytes::new(), Writer::default());
    let publish = PublishRequest { md5, rule, ..nothing };
    let (_, after) = node.store().freeze().foretell(&publish.into_command());
    let standing = after.standing(key);
    counted(node, key, |_, claim, labels| claim.matches(standing.md5_for(labels)))
}

/// Sums [`affected_here`] over all nodes, and returns the number of nodes that did not respond.
pub(crate) async fn affected(
    node: &Node,
    key: &GroupKey,
    md5: Md5,
    rule: Option<Rule>,
    deadline: Instant,
) -> (ListenerCounts, usize) {
    let rule = rule.map(|rule| (rule.kind().to_owned(), rule.expression().to_owned()));
    let (key, md5) = (key.as_str().to_owned(), md5.to_string());
    let question = Question::AffectedListeners { key, md5, rule };
    let deadline = deadline.min(Instant::now() + COUNTED_WITHIN);
    let (answers, silent) = ask_and_count(node, question, Some(deadline)).await;
    (sum(answers), silent)
}

/// The percentage of listeners that a publish waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ListenerShare(u8);

impl ListenerShare {
    /// Parses `all` or `N%`, where N is 1 to 100.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        if text.eq_ignore_ascii_case("all") {
            return Some(Self(100));
        }
        let percent: u8 = text.strip_suffix('%')?.parse().ok()?;
        (1..=100).contains(&percent).then_some(Self(percent))
    }

    /// Returns this percentage of `all`, rounded up.
    fn of(self, all: usize) -> usize {
        (all.saturating_mul(usize::from(self.0))).div_ceil(100)
    }
}

/// A request to wait for listeners after a publish.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Wait {
    pub(crate) share: ListenerShare,
    /// The timeout, measured from when the publish is applied.
    pub(crate) at_most: Duration,
}

/// The listeners that a publish waits for, counted just before it.
#[derive(Debug)]
pub(crate) struct Awaited {
    keys: Vec<GroupKey>,
    before: Vec<ListenerCounts>,
    silent: usize,
    share: ListenerShare,
}

/// The delivery report of a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Reached {
    /// Number of listeners before the change, on all nodes that responded.
    pub(crate) total: usize,
    /// Number of those listeners that are known to be up to date.
    pub(crate) reached: usize,
    /// Number of nodes that did not respond, before or after the change.
    #[serde(skip_serializing_if = "is_none")]
    pub(crate) silent_nodes: usize,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
pub(crate) const fn is_none(count: &usize) -> bool {
    *count == 0
}

impl Awaited {
    /// Counts the current listeners.
    pub(crate) async fn begin(
        node: &Node,
        mut keys: Vec<GroupKey>,
        share: ListenerShare,
        deadline: Instant,
    ) -> Self {
        let (mut before, silent) = count(node, &keys, None, deadline).await;
        // Do not query keys without listeners again.
        let mut watched = before.iter().map(|counts| !counts.is_empty());
        keys.retain(|_| watched.next().unwrap_or_default());
        before.retain(|counts| !counts.is_empty());
        Self { keys, before, silent, share }
    }

    /// Waits until enough listeners are up to date with `revision`, or until the deadline.
    ///
    /// Clients are identified only by address, so each address counts at most as many listeners as
    /// it had before.
    pub(crate) async fn wait(self, node: &Node, revision: Revision, deadline: Instant) -> Reached {
        let total = self.before.iter().flat_map(BTreeMap::values).map(|count| count.all).sum();
        let wanted = self.share.of(total);
        if total == 0 {
            return Reached { total, reached: 0, silent_nodes: self.silent };
        }
        let ((mut pause, longest), mut reached, mut silent) = (PAUSES, 0, 0);
        loop {
            let had_time = deadline.saturating_duration_since(Instant::now()) >= ANSWERABLE;
            let (now, missing) = count(node, &self.keys, Some(revision), deadline).await;
            if had_time {
                silent = missing;
            }
            let now = self.before.iter().zip(&now).map(|(before, now)| shown(before, now)).sum();
            // Keep the maximum, so that a late response from a node does not lower the count.
            reached = reached.max(now);
            if reached >= wanted || Instant::now() + pause >= deadline {
                return Reached { total, reached, silent_nodes: silent.max(self.silent) };
            }
            // Peers do not report progress, so poll them.
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(longest);
        }
    }
}

/// Returns how many of the earlier listeners are up to date.
fn shown(before: &ListenerCounts, now: &ListenerCounts) -> usize {
    let of_ip = |(ip, before): (&String, &Count)| {
        let now = now.get(ip).copied().unwrap_or_default();
        // A reader may also be listening again on some node, so do not count it twice.
        now.current.max(usize::from(now.has_read)).min(before.all)
    };
    before.iter().map(of_ip).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_are_rounded_up() {
        for (text, all, want) in [("all", 3, 3), ("50%", 3, 2), ("1%", 3, 1), ("100%", 0, 0)] {
            assert_eq!(ListenerShare::parse(text).unwrap().of(all), want, "{text} {all}");
        }
    }

    #[test]
    fn those_who_came_later_do_not_stand_for_others() {
        let counts = |rows: &[(&str, usize, usize)]| -> ListenerCounts {
            let row = |&(ip, current, all): &(&str, usize, usize)| {
                (ip.to_owned(), Count { current, all, has_read: current == 1 })
            };
            rows.iter().map(row).collect()
        };
        let before = counts(&[("a", 0, 2), ("b", 0, 1)]);
        for (now, want) in [
            (counts(&[]), 0),
            (counts(&[("a", 1, 2), ("b", 1, 1)]), 2),
            (counts(&[("a", 5, 5), ("c", 9, 9)]), 2),
        ] {
            assert_eq!(shown(&before, &now), want, "{now:?}");
        }
    }
}
