//! The `features` scenario: the cost of each CLI command and console page in a usual installation,
//! and in one of ten times the size.
//!
//! `features/table.toml` describes the installation and the rows. It is read at run time.

use anyhow::{Context as _, ensure};

use self::installation::Installation;
use self::meter::{Cost, Meter};
use self::table::{Case, FeatureTable};
use crate::options::Options;
use crate::report::{self, Table};

mod clients;
mod installation;
mod meter;
mod table;

const SIZES: [u32; 2] = [1, 10];
/// A cost below this has no limit.
const EXEMPT_MS: f64 = 5.0;
/// The resolution of a cost. It keeps the ratio of two tiny costs finite.
const RESOLUTION_MS: f64 = 0.5;

pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    let table = FeatureTable::read(&options.features.table)?;
    let mut cases = table.cases();
    cases.retain(|case| options.includes_workload(&case.name));
    ensure!(!cases.is_empty(), "--only selects no row");
    let [usual, large] = SIZES;
    let usual = measure_size(&table, &cases, usual, options)?;
    let large = measure_size(&table, &cases, large, options)?;
    let outcomes = cases.iter().zip(usual.into_iter().zip(large));
    let mut comparisons: Vec<_> = outcomes
        .filter_map(|(case, (usual, large))| {
            Some(Comparison { case, usual: usual?, large: large? })
        })
        .collect();
    comparisons.sort_by(|a, b| b.excess().total_cmp(&a.excess()));
    print(&comparisons, options);
    let failed = cases.len() - comparisons.len();
    ensure!(failed == 0, "{failed} rows failed; see the lines that start with FAILED");
    Ok(())
}

/// Returns the cost of each case, or `None` for one that failed.
fn measure_size(
    table: &FeatureTable,
    cases: &[Case<'_>],
    size: u32,
    options: &Options,
) -> anyhow::Result<Vec<Option<Cost>>> {
    report::timed_progress(&format!("{size}x: building the installation"));
    let mut installation = Installation::build(table, size, options)?;
    let meter = Meter::calibrate(&installation, u32::try_from(options.rounds)?)?;
    let mut costs = Vec::new();
    for case in cases {
        let cost = meter.measure(&mut installation, case, &table.incomplete);
        match &cost {
            Ok(Cost { server_ms, cli_ms, .. }) => report::timed_progress(&format!(
                "{size}x: {}: servers {server_ms:.1} ms, CLI {cli_ms:.0} ms",
                case.name
            )),
            Err(error) => println!("FAILED {size}x: {}: {error:#}", case.name),
        }
        costs.push(cost.ok());
        installation.check().with_context(|| format!("after {}", case.name))?;
    }
    Ok(costs)
}

/// The costs of one case at both sizes.
struct Comparison<'a> {
    case: &'a Case<'a>,
    usual: Cost,
    large: Cost,
}

impl Comparison<'_> {
    /// Returns the higher ratio of the servers and the CLI, or `None` if both costs are exempt.
    fn ratio(&self) -> Option<f64> {
        let pairs =
            [(self.usual.server_ms, self.large.server_ms), (self.usual.cli_ms, self.large.cli_ms)];
        let limited = pairs.into_iter().filter(|(_, large)| *large >= EXEMPT_MS);
        limited.map(|(usual, large)| large / usual.max(RESOLUTION_MS)).reduce(f64::max)
    }

    /// Returns the ratio as a multiple of its limit.
    fn excess(&self) -> f64 {
        self.ratio().unwrap_or(0.0) / self.case.max_ratio
    }
}

fn print(comparisons: &[Comparison<'_>], options: &Options) {
    let mut table =
        Table::new(&["row", "ratio", "servers ms", "CLI ms", "requests", "memory growth MiB"]);
    for comparison in comparisons {
        let Comparison { case, usual, large } = comparison;
        let ratio = comparison.ratio().map(|it| report::at_most(it, 1, Some(case.max_ratio)));
        table.row(vec![
            case.name.clone(),
            ratio.unwrap_or_else(|| "exempt".to_owned()),
            format!("{:.1}/{:.1}", usual.server_ms, large.server_ms),
            format!("{:.0}/{:.0}", usual.cli_ms, large.cli_ms),
            format!("{:.0}/{:.0}", usual.requests, large.requests),
            format!("{:.0}/{:.0}", usual.growth_mib, large.growth_mib),
        ]);
    }
    let missed = comparisons.iter().filter(|it| it.excess() > 1.0).count();
    table.print(&format!(
        "features: shape {}, seed {}, CPU time at 1x/10x; {missed} of {} rows exceed their limit",
        options.features.shape,
        options.features.seed,
        comparisons.len()
    ));
}
