//! The history of one application's clients at one address. Times are numbers of samples.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::sample::{ClientSample, ConfigSample};
use crate::domain::applications::application::Application;

/// The number of recent samples that show whether a client is present.
const WINDOW: usize = 6;
/// A client is lost if it is missing from this many of them.
const LOST_AT: usize = 3;
/// A loss is early if the client had the new content in at most this many samples.
pub(super) const EARLY: u32 = 4;
/// The time for which a new client must have the new content before it replaces a lost one.
const PROVEN_AT: u32 = 6;
/// The time for which a restart counts toward a crash loop.
const RESTART_WINDOW: u32 = 60;
/// The time for which repeated restarts hold the step, in case there is another.
const RESTART_HOLD: u32 = 24;

/// An application's clients at one address in one sample.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct AddressPresence {
    pub(super) clients: usize,
    /// The listeners of all applications.
    pub(super) listeners: usize,
    /// The healthy instances that can belong to the application.
    pub(super) instances: usize,
    pub(super) is_updated: bool,
    pub(super) connected_ms: Option<u64>,
}

impl AddressPresence {
    pub(super) fn of(
        sample: &ClientSample,
        config: &ConfigSample,
        application: &Application,
        address: &str,
    ) -> Self {
        let Some(listeners) = config.listeners.get(address) else { return Self::default() };
        let instances = sample.instances_of(application, address).count();
        // Avoid the sample's grouping where possible, because it depends on the other addresses.
        let clients = match application {
            Application::Named(name) => listeners.names.get(name).copied(),
            Application::Service(_) => Some(instances.min(listeners.all)),
            Application::Unnamed => {
                config.applications.get(application).and_then(|it| it.get(address)).copied()
            }
        };
        Self {
            clients: clients.unwrap_or_default(),
            listeners: listeners.all,
            instances,
            is_updated: listeners.outdated == 0 || listeners.labeled_outdated == Some(0),
            connected_ms: listeners.connected_ms,
        }
    }
}

/// The way in which an address became part of its side, cohort or control group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MemberOrigin {
    Baseline,
    /// It appeared during the step.
    Joined,
    /// It moved from the control group to the cohort during the step.
    Added,
}

/// One address of an application.
#[derive(Debug)]
pub(super) struct WatchedAddress {
    pub(super) origin: MemberOrigin,
    pub(super) is_in_cohort: bool,
    /// Whether the clients were probably shutting down before the step.
    pub(super) is_excused: bool,
    /// Whether the address appeared during the step, so that a deployment does not replace it.
    pub(super) is_new: bool,
    /// The presence at the origin.
    pub(super) expected: AddressPresence,
    pub(super) latest: AddressPresence,
    /// The number of clients in the recent samples, latest first.
    counts: [usize; WINDOW],
    /// The number of samples with all expected clients.
    pub(super) seen: u32,
    /// The number of those in which they were in the cohort and had the new content.
    pub(super) updated_for: u32,
    /// The time since the last sample with all expected clients.
    pub(super) missing_for: u32,
    newest_connection: u64,
    /// The age of each new connection, oldest first.
    reconnects: VecDeque<u32>,
    /// The age of each return of a missing client, oldest first.
    returns: VecDeque<u32>,
    /// The age of each failed start while a client was missing, oldest first.
    failed_starts: VecDeque<u32>,
}

impl WatchedAddress {
    pub(super) fn new(origin: MemberOrigin, is_in_cohort: bool, presence: AddressPresence) -> Self {
        Self {
            origin,
            is_in_cohort,
            is_excused: false,
            expected: presence,
            latest: presence,
            counts: [presence.clients; WINDOW],
            seen: 0,
            updated_for: 0,
            missing_for: 0,
            newest_connection: presence.connected_ms.unwrap_or_default(),
            reconnects: VecDeque::new(),
            returns: VecDeque::new(),
            failed_starts: VecDeque::new(),
            is_new: origin == MemberOrigin::Joined,
        }
    }

    /// Returns the number of clients in a sample that are in working order.
    pub(super) fn working(
        &mut self,
        application: &Application,
        namespace: &str,
        now: AddressPresence,
    ) -> usize {
        match application {
            Application::Named(_) => {
                if now.instances >= now.listeners.max(1) {
                    self.expected.instances = self.expected.instances.max(now.instances);
                }
                let registers = self.expected.instances >= self.expected.listeners;
                if registers { now.clients.min(now.instances) } else { now.clients }
            }
            Application::Service(key) if key.namespace() == namespace => now.clients,
            // The service may be an unrelated process on the same host, so a listener must go too.
            Application::Service(_) => {
                let disconnected = self.expected.listeners.saturating_sub(now.listeners);
                now.clients.max(self.expected.clients.saturating_sub(disconnected))
            }
            Application::Unnamed => now.clients,
        }
    }

