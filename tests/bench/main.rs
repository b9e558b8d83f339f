//! Benchmarks. Each result is printed with a baseline that was measured in the same run.
//!
//! `cargo bench -p quorate-server --bench bench -- SCENARIO` starts the servers, alternates the
//! load between them and prints the median of several rounds. The baselines are another Quorate
//! binary (`--baseline`), Nacos (`--nacos`), etcd (if installed), r-nacos (`RNACOS_BIN`), a bare
//! hyper server, a minimal replicated log and a loop of `send` calls. A missed target is printed
//! but does not fail the run, because the machine may have been busy.
#![expect(clippy::print_stdout, reason = "the benchmark prints its results to stdout")]

mod access;
mod authorization;
mod chart;
mod cluster;
mod compare;
mod control;
mod echo;
mod etcd;
mod failover;
mod features;
mod fleet;
mod get;
mod grpc;
mod http;
mod large_service;
mod load;
mod log_baseline;
mod mcp_lookup;
mod measure;
mod memory;
mod naming;
mod nodes;
mod options;
mod permission_check;
mod poll;
mod process;
mod publish;
mod raft_state;
mod reconnect;
mod registrations;
mod report;
mod restart;
mod rnacos;
mod sampler;
mod sdk_fleet;
mod send_baseline;
mod snapshot;
mod start;
mod steady_state;
mod stored;
mod summary;
mod values;
mod wait;
mod waiters;
mod writes;

use crate::options::{Options, Scenario};
use clap::Parser;

/// The load generator shares the CPU with the servers, and the system allocator would take a tenth
/// of it.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> anyhow::Result<()> {
    let options = Options::parse();
    let Some(scenario) = options.scenario_to_run() else {
        println!("nothing measured: name a scenario (--help lists them)");
        return Ok(());
    };
    if scenario == Scenario::Echo {
        return echo::serve();
    }
    if scenario == Scenario::Sends {
        return send_baseline::serve();
    }
    if scenario == Scenario::LogOnly {
        return log_baseline::serve(&options.log_baseline);
    }
    let limit = process::raise_open_files()?;
    let mut options = options;
    if options.apart {
        let [servers, load] = process::split_cpus()?;
        process::pin_to_cpus(&load)?;
        options.servers_on = Some(servers);
    }
    report::print_environment(&options, limit);
    if scenario == Scenario::Features {
        return features::run(&options);
    }
    values::prepare(options.text.as_deref())?;
    if scenario == Scenario::Compare {
        return compare::run(&options, limit);
    }
    let all = scenario == Scenario::All;
    if all || scenario == Scenario::Publish {
        publish::run(&options)?;
    }
    if all || scenario == Scenario::SteadyState {
        steady_state::run(&options);
    }
    if all || scenario == Scenario::Memory {
        memory::run(&options);
    }
    if all || scenario == Scenario::Get {
        get::run(&options)?;
    }
    if all || scenario == Scenario::Rights {
        authorization::run(&options)?;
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
    if all || scenario == Scenario::McpLookup {
        mcp_lookup::run(&options)?;
    }
    if all || scenario == Scenario::Start {
        start::run(&options)?;
    }
    if all || scenario == Scenario::Snapshot {
        snapshot::run(&options)?;
    }
    if all || scenario == Scenario::Handover {
        failover::run(&options)?;
    }
    if all || scenario == Scenario::Restart {
        restart::run(&options)?;
    }
    if all || scenario == Scenario::LargeService {
        large_service::run(&options, limit)?;
    }
    if all || scenario == Scenario::Reconnect {
        reconnect::run(&options, limit)?;
    }
    if all || scenario == Scenario::Fleet {
        sdk_fleet::run(&options, limit)?;
    }
    Ok(())
}
