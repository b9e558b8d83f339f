//! Follows the clients of one config through a whole rollout. It adds what no node can report: the
//! end of a client that is merely absent, such as an HTTP client or one whose node was killed.

use std::collections::BTreeMap;

use quorate_core::content::Md5;
use quorate_core::model::gray::RolloutRule;

use super::baseline::ApplicationBaseline;
use super::sample::{ClientSample, ConfigSample};
use crate::domain::clients::application::Application;
use crate::domain::clients::client_identity::ClientIdentity;
use crate::domain::clients::config_client::{ClientEnd, ConfigClient, EndKind, HeldContent};

/// A client has stopped once it is missing from this many samples in a row.
const STOPPED_AT: u64 = 3;
/// The number of samples in which a client may reconnect after Quorate has disconnected it.
pub(super) const RECONNECT_SAMPLES: u64 = 6;
/// The number of sample intervals before the rollout in which crashes count as ongoing.
const ONGOING: u64 = 60;
/// Maximum number of stopped clients that are remembered, beyond the number of the others.
const MAX_STOPPED: usize = 2000;

/// One run of a client. Times are Unix milliseconds.
#[derive(Debug)]
pub(super) struct WatchedClient {
    /// The latest facts. It has an end while the client is missing.
    pub(super) client: ConfigClient,
    pub(super) is_selected: bool,
    /// Whether it, or every listener that the step selects at its address, has the new content.
    pub(super) is_delivered: bool,
    /// The time since which it has had the new content.
    pub(super) received_ms: Option<u64>,
    /// The time at which it joined its application, or 0 if that was before the first sample.
    pub(super) joined_ms: u64,
    /// The number of samples since it was running.
    pub(super) missing_for: u64,
    pub(super) is_stopped: bool,
    /// Whether Quorate caused its absence.
    is_moving: bool,
    /// Whether the current sample has reported it.
    is_reported: bool,
}

impl WatchedClient {
    pub(super) const fn new(client: ConfigClient, joined_ms: u64) -> Self {
        Self {
            client,
            joined_ms,
            is_selected: false,
            is_delivered: false,
            received_ms: None,
            missing_for: 0,
            is_stopped: false,
            is_moving: false,
            is_reported: false,
        }
    }

    /// Returns whether it is a listener that is not known to have stopped.
    pub(super) const fn is_listening(&self) -> bool {
        !self.is_stopped && self.client.has_listened
    }

    /// Returns whether a report is about this run. Long polls have no ID.
    fn is_run_of(&self, report: &ConfigClient) -> bool {
        let is_same_poll = || match (self.client.end, report.end) {
            (_, None) => !self.is_stopped || report.has_registered && report.instances.is_empty(),
            (None, Some(end)) => end.time_ms >= self.received_ms.unwrap_or(self.joined_ms),
            (Some(own), Some(end)) => own.kind == end.kind || end.time_ms >= own.time_ms,
        };
        !self.is_reported
            && self.client.connection == report.connection
            && (report.connection.is_some() || is_same_poll())
    }

    /// Takes over a report, except that a client keeps its start and its registration.
    fn update(&mut self, report: &ConfigClient, now_ms: u64) {
        let before = std::mem::replace(&mut self.client, report.clone());
        let client = &mut self.client;
        client.connected_ms = before.connected_ms;
        if self.received_ms.is_some() {
            client.content = before.content;
        }
        if before.has_registered {
            client.has_registered = true;
            client.application = before.application;
        } else if !client.instances.is_empty() {
            self.joined_ms = now_ms;
        } else if client.end.is_none() {
            // Its instance has never been healthy and enabled.
            client.has_registered = false;
        }
        self.is_moving |= client.end.take_if(|end| end.kind == EndKind::Moved).is_some();
        self.is_reported = true;
        if report.end.is_none() && client.has_registered != client.instances.is_empty() {
            self.missing_for = 0;
            self.is_moving = false;
        } else {
            client.end = client.end.or(before.end);
        }
    }

    fn receive(&mut self, md5: Md5, earliest_ms: u64) {
        let held = self.client.content.filter(|it| it.md5 == md5);
        let content = held.unwrap_or(HeldContent { md5, since_ms: None, is_initial: false });
        self.received_ms = self
            .received_ms
            .or(content.since_ms.or(Some(earliest_ms)).max(self.client.connected_ms));
        self.client.content = Some(content);
    }
}

