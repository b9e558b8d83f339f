//! Stages the incidents of docs/operations/troubleshooting.md with real SDKs on three nodes that
//! enforce access control, and checks the CLI's answers.
//!
//! An application's arguments are the server, the namespace, and requests of the form
//! `ACTION/GROUP/NAME`. The actions are `read`, `listen`, `subscribe` and `register`. It reports
//! `CLIENT_IP` as its address, and exits when a config changes to `exit`.

use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;

use regex::Regex;
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::clients::{Client, java, java_client, python, sources};
use crate::harness::{Cluster, CommandOutput, quorate_with};
use crate::{JVM_START_TIMEOUT, bind_sdk_ports, enforcing_options, forward};

/// Each attempt starts a process, which competes with the applications for the CPU.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A cluster whose applications use one SDK. They connect to nodes 1 and 2, and the CLI to node 0.
struct Site {
    cluster: Cluster,
    sdk: Client,
    home: TempDir,
}

/// The credentials and the address of one process of an application.
struct Deployment<'a> {
    user: &'a str,
    password: &'a str,
    ip: &'a str,
}

impl Site {
    async fn start(sdk: Client) -> Self {
        let home = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let secret = home.path().join("secret");
        std::fs::write(&secret, "a secret of all nodes").unwrap();
        let options = enforcing_options(home.path())
            .stable_leader()
            .with("--cluster-secret-file", secret.to_str().unwrap());
        let site = Self { cluster: Cluster::start_with(3, &options).await, sdk, home };
        for command in [
            "namespace create prod --name Production",
            "role grant apps *:G:* rw",
            "role grant apps prod:payments:naming/* rw",
        ] {
            site.run(command).await.expect_success();
        }
        for name in ["G/vets.yml", "G/startup.yml", "G/unread.yml", "payments/db.yml"] {
            site.publish(name, "v1").await;
        }
        site
    }

    async fn publish(&self, name: &str, content: &str) {
        self.run_with_input(&format!("config publish prod/{name}"), content).await.expect_success();
    }

    async fn run(&self, command: &str) -> CommandOutput {
        self.run_with_input(command, "").await
    }

    async fn run_with_input(&self, command: &str, input: &str) -> CommandOutput {
        let (server, data) =
            (format!("http://{}", self.node(0)), self.cluster.nodes()[0].data_dir());
        let mut args: Vec<&str> = command.split(' ').collect();
        args.extend(["--server", &server, "--data-dir", data.to_str().unwrap()]);
        quorate_with(&args, &[], input).await
    }

    fn node(&self, index: usize) -> SocketAddr {
        self.cluster.client(index).address()
    }

    /// Waits until the output has each expectation in one line, and returns it. `*` separates the
    /// parts of an expectation.
    async fn expect(&self, command: &str, expected: &[&str]) -> String {
        let deadline = Instant::now() + JVM_START_TIMEOUT;
        loop {
            let output = self.run(command).await;
            let text = output.stdout + &output.stderr;
            let is_found =
                |parts: &str| text.lines().any(|line| parts.split('*').all(|it| line.contains(it)));
            let Some(missing) = expected.iter().find(|parts| !is_found(parts)) else {
                println!("$ quorate {command}\n{text}");
                return text;
            };
            assert!(Instant::now() < deadline, "`{command}` lacks {missing:?}:\n{text}");
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Starts an application with its own user. Dropping the result kills it.
    async fn start_app(&self, name: &str, ip: &str, server: SocketAddr, args: &str) -> Child {
        let password = self.run(&format!("user add {name} --generate")).await.expect_success();
        self.run(&format!("role bind apps {name}")).await.expect_success();
        let deployment = Deployment { user: name, password: password.trim(), ip };
        self.deploy(deployment, server, args).await
    }

    async fn deploy(&self, deployment: Deployment<'_>, server: SocketAddr, args: &str) -> Child {
        let Deployment { user, password, ip } = deployment;
        let mut command;
        match self.sdk {
            Client::Java(version) => {
                command = java(&java_client(version).await);
                command.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]);
                command.arg(format!("-Dcom.alibaba.nacos.client.local.ip={ip}")).arg("OnCallApp");
            }
            Client::Python(version) => {
                command = Command::new(python(version).await);
                command.arg("-B").arg(sources().join("python3_on_call_app.py"));
            }
            Client::Go | Client::Rust | Client::Node => unreachable!("no such application"),
        }
        let home = self.home.path().join(ip);
        std::fs::create_dir(&home).unwrap();
        command.arg(server.to_string()).args(args.split(' ')).env("HOME", &home).current_dir(&home);
        command.env("CLIENT_IP", ip).env("CLIENT_USER", user).env("CLIENT_PASSWORD", password);
        command.stdin(Stdio::null()).kill_on_drop(true).spawn().expect("the application starts")
    }
}

