//! Checks the client list, `doctor`, the timeline and a rollout with a large fleet. Run it with `--nocapture` to see the times, and set
//! `QUORATE_RELEASE_BINARY` to measure an optimized build.

use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, stream};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::{Value, json};

use super::fixture::SdkConnection;
use crate::harness::{
    Cluster, Key, Node, Options, READY_TIMEOUT, StagedChange, wait_until, wait_until_eq,
};

const CLIENTS: usize = 15_000;
const APPLICATIONS: usize = 500;
const MISCONFIGURED: usize = CLIENTS / APPLICATIONS;
/// A config that all clients listen to.
const SHARED: &str = "public/G/shared";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "memory: 15,000 gRPC connections"]
async fn views_of_15000_clients_are_complete_or_say_otherwise() {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
    let mut cluster = Cluster::prepare(3, &Options::default().stable_leader()).await;
    if let Ok(binary) = std::env::var("QUORATE_RELEASE_BINARY") {
        (0..3).for_each(|at| cluster.node(at).set_binary(&binary));
    }
    cluster.start_all();
    cluster.wait_ready().await;
    let group = Key::new("").group;
    for application in 0..APPLICATIONS {
        // The first application requests the wrong extension.
        let extension = if application == 0 { "yaml" } else { "yml" };
        let key = Key::new(format!("app{application}.{extension}"));
        cluster.client(0).publish(&key, "a: 1").await.acknowledged();
    }
    cluster.client(0).publish(&Key::new("shared"), "v1").await.acknowledged();
    cluster.wait_converged().await;
    let mut fleet = tokio::task::JoinSet::new();
    let connect = async |number: usize| {
        let name = format!("app{}", number % APPLICATIONS);
        let address = format!("127.1.{}.{}", number / 250, number % 250);
        let mut client =
            SdkConnection::open(&cluster.nodes()[number % 3], &address, &name, "").await;
        let names = ["", ".yml", "-prod.yml"].map(|end| format!("public/{group}/{name}{end}"));
        client.listen(&names.each_ref().map(String::as_str)).await;
        client.listen(&[SHARED]).await;
        client.register_at(&names[0], &address).await;
        client
    };
    let mut connecting = stream::iter(0..CLIENTS).map(connect).buffer_unordered(32);
    while let Some(client) = connecting.next().await {
        fleet.spawn(client.follow(SHARED));
    }
    check_client_list(&cluster).await;
    check_doctor(&cluster).await;
    check_reach(&cluster).await;
    check_crashes(&cluster).await;
    check_rollout(&cluster).await;
}

async fn get(cluster: &Cluster, path: &str) -> Value {
    let response = cluster.client(0).get_path(&format!("/quorate/v1/{path}")).await.unwrap();
    serde_json::from_str(response.text()).unwrap()
}

async fn check_client_list(cluster: &Cluster) {
    for (query, total) in [
        ("", CLIENTS),
        ("skip=14000", CLIENTS),
        ("problems=true", MISCONFIGURED),
        ("client=127.1.0.1", 1),
    ] {
        wait_until_eq(Value::from(total), async || {
            let start = Instant::now();
            let mut page = get(cluster, &format!("clients?{query}")).await;
            println!("{query:?}: {} clients in {:?}", page["total"], start.elapsed());
            let is_partial = page["silentNodes"] != 0 || page["isCut"] == true;
            assert!(page["total"] == total || is_partial, "{query}: {}", page["total"]);
            page["total"].take()
        })
        .await;
    }
}

async fn check_reach(cluster: &Cluster) {
    let draft = json!({"group": "G", "dataId": "shared", "type": "yaml", "content": "a: 2"});
    let body = json!({"drafts": [draft]}).to_string();
    for _ in 0..5 {
        let start = Instant::now();
        let response = cluster.client(0).post_json("/quorate/v1/changes/reach", &body).await;
        let report: Value = serde_json::from_str(response.unwrap().text()).unwrap();
        let count = report["applications"].as_array().unwrap().len();
        let gaps = report["incomplete"].as_array().unwrap();
        println!("reach: {count} applications in {:?}, incomplete: {gaps:?}", start.elapsed());
        assert!(count == APPLICATIONS - 1 || gaps.contains(&json!("noResponse")), "{report}");
    }
}

