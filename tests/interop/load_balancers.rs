//! Runs the manual's HAProxy and nginx configurations against an isolated node and without a quorum.

mod restart;

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::Result;
use futures_util::future::join_all;
use rustix::process::Signal;
use tokio::net::UdpSocket;
use tokio::process::{Child, Command};

use crate::driven_app::signal;
use crate::harness::{
    Client, Cluster, GrpcClient, Key, ListenEntry, Options, READY_TIMEOUT, ReadConsistency,
    assert_holds, free_addresses, wait_until, wait_until_eq, within,
};
use crate::nginx;
use crate::peer_links::{Cut, PeerLinks, roles};

const MANUAL: &str = include_str!("../../docs/deployment/load-balancers.md");
/// Longer than HAProxy needs to mark a node as down: three checks, 2 s apart.
const CHECK_TIME: Duration = Duration::from_secs(10);

fn key() -> Key {
    Key::new("app")
}

struct LoadBalancer {
    http: Client,
    grpc: SocketAddr,
    command: Command,
    master: Child,
    /// The signal that `systemctl reload` sends to the master process.
    reload_signal: Signal,
    _home: tempfile::TempDir,
}

impl Drop for LoadBalancer {
    fn drop(&mut self) {
        // SIGKILL would leave the workers running.
        signal(&self.master, Signal::TERM);
    }
}

impl LoadBalancer {
    /// Starts `program` with the manual's code block of that language and the test's addresses.
    async fn start(program: &str, cluster: &Cluster) -> Self {
        let (_, block) = MANUAL.split_once(&format!("```{program}\n")).unwrap();
        let mut settings = block.split_once("```").unwrap().0.to_owned();
        for (number, node) in (1..).zip(cluster.nodes()) {
            for (port, address) in [(8848, node.client().address()), (9848, node.grpc())] {
                settings = settings.replace(&format!("node-{number}:{port}"), &address.to_string());
            }
        }
        let home = tempfile::tempdir().unwrap();
        let http = free_addresses(1)[0];
        // SDKs derive the gRPC port in this way, and `free_addresses` leaves it free.
        let grpc = SocketAddr::new(http.ip(), http.port() + 1000);
        for (port, address) in [(8848, http), (9848, grpc)] {
            settings = settings
                .replace(&format!("listen {port}"), &format!("listen {address}"))
                .replace(&format!("bind :{port}"), &format!("bind {address}"));
        }
        let mut command = if program == "nginx" {
            nginx::command(home.path(), &settings).await
        } else {
            let (root, file) = (nginx::unpack_proxies().await, home.path().join("haproxy.cfg"));
            std::fs::write(&file, settings).unwrap();
            let libraries = root.join(format!("usr/lib/{}-linux-gnu", std::env::consts::ARCH));
            let mut command = Command::new(root.join("usr/sbin/haproxy"));
            command.env("LD_LIBRARY_PATH", libraries).args(["-W", "-n", "100", "-f"]).arg(file);
            command
        };
        let master = command.spawn().unwrap();
        let reload_signal = if program == "nginx" { Signal::HUP } else { Signal::USR2 };
        Self { http: Client::new(http), grpc, command, master, reload_signal, _home: home }
    }

    fn reload(&self) {
        signal(&self.master, self.reload_signal);
    }

    /// Ends all processes without waiting for their connections.
    async fn stop(&mut self) {
        signal(&self.master, Signal::TERM);
        self.master.wait().await.unwrap();
    }

    fn start_again(&mut self) {
        self.master = self.command.spawn().unwrap();
    }

    /// Returns the process IDs of the workers.
    fn workers(&self) -> BTreeSet<String> {
        let id = self.master.id().unwrap();
        let children = std::fs::read_to_string(format!("/proc/{id}/task/{id}/children")).unwrap();
        children.split_whitespace().map(str::to_owned).collect()
    }

    /// Returns whether enough reads to reach every node all return `content`.
    async fn serves(&self, content: &str) -> bool {
        let key = key();
        let reads = join_all((0..6).map(|_| self.http.get(&key, ReadConsistency::Local))).await;
        reads.iter().all(|read| read.as_ref().is_ok_and(|it| it.text() == content))
    }

