//! [`Settings`]: what was written, by whom, before anybody judged it.
//!
//! [`SETTINGS`] is the one list: flags, environment variables, keys of the file, `--help` and the
//! check that `deploy/quorate.toml` explains each of them come from it. What a value means and
//! whether it is allowed is decided in `config.rs`.

mod spelling;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use self::spelling::is_near;
use super::file::{self, FileSettings, Unread};

/// One setting, under its three names.
#[derive(Debug)]
pub(crate) struct Setting {
    /// Its key in the file, and its name in the code.
    pub(crate) key: &'static str,
    /// Its flag, without the leading `--`.
    pub(crate) flag: &'static str,
    /// Its environment variable.
    pub(crate) env: &'static str,
    /// What stands for the value in `--help`; empty for a switch that needs none.
    pub(crate) value: &'static str,
    /// What it is when nobody sets it, as it would be written; or how it follows from others.
    pub(crate) default: &'static str,
    /// Effect and unit, in one or two sentences.
    pub(crate) help: &'static str,
}

macro_rules! settings {
    ($($key:literal $flag:literal $env:literal $value:literal $default:literal $help:literal;)*) => {
        /// All settings, in the order of `--help`.
        pub(crate) const SETTINGS: &[Setting] = &[$(Setting {
            key: $key, flag: $flag, env: $env, value: $value, default: $default, help: $help,
        }),*];
    };
}

