//! [`Settings`] (as written) → [`Config`] (as meant), or all mistakes at once.
//!
//! Runs before a socket opens or a directory is made. The only files read here are that of the
//! settings, the cluster secret and certificates. Nothing reads a setting after this.

mod directory;
pub(crate) mod endpoint;
pub(crate) mod file;
mod issuers;
mod log;
mod names;
mod proxies;
mod quantity;
mod reader;
mod secret;
pub(crate) mod settings;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use quorate_raft::trim::HistoryBounds;
use rustls::pki_types::CertificateDer;

use self::endpoint::Endpoint;
pub(crate) use self::log::{LogFormat, is_mistyped_level};
pub(crate) use self::names::SettingNames;
pub(crate) use self::proxies::ProxyHeader;
use self::proxies::networks;
use self::reader::Reader;
pub(crate) use self::secret::ClusterSecret;
use self::settings::Settings;
use crate::access::records::Mode;
use crate::access::{DirectorySettings, IssuerFiles, TokenKey};
use crate::audit::Bounds;
use crate::tls::Tls;
use crate::tls::peers::PeerTls;

/// How this node was asked to run. Ports may be 0 until the listeners are bound.
#[derive(Debug)]
pub(crate) struct Config {
    /// Where everything this node keeps lives.
    pub(crate) data_dir: PathBuf,
    /// Where HTTP clients are accepted.
    pub(crate) http_listen: Endpoint,
    /// Below which path the routes of Nacos are, without a slash at its end.
    pub(crate) context_path: String,
    /// How long an HTTP connection may be idle.
    pub(crate) http_idle_timeout: Duration,
    /// Networks of the reverse proxies that may report a client's address.
    pub(crate) trusted_proxies: Vec<IpNet>,
    pub(crate) client_address_header: ProxyHeader,
    /// Where instances are checked; empty: as follows from the rights.
    pub(crate) probe_networks: Vec<IpNet>,
    /// For the HTTP and the gRPC port.
    pub(crate) tls: Option<Arc<Tls>>,
    /// Where gRPC clients are accepted.
    pub(crate) grpc_listen: Endpoint,
    /// Where the other nodes are accepted.
    pub(crate) peer_listen: Endpoint,
    /// No other node is expected, so that `peer_listen` stayed on this machine by itself.
    pub(crate) is_alone: bool,
    /// Where services are told over DNS; `None`: nowhere.
    pub(crate) dns_listen: Option<Endpoint>,
    /// Where the other nodes find this one. Port 0 stands for the bound peer port
    /// ([`Endpoint::or_bound`]); never 0 with [`Config::peers`].
    pub(crate) advertise: Endpoint,
    /// HTTP address that clients are told; port 0 stands for the bound one.
    pub(crate) advertise_http: Endpoint,
    /// gRPC address that clients are told; port 0 stands for the bound one.
    pub(crate) advertise_grpc: Endpoint,
    /// All members, this one included; empty for a cluster of one.
    pub(crate) peers: Vec<Endpoint>,
    /// Never found a cluster.
    pub(crate) join_only: bool,
    /// Replace a voter whose disk was lost by the empty node at its address.
    pub(crate) auto_replace: bool,
    /// After so long a silence of the lost one.
    pub(crate) auto_replace_after: Duration,
    /// How much history is kept.
    pub(crate) history: HistoryBounds,
    /// How a new cluster begins to judge its clients; `None`: by whether others can reach this node.
    pub(crate) auth: Option<Mode>,
    /// Password of the first administrator while there is none.
    pub(crate) first_password_file: Option<PathBuf>,
    /// How long the token of a login counts.
    pub(crate) token_ttl: Duration,
    /// Tokens that a Nacos cluster has signed with it count, too.
    pub(crate) token_key: Option<TokenKey>,
    /// How much of the audit log is kept.
    pub(crate) audit: Bounds,
    /// Who vouches for issuers of tokens, beside those whom everybody trusts.
    pub(crate) issuer_authorities: Vec<CertificateDer<'static>>,
    /// CA certificates and client secrets for OIDC providers.
    pub(crate) issuer_files: Arc<IssuerFiles>,
    /// How often they are asked about those who have logged in there.
    pub(crate) issuer_ask_every: Duration,
    /// Where users are looked up who have no password here.
    pub(crate) directory: Option<DirectorySettings>,
    /// What every call between nodes must carry.
    pub(crate) cluster_secret: Option<ClusterSecret>,
    /// Certificates of the nodes.
    pub(crate) peer_tls: Option<PeerTls>,
    /// Taken from other nodes and operators, too.
    pub(crate) other_cluster_secret: Option<ClusterSecret>,
    /// Filter of the log, known to parse.
    pub(crate) log: String,
    /// Form of the log.
    pub(crate) log_format: LogFormat,
    /// Bounds on what clients may ask for.
    pub(crate) limits: LimitSettings,
    /// Times and sizes of the agreement.
    pub(crate) raft: RaftSettings,
    /// What the settings are called by whoever wrote them, for messages about them.
    pub(crate) names: SettingNames,
}

