//! Only the data disk and the network to the peers can stop the main job. Each other resource hangs
//! and then fails, on all three nodes at once.

use std::fs::{self, File};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::Command;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use hickory_proto::op::ResponseCode;
use tokio::net::TcpListener;

use super::log_output::{UnreadPipe, make_fifo, redirect};
use super::name_server::{DnsMode, NameServer, named_leader};
use super::tls::fixture;
use crate::auth::fixture::{AuthCluster, PASSWORD, admin_ok, log_in};
use crate::config::long_poll::{hold_polls, poll_response};
use crate::harness::{
    Cluster, Key, ListenEntry, Node, Options, READY_TIMEOUT, wait_until, wait_until_eq,
};

#[derive(Debug, Clone, Copy, PartialEq)]
enum Resource {
    LogOutput,
    NameServer,
    SystemdSocket,
    /// An LDAP server, a webhook receiver and the targets of health checks.
    RemoteServers,
    /// A mount with the certificates, the encryption keys and the backups.
    SettingsMount,
    AuditMount,
    /// The instance cache, the usage records and the service timeline.
    CacheFiles,
}

const RESOURCES: [Resource; 7] = [
    Resource::LogOutput,
    Resource::NameServer,
    Resource::SystemdSocket,
    Resource::RemoteServers,
    Resource::SettingsMount,
    Resource::AuditMount,
    Resource::CacheFiles,
];

/// The files that a node opens to save the data of [`Resource::CacheFiles`].
const CACHE_FILES: [&str; 3] = ["instances.tmp", "usage.tmp", "timeline.jsonl"];
/// More threads than a node needs, and fewer than its blocking pool allows.
const MAX_THREADS: usize = 150;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Fault {
    Hang,
    Failure,
}

/// Three nodes with access control, which use every resource.
struct Deployment {
    auth: AuthCluster,
    home: PathBuf,
    dns: NameServer,
    output: Option<UnreadPipe>,
    systemd: Option<UnixDatagram>,
    /// A server that accepts connections, and never responds.
    remote: Option<TcpListener>,
    /// The connections of FUSE mounts that have no server. A mount hangs until its connection closes.
    mounts: Vec<File>,
    writes: usize,
}

impl Deployment {
    async fn start(resource: Resource) -> Self {
        let (dns, directory) = (NameServer::start().await, tempfile::tempdir().unwrap());
        let home = directory.path().to_owned();
        let remote = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let options = Self::options(&home.join("mount"), remote.local_addr().unwrap().port());
        let mut cluster = Cluster::prepare(3, &AuthCluster::options(&directory, options)).await;
        dns.name_nodes(&mut cluster);
        dns.set("app", [127, 0, 0, 1].into());
        let mut wrapper = dns.wrapper();
        wrapper.extend(["env".to_owned(), format!("NOTIFY_SOCKET={}/systemd", home.display())]);
        if resource == Resource::LogOutput {
            wrapper.extend(redirect(">\"$0\" 2>&1", &home.join("output")));
        }
        (0..3).for_each(|at| cluster.node(at).set_wrapper(wrapper.clone()));
        let output = Some(UnreadPipe::create(&home.join("output")));
        let systemd = (resource == Resource::SystemdSocket)
            .then(|| UnixDatagram::bind(home.join("systemd")).unwrap());
        cluster.start_all();
        cluster.wait_ready().await;
        let auth = AuthCluster::from_cluster(cluster, directory).await;
        for (resource, actions) in [("public:*:*", "rw"), ("cluster/state", "r")] {
            admin_ok(&auth.cluster, &["role", "grant", "anonymous", resource, actions]).await;
        }
        auth.wait_applied().await;
        let (remote, mounts) = (Some(remote), Vec::new());
        Self { auth, home, dns, output, systemd, remote, mounts, writes: 0 }
    }

