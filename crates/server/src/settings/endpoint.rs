//! `HOST:PORT` values in settings. The host is an IPv4 address, an `[IPv6]` address or a name.
//!
//! Names are not resolved here, only when a socket is bound or connected.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// An invalid endpoint, as it was written, and its problem.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?}{problem}")]
pub struct EndpointError {
    text: String,
    problem: EndpointProblem,
}

/// The problem of an endpoint. Each message continues a sentence that starts with the endpoint.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum EndpointProblem {
    #[error(" is a URL; use {0}")]
    Url(String),
    #[error(" has no host; expected HOST:PORT")]
    NoHost,
    #[error(" has no host; expected HOST:PORT, such as 127.0.0.1:{0}")]
    OnlyPort(String),
    #[error(" has no port; expected HOST:PORT, such as 127.0.0.1:8848, [::1]:8848 or node-1:8848")]
    NoPort,
    #[error(": {0:?} is not a valid IP address or host name")]
    InvalidHost(String),
    #[error(" has the invalid port {0:?}; expected 0 to 65535")]
    InvalidPort(String),
    #[error(" has an invalid IPv6 address in the brackets")]
    InvalidIpv6,
    #[error(": put an IPv6 address in brackets, such as [::1]:8848")]
    NoBrackets,
    #[error(" is missing the closing ]")]
    UnclosedBracket,
    #[error(" has {0:?} after ]; expected [IPv6]:PORT")]
    TextAfterBracket(String),
    #[error(": port 0 cannot be advertised; expected 1 to 65535")]
    AdvertisedPortZero,
    #[error(": a wildcard address cannot be advertised")]
    AdvertisedWildcard,
    #[error(" is not a reachable address: use a specific host and a port other than 0")]
    Unreachable,
    #[error(" is listed twice")]
    Duplicate,
}

impl EndpointProblem {
    pub(super) fn in_text(self, text: &str) -> EndpointError {
        EndpointError { text: text.to_owned(), problem: self }
    }
}

/// A host and a port. The host is normalized (lower case, shortest address form), so that different
/// spellings compare equal.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    host: String,
    port: u16,
}

impl Endpoint {
    /// Returns `127.0.0.1:port`.
    pub(crate) fn loopback(port: u16) -> Self {
        Self { host: Ipv4Addr::LOCALHOST.to_string(), port }
    }

    /// Returns `0.0.0.0:port`.
    pub(crate) fn wildcard(port: u16) -> Self {
        Self { host: Ipv4Addr::UNSPECIFIED.to_string(), port }
    }

    /// Parses `HOST:PORT`. Port 0 selects any free port.
    ///
    /// # Errors
    /// The host or the port is missing or invalid.
    pub(crate) fn parse(text: &str) -> Result<Self, EndpointError> {
        match Self::parse_optional_port(text).map_err(|problem| problem.in_text(text))? {
            (host, Some(port)) => Ok(Self { host, port }),
            (_, None) => Err(EndpointProblem::NoPort.in_text(text)),
        }
    }

    /// Parses an advertised `HOST[:PORT]`, which cannot have port 0 or a wildcard address. The port
    /// defaults to `default_port`.
    ///
    /// # Errors
    /// The host or the port is missing or invalid.
    pub fn parse_advertised(text: &str, default_port: u16) -> Result<Self, EndpointError> {
        let (host, port) =
            Self::parse_optional_port(text).map_err(|problem| problem.in_text(text))?;
        if port == Some(0) {
            return Err(EndpointProblem::AdvertisedPortZero.in_text(text));
        }
        let endpoint = Self { host, port: port.unwrap_or(default_port) };
        if endpoint.is_unspecified() {
            return Err(EndpointProblem::AdvertisedWildcard.in_text(text));
        }
        Ok(endpoint)
    }

