//! Node settings: validates the raw [`RawSettings`] into a [`Settings`], or reports every error at once.
//!
//! Validation runs before the node opens a socket or creates a directory. It reads only the
//! settings file and the secret and certificate files that the settings name.
//!
//! - [`schema`]: the list of settings, with their defaults.
//! - [`file`](mod@file), [`reader`], [`source_names`]: read the values and record where each was
//!   set.
//! - [`value_parsers`], [`endpoint`], [`units`], [`log`], [`secret`], [`proxies`], [`ai`],
//!   [`backup`], [`ldap`], [`oidc`]: parse the values.
//!   [`error`] lists the reasons for rejecting one.

mod ai;
mod backup;
mod encryption;
pub mod endpoint;
mod error;
pub(crate) mod file;
mod ldap;
mod log;
mod oidc;
mod proxies;
mod reader;
pub mod schema;
mod secret;
mod source_names;
pub mod units;
mod value_parsers;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use quorate_raft::node::history_retention::HistoryRetention;
use rustls::pki_types::CertificateDer;

pub(crate) use self::ai::AiSettings;
pub(crate) use self::backup::BackupSettings;
use self::endpoint::Endpoint;
pub(crate) use self::proxies::ProxyHeader;
use self::proxies::{host_names, networks};
use self::reader::{SettingsReader, parse_default};
use self::schema::RawSettings;
pub use self::secret::ClusterSecret;
pub(crate) use self::source_names::SettingNames;
use self::value_parsers::{
    JoinOnly, auth_mode, context_path, data_directory, join_only, optional_address, password_file,
    peer_list,
};
pub use self::value_parsers::{duration, probe_timeout};
use crate::audit::AuditRetention;
use crate::auth::records::AuthMode;
use crate::auth::{IssuerFiles, LdapSettings, NacosTokenKey};
use crate::platform::key_file::KeyFile;
use crate::platform::memory_limit::memory_limit;
use crate::platform::tls::Tls;
use crate::platform::tls::peers::PeerTls;
use crate::telemetry::logging::LogFormat;

