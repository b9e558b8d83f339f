//! The `get` scenario: reads from one of three nodes, compared with a minimal hyper server and
//! r-nacos.

use crate::cluster::{Cluster, Kind};
use crate::echo;
use crate::fleet::{HttpFleet, Workload};
use crate::load;
use crate::measure::{Stats, Window};
use crate::options::Options;
use crate::publish::{add_rows, measure_in_turn, start_systems};
use crate::report::{self, LOAD_HEADER, Table};
use crate::writes::fill;

/// Number of connections in both closed-loop and open-loop mode.
const CLIENTS: usize = 64;
/// Target for Quorate's read throughput, as a fraction of the throughput of the minimal hyper
/// server in `echo.rs`.
const MIN_ECHO_RATIO: f64 = 0.8;

/// Writes the keys, then reads them from the first node of each system in turn.
pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    let mut clusters = start_systems(&[Kind::Quorate, Kind::Rnacos], 3, options);
    clusters.extend(start_systems(&[Kind::Echo], 1, options));
    for cluster in &clusters {
        if cluster.kind != Kind::Echo {
            report::progress(&format!("writing {} keys to {}", options.keys, cluster.kind.name()));
            fill(cluster, options.keys, echo::BODY_BYTES)?;
        }
    }
    let mut table = Table::new(&LOAD_HEADER);
    let closed = ("64 clients".to_owned(), None);
    let open = (format!("open loop {}/s", options.get_rate), Some(options.get_rate));
    for (name, rate) in [closed, open] {
        if rate == Some(0) {
            continue;
        }
        report::progress(&format!("get, {name}"));
        let medians =
            measure_in_turn(&mut clusters, options, |cluster| measure(cluster, rate, options));
        let floor = |kind| (kind == Kind::Echo && rate.is_none()).then_some(MIN_ECHO_RATIO);
        add_rows(&mut table, &name, rate, &medians, floor);
        if rate.is_none() {
            compare_cpu(&medians);
        }
    }
    table.print("get: 128 B from one of three nodes; total CPU and RSS of all nodes");
    Ok(())
}

/// Prints whether Quorate uses less CPU per read than r-nacos.
fn compare_cpu(medians: &[(Kind, Stats)]) {
    let stats_for =
        |system| medians.iter().find(|(kind, _)| *kind == system).map(|(_, stats)| stats);
    let (Some(ours), Some(theirs)) = (stats_for(Kind::Quorate), stats_for(Kind::Rnacos)) else {
        return;
    };
    let verdict = report::at_most(ours.cpu_per_1000, 4, Some(theirs.cpu_per_1000));
    report::progress(&format!(
        "server CPU seconds per 1000 reads, compared with r-nacos: {verdict}"
    ));
}

fn measure(cluster: &Cluster, rate: Option<u32>, options: &Options) -> anyhow::Result<Window> {
    let plan = options.plan(CLIENTS, rate);
    let nodes = vec![cluster.address(0)?];
    let fleet = HttpFleet {
        nodes,
        keys: options.keys,
        workload: Workload::Get(echo::BODY_BYTES),
        token: String::new(),
    };
    load::run(&plan, &fleet, || cluster.resource_usage())
}
