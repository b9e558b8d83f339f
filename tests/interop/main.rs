//! Interoperability tests with real Nacos clients and applications. Every client runs the same
//! cases against three nodes, one of which is killed midway. The results are printed as two tables,
//! for config and for naming.
//!
//! Every test installs third-party software, so none is in the default suite. The `clients` tier uses
//! the Java 2.x client, and `all-clients` uses the others.

#![cfg(test)]

mod ai_registry;
mod clients;
mod driven_app;
mod endpoint;
mod frameworks;
mod gitops;
#[path = "../harness/harness.rs"]
mod harness;
mod java_properties;
#[path = "../cluster/config/by_key/files.rs"]
#[expect(dead_code, reason = "the cluster tests use the rest")]
mod key_files;
mod kubernetes;
mod ldap;
mod load_balancers;
mod mariadb_migration;
mod matrix;
mod naming;
mod nginx;
mod on_call;
#[path = "../cluster/client_failover/peer_links.rs"]
#[expect(dead_code, reason = "the cluster tests use the rest")]
mod peer_links;
mod reconnects;
mod rejected_reads;
mod rollouts;
mod service_discovery_apps;
mod spring;
mod spring_loaders;
mod spring_precedence;
mod spring_profiles;
mod spring_reach;
mod teams;
mod webhooks;

use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio::task::JoinSet;

use crate::clients::{Client, Suite};
use crate::harness::{Cluster, InitCluster, Options, quorate, wait_until};
use serde_json::{Value, json};

/// Timeout for a whole client script. Its own timeouts are shorter.
const RUN_TIMEOUT: Duration = Duration::from_secs(240);
/// Timeout for a JVM client to start and log in on a busy machine.
const JVM_START_TIMEOUT: Duration = Duration::from_secs(120);

/// Starts a cluster of `nodes` nodes, runs a client program against it and returns its output
/// lines.
async fn run_with_new_cluster(name: &str, command: Command, nodes: usize) -> Vec<String> {
    let mut cluster = Cluster::start(nodes).await;
    let output = run_client(name, command, &mut cluster).await;
    // The caller reports a failed case only after the nodes and their logs are gone.
    if output.iter().any(|line| line.starts_with("FAIL")) {
        cluster.nodes().iter().for_each(|node| println!("---- {}\n{}", node.peer(), node.log()));
    }
    if !cluster.nodes()[0].is_running() {
        cluster.node(0).start();
        cluster.wait_ready().await;
    }
    cluster.wait_converged().await;
    output
}

/// Runs a client program with the addresses of all nodes.
async fn run_client(name: &str, command: Command, cluster: &mut Cluster) -> Vec<String> {
    let nodes: Vec<_> = cluster.clients().iter().map(|it| it.address().to_string()).collect();
    run_client_at(name, command, &nodes, || cluster.node(0).kill()).await
}

/// Runs a client program with these addresses and returns its output, one line per case. When the
/// program prints KILL, this calls `kill` and writes a line to the program's standard input to let
/// it continue.
async fn run_client_at(
    name: &str,
    mut command: Command,
    addresses: &[String],
    mut kill: impl FnMut(),
) -> Vec<String> {
    let home = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    // Clients store caches and logs in these directories.
    command.env("HOME", home.path()).current_dir(home.path());
    command.args(addresses);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true);
    let mut child = command.spawn().expect("the client starts");
    let mut input = child.stdin.take().expect("piped");
    let mut lines = BufReader::new(child.stdout.take().expect("piped")).lines();
    let mut output = Vec::new();
    let read_output = async {
        while let Some(line) = lines.next_line().await.expect("text") {
            if line == "KILL" {
                kill();
                input.write_all(b"\n").await.expect("a client that reads");
            } else {
                println!("{name}: {line}");
                output.push(line);
            }
        }
        child.wait().await.expect("a child")
    };
    let result = tokio::time::timeout(RUN_TIMEOUT, read_output).await;
    match result {
        Ok(status) if status.success() => {}
        Ok(status) => output.push(format!("FAIL {status}")),
        Err(_) => output.push(format!("FAIL timed out after {RUN_TIMEOUT:?}")),
    }
    output
}

