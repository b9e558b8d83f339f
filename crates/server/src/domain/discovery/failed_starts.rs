//! Finds the published contents on which an application no longer starts.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_core::content::Md5;
use quorate_core::key::GroupKey;
use quorate_core::naming::ServiceKey;
use tokio::time::{Instant, timeout_at};

use super::state::Naming;
use super::suspect_change::SuspectChange;
use crate::domain::clients::application::Application;
use crate::domain::clients::config_client::{ConfigClient, EndKind};
use crate::domain::clients::model::clients_of;
use crate::domain::clients::model::unregistered_ends::ConfigsOfEnds;
use crate::domain::clients::runs::{ContentStarts, rounds};
use crate::domain::operation::turns::in_turns;
use crate::platform::{blocking, clock};

/// Time for which the nodes remember a client that has ended.
const RECORDS_MS: u64 = 3_600_000;
/// Maximum number of examined configs. Namespaces take turns, each with its newest change.
const MAX_CONFIGS: usize = 50;
const TIMEOUT: Duration = Duration::from_secs(3);
const MAX_ADDRESSES: usize = 10;

/// The times against which starts are judged, in Unix milliseconds.
#[derive(Debug, Clone, Copy)]
#[expect(clippy::struct_field_names, reason = "the suffix is the unit")]
pub(crate) struct StartPeriod {
    pub(crate) changed_ms: u64,
    /// The time of the change before that, or 0 if it was the creation or is unknown.
    pub(crate) previous_changed_ms: u64,
    /// The latest start of a node. Earlier runs may be unknown.
    pub(crate) observed_since_ms: u64,
    pub(crate) now_ms: u64,
}

/// Returns the failed starts, oldest first, of each program that has never started on a content.
///
/// A job can have the attributes of a service, and then looks like its failed start. The failures
/// must therefore repeat, and follow a pause in which a periodic job would have run.
pub(crate) fn failing_starts(
    md5: Md5,
    period: StartPeriod,
    clients: &[ConfigClient],
) -> Vec<Vec<&ConfigClient>> {
    let mut all = Vec::from_iter(clients);
    // The failed starts on a previous bad content would look like the runs of a job.
    let others =
        clients.iter().filter(|it| !it.holds(md5) && !it.has_registered && it.end.is_some());
    if let Some(previous) = others.max_by_key(|it| it.connected_ms).and_then(|it| it.content)
        && !failing_among(
            previous.md5,
            StartPeriod { changed_ms: period.previous_changed_ms, ..period },
            &Vec::from_iter(clients.iter().filter(|it| !it.has_started_on(md5))),
        )
        .is_empty()
    {
        all.retain(|it| it.has_registered || !it.has_started_on(previous.md5));
    }
    failing_among(md5, period, &all)
}

fn failing_among<'a>(
    md5: Md5,
    period: StartPeriod,
    clients: &[&'a ConfigClient],
) -> Vec<Vec<&'a ConfigClient>> {
    let mut starts = ContentStarts::new(md5, clients.iter().copied());
    let mut programs = BTreeMap::new();
    starts.failed.sort_by_key(|it| it.connected_ms);
    for client in starts.failed.iter().filter(|it| it.run().is_some()) {
        programs.entry(client.program()).or_insert_with(Vec::new).push(*client);
    }
    for client in &starts.succeeded {
        programs.remove(&client.program());
    }
    programs.into_values().filter(|it| is_failing(it, period, clients) == Some(true)).collect()
}

fn is_failing(
    failed: &[&ConfigClient],
    period: StartPeriod,
    clients: &[&ConfigClient],
) -> Option<bool> {
    let first = failed.first()?;
    let runs = failed.iter().filter_map(|it| it.run());
    let run = first.run()?;
    let oldest_ms = period.now_ms.saturating_sub(RECORDS_MS);
    let interval = runs.clone().find(|it| it.start >= run.end)?.start.saturating_sub(run.start);
    let program = || clients.iter().filter(|it| it.program() == first.program());
    let alike = program().filter(|it| {
        (it.end_kind(), it.has_listened) == (Some(EndKind::NeverRegistered), first.has_listened)
    });
    let earlier = alike.filter_map(|it| it.connected_ms).filter(|start| *start < run.start);
    let quiet_since = earlier.chain([oldest_ms, period.observed_since_ms]).max()?;
    let is_new = run.start.saturating_sub(quiet_since) > interval.saturating_mul(3) / 2;
    let is_running = program()
        .any(|it| it.end.is_none() && (it.has_registered || it.connected_ms < first.connected_ms));
    // While older processes still run, only a recent change explains the failures.
    Some(is_new && (!is_running || period.changed_ms > oldest_ms && rounds(runs) > 2))
}

/// The failed starts of one program.
#[derive(Debug)]
pub(crate) struct FailingProgram {
    pub(crate) key: GroupKey,
    pub(crate) change: SuspectChange,
    pub(crate) since_ms: u64,
    pub(crate) addresses: BTreeSet<String>,
    /// The applications of the program's processes that have had an instance.
    applications: BTreeSet<Application>,
    /// The services that those processes have registered.
    services: BTreeSet<ServiceKey>,
}

impl FailingProgram {
    /// Returns whether the program provides a service. An address is no evidence of that, because
    /// applications can share one.
    pub(crate) fn provides(&self, service: &ServiceKey) -> bool {
        self.applications.iter().any(|application| match application {
            Application::Service(own) => own == service,
            Application::Named(name) => {
                self.key.namespace() == service.namespace()
                    && (name == service.name() || self.services.contains(service))
            }
            Application::Unnamed => false,
        })
    }
}

