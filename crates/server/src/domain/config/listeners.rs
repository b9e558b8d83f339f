//! Queries config listeners on this node and across the cluster. Lists them by config key or by
//! client address, and counts how many have received a change.

mod counts;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use quorate_core::command::{ChangeItem, WriteSource};
use quorate_core::content::Md5;
use quorate_core::ip;
use quorate_core::key::GroupKey;
use quorate_core::model::gray::{ClientLabels, GrayRule, PublishedVersions};
use quorate_core::subscribe::AllWaiters;
use quorate_core::time::Revision;
use quorate_core::watch::{ClientMd5, WaiterId};
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout_at};

pub(crate) use self::counts::{Audience, ListenerCount, ListenerCounts};
use super::PublishRequest;
use super::large_content::large_versions;
use super::propose::with_current_policies;
use crate::auth::{Allowed, Caller, Read};
use crate::domain::operation::peer_query::{
    AffectedListenersParams, CountListenersAtParams, NodeScope, PeerMethod, PeerQuery,
    PeerResponses,
};

/// Lists a node's listeners of a config key.
pub(crate) const LISTENERS_OF_KEY: PeerMethod<String, ClientHashes> =
    PeerMethod::new(PeerQuery::ListenersOfKey, Duration::from_secs(3));

/// Lists a node's listeners at an IP address.
pub(crate) const LISTENERS_OF_IP: PeerMethod<String, ClientHashes> =
    PeerMethod::new(PeerQuery::ListenersOfIp, Duration::from_secs(3));

/// Counts a node's listeners of each config key.
pub(crate) const COUNT_LISTENERS: PeerMethod<Vec<String>, Vec<ListenerCounts>> =
    PeerMethod::new(PeerQuery::CountListeners, COUNT_TIMEOUT);

/// Counts a node's listeners of each config key, once they have been notified of a revision.
pub(crate) const COUNT_LISTENERS_AT: PeerMethod<CountListenersAtParams, Vec<ListenerCounts>> =
    PeerMethod::new(PeerQuery::CountListenersAt, COUNT_TIMEOUT);

/// Counts a node's listeners that a publish would affect.
pub(crate) const AFFECTED_LISTENERS: PeerMethod<AffectedListenersParams, ListenerCounts> =
    PeerMethod::new(PeerQuery::AffectedListeners, COUNT_TIMEOUT);

/// A node counts as unreachable only if it failed to respond to a query that had at least this much
/// time. The last query before a deadline can have less.
const MIN_RESPONSE_TIME: Duration = Duration::from_millis(100);
/// Timeout for the other nodes to count their listeners. It is short because a publish waits for
/// the counts.
const COUNT_TIMEOUT: Duration = Duration::from_secs(1);

/// Initial and maximum delay between checks of how many listeners have received a change.
const POLL_DELAYS: (Duration, Duration) = (Duration::from_millis(5), Duration::from_millis(100));

/// The MD5s that listeners report, keyed by client address or by config key, depending on the
/// query. If several listeners share a map key, the last one found wins.
pub(crate) type ClientHashes = BTreeMap<String, String>;

fn waiters(node: &Node) -> AllWaiters<'_> {
    AllWaiters { polls: node.polls(), subscribers: node.subscribers() }
}

/// Formats a client MD5 for responses. It is empty if the client has no valid one.
fn format_md5(client_md5: ClientMd5) -> String {
    client_md5.digest().map(|md5| md5.to_string()).unwrap_or_default()
}

/// Returns this node's listeners of a key, by address.
pub(crate) fn local_by_key(node: &Node, key: &GroupKey) -> ClientHashes {
    let waiters = waiters(node);
    let mut md5s = ClientHashes::new();
    node.watch_index().listeners_of(key, &mut |waiter, client_md5| {
        let ip = waiters.with_labels(waiter, |labels| labels.ip().to_owned());
        md5s.extend(ip.map(|ip| (ip, format_md5(client_md5))));
    });
    md5s
}

/// Returns the keys that clients at an address listen to on this node.
pub(crate) fn local_by_ip(node: &Node, ip: &str) -> ClientHashes {
    let waiters = waiters(node);
    let mut md5s = ClientHashes::new();
    node.watch_index().all_listeners(&mut |key, waiter, client_md5| {
        if waiters.with_labels(waiter, |labels| ip::canonical(labels.ip()) == ip::canonical(ip))
            == Some(true)
        {
            md5s.insert(key.as_str().to_owned(), format_md5(client_md5));
        }
    });
    md5s
}