fn assert_no_failure(name: &str, output: &[String]) {
    assert!(!output.iter().any(|line| line.starts_with("FAIL")), "{name}: {output:#?}");
}

/// Runs a client's cases against `nodes` nodes. One node is killed if there are several.
async fn check(client: Client, suite: Suite, nodes: usize) {
    let name = client.name();
    let command = client.command(suite).await;
    let output = run_with_new_cluster(&name, command, nodes).await;
    matrix::record(&name, suite, &output, nodes > 1);
    assert_no_failure(&name, &output);
}

#[tokio::test]
#[ignore = "all-clients: additional client version"]
async fn java_1_client_passes_config_cases() {
    check(Client::Java("1.4.8"), Suite::Config, 3).await;
}

#[tokio::test]
#[ignore = "clients: downloads the client"]
async fn java_2_client_passes_config_cases() {
    check(Client::Java("2.5.1"), Suite::Config, 3).await;
}

#[tokio::test]
#[ignore = "all-clients: additional client version"]
async fn java_3_client_passes_config_cases() {
    check(Client::Java("3.2.1-2026.03.30"), Suite::Config, 3).await;
}

#[tokio::test]
#[ignore = "all-clients: additional client version"]
async fn newest_java_client_passes_config_cases() {
    check(Client::Java("3.2.1"), Suite::Config, 3).await;
}

#[tokio::test]
#[ignore = "all-clients: downloads the client"]
async fn python_1_client_passes_config_cases() {
    check(Client::Python("1.0.0"), Suite::Config, 3).await;
}

#[tokio::test]
#[ignore = "all-clients: additional client version"]
async fn python_2_client_passes_config_cases() {
    check(Client::Python("2.0.11"), Suite::Config, 3).await;
}

#[tokio::test]
#[ignore = "all-clients: additional client version"]
async fn python_3_client_passes_config_cases() {
    check(Client::Python("3.2.0"), Suite::Config, 3).await;
}

#[tokio::test]
#[ignore = "all-clients: additional client version"]
async fn go_client_passes_config_cases() {
    check(Client::Go, Suite::Config, 3).await;
}

#[tokio::test]
#[ignore = "all-clients: additional client version"]
async fn rust_client_passes_config_cases() {
    check(Client::Rust, Suite::Config, 3).await;
}

#[tokio::test]
#[ignore = "all-clients: additional client version"]
async fn node_client_passes_config_cases() {
    check(Client::Node, Suite::Config, 3).await;
}

/// Runs a CLI command on the first node, as its local administrator.
async fn cli(cluster: &Cluster, args: &[&str]) -> String {
    let server = format!("http://{}", cluster.client(0).address());
    let data = cluster.nodes()[0].data_dir();
    let connect_args = ["--server", &server, "--data-dir", data.to_str().unwrap()];
    quorate(&[args, &connect_args].concat()).await.expect_success()
}

/// Returns options that enforce authorization, with the clients' default password for the
/// administrator.
fn enforcing_options(home: &Path) -> Options {
    let password = home.join("password");
    std::fs::write(&password, "nacos").unwrap();
    Options::default()
        .with("--auth", "enforce")
        .with("--first-password-file", password.to_str().unwrap())
}

