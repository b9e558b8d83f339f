//! The node's lifecycle: starts the components in order, waits for shutdown, and stops them in
//! reverse.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use futures_util::FutureExt;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;
use quorate_core::poll::Capacity;
use quorate_core::time::WallClock;
use quorate_raft::config::NodeConfig;
use quorate_raft::host::Host;
use quorate_raft::identity::write_durably;
use quorate_raft::node::Node;
use quorate_raft::room::Room;
use quorate_raft::types::Member;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::access;
use crate::access::tokens::random_text;
use crate::answers::Answers;
use crate::app::{self, App};
use crate::audit::{Audit, AuditEvent};
use crate::config::settings::mistyped;
use crate::config::{ClusterSecret, Config, RaftSettings};
use crate::listeners::{self, Listeners};
use crate::metrics::Metrics;
use crate::naming::reach::ProbeReach;
use crate::naming::{self, forget, probe, subscribe, udp};
use crate::operations::{audit, lock, logins, news, upkeep};
use crate::tls::expiry::Expiry;
use crate::{clock, data_dir, dns, founding, grpc, http, readiness, sockets};

/// Timeout for a graceful shutdown, after which the process exits anyway.
const STOP_LIMIT: Duration = Duration::from_secs(9);
/// Maximum pause while a request body is received.
const BODY_PATIENCE: Duration = Duration::from_secs(30);
/// Maximum number of keys in all held polls. At 64 bytes each, they take 256 MiB.
const MAX_WATCHED_KEYS: usize = 4 << 20;

impl Listeners {
    fn ports(&self) -> std::io::Result<Ports> {
        let port = |listener: &TcpListener| Ok::<_, std::io::Error>(listener.local_addr()?.port());
        Ok(Ports {
            http: port(&self.http)?,
            grpc: port(&self.grpc)?,
            peer: port(&self.peer)?,
            dns: self.dns.as_ref().map(|dns| port(&dns.tcp)).transpose()?,
            http_address: probed(self.http.local_addr()?).to_string(),
        })
    }
}

/// The reason a node stopped without an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeEnd {
    /// It received a shutdown signal.
    Told,
    /// An operator's command requires the process to restart with the same data directory.
    Anew,
}

#[derive(serde::Serialize)]
struct Ports {
    http: u16,
    grpc: u16,
    peer: u16,
    #[serde(skip_serializing_if = "Option::is_none")]
    dns: Option<u16>,
    /// The address at which a local probe reaches the HTTP listener.
    #[serde(rename = "httpAddress")]
    http_address: String,
}

