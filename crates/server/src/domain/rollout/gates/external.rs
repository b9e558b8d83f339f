//! The schedule and verdict of a gate that calls out: `prometheus`, `http` or `probe`.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;

use super::report::{GateCode, GateKind, GateResult, GateStatus};

/// The number of bad measurements in a step at which the gate fails.
const FAILS_AT: u32 = 3;
/// Bad measurements with good ones between them fail the gate only from this share of all, so that
/// a bake time of hours tolerates rare outliers.
const MIN_BAD_PERCENT: u32 = 10;
/// The number of consecutive good measurements that a step needs. The first can predate the change.
const PASSES_AT: u32 = 2;
/// The same after a bad measurement.
const RECOVERS_AT: u32 = 3;
/// Maximum number of bad measurements of one gate and step in the timeline.
const MAX_NOTES: u32 = 10;

/// The way in which an external gate counts its measurements.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CountingMode {
    /// Before the start, one good measurement passes.
    Preflight,
    Step,
    /// The gate was failing before the change, so failures count only once it has passed.
    AfterFirstPass,
}

/// The outcome of one request.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Measurement {
    pub(super) code: GateCode,
    pub(super) message: String,
    pub(super) value: Option<f64>,
}

impl Measurement {
    pub(super) fn new(code: GateCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), value: None }
    }
}

/// Interprets the response status of an `http` gate.
pub(crate) fn measure_status(status: u16) -> Measurement {
    let code = if (200..300).contains(&status) { GateCode::Ok } else { GateCode::BadStatus };
    Measurement::new(code, format!("The endpoint returned status {status}."))
}

/// The state of an external gate during one step. Dropping it cancels the request in flight.
#[derive(Debug)]
pub(crate) struct ExternalGate {
    result: GateResult,
    mode: CountingMode,
    bad: u32,
    bad_in_a_row: u32,
    good: u32,
    good_in_a_row: u32,
    /// The bad measurements that are not in the timeline yet.
    pub(super) notes: Vec<String>,
    started_at: Option<Instant>,
    /// At most one task.
    in_flight: JoinSet<Measurement>,
}

impl ExternalGate {
    pub(super) fn new(kind: GateKind, endpoint: Option<&str>, mode: CountingMode) -> Self {
        let waiting = GateResult::new(kind, GateCode::Waiting, "Waiting for the first response.");
        Self {
            result: GateResult { endpoint: endpoint.map(str::to_owned), ..waiting },
            mode,
            bad: 0,
            bad_in_a_row: 0,
            good: 0,
            good_in_a_row: 0,
            notes: Vec::new(),
            started_at: None,
            in_flight: JoinSet::new(),
        }
    }

    /// Discards the good measurements, because they were of other clients.
    pub(super) const fn restart(&mut self) {
        self.good_in_a_row = 0;
    }

    /// Returns whether the last measurement is finished and began at least `period` ago.
    pub(super) fn is_due(&mut self, period: Duration) -> bool {
        self.collect();
        self.in_flight.is_empty() && self.started_at.is_none_or(|at| at.elapsed() >= period)
    }

    /// Starts a measurement in its own task, if one is due.
    pub(super) fn start_if_due<F>(&mut self, period: Duration, measure: impl FnOnce() -> F)
    where
        F: Future<Output = Measurement> + Send + 'static,
    {
        if !self.is_due(period) {
            return;
        }
        self.started_at = Some(Instant::now());
        self.in_flight.spawn(measure());
    }

    /// Returns the result of the latest finished measurement. While a newer one is in flight, a pass
    /// is outdated: it may be from before the clients received the new content.
    pub(super) fn result(&mut self) -> GateResult {
        self.collect();
        let mut result = self.result.clone();
        let required = match self.mode {
            CountingMode::Preflight => 1,
            CountingMode::Step | CountingMode::AfterFirstPass if self.bad > 0 => RECOVERS_AT,
            CountingMode::Step | CountingMode::AfterFirstPass => PASSES_AT,
        };
        let needs_more = self.good_in_a_row < required || !self.in_flight.is_empty();
        if needs_more && result.status == GateStatus::Pass {
            result.status = GateStatus::Unknown;
            result.code = GateCode::Waiting;
            result.message.push_str(" Waiting for the next response.");
        }
        result
    }

    /// Waits until the measurement in flight is finished. Cancel-safe.
    pub(super) async fn finished(&mut self) {
        if let Some(measurement) = self.in_flight.join_next().await {
            self.record(measurement.unwrap_or_else(|_| canceled()));
        }
    }

