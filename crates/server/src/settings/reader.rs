//! Parses individual settings, checks the rules between them, and collects the errors.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::model::history;
use quorate_raft::node::history_retention::HistoryRetention;

use super::endpoint::Endpoint;
use super::error::{SettingPathError, ValueError};
use super::schema::{RawSettings, default_value};
use super::source_names::SettingNames;
use super::value_parsers::JoinOnly;
use super::{ClusterSecret, units};
use crate::platform::tls::Tls;
use crate::platform::tls::files::{CLIENT_SETTINGS, PEER_SETTINGS, TlsFileError, TlsPaths};
use crate::platform::tls::peers::PeerTls;

/// Takes values from [`RawSettings`]. An invalid value is recorded and replaced by the default, so
/// that validation can continue.
pub(super) struct SettingsReader {
    pub(super) raw: RawSettings,
    pub(super) errors: Vec<String>,
    /// Keys whose value is invalid or unreadable. Rules between settings skip these keys, because a
    /// follow-up error about a default value would mislead.
    pub(super) invalid: BTreeSet<&'static str>,
    /// The flag, environment variable or file key with which the user set each setting.
    pub(super) names: SettingNames,
}

impl SettingsReader {
    pub(super) fn new(mut raw: RawSettings) -> Self {
        let errors = raw.take_errors();
        let invalid = raw.unreadable().collect();
        Self { raw, errors, invalid, names: SettingNames::default() }
    }

    /// Returns the value that the user set, or `None` if it is unset or invalid.
    pub(super) fn value<T, E: Display>(
        &mut self,
        key: &'static str,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Option<T> {
        let (name, text) = self.raw.take(key)?;
        self.names.add(key, name.clone());
        match parse(&text) {
            Ok(value) => Some(value),
            Err(reason) => {
                self.invalid.insert(key);
                self.errors.push(format!("{name}: {reason}"));
                None
            }
        }
    }

    /// Returns the value that the user set, or else the default from the catalog.
    pub(super) fn value_or_default<T, E: Display>(
        &mut self,
        key: &'static str,
        parse: impl Fn(&str) -> Result<T, E>,
    ) -> T {
        self.value(key, &parse).unwrap_or_else(|| parse_default(key, &parse))
    }

    pub(super) fn boolean(&mut self, key: &'static str) -> bool {
        self.value_or_default(key, units::parse_bool)
    }

    pub(super) fn count(&mut self, key: &'static str, allowed: RangeInclusive<usize>) -> usize {
        self.value_or_default(key, |text| units::count(text, &allowed))
    }

    pub(super) fn size(&mut self, key: &'static str, allowed: RangeInclusive<u64>) -> u64 {
        self.value_or_default(key, |text| units::size_bytes(text, &allowed))
    }

    /// Reads a limit for which 0 means unlimited.
    pub(super) fn optional_limit(&mut self, key: &'static str) -> Option<usize> {
        let count = self.count(key, 0..=10_000_000);
        (count > 0).then_some(count)
    }

    /// Reads a duration. `allowed` is in milliseconds.
    pub(super) fn duration(&mut self, key: &'static str, allowed: RangeInclusive<u64>) -> Duration {
        let (min, max) = allowed.into_inner();
        let allowed = Duration::from_millis(min)..=Duration::from_millis(max);
        self.value_or_default(key, |text| units::duration(text, &allowed))
    }

