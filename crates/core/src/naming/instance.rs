//! A service instance as its client registered it.

use std::net::IpAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::key::{DEFAULT_CLUSTER, ServiceKey};

/// Default time without a heartbeat before an instance is marked unhealthy. The instance metadata
/// key `preserved.heart.beat.timeout` overrides it.
const HEARTBEAT_TIMEOUT_MS: u64 = 15_000;
/// Default time without a heartbeat before an instance is removed. The instance metadata key
/// `preserved.ip.delete.timeout` overrides it.
const DELETE_TIMEOUT_MS: u64 = 30_000;

/// String key-value pairs, in insertion order.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Metadata(Box<[(Box<str>, Box<str>)]>);

impl Metadata {
    /// Builds metadata from alternating keys and values. Keys must be unique. Returns `None` if the
    /// last key has no value.
    pub(super) fn from_flat_pairs(strings: Vec<String>) -> Option<Self> {
        let mut pairs = Vec::with_capacity(strings.len() / 2);
        let mut strings = strings.into_iter().map(String::into_boxed_str);
        while let Some(name) = strings.next() {
            pairs.push((name, strings.next()?));
        }
        Some(Self(pairs.into()))
    }

    /// Returns the value for `name`.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(key, _)| &**key == name).map(|(_, value)| &**value)
    }

    /// Iterates over the pairs in insertion order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(key, value)| (&**key, &**value))
    }

    /// Returns whether there are no pairs.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns this metadata merged with `others`, whose values take precedence.
    #[must_use]
    pub fn with(&self, others: &Self) -> Self {
        self.iter().filter(|(name, _)| others.get(name).is_none()).chain(others.iter()).collect()
    }

    /// Returns this metadata without the keys of `others`.
    #[must_use]
    pub fn without(&self, others: &Self) -> Self {
        self.iter().filter(|(name, _)| others.get(name).is_none()).collect()
    }

    /// Returns the time without a heartbeat after which the instance is marked unhealthy.
    #[must_use]
    pub fn heartbeat_timeout(&self) -> Duration {
        let configured = self.millis("preserved.heart.beat.timeout");
        Duration::from_millis(configured.unwrap_or(HEARTBEAT_TIMEOUT_MS))
    }

    /// Returns the time without a heartbeat after which the instance is removed.
    #[must_use]
    pub fn delete_timeout(&self) -> Duration {
        let configured = self.millis("preserved.ip.delete.timeout");
        Duration::from_millis(configured.unwrap_or(DELETE_TIMEOUT_MS))
    }

    /// Parses the value for `name` as milliseconds. Returns `None` unless it consists only of
    /// digits.
    #[must_use]
    pub fn millis(&self, name: &str) -> Option<u64> {
        let text = self.get(name)?;
        let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        // Accept only values that fit an `i64`, the type that clients parse them as.
        let number: Option<i64> = text.parse().ok().filter(|_| is_number);
        number.and_then(|number| u64::try_from(number).ok())
    }
}

/// Collects key-value pairs. For a duplicate key, the last value wins.
impl<'a> FromIterator<(&'a str, &'a str)> for Metadata {
    fn from_iter<I: IntoIterator<Item = (&'a str, &'a str)>>(pairs: I) -> Self {
        let mut unique: Vec<(&str, &str)> = Vec::new();
        let mut indexes = std::collections::BTreeMap::new();
        for (name, value) in pairs {
            let index = *indexes.entry(name).or_insert(unique.len());
            match unique.get_mut(index) {
                Some((_, existing)) => *existing = value,
                None => unique.push((name, value)),
            }
        }
        Self(unique.into_iter().map(|(name, value)| (name.into(), value.into())).collect())
    }
}

/// The format of an instance's ID (Nacos's `instanceId`) in responses.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum InstanceId {
    /// The instance has no ID.
    #[default]
    Absent,
    /// The generated ID `ip#port#cluster#group@@service`.
    Simple,
    /// The generated ID `ip#port#null#group@@service`, for an instance registered without a
    /// cluster.
    NoCluster,
    /// An ID supplied by the client.
    Given(Box<str>),
}

/// A service instance.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Instance {
    /// The host, usually an IP address. This crate does not validate it; the server's API layer
    /// does.
    pub ip: Box<str>,
    /// The port, from 0 to 65535.
    pub port: u16,
    /// The cluster name. `None` means [`DEFAULT_CLUSTER`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<Box<str>>,
    /// The load balancing weight, from 0 (no traffic) to 10000.
    pub weight: f64,
    /// Whether the instance may be returned to clients.
    pub enabled: bool,
    /// Whether the instance sends heartbeats or passes its health check.
    pub healthy: bool,
    /// The metadata supplied by the client.
    #[serde(default, skip_serializing_if = "Metadata::is_empty")]
    pub metadata: Metadata,
    /// The instance ID.
    #[serde(default)]
    pub id: InstanceId,
}

