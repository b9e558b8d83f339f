//! The `rights` scenario: the cost of authorization for HTTP and gRPC reads, with few users and
//! with many. One node switches between the `off` and `enforce` modes.
//!
//! The cost is smaller than the variation between identical nodes, or on one node over time. Each
//! trial therefore compares short consecutive windows, and the median of many trials is printed.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};

use crate::cluster::{Cluster, Kind};
use crate::control::exchange;
use crate::fleet::{HttpFleet, Work};
use crate::grpc::Calls;
use crate::load::{self, Plan};
use crate::measure::{median, median_bounds};
use crate::options::Options;
use crate::publish::settle;
use crate::report::{self, Table};
use crate::{decision, echo, get, http, nodes};

/// Number of connections, each with one request in flight.
const CLIENTS: usize = 64;
/// Target throughput, as a fraction of the throughput without authorization.
const FLOOR: f64 = 0.97;
const WINDOW: Duration = Duration::from_millis(150);
const WARM_UP: Duration = Duration::from_millis(20);
/// Number of trials for each of `--rounds`.
const TURNS: usize = 30;
const PASSWORD: &str = "of the benchmark";
/// Size of the large data set: users, roles, and permissions per role.
const USERS: usize = 10_000;
const ROLES: usize = 1000;
const PERMISSIONS: usize = 100;
/// Number of users or roles per import request.
const AT_ONCE: usize = 500;
/// A placeholder bcrypt hash. These users never log in.
const HASH: &str = "$2a$10$7EqJtq98hPqEX7fNZaFWoOhi5uJcGqGkQhUYgkVjaZQNiWf4dkW1W";

/// Reads per second in the three windows of one trial.
struct Turn {
    enforced: f64,
    /// The same requests under `off`.
    off: f64,
    /// Under `off` and without a token, which also makes the requests smaller.
    bare: f64,
}

pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    decision::run();
    let mut table = Table::new(&[
        "load",
        "ops/s",
        "vs off, same requests",
        "95% CI",
        "vs off, no token",
        "95% CI",
    ]);
    for (name, is_crowded) in [("1 permission", false), ("100 000 permissions", true)] {
        let cluster = Cluster::form(Kind::Quorate, 1, options)?;
        get::fill(&cluster, 0..options.keys, echo::BODY_BYTES)?;
        if is_crowded {
            report::progress(&format!("{USERS} users, {ROLES} roles"));
            crowd(&cluster)?;
        }
        let token = guard(&cluster)?;
        settle(std::slice::from_ref(&cluster));
        for dialect in ["HTTP", "gRPC"] {
            let load = format!("{dialect}, {name}");
            if options.wants_load(&load) {
                report::progress(&load);
                table.row(row(load, &turns(&cluster, dialect, &token, options)?));
            }
        }
    }
    table.print(&format!(
        "get under enforce: 128 B from a single node, {CLIENTS} clients, medians of {} trials \
         with windows of {WINDOW:?}",
        options.rounds * TURNS
    ));
    Ok(())
}

fn row(load: String, turns: &[Turn]) -> Vec<String> {
    let beside = |baseline: fn(&Turn) -> f64, floor| {
        let ratios = || turns.iter().map(|turn| turn.enforced / baseline(turn));
        let (low, high) = median_bounds(ratios());
        [report::ratio(median(ratios()), floor), format!("{low:.3} to {high:.3}")]
    };
    let rate = format!("{:.0}", median(turns.iter().map(|turn| turn.enforced)));
    [[load, rate], beside(|turn| turn.off, Some(FLOOR)), beside(|turn| turn.bare, Some(FLOOR))]
        .concat()
}

fn turns(
    cluster: &Cluster,
    dialect: &str,
    token: &str,
    options: &Options,
) -> anyhow::Result<Vec<Turn>> {
    let turn = |number: usize| {
        let mut turn = Turn { enforced: 0.0, off: 0.0, bare: 0.0 };
        let mut windows = [
            (&mut turn.off, &["off"][..], token),
            (&mut turn.enforced, &["enforce", "--anyway"], token),
            (&mut turn.bare, &["off"], ""),
        ];
        // Rotate the order so that each window takes each position equally often.
        windows.rotate_left(number % 3);
        for (found, mode, token) in windows {
            // A mode change causes work on the node, so force one before every window, including
            // consecutive `off` windows.
            administer(cluster, "auth", &["observe"])?;
            administer(cluster, "auth", mode)?;
            *found = rate(cluster, dialect, token, options)?;
        }
        Ok(turn)
    };
    (0..options.rounds * TURNS).map(turn).collect()
}

/// Returns the reads per second in one window.
fn rate(cluster: &Cluster, dialect: &str, token: &str, options: &Options) -> anyhow::Result<f64> {
    let plan = Plan { warm_up: WARM_UP, window: WINDOW, ..options.plan(CLIENTS, None) };
    let (keys, work, token) = (options.keys, Work::Get(echo::BODY_BYTES), token.to_owned());
    let window = if dialect == "gRPC" {
        let calls = Calls { nodes: vec![cluster.grpc_address(0)?], keys, work, token };
        load::run(&plan, &calls, || cluster.spent())?
    } else {
        let fleet = HttpFleet { nodes: vec![cluster.address(0)?], keys, work, token };
        load::run(&plan, &fleet, || cluster.spent())?
    };
    ensure!(window.errors == 0, "{} reads over {dialect} failed", window.errors);
    Ok(window.figures().rate)
}

/// Runs a CLI command with the node's operator key.
fn administer(cluster: &Cluster, group: &str, words: &[&str]) -> anyhow::Result<()> {
    let mut command = Command::new(nodes::program());
    command.args([group, "--server", &format!("http://{}", cluster.address(0)?), "--data-dir"]);
    let output = command.arg(cluster.data_dir(0)).args(words).output()?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "quorate {group} {words:?}: {said}");
    Ok(())
}

/// Imports many users, roles and permissions that are unrelated to the benchmark's user.
fn crowd(cluster: &Cluster) -> anyhow::Result<()> {
    let address = cluster.address(0)?;
    let key = std::fs::read_to_string(cluster.data_dir(0).join("operator.key"))?;
    let header = format!("Authorization: Bearer {}\r\n", key.trim());
    let send = |all: Vec<Value>, kind: &str| -> anyhow::Result<()> {
        for some in all.chunks(AT_ONCE) {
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

/// Enforces authorization and returns the access token of a user with read permission.
fn guard(cluster: &Cluster) -> anyhow::Result<String> {
    let address = cluster.address(0)?;
    let file = cluster.data_dir(0).join("password-of-the-benchmark");
    std::fs::write(&file, PASSWORD)?;
    let run = |group, words: &[&str]| administer(cluster, group, words);
    let path = file.to_str().context("the password file path is not UTF-8")?;
    run("user", &["add", "keeper", "--admin", "--generate"])?;
    run("user", &["add", "bench", "--password-file", path])?;
    run("role", &["grant", "reader", &format!("public:{}:config/*", http::GROUP), "r"])?;
    run("role", &["bind", "reader", "bench"])?;
    run("auth", &["enforce", "--anyway"])?;
    let form = format!("username=bench&password={}", PASSWORD.replace(' ', "+"));
    let request = http::post(address, "/nacos/v1/auth/users/login", "", &form);
    let (status, text) = exchange(address, &request, Duration::from_secs(5))?;
    let token = text.split_once("\"accessToken\":\"").and_then(|(_, rest)| rest.split_once('"'));
    let (token, _) = token.with_context(|| format!("login returned HTTP {status}: {text}"))?;
    Ok(token.to_owned())
}
