//! Who listens, on this node and on all: by key, by address, and how many have heard of a change.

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

/// Longest that other nodes may take to say who listens.
const PATIENCE: Duration = Duration::from_secs(3);

/// Who had less time than this to answer is not taken for silent.
const ANSWERABLE: Duration = Duration::from_millis(100);
/// Longest that they may take to count them: a publish waits for that.
const COUNTED_WITHIN: Duration = Duration::from_secs(1);

/// First and longest pause between two looks at who has heard.
const PAUSES: (Duration, Duration) = (Duration::from_millis(5), Duration::from_millis(100));

/// The md5 that clients have, by address or by key: one for each, the last found.
pub(crate) type ClientHashes = BTreeMap<String, String>;

/// Listeners of a key at one address.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Count {
    /// Have what they are to see.
    pub(crate) current: usize,
    pub(crate) all: usize,
    /// One has read it since, and perhaps does not listen again yet.
    #[serde(default)]
    pub(crate) has_read: bool,
}

/// Listeners of a key by the address of their client.
pub(crate) type ListenerCounts = BTreeMap<String, Count>;

fn waiters(node: &Node) -> AllWaiters<'_> {
    AllWaiters { polls: node.polls(), subscribers: node.subscribers() }
}

/// As answers have it: nothing for a client that has no such configuration.
fn claimed(claim: ClientMd5) -> String {
    match claim {
        ClientMd5::Digest(md5) => md5.to_string(),
        ClientMd5::Empty | ClientMd5::Other | ClientMd5::Outdated => String::new(),
    }
}

/// Who listens to a key at this node.
pub(crate) fn of_key_here(node: &Node, key: &GroupKey) -> ClientHashes {
    let waiters = waiters(node);
    let mut claims = ClientHashes::new();
    node.watch_index().listeners_of(key, &mut |waiter, claim| {
        let ip = waiters.with_labels(waiter, |labels| labels.ip().to_owned());
        claims.extend(ip.map(|ip| (ip, claimed(claim))));
    });
    claims
}

/// What clients of an address listen to at this node.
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

/// How many listen to each key at this node, and have what they are to see.
pub(crate) fn count_here(node: &Node, keys: &[GroupKey]) -> Vec<ListenerCounts> {
    let of = |key: &GroupKey| {
        let (waiters, standing) = (waiters(node), node.store().standing(key));
        counted(node, key, |waiter, claim, labels| {
            waiters.is_current(waiter, key, claim, standing.md5_for(labels))
        })
    };
    keys.iter().map(of).collect()
}

/// Waits until this node has a revision, and has told its listeners of it: before, some seem to have
/// what they are to see, for it is what they had.
///
/// # Errors
/// It does not come in time.
pub(crate) async fn told(node: &Node, revision: Revision) -> Result<(), String> {
    let deadline = Instant::now() + COUNTED_WITHIN;
    node.wait_revision(revision, deadline).await.map_err(|error| error.to_string())?;
    let settled = timeout_at(deadline, node.announce_queue().settled()).await;
    settled.map_err(|_| "timed out waiting for listeners to be notified".to_owned())
}

/// Counts the listeners of a key at this node, and those that `is_current` says are so.
fn counted(
    node: &Node,
    key: &GroupKey,
    is_current: impl Fn(WaiterId, ClientMd5, &Labels) -> bool,
) -> ListenerCounts {
    let waiters = waiters(node);
    let mut counts = ListenerCounts::new();
    node.watch_index().listeners_of(key, &mut |waiter, claim| {
        // Copied: what is asked about it may want the waiter's lock.
        let Some(labels) = waiters.with_labels(waiter, Labels::clone) else { return };
        let count = counts.entry(labels.ip().to_owned()).or_default();
        count.all += 1;
        count.current += usize::from(is_current(waiter, claim, &labels));
    });
    counts
}

/// Who listens to a key at any node; nodes that do not answer are left out.
pub(crate) async fn of_key(
    node: &Node,
    key: &Allowed<Read, GroupKey>,
    is_everywhere: bool,
) -> ClientHashes {
    merged(node, Question::ListenersOfKey(key.as_str().to_owned()), is_everywhere).await
}

/// What clients of an address listen to at any node, and the caller may read.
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

/// The listeners of each key at all nodes that answer, there after a revision if one is given; and how
/// many nodes do not answer.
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

/// Listeners of a key at this node; as current count those who have already what they would see
/// after a publish of this content.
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

/// The same of all nodes that answer, and how many do not.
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

/// How many of the listeners a publish waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ListenerShare(u8);

impl ListenerShare {
    /// `all` or `N%`, 1 to 100.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        if text.eq_ignore_ascii_case("all") {
            return Some(Self(100));
        }
        let percent: u8 = text.strip_suffix('%')?.parse().ok()?;
        (1..=100).contains(&percent).then_some(Self(percent))
    }

    /// So many of all, rounded up.
    fn of(self, all: usize) -> usize {
        (all.saturating_mul(usize::from(self.0))).div_ceil(100)
    }
}

/// A wish to wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Wait {
    pub(crate) share: ListenerShare,
    /// From when the publish is applied.
    pub(crate) at_most: Duration,
}

/// Those that a publish waits for: the listeners of its keys just before.
#[derive(Debug)]
pub(crate) struct Awaited {
    keys: Vec<GroupKey>,
    before: Vec<ListenerCounts>,
    silent: usize,
    share: ListenerShare,
}

/// How far a change got.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Reached {
    /// Listened just before, on all nodes that answered.
    pub(crate) total: usize,
    /// Of those, have shown since that they have what they are to see.
    pub(crate) reached: usize,
    /// Nodes that did not say who listens there, or did not say it again.
    #[serde(skip_serializing_if = "is_none")]
    pub(crate) silent_nodes: usize,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
pub(crate) const fn is_none(count: &usize) -> bool {
    *count == 0
}

impl Awaited {
    /// Counts who listens now.
    pub(crate) async fn begin(
        node: &Node,
        mut keys: Vec<GroupKey>,
        share: ListenerShare,
        deadline: Instant,
    ) -> Self {
        let (mut before, silent) = count(node, &keys, None, deadline).await;
        // What nobody listens to is not asked about again.
        let mut watched = before.iter().map(|counts| !counts.is_empty());
        keys.retain(|_| watched.next().unwrap_or_default());
        before.retain(|counts| !counts.is_empty());
        Self { keys, before, silent, share }
    }

    /// Waits until so many have what they are to see after a revision, or the deadline.
    ///
    /// A client is known by its address only: of those at one address as many count as there were.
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
            // A node that did not answer in time takes nothing back.
            reached = reached.max(now);
            if reached >= wanted || Instant::now() + pause >= deadline {
                return Reached { total, reached, silent_nodes: silent.max(self.silent) };
            }
            // What happens at other nodes is not told here: they are asked again.
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(longest);
        }
    }
}

/// How many of those before have what they are to see now.
fn shown(before: &ListenerCounts, now: &ListenerCounts) -> usize {
    let of_ip = |(ip, before): (&String, &Count)| {
        let now = now.get(ip).copied().unwrap_or_default();
        // Who has read it may be among those who listen again, at this node or at another.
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