settings! {
    "data_dir" "data-dir" "QUORATE_DATA_DIR" "DIR" "./quorate-data"
        "Directory of everything this node keeps: identity, log, snapshots, datum store. Created \
         when absent, used by one process at a time";
    "http_listen" "http-listen" "QUORATE_HTTP_LISTEN" "HOST:PORT" "127.0.0.1:8848"
        "Where clients reach the HTTP dialects. Port 0 takes any free port, here and for the \
         other two listeners; DATA_DIR/ports.json tells which";
    "listen_all" "listen-all" "QUORATE_LISTEN_ALL" "" "false"
        "Accept clients from other machines, too, where http_listen is not set: as if that were \
         0.0.0.0:8848. So does the image when it is started without a command";
    "context_path" "context-path" "QUORATE_CONTEXT_PATH" "PATH" "/nacos"
        "Below which path the routes of Nacos are, as its clients are set to: / for none";
    "http_idle_timeout" "http-idle-timeout" "QUORATE_HTTP_IDLE_TIMEOUT" "DURATION" "90s"
        "How long an HTTP connection may be idle: longer than load balancers leave theirs, or they \
         send a request into one that closes";
    "trusted_proxies" "trusted-proxies" "QUORATE_TRUSTED_PROXIES" "NETWORK,..." "none"
        "Networks of the reverse proxies that may report a client's address, such as 10.0.0.0/8";
    "client_address_header" "client-address-header" "QUORATE_CLIENT_ADDRESS_HEADER" "HEADER" "auto"
        "Header that the trusted proxies set: X-Forwarded-For, X-Real-IP, Forwarded or auto";
    "probe_networks" "probe-networks" "QUORATE_PROBE_NETWORKS" "NETWORK,..." "all; where rights count, none of this machine's own"
        "Where persistent instances are checked, such as 10.0.0.0/8: others keep the health that they were \
         registered with";
    "tls" "tls" "QUORATE_TLS" "USE" "optional with a certificate, else off"
        "TLS at the HTTP and the gRPC port: off, optional (beside plain connections) or required (plain ones \
         from this machine alone)";
    "tls_certificate_file" "tls-certificate-file" "QUORATE_TLS_CERTIFICATE_FILE" "FILE" "none"
        "PEM file with the certificate, and those of its issuers. Read again when it changes";
    "tls_key_file" "tls-key-file" "QUORATE_TLS_KEY_FILE" "FILE" "the file of the certificate"
        "PEM file with its private key";
    "tls_client_ca_file" "tls-client-ca-file" "QUORATE_TLS_CLIENT_CA_FILE" "FILE" "none"
        "PEM file with the issuers of whose certificates clients must show one; with tls = required";
    "grpc_listen" "grpc-listen" "QUORATE_GRPC_LISTEN" "HOST:PORT" "host of http_listen, its port + 1000"
        "Where clients reach the gRPC dialect: clients compute this port from the HTTP one";
    "peer_listen" "peer-listen" "QUORATE_PEER_LISTEN" "HOST:PORT" "host of http_listen, its port - 1000"
        "Where the other nodes reach this one. Beyond loopback it needs cluster_secret_file; \
         without that, and without peers, the default is on 127.0.0.1";
    "dns_listen" "dns-listen" "QUORATE_DNS_LISTEN" "HOST:PORT" "none"
        "Where services are told over DNS, by UDP and TCP: <service>.<group>.<namespace>.quorate. \
         none: nowhere";
    "advertise" "advertise" "QUORATE_ADVERTISE" "HOST[:PORT]" "peer_listen"
        "Where the other nodes find this one; without a port, that of peer_listen. Required when \
         peer_listen is unspecified (0.0.0.0, [::]); one of peers when there are any, unless \
         join_only is set";
    "advertise_http" "advertise-http" "QUORATE_ADVERTISE_HTTP" "HOST[:PORT]" "http_listen, or the host of advertise when that is unspecified"
        "HTTP address that clients are told, in node lists";
    "advertise_grpc" "advertise-grpc" "QUORATE_ADVERTISE_GRPC" "HOST[:PORT]" "grpc_listen, or the host of advertise when that is unspecified"
        "gRPC address that clients are told, in node lists";
    "peers" "peers" "QUORATE_PEERS" "HOST:PORT,..." "none: a cluster of this node alone"
        "Peer addresses of all members, this one included, the same on each. They found the \
         cluster; afterwards its members count, and this is compared with them";
    "join_only" "join-only" "QUORATE_JOIN_ONLY" "" "false"
        "true: never found a cluster, but join that of peers, or wait to be added. unlisted: so \
         only when advertise is not one of peers, which then are those that found the cluster";
    "auto_replace" "auto-replace" "QUORATE_AUTO_REPLACE" "" "true"
        "Let an empty node take the place of the voter at its address whose disk was lost, if \
         all other voters are well. Counts on the leader";
    "auto_replace_after" "auto-replace-after" "QUORATE_AUTO_REPLACE_AFTER" "DURATION" "30s"
        "How long the lost voter must have been silent before that";
    "history_keep" "history-keep" "QUORATE_HISTORY_KEEP" "DURATION" "720h"
        "Age up to which old versions of configurations are kept. Counts on the leader";
    "history_versions" "history-versions" "QUORATE_HISTORY_VERSIONS" "COUNT" "100"
        "Old versions of one configuration that are kept. Counts on the leader";
    "cluster_secret_file" "cluster-secret-file" "QUORATE_CLUSTER_SECRET_FILE" "FILE" "none"
        "File with the secret that all nodes share, at least 16 bytes; checked on every call \
         between nodes. Required when peer_listen is beyond loopback";
    "other_cluster_secret_file" "other-cluster-secret-file" "QUORATE_OTHER_CLUSTER_SECRET_FILE" "FILE" "none"
        "File with a second secret that is taken, too, while the secret is being changed. It need \
         not exist";
    "peer_certificate_file" "peer-certificate-file" "QUORATE_PEER_CERTIFICATE_FILE" "FILE" "none: keys follow from the secret"
        "PEM file with this node's own certificate for the other nodes, and those of its issuers. Among its names \
         is quorate-peer. Read again when it changes";
    "peer_key_file" "peer-key-file" "QUORATE_PEER_KEY_FILE" "FILE" "the file of the certificate"
        "PEM file with its private key";
    "peer_ca_file" "peer-ca-file" "QUORATE_PEER_CA_FILE" "FILE" "none"
        "PEM file with those who vouch for the certificates of all nodes";
    "peer_tls" "peer-tls" "QUORATE_PEER_TLS" "USE" "optional with a certificate"
        "Who is a node where nodes have certificates: whoever has the secret (optional) or a certificate, too \
         (required)";
    "auth" "auth" "QUORATE_AUTH" "MODE" "enforce, or off where only this machine reaches the listeners"
        "Whose rights count in a new cluster: enforce, observe (refusals are noted alone) or off. Read \
         when the cluster is founded; later quorate auth changes it";
    "first_password_file" "first-password-file" "QUORATE_FIRST_PASSWORD_FILE" "FILE" "none"
        "File with the password that the administrator nacos gets while there is no administrator";
    "token_ttl" "token-ttl" "QUORATE_TOKEN_TTL" "DURATION" "5h"
        "How long the token of a login counts, 1m to 720h";
    "token_key_file" "token-key-file" "QUORATE_TOKEN_KEY_FILE" "FILE" "none"
        "File with the token.secret.key of a Nacos cluster whose clients move here: its tokens count for \
         users that are here, too";
    "audit_files" "audit-files" "QUORATE_AUDIT_FILES" "COUNT" "8"
        "Files of the audit log that are kept in DATA_DIR/audit: logins, refusals, what operators do. 0: no \
         log is written";
    "audit_file_bytes" "audit-file-bytes" "QUORATE_AUDIT_FILE_BYTES" "SIZE" "64MiB"
        "Size of one of them";
    "issuer_ca_file" "issuer-ca-file" "QUORATE_ISSUER_CA_FILE" "FILE" "none"
        "PEM file with those who vouch for issuers of tokens and the directory, beside those whom browsers \
         trust";
    "issuer_secret_file" "issuer-secret-file" "QUORATE_ISSUER_SECRET_FILE" "FILE" "none"
        "File with the secrets that issuers gave for logins by browser, a line each: the issuer's URL, the \
         client's id, the secret";
    "issuer_ask_every" "issuer-ask-every" "QUORATE_ISSUER_ASK_EVERY" "DURATION" "5m"
        "How often issuers are asked about those who have logged in there by browser: whoever was removed is kept \
         out after so long, 1s to 24h";
    "ldap_url" "ldap-url" "QUORATE_LDAP_URL" "URL" "none"
        "LDAP server: ldaps://HOST[:PORT], or ldap:// for StartTLS (no TLS on loopback)";
    "ldap_base" "ldap-base" "QUORATE_LDAP_BASE" "DN" "none"
        "Search base for LDAP users";
    "ldap_filter" "ldap-filter" "QUORATE_LDAP_FILTER" "FILTER" "(uid={})"
        "Search filter for LDAP users; {} is the login name";
    "ldap_user_attribute" "ldap-user-attribute" "QUORATE_LDAP_USER_ATTRIBUTE" "ATTRIBUTE" "from ldap_filter"
        "LDAP attribute that holds the user name, whichever name the user logs in with";
    "ldap_group_base" "ldap-group-base" "QUORATE_LDAP_GROUP_BASE" "DN" "same as ldap_base"
        "Search base for LDAP groups";
    "ldap_nested_group_depth" "ldap-nested-group-depth" "QUORATE_LDAP_NESTED_GROUP_DEPTH" "COUNT" "0"
        "Levels of nested LDAP groups to resolve, 0 to 16";
    "ldap_bind" "ldap-bind" "QUORATE_LDAP_BIND" "DN" "none"
        "Account that searches for LDAP users and groups; searches are anonymous without one";
    "ldap_ask_every" "ldap-ask-every" "QUORATE_LDAP_ASK_EVERY" "DURATION" "5m"
        "Interval for rechecking LDAP users; deleted, locked and disabled ones then lose access, 1s to 24h";
    "ldap_password_file" "ldap-password-file" "QUORATE_LDAP_PASSWORD_FILE" "FILE" "none"
        "File with the password of ldap_bind; changes apply without a restart";
    "log" "log" "QUORATE_LOG" "FILTER" "info,openraft=error"
        "What is logged: a level (error, warn, info, debug, trace), or target=level pairs \
         separated by commas";
    "log_format" "log-format" "QUORATE_LOG_FORMAT" "FORMAT" "text"
        "How it is logged: text or json, one line each, to the standard output";
    "max_held_polls" "max-held-polls" "QUORATE_MAX_HELD_POLLS" "COUNT" "0"
        "Long polls held at once; more are answered 503. 0 takes what the limit of open files \
         leaves";
    "max_grpc_connections" "max-grpc-connections" "QUORATE_MAX_GRPC_CONNECTIONS" "COUNT" "0"
        "gRPC connections at one time; more are closed at once. 0 takes what the limit of open \
         files leaves";
    "max_grpc_connections_per_ip" "max-grpc-connections-per-ip" "QUORATE_MAX_GRPC_CONNECTIONS_PER_IP" "COUNT" "0"
        "Of them, of clients that name the same address of theirs; more are closed when they set \
         up. 0: any number";
    "max_requests_per_user" "max-requests-per-user" "QUORATE_MAX_REQUESTS_PER_USER" "COUNT" "0"
        "Requests of one user in a second, at one node; more are answered 429. 0: any number";
    "max_requests_per_address" "max-requests-per-address" "QUORATE_MAX_REQUESTS_PER_ADDRESS" "COUNT" "0"
        "The same of one address, whoever asks";
    "max_metadata" "max-metadata" "QUORATE_MAX_METADATA" "COUNT" "0"
        "Characters of metadata that an instance may have, all names and values together. 0: 1024 over HTTP, \
         as in Nacos, and 16384 over gRPC, as providers of Dubbo need";
    "max_keys_per_poll" "max-keys-per-poll" "QUORATE_MAX_KEYS_PER_POLL" "COUNT" "10000"
        "Keys that one poll may name; a poll with more is refused";
    "form_body_max_bytes" "form-body-max-bytes" "QUORATE_FORM_BODY_MAX_BYTES" "SIZE" "32MiB"
        "Largest request body. Percent-encoding triples a content of 10 MiB";
    "body_in_flight_max_bytes" "body-in-flight-max-bytes" "QUORATE_BODY_IN_FLIGHT_MAX_BYTES" "SIZE" "256MiB"
        "Request bodies held at once, in all, and as much again for large answers; a request past it is \
         answered 503";
    "proposal_deadline" "proposal-deadline" "QUORATE_PROPOSAL_DEADLINE" "DURATION" "5s"
        "How long a write waits for its majority, elections included, before it is answered with \
         an error";
    "compatibility_console" "compatibility-console" "QUORATE_COMPATIBILITY_CONSOLE" "" "true"
        "Serve the routes of HTTP v1 and v2 that are the console's: false answers them 410";
    "compatibility_admin" "compatibility-admin" "QUORATE_COMPATIBILITY_ADMIN" "" "true"
        "Serve the routes of HTTP v1 and v2 that are administrators': false answers them 410";
    "poll_hold_min" "poll-hold-min" "QUORATE_POLL_HOLD_MIN" "DURATION" "10s"
        "Shortest time that a long poll is held, whatever the client asked for";
    "push_merge_window" "push-merge-window" "QUORATE_PUSH_MERGE_WINDOW" "DURATION" "100ms"
        "After a push of a service's instances, further changes wait for so long and go out together";
    "held_back_percent" "held-back-percent" "QUORATE_HELD_BACK_PERCENT" "PERCENT" "50"
        "When a node is lost, its clients' instances go after 45 s; where they are more than this \
         share of their service, after 3 min. 100: all after 45 s";
    "raft_heartbeat" "raft-heartbeat" "QUORATE_RAFT_HEARTBEAT" "DURATION" "100ms"
        "How often a leader is heard. The same on each node";
    "raft_election_min" "raft-election-min" "QUORATE_RAFT_ELECTION_MIN" "DURATION" "400ms"
        "Least time without a leader until a node stands for election; more than raft_heartbeat";
    "raft_election_max" "raft-election-max" "QUORATE_RAFT_ELECTION_MAX" "DURATION" "800ms"
        "Most of that time, before which no node forgets a leader either; more than raft_election_min";
    "snapshot_every_bytes" "snapshot-every-bytes" "QUORATE_SNAPSHOT_EVERY_BYTES" "SIZE" "256MiB"
        "Log bytes after which the next snapshot is built";
    "snapshot_every_seconds" "snapshot-every-seconds" "QUORATE_SNAPSHOT_EVERY_SECONDS" "DURATION" "1h"
        "Time after which the next snapshot is built, if anything was written";
    "raft_log_keep_bytes" "raft-log-keep-bytes" "QUORATE_RAFT_LOG_KEEP_BYTES" "SIZE" "64MiB"
        "Log kept behind the newest snapshot, for nodes that were away: past it they are sent \
         the snapshot";
    "raft_segment_bytes" "raft-segment-bytes" "QUORATE_RAFT_SEGMENT_BYTES" "SIZE" "64MiB"
        "Size of one file of the log, allocated ahead; the log is deleted by whole files";
}

