//! Alarms: conditions that an operator must act on. An alarm is logged once when it is raised, with
//! its remedy, and once when it clears. While active, it also appears in the status and in health
//! probe responses.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::types::NodeId;

/// An alarm with its remedy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Alarm {
    /// The condition and its effect.
    pub condition: String,
    /// The action that an operator should take.
    pub remedy: String,
}

impl Alarm {
    /// Creates an alarm. Neither text ends with a period.
    pub(crate) fn new(condition: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { condition: condition.into(), remedy: remedy.into() }
    }
}

impl fmt::Display for Alarm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.condition, self.remedy)
    }
}

/// The kind of an alarm, with the member or address that it concerns. Each value has at most one
/// alarm at a time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum AlarmKind {
    /// The log's disk is full or stalled, or file descriptors are exhausted.
    Disk,
    /// The log's current segment was deleted, moved or replaced while this node runs.
    LogMissing,
    /// An older segment of the log is missing, and no snapshot has replaced it yet.
    SegmentLost,
    /// This node's Raft log has lost entries.
    LogDamaged,
    /// The state of this member, which may be this node, differs from that of other members.
    Diverged(NodeId),
    /// The on-disk store cannot be written.
    Store,
    /// An old on-disk store was kept, and takes up disk space.
    KeptStore,
    /// The data is near or over its quota.
    DataQuota,
    /// The resource with this name, which all namespaces share, is nearly full.
    Capacity(&'static str),
    /// Snapshots keep failing.
    Snapshot,
    /// An encryption key is missing, or files cannot be rewritten with the active one.
    Encryption,
    /// The cluster has no leader.
    Leader,
    /// The round trip to a quorum is too long for the election timeouts.
    Latency,
    /// This node cannot bootstrap or join a cluster.
    Bootstrap,
    /// The `peers` setting lists nodes of other clusters, and this node rejects clients until an
    /// operator decides which data to keep.
    UnresolvedConflict,
    /// The `peers` setting or the membership lists nodes of other clusters, and this node keeps
    /// serving.
    ClusterConflict,
    /// The node at this address has a different cluster secret.
    SecretMismatch(String),
    /// A member is unreachable.
    MemberUnreachable(NodeId),
    /// This node reaches a member only through another one.
    BrokenLink(NodeId),
    /// A member responds, but its ephemeral instances do not arrive.
    InstanceTransfer(NodeId),
    /// A member failed the handshake's identity check, for example because its data directory is a
    /// copy, or runs an unsupported release.
    MemberRejected(NodeId),
    /// This learner has the address of a lost voter, and needs an operator to replace that voter.
    Learner(NodeId),
    /// An automatic membership change keeps failing.
    MembershipChange,
    /// The client connection limit is reached.
    Connections,
    /// Scheduled backups are overdue.
    Backup,
    /// Deliveries to a webhook keep failing.
    Webhook,
    /// A rollout is paused because its gates cannot decide.
    Rollout,
    /// Webhooks or rollouts have not been resumed since a restore.
    Restore,
    /// The background task with this name has panicked.
    Task(String),
}

#[derive(Debug)]
struct AlarmState {
    alarm: Alarm,
    since: Instant,
    /// The condition text that was logged when the alarm was raised, and is logged again when it
    /// clears. `None` until the alarm is raised.
    raised_as: Option<String>,
}

/// An alarm transition to log.
#[derive(Debug, PartialEq, Eq)]
enum AlarmTransition {
    Raised(Alarm),
    Cleared(String),
}

/// The alarms of a node, at most one per `AlarmKind` value.
#[derive(Debug, Default)]
pub(crate) struct Alarms(Mutex<BTreeMap<AlarmKind, AlarmState>>);

impl Alarms {
    /// Sets the alarm of one kind, or clears it if `alarm` is `None`. The alarm is raised and
    /// logged by the first call after its condition has lasted for `delay`.
    pub(crate) fn set(&self, kind: AlarmKind, alarm: Option<Alarm>, delay: Duration) {
        let mut states = self.0.lock();
        match update(&mut states, kind, alarm, delay) {
            Some(AlarmTransition::Raised(alarm)) => tracing::error!("{alarm}"),
            Some(AlarmTransition::Cleared(condition)) => {
                tracing::info!("alarm cleared: {condition}")
            }
            None => {}
        }
    }

