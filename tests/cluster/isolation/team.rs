//! A team: a user with its own namespace, and a gRPC connection to each node.

use std::any::Any;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use quorate_core::content::Md5;
use serde_json::{Value, json};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::timeout;
use tokio_util::task::TaskTracker;

use crate::auth::fixture::{AuthCluster, PASSWORD, admin_ok, log_in};
use crate::harness::{Client, GrpcClient, READY_TIMEOUT, payload};

pub(super) struct Team {
    /// The name of the user and the ID of the namespace.
    pub(super) name: &'static str,
    pub(super) token: String,
    admin_token: String,
    /// The team's HTTP client and the gRPC address of each node.
    pub(super) nodes: Vec<(Client, SocketAddr)>,
    connections: Vec<GrpcClient>,
    /// Further connections and requests, which end when the team reconnects.
    pub(super) held: Vec<Box<dyn Any>>,
}

/// The content of the config `app` between two rounds of work.
const APP: &str = "the content that works";

impl Team {
    pub(super) async fn create(auth: &AuthCluster, name: &'static str) -> Self {
        let nodes = auth.cluster.nodes().iter();
        let mut team = Self {
            name,
            token: String::new(),
            admin_token: auth.token("nacos").to_owned(),
            nodes: nodes.map(|it| (Client::new(it.client().address()), it.grpc())).collect(),
            connections: Vec::new(),
            held: Vec::new(),
        };
        let user = json!({"addUser": {"name": name, "password": PASSWORD, "isAdmin": false}});
        team.as_admin("POST", "access", &user).await.unwrap();
        admin_ok(&auth.cluster, &["namespace", "create", name]).await;
        admin_ok(&auth.cluster, &["role", "grant", name, &format!("{name}:*:*"), "rw"]).await;
        admin_ok(&auth.cluster, &["role", "grant", name, "public:*:lock/*", "rw"]).await;
        admin_ok(&auth.cluster, &["role", "bind", name, name]).await;
        auth.wait_applied().await;
        team.token = log_in(auth.cluster.client(0), name, PASSWORD).await.unwrap();
        team.reconnect().await.unwrap();
        team.publish(0, "app", APP).await.unwrap();
        team
    }

    /// Opens a connection to node `at`, modulo the number of nodes, as an SDK does.
    pub(super) async fn connect(&self, at: usize) -> Result<GrpcClient> {
        let mut client = GrpcClient::connect(self.nodes[at % self.nodes.len()].1).await?;
        let check = client.request("ServerCheckRequest", &json!({})).await?;
        ensure!(check.is_success(), "{}", check.text);
        let setup = json!({"clientVersion": "Test:v1", "abilityTable": {}, "tenant": self.name,
            "labels": {"source": "sdk", "module": "config", "AppName": self.name}});
        client.open_stream(payload("ConnectionSetupRequest", setup.to_string())).await?;
        let first = client.next().await?.context("the stream ended")?;
        ensure!(first.kind == "SetupAckRequest", "{}", first.text);
        Ok(client)
    }

    /// Closes all connections, and opens one to each node.
    pub(super) async fn reconnect(&mut self) -> Result<()> {
        self.held.clear();
        self.connections.clear();
        for at in 0..self.nodes.len() {
            self.nodes[at].0.close_idle_connections();
            let (mut stream, mut task) = (self.connect(at).await?, JoinSet::new());
            self.connections.push(stream.share_connection());
            // The server closes an idle connection that does not acknowledge its probes.
            task.spawn(async move { drop(stream.next_push("").await) });
            self.held.push(Box::new(task));
        }
        Ok(())
    }

    /// Sends a gRPC request that must succeed.
    pub(super) fn request(
        &self,
        at: usize,
        kind: &'static str,
        body: &Value,
    ) -> impl Future<Output = Result<Value>> + use<> {
        let mut connection = self.connections[at % self.nodes.len()].share_connection();
        let (token, body) = (self.token.clone(), body.clone());
        async move {
            let response = connection.request_as(&token, kind, &body).await?;
            ensure!(response.is_success(), "{kind}: {}", response.text);
            Ok(response.body)
        }
    }