    fn options(mount: &Path, remote_port: u16) -> Options {
        let path = |name: &str| mount.join(name).to_str().unwrap().to_owned();
        fs::create_dir_all(path("backups")).unwrap();
        for name in ["server.pem", "server.key", "ca.pem"] {
            fs::copy(fixture(name), path(name)).unwrap();
        }
        fs::write(path("keys"), format!("test {}=\n", "A".repeat(43))).unwrap();
        Options::default()
            .with("--tls-certificate-file", path("server.pem"))
            .with("--tls-key-file", path("server.key"))
            .with("--issuer-ca-file", path("ca.pem"))
            .with("--encryption-key-file", path("keys"))
            .with("--backup-url", format!("file://{}", path("backups")))
            .with("--backup-every", "2s")
            .with("--ldap-url", format!("ldaps://ldap.app.test:{remote_port}"))
            .with("--ldap-base", "dc=test")
            .with("--probe-networks", "127.0.0.0/8")
            .with("--outbound-networks", "127.0.0.0/8")
    }

    /// Gives the nodes a webhook, and persistent instances with host names.
    async fn use_remote_servers(&self, instances: usize) {
        let (cluster, remote) = (&self.auth.cluster, self.remote.as_ref().unwrap());
        let port = remote.local_addr().unwrap().port();
        let url = format!("http://hook.app.test:{port}/");
        admin_ok(cluster, &["endpoint", "set", "hook", &url, "--namespaces", "*"]).await;
        admin_ok(cluster, &["webhook", "set", "hook", "--endpoint", "hook"]).await;
        for number in 0..instances {
            let instance =
                format!("serviceName=app&ip={number}.app.test&port={port}&ephemeral=false");
            let path = format!("/nacos/v1/ns/instance?{instance}");
            assert_eq!(self.auth.request_as("nacos", "POST", &path).await, (200, "ok".to_owned()));
        }
        let checker = r#"{"type":"HTTP","timeoutMs":15000}"#;
        admin_ok(cluster, &["service", "update", "app", "--health-checker", checker]).await;
    }

    fn inject(&mut self, resource: Resource, fault: Fault) {
        let nodes = self.auth.cluster.nodes();
        match (resource, fault) {
            (Resource::LogOutput, Fault::Hang) => self.output.as_mut().unwrap().fill(),
            (Resource::LogOutput, Fault::Failure) => self.output = None,
            (Resource::NameServer, Fault::Hang) => self.dns.set_mode(DnsMode::Silent),
            (Resource::NameServer, Fault::Failure) => {
                self.dns.set_mode(DnsMode::Error(ResponseCode::ServFail));
            }
            (Resource::SystemdSocket, Fault::Hang) => {
                // Each socket has its own send buffer, so the queue is full when a new one fails.
                let send = || {
                    let socket = UnixDatagram::unbound()?;
                    socket.set_nonblocking(true)?;
                    socket.send_to(b"\n", self.home.join("systemd"))
                };
                while send().is_ok() {}
            }
            (Resource::SystemdSocket, Fault::Failure) => self.systemd = None,
            // The server has been silent from the start.
            (Resource::RemoteServers, Fault::Hang) => {}
            (Resource::RemoteServers, Fault::Failure) => self.remote = None,
            (Resource::SettingsMount | Resource::AuditMount, _) => {
                let directory = |node: &Node| {
                    let is_audit = resource == Resource::AuditMount;
                    if is_audit { node.data_dir().join("audit") } else { self.home.join("mount") }
                };
                self.mounts =
                    nodes.iter().map(|node| mount_unserved(node, &directory(node))).collect();
                self.mounts.retain(|_| fault == Fault::Hang);
            }
            (Resource::CacheFiles, _) => {
                for path in self.cache_files() {
                    drop(fs::remove_file(&path));
                    match fault {
                        Fault::Hang => make_fifo(&path),
                        Fault::Failure => fs::create_dir(path).unwrap(),
                    }
                }
            }
        }
    }

    fn cache_files(&self) -> Vec<PathBuf> {
        let nodes = self.auth.cluster.nodes().iter();
        nodes.flat_map(|node| CACHE_FILES.map(|name| node.data_dir().join(name))).collect()
    }

    /// Starts the stopped nodes. A start needs the name server and the files.
    async fn restart(&mut self) {
        self.dns.set_mode(DnsMode::Healthy);
        self.cache_files().into_iter().for_each(|path| drop(fs::remove_file(path)));
        self.auth.cluster.start_all();
        self.auth.cluster.wait_ready().await;
    }