    fn parse_optional_port(text: &str) -> Result<(String, Option<u16>), EndpointProblem> {
        let trimmed = text.trim();
        if let Some((_, rest)) = trimmed.split_once("://") {
            return Err(EndpointProblem::Url(rest.trim_end_matches('/').to_owned()));
        }
        if trimmed.bytes().all(|byte| byte.is_ascii_digit()) && !trimmed.is_empty() {
            return Err(EndpointProblem::OnlyPort(trimmed.to_owned()));
        }
        let (host, port) = if let Some(rest) = trimmed.strip_prefix('[') {
            let (inside, after) = rest.split_once(']').ok_or(EndpointProblem::UnclosedBracket)?;
            let address: Ipv6Addr = inside.parse().map_err(|_| EndpointProblem::InvalidIpv6)?;
            match after.strip_prefix(':') {
                Some(port) => (address.to_string(), Some(port)),
                None if after.is_empty() => (address.to_string(), None),
                None => {
                    return Err(EndpointProblem::TextAfterBracket(after.to_owned()));
                }
            }
        } else {
            if trimmed.parse::<Ipv6Addr>().is_ok() || trimmed.matches(':').count() > 1 {
                return Err(EndpointProblem::NoBrackets);
            }
            match trimmed.split_once(':') {
                Some((host, port)) => (host_name(host)?, Some(port)),
                None => (host_name(trimmed)?, None),
            }
        };
        match port {
            Some(port) => Ok((host, Some(port_number(port)?))),
            None => Ok((host, None)),
        }
    }

    pub fn host(&self) -> &str {
        &self.host
    }

    /// Returns the port, which is 0 if the listener may take any free port.
    pub const fn port(&self) -> u16 {
        self.port
    }

    /// Returns the same host with another port.
    pub fn with_port(&self, port: u16) -> Self {
        Self { host: self.host.clone(), port }
    }

    /// Replaces port 0 with the port that the listener was bound to.
    pub(crate) fn or_bound(&self, bound: u16) -> Self {
        if self.port == 0 { self.with_port(bound) } else { self.clone() }
    }

    /// Returns whether the host is a loopback address or `localhost`. Other names do not count,
    /// because their DNS records can change.
    pub fn is_loopback(&self) -> bool {
        match self.address() {
            Some(address) => address.is_loopback(),
            None => self.host == "localhost",
        }
    }

    /// Returns whether the host is a wildcard address (`0.0.0.0` or `[::]`).
    pub(crate) fn is_unspecified(&self) -> bool {
        self.address().is_some_and(|address| address.is_unspecified())
    }

    /// Returns whether the endpoints cannot both be bound: their hosts overlap and their nonzero
    /// ports are equal.
    pub(crate) fn collides_with(&self, other: &Self) -> bool {
        self.port != 0
            && self.port == other.port
            && (self.host == other.host || self.is_unspecified() || other.is_unspecified())
    }