async fn check_incidents(sdk: Client, version: &str) {
    let site = Site::start(sdk).await;
    let requests = "prod read/G/startup.yml listen/G/vets.yml register/G/vets";
    let _vets = site.start_app("vets", "127.0.4.1", site.node(1), requests).await;
    let requests = "prod register/payments/ledger subscribe/G/vets";
    let _ledger = site.start_app("ledger", "127.0.4.2", site.node(2), requests).await;

    site.expect("service subscribers prod/G/vets", &["ledger*127.0.4.2"]).await;
    site.expect("config readers prod/G/startup.yml", &["vets*127.0.4.1"]).await;
    let unused = site.expect("config list -n prod --unused 30d --force", &["unread.yml"]).await;
    assert!(!unused.contains("startup.yml"), "{unused}");
    site.expect(&format!("client list --sdk {version}"), &["127.0.4.1", "127.0.4.2"]).await;
    site.expect("client show 127.0.4.1", &["vets.yml", version]).await;
    site.expect("doctor", &["No problems found."]).await;

    check_client_mistakes(&site).await;

    site.publish("G/vets.yml", "exit").await;
    site.expect("service events prod/G/vets", &["127.0.4.1:80*connection closed", "vets.yml"])
        .await;
    site.expect("doctor", &["prod/G/vets is down", "connection closed"]).await;
    site.expect("client show 127.0.4.2", &["vets*DOWN"]).await;
}

async fn check_client_mistakes(site: &Site) {
    // The gRPC port of this proxy never responds.
    let ((http, _grpc), mut tasks) = (bind_sdk_ports().await, JoinSet::new());
    let proxy = http.local_addr().unwrap();
    tasks.spawn(forward(http, site.node(1)));
    let _blocked = site.start_app("firewalled", "127.0.4.3", proxy, "prod listen/G/vets.yml").await;
    let requests = "prod listen/G/vets.yaml subscribe/G/ledger listen/payments/db.yml";
    let _web = site.start_app("web", "127.0.4.4", site.node(1), requests).await;
    let requests = "Production listen/G/vets.yml subscribe/G/vets";
    let _batch = site.start_app("batch", "127.0.4.5", site.node(2), requests).await;

    let (data_id, group) = ("vets.yaml*vets.yml", "ledger*payments");
    let (namespace, denied) = ("Production/G/vets*prod", "prod:payments:config/db.yml");
    site.expect("client show 127.0.4.4", &[data_id, group, denied]).await;
    site.expect("client show 127.0.4.5", &["config*MISSING*prod", "service*MISSING*prod"]).await;
    site.expect("client show firewalled", &["blocked"]).await;
    let problems =
        ["vets.yaml", "G/ledger", namespace, denied, "firewalled*client_never_connected"];
    site.expect("doctor", &problems).await;
}

#[tokio::test]
#[ignore = "applications: runs five Java applications"]
async fn cli_explains_incidents_of_java_applications() {
    check_incidents(Client::Java("2.5.1"), "2.5.1").await;
}

#[tokio::test]
#[ignore = "applications: runs five Python applications"]
async fn cli_explains_incidents_of_python_applications() {
    check_incidents(Client::Python("3.2.0"), "3.2.0").await;
}

/// Returns the arguments of the `user password` commands in a page of the manual.
fn password_commands(page: &str) -> Vec<String> {
    let text = std::fs::read_to_string(sources().join("../../docs").join(page)).unwrap();
    let command = Regex::new(r"quorate (user password orders[^`)\n]*)").unwrap();
    command.captures_iter(&text).map(|found| found[1].to_owned()).collect()
}

#[tokio::test]
#[ignore = "clients: downloads the client"]
async fn documented_password_change_keeps_application_registered() {
    let [routine, leaked] = &password_commands("security/authentication.md")[..] else {
        panic!("the manual has one command for a routine change, and one for a leak");
    };
    let secure = std::fs::read_to_string(sources().join("../../docs/getting-started/secure.md"));
    assert!(secure.unwrap().contains(&routine.replace("orders", "shop.orders.prod")));
    let site = Site::start(Client::Java("2.5.1")).await;
    let requests = "prod listen/G/vets.yml register/G/orders";
    let old = site.start_app("orders", "127.0.4.1", site.node(1), requests).await;
    site.expect("service instances prod/G/orders", &["127.0.4.1"]).await;

    let password = site.run(routine).await.expect_success();
    let deployment = Deployment { user: "orders", password: password.trim(), ip: "127.0.4.2" };
    let _new = site.deploy(deployment, site.node(2), requests).await;
    site.expect("service instances prod/G/orders", &["127.0.4.1", "127.0.4.2"]).await;
    site.publish("G/vets.yml", "v2").await;
    site.expect("client list --user orders", &["127.0.4.1*connected", "127.0.4.2*connected"]).await;
    let events = site.expect("service events prod/G/orders", &["127.0.4.2"]).await;
    assert!(!events.contains("removed"), "{events}");
    drop(old);
    site.expect("service events prod/G/orders", &["127.0.4.1*connection closed"]).await;

    let warning = site.run(leaked).await.stderr;
    assert!(warning.contains("1 connected client and 1 instance "), "{warning}");
    site.expect("service events prod/G/orders", &["127.0.4.2*credential*revoked"]).await;
    site.expect("doctor", &["No instance is left*revoked", "credential of user orders"]).await;
    site.expect("client show orders", &["credential revoked at", "orders*registers*DENIED"]).await;
}