/// Bounds on what clients may ask for.
#[derive(Debug, Clone)]
pub(crate) struct LimitSettings {
    /// Long polls held at once; `None`: as many as the limit of open files leaves.
    pub(crate) max_held_polls: Option<usize>,
    /// gRPC connections at one time; `None`: as many as there may be sockets.
    pub(crate) max_grpc_connections: Option<usize>,
    /// Of them, of clients at one address; `None`: any number.
    pub(crate) max_grpc_connections_per_ip: Option<usize>,
    /// Requests of one user in a second; `None`: any number.
    pub(crate) max_requests_per_user: Option<usize>,
    /// The same of one address.
    pub(crate) max_requests_per_address: Option<usize>,
    /// Characters of an instance's metadata; `None`: as follows from the dialect.
    pub(crate) max_metadata: Option<usize>,
    /// Keys that one poll may name.
    pub(crate) max_keys_per_poll: usize,
    /// Largest request body.
    pub(crate) form_body_max_bytes: usize,
    /// Request bodies held at once, in all.
    pub(crate) body_in_flight_max_bytes: usize,
    /// How long a write waits for its majority.
    pub(crate) proposal_deadline: Duration,
    /// Shortest time that a long poll is held.
    pub(crate) poll_hold_min: Duration,
    /// How long changes of a service wait for each other after a push.
    pub(crate) push_merge_window: Duration,
    /// The share of a service's instances that a lost node may take with it at once, in percent.
    pub(crate) held_back_percent: usize,
    /// Whether v1's and v2's routes of the console are served.
    pub(crate) compatibility_console: bool,
    /// Whether v1's and v2's routes of administrators are served.
    pub(crate) compatibility_admin: bool,
}

/// Times and sizes of the agreement.
#[derive(Debug, Clone)]
pub(crate) struct RaftSettings {
    /// How often a leader is heard.
    pub(crate) heartbeat: Duration,
    /// Least election time-out; more than `heartbeat`.
    pub(crate) election_min: Duration,
    /// Most election time-out; more than `election_min`.
    pub(crate) election_max: Duration,
    /// Log bytes after which the next snapshot is built.
    pub(crate) snapshot_every_bytes: u64,
    /// Time after which the next snapshot is built, if anything was written.
    pub(crate) snapshot_every: Duration,
    /// Log kept behind the newest snapshot.
    pub(crate) log_keep_bytes: u64,
    /// Size of one file of the log.
    pub(crate) segment_bytes: u64,
}

/// Everything that is wrong with the settings, one line each.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.join("\n"))]
pub(crate) struct Mistakes(pub(crate) Vec<String>);

impl Config {
    /// Judges `settings` as a whole.
    ///
    /// # Errors
    /// [`Mistakes`] of all settings and sources together.
    pub(crate) fn from_settings(settings: Settings) -> Result<Self, Mistakes> {
        let mut reader = Reader::new(settings);
        let config = Self::read(&mut reader);
        if reader.mistakes.is_empty() { Ok(config) } else { Err(Mistakes(reader.mistakes)) }
    }

