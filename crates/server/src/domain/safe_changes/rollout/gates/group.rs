//! The clients of one application and config during a step. Times are numbers of samples.

use std::collections::BTreeMap;

use quorate_core::model::gray::RolloutRule;

use super::baseline::ApplicationBaseline;
use super::canary::{self, CanaryCandidate};
use super::member::{AddressPresence, EARLY, MemberOrigin, WatchedAddress};
use super::sample::{ClientSample, ConfigSample};
use super::tally::ClientTally;
use crate::domain::applications::application::Application;
use crate::domain::safe_changes::strategy::step::StepSelector;

/// The time for which clients may reconnect after a node has stopped, and for which a replacement
/// may be missing after an early loss that is not immediate or happens during churn.
pub(super) const GRACE: u32 = 6;
/// An early loss is immediate if the client had the new content for at most this time.
const IMMEDIATE: u32 = 1;
/// The time for which a loss or a new client counts as a recent event.
const RECENT: u32 = 12;
/// The time for which churn explains losses. A new client that stops within it is short-lived.
const CHURN: u32 = 24;
/// The time after which a listener without a service is no longer a pod that starts or shuts down.
const SETTLED_AT: u32 = 9;
/// The time after which a client that joined and left is forgotten.
const FORGOTTEN_AT: u32 = 60;

/// The conditions of one sample, which are the same for all applications.
#[derive(Debug, Clone, Copy)]
pub(super) struct SampleConditions<'a> {
    pub(super) sample: &'a ClientSample,
    pub(super) rule: &'a RolloutRule,
    /// The time since a node stopped.
    pub(super) node_stopped_for: u32,
    /// In the first sample, the time that passed before this leader began to watch the step.
    pub(super) unobserved: Option<u32>,
}

/// One application's clients of one config.
#[derive(Debug)]
pub(super) struct ApplicationGroup {
    pub(super) config: usize,
    pub(super) application: Application,
    pub(super) members: BTreeMap<String, WatchedAddress>,
    /// The number of clients in the cohort at the start.
    required: usize,
    /// Whether the first sample has addresses that the baseline does not list.
    is_partial: bool,
    /// The time since a client joined or the control group lost one.
    quiet_for: u32,
    /// Whether the unnamed clients may be pods of a service that are starting or shutting down.
    pub(super) is_in_transit: bool,
    has_joiners: bool,
    /// The number of clients that joined the cohort, were lost and have been forgotten.
    forgotten: usize,
    gone_for: u32,
    peak: usize,
}

impl ApplicationGroup {
    pub(super) fn new(config: usize, application: Application) -> Self {
        Self {
            config,
            application,
            members: BTreeMap::new(),
            required: 0,
            is_partial: false,
            quiet_for: CHURN,
            is_in_transit: false,
            has_joiners: false,
            forgotten: 0,
            gone_for: 0,
            peak: 0,
        }
    }

    /// Adds the clients of a baseline.
    pub(super) fn add_baseline(&mut self, baseline: ApplicationBaseline, unobserved: u32) {
        self.required += baseline.cohort_clients;
        self.is_partial |= baseline.is_partial;
        self.is_in_transit |= baseline.is_deploying && self.application == Application::Unnamed;
        for (side, is_in_cohort) in [(baseline.cohort, true), (baseline.control, false)] {
            for (address, presence) in side {
                let mut member =
                    WatchedAddress::new(MemberOrigin::Baseline, is_in_cohort, presence);
                member.updated_for = if presence.is_updated { CHURN } else { unobserved };
                self.peak += presence.clients;
                self.members.insert(address, member);
            }
        }
    }

    /// Returns whether the application is being deployed or scaled.
    pub(super) const fn has_churn(&self) -> bool {
        self.quiet_for < CHURN
    }

    /// Starts to watch an address that is new to the application.
    pub(super) fn adopt(&mut self, address: &str, config: &ConfigSample, at: SampleConditions<'_>) {
        let presence = AddressPresence::of(at.sample, config, &self.application, address);
        let is_unlisted = self.is_partial && at.unobserved.is_some();
        let origin = if is_unlisted { MemberOrigin::Baseline } else { MemberOrigin::Joined };
        let mut member =
            WatchedAddress::new(origin, is_selected(config, at.rule, address), presence);
        if is_unlisted {
            member.updated_for = CHURN;
        } else {
            (self.quiet_for, self.has_joiners) = (0, true);
        }
        self.members.insert(address.to_owned(), member);
    }

