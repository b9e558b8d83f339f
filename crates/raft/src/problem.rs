//! States that an operator must act on. The log has one line when such a state begins, which says
//! what is wrong and what to do, and one when it ends; while it lasts, the status and the answers to
//! probes have it too.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::types::NodeId;

/// What is wrong, and what to do about it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// What is wrong.
    pub what: String,
    /// What to do.
    pub todo: String,
}

impl Problem {
    /// A problem in these words, without a full stop.
    pub(crate) fn new(what: impl Into<String>, todo: impl Into<String>) -> Self {
        Self { what: what.into(), todo: todo.into() }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.what, self.todo)
    }
}

/// What a problem is about. There is one of each at a time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum About {
    /// The log cannot go on: its disk is full or hangs, or there is no file to open.
    Disk,
    /// The copy of the store cannot be written.
    Store,
    /// Snapshots keep failing.
    Snapshot,
    /// Nobody leads.
    Leader,
    /// The round trip to a quorum is too long for the election timeouts.
    Latency,
    /// There is no cluster yet, or none that takes this node in.
    Founding,
    /// `peers` answer as other clusters, and this node does not serve.
    Decision,
    /// `peers` names nodes of other clusters.
    Peers,
    /// A node with another cluster secret, by its address.
    Secret(String),
    /// A member that does not answer.
    Silence(NodeId),
    /// A process that must not take part.
    Refusal(NodeId),
    /// A learner that waits for an operator.
    Learner(NodeId),
    /// A change of the members that the leader wants to make by itself.
    Change,
    /// Clients have all the connections that they can have.
    Connections,
}

#[derive(Debug)]
struct Lasting {
    problem: Problem,
    since: Instant,
    /// What was wrong when it was told: its end is told in the same words.
    told: Option<String>,
}

/// A line for the log.
#[derive(Debug, PartialEq, Eq)]
enum News {
    Begins(Problem),
    Over(String),
}

/// The problems that a node has. What they are about is bounded: by the members, by `peers`, and by
/// their kinds.
#[derive(Debug, Default)]
pub(crate) struct Problems(Mutex<BTreeMap<About, Lasting>>);

impl Problems {
    /// Says how it stands about one thing. A problem counts, and is told, once it has lasted for
    /// `patience`.
    pub(crate) fn set(&self, about: About, problem: Option<Problem>, patience: Duration) {
        let mut lasting = self.0.lock();
        match note(&mut lasting, about, problem, patience) {
            Some(News::Begins(problem)) => tracing::error!("{problem}"),
            Some(News::Over(what)) => tracing::info!("alarm cleared: {what}"),
            None => {}
        }
    }

    /// Ends those about which `ends` is true.
    pub(crate) fn end(&self, ends: impl Fn(&About) -> bool) {
        let over: Vec<_> = self.0.lock().keys().filter(|about| ends(about)).cloned().collect();
        for about in over {
            self.set(about, None, Duration::ZERO);
        }
    }

    /// Drops those that another node tells of from now on, without a word.
    pub(crate) fn leave(&self, leaves: impl Fn(&About) -> bool) {
        self.0.lock().retain(|about, _| !leaves(about));
    }

    /// All that were told and last.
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

/// Names in a sentence: `a`, `a and b`, `a, b and c`.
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
        Some(Problem::new(format!("{text} does not answer"), "start it"))
    }

    #[tokio::test(start_paused = true)]
    async fn a_problem_counts_once_it_has_lasted() {
        let problems = Problems::default();
        problems.set(About::Silence(1), silent("a"), PATIENCE);
        assert_eq!(problems.all(), []);
        // One that ends before is none.
        problems.set(About::Silence(1), None, PATIENCE);
        tokio::time::advance(PATIENCE).await;
        problems.set(About::Silence(1), silent("a"), PATIENCE);
        assert_eq!(problems.all(), []);
        tokio::time::advance(PATIENCE).await;
        problems.set(About::Silence(1), silent("a"), PATIENCE);
        assert_eq!(
            problems.all().first().map(ToString::to_string).as_deref(),
            Some("a does not answer: start it")
        );
        // It is one problem, whatever its text has become.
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
        assert_eq!(says(None), Some(News::Over("a does not answer".to_owned())));
        assert_eq!(says(None), None);
    }

    #[test]
    fn names_make_a_sentence() {
        assert_eq!(listed(&["a"]), "a");
        assert_eq!(listed(&["a", "b", "c"]), "a, b and c");
        assert_eq!(listed::<String>(&[]), "none");
    }
}