/// Counts this node's listeners of each key, and those that are up to date.
pub(crate) fn count_local(node: &Node, keys: &[GroupKey]) -> Vec<ListenerCounts> {
    let count_key = |key: &GroupKey| {
        let waiters = waiters(node);
        let state = node.store().snapshot();
        let versions = state.published_versions(key);
        let large = large_versions(&state, key);
        count_matching(node, key, &versions, |waiter, client_md5, labels| {
            let expected = versions.md5_for(labels);
            // A client also acknowledges the notification of content that it cannot receive.
            if expected.is_some_and(|md5| large.contains(&md5)) {
                return client_md5.has_version(expected);
            }
            waiters.is_current(waiter, key, client_md5, expected)
        })
    };
    keys.iter().map(count_key).collect()
}

/// The reason this node cannot confirm that its listeners were notified.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotifyWaitError {
    #[error(transparent)]
    NotApplied(#[from] quorate_raft::error::ReadError),
    #[error("timed out waiting for listeners to be notified")]
    NotNotified,
}

/// Waits until this node has applied a revision and notified its listeners. Count listeners only
/// afterward: until then, some outdated ones still appear up to date.
///
/// # Errors
/// The wait timed out.
pub(crate) async fn wait_until_notified(
    node: &Node,
    revision: Revision,
) -> Result<(), NotifyWaitError> {
    let deadline = Instant::now() + COUNT_TIMEOUT;
    node.wait_revision(revision, deadline).await?;
    let settled = timeout_at(deadline, node.notify_queue().flush()).await;
    settled.map_err(|_| NotifyWaitError::NotNotified)
}

/// Counts this node's listeners of a key, and those that satisfy `is_current`.
fn count_matching(
    node: &Node,
    key: &GroupKey,
    versions: &PublishedVersions,
    is_current: impl Fn(WaiterId, ClientMd5, &ClientLabels) -> bool,
) -> ListenerCounts {
    let waiters = waiters(node);
    let mut counts = ListenerCounts::new();
    node.watch_index().listeners_of(key, &mut |waiter, client_md5| {
        // Clone the labels instead of calling `is_current` inside `with_labels`, because both may
        // take the waiter's lock.
        let Some(labels) = waiters.with_labels(waiter, ClientLabels::clone) else { return };
        let count = counts.entry(labels.ip().to_owned()).or_default();
        // A rollout holds no client back from a direct write: it blocks the write, or ends with it.
        let release = versions.releases.as_ref().and_then(|it| it.matching(&labels));
        let release = release.filter(|it| it.rule.rollout_id().is_none());
        count.add(release.map(|it| &*it.name), is_current(waiter, client_md5, &labels));
    });
    counts
}

/// Returns a key's listeners on this node or on all nodes that respond.
pub(crate) async fn by_key(
    node: &Node,
    key: &Allowed<Read, GroupKey>,
    is_aggregated: bool,
) -> ClientHashes {
    let nodes = NodeScope::all_if(is_aggregated);
    let found = LISTENERS_OF_KEY.query(node, key.as_str().to_owned(), nodes).await;
    found.responses.into_iter().flatten().collect()
}

/// Returns the keys that clients at an address listen to, limited to those that the caller may
/// read.
pub(crate) async fn by_ip(
    node: &Node,
    caller: &Caller,
    ip: &str,
    is_aggregated: bool,
) -> Vec<(GroupKey, String)> {
    let nodes = NodeScope::all_if(is_aggregated);
    let found = LISTENERS_OF_IP.query(node, ip.to_owned(), nodes).await;
    let all: ClientHashes = found.responses.into_iter().flatten().collect();
    let keys =
        all.into_iter().filter_map(|(key, md5)| Some((GroupKey::from_record(&key).ok()?, md5)));
    keys.filter(|(key, _)| caller.can_list(key)).collect()
}

/// Counts the audience of each config key on all nodes. Also returns the number of nodes that did
/// not respond.
///
/// `after` is the revision of a publish. If it is set, each node counts only once it has applied
/// that revision and notified its listeners.
pub(crate) async fn count(
    node: &Node,
    config_keys: &[(GroupKey, Audience)],
    after: Option<Revision>,
    deadline: Instant,
) -> (Vec<ListenerCounts>, usize) {
    let keys = config_keys.iter().map(|(key, _)| key.as_str().to_owned()).collect();
    let PeerResponses { responses, silent_nodes } = match after {
        None => COUNT_LISTENERS.query_all_until(node, keys, deadline).await,
        Some(Revision(revision)) => {
            let params = CountListenersAtParams { keys, revision };
            COUNT_LISTENERS_AT.query_all_until(node, params, deadline).await
        }
    };
    let mut per_key = vec![Vec::new(); config_keys.len()];
    for (key_index, counts) in responses.into_iter().flat_map(|response| (0..).zip(response)) {
        if let Some(all) = per_key.get_mut::<usize>(key_index) {
            all.push(counts);
        }
    }
    let sums = config_keys.iter().zip(per_key).map(|((_, audience), counts)| audience.sum(counts));
    (sums.collect(), silent_nodes)
}

