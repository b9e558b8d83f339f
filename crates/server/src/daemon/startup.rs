//! The node's lifecycle: starts the components in order, and waits for a reason to stop.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use futures_util::FutureExt;
use prometheus_client::registry::Registry;
use quorate_core::time::WallClock;
use quorate_raft::admin::peer_probe::PeerProbe;
use quorate_raft::host::Host;
use quorate_raft::node::Node;
use quorate_raft::node::connection_limit::ConnectionLimiter;
use quorate_raft::node::identity::write_durably;
use quorate_raft::node::settings::NodeSettings;
use quorate_raft::node::startup::StartError;
use quorate_raft::types::Member;
use tokio::net::TcpListener;

use super::bind::{self, Listeners};
use super::peer_query_handler::ServerQueryHandler;
use super::shutdown_signals::ShutdownSignals;
use super::{
    auth_bootstrap, background_tasks, client_limits, nacos_container, prepare_data_dir, sd_notify,
    shutdown,
};
use crate::api::host_filter::HostFilter;
use crate::api::state::{self, App, AppParts};
use crate::api::{dns, grpc, http};
use crate::audit::{AuditEvent, AuditLog};
use crate::auth;
use crate::auth::credentials::tokens::random_string;
use crate::codec::shell;
use crate::codec::text_encoding::log_stray_whitespace;
use crate::domain::clients::usage::maintenance::UsageFile;
use crate::domain::cluster::backup;
use crate::domain::discovery::state as naming_state;
use crate::domain::policy::strategy::timing::RolloutTiming;
use crate::domain::rollout::status::RolloutStatus;
use crate::platform::address_filter::AddressFilter;
use crate::platform::memory_limit::local_data_limits;
use crate::platform::tls::expiry::ExpiryMonitor;
use crate::platform::{clock, fd_limit};
use crate::settings::schema::{process_variables, unknown_variables};
use crate::settings::{ClusterSecret, RaftSettings, Settings};
use crate::telemetry::metrics::Metrics;

/// Maximum time without new data while a request body is being received.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

impl Listeners {
    fn ports(&self) -> std::io::Result<Ports> {
        let port = |listener: &TcpListener| Ok::<_, std::io::Error>(listener.local_addr()?.port());
        Ok(Ports {
            http: port(&self.http)?,
            grpc: port(&self.grpc)?,
            peer: port(&self.peer)?,
            dns: self.dns.as_ref().map(|dns| port(&dns.tcp)).transpose()?,
            mcp_registry: self.mcp_registry.as_ref().map(port).transpose()?,
            http_address: local_probe_address(self.http.local_addr()?).to_string(),
        })
    }
}

/// The reason a node stopped without an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExitReason {
    /// It received a shutdown signal.
    Signal,
    /// An operator's command requires the process to restart with the same data directory.
    Restart,
}

#[derive(serde::Serialize)]
struct Ports {
    http: u16,
    grpc: u16,
    peer: u16,
    #[serde(skip_serializing_if = "Option::is_none")]
    dns: Option<u16>,
    #[serde(rename = "mcpRegistry", skip_serializing_if = "Option::is_none")]
    mcp_registry: Option<u16>,
    /// The address at which a local probe reaches the HTTP listener.
    #[serde(rename = "httpAddress")]
    http_address: String,
}

