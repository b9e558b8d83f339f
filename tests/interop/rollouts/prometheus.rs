//! The `prometheus` gate against a real Prometheus, which scrapes a metric of real clients.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::process::{Child, Command};
use tokio::task::JoinSet;

use super::fleet::{App, AppSpec, GO};
use crate::clients::{install_once, run};
use crate::harness::{
    Client, Cluster, Key, Options, StagedChange, assert_holds, free_addresses, wait_until,
};

/// One config for each case.
const DATA_IDS: &str = "good,high,empty,nan,stopped";
const TIMEOUT: Duration = Duration::from_secs(120);

/// Unpacks Debian's package, because installing it would start a server on port 9090.
async fn install() -> PathBuf {
    const BINARY: &str = "usr/bin/prometheus";
    install_once("prometheus", async |directory| {
        let found = [Path::new("/"), &directory].map(|root| root.join(BINARY));
        if let Some(binary) = found.into_iter().find(|binary| binary.exists()) {
            return Ok(binary);
        }
        run(Command::new("apt-get").arg("update")).await?;
        let script = "apt-get download prometheus && dpkg -x prometheus_*.deb . && rm *.deb";
        run(Command::new("sh").args(["-ec", script]).current_dir(&directory)).await?;
        Ok(directory.join(BINARY))
    })
    .await
}

/// Serves each application's error ratio for each config, which depends on the content that it has.
/// With `fills_gaps`, a missing series has a high value instead.
async fn export(listener: TcpListener, apps: Arc<Vec<App>>, fills_gaps: Arc<AtomicBool>) {
    while let Ok((mut stream, _)) = listener.accept().await {
        let mut lines = BufReader::new(&mut stream).lines();
        while lines.next_line().await.is_ok_and(|line| line.is_some_and(|it| !it.is_empty())) {}
        let mut body = String::new();
        for (app, data_id) in
            apps.iter().flat_map(|app| DATA_IDS.split(',').map(move |id| (app, id)))
        {
            let value = match app.content(data_id).as_deref() {
                Some("empty") if !fills_gaps.load(Ordering::Relaxed) => continue,
                Some("high" | "empty") => "0.5",
                Some("nan") => "NaN",
                _ => "0.001",
            };
            let address = &app.address;
            body +=
                &format!("error_ratio{{config=\"{data_id}\",client=\"{address}:80\"}} {value}\n");
        }
        let headers = "Content-Type: text/plain; version=0.0.4\r\nConnection: close";
        drop(
            stream
                .write_all(format!("HTTP/1.1 200 OK\r\n{headers}\r\n\r\n{body}").as_bytes())
                .await,
        );
    }
}

/// Starts Prometheus, and waits until it has scraped `exporter`.
async fn start_prometheus(binary: &Path, home: &Path, exporter: &str) -> (Child, Client) {
    let job = json!({"job_name": "apps", "static_configs": [{"targets": [exporter]}]});
    let settings = json!({"global": {"scrape_interval": "1s"}, "scrape_configs": [job]});
    std::fs::write(home.join("prometheus.yml"), settings.to_string()).unwrap();
    let client = Client::new(free_addresses(1)[0]);
    let mut command = Command::new(binary);
    command.args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"]);
    command.arg(format!("--web.listen-address={}", client.address()));
    let child = command.current_dir(home).stderr(Stdio::null()).kill_on_drop(true).spawn().unwrap();
    wait_until("the first scrape", TIMEOUT, async || {
        let response = client.get_path("/api/v1/query?query=error_ratio").await.ok()?;
        response.text().contains("0.001").then_some(())
    })
    .await;
    (child, client)
}

/// Rolls out the content `name` to the config `name`.
async fn roll_out(client: &Client, name: &str) -> StagedChange {
    let query = format!(r#"error_ratio{{config="{name}",client=~"${{cohort}}:.*"}}"#);
    let strategy = json!({
        "steps": [{"count": 1, "bake": "12s"}, {"percent": 100, "bake": "3s"}],
        "gates": [{"type": "prometheus", "endpoint": "prom", "query": query, "max": 0.01}],
    });
    StagedChange::start(client, &Key::new(name), name, &strategy).await
}

/// Waits until the gate pauses the rollout in its first step, for the reason `code`.
async fn assert_pauses(rollout: &StagedChange, code: &str) {
    let paused = rollout.wait_for_state("paused", TIMEOUT).await;
    let cause = &paused["cause"];
    assert!(cause["code"] == "gate_unknown" && cause["gate"]["code"] == code, "{paused:#}");
    let is_held = |it: &Value| it["state"] == "paused" && it["step"] == 1;
    assert_holds("the pause", Duration::from_secs(4), async || is_held(&rollout.get().await)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "services: installs Prometheus and waits for gates to time out"]
async fn prometheus_gate_rolls_back_bad_values_and_pauses_without_values() {
    let binary = install().await;
    let options = Options::default().stable_leader().with("--rollout-check-interval", "500ms");
    let cluster = Cluster::start_with(3, &options).await;
    cluster.wait_for_feature_level().await;
    let client = cluster.client(0);
    for data_id in DATA_IDS.split(',') {
        client.publish(&Key::new(data_id), "v1").await.acknowledged();
    }
    let mut apps = Vec::new();
    for number in 0..3 {
        let spec = AppSpec { sdk: GO, number, labels: "", data_ids: DATA_IDS };
        let app = App::start(&cluster, spec).await;
        apps.push(app);
    }
    let apps = Arc::new(apps);
    let reached = |content: &str| apps.iter().map(|app| app.times_received(content)).sum::<usize>();
    wait_until("the applications", TIMEOUT, async || (reached("v1") == 15).then_some(())).await;

    let exporter = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (target, fills_gaps) = (exporter.local_addr().unwrap(), Arc::new(AtomicBool::new(false)));
    let mut tasks = JoinSet::new();
    tasks.spawn(export(exporter, Arc::clone(&apps), Arc::clone(&fills_gaps)));
    let home = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let (mut process, prometheus) =
        start_prometheus(&binary, home.path(), &target.to_string()).await;
    let endpoint = json!({"url": format!("http://{}", prometheus.address()), "namespaces": "*"});
    let saved = client.put_json("/quorate/v1/endpoints/prom", &endpoint.to_string()).await.unwrap();
    assert!(saved.status < 300, "{}", saved.text());

    let (good, high) = (roll_out(client, "good").await, roll_out(client, "high").await);
    let (empty, nan) = (roll_out(client, "empty").await, roll_out(client, "nan").await);
    assert_eq!(high.wait_for_rollback("prometheus", TIMEOUT).await["value"], 0.5);
    good.wait_for_state("completed", TIMEOUT).await;
    tokio::join!(assert_pauses(&empty, "no_data"), assert_pauses(&nan, "no_data"));
    fills_gaps.store(true, Ordering::Relaxed);
    empty.wait_for_rollback("prometheus", TIMEOUT).await;

    let stopped = roll_out(client, "stopped").await;
    stopped.wait_for_state("running", TIMEOUT).await;
    process.kill().await.unwrap();
    assert_pauses(&stopped, "request_failed").await;
    assert_eq!(["good", "high", "empty", "nan", "stopped"].map(reached), [3, 1, 1, 1, 1]);
}