/// Validated settings of this node. A port can be 0 until its listener is bound.
#[derive(Debug)]
pub struct Settings {
    pub data_dir: PathBuf,
    pub http_listen: Endpoint,
    /// Path prefix of the Nacos routes, without a trailing slash.
    pub(crate) context_path: String,
    pub(crate) http_idle_timeout: Duration,
    /// Networks of the reverse proxies that may report a client's address.
    pub(crate) trusted_proxies: Vec<IpNet>,
    pub(crate) client_address_header: ProxyHeader,
    /// Further names that a loopback listener accepts in `Host`.
    pub(crate) allowed_hosts: Vec<String>,
    /// Networks that health checks may connect to. If empty, any address is allowed, except that an
    /// exposed node with enforced access control excludes its own and link-local addresses.
    pub(crate) probe_networks: Vec<IpNet>,
    /// Networks that webhooks and rollout gates may connect to. If empty, a default policy applies.
    pub(crate) outbound_networks: Vec<IpNet>,
    /// TLS for the HTTP and gRPC ports.
    pub(crate) tls: Option<Arc<Tls>>,
    pub grpc_listen: Endpoint,
    pub peer_listen: Endpoint,
    /// True if `peer_listen` defaulted to loopback because no other node is expected.
    pub(crate) is_standalone: bool,
    /// Listen address of the DNS server. `None` disables DNS.
    pub(crate) dns_listen: Option<Endpoint>,
    /// Address at which the other nodes reach this node. Port 0 stands for the bound peer port
    /// ([`Endpoint::or_bound`]), and is rejected if [`Settings::peers`] is set.
    pub advertise: Endpoint,
    /// HTTP address reported to clients. Port 0 stands for the bound port.
    pub(crate) advertise_http: Endpoint,
    /// gRPC address reported to clients. Port 0 stands for the bound port.
    pub(crate) advertise_grpc: Endpoint,
    /// Initial members, including this node. Empty for a single-node cluster.
    pub peers: Vec<Endpoint>,
    /// Never bootstrap a new cluster.
    pub join_only: bool,
    /// Stay ready while the node has state but no leader.
    pub(crate) ready_without_leader: bool,
    /// Replace a voter that lost its disk with the empty node at the same address.
    pub(crate) auto_replace: bool,
    /// Time for which a voter must have been unreachable before `auto_replace` replaces it.
    pub(crate) auto_replace_after: Duration,
    /// Keep the feature level until an operator finishes the upgrade.
    pub(crate) hold_feature_level: bool,
    /// Retention of the configuration history.
    pub(crate) history: HistoryRetention,
    /// The data quota. `None` derives it from the memory limit.
    pub(crate) data_quota_bytes: Option<u64>,
    /// Keys for encryption at rest.
    pub key_file: Option<KeyFile>,
    /// Scheduled backups. `None` disables them.
    pub(crate) backup: Option<BackupSettings>,
    pub(crate) ai: AiSettings,
    /// Auth mode of a new cluster. With `None`, access control is enforced if a client listener is
    /// on a non-loopback address.
    pub(crate) auth: Option<AuthMode>,
    /// Password file for creating the first administrator.
    pub(crate) first_password_file: Option<PathBuf>,
    /// Lifetime of a login token.
    pub(crate) token_ttl: Duration,
    /// Signing key of a Nacos cluster whose tokens are also accepted.
    pub(crate) token_key: Option<NacosTokenKey>,
    /// Retention of the audit log.
    pub(crate) audit: AuditRetention,
    /// Additional CA certificates for OIDC providers and LDAP, as read at startup.
    pub(crate) issuer_authorities: Vec<CertificateDer<'static>>,
    /// CA certificates and client secrets for OIDC providers.
    pub(crate) issuer_files: Arc<IssuerFiles>,
    /// Interval for revalidating users who logged in with OIDC.
    pub(crate) oidc_revalidation_interval: Duration,
    /// LDAP server for users without a local account.
    pub(crate) ldap: Option<LdapSettings>,
    /// Secret that authenticates every request between nodes.
    pub(crate) cluster_secret: Option<ClusterSecret>,
    /// Certificates for mTLS between nodes.
    pub(crate) peer_tls: Option<PeerTls>,
    /// Second secret that is accepted during a rotation.
    pub(crate) other_cluster_secret: Option<ClusterSecret>,
    /// Log filter, already validated.
    pub log: String,
    pub(crate) log_format: LogFormat,
    pub(crate) limits: LimitSettings,
    pub raft: RaftSettings,
    /// The flag, variable or file key that set each setting, for error messages.
    pub(crate) names: SettingNames,
}

/// Limits and options for client requests.
#[derive(Debug, Clone)]
pub(crate) struct LimitSettings {
    /// Maximum number of held long polls. `None` derives it from the open-file limit.
    pub(crate) max_held_polls: Option<usize>,
    /// Maximum number of gRPC connections. `None` derives it from the open-file limit.
    pub(crate) max_grpc_connections: Option<usize>,
    /// Maximum number of gRPC connections per client IP address, as the client reports it. `None`
    /// is unlimited.
    pub(crate) max_grpc_connections_per_ip: Option<usize>,
    /// Rate limit per user on this node, in requests per second. `None` is unlimited.
    pub(crate) max_requests_per_user: Option<usize>,
    /// Rate limit per client address on this node, in requests per second. `None` is unlimited.
    pub(crate) max_requests_per_address: Option<usize>,
    /// Maximum total characters in an instance's metadata. `None` uses the default of the request's
    /// protocol, HTTP or gRPC.
    pub(crate) max_metadata: Option<usize>,
    pub(crate) max_keys_per_poll: usize,
    /// Maximum size of one request body.
    pub(crate) form_body_max_bytes: usize,
    /// Maximum total size of the request bodies in memory.
    pub(crate) body_in_flight_max_bytes: usize,
    /// Time that a write waits for a quorum.
    pub(crate) proposal_deadline: Duration,
    /// Minimum time for which a long poll is held.
    pub(crate) poll_hold_min: Duration,
    /// Time between two checks of a rollout's gates.
    pub(crate) rollout_check_interval: Duration,
    /// Time after a push during which further changes to the service are batched.
    pub(crate) push_merge_window: Duration,
    /// If the loss of a node would remove more than this percentage of a service's instances, their
    /// removal is delayed.
    pub(crate) held_back_percent: usize,
    /// Restrict data IDs and groups to ASCII.
    pub(crate) param_check: bool,
    /// Serve the v1 and v2 console routes.
    pub(crate) compatibility_console: bool,
    /// Serve the v1 and v2 admin routes.
    pub(crate) compatibility_admin: bool,
}

