//! Parses individual settings, checks the rules between them, and collects the errors.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::kind::history;
use quorate_raft::trim::HistoryBounds;

use super::endpoint::Endpoint;
use super::names::SettingNames;
use super::settings::Settings;
use super::{ClusterSecret, JoinOnly, quantity};
use crate::tls::Tls;
use crate::tls::files::{CLIENTS, Fault, Files, NODES};
use crate::tls::peers::PeerTls;

/// Takes values from [`Settings`]. An invalid value is recorded and replaced by the default, so
/// that validation can continue.
pub(super) struct Reader {
    pub(super) settings: Settings,
    pub(super) mistakes: Vec<String>,
    /// Keys whose value is invalid or unreadable. Rules between settings skip these keys, because a
    /// follow-up error about a default value would mislead.
    pub(super) wrong: BTreeSet<&'static str>,
    /// Source names of the settings that were set.
    pub(super) names: SettingNames,
}

impl Reader {
    pub(super) fn new(mut settings: Settings) -> Self {
        let mistakes = settings.take_mistakes();
        let wrong = settings.unread().collect();
        Self { settings, mistakes, wrong, names: SettingNames::default() }
    }

    pub(super) fn value<T>(
        &mut self,
        key: &'static str,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Option<T> {
        let (name, text) = self.settings.take(key)?;
        self.names.add(key, name.clone());
        match parse(&text) {
            Ok(value) => Some(value),
            Err(reason) => {
                self.wrong.insert(key);
                self.mistakes.push(format!("{name}: {reason}"));
                None
            }
        }
    }

    pub(super) fn size(
        &mut self,
        key: &'static str,
        allowed: RangeInclusive<u64>,
        default: u64,
    ) -> u64 {
        self.value(key, |text| quantity::size_bytes(text, &allowed)).unwrap_or(default)
    }

    /// Reads a limit for which 0 means unlimited.
    pub(super) fn bound(&mut self, key: &'static str) -> Option<usize> {
        let count = self.value(key, |text| quantity::count(text, &(0..=10_000_000)));
        count.filter(|count| *count > 0)
    }

    /// Reads a duration. `allowed` and `default` are in milliseconds.
    pub(super) fn time(
        &mut self,
        key: &'static str,
        allowed: RangeInclusive<u64>,
        default: u64,
    ) -> Duration {
        let (least, most) = allowed.into_inner();
        let allowed = Duration::from_millis(least)..=Duration::from_millis(most);
        self.value(key, |text| quantity::duration(text, &allowed))
            .unwrap_or(Duration::from_millis(default))
    }