/// Runs each client against one node that enforces authorization, with an API token as its
/// password.
/// Check 55 in tests/cluster/README.md.
async fn check_with_authorization(suite: Suite) {
    let home = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let options = enforcing_options(home.path());
    for client in AUTHENTICATING_CLIENTS {
        let name = client.name();
        let mut command = client.command(suite).await;
        let mut cluster = Cluster::start_with(1, &options).await;
        let (address, data) = (cluster.client(0).address(), cluster.nodes()[0].data_dir());
        let (server, data) = (format!("http://{address}"), data.to_str().unwrap());
        let connect_args = ["--server", &server, "--data-dir", data];
        let run =
            async |args: &[&str]| quorate(&[args, &connect_args].concat()).await.expect_success();
        let token = run(&["user", "add", "app", "--generate"]).await;
        run(&["role", "grant", "apps", "*:*:*", "rw"]).await;
        run(&["role", "bind", "apps", "app"]).await;
        let token = token.trim();
        command.env("CLIENT_USER", "app").env("CLIENT_PASSWORD", token);
        let output = run_client(&name, command, &mut cluster).await;
        assert_no_failure(&name, &output);
        let read = "/nacos/v1/cs/configs?dataId=a&group=b";
        let status = async |path: &str| cluster.client(0).get_path(path).await.unwrap().status;
        assert_eq!(status(read).await, 403, "authorization must be enforced");
        let with_token = format!("{read}&username=app&password={token}");
        assert_eq!(status(&with_token).await, 404, "the token must be accepted");
        run(&["token", "revoke", token.split('_').nth(1).unwrap()]).await;
        assert_eq!(status(&with_token).await, 403, "the revoked token must be rejected");
    }
}

/// The clients that are tested with authentication.
const AUTHENTICATING_CLIENTS: [Client; 10] = [
    Client::Java("1.4.8"),
    Client::Java("2.5.1"),
    Client::Java("3.2.1-2026.03.30"),
    Client::Java("3.2.1"),
    Client::Python("1.0.0"),
    Client::Python("2.0.11"),
    Client::Python("3.2.0"),
    Client::Go,
    Client::Rust,
    Client::Node,
];

#[tokio::test]
#[ignore = "all-clients: all clients"]
async fn all_clients_pass_config_cases_with_authorization() {
    check_with_authorization(Suite::Config).await;
}

#[tokio::test]
#[ignore = "all-clients: all clients"]
async fn all_clients_pass_naming_cases_with_authorization() {
    check_with_authorization(Suite::Naming).await;
}

/// Binds an HTTP port and the gRPC port that an SDK derives from it by adding 1000.
async fn bind_sdk_ports() -> (TcpListener, TcpListener) {
    loop {
        let http = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let Some(port) = http.local_addr().unwrap().port().checked_add(1000) else { continue };
        if let Ok(grpc) = TcpListener::bind(("127.0.0.1", port)).await {
            return (http, grpc);
        }
    }
}

async fn forward(listener: TcpListener, to: SocketAddr) {
    let mut connections = JoinSet::new();
    while let Ok((mut from, _)) = listener.accept().await {
        connections.spawn(async move {
            let mut stream = TcpStream::connect(to).await.unwrap();
            // Either side may close first.
            drop(tokio::io::copy_bidirectional(&mut from, &mut stream).await);
        });
    }
}

/// Runs a client against the three nodes of `quorate init`. It verifies their certificates, logs in
/// over HTTP and uses gRPC for everything else.
async fn check_tls(client: Client) {
    let name = format!("{} over TLS", client.name());
    let mut command = client.command(Suite::Config).await;
    let mut cluster = InitCluster::start().await;
    let password = cluster.cli(&["user", "add", "app", "--generate"]).await.expect_success();
    cluster.cli(&["role", "grant", "apps", "*:*:*", "rw"]).await.expect_success();
    cluster.cli(&["role", "bind", "apps", "app"]).await.expect_success();
    command.env("CLIENT_USER", "app").env("CLIENT_PASSWORD", password.trim());
    let ca = cluster.directory().join("ca.pem").display().to_string();
    let flags = format!(
        "-Dnacos.remote.client.rpc.tls.enable=true -Dnacos.remote.client.rpc.tls.trustAll=false \
         -Dnacos.remote.client.rpc.tls.trustCollectionChainPath='file:{ca}' -Dtls.enable=true \
         -Dtls.client.authServer=true -Dtls.client.trustCertPath='{ca}'"
    );
    command.env("JAVA_TOOL_OPTIONS", flags).env("TLS_DIR", cluster.directory());
    let servers = [0, 1, 2].map(|index| cluster.url(index));
    let before = tls_connections(&cluster).await;
    let output = run_client_at(&name, command, &servers, || cluster.kill(0)).await;
    assert_no_failure(&name, &output);
    // A node also accepts plaintext from its own host.
    assert!(tls_connections(&cluster).await > before + 1.0, "{name} did not use TLS");
}