    /// Records a sample for the known addresses.
    pub(super) fn record(&mut self, config: &ConfigSample, at: SampleConditions<'_>) {
        let (application, mut added) = (&self.application, 0);
        self.quiet_for = self.quiet_for.saturating_add(1);
        for (address, member) in &mut self.members {
            let mut now = AddressPresence::of(at.sample, config, application, address);
            if !member.is_in_cohort && is_selected(config, at.rule, address) {
                let (seen, is_new, presence) = (member.seen, member.is_new, member.latest);
                *member = WatchedAddress::new(MemberOrigin::Added, true, presence);
                (member.seen, member.updated_for) = (seen, at.unobserved.unwrap_or_default());
                member.is_new = is_new;
                added += presence.clients;
            }
            let is_required = member.is_in_cohort && member.origin == MemberOrigin::Baseline;
            let mut released = 0;
            if *application == Application::Unnamed {
                released = member.release_registered(now);
            }
            now.clients = member.working(application, &at.sample.namespace, now);
            // Several pods at one address also come and go during a deployment.
            if now.clients > member.latest.clients.max(member.expected.clients) {
                (self.quiet_for, self.has_joiners) = (0, true);
            }
            let failed = config.failed_starts.get(address).map_or(&[][..], Vec::as_slice);
            member.record(now, failed, at.node_stopped_for < GRACE);
            if self.is_in_transit && member.seen < SETTLED_AT && !member.is_excused {
                member.is_excused = member.lost() > 0;
                released += member.lost();
            }
            self.required = self.required.saturating_sub(if is_required { released } else { 0 });
            if !member.is_in_cohort && member.missing_for == 2 {
                self.quiet_for = 0;
            }
        }
        self.members.retain(|_, it| {
            let is_forgotten = it.origin == MemberOrigin::Joined && it.missing_for > FORGOTTEN_AT;
            let is_lost = is_forgotten && it.is_in_cohort && it.latest.clients == 0;
            self.forgotten += if is_lost { it.expected.clients } else { 0 };
            it.latest.clients > 0 || it.expected.clients > 0 && !is_forgotten
        });
        self.required = if self.required == 0 { added } else { self.required };
        let present = self.present();
        self.peak = self.peak.max(present);
        self.gone_for = if present == 0 { self.gone_for + 1 } else { 0 };
    }

    /// Returns the number of clients on both sides.
    pub(super) fn present(&self) -> usize {
        self.members.values().map(WatchedAddress::listening).sum()
    }

    pub(super) fn cohort(&self) -> impl Iterator<Item = (&String, &WatchedAddress)> {
        self.members.iter().filter(|(_, member)| member.is_in_cohort)
    }

    /// Counts the clients. `share` is the step's selector, if the cohort can be refilled.
    pub(super) fn tally(&self, share: Option<&StepSelector>, node_stopped_for: u32) -> ClientTally {
        let Self { required, has_joiners, gone_for, peak, .. } = *self;
        let mut tally =
            ClientTally { required, has_joiners, gone_for, peak, ..ClientTally::default() };
        let mut control = 0;
        tally.new_lost = self.forgotten;
        for member in self.members.values() {
            let clients = member.expected.clients;
            let crashing = if member.is_in_crash_loop() { clients } else { 0 };
            if member.is_in_cohort {
                tally.crashing.count(crashing, clients);
                self.count_cohort(member, node_stopped_for, &mut tally);
            } else {
                tally.control_lost.of += if member.is_new { 0 } else { clients };
                tally.has_control_losses |= member.lost() > 0;
                tally.has_new_control_losses |= member.is_new && member.lost() > 0;
                control += member.remaining();
                tally.control_crashing.count(crashing, clients);
            }
        }
        tally.control_lost.affected = tally.control_lost.of.saturating_sub(control);
        // If a client ran for long on the new content, the change does not stop clients at once.
        if self.cohort().any(|(_, member)| member.updated_for > 2 * EARLY) {
            tally.added_early.affected = 0;
        }
        // After a scale-down, the step's share is smaller.
        if let Some(wanted) = share.and_then(|selector| selector.share_of(self.present()))
            && tally.has_control_losses
        {
            tally.required = required.min(wanted.max(1));
        }
        tally
    }

