//! The verdict of the `clients` gate on one application, from the clients that have stopped.
//!
//! Stops roll a change back only if their timing, their kind or the control group points to it.
//! Repeated stops without such evidence pause the rollout.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::canary::RECENT;
use super::report::{GateCode, GateKind, GateResult};
use super::roster::WatchedClient;
use super::sample::{ClientSample, STARTING};
use super::share::ClientShare;
use crate::domain::clients::config_client::{ConfigClient, EndKind};
use crate::domain::clients::runs::rounds;

/// The number of sample intervals after receiving the change in which a crash points to it. Other
/// stops have half as many, because they also happen on purpose.
const EARLY: u64 = 4;
/// An application does not exit faster because the interval is short.
const MIN_EARLY_MS: u64 = 2000;
/// The number of [`rounds`] of stops that two deployments or evictions no longer explain.
pub(super) const REPEATED: usize = 3;
/// The number of samples after which an application whose clients have all crashed has failed. It
/// is longer than a deployment that stops all pods before it starts new ones.
const GONE_FOR: u64 = 36;

/// One application's clients of one config, without jobs and starting pods.
#[derive(Debug)]
pub(super) struct ApplicationClients<'a> {
    pub(super) sample: &'a ClientSample,
    pub(super) all: Vec<&'a WatchedClient>,
    /// The failed starts of all the config's clients.
    pub(super) failed_starts: Vec<&'a ConfigClient>,
    /// The time at which the step began, and the number of clients then.
    pub(super) step_ms: u64,
    pub(super) size: usize,
    /// The number of clients that the cohort should have, if the step is a share below all.
    pub(super) wanted: Option<usize>,
    /// The tolerated loss in percent.
    pub(super) limit: usize,
}

type Stops<'a> = Vec<&'a WatchedClient>;

fn only<'a>(stops: &[&'a WatchedClient], test: impl Fn(&WatchedClient) -> bool) -> Stops<'a> {
    stops.iter().copied().filter(|it| test(it)).collect()
}

fn addresses(stops: &[&WatchedClient]) -> BTreeSet<String> {
    stops.iter().map(|it| it.client.identity.address.clone()).collect()
}

/// Returns whether a client was running when it received the change.
fn is_updated(run: &WatchedClient) -> bool {
    run.received_ms > run.client.connected_ms && run.client.content.is_some_and(|it| !it.is_initial)
}

fn is_crash(run: &WatchedClient) -> bool {
    run.client.end_kind() == Some(EndKind::ConnectionLost)
}

fn is_unclean(run: &WatchedClient) -> bool {
    run.client.end_kind() != Some(EndKind::Deregistered)
}

fn is_exit(run: &WatchedClient) -> bool {
    run.client.end_kind() != Some(EndKind::Replaced)
}