/// Keys and flags of earlier releases, and the keys of today. They go on working and are not shown.
const FORMER: &[(&str, &str, &str)] = &[
    ("heartbeat", "heartbeat", "raft_heartbeat"),
    ("election_min", "election-min", "raft_election_min"),
    ("election_max", "election-max", "raft_election_max"),
    ("log_keep_bytes", "log-keep-bytes", "raft_log_keep_bytes"),
    ("segment_bytes", "segment-bytes", "raft_segment_bytes"),
];

impl Setting {
    /// Its key in earlier releases, where that was another one.
    pub(crate) fn former(&self) -> Option<&'static str> {
        FORMER.iter().find(|(.., key)| *key == self.key).map(|(former, ..)| *former)
    }

    /// The same for its flag.
    pub(crate) fn former_flag(&self) -> Option<&'static str> {
        FORMER.iter().find(|(.., key)| *key == self.key).map(|(_, flag, _)| *flag)
    }

    /// The setting of a key, of earlier releases, too, and that key.
    fn find(key: &str) -> Option<(&'static Self, &'static str)> {
        SETTINGS.iter().find_map(|setting| {
            let keys = std::iter::once(setting.key).chain(setting.former());
            Some((setting, keys.into_iter().find(|known| *known == key)?))
        })
    }
}