    fn collect(&mut self) {
        if let Some(measurement) = self.in_flight.try_join_next() {
            self.record(measurement.unwrap_or_else(|_| canceled()));
        }
    }

    /// Counts a measurement.
    pub(crate) fn record(&mut self, Measurement { code, message, value }: Measurement) {
        let mut result = GateResult::new(self.result.kind, code, message);
        match result.status {
            GateStatus::Pass => {
                self.good += 1;
                self.good_in_a_row += 1;
                self.bad_in_a_row = 0;
            }
            GateStatus::Unknown => {}
            GateStatus::Fail if self.mode == CountingMode::AfterFirstPass && self.good == 0 => {
                result.status = GateStatus::Unknown;
                result.message += " Failures count once the gate has passed.";
            }
            GateStatus::Fail => self.count_failure(&mut result),
        }
        // JSON cannot represent an infinite value.
        let value = value.filter(|value| value.is_finite());
        self.result = GateResult { endpoint: self.result.endpoint.take(), value, ..result };
    }

    fn count_failure(&mut self, result: &mut GateResult) {
        self.bad += 1;
        self.bad_in_a_row += 1;
        self.good_in_a_row = 0;
        let is_preflight = self.mode == CountingMode::Preflight;
        let is_frequent = 100 * self.bad >= MIN_BAD_PERCENT * (self.bad + self.good);
        let failures = if is_frequent && !is_preflight { self.bad } else { self.bad_in_a_row };
        result.message += &format!(" This is failure {} of {FAILS_AT}.", failures.min(FAILS_AT));
        if failures < FAILS_AT {
            result.status = GateStatus::Unknown;
            if !is_preflight && self.bad <= MAX_NOTES {
                let kind = result.kind;
                let message = &result.message;
                self.notes.push(format!("The {kind} gate had a bad measurement. {message}"));
            }
        }
    }
}

fn canceled() -> Measurement {
    Measurement::new(GateCode::RequestFailed, "The request was canceled.")
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::GateStatus::{Fail, Pass, Unknown};
    use super::*;

    const PERIOD: Duration = Duration::from_secs(30);

    /// Records good (`+`), bad (`-`) and failed (`?`) measurements, and returns the first letter of
    /// the status after each.
    fn run(mode: CountingMode, measurements: &str) -> String {
        let mut gate = ExternalGate::new(GateKind::Http, Some("smoke"), mode);
        let letter = |measurement| {
            gate.record(match measurement {
                '+' => measure_status(204),
                '-' => measure_status(302),
                _ => canceled(),
            });
            match gate.result().status {
                Pass => 'p',
                Unknown => 'u',
                Fail => 'f',
            }
        };
        measurements.chars().map(letter).collect()
    }

    #[test]
    fn failures_count_over_the_whole_step() {
        assert_eq!(run(CountingMode::Step, "--?-"), "uuuf");
        assert_eq!(run(CountingMode::Step, "+--+-"), "uuuuf");
        assert_eq!(run(CountingMode::Step, "++-+++-+++-"), "upuuupuuupf");
    }

    #[test]
    fn rare_failures_do_not_fail_a_long_step() {
        let rare = ("+".repeat(20) + "-").repeat(5);
        assert!(!run(CountingMode::Step, &rare).contains('f'));
        assert!(run(CountingMode::Step, &(rare + "--")).ends_with('f'));
    }

    #[test]
    fn earlier_failures_do_not_count_against_a_fix() {
        assert_eq!(run(CountingMode::Preflight, "---+-"), "uufpu");
        assert_eq!(run(CountingMode::AfterFirstPass, "----++---"), "uuuuupuuf");
    }

    #[tokio::test(start_paused = true)]
    async fn pass_expires_while_a_request_is_in_flight_and_drop_cancels_it() {
        let mut gate = ExternalGate::new(GateKind::Http, Some("smoke"), CountingMode::Preflight);
        gate.start_if_due(PERIOD, || ready(measure_status(200)));
        gate.finished().await;
        tokio::time::advance(PERIOD).await;
        let (held, released) = tokio::sync::oneshot::channel::<()>();
        gate.start_if_due(PERIOD, || async move {
            let _held = held;
            pending().await
        });
        assert_eq!(gate.result().status, Unknown);
        drop(gate);
        assert!(released.await.is_err());
    }
}