    fn read(reader: &mut Reader) -> Self {
        let data_dir = reader
            .value("data_dir", data_directory)
            .unwrap_or_else(|| PathBuf::from("./quorate-data"));
        let (http_listen, nodes_beside) = reader.http_listen();
        let context_path =
            reader.value("context_path", context_path).unwrap_or_else(|| "/nacos".to_owned());
        let http_idle_timeout = reader.time("http_idle_timeout", 1000..=3_600_000, 90_000);
        let trusted_proxies = reader.value("trusted_proxies", networks).unwrap_or_default();
        let proxy_header = reader.value("client_address_header", ProxyHeader::parse);
        let probe_networks = reader.value("probe_networks", networks).unwrap_or_default();
        let tls = reader.tls();
        let grpc_listen = reader.derived_listen("grpc_listen", &http_listen, 1000);
        let peers = reader.value("peers", peer_list).unwrap_or_default();
        let join_only = reader.value("join_only", join_only).unwrap_or(JoinOnly::No);
        let cluster_secret = reader.value("cluster_secret_file", ClusterSecret::read);
        let other_cluster_secret =
            reader.value("other_cluster_secret_file", ClusterSecret::read_if_there).flatten();
        let peer_tls = reader.peer_tls(cluster_secret.is_some());
        let is_single = peers.is_empty() && join_only == JoinOnly::No;
        let (peer_listen, is_alone) = reader.peer_listen(&nodes_beside, is_single);
        let dns_listen = reader.value("dns_listen", dns_place).flatten();
        let mut listeners = vec![
            ("http_listen", &http_listen),
            ("grpc_listen", &grpc_listen),
            ("peer_listen", &peer_listen),
        ];
        listeners.extend(dns_listen.as_ref().map(|dns| ("dns_listen", dns)));
        reader.refuse_collisions(&listeners);
        let advertise = reader.advertise(&peer_listen);
        let advertise_http = reader.client_address("advertise_http", &http_listen, &advertise);
        let advertise_grpc = reader.client_address("advertise_grpc", &grpc_listen, &advertise);
        // `peers` founds; a node that has an identity may have moved away from it.
        if !data_dir.join("node.json").exists() {
            reader.check_membership(&peers, &advertise, join_only);
        }
        let join_only = match join_only {
            JoinOnly::No => false,
            JoinOnly::Yes => true,
            JoinOnly::Unlisted => !peers.contains(&advertise),
        };
        let auto_replace = reader.value("auto_replace", quantity::truth).unwrap_or(true);
        let auto_replace_after = reader.time("auto_replace_after", 1_000..=86_400_000, 30_000);
        let history = reader.history();
        reader.require_secret(&peer_listen, cluster_secret.as_ref());
        let auth = reader.value("auth", auth_mode).flatten();
        if auth.is_some_and(|mode| mode != Mode::Off) && peers.len() > 1 && cluster_secret.is_none()
        {
            let reason = "required, because auth lets rights count and there are several nodes: none would \
                          take the tokens of another";
            reader.refuse("cluster_secret_file", reason);
        }
        let first_password_file = reader.value("first_password_file", password_file);
        let token_ttl = reader.time("token_ttl", 60_000..=2_592_000_000, 18_000_000);
        let token_key = reader.value("token_key_file", secret::token_key);
        let audit = audit_bounds(reader);
        let (issuer_authorities, issuer_files) = reader.issuers();
        let issuer_ask_every = reader.time("issuer_ask_every", 1_000..=86_400_000, 300_000);
        let directory = reader.directory(&issuer_authorities);
        let log = reader
            .value("log", log::filter)
            .unwrap_or_else(|| settings::default_of("log").to_owned());
        let log_format = reader.value("log_format", log::form).unwrap_or(LogFormat::Text);
        Self {
            data_dir,
            http_listen,
            context_path,
            http_idle_timeout,
            trusted_proxies,
            client_address_header: proxy_header.unwrap_or_default(),
            probe_networks,
            tls,
            grpc_listen,
            peer_listen,
            is_alone,
            dns_listen,
            advertise,
            advertise_http,
            advertise_grpc,
            peers,
            join_only,
            auto_replace,
            auto_replace_after,
            history,
            auth,
            first_password_file,
            token_ttl,
            token_key,
            audit,
            issuer_authorities,
            issuer_files,
            issuer_ask_every,
            directory,
            cluster_secret,
            peer_tls,
            other_cluster_secret,
            log,
            log_format,
            limits: LimitSettings::read(reader),
            raft: RaftSettings::read(reader),
            names: reader.names.clone(),
        }
    }

