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
pub struct Problem {
    /// The condition and its effect.
    pub what: String,
    /// The action that an operator should take.
    pub todo: String,
}

impl Problem {
    /// Creates an alarm. Neither text ends with a period.
    pub(crate) fn new(what: impl Into<String>, todo: impl Into<String>) -> Self {
        Self { what: what.into(), todo: todo.into() }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.what, self.todo)
    }
}

/// The subject of an alarm. Each subject has at most one alarm at a time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum About {
    /// The log's disk is full or stalled, or file descriptors are exhausted.
    Disk,
    /// The on-disk store cannot be written.
    Store,
    /// Snapshots keep failing.
    Snapshot,
    /// The cluster has no leader.
    Leader,
    /// The round trip to a quorum is too long for the election timeouts.
    Latency,
    /// This node cannot bootstrap or join a cluster.
    Founding,
    /// `peers` lists nodes of other clusters, and this node rejects clients until an operator
    /// decides.
    Decision,
    /// `peers` or the membership lists nodes of other clusters, and this node keeps serving.
    Peers,
    /// The node at this address has a different cluster secret.
    Secret(String),
    /// A member is unreachable.
    Silence(NodeId),
    /// A member's process was rejected in the handshake.
    Refusal(NodeId),
    /// A learner needs an operator to replace a voter with it.
    Learner(NodeId),
    /// An automatic membership change keeps failing.
    Change,
    /// The client connection limit is reached.
    Connections,
}

#[derive(Debug)]
struct Lasting {
    problem: Problem,
    since: Instant,
    /// The text with which the alarm was raised, repeated when it clears. `None` until it is
    /// raised.
    told: Option<String>,
}

/// An alarm transition to log.
#[derive(Debug, PartialEq, Eq)]
enum News {
    Begins(Problem),
    Over(String),
}

/// The alarms of a node. Their number is bounded by the members, `peers` and the alarm kinds.
#[derive(Debug, Default)]
pub(crate) struct Problems(Mutex<BTreeMap<About, Lasting>>);

impl Problems {
    /// Sets or clears the alarm for one subject. The alarm is raised and logged once its condition
    /// has lasted for `patience`.
    pub(crate) fn set(&self, about: About, problem: Option<Problem>, patience: Duration) {
        let mut lasting = self.0.lock();
        match note(&mut lasting, about, problem, patience) {
            Some(News::Begins(problem)) => tracing::error!("{problem}"),
            Some(News::Over(what)) => tracing::info!("alarm cleared: {what}"),
            None => {}
        }
    }

    /// Clears the alarms whose subject matches `ends`.
    pub(crate) fn end(&self, ends: impl Fn(&About) -> bool) {
        let over: Vec<_> = self.0.lock().keys().filter(|about| ends(about)).cloned().collect();
        for about in over {
            self.set(about, None, Duration::ZERO);
        }
    }

    /// Drops the matching alarms without logging, because another node now reports them.
    pub(crate) fn leave(&self, leaves: impl Fn(&About) -> bool) {
        self.0.lock().retain(|about, _| !leaves(about));
    }

    /// Returns the active alarms.
    pub(crate) fn all(&self) -> Vec<Problem> {
        let lasting = self.0.lock();
        lasting.values().filter(|it| it.told.is_some()).map(|it| it.problem.clone()).collect()
    }
}

fn note(
    lasting: &mut BTreeMap<About, Lasting>,
    about: About,
    problem: Option<Problem>,
    patience: Duration,
) -> Option<News> {
    let Some(problem) = problem else {
        return lasting.remove(&about)?.told.map(News::Over);
    };
    let since = Instant::now();
    let it =
        lasting.entry(about).or_insert(Lasting { problem: problem.clone(), since, told: None });
    it.problem = problem;
    if it.told.is_some() || it.since.elapsed() < patience {
        return None;
    }
    it.told = Some(it.problem.what.clone());
    Some(News::Begins(it.problem.clone()))
}

/// Joins names for a sentence: `a`, `a and b`, `a, b and c`.
pub(crate) fn listed<T: AsRef<str>>(names: &[T]) -> String {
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

    const PATIENCE: Duration = Duration::from_secs(5);

    fn silent(text: &str) -> Option<Problem> {
        Some(Problem::new(format!("{text} is unreachable"), "start it"))
    }

    #[tokio::test(start_paused = true)]
    async fn a_problem_counts_once_it_has_lasted() {
        let problems = Problems::default();
        problems.set(About::Silence(1), silent("a"), PATIENCE);
        assert_eq!(problems.all(), []);
        // A condition that ends early raises no alarm.
        problems.set(About::Silence(1), None, PATIENCE);
        tokio::time::advance(PATIENCE).await;
        problems.set(About::Silence(1), silent("a"), PATIENCE);
        assert_eq!(problems.all(), []);
        tokio::time::advance(PATIENCE).await;
        problems.set(About::Silence(1), silent("a"), PATIENCE);
        assert_eq!(
            problems.all().first().map(ToString::to_string).as_deref(),
            Some("a is unreachable: start it")
        );
        // A change of text does not raise a second alarm.
        problems.set(About::Silence(1), silent("b"), PATIENCE);
        assert_eq!(problems.all().len(), 1);
        problems.end(|about| matches!(about, About::Silence(_)));
        assert_eq!(problems.all(), []);
    }

    #[test]
    fn the_end_is_told_in_the_words_of_the_beginning() {
        let mut lasting = BTreeMap::new();
        let mut says = |problem| note(&mut lasting, About::Leader, problem, Duration::ZERO);
        assert_eq!(says(silent("a")), silent("a").map(News::Begins));
        assert_eq!(says(silent("b")), None);
        assert_eq!(says(None), Some(News::Over("a is unreachable".to_owned())));
        assert_eq!(says(None), None);
    }

    #[test]
    fn names_make_a_sentence() {
        assert_eq!(listed(&["a"]), "a");
        assert_eq!(listed(&["a", "b", "c"]), "a, b and c");
        assert_eq!(listed::<String>(&[]), "none");
    }
}