/// Runs a node until it is stopped or fails.
///
/// # Errors
/// Startup failed, or the node had a fatal error.
pub(crate) async fn run(settings: Settings) -> anyhow::Result<ExitReason> {
    settings.check_variable_names()?;
    nacos_container::check_first_start(&settings)?;
    crate::api::params::set_ascii_names_only(settings.limits.param_check);
    RolloutTiming { interval: settings.limits.rollout_check_interval }.install();
    let limiter = fd_limit::connection_limiter(
        fd_limit::raise_file_limit(),
        segments(&settings.raft),
        client_limits::max_connections(&settings),
    );
    let connections = limiter.client_limit();
    prepare_data_dir::prepare(&settings)?;
    let listeners = Listeners::bind(&settings).await?;
    let ports = listeners.ports()?;
    let mut signals = ShutdownSignals::install()?;
    let mut registry = Registry::default();
    warn_about_ignored_environment(&settings.data_dir);
    let metrics = Arc::new(Metrics::register(&mut registry));
    let expiry = ExpiryMonitor::register(&mut registry);
    let max_polls = settings.limits.max_held_polls.unwrap_or(connections).min(connections);
    let local_member = member(&settings, &ports);
    let raft_settings =
        node_settings(&settings, local_member.clone(), command(&ports.http_address))?;
    let Listeners { http, grpc, peer, dns, mcp_registry } = listeners;
    let at = (http.local_addr()?, grpc.local_addr()?, peer.local_addr()?);
    let node = Node::start(raft_settings, peer.into_std()?, limiter.clone(), &mut registry)
        .await
        .map_err(|error| explain_start_error(error, &settings))?;
    clock::follow_cluster(node.dates());
    if let Err(error) = check_against_cluster(&settings, &node).await {
        node.stop().await;
        return Err(error);
    }
    let audit = AuditLog::open(
        settings.data_dir.join("audit"),
        settings.audit,
        &node,
        metrics.audit_dropped.clone(),
    );
    let peer_address = settings.advertise.with_port(ports.peer).to_string();
    backup::metrics::register(&mut registry, &node, settings.backup.as_ref());
    let app = App::new(AppParts {
        node: node.clone(),
        limits: limits(&settings, limiter),
        http: http_settings(&settings, at.0.ip()),
        backup: settings.backup.clone(),
        ai_settings: settings.ai.clone(),
        auth: auth_settings(&settings, &node, &metrics),
        metrics,
        rollouts: RolloutStatus::register(&mut registry),
        registry: Arc::new(registry),
        audit: Arc::new(audit),
        cluster_secrets: secret_texts(&settings),
        self_ip: peer_address.rsplit_once(':').map_or("", |(host, _)| host).into(),
        naming: naming_settings(&settings, &ports),
        outbound_networks: settings.outbound_networks.clone(),
    });
    let naming = Arc::clone(&app.naming);
    let subscribers = move || naming.subscriptions.connections();
    let usage = UsageFile::open(&settings.data_dir, &node, &app.usage, subscribers);
    let per_ip = settings.limits.max_grpc_connections_per_ip.unwrap_or(connections);
    let server = grpc::Server::new(app.clone(), per_ip);
    let query_handler = ServerQueryHandler { node: node.clone(), server: server.clone() };
    node.set_query_handler(Arc::new(query_handler));
    let tasks = node.task_group();
    background_tasks::spawn(&tasks, &server, &settings, expiry);
    tasks.restartable("usage records", Arc::clone(&usage), UsageFile::run);
    if let Some(sockets) = dns {
        dns::spawn(&tasks, sockets, &app);
    }
    if let Some(listener) = mcp_registry {
        http::mcp_registry::spawn(&tasks, listener, &app);
    }
    tasks.essential("HTTP listener", http::serve(http, app.clone(), tasks.stop_token().clone()));
    grpc::spawn(&tasks, grpc, server);
    write_ports(&settings.data_dir, &ports);
    app.audit.record(started());
    let data_dir = std::path::absolute(&settings.data_dir)?;
    tracing::info!(http = %at.0, grpc = %at.1, peer = %at.2, advertise = %local_member.peer,
        data_dir = %data_dir.display(),
        node = format!("{:016x}", node.id()), held_polls = max_polls,
        version = env!("CARGO_PKG_VERSION"), "server listening");
    log_next_steps(&settings, &ports);
    let mut end = tokio::select! {
        () = signals.recv() => Ok(ExitReason::Signal),
        () = node.restart_requested() => Ok(ExitReason::Restart),
        failure = node.failed() => Err(failure),
    };
    tokio::join!(
        sd_notify::notify_exit(end == Ok(ExitReason::Restart)),
        shutdown::stop(&app, usage, &tasks, end.is_ok())
    );
    // A signal received during shutdown cancels the restart.
    if end == Ok(ExitReason::Restart) && signals.recv().now_or_never().is_some() {
        sd_notify::notify_exit(false).await;
        end = Ok(ExitReason::Signal);
    }
    end.map_err(|failure| anyhow::anyhow!("node stopped after a fatal error: {failure}"))
}