/// Raft timeouts and log sizes.
#[derive(Debug, Clone)]
pub struct RaftSettings {
    /// Interval between the leader's heartbeats.
    pub heartbeat: Duration,
    /// Minimum election timeout; greater than `heartbeat`.
    pub(crate) election_min: Duration,
    /// Maximum election timeout; greater than `election_min`.
    pub(crate) election_max: Duration,
    /// Bytes written to the Raft log after which the next snapshot is built.
    pub(crate) snapshot_every_bytes: u64,
    /// Time after which the next snapshot is built, if anything was written.
    pub(crate) snapshot_every: Duration,
    /// Bytes of the Raft log to retain behind the latest snapshot.
    pub(crate) log_keep_bytes: u64,
    /// Size of one log segment file.
    pub(crate) segment_bytes: u64,
}

/// All validation errors of the settings, one line each.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.join("\n"))]
pub struct SettingsErrors(pub(crate) Vec<String>);

impl Settings {
    /// Validates `raw`.
    ///
    /// # Errors
    /// Returns the errors of all settings and sources together.
    pub fn from_raw(raw: RawSettings) -> Result<Self, SettingsErrors> {
        let mut reader = SettingsReader::new(raw);
        let settings = Self::read(&mut reader);
        if reader.errors.is_empty() { Ok(settings) } else { Err(SettingsErrors(reader.errors)) }
    }