fn variable_of(key: &str) -> String {
    format!("QUORATE_{}", key.to_ascii_uppercase())
}

/// Variables that the command line reads, or tests of this program.
const OF_OTHERS: [&str; 11] = [
    "QUORATE_CONFIG",
    "QUORATE_SERVER",
    "QUORATE_PROFILE",
    "QUORATE_PROFILES",
    "QUORATE_NAMESPACE",
    "QUORATE_TOKEN",
    "QUORATE_TOKEN_FILE",
    "QUORATE_CA_FILE",
    "QUORATE_CERTIFICATE_FILE",
    "QUORATE_KEY_FILE",
    "QUORATE_CRASH_AT",
];

/// Variables that look like settings and are none, each with the one that may have been meant.
pub(crate) fn mistyped(
    variables: impl Iterator<Item = (String, String)>,
) -> Vec<(String, Option<&'static str>)> {
    let names = |it: &Setting| it.former().map(variable_of).into_iter().chain([it.env.to_owned()]);
    let is_known = |name: &str| {
        OF_OTHERS.contains(&name) || SETTINGS.iter().any(|it| names(it).any(|known| known == name))
    };
    // Kubernetes makes some for each service, of which one may be called so. Its ports are URLs.
    let is_of_service = |name: &str, value: &str| {
        name.ends_with("_PORT") && value.contains("://")
            || ["_PORT_", "_SERVICE_"].iter().any(|part| name.contains(part))
    };
    let near = |name: &str| SETTINGS.iter().find(|it| names(it).any(|known| is_near(name, &known)));
    let own = variables.filter(|(name, _)| name.starts_with(&variable_of("")));
    let wrong = own.filter(|(name, value)| !is_known(name) && !is_of_service(name, value));
    wrong
        .map(|(name, _)| {
            let meant = of_port(&name).or_else(|| near(&name)).or_else(|| begins_alike(&name));
            (name, meant.map(|it| it.env))
        })
        .collect()
}