/// Checks the settings that must fit the cluster's state, before the node serves any client.
async fn check_against_cluster(settings: &Settings, node: &Node) -> anyhow::Result<()> {
    bind::check_reachable(settings, node).await?;
    auth_bootstrap::check_changed_setting(settings, node).await
}

/// Adds this node's complete recovery command to an error that calls for one.
fn explain_start_error(error: StartError, settings: &Settings) -> anyhow::Error {
    let introduction = if matches!(error, StartError::LogBehindStore { .. }) {
        "; to continue with the store's data, run"
    } else if matches!(error, StartError::Unrepairable(_) | StartError::DataLost { .. }) {
        ". For this node, the recovery command is"
    } else {
        return error.into();
    };
    // The operator may have another working directory.
    let option = |flag, path: &Path| {
        let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        format!(" {}", shell::option(flag, &path.to_string_lossy()))
    };
    let data_dir = option("--data-dir", &settings.data_dir);
    let key_file = settings.key_file.as_ref().map(|it| option("--encryption-key-file", &it.path));
    anyhow::anyhow!(
        "{error}{introduction} `quorate cluster recover{data_dir}{}`",
        key_file.unwrap_or_default()
    )
}

/// Logs where the console is, and how to replace an unoptimized build.
fn log_next_steps(settings: &Settings, ports: &Ports) {
    let scheme = if settings.tls.is_some() { "https" } else { "http" };
    let url = format!("{scheme}://{}/console/", ports.http_address);
    tracing::info!(%url, "console available");
    if env!("OPT_LEVEL") == "0" {
        tracing::info!(
            "this build is unoptimized and slow; for production, use `cargo build --release --locked`"
        );
    }
}

/// Returns the audit event for the node's start.
fn started() -> AuditEvent {
    let action = "start".to_owned();
    let resource = env!("CARGO_PKG_VERSION").to_owned();
    AuditEvent { action, resource, ..AuditEvent::default() }
}

/// Returns a client that reaches the peers with the credentials in `settings`.
///
/// # Errors
/// The credentials are unusable.
pub fn peer_probe(settings: &Settings) -> anyhow::Result<PeerProbe> {
    let member = Member { peer: settings.advertise.to_string(), ..Member::default() };
    Ok(PeerProbe::new(&node_settings(settings, member, String::new())?)?)
}

fn node_settings(
    settings: &Settings,
    local_member: Member,
    command: String,
) -> anyhow::Result<NodeSettings> {
    let raft = settings.raft.clone();
    Ok(NodeSettings {
        data_dir: settings.data_dir.clone(),
        local_member,
        peers: settings.peers.iter().map(ToString::to_string).collect(),
        join_only: settings.join_only,
        ready_without_leader: settings.ready_without_leader,
        command,
        auto_replace: settings.auto_replace,
        auto_replace_after: settings.auto_replace_after,
        hold_feature_level: settings.hold_feature_level,
        history: settings.history,
        data_limits: local_data_limits(settings.data_quota_bytes),
        secrets: secret_texts(settings),
        read_enforcement: auth::enforcement_reader(waits_for_mode(settings)),
        certificates: settings.peer_tls.as_ref().map(|tls| tls.certificates.clone()),
        keyring: settings.key_file.clone().map(|file| file.keyring).unwrap_or_default(),
        heartbeat: raft.heartbeat,
        election_min: raft.election_min,
        election_max: raft.election_max,
        snapshot_threshold_bytes: raft.snapshot_every_bytes,
        snapshot_interval: raft.snapshot_every,
        log_keep_bytes: raft.log_keep_bytes,
        segment_bytes: u32::try_from(raft.segment_bytes)
            .context("raft_segment_bytes is too large")?,
        wall_clock: WallClock::new(clock::system_ms),
        orphan_protect_percent: settings.limits.held_back_percent,
        host: Host::default(),
    })
}