    fn address(&self) -> Option<IpAddr> {
        self.host.parse().ok()
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

fn port_number(port: &str) -> Result<u16, EndpointProblem> {
    // Accept only digits. `u16::from_str` also accepts a leading `+`, which other tools reject in a
    // port.
    port.parse()
        .ok()
        .filter(|_| port.bytes().all(|byte| byte.is_ascii_digit()))
        .ok_or_else(|| EndpointProblem::InvalidPort(port.to_owned()))
}

pub(super) fn host_name(host: &str) -> Result<String, EndpointProblem> {
    if host.is_empty() {
        return Err(EndpointProblem::NoHost);
    }
    if let Ok(address) = host.parse::<Ipv4Addr>() {
        return Ok(address.to_string());
    }
    let label_fits = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    let name = host.strip_suffix('.').unwrap_or(host);
    let numeric = name.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    if name.len() > 253 || numeric || !name.split('.').all(label_fits) {
        return Err(EndpointProblem::InvalidHost(host.to_owned()));
    }
    Ok(name.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, expected: Result<&str, &str>) {
        let parsed = Endpoint::parse(text)
            .map(|endpoint| endpoint.to_string())
            .map_err(|error| error.to_string());
        assert_eq!(parsed.as_deref().map_err(String::as_str), expected, "{text}");
    }

    #[test]
    fn parse_accepts_addresses_and_names() {
        check("127.0.0.1:8848", Ok("127.0.0.1:8848"));
        check(" 127.0.0.1:0 ", Ok("127.0.0.1:0"));
        check("[::1]:7848", Ok("[::1]:7848"));
        check("[0:0:0:0:0:0:0:1]:7848", Ok("[::1]:7848"));
        check("Node-1.Quorate.svc.:7848", Ok("node-1.quorate.svc:7848"));
        check("node_1:65535", Ok("node_1:65535"));
    }

    #[test]
    fn parse_rejects_invalid_addresses() {
        check("", Err("\"\" has no host; expected HOST:PORT"));
        check(":8848", Err("\":8848\" has no host; expected HOST:PORT"));
        check(
            "localhost",
            Err("\"localhost\" has no port; expected HOST:PORT, such as 127.0.0.1:8848, \
                 [::1]:8848 or node-1:8848"),
        );
        check("a:65536", Err("\"a:65536\" has the invalid port \"65536\"; expected 0 to 65535"));
        check("a:+1", Err("\"a:+1\" has the invalid port \"+1\"; expected 0 to 65535"));
        check("a:", Err("\"a:\" has the invalid port \"\"; expected 0 to 65535"));
        check("::1:7848", Err("\"::1:7848\": put an IPv6 address in brackets, such as [::1]:8848"));
        check("[::1:7848", Err("\"[::1:7848\" is missing the closing ]"));
        check("[::1]7848", Err("\"[::1]7848\" has \"7848\" after ]; expected [IPv6]:PORT"));
        check("[a]:7848", Err("\"[a]:7848\" has an invalid IPv6 address in the brackets"));
        check(
            "256.0.0.1:1",
            Err("\"256.0.0.1:1\": \"256.0.0.1\" is not a valid IP address or host name"),
        );
        check(
            "http//a:1",
            Err("\"http//a:1\": \"http//a\" is not a valid IP address or host name"),
        );
        check("a..b:1", Err("\"a..b:1\": \"a..b\" is not a valid IP address or host name"));
    }

    #[test]
    fn advertised_address_needs_specific_host_and_port() {
        let advertised =
            |text| Endpoint::parse_advertised(text, 7848).map(|location| location.to_string());
        assert_eq!(advertised("node-1").as_deref(), Ok("node-1:7848"));
        assert_eq!(advertised("[fe80::1]").as_deref(), Ok("[fe80::1]:7848"));
        assert_eq!(advertised("node-1:1").as_deref(), Ok("node-1:1"));
        assert!(advertised("node-1:0").unwrap_err().to_string().contains("port 0"));
        assert!(advertised("[::]:7848").unwrap_err().to_string().contains("wildcard"));
    }

    #[test]
    fn endpoint_detects_loopback_and_collisions() {
        let at = |text| Endpoint::parse(text).expect("a valid endpoint");
        for inside in ["127.0.0.1:1", "127.3.2.1:1", "[::1]:1", "localhost:1", "LOCALHOST:1"] {
            assert!(at(inside).is_loopback(), "{inside}");
        }
        for outside in ["0.0.0.0:1", "[::]:1", "10.0.0.1:1", "node-1:1"] {
            assert!(!at(outside).is_loopback(), "{outside}");
        }
        assert!(at("0.0.0.0:1").collides_with(&at("127.0.0.1:1")));
        assert!(!at("0.0.0.0:0").collides_with(&at("127.0.0.1:0")));
        assert!(!at("127.0.0.1:1").collides_with(&at("127.0.0.2:1")));
        assert_eq!(at("a:0").or_bound(9), at("a:9"));
        assert_eq!(at("a:1").or_bound(9), at("a:1"));
    }
}