    pub(super) fn are_valid(&self, keys: &[&'static str]) -> bool {
        keys.iter().all(|key| !self.invalid.contains(key))
    }

    pub(super) fn reject(&mut self, key: &'static str, reason: &str) {
        self.invalid.insert(key);
        self.errors.push(format!("{}: {reason}", self.names.get(key)));
    }

    /// Records the error `rule` if `holds` is false, for a rule that relates the two settings in
    /// `keys`. The error names the second setting if the user set it, and otherwise the first.
    pub(super) fn check_order(&mut self, keys: [&'static str; 2], holds: bool, rule: &str) {
        if holds || !self.are_valid(&keys) {
            return;
        }
        let [first, second] = keys;
        let reported = if self.names.has(second) { second } else { first };
        self.errors.push(format!("{}: {rule}", self.names.get(reported)));
    }

    /// Returns two addresses: the HTTP listen address, and the address from which the default
    /// `peer_listen` is derived. `listen_all` affects only the HTTP address, so it does not expose
    /// the peer port.
    pub(super) fn http_listen(&mut self) -> (Endpoint, Endpoint) {
        let default = parse_default("http_listen", Endpoint::parse);
        let all = self.boolean("listen_all");
        match self.value("http_listen", Endpoint::parse) {
            Some(http) => (http.clone(), http),
            None if all && self.are_valid(&["http_listen"]) => {
                (Endpoint::wildcard(default.port()), default)
            }
            None => (default.clone(), default),
        }
    }

    /// Returns the peer listen address, and whether it fell back to loopback. That happens for a
    /// single node without a cluster secret, which could not accept remote peers anyway.
    pub(super) fn peer_listen(&mut self, base: &Endpoint, is_single: bool) -> (Endpoint, bool) {
        let listen = self.derived_listen("peer_listen", base, -1000);
        let is_standalone = is_single
            && !listen.is_loopback()
            && !self.names.has("peer_listen")
            && !self.names.has("cluster_secret_file")
            && self.are_valid(&["peers", "join_only", "cluster_secret_file"]);
        if is_standalone { (Endpoint::loopback(listen.port()), true) } else { (listen, false) }
    }

    pub(super) fn derived_listen(
        &mut self,
        key: &'static str,
        http: &Endpoint,
        step: i32,
    ) -> Endpoint {
        if let Some(endpoint) = self.value(key, Endpoint::parse) {
            return endpoint;
        }
        if http.port() == 0 || !self.are_valid(&[key]) {
            return http.with_port(0);
        }
        let port = i32::from(http.port()) + step;
        match u16::try_from(port) {
            Ok(port) if port > 0 => http.with_port(port),
            Ok(_) | Err(_) => {
                let taken = http.port();
                let sign = if step < 0 { '-' } else { '+' };
                let step = step.unsigned_abs();
                let reason = format!(
                    "must be set, because the default port (http_listen port {taken} {sign} \
                     {step}) is outside 1 to 65535"
                );
                self.reject(key, &reason);
                http.with_port(0)
            }
        }
    }

    pub(super) fn reject_collisions(&mut self, listeners: &[(&'static str, &Endpoint)]) {
        let mut seen: Vec<(&'static str, &Endpoint)> = Vec::new();
        for (key, endpoint) in listeners {
            let earlier = seen.iter().find(|(other_key, other)| {
                self.are_valid(&[key, other_key]) && endpoint.collides_with(other)
            });
            if let Some((other_key, other)) = earlier {
                let reason = format!("{endpoint} is already used by {other_key} ({other})");
                self.reject(key, &reason);
            }
            seen.push((key, endpoint));
        }
    }

    pub(super) fn advertise(&mut self, peer_listen: &Endpoint) -> Endpoint {
        let given =
            self.value("advertise", |text| Endpoint::parse_advertised(text, peer_listen.port()));
        if given.is_none() && peer_listen.is_unspecified() && self.are_valid(&["advertise"]) {
            let reason = format!(
                "required when peer_listen is a wildcard address ({peer_listen}); set it to the \
                 HOST[:PORT] at which the other nodes reach this node"
            );
            self.reject("advertise", &reason);
        }
        given.unwrap_or_else(|| peer_listen.clone())
    }

    pub(super) fn client_address(
        &mut self,
        key: &'static str,
        listen: &Endpoint,
        advertise: &Endpoint,
    ) -> Endpoint {
        self.value(key, |text| Endpoint::parse_advertised(text, listen.port())).unwrap_or_else(
            || {
                if listen.is_unspecified() {
                    advertise.with_port(listen.port())
                } else {
                    listen.clone()
                }
            },
        )
    }

    pub(super) fn check_membership(
        &mut self,
        peers: &[Endpoint],
        advertise: &Endpoint,
        join_only: JoinOnly,
    ) {
        if !self.are_valid(&["peers", "advertise", "peer_listen", "http_listen", "join_only"]) {
            return;
        }
        if join_only == JoinOnly::Unlisted && peers.is_empty() {
            self.reject("join_only", "unlisted requires peers; list the initial members there");
            return;
        }
        if join_only != JoinOnly::No {
            return;
        }
        if peers.is_empty() || peers.contains(advertise) {
            return;
        }
        if advertise.port() == 0 {
            let reason =
                "port 0 cannot be used with peers, because the other nodes need a fixed port";
            self.reject("peer_listen", reason);
            return;
        }
        let listed: Vec<_> = peers.iter().map(ToString::to_string).collect();
        let listed = listed.join(",");
        let reason = format!(
            "this node's peer address {advertise} is not in the list ({listed}); list each node \
             with its peer port (default 7848), not its HTTP port, or set --advertise to this \
             node's entry"
        );
        self.reject("peers", &reason);
    }

    pub(super) fn require_secret(
        &mut self,
        peer_listen: &Endpoint,
        secret: Option<&ClusterSecret>,
    ) {
        let key = "cluster_secret_file";
        let are_valid = self.are_valid(&[key, "peer_listen", "http_listen"]);
        if secret.is_none() && are_valid && !peer_listen.is_loopback() {
            let reason = format!(
                "required when peer_listen is not a loopback address ({peer_listen}); create a \
                 secret file, or set peer_listen to 127.0.0.1 for a single node"
            );
            self.reject(key, &reason);
        }
    }

    /// Reads the retention settings of the configuration history.
    pub(super) fn history(&mut self) -> HistoryRetention {
        let max_age = self.duration("history_keep", 60_000..=87_600 * 3_600_000);
        let versions = self.count("history_versions", 1..=history::MAX_VERSIONS);
        HistoryRetention { max_age, versions: u32::try_from(versions).unwrap_or(u32::MAX) }
    }

    /// Reads the TLS settings of the client ports and loads the certificates.
    pub(super) fn tls(&mut self) -> Option<Arc<Tls>> {
        let certificate = self.value(CLIENT_SETTINGS.certificate, existing_file);
        let key = self.value(CLIENT_SETTINGS.key, existing_file);
        let client_ca = self.value(CLIENT_SETTINGS.authorities, existing_file);
        let is_required = self.value("tls", parse_tls_mode).flatten();
        let others = ["tls", CLIENT_SETTINGS.key, CLIENT_SETTINGS.authorities];
        if is_required == Some(TlsMode::Off)
            || !self.are_valid(&[CLIENT_SETTINGS.certificate])
            || !self.are_valid(&others)
        {
            return None;
        }
        let Some(certificate) = certificate else {
            let given = [is_required.is_some(), key.is_some(), client_ca.is_some()];
            let other = others.iter().zip(given).find(|(_, is_given)| *is_given);
            if let Some(other) = other.map(|(key, _)| self.names.get(key)) {
                self.reject(CLIENT_SETTINGS.certificate, &format!("required when {other} is set"));
            }
            return None;
        };
        let is_required = is_required == Some(TlsMode::Required);
        if client_ca.is_some() && !is_required {
            let reason = "requires tls = required; otherwise a client could avoid the certificate check \
                 by connecting without TLS";
            self.reject(CLIENT_SETTINGS.authorities, reason);
        }
        let files = TlsPaths { names: CLIENT_SETTINGS, certificate, key, authorities: client_ca };
        match Tls::new(files, is_required) {
            Ok(tls) => Some(Arc::new(tls)),
            Err(TlsFileError { setting, reason }) => {
                self.reject(setting, &reason);
                None
            }
        }
    }

    /// Reads the TLS settings of the peer port and loads the certificates.
    pub(super) fn peer_tls(&mut self, has_secret: bool) -> Option<PeerTls> {
        let certificate = self.value(PEER_SETTINGS.certificate, existing_file);
        let key = self.value(PEER_SETTINGS.key, existing_file);
        let authorities = self.value(PEER_SETTINGS.authorities, existing_file);
        let is_required = self.value("peer_tls", parse_tls_mode).flatten();
        let all =
            [PEER_SETTINGS.certificate, PEER_SETTINGS.authorities, PEER_SETTINGS.key, "peer_tls"];
        if is_required == Some(TlsMode::Off) || !self.are_valid(&all) {
            return None;
        }
        let given =
            [certificate.is_some(), authorities.is_some(), key.is_some(), is_required.is_some()];
        let other = all.iter().zip(given).find(|(_, is_given)| *is_given)?.0;
        let other = self.names.get(other);
        let (Some(certificate), Some(_)) = (certificate, &authorities) else {
            let absent =
                if given[0] { PEER_SETTINGS.authorities } else { PEER_SETTINGS.certificate };
            self.reject(absent, &format!("required when {other} is set"));
            return None;
        };
        if !has_secret && self.are_valid(&["cluster_secret_file"]) {
            let reason = format!(
                "required when {other} is set, because nodes also authenticate with the secret \
                 inside TLS"
            );
            self.reject("cluster_secret_file", &reason);
            return None;
        }
        let files = TlsPaths { names: PEER_SETTINGS, certificate, key, authorities };
        match PeerTls::new(files, is_required == Some(TlsMode::Required)) {
            Ok(tls) => Some(tls),
            Err(TlsFileError { setting, reason }) => {
                self.reject(setting, &reason);
                None
            }
        }
    }
}

/// Parses the default that the catalog states for a setting.
///
/// # Panics
/// Panics if `parse` rejects the default, which is a bug in the catalog. `parse` must depend only on
/// the text, so that every test that validates settings detects such a bug.
pub(super) fn parse_default<T, E: Display>(
    key: &str,
    parse: impl FnOnce(&str) -> Result<T, E>,
) -> T {
    parse(default_value(key)).unwrap_or_else(|reason| panic!("invalid default of {key}: {reason}"))
}

/// Value of the `tls` and `peer_tls` settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TlsMode {
    Off,
    Optional,
    Required,
}

/// Parses a TLS mode. A blank value selects the default.
fn parse_tls_mode(text: &str) -> Result<Option<TlsMode>, ValueError> {
    match text.trim().to_ascii_lowercase().as_str() {
        "" => Ok(None),
        "off" => Ok(Some(TlsMode::Off)),
        "optional" => Ok(Some(TlsMode::Optional)),
        "required" => Ok(Some(TlsMode::Required)),
        _ => Err(ValueError::unexpected(text, "off, optional or required")),
    }
}

pub(super) fn existing_file(text: &str) -> Result<PathBuf, SettingPathError> {
    let path = PathBuf::from(text);
    match path.metadata() {
        Ok(metadata) if metadata.is_file() => Ok(path),
        Ok(_) => Err(SettingPathError::NotFile(text.to_owned())),
        Err(error) => Err(SettingPathError::io(text, error)),
    }
}
