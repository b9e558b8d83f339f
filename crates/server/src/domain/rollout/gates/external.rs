//! The schedule and verdict of a gate that calls an endpoint: `prometheus` or `http`.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;

use super::report::{GateCode, GateKind, GateResult, GateStatus};

/// The number of bad measurements, without a good one between them, at which the gate fails.
const FAILS_AT: u32 = 3;

/// The outcome of one request.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Measurement {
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
pub(super) fn measure_status(status: u16) -> Measurement {
    let code = if (200..300).contains(&status) { GateCode::Ok } else { GateCode::BadStatus };
    Measurement::new(code, format!("The endpoint returned status {status}."))
}

/// The state of an external gate during one step. Dropping it cancels the request in flight.
#[derive(Debug)]
pub(super) struct ExternalGate {
    result: GateResult,
    bad_in_a_row: u32,
    started_at: Option<Instant>,
    /// At most one task.
    in_flight: JoinSet<Measurement>,
}

impl ExternalGate {
    pub(super) fn new(kind: GateKind, endpoint: &str) -> Self {
        let waiting = GateResult::new(kind, GateCode::Waiting, "Waiting for the first response.");
        let result = GateResult { endpoint: Some(endpoint.to_owned()), ..waiting };
        Self { result, bad_in_a_row: 0, started_at: None, in_flight: JoinSet::new() }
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
        if !self.in_flight.is_empty() && result.status == GateStatus::Pass {
            (result.status, result.code) = (GateStatus::Unknown, GateCode::Waiting);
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

    fn record(&mut self, Measurement { code, message, value }: Measurement) {
        let mut result = GateResult::new(self.result.kind, code, message);
        match result.status {
            GateStatus::Pass => self.bad_in_a_row = 0,
            GateStatus::Unknown => {}
            GateStatus::Fail => {
                self.bad_in_a_row = FAILS_AT.min(self.bad_in_a_row + 1);
                result.message += &format!(" This is failure {} of {FAILS_AT}.", self.bad_in_a_row);
                if self.bad_in_a_row < FAILS_AT {
                    result.status = GateStatus::Unknown;
                }
            }
        }
        // JSON cannot represent an infinite value.
        let value = value.filter(|value| value.is_finite());
        self.result = GateResult { endpoint: self.result.endpoint.take(), value, ..result };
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

    #[tokio::test(start_paused = true)]
    async fn gate_fails_after_three_bad_measurements_without_a_good_one() {
        let mut gate = ExternalGate::new(GateKind::Http, "smoke");
        for (measurement, status) in [
            (measure_status(500), Unknown),
            (measure_status(302), Unknown),
            (measure_status(204), Pass),
            (measure_status(500), Unknown),
            (measure_status(404), Unknown),
            (canceled(), Unknown),
            (measure_status(503), Fail),
        ] {
            gate.start_if_due(PERIOD, || ready(measurement));
            gate.finished().await;
            gate.start_if_due(PERIOD, || ready(measure_status(200)));
            gate.finished().await;
            assert_eq!(gate.result().status, status);
            tokio::time::advance(PERIOD).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn pass_expires_while_a_request_is_in_flight_and_drop_cancels_it() {
        let mut gate = ExternalGate::new(GateKind::Http, "smoke");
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
