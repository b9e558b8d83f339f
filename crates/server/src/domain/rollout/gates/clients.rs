//! The `clients` gate, which fails if the cohort loses more clients than the control group.
//!
//! An address is *degraded* in a sample if it has fewer listeners or fewer healthy instances than in
//! the baseline. It is *lost* if it was degraded in 3 of the last 6 samples, or if its gRPC
//! connection was replaced 3 times within 60 samples. The second condition catches a crash loop
//! in which the process is running whenever a sample is taken.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_core::naming::registry::node_records::SetId;
use tokio::time::Instant;

use super::baseline::{ClientGroup, Footprint, StepBaseline};
use super::instances::MAX_ADDRESSES;
use super::report::{GateCode, GateKind, GateResult};
use super::sample::ClientSample;

/// Bit masks for the last 6 and the last 60 samples: by default, 30 seconds and 5 minutes.
const LAST_6: u64 = (1 << 6) - 1;
const LAST_60: u64 = (1 << 60) - 1;
/// The number of degraded samples, or of reconnects, at which an address is lost.
const LOST_AT: u32 = 3;
/// The number of sample intervals for which samples are discarded after a node stops or starts,
/// while clients reconnect.
const SETTLE_INTERVALS: u32 = 12;
/// Maximum number of lost addresses in a result.
const MAX_LISTED: usize = 100;

/// The recent samples of one address. In each history, the lowest bit is the latest sample.
#[derive(Debug)]
struct AddressHistory {
    address: String,
    baseline: Footprint,
    degraded: u64,
    reconnected: u64,
    connected_ms: Option<u64>,
}

impl AddressHistory {
    fn for_group(group: &ClientGroup) -> Vec<Self> {
        let history = |(address, baseline): (&String, &Footprint)| Self {
            address: address.clone(),
            baseline: *baseline,
            degraded: 0,
            reconnected: 0,
            connected_ms: None,
        };
        group.iter().map(history).collect()
    }

    fn record(&mut self, sample: &ClientSample) {
        let listeners = sample.listeners.get(&self.address).copied().unwrap_or_default();
        let is_degraded = listeners.all < self.baseline.listeners
            || sample.instances.at(&self.address) < self.baseline.instances;
        // With additional listeners, the newest connection may belong to a short-lived process.
        let is_comparable = listeners.all == self.baseline.listeners;
        let has_reconnected = listeners
            .connected_ms
            .filter(|_| is_comparable)
            .is_some_and(|now| self.connected_ms.replace(now).is_some_and(|before| before != now));
        self.degraded = ((self.degraded << 1) | u64::from(is_degraded)) & LAST_6;
        self.reconnected = ((self.reconnected << 1) | u64::from(has_reconnected)) & LAST_60;
    }

    const fn is_lost(&self) -> bool {
        self.degraded.count_ones() >= LOST_AT || self.reconnected.count_ones() >= LOST_AT
    }

    /// Returns whether the address is lost or may be soon. The rollout must not advance then: the
    /// next step's baseline would omit a client that has just exited.
    const fn is_suspect(&self) -> bool {
        self.is_lost()
            || self.degraded & 1 == 1
            || self.degraded.count_ones() >= LOST_AT - 1
            || self.reconnected & LAST_6 != 0
    }
}

/// The state of the `clients` gate during one step.
#[derive(Debug)]
pub(super) struct ClientsGate {
    max_loss_percent: usize,
    cohort: Vec<AddressHistory>,
    control: Vec<AddressHistory>,
    processes: BTreeSet<SetId>,
    /// Whether a node was missing from the previous sample for the first time.
    has_missed_node: bool,
    settles_at: Option<Instant>,
}

impl ClientsGate {
    pub(super) fn new(max_loss_percent: u8, baseline: &StepBaseline) -> Self {
        Self {
            max_loss_percent: max_loss_percent.into(),
            cohort: AddressHistory::for_group(&baseline.cohort),
            control: AddressHistory::for_group(&baseline.control),
            processes: baseline.processes.clone(),
            has_missed_node: false,
            settles_at: None,
        }
    }