    fn count_cohort(&self, member: &WatchedAddress, node_stopped: u32, tally: &mut ClientTally) {
        let (clients, missing_for) = (member.expected.clients, member.missing_for);
        let lost = if member.is_excused { 0 } else { member.lost() };
        tally.remaining += member.remaining();
        tally.healthy += member.healthy();
        match member.origin {
            MemberOrigin::Baseline => tally.original_lost += lost,
            MemberOrigin::Joined if node_stopped >= GRACE => tally.new_lost += lost,
            MemberOrigin::Joined | MemberOrigin::Added => {}
        }
        let is_untested = member.updated_for <= EARLY;
        tally.survivors += if is_untested { 0 } else { member.remaining() };
        let is_reconnecting = node_stopped < GRACE && missing_for <= node_stopped + 2;
        let early = if is_untested && !is_reconnecting && missing_for <= RECENT { lost } else { 0 };
        match member.origin {
            MemberOrigin::Baseline if !member.expected.is_updated && member.updated_for < CHURN => {
                let is_doubtful = self.has_churn() || member.updated_for > IMMEDIATE;
                let awaits_replacement = is_doubtful && missing_for <= GRACE;
                tally.early.count(if awaits_replacement { 0 } else { early }, clients);
            }
            MemberOrigin::Baseline => {}
            MemberOrigin::Added => {
                tally.added_early.count(early, clients);
                let lost = if is_reconnecting { 0 } else { lost };
                tally.added_lost.count(lost, clients);
                tally.new_added_lost += if member.is_new { lost } else { 0 };
            }
            MemberOrigin::Joined => {
                let only_if = |condition| if condition { clients } else { 0 };
                tally.new_crashing.count(only_if(member.is_in_crash_loop()), clients);
                tally.new_restarting.count(only_if(member.is_restarting()), clients);
                let has_stopped = member.seen <= CHURN && missing_for > 1 && !is_reconnecting;
                tally.short_lived.count(only_if(has_stopped && member.lost() > 0), clients);
                tally.just_stopped += only_if(has_stopped && missing_for <= RECENT);
            }
        }
    }

    /// Returns the addresses that can join the cohort now.
    fn candidates(&self, recent_since: u64) -> Vec<CanaryCandidate<'_>> {
        let eligible = self.members.iter().filter(|(_, member)| {
            let may_be_in_transit =
                self.is_in_transit || self.application == Application::Unnamed && member.is_new;
            !member.is_in_cohort
                && member.latest.clients > 0
                && (member.seen >= SETTLED_AT || !may_be_in_transit)
        });
        let candidates = eligible.map(|(address, member)| CanaryCandidate {
            address,
            clients: member.latest.clients,
            is_registered: member.latest.instances > 0,
            is_recent: member.is_new
                || member.latest.connected_ms.is_some_and(|at| at >= recent_since),
        });
        candidates.collect()
    }

    /// Returns whether the application has clients but has never had one in the cohort.
    pub(super) fn lacks_canary(&self) -> bool {
        let is_established = |member: &WatchedAddress| {
            member.latest.clients > 0
                && (member.origin == MemberOrigin::Baseline || member.seen >= SETTLED_AT)
        };
        self.required == 0
            && self.cohort().all(|(_, member)| member.remaining() == 0)
            && self.members.values().any(is_established)
    }

    /// Returns whether the cohort had clients of the application and has none left.
    pub(super) fn has_lost_canary(&self) -> bool {
        self.required > 0 && self.cohort().all(|(_, member)| member.remaining() == 0)
    }

    /// Returns whether a loss should be replaced now. After a node has stopped, and after a late
    /// loss without a visible cause, the client gets time to return, so that a harmful change
    /// reaches no other client.
    pub(super) fn is_refill_due(&self, node_stopped_for: u32) -> bool {
        node_stopped_for >= GRACE
            && self.cohort().any(|(_, member)| {
                let is_due =
                    member.updated_for <= EARLY || self.has_churn() || member.missing_for >= RECENT;
                member.lost() > 0 && is_due && !member.is_restarting()
            })
    }

    /// Returns the addresses that add `clients` clients to the cohort of rollout `id`.
    pub(super) fn refill(&self, id: u64, clients: usize, recent_since: u64) -> Vec<&str> {
        canary::choose(id, self.candidates(recent_since), clients)
    }
}

fn is_selected(config: &ConfigSample, rule: &RolloutRule, address: &str) -> bool {
    rule.selects_address(address)
        || config.listeners.get(address).is_some_and(|it| it.labeled_outdated.is_some())
}