    pub(super) fn sound(&self, keys: &[&'static str]) -> bool {
        keys.iter().all(|key| !self.wrong.contains(key))
    }

    pub(super) fn refuse(&mut self, key: &'static str, reason: &str) {
        self.wrong.insert(key);
        self.mistakes.push(format!("{}: {reason}", self.names.of(key)));
    }

    /// Checks a rule between two settings. A violation is reported for the second setting if the
    /// user set it, and otherwise for the first.
    pub(super) fn ordered(&mut self, keys: [&'static str; 2], holds: bool, rule: &str) {
        if holds || !self.sound(&keys) {
            return;
        }
        let [first, second] = keys;
        let told = if self.names.has(second) { second } else { first };
        self.mistakes.push(format!("{}: {rule}", self.names.of(told)));
    }

    /// Returns the HTTP listen address, and the address from which the default `peer_listen` is
    /// derived. `listen_all` affects only the first.
    pub(super) fn http_listen(&mut self) -> (Endpoint, Endpoint) {
        let default = Endpoint::loopback(8848);
        let all = self.value("listen_all", quantity::truth).unwrap_or(false);
        match self.value("http_listen", Endpoint::parse) {
            Some(http) => (http.clone(), http),
            None if all && self.sound(&["http_listen"]) => (Endpoint::everywhere(8848), default),
            None => (default.clone(), default),
        }
    }

    /// Returns the peer listen address, and whether it fell back to loopback. That happens for a
    /// single node without a cluster secret, which could not accept remote peers anyway.
    pub(super) fn peer_listen(&mut self, beside: &Endpoint, is_single: bool) -> (Endpoint, bool) {
        let listen = self.derived_listen("peer_listen", beside, -1000);
        let is_alone = is_single
            && !listen.is_loopback()
            && !self.names.has("peer_listen")
            && !self.names.has("cluster_secret_file")
            && self.sound(&["peers", "join_only", "cluster_secret_file"]);
        if is_alone { (Endpoint::loopback(listen.port()), true) } else { (listen, false) }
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
        if http.port() == 0 || !self.sound(&[key]) {
            return http.at_port(0);
        }
        let port = i32::from(http.port()) + step;
        match u16::try_from(port) {
            Ok(port) if port > 0 => http.at_port(port),
            Ok(_) | Err(_) => {
                let (taken, sign) = (http.port(), if step < 0 { '-' } else { '+' });
                let step = step.unsigned_abs();
                let reason = format!(
                    "must be set, because the default port (http_listen port {taken} {sign} \
                     {step}) is outside 1 to 65535"
                );
                self.refuse(key, &reason);
                http.at_port(0)
            }
        }
    }

    pub(super) fn refuse_collisions(&mut self, listeners: &[(&'static str, &Endpoint)]) {
        let mut seen: Vec<(&'static str, &Endpoint)> = Vec::new();
        for (key, endpoint) in listeners {
            let earlier = seen.iter().find(|(other_key, other)| {
                self.sound(&[key, other_key]) && endpoint.collides_with(other)
            });
            if let Some((other_key, other)) = earlier {
                let reason = format!("{endpoint} is already used by {other_key} ({other})");
                self.refuse(key, &reason);
            }
            seen.push((key, endpoint));
        }
    }

    pub(super) fn advertise(&mut self, peer_listen: &Endpoint) -> Endpoint {
        let given =
            self.value("advertise", |text| Endpoint::parse_dialled(text, peer_listen.port()));
        if given.is_none() && peer_listen.is_unspecified() && self.sound(&["advertise"]) {
            let reason = format!(
                "required when peer_listen is a wildcard address ({peer_listen}); set it to the \
                 HOST[:PORT] at which the other nodes reach this node"
            );
            self.refuse("advertise", &reason);
        }
        given.unwrap_or_else(|| peer_listen.clone())
    }

    pub(super) fn client_address(
        &mut self,
        key: &'static str,
        listen: &Endpoint,
        advertise: &Endpoint,
    ) -> Endpoint {
        self.value(key, |text| Endpoint::parse_dialled(text, listen.port())).unwrap_or_else(|| {
            if listen.is_unspecified() { advertise.at_port(listen.port()) } else { listen.clone() }
        })
    }

    pub(super) fn check_membership(
        &mut self,
        peers: &[Endpoint],
        advertise: &Endpoint,
        join_only: JoinOnly,
    ) {
        if !self.sound(&["peers", "advertise", "peer_listen", "http_listen", "join_only"]) {
            return;
        }
        if join_only == JoinOnly::Unlisted && peers.is_empty() {
            self.refuse("join_only", "unlisted requires peers; list the initial members there");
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
            self.refuse("peer_listen", reason);
            return;
        }
        let listed: Vec<_> = peers.iter().map(ToString::to_string).collect();
        let listed = listed.join(",");
        let reason = format!(
            "this node's peer address {advertise} is not in the list ({listed}); list each node \
             with its peer port (default 7848), not its HTTP port, or set --advertise to this \
             node's entry"
        );
        self.refuse("peers", &reason);
    }

    pub(super) fn require_secret(
        &mut self,
        peer_listen: &Endpoint,
        secret: Option<&ClusterSecret>,
    ) {
        let key = "cluster_secret_file";
        let sound = self.sound(&[key, "peer_listen", "http_listen"]);
        if secret.is_none() && sound && !peer_listen.is_loopback() {
            let reason = format!(
                "required when peer_listen is not a loopback address ({peer_listen}); create a \
                 secret file, or set peer_listen to 127.0.0.1 for a single node"
            );
            self.refuse(key, &reason);
        }
    }

    /// Reads the retention settings of the configuration history.
    pub(super) fn history(&mut self) -> HistoryBounds {
        let most = history::MAX_VERSIONS;
        let HistoryBounds { keep, versions } = HistoryBounds::default();
        let default = u64::try_from(keep.as_millis()).unwrap_or(u64::MAX);
        let keep = self.time("history_keep", 60_000..=87_600 * 3_600_000, default);
        let asked = self.value("history_versions", |text| quantity::count(text, &(1..=most)));
        let versions = asked.and_then(|count| u32::try_from(count).ok()).unwrap_or(versions);
        HistoryBounds { keep, versions }
    }

    /// Reads the TLS settings of the client ports and loads the certificates.
    pub(super) fn tls(&mut self) -> Option<Arc<Tls>> {
        let certificate = self.value(CLIENTS.certificate, existing_file);
        let key = self.value(CLIENTS.key, existing_file);
        let client_ca = self.value(CLIENTS.authorities, existing_file);
        let is_required = self.value("tls", tls_use).flatten();
        let others = ["tls", CLIENTS.key, CLIENTS.authorities];
        if is_required == Some(Use::Off)
            || !self.sound(&[CLIENTS.certificate])
            || !self.sound(&others)
        {
            return None;
        }
        let Some(certificate) = certificate else {
            let given = [is_required.is_some(), key.is_some(), client_ca.is_some()];
            let other = others.iter().zip(given).find(|(_, is_given)| *is_given);
            if let Some(other) = other.map(|(key, _)| self.names.of(key)) {
                self.refuse(CLIENTS.certificate, &format!("required when {other} is set"));
            }
            return None;
        };
        let is_required = is_required == Some(Use::Required);
        if client_ca.is_some() && !is_required {
            let reason = "requires tls = required; otherwise a client could avoid the certificate check \
                 by connecting without TLS";
            self.refuse(CLIENTS.authorities, reason);
        }
        let files = Files { names: CLIENTS, certificate, key, authorities: client_ca };
        match Tls::new(files, is_required) {
            Ok(tls) => Some(Arc::new(tls)),
            Err(Fault { setting, reason }) => {
                self.refuse(setting, &reason);
                None
            }
        }
    }

    /// Reads the TLS settings of the peer port and loads the certificates.
    pub(super) fn peer_tls(&mut self, has_secret: bool) -> Option<PeerTls> {
        let certificate = self.value(NODES.certificate, existing_file);
        let key = self.value(NODES.key, existing_file);
        let authorities = self.value(NODES.authorities, existing_file);
        let is_required = self.value("peer_tls", tls_use).flatten();
        let all = [NODES.certificate, NODES.authorities, NODES.key, "peer_tls"];
        if is_required == Some(Use::Off) || !self.sound(&all) {
            return None;
        }
        let given =
            [certificate.is_some(), authorities.is_some(), key.is_some(), is_required.is_some()];
        let other = all.iter().zip(given).find(|(_, is_given)| *is_given)?.0;
        let other = self.names.of(other);
        let (Some(certificate), Some(_)) = (certificate, &authorities) else {
            let absent = if given[0] { NODES.authorities } else { NODES.certificate };
            self.refuse(absent, &format!("required when {other} is set"));
            return None;
        };
        if !has_secret && self.sound(&["cluster_secret_file"]) {
            let reason = format!(
                "required when {other} is set, because nodes also authenticate with the secret \
                 inside TLS"
            );
            self.refuse("cluster_secret_file", &reason);
            return None;
        }
        let files = Files { names: NODES, certificate, key, authorities };
        match PeerTls::new(files, is_required == Some(Use::Required)) {
            Ok(tls) => Some(tls),
            Err(Fault { setting, reason }) => {
                self.refuse(setting, &reason);
                None
            }
        }
    }
}

/// Value of the `tls` and `peer_tls` settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Use {
    Off,
    Optional,
    Required,
}

/// Parses a TLS mode. A blank value selects the default.
fn tls_use(text: &str) -> Result<Option<Use>, String> {
    match text.trim().to_ascii_lowercase().as_str() {
        "" => Ok(None),
        "off" => Ok(Some(Use::Off)),
        "optional" => Ok(Some(Use::Optional)),
        "required" => Ok(Some(Use::Required)),
        _ => Err(format!("{text:?}: expected off, optional or required")),
    }
}

fn existing_file(text: &str) -> Result<PathBuf, String> {
    let path = PathBuf::from(text);
    match path.metadata() {
        Ok(metadata) if metadata.is_file() => Ok(path),
        Ok(_) => Err(format!("{text} is not a file")),
        Err(error) => Err(format!("{text}: {error}")),
    }
}