/// The setting that has a port together with its address.
fn of_port(name: &str) -> Option<&'static Setting> {
    let listener = name.strip_suffix("PORT")?.strip_prefix(&variable_of(""))?;
    let listener = if listener.is_empty() { "HTTP_" } else { listener };
    let meant = variable_of(&format!("{listener}LISTEN"));
    SETTINGS.iter().find(|setting| setting.env == meant)
}

/// The setting whose variable begins as this one does, but for a few letters of the shorter.
fn begins_alike(name: &str) -> Option<&'static Setting> {
    let prefix = variable_of("").len();
    let alike = |it: &&Setting| {
        let same = name.bytes().zip(it.env.bytes()).skip(prefix).take_while(|(a, b)| a == b);
        (same.count(), name.len().min(it.env.len()) - prefix)
    };
    let likely = SETTINGS.iter().filter(|it| {
        let (same, shorter) = alike(it);
        same >= 3 && same * 4 >= shorter * 3
    });
    likely.max_by_key(|it| alike(it).0)
}

/// The default of a setting, as it would be written.
pub(crate) fn default_of(key: &str) -> &'static str {
    SETTINGS.iter().find(|setting| setting.key == key).map_or("", |setting| setting.default)
}

/// Where a value was written.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Source {
    Flag,
    Environment,
    File(String),
}

#[derive(Debug, Clone)]
struct Given {
    text: String,
    source: Source,
    /// The key that whoever wrote it knows.
    key: &'static str,
}

/// Values by key, as written: flag over environment over file; and what could not even be read.
#[derive(Debug, Default)]
pub(crate) struct Settings {
    given: BTreeMap<&'static str, Given>,
    mistakes: Vec<String>,
    /// What the file may hold beside that.
    unread: Option<Unread>,
}

