//! Follows the manual's procedure for restarting a load balancer, with providers that use real SDKs.

use std::time::{Duration, Instant};

use tokio::process::Command;

use super::{LoadBalancer, MANUAL};
use crate::clients::{Client, run};
use crate::driven_app::{self, DrivenApp, View};
use crate::harness::{Cluster, READY_TIMEOUT, assert_holds, wait_until, wait_until_eq};
use crate::{cli, enforcing_options};

const PROVIDERS: [Client; 3] = [Client::Java("2.5.1"), Client::Go, Client::Python("3.2.0")];
/// The time after which the manual says to move the clients again.
const EXIT_TIME: Duration = Duration::from_mins(1);
/// Longer than the 65 s for which a moved client's instances stay without a new registration.
const OBSERVATION_TIME: Duration = Duration::from_secs(75);

/// Creates a user with one permission, and returns its API token.
async fn add_user(cluster: &Cluster, name: &str, permission: [&str; 2]) -> String {
    let token = cli(cluster, &["user", "add", name, "--generate"]).await;
    cli(cluster, &["role", "grant", name, permission[0], permission[1]]).await;
    cli(cluster, &["role", "bind", name, name]).await;
    token.trim().to_owned()
}

/// Runs the manual's shell block that moves the clients, with the test's addresses.
async fn move_clients(cluster: &Cluster, token: &str) {
    let mut blocks = MANUAL.split("```sh\n").filter_map(|rest| Some(rest.split_once("```")?.0));
    let mut script = blocks.find(|block| block.contains("reloadCurrent")).unwrap().to_owned();
    for (number, client) in (1..).zip(cluster.clients()) {
        script = script.replace(&format!("node-{number}:8848"), &client.address().to_string());
    }
    let mut shell = Command::new("sh");
    run(shell.args(["-ec", &script]).env("TOKEN", token).env("no_proxy", "*")).await.unwrap();
}

async fn follow_procedure(proxy: &LoadBalancer, cluster: &Cluster, token: &str) {
    let old = proxy.workers();
    proxy.reload();
    wait_until_eq(false, async || proxy.workers().is_subset(&old)).await;
    assert!(!proxy.workers().is_disjoint(&old), "the open connections must keep an old worker");
    // A client can reconnect in the moment in which an old worker still accepts connections.
    for _ in 0..2 {
        move_clients(cluster, token).await;
        let deadline = Instant::now() + EXIT_TIME;
        let has_exited = wait_until("the old workers", 2 * EXIT_TIME, async || {
            let has_exited = proxy.workers().is_disjoint(&old);
            (has_exited || Instant::now() > deadline).then_some(has_exited)
        });
        if has_exited.await {
            return;
        }
    }
    panic!("an old worker is still running");
}

async fn wait_for_view(apps: &[DrivenApp], view: &View) {
    for app in apps {
        let description = format!("{view:?} in {}", app.sdk.name());
        // The Python SDK renews its registrations and subscriptions every 30 s, and can miss a turn.
        wait_until(&description, 3 * READY_TIMEOUT, async || {
            app.view("app").filter(|latest| latest == view)
        })
        .await;
    }
}

async fn check(program: &str) {
    let home = tempfile::tempdir().unwrap();
    let secret = home.path().join("secret");
    std::fs::write(&secret, "0123456789abcdef".repeat(4)).unwrap();
    let options =
        enforcing_options(home.path()).with("--cluster-secret-file", secret.to_str().unwrap());
    let cluster = Cluster::start_with(3, &options.stable_leader()).await;
    let password = add_user(&cluster, "app", ["*:*:*", "rw"]).await;
    let token = add_user(&cluster, "ops", ["cluster/clients", "w"]).await;
    let mut proxy = LoadBalancer::start(program, &cluster).await;
    wait_until_eq(true, || proxy.http.is_ready()).await;

    // The first application connects to the nodes, so it sees the lists while the proxy is down.
    let nodes: Vec<_> = cluster.clients().iter().map(crate::harness::Client::address).collect();
    let login = ["app", password.as_str()];
    let command = driven_app::command(Client::Go).await;
    let mut apps = vec![DrivenApp::spawn(Client::Go, command, &nodes, login)];
    for (port, sdk) in (1..).zip(PROVIDERS) {
        let command = driven_app::command(sdk).await;
        let mut app = DrivenApp::spawn(sdk, command, &[proxy.http.address()], login);
        app.execute(&format!("REGISTER app 127.0.0.1 {port}")).await;
        apps.push(app);
    }
    for app in &mut apps {
        app.execute("SUBSCRIBE app").await;
    }
    let providers = View::from([1, 2, 3]);
    wait_for_view(&apps, &providers).await;
    let earlier: Vec<_> = apps.iter().map(|app| app.views("app").len()).collect();

    follow_procedure(&proxy, &cluster, &token).await;
    let is_complete = async || apps.iter().all(|app| app.view("app").as_ref() == Some(&providers));
    assert_holds("every subscriber has every provider", OBSERVATION_TIME, is_complete).await;
    // A subscriber that had lost its subscription would also keep its list.
    apps[0].execute("REGISTER app 127.0.0.1 4").await;
    wait_for_view(&apps, &View::from([1, 2, 3, 4])).await;
    for (app, earlier) in apps.iter().zip(earlier) {
        let views = app.views("app").split_off(earlier);
        assert!(views.iter().all(|it| it.is_superset(&providers)), "{:?}: {views:?}", app.sdk);
    }

    // The control: without the procedure, the same subscriber loses every provider.
    proxy.stop().await;
    wait_for_view(&apps[..1], &View::from([4])).await;
    proxy.start_again();
    wait_for_view(&apps[..1], &View::from([1, 2, 3, 4])).await;
}

#[tokio::test]
#[ignore = "services: installs HAProxy and three SDKs"]
async fn haproxy_restart_keeps_instances_only_with_procedure() {
    Box::pin(check("haproxy")).await;
}

#[tokio::test]
#[ignore = "services: installs nginx and three SDKs"]
async fn nginx_restart_keeps_instances_only_with_procedure() {
    Box::pin(check("nginx")).await;
}
