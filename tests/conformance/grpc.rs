//! Runs the gRPC vectors: sends JSON bytes and compares the type and JSON bytes of the response.
//!
//! Each vector uses its own connection. One of these JSON fields determines the kind of each step:
//!
//! - `call`: sends a request of this type with `body` (or `hex` for binary data), and expects
//!   `type` and `answer`.
//! - `setup`: opens a new stream and sends this setup body.
//! - `say`: sends a message of this type with `body` on the stream.
//! - `told`: expects a push of this type whose body matches `answer`.
//! - `path`: calls another gRPC method, and expects `status` and `text`.
//! - `ends`: expects the stream to end with this status.
//!
//! In `answer`, `*` matches any string and `?` one character. In `body`, `<x*3>` expands to `xxx`.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use serde::Deserialize;
use tokio::task::JoinSet;

use crate::harness::{Cluster, GrpcClient, Options, payload, within};
use crate::vector::glob_matches;

const PUSH_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Vector {
    source: String,
    what: String,
    /// Whether to perform connection setup before the first step, as SDKs do.
    #[serde(default = "default_true")]
    registered: bool,
    steps: Vec<Step>,
}

const fn default_true() -> bool {
    true
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Step {
    call: Option<String>,
    body: String,
    hex: Option<String>,
    r#type: String,
    answer: String,
    setup: Option<String>,
    say: Option<String>,
    told: Option<String>,
    path: Option<String>,
    half_close: bool,
    /// The gRPC status code with which the stream is expected to end.
    ends: Option<i32>,
    status: i32,
    text: String,
}

impl Step {
    fn bytes(&self) -> Vec<u8> {
        if let Some(hex) = &self.hex {
            let digit = |byte: &u8| char::from(*byte).to_digit(16).expect("a digit");
            let pairs = hex.as_bytes().chunks(2);
            let byte = |pair: &[u8]| pair.iter().fold(0, |sum, it| sum * 16 + digit(it));
            return pairs.map(|pair| u8::try_from(byte(pair)).expect("two digits")).collect();
        }
        let mut body = self.body.clone();
        while let Some((from, rest)) = body.split_once('<') {
            let (pattern, after) = rest.split_once('>').expect("an end");
            let (text, count) = pattern.split_once('*').expect("a count");
            body = format!("{from}{}{after}", text.repeat(count.parse().expect("a number")));
        }
        body.into_bytes()
    }
}

async fn run(vector: &Vector, address: SocketAddr) {
    let client = if vector.registered {
        GrpcClient::set_up(address).await
    } else {
        GrpcClient::connect(address).await
    };
    let mut client = client.expect("a connection");
    for (number, step) in vector.steps.iter().enumerate() {
        let label = format!("{} ({}), step {}", vector.source, vector.what, number + 1);
        run_step(&label, step, &mut client).await;
    }
}

async fn run_step(label: &str, step: &Step, client: &mut GrpcClient) {
    if let Some(kind) = &step.call {
        let reply = client.request_bytes(kind, &step.bytes()).await;
        let reply = reply.unwrap_or_else(|error| panic!("{label}: {error:#}"));
        assert_eq!(reply.kind, step.r#type, "{label}: {}", reply.text);
        let short: String = reply.text.chars().take(600).collect();
        assert!(
            glob_matches(&reply.text, &step.answer),
            "{label}: got {short}, expected {}",
            step.answer
        );
    }
    if let Some(setup) = &step.setup {
        let setup = payload("ConnectionSetupRequest", setup.as_str());
        client.open_stream(setup).await.unwrap_or_else(|error| panic!("{label}: {error:#}"));
    }
    if let Some(kind) = &step.say {
        client.send(payload(kind, step.bytes())).await.expect("a stream");
    }
    if step.half_close {
        client.half_close();
    }
    if let Some(kind) = &step.told {
        let reply =
            within(label, PUSH_TIMEOUT, client.next()).await.expect("a push").expect("a push");
        assert_eq!(&reply.kind, kind, "{label}: {}", reply.text);
        assert!(
            glob_matches(&reply.text, &step.answer),
            "{label}: got {}, expected {}",
            reply.text,
            step.answer
        );
        client.acknowledge(&reply).await.expect("a stream");
    }
    if let Some(path) = &step.path {
        let response = client.call(path.clone().leak(), payload("", "{}")).await;
        let (code, text) = response.expect_err(label);
        assert_eq!((code as i32, text.as_str()), (step.status, step.text.as_str()), "{label}");
    }
    if let Some(status) = step.ends {
        let ended = within(label, PUSH_TIMEOUT, client.next()).await;
        let code = match ended {
            Ok(None) => 0,
            Ok(Some(reply)) => panic!("{label}: {reply:?}"),
            Err(error) => error.downcast_ref::<tonic::Status>().expect("a status").code() as i32,
        };
        assert_eq!(code, status, "{label}");
    }
}

#[tokio::test]
async fn grpc_matches_vectors() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/conformance/vectors");
    let text = fs::read_to_string(directory.join("grpc.json")).expect("a vector file");
    let vectors: Vec<Vector> = serde_json::from_str(&text).expect("vectors");
    // The vectors have the ability table of a node without the AI registry.
    let cluster =
        Cluster::start_standalone(&Options::default().switch("--ai-registry=false")).await;
    let address = cluster.nodes()[0].grpc();
    let (mut running, mut failed) = (JoinSet::new(), 0);
    for vector in vectors {
        // Each vector runs in its own task, so that a failure does not hide later ones.
        running.spawn(async move { run(&vector, address).await });
        failed += usize::from(running.join_next().await.is_some_and(|ended| ended.is_err()));
    }
    assert_eq!(failed, 0, "vectors that failed");
}