    /// Records a sample and returns the gate's result. `interval` is the time between samples.
    pub(super) fn observe(
        &mut self,
        sample: &ClientSample,
        now: Instant,
        interval: Duration,
    ) -> GateResult {
        if self.max_loss_percent >= 100 {
            return result(GateCode::Off, "The strategy turns this gate off.");
        }
        if let Some(discarded) = self.check_nodes(sample, now, interval) {
            return discarded;
        }
        self.cohort.iter_mut().chain(&mut self.control).for_each(|it| it.record(sample));
        self.evaluate()
    }

    /// Tracks the responding nodes, and returns a result if the sample must be discarded.
    fn check_nodes(
        &mut self,
        sample: &ClientSample,
        now: Instant,
        interval: Duration,
    ) -> Option<GateResult> {
        let has_changed = sample.processes != self.processes;
        // One late response must not blind the gate for a minute.
        self.has_missed_node =
            has_changed && !self.has_missed_node && sample.processes.is_subset(&self.processes);
        if self.has_missed_node {
            return Some(result(GateCode::NodeLate, "A node did not report its clients in time."));
        }
        if has_changed {
            self.processes.clone_from(&sample.processes);
            self.settles_at = Some(now + interval * SETTLE_INTERVALS);
            for history in self.cohort.iter_mut().chain(&mut self.control) {
                (history.degraded, history.reconnected, history.connected_ms) = (0, 0, None);
            }
        }
        if let Some(settles_at) = self.settles_at.filter(|at| *at > now) {
            let seconds = (settles_at - now).as_secs().max(1);
            let message =
                format!("A node stopped or started. Waiting {seconds} s for clients to reconnect.");
            return Some(result(GateCode::NodesChanged, message));
        }
        let too_many = || format!("A node has clients at more than {MAX_ADDRESSES} addresses.");
        sample.is_truncated.then(|| result(GateCode::TooManyClients, too_many()))
    }

    fn evaluate(&self) -> GateResult {
        let (cohort, control, limit) =
            (self.cohort.len(), self.control.len(), self.max_loss_percent);
        if cohort == 0 {
            return result(GateCode::EmptyCohort, "The cohort has no clients.");
        }
        let lost: Vec<_> = self.cohort.iter().filter(|it| it.is_lost()).collect();
        let suspect = self.cohort.iter().filter(|it| it.is_suspect()).count();
        let control_lost = self.control.iter().filter(|it| it.is_lost()).count();
        let others = match control {
            0 => String::new(),
            _ => format!(" and {control_lost} of {control} other clients"),
        };
        let loss = format!(
            "{} of {cohort} clients in the cohort{others} are lost; the limit is {limit}%.",
            lost.len()
        );
        // The comparison of the two percentages, multiplied by both group sizes.
        let scale = control.max(1);
        let is_worse = 100 * lost.len() * scale > cohort * (100 * control_lost + limit * scale);
        let (code, message) = if is_worse {
            (GateCode::ClientsLost, loss)
        } else if 100 * lost.len() > limit * cohort {
            let cause = "Both groups are losing clients, so the cause may be elsewhere.";
            (GateCode::BothGroupsLost, format!("{loss} {cause}"))
        } else if 100 * suspect > limit * cohort {
            let message = format!(
                "{suspect} of {cohort} clients in the cohort disconnected, reconnected or lost an \
                 instance. Waiting for more samples."
            );
            (GateCode::ClientsSuspect, message)
        } else {
            (GateCode::Healthy, loss)
        };
        let lost_addresses = lost.iter().take(MAX_LISTED).map(|it| it.address.clone()).collect();
        GateResult { lost_addresses, ..result(code, message) }
    }
}

