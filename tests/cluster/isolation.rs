//! One team's fault does not harm another team.
//!
//! Each [`Resource`] is a row of one test on three nodes with a memory limit and access control. The
//! team `shop` pushes to ten times the bound, while `pay` publishes, listens, registers, rolls back,
//! reconnects and receives its alert. Run with `--nocapture` to see `pay`'s latencies.

/// Defines the two tests of a row: with `pay` as the smaller and as the larger team.
macro_rules! isolation_row {
    ($name:ident, $resource:expr) => {
        mod $name {
            use super::*;

            #[tokio::test]
            #[ignore = "isolation: pushes to ten times a limit"]
            async fn smaller_team_keeps_working() {
                crate::isolation::run(stringify!($name), &$resource, 10).await;
            }

            #[tokio::test]
            #[ignore = "isolation: pushes to ten times a limit"]
            async fn larger_team_keeps_working() {
                crate::isolation::run(stringify!($name), &$resource, 70).await;
            }
        }
    };
}

mod cluster_resources;
mod full_quota;
mod node_resources;
mod team;

use std::cell::Cell;
use std::time::Duration;

use anyhow::Result;
use futures_util::future::LocalBoxFuture;
use serde_json::json;

use self::team::Team;
use crate::auth::fixture::{AuthCluster, admin_command};
use crate::harness::{Cluster, Options, READY_TIMEOUT, WebhookReceiver, wait_until, within};

/// Number of `pay`'s rounds from which each latency is computed, at least.
const ROUNDS: usize = 6;
const ROW_TIMEOUT: Duration = Duration::from_mins(10);

/// A resource that clients can fill.
struct Resource {
    /// The memory limit of each node.
    memory_mib: u64,
    /// The flags and environment variables that lower the bound.
    flags: &'static [(&'static str, &'static str)],
    /// The approximate number of units that fill the resource.
    bound: usize,
    /// Takes the unit with this number.
    take: fn(&mut Team, usize) -> LocalBoxFuture<'_, Result<()>>,
    /// Whether a team takes its units again after it reconnects.
    ends_with_connection: bool,
    /// A part of the error at the limit. `None` if the server drops old units or makes callers wait.
    rejection: Option<&'static str>,
    /// A part of the alarm that names `shop` first.
    alarm: Option<&'static str>,
}

async fn start_cluster(resource: &Resource) -> AuthCluster {
    let home = tempfile::tempdir().unwrap();
    let options = Options::default().stable_leader().long_write_deadline();
    let (flags, variables): (Vec<_>, Vec<_>) =
        resource.flags.iter().copied().partition(|(name, _)| name.starts_with("--"));
    let options = flags.iter().fold(options, |all, (flag, value)| all.with(flag, *value));
    let mut cluster = Cluster::prepare(3, &AuthCluster::options(&home, options)).await;
    // The kernel limits mapped memory, of which a node plans to use half.
    let limit = format!("--data={}", resource.memory_mib << 21);
    let mut wrapper = vec!["prlimit".to_owned(), limit, "env".to_owned()];
    wrapper.extend(variables.iter().map(|(name, value)| format!("{name}={value}")));
    (0..3).for_each(|at| cluster.node(at).set_wrapper(wrapper.clone()));
    cluster.start_all();
    cluster.wait_ready().await;
    AuthCluster::from_cluster(cluster, home).await
}

/// Runs rounds of `pay`'s work while `goes_on` holds, and returns the median and longest time.
async fn work(pay: &Team, goes_on: impl Fn() -> bool) -> [Duration; 2] {
    let mut times = Vec::new();
    while times.len() < ROUNDS || goes_on() {
        let time = pay.work_once(times.len()).await.expect("the healthy team's work");
        times.push(time);
        if times.len() >= ROUNDS && goes_on() {
            // At this pace, `pay` neither fills the history nor takes the CPU that `shop` needs.
            tokio::time::sleep(3 * time).await;
        }
    }
    times.sort();
    [times[times.len() / 2], times[times.len() - 1]]
}