    fn read(reader: &mut SettingsReader) -> Self {
        let data_dir = data_dir(reader);
        let (http_listen, peer_base) = reader.http_listen();
        let context_path = reader.value_or_default("context_path", context_path);
        let http_idle_timeout = reader.duration("http_idle_timeout", 1000..=3_600_000);
        let trusted_proxies = reader.value_or_default("trusted_proxies", networks);
        let client_address_header =
            reader.value_or_default("client_address_header", ProxyHeader::parse);
        let probe_networks = reader.value("probe_networks", networks).unwrap_or_default();
        let outbound_networks = reader.value("outbound_networks", networks).unwrap_or_default();
        let tls = reader.tls();
        let grpc_listen = reader.derived_listen("grpc_listen", &http_listen, 1000);
        let peers = reader.value("peers", peer_list).unwrap_or_default();
        let join_only = reader.value_or_default("join_only", join_only);
        let cluster_secret = reader.value("cluster_secret_file", ClusterSecret::read);
        let other_cluster_secret =
            reader.value("other_cluster_secret_file", ClusterSecret::read_if_exists).flatten();
        let peer_tls = reader.peer_tls(cluster_secret.is_some());
        let is_single = peers.is_empty() && join_only == JoinOnly::No;
        let (peer_listen, is_standalone) = reader.peer_listen(&peer_base, is_single);
        let dns_listen = reader.value_or_default("dns_listen", optional_address);
        let ai = reader.ai();
        let mut listeners = vec![("http_listen", &http_listen), ("grpc_listen", &grpc_listen)];
        listeners.push(("peer_listen", &peer_listen));
        listeners.extend(dns_listen.as_ref().map(|dns| ("dns_listen", dns)));
        listeners.extend(ai.registry.as_ref().map(|it| ("mcp_registry_listen", &it.listen)));
        reader.reject_collisions(&listeners);
        let advertise = reader.advertise(&peer_listen);
        let advertise_http = reader.client_address("advertise_http", &http_listen, &advertise);
        let advertise_grpc = reader.client_address("advertise_grpc", &grpc_listen, &advertise);
        // Check this node's address against `peers` only on its first start. `peers` is used only
        // to bootstrap, and a node that already has an identity may have changed its address since.
        if !data_dir.join("node.json").exists() {
            reader.check_membership(&peers, &advertise, join_only);
        }
        let join_only = match join_only {
            JoinOnly::No => false,
            JoinOnly::Yes => true,
            JoinOnly::Unlisted => !peers.contains(&advertise),
        };
        let auto_replace = reader.boolean("auto_replace");
        let auto_replace_after = reader.duration("auto_replace_after", 1_000..=86_400_000);
        reader.require_secret(&peer_listen, cluster_secret.as_ref());
        let auth = initial_auth_mode(reader, peers.len() > 1 && cluster_secret.is_none());
        let first_password_file = reader.value("first_password_file", password_file);
        let token_ttl = reader.duration("token_ttl", 60_000..=2_592_000_000);
        let token_key = reader.value("token_key_file", secret::token_key);
        let audit = audit_retention(reader);
        let (issuer_authorities, issuer_files) = reader.issuers();
        let oidc_revalidation_interval =
            reader.duration("issuer_revalidate_interval", 1_000..=86_400_000);
        let ldap = reader.ldap(&issuer_authorities);
        let ready_without_leader = reader.boolean("ready_without_leader");
        let log = reader.value_or_default("log", log::filter);
        let log_format = reader.value_or_default("log_format", log::parse_format);
        Self {
            key_file: reader.key_file(&data_dir),
            backup: reader.backup(&data_dir),
            data_dir,
            http_listen,
            context_path,
            http_idle_timeout,
            trusted_proxies,
            client_address_header,
            allowed_hosts: reader.value_or_default("allowed_hosts", host_names),
            probe_networks,
            outbound_networks,
            tls,
            grpc_listen,
            peer_listen,
            is_standalone,
            dns_listen,
            advertise,
            advertise_http,
            advertise_grpc,
            peers,
            join_only,
            ready_without_leader,
            auto_replace,
            auto_replace_after,
            hold_feature_level: reader.boolean("hold_feature_level"),
            history: reader.history(),
            data_quota_bytes: reader
                .value_or_default("data_quota_bytes", value_parsers::data_quota),
            ai,
            auth,
            first_password_file,
            token_ttl,
            token_key,
            audit,
            issuer_authorities,
            issuer_files,
            oidc_revalidation_interval,
            ldap,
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

    /// Checks this process's environment for misspelled variables.
    ///
    /// # Errors
    /// A variable is close to the name of a setting that is unset, so its default would apply.
    pub fn check_variable_names(&self) -> Result<(), SettingsErrors> {
        let error = |(name, value): (String, String)| {
            let setting = schema::misspelled_setting(&name, &value)?;
            (!self.names.has(setting.key)).then(|| schema::misspelling_message(&name, setting.env))
        };
        let errors: Vec<String> = schema::process_variables().filter_map(error).collect();
        if errors.is_empty() { Ok(()) } else { Err(SettingsErrors(errors)) }
    }

    /// Returns whether any client listener is bound to a non-loopback address.
    pub(crate) fn is_exposed(&self) -> bool {
        let dns = self.dns_listen.as_ref().is_some_and(|dns| !dns.is_loopback());
        !self.http_listen.is_loopback() || !self.grpc_listen.is_loopback() || dns
    }
}

/// Reads `data_dir`. The default is not validated, because that depends on the file system.
fn data_dir(reader: &mut SettingsReader) -> PathBuf {
    let configured = reader.value("data_dir", data_directory);
    configured.unwrap_or_else(|| PathBuf::from(schema::default_value("data_dir")))
}

/// Reads `auth`. A cluster of several nodes cannot enable authentication without a secret.
fn initial_auth_mode(reader: &mut SettingsReader, cluster_lacks_secret: bool) -> Option<AuthMode> {
    let auth = reader.value("auth", auth_mode).flatten();
    if auth.is_some_and(|mode| mode != AuthMode::Off) && cluster_lacks_secret {
        let reason = "required when authentication is enabled on a cluster of several nodes, because \
                 the nodes derive their token signing key from it";
        reader.reject("cluster_secret_file", reason);
    }
    auth
}

const MIB: u64 = 1024 * 1024;

fn audit_retention(reader: &mut SettingsReader) -> AuditRetention {
    let files = reader.count("audit_files", 0..=10_000);
    let bytes = reader.size("audit_file_bytes", 64 * 1024..=1024 * MIB);
    AuditRetention { files, bytes }
}

impl LimitSettings {
    fn read(reader: &mut SettingsReader) -> Self {
        let body_bytes = reader.size("form_body_max_bytes", 1024..=1024 * MIB);
        let limits = Self {
            max_held_polls: reader.optional_limit("max_held_polls"),
            max_grpc_connections: reader.optional_limit("max_grpc_connections"),
            max_grpc_connections_per_ip: reader.optional_limit("max_grpc_connections_per_ip"),
            max_requests_per_user: reader.optional_limit("max_requests_per_user"),
            max_requests_per_address: reader.optional_limit("max_requests_per_address"),
            max_metadata: reader.optional_limit("max_metadata"),
            max_keys_per_poll: reader.count("max_keys_per_poll", 1..=1_000_000),
            form_body_max_bytes: to_usize(body_bytes),
            body_in_flight_max_bytes: to_usize(body_in_flight_max_bytes(reader, body_bytes)),
            proposal_deadline: reader.duration("proposal_deadline", 100..=60_000),
            poll_hold_min: reader.duration("poll_hold_min", 1..=60_000),
            rollout_check_interval: reader.duration("rollout_check_interval", 100..=60_000),
            push_merge_window: reader.duration("push_merge_window", 1..=60_000),
            held_back_percent: reader.count("held_back_percent", 0..=100),
            param_check: reader.boolean("param_check"),
            compatibility_console: reader.boolean("compatibility_console"),
            compatibility_admin: reader.boolean("compatibility_admin"),
        };
        reader.check_order(
            ["form_body_max_bytes", "body_in_flight_max_bytes"],
            limits.form_body_max_bytes <= limits.body_in_flight_max_bytes,
            "body_in_flight_max_bytes must be at least form_body_max_bytes",
        );
        limits
    }
}

/// Reads `body_in_flight_max_bytes`. A small memory limit lowers the default.
fn body_in_flight_max_bytes(reader: &mut SettingsReader, form_body_max_bytes: u64) -> u64 {
    let key = "body_in_flight_max_bytes";
    let parse = |text: &str| units::size_bytes(text, &(1024..=64 * 1024 * MIB));
    reader.value(key, parse).unwrap_or_else(|| {
        let memory_share = (memory_limit() / 8).max(2 * form_body_max_bytes);
        memory_share.min(parse_default(key, parse))
    })
}

/// Converts a size to `usize`, saturating.
fn to_usize(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

impl RaftSettings {
    fn read(reader: &mut SettingsReader) -> Self {
        let raft = Self {
            heartbeat: reader.duration("raft_heartbeat", 10..=10_000),
            election_min: reader.duration("raft_election_min", 20..=60_000),
            election_max: reader.duration("raft_election_max", 30..=120_000),
            snapshot_every_bytes: reader.size("snapshot_every_bytes", 4096..=1024 * 1024 * MIB),
            snapshot_every: reader.duration("snapshot_every_seconds", 1000..=604_800_000),
            log_keep_bytes: reader.size("raft_log_keep_bytes", 0..=1024 * 1024 * MIB),
            segment_bytes: reader.size("raft_segment_bytes", 64 * 1024..=1024 * MIB),
        };
        reader.check_order(
            ["raft_heartbeat", "raft_election_min"],
            raft.heartbeat < raft.election_min,
            "raft_election_min must be greater than raft_heartbeat",
        );
        reader.check_order(
            ["raft_election_min", "raft_election_max"],
            raft.election_min < raft.election_max,
            "raft_election_max must be greater than raft_election_min",
        );
        raft
    }
}

#[cfg(test)]
mod tests;