    /// Checks logins, publishes, reads and long polls on every running node.
    async fn check_main_job(&mut self) {
        for node in self.auth.cluster.nodes().iter().filter(|node| node.is_running()) {
            self.writes += 1;
            let (client, key) = (node.client(), Key::new(format!("key-{}", self.writes)));
            let publish = async |key: &Key, content: &str| {
                let publish = async || client.publish(key, content).await.is_acknowledged();
                wait_until_eq(true, publish).await;
            };
            publish(&Key::new("first"), "a write that waits for the failover").await;
            let instance = format!("serviceName=web&ip=127.0.0.1&port={}", self.writes);
            let registered =
                client.call("POST", &format!("/nacos/v1/ns/instance?{instance}")).await;
            assert_eq!(registered.unwrap().text(), "ok");
            assert_eq!(log_in(client, "a-user-of-ldap", PASSWORD).await, None);
            assert!(log_in(client, "dev", PASSWORD).await.is_some());
            let polls = hold_polls(client, &[ListenEntry::absent(&key)]).await;
            // Content of this size goes through the blocking pool.
            let content = "x".repeat(300_000);
            publish(&key, &content).await;
            assert_eq!(join_all(polls.into_iter().map(poll_response)).await, [key.change_line()]);
            assert!(client.read(&key).await == Some(content));
            wait_until("readiness", READY_TIMEOUT, async || client.is_ready().await.then_some(()))
                .await;
            let threads = fs::read_dir(format!("/proc/{}/task", node.id())).unwrap().count();
            assert!(threads < MAX_THREADS, "{threads} threads");
        }
    }

    async fn check_with(&mut self, resource: Resource, fault: Fault) {
        self.inject(resource, fault);
        self.check_main_job().await;
        let leader = named_leader(&self.auth.cluster).await;
        self.auth.cluster.node(leader).kill();
        self.check_main_job().await;
        for at in (0..3).filter(|at| *at != leader) {
            let node = self.auth.cluster.node(at);
            node.stop().await;
            let log = node.log();
            let delays =
                ["open requests", "final flush", "did not stop", "shutdown timed out", "panicked"];
            assert_eq!(delays.into_iter().find(|text| log.contains(text)), None);
        }
    }
}

/// Covers a directory, for one node only, with a file system that has no server.
fn mount_unserved(node: &Node, directory: &Path) -> File {
    let connection = File::options().read(true).write(true).open("/dev/fuse").expect("FUSE");
    let mut mount = Command::new("nsenter");
    mount.args(["--mount", "--target", &node.id().to_string(), "mount", "-inc", "-t", "fuse"]);
    mount.args(["-o", "fd=0,rootmode=40000,user_id=0,group_id=0", "unserved"]).arg(directory);
    assert!(mount.stdin(connection.try_clone().unwrap()).status().unwrap().success());
    connection
}

async fn check_resource(resource: Resource) {
    let mut deployment = Deployment::start(resource).await;
    if resource == Resource::NameServer {
        // Abandoned lookups of this many names would exceed `MAX_THREADS`.
        deployment.use_remote_servers(200).await;
    } else if resource == Resource::RemoteServers {
        deployment.use_remote_servers(9).await;
    }
    deployment.check_with(resource, Fault::Hang).await;
    deployment.restart().await;
    deployment.check_with(resource, Fault::Failure).await;
}

#[tokio::test]
#[ignore = "system: needs root and FUSE to replace the name server and to mount file systems"]
async fn main_job_works_while_each_side_resource_hangs_and_fails() {
    let mut failed = Vec::new();
    // Two clusters at a time leave CPU time for elections.
    for resources in RESOURCES.chunks(2) {
        let checks = resources.iter().map(|it| std::panic::AssertUnwindSafe(check_resource(*it)));
        let results = join_all(checks.map(|check| check.catch_unwind())).await;
        failed.extend(resources.iter().zip(results).filter(|(_, it)| it.is_err()).map(|it| *it.0));
    }
    assert_eq!(failed, []);
}
