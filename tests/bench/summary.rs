//! The results of several systems over several rounds, and the ratios between them.

use crate::cluster::Kind;
use crate::measure::{median, median_confidence_interval};
use crate::report::Table;

/// The factor by which the rounds must differ, in the same direction, to count as a difference. A
/// few rounds agree by chance too often for their direction alone to count.
const MIN_DIFFERENCE: f64 = 1.1;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unit {
    PerSecond,
    Milliseconds,
    Seconds,
    Mebibytes,
    Cores,
}

impl Unit {
    pub(crate) fn format(self, value: f64) -> String {
        match self {
            Self::PerSecond => format!("{value:.0} /s"),
            Self::Milliseconds => format!("{value:.0} ms"),
            Self::Seconds => format!("{value:.2} s"),
            Self::Mebibytes if value < 100.0 => format!("{value:.1} MiB"),
            Self::Mebibytes => format!("{value:.0} MiB"),
            Self::Cores => format!("{value:.3} cores"),
        }
    }

    pub(crate) fn is_higher_better(self) -> bool {
        self == Self::PerSecond
    }
}

/// A quantity that is measured for each system.
#[derive(Clone)]
pub(crate) struct Metric {
    pub(crate) name: String,
    pub(crate) unit: Unit,
    pub(crate) is_charted: bool,
}

impl Metric {
    pub(crate) fn new(name: &str, unit: Unit) -> Self {
        Self { name: name.to_owned(), unit, is_charted: false }
    }

    pub(crate) fn charted(name: &str, unit: Unit) -> Self {
        Self { is_charted: true, ..Self::new(name, unit) }
    }
}

/// One system's result for one metric.
pub(crate) enum Outcome {
    /// The value of each round, in order.
    Rounds(Vec<f64>),
    /// The first error. A system that fails in one round has no figure.
    Failed(String),
}

impl Outcome {
    pub(crate) fn median(&self) -> Option<f64> {
        match self {
            Self::Rounds(values) => Some(median(values.iter().copied())),
            Self::Failed(_) => None,
        }
    }
}

pub(crate) struct Comparison {
    pub(crate) metric: Metric,
    pub(crate) outcomes: Vec<(Kind, Outcome)>,
}

#[derive(Default)]
pub(crate) struct Summary {
    pub(crate) comparisons: Vec<Comparison>,
}

impl Summary {
    /// Adds the result of a system's next round.
    pub(crate) fn record(
        &mut self,
        metric: &Metric,
        kind: Kind,
        value: Result<f64, &anyhow::Error>,
    ) {
        let comparison = find_or_push(
            &mut self.comparisons,
            |it| it.metric.name == metric.name,
            Comparison { metric: metric.clone(), outcomes: Vec::new() },
        );
        let Some(Comparison { outcomes, .. }) = comparison else { return };
        let entry = find_or_push(outcomes, |it| it.0 == kind, (kind, Outcome::Rounds(Vec::new())));
        let Some((_, outcome)) = entry else { return };
        match (&mut *outcome, value) {
            (Outcome::Rounds(values), Ok(value)) => values.push(value),
            (Outcome::Rounds(_), Err(error)) => *outcome = Outcome::Failed(format!("{error:#}")),
            (Outcome::Failed(_), _) => {}
        }
    }

    pub(crate) fn print(&self) {
        let mut table =
            Table::new(&["workload", "system", "median", "quorate / this", "range", "quorate is"]);
        let mut failures = Vec::new();
        for Comparison { metric, outcomes } in &self.comparisons {
            let ours = outcomes.iter().find(|(kind, _)| *kind == Kind::Quorate);
            for (kind, outcome) in outcomes {
                let figure = outcome.median().map(|it| metric.unit.format(it));
                let figure = figure.unwrap_or_else(|| "FAILED".to_owned());
                let mut row = vec![metric.name.clone(), kind.name().to_owned(), figure];
                match (ours, outcome) {
                    (_, Outcome::Failed(error)) if !failures.contains(&(*kind, error)) => {
                        failures.push((*kind, error));
                    }
                    (Some((_, Outcome::Rounds(ours))), Outcome::Rounds(theirs))
                        if *kind != Kind::Quorate =>
                    {
                        row.extend(compare_rounds(ours, theirs, metric.unit));
                    }
                    _ => {}
                }
                table.row(row);
            }
        }
        table.print("summary: each ratio is the median of the ratios within a round");
        for (kind, error) in failures {
            println!("FAILED {}: {error}", kind.name());
        }
    }
}

fn find_or_push<T>(all: &mut Vec<T>, is_match: impl Fn(&T) -> bool, new: T) -> Option<&mut T> {
    if !all.iter().any(&is_match) {
        all.push(new);
    }
    all.iter_mut().find(|it| is_match(it))
}

/// Returns the cells for the median ratio, its confidence interval and the verdict. With up to nine
/// rounds, the interval is the range of all ratios. The systems are level unless the whole interval
/// is beyond [`MIN_DIFFERENCE`].
fn compare_rounds(ours: &[f64], theirs: &[f64], unit: Unit) -> Vec<String> {
    if ours.len() != theirs.len() {
        return vec!["unpaired".to_owned()];
    }
    // Two zeros, such as CPU times below one clock tick, are equal.
    let ratio_of = |(ours, theirs): (&f64, &f64)| if ours == theirs { 1.0 } else { ours / theirs };
    let ratios = || ours.iter().zip(theirs).map(ratio_of);
    let ratio = median(ratios());
    let (low, high) = median_confidence_interval(ratios());
    let verdict = if low <= MIN_DIFFERENCE && high >= MIN_DIFFERENCE.recip() {
        "level"
    } else if (ratio > 1.0) == unit.is_higher_better() {
        "ahead"
    } else {
        "behind"
    };
    let range = if ours.len() > 1 { format!("{low:.2} to {high:.2}") } else { "one round".into() };
    vec![format!("{ratio:.2}"), range, verdict.to_owned()]
}