/// Parses a weight. Returns `None` unless it is a finite number.
#[must_use]
pub fn weight(text: &str) -> Option<f64> {
    text.trim().parse().ok().filter(|weight: &f64| weight.is_finite())
}

/// Strips the brackets that some clients put around an IPv6 address.
#[must_use]
pub fn strip_brackets(host: &str) -> &str {
    let inner = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    inner.filter(|inner| inner.contains(':')).unwrap_or(host)
}

/// Formats `host:port` as in a URL, with brackets around an IPv6 address.
#[must_use]
pub fn authority(host: &str, port: u16) -> String {
    let host = strip_brackets(host);
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// The address that identifies an instance within a service, regardless of which client registered
/// it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct InstanceAddress {
    /// The host, as in [`Instance::ip`].
    pub ip: Box<str>,
    /// The port.
    pub port: u16,
    /// The cluster name.
    pub cluster: Box<str>,
}

impl Instance {
    /// Returns the stored form of a cluster name: `None` for the default cluster, which most
    /// instances use.
    #[must_use]
    pub fn normalize_cluster(name: &str) -> Option<Box<str>> {
        (name != DEFAULT_CLUSTER).then(|| name.into())
    }

    /// Returns the IP address, or `None` if the instance was registered with a host name.
    #[must_use]
    pub fn address(&self) -> Option<IpAddr> {
        strip_brackets(&self.ip).parse().ok()
    }

    /// Returns whether the instance is healthy, is enabled and has a weight.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        self.healthy && self.enabled && self.weight > 0.0
    }

    /// Returns the cluster name.
    #[must_use]
    pub fn cluster(&self) -> &str {
        self.cluster.as_deref().unwrap_or(DEFAULT_CLUSTER)
    }

    /// Returns the address that identifies this instance.
    #[must_use]
    pub fn instance_address(&self) -> InstanceAddress {
        InstanceAddress { ip: self.ip.clone(), port: self.port, cluster: self.cluster().into() }
    }

    /// Returns the ID that responses report as `instanceId`, or `None` if the instance has none.
    #[must_use]
    pub fn instance_id(&self, service: &ServiceKey) -> Option<String> {
        let Self { ip, port, .. } = self;
        Some(match &self.id {
            InstanceId::Absent => return None,
            InstanceId::Simple => {
                format!("{ip}#{port}#{}#{}", self.cluster(), service.grouped_name())
            }
            InstanceId::NoCluster => format!("{ip}#{port}#null#{}", service.grouped_name()),
            InstanceId::Given(id) => id.to_string(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_merges_and_removes_keys() {
        let published = Metadata::from_iter([("a", "1"), ("b", "2"), ("a", "3")]);
        assert_eq!(published.iter().collect::<Vec<_>>(), [("a", "3"), ("b", "2")]);
        let overrides = Metadata::from_iter([("b", "9"), ("c", "4")]);
        let both = published.with(&overrides);
        assert_eq!(both.iter().collect::<Vec<_>>(), [("a", "3"), ("b", "9"), ("c", "4")]);
        assert_eq!(both.without(&overrides).iter().collect::<Vec<_>>(), [("a", "3")]);
    }

    #[test]
    fn ipv6_hosts_are_accepted_with_and_without_brackets() {
        for (host, stripped, written) in [
            ("10.0.0.1", "10.0.0.1", "10.0.0.1:80"),
            ("2001:db8::1", "2001:db8::1", "[2001:db8::1]:80"),
            ("[2001:db8::1]", "2001:db8::1", "[2001:db8::1]:80"),
            ("a.example", "a.example", "a.example:80"),
            ("[a]", "[a]", "[a]:80"),
        ] {
            assert_eq!(
                (strip_brackets(host), authority(host, 80).as_str()),
                (stripped, written),
                "{host}"
            );
        }
    }

    #[test]
    fn millis_accepts_only_digits() {
        for (text, want) in [("20", Some(20)), ("-1", None), ("+1", None), ("1s", None), ("", None)]
        {
            assert_eq!(Metadata::from_iter([("n", text)]).millis("n"), want, "{text}");
        }
    }
}