/// Runs a node until it is stopped or fails.
///
/// # Errors
/// Startup failed, or the node had a fatal error.
pub(crate) async fn run(config: Config) -> anyhow::Result<NodeEnd> {
    crate::parameters::set_ascii_names_only(config.limits.param_check);
    let room = sockets::room(sockets::raise_file_limit(), segments(&config.raft));
    let connections = room.for_clients();
    data_dir::prepare(&config)?;
    let listeners = Listeners::bind(&config).await?;
    let ports = listeners.ports()?;
    let mut stopping = Stopping::install()?;
    let mut registry = Registry::default();
    warn_of_mistyped();
    let metrics = Arc::new(Metrics::register(&mut registry));
    let expiry = Expiry::register(&mut registry);
    let held = config.limits.max_held_polls.unwrap_or(connections).min(connections);
    let counters = (metrics.issuer_failures.clone(), metrics.password_checks.clone());
    let me = member(&config, &ports);
    let node_config = node_config(&config, me.clone(), command(&ports.http_address), held)?;
    let Listeners { http, grpc, peer, dns } = listeners;
    let at = (http.local_addr()?, grpc.local_addr()?, peer.local_addr()?);
    let node = Node::start(node_config, peer.into_std()?, room.clone(), &mut registry).await?;
    if let Err(error) = listeners::check_reachable(&config, &node).await {
        node.stop().await;
        return Err(error);
    }
    let audit = Audit::open(
        config.data_dir.join("audit"),
        config.audit,
        node.id(),
        metrics.audit_lost.clone(),
    );
    let app = App::new(
        node.clone(),
        (limits(&config, room), edge(&config)),
        metrics,
        Arc::new(registry),
        (access_settings(&config, &node, counters).await, Arc::new(audit), secret_texts(&config)),
        (
            config.advertise.at_port(ports.peer).to_string().rsplit_once(':').map_or("", |it| it.0),
            naming_settings(&config, &ports),
        ),
    );
    let server = grpc::Server::new(app.clone(), grpc_limits(&config, connections));
    node.answer_with(Arc::new(Answers { node: node.clone(), server: server.clone() }));
    let (stop, tasks) = (CancellationToken::new(), TaskTracker::new());
    tasks.spawn(stop.clone().run_until_cancelled_owned(naming::tend(Arc::clone(&app.naming))));
    tasks.spawn(
        stop.clone().run_until_cancelled_owned(subscribe::announce(Arc::clone(&app.naming))),
    );
    tasks.spawn(stop.clone().run_until_cancelled_owned(news::tend(Arc::clone(&app.naming.news))));
    tasks.spawn(stop.clone().run_until_cancelled_owned(udp::run(Arc::clone(&app.naming))));
    tasks.spawn(stop.clone().run_until_cancelled_owned(lock::tidy(node.clone())));
    tasks.spawn(
        stop.clone().run_until_cancelled_owned(audit::tend(node.clone(), Arc::clone(&app.audit))),
    );
    tasks.spawn(stop.clone().run_until_cancelled_owned(tend_access(app.clone())));
    if let Some(dns) = dns {
        tasks.spawn(dns::serve(dns, app.clone(), tasks.clone(), stop.clone()));
    }
    tasks.spawn(stop.clone().run_until_cancelled_owned(probe::run(
        Arc::clone(&app.naming),
        connections,
        tasks.clone(),
    )));
    tasks.spawn(stop.clone().run_until_cancelled_owned(forget::run(Arc::clone(&app.naming))));
    follow_certificates(&config, &expiry, &tasks, &stop);
    tasks.spawn(http::serve(http, app.clone(), stop.clone()));
    tasks.spawn(grpc::serve(grpc, server, stop.clone()));
    let first = founding::FoundingSettings {
        mode: config.auth,
        password_file: config.first_password_file.clone(),
    };
    tasks.spawn(stop.clone().run_until_cancelled_owned(founding::run(app.clone(), first)));
    tasks.spawn(stop.clone().run_until_cancelled_owned(readiness::tell(app.clone())));
    write_ports(&config.data_dir, &ports);
    app.audit.note(started());
    let data_dir = std::path::absolute(&config.data_dir)?;
    tracing::info!(http = %at.0, grpc = %at.1, peer = %at.2, advertise = %me.peer,
        data_dir = %data_dir.display(),
        node = format!("{:016x}", node.id()), held_polls = held,
        version = env!("CARGO_PKG_VERSION"), "server listening");
    let mut end = tokio::select! {
        () = stopping.told() => Ok(NodeEnd::Told),
        () = node.starts_anew() => Ok(NodeEnd::Anew),
        failure = node.failed() => Err(failure),
    };
    if end == Ok(NodeEnd::Anew) {
        readiness::notify_restart();
    } else {
        readiness::tell_of_end();
    }
    let stopped = tokio::time::timeout(STOP_LIMIT, stop_all(&app, &stop, &tasks, end.is_ok()));
    if stopped.await.is_err() {
        tracing::warn!("graceful shutdown timed out; exiting");
    }
    // A signal received during shutdown cancels the restart.
    if end == Ok(NodeEnd::Anew) && stopping.told().now_or_never().is_some() {
        readiness::tell_of_end();
        end = Ok(NodeEnd::Told);
    }
    end.map_err(|failure| anyhow::anyhow!("node stopped after a fatal error: {failure}"))
}

/// Transfers leadership while the node still serves, then stops the listeners, then the Raft node.
async fn stop_all(app: &App, stop: &CancellationToken, tasks: &TaskTracker, hand_over: bool) {
    let node = &app.node;
    if hand_over {
        node.hand_over().await;
    }
    // This must precede closing the connections, which would deregister their instances.
    app.naming.stop().await;
    node.polls().close();
    stop.cancel();
    tasks.close();
    tasks.wait().await;
    app.audit.written().await;
    node.stop().await;
}

/// Spawns the tasks that reload changed certificates and warn about expiring ones.
fn follow_certificates(
    config: &Config,
    expiry: &Arc<Expiry>,
    tasks: &TaskTracker,
    stop: &CancellationToken,
) {
    if let Some(tls) = &config.tls {
        let following = Arc::clone(tls).follow(Arc::clone(expiry));
        tasks.spawn(stop.clone().run_until_cancelled_owned(following));
    }
    if let Some(tls) = &config.peer_tls {
        let following = tls.clone().follow(Arc::clone(expiry));
        tasks.spawn(stop.clone().run_until_cancelled_owned(following));
    }
    expiry.note("issuer_ca_file", &config.issuer_authorities);
    let reloading = Arc::clone(&config.issuer_files).reload_on_change(Arc::clone(expiry));
    tasks.spawn(stop.clone().run_until_cancelled_owned(reloading));
    tasks.spawn(stop.clone().run_until_cancelled_owned(Arc::clone(expiry).tell()));
}