    /// Whether somebody beyond this machine can reach a client listener.
    pub(crate) fn clients_beyond_loopback(&self) -> bool {
        let dns = self.dns_listen.as_ref().is_some_and(|dns| !dns.is_loopback());
        !self.http_listen.is_loopback() || !self.grpc_listen.is_loopback() || dns
    }
}

const MIB: u64 = 1024 * 1024;

fn audit_bounds(reader: &mut Reader) -> Bounds {
    let files = reader.value("audit_files", |text| quantity::count(text, &(0..=10_000)));
    let bytes = reader.size("audit_file_bytes", 64 * 1024..=1024 * MIB, 64 * MIB);
    Bounds { files: files.unwrap_or(8), bytes }
}

impl LimitSettings {
    fn read(reader: &mut Reader) -> Self {
        let limits = Self {
            max_held_polls: reader.bound("max_held_polls"),
            max_grpc_connections: reader.bound("max_grpc_connections"),
            max_grpc_connections_per_ip: reader.bound("max_grpc_connections_per_ip"),
            max_requests_per_user: reader.bound("max_requests_per_user"),
            max_requests_per_address: reader.bound("max_requests_per_address"),
            max_metadata: reader.bound("max_metadata"),
            max_keys_per_poll: reader
                .value("max_keys_per_poll", |text| quantity::count(text, &(1..=1_000_000)))
                .unwrap_or(10_000),
            form_body_max_bytes: in_memory(reader.size(
                "form_body_max_bytes",
                1024..=1024 * MIB,
                32 * MIB,
            )),
            body_in_flight_max_bytes: in_memory(reader.size(
                "body_in_flight_max_bytes",
                1024..=64 * 1024 * MIB,
                256 * MIB,
            )),
            proposal_deadline: reader.time("proposal_deadline", 100..=60_000, 5000),
            poll_hold_min: reader.time("poll_hold_min", 1..=60_000, 10_000),
            push_merge_window: reader.time("push_merge_window", 1..=60_000, 100),
            held_back_percent: reader
                .value("held_back_percent", |text| quantity::count(text, &(0..=100)))
                .unwrap_or(50),
            compatibility_console: reader
                .value("compatibility_console", quantity::truth)
                .unwrap_or(true),
            compatibility_admin: reader
                .value("compatibility_admin", quantity::truth)
                .unwrap_or(true),
        };
        reader.ordered(
            ["form_body_max_bytes", "body_in_flight_max_bytes"],
            limits.form_body_max_bytes <= limits.body_in_flight_max_bytes,
            "body_in_flight_max_bytes must have room for one body of form_body_max_bytes",
        );
        limits
    }
}