/// Counts this node's listeners of a key for a dry run of a publish. `md5` is the MD5 of the new
/// content, and `rule` is set for a gray release. Listeners that the publish would not notify count
/// as `current`.
pub(crate) fn affected_local(
    node: &Node,
    key: &GroupKey,
    md5: Md5,
    rule: Option<GrayRule>,
) -> ListenerCounts {
    let nothing =
        PublishRequest::new(Allowed::unchecked(key.clone()), Bytes::new(), WriteSource::default());
    let publish = PublishRequest { md5, rule, ..nothing };
    let state = node.store().snapshot();
    let (_, after) = state.dry_run(&with_current_policies(&state, publish.into_command()));
    let versions = after.published_versions(key);
    count_matching(node, key, &versions, |_, client_md5, labels| {
        client_md5.matches(versions.md5_for(labels))
    })
}

/// Sums [`affected_local`] over all nodes, and returns the number of nodes that did not respond.
pub(crate) async fn affected(
    node: &Node,
    key: &GroupKey,
    md5: Md5,
    rule: Option<GrayRule>,
    audience: &Audience,
    deadline: Instant,
) -> (ListenerCounts, usize) {
    let rule = rule.map(|rule| (rule.kind().to_owned(), rule.expression().to_owned()));
    let key = key.as_str().to_owned();
    let md5 = md5.to_string();
    let params = AffectedListenersParams { key, md5, rule };
    let found = AFFECTED_LISTENERS.query_all_until(node, params, deadline).await;
    (audience.sum(found.responses), found.silent_nodes)
}

/// The percentage of listeners that a publish waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ListenerPercent(u8);

impl ListenerPercent {
    /// Parses `all` or `N%`, where N is 1 to 100.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        if text.eq_ignore_ascii_case("all") {
            return Some(Self(100));
        }
        let percent: u8 = text.strip_suffix('%')?.parse().ok()?;
        (1..=100).contains(&percent).then_some(Self(percent))
    }

    /// Returns this percentage of `all`, rounded up.
    fn applied_to(self, all: usize) -> usize {
        (all.saturating_mul(usize::from(self.0))).div_ceil(100)
    }
}

/// A request to wait for listeners after a publish.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Wait {
    pub(crate) percent: ListenerPercent,
    /// The timeout, measured from when the publish is applied.
    pub(crate) timeout: Duration,
}

/// The listeners that a publish waits for. They are counted just before the publish.
#[derive(Debug)]
pub(crate) struct AwaitedListeners {
    keys: Vec<(GroupKey, Audience)>,
    before: Vec<ListenerCounts>,
    unreachable: usize,
    percent: ListenerPercent,
}

/// Delivery progress of a change, counting only listeners that existed before the change.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct DeliveryReport {
    /// Number of listeners just before the change, without those that a gray release holds back.
    pub total: usize,
    /// Number of those listeners that are confirmed to have the new content.
    pub reached: usize,
    /// Number of nodes that did not report their listeners. Omitted if all nodes responded.
    #[serde(skip_serializing_if = "is_zero")]
    pub silent_nodes: usize,
    /// Number of listeners that a gray release keeps from receiving the change. Omitted if there
    /// are none.
    #[serde(skip_serializing_if = "is_zero")]
    pub held_back: usize,
    /// The names of those gray releases. Omitted if there are none.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub gray_releases: BTreeSet<String>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
pub(crate) const fn is_zero(count: &usize) -> bool {
    *count == 0
}

impl AwaitedListeners {
    /// Counts the listeners that a publish is meant for.
    pub(crate) async fn of_publish(
        node: &Node,
        request: &PublishRequest,
        percent: ListenerPercent,
        deadline: Instant,
    ) -> Self {
        let key = GroupKey::clone(&request.key);
        let Some(rule) = &request.rule else {
            return Self::begin(node, vec![(key, Audience::Formal)], percent, deadline).await;
        };
        // Only a dry run shows whom the release will select. The count is still needed, because it
        // makes the nodes track reads.
        let audience = Audience::Release(rule.release_name());
        let keys = vec![(key.clone(), audience.clone())];
        let (_, (before, unreachable)) = tokio::join!(
            count(node, &keys, None, deadline),
            affected(node, &key, request.md5, Some(rule.clone()), &audience, deadline),
        );
        Self { keys, before: vec![before], unreachable, percent }
    }