    /// Listens until the config has this content. Like an SDK, reconnects only after an error.
    async fn listen(&self, mut client: Option<GrpcClient>, content: &str) -> GrpcClient {
        let mut attempt = async || -> Result<GrpcClient> {
            let mut client = match client.take() {
                Some(client) => client,
                None => GrpcClient::set_up(self.grpc).await?,
            };
            while let Some(held) = client.query(&key()).await?.filter(|held| held != content) {
                let ListenEntry(key, md5) = ListenEntry::new(&key(), &held);
                if client.listen(&[(&key, &md5.unwrap())]).await?.is_empty() {
                    client.next_push("ConfigChangeNotifyRequest").await?;
                }
            }
            anyhow::ensure!(client.query(&key()).await?.is_some());
            Ok(client)
        };
        within("the content over gRPC", 2 * READY_TIMEOUT, async {
            loop {
                match attempt().await {
                    Ok(client) => break client,
                    Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
                }
            }
        })
        .await
    }

    async fn assert_udp_push_arrives(&self) {
        let ip = Ipv4Addr::new(127, 0, 0, 77);
        let (socket, client) =
            (UdpSocket::bind((ip, 0)).await.unwrap(), self.http.with_source_ip(ip));
        let port = socket.local_addr().unwrap().port();
        let list = format!("/nacos/v1/ns/instance/list?serviceName=s&clientIP={ip}&udpPort={port}");
        client.get_with(&list, &[("User-Agent", "Nacos-Java-Client:v1.4.1")]).await.unwrap();
        client
            .call("POST", "/nacos/v1/ns/instance?serviceName=s&ip=127.0.0.1&port=1")
            .await
            .unwrap();
        within("a UDP push", READY_TIMEOUT, socket.recv(&mut [0; 16])).await.unwrap();
    }
}

async fn publish(client: &Client, content: &str) {
    wait_until_eq(true, async || client.publish(&key(), content).await.is_acknowledged()).await;
}

async fn check(program: &str) {
    let options = Options::default().stable_leader().with("--trusted-proxies", "127.0.0.1");
    let (mut cluster, links) = PeerLinks::start(3, &options).await;
    let proxy = LoadBalancer::start(program, &cluster).await;
    publish(&proxy.http, "old").await;
    wait_until_eq(true, || proxy.serves("old")).await;
    proxy.assert_udp_push_arrives().await;
    let clients = join_all((0..9).map(|_| proxy.listen(None, "old"))).await;

    let [leader, isolated, survivor] = roles(&cluster).await;
    let connections = || cluster.client(isolated).metric("quorate_grpc_connections");
    wait_until_eq(true, async || connections().await.unwrap() > 0.0).await;
    let from_process = Some(cluster.nodes()[isolated].id());
    links.set(Cut { to_node: Some(isolated), from_process, only_to: None });
    publish(cluster.client(leader), "new").await;
    let (done, finished) = tokio::sync::watch::channel(0);
    join_all(clients.into_iter().map(async |client| {
        let mut client = proxy.listen(Some(client), "new").await;
        done.send_modify(|count| *count += 1);
        // Keep answering the node's liveness checks: a proxy may balance by open connections.
        let mut finished = finished.clone();
        tokio::select! {
            _ = finished.wait_for(|count| *count == 9) => {}
            () = async { while client.next_push("ConfigChangeNotifyRequest").await.is_ok() {} } => {}
        }
    }))
    .await;
    assert_eq!(cluster.client(isolated).read(&key()).await.as_deref(), Some("old"));
    // The manual states that nginx keeps sending HTTP requests to the isolated node.
    wait_until_eq(program == "haproxy", || proxy.serves("new")).await;

    cluster.node(isolated).kill();
    cluster.node(leader).kill();
    wait_until_eq(false, || cluster.client(survivor).is_ready()).await;
    wait_until_eq(true, || proxy.serves("new")).await;
    assert!(!proxy.http.publish(&key(), "lost").await.is_acknowledged());
    assert_holds("reads without a quorum", CHECK_TIME, || proxy.serves("new")).await;
    proxy.listen(None, "new").await;
    wait_until("a long poll", READY_TIMEOUT, async || {
        let poll = proxy.http.poll(&[ListenEntry::absent(&key())], READY_TIMEOUT).await;
        poll.ok().filter(|it| it.status == 200)
    })
    .await;
}

#[tokio::test]
#[ignore = "services: installs HAProxy"]
async fn haproxy_avoids_isolated_node_and_forwards_without_quorum() {
    Box::pin(check("haproxy")).await;
}

#[tokio::test]
#[ignore = "services: installs nginx"]
async fn nginx_moves_grpc_clients_and_forwards_without_quorum() {
    Box::pin(check("nginx")).await;
}
