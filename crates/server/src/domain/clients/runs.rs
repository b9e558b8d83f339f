//! Compares the runs of a config's clients with and without a content: which ends are routine, as
//! those of a periodic job, and which are failed starts.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;

use quorate_core::content::Md5;

use super::config_client::{ConfigClient, EndKind};

/// Maximum number of ended runs without the content that are compared with each other.
const MAX_COMPARED: usize = 100;
/// Runs below this length count as equally long.
const SHORTEST_RUN_MS: u64 = 1000;

impl ConfigClient {
    pub(crate) fn holds(&self, md5: Md5) -> bool {
        self.content.is_some_and(|it| it.md5 == md5)
    }

    pub(crate) fn has_started_on(&self, md5: Md5) -> bool {
        self.content.is_some_and(|it| it.md5 == md5 && it.is_initial)
    }

    pub(crate) fn end_kind(&self) -> Option<EndKind> {
        self.end.map(|end| end.kind)
    }

    /// Returns the period from its start to its end, if both are known.
    pub(crate) fn run(&self) -> Option<Range<u64>> {
        Some(self.connected_ms?..self.end?.time_ms)
    }

    /// Returns the attributes that the processes of one program share from their first request on.
    pub(crate) fn program(&self) -> [&str; 3] {
        let language = self.identity.sdk.split([':', '/']).next().unwrap_or_default();
        [&self.identity.application, &self.identity.user, language]
    }

    /// Returns whether both clients ended in the same way after a similar time.
    fn ended_like(&self, other: &Self) -> bool {
        let length = |run: Range<u64>| run.end.saturating_sub(run.start).max(SHORTEST_RUN_MS);
        let lengths = self.run().map(length).zip(other.run().map(length));
        lengths.is_some_and(|(one, other)| one.max(other) <= 2 * one.min(other))
            && (self.end_kind(), self.has_listened) == (other.end_kind(), other.has_listened)
            && (&self.application, self.program()) == (&other.application, other.program())
    }
}

/// Returns the highest number of periods of which each begins after the previous one has ended. The
/// pods that one deployment stops are one round, and each restart of a pod is another.
pub(crate) fn rounds(periods: impl IntoIterator<Item = Range<u64>>) -> usize {
    let mut periods = Vec::from_iter(periods);
    let mut ended = 0;
    periods.sort_unstable_by_key(|period| period.end);
    periods.retain(|period| (period.start >= ended).then(|| ended = period.end).is_some());
    periods.len()
}

/// The runs without a content that end alike, one after another.
#[derive(Debug)]
pub(crate) struct RoutineRuns<'a>(Vec<&'a ConfigClient>);

impl<'a> RoutineRuns<'a> {
    pub(crate) fn without(md5: Md5, clients: impl IntoIterator<Item = &'a ConfigClient>) -> Self {
        let mut ended = Vec::from_iter(clients);
        ended.retain(|it| !it.holds(md5) && it.run().is_some());
        ended.sort_by_key(|it| Reverse(it.end.map(|end| end.time_ms)));
        ended.truncate(MAX_COMPARED);
        let repeats = |one: &&ConfigClient| {
            rounds(ended.iter().filter(|it| it.ended_like(one)).filter_map(|it| it.run())) > 1
        };
        Self(ended.iter().copied().filter(repeats).collect())
    }

    /// Returns whether a client ended as these runs do.
    pub(crate) fn explain(&self, client: &ConfigClient) -> bool {
        self.0.iter().any(|it| it.ended_like(client))
    }

    /// Returns those of some similar runs that follow another much sooner than these runs ever do.
    fn off_schedule<'b>(&self, mut clients: Vec<&'b ConfigClient>) -> Vec<&'b ConfigClient> {
        let gap = |earlier: &ConfigClient, later: &ConfigClient| {
            let earlier = earlier.run()?;
            let start = later.connected_ms?;
            start
                .checked_sub(earlier.start)
                .filter(|_| earlier.start < start && earlier.end <= start)
        };
        let period =
            self.0.iter().flat_map(|one| self.0.iter().filter_map(|it| gap(one, it))).min();
        clients.sort_by_key(|it| Reverse(it.connected_ms));
        clients.truncate(MAX_COMPARED);
        let is_early = |one: &&ConfigClient| {
            let mut gaps =
                clients.iter().filter(|it| it.ended_like(one)).filter_map(|it| gap(it, one));
            gaps.any(|gap| Some(2 * (gap + SHORTEST_RUN_MS)) < period)
        };
        clients.iter().copied().filter(is_early).collect()
    }

    /// Returns whether a running client is young enough to be another of these runs.
    pub(crate) fn may_include(&self, client: &ConfigClient, now_ms: u64) -> bool {
        let age = now_ms.saturating_sub(client.connected_ms.unwrap_or_default());
        let alike = self.0.iter().filter(|it| it.application == client.application);
        alike.filter_map(|it| it.run()).any(|run| age <= 2 * run.end.saturating_sub(run.start))
    }
}

/// The clients that started on a content. A start has succeeded once the client has got as far as
/// other processes of its program: it has registered an instance, or else it listens.
#[derive(Debug, Default)]
pub(crate) struct ContentStarts<'a> {
    pub(crate) succeeded: Vec<&'a ConfigClient>,
    /// The clients that ended before that, unless such runs are routine.
    pub(crate) failed: Vec<&'a ConfigClient>,
    /// The clients that are still running, and have not got that far.
    pub(crate) pending: Vec<&'a ConfigClient>,
}

impl<'a> ContentStarts<'a> {
    pub(crate) fn new(md5: Md5, clients: impl Iterator<Item = &'a ConfigClient> + Clone) -> Self {
        let programs = |has: fn(&ConfigClient) -> bool| -> BTreeSet<_> {
            clients.clone().filter(|it| has(it)).map(ConfigClient::program).collect()
        };
        let registering = programs(|it| it.has_registered);
        let listening = programs(|it| it.has_listened);
        let routine = RoutineRuns::without(md5, clients.clone());
        let mut starts = Self::default();
        let mut explained = Vec::new();
        for client in clients.filter(|it| it.has_started_on(md5)) {
            let registers = registering.contains(&client.program());
            if client.has_registered || client.has_listened && !registers {
                starts.succeeded.push(client);
            } else if registers || listening.contains(&client.program()) {
                match client.end_kind() {
                    None => starts.pending.push(client),
                    Some(EndKind::Moved | EndKind::Revoked | EndKind::Replaced) => {}
                    Some(_) if routine.explain(client) => explained.push(client),
                    Some(_) => starts.failed.push(client),
                }
            }
        }
        starts.failed.extend(routine.off_schedule(explained));
        starts
    }

    /// Returns the number of [`rounds`] of failed starts.
    pub(crate) fn failed_rounds(&self) -> usize {
        rounds(self.failed.iter().filter_map(|it| it.run()))
    }

    /// Returns whether a later start of a client's program has succeeded.
    pub(crate) fn is_overtaken(&self, client: &ConfigClient) -> bool {
        let mut later = self.succeeded.iter().filter(|it| it.connected_ms > client.connected_ms);
        later.any(|it| it.program() == client.program())
    }
}