/// Returns the audit event for the node's start.
fn started() -> AuditEvent {
    let (action, resource) = ("start".to_owned(), env!("CARGO_PKG_VERSION").to_owned());
    AuditEvent { action, resource, ..AuditEvent::default() }
}

fn node_config(
    config: &Config,
    me: Member,
    command: String,
    held: usize,
) -> anyhow::Result<NodeConfig> {
    let raft = config.raft.clone();
    Ok(NodeConfig {
        data_dir: config.data_dir.clone(),
        me,
        peers: config.peers.iter().map(ToString::to_string).collect(),
        join_only: config.join_only,
        command,
        auto_replace: config.auto_replace,
        auto_replace_after: config.auto_replace_after,
        history: config.history,
        secrets: secret_texts(config),
        certificates: config.peer_tls.as_ref().map(|tls| tls.certificates.clone()),
        heartbeat: raft.heartbeat,
        election_min: raft.election_min,
        election_max: raft.election_max,
        snapshot_every_bytes: raft.snapshot_every_bytes,
        snapshot_every: raft.snapshot_every,
        log_keep_bytes: raft.log_keep_bytes,
        segment_bytes: u32::try_from(raft.segment_bytes).context("segment_bytes is too large")?,
        capacity: Capacity { polls: held, keys: MAX_WATCHED_KEYS },
        now_ms: WallClock::new(clock::unix_ms),
        held_back_percent: config.limits.held_back_percent,
        host: Host::default(),
    })
}

/// Returns the `quorate cluster` command prefix that reaches this node from its host. It uses the
/// executable's full path if the node was started by path.
fn command(http: &str) -> String {
    let name = std::env::args_os().next().unwrap_or_default();
    let is_path = name.to_string_lossy().contains('/');
    let program = std::env::current_exe().ok().filter(|_| is_path);
    let program = program.map_or("quorate".to_owned(), |path| path.display().to_string());
    if http == "127.0.0.1:8848" {
        format!("{program} cluster")
    } else {
        format!("{program} cluster --server http://{http}")
    }
}

fn member(config: &Config, ports: &Ports) -> Member {
    Member {
        peer: config.advertise.or_bound(ports.peer).to_string(),
        http: config.advertise_http.or_bound(ports.http).to_string(),
        grpc: config.advertise_grpc.or_bound(ports.grpc).to_string(),
        stays_learner: false,
    }
}

/// Returns the maximum number of Raft log segments.
fn segments(raft: &RaftSettings) -> u64 {
    let bytes = raft.snapshot_every_bytes.saturating_add(raft.log_keep_bytes);
    // Add the active segment, a preallocated one, and one that is being deleted.
    (bytes / raft.segment_bytes.max(1)).saturating_add(3)
}

fn limits(config: &Config, room: Room) -> app::Limits {
    let limits = &config.limits;
    app::Limits {
        room,
        header_patience: config.http_idle_timeout,
        body_patience: BODY_PATIENCE,
        body_bytes: limits.form_body_max_bytes,
        bodies_in_flight_bytes: limits.body_in_flight_max_bytes,
        requests_per_user: limits.max_requests_per_user,
        requests_per_address: limits.max_requests_per_address,
        metadata: limits.max_metadata,
        keys_per_poll: limits.max_keys_per_poll,
        deadline: limits.proposal_deadline,
        poll_hold_min: limits.poll_hold_min,
        history_days: config.history.keep.as_secs() / (24 * 60 * 60),
        old_console: limits.compatibility_console,
        old_admin: limits.compatibility_admin,
    }
}

fn edge(config: &Config) -> app::Edge {
    app::Edge {
        context_path: config.context_path.clone(),
        trusted_proxies: config.trusted_proxies.clone(),
        client_address_header: config.client_address_header,
        tls: config.tls.clone(),
    }
}

fn naming_settings(config: &Config, ports: &Ports) -> naming::NamingSettings {
    let limits = &config.limits;
    naming::NamingSettings {
        merge_window: limits.push_merge_window,
        deadline: limits.proposal_deadline,
        reach: ProbeReach {
            networks: config.probe_networks.clone(),
            is_on_loopback: !config.clients_beyond_loopback(),
            own_ports: [ports.http, ports.grpc, ports.peer].into_iter().chain(ports.dns).collect(),
        },
    }
}

/// Runs the background tasks for authentication: key fetches, revalidation and maintenance.
async fn tend_access(app: App) {
    tokio::join!(
        app.access.ask_issuers(),
        app.access.follow_directory(),
        logins::follow(&app.node, &app.access),
        upkeep::tend(&app.node, &app.access),
    );
}