/// More than can be addressed is as good as all that can.
fn in_memory(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

impl RaftSettings {
    fn read(reader: &mut Reader) -> Self {
        let raft = Self {
            heartbeat: reader.time("raft_heartbeat", 10..=10_000, 100),
            election_min: reader.time("raft_election_min", 20..=60_000, 400),
            election_max: reader.time("raft_election_max", 30..=120_000, 800),
            snapshot_every_bytes: reader.size(
                "snapshot_every_bytes",
                4096..=1024 * 1024 * MIB,
                256 * MIB,
            ),
            snapshot_every: reader.time("snapshot_every_seconds", 1000..=604_800_000, 3_600_000),
            log_keep_bytes: reader.size("raft_log_keep_bytes", 0..=1024 * 1024 * MIB, 64 * MIB),
            segment_bytes: reader.size("raft_segment_bytes", 64 * 1024..=1024 * MIB, 64 * MIB),
        };
        reader.ordered(
            ["raft_heartbeat", "raft_election_min"],
            raft.heartbeat < raft.election_min,
            "raft_election_min must be more than raft_heartbeat",
        );
        reader.ordered(
            ["raft_election_min", "raft_election_max"],
            raft.election_min < raft.election_max,
            "raft_election_max must be more than raft_election_min",
        );
        raft
    }
}

/// Reads the time-out of `quorate health`.
///
/// # Errors
/// A text that says what is allowed.
pub(crate) fn probe_timeout(text: &str) -> Result<Duration, String> {
    quantity::duration(text, &(Duration::from_millis(1)..=Duration::from_hours(1)))
}

/// Reads a duration of a command.
///
/// # Errors
/// A text that says what is allowed.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    quantity::duration(text, &(Duration::from_secs(1)..=Duration::from_hours(366 * 24)))
}

/// When a node never founds a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum JoinOnly {
    No,
    Yes,
    /// When its address is not one of the founding ones.
    Unlisted,
}

fn join_only(text: &str) -> Result<JoinOnly, String> {
    if text.trim() == "unlisted" {
        return Ok(JoinOnly::Unlisted);
    }
    let truth = quantity::truth(text)
        .map_err(|_| format!("{text:?}: allowed are true, false and unlisted"))?;
    Ok(if truth { JoinOnly::Yes } else { JoinOnly::No })
}

/// How clients are judged at first; blank: as follows from the listeners.
fn auth_mode(text: &str) -> Result<Option<Mode>, String> {
    match text.trim().to_ascii_lowercase().as_str() {
        "" => Ok(None),
        "off" => Ok(Some(Mode::Off)),
        "observe" => Ok(Some(Mode::Observe)),
        "enforce" => Ok(Some(Mode::Enforce)),
        _ => Err(format!("{text:?}: allowed are enforce, observe and off")),
    }
}

/// A file that holds a password. It is read when it is needed, and need not be there before.
fn password_file(text: &str) -> Result<PathBuf, String> {
    let path = Path::new(text);
    if path.is_dir() { Err(format!("{text} is not a file")) } else { Ok(path.to_owned()) }
}

fn data_directory(text: &str) -> Result<PathBuf, String> {
    if text.is_empty() {
        return Err("\"\": write a DIR".to_owned());
    }
    let path = Path::new(text);
    if path.exists() && !path.is_dir() {
        return Err(format!("{text:?} exists and is not a directory"));
    }
    Ok(path.to_owned())
}

fn peer_list(text: &str) -> Result<Vec<Endpoint>, String> {
    let mut peers = Vec::new();
    let mut wrong = Vec::new();
    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        match Endpoint::parse(part) {
            Err(reason) => wrong.push(reason),
            Ok(peer) if peer.port() == 0 || peer.is_unspecified() => {
                wrong
                    .push(format!("{part:?} cannot be dialled: write a HOST and a port from 1 on"));
            }
            Ok(peer) if peers.contains(&peer) => wrong.push(format!("{part:?} stands twice")),
            Ok(peer) => peers.push(peer),
        }
    }
    if wrong.is_empty() { Ok(peers) } else { Err(wrong.join("; ")) }
}

/// A path as clients are set to it, with or without its slashes.
fn context_path(text: &str) -> Result<String, String> {
    let names = text.trim().trim_matches('/');
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.~/".contains(letter);
    if !names.chars().all(is_plain) || names.contains("//") {
        return Err(format!(
            "{text:?}: allowed are letters, digits, - _ . ~ and /, such as /nacos"
        ));
    }
    if names.split('/').next() == Some("console") {
        return Err(format!("{text:?}: the console of this server is there"));
    }
    Ok(if names.is_empty() { String::new() } else { format!("/{names}") })
}

/// Where DNS is served, or `none`.
fn dns_place(text: &str) -> Result<Option<Endpoint>, String> {
    if text == "none" { Ok(None) } else { Endpoint::parse(text).map(Some) }
}

#[cfg(test)]
mod tests;
