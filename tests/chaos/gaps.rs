//! Write gaps: periods in which no publish was acknowledged, and the faults that were active in them.
//!
//! A gap fails the test if, during the gap, the same majority of nodes was free of faults for
//! longer than [`MAX_GAP`]. Time in which the test machine itself stalled does not count.

use std::fmt;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use crate::world::{NODES, World};

/// Longest time that a healthy, connected majority may take to acknowledge a write.
const MAX_GAP: Duration = Duration::from_secs(5);
/// Minimum time between two acknowledged writes that counts as a gap. Shorter pauses are normal and
/// are not logged.
const MIN_GAP: Duration = Duration::from_millis(500);
/// Pause between two probes that detect stalls of the test machine. A probe that takes longer than
/// [`MAX_PROBE`] counts as a stall.
const PROBE_INTERVAL: Duration = Duration::from_millis(50);
const MAX_PROBE: Duration = Duration::from_millis(200);

/// A period, measured from the start of the run.
type Period = Range<Duration>;

#[derive(Debug)]
struct Fault {
    kind: &'static str,
    nodes: Vec<usize>,
    /// When the fault was active. The end is `Duration::MAX` until the fault is healed.
    period: Period,
}

/// The gaps, faults and machine stalls of one run.
#[derive(Debug, Default)]
pub(crate) struct Timeline {
    last_write: Duration,
    gaps: Vec<Period>,
    faults: Vec<Fault>,
    stalls: Vec<Period>,
}

/// One gap and its possible causes.
#[derive(Debug)]
pub(crate) struct GapReport {
    period: Period,
    /// Longest time within the gap in which the same majority was free of faults, not counting
    /// stalls of the test machine.
    healthy: Duration,
    stalled: Duration,
    faults: Vec<String>,
}

fn overlap(a: &Period, b: &Period) -> Duration {
    a.end.min(b.end).saturating_sub(a.start.max(b.start))
}

impl Timeline {
    pub(crate) fn record_write(&mut self, now: Duration) {
        if now.saturating_sub(self.last_write) >= MIN_GAP {
            self.gaps.push(self.last_write..now);
        }
        self.last_write = self.last_write.max(now);
    }

    /// Records the start of a fault. Faults do not overlap.
    pub(crate) fn begin_fault(&mut self, kind: &'static str, nodes: &[usize], now: Duration) {
        self.faults.push(Fault { kind, nodes: nodes.to_vec(), period: now..Duration::MAX });
    }

    pub(crate) fn end_fault(&mut self, now: Duration) {
        self.faults.last_mut().expect("an active fault").period.end = now;
    }

    /// Returns all gaps, including one that is still open at `end`.
    pub(crate) fn finish(&mut self, end: Duration) -> Vec<GapReport> {
        self.record_write(end);
        self.gaps.iter().map(|gap| self.report(gap)).collect()
    }

    fn report(&self, gap: &Period) -> GapReport {
        let is_active = |fault: &&Fault| !overlap(&fault.period, gap).is_zero();
        let active: Vec<_> = self.faults.iter().filter(is_active).collect();
        let mut healthy = Duration::ZERO;
        // With three nodes, each majority is all nodes but one.
        for excluded in 0..NODES {
            let mut start = gap.start;
            for fault in active.iter().filter(|fault| fault.nodes != [excluded]) {
                healthy = healthy.max(self.without_stalls(&(start..fault.period.start)));
                start = fault.period.end;
            }
            healthy = healthy.max(self.without_stalls(&(start..gap.end)));
        }
        let faults = active.iter().map(ToString::to_string).collect();
        GapReport { period: gap.clone(), healthy, stalled: self.stalled(gap), faults }
    }

    fn stalled(&self, period: &Period) -> Duration {
        self.stalls.iter().map(|stall| overlap(stall, period)).sum()
    }

    fn without_stalls(&self, period: &Period) -> Duration {
        period.end.saturating_sub(period.start).saturating_sub(self.stalled(period))
    }
}

impl GapReport {
    pub(crate) fn is_too_long(&self) -> bool {
        self.healthy > MAX_GAP
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, nodes, period } = self;
        write!(f, "{kind} {nodes:?} from {:.1?} to {:.1?}", period.start, period.end)
    }
}

impl fmt::Display for GapReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { period, healthy, stalled, faults } = self;
        let faults = if faults.is_empty() { "none".to_owned() } else { faults.join("; ") };
        write!(
            f,
            "write gap of {:.1?} at {:.1?} (majority healthy for {healthy:.1?}, machine stalled \
             for {stalled:.1?}), faults: {faults}",
            period.end - period.start,
            period.start,
        )
    }
}

/// Records when this machine is slow to schedule a thread or to sync a file on the nodes' disk.
/// Blocks until the run is over.
pub(crate) fn record_stalls(world: &World) {
    let file = tempfile::tempfile_in(env!("CARGO_TARGET_TMPDIR")).expect("a probe file");
    while !world.is_over() {
        let start = world.elapsed();
        std::thread::sleep(PROBE_INTERVAL);
        file.write_all_at(b"probe", 0).and_then(|()| file.sync_data()).expect("a synced write");
        let end = world.elapsed();
        if end - start > MAX_PROBE {
            world.timeline.lock().stalls.push(start + PROBE_INTERVAL..end);
        }
    }
}

/// Returns the seconds of a 10 s gap that count against [`MAX_GAP`].
fn healthy_seconds(faults: &[(&[usize], Range<u64>)], stall: Range<u64>) -> u64 {
    let at = Duration::from_secs;
    let mut timeline = Timeline::default();
    for (nodes, seconds) in faults {
        timeline.begin_fault("kill", nodes, at(seconds.start));
        timeline.end_fault(at(seconds.end));
    }
    timeline.stalls.push(at(stall.start)..at(stall.end));
    timeline.finish(at(10))[0].healthy.as_secs()
}

#[test]
fn gap_counts_while_one_majority_stays_healthy() {
    assert_eq!(healthy_seconds(&[], 0..0), 10);
    assert_eq!(healthy_seconds(&[(&[0], 0..20)], 0..0), 10);
    assert_eq!(healthy_seconds(&[(&[2], 0..1), (&[1], 2..10)], 0..0), 9);
}

#[test]
fn gap_excludes_lost_quorum_and_machine_stalls() {
    assert_eq!(healthy_seconds(&[(&[0, 1], 1..7)], 0..0), 3);
    assert_eq!(healthy_seconds(&[(&[0], 0..5), (&[1], 5..10)], 0..0), 5);
    assert_eq!(healthy_seconds(&[(&[0], 0..10)], 2..8), 4);
}
