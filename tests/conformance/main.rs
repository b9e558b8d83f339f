//! Protocol conformance tests. They send raw requests and compare the responses byte for byte with
//! those of Nacos (`vectors/*.json`).
//!
//! A vector is a list of steps, each with `send` and `expect`.
//!
//! - In `form`, `path` and `body`, `<x*3>` expands to `xxx` and `<k:y*3>` to `k0yk1yk2y`.
//! - In `headers` and `body_like`, `*` matches any string and `?` one character. `body` is exact.
//! - Expected headers must appear in order unless `any_order` is set. Other headers may appear
//!   between them.
//! - `while_held` steps are sent once the server holds the long poll. `beside` steps are sent
//!   concurrently with the request.
//! - `took_ms` is the allowed range of the response time.

#![cfg(test)]

mod exchange;
mod grpc;
#[path = "../harness/harness.rs"]
mod harness;
mod naming;
mod transfer;
mod vector;

use std::net::SocketAddr;
use std::time::Duration;

use harness::{Client, Cluster, GrpcClient, Key, Options, Probe, timed, wait_until};
use serde_json::json;
use tokio::task::JoinSet;
use vector::{Step, Vector};

/// Longer than the server may take to stop.
const HOLD: Duration = Duration::from_secs(30);

/// Runs the vectors of one file sequentially against a new node.
async fn check(file: &str) {
    let cluster = Cluster::alone(&Options::default()).await;
    for vector in &Vector::load(file) {
        run(vector, cluster.client(0)).await;
    }
}

/// Runs the vectors of one file with the v1 and v2 admin and console routes disabled.
async fn check_switched_off(file: &str) {
    let off = Options::default()
        .switch("--compatibility-console=false")
        .switch("--compatibility-admin=false");
    let cluster = Cluster::alone(&off).await;
    for vector in &Vector::load(file) {
        run(vector, cluster.client(0)).await;
    }
}

async fn run(vector: &Vector, client: &Client) {
    let named = format!("{} ({})", vector.source, vector.what);
    for (number, step) in vector.steps.iter().enumerate() {
        run_step(&format!("{named}, step {}", number + 1), step, client).await;
    }
}

async fn run_step(named: &str, step: &Step, client: &Client) {
    let answer = exchange::exchange(client.address(), &step.send);
    let others = async {
        if !step.while_held.is_empty() {
            wait_until("a held poll", Duration::from_secs(5), async || {
                (client.held_polls().await > 0).then_some(())
            })
            .await;
        }
        for step in step.while_held.iter().chain(&step.beside) {
            Box::pin(run_step(named, step, client)).await;
        }
    };
    let (answer, ()) = tokio::join!(answer, others);
    step.expect.compare(named, &answer);
    if let Some([least, most]) = step.took_ms {
        let [took, late] = [answer.took, answer.late].map(|it| it.as_millis());
        assert!(
            (least..=most + late).contains(&took),
            "{named}: took {took} ms with a scheduling delay of {late} ms"
        );
    }
}

/// Runs vectors concurrently, each with its own client, so that their long polls overlap.
async fn at_once(vectors: Vec<Vector>, client: &Client) {
    let address: SocketAddr = client.address();
    let mut running = JoinSet::new();
    for vector in vectors {
        let client = Client::new(address);
        running.spawn(async move { run(&vector, &client).await });
    }
    while let Some(ended) = running.join_next().await {
        ended.expect("a vector passes");
    }
}

#[tokio::test]
async fn publish_get_and_remove() {
    check("config").await;
}

#[tokio::test]
async fn routes_of_the_cluster() {
    check("cluster_routes").await;
}

#[tokio::test]
async fn administration() {
    check("administration").await;
}

#[tokio::test]
async fn naming_instances() {
    check("naming_instances").await;
}

#[tokio::test]
async fn naming_services() {
    check("naming_services").await;
}

#[tokio::test]
async fn naming_switches() {
    check("naming_switches").await;
}

#[tokio::test]
async fn naming_of_old_generations_that_is_switched_off() {
    check_switched_off("naming_switched_off").await;
}

#[tokio::test]
async fn quotas() {
    let cluster = Cluster::alone(&Options::default()).await;
    for vector in &Vector::load("quotas") {
        run(vector, cluster.client(0)).await;
    }
    let mut client = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.expect("a connection");
    let publish = json!({"tenant": "ns", "group": "G", "dataId": "more", "content": "x"});
    let told = client.ask("ConfigPublishRequest", &publish).await.expect("an answer");
    assert_eq!(told.body["errorCode"], 5033, "{told:?}");
}

#[tokio::test]
async fn validation_and_dry_runs() {
    check("validation").await;
}

#[tokio::test]
async fn routes_of_old_generations_that_are_switched_off() {
    check_switched_off("switched_off").await;
}

#[tokio::test]
async fn polls_that_are_answered_early() {
    check("listener").await;
}

#[tokio::test]
async fn polls_that_are_held() {
    let cluster = Cluster::alone(&Options::default()).await;
    let client = cluster.client(0);
    let time_out = Duration::from_millis(11_500);
    let in_time = async {
        let (told, took, late) =
            timed(client.poll(&[Probe::absent(&Key::new("h"))], time_out)).await;
        assert_eq!(told.expect("an answer").text(), "");
        assert!(
            took < time_out + late,
            "the client would have timed out: took {took:?} with a scheduling delay of {late:?}"
        );
    };
    tokio::join!(at_once(Vector::load("holds"), client), in_time);
}

#[tokio::test]
async fn polls_beyond_the_capacity() {
    let cluster = Cluster::alone(&Options::default().with("--max-held-polls", "1")).await;
    for vector in &Vector::load("capacity") {
        run(vector, cluster.client(0)).await;
    }
}

#[tokio::test]
async fn held_polls_end_with_the_server() {
    let mut cluster = Cluster::alone(&Options::default()).await;
    let client = cluster.client(0).clone();
    let mut polls = JoinSet::new();
    for number in 0..3 {
        polls.spawn(client.poll(&[Probe::absent(&Key::new(format!("stop{number}")))], HOLD));
    }
    wait_until("held polls", Duration::from_secs(5), async || {
        (client.held_polls().await == polls.len()).then_some(())
    })
    .await;
    cluster.node(0).stop().await;
    while let Some(ended) = polls.join_next().await {
        let answer = ended.expect("a poll ends").expect("a poll is answered");
        assert_eq!((answer.status, answer.text()), (200, ""), "{answer:?}");
    }
}

#[tokio::test]
async fn switches_of_polling() {
    check("switches").await;
}