    /// Stops expecting the unnamed clients that have registered a service, and returns their number.
    pub(super) fn release_registered(&mut self, now: AddressPresence) -> usize {
        let disconnected = self.latest.listeners.saturating_sub(now.listeners);
        let surplus = self.latest.clients.saturating_sub(self.expected.clients);
        let left = self.latest.clients.saturating_sub(now.clients);
        let released = left.saturating_sub(disconnected + surplus);
        self.expected.clients -= released;
        self.counts = self.counts.map(|count| count.saturating_sub(released));
        released
    }

    /// Records a sample. `may_reconnect` is true while clients move away from a stopped node.
    pub(super) fn record(&mut self, now: AddressPresence, failed: &[u64], may_reconnect: bool) {
        for ages in [&mut self.reconnects, &mut self.returns, &mut self.failed_starts] {
            ages.iter_mut().for_each(|age| *age += 1);
            ages.retain(|age| *age < RESTART_WINDOW);
        }
        let (is_complete, newest) = (now.clients >= self.expected.clients, self.newest_connection);
        // While the expected clients are present, another connection belongs to another process.
        let failed = failed.iter().filter(|_| !is_complete);
        let replaced = now.connected_ms.filter(|_| now.listeners <= self.expected.listeners);
        let mut restarts = failed.clone().filter(|at| **at > newest).count();
        self.failed_starts.extend(std::iter::repeat_n(0, restarts));
        restarts += usize::from(!may_reconnect && replaced.is_some_and(|at| at > newest));
        self.newest_connection = failed.copied().chain(replaced).fold(newest, u64::max);
        self.reconnects.extend(std::iter::repeat_n(0, restarts));
        // An HTTP client can be missing from one sample, between two long polls.
        let min_absence = if now.connected_ms.is_some() { 1 } else { 2 };
        if is_complete && self.missing_for >= min_absence && !may_reconnect {
            self.returns.push_back(0);
        }
        self.counts.rotate_right(1);
        self.counts[0] = now.clients;
        self.missing_for = if is_complete { 0 } else { self.missing_for + 1 };
        self.seen += u32::from(is_complete);
        self.updated_for += u32::from(is_complete && self.is_in_cohort && now.is_updated);
        self.latest = now;
    }

    /// Returns the highest number of clients that fewer than `samples` recent samples fall short of.
    fn level(&self, samples: usize) -> usize {
        let mut counts = self.counts;
        counts.sort_unstable();
        counts.get(samples - 1).copied().unwrap_or_default()
    }

    /// Returns the number of expected clients whose loss is confirmed.
    pub(super) fn lost(&self) -> usize {
        self.expected.clients.saturating_sub(self.level(LOST_AT))
    }

    /// Returns the number of clients that are present or whose loss is not confirmed yet.
    pub(super) fn remaining(&self) -> usize {
        self.level(LOST_AT).max(self.latest.clients)
    }

    /// Returns the number of clients on which the step can rely. A step must not end while a loss
    /// is suspected, because the next baseline would omit the client.
    pub(super) fn healthy(&self) -> usize {
        let is_proven = self.origin == MemberOrigin::Baseline || self.updated_for >= PROVEN_AT;
        if is_proven && !self.is_restarting() {
            self.level(LOST_AT - 1).min(self.latest.clients)
        } else {
            0
        }
    }

    /// Returns the number of clients that have the new content. It ignores a gap between long polls.
    pub(super) fn listening(&self) -> usize {
        let is_between_polls = self.missing_for == 1 && self.expected.connected_ms.is_none();
        if is_between_polls { self.counts[1] } else { self.latest.clients }
    }

    /// Returns whether a new client has become healthy in the latest sample.
    pub(super) fn has_just_recovered(&self) -> bool {
        // At a shared address, a return after one sample is only a gap between two long polls.
        let [latest, previous, earlier, ..] = self.counts;
        let has_grown = self.expected.clients > 1 && latest > previous.max(earlier);
        has_grown
            || self.origin != MemberOrigin::Baseline
                && (self.updated_for, self.missing_for) == (PROVEN_AT, 0)
    }

    /// Returns whether the clients have restarted at least `rounds` times each, plus `extra` times.
    fn has_restarted(&self, rounds: usize, extra: usize) -> bool {
        self.reconnects.len() >= rounds * self.expected.listeners.max(1) + extra
            || self.returns.len() >= rounds * self.expected.clients.max(1) + extra
    }

    /// Returns whether more restarts may follow. One restart is a deployment or a rebalanced
    /// connection, and two can be both.
    pub(super) fn is_restarting(&self) -> bool {
        let latest = self.reconnects.back().into_iter().chain(self.returns.back()).min();
        latest.is_some_and(|age| {
            self.has_restarted(2, 0) && *age < RESTART_HOLD
                || self.expected.listeners == 1 && *age < PROVEN_AT
        })
    }

    pub(super) fn is_in_crash_loop(&self) -> bool {
        self.has_restarted(2, 1) || self.lost() > 0 && self.failed_starts.len() >= 2
    }
}