fn grpc_limits(config: &Config, connections: usize) -> grpc::ConnectionLimits {
    let limits = &config.limits;
    grpc::ConnectionLimits {
        connections: limits.max_grpc_connections.unwrap_or(connections).min(connections),
        per_ip: limits.max_grpc_connections_per_ip.unwrap_or(connections),
    }
}

/// Replaces an unspecified address with loopback.
fn probed(mut http: SocketAddr) -> SocketAddr {
    match http.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => http.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(ip) if ip.is_unspecified() => http.set_ip(Ipv6Addr::LOCALHOST.into()),
        IpAddr::V4(_) | IpAddr::V6(_) => {}
    }
    http
}

fn warn_of_mistyped() {
    let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
    let variables = std::env::vars_os().map(|(name, value)| (text(name), text(value)));
    for (name, meant) in mistyped(variables) {
        let advice = meant.map_or("see `quorate serve --help`".to_owned(), |meant| {
            format!("did you mean {meant}?")
        });
        tracing::warn!(variable = %name, hint = advice, "ignoring unknown environment variable");
    }
}

/// Returns the cluster secrets in their header form, with the primary secret first.
fn secret_texts(config: &Config) -> Vec<String> {
    let secrets = config.cluster_secret.iter().chain(&config.other_cluster_secret);
    secrets.map(ClusterSecret::header_text).collect()
}

/// Builds the node-local auth settings. If a key cannot be stored, a temporary one is used, and
/// users must log in again after a restart.
async fn access_settings(
    config: &Config,
    node: &Node,
    (issuer_failures, password_checks): (Counter, Counter),
) -> access::AccessSettings {
    let failed = |error: std::io::Error| {
        tracing::warn!(%error, "cannot store a key in the data directory; using a temporary key until restart");
        random_text(43).unwrap_or_default()
    };
    let own = || data_dir::own_secret(&config.data_dir).unwrap_or_else(failed);
    let secrets = secret_texts(config);
    if config.cluster_secret.as_ref().is_some_and(ClusterSecret::has_byte_order_mark) {
        tracing::warn!(
            "cluster_secret_file begins with a byte order mark, which is part of the secret; use \
             an identical file on all nodes"
        );
    }
    if secrets.first() != secrets.last() {
        tracing::warn!(
            token_ttl = ?config.token_ttl,
            "cluster secret rotation in progress; after every node has the new secret as cluster_secret_file, wait \
             for token_ttl before you remove other_cluster_secret_file. Removing it earlier revokes login tokens, \
             and Java clients older than 2.5 get 403 until their next scheduled login"
        );
    }
    if config.token_key.is_some() {
        tracing::warn!(
            "accepting tokens signed by Nacos; remove token_key_file after all clients have \
             logged in to Quorate"
        );
    }
    access::AccessSettings {
        is_reachable: config.clients_beyond_loopback(),
        waits: config.clients_beyond_loopback() || config.auth.is_some(),
        is_made_lately: node.is_made_lately().await,
        is_secret_shared: config.cluster_secret.is_some(),
        secrets: if secrets.is_empty() { vec![own()] } else { secrets },
        operator_key: data_dir::operator_key(&config.data_dir).unwrap_or_else(failed),
        token_ttl: config.token_ttl,
        token_key: config.token_key.clone(),
        issuer_files: Arc::clone(&config.issuer_files),
        issuer_ask_every: config.issuer_ask_every,
        directory: config.directory.clone(),
        issuer_failures,
        password_checks,
    }
}

/// Writes `ports.json` for probes and tests. A failure is not fatal.
fn write_ports(data_dir: &Path, ports: &Ports) {
    let path = data_dir.join("ports.json");
    let written =
        serde_json::to_vec(ports).map_err(Into::into).and_then(|text| write_durably(&path, &text));
    if let Err(error) = written {
        tracing::warn!(%error, path = %path.display(),
            "cannot write the ports file; `quorate health` will need an explicit address");
    }
}

/// The SIGTERM and SIGINT handlers.
struct Stopping {
    term: tokio::signal::unix::Signal,
    interrupt: tokio::signal::unix::Signal,
}

impl Stopping {
    fn install() -> anyhow::Result<Self> {
        Ok(Self {
            term: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    async fn told(&mut self) {
        tokio::select! {
            _ = self.term.recv() => tracing::info!("received SIGTERM; shutting down"),
            _ = self.interrupt.recv() => tracing::info!("received SIGINT; shutting down"),
        }
    }
}