impl<'a> ApplicationClients<'a> {
    /// Iterates over the listeners that are not known to have stopped.
    pub(super) fn listening(&self) -> impl Iterator<Item = &'a WatchedClient> {
        self.all.iter().copied().filter(|it| it.is_listening())
    }

    pub(super) fn cohort(&self) -> usize {
        self.listening().filter(|it| it.is_selected).count()
    }

    /// Returns the period in which a client has had the change.
    fn period(&self, run: &WatchedClient) -> Range<u64> {
        let until = run.client.end.map_or(self.sample.date, |end| end.time_ms);
        run.received_ms.unwrap_or(until).min(until)..until
    }

    /// Returns the length of that period in sample intervals.
    fn lasted(&self, run: &WatchedClient) -> u64 {
        let period = self.period(run);
        (period.end - period.start) / self.sample.interval_ms
    }

    fn longest(&self) -> u64 {
        self.all.iter().map(|it| self.lasted(it)).max().unwrap_or_default()
    }

    fn rounds(&self, stops: &[&WatchedClient]) -> usize {
        rounds(stops.iter().map(|it| self.period(it)).map(|it| it.start..it.end + 1))
    }

    /// Returns the highest number of rounds at one address.
    fn restarts(&self, stops: &[&WatchedClient]) -> usize {
        let mut by_address = BTreeMap::<_, Vec<_>>::new();
        stops
            .iter()
            .for_each(|it| by_address.entry(&it.client.identity.address).or_default().push(*it));
        by_address.values().map(|it| self.rounds(it)).max().unwrap_or_default()
    }

    /// Returns the clients that have exited with the change since a time.
    fn exits(&self, since_ms: u64) -> Stops<'a> {
        only(&self.all, |it| {
            it.is_stopped
                && it.received_ms.is_some()
                && is_exit(it)
                && self.period(it).end >= since_ms
        })
    }

    /// Returns the share of the addresses with the change at which these clients stopped.
    fn share(&self, stops: &[&WatchedClient]) -> ClientShare {
        let others = only(&self.all, |it| !it.is_stopped && it.received_ms.is_some());
        let affected = addresses(stops);
        ClientShare { affected: affected.len(), of: (&affected | &addresses(&others)).len() }
    }

    /// Returns the share of the clients without the change that stopped in the same way as these,
    /// from shortly before the first of them on.
    fn control(&self, stops: &[&WatchedClient]) -> ClientShare {
        let first_ms = stops.iter().map(|it| self.period(it).end).min().unwrap_or_default();
        let kinds: BTreeSet<_> = stops.iter().map(|it| it.client.end_kind()).collect();
        // The end of a short run, such as a job, does not explain that of a long one.
        let are_long = stops.iter().all(|it| self.sample.has_lasted(&it.client));
        let control = only(&self.all, |it| {
            it.received_ms.is_none()
                && (it.missing_for > 1 || it.client.connected_ms < Some(first_ms))
                && self.period(it).end + RECENT * self.sample.interval_ms >= first_ms
        });
        let stopped = only(&control, |it| {
            it.missing_for > 1
                && kinds.contains(&it.client.end_kind())
                && (!are_long || self.sample.has_started(&it.client))
        });
        ClientShare { affected: stopped.len(), of: control.len() }
    }

    /// Returns a test of whether another client has started at a stopped client's address.
    fn is_restarted(&self) -> impl Fn(&WatchedClient) -> bool {
        let mut latest = BTreeMap::<&str, Option<u64>>::new();
        for client in self.all.iter().map(|it| &it.client).chain(self.failed_starts.iter().copied())
        {
            let at = latest.entry(&client.identity.address).or_default();
            *at = client.connected_ms.max(*at);
        }
        move |run| latest.get(&*run.client.identity.address) > Some(&Some(self.period(run).end))
    }

    /// Returns whether a client may have finished its work: it did not lose an instance, and is not
    /// known to have run for long or to have stopped at the very moment of the change.
    fn may_be_job(&self, run: &WatchedClient) -> bool {
        let client = &run.client;
        let period = self.period(run);
        let is_telling = self.sample.has_lasted(client) || period.end - period.start < MIN_EARLY_MS;
        !(client.has_registered && is_unclean(run) || client.connection.is_some() && is_telling)
    }

    /// Judges the running clients that this step updated, and that stopped at once.
    fn early_stops(&self) -> Option<GateResult> {
        let updated = only(&self.all, |it| {
            is_updated(it)
                && it.received_ms >= Some(self.step_ms.saturating_sub(self.sample.interval_ms))
        });
        let early = only(&updated, |it| {
            let period = self.period(it);
            let intervals = if is_crash(it) { EARLY } else { EARLY / 2 };
            it.is_stopped
                && is_exit(it)
                && period.end - period.start < MIN_EARLY_MS.max(intervals * self.sample.interval_ms)
        });
        let count = early.len();
        let has_survivor = self.longest() > 2 * EARLY;
        let share = ClientShare { affected: count, of: updated.len() };
        if !share.is_half() || !self.share(&early).exceeds(self.limit) || has_survivor && count == 1
        {
            return None;
        }
        // A deployment stops a pod when a new one is ready.
        let first_ms = early.iter().map(|it| self.period(it).end).min()?;
        let joins = self.sample.ago(RECENT)..=first_ms + self.sample.interval_ms;
        let stopped_at = addresses(&early);
        let is_deploying = self.all.iter().any(|it| {
            joins.contains(&it.joined_ms) && !stopped_at.contains(&it.client.identity.address)
        });
        let is_quiet = !is_deploying && self.control(&early).affected == 0;
        let text =
            format!("{count} of {} clients stopped right after receiving the change.", share.of);
        let is_alone = self.listening().next().is_none() && count == 1;
        let is_ambiguous =
            early.iter().any(|it| !is_crash(it) && has_survivor || is_alone && self.may_be_job(it));
        if is_quiet && is_ambiguous {
            return Some(pause(&text, &early));
        }
        (is_quiet || !has_survivor && self.rounds(&early) > 1)
            .then(|| result(GateCode::ClientsLost, text, &early))
    }

    /// Judges all stops since the rollout began.
    fn repeated_stops(&self) -> Option<GateResult> {
        let stops = only(&self.all, |it| it.is_stopped && it.received_ms.is_some());
        let crashes = only(&stops, is_crash);
        let longest = self.longest();
        // The change does not explain a stop if another client has run on it for much longer.
        let fatal = only(&stops, |it| 2 * (self.lasted(it) + EARLY) > longest);
        let fatal_crashes = only(&fatal, is_crash);
        let fatal_exits = only(&fatal, is_exit);
        let stands_out = |stops: &[&WatchedClient]| {
            self.share(stops).exceeds(self.limit)
                && !self.control(stops).is_comparable_to(self.share(stops))
        };
        let has_intact_control = |stops: &[&WatchedClient]| {
            matches!(self.control(stops), ClientShare { affected: 0, of: 2.. })
        };
        let cannot_start = only(&crashes, |run| {
            let starts = self
                .failed_starts
                .iter()
                .filter(|it| it.identity.address == run.client.identity.address);
            rounds(starts.filter_map(|it| it.run())) >= REPEATED - 1
        });
        let describe = |stops: &[&WatchedClient], verb: &str| {
            let times = stops.len();
            let ClientShare { affected, of } = self.control(stops);
            let control = if of > 0 {
                format!("; without it, {affected} of {of} clients did")
            } else {
                String::new()
            };
            format!("Clients with the change {verb} {times} times{control}.")
        };
        let fail = |stops: &[&WatchedClient], verb| {
            Some(result(GateCode::ClientsLost, describe(stops, verb), stops))
        };
        let needed = REPEATED - usize::from(has_intact_control(&fatal_crashes));
        if stands_out(&crashes)
            && (self.restarts(&crashes) >= REPEATED || self.rounds(&fatal_crashes) >= needed)
        {
            return fail(&crashes, "crashed");
        } else if stands_out(&fatal_exits)
            && self.restarts(&fatal_exits) >= REPEATED
            && has_intact_control(&fatal_exits)
        {
            return fail(&fatal_exits, "restarted");
        } else if self.share(&cannot_start).exceeds(self.limit) {
            let text = format!(
                "{} clients crashed, and then failed to start on the change.",
                cannot_start.len()
            );
            return Some(result(GateCode::ClientsLost, text, &cannot_start));
        }
        let unclean = only(&stops, is_unclean);
        if self.rounds(&fatal) >= REPEATED && self.share(&fatal).exceeds(self.limit) {
            return Some(pause(&describe(&fatal, "stopped"), &fatal));
        }
        (self.rounds(&unclean) >= REPEATED && stands_out(&unclean))
            .then(|| pause(&describe(&unclean, "stopped"), &unclean))
    }

    /// Returns the share of the cohort that has stopped in this step and needs to be replaced. A
    /// client that deregistered needs that only if too few others test the change.
    fn deficit(&self) -> ClientShare {
        let exits = self.exits(self.step_ms);
        let cohort = self.cohort();
        let affected = match self.wanted {
            // An application that came and went on the change is a job.
            _ if cohort == 0 => only(&exits, |it| self.size > 0 || is_updated(it)).len(),
            Some(wanted) => exits.len().min(wanted.saturating_sub(cohort)),
            None => only(&exits, is_unclean)
                .len()
                .min(self.size.saturating_sub(self.listening().count())),
        };
        ClientShare { affected, of: cohort + affected }
    }

    /// Holds the step while clients are missing.
    fn losses(&self) -> Option<GateResult> {
        let exits = self.exits(self.step_ms);
        let deficit = self.deficit();
        let limit = self.limit;
        let ClientShare { affected, of } = deficit;
        if !deficit.exceeds(limit) {
            let missing = only(&self.all, |it| {
                it.missing_for > 0 && !it.is_stopped && it.received_ms.is_some()
            });
            let count = missing.len();
            let text = format!(
                "{count} of {of} clients in the cohort disconnected or lost an instance. Waiting for more samples."
            );
            let is_suspect = ClientShare { affected: affected + count, of }.exceeds(limit);
            return is_suspect.then(|| result(GateCode::ClientsSuspect, text, &[]));
        }
        let is_gone = self.size > 1
            && self.listening().next().is_none()
            && exits.iter().all(|it| is_crash(it) && it.missing_for >= GONE_FOR);
        let (code, advice) = if self.control(&exits).is_comparable_to(deficit) {
            (
                GateCode::BothGroupsLost,
                "Both groups are losing clients, so the cause may be elsewhere.",
            )
        } else if is_gone {
            (GateCode::ClientsLost, "They crashed, and the application has no client left.")
        } else {
            (
                GateCode::ClientsSuspect,
                "Waiting for replacements. After a scale-down or a job, resume the rollout.",
            )
        };
        Some(result(
            code,
            format!(
                "{affected} of {of} clients in the cohort are lost; the limit is {limit}%. {advice}"
            ),
            &exits,
        ))
    }

    /// Returns the gate's result, unless it passes.
    pub(super) fn evaluate(&self) -> Option<GateResult> {
        if self.all.iter().all(|it| it.missing_for == 0 || it.received_ms.is_none()) {
            return None;
        }
        [self.losses(), self.repeated_stops(), self.early_stops()]
            .into_iter()
            .flatten()
            .max_by_key(GateResult::severity)
    }

    /// Returns the addresses of the clients that have crashed or restarted since a time, if they
    /// exceed the limit.
    pub(super) fn interruptions(&self, since_ms: u64) -> BTreeSet<String> {
        let is_restarted = self.is_restarted();
        let stops = only(&self.exits(since_ms), |it| is_unclean(it) || is_restarted(it));
        let is_notable = !stops.is_empty() && self.share(&stops).exceeds(self.limit);
        if is_notable { addresses(&stops) } else { BTreeSet::new() }
    }

    /// Returns the number of clients to add to the cohort now. A client that may have crashed gets
    /// time to return first, so that a harmful change reaches no other client.
    pub(super) fn missing_canaries(&self) -> usize {
        let exits = self.exits(self.step_ms);
        let cohort = self.cohort();
        let is_due = |it: &&WatchedClient| {
            !is_unclean(it) || self.lasted(it) < EARLY || it.missing_for >= STARTING
        };
        let is_short = cohort == 0 && self.limit < 100 || self.deficit().exceeds(self.limit);
        let needs_more =
            if exits.is_empty() { cohort == 0 } else { is_short && exits.iter().all(is_due) };
        if needs_more { self.wanted.unwrap_or_default().saturating_sub(cohort) } else { 0 }
    }
}

fn result(code: GateCode, message: String, stops: &[&WatchedClient]) -> GateResult {
    let lost_addresses = addresses(stops).into_iter().collect();
    GateResult { lost_addresses, ..GateResult::new(GateKind::Clients, code, message) }
}

fn pause(facts: &str, stops: &[&WatchedClient]) -> GateResult {
    let message =
        format!("{facts} If they were jobs, deployed or scaled down, resume the rollout.");
    GateResult { hold: true, ..result(GateCode::ClientsSuspect, message, stops) }
}