/// The result of [`find`].
pub(crate) struct FailedStarts {
    pub(crate) programs: Vec<FailingProgram>,
    /// Whether a node did not report all of its clients in time.
    pub(crate) is_partial: bool,
    /// The time for which a background task waits before it repeats the search.
    pub(super) pause: Duration,
}

/// Returns the programs that fail to start on a selected config, each with the newest such change.
/// Returns `None` after a timeout.
pub(crate) async fn find(
    naming: &Naming,
    is_selected: impl Fn(&GroupKey) -> bool,
) -> Option<FailedStarts> {
    let deadline = Instant::now() + TIMEOUT;
    let ConfigsOfEnds { mut keys, is_partial, pause } =
        timeout_at(deadline, naming.unregistered_ends.configs(&naming.node)).await.ok()?;
    let state = naming.node.store().snapshot();
    keys.retain(|key| {
        let is_edited =
            state.config(key).is_some_and(|it| it.modify_revision() > it.create_revision());
        is_edited && is_selected(key)
    });
    if keys.is_empty() {
        return Some(FailedStarts { programs: Vec::new(), is_partial, pause });
    }
    keys.sort_by_cached_key(|key| Reverse(state.config(key).map(|it| it.modify_revision())));
    let keys: Vec<_> = in_turns(keys, |it| it.namespace().to_owned()).take(MAX_CONFIGS).collect();
    let all = timeout_at(deadline, clients_of(&naming.node, &keys)).await.ok()?;
    let is_partial = is_partial || all.iter().any(|it| it.silent_nodes > 0 || it.is_cut);
    let pause = all.iter().map(|it| it.pause).fold(pause, Duration::max);
    let judge = move || {
        let mut found = Vec::new();
        let mut explained = BTreeSet::new();
        let now_ms = clock::unix_ms();
        for (key, survey) in keys.iter().zip(&all) {
            let clients = &survey.clients;
            let observed_since_ms = survey.observed_since_ms;
            let Some(config) = state.config(key) else { continue };
            let previous = state.config_history(key).filter(|it| it.gray_name().is_none()).nth(1);
            let previous_changed_ms = previous
                .filter(|it| it.revision > config.create_revision())
                .map_or(0, |it| it.time.0);
            let period = StartPeriod {
                changed_ms: config.modified().0,
                previous_changed_ms,
                observed_since_ms,
                now_ms,
            };
            for failed in failing_starts(config.md5(), period, clients) {
                let last =
                    failed.last().filter(|it| explained.insert((&it.identity, it.connection)));
                let Some(program) = last.map(|it| it.program()) else { continue };
                let own = clients.iter().filter(|it| it.has_registered && it.program() == program);
                let revision = config.modify_revision().0;
                let newest = failed.iter().rev();
                found.push(FailingProgram {
                    key: key.clone(),
                    change: SuspectChange::new(&state, key, Some(revision), failed.len()),
                    since_ms: failed.first().and_then(|it| it.connected_ms).unwrap_or(now_ms),
                    addresses: newest
                        .take(MAX_ADDRESSES)
                        .map(|it| it.identity.address.clone())
                        .collect(),
                    applications: own.clone().map(|it| it.application.clone()).collect(),
                    services: own.flat_map(|it| &it.services).cloned().collect(),
                });
            }
        }
        found
    };
    Some(FailedStarts { programs: blocking::run(judge).await, is_partial, pause })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::clients::client_identity::ClientIdentity;
    use crate::domain::clients::config_client::{ClientEnd, HeldContent};

    const MINUTE: u64 = 60_000;

    /// Judges short runs that start at these minutes, beside a registered process, at minute 200.
    fn is_reported(changed: u64, restarted: u64, starts: impl Iterator<Item = u64>) -> bool {
        let md5 = |minute| Md5::compute(&[u8::from(minute >= changed)]);
        let run = |minute| ConfigClient {
            identity: ClientIdentity::default(),
            application: Application::Unnamed,
            connection: Some(minute),
            connected_ms: Some(minute * MINUTE),
            has_listened: false,
            content: Some(HeldContent { md5: md5(minute), since_ms: None, is_initial: true }),
            has_registered: false,
            services: Vec::new(),
            instances: Vec::new(),
            end: Some(ClientEnd { kind: EndKind::NeverRegistered, time_ms: minute * MINUTE + 900 }),
        };
        let mut clients: Vec<_> = starts.filter(|it| *it >= restarted.max(140)).map(run).collect();
        clients.push(ConfigClient { has_registered: true, end: None, ..run(0) });
        let [changed_ms, observed_since_ms, now_ms] =
            [changed, restarted, 200].map(|it| it * MINUTE);
        let period = StartPeriod { changed_ms, previous_changed_ms: 0, observed_since_ms, now_ms };
        !failing_starts(md5(200), period, &clients).is_empty()
    }

    #[test]
    fn crash_loop_is_reported_and_jobs_are_not() {
        assert!(is_reported(180, 0, 190..193));
        assert!(!is_reported(180, 0, 190..192));
        assert!(!is_reported(100, 0, 190..200), "a new job, long after the change");
        for changed in 1..200 {
            for (restarted, period) in [(0, 1), (0, 7), (0, 19), (170, 1), (170, 7)] {
                let starts = (0..200).step_by(period);
                assert!(!is_reported(changed, restarted, starts), "{changed} {restarted} {period}");
            }
        }
    }
}