    /// Counts the listeners that an atomic change is meant for.
    pub(crate) async fn of_changes(
        node: &Node,
        items: &[ChangeItem],
        percent: ListenerPercent,
        deadline: Instant,
    ) -> Self {
        let audience = |item: &ChangeItem| match item {
            ChangeItem::Publish(_) => Audience::Formal,
            // A deletion also withdraws the gray releases.
            ChangeItem::Remove(_) => Audience::All,
        };
        let keys = items.iter().map(|item| (item.key().clone(), audience(item))).collect();
        Self::begin(node, keys, percent, deadline).await
    }

    async fn begin(
        node: &Node,
        mut keys: Vec<(GroupKey, Audience)>,
        percent: ListenerPercent,
        deadline: Instant,
    ) -> Self {
        let (mut before, unreachable) = count(node, &keys, None, deadline).await;
        // Drop the keys that have no listeners, so that `wait` does not query them.
        let mut watched = before.iter().map(|counts| !counts.is_empty());
        keys.retain(|_| watched.next().unwrap_or_default());
        before.retain(|counts| !counts.is_empty());
        Self { keys, before, unreachable, percent }
    }

    /// Returns the report for a change that has not reached any listener yet.
    fn initial_report(&self) -> DeliveryReport {
        let mut report = DeliveryReport { silent_nodes: self.unreachable, ..Default::default() };
        for count in self.before.iter().flat_map(BTreeMap::values) {
            report.total += count.all;
            for (name, listeners) in count.releases() {
                report.held_back += listeners;
                report.gray_releases.insert(name.to_owned());
            }
        }
        report
    }

    /// Waits until enough listeners are up to date with `revision`, or until the deadline.
    ///
    /// Clients are identified only by address. To keep new listeners from inflating the result, an
    /// address counts at most as many listeners as it had before the publish.
    pub(crate) async fn wait(
        self,
        node: &Node,
        revision: Revision,
        deadline: Instant,
    ) -> DeliveryReport {
        let report = self.initial_report();
        if report.total == 0 {
            return report;
        }
        let required = self.percent.applied_to(report.total);
        let (mut delay, max_delay) = POLL_DELAYS;
        let mut delivery = 0;
        let mut unreachable = 0;
        loop {
            let had_time = deadline.saturating_duration_since(Instant::now()) >= MIN_RESPONSE_TIME;
            let (now, missing) = count(node, &self.keys, Some(revision), deadline).await;
            if had_time {
                unreachable = missing;
            }
            let now = self
                .before
                .iter()
                .zip(&now)
                .map(|(before, now)| count_delivered(before, now))
                .sum();
            // Keep the highest count so far, because a round in which a node responds too late
            // misses that node's listeners.
            delivery = delivery.max(now);
            if delivery >= required || Instant::now() + delay >= deadline {
                return DeliveryReport {
                    reached: delivery,
                    silent_nodes: unreachable.max(self.unreachable),
                    ..report
                };
            }
            // The other nodes do not push their listener counts, so query them again after a delay.
            tokio::time::sleep(delay).await;
            delay = (delay * 2).min(max_delay);
        }
    }
}

/// Returns how many of the listeners counted `before` a publish are up to date `now`.
fn count_delivered(before: &ListenerCounts, now: &ListenerCounts) -> usize {
    let for_ip = |(ip, before): (&String, &ListenerCount)| {
        let Some(now) = now.get(ip) else { return 0 };
        // A client that has read the new content may already be listening again on some node. Take
        // the maximum rather than the sum, so that it is not counted twice.
        now.current.max(usize::from(now.has_read)).min(before.all)
    };
    before.iter().map(for_ip).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentages_are_rounded_up() {
        for (text, all, expected) in [("all", 3, 3), ("50%", 3, 2), ("1%", 3, 1), ("100%", 0, 0)] {
            assert_eq!(
                ListenerPercent::parse(text).unwrap().applied_to(all),
                expected,
                "{text} {all}"
            );
        }
    }

    #[test]
    fn new_listeners_do_not_count_toward_delivery() {
        let counts = |rows: &[(&str, usize, usize)]| -> ListenerCounts {
            let row = |&(ip, current, all): &(&str, usize, usize)| {
                let has_read = current == 1;
                (
                    ip.to_owned(),
                    ListenerCount { current, all, has_read, ..ListenerCount::default() },
                )
            };
            rows.iter().map(row).collect()
        };
        let before = counts(&[("a", 0, 2), ("b", 0, 1)]);
        for (now, expected) in [
            (counts(&[]), 0),
            (counts(&[("a", 1, 2), ("b", 1, 1)]), 2),
            (counts(&[("a", 5, 5), ("c", 9, 9)]), 2),
        ] {
            assert_eq!(count_delivered(&before, &now), expected, "{now:?}");
        }
    }
}