/// Returns the `quorate cluster` command prefix that reaches this node from its host. It uses the
/// executable's full path if the node was started by path.
fn command(http: &str) -> String {
    let name = std::env::args_os().next().unwrap_or_default();
    let is_path = name.to_string_lossy().contains('/');
    let program = std::env::current_exe().ok().filter(|_| is_path);
    let program =
        program.map_or("quorate".to_owned(), |path| shell::quote(&path.to_string_lossy()));
    if http == "127.0.0.1:8848" {
        format!("{program} cluster")
    } else {
        format!("{program} cluster --server {}", shell::quote(&format!("http://{http}")))
    }
}

fn member(settings: &Settings, ports: &Ports) -> Member {
    Member {
        peer: settings.advertise.or_bound(ports.peer).to_string(),
        http: settings.advertise_http.or_bound(ports.http).to_string(),
        grpc: settings.advertise_grpc.or_bound(ports.grpc).to_string(),
        stays_learner: false,
    }
}

/// Returns the maximum number of Raft log segments, so that file descriptors can be reserved for
/// them.
fn segments(raft: &RaftSettings) -> u64 {
    let bytes = raft.snapshot_every_bytes.saturating_add(raft.log_keep_bytes);
    // Add the active segment, a preallocated one, and one that is being deleted.
    (bytes / raft.segment_bytes.max(1)).saturating_add(3)
}

fn limits(settings: &Settings, limiter: ConnectionLimiter) -> state::Limits {
    let limits = &settings.limits;
    state::Limits {
        connection_limiter: limiter,
        grpc_connections: client_limits::configured_pool(
            "gRPC connections",
            limits.max_grpc_connections,
        ),
        listeners: client_limits::listener_capacity(settings),
        header_timeout: settings.http_idle_timeout,
        body_timeout: BODY_TIMEOUT,
        body_bytes: limits.form_body_max_bytes,
        bodies_in_flight_bytes: limits.body_in_flight_max_bytes,
        requests_per_user: limits.max_requests_per_user,
        requests_per_address: limits.max_requests_per_address,
        metadata: limits.max_metadata,
        keys_per_poll: limits.max_keys_per_poll,
        deadline: limits.proposal_deadline,
        poll_hold_min: limits.poll_hold_min,
        history_days: settings.history.max_age.as_secs() / (24 * 60 * 60),
        compatibility_console: limits.compatibility_console,
        compatibility_admin: limits.compatibility_admin,
    }
}

fn http_settings(settings: &Settings, listen_ip: IpAddr) -> state::HttpSettings {
    let own = [
        &settings.http_listen,
        &settings.advertise,
        &settings.advertise_http,
        &settings.advertise_grpc,
    ];
    let names =
        own.into_iter().map(|it| it.host().to_owned()).chain(settings.allowed_hosts.clone());
    state::HttpSettings {
        listen_ip,
        hosts: Arc::new(HostFilter::new(names.collect())),
        context_path: settings.context_path.clone(),
        trusted_proxies: settings.trusted_proxies.clone(),
        client_address_header: settings.client_address_header,
        tls: settings.tls.clone(),
    }
}

fn naming_settings(settings: &Settings, ports: &Ports) -> naming_state::NamingSettings {
    let limits = &settings.limits;
    naming_state::NamingSettings {
        merge_window: limits.push_merge_window,
        data_dir: settings.data_dir.clone(),
        deadline: limits.proposal_deadline,
        health_check_filter: AddressFilter {
            networks: settings.probe_networks.clone(),
            is_on_loopback: !settings.is_exposed(),
            own_ports: [ports.http, ports.grpc, ports.peer]
                .into_iter()
                .chain(ports.dns)
                .chain(ports.mcp_registry)
                .collect(),
        },
    }
}

/// Replaces a wildcard address (`0.0.0.0` or `[::]`) with the loopback address of the same family.
fn local_probe_address(mut http: SocketAddr) -> SocketAddr {
    match http.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => http.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(ip) if ip.is_unspecified() => http.set_ip(Ipv6Addr::LOCALHOST.into()),
        IpAddr::V4(_) | IpAddr::V6(_) => {}
    }
    http
}

