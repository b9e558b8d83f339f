//! The shared fixture for tests of `quorate migrate`. A Quorate node stands in for Nacos 3.x.

use std::convert::Infallible;
use std::process::Stdio;

use bytes::Bytes;
use http_body_util::Full;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::process::{Child, Command};
use tokio_util::task::TaskTracker;

use crate::harness::{
    Client, Cluster, CommandOutput, Options, QUORATE, READY_TIMEOUT, clear_quorate_env,
    quorate_with, wait_until,
};

/// The two clusters of a migration. `old` stands in for Nacos and is reached at the URL `from`.
/// `new` is the target.
pub(crate) struct MigrationFixture {
    pub(crate) old: Cluster,
    pub(crate) new: Cluster,
    pub(crate) from: String,
}

impl MigrationFixture {
    pub(crate) async fn new() -> Self {
        Self::with_context_path("/nacos").await
    }

    pub(crate) async fn with_context_path(context: &str) -> Self {
        let old = Cluster::start(1).await;
        let mut new = old.prepare_second(&Options::default().with("--context-path", context));
        new.start_all();
        let readiness = format!("{}/v1/console/health/readiness", context.trim_end_matches('/'));
        let is_ready =
            async || new.client(0).get_path(&readiness).await.ok().filter(|it| it.status == 200);
        wait_until("readiness", READY_TIMEOUT, is_ready).await;
        let from = format!("http://{}", old.client(0).address());
        Self { old, new, from }
    }

    fn variables(&self) -> [(&'static str, String); 2] {
        let data = self.new.nodes()[0].data_dir().to_str().unwrap().to_owned();
        let server = format!("http://{}", self.new.client(0).address());
        [("QUORATE_SERVER", server), ("QUORATE_DATA_DIR", data)]
    }

    /// Runs `quorate migrate` with these arguments. `FROM` stands for the `--from` flag.
    pub(crate) async fn run(&self, line: &str) -> CommandOutput {
        let env_vars = self.variables();
        let env_vars: Vec<_> = env_vars.iter().map(|(name, it)| (*name, &**it)).collect();
        let line = format!("migrate {line}").replace("FROM", &format!("--from {}", self.from));
        quorate_with(&line.split(' ').collect::<Vec<_>>(), &env_vars, "").await
    }

    /// Runs `quorate migrate`, and returns its report's counts for each kind of data: found, same,
    /// copied, different and refused.
    pub(crate) async fn counts(&self, line: &str) -> Value {
        let output = self.run(&format!("{line} --json")).await.expect_success();
        let report: Value = serde_json::from_str(&output).unwrap();
        let many = |it: &Value| it.as_array().map_or(it.clone(), |lines| json!(lines.len()));
        let kinds = report["kinds"].as_object().unwrap().iter().map(|(kind, it)| {
            let counts = ["found", "same", "copied", "different", "refused"];
            (kind.clone(), Value::from(counts.map(|key| many(&it[key])).to_vec()))
        });
        Value::Object(kinds.collect())
    }
}

pub(crate) async fn call(client: &Client, method: &str, path: &str) -> String {
    let response = client.call(method, path).await.unwrap();
    assert_eq!(response.status, 200, "{path}: {}", response.text());
    response.text().to_owned()
}

/// Starts a server that responds with the status and body from `response(method, path)`, and
/// returns its URL.
pub(crate) async fn start_mock_server<F: Future<Output = (u16, Bytes)> + Send + 'static>(
    response: impl Fn(String, String) -> F + Clone + Send + Sync + 'static,
) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let tracker = TaskTracker::new();
    let inner = tracker.clone();
    tracker.spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            let response = response.clone();
            let service = service_fn(move |request: Request<hyper::body::Incoming>| {
                let path = request.uri().path_and_query().unwrap().as_str().to_owned();
                let answered = response(request.method().to_string(), path);
                async move {
                    let (status, body) = answered.await;
                    let response =
                        Response::builder().status(status).body(Full::new(body)).unwrap();
                    Ok::<_, Infallible>(response)
                }
            });
            inner.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        }
    });
    url
}

/// Stops `follow` with SIGTERM and checks that it exits cleanly.
pub(crate) async fn stop_follow(mut following: Child) {
    let id = Pid::from_raw(following.id().unwrap().cast_signed()).unwrap();
    kill_process(id, Signal::TERM).unwrap();
    assert!(following.wait().await.unwrap().success());
}

pub(crate) fn start_follow(migration: &MigrationFixture) -> Child {
    follow_command(migration).stdout(Stdio::null()).spawn().expect("the binary starts")
}

pub(crate) fn follow_command(migration: &MigrationFixture) -> Command {
    let mut command = Command::new(QUORATE);
    clear_quorate_env(command.as_std_mut());
    command.args(["migrate", "follow", "--every", "100ms", "--from", &migration.from]);
    command.envs(migration.variables()).kill_on_drop(true);
    command
}
