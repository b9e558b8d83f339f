//! Measures write latency during a rollout to 10,000 listeners.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::json;
use tokio::task::JoinSet;

use super::apps::{create, poll_until, wait_for_listeners};
use crate::harness::{Client, Cluster, Key, Options, StagedChange};

const LISTENERS: u16 = 10_000;
const TIMEOUT: Duration = Duration::from_secs(300);

/// Publishes every 10 ms from its own thread, so that the listeners in this process do not delay it.
struct LatencyProbe {
    is_stopped: Arc<AtomicBool>,
    thread: JoinHandle<Duration>,
}

impl LatencyProbe {
    fn start(node: &Client) -> Self {
        let (client, is_stopped) = (Client::new(node.address()), Arc::new(AtomicBool::new(false)));
        let stop = Arc::clone(&is_stopped);
        let write = async move {
            let (key, mut slowest) = (Key::new("probe"), Duration::ZERO);
            for number in (0_u64..).take_while(|_| !stop.load(Ordering::Relaxed)) {
                let started = Instant::now();
                client.publish(&key, &number.to_string()).await.acknowledged();
                slowest = slowest.max(started.elapsed());
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            slowest
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        Self { is_stopped, thread: std::thread::spawn(move || runtime.block_on(write)) }
    }

    /// Returns the time of the slowest write.
    fn stop(self) -> Duration {
        self.is_stopped.store(true, Ordering::Relaxed);
        self.thread.join().unwrap()
    }
}

/// Prints the slowest write during a rollout and during a plain publish. For meaningful times, set
/// `QUORATE_RELEASE_BINARY` to an optimized server.
#[tokio::test]
#[ignore = "memory: 10,000 listeners and a minute of baking"]
async fn rollout_to_10000_listeners_completes_during_writes() {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
    let mut cluster = Cluster::prepare(3, &Options::default().stable_leader()).await;
    let release_binary = std::env::var("QUORATE_RELEASE_BINARY").ok();
    if let Some(binary) = &release_binary {
        (0..3).for_each(|at| cluster.node(at).set_binary(binary));
    }
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.wait_for_feature_level().await;
    let (key, leader) = (create(&cluster, "app").await, cluster.client(cluster.leader().await));
    let mut apps = JoinSet::new();
    for number in 1..=LISTENERS {
        let ip = Ipv4Addr::from(u32::from(Ipv4Addr::new(127, 1, 0, 0)) + u32::from(number));
        apps.spawn(poll_until(cluster.client(usize::from(number % 3)), ip, &key, "never"));
        if number % 500 == 0 {
            wait_for_listeners(leader, &key, number.into()).await;
        }
    }

    let steps = json!([{"percent": 25, "bake": "30s"}, {"percent": 100, "bake": "30s"}]);
    // With debug servers, thousands of clients need more than 10 s to poll again, and the gate would
    // count them as lost. The nodes take the same samples while it is off.
    let gate = json!({"type": "clients", "enabled": release_binary.is_some()});
    let strategy = json!({"steps": steps, "gates": [gate]});
    let probe = LatencyProbe::start(leader);
    let rollout = StagedChange::start(leader, &key, "v2", &strategy).await;
    rollout.wait(TIMEOUT, |it| it["step"] == 1 && it["clients"]["updated"] == 2500).await;
    rollout.wait_for_state("completed", TIMEOUT).await;
    let during_rollout = probe.stop();

    // For comparison: a plain publish, after which the same listeners read and poll again.
    let probe = LatencyProbe::start(leader);
    let path =
        "/nacos/v1/cs/configs?group=G&dataId=app&wait-for-listeners=all&wait-timeout-ms=60000";
    leader.post_json(&format!("{path}&content=v3"), "").await.unwrap();
    let during_publish = probe.stop();
    println!("slowest write: {during_rollout:.0?} in a rollout, {during_publish:.0?} in a publish");
    assert!(apps.try_join_next().is_none(), "a listener failed");
}