fn result(code: GateCode, message: impl Into<String>) -> GateResult {
    GateResult::new(GateKind::Clients, code, message)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::instances::InstanceCounts;
    use super::super::report::GateStatus;
    use super::*;

    /// Runs the gate with a sample every 5 s. Addresses below `cohort` are in the cohort. Returns
    /// the first letter of each status.
    fn run(baseline: &ClientSample, cohort: u32, samples: &[ClientSample]) -> String {
        let baseline = StepBaseline::new(baseline, &|it| it.parse::<u32>().unwrap() < cohort);
        let (mut gate, start) = (ClientsGate::new(10, &baseline), Instant::now());
        let letter = |(sample, tick): (&ClientSample, u32)| {
            let interval = Duration::from_secs(5);
            match gate.observe(sample, start + interval * tick, interval).status {
                GateStatus::Pass => 'p',
                GateStatus::Unknown => 'u',
                GateStatus::Fail => 'f',
            }
        };
        samples.iter().zip(0..).map(letter).collect()
    }

    /// Returns a sample of 20 clients without those in `missing`.
    fn without(missing: &[u32]) -> ClientSample {
        ClientSample::of_polls((0..20).filter(|it| !missing.contains(it)))
    }

    fn with_first(all: usize, connected_ms: u64) -> ClientSample {
        let mut sample = without(&[]);
        let first = sample.listeners.get_mut("0").unwrap();
        (first.all, first.connected_ms) = (all, Some(connected_ms));
        sample
    }

    #[test]
    fn exit_of_the_only_cohort_client_fails_at_the_third_sample() {
        assert_eq!(run(&without(&[]), 1, &vec![without(&[0]); 3]), "uuf");
        let alone = ClientSample::of_polls([0]);
        assert_eq!(run(&alone, 1, &vec![ClientSample::of_polls([0; 0]); 3]), "uuf");
    }

    #[test]
    fn gap_between_long_polls_is_not_a_loss() {
        let mut samples = vec![without(&[]); 21];
        samples.iter_mut().step_by(7).for_each(|sample| *sample = without(&[0]));
        assert_eq!(run(&without(&[]), 1, &samples), "upppppp".repeat(3));
    }

    #[test]
    fn crash_loop_fails_if_down_half_of_the_time() {
        let samples: [&[u32]; 5] = [&[0], &[], &[0], &[], &[0]];
        assert_eq!(run(&without(&[]), 1, &samples.map(without)), "upuuf");
    }

    #[test]
    fn crash_loop_fails_if_connected_in_every_sample() {
        let samples = [1, 1, 2, 2, 3, 3, 4].map(|connected_ms| with_first(1, connected_ms));
        assert_eq!(run(&without(&[]), 1, &samples), "ppuuuuf");
    }

    #[test]
    fn single_restart_only_delays_the_step() {
        let mut samples = vec![with_first(1, 1), without(&[0])];
        samples.extend(vec![with_first(1, 2); 7]);
        assert_eq!(run(&without(&[]), 1, &samples), "puuuuuuup");
    }

    #[test]
    fn short_lived_process_at_the_same_address_is_ignored() {
        let samples = [(1, 1), (2, 2), (1, 1), (2, 3), (2, 4), (1, 1)];
        assert_eq!(run(&without(&[]), 1, &samples.map(|(all, at)| with_first(all, at))), "pppppp");
    }

    #[test]
    fn exit_of_one_process_at_a_shared_address_fails() {
        assert_eq!(run(&with_first(2, 1), 1, &vec![with_first(1, 1); 3]), "uuf");
    }

    #[test]
    fn deregistration_fails_while_the_client_stays_connected() {
        let mut instances = InstanceCounts::default();
        instances.healthy.insert("0".to_owned(), 1);
        let mut baseline = without(&[]);
        baseline.instances = Arc::new(instances);
        assert_eq!(run(&baseline, 1, &vec![without(&[]); 3]), "uuf");
    }

    #[test]
    fn loss_is_compared_with_the_limit_and_the_control_group() {
        let lose = |missing: &[u32]| run(&without(&[]), 10, &vec![without(missing); 3]);
        assert_eq!(lose(&[0]), "ppp");
        assert_eq!(lose(&[0, 1]), "uuf");
        assert_eq!(lose(&[0, 1, 10]), "uuu");
        assert_eq!(lose(&[0, 1, 2, 10]), "uuf");
        assert_eq!(lose(&[10, 11, 12]), "ppp");
    }

    #[test]
    fn node_restart_discards_samples_for_a_minute() {
        let mut sample = without(&[0]);
        sample.processes.pop_last();
        sample.processes.insert(SetId { node: 3, epoch: 2 });
        assert_eq!(run(&without(&[]), 1, &vec![sample; 15]), "u".repeat(14) + "f");
    }

    #[test]
    fn one_late_response_discards_only_that_sample() {
        let mut late = without(&[0]);
        late.processes.pop_last();
        assert_eq!(run(&without(&[]), 1, &[late.clone(), without(&[])]), "up");
        assert_eq!(run(&without(&[]), 1, &[late.clone(), late, without(&[])]), "uuu");
    }
}
