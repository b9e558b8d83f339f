//! SDKs whose config reads exceed a rate limit.

use std::collections::BTreeSet;
use std::process::Stdio;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use crate::RUN_TIMEOUT;
use crate::clients::{install_once, java, java_client, python, run, sources};
use crate::harness::{Cluster, Options, READY_TIMEOUT, wait_until, within};

/// Three times the number of requests that the node accepts in a second.
const CONFIGS: usize = 30;

async fn go_reader(version: &str) -> Command {
    let name = format!("go-reader-{version}");
    let program = install_once(&name, async |directory| {
        run(Command::new("cp").arg("-rT").arg(sources().join("go")).arg(&directory)).await?;
        let require = format!("-require=github.com/nacos-group/nacos-sdk-go/v2@v{version}");
        run(Command::new("go").args(["mod", "edit", &require]).current_dir(&directory)).await?;
        let build = ["build", "-buildvcs=false", "-mod=mod", "-o", "client", "./reader"];
        run(Command::new("go").args(build).current_dir(&directory)).await?;
        Ok(directory.join("client"))
    });
    Command::new(program.await)
}

/// Publishes `DATA-ID=VERSION` to every config in one request.
async fn publish(cluster: &Cluster, data_ids: &[String], version: u8) {
    let change = |data_id: &String| json!({"publish": {"group": "G", "dataId": data_id, "content": format!("{data_id}={version}")}});
    let body = json!({"changes": data_ids.iter().map(change).collect::<Value>()}).to_string();
    let attempt = async || {
        let response = cluster.client(0).post_json("/quorate/v1/changes", &body).await.unwrap();
        (response.status != 429).then_some(response)
    };
    let response = wait_until("a publish within the rate limit", READY_TIMEOUT, attempt).await;
    assert_eq!(response.status, 200, "{response:?}");
}

/// Runs an application that reads the configs in `DATA_IDS`, listens to them, and prints each
/// content. It must get every version, and nothing else.
async fn check(mut command: Command) {
    let options = Options::default().with("--max-requests-per-address", "10");
    let cluster = Cluster::start_with(1, &options).await;
    let data_ids: Vec<_> = (0..CONFIGS).map(|number| format!("app-{number}")).collect();
    publish(&cluster, &data_ids, 1).await;
    let home = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    command.arg(cluster.client(0).address().to_string());
    command.env("DATA_IDS", data_ids.join(",")).env("CLIENT_IP", "127.0.1.1");
    command.env("HOME", home.path()).current_dir(home.path()).kill_on_drop(true);
    let mut app = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut lines = BufReader::new(app.stdout.take().unwrap()).lines();
    let expected = |version: u8| -> BTreeSet<_> {
        data_ids.iter().map(|it| format!("GOT {it} {it}={version}")).collect()
    };
    let valid = &expected(1) | &expected(2);
    let mut rejections = 0.0;
    for version in [1, 2] {
        let mut missing = expected(version);
        while !missing.is_empty() {
            let line = within("the next content", RUN_TIMEOUT, lines.next_line()).await;
            let line = line.unwrap().expect("a running application");
            assert!(valid.contains(&line) || !line.starts_with("GOT"), "{line:?}");
            missing.remove(&line);
        }
        let count = async || {
            let metric = cluster.client(0).metric("quorate_requests_over_rate_total").await;
            metric.ok().filter(|count| *count > rejections)
        };
        rejections = wait_until("a rejection", READY_TIMEOUT, count).await;
        publish(&cluster, &data_ids, 2).await;
    }
}

#[tokio::test]
#[ignore = "all-clients: additional client version"]
async fn old_go_client_gets_no_empty_content() {
    check(go_reader("2.2.2").await).await;
}

#[tokio::test]
#[ignore = "all-clients: downloads the client"]
async fn go_client_retries_rejected_reads() {
    check(go_reader("2.3.5").await).await;
}

#[tokio::test]
#[ignore = "all-clients: additional client version"]
async fn java_client_retries_rejected_reads() {
    let mut command = java(&java_client("3.2.1").await);
    command.arg("RolloutApp");
    check(command).await;
}

#[tokio::test]
#[ignore = "all-clients: additional client version"]
async fn python_client_retries_rejected_reads() {
    let mut command = Command::new(python("3.2.0").await);
    command.arg(sources().join("python3_rollout_app.py"));
    check(command).await;
}