async fn check_doctor(cluster: &Cluster) {
    wait_until("a complete report", READY_TIMEOUT, async || {
        let start = Instant::now();
        let report = get(cluster, "problems").await;
        println!("doctor: {:?}, incomplete: {}", start.elapsed(), report["incomplete"]);
        (report["incomplete"] == json!([])).then(|| {
            let mut problems = report["problems"].as_array().unwrap().iter();
            let missing = problems.find(|it| it["code"] == "client_missing");
            assert_eq!(missing.unwrap()["subject"]["clients"], MISCONFIGURED, "{report}");
        })
    })
    .await;
}

/// Prints the CPU time of a crash that follows a change, and checks that the timeline links them.
async fn check_crashes(cluster: &Cluster) {
    const CRASHES: u32 = 20;
    /// Longer than the interval at which the timeline handles all removals together.
    const INTERVAL: Duration = Duration::from_millis(1200);
    let key = Key::new("fatal");
    cluster.client(0).publish(&key, "v1").await.acknowledged();
    let mut victims = Vec::new();
    for number in 0..=CRASHES {
        let address = format!("127.2.0.{number}");
        let mut configs = SdkConnection::open(&cluster.nodes()[1], &address, "victim", "").await;
        configs.listen(&["public/G/fatal"]).await;
        let mut naming = SdkConnection::open(&cluster.nodes()[2], &address, "victim", "").await;
        naming.register_at("public/G/victim", &address).await;
        let mut tasks = tokio::task::JoinSet::new();
        tasks.spawn(configs.follow("public/G/fatal"));
        tasks.spawn(naming.stay_connected());
        victims.push(tasks);
    }
    cluster.client(0).publish(&key, "v2").await.acknowledged();
    let cpu_time = || cluster.nodes().iter().map(Node::cpu_time).sum::<Duration>();
    for crashes in [false, true] {
        let before = cpu_time();
        for _ in 0..CRASHES {
            drop(victims.pop_if(|_| crashes));
            tokio::time::sleep(INTERVAL).await;
        }
        let average = (cpu_time() - before) / CRASHES;
        println!("CPU time of all nodes per {INTERVAL:?}, with a crash: {crashes}: {average:?}");
    }
    wait_until_eq(CRASHES as usize, async || {
        let timeline = get(cluster, "services/events?group=G&service=victim").await;
        let events = timeline["events"].as_array().unwrap().iter();
        events.filter(|it| it["type"] == "config_received").count()
    })
    .await;
}

async fn check_rollout(cluster: &Cluster) {
    let strategy =
        json!({"steps": [{"percent": 10, "bake": "1h"}, {"percent": 100, "bake": "1h"}]});
    let rollout =
        StagedChange::start(cluster.client(0), &Key::new("shared"), "v2", &strategy).await;
    let start = Instant::now();
    // A gate that lacks a node's report does not pass.
    let passes = |it: &Value| it["gates"][1]["verdict"] == "pass" && it["bakeEnds"].is_u64();
    let status = rollout.wait(4 * READY_TIMEOUT, passes).await;
    println!("gates passed after {:?}: {}", start.elapsed(), status["clients"]);
    assert_eq!(status["clients"]["total"], CLIENTS);
    assert_eq!(status["clients"]["updated"], status["clients"]["cohort"]);
    // A cohort of this size is a range of hashes, plus clients of the applications that lack their share.
    let cohort = usize::try_from(status["clients"]["cohort"].as_u64().unwrap()).unwrap();
    assert!((CLIENTS / 10..CLIENTS * 15 / 100).contains(&cohort), "{cohort}");
}