/// Runs one row, in which `pay` holds this percentage of the resource.
async fn run(name: &str, resource: &Resource, percent: usize) {
    let (mut auth, receiver) = (start_cluster(resource).await, WebhookReceiver::start().await);
    let (mut shop, mut pay) = (Team::create(&auth, "shop").await, Team::create(&auth, "pay").await);
    let webhook = json!({"endpoint": "pay", "namespace": "pay", "types": ["service.down"]});
    let endpoint = json!({"url": receiver.url(), "namespaces": "pay"});
    pay.as_admin("PUT", "endpoints/pay", &endpoint).await.unwrap();
    pay.as_admin("PUT", "webhooks/pay", &webhook).await.unwrap();

    let share = resource.bound * percent / 100;
    let take_share = async |pay: &mut Team| {
        for number in 0..share {
            (resource.take)(pay, number).await.expect("the healthy team's share");
        }
    };
    take_share(&mut pay).await;
    pay.publish(0, "rare", &"good ".repeat(160)).await.unwrap();
    let mistake = pay.publish(0, "rare", "bad").await.unwrap();
    let undisturbed = work(&pay, || false).await;

    let (pushed, rejected, is_done) = (Cell::new(0), Cell::new(0), Cell::new(false));
    let push = async {
        while !is_done.get() || pushed.get() < 10 * resource.bound {
            if let Err(error) = (resource.take)(&mut shop, pushed.get()).await {
                let error = format!("{error:#}");
                assert!(resource.rejection.is_some_and(|it| error.contains(it)), "{error}");
                assert!(share + pushed.get() >= resource.bound * 8 / 10, "rejected early: {error}");
                rejected.set(rejected.get() + 1);
            }
            pushed.set(pushed.get() + 1);
            // Both teams run on this thread, and `pay` must answer liveness checks.
            tokio::task::yield_now().await;
        }
    };
    let keep_working = async {
        work(&pay, || pushed.get() < 2 * resource.bound).await;
        pay.reconnect().await.expect("the healthy team's new connections");
        // Let `shop` try to take the room that `pay` has left.
        work(&pay, || pushed.get() < 3 * resource.bound).await;
        if resource.ends_with_connection {
            take_share(&mut pay).await;
        }
        (resource.take)(&mut pay, share).await.expect("the healthy team's growth");
        pay.crash_service("gateway").await.unwrap();
        let disturbed = work(&pay, || pushed.get() < 10 * resource.bound).await;
        pay.publish(1, "new", "x").await.expect("the healthy team's new config");
        pay.roll_back(2, mistake).await.expect("the healthy team's rollback");
        receiver.wait_for(|it| it.event()["service"]["name"] == "gateway").await;
        if let Some(alarm) = resource.alarm {
            wait_until("an alarm that names shop", READY_TIMEOUT, async || {
                let report = admin_command(&auth.cluster, &["doctor", "--json"]).await.stdout;
                let names_shop = |it: &str| it.split("pay").next().unwrap().contains("shop");
                report.lines().any(|it| it.contains(alarm) && names_shop(it)).then_some(())
            })
            .await;
        }
        is_done.set(true);
        disturbed
    };
    let ((), disturbed) =
        within("the row", ROW_TIMEOUT, async { tokio::join!(push, keep_working) }).await;
    assert_eq!(rejected.get() > 0, resource.rejection.is_some());
    assert!((0..3).all(|at| !auth.cluster.node(at).has_exited()));
    let memory = auth.cluster.nodes().iter().map(|it| it.resident_bytes() >> 20).max().unwrap();
    assert!(memory < resource.memory_mib);
    println!(
        "{name}, pay at {percent}%: {} of {} rejected, {memory} MiB; median and longest round \
         {disturbed:.0?}, undisturbed {undisturbed:.0?}",
        rejected.get(),
        pushed.get()
    );
}