impl Settings {
    /// Collects from all three sources. `flags` and `environment` answer for a setting's `flag`
    /// and `env`. An empty environment variable counts as unset; unknown `QUORATE_` variables are
    /// left alone, because Kubernetes invents some for a service of that name.
    pub(crate) fn gather(
        flags: impl Fn(&Setting) -> Option<String>,
        environment: impl Fn(&str) -> Option<String>,
        file: Option<&Path>,
    ) -> Self {
        let mut settings = Self::default();
        if let Some(path) = file {
            settings.read_file(path);
        }
        for setting in SETTINGS {
            for key in setting.former().into_iter().chain([setting.key]) {
                let text = environment(&variable_of(key)).filter(|text| !text.is_empty());
                if let Some(text) = text {
                    let source = Source::Environment;
                    settings.given.insert(setting.key, Given { text, source, key });
                }
            }
            if let Some(text) = flags(setting) {
                let source = Source::Flag;
                settings.given.insert(setting.key, Given { text, source, key: setting.key });
            }
        }
        settings
    }

    fn read_file(&mut self, path: &Path) {
        let shown = path.display();
        let FileSettings { table, mistakes, unread } = file::read(path);
        self.mistakes.extend(mistakes);
        self.unread = Some(unread);
        for (key, value) in table {
            let Some((setting, known)) = Setting::find(&key) else {
                let advice = if value.is_table() {
                    format!("there are no sections: write its settings without [{key}]")
                } else {
                    let near = SETTINGS.iter().find(|setting| is_near(&key, setting.key));
                    let advice = near.map(|near| format!(": write {}", near.key));
                    format!("there is no such setting{}", advice.unwrap_or_default())
                };
                self.mistakes.push(format!("{key} in {shown}: {advice}"));
                continue;
            };
            let source = Source::File(shown.to_string());
            match written(value) {
                Some(text) => {
                    self.given.insert(setting.key, Given { text, source, key: known });
                }
                None => self.mistakes.push(format!(
                    "{key} in {shown}: allowed is a text, a whole number, true, false or a list \
                     of texts"
                )),
            }
        }
    }

    /// Takes the value of `key`, with the name under which whoever wrote it knows it.
    pub(crate) fn take(&mut self, key: &'static str) -> Option<(String, String)> {
        let Given { text, source, key } = self.given.remove(key)?;
        Some((name_at(key, &source), text))
    }

    /// Takes what went wrong while gathering.
    pub(crate) fn take_mistakes(&mut self) -> Vec<String> {
        std::mem::take(&mut self.mistakes)
    }

    /// The keys that may stand in a file where nobody can read them, and that no nearer source gave.
    pub(crate) fn unread(&self) -> impl Iterator<Item = &'static str> {
        let hidden = SETTINGS.iter().filter(|setting| {
            let mut keys = setting.former().into_iter().chain([setting.key]);
            let unread = self.unread.as_ref();
            unread.is_some_and(|unread| keys.any(|key| unread.may_hold(key)))
                && !self.given.contains_key(setting.key)
        });
        hidden.map(|setting| setting.key)
    }

    /// The keys nobody took: empty once every setting is understood.
    #[cfg(test)]
    pub(crate) fn left(&self) -> Vec<&'static str> {
        self.given.keys().copied().collect()
    }
}

/// The name of a setting that nobody wrote.
pub(crate) fn name_of(key: &str) -> String {
    name_at(key, &Source::Flag)
}

fn name_at(key: &str, source: &Source) -> String {
    match source {
        Source::Flag => format!("--{}", key.replace('_', "-")),
        Source::Environment => variable_of(key),
        Source::File(path) => format!("{key} in {path}"),
    }
}

fn written(value: toml::Value) -> Option<String> {
    use toml::Value;
    match value {
        Value::String(text) => Some(text),
        Value::Integer(number) => Some(number.to_string()),
        Value::Boolean(truth) => Some(truth.to_string()),
        Value::Array(items) => {
            let texts: Option<Vec<_>> =
                items.iter().map(|item| item.as_str().map(str::to_owned)).collect();
            Some(texts?.join(","))
        }
        Value::Float(_) | Value::Datetime(_) | Value::Table(_) => None,
    }
}

/// The file to read: `--config`, else `QUORATE_CONFIG`.
pub(crate) fn file_path(
    flag: Option<String>,
    environment: impl Fn(&str) -> Option<String>,
) -> Option<PathBuf> {
    flag.or_else(|| environment("QUORATE_CONFIG").filter(|text| !text.is_empty()))
        .map(PathBuf::from)
}
