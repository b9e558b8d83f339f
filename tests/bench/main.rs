//! Load against three real nodes, each figure beside a baseline measured in the same run.
//!
//! `cargo bench -p quorate-server --bench bench -- publish|get|rights|poll|grpc|naming|start|all` starts the servers,
//! loads them by turns and prints medians over the rounds. The baselines are a bare hyper echo
//! server and a loop of sends (this program, started again as `echo` and `sends`), etcd when it is
//! installed and r-nacos when `RNACOS_BIN` names its binary. It judges nothing: floors are printed beside
//! the ratios, and a missed one does not fail the run, for the machine may have been busy.
#![expect(clippy::print_stdout, reason = "the tables are what this program is for")]

mod cluster;
mod control;
mod decision;
mod echo;
mod etcd;
mod fleet;
mod get;
mod grpc;
mod handover;
mod http;
mod load;
mod measure;
mod naming;
mod nodes;
mod options;
mod overwrite;
mod poll;
mod process;
mod publish;
mod report;
mod rights;
mod rnacos;
mod sends;
mod snapshot;
mod start;
/// Where the rules look for it.
mod text {
    pub(crate) use crate::decision::pattern;
}
mod wait;
mod waiters;

use clap::Parser;
use options::{Options, Scenario};

fn main() -> anyhow::Result<()> {
    let options = Options::parse();
    let Some(scenario) = options.scenario_to_run() else {
        println!(
            "nothing measured: name a scenario (publish, get, rights, poll, grpc, naming, start, snapshot, handover, all)"
        );
        return Ok(());
    };
    if scenario == Scenario::Echo {
        return echo::serve();
    }
    if scenario == Scenario::Sends {
        return sends::serve();
    }
    let limit = process::raise_open_files()?;
    let mut options = options;
    if options.apart {
        let [servers, load] = process::halves()?;
        process::stay_on(&load)?;
        options.servers_on = Some(servers);
    }
    report::machine(&options, limit);
    let all = scenario == Scenario::All;
    if all || scenario == Scenario::Publish {
        publish::run(&options)?;
    }
    if all || scenario == Scenario::Get {
        get::run(&options)?;
    }
    if all || scenario == Scenario::Rights {
        rights::run(&options)?;
    }
    if all || scenario == Scenario::Poll {
        poll::run(&options, limit)?;
    }
    if all || scenario == Scenario::Grpc {
        grpc::run(&options)?;
    }
    if all || scenario == Scenario::Naming {
        naming::run(&options)?;
    }
    if all || scenario == Scenario::Start {
        start::run(&options)?;
    }
    if all || scenario == Scenario::Snapshot {
        snapshot::run(&options)?;
    }
    if all || scenario == Scenario::Handover {
        handover::run(&options)?;
    }
    Ok(())
}