/// The circumstances of one sample of a config.
#[derive(Debug, Clone, Copy)]
pub(super) struct RosterInput<'a> {
    pub(super) sample: &'a ClientSample,
    pub(super) config: &'a ConfigSample,
    pub(super) rule: &'a RolloutRule,
    /// The times of the rollout's creation, of its start or last resumption, and of the last sample.
    pub(super) created_ms: u64,
    pub(super) since_ms: u64,
    pub(super) previous_ms: u64,
    /// Whether the clients of a stopped node may still be reconnecting.
    pub(super) is_node_stopped: bool,
}

/// The runs of one config's clients by address, oldest first.
#[derive(Debug, Default)]
pub(super) struct ConfigRoster {
    addresses: BTreeMap<String, Vec<WatchedClient>>,
    /// The time up to which stopped clients have been forgotten.
    forgotten_ms: u64,
    is_sampled: bool,
}

impl ConfigRoster {
    /// Creates a roster that expects a baseline's cohort: the address and application of each client.
    pub(super) fn new<'a>(
        cohort: impl Iterator<Item = (&'a String, &'a ApplicationBaseline)>,
        input: RosterInput<'_>,
    ) -> Self {
        let mut roster = Self::default();
        // If this leader has missed much of the step, an absent client can have left at any time.
        let is_late = input.previous_ms < input.sample.ago(2 * RECONNECT_SAMPLES);
        for (address, group) in cohort {
            let client = ConfigClient {
                identity: ClientIdentity::new(address, "", "", ""),
                application: group.application.clone(),
                connection: None,
                connected_ms: None,
                has_listened: true,
                content: None,
                has_registered: group.registers,
                services: Vec::new(),
                instances: Vec::new(),
                end: is_late
                    .then(|| ClientEnd { kind: EndKind::Unknown, time_ms: input.sample.ago(1) }),
            };
            let watched = WatchedClient { is_selected: true, ..WatchedClient::new(client, 0) };
            roster.addresses.entry(address.clone()).or_default().push(watched);
        }
        let reports = input.config.clients.iter().filter(|it| it.connection.is_some());
        for report in reports.filter(|it| {
            let is_explained =
                |end: ClientEnd| end.time_ms >= input.previous_ms || end.kind == EndKind::Revoked;
            it.has_listened && it.end.is_none_or(is_explained)
        }) {
            let Some(runs) = roster.addresses.get_mut(&report.identity.address) else { continue };
            runs.sort_by_key(|it| it.client.application == report.application);
            runs.pop();
        }
        roster
    }

    pub(super) fn clients(&self) -> impl Iterator<Item = &WatchedClient> + Clone {
        self.addresses.values().flatten()
    }

    pub(super) fn record(&mut self, input: RosterInput<'_>) {
        for run in self.addresses.values_mut().flatten() {
            run.missing_for += 1;
            run.is_reported = false;
        }
        let mut reports = Vec::from_iter(&input.config.clients);
        reports.sort_by_key(|it| (it.end.is_some(), it.application == Application::Unnamed));
        reports.into_iter().for_each(|report| self.add(report, input));
        for runs in self.addresses.values_mut() {
            runs.iter_mut().filter(|it| !it.is_stopped).for_each(|run| settle(run, input));
            join_moved(runs, input.sample.interval_ms);
        }
        self.is_sampled = true;
        self.forget_oldest();
    }

    fn add(&mut self, report: &ConfigClient, input: RosterInput<'_>) {
        let sample = input.sample;
        let md5 = input.config.md5;
        let runs = self.addresses.entry(report.identity.address.clone()).or_default();
        // An operator has cut the client off. That says nothing about the change, and the client
        // cannot be expected back.
        if report.end_kind() == Some(EndKind::Revoked) {
            return runs.retain(|it| {
                let is_other_poll =
                    report.connection.is_none() && it.client.application != report.application;
                is_other_poll || it.client.connection != report.connection
            });
        }
        let known = runs.iter_mut().filter(|it| it.is_run_of(report));
        let known =
            known.max_by_key(|it| (it.client.application == report.application, !it.is_stopped));
        let is_running =
            report.end.is_none() && report.has_registered != report.instances.is_empty();
        let joined_ms = if self.is_sampled { sample.date } else { 0 };
        let mut run = WatchedClient::new(report.clone(), joined_ms);
        match (known, report.end) {
            // The client is back after it counted as stopped, so another run begins.
            (Some(known), _) if known.is_stopped && is_running => {
                run.client.connected_ms = Some(sample.date)
            }
            (Some(known), _) if known.is_stopped => {
                let reported = report.end.filter(|it| it.kind != EndKind::Moved);
                return known.client.end = reported.or(known.client.end);
            }
            (Some(known), _) => return known.update(report, sample.date),
            (None, None) => {
                run.client.has_registered = !report.instances.is_empty();
                run.client.connected_ms =
                    report.connected_ms.or(self.is_sampled.then_some(sample.date));
            }
            (None, Some(end)) => {
                // Earlier attempts and past incidents say nothing about the clients' routine.
                let is_past = end.time_ms < input.created_ms && report.holds(md5)
                    || end.kind == EndKind::ConnectionLost
                        && end.time_ms + ONGOING * sample.interval_ms < input.since_ms;
                if is_past
                    || end.time_ms <= self.forgotten_ms
                    || end.kind == EndKind::Moved
                    || report.connection.is_none()
                {
                    return;
                }
                // A person who resumes the rollout accepts the earlier ends.
                run.client.content.take_if(|_| end.time_ms < input.since_ms);
                run.missing_for = 1 + sample.date.saturating_sub(end.time_ms) / sample.interval_ms;
            }
        }
        run.is_reported = true;
        runs.push(run);
    }

    fn forget_oldest(&mut self) {
        let end =
            |it: &WatchedClient| it.client.end.filter(|_| it.is_stopped).map(|end| end.time_ms);
        let mut ends: Vec<_> = self.clients().filter_map(end).collect();
        let limit = MAX_STOPPED + self.clients().count() - ends.len();
        if let Some(excess) = ends.len().checked_sub(limit + 1) {
            self.forgotten_ms = *ends.select_nth_unstable(excess).1;
        }
        self.addresses.retain(|_, runs| {
            runs.retain(|it| end(it).is_none_or(|ms| ms > self.forgotten_ms));
            !runs.is_empty()
        });
    }
}

