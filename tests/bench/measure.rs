//! Results of a measurement window, and medians over several windows.

use std::time::Duration;

use hdrhistogram::Histogram;

/// Resource usage of a system's servers over an interval.
#[derive(Clone, Copy, Default)]
pub(crate) struct ResourceUsage {
    pub(crate) cpu: Duration,
    /// Total fsyncs of all nodes, if the system reports them.
    pub(crate) fsyncs: Option<f64>,
    /// Total resident memory of all nodes at the end of the interval.
    pub(crate) rss_bytes: u64,
}

/// One measured window.
pub(crate) struct Window {
    pub(crate) elapsed: Duration,
    /// Latencies in microseconds, one for each operation that succeeded.
    pub(crate) latencies: Histogram<u64>,
    pub(crate) errors: u64,
    pub(crate) usage: ResourceUsage,
}

/// Summary statistics of one window, or the medians of several.
#[derive(Clone, Copy, Default)]
pub(crate) struct Stats {
    /// Operations per second.
    pub(crate) rate: f64,
    pub(crate) p50_ms: f64,
    pub(crate) p99_ms: f64,
    pub(crate) max_ms: f64,
    /// CPU seconds per 1,000 operations, summed over all nodes.
    pub(crate) cpu_per_1000: f64,
    pub(crate) fsyncs_per_1000: Option<f64>,
    pub(crate) rss_mib: f64,
    /// Number of rejected or failed operations.
    pub(crate) errors: f64,
}

impl Window {
    pub(crate) fn stats(&self) -> Stats {
        let operations = self.latencies.len().max(1) as f64;
        let thousands = operations / 1000.0;
        Stats {
            rate: self.latencies.len() as f64 / self.elapsed.as_secs_f64(),
            p50_ms: self.latencies.value_at_quantile(0.5) as f64 / 1000.0,
            p99_ms: self.latencies.value_at_quantile(0.99) as f64 / 1000.0,
            max_ms: self.latencies.max() as f64 / 1000.0,
            cpu_per_1000: self.usage.cpu.as_secs_f64() / thousands,
            fsyncs_per_1000: self.usage.fsyncs.map(|count| count / thousands),
            rss_mib: mebibytes(self.usage.rss_bytes),
            errors: self.errors as f64,
        }
    }
}

/// Returns the median of each statistic. Errors are summed so that none is hidden.
pub(crate) fn median_stats(rounds: &[Stats]) -> Stats {
    let median_of = |field: fn(&Stats) -> f64| median(rounds.iter().map(field));
    let counted = rounds.iter().any(|round| round.fsyncs_per_1000.is_some());
    Stats {
        rate: median_of(|round| round.rate),
        p50_ms: median_of(|round| round.p50_ms),
        p99_ms: median_of(|round| round.p99_ms),
        max_ms: median_of(|round| round.max_ms),
        cpu_per_1000: median_of(|round| round.cpu_per_1000),
        fsyncs_per_1000: counted
            .then(|| median(rounds.iter().filter_map(|round| round.fsyncs_per_1000))),
        rss_mib: median_of(|round| round.rss_mib),
        errors: rounds.iter().map(|round| round.errors).sum(),
    }
}

/// Returns the median, or NaN if there are no values.
pub(crate) fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut sorted: Vec<f64> = values.collect();
    sorted.sort_by(f64::total_cmp);
    let middle = sorted.len() / 2;
    match (sorted.get(middle), sorted.get(middle.wrapping_sub(1))) {
        (Some(upper), Some(lower)) if sorted.len().is_multiple_of(2) => {
            f64::midpoint(*upper, *lower)
        }
        (Some(upper), _) => *upper,
        (None, _) => f64::NAN,
    }
}

/// Returns an approximate 95% confidence interval for the median: the values √n ranks from the
/// middle.
pub(crate) fn median_confidence_interval(values: impl Iterator<Item = f64>) -> (f64, f64) {
    let mut sorted: Vec<f64> = values.collect();
    sorted.sort_by(f64::total_cmp);
    let outside = (sorted.len() / 2).saturating_sub(sorted.len().isqrt() + 1);
    let bound = |value: Option<&f64>| value.copied().unwrap_or(f64::NAN);
    (bound(sorted.get(outside)), bound(sorted.iter().nth_back(outside)))
}

/// Creates a histogram for up to two minutes in microseconds, with three significant digits.
pub(crate) fn histogram() -> anyhow::Result<Histogram<u64>> {
    Ok(Histogram::new_with_bounds(1, 120_000_000, 3)?)
}

/// Converts a latency to microseconds, with a minimum of 1.
pub(crate) fn micros(latency: Duration) -> u64 {
    u64::try_from(latency.as_micros()).unwrap_or(u64::MAX).max(1)
}

pub(crate) fn mebibytes(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}