    /// Clears the alarms whose kind matches `predicate`.
    pub(crate) fn clear_matching(&self, predicate: impl Fn(&AlarmKind) -> bool) {
        let cleared: Vec<_> =
            self.0.lock().keys().filter(|kind| predicate(kind)).cloned().collect();
        for kind in cleared {
            self.set(kind, None, Duration::ZERO);
        }
    }

    /// Drops the matching alarms without logging, because another node now reports them.
    pub(crate) fn drop_matching(&self, predicate: impl Fn(&AlarmKind) -> bool) {
        self.0.lock().retain(|kind, _| !predicate(kind));
    }

    /// Returns the alarms that have been raised, keyed by their kind.
    pub(crate) fn active_by_kind(&self) -> BTreeMap<AlarmKind, Alarm> {
        let states = self.0.lock();
        let active = states.iter().filter(|(_, state)| state.raised_as.is_some());
        active.map(|(kind, state)| (kind.clone(), state.alarm.clone())).collect()
    }

    /// Returns the active alarms.
    pub(crate) fn active(&self) -> Vec<Alarm> {
        self.active_by_kind().into_values().collect()
    }
}

fn update(
    states: &mut BTreeMap<AlarmKind, AlarmState>,
    kind: AlarmKind,
    alarm: Option<Alarm>,
    delay: Duration,
) -> Option<AlarmTransition> {
    let Some(alarm) = alarm else {
        return states.remove(&kind)?.raised_as.map(AlarmTransition::Cleared);
    };
    let since = Instant::now();
    let it =
        states.entry(kind).or_insert(AlarmState { alarm: alarm.clone(), since, raised_as: None });
    it.alarm = alarm;
    if it.raised_as.is_some() || it.since.elapsed() < delay {
        return None;
    }
    it.raised_as = Some(it.alarm.condition.clone());
    Some(AlarmTransition::Raised(it.alarm.clone()))
}

/// Joins names for a sentence: `a`, `a and b`, `a, b and c`.
pub(crate) fn join_names<T: AsRef<str>>(names: &[T]) -> String {
    match names {
        [] => "none".to_owned(),
        [one] => one.as_ref().to_owned(),
        [first @ .., last] => {
            let first: Vec<_> = first.iter().map(AsRef::as_ref).collect();
            format!("{} and {}", first.join(", "), last.as_ref())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELAY: Duration = Duration::from_secs(5);

    fn unreachable(text: &str) -> Option<Alarm> {
        Some(Alarm::new(format!("{text} is unreachable"), "start it"))
    }

    #[tokio::test(start_paused = true)]
    async fn alarm_is_raised_after_delay() {
        let alarms = Alarms::default();
        alarms.set(AlarmKind::MemberUnreachable(1), unreachable("a"), DELAY);
        assert_eq!(alarms.active(), []);
        // A condition that ends early raises no alarm.
        alarms.set(AlarmKind::MemberUnreachable(1), None, DELAY);
        tokio::time::advance(DELAY).await;
        alarms.set(AlarmKind::MemberUnreachable(1), unreachable("a"), DELAY);
        assert_eq!(alarms.active(), []);
        tokio::time::advance(DELAY).await;
        alarms.set(AlarmKind::MemberUnreachable(1), unreachable("a"), DELAY);
        assert_eq!(
            alarms.active().first().map(ToString::to_string).as_deref(),
            Some("a is unreachable: start it")
        );
        // A change of text does not raise a second alarm.
        alarms.set(AlarmKind::MemberUnreachable(1), unreachable("b"), DELAY);
        assert_eq!(alarms.active().len(), 1);
        alarms.clear_matching(|kind| matches!(kind, AlarmKind::MemberUnreachable(_)));
        assert_eq!(alarms.active(), []);
    }

    #[test]
    fn cleared_alarm_repeats_original_text() {
        let mut states = BTreeMap::new();
        let mut transition = |alarm| update(&mut states, AlarmKind::Leader, alarm, Duration::ZERO);
        assert_eq!(transition(unreachable("a")), unreachable("a").map(AlarmTransition::Raised));
        assert_eq!(transition(unreachable("b")), None);
        assert_eq!(transition(None), Some(AlarmTransition::Cleared("a is unreachable".to_owned())));
        assert_eq!(transition(None), None);
    }

    #[test]
    fn join_names_formats_a_list() {
        assert_eq!(join_names(&["a"]), "a");
        assert_eq!(join_names(&["a", "b", "c"]), "a, b and c");
        assert_eq!(join_names::<String>(&[]), "none");
    }
}
