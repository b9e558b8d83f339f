//! Simulated pods, which listen to a config over gRPC and register an instance.

use std::cell::Cell;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_core::content::Md5;
use serde_json::{Value, json};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

use super::apps::{TIMEOUT, connect};
use crate::harness::{Cluster, GrpcClient, Key, StagedChange, wait_until_eq, within};

/// The content on which a pod of the service `pay` exits.
pub(super) const FATAL: &str = "fatal";

/// A running pod. Dropping it closes its connection.
pub(super) struct Pod {
    pub(super) ip: String,
    pub(super) content: watch::Receiver<String>,
    deregistration: Arc<Notify>,
    task: JoinSet<()>,
}

impl Pod {
    /// Starts a pod whose instance is at `address`, and waits until the node lists that instance.
    pub(super) async fn start(
        cluster: &Cluster,
        key: &Key,
        service: &str,
        address: SocketAddr,
    ) -> Self {
        let (ip, key) = (address.ip().to_string(), key.clone());
        let mut client =
            connect(cluster.nodes()[0].grpc(), &ip, json!({"AppName": "unknown"})).await;
        let instance = json!({"ip": ip, "port": address.port(), "weight": 1, "healthy": true, "enabled": true, "ephemeral": true});
        let group = &key.data_id;
        let mut body = json!({"type": "registerInstance", "namespace": "public", "groupName": group, "serviceName": service, "instance": instance});
        assert!(client.request("InstanceRequest", &body).await.unwrap().is_success());
        let path = format!("/nacos/v1/ns/instance/list?groupName={group}&serviceName={service}");
        let id = format!("{ip}#{}#", address.port());
        let is_listed =
            async || cluster.client(0).get_path(&path).await.unwrap().text().contains(&id);
        wait_until_eq(true, is_listed).await;
        let (sender, content) = watch::channel(read_and_listen(&mut client, &key).await);
        let (mut task, is_fragile) = (JoinSet::new(), service == "pay");
        let deregistration = Arc::new(Notify::new());
        let requested = Arc::clone(&deregistration);
        body["type"] = "deregisterInstance".into();
        task.spawn(async move {
            while !(is_fragile && *sender.borrow() == FATAL) {
                tokio::select! {
                    push = client.next_push("ConfigChangeNotifyRequest") => drop(push.unwrap()),
                    () = requested.notified() => {
                        return assert!(client.request("InstanceRequest", &body).await.unwrap().is_success());
                    }
                }
                sender.send_replace(read_and_listen(&mut client, &key).await);
            }
        });
        Self { ip, content, deregistration, task }
    }

    /// Deregisters the instance, and then disconnects.
    pub(super) async fn shut_down(self) {
        self.deregistration.notify_one();
        self.task.join_all().await;
    }

    /// Starts pods at the addresses `127.0.SUBNET.1` and up.
    pub(super) async fn start_all(
        cluster: &Cluster,
        key: &Key,
        service: &str,
        subnet: u8,
        count: u8,
    ) -> Vec<Self> {
        let mut pods = Vec::new();
        for number in 1..=count {
            pods.push(
                Self::start(cluster, key, service, ([127, 0, subnet, number], 80).into()).await,
            );
        }
        pods
    }

    pub(super) fn has(&self, content: &str) -> bool {
        *self.content.borrow() == content
    }

    pub(super) async fn wait_for(&self, content: &str) {
        let mut current = self.content.clone();
        within("the pod's content", TIMEOUT, current.wait_for(|it| it == content)).await.unwrap();
    }
}

/// Reads a config and listens to it. Returns the content, which is empty if there is no config.
async fn read_and_listen(client: &mut GrpcClient, key: &Key) -> String {
    loop {
        let content = client.query(key).await.unwrap();
        let md5 = content.as_ref().map(|it| Md5::compute(it.as_bytes()).to_string());
        if client.listen(&[(key, &md5.unwrap_or_default())]).await.unwrap().is_empty() {
            return content.unwrap_or_default();
        }
    }
}

/// Waits until the step has baked for long enough that a loss is no longer early. A stop that the gate
/// has yet to confirm can restart the bake time first.
pub(super) async fn wait_until_settled(rollout: &StagedChange) {
    let is_passing = |it: &Value| it["bakeEnds"].is_u64() && it["gates"][1]["verdict"] == "pass";
    let passing_since = Cell::new(None);
    let is_settled = |it: &Value| {
        passing_since.set(passing_since.get().or(Some(Instant::now())).filter(|_| is_passing(it)));
        passing_since.get().is_some_and(|since| since.elapsed() >= Duration::from_secs(3))
    };
    rollout.wait(TIMEOUT, is_settled).await;
}

/// Returns the messages of a rollout's timeline entries with this event.
pub(super) fn messages<'a>(rollout: &'a Value, event: &str) -> Vec<&'a str> {
    let entries = rollout["timeline"].as_array().unwrap().iter();
    entries.filter(|it| it["event"] == event).map(|it| it["message"].as_str().unwrap()).collect()
}