/// Updates a client's side, content and end after a sample.
fn settle(run: &mut WatchedClient, input: RosterInput<'_>) {
    let RosterInput { config, rule, previous_ms, .. } = input;
    let outdated = config.outdated_at(&run.client, rule);
    run.is_selected |= outdated.is_some()
        || run.missing_for > 0 && rule.selects_address(&run.client.identity.address);
    // An HTTP client can read the change and exit between two samples.
    let is_unobserved =
        run.missing_for == 1 && (!run.is_reported || run.client.connection.is_none());
    let is_updated = run.missing_for == 0 && outdated == Some(0) && run.client.content.is_none();
    if run.client.holds(config.md5)
        || run.client.has_listened && (is_updated || is_unobserved && run.is_selected)
    {
        run.receive(config.md5, previous_ms);
    }
    run.is_delivered = run.is_selected && (run.received_ms.is_some() || outdated == Some(0));
    if run.missing_for > 0 {
        let end = run
            .client
            .end
            .get_or_insert(ClientEnd { kind: EndKind::Unknown, time_ms: previous_ms });
        run.is_moving |= input.is_node_stopped && end.kind == EndKind::Unknown;
        run.is_stopped =
            run.missing_for >= if run.is_moving { RECONNECT_SAMPLES } else { STOPPED_AT };
    }
}

/// Continues the run of each client that Quorate disconnected on its next connection.
fn join_moved(runs: &mut Vec<WatchedClient>, interval_ms: u64) {
    for moved in runs.extract_if(.., |it| it.is_moving).collect::<Vec<_>>() {
        let left_ms = moved.client.end.map(|end| end.time_ms.saturating_sub(interval_ms));
        let later =
            runs.iter_mut().filter(|it| it.missing_for == 0 && it.client.connected_ms >= left_ms);
        // After the grace period, only a gRPC client can show that it has not restarted.
        let later = later.filter(|it| {
            !moved.is_stopped
                || it.client.connection.is_some()
                    && it.client.content.is_none_or(|held| !held.is_initial)
        });
        match later.max_by_key(|it| it.client.application == moved.client.application) {
            Some(next) => {
                next.client.connected_ms = moved.client.connected_ms;
                next.joined_ms = moved.joined_ms;
                if moved.received_ms.is_some() {
                    next.received_ms = moved.received_ms;
                    next.client.content = moved.client.content;
                }
            }
            None => runs.push(moved),
        }
    }
}