    async fn send(
        client: &Client,
        token: &str,
        method: &str,
        route: &str,
        body: &Value,
    ) -> Result<Value> {
        let headers = [("accessToken", token), ("Content-Type", "application/json")];
        let path = format!("/quorate/v1/{route}");
        let response = client.send_bytes(method, &path, &headers, body.to_string().into()).await?;
        ensure!(response.status < 300, "{route}: {} {}", response.status, response.text());
        Ok(serde_json::from_slice(&response.body)?)
    }

    /// Sends a request to the native API that must succeed.
    pub(super) async fn post(&self, at: usize, route: &str, body: &Value) -> Result<Value> {
        Self::send(&self.nodes[at % self.nodes.len()].0, &self.token, "POST", route, body).await
    }

    pub(super) async fn as_admin(&self, method: &str, route: &str, body: &Value) -> Result<Value> {
        Self::send(&self.nodes[0].0, &self.admin_token, method, route, body).await
    }

    /// Returns an item of a request's `changes`.
    pub(super) fn change(&self, data_id: &str, content: &str) -> Value {
        json!({"publish": {"namespace": self.name, "group": "G", "dataId": data_id, "content": content}})
    }

    /// Publishes a config, and returns the revision.
    pub(super) async fn publish(&self, at: usize, data_id: &str, content: &str) -> Result<u64> {
        let body = json!({"changes": [self.change(data_id, content)]});
        self.post(at, "changes", &body).await?["revision"].as_u64().context("no revision")
    }

    pub(super) async fn roll_back(&self, at: usize, revision: u64) -> Result<()> {
        self.post(at, "changes/rollback", &json!({"revision": revision})).await.map(drop)
    }

    /// Returns the body of an `InstanceRequest`.
    pub(super) fn registration(&self, service: &str, port: usize) -> Value {
        json!({"type": "registerInstance", "namespace": self.name, "groupName": "G",
            "serviceName": service, "instance": {"ip": "127.0.0.1", "port": port}})
    }

    /// Registers the only instance of a service, and closes its connection.
    pub(super) async fn crash_service(&self, service: &str) -> Result<()> {
        let (mut connection, body) = (self.connect(0).await?, self.registration(service, 1));
        let response = connection.request_as(&self.token, "InstanceRequest", &body).await?;
        ensure!(response.is_success(), "{}", response.text);
        Ok(())
    }

    /// Listens, publishes, receives the change, rolls it back and registers. Returns the time.
    pub(super) async fn work_once(&self, at: usize) -> Result<Duration> {
        let started = Instant::now();
        let md5 = Md5::compute(APP.as_bytes()).to_string();
        let key = json!({"tenant": self.name, "group": "G", "dataId": "app", "md5": md5});
        // A new connection has no notification from an earlier round.
        let mut listener = self.connect(at).await?;
        let listen = json!({"listen": true, "configListenContexts": [key]});
        self.publish(at, "app", APP).await?;
        let response =
            listener.request_as(&self.token, "ConfigBatchListenRequest", &listen).await?;
        ensure!(response.is_success(), "{}", response.text);
        let revision = self.publish(at + 1, "app", "broken").await?;
        timeout(READY_TIMEOUT, listener.next_push("ConfigChangeNotifyRequest")).await??;
        self.roll_back(at + 1, revision).await?;
        ensure!(self.request(at + 1, "ConfigQueryRequest", &key).await?["content"] == APP);
        self.request(at, "InstanceRequest", &self.registration("api", at + 1)).await?;
        Ok(started.elapsed())
    }
}

/// The tasks that keep a unit until they are dropped.
pub(super) type HeldUnit = JoinSet<()>;
type PendingUnits = VecDeque<JoinHandle<Result<HeldUnit>>>;

/// Takes a unit whose rejection the server delays. After the first one, 32 attempts overlap.
pub(super) async fn overlapping(
    team: &mut Team,
    take: impl Future<Output = Result<HeldUnit>> + Send + 'static,
) -> Result<()> {
    let unit = match team.held.iter_mut().find_map(|it| it.downcast_mut::<PendingUnits>()) {
        None => take.await.inspect_err(|_| team.held.push(Box::new(PendingUnits::new())))?,
        Some(pending) => {
            pending.push_back(TaskTracker::new().spawn(take));
            if pending.len() < 32 {
                return Ok(());
            }
            pending.pop_front().unwrap().await??
        }
    };
    team.held.push(Box::new(unit));
    Ok(())
}
