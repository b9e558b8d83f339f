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
mod import_export;
mod naming;
mod vector;

use std::net::SocketAddr;
use std::time::Duration;

use crate::harness::{
    Client, Cluster, GrpcClient, Key, ListenEntry, Options, READY_TIMEOUT, timed, wait_until,
};
use crate::vector::{Step, Vector};
use serde_json::json;
use tokio::task::JoinSet;

/// Timeout of the long polls in the shutdown test. It is longer than the server may take to stop,
/// so that only the shutdown can end them.
const POLL_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs the vectors of one file sequentially against a new node.
async fn run_vector_file(file: &str) {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    for vector in &Vector::load(file) {
        run(vector, cluster.client(0)).await;
    }
}

/// Runs the vectors of one file with the v1 and v2 admin and console routes disabled.
async fn run_vector_file_with_legacy_routes_disabled(file: &str) {
    let off = Options::default()
        .switch("--compatibility-console=false")
        .switch("--compatibility-admin=false");
    let cluster = Cluster::start_standalone(&off).await;
    for vector in &Vector::load(file) {
        run(vector, cluster.client(0)).await;
    }
}

async fn run(vector: &Vector, client: &Client) {
    let label = format!("{} ({})", vector.source, vector.what);
    for (number, step) in vector.steps.iter().enumerate() {
        run_step(&format!("{label}, step {}", number + 1), step, client).await;
    }
}

async fn run_step(label: &str, step: &Step, client: &Client) {
    let response = exchange::exchange(client.address(), &step.send);
    let others = async {
        if !step.while_held.is_empty() {
            wait_until("a held poll", READY_TIMEOUT, async || {
                (client.held_polls().await > 0).then_some(())
            })
            .await;
        }
        for step in step.while_held.iter().chain(&step.beside) {
            Box::pin(run_step(label, step, client)).await;
        }
    };
    let (response, ()) = tokio::join!(response, others);
    step.expect.compare(label, &response);
    if let Some([min, max]) = step.took_ms {
        let [took, scheduling_delay] = [response.took, response.late].map(|it| it.as_millis());
        assert!(
            (min..=max + scheduling_delay).contains(&took),
            "{label}: took {took} ms with a scheduling delay of {scheduling_delay} ms"
        );
    }
}

/// Runs vectors concurrently, each with its own client, so that their long polls overlap.
async fn run_concurrently(vectors: Vec<Vector>, client: &Client) {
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
async fn config_api_matches_vectors() {
    run_vector_file("config").await;
}

#[tokio::test]
async fn cluster_routes_match_vectors() {
    run_vector_file("cluster_routes").await;
}

#[tokio::test]
async fn admin_api_matches_vectors() {
    run_vector_file("administration").await;
}

#[tokio::test]
async fn instance_api_matches_vectors() {
    run_vector_file("naming_instances").await;
}

#[tokio::test]
async fn service_api_matches_vectors() {
    run_vector_file("naming_services").await;
}

#[tokio::test]
async fn naming_switches_match_vectors() {
    run_vector_file("naming_switches").await;
}

#[tokio::test]
async fn legacy_naming_routes_match_vectors_when_disabled() {
    run_vector_file_with_legacy_routes_disabled("naming_switched_off").await;
}

#[tokio::test]
async fn quotas_are_enforced_over_http_and_grpc() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    for vector in &Vector::load("quotas") {
        run(vector, cluster.client(0)).await;
    }
    let mut client = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.expect("a connection");
    let publish = json!({"tenant": "ns", "group": "G", "dataId": "more", "content": "x"});
    let response = client.request("ConfigPublishRequest", &publish).await.expect("an answer");
    assert_eq!(response.body["errorCode"], 5033, "{response:?}");
}

#[tokio::test]
async fn validation_and_dry_run_match_vectors() {
    run_vector_file("validation").await;
}

#[tokio::test]
async fn legacy_routes_match_vectors_when_disabled() {
    run_vector_file_with_legacy_routes_disabled("switched_off").await;
}

#[tokio::test]
async fn long_poll_matches_vectors_when_completed_early() {
    run_vector_file("listener").await;
}

#[tokio::test]
async fn long_poll_completes_before_client_timeout() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let client = cluster.client(0);
    let timeout = Duration::from_millis(11_500);
    let in_time = async {
        let (response, took, scheduling_delay) =
            timed(client.poll(&[ListenEntry::absent(&Key::new("h"))], timeout)).await;
        assert_eq!(response.expect("an answer").text(), "");
        assert!(
            took < timeout + scheduling_delay,
            "the client would have timed out: took {took:?} with a scheduling delay of {scheduling_delay:?}"
        );
    };
    tokio::join!(run_concurrently(Vector::load("holds"), client), in_time);
}

#[tokio::test]
async fn long_poll_matches_vectors_over_capacity() {
    let cluster =
        Cluster::start_standalone(&Options::default().with("--max-held-polls", "1")).await;
    for vector in &Vector::load("capacity") {
        run(vector, cluster.client(0)).await;
    }
}

#[tokio::test]
async fn long_polls_complete_on_shutdown() {
    let mut cluster = Cluster::start_standalone(&Options::default()).await;
    let client = cluster.client(0).clone();
    let mut polls = JoinSet::new();
    for number in 0..3 {
        polls.spawn(
            client.poll(&[ListenEntry::absent(&Key::new(format!("stop{number}")))], POLL_TIMEOUT),
        );
    }
    wait_until("held polls", READY_TIMEOUT, async || {
        (client.held_polls().await == polls.len()).then_some(())
    })
    .await;
    cluster.node(0).stop().await;
    while let Some(ended) = polls.join_next().await {
        let response = ended.expect("a poll ends").expect("a poll is answered");
        assert_eq!((response.status, response.text()), (200, ""), "{response:?}");
    }
}

#[tokio::test]
async fn long_poll_switches_match_vectors() {
    run_vector_file("switches").await;
}