/// Counts the TLS connections of the two nodes that are not killed.
async fn tls_connections(cluster: &InitCluster) -> f64 {
    let mut count = 0.0;
    for address in &cluster.addresses[1..3] {
        let node = harness::Client::new(*address);
        count += node.metric("quorate_tls_connections_total").await.unwrap();
    }
    count
}

#[tokio::test]
#[ignore = "clients: downloads the client"]
async fn java_2_client_passes_config_cases_over_tls() {
    check_tls(Client::Java("2.5.1")).await;
}

#[tokio::test]
#[ignore = "all-clients: additional client version"]
async fn go_client_passes_config_cases_over_tls() {
    check_tls(Client::Go).await;
}

#[tokio::test]
#[ignore = "all-clients: additional client version"]
async fn python_2_client_passes_config_cases_over_tls() {
    check_tls(Client::Python("2.0.11")).await;
}

#[tokio::test]
#[ignore = "all-clients: additional client version"]
async fn python_3_client_passes_config_cases_over_tls() {
    check_tls(Client::Python("3.2.0")).await;
}

/// Lifetime of a login token. The Java client checks every 5 s whether 90% of it has elapsed.
const TOKEN_TTL: &str = "100s";

/// Clients reuse their login token until it expires, and some do not log in again after a denial.
/// Rotating the signing key must not interrupt them.
/// Check 41 in tests/cluster/README.md.
#[tokio::test]
#[ignore = "all-clients: runs for two token lifetimes"]
async fn clients_keep_working_after_signing_key_rotation() {
    let home = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let options = enforcing_options(home.path()).with("--token-ttl", TOKEN_TTL);
    let cluster = Cluster::start_with(1, &options).await;
    let (address, data) = (cluster.client(0).address().to_string(), cluster.nodes()[0].data_dir());
    let mut running = Vec::new();
    for (client, key) in [
        (Client::Java("2.5.1"), "lasting-java"),
        (Client::Python("2.0.11"), "lasting-python"),
        (Client::Go, "lasting-go"),
    ] {
        let mut command = client.command(Suite::Config).await;
        let client_home = home.path().join(key);
        std::fs::create_dir(&client_home).unwrap();
        command
            .arg(&address)
            .env("DURATION_SECONDS", "260")
            .env("HOME", &client_home)
            .current_dir(&client_home);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
        let child = command.kill_on_drop(true).spawn().expect("the client starts");
        running.push((client.name(), child));
        let path = "/nacos/v1/auth/users/login?username=nacos&password=nacos";
        let login = cluster.client(0).call("POST", path).await.unwrap();
        let token = login.header("authorization").unwrap();
        let path = format!("/nacos/v1/cs/configs?dataId={key}&group=interop");
        wait_until("the client's first publish", JVM_START_TIMEOUT, async || {
            let headers = [("Authorization", token)];
            let read = cluster.client(0).get_with(&path, &headers).await.unwrap();
            (read.status == 200).then_some(())
        })
        .await;
    }
    let (server, data) = (format!("http://{address}"), data.to_str().unwrap());
    let connect_args = ["--server", &server, "--data-dir", data];
    quorate(&[&["auth", "rotate-keys"], &connect_args[..]].concat()).await.expect_success();
    for (name, child) in running {
        let result = child.wait_with_output().await.unwrap();
        let output = String::from_utf8_lossy(&result.stdout);
        assert!(result.status.success() && !output.contains("FAIL"), "{name}: {output}");
    }
    let denials = quorate(&[&["audit", "--refused", "--json"], &connect_args[..]].concat())
        .await
        .expect_success();
    let denials: Value = serde_json::from_str(&denials).unwrap();
    assert_eq!(denials["records"], json!([]));
}
