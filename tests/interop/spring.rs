//! A Spring Boot application, configured with the README's snippet, registers itself and loads its
//! configuration: at startup, after a change, and after a node is killed.

use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, BufReader};

use super::clients::{compile, java};
use super::harness::{Client, Cluster, Key, wait_until};

/// Timeout for the JVM application to start on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(90);
/// Timeout for a change to reach the application.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(30);

fn key() -> Key {
    Key { data_id: "app.yaml".to_owned(), group: "DEFAULT_GROUP".to_owned() }
}

/// Returns the README's `application.properties` with the given server list.
fn readme_properties(servers: &str) -> String {
    let (_, rest) = include_str!("../../README.md").split_once("```properties\n").unwrap();
    let (snippet, _) = rest.split_once("```").unwrap();
    // The config client and the discovery client must both get an explicit address, or they would
    // contact the default one.
    assert_eq!(snippet.matches("server-addr=127.0.0.1:8848").count(), 2, "{snippet}");
    snippet.replace("127.0.0.1:8848", servers)
}

async fn wait_for_greeting(app: &Client, expected: &str) {
    let response = async || {
        let response = app.get_path("/greeting").await.ok()?;
        (response.status == 200 && response.text() == expected).then_some(())
    };
    wait_until(expected, REFRESH_TIMEOUT, response).await;
}

#[tokio::test]
#[ignore = "applications: builds a Java application"]
async fn spring_boot_application_registers_and_refreshes_config() {
    let class_path = compile("spring", "spring", &[]).await;
    let mut cluster = Cluster::start(3).await;
    let content = "greeting: hello\nlimits:\n  max: 3\n";
    cluster.client(1).publish(&key(), content).await.acknowledged();
    cluster.wait_converged().await;
    let servers: Vec<String> =
        cluster.clients().iter().map(|client| client.address().to_string()).collect();
    let home = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let mut command = java(&class_path);
    command.arg("app.App").arg("--server.address=127.0.0.1").arg("--server.port=0");
    command.arg("--spring.cloud.nacos.discovery.ip=127.0.0.1");
    let properties = readme_properties(&servers.join(","));
    std::fs::write(home.path().join("application.properties"), properties).unwrap();
    command.current_dir(home.path()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut child = command.kill_on_drop(true).spawn().expect("Java starts");
    let mut lines = BufReader::new(child.stdout.take().expect("piped")).lines();
    let mut output = Vec::new();
    let started = async {
        while let Some(line) = lines.next_line().await.expect("text") {
            let port = line.split("Tomcat started on port ").nth(1);
            output.push(line.clone());
            if let Some(port) = port.and_then(|rest| rest.split(' ').next()) {
                return port.parse::<u16>().expect("a port");
            }
        }
        panic!("the application exited");
    };
    let port = tokio::time::timeout(START_TIMEOUT, started).await;
    let port = port.unwrap_or_else(|_| panic!("the application did not start: {output:#?}"));
    // Drain the remaining output so that a full pipe does not block the application.
    let rest = async { while let Ok(Some(_)) = lines.next_line().await {} };
    let app = Client::new(([127, 0, 0, 1], port).into());
    let body = async {
        wait_for_greeting(&app, "hello 3").await;
        println!("spring: properties at the start: ok");
        let registered = async || {
            let path = "/nacos/v1/ns/instance/list?serviceName=orders";
            let list = cluster.client(2).get_path(path).await.ok()?;
            list.text().contains(&format!("\"port\":{port}")).then_some(())
        };
        wait_until("the application to register", REFRESH_TIMEOUT, registered).await;
        let content = "greeting: hi\nlimits:\n  max: 4\n";
        cluster.client(0).publish(&key(), content).await.acknowledged();
        wait_for_greeting(&app, "hi 4").await;
        println!("spring: refreshed after a change: ok");
        cluster.node(0).kill();
        let content = "greeting: hey\nlimits:\n  max: 5\n";
        let published = async || {
            cluster.client(1).publish(&key(), content).await.is_acknowledged().then_some(())
        };
        wait_until("a publish", REFRESH_TIMEOUT, published).await;
        wait_for_greeting(&app, "hey 5").await;
        println!("spring: refreshed with a node killed: ok");
    };
    tokio::select! {
        () = body => {}
        () = async { rest.await; std::future::pending::<()>().await } => {}
    }
}
