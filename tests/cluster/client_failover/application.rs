//! Applications that listen to one config and register one instance. They switch servers as the
//! Python SDKs do: only after an error, and never because of a `ConnectResetRequest`.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::harness::{
    Client, Cluster, GrpcClient, Key, ListenEntry, READY_TIMEOUT, ReadConsistency, wait_until,
    within,
};

pub(super) const LIST: &str = "/nacos/v1/ns/instance/list?serviceName=app";
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Delay before a gRPC client registers. Without a grace period, its instance is missing meanwhile.
const REGISTER_DELAY: Duration = Duration::from_secs(1);

pub(super) fn key() -> Key {
    Key::new("app")
}

pub(super) async fn publish(client: &Client, content: &str) {
    wait_until("an acknowledged write", READY_TIMEOUT, async || {
        client.publish(&key(), content).await.is_acknowledged().then_some(())
    })
    .await;
}

/// Returns the ports of the applications that a node lists.
pub(super) async fn listed(client: &Client) -> BTreeSet<u64> {
    let list: Value = serde_json::from_slice(&client.get_path(LIST).await.unwrap().body).unwrap();
    list["hosts"].as_array().unwrap().iter().map(|host| host["port"].as_u64().unwrap()).collect()
}

/// Waits until all nodes list `count` instances. Then runs `work`, and asserts meanwhile that all
/// nodes keep listing them.
pub(super) async fn keeping_instances(cluster: &Cluster, count: usize, work: impl Future) {
    let mut ports = BTreeSet::new();
    for client in cluster.clients() {
        let all = async || Some(listed(&client).await).filter(|ports| ports.len() == count);
        ports = wait_until("all instances", READY_TIMEOUT, all).await;
    }
    let check = async {
        for (node, client) in cluster.clients().iter().enumerate().cycle() {
            let listed = listed(client).await;
            assert!(listed.is_superset(&ports), "node {node} lists only {listed:?}");
            sleep(RETRY_DELAY).await;
        }
    };
    tokio::select! {
        _ = Box::pin(work) => {}
        () = check => {}
    }
}

/// The observations of an application.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Observed {
    pub(super) config: Option<String>,
    /// The node that last accepted the registration or a heartbeat.
    pub(super) node: Option<usize>,
    pub(super) connects: usize,
}

pub(super) struct Application {
    observed: watch::Sender<Observed>,
    tasks: JoinSet<()>,
}

impl Application {
    fn new() -> Self {
        Self { observed: watch::Sender::default(), tasks: JoinSet::new() }
    }

    /// Starts a gRPC application that tries `nodes` in a cycle.
    pub(super) fn grpc(cluster: &Cluster, nodes: &[usize], port: u16) -> Self {
        let servers: Vec<_> = nodes.iter().map(|at| (*at, cluster.nodes()[*at].grpc())).collect();
        let mut app = Self::new();
        let observed = app.observed.clone();
        app.tasks.spawn(async move {
            for server in servers.into_iter().cycle() {
                drop(use_connection(server, port, &observed).await);
                observed.send_modify(|it| it.node = None);
                sleep(RETRY_DELAY).await;
            }
        });
        app
    }

    /// Starts an HTTP application that tries `nodes` in a cycle.
    pub(super) fn http(cluster: &Cluster, nodes: &[usize], port: u16) -> Self {
        let servers: Vec<_> = nodes.iter().map(|at| (*at, cluster.client(*at).clone())).collect();
        let mut app = Self::new();
        let (observed, all) = (app.observed.clone(), servers.clone());
        app.tasks.spawn(async move {
            for (_, client) in all.into_iter().cycle() {
                while poll(&client, &observed).await.is_ok() {}
                sleep(RETRY_DELAY).await;
            }
        });
        let observed = app.observed.clone();
        app.tasks.spawn(async move {
            let instance = format!("serviceName=app&ip=127.0.0.1&port={port}");
            servers[0].1.call("POST", &format!("/nacos/v1/ns/instance?{instance}")).await.unwrap();
            let beat = format!("/nacos/v1/ns/instance/beat?{instance}");
            for (node, client) in servers.into_iter().cycle() {
                while client.call("PUT", &beat).await.is_ok_and(|it| it.status == 200) {
                    observed.send_modify(|it| it.node = Some(node));
                    sleep(Duration::from_secs(2)).await;
                }
                observed.send_modify(|it| it.node = None);
                sleep(RETRY_DELAY).await;
            }
        });
        app
    }

    pub(super) fn observed(&self) -> Observed {
        self.observed.borrow().clone()
    }

    pub(super) async fn wait_for(&self, what: &str, condition: impl Fn(&Observed) -> bool) {
        let mut observed = self.observed.subscribe();
        drop(within(what, READY_TIMEOUT, observed.wait_for(condition)).await.unwrap());
    }

    pub(super) async fn wait_for_config(&self, content: &str) {
        let what = format!("the config {content:?}");
        self.wait_for(&what, |it| it.config.as_deref() == Some(content)).await;
    }
}

fn listen_entry(observed: &watch::Sender<Observed>) -> ListenEntry {
    let config = observed.borrow().config.clone();
    config.map_or_else(|| ListenEntry::absent(&key()), |it| ListenEntry::new(&key(), &it))
}

async fn poll(client: &Client, observed: &watch::Sender<Observed>) -> Result<()> {
    let response = client.poll(&[listen_entry(observed)], Duration::from_secs(120)).await?;
    ensure!(response.status == 200);
    let response = client.get(&key(), ReadConsistency::Local).await?;
    ensure!(response.status == 200);
    observed.send_modify(|it| it.config = Some(response.text().to_owned()));
    Ok(())
}

async fn use_connection(
    (node, address): (usize, SocketAddr),
    port: u16,
    observed: &watch::Sender<Observed>,
) -> Result<()> {
    let mut client = GrpcClient::set_up(address).await?;
    observed.send_modify(|it| it.connects += 1);
    sleep(REGISTER_DELAY).await;
    let body = json!({"namespace": "public", "groupName": "DEFAULT_GROUP", "serviceName": "app",
        "type": "registerInstance", "instance": {"ip": "127.0.0.1", "port": port}});
    ensure!(client.request("InstanceRequest", &body).await?.is_success());
    observed.send_modify(|it| it.node = Some(node));
    loop {
        let ListenEntry(key, md5) = listen_entry(observed);
        if client.listen(&[(&key, &md5.unwrap_or_default())]).await?.is_empty() {
            client.next_push("ConfigChangeNotifyRequest").await?;
        }
        let config = client.query(&key).await?;
        observed.send_modify(|it| it.config = config);
    }
}