fn warn_about_ignored_environment(data_dir: &Path) {
    nacos_container::warn_about_variables();
    nacos_container::warn_about_unused_volume(data_dir);
    for (name, suggestion) in unknown_variables(process_variables()) {
        let advice = suggestion.map_or("see `quorate serve --help`".to_owned(), |suggestion| {
            format!("did you mean {suggestion}?")
        });
        tracing::warn!(variable = %name, hint = advice, "ignoring unknown environment variable");
    }
}

/// Returns the cluster secrets in hexadecimal, with the primary secret first.
fn secret_texts(settings: &Settings) -> Vec<String> {
    let secrets = settings.cluster_secret.iter().chain(&settings.other_cluster_secret);
    secrets.map(ClusterSecret::header_text).collect()
}

fn warn_about_stray_whitespace(settings: &Settings) {
    for (setting, secret) in [
        ("cluster_secret_file", &settings.cluster_secret),
        ("other_cluster_secret_file", &settings.other_cluster_secret),
    ] {
        if let Some(text) = secret.as_ref().and_then(ClusterSecret::as_text) {
            log_stray_whitespace(setting, text.trim_start_matches('\u{feff}'));
        }
    }
    if let Some(account) = settings.ldap.as_ref().and_then(|ldap| ldap.bind.as_ref()) {
        account.log_stray_whitespace();
    }
}

/// Returns whether this node sets the auth mode of a new cluster, and serves nothing before that.
fn waits_for_mode(settings: &Settings) -> bool {
    settings.is_exposed() || settings.auth.is_some()
}

/// Builds the node-local auth settings. If a key cannot be stored, a temporary one is used, and
/// users must log in again after a restart.
fn auth_settings(settings: &Settings, node: &Node, metrics: &Metrics) -> auth::AuthSettings {
    let failed = |error: std::io::Error| {
        tracing::warn!(%error, "cannot store a key in the data directory; using a temporary key until restart");
        random_string(43).unwrap_or_default()
    };
    let own = || prepare_data_dir::own_secret(&settings.data_dir).unwrap_or_else(failed);
    let secrets = secret_texts(settings);
    warn_about_stray_whitespace(settings);
    if settings.cluster_secret.as_ref().is_some_and(ClusterSecret::has_byte_order_mark) {
        tracing::warn!(
            "cluster_secret_file begins with a byte order mark, which is part of the secret; use \
             an identical file on all nodes"
        );
    }
    if secrets.first() != secrets.last() {
        tracing::warn!(
            token_ttl = ?settings.token_ttl,
            "cluster secret rotation in progress; after every node has the new secret as cluster_secret_file, wait \
             for token_ttl before you remove other_cluster_secret_file. Removing it earlier revokes login tokens, \
             and Go clients, Python clients and Java clients older than 2.5 get 403 until their next \
             scheduled login"
        );
    }
    if settings.token_key.is_some() {
        tracing::warn!(
            "accepting tokens signed by Nacos; remove token_key_file after all clients have \
             logged in to Quorate"
        );
    }
    auth::AuthSettings {
        is_exposed: settings.is_exposed(),
        waits_for_mode: waits_for_mode(settings),
        was_created_with_auth: node.was_created_with_auth(),
        is_secret_shared: settings.cluster_secret.is_some(),
        secrets: if secrets.is_empty() { vec![own()] } else { secrets },
        operator_key: prepare_data_dir::operator_key(&settings.data_dir).unwrap_or_else(failed),
        token_ttl: settings.token_ttl,
        token_key: settings.token_key.clone(),
        issuer_files: Arc::clone(&settings.issuer_files),
        oidc_revalidation_interval: settings.oidc_revalidation_interval,
        ldap: settings.ldap.clone(),
        issuer_failures: metrics.issuer_failures.clone(),
        password_checks: metrics.password_checks.clone(),
        login_blocks: metrics.login_blocks.clone(),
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
