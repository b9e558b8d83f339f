//! The `rights` scenario: the cost of authorization for HTTP and gRPC reads, with few users and
//! with many. One node switches between the auth modes `off` and `enforce`.
//!
//! The cost is smaller than the variation between identical nodes, or on one node over time. Each
//! trial therefore compares short consecutive windows, and the median of many trials is printed.

use std::time::Duration;

use anyhow::ensure;
use serde_json::{Value, json};

use crate::cluster::{Cluster, Kind};
use crate::control::exchange;
use crate::fleet::{HttpFleet, Workload};
use crate::grpc::GrpcFleet;
use crate::load::{self, Plan};
use crate::measure::{median, median_confidence_interval};
use crate::options::Options;
use crate::publish::wait_until_idle;
use crate::report::{self, Table};
use crate::{access, echo, http, permission_check, writes};

/// Number of connections, each with one request in flight.
const CLIENTS: usize = 64;
/// Target for the throughput with authorization enforced, as a fraction of the throughput without
/// it.
const MIN_THROUGHPUT_RATIO: f64 = 0.97;
const WINDOW: Duration = Duration::from_millis(150);
const WARM_UP: Duration = Duration::from_millis(20);
/// Number of trials per round. `--rounds` sets the number of rounds.
const TRIALS_PER_ROUND: usize = 30;
/// Size of the large access control data set: the numbers of users, of roles, and of permissions
/// per role.
const USERS: usize = 10_000;
const ROLES: usize = 1000;
const PERMISSIONS: usize = 100;
/// Number of users or roles per import request.
const IMPORT_BATCH_SIZE: usize = 500;
/// A placeholder bcrypt hash. These users never log in.
const HASH: &str = "$2a$10$7EqJtq98hPqEX7fNZaFWoOhi5uJcGqGkQhUYgkVjaZQNiWf4dkW1W";

/// Reads per second in the three windows of one trial.
struct Trial {
    enforced: f64,
    /// Reads per second for the same requests, with a token, in auth mode `off`.
    off: f64,
    /// Reads per second in auth mode `off` and without a token, which also makes the requests
    /// smaller.
    anonymous: f64,
}

pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    permission_check::run();
    let mut table = Table::new(&[
        "load",
        "ops/s",
        "vs off, same requests",
        "95% CI",
        "vs off, no token",
        "95% CI",
    ]);
    let kinds = options.select(&[Kind::Quorate]);
    let sizes = [("1 permission", false), ("100 000 permissions", true)];
    for ((name, is_large), &kind) in
        sizes.into_iter().flat_map(|size| std::iter::repeat(size).zip(&kinds))
    {
        let cluster = Cluster::start(kind, 1, options)?;
        writes::fill(&cluster, options.keys, echo::BODY_BYTES)?;
        if is_large {
            report::progress(&format!("{USERS} users, {ROLES} roles"));
            import_large_policy(&cluster)?;
        }
        let token = access::enforce_and_log_in(&cluster, options, &[("config", "r")])?;
        wait_until_idle(std::slice::from_ref(&cluster));
        for protocol in ["HTTP", "gRPC"] {
            let load = format!("{protocol}, {name}, {}", kind.name());
            if options.includes_workload(&load) {
                report::progress(&load);
                table.row(row(load, &run_trials(&cluster, protocol, &token, options)?));
            }
        }
    }
    table.print(&format!(
        "get under enforce: 128 B from a single node, {CLIENTS} clients, medians of {} trials \
         with windows of {WINDOW:?}",
        options.rounds * TRIALS_PER_ROUND
    ));
    Ok(())
}

fn row(load: String, trials: &[Trial]) -> Vec<String> {
    let compare_with = |baseline: fn(&Trial) -> f64, floor| {
        let ratios = || trials.iter().map(|trial| trial.enforced / baseline(trial));
        let (low, high) = median_confidence_interval(ratios());
        [report::ratio(median(ratios()), floor), format!("{low:.3} to {high:.3}")]
    };
    let rate = format!("{:.0}", median(trials.iter().map(|trial| trial.enforced)));
    [
        [load, rate],
        compare_with(|trial| trial.off, Some(MIN_THROUGHPUT_RATIO)),
        compare_with(|trial| trial.anonymous, Some(MIN_THROUGHPUT_RATIO)),
    ]
    .concat()
}

fn run_trials(
    cluster: &Cluster,
    protocol: &str,
    token: &str,
    options: &Options,
) -> anyhow::Result<Vec<Trial>> {
    let trial = |number: usize| {
        let mut trial = Trial { enforced: 0.0, off: 0.0, anonymous: 0.0 };
        let mut windows = [
            (&mut trial.off, &["off"][..], token),
            (&mut trial.enforced, &["enforce", "--force"], token),
            (&mut trial.anonymous, &["off"], ""),
        ];
        // Rotate the order so that each window takes each position equally often.
        windows.rotate_left(number % 3);
        for (found, mode, token) in windows {
            // A mode change causes work on the node, so force one before every window, including
            // consecutive `off` windows.
            access::run_cli(cluster, options, "auth", &["observe"])?;
            access::run_cli(cluster, options, "auth", mode)?;
            *found = rate(cluster, protocol, token, options)?;
        }
        Ok(trial)
    };
    (0..options.rounds * TRIALS_PER_ROUND).map(trial).collect()
}

/// Returns the reads per second in one window.
fn rate(cluster: &Cluster, protocol: &str, token: &str, options: &Options) -> anyhow::Result<f64> {
    let plan = Plan { warm_up: WARM_UP, window: WINDOW, ..options.plan(CLIENTS, None) };
    let (keys, work, token) = (options.keys, Workload::Get(echo::BODY_BYTES), token.to_owned());
    let window = if protocol == "gRPC" {
        let fleet =
            GrpcFleet { nodes: vec![cluster.grpc_address(0)?], keys, workload: work, token };
        load::run(&plan, &fleet, || cluster.resource_usage())?
    } else {
        let fleet = HttpFleet { nodes: vec![cluster.address(0)?], keys, workload: work, token };
        load::run(&plan, &fleet, || cluster.resource_usage())?
    };
    ensure!(window.errors == 0, "{} reads over {protocol} failed", window.errors);
    Ok(window.stats().rate)
}

/// Imports many users, roles and permissions that are unrelated to the benchmark's user.
fn import_large_policy(cluster: &Cluster) -> anyhow::Result<()> {
    let address = cluster.address(0)?;
    let header = access::operator_header(cluster, 0)?;
    let send = |all: Vec<Value>, kind: &str| -> anyhow::Result<()> {
        for some in all.chunks(IMPORT_BATCH_SIZE) {
            let body = json!({"import": {kind: some}}).to_string();
            let request = http::post(address, "/quorate/v1/access", &header, &body);
            let (status, text) = exchange(address, &request, Duration::from_secs(60))?;
            ensure!(status == 200, "import returned HTTP {status}: {text}");
        }
        Ok(())
    };
    let role = |at: usize| {
        let permissions = (0..PERMISSIONS).map(
            |group| json!({"resource": format!("n-{at}:g-{group}:config/app-*"), "action": "r"}),
        );
        json!({"name": format!("role-{at}"), "permissions": permissions.collect::<Vec<_>>()})
    };
    send((0..ROLES).map(role).collect(), "roles")?;
    let user = |at: usize| {
        let roles = [format!("role-{}", at % ROLES)];
        json!({"name": format!("user-{at}"), "hash": HASH, "roles": roles})
    };
    send((0..USERS).map(user).collect(), "users")
}
